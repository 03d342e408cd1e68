"""Whether a release can go live, and when, if people do their part at once.

They approve, sign off, and end the holds and freezes that people have set. They build no other release, edit no rule,
and cancel nothing that belongs to another release.
"""

from collections.abc import Iterator
from datetime import datetime, timedelta
from typing import NamedTuple

from tests.simulation.judge.model import PRODUCTION, UAT
from tests.simulation.judge.process.approvals import Reading
from tests.simulation.judge.process.calendar import Calendar
from tests.simulation.judge.process.facts import BASELINE, PATH, Change, Facts, Promotion, Release
from tests.simulation.judge.process.obstacles import Case, meets

_FOR_GOOD = ("branch", "tag", "downgrade", "base", "hotfix not included", "lost hotfix", "never verified")
_FOR_GOOD += ("rollback across an irreversible release",)
"""The obstacles in production that only another release removes."""
_SLACK = timedelta(minutes=2)


class Slot(NamedTuple):
    """The first time at which it can start, and the end of that train or window."""

    start: datetime
    end: datetime


class Prospect(NamedTuple):
    obstacle: str = ""
    """Why it cannot go live."""
    doubt: str = ""
    """Why it may be given up, or may take any time."""
    earliest: datetime | None = None
    latest: Slot | None = None
    """It differs from ``earliest`` only if people have a choice, such as whether to take a drop back."""

    def __str__(self) -> str:
        if self.latest is None:
            return f"it cannot go live: {self.obstacle}" if self.obstacle else f"it is open: {self.doubt}"
        first, last = (f"{each:%a %Y-%m-%d %H:%M} UTC" for each in (self.earliest, self.latest.start))
        return f"it goes live at {first}" if first == last else f"it goes live between {first} and {last}"


def is_live(facts: Facts, release: Release) -> bool:
    target = facts.target(release, PRODUCTION)
    return target.runs is release and any(each.release is release and each.verified_at for each in target.started[-1:])


def open_changes(facts: Facts, release: Release, now: datetime) -> list[Change]:
    reading = Reading(facts, now, is_strict=False)
    standing = (each for each in facts.changes_for(release) if not reading.why_ended(each))
    return [each for each in standing if not _was_rejected(each, reading) and not _has_expired(each, reading)]


def was_decided(change: Change) -> bool:
    """Whether anybody has approved it, or its pattern."""
    return change.type == "Standard" or any(each.decision == "Approved" for each in change.words)


def _has_expired(change: Change, reading: Reading) -> bool:
    """An approved emergency that nobody carries out ends with its approval, and a later one does not revive it."""
    is_unused_emergency = change.type == "Emergency" and not change.uses
    approvals = [each for each in change.words if (each.entry["role"], each.decision) == ("ecab", "Approved")]
    approvals = [each for each in approvals if each.edition == change.edition]
    renewals = (*(each.at for each in approvals[1:]), reading.now)
    lapses = (reading.end_of(change, each) + _SLACK < time for each, time in zip(approvals, renewals, strict=False))
    return is_unused_emergency and any(lapses)


def _was_rejected(change: Change, reading: Reading) -> bool:
    """A rejection that has ended a change stands, also if its author leaves afterward."""
    barred = change.editors | reading.authors(change.release)
    rejections = (each for each in change.words if each.decision == "Rejected")
    return any(not {each.person, each.entry["by"]} & (barred | each.leavers) for each in rejections)


def under_test(facts: Facts, now: datetime) -> set[tuple[Release, str]]:
    """The releases that somebody has asked to deploy, each with an environment in which it would lose its test."""
    found = set()
    for (_, environment), target in list(facts.targets.items()):
        release = target.runs
        # A change that was carried out owes no test once its release is rolled back or replaced.
        if release is None or environment == PRODUCTION or (way := _Way(facts, release, now)).change is None:
            continue
        if not is_live(facts, release) and way.needs(environment) and not any(way.obstacles()):
            found.add((release, environment))
    return found


def companions_of(facts: Facts, release: Release, now: datetime) -> list[Release]:
    """One change that lists the others is enough."""
    standing = (each for each in facts.changes.values() if each in open_changes(facts, each.release, now))
    groups = ({each.release.name, *each.spec.get("together", ())} for each in standing)
    names = {name for group in groups if release.name in group for name in group}
    return [facts.releases[name] for name in sorted(names - {release.name})]


