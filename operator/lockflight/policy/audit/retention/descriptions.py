"""Builds and reads the audit records Described, which hold a copy of a change, so that the trail outlasts its deletion.

There are no finalizers, so nothing can be recorded at the deletion. Instead, each state that matters is recorded when
it is reached. Every record is complete, because the earlier ones may have left the cluster.
"""

import json
from collections.abc import Iterable
from dataclasses import dataclass
from hashlib import sha256
from typing import Any, Final

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditSubject
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import GROUP, Meta
from lockflight.api.release import Release
from lockflight.policy.audit.chain import AuditEntry, hash_of
from lockflight.policy.audit.events import Described
from lockflight.policy.audit.facts import UnreadableRecordError
from lockflight.policy.changes.debts import open_debts
from lockflight.policy.plans.values.secrecy import MASKED, hide_secrets, looks_secret, mask_values, secrets_among
from lockflight.policy.plans.whole_difference import MAX_EXCERPT, RANDOM
from lockflight.policy.supply_chain.git import without_login

MAX_DESCRIPTION_BYTES: Final = 256 * 1024
"""Of the status in a record. A change can fill all that etcd allows, and a deployment must not fail at its record."""
_ADVICE: Final = ("howTo", "nextSteps", "nextFreeSlot")
"""The beginnings of the fields that only say what people can do next."""
_NEVER_CUT: Final = ("phase", "submissions", "approvals", "observed", "review")
"""Their schemas keep them small enough."""
_CHANGED_FIELDS: Final = "plans.changes"
_TOLD_OF_RELEASE: Final = {
    "application", "version", "type", "source", "scope", "based_on", "current_images", "replace", "take_over", "adopts",
}  # fmt: skip


@dataclass(frozen=True, slots=True)
class Description:
    """A change as a record has it."""

    change: ChangeRequest
    release: Release | None
    """Without its components, evidence, and status."""
    record: AuditRecord
    omitted: tuple[str, ...]
    """The fields of its status for which the record had no room."""


def state_of(change: ChangeRequest) -> str:
    """A digest of all that calls for another record. Messages and next steps do not, as they change with time alone."""
    status = change.status
    state = [
        change.metadata.generation,
        status.phase,
        status.plan_digest,
        [(each.id, each.reading and (each.reading.approval, each.reading.stage)) for each in status.tickets],
        # After a restore, other people's entries can take the places of those that were lost.
        [[each.by for each in entries] for entries in (status.submissions, status.approvals, status.review)],
        len(status.observed),
        [each.dump() for each in status.used_by],
        (len(status.debts), len(open_debts(change))),
        [each.settled is None for each in status.findings],
        [each.closed_at is None for each in status.openings or ()],
    ]
    return sha256(json.dumps(state, sort_keys=True).encode()).hexdigest()[:16]


def is_worth_describing(change: ChangeRequest) -> bool:
    """Whether its state is recorded even if nobody has decided anything since the last one.

    That of a draft is not. Nor is the loss of a plan, which may only mean that the stack is being taken apart.
    """
    status = change.status
    if status.phase in (None, ChangePhase.NEW):
        return False
    return status.phase is not ChangePhase.ASSESS or status.plan_digest is not None or status.last_plan_digest is None


def description_entry(change: ChangeRequest, release: Release | None) -> AuditEntry:
    """The audit entry for the present state of a change.

    Secrets in its plans are masked, because a plan of an earlier version shows them, and a record stays for years.
    """
    meta, secrets = change.metadata, secrets_among((), [release.spec.dump()] if release else ())
    status = {name: value for name, value in change.status.dump().items() if not name.startswith(_ADVICE)}
    for plan in status.get("plans", ()):
        # It can be a hundred times as large as the rest, and the store does not keep it once the change has ended.
        plan.pop("allChanges", None)
        for row in plan["changes"]:
            row |= {side: _masked(row.get("field", ""), row[side], secrets) for side in ("old", "new") if side in row}
    omitted = _cut(status)
    facts = {
        "changeRequest": {"metadata": _metadata(meta), "spec": change.spec.dump(), "status": status},
        "requestedRelease": _outline(release) if release is not None and _is_requested(release, change) else None,
        "omitted": omitted,
    }
    given = {name: value for name, value in facts.items() if value}
    subject = AuditSubject(kind=change.kind, namespace=meta.namespace, name=meta.name, uid=meta.uid)
    return AuditEntry(AuditAction.DESCRIBED, subject, key=state_of(change), facts=given)


