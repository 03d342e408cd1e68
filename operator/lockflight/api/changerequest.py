"""ChangeRequest: permission to change an environment."""

from collections.abc import Collection, Iterable
from datetime import datetime
from enum import StrEnum
from typing import Annotated, Final, Literal

from pydantic import ConfigDict, Field

from lockflight.api.approval_conditions import ApprovalConditions
from lockflight.api.authorization import ApprovalIndexes
from lockflight.api.ballots import (
    LastPlanDigest,
    MissingStatement,
    Replanned,
    RoleCounts,
    UncountedDecisions,
    VoidApprovals,
)
from lockflight.api.bought import BoughtCharts
from lockflight.api.change_records import (
    Activity,
    Bypass,
    FindingStatus,
    Incident,
    Review,
    ReviewOutcome,
    SeenDecision,
    SeenDecisions,
    Submission,
    TicketKey,
    Unauthorized,
)
from lockflight.api.common import (
    API_VERSION,
    LABEL,
    MAX_FREEZES,
    SET,
    UNLISTED,
    Cel,
    ChangeType,
    Comment,
    Conditions,
    Decision,
    Digest,
    Duration,
    Label,
    Meta,
    Name,
    ObjectName,
    Ref,
    RiskLevel,
    RoleCount,
    Schema,
    StatedReason,
    StoredDigest,
    Text,
    Time,
    Uid,
    Unlisted,
    fixed,
    keyed,
    rules,
)
from lockflight.api.consequences import Consequences
from lockflight.api.coverage import Coverage
from lockflight.api.custody import CustodySummary
from lockflight.api.environment_rules import AcceptedDrift, Debt, DriftRevertRequest, TemporaryAccess
from lockflight.api.failures import MAX_KNOWN_FAILURES, MAX_REPLACED_FAILURES, EarlierEvents, ReplacedFailure
from lockflight.api.fixes import FixName, UndoneFixes
from lockflight.api.history import ChangeHistory, ChangeTrain
from lockflight.api.next_steps import NEXT_STEPS, NextSteps
from lockflight.api.obstacles import MAX_OBSTACLES, ClosedGate
from lockflight.api.pauses import InheritedPauses
from lockflight.api.removals import RemovalOptions, Removals, WithRemovalOptions
from lockflight.api.replacing import MAX_REPLACED, ImmutableChange
from lockflight.api.restored import DebtsOnly, Restorable
from lockflight.api.rollbacks import RollbackWay
from lockflight.api.routes import Replacement, RouteStatus
from lockflight.api.routine import MAX_OPENINGS, Opening
from lockflight.api.scans import MAX_SUMMARIES, ScanSummary
from lockflight.api.tickets import ChangeSystemUse, TicketNumber, TicketRecords
from lockflight.formats import spellings, statuses


class Strategy(StrEnum):
    """How to roll back the change."""

    HELM_ROLLBACK = "HelmRollback"
    UNINSTALL = "Uninstall"
    ROLL_FORWARD = "RollForward"
    RESTORE = "Restore"
    MANUAL = "Manual"


class RollbackPlan(Schema):
    """How to roll back this change under its own approval, and until when."""

    model_config = rules(
        Cel(
            "self.strategy in ['HelmRollback', 'Uninstall'] || size(self.steps) > 0",
            "RollForward, Restore and Manual are carried out by people: describe what to do in steps",
            "steps",
        )
    )

    strategy: Strategy = Field(
        description="HelmRollback returns to what was last verified there. Uninstall is for a first deployment. People "
        "carry out RollForward (a new version), Restore (a backup), and Manual; reversible: false needs one of these."
    )
    steps: Annotated[
        tuple[Annotated[str, Field(min_length=1, max_length=1024)], ...],
        Field(max_length=32, json_schema_extra={"default": []}, description="Instructions for people, in order."),
    ] = ()
    until: Time | None = Field(
        None, description="Deadline for a rollback without a new change. Default: 24h after schedule.end."
    )


class Schedule(Schema):
    """When the change may start. The start is included, the end is not."""

    model_config = rules(Cel("self.start < self.end", "schedule.end must be after schedule.start", "end"))

    start: Time = Field(description="Earliest start.")
    end: Time = Field(description="No promotion or activity starts at or after this time.")


LEFT_TO_REVIEW: Final = "LeftToReview"
"""In ``impact.security`` of an emergency: its review has to state the impact."""


class Impact(Schema):
    """Who is affected."""

    services: Annotated[tuple[Annotated[str, Field(max_length=128)], ...], Field(max_length=32)] = Field(
        (), description="Affected business services."
    )
    downtime: Duration | None = Field(None, description="Expected downtime.")
    security: Comment | None = Field(
        None,
        description="Impact on security: which protection gets weaker or stronger, or that there is none. Required in "
        f"tier Production, except for standard changes. An emergency may say {LEFT_TO_REVIEW}: its review then has to "
        "state the impact.",
    )
    customers: Comment | None = Field(None, description="Impact on customers.")

    @property
    def is_left_to_review(self) -> bool:
        """Whether ``security`` only says that the review will assess it, and so states nothing."""
        return (self.security or "").strip().casefold() == LEFT_TO_REVIEW.casefold()


class DeclaredRisk(Schema):
    """Risk declared by people. The higher of declared and computed risk applies."""

    model_config = rules(
        Cel(
            "has(self.impact) == has(self.likelihood)",
            "a declared risk needs both impact and likelihood: set both or neither",
            "impact",
        )
    )

    impact: RiskLevel | None = Field(None, description="Severity of the consequences.")
    likelihood: RiskLevel | None = Field(None, description="Probability that something goes wrong.")
    assessment: Comment | None = Field(
        None, description="Risk assessment: what can go wrong, and how this was evaluated. Required for normal changes."
    )


