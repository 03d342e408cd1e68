"""The risk of a change: its factors, the required approvals, and when approvals become void."""

from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.api import reasons
from lockflight.api.changerequest import DeclaredRisk, Observed
from lockflight.api.common import RiskLevel, Tier
from lockflight.api.promotion import Action, Outcome, Phase
from lockflight.api.release import EarlierDeploymentRecord
from lockflight.api.replacing import ImmutableChange
from lockflight.policy.changes.review import NOT_ASSESSED, owes_security_impact, stated_security_impact
from lockflight.policy.changes.risk import (
    RiskFacts,
    compute_risk,
    declared_risk,
    failure_history,
    rollback_rehearsals,
    running_digest,
)
from lockflight.policy.common.digests import change_base
from lockflight.policy.history.history import History
from lockflight.policy.plans.comparison import ObjectChange
from lockflight.policy.plans.difference import PlanDifference, VersionChange, VersionStep
from tests.unit.policy.builders import (
    FIVE,
    NOW,
    change,
    deployment_record,
    environment,
    hours,
    planned,
    promotion,
    release,
    revision,
    use,
    verdict,
    world,
)

PATCH = PlanDifference(
    VersionChange("", "1.0.0", "1.0.1", VersionStep.PATCH), objects=(ObjectChange("Deployment", "app", "changed"),)
)
TIERS = {e.metadata.name: e.spec.tier for e in FIVE}


def facts(**given_: Any) -> RiskFacts:
    return RiskFacts(**{"tier": Tier.PRODUCTION, "delta": PATCH, **given_})


def touching(*kinds: str) -> PlanDifference:
    return replace(PATCH, objects=tuple(ObjectChange(kind, "x", "changed") for kind in kinds))


@pytest.mark.parametrize(
    ("given_", "level", "reason"),
    [
        ({}, "Low", "+1 tier Production"),
        ({}, "Low", "+1 its rollback is untested"),
        ({"failed": 1, "ended": 4}, "Medium", "+1 1 of the last 4 promotions here failed"),
        ({"failed": 3, "ended": 4}, "Medium", "+2 3 of the last 4"),
        (
            {"delta": replace(PATCH, version=VersionChange("", "1.0.0", "1.1.0", VersionStep.MINOR))},
            "Medium",
            "+1 version 1.0.0 → 1.1.0",
        ),
        (
            {"delta": replace(PATCH, version=VersionChange("", "1.0.0", "2.0.0", VersionStep.MAJOR))},
            "Medium",
            "+2 version",
        ),
        ({"delta": touching("RoleBinding")}, "Medium", "+2 access: RoleBinding x changed"),
        ({"delta": touching("PersistentVolumeClaim")}, "Medium", "+2 data: PersistentVolumeClaim x changed"),
        ({"delta": touching("Ingress")}, "Medium", "+1 network"),
        ({"delta": touching("Secret", "StatefulSet")}, "High", "+2 access"),
        ({"delta": touching(*["ConfigMap"] * 4)}, "Medium", "+1 4 objects change"),
        ({"delta": touching(*["ConfigMap"] * 11)}, "Medium", "+2 11 objects change"),
        ({"delta": replace(PATCH, first=True)}, "Medium", "+2 first deployment"),
        ({"delta": replace(touching("ServiceAccount", "Service", "Secret"), first=True)}, "Medium", "+2 first"),
        ({"delta": replace(touching("RoleBinding", "Service"), first=True)}, "High", "+2 access: RoleBinding"),
        ({"delta": replace(PATCH, replaced=("component web added",))}, "Medium", "+1 component web added"),
        ({"delta": replace(PATCH, steps=("step load, taken by others",))}, "Medium", "+2 step load, taken by others"),
        ({"delta": replace(PATCH, workloads=("Deployment miner",))}, "Medium", "+2 new workloads: Deployment miner"),
        ({"delta": replace(PATCH, images=("evil/miner",))}, "Medium", "+1 new images: evil/miner"),
        (
            {"delta": replace(PATCH, host_access=("Deployment x (hostPID)",))},
            "High",
            "+6 access to nodes: Deployment x",
        ),
        ({"delta": replace(PATCH, host_access=("Pod x (hostPID)",), first=True)}, "High", "+6 access to nodes: Pod x"),
        ({"irreversible": ("db",)}, "High", "High: db cannot be rolled back"),
        ({"delta": "no answer"}, "High", "it is not known what would change: no answer"),
    ],
)
def test_the_factors_of_the_risk_are_listed(given_: dict[str, Any], level: str, reason: str) -> None:
    found = compute_risk(facts(**given_))
    assert found.level == level
    assert any(words.startswith(reason) for words in found.reasons)


