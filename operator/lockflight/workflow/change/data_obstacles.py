"""Tell a new release that it would delete data in an environment, long before it gets there."""

from typing import Final

from lockflight.api import reasons
from lockflight.api.environment import Environment
from lockflight.api.promotion import Action
from lockflight.api.release import Obstacle, Release
from lockflight.policy.changes.removals import describe_refusal
from lockflight.policy.terms.plan import PlanProblem
from lockflight.policy.terms.versions import version_order
from lockflight.workflow.change.assess import read_revisions
from lockflight.workflow.plans.removals import find_removals
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.status import truncate

_MAX_MESSAGE: Final = 1024


async def data_obstacles(deps: Deps, release: Release, environment: Environment, planned: Planned) -> list[Obstacle]:
    """What gate Binding will say in one cluster, if a lower version runs there. Nothing if that cannot be read."""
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
    return [Obstacle(environments=(name,), gate=reasons.BINDING, message=truncate(refusal, _MAX_MESSAGE), waits=True)]
