"""The result of counting approvals or sign-offs, as the status of an object holds it."""

from collections.abc import Iterable
from enum import StrEnum
from typing import Annotated, Any, Final

from pydantic import Field

from lockflight.api.common import Digest, Label, RoleCount, Schema, Time

MAX_ROLES: Final = 64
MAX_VOID: Final = 64
MAX_MESSAGE: Final = 512


class UncountedReason(StrEnum):
    """Why a decision does not count."""

    OTHER_PLAN = "OtherPlan"
    EDITED = "Edited"
    RISK_ROSE = "RiskRose"
    RESTORED = "Restored"
    EXPIRED = "Expired"
    NO_RIGHT = "NoRight"
    NO_DELEGATION = "NoDelegation"
    BARRED = "Barred"
    NOT_A_PERSON = "NotAPerson"
    SAME_PERSON = "SamePerson"
    INVALID = "Invalid"

    @property
    def is_outdated(self) -> bool:
        """Whether nothing is wrong with the person, so that a new decision would count."""
        return self in (self.OTHER_PLAN, self.EDITED, self.RISK_ROSE, self.RESTORED, self.EXPIRED)


class UncountedDecision(Schema):
    """A person's latest approval or sign-off in a role, if it does not count."""

    index: int = Field(description="Index of the entry in its list, starting at 0.")
    role: Label = Field(description="The role in which it was given.")
    reason: UncountedReason = Field(description="Machine-readable reason.")
    message: Annotated[str, Field(max_length=MAX_MESSAGE)] = Field(
        description="Who decided, and why it does not count."
    )


class VoidApproval(Schema):
    """A time in which an approval did not count."""

    index: int = Field(description="Index of the entry in approvals, starting at 0.")
    reason: UncountedReason = Field(description="Why it stopped counting.")
    at: Time = Field(description="When the operator saw that.")
    until: Time | None = Field(None, description="When it counted again.")


class MissingStatement(Schema):
    """Something that the requester has to add or correct before people are asked to approve."""

    field: Annotated[str, Field(max_length=64)] = Field(description="The field, such as spec.rollbackPlan.")
    message: Annotated[str, Field(max_length=MAX_MESSAGE)] = Field(description="What is wrong, and how to fix it.")
    proposal: Annotated[str, Field(max_length=64)] | None = Field(
        None, description="For spec.rollbackPlan: a strategy that is possible."
    )


RoleCounts = Annotated[tuple[RoleCount, ...], Field(max_length=MAX_ROLES)]
UncountedDecisions = Annotated[tuple[UncountedDecision, ...], Field(max_length=64)]
VoidApprovals = Annotated[tuple[VoidApproval, ...], Field(max_length=MAX_VOID)]
Replanned = Annotated[
    bool | None, Field(description="True once it has had another plan: an approval has to name the planDigest.")
]
LastPlanDigest = Annotated[Digest | None, Field(description="While there is no planDigest: the only one so far.")]


def signed(user: str, groups: Iterable[str], generation: int, **fields: object) -> dict[str, Any]:
    """An entry for a list in status, without empty fields, signed by the person whose decision it is."""
    present = {key: value for key, value in fields.items() if value}
    return {**present, "by": user, "groups": list(groups), "generation": generation}
