"""Renders the page with the delivery figures (DORA) of one stack, or of all that the visitor may read."""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import Final

from aiohttp import web

from lockflight.adapters.api_client import UnauthenticatedError
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.kinds import AUDIT_RECORD
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.insight.common.document import Document
from lockflight.insight.history import delivery as view
from lockflight.insight.history.cadence import WITHOUT_TRAIL, cadence_document, describe_gap, first_counted
from lockflight.insight.history.maturity import Thresholds, counted_since, maturity
from lockflight.insight.promotions.board import ordered
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.calendar.trains import past_trains
from lockflight.policy.history.deliveries import DeliveryHistory, DeliveryRecords
from lockflight.policy.history.delivery_figures import deliveries, recent_figures, recoveries, rollbacks
from lockflight.ports.errors import PortError
from lockflight.web.details import with_details
from lockflight.web.pages.calendar import followed_calendars
from lockflight.web.readable import ReadableObjects
from lockflight.web.visit import Visit

_AT_ONCE: Final = 4
_TRAINS: Final = 6
_DEFAULT_DAYS: Final = 30


@dataclass(frozen=True, slots=True)
class _Stack:
    """What one stack adds to the page."""

    name: str
    activity: view.Activity = field(default_factory=view.Activity)
    is_counted: bool = False
    note: str = ""
    """Why it is not counted, or why its figures may be wrong."""
    is_troubled: bool = False
    """Whether something of it could not be read."""
    cadence: Document | None = None
    gap: str = ""
    """Which deleted objects are not counted, although the person may read the audit trail."""


async def show(visit: Visit) -> web.Response:
    """``/delivery``, for all stacks or for ``stack``; in production or in ``environment``; for the last ``days``."""
    query, now = visit.request.query, visit.now
    first, visible = await visit.one_stack()
    is_one = query.get("stack") == first or len(visible) == 1
    names = [first] if is_one else visible
    objects = await visit.objects(names)
    environments = list(dict.fromkeys(each.metadata.name for each in ordered(objects.all(Environment, names))))
    environment = query.get("environment") if query.get("environment") in environments else None
    days = next((days for days in view.PERIODS if str(days) == query.get("days")), _DEFAULT_DAYS)
    at_once, start = asyncio.Semaphore(_AT_ONCE), now - timedelta(days=days)
    trail, trail_problem = await _read_trail(visit, names)

    async def read(name: str) -> _Stack:
        async with at_once:
            recorded = trail.get(name)
            stack = await _read(
                visit, objects, name, environment, recorded, with_cadence=is_one and environment is None
            )
        # The tiles compare with the period before.
        gap = describe_gap(recorded, start - timedelta(days=days)) if recorded and stack.is_counted else ""
        return replace(stack, gap=gap)

    stacks = await asyncio.gather(*map(read, names))
    activity = view.combine([stack.activity for stack in stacks])
    columns = view.columns(activity, now, days, visit.zone)
    return visit.page(
        "delivery.html",
        # Any news would make the page of all stacks read all their promotions again.
        live=names if is_one else None,
        title="Delivery",
        visible=visible,
        stack=first if is_one else None,
        environments=environments,
        environment=environment,
        days=days,
        start=start,
        stacks=[(stack, stack.activity.between(start)) for stack in stacks],
        gap=trail_problem or _describe_gaps(stacks),
        total=activity.between(start),
        tiles=view.tiles(activity, now, days),
        columns=columns,
        charts=view.charts(columns, view.PERIODS[days]),
        view=view,
        command=f"lockflight -n {first} report cadence",
    )


async def _read_trail(visit: Visit, stacks: Sequence[str]) -> tuple[Mapping[str, DeliveryRecords], str]:
    """The records by stack, or why there are none. Raises UnauthenticatedError."""
    try:
        if not await visit.person.may_list(AUDIT_RECORD.plural, (visit.site.root,)):
            return {}, WITHOUT_TRAIL
        return await visit.person.delivery_records(visit.site.root, stacks), ""
    except UnauthenticatedError:
        raise
    except PortError as error:
        return {}, f"Deleted objects are not counted, because the audit trail cannot be read: {error}."


