"""One environment with several clusters: a promotion deploys to one after the other."""

from collections.abc import Mapping
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditAction
from lockflight.api.environment import Environment
from lockflight.api.removals import RemovalOptions
from lockflight.workflow.releases.related_applications import running_targets
from tests.workflow.plans.test_configuration import FROM_SECRET, store, with_login
from tests.workflow.played_once import played_once
from tests.workflow.promotions.test_external_verification import PEN_TEST, attest
from tests.workflow.targets.test_clusters import connect
from tests.workflow.targets.test_drift import look, scaled
from tests.workflow.world import INTEGRATION, PRODUCTION, SMOKE, FakeWorld

APP = "payments-app"
REGIONS = {"target": {"clusters": ["eu", "us"], "pauseBetweenClusters": "2h"}}


@played_once
async def regions(world: FakeWorld, spec: Mapping[str, Any] = PRODUCTION, **more: Any) -> None:
    """An environment ``production`` in the clusters eu and us."""
    for name in ("eu", "us"):
        await connect(world, name)
        world.cluster.put_namespace(
            f"{name}/payments-production", stack="payments", environment="production", tier=spec["tier"]
        )
    await world.create("Environment", "production", {**spec, **REGIONS, **more})


@played_once
async def approved(world: FakeWorld, version: str = "1.0.0", **change: Any) -> str:
    """A promotion to production that may start; its name."""
    release = await world.release(version)
    await world.change(f"chg-{version}", release, **change)
    promotion = await world.promote(release, "production")
    await world.settle()
    await world.approve(f"chg-{version}")
    await world.advance(seconds=10)
    return promotion


def versions(world: FakeWorld) -> dict[str, str]:
    """What runs in each cluster."""
    found = {name: world.helm.deployed(f"{name}/payments-production", APP) for name in ("eu", "us")}
    return {name: kept.revision.version for name, kept in found.items() if kept is not None}


async def waves(world: FakeWorld, promotion: str) -> dict[str, str]:
    """The state of each cluster."""
    return {w["cluster"]: w["state"] for w in (await world.status("Promotion", promotion)).get("waves", [])}


async def test_one_approval_takes_a_release_to_one_cluster_after_the_other(fake: FakeWorld) -> None:
    await regions(fake)
    promotion = await approved(fake)
    assert versions(fake) == {"eu": "1.0.0"}
    assert await waves(fake, promotion) == {"eu": "Deployed", "us": "Pending"}
    assert await fake.phase(promotion) == "Waiting"
    assert await fake.gate(promotion, "Concurrency") == reasons.PAUSE_BETWEEN_CLUSTERS
    assert "eu is done, and us follows after a pause until" in await fake.succeeded_message(promotion)
    assert (await fake.status("Promotion", promotion))["inUse"] is True
    deployment_records = (await fake.status("Release", "payments-1.0.0")).get("environments", [])
    assert not any(row.get("verifiedAt") for row in deployment_records)

    await fake.advance(hours=1)
    assert versions(fake) == {"eu": "1.0.0"}
    await fake.advance(hours=1)
    assert await fake.phase(promotion) == "Succeeded", await fake.succeeded_message(promotion)
    assert versions(fake) == {"eu": "1.0.0", "us": "1.0.0"}
    assert await waves(fake, promotion) == {"eu": "Deployed", "us": "Deployed"}
    assert "payments-1.0.0 was deployed to eu, us" in await fake.succeeded_message(promotion)
    rows = (await fake.status("Environment", "production"))["targets"]
    assert [(row["namespace"], row["version"]) for row in rows] == [
        ("eu/payments-production", "1.0.0"),
        ("us/payments-production", "1.0.0"),
    ]
    assert [use["finished"] for use in await fake.uses("chg-1.0.0")] == [True]
    assert [record.spec.key for record in fake.records(AuditAction.APPLIED)] == ["", "clusters/us"]


