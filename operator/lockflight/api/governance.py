"""Approvals of rule objects: who must approve, the list of decisions, and its status."""

from typing import Annotated, Protocol

from pydantic import ConfigDict, Field

from lockflight.api.ballots import (
    MAX_ROLES,
    LastPlanDigest,
    Replanned,
    RoleCounts,
    UncountedDecisions,
)
from lockflight.api.change_records import SeenDecisions
from lockflight.api.changerequest import Approval
from lockflight.api.common import Digest, RoleCount, Schema, Time, keyed
from lockflight.api.in_force import InForce
from lockflight.formats import statuses

LONGEST = 128
"""Maximum entries in the approvals of a rule object."""
MAX_EARLIER_GOVERNANCE = 8
MAX_GOVERNING_ROLES = 8


class Governance(Schema):
    """Who must approve the rules of an environment before they take effect."""

    approvals: Annotated[
        tuple[RoleCount, ...],
        Field(
            min_length=1,
            max_length=MAX_GOVERNING_ROLES,
            json_schema_extra=keyed("role"),
            description="Approvals required for the environment, its baseline, its calendar and every edited freeze.",
        ),
    ]


class RequiredApprovals(Schema):
    """Who must approve a rule object: the roles of all environments to which it applies."""

    approvals: Annotated[
        tuple[RoleCount, ...],
        Field(min_length=1, max_length=MAX_ROLES, json_schema_extra=keyed("role"), description="The roles."),
    ]
    unlisted: int | None = Field(None, description="How many more roles must approve than fit into approvals.")


ApprovedSpec = Annotated[str, Field(max_length=262_144)]
"""A spec as JSON text, because a merge patch cannot remove fields from an object."""


class RemovedApprovals(Schema):
    """Decisions on replaced versions that have left approvals to make room. The audit trail has them."""

    count: int = Field(description="How many have left.")
    until: Time = Field(description="When the latest of them was first seen.")
    kept: Annotated[tuple[int, ...], Field(max_length=LONGEST)] = Field(
        (),
        description="The index that audit records give to each of the first entries of approvals. For a later entry, "
        "it is its own index plus count.",
    )


class _HasApprovals(Protocol):
    @property
    def approvals(self) -> tuple[Approval, ...]: ...
    @property
    def removed_approvals(self) -> RemovedApprovals | None: ...


def approval_numbers(status: _HasApprovals) -> tuple[int, ...]:
    """For each entry of ``approvals``: its place among all decisions on the rule, which never changes."""
    removed = status.removed_approvals
    kept, count = (removed.kept, removed.count) if removed else ((), 0)
    return tuple(kept[index] if index < len(kept) else index + count for index in range(len(status.approvals)))


class RuleStatus(Schema):
    """Approvals of a rule object. People write approvals; the operator writes everything else."""

    model_config = ConfigDict(json_schema_extra={"default": {"approvals": []}})

    approvals: Annotated[tuple[Approval, ...], Field(max_length=LONGEST, json_schema_extra={"default": []})] = Field(
        (), description="Decisions of people about this rule."
    )
    observed: SeenDecisions = Field((), description="When each decision was first seen, for the minutes of the CAB.")
    plan_digest: Digest | None = Field(None, description="Digest of the current rule, to which approvals are bound.")
    missing_approvals: RoleCounts | None = Field(
        None, description="The roles that are asked now, with the number of approvals that each still lacks."
    )
    uncounted_approvals: UncountedDecisions | None = Field(None, description="Approvals that do not count, and why.")
    approvals_summary: Annotated[str, Field(max_length=256)] | None = Field(
        None, description="Approvals given and required, such as '1/2 cab'."
    )
    replanned: Replanned = None
    last_plan_digest: LastPlanDigest = None
    how_to_approve: Annotated[str, Field(max_length=2048)] | None = Field(
        None, description="The command that approves this rule."
    )
    approved_spec: ApprovedSpec | None = Field(
        None, description="The last approved spec, as JSON. lockflight rule approve shows what has changed since."
    )
    governance: RequiredApprovals | None = Field(
        None,
        description="Who must approve it. For a baseline, the governance in effect, which also approves its own "
        "change and removal.",
    )
    in_force: InForce | None = None
    removed_approvals: RemovedApprovals | None = None

    @property
    def roles_asked(self) -> tuple[RoleCount, ...]:
        """The roles that are asked to approve, with the number of approvals that each lacks."""
        return self.missing_approvals or statuses.roles_missing(self.approvals_summary)


def is_edit_rejected(status: RuleStatus, generation: int) -> bool:
    """Whether somebody in a role that governs the rule has rejected this version. It then stops nothing anymore."""
    roles = {need.role for need in status.governance.approvals} if status.governance else set()
    return any(each.rejects(generation, status.plan_digest) and each.role in roles for each in status.approvals)
