"""The status of freezes and calendars."""

from datetime import UTC, datetime, timedelta

import pytest

from lockflight.api import reasons
from lockflight.api.common import find
from lockflight.api.governance import RemovedApprovals, approval_numbers
from lockflight.api.promotion import GateStatus, Phase
from lockflight.policy.calendar.boarding import assign_train
from lockflight.policy.calendar.freezes import freeze_key
from lockflight.ports.errors import ConflictError
from lockflight.workflow.rules import reconcile as rules
from lockflight.workflow.rules.unknown_names import warn_of_unknown_names
from lockflight.workflow.runtime.keys import Key
from tests.unit.policy.builders import NOW, ROOT, STACK, approval, calendar, environment, freeze, hours, promotion
from tests.unit.policy.tables.cases import ago, with_spec, with_status
from tests.unit.workflow.changes.objects import (
    FOLLOWS,
    GOVERNED,
    PRODUCTION,
    RELEASE,
    UAT,
    approve_rule,
    holding,
    moved,
    put,
    said,
    stored,
)

RECONCILE = {
    "FreezeWindow": rules.reconcile_freeze,
    "ReleaseCalendar": rules.reconcile_calendar,
    "StandardChange": rules.reconcile_standard_change,
    "Delegation": rules.reconcile_delegation,
}
LIFT = {"lift": {"reason": "mended"}}
OVERRIDE = {"override": {"approvals": [{"role": "cab"}]}}


async def reconciled(deps, obj):
    """The status, and when it changes next."""
    next_check = await RECONCILE[obj.kind](deps, put(deps, obj))
    return stored(deps, obj).status, next_check


async def edit(deps, obj, **spec):
    raw = stored(deps, obj).dump()
    raw["spec"] |= spec
    return await reconciled(deps, type(obj).model_validate(raw))


async def approve(deps, obj):
    return await reconciled(deps, approve_rule(stored(deps, obj)))


def day(number, hour=0, month=12):
    return datetime(2026, month, number, hour, tzinfo=UTC)


def utc(start, end=None, **spec):
    """A freeze between two days of December."""
    return freeze(
        timeZone="UTC", start=f"2026-12-{start:02}T00:00:00", end=end and f"2026-12-{end:02}T00:00:00", **spec
    )


# Freezes.

DAILY = {"recurrence": {"rrule": "FREQ=DAILY", "duration": "13h"}}


@pytest.mark.parametrize(
    ("obj", "phase", "changes_at"),
    [
        pytest.param(utc(1, 5), "Active", day(5), id="active"),
        pytest.param(utc(1), "Active", None, id="without an end"),
        pytest.param(utc(3, 5), "Upcoming", day(3), id="upcoming"),
        pytest.param(freeze(end="2026-12-01T00:00:00"), "Ended", None, id="ended"),
        pytest.param(utc(1, **DAILY), "Active", day(1, 13), id="recurring"),
        pytest.param(utc(1, 5, **LIFT), "Lifted", None, id="lifted"),
        pytest.param(utc(1, 5, **LIFT, **OVERRIDE), "Active", day(5), id="lifting is not approved"),
        pytest.param(freeze(timeZone="Nowhere/Land"), "Invalid", None, id="invalid"),
    ],
)
async def test_a_freeze_shows_its_phase_and_when_that_changes(obj, phase, changes_at):
    deps = holding(PRODUCTION)
    status, next_check = await reconciled(deps, obj)
    assert (status.phase, said(status)) == (phase, (str(phase != "Invalid"), phase))
    assert (status.next_transition, next_check, deps.events.events) == (changes_at, changes_at, [])
    assert (status.active and (status.active.start, status.active.end)) == (
        (day(1), changes_at) if phase == "Active" else None
    )
    message = find(status.conditions, reasons.READY).message
    assert ("will be lifted" in message, "no environment" in message) == (obj.spec.override is not None, False)


