"""The former spellings of fields, values, and reasons.

Models translate what they read, so that all other code sees today's spellings. The CRDs accept and keep both.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cache, partial
from typing import Any, Final

from pydantic import model_validator


@dataclass(frozen=True, slots=True)
class RenamedField:
    """A field that had another name."""

    path: str
    """The object that has the field, starting with the kind. ``[]`` stands for each entry of a list."""
    old: str
    new: str
    same: str = ""
    """In CEL: whether both names have the same value. Empty in status, which only the operator writes."""

    def apply(self, parent: Any) -> Any:
        """``parent`` with today's name. Raises ValueError if it has both names with different values."""
        if not isinstance(parent, dict) or self.old not in parent:
            return parent
        value = parent[self.old]
        if _comparable(parent.get(self.new, value)) != _comparable(value):
            raise ValueError(self.conflict)
        return {name: member for name, member in parent.items() if name != self.old} | {self.new: value}

    @property
    def conflict(self) -> str:
        """The message for an object that has both names with different values."""
        return f"{self.old} is the former name of {self.new}, and their values differ: remove {self.old}"


@dataclass(frozen=True, slots=True)
class RenamedValue:
    """A value of an enumeration that had another spelling."""

    path: str
    """The field, starting with the kind. ``[]`` stands for each entry of a list."""
    old: str
    new: str

    def apply(self, value: Any) -> Any:
        """``value`` in today's spelling."""
        return self.new if value == self.old else value


Renamed = RenamedField | RenamedValue

FIELDS: Final = (
    RenamedField(
        "Environment.spec.changeControl.standard",
        "catalogue",
        "catalog",
        "size(self.catalog) == size(self.catalogue) && self.catalog.all(a, self.catalogue.exists(b, a.role == b.role "
        "&& (has(a.count) ? a.count : 1) == (has(b.count) ? b.count : 1)))",
    ),
    RenamedField("Environment.status.drift[]", "putBack", "revert"),
    RenamedField(
        "ChangeRequest.spec",
        "unauthorised",
        "unauthorized",
        "self.unauthorized.application == self.unauthorised.application",
    ),
    RenamedField("ChangeRequest.spec", "putBack", "revertDrift", "self.revertDrift.drift == self.putBack.drift"),
    RenamedField(
        "ChangeRequest.spec",
        "takesOver",
        "acceptDrift",
        "size(self.acceptDrift) == size(self.takesOver) && "
        "self.acceptDrift.all(a, self.takesOver.exists(b, a.drift == b.drift && a.environment == b.environment))",
    ),
)

DATA_CLASS: Final = RenamedValue("Environment.spec.data.allowed[]", "Anonymised", "Anonymized")
"""It is also a value of the label ``lockflight.dev/data-class``."""
_RELEASE_DATA: Final = RenamedValue("Release.spec.components[].data[].class", "Anonymised", "Anonymized")
_CHANGE_PHASE: Final = RenamedValue("ChangeRequest.status.phase", "Cancelled", "Canceled")

VALUES: Final = (
    DATA_CLASS,
    _RELEASE_DATA,
    _CHANGE_PHASE,
    RenamedValue("Promotion.status.verification[].state", "Cancelled", "Canceled"),
    RenamedValue("AuditRecord.spec.action", "TakenBack", "RolledBack"),
    RenamedValue("AuditRecord.spec.action", "PutBack", "DriftCorrected"),
    RenamedValue("AuditRecord.spec.action", "Unauthorised", "Unauthorized"),
    RenamedValue("AuditRecord.spec.action", "AccessGiven", "AccessGranted"),
)

