"""What stands in the way of a promotion.

It must not start while the lenient reading has an obstacle, and has to start once the strict reading has none.
"""

from collections.abc import Iterable, Iterator
from datetime import datetime, timedelta
from functools import cached_property
from typing import NamedTuple

from tests.simulation.judge.model import ATTEMPTS, BACK_OUT, EXECUTING, PRODUCTION, UAT
from tests.simulation.judge.process import fixes
from tests.simulation.judge.process.approvals import Reading
from tests.simulation.judge.process.facts import (
    BASELINE,
    CALENDAR,
    INTEGRATION,
    OWN_RULES,
    PATH,
    PATTERN,
    SYSTEM_TEST,
    Change,
    Facts,
    Json,
    Promotion,
    Release,
    Stop,
)

TIMES = ("train", "lead time", "window", "schedule", "soak", "year-end freeze", "critical date")
"""The obstacles that time removes."""
_TIERS = dict(zip(PATH, ("Integration", "SystemTest", "UAT", "Production"), strict=True))
_DEBTS_DUE = timedelta(hours=192)
_INCIDENT_WAIT = timedelta(hours=24)
_MAX_DEPLOYMENT_TIME = timedelta(minutes=30)


class Obstacle(NamedTuple):
    invariant: int
    kind: str
    message: str


