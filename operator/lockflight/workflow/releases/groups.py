"""Finds the other releases of a promotion's group, its "companions", and how far each of them is. Does no I/O.

The releases of a group only start when all of them are ready, for example a service and its client.
"""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.policy.history.replaced import is_replaced_by_hand
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.promotions.waves import environment_targets
from lockflight.policy.releases.dependents import dependents_in
from lockflight.policy.releases.fixes.undoing import stands_in_for
from lockflight.policy.releases.groups import (
    Companion,
    Companions,
    ProgressInGroup,
    can_wait_for_others,
    find_companion,
    group_of,
    own_names,
)
from lockflight.policy.releases.services import service_of
from lockflight.policy.releases.versions import version_order
from lockflight.workflow.runtime.keys import Index
from lockflight.workflow.runtime.store import Store


def companions_of(store: Store, s: PartialInput) -> Companions | None:
    """Return the companions; None if the promotion is in no group, has begun, or its release already runs."""
    change, release, environment = s.change, s.release, s.environment
    if change is None or release is None or environment is None or not can_wait_for_others(change):
        return None
    if s.request.action is not Action.DEPLOY or s.request.has_begun:
        return None
    listed = store.by_index(ChangeRequest, Index.CHANGES_TOGETHER, s.stack, environment.metadata.name)
    changes = [change, *(each for each in listed if each.metadata.uid != change.metadata.uid)]
    # The release's status may not say yet whose place it takes.
    replaced = [change.spec.replaces.release] if change.spec.replaces else []
    own = {*own_names(release, s.objects.releases_by_name), *replaced}
    names = group_of(own, change.spec.together or (), changes)
    if names <= own:
        return None
    releases = {name: store.get(Release, s.stack, name) for name in sorted(names)}
    unknown = {
        name: next((each for each in changes if name in (each.spec.together or ())), change).metadata.name
        for name, found in releases.items()
        if found is None and name not in own
    }
    by_version = sorted(filter(None, releases.values()), key=lambda each: version_order(each.spec.version))
    # An older list may still name a version that is live, which must not stand in for the one that waits.
    highest = {each.spec.application: each for each in by_version}
    return _with_progress(store, environment, release.spec.application, highest, unknown)


def _with_progress(
    store: Store, environment: Environment, application: str, named: Mapping[str, Release], unknown: Mapping[str, str]
) -> Companions | None:
    stack, name = environment.metadata.namespace, environment.metadata.name
    promotions = {
        each: [p for p in store.promotions_of(stack, each) if p.spec.environment_ref.name == name] for each in named
    }
    names = {each: service_of(environment, release).names for each, release in named.items()}
    # Only what never changes is used: application, version, and requirements.
    with store.without_tracking():
        releases = {each.metadata.name: each for each in store.list(Release, stack)}
        requiring = {own: store.requiring(stack, own) for own in names.values()}
    targets = environment_targets(environment, [p for own in promotions.values() for p in own], releases)
    # A companion that somebody has replaced by hand counts as taken back.
    in_place = [
        row.with_fields(verified_at=None)
        if row.application != application and is_replaced_by_hand(environment, row.promotion_uid)
        else row
        for row in targets
        if row.application in named
    ]
    stands_in = partial(stands_in_for, environment=name)
    found = {
        each: find_companion(
            release, releases, promotions[each], [row for row in in_place if row.application == each], stands_in
        )
        for each, release in sorted(named.items())
    }
    own = found.pop(application, None)
    if own is not None and own.progress is ProgressInGroup.DONE:
        return None
    return Companions(
        others=tuple(_with_current_release(store, each) for each in found.values()),
        unknown=unknown,
        is_retry=own is not None and own.is_retry,
        running={
            row.application: releases[row.release] for each in targets for row in each.parts if row.release in releases
        },
        unverified=frozenset(row.application for row in targets if not row.is_verified),
        dependents=tuple(
            each for own in requiring for each in dependents_in(environment, own, requiring[own], targets)
        ),
        names=names,
    )


def _with_current_release(store: Store, companion: Companion) -> Companion:
    """Read the companion's release again, so that a hold on it reconciles the waiting promotion at once."""
    meta = companion.release.metadata
    return replace(companion, release=store.get(Release, meta.namespace, meta.name) or companion.release)
