"""Gates ChangeControl, Risk, StandardPattern, and ReviewDebt: which change permits a promotion."""

from dataclasses import replace

import pytest

from lockflight.api import reasons
from lockflight.api.ballots import MissingStatement
from lockflight.api.changerequest import ChangePhase, ChangePlan
from lockflight.api.common import RiskLevel
from lockflight.api.environment_rules import Debt
from lockflight.api.promotion import Outcome, Phase
from lockflight.policy.common.digests import change_base, change_digest
from lockflight.policy.plans.model import PlannedCanary, PlanProblem
from tests.unit.policy.builders import (
    FIVE,
    NOW,
    PLAN_DIGEST,
    approval,
    calendar,
    change,
    digest,
    emergency,
    environment,
    hours,
    lenient,
    part,
    planned,
    promotion,
    revision,
    use,
    world,
)
from tests.unit.policy.catalog import CONTROL, PRODUCTION
from tests.unit.policy.tables.cases import (
    NORMAL,
    ROBOT,
    STOP,
    ago,
    approved,
    controlled,
    judge,
    seen_at,
    with_metadata,
    with_status,
)

ALICE, BOB = approval("alice@example"), approval("bob@example")
UNKNOWN = PlanProblem("HelmStorageUnreadable", "no answer")
ROLLBACK, REMOVAL = {"promotion": promotion(action="Rollback")}, {"promotion": promotion(action="Remove")}
STANDARD = {"type": "Standard", "standardChangeRef": {"name": "patch"}}


def verdict_on(made, gate=reasons.CHANGE_CONTROL, **given):
    return judge(gate, world(changes=(made,), **given))


def edited(made):
    return with_status(made, observed_generation=0)


@pytest.mark.parametrize(
    ("made", "given", "reason"),
    [
        (change(), {}, reasons.PASSED),
        (change(release_name="payments-2.5.0"), {}, "ChangeForAnotherRelease"),
        (change(action="Remove"), {}, "ChangeForAnotherAction"),
        (change(), REMOVAL, "ChangeForAnotherAction"),
        (change(action="Remove"), REMOVAL, reasons.PASSED),
        (change(), ROLLBACK, reasons.PASSED),
        (change(environments=["uat"]), {}, "ChangeForOtherEnvironments"),
        (change(**STANDARD), {}, reasons.CHANGE_TYPE_NOT_ALLOWED),
        (emergency(), {}, reasons.CHANGE_TYPE_NOT_ALLOWED),
        (change(cancel=STOP), {}, "ChangeEnded"),
        (with_metadata(change(), deletion_timestamp=NOW), {}, "ChangeEnded"),
        (change(phase=ChangePhase.CLOSED), {}, "ChangeEnded"),
        (edited(change(phase=ChangePhase.CANCELED)), {}, "ChangeEnded"),
        (edited(change(phase=ChangePhase.REJECTED)), {}, reasons.CHANGE_REJECTED),
        (change(phase=ChangePhase.EXPIRED), {}, reasons.APPROVAL_EXPIRED),
        (edited(change(phase=ChangePhase.EXPIRED)), {}, reasons.PASSED),
        (change(phase=None), {}, reasons.PASSED),
        (change(creator=None), {}, reasons.CREATOR_UNKNOWN),
        (change(creator=ROBOT), {}, reasons.NOT_SUBMITTED),
        (change(), {"plan": UNKNOWN}, reasons.PLAN_MISSING),
        (change(), {"running_footprints": UNKNOWN}, reasons.PLAN_MISSING),
        (change(), {"running_footprints": UNKNOWN, **ROLLBACK}, reasons.PLAN_MISSING),
        (change(action="Remove"), {"running_footprints": UNKNOWN, **REMOVAL}, reasons.PASSED),
        (emergency(), {"running_footprints": UNKNOWN, "environment": lenient()}, reasons.PASSED),
        (change(approvals=(approval("erin@example", "ecab"),)), {"environment": lenient()}, reasons.APPROVALS_MISSING),
        (change(approvals=(ALICE,)), {}, reasons.APPROVALS_MISSING),
        (change(seen=ago(168)), {}, reasons.APPROVAL_EXPIRED),
        (change(approvals=(ALICE, BOB, approval("cat", decision="Rejected"))), {}, reasons.CHANGE_REJECTED),
        (
            with_status(change(approvals=(ALICE, approval("bob", comment="Condition: a backup"))), observed=()),
            {},
            reasons.CONDITION_UNMET,
        ),
        (change(), {"plan": planned(plan=digest("other"))}, reasons.PLAN_CHANGED),
        (change(plans={"uat": PLAN_DIGEST}), {}, reasons.PLAN_CHANGED),
        (
            with_status(change(), plans=(*change().status.plans, ChangePlan(environment="uat", digest=PLAN_DIGEST))),
            {},
            reasons.PLAN_CHANGED,
        ),
    ],
)
def test_the_change_is_for_this_promotion_alive_and_approved_for_this_plan(made, given, reason):
    assert verdict_on(made, **given).reason == reason