class FreezeOverride(Schema):
    """Freezes that this change asks to be exempt from. Each must allow an override; the approvals it defines are then
    required too."""

    windows: Annotated[tuple[Name, ...], Field(min_length=1, max_length=8, json_schema_extra=SET)] = Field(
        description="Names of FreezeWindows in this stack or in the operator's namespace."
    )
    justification: Text = Field(description="Why the change cannot wait until the freeze ends.")


class HotfixClaim(Schema):
    """Declares the release a hotfix. It is treated as one only with this change and the hotfix approvals of the
    calendar."""

    defect: Annotated[str, Field(min_length=1, max_length=128)] = Field(
        description="Defect that the hotfix fixes, as identified in your tracker."
    )


class StackRelease(Schema):
    """The release of one stack in a bulk change."""

    stack: Annotated[str, Field(pattern=LABEL, min_length=1, max_length=63)] = Field(
        description="Namespace of the stack."
    )
    name: Name = Field(description="Name of the Release in that namespace.")


class ChangePhase(StrEnum):
    """ITIL phase of the change, for people."""

    NEW = "New"
    ASSESS = "Assess"
    AUTHORIZE = "Authorize"
    SCHEDULED = "Scheduled"
    IMPLEMENT = "Implement"
    REVIEW = "Review"
    CLOSED = "Closed"
    REJECTED = "Rejected"
    EXPIRED = "Expired"
    CANCELED = "Canceled"
    ON_HOLD = "OnHold"

    @property
    def ended(self) -> bool:
        """No promotion can start under the change anymore."""
        return self in (ChangePhase.CLOSED, ChangePhase.REJECTED, ChangePhase.EXPIRED, ChangePhase.CANCELED)


ENDED = (ChangePhase.CLOSED, ChangePhase.REJECTED, ChangePhase.CANCELED)
"""Final phases. The change stays in them."""
BEGUN = (ChangePhase.IMPLEMENT, ChangePhase.REVIEW)
"""Phases of a change in use, from which it can only proceed to Closed. From all other phases, any phase can follow."""


UNAUTHORIZED_FIELDS: Final = spellings.names("ChangeRequest.spec", "unauthorized")
"""The names that ``spec.unauthorized`` can be stored under. Rules of the API server must cover each."""


def _phases(phases: Iterable[ChangePhase]) -> str:
    return str([text for phase in phases for text in spellings.values("ChangeRequest.status.phase", phase.value)])


def _has(field: str) -> str:
    """In CEL: whether the spec has the field under any of its names."""
    return f"({' || '.join(f'has(self.{name})' for name in spellings.names('ChangeRequest.spec', field))})"


class ExternalRef(Schema):
    """The same change in another system, such as an ITSM tool."""

    system: Label = Field(description="Name of the system, such as servicenow.")
    id: Annotated[str, Field(min_length=1, max_length=128)] = Field(description="ID of the change in that system.")
    url: Annotated[str, Field(pattern=r"^https?://\S+$", max_length=1024)] | None = Field(
        None, description="URL of the change in that system."
    )


