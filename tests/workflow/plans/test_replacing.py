"""Releases that change an immutable field: found while planning, and replaced only where the release allows it."""

from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.policy.targets.drift.manifest_comparison import as_helm_applies
from lockflight.ports.errors import RefusedError, UnreachableError
from lockflight.ports.helm import HelmJob, Rendered
from tests.fakes.helm import rendering
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

DB = ["StatefulSet/db"]
ORPHANED = ("StatefulSet", "db", True)


def _chart(job: HelmJob) -> Rendered:
    pod = {"spec": {"containers": [{"name": "db", "image": "registry.example/db@sha256:" + "a" * 64}]}}
    spec = {"serviceName": job.values.get("service", "db"), "replicas": job.values.get("size", 1), "template": pod}
    database = {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"}, "spec": spec}
    unplanned = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "unplanned"}}
    surprises = [unplanned] if job.labels and job.values.get("surprise") else []
    return Rendered((*rendering(job).objects, database, *surprises))


@pytest.fixture
async def running(fake: FakeWorld) -> FakeWorld:
    """Version 1.0.0 runs in integration."""
    fake.helm._render = _chart
    fake.cluster.immutable["StatefulSet"] = "serviceName"
    await fake.environment("integration", INTEGRATION)
    await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    return fake


async def _promote(fake: FakeWorld, version: str, values: dict[str, Any], **spec: Any) -> str:
    promotion = await fake.promote(await fake.release(version, values={"app": values}, **spec), "integration")
    await fake.settle()
    return promotion


def _dry_runs(fake: FakeWorld) -> int:
    return sum(request[0] == "dry run" for request in fake.cluster.requests)


async def test_an_ordinary_release_needs_no_dry_run(running: FakeWorld) -> None:
    promotion = await _promote(running, "1.1.0", {"size": 3, "replicaCount": 2})
    assert (await running.phase(promotion), _dry_runs(running)) == ("Succeeded", 0)


async def test_without_the_permission_nothing_starts_and_the_fix_gets_through(running: FakeWorld) -> None:
    promotion = await _promote(running, "1.1.0", {"service": "other"})
    binding = next(g for g in (await running.status("Promotion", promotion))["gates"] if g["name"] == "Binding")
    assert binding["reason"] == "ImmutableField"
    assert "StatefulSet db (spec.serviceName)" in binding["message"]
    assert binding["message"].endswith("--replace StatefulSet/db")
    assert (running.helm.calls, running.cluster.deleted) == ([("upgrade", "payments-app")], [])

    fixed = await _promote(running, "1.1.1", {"service": "other"}, replace=DB)
    assert (await running.phase(fixed), running.cluster.deleted) == ("Succeeded", [ORPHANED])
    assert running.records(AuditAction.APPLIED)[-1].spec.facts["mayReplace"] == DB
    finished = next(r for r in running.records(AuditAction.FINISHED) if r.spec.subject.name == fixed)
    assert finished.spec.facts["components"][0]["replaced"] == DB


async def test_a_waiting_promotion_does_not_try_to_start_again(running: FakeWorld) -> None:
    """It would reserve the target for that, and keep its fix from starting."""
    await _promote(running, "1.1.0", {"service": "other"})
    await running.release("1.1.1")
    await running.settle()
    assert _dry_runs(running) == 1


async def test_a_named_object_that_can_be_updated_stays(running: FakeWorld) -> None:
    promotion = await _promote(running, "1.1.0", {"size": 3}, replace=DB)
    assert (await running.phase(promotion), running.cluster.deleted) == ("Succeeded", [])


async def test_a_dry_run_that_fails_is_no_alarm(running: FakeWorld) -> None:
    running.cluster.refused["dry run", "StatefulSet"] = UnreachableError("a webhook does not answer")
    assert await running.phase(await _promote(running, "1.1.0", {"service": "other"})) == "Succeeded"


