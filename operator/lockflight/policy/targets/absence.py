"""Keeps a service that was removed from an environment, or handed over, from being deployed there again by accident.

Suppose payments is removed from prod on Monday. A change request created before Monday then no longer permits a
deployment to prod, because its approvers decided while the service ran. The same holds for older emergencies and
rollbacks. Voiding the approvals instead would affect all environments of a change. No automatic promotion brings the
service back either. A "service" is an application under all the names that it has had.
"""

from collections.abc import Iterable
from datetime import datetime

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.models import AnyObject
from lockflight.api.release import Release
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, PartialInput
from lockflight.policy.releases.services import Service, describe_absence, service_of
from lockflight.policy.targets.renames import after_removals


def service_in(s: PartialInput) -> Service | None:
    """Return the service of the promotion, counting a removal that the environment's status does not show yet."""
    if s.environment is None or s.release is None:
        return None
    return service_of(
        after_removals(s.environment, s.objects.other_promotions, s.objects.releases_by_name, s.release), s.release
    )


def is_from_before(obj: AnyObject | None, left_at: datetime) -> bool:
    """Whether the object was created before the service left. One that only a forecast has made up was not."""
    meta = obj.metadata if obj is not None else None
    return bool(meta and meta.resource_version and meta.creation_timestamp and meta.creation_timestamp < left_at)


def why_change_has_ended(change: ChangeRequest, service: Service | None, environment: str) -> str | None:
    """Why a change no longer permits a deployment there: people have decided on a service that has left since."""
    left = service.retirement if service is not None else None
    if left is None or change.spec.removes or change.spec.activity or not is_from_before(change, left.left_at):
        return None
    return f"{describe_absence(left, environment)}, after change {change.metadata.name} was created"


def why_it_stays_away(
    release: Release, effective: EffectiveEnvironment, stack: Iterable[EffectiveEnvironment]
) -> str | None:
    """Say why no automatic promotion may take the release there: its service was removed. None if one may."""
    here, application = effective.environment, release.spec.application
    if here is None or here.targets_of(application):
        return None
    if (left := service_of(here, release).retirement) is not None:
        return describe_absence(left, effective.name)
    others = [each.environment for each in stack if each.environment and each.spec.tier is not Tier.LOCAL]
    if any(each.targets_of(application) for each in others if each.metadata.name in effective.promotes_from):
        return None
    return next(filter(None, (left_since(release, each) for each in others)), None)


def left_since(release: Release, environment: Environment) -> str | None:
    """Describe the service's removal from the environment, if that came after the release was created."""
    left = service_of(environment, release).retirement
    is_older = left is not None and is_from_before(release, left.left_at)
    return describe_absence(left, environment.metadata.name) if left is not None and is_older else None
