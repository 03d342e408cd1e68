"""Finds the fields that others have added to live objects and that a promotion would remove, for its approvers.

An example is an environment variable that somebody has set with ``kubectl edit``.
"""

from datetime import timedelta
from typing import Final

from lockflight.api.environment import Environment, EnvironmentSpec
from lockflight.api.environment_rules import DriftMode
from lockflight.api.removals import MAX_DETAIL, MAX_NAME, Effect, Removal
from lockflight.policy.common.pointers import to_pointer
from lockflight.policy.history.running_revisions import running_revisions
from lockflight.policy.plans.data_objects import object_name
from lockflight.policy.plans.model import Revision
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.rules.tightening import drift_mode
from lockflight.ports.errors import PortError
from lockflight.workflow.plans.recorded import objects_of
from lockflight.workflow.plans.writers import read_removed_fields
from lockflight.workflow.runtime.caches import Planned, RemovalCheck
from lockflight.workflow.runtime.deps import Deps

_CACHE_FOR: Final = timedelta(seconds=30)
_MAX_NAMED: Final = 8


async def find_removed_fields(
    deps: Deps,
    environment: Environment,
    spec: EnvironmentSpec,
    application: str,
    planned: Planned,
    revisions: tuple[Revision, ...],
) -> tuple[Removal, ...]:
    """Return an entry for each object that loses fields. Nothing is read if the last drift check found nothing."""
    drift = environment.drift_of(application)
    digest = (drift.digest if drift is not None else None) or ""
    if not digest and drift_mode(spec) is not DriftMode.OFF:
        return ()
    names, target = {each.helm_release for each in planned.plan.components}, planned.plan.namespace
    deployed = tuple(each for each in running_revisions(revisions) if each.helm_release in names)
    last, now = planned.field_checks.get(digest), deps.clock.now()
    if last is not None and last.revisions == deployed and last.until is not None and now < last.until:
        return last.removals
    removals = []
    try:
        for revision in deployed:
            objects = await objects_of(deps, target, revision)
            for live, paths in await read_removed_fields(deps, target, spec, objects, revisions):
                detail = join_names(map(to_pointer, paths), _MAX_NAMED)[:MAX_DETAIL]
                name = object_name(live, target)[:MAX_NAME]
                removals.append(Removal(object=name, effect=Effect.FIELDS_REMOVED, detail=detail))
    except PortError:
        # The gates report a target that cannot be read.
        return last.removals if last is not None else ()
    planned.field_checks.clear()
    planned.field_checks[digest] = RemovalCheck(deployed, tuple(removals), now + _CACHE_FOR)
    return tuple(removals)
