"""Compares what the operator does and says under the generated process with what the model expects."""

from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime, timedelta

from tests.simulation.judge.model import FINAL, PRODUCTION, UAT
from tests.simulation.judge.process import fixes
from tests.simulation.judge.process.approvals import MARGIN, Reading
from tests.simulation.judge.process.facts import (
    CALENDAR,
    INTEGRATION,
    OWN_RULES,
    PATH,
    SYSTEM_TEST,
    Change,
    Facts,
    Promotion,
    Release,
)
from tests.simulation.judge.process.obstacles import TIMES, Case, Obstacle
from tests.simulation.judge.process.prospects import Prospect, was_decided

TOLERANCE = timedelta(minutes=5)
"""Of a forecast."""
TESTS = {INTEGRATION: {"regression"}, SYSTEM_TEST: {"regression", "security"}}


def obstacles(facts: Facts, promotion: Promotion, now: datetime, *, is_strict: bool = False) -> list[Obstacle]:
    return list(Case(facts, promotion, now, is_strict=is_strict).obstacles())


def turning_points(facts: Facts, promotion: Promotion, now: datetime) -> list[datetime]:
    """The times at which one of its obstacles may have gone."""
    case, calendar = Case(facts, promotion, now, is_strict=True), facts.calendar
    changes = facts.changes_for(promotion.release)
    numbers = {facts.train_of(promotion.release, each, now) for each in (None, *changes)}
    trains = [calendar.train(each) for number in numbers for each in (number, next(calendar.numbers(number + 1)))]
    times = [each.production if case.is_production else each.candidate for each in trains]
    if case.is_production:
        times += filter(None, [case.end_of_soak()])
        end = calendar.year_end(now)[1]
        times += [end] if end - now < timedelta(weeks=8) else []
        times += [calendar.whole_day(day)[1] for day in calendar.critical_dates | facts.edited_calendar.critical_dates]
        for change in filter(None, [case.change]):
            times += (*change.schedule[:1], calendar.end_of_lead_time(change.created))
            times += [start for start, _ in calendar.windows(now)] if change.type == "Standard" else []
    return sorted({each + MARGIN for each in times if each + MARGIN > now})


def first_time(facts: Facts, promotion: Promotion, now: datetime, *, is_strict: bool) -> datetime | None:
    """When it can start if only time passes."""
    times = (now, *turning_points(facts, promotion, now))
    return next((at for at in times if not obstacles(facts, promotion, at, is_strict=is_strict)), None)


def due_time(facts: Facts, promotion: Promotion, now: datetime) -> datetime:
    """When it waits least for time, whatever else it lacks."""
    times = (now, *turning_points(facts, promotion, now))
    return min(times, key=lambda at: sum(each.kind in TIMES for each in obstacles(facts, promotion, at)))


def worth_a_look(facts: Facts, now: datetime, end: datetime) -> datetime:
    """The next time at which a promotion has to start, is about to, or is left with one obstacle."""
    times = [end]
    for promotion in (each for each in facts.promotions.values() if each.is_open and not each.started):
        current = {each.kind for each in obstacles(facts, promotion, now)}
        if not current <= {*TIMES}:
            continue
        for at in (each for each in turning_points(facts, promotion, now) if each < end + TOLERANCE):
            left = {each.kind for each in obstacles(facts, promotion, at)}
            if len(left) <= 1 and left != current:
                times.append(at - TOLERANCE if not left and at - TOLERANCE > now else at)
                break
    return min(times)


def started(facts: Facts, promotion: Promotion, change: Change | None, now: datetime) -> None:
    """The operator has written that it begins."""
    promotion.change = change
    case, target = Case(facts, promotion, now, is_strict=False), facts.target(promotion.release, promotion.environment)
    for each in case.obstacles():
        facts.expect(each.invariant, each.kind, False, f"{promotion.name} went ahead, although {each.message}")
    if case.is_production and not promotion.is_removal:
        promotion.route = "Emergency" if case.is_emergency else next(iter(case.routes), "")
        facts.reached.update(_situations(case))
        route = "a rollback" if promotion.is_rollback else f"route {next(iter(case.routes), 'Train')}"
        facts.reached.add((1, f"a start on {route}" if route.startswith("route") else route))
        if case.is_urgent and _waiting_for_approval(facts, promotion, now):
            facts.reached.add((18, "an urgent start"))
        if change is not None and "together" in change.spec and not promotion.is_rollback:
            facts.reached.add((21, "a start in a group"))
        if promotion.is_rollback and target.runs not in (None, promotion.release):
            promotion.undoes = target.runs
            facts.set_back(target.runs, "the start of a rollback", is_certain=False)
    promotion.started, promotion.started_at = facts.moment(), now
    promotion.replaces = target.verified[-1] if target.verified else None
    target.started.append(promotion)
    if change is not None:
        change.uses.append(promotion)


