"""Models of the earlier events that concern a change's releases, which the operator collects for its approvers.

An example is a rejection of another change for the same release.
"""

from enum import StrEnum
from typing import Annotated, Final, Literal

from pydantic import Field

from lockflight.api.common import Comment, Digest, Label, ObjectName, Schema, Time, Uid
from lockflight.api.coverage import Coverage

MAX_EVENTS: Final = 64
MAX_STAGES: Final = 96
MAX_CHECKS: Final = 256
MAX_REVISIONS: Final = 16
MAX_FORMER_COVERS: Final = 8
MAX_FORMER_TERMS: Final = 32
MAX_FORMER_ENVIRONMENTS: Final = 128
MAX_EDITED_FIELDS: Final = 16
MAX_EDITED_TEXT: Final = 512
MAX_SEEN_SPEC: Final = 49_152


class EventType(StrEnum):
    """What happened."""

    REJECTED = "Rejected"
    DEFERRED = "Deferred"
    CONDITION = "Condition"
    REVIEWED = "Reviewed"
    HELD = "Held"
    RESUMED = "Resumed"
    FAILED = "Failed"
    ABORTED = "Aborted"
    UNHEALTHY = "Unhealthy"
    BACKED_OUT = "BackedOut"
    ROLLED_BACK = "RolledBack"
    REMOVED = "Removed"
    HANDED_OVER = "HandedOver"
    SIGN_OFF_REJECTED = "SignOffRejected"
    SIGN_OFF_DEFERRED = "SignOffDeferred"
    SIGN_OFF_WITHDRAWN = "SignOffWithdrawn"
    SIGNED_OFF = "SignedOff"
    UNREADABLE = "Unreadable"
    TRAIN_HELD = "TrainHeld"
    LEFT_GROUP = "LeftGroup"
    PREDECESSOR_REJECTED = "PredecessorRejected"


class HistoryEvent(Schema):
    """One decision about a release, or one setback of it."""

    type: EventType
    stack: ObjectName | None = Field(None, description="Namespace of the release. Absent if it is about a bulk change.")
    release: ObjectName | None = Field(
        None, description="Name of the release. For LeftGroup and PredecessorRejected, that of the other release."
    )
    environment: ObjectName | None = Field(None, description="Where it happened.")
    clusters: Annotated[tuple[Label, ...], Field(max_length=16)] | None = Field(
        None, description="In an environment with several clusters: those in which it happened."
    )
    change: ObjectName | None = Field(None, description="The ChangeRequest in which it happened. It may be deleted.")
    promotion: ObjectName | None = Field(None, description="The Promotion in which it happened. It may be deleted.")
    at: Time | None = Field(None, description="When, if that is known.")
    by: ObjectName | None = Field(None, description="Person who decided, if known.")
    deputy: ObjectName | None = Field(None, description="Who entered the decision in their name, unless a ticket did.")
    role: Label | None = Field(None, description="The role in which they decided.")
    comment: Comment | None = Field(None, description="Their reason, their condition, or what failed.")
    plan_digest: Digest | None = Field(None, description="For a decision on a change: the plan that was decided on.")
    confirmed_by: ObjectName | None = Field(None, description="For a condition: who confirmed that it is met.")
    outcome: Annotated[str, Field(max_length=32)] | None = Field(None, description="For a review: its outcome.")
    automatic: bool | None = Field(None, description="true: the operator rolled back after a failed watch period.")
    emergency: bool | None = Field(None, description="true: the rollback or removal had an emergency change.")
    train: ObjectName | None = Field(None, description="For a hold: the release train that it is for.")
    ended: bool | None = Field(
        None, description="true: the hold has ended, or the condition or the rejection was taken back."
    )
    predecessor: bool | None = Field(
        None, description="true: it happened to an earlier release, whose changes the release of this change contains."
    )

    @property
    def who(self) -> str | None:
        """Such as ``alice``, or ``dan for alice``. A deputy's rejection counts even without a delegation."""
        return f"{self.deputy} for {self.by}" if self.deputy else self.by


class CheckResult(Schema):
    """The result of one test, or one sign-off."""

    name: ObjectName = Field(description="The evidence, verification, or step. For a sign-off, the role.")
    result: Annotated[str, Field(max_length=16)] = Field(
        description="Passed, Failed, Ignored, NoTests, Canceled, Pending, Missing, Waived, Withdrawn, NotCounted, "
        "SignedOff, SignOffVoid, or SignOffMissing."
    )
    by: ObjectName | None = Field(None, description="Who reported it. Absent if Lockflight ran the test.")
    at: Time | None = Field(None, description="When, if that is known.")
    comment: Comment | None = Field(None, description="Their comment or reason, or the address of their report.")


class StageResult(Schema):
    """One part of a release's way: its build, or one deployment, with the tests and sign-offs that it got."""

    stack: ObjectName = Field(description="Namespace of the release.")
    release: ObjectName = Field(description="Name of the release.")
    release_digest: Digest | None = Field(None, description="Digest of the release at that time.")
    environment: ObjectName | None = Field(None, description="Where it was deployed. Absent for the build.")
    promotion: ObjectName | None = Field(
        None, description="The Promotion that deployed it. Absent if that was deleted before its checks were read."
    )
    promotion_uid: Uid | None = Field(None, alias="promotionUID", description="UID of that Promotion.")
    by: ObjectName | None = Field(None, description="Who created the release or asked for the deployment.")
    at: Time | None = Field(None, description="When the release was created, or the deployment began.")
    result: Literal["Passed", "Pending", "NotPassed", "Adopted"] = Field(
        description="Passed, Pending, NotPassed, or Adopted, which means that nothing was tested."
    )
    finished_at: Time | None = Field(None, description="When the Promotion ended.")
    checks: Annotated[tuple[CheckResult, ...], Field(max_length=MAX_CHECKS)] = Field(
        (), description="Its tests and sign-offs."
    )
    more_checks: int | None = Field(None, description="Number of checks not listed.")


