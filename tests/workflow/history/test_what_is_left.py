"""A removal does what its plan shows: it deletes hooks, names what stays, and records what is gone already."""

from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.manifest_comparison import as_helm_applies
from lockflight.ports.errors import UnreachableError
from lockflight.ports.helm import HelmJob, Rendered
from tests.fakes.helm import rendering
from tests.fakes.tools import merged
from tests.workflow.promotions.test_removing import removal, targets
from tests.workflow.promotions.test_waves import regions
from tests.workflow.targets.test_deployers import ARGO_CD, ToolWorld
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

TARGET = "payments-integration"
BY_PEOPLE = {"strategy": "RollForward", "steps": ["Promote it again"]}
HOOK, KEEP = {"helm.sh/hook": "pre-install"}, {"helm.sh/resource-policy": "keep"}


def _object(kind: str, name: str, annotations: dict[str, str], **content: Any) -> dict[str, Any]:
    version = "apps/v1" if kind in ("Deployment", "StatefulSet") else "v1"
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name, "annotations": annotations}, **content}


DATABASE, WORKER = _object("Deployment", "database", HOOK), _object("Deployment", "worker", KEEP)
VOLUME = _object("PersistentVolumeClaim", "files", HOOK)


def _chart(job: HelmJob) -> Rendered:
    return Rendered((*rendering(job).objects, *job.values.get("objects", ())))


def _make_live(world: FakeWorld, *objects: dict[str, Any], owner: str = "", namespace: str = TARGET) -> None:
    """They stay, whatever Helm does."""
    marked = (as_helm_applies(obj, owner, namespace) if owner else obj for obj in objects)
    lasting = {ref_of(obj, namespace): merged(obj, {"metadata": {"namespace": namespace}}) for obj in marked}
    before = world.cluster.lives
    world.cluster.lives = lambda address: {**before(address), **(lasting if address == namespace else {})}


async def _deploy(world: FakeWorld, version: str, *objects: dict[str, Any], **spec: Any) -> str:
    name = f"{spec.get('application', 'payments')}-{version}"
    await world.release(version, name=name, values={"app": {"objects": list(objects)}}, **spec)
    promotion = await world.promote(name, "integration")
    await world.settle()
    return promotion


@pytest.fixture
async def world(fake: FakeWorld) -> FakeWorld:
    """All applications share one namespace."""
    fake.helm._render = _chart
    await fake.environment("integration", {**INTEGRATION, "target": {"namespace": TARGET}})
    return fake


async def test_a_removal_deletes_hooks_without_data_and_names_the_rest(world: FakeWorld) -> None:
    queue = _object("StatefulSet", "queue", {}, spec={"volumeClaimTemplates": [{"metadata": {"name": "data"}}]})
    login, shared = _object("Secret", "login", HOOK), _object("ServiceAccount", "migrate", HOOK)
    await _deploy(world, "1.0.0", DATABASE, VOLUME, WORKER, queue, login, shared)
    await _deploy(world, "1.0.0", shared, application="ledger")
    claim = _object("PersistentVolumeClaim", "data-queue-0", {})
    _make_live(world, DATABASE, VOLUME, claim, {**login, "data": {"session": "YQ=="}}, shared)
    done = await removal(world, "payments-1.0.0")

    assert world.cluster.deleted == [("Deployment", "database", False)]
    planned = (await world.status("Promotion", done))["plan"]["removals"]
    assert {each["object"]: each["effect"] for each in planned} == {
        "Deployment/database": "Removed",
        "Deployment/payments-app": "Removed",
        "Deployment/worker": "Stays",
        "PersistentVolumeClaim/files": "Kept",
        "Secret/login": "Kept",
        "ServiceAccount/migrate": "Stays",
        "StatefulSet/queue": "Kept",
    }
    left = (
        "deployment.apps worker",
        "persistentvolumeclaim data-queue-0 files",
        "secret login",
        "serviceaccount migrate",
    )
    commands = " && ".join(f"kubectl -n {TARGET} delete {each}" for each in left)
    assert (await world.succeeded_message(done)).endswith(f"; to delete that, run {commands}")


