"""Works out the upstream environments of an environment: those that a release has to pass directly before it.

They are those in ``spec.promotesFrom``, or else those of the next lower tier. Where rules need approval, a new
environment must not change that path before somebody has approved it.
"""

from collections.abc import Sequence

from lockflight.api.common import Tier
from lockflight.api.environment import Environment


def upstream_environments(environment: Environment, stack: Sequence[Environment]) -> tuple[str, ...]:
    """Return the upstream environments in force. One that was added since the approval only counts after a new one."""
    declared, in_force = declared_upstream(environment, stack), environment.status.in_force
    approved = in_force.promotes_from if in_force and environment.spec.promotes_from is None else None
    if approved and (set(approved) <= set(declared) or set(approved) <= lower_at_approval(environment, stack)):
        return approved
    return declared


def lower_at_approval(environment: Environment, stack: Sequence[Environment]) -> set[str]:
    """Return the environments of lower tiers that were created before this one was approved."""
    status = environment.status
    sealed = status.in_force.approvals if status.in_force else ()
    approved_at = min((row.at for row in status.observed if row.index in sealed), default=None)
    if approved_at is None:
        return set()
    lower = (e.metadata for e in stack if Tier.LOCAL.rank < e.spec.tier.rank < environment.spec.tier.rank)
    return {each.name for each in lower if each.creation_timestamp and each.creation_timestamp <= approved_at}


def declared_upstream(environment: Environment, stack: Sequence[Environment]) -> tuple[str, ...]:
    """spec.promotesFrom, or the environments of the next lower tier in the stack, except Local."""
    if environment.spec.promotes_from is not None:
        return environment.spec.promotes_from
    lower_environments = [e for e in stack if Tier.LOCAL.rank < e.spec.tier.rank < environment.spec.tier.rank]
    nearest = max((e.spec.tier.rank for e in lower_environments), default=None)
    return tuple(sorted(e.metadata.name for e in lower_environments if e.spec.tier.rank == nearest))
