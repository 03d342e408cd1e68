"""Builds the document about each change for an evidence pack, from audit records alone.

A record with the action Described holds a copy of its change, so this also works for changes that were deleted.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from itertools import chain

from lockflight.api.auditrecord import AuditAction, AuditRecord
from lockflight.insight.audit.chain_survey import MissingRecords
from lockflight.insight.audit.population import recorded_changes
from lockflight.insight.changes.record import change_record
from lockflight.insight.common.document import Document, Material, document, section, text
from lockflight.policy.audit.events import Applied, Described
from lockflight.policy.audit.facts import UnreadableRecordError
from lockflight.policy.audit.retention.descriptions import read_description
from lockflight.policy.changes.account.course import HOLDS
from lockflight.policy.history.outcome import Outcome

ALWAYS = datetime.min.replace(tzinfo=UTC), datetime.max.replace(tzinfo=UTC)


class RecordedChanges:
    """The changes that have a record Described, and any record in a period. It needs unfiltered chains."""

    def __init__(self, records: Iterable[AuditRecord], begin: datetime, end: datetime) -> None:
        self._about = defaultdict[str, list[AuditRecord]](list)
        self._holds = defaultdict[tuple[str, str], list[AuditRecord]](list)
        self._promotions = defaultdict[str, dict[str, None]](dict)
        """By the UID of their change."""
        self._freezes: list[AuditRecord] = []
        self._last: dict[str, AuditRecord] = {}
        self._missing = MissingRecords()
        in_period: set[str] = set()
        for record in records:
            spec, subject = record.spec, record.spec.subject
            self._missing.add(spec)
            if spec.action in HOLDS:
                self._holds[subject.namespace, subject.name].append(record)
            elif subject.kind == "FreezeWindow":
                self._freezes.append(record)
            elif subject.kind in ("ChangeRequest", "Promotion"):
                self._about[subject.uid].append(record)
            if spec.action is AuditAction.DESCRIBED:
                self._last[subject.uid] = record
            elif (start := Applied.at(spec)) and start.change:
                self._promotions[start.change.uid][subject.uid] = None
            if subject.kind == "ChangeRequest" and begin <= spec.instant < end:
                in_period.add(subject.uid)
        self._last = {uid: record for uid, record in self._last.items() if uid in in_period}

    def subjects(self) -> set[str]:
        """The UIDs of these changes, and of their releases if those were ever on hold."""
        found = set(self._last)
        for spec in (each.spec for each in self._last.values() if self._holds):
            try:
                release = spec.subject.namespace, Described.of(spec).change_request.spec.release
            except UnreadableRecordError:
                continue
            found.update(each.spec.subject.uid for each in self._holds.get(release, ()))
        return found

    def documents(self, records: Sequence[AuditRecord]) -> Iterator[tuple[str, Document]]:
        """Yield each change's namespace/name and document. ``records`` tell what became of its deployments."""
        afterward, names = defaultdict[str | None, list[Outcome]](list), Counter[str]()
        for each in recorded_changes(records, *ALWAYS, missing=self._missing.stand_ins()):
            afterward[each.change_uid] += filter(None, [each.afterward])
        for uid, record in self._last.items():
            name = f"{record.spec.subject.namespace}/{record.spec.subject.name}"
            names[name] += 1
            # A name can be used again, and none has an underscore.
            file = name if names[name] == 1 else f"{name}_{names[name]}"
            try:
                yield file, self._document(record, afterward[uid])
            except UnreadableRecordError as error:
                yield file, document(f"Change {name}", "", section("Not included", text(error)))

    def _document(self, record: AuditRecord, outcomes: Sequence[Outcome]) -> Document:
        described, stack = read_description(record), record.spec.subject.namespace
        change = described.change
        stages = (change.status.history.stages if change.status.history else None) or ()
        promotions = (*self._promotions[change.metadata.uid], *(each.promotion_uid for each in stages))
        own = (self._about.get(uid or "", ()) for uid in dict.fromkeys((change.metadata.uid, *promotions)))
        records = [*chain.from_iterable(own), *self._holds.get((stack, change.spec.release), ())]
        remarks = [
            f"This is made from the audit records in the pack. It shows the change as {record.metadata.name} has it.",
            *([f"That record had no room for {', '.join(described.omitted)}."] if described.omitted else []),
        ]
        material = Material(
            stack=stack,
            now=max(each.spec.instant for each in records),
            records=[
                *records,
                *(each for each in self._freezes if each.spec.stack in (stack, each.metadata.namespace)),
            ],
            has_promotions=False,
            has_archive=True,
            remarks=remarks,
            described_release=described.release,
        )
        return change_record(change, material, outcomes=outcomes)