class Case:
    """One promotion at one time, in one reading."""

    def __init__(
        self, facts: Facts, promotion: Promotion, now: datetime, *, is_strict: bool, is_alone: bool = False
    ) -> None:
        self.is_alone = is_alone
        """Whether the releases that it belongs together with are left out."""
        self.facts, self.promotion, self.now, self.is_strict = facts, promotion, now, is_strict
        self.reading = Reading(facts, now, is_strict)
        self.release, self.environment = promotion.release, promotion.environment
        self.target = facts.target(self.release, self.environment)
        self.is_production = self.environment == PRODUCTION

    @cached_property
    def _open_changes(self) -> list[Change]:
        lenient = Reading(self.facts, self.now, is_strict=False)
        own = (each for each in self.facts.changes_for(self.release) if each.is_removal == self.promotion.is_removal)
        return [each for each in own if not lenient.why_ended(each)]

    @cached_property
    def change(self) -> Change | None:
        """The one under which it enters production."""
        promotion = self.promotion
        if not self.is_production or promotion.change is not None:
            return promotion.change
        if "changeRequestRef" in promotion.spec:
            return self.facts.changes.get(promotion.spec["changeRequestRef"]["name"])
        if promotion.is_rollback and (last := self._last_deployment) and self._is_undone_under(last.change):
            return last.change
        return self._open_changes[-1] if self._open_changes else None

    @cached_property
    def routes(self) -> dict[str, Change]:
        """In production, only its own change counts."""
        changes = [self.change] if self.is_production else self._open_changes
        if self.is_strict and len(changes) > 1:
            return {}
        own = (each for each in changes if each is not None and each.release is self.release)
        routes = {route: each for each in own if (route := self.reading.route(each))}
        # A change that lacks a statement is not approved. A hotfix and a replacement have approvals of their own.
        unapproved = {route for route, each in routes.items() if self.is_strict and any(self._statements(each))}
        return {route: routes[route] for route in routes if route not in unapproved - {"Hotfix", "Replacement"}}

    @property
    def _last_deployment(self) -> Promotion | None:
        return next((each for each in reversed(self.target.started) if not each.is_rollback), None)

    def _is_undone_under(self, change: Change | None) -> bool:
        uses = [each for each in change.uses if not each.is_rollback and not each.is_removal] if change else []
        if not uses or change.is_closed or uses[0].replaces is not self.release:
            return False
        if self.is_strict:
            is_plain = self.target.started[-1] is uses[-1] and self.target.runs is change.release
            if not is_plain or self.promotion.created < uses[-1].started or self.reading.why_ended(change):
                return False
        ends = [change.schedule[1] if change.schedule else uses[-1].started_at]
        if not self.is_strict and change.type == "Normal":
            # The time of its train stands in for a schedule.
            ends += [self.facts.calendar.train(each.train).until for each in change.words]
        return not self.reading.has_passed(max(ends) + BACK_OUT)

    @cached_property
    def is_back_out(self) -> bool:
        return self.promotion.is_rollback and self._is_undone_under(self.change)

    @property
    def is_emergency(self) -> bool:
        return self.change is not None and self.change.type == "Emergency" and not self.is_back_out

    @property
    def is_urgent(self) -> bool:
        return self.promotion.is_rollback or self.is_emergency

    @property
    def is_planned(self) -> bool:
        """Whether it is neither a rollback nor an emergency, nor on the way of one through the test environments."""
        if self.is_urgent or "Emergency" in self.routes:
            return False
        return self.is_strict or self.is_production or all(each.type != "Emergency" for each in self._open_changes)

    @property
    def is_hotfix(self) -> bool:
        """Whether a change confirms it."""
        return "Hotfix" in self.routes or ("Emergency" in self.routes and self.release.spec.get("type") == "Hotfix")

    @property
    def runs_already(self) -> bool:
        is_left = self.is_strict and self.target.left is not None
        return self.target.runs is self.release and self.release in self.target.verified and not is_left

    def obstacles(self) -> Iterator[Obstacle]:
        yield from self.holds()
        if self.is_strict:
            yield from (Obstacle(17, "doubt", why) for why in self._doubts())
        yield from self._absence()
        if self.environment not in PATH:
            return
        yield from self._queue()
        yield from self._following()
        if self.promotion.is_rollback:
            yield from self._way_back()
        elif self.promotion.is_adoption:
            yield from self._adoption()
        elif not self.promotion.is_removal:
            for check in (
                self._upstream,
                self._rejections,
                self._source,
                self._evidence,
                self._version,
                self._requirements,
            ):
                yield from check()
        if self.environment in (UAT, PRODUCTION):
            if any(rule.in_force is None for name, rule in self.facts.rules.items() if self._relies_on(name)):
                yield Obstacle(1, "rules", "its rules were never approved")
            if not self.is_back_out:
                yield from self._train()
                yield from self._freezes()
        if self.is_production:
            yield from self._in_production()

    def _in_production(self) -> Iterator[Obstacle]:
        if not self.is_back_out:
            yield from self._change()
        if not self.is_urgent:
            yield from self._incidents()
        if self.is_urgent or self.promotion.is_removal:
            return
        yield from self._later_decisions()
        yield from self._lost_fixes()
        yield from self._unseen_returns()
        if not self.is_alone:
            yield from self._companions()

    def _incidents(self) -> Iterator[Obstacle]:
        """Planned work waits a day for an emergency or a rollback of its service, its group, or what it requires."""
        facts, release = self.facts, self.release
        if self.promotion.started:
            return
        required = {each["application"] for each in release.spec.get("requires", ())}
        for name, urgent in (*self._emergencies(), *self._rollbacks()):
            if self.is_strict:
                has_groups = any("together" in each.spec for each in facts.changes.values())
                if has_groups or urgent.application in (release.application, *required):
                    yield Obstacle(17, "doubt", f"{name} may go first")
            elif urgent is release or self._may_be_needed_by(urgent):
                continue
            elif urgent.called in {each.called for each in (release, *self._group)}:
                yield Obstacle(28, "an incident", f"{name} is open, and a train deploys into an incident")
            elif urgent.called in required:
                yield Obstacle(30, "an incident of what it requires", f"{name} is open for {urgent.called}")

    def _may_be_needed_by(self, urgent: Release) -> bool:
        """Nothing waits that an emergency requires, or that replaces a dependent which the emergency would break."""
        if self.promotion.is_adoption or "requires" in urgent.spec:
            return True
        running = (each.runs for (_, name), each in self.facts.targets.items() if name == PRODUCTION and each.runs)
        requirements = (each for release in running for each in release.spec.get("requires", ()))
        return any(each["application"] == urgent.called and not meets(urgent, each) for each in requirements)

    @property
    def _group(self) -> list[Release]:
        change = self.change
        if change is None or change.type != "Normal" or "hotfix" in change.spec or self._is_done(self.release):
            return []
        return [self.facts.releases[name] for name in change.spec.get("together", ())]

    def _emergencies(self) -> Iterator[tuple[str, Release]]:
        opposite = Reading(self.facts, self.now, is_strict=not self.is_strict)
        for change in (each for each in self.facts.changes.values() if each.type == "Emergency"):
            is_over = opposite.why_ended(change) or opposite.has_passed(change.created + _INCIDENT_WAIT)
            may_be_over = (
                change.uses or change.release.was_deleted or self.facts.target(change.release, PRODUCTION).left
            )
            if not (is_over or any(each.verified_at for each in change.uses) or (may_be_over and not self.is_strict)):
                yield change.name, change.release

    def _rollbacks(self) -> Iterator[tuple[str, Release]]:
        for each in self.facts.promotions.values():
            if not (each.is_rollback and each.is_open and each.environment == PRODUCTION):
                continue
            if self.is_strict or Case(self.facts, each, self.now, is_strict=True).is_approved_and_due():
                yield each.name, each.release

    def is_approved_and_due(self) -> bool:
        """For a rollback that waits: since more than a moment, and for less than a day."""
        promotion, reading = self.promotion, self.reading
        if promotion.started or self.change is None or any(self._doubts()) or any(self._way_back()):
            return False
        since = max([promotion.created_at, *(each.at for each in self.change.words)])
        is_recent = reading.has_come(since) and not reading.has_passed(promotion.created_at + _INCIDENT_WAIT)
        return is_recent and (self.is_back_out or not any(self._change()))

    def _relies_on(self, rule: str) -> bool:
        own = (BASELINE, OWN_RULES) if self.is_production else (UAT, "uat baseline")
        return rule != PATTERN and (self.is_strict or rule in (*own, "releases"))

    def holds(self) -> Iterator[Obstacle]:
        rule = self.facts.rules[OWN_RULES]
        for spec in (rule.spec, rule.in_force or {}) if self.is_production else ():
            if "hold" in spec:
                yield Obstacle(2, "hold on the environment", "production is on hold")
            elif "hold" in spec.get("applications", {}).get(self.release.application, {}):
                yield self._stop_of_service("hold on the environment", "production is on hold")
        held = (name for name, each in rule.spec.get("applications", {}).items() if not each["hold"].get("future"))
        if self.is_production and self.is_planned and self._has_unknown(held):
            yield Obstacle(30, "a misspelled hold", "a hold on production names an application that nobody knows")
        takes_away = self.promotion.is_rollback or self.promotion.is_removal
        is_exempt = not self.is_strict and (takes_away or self.environment not in PATH)
        if "hold" in self.release.spec and not is_exempt:
            yield Obstacle(2, "hold on the release", "it is on hold")
        if self.is_planned and not is_exempt and (base := self._held_base(self.release)):
            yield Obstacle(30, "a hold on its base", f"it only changes the values of {base.name}, which is on hold")
        asking = self._open_changes if self.is_strict else filter(None, [self.change])
        for change in () if takes_away else asking:
            candidate = self.facts.releases.get(change.spec.get("replaces", {}).get("release", ""))
            if candidate is not None and "hold" in candidate.spec and not candidate.was_deleted:
                yield Obstacle(2, "hold on the release", f"its candidate {candidate.name} is on hold")
        if self.change is not None and "hold" in self.change.spec:
            yield Obstacle(2, "hold on the change", f"{self.change.name} is on hold")

    def _held_base(self, release: Release) -> Release | None:
        """Of a Config release, which has the same code."""
        if release.spec.get("type") != "Config":
            return None
        base = self.facts.releases[release.base]
        # What production runs already is not brought there.
        is_certain = not base.was_deleted and not self._is_live(base)
        is_held = "hold" in base.spec and (self.is_strict or is_certain)
        return base if is_held else self._held_base(base)

    def _is_live(self, release: Release) -> bool:
        """Whether production runs that build, with whatever values."""
        runs = self.facts.target(release, PRODUCTION).runs
        return runs is not None and runs.values["image"] == release.values["image"]

    def _has_unknown(self, applications: Iterable[str]) -> bool:
        """Before its first release, the rules may or may not make an application known."""
        known = {each.called for each in self.facts.releases.values()}
        known |= set() if self.is_strict else {*self.facts.settings.applications}
        return not known.issuperset(applications)

    def _stop_of_service(self, kind: str, message: str) -> Obstacle:
        """People always write the first name of the service."""
        if self.release.called == self.release.application:
            return Obstacle(2, kind, message)
        return Obstacle(29, kind, f"{message} for {self.release.application}, which is its earlier name")

    def _doubts(self) -> Iterator[str]:
        """Situations of which the model does not say that the promotion starts."""
        facts, release = self.facts, self.release
        if self.promotion.spec.get("abort") or self.target.is_broken:
            yield "it is aborted, or Helm has failed there"
        if self.promotion.is_removal:
            yield "it is a removal"
        changed = facts.cadence_changed
        if changed and release.created < changed and facts.calendar.train(release.train).until < changed:
            yield "it had missed its train when the cadence changed"
        if self.target.by_hand and not self.target.actions and not self.promotion.is_adoption:
            yield "plain Helm has deployed there, and that is not adopted"
        if release.was_deleted or (release.base and facts.releases[release.base].was_deleted):
            yield "it or its base was deleted"
        if self.is_production and "changeRequestRef" not in self.promotion.spec and len(self._open_changes) > 1:
            yield "several changes name it"
        if self.is_production and self.change and self.change.release is not release and not self.is_back_out:
            yield "its change is for another release"
        for change in facts.changes.values():
            replaced = facts.releases.get(change.spec.get("replaces", {}).get("release", ""))
            is_rival = change.release.application == release.application and change.release is not release
            was_permitted = any(each.decision == "Approved" for each in change.words)
            is_late_fix = any("replaces" in each.spec for each in self._open_changes)
            is_on_that_train = (replaced is release and was_permitted) or is_late_fix
            if replaced is not None and is_rival and is_on_that_train and not self.promotion.is_rollback:
                yield "another release may have taken its place"

    def _queue(self) -> Iterator[Obstacle]:
        for other in self.facts.promotions.values():
            if (
                other is self.promotion
                or not other.is_open
                or self.facts.target(other.release, other.environment) is not self.target
            ):
                continue
            if other.phase in EXECUTING:
                if self.is_strict or not (self.is_urgent or "Emergency" in self.routes):
                    yield Obstacle(3, "busy", f"{other.name} is {other.phase}")
            elif self.is_strict and self._may_go_first(other):
                yield Obstacle(17, "doubt", f"{other.name} may go first")

    def _following(self) -> Iterator[Obstacle]:
        """For a promotion that nobody has asked for, except by raising a change."""
        promotion, there = self.promotion, self.target.runs
        if "follows" not in promotion.spec or promotion.started:
            return
        if any(each.release is self.release for each in self.target.started):
            yield Obstacle(17, "an automatic return", "its release has been there before")
        if self.is_production or promotion.spec.get("confirmed"):
            return
        change = self.facts.changes.get(promotion.spec["follows"]["change"])
        if why := self.reading.why_ended(change) if change else "it was deleted":
            yield Obstacle(17, "an ended change", f"the change that it follows has ended: {why}")
        if there is not None and there.order > self.release.order and (self.is_strict or self._is_wanted(there)):
            yield Obstacle(17, "an automatic displacement", f"nobody has asked it to displace {there.name}")
        elif self.is_strict and there is not None and self.facts.changes_for(there):
            yield Obstacle(17, "doubt", f"{there.name} may still need its test or soak")

    def _is_wanted(self, release: Release) -> bool:
        """People give a release up with a hold, a drop, or a "no" to its last change."""
        drops = (each for each in self.facts.stops if each.application == release.application and not each.is_over)
        is_dropped = any(each.train == self.train_number(release) for each in drops)
        was_refused = any(
            "cancel" in each.spec or any(word.decision == "Rejected" for word in each.words)
            for each in self.facts.changes_for(release)[-1:]
        )
        return not ("hold" in release.spec or is_dropped or was_refused)

    def _may_go_first(self, other: Promotion) -> bool:
        if self.promotion.is_automatic and other.phase == "AwaitingVerification":
            return True
        if other.started:
            # What waits for its test or sign-off keeps out only releases that are due later.
            has_route = self.routes.keys() & {"Hotfix", "Emergency"} and self.release is not other.release
            is_same_train = other.release.train == self.release.train and other.release.order < self.release.order
            return not (has_route or (is_same_train and not self.facts.changes_for(other.release)))
        lenient = {each.kind for each in Case(self.facts, other, self.now, is_strict=False).obstacles()}
        if self.is_production:
            is_held_by_calendar = self.is_urgent and lenient & {"freeze", "year-end freeze", "window", "schedule"}
            return not (is_held_by_calendar or lenient & {"approvals", "no change", "train"}) or (
                not self._open_changes and not self.is_back_out
            )
        is_later = self.train_number(other.release) > self.train_number(self.release)
        return not ("train" in lenient and (is_later or self.routes))

    def train_number(self, release: Release) -> int:
        return self.facts.calendar.not_missed(release.train, self.now)

    # The service's past

    def _absence(self) -> Iterator[Obstacle]:
        """After a removal, a handover, or a rename."""
        promotion, release, target = self.promotion, self.release, self.target
        left, known = target.left, target.last_known
        if promotion.is_removal or known is None:
            return
        if left is None and known.called != release.called:
            yield Obstacle(29, "another name", f"the service belongs to {known.called} there")
        for removal in (each for each in target.removals if each.release.called == release.called):
            if promotion.created < removal.started and (self.is_strict or not self.is_urgent):
                yield Obstacle(28, "a later removal", f"{removal.name} has removed the service while it waited")
            elif self.change and self.change.words and self.change.words[-1].moment < removal.created:
                yield Obstacle(28, "approvals from before a removal", f"{removal.name} came after its approvals")
        if self.is_strict and any(promotion.created < each.started for each in target.removals):
            yield Obstacle(17, "doubt", "the service has left while it waited, if only under a later name")
        if left is not None and left.release.called == release.called and promotion.is_automatic:
            yield Obstacle(29, "an automatic return", "nobody has asked for the service to return")
        is_plain = not (self.is_urgent or release.base or self.routes or release in target.verified)
        if self.is_strict and left is not None and not is_plain:
            yield Obstacle(17, "doubt", "the service does not return with an ordinary new release")
        if self.is_strict and promotion.is_rollback and target.removals and release.built < target.removals[-1].ended:
            yield Obstacle(17, "doubt", "it goes back to the time before the service left")

    def _later_decisions(self) -> Iterator[Obstacle]:
        """Of the release manager, and of the board."""
        facts, release = self.facts, self.release
        has_own_way = self.routes.keys() - {"Replacement"} or self.runs_already or self.promotion.is_adoption
        if has_own_way:
            return
        for stop in (each for each in facts.stops if not each.is_over):
            if stop.application == release.application and stop.train == self._train_number():
                yield Obstacle(28, "a dropped service", "the service was dropped from its train")
            elif not stop.application and self._is_held_by(stop):
                yield Obstacle(28, "a held train", "its train is on hold")
        if self._is_postponed():
            yield Obstacle(30, "a waiting postponement", "an edit that would delay its train waits for approval")
        if facts.calendar.misnames_a_train(self.now) or facts.edited_calendar.misnames_a_train(self.now):
            yield Obstacle(30, "a misnamed train", "a move names no train, and may be meant for this one")
        strict, opposite = (Reading(facts, self.now, is_strict=each) for each in (True, not self.is_strict))
        for change in facts.changes.values():
            if change.spec.get("replaces", {}).get("release") != release.name:
                continue
            if strict.route(change) == "Replacement":
                yield Obstacle(28, "a replaced candidate", f"{change.release.name} has taken its place")
            elif not opposite.why_ended(change) and (self.is_strict or strict.may_replace(change)):
                yield Obstacle(30, "a submitted late fix", f"{change.name} asks to replace it")

    def _is_postponed(self) -> bool:
        """The docs leave open whether that also keeps what has waited for that train, and has missed it."""
        number, approved, edited = self._train_number(), self.facts.calendar, self.facts.edited_calendar
        numbers = range(min(self.release.train, number), number + 1) if self.is_strict else (number,)
        return any(edited.train(each).production > approved.train(each).production for each in numbers)

    def _is_held_by(self, stop: Stop) -> bool:
        """A hold also keeps what has waited for that train, and has missed it."""
        release, number = self.release, self._train_number()
        is_spared = release.called in stop.spared or (not self.is_strict and release.application in stop.spared)
        if is_spared or number < stop.train:
            return False
        if self.is_strict:
            return release.train <= stop.train or any("replaces" in each.spec for each in self._open_changes)
        has_waited = (
            release.train <= stop.train and self.promotion.created_at < self.facts.calendar.train(stop.train).until
        )
        return number == stop.train or has_waited

    def _lost_fixes(self) -> Iterator[Obstacle]:
        accepted = self.reading.accepted_losses(self.change) if self.change else set()
        for fix in (fixes.perhaps_undone_by if self.is_strict else fixes.undone_by)(self.facts, self.release):
            lost = {"Config": "values", "Hotfix": "hotfix"}.get(fix.spec.get("type"), "code")
            # The loss of a hotfix cannot be accepted.
            if lost == "hotfix" or fix.name not in accepted:
                yield Obstacle(27, f"lost {lost}", f"it undoes {fix.name}")

    def _unseen_returns(self) -> Iterator[Obstacle]:
        if self.change is None or self.runs_already:
            return
        for promotion, gone in fixes.taken_back(self.facts, self.change, is_strict=self.is_strict):
            if not self.reading.is_approved_since(self.change, promotion):
                yield Obstacle(27, "an unseen return", f"nobody has approved it since {gone.name} was taken back")

    # The release

    def _adoption(self) -> Iterator[Obstacle]:
        if self.release.adopts != self.environment:
            yield Obstacle(22, "adopted elsewhere", f"it describes {self.release.adopts}")
        if self.target.actions:
            yield Obstacle(22, "a second starting point", "Lockflight has deployed or adopted there")
        elif self.target.by_hand != self.release.values:
            yield Obstacle(22, "not what runs", "something else runs there")
        if self.change is not None and (self.change.type != "Normal" or "replaces" in self.change.spec):
            yield Obstacle(22, "no normal change", f"{self.change.name} is no ordinary normal change")

    def _upstream(self) -> Iterator[Obstacle]:
        earlier = PATH[: PATH.index(self.environment)]
        for environment in earlier:
            state = self.deployment_record(environment)
            is_skipped = environment == INTEGRATION and self.is_hotfix and self.release.spec.get("type") == "Hotfix"
            is_owed = self.is_emergency and (environment == UAT or state == "not signed off")
            # An approved emergency may skip the sign-offs on its whole way.
            is_owed |= not self.is_strict and "Emergency" in self.routes and state == "not signed off"
            # Only the environment right before it has to be looked at again.
            is_history = not self.is_strict and (environment != earlier[-1] or self.runs_already)
            if self.is_emergency and environment == SYSTEM_TEST and not self.runs_already:
                is_history = False
            if state == "rejected":
                yield Obstacle(2, "rejected sign-off", f"it was rejected in {environment}")
            elif state == "withdrawn" and (self.is_strict or not self.is_emergency):
                yield Obstacle(2, "withdrawn sign-off", f"its sign-off in {environment} was withdrawn")
            elif state == "doubtful" or (state and not (is_skipped or is_owed or is_history)):
                yield Obstacle(3, f"{state} upstream", f"it is {state} in {environment}")

    def _rejections(self) -> Iterator[Obstacle]:
        """A rejected sign-off stops its build there and after that, whatever was tested and signed since."""
        release = self.release
        for environment in PATH[: PATH.index(self.environment) + 1] if self.is_planned else ():
            for each in self.facts.target(release, environment).started:
                is_same_build = each.release.values["image"] == release.values["image"]
                is_certain = each.release is release or (
                    each.release.name == release.base and not self._is_live(release)
                )
                if is_same_build and (self.is_strict or is_certain) and self.reading.is_rejected(each):
                    yield Obstacle(30, "a rejection that stands", f"it was rejected in {each.name}")

    def deployment_record(self, environment: str) -> str:
        """What is wrong with its way through that environment; empty if it has passed."""
        started = self.facts.target(self.release, environment).started
        own = [each for each in started if each.release is self.release and not each.is_removal]
        verified = [each for each in own if each.verified_at and not each.is_rollback]
        if not verified:
            return "doubtful" if self.is_strict and own else "not verified"
        if self.reading.is_rejected(verified[-1]):
            return "rejected"
        # The end of a rejection only permits a new test and sign-off.
        rejected = max((word.moment for each in own for word in each.rejections), default=0)
        if not (verified := [each for each in verified if each.started > rejected]):
            return "withdrawn"
        states = [_sign_off(each, self.reading) for each in verified]
        # What was rejected is never skipped, so even an emergency needs the new sign-off.
        if "" not in states and any(map(self.reading.is_rejected, own)):
            return "rejected"
        if self.is_strict:
            is_clean = own[-1] is verified[-1] and len({*states}) == 1 and not verified[-1].spec.get("abort")
            return states[-1] if is_clean and (states[-1] or own[-1].phase == "Succeeded") else "doubtful"
        return "" if "" in states else states[-1]

    def _source(self) -> Iterator[Obstacle]:
        source, is_late = self.release.spec["source"], self.environment in (UAT, PRODUCTION)
        branch = source["branch"]
        if branch.startswith("hotfix/"):
            verified = self.facts.target(self.release, PRODUCTION).verified
            was_live = any(each.values["image"] == self.release.values["image"] for each in verified)
            is_permitted = self.routes or (was_live and not self.is_strict)
            if is_late and not is_permitted:
                yield Obstacle(3, "branch of a fix", "no change permits a fix from its branch")
        elif branch != "main" and (is_late or branch != "develop"):
            yield Obstacle(3, "branch", f"it is from {branch}")
        if "tag" not in source and self.environment in (SYSTEM_TEST, PRODUCTION):
            yield Obstacle(3, "tag", "it has no tag")

    def _evidence(self) -> Iterator[Obstacle]:
        if self.environment not in (UAT, PRODUCTION):
            return
        if self.release.load_test == "Failed":
            yield Obstacle(2, "failed evidence", "its load test has failed")
        elif not self.release.load_test and not self.is_emergency:
            yield Obstacle(3, "evidence", "it has no load test")

    def _version(self) -> Iterator[Obstacle]:
        release, runs = self.release, self.target.last_known
        if release.spec.get("type") == "Config" and self.facts.releases[release.spec["basedOn"]["name"]].adopts:
            yield Obstacle(22, "adopted base", "it changes the values of a release that was never tested")
        applied = [each for _, each in self.target.actions if each is not None]
        failed = [each for each in applied if not each.is_reversible and self.is_production]
        higher = [each for each in (runs, *failed) if each is not None and each.order > release.order]
        if higher:
            is_later = not self.is_strict and self.train_number(higher[0]) > self.train_number(release)
            is_approved = any(map(self.reading.is_approved, self._open_changes))
            takes_place_back = not self.is_strict and is_approved and not self._is_wanted(higher[0])
            if self.is_production or not (self.routes or is_later or takes_place_back):
                yield Obstacle(29 if self.target.left else 3, "downgrade", f"{higher[0].name} was deployed there")
        elif (
            self.is_strict
            and not (self.routes or self.is_production)
            and any(each.order > release.order for each in applied)
        ):
            yield Obstacle(17, "doubt", "a higher version was there")
        if not self.is_production or runs is release:
            return
        if release.spec.get("type") == "Hotfix" and (runs is None or release.base != runs.name):
            yield Obstacle(3, "base", f"production does not run {release.base}")
        for hotfix in applied if self.is_strict else filter(None, [self.target.runs]):
            if hotfix.spec.get("type") == "Hotfix" and not fixes.declares(self.facts, release, hotfix):
                yield Obstacle(3, "hotfix not included", f"it lacks {hotfix.name}")

    def _requirements(self) -> Iterator[Obstacle]:
        """Requirements have the form ``=1.2``. Where an older version is tested, a broken one is only recorded."""
        runs, release = self.target.last_known, self.release
        is_older = runs is not None and runs.order > release.order
        displaces_later_train = is_older and self.train_number(runs) > self.train_number(release)
        if not self.is_production and not self.is_strict and (self.routes or displaces_later_train):
            return
        targets = self.facts.targets
        for each in self.release.spec.get("requires", ()):
            other = targets[each["application"], self.environment]
            if other.runs is None or not meets(other.runs, each):
                if self.is_strict or not other.is_broken:
                    yield Obstacle(3, "requirement", f"it requires {each['application']} {each['version']}")
            elif self.is_strict and (other.is_broken or other.started[-1].phase != "Succeeded"):
                yield Obstacle(17, "doubt", "what it requires may not be verified")
        for application in self.facts.settings.applications:
            other = targets[application, self.environment]
            dependents = [each for _, each in other.actions[-2:]] if self.is_strict else [other.runs]
            for each in (each for dependent in filter(None, dependents) for each in dependent.spec.get("requires", ())):
                is_about_it = each["application"] == self.release.application
                # The docs do not say whether one can break what is broken already.
                is_whole = self.is_strict or (self.target.runs is not None and meets(self.target.runs, each))
                if is_about_it and is_whole and not meets(self.release, each):
                    yield Obstacle(3, "dependent", f"{application} requires {each['version']}")

    def _companions(self) -> Iterator[Obstacle]:
        """There are two applications. Rollbacks, emergencies, hotfixes, and standard changes wait for nobody."""
        change, facts = self.change, self.facts
        if change is None or change.type != "Normal" or "hotfix" in change.spec:
            return
        named = [facts.releases[name] for name in change.spec.get("together", ())]
        others = [each for each in facts.changes.values() if "together" in each.spec and each is not change]
        if self.is_strict and any(each.release not in named and not each.is_closed for each in others):
            yield Obstacle(17, "doubt", "another change may put it into a group")
        for each in named if self.is_strict or not self._is_done(self.release) else ():
            if problem := self._problem_with(each):
                yield Obstacle(21, f"a companion {problem}", f"it belongs together with {each.name}, which {problem}")

    def _is_done(self, release: Release) -> bool:
        target = self.facts.target(release, PRODUCTION)
        if target.runs not in target.verified or not self._stands_in(target.runs, release):
            return False
        own = (each for each in self.facts.promotions.values() if each.release.application == release.application)
        is_settled = not any(each.is_open and each.environment == PRODUCTION for each in own)
        return not self.is_strict or (is_settled and not target.is_broken and target.started[-1].phase == "Succeeded")

    def _stands_in(self, release: Release, named: Release) -> bool:
        """A higher version proves nothing if it was built from something else, as a fix may be, however late."""
        is_fix = any(each.release is release for each in fixes.deployments(self.facts.target(release, PRODUCTION)))
        if self.is_strict and is_fix and not fixes.declares(self.facts, release, named):
            return False
        return release.order >= named.order and fixes.contains(self.facts, release, named, is_strict=self.is_strict)

    def _problem_with(self, named: Release) -> str:
        own = [
            each
            for each in self.facts.promotions.values()
            if (each.release.application, each.environment) == (named.application, PRODUCTION)
            and self._stands_in(each.release, named)
            and not each.is_removal
        ]
        if self._is_done(named):
            if self.is_strict and any("hold" in each.spec for each in (named, *(each.release for each in own))):
                return "was put on hold halfway"
            return "was deleted" if self.is_strict and named.was_deleted else ""
        if any(each.phase in EXECUTING and each.is_open for each in own):
            return "is being deployed"
        waiting = [each for each in own if each.is_open and not each.started and not each.is_rollback]
        cases = (Case(self.facts, each, self.now, is_strict=self.is_strict, is_alone=True) for each in waiting)
        ready = [each for each in cases if {o.kind for o in each.obstacles()} <= {"requirement", "dependent"}]
        if not ready:
            return "has failed" if any(each.started for each in own) else "may not start"
        return "may go first" if self.is_strict and not self._goes_before(ready[0], own) else ""

    def _goes_before(self, other: Case, attempts: list[Promotion]) -> bool:
        """By what the other requires, or else by name."""
        if len(attempts) > 1 or any(
            "requires" in each.spec for each in filter(None, (self.target.runs, other.target.runs))
        ):
            return False
        required = other.release.spec.get("requires", ())
        if not all(meets(self.release, each) for each in required) or "requires" in self.release.spec:
            return False
        waits_for_this = any(each.kind == "requirement" for each in other.obstacles())
        return waits_for_this or self.release.application < other.release.application

    def _way_back(self) -> Iterator[Obstacle]:
        release, applied = self.release, [each for _, each in self.target.actions if each is not None]
        if release not in self.target.verified:
            yield Obstacle(4, "never verified", "it was never verified there")
        crossed = [each for each in applied if not each.is_reversible and each.order > release.order]
        # A fix may have displaced it in a test environment.
        stays = not self.is_production and applied[-1:] == [release]
        if crossed and not stays:
            yield Obstacle(4, "rollback across an irreversible release", f"{crossed[0].name} is irreversible")
        runs = self.target.runs
        if runs is not None and self.is_production and not self.target.is_broken and runs.order < release.order:
            yield Obstacle(4, "no rollback", f"it is higher than {runs.name}")
        if self.is_strict and (runs is None or runs.order <= release.order or not self.is_production):
            yield Obstacle(17, "doubt", "it does not go back in production")
        if self.is_strict and any(each.started > self.promotion.created for each in self.target.started):
            yield Obstacle(17, "doubt", "something was deployed since it was asked for")

    # The calendar

    def _train(self) -> Iterator[Obstacle]:
        routes, calendar = self.routes, self.facts.calendar
        is_free = routes.keys() - {"Replacement"} or self.is_urgent
        has_run = self.runs_already and (not self.is_strict or self._has_passed_here())
        if is_free or has_run or self.promotion.is_adoption or self.promotion.is_removal:
            return
        train = calendar.train(self._train_number())
        if not self.reading.has_come(train.production if self.is_production else train.candidate):
            yield Obstacle(3, "train", f"train {train.name} is not due")
        elif not self.is_production and not self.runs_already:
            delayed = self.facts.edited_calendar.train(self._train_number()).candidate
            if not self.reading.has_come(delayed):
                yield Obstacle(30, "a waiting postponement", "an edit that waits for approval would delay its tests")

    def _train_number(self) -> int:
        if "Replacement" in self.routes:
            return self.facts.train_of(self.release, self.routes["Replacement"], self.now)
        earliest = self.now - timedelta(minutes=-1 if self.is_strict else 1)
        return self.facts.calendar.not_missed(self.release.train, earliest)

    def _has_passed_here(self) -> bool:
        return self.target.started[-1].phase == "Succeeded" and (self.is_production or not self.deployment_record(UAT))

    def _freezes(self) -> Iterator[Obstacle]:
        for name, freeze in self.facts.freezes.items():
            role = "ecab" if self.is_emergency else "cab"
            if "lift" not in freeze.in_force and not ("override" in freeze.in_force and self._overrides(name, role)):
                # While an edit waits, both versions count, except that a corrected name counts at once.
                yield from self._freeze(name, freeze.in_force, is_latest=False)
                latest = freeze.in_force if freeze.is_rejected and not self.is_strict else freeze.spec
                yield from self._freeze(name, latest, is_latest=latest == freeze.spec)
        yield from self._critical_dates()
        start, end = self.facts.calendar.year_end(self.now - timedelta(minutes=1))
        has_begun = self.reading.has_passed(start - _MAX_DEPLOYMENT_TIME if self.is_strict else start)
        if not self.is_production or not has_begun or self.reading.has_come(end):
            return
        if not (self.is_emergency or self.is_hotfix or self._overrides("year-end", "cab")):
            yield Obstacle(2, "year-end freeze", "the year-end freeze is in force")

    def _overrides(self, freeze: str, role: str) -> bool:
        if self.change is None or not self.change.asks_to_override(freeze):
            return False
        approvers = self.reading.approvers(self.change, role, goes_back=self.promotion.is_rollback)
        return len(approvers) >= (self.facts.settings.approvals if role == "cab" else 1)

    def _freeze(self, name: str, spec: Json, *, is_latest: bool) -> Iterator[Obstacle]:
        """A selector that cannot be placed matches all planned work in UAT and production."""
        if self.is_emergency and "exempt" in spec:
            return
        tiers, names = (spec["environments"].get(each, ()) for each in ("tiers", "names"))
        is_here = (not tiers or _TIERS[self.environment] in tiers) and (not names or self.environment in names)
        applications = spec.get("applications", ())
        if is_here and not applications:
            yield Obstacle(2, "freeze", f"{name} is in force")
        elif is_here and self.release.application in applications:
            yield self._stop_of_service("freeze", f"{name} is in force")
        elif is_latest and self.is_planned:
            future = {*spec.get("futureNames", ())}
            is_nowhere = any(each not in PATH or (tiers and _TIERS[each] not in tiers) for each in {*names} - future)
            is_for_it = not applications or self.release.application in applications
            if (is_here or is_nowhere) and (is_for_it or self._has_unknown({*applications} - future)):
                kind = "a contradictory freeze" if is_nowhere and tiers else "a misspelled freeze"
                yield Obstacle(30, kind, f"{name} cannot be placed")

    def _critical_dates(self) -> Iterator[Obstacle]:
        """A new one counts at once, but stops an emergency or a rollback only once it is approved."""
        facts, reading = self.facts, self.reading
        written = facts.calendar_with(facts.rules[CALENDAR].spec) if self.is_strict else facts.edited_calendar
        days = facts.calendar.critical_dates | (written.critical_dates if self.is_planned else set())
        for day in days if self.is_production else ():
            start, end = facts.calendar.whole_day(day)
            has_begun = reading.has_passed(start - _MAX_DEPLOYMENT_TIME if self.is_strict else start)
            if has_begun and not reading.has_come(end):
                yield Obstacle(30, "critical date", f"{day} is a critical date")

    def end_of_soak(self) -> datetime | None:
        """When it has run in UAT for long enough, if nothing else is deployed there."""
        soak = timedelta(hours=int(self.facts.in_force(BASELINE)["soak"].removesuffix("h")))
        uat = self.facts.target(self.release, UAT)
        if self.is_strict:
            runs = [
                (each.verified_at, each) for each in uat.started if each.release is self.release and each.verified_at
            ]
            ends = [(since, [o.started_at for o in uat.started if o.started > each.started]) for since, each in runs]
        else:
            since = [at for at, each in uat.actions if each is self.release]
            ends = [(at, [end for end, each in uat.actions if end >= at and each is not self.release]) for at in since]
            ends = [(at, [end for end in later if end > at]) for at, later in ends]
        slack = timedelta(minutes=1 if self.is_strict else -1)
        return min((at + soak for at, later in ends if not later or later[0] >= at + soak + slack), default=None)

    # The change

    def _change(self) -> Iterator[Obstacle]:
        change, reading = self.change, self.reading
        invariant = 4 if self.promotion.is_rollback else 1
        if change is None:
            yield Obstacle(invariant, "no change", "it has no change")
            return
        if change.release is not self.release:
            yield Obstacle(invariant, "another change", f"{change.name} is for {change.release.name}")
            return
        if why := reading.why_ended(change):
            yield Obstacle(2, "ended change", f"{change.name} {why}")
        uses = [each for each in change.uses if each is not self.promotion]
        if len(uses) >= ATTEMPTS or any(each.phase == "Succeeded" or self.is_strict for each in uses):
            yield Obstacle(1, "used up", f"{change.name} is used up")
        if not reading.is_approved(change, goes_back=self.promotion.is_rollback):
            yield Obstacle(1, "approvals", f"too few approvals of {change.name} stand")
        yield from self._noes(change)
        if change.type == "Standard":
            yield from (Obstacle(each, f"standard: {why}", why) for each, why in reading.beyond_pattern(change))
        yield from self._statements(change)
        if not self.is_emergency:
            yield from self._times(change)
            yield from self._debts()

    def _noes(self, change: Change) -> Iterator[Obstacle]:
        reading = self.reading
        if reading.has_condition(change):
            yield Obstacle(2, "condition", f"a condition of {change.name} is not confirmed")
        if not self.is_planned:
            return
        if "deferral" in reading.open_noes(change):
            yield Obstacle(30, "deferral", f"a question about {change.name} is not answered")
        for kind in reading.inherited_noes(change):
            yield Obstacle(30, f"an inherited {kind}", f"another change for {self.release.name} has an open {kind}")
        for what in reading.known_failures(self.release) if change.type == "Standard" else ():
            yield Obstacle(30, f"standard: {what}", f"it has {what}, and no person has decided")
        # Crashes still count once something else runs there, but perhaps not once it is deployed upstream again.
        crashed, promotions = self.release.crashed, self.facts.promotions.values()
        is_repeated = any(
            each.release is self.release and each.started > crashed and each.environment != PRODUCTION
            for each in promotions
        )
        is_certain = not (is_repeated or self.release.was_deleted or self.promotion.is_removal or self.runs_already)
        if crashed and (self.is_strict or is_certain) and not reading.is_approved_after(change, crashed):
            yield Obstacle(30, "crashes upstream", "it keeps crashing in UAT, and no person has decided since")

    def _statements(self, change: Change) -> Iterator[Obstacle]:
        spec, plan = change.spec, change.spec.get("rollbackPlan", {})
        if change.type == "Normal" and "assessment" not in spec.get("risk", {}):
            yield Obstacle(3, "statement", "its risk is not assessed")
        if change.type != "Standard" and "security" not in spec.get("impact", {}):
            yield Obstacle(3, "statement", "it does not state its impact on security")
        if change.type == "Emergency" and spec["incident"]["severity"] != "Sev1":
            yield Obstacle(3, "severity", "its incident is no emergency")
        production = self.facts.target(self.release, PRODUCTION)
        verified = production.verified
        applied = [each for _, each in production.actions if each is not None]
        since = [each for each in applied if verified and each.order > verified[-1].order]
        is_reversible = all(each.is_reversible for each in (self.release, *since))
        is_possible = {
            "HelmRollback": bool(verified) and is_reversible,
            "Uninstall": is_reversible and not (applied if self.is_strict else verified),
            None: False,
        }.get(plan.get("strategy"), bool(plan.get("steps")))
        if self.promotion.is_rollback or (production.runs is self.release and self.release in verified):
            is_possible = bool(plan.get("steps")) or not self.is_strict
        if production.left and production.runs is None and plan.get("strategy") == "Uninstall":
            is_possible = is_reversible
        if self.promotion.is_adoption or (self.is_strict and production.left):
            is_possible = plan.get("strategy") == "Manual" and bool(plan.get("steps"))
        if self.promotion.is_removal:
            is_possible = plan.get("strategy") in ("RollForward", "Restore", "Manual")
        if not is_possible:
            yield Obstacle(11, "a plan without a way back", f"{change.name} has no rollback plan that is possible")

    @property
    def returns_to_release_before(self) -> bool:
        runs, target = self.target.runs, self.target
        if not self.promotion.is_rollback or runs is None:
            return False
        if target.is_broken:
            # Either release may count as the one that runs.
            return not self.is_strict
        return [each for each in target.verified if each.order < runs.order][-1:] == [self.release]

    def _times(self, change: Change) -> Iterator[Obstacle]:
        reading, calendar = self.reading, self.facts.calendar
        if change.schedule and not reading.has_come(change.schedule[0]):
            yield Obstacle(3, "schedule", "its schedule has not begun")
        if change.type == "Standard":
            windows = calendar.windows(self.now, days=1)
            if not any(reading.has_come(start) and not reading.has_passed(end) for start, end in windows):
                yield Obstacle(3, "window", "no change window is open")
        needs_lead_time = change.type == "Normal" and not self.routes.keys() & {"Hotfix", "Replacement"}
        needs_lead_time = needs_lead_time and not self.returns_to_release_before
        if needs_lead_time and not reading.has_come(calendar.end_of_lead_time(change.created)):
            yield Obstacle(3, "lead time", "its lead time is not over")
        needs_soak = not (self.promotion.is_rollback or self.promotion.is_adoption or self.promotion.is_removal)
        if needs_soak and (self.is_strict or not self.runs_already):
            end = self.end_of_soak()
            if end is None or not reading.has_come(end):
                yield Obstacle(3, "soak", "it has not soaked in UAT")

    def _debts(self) -> Iterator[Obstacle]:
        for change in (each for each in self.facts.changes.values() if each.type == "Emergency" and each.uses):
            is_owed = not change.is_closed and (self.is_strict or not change.is_reviewed)
            is_here = change.release.application == self.release.application
            # The time for the review begins when the emergency is over.
            since = change.uses[0 if self.is_strict else -1].started_at
            if is_owed and is_here and self.reading.has_passed(since + _DEBTS_DUE):
                yield Obstacle(3, "debt", f"{change.name} is overdue")


def _sign_off(promotion: Promotion, reading: Reading) -> str:
    if promotion.environment == INTEGRATION:
        return ""
    words = (each for each in promotion.sign_offs if each.decision != "Approved" or not each.is_about_something_else)
    last = {each.person: each.decision for each in words}
    if any(word == "Approved" and person not in reading.authors(promotion.release) for person, word in last.items()):
        return ""
    return "withdrawn" if "Withdrawn" in last.values() else "not signed off"


def meets(release: Release, requirement: dict[str, str]) -> bool:
    return release.spec["version"].startswith(f"{requirement['version'].removeprefix('=')}.")