async def test_approvers_see_what_changes_in_every_cluster(fake: FakeWorld) -> None:
    await regions(fake)
    await approved(fake)
    await fake.advance(hours=2)
    await fake.helm.uninstall("us/payments-production", APP, timedelta(minutes=1))
    release = await fake.release("1.1.0")
    await fake.change("chg-next", release, "HelmRollback")
    await fake.settle()
    plan = (await fake.status("ChangeRequest", "chg-next"))["plans"][0]
    assert "in eu: " in plan["summary"]
    assert "in us: " in plan["summary"]
    assert [(row["object"], row["how"]) for row in plan["changes"]] == [("us: Deployment payments-app", "Added")]


@played_once
async def failed_in_us(world: FakeWorld, more: Mapping[str, Any] | None = None) -> str:
    """1.0.0 runs everywhere, and 1.1.0 only in eu, because us failed."""
    await regions(world, {**PRODUCTION, **(more or {})})
    await approved(world)
    await world.advance(hours=2)
    promotion = await approved(world, "1.1.0", strategy="HelmRollback")
    world.helm.fail(APP)
    await world.advance(hours=2)
    return promotion


async def test_a_failure_leaves_the_clusters_before_and_does_not_start_those_after(fake: FakeWorld) -> None:
    promotion = await failed_in_us(fake)
    assert await fake.phase(promotion) == "Failed"
    assert versions(fake) == {"eu": "1.1.0", "us": "1.0.0"}
    assert await waves(fake, promotion) == {"eu": "Deployed", "us": "RolledBack"}
    said = await fake.succeeded_message(promotion)
    assert "payments-1.1.0 was deployed to eu, but not to us (rolled back)" in said
    assert "lockflight -n payments promote payments-1.1.0 --env production" in said
    rows = (await fake.status("Environment", "production"))["targets"]
    assert [(row["namespace"][:2], row["version"]) for row in rows] == [("eu", "1.1.0"), ("us", "1.0.0")]


async def test_another_try_continues_with_the_cluster_that_failed(fake: FakeWorld) -> None:
    await failed_in_us(fake)
    before = len(fake.helm.history("eu/payments-production", APP))
    again = await fake.promote("payments-1.1.0", "production", name="again")
    await fake.advance(seconds=10)
    assert await fake.phase(again) == "Succeeded", await fake.succeeded_message(again)
    assert await waves(fake, again) == {"eu": "Unchanged", "us": "Deployed"}
    assert versions(fake) == {"eu": "1.1.0", "us": "1.1.0"}
    assert len(fake.helm.history("eu/payments-production", APP)) == before
    deployment_record = (await fake.status("Release", "payments-1.1.0"))["environments"][0]
    assert deployment_record["verifiedAt"]


@pytest.mark.parametrize(("token", "state"), [("hunter2", "Unchanged"), ("hunter3", "Deployed")])
async def test_another_try_repeats_a_cluster_if_a_secret_was_rotated(fake: FakeWorld, token: str, state: str) -> None:
    fake.helm._render = with_login
    store(fake, "token: hunter2")
    await failed_in_us(fake, FROM_SECRET)
    store(fake, f"token: {token}")
    again = await fake.promote("payments-1.1.0", "production", name="again")
    await fake.advance(seconds=10)
    await fake.advance(hours=2)
    assert await waves(fake, again) == {"eu": state, "us": "Deployed"}, await fake.succeeded_message(again)
    assert (fake.helm.history("eu/payments-production", APP)[-1].values or {})["token"] == token


async def test_a_rollback_only_concerns_the_clusters_that_have_the_release(fake: FakeWorld) -> None:
    await failed_in_us(fake)
    before = len(fake.helm.history("us/payments-production", APP))
    back = await fake.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "chg-1.1.0"}
    )
    await fake.advance(seconds=10)
    assert await fake.phase(back) == "Succeeded", await fake.succeeded_message(back)
    assert versions(fake) == {"eu": "1.0.0", "us": "1.0.0"}
    assert await waves(fake, back) == {"eu": "Deployed", "us": "Unchanged"}
    assert len(fake.helm.history("us/payments-production", APP)) == before


