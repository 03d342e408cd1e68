"""Finds what speaks against a release, such as a rejection or a rollback, in the store's objects. Does no I/O.

The audit trail also has the events of deleted objects. ``release_record.py`` joins both sources.
"""

from collections.abc import Iterator

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.release_record import AdverseEvent
from lockflight.policy.changes.adverse_events import events_in_objects
from lockflight.policy.history.outcome import Outcome
from lockflight.policy.history.outcomes import Outcomes
from lockflight.workflow.runtime.context import ReadContext
from lockflight.workflow.runtime.keys import Index
from lockflight.workflow.runtime.store import Store


def shown_events(context: ReadContext, release: Release, besides: ChangeRequest | None = None) -> list[AdverseEvent]:
    """Return the adverse events, also lifted ones, in the release's promotions and changes, except ``besides``."""
    store, stack, name = context.store, release.metadata.namespace, release.metadata.name
    listed = (
        *store.by_index(ChangeRequest, Index.CHANGES_NAMING, stack, name),
        # A bulk change anywhere else has no say in other stacks.
        *store.by_index(ChangeRequest, Index.BULK_CHANGES_FOR, context.options.root_namespace, f"{stack}/{name}"),
    )
    others = (each.metadata for each in listed if besides is None or each.metadata.uid != besides.metadata.uid)
    # Read them by name, too: the index alone does not track their status.
    changes = filter(None, (store.get(ChangeRequest, meta.namespace, meta.name) for meta in others))
    promotions = store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, stack, name)
    # A new tier is an edit of the rules, which changes the plans anyway.
    with store.without_tracking():
        tiers = {each.metadata.name: each.spec.tier for each in store.list(Environment, stack)}
    return list(events_in_objects(release, changes, promotions, _setbacks(store, release), tiers))


def _setbacks(store: Store, release: Release) -> Iterator[Outcome]:
    stack, application = release.metadata.namespace, release.spec.application
    for environment in sorted({each.spec.environment_ref.name for each in later_rollbacks(store, release)}):
        yield from outcomes_of(store, stack, application).setbacks(stack, release.metadata.name, environment)


def later_rollbacks(store: Store, release: Release) -> list[Promotion]:
    """Return the application's rollbacks that started after the release's first deployment, and may have undone it."""
    stack = release.metadata.namespace
    own = store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, stack, release.metadata.name)
    starts = [each.status.execution.started_at for each in own if each.status.execution]
    # Its own promotions may have been deleted.
    starts += (deployment_record.deployed_at for deployment_record in release.status.environments)
    if not starts:
        return []
    rollbacks = store.by_index(Promotion, Index.ROLLBACKS_OF_APPLICATION, stack, release.spec.application)
    since = min(starts)
    return [each for each in rollbacks if each.status.execution and each.status.execution.started_at >= since]


def outcomes_of(store: Store, stack: str, application: str) -> Outcomes:
    """Return what became of each deployment of the application. The caller is not reconciled when these change."""

    def replay() -> Outcomes:
        rollbacks = store.by_index(Promotion, Index.ROLLBACKS_OF_APPLICATION, stack, application)
        changes = (store.get(ChangeRequest, stack, each.status.change) for each in rollbacks if each.status.change)
        return Outcomes(
            (*store.promotions_of(stack, application), *store.siblings(stack, application).values(), *changes)
        )

    places = [(index, stack, application) for index in (Index.PROMOTIONS_OF_APPLICATION, Index.RELEASES_OF_APPLICATION)]
    with store.without_tracking():
        return store.cached(("outcomes", stack, application), places, replay)
