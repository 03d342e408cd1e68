"""Marks what is still needed, so that the API server refuses to delete it, and GitOps tools do not try."""

from collections.abc import Mapping

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.kinds import AnyObject
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.retention.needs import Need, StackObjects, needs
from lockflight.policy.retention.prune_guard import prune_guard
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index, Key
from lockflight.workflow.runtime.status import write_status
from lockflight.workflow.runtime.store import Place, Store


async def protect(deps: Deps, key: Key) -> None:
    """Bring the marks up to date after the object was reconciled. Raises PortError."""
    store, obj = deps.store, deps.store.find(key)
    if isinstance(obj, Promotion | ChangeRequest):
        await _set_annotations(deps, obj, prune_guard(obj.metadata, in_use=obj.status.in_use))
    if isinstance(obj, Release):
        await _protect_releases(deps, key.namespace, obj.spec.application)
    elif isinstance(obj, Environment):
        for application in sorted(store.applications(key.namespace)):
            await _protect_releases(deps, key.namespace, application)
    elif isinstance(obj, ChangeRequest) and (release := store.get(Release, key.namespace, obj.spec.release or "")):
        await _protect_releases(deps, key.namespace, release.spec.application)


def needs_of(store: Store, stack: str, application: str) -> Mapping[str, Need]:
    """Why releases of the application are needed, by name."""

    def find() -> Mapping[str, Need]:
        objects = StackObjects(
            releases=store.siblings(stack, application),
            promotions=store.promotions_of(stack, application),
            changes=tuple(store.list(ChangeRequest, stack)),
            environments=tuple(store.list(Environment, stack)),
        )
        return needs(objects)

    with store.without_tracking():
        return store.cached(("needs", stack, application), _inputs(stack, application), find)


def _inputs(stack: str, application: str) -> list[Place]:
    of_application = (Index.RELEASES_OF_APPLICATION, Index.PROMOTIONS_OF_APPLICATION)
    return [*((index, stack, application) for index in of_application), (ChangeRequest, stack), (Environment, stack)]


async def _protect_releases(deps: Deps, stack: str, application: str) -> None:
    """All releases of the application, because each new one changes which of the others are needed."""
    store = deps.store

    def outdated() -> list[tuple[Release, str | None, Mapping[str, str | None]]]:
        needed, found = needs_of(store, stack, application), []
        for name, release in store.siblings(stack, application).items():
            need = needed.get(name)
            # status.inUse protects those, so that an ordinary build takes no further write.
            because = need.value if need and need.forbids_deletion and need is not Need.IN_USE else None
            annotations = prune_guard(release.metadata, in_use=need is not None)
            if annotations or because != release.status.needed_because:
                found.append((release, because, annotations))
        return found

    for release, because, annotations in store.cached(
        ("marks", stack, application), _inputs(stack, application), outdated
    ):
        await _set_annotations(deps, release, annotations)
        await write_status(deps, release, release.status.with_fields(needed_because=because))


async def _set_annotations(deps: Deps, obj: AnyObject, annotations: Mapping[str, str | None]) -> None:
    if annotations:
        meta = obj.metadata
        deps.store.put(await deps.hub.annotate(obj.kind, meta.namespace, meta.name, annotations))