def _describe_gaps(stacks: Sequence[_Stack]) -> str:
    """The gap of the first stack that has one."""
    affected = [stack for stack in stacks if stack.gap]
    if not affected:
        return ""
    others = f" Other stacks with such a gap: {len(affected) - 1}." if affected[1:] else ""
    return f"{affected[0].name}: {affected[0].gap}{others}"


async def _read(
    visit: Visit,
    objects: ReadableObjects,
    name: str,
    environment: str | None,
    recorded: DeliveryRecords | None,
    *,
    with_cadence: bool,
) -> _Stack:
    """The deployments of a stack to ``environment``, or to production. Raises only UnauthenticatedError."""
    if not objects.may_list(Environment, name):
        return _Stack(name, note="you may not read its environments", is_troubled=True)
    chosen = [
        each.metadata.name
        for each in objects.all(Environment, (name,))
        if (each.metadata.name == environment if environment else each.spec.tier is Tier.PRODUCTION)
    ]
    gaps = _gaps(objects, name)
    if not chosen:
        lacking = f"it has no environment {environment}" if environment else "it has no production environment"
        return _Stack(name, note=gaps or lacking, is_troubled=bool(gaps))
    try:
        # The figures of trains also count the checks in all other environments.
        stored = objects.all(Promotion, (name,))
        counted = {each.metadata.name for each in stored if with_cadence or each.spec.environment_ref.name in chosen}
        promotions = await with_details(visit.person, objects, Promotion, name, counted)
    except UnauthenticatedError:
        raise
    except PortError as error:
        return _Stack(name, note=f"its promotions cannot be read: {error}", is_troubled=True)
    history = (recorded or DeliveryRecords()).history(
        promotions, objects.all(Release, (name,)), objects.all(ChangeRequest, (name,)), chosen
    )
    activity = view.Activity(
        deliveries(history, chosen),
        recoveries(history, chosen),
        rollbacks(history, chosen),
    )
    cadence = _cadence(visit, objects, name, history, chosen, recorded) if with_cadence else None
    return _Stack(name, view.combine([activity]), is_counted=True, note=gaps, is_troubled=bool(gaps), cadence=cadence)


def _gaps(objects: ReadableObjects, stack: str) -> str:
    """What the figures of a stack depend on, but cannot be read."""
    may_read = {"releases": objects.may_list(Release, stack), "changes": objects.may_list(ChangeRequest, stack)}
    hidden = [plural for plural, is_readable in may_read.items() if not is_readable]
    if hidden:
        return f"you may not read its {' and '.join(hidden)}"
    counted_kinds = [model.__name__ for model in (Environment, Promotion, Release, ChangeRequest)]
    broken = [f"{kind} {name}" for kind, _, name in objects.unreadable((stack,)) if kind in counted_kinds]
    more = f" and {len(broken) - 1} more" if broken[1:] else ""
    return f"{broken[0]}{more} cannot be read" if broken else ""


def _cadence(
    visit: Visit,
    objects: ReadableObjects,
    stack: str,
    history: DeliveryHistory,
    production: Sequence[str],
    recorded: DeliveryRecords | None,
) -> Document | None:
    """What ``lockflight report cadence`` prints; None without trains."""
    calendars = followed_calendars(objects, visit.site.root, (stack,), (Tier.PRODUCTION,))
    try:
        trains = past_trains(calendars[0], visit.now)[-_TRAINS:] if calendars else ()
    except InvalidTime:
        # The pages Calendar and Trains say what is wrong with it.
        return None
    if not trains:
        return None
    recent = recent_figures(history, production, visit.now)
    since = counted_since(calendars[0], trains, visit.now)
    figures = maturity(trains, history, production, Thresholds(), since=since)
    # The page itself says so if the trail was not read.
    gap = describe_gap(recorded, first_counted(trains, visit.now, since)) if recorded else ""
    return cadence_document(stack, calendars[0], figures, recent, visit.now, visit.zone, gap)
