"""The people of a company. They write down whatever they do, and never take it from Lockflight."""

import hashlib
import json
import re
import shlex
from base64 import b64encode
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import date, timedelta
from itertools import count

from lockflight.api.history import EventType
from lockflight.api.routes import RouteKind
from tests.fakes.tools import merged
from tests.tables.accounts import channels
from tests.tables.accounts.facts import Fact, Reading, pattern_of
from tests.tables.accounts.table import (
    FIELDS,
    IN_CONTAINED_RELEASE,
    LISTS,
    NEVER_ASKED_FOR,
    OTHER_REQUESTS,
    ROUTINE_IN_TESTS,
    ROWS,
    WHERE_TO_READ,
    Channel,
)
from tests.workflow.bank import EVIDENCE
from tests.workflow.company import TESTS, Company

ANY_TIME = (Channel.PAGE, Channel.DIFF, Channel.JSON)
REQUESTS = (*ANY_TIME, Channel.AGENDA, Channel.NOTIFICATION, Channel.TICKET)
AFTERWARDS = (*ANY_TIME, Channel.RECORD, Channel.AUDIT, Channel.PACK)
CARRIED_OUT = (*AFTERWARDS, *LISTS)

_TESTS_IN = {"integration": ("regression",), "system-test": ("regression", "security")}
_ROLES = {"system-test": "qa", "uat": "business"}
_OPTIONS = {
    "title": "--title",
    "reason": "--reason",
    "requestedBy": "--requested-by",
    "releaseRef.name": "--release",
    "environments": "--env",
    "activity.kind": "--activity",
    "activity.description": "--description",
    "activity.duration": "--duration",
    "activity.applications": "--application",
    "impact.downtime": "--downtime",
    "impact.security": "--security-impact",
    "impact.customers": "--customer-impact",
    "risk.impact": "--impact",
    "risk.likelihood": "--likelihood",
    "risk.assessment": "--assessment",
    "rollbackPlan.strategy": "--strategy",
    "rollbackPlan.steps": "--step",
    "schedule.start": "--schedule-start",
    "schedule.end": "--schedule-end",
    "standardChangeRef.name": "--standard",
    "hotfix.defect": "--hotfix",
    "replaces.release": "--replaces",
    "together": "--together",
}
"""Of ``change new``. The other fields are written with kubectl."""


@dataclass(frozen=True)
class _Change:
    namespace: str
    releases: Sequence[str]
    contains: Sequence[str]
    candidate: str | None = None


def _is_routine(fact: Fact) -> bool:
    """Whether it only happened in a test that each later release has to pass itself, so that nobody has to be told."""
    row = fact.reason_for or fact.row
    return row in ROUTINE_IN_TESTS and not re.search(r"\bproduction\b", f"{fact.environment} {fact.text}")


