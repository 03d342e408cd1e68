"""Reads the objects for the page of the trains, with as few requests as possible.

The web server's store has only "outlines" of releases and promotions, without their details. Those are enough unless a
release needs a forecast, which evaluates gates. Then the objects that gates look at are read in full.

Past builds stay as outlines, because gates would take a missing object for one that never existed. A gate that begins
to read their details has to extend this module.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from functools import partial
from itertools import chain
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.delegation import Delegation
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.models import AnyObject
from lockflight.api.next_steps import NextStep
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release, ReleaseType
from lockflight.api.releasecalendar import ReleaseCalendar, TrainStatus
from lockflight.api.standardchange import StandardChange
from lockflight.insight.calendar.train import (
    NoSuchTrain,
    Passenger,
    StackContent,
    find_train,
    passengers_of,
    possible_passengers,
    train_view,
)
from lockflight.insight.calendar.train_dates import milestones
from lockflight.insight.calendar.train_meeting import Meeting, Row, meeting_on, rows_of
from lockflight.insight.calendar.train_steps import whole_steps
from lockflight.insight.calendar.trains import by_calendar
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.common.request import Request
from lockflight.policy.gates.forecast.forecast_input import ForecastInput
from lockflight.policy.releases.past_builds import last_deployments, with_origins
from lockflight.policy.releases.past_labels import PAST_LABEL, Past, needed_releases
from lockflight.policy.releases.versions import version_order
from lockflight.web.details import with_details
from lockflight.web.readable import ReadableObjects
from lockflight.web.visit import Visit

_STACKS_AT_ONCE: Final = 2
_REUSED_FOR: Final = 300
"""Seconds for which the rows of a stack are shown again, unless an object changes or a date of the train passes."""


class _Forecasts(StackObjects):
    """Notes for which releases gates were evaluated."""

    def __init__(self, stack: str, root: str, objects: Iterable[AnyObject], now: datetime) -> None:
        super().__init__(stack, root, objects, now)
        self.evaluated: set[str] = set()

    def forecast_input(self, release: Release, environment: str, request: Request | None = None) -> ForecastInput:
        self.evaluated.add(release.metadata.name)
        return super().forecast_input(release, environment, request)


class _NeedsDetailsError(Exception):
    """The outlines in the store are not enough for a release."""


class _Outlines(StackObjects):
    """Has only the rules, so it evaluates no gates."""

    def forecast_input(self, release: Release, environment: str, request: Request | None = None) -> ForecastInput:
        raise _NeedsDetailsError

    @staticmethod
    def steps_of(release: Release) -> Sequence[NextStep]:
        if steps := whole_steps(release):
            return steps
        raise _NeedsDetailsError


async def read_trains(
    visit: Visit, readable: ReadableObjects, stacks: Sequence[str], day: str | None
) -> tuple[list[Meeting], list[str]]:
    """Return the summary of each train, and the calendars' problems, as if all objects were read. Raises PortError."""
    root, now, places = visit.site.root, visit.now, asyncio.Semaphore(_STACKS_AT_ONCE)
    # They are noted first: a later change must not be taken for one that was considered.
    versions = {stack: (readable.version(stack), readable.version(root)) for stack in stacks}
    rules = {stack: _rules_and_changes(readable, (stack, root)) for stack in stacks}
    stored = {stack: (readable.all(Release, (stack,)), readable.all(Promotion, (stack,))) for stack in stacks}
    changes = {stack: readable.all(ChangeRequest, (stack,)) for stack in stacks}

    def outline(stack: str) -> tuple[StackObjects, StackContent]:
        # No ordinary build is on the next train.
        releases, promotions = stored[stack] if day else _without_ordinary(*stored[stack], rules[stack])
        objects = _Outlines(stack, root, (each for each in rules[stack] if not isinstance(each, ChangeRequest)), now)
        content = replace(objects.train_content(), trusts_statuses=True, steps_of=objects.steps_of)
        return objects, replace(content, releases=releases, promotions=promotions, changes=changes[stack])

    async def rows_in(content: StackContent, calendar: ReleaseCalendar, train: TrainStatus) -> list[Row]:
        async with places:
            stack = content.name
            delegations = await visit.person.list_all(Delegation, stack)
            period = now.timestamp() // _REUSED_FOR, [each.at <= now for each in milestones(calendar, train)]
            key = versions[stack], delegations, calendar.metadata.uid, train, visit.zone.key, period
            read = partial(_read_rows, visit, readable, content, [*rules[stack], *delegations], calendar, train)
            return await visit.site.train_rows.get(stack, key, read)

    meetings, problems = [], []
    for calendar, contents in by_calendar(await asyncio.to_thread(lambda: [outline(stack) for stack in stacks])):
        releases = [release for each in contents for release in each.releases]
        try:
            train = await asyncio.to_thread(find_train, calendar, day, now, releases)
            by_stack = await asyncio.gather(*(rows_in(each, calendar, train) for each in contents))
            rows = list(chain.from_iterable(by_stack))
            view = train_view(calendar, train, contents, now, [each.passenger for each in rows])
            meetings.append(meeting_on(view, rows))
        except (InvalidTime, NoSuchTrain) as error:
            problems.append(str(error))
    return meetings, problems


