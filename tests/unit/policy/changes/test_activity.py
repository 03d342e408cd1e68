"""Changes for an activity: their plan digest, risk, and life cycle."""

import itertools
from typing import Any

import pytest

from lockflight.api.changerequest import ChangePhase, ChangePlan, ChangeRequest
from lockflight.api.common import RiskLevel, RoleCount, Tier
from lockflight.policy.approvals.decisions import change_approvals
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.approvals.rights import ASSUMED_RIGHTS
from lockflight.policy.changes import activities
from lockflight.policy.changes.lifecycle import Circumstances, change_state, reachable_phases
from lockflight.policy.changes.schedule_conflicts import schedule_conflicts
from lockflight.policy.common.request import Request
from lockflight.policy.common.verdicts import Verdict, passed, waiting
from lockflight.policy.rules.effective import merge_baseline
from tests.unit.policy.builders import (
    FIVE,
    NOW,
    TWO_OF_CAB,
    approval,
    asking,
    change,
    environment,
    hours,
    promotion,
    reviewed,
)

PRODUCTION = merge_baseline(environment(), None, FIVE)
EXERCISE = {"kind": "DRExercise", "description": "Fail over and back.", "duration": "2h"}
P = ChangePhase


def exercise(name: str = "chg-1", *, start: float = -1, end: float = 3, **spec: Any) -> ChangeRequest:
    """An activity; times in hours from now."""
    given = {
        "activity": EXERCISE,
        "schedule": {"start": NOW + hours(start), "end": NOW + hours(end)},
        "rollbackPlan": {"strategy": "Manual", "steps": ["fail back"]},
        **spec,
    }
    return change(name, release_name="none", releaseRef=None, **given)


def plan(made: ChangeRequest, **rules: object) -> ChangePlan:
    assert made.spec.activity is not None
    return activities.activity_plan(made, made.spec.activity, PRODUCTION, rules)


@pytest.mark.parametrize(
    "other",
    [
        {"activity": EXERCISE | {"description": "Fail over and stay."}},
        {"activity": EXERCISE | {"kind": "Infrastructure"}},
        {"activity": EXERCISE | {"duration": "3h"}},
        {"activity": EXERCISE | {"applications": ["ledger"]}},
        {"end": 4},
        {"rollbackPlan": {"strategy": "Manual", "steps": ["hope"]}},
    ],
    ids=str,
)
def test_any_difference_in_the_work_changes_the_plan(other: dict[str, Any]) -> None:
    assert plan(exercise(**other)).digest != plan(exercise()).digest


def test_the_plan_includes_the_rules_but_not_the_title() -> None:
    assert plan(exercise(), soak="1h").digest != plan(exercise()).digest
    assert plan(exercise(title="Another")).digest == plan(exercise()).digest


@pytest.mark.parametrize("tier", Tier, ids=str)
def test_the_risk_in_production_is_at_least_medium(tier: Tier) -> None:
    assert activities.activity_risk(tier).level is (RiskLevel.MEDIUM if tier is Tier.PRODUCTION else RiskLevel.LOW)


def test_an_activity_without_applications_affects_the_whole_stack() -> None:
    made = exercise()
    assert made.spec.activity is not None
    around = asking(Request.of(promotion()))
    found = activities.activity_inputs(made, made.spec.activity, around, ["payments", "ledger", "payments"])
    assert [s.release.spec.application for s in found if s.release] == ["ledger", "payments"]
    named = exercise(activity=EXERCISE | {"applications": ["fx"]})
    assert named.spec.activity is not None
    (only,) = activities.activity_inputs(named, named.spec.activity, around, ["payments"])
    assert only.release is not None
    assert only.release.spec.application == "fx"
    assert only.objects.changes == (named,)


@pytest.mark.parametrize(
    ("verdict", "phase"), [(passed(), P.IMPLEMENT), (waiting("Frozen", "a freeze"), P.SCHEDULED)], ids=["open", "shut"]
)
def test_an_activity_begins_when_it_is_authorized(verdict: Verdict, phase: ChangePhase) -> None:
    made = exercise()
    assert activities.mark_activity_begun(made, made.status, verdict).phase is phase
    release = change()
    assert activities.mark_activity_begun(release, release.status, verdict).phase is P.SCHEDULED


def lived(before: ChangePhase, made: ChangeRequest) -> ChangePhase:
    """The phase after one look at a change that was in ``before``."""
    made = made.model_copy(update={"status": made.status.model_copy(update={"phase": before})})
    digest, cab = made.status.plan_digest, (RoleCount(role="cab", count=2),)
    found = change_approvals(made, cab, (), release=None, plan_digest=digest).count(ASSUMED_RIGHTS, NOW)
    facts = Circumstances(
        count=found,
        release=None,
        promotions=(),
        problems=(),
        now=NOW,
        pattern=None,
        emergency=None,
        production=False,
        zone_name=None,
        persons=BUILT_IN,
        reversals=(),
        replaced=None,
    )
    return change_state(made, facts).phase


def test_an_activity_never_takes_an_illegal_transition() -> None:
    words = ((), TWO_OF_CAB, (approval("alice@example", decision="Rejected"),))
    for before, span, given, cancel, hold, review in itertools.product(
        P, ((1, 2), (-1, 1), (-2, -1)), words, (False, True), (False, True), (False, True)
    ):
        made = exercise(
            start=span[0],
            end=span[1],
            approvals=given,
            cancel={"reason": "no"} if cancel else None,
            hold={"reason": "wait"} if hold else None,
            review=[reviewed()] if review else (),
        )
        after = lived(before, made)
        assert after in reachable_phases(before)
        if before is P.IMPLEMENT:
            assert after in (P.IMPLEMENT, P.REVIEW, P.CLOSED)
            assert (after is P.IMPLEMENT) == (span != (-2, -1) and not cancel)
        if before not in (P.IMPLEMENT, P.REVIEW):
            # Only the condition Authorized begins it.
            assert after not in (P.IMPLEMENT, P.REVIEW, P.CLOSED) or before is after


APPS = {"payments-2.4.0": "payments", "ledger-1.0.0": "ledger"}


@pytest.mark.parametrize(
    ("applications", "others"),
    [([], ["one", "two"]), (["ledger"], ["two"]), (["fx"], [])],
    ids=["all", "ledger", "another"],
)
def test_an_activity_conflicts_with_changes_of_the_same_applications(
    applications: list[str], others: list[str]
) -> None:
    schedule = {"start": NOW, "end": NOW + hours(1)}
    one, two = change("one", schedule=schedule), change("two", release_name="ledger-1.0.0", schedule=schedule)
    mine = exercise(activity=EXERCISE | {"applications": applications})
    assert [row.change for row in schedule_conflicts(mine, [one, two, mine], APPS)] == others
    assert ["chg-1" in [row.change for row in schedule_conflicts(o, [one, two, mine], APPS)] for o in (one, two)] == [
        "one" in others,
        "two" in others,
    ]


def test_an_activity_has_no_risk_without_change_control() -> None:
    made = exercise()
    assert made.spec.activity is not None
    uat = activities.activity_plan(made, made.spec.activity, merge_baseline(FIVE[3], None, FIVE), {})
    assert uat.risk is None
    assert plan(made).risk is not None
