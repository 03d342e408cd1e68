"""Gates Order and Soak."""

from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePlan, FieldChange
from lockflight.api.environment import Environment
from lockflight.api.promotion import Outcome, Phase
from lockflight.api.release import DeploymentRecord
from lockflight.policy.promotions.gate_input import PartialInput
from tests.unit.policy.builders import (
    FIVE,
    NOW,
    change,
    deployment_record,
    digest,
    environment,
    hours,
    promotion,
    release,
    verdict,
    world,
)
from tests.unit.policy.tables.cases import effective, with_status

OTHER_UAT = environment("client-uat", "UAT")


def two_upstream(require: str, *rows: DeploymentRecord, **spec: Any) -> PartialInput:
    """Production behind two environments."""
    where = environment(promotesFrom=["uat", "client-uat"], require=require, **spec)
    stack = (*FIVE[:4], OTHER_UAT, where)
    return world(stack_environments=stack, environment=where, release=release(passed=rows))


def test_a_release_that_passed_upstream_may_enter() -> None:
    assert verdict(reasons.ORDER, world()).open


@pytest.mark.parametrize(
    ("row", "why"),
    [
        (None, "has not been deployed to uat yet"),
        ({"signed_off_at": None}, "is not signed off in uat yet"),
        ({"signed_off_at": None, "verified_at": None}, "is not verified in uat yet"),
        ({"digest": digest("other")}, "has not been deployed to uat yet"),
        ({"environment_uid": "uid-of-a-deleted-uat"}, "has not been deployed to uat yet"),
        ({"environment_uid": ""}, "has not been deployed to uat yet"),
    ],
)
def test_a_release_that_has_not_passed_upstream_waits(row: dict[str, Any] | None, why: str) -> None:
    rows = () if row is None else (deployment_record("uat", **row),)
    found = verdict(reasons.ORDER, world(release=release(passed=rows)))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.UPSTREAM_NOT_PASSED)
    assert why in found.message


def test_only_the_direct_upstream_environment_counts() -> None:
    found = verdict(reasons.ORDER, world(release=release(passed=(deployment_record("system-test"),))))
    assert found.reason == reasons.UPSTREAM_NOT_PASSED


def test_a_proof_needs_the_uid_of_the_environment() -> None:
    assert verdict(reasons.ORDER, world(environments=())).reason == reasons.UPSTREAM_NOT_PASSED


def test_a_proof_stays_valid_after_a_newer_release() -> None:
    gone = deployment_record("uat", running_since=None, longest_soak="30h")
    assert verdict(reasons.ORDER, world(release=release(passed=(gone,)))).open


def test_a_missing_upstream_environment_closes_the_gate() -> None:
    where = environment(promotesFrom=["staging"])
    found = verdict(reasons.ORDER, world(environment=where, release=release(passed=(deployment_record("staging"),))))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.UPSTREAM_MISSING)


def test_passing_a_local_environment_does_not_count() -> None:
    where = environment(promotesFrom=["local"])
    found = verdict(reasons.ORDER, world(environment=where, release=release(passed=(deployment_record("local"),))))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.UPSTREAM_IS_LOCAL)


def test_the_first_environment_has_no_upstream() -> None:
    found = verdict(reasons.ORDER, world(environment=environment(promotesFrom=[]), release=release(passed=())))
    assert found.open


def test_a_release_without_digest_waits() -> None:
    bare = release()
    bare = bare.model_copy(update={"status": bare.status.model_copy(update={"digest": None})})
    assert verdict(reasons.ORDER, world(release=bare)).reason == reasons.RELEASE_NOT_READY


def test_require_all_needs_every_upstream_environment() -> None:
    assert verdict(reasons.ORDER, two_upstream("All", deployment_record("uat"))).reason == reasons.UPSTREAM_NOT_PASSED
    assert verdict(reasons.ORDER, two_upstream("All", deployment_record("uat"), deployment_record("client-uat"))).open


def test_require_any_needs_one_upstream_environment() -> None:
    assert verdict(reasons.ORDER, two_upstream("Any", deployment_record("client-uat"))).open
    assert not verdict(reasons.ORDER, two_upstream("Any")).open


def test_a_rejected_sign_off_upstream_is_final() -> None:
    row = deployment_record("uat", signed_off_at=None)
    rejected = promotion("payments-2.4.0-uat", to="uat", phase=Phase.REJECTED, started=NOW - hours(3))
    s = world(release=release(passed=(row,)), upstream_promotions=(rejected,))
    found = verdict(reasons.ORDER, s)
    assert (found.outcome, found.reason) == (Outcome.DENIED, reasons.UPSTREAM_SIGN_OFF_REJECTED)


