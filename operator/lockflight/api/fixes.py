"""Models of the fixes and rollbacks that production has had, and of those that a release would undo.

For example, a release that was branched before a hotfix would take that fix out of production again.
"""

from typing import Annotated, Final, Literal

from pydantic import Field

from lockflight.api.common import Label, ObjectName, Schema, Time, Uid
from lockflight.api.routes import RouteKind

MAX_FIXED_APPLICATIONS: Final = 512
MAX_FIXES: Final = 32
MAX_FIXED_VALUES: Final = 32
MAX_UNDONE: Final = 256
MAX_UNDONE_TEXT: Final = 1024

_Hash = Annotated[str, Field(max_length=16)]
FixName = Annotated[str, Field(max_length=63 + 1 + 253)]
"""The Release of a fix; in a bulk change, as STACK/RELEASE."""


class FixedValue(Schema):
    """A value that a fix has set, changed, or removed. Only hashes are kept."""

    component: ObjectName = Field(description="Name of the component.")
    path: Annotated[tuple[Annotated[str, Field(max_length=253)], ...], Field(max_length=8)] = Field(
        (), description="The keys that lead to it. Empty: all values of the component."
    )
    before: _Hash = Field(description="Hash of what it was before the fix.")
    original: _Hash | None = Field(None, description="Hash of what it was before earlier fixes that changed it, too.")
    after: _Hash = Field(description="Hash of what the fix made it.")


class Successor(Schema):
    """A release that followed a fix to production. It no longer counts once it is rolled back."""

    version: ObjectName = Field(description="Its version.")
    created_at: Time = Field(description="When its code was built.")


class Fix(Schema):
    """A release that reached production as an emergency, a hotfix, a standard change, or new values."""

    release: ObjectName = Field(description="Name of the Release. It may be deleted.")
    version: ObjectName = Field(description="Its version.")
    route: RouteKind
    created_at: Time = Field(description="When it was built.")
    committed_at: Time | None = Field(None, description="Time of its commit.")
    commit: Annotated[str, Field(max_length=64)] | None = Field(
        None, description="Its commit, if that differs from the commit of the release before it."
    )
    is_hotfix: Literal[True] | None = Field(None, description="true: later releases have to list it in includes.")
    only_values: Literal[True] | None = Field(None, description="true: it has the code of the release before it.")
    values: Annotated[tuple[FixedValue, ...], Field(max_length=MAX_FIXED_VALUES)] = Field(
        (), description="The values in which it differs from the release before it."
    )
    is_opaque: Literal[True] | None = Field(
        None, description="true: what it has changed is not known, so being built later does not prove to contain it."
    )
    included_by: Successor | None = Field(None, description="The first Scheduled release that kept it.")
    merged_by: Successor | None = Field(None, description="The first release that kept it, and is no fix itself.")
    undone_by: Successor | None = Field(None, description="The release that went live without it.")


class TakenBack(Schema):
    """A release that was rolled back or backed out in production, and has not been verified there since."""

    release: ObjectName = Field(description="Name of the Release. It may be deleted.")
    version: ObjectName = Field(description="Its version.")
    at: Time = Field(description="When it was taken back.")
    has_successor: Literal[True] | None = Field(
        None, description="true: a release that a person has approved or accepted since then has gone live."
    )
    only_values: Literal[True] | None = Field(
        None, description="true: the release has stayed, and only the new values of the environment were taken back."
    )

    @property
    def subject(self) -> str:
        """What was taken back, for messages."""
        return f"the change of values for {self.release}" if self.only_values else self.release


class ApplicationFixes(Schema):
    """The fixes of one application. They stay when releases, promotions, and changes are deleted."""

    application: ObjectName = Field(description="Name of the application.")
    release: ObjectName = Field(description="The Release that came last.")
    version: ObjectName = Field(description="Its version.")
    promotion_uid: Uid = Field("", alias="promotionUID", description="UID of the last Promotion that was considered.")
    at: Time = Field(description="When that promotion began.")
    fixes: Annotated[tuple[Fix, ...], Field(max_length=MAX_FIXES)] = Field(
        (), description="Oldest first, without those that were rolled back or that no release can undo anymore."
    )
    taken_back: Annotated[tuple[TakenBack, ...], Field(max_length=MAX_FIXES)] | None = Field(
        None, description="The rollbacks and back-outs that a release can still undo, oldest first."
    )

    @property
    def can_be_undone(self) -> bool:
        """Whether it has anything that a release could undo."""
        return bool(self.fixes or self.taken_back)


class UndoneFix(Schema):
    """A fix that production would lose, a rollback that the release may undo, or values that a chart would not get."""

    environment: FixName = Field(description="Name of the environment; in a bulk change, as STACK/ENVIRONMENT.")
    fix: FixName = Field(
        description="The Release of the fix, rollback-of-RELEASE, values-of-RELEASE, or effect-of-RELEASE. An approver "
        "accepts its loss by this name."
    )
    route: RouteKind
    reason: Annotated[str, Field(max_length=64)] | None = Field(
        None, description="Only for values that a chart would not get: the reason of gate Binding."
    )
    message: Annotated[str, Field(max_length=MAX_UNDONE_TEXT)] = Field(description="What would be lost.")
    accepted_by: ObjectName | None = Field(None, description="Person who has accepted the loss.")
    roles: Annotated[tuple[Label, ...], Field(max_length=32)] | None = Field(
        None, description="While the release waits for it: the roles in which one approver can accept the loss."
    )
    refused: Literal[True] | None = Field(None, description="true: it is a hotfix, whose loss nobody can accept.")

    @property
    def is_rollback(self) -> bool:
        """Whether what would be undone is a rollback or a back-out, and no fix."""
        return self.route is RouteKind.ROLLBACK

    @property
    def blocks(self) -> bool:
        """Whether the release cannot be deployed because of it."""
        return bool(self.roles or self.refused)


UndoneFixes = Annotated[tuple[UndoneFix, ...], Field(max_length=MAX_UNDONE)]
