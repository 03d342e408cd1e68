"""Finds the fixes that a change would undo, and the Helm values that it would lose, for its status.

For example, production runs the hotfix 1.2.1, and the change deploys a 1.3.0 that lacks it. Approvers have to see that
loss, and accept it.
"""

from collections.abc import Sequence
from dataclasses import replace

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.fixes import MAX_UNDONE_TEXT, UndoneFix
from lockflight.api.obstacles import ClosedGate
from lockflight.api.promotion import ChangeRef, Promotion
from lockflight.api.release import Release
from lockflight.policy.changes.bulk import BulkTarget, bulk_targets, part_for_stack
from lockflight.policy.common.request import Request
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.plans.values.lost_model import LostValues
from lockflight.policy.promotions.gate_input import PartialInput, with_objects
from lockflight.policy.promotions.progress import has_left_changes
from lockflight.policy.releases.fixes.acceptance import JudgedValues, judged_values, undone_fixes
from lockflight.policy.releases.fixes.undone_text import describe_values, how_to_accept
from lockflight.policy.releases.versions import runs_higher_version, version_order
from lockflight.workflow.gates import gatherer
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.plans.lost_values import find_lost_values
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index


async def with_undone_fixes(deps: Deps, change: ChangeRequest) -> ChangeRequest:
    """Add ``status.undoes`` to a change that has its current plans. It is kept after a deployment. Raises PortError."""
    meta, spec, status = change.metadata, change.spec, change.status
    if spec.removes:
        return change
    # A bulk change names its environments as STACK/ENVIRONMENT by now.
    environments = tuple(dict.fromkeys(name.rpartition("/")[2] for name in spec.environments))
    stored = change.with_fields(spec=spec.with_fields(environments=environments))
    own = (
        BulkTarget(meta.namespace, spec.release, name) for name in environments if spec.release and not spec.releases
    )
    undone: list[UndoneFix] = []
    obstacles: list[ClosedGate] = []
    for target in (*own, *bulk_targets(stored)):
        name = target.name if spec.releases else target.environment
        begun = _undone_by_use(deps, change, name)
        undone += await _undone_in(deps, stored, target) if begun is None else begun
        values = await _lost_in(deps, stored, target) if begun is None else ()
        # Obstacles are not divided by stack, so a bulk change has none.
        undone += (each.row for each in values if spec.releases or each.row.roles or not each.stops)
        stopping = (each for each in values if each.stops and not spec.releases)
        obstacles += (_as_obstacle(change, each) for each in stopping)
    # Blocking entries come first, so that they stay if the list is cut.
    listed = tuple(sorted(undone, key=lambda each: not each.blocks))
    status = status.with_fields(undoes=listed or None, how_to_accept_loss=how_to_accept(change, listed))
    return change.with_fields(status=status.with_fields(obstacles=tuple(obstacles)))


def _as_obstacle(change: ChangeRequest, values: JudgedValues) -> ClosedGate:
    message = describe_values([values.lost], change)[:MAX_UNDONE_TEXT]
    environment = values.row.environment
    return ClosedGate(environment=environment, gate=reasons.BINDING, reason=values.lost.reason, message=message)


def _undone_by_use(deps: Deps, change: ChangeRequest, name: str) -> Sequence[UndoneFix] | None:
    """Return the fixes that the change's deployment there has undone; None if it has not deployed, or may retry."""
    uses = [use for use in change.status.used_by if use.environment == name]
    deployments = [use for use in uses if not use.rollback] or uses
    promotion = deps.store.promotion(deployments[-1].promotion_uid) if uses else None
    is_over = any(use.finished or use.rollback for use in uses)
    if promotion is None or promotion.status.authorization is None:
        return [each for each in change.status.undoes or () if each.environment == name] if is_over else None
    return promotion.status.authorization.undoes or () if is_over or has_left_changes(promotion) else None


async def _undone_in(deps: Deps, change: ChangeRequest, target: BulkTarget) -> Sequence[UndoneFix]:
    environment = deps.store.get(Environment, target.stack, target.environment)
    if environment is None or not any(each.can_be_undone for each in environment.status.fixes or ()):
        return ()
    s = await _gate_input(deps, change, target)
    if s.release is None or s.change is None:
        return ()
    runs = [version_order(each.version) for each in environment.parts_of(s.release.spec.application)]
    own = version_order(s.release.spec.version)
    was_there = s.release.status.earlier_passages or any(
        each.name == target.environment for each in s.release.status.environments
    )
    if any(each > own for each in runs) and not was_there:
        # It was overtaken, and will undo nothing.
        return ()
    return undone_fixes(s, deps.clock.now())


async def _gate_input(deps: Deps, change: ChangeRequest, target: BulkTarget) -> PartialInput:
    reference = ChangeRef(name=change.metadata.name, namespace=change.metadata.namespace)
    request = replace(Request.under(change, target.release, target.environment), stack=target.stack, change=reference)
    # The store does not have the new plan of the change yet.
    part = part_for_stack(change, target.stack)
    return with_objects(await gatherer.input_without_helm(deps, request), changes=(part,) if part else ())


async def _lost_in(deps: Deps, change: ChangeRequest, target: BulkTarget) -> Sequence[JudgedValues]:
    """Return the values lost in the target, and in earlier environments that have no approvers to accept a loss."""
    release = deps.store.get(Release, target.stack, target.release)
    environment = deps.store.get(Environment, target.stack, target.environment)
    if release is None or environment is None or not change.is_open:
        return ()
    promotions = deps.store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, target.stack, target.release)
    waiting = [each for each in promotions if not each.status.has_ended]
    rolls_back = any(each.rolls_back and each.spec.environment_ref.name == target.environment for each in waiting)
    if rolls_back or runs_higher_version(environment, release):
        return ()
    found = {"": await _lost_values(deps, release, environment)}
    for promotion in (each for each in waiting if any(g.reason in reasons.LOST_VALUES for g in each.status.gates)):
        other = deps.store.get(Environment, target.stack, promotion.spec.environment_ref.name)
        if other is not None and effective_environment(deps, other).spec.change_control is None:
            found[other.metadata.name] = [each for each in await _lost_values(deps, release, other) if each.name]
    if not any(found.values()):
        return ()
    s, now = await _gate_input(deps, change, target), deps.clock.now()
    return [each for upstream, lost in found.items() for each in judged_values(s, lost, now, upstream)]


async def _lost_values(deps: Deps, release: Release, environment: Environment) -> Sequence[LostValues]:
    """Return the values that the release would lose there. An unreadable source is reported by the plan instead."""
    effective = effective_environment(deps, environment)
    found = await find_lost_values(deps, release, environment, effective, may_read_secrets=gatherer.secrets_allowed)
    return () if isinstance(found, PlanProblem) else found
