"""Summarizes a change in a few lines, for people who decide on many: what changes, its risks, and what it lacks."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import groupby
from typing import Final

from lockflight.api.changerequest import ChangePlan, ChangeRequest, FieldChange
from lockflight.api.coverage import Coverage
from lockflight.api.history import EventType
from lockflight.insight.promotions.headline import Tone, needs
from lockflight.policy.changes.account.way import standing_deferral
from lockflight.policy.changes.background.text import Concern, Story, story_of
from lockflight.policy.changes.emergency_debts import owes_ratification
from lockflight.policy.changes.removal_text import LOSSES, describe_removals, removal_effects
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.releases.failed_evidence import describe_replacements
from lockflight.policy.releases.fixes.undone_text import awaiting_acceptance, what_is_undone, what_it_would_do
from lockflight.policy.releases.services import describe_absence
from lockflight.policy.supply_chain.custody import describe_custody
from lockflight.policy.supply_chain.scans.summary import scan_rows

MAX_LINES: Final = 6
"""Per environment. The last one says how much is left out."""
_MAX_VALUE: Final = 24
"""Characters of a value that is shown. Longer ones, such as digests, are only named."""
_MAX_NAMES: Final = 3
_TONES: Final = {
    EventType.DEFERRED: Tone.PEOPLE,
    EventType.CONDITION: Tone.PEOPLE,
    EventType.SIGN_OFF_DEFERRED: Tone.PEOPLE,
    EventType.HELD: Tone.HELD,
    EventType.TRAIN_HELD: Tone.HELD,
    EventType.RESUMED: Tone.HELD,
    EventType.LEFT_GROUP: Tone.PEOPLE,
    EventType.BACKED_OUT: Tone.ROLLBACK,
    EventType.ROLLED_BACK: Tone.ROLLBACK,
    EventType.REMOVED: Tone.ROLLBACK,
    EventType.HANDED_OVER: Tone.QUIET,
}


def what_changes(change: ChangeRequest) -> list[str]:
    """Return a short list of what the change does in each environment, without digests."""
    spec, status = change.spec, change.status
    if spec.activity is not None:
        return [f"{spec.activity.description} (takes {spec.activity.duration})"]
    if spec.unauthorized is not None:
        return _limited(
            [f"{f.object}: {f.what}{f' (by {f.changed_by})' if f.changed_by else ''}" for f in status.findings]
        )
    covers = {each.environment: each for each in status.covers}
    custody = {each.environment: [describe_custody(each)] for each in status.custody or ()}
    return [
        f"{plan.environment}: {line}" if status.plans[1:] else line
        for plan in status.plans
        for line in (*_plan_lines(change, plan, covers.get(plan.environment)), *custody.get(plan.environment, ()))
    ]


def _plan_lines(change: ChangeRequest, plan: ChangePlan, covers: Coverage | None) -> list[str]:
    """What changes in one environment. What is removed or replaced comes first, so that it is never left out."""
    if plan.adoption:
        return ["Adopts what already runs, without tests", "No object changes"]
    lines = list(
        removal_effects(change.spec.release, change.spec.removal) if change.spec.removes else _versions(covers)
    )
    lines += ["Bought software, without our tests"] if plan.bought else []
    lines += (f"{topic.capitalize()}: {names}" for topic, names in describe_removals(plan.removals, LOSSES, _MAX_NAMES))
    if plan.immutable:
        noun = "objects" if len(plan.immutable) > 1 else "object"
        lines.append(f"Immutable fields change in {len(plan.immutable)} {noun}")
    if plan.more_changes is None:
        return [*lines, "The objects could not be compared"]
    for how, verb in (("Removed", "Removes"), ("Added", "Adds")):
        if names := [each.object for each in plan.changes if each.how == how and not each.test]:
            lines.append(f"{verb} {join_names(names, _MAX_NAMES)}")
    changed = sorted((each for each in plan.changes if each.how == "Changed"), key=lambda each: each.object)
    labeled = []
    for name, of_object in groupby(changed, key=lambda each: each.object):
        if fields := [_field(each) for each in of_object if not _is_label(each)]:
            lines.append(f"{name}: {join_names(dict.fromkeys(fields), _MAX_NAMES)}")
        else:
            labeled.append(name)
    if labeled:
        lines.append(f"Labels of {join_names(labeled, _MAX_NAMES)}")
    return _limited(lines if plan.changes else [*lines, "No object changes"], is_partial=plan.more_changes > 0)


def _versions(covers: Coverage | None) -> Iterator[str]:
    if covers is None or not covers.versions:
        return
    between = len(covers.versions) + covers.more_versions - 1
    noun = "releases" if between > 1 else "release"
    skipped = f", with {between} {noun} in between" if between else ""
    if covers.since:
        yield f"Version {', '.join(covers.since)} → {covers.versions[0]}{skipped}"
    elif covers.absence is not None:
        yield f"Returns with {covers.versions[0]} after {describe_absence(covers.absence)}"
    else:
        yield f"First installation: {covers.versions[0]}"


def _is_label(change: FieldChange) -> bool:
    return "metadata.labels" in (change.field or "")


def _field(change: FieldChange) -> str:
    """Return a changed field in brief: the last part of its path, with its old and new value if they are short."""
    path = change.field or ""
    if "metadata.annotations" in path:
        return "annotations"
    if path.startswith(("data", "stringData", "binaryData")):
        name = path
    else:
        parent, _, name = path.rpartition(".")
        if "]" in name and "[" not in name:
            name = path[path.rfind(".", 0, path.rfind("[")) + 1 :]
        elif name in ("value", "valueFrom", "cpu", "memory"):
            name = f"{parent.rpartition('.')[2]}.{name}"
    values = ["none" if value is None else value for value in (change.old, change.new)]
    is_short = all(len(value) <= _MAX_VALUE and "\n" not in value and "sha256" not in value for value in values)
    return f"{name} {values[0]} → {values[1]}" if is_short and values[0] != values[1] else name


def _limited(lines: Sequence[str], *, is_partial: bool = False) -> list[str]:
    if len(lines) <= MAX_LINES and not is_partial:
        return list(lines)
    return [*lines[: MAX_LINES - 1], "and more: see all fields"]


def history(change: ChangeRequest) -> Story:
    """Return the earlier events that concern the change, and the decisions on it that are not plain approvals."""
    return story_of(change)


def history_beside_topics(change: ChangeRequest) -> Story:
    """Return ``history`` without the deferrals that still stand, which the agenda shows among its topics."""
    story = story_of(change)
    return replace(story, concerns=tuple(each for each in story.concerns if standing_deferral(change, each) is None))


def replaced(change: ChangeRequest) -> tuple[str, ...]:
    """Return a line for each failed check whose result was replaced later, with the reason."""
    return describe_replacements(change)


def vulnerabilities(change: ChangeRequest) -> list[str]:
    """What the scans say, for each environment that requires them."""
    return [f"{name}: {text}" for name, text in scan_rows(change)]


def tone_of(concern: Concern) -> str:
    """Return the CSS class with which a page shows an event."""
    return (Tone.QUIET if concern.event.ended else _TONES.get(concern.event.type, Tone.BAD)).value


def still_needed(change: ChangeRequest) -> str:
    """Such as "Needs 2 CAB approvals"; empty if nobody is asked."""
    missing = change.status.roles_asked
    if not missing and (waiting := awaiting_acceptance(change)):
        if all(each.reason for each in waiting):
            return f"Needs a decision on whether it may {what_it_would_do(waiting)}"
        return f"Needs a decision on {what_is_undone(waiting)} that it would undo"
    return needs(missing, "ratification" if owes_ratification(change) else "approval") if missing else ""
