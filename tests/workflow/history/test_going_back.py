"""A rollback keeps what cannot return, says what runs if it fails, and leaves the keys of an application alone."""

from collections.abc import Mapping
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.ports.errors import RefusedError
from lockflight.ports.helm import HelmJob, Rendered
from tests.fakes.helm import rendering
from tests.fakes.tools import unpacked
from tests.workflow.targets.test_deployers import ARGO_CD, TARGET, ToolWorld, image
from tests.workflow.targets.test_drift import drift, look, scaled
from tests.workflow.world import INTEGRATION, FakeWorld

Object = Mapping[str, Any]
KEPT = [{"object": "Disk/data", "field": "spec.size", "value": "2Gi"}]


def _chart(job: HelmJob) -> Rendered:
    spec = {"size": job.values.get("size", "1Gi"), "replicas": 1}
    disk = {"apiVersion": "example.com/v1", "kind": "Disk", "metadata": {"name": "data"}, "spec": spec}
    return Rendered((*rendering(job).objects, disk))


async def _deploy(world: FakeWorld, version: str, **values: Any) -> str:
    promotion = await world.promote(await world.release(version, values={"app": values}), "integration")
    await world.settle()
    return promotion


async def _grown(world: FakeWorld, spec: Object = INTEGRATION) -> None:
    """1.1.0 runs, and its disk cannot shrink to that of 1.0.0."""
    world.helm._render = _chart
    await world.environment("integration", spec)
    await _deploy(world, "1.0.0")
    await _deploy(world, "1.1.0", size="2Gi", image=image("1.1.0"))
    world.cluster.immutable["Disk"], reapplied = "size", world.cluster.reapplied

    async def refuse_to_shrink(namespace: str, obj: Object) -> Object:
        if obj["kind"] == "Disk" and obj["spec"]["size"] == "1Gi":
            msg = "it cannot shrink"
            raise RefusedError(msg)
        return await reapplied(namespace, obj)

    world.cluster.reapplied = refuse_to_shrink  # type: ignore[method-assign]


async def _roll_back(world: FakeWorld) -> str:
    promotion = await world.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await world.settle()
    return promotion


async def test_the_kept_field_is_in_the_result_and_in_the_audit_trail(fake: FakeWorld) -> None:
    await _grown(fake)
    back = await _roll_back(fake)
    assert (await fake.succeeded_message(back)).endswith("does not let it return: spec.size (2Gi) of Disk data")
    assert fake.records(AuditAction.FINISHED)[-1].spec.facts["components"][0]["kept"] == KEPT
    assert [each.value for each in fake.helm.options[-1].kept] == ["2Gi"]


async def _with_databases(fake: FakeWorld, replicas: int, *names: str) -> None:
    def chart(job: HelmJob) -> Rendered:
        spec = {
            "replicas": job.values["replicas"],
            "volumeClaimTemplates": [{"metadata": {"name": "data"}}],
            "persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete"},
        }
        database = {"apiVersion": "apps/v1", "kind": "StatefulSet", "spec": spec}
        return Rendered((*rendering(job).objects, *({**database, "metadata": {"name": name}} for name in names)))

    fake.helm._render = chart
    await fake.environment("integration", INTEGRATION)
    await _deploy(fake, "1.0.0", replicas=2)
    await _deploy(fake, "1.1.0", replicas=replicas)


async def test_a_rollback_retains_more_volumes_than_its_status_can_list(fake: FakeWorld) -> None:
    await _with_databases(fake, 3, *(f"db-{number}" for number in range(35)))
    back = await _roll_back(fake)
    assert [each.value for each in fake.helm.options[-1].kept] == ["Retain"] * 35
    assert (await fake.status("Promotion", back))["unlisted"] == {"components[0].kept": 3}


@pytest.mark.parametrize(("replicas", "kept"), [(3, ["Retain"]), (2, [])])
async def test_a_rollback_that_takes_pods_away_retains_their_volumes(
    fake: FakeWorld, replicas: int, kept: list[str]
) -> None:
    await _with_databases(fake, replicas, "db")
    message = await fake.succeeded_message(await _roll_back(fake))
    assert [each.value for each in fake.helm.options[-1].kept] == kept
    assert message.endswith(
        "so that no volume is deleted: StatefulSet db" if kept else "deployed to payments-integration"
    )


