"""Each cluster of an environment gets its own values and Secrets, and only those that were approved."""

import json
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditAction
from lockflight.ports.helm import HelmJob, Rendered
from tests.fakes.helm import rendering
from tests.fakes.tools import unpacked
from tests.workflow.plans.test_returning_values import jo
from tests.workflow.plans.test_secret_values import everything
from tests.workflow.played_once import played_once
from tests.workflow.promotions.test_waves import APP, approved, regions, versions, waves
from tests.workflow.targets.test_central_argocd import CENTRAL, CentralWorld
from tests.workflow.targets.test_clusters import connect
from tests.workflow.targets.test_drift import look
from tests.workflow.targets.test_metrics_with_deployers import DeployedWorld
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

EU_PASSWORD = "Only-for-Europe-1"
EU_SECRET = {"kind": "Secret", "name": "eu-db", "key": "password", "targetPath": "password"}
EMERGENCY = {"approvals": [{"role": "ecab"}], "ratify": {"approvals": [{"role": "cab"}]}}
SPEC = PRODUCTION | {
    "changeControl": PRODUCTION["changeControl"] | {"emergency": EMERGENCY | {"bypass": ["PauseBetweenClusters"]}},
    "values": {"replicaCount": 2, "region": "none"},
}


def clusters(eu: int = 3, us: int = 5, **more: Any) -> dict[str, Any]:
    """Only the first cluster has a Secret, so the plan that a promotion ends with knows of none."""
    return {
        "eu": {
            "values": {"region": "eu", "replicaCount": eu},
            "applications": {"payments": {"valuesFrom": [EU_SECRET]}},
        },
        "us": {"values": {"region": "us"}, "applications": {"payments": {"values": {"replicaCount": us}}}},
    } | more


def with_settings(job: HelmJob) -> Rendered:
    def named(kind: str, **content: Any) -> dict[str, Any]:
        return {"apiVersion": "v1", "kind": kind, "metadata": {"name": "app"}, **content}

    settings = named("ConfigMap", data={name: job.values[name] for name in ("region", "greeting")})
    login = [named("Secret", stringData={"password": job.values["password"]})] if "password" in job.values else []
    return Rendered((*rendering(job).objects, settings, *login))


def store(fake: FakeWorld, password: str = EU_PASSWORD) -> None:
    fake.cluster.configs["Secret", fake.stack, "eu-db", "password"] = password.encode()


def live(fake: FakeWorld, name: str) -> dict[str, Any]:
    """One value, in each cluster that has it."""
    found = {each: fake.helm.deployed(f"{each}/payments-production", APP) for each in ("eu", "us")}
    return {each: kept.values[name] for each, kept in found.items() if kept and name in kept.values}


async def prepared(fake: FakeWorld) -> None:
    fake.helm._render = with_settings
    store(fake)
    await regions(fake, SPEC, clusters=clusters())


@played_once
async def running(world: FakeWorld) -> None:
    """1.0.0 runs in both clusters."""
    await prepared(world)
    promotion = await approved(world)
    await world.advance(hours=2)
    assert await world.phase(promotion) == "Succeeded"


async def again(fake: FakeWorld, name: str = "new-values") -> None:
    """Deploy the running release with today's values."""
    await fake.change(name, "payments-1.0.0", "HelmRollback")
    await fake.promote("payments-1.0.0", "production", name=name, changeRequestRef={"name": name})
    await fake.settle()
    await fake.approve(name)
    await fake.advance(seconds=10)
    await fake.advance(hours=2)
    assert await fake.phase(name) == "Succeeded", await fake.succeeded_message(name)


async def pending(fake: FakeWorld) -> list[str]:
    await fake.advance(minutes=1)
    return [each["message"] for each in (await fake.status("Environment", "production")).get("configuration", [])]


async def test_each_cluster_gets_its_own_and_nothing_is_pending_or_drifted(fake: FakeWorld) -> None:
    await running(fake)
    assert live(fake, "region") == {"eu": "eu", "us": "us"}
    assert live(fake, "replicaCount") == {"eu": 3, "us": 5}
    assert live(fake, "password") == {"eu": EU_PASSWORD}
    await look(fake)
    assert await pending(fake) == []
    assert not (await fake.status("Environment", "production")).get("drift")
    first, second = (json.dumps(each.dump()) for each in fake.records(AuditAction.APPLIED))
    assert ("Secret eu-db" in first, "Secret eu-db" in second) == (True, False)
    assert "spec.clusters.us.applications.payments.values" in second
    assert EU_PASSWORD not in await everything(fake)


