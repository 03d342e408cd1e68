"""Removing an application from an environment."""

from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.policy.plans.model import HelmStatus, Revision
from tests.workflow.played_once import played_once
from tests.workflow.targets.test_drift import DETECT, drift, look
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld, World

TWO: dict[str, dict[str, Any]] = {"api": {}, "web": {}}


@played_once
async def runs(world: World, environment: str = "integration", **spec: Any) -> str:
    """A bundle of two that runs in integration."""
    await world.environment("integration", INTEGRATION)
    release = await world.release("1.0.0", values=TWO, **spec)
    await world.promote(release, "integration")
    await world.settle()
    assert set(await world.running("integration")) == {"api", "web"}
    return release


async def removal(
    world: World, release: str, environment: str = "integration", name: str = "remove", **spec: Any
) -> str:
    await world.promote(release, environment, name=name, action="Remove", **spec)
    await world.settle()
    return name


async def targets(world: World, environment: str = "integration") -> list[str]:
    return [row["release"] for row in (await world.status("Environment", environment)).get("targets", [])]


async def test_a_removal_uninstalls_the_application_and_updates_every_status(world: World) -> None:
    release = await runs(world)
    done = await removal(world, release)

    assert await world.phase(done) == "Succeeded"
    assert await world.running("integration") == {}
    assert await targets(world) == []
    status = await world.status("Promotion", done)
    assert [(c["helmRelease"], c["state"]) for c in status["components"]] == [
        (f"{world.stack}-api", "Removed"),
        (f"{world.stack}-web", "Removed"),
    ]
    assert [row["release"] for row in status["plan"]["removes"]] == [release, release]
    deployment_record = (await world.status("Release", release))["environments"][0]
    assert "runningSince" not in deployment_record
    assert deployment_record["signedOffAt"]
    assert not (await world.status("Release", release)).get("inUse")


async def deployed(world: World, *versions: str) -> None:
    for replicas, version in enumerate(versions, 2):
        values = {name: {"replicaCount": replicas} for name in TWO}
        await world.promote(await world.release(version, values=values), "integration", name=version)
        await world.advance(minutes=1)


async def installed_anew(fake: FakeWorld, *, is_outdated: bool) -> None:
    """Helm was at revision 3 before a removal, and is at 2 now. Version 0.5.0 has stored the highest number ever."""
    await runs(fake)
    await fake.edit("Environment", "integration", **DETECT)
    await deployed(fake, "1.1.0", "1.2.0")
    await removal(fake, "payments-1.2.0")
    await fake.advance(minutes=1)
    await deployed(fake, "2.0.0", "2.1.0")
    environment = await fake.raw("Environment", "integration")
    (row,) = environment["status"]["targets"]
    assert [each["revision"] for each in row["revisions"]] == [2, 2]
    if is_outdated:
        row = row | {"revisions": [each | {"revision": 3} for each in row["revisions"]]}
        fake.cluster.put(environment | {"status": environment["status"] | {"targets": [row]}})


@pytest.mark.parametrize("is_outdated", [False, True], ids=["status of today", "status of 0.5.0"])
async def test_revisions_from_before_a_removal_cause_no_drift(fake: FakeWorld, is_outdated: bool) -> None:
    await installed_anew(fake, is_outdated=is_outdated)
    for name in ("1.1.0", "2.1.0"):
        await fake.delete("Promotion", name)
    await deployed(fake, "2.2.0")
    assert await fake.phase("2.2.0") == "Succeeded"


async def upgrade_by_hand_is_drift(fake: FakeWorld) -> None:
    await look(fake)
    assert await drift(fake) == []
    assert fake.helm.upgrade_by_hand(fake.target("integration"), "payments-api", replicaCount=9) == 3
    await fake.advance(hours=1)
    await look(fake)
    (row,) = await drift(fake)
    assert (row["state"], row["objects"][0]["name"]) == ("Drifted", "payments-api")


