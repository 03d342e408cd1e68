"""A release that would delete data: found while planning, shown to approvers, and stopped unless it says so."""

from dataclasses import replace
from typing import Any
from zoneinfo import ZoneInfo

import pytest

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangeRequest
from lockflight.connector import content
from lockflight.insight.approvals import agenda, brief
from lockflight.insight.changes import view
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.manifest_comparison import as_helm_applies
from lockflight.policy.targets.drift.ownership import SPARED
from lockflight.ports.errors import UnreachableError
from lockflight.ports.helm import HelmJob, Rendered
from tests.asking import requests_of
from tests.fakes.helm import rendering
from tests.workflow import reader
from tests.workflow.test_standard import PATTERN, stack
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

UPLOADS = ["PersistentVolumeClaim/uploads"]
WITH_CLAIM = {"app": {"objects": UPLOADS}}


def _chart(job: HelmJob) -> Rendered:
    names = (each.split("/") for each in job.values.get("objects", ()))
    objects = [
        {"apiVersion": "db.example/v1" if kind == "Database" else "v1", "kind": kind, "metadata": {"name": name}}
        for kind, name in names
    ]
    return Rendered((*rendering(job).objects, *objects))


async def _deploy(fake: FakeWorld, version: str, values: dict[str, Any] | None = None, **spec: Any) -> str:
    promotion = await fake.promote(await fake.release(version, values=values, **spec), "integration")
    await fake.settle()
    return promotion


async def _binding(fake: FakeWorld, promotion: str) -> tuple[str, str]:
    gate = next(g for g in (await fake.status("Promotion", promotion))["gates"] if g["name"] == "Binding")
    return gate["reason"], gate["message"]


async def _removals(fake: FakeWorld, promotion: str) -> dict[str, str]:
    plan = (await fake.status("Promotion", promotion))["plan"]
    return {each["object"]: each["effect"] for each in plan.get("removals", ())}


@pytest.fixture
async def world(fake: FakeWorld) -> FakeWorld:
    """Nothing runs in integration yet."""
    fake.helm._render = _chart
    await fake.environment("integration", INTEGRATION)
    return fake


@pytest.fixture
async def production(fake: FakeWorld) -> FakeWorld:
    """Version 1.0.0 runs in production, with a claim."""
    fake.helm._render = _chart
    control = {**PRODUCTION["changeControl"], "emergency": {"approvals": [{"role": "cab"}]}}
    await fake.environment("production", {**PRODUCTION, "changeControl": control})
    release = await fake.release("1.0.0", values=WITH_CLAIM)
    await fake.change("chg-1", release)
    await fake.promote(release, "production")
    await fake.settle()
    await fake.approve("chg-1")
    await fake.settle()
    return fake


async def test_nothing_starts_until_a_release_names_the_data(world: FakeWorld) -> None:
    await _deploy(world, "1.0.0", {"app": {"objects": [*UPLOADS, "Service/old"]}})
    message = (
        "the release deletes data: PersistentVolumeClaim uploads: create a release that keeps this data, or one that "
        "may delete it, with the options --delete-data PersistentVolumeClaim/uploads"
    )
    assert await _binding(world, await _deploy(world, "1.1.0")) == (reasons.DELETES_DATA, message)
    assert await world.running("integration") == {"app": "1.0.0"}
    obstacles = (await world.status("Release", "payments-1.1.0"))["obstacles"]
    assert obstacles == [{"environments": ["integration"], "gate": "Binding", "message": message, "waits": True}]

    named = await _deploy(world, "1.1.1", deleteData=UPLOADS)
    assert await world.phase(named) == "Succeeded"
    assert world.records(AuditAction.APPLIED)[-1].spec.facts["plan"]["removals"] == [
        {"object": UPLOADS[0], "effect": "Deleted"},
        {"object": "Service/old", "effect": "Removed"},
    ]


async def test_the_warning_ends_when_an_earlier_release_has_deleted_the_data(world: FakeWorld) -> None:
    await _deploy(world, "1.0.0", WITH_CLAIM)
    later = await world.release("1.2.0")
    await world.settle()
    assert (await world.status("Release", later))["obstacles"]
    await _deploy(world, "1.1.0", deleteData=UPLOADS)
    world.process.resync()
    await world.settle()
    assert not (await world.status("Release", later)).get("obstacles")


