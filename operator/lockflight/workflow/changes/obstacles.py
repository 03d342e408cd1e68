"""Finds the gates that would stay closed after an emergency change is approved, for ``status.obstacles``.

In an incident, people should learn of a freeze, drift, or a missing ConfigMap at once, not one after the other.
"""

from collections.abc import Iterable
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.change_records import Bypass
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.obstacles import ClosedGate
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.policy.changes.risk import used_environments
from lockflight.policy.common.request import Request
from lockflight.policy.gates.in_advance.obstacles import closed_after_approval
from lockflight.policy.promotions.gate_input import with_objects
from lockflight.policy.releases.versions import runs_higher_version
from lockflight.policy.rules.tightening import emergency_terms
from lockflight.ports.errors import PortError
from lockflight.workflow.gates import gatherer
from lockflight.workflow.gates.stored_input import candidate_changes
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index

RECHECK_INTERVAL: Final = timedelta(minutes=1)
"""No event tells a change about drift, a lock of Helm, a ConfigMap, or the start of a freeze."""


async def set_obstacles(deps: Deps, change: ChangeRequest) -> tuple[ChangeRequest, datetime | None]:
    """The change with ``status.obstacles`` and ``status.maySkip``, and when to check again.

    An emergency has all of its closed gates, until it begins, and again while another attempt waits. Other changes
    keep those that ``with_undone_fixes`` has found for their values.
    """
    release = deps.store.get(Release, change.metadata.namespace, change.spec.release) if change.is_emergency else None
    ended = change.status.is_over
    names = _still_to_start(deps, change, release) if release is not None and not ended else []
    if release is None or not names:
        of_values = () if ended or change.is_emergency else change.status.obstacles
        status = change.status.with_fields(obstacles=of_values, may_skip=None)
        return change.with_fields(status=status), deps.clock.now() + RECHECK_INTERVAL if of_values else None
    obstacles, may_skip = list[ClosedGate](), set[Bypass]()
    for name in names:
        closed, skippable = await _after_approval(deps, change, release, name)
        obstacles += closed
        may_skip.update(skippable)
    in_order = tuple(gate for gate in Bypass if gate in may_skip)
    status = change.status.with_fields(obstacles=tuple(obstacles), may_skip=in_order or None)
    return change.with_fields(status=status), deps.clock.now() + RECHECK_INTERVAL


def _still_to_start(deps: Deps, change: ChangeRequest, release: Release) -> list[str]:
    """Return the environments in which the change has not begun, or a promotion waits after a failed attempt."""
    used, finished = used_environments(change), {use.environment for use in change.status.used_by if use.finished}
    return [
        name
        for name in change.spec.environments
        if name not in used or (name not in finished and _waiting_promotion(deps, change, release, name))
    ]


async def _after_approval(
    deps: Deps, change: ChangeRequest, release: Release, name: str
) -> tuple[Iterable[ClosedGate], Iterable[Bypass]]:
    """The gates of one environment that stay closed, and those that its rules let an emergency skip."""
    environment = deps.store.get(Environment, change.metadata.namespace, name)
    if environment is None:
        # The change reports that as a problem of its plan.
        return (), ()
    try:
        s = (await gatherer.gather_cached(deps, _request(deps, change, release, environment))).gate_input
    except PortError as error:
        message = f"the gates cannot be evaluated: {error}"[:1024]
        closed = ClosedGate(environment=name, gate=reasons.BINDING, reason=reasons.CANNOT_EVALUATE, message=message)
        return (closed,), change.status.may_skip or ()
    # The store does not have the new plan of the change yet.
    clusters = tuple(with_objects(each, changes=(change,)) for each in s.other_clusters)
    terms = emergency_terms(s.effective.spec.change_control) if s.effective else None
    planned = with_objects(replace(s, other_clusters=clusters), changes=(change,))
    return closed_after_approval(planned, deps.clock.now()), terms.bypass if terms else ()


def _waiting_promotion(deps: Deps, change: ChangeRequest, release: Release, name: str) -> Promotion | None:
    """The promotion to that environment that waits for the change."""
    stack = change.metadata.namespace
    for promotion in deps.store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, stack, release.metadata.name):
        waits = not promotion.status.has_ended and promotion.status.execution is None
        if (waits and promotion.spec.environment_ref.name == name) and any(
            each.metadata.uid == change.metadata.uid for each in candidate_changes(deps, Request.of(promotion))
        ):
            return promotion
    return None


def _request(deps: Deps, change: ChangeRequest, release: Release, environment: Environment) -> Request:
    """Return the request of the promotion that waits for the change, or else the one that the change would make."""
    name = environment.metadata.name
    if (waiting := _waiting_promotion(deps, change, release, name)) is not None:
        return Request.of(waiting)
    request = Request.under(change, release.metadata.name, name)
    if runs_higher_version(environment, release) and not change.spec.removes:
        return replace(request, action=Action.ROLLBACK)
    return request
