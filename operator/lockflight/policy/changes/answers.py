"""Deferrals of a change, and what its authors have answered."""

from dataclasses import dataclass

from lockflight.api.change_records import Submission
from lockflight.api.changerequest import Approval, ChangeRequest


@dataclass(frozen=True, slots=True)
class Deferral:
    """A deferral that is still its author's last word. ``index`` is its place in ``status.approvals``."""

    index: int
    entry: Approval
    answers: tuple[Submission, ...]

    @property
    def by(self) -> str:
        """Who has deferred."""
        return self.entry.on_behalf_of or self.entry.by or "?"

    def __str__(self) -> str:
        answers = (f"; answered by {answer.by}: {answer.comment}" for answer in self.answers)
        return f"deferred by {self.by}: {self.entry.comment or 'no reason given'}{''.join(answers)}"


def standing_deferrals(change: ChangeRequest) -> tuple[Deferral, ...]:
    """The deferrals after which the same person has decided nothing else in that role."""
    entries = enumerate(change.status.approvals)
    latest = {(entry.on_behalf_of or entry.by, entry.role): (index, entry) for index, entry in entries}
    return tuple(
        Deferral(index, entry, answers_to(change, index))
        for index, entry in latest.values()
        if entry.choice == "Deferred"
    )


def answers_to(change: ChangeRequest, index: int) -> tuple[Submission, ...]:
    """The answers to the deferral at ``index`` of ``status.approvals``."""
    return tuple(each for each in change.status.submissions if index in (each.answers or ()))
