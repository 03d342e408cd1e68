"""The train that a release boards or takes over, and the time that it gives to the approvals of a change."""

from dataclasses import replace
from datetime import timedelta

import pytest

from lockflight.api import reasons
from lockflight.api.environment import TargetStatus
from lockflight.api.promotion import Phase
from lockflight.api.routes import Replacement, RouteStatus
from lockflight.policy.approvals.decisions import change_approvals_for_target
from lockflight.policy.approvals.train_window import TrainWindow, common_window, train_window_of_target
from lockflight.policy.calendar.boarding import assign_train, board_late
from lockflight.policy.calendar.trains import trains
from lockflight.policy.common.request import Request
from lockflight.policy.promotions.gate_input import Destination
from lockflight.policy.releases.routes.replacement import current_train, obstacle_to_replacing, with_place
from tests.unit.policy.builders import (
    BEFORE,
    EVERYBODY,
    NOW,
    altered,
    approval,
    calendar,
    change,
    deployment_record,
    digest,
    emergency,
    environment,
    freeze,
    hours,
    promotion,
    release,
    use,
    world,
)
from tests.unit.policy.tables.cases import NORMAL, SECOND, ago, by_name, judge, needs, with_metadata, with_status

CALENDAR = calendar()
FIRST, NEXT, THIRD = (trains(CALENDAR).train(index) for index in range(3))
EARLY = FIRST.cut_off - hours(24)
SKEW = timedelta(minutes=10)
NO_TRAINS = calendar(sprint=None)
BROKEN = calendar(timeZone="Mars/Olympus")
WITH_LEAD_TIME = calendar(cab={"minLeadTime": {"Normal": "72h"}})


def built(version="2.4.0", at=EARLY, **given):
    return with_metadata(release(version, **given), creation_timestamp=at)


def target(name="production", tier="Production", runs=(), normal=None, **spec):
    """An environment whose approvals last until the end of the train."""
    control = {"normal": {**NORMAL, "validForTrain": True} if normal is None else {**NORMAL, **normal}}
    made = environment(name, tier, **{"calendarRef": {"name": "four-weekly"}, "changeControl": control, **spec})
    return with_status(made, targets=runs)


def running(version, **given):
    facts = {"application": "payments", "version": version, "digest": digest(f"payments-{version}"), "verified_at": NOW}
    return TargetStatus.model_construct(**{**facts, **given})


def raised(at=EARLY, **given):
    return with_metadata(change(**given), creation_timestamp=at)


def window(made=None, now=EARLY, **given):
    s = world(**{"environment": target(), "release": built(), "calendar": CALENDAR, **given})
    if s.effective is not None and s.effective.spec.routes is not None:
        deployed = frozenset((each.application, each.digest) for each in s.environment.status.targets)
        here = Destination(
            effective=s.effective, routes=s.effective.spec.routes, calendar=s.objects.calendar, deployed=deployed
        )
        s = altered(s, plan=None, destinations=(here,), releases_by_name=by_name(built("2.3.1")))
    return train_window_of_target(s, made or raised(), now)


LATE = {"replaces": {"release": "payments-2.3.9", "train": FIRST.name}}
VALUES = {"routes": {"enabled": ["Values"]}}
CONFIG = built("2.3.1+cfg.1", type="Config", basedOn={"name": "payments-2.3.1"})
LIVE = built(passed=(deployment_record(), deployment_record("production")))
FOR_HOTFIXES = calendar(hotfix={"tiers": ["UAT", "Production"], "approvals": [{"role": "cab"}]})
HOTFIX = {"release": built(type="Hotfix", basedOn={"name": "payments-2.3.1"})}


