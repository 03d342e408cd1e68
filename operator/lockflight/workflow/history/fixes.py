"""Computes which fixes run in a production environment, and warns a release early that it would undo one.

For example, after the hotfix 1.2.1, a 1.3.0 that was built without it will be held back by gate Version. The
environment's ``status.fixes`` remembers the fixes, and the release's ``status.obstacles`` has the warning.
"""

from collections.abc import Iterator, Mapping, Sequence

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.fixes import MAX_UNDONE_TEXT, ApplicationFixes, UndoneFix
from lockflight.api.promotion import Promotion
from lockflight.api.release import Obstacle, Release
from lockflight.policy.history.history import History
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.promotions.progress import is_backed_out
from lockflight.policy.releases.fixes.acceptance import judge_losses
from lockflight.policy.releases.fixes.record import Production, losses_shown
from lockflight.policy.releases.fixes.undone_text import describe_blocking
from lockflight.policy.releases.services import service_of
from lockflight.policy.releases.versions import version_order
from lockflight.ports.errors import PortError
from lockflight.workflow.audit.release_record import recorded_in_target, recorded_promotions
from lockflight.workflow.gates.stored_input import with_former_names
from lockflight.workflow.plans.value_layers import open_changes_of
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index


async def current_fixes(
    deps: Deps, environment: Environment, effective: EffectiveEnvironment, targets: Sequence[TargetStatus]
) -> tuple[ApplicationFixes, ...] | None:
    """``status.fixes`` of an environment whose current ``targets`` are these."""
    if effective.spec.tier is not Tier.PRODUCTION:
        return None
    records = {each.application: each for each in environment.status.fixes or ()}
    parts = (part for row in targets for part in row.parts)
    running = {each.application: each for each in sorted(parts, key=lambda each: version_order(each.version))}
    with deps.store.without_tracking():
        meta = environment.metadata
        promotions = deps.store.by_index(Promotion, Index.PROMOTIONS_INTO, meta.namespace, meta.name)
    backed_out = {each.application for each in promotions if is_backed_out(each)}
    for application in sorted({*records, *running, *backed_out}):
        target = running.get(application)
        try:
            production = await _production(deps, environment, effective, application, target)
        except PortError:
            # Keep the old record. One that was updated without the audit trail would lose the trail's facts for good.
            continue
        record = production.record()
        if target is not None and not production.is_deploying:
            record = production.with_running(record, target.release, target.version)
        if record is not None:
            records[application] = production.trimmed(record)
    renamed = {former for name in running if name in records for former in service_of(environment, name).ran_as}
    kept = (
        each
        for name, each in sorted(records.items())
        if name in running or (each.can_be_undone and name not in renamed)
    )
    return tuple(sorted(kept, key=lambda each: each.application not in running)) or None


async def _production(
    deps: Deps, environment: Environment, effective: EffectiveEnvironment, application: str, target: TargetStatus | None
) -> Production:
    store, stack, name = deps.store, environment.metadata.namespace, environment.metadata.name
    # The environment follows its promotions anyway, and the spec of a release never changes.
    with store.without_tracking():
        promotions = store.promotions_into(stack, application, name)
        releases = store.siblings(stack, application)
        release = releases.get(target.release) if target else None
        if release is not None:
            promotions, releases = with_former_names(deps, environment, release, promotions)
    service = service_of(environment, release or application)
    recorded = (
        recorded_in_target(deps, environment, release)
        if release
        else recorded_promotions(deps, environment, application)
    )
    return Production(
        environment=environment,
        rules=effective.spec,
        service=service,
        history=History(environment, promotions, releases, recorded=await recorded),
    )


def fix_obstacles(
    deps: Deps,
    release: Release,
    environments: Mapping[str, Environment],
    effective_environments: Mapping[str, EffectiveEnvironment],
) -> Iterator[Obstacle]:
    """Yield an obstacle for each production environment where the release would undo a fix or a rollback."""
    for name, environment in environments.items():
        effective = effective_environments[name]
        if not any(each.can_be_undone for each in environment.status.fixes or ()):
            continue
        with deps.store.without_tracking():
            _, releases = with_former_names(deps, environment, release, ())
        losses = losses_shown(release, releases, environment, effective.spec)
        undone = judge_losses(losses, release.metadata.name, effective, {})
        # Only its change tells whether a rollback holds it back.
        if not any(each.blocks for each in undone) and not _has_taken_back(environment, release):
            continue
        change, judged = _judged_by_change(deps, release, name)
        undone = judged if any(not each.is_rollback for each in judged) else (*undone, *judged)
        if message := describe_blocking(release, undone, change)[:MAX_UNDONE_TEXT]:
            waits = not any(each.refused for each in undone)
            yield Obstacle(environments=(name,), gate=reasons.VERSION, message=message, waits=waits or None)


def _has_taken_back(environment: Environment, release: Release) -> bool:
    names = service_of(environment, release).names
    return any(each.taken_back for each in environment.status.fixes or () if each.application in names)


def _judged_by_change(
    deps: Deps, release: Release, environment: str
) -> tuple[ChangeRequest | None, tuple[UndoneFix, ...]]:
    """The open change that deploys the release there, and what its status says that it undoes."""
    places = (environment, f"{release.metadata.namespace}/{environment}")
    for change in open_changes_of(deps, release):
        if environment in change.spec.environments:
            undone = (each for each in change.status.undoes or () if each.environment in places)
            return change, tuple(each for each in undone if each.reason is None)
    return None, ()