class ChangeRequestSpec(WithRemovalOptions):
    """What is requested. Every edit creates a new generation, which invalidates approvals."""

    _former_spellings = spellings.reader("ChangeRequest.spec")

    model_config = rules(
        Cel(
            f"(has(self.releaseRef) ? 1 : 0) + (has(self.activity) ? 1 : 0) + ({_has('unauthorized')} ? 1 : 0) + "
            "(has(self.releases) ? 1 : 0) == 1",
            "a change deploys a release, deploys releases of several stacks, or is an activity: set exactly one of "
            "releaseRef, releases and activity",
            "releaseRef",
        ),
        Cel(
            "!has(self.activity) || self.type == 'Normal'",
            "an activity must be a Normal change: set type to Normal",
            "type",
        ),
        Cel(
            "!has(self.activity) || has(self.schedule)",
            "an activity needs a schedule: set schedule.start and schedule.end",
            "schedule",
        ),
        Cel(
            "!has(self.activity) || !has(self.rollbackPlan) || "
            "!(self.rollbackPlan.strategy in ['HelmRollback', 'Uninstall'])",
            "Helm cannot roll back an activity: set strategy to RollForward, Restore or Manual",
            "rollbackPlan.strategy",
        ),
        Cel(
            "has(self.standardChangeRef) == (self.type == 'Standard')",
            "standardChangeRef is required with type Standard, and not allowed with other types",
            "standardChangeRef",
        ),
        Cel(
            f"!(self.type == 'Emergency' && !{_has('unauthorized')}) || has(self.incident)",
            "an Emergency needs an incident: set incident.id, incident.severity and incident.openedAt",
            "incident",
        ),
        Cel(
            "!has(self.incident) || self.type == 'Emergency'",
            "incident is only allowed with type Emergency: remove it",
            "incident",
        ),
        Cel(
            "!has(self.hotfix) || (self.type == 'Normal' && has(self.releaseRef))",
            "hotfix is only allowed in a Normal change with releaseRef: remove it",
            "hotfix",
        ),
        Cel(
            "!has(self.replaces) || (self.type == 'Normal' && has(self.releaseRef) && !has(self.hotfix))",
            "replaces is only allowed in a Normal change with releaseRef and without hotfix: remove it",
            "replaces",
        ),
        Cel(
            "!has(self.together) || (self.type == 'Normal' && has(self.releaseRef) && !has(self.hotfix) && "
            "(!has(self.action) || self.action != 'Remove'))",
            "together is only allowed in a Normal change that deploys a release, without hotfix: remove it",
            "together",
        ),
        fixed("releaseRef", "releaseRef cannot be changed: create another change for another release"),
        Cel(
            "!has(self.releases) || self.type == 'Normal'",
            "a bulk change must be a Normal change: set type to Normal",
            "type",
        ),
        fixed("action", "action cannot be changed: create another change"),
        fixed("removal", "removal cannot be changed: create another change"),
        Cel(
            "!has(self.removal) || (has(self.action) && self.action == 'Remove')",
            "removal is only allowed with action Remove",
            "removal",
        ),
        Cel(
            "!has(self.action) || self.action != 'Remove' || (has(self.releaseRef) && self.type != 'Standard')",
            "Remove needs releaseRef and type Normal or Emergency",
            "action",
        ),
        Cel(
            "!has(self.access) || size(self.access) == 0 || self.type == 'Emergency'",
            "access is only allowed with type Emergency: configure permanent access in the Environment",
            "access",
        ),
        Cel(
            "!has(self.access) || self.access.all(a, a.environment in self.environments)",
            "access must refer to environments listed in spec.environments",
            "access",
        ),
        fixed("releases", "releases cannot be changed: create another change for other releases"),
        *(
            fixed(name, "only the operator sets unauthorized: it cannot be added, changed or removed")
            for name in UNAUTHORIZED_FIELDS
        ),
        Cel(
            f"!{_has('revertDrift')} || {_has('unauthorized')}",
            "revertDrift is only allowed in records of unauthorized changes: promote the previous release instead",
            "revertDrift",
        ),
        Cel(
            "!has(oldSelf.cancel) || has(self.cancel)",
            "a canceled change cannot be reactivated: create another one",
            "cancel",
        ),
        Cel(
            "!has(self.schedule) || !has(self.rollbackPlan) || !has(self.rollbackPlan.until) || "
            "self.rollbackPlan.until > self.schedule.start",
            "rollbackPlan.until must be after schedule.start",
            "rollbackPlan.until",
        ),
    )

    type: ChangeType = Field(description="Standard, Normal or Emergency.")
    title: Annotated[str, Field(min_length=1, max_length=256)] = Field(
        description="One-line summary for the agenda of the CAB."
    )
    reason: Text = Field(description="Why the change is needed.")
    expected_outcome: Comment | None = Field(None, description="What improves with this change.")
    requested_by: ObjectName | None = Field(
        None,
        description="Person who requested the change, if not the creator. Not verified; the API server stamps the "
        "authenticated creator.",
    )
    implementer: ObjectName | None = Field(None, description="Person who implements the change.")
    release_ref: Ref | None = Field(None, description="Release to deploy.")
    action: Literal["Deploy", "Remove"] | None = Field(
        None,
        description="Deploy also covers the rollback. Remove uninstalls the release from its environments. Default "
        "Deploy.",
    )
    removal: RemovalOptions | None = None
    earlier_secrets: bool | None = Field(
        None, description="true: if the change is for a rollback, that also brings back the earlier secret values."
    )
    releases: (
        Annotated[tuple[StackRelease, ...], Field(min_length=1, max_length=16, json_schema_extra=keyed("stack"))] | None
    ) = Field(None, description="For a bulk change in the operator's namespace: the release to deploy in each stack.")
    activity: Activity | None = Field(None, description="Work to do if the change does not deploy a release.")
    environments: Annotated[tuple[Label, ...], Field(min_length=1, max_length=8, json_schema_extra=SET)] = Field(
        description="Environments that the change applies to."
    )
    impact: Impact | None = None
    risk: DeclaredRisk | None = None
    rollback_plan: RollbackPlan | None = None
    schedule: Schedule | None = None
    standard_change_ref: Ref | None = Field(
        None, description="For type Standard: the StandardChange to follow, from this namespace or the operator's."
    )
    external_refs: Annotated[tuple[ExternalRef, ...], Field(max_length=8, json_schema_extra=keyed("system"))] = Field(
        (), description="References to the same change in other systems."
    )
    ticket: TicketNumber | None = Field(
        None,
        description="Existing ticket in the change system to take over. It must be approved after the plan was "
        "attached. Default: the connector opens one.",
    )
    freeze_override: FreezeOverride | None = Field(
        None, description="Requests an exemption from freezes. They stay in effect for everything else."
    )
    hotfix: HotfixClaim | None = Field(
        None,
        description="For type Normal: declares the release a hotfix, subject to the hotfix approvals of the calendar.",
    )
    replaces: Replacement | None = Field(
        None, description="For type Normal: asks that the release take a candidate's place after the cut-off."
    )
    together: Annotated[tuple[Name, ...], Field(min_length=1, max_length=64, json_schema_extra=SET)] | None = Field(
        None,
        description="For type Normal: Releases of this stack that belong together with this one. None starts until all "
        "may, they start one after the other, and a failure stops the rest. Each needs its own change.",
    )
    incident: Incident | None = Field(None, description="For type Emergency: the incident that the change resolves.")
    unauthorized: Unauthorized | None = Field(
        None, description="Set only by the operator: records a modification without permission, which must be reviewed."
    )
    revert_drift: DriftRevertRequest | None = Field(
        None, description="In a record of an unauthorized modification: corrects exactly this drift."
    )
    accept_drift: Annotated[tuple[AcceptedDrift, ...], Field(max_length=16, json_schema_extra=keyed("drift"))] = Field(
        (), description="Known drift that the change accepts. Its release is deployed over the drifted objects."
    )
    access: Annotated[
        tuple[TemporaryAccess, ...],
        Field(
            max_length=8,
            json_schema_extra={
                "x-kubernetes-list-type": "map",
                "x-kubernetes-list-map-keys": ["environment", "level"],
            },
        ),
    ] = Field((), description="For type Emergency: temporary access while the change is approved.")
    hold: StatedReason | None = Field(None, description="Pauses all promotions of this change until it is removed.")
    cancel: StatedReason | None = Field(None, description="Cancels the change permanently.")

    @property
    def removes(self) -> bool:
        """Whether the change removes its release."""
        return self.action == "Remove"

    @property
    def release(self) -> str:
        """The name of the Release to deploy; empty if there is none."""
        return self.release_ref.name if self.release_ref else ""

    @property
    def reopens(self) -> str | None:
        """The name of the ended change for which ``change reopen`` has raised this one."""
        return next((each.id for each in self.external_refs or () if each.system == "lockflight"), None)

    @property
    def states_security_impact(self) -> bool:
        """Whether the change says how it affects security. For a standard change, its pattern does."""
        impact = self.impact or Impact()
        stated = None if impact.is_left_to_review and self.type is not ChangeType.EMERGENCY else impact.security
        return self.type is ChangeType.STANDARD or self.unauthorized is not None or bool((stated or "").strip())


