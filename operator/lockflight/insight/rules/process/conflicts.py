"""Finds rules that contradict each other, or that nobody can fulfill, with the functions that the gates use.

Examples are a train that lies inside a freeze, and a change that needs two approvals from a role that only one person
holds. A "stage" is an environment with the rules that apply to it, and a "quorum" is the decisions that something
needs.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import groupby, takewhile

from lockflight.api.common import ChangeType, RiskLevel, RoleCount, Tier, listed, parse_duration
from lockflight.api.environment import ChangeControl, Environment
from lockflight.api.freezewindow import FreezeWindow, Override
from lockflight.api.releasecalendar import ChangeWindow, ReleaseCalendar
from lockflight.api.scans import IMAGE_SCAN
from lockflight.api.standardchange import StandardChange
from lockflight.insight.rules.process.rules import Process, Rule, Stage, is_rejected, key_of, name_of
from lockflight.policy.approvals.decisions import separates_functions
from lockflight.policy.approvals.persons import persons_of
from lockflight.policy.approvals.required import assign_roles
from lockflight.policy.approvals.rights import APPROVE, SIGN_OFF
from lockflight.policy.calendar.freezes import (
    LOOK_AHEAD,
    covering_freezes,
    describe_frozen_train,
    freeze_times,
    frozen_trains,
    is_lifted,
)
from lockflight.policy.calendar.meetings import next_meeting
from lockflight.policy.calendar.recurrence import Span
from lockflight.policy.calendar.times import InvalidTime, add_time_span, regions_with_more_holidays
from lockflight.policy.calendar.trains import Train, trains
from lockflight.policy.calendar.windows import (
    Target,
    change_window_times,
    critical_freezes,
    freeze_occurrences,
    freeze_selects,
)
from lockflight.policy.changes.standard import valid_until
from lockflight.policy.gates.bypass import earlier_sign_offs
from lockflight.policy.releases.evidence import comes_from_git_server
from lockflight.policy.rules.baselines import why_ignored
from lockflight.policy.rules.effective import baseline_problems, normal_change_approvals
from lockflight.policy.rules.expiry import rule_ends


@dataclass(frozen=True, slots=True)
class RuleConflict:
    """Something that is wrong with a rule, and what to do."""

    rule: str
    """Such as ``Environment payments/production``."""
    message: str
    is_conflict: bool = True
    """False: it is worth knowing, but may be intended."""


@dataclass(frozen=True, slots=True)
class Holder:
    """A user or group that has a role."""

    name: str
    is_group: bool
    releases: bool
    """It may also create releases in that namespace."""


Holders = Callable[[str, str, str], Sequence[Holder]]
"""Who may do something in a namespace: the arguments are namespace, verb, and role."""


def find_conflicts(process: Process, holders: Holders | None) -> list[RuleConflict]:
    """Everything that is wrong now or in the next 12 months, each once. Without ``holders``, quorums are left out."""
    findings = [finding for rule in process.rules for finding in _of_rule(process, rule)]
    findings += [finding for stage in process.stages for finding in _of_environment(process, stage)]
    findings += _of_emergencies(process)
    findings += _of_calendars(process)
    if holders is not None:
        findings += _of_quorums(process, holders)
        findings += [finding for stage in process.stages for finding in _of_reporters(stage, holders)]
        findings += [finding for baseline in process.baselines for finding in _of_bought(process, baseline, holders)]
    return list(dict.fromkeys(findings))


def _of_rule(process: Process, rule: Rule) -> Iterator[RuleConflict]:
    name = name_of(rule)
    if is_rejected(rule):
        yield RuleConflict(name, "this version was rejected: edit it, and have it approved again")
    if isinstance(rule, StandardChange) and valid_until(rule) <= process.now:
        yield RuleConflict(name, f"it expired after {rule.spec.valid_until}: extend spec.validUntil, or delete it")
    for end in rule_ends(rule, process.now):
        yield RuleConflict(name, f"it {end.what}: {end.fix}", is_conflict=False)
    if isinstance(rule, ReleaseCalendar) and (missing := _missing_holidays(rule, process.now)):
        yield RuleConflict(name, missing, is_conflict=False)
    if isinstance(rule, FreezeWindow) and not is_lifted(rule):
        try:
            freeze_occurrences(rule)
        except InvalidTime as error:
            yield RuleConflict(name, str(error))
    if isinstance(rule, Environment) and rule.metadata.namespace == process.root:
        yield from (RuleConflict(name, problem) for problem in baseline_problems(rule.spec))
        if ignored := why_ignored(rule, process.baselines):
            yield RuleConflict(name, ignored)


def _missing_holidays(calendar: ReleaseCalendar, now: datetime) -> str | None:
    rule = calendar.spec.holidays
    if rule is None or rule.country is None or rule.subdivision is not None:
        return None
    regions = regions_with_more_holidays(rule.country, now.year)
    if not regions:
        return None
    return (
        f"only the holidays of all of {rule.country} count, and there are more in {listed(regions, 120)}: to count "
        "those, set holidays.subdivision, or add the days to holidays.dates"
    )


def _of_environment(process: Process, stage: Stage) -> Iterator[RuleConflict]:
    name, effective = name_of(stage.environment), stage.effective
    if effective.problems:
        baseline = effective.baseline
        advice = f"; what it leaves out comes from the baseline {name_of(baseline)}" if baseline else ""
        yield RuleConflict(name, f"it is not ready, so no release can enter: {'; '.join(effective.problems)}{advice}")
    if effective.spec.calendar_ref is not None and stage.calendar is None:
        namespaces = " or ".join(effective.calendar_namespaces(stage.stack, process.root))
        yield RuleConflict(
            name,
            f"spec.calendarRef names {effective.spec.calendar_ref.name}, which does not exist: create the "
            f"ReleaseCalendar in {namespaces}",
        )


def _of_emergencies(process: Process) -> Iterator[RuleConflict]:
    for stack, stages in groupby(process.stages, key=lambda stage: stage.stack):
        for each in earlier_sign_offs({stage.effective.name: stage.effective for stage in stages}):
            if each.stop_emergency:
                message = (
                    f"an emergency for {each.production.name} will wait here for the sign-offs in "
                    f"{', '.join(each.given_in)}, because this environment's own change control comes first: to skip "
                    "them, list SignOffs in its changeControl.emergency.bypass, and name it in the emergency"
                )
                yield RuleConflict(f"Environment {stack}/{each.entered.name}", message, is_conflict=False)


# Calendars


def _of_calendars(process: Process) -> Iterator[RuleConflict]:
    """Compare each calendar with the freezes of its namespace, and with those of each production that follows it."""
    for calendar in (rule for rule in process.rules if isinstance(rule, ReleaseCalendar)):
        following = [stage for stage in process.stages if stage.calendar and key_of(stage.calendar) == key_of(calendar)]
        productions = [stage for stage in following if stage.effective.spec.tier is Tier.PRODUCTION]
        namespaces = (calendar.metadata.namespace, *(stage.stack for stage in productions))
        freeze_sets = (
            [rule for rule in process.rules_for(namespace) if isinstance(rule, FreezeWindow)]
            for namespace in namespaces
        )
        try:
            coming = _coming_trains(calendar, process.now)
            next_meeting(calendar, process.now)
            yield from _of_trains(calendar, coming, process.now)
            for stage in (each for each in productions if _follows_uat(each, following)):
                yield from _of_soak(stage, coming)
            for freezes in {tuple(map(key_of, each)): each for each in freeze_sets}.values():
                yield from _inside_freezes(calendar, freezes, process.now)
        except InvalidTime as error:
            yield RuleConflict(name_of(calendar), str(error))


def _coming_trains(calendar: ReleaseCalendar, now: datetime) -> list[Train]:
    """The trains of the next 12 months. Raises InvalidTime, also if a cut-off lies after its train."""
    schedule = trains(calendar)
    if not schedule:
        return []
    in_time = takewhile(lambda train: train.production <= now + LOOK_AHEAD, schedule.since(now.date()))
    return [train for train in in_time if now < train.until]


def _of_trains(calendar: ReleaseCalendar, coming: Sequence[Train], now: datetime) -> Iterator[RuleConflict]:
    schedule, cab = trains(calendar), calendar.spec.cab
    schedule.check_moves()
    for unknown in schedule.unknown_moves(now):
        names = listed([train.name for train in coming])
        yield RuleConflict(name_of(calendar), f"spec.movedTrains names {unknown.name}, but the next trains are {names}")
    lead_time = cab.min_lead_time.get(ChangeType.NORMAL) if cab else None
    if lead_time is None:
        return
    missed = [
        train
        for train in coming
        if add_time_span(train.cut_off, lead_time, schedule.zone, schedule.is_business_day) >= train.until
    ]
    if missed:
        yield RuleConflict(
            name_of(calendar),
            f"with the lead time of {lead_time}, a change that is raised at the cut-off misses "
            f"{_which(missed, coming)}: shorten spec.cab.minLeadTime.Normal, or set an earlier cutOff",
            is_conflict=len(missed) == len(coming),
        )


def _follows_uat(production: Stage, stages: Sequence[Stage]) -> bool:
    """Whether releases come from one of ``stages`` that they can enter only with their train."""
    return any(
        each.stack == production.stack
        and each.effective.name in production.effective.promotes_from
        and each.effective.spec.tier is Tier.UAT
        for each in stages
    )


def _of_soak(stage: Stage, coming: Sequence[Train]) -> Iterator[RuleConflict]:
    """Report the trains that a release would miss, because its soak in UAT lasts until after the train has ended."""
    soak = stage.effective.spec.soak or "0s"
    missed = [train for train in coming if train.candidate + parse_duration(soak) >= train.until]
    if missed:
        yield RuleConflict(
            name_of(stage.environment),
            f"with a soak of {soak}, a release that enters UAT on time misses {_which(missed, coming)}: shorten "
            "spec.soak, or set an earlier candidate in the calendar",
            is_conflict=len(missed) == len(coming),
        )


def _which(missed: Sequence[Train], coming: Sequence[Train]) -> str:
    return "every train" if len(missed) == len(coming) else f"train {listed([train.name for train in missed])}"


def _inside_freezes(
    calendar: ReleaseCalendar, freezes: Sequence[FreezeWindow], now: datetime
) -> Iterator[RuleConflict]:
    frozen = frozen_trains(calendar, freezes, now)
    yield from (RuleConflict(name_of(calendar), describe_frozen_train(train, calendar)) for train in frozen)
    everything = Target("", Tier.PRODUCTION, "")
    # A freeze without an end is an incident, not a plan.
    planned = [
        freeze
        for freeze in (*freezes, *critical_freezes(calendar, now))
        if freeze_selects(freeze, everything) and (freeze.spec.end or freeze.spec.recurrence)
    ]
    for train in _coming_trains(calendar, now):
        if all(train.name != each.name for each in frozen):
            yield from _of_shortened_train(calendar, train, planned)
    for window in calendar.spec.change_windows:
        yield from _of_window(calendar, window, planned, now)


def _of_shortened_train(
    calendar: ReleaseCalendar, train: Train, freezes: Sequence[FreezeWindow]
) -> Iterator[RuleConflict]:
    period = Span(train.production, train.until)
    stopping = (freeze for freeze in freezes if not _exempts_all(freeze, [ChangeType.NORMAL]))
    causes = dict.fromkeys(time.name for freeze in stopping for time in freeze_times(freeze, period))
    if causes:
        day = train.production.astimezone(trains(calendar).zone).date()
        message = f"train {train.name} on {day} lies partly inside freeze {listed(list(causes))}"
        yield RuleConflict(name_of(calendar), message, is_conflict=False)


def _of_window(
    calendar: ReleaseCalendar, window: ChangeWindow, freezes: Sequence[FreezeWindow], now: datetime
) -> Iterator[RuleConflict]:
    """Report a change window that freezes cover. It is a conflict only if it is never open."""
    name, zone = f"change window {window.name}", trains(calendar).zone
    stopping = [each for each in freezes if not _exempts_all(each, window.types)]
    times = list(change_window_times(calendar, window, now, now + LOOK_AHEAD))
    frozen = {span: covering for span in times if (covering := covering_freezes(span, stopping))}
    causes = listed(list(dict.fromkeys(time.name for covering in frozen.values() for time in covering)))
    if not times:
        yield RuleConflict(name_of(calendar), f"{name} does not open in the next 12 months", is_conflict=False)
    elif len(frozen) == len(times):
        yield RuleConflict(name_of(calendar), f"{name} always lies inside freeze {causes}: change its rrule")
    elif frozen:
        first = min(frozen).start.astimezone(zone).date()
        message = (
            f"{name} lies inside freeze {causes} on {len(frozen)} of its next {len(times)} dates, first on {first}"
        )
        yield RuleConflict(name_of(calendar), message, is_conflict=False)


def _exempts_all(freeze: FreezeWindow, types: Sequence[ChangeType]) -> bool:
    return freeze.spec.exempt is not None and set(types) <= set(freeze.spec.exempt.change_types)


def _of_reporters(stage: Stage, holders: Holders) -> Iterator[RuleConflict]:
    """Report required results that nobody may report. A stack's chart does not know what its baselines require."""
    baseline, spec = stage.effective.baseline, stage.effective.spec
    if spec.retired:
        return
    checks = spec.exit.verification if spec.exit else ()
    evidence = (baseline.spec.entry.evidence if baseline and baseline.spec.entry else None) or ()
    roles = (
        *(check.external.role for check in checks if check.external),
        *(kind for kind in evidence if not comes_from_git_server(spec, kind)),
        *([IMAGE_SCAN] if spec.entry and spec.entry.scan else ()),
    )
    if missing := [role for role in dict.fromkeys(roles) if not holders(stage.stack, "attest", role)]:
        message = f"nobody may report {listed(missing)}: name somebody in people.attesters of the stack's values"
        yield RuleConflict(name_of(stage.environment), message)


