"""Labels old releases, with their promotions and changes, as past, so that commands and starts can skip them.

A stack can have thousands of builds that will never be deployed again. An object that is used again loses the label.
"""

import asyncio
from collections import defaultdict
from collections.abc import Mapping, Sequence
from datetime import timedelta
from typing import Final

import structlog

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import grouped
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.models import AnyObject
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.policy.releases.past_builds import StackPast, is_quiet
from lockflight.policy.releases.past_labels import PAST_LABEL, PAST_OF_LABEL, Past
from lockflight.ports.errors import GoneError, PortError, RefusedError
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index, Key, key_of

log = structlog.get_logger()

_Labeled = Release | Promotion | ChangeRequest
_FIRST_ROUND: Final = timedelta(minutes=1)
"""The delay after the operator's start, so that waiting promotions go first."""
_INTERVAL: Final = timedelta(minutes=10)


async def keep_labeling(deps: Deps) -> None:
    await deps.clock.sleep(_FIRST_ROUND)
    while True:
        await label_past_builds(deps)
        await deps.clock.sleep(_INTERVAL)


async def label_past_builds(deps: Deps) -> None:
    """Bring the labels of all stacks up to date, one request at a time. What fails is logged."""
    for stack in sorted({each.metadata.namespace for each in deps.store.list(Environment)}):
        try:
            await _label_stack(deps, stack)
        except PortError as error:
            log.warning("could not label past builds; trying again", namespace=stack, problem=str(error))
        except Exception:
            # Labels only save work, so nothing else may stop because of them.
            log.exception("could not tell which builds are past", namespace=stack)


async def _label_stack(deps: Deps, stack: str) -> None:
    store, root = deps.store, deps.options.root_namespace
    past = StackPast(
        name=stack,
        environments=store.list_cached(Environment, stack),
        changes=store.list_cached(ChangeRequest, stack, root),
        calendars=store.list_cached(ReleaseCalendar, stack, root),
        freezes=store.list_cached(FreezeWindow, stack, root),
        now=deps.clock.now(),
    )
    orphans = grouped(store.promotions_of(stack, ""), lambda each: each.application)
    for application in sorted({*store.applications(stack), *filter(None, orphans)}):
        promotions = (*store.promotions_of(stack, application), *orphans[application])
        await _label_application(deps, past, application, store.siblings(stack, application), promotions)
        # An application without news makes no request, in which other work could go on.
        await asyncio.sleep(0)


async def _label_application(
    deps: Deps, stack: StackPast, application: str, releases: Mapping[str, Release], promotions: Sequence[Promotion]
) -> None:
    past = stack.past_builds(releases, promotions)
    # A reader notices a promotion without its release, but not the other way around. So the release goes first.
    builds = defaultdict[str, list[Key]](list, {name: [key_of(each)] for name, each in releases.items()})
    for promotion in promotions:
        builds[promotion.spec.release_ref.name].append(key_of(promotion))
    for name, keys in builds.items():
        changes = deps.store.by_index(ChangeRequest, Index.CHANGES_OF_RELEASE, stack.name, name)
        try:
            for key in keys:
                if not await _label(deps, key, application, past.get(name)):
                    break
            else:
                for change in changes:
                    await _label(deps, key_of(change), application, past.get(name))
        except (GoneError, RefusedError) as error:
            log.warning("could not label a build", namespace=stack.name, release=name, problem=str(error))


async def _label(deps: Deps, key: Key, application: str, past: Past | None) -> bool:
    """Set or remove the object's labels. Returns False if the object is in use again. Raises PortError."""
    obj = deps.store.find(key)
    if not isinstance(obj, _Labeled):
        return True
    labels = obj.metadata.labels
    wanted: dict[str, str | None]
    if past is None:
        wanted = {PAST_LABEL: None} if PAST_LABEL in labels else {PAST_OF_LABEL: None}
    else:
        wanted = {PAST_LABEL: past.value, PAST_OF_LABEL: application}
    if all(labels.get(name) == value for name, value in wanted.items()):
        return True
    if past is not None and not is_quiet(obj, deps.clock.now()):
        return False
    deps.store.put(await deps.hub.label(key.kind, key.namespace, key.name, wanted))
    return True


async def unlabel_if_in_use(deps: Deps, key: Key) -> None:
    """Take the label from an object that is needed again, or was copied with it. A failure holds up nothing."""
    obj = deps.store.find(key)
    if isinstance(obj, _Labeled) and PAST_LABEL in obj.metadata.labels and not is_quiet(obj, deps.clock.now()):
        try:
            deps.store.put(await deps.hub.label(key.kind, key.namespace, key.name, {PAST_LABEL: None}))
        except PortError as error:
            log.warning("could not remove a label", label=PAST_LABEL, problem=str(error))


def was_only_labeled(deps: Deps, key: Key, old: AnyObject | None) -> bool:
    """Whether only the labels of a quiet object have changed, which is no reason to reconcile anything."""
    new = deps.store.find(key)
    if old is None or not isinstance(new, _Labeled) or old.metadata.labels == new.metadata.labels:
        return False
    relabeled = old.metadata.with_fields(labels=new.metadata.labels, resource_version=new.metadata.resource_version)
    return old.with_fields(metadata=relabeled) == new and is_quiet(new, deps.clock.now())
