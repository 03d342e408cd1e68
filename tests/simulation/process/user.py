"""Somebody who knows nothing but ``status.nextSteps``, and does what they say. Invariants 12 and 19."""

import re
import shlex
from datetime import datetime, timedelta

from tests.printed import PLACEHOLDER
from tests.simulation.judge.process.facts import BOARD, Release
from tests.simulation.judge.process.prospects import is_live
from tests.simulation.process.stage import ProcessStage
from tests.simulation.process.terminal import run_as, run_kubectl_as
from tests.simulation.stage import Manifest

NextStep = Manifest
_PEOPLE = {
    # Authors and requesters come first, so that a step has to say that they are barred.
    "cab": ("jo", "dev", *BOARD),
    "qa": ("dev", "quinn", "quentin"),
    "business": ("dev", "bea", "ben"),
    "ecab": ("erin",),
    **dict.fromkeys(("release-manager", "release manager"), ("rita",)),
    "platform team": ("petra",),
    **dict.fromkeys(("requester", "delivery team"), ("jo",)),
    **dict.fromkeys(("regression", "security", "performance"), ("ci",)),
}
_TYPED = {
    "OUTCOME": "Successful", "RESULT": "Passed", "RISK": "small", "IMPACT": "none", "STRATEGY": "Manual",
    "INCIDENT": "INC-2", "DEFECT": "PAY-1",
    **dict.fromkeys(("WHY", "REASON", "SUMMARY", "TEXT", "HOW", "TITLE", "ANSWER", "COMMENT"), "so it is"),
}  # fmt: skip
"""Judgments and free text. Except for a schedule, a step may leave nothing else to its reader."""
_NOBODY_ACTS = ("Wait", "UnderWay")


def steps_of(manifest: Manifest) -> list[NextStep]:
    return manifest.get("status", {}).get("nextSteps", [])


def time_in(step: NextStep, field: str) -> datetime | None:
    return datetime.fromisoformat(step[field]) if field in step else None


def identity(step: NextStep) -> tuple[str, ...]:
    return step["action"], step["object"]["kind"], step["object"]["name"], step["what"]


def described(step: NextStep) -> str:
    times = "".join(f", {field} {step[field]}" for field in ("at", "by") if field in step)
    return f"{step['action']} {step['object']['name']} ({step['what']}{times})"


def asks_for_another_release(step: NextStep) -> bool:
    return any(words in step.get("command", "") for words in ("release create", "emergency deploy RELEASE"))


def kind_of(step: NextStep) -> str:
    """What findings about similar steps have in common."""
    return " for ".join(filter(None, (step["action"], step.get("reason"))))


class User:
    def __init__(self, stage: ProcessStage, release: Release, *, prefers_kubectl: bool = False) -> None:
        self.stage, self.model, self.release = stage, stage.model, release
        self._prefers_kubectl = prefers_kubectl
        self.companions: list[Release] = []
        """The releases that it belongs together with, whose teams are just as obedient."""
        self.forecasts: list[tuple[datetime, datetime]] = []
        """When ``plan`` was asked, and which start in production it named."""

    def own(self, kind: str) -> list[Manifest]:
        """The promotions or changes of the release."""
        return [each for each in self.stage.all(kind) if each["spec"]["releaseRef"]["name"] == self.release.name]

    def steps(self) -> list[NextStep]:
        """Those of the release, or else of one of its changes or promotions."""
        objects = (self.stage.find("Release", self.release.name), *self.own("ChangeRequest"), *self.own("Promotion"))
        return next(filter(None, map(steps_of, objects)), [])

    def _steps_of_group(self) -> list[NextStep]:
        others = (each for each in self.companions if not is_live(self.model, each))
        theirs = (each for other in others for each in User(self.stage, other).steps())
        return [*self.steps(), *(each for each in theirs if each["action"] != "End")]

    def due(self) -> list[NextStep]:
        """What people can do now."""
        now = self.stage.now()
        steps = (
            each for each in self._steps_of_group() if each["action"] not in _NOBODY_ACTS and not each.get("later")
        )
        return [each for each in steps if (time_in(each, "at") or now) <= now]

    def next_time(self) -> datetime | None:
        times = filter(None, (time_in(each, "at") for each in self._steps_of_group()))
        return min((each for each in times if each > self.stage.now()), default=None)

    def _schedule(self) -> dict[str, str]:
        """When to deploy is the requester's judgment: for a week, once all that the steps wait for is over."""
        start = max([self.stage.now(), *filter(None, (time_in(each, "at") for each in self.steps()))])
        return {"START": f"{start:%Y-%m-%dT%H:%M:%SZ}", "END": f"{start + timedelta(days=7):%Y-%m-%dT%H:%M:%SZ}"}

    async def do(self, step: NextStep) -> str | None:
        """Returns who has run what, or None after a finding."""
        kind, excluded = kind_of(step), {*step.get("barred", ()), *self.model.leavers}
        # Only a decision says who is barred from it.
        people = BOARD if (step["action"], step.get("who")) == ("Unhold", "cab") else _PEOPLE.get(step.get("who"), ())
        named = [each for each in (*people, "ci") if step["what"].startswith(f"have {each} ")]
        person = next((each for each in named or people if each not in excluded), None)
        line = step.get("kubectl" if self._prefers_kubectl and "kubectl" in step else "command", "")
        if choice := re.search(r"several changes match \(.*, (\S+)\)", step.get("why", "")):
            # Only people know which of them does not apply.
            line = re.sub(r"\bCHANGE\b", choice[1], line)
        if other := re.search(r"only deploys new values or reverts drift; otherwise, run (.+)", step.get("why", "")):
            # A twin of the change under which it went live has nothing left to do.
            line = other[1] if is_live(self.model, self.release) else line
        typed = _TYPED | self._schedule()
        unknown = {*PLACEHOLDER.findall(line)} - typed.keys()
        is_possible = person is not None and line and not unknown
        self.model.expect(19, f"{kind} can be done", is_possible, f"{step.get('who')} cannot do {step}")
        if not is_possible:
            return None
        refusal = await self._run(person, line, typed)
        if true_outcome := re.search(r"such as --outcome (\w+)", refusal):
            # The reader has chosen the outcome, not Lockflight.
            refusal = await self._run(person, line, typed | {"OUTCOME": true_outcome[1]})
        self.model.expect(19, f"{kind} is accepted", not refusal, f"{person} runs {line}: {refusal}")
        await self.stage.settle()
        return None if refusal else f"{person} runs {line}"

    async def _run(self, person: str, line: str, typed: dict[str, str]) -> str:
        """Returns the refusal, if there is one."""
        words = [PLACEHOLDER.sub(lambda found: typed[found[0]], each) for each in shlex.split(line)]
        if words[0] != "lockflight":
            return run_kubectl_as(self.stage, person, words)
        result = await run_as(self.stage, person, shlex.join(words))
        return result.output if result.exit_code else ""
