"""Binding and Rules."""

from dataclasses import replace

import pytest

from lockflight.api import reasons
from lockflight.api.common import ENVIRONMENT_LABEL, STACK_LABEL, TIER_LABEL
from lockflight.api.promotion import Outcome
from lockflight.policy.common.request import Request
from lockflight.policy.plans.model import HelmStatus, PlannedCanary, PlanProblem, Revision
from lockflight.policy.targets.access.guard import TargetNamespace
from tests.unit.policy.builders import NOW, altered, environment, hours, planned, promotion, revision, verdict, world
from tests.unit.policy.targets.test_health import TARGET

BOUND = {STACK_LABEL: "payments", ENVIRONMENT_LABEL: "production", TIER_LABEL: "Production"}


def test_a_namespace_bound_to_the_environment_opens_the_gate() -> None:
    assert verdict(reasons.BINDING, world()).open


@pytest.mark.parametrize(
    ("labels", "reason", "said"),
    [
        ({}, "NamespaceNotBound", "lacks the label lockflight.dev/stack=payments"),
        ({STACK_LABEL: "ledger"}, "NamespaceBoundElsewhere", "lockflight.dev/stack=ledger instead of payments"),
        ({ENVIRONMENT_LABEL: "uat"}, "NamespaceBoundElsewhere", "lockflight.dev/environment=uat"),
        ({TIER_LABEL: "UAT"}, "NamespaceBoundElsewhere", "lockflight.dev/tier=UAT instead of Production"),
        ({TIER_LABEL: "Prod"}, "NamespaceBoundElsewhere", "lockflight.dev/tier=Prod"),
    ],
)
def test_a_namespace_bound_to_something_else_is_closed(labels: dict[str, str], reason: str, said: str) -> None:
    s = world(namespace=TargetNamespace("payments-production", {**BOUND, **labels} if labels else {}))
    found = verdict(reasons.BINDING, s)
    assert (found.outcome, found.reason) == (Outcome.WAITING, reason)
    assert said in found.message


def test_an_environment_cannot_claim_a_lower_tier_than_its_namespace() -> None:
    uat = environment("production", "UAT", target={"namespace": "payments-production"})
    found = verdict(reasons.BINDING, world(environment=uat, namespace=TargetNamespace("payments-production", BOUND)))
    assert "an environment of tier UAT must not deploy to a namespace of tier Production" in found.message


def test_all_wrong_labels_are_named_at_once() -> None:
    message = verdict(reasons.BINDING, world(namespace=TargetNamespace("payments-production", {}))).message
    assert all(label in message for label in BOUND)


@pytest.mark.parametrize(
    ("given", "reason"),
    [
        ({"namespace": None}, "NamespaceMissing"),
        ({"namespace": TargetNamespace("payments-uat", BOUND)}, "NamespaceMissing"),
        ({"namespace": TargetNamespace("payments-production", BOUND, terminating=True)}, "NamespaceTerminating"),
        ({"deployer_has_access": False}, reasons.DEPLOYER_LACKS_PERMISSIONS),
        ({"deployer_has_access": None}, reasons.CANNOT_EVALUATE),
        ({"plan": None}, reasons.PLAN_MISSING),
        ({"plan": PlanProblem("RegistryUnreachable", "no answer")}, "RegistryUnreachable"),
    ],
)
def test_missing_objects_are_waited_for(given: dict[str, object], reason: str) -> None:
    found = verdict(reasons.BINDING, world(**given))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reason)


@pytest.mark.parametrize(("others", "runs", "is_open"), [(511, False, True), (512, False, False), (1023, True, True)])
def test_a_full_environment_takes_no_further_application(others: int, runs: bool, is_open: bool) -> None:
    own = [TARGET.with_fields(namespace="payments-production")] * runs
    rows = (*own, *(TARGET.with_fields(application=f"service-{number}") for number in range(others)))
    empty = world().environment
    full = empty.with_fields(status=type(empty.status).model_validate({"targets": rows}))
    found = verdict(reasons.BINDING, world(environment=full))
    assert found.reason == (reasons.PASSED if is_open else "TooManyTargets")


def test_a_misspelled_application_is_considered() -> None:
    (step,) = verdict(reasons.BINDING, world(namespace=None)).steps
    assert "if the name of application payments is correct" in step.what


MADE_BY_HAND = revision(promotion_uid="", release_digest="", version="")


@pytest.mark.parametrize(
    ("revisions", "open_"),
    [
        ((MADE_BY_HAND,), False),
        ((MADE_BY_HAND, replace(MADE_BY_HAND, revision=2, status=HelmStatus.FAILED)), False),
        ((MADE_BY_HAND, revision(2)), True),
        ((replace(MADE_BY_HAND, status=HelmStatus.UNINSTALLED),), True),
        ((replace(MADE_BY_HAND, helm_release="payments-other"),), True),
    ],
)
def test_a_foreign_helm_release_is_not_overwritten(revisions: tuple[Revision, ...], open_: bool) -> None:
    found = verdict(reasons.BINDING, world(revisions=revisions))
    assert found.reason == (reasons.PASSED if open_ else "Unmanaged")
    assert open_ or "payments-app in payments-production was not installed by Lockflight" in found.message


def test_an_impossible_plan_is_denied() -> None:
    found = verdict(reasons.BINDING, world(plan=PlanProblem("DigestMismatch", "other bytes", final=True)))
    assert (found.outcome, found.reason) == (Outcome.DENIED, "DigestMismatch")


def test_state_without_events_is_polled() -> None:
    for given in (
        {"deployer_has_access": None},
        {"deployer_has_access": False},
        {"plan": PlanProblem(reasons.RENDER_FAILED, "y")},
    ):
        retry_at = verdict(reasons.BINDING, world(**given)).retry_at
        assert retry_at is not None
        assert retry_at > NOW


def test_an_environment_below_its_minimum_lists_every_problem() -> None:
    s = world()
    assert s.effective is not None
    s = replace(s, effective=replace(s.effective, problems=("soak is short", "qa is absent")))
    found = verdict(reasons.RULES, s)
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.ENVIRONMENT_INVALID)
    assert "production" in found.message
    assert "soak is short; qa is absent" in found.message


@pytest.mark.parametrize(
    ("helm", "canary", "named"),
    [
        ({"noWaitFor": ["Job/*"]}, None, "spec.helm.noWaitFor"),
        ({"unknownFields": "Ignore"}, None, "spec.helm.unknownFields"),
        (None, "Rollout/app", "Rollout/app"),
        ({"unknownFields": "Refuse"}, "Canary/app", None),
    ],
)
def test_the_helm_program_deploys_no_plan_that_it_would_not_follow(
    helm: dict[str, object] | None, canary: str | None, named: str | None
) -> None:
    plan = planned()
    canaries = (PlannedCanary(canary, "", hours(1)),) if canary else ()
    plan = replace(plan, components=(replace(plan.components[0], canaries=canaries),))
    s = world(environment=environment(helm=helm), plan=plan)
    assert verdict(reasons.BINDING, s).open

    s = altered(s, helm_program=True)
    found = verdict(reasons.BINDING, s)
    assert found.reason == ("HelmEngineRequired" if named else reasons.PASSED)
    assert (named or "") in found.message
    assert verdict(reasons.BINDING, replace(s, request=Request.of(promotion(action="Rollback")))).open
