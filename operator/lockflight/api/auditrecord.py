"""AuditRecord: one entry of the hash-chained audit trail, in the operator's namespace."""

import re
from collections.abc import Mapping
from datetime import datetime
from enum import StrEnum
from hashlib import sha256
from typing import Annotated, Any, Literal, Self

from pydantic import Field, ModelWrapValidatorHandler, SerializerFunctionWrapHandler, model_serializer, model_validator
from pydantic_core import to_json

from lockflight.api.common import API_VERSION, Cel, Digest, Groups, Meta, ObjectName, Schema, Uid, rules
from lockflight.formats import spellings

LAST_SEQUENCE = 9_999_999_999
"""The highest ten-digit sequence number."""

ACTION_LABEL = "lockflight.dev/action"
SUBJECT_LABEL = "lockflight.dev/subject"
"""The UID of the release, promotion, or change that a record is about. Older records lack it."""
LABELED_KINDS = ("Release", "Promotion", "ChangeRequest")

_INSTANT = r"^2[0-9]{3}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}Z$"


class AuditAction(StrEnum):
    """The decision or event that was recorded."""

    SUBMITTED = "Submitted"
    APPROVED = "Approved"
    REFUSED = "Refused"
    WITHDRAWN = "Withdrawn"
    DEFERRED = "Deferred"
    OVERRIDDEN = "Overridden"
    APPLIED = "Applied"
    STARTED = "Started"
    ROLLED_BACK = "RolledBack"
    DRIFT_CORRECTED = "DriftCorrected"
    ATTESTED = "Attested"
    VERIFIED = "Verified"
    SIGNED_OFF = "SignedOff"
    REVIEWED = "Reviewed"
    FINISHED = "Finished"
    UNAUTHORIZED = "Unauthorized"
    COMPARED = "Compared"
    RULES_CHANGED = "RulesChanged"
    POLICY_TAMPERED = "PolicyTampered"
    ARCHIVED = "Archived"
    IMPORTED = "Imported"
    RESTORED = "Restored"
    HELD = "Held"
    RELEASED = "Released"
    ACCESS_GRANTED = "AccessGranted"
    ACCESS_ENDED = "AccessEnded"
    ABORTED = "Aborted"
    PUT_ON_HOLD = "PutOnHold"
    RESUMED = "Resumed"
    TICKET_UPDATED = "TicketUpdated"
    MEASURED = "Measured"
    EVIDENCE_FAILED = "EvidenceFailed"
    RELEASE_REJECTED = "ReleaseRejected"
    PREPARED = "Prepared"
    SCANNED = "Scanned"
    WAIVED = "Waived"
    SOURCE_READ = "SourceRead"
    TOOK_EFFECT = "TookEffect"
    ADVERSE_EVENT = "AdverseEvent"
    OPERATED = "Operated"
    GUARD_OPENED = "GuardOpened"
    GUARD_CLOSED = "GuardClosed"
    PRUNED = "Pruned"
    LOSS_ACCEPTED = "LossAccepted"
    DESCRIBED = "Described"

    def spelled(self, key: str) -> tuple[tuple[str, str], ...]:
        """Return each action and key under which an entry can be stored: today's, and those of earlier versions."""
        return (self.value, key), *spellings.former_entries(self.value, key)


LINK_ACTIONS = (AuditAction.ARCHIVED, AuditAction.IMPORTED)
"""Those of the records that stand for the part of a chain that is only in the archive."""


class AuditSubject(Schema):
    """The object that a record is about."""

    kind: Annotated[str, Field(min_length=1, max_length=63)] = Field(
        description="Kind of the object, such as Promotion."
    )
    namespace: Annotated[str, Field(max_length=63)] = Field(
        description="Namespace of the object. Empty for cluster-scoped objects."
    )
    name: ObjectName = Field(description="Name of the object.")
    uid: Uid = Field(description="UID of the object, which distinguishes it from later objects with the same name.")