def test_a_rejection_of_another_plan_does_not_end_the_promotion():
    rejected = change(approvals=(approval("cat", decision="Rejected"),))
    assert verdict_on(rejected, plan=planned(plan=digest("other"))).outcome is Outcome.WAITING


@pytest.mark.parametrize(
    ("entries", "reason"),
    [
        ((), reasons.PASSED),
        ((approval("cat", decision="Rejected"),), reasons.CHANGE_REJECTED),
        ((approval("cat", comment="Condition: a backup"),), reasons.CONDITION_UNMET),
    ],
)
def test_a_standard_change_needs_no_approval_but_nobody_may_object(entries, reason):
    assert (
        verdict_on(with_status(change(**STANDARD), approvals=entries, observed=()), environment=PRODUCTION).reason
        == reason
    )


OWN = promotion().metadata.uid
UNHEALTHY = use("first").with_fields(unhealthy=True)


@pytest.mark.parametrize(
    ("uses", "action", "reason"),
    [
        ((use("first"), use("second")), "Deploy", reasons.PASSED),
        ((use("first"), use("second"), use("third")), "Deploy", "AttemptsExhausted"),
        ((use("first"), use("second"), use(OWN, finished=True)), "Deploy", reasons.PASSED),
        ((use("first"), use("second", finished=True)), "Deploy", reasons.APPROVAL_USED),
        ((use("first", finished=True, environment="uat"),), "Deploy", reasons.PASSED),
        ((UNHEALTHY, use("second")), "Deploy", reasons.APPROVAL_USED),
        ((UNHEALTHY,), "Rollback", reasons.PASSED),
        ((UNHEALTHY,), "Remove", reasons.PASSED),
    ],
)
def test_an_approval_is_used_up_by_a_success_a_failed_watch_or_its_attempts(uses, action, reason):
    made = change(used_by=uses, action="Remove" if action == "Remove" else None)
    assert verdict_on(made, promotion=promotion(action=action), environment=controlled(attempts=3)).reason == reason


def planned_as(made=None, **given):
    """The change, approved for a plan with these fields."""
    plans = (ChangePlan(environment="production", digest=PLAN_DIGEST, **given),)
    entries = tuple(each.with_fields(plan_digest=change_digest(plans)) for each in (ALICE, BOB))
    return with_status(made or change(), plans=plans, plan_digest=change_digest(plans), approvals=entries)


@pytest.mark.parametrize(
    ("approved_in", "now_in", "started", "is_open"),
    [
        (digest("a"), digest("a"), None, True),
        (digest("a"), None, None, True),
        (digest("a"), digest("b"), None, False),
        (digest("a"), digest("b"), ago(1), False),
        (None, digest("b"), None, False),
        (None, digest("b"), ago(1), True),
    ],
)
def test_approvals_are_for_one_context(approved_in, now_in, started, is_open):
    made = planned_as(context=approved_in)
    assert verdict_on(made, context=now_in, promotion=promotion(started=started)).open is is_open


RISKY = {"plan": planned(reversible=False)}
STRICTER = controlled(normal={**NORMAL, "highRisk": [{"role": "cto"}]})


@pytest.mark.parametrize(("uses", "is_open"), [((), False), ((use("first"),), True)])
def test_todays_risk_decides_who_approves_until_the_change_is_used(uses, is_open):
    assert verdict_on(change(used_by=uses), environment=STRICTER, **RISKY).open is is_open