def _of_bought(process: Process, baseline: Environment, holders: Holders) -> Iterator[RuleConflict]:
    """Report what bought software needs, if nobody may report it where it runs, or else in any stack."""
    stages = [each for each in process.stages if each.effective.spec.tier is baseline.spec.tier]
    for rule in (baseline.spec.entry.bought if baseline.spec.entry and stages else None) or ():
        own = [each for each in stages if each.environment.targets_of(rule.application)] or stages
        roles = (*([IMAGE_SCAN] if rule.scan else ()), *(rule.evidence or ()))
        if missing := [role for role in roles if not any(holders(each.stack, "attest", role) for each in own)]:
            message = f"nobody may report {listed(missing)} for {rule.application}, which is bought"
            yield RuleConflict(name_of(baseline), f"{message}: name somebody in people.attesters of its stack's values")


# Quorums


@dataclass(frozen=True, slots=True)
class _Quorum:
    """The decisions that something needs."""

    rule: Rule
    purpose: str
    needs: Sequence[RoleCount]
    namespace: str
    """Where people need the role."""
    verb: str = APPROVE
    bars_releasers: bool = False


def _of_quorums(process: Process, holders: Holders) -> Iterator[RuleConflict]:
    persons = persons_of(rule for rule in process.rules if isinstance(rule, Environment))
    for quorum in _quorums(process):
        seats = sum(need.count for need in quorum.needs)
        by_role: dict[str, list[str]] = {need.role: [] for need in quorum.needs}
        barred = []
        for role, people in by_role.items():
            for holder in holders(quorum.namespace, quorum.verb, role):
                if holder.releases and quorum.bars_releasers:
                    barred.append(holder.name)
                elif holder.is_group:
                    # Only the identity provider knows the members, so assume that there are enough.
                    people.extend(f"{holder.name}\n{number}" for number in range(seats))
                elif (identity := persons.identify(holder.name)).is_person:
                    people.append(identity.id)
        available = len(assign_roles(by_role, quorum.needs))
        if available < seats:
            yield RuleConflict(name_of(quorum.rule), _describe_shortfall(quorum, available, barred))


