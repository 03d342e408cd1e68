"""Warns a new Release early that it would take something away from what runs, such as values or stored data.

The warnings are the condition KeepsWhatRuns and entries in ``status.obstacles``, which predict what gate Binding will
say.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from lockflight.api import reasons
from lockflight.api.common import condition, find, merge, shortened
from lockflight.api.environment import Environment
from lockflight.api.fixes import MAX_UNDONE_TEXT
from lockflight.api.migrations import FailedMigration
from lockflight.api.promotion import Action
from lockflight.api.release import Obstacle, Release, ReleaseStatus
from lockflight.policy.changes.removal_text import describe_refusal
from lockflight.policy.history.migrations import fix_base
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.releases.fixes.losses import describe_losses
from lockflight.policy.releases.fixes.undone_text import describe_values
from lockflight.policy.releases.versions import runs_higher_version, version_order
from lockflight.workflow.changes.assess import read_revisions
from lockflight.workflow.gates.gatherer import secrets_allowed
from lockflight.workflow.plans.lost_values import find_lost_values
from lockflight.workflow.plans.removals import find_removals
from lockflight.workflow.plans.value_layers import as_accepted, open_changes_of
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.status import warn_if_new

_MAX_MESSAGE: Final = 2048


async def value_obstacles(
    deps: Deps,
    release: Release,
    environments: Mapping[str, Environment],
    effective_environments: Mapping[str, EffectiveEnvironment],
) -> tuple[Obstacle, ...]:
    """What gate Binding will say about values where the release has yet to go."""
    arrived, obstacles = {each.name for each in release.status.environments}, []
    for name, effective in sorted(effective_environments.items()):
        if name in arrived or effective.spec.retired or runs_higher_version(environments[name], release):
            continue
        found = await find_lost_values(deps, release, environments[name], effective, may_read_secrets=secrets_allowed)
        # The promotion and the change report a source that cannot be read.
        for lost in () if isinstance(found, PlanProblem) else as_accepted(deps, release, name, found):
            is_urgent = any(each.is_emergency for each in open_changes_of(deps, release))
            if lost.stops(is_emergency=is_urgent) and not lost.accepted_by:
                message = shortened(describe_values([lost], None), MAX_UNDONE_TEXT)
                obstacles.append(Obstacle(environments=(name,), gate=reasons.BINDING, message=message, waits=True))
    return tuple(obstacles)


def with_losses(
    deps: Deps, release: Release, effective_environments: Mapping[str, EffectiveEnvironment], *, is_moving: bool
) -> ReleaseStatus:
    """Return the status with the condition if there is a loss. A release that is not moving gets no new one."""
    status, previous = release.status, find(release.status.conditions, reasons.KEEPS_WHAT_RUNS)
    if release.spec.adopts or not (is_moving or previous):
        return status
    # Specs are immutable, so the other releases need not wake this one.
    with deps.store.without_tracking():
        losses = describe_losses(
            release, dict(_replaced_by(deps, release)), effective_environments, is_urgent=status.route is not None
        )
    if not losses:
        return status.with_fields(conditions=tuple(each for each in status.conditions if each is not previous))
    warning = condition(
        reasons.KEEPS_WHAT_RUNS,
        status=False,
        reason=reasons.LOSSES_FOUND,
        message="; ".join(losses)[:_MAX_MESSAGE],
        generation=release.metadata.generation,
        now=deps.clock.now(),
    )
    return status.with_fields(conditions=merge(status.conditions, [warning]))


def warn_of_losses(deps: Deps, before: Release, after: Release) -> None:
    """Emit an event when the condition appears, or names something else."""
    old, new = (find(each.status.conditions, reasons.KEEPS_WHAT_RUNS) for each in (before, after))
    if new is not None:
        warn_if_new(deps, after, old, new)


def _replaced_by(deps: Deps, release: Release) -> Iterator[tuple[str, Release]]:
    """Yield each environment where the release may still go, with the release that it would replace there."""
    stack, own = release.metadata.namespace, version_order(release.spec.version)
    has_been_in = {each.name for each in release.status.environments}
    # The environment's status says so later, and that does not wake the release.
    runs_in = {each.name for each in release.status.environments if each.running_since is not None}
    for environment in deps.store.list(Environment, stack):
        name = environment.metadata.name
        if name in runs_in:
            continue
        may_displace = release.status.route is not None and name not in has_been_in
        base = fix_base(environment, release.spec.application)
        for row in [base] if isinstance(base, FailedMigration) else environment.parts_of(release.spec.application):
            other = deps.store.get(Release, stack, row.release) if row.release != release.metadata.name else None
            if other is not None and (may_displace or version_order(other.spec.version) <= own):
                yield name, other


# Tell a new release that it would delete data in an environment, long before it gets there.


_MAX_DATA_MESSAGE: Final = 1024


async def data_obstacles(deps: Deps, release: Release, environment: Environment, planned: Planned) -> list[Obstacle]:
    """Return an obstacle if the release would delete data of the lower version that runs in one cluster."""
    name, running = environment.metadata.name, environment.target_of(release.spec.application)
    if running is None or version_order(running.version) >= version_order(release.spec.version):
        return []
    # Otherwise every promotion there would reconcile all releases of the application.
    with deps.store.without_tracking():
        revisions = await read_revisions(deps, release, name, planned.plan.namespace)
        if isinstance(revisions, PlanProblem):
            return []
        removals = await find_removals(deps, release, planned, revisions, Action.DEPLOY, fresh=False)
    if isinstance(removals, PlanProblem) or not (refusal := describe_refusal(removals)):
        return []
    return [
        Obstacle(environments=(name,), gate=reasons.BINDING, message=shortened(refusal, _MAX_DATA_MESSAGE), waits=True)
    ]