@pytest.mark.parametrize(
    ("namespace", "selector", "selected", "unknown"),
    [
        pytest.param(ROOT, None, ["cards/production", "payments/production", "payments/uat"], False, id="all"),
        pytest.param(STACK, None, ["payments/production", "payments/uat"], False, id="its own stack"),
        pytest.param(STACK, {"tiers": ["UAT"]}, ["payments/uat"], False, id="by tier"),
        pytest.param(ROOT, {"names": ["uat"]}, ["payments/uat"], False, id="by name"),
        pytest.param(STACK, {"tiers": ["Local"]}, [], False, id="none yet"),
        pytest.param(STACK, {"names": ["uat", "typo"]}, ["payments/uat"], True, id="a typo"),
        pytest.param("cards", {"names": ["uat"]}, [], True, id="only in another stack"),
        pytest.param(ROOT, {"names": ["baseline"]}, [], True, id="a baseline is no environment"),
    ],
)
async def test_a_freeze_lists_what_it_selects_and_warns_once_of_what_does_not_exist(
    namespace, selector, selected, unknown
):
    deps = holding(UAT, PRODUCTION, moved(PRODUCTION, "cards"), environment("baseline", "Integration", ROOT))
    obj = freeze(namespace=namespace, environments=selector)
    await reconciled(deps, obj)
    status, _ = await reconciled(deps, stored(deps, obj))
    assert list(status.environments) == selected
    assert said(status) == (("False", reasons.ENVIRONMENT_UNKNOWN) if unknown else ("True", "Active"))
    for _ in range(2):
        await warn_of_unknown_names(deps, stored(deps, obj), has_ended=False)
    assert deps.events.reasons == [reasons.NAME_UNKNOWN] * unknown
    message = find(status.conditions, reasons.READY).message
    assert ("no environment matches" in message) == (not selected and not unknown)
    assert ("there is no environment" in message) == unknown


@pytest.mark.parametrize(("spec", "reason"), [(LIFT, "Lifted"), ({"timeZone": "Nowhere/Land"}, "Invalid")])
async def test_an_unknown_environment_does_not_hide_that_a_freeze_is(spec, reason):
    status, _ = await reconciled(holding(UAT), freeze(environments={"names": ["typo"]}, **spec))
    assert said(status)[1] == reason


async def test_a_freeze_lists_only_as_many_environments_as_fit():
    status, _ = await reconciled(holding(*(moved(PRODUCTION, f"stack-{n}") for n in range(65))), freeze())
    assert len(status.environments) == 64


@pytest.mark.parametrize(
    ("first", "second", "phase", "shown", "changes_at"),
    [
        pytest.param(utc(1, 5), utc(1, 9), "Active", day(9), day(5), id="a longer one counts at once"),
        pytest.param(utc(1, 9), utc(1, 5), "Active", day(9), day(5), id="a shorter one waits"),
        pytest.param(utc(3, 5), utc(1, 2), "Active", day(2), day(2), id="one that applies now"),
        pytest.param(utc(1, 2), utc(3, 5), "Active", day(2), day(2), id="a later one waits"),
        pytest.param(utc(4, 5), utc(3, 9), "Upcoming", day(3), day(3), id="the earlier start"),
        pytest.param(utc(3, 9), utc(4, 5), "Upcoming", day(3), day(3), id="the earlier start stays"),
    ],
)
async def test_while_an_edit_waits_a_freeze_shows_the_stricter_version(first, second, phase, shown, changes_at):
    deps = holding(*GOVERNED)
    await reconciled(deps, first)
    status, next_check = await edit(deps, first, **second.spec.dump())
    assert (status.phase, status.active.end if status.active else status.next.start) == (phase, shown)
    assert next_check == changes_at


async def test_an_edit_that_waits_is_checked_for_typos():
    deps = holding(*GOVERNED)
    await reconciled(deps, freeze())
    status, _ = await edit(deps, freeze(), environments={"names": ["typo"]})
    assert (said(status)[1], status.environments) == (reasons.ENVIRONMENT_UNKNOWN, ("payments/production",))