async def test_a_rollback_and_a_removal_do_not_pause(fake: FakeWorld) -> None:
    await regions(fake, INTEGRATION)
    for version in ("1.0.0", "1.1.0"):
        await fake.promote(await fake.release(version), "production")
        await fake.advance(seconds=1)
        await fake.advance(hours=2)
    assert versions(fake) == {"eu": "1.1.0", "us": "1.1.0"}
    back = await fake.promote("payments-1.0.0", "production", name="back", action="Rollback")
    await fake.advance(seconds=1)
    assert await fake.phase(back) == "Succeeded", await fake.succeeded_message(back)
    assert versions(fake) == {"eu": "1.0.0", "us": "1.0.0"}
    gone = await fake.promote("payments-1.0.0", "production", name="gone", action="Remove")
    await fake.advance(seconds=1)
    assert await fake.phase(gone) == "Succeeded", await fake.succeeded_message(gone)
    assert versions(fake) == {}
    assert (await fake.status("Environment", "production")).get("targets", []) == []


async def test_a_freeze_that_begins_in_the_pause_holds_the_next_cluster(fake: FakeWorld) -> None:
    await regions(fake)
    promotion = await approved(fake)
    await fake.freeze()
    await fake.advance(hours=3)
    assert versions(fake) == {"eu": "1.0.0"}
    assert await fake.phase(promotion) == "OnHold"
    assert await fake.gate(promotion, "Freeze") != reasons.PASSED
    fake.cluster.delete("FreezeWindow", "payments", "stop")
    await fake.settle()
    await fake.advance(seconds=1)
    assert await fake.phase(promotion) == "Succeeded", await fake.succeeded_message(promotion)


async def test_an_abort_in_the_pause_leaves_what_is_deployed(fake: FakeWorld) -> None:
    await regions(fake)
    promotion = await approved(fake)
    await fake.edit("Promotion", promotion, abort=True)
    await fake.settle()
    assert await fake.phase(promotion) == "Aborted"
    assert "was deployed to eu, but not to us (not started)" in await fake.succeeded_message(promotion)
    assert await waves(fake, promotion) == {"eu": "Deployed", "us": "NotStarted"}
    await fake.advance(hours=3)
    assert versions(fake) == {"eu": "1.0.0"}
    rows = (await fake.status("Environment", "production"))["targets"]
    assert [row["namespace"] for row in rows] == ["eu/payments-production"]


async def test_an_operator_that_starts_in_the_pause_continues(fake: FakeWorld) -> None:
    await regions(fake)
    promotion = await approved(fake)
    await fake.restart()
    assert versions(fake) == {"eu": "1.0.0"}
    await fake.advance(hours=2)
    assert await fake.phase(promotion) == "Succeeded", await fake.succeeded_message(promotion)
    assert len(fake.helm.history("eu/payments-production", APP)) == 1


async def test_an_operator_that_dies_in_the_second_cluster_is_replaced(fake: FakeWorld) -> None:
    await regions(fake)
    promotion = await approved(fake)
    fake.clock.advance(timedelta(hours=2))
    await fake.until_hanging()
    await fake.kill()
    await fake.restart()
    await fake.advance(seconds=31)
    assert await fake.phase(promotion) == "Succeeded", await fake.succeeded_message(promotion)
    assert versions(fake) == {"eu": "1.0.0", "us": "1.0.0"}
    assert len(fake.helm.history("eu/payments-production", APP)) == 1


