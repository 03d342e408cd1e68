"""Reads what the page of the trains needs, without the details of builds that are past. See ADR 0334."""

import asyncio
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from itertools import chain
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.delegation import Delegation
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.kinds import AnyObject
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release, ReleaseType
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange
from lockflight.insight.stack_objects import StackObjects
from lockflight.insight.trains import by_calendar, train_views
from lockflight.insight.views.train import NoSuchTrain, StackContent, TrainView, find_train, possible_passengers
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.changes.past_builds import last_deployments, with_origins
from lockflight.policy.forecast.outlook import Outlook
from lockflight.policy.terms.past_labels import PAST_LABEL, Past, needed_releases
from lockflight.web.details import with_details
from lockflight.web.readable import ReadableObjects
from lockflight.web.visit import Visit
from lockflight.workflow.runtime.store import is_open

_STACKS_AT_ONCE: Final = 2


class _Forecasts(StackObjects):
    """Notes for which releases gates were evaluated."""

    def __init__(self, stack: str, root: str, objects: Iterable[AnyObject], now: datetime) -> None:
        super().__init__(stack, root, objects, now)
        self.evaluated: set[str] = set()

    def outlook(self, release: Release, environment: str, promotion: Promotion | None = None) -> Outlook:
        self.evaluated.add(release.metadata.name)
        return super().outlook(release, environment, promotion)


async def read_trains(
    visit: Visit, readable: ReadableObjects, stacks: Sequence[str], day: str | None
) -> tuple[list[TrainView], list[str]]:
    """What ``train_views`` returns for all objects of these stacks. Raises PortError."""
    root, now, person, places = visit.site.root, visit.now, visit.person, asyncio.Semaphore(_STACKS_AT_ONCE)
    rules = {stack: _rules_and_changes(readable, (stack, root)) for stack in stacks}
    stored = {stack: (readable.all(Release, (stack,)), readable.all(Promotion, (stack,))) for stack in stacks}
    if day is None:
        # No ordinary build is on the next train.
        stored = {stack: _without_ordinary(*stored[stack], rules[stack]) for stack in stacks}

    def outline(stack: str) -> tuple[StackObjects, StackContent]:
        objects, (releases, promotions) = StackObjects(stack, root, rules[stack], now), stored[stack]
        return objects, replace(objects.train_content(), releases=releases, promotions=promotions)

    outlines = await asyncio.to_thread(lambda: [outline(stack) for stack in stacks])
    listed = await asyncio.to_thread(_listed, outlines, day, now)
    stored = {stack: _without_ordinary(*stored[stack], rules[stack], listed[stack]) for stack in stacks}
    contents = {
        each.name: replace(each, releases=stored[each.name][0], promotions=stored[each.name][1]) for _, each in outlines
    }
    current = {
        stack: _current(content, readable.all(ChangeRequest, (stack, root))) for stack, content in contents.items()
    }

    async def read(stack: str) -> list[AnyObject]:
        async with places:
            releases, promotions = await asyncio.to_thread(_needed, contents[stack], readable, current[stack])
            all_releases, all_promotions = stored[stack]
            return [
                *rules[stack],
                *await with_details(person, readable, Release, stack, releases | listed[stack], all_releases),
                *await with_details(person, readable, Promotion, stack, promotions, all_promotions),
                *await person.list_all(Delegation, stack),
            ]

    objects: dict[str, list[AnyObject]] = {}

    def evaluate() -> tuple[list[TrainView], list[str], dict[str, set[str]]]:
        forecasts = [_Forecasts(stack, root, objects[stack], now) for stack in stacks]
        views, problems = train_views(forecasts, day, now)
        shown = {each.stack: each.evaluated for each in forecasts}
        for row in (row for view in views for row in view.passengers):
            shown[row.stack].add(row.release)
        return views, problems, shown

    incomplete = list(stacks)
    while True:
        objects |= zip(incomplete, await asyncio.gather(*map(read, incomplete)), strict=True)
        # A forecast for each release takes a while.
        views, problems, shown = await asyncio.to_thread(evaluate)
        # Most candidates run somewhere, or wait. For the others, the promotions are read now.
        incomplete = [stack for stack in stacks if not shown[stack] <= current[stack]]
        if not incomplete:
            return views, problems
        # Otherwise, two sets of details would be in memory.
        views.clear()
        for stack in incomplete:
            current[stack] |= shown[stack]
            del objects[stack]