async def test_a_governed_freeze_applies_until_its_lifting_is_approved():
    deps = holding(*GOVERNED)
    await reconciled(deps, freeze())
    status, _ = await edit(deps, freeze(), **LIFT)
    assert (status.phase, "is not approved" in find(status.conditions, reasons.READY).message) == ("Active", True)
    await approve(deps, freeze())
    status, _ = await reconciled(deps, stored(deps, freeze()))
    assert (status.phase, "is not approved" in find(status.conditions, reasons.READY).message) == ("Lifted", False)


@pytest.mark.parametrize("end", [5, None])
async def test_a_freeze_is_lifted_as_soon_as_its_approver_has_the_role(end):
    deps, obj = holding(PRODUCTION), utc(1, end, **LIFT, **OVERRIDE)
    deps.hub.leavers.add("alice@example")
    await reconciled(deps, obj)
    status, next_check = await approve(deps, obj)
    assert (status.phase, status.lifted_at, next_check) == ("Active", None, NOW + deps.options.plan_retry)
    deps.hub.leavers.clear()
    read = stored(deps, obj)
    deps.hub.put(read)
    with pytest.raises(ConflictError):
        await rules.reconcile_freeze(deps, read)
    assert "liftedAt" not in deps.hub.raw(obj.kind, ROOT, "year-end")["status"]
    status, next_check = await reconciled(deps, read)
    assert (status.phase, status.lifted_at, next_check) == ("Lifted", NOW, None)


async def test_a_freeze_whose_lifting_waits_still_ends_on_time():
    deps, obj = holding(PRODUCTION, now=day(5) - timedelta(seconds=1)), utc(1, 5, **LIFT, **OVERRIDE)
    deps.hub.leavers.add("alice@example")
    await reconciled(deps, obj)
    assert (await approve(deps, obj))[1] == day(5)


ABORTS = {"onRunning": "Abort"}


@pytest.mark.parametrize(
    ("obj", "given", "is_aborted"),
    [
        pytest.param(utc(1, 5, **ABORTS), {}, True, id="in every stack"),
        pytest.param(utc(1, 5, namespace=STACK, **ABORTS), {}, True, id="in its own stack"),
        pytest.param(utc(1, 5, namespace="cards", **ABORTS), {}, False, id="in another stack"),
        pytest.param(utc(1, 5, onRunning="Finish"), {}, False, id="it lets them finish"),
        pytest.param(utc(3, 5, **ABORTS), {}, False, id="upcoming"),
        pytest.param(utc(1, 5, **ABORTS), {"to": "uat"}, False, id="another environment"),
        pytest.param(utc(1, 5, **ABORTS), {"action": "Rollback"}, False, id="a rollback continues"),
    ],
)
async def test_a_freeze_aborts_only_what_it_applies_to(obj, given, is_aborted):
    deps = holding(PRODUCTION, UAT, RELEASE, promotion("1", phase=Phase.DEPLOYING, started=ago(1), **given))
    with deps.executions.executing("uid-deleted"), deps.executions.executing("uid-1") as execution:
        await reconciled(deps, obj)
    assert (execution.aborted.is_set(), "year-end" in execution.aborted_by) == (is_aborted, is_aborted)


async def test_an_edit_that_makes_a_freeze_abort_counts_at_once():
    deps = holding(*GOVERNED, RELEASE, promotion("1", phase=Phase.DEPLOYING, started=ago(1)))
    await reconciled(deps, freeze())
    with deps.executions.executing("uid-1") as execution:
        await edit(deps, freeze(), **ABORTS)
    assert execution.aborted.is_set()


async def test_a_freeze_lists_the_promotions_that_it_holds():
    def held(name, by):
        gates = (
            GateStatus(name="Order", outcome="Passed", reason="Passed"),
            GateStatus(name="Freeze", outcome="Waiting", reason="Frozen", freezes=(freeze_key(by),)),
        )
        return with_status(promotion(name, phase=Phase.ON_HOLD), gates=gates)

    deps = holding(held("b", freeze()), held("a", freeze()), held("c", freeze("other")))
    assert (await reconciled(deps, freeze()))[0].affected == ("payments/a", "payments/b")