def test_a_rollback_needs_a_release_verified_here() -> None:
    back = promotion(action="Rollback")
    before = release(passed=(deployment_record("production"),))
    assert verdict(reasons.ORDER, world(promotion=back, release=before)).open
    found = verdict(reasons.ORDER, world(promotion=back))
    assert (found.outcome, found.reason) == (Outcome.DENIED, reasons.NEVER_VERIFIED_IN_ENVIRONMENT)
    unverified = release(passed=(deployment_record("production", verified_at=None),))
    assert (
        verdict(reasons.ORDER, world(promotion=back, release=unverified)).reason
        == reasons.NEVER_VERIFIED_IN_ENVIRONMENT
    )


def soaking(where: Environment, **row: Any) -> PartialInput:
    return world(environment=where, release=release(passed=(deployment_record("uat", **row),)))


DAY = environment(soak="24h")


@pytest.mark.parametrize(
    ("row", "open_"),
    [
        ({"running_since": NOW - hours(24)}, True),
        ({"running_since": NOW - hours(23.9)}, False),
        ({"running_since": None, "longest_soak": "24h"}, True),
        ({"running_since": None, "longest_soak": "23h59m"}, False),
        ({"running_since": NOW - hours(1), "longest_soak": "24h"}, True),
        ({"running_since": NOW - hours(1), "longest_soak": "23h30m"}, False),
        ({"running_since": NOW - hours(48), "signed_off_at": None}, False),
        ({"running_since": NOW - hours(48), "digest": digest("other")}, False),
    ],
)
def test_the_longest_uninterrupted_period_counts_as_soak_time(row: dict[str, Any], open_: bool) -> None:
    assert verdict(reasons.SOAK, soaking(DAY, **row)).open is open_


def test_the_message_says_when_soaking_ends() -> None:
    found = verdict(reasons.SOAK, soaking(DAY, running_since=NOW - hours(20)))
    assert (found.reason, found.retry_at) == (reasons.SOAKING, NOW + hours(4))
    assert "20h of 1d" in found.message


def test_a_release_soaks_only_while_it_runs() -> None:
    found = verdict(reasons.SOAK, soaking(DAY, running_since=None, longest_soak="2h"))
    assert (found.reason, found.retry_at) == (reasons.NOT_RUNNING_UPSTREAM, None)


def test_require_all_needs_soak_time_in_every_upstream_environment() -> None:
    rows = (deployment_record("uat"), deployment_record("client-uat", running_since=NOW - hours(2)))
    found = verdict(reasons.SOAK, two_upstream("All", *rows, soak="24h"))
    assert (found.reason, found.retry_at) == (reasons.SOAKING, NOW + hours(22))
    assert verdict(reasons.SOAK, two_upstream("Any", *rows, soak="24h")).open


def test_a_stay_in_a_local_environment_does_not_count_as_soak() -> None:
    where = environment(promotesFrom=["local", "uat"], require="Any", soak="24h")
    rows = (deployment_record("local"), deployment_record("uat", running_since=NOW - hours(1)))
    assert not verdict(reasons.SOAK, world(environment=where, release=release(passed=rows))).open


def test_no_soak_and_rollbacks_do_not_wait() -> None:
    assert verdict(reasons.SOAK, world()).outcome is Outcome.NOT_APPLICABLE
    s = world(environment=DAY, promotion=promotion(action="Rollback"), release=release(passed=()))
    assert verdict(reasons.SOAK, s).outcome is Outcome.NOT_APPLICABLE


def test_new_values_go_to_the_earliest_environment_that_lacks_them() -> None:
    names = ["uat", "system-test", "production"]
    made = release(passed=[deployment_record(name, deployed_at=NOW - hours(72)) for name in names[:2]])
    added = FieldChange(object="ConfigMap payments", how="Added")
    plans = [ChangePlan(environment=name, digest=digest(name), changes=(added,)) for name in names]
    upstream = {each.metadata.name: effective(each) for each in FIVE[1:4]}
    s = world(release=made, changes=(with_status(change(environments=names), plans=plans),), upstream=upstream)
    found = verdict(reasons.ORDER, s)
    assert (found.reason, [each.environment for each in found.steps]) == (reasons.VALUES_NOT_UPSTREAM, ["system-test"])
