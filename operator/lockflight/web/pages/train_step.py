"""Renders the form for a step on a whole train, such as "promote": a list to choose from, and then each result."""

import asyncio
import shlex
from collections.abc import Mapping, Sequence
from copy import copy
from functools import partial
from typing import Any, Final
from weakref import WeakValueDictionary

from aiohttp import web

from lockflight.adapters.api_client import UnauthenticatedError
from lockflight.api.environment import Environment
from lockflight.operations.approvals.decisions import MAX_COMMENT
from lockflight.operations.calendar.train.listing import (
    Answers,
    Listing,
    Outcome,
    Result,
    Step,
    carry_out,
    read_listing,
)
from lockflight.operations.calendar.train.steps import STEPS
from lockflight.operations.common.errors import InputError
from lockflight.policy.common.placeholders import placeholder_error
from lockflight.ports.errors import GoneError, PortError, RefusedError
from lockflight.web.forms import Values
from lockflight.web.session import PageSession
from lockflight.web.visit import Visit

_SENDING: Final = WeakValueDictionary[str, asyncio.Lock]()
"""By person. A double click sends two requests at once, and the second has to see what the first has done."""


async def respond(visit: Visit) -> web.Response:
    """``/trains/{name}``. The address has ``day``, ``stack``, and the answers that shape the list."""
    step, query = STEPS.get(visit.request.match_info["name"]), visit.request.query
    if step is None:
        raise web.HTTPNotFound(text=f"There is no such step for a train: there are {', '.join(STEPS)}.")
    visible, values = await visit.stacks(), await Values.of(visit.request)
    stacks = [each for each in visible if each in query.getall("stack", visible)]
    answers = {
        each.name: query.get(each.name, "").strip() if each.shapes_list else values.get(each.name)
        for each in step.questions
    }
    environments = sorted((await visit.objects(stacks)).all(Environment, stacks), key=lambda each: each.spec.tier.rank)
    page = partial(
        _page, visit, step, stacks, answers, list(dict.fromkeys(each.metadata.name for each in environments))
    )
    if any(each.required and each.shapes_list and not answers[each.name] for each in step.questions):
        return page()
    shown = {key: fingerprint for key, _, fingerprint in (each.partition(" ") for each in values.all("item"))}
    problems = list(_problems(step, answers, shown)) if values.is_sent else []
    try:
        if not values.is_sent or problems:
            listing = await PageSession(visit, None).run(lambda app: _read(visit, app, step, stacks, answers))
            return page(listing=listing, problems=problems, chosen=shown if problems else None)
        # If the browser drops the request, the step still ends in order.
        results, outage = await asyncio.shield(_send(visit, step, stacks, answers, shown))
    except (InputError, GoneError, RefusedError) as error:
        return page(problems=[str(error)])
    return page(results=results, problems=[outage] if outage else [])


def _problems(step: Step, answers: Answers, shown: Mapping[str, str]) -> list[str]:
    problems = [] if shown else ["nothing is chosen: tick at least one"]
    for question in step.questions:
        if question.required and not answers[question.name]:
            problems.append(f"{question.label}: fill this in")
        elif len(answers[question.name]) > MAX_COMMENT:
            problems.append(f"{question.label}: shorten this to {MAX_COMMENT} characters")
        elif error := placeholder_error(answers[question.name]):
            problems.append(f"{question.label}: {error}")
    return problems


def _read(visit: Visit, app: PageSession, step: Step, stacks: Sequence[str], answers: Answers) -> Listing:
    def in_namespace(name: str) -> PageSession:
        session = copy(app)
        session.namespace = session.chosen_namespace = name
        return session

    return read_listing(step, in_namespace, stacks, visit.request.query.get("day") or None, answers)


async def _send(
    visit: Visit, step: Step, stacks: Sequence[str], answers: Answers, shown: Mapping[str, str]
) -> tuple[list[Result], str | None]:
    """The results, and what has interrupted the step."""
    results: list[Result] = []

    def work(app: PageSession) -> None:
        for result in carry_out(_read(visit, app, step, stacks, answers), shown, answers):
            results.append(result)  # noqa: PERF402 - an outage must not lose the earlier ones

    async with _SENDING.setdefault(visit.person.name, asyncio.Lock()):
        try:
            await PageSession(visit, None).run(work)
        except GoneError, RefusedError, UnauthenticatedError:
            raise
        except PortError as error:
            left = len(shown) - len(results)
            return results, f"the cluster did not answer ({error}), so {left} are left: take the step again"
    return results, None


def _page(  # noqa: PLR0913
    visit: Visit,
    step: Step,
    stacks: Sequence[str],
    answers: Answers,
    environments: Sequence[str],
    *,
    listing: Listing | None = None,
    results: Sequence[Result] | None = None,
    problems: Sequence[str] = (),
    chosen: Mapping[str, str] | None = None,
) -> web.Response:
    day = visit.request.query.get("day")
    words = ["train", step.name, *([] if step.preselects else ["NAME"]), *(["--train", day] if day else ())]
    for each in (each for each in step.questions if each.required):
        words += [f"--{each.name}", (answers[each.name] if each.shapes_list else "") or each.metavar]
    values: dict[str, Any] = {"listing": listing, "results": results, "problems": problems, "chosen": chosen}
    return visit.page(
        "train_step.html",
        status=422 if problems else 200,
        title=f"{step.verb}: train {day or ''}".strip(),
        step=step,
        day=day,
        stacks=stacks,
        answers=answers,
        typed=[answers[q.name] for q in step.questions if q.metavar and not q.shapes_list and answers[q.name]],
        environments=environments,
        Outcome=Outcome,
        command="\n".join(shlex.join(["lockflight", "-n", stack, *words]) for stack in stacks),
        **values,
    )