async def test_the_next_cluster_waits_until_it_answers(fake: FakeWorld) -> None:
    await regions(fake)
    promotion = await approved(fake)
    fake.clusters.clusters["us"].problem = "connection refused"
    await fake.advance(hours=3)
    assert await fake.gate(promotion, "Binding") == reasons.CLUSTER_NOT_READY
    assert "cluster us is not ready" in await fake.succeeded_message(promotion)
    fake.clusters.clusters["us"].problem = ""
    await fake.advance(seconds=10)
    await fake.advance(seconds=31)
    assert await fake.phase(promotion) == "Succeeded", await fake.succeeded_message(promotion)


async def test_nothing_starts_while_one_of_the_clusters_is_not_ready(fake: FakeWorld) -> None:
    await regions(fake)
    fake.clusters.clusters["us"].problem = "connection refused"
    await fake.advance(seconds=10)
    promotion = await approved(fake)
    assert versions(fake) == {}
    assert "cluster us is not ready" in await fake.succeeded_message(promotion)


async def test_a_cluster_that_was_taken_off_the_list_gets_nothing(fake: FakeWorld) -> None:
    await regions(fake)
    promotion = await approved(fake)
    await fake.edit("Environment", "production", target={"clusters": ["eu"]})
    await fake.advance(hours=2)
    assert versions(fake) == {"eu": "1.0.0"}
    assert await fake.phase(promotion) == "Rejected"
    assert "production no longer deploys to cluster us" in await fake.succeeded_message(promotion)


async def test_all_clusters_get_the_same_configuration(fake: FakeWorld) -> None:
    await regions(fake)
    promotion = await approved(fake)
    await fake.edit("Environment", "production", values={"greeting": "hello"})
    await fake.advance(hours=2)
    assert versions(fake) == {"eu": "1.0.0"}
    assert await fake.gate(promotion, "Binding") == reasons.PLAN_CHANGED
    assert "has changed since the promotion began in other clusters" in await fake.succeeded_message(promotion)
    await fake.edit("Environment", "production", values={})
    await fake.advance(seconds=31)
    assert await fake.phase(promotion) == "Succeeded", await fake.succeeded_message(promotion)


async def test_drift_is_found_and_reverted_in_the_cluster_where_it_is(fake: FakeWorld) -> None:
    await regions(fake, INTEGRATION, drift={"mode": "Correct"})
    await fake.promote(await fake.release("1.0.0"), "production")
    await fake.advance(seconds=1)
    await fake.advance(hours=2)
    await fake.helm.uninstall("us/payments-production", APP, timedelta(minutes=1))
    await look(fake)
    (row,) = (await fake.status("Environment", "production"))["drift"]
    assert row["namespace"] == "us/payments-production"
    assert versions(fake) == {"eu": "1.0.0", "us": "1.0.0"}, row
    assert len(fake.helm.history("eu/payments-production", APP)) == 1


async def test_drift_of_each_cluster_is_recorded_on_its_own(fake: FakeWorld) -> None:
    await regions(fake)
    await approved(fake)
    await fake.advance(hours=2)
    fake.helm.mutate = scaled()
    await look(fake)
    rows = (await fake.status("Environment", "production"))["drift"]
    assert [row["namespace"] for row in rows] == ["eu/payments-production", "us/payments-production"]
    for cluster in ("eu", "us"):
        record = await fake.status("ChangeRequest", f"unauthorized-production-payments.{cluster}")
        assert [row["object"] for row in record["findings"]] == ["Deployment payments-app"]


@pytest.mark.parametrize("result", ["Passed", "Failed"])
async def test_others_verify_the_release_once_it_runs_in_all_clusters(fake: FakeWorld, result: str) -> None:
    await regions(fake, exit={"verification": [*SMOKE["verification"], PEN_TEST]})
    promotion = await approved(fake)
    assert await fake.phase(promotion) == "Waiting"
    await fake.advance(hours=2)
    assert await fake.phase(promotion) == "AwaitingVerification"
    await attest(fake, promotion, result=result)
    await fake.advance(minutes=1)
    assert await fake.phase(promotion) == ("Succeeded" if result == "Passed" else "Failed"), (
        await fake.succeeded_message(promotion)
    )
    # A person decides about all clusters at once.
    assert versions(fake) == {"eu": "1.0.0", "us": "1.0.0"}


