"""What a change says of its surroundings: the way to its environments, other changes, and freezes."""

import pytest

from lockflight.api.changerequest import ChangePhase, Conflict, FreezeInSchedule, Slot
from lockflight.policy.approvals.train_window import TrainWindow
from lockflight.workflow.changes import gather
from tests.unit.policy.builders import (
    FIVE,
    NOW,
    calendar,
    change,
    deployment_record,
    emergency,
    environment,
    freeze,
    hours,
    lenient,
    release,
)
from tests.unit.policy.tables.cases import with_spec, with_status
from tests.unit.workflow.changes.objects import (
    FOLLOWS,
    NEXT,
    OLD,
    PRODUCTION,
    RELEASE,
    activity,
    bulk_change,
    during,
    effective_of,
    holding,
)
from tests.unit.workflow.changes.test_gather import STANDARD, UNAUTHORIZED, USED

CLOSED_UAT = environment("uat", "UAT", promotesFrom=["typo"])
BEHIND = (CLOSED_UAT, environment(promotesFrom=["uat"]))


@pytest.mark.parametrize(
    ("made", "subject", "is_unreachable"),
    [
        pytest.param(change(), RELEASE, True, id="the way there is closed"),
        pytest.param(change(**STANDARD), RELEASE, True, id="also for a standard change"),
        pytest.param(change(), release(), False, id="the release is past that"),
        pytest.param(emergency(), RELEASE, False, id="an emergency may skip it"),
        pytest.param(change(hotfix={"defect": "PAY-1"}), RELEASE, False, id="a hotfix takes another path"),
        pytest.param(change(), release(passed=(), adopts="production"), False, id="an adoption is already there"),
        pytest.param(emergency(environments=["typo"]), RELEASE, True, id="no such environment"),
        pytest.param(change(**USED), RELEASE, False, id="used"),
        pytest.param(change(action="Remove"), RELEASE, False, id="removal"),
        pytest.param(change(**UNAUTHORIZED, environments=["typo"]), RELEASE, False, id="unauthorized"),
        pytest.param(change(), None, False, id="no release"),
    ],
)
def test_nobody_is_asked_to_approve_what_cannot_be_reached(made, subject, is_unreachable):
    problems = gather.unreachable_environments(holding(*BEHIND), made, subject)
    assert ["environments of payments: production, uat" in each for each in problems] == [True] * is_unreachable


def surroundings(made, *objects, subject=RELEASE, train=None):
    deps = holding(RELEASE, NEXT, *objects)
    environments = {name: each for name, each in effective_of(deps).items() if name in made.spec.environments}
    return gather._with_surroundings(deps, made, subject, environments, train).status


@pytest.mark.parametrize(
    ("made", "subject", "is_named"),
    [
        (change(), RELEASE, True),
        (change(), release(passed=[deployment_record(each.metadata.name) for each in FIVE]), False),
        (change(action="Remove"), RELEASE, False),
        (change(), None, False),
    ],
)
def test_approvers_see_which_environments_the_release_has_not_passed(made, subject, is_named):
    missed = surroundings(made, *FIVE, subject=subject).not_passed
    assert "system-test, uat" in missed if is_named else missed is None


SCHEDULED = {"schedule": during(1, 3)}
RIVAL = change("rival", release_name="payments-2.5.0", schedule=during(-2, 2))
EARLIER = {
    "conflicts": (Conflict(change="earlier", environment="production", goes_first=True, **during(0, 1)),),
    "next_free_slot": Slot(**during(7, 8)),
}


@pytest.mark.parametrize(
    ("given", "rivals", "free_from"),
    [
        pytest.param(SCHEDULED, ["rival"], 2, id="overlap"),
        pytest.param({"schedule": during(4, 5)}, [], None, id="later"),
        pytest.param({}, [], None, id="no schedule"),
        pytest.param(SCHEDULED | USED, ["earlier"], 7, id="used"),
        pytest.param(SCHEDULED | {"phase": ChangePhase.IMPLEMENT}, ["earlier"], 7, id="being carried out"),
        pytest.param(SCHEDULED | {"phase": ChangePhase.REVIEW}, ["earlier"], 7, id="carried out"),
    ],
)
def test_conflicts_are_those_before_the_change_is_carried_out(given, rivals, free_from):
    made = with_status(change(**given), **EARLIER)
    status = surroundings(made, PRODUCTION, made, RIVAL)
    assert [each.change for each in status.conflicts] == rivals
    assert (status.next_free_slot and status.next_free_slot.start) == (free_from and NOW + hours(free_from))


