"""Gate Provenance where it meets other features: bulk changes, agents, restarts, mirrors, backups, and debts."""

from dataclasses import replace
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.common import API_VERSION
from lockflight.api.signatures import SLSA_V1
from lockflight.ports.helm import HelmJob, Rendered
from tests.fakes import OtherCluster
from tests.fakes.helm import rendering
from tests.workflow.changes import test_bulk
from tests.workflow.hubs import backed_up_hub
from tests.workflow.targets import test_clusters
from tests.workflow.test_provenance import (
    FIRST,
    OTHER_IMAGE,
    REPOSITORY,
    SBOM,
    SECOND,
    build,
    chart_of,
    emergency,
    entry,
    pod,
    promote,
    sealed,
    sign,
    signed_release,
)
from tests.workflow.world import IMAGE, INTEGRATION, ROOT, FakeWorld


async def test_each_stack_of_a_bulk_change_needs_its_own_signatures(fake: FakeWorld) -> None:
    for name in ("payments", "ledger"):
        rules = entry() if name == "payments" else entry(sbom=True)
        test_bulk.stack(fake, name, test_bulk.ONE | {"entry": rules})
        test_bulk.promote(fake, name)
    test_bulk.raised(fake, "payments", "ledger")
    sign(fake, IMAGE, await chart_of(fake, "payments-1.0.1"))
    await fake.advance(minutes=1)
    await test_bulk.approve(fake, "alice")
    assert (test_bulk.phase(fake, "payments"), test_bulk.phase(fake, "ledger")) == ("Succeeded", "Waiting")
    unproven = {each["environment"]: each["builds"].get("unproven", 0) for each in test_bulk.whole(fake)["custody"]}
    assert unproven == {"payments/production": 0, "ledger/production": 2}


async def test_an_agent_gets_nothing_until_it_is_signed(fake: FakeWorld) -> None:
    fake.clusters.clusters["prod"] = OtherCluster()
    fake.clusters.agents.add("prod")
    metadata = {"name": "prod", "namespace": ROOT}
    fake.cluster.put({"apiVersion": API_VERSION, "kind": "Cluster", "metadata": metadata, "spec": {"mode": "Pull"}})
    await fake.settle()
    await test_clusters.production(fake, entry=entry())
    promotion = await test_clusters.approved(fake)
    assert await fake.gate(promotion, "Provenance") == "SignatureMissing"
    assert fake.helm.deployed(test_clusters.THERE, "payments-app") is None

    sign(fake, IMAGE, await chart_of(fake, "payments-1.0.0"))
    await fake.advance(minutes=5)
    assert await fake.phase(promotion) == "Succeeded"


async def test_a_deployment_is_resumed_without_the_registry(fake: FakeWorld) -> None:
    await fake.environment("integration", {**INTEGRATION, "entry": entry(provenance=True)})
    await promote(fake, await signed_release(fake))
    promotion = await fake.promote(await build(fake, "1.1.0", SECOND), "integration")
    await fake.until_hanging()
    await fake.kill()
    fake.artifact_signatures.down = True
    fake.may_continue.set()
    await fake.restart()
    await fake.advance(minutes=1)
    assert await fake.phase(promotion) == "Succeeded"
    assert len(fake.records(AuditAction.APPLIED)) == 2
    assert {(each.commit, each.problem) for each in sealed(fake).values()} == {(FIRST, None)}


async def test_the_image_of_a_helm_test_needs_a_signature(fake: FakeWorld) -> None:
    def render(job: HelmJob) -> Rendered:
        return Rendered(rendering(job).objects, (pod("probe", "containers", OTHER_IMAGE, **{"helm.sh/hook": "test"}),))

    fake.helm._render = render
    await fake.environment("integration", {**INTEGRATION, "entry": entry()})
    assert await fake.gate(await promote(fake, await signed_release(fake)), "Provenance") == "SignatureMissing"


async def test_a_rollback_from_helms_history_records_what_was_signed(fake: FakeWorld) -> None:
    await fake.environment("integration", {**INTEGRATION, "entry": entry(provenance=True)})
    first = await signed_release(fake)
    await promote(fake, first)
    await promote(fake, await signed_release(fake, "1.1.0", SECOND))
    fake.charts._digests.clear()
    fake.charts.forget_pulled()
    fake.artifact_signatures.down = True
    await fake.restart()
    assert await fake.phase(await promote(fake, first, name="back", action="Rollback")) == "Succeeded"
    assert {(each.commit, each.problem) for each in sealed(fake).values()} == {(FIRST, None)}