@pytest.mark.parametrize(
    ("made", "given", "takes_train"),
    [
        (None, {}, True),
        (None, {"calendar": None}, False),
        (None, {"calendar": NO_TRAINS}, False),
        (None, {"calendar": BROKEN}, False),
        (None, {"release": built(train="1999.01")}, False),
        (None, {"release": None}, False),
        (None, {"effective": None}, False),
        (None, {"environment": target("uat", "UAT", changeControl=None)}, False),
        (None, {"environment": target(changeControl={})}, False),
        (None, {"environment": target("system-test", "SystemTest")}, False),
        (None, {"promotion": promotion(action="Rollback")}, False),
        (None, {"promotion": promotion(action="Remove")}, False),
        (emergency(), {}, False),
        (raised(type="Standard"), {}, False),
        (raised(hotfix={"defect": "PAY-1"}), {**HOTFIX, "calendar": FOR_HOTFIXES}, False),
        # Without rules for hotfixes, gate Cadence lets it wait for its train.
        (raised(hotfix={"defect": "PAY-1"}), HOTFIX, True),
        (None, {**HOTFIX, "calendar": FOR_HOTFIXES}, True),
        (raised(action="Remove"), {}, False),
        (raised(releaseRef=None), {}, False),
        (raised(**LATE), {}, True),
        (raised(**LATE), {"environment": target(normal={})}, False),
        (None, {"environment": target(runs=(running("2.3.1"),))}, True),
        (None, {"environment": target(runs=(running("2.3.1"), running("2.5.0")))}, False),
        (None, {"environment": target(runs=(running("2.5.0", application="ledger"),))}, True),
        # New values for what runs.
        (None, {"environment": target(**VALUES), "release": LIVE}, False),
        (None, {"environment": target(), "release": LIVE}, True),
        (None, {"environment": target(runs=(running("2.4.0", verified_at=None),), **VALUES)}, True),
        (
            None,
            {
                "environment": target(**VALUES),
                "release": built(passed=(deployment_record("production", withdrawn="no"),)),
            },
            True,
        ),
        (None, {"environment": target(runs=(running("2.3.1"),), **VALUES), "release": CONFIG}, False),
        (None, {"environment": target(runs=(running("2.3.1"),), **VALUES), "release": built("2.3.1+cfg.1")}, True),
        (None, {"environment": target(runs=(running("2.3.1"),)), "release": CONFIG}, True),
        (None, {"environment": target(runs=(running("2.3.0"),), **VALUES), "release": CONFIG}, True),
        (raised(**LATE), {"environment": target(runs=(running("2.3.1"),), **VALUES), "release": CONFIG}, True),
    ],
)
def test_only_an_ordinary_deployment_of_a_higher_version_takes_a_train(made, given, takes_train):
    assert (window(made, **given) is not None) is takes_train


AFTER = FIRST.until + hours(1)
LAST_MINUTE = FIRST.production + hours(1) - hours(72)
TOO_LATE = FIRST.until - hours(72)
IN_NEXT = {"start": NEXT.production, "end": NEXT.until}
AFTER_CUT_OFF = {"release": built(at=FIRST.cut_off), "now": FIRST.cut_off}


@pytest.mark.parametrize(
    ("made", "given", "train", "start", "boarded_at"),
    [
        (None, {}, FIRST, FIRST.production, EARLY - SKEW),
        (None, {"environment": target("uat", "UAT")}, FIRST, FIRST.candidate, EARLY - SKEW),
        (None, {"now": AFTER}, NEXT, NEXT.production, FIRST.until),
        (raised(schedule=IN_NEXT), {}, NEXT, NEXT.production, FIRST.until),
        (raised(LAST_MINUTE), {"calendar": WITH_LEAD_TIME}, FIRST, FIRST.production + hours(1), EARLY - SKEW),
        (raised(), {"calendar": WITH_LEAD_TIME, "now": AFTER}, NEXT, NEXT.production, FIRST.until),
        (raised(TOO_LATE), {"calendar": WITH_LEAD_TIME}, NEXT, NEXT.production, EARLY - SKEW),
        (
            raised(used_by=(use("a", at=FIRST.until), use("b", environment="uat"))),
            {"now": AFTER},
            NEXT,
            NEXT.production,
            FIRST.until,
        ),
        (None, AFTER_CUT_OFF, NEXT, NEXT.production, FIRST.cut_off - SKEW),
        (
            raised(TOO_LATE, **LATE),
            {**AFTER_CUT_OFF, "calendar": WITH_LEAD_TIME},
            FIRST,
            FIRST.production,
            FIRST.cut_off - SKEW,
        ),
        (raised(TOO_LATE, **LATE), {"calendar": WITH_LEAD_TIME}, FIRST, FIRST.production, EARLY - SKEW),
        (raised(replaces={"release": "x", "train": NEXT.name}), {}, FIRST, FIRST.production, EARLY - SKEW),
        (raised(replaces={"release": "x", "train": "1999.01"}), {}, FIRST, FIRST.production, EARLY - SKEW),
    ],
)
def test_the_window_is_that_of_the_first_train_that_the_change_can_take(made, given, train, start, boarded_at):
    assert window(made, **given) == TrainWindow(train.name, start, train.until, "Europe/Berlin", None, boarded_at)