PLACE = assign_train(RELEASE, calendar(), NOW).row
BROKEN = calendar(timeZone="Nowhere/Land")
NO_TRAINS = with_spec(calendar(), sprint=None)
LEFT_OUT = PLACE.with_fields(first_day="2026-11-02", last_day="2026-12-13")
OLDER = LEFT_OUT.with_fields(name="older", production=day(8, 9), production_until=day(8, 17))
FORMER = with_status(
    RELEASE,
    trains=(
        OLDER,
        LEFT_OUT.with_fields(name="old", production=day(12, 9), production_until=day(12, 17)),
    ),
)


def hold(namespace=STACK, name=PLACE.name, on=PLACE.production, **spec):
    return freeze(
        "hold", namespace, start=f"{on.date()}T00:00:00", end=None, environments=None, train={"name": name}, **spec
    )


@pytest.mark.parametrize(
    ("obj", "objects", "is_known"),
    [
        pytest.param(hold(), [FOLLOWS, calendar()], True, id="a train of its calendar"),
        pytest.param(hold(ROOT), [calendar()], True, id="of any calendar"),
        pytest.param(hold(), [PRODUCTION, calendar()], False, id="production follows no calendar"),
        pytest.param(
            hold(), [with_spec(UAT, calendar_ref=FOLLOWS.spec.calendar_ref), calendar()], False, id="only UAT"
        ),
        pytest.param(hold(), [FOLLOWS, NO_TRAINS], False, id="a calendar without trains"),
        pytest.param(hold(), [FOLLOWS, BROKEN], False, id="an invalid calendar"),
        pytest.param(hold(name="typo", on=day(13)), [FOLLOWS, calendar(), FORMER], False, id="no such train"),
        pytest.param(hold(name="old", on=day(12)), [FOLLOWS, calendar(), FORMER], True, id="one that a release keeps"),
        pytest.param(hold(**LIFT), [], True, id="lifted"),
    ],
)
async def test_a_hold_says_if_its_train_is_unknown(obj, objects, is_known):
    status, _ = await reconciled(holding(*objects), obj)
    assert status.phase == ("Lifted" if obj.spec.lift else "ForTrain")
    assert said(status) == (("True", status.phase) if is_known else ("False", reasons.TRAIN_UNKNOWN))


@pytest.mark.parametrize(
    ("obj", "objects", "is_frozen"),
    [
        pytest.param(utc(1, 31), [], True, id="of the root namespace"),
        pytest.param(utc(1, 31, namespace=STACK), [FOLLOWS], True, id="of the stack"),
        pytest.param(utc(1, 31, namespace=STACK), [PRODUCTION], False, id="production does not follow it"),
        pytest.param(utc(12, 13), [utc(1, 31, name="other")], False, id="another freeze does it"),
        pytest.param(utc(1, 31, **LIFT), [], False, id="lifted"),
        pytest.param(utc(1, 31), [BROKEN], False, id="an invalid calendar"),
    ],
)
async def test_a_freeze_says_that_it_keeps_a_train_out_of_production(obj, objects, is_frozen):
    status, _ = await reconciled(holding(calendar(), *objects), obj)
    assert said(status, reasons.TRAINS_FROZEN) == (("True", reasons.TRAIN_INSIDE_FREEZE) if is_frozen else None)


# Calendars.


async def test_a_calendar_warns_once_of_each_frozen_train_and_says_when_that_is_over():
    deps = holding(utc(1, 10))
    await reconciled(deps, calendar())
    status, _ = await reconciled(deps, stored(deps, calendar()))
    assert (len(status.frozen_trains), deps.events.reasons) == (1, [reasons.TRAIN_INSIDE_FREEZE])
    put(deps, freeze(end="2027-01-10T00:00:00"))
    await reconciled(deps, stored(deps, calendar()))
    put(deps, utc(1, **LIFT))
    status, _ = await reconciled(deps, stored(deps, calendar()))
    assert (said(status, reasons.TRAINS_FROZEN), len(deps.events.events)) == (("False", reasons.RESOLVED), 2)


