"""A meeting of the change advisory board: the agenda, many decisions at once, and the minutes."""

import asyncio
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from typing import Any, Final

from aiohttp import web
from multidict import MultiDictProxy

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.kinds import CHANGE_REQUEST
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange
from lockflight.insight.views import agenda as view
from lockflight.insight.views.minutes import minutes_document
from lockflight.policy.calendar.meetings import Meeting, meetings
from lockflight.policy.calendar.times import InvalidTime, read_day
from lockflight.policy.changes.emergency import owes_ratification
from lockflight.policy.changes.lifecycle import DecisionRequest, asked_to_approve
from lockflight.policy.terms.rights import APPROVE
from lockflight.ports.errors import PortError, RefusedError
from lockflight.web import decisions
from lockflight.web.decisions import Given
from lockflight.web.readable import ReadableObjects
from lockflight.web.visit import Visit

_AT_ONCE: Final = 6
"""Decisions that are sent at the same time."""
_MOST: Final = 200
"""Decisions in one form."""
_WEEKS: Final = timedelta(weeks=6)


@dataclass(frozen=True, slots=True)
class Item:
    """A change on the agenda, and the roles in which the person can decide on it."""

    change: ChangeRequest
    asked: tuple[DecisionRequest, ...]
    roles: tuple[str, ...]
    topics: tuple[str, ...]

    @property
    def value(self) -> str:
        """The value of a checkbox: the change, and the digest of the plan that is shown."""
        meta, status = self.change.metadata, self.change.status
        return f"{meta.namespace}/{meta.name}/{meta.generation}/{status.plan_digest}"

    @property
    def together(self) -> bool:
        """Whether it can be ticked along with others."""
        return bool(self.roles) and not self.topics and not self.change.status.plan_digest_demanded


@dataclass(frozen=True, slots=True)
class Ticked:
    """A change that was ticked, with the plan that was shown."""

    namespace: str
    name: str
    given: Given


@dataclass(frozen=True, slots=True)
class Result:
    """What the API server made of a decision."""

    ticked: Ticked
    problem: str = ""


async def show(visit: Visit) -> web.Response:
    """``/cab``: the agenda. ``day`` is the date of the meeting, ``stack`` a filter."""
    stacks = await _stacks(visit)
    objects = await visit.objects(stacks)
    agenda = _agenda(visit, objects, stacks)
    items = await _items(visit, objects, agenda.to_decide)
    to_approve = [item for item in items if view.can_be_decided(item.change)]
    ratify = await _items(visit, objects, (change for change in agenda.to_review if owes_ratification(change)))
    return visit.page(
        "cab.html",
        live=stacks,
        title="Change advisory board",
        view=view,
        day=agenda.day,
        meetings=_meetings(visit, objects, stacks),
        ratify=ratify,
        discuss=[item for item in to_approve if not item.together],
        together=[item for item in to_approve if item.together],
        not_ready=[item for item in items if not view.can_be_decided(item.change)],
        review=[change for change in agenda.to_review if not owes_ratification(change)],
        rules=agenda.rules,
        all_rules=agenda.all_rules,
        roles=sorted({role for item in to_approve if item.together for role in item.roles}),
        command=f"lockflight cab agenda -A --meeting {agenda.day}",
        decide_command="\n".join(
            f"lockflight -n {namespace} cab approve --meeting {agenda.day} --role ROLE"
            for namespace in sorted({item.change.metadata.namespace for item in (*to_approve, *ratify)})
        ),
    )


async def decide(visit: Visit) -> web.Response:
    """Show the selected changes, then send the decisions, and show which ones were accepted."""
    form = await visit.request.post()
    ticked = _ticked(form)
    if "send" not in form:
        objects = await visit.objects(await visit.stacks())
        changes = [objects.get(ChangeRequest, each.namespace, each.name) for each in ticked]
        rows = [(each, change) for each, change in zip(ticked, changes, strict=True) if change is not None]
        if not rows:
            raise web.HTTPNotFound(text="None of these changes exists where you may read changes: reload the agenda.")
        return visit.page("cab_look.html", title="Review", view=view, rows=rows, given=ticked[0].given)
    at_once = asyncio.Semaphore(_AT_ONCE)

    async def send(each: Ticked) -> Result:
        async with at_once:
            try:
                await decisions.send(visit, CHANGE_REQUEST, each.namespace, each.name, "approvals", each.given)
            except RefusedError as problem:
                return Result(each, decisions.plain(problem))
            except PortError as problem:
                return Result(each, f"not sent: {problem}")
        return Result(each)

    results = await asyncio.gather(*(send(each) for each in ticked))
    return visit.page(
        "cab_done.html",
        title="Decisions",
        given=ticked[0].given,
        done=[r for r in results if not r.problem],
        refused=[r for r in results if r.problem],
    )