async def test_a_rollback_records_the_images_of_the_values_that_it_restores(fake: FakeWorld) -> None:
    def render(job: HelmJob) -> Rendered:
        objects = rendering(job).objects
        return Rendered((*objects, pod("more", "containers", OTHER_IMAGE)) if job.values.get("sidecar") else objects)

    fake.helm._render = render
    await fake.environment("integration", {**INTEGRATION, "values": {"sidecar": True}})
    first = await signed_release(fake)
    await promote(fake, first)
    await fake.edit("Environment", "integration", values={"sidecar": False}, entry=entry())
    await promote(fake, await signed_release(fake, "1.1.0", SECOND))
    assert await fake.phase(await promote(fake, first, name="back", action="Rollback")) == "Succeeded"
    assert fake.helm.deployed("payments-integration", "payments-app").values["sidecar"]
    recorded = fake.records(AuditAction.APPLIED)[-1].spec.facts["artifacts"]
    assert [each["name"] for each in recorded if each["kind"] == "Image"] == [
        "registry.example/app",
        "registry.example/other",
    ]


async def test_an_image_that_was_not_rebuilt_is_accepted_after_a_restore() -> None:
    old = await backed_up_hub()
    await old.environment("signed", {**INTEGRATION, "entry": entry(provenance=True)})
    await promote(old, await signed_release(old, "2.0.0"), "signed")
    await old.back_up()

    new = await old.lose()
    await new.create_target_namespace("signed", "Integration", "payments")
    await new.restore("latest")
    await new.resume()
    release = await build(new, "2.1.0", SECOND)
    sign(new, IMAGE, await chart_of(new, release))
    await new.advance(minutes=1)
    promotion = await promote(new, release, "signed")
    assert await new.gate(promotion, "Provenance") == "Passed", await new.succeeded_message(promotion)


async def test_an_image_that_every_run_signs_again_keeps_its_provenance(fake: FakeWorld) -> None:
    identity = {"root": "public", "issuer": "https://issuer.example", "subject": "https://ci.example/release"}
    trust = {"sigstore": {"identities": [{"name": "build", **identity}]}}
    await fake.environment(
        "integration", {**INTEGRATION, "entry": entry(provenance=True, sbom=True) | {"trust": trust}}
    )
    fake.process.deps.options = replace(fake.process.deps.options, trust_roots={"public": "root"})
    release = await build(fake)
    for reference in (IMAGE, await chart_of(fake, release)):
        for predicate_type in ((), (SLSA_V1,), (SBOM,)):
            for commit in (*(f"{run:040}" for run in range(17)), FIRST):
                fake.artifact_signatures.sign(
                    reference, *predicate_type, repository=REPOSITORY, commit=commit, **identity
                )
    assert await fake.gate(await promote(fake, release), "Provenance") == "Passed"
    assert sealed(fake)["Image"].commit == FIRST


async def test_registries_may_share_a_mirror(fake: FakeWorld) -> None:
    mirrors = dict.fromkeys(("docker.io", "quay.io"), "registry.example/remote")
    fake.process.deps.options = replace(fake.process.deps.options, image_mirrors=mirrors)
    rules = [{"match": each, "signers": ["build"]} for each in ("registry.example/app", "docker.io/library/redis")]
    await fake.environment("integration", {**INTEGRATION, "entry": entry() | {"artifacts": rules}})
    image = "registry.example/remote/library/redis@sha256:" + "c" * 64
    promotion = await promote(fake, await signed_release(fake, values={"app": {"image": image}}))
    assert await fake.gate(promotion, "Provenance") == "SignatureMissing"

    sign(fake, image)
    await fake.advance(minutes=5)
    assert await fake.phase(promotion) == "Succeeded"


async def debt(world: FakeWorld) -> dict[str, Any]:
    debts = (await world.status("ChangeRequest", "chg-77"))["debts"]
    return next(each for each in debts if each["gate"] == "Provenance")


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_a_signed_release_settles_the_debt_of_the_emergency_that_it_replaces(
    fake: FakeWorld, is_deleted: bool
) -> None:
    promotion = await emergency(fake, await build(fake, values={"app": {"image": OTHER_IMAGE}}), "Provenance")
    assert await fake.phase(promotion) == "Succeeded"
    if is_deleted:
        await fake.delete("Promotion", promotion)
    await fake.advance(minutes=1)
    release = await signed_release(fake, "1.1.0", SECOND)
    await fake.change("chg-78", release, "HelmRollback")
    successor = await promote(fake, release, "production")
    await fake.approve("chg-78")
    await fake.advance(minutes=5)
    assert await fake.phase(successor) == "Succeeded", await fake.succeeded_message(successor)
    await fake.advance(minutes=5)
    assert "replaced by payments-1.1.0" in (await debt(fake))["settledBy"]
