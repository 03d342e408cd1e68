"""Deferrals and rejections of a change, and what its authors have answered."""

from collections.abc import Iterable
from dataclasses import dataclass
from textwrap import shorten
from typing import Final

from lockflight.api.change_records import Submission
from lockflight.api.changerequest import Approval, ChangePhase, ChangeRequest

_MAX_QUOTE: Final = 500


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


def rejecting_entry(change: ChangeRequest) -> Approval | None:
    """The rejection of the current version of a change, even if the operator has not seen it yet."""
    current = ("Rejected", change.metadata.generation)
    return next((each for each in change.status.approvals if (each.decision, each.generation) == current), None)


def quoted_objection(change: ChangeRequest) -> str:
    """The reason for its rejection, to follow the name of who gave it; empty if there is none."""
    entry = rejecting_entry(change)
    return f' ("{shorten(entry.comment, _MAX_QUOTE, placeholder="…")}")' if entry and entry.comment else ""


def last_rejected(changes: Iterable[ChangeRequest], release: str, environment: str) -> ChangeRequest | None:
    """The latest of a stack's changes for a release in an environment that was rejected."""
    own = (each for each in changes if each.spec.release == release and environment in each.spec.environments)
    rejected = (each for each in own if each.status.phase is ChangePhase.REJECTED)
    return max(rejected, key=lambda each: (str(each.metadata.creation_timestamp), each.metadata.name), default=None)


def answers_to(change: ChangeRequest, index: int) -> tuple[Submission, ...]:
    """The answers to the deferral at ``index`` of ``status.approvals``."""
    return tuple(each for each in change.status.submissions if index in (each.answers or ()))