async def test_an_unknown_cluster_is_named(fake: FakeWorld) -> None:
    await regions(fake, target={"clusters": ["eu", "su"]})
    await fake.settle()
    rows = (await fake.status("Environment", "production"))["conditions"]
    ready = next(row for row in rows if row["type"] == "Ready")
    assert (
        "spec.target.clusters of production names su, but lockflight-system has no such Cluster (eu, us)"
        in (ready["message"])
    )


@pytest.mark.parametrize(("version", "phase"), [("1.0.0", "Succeeded"), ("1.1.0", "Waiting")])
async def test_only_new_values_pass_an_added_environment_and_do_so_in_all_clusters(
    fake: FakeWorld, version: str, phase: str
) -> None:
    await regions(fake, routes={"enabled": ["Values"]})
    await approved(fake)
    await fake.advance(hours=2)
    await fake.advance(days=2)
    await fake.release("1.1.0")
    await fake.environment("integration", INTEGRATION)
    await fake.edit("Environment", "production", promotesFrom=["integration"], values={"replicas": 3})
    await fake.change("values", f"payments-{version}", "HelmRollback")
    await fake.promote(f"payments-{version}", "production", name="again")
    await fake.settle()
    await fake.approve("values")
    await fake.advance(seconds=10)
    await fake.advance(hours=2)
    assert await fake.phase("again") == phase, await fake.succeeded_message("again")


async def test_a_cluster_whose_rollback_fails_is_not_recorded_as_rolled_back(fake: FakeWorld) -> None:
    await regions(fake)
    await approved(fake)
    await fake.advance(hours=2)
    promotion = await approved(fake, "1.1.0", strategy="HelmRollback")
    fake.helm.fail(APP)
    fake.helm.on_rollback = lambda: fake.helm.fail(APP, "ROLLBACK FAILED")
    await fake.advance(hours=2)
    assert "but not to us (failed, left as it is)" in await fake.succeeded_message(promotion)
    assert await waves(fake, promotion) == {"eu": "Deployed", "us": "Failed"}


async def test_the_only_cluster_of_a_list_is_rolled_back_when_others_fail_the_release(fake: FakeWorld) -> None:
    await regions(fake, target={"clusters": ["eu"]}, exit={"verification": [PEN_TEST]})
    await attest(fake, await approved(fake))
    await fake.advance(minutes=1)
    promotion = await approved(fake, "1.1.0", strategy="HelmRollback")
    await attest(fake, promotion, result="Failed")
    await fake.advance(minutes=1)
    assert versions(fake) == {"eu": "1.0.0"}
    assert (await fake.phase(promotion), await waves(fake, promotion)) == ("RolledBack", {"eu": "RolledBack"})


@played_once
async def awaiting_others(world: FakeWorld) -> str:
    """Others have passed 1.0.0. Both clusters run 1.1.0, for which their result is still missing."""
    await regions(world, exit={"verification": [PEN_TEST]})
    first = await approved(world)
    await world.advance(hours=2)
    await attest(world, first)
    await world.advance(minutes=1)
    promotion = await approved(world, "1.1.0", strategy="HelmRollback")
    await world.advance(hours=2)
    return promotion


@pytest.mark.parametrize("state", ["AwaitingVerification", "Aborted", "Failed"])
async def test_a_release_that_others_have_not_passed_is_verified_in_no_cluster(fake: FakeWorld, state: str) -> None:
    promotion = await awaiting_others(fake)
    if state == "Aborted":
        await fake.edit("Promotion", promotion, abort=True)
    elif state == "Failed":
        await attest(fake, promotion, result="Failed")
    await fake.advance(minutes=1)
    rows = (await fake.status("Environment", "production"))["targets"]
    assert [(row["version"], row["state"], "verifiedAt" in row) for row in rows] == [("1.1.0", state, False)] * 2
    fake.helm.fail(APP)
    await approved(fake, "1.2.0", strategy="HelmRollback")
    assert versions(fake)["eu"] == "1.0.0"