@pytest.mark.parametrize("obj", [calendar(), freeze()], ids=["calendar", "freeze"])
async def test_a_decision_keeps_its_number_in_the_audit_trail_after_earlier_ones_have_made_room(obj):
    shortened = with_status(
        obj, approvals=(approval("alice@example"),), removed_approvals=RemovedApprovals(count=5, until=NOW)
    )
    status, _ = await reconciled(holding(), shortened)
    assert approval_numbers(status) == (5,)


def meeting(weekday, at):
    return {"cab": {"meetings": [{"name": "cab", "rrule": f"FREQ=WEEKLY;BYDAY={weekday}", "at": at}]}}


def window(hour, duration):
    return {
        "name": f"at-{hour}",
        "rrule": f"FREQ=DAILY;BYHOUR={hour};BYMINUTE=0",
        "duration": duration,
        "types": ["Normal"],
    }


def in_utc(**spec):
    return calendar(timeZone="UTC", **spec)


PAST = {"name": "past", "date": "2026-06-01", "freeze": {"before": "1d"}}


def critical(*days):
    return [{"name": f"day-{each}", "date": f"2026-12-{each:02}", "freeze": {"before": "1d"}} for each in days]


@pytest.mark.parametrize(
    ("obj", "changes_at"),
    [
        pytest.param(in_utc(sprint=None, criticalDates=[PAST]), None, id="a critical date has passed"),
        pytest.param(in_utc(sprint=None), None, id="nothing happens"),
        pytest.param(in_utc(sprint=None, **meeting("TU", "14:00")), day(1, 14), id="a meeting"),
        pytest.param(in_utc(**meeting("TU", "14:00")), day(1, 14), id="a meeting before the next train"),
        pytest.param(in_utc(changeWindows=[window(18, "1h"), window(15, "1h")]), day(1, 15), id="a window opens"),
        pytest.param(in_utc(changeWindows=[window(12, "2h")]), day(1, 14), id="a window closes"),
        pytest.param(in_utc(sprint=None, criticalDates=critical(20, 10)), day(9), id="a critical date"),
    ],
)
async def test_a_calendar_is_looked_at_again_when_its_status_changes(obj, changes_at):
    status, next_check = await reconciled(holding(), obj)
    assert (said(status), next_check, status.in_use) == (("True", reasons.VALID), changes_at, None)
    assert (status.next_meeting and status.next_meeting.at) == (changes_at if obj.spec.cab else None)
    assert len(status.windows) == len(obj.spec.change_windows)


async def test_a_calendar_shows_its_sprint_and_trains_until_the_next_one_leaves():
    status, next_check = await reconciled(holding(), calendar())
    assert (status.sprint.number, status.sprint.start, status.sprint.end) == (1, "2026-11-30", "2026-12-13")
    leaves, boards, *_ = status.trains
    assert (status.train, status.cut_off, next_check) == (boards.name, boards.cut_off, leaves.production_until)
    for now, changes_at in (
        (boards.production - hours(1), boards.production),
        (boards.production, boards.production_until),
    ):
        assert (await reconciled(holding(now=now), calendar()))[1] == changes_at
    assert (await reconciled(holding(now=day(1, month=10)), calendar()))[0].sprint is None


async def test_a_calendar_lists_its_next_six_freezes_in_order():
    status, _ = await reconciled(holding(), in_utc(criticalDates=critical(28, 25, 22, 19, 16, 13, 10)))
    assert [(each.start.day, each.end.day) for each in status.freezes] == [(n - 1, n + 1) for n in range(10, 26, 3)]


