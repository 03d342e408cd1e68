"""Predicts the route to production that a release will have once its change is raised and approved.

For example, a hotfix without a change still waits for a train, but the forecast should show its faster way. So these
functions add a made-up change to a copy of the gates' input ``s``. Use them for forecasts and advice, never to decide.
"""

from dataclasses import replace
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest, HotfixClaim
from lockflight.api.common import CREATOR_ANNOTATION, Meta, condition, find
from lockflight.api.release import Release, ReleaseType
from lockflight.policy.changes.approval_reasons import is_beyond_its_pattern
from lockflight.policy.changes.drafting import draft_change
from lockflight.policy.promotions.gate_input import Assumption, PartialInput, with_objects
from lockflight.policy.releases.routes.route import route_of

NEW_CHANGE: Final = "new-change"
"""The name of a change that does not exist yet."""
SOMEBODY: Final = "somebody"


def is_built_for_a_route(release: Release) -> bool:
    """Return whether its type says that it is meant for what production runs, and not for a train."""
    return release.spec.type in (ReleaseType.HOTFIX, ReleaseType.CONFIG)


def may_take_a_route(release: Release) -> bool:
    """Return whether it is built for a route, or a change has asked for one."""
    return is_built_for_a_route(release) or release.status.route is not None


def destination_name(s: PartialInput) -> str | None:
    """Return the production environment for which a change should ask for a route."""
    return min(
        [each.effective.name for each in s.objects.destinations] or s.objects.production_environments, default=None
    )


def expected_change(
    release: Release, environment: str, at: datetime, *, first: bool = False, irreversible: bool = False
) -> ChangeRequest:
    """Return the normal change that somebody would raise at ``at``."""
    spec = draft_change(release, environment, None, first=first, irreversible=irreversible, pattern=None)
    if release.spec.type is ReleaseType.HOTFIX:
        spec = spec.with_fields(hotfix=HotfixClaim(defect="its defect"))
    metadata = Meta(
        name=NEW_CHANGE,
        namespace=release.metadata.namespace,
        uid=NEW_CHANGE,
        creation_timestamp=at,
        annotations={CREATOR_ANNOTATION: SOMEBODY},
    )
    return ChangeRequest(metadata=metadata, spec=spec)


def with_expected_route[Input: PartialInput](s: Input, now: datetime) -> Input:
    """Return the input in which the change that asks for a route is raised, and gets its approvals."""
    changes = tuple(_as_assessed(each, now) for each in s.objects.route_changes)
    others = tuple(with_expected_route(each, now) for each in s.other_clusters)
    s = with_objects(replace(s.assuming(Assumption.ROUTE), other_clusters=others), route_changes=changes)
    return _with_missing_change(s, now) or s


def lacks_only_a_change(s: PartialInput, now: datetime) -> bool:
    """Return whether an approved change for production would give the release a route in this test environment."""
    return _with_missing_change(s, now) is not None


def _with_missing_change[Input: PartialInput](s: Input, now: datetime) -> Input | None:
    release, production = s.release, destination_name(s)
    if release is None or production is None or s.objects.route_changes or not is_built_for_a_route(release):
        return None
    change = _as_assessed(expected_change(release, production, now), now)
    raised = with_objects(s.assuming(Assumption.ROUTE), route_changes=(change,))
    return raised if route_of(raised, now).change == NEW_CHANGE else None


def _as_assessed(change: ChangeRequest, now: datetime) -> ChangeRequest:
    """Return the change as if it were complete, not on hold, and its conditions met, so that only approvals lack."""
    if change.status.unmet_conditions:
        as_met = tuple(each.with_fields(enforces_condition=None) for each in change.status.observed)
        change = change.with_fields(status=change.status.with_fields(observed=as_met))
    is_unready = (change.spec.hold or change.status.missing_statements) and not is_beyond_its_pattern(change)
    if find(change.status.conditions, reasons.APPROVED) is not None and not is_unready:
        return change
    generation = change.metadata.generation
    approved = condition(reasons.APPROVED, True, reasons.APPROVED, "", generation=generation, now=now)  # noqa: FBT003
    status = change.status.with_fields(conditions=(approved,))
    return change.with_fields(spec=change.spec.with_fields(hold=None), status=status)
