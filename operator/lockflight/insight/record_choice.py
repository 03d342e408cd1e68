"""Which audit records a report needs. Most are about builds below production, which few reports show.

All records are verified, but only these are kept. Computing figures while reading would need each report twice, because
packs are checked offline from whole records.
"""

from collections.abc import Callable, Iterable

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec
from lockflight.policy.audit.events import ratification_debt

Choice = Callable[[AuditRecordSpec], bool]
"""Whether a record is needed. It is asked in the order of the chain. One record of a promotion stands for all."""


class ChosenRecords:
    """Collects the needed records of one chain. Its first record is always among them, to tell where it begins."""

    def __init__(self, choice: Choice, hold: Callable[[AuditRecord], AuditRecord] = lambda record: record) -> None:
        """``hold`` gives what is kept instead of a record."""
        self._choice, self._hold = choice, hold
        self._count = 0
        self._chosen: dict[int, AuditRecord] = {}
        self._promotions: set[str] = set()
        self._undecided: dict[str, dict[int, AuditRecord]] = {}
        """By UID: the records of promotions that have not ended, of which none is needed so far."""

    @property
    def records(self) -> list[AuditRecord]:
        """Those that are needed, in order."""
        return [self._chosen[position] for position in sorted(self._chosen)]

    def add(self, record: AuditRecord) -> None:
        """Take in the next record."""
        spec, uid = record.spec, record.spec.subject.uid
        position, self._count = self._count, self._count + 1
        is_needed = self._choice(spec) or uid in self._promotions
        if is_needed or position == 0:
            self._chosen[position] = self._hold(record)
        if spec.subject.kind != "Promotion":
            return
        if is_needed:
            self._promotions.add(uid)
            self._chosen |= {place: self._hold(each) for place, each in self._undecided.pop(uid, {}).items()}
        elif spec.action is AuditAction.FINISHED:
            self._undecided.pop(uid, None)
        # A watch period is measured after the end.
        elif spec.action is not AuditAction.MEASURED or uid in self._undecided:
            self._undecided.setdefault(uid, {})[position] = record


def chosen(records: Iterable[AuditRecord], choice: Choice) -> list[AuditRecord]:
    """The needed records of one chain."""
    collected = ChosenRecords(choice)
    for record in records:
        collected.add(record)
    return collected.records


def everything(_: AuditRecordSpec) -> bool:
    """For whole chains."""
    return True


def about_rules(spec: AuditRecordSpec) -> bool:
    """The versions of rules, with the decisions on them."""
    is_about_rule = spec.subject.kind not in ("Promotion", "ChangeRequest", "Release")
    return is_about_rule and _is_shown(spec)


def about_tier(tier: str | None) -> Choice:
    """For the changes, exceptions, and custody of a tier, or of all for None."""
    return _about_deployments(lambda start: tier is None or start.facts.get("tier") in (None, tier))


def about_environment(name: str) -> Choice:
    """For the history of an environment, which also lists the promotions that never started."""
    of_others = _about_deployments(lambda _: False)
    return lambda spec: of_others(spec) or spec.facts.get("environment") == name


def about_release(name: str) -> Choice:
    """For a release note."""
    of_others = _about_deployments(lambda _: False)
    return lambda spec: of_others(spec) or spec.facts.get("release") == name


def about_change(namespace: str, name: str, *, with_outcomes: bool = False) -> Choice:
    """For the records of a change. What became of its deployments can depend on any other deployment."""
    of_others, names = _about_deployments(lambda _: with_outcomes), (name, f"{namespace}/{name}")
    own = ("ChangeRequest", namespace, name)
    return lambda spec: (
        of_others(spec)
        or (spec.subject.kind, spec.subject.namespace, spec.subject.name) == own
        or spec.facts.get("changeName") in names
    )


def _about_deployments(is_in_scope: Choice) -> Choice:
    """Everything but the promotions outside the scope in which no person and no change took part."""
    targets: set[tuple[object, ...]] = set()

    def is_needed(spec: AuditRecordSpec) -> bool:
        if spec.subject.kind != "Promotion":
            return _is_shown(spec)
        facts = spec.facts
        if spec.action is not AuditAction.APPLIED:
            return facts.get("list") == "signOffs"
        # Older records of modifications by hand are matched with the known targets.
        target = spec.stack, str(facts.get("environment")), str(facts.get("application"))
        is_first = target not in targets
        targets.add(target)
        return is_first or "change" in facts or is_in_scope(spec)

    return is_needed


def _is_shown(spec: AuditRecordSpec) -> bool:
    if spec.action is AuditAction.COMPARED:
        return "findings" in spec.facts
    if spec.action is AuditAction.DESCRIBED:
        return ratification_debt(spec) is not None
    return spec.action is not AuditAction.SCANNED