class People:
    def __init__(self, company: Company, after_step: Callable[[Company, str], None] = lambda *_: None) -> None:
        self.company, self.after_step = company, after_step
        self._approvers: dict[str, dict[str, str]] = {}
        """By change: whose approval stands, and in which role."""
        self.facts: list[Fact] = []
        self.readings: list[Reading] = []
        self._changes: dict[str, _Change] = {}
        self._numbers = count(1)
        company.unreported = set(TESTS)

    # Writing down

    def mark(self, word: str) -> str:
        """A word that occurs nowhere else, and that no pattern of the table matches."""
        return f"{word[:3]}{next(self._numbers)}mark"

    def note(self, row: str, about: str, *values: str, near: Sequence[str] = (), **more) -> None:
        """It is shown if a passage has the ``values``, the patterns ``near``, and the words of its row."""
        patterns = tuple(filter(None, (*map(pattern_of, values), *near, ROWS[row].near)))
        self.facts.append(Fact(row, about, " ".join((*values, *near)), (patterns,), **more))

    def note_text(self, row: str, about: str, **more) -> str:
        """Returns a new mark, for somebody to write."""
        self.note(row, about, mark := self.mark("text"), **more)
        return mark

    def note_event(self, event: EventType, release: str, *values: str, **more) -> None:
        self.note(f"event.{event}", release, *values, **more)

    def note_event_with_reason(self, event: EventType, release: str, person: str, **more) -> str:
        """Returns the reason."""
        self.note_event(event, release, person, **more)
        return self._note_reason(event, release, self.mark("text"), **more)

    def _note_reason(self, event: EventType, release: str, reason: str, **more) -> str:
        text, row = f"{reason} ({event})", f"event.{event}"
        self.facts.append(Fact("event.comment", release, text, ((pattern_of(reason),),), reason_for=row, **more))
        return reason

    def note_test(self, release: str, environment: str, test: str, reporter: str) -> None:
        statements = tuple((pattern_of(test), pattern_of(each)) for each in (environment, reporter))
        text = f"{test} in {environment} by {reporter}"
        self.facts.append(Fact("test.Passed", release, text, statements, environment=environment))

    def note_secret(self, change: str, secret: str) -> None:
        self.note("secret value", change, near=[f"{secret}|{re.escape(b64encode(secret.encode()).decode())}"])

    def note_spec(self, change: str, spec: Mapping[str, object]) -> None:
        """Fields that were written, by their path. A new value replaces the old one."""
        stored = list(leaves(self._raw(change)["spec"]))
        written = list(leaves(spec))
        assert all(each in stored for each in written), f"{change} has other fields: {stored}"
        self.forget(change, *(f"spec.{path}" for path, _ in written))
        for path, value in written:
            if words := FIELDS[path].words.get(value):
                self.note(f"spec.{path}", change, near=[words])
            else:
                self.note(f"spec.{path}", change, value)

    def note_change(self, change, person, route, spec, *, releases=None, contains=(), namespace=None) -> None:
        """A change was raised. It is about the way of its ``releases``, and the setbacks of those that it contains."""
        if releases is None:
            releases = [value for path, value in leaves(spec) if path in ("releaseRef.name", "releases.name")]
        self._changes[change] = _Change(
            namespace or self.company.stack, releases, contains, spec.get("replaces", {}).get("release")
        )
        raw = self._raw(change)
        raw["metadata"].setdefault("labels", {})[channels.LABEL] = change
        self.company.cluster.put(raw)
        self.note_spec(change, spec)
        self.note("what runs", change, "a release", environment="production")
        self.note(WHERE_TO_READ, change, near=[rf"{channels.PAGES}/changes/|lockflight .*\bdiff\b"])
        if person:
            self.note("creation", change, person)
        if route:
            self.note(f"route.{route}", change)

    def forget(self, about: str, *rows: str) -> None:
        """For a state that has ended."""
        self.facts = [each for each in self.facts if each.about != about or each.row not in rows]

    # Reading

    async def read(self, change: str, *wanted: Channel) -> None:
        await self.company.settle()
        self.after_step(self.company, f"reading {change}")
        for channel in wanted:
            text = await channels.read(self.company, channel, self._changes[change].namespace, change)
            self._have_read(change, channel, text)

    def _have_read(self, change: str, channel: Channel, text: str) -> None:
        now = self.company.clock.now()
        facts = [
            each
            for each in self._facts_of(change)
            if (channel is not Channel.MINUTES or each.day in (None, now.date()))
            and (channel in OTHER_REQUESTS or each.row != WHERE_TO_READ)
            and (channel is not Channel.STACK_NOTIFICATION or each.row == "other stack")
        ]
        self.readings.append(Reading(change, channel, now, text, channels.passages_of(channel, text), facts))

    def _facts_of(self, name: str) -> Iterator[Fact]:
        change = self._changes[name]
        for fact in self.facts:
            if fact.about == name or (fact.about in change.releases and fact.outside != name):
                yield fact
            elif fact.about in change.contains and _is_routine(fact) and fact.about != change.candidate:
                continue
            elif fact.about in change.contains and fact.row in IN_CONTAINED_RELEASE:
                version = re.escape(fact.about.rpartition("-")[2])
                statements = tuple((*each, version) for each in fact.statements)
                row, text = IN_CONTAINED_RELEASE[fact.row], f"{fact.text} of {fact.about}"
                yield replace(fact, row=row, text=text, statements=statements)
            elif fact.about in change.contains and (
                fact.reason_for in IN_CONTAINED_RELEASE or fact.row in NEVER_ASKED_FOR
            ):
                yield replace(fact, text=f"{fact.text} of {fact.about}")

    # The way of a release

    async def run(self, person: str, line: str) -> str:
        with channels.wide_terminal():
            printed = await self.company.run(person, line)
        self.after_step(self.company, f"{person}: {line}")
        return printed

    def next_minute(self) -> str:
        """Moves on to a minute in which nothing has happened yet, and returns it."""
        clock = self.company.clock
        clock.move_to(clock.now().replace(second=0, microsecond=0) + timedelta(minutes=1))
        return self.minute()

    def minute(self) -> str:
        return f"{self.company.clock.now():%Y-%m-%dT%H:%M:00Z}"

    async def build(self, version: str, options: str = "", application: str = "payments") -> str:
        release, builder, author = f"{application}-{version}", self.mark("builder"), self.mark("author")
        tag, item = self.note_text("changed value", release), self.note_text("work item", release)
        image = f"registry.example/app:{tag}@sha256:{hashlib.sha256(release.encode()).hexdigest()}"
        values = self.company.folder / "values.json"
        values.write_text(json.dumps({"greeting": "1.0.0", "image": image}))
        reports = " ".join(f"--evidence {each}=Passed" for each in EVIDENCE)
        await self.run(
            builder,
            f"release create --application {application} --version {version} --values {values} {reports} {options} "
            f"--chart oci://registry.example/app:1.0.0 --branch main --tag v{version} --author {author} "
            f"--scope PAY-{next(self._numbers)}={item}",
        )
        self.note("build", release, builder)
        self.note("author", release, author)
        for each in EVIDENCE:
            self.note("evidence.Passed", release, each)
        return release

    async def attest(self, release: str, kind: str, result: str = "Passed", *, by="", explains=False) -> str:
        """Returns who did."""
        by = by or self.mark("robot")
        reason = f"--reason {self.note_text('evidence.reason', release)}" if explains else ""
        role = "--role cab" if result == "NotApplicable" else ""
        await self.run(by, f"attest {release} --type {kind} --result {result} {reason} {role}")
        self.note(f"evidence.{result}", release, kind, by)
        return by

    async def test(self, release: str, *environments: str) -> None:
        """CI reports that the tests there have passed."""
        for environment in environments:
            for test in _TESTS_IN[environment]:
                await self.report(release, environment, test, "Passed")

    async def report(self, release: str, environment: str, test: str, result: str) -> None:
        reporter, promotion = self.mark("robot"), self.promotion(release, environment)
        await self.run(reporter, f"attest {promotion} --step {test} --role {test} --result {result} --comment Seen")
        if result == "Passed":
            self.note_test(release, environment, test, reporter)
        else:
            self.note("test.Failed", release, test, reporter, environment=environment)

    async def sign_off(self, release: str, environment: str, event=EventType.SIGNED_OFF, *, by="") -> str:
        """Returns who did."""
        by, promotion, role = by or self.mark("tester"), self.promotion(release, environment), _ROLES[environment]
        self.note("role and time of a sign-off", release, by, role, self.next_minute())
        if event is EventType.SIGNED_OFF:
            self.facts.append(Fact("role of a decision", release, f"{by} {role}", ((by, role),), day=date.min))
            comment = self.note_text("sign-off.comment", release)
            self.note_event(event, release, by, environment=environment)
        else:
            comment = self.note_event_with_reason(event, release, by)
            self.facts = [
                each for each in self.facts if (each.row, each.text) != ("role of a decision", f"{by} {role}")
            ]
        if event is EventType.SIGN_OFF_DEFERRED:
            # Only the page has a button for this.
            raw = await self.company.raw("Promotion", promotion)
            entry = {"role": role, "decision": "Withdrawn", "deferred": True, "by": by, "comment": comment}
            await self.company._append(raw, "signOffs", {**entry, "planDigest": raw["status"]["plan"]["digest"]})
            await self.company.settle()
            return by
        option = {EventType.SIGN_OFF_REJECTED: "--reject", EventType.SIGN_OFF_WITHDRAWN: "--withdraw"}.get(event, "")
        await self.run(by, f"sign-off {promotion} --role {role} --comment {comment} {option}")
        return by

    async def pass_system_test(self, release: str, *, first: Sequence[str] = ("integration",)) -> None:
        await self.test(release, *first, "system-test")
        await self.attest(release, "performance")
        await self.sign_off(release, "system-test")

    def promotion(self, release: str, environment: str) -> str:
        """The name of the latest one."""
        promotions = (each for each in self.company.cluster.everything() if each.kind == "Promotion")
        wanted = release, environment
        return [
            each.metadata.name
            for each in promotions
            if (each.spec.release_ref.name, each.spec.environment_ref.name) == wanted
        ][-1]

    async def see_deployed(self, change: str, version: str) -> None:
        assert await self.company.running("production") == {"app": version}, await self.run("jo", f"why {change}")
        self.note("deployment", change, "production")
        self.note("time of a deployment", change, self.minute())
        for person, role in self._approvers.get(change, {}).items():
            self.note_decision("approval that counted", change, person, role, day=date.min)

    def note_train(self, change: str, train: str, deployments: int) -> None:
        self.note("deployments of a train", change, near=[rf"train {re.escape(train)}; deployments {deployments};"])

    def note_count(self, change: str, count: str) -> None:
        """Of a change that can get no further approval."""
        self.note("count of approvals", change, near=[count], denial=rf"(?!{count})\b\d/\d cab")

    def note_void(self, change: str, cause: str, *people: str) -> None:
        """The approvals of these people, or else of all, end in this minute. ``cause`` is a pattern."""
        for person in people or list(self._approvers[change]):
            del self._approvers[change][person]
            self.note("end of a decision", change, person, self.minute(), near=["approved", cause])
            self.note("void approval", change, person, denial=rf"(?:Fact Approved by; Value|^Approved by:).*{person}")

    # Changes

    def statements(self) -> dict[str, object]:
        """What every normal change has to say."""
        return {
            "type": "Normal",
            "title": self.mark("text"),
            "reason": self.mark("text"),
            "environments": ["production"],
            "risk": {"assessment": self.mark("text")},
            "impact": {"security": self.mark("text")},
            "rollbackPlan": {"strategy": "HelmRollback"},
        }

    async def raise_change(
        self, name: str, release: str | None, route: RouteKind | None, *, contains: Sequence[str] = (), **fields
    ) -> str:
        spec = merged(self.statements(), {**({"releaseRef": {"name": release}} if release else {}), **fields})
        options = [part for path, value in leaves(spec) if path in _OPTIONS for part in (_OPTIONS[path], value)]
        await self.run(person := self.mark("developer"), f"change new --name {name} {shlex.join(options)}")
        stored = await self.company.raw("ChangeRequest", name)
        await self.company.edit("ChangeRequest", name, **merged(stored["spec"], spec))
        self.note_change(name, person, route, spec, contains=contains)
        await self.company.settle()
        return name

    async def edit(self, change: str, **fields) -> None:
        """With kubectl."""
        await self.company.edit("ChangeRequest", change, **fields)
        self.note_spec(change, fields)
        await self.company.settle()

    async def approve(self, change: str, options: str = "", *, role: str = "cab", ratifies: bool = False) -> str:
        """Somebody reads what the command shows, and approves. Returns who."""
        person, comment = self.mark("member"), self.mark("text")
        line = f"approve {change} --role {role} --comment {comment} {options}"
        await self._decide(change, person, line, Channel.RATIFY if ratifies else Channel.APPROVE)
        self.note_decision("ratification" if ratifies else "approval.Approved", change, person)
        if not ratifies:
            self._approvers.setdefault(change, {})[person] = role
        self.note_decision("approval.comment", change, comment)
        return person

    async def approve_as_board(self, change: str) -> None:
        """As many members approve as it takes."""
        await self.approve(change)
        while self._raw(change)["status"].get("missingApprovals"):
            await self.approve(change)

    async def approve_with_condition(self, change: str) -> None:
        person = await self.approve(change, f"--condition {(condition := self.mark('text'))}")
        self._note_objection("approval.condition", EventType.CONDITION, change, person, condition)

    async def confirm(self, change: str) -> None:
        await self._decide(change, person := self.mark("member"), f"confirm {change} --role cab")
        self.note_decision("approval.confirms", change, person)

    async def take_back_condition(self, change: str) -> None:
        """A member approves with a condition, and then does without it."""
        person = await self.approve(change, f"--condition {self.mark('text')}")
        number = len(self._raw(change)["status"]["approvals"]) - 1
        await self._decide(change, person, f"approve {change} --role cab --take-back {number}")
        self.note_decision("approval.takesBack", change, person)

    async def withdraw(self, change: str, person: str) -> None:
        await self._decide(change, person, f"withdraw {change} --role cab --comment {(comment := self.mark('text'))}")
        self.note_decision("approval.Withdrawn", change, person)
        self.note_void(change, "withdr", person)
        self.note_decision("approval.comment", change, comment)

    async def defer(self, change: str) -> None:
        person, reason = self.mark("member"), self.mark("text")
        await self._decide(change, person, f"cab defer {change} --role cab --reason {reason}")
        self._note_objection("approval.deferred", EventType.DEFERRED, change, person, reason)

    async def reject(self, change: str) -> None:
        person, reason = self.mark("member"), self.mark("text")
        await self._decide(change, person, f"reject {change} --role cab --reason {reason}")
        self._note_objection("approval.Rejected", EventType.REJECTED, change, person, reason)

    async def review(self, change: str, outcome: str = "Successful", options: str = "") -> str:
        """Somebody reads what the command shows, and reviews. Returns who."""
        person, summary = self.mark("member"), self.mark("text")
        line = f"change review {change} --role cab --outcome {outcome} --summary {summary} {options}"
        await self._decide(change, person, line, Channel.REVIEW)
        self.note_decision(f"review.{outcome}", change, person)
        self.note_decision("review.summary", change, summary)
        if outcome != "Successful":
            self._note_for_later_changes(EventType.REVIEWED, change, person, summary)
        return person

    def note_decision(self, row: str, change: str, *values: str, **more) -> None:
        self.note(row, change, *values, **{"day": self.company.clock.now().date(), **more})

    async def act(self, change: str, person: str, line: str, words: str) -> None:
        """For a command that edits a change or its release."""
        self.note("person and time of an edit", change, person, self.next_minute(), near=[words])
        await self.run(person, line)

    def _note_objection(self, row: str, event: EventType, change: str, person: str, text: str) -> None:
        self.note_decision(row, change, person)
        self.note_decision("approval.objection", change, text)
        self._note_for_later_changes(event, change, person, text)

    def _note_for_later_changes(self, event: EventType, change: str, person: str, text: str) -> None:
        for release in self._changes[change].releases:
            self.note_event(event, release, person, outside=change)
            self._note_reason(event, release, text, outside=change)

    async def _decide(self, change: str, person: str, line: str, channel: Channel | None = None) -> None:
        minute, role = self.next_minute(), line.partition("--role ")[2].split()[0]
        printed = await self.run(person, f"-n {self._changes[change].namespace} {line}")
        if channel is not None:
            self._have_read(change, channel, channels.before_question(printed))
        self.note_decision("role of a decision", change, person, role)
        self.note_decision("time of a decision", change, person, minute)

    async def approve_unseen(self, change: str, hours: int) -> None:
        """Somebody approves while no operator runs."""
        person, company, since = self.mark("member"), self.company, self.next_minute()
        stopped_at = company.clock.now()
        company.decide("ChangeRequest", company.stack, change, person)
        company.clock.advance(timedelta(hours=hours))
        await company.restart(down_since=stopped_at)
        self._approvers.setdefault(change, {})[person] = "cab"
        self.note_decision("time of a decision", change, person, since, self.minute())

    def _raw(self, change: str):
        return self.company.cluster.raw("ChangeRequest", self._changes[change].namespace, change)


def leaves(value: object, path: str = "") -> Iterator[tuple[str, object]]:
    """The plain values in a spec, each with its path, in which the items of a list are not numbered."""
    if isinstance(value, Mapping):
        for key, each in value.items():
            yield from leaves(each, f"{path}.{key}".lstrip("."))
    elif isinstance(value, list | tuple):
        for each in value:
            yield from leaves(each, path)
    else:
        yield path, value
