"""Computes ``status.consequences`` of a change: what else follows if it is carried out.

For example, an application that requires this one may break, or a hold may be in the way. They are stored in the
status, so that commands, pages, and notifications show approvers the same text.
"""

from collections.abc import Iterator
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePhase, ChangeRequest, ChangeRequestStatus
from lockflight.api.consequences import Consequence, ConsequenceKind
from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.policy.changes.account.consequences import Order, consequences_for_approvers, hold_of, left_running
from lockflight.policy.changes.background.collecting import releases_of
from lockflight.policy.changes.bulk import is_misplaced, part_for_stack
from lockflight.policy.releases.versions import version_order
from lockflight.workflow.changes.surroundings import StoredSurroundings
from lockflight.workflow.runtime.context import ReadContext

_HOLDS: Final = (reasons.ENVIRONMENT_HELD, reasons.APPLICATION_HELD)


def with_consequences(context: ReadContext, change: ChangeRequest, status: ChangeRequestStatus) -> ChangeRequestStatus:
    """Return ``status``, the change's next status, with its consequences. An ended change has none."""
    if is_misplaced(change, context.options.root_namespace) or change.spec.unauthorized is not None or status.has_ended:
        return status.with_fields(consequences=None)
    planned = change.with_fields(status=status)
    found = _of_activity(context, planned) if change.spec.activity is not None else _of_releases(context, planned)
    # An emergency lists the hold among its obstacles.
    held = {each.environment for each in status.obstacles if each.reason in _HOLDS}
    untold = (each for each in found if each.kind is not ConsequenceKind.HELD or each.environment not in held)
    once = {(each.stack, each.message): each for each in untold}
    return status.with_fields(consequences=tuple(once.values()) or None)


def _of_activity(context: ReadContext, change: ChangeRequest) -> Iterator[Consequence]:
    if change.spec.activity is None or change.status.phase in (ChangePhase.IMPLEMENT, ChangePhase.REVIEW):
        return
    stack = change.metadata.namespace
    environments = StoredSurroundings(context, stack).environments()
    for effective in filter(None, map(environments.get, change.spec.environments)):
        for application in change.spec.activity.applications or sorted(context.store.applications(stack)) or [""]:
            yield from hold_of(effective, application)


def _of_releases(context: ReadContext, change: ChangeRequest) -> Iterator[Consequence]:
    for stack, name in releases_of(change):
        release, part = context.store.get(Release, stack, name), part_for_stack(change, stack)
        if release is None or part is None:
            continue
        around = StoredSurroundings(context, stack)
        uses = part.status.used_by
        for environment in change.spec.environments:
            if all(each.environment != environment for each in uses):
                yield from consequences_for_approvers(_order(change, release, environment, around), around)
            elif not change.spec.removes:
                yield from left_running(release, environment, around)


def _order(change: ChangeRequest, release: Release, environment: str, around: StoredSurroundings) -> Order:
    """Describe what the change orders in one environment. A lower version that has run there counts as a rollback."""
    spec, own = change.spec, version_order(release.spec.version)
    has_run = any(each.name == environment for each in release.status.environments)
    running = around.running(environment, release.spec.application) if has_run else ()
    is_rollback = any(version_order(each.version) > own for each in running)
    return Order(
        action=Action.REMOVE if spec.removes else Action.ROLLBACK if is_rollback else Action.DEPLOY,
        release=release,
        environment=environment,
        is_emergency=change.is_emergency,
        incident=spec.incident.id if spec.incident else "INCIDENT",
        removal=spec.removal,
        also_in=spec.environments,
    )
