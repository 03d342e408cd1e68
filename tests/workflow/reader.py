"""People who know nothing about routes, and only run the commands that Lockflight prints."""

import re
import shlex
from collections import Counter
from collections.abc import AsyncIterator, Mapping
from contextlib import aclosing
from datetime import datetime

from lockflight.insight.changes.view import fact_of
from lockflight.policy.changes.account.statements import by_label
from tests.printed import PLACEHOLDER, commands_in, problem_of
from tests.unit.cli.fakes import data
from tests.workflow.company import Company
from tests.workflow.terminal import TYPED

HOLDERS = {"cab": ("carl", "cora", "chris"), "ecab": ("erin",), "qa": ("quinn",), "business": ("bea",)}
_TYPED = TYPED | {"DEFECT": "PAY-1", "PATTERN": "patch-upgrade", "ENVIRONMENT": "production", "HOW": "deploy it again"}
_EXPLAINING = ("why", "plan")
_LEFT_OUT = ("attest", "release", "board", "calendar", "cab", "bring-back")
"""What CI does, what only shows an overview, and what is about another release."""
_MAX_COMMANDS = 20
_FOR_INCIDENTS = re.compile(r"in\s+an\s+incident,\s+run.*?INCIDENT", re.DOTALL)
"""A reader who has no incident passes over this."""


def facts(change_diff):
    """The whole account of a change, as `lockflight diff` lays it out."""
    account = change_diff.account(None)
    return map(fact_of, by_label((*account.summary, *account.details)))


class Reader:
    """Asks ``why`` about a release, and has the first command run that the answer leads to. None may be refused."""

    def __init__(self, company: Company, release: str) -> None:
        self._company, self._release = company, release
        self.ran, self._answer = Counter[str](), ""

    async def follow(self, *, until: str | None = None) -> None:
        """Go on until only time is missing, or until a command that contains ``until`` was run."""
        for _ in range(_MAX_COMMANDS):
            async with aclosing(self._advice(f"why {self._release}", set())) as advice:
                line = await anext(advice, None)
            if line is None:
                return
            await self._run(line)
            if until is not None and until in line:
                return
        raise AssertionError(self.ran)

    async def obey(self, text: str) -> None:
        """Run all commands in a message, in their order."""
        for _, line in recommended_in(_FOR_INCIDENTS.sub("", text)):
            await self._run(line)

    def forecast(self) -> datetime:
        """When ``plan`` expects the release in production."""
        result = self._company.read("plan", self._release, "--env", "production", "-o", "json")
        assert data(result)["earliestStart"], result.stdout
        return datetime.fromisoformat(data(result)["earliestStart"])

    async def _advice(self, question: str, asked: set[str]) -> AsyncIterator[str]:
        asked.add(question)
        self._answer = await self._company.run("jo", question)
        for command, line in recommended_in(_FOR_INCIDENTS.sub("", self._answer)):
            if command not in _EXPLAINING:
                yield line
            elif line not in asked and self._release in line:
                async for each in self._advice(line, asked):
                    yield each

    async def _run(self, line: str) -> None:
        words = shlex.split(line)
        people = HOLDERS[words[words.index("--role") + 1]] if "--role" in words else ("jo",)
        assert self.ran[line] < len(people), f"it has not helped: {line}\n{self._answer}"
        await self._company.run(people[self.ran[line]], line)
        self.ran[line] += 1


def recommended_in(text: str, more: Mapping[str, str] | None = None) -> list[tuple[str, str]]:
    """The name of each command, and its line with the placeholders filled in, also from ``more``."""
    lines, typed = [], {**_TYPED, **(more or {})}
    for words in commands_in(text, ("payments", "invoices")):
        if words[:2] == ["lockflight", "-n"] and words[3] not in _LEFT_OUT:
            assert problem_of(words) is None, f"{shlex.join(words)}: {problem_of(words)}"
            lines.append((words[3], shlex.join(PLACEHOLDER.sub(lambda found: typed[found[0]], w) for w in words)))
    return lines