class AuditRecordSpec(Schema):
    """The recorded facts. ``hash`` covers all other fields; ``previous`` links the record to the one before."""

    stack: Annotated[str, Field(min_length=1, max_length=63)] = Field(
        description="Chain of the record: the namespace of the stack, or that of the operator."
    )
    sequence: Annotated[int, Field(ge=1, le=LAST_SEQUENCE)] = Field(description="Position in the chain, starting at 1.")
    at: Annotated[
        str,
        Field(
            pattern=_INSTANT,
            max_length=20,
            description="Time of the record, in UTC without fractions of a second (RFC 3339).",
        ),
    ]
    action: AuditAction
    subject: AuditSubject
    key: Annotated[str, Field(max_length=256)] = Field(
        "", description="Distinguishes records with the same subject and action. The combination is unique."
    )
    by: ObjectName | None = Field(
        None,
        description="Person who decided, as stamped by the API server. Absent: the operator, according to its rules.",
    )
    groups: Groups = Field((), description="Groups of the person at that time, as stamped by the API server.")
    facts: Annotated[dict[str, Any], Field(json_schema_extra={"x-kubernetes-preserve-unknown-fields": True})] = Field(
        default_factory=dict, description="Facts behind the decision. See docs/kinds/auditrecord.md."
    )
    previous: Digest = Field(description="Hash of the previous record. In the first record, the digest of the stack.")
    hash: Digest = Field(description="SHA-256 over the canonical JSON (RFC 8785) of the fields above.")

    _written: dict[str, Any] | None = None
    """Action, key, and facts as they were written, if that was in former spellings."""

    @model_validator(mode="wrap")
    @classmethod
    def _read(cls, data: Any, handler: ModelWrapValidatorHandler[Self]) -> Self:
        translated = spellings.translate_record(data) if isinstance(data, dict) else data
        spec = handler(translated)
        if translated is not data:
            spec._written = {name: data[name] for name in ("action", "key", "facts") if name in data}  # noqa: SLF001
        return spec

    @model_serializer(mode="wrap")
    def _write(self, handler: SerializerFunctionWrapHandler) -> Any:
        """Serialize the record as it was written, which its hash covers, unless this is a copy with other content."""
        dumped = handler(self)
        if (former := self._private("_written")) is None:
            return dumped
        written = dumped | former
        return written if spellings.translate_record(written) == dumped else dumped

    def as_written(self) -> Mapping[str, Any]:
        """Like ``dump``, but much faster, because the facts are neither copied nor converted to the types of JSON."""
        if self._private("_written") is not None:
            return self.dump()
        given = {name: value for name, value in self.__dict__.items() if value is not None}
        return given | {"subject": self.subject.dump(), "groups": list(self.groups)}

    @property
    def written_entry(self) -> tuple[str, str]:
        """Action and key as they were written."""
        former = self._private("_written") or {}
        return former.get("action", self.action), former.get("key", self.key)

    def has_hash_as_it_is(self) -> bool:
        """A quick check of the hash. True proves that it covers the content; after False, ``hash_of`` decides.

        The API server and the archive give the keys of the facts sorted, so they are nearly always canonical already.
        """
        subject = self.subject
        about = {"kind": subject.kind, "name": subject.name, "namespace": subject.namespace, "uid": subject.uid}
        fields = self.__dict__ | {"subject": about}
        content = {name: value for name in _HASHED if (value := fields[name])}
        try:
            return self._private("_written") is None and self.hash[7:] == sha256(to_json(content)).hexdigest()
        except ValueError:
            return False

    @property
    def instant(self) -> datetime:
        """When it was recorded, timezone-aware."""
        return datetime.fromisoformat(self.at)


_HASHED = tuple(sorted(AuditRecordSpec.model_fields.keys() - {"hash"}))


class AuditRecord(Schema):
    """One entry in the audit trail of a stack. The operator creates it, and nobody can edit it."""

    model_config = rules(
        Cel("self.spec == oldSelf.spec", "audit records cannot be edited", "spec"),
        # The name contains the position in the chain, so the API server refuses a second record with the same number.
        Cel(
            "self.metadata.name.matches('^.+-[0-9]{10}$') && "
            "self.metadata.name.substring(0, size(self.metadata.name) - 11) == self.spec.stack && "
            "int(self.metadata.name.substring(size(self.metadata.name) - 10)) == self.spec.sequence",
            "the name of an audit record must be <stack>-<sequence with ten digits>",
        ),
    )

    api_version: Literal["lockflight.dev/v1alpha1"] = API_VERSION  # type: ignore[assignment]
    kind: Literal["AuditRecord"] = "AuditRecord"
    metadata: Meta
    spec: AuditRecordSpec

    def as_written(self) -> Mapping[str, Any]:
        """Like ``dump``, but faster. Only for a record that was read from JSON."""
        return self.dump({"api_version", "kind", "metadata"}) | {"spec": self.spec.as_written()}


def record_name(stack: str, sequence: int) -> str:
    """The name of the record at that position in a stack's chain."""
    return f"{stack}-{sequence:010}"


def is_after_chain(name: str, stack: str) -> bool:
    """Whether a list has passed all records of a stack when it comes to this name. A colon sorts after any digit."""
    return f"{stack}-:" < name


def subject_label(subject: AuditSubject) -> dict[str, str]:
    """The label by which a report finds the records about an object; none for other subjects."""
    is_valid = re.fullmatch(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?", subject.uid)
    return {SUBJECT_LABEL: subject.uid} if is_valid and subject.kind in LABELED_KINDS else {}
