"""Writes down what people do and what they are told, and compares that with the text that was last accepted."""

import difflib
import re
from collections import defaultdict
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.next_steps import NextStep
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.changes.account import account_of
from lockflight.policy.changes.account.course import course_of
from tests.documents import ROOT
from tests.workflow.company import Company
from tests.workflow.fixes import NEW

_BERLIN = ZoneInfo("Europe/Berlin")
_ACCEPTED = Path(__file__).parent / "accepted"
_RECEIVED = ROOT / "dist/transcripts"
_PLAN = re.compile(r'(--plan |"planDigest":")sha256:[0-9a-f]{64}')
"""The digest in a command, which differs with every field of a plan."""
HOTFIX = {"type": "Hotfix", "basedOn": {"name": "payments-1.0.0"}}


class Transcript:
    """The lines of one story. An answer that is given again is cut short, so that the differences stand out."""

    def __init__(self, company: Company) -> None:
        self.company = company
        self._lines: list[str] = []
        self._said: set[str] = set()

    # What people do

    async def run(self, person: str, line: str, *, exit_code: int | None = 0) -> None:
        self.note(f"{person}: {line}")
        await self.company.run(person, line, exit_code=exit_code)

    async def build(self, version: str, application: str = "payments", **spec: object) -> str:
        await self.company.advance(minutes=5)
        self.note(f"CI builds {application} {version}{f' with {spec}' if spec else ''}")
        return await self.company.build(application, version, **spec)

    async def until(self, day: str, hour: int = 10) -> None:
        await self.company.until(day, hour)
        self.note(f"it is {_time(self.company.clock.now())}")

    async def approve(self, change: str) -> None:
        self.note(f"carl and cora approve {change}")
        for person in ("carl", "cora"):
            await self.company.run(person, f"approve {change} --role cab")

    async def candidate(self, version: str = "1.1.0", options: str = "", **spec: object) -> str:
        """It is signed off by QA, and has a change that nobody has approved."""
        release = await self.build(version, **spec)
        await self.run("quinn", f"sign-off {release}-system-test --role qa")
        await self.run("jo", f"{NEW} {release} {options}".strip())
        return release

    async def ready_candidate(self) -> str:
        """February 16. It has all that it needs for the train of the 23rd."""
        release = await self.candidate()
        await self.until("2027-02-16")
        await self.run("bea", f"sign-off {release}-uat --role business")
        await self.approve(f"{release}-production")
        return release

    async def emergency(self, options: str = "") -> str:
        """Change inc asks for the hotfix 1.0.1."""
        fix = await self.build("1.0.1", **HOTFIX)
        await self.run("jo", f"emergency deploy {fix} --env production --incident INC-1 --name inc {options}".strip())
        return fix

    def note(self, text: str) -> None:
        self._lines.append(f"> {text}")

    # What they are told

    def steps(self) -> None:
        """The next steps in each status that has any. Objects with the same steps are listed together."""
        owners = defaultdict(list)
        for each in self.company.cluster.everything():
            if isinstance(each, Release | Promotion | ChangeRequest) and each.status.next_steps:
                owners[tuple(map(_describe, each.status.next_steps))].append(f"{each.kind} {each.metadata.name}")
        for steps, names in sorted(owners.items(), key=lambda pair: sorted(pair[1], reverse=True), reverse=True):
            self._lines.append(", ".join(sorted(names, reverse=True)))
            for first, *explanation in steps:
                self._lines += [f"  {first}", *(f"      {line}" for line in self._unsaid(explanation))]
        self._lines += [""] if owners else ["Nothing has a step.", ""]

    def account(self, name: str) -> None:
        """The statements about a change, and its course."""
        objects = self.company.cluster.everything()
        (change,) = (each for each in objects if isinstance(each, ChangeRequest) and each.metadata.name == name)
        releases = (each for each in objects if isinstance(each, Release) and each.metadata.name == change.spec.release)
        promotions = [
            each
            for each in objects
            if isinstance(each, Promotion) and each.spec.release_ref.name == change.spec.release
        ]
        account = account_of(change, _BERLIN, release=next(releases, None), promotions=promotions)
        self._lines.append(f"The account of {name}")
        self._lines += (f"  {each.weight:7} {each.line}" for each in (*account.summary, *account.details))
        self._lines += (f"  Discuss {topic}" for topic in account.topics)
        for act in course_of(account, promotions, (each.spec for each in self.company.records())):
            ends = (f"{end.cause}, {_time(end.seen.at)}" if end.seen else end.cause for end in act.ends)
            when = _time(act.seen.at) if act.seen else "no time"
            facts = (when, act.what, act.who, act.role, act.terms, act.comment, *ends)
            self._lines.append(f"  {' | '.join(filter(None, facts))}")
        self._lines.append("")

    def _unsaid(self, lines: list[str]) -> Iterator[str]:
        for line in lines:
            if line not in self._said:
                self._said.add(line)
                yield line

    def compare(self, name: str) -> None:
        accepted, received = _ACCEPTED / f"{name}.txt", _PLAN.sub(r"\1sha256:…", "\n".join(self._lines))
        expected = accepted.read_text(encoding="utf-8") if accepted.exists() else ""
        if received == expected:
            return
        _RECEIVED.mkdir(parents=True, exist_ok=True)
        (written := _RECEIVED / accepted.name).write_text(received, encoding="utf-8")
        difference = difflib.unified_diff(expected.splitlines(), received.splitlines(), "accepted", "now", lineterm="")
        advice = f"If each new line is true, run: cp {written.relative_to(ROOT)} {accepted.relative_to(ROOT)}"
        pytest.fail("\n".join((*difference, advice)), pytrace=False)


def _describe(step: NextStep) -> tuple[str, ...]:
    """One line with the facts of a step, and then its reason and its command."""
    who = " ".join(str(each) for each in (step.count, step.who) if each)
    facts = (
        f"{'later ' if step.later else ''}{step.action}{f' ({who})' if who else ''}: {step.what}",
        step.at and f"at {_time(step.at)}",
        step.by and f"by {_time(step.by)}",
        step.barred and f"not {', '.join(step.barred)}",
        step.displaces and f"displaces {step.displaces}",
        step.gate and f"{step.gate}/{step.reason}",
    )
    explanation = (step.why and f"why: {step.why}", step.command and f"$ {step.command}")
    return " | ".join(filter(None, facts)), *filter(None, explanation)


def _time(instant: datetime) -> str:
    return f"{instant.astimezone(_BERLIN):%a %m-%d %H:%M}"