def _metadata(meta: Meta) -> dict[str, Any]:
    """Return the metadata without other tools' annotations: that of kubectl repeats the whole object."""
    fields = {"name", "namespace", "uid", "generation", "creation_timestamp", "labels"}
    stamps = {name: text for name, text in meta.annotations.items() if name.startswith(f"{GROUP}/")}
    return meta.model_dump(mode="json", by_alias=True, exclude_none=True, include=fields) | {"annotations": stamps}


def _is_requested(release: Release, change: ChangeRequest) -> bool:
    """Whether the release is the one that the change was for. Its name may have been given to other content since."""
    stages = (change.status.history.stages if change.status.history else None) or ()
    return all(each.release_digest in (None, release.status.digest) for each in stages)


def _outline(release: Release) -> dict[str, Any]:
    """What approvers are told of a release. The plans and the checklist of the change stand for the rest."""
    spec = release.spec.dump(_TOLD_OF_RELEASE)
    if repository := spec.get("source", {}).get("repository"):
        spec["source"]["repository"] = without_login(repository)
    return {"metadata": _metadata(release.metadata), "spec": spec}


def _masked(field: str, text: str, secrets: Iterable[str]) -> str:
    """The value of a changed field. It may be a list or an object as JSON, and may be cut."""
    if text in (MASKED, RANDOM):
        return text
    meaning = field.replace("[", ".").replace("]", "")
    # Pairs of a name and a value, and of an option and its argument.
    in_words = text.replace('", "value": ', "=").replace('", "', " ")
    if in_words != text and looks_secret(meaning, in_words):
        return MASKED
    return hide_secrets(mask_values(text, lambda _: MASKED, meaning), secrets)[:MAX_EXCERPT]


def _cut(status: dict[str, Any]) -> list[str]:
    """Make the status fit: remove the fields that plans change, and then its largest parts. Returns which."""
    omitted: list[str] = []
    if _size(status) > MAX_DESCRIPTION_BYTES and (plans := [p for p in status.get("plans", ()) if p["changes"]]):
        for plan in plans:
            plan["moreChanges"] = plan.get("moreChanges", 0) + len(plan.pop("changes"))
        omitted.append(_CHANGED_FIELDS)
    while _size(status) > MAX_DESCRIPTION_BYTES and (others := sorted(status.keys() - _NEVER_CUT)):
        omitted.append(max(others, key=lambda name: _size(status[name])))
        del status[omitted[-1]]
    return omitted


def _size(value: object) -> int:
    return len(json.dumps(value))


def last_descriptions(records: Iterable[AuditRecord], namespace: str, name: str | None = None) -> list[AuditRecord]:
    """The last record Described of each change of a namespace, or of each that had this name. The latest comes last."""
    last: dict[str, AuditRecord] = {}
    for record in (each for each in records if each.spec.action is AuditAction.DESCRIBED):
        subject = record.spec.subject
        if subject.namespace == namespace and name in (None, subject.name):
            last[subject.uid] = record
    return sorted(last.values(), key=lambda each: each.spec.sequence)


def read_description(record: AuditRecord) -> Description:
    """Read a record Described. Raises UnreadableRecordError, also if it was modified: most reports verify no chain."""
    stack, name = record.spec.stack, record.metadata.name
    if hash_of(record.spec) != record.spec.hash:
        msg = f"record {name} was modified: see lockflight -n {stack} audit verify"
        raise UnreadableRecordError(msg)
    described = Described.of(record.spec)
    try:
        return Description(described.change_request, described.requested_release, record, described.omitted)
    except ValueError as error:
        msg = f"the change in record {name} cannot be read: use a newer version of lockflight"
        raise UnreadableRecordError(msg) from error