CONDITION_TYPES: Final[Mapping[str, str]] = {
    "AccessAsDeclared": "AccessMatchesSpec",
    "AdmissionInForce": "AdmissionEnforced",
    "AsApplied": "LiveObjectsMatch",
    "GlassBroken": "BreakGlassActive",
}
REASONS: Final[Mapping[str, str]] = {
    "AfterPeer": "QueuedBehindPromotion",
    "AsDeclared": "MatchesSpec",
    "Cancelled": "Canceled",
    "Broken": "BreakGlassOpen",
    "CannotTell": "CannotEvaluate",
    "CatalogueApprovalsMissing": "CatalogApprovalsMissing",
    "CatalogueRejected": "CatalogRejected",
    "Claimed": "ClaimedByOtherApplication",
    "CountsAtOnce": "EffectiveImmediately",
    "DeployerWithoutRights": "DeployerLacksPermissions",
    "DriftFound": "DriftDetected",
    "Entry": "NoUpstream",
    "ForeignAccess": "UndeclaredAccess",
    "ForeignImage": "ImageNotTestedUpstream",
    "ForeignNamespace": "NamespaceNotAllowed",
    "FreezeAhead": "FreezeStartsTooSoon",
    "GlassMended": "BreakGlassEnded",
    "Governed": "AcceptingReleases",
    "HelmRecord": "HelmStorageSecret",
    "IllegalStep": "InvalidTransition",
    "InForce": "PoliciesEnforced",
    "LeadTime": "LeadTimeNotMet",
    "Mended": "BreakGlassEnded",
    "NeverVerifiedHere": "NeverVerifiedInEnvironment",
    "NoChange": "NoMatchingChange",
    "NotGoverned": "EnvironmentInvalid",
    "NotPassed": "UpstreamNotPassed",
    "NotSoaking": "NotRunningUpstream",
    "NotWhatIsThere": "ReleaseNotDeployed",
    "NotWhatRuns": "BaseNotRunning",
    "NothingToCompare": "NoRunningRelease",
    "NothingToReturnTo": "NoRollbackTarget",
    "OperationsRelease": "OperationsMayRelease",
    "OtherBytes": "ContentDiffersFromBase",
    "Owed": "ReviewOutstanding",
    "PoliciesNotInForce": "PoliciesNotEnforced",
    "PutBack": "RedeployRemovesDrift",
    "RejectedUpstream": "UpstreamSignOffRejected",
    "RequiredHere": "RequiredByDependent",
    "RequiredOtherwise": "BreaksDependent",
    "ScheduleNotBegun": "ScheduleNotStarted",
    "ScheduleOver": "ScheduleEnded",
    "StandardChangeOver": "StandardChangeExpired",
    "TakenOver": "DriftAccepted",
    "TakingBack": "RollingBack",
    "Unauthorised": "Unauthorized",
    "Upheld": "UpstreamResultsValid",
    "WithdrawnUpstream": "UpstreamResultWithdrawn",
}
"""Today's reasons of conditions and gates, by their former spelling."""

_ACTIONS: Final = {value.new: value.old for value in VALUES if value.path == "AuditRecord.spec.action"}
"""The former spelling of audit actions, by today's."""


def translate(path: str, data: Any) -> Any:
    """``data``, the JSON found at ``path``, in today's spellings. ``data`` is not modified.

    Raises ValueError if it has a field under both names with different values.
    """
    for steps, renamed in below(path):
        if not steps or type(data) is not dict or steps[0] in data:
            data = _at(data, steps, renamed.apply)
    return data


def former(path: str, data: Any) -> Any:
    """``data``, the JSON found at ``path``, in the former spellings, over which digests were computed then."""
    for steps, renamed in below(path):
        data = _at(data, steps, replace(renamed, old=renamed.new, new=renamed.old).apply)
    return data


def former_release(content: dict[str, Any]) -> dict[str, Any]:
    """What the digest of a release covers, in the former spellings."""
    rows = sorted([*names, former(_RELEASE_DATA.path, class_)] for *names, class_ in content.get("data", ()))
    return content | {"data": rows} if rows else content


def reader(path: str) -> Any:
    """The validator with which the model of ``path`` reads former spellings."""

    def read(data: Any) -> Any:
        return translate(path, data)

    return model_validator(mode="before")(staticmethod(read))


def translate_reason(reason: Any) -> Any:
    """The reason of a condition or a gate in today's spelling."""
    return REASONS.get(reason, reason) if isinstance(reason, str) else reason