def prospect_of(facts: Facts, release: Release, now: datetime) -> Prospect:
    """Releases that belong together go when the last of them can, and none goes before what it requires."""
    own = _Way(facts, release, now)
    if obstacle := next(own.obstacles(), ""):
        return Prospect(obstacle)
    others = {*companions_of(facts, release, now), *filter(None, own.required())}
    ways = [
        own,
        *(_Way(facts, each, now) for each in sorted(others, key=lambda each: each.name) if not is_live(facts, each)),
    ]
    if doubt := next((why for way in ways for why in (*way.obstacles(), *way.doubts())), ""):
        return Prospect(doubt=doubt)
    slots = [list(way.slots()) for way in ways]
    return Prospect(earliest=max(min(each).start for each in slots), latest=max(max(each) for each in slots))


def circumstances(facts: Facts, release: Release, now: datetime) -> Iterator[str]:
    """What is special about the way of a release at this moment."""
    if any(each.waits for each in facts.rules.values()):
        yield "steps while an edit of the rules waits"
    if any(each is None or not is_live(facts, each) for each in _Way(facts, release, now).required()):
        yield "steps while a requirement is not met"
    if is_live(facts, release):
        last = facts.target(release, PRODUCTION).started[-1]
        names = [name for name, each in facts.freezes.items() if "lift" not in each.in_force]
        names += ["year-end"] * (facts.calendar.year_end(last.started_at)[0] <= last.started_at)
        for name in names:
            yield f"steps past a freeze with {'an override' if last.change.asks_to_override(name) else 'an exemption'}"


