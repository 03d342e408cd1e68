"""Everybody is told the same next step."""

import re
from collections.abc import AsyncIterator, Awaitable, Callable
from datetime import datetime

from lockflight.api.kinds import RELEASE
from lockflight.api.next_steps import MAX_STEPS
from lockflight.workflow.notifications import requests as notified
from tests.simulation.browser import main_buttons
from tests.simulation.judge.model import PRODUCTION
from tests.simulation.judge.pages import form_for
from tests.simulation.judge.process.facts import PATH
from tests.simulation.people import ENDED
from tests.simulation.process.terminal import run_as
from tests.simulation.process.user import NextStep, User, described, identity, kind_of, steps_of
from tests.simulation.stage import Manifest

_FIRST_LINES = 3
_ENOUGH_WORDS = 3
"""A table may cut a step short."""
_DECISIONS = ("Approve", "Ratify", "Confirm", "AcceptLoss", "SignOff", "Review")
_REQUESTS = (notified.decisions, notified.reviews)
_ON_AGENDA = re.compile(r"^ *(?:[A-Z]\w+ )?[\w-]+/([\w.-]+): .*(\n  \w+ change: .*\n  Not ready)?", re.MULTILINE)
"""A change or a rule, and whether it is not ready."""

Request = tuple[str, str, str]
"""The name of an object, a role, and the command."""


async def _why(user: User) -> str:
    answer = await run_as(user.stage, "jo", f"why {user.release.name}")
    return " ".join(answer.output.splitlines()[:_FIRST_LINES])


async def _board(user: User) -> str | None:
    """It only lists promotions."""
    return (await run_as(user.stage, "jo", "board")).output if _furthest_promotion(user) else None


async def _plan(user: User) -> str | None:
    """It has no next step for a release that has passed production."""
    lines = (await run_as(user.stage, "jo", f"plan {user.release.name} --env {PRODUCTION}")).output.splitlines()
    if found := re.search(r"earliest start \w+ (\S+ \S+)|as soon as people act", lines[0]):
        now, zone = user.stage.now(), user.model.calendar.zone
        user.forecasts.append((now, datetime.fromisoformat(found[1]).replace(tzinfo=zone) if found[1] else now))
    return None if "has already passed" in lines[0] else "".join(each for each in lines if each.startswith("  next: "))


async def _train(user: User) -> str | None:
    """The release's cell of the table. It only has steps for the releases that can still take the train."""
    release = user.stage.find("Release", user.release.name)
    for train in release.get("status", {}).get("trains", ())[:1]:
        text = (await run_as(user.stage, "jo", f"train {train['name']}")).output
        application, version = release["spec"]["application"], re.escape(release["spec"]["version"])
        if row := re.search(rf"^{application} +{version} +(On track|At risk).*(\n .*)*", text, re.MULTILINE):
            header = next(each for each in text.splitlines() if each.startswith("APPLICATION"))
            return "\n".join(each[header.index("MISSING") : header.index("WHO ACTS")] for each in row[0].splitlines())
    return None


async def _columns(user: User) -> str | None:
    """What ``kubectl get`` shows of the release, by the paths in its CRD. ``check_statuses`` covers the other kinds."""
    steps = steps_of(user.stage.find("Release", user.release.name))
    paths = (re.fullmatch(r"\.status\.nextSteps\[(\d+)\]\.(\w+)", each.path) for each in RELEASE.columns)
    return " ".join(steps[int(each[1])].get(each[2], "") for each in paths if each) if steps else None


TEXTS: dict[str, Callable[[User], Awaitable[str | None]]] = {
    "why": _why,
    "the board": _board,
    "plan": _plan,
    "the train": _train,
    "kubectl's columns": _columns,
}
"""What each channel shows about the release, or None if it has no place for it now. Add further channels here."""


def _furthest_promotion(user: User) -> Manifest | None:
    promotions = (each for each in user.own("Promotion") if user.model.promotions[each["metadata"]["name"]].is_open)
    return max(promotions, key=lambda each: PATH.index(each["spec"]["environmentRef"]["name"]), default=None)


def _open_changes(user: User) -> list[Manifest]:
    """An edit can revive an expired change, but until then its release has the steps."""
    return [each for each in user.own("ChangeRequest") if each["status"].get("phase") not in (*ENDED, "Expired")]


def _leads_beyond(step: NextStep, promotion: Manifest) -> bool:
    """A promotion to a test environment does not wait for the change or the promotion for production."""
    is_for_production = step["action"] in ("RaiseChange", "Promote") and f"--env {PRODUCTION}" in step["command"]
    return is_for_production and promotion["spec"]["environmentRef"]["name"] != PRODUCTION


