"""The plan of a rollback is what it applies, and it keeps the secret values that run."""

import base64
import json
from collections.abc import Callable, Mapping
from dataclasses import replace
from itertools import count
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.insight.upgrade.findings import _replanned_rollbacks
from lockflight.ports.errors import RefusedError
from lockflight.ports.helm import HelmJob, Rendered, RenderError
from tests.fakes.helm import rendering
from tests.workflow.faults import Killed, Strike
from tests.workflow.plans.test_lost_values import EMERGENCIES, say
from tests.workflow.promotions.test_waves import regions
from tests.workflow.targets.test_deployers import ARGO_CD, ToolWorld
from tests.workflow.targets.test_hooks_with_tools import hook
from tests.workflow.world import PRODUCTION, SMOKE, FakeWorld

FROM_SECRET = {"valuesFrom": [{"kind": "Secret", "name": "db"}]}
SECRET = ("Secret", "payments", "db", "values.yaml")
OLD, KEPT = "payments-1.0.0", "keeps the secret values that run now"
RETURNS = "brings back the earlier secret values of /password"


def with_login(job: HelmJob) -> Rendered:
    """A Secret with the password, and a ConfigMap that has text of the chart, and the password in disguise."""
    password = job.values.get("password", "")
    secret = {"kind": "Secret", "metadata": {"name": f"{job.helm_release}-login"}, "stringData": {"password": password}}
    data = {"mode": f"written by chart {job.values['greeting']}"}
    if job.values.get("disguises"):
        data["reversed"] = password[::-1]
    settings = {"kind": "ConfigMap", "metadata": {"name": job.helm_release}, "data": data}
    return Rendered((*rendering(job).objects, *({"apiVersion": "v1", **each} for each in (secret, settings))))


def store(world: FakeWorld, password: str) -> None:
    world.cluster.configs[SECRET] = f"password: {password}".encode()


def live(world: FakeWorld, component: str = "app", cluster: str = "") -> tuple[str, str, int]:
    values = world.helm.deployed(f"{cluster}{world.target('production')}", f"payments-{component}").values
    return values["greeting"], values.get("password"), values["replicaCount"]


def last_job(world: FakeWorld) -> HelmJob:
    return world.helm.deployed(world.target("production"), "payments-app").job


async def deploy(world: FakeWorld, release: str, change: str, strategy: str = "HelmRollback") -> None:
    await world.change(change, release, strategy)
    await world.promote(release, "production", name=change, changeRequestRef={"name": change})
    await world.settle()
    await world.approve(change)
    await world.advance(minutes=1)
    if (await world.status("Promotion", change)).get("waves"):
        await world.advance(hours=2)
    assert await world.phase(change) == "Succeeded", await world.succeeded_message(change)


async def two_releases(world: FakeWorld, second: str = "current-one", values: Any = None) -> None:
    """1.0.0 ran with 2 replicas. 1.1.0 runs with 12, and with the ``second`` password."""
    store(world, "revoked-one")
    await world.edit("Environment", "production", values={"replicaCount": 2})
    await deploy(world, await world.release("1.0.0", values=values), "chg-1", "Uninstall")
    store(world, second)
    await world.edit("Environment", "production", values={"replicaCount": 12})
    await deploy(world, await world.release("1.1.0", values=values), "chg-2")


@pytest.fixture
async def production(fake: FakeWorld) -> FakeWorld:
    fake.helm._render = with_login
    await fake.environment("production", {**PRODUCTION, **FROM_SECRET})
    return fake


@pytest.fixture
async def rotated(production: FakeWorld) -> FakeWorld:
    await two_releases(production)
    return production


async def roll_back(world: FakeWorld, release: str = OLD, name: str = "back", **spec: Any) -> str:
    """Returns what the promotion says."""
    await world.promote(release, "production", name=name, action="Rollback", **spec)
    await world.advance(minutes=1)
    return await world.succeeded_message(name)


async def own_change(world: FakeWorld, **spec: Any) -> Mapping[str, Any]:
    """Raises a change for the rollback, once the last one no longer covers that. Returns its plan."""
    await world.advance(days=2)
    await world.change("chg-back", OLD, "Manual", **spec)
    await world.settle()
    return await plan_of(world)


async def plan_of(world: FakeWorld) -> Mapping[str, Any]:
    (plan,) = (await world.status("ChangeRequest", "chg-back"))["plans"]
    return plan