async def minutes(visit: Visit) -> web.Response:
    """``/cab/minutes``: the decisions of a day."""
    stacks = await _stacks(visit)
    objects = await visit.objects(stacks)
    agenda = _agenda(visit, objects, stacks)
    return visit.page(
        "minutes.html",
        live=stacks,
        title=f"Minutes of {agenda.day}",
        day=agenda.day,
        document=minutes_document(agenda, visit.now, ", ".join(stacks)),
        command=f"lockflight cab minutes -A --meeting {agenda.day} --file minutes.pdf",
    )


def _agenda(visit: Visit, objects: ReadableObjects, stacks: Sequence[str]) -> view.Agenda:
    rules: list[view.Rule] = [
        *objects.all(Environment, stacks),
        *objects.all(ReleaseCalendar, stacks),
        *objects.all(FreezeWindow, stacks),
        *objects.all(StandardChange, stacks),
    ]
    return view.agenda(objects.all(ChangeRequest, stacks), rules, _day(visit), visit.zone)


def _day(visit: Visit) -> date:
    text = visit.request.query.get("day")
    try:
        return read_day(text) if text else visit.now.astimezone(visit.zone).date()
    except ValueError as problem:
        raise web.HTTPBadRequest(text=f"{text} is not a date: write one such as 2026-12-01.") from problem


async def _stacks(visit: Visit) -> list[str]:
    all_stacks = [*await visit.stacks(), *await visit.person.may_list(CHANGE_REQUEST.plural, (visit.site.root,))]
    selected = [name for name in visit.request.query.getall("stack", []) if name in all_stacks]
    return selected or all_stacks


async def _items(visit: Visit, objects: ReadableObjects, changes: Iterable[ChangeRequest]) -> list[Item]:
    """The changes with what the person can do about them, earliest schedule first. Raises PortError."""
    item_rows, role_names = [], dict[str, set[str]]()
    for change in changes:
        release = objects.get(Release, change.metadata.namespace, change.spec.release)
        requests = tuple(asked_to_approve(change, release))
        free = {each.role for each in requests if each.excludes(visit.person.name, visit.persons) is None}
        role_names.setdefault(change.metadata.namespace, set()).update(free)
        item_rows.append((change, requests, free))
    own_roles = {
        namespace: set(await visit.person.roles(APPROVE, namespace, sorted(names)))
        for namespace, names in role_names.items()
    }
    items = [
        Item(change, asked, tuple(sorted(free & own_roles[change.metadata.namespace])), view.to_discuss(change))
        for change, asked, free in item_rows
    ]
    return sorted(
        items, key=lambda i: (_start(i.change, visit.now), i.change.metadata.namespace, i.change.metadata.name)
    )


def _start(change: ChangeRequest, now: datetime) -> datetime:
    return change.spec.schedule.start if change.spec.schedule else now


def _meetings(visit: Visit, objects: ReadableObjects, stacks: Iterable[str]) -> list[Meeting]:
    """The meetings of the next weeks, from all calendars, without duplicates."""
    today = datetime.combine(visit.now.astimezone(visit.zone).date(), time(0), visit.zone)
    next_meetings: dict[datetime, Meeting] = {}
    for calendar in objects.all(ReleaseCalendar, {*stacks, visit.site.root}):
        try:
            next_meetings |= {meeting.at: meeting for meeting in meetings(calendar, today, today + _WEEKS)}
        except InvalidTime:
            continue
    return [next_meetings[meeting_time] for meeting_time in sorted(next_meetings)][:6]


def _ticked(form: MultiDictProxy[Any]) -> list[Ticked]:
    """The changes in the form. Raises HTTPBadRequest."""
    selected = []
    for value in dict.fromkeys(form.getall("change", [])):
        parts = str(value).split("/")
        if len(parts) != 4:
            raise web.HTTPBadRequest(text="The form is incomplete: go back, reload the page, and decide again.")
        namespace, name, generation, digest = parts
        selected.append(Ticked(namespace, name, decisions.given(form, digest, generation)))
    if not selected:
        raise web.HTTPBadRequest(text="No change was ticked: go back, and tick those that you decide on.")
    if len(selected) > _MOST:
        raise web.HTTPBadRequest(text=f"More than {_MOST} changes were ticked: decide on fewer at once.")
    return selected