async def test_approvers_see_what_is_common_once_and_then_each_cluster(fake: FakeWorld) -> None:
    await running(fake)
    await fake.edit("Environment", "production", clusters=clusters(us=7))
    store(fake, "Rotated-for-Europe-2")
    await fake.change("chg-2", await fake.release("1.1.0"), "HelmRollback")
    await fake.settle()
    (plan,) = (await fake.status("ChangeRequest", "chg-2"))["plans"]
    assert [(row["object"], row["field"], row["new"]) for row in plan["changes"]] == [
        ("ConfigMap app", "data.greeting", "1.1.0"),
        ("eu: Secret app", "stringData.password", "(secret)"),
        ("us: Deployment payments-app", "spec.replicas", "7"),
    ]
    assert plan["summary"].count("1.0.0 → 1.1.0") == 1
    assert "in us: values /greeting, /replicaCount" in plan["summary"]
    shown = await jo(fake, "diff chg-2")
    assert (shown.count("data.greeting"), shown.count("us: Deployment")) == (1, 1)
    assert "for-Europe" not in shown + await everything(fake)


async def test_a_secret_that_ran_in_an_earlier_cluster_stays_hidden_once_it_is_removed(fake: FakeWorld) -> None:
    def careless(job: HelmJob) -> Rendered:
        data = {"login": f"user/{job.values.get('password', 'none')}"}
        return Rendered(({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "app"}, "data": data},))

    await prepared(fake)
    fake.helm._render = careless
    await approved(fake)
    await fake.advance(hours=2)
    await fake.edit("Environment", "production", clusters={"us": clusters()["us"]})
    await fake.change("chg-2", await fake.release("1.1.0"), "HelmRollback")
    await fake.settle()
    (plan,) = (await fake.status("ChangeRequest", "chg-2"))["plans"]
    assert [row["object"] for row in plan["changes"]] == ["eu: ConfigMap app"]
    assert EU_PASSWORD not in await everything(fake)


EDITS = {
    "the first cluster": clusters(eu=4),
    "the last cluster": clusters(us=6),
    "swapped": {"eu": clusters()["us"], "us": clusters()["eu"]},
    "the Secret of another": clusters() | {"us": clusters()["us"] | {"valuesFrom": [EU_SECRET]}},
    "none anymore": {"eu": clusters()["eu"]},
}


@pytest.mark.parametrize("edit", EDITS)
async def test_an_edit_for_any_cluster_voids_the_approval(fake: FakeWorld, edit: str) -> None:
    await running(fake)
    await fake.change("chg-2", release := await fake.release("1.1.0"), "HelmRollback")
    await fake.settle()
    await fake.approve("chg-2")
    await fake.settle()
    assert (await fake.status("ChangeRequest", "chg-2"))["phase"] == "Scheduled"
    await fake.edit("Environment", "production", clusters=EDITS[edit])
    promotion = await fake.promote(release, "production")
    await fake.advance(minutes=1)
    assert await fake.gate(promotion, "ChangeControl") == reasons.APPROVALS_MISSING
    assert versions(fake) == {"eu": "1.0.0", "us": "1.0.0"}


async def test_an_edit_for_another_application_does_not(fake: FakeWorld) -> None:
    await running(fake)
    promotion = await approved(fake, "1.1.0", strategy="HelmRollback")
    edited = clusters()
    edited["us"]["applications"]["ledger"] = {"values": {"replicaCount": 9}, "valuesFrom": [EU_SECRET]}
    await fake.edit("Environment", "production", clusters=edited)
    await fake.advance(hours=2)
    assert await fake.phase(promotion) == "Succeeded"
    assert (live(fake, "replicaCount"), list(live(fake, "password"))) == ({"eu": 3, "us": 5}, ["eu"])


