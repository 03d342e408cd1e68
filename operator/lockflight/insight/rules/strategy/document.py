"""Writes the process document, a company's "environment and release strategy", from its rules.

The other files of this folder turn each kind of rule into sentences. This one arranges those in sections, and says only
once what stacks or environments have in common.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from typing import Final
from zoneinfo import ZoneInfo

from lockflight.api import reasons
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.common import RoleCount, Tier, counted, grouped
from lockflight.api.freezewindow import FreezeWindow, versions_in_force
from lockflight.api.in_force import generation_in_force, has_edit
from lockflight.api.models import Rule
from lockflight.api.standardchange import StandardChange, StandardChangeSpec
from lockflight.insight.common.document import (
    Block,
    Document,
    Flow,
    Heading,
    Listed,
    Purpose,
    clean,
    document,
    facts,
    section,
    table,
    text,
)
from lockflight.insight.rules.process.rules import Process, Stage, key_of
from lockflight.insight.rules.rule import describe_versions, rule_title
from lockflight.insight.rules.strategy import always
from lockflight.insight.rules.strategy.controls import describe_controls
from lockflight.insight.rules.strategy.history import describe_history, writers_of
from lockflight.insight.rules.strategy.holders import Holders, describe_holders
from lockflight.insight.rules.strategy.installation import Installation
from lockflight.insight.rules.strategy.places import Place
from lockflight.insight.rules.strategy.rules import LEFT_OUT, describe
from lockflight.insight.rules.strategy.stages import (
    ANY_STACK,
    NOT_ACCEPTED,
    common_facts,
    describe_stage,
    flow_of,
    in_order,
)
from lockflight.insight.rules.strategy.words import Statement, Topic, long_date, people, series
from lockflight.insight.rules.strategy.year import describe_year
from lockflight.policy.calendar.freezes import is_lifted
from lockflight.policy.calendar.times import InvalidTime, load_time_zone
from lockflight.policy.calendar.windows import freeze_occurrences

PERIOD: Final = "until the rules change; dates for twelve months"
SIGNATURES: Final = ("Process owner", "Chair of the change advisory board", "Compliance")

_TYPES: Final = {
    Topic.CHANGES: "All changes",
    Topic.NORMAL: "Normal changes",
    Topic.STANDARD: "Standard changes",
    Topic.EMERGENCY: "Emergency changes",
}

_ByStack = dict[str, list[Statement]]


def strategy_document(
    process: Process,
    systems: Iterable[ChangeSystem],
    *,
    files: str | None = None,
    unread: Sequence[str] = (),
    installation: Installation | None,
    is_partial: bool = False,
) -> tuple[Document, ZoneInfo]:
    """The document, and the time zone of its times.

    ``files`` names where the rules come from, unless that is a cluster. ``unread`` is what could not be read.
    ``is_partial`` says that there may be other stacks, whose applications it should not list.
    """
    strategy = _Strategy(process, systems, files, unread, installation or Installation())
    sections = (
        section("About this document", *strategy.about()),
        section("Controls", *strategy.controls()),
        section("1. Environments", *strategy.by_environment(Topic.PLACE)),
        section("2. Promotion flow", *strategy.flow()),
        section("3. Release cadence", *strategy.cadence()),
        section("4. Change types", *strategy.changes(is_partial=is_partial)),
        section("5. Approval of these rules", *strategy.approvals()),
        section("6. Roles and access", *strategy.holders()),
        section("Appendix: deployment settings", *strategy.by_environment(Topic.DEPLOYMENT), purpose=Purpose.APPENDIX),
    )
    day = long_date(process.now.astimezone(strategy.zone))
    subtitle = f"Draft of {day}, from the files in {files}" if files else f"The rules in force on {day}"
    whole = document("Environment and release strategy", subtitle, *sections, zone=strategy.zone)
    return replace(whole, is_prose=True), strategy.zone


def _facts(said: Iterable[Statement], *topics: Topic) -> Block:
    return facts(*common_facts({"": list(said)}, topics))


class _Strategy:
    """Writes the sections."""

    def __init__(
        self,
        process: Process,
        systems: Iterable[ChangeSystem],
        files: str | None,
        unread: Sequence[str],
        installation: Installation,
    ) -> None:
        self._process, self._files, self._unread, self._installation = process, files, unread, installation
        self._holders = None if installation.rbac is None else Holders(installation.rbac, process.root)
        by_stack = grouped(process.stages, lambda each: each.stack)
        self._stacks = {stack: in_order(stages) for stack, stages in by_stack.items()}
        self._stages = [stage for stages in self._stacks.values() for stage in stages]
        self._said: dict[tuple[str, Tier], _ByStack] = {}
        for stage in sorted(self._stages, key=lambda each: each.effective.spec.tier.rank):
            of_name = self._said.setdefault((stage.effective.name, stage.effective.spec.tier), {})
            of_name[stage.stack] = list(describe_stage(stage))
        highest_first = sorted(self._stages, key=lambda each: -each.effective.spec.tier.rank)
        self._calendars = list(
            {key_of(each.calendar): each.calendar for each in highest_first if each.calendar}.values()
        )
        controls = (each.effective.spec.change_control for each in self._stages)
        used = {each.change_system_ref.name for each in controls if each and each.change_system_ref}
        self._systems = [each for each in systems if each.metadata.name in used]
        self._freezes = [rule for rule in process.rules if isinstance(rule, FreezeWindow) and self._lasts(rule)]
        self._patterns = [rule for rule in process.rules if isinstance(rule, StandardChange)]
        pending = () if files else process.pending_rules()
        self._unapproved = {key_of(each.rule): each.missing for each in pending if not has_edit(each.rule)}
        self.zone = ZoneInfo("UTC")
        with suppress(InvalidTime):
            self.zone = load_time_zone(self._calendars[0].spec.time_zone) if self._calendars else self.zone

    def _lasts(self, freeze: FreezeWindow) -> bool:
        """Whether a freeze applies now or later. An invalid one does, as it holds everything that it selects."""
        for version in versions_in_force([freeze]):
            if is_lifted(version) or version.spec.train is not None:
                continue
            try:
                nearest = freeze_occurrences(version).around(self._process.now)
            except InvalidTime:
                return True
            if nearest.current or nearest.next:
                return True
        return False

    def _title(self, rule: Rule) -> str:
        is_shared = rule.metadata.namespace == self._process.root
        return rule_title(rule, self._process.root) + ("" if is_shared else f" of {rule.metadata.namespace}")

    def about(self) -> Iterator[Block]:
        stacks = f"the stack{'s' if len(self._stacks) > 1 else ''} {series(self._stacks)}"
        yield text(
            f"This document says how releases of {stacks} reach production. Lockflight, which controls their "
            "deployment, wrote it from its rules. The controls say what it enforces, and what it does not. The "
            "numbered sections have the rules in full."
        )
        if self._files:
            yield text("It is a draft: it shows neither whether these rules were applied, nor who approved them.")
        else:
            yield text("It shows the version of each rule that is in force, and no edit that waits for approval.")
        if len(self._stacks) > 1:
            yield text(f"A rule holds for all stacks unless it names some. {ANY_STACK} stands for the name of each.")
        if forbidden := self._installation.forbidden:
            yield text(
                f"It is incomplete, because whoever generated it had no right to read {series(forbidden)}. What "
                "depends on that is marked as unknown. Auditors with the ClusterRole lockflight-auditor for the whole "
                "cluster get the complete document."
            )
        if self._unread:
            yield text(f"It is incomplete, because these could not be read: {series(self._unread)}.")
        if closed := [line for stage in self._stages for line in self._why_closed(stage)]:
            yield Heading(text="Environments that take no release now")
            yield Listed(tuple(map(clean, closed)))
        yield Heading(text="Terms")
        yield facts(*always.TERMS.items())

    def _why_closed(self, stage: Stage) -> Iterator[str]:
        name = f"{stage.effective.name} of {stage.stack}"
        if problems := stage.effective.problems:
            yield f"The rules of {name} are invalid: {'; '.join(problems)}."
        if stage.effective.spec.calendar_ref and stage.calendar is None:
            yield f"The calendar {stage.effective.spec.calendar_ref.name} of {name} was not found."
        rules = (stage.environment, stage.effective.baseline, stage.calendar)
        is_governed = key_of(stage.environment) in self._process.rule_approvals
        if is_governed and any(rule is not None and key_of(rule) in self._unapproved for rule in rules):
            yield f"The rules of {name} are not approved; see section 5."

    def by_environment(self, *topics: Topic) -> Iterator[Block]:
        """The facts of each environment, after those that all have in common."""
        rows = {key: list(common_facts(by_stack, topics)) for key, by_stack in self._said.items()}
        first, *others = rows.values()
        common = [row for row in first if others and all(row in each for each in others)]
        if common:
            yield Heading(text="All environments")
            yield facts(*common)
        for key, of_environment in rows.items():
            if own := [row for row in of_environment if row not in common]:
                yield Heading(text=clean(f"Environment {self._named(*key)}"))
                yield facts(*own)

    def _named(self, name: str, tier: Tier) -> str:
        """The name of an environment, with its stacks unless all have it."""
        stacks = self._said[name, tier]
        return f"{name} (in {series(stacks)})" if len(stacks) < len(self._stacks) else name

    def controls(self) -> Iterator[Block]:
        places = [
            Place(
                stage=stage,
                stack=self._stacks[stage.stack],
                process=self._process,
                installation=self._installation,
                holders=self._holders,
                is_draft=bool(self._files),
            )
            for stage in self._stages
        ]
        return describe_controls(places)

    def holders(self) -> Iterator[Block]:
        return describe_holders(self._stacks, self._holders, is_draft=bool(self._files))

    def flow(self) -> Iterator[Block]:
        flows: dict[Flow, list[str]] = {}
        for stack, stages in self._stacks.items():
            flows.setdefault(flow_of(stages), []).append(stack)
        yield text(
            "A release passes the environments in order. Under any rules, the following holds, except in tier Local:"
        )
        yield Listed(always.EVERY_PROMOTION)
        for flow, stacks in flows.items():
            if flow.stations:
                yield Heading(
                    text=clean(f"The way of a regular release{f' in {series(stacks)}' if len(flows) > 1 else ''}")
                )
                yield flow
        yield from self.by_environment(Topic.ENTRY, Topic.EXIT)

    def cadence(self) -> Iterator[Block]:
        if not self._calendars:
            yield text("No environment follows a calendar, so there are no trains, lead times, or change windows.")
        for calendar in self._calendars:
            said = describe(calendar.spec)
            yield Heading(text=clean(self._title(calendar)))
            yield _facts(said, Topic.CADENCE, Topic.FREEZE)
            yield Heading(text="Hotfixes")
            yield _facts(said, Topic.HOTFIX)
            stacks = {self._process.root, *(each.stack for each in self._stages if each.calendar is calendar)}
            freezes = [each for each in self._freezes if each.metadata.namespace in stacks]
            yield from describe_year(calendar, freezes, self._process.now)
        for freeze in self._freezes:
            for number, version in enumerate(versions_in_force([freeze])):
                edited = ", as edited: this applies as well until the edit is decided" if number else ""
                yield Heading(text=clean(f"{self._title(freeze)}{edited}"))
                yield _facts(describe(version.spec), Topic.FREEZE)

    def changes(self, *, is_partial: bool) -> Iterator[Block]:
        controlled = {
            self._named(*key): by_stack
            for key, by_stack in self._said.items()
            if any(each.topic is Topic.CHANGES for said in by_stack.values() for each in said)
        }
        if not controlled:
            yield text("No environment requires a change.")
        for topic, title in _TYPES.items():
            for name, by_stack in controlled.items():
                rows = dict(common_facts(by_stack, [topic]))
                yield Heading(text=clean(f"{title} to {name}"))
                yield facts(*rows.items(), *({} if NOT_ACCEPTED in rows else always.CHANGES[topic]).items())
            if topic is Topic.STANDARD:
                yield from self._catalog(is_partial=is_partial)
        for system in self._systems:
            yield Heading(text=clean(self._title(system)))
            yield _facts(describe(system.spec), Topic.CHANGES)

    def _catalog(self, *, is_partial: bool) -> Iterator[Block]:
        for pattern in self._patterns:
            if key_of(pattern) in self._process.rule_approvals and key_of(pattern) not in self._unapproved:
                stack = pattern.metadata.namespace
                yield Heading(
                    text=clean(
                        f"Pattern {pattern.metadata.name}{'' if stack == self._process.root else f' of {stack}'}"
                    )
                )
                yield _facts(describe(self._for_these_stacks(pattern) if is_partial else pattern.spec), Topic.STANDARD)
                if obstacle := _why_unusable(pattern):
                    yield text(f"It cannot be used now: {obstacle}.")

    def _for_these_stacks(self, rule: StandardChange) -> StandardChangeSpec:
        """A pattern for all stacks, with only a count of the applications that run in none of the described ones."""
        pattern = rule.spec.pattern
        own = [name for name in pattern.applications if any(e.environment.targets_of(name) for e in self._stages)]
        others = len(pattern.applications) - len(own)
        if not others or rule.metadata.namespace != self._process.root:
            return rule.spec
        rest = f"{counted(others, 'application')} not deployed here"
        return rule.spec.with_fields(pattern=pattern.with_fields(applications=(*own, rest)))

    def approvals(self) -> Iterator[Block]:
        governed = [
            fact
            for (name, _), by_stack in self._said.items()
            for fact in common_facts(by_stack, [Topic.GOVERNANCE], f"Rules of {name}")
        ]
        if governed:
            yield facts(*governed)
            yield text(
                "That includes the minimum rules that all stacks share for its tier, its calendar, and edits of "
                "freezes. Until an edit is approved, the version before it stays in force. A new freeze, or a "
                "hold that pauses an environment, "
                "applies at once, and so does an edit of any environment that is not named here."
            )
        else:
            yield text("No environment requires an approval of its rules: an edit takes effect at once.")
        omitted = series(name for of_kind in LEFT_OUT.values() for name in of_kind)
        yield text(f"Approvals also cover what this document leaves out: {omitted}.")
        baselines = {
            key_of(each.effective.baseline): each.effective.baseline for each in self._stages if each.effective.baseline
        }
        rules: list[Rule] = [
            *baselines.values(),
            *self._calendars,
            *self._freezes,
            *self._patterns,
            *self._systems,
            *(each.environment for each in self._stages),
        ]
        if self._files:
            needs = ((self._title(each), self._needs(each)) for each in rules)
            yield table(
                ("Rule", "Needs"),
                ((title, people(need)) for title, need in needs if need),
                "No rule needs an approval.",
            )
        else:
            yield table(("Rule", "Version", "Written by", "Approved by", "Approved on"), map(self._version, rules), "")
            edits = (f"{self._title(each)}: {versions}." for each in rules if (versions := describe_versions(each)))
            if waiting := tuple(map(clean, edits)):
                yield Heading(text="Edits that are not in force")
                yield Listed(waiting)
            namespaces = {self._process.root, *self._stacks}
            titles = {
                (str(each.kind), each.metadata.namespace, each.metadata.name): self._title(each) for each in rules
            }
            yield from describe_history(self._installation.records, namespaces, self._process.now, titles)

    def _needs(self, rule: Rule) -> Sequence[RoleCount]:
        return () if isinstance(rule, ChangeSystem) else self._process.rule_approvals.get(key_of(rule), ())

    def _version(self, rule: Rule) -> tuple[object, ...]:
        version = generation_in_force(rule)
        writers = writers_of(self._installation.records or (), rule.metadata.uid, version)
        return self._title(rule), version, writers, *self._approval(rule)

    def _approval(self, rule: Rule) -> tuple[str, datetime | None]:
        status = rule.status
        if missing := self._unapproved.get((rule.kind, rule.metadata.namespace, rule.metadata.name)):
            return f"Not approved: it lacks {people(missing)}", None
        sealed = [
            index for index in (status.in_force.approvals if status.in_force else ()) if index < len(status.approvals)
        ]
        if not sealed:
            return "Not recorded" if self._needs(rule) else "It needs no approval", None
        entries = (status.approvals[index] for index in sealed)
        names = [
            f"{each.by}{f' for {each.on_behalf_of}' if each.on_behalf_of else ''} ({each.role})" for each in entries
        ]
        return ", ".join(names), max((each.at for each in status.observed if each.index in sealed), default=None)


def _why_unusable(pattern: StandardChange) -> str | None:
    """What the operator says about a pattern that has expired, is used up, or is suspended."""
    conditions = pattern.status.conditions
    stopped = (reasons.STANDARD_CHANGE_EXPIRED, reasons.STANDARD_CHANGE_SUSPENDED)
    return next((each.message for each in conditions if each.reason in stopped), None)
