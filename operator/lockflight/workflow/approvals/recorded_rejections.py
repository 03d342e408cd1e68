"""Finds the rejected sign-offs of a release, in the audit trail and in the promotions.

A sign-off is a person's verdict on a test, so a promotion with a rejected one is called a rejected test. It also counts
against other Releases of the same build, so that a new name does not clear it.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.history import EventType
from lockflight.api.promotion import Promotion
from lockflight.api.rejections import SignOffRejection
from lockflight.api.release import Release, ReleaseType
from lockflight.api.release_record import AdverseEvent
from lockflight.policy.approvals.rejected_sign_offs import (
    current_rejections,
    for_status,
    is_overtaken,
    rejection_events,
    releases_of_same_build,
    shown_rejections,
)
from lockflight.workflow.audit.adverse_events import shown_events
from lockflight.workflow.audit.release_record import adverse_events
from lockflight.workflow.runtime.context import ReadContext
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index


@dataclass(frozen=True, slots=True)
class RejectedTest:
    """A promotion in which the sign-off was rejected."""

    release: Release
    """The Release that was tested: this one, or another one of the same build."""
    event: AdverseEvent
    rejections: tuple[SignOffRejection, ...]
    promotions: Sequence[Promotion]
    """The promotions in which people may have decided on the sign-off."""


async def rejected_tests(deps: Deps, release: Release) -> list[RejectedTest]:
    """Return the rejected tests in the audit trail and in the objects, which may be ahead of it. Raises PortError."""
    build = _same_build(deps, release)
    # Nothing else wakes a release that nobody has rejected. Its own promotions do, and each start reads this again.
    with deps.store.without_tracking():
        events = [(each, await adverse_events(deps, each, None)) for each in build]
    return [test for tested, own in events for test in _tests(deps, release, tested, own)]


def rejected_tests_in_objects(context: ReadContext, release: Release) -> list[RejectedTest]:
    """Return the rejected tests whose promotions still exist, for a status that an older Lockflight has written."""
    build = _same_build(context, release)
    return [test for each in build for test in _tests(context, release, each, shown_events(context, each))]


def with_rejections(context: ReadContext, release: Release, tests: Sequence[RejectedTest]) -> Release:
    """The release with the rejections of these tests as its ``status.rejections``."""
    production = _production(context, release) if tests else ()
    rejections = [
        rejection
        for test in tests
        for rejection in shown_rejections(test.event, test.rejections, test.promotions)
        if not any(is_overtaken(rejection, each, production) for each in (release, test.release))
    ]
    if (listed := for_status(rejections)) == release.status.rejections:
        return release
    return release.with_fields(status=release.status.with_fields(rejections=listed))


def _same_build(context: ReadContext, release: Release) -> list[Release]:
    if release.spec.type is not ReleaseType.CONFIG:
        return [release]
    store, stack = context.store, release.metadata.namespace
    with store.without_tracking():
        siblings = store.siblings(stack, release.spec.application)
    build = releases_of_same_build(release, siblings, _production(context, release))
    for each in build[1:]:
        # This read only subscribes to the rejections that the release inherits.
        store.get(Release, stack, each.metadata.name)
    return build


def _tests(
    context: ReadContext, release: Release, tested: Release, events: Sequence[AdverseEvent]
) -> Iterator[RejectedTest]:
    """The rejected tests among the events of ``tested``, which has the same build as the release."""
    names = {each.event.release for each in events if each.event.type is EventType.SIGN_OFF_REJECTED}
    if not names:
        return
    promotions = [
        promotion
        for name in sorted(filter(None, {*names, release.metadata.name}))
        for promotion in context.store.by_index(
            Promotion, Index.PROMOTIONS_OF_RELEASE, release.metadata.namespace, name
        )
    ]
    for event in rejection_events(events, promotions):
        rejections = current_rejections(event, promotions, context.options.persons, context.now())
        yield RejectedTest(tested, event, rejections, promotions)


def _production(context: ReadContext, release: Release) -> set[str]:
    with context.store.without_tracking():
        environments = context.store.list(Environment, release.metadata.namespace)
        return {each.metadata.name for each in environments if each.spec.tier is Tier.PRODUCTION}