async def test_a_component_that_is_dropped_counts_and_an_object_that_moves_does_not(world: FakeWorld) -> None:
    await _deploy(world, "1.0.0", {"app": {}, "files": {"objects": UPLOADS}})
    assert (await _binding(world, await _deploy(world, "1.1.0")))[0] == reasons.DELETES_DATA
    moved = await _deploy(world, "1.2.0", WITH_CLAIM)
    assert (await world.phase(moved), await _removals(world, moved)) == (
        "Succeeded",
        {"Deployment/payments-files": "Removed"},
    )


@pytest.mark.parametrize(
    ("kind", "live", "detail"),
    [
        ("Secret", {"data": {"session": "YQ=="}}, "Secret own (keys that others wrote: session)"),
        (
            "PersistentVolumeClaim",
            {
                "metadata": {
                    "name": "uploads",
                    "ownerReferences": [{"apiVersion": "db.example/v1", "kind": "Database", "name": "own"}],
                }
            },
            "Database own (its volumes: uploads)",
        ),
    ],
)
async def test_live_objects_decide_right_before_the_start(
    world: FakeWorld, kind: str, live: dict[str, Any], detail: str
) -> None:
    await _deploy(world, "1.0.0", {"app": {"objects": [*UPLOADS, "Secret/own", "Database/own"]}})
    release = await world.release("1.1.0", values=WITH_CLAIM)
    await world.settle()
    world.helm.mutate = lambda obj: {**obj, **live} if obj["kind"] == kind else obj
    promotion = await world.promote(release, "integration")
    await world.settle()
    assert f"deletes data: {detail}:" in (await _binding(world, promotion))[1]


async def test_only_a_deployment_waits_if_it_is_not_known(world: FakeWorld) -> None:
    await _deploy(world, "1.0.0")
    await _deploy(world, "1.1.0", {"app": {"objects": ["Database/own"]}})
    world.cluster.refused["list", "PersistentVolumeClaim"] = UnreachableError("no answer")
    waiting = await _deploy(world, "1.2.0")
    assert (await _binding(world, waiting))[0] == reasons.CANNOT_EVALUATE
    back = await world.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await world.settle()
    assert (await _binding(world, back))[0] != reasons.CANNOT_EVALUATE


@pytest.mark.parametrize(("action", "release"), [("Rollback", "payments-1.0.0"), ("Remove", "payments-1.1.0")])
async def test_the_way_back_is_open_and_keeps_the_data(world: FakeWorld, action: str, release: str) -> None:
    await _deploy(world, "1.0.0", deleteData=UPLOADS)
    assert await _removals(world, await _deploy(world, "1.1.0", WITH_CLAIM)) == {UPLOADS[0]: "KeptByRollback"}
    back = await world.promote(release, "integration", name="back", action=action)
    await world.settle()
    assert (await world.phase(back), (await _removals(world, back))[UPLOADS[0]]) == ("Succeeded", "Kept")


@pytest.mark.parametrize(
    ("kind", "phase", "spec", "is_replaced"),
    [
        ("PersistentVolumeClaim", "Pending", {}, True),
        ("PersistentVolumeClaim", "Bound", {}, False),
        ("Database", "Pending", {}, False),
        ("Database", "Pending", {"replace": ["Database/own"]}, True),
    ],
)
async def test_what_a_failed_first_deployment_has_left_can_be_corrected(
    world: FakeWorld, kind: str, phase: str, spec: dict[str, Any], *, is_replaced: bool
) -> None:
    version = "db.example/v1" if kind == "Database" else "v1"
    obj = {"apiVersion": version, "kind": kind, "metadata": {"name": "own"}, "spec": {"storageClassName": "fast"}}
    left = {
        **obj,
        "metadata": {"name": "own", "annotations": {SPARED: "helm.sh/resource-policy"}},
        "spec": {"storageClassName": "fsat"},
        "status": {"phase": phase},
    }
    there = {ref_of(obj): as_helm_applies(left, "payments-app", world.target("integration"))}
    world.helm._render = lambda job: Rendered((*rendering(job).objects, obj))
    world.cluster.lives = lambda namespace: {**there, **world.helm.live(namespace)}
    world.cluster.immutable[kind] = "storageClassName"
    await _deploy(world, "1.0.1", **spec)
    assert [each[:2] for each in world.cluster.deleted] == [(kind, "own")] * is_replaced


