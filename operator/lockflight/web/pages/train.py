"""A release train: what goes live with it, what is at risk, and who has to act, as ``lockflight train`` shows it."""

import asyncio
import shlex
from collections import Counter
from collections.abc import Sequence
from functools import partial

from aiohttp import web

from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.next_steps import NextStep, StepAction
from lockflight.insight.roles import required_roles
from lockflight.insight.views.train import AT_RISK_MEANS, Standing
from lockflight.insight.views.train_cause import APPROVE
from lockflight.insight.views.train_dates import name_or_day
from lockflight.insight.views.train_meeting import Meeting, Point
from lockflight.insight.views.train_tasks import Task
from lockflight.operations.train.listing import Step
from lockflight.operations.train.steps import STEPS
from lockflight.policy.terms.rights import APPROVAL_ROLES, RELEASE_MANAGER
from lockflight.web.forms import Line
from lockflight.web.pages.calendar import followed_calendars
from lockflight.web.person import Right
from lockflight.web.readable import ReadableObjects
from lockflight.web.train_objects import read_trains
from lockflight.web.visit import Visit
from lockflight.web.waiting import own_among


async def show(visit: Visit) -> web.Response:
    """``/trains`` of all stacks, or of one ``stack``. ``day`` selects the train; the default is the one in production,
    or the next one. ``state`` leaves only the rows with that standing.
    """
    visible, root, query = await visit.stacks(), visit.site.root, visit.request.query
    chosen, day = query.get("stack") if query.get("stack") in visible else None, query.get("day") or None
    readable = await visit.objects(visible)
    stacks = [
        stack
        for stack in ([chosen] if chosen else visible)
        if followed_calendars(readable, root, (stack,), (Tier.PRODUCTION,))
    ]
    meetings, problems = await read_trains(visit, readable, stacks, day)
    offers = {each.view.calendar: await _offers(visit, readable, each) for each in meetings}
    commands = (f"lockflight -n {stack} train" + (f" {shlex.quote(day)}" if day else "") for stack in stacks)
    return visit.page(
        "trains.html",
        live=[chosen] if chosen else visible,
        title="Trains",
        stack=chosen,
        visible=visible,
        day=day,
        meetings=meetings,
        offers=offers,
        own_steps={
            each.view.calendar: await _own_step(visit, readable, each, offers[each.view.calendar]) for each in meetings
        },
        state=next((each for each in Standing if each == query.get("state")), None),
        standings=list(Standing)[::-1],
        at_risk_means=AT_RISK_MEANS,
        problems=problems,
        name_or_day=partial(name_or_day, now=visit.now),
        command="\n".join(commands) if meetings else "",
    )


async def _offers(visit: Visit, readable: ReadableObjects, meeting: Meeting) -> list[Line]:
    """The steps that the person may take in any stack of the train. Raises PortError."""
    view = meeting.view
    with_releases, offers = sorted({each.stack for each in view.passengers}), []
    environments = readable.all(Environment, (*with_releases, visit.site.root))
    roles = sorted({RELEASE_MANAGER, *(role for each in environments for role in required_roles(each.spec.dump()))})

    is_stopped = bool(view.stops) or any(each.stops or any(map(_is_hold, each.tasks)) for each in view.passengers)

    async def may(step: Step, namespace: str) -> bool:
        verb, resource = step.right
        if resource == APPROVAL_ROLES:
            return bool(await visit.person.roles(verb, namespace, roles))
        rights = filter(None, (step.right, step.usual_right))
        return all([await visit.person.may(Right(*each, namespace)) for each in rights])

    for step in STEPS.values():
        stacks = sorted(view.stacks) if step.is_for_empty_train else with_releases
        if not stacks or (step.name == "unhold" and not is_stopped):
            continue
        is_for_calendar = step.is_for_calendar
        namespaces = [view.calendar.partition("/")[0]] if is_for_calendar else stacks
        answers = await asyncio.gather(*(may(step, each) for each in namespaces))
        allowed = [each for each, answer in zip(namespaces, answers, strict=True) if answer]
        if allowed:
            environment = _next_environment(meeting) if step.name == "promote" else None
            address = visit.link(
                "trains", step.name, day=view.train.name, stack=stacks if is_for_calendar else allowed, env=environment
            )
            offers.append(Line(step.verb, address))
    return offers


def _next_environment(meeting: Meeting) -> str | None:
    """The environment of the most urgent promotion, or else the one that most releases have before them."""
    if (point := next((each for each in meeting.points if each.step == "promote"), None)) is not None:
        return point.environment
    ahead = (next((s for s in each.progress.stages if s.state is None), None) for each in meeting.view.passengers)
    names = Counter(each.environment for each in ahead if each is not None)
    return next((name for name, _ in names.most_common(1)), None)


def _is_hold(task: Task) -> bool:
    return task.step is not None and task.step.action is StepAction.UNHOLD and task.step.object.kind == "Release"


async def _own_step(
    visit: Visit, readable: ReadableObjects, meeting: Meeting, offers: Sequence[Line]
) -> tuple[Point, Line] | None:
    """The most urgent thing that the person can do now, and its button. Raises PortError."""
    steps = [task.step for each in meeting.view.passengers for task in each.due if task.step is not None]
    # A review names one role, but release managers close the changes of their trains, too.
    steps += [each.with_fields(who=RELEASE_MANAGER) for each in steps if each.action is StepAction.REVIEW]
    links = {_key(each.step): each.link(visit) for each in await own_among(visit, readable, steps)}
    point = next(iter(meeting.points_for(lambda _, task: _key(task.step) in links)), None)
    if point is not None and (task := point.rows[0].cause.task) is not None and task.step is not None:
        return point, _button(visit, meeting, point, task.step, links[_key(task.step)])
    holds = (each for each in meeting.points if each.step == "unhold" and _has_held(visit.person.name, each))
    resume = (each for each in offers if each.text == STEPS["unhold"].verb)
    return next(zip(holds, resume, strict=False), None)


def _has_held(person: str, point: Point) -> bool:
    return any(stop.metadata.creator == person for row in point.rows for stop in row.passenger.stops)


def _key(step: NextStep | None) -> object:
    return step and (step.what, step.object, None if step.action is StepAction.REVIEW else step.who)


def _button(visit: Visit, meeting: Meeting, point: Point, step: NextStep, page: str) -> Line:
    """A step of the train does it for all releases. For anything else, it opens the ``page`` of the first of them."""
    if point.step == APPROVE:
        return Line("Open the CAB's agenda", visit.link("cab"))
    if point.step is not None:
        stacks = sorted({each.passenger.stack for each in point.rows})
        environment = point.environment if point.step in ("promote", "sign-off") else None
        role = step.who if step.action is StepAction.SIGN_OFF else None
        address = visit.link(
            "trains", point.step, day=meeting.view.train.name, stack=stacks, env=environment, role=role
        )
        return Line(STEPS[point.step].verb, address)
    return Line(f"Open {step.object.name}", page)
