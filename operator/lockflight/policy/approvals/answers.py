"""Reads the objections to a change from its status, and how its requester has answered them.

A deferral is an approver's "not yet". It stops the change until the requester answers it, or the same approver decides
after all. A change also inherits the deferrals and holds of other changes for its release (see ``pauses.py``).
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from textwrap import shorten
from typing import Final

from lockflight.api.change_records import Submission
from lockflight.api.changerequest import Approval, ChangePhase, ChangeRequest
from lockflight.api.history import EventType
from lockflight.api.pauses import InheritedPause

_MAX_QUOTE: Final = 500


@dataclass(frozen=True, slots=True)
class Deferral:
    """A deferral. ``index`` is its place in ``status.approvals``, or its number if it is inherited."""

    index: int
    entry: Approval
    answers: tuple[Submission, ...]
    decision: Approval | None = None
    """The author's next decision in that role. Making the decision that was put off ends the deferral."""
    change: str | None = None
    """The change from which it is inherited."""

    @property
    def by(self) -> str:
        """Who has deferred."""
        return self.entry.decider or "?"

    @property
    def ended_by(self) -> str | None:
        """Who has answered it or taken it back; None while it is open."""
        end = self.answers[0] if self.answers else self.decision
        return (end.by or "?") if end else None

    def __str__(self) -> str:
        answers = (f"; answered by {answer.by}: {answer.comment}" for answer in self.answers)
        place = f" in change {self.change}" if self.change else ""
        return f"deferred by {self.by}{place}: {self.entry.comment or 'no reason given'}{''.join(answers)}"


def all_deferrals(change: ChangeRequest) -> Iterator[Deferral]:
    """Yield the change's own deferrals, and those that it has inherited."""
    status = change.status

    def deferral(index: int, entry: Approval, start: int, source: str | None = None) -> Deferral:
        later = status.later_words(entry.decider, entry.role, start).values()
        # A withdrawal that names a condition takes back that condition, and leaves the deferral open.
        decisions = (each for each in later if not (each.takes_back and each.choice == "Withdrawn"))
        return Deferral(index, entry, answers_to(change, index), next(decisions, None), source)

    yield from (deferral(n, entry, n + 1) for n, entry in status.decisions.items() if entry.choice == "Deferred")
    for each in status.inherited_pauses or ():
        if each.type is EventType.DEFERRED and each.role and not each.lapsed:
            entry = Approval(role=each.role, decision="Withdrawn", deferred=True, by=each.by, comment=each.text)
            yield deferral(each.number, entry, each.earlier_approvals, each.change)


def standing_deferrals(change: ChangeRequest) -> tuple[Deferral, ...]:
    """The deferrals after which the same person has decided nothing else in that role."""
    return tuple(each for each in all_deferrals(change) if each.decision is None)


def open_deferrals(change: ChangeRequest) -> tuple[Deferral, ...]:
    """The deferrals that were neither answered nor taken back. They stop planned work."""
    return tuple(each for each in all_deferrals(change) if each.ended_by is None)


def inherited_holds(change: ChangeRequest) -> tuple[InheritedPause, ...]:
    """The holds of other changes that nobody has ended. They stop planned work."""
    holds = (each for each in change.status.inherited_pauses or () if each.type is EventType.HELD)
    return tuple(each for each in holds if not (each.lapsed or answers_to(change, each.number)))


def rejecting_entry(change: ChangeRequest) -> Approval | None:
    """The rejection of the current version of a change, even if the operator has not seen it yet."""
    current = ("Rejected", change.metadata.generation)
    return next((each for each in change.status.approvals if (each.decision, each.generation) == current), None)


def quoted_objection(change: ChangeRequest) -> str:
    """Return the comment of the change's rejection in quotes, to follow the person's name; empty without one."""
    entry = rejecting_entry(change)
    return f' ("{shorten(entry.comment, _MAX_QUOTE, placeholder="…")}")' if entry and entry.comment else ""


def last_rejected(changes: Iterable[ChangeRequest], release: str, environment: str) -> ChangeRequest | None:
    """The latest of a stack's changes for a release in an environment that was rejected."""
    own = (each for each in changes if each.spec.release == release and environment in each.spec.environments)
    rejected = (each for each in own if each.status.phase is ChangePhase.REJECTED)
    return max(rejected, key=lambda each: (str(each.metadata.creation_timestamp), each.metadata.name), default=None)


def answers_to(change: ChangeRequest, index: int) -> tuple[Submission, ...]:
    """The answers to the deferral at ``index`` of ``status.approvals``, or to the inherited pause with that number."""
    return tuple(each for each in change.status.submissions if index in (each.answers or ()))