@pytest.mark.parametrize("later", [["size"], ["size", "owner"]])
async def test_a_rollback_leaves_the_fields_that_a_crd_has_gained(fake: FakeWorld, later: list[str]) -> None:
    def versions(fields: list[str], required: list[str]) -> list[Object]:
        spec = {"type": "object", "properties": {name: {"type": "string"} for name in fields}, "required": required}
        schema = {"type": "object", "properties": {"spec": spec}}
        return [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}]

    def chart(job: HelmJob) -> Rendered:
        fields = list(job.values["fields"])
        definition = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition"}
        definition |= {"metadata": {"name": "queues.example.com"}, "spec": {"versions": versions(fields, fields)}}
        return Rendered((*rendering(job).objects, definition))

    fake.helm._render = chart
    resources = {"clusterResources": ["customresourcedefinitions.apiextensions.k8s.io"]}
    await fake.environment("integration", {**INTEGRATION, "target": resources})
    await _deploy(fake, "1.0.0", fields=["size"])
    await _deploy(fake, "1.1.0", fields=later)
    message = await fake.succeeded_message(await _roll_back(fake))
    has_gained = "owner" in later
    assert [each.value for each in fake.helm.options[-1].kept] == [versions(later, ["size"])] * has_gained
    assert message.endswith(
        "CustomResourceDefinition queues.example.com" if has_gained else "deployed to payments-integration"
    )


async def test_a_deployment_keeps_nothing(fake: FakeWorld) -> None:
    await _grown(fake)
    assert await fake.gate(await _deploy(fake, "1.2.0"), "Binding") == "ImmutableField"


async def test_a_tool_gets_the_kept_value_in_the_artifact_that_the_audit_trail_names() -> None:
    world = ToolWorld()
    await _grown(world, {**INTEGRATION, "deployer": ARGO_CD})
    assert await world.phase(await _roll_back(world)) == "Succeeded"
    pinned = world.tools.pinned(TARGET)
    objects = unpacked(world.tools.registry[f"{ARGO_CD['repository']}@{pinned}"])
    assert [obj["spec"]["size"] for obj in objects if obj["kind"] == "Disk"] == ["2Gi"]
    (component,) = world.records(AuditAction.APPLIED)[-1].spec.facts["components"]
    assert (component["tool"]["artifact"], component["kept"]) == (pinned, KEPT)


async def test_after_a_failed_rollback_the_live_objects_tell_what_runs(fake: FakeWorld) -> None:
    await _grown(fake)
    before, first = fake.helm.live(TARGET), await fake.helm.recorded(TARGET, "payments-app", 1)
    assert first is not None
    fake.helm.on_rollback = lambda: setattr(
        fake.cluster, "lives", lambda _: {**before, ref_of(first.objects[0]): first.objects[0]}
    )
    fake.helm.fail("payments-app")
    message = await fake.succeeded_message(await _roll_back(fake))
    assert (
        "what runs now: payments-app is incomplete (1.0.0 in Deployment payments-app; 1.1.0 in Disk data; not ready: "
        "Deployment payments-app)"
    ) in message
    assert "kept" not in message


async def test_a_key_that_the_application_adds_neither_fails_a_release_nor_is_taken_away(fake: FakeWorld) -> None:
    def fill(obj: Object) -> Object:
        entry = {"manager": "web", "operation": "Update", "fieldsV1": {"f:data": {"f:leader": {}}}}
        filled = {"data": {"leader": "one"}, "metadata": {**obj["metadata"], "managedFields": [entry]}}
        return {**obj, **filled} if obj["kind"] == "ConfigMap" else obj

    state = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "state"}}
    fake.helm._render, fake.helm.mutate = lambda job: Rendered((*rendering(job).objects, state)), fill
    await fake.environment("integration", {**INTEGRATION, "drift": {"mode": "Detect"}})
    await _deploy(fake, "1.0.0")
    await look(fake)
    assert await fake.phase(await _deploy(fake, "1.1.0")) == "Succeeded"
    fake.helm.fail("payments-app")
    assert await fake.phase(await _deploy(fake, "1.2.0")) == "RolledBack"
    assert (fake.cluster.owned, (await fake.status("Environment", "integration")).get("drift", [])) == ([], [])


