"""A release train: what goes live with it, what is at risk, and who has to act, as ``lockflight train`` shows it."""

import asyncio
import shlex
from collections.abc import Iterable, Mapping
from datetime import datetime

from aiohttp import web

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.delegation import Delegation
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.kinds import AnyObject
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange
from lockflight.insight.stack_objects import StackObjects
from lockflight.insight.views.headline import who_acts
from lockflight.insight.views.train import NoSuchTrain, StackContent, TrainView, find_train, train_view
from lockflight.insight.views.train_cause import cause
from lockflight.policy.calendar.times import InvalidTime
from lockflight.web.pages.calendar import followed_calendars
from lockflight.web.readable import ReadableObjects
from lockflight.web.visit import Visit


async def show(visit: Visit) -> web.Response:
    """``/trains`` of all stacks, or of one ``stack``. ``day`` selects the train; the default is the one in production,
    or the next one.
    """
    visible, root, query = await visit.stacks(), visit.site.root, visit.request.query
    chosen, day = query.get("stack") if query.get("stack") in visible else None, query.get("day") or None
    readable = await visit.objects(visible)
    stacks = [
        stack
        for stack in ([chosen] if chosen else visible)
        if followed_calendars(readable, root, (stack,), (Tier.PRODUCTION,))
    ]
    objects = dict(zip(stacks, await asyncio.gather(*(_read(visit, readable, s) for s in stacks)), strict=True))
    # A forecast for each release takes a while.
    views, problems = await asyncio.to_thread(_trains, root, objects, visit.now, day)
    commands = (f"lockflight -n {stack} train" + (f" {shlex.quote(day)}" if day else "") for stack in stacks)
    return visit.page(
        "trains.html",
        live=[chosen] if chosen else visible,
        title="Trains",
        stack=chosen,
        visible=visible,
        day=day,
        views=views,
        problems=problems,
        cause=cause,
        who_acts=who_acts,
        command="\n".join(commands) if views else "",
    )


async def _read(visit: Visit, readable: ReadableObjects, stack: str) -> list[AnyObject]:
    namespaces, person = (stack, visit.site.root), visit.person
    return [
        *readable.all(Environment, namespaces),
        *readable.all(ChangeRequest, namespaces),
        *readable.all(FreezeWindow, namespaces),
        *readable.all(ReleaseCalendar, namespaces),
        *readable.all(StandardChange, namespaces),
        # The store has no details of these.
        *await person.list_all(Release, stack),
        *await person.list_all(Promotion, stack),
        *await person.list_all(Delegation, stack),
    ]


def _trains(
    root: str, objects: Mapping[str, Iterable[AnyObject]], now: datetime, day: str | None
) -> tuple[list[TrainView], list[str]]:
    """The train of each calendar that production follows, and what is wrong with the others."""
    calendars: dict[str, tuple[ReleaseCalendar, list[StackContent]]] = {}
    for name, of_stack in objects.items():
        stack = StackObjects(name, root, of_stack, now)
        for uid, calendar in {each.metadata.uid: each for each in stack.train_calendars()}.items():
            calendars.setdefault(uid, (calendar, []))[1].append(stack.train_content())
    views, problems = [], []
    for calendar, contents in calendars.values():
        try:
            views.append(train_view(calendar, find_train(calendar, day, now), contents, now))
        except (InvalidTime, NoSuchTrain) as error:
            problems.append(str(error))
    return views, problems