async def test_an_emergency_does_not_get_past_it(production: FakeWorld) -> None:
    release = await production.release("1.0.1")
    await production.emergency("urgent", release, "HelmRollback")
    promotion = await production.promote(release, "production")
    await production.settle()
    assert [each["reason"] for each in (await production.status("ChangeRequest", "urgent"))["obstacles"]] == [
        reasons.DELETES_DATA
    ]
    await production.approve("urgent")
    await production.settle()
    assert (await _binding(production, promotion))[0] == reasons.DELETES_DATA
    assert await production.running("production") == {"app": "1.0.0"}


async def test_approvers_read_it_everywhere_and_approve_exactly_that(production: FakeWorld) -> None:
    same = {"app": {"greeting": "same"}}
    await production.change("unnamed", await production.release("1.0.1", values=same), "HelmRollback")
    release = await production.release("1.0.2", values=same, deleteData=UPLOADS)
    await production.change("named", release, "HelmRollback")
    await production.settle()
    unnamed, change = [
        ChangeRequest.model_validate(await production.raw("ChangeRequest", name)) for name in ("unnamed", "named")
    ]
    assert unnamed.status.plan_digest != change.status.plan_digest
    assert change.status.plans[0].risk_reasons[0] == "High: deletes data: PersistentVolumeClaim uploads"
    line = "Deletes data in production: PersistentVolumeClaim uploads"
    facts = reader.facts(view.change_diff(change, None, {}, []))
    assert line.lower() in [f"{fact.label}: {fact.text}".lower() for fact in facts]
    assert line in [": ".join(fact) for fact in agenda.agenda_facts(change, ZoneInfo("UTC"))]
    assert "deletes data" in agenda.to_discuss(change)
    assert "Deletes data: PersistentVolumeClaim uploads" in brief.what_changes(change)
    assert line in content.draft(change, "key", pages_url=None).description.splitlines()
    assert line in next(iter(requests_of(change))).details
    assert b"The promotion will not start, because" in content.plan_attachment(unnamed, "key").content


async def test_a_move_is_shown_as_one(production: FakeWorld) -> None:
    release = await production.release("1.0.1", values={"app": {}, "files": {"objects": UPLOADS}})
    await production.change("move", release, "HelmRollback")
    await production.settle()
    (plan,) = (await production.status("ChangeRequest", "move"))["plans"]
    assert "+2 data: PersistentVolumeClaim uploads moved to payments-files" in plan["riskReasons"]
    assert [each["object"] for each in plan["changes"]] == ["Deployment payments-files"]
    assert plan["removals"] == [{"object": "Deployment/payments-files", "effect": "RemovedByRollback"}]


@pytest.mark.parametrize(
    ("named", "words"),
    [(UPLOADS, "deletes data: PersistentVolumeClaim uploads"), (["Secret/old"], "may delete data: Secret old")],
)
async def test_no_standard_change_covers_it(fake: FakeWorld, named: list[str], words: str) -> None:
    fake.helm._render = lambda job: _chart(
        replace(job, values={"objects": UPLOADS * (job.values["greeting"] == "1.0.0" or named != UPLOADS)})
    )
    await stack(fake, pattern=PATTERN | {"kinds": ["Deployment", "PersistentVolumeClaim"], "maxRisk": "High"})
    release = await fake.release("1.0.1", deleteData=named)
    await fake.change("chg-2", release, "HelmRollback", type="Standard", standardChangeRef={"name": "patch"})
    promotion = await fake.promote(release, "production")
    await fake.settle()
    gate = next(g for g in (await fake.status("Promotion", promotion))["gates"] if g["name"] == "StandardPattern")
    assert f"does not cover a release that {words}:" in gate["message"]