def check_statuses(user: User) -> None:
    """Whatever is open has a step, and the first one is the same everywhere."""
    model, first = user.model, user.steps()[:1]
    promotions = [each for each in user.own("Promotion") if model.promotions[each["metadata"]["name"]].is_open]
    for each in (*promotions, *_open_changes(user)):
        name, phase = each["metadata"]["name"], each["status"].get("phase")
        model.expect(12, f"a step for an open {each['kind']}", steps_of(each), f"{name} is {phase}, and has no step")
    promotion = _furthest_promotion(user)
    if promotion and first and _leads_beyond(first[0], promotion):
        promotion = None
    for each in filter(None, (promotion, *_open_changes(user)[-1:])):
        # A change that was carried out, and owes nothing, does not wait for a test that is still open upstream.
        is_done = each["status"].get("phase") == "Review" and not each["status"].get("debts")
        relevant = [step for step in user.steps() if not is_done or step["object"]["kind"] != "Promotion"]
        for own, common in zip(steps_of(each), relevant[:1], strict=False):
            message = f"{each['metadata']['name']} says {described(own)}, and its release {described(common)}"
            model.expect(12, f"the same step in a {each['kind']}", identity(own) == identity(common), message)


async def check_texts(user: User) -> None:
    for step in user.steps()[:1]:
        async for channel, text in _texts(user):
            words, text_in_one_line = step["what"].split(), " ".join(text.split())
            shortened = (" ".join([*words[:count], "…"]) for count in range(_ENOUGH_WORDS, len(words)))
            is_named = any(each in text_in_one_line for each in (" ".join(words), *shortened))
            message = f"the first step is {described(step)}, but {channel} says: {text}"
            user.model.expect(12, f"{kind_of(step)} in {channel}", is_named, message)


async def check_main_button(user: User) -> None:
    """Whoever may take the first step has it as the main button of the release's pipeline."""
    release = user.stage.find("Release", user.release.name)
    for step in (each for each in steps_of(release)[:1] if each in user.due()):
        if (form := form_for(step)) is not None:
            links = await main_buttons(user.stage, release, step["who"])
            message = f"the first step is {described(step)}, but the main buttons lead to {links}"
            is_right = len(links) == 1 and re.fullmatch(form, links[0])
            user.model.expect(12, f"{kind_of(step)} as the main button", is_right, message)


def _due_decisions(user: User) -> dict[Request, NextStep]:
    return {
        (each["object"]["name"], each["who"], each.get("command", "")): each
        for each in user.due()
        if each["action"] in _DECISIONS
    }


def _has_all_steps(user: User) -> bool:
    return len(user.steps()) < MAX_STEPS


def check_notifications(user: User) -> None:
    """People are asked for each decision that is due, with its command, and for none that is no step."""
    deps, due = user.stage.world.process.deps, _due_decisions(user)
    items = [each for stack in notified.stacks(deps) for find in _REQUESTS for each in find(deps, stack)]
    asked = [(each.name, each.role) for each in items if not each.is_later]
    commands = {(each.name, each.role, each.command) for each in items if not each.is_later}
    for request, step in due.items():
        # Until a change is approved otherwise, the request for its approval names the loss.
        is_asked = request in commands or (step["action"] == "AcceptLoss" and request[:2] in asked)
        message = f"{described(step)} is due, but notifications ask for {sorted(commands)}"
        user.model.expect(12, f"{kind_of(step)} in notifications", is_asked, message)
    own = {each["metadata"]["name"] for each in _open_changes(user)} if _has_all_steps(user) else set()
    steps = {(each["object"]["name"], each.get("who")) for each in user.steps()}
    for name, role in (each for each in asked if each[0] in own):
        owes = user.stage.status("ChangeRequest", name).get("debts")
        message = f"notifications ask {role} about {name}, but the steps are {[*map(described, user.steps())]}"
        user.model.expect(12, "only steps in notifications", (name, role) in steps or owes, message)


async def check_agenda(user: User) -> None:
    """The agenda has each change and rule that is due for a decision, and calls no other change ready."""
    if not _open_changes(user) and not _due_decisions(user):
        return
    text = (await run_as(user.stage, "jo", "cab agenda -A")).output
    is_ready = {found[1]: not found[2] for found in _ON_AGENDA.finditer(text)}
    due = [each for each in _due_decisions(user).values() if each["object"]["kind"] != "Promotion"]
    for step in due:
        message = f"{described(step)} is due, but the agenda says: {text}"
        user.model.expect(12, f"{kind_of(step)} on the agenda", is_ready.get(step["object"]["name"]), message)
    for change in _open_changes(user) if _has_all_steps(user) else ():
        name = change["metadata"]["name"]
        if is_ready.get(name) and not change["status"].get("usedBy"):
            message = f"{name} is ready on the agenda, but the steps are {[*map(described, user.steps())]}"
            user.model.expect(12, "only steps on the agenda", any(s["object"]["name"] == name for s in due), message)


async def _texts(user: User) -> AsyncIterator[tuple[str, str]]:
    for channel, read in TEXTS.items():
        if (text := await read(user)) is not None:
            yield channel, text
