"""The gate DataPolicy with labels that change."""

from datetime import timedelta

import pytest

from lockflight.policy.plans.model import Ref
from lockflight.ports.errors import RefusedError
from lockflight.ports.helm import HelmJob, Rendered
from tests.fakes.helm import rendering
from tests.workflow.world import INTEGRATION, FakeWorld

HERE = ("payments-integration", Ref("v1", "Secret", "ledger"))
LABEL = "lockflight.dev/data-class"
REFERS = {"app": {"envFrom": [{"secretRef": {"name": "ledger"}}]}}


@pytest.fixture
async def fake() -> FakeWorld:
    world = FakeWorld()
    await world.environment("integration", INTEGRATION)
    return world


async def test_a_promotion_continues_when_the_data_is_allowed(fake: FakeWorld) -> None:
    fake.cluster.labeled[HERE] = {LABEL: "Production"}
    promotion = await fake.promote(await fake.release("1.0.0", values=REFERS), "integration")
    await fake.settle()
    assert await fake.gate(promotion, "DataPolicy") == "DataLabelNotAllowed"
    assert (
        "Secret ledger (Deployment payments-app, spec.template.spec.containers[app]."
        in await fake.succeeded_message(promotion)
    )

    fake.cluster.labeled[HERE] = {LABEL: "Anonymized"}
    await fake.advance(seconds=31)
    assert await fake.phase(promotion) == "Succeeded"


async def test_a_changed_label_is_noticed_right_before_helm(fake: FakeWorld) -> None:
    fake.cluster.labeled[HERE] = {LABEL: "Anonymized"}
    await fake.freeze()
    promotion = await fake.promote(await fake.release("1.0.0", values=REFERS), "integration")
    await fake.settle()
    assert await fake.gate(promotion, "DataPolicy") == "Passed"

    fake.cluster.labeled[HERE] = {LABEL: "Production"}
    await fake.edit("FreezeWindow", "stop", lift={"reason": "done"})
    fake.clock.advance(timedelta(seconds=1))
    await fake.settle()
    assert await fake.gate(promotion, "DataPolicy") == "DataLabelNotAllowed"
    assert await fake.running("integration") == {}


async def test_an_object_that_was_read_for_gate_drift_is_judged_without_another_request(
    fake: FakeWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    def with_settings(job: HelmJob) -> Rendered:
        settings = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}}
        return Rendered((*rendering(job).objects, settings), ())

    monkeypatch.setattr(fake.helm, "_render", with_settings)
    values = {"app": {"envFrom": [{"configMapRef": {"name": "settings"}}]}}
    await fake.edit("Environment", "integration", drift={"mode": "Detect"})
    await fake.promote(await fake.release("1.0.0", values=values), "integration")
    await fake.settle()
    await fake.freeze()
    promotion = await fake.promote(await fake.release("1.1.0", values=values), "integration")
    await fake.settle()

    fake.helm.mutate = lambda obj: {**obj, "metadata": {**obj["metadata"], "labels": {LABEL: "Production"}}}
    fake.cluster.requests.clear()
    await fake.edit("FreezeWindow", "stop", lift={"reason": "done"})
    await fake.settle()
    assert await fake.gate(promotion, "DataPolicy") == "DataLabelNotAllowed"
    assert [verb for verb, kind, _, _ in fake.cluster.requests if kind == "ConfigMap"] == ["get"]


async def test_missing_permissions_close_the_gate_with_a_fix(fake: FakeWorld) -> None:
    fake.cluster.refused["labels", "Secret"] = RefusedError("secrets is forbidden")
    promotion = await fake.promote(await fake.release("1.0.0", values=REFERS), "integration")
    await fake.settle()
    assert await fake.gate(promotion, "DataPolicy") == "CannotEvaluate"
    gates = (await fake.status("Promotion", promotion))["gates"]
    assert [(gate["name"], gate.get("retryAt")) for gate in gates if gate.get("polled")] == [("DataPolicy", None)]
    assert "grant lockflight:deployer:payments-integration get and list on Secrets" in await fake.succeeded_message(
        promotion
    )


async def test_a_release_without_data_needs_no_request(fake: FakeWorld) -> None:
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"
    assert [r for r in fake.cluster.requests if r[0] == "labels"] == []


async def test_data_used_by_verifications_counts_as_well(fake: FakeWorld) -> None:
    container = {"name": "check", "image": "registry.example/check:1", "envFrom": [{"secretRef": {"name": "ledger"}}]}
    template = {"spec": {"template": {"spec": {"containers": [container]}}}}
    await fake.edit(
        "Environment", "integration", exit={"verification": [{"name": "books", "job": {"template": template}}]}
    )
    fake.cluster.labeled[HERE] = {LABEL: "Production"}
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    assert await fake.gate(promotion, "DataPolicy") == "DataLabelNotAllowed"
    assert "Secret ledger (Job books, spec.template.spec.containers[check]" in await fake.succeeded_message(promotion)
