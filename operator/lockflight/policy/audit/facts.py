"""The facts of the audit records on which gates rely, and their one reader.

A model names only what is read, so a record may have further facts. An event, a failure, or a scan has to fit whole. An
unreadable record counts as the worst that it may have said. It cannot be corrected, so closing the stack would close it
for good. A model may only gain optional fields.
"""

from collections.abc import Mapping
from typing import Any, Final

from pydantic import BaseModel, ConfigDict, TypeAdapter, ValidationError

from lockflight.api.auditrecord import AuditAction, AuditRecordSpec, record_name
from lockflight.api.common import ChangeType, Digest, ObjectName, RoleCount, Schema, Tier, Time
from lockflight.api.environment_rules import RATIFICATION
from lockflight.api.evidence import EvidenceWord
from lockflight.api.failures import Build, EvidenceFailure
from lockflight.api.promotion import Action, Phase
from lockflight.api.release import ReleaseType
from lockflight.api.release_record import AdverseEvent, PrunedEntry
from lockflight.api.scans import Scan

_MAX_PATH: Final = 48
UPGRADE_ADVICE: Final = "if a newer version of Lockflight wrote it, upgrade the operator"
LOST_KEY: Final = "lost"
"""The key of what stands in for a record that the archive lacks."""


class UnreadableRecordError(ValueError):
    """The facts of a record are not what this version expects."""


class _Facts(Schema):
    model_config = ConfigDict(extra="ignore")


class ActionFacts(_Facts):
    """Of a record Applied, whatever its promotion does."""

    action: Action


class _Change(_Facts):
    type: ChangeType | None = None


class _Origin(_Facts):
    type: ReleaseType | None = None
    created_at: Time | None = None


class StartFacts(ActionFacts):
    """Of the record Applied of a deployment or a rollback."""

    application: str
    environment: ObjectName
    namespace: str
    release: ObjectName
    version: str
    release_digest: Digest
    tier: Tier | None = None
    adoption: bool | None = None
    reversible: bool | None = None
    change: _Change | None = None
    origin: _Origin | None = None


class _Component(_Facts):
    helm_release: ObjectName = ""
    images: tuple[str, ...] = ()


class _Plan(_Facts):
    components: tuple[_Component, ...] = ()


class PlanFacts(_Facts):
    """Of a record Applied: what it has deployed."""

    plan: _Plan = _Plan()


class _Removal(_Facts):
    keep_running: bool = False
    left_in: str | None = None


class _Authorization(_Facts):
    undoes_installation: bool = False


class RemovalFacts(_Facts):
    """Of the record Applied of a removal. It has no application if its release was deleted."""

    application: ObjectName | None = None
    environment: ObjectName
    namespace: ObjectName
    components: tuple[_Component, ...] = ()
    removal: _Removal = _Removal()
    authorization: _Authorization = _Authorization()


class ResultFacts(_Facts):
    """Of a promotion's records Verified, Measured, and Finished."""

    phase: Phase | None = None
    period: str | None = None
    state: str | None = None
    left_changes: bool | None = None


class EventFacts(_Facts):
    """Of a record AdverseEvent."""

    adverse_event: AdverseEvent


class _Summary(Schema):
    """Its entries are read one by one, so that a bad one affects no other."""

    promotions: tuple[Any, ...] = ()
    events: tuple[Any, ...] = ()
    versions: tuple[Any, ...] = ()
    failures: tuple[Any, ...] = ()


class LinkFacts(_Facts):
    """Of a record Archived or Imported."""

    releases: _Summary = _Summary()


class PrunedFacts(_Facts):
    """Of a record Pruned."""

    entries: tuple[PrunedEntry, ...]


class RestoreFacts(_Facts):
    """Of a record Restored."""

    signed_up_to: int
    unknown_record: str | None = None
    """A lost record that may have spoken against any release."""


class RejectionFacts(_Facts):
    """Of a record ReleaseRejected."""

    change_name: str
    build: Build | None = None


class FailureFacts(_Facts):
    """Of a record EvidenceFailed."""

    failures: tuple[EvidenceFailure, ...]


class HoldFacts(_Facts):
    """Of a record PutOnHold."""

    comment: str | None = None


class ScanFacts(_Facts):
    """Of a record Scanned."""

    scans: tuple[Scan, ...]


class WaiverFacts(_Facts):
    """Of a record Waived. Who has waived is in the record itself."""

    entry: EvidenceWord


class RecordedDebt(_Facts):
    """A debt of a change."""

    gate: str
    settled_by: str | None = None
    approvals: tuple[RoleCount, ...] | None = None


class _Debts(_Facts):
    debts: tuple[RecordedDebt, ...] = ()


class _DescribedChange(_Facts):
    status: _Debts = _Debts()


class _DebtFacts(_Debts):
    change_request: _DescribedChange = _DescribedChange()


def ratification_debt(spec: AuditRecordSpec) -> RecordedDebt | None:
    """The debt of a ratification in a change's record Described or Finished; None if it has none that can be read."""
    if spec.subject.kind != "ChangeRequest" or spec.action not in (AuditAction.DESCRIBED, AuditAction.FINISHED):
        return None
    try:
        facts = read_facts(_DebtFacts, spec)
    except UnreadableRecordError:
        return None
    return next((each for each in facts.debts or facts.change_request.status.debts if each.gate == RATIFICATION), None)


def read_facts[M: BaseModel](model: type[M], spec: AuditRecordSpec) -> M:
    """The facts of a record. Raises UnreadableRecordError, which no caller may treat as if there were no record."""
    return read_part(model, spec.facts, spec)


def read_part[M: BaseModel](model: type[M], part: object, spec: AuditRecordSpec) -> M:
    """The same for one entry of its facts."""
    try:
        return model.model_validate(part)
    except ValidationError as error:
        first = error.errors()[0]
        path = ".".join(map(str, first["loc"]))[:_MAX_PATH] or "an entry"
        fault = {"missing": "missing", "extra_forbidden": "unknown"}.get(first["type"], "invalid")
        cause = "the archive lacks it" if spec.key == LOST_KEY else f"{path} is {fault}"
        raise UnreadableRecordError(describe_unreadable(spec.stack, spec.sequence, cause)) from error


def describe_unreadable(stack: str, sequence: int, cause: str) -> str:
    """Short enough to be kept when the record is archived."""
    return f"audit record {record_name(stack, sequence)} cannot be read ({cause})"


def salvage(part: object, name: str, model: type[BaseModel]) -> Any:
    """One field of what cannot be read as ``model``, to tell what it concerns; None if that is damaged, too."""
    field = model.model_fields[name]
    value = part.get(field.alias or name) if isinstance(part, Mapping) else None
    try:
        return TypeAdapter(field.rebuild_annotation()).validate_python(value)
    except ValidationError:
        return None


def raw_event(spec: AuditRecordSpec) -> object:
    """The event of an unreadable record AdverseEvent, to salvage from."""
    return spec.facts.get("adverseEvent")