async def test_a_release_that_others_have_passed_is_verified_in_all_clusters(fake: FakeWorld) -> None:
    await attest(fake, await awaiting_others(fake))
    await fake.advance(minutes=1)
    rows = (await fake.status("Environment", "production"))["targets"]
    assert [(row["version"], row["state"], "verifiedAt" in row) for row in rows] == [("1.1.0", "Succeeded", True)] * 2


@pytest.mark.parametrize("abort", [False, True])
async def test_a_release_that_others_have_not_passed_is_rolled_back_everywhere(fake: FakeWorld, abort: bool) -> None:
    await fake.edit("Promotion", await awaiting_others(fake), abort=abort)
    await fake.settle()
    back = await fake.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "chg-1.1.0"}
    )
    await fake.advance(seconds=10)
    assert await fake.phase(back) == "Succeeded", await fake.succeeded_message(back)
    assert versions(fake) == {"eu": "1.0.0", "us": "1.0.0"}


@pytest.mark.parametrize("abort", [False, True])
async def test_a_hotfix_can_be_based_on_a_release_that_others_have_not_passed(fake: FakeWorld, abort: bool) -> None:
    await fake.edit("Promotion", await awaiting_others(fake), abort=abort)
    fix = await fake.release("1.1.1", type="Hotfix", basedOn={"name": "payments-1.1.0"})
    await fake.change("chg-fix", fix, "HelmRollback")
    promotion = await fake.promote(fix, "production")
    await fake.settle()
    await fake.approve("chg-fix")
    await fake.advance(seconds=10)
    await fake.advance(hours=2)
    assert versions(fake) == {"eu": "1.1.1", "us": "1.1.1"}, await fake.succeeded_message(promotion)


async def test_the_removal_of_an_old_copy_hides_no_cluster_from_those_who_ask_what_runs(fake: FakeWorld) -> None:
    await failed_in_us(fake)
    deps = fake.process.deps
    environment = deps.store.get(Environment, "payments", "production")
    assert environment is not None
    # After any change in the stack, the first who asks fills the cache.
    deps.store.put(environment.with_fields(metadata=environment.metadata.with_fields(resource_version="99999")))
    running_targets(deps, environment.for_removal("payments", RemovalOptions(left_in="eu/old")))
    rows = running_targets(deps, environment)
    assert [(row.namespace[:2], row.version) for row in rows] == [("eu", "1.1.0"), ("us", "1.0.0")]


@pytest.mark.parametrize("result", ["Passed", "Failed"])
async def test_others_also_judge_the_clusters_that_another_try_has_skipped(fake: FakeWorld, result: str) -> None:
    await regions(fake, exit={"verification": [PEN_TEST]})
    first = await approved(fake)
    await fake.advance(hours=2)
    await attest(fake, first)
    await fake.advance(minutes=1)
    await approved(fake, "1.1.0", strategy="HelmRollback")
    fake.helm.fail(APP)
    await fake.advance(hours=2)
    again = await fake.promote("payments-1.1.0", "production", name="again")
    await fake.advance(seconds=10)
    assert await waves(fake, again) == {"eu": "Unchanged", "us": "Deployed"}
    await attest(fake, again, result=result)
    await fake.advance(minutes=1)
    rows = (await fake.status("Environment", "production"))["targets"]
    assert [(row["version"], "verifiedAt" in row) for row in rows] == [("1.1.0", result == "Passed")] * 2
    fake.helm.fail(APP)
    await approved(fake, "1.2.0", strategy="HelmRollback")
    assert versions(fake)["eu"] == ("1.1.0" if result == "Passed" else "1.0.0")
