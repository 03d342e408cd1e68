"""Finds out why each release of an application must not be deleted yet, for example as the target of a rollback.

This file collects the objects and caches the result; ``policy/audit/retention/needs.py`` decides.
"""

from collections.abc import Mapping
from itertools import chain

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.release import Release, ReleaseStatus
from lockflight.policy.audit.retention.needs import Need, StackObjects, mark_after_use, needs
from lockflight.workflow.runtime.keys import Index
from lockflight.workflow.runtime.store import Place, Store


def needs_of(store: Store, stack: str, application: str) -> Mapping[str, Need]:
    """Why releases of the application are needed, by name."""
    with store.without_tracking():
        return store.cached(
            ("needs", stack, application),
            inputs_of_needs(stack, application),
            lambda: needs(_objects_of(store, stack, application)),
        )


def with_protection(store: Store, release: Release, status: ReleaseStatus) -> ReleaseStatus:
    """Return ``status``, with ``neededBecause`` set if it clears ``inUse``, so that the release stays protected."""
    if status.in_use or not release.status.in_use:
        return status
    with store.without_tracking():
        objects = _objects_of(store, release.metadata.namespace, release.spec.application)
    return status.with_fields(needed_because=mark_after_use(release.with_fields(status=status), objects))


def _objects_of(store: Store, stack: str, application: str) -> StackObjects:
    releases = store.siblings(stack, application)
    changes = (store.by_index(ChangeRequest, Index.CHANGES_OF_RELEASE, stack, name) for name in releases)
    return StackObjects(
        releases=releases,
        promotions=store.promotions_of(stack, application),
        changes=tuple(chain.from_iterable(changes)),
        environments=tuple(store.list(Environment, stack)),
    )


def inputs_of_needs(stack: str, application: str) -> list[Place]:
    """Return the indexes and lists of the store whose changes invalidate the cached needs of the application."""
    of_application = (Index.RELEASES_OF_APPLICATION, Index.PROMOTIONS_OF_APPLICATION)
    return [*((index, stack, application) for index in of_application), (ChangeRequest, stack), (Environment, stack)]
