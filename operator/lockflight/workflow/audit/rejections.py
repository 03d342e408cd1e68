"""Read the rejected sign-offs that concern a release. Every function raises PortError."""

from collections.abc import Sequence
from dataclasses import dataclass

from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.history import EventType
from lockflight.api.promotion import Promotion
from lockflight.api.rejections import SignOffRejection
from lockflight.api.release import Release, ReleaseType
from lockflight.api.release_record import AdverseEvent
from lockflight.policy.changes.rejections import (
    current_rejections,
    for_status,
    is_overtaken,
    rejection_events,
    releases_of_same_build,
    shown_rejections,
)
from lockflight.workflow.audit.release_record import adverse_events
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index


@dataclass(frozen=True, slots=True)
class RejectedTest:
    """A promotion in which the sign-off was rejected."""

    release: Release
    """The release, or the other one of its build, that has the digest of the event."""
    event: AdverseEvent
    rejections: tuple[SignOffRejection, ...]
    promotions: Sequence[Promotion]
    """Those in which people may have decided on it."""


async def rejected_tests(deps: Deps, release: Release) -> list[RejectedTest]:
    """Those that concern the release, from the audit trail and from the objects, which may be ahead of it."""
    store, stack = deps.store, release.metadata.namespace
    is_config = release.spec.type is ReleaseType.CONFIG
    if is_config and release.spec.based_on is not None:
        # This read only subscribes to the rejections of its base.
        store.get(Release, stack, release.spec.based_on.name)
    # Nothing else wakes a release that nobody has rejected. Its own promotions do, and each start reads this again.
    with store.without_tracking():
        siblings = store.siblings(stack, release.spec.application) if is_config else {}
        same_build = releases_of_same_build(release, siblings, _production(deps, stack))
        events = [(each, await adverse_events(deps, each, None)) for each in same_build]
    tests = []
    for tested, own in events:
        names = {each.event.release for each in own if each.event.type is EventType.SIGN_OFF_REJECTED}
        promotions = [
            promotion
            for name in sorted(filter(None, {*names, release.metadata.name} if names else ()))
            for promotion in store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, stack, name)
        ]
        for event in rejection_events(own, promotions):
            rejections = current_rejections(event, promotions, deps.options.persons, deps.clock.now())
            tests.append(RejectedTest(tested, event, rejections, promotions))
    return tests


async def with_rejections(deps: Deps, release: Release) -> Release:
    """The release with ``status.rejections`` as they are now."""
    production = _production(deps, release.metadata.namespace)
    rejections = [
        rejection
        for test in await rejected_tests(deps, release)
        for rejection in shown_rejections(test.event, test.rejections, test.promotions)
        if not any(is_overtaken(rejection, each, production) for each in (release, test.release))
    ]
    if (listed := for_status(rejections)) == release.status.rejections:
        return release
    return release.with_fields(status=release.status.with_fields(rejections=listed))


def _production(deps: Deps, stack: str) -> set[str]:
    with deps.store.without_tracking():
        return {each.metadata.name for each in deps.store.list(Environment, stack) if each.spec.tier is Tier.PRODUCTION}