class Approval(Decision):
    """One person's decision on a change or a rule."""

    on_behalf_of: ObjectName | None = Field(
        None, description="Person who made the decision, if a deputy or a relay account recorded it."
    )
    ticket: TicketKey | None = Field(
        None, description="Key in status.tickets of the ticket in which it was decided. Only the connector can set it."
    )
    confirms: Annotated[tuple[int, ...], Field(max_length=32)] | None = Field(
        None,
        description="With Approved, on a change: the indexes of the conditions in this role that are met.",
    )
    takes_back: Annotated[tuple[int, ...], Field(max_length=32)] | None = Field(
        None, description="On a change: the indexes of the person's own conditions in this role that no longer apply."
    )
    accepts_loss_of: Annotated[tuple[FixName, ...], Field(max_length=32)] | None = Field(
        None,
        description="With Approved, on a change: the fixes in status.undoes that production may lose, and the rejected "
        "sign-offs that are accepted, as rejection-in-PROMOTION.",
    )

    @property
    def decider(self) -> str:
        """The person whose decision it is, whoever entered it; empty without a stamp."""
        return self.on_behalf_of or self.by or ""

    @property
    def deputy(self) -> str | None:
        """Who entered it in somebody else's name, unless that was decided in a ticket."""
        return self.by if self.on_behalf_of and not self.ticket else None


class Observed(SeenDecision):
    """When the operator first saw the approval at ``index``. Its validity starts then."""

    required: RoleCounts | None = Field(None, description="The approvals that the change required at that time.")
    risk: RiskLevel | None = Field(None, description="Risk of the change at that time.")
    base: Digest | None = Field(None, description="Digest of what was running in the targets at that time.")
    enforces_condition: bool | None = Field(
        None, description="true: its condition has to be confirmed. Conditions that older operators saw are notes."
    )
    delegation: Literal["Unchecked", "Missing"] | None = Field(
        None,
        description="For an entry in somebody else's name. Missing: its author had no delegation then, so it withdraws "
        "and takes back nothing.",
    )

    @property
    def had_no_plans(self) -> bool:
        """Whether the change had no plan yet when the operator saw this decision."""
        return self.base == statuses.NO_PLANS


class FieldChange(Schema):
    """An object that is added or removed, or a field that changes."""

    object: Annotated[str, Field(max_length=256)] = Field(
        description="Kind and name of the object, such as Deployment payments-app."
    )
    how: Literal["Added", "Removed", "Changed"] = Field(
        description="Added, Removed or Changed. With Changed, field names the field."
    )
    field: Annotated[str, Field(max_length=256)] | None = Field(
        None, description="Path of the field, such as spec.template.spec.containers[app].image."
    )
    old: Annotated[str, Field(max_length=256)] | None = Field(
        None,
        description="Current value. Absent if the field does not exist. Values of Secrets are masked, long values "
        "truncated.",
    )
    new: Annotated[str, Field(max_length=256)] | None = Field(
        None, description="New value. Absent if the field is removed."
    )
    random: bool | None = Field(
        None, description="true: the chart generates a different value each time it is rendered."
    )
    test: bool | None = Field(
        None, description="true: the object is a test of the chart, which runs only where a verification asks for it."
    )


MAX_ALL_CHANGES = 640 * 1024
"""Characters of ``allChanges`` in all plans of a change together. By default, etcd stores objects of up to 1.5 MiB."""