@pytest.mark.parametrize(("start", "is_same", "free_from"), [(0, True, 7), (0, False, 2), (1, True, 2)])
def test_the_free_slot_does_not_move_with_the_clock_once_the_schedule_has_begun(start, is_same, free_from):
    made = change(schedule=during(start, 3))
    conflicts = surroundings(made, PRODUCTION, made, RIVAL).conflicts if is_same else ()
    made = with_status(made, **EARLIER | {"conflicts": conflicts})
    assert surroundings(made, PRODUCTION, made, RIVAL).next_free_slot.start == NOW + hours(free_from)


def test_a_bulk_change_is_a_rival_and_a_missing_release_has_no_application():
    lost = change("lost", release_name="gone", **SCHEDULED)
    deps = holding(RELEASE, lost, bulk_change(**SCHEDULED), activity("patch"), change("unscheduled"))
    changes, applications = gather.scheduled_changes(deps, "payments")
    assert {each.metadata.name for each in changes} == {"lost", "bulk", "patch"}
    assert applications == {"payments-2.4.0": "payments"}


def train(start, end):
    return TrainWindow("2026.12", NOW + hours(start), NOW + hours(end), "UTC", None)


OF_CARDS = freeze(applications=["cards"])
CLOSING = calendar(criticalDates=[{"name": "close", "date": "2026-12-03", "freeze": {"before": "1d"}}])
CARDS = with_spec(OLD, application="cards")


@pytest.mark.parametrize(
    ("made", "objects", "window", "is_frozen"),
    [
        pytest.param(change(**SCHEDULED), [freeze()], None, True, id="in its schedule"),
        pytest.param(change(schedule=during(200, 201)), [freeze()], train(1, 3), False, id="its schedule counts"),
        pytest.param(change(), [freeze()], train(1, 3), True, id="in the time of its train"),
        pytest.param(change(), [freeze()], train(1, 200), True, id="at the start of that time"),
        pytest.param(change(), [freeze(start="2026-12-03T00:00:00")], train(1, 200), True, id="later in that time"),
        pytest.param(change(), [freeze()], train(1, 1), False, id="the trains have no time in common"),
        pytest.param(change(), [freeze()], None, False, id="no time"),
        pytest.param(change(schedule=during(1, 200)), [FOLLOWS, CLOSING], None, True, id="a critical date in it"),
        pytest.param(change(**SCHEDULED), [OF_CARDS, CARDS], None, False, id="another application"),
        pytest.param(activity(applications=["cards"]), [OF_CARDS], None, True, id="an activity for that one"),
        pytest.param(activity(applications=["payments"]), [OF_CARDS, CARDS], None, False, id="for another one"),
        pytest.param(activity(), [OF_CARDS, CARDS], None, True, id="an activity for all"),
        pytest.param(emergency(**SCHEDULED), [freeze(exempt={"changeTypes": ["Emergency"]})], None, False, id="exempt"),
    ],
)
def test_approvers_see_the_freezes_that_will_hold_a_change(made, objects, window, is_frozen):
    subject = None if made.spec.activity else RELEASE
    assert bool(surroundings(made, lenient(), *objects, subject=subject, train=window).freezes) == is_frozen


def test_an_activity_in_an_empty_stack_is_frozen_too():
    deps = holding(PRODUCTION, freeze())
    assert gather._with_surroundings(deps, activity(), None, effective_of(deps), None).status.freezes


@pytest.mark.parametrize(
    ("given", "is_kept"), [(SCHEDULED | USED, True), (USED, True), (SCHEDULED, False), ({}, False)]
)
def test_the_freezes_of_a_used_change_stay_as_they_were(given, is_kept):
    freezes = surroundings(change(**SCHEDULED), PRODUCTION, freeze()).freezes
    assert isinstance(freezes[0], FreezeInSchedule)
    assert surroundings(with_status(change(**given), freezes=freezes), PRODUCTION).freezes == (
        freezes if is_kept else ()
    )
