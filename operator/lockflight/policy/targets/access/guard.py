"""Reads from a Namespace's labels and annotations how it is guarded, and what has happened to its guard.

The guard is a set of admission policies that refuse edits by hand in the target namespaces of tiers UAT and Production.
Labels tie a namespace to its stack, environment, and tier, and an annotation lists who else may write there. Together,
these are its "settings". In a break-glass session, one person may write there for a limited time. When a setting
changes or a session is closed, an admission policy adds a line to another annotation, so that the operator can record
it in the audit trail later. This module also parses those lines.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from typing import Any, Final

from lockflight.api.common import (
    BREAK_GLASS_ANNOTATION,
    BREAK_GLASS_ANNOTATIONS,
    BREAK_GLASS_CHANGE_ANNOTATION,
    BREAK_GLASS_REASON_ANNOTATION,
    BREAK_GLASS_UNTIL_ANNOTATION,
    ENVIRONMENT_LABEL,
    GUARD_CHANGED_ANNOTATION,
    GUARD_LABEL,
    GUARD_WRITERS_ANNOTATION,
    PROMOTERS_ANNOTATION,
    STACK_LABEL,
    TIER_LABEL,
    Tier,
)
from lockflight.api.deployer import TOOL_NAMESPACE_ANNOTATION


@dataclass(frozen=True, slots=True)
class BreakGlassSession:
    """Emergency write access to a guarded namespace. ``until`` is None if the annotation is invalid: no access."""

    by: str
    reason: str
    until: datetime | None
    change: str = field(default="", kw_only=True)
    """The activity under which it was opened, as the opener says."""
    since: datetime | None = field(default=None, kw_only=True)
    """When it was opened, according to the API server."""
    ended_at: datetime | None = field(default=None, kw_only=True)
    """When it was closed, if that is known."""

    def is_expired(self, now: datetime) -> bool:
        """Whether the session has expired and must be ended."""
        return self.until is None or now >= self.until

    def __str__(self) -> str:
        """In a sentence: by whom, until when, why."""
        until = f"{self.until:%Y-%m-%dT%H:%M:%SZ}" if self.until else "?"
        return f"by {self.by or 'somebody'} until {until}: {self.reason}"


def break_glass_session(
    annotations: Mapping[str, str], managed_fields: Iterable[Mapping[str, Any]] = ()
) -> BreakGlassSession | None:
    """The break-glass session in the annotations of a Namespace, or None."""
    text = annotations.get(BREAK_GLASS_UNTIL_ANNOTATION)
    if text is None:
        return None
    # The annotation stays when the operator ends the access, so it counts only with the end that it names.
    change, _, end = annotations.get(BREAK_GLASS_CHANGE_ANNOTATION, "").partition(" ")
    opened = (_instant(str(entry.get("time"))) for entry in managed_fields if _has_opened(entry))
    return BreakGlassSession(
        annotations.get(BREAK_GLASS_ANNOTATION, ""),
        annotations.get(BREAK_GLASS_REASON_ANNOTATION, ""),
        _instant(text),
        change=change if end == text else "",
        since=next(opened, None),
    )


def _has_opened(entry: Mapping[str, Any]) -> bool:
    """Whether an entry of managedFields has written the end of the session."""
    return f"f:{BREAK_GLASS_UNTIL_ANNOTATION}" in _owned_annotations(entry)


def _has_only_noted(entry: Mapping[str, Any]) -> bool:
    """Whether an entry of managedFields has written only the note about closed sessions, and so has its time."""
    fields = entry.get("fieldsV1") or {}
    is_only_annotations = fields.keys() == {"f:metadata"} and fields["f:metadata"].keys() == {"f:annotations"}
    return is_only_annotations and _owned_annotations(entry).keys() - {"."} == {f"f:{GUARD_CHANGED_ANNOTATION}"}


def _owned_annotations(entry: Mapping[str, Any]) -> Mapping[str, Any]:
    return ((entry.get("fieldsV1") or {}).get("f:metadata") or {}).get("f:annotations") or {}


def _instant(text: str) -> datetime | None:
    try:
        return datetime.strptime(text, "%Y-%m-%dT%H:%M:%SZ").replace(tzinfo=UTC)
    except ValueError:
        return None


@dataclass(frozen=True, slots=True)
class TargetNamespace:
    """The fields of a target namespace that gates use."""

    name: str
    labels: Mapping[str, str]
    terminating: bool = False
    break_glass: BreakGlassSession | None = None
    """The break-glass session, if there is one."""
    settings: frozenset[str] = frozenset()
    """The labels that bind the namespace, and the users who may write there."""
    guard_changed: str = ""
    """Changes to the guard and closed sessions that may not be in the audit trail yet, as noted by the API server."""
    noted_at: datetime | None = field(default=None, kw_only=True)
    """When the operator or ``guard close`` last wrote ``guard_changed``. The API server dates none of its own notes."""
    restricted: frozenset[str] = frozenset()
    """Of a stack's own namespace: the environments to which only certain people may promote."""

    @property
    def enforces_guard(self) -> bool:
        """Whether the guard rejects requests; during rollout, it can be set to only report them."""
        return not self.terminating and self.labels.get(GUARD_LABEL) != "Audit"