def fields(plan: Mapping[str, Any]) -> dict[str, tuple[Any, Any]]:
    return {each["field"]: (each.get("old"), each.get("new")) for each in plan["changes"]}


def shows_a_password(world: FakeWorld) -> bool:
    everything = json.dumps(world.cluster.all_raw(), default=str)
    return "-one" in everything or "eno-" in everything


async def lose_registry(world: FakeWorld) -> None:
    world.charts.down = True
    world.charts.forget_pulled()
    await world.restart()


async def forget_secret_paths(world: FakeWorld) -> None:
    """As if an earlier version of Lockflight had deployed both releases."""
    for name in ("chg-1", "chg-2"):
        status = await world.status("Promotion", name)
        for component in status["plan"]["components"]:
            del component["secretPaths"]
        await world.write_status("Promotion", name, status)
    await world.restart()


@pytest.mark.parametrize("today", ["current-one", "undeployed-one", None], ids=["same", "edited", "deleted"])
async def test_a_covered_rollback_keeps_what_runs_whatever_the_secret_holds(rotated: FakeWorld, today: Any) -> None:
    store(rotated, today) if today else rotated.cluster.configs.pop(SECRET)
    assert KEPT in await roll_back(rotated)
    assert live(rotated) == ("1.0.0", "current-one", 2)
    assert rotated.records(AuditAction.APPLIED)[-1].spec.facts["plan"]["rollback"]["secrets"] == "Kept"
    assert not shows_a_password(rotated)


async def test_afterward_nothing_has_drifted_and_only_the_replicas_are_pending(rotated: FakeWorld) -> None:
    await roll_back(rotated)
    await rotated.advance(minutes=30)
    status = await rotated.status("Environment", "production")
    assert [(row["release"], row["promotion"]) for row in status["targets"]] == [(OLD, "back")]
    assert not any(row.get("digest") for row in status.get("drift", ()))
    assert status["configuration"][0]["message"].startswith("values /replicaCount; objects")


async def test_without_a_rotation_the_revision_is_restored_without_registry_or_secret(production: FakeWorld) -> None:
    await two_releases(production, second="revoked-one")
    del production.cluster.configs[SECRET]
    await lose_registry(production)
    assert KEPT in await roll_back(production)
    assert (live(production), production.helm.calls[-1][0]) == (("1.0.0", "revoked-one", 2), "rollback")


async def test_a_promotion_can_ask_for_the_earlier_secret_values(rotated: FakeWorld) -> None:
    assert f"{RETURNS}, as requested" in await roll_back(rotated, earlierSecrets=True)
    assert live(rotated) == ("1.0.0", "revoked-one", 2)
    assert not shows_a_password(rotated)


def refusing(password: str) -> Callable[[HelmJob], Rendered]:
    def render(job: HelmJob) -> Rendered:
        if (job.values["greeting"], job.values["password"]) == ("1.0.0", password):
            msg = f"{password} is too short"
            raise RenderError(msg)
        return with_login(job)

    return render


async def test_the_revision_is_restored_if_the_chart_refuses_the_real_values(rotated: FakeWorld) -> None:
    rotated.helm._render = refusing("current-one")
    assert f"{RETURNS}, because the earlier chart cannot be applied" in await roll_back(rotated)
    assert live(rotated) == ("1.0.0", "revoked-one", 2)
    assert not shows_a_password(rotated)


async def test_the_revision_is_restored_if_the_chart_cannot_be_fetched(rotated: FakeWorld) -> None:
    await lose_registry(rotated)
    assert f"{RETURNS}, because the earlier chart cannot be fetched" in await roll_back(rotated)
    assert live(rotated) == ("1.0.0", "revoked-one", 2)
    way = rotated.records(AuditAction.APPLIED)[-1].spec.facts["plan"]["rollback"]
    assert (way["secrets"], way["returning"]) == ("ChartUnavailable", ["/password"])


async def test_the_rollback_of_a_rotation_undoes_it(rotated: FakeWorld) -> None:
    store(rotated, "third-one")
    await deploy(rotated, "payments-1.1.0", "chg-3")
    said = await roll_back(rotated, "payments-1.1.0", changeRequestRef={"name": "chg-3"})
    assert f"{RETURNS}, because it undoes a change of values" in said
    assert live(rotated) == ("1.1.0", "current-one", 12)


