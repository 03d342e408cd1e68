"""People who do the next steps of a release, and what the judge expects of that. Invariants 12, 17, and 19.

They do only what ``status.nextSteps`` says, and the release has to go live at the time that the judge has predicted.
The run also fails if a step is refused, is needless, or ends another release's test unannounced, if a command, the
train, or a main button names another first step, if the agenda or notifications ask for other decisions than the steps,
or if a date in ``plan`` does not come true.

A run counts the histories with a requirement, a waiting edit, and an exception from a freeze under invariant 12.
"""

import json
import random
from collections.abc import Awaitable
from datetime import datetime, timedelta

from tests.simulation.judge.model import PRODUCTION, UAT
from tests.simulation.judge.process import checks, prospects
from tests.simulation.judge.process.facts import PATH
from tests.simulation.process import channels
from tests.simulation.process.stage import ProcessStage
from tests.simulation.process.stopping import Stoppers
from tests.simulation.process.terminal import run_as
from tests.simulation.process.user import (
    NextStep,
    User,
    asks_for_another_release,
    described,
    identity,
    kind_of,
    time_in,
)

_MAX_TURNS = 32
_MOMENT = timedelta(minutes=1)
"""How long people wait for what is under way."""
_MAX_MOMENTS = 3
_BEYOND_DOUBT = ("SignOff", "RaiseChange", "Submit")
"""No release goes without the first two. A deferral has to be answered, although other members could still decide."""
_FIRST_STEP = {"regular": "", "late": "Replacement", "patch": "Standard", "hotfix": "Hotfix", "config": "Normal"}
"""By kind of release: the change that says which route it takes."""


class ProcessActions(Stoppers):
    """Everything that a step can be."""

    async def obey(self, release: str, number: int = 0) -> str | None:
        """Do one of the steps that are due."""
        if self.stage.is_interrupted or (facts := self._existing(release)) is None:
            return None
        await self.up_to_date()
        user = User(self.stage, facts)
        steps = [each for each in user.due() if "command" in each and not asks_for_another_release(each)]
        return await user.do(steps[number % len(steps)]) if steps else None

    async def follow(self, release: str, manner: str = "prompt", kubectl: bool = False, seed: int = 0) -> str | None:
        """Do the steps until there are none. The release has to fare as the judge has said beforehand.

        A ``prompt`` user does the first step that is due, a ``wayward`` one any of them, and a ``late`` one waits for
        each deadline. A ``doubting`` one also tries, in a copy of the world, to do without one step.
        """
        await self.up_to_date()
        if (facts := self._existing(release)) is None:
            return None
        user = User(self.stage, facts, prefers_kubectl=kubectl)
        user.companions = prospects.companions_of(self.model, facts, self.stage.now())
        journey = _Journey(self, user, manner, seed)
        if prospects.is_live(self.model, facts):
            await journey.close_changes()
            return f"a {manner} user follows the steps of {facts.name}, which is live"
        prospect = prospects.prospect_of(self.model, facts, self.stage.now())
        if await journey.go_live():
            checks.check_prospect(self.model, facts, prospect, journey.start(), is_late=manner == "late")
            if manner != "late":
                checks.check_forecasts(self.model, facts, user.forecasts, journey.start())
            await journey.check_doubt()
            await journey.close_changes()
        return f"a {manner} user follows the steps of {facts.name}; {prospect}"

    async def follow_plan(self, kind: str = "regular") -> str | None:
        """The trouble ends, and a new release has to go live when ``plan`` says so, with nothing but its steps."""
        await self._end_trouble()
        if kind == "late":
            await self.aside(self.build("candidate"))
            await self.aside(self.wait_for("candidate", UAT))
        await self.aside(self.build("last", kind))
        if (release := self.labels.get("last")) is None:
            return None
        if _FIRST_STEP[kind]:
            await self.aside(self.change("last", _FIRST_STEP[kind]))
            await self.up_to_date()
        if checks.is_promising(self.model, release, self.stage.now()):
            answer = await run_as(self.stage, "jo", f"plan {release.name} --env production -o json")
            forecast, journey = json.loads(answer.stdout)["earliestStart"], _Journey(self, User(self.stage, release))
            if await journey.go_live():
                forecast = forecast and datetime.fromisoformat(forecast)
                checks.check_plan(self.model, release, kind, forecast, journey.start())
        return f"the trouble ends, and people follow the steps of a {kind} release"

    async def aside(self, action: Awaitable[str | None]) -> bool:
        """An action within a step. Returns whether it was possible."""
        mark = len(self.stage.log)
        if sentence := await action:
            self.stage.log.insert(mark, f"  - {sentence}")
        return bool(sentence)

    async def _end_trouble(self) -> None:
        await self.mend()
        await self.aside(self.leave(leaves=False))
        await self.aside(self.hold_production(held=False))
        await self.aside(self.lift())
        await self.aside(self.unhold_train())
        await self.aside(self.approve_rules())
        for label in self.labels:
            for environment in PATH:
                await self.aside(self.abort(label, environment))
            await self.up_to_date()
            for _ in self.model.changes_for(self.labels[label]):
                await self.aside(self.review(label)) or await self.aside(self.cancel(label))
                await self.up_to_date()


