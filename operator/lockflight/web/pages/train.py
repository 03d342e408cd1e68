"""A release train: what goes live with it, what is at risk, and who has to act, as ``lockflight train`` shows it."""

import asyncio
import shlex
from collections import Counter

from aiohttp import web

from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.insight.roles import required_roles
from lockflight.insight.views.headline import who_acts
from lockflight.insight.views.train import TrainView
from lockflight.insight.views.train_cause import cause
from lockflight.operations.train.listing import Step
from lockflight.operations.train.steps import STEPS
from lockflight.policy.terms.rights import APPROVAL_ROLES, RELEASE_MANAGER
from lockflight.web.forms import Line
from lockflight.web.pages.calendar import followed_calendars
from lockflight.web.person import Right
from lockflight.web.readable import ReadableObjects
from lockflight.web.train_objects import read_trains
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
    views, problems = await read_trains(visit, readable, stacks, day)
    commands = (f"lockflight -n {stack} train" + (f" {shlex.quote(day)}" if day else "") for stack in stacks)
    return visit.page(
        "trains.html",
        live=[chosen] if chosen else visible,
        title="Trains",
        stack=chosen,
        visible=visible,
        day=day,
        views=views,
        offers={view.calendar: await _offers(visit, readable, view) for view in views},
        problems=problems,
        cause=cause,
        who_acts=who_acts,
        command="\n".join(commands) if views else "",
    )


async def _offers(visit: Visit, readable: ReadableObjects, view: TrainView) -> list[Line]:
    """The steps that the person may take in any stack of the train. Raises PortError."""
    with_releases, offers = sorted({each.stack for each in view.passengers}), []
    environments = readable.all(Environment, (*with_releases, visit.site.root))
    roles = sorted({RELEASE_MANAGER, *(role for each in environments for role in required_roles(each.spec.dump()))})

    async def may(step: Step, namespace: str) -> bool:
        verb, resource = step.right
        if resource == APPROVAL_ROLES:
            return bool(await visit.person.roles(verb, namespace, roles))
        rights = filter(None, (step.right, step.usual_right))
        return all([await visit.person.may(Right(*each, namespace)) for each in rights])

    for step in STEPS.values():
        stacks = sorted(view.stacks) if step.is_for_empty_train else with_releases
        if not stacks:
            continue
        is_for_calendar = step.is_for_calendar
        namespaces = [view.calendar.partition("/")[0]] if is_for_calendar else stacks
        answers = await asyncio.gather(*(may(step, each) for each in namespaces))
        allowed = [each for each, answer in zip(namespaces, answers, strict=True) if answer]
        if allowed:
            environment = _next_environment(view) if step.name == "promote" else None
            address = visit.link(
                "trains", step.name, day=view.train.name, stack=stacks if is_for_calendar else allowed, env=environment
            )
            offers.append(Line(step.verb, address))
    return offers


def _next_environment(view: TrainView) -> str | None:
    """The environment to which most releases have to be promoted next."""
    paths = (each.path.stages for each in view.passengers if each.path is not None)
    ahead = (next((s.environment for s in stages if not (s.passed or s.promotion)), None) for stages in paths)
    return next((name for name, _ in Counter(filter(None, ahead)).most_common(1)), None)