# Changes to the guard of a target namespace.


_LABELS: Final = (STACK_LABEL, ENVIRONMENT_LABEL, TIER_LABEL, GUARD_LABEL)
_WRITER: Final = "writer"
_PERMISSIONS: Final = (_WRITER, GUARD_LABEL, TOOL_NAMESPACE_ANNOTATION)
"""Settings whose removal tightens the guard."""
CLOSED_SESSION: Final = "closed\t="
"""How the line about a closed session begins. Its fields begin with "=", so that none looks like a changed setting."""
SESSION_ANNOTATIONS: Final = (*BREAK_GLASS_ANNOTATIONS, BREAK_GLASS_CHANGE_ANNOTATION)
"""Their values follow the time of the opening in that line."""
MAX_SESSION_VALUE: Final = 1024


@dataclass(frozen=True, slots=True)
class GuardChange:
    """One change to the guard of a namespace. ``by`` is empty if the user is unknown."""

    by: str
    removed: tuple[str, ...]
    added: tuple[str, ...]

    @property
    def loosens(self) -> bool:
        """Whether more users can write there, or the namespace is bound to another environment."""
        other_settings = [setting for setting in self.removed if setting.partition("=")[0] not in _PERMISSIONS]
        return bool(other_settings or self.added)

    def without_writers(self, lines: Iterable[str]) -> GuardChange:
        """Return the change without the addition of these writers, given as lines of their annotation."""
        known = {f"{_WRITER}={line}" for line in lines}
        return GuardChange(self.by, self.removed, tuple(setting for setting in self.added if setting not in known))

    def previous_value(self, label: str) -> str:
        """The previous value of a removed label, or an empty string."""
        return next(
            (setting.removeprefix(f"{label}=") for setting in self.removed if setting.startswith(f"{label}=")), ""
        )

    def __str__(self) -> str:
        """In a sentence."""
        parts = [f"no longer {_describe_setting(setting)}" for setting in self.removed] + [
            f"now {_describe_setting(setting)}" for setting in self.added
        ]
        return "the guard was changed: " + ", ".join(parts)


def guard_settings(labels: Mapping[str, str], annotations: Mapping[str, str]) -> frozenset[str]:
    """The labels that bind a namespace and the users who may write there, as in the admission policies."""
    writers = annotations.get(GUARD_WRITERS_ANNOTATION, "").split("\n")
    settings = {f"{label}={labels[label]}" for label in _LABELS if label in labels}
    return frozenset(settings | {f"{_WRITER}={line}" for line in writers if line} | set(tool_settings(annotations)))


def writer_lines(settings: frozenset[str]) -> list[str]:
    """Return the allowed writers among the settings, each as the line that it has in its annotation."""
    return sorted(setting.removeprefix(f"{_WRITER}=") for setting in settings if setting.startswith(f"{_WRITER}="))


def tool_settings(annotations: Mapping[str, str]) -> list[str]:
    """The setting that lets the account of Argo CD or Flux write, if there is one, as a field of one line."""
    value = annotations.get(TOOL_NAMESPACE_ANNOTATION)
    return [] if value is None else [f"{TOOL_NAMESPACE_ANNOTATION}={value}".replace("\n", " ").replace("\t", " ")]