def test_a_patch_below_production_has_no_risk_points() -> None:
    assert compute_risk(facts(tier=Tier.UAT, rehearsed=("system-test",))) == compute_risk(
        facts(tier=Tier.LOCAL, rehearsed=("system-test",))
    )
    assert compute_risk(facts(tier=Tier.UAT, rehearsed=("system-test",))).reasons == ()


@given(
    st.integers(0, 10),
    st.lists(st.sampled_from(["Deployment", "Secret", "StatefulSet", "Ingress", "ConfigMap"]), max_size=14),
    st.sampled_from(["Deployment", "Secret", "StatefulSet", "Ingress", "ConfigMap"]),
)
def test_more_failures_and_more_objects_never_lower_the_risk(failed: int, kinds: list[str], more: str) -> None:
    less = compute_risk(facts(failed=failed, ended=10, delta=touching(*kinds))).level.rank
    assert compute_risk(facts(failed=failed + 1, ended=10, delta=touching(*kinds))).level.rank >= less
    assert compute_risk(facts(failed=failed, ended=10, delta=touching(*kinds, more))).level.rank >= less


@pytest.mark.parametrize(
    ("impact", "likelihood", "level"),
    [
        ("Low", "Low", "Low"),
        ("Low", "Medium", "Medium"),
        ("Medium", "Medium", "Medium"),
        ("High", "Low", "Medium"),
        ("Low", "High", "Medium"),
        ("Medium", "High", "High"),
        ("High", "High", "High"),
    ],
)
def test_declared_risk_is_impact_by_likelihood(impact: str, likelihood: str, level: str) -> None:
    assert declared_risk(DeclaredRisk(impact=RiskLevel(impact), likelihood=RiskLevel(likelihood))) == level


def ran(name: str, phase: Phase, **given_: Any) -> Any:
    return promotion(name, phase=phase, started=NOW - hours(1), **given_)


def test_the_history_covers_ten_earlier_deployments() -> None:
    old = [ran(f"p{n}", Phase.FAILED, created=NOW - hours(99)) for n in range(3)]
    new = [promotion(f"q{n}", phase=Phase.SUCCEEDED, started=NOW - hours(0.5)) for n in range(9)]
    elsewhere = ran("e", Phase.FAILED, to="uat")
    back = ran("b", Phase.FAILED, action="Rollback")
    waiting = promotion("w", phase=Phase.REJECTED)
    assert failure_history(History("production", [*old, *new, elsewhere, back, waiting]), "production", ()) == (1, 10)
    assert failure_history(History("production", old), "production", {"uid-p0"}) == (2, 2)


def test_a_rollback_in_a_lower_environment_counts_as_a_rehearsal() -> None:
    made = release(passed=(deployment_record("system-test"), deployment_record("uat")))
    by_itself = ran("a", Phase.ROLLED_BACK, to="system-test")
    by_people = ran(
        "b", Phase.SUCCEEDED, to="uat", release_name="payments-2.3.1", action="Rollback", deployed=NOW - hours(1)
    )
    too_early = ran(
        "c", Phase.SUCCEEDED, to="uat", release_name="payments-2.3.1", action="Rollback", deployed=NOW - hours(99)
    )
    of_another = ran("d", Phase.ROLLED_BACK, to="uat", release_name="payments-2.3.1")
    here = ran("e", Phase.ROLLED_BACK)
    assert by_people.spec.action is Action.ROLLBACK
    assert rollback_rehearsals(made, [by_itself, by_people], TIERS, Tier.PRODUCTION) == ("system-test", "uat")
    proofs = tuple(
        EarlierDeploymentRecord(**each.model_dump(include=set(EarlierDeploymentRecord.model_fields)))
        for each in made.status.environments
    )
    brought_back = made.with_fields(status=made.status.with_fields(environments=(), earlier_passages=proofs))
    assert rollback_rehearsals(brought_back, [by_people], TIERS, Tier.PRODUCTION) == ("uat",)
    assert rollback_rehearsals(made, [too_early, of_another, here], TIERS, Tier.PRODUCTION) == ()


@pytest.mark.parametrize("risk", [None, {"impact": "Low", "likelihood": "Low"}, {"assessment": "  "}])
def test_a_missing_assessment_closes_the_gate(risk: object) -> None:
    found = verdict(reasons.RISK, world(changes=(change(risk=risk),)))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.ASSESSMENT_MISSING)


INCIDENT = {"id": "INC-77", "severity": "Sev1", "openedAt": "2026-12-01T08:00:00Z"}


