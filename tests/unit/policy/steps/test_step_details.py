"""Next steps and their deadlines, in situations that the stories in tests/tables/transcripts do not reach."""

from dataclasses import dataclass, replace

import pytest

from lockflight.api import reasons
from lockflight.api.ballots import MissingStatement
from lockflight.api.changerequest import ChangePhase
from lockflight.api.common import condition
from lockflight.api.environment_rules import Debt
from lockflight.api.next_steps import StepAction, StepObject
from lockflight.api.promotion import Action, GateStatus, Outcome, Phase
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.common.steps import step
from lockflight.policy.common.verdicts import waiting
from lockflight.policy.gates import soak
from lockflight.policy.releases.routes.automatic import ReleaseInStack
from lockflight.policy.rules.effective import merge_baseline
from lockflight.policy.steps.closed_gates import at_its_time
from lockflight.policy.steps.deadlines import deadlines_of
from lockflight.policy.steps.destinations import destinations_of
from lockflight.policy.steps.due_dates import DueDates
from lockflight.policy.steps.entering import raise_step, steps_to_enter
from lockflight.policy.steps.walk import next_steps, step_to_make_up
from tests.unit.policy.builders import (
    FIVE,
    NOW,
    ROOT,
    STACK,
    calendar,
    change,
    deployment_record,
    emergency,
    environment,
    freeze,
    hours,
    promotion,
    release,
    use,
    world,
)
from tests.unit.policy.tables.cases import ROBOT, STOP, effective, stack, with_status


@dataclass
class Objects:
    """A stack with one release."""

    subject: object
    changes: tuple = ()
    promotions: tuple = ()
    stages: tuple = FIVE
    root, persons = ROOT, BUILT_IN

    def find(self, name):
        everything = (self.subject, *self.changes, *self.promotions, *self.stages)
        return next((each for each in everything if (each.kind, each.metadata.name) == (name.kind, name.name)), None)

    def environments(self, _stack=""):
        return {each.metadata.name: merge_baseline(each, None, self.stages) for each in self.stages}

    def calendar(self, _stack, _environment):
        return None

    def freezes(self, _stack):
        return ()

    def siblings(self, _release):
        return (self.subject,)

    def in_stack(self, _release=None):
        return ReleaseInStack(self.subject, self.environments(), self.promotions, self.changes)

    def open_rollbacks(self, stack, environment):
        return ()

    def planned(self, _release, name, action=Action.DEPLOY):
        given = {"release": self.subject, "changes": self.changes, "upstream_promotions": self.promotions}
        asked = promotion(to=name, release_name=self.subject.metadata.name, action=action)
        target = next((each for each in self.stages if each.metadata.name == name), None)
        return target and world(stack_environments=self.stages, environment=target, promotion=asked, **given)

    def entering(self, action=Action.DEPLOY):
        inputs = self.planned(self.subject, "production", action)
        return list(steps_to_enter(inputs, self.in_stack(), "production", NOW))


def during(start, end):
    """A schedule, in hours from NOW."""
    return {"start": NOW + hours(start), "end": NOW + hours(end)}


@pytest.mark.parametrize(("verified_at", "expected"), [(None, ["production"]), (NOW, [])])
def test_a_release_is_headed_for_production_until_it_is_verified_there(verified_at, expected):
    deployed = release(passed=[deployment_record("production", verified_at=verified_at)])
    assert destinations_of(Objects(deployed).in_stack()) == expected


def test_the_deadline_is_the_start_of_a_schedule_and_after_that_shortly_before_its_end():
    ahead, begun = (deadlines_of(None, [change(schedule=during(at, 8))], effective(), None, NOW) for at in (2, -2))
    assert ahead.start == NOW + hours(2)
    assert NOW < begun.start < NOW + hours(8)


def test_the_deadlines_are_those_of_the_production_that_the_change_names():
    scheduled = change(environments=["second"], schedule=during(2, 8))
    objects = Objects(release(), (scheduled,), stages=stack(environment("second")))
    approve = step(StepAction.APPROVE, "cab", "approve it", scheduled)
    assert DueDates(objects, NOW).dated(approve, objects.subject).by == NOW + hours(2)


@pytest.mark.parametrize("action", [StepAction.RATIFY, StepAction.REVIEW])
def test_what_comes_after_a_deployment_is_not_due_at_its_start(action):
    scheduled = change(schedule=during(2, 8))
    objects = Objects(release(), (scheduled,))
    assert DueDates(objects, NOW).dated(step(action, "cab", "decide", scheduled), objects.subject).by is None