class _Way:
    """What lies between one release and production."""

    def __init__(self, facts: Facts, release: Release, now: datetime) -> None:
        self.facts, self.release, self.now, self.calendar = facts, release, now, facts.calendar
        self.reading, self.production = Reading(facts, now, is_strict=False), facts.target(release, PRODUCTION)
        unused = (each for each in open_changes(facts, release, now) if not any(use.verified_at for use in each.uses))
        self.change = next(unused, None)
        self.last_change = self.change or next(reversed(facts.changes_for(release)), None)
        runs = self.production.runs
        self.goes_back = runs is not None and release in self.production.verified and release.order < runs.order

    def _case(self, environment: str, *, is_strict: bool = False) -> Case:
        spec = {"environmentRef": {"name": environment}} | ({"action": "Rollback"} if self.goes_back else {})
        promotion = Promotion("", spec, self.release, self.facts.moment(), self.now)
        return Case(self.facts, promotion, self.now, is_strict=is_strict, is_alone=True)

    def _soaked_at(self) -> datetime | None:
        """Only the strict reading leaves out a deployment that has failed."""
        return self._case(PRODUCTION, is_strict=True).end_of_soak()

    def _others(self) -> list[Release]:
        same = (each for each in self.facts.releases.values() if each.application == self.release.application)
        return [each for each in same if each is not self.release]

    def _train(self, release: Release) -> int:
        change = next(iter(open_changes(self.facts, release, self.now)), None)
        return self.facts.train_of(release, change, self.now)

    def required(self) -> Iterator[Release | None]:
        """For each requirement, the highest release that meets it."""
        for wanted in self.release.spec.get("requires", ()):
            same = (each for each in self.facts.releases.values() if each.application == wanted["application"])
            yield max((each for each in same if meets(each, wanted)), key=lambda each: each.order, default=None)

    def needs(self, environment: str) -> bool:
        """Whether it still has to pass there, or to soak."""
        if environment == UAT:
            end = self._soaked_at()
            if end is None or end > self.now + _SLACK:
                return True
        return bool(self._case(PRODUCTION).deployment_record(environment))

    def routes(self) -> set[str]:
        """Those that it may take. Without an open change, people may ask for the same route again, or for none."""
        release, change, spec = self.release, self.last_change, self.last_change.spec if self.last_change else {}
        is_emergency = spec.get("type") == "Emergency"
        ordinary = {"Hotfix": "Hotfix", "Config": "Values"}.get(release.spec.get("type"), "Train")
        if ordinary == "Values" and self.facts.releases[release.base] not in self.production.verified:
            # It brings new code, too.
            ordinary = "Train"
        ordinary = "Rollback" if self.goes_back else ordinary
        if self.change is not None and ordinary == "Hotfix" and spec["type"] == "Normal" and "hotfix" not in spec:
            return {"Hotfix", "Train"}
        standard = Change("", {"type": "Standard"}, release, self.now)
        fits = not self.goes_back and not any(self.reading.beyond_pattern(self.change or standard))
        fits = fits and not any(self.reading.known_failures(release))
        asked = "Emergency" if is_emergency else "Replacement" if "replaces" in spec else ordinary
        if asked == "Replacement":
            is_candidate_live = is_live(self.facts, self.facts.releases[spec["replaces"]["release"]])
            if is_candidate_live or self.now >= self.calendar.train(change.replaced_train).until:
                asked = ordinary
        if self.change is not None:
            # The pattern allows none of production's own values to change, and these may not have been deployed yet.
            has_own_values = self.facts.in_force(PRODUCTION).get("values") is not None
            # A failure there raises the risk of the next deployments, and the pattern only allows a low one.
            has_failed = any(each.phase in ("Failed", "RolledBack") for each in self.production.started)
            may_exceed = has_own_values or has_failed
            return {"Standard", *[asked] * may_exceed} if spec["type"] == "Standard" and fits else {asked}
        return {asked, ordinary, *["Standard"] * fits}

    # Whether

    def obstacles(self) -> Iterator[str]:
        if self.goes_back and self.change is None:
            yield "a higher version runs, and nobody asks to go back"
        for each in self._case(PRODUCTION).obstacles():
            if each.kind in _FOR_GOOD:
                yield each.message
        if self.goes_back:
            return
        if None in self.required():
            yield "nobody has built what it requires"
        for other in self._others():
            for change in open_changes(self.facts, other, self.now):
                is_replaced = change.spec.get("replaces", {}).get("release") == self.release.name
                if is_replaced and Reading(self.facts, self.now, is_strict=True).route(change) == "Replacement":
                    yield f"{other.name} has taken its place"
        for environment in PATH[:-1] if self.routes() == {"Train"} else ():
            runs = self.facts.target(self.release, environment).runs
            is_overtaken = runs is not None and runs.order > self.release.order and runs.train <= self.release.train
            if is_overtaken and self.needs(environment):
                yield f"{runs.name} has overtaken it in {environment}"

    def doubts(self) -> Iterator[str]:
        facts, release = self.facts, self.release
        for setback in release.setbacks:
            if setback.what in ("a rejected sign-off", "a failed test", "a rollback"):
                yield f"it had {setback.what}, after which the team may build another version"
        if "Failed" in release.evidence.values() or facts.target(release, UAT).crashes_since:
            yield "it has failed evidence, or keeps crashing"
        if self.goes_back and self.change and Reading(facts, self.now, is_strict=True).why_ended(self.change):
            yield "its change may have expired, and without one, nobody is asked to go back"
        if self._may_have_lapsed():
            yield "its approvals may have expired"
        if "Emergency" in self.routes() and self.change is not None:
            return
        for other in (each for each in self._others() if each not in self.production.verified):
            changes = open_changes(facts, other, self.now)
            if any(each.type != "Normal" or "hotfix" in each.spec or other.base for each in changes):
                yield f"{other.name} may reach production first"
            elif self._may_yield_to(other) and self._train(other) <= self._train(release) and not self._is_free():
                yield f"{other.name} is on the same train"
            elif any(each.spec.get("replaces", {}).get("release") == release.name for each in changes):
                yield f"{other.name} may take its place"
            elif other.order > release.order and changes and self._opens_meanwhile(self._train(other)):
                yield f"the train of {other.name} opens first, after which this one is a downgrade"

    def _may_have_lapsed(self) -> bool:
        """Without a train, expired approvals end the change, and another one has a lead time of its own."""
        change, strict = self.change, Reading(self.facts, self.now, is_strict=True)
        if not self.release.base or change is None or change.type != "Normal":
            return False
        approvals = (each for each in change.words if each.decision == "Approved")
        lapsed = {each.person for each in approvals if strict.end_of(change, each) <= self.now}
        return len(lapsed) >= self.facts.settings.approvals

    def _may_yield_to(self, other: Release) -> bool:
        """An approved release yields only to a higher one that people have approved, or have promoted to UAT."""
        is_approved = self.change is not None and Reading(self.facts, self.now, is_strict=True).is_approved(self.change)
        promotions = (each for each in self.facts.promotions.values() if each.release is other)
        is_wanted = any(map(was_decided, self.facts.changes_for(other))) or any(
            each.environment in (UAT, PRODUCTION)
            and (each.started or each.spec.get("confirmed") or not each.is_automatic)
            for each in promotions
        )
        return other.order > self.release.order and (is_wanted or not is_approved)

    def _opens_meanwhile(self, train: int) -> bool:
        """Whether that train opens while a release without a train still waits for its lead time or its soak."""
        return self._is_free() and self.now < self.calendar.train(train).production <= max(self.slots()).start

    def _is_free(self) -> bool:
        return not self.routes() & {"Train", "Replacement"}

    # When

    def slots(self) -> Iterator[Slot]:
        """One for each choice that people have."""
        for calendar in {self.calendar, self.facts.edited_calendar}:
            for route in self.routes():
                for is_patient in (False, True):
                    yield self._slot(route, calendar, is_patient=is_patient)

    def _slot(self, route: str, calendar: Calendar, *, is_patient: bool) -> Slot:
        """Patient people keep to a drop and to a schedule, and let another release finish its soak."""
        now, change = self.now, self.change
        if route == "Emergency":
            return Slot(start := _after_critical_dates(calendar, now), start)
        train = calendar.not_missed(self.release.train, now)
        train = self.last_change.replaced_train if route == "Replacement" else train
        takes_train = route in ("Train", "Replacement")
        times = [now, *(change.schedule[:1] if change and is_patient else ())]
        if route != "Rollback":
            entry = max(now, calendar.train(train).candidate) if takes_train else now
            times.append(self._end_of_soak(entry, is_patient=is_patient))
        if route in ("Train", "Values") or (
            route == "Rollback" and not self._case(PRODUCTION).returns_to_release_before
        ):
            times.append(calendar.end_of_lead_time(change.created if change else now))
        ready = max(times)
        after_freezes = _after_critical_dates if change and change.asks_to_override("year-end") else _after_freezes
        if route == "Hotfix":
            return Slot(start := _after_critical_dates(calendar, ready), start)
        if route == "Standard":
            slots = (Slot(*each) for each in calendar.windows(ready))
        elif takes_train:
            drops = (each for each in self.facts.stops if each.application == self.release.application)
            dropped = {each.train for each in drops if is_patient and not each.is_over}
            trains = (calendar.train(each) for each in calendar.numbers(train) if each not in dropped)
            slots = (Slot(each.production, each.until) for each in trains)
        else:
            start = after_freezes(calendar, ready)
            return Slot(start, start)
        starts = (Slot(after_freezes(calendar, max(ready, each.start)), each.end) for each in slots)
        return next(each for each in starts if each.start < each.end)

    def _end_of_soak(self, entry: datetime, *, is_patient: bool) -> datetime:
        """``entry`` is when the calendar lets it into UAT."""
        # After a withdrawn sign-off, it is deployed there again, which ends a soak that is not over.
        is_repeated = is_patient and self._case(PRODUCTION).deployment_record(UAT) == "withdrawn"
        if (end := self._soaked_at()) is not None and not (is_repeated and end > self.now - _SLACK):
            return end
        there = self.facts.target(self.release, UAT).runs
        if is_patient and there not in (None, self.release) and open_changes(self.facts, there, self.now):
            entry = max(entry, _Way(self.facts, there, self.now)._soaked_at() or entry)
        return entry + timedelta(hours=int(self.facts.in_force(BASELINE)["soak"].removesuffix("h")))


def _after_freezes(calendar: Calendar, instant: datetime) -> datetime:
    start, end = calendar.year_end(instant := _after_critical_dates(calendar, instant))
    return _after_critical_dates(calendar, end) if start <= instant < end else instant


def _after_critical_dates(calendar: Calendar, instant: datetime) -> datetime:
    while (day := calendar.day_of(instant)) in calendar.critical_dates:
        instant = calendar.whole_day(day)[1]
    return instant