def _situations(case: Case) -> Iterator[tuple[int, str]]:
    """What makes a start in production special, where somebody may have stopped too much."""
    facts, release, target = case.facts, case.release, case.target
    if not case.is_production:
        return
    if case.returns_to_release_before and not case.is_back_out and not case.is_emergency:
        yield 26, "a return to the release before"
    if not case.promotion.is_rollback and fixes.deployments(target):
        is_accepted = case.change is not None and case.reading.accepted_losses(case.change)
        yield 27, "a start with an accepted loss" if is_accepted else "a start after a fix"
    if any(not each.is_over for each in facts.stops):
        yield 28, "a start beside a stopped train"
    elif facts.stops:
        yield 28, "a start after a stopped train"
    if target.left:
        yield 29, "a return" if target.left.release.called == release.called else "a start under a new name"


def acts(
    facts: Facts,
    promotion: Promotion | None,
    application: str,
    environment: str,
    release: Release | None,
    now: datetime,
) -> None:
    """Helm is about to apply a release, or to uninstall."""
    target, what = facts.targets[application, environment], release.name if release else "nothing"
    is_started = promotion is not None and promotion.started
    facts.expect(7, "an action", is_started, f"{environment} gets {what} without a promotion that has started")
    if is_started:
        facts.expect(22, "an action", not promotion.is_adoption, f"the adoption {promotion.name} applies {what}")
    if is_started and release is not None and release is not promotion.release:
        facts.expect(4, "a back-out", release in target.verified, f"{what} was never verified in {environment}")
    target.actions.append((now, release))
    target.is_replaced, target.crashes_since = False, 0


def has_acted(facts: Facts, promotion: Promotion, now: datetime) -> None:
    """Helm has ended the only action of a deployment. A hold that has arrived meanwhile stops it."""
    case = Case(facts, promotion, now, is_strict=False)
    promotion.is_stopped = case.is_production and case.is_planned and not promotion.is_removal and any(case.holds())
    facts.reached.update([(30, "a stop during the only action")] * promotion.is_stopped)


def verified(facts: Facts, promotion: Promotion, now: datetime) -> None:
    """The operator says so."""
    if promotion.verified_at is not None or promotion.is_removal:
        return
    if promotion.is_adoption:
        target = facts.target(promotion.release, promotion.environment)
        promotion.verified_at, target.runs = now, promotion.release
        target.actions.append((now, promotion.release))
        return
    promotion.verified_at, runs = now, facts.target(promotion.release, promotion.environment).runs
    facts.expect(5, "what runs", runs is promotion.release, f"{promotion.name} is verified, and something else runs")
    if promotion.is_stopped and (hold := next(Case(facts, promotion, now, is_strict=False).holds(), None)):
        facts.expect(30, "a stop during the only action", False, f"{promotion.name} went on, although {hold.message}")
    if not promotion.is_rollback:
        passed = {name for name, result in promotion.results.items() if result == "Passed"}
        is_tested = passed >= TESTS.get(promotion.environment, set())
        facts.expect(5, "reported tests", is_tested, f"{promotion.name} is verified with only {sorted(passed)}")


def entered(facts: Facts, promotion: Promotion, phase: str, why: str, now: datetime) -> None:
    """The operator has written a phase."""
    if phase != promotion.phase and phase in FINAL and not promotion.started:
        due = first_time(facts, promotion, now, is_strict=True) if phase in ("Rejected", "Expired") else None
        facts.expect(17, "an end before the start", due is None, f"{promotion.name} could start at {due}, but: {why}")
        if phase == "Superseded":
            _check_precedence(facts, promotion, why, now)
    if phase != promotion.phase and promotion.started and promotion.environment in PATH and not promotion.is_removal:
        _note_setback(facts, promotion, phase)
    if phase != promotion.phase and phase in FINAL:
        promotion.ended, promotion.ended_at = facts.moment(), now
    promotion.phase = phase