def _describe_shortfall(quorum: _Quorum, available: int, barred: Sequence[str]) -> str:
    needs = " and ".join(f"{need.count} {need.role}" for need in quorum.needs)
    people = {0: "nobody", 1: "only 1 person"}.get(available, f"only {available} different people")
    excluded = f" (whoever creates releases does not count: {listed(list(barred))})" if barred else ""
    return (
        f"{quorum.purpose} needs {needs}, but {people} can give that in {quorum.namespace}{excluded}: name more "
        "people, or lower the count"
    )


def _quorums(process: Process) -> Iterator[_Quorum]:
    for rule in process.rules:
        if needs := process.rule_approvals.get(key_of(rule)):
            is_governed = not isinstance(rule, StandardChange)
            yield _Quorum(rule, "its approval", needs, rule.metadata.namespace, bars_releasers=is_governed)
    for stage in process.stages:
        spec = stage.effective.spec
        if spec.retired:
            continue
        if spec.exit is not None and spec.exit.sign_offs:
            yield _Quorum(stage.environment, "the sign-off", spec.exit.sign_offs, stage.stack, SIGN_OFF)
        if spec.change_control is None:
            continue
        bars_releasers = separates_functions([stage.effective])
        decisions = (*_decisions_on_changes(spec.change_control), *_decisions_on_exceptions(process, stage))
        purposes: dict[tuple[RoleCount, ...], str] = {}
        for purpose, needs in decisions:
            purposes.setdefault(needs, purpose)
        for needs, purpose in purposes.items():
            yield _Quorum(stage.environment, purpose, needs, stage.stack, bars_releasers=bars_releasers)