@pytest.mark.parametrize(
    ("observed", "uses", "is_open"),
    [
        (seen_at(ago(1), ago(1), risk=RiskLevel.HIGH, base=digest("old")), (), True),
        (seen_at(ago(1), ago(1), risk=RiskLevel.LOW, base=digest("old")), (), False),
        ((), (), False),
        ((), (use("first"),), True),
    ],
)
def test_approvals_that_were_not_seen_yet_are_for_the_risk_in_the_status(observed, uses, is_open):
    made = planned_as(with_status(change(used_by=uses), observed=observed), risk=RiskLevel.LOW, base=digest("old"))
    assert verdict_on(made, **RISKY).open is is_open


def test_a_further_attempt_keeps_its_approvals_although_the_first_has_changed_what_runs():
    observed = seen_at(
        ago(3),
        ago(3),
        risk=RiskLevel.LOW,
        base=change_base([ChangePlan(environment="production", digest=PLAN_DIGEST, base=digest("old"))], {}),
    )
    made = planned_as(
        with_status(change(used_by=(use("first"),)), observed=observed), risk=RiskLevel.HIGH, base=digest("old")
    )
    assert verdict_on(made).open


BOTH = change(environments=["production", "uat"])


@pytest.mark.parametrize(
    ("made", "whole", "is_open"),
    [
        (BOTH, None, False),
        (approved(BOTH), None, True),
        (approved(BOTH, False), None, False),
        (approved(change()), change(), False),
        (change(), approved(change()), True),
        (change(), approved(change(plans={"shop/production": PLAN_DIGEST})), False),
    ],
)
def test_a_change_for_several_targets_is_approved_for_all_or_none(made, whole, is_open):
    assert verdict_on(made, bulk_change=whole).open is is_open


def test_a_hotfix_and_a_replacement_need_their_own_roles_too():
    rules = calendar(sprint=None, hotfix={"tiers": ["UAT", "Production"], "approvals": [{"role": "owner"}]})
    assert verdict_on(change(hotfix={"defect": "PAY-1"}), calendar=rules).reason == reasons.APPROVALS_MISSING
    late = change(replaces={"release": "payments-2.3.9", "train": "2026.12"})
    target = environment(routes={"replacementApprovals": [{"role": "owner"}]})
    assert verdict_on(late, environment=target).reason == reasons.APPROVALS_MISSING
    assert verdict_on(change(), environment=target, calendar=rules).open


CANARY = PlannedCanary("Rollout/payments", "Rollout/payments", hours(1), has_steps=True, has_analysis=True)
DROPS_ANALYSIS = {
    "running_footprints": (replace(part(), canaries=(CANARY,)),),
    "plan": replace(planned(), parts=(replace(part(), canaries=(replace(CANARY, has_analysis=False),)),)),
    "revisions": (revision(plan="other"),),
}
CONTROLLED_UAT = environment("uat", "UAT", changeControl=CONTROL)


@pytest.mark.parametrize(
    ("made", "given", "reason"),
    [
        (change(), {}, reasons.PASSED),
        (change(impact=None), {}, reasons.SECURITY_IMPACT_MISSING),
        (change(impact=None), {"environment": CONTROLLED_UAT}, reasons.PASSED),
        (change(risk=None), {"environment": FIVE[3]}, reasons.NOT_APPLICABLE),
        (change(risk=None), {}, reasons.ASSESSMENT_MISSING),
        (change(risk={"assessment": " "}), {}, reasons.ASSESSMENT_MISSING),
        (change(risk=None, **STANDARD), {}, reasons.NOT_APPLICABLE),
        (change(), {"plan": None}, reasons.PLAN_MISSING),
        (change(), {"running_footprints": UNKNOWN}, reasons.CANNOT_EVALUATE),
        (change(), DROPS_ANALYSIS, reasons.ANALYSIS_SKIPPED),
        (change(**STANDARD), DROPS_ANALYSIS, reasons.ANALYSIS_SKIPPED),
        (emergency(), DROPS_ANALYSIS, reasons.NOT_APPLICABLE),
        (change(), DROPS_ANALYSIS | ROLLBACK, reasons.PASSED),
        (change(), DROPS_ANALYSIS | {"revisions": (revision(),)}, reasons.PASSED),
        (change(), DROPS_ANALYSIS | {"plan": None}, reasons.PLAN_MISSING),
        (change(), DROPS_ANALYSIS | {"running_footprints": UNKNOWN}, reasons.CANNOT_EVALUATE),
    ],
)
def test_gate_risk_needs_the_statements_and_the_analyses_of_canaries(made, given, reason):
    assert verdict_on(made, reasons.RISK, **given).reason == reason