def _check_precedence(facts: Facts, promotion: Promotion, why: str, now: datetime) -> None:
    """A release that nobody has approved does not, by itself, end the way of an approved one."""
    release, reading = promotion.release, Reading(facts, now, is_strict=True)
    changes = (each for each in facts.changes_for(release) if each.type == "Normal" and not each.uses)
    if promotion.is_rollback or not any(reading.is_approved(each) and not reading.why_ended(each) for each in changes):
        return
    target = facts.target(release, promotion.environment)
    others = [
        each
        for each in facts.promotions.values()
        if facts.target(each.release, each.environment) is target and each is not promotion
    ]
    has_reason = any(
        each.release is release
        or (each.started and each.release.order > release.order)
        or each.started > promotion.created
        or (each.release.order > release.order and (not each.is_automatic or each.spec.get("confirmed")))
        for each in others
    )
    rivals = (each for each in facts.changes.values() if each.release.application == release.application)
    has_reason |= any(was_decided(each) for each in rivals if each.release.order > release.order or each.is_removal)
    has_reason |= bool(facts.target(release, PRODUCTION).removals)
    facts.expect(30, "an end of an approved release", has_reason, f"{promotion.name} is superseded: {why}")


def _note_setback(facts: Facts, promotion: Promotion, phase: str) -> None:
    if phase == "Succeeded" and promotion.undoes is not None:
        facts.set_back(promotion.undoes, "a rollback")
    elif phase in ("Failed", "RolledBack", "Aborted"):
        facts.set_back(
            promotion.release,
            "a failed deployment",
            excludes_standard=promotion.environment == PRODUCTION,
            is_certain=phase != "Aborted" and not promotion.is_rollback and not promotion.spec.get("abort"),
            spares=promotion.change,
        )


def waits(facts: Facts, promotion: Promotion, why: str, forecast: datetime | None, now: datetime) -> bool:
    """The operator is at rest, and has not started it. Returns whether the model has an obstacle, too."""
    certain = obstacles(facts, promotion, now)
    facts.reached.update((each.invariant, each.kind) for each in certain)
    if not promotion.is_open or not {each.kind for each in certain} <= {*TIMES}:
        return bool(certain)
    due = first_time(facts, promotion, now, is_strict=True)
    if due == now:
        case = Case(facts, promotion, now, is_strict=True)
        waiting = _waiting_for_approval(facts, promotion, now) if case.is_urgent else ""
        invariant, kind = (18, "an urgent start") if waiting else next(_situations(case), (17, "a start that is due"))
        facts.expect(invariant, kind, False, f"nothing stands in the way of {promotion.name}, but: {why}")
    elif due is not None and due == first_time(facts, promotion, now, is_strict=False):
        asks_for_override = any(each.asks_to_override("year-end") for each in facts.changes_for(promotion.release))
        is_frozen = any(each.kind == "year-end freeze" for each in certain)
        if _may_get_a_route(facts, promotion, now) or (asks_for_override and is_frozen):
            # The forecast assumes that people do their part, after which it need not wait for its train or the freeze.
            return bool(certain)
        is_right = forecast is not None and abs(forecast - due) <= TOLERANCE
        route = next(iter(Case(facts, promotion, now, is_strict=True).routes), "Train")
        kind = f"the forecast for {'a rollback' if promotion.is_rollback else f'route {route}'}"
        facts.expect(17, kind, is_right, f"{promotion.name} can start at {due}, but the forecast says {forecast}")
    return bool(certain)


def _may_get_a_route(facts: Facts, promotion: Promotion, now: datetime) -> bool:
    changes = facts.changes_for(promotion.release)
    asks = any(each.type != "Normal" or each.spec.keys() & {"hotfix", "replaces"} for each in changes)
    return bool(asks or promotion.release.base) and not Case(facts, promotion, now, is_strict=True).routes


def _waiting_for_approval(facts: Facts, urgent: Promotion, now: datetime) -> bool:
    others = (each for each in facts.promotions.values() if each.is_open and not each.started and each is not urgent)
    return any(each.waits for each in (*facts.rules.values(), *facts.freezes.values())) or any(
        obstacle.kind == "approvals" for each in others for obstacle in obstacles(facts, each, now)
    )