@pytest.mark.parametrize(("used_by", "expected"), [("uid-last", StepAction.END), ("uid-earlier", StepAction.PROMOTE)])
def test_only_the_change_that_was_rejected_on_the_way_is_to_be_canceled(used_by, expected):
    result = condition(reasons.SUCCEEDED, False, reasons.CHANGE_REJECTED, "rejected", generation=1, now=NOW)
    last = with_status(promotion("last", phase=Phase.REJECTED), conditions=(result,))
    (found,) = Objects(release(), (change(used_by=[use(used_by)]),), (last,)).entering()
    assert found.action is expected


@pytest.mark.parametrize("is_automatic", [True, False])
def test_a_rollback_that_the_hold_of_its_release_stops_begins_with_that_hold(is_automatic):
    held = release(hold=STOP, passed=[deployment_record("production")])
    objects = Objects(held, (change(),), stages=stack(environment(routes={"automatic": is_automatic})))
    assert [each.action for each in objects.entering(Action.ROLLBACK)] == [StepAction.UNHOLD, StepAction.PROMOTE]


def test_an_ended_promotion_without_a_result_can_be_repeated():
    (found,) = Objects(release(), (change(),), (promotion(phase=Phase.ABORTED),)).entering()
    assert (found.action, found.why) == (StepAction.PROMOTE, "promotion payments-2.4.0-production ended Aborted")


@pytest.mark.parametrize(
    ("subject", "action", "is_warned"),
    [
        (release(), "Deploy", True),
        (release(), "Rollback", False),
        (release(type="Hotfix", basedOn={"name": "payments-2.3.1"}), "Deploy", False),
    ],
    ids=["a candidate", "a rollback", "a hotfix"],
)
def test_only_what_takes_a_train_is_told_to_expect_a_later_one(subject, action, is_warned):
    slow = calendar(cab={"minLeadTime": {"Normal": "60d"}})
    s = world(release=subject, promotion=promotion(action=action), calendar=slow, changes=())
    assert ("expect a later one" in raise_step(s, "production", (), NOW).what) == is_warned


@pytest.mark.parametrize(
    ("reason", "expected"), [(reasons.UNHEALTHY_UPSTREAM, False), (reasons.SOAK_NOT_MEASURED, True)]
)
def test_nobody_is_told_to_wait_for_a_soak_time_that_has_failed(monkeypatch, reason, expected):
    gate = replace(soak.GATE, evaluate=lambda *_: waiting(reason, "see uat"))
    monkeypatch.setattr("lockflight.policy.steps.debts.GATES", {gate.name: gate})
    owing, debt = emergency(), Debt(gate=reasons.SOAK, environment="production", since=NOW, due_by=NOW + hours(48))
    assert (step_to_make_up(debt, owing, Objects(release(), (owing,)), NOW) is not None) == expected


@pytest.mark.parametrize(
    ("spec", "is_asked"),
    [({}, False), ({"type": "Hotfix", "basedOn": {"name": "payments-2.3.1"}}, True)],
    ids=["a build", "a fix"],
)
def test_only_a_fix_is_still_wanted_if_it_has_lost_its_change_before_it_got_anywhere(spec, is_asked):
    objects = Objects(
        release("2.3.2", passed=(), **spec), (change(release_name="payments-2.3.2", phase=ChangePhase.CANCELED),)
    )
    assert bool(next_steps(objects.subject, objects, NOW)) == is_asked


def test_a_held_release_is_not_ahead_of_its_open_promotions():
    testing = promotion("again", to="system-test", phase=Phase.DEPLOYING)
    objects = Objects(release(hold=STOP), (change(),), (testing,), stack(environment(routes={"automatic": True})))
    found = next_steps(objects.subject, objects, NOW)
    assert found[0].action is StepAction.UNHOLD
    assert [each.later for each in found if each.object.name == "again"] == [None]


@pytest.mark.parametrize(("not_passed", "is_shown"), [(None, True), (("uat",), False)])
def test_a_promotion_only_shows_what_a_change_ahead_of_it_needs_now(not_passed, is_shown):
    no_plan = condition("Approved", False, reasons.NO_PLAN, "no such Secret", generation=1, now=NOW)
    unplanned = with_status(
        change(approvals=(), phase=ChangePhase.ASSESS), conditions=(no_plan,), not_passed=not_passed
    )
    testing = promotion(to="uat", phase=Phase.DEPLOYING)
    found = next_steps(testing, Objects(release(passed=()), (unplanned,), (testing,)), NOW)
    assert any(each.action is StepAction.REPAIR for each in found) == is_shown