@pytest.mark.parametrize(("now", "until"), [(NOW, FIRST.until), (AFTER, None), (None, NOW + hours(167))])
def test_an_approval_for_a_target_ends_with_its_train_if_the_time_is_given(now, until):
    s = world(environment=target(), release=built(), calendar=CALENDAR)
    approved = raised(approvals=(approval("alice@example"),))
    ballot = change_approvals_for_target(s, approved, needs(cab=1), approved.status.plan_digest, now=now)
    assert ballot.count(EVERYBODY, now or NOW).until == until


def test_a_change_that_went_with_its_train_gets_no_time_from_the_next():
    assert window(raised(used_by=(use("a", at=AFTER), use("b", at=FIRST.production))), AFTER) is None


@pytest.mark.parametrize(("used_at", "has_window"), [(FIRST.production - SECOND, False), (FIRST.production, True)])
def test_a_change_that_was_used_before_its_train_opened_went_as_new_values(used_at, has_window):
    made = raised(used_by=(use("a", at=used_at),))
    assert (window(made, FIRST.production, release=LIVE) is not None) is has_window


@pytest.mark.parametrize(("normal", "valid_for"), [({}, hours(168)), ({"validFor": "5h"}, hours(5))])
def test_approvals_keep_their_own_validity_unless_the_rules_tie_them_to_the_train(normal, valid_for):
    found = window(environment=target(normal=normal))
    assert (found.valid_for, found.keeps_approvals) == (valid_for, False)


KEPT = TrainWindow("a", NOW, ago(-9), "UTC", None, ago(5))
TIMED = replace(KEPT, valid_for=hours(4))


@pytest.mark.parametrize(
    ("train", "approved_at", "is_usable"),
    [
        (KEPT, ago(5), True),
        (KEPT, ago(5) - SECOND, False),
        (replace(KEPT, boarded_at=None), ago(999), True),
        (TIMED, ago(4) + SECOND, True),
        (TIMED, ago(4), False),
    ],
)
def test_an_approval_is_for_this_train_and_lasts_until_it_opens(train, approved_at, is_usable):
    assert (train.why_unusable(approved_at) is None) is is_usable


def test_people_are_asked_when_their_approval_leaves_time_to_start():
    short = replace(KEPT, valid_for=hours(1))
    assert (KEPT.approve_from, TIMED.approve_from, short.approve_from) == (None, ago(3), ago(0.5))


def test_several_targets_share_the_first_start_and_the_strictest_limits():
    others = [TrainWindow("b", ago(-1), ago(-5), "UTC", hours(3), ago(2)), replace(KEPT, boarded_at=None)]
    assert common_window([TIMED, *others]) == TrainWindow("a", NOW, ago(-5), "UTC", hours(3), ago(2))
    assert common_window([KEPT, None]) is common_window([]) is None


@pytest.mark.parametrize(
    ("now", "given", "reason", "retry_at"),
    [
        (FIRST.production - SECOND, {}, reasons.SCHEDULE_NOT_STARTED, FIRST.production),
        (FIRST.production, {}, reasons.PASSED, FIRST.until),
        (FIRST.production, {"normal": {}}, "WindowMissing", None),
    ],
)
def test_a_train_that_keeps_the_approvals_stands_in_for_a_change_window(now, given, reason, retry_at):
    s = world(environment=target(entry={"requireWindow": True}, **given), release=built(), calendar=CALENDAR)
    verdict = judge(reasons.CHANGE_WINDOW, s, now)
    assert (verdict.reason, verdict.retry_at) == (reason, retry_at)


def on_board(made, row):
    return with_status(made, trains=(row,))


CANDIDATE = built("2.3.9", passed=())
WANTED = Replacement(release="payments-2.3.9", train=FIRST.name)
PLACE = board_late(CALENDAR, WANTED, NOW, release=None)
FIX = built(at=FIRST.cut_off)
GONE = built("2.3.9", passed=(deployment_record("production", "payments-2.3.9", running_since=None),))
AHEAD = release("2.3.10", passed=(deployment_record("production", "payments-2.3.10"),))


