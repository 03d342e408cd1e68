"""StandardChange: a pre-approved type of change from the CAB's catalog."""

from datetime import date
from enum import StrEnum
from typing import Annotated, Literal

from pydantic import ConfigDict, Field

from lockflight.api.ballots import (
    LastPlanDigest,
    Replanned,
    RoleCounts,
    UncountedDecisions,
)
from lockflight.api.change_records import SeenDecisions
from lockflight.api.changerequest import Approval
from lockflight.api.common import (
    API_VERSION,
    SET,
    Cel,
    Conditions,
    Digest,
    Label,
    Meta,
    ObjectName,
    RiskLevel,
    RoleCount,
    Schema,
    Text,
    Time,
    Uid,
    rules,
)
from lockflight.api.governance import LONGEST, ApprovedSpec, RemovedApprovals
from lockflight.api.in_force import InForce, Versioned
from lockflight.formats import statuses

MOST_USES = 500
"""The maximum of ``maxUses``, and of the uses listed in status."""


class VersionBump(StrEnum):
    """The size of a version change according to Semantic Versioning, smallest first."""

    PATCH = "Patch"
    MINOR = "Minor"
    MAJOR = "Major"

    @property
    def rank(self) -> int:
        """0 for Patch up to 2 for Major."""
        return list(VersionBump).index(self)


Pointer = Annotated[str, Field(pattern=r"^(/([^/~]|~[01])+)+$", max_length=512)]
"""A JSON pointer (RFC 6901) into Helm values. Includes everything below it."""

KindName = Annotated[str, Field(pattern=r"^[A-Z][A-Za-z0-9]*$", max_length=63)]
"""The kind of a Kubernetes object."""


class Pattern(Schema):
    """The differences allowed between the running and the new release. Anything else needs a normal change."""

    applications: Annotated[tuple[Label, ...], Field(min_length=1, max_length=32, json_schema_extra=SET)] = Field(
        description="Applications that the standard change applies to."
    )
    environments: Annotated[tuple[Label, ...], Field(min_length=1, max_length=16, json_schema_extra=SET)] = Field(
        description="Environments that the standard change applies to."
    )
    version_bump: VersionBump = Field(
        VersionBump.PATCH, description="Largest allowed version change of the application and of each chart."
    )
    may_change: Annotated[tuple[Pointer, ...], Field(max_length=64, json_schema_extra=SET)] = Field(
        (),
        description="Helm values that may change, as JSON pointers such as /image/tag. Includes everything below them.",
    )
    kinds: Annotated[tuple[KindName, ...], Field(min_length=1, max_length=32, json_schema_extra=SET)] = Field(
        description="Kinds of objects that the allowed values and images may add, change or remove."
    )
    max_risk: RiskLevel = Field(RiskLevel.LOW, description="Highest allowed computed risk. Default Low.")


class StandardChangeSpec(Schema):
    """What is pre-approved. Every edit creates a new generation, which the CAB must approve again."""

    model_config = rules(
        Cel(
            "!has(self.pattern.maxRisk) || self.pattern.maxRisk != 'High'",
            "a standard change cannot have a high risk: set pattern.maxRisk to Low or Medium",
            "pattern.maxRisk",
        )
    )

    title: Annotated[str, Field(min_length=1, max_length=256)] = Field(description="One-line summary for the catalog.")
    pattern: Pattern
    security_impact: Text | None = Field(
        None,
        description="Impact on security of every change that follows this pattern, or that there is none. The "
        "CAB cannot approve the pattern without it.",
    )
    max_uses: Annotated[int, Field(ge=1, le=MOST_USES)] | None = Field(
        None, description="Maximum number of uses over all generations. Default: no limit."
    )
    valid_until: date = Field(description="Last day of validity, until midnight UTC.")


class StandardUse(Schema):
    """A promotion under a change that follows this pattern."""

    stack: ObjectName = Field(description="Namespace of the stack.")
    change: ObjectName = Field(description="Name of the ChangeRequest.")
    promotion_uid: Uid = Field(alias="promotionUID", description="UID of the Promotion.")
    generation: int = Field(description="Generation of this object that the change followed.")
    at: Time = Field(description="Start time.")
    outcome: Literal["Running", "Succeeded", "Failed", "Unknown"] = Field(
        "Running",
        description="Result of the promotion and its watch period. Unknown: one of them has no result, or the "
        "promotion was deleted before it had one.",
    )


class StandardChangeStatus(Schema):
    """Current state. People write approvals; the operator writes everything else."""

    model_config = ConfigDict(json_schema_extra={"default": {"approvals": []}})

    observed_generation: int = Field(0, description="Generation of the spec that this status describes.")
    conditions: Conditions = ()
    plan_digest: Digest | None = Field(None, description="Digest of the spec, to which approvals are bound.")
    replanned: Replanned = None
    last_plan_digest: LastPlanDigest = None
    how_to_approve: Annotated[str, Field(max_length=2048)] | None = Field(
        None, description="The command that approves this standard change."
    )
    approvals: Annotated[tuple[Approval, ...], Field(max_length=LONGEST, json_schema_extra={"default": []})] = ()
    observed: SeenDecisions = Field((), description="When each decision was first seen, for the minutes of the CAB.")
    approved_spec: ApprovedSpec | None = Field(
        None, description="The last approved spec, as JSON. lockflight rule approve shows what has changed since."
    )
    missing_approvals: RoleCounts | None = Field(
        None, description="The roles that are asked now, with the number of approvals that each still lacks."
    )
    uncounted_approvals: UncountedDecisions | None = Field(None, description="Approvals that do not count, and why.")
    approvals_summary: Annotated[str, Field(max_length=256)] | None = Field(
        None, description="Approvals given and required, such as '1/2 cab'."
    )
    uses: Annotated[tuple[StandardUse, ...], Field(max_length=MOST_USES)] = Field(
        (), description="The latest 500 uses, oldest first. Failures of the version in force stay."
    )
    used: int = Field(0, description="Total number of uses.")
    in_force: InForce | None = None
    removed_approvals: RemovedApprovals | None = None
    uses_removed_until: Time | None = Field(None, description="Start of the latest use that has left uses.")

    @property
    def roles_asked(self) -> tuple[RoleCount, ...]:
        """The roles that are asked to approve, with the number of approvals that each lacks."""
        return self.missing_approvals or statuses.roles_missing(self.approvals_summary)


class StandardChange(Versioned):
    """A pre-approved type of change. In the operator's namespace, all stacks can use it."""

    api_version: Literal["lockflight.dev/v1alpha1"] = API_VERSION  # type: ignore[assignment]
    kind: Literal["StandardChange"] = "StandardChange"
    metadata: Meta
    spec: StandardChangeSpec
    status: StandardChangeStatus = StandardChangeStatus.model_construct()

    @staticmethod
    def _spec_in_force(approved: StandardChangeSpec, written: StandardChangeSpec, /) -> StandardChangeSpec:
        """Return the approved spec, but with an edit's earlier end, with which its owner suspends it at once."""
        return approved.with_fields(valid_until=min(approved.valid_until, written.valid_until))