class ChangePlan(Schema):
    """What would be deployed to one environment."""

    environment: ObjectName = Field(description="Name of the environment. For a bulk change, stack/environment.")
    digest: Digest = Field(description="Digest of the plan.")
    digest_version: int | None = Field(
        None, description="Version of the computation of digest. Absent if an older operator wrote the plan."
    )
    former_digest: Digest | None = Field(
        None, description="Digest of the plan from before an upgrade of Lockflight, if the plan is another one now."
    )
    context: Digest | None = Field(
        None,
        description="Digest of what else approvals are bound to: soakMetrics, watch, canary, calendarRef, the pause "
        "between clusters, the metrics servers, and knownFailures.",
    )
    former_context: Digest | None = Field(
        None, description="The context in which approvals from before an upgrade of Lockflight count."
    )
    summary: Annotated[str, Field(max_length=2048)] = Field("", description="Summary of the changes.")
    risk: RiskLevel | None = Field(None, description="Computed risk in this environment.")
    risk_reasons: Annotated[tuple[Annotated[str, Field(max_length=512)], ...], Field(max_length=16)] = Field(
        (), description="Reasons for the computed risk."
    )
    base: Digest | None = Field(None, description="Digest of what is running there. Not part of the approval.")
    changes: Annotated[tuple[FieldChange, ...], Field(max_length=64)] = Field(
        (), description="Objects and fields that would change, compared with the revision in Helm's storage."
    )
    more_changes: int | None = Field(None, description="Number of changes not listed. Absent if the comparison failed.")
    all_changes: Annotated[str, Field(max_length=MAX_ALL_CHANGES)] | None = Field(
        None,
        description="If changes leaves something out: all changes with their complete values, as JSON, compressed with "
        "gzip and encoded in Base64. lockflight diff shows them.",
    )
    changes_problem: Annotated[str, Field(max_length=512)] | None = Field(
        None, description="Why the comparison failed."
    )
    immutable: Annotated[tuple[ImmutableChange, ...], Field(max_length=MAX_REPLACED)] = Field(
        (), description="Objects with immutable fields that would change, according to a dry run."
    )
    removals: Removals | None = Field(
        None, description="What the promotion and its rollback would remove, the worst first."
    )
    rollback: RollbackWay | None = Field(None, description="If the change is for a rollback: how that is done.")
    adoption: bool | None = Field(None, description="true: what already runs becomes the starting point, untested.")
    bought: BoughtCharts | None = None
    soak_without_upstream: Duration | None = Field(
        None, description="The soak that the rules ask for, if nothing soaks because no environment comes before."
    )


class Use(Schema):
    """An environment that a promotion changed under this approval."""

    environment: ObjectName = Field(description="Name of the environment. For a bulk change, stack/environment.")
    promotion_uid: Uid = Field(alias="promotionUID", description="UID of the Promotion.")
    plan_digest: Digest = Field(description="Digest of the plan that was deployed.")
    at: Time = Field(description="When.")
    freezes: Annotated[tuple[Annotated[str, Field(max_length=512)], ...], Field(max_length=MAX_FREEZES)] = Field(
        (), description="Active freezes that the promotion was exempt from, as namespace/name."
    )
    finished: bool = Field(
        False,
        description="True once the promotion has succeeded. The approval cannot be used again in this environment.",
    )
    rollback: bool | None = Field(None, description="True if the promotion is a rollback.")
    secrets: RollbackWay | None = Field(None, description="For a rollback that has brought back secret values: why.")
    backed_out: bool | None = Field(None, description="True if the deployment has taken back what it had changed.")
    unhealthy: bool | None = Field(None, description="True if the release failed its watch period.")
    unwatched: bool | None = Field(None, description="True if the watch period has no result.")
    rejected: bool | None = Field(None, description="True if the sign-off of the deployment was rejected.")
    rolled_back_by: ObjectName | None = Field(
        None, description="The Promotion that was started under another change to return to an earlier release."
    )
    replaced_by_hand: bool | None = Field(
        None, description="True if somebody has replaced the release without a promotion, until it returns."
    )
    approvals: ApprovalIndexes | None = Field(
        None,
        description="Indexes of the approvals that opened gate ChangeControl, in any cluster. Absent if an older "
        "operator started the promotion.",
    )
    earlier_reviews: int | None = Field(
        None, description="The number of reviews that the change had at that time. They no longer count."
    )
    train_end: Time | None = Field(None, description="When the train's time ends, if that was the change's schedule.")

    @property
    def failed_later(self) -> bool:
        """Whether the release turned out to be bad after it was deployed."""
        return bool(self.unhealthy or self.rejected or self.rolled_back_by)


class Slot(Schema):
    """A free time slot."""

    start: Time = Field(description="Start of the slot.")
    end: Time = Field(description="End of the slot.")


MAX_OVERLAPS: Final = 64
"""How many other changes, and how many freezes, a change lists for its schedule."""


class Conflict(Schema):
    """Another change scheduled for the same target at the same time."""

    change: ObjectName = Field(description="Name of the other change.")
    environment: ObjectName = Field(description="Environment of the conflict.")
    start: Time = Field(description="Start of the other change.")
    end: Time = Field(description="End of the other change.")
    goes_first: bool = Field(
        description="True if the other change goes first. This change is then planned again after it."
    )


class FreezeInSchedule(Schema):
    """A freeze during the schedule of the change, from which it is not exempt."""

    freeze: Annotated[str, Field(max_length=512)] = Field(
        description="The freeze as namespace/name. For a critical date, its name and the namespace of the calendar."
    )
    reason: Annotated[str, Field(max_length=256)] = Field(description="Reason for the freeze.")
    environment: ObjectName = Field(description="Affected environment.")
    start: Time = Field(description="Start of the freeze.")
    end: Time | None = Field(None, description="End of the freeze. Absent: until it is lifted.")
    closes_schedule: bool = Field(
        description="True if freezes leave no time in the schedule: nothing can start under this change."
    )


