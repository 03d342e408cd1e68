"""Tells ratifications from approvals. Both are entries in the approvals of a change, and recorded as Approved.

An approval lets an emergency start. A ratification lets nothing start: the change board accepts what was done.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType
from lockflight.api.environment_rules import RATIFICATION
from lockflight.insight.population import approvals_in_status, approvals_of_start, decider, describe_approval

RATIFIED: Final = "Ratified"
REFUSED: Final = "Refused to ratify"
NOT_COUNTED: Final = "Ratification not counted"
"""Whoever approved an emergency cannot ratify it."""
_WORDS: Final = {
    "Approved": RATIFIED,
    "Rejected": REFUSED,
    "Withdrawn": "Ratification withdrawn",
    "Deferred": "Ratification deferred",
}
_CHOICES: Final = {
    AuditAction.APPROVED: "Approved",
    AuditAction.REFUSED: "Rejected",
    AuditAction.WITHDRAWN: "Withdrawn",
    AuditAction.DEFERRED: "Deferred",
}

_Entry = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class _Emergency:
    """An emergency change that was used."""

    counted: Sequence[_Entry]
    """The approvals that counted for its starts."""
    first_later: int
    """Index of the first entry that came after the first start."""
    roles: frozenset[str]
    """The roles that ratify it. Empty if they are not known."""
    generation: int | None

    def word(self, entry: _Entry, index: int, choice: str) -> str:
        """What a decision is called."""
        if any(_signature(entry) == _signature(approval) for approval in self.counted):
            return choice
        role, is_later = entry.get("role"), index >= self.first_later
        # The board may ratify while the emergency still waits for its approval, unless it is the one to approve.
        is_in_advance = (
            role in self.roles
            and role not in {approval.get("role") for approval in self.counted}
            and entry.get("generation") in (None, self.generation)
        )
        may_ratify = role in self.roles or not self.roles
        if not (is_in_advance or (is_later and may_ratify)):
            return choice
        has_approved = _persons(entry) & {person for approval in self.counted for person in _persons(approval)}
        return NOT_COUNTED if has_approved and choice == "Approved" else _WORDS[choice]


def _signature(entry: _Entry) -> tuple[object, ...]:
    return entry.get("by"), entry.get("onBehalfOf"), entry.get("role")


def _persons(entry: _Entry) -> set[str]:
    """A deputy and whom they represent. The connector relays for everybody, so it is not one of them."""
    names = (None if entry.get("ticket") else entry.get("by"), entry.get("onBehalfOf"))
    return {decider({"by": name}) for name in names if name}


def _standing(decisions: Iterable[tuple[_Entry, str]], word: str) -> tuple[str, ...]:
    """Who has this as their last decision in a role."""
    last = {(decider(entry), entry.get("role")): (entry, said) for entry, said in decisions}
    return tuple(describe_approval(entry) for entry, said in last.values() if said == word)


def describe_decision(word: str, who: str) -> str:
    """Such as "Ratified by alice"."""
    if word == NOT_COUNTED:
        return f"Ratification by {who} not counted"
    return f"Ratification refused by {who}" if word == REFUSED else f"{word} by {who}"


# From a change


def decision_words(change: ChangeRequest) -> tuple[str, ...]:
    """What each entry in ``status.approvals`` is called: its choice, or a word for a ratification."""
    status = change.status
    if change.spec.type is not ChangeType.EMERGENCY or not status.used_by:
        return tuple(entry.choice for entry in status.approvals)
    first_use = min(status.used_by, key=lambda use: use.at)
    earlier = [*(first_use.approvals or ()), *(seen.index for seen in status.observed if seen.at < first_use.at)]
    emergency = _Emergency(
        counted=approvals_in_status(change),
        first_later=max(earlier, default=-1) + 1,
        roles=_roles_in_debts(debt.dump() for debt in status.debts),
        generation=change.metadata.generation,
    )
    return tuple(emergency.word(entry.dump(), index, entry.choice) for index, entry in enumerate(status.approvals))


def ratifiers(change: ChangeRequest) -> tuple[str, ...]:
    """Who has ratified a change and not withdrawn that, each with their role."""
    entries = (entry.dump() for entry in change.status.approvals)
    return _standing(zip(entries, decision_words(change), strict=True), RATIFIED)


def _roles_in_debts(debts: Iterable[_Entry]) -> frozenset[str]:
    owed = (debt for debt in debts if debt.get("gate") == RATIFICATION)
    return frozenset(need["role"] for debt in owed for need in debt.get("approvals") or ())


# From audit records


class Ratifications:
    """The ratifications among audit records. Those of the operator's namespace say which roles ratify."""

    def __init__(self, records: Iterable[AuditRecord] = ()) -> None:
        self._decisions: dict[str, list[AuditRecordSpec]] = {}
        self._rules: dict[tuple[object, object], _Entry] = {}
        self._ends: dict[str, _Entry] = {}
        starts: dict[str, list[AuditRecordSpec]] = {}
        for spec in sorted((record.spec for record in records), key=lambda each: (each.at, each.sequence)):
            if spec.action in _CHOICES and spec.subject.kind == "ChangeRequest":
                self._decisions.setdefault(spec.subject.uid, []).append(spec)
            elif spec.action is AuditAction.RULES_CHANGED and spec.subject.kind == "Environment":
                self._rules[spec.subject.uid, spec.facts.get("generation")] = spec.facts.get("spec") or {}
            elif spec.action is AuditAction.FINISHED and spec.subject.kind == "ChangeRequest":
                self._ends[spec.subject.uid] = spec.facts
            elif spec.action in (AuditAction.APPLIED, AuditAction.STARTED):
                starts.setdefault(str(_change_of(spec).get("uid")), []).append(spec)
        self._emergencies = {
            uid: self._emergency(uid, found)
            for uid, found in starts.items()
            if _change_of(found[0]).get("type") == ChangeType.EMERGENCY
        }

    def word(self, change_uid: str, entry: _Entry, index: int, choice: str) -> str:
        """What the entry at ``index`` in the approvals of a change is called."""
        emergency = self._emergencies.get(change_uid)
        return emergency.word(entry, index, choice) if emergency and choice in _WORDS else choice

    def word_for(self, spec: AuditRecordSpec) -> str | None:
        """What a record is called if it is about a ratification; otherwise None."""
        choice = _CHOICES.get(spec.action)
        if choice is None:
            return None
        word = self.word(spec.subject.uid, _entry_of(spec), int(spec.facts.get("index", 0)), choice)
        return word if word != choice else None

    def by(self, change_uid: str | None, word: str = RATIFIED) -> tuple[str, ...]:
        """Who has ratified a change, or with ``REFUSED`` has refused to, each with their role."""
        decisions = self._decisions.get(change_uid or "", ())
        return _standing(((_entry_of(spec), self.word_for(spec) or "") for spec in decisions), word)

    def _emergency(self, uid: str, starts: Sequence[AuditRecordSpec]) -> _Emergency:
        first = _change_of(starts[0])
        debts = self._ends.get(uid, {}).get("debts") or ()
        return _Emergency(
            counted=[approval for start in starts for approval in approvals_of_start(start, starts)],
            first_later=len(first.get("approvals") or ()),
            roles=_roles_in_debts(debts) or frozenset(role for start in starts for role in self._roles_at(start)),
            generation=first.get("generation"),
        )

    def _roles_at(self, start: AuditRecordSpec) -> Iterator[str]:
        """The ratifying roles in the environment and the baselines of a start. By default, those of normal changes."""
        versions = (self._rules.get((rule.get("uid"), rule.get("generation"))) for rule in start.facts.get("rules", ()))
        controls = [version.get("changeControl") or {} for version in versions if version]
        named = [
            need
            for control in controls
            for need in ((control.get("emergency") or {}).get("ratify") or {}).get("approvals") or ()
        ]
        usual = (need for control in controls for need in (control.get("normal") or {}).get("approvals") or ())
        return (str(need.get("role")) for need in named or usual)


def _change_of(start: AuditRecordSpec) -> _Entry:
    return start.facts if start.action is AuditAction.STARTED else start.facts.get("change") or {}


def _entry_of(decision: AuditRecordSpec) -> _Entry:
    return {**decision.facts, "by": decision.by}