def _decisions_on_changes(control: ChangeControl) -> Iterator[tuple[str, tuple[RoleCount, ...]]]:
    if control.normal is not None:
        yield "a normal change", control.normal.approvals
        yield "a change of high risk", normal_change_approvals(control.normal, RiskLevel.HIGH)
    if control.emergency is not None:
        yield "an emergency", control.emergency.approvals
        if control.emergency.ratify is not None and control.emergency.ratify.approvals:
            yield "the ratification of an emergency", control.emergency.ratify.approvals


def _decisions_on_exceptions(process: Process, stage: Stage) -> Iterator[tuple[str, tuple[RoleCount, ...]]]:
    overrides: dict[str, Override | None] = {}
    target = Target(stage.effective.name, stage.effective.spec.tier, "")
    for rule in process.rules_for(stage.stack):
        if isinstance(rule, FreezeWindow) and not is_lifted(rule) and freeze_selects(rule, target):
            overrides[rule.metadata.name] = rule.spec.override
    if stage.calendar is not None:
        calendar = stage.calendar.spec
        applying = (each for each in calendar.critical_dates if not each.tiers or target.tier in each.tiers)
        overrides |= {each.name: each.override for each in applying}
        if calendar.hotfix is not None:
            yield "a hotfix", calendar.hotfix.approvals
    for name, override in overrides.items():
        for needs in filter(None, (override.approvals, override.emergency) if override else ()):
            yield f"an exception from freeze {name}", needs
