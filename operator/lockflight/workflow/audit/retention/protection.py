"""Marks the objects that are still needed, so that the API server refuses to delete them, and GitOps tools do not try.

The marks are ``status.inUse``, ``status.neededBecause``, and annotations for Argo CD and Flux. For example, a release
is needed while it runs somewhere.
"""

from collections.abc import Mapping

import structlog

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.models import AnyObject
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.audit.retention.in_use import is_listed_by_environment, is_listed_by_releases, waits_to_be_listed
from lockflight.policy.audit.retention.needs import mark_for
from lockflight.policy.audit.retention.prune_guard import prune_guard
from lockflight.ports.errors import GoneError, RefusedError
from lockflight.workflow.audit.retention.needs import inputs_of_needs, needs_of
from lockflight.workflow.history.passed_environments import application_history
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index, Key, key_of
from lockflight.workflow.runtime.status import write_status
from lockflight.workflow.runtime.store import Store

log = structlog.get_logger()


async def protect(deps: Deps, before: AnyObject) -> None:
    """Bring the marks up to date after the object was reconciled. Raises PortError."""
    store, key = deps.store, key_of(before)
    obj = store.find(key)
    if isinstance(obj, Promotion) and waits_to_be_listed(obj) and _is_listed(deps, obj):
        obj = await write_status(deps, obj, obj.status.with_fields(in_use=False), guarded=True)
        # Its release may have been replaced meanwhile, and then be needed for another reason.
        await _protect_releases(deps, key.namespace, obj.application)
    if isinstance(obj, Promotion | ChangeRequest):
        await _set_annotations(deps, obj, prune_guard(obj.metadata, in_use=obj.status.in_use))
    if isinstance(obj, Release):
        await _protect_releases(deps, key.namespace, obj.spec.application)
    elif isinstance(obj, Environment) and isinstance(before, Environment):
        # Going through all releases of the stack with each deployment would cost what its whole history costs.
        for application in sorted({application for application, _ in _running(before) ^ _running(obj)}):
            await _protect_releases(deps, key.namespace, application)
    elif isinstance(obj, ChangeRequest) and (release := store.get(Release, key.namespace, obj.spec.release or "")):
        await _protect_releases(deps, key.namespace, release.spec.application)


def _is_listed(deps: Deps, promotion: Promotion) -> bool:
    """Whether the statuses of its environment and releases already show the promotion, so that it may be deleted."""
    store, stack = deps.store, promotion.metadata.namespace
    environment = store.get(Environment, stack, promotion.spec.environment_ref.name)
    if environment is None:
        return True
    releases = store.siblings(stack, promotion.application)
    if not is_listed_by_environment(promotion, store.others_into_target(promotion), environment, releases):
        return False
    release = releases.get(promotion.spec.release_ref.name)
    return release is None or is_listed_by_releases(
        promotion, application_history(deps, release), environment, releases.values(), deps.clock.now()
    )


def promotions_awaiting(store: Store, old: AnyObject | None, new: AnyObject | None) -> set[Key]:
    """Return the promotions that stay in use until the changed environment or release lists them in its status."""
    changed = new or old
    if not isinstance(changed, Environment | Release) or _listing(old) == _listing(new):
        return set()
    # This may be called inside the reconciliation that wrote the change, which does not depend on them.
    with store.without_tracking():
        in_use = store.by_index(Promotion, Index.PROMOTIONS_IN_USE, changed.metadata.namespace, "")
    waiting = filter(waits_to_be_listed, in_use)
    if isinstance(changed, Environment):
        return {key_of(each) for each in waiting if each.spec.environment_ref.name == changed.metadata.name}
    return {key_of(each) for each in waiting if each.application == changed.spec.application}


def _listing(obj: AnyObject | None) -> object:
    """Return the part of an environment's or a release's status that lists promotions."""
    if isinstance(obj, Environment):
        return obj.installed
    return obj.status.environments if isinstance(obj, Release) else None


def _running(environment: Environment) -> set[tuple[str, str]]:
    """Return the pairs of application and release that run in the environment, or that it has left behind."""
    return {(row.application, name) for row in environment.installed for name in (row.release, *row.running_releases)}


async def _protect_releases(deps: Deps, stack: str, application: str) -> None:
    """Update the marks of all releases of the application, because a new one changes which others are needed."""
    store = deps.store

    def outdated() -> list[tuple[Release, str | None, Mapping[str, str | None]]]:
        needed, found = needs_of(store, stack, application), []
        for name, release in store.siblings(stack, application).items():
            need = needed.get(name)
            because = mark_for(release, need)
            annotations = prune_guard(release.metadata, in_use=need is not None)
            if annotations or because != release.status.needed_because:
                found.append((release, because, annotations))
        return found

    for release, because, annotations in store.cached(
        ("marks", stack, application), inputs_of_needs(stack, application), outdated
    ):
        try:
            await _set_annotations(deps, release, annotations)
            await write_status(deps, release, release.status.with_fields(needed_because=because))
        except (GoneError, RefusedError) as error:
            # It must not hold up the object that was reconciled, or the other releases.
            log.warning("could not mark whether a release is needed", object=str(key_of(release)), problem=str(error))


async def _set_annotations(deps: Deps, obj: AnyObject, annotations: Mapping[str, str | None]) -> None:
    if annotations:
        meta = obj.metadata
        deps.store.put(await deps.hub.annotate(obj.kind, meta.namespace, meta.name, annotations))
