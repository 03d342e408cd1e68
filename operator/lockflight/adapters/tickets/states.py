"""Says what the states of a ticket's workflow mean to Lockflight, and to which one the connector moves a ticket next.

ServiceNow and Jira each have defaults, which a ChangeSystem can override for a company's own workflow.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from typing import Final, Self

from lockflight.api.change_records import ReviewOutcome
from lockflight.api.changesystem import TicketStates
from lockflight.api.tickets import TicketApproval, TicketStage
from lockflight.ports.tickets import Reading, Step

MAX_MOVES: Final = 8
"""Transitions for one step. It ends a workflow whose automation moves the ticket back."""
_MEANINGS: Final = ("canceled", "rejected", "on_hold", "open", "failed", "done", "ready", "implementing")


def normalized(state: str) -> str:
    """A state as it is compared. ServiceNow sometimes sends 3 as 3.0."""
    return state.strip().removesuffix(".0").casefold()


def is_failure(outcome: ReviewOutcome | None) -> bool:
    """Whether the change did not have its effect."""
    return outcome in (ReviewOutcome.FAILED, ReviewOutcome.BACKED_OUT)


@dataclass(frozen=True, slots=True, kw_only=True)
class States:
    """Normalized states by their meaning, each list in the order of the workflow."""

    canceled: tuple[str, ...]
    rejected: tuple[str, ...] = ()
    on_hold: tuple[str, ...] = ()
    open: tuple[str, ...]
    failed: tuple[str, ...] = ()
    done: tuple[str, ...]
    ready: tuple[str, ...]
    implementing: tuple[str, ...]
    given: tuple[str, ...] = ()
    """The states that a ChangeSystem lists."""
    draft: tuple[str, ...] | None = None
    """The open states that the connector may leave. None: the first."""
    deciding: tuple[str, ...] = ()
    """States in which people are known to decide, whether or not anybody has been asked yet."""

    def overridden(self, given: TicketStates | None) -> Self:
        """These states with the lists of a ChangeSystem. A state that it lists loses its default meaning."""
        lists = {name: getattr(given, name, None) for name in _MEANINGS}
        own = {name: tuple(map(normalized, states)) for name, states in lists.items() if states is not None}
        listed = {state for states in own.values() for state in states}
        kept = {name: tuple(state for state in getattr(self, name) if state not in listed) for name in lists}
        merged = replace(self, **kept | own | {"given": tuple(listed)})
        if given is None or given.draft is None:
            return merged
        draft = tuple(map(normalized, given.draft))
        unlisted = (state for state in draft if merged.stage(state) is TicketStage.UNKNOWN)
        return replace(merged, draft=draft, open=(*unlisted, *merged.open), given=(*merged.given, *draft))

    def is_draft(self, state: str) -> bool:
        """Whether the connector may move a ticket on from this state to have it approved."""
        draft = self.open[:1] if self.draft is None else self.draft
        return state in draft and state in self.open and state not in self.deciding

    def known(self, *names: str) -> str:
        """The first of the names of a state, such as its value and its label, that is listed; defaults come last."""
        listed = {state for name in _MEANINGS for state in getattr(self, name)}
        states = [normalized(name) for name in names]
        given_drafts = [state for state in self.draft or () if state in self.given]
        return _first(states, given_drafts) or _first(states, self.given) or _first(states, listed) or states[0]

    def stage(self, state: str) -> TicketStage:
        """The meaning of a state. If it is in several lists, the one that closes the gate counts."""
        meanings = (
            (TicketStage.CANCELED, self.canceled),
            (TicketStage.OPEN, (*self.rejected, *self.on_hold, *self.open)),
            (TicketStage.DONE, (*self.failed, *self.done)),
            (TicketStage.READY, self.ready),
            (TicketStage.IMPLEMENTING, self.implementing),
        )
        return next((stage for stage, states in meanings if state in states), TicketStage.UNKNOWN)

    def has_taken(self, step: Step, state: str, reading: Reading, *, standard: bool) -> bool:
        """Whether a ticket needs no further move for the step."""
        stage = reading.stage
        if stage is TicketStage.CANCELED or state in self.rejected:
            return True
        if step is Step.SUBMIT:
            # A workflow can return to a draft between two approvals.
            goes_on = standard or (reading.approval is TicketApproval.APPROVED and self.is_draft(state))
            is_asked = state in self.deciding or (reading.approval is not None and not goes_on)
            return stage is not TicketStage.OPEN or is_asked
        if step is Step.START:
            return stage in (TicketStage.IMPLEMENTING, TicketStage.DONE)
        return state in self.done[-1:] if step is Step.CLOSE else stage is TicketStage.DONE

    def next_state(
        self, step: Step, state: str, offered: Collection[str], *, standard: bool, failed: bool
    ) -> str | None:
        """The state to move to; None if none of the ``offered`` ones leads on."""
        if step is Step.CANCEL:
            return _first(self.canceled, offered)
        if state in self.deciding:
            return None
        if step is Step.SUBMIT:
            if not self.is_draft(state):
                return None
            # A standard change was approved with its pattern. No other one is ever made ready from here.
            return _first((*(self.ready if standard else ()), *self.open[self.open.index(state) + 1 :]), offered)
        results = self.failed if failed and self.failed else self.done[:1]
        path = [*self.ready, *self.implementing]
        if step is not Step.START:
            path += [*results, *(self.done[1:] if step is Step.CLOSE else ())]
        if state in path:
            return _first(path[path.index(state) + 1 :], offered)
        return _first(self.done[1:], offered) if self.stage(state) is TicketStage.DONE else None


def _first(wanted: Iterable[str], offered: Collection[str]) -> str | None:
    return next((state for state in wanted if state in offered), None)
