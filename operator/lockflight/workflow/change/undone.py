"""The fixes that a change would undo, for its status."""

from collections.abc import Sequence
from dataclasses import replace

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Ref
from lockflight.api.environment import Environment
from lockflight.api.fixes import MAX_UNDONE, UndoneFix
from lockflight.api.promotion import ChangeRef
from lockflight.policy.changes.bulk import BulkTarget, bulk_targets, part_for_stack
from lockflight.policy.changes.fixes.acceptance import undone_fixes
from lockflight.policy.terms.progress import has_left_changes
from lockflight.policy.terms.undone_text import how_to_accept
from lockflight.policy.terms.versions import version_order
from lockflight.workflow.change.authorized import hypothetical_promotion
from lockflight.workflow.gather import gatherer
from lockflight.workflow.runtime.deps import Deps


async def with_undone_fixes(deps: Deps, change: ChangeRequest) -> ChangeRequest:
    """The change, which has its current plans, with what it undoes. That is kept once it was used. Raises PortError."""
    meta, spec, status = change.metadata, change.spec, change.status
    if spec.removes or (spec.releases and meta.namespace != deps.options.root_namespace):
        return change
    # A bulk change names its environments as STACK/ENVIRONMENT by now.
    environments = tuple(dict.fromkeys(name.rpartition("/")[2] for name in spec.environments))
    stored = change.with_fields(spec=spec.with_fields(environments=environments))
    own = (
        BulkTarget(meta.namespace, spec.release, name) for name in environments if spec.release and not spec.releases
    )
    undone: list[UndoneFix] = []
    for target in (*own, *bulk_targets(stored)):
        name = target.name if spec.releases else target.environment
        begun = _undone_by_use(deps, change, name)
        undone += await _undone_in(deps, stored, target) if begun is None else begun
    # What holds it back is never cut off for what does not.
    listed = tuple(sorted(undone, key=lambda each: not each.blocks))[:MAX_UNDONE]
    status = status.with_fields(undoes=listed or None, how_to_accept_loss=how_to_accept(change, listed))
    return change.with_fields(status=status)


def _undone_by_use(deps: Deps, change: ChangeRequest, name: str) -> Sequence[UndoneFix] | None:
    """What its deployment to that environment has undone; None if it has none, or may try again."""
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
    promotion = hypothetical_promotion(change, Ref(name=target.release), target.environment)
    reference = ChangeRef(name=change.metadata.name, namespace=change.metadata.namespace)
    promotion = promotion.with_fields(
        metadata=promotion.metadata.with_fields(namespace=target.stack),
        spec=promotion.spec.with_fields(change_request_ref=reference),
    )
    s = await gatherer.snapshot_without_helm(deps, promotion)
    if s.release is None or (part := part_for_stack(change, target.stack)) is None:
        return ()
    runs = [version_order(each.version) for each in environment.targets_of(s.release.spec.application)]
    own = version_order(s.release.spec.version)
    was_there = s.release.status.earlier_passages or any(
        each.name == target.environment for each in s.release.status.environments
    )
    if any(each > own for each in runs) and not was_there:
        # It was overtaken, and will undo nothing.
        return ()
    # The store does not have the new plan of the change yet.
    return undone_fixes(replace(s, changes=(part,)), deps.clock.now())