@pytest.mark.parametrize("impact", [None, {"customers": "none"}, {"security": " "}])
@pytest.mark.parametrize("kind", [{}, {"type": "Emergency", "incident": INCIDENT}], ids=["normal", "emergency"])
def test_a_change_to_production_states_its_impact_on_security(impact: object, kind: dict[str, Any]) -> None:
    found = verdict(reasons.RISK, world(changes=(change(impact=impact, **kind),)))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.SECURITY_IMPACT_MISSING)
    assert found.steps[0].command == "lockflight -n payments change edit chg-1042 --security-impact IMPACT"


@pytest.mark.parametrize("value", ["LeftToReview", " lefttoreview"])
def test_only_an_emergency_leaves_its_impact_on_security_to_the_review(value: str) -> None:
    urgent = {"type": "Emergency", "incident": INCIDENT}
    assert "write LeftToReview" in verdict(reasons.RISK, world(changes=(change(impact=None, **urgent),))).message
    emergency = change(impact={"security": value}, **urgent)
    assert verdict(reasons.RISK, world(changes=(emergency,))).open
    assert (owes_security_impact(emergency), stated_security_impact(emergency)) == (True, NOT_ASSESSED)
    normal = verdict(reasons.RISK, world(changes=(change(impact={"security": value}),)))
    assert (normal.reason, "only an emergency" in normal.message) == (reasons.SECURITY_IMPACT_MISSING, True)


def test_the_message_explains_the_risk() -> None:
    found = verdict(reasons.RISK, world())
    assert found.outcome is Outcome.PASSED
    assert found.message.startswith("risk Medium: computed Medium here; +1 tier Production")


def test_the_running_release_must_be_known() -> None:
    found = verdict(reasons.RISK, world(running_footprints=None))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.CANNOT_EVALUATE)


HIGH = {"impact": "High", "likelihood": "High", "assessment": "a lot"}


def strict() -> Any:
    rule = {"approvals": [{"role": "cab", "count": 2}], "highRisk": [{"role": "cab", "count": 3}]}
    return (*FIVE[:-1], environment("production", changeControl={"normal": rule}))


def test_a_high_risk_needs_more_approvals() -> None:
    assert verdict(reasons.CHANGE_CONTROL, world(stack_environments=strict())).outcome is Outcome.PASSED
    risky = world(stack_environments=strict(), changes=(change(risk=HIGH),))
    found = verdict(reasons.CHANGE_CONTROL, risky)
    assert found.reason == reasons.APPROVALS_MISSING
    assert "needs 1 more approval from cab" in found.message


def test_the_higher_of_computed_and_declared_risk_counts() -> None:
    humble = change(risk={"impact": "Low", "likelihood": "Low", "assessment": "none"})
    s = world(stack_environments=strict(), changes=(humble,), plan=planned(reversible=False))
    assert "needs 1 more approval from cab" in verdict(reasons.CHANGE_CONTROL, s).message


def seen(base: str, risk: str) -> Any:
    """The world's change, whose approvals were given on that base and risk."""
    made = change()
    observed = tuple(
        Observed.model_validate({"index": i, "at": NOW - hours(1), "risk": risk, "base": base}) for i in range(2)
    )
    return made.model_copy(update={"status": made.status.model_copy(update={"observed": observed})})


NOW_BASE = change_base(change().status.plans, {"production": running_digest((revision(),))})
OLD_BASE = change_base(change().status.plans, {"production": running_digest((revision(version="2.2.0", plan="x"),))})


@pytest.mark.parametrize(
    ("base", "risk", "reason"),
    [
        (NOW_BASE, "Low", reasons.PASSED),
        (OLD_BASE, "Medium", reasons.PASSED),
        (OLD_BASE, "High", reasons.PASSED),
        (OLD_BASE, "Low", reasons.APPROVALS_MISSING),
    ],
)
def test_approvals_only_expire_if_the_risk_rose_with_what_runs(base: str, risk: str, reason: str) -> None:
    found = verdict(reasons.CHANGE_CONTROL, world(changes=(seen(base, risk),)))
    assert found.reason == reason
    if reason != reasons.PASSED:
        assert "approved at a lower risk level, and the running release has changed since" in found.message


def test_the_own_deployment_of_a_change_does_not_void_its_approvals() -> None:
    made = seen(change_base(change().status.plans, {}), "Low")
    used = made.model_copy(update={"status": made.status.model_copy(update={"used_by": (use("uid-earlier"),)})})
    assert verdict(reasons.CHANGE_CONTROL, world(changes=(used,))).outcome is Outcome.PASSED


def test_a_change_of_immutable_fields_is_at_least_a_medium_risk() -> None:
    replaced = ImmutableChange.model_validate({"object": "Deployment/app", "replacement": "Allowed"})
    risk = compute_risk(facts(immutable=(replaced,)))
    assert risk.level is RiskLevel.MEDIUM
    assert "+3 immutable fields change: Deployment app" in risk.reasons