async def test_the_freezes_of_a_calendar_are_in_the_order_of_their_start():
    long = {"name": "long", "date": "2026-12-20", "freeze": {"before": "14d"}}
    status, _ = await reconciled(holding(), in_utc(criticalDates=[*critical(10), long]))
    assert [each.start.day for each in status.freezes] == [6, 9]


@pytest.mark.parametrize(("name", "is_named"), [("typo", True), (PLACE.name, False)])
async def test_a_calendar_says_if_it_moves_a_train_that_it_does_not_have(name, is_named):
    move = {"name": name, "production": "2026-12-09T10:00:00", "reason": "audit"}
    status, _ = await reconciled(holding(), calendar(movedTrains=[move]))
    assert ("no train is called" in find(status.conditions, reasons.READY).message) == is_named


async def test_an_invalid_calendar_has_no_trains_but_keeps_those_of_the_past():
    deps = holding(now=NOW + timedelta(days=30))
    before, _ = await reconciled(deps, calendar())
    status, next_check = await edit(deps, calendar(), timeZone="Nowhere/Land")
    assert (said(status), status.trains, next_check) == (("False", reasons.CALENDAR_INVALID), (), None)
    assert status.past_trains == before.past_trains != ()


async def test_a_calendar_that_gives_up_its_trains_keeps_those_of_the_past():
    deps = holding(now=NOW + timedelta(days=30))
    before, _ = await reconciled(deps, calendar())
    status, _ = await edit(deps, calendar(), sprint=None)
    assert status.trains == ()
    assert status.past_trains == before.past_trains != ()


@pytest.mark.parametrize(
    ("spec", "generation"),
    [
        pytest.param({"timeZone": "UTC"}, 2, id="valid"),
        pytest.param(
            {"movedTrains": [{"name": "a", "production": "2026-02-30T10:00:00", "reason": "x"}]}, 1, id="trains"
        ),
        pytest.param({"changeWindows": [window(25, "1h")]}, 1, id="windows"),
    ],
)
async def test_an_edit_that_would_stop_all_trains_does_not_come_into_force(spec, generation):
    deps = holding(*GOVERNED)
    await reconciled(deps, calendar())
    await approve(deps, calendar())
    await edit(deps, calendar(), **spec)
    status, _ = await approve(deps, calendar())
    assert (status.in_force.generation, said(status)) == (generation, ("True", reasons.VALID))


@pytest.mark.parametrize(
    ("target", "is_approved", "was_in_use", "is_unreadable", "in_use"),
    [
        pytest.param(FOLLOWS, True, None, False, True, id="followed"),
        pytest.param(FOLLOWS, False, None, False, None, id="by rules that nobody has approved"),
        pytest.param(PRODUCTION, True, True, False, None, id="no longer"),
        pytest.param(
            environment(promotesFrom=[], calendarRef={"name": "other"}), True, None, False, None, id="another"
        ),
        pytest.param(PRODUCTION, True, True, True, True, id="its follower may be the one that is unreadable"),
        pytest.param(PRODUCTION, True, None, True, None, id="an unreadable one is no new follower"),
    ],
)
async def test_a_calendar_cannot_be_deleted_while_approved_rules_follow_it(
    target, is_approved, was_in_use, is_unreadable, in_use
):
    deps = holding(GOVERNED[0], target, calendar("other"))
    await reconciled(deps, calendar())
    status, _ = await approve(deps, calendar())
    put(deps, with_status(target, in_force=status.in_force if is_approved else None))
    if is_unreadable:
        deps.store.unreadable_objects[Key("Environment", STACK, "broken")] = "invalid"
    status, _ = await reconciled(deps, with_status(stored(deps, calendar()), in_use=was_in_use))
    assert status.in_use is in_use


async def test_a_calendar_that_nobody_has_approved_can_be_deleted():
    deps = holding(*GOVERNED)
    await reconciled(deps, calendar("other"))
    approved, _ = await approve(deps, calendar("other"))
    put(deps, with_status(FOLLOWS, in_force=approved.in_force))
    assert (await reconciled(deps, calendar()))[0].in_use is None
