"""Renders the page of a release train: what goes live with it, what is at risk, and who has to act.

It shows the same as ``lockflight train``. A "point" is one open step, with all the releases that need it.
"""

import asyncio
import shlex
from collections import Counter
from functools import partial
from typing import Final

from aiohttp import web

from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.next_steps import NextStep, StepAction
from lockflight.insight.approvals.roles import required_roles
from lockflight.insight.calendar.train import AT_RISK_MEANS, Standing
from lockflight.insight.calendar.train_dates import name_or_day
from lockflight.insight.calendar.train_meeting import Meeting, MeetingPoint
from lockflight.insight.calendar.train_steps import AFTER_TROUBLE, TrainStep
from lockflight.operations.calendar.train.listing import Step
from lockflight.operations.calendar.train.steps import STEPS
from lockflight.policy.approvals.rights import APPROVAL_ROLES, RELEASE_MANAGER
from lockflight.web.buttons import Offer
from lockflight.web.pages.calendar import followed_calendars
from lockflight.web.person import Right
from lockflight.web.readable import ReadableObjects
from lockflight.web.train_objects import read_trains
from lockflight.web.visit import Visit
from lockflight.web.waiting import main_step

_FOR_ALL: Final = {
    StepAction.SIGN_OFF: "sign-off",
    StepAction.RAISE_CHANGE: "raise",
    StepAction.PROMOTE: "promote",
    StepAction.REVIEW: "review",
}
"""The steps of a train that take a next step for all of its releases."""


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
        own_steps={each.view.calendar: await _own_step(visit, readable, each) for each in meetings},
        after_trouble=AFTER_TROUBLE,
        state=next((each for each in Standing if each == query.get("state")), None),
        standings=list(Standing)[::-1],
        at_risk_means=AT_RISK_MEANS,
        problems=problems,
        name_or_day=partial(name_or_day, now=visit.now),
        command="\n".join(commands) if meetings else "",
    )


async def _offers(visit: Visit, readable: ReadableObjects, meeting: Meeting) -> list[Offer]:
    """The steps that the person may take in any stack of the train. Raises PortError."""
    view = meeting.view
    with_releases, offers = sorted({each.stack for each in view.passengers}), []
    environments = readable.all(Environment, (*with_releases, visit.site.root))
    roles = sorted({RELEASE_MANAGER, *(role for each in environments for role in required_roles(each.spec.dump()))})

    is_stopped = bool(view.stops) or any(each.stops or any(map(_is_hold, each.steps)) for each in view.passengers)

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
            offers.append(Offer(step.verb, address))
    return offers


def _next_environment(meeting: Meeting) -> str | None:
    """The environment of the most urgent promotion, or else the one that most releases have before them."""
    due = (each for point in meeting.points for each in point.due)
    if (promoting := next((each for each in due if each.step.action is StepAction.PROMOTE), None)) is not None:
        return promoting.environment
    ahead = (next((s for s in each.progress.stages if s.state is None), None) for each in meeting.view.passengers)
    names = Counter(each.environment for each in ahead if each is not None)
    return next((name for name, _ in names.most_common(1)), None)


def _is_hold(placed: TrainStep) -> bool:
    return placed.step.action is StepAction.UNHOLD and placed.step.object.kind == "Release"


async def _own_step(visit: Visit, readable: ReadableObjects, meeting: Meeting) -> tuple[MeetingPoint, Offer] | None:
    """The first point that the person can end now, and its button. Raises PortError."""
    steps: dict[NextStep, tuple[MeetingPoint, TrainStep]] = {}
    for point in meeting.points:
        for placed in point.due:
            steps.setdefault(placed.step, (point, placed))
            if placed.step.action is StepAction.REVIEW:
                # A review names one role, but release managers close the changes of their trains, too.
                steps.setdefault(placed.step.with_fields(who=RELEASE_MANAGER), (point, placed))
    if (main := await main_step(visit, readable, steps)) is None:
        return None
    point, placed = steps[main.step]
    return point, _for_all(visit, meeting, point, placed) or main.button


def _for_all(visit: Visit, meeting: Meeting, point: MeetingPoint, placed: TrainStep) -> Offer | None:
    """The button that takes the step for all releases of the point, if there is one."""
    step = placed.step
    if placed.is_own and step.action is StepAction.APPROVE:
        return Offer("Open the CAB's agenda", visit.link("cab"))
    if not placed.is_own or step.action not in _FOR_ALL:
        return None
    address = visit.link(
        "trains",
        _FOR_ALL[step.action],
        day=meeting.view.train.name,
        stack=sorted({each.passenger.stack for each in point.rows}),
        env=placed.environment if step.action in (StepAction.PROMOTE, StepAction.SIGN_OFF) else None,
        role=step.who if step.action is StepAction.SIGN_OFF else None,
    )
    return Offer(STEPS[_FOR_ALL[step.action]].verb, address)