class _Journey:
    """One user on the way with one release. It ends at the first finding, because all later ones may follow from it."""

    def __init__(self, actions: ProcessActions, user: User, manner: str = "prompt", seed: int = 0) -> None:
        self._actions, self._user, self._manner = actions, user, manner
        self._stage, self._model, self._release = user.stage, user.model, user.release
        self._draw = random.Random(seed)  # noqa: S311 - it has to be repeatable
        self._known_findings, self._moments = len(self._model.findings), 0
        self._told = ""
        """All that the steps have said so far."""
        self._doubted: tuple[NextStep, ProcessStage] | None = None
        """A step, and the world right before it."""

    def start(self) -> datetime | None:
        """When the release has gone live."""
        is_live = prospects.is_live(self._model, self._release)
        return self._model.target(self._release, PRODUCTION).started[-1].started_at if is_live else None

    def _is_sound(self) -> bool:
        return len(self._model.findings) == self._known_findings

    async def go_live(self) -> bool:
        """Go on until it is live, or is given up. Returns False after a finding."""
        for _ in range(_MAX_TURNS):
            if self.start() or not await self._take_turn():
                return self._is_sound()
        self._model.expect(12, "steps that come to an end", False, f"{self._release.name} has ever more steps")
        return False

    async def close_changes(self) -> None:
        """After the deployment, the steps have to settle all debts, and lead to the review."""
        if not self.start():
            return
        self._manner, change = "prompt", self._model.target(self._release, PRODUCTION).started[-1].change
        for _ in range(_MAX_TURNS):
            if change.is_closed or not self._is_sound() or not await self._take_turn():
                break
        message = f"{change.name} stays open, with {[*map(described, self._user.steps())]}"
        self._model.expect(12, "steps that close a change", change.is_closed or not self._is_sound(), message)

    async def _take_turn(self) -> bool:
        """Do one step, or wait once. Returns whether to go on."""
        user, model = self._user, self._model
        model.reached.update((12, each) for each in prospects.circumstances(model, self._release, self._stage.now()))
        channels.check_statuses(user)
        await channels.check_texts(user)
        await channels.check_main_button(user)
        await channels.check_agenda(user)
        channels.check_notifications(user)
        if not self._is_sound() or not user.steps():
            return False
        self._told += json.dumps([{**each, "command": "", "kubectl": ""} for each in user.steps()])
        tested, due = prospects.under_test(model, self._stage.now()), user.due()
        if self.start() and "Failed" in self._release.evidence.values():
            # A fix is good advice then, but the other steps have to close the change without one.
            due = [each for each in due if not asks_for_another_release(each)]
        # Once the release is live, only an unused twin of its change is ended.
        ends = bool(due) and due[0]["action"] == "End" and not prospects.is_live(model, self._release)
        if due and (ends or asks_for_another_release(due[0])):
            # Whether that is right is judged by what was said beforehand.
            if not asks_for_another_release(due[0]):
                await self._actions.aside(user.do(due[0]))
            return False
        goes_on = await (self._act(due) if due else self._wait())
        for other, environment in tested:
            there = model.target(other, environment).runs
            if there is self._release and other is not there:
                message = f"{there.name} has ended the test of {other.name} in {environment}, and no step has said so"
                model.expect(19, "what a step displaces", other.spec["version"] in self._told, message)
        return goes_on and self._is_sound()

    async def _act(self, due: list[NextStep]) -> bool:
        user, now = self._user, self._stage.now()
        step = self._draw.choice(due) if self._manner == "wayward" else due[0]
        if self._manner == "late":
            step = min(due, key=lambda each: time_in(each, "by") or now)
            if (deadline := time_in(step, "by") or now) > now:
                return await self._wait_until(min(deadline, user.next_time() or deadline))
        is_doubted = self._manner == "doubting" and step["action"] not in _BEYOND_DOUBT
        if is_doubted and self._doubted is None and self._draw.random() < (0.2 if step["action"] == "Approve" else 0.7):
            self._doubted = step, self._stage.copy()
        before = user.due()
        if not await self._actions.aside(user.do(step)):
            return False
        message = f"after {described(step)}, the steps are the same"
        self._model.expect(19, f"{kind_of(step)} has an effect", user.due() != before, message)
        return True

    async def _wait(self) -> bool:
        steps, until = self._user.steps(), self._user.next_time()
        is_under_way = steps[0]["action"] == "UnderWay" and "at" not in steps[0]
        if until is None or is_under_way:
            self._moments, until = self._moments + 1, self._stage.now() + _MOMENT
        message = f"nothing comes of {[*map(described, steps)]}"
        self._model.expect(12, f"{kind_of(steps[0])} leads on", self._moments <= _MAX_MOMENTS, message)
        return await self._wait_until(until)

    async def _wait_until(self, until: datetime) -> bool:
        return await self._actions.aside(self._actions.wait_until(until))

    async def check_doubt(self) -> None:
        """Without the doubted step, the release has to be later."""
        if self._doubted is None or (start := self.start()) is None:
            return
        (omitted, stage), end = self._doubted, start + checks.TOLERANCE
        actions, user = ProcessActions(stage), User(stage, stage.model.releases[self._release.name])
        user.companions = [stage.model.releases[each.name] for each in self._user.companions]
        await stage.settle()
        for _ in range(_MAX_TURNS):
            step = next((each for each in user.due() if identity(each) != identity(omitted)), None)
            if not await (user.do(step) if step else actions.wait_until(min(user.next_time() or end, end))):
                break
            if prospects.is_live(stage.model, user.release):
                break
        is_needless = prospects.is_live(stage.model, user.release)
        message = f"{self._release.name} goes live as early without {described(omitted)}"
        self._model.expect(19, f"{kind_of(omitted)} is needed", not is_needless, message)