@pytest.mark.parametrize(
    ("releases", "given", "obstacle"),
    [
        ((CANDIDATE,), {}, None),
        ((CANDIDATE, AHEAD), {}, None),
        ((CANDIDATE,), {"calendar": None}, "no release trains"),
        ((CANDIDATE,), {"calendar": NO_TRAINS}, "no release trains"),
        ((CANDIDATE,), {"calendar": BROKEN}, "Mars/Olympus"),
        ((CANDIDATE,), {"now": FIRST.until}, "has left"),
        ((CANDIDATE,), {"wanted": WANTED.with_fields(train="1999.01")}, "does not exist"),
        ((), {}, "lower version"),
        ((), {"release": on_board(FIX, PLACE)}, None),
        ((), {"release": on_board(FIX, PLACE.with_fields(replaces="other"))}, "lower version"),
        ((CANDIDATE,), {"release": CANDIDATE}, "lower version"),
        ((built("2.3.9", passed=(deployment_record("production", "payments-2.3.9"),)),), {}, "has reached production"),
        ((GONE,), {}, None),
        ((GONE, AHEAD), {}, "has reached production"),
        ((built("2.3.9", FIRST.cut_off),), {}, "is not on train"),
        ((built("2.3.9", train="1999.01"),), {}, "is not on train"),
        ((CANDIDATE,), {"now": AFTER, "wanted": WANTED.with_fields(train=NEXT.name)}, None),
        ((CANDIDATE, AHEAD), {"now": AFTER, "wanted": WANTED.with_fields(train=NEXT.name)}, "missed its train"),
    ],
)
def test_a_replacement_takes_the_place_of_a_lower_candidate_before_the_train_leaves(releases, given, obstacle):
    arguments = {"release": FIX, "wanted": WANTED, "calendar": CALENDAR, "now": NOW, **given}
    found = obstacle_to_replacing(world(releases_by_name=by_name(BEFORE, *releases)), **arguments)
    assert obstacle in found if obstacle else found is None


OWN_PLACE = assign_train(FIX, CALENDAR, NOW).row
ELSEWHERE = OWN_PLACE.with_fields(calendar="shop/other")


@pytest.mark.parametrize(
    ("stored", "permitted", "places"),
    [
        ((ELSEWHERE, OWN_PLACE), WANTED, (ELSEWHERE, PLACE)),
        ((ELSEWHERE, PLACE), None, (ELSEWHERE,)),
        ((OWN_PLACE,), None, (OWN_PLACE,)),
        ((), WANTED, (PLACE,)),
        ((), None, ()),
    ],
)
def test_a_replacement_has_its_place_only_while_that_is_permitted(stored, permitted, places):
    assert with_place(with_status(FIX, trains=stored), CALENDAR, permitted, NOW).status.trains == places


def test_boarding_needs_a_calendar_with_trains_and_ignores_those_of_other_calendars():
    assert (
        board_late(NO_TRAINS, WANTED, NOW, release=None)
        is current_train(FIX, NO_TRAINS, NOW)
        is current_train(FIX, None, NOW)
        is None
    )
    assert assign_train(on_board(built(), ELSEWHERE), CALENDAR, NOW).row.name == FIRST.name


@pytest.mark.parametrize(
    ("now", "train", "missed", "missed_at"),
    [
        (FIRST.until - SECOND, FIRST, (), None),
        (FIRST.until, NEXT, (FIRST.name,), FIRST.until),
        (NEXT.until, THIRD, (FIRST.name,), NEXT.until),
    ],
)
def test_boarding_moves_on_to_the_first_train_that_has_not_left(now, train, missed, missed_at):
    row = assign_train(built(), CALENDAR, now).row
    assert (row.name, row.missed, row.missed_at, row.moved) == (train.name, missed, missed_at, None)
    assert (row.cut_off, row.candidate, row.production) == (train.cut_off, train.candidate, train.production)


SUCCESSOR = with_status(
    built("2.4.1"),
    route=RouteStatus(kind="Train", message="late", replaces=WANTED.with_fields(release="payments-2.4.0")),
)
REPLACED = {"releases_by_name": by_name(BEFORE, SUCCESSOR)}
FRESH = {"calendar": WITH_LEAD_TIME, "changes": (raised(ago(1)),)}
ACTIVITY = {"kind": "Other", "description": "a drill", "duration": "1h"}