@pytest.mark.parametrize("edit", ["the last cluster", "the Secret of another"])
async def test_an_edit_during_the_pause_does_not_reach_the_next_cluster(fake: FakeWorld, edit: str) -> None:
    await running(fake)
    promotion = await approved(fake, "1.1.0", strategy="HelmRollback")
    await fake.edit("Environment", "production", clusters=EDITS[edit])
    await fake.advance(hours=3)
    assert versions(fake) == {"eu": "1.1.0", "us": "1.0.0"}
    assert "cluster us has changed" in json.dumps((await fake.status("Promotion", promotion))["gates"])


async def test_an_edit_for_a_cluster_that_is_done_stays_pending_and_needs_its_own_approval(fake: FakeWorld) -> None:
    await running(fake)
    promotion = await approved(fake, "1.1.0", strategy="HelmRollback")
    await fake.edit("Environment", "production", clusters=clusters(eu=4))
    await fake.advance(hours=3)
    assert (versions(fake), live(fake, "replicaCount")) == ({"eu": "1.1.0", "us": "1.1.0"}, {"eu": 3, "us": 5})
    (plan,) = (await fake.status("ChangeRequest", "chg-1.1.0"))["plans"]
    assert plan["digest"] == (await fake.status("Promotion", promotion))["plan"]["digest"]
    await fake.promote("payments-1.1.0", "production", name="again", changeRequestRef={"name": "chg-1.1.0"})
    assert await pending(fake) == ["in eu: values /replicaCount; objects Deployment payments-app changed"]
    assert live(fake, "replicaCount") == {"eu": 3, "us": 5}


async def test_an_image_that_only_the_last_cluster_gets_counts_for_the_risk_and_the_gates(fake: FakeWorld) -> None:
    await running(fake)
    edited = clusters()
    edited["us"]["values"]["image"] = "elsewhere.example/other:latest"
    await fake.edit("Environment", "production", clusters=edited)
    promotion = await approved(fake, "1.1.0", strategy="HelmRollback")
    (plan,) = (await fake.status("ChangeRequest", "chg-1.1.0"))["plans"]
    assert (plan["riskReasons"][0], plan["riskReasons"][-1]) == (
        "+1 tier Production",
        "+1 new images: elsewhere.example/other (in us)",
    )
    (gate,) = (each for each in (await fake.status("Promotion", promotion))["gates"] if each["name"] == "Artifacts")
    assert (gate["outcome"] != "Passed", gate["message"].startswith("us: ")) == (True, True)
    assert versions(fake) == {"eu": "1.0.0", "us": "1.0.0"}


async def test_a_problem_in_the_last_cluster_keeps_the_first_from_starting(fake: FakeWorld) -> None:
    await prepared(fake)
    missing = {"us": {"valuesFrom": [{"kind": "ConfigMap", "name": "us"}]}}
    await fake.edit("Environment", "production", clusters=clusters() | missing)
    promotion = await fake.promote(await fake.release("1.0.0"), "production")
    await fake.settle()
    gates = json.dumps((await fake.status("Promotion", promotion))["gates"])
    assert "in cluster us, spec.clusters.us.valuesFrom[0] of production: ConfigMap us" in gates
    assert versions(fake) == {}


async def test_a_misspelled_application_in_a_cluster_is_no_reason_to_deploy_without_its_values(fake: FakeWorld) -> None:
    await prepared(fake)
    misspelled = {"us": {"applications": {"paymnets": {"values": {"replicaCount": 5}}}}}
    await fake.edit(
        "Environment", "production", clusters=clusters() | misspelled, applications={"payments": {"values": {}}}
    )
    promotion = await approved(fake)
    assert await fake.gate(promotion, "Binding") == reasons.VALUES_FOR_UNKNOWN_APPLICATION
    assert "correct the name in spec.clusters.us.applications" in await jo(fake, f"why {promotion}")
    assert "spec.clusters.applications: application paymnets" in json.dumps(
        await fake.status("Environment", "production")
    )


@pytest.mark.parametrize(("edit", "wanted"), [({"eu": 4}, {"eu": 4, "us": 5}), ({"us": 6}, {"eu": 3, "us": 6})])
async def test_new_values_of_one_cluster_are_pending_and_one_rollback_restores_them(
    fake: FakeWorld, edit: dict[str, int], wanted: dict[str, int]
) -> None:
    await running(fake)
    await fake.edit("Environment", "production", clusters=clusters(**edit))
    assert await pending(fake) == [
        f"in {next(iter(edit))}: values /replicaCount; objects Deployment payments-app changed"
    ]
    await again(fake)
    assert (live(fake, "replicaCount"), await pending(fake)) == (wanted, [])
    assert "the earlier values of payments-1.0.0" in await jo(fake, "rollback payments --env production")
    await fake.advance(minutes=1)
    assert live(fake, "replicaCount") == {"eu": 3, "us": 5}
    assert live(fake, "password") == {"eu": EU_PASSWORD}