async def _read_rows(
    visit: Visit,
    readable: ReadableObjects,
    outline: StackContent,
    rules: Sequence[AnyObject],
    calendar: ReleaseCalendar,
    train: TrainStatus,
) -> list[Row]:
    """Return the rows of one stack's releases, without the forecasts, which hold all objects. Raises InvalidTime."""
    stack, root, now, person = outline.name, visit.site.root, visit.now, visit.person

    def rows_from(objects: StackContent) -> list[Row]:
        passengers = passengers_of(calendar, train, objects, now)
        return [replace(each, passenger=_light(each.passenger)) for each in rows_of(passengers, train, now, visit.zone)]

    if readable.has_all(Release, stack) and readable.has_all(Promotion, stack):
        with suppress(_NeedsDetailsError):
            return await _from_outlines(visit, readable, outline, rows_from)
    possible = await asyncio.to_thread(lambda: list(possible_passengers(calendar, train, outline, now)))
    listed = {each.release.metadata.name for places in possible for each in places}
    releases, promotions = _without_ordinary(outline.releases, outline.promotions, rules, listed)
    content = replace(outline, releases=releases, promotions=promotions)
    current = _current(content, readable.all(ChangeRequest, (stack, root)))

    def evaluate(objects: Sequence[AnyObject]) -> tuple[list[Row], set[str]]:
        forecasts = _Forecasts(stack, root, objects, now)
        rows = rows_from(replace(forecasts.train_content(), trusts_statuses=True))
        return rows, forecasts.evaluated | {each.passenger.release for each in rows}

    async def read() -> list[AnyObject]:
        release_names, promotion_names = await asyncio.to_thread(_needed, content, readable, current)
        return [
            *rules,
            *await with_details(person, readable, Release, stack, release_names | listed, releases),
            *await with_details(person, readable, Promotion, stack, promotion_names, promotions),
        ]

    while True:
        rows, shown = await asyncio.to_thread(evaluate, await read())
        # Most candidates run somewhere, or wait. For the others, the promotions are read now.
        if shown <= current:
            return rows
        current |= shown


async def _from_outlines(
    visit: Visit, readable: ReadableObjects, outline: StackContent, rows_from: Callable[[StackContent], list[Row]]
) -> list[Row]:
    """The rows without any forecast. Raises _NeedsDetailsError, InvalidTime, and PortError.

    The store leaves out the deployment records of releases that run nowhere. So those are read that get a row, and
    those that were in production and are higher than what runs there, because they have overtaken others.
    """
    production = set(outline.production)
    targets = (row for each in outline.environments if each.metadata.name in production for row in each.status.targets)
    running = {row.application: version_order(row.version) for row in targets}
    releases = {each.metadata.name: each for each in outline.releases}
    unread = {
        name
        for name, each in releases.items()
        if readable.omitted(each).deployment_records and not each.status.environments
    }

    def was_ahead(release: Release) -> bool:
        if production.isdisjoint(readable.omitted(release).deployment_records):
            return False
        live = running.get(release.spec.application)
        return live is None or version_order(release.spec.version) > live

    wanted = {name for name in unread if was_ahead(releases[name])}
    while True:
        releases |= {each.metadata.name: each for each in await visit.person.get_each(Release, outline.name, wanted)}
        unread -= wanted
        content = replace(
            outline,
            releases=[*releases.values()],
            deployment_records_of=lambda each: readable.omitted(each).deployment_records,
        )
        rows = await asyncio.to_thread(rows_from, content)
        if not (wanted := unread & {each.passenger.release for each in rows}):
            return rows


def _light(passenger: Passenger) -> Passenger:
    other = passenger.held_up_by
    return replace(passenger, path=None, held_up_by=_light(other) if other is not None else None)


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
    """Leave out the past builds that no train needs, unless they are ``listed``, or their labels lag behind."""
    current = (each for each in promotions if PAST_LABEL not in each.metadata.labels)
    ordinary = {each.metadata.name for each in releases if each.metadata.labels.get(PAST_LABEL) == Past.ORDINARY}
    ordinary -= {name for _, name in needed_releases((*others, *current))}
    ordinary.difference_update(listed)
    return (
        [each for each in releases if each.metadata.name not in ordinary],
        [each for each in promotions if each.spec.release_ref.name not in ordinary],
    )


def _current(content: StackContent, changes: Iterable[ChangeRequest]) -> set[str]:
    """The releases that run, are being promoted, or are named by an open change."""
    names = {name for each in content.environments for row in each.status.targets for name in row.running_releases}
    names.update(each.spec.release_ref.name for each in content.promotions if not each.status.has_ended)
    for spec in (each.spec for each in changes if not each.status.has_ended):
        names.update(
            filter(None, (spec.release, spec.replaces.release if spec.replaces else None)), spec.together or ()
        )
        names.update(row.name for row in spec.releases or () if row.stack == content.name)
    return names


def _needed(content: StackContent, readable: ReadableObjects, current: Collection[str]) -> tuple[set[str], set[str]]:
    """The releases and the promotions whose details gates look at, if they are evaluated for ``current`` releases."""
    production = set(content.production)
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
        if (
            is_fix
            or release.spec.adopts
            or omitted.is_irreversible
            or not production.isdisjoint(omitted.deployment_records)
        ):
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