class ChangeRisk(Schema):
    """Risk of the change: the higher of computed and declared risk."""

    effective: RiskLevel = Field(description="The risk that applies.")
    computed: RiskLevel = Field(description="The highest computed risk of all environments.")
    declared: RiskLevel | None = Field(None, description="Risk declared by people, from impact and likelihood.")
    reasons: Annotated[tuple[Annotated[str, Field(max_length=640)], ...], Field(max_length=64)] = Field(
        (), description="Reasons for the computed risk, per environment."
    )


class ChangeRequestStatus(Schema):
    """Current state. People write submissions, approvals and review, the connector writes tickets, and the
    operator everything else."""

    _former_spellings = spellings.reader("ChangeRequest.status")

    model_config = ConfigDict(json_schema_extra={"default": {"submissions": [], "approvals": [], "review": []}})

    observed_generation: int = Field(0, description="Generation of the spec that this status describes.")
    conditions: Conditions = ()
    phase: ChangePhase | None = None
    subject: Annotated[str, Field(max_length=256)] | None = Field(
        None, description="The release, releases or activity, as shown by kubectl get."
    )
    not_passed: Annotated[str, Field(max_length=1024)] | None = Field(
        None, description="Lower-tier environments that the release has not passed."
    )
    replaced_failures: Annotated[tuple[ReplacedFailure, ...], Field(max_length=MAX_REPLACED_FAILURES)] = Field(
        (), description="Checks of the release that were reported as Failed first, and why that was replaced."
    )
    scans: Annotated[tuple[ScanSummary, ...], Field(max_length=MAX_SUMMARIES)] | None = Field(
        None, description="Vulnerabilities, for each environment that requires scans. Approvals are not bound to them."
    )
    known_failures: Annotated[tuple[ObjectName, ...], Field(max_length=MAX_KNOWN_FAILURES)] | None = Field(
        None,
        description="IDs of the failures that were reported for its releases. A new one voids the approvals. With "
        "more than 1,024, the change has no plan.",
    )
    earlier_events: EarlierEvents | None = None
    plans: Annotated[tuple[ChangePlan, ...], Field(max_length=128)] = ()
    plan_digest: Digest | None = Field(None, description="Digest of all plans, to which approvals are bound.")
    covers: Annotated[tuple[Coverage, ...], Field(max_length=128)] = Field(
        (),
        description="For each environment: all releases since the running one. Kept once the change is used there. "
        "Not part of the plan digest.",
    )
    custody: Annotated[tuple[CustodySummary, ...], Field(max_length=128)] | None = Field(
        None,
        description="For each environment that asks for reviews or signatures: how much of what the change brings "
        "has them. Kept once the change is used there. Not part of the plan digest.",
    )
    risk: ChangeRisk | None = None
    conflicts: Annotated[tuple[Conflict, ...], Field(max_length=MAX_OVERLAPS)] = Field(
        (), description="Changes with an overlapping schedule for the same target."
    )
    next_free_slot: Slot | None = Field(
        None, description="If there are conflicts: the next slot of the same length without any."
    )
    freezes: Annotated[tuple[FreezeInSchedule, ...], Field(max_length=MAX_OVERLAPS)] = Field(
        (), description="Freezes during the schedule from which the change is not exempt."
    )
    obstacles: Annotated[tuple[ClosedGate, ...], Field(max_length=MAX_OBSTACLES)] = Field(
        (),
        description="Until it begins: the gates that its approval does not open. Except for an emergency, only what "
        "gate Binding says about values.",
    )
    consequences: Consequences | None = Field(
        None,
        description="Read these before you decide: holds, running services that it breaks, requirements that were "
        "rolled back, and where a faulty release goes on running. Not part of the plan digest.",
    )
    may_skip: Annotated[tuple[Bypass, ...], Field(max_length=len(Bypass))] | None = Field(
        None, description="For an emergency that has not begun: the gates that the rules let it skip once approved."
    )
    plan_digest_demanded: bool = Field(
        False, description="True for high risk in production: approvers must send the planDigest they reviewed."
    )
    replanned: Replanned = None
    last_plan_digest: LastPlanDigest = None
    how_to_approve: Annotated[str, Field(max_length=2048)] | None = Field(
        None, description="The command that approves this change."
    )
    how_to_submit: Annotated[str, Field(max_length=2048)] | None = Field(
        None,
        description="The command that submits this change, or answers its deferrals. Replace the words in capitals.",
    )
    submissions: Annotated[tuple[Submission, ...], Field(max_length=32, json_schema_extra={"default": []})] = ()
    approvals: Annotated[tuple[Approval, ...], Field(max_length=32, json_schema_extra={"default": []})] = ()
    observed: Annotated[tuple[Observed, ...], Field(max_length=32)] = ()
    used_by: Annotated[tuple[Use, ...], Field(max_length=256)] = ()
    debts: Annotated[
        tuple[Debt, ...],
        Field(
            max_length=64,
            description="What is still due: gates bypassed by an emergency, its ratification and its review.",
        ),
    ] = ()
    review: Annotated[tuple[Review, ...], Field(max_length=32, json_schema_extra={"default": []})] = ()
    how_to_review: Annotated[str, Field(max_length=2048)] | None = Field(
        None, description="The command that reviews this change. Replace the words in capitals."
    )
    observed_reviews: SeenDecisions = Field(
        (), description="When each review was first seen, for the minutes of the CAB."
    )
    observed_answers: SeenDecisions | None = Field(
        None, description="When each answer to a deferral was first seen, by its index in submissions."
    )
    findings: Annotated[
        tuple[FindingStatus, ...],
        Field(max_length=64, description="Unauthorized modifications that this record covers."),
    ] = ()
    openings: Annotated[tuple[Opening, ...], Field(max_length=MAX_OPENINGS)] | None = Field(
        None, description="When the guard was open under this activity or record, and what was written meanwhile."
    )
    required_approvals: RoleCounts | None = Field(None, description="The approvals that the change requires.")
    missing_approvals: RoleCounts | None = Field(
        None, description="The roles that are asked now, with the number of approvals that each still lacks."
    )
    uncounted_approvals: UncountedDecisions | None = Field(None, description="Approvals that do not count, and why.")
    void_approvals: VoidApprovals | None = Field(
        None, description="When and why approvals stopped counting, oldest first. It stays when the change ends."
    )
    unmet_conditions: ApprovalConditions | None = Field(
        None, description="Conditions of approvals that nobody has confirmed yet. Nothing starts until then."
    )
    approval_conditions: ApprovalConditions | None = Field(
        None, description="All conditions of approvals, also inherited ones, each with who ended it, and when."
    )
    inherited_pauses: InheritedPauses | None = Field(
        None, description="Holds, conditions, and deferrals of other changes for the same release and environment."
    )
    how_to_confirm: Annotated[str, Field(max_length=2048)] | None = Field(
        None, description="The command that confirms the first of unmetConditions."
    )
    undoes: UndoneFixes | None = Field(
        None, description="The fixes and values that production would lose. Kept once the change was carried out there."
    )
    how_to_accept_loss: Annotated[str, Field(max_length=4096)] | None = Field(
        None, description="The command that accepts the losses in undoes for which the change waits."
    )
    missing_statements: Annotated[tuple[MissingStatement, ...], Field(max_length=16)] | None = Field(
        None, description="What the requester has to add first. Nobody is asked to approve until then."
    )
    approvals_summary: Annotated[str, Field(max_length=256)] | None = Field(
        None, description="Approvals given and required, such as '1/2 cab'."
    )
    waits_for: Annotated[str, Field(max_length=512)] | None = Field(
        None, description="What the change is waiting for, as shown by kubectl get."
    )
    change_system: ChangeSystemUse | None = None
    tickets: TicketRecords = Field((), description="One ticket for each plan, oldest first.")
    in_use: bool = Field(False, description="True in phases Implement and Review. The change cannot be deleted then.")
    counted_approvals: ApprovalIndexes | None = Field(
        None, description="For an activity: indexes of the approvals that count, or that counted when it began."
    )
    outcome: ReviewOutcome | None = Field(
        None,
        description="In phase Closed: the outcome of the review. Never Successful if the release failed, did not stay, "
        "or has no result of its watch period.",
    )
    unlisted: Unlisted | None = Field(None, description=UNLISTED)
    route: RouteStatus | None = None
    history: ChangeHistory | None = None
    train: ChangeTrain | None = None
    next_steps: NextSteps | None = Field(None, description=NEXT_STEPS)

    @property
    def void_withdrawals(self) -> frozenset[int]:
        """The indexes of the withdrawals and deferrals that somebody wrote for another person without a delegation."""
        missing = {each.index for each in self.observed if each.delegation == "Missing"}
        return frozenset(n for n, entry in enumerate(self.approvals) if n in missing and entry.decision == "Withdrawn")

    @property
    def decisions(self) -> dict[int, Approval]:
        """The entries in ``approvals`` by index, without the void withdrawals."""
        void = self.void_withdrawals
        return {index: entry for index, entry in enumerate(self.approvals) if index not in void}

    @property
    def attributed_approvals(self) -> tuple[Approval, ...]:
        """``approvals`` for a record, in which a void withdrawal is the act of its author alone."""
        void = self.void_withdrawals
        return tuple(e.with_fields(on_behalf_of=None) if n in void else e for n, e in enumerate(self.approvals))

    def later_words(self, person: str, role: str, start: int) -> dict[int, Approval]:
        """The entries from index ``start`` on with which a person can take back a condition or a deferral.

        A ticket knows of neither. What somebody wrote for the person counts once the operator has seen a delegation.
        """
        delegated = {each.index for each in self.observed if each.delegation is None}
        return {
            index: entry
            for index, entry in enumerate(self.approvals)
            if index >= start and (entry.on_behalf_of or entry.by, entry.role) == (person, role)
            if entry.ticket is None and (entry.on_behalf_of is None or index in delegated)
        }

    @property
    def roles_required(self) -> tuple[RoleCount, ...]:
        """The approvals that the change requires, or required when it ended."""
        required = self.required_approvals
        return required if required is not None else statuses.roles_required(self.approvals_summary)

    @property
    def roles_asked(self) -> tuple[RoleCount, ...]:
        """The roles that are asked to approve, with the number of approvals that each lacks."""
        # An empty list may be absent, so only the required approvals show whether the status has this one.
        if self.missing_approvals or self.required_approvals:
            return self.missing_approvals or ()
        return statuses.roles_missing(self.approvals_summary)

    def approvals_of(self, use: Use, roles: Collection[str]) -> tuple[int, ...]:
        """The indexes of the approvals that counted for a use. If it lists none, they are inferred, in ``roles``."""
        return use.approvals if use.approvals is not None else statuses.approvals_of_use(self, use, roles)

    def confirmation_of(self, index: int) -> int | None:
        """The index of the approval that has confirmed a condition which this status does not list."""
        return statuses.confirming_entry(self, index)

    @property
    def has_ended(self) -> bool:
        """Whether no promotion can start under the change anymore."""
        return self.phase is not None and self.phase.ended

    @property
    def is_over(self) -> bool:
        """Whether the change has ended, or is in Review, where it only covers its rollback."""
        return self.has_ended or self.phase is ChangePhase.REVIEW