@pytest.mark.parametrize("is_outdated", [False, True], ids=["status of today", "status of 0.5.0"])
async def test_an_upgrade_by_hand_is_drift_although_a_deleted_promotion_had_its_number(
    fake: FakeWorld, is_outdated: bool
) -> None:
    await installed_anew(fake, is_outdated=is_outdated)
    for name in ("1.1.0", "1.2.0", "remove", "2.1.0"):
        await fake.delete("Promotion", name)
    await upgrade_by_hand_is_drift(fake)


@pytest.mark.parametrize("deleted", [[], ["remove", "2.0.0", "2.1.0"]])
async def test_an_upgrade_by_hand_is_drift_although_a_rollback_had_its_number_before_a_removal(
    fake: FakeWorld, deleted: list[str]
) -> None:
    first = await runs(fake)
    await fake.edit("Environment", "integration", **DETECT)
    await deployed(fake, "1.1.0")
    await fake.promote(first, "integration", name="back", action="Rollback")
    await fake.advance(minutes=1)
    assert await fake.phase(await removal(fake, first)) == "Succeeded"
    await fake.advance(minutes=1)
    await deployed(fake, "2.0.0", "2.1.0")
    for name in deleted:
        await fake.delete("Promotion", name)
    await upgrade_by_hand_is_drift(fake)


async def test_a_revert_of_drift_is_no_drift_after_a_stored_revision_was_corrected(fake: FakeWorld) -> None:
    await installed_anew(fake, is_outdated=True)
    await upgrade_by_hand_is_drift(fake)
    await fake.edit("Environment", "integration", drift={"mode": "Correct"})
    for _ in range(4):
        await fake.advance(hours=1)
        await look(fake)
    (row,) = (await fake.status("Environment", "integration"))["targets"]
    assert ([each["revision"] for each in row["revisions"]], await drift(fake)) == ([4, 2], [])


async def test_a_removed_application_can_be_deployed_again(world: World) -> None:
    release = await runs(world)
    await removal(world, release)
    again = await world.promote(release, "integration", name="again")
    await world.settle()
    assert await world.phase(again) == "Succeeded"
    assert await targets(world) == [release]


async def test_gates_about_new_content_do_not_apply_to_a_removal(fake: FakeWorld) -> None:
    release = await runs(fake)
    done = await removal(fake, release)
    rows = {g["name"]: g["outcome"] for g in (await fake.status("Promotion", done))["gates"]}
    assert {rows[name] for name in ("Order", "Soak", "Source", "Artifacts", "Evidence", "Version", "Drift")} == {
        "NotApplicable"
    }
    assert {rows[name] for name in ("Binding", "Rules", "Hold", "Freeze", "Requires", "Concurrency")} <= {
        "Passed",
        "NotApplicable",
    }


async def test_only_a_deployed_release_can_be_removed(fake: FakeWorld) -> None:
    release = await runs(fake)
    other = await fake.release("1.1.0", values=TWO)
    wrong = await removal(fake, other)
    assert (await fake.phase(wrong), await fake.gate(wrong, "Binding")) == ("Rejected", "ReleaseNotDeployed")
    assert f"the deployed release is {release}" in await fake.succeeded_message(wrong)

    await removal(fake, release, name="right")
    nothing = await removal(fake, release, name="twice")
    assert (await fake.phase(nothing), await fake.gate(nothing, "Binding")) == ("Rejected", "NothingToRemove")


@pytest.mark.parametrize("held", ["freeze", "hold"])
async def test_a_freeze_or_a_hold_blocks_a_removal(fake: FakeWorld, held: str) -> None:
    release = await runs(fake)
    if held == "freeze":
        await fake.freeze()
    else:
        await fake.edit("Environment", "integration", hold={"reason": "INC-77"})
    kept = await removal(fake, release)
    assert await fake.phase(kept) == "OnHold"
    assert set(await fake.running("integration")) == {"api", "web"}


async def test_an_application_can_be_removed_from_a_retired_environment(fake: FakeWorld) -> None:
    release = await runs(fake)
    await fake.edit("Environment", "integration", retired=True)
    assert await fake.phase(await removal(fake, release)) == "Succeeded"
    ready = next(c for c in (await fake.status("Environment", "integration"))["conditions"] if c["type"] == "Ready")
    assert ready["message"] == "no release may enter; nothing is running"


