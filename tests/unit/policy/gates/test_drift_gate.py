"""The gate Drift, and what an Environment may ask of it."""

from dataclasses import replace
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.environment_rules import AcceptedDrift, DriftRules
from lockflight.api.promotion import Outcome
from lockflight.policy.plans.model import PlanProblem, Ref, short_digest
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.rules.effective import merge_baseline
from lockflight.policy.rules.tightening import drift_rules_in_plan, merge_drift_rules
from lockflight.policy.targets.drift.manifest_comparison import Difference, Drift, drift_of
from tests.unit.policy.builders import altered, change, environment, verdict, world
from tests.unit.policy.gates.test_gate_freeze import back_out_world

SCALED = Difference(Ref("apps/v1", "Deployment", "payments"), "/spec/replicas", "is 5, promoted was 3", "x")
DRIFT = drift_of([SCALED], "payments-production", "payments-api:1", unfinished=(), stored=None)


def taking_over(digest: str, where: str = "production") -> PartialInput:
    mine = change()
    spec = mine.spec.model_copy(update={"accept_drift": (AcceptedDrift(environment=where, drift=digest),)})
    return world(drift=DRIFT, changes=(mine.model_copy(update={"spec": spec}),))


def test_the_gate_is_open_without_drift() -> None:
    assert verdict(reasons.DRIFT, world()).outcome is Outcome.PASSED


def test_drift_closes_the_gate_with_a_solution() -> None:
    found = verdict(reasons.DRIFT, world(drift=DRIFT))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.DRIFT_DETECTED)
    assert "Deployment payments /spec/replicas is 5, promoted was 3" in found.message
    assert "lockflight -n payments drift accept --env production" in found.message
    assert found.retry_at is not None


@pytest.mark.parametrize("unknown", [None, PlanProblem("CannotEvaluate", "no answer")])
def test_a_failed_comparison_closes_the_gate(unknown: Any) -> None:
    found = verdict(reasons.DRIFT, world(drift=unknown))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.CANNOT_EVALUATE)


def test_a_change_accepts_exactly_the_drift_that_it_names() -> None:
    assert verdict(reasons.DRIFT, taking_over(DRIFT.digest)).reason == reasons.DRIFT_ACCEPTED


def test_later_drift_is_not_accepted() -> None:
    found = verdict(reasons.DRIFT, taking_over("sha256:" + "0" * 64))
    assert (found.open, found.reason) == (False, reasons.DRIFT_CHANGED)


def test_drift_is_accepted_per_environment() -> None:
    assert verdict(reasons.DRIFT, taking_over(DRIFT.digest, "uat")).reason == reasons.DRIFT_DETECTED


def test_the_running_release_can_be_deployed_again_despite_drift() -> None:
    s = world(drift=DRIFT)
    assert s.release is not None
    digest = short_digest(s.release.status.digest or "")
    again = altered(s, revisions=tuple(replace(r, release_digest=digest) for r in s.observed.revisions))
    assert verdict(reasons.DRIFT, again).reason == reasons.REDEPLOY_REMOVES_DRIFT


def test_the_gate_does_not_apply_if_drift_detection_is_off() -> None:
    off = environment("production", drift={"mode": "Off"})
    assert off.spec.drift is not None
    s = world(drift=DRIFT)
    assert s.effective is not None
    spec = s.effective.spec.model_copy(update={"drift": off.spec.drift})
    found = verdict(reasons.DRIFT, replace(s, effective=replace(s.effective, spec=spec)))
    assert found.outcome is Outcome.NOT_APPLICABLE


def test_an_unfinished_helm_action_does_not_close_the_gate() -> None:
    found = verdict(reasons.DRIFT, world(drift=Drift(unfinished=("payments-api",))))
    assert found.open


def rules(mode: str | None = None, interval: str | None = None, ignore: list[str] | None = None) -> DriftRules:
    return DriftRules.model_validate({"mode": mode, "interval": interval, "ignore": ignore})


@pytest.mark.parametrize(
    ("mine", "base", "refused"),
    [
        (rules("Off"), rules("Detect"), "drift.mode"),
        (rules("Detect"), rules("Correct"), "drift.mode"),
        (rules(interval="10m"), rules(interval="5m"), "drift.interval"),
        (rules(ignore=["/spec/replicas"]), rules(ignore=[]), "drift.ignore"),
        (rules(ignore=["/spec/replicas"]), rules(ignore=["/spec/paused"]), "drift.ignore"),
    ],
)
def test_drift_rules_less_strict_than_the_baseline_are_a_problem(
    mine: DriftRules, base: DriftRules, refused: str
) -> None:
    said: list[str] = []
    found = merge_drift_rules(mine, base, lambda name, _, __: said.append(name))
    assert said == [refused]
    assert found is not None
    assert (found.mode, found.interval) == (base.mode, base.interval)


@pytest.mark.parametrize(
    ("mine", "base", "expected"),
    [
        (rules("Correct", "1m"), rules("Detect", "5m"), rules("Correct", "1m")),
        (rules(ignore=["/spec/replicas"]), rules("Detect"), rules("Detect", ignore=["/spec/replicas"])),
        (rules("Correct"), rules("Detect", ignore=["/spec/paused"]), rules("Correct", ignore=["/spec/paused"])),
        (rules(ignore=[]), rules("Detect", ignore=["/spec/paused"]), rules("Detect", ignore=[])),
    ],
)
def test_stricter_drift_rules_apply(mine: DriftRules, base: DriftRules, expected: DriftRules) -> None:
    said: list[str] = []
    assert merge_drift_rules(mine, base, lambda name, _, __: said.append(name)) == expected
    assert said == []


@pytest.mark.parametrize(
    ("tier", "asked", "bound"),
    [
        ("Production", None, {}),
        ("Production", {"mode": "Correct", "interval": "1m"}, {}),
        ("Production", {"ignore": ["/spec/replicas"]}, {"mode": "Detect", "ignore": ["/spec/replicas"]}),
        ("UAT", None, {}),
        ("UAT", {"mode": "Detect"}, {"mode": "Detect", "ignore": []}),
        ("UAT", {"ignore": ["/spec/replicas"]}, {}),
    ],
)
def test_accepted_drift_is_part_of_the_plan(tier: str, asked: Any, bound: dict[str, Any]) -> None:
    where = environment("here", tier, **({"drift": asked} if asked else {}))
    effective = merge_baseline(where, None, (where,))
    assert drift_rules_in_plan(effective.spec).get("drift", {}) == bound


def test_drift_does_not_hold_a_rollback_that_the_original_change_covers() -> None:
    covered = verdict(reasons.DRIFT, back_out_world(drift=DRIFT))
    assert (covered.outcome, covered.reason) == (Outcome.PASSED, reasons.BACK_OUT)
    assert "/spec/replicas is 5" in covered.message
    assert verdict(reasons.DRIFT, back_out_world(drift=DRIFT, changes=(change(),))).reason == reasons.DRIFT_DETECTED