@pytest.mark.parametrize(
    ("made", "given", "reason"),
    [
        (change(**STANDARD), {}, reasons.STANDARD_CHANGE_MISSING),
        (change(**STANDARD), REMOVAL, reasons.PATTERN_EXCEEDED),
        (change(**STANDARD), ROLLBACK, reasons.STANDARD_CHANGE_MISSING),
        (change(**STANDARD), {"environment": FIVE[3]}, reasons.NOT_APPLICABLE),
        (change(), {}, reasons.NOT_APPLICABLE),
        (emergency(), {}, reasons.NOT_APPLICABLE),
    ],
)
def test_gate_standard_pattern_is_closed_without_a_pattern(made, given, reason):
    assert verdict_on(made, reasons.STANDARD_PATTERN, **{"environment": PRODUCTION, **given}).reason == reason


def owing(name, *due):
    return with_status(emergency(name), debts=tuple(Debt(gate="Review", since=ago(9), due_by=at) for at in due))


@pytest.mark.parametrize(
    ("made", "rules", "owed", "reason", "retry_at"),
    [
        (change(), lenient(bypass=[]), (owing("a"), owing("b", NOW)), "DebtOverdue", None),
        (change(), lenient(), (owing("a", ago(-2)), owing("b", ago(-3), ago(-1))), reasons.PASSED, ago(-1)),
        (emergency(), lenient(), (owing("a", NOW),), "DebtOverdue", None),
        (emergency(), environment(), (owing("a", NOW),), "DebtOverdue", None),
        (emergency(), lenient(bypass=[]), (owing("a", NOW),), reasons.NOT_APPLICABLE, None),
        (emergency("a"), lenient(), (owing("a", NOW),), reasons.PASSED, None),
    ],
)
def test_gate_review_debt_is_closed_by_overdue_debts_of_other_changes(made, rules, owed, reason, retry_at):
    verdict = verdict_on(made, reasons.REVIEW_DEBT, environment=rules, changes_with_debts=owed)
    assert (verdict.reason, verdict.retry_at) == (reason, retry_at)


def test_a_promotion_that_has_succeeded_uses_the_approval_before_the_change_shows_it():
    first = promotion("first", phase=Phase.SUCCEEDED)
    made = change(used_by=(use(first.metadata.uid),))
    assert verdict_on(made, upstream_promotions=(first,)).reason == reasons.APPROVAL_USED


def test_nobody_is_asked_to_confirm_a_condition_before_the_rollback_plan_is_corrected():
    conditional = with_status(change(approvals=(ALICE, approval("bob", comment="Condition: a backup"))), observed=())
    impossible = MissingStatement(field="spec.rollbackPlan", message="it cannot work: edit it")
    before, after = verdict_on(with_status(conditional, missing_statements=(impossible,))), verdict_on(conditional)
    assert (before.reason, [each.who for each in before.steps]) == (reasons.CONDITION_UNMET, ["requester"])
    assert before.message.endswith(f"cannot be confirmed yet: {impossible.message}")
    assert "confirm chg-1042 --role cab" in after.with_command


@pytest.mark.parametrize(
    ("given", "strategy"), [({}, "HelmRollback"), ({"revisions": ()}, "Uninstall"), ({"plan": UNKNOWN}, "")]
)
def test_the_command_for_another_change_names_the_rollback_strategy_if_the_target_was_read(given, strategy):
    (step,) = verdict_on(change(cancel=STOP), **given).steps
    assert step.command.partition(" --strategy ")[2] == strategy