async def test_a_required_application_cannot_be_removed(fake: FakeWorld) -> None:
    release = await runs(fake)
    await fake.create_target_namespace("integration", "Integration", "shop")
    needs = [{"application": "payments", "version": ">=1"}]
    await fake.release("1.0.0", name="shop-1", application="shop", requires=needs)
    await fake.promote("shop-1", "integration")
    kept = await removal(fake, release)
    assert await fake.gate(kept, "Requires") == "RequiredByDependent"

    await removal(fake, "shop-1", name="shop-goes")
    assert await fake.phase("shop-goes") == "Succeeded"
    assert await fake.phase(kept) == "Succeeded"


async def test_a_waiting_promotion_that_requires_it_blocks_the_removal(fake: FakeWorld) -> None:
    release = await runs(fake)
    await fake.freeze()
    await fake.create_target_namespace("integration", "Integration", "shop")
    needs = [{"application": "payments", "version": ">=1"}]
    await fake.release("1.0.0", name="shop-1", application="shop", requires=needs)
    await fake.promote("shop-1", "integration")
    await fake.settle()
    kept = await removal(fake, release)
    assert await fake.gate(kept, "Requires") == "RequiredByDependent"


@played_once
async def controlled(fake: FakeWorld) -> str:
    """Production runs 1.0.0 under a change."""
    await fake.environment("production", PRODUCTION)
    release = await fake.release("1.0.0", values=TWO)
    await fake.change("chg-1", release)
    await fake.promote(release, "production")
    await fake.settle()
    await fake.approve("chg-1")
    await fake.settle()
    await fake.review("chg-1")
    await fake.settle()
    assert await targets(fake, "production") == [release]
    return release


async def test_under_change_control_a_removal_needs_a_change_for_removal(fake: FakeWorld) -> None:
    release = await controlled(fake)
    kept = await removal(fake, release, "production")
    assert await fake.gate(kept, "ChangeControl") == "NoMatchingChange"

    await fake.change("chg-2", release, "Manual", action="Remove")
    await fake.settle()
    plan = (await fake.status("ChangeRequest", "chg-2"))["plans"][0]
    assert plan["digest"] == (await fake.status("Promotion", kept))["plan"]["digest"]
    assert "payments-api: removed" in plan["summary"]
    assert plan["risk"] == "High"
    assert await fake.gate(kept, "ChangeControl") == "ApprovalsMissing"
    await fake.approve("chg-2")
    await fake.settle()
    assert await fake.phase(kept) == "Succeeded"
    assert await fake.running("production") == {}
    change = await fake.status("ChangeRequest", "chg-2")
    assert (change["phase"], change["usedBy"][0]["finished"]) == ("Review", True)
    assert change["plans"] == [plan]


async def test_a_change_permits_either_a_deployment_or_a_removal(fake: FakeWorld) -> None:
    release = await controlled(fake)
    await fake.change("brings", release, "HelmRollback")
    await fake.change("removes", release, "Manual", action="Remove")
    await fake.settle()
    for change in ("brings", "removes"):
        await fake.approve(change)
    removing = await removal(fake, release, "production", changeRequestRef={"name": "brings"})
    bringing = await fake.promote(release, "production", name="bring", changeRequestRef={"name": "removes"})
    await fake.settle()
    for promotion in (removing, bringing):
        assert await fake.phase(promotion) == "Rejected"
        assert await fake.gate(promotion, "ChangeControl") == "ChangeForAnotherAction"
    assert set(await fake.running("production")) == {"api", "web"}


async def test_the_approval_of_a_removal_binds_to_the_deployed_revisions(fake: FakeWorld) -> None:
    release = await controlled(fake)
    await fake.change("chg-2", release, "Manual", action="Remove")
    await fake.settle()
    await fake.approve("chg-2")
    await fake.freeze()
    kept = await removal(fake, release, "production")
    fake.helm.put("payments-production", Revision("payments-api", 2, HelmStatus.DEPLOYED))
    await fake.delete("FreezeWindow", "stop")
    await fake.settle()
    assert await fake.gate(kept, "ChangeControl") == "ApprovalsMissing"
    assert ("uninstall", "payments-web") not in fake.helm.calls