class CandidateTerms(Schema):
    """What was agreed for the release that a late fix replaces."""

    release: ObjectName = Field(description="The Release that is replaced.")
    change: ObjectName = Field(description="Its latest change.")
    start: Time | None = Field(None, description="The start of that change's schedule.")
    end: Time | None = Field(None, description="The end of that change's schedule.")
    together: Annotated[tuple[ObjectName, ...], Field(max_length=64)] = Field((), description="Its spec.together.")
    strategy: Annotated[str, Field(max_length=32)] | None = Field(None, description="That of its rollback plan.")


_Setting = Annotated[str, Field(max_length=64)]
_EditedText = Annotated[str, Field(max_length=MAX_EDITED_TEXT)]


class EditedField(Schema):
    """A field of the spec that was edited."""

    field: Annotated[str, Field(max_length=256)] = Field(description="Its path, such as impact.downtime.")
    old: _EditedText | None = Field(None, description="Its value before, as JSON, which may be cut. Absent if unset.")
    new: _EditedText | None = Field(None, description="The same after the edit.")


class Revision(Schema):
    """An edit of the change, or a new plan, after an approval."""

    generation: int = Field(description="Generation of the change afterward.")
    at: Time | None = Field(None, description="When the operator saw it.")
    former_generation: int | None = Field(None, description="For an edit: the generation that it is compared with.")
    by: ObjectName | None = Field(None, description="Who made the edit. Absent unless it can only be one user.")
    fields: Annotated[tuple[EditedField, ...], Field(max_length=MAX_EDITED_FIELDS)] | None = Field(
        None, description="For an edit: the fields that differ."
    )
    more_fields: int | None = Field(None, description="Number of edited fields not listed.")
    former_plan: Digest | None = Field(None, description="For a new plan: the planDigest that was approved.")
    causes: Annotated[tuple[_Setting, ...], Field(max_length=32)] | None = Field(
        None, description="The settings of its environments that changed with the plan, or knownFailures."
    )


class SeenVersion(Schema):
    """The change as the operator last saw it, to tell what the next edit or plan changes."""

    generation: int = Field(description="Its generation.")
    spec: Annotated[str, Field(max_length=MAX_SEEN_SPEC)] | None = Field(
        None, description="Its spec as JSON, unless that is too long."
    )
    editors: int | None = Field(None, description="Number of its editors.")
    plan_digest: Digest | None = Field(None, description="Its last planDigest.")
    inputs: Annotated[dict[str, _Setting], Field(max_length=32)] | None = Field(
        None, description="A short digest of each setting that this plan depends on."
    )


class FormerCoverage(Schema):
    """What the change covered when people decided, before another release came to run there."""

    decisions: int = Field(description="Number of entries in status.approvals until it covered something else.")
    covers: Annotated[tuple[Coverage, ...], Field(max_length=MAX_FORMER_ENVIRONMENTS)] = Field(
        (), description="status.covers until then, without authors. Empty if there was no room for it."
    )


class FormerTerms(Schema):
    """Whether the change was open and needed the CAB, before an edit changed that."""

    until: Time = Field(description="When the operator saw the edit.")
    needs_board: bool = Field(description="false for an emergency, and for a standard change without approvals.")
    open_until: Time | None = Field(None, description="When it had ended, if it had.")


class ChangeHistory(Schema):
    """What happened to the releases of this change before. It is for information: approvals are not bound to it."""

    events: Annotated[tuple[HistoryEvent, ...], Field(max_length=MAX_EVENTS)] = Field(
        (), description="Oldest first. Apart from sign-offs, they stay when a change or a promotion is deleted."
    )
    stages: Annotated[tuple[StageResult, ...], Field(max_length=MAX_STAGES)] | None = Field(
        None, description="The build and each deployment, oldest first. They stay when a promotion is deleted."
    )
    train: ObjectName | None = Field(None, description="The release train that it takes, or has last waited for.")
    more_events: int | None = Field(None, description="Number of events not listed, apart from sign-offs.")
    incomplete: Annotated[str, Field(max_length=512)] | None = Field(
        None, description="What could not be read, so that events may be missing."
    )
    together: Annotated[tuple[ObjectName, ...], Field(max_length=64)] | None = Field(
        None, description="spec.together as it was last seen, to notice a release that leaves the group."
    )
    candidate: CandidateTerms | None = Field(None, description="For a late fix. It stays when that change is deleted.")
    revisions: Annotated[tuple[Revision, ...], Field(max_length=MAX_REVISIONS)] | None = Field(
        None, description="The latest edits and new plans that came after an approval, oldest first."
    )
    more_revisions: int | None = Field(None, description="Number of earlier ones that revisions leaves out.")
    former_covers: Annotated[tuple[FormerCoverage, ...], Field(max_length=MAX_FORMER_COVERS)] | None = Field(
        None, description="Oldest first. The minutes of a meeting read what was covered on its day from here."
    )
    former_terms: Annotated[tuple[FormerTerms, ...], Field(max_length=MAX_FORMER_TERMS)] | None = Field(
        None, description="Oldest first. The minutes of a meeting read from here whether it left the change undecided."
    )
    seen: SeenVersion | None = None


class ChangeTrain(Schema):
    """The release train that the change has to take."""

    name: ObjectName = Field(description="Name of the train.")
    start: Time = Field(description="When the train enters the first of the change's environments.")
    end: Time | None = Field(None, description="When the train's time ends.")
    approve_from: Time | None = Field(
        None, description="Only while an approval would expire before the train: from when people are asked."
    )
