"""Plans the removal of an application from an environment, even if it is already gone, for example with its namespace.

The operator never forgets such an application by itself: a lost namespace is more often an accident than a retirement.
"""

from collections.abc import Collection
from dataclasses import replace

from lockflight.api import reasons
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.next_steps import DELIVERY_TEAM
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.api.removals import RemovalOptions
from lockflight.policy.common.commands import remove_command
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.history.running_revisions import revisions_from_status
from lockflight.policy.plans.model import Advice, PlanProblem, Revision
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.targets.deployers.handover import revisions_in_effect
from lockflight.policy.targets.places import why_nothing_to_remove
from lockflight.workflow.history.passed_environments import current_targets, current_targets_and_copies
from lockflight.workflow.plans.planning import planned_removal
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index


def plan_removal(  # noqa: PLR0913
    deps: Deps,
    release: Release,
    environment: Environment,
    effective: EffectiveEnvironment,
    revisions: tuple[Revision, ...],
    options: RemovalOptions | None,
    used_by: Collection[str] = (),
) -> Planned | PlanProblem:
    """Plan the removal from Helm's storage or, if that has nothing, from the environment's status.

    ``used_by`` has the UIDs of the promotions that have started under the change. A plan that they carried out is kept.
    """
    is_of_copy = options is not None and bool(options.left_in)
    elsewhere = not is_of_copy and _is_in_other_cluster(deps, release, environment)
    planned = planned_removal(deps, release, environment, effective, revisions, options, in_other_cluster=elsewhere)
    application = release.spec.application
    has_nothing = isinstance(planned, PlanProblem) and planned.reason == reasons.NOTHING_TO_REMOVE
    if not has_nothing or why_nothing_to_remove(environment, application, options):
        return planned
    row = _shown(deps, environment, application)
    if row is None or any(revisions_in_effect(revisions, each.helm_release) for each in row.revisions):
        return planned
    if any(map(_uninstalls, (*filter(None, map(deps.store.promotion, used_by)), *_executing(deps, environment, row)))):
        return planned
    if options is not None and options.keep_running:
        needs_change = effective.spec.change_control is not None
        command = remove_command(release.metadata.namespace, application, effective.name, raises_change=needs_change)
        problem = f"nothing to hand over: {application} is no longer installed in {row.namespace}"
        advice = Advice(DELIVERY_TEAM, "record that", command)
        return PlanProblem.advising(reasons.RELEASE_NOT_DEPLOYED, problem, advice, final=True)
    recorded = revisions_from_status(row)
    shown = planned_removal(deps, release, environment, effective, recorded, options, in_other_cluster=elsewhere)
    if isinstance(shown, PlanProblem):
        return shown
    # Whoever approves that nothing is deleted does not approve deleting what a backup brings back.
    digest = canonical_digest({"gone": shown.plan.digest})
    removes = tuple(replace(each, is_gone=True) for each in shown.plan.removes)
    return replace(shown, plan=replace(shown.plan, digest=digest, removes=removes))


def _is_in_other_cluster(deps: Deps, release: Release, environment: Environment) -> bool:
    """Whether the release runs in another cluster of the environment, or did until its removal began.

    A removal names one release, but clusters run different ones during a pause, and after a failure.
    """
    if not environment.clusters:
        return False
    meta, application, name = environment.metadata, release.spec.application, release.metadata.name
    targets = current_targets(deps, deps.store.get(Environment, meta.namespace, meta.name) or environment)
    here = environment.target_namespace(application)
    if any(name in row.running_releases for row in targets if row.namespace != here):
        return True
    promotions = deps.store.promotions_into(meta.namespace, application, meta.name)
    removals = (each for each in promotions if (each.spec.action, each.spec.release_ref.name) == (Action.REMOVE, name))
    return any(len(each.status.waves) > 1 and each.status.execution and not each.status.has_ended for each in removals)


def _shown(deps: Deps, environment: Environment, application: str) -> TargetStatus | None:
    """Return the application's row in the environment's status, unless a removal has just ended there."""
    stored = deps.store.get(Environment, environment.metadata.namespace, environment.metadata.name)
    targets, copies = current_targets_and_copies(deps, stored or environment)
    place = application, environment.target_namespace(application)
    return next((row for row in (*targets, *copies) if (row.application, row.namespace) == place), None)


def _executing(deps: Deps, environment: Environment, row: TargetStatus) -> list[Promotion]:
    meta = environment.metadata
    executing = deps.store.by_index(Promotion, Index.EXECUTING_IN, meta.namespace, meta.name)
    return [each for each in executing if each.application == row.application]


def _uninstalls(promotion: Promotion) -> bool:
    plan = promotion.status.plan
    return plan is not None and any(not each.gone for each in plan.removes)