def test_a_release_that_waits_for_an_emergency_is_told_of_its_review_and_not_of_its_owed_tests():
    tests = Debt(gate=reasons.ORDER, environment="production", upstream="local", since=NOW, due_by=NOW)
    owing = with_status(emergency(phase=ChangePhase.REVIEW, used_by=[use("u", finished=True)]), debts=[tests])
    blocker = StepObject(kind="ChangeRequest", namespace=STACK, name=owing.metadata.name)
    gate = GateStatus(
        name=reasons.REVIEW_DEBT,
        outcome=Outcome.WAITING,
        reason="Overdue",
        blockers=(blocker,),
        behind_blockers=True,
        steps=(step(StepAction.REVIEW, "cab", "review it", owing),),
    )
    objects = Objects(release(passed=()), (owing,))
    assert [each.action for each in next_steps(owing, objects, NOW)] == [StepAction.REVIEW, StepAction.UNDER_WAY]
    found = next_steps(with_status(promotion(changeRequestRef={"name": "own"}), gates=(gate,)), objects, NOW)
    assert [each.action for each in found] == [StepAction.REVIEW]


def closed(name, *steps, **given):
    return GateStatus(name=name, outcome=Outcome.WAITING, reason="Closed", steps=steps, **given)


def closed_until(name, count):
    return closed(name, step(StepAction.WAIT, None, "its time", promotion(), at=NOW + hours(count)))


@pytest.mark.parametrize(
    ("waits", "needs_people", "start", "is_told"),
    [
        ((2, 24), False, None, True),
        ((2, 3), False, None, False),
        ((2, 24), True, 25, True),
        ((2, 24), True, 24, False),
        ((2, 24), True, None, False),
    ],
)
def test_a_coming_freeze_is_told_if_only_time_is_missing_or_it_delays_the_start(waits, needs_people, start, is_told):
    gates = [closed_until(reasons.SOAK, waits[0]), closed_until(reasons.CADENCE, waits[1])]
    gates += [closed(reasons.CHANGE_CONTROL, step(StepAction.APPROVE, "cab", "approve it", change()))] * needs_people
    s = world(freezes=(freeze(start="2026-12-02T00:00:00"),))
    found = at_its_time(gates, start and NOW + hours(start), lambda: s, NOW)
    assert [each.name for each in found if each not in gates] == [reasons.FREEZE] * is_told


OWED_SOAK = Debt(gate=reasons.SOAK, environment="production", since=NOW, due_by=NOW + hours(48))


def test_no_step_makes_up_the_soak_time_of_a_deleted_environment():
    objects = Objects(release(), (emergency(),), stages=FIVE[:-1])
    assert step_to_make_up(OWED_SOAK, emergency(), objects, NOW) is None


def test_a_soak_time_that_was_made_up_in_one_of_two_environments_needs_nothing_in_the_other():
    either = environment(soak="10h", promotesFrom=["uat", "second"], require="Any")
    objects = Objects(release(), (emergency(),), stages=stack(either, environment("second", "UAT")))
    found = step_to_make_up(OWED_SOAK, emergency(), objects, NOW)
    assert (found.action, found.object.name) == (StepAction.UNDER_WAY, "chg-77")


@pytest.mark.parametrize(("is_automatic", "expected"), [(True, []), (False, [StepAction.PROMOTE])])
def test_nobody_is_told_to_promote_what_follows_its_change_once_that_is_submitted(is_automatic, expected):
    missing = MissingStatement(field="status.submissions", message="a person has to submit it")
    unsubmitted = with_status(change(creator=ROBOT, approvals=()), missing_statements=(missing,))
    objects = Objects(release(), (unsubmitted,), stages=stack(environment(routes={"automatic": is_automatic})))
    assert [each.action for each in objects.entering()] == expected


def test_an_emergency_has_no_steps_of_a_promotion_to_another_production():
    asked = promotion("elsewhere", to="second")
    repair = step(StepAction.REPAIR, "platform team", "create the Secret", asked)
    elsewhere = with_status(asked, gates=(closed(reasons.BINDING, repair),))
    objects = Objects(release(), (emergency(),), (elsewhere,), stack(environment("second")))
    assert "elsewhere" in [each.object.name for each in next_steps(objects.subject, objects, NOW)]
    assert "elsewhere" not in [each.object.name for each in next_steps(emergency(), objects, NOW)]


def test_of_two_promotions_that_wait_for_each_other_one_names_what_the_other_needs_besides():
    def behind(name):
        blocker = StepObject(kind="Promotion", namespace=STACK, name=name)
        return closed(reasons.REQUIRES, blockers=(blocker,), behind_blockers=True)

    repair = closed(reasons.BINDING, step(StepAction.REPAIR, "platform team", "create the Secret", promotion("second")))
    first = with_status(promotion("first"), gates=(behind("second"),))
    second = with_status(promotion("second"), gates=(behind("first"), repair))
    found = next_steps(first, Objects(release(), (), (first, second)), NOW)
    assert [each.what for each in found] == ["create the Secret"]