def recorded_guard_changes(text: str) -> Iterator[GuardChange]:
    """The changes that the API server recorded on the Namespace, oldest first."""
    for line in guard_change_lines(text):
        user, *marks_ = line.split("\t")
        removed = tuple(setting[1:] for setting in marks_ if setting.startswith("-"))
        yield GuardChange(user, removed, tuple(setting[1:] for setting in marks_ if setting.startswith("+")))


def guard_change_lines(text: str) -> list[str]:
    """Return the lines about changed settings from the annotation that also notes closed sessions."""
    return [line for line in text.split("\n") if line and not line.startswith(CLOSED_SESSION)]


def with_closed_session(changes: str, metadata: Mapping[str, Any]) -> str:
    """The annotation with a line for the session of a Namespace that is being closed, as the admission policy adds it.

    Only a target namespace gets one, because the operator would never remove it from any other.
    """
    labels, annotations = metadata.get("labels") or {}, metadata.get("annotations") or {}
    if not annotations.get(BREAK_GLASS_UNTIL_ANNOTATION) or not {STACK_LABEL, ENVIRONMENT_LABEL} <= labels.keys():
        return changes
    since = next((entry.get("time", "") for entry in metadata.get("managedFields") or () if _has_opened(entry)), "")
    values = (annotations.get(name, "")[:MAX_SESSION_VALUE] for name in SESSION_ANNOTATIONS)
    fields = (since, *(value.replace("\n", " ").replace("\t", " ") for value in values))
    return "\n".join(filter(None, (changes, CLOSED_SESSION + "\t=".join(fields))))


def closed_sessions(text: str, noted_at: datetime | None = None) -> list[BreakGlassSession]:
    """The sessions that were noted on the Namespace when they were closed, oldest first.

    ``noted_at`` is the end of the last one that began before it. In the same second, it may be that of an opening.
    """
    sessions = []
    for line in (each for each in text.split("\n") if each.startswith(CLOSED_SESSION)):
        since, *values = line.removeprefix(CLOSED_SESSION).split("\t=")
        if session := break_glass_session(dict(zip(SESSION_ANNOTATIONS, values, strict=False))):
            sessions.append(replace(session, since=_instant(since)))
    begun = [n for n, each in enumerate(sessions) if noted_at and (each.since or noted_at) <= noted_at]
    if begun and (last := sessions[begun[-1]]).since not in (None, noted_at):
        sessions[begun[-1]] = replace(last, ended_at=noted_at)
    return sessions


def is_guarded(settings: frozenset[str]) -> bool:
    """Whether only the deployer may write in the namespace (tiers UAT and Production)."""
    return bool(settings & {f"{TIER_LABEL}={tier}" for tier in (Tier.UAT, Tier.PRODUCTION)})


def guard_difference(before: frozenset[str], after: frozenset[str]) -> GuardChange:
    """The difference between two sets of guard settings; who made it is unknown."""
    return GuardChange("", tuple(sorted(before - after)), tuple(sorted(after - before)))


def _describe_setting(setting: str) -> str:
    name, value = setting.split("=", 1)
    return f"writes there: {value}" if name == _WRITER else f"{name}={value}"


def namespace_of(metadata: Mapping[str, Any]) -> TargetNamespace:
    labels, annotations = metadata.get("labels") or {}, metadata.get("annotations") or {}
    noted = (_instant(str(each.get("time"))) for each in metadata.get("managedFields") or () if _has_only_noted(each))
    return TargetNamespace(
        name=metadata["name"],
        labels=labels,
        terminating=metadata.get("deletionTimestamp") is not None,
        break_glass=break_glass_session(annotations, metadata.get("managedFields") or ()),
        settings=guard_settings(labels, annotations),
        guard_changed=annotations.get(GUARD_CHANGED_ANNOTATION, ""),
        noted_at=next(noted, None),
        restricted=frozenset(annotations.get(PROMOTERS_ANNOTATION, "").split()),
    )