async def test_a_back_out_restores_the_revision(rotated: FakeWorld) -> None:
    store(rotated, "third-one")
    await rotated.change("chg-3", await rotated.release("1.2.0"), "HelmRollback")
    promotion = await rotated.promote("payments-1.2.0", "production")
    await rotated.settle()
    rotated.helm.fail("payments-app")
    await rotated.approve("chg-3")
    await rotated.advance(minutes=1)
    assert (await rotated.phase(promotion), live(rotated)) == ("RolledBack", ("1.1.0", "current-one", 12))


@pytest.mark.parametrize("password", ["third-one", "current-one"], ids=["rotated", "same"])
async def test_it_names_a_password_that_a_failed_upgrade_may_have_applied(rotated: FakeWorld, password: str) -> None:
    store(rotated, password)
    await rotated.change("chg-3", await rotated.release("1.2.0"), "Manual")
    await rotated.promote("payments-1.2.0", "production")
    await rotated.settle()
    rotated.helm.fail("payments-app")
    await rotated.approve("chg-3")
    await rotated.advance(minutes=1)
    assert (RETURNS if password == "third-one" else KEPT) in await roll_back(rotated, "payments-1.1.0")
    assert (await rotated.phase("back"), live(rotated)) == ("Succeeded", ("1.1.0", "current-one", 12))


async def test_a_second_rollback_keeps_them_again(rotated: FakeWorld) -> None:
    store(rotated, "third-one")
    await deploy(rotated, await rotated.release("1.2.0"), "chg-3")
    await roll_back(rotated, "payments-1.1.0", name="first")
    assert live(rotated) == ("1.1.0", "third-one", 12)
    await own_change(rotated)
    await rotated.approve("chg-back")
    await roll_back(rotated)
    assert live(rotated) == ("1.0.0", "third-one", 2)


async def test_a_rollback_that_has_failed_can_be_repeated(rotated: FakeWorld) -> None:
    rotated.helm.fail("payments-app")
    assert "roll back with --earlier-secrets" in await roll_back(rotated, name="failed")
    assert await rotated.phase("failed") == "Failed"
    assert KEPT in await roll_back(rotated)
    assert live(rotated) == ("1.0.0", "current-one", 2)


async def test_if_it_fails_its_checks_a_second_order_leads_to_the_earlier_secret_values(fake: FakeWorld) -> None:
    fake.helm._render = with_login
    await fake.environment("production", {**PRODUCTION, **EMERGENCIES, **FROM_SECRET, "exit": SMOKE})
    await two_releases(fake)
    fake.helm.fail_test("payments-app")
    await roll_back(fake)
    order = f"emergency rollback payments --env production --to {OLD} --earlier-secrets --incident INC-1"
    code, said = await say(fake, "jo", "emergency rollback --env production --incident INC-1 --earlier-secrets")
    assert (code, order in said) == (1, True)

    code, said = await say(fake, "jo", f"{order} --name inc")
    assert code == 0, said
    await fake.approve("inc", "erin", role="ecab")
    await fake.advance(minutes=1)
    assert live(fake) == ("1.0.0", "revoked-one", 2)


@pytest.mark.parametrize("is_asked_for", [False, True], ids=["kept", "earlier"])
async def test_an_interrupted_rollback_ends_the_way_that_it_began(production: FakeWorld, is_asked_for: bool) -> None:
    await two_releases(production, values={"db": {}, "app": {}})
    await own_change(production, earlierSecrets=is_asked_for)
    await production.approve("chg-back")
    await production.promote(OLD, "production", name="back", action="Rollback")
    await production.until_hanging()
    await production.kill()
    await production.restart()
    await production.advance(minutes=1)
    assert await production.phase("back") == "Succeeded", await production.succeeded_message("back")
    expected = ("1.0.0", "revoked-one" if is_asked_for else "current-one", 2)
    assert (live(production, "db"), live(production)) == (expected, expected)
    assert last_job(production).as_rollback is not is_asked_for


async def test_without_a_revision_it_takes_todays_values_but_not_todays_secret(rotated: FakeWorld) -> None:
    rotated.helm.keep_only(1)
    store(rotated, "undeployed-one")
    await own_change(rotated)
    await rotated.approve("chg-back")
    assert KEPT in await roll_back(rotated)
    assert live(rotated) == ("1.0.0", "current-one", 12)
    assert (last_job(rotated).keep_definitions, last_job(rotated).as_rollback) == (True, False)