class ChangeRequest(Restorable):
    """Permission to change an environment: standard, normal or emergency."""

    model_config = rules(
        Cel(
            "self.spec == oldSelf.spec || !has(oldSelf.status) || !has(oldSelf.status.phase) || "
            f"!(oldSelf.status.phase in {_phases(ENDED)})",
            "this change has ended and cannot be edited: create another one",
            "spec",
        ),
        Cel(
            f"!has(oldSelf.status) || !has(oldSelf.status.phase) || !(oldSelf.status.phase in {_phases(ENDED)}) || "
            "has(self.status) && has(self.status.phase) && (self.status.phase == oldSelf.status.phase || "
            f"[self.status.phase, oldSelf.status.phase].all(phase, phase in {_phases([ChangePhase.CANCELED])}))",
            "the phase of a change that has ended cannot change: create another change",
            "status.phase",
        ),
        Cel(
            f"!has(oldSelf.status) || !has(oldSelf.status.phase) || !(oldSelf.status.phase in {_phases(BEGUN)}) || "
            f"has(self.status) && has(self.status.phase) && self.status.phase in {_phases((*BEGUN, ENDED[0]))}",
            "a change in use can only proceed to Implement, Review or Closed",
            "status.phase",
        ),
        Cel(
            f"!has(oldSelf.status) || !has(oldSelf.status.phase) || !(oldSelf.status.phase in {_phases(ENDED)}) || "
            "size(self.status.approvals) == size(oldSelf.status.approvals)",
            "this change has ended, so it cannot be decided: create another one, or use "
            "lockflight -n STACK change reopen CHANGE",
            "status.approvals",
        ),
        Cel(
            "!has(self.spec.cancel) || has(oldSelf.spec.cancel) || !has(oldSelf.status) || "
            "!has(oldSelf.status.phase) || oldSelf.status.phase != 'Review'",
            "a change that was carried out cannot be canceled: review it with "
            "lockflight -n STACK change review CHANGE --role ROLE --outcome OUTCOME --summary SUMMARY",
            "spec.cancel",
        ),
        Cel(
            "self.spec.type == oldSelf.spec.type || !has(oldSelf.status) || size(oldSelf.status.approvals) == 0 && "
            "(!has(oldSelf.status.usedBy) || size(oldSelf.status.usedBy) == 0)",
            "type cannot be changed after a decision or a promotion: create another change",
            "spec.type",
        ),
        # A rollback needs no approval, so nobody may extend its deadline after the approval was used.
        Cel(
            "!has(oldSelf.status) || !has(oldSelf.status.usedBy) || size(oldSelf.status.usedBy) == 0 || "
            "(has(self.spec.rollbackPlan) == has(oldSelf.spec.rollbackPlan) && (!has(self.spec.rollbackPlan) || "
            "self.spec.rollbackPlan == oldSelf.spec.rollbackPlan) && has(self.spec.schedule) == "
            "has(oldSelf.spec.schedule) && (!has(self.spec.schedule) || self.spec.schedule == oldSelf.spec.schedule))",
            "rollbackPlan and schedule cannot be changed after a promotion used the change: create another one",
            "spec",
        ),
        Cel(
            "!has(oldSelf.spec.activity) || !has(oldSelf.status) || !has(oldSelf.status.phase) || "
            "!(oldSelf.status.phase in ['Implement', 'Review']) || has(self.spec.activity) && "
            "self.spec.activity == oldSelf.spec.activity && self.spec.environments == oldSelf.spec.environments && "
            "has(self.spec.schedule) && self.spec.schedule == oldSelf.spec.schedule",
            "an activity that may have started cannot be changed: cancel this change and create another one",
            "spec",
        ),
    )

    api_version: Literal["lockflight.dev/v1alpha1"] = API_VERSION  # type: ignore[assignment]
    kind: Literal["ChangeRequest"] = "ChangeRequest"
    metadata: Meta
    spec: ChangeRequestSpec
    status: ChangeRequestStatus = ChangeRequestStatus.model_construct()

    @property
    def debts_only(self) -> DebtsOnly | None:
        """Set if the change was restored from a backup only for its debts, and so permits nothing."""
        return self.restored.debts_only if self.restored else None

    @property
    def lacks_security_impact(self) -> bool:
        """Whether it has to add this statement for production."""
        return not (self.spec.states_security_impact or statuses.predates_security_impact(self.status))

    @property
    def lacks_counted_approvals(self) -> bool:
        """Whether it can only be inferred on which approvals it began."""
        return statuses.lacks_counted_approvals(self)

    @property
    def earlier_events_until(self) -> datetime | None:
        """For a status without ``earlierEvents``: until when events count as earlier ones; None if all do."""
        return statuses.first_approval(self)

    def stored_digest(self, environment: str) -> StoredDigest | None:
        """The digest to keep for its plan of an environment; None if there is none."""
        return statuses.digest_in_change(self, environment)

    @property
    def is_open(self) -> bool:
        """Whether it has neither ended nor been canceled."""
        return self.spec.cancel is None and not self.status.has_ended

    @property
    def is_emergency(self) -> bool:
        """Whether it is an emergency change, as opposed to the record of an unauthorized change."""
        return self.spec.type is ChangeType.EMERGENCY and self.spec.unauthorized is None
