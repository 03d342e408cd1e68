"""Environments with several clusters, which one promotion deploys to one after the other."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.canaries import CanaryStatus
from lockflight.api.environment import Environment
from lockflight.api.promotion import Action, Outcome, Phase, PromotionStatus, WaveStatus
from lockflight.policy.audit.due_entries import promotion_entries
from lockflight.policy.common.verdicts import NamedVerdict, Verdict, denied, passed, waiting
from lockflight.policy.gates import evaluate_all
from lockflight.policy.gates.several_clusters import merge_clusters
from lockflight.policy.plans.model import PlannedStep, PlanProblem, short_digest
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.promotions.waves import (
    common_digest,
    describe_waves,
    end_waves,
    environment_targets,
    finish_wave,
    next_wave,
    planned_waves,
    promotion_in,
    turn_to_next_cluster,
)
from lockflight.policy.targets.drift.manifest_comparison import Drift
from tests.unit.policy.builders import (
    NOW,
    ONE_HOUR_AGO,
    TWO_HOURS_AGO,
    altered,
    digest,
    environment,
    hours,
    plan_status,
    planned,
    promotion,
    release,
    revision,
    world,
)

TWO = {"clusters": ["eu", "us"], "pauseBetweenClusters": "2h"}
BOTH = environment(target=TWO)
EU, US = BOTH.by_cluster()


def wave(cluster: str, state: str, **given: Any) -> WaveStatus:
    return WaveStatus.model_validate({"cluster": cluster, "state": state, "planDigest": digest(cluster), **given})


def status(*waves: WaveStatus, current: str, phase: Phase = Phase.DEPLOYING, **given: Any) -> PromotionStatus:
    """The status of a promotion that is, or was last, in the cluster ``current``."""
    plan = plan_status().with_fields(namespace=f"{current}/payments-production")
    return promotion(phase=phase, started=TWO_HOURS_AGO).status.with_fields(waves=waves, plan=plan, **given)


def test_an_environment_with_one_cluster_is_its_only_view() -> None:
    one = environment(target={"cluster": "eu"})
    assert one.by_cluster() == (one,)
    assert one.in_cluster("us") is one
    assert [e.target_namespace("payments") for e in BOTH.by_cluster()] == [
        "eu/payments-production",
        "us/payments-production",
    ]


def test_approvals_are_bound_to_the_clusters_and_their_order() -> None:
    one = common_digest({"eu": digest("a"), "us": digest("b")})
    assert one != common_digest({"us": digest("b"), "eu": digest("a")})
    assert one != common_digest({"eu": digest("a")})
    assert one != common_digest({"eu": digest("a"), "us": digest("c")})


COMMON = common_digest({"eu": digest("eu"), "us": digest("us")})
RUNS = revision(version="2.4.0", plan=short_digest(COMMON))
DEPLOYED = promotion("payments-2.4.0-production", phase=Phase.SUCCEEDED, verified=ONE_HOUR_AGO)


def there(**given: Any) -> PartialInput:
    return world(promotion=promotion("again"), other_promotions=(DEPLOYED,), **given)


@pytest.mark.parametrize(
    ("eu", "us", "states"),
    [
        ({}, {}, ["Pending", "Pending"]),
        ({"revisions": (RUNS,)}, {}, ["Unchanged", "Pending"]),
        ({}, {"revisions": (RUNS,)}, ["Pending", "Unchanged"]),
        # If it runs everywhere, it is deployed everywhere again.
        ({"revisions": (RUNS,)}, {"revisions": (RUNS,)}, ["Pending", "Pending"]),
        ({"revisions": (RUNS,), "drift": Drift(digest="sha256:d")}, {}, ["Pending", "Pending"]),
        ({"revisions": (revision(version="2.4.0", plan="another"),)}, {}, ["Pending", "Pending"]),
        ({"revisions": (RUNS,), "other_promotions": ()}, {}, ["Pending", "Pending"]),
    ],
)
def test_clusters_that_already_run_exactly_this_are_left_alone(
    eu: Mapping[str, Any], us: Mapping[str, Any], states: list[str]
) -> None:
    found = planned_waves(
        {
            name: altered(there(), plan=replace(planned(), digest=digest(name)), **given)
            for name, given in (("eu", eu), ("us", us))
        }
    )
    assert isinstance(found, tuple)
    assert [w.state for w in found] == states


def test_a_cluster_without_a_plan_holds_up_all() -> None:
    problem = PlanProblem(reasons.RENDER_FAILED, "it uses no such API")
    found = planned_waves({"eu": world(), "us": world(plan=problem)})
    assert found == replace(problem, message="in cluster us, it uses no such API")
    assert planned_waves({"eu": world(), "us": world(plan=None)}) is None


def test_a_removal_skips_clusters_in_which_nothing_is_left() -> None:
    nothing = PlanProblem(reasons.NOTHING_TO_REMOVE, "nothing to remove", final=True)
    found = planned_waves({"eu": world(plan=nothing), "us": world()})
    assert isinstance(found, tuple)
    assert [w.cluster for w in found] == ["us"]
    none_left = planned_waves({"eu": world(plan=nothing), "us": world(plan=nothing)})
    assert isinstance(none_left, PlanProblem)


def test_external_steps_need_one_environment_for_each_cluster() -> None:
    step = PlannedStep("load", after=0, role="ops", description="Load it.", timeout=hours(1))
    found = planned_waves({"eu": world(plan=replace(planned(), steps=(step,))), "us": world()})
    assert isinstance(found, PlanProblem)
    assert found.reason == reasons.STEPS_IN_SEVERAL_CLUSTERS


def test_the_audit_trail_has_the_canaries_of_each_cluster() -> None:
    skipped = CanaryStatus(name="Rollout/web", component="app", state="Completed", role="sre", skipped_by="sam")
    first = status(wave("eu", "Deploying"), wave("us", "Pending"), current="eu", canaries=(skipped,))
    # The next cluster replaces status.canaries.
    later = finish_wave(first, NOW).with_fields(canaries=None)
    (verified,) = promotion_entries(promotion().with_fields(status=later))
    assert (verified.key, verified.facts["canaries"]) == ("clusters/eu", [skipped.dump()])


def test_a_finished_cluster_is_recorded_and_the_next_one_follows_after_the_pause() -> None:
    before = status(wave("eu", "Deploying"), wave("us", "Pending"), current="eu", deployed_at=ONE_HOUR_AGO)
    done = finish_wave(before, NOW)
    assert [(w.state, w.deployed_at, w.verified_at) for w in done.waves] == [
        ("Deployed", ONE_HOUR_AGO, NOW),
        ("Pending", None, None),
    ]
    after = turn_to_next_cluster(done, BOTH, Action.DEPLOY, NOW, watch=None, skips_pause=False)
    following = next_wave(after)
    assert following is not None
    assert (following.cluster, following.starts_at) == ("us", NOW + hours(2))
    assert after.plan is not None
    assert after.plan.namespace == "us/payments-production"
    assert (after.components, after.verification, after.deployed_at) == ((), (), None)
    rollback = next_wave(turn_to_next_cluster(done, BOTH, Action.ROLLBACK, NOW, watch=None, skips_pause=False))
    assert rollback is not None
    assert rollback.starts_at == NOW


FAILED = (wave("eu", "Deployed", deployedAt=TWO_HOURS_AGO, verifiedAt=ONE_HOUR_AGO), wave("us", "Deploying"))


def test_a_failure_says_which_cluster_is_in_which_state_and_how_to_go_on() -> None:
    ended = end_waves((*FAILED, wave("ap", "Pending")), taken_back=True)
    assert [w.state for w in ended] == ["Deployed", "RolledBack", "NotStarted"]
    said = describe_waves(promotion(), ended)
    assert said.startswith("payments-2.4.0 was deployed to eu, but not to us (rolled back), ap (not started): ")
    assert describe_waves(promotion(), end_waves(FAILED[1:], taken_back=True)) == ""


@pytest.mark.parametrize(
    ("where", "phase", "verified"),
    [(EU, Phase.SUCCEEDED, ONE_HOUR_AGO), (US, Phase.ROLLED_BACK, None)],
)
def test_each_cluster_sees_what_the_promotion_did_there(where: Environment, phase: Phase, verified: Any) -> None:
    ended = end_waves(FAILED, taken_back=True)
    done = promotion().with_fields(status=status(*ended, current="us", phase=Phase.FAILED))
    found = promotion_in(where, done).status
    assert (found.phase, found.verified_at) == (phase, verified)


def test_promotions_from_before_the_list_count_for_their_own_cluster() -> None:
    old = promotion(phase=Phase.SUCCEEDED, started=TWO_HOURS_AGO, deployed=TWO_HOURS_AGO, verified=ONE_HOUR_AGO)
    assert old.status.plan is not None
    plan = old.status.plan.with_fields(namespace="eu/payments-production")
    old = old.with_fields(status=old.status.with_fields(plan=plan))
    assert promotion_in(EU, old) is old
    assert promotion_in(US, old).status.verified_at is None
    only = environment(target={"cluster": "us"})
    assert promotion_in(only, old) is old
    rows = environment_targets(BOTH, (old,), {"payments-2.4.0": release()})
    assert [row.namespace for row in rows] == ["eu/payments-production"]


def one(verdict: Verdict) -> tuple[NamedVerdict, ...]:
    return (NamedVerdict(reasons.FREEZE, verdict),)


@pytest.mark.parametrize(
    ("eu", "us", "outcome", "message"),
    [
        (passed("fine"), passed("fine"), Outcome.PASSED, "fine"),
        (passed("fine"), waiting("Closed", "no"), Outcome.WAITING, "us: no"),
        (waiting("Closed", "no"), waiting("Closed", "never"), Outcome.WAITING, "eu: no; us: never"),
        (waiting("Closed", "no"), denied("Closed", "never"), Outcome.DENIED, "us: never"),
    ],
)
def test_a_gate_is_open_only_if_it_is_in_all_clusters(eu: Verdict, us: Verdict, outcome: Outcome, message: str) -> None:
    (found,) = merge_clusters({"eu": one(eu), "us": one(us)})
    assert (found.verdict.outcome, found.verdict.message) == (outcome, message)


def test_every_cluster_has_to_be_ready_before_the_first_one() -> None:
    eu, us = (world(environment=each) for each in (EU, US))
    closed = {row.gate for row in evaluate_all(replace(eu, other_clusters=(us,)), NOW) if not row.verdict.open}
    assert closed == {reasons.BINDING}


def test_nothing_continues_after_something_else_was_deployed() -> None:
    waits = status(wave("eu", "Deployed"), wave("us", "Pending", startsAt=NOW), current="us", phase=Phase.WAITING)
    own = promotion("own").with_fields(status=waits)
    later = promotion("later", phase=Phase.ROLLED_BACK, started=ONE_HOUR_AGO)
    found = {row.gate: row.verdict for row in evaluate_all(world(promotion=own, other_promotions=(later,)), NOW)}
    assert found[reasons.CONCURRENCY].reason == reasons.OVERTAKEN
    found = {row.gate: row.verdict for row in evaluate_all(world(promotion=own), NOW)}
    assert found[reasons.CONCURRENCY].open
    found = {row.gate: row.verdict for row in evaluate_all(world(promotion=own), NOW - hours(1))}
    assert found[reasons.CONCURRENCY].reason == reasons.PAUSE_BETWEEN_CLUSTERS