@pytest.mark.parametrize(
    ("now", "given", "reason", "retry_at"),
    [
        (FIRST.production - SECOND, {}, reasons.TRAIN_NOT_DUE, FIRST.production),
        (FIRST.production, {}, reasons.PASSED, FIRST.until),
        (FIRST.candidate - SECOND, {"environment": target("uat", "UAT")}, reasons.TRAIN_NOT_DUE, FIRST.candidate),
        (FIRST.candidate, {"environment": target("uat", "UAT")}, reasons.PASSED, FIRST.until),
        (FIRST.until, {}, reasons.TRAIN_MISSED, NEXT.production),
        (NOW, REPLACED, reasons.CANDIDATE_REPLACED, None),
        (NOW, REPLACED | {"promotion": promotion(action="Rollback")}, reasons.PASSED, FIRST.until),
        (NOW, REPLACED | {"changes": (emergency(),)}, reasons.PASSED, FIRST.until),
        (NOW, FRESH, reasons.LEAD_TIME_NOT_MET, ago(-71)),
        (NOW, FRESH | {"changes": (raised(ago(72)),)}, reasons.PASSED, FIRST.until),
        (NOW, FRESH | {"changes": ()}, reasons.PASSED, FIRST.until),
        (NOW, FRESH | {"environment": target("uat", "UAT", changeControl=None)}, reasons.PASSED, FIRST.until),
        (NOW, FRESH | {"release": FIX}, reasons.TRAIN_NOT_DUE, NEXT.production),
        (EARLY, FRESH, reasons.LEAD_TIME_NOT_MET, ago(-71)),
    ],
)
def test_gate_cadence_opens_with_the_train_and_after_the_lead_time(now, given, reason, retry_at):
    s = world(**{"environment": target(), "release": built(), "calendar": CALENDAR, **given})
    verdict = judge(reasons.CADENCE, s, now)
    assert (verdict.reason, verdict.retry_at) == (reason, retry_at)


@pytest.mark.parametrize(
    ("spec", "given"),
    [
        ({"activity": ACTIVITY}, {"request": Request.ahead(release(), "production")}),
        ({"action": "Remove"}, {"promotion": promotion(action="Remove")}),
        ({}, {"environment": target("system-test", "SystemTest")}),
        ({}, {"calendar": calendar(sprint=None, cab={"minLeadTime": {"Normal": "72h"}})}),
    ],
)
@pytest.mark.parametrize(("age", "reason"), [(71, reasons.LEAD_TIME_NOT_MET), (72, reasons.NOT_APPLICABLE)])
def test_gate_cadence_keeps_the_lead_time_for_what_needs_no_train(spec, given, age, reason):
    s = world(**{"environment": target(), "calendar": WITH_LEAD_TIME, "changes": (raised(ago(age), **spec),), **given})
    assert judge(reasons.CADENCE, s).reason == reason


def moved_to(day):
    return calendar(movedTrains=[{"name": FIRST.name, "production": f"{day}T09:00:00", "reason": "an outage"}])


@pytest.mark.parametrize(
    ("rules", "now", "train"),
    [
        (CALENDAR, AFTER, NEXT),
        (moved_to("2026-12-08"), AFTER, FIRST),
        (moved_to("2026-12-08"), FIRST.until + hours(168), NEXT),
    ],
)
def test_boarding_returns_to_a_missed_train_that_was_moved_until_that_has_left(rules, now, train):
    missed = on_board(built(), assign_train(built(), CALENDAR, AFTER).row)
    row = assign_train(missed, rules, now).row
    assert (row.name, row.missed_at) == (train.name, None if train is FIRST else FIRST.until)


def test_a_replacement_keeps_its_earlier_train_although_the_next_is_already_in_uat():
    times = {"cutOff": "2026-11-30T09:00:00", "candidate": "2026-11-30T12:00:00", "production": "2026-12-29T09:00:00"}
    overlapping = calendar(movedTrains=[{"name": NEXT.name, "reason": "a long test", **times}])
    found = window(raised(replaces={"release": "x", "train": NEXT.name}), calendar=overlapping)
    assert (found.name, found.start) == (FIRST.name, FIRST.production)


@pytest.mark.parametrize(
    ("given", "is_held"),
    [
        ({}, True),
        ({"release": built(adopts="production", passed=())}, False),
        ({"promotion": promotion(action="Rollback")}, False),
        ({"promotion": promotion(phase=Phase.DEPLOYING, started=NOW)}, False),
        ({"environment": target("uat", "UAT")}, False),
    ],
    ids=["a deployment", "an adoption", "a rollback", "one that has started", "a test"],
)
def test_the_hold_of_a_train_only_stops_what_would_leave_with_it(given, is_held):
    hold = freeze(
        train={"name": FIRST.name}, start=f"{FIRST.production:%Y-%m-%dT%H:%M:%S}", end=None, environments=None
    )
    s = world(**{"environment": target(), "release": built(), "calendar": CALENDAR, "freezes": (hold,), **given})
    assert judge(reasons.HOLD, s, FIRST.production).reason == (reasons.TRAIN_HELD if is_held else reasons.PASSED)
