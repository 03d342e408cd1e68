"""Tells ratifications from approvals, so that documents call each decision on an emergency by its right name.

An approval lets an emergency start. With a ratification, the CAB accepts afterward what was done. Both are recorded as
Approved in ``status.approvals``, so only the role and the time tell them apart.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType
from lockflight.api.environment_rules import RATIFICATION, Debt
from lockflight.policy.approvals.counted import approvals_in_status, person_id
from lockflight.policy.audit.events import RecordedDecision

RATIFIED: Final = "Ratified"
WITHDRAWN: Final = "Ratification withdrawn"
DEFERRED: Final = "Ratification deferred"
REFUSED: Final = "Refused to ratify"
NOT_COUNTED: Final = "Ratification not counted"
"""The word for a ratification by somebody who has approved the emergency, and so cannot ratify it."""
VOID_WITHDRAWAL: Final = "Withdrawal not counted"
"""The word for a withdrawal that somebody wrote for another person, without a delegation."""
_WORDS: Final = {"Approved": RATIFIED, "Rejected": REFUSED, "Withdrawn": WITHDRAWN, "Deferred": DEFERRED}

type _Approvals = Sequence[RecordedDecision]
"""A dataclass evaluates its annotations, but not an alias, so the import stays lazy."""


@dataclass(frozen=True, slots=True)
class UsedEmergency:
    """An emergency change under which a promotion has started."""

    counted: _Approvals
    """The approvals that counted for its starts."""
    first_later: int
    """Index of the first entry that came after the first start."""
    roles: frozenset[str]
    """The roles that ratify it. Empty if they are not known."""
    generation: int | None

    def word(self, entry: RecordedDecision, index: int, choice: str) -> str:
        """Return a word such as Ratified if the decision is a ratification; otherwise ``choice``."""
        if any(_signature(entry) == _signature(approval) for approval in self.counted):
            return choice
        role, is_later = entry.role, index >= self.first_later
        # The board may ratify while the emergency still waits for its approval, unless it is the one to approve.
        is_in_advance = (
            role in self.roles
            and role not in {approval.role for approval in self.counted}
            and entry.generation in (None, self.generation)
        )
        may_ratify = role in self.roles or not self.roles
        if not (is_in_advance or (is_later and may_ratify)):
            return choice
        has_approved = _persons(entry) & {person for approval in self.counted for person in _persons(approval)}
        return NOT_COUNTED if has_approved and choice == "Approved" else _WORDS[choice]


def _signature(entry: RecordedDecision) -> tuple[object, ...]:
    return entry.by, entry.on_behalf_of, entry.role


def _persons(entry: RecordedDecision) -> set[str]:
    """A deputy and whom they represent. The connector relays for everybody, so it is not one of them."""
    names = (None if entry.ticket else entry.by, entry.on_behalf_of)
    return {person_id(name) for name in names if name}


def decision_words(change: ChangeRequest) -> tuple[str, ...]:
    """What each entry in ``status.approvals`` is called: its choice, or a word for a ratification."""
    void = change.status.void_withdrawals
    return tuple(VOID_WITHDRAWAL if index in void else word for index, word in enumerate(_words(change)))


def _words(change: ChangeRequest) -> tuple[str, ...]:
    status = change.status
    if change.spec.type is not ChangeType.EMERGENCY or not status.used_by:
        return tuple(entry.choice for entry in status.approvals)
    first_use = min(status.used_by, key=lambda use: use.at)
    earlier = [*(first_use.approvals or ()), *(seen.index for seen in status.observed if seen.at < first_use.at)]
    emergency = UsedEmergency(
        counted=approvals_in_status(change),
        first_later=max(earlier, default=-1) + 1,
        roles=ratifying_roles(status.debts),
        generation=change.metadata.generation,
    )
    entries = enumerate(status.approvals)
    return tuple(emergency.word(RecordedDecision.like(entry), index, entry.choice) for index, entry in entries)


def ratifying_roles(debts: Iterable[Debt]) -> frozenset[str]:
    """The roles that have to ratify, according to the debts of a change."""
    owed = (debt for debt in debts if debt.gate == RATIFICATION)
    return frozenset(need.role for debt in owed for need in debt.approvals or ())


def describe_decision(word: str, who: str) -> str:
    """Such as "Ratified by alice"."""
    if word == VOID_WITHDRAWAL:
        return f"Withdrawal by {who} not counted, for lack of a delegation"
    if word == NOT_COUNTED:
        return f"Ratification by {who} not counted"
    return f"Ratification refused by {who}" if word == REFUSED else f"{word} by {who}"
