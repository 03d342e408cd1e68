"""Finds out whether an emergency change is ratified, and by whom, from the change or from audit records.

An emergency change may be carried out with few approvals. To ratify it is to give the remaining ones afterward. Those
are stored like any approval, so a decision's "word" says what to call it, such as Ratified instead of Approved.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType, RoleCount
from lockflight.api.environment_rules import RATIFICATION
from lockflight.insight.audit.population import approvals_of_start, describe_approval
from lockflight.policy.approvals.counted import decider
from lockflight.policy.approvals.ratifications import RATIFIED, REFUSED, UsedEmergency, decision_words
from lockflight.policy.approvals.required import has_quorum, merge_role_counts
from lockflight.policy.audit.events import (
    Began,
    Decided,
    Described,
    RecordedDebt,
    RecordedDecision,
    RulesChanged,
    ratification_debt,
)

_CHOICES: Final = {
    AuditAction.APPROVED: "Approved",
    AuditAction.REFUSED: "Rejected",
    AuditAction.WITHDRAWN: "Withdrawn",
    AuditAction.DEFERRED: "Deferred",
}


class State(StrEnum):
    """What has become of a ratification."""

    RATIFIED = "Ratified"
    REFUSED = "Refused"
    OWED = "Owed"
    UNKNOWN = "Unknown"
    """Somebody is in favor, but the records that were read do not say how many had to be."""


@dataclass(frozen=True, slots=True)
class Ratification:
    """The ratification of an emergency that was used. Every view for auditors shows this, and counts nothing itself."""

    state: State
    in_favor: tuple[str, ...]
    refusers: tuple[str, ...]
    progress: str
    """Such as "1 of 2 from cab". Empty if it would not explain what is missing."""

    @property
    def ratifiers(self) -> tuple[str, ...]:
        """The people who have ratified it; empty unless the ratification is complete."""
        return self.in_favor if self.state is State.RATIFIED else ()

    @property
    def sentence(self) -> str:
        """Its state and who has decided, without a period."""
        names = ", ".join(self.in_favor)
        if self.state is State.RATIFIED:
            return f"Ratified by {names}" if names else "Ratified"
        beginning = {
            State.REFUSED: f"Ratification refused by {', '.join(self.refusers)}",
            State.OWED: "Ratification still owed" + (f", with {self.progress}" if self.progress else ""),
            State.UNKNOWN: "Ratification not shown to be complete",
        }[self.state]
        return f"{beginning}; in favor: {names}" if names else beginning

    @property
    def cell(self) -> str:
        """The text for the column "Ratified by" of a document."""
        return ", ".join(self.ratifiers) or self.sentence

    def data(self) -> dict[str, Any]:
        """The ratification for programs."""
        return {"state": self.state.value, "inFavor": list(self.in_favor), "refusedBy": list(self.refusers)}


def _ratification(
    decisions: Sequence[tuple[RecordedDecision, str]], needs: Sequence[RoleCount], *, is_settled: bool | None
) -> Ratification:
    """Sum up decisions, each paired with its word. A refusal is final.

    ``is_settled`` is the operator's judgment of whether the ratification is complete. Only the operator knows whose
    decisions count, so they are counted here only if it is None.
    """
    last = {(decider(entry), entry.role): (entry, word) for entry, word in decisions}
    in_favor = [entry for entry, word in last.values() if word == RATIFIED]
    refusers = tuple(dict.fromkeys(describe_approval(entry) for entry, word in decisions if word == REFUSED))
    by_role = {need.role: [decider(each) for each in in_favor if each.role == need.role] for need in needs}
    is_enough = bool(needs) and has_quorum(by_role, needs)
    if refusers:
        state = State.REFUSED
    elif is_enough if is_settled is None else is_settled:
        state = State.RATIFIED
    else:
        state = State.UNKNOWN if is_settled is None and in_favor and not needs else State.OWED
    counts = (f"{min(len(by_role[need.role]), need.count)} of {need.count} from {need.role}" for need in needs)
    progress = "" if is_enough else " and ".join(counts)
    return Ratification(state, tuple(map(describe_approval, in_favor)), refusers, progress)


def ratification_of(change: ChangeRequest) -> Ratification | None:
    """Return the ratification according to the change's status; None if the change has never needed one."""
    debt = next((each for each in change.status.debts if each.gate == RATIFICATION), None)
    if debt is None:
        return None
    decisions = list(zip(RecordedDecision.like_each(change.status.approvals), decision_words(change), strict=True))
    return _ratification(decisions, debt.approvals or (), is_settled=debt.settled_by is not None)