async def test_a_component_that_no_longer_runs_gets_the_secret_values_of_the_others(production: FakeWorld) -> None:
    store(production, "revoked-one")
    await production.edit("Environment", "production", values={"replicaCount": 2})
    await deploy(production, await production.release("1.0.0", values={"db": {}, "app": {}}), "chg-1", "Uninstall")
    store(production, "current-one")
    await deploy(production, await production.release("1.1.0"), "chg-2")
    del production.cluster.configs[SECRET]
    await roll_back(production)
    assert live(production, "db") == live(production) == ("1.0.0", "current-one", 2)


async def test_a_secret_value_that_only_the_earlier_revision_has_is_named(production: FakeWorld) -> None:
    production.cluster.configs[SECRET] = b"{password: revoked-one, token: old-one}"
    await production.edit("Environment", "production", values={"replicaCount": 2})
    await deploy(production, await production.release("1.0.0"), "chg-1", "Uninstall")
    store(production, "current-one")
    await deploy(production, await production.release("1.1.0"), "chg-2")
    assert f"{KEPT}, and brings back those that only the earlier revision has: /token" in await roll_back(production)
    assert not shows_a_password(production)


async def test_what_an_earlier_version_has_deployed_is_told_by_the_keys_of_the_secret(rotated: FakeWorld) -> None:
    await forget_secret_paths(rotated)
    store(rotated, "undeployed-one")
    assert KEPT in await roll_back(rotated)
    assert live(rotated) == ("1.0.0", "current-one", 2)


async def test_without_those_keys_it_does_not_wait_and_says_what_may_come_back(rotated: FakeWorld) -> None:
    await forget_secret_paths(rotated)
    del rotated.cluster.configs[SECRET]
    assert "brings back any earlier secret values among" in await roll_back(rotated)
    assert live(rotated) == ("1.0.0", "revoked-one", 2)
    assert not shows_a_password(rotated)


async def test_a_value_that_has_left_the_secret_stays_hidden_in_later_plans(production: FakeWorld) -> None:
    def chart(job: HelmJob) -> Rendered:
        data = {"token": job.values.get("token", "none")}
        settings = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "token"}, "data": data}
        return Rendered((*with_login(job).objects, settings))

    production.helm._render = chart
    production.cluster.configs[SECRET] = b"{password: revoked-one, token: former-one}"
    await deploy(production, await production.release("1.0.0"), "chg-1", "Uninstall")
    store(production, "current-one")
    await deploy(production, await production.release("1.1.0"), "chg-2")
    await production.delete("Promotion", "chg-1")
    assert KEPT in await roll_back(production)
    await deploy(production, await production.release("1.2.0"), "chg-3")
    assert "data.token" in fields(await own_change(production))
    assert not shows_a_password(production)


async def test_values_that_were_edited_in_helms_storage_are_not_deployed(rotated: FakeWorld) -> None:
    rotated.helm.forge(rotated.target("production"), "payments-app", 1, replicaCount=99)
    await rotated.restart()
    await roll_back(rotated)
    assert (await rotated.phase("back"), live(rotated)) == ("RolledBack", ("1.1.0", "current-one", 12))


@pytest.mark.parametrize("password", ["current-one", "revoked-one"], ids=["rendered", "restored"])
async def test_approvers_see_each_field_that_it_changes(production: FakeWorld, password: str) -> None:
    await two_releases(production, password)
    plan = await own_change(production)
    assert fields(plan).keys() == {"spec.replicas", "data.mode"}
    assert (fields(plan)["spec.replicas"], fields(plan)["data.mode"][1]) == (("12", "2"), "written by chart 1.0.0")
    await production.approve("chg-back")
    await roll_back(production)
    assert live(production) == ("1.0.0", password, 2)
    (use,) = await production.uses("chg-back")
    assert use["planDigest"] == plan["digest"] == (await plan_of(production))["digest"]


async def test_a_change_can_ask_for_the_earlier_secret_values(rotated: FakeWorld) -> None:
    plan = await own_change(rotated, earlierSecrets=True)
    assert (plan["rollback"]["secrets"], "stringData.password" in fields(plan)) == ("Requested", True)
    await rotated.approve("chg-back")
    await roll_back(rotated)
    assert live(rotated) == ("1.0.0", "revoked-one", 2)
    assert not shows_a_password(rotated)


async def test_an_approval_of_keeping_them_does_not_count_for_the_earlier_ones(rotated: FakeWorld) -> None:
    await own_change(rotated)
    await rotated.approve("chg-back")
    await roll_back(rotated, earlierSecrets=True)
    assert (await rotated.gate("back", "ChangeControl"), live(rotated)[0]) == ("ApprovalsMissing", "1.1.0")