async def test_a_removal_that_has_failed_halfway_needs_new_approvals(fake: FakeWorld) -> None:
    release = await controlled(fake)
    await fake.change("chg-2", release, "Manual", action="Remove")
    await fake.settle()
    await fake.approve("chg-2")
    fake.helm.fail("payments-api", "a finalizer holds it")
    assert await fake.phase(await removal(fake, release, "production")) == "Failed"
    again = await removal(fake, release, "production", name="again")
    assert await fake.gate(again, "ChangeControl") == "ApprovalsMissing"


async def test_a_removal_is_recorded_before_helm_starts(fake: FakeWorld) -> None:
    release = await runs(fake)
    await removal(fake, release)
    entry = fake.records(AuditAction.APPLIED)[-1].spec.facts
    assert (entry["action"], entry["removes"]) == ("Remove", ["payments-api", "payments-web"])
    assert [row["helmRelease"] for row in entry["plan"]["removes"]] == ["payments-api", "payments-web"]


async def test_a_removal_that_fails_halfway_reports_what_is_left(fake: FakeWorld) -> None:
    release = await runs(fake)
    fake.helm.fail("payments-api", "a finalizer holds it")
    failed = await removal(fake, release)
    assert await fake.phase(failed) == "Failed"
    assert "removed: payments-web; left: payments-api" in await fake.succeeded_message(failed)
    (row,) = (await fake.status("Environment", "integration"))["targets"]
    assert (row["state"], row.get("verifiedAt")) == ("PartlyRemoved", None)
    assert (await fake.status("Environment", "integration"))["running"] == f"{release} (PartlyRemoved)"

    assert await fake.phase(await removal(fake, release, name="again")) == "Succeeded"
    assert await targets(fake) == []


async def test_a_revision_deployed_by_hand_meanwhile_is_not_removed(fake: FakeWorld) -> None:
    release = await runs(fake)
    # The last is removed first: somebody acts on the other one then.
    uninstall = fake.helm.uninstall

    async def and_then(namespace: str, name: str, timeout: Any, **options: Any) -> Any:
        fake.helm.put(namespace, Revision("payments-api", 2, HelmStatus.DEPLOYED))
        return await uninstall(namespace, name, timeout, **options)

    fake.helm.uninstall = and_then  # type: ignore[method-assign]
    failed = await removal(fake, release)
    assert await fake.phase(failed) == "Failed"
    assert "payments-api is at revision 2" in await fake.succeeded_message(failed)
    assert "api" in await fake.running("integration")


async def test_an_abort_leaves_the_remaining_helm_releases(fake: FakeWorld) -> None:
    release = await runs(fake)
    uninstall = fake.helm.uninstall

    async def and_then(namespace: str, name: str, timeout: Any, **options: Any) -> Any:
        fake.edit_before_watch("Promotion", "remove", abort=True)
        await fake.watch()
        return await uninstall(namespace, name, timeout, **options)

    fake.helm.uninstall = and_then  # type: ignore[method-assign]
    aborted = await removal(fake, release)
    assert await fake.phase(aborted) == "Aborted"
    assert "left: payments-api" in await fake.succeeded_message(aborted)


async def test_nothing_is_removed_from_a_namespace_of_another_stack(fake: FakeWorld) -> None:
    release = await runs(fake)
    uninstall = fake.helm.uninstall

    async def dies(namespace: str, name: str, timeout: Any, **options: Any) -> Any:
        fake.cluster.put_namespace(namespace, stack="other", environment="integration", tier="Integration")
        raise KeyboardInterrupt

    fake.helm.uninstall = dies  # type: ignore[method-assign]
    with pytest.raises(KeyboardInterrupt):
        await removal(fake, release)
    fake.helm.uninstall = uninstall  # type: ignore[method-assign]
    await fake.restart()
    assert await fake.phase("remove") == "Failed"
    assert set(await fake.running("integration")) == {"api", "web"}