def translate_conditions(conditions: Any) -> Any:
    """Conditions with today's types. One of a former type is outdated if there is one of today's type, too."""
    if not isinstance(conditions, list):
        return conditions
    types = [str(each.get("type")) if isinstance(each, dict) else "" for each in conditions]
    return [
        each | {"type": CONDITION_TYPES[name]} if name in CONDITION_TYPES else each
        for name, each in zip(types, conditions, strict=True)
        if CONDITION_TYPES.get(name) not in types
    ]


@cache
def below(path: str) -> tuple[tuple[tuple[str, ...], Renamed], ...]:
    """What was renamed at or below ``path``, with the steps that lead there: names of fields, and ``[]``."""
    start = _steps(path)
    renamings: tuple[Renamed, ...] = (*FIELDS, *VALUES)
    return tuple((steps[len(start) :], r) for r in renamings if (steps := _steps(r.path))[: len(start)] == start)


def names(path: str, field: str) -> tuple[str, ...]:
    """All names of a field of the object at ``path``, today's first. Rules of the API server must cover each."""
    return field, *(renamed.old for renamed in FIELDS if (renamed.path, renamed.new) == (path, field))


def values(path: str, value: str) -> tuple[str, ...]:
    """All spellings of a value of the field ``path``, today's first. Rules of the API server must cover each."""
    return value, *(renamed.old for renamed in VALUES if (renamed.path, renamed.new) == (path, value))


def replacing(path: str, stored: Mapping[str, Any], patch: Mapping[str, Any]) -> dict[str, Any]:
    """The merge patch for the object at ``path``, which also removes the former names of the fields that it sets."""
    return {name: None for field in patch for name in names(path, field)[1:] if name in stored} | dict(patch)


def _steps(path: str) -> tuple[str, ...]:
    return tuple(path.replace("[]", ".[]").split("."))


def _at(data: Any, steps: tuple[str, ...], change: Callable[[Any], Any]) -> Any:
    """``data`` with ``change`` applied to what ``steps`` lead to; the same object if that changes nothing."""
    if not steps:
        return change(data)
    if steps[0] == "[]" and isinstance(data, list | tuple):
        entries = [_at(entry, steps[1:], change) for entry in data]
        return data if all(new is old for new, old in zip(entries, data, strict=True)) else entries
    if isinstance(data, dict) and steps[0] in data:
        member = _at(data[steps[0]], steps[1:], change)
        return data if member is data[steps[0]] else data | {steps[0]: member}
    return data


def _comparable(value: Any) -> Any:
    """The value as the API server compares it: the order in a list is irrelevant, and a count is 1 by default."""
    if isinstance(value, list) and all(isinstance(entry, dict) for entry in value):
        return sorted(repr(sorted(({"count": 1} | entry).items())) for entry in value)
    return value


# Audit records. Their hashes cover what was written, so the model keeps that, too.


def translate_record(spec: Any) -> Any:
    """The spec of an audit record in today's spellings; the same object if it has no others."""
    if spec.get("action") in _ACTIONS.values():
        spec = translate("AuditRecord.spec", spec)
    subject = spec.get("subject")
    match spec.get("action"), subject.get("kind") if isinstance(subject, dict) else None:
        case "Finished", "ChangeRequest":
            spec = _at(spec, ("facts", "phase"), _CHANGE_PHASE.apply)
            return _at(spec, ("key",), partial(_respelled_key, old=_CHANGE_PHASE.old, new=_CHANGE_PHASE.new))
        case "Verified", _:
            return _at(spec, ("facts",), partial(translate, "Promotion.status"))
        case "RulesChanged", "Environment":
            return _at(spec, ("facts", "spec"), partial(translate, "Environment.spec"))
    return spec


def former_entries(action: str, key: str) -> Iterator[tuple[str, str]]:
    """Action and key with which earlier versions recorded the same entry, where they differ from today's."""
    if action in _ACTIONS:
        yield _ACTIONS[action], key
    if action == "Finished" and (former := _respelled_key(key, old=_CHANGE_PHASE.new, new=_CHANGE_PHASE.old)) != key:
        yield action, former


def _respelled_key(key: Any, *, old: str, new: str) -> Any:
    """The key of the end of a change is its phase and generation."""
    return new + key.removeprefix(old) if isinstance(key, str) and key.startswith(f"{old}/") else key