@pytest.mark.parametrize("order", [["eu", "us"], ["us", "eu"]], ids="-".join)
async def test_a_rollback_gives_each_cluster_its_own_values_back_and_keeps_a_rotated_password(
    fake: FakeWorld, order: list[str]
) -> None:
    await running(fake)
    await fake.edit("Environment", "production", target={"clusters": order})
    store(fake, "rotated")
    assert await pending(fake) == ["in eu: values from a Secret; objects Secret app: password changed"]
    await fake.edit("Environment", "production", clusters=clusters(us=6))
    await approved(fake, "1.1.0", strategy="HelmRollback")
    await fake.advance(hours=2)
    await jo(fake, "rollback payments --env production")
    await fake.advance(minutes=1)
    assert versions(fake) == {"eu": "1.0.0", "us": "1.0.0"}
    assert (live(fake, "replicaCount"), live(fake, "password")) == ({"eu": 3, "us": 5}, {"eu": "rotated"})
    said = await fake.succeeded_message("payments-1.0.0-production-rollback")
    assert "with its earlier values of /replicaCount; it keeps the secret values that run now" in said


async def test_a_failed_cluster_backs_out_to_its_own_values_and_the_next_try_leaves_the_other_alone(
    fake: FakeWorld,
) -> None:
    await running(fake)
    await fake.edit("Environment", "production", clusters=clusters(4, 6))
    await approved(fake, "1.1.0", strategy="HelmRollback")
    fake.helm.fail(APP)
    await fake.advance(hours=2)
    assert live(fake, "replicaCount") == {"eu": 4, "us": 5}
    second = await fake.promote("payments-1.1.0", "production", name="second")
    await fake.advance(seconds=10)
    assert await waves(fake, second) == {"eu": "Unchanged", "us": "Deployed"}

    await fake.edit("Environment", "production", clusters=clusters(8, 6))
    await fake.change("more", "payments-1.1.0", "HelmRollback")
    await fake.promote("payments-1.1.0", "production", name="more", changeRequestRef={"name": "more"})
    await fake.settle()
    await fake.approve("more")
    await fake.advance(seconds=10)
    await fake.advance(hours=2)
    await jo(fake, "rollback payments --env production")
    await fake.advance(minutes=1)
    assert (versions(fake), live(fake, "replicaCount")) == ({"eu": "1.1.0", "us": "1.1.0"}, {"eu": 4, "us": 6})


async def test_one_emergency_reaches_all_clusters_with_their_own_values(fake: FakeWorld) -> None:
    await running(fake)
    await fake.emergency("inc", release := await fake.release("1.0.1"), "HelmRollback")
    await fake.promote(release, "production")
    await fake.settle()
    await fake.approve("inc", role="ecab")
    await fake.advance(minutes=1)
    assert versions(fake) == {"eu": "1.0.1", "us": "1.0.1"}
    assert (live(fake, "region"), list(live(fake, "password"))) == ({"eu": "eu", "us": "us"}, ["eu"])


@pytest.mark.parametrize(("free", "gate"), [("eu", reasons.PASSED), (None, reasons.FIX_CHANGES_NOTHING)])
async def test_a_fix_has_an_effect_unless_all_clusters_override_it(fake: FakeWorld, free: str, gate: str) -> None:
    await running(fake)
    own = {name: {"values": {} if name == free else {"pool": 1}} for name in ("eu", "us")}
    await fake.edit("Environment", "production", clusters=own)
    await again(fake)
    (base,) = (each.dump()["spec"] for each in await fake.objects() if each.kind == "Release")
    components = [each | {"values": each["values"] | {"pool": 9}} for each in base["components"]]
    fix = await fake.release("1.0.1", type="Config", basedOn={"name": "payments-1.0.0"}, components=components)
    promotion = await fake.promote(fix, "production")
    await fake.settle()
    assert await fake.gate(promotion, "Binding") == gate
    assert "spec.clusters.us.values overrides pool" in json.dumps(await fake.status("Promotion", promotion))