async def test_if_the_registry_goes_down_approvers_decide_on_the_earlier_password(rotated: FakeWorld) -> None:
    await own_change(rotated)
    await rotated.approve("chg-back")
    await lose_registry(rotated)
    await roll_back(rotated)
    assert (await rotated.gate("back", "ChangeControl"), live(rotated)[0]) == ("ApprovalsMissing", "1.1.0")
    assert any(
        "approve chg-back" in step.get("command", "")
        for step in (await rotated.status("Promotion", "back"))["nextSteps"]
    )
    assert (await plan_of(rotated))["rollback"]["secrets"] == "ChartUnavailable"
    await rotated.approve("chg-back")
    await rotated.advance(minutes=1)
    assert live(rotated) == ("1.0.0", "revoked-one", 2)


async def test_an_approval_to_restore_the_revision_outlasts_the_registry(production: FakeWorld) -> None:
    await two_releases(production, second="revoked-one")
    await own_change(production)
    await production.approve("chg-back")
    await lose_registry(production)
    await roll_back(production)
    assert live(production) == ("1.0.0", "revoked-one", 2)


async def test_a_plan_that_an_earlier_version_has_shown_correctly_keeps_its_digest(rotated: FakeWorld) -> None:
    """That version planned each rollback like one with today's values."""
    await deploy(rotated, await rotated.release("1.2.0"), "chg-3")
    await rotated.advance(days=2)
    await rotated.change("chg-back", "payments-1.1.0", "Manual")
    await rotated.settle()
    restoring = await plan_of(rotated)
    await roll_back(rotated, "payments-1.1.0", currentValues=True)
    assert "rollback" in restoring.keys() - (await plan_of(rotated)).keys()
    assert (await plan_of(rotated))["digest"] == restoring["digest"]


async def test_the_upgrade_check_lists_an_approved_rollback_with_the_values_that_differ(rotated: FakeWorld) -> None:
    await own_change(rotated)
    assert not list(_replanned_rollbacks(await rotated.objects()))
    await rotated.approve("chg-back")
    await rotated.settle()
    (finding,) = _replanned_rollbacks(await rotated.objects())
    assert "voids its approvals" in finding.message
    assert "/password (from a Secret), /replicaCount" in finding.message


async def test_a_disguised_password_in_a_restored_revision_is_not_shown(production: FakeWorld) -> None:
    await two_releases(production, values={"app": {}})
    production.helm._render = lambda job: with_login(
        job if job.values["greeting"] != "1.0.0" else replace(job, values={**job.values, "disguises": True})
    )
    await production.restart()
    assert "data.reversed" in fields(await own_change(production, earlierSecrets=True))
    assert not shows_a_password(production)


async def test_todays_values_are_planned_if_the_promotion_asks_for_them(rotated: FakeWorld) -> None:
    await own_change(rotated)
    await roll_back(rotated, currentValues=True)
    assert "spec.replicas" not in fields(await plan_of(rotated))
    await rotated.approve("chg-back")
    await rotated.advance(minutes=1)
    assert live(rotated) == ("1.0.0", "current-one", 12)


@pytest.mark.parametrize("has_own_change", [False, True], ids=["covered", "own change"])
async def test_each_cluster_keeps_them(fake: FakeWorld, has_own_change: bool) -> None:
    fake.helm._render = with_login
    await regions(fake, **FROM_SECRET)
    await two_releases(fake)
    if has_own_change:
        assert fields(await own_change(fake))["spec.replicas"] == ("12", "2")
        await fake.approve("chg-back")
    assert KEPT in await roll_back(fake)
    assert live(fake, cluster="eu/") == live(fake, cluster="us/") == ("1.0.0", "current-one", 2)


async def test_argo_cd_gets_the_earlier_chart_with_the_secret_values_that_run() -> None:
    world = ToolWorld()
    # The fake tool starts one pod.
    world.helm._render = lambda job: with_login(replace(job, values={**job.values, "replicaCount": 1}))
    await world.environment("production", {**PRODUCTION, **FROM_SECRET, "deployer": ARGO_CD})
    await two_releases(world)
    assert KEPT in await roll_back(world)
    assert await world.artifact("back")
    recorded = await world.helm.recorded(world.target("production"), "payments-app", 3)
    assert (recorded.values["password"], recorded.values["replicaCount"]) == ("current-one", 2)


