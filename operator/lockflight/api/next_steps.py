"""What has to happen next so that a release, a promotion, or a change goes on. It is advice: no gate reads it."""

import re
from enum import StrEnum
from typing import Annotated, Final

from pydantic import Field

from lockflight.api.common import Meta, ObjectName, Schema, Time
from lockflight.api.reasons import SHARED, Awaits, Reason

MAX_STEPS: Final = 8
MAX_BARRED: Final = 16
NEXT_STEPS: Final = (
    "Who has to do what, and how, so that it goes on. The first step is the one to take now. Where a message names a "
    "lockflight command, the step's field kubectl does the same."
)
"""The description of the list in each status."""

REQUESTER: Final = "requester"
"""Whoever raises or has raised the change."""
DELIVERY_TEAM: Final = "delivery team"
"""Whoever may create releases and promotions in the stack."""
PLATFORM_TEAM: Final = "platform team"
"""Whoever maintains the rules, the clusters, and the installation."""


class StepAction(StrEnum):
    """What a step asks for."""

    APPROVE = "Approve"
    """Approve a change or a rule."""
    RATIFY = "Ratify"
    CONFIRM = "Confirm"
    ACCEPT_LOSS = "AcceptLoss"
    SIGN_OFF = "SignOff"
    REPORT = "Report"
    """Report evidence, the result of a test or an external step, or whether a canary may go on."""
    REVIEW = "Review"
    RAISE_CHANGE = "RaiseChange"
    EDIT_CHANGE = "EditChange"
    """Edit a change. If it is too late for that, cancel it to make way for another."""
    SUBMIT = "Submit"
    """Submit a change, or answer its deferrals."""
    PROMOTE = "Promote"
    UNHOLD = "Unhold"
    REPAIR = "Repair"
    """Correct something else, as ``what`` and ``why`` say."""
    END = "End"
    """It cannot go on: cancel the change, abort the promotion, or release another version."""
    WAIT = "Wait"
    """Nobody has to act before ``at``."""
    UNDER_WAY = "UnderWay"
    """Nobody has to act, because the operator or another system is at work."""

    @property
    def is_decision(self) -> bool:
        """Whether it takes a role, which ``who`` names."""
        return self in _DECISIONS

    @property
    def needs_people(self) -> bool:
        """Whether nothing happens until somebody acts."""
        return self not in (StepAction.WAIT, StepAction.UNDER_WAY)


_DECISIONS: Final = frozenset(
    {
        StepAction.APPROVE,
        StepAction.RATIFY,
        StepAction.CONFIRM,
        StepAction.ACCEPT_LOSS,
        StepAction.SIGN_OFF,
        StepAction.REPORT,
        StepAction.REVIEW,
    }
)


class StepObject(Schema):
    """An object, by its kind and name."""

    kind: Annotated[str, Field(max_length=32)] = Field(description="Its kind.")
    namespace: Annotated[str, Field(max_length=63)] = Field(description="Its namespace.")
    name: ObjectName = Field(description="Its name.")


class NextStep(Schema):
    """One thing that has to happen."""

    action: StepAction = Field(description="What kind of step it is. With Wait and UnderWay, nobody has to act.")
    who: Annotated[str, Field(max_length=128)] | None = Field(
        None, description="A role, or requester, delivery team, or platform team. Absent if nobody has to act."
    )
    what: Annotated[str, Field(max_length=512)] = Field(description="What to do or to wait for, in a few words.")
    why: Annotated[str, Field(max_length=1024)] | None = Field(None, description="Why that is needed.")
    object: StepObject
    environment: ObjectName | None = Field(
        None,
        description="For Promote and RaiseChange on a release: where it is to be deployed. For End: where it stops.",
    )
    count: int | None = Field(None, description="For a decision: how many more people have to give it.")
    barred: Annotated[tuple[ObjectName, ...], Field(max_length=MAX_BARRED)] | None = Field(
        None, description=f"For a decision: up to {MAX_BARRED} people who may not give it, or have given it already."
    )
    later: bool | None = Field(None, description="true: its turn comes after the steps before it.")
    at: Time | None = Field(None, description="The step is not due before this time. With Wait: when the wait ends.")
    by: Time | None = Field(None, description="The deadline, which leaves time for the steps that follow.")
    time_zone: Annotated[str, Field(max_length=64)] | None = Field(
        None, description="The time zone of the release calendar, in which people are shown both times."
    )
    displaces: ObjectName | None = Field(None, description="The release whose test or place this step would end.")
    instead_of: ObjectName | None = Field(
        None, description="After a setback: the release in whose place another version may have to go on."
    )
    gate: Annotated[str, Field(max_length=32)] | None = Field(None, description="The closed gate that asks for it.")
    reason: Annotated[str, Field(max_length=64)] | None = Field(
        None, description="The reason of that gate, or why the release has no open promotion."
    )
    command: Annotated[str, Field(max_length=2048)] | None = Field(
        None, description="How to do it with lockflight. Replace the words in capitals."
    )
    kubectl: Annotated[str, Field(max_length=4096)] | None = Field(
        None, description="How to do it with kubectl. Replace the words in capitals."
    )

    @property
    def builds_a_version(self) -> bool:
        """Whether it asks for another version after a setback, and not only for another attempt with the same one."""
        return self.instead_of is not None and self.action in (StepAction.END, StepAction.REPAIR)

    def is_on(self, kind: str, meta: Meta) -> bool:
        """Whether it is a step on that object, and not on one that the object waits for."""
        return (self.object.kind, self.object.namespace, self.object.name) == (kind, meta.namespace, meta.name)


NextSteps = Annotated[tuple[NextStep, ...], Field(max_length=MAX_STEPS)]


class Meaning(Schema):
    """What a reason means for the board and the pages. Absent for the reasons that they know by name."""

    words: Annotated[str, Field(max_length=64)] = Field(description="The problem in a few words.")
    awaits: Awaits = Field(description="What the promotion waits for.")
    detail: Annotated[str, Field(max_length=64)] | None = Field(
        None, description="Other words, with places for the time, the evidence, or the approvals."
    )

    @classmethod
    def to_store(cls, reason: str) -> Meaning | None:
        """The meaning of a gate's own reason, because those who read a status do not import the gates."""
        if not isinstance(reason, Reason) or reason in SHARED:
            return None
        return cls(words=reason.words, awaits=reason.awaits, detail=reason.detail)


def meaning_of(reason: str, stored: Meaning | None = None) -> Reason:
    """The reason with its meaning. One that another version has stored without a meaning is spelled out."""
    if stored is not None:
        return Reason(reason, stored.words, stored.awaits, stored.detail)
    known = reason if isinstance(reason, Reason) else SHARED.get(reason)
    return known or Reason(reason, re.sub(r"\B(?=[A-Z])", " ", reason).capitalize(), Awaits.PEOPLE)
