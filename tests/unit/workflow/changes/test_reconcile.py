"""Writing the status of a change, and recording that a promotion uses it."""

from datetime import timedelta

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangePhase
from lockflight.api.common import condition
from lockflight.api.environment_rules import Debt
from lockflight.api.promotion import Phase
from lockflight.policy.gates.in_advance.change_decision import ChangeDecision
from lockflight.ports.errors import ConflictError, UnreachableError
from lockflight.ports.operator import Severity
from lockflight.workflow.calendar.train import train_of
from lockflight.workflow.changes import bulk
from lockflight.workflow.changes.reconcile import change_is_finished, reconcile, record_use, write_change
from lockflight.workflow.runtime.keys import key_of
from tests.unit.policy.builders import NOW, PLAN_DIGEST, calendar, change, environment, freeze, promotion, use
from tests.unit.policy.tables.cases import SECOND, ago, approved, watch, wave, with_status
from tests.unit.workflow.changes.objects import (
    FOLLOWS,
    MINUTE,
    PRODUCTION,
    RELEASE,
    actions,
    bulk_change,
    edited,
    holding,
    put,
    record,
    stored,
)

SOON = NOW + 2 * SECOND


@pytest.mark.parametrize("phase", [None, *ChangePhase])
def test_only_an_expired_change_continues_after_an_edit(phase):
    has_ended = phase in ("Closed", "Rejected", "Expired", "Canceled")
    assert change_is_finished(change(phase=phase)) is has_ended
    assert change_is_finished(edited(change(phase=phase))) is (has_ended and phase != "Expired")


@pytest.mark.parametrize(("run", "make"), [(reconcile, change), (bulk.reconcile, bulk_change)])
@pytest.mark.parametrize(("began", "is_recorded"), [(ago(72), True), (NOW, False)])
async def test_a_finished_change_is_only_put_on_record_unless_it_is_older_than_the_trail(run, make, began, is_recorded):
    made = make(phase=ChangePhase.CLOSED)
    deps = holding(PRODUCTION, RELEASE, made, now=began)
    await record(deps, AuditAction.APPLIED, promotion(), stack=made.metadata.namespace)
    assert await run(deps, stored(deps, made)) is None
    assert (AuditAction.FINISHED in actions(deps)) == is_recorded
    assert stored(deps, made).status == made.status


@pytest.mark.parametrize(
    ("phase", "seconds_ago", "waits"),
    [
        pytest.param(Phase.DEPLOYING, (30, 3), 7, id="deploying"),
        pytest.param(Phase.DEPLOYING, (10,), None, id="for ten seconds"),
        pytest.param(Phase.SUCCEEDED, (3,), None, id="ended"),
        pytest.param(None, (3,), None, id="not started"),
    ],
)
async def test_a_change_is_left_alone_for_ten_seconds_while_its_promotion_deploys(phase, seconds_ago, waits):
    made = change(used_by=[use("uid-1", at=NOW - each * SECOND) for each in seconds_ago])
    deps = holding(PRODUCTION, RELEASE, made, with_status(promotion("1", phase=phase), change="chg-1042"))
    retry_at = await reconcile(deps, stored(deps, made))
    assert bool(deps.hub.writes) == (waits is None)
    assert waits is None or retry_at == NOW + waits * SECOND


async def test_a_promotion_that_is_about_to_use_the_change_writes_first():
    deps = holding(PRODUCTION, RELEASE)
    made = put(deps, change())
    async with deps.change_writers.exclusive(key_of(made), "uid-of-the-promotion"):
        assert await reconcile(deps, made) == SOON
        assert not deps.hub.requests
        assert await write_change(deps, made, ChangeDecision(made.status, None)) == SOON
    assert not deps.hub.writes