async def test_hooks_are_deleted_even_if_helms_record_has_gone_before(
    world: FakeWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    await _deploy(world, "1.0.0", DATABASE, WORKER)
    _make_live(world, DATABASE)
    delete = world.cluster.delete_object

    async def fail_once(*_: Any, **__: Any) -> bool:
        monkeypatch.setattr(world.cluster, "delete_object", delete)
        raise UnreachableError("no answer")

    monkeypatch.setattr(world.cluster, "delete_object", fail_once)
    done = await removal(world, "payments-1.0.0")
    await world.advance(minutes=1)
    assert "not deleted: Deployment worker" in await world.succeeded_message(done)
    assert world.cluster.deleted == [("Deployment", "database", False)]


async def test_a_hook_that_owns_volumes_stays(world: FakeWorld) -> None:
    cluster = {**_object("Database", "own", HOOK), "apiVersion": "db.example/v1"}
    claim = _object("PersistentVolumeClaim", "own-1", {})
    claim["metadata"]["ownerReferences"] = [{"apiVersion": "db.example/v1", "kind": "Database", "name": "own"}]
    await _deploy(world, "1.0.0", cluster)
    _make_live(world, cluster, claim)
    assert "not deleted: Database own" in await world.succeeded_message(await removal(world, "payments-1.0.0"))
    assert world.cluster.deleted == []


async def test_a_hook_that_gets_data_during_the_uninstallation_stays(world: FakeWorld) -> None:
    login = _object("Secret", "login", HOOK)
    await _deploy(world, "1.0.0", login)
    _make_live(world, login)

    async def back_up() -> None:
        _make_live(world, {**login, "data": {"backupKey": "YQ=="}})

    world.faults.meanwhile["uninstall payments-app"] = back_up
    assert "not deleted: Secret login" in await world.succeeded_message(await removal(world, "payments-1.0.0"))
    assert world.cluster.deleted == []


async def test_what_flux_runs_from_another_namespace_is_not_taken_over(world: FakeWorld) -> None:
    _make_live(world, merged(WORKER, {"metadata": {"labels": {"helm.toolkit.fluxcd.io/name": "old"}}}), owner="old")
    taking = await _deploy(world, "1.0.0", WORKER, takeOver=True)
    assert await world.gate(taking, "Binding") == "ClaimedByOtherApplication"


async def _in_production(world: FakeWorld, *objects: dict[str, Any]) -> str:
    world.helm._render = _chart
    await world.environment("production", PRODUCTION)
    release = await world.release("1.0.0", values={"app": {"objects": list(objects)}})
    await world.change("chg-1", release)
    await world.promote(release, "production")
    await world.settle()
    await world.approve("chg-1")
    await world.settle()
    return release


async def test_approvers_do_not_read_removed_for_what_stays(fake: FakeWorld) -> None:
    release = await _in_production(fake, DATABASE, VOLUME, WORKER)
    _make_live(fake, DATABASE, VOLUME, namespace="payments-production")
    await fake.change("chg-2", release, action="Remove", rollbackPlan=BY_PEOPLE)
    await fake.settle()
    (plan,) = (await fake.status("ChangeRequest", "chg-2"))["plans"]
    assert [each["object"] for each in plan["changes"]] == ["Deployment database", "Deployment payments-app"]
    assert "also emergencies and rollbacks" in plan["summary"]
    assert "PersistentVolumeClaim files left behind" in "; ".join(plan["riskReasons"])


async def test_what_went_with_its_namespace_is_removed_under_a_change_of_its_own(fake: FakeWorld) -> None:
    release = await _in_production(fake)
    await fake.change("chg-2", release, action="Remove", rollbackPlan=BY_PEOPLE)
    await fake.settle()
    before = (await fake.status("ChangeRequest", "chg-2"))["planDigest"]
    await fake.helm.uninstall("payments-production", "payments-app", None)
    del fake.cluster.namespaces["payments-production"]
    await fake.restart()
    done = await removal(fake, release, "production", changeRequestRef={"name": "chg-2"})

    status = await fake.status("ChangeRequest", "chg-2")
    assert (await fake.phase(done), status["planDigest"] == before) == ("Waiting", False)
    assert "it deletes nothing" in status["plans"][0]["summary"]
    assert "first deployment" not in "; ".join(status["plans"][0]["riskReasons"])
    await fake.approve("chg-2")
    await fake.settle()
    assert "the namespace no longer exists" in await fake.succeeded_message(done)
    assert await targets(fake, "production") == []
    assert fake.records(AuditAction.APPLIED)[-1].spec.facts["plan"]["removes"][0]["gone"]
    conditions = (await fake.status("ChangeRequest", "chg-2"))["conditions"]
    assert not any("covers a rollback" in each["message"] for each in conditions)


async def test_without_helms_record_nothing_is_deleted_and_what_still_runs_is_named(world: FakeWorld) -> None:
    await _deploy(world, "1.0.0", WORKER)
    await world.helm.uninstall(TARGET, "payments-app", None)
    _make_live(world, WORKER, owner="payments-app")
    handover = await removal(world, "payments-1.0.0", name="leave", removal={"keepRunning": True})
    assert "record that: lockflight -n payments remove payments --env " in await world.succeeded_message(handover)

    done = await removal(world, "payments-1.0.0")
    assert "payments-app was no longer installed; not deleted: Deployment worker" in await world.succeeded_message(done)
    assert (await targets(world), world.cluster.deleted) == ([], [])


async def test_another_application_takes_an_object_once_it_is_let_go(world: FakeWorld) -> None:
    await _deploy(world, "1.0.0", WORKER)
    _make_live(world, WORKER, owner="payments-app")
    taking = await _deploy(world, "1.0.0", WORKER, application="worker", takeOver=True)
    assert await world.gate(taking, "Binding") == "ClaimedByOtherApplication"

    world.cluster.requests.clear()
    dropping = await _deploy(world, "1.1.0")
    assert (await world.status("Promotion", dropping))["plan"]["removals"][0]["effect"] == "Stays"
    await world.advance(minutes=1)
    assert await world.phase(taking) == "Succeeded"
    assert ("patch", "Deployment", TARGET, "worker") in world.cluster.requests


async def test_the_promotion_that_a_removal_ends_reports_no_drift(fake: FakeWorld) -> None:
    release = await _in_production(fake)
    waiting = await fake.promote(await fake.release("1.1.0"), "production")
    await fake.change("chg-2", release, action="Remove", rollbackPlan=BY_PEOPLE)
    await removal(fake, release, "production", changeRequestRef={"name": "chg-2"})
    await fake.approve("chg-2")
    await fake.settle()
    assert await fake.phase(waiting) == "Rejected"
    assert await fake.gate(waiting, "Drift") != "DriftDetected"


async def test_a_removal_that_fails_after_helms_record_has_gone_names_the_hooks(world: FakeWorld) -> None:
    await _deploy(world, "1.0.0", DATABASE)
    _make_live(world, DATABASE)
    world.helm.fail("payments-app", "post-delete hooks failed", at="wait")
    done = await removal(world, "payments-1.0.0")
    assert "post-delete hooks failed; not deleted: Deployment database" in await world.succeeded_message(done)


async def test_the_tool_does_not_bring_back_what_was_removed_as_gone() -> None:
    world = ToolWorld()
    await world.environment("integration", {**INTEGRATION, "deployer": ARGO_CD})
    await world.deploy("1.0.0")
    await world.helm.uninstall(TARGET, "payments-app", None)
    assert world.tools.pinned_in(TARGET)
    assert await world.phase(await removal(world, "payments-1.0.0")) == "Succeeded"
    assert not world.tools.pinned_in(TARGET)


@pytest.mark.parametrize(("gone", "removals"), [(["eu"], ["first", "second"]), (["eu", "us"], ["first"])])
async def test_clusters_in_which_it_is_gone_come_last(fake: FakeWorld, gone: list[str], removals: list[str]) -> None:
    await regions(fake, INTEGRATION)
    await fake.promote(await fake.release("1.0.0"), "production")
    await fake.advance(seconds=1)
    await fake.advance(hours=2)
    for cluster in gone:
        await fake.helm.uninstall(f"{cluster}/payments-production", "payments-app", None)
    for name in removals:
        await removal(fake, "payments-1.0.0", "production", name)
        await fake.advance(seconds=1)
        assert await fake.phase(name) == "Succeeded", await fake.succeeded_message(name)
    assert await targets(fake, "production") == []