async def test_the_role_that_lets_it_write_the_key_may_be_in_another_component(fake: FakeWorld) -> None:
    def fill(obj: Object) -> Object:
        entry = {"manager": "web", "operation": "Update", "fieldsV1": {"f:data": {"f:leader": {}}}}
        filled = {"data": {"own": "a", "leader": "one"}, "metadata": {**obj["metadata"], "managedFields": [entry]}}
        return {**obj, **filled} if obj["kind"] == "ConfigMap" else obj

    state = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "state"}, "data": {"own": "a"}}
    rules = [{"apiGroups": [""], "resources": ["configmaps"], "verbs": ["update"]}]
    role = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": {"name": "web"}, "rules": rules}
    objects = {"payments-app": state, "payments-rights": role}
    fake.helm._render = lambda job: Rendered((*rendering(job).objects, objects[job.helm_release]))
    fake.helm.mutate = fill
    await fake.environment("integration", {**INTEGRATION, "drift": {"mode": "Detect"}})
    for version, phase in (("1.0.0", "Succeeded"), ("1.1.0", "RolledBack")):
        promotion = await fake.promote(await fake.release(version, values={"rights": {}, "app": {}}), "integration")
        await fake.settle()
        await look(fake)
        assert await fake.phase(promotion) == phase
        fake.helm.fail("payments-app")
    assert (fake.cluster.owned, (await fake.status("Environment", "integration")).get("drift", [])) == ([], [])


@pytest.mark.parametrize(("kind", "is_removed"), [("Secret", False), ("ConfigMap", True)])
async def test_a_back_out_leaves_the_keys_of_a_secret(fake: FakeWorld, kind: str, is_removed: bool) -> None:
    def add(obj: Object) -> Object:
        entry = {"manager": "kubectl-edit", "operation": "Update", "fieldsV1": {"f:data": {"f:token": {}}}}
        added = {"data": {"own": "YQ==", "token": "Yg=="}, "metadata": {**obj["metadata"], "managedFields": [entry]}}
        is_deploying = len(fake.helm.calls) > 1
        return {**obj, **added} if obj["kind"] == kind and is_deploying else obj

    keys = {"apiVersion": "v1", "kind": kind, "metadata": {"name": "keys"}, "data": {"own": "YQ=="}}
    fake.helm._render, fake.helm.mutate = lambda job: Rendered((*rendering(job).objects, keys)), add
    await fake.environment("integration", {**INTEGRATION, "drift": {"mode": "Detect"}})
    await _deploy(fake, "1.0.0")
    fake.helm.fail("payments-app")
    assert await fake.phase(await _deploy(fake, "1.1.0")) == "RolledBack"
    assert bool(fake.cluster.owned) is is_removed


@pytest.mark.parametrize(
    ("replicas", "policy", "is_reverted"), [(3, "Delete", False), (1, "Delete", True), (3, "Retain", True)]
)
async def test_a_drift_correction_deletes_no_volume(
    fake: FakeWorld, replicas: int, policy: str, is_reverted: bool
) -> None:
    spec = {
        "replicas": 2,
        "volumeClaimTemplates": [{"metadata": {"name": "data"}}],
        "persistentVolumeClaimRetentionPolicy": {"whenScaled": policy},
    }
    database = {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"}, "spec": spec}
    fake.helm._render = lambda _: Rendered((database,))
    await fake.environment("integration", {**INTEGRATION, "drift": {"mode": "Correct"}})
    await _deploy(fake, "1.0.0")
    fake.helm.mutate = scaled(replicas)
    await look(fake)
    await look(fake)
    (row,) = await drift(fake)
    assert (("rollback without hooks", "payments-app") in fake.helm.calls) is is_reverted
    assert ("delete the volumes of pods db-2" in row["revert"]["message"]) is not is_reverted