async def test_neither_a_decision_nor_a_use_is_written_over_a_withdrawal():
    deps = holding(PRODUCTION, RELEASE)
    read = put(deps, change())
    put(deps, with_status(read, approvals=()))
    with pytest.raises(ConflictError):
        await write_change(deps, read, ChangeDecision(read.status, None))
    with pytest.raises(ConflictError):
        await record_use(deps, read, promotion(), PLAN_DIGEST)
    assert not deps.hub.records()


@pytest.mark.parametrize(
    ("before", "after", "phase", "severities"),
    [
        pytest.param(None, True, ChangePhase.SCHEDULED, [Severity.NORMAL], id="first"),
        pytest.param(False, True, None, [Severity.NORMAL], id="approved"),
        pytest.param(True, False, ChangePhase.REJECTED, [Severity.WARNING], id="rejected"),
        pytest.param(True, True, ChangePhase.SCHEDULED, [], id="as before"),
        pytest.param(None, None, ChangePhase.NEW, [], id="no condition"),
    ],
)
async def test_a_decision_is_recorded_and_announced_once(before, after, phase, severities):
    deps = holding(RELEASE)
    made = put(deps, change() if before is None else approved(change(), before))
    conditions = () if after is None else (condition("Approved", after, "Counted", "", generation=1, now=NOW),)
    await write_change(deps, made, ChangeDecision(made.status.with_fields(conditions=conditions, phase=phase), None))
    assert [each.severity for each in deps.events.events] == severities
    assert stored(deps, made).status.phase == phase
    assert AuditAction.APPROVED in actions(deps)


@pytest.mark.parametrize(
    ("lacks_plan", "phase", "retry_in", "comes_back"),
    [
        pytest.param(False, ChangePhase.SCHEDULED, None, None, id="nothing to wait for"),
        pytest.param(True, ChangePhase.ASSESS, None, "to plan", id="no plan"),
        pytest.param(True, ChangePhase.ASSESS, timedelta(days=1), "to plan", id="before the next deadline"),
        pytest.param(True, ChangePhase.ASSESS, SECOND, "as decided", id="the deadline is earlier"),
        pytest.param(True, ChangePhase.CANCELED, None, None, id="finished"),
    ],
)
async def test_a_missing_plan_is_tried_again_without_an_event(lacks_plan, phase, retry_in, comes_back):
    deps = holding(RELEASE)
    made, retry_at = put(deps, change()), retry_in and NOW + retry_in
    decision = ChangeDecision(made.status.with_fields(phase=phase), retry_at, lacks_plan=lacks_plan)
    expected = {None: None, "to plan": NOW + deps.options.plan_retry, "as decided": retry_at}
    assert await write_change(deps, made, decision) == expected[comes_back]


async def test_a_history_that_could_not_be_read_is_tried_again():
    deps = holding(RELEASE)
    made = put(deps, change())
    deps.hub.problems.append(UnreachableError("x" * 600))
    assert await write_change(deps, made, ChangeDecision(made.status, None)) == NOW + deps.options.plan_retry
    assert len(stored(deps, made).status.history.incomplete) == 512


async def used(made, by, *objects, **given):
    deps = holding(RELEASE, *objects)
    return (await record_use(deps, put(deps, made), by, PLAN_DIGEST, **given)).status


async def test_a_use_records_what_it_relied_on():
    debt = Debt(gate="Soak", since=NOW, due_by=NOW)
    made = with_status(change(used_by=[use("uid-earlier")]), observed=())
    status = await used(made, promotion("1"), freezes=(freeze(),), owes=(debt,), approvals=(0, 1))
    facts = {"freezes": ("lockflight-system/year-end",), "approvals": (0, 1)}
    assert status.used_by == (use("uid-earlier"), use("uid-1", at=NOW).with_fields(**facts))
    assert (status.debts, status.in_use, len(status.observed)) == ((debt,), True, 2)


