"""UAT and Production accept only releases that passed every lower tier of the stack."""

from typing import Any

import pytest

from lockflight.api.environment import Environment
from lockflight.api.promotion import Phase, Promotion
from lockflight.policy.rules.effective import merge_baseline
from lockflight.policy.rules.environment_order import environment_dependents, lower_environments_not_passed
from lockflight.policy.rules.upstream_environments import upstream_environments
from tests.unit.policy.builders import FIVE, deployment_record, environment, promotion, release

LOCAL, INTEGRATION, SYSTEM_TEST, UAT, PRODUCTION = FIVE


def problem(where: Environment, *stack: Environment) -> str:
    found = merge_baseline(where, None, (*stack, where)).problems
    return next((words for words in found if "a path through tier" in words), "")


def test_production_cannot_bypass_uat() -> None:
    past = environment(promotesFrom=["integration"])
    assert problem(past, INTEGRATION, UAT) == (
        "spec.promotesFrom is integration: must be a path through tier UAT, which this stack has: name uat, or "
        "retire it (spec.retired)"
    )
    assert "name uat, integration" in problem(environment(promotesFrom=[]), INTEGRATION, UAT)


@pytest.mark.parametrize(
    "stack",
    [
        (INTEGRATION,),
        (),
        (LOCAL,),
        (INTEGRATION, environment("uat", "UAT", retired=True)),
    ],
    ids=["Integration and Production alone", "Production alone", "Local counts for nothing", "a retired UAT"],
)
def test_only_tiers_that_the_stack_has_must_be_passed(stack: tuple[Environment, ...]) -> None:
    way = [e.metadata.name for e in stack if e.metadata.name == "integration"]
    assert problem(environment(promotesFrom=way), *stack) == ""


def test_regions_can_have_their_own_environments_before_production() -> None:
    regions = (environment("uat-eu", "UAT"), environment("uat-us", "UAT"))
    assert problem(environment("production-eu", promotesFrom=["uat-eu"]), INTEGRATION, *regions) == ""


def test_a_tier_missing_on_one_of_several_paths_is_a_problem() -> None:
    either: dict[str, Any] = {"promotesFrom": ["uat", "integration"]}
    assert problem(environment(**either), INTEGRATION, UAT) == ""
    assert "tier UAT" in problem(environment(**either, require="Any"), INTEGRATION, UAT)


def test_tiers_below_uat_can_have_any_upstream() -> None:
    assert problem(environment("system-test", "SystemTest", promotesFrom=[]), INTEGRATION) == ""


def uses(where: Environment, *stack: Environment, promotions: tuple[Promotion, ...] = ()) -> tuple[str, ...]:
    every = (where, *stack)
    return environment_dependents(where, every, promotions, lambda e: upstream_environments(e, every))


def test_an_upstream_environment_is_in_use() -> None:
    assert uses(UAT, INTEGRATION, PRODUCTION) == ("environment production promotes from it",)
    assert uses(PRODUCTION, INTEGRATION, UAT) == ()


def test_the_last_environment_of_a_tier_is_in_use() -> None:
    past = environment(promotesFrom=["integration"])
    assert uses(UAT, INTEGRATION, past) == ("environment production accepts only releases that passed tier UAT",)
    assert uses(UAT, INTEGRATION, environment("uat-eu", "UAT"), past) == ()


def test_a_retired_environment_without_dependents_can_be_deleted() -> None:
    retired = environment("uat", "UAT", retired=True)
    assert uses(retired, INTEGRATION, PRODUCTION) == ("environment production promotes from it",)
    assert uses(retired, INTEGRATION, environment(promotesFrom=["integration"])) == ()


def test_lower_environments_that_a_release_did_not_pass_are_listed() -> None:
    found = release(passed=(deployment_record("integration"),))
    assert lower_environments_not_passed(found, ["production"], FIVE) == ("system-test", "uat")
    assert lower_environments_not_passed(found, ["uat"], FIVE) == ("system-test",)
    stack = (*FIVE[:3], environment("uat", "UAT", retired=True), PRODUCTION)
    assert lower_environments_not_passed(found, ["production"], stack) == ("system-test", "uat (retired)")


@pytest.mark.parametrize("phase", list(Phase))
def test_an_environment_with_a_running_promotion_is_in_use(phase: Phase) -> None:
    found = promotion("p", phase=phase)
    started = phase.executing or phase in (Phase.AWAITING_VERIFICATION, Phase.AWAITING_SIGN_OFF)
    assert uses(PRODUCTION, UAT, promotions=(found,)) == ((f"promotion p is {phase}",) if started else ())