async def test_the_commands_show_what_is_common_once(fake: FakeWorld) -> None:
    await running(fake)
    rows = json.loads((await jo(fake, "values payments-1.0.0 --env production -o json")).partition("\n]")[0] + "]")
    assert [(row["path"], row.get("value"), row.get("clusters")) for row in rows if row["path"] != "/password"] == [
        ("/greeting", "1.0.0", None),
        ("/region", "eu", ["eu"]),
        ("/replicaCount", 3, ["eu"]),
        ("/region", "us", ["us"]),
        ("/replicaCount", 5, ["us"]),
    ]
    assert "app in us" in await jo(fake, "values payments-1.0.0 --env production")
    await fake.environment("integration", {"tier": "Integration", "autoPromote": False})
    compared = await jo(fake, "compare integration production")
    assert "payments in eu" in compared
    assert "spec.clusters.us.applications.payments.values" in compared


@pytest.mark.parametrize(("us", "gate"), [({}, reasons.PASSED), ({"region": "moved"}, reasons.PATTERN_EXCEEDED)])
async def test_a_standard_change_has_to_fit_in_every_cluster(fake: FakeWorld, us: dict[str, str], gate: str) -> None:
    await running(fake)
    edited, control = clusters(eu=4), SPEC["changeControl"] | {"standard": {"catalog": [{"role": "cab"}]}}
    edited["us"]["values"] |= us
    await fake.edit("Environment", "production", clusters=edited, changeControl=control)
    pattern = {"applications": ["payments"], "environments": ["production"], "mayChange": ["/replicaCount"]}
    spec = {"title": "Sizes", "securityImpact": "none", "validUntil": "2030-01-01"}
    await fake.create("StandardChange", "sizes", spec | {"pattern": pattern | {"kinds": ["Deployment", "ConfigMap"]}})
    await fake.settle()
    raw = await fake.raw("StandardChange", "sizes")
    approval = {"role": "cab", "decision": "Approved", "by": "alice", "planDigest": raw["status"]["planDigest"]}
    await fake._append(raw, "approvals", approval)
    await fake.change("std", "payments-1.0.0", "HelmRollback", type="Standard", standardChangeRef={"name": "sizes"})
    await fake.promote("payments-1.0.0", "production", name="std", changeRequestRef={"name": "std"})
    await fake.advance(minutes=1)
    assert await fake.gate("std", "StandardPattern") == gate
    assert live(fake, "replicaCount")["eu"] == (3 if us else 4)


async def test_argo_cd_gets_an_artifact_for_each_cluster_and_the_secret_reaches_only_its_own() -> None:
    world = CentralWorld()
    world.helm._render = with_settings
    store(world)
    await world.set_up(CENTRAL)
    await world.edit("Environment", "integration", clusters=clusters(1, 1))
    await world.expect(await world.deploy("1.0.0"), "Succeeded")
    await assert_own_objects(world)


async def test_so_does_flux() -> None:
    world = DeployedWorld("Flux", has_canary=False)
    world.helm._render = with_settings
    store(world)
    for name in ("eu", "us"):
        await connect(world, name)
        address = f"{name}/payments-integration"
        world.cluster.put_namespace(address, stack="payments", environment="integration", tier="Integration")
        world.tools.add_kustomization(address, "payments/integration/payments-app")
    regional = {"target": {"clusters": ["eu", "us"]}, "clusters": clusters(1, 1), "deployer": world.deployer}
    await world.create("Environment", "integration", INTEGRATION | regional)
    promotion = await world.promote(await world.release("1.0.0"), "integration")
    await world.advance(seconds=10)
    assert await world.phase(promotion) == "Succeeded", await world.succeeded_message(promotion)
    await assert_own_objects(world)


async def assert_own_objects(world: CentralWorld | DeployedWorld) -> None:
    for name in ("eu", "us"):
        objects = {each["kind"]: each for each in world.tools.live(f"{name}/payments-integration").values()}
        assert objects["ConfigMap"]["data"]["region"] == name
        assert (EU_PASSWORD in str(objects)) == (name == "eu")
    assert EU_PASSWORD not in str([unpacked(each) for each in world.tools.registry.values()])
    await world.advance(minutes=1)
    assert not (await world.status("Environment", "integration")).get("configuration")