async def test_a_deleted_object_comes_back_if_helm_never_starts(running: FakeWorld) -> None:
    promotion = await _promote(running, "1.1.0", {"service": "other", "surprise": True}, replace=DB)
    assert await running.phase(promotion) == "RolledBack"
    assert "nothing was changed" not in await running.succeeded_message(promotion)
    assert running.helm.calls[-1] == ("rollback", "payments-app")


async def test_after_a_crash_the_object_is_not_deleted_again(running: FakeWorld) -> None:
    release = await running.release("1.1.0", values={"app": {"service": "other"}}, replace=DB)
    promotion = await running.promote(release, "integration")
    await running.until_hanging()
    await running.kill()
    await running.restart()
    await running.settle()
    assert (await running.phase(promotion), running.cluster.deleted) == ("Succeeded", [ORPHANED])


async def test_a_refused_deletion_is_not_recorded_as_a_replacement(running: FakeWorld) -> None:
    running.cluster.refused["delete", "StatefulSet"] = RefusedError("not allowed")
    promotion = await _promote(running, "1.1.0", {"service": "other"}, replace=DB)
    message = await running.succeeded_message(promotion)
    assert message.endswith("could not replace StatefulSet/db: not allowed; nothing was changed")
    assert not (await running.status("Promotion", promotion))["components"][0].get("replaced")


async def test_an_object_of_another_helm_release_is_never_deleted(running: FakeWorld) -> None:
    owner = {"annotations": {"meta.helm.sh/release-name": "other"}}
    running.helm.mutate = lambda obj: {**obj, "metadata": obj["metadata"] | owner} if "db" in str(obj) else obj
    promotion = await _promote(running, "1.1.0", {"service": "other"}, replace=DB)
    assert "it does not belong to Helm release payments-app" in await running.succeeded_message(promotion)
    assert running.cluster.deleted == []


async def _rename(fake: FakeWorld, version: str, values: dict[str, Any], **spec: Any) -> str:
    fake.helm.mutate = lambda obj: as_helm_applies(obj, "payments-app", fake.target("integration"))
    release = await fake.release(version, values={"site": {"service": "other", **values}}, **spec)
    promotion = await fake.promote(release, "integration")
    await fake.settle()
    return promotion


async def test_an_object_that_moves_is_named_and_replaced_like_any_other(running: FakeWorld) -> None:
    assert await running.gate(await _rename(running, "1.1.0", {}), "Binding") == "ImmutableField"
    fixed = await _rename(running, "1.1.1", {}, replace=DB)
    assert (await running.phase(fixed), running.cluster.deleted[0]) == ("Succeeded", ORPHANED)

    running.helm.mutate = lambda obj: as_helm_applies(obj, "payments-site", running.target("integration"))
    running.cluster.deleted.clear()
    back = await running.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await running.settle()
    assert (await running.phase(back), running.cluster.deleted[0]) == ("Succeeded", ORPHANED)


async def test_the_giving_component_brings_a_deleted_object_back_if_helm_never_starts(running: FakeWorld) -> None:
    promotion = await _rename(running, "1.1.0", {"surprise": True}, replace=DB)
    assert (await running.phase(promotion), running.helm.calls[-1]) == ("RolledBack", ("rollback", "payments-app"))


async def test_a_rollback_may_replace_what_the_releases_since_then_named(running: FakeWorld) -> None:
    await _promote(running, "1.1.0", {"service": "other"}, replace=DB)
    await _promote(running, "1.2.0", {"service": "other"})
    back = await running.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await running.settle()
    assert (await running.phase(back), running.cluster.deleted) == ("Succeeded", [ORPHANED, ORPHANED])


async def test_approvals_are_bound_to_what_may_be_replaced(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    digests = set()
    for version, replace in (("1.0.0", []), ("1.0.1", []), ("1.0.2", DB)):
        release = await fake.release(version, values={"app": {"greeting": "same"}}, replace=replace)
        change = await fake.change(f"chg-{version}", release)
        await fake.settle()
        digests.add((await fake.status("ChangeRequest", change))["planDigest"])
    assert len(digests) == 2