def with_hooks(job: HelmJob) -> Rendered:
    # The fake tool starts one pod.
    objects = with_login(replace(job, values={**job.values, "replicaCount": 1})).objects
    hooks = {"migrate": "pre-upgrade", "undo": "pre-rollback", "notify": "post-rollback"}
    return Rendered((*objects, *(hook(name, event) for name, event in hooks.items())))


async def rotated_with_argo_cd() -> ToolWorld:
    world = ToolWorld()
    world.helm._render = with_hooks
    await world.environment("production", {**PRODUCTION, **FROM_SECRET, "deployer": ARGO_CD})
    await two_releases(world)
    world.tools.hooks.clear()
    return world


async def test_with_a_tool_only_rollback_hooks_run_and_none_again_after_a_crash() -> None:
    world = await rotated_with_argo_cd()

    async def strike() -> None:
        world.faults.strike = Strike(len(world.faults.calls), "after")

    world.faults.meanwhile["pre-rollback"] = strike
    with pytest.raises(Killed):
        await roll_back(world)
    await world.restart()
    assert KEPT in await world.succeeded_message("back")
    assert world.tools.hooks == ["pre-rollback undo", "post-rollback notify"]


async def test_if_the_registry_refuses_the_artifact_the_step_in_the_message_works() -> None:
    world = await rotated_with_argo_cd()
    world.tools.push_error = RefusedError("the registry is read-only")
    assert "roll back with --earlier-secrets" in await roll_back(world, name="refused")
    assert (await world.phase("refused"), world.tools.hooks) == ("RolledBack", [])
    assert RETURNS in await roll_back(world, earlierSecrets=True)
    assert await world.phase("back") == "Succeeded"


@pytest.mark.parametrize("helm_program", [False, True], ids=["engine", "program"])
async def test_helm_applies_the_chart_as_a_rollback_and_skipped_hooks_are_told(
    production: FakeWorld, helm_program: bool
) -> None:
    production.helm._render = with_hooks
    deps = production.process.deps
    deps.options = replace(deps.options, helm_program=helm_program)
    await two_releases(production)
    assert not last_job(production).as_rollback
    assert (await own_change(production))["rollback"].get("skipsHooks", False) is helm_program
    await production.approve("chg-back")
    assert ("skips rollback hooks" in await roll_back(production)) is helm_program
    assert (await production.phase("back"), last_job(production).as_rollback) == ("Succeeded", True)


@pytest.mark.parametrize(
    ("later_name", "events", "is_used", "is_named"),
    [
        ("login", "pre-install,pre-upgrade", True, False),
        ("renamed", "pre-install,pre-upgrade", True, True),
        ("renamed", "pre-install,pre-upgrade", False, False),
        ("renamed", "pre-install,pre-upgrade,pre-rollback", True, False),
    ],
)
async def test_a_hook_secret_that_gives_the_workload_its_earlier_password_is_named(
    production: FakeWorld, later_name: str, events: str, is_used: bool, is_named: bool
) -> None:
    def render(job: HelmJob) -> Rendered:
        name = "login" if job.values["greeting"] == "1.0.0" else later_name
        metadata = {"name": name, "annotations": {"helm.sh/hook": events}}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata}
        values = {**job.values, **({"envFrom": [{"secretRef": {"name": name}}]} if is_used else {})}
        workload = rendering(replace(job, values=values)).objects
        return Rendered((*workload, {**secret, "stringData": {"password": job.values["password"]}}))

    production.helm._render = render
    await two_releases(production)
    said = await roll_back(production)
    assert (KEPT in said, "only the earlier revision has: Secret/login" in said) == (True, is_named), said


async def test_a_password_that_the_chart_has_generated_anew_stays(fake: FakeWorld) -> None:
    chance = count()

    def generating(job: HelmJob) -> Rendered:
        # The fake renders what it has deployed again whenever that is read.
        password = f"made-by-{job.values['greeting']}" if job.labels else f"random-{next(chance)}"
        data = {"password": base64.b64encode(password.encode()).decode()}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "database"}, "data": data}
        return Rendered((*rendering(job).objects, secret))

    fake.helm._render = generating
    await fake.environment("production", PRODUCTION)
    await deploy(fake, await fake.release("1.0.0"), "chg-1", "Uninstall")
    await deploy(fake, await fake.release("1.1.0", deleteData=["Secret/database"]), "chg-2")
    assert KEPT in await roll_back(fake)
    (kept,) = fake.helm.options[-1].kept
    assert base64.b64decode(kept.value) == b"made-by-1.1.0"