# From audit records


class Ratifications:
    """Finds ratifications in audit records, from the copy of the change in its last record of action Described.

    Earlier versions wrote no such record. Then the decisions and starts tell it, and the rules say which roles ratify.
    """

    def __init__(self, records: Iterable[AuditRecord] = ()) -> None:
        self._decisions: dict[str, list[AuditRecordSpec]] = {}
        self._rules: dict[tuple[object, object], Mapping[str, Any]] = {}
        self._debts: dict[str, RecordedDebt] = {}
        self._described: dict[str, Described] = {}
        starts: dict[str, list[Began]] = {}
        for spec in sorted((record.spec for record in records), key=lambda each: (each.at, each.sequence)):
            if spec.action in _CHOICES and spec.subject.kind == "ChangeRequest":
                self._decisions.setdefault(spec.subject.uid, []).append(spec)
            elif spec.action is AuditAction.RULES_CHANGED and spec.subject.kind == "Environment":
                version = RulesChanged.of(spec)
                self._rules[spec.subject.uid, version.generation] = version.spec
            elif debt := ratification_debt(spec):
                self._debts[spec.subject.uid] = debt
                if described := Described.at(spec):
                    self._described[spec.subject.uid] = described
            elif (start := Began.at(spec)) and start.under.type is ChangeType.EMERGENCY:
                starts.setdefault(start.under.uid, []).append(start)
        self._needs = {uid: self._needs_of(uid, found) for uid, found in starts.items()}
        self._emergencies = {uid: self._emergency(uid, found) for uid, found in starts.items()}

    def word(self, change_uid: str, entry: RecordedDecision, index: int, choice: str) -> str:
        """What the entry at ``index`` in the approvals of a change is called."""
        emergency = self._emergencies.get(change_uid)
        return emergency.word(entry, index, choice) if emergency and choice in _CHOICES.values() else choice

    def word_for(self, spec: AuditRecordSpec) -> str | None:
        """What a record is called if it is about a ratification; otherwise None."""
        choice = _CHOICES.get(spec.action)
        if choice is None or spec.subject.uid not in self._emergencies:
            return None
        entry = Decided.of(spec)
        word = self.word(spec.subject.uid, entry, entry.index or 0, choice)
        return word if word != choice else None

    def of(self, change_uid: str | None) -> Ratification | None:
        """The ratification of a change; None unless it is an emergency with a start among the records."""
        if change_uid not in self._emergencies:
            return None
        if described := self._described.get(change_uid):
            return ratification_of(described.change_request)
        decisions = [(Decided.of(spec), self.word_for(spec) or "") for spec in self._decisions.get(change_uid, ())]
        debt = self._debts.get(change_uid)
        return _ratification(decisions, self._needs[change_uid], is_settled=bool(debt.settled_by) if debt else None)

    def _emergency(self, uid: str, starts: Sequence[Began]) -> UsedEmergency:
        first = starts[0].under
        return UsedEmergency(
            counted=[approval for start in starts for approval in approvals_of_start(start, starts)],
            first_later=len(first.approvals),
            roles=frozenset(need.role for need in self._needs[uid]),
            generation=first.generation,
        )

    def _needs_of(self, uid: str, starts: Sequence[Began]) -> Sequence[RoleCount]:
        debt = self._debts.get(uid)
        return (debt and debt.approvals) or merge_role_counts([*self._needs_at(start)] for start in starts)

    def _needs_at(self, start: Began) -> Iterator[RoleCount]:
        """Yield the roles that ratify under the rules of a start. By default, those that approve normal changes."""
        versions = (self._rules.get((rule.uid, rule.generation)) for rule in start.rules)
        controls = [version.get("changeControl") or {} for version in versions if version]
        named = [
            need
            for control in controls
            for need in ((control.get("emergency") or {}).get("ratify") or {}).get("approvals") or ()
        ]
        usual = (need for control in controls for need in (control.get("normal") or {}).get("approvals") or ())
        return (RoleCount.model_validate(need, extra="ignore") for need in named or usual)
