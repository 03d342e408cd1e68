"""Before a start, the API server confirms each object that the gates get (ADR 0405).

The watch may be behind by any time. So the API server is asked for the versions of all objects that can bear on the
promotion, and whatever differs from the store is read again. Afterward, the store has everything that was written
before the step began, including objects that are new or gone. An object that has not changed is not parsed again.
"""

import asyncio
from collections.abc import Awaitable, Iterator
from functools import partial
from typing import Final, NamedTuple

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.cluster import Cluster
from lockflight.api.delegation import Delegation
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.models import AnyObject
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange
from lockflight.policy.approvals.decisions import separation_unenforced
from lockflight.policy.changes.tickets import required_system
from lockflight.policy.common.request import Request
from lockflight.policy.releases.past_builds import with_origins
from lockflight.policy.releases.past_labels import PAST_LABEL, PAST_OF_LABEL, PRESENT
from lockflight.ports.errors import GoneError
from lockflight.workflow.gates.stored_input import candidate_changes, effective_environment, route_changes_of
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index, Key

_IN_BOTH_NAMESPACES: Final = (ChangeRequest, Environment, FreezeWindow, ReleaseCalendar)
_OF_BUILDS: Final = (ChangeRequest, Promotion, Release)


class _List(NamedTuple):
    """The objects of one kind in a namespace; with ``past_of``, those labeled as that application's old builds."""

    kind: type[AnyObject]
    namespace: str
    past_of: str | None = None

    @property
    def selector(self) -> str:
        if self.past_of is not None:
            return f"{PAST_OF_LABEL}={self.past_of}"
        return PRESENT if self.kind in _OF_BUILDS else ""

    def selects(self, obj: AnyObject) -> bool:
        labels = obj.metadata.labels
        if self.past_of is not None:
            return labels.get(PAST_OF_LABEL) == self.past_of
        return not self.selector or PAST_LABEL not in labels


async def confirm_objects(deps: Deps, promotion: Promotion) -> Request:
    """Bring the store up to date for a promotion, and return what it asks now. Call it within a step of shared reads.

    Raises PortError; GoneError if the promotion was deleted.
    """
    meta = promotion.metadata
    stack, root = meta.namespace, deps.options.root_namespace
    # The store leaves out parts of a promotion that has ended, so this one is read whole.
    current, _ = await asyncio.gather(
        deps.shared_reads.of(deps.hub.get)("Promotion", stack, meta.name),
        asyncio.gather(
            *(_confirm(deps, _List(kind, stack)) for kind in (Promotion, Release)),
            *(_confirm(deps, _List(kind, namespace)) for kind in _IN_BOTH_NAMESPACES for namespace in (root, stack)),
        ),
    )
    if not isinstance(current, Promotion) or current.metadata.uid != meta.uid:
        msg = f"promotion {stack}/{meta.name} was deleted"
        raise GoneError(msg)
    deps.store.put(current)
    request = Request.of(current)
    await asyncio.gather(*_confirm_what_is_referred_to(deps, request))
    return request


def relies_on_delegations(deps: Deps, request: Request) -> bool:
    """Whether somebody has decided on behalf of another person. Otherwise, no delegation can matter."""
    release = deps.store.get(Release, request.stack, request.release)
    changes = (*candidate_changes(deps, request), *route_changes_of(deps, release))
    return any(approval.on_behalf_of for change in changes for approval in change.status.approvals)


def _confirm_what_is_referred_to(deps: Deps, request: Request) -> Iterator[Awaitable[None]]:
    """Yield the reads that only some promotions need, such as those of standard changes and clusters."""
    stack, root = request.stack, deps.options.root_namespace
    if any(change.spec.standard_change_ref for change in candidate_changes(deps, request)):
        yield from (_confirm(deps, _List(StandardChange, namespace)) for namespace in (root, stack))
    if relies_on_delegations(deps, request):
        yield from (_confirm(deps, _List(Delegation, namespace)) for namespace in (root, stack))
    for application in _applications_with_past(deps, request):
        yield from (_confirm(deps, _List(kind, stack, past_of=application)) for kind in _OF_BUILDS)
    if (environment := deps.store.get(Environment, stack, request.environment)) is None:
        return
    effective = effective_environment(deps, environment)
    if required_system(effective) is not None:
        yield _confirm(deps, _List(ChangeSystem, root))
    if environment.clusters or environment.cluster or effective.spec.deployer is not None:
        yield _confirm(deps, _List(Cluster, root))
    if separation_unenforced(effective, {}):
        yield _confirm_namespace(deps, stack)


def _applications_with_past(deps: Deps, request: Request) -> set[str]:
    """Return the application if the request involves one of its old builds, which are otherwise not confirmed.

    An example is a rollback to such a build. Of any other old build, the gates use only what cannot be edited, or what
    the operator itself has written.
    """
    store, stack = deps.store, request.stack
    if (release := store.get(Release, stack, request.release)) is None:
        return set()
    siblings = store.siblings(stack, release.spec.application)
    origins = filter(None, map(siblings.get, with_origins([request.release], siblings)))
    objects: list[Release | Promotion | ChangeRequest] = [
        *origins,
        *store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, stack, request.release),
        *store.by_index(ChangeRequest, Index.CHANGES_OF_RELEASE, stack, request.release),
    ]
    return {each.metadata.labels[PAST_OF_LABEL] for each in objects if PAST_OF_LABEL in each.metadata.labels}


def _confirm(deps: Deps, listed: _List) -> Awaitable[None]:
    return deps.shared_reads.share(listed, partial(_compare, deps, listed))


async def _compare(deps: Deps, listed: _List) -> None:
    store, kind, namespace = deps.store, listed.kind.__name__, listed.namespace
    # What the watch delivers while the list is on its way is newer than the list, and so is not missing from it.
    expected = {obj.metadata.name for obj in store.list(listed.kind, namespace) if listed.selects(obj)}
    versions = await deps.hub.versions(kind, namespace, listed.selector)
    outdated = {name for name, version in versions.items() if not store.has(Key(kind, namespace, name), version)}
    # One that is missing was deleted, or has moved to another list.
    names = sorted(outdated | (expected - versions.keys()))
    await asyncio.gather(*(_read(deps, Key(kind, namespace, name)) for name in names))


async def _read(deps: Deps, key: Key) -> None:
    known = deps.store.find(key)
    try:
        current = await deps.hub.get(key.kind, key.namespace, key.name)
    except ValueError:
        # The hub has told the store that it does not parse, which closes the gates that depend on it, and no others.
        if key not in deps.store.unreadable_objects:
            raise
        return
    if current is not None:
        deps.store.put(current)
    elif known is not None:
        deps.store.remove_deleted(known)


async def _confirm_namespace(deps: Deps, name: str) -> None:
    """Read the namespace into the store. It has no version there, so read again if the watch was faster."""
    while True:
        known = deps.store.namespaces.get(name)
        current = await deps.target.namespace(name)
        if deps.store.namespaces.get(name) is known:
            if current is not None:
                deps.store.put_namespace(current)
            return
