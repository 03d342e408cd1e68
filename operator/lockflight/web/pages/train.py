"""A release train: what goes live with it, what is at risk, and who has to act, as ``lockflight train`` shows it."""

import asyncio
import shlex
from collections.abc import Iterable
from datetime import datetime

from aiohttp import web

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.delegation import Delegation
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.kinds import AnyObject
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange
from lockflight.insight.stack_objects import StackObjects
from lockflight.insight.views import train_rows as rows
from lockflight.insight.views.train import NoSuchTrain, TrainView, find_train, train_view
from lockflight.policy.calendar.times import InvalidTime
from lockflight.web.visit import Visit


async def show(visit: Visit) -> web.Response:
    """``/trains`` of one ``stack``. ``day`` selects the train; the default is the one in production, or the next
    one.
    """
    stack, all_stacks = await visit.one_stack()
    root, person, readable = visit.site.root, visit.person, await visit.objects((stack,))
    namespaces, day = (stack, root), visit.request.query.get("day") or None
    objects: list[AnyObject] = [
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
    # A forecast for each release takes a while.
    views, problems = await asyncio.to_thread(_trains, stack, root, objects, visit.now, day)
    return visit.page(
        "trains.html",
        live=(stack,),
        title="Trains",
        stack=stack,
        visible=all_stacks,
        day=day,
        views=views,
        problems=problems,
        rows=rows,
        command=f"lockflight -n {stack} train" + (f" {shlex.quote(day)}" if day else "") if views else "",
    )


def _trains(
    stack: str, root: str, objects: Iterable[AnyObject], now: datetime, day: str | None
) -> tuple[list[TrainView], list[str]]:
    """The train of each calendar that production follows, and what is wrong with the others."""
    stack_objects = StackObjects(stack, root, objects, now)
    views, problems = [], []
    for calendar in {c.metadata.uid: c for c in stack_objects.train_calendars()}.values():
        try:
            views.append(train_view(calendar, find_train(calendar, day, now), [stack_objects.train_content()], now))
        except (InvalidTime, NoSuchTrain) as problem:
            problems.append(str(problem))
    return views, problems
