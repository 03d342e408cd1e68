"""Selects the audit records that a report has to keep in memory.

Most records are about builds below production, which few reports show. All are verified, but only those are kept that a
``Choice``, a predicate on a record, accepts. Computing figures while reading would need each report twice, because
packs are checked offline from whole records.
"""

from collections.abc import Callable, Iterable
from typing import Final

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec
from lockflight.policy.audit.chain import Finding, Flaw
from lockflight.policy.audit.events import (
    TYPES,
    Applied,
    Compared,
    Decided,
    Described,
    Event,
    Unreadable,
    ratification_debt,
    read,
    readable_part,
)
from lockflight.policy.audit.facts import USE_NEWER, UnreadableRecordError

Choice = Callable[[AuditRecordSpec], bool]
"""Tells whether a record is needed, asked in chain order. If one record of a promotion is, all are kept."""


class ChosenRecords:
    """Collects the needed records of one chain. Its first record is always among them, to tell where it begins."""

    def __init__(
        self,
        choice: Choice,
        hold: Callable[[AuditRecord], AuditRecord] = lambda record: record,
        unreadable: list[Finding] | None = None,
    ) -> None:
        """Start collecting. ``hold(record)`` is kept in place of each needed record.

        A list that says whether it is complete passes ``unreadable``, which gets a finding for each needed record that
        cannot be read whole. Any other report fails if it uses a damaged fact.
        """
        self._choice, self._hold, self._unreadable = choice, hold, unreadable
        self._count = 0
        self._chosen: dict[int, AuditRecord] = {}
        self._promotions: set[str] = set()
        self._undecided: dict[str, dict[int, AuditRecord]] = {}
        """By UID: the records of promotions that have not ended, of which none is needed so far."""

    @property
    def records(self) -> list[AuditRecord]:
        """The needed records, in the order of the chain."""
        return [self._chosen[position] for position in sorted(self._chosen)]

    def add(self, record: AuditRecord) -> None:
        """Take in the next record."""
        spec, uid = record.spec, record.spec.subject.uid
        position, self._count = self._count, self._count + 1
        try:
            is_needed = self._choice(spec) or uid in self._promotions
        except UnreadableRecordError:
            is_needed = True
        if is_needed or position == 0:
            self._keep(position, record)
        if spec.subject.kind != "Promotion":
            return
        if is_needed:
            self._promotions.add(uid)
            for place, each in self._undecided.pop(uid, {}).items():
                self._keep(place, each)
        elif spec.action is AuditAction.FINISHED:
            self._undecided.pop(uid, None)
        # A watch period is measured after the end.
        elif spec.action is not AuditAction.MEASURED or uid in self._undecided:
            self._undecided.setdefault(uid, {})[position] = record

    def _keep(self, position: int, record: AuditRecord) -> None:
        if self._unreadable is not None and isinstance(event := read(record.spec), Unreadable):
            self._unreadable.append(Finding(Flaw.UNREADABLE, record.metadata.name, f"{event.problem}: {USE_NEWER}"))
            record = record.with_fields(spec=readable_part(record.spec))
            if position and isinstance(read(record.spec), Unreadable):
                return
        self._chosen[position] = self._hold(record)


def chosen(
    records: Iterable[AuditRecord], choice: Choice, unreadable: list[Finding] | None = None
) -> list[AuditRecord]:
    """The needed records of one chain."""
    collected = ChosenRecords(choice, unreadable=unreadable)
    for record in records:
        collected.add(record)
    return collected.records


def everything(_: AuditRecordSpec) -> bool:
    """Choose every record."""
    return True


def about_rules(spec: AuditRecordSpec) -> bool:
    """Choose the versions of rules, and the decisions on them."""
    is_about_rule = spec.subject.kind not in ("Promotion", "ChangeRequest", "Release")
    return is_about_rule and _is_shown(spec)


def about_tier(tier: str | None) -> Choice:
    """Choose the records for the audit reports of a tier, or of all tiers for None."""
    return _about_deployments(lambda start: tier is None or Applied.of(start).tier in (None, tier))


def about_changes(tier: str | None) -> Choice:
    """Like ``about_tier``, without what only custody and the archive's files need, which is mostly sign-offs."""
    of_tier = about_tier(tier)
    return lambda spec: spec.action not in _NOT_IN_LISTS and not _is_sign_off(spec) and of_tier(spec)


_NOT_IN_LISTS: Final = (AuditAction.PRUNED, AuditAction.SOURCE_READ)


def _is_sign_off(spec: AuditRecordSpec) -> bool:
    return spec.subject.kind == "Promotion" and TYPES[spec.action] is Decided and Decided.of(spec).list == "signOffs"


def about_environment(name: str) -> Choice:
    """Choose the records for an environment's history, which also lists the promotions that never started."""
    of_others = _about_deployments(lambda _: False)
    return lambda spec: of_others(spec) or Event.of(spec).environment == name


def about_release(name: str) -> Choice:
    """Choose the records for a release note."""
    of_others = _about_deployments(lambda _: False)
    return lambda spec: of_others(spec) or Event.of(spec).release == name


def about_change(namespace: str, name: str, *, with_outcomes: bool = False) -> Choice:
    """Choose the records of a change. ``with_outcomes`` adds all deployments, as any may have replaced its own."""
    of_others, names = _about_deployments(lambda _: with_outcomes), (name, f"{namespace}/{name}")
    own = ("ChangeRequest", namespace, name)
    return lambda spec: (
        of_others(spec)
        or (spec.subject.kind, spec.subject.namespace, spec.subject.name) == own
        or Event.of(spec).change_name in names
    )


def _about_deployments(is_in_scope: Choice) -> Choice:
    """Choose all records except those of promotions that are out of scope, and have no sign-off and no change."""
    targets: set[tuple[object, ...]] = set()
    with_setbacks: set[str] = set()

    def is_needed(spec: AuditRecordSpec) -> bool:
        if spec.action is AuditAction.DESCRIBED:
            # Only these records tell of a later rejection or a replacement by hand, and of their end.
            if any(use.rejected or use.replaced_by_hand for use in Described.of(spec).used_by):
                with_setbacks.add(spec.subject.uid)
            return spec.subject.uid in with_setbacks or ratification_debt(spec) is not None
        if spec.subject.kind != "Promotion":
            return _is_shown(spec)
        if spec.action is not AuditAction.APPLIED:
            return _is_sign_off(spec)
        # Older records of modifications by hand are matched with the known targets.
        start = Applied.of(spec)
        target = spec.stack, start.environment, start.application
        is_first = target not in targets
        targets.add(target)
        return is_first or start.change is not None or is_in_scope(spec)

    return is_needed


def _is_shown(spec: AuditRecordSpec) -> bool:
    if spec.action is AuditAction.COMPARED:
        return bool(Compared.of(spec).findings)
    return spec.action is not AuditAction.SCANNED