def _rules_and_changes(readable: ReadableObjects, namespaces: Sequence[str]) -> list[AnyObject]:
    return [
        *readable.all(Environment, namespaces),
        *readable.all(ChangeRequest, namespaces),
        *readable.all(FreezeWindow, namespaces),
        *readable.all(ReleaseCalendar, namespaces),
        *readable.all(StandardChange, namespaces),
    ]


def _without_ordinary(
    releases: Sequence[Release],
    promotions: Sequence[Promotion],
    others: Iterable[AnyObject],
    listed: Iterable[str] = (),
) -> tuple[list[Release], list[Promotion]]:
    """Without the past builds that no train needs, unless they are ``listed``, or their labels lag behind."""
    current = (each for each in promotions if PAST_LABEL not in each.metadata.labels)
    ordinary = {each.metadata.name for each in releases if each.metadata.labels.get(PAST_LABEL) == Past.ORDINARY}
    ordinary -= {name for _, name in needed_releases((*others, *current))}
    ordinary.difference_update(listed)
    return (
        [each for each in releases if each.metadata.name not in ordinary],
        [each for each in promotions if each.spec.release_ref.name not in ordinary],
    )


def _listed(
    outlines: Iterable[tuple[StackObjects, StackContent]], day: str | None, now: datetime
) -> Mapping[str, set[str]]:
    """By stack, the releases from which the passengers are chosen."""
    names = defaultdict[str, set[str]](set)
    for calendar, contents in by_calendar(outlines):
        # The views report what is wrong.
        with suppress(InvalidTime, NoSuchTrain):
            train = find_train(calendar, day, now, (release for each in contents for release in each.releases))
            for content in contents:
                for places in possible_passengers(calendar, train, content, now):
                    names[content.name].update(each.release.metadata.name for each in places)
    return names


def _current(content: StackContent, changes: Iterable[ChangeRequest]) -> set[str]:
    """The releases that run, are being promoted, or are named by an open change."""
    names = {row.release for each in content.environments for row in each.status.targets}
    names.update(each.spec.release_ref.name for each in content.promotions if is_open(each))
    for spec in (each.spec for each in changes if not (each.status.phase and each.status.phase.ended)):
        names.update(
            filter(None, (spec.release, spec.replaces.release if spec.replaces else None)), spec.together or ()
        )
        names.update(row.name for row in spec.releases or () if row.stack == content.name)
    return names


def _needed(content: StackContent, readable: ReadableObjects, current: Collection[str]) -> tuple[set[str], set[str]]:
    """The releases and the promotions whose details gates look at, if they are evaluated for ``current`` releases."""
    environments = content.gates.effective_environments
    production = {name for name, each in environments.items() if each.spec.tier is Tier.PRODUCTION}
    by_name = {each.metadata.name: each for each in content.releases}
    with_promotions = with_origins(current, by_name)

    def is_needed(promotion: Promotion) -> bool:
        spec = promotion.spec
        was_in_production = spec.environment_ref.name in production and promotion.status.execution is not None
        return was_in_production or spec.action is not Action.DEPLOY or spec.release_ref.name in with_promotions

    promotions = [*filter(is_needed, content.promotions), *_latest(content.promotions, by_name)]
    releases = {*with_promotions, *(each.spec.release_ref.name for each in promotions)}
    naming_helm_releases: dict[tuple[str, tuple[str, ...]], str] = {}
    for name, release in by_name.items():
        omitted = readable.omitted(release)
        is_fix = release.spec.type not in (None, ReleaseType.SCHEDULED)
        if is_fix or release.spec.adopts or omitted.is_irreversible or not production.isdisjoint(omitted.passages):
            releases.add(name)
        if omitted.helm_releases:
            naming_helm_releases[release.spec.application, omitted.helm_releases] = name
    releases.update(naming_helm_releases.values())
    running = {row.promotion for each in content.environments for row in each.status.targets}
    return with_origins(releases, by_name), {*running, *(each.metadata.name for each in promotions)}


def _latest(promotions: Iterable[Promotion], releases: Mapping[str, Release]) -> Iterator[Promotion]:
    by_target = defaultdict[tuple[str, str], list[Promotion]](list)
    for promotion in promotions:
        release = releases.get(promotion.spec.release_ref.name)
        by_target[promotion.spec.environment_ref.name, release.spec.application if release else ""].append(promotion)
    return chain.from_iterable(map(last_deployments, by_target.values()))
