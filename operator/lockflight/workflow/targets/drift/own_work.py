"""Works out what Lockflight itself has done in a target, so that a drift check never reports it as somebody else's.

That includes what a failed promotion has left behind, and a deployment that begins in the middle of a check.
"""

import asyncio
from collections.abc import Sequence

from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.promotion import Action, Promotion
from lockflight.policy.history.running_revisions import is_complete
from lockflight.policy.history.target_status import installed_components, removal_has_begun, unfinished_replacements
from lockflight.policy.plans.hooks import is_hook
from lockflight.policy.plans.immutable import kind_and_name
from lockflight.policy.promotions.progress import start_order
from lockflight.policy.promotions.waves import promotion_in, promotions_at
from lockflight.policy.targets.deployers.handover import revisions_in_effect
from lockflight.policy.targets.drift.expected import ExpectedObject, HelmAction, expected_after, with_shared_objects
from lockflight.policy.targets.drift.manifest_comparison import affects_pods
from lockflight.ports.errors import RefusedError
from lockflight.workflow.releases.related_applications import running_targets
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index, target_value
from lockflight.workflow.targets.drift.live_objects import promotions_revising, read_application_revisions


def work_stamp(deps: Deps, environment: Environment, target: TargetStatus) -> str | None:
    """A text that changes whenever Lockflight changes the target; None while it is doing so.

    What was read from the target only counts if the stamp is the same before and after.
    """
    if deps.executions.is_reserved(target.namespace, target.application):
        return None
    # The status follows a deployment about a second later.
    place = (target.namespace, target.application, target.promotion_uid)
    if all((t.namespace, t.application, t.promotion_uid) != place for t in running_targets(deps, environment)):
        return None
    promotions = _started_promotions(deps, environment.in_cluster_of(target), target)
    if removal_has_begun(target, promotions, environment.metadata.name) or any(map(_is_interrupted, promotions)):
        return None
    last = [(p.metadata.uid, [(c.state, c.numbers) for c in p.status.components]) for p in promotions[-1:]]
    return f"{target.promotion_uid} {last} {[each.revision for each in target.revisions]}"


def _started_promotions(deps: Deps, environment: Environment, target: TargetStatus) -> Sequence[Promotion]:
    """The promotions that have begun to change the target, in that order."""
    meta = environment.metadata
    place = target_value(target.application, meta.name)
    # The first index lacks promotions whose Release was deleted.
    found = (
        *deps.store.by_index(Promotion, Index.PROMOTIONS_INTO_TARGET, meta.namespace, place),
        *promotions_revising(deps, meta.namespace, meta.name, (each.helm_release for each in target.revisions)),
    )
    own = list({p.metadata.uid: p for p in found if p.status.execution is not None}.values())
    return sorted((p for p in promotions_at(target.namespace, own) if _has_begun(p)), key=start_order)


def _has_begun(promotion: Promotion) -> bool:
    return promotion.spec.action is Action.REMOVE or any(c.numbers or c.replaced for c in promotion.status.components)


def _is_interrupted(promotion: Promotion) -> bool:
    """Whether the promotion is halfway through, as after a restart, and not merely waiting for an external step."""
    status = promotion.status
    is_executing = status.is_executing
    return is_executing and all(step.state != "Authorized" for step in status.steps)


async def read_expected(
    deps: Deps, environment: Environment, target: TargetStatus, promotion: Promotion
) -> tuple[ExpectedObject, ...]:
    """Return the objects that should be in the target, where ``promotion`` runs. Raises PortError.

    For example, revision 7 runs, and a later promotion failed halfway through revision 8. Each object may then look as
    in 7 or as in 8, and neither is drift.
    """
    promotion = promotion_in(environment, promotion)
    # A component's ``numbers`` are all Helm revisions that the promotion made; ``revision`` is the one that it left.
    components = [c for c in installed_components(promotion) if c.revision or c.numbers]
    started = _started_promotions(deps, environment, target)
    later = [p for p in started if start_order(p) > start_order(promotion)]
    # By Helm release: pairs of a revision and whether it was applied completely. ``histories`` is for the components of
    # ``promotion``, and ``added`` for those that only later promotions have.
    histories = {c.helm_release: [(c.revision, True)] for c in components}
    added: dict[str, list[tuple[int, bool]]] = {}
    if later or any(c.state != "Deployed" for c in components):
        revisions = await read_application_revisions(deps, environment, target.application, target.release)
        for component in components:
            name, first = component.helm_release, min(filter(None, (component.revision, *component.numbers)))
            own = (r for r in revisions if r.helm_release == name and r.revision >= first and r.promotion_uid)
            histories[name] = sorted((r.revision, is_complete(r)) for r in own) or [(first, True)]
        # A later release may have moved a Service into a new component, whose manifest for it is then no drift either.
        # The new component's other objects are not expected.
        for name in {c.helm_release for p in later for c in p.status.components} - histories.keys():
            own = (r for r in revisions_in_effect(revisions, name) if r.promotion_uid)
            added[name] = [(r.revision, is_complete(r)) for r in own]
    replaced = unfinished_replacements(started)
    expected: list[ExpectedObject] = []
    others: list[ExpectedObject] = []
    for name, history in {**histories, **added}.items():
        actions = await asyncio.gather(*(_read_action(deps, target.namespace, name, *each) for each in history))
        objects = expected_after(actions, target.namespace)
        present = (obj for obj in objects if kind_and_name(obj.manifests[0]) not in replaced.get(name, ()))
        (others if name in added else expected).extend(present)
    return with_shared_objects(expected, others, target.namespace)


async def _read_action(deps: Deps, namespace: str, helm_release: str, revision: int, completed: bool) -> HelmAction:  # noqa: FBT001
    recorded = await deps.helm.recorded(namespace, helm_release, revision)
    if recorded is None:
        msg = f"Helm's record is missing or unreadable: {helm_release} {revision} in {namespace}"
        raise RefusedError(msg)
    applied = [obj for obj in recorded.applied if affects_pods(obj)]
    hooks, objects = [obj for obj in applied if is_hook(obj)], [obj for obj in applied if not is_hook(obj)]
    return HelmAction(objects, hooks, recorded.uncertain_hooks, completed)
