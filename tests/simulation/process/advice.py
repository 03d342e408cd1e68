"""People who run the commands that Lockflight prints. Invariants 17 and 19."""

import json
import re
import shlex
from collections import Counter
from collections.abc import Awaitable
from datetime import datetime

from tests.simulation.judge.model import PRODUCTION, UAT
from tests.simulation.judge.process import checks
from tests.simulation.judge.process.facts import BOARD, PATH, Release
from tests.simulation.process.people import SIGNERS
from tests.simulation.process.steering import Steerers
from tests.simulation.process.terminal import run_as
from tests.workflow.reader import recommended_in

_EXPLAINING = ("why", "plan")
_MAX_COMMANDS = 20
_UNKNOWN = "somebody-chooses"
_TYPED = {"INCIDENT": "INC-2", "TEXT": "ask", "STRATEGY": "Manual", "REASON": "so it is"}
_TYPED |= dict.fromkeys(("CHANGE", "RELEASE", "NAME", "HOTFIX", "PROMOTION"), _UNKNOWN)
"""A command for which the reader has to choose an object is left out."""
_SECOND_COMMAND = re.compile(r"(?<=, then )lockflight")
"""It only works after the one before it."""
_FIRST_STEP = {"regular": "", "late": "Replacement", "patch": "Standard", "hotfix": "Hotfix", "config": "Normal"}
"""By kind of release: the change that says which route it takes."""


class ProcessActions(Steerers):
    """Everything that a step can be."""

    async def obey(self, release: str, number: int = 0) -> str | None:
        """Run one of the commands that ``why`` leads to."""
        if self.stage.is_interrupted or (facts := self._existing(release)) is None:
            return None
        await self.up_to_date()
        lines = await self._advice(f"why {facts.name}", facts, set())
        return await self._run(lines[number % len(lines)], facts) if lines else None

    async def _advice(self, question: str, release: Release, asked: set[str]) -> list[str]:
        asked.add(question)
        answer, lines = await run_as(self.stage, "jo", question), []
        self.model.expect(19, "why", answer.exit_code == 0, f"{question} is refused: {answer.output}")
        for command, line in recommended_in(_SECOND_COMMAND.sub("", answer.output), _TYPED):
            if _UNKNOWN in line:
                continue
            if command not in _EXPLAINING:
                lines.append(line)
            elif line not in asked and not lines and line.removeprefix("lockflight ") != question:
                promotion = self.model.promotions.get(shlex.split(line)[4])
                if release.name in line or (promotion is not None and promotion.release is release):
                    lines += await self._advice(line, release, asked)
        return lines

    def _person_for(self, words: list[str], release: Release) -> str | None:
        """Somebody who has the role that the command needs."""
        command, role = words[3], words[words.index("--role") + 1] if "--role" in words else ""
        change = next((self.model.changes[each] for each in words if each in self.model.changes), None)
        if command == "sign-off":
            return next(person for of, person, _ in SIGNERS.values() if of == role)
        if command in ("approve", "confirm") and not change.uses:
            return next(iter(self._members_for(change)), None)
        if command in ("approve", "confirm", "rule") or words[3:5] == ["change", "review"]:
            barred = self._reading().authors(change.release if change else release) | self.model.leavers
            decided = {each.person for rule in self.model.rules.values() if rule.waits for each in rule.words}
            decided |= {each.person for each in change.words} if change and command == "approve" else set()
            return next((each for each in BOARD if each not in barred | decided), None)
        return "petra" if command in ("freeze", "unhold") and "--env" in words else "jo"

    async def _run(self, line: str, release: Release) -> str | None:
        words = shlex.split(line)
        if (person := self._person_for(words, release)) is None:
            return None
        result = await run_as(self.stage, person, line)
        if result.exit_code and (true_outcome := re.search(r"such as (--outcome \w+)", result.output)):
            # The reader has chosen the outcome, not Lockflight.
            line = line.replace("--outcome Successful", true_outcome[1])
            result = await run_as(self.stage, person, line)
        command = " ".join(words[3 : 5 if words[3] in ("change", "rule", "freeze") else 4])
        self.model.expect(19, command, result.exit_code == 0, f"{person} runs {line}: {result.output}")
        await self.stage.settle()
        return f"{person} runs {line}"

    async def follow_messages(self, kind: str = "regular") -> str | None:
        """The trouble ends, and a new release has to go live when ``plan`` says so, with nothing but its advice."""
        await self._end_trouble()
        if kind == "late":
            await self._do(self.build("candidate"))
            await self._do(self.wait_for("candidate", UAT))
        await self._do(self.build("last", kind))
        if (release := self.labels.get("last")) is None:
            return None
        if _FIRST_STEP[kind]:
            await self._do(self.change("last", _FIRST_STEP[kind]))
            await self.up_to_date()
        if checks.is_promising(self.model, release, self.stage.now()):
            await self._go_live(release, kind)
        return f"the trouble ends, and people follow the messages for a {kind} release"

    async def _go_live(self, release: Release, kind: str) -> None:
        answer = await run_as(self.stage, "jo", f"plan {release.name} --env production -o json")
        forecast, ran = json.loads(answer.stdout)["earliestStart"], Counter[str]()
        for _ in range(_MAX_COMMANDS):
            if self.model.target(release, PRODUCTION).runs is release:
                break
            lines = await self._advice(f"why {release.name}", release, set())
            # The advice for other routes is an offer.
            lines = [each for each in lines if not {"--replaces", "--standard", "--hotfix"} & {*each.split()}]
            if lines and ran[lines[0]] < len(BOARD):
                ran[lines[0]] += 1
                await self._do(self._run(lines[0], release))
            elif not await self._do(self.wait_for("last", PRODUCTION if self._has_reached(release, UAT) else UAT)):
                break
        if self.model.target(release, PRODUCTION).runs is not release:
            # The model's times are not exact to the second, so a gate may be about to open.
            await self._do(self._wait_until(self.stage.now() + checks.TOLERANCE))
        started = [
            each.started_at for each in self.model.target(release, PRODUCTION).started if each.release is release
        ]
        checks.check_plan(self.model, release, kind, forecast and datetime.fromisoformat(forecast), started)

    def _has_reached(self, release: Release, environment: str) -> bool:
        return release in self.model.target(release, environment).verified

    async def _do(self, action: Awaitable[str | None]) -> bool:
        mark = len(self.stage.log)
        if sentence := await action:
            self.stage.log.insert(mark, f"  - {sentence}")
        return bool(sentence)

    async def _end_trouble(self) -> None:
        self.stage.world.helm._failures.clear()
        await self._do(self.leave(leaves=False))
        await self._do(self.hold_production(held=False))
        await self._do(self.lift())
        await self._do(self.unhold_train())
        await self._do(self.approve_rules())
        for label in self.labels:
            for environment in PATH:
                await self._do(self.abort(label, environment))
            await self.up_to_date()
            for _ in self.model.changes_for(self.labels[label]):
                await self._do(self.review(label)) or await self._do(self.cancel(label))
                await self.up_to_date()
