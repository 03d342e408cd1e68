"""Tells whoever rolls back which waiting releases that stops."""

from collections.abc import Iterator
from contextlib import suppress
from datetime import timedelta

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.fixes import TakenBack
from lockflight.api.release import Release
from lockflight.operations.builds import list_for_application
from lockflight.operations.errors import ForbiddenError
from lockflight.operations.objects import list_all
from lockflight.operations.session import Session
from lockflight.policy.changes.bulk import part_for_stack
from lockflight.policy.changes.fixes.acceptance import is_stopped_by
from lockflight.policy.terms.services import service_of
from lockflight.policy.terms.versions import version_order


def stopped_releases(app: Session, target: Environment, running: TargetStatus, to: Release | None) -> Iterator[str]:
    """A warning for each change that will wait once what runs is rolled back ``to`` that release, or uninstalled."""
    only_values = to is not None and to.metadata.name == running.release and not to.spec.adopts
    goes_back = to is None or only_values or version_order(to.spec.version) < version_order(running.version)
    if target.spec.tier is not Tier.PRODUCTION or not goes_back:
        return
    name, listed = target.metadata.name, list_for_application(app, Release, running.application)
    releases = {each.metadata.name: each for each in listed if running.application in service_of(target, each).names}
    at = app.now() + timedelta(seconds=1)
    taken_back = TakenBack(release=running.release, version=running.version, at=at, only_values=only_values or None)
    for change in _open_changes(app):
        release = releases.get(change.spec.release or "")
        is_used = any(each.environment == name and each.finished for each in change.status.used_by)
        if release is None or is_used or {name, f"{app.namespace}/{name}"}.isdisjoint(change.spec.environments):
            continue
        if is_stopped_by(taken_back, release, change):
            yield (
                f"after this rollback, {release.metadata.name} waits until one approver accepts its change "
                f"{change.metadata.name} anew, so that {taken_back.subject} does not come back unseen"
            )


def _open_changes(app: Session) -> Iterator[ChangeRequest]:
    """Those that deploy a release of the stack, as far as the user may read them."""
    for namespace in dict.fromkeys((app.namespace, app.root)):
        with suppress(ForbiddenError):
            for change in list_all(app, ChangeRequest, namespace):
                part, phase = part_for_stack(change, app.namespace), change.status.phase
                is_of_stack = namespace == app.namespace or change.spec.releases is not None
                if part is not None and is_of_stack and not (change.spec.removes or (phase and phase.ended)):
                    yield part