@pytest.mark.parametrize(
    ("made", "action", "environment_name", "is_rollback"),
    [
        pytest.param(change(), "Deploy", "production", None, id="deployment"),
        pytest.param(change(), "Rollback", "production", True, id="rollback"),
        pytest.param(change(), "Remove", "production", True, id="uninstall as the way back"),
        pytest.param(change(action="Remove"), "Remove", "production", None, id="removal"),
        pytest.param(change(action="Remove"), "Rollback", "production", True, id="the way back of a removal"),
        pytest.param(bulk_change(), "Deploy", "payments/production", None, id="bulk"),
    ],
)
async def test_a_use_says_whether_it_takes_the_change_back(made, action, environment_name, is_rollback):
    (recorded,) = (await used(made, promotion(action=action))).used_by
    assert (recorded.environment, recorded.rollback) == (environment_name, is_rollback)


async def test_a_use_counts_the_reviews_that_came_before_it():
    review = {"role": "cab", "outcome": "Successful", "summary": "so", "by": "carla", "generation": 1}
    made = change().dump()
    made["status"]["review"] = [review]
    assert (await used(made, promotion())).used_by[0].earlier_reviews == 1


FIRST = use("uid-1").with_fields(freezes=("payments/first",), approvals=(2,))
WAVES = {"waves": (wave("eu", "Deployed"), wave("us"))}


@pytest.mark.parametrize(
    ("before", "status", "approvals", "expected"),
    [
        pytest.param(FIRST, {}, (0,), ((), (0,), None), id="a repeated start replaces the use"),
        pytest.param(FIRST, WAVES, (0,), (FIRST.freezes, (0, 2), None), id="the next cluster adds to it"),
        pytest.param(FIRST, WAVES, None, (FIRST.freezes, (2,), None), id="without approvals"),
        pytest.param(use("uid-1"), WAVES, (0,), ((), (0,), None), id="without earlier ones"),
        pytest.param(FIRST.with_fields(unwatched=True), WAVES, (2,), (FIRST.freezes, (2,), True), id="was unwatched"),
        pytest.param(FIRST, WAVES | {"watch": watch("Inconclusive")}, (2,), (FIRST.freezes, (2,), True), id="blind"),
    ],
)
async def test_a_promotion_has_one_use_for_all_clusters(before, status, approvals, expected):
    other = use("uid-other").with_fields(freezes=("payments/other",), approvals=(5,))
    made = change(used_by=[other, before])
    kept, recorded = (await used(made, with_status(promotion("1"), **status), approvals=approvals)).used_by
    assert (kept, (recorded.freezes, recorded.approvals, recorded.unwatched)) == (other, expected)


ON_TRAINS = environment(
    promotesFrom=[],
    calendarRef={"name": "four-weekly"},
    changeControl={"normal": {"approvals": [{"role": "cab", "count": 2}], "validForTrain": True}},
)


@pytest.mark.parametrize(
    ("action", "late", "has_end"),
    [("Deploy", timedelta(), True), ("Deploy", -MINUTE, False), ("Rollback", MINUTE, False), ("Remove", MINUTE, False)],
)
async def test_a_deployment_with_its_train_records_when_that_train_ends(action, late, has_end):
    deps = holding(ON_TRAINS, calendar(), RELEASE)
    made = put(deps, change())
    window = train_of(deps, made)
    deps.clock.move_to(window.start + late)
    (recorded,) = (await record_use(deps, made, promotion(action=action), PLAN_DIGEST)).status.used_by
    assert recorded.train_end == (window.end if has_end else None)


async def test_a_train_that_does_not_keep_approvals_is_not_recorded():
    deps = holding(FOLLOWS, calendar(), RELEASE)
    made = put(deps, change())
    deps.clock.move_to(train_of(deps, made).start)
    assert (await record_use(deps, made, promotion(), PLAN_DIGEST)).status.used_by[0].train_end is None


async def test_a_change_without_a_history_is_written_too():
    deps = holding()
    made = put(deps, bulk_change(namespace="payments"))
    assert await write_change(deps, made, ChangeDecision(made.status, None)) is None