def check_shown(facts: Facts, environment: str, shown: Mapping[str, str]) -> None:
    """``shown`` has the version of each application, under the name that it has there."""
    for application in facts.settings.applications:
        target = facts.targets[application, environment]
        if environment in (UAT, PRODUCTION) and not target.is_broken:
            names = {each.called for each in facts.releases.values() if each.application == application}
            said = {name: version for name, version in shown.items() if name in names}
            runs = {target.runs.called: target.runs.spec["version"]} if target.runs and not target.left else {}
            facts.expect(8, "what runs", said == runs, f"{environment} is shown with {said}, but runs {runs}")


def check_figures(facts: Facts, deployments: int, failed: int) -> None:
    """Of production, from the beginning. An end that may count either way widens the range."""
    started = [each for each in facts.promotions.values() if each.started and each.environment == PRODUCTION]
    ended = (each for each in started if each.phase in FINAL)
    own = [each for each in ended if not (each.is_rollback or each.is_adoption or each.is_removal)]
    undone = {each.change for each in started if each.is_rollback and each.phase == "Succeeded"}
    least = sum(each.phase in ("Failed", "RolledBack") or each.change in undone for each in own)
    most = sum(
        each.phase != "Succeeded" or any(later.is_rollback for later in started if later.started > each.started)
        for each in own
    )
    is_right = deployments == len(own) and least <= failed <= most
    is_pruned = any(each.is_deleted or each.release.was_deleted for each in started)
    invariant, kind = (20, "figures after pruning") if is_pruned else (9, "figures of the cadence")
    facts.expect(
        invariant, kind, is_right, f"{least} of {len(own)} deployments have failed, not {failed} of {deployments}"
    )


def is_promising(facts: Facts, release: Release, now: datetime) -> bool:
    """Whether the history has left nothing behind that could rightly keep a new release out."""
    reading, production = Reading(facts, now, is_strict=True), facts.target(release, PRODUCTION)
    is_open = all("lift" in each.in_force for each in facts.freezes.values()) and not any(
        each.waits and name == OWN_RULES for name, each in facts.rules.items()
    )
    is_settled = all(each.is_closed for each in facts.changes.values() if each.type == "Emergency" and each.uses)
    is_open = is_open and all(each.is_over for each in facts.stops) and not facts.rules[CALENDAR].waits
    is_whole = not any(each.is_broken or each.removals for each in facts.targets.values())
    is_free = not any(each.spec.get("requires") or not each.is_reversible for each in facts.releases.values())
    changes = facts.changes_for(release)
    fits = not any(any(reading.beyond_pattern(each)) for each in changes if each.type == "Standard")
    is_based = (
        production.runs is None or release.spec.get("type") != "Config" or production.runs.spec.get("type") is None
    )
    return is_open and is_settled and is_whole and is_free and fits and is_based


def check_plan(facts: Facts, release: Release, kind: str, forecast: datetime | None, start: datetime | None) -> None:
    """People have done at once whatever they were told. ``forecast`` is from before that."""
    facts.expect(12, "steps that lead to production", start, f"the steps do not get {release.name} through")
    if start:
        is_right = forecast is not None and abs(start - forecast) <= 2 * TOLERANCE
        message = f"{release.name} was planned for {forecast}, and went live at {start}"
        facts.expect(17, f"the plan for a {kind} release", is_right, message)


def check_forecasts(
    facts: Facts, release: Release, forecasts: Iterable[tuple[datetime, datetime]], start: datetime | None
) -> None:
    """People have done at once whatever they were told, so each date that ``plan`` has named has to come true."""
    for asked, forecast in forecasts if start else ():
        message = f"at {asked}, {release.name} was planned for {forecast}, but it went live at {start}"
        facts.expect(17, "the date in plan", abs(start - forecast) <= 2 * TOLERANCE, message)


def check_prospect(
    facts: Facts, release: Release, prospect: Prospect, start: datetime | None, *, is_late: bool
) -> None:
    """People have done whatever they were told: at once, or else each step at its deadline."""
    message = f"{release.name} {f'went live at {start}' if start else 'was given up'}, but {prospect}"
    if prospect.doubt:
        facts.reached.add((12, "a release that may be given up"))
    elif prospect.obstacle:
        facts.expect(12, "a release that cannot go live", start is None, message)
    elif start is None:
        facts.expect(12, "steps that lead to production", False, message)
    else:
        latest = prospect.latest.end if is_late else prospect.latest.start
        is_in_time = prospect.earliest - TOLERANCE <= start <= latest + 2 * TOLERANCE
        facts.expect(17, "steps at their deadlines" if is_late else "steps without delay", is_in_time, message)
