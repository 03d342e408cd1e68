"""An adoption with crashes, several clusters, and Argo CD. histories/test_starting_point.py has its gates."""

from base64 import b64encode
from contextlib import suppress

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.release import WITHHELD
from lockflight.policy.plans.adoption import find_mismatch
from lockflight.policy.plans.approved_objects import ApprovedObjects
from lockflight.policy.plans.model import HelmStatus, Revision
from tests.comparing import compare_targets
from tests.workflow.faults import Killed, Strike
from tests.workflow.promotions.test_waves import regions
from tests.workflow.targets.test_deployers import ARGO_CD, ToolWorld
from tests.workflow.world import INTEGRATION, SMOKE

TARGET = "payments-integration"


async def adoption(world, environment="integration", names=("payments-app",), version="1.0.0"):
    components = [{"name": name, "releaseName": name, "chart": world.chart()} for name in names]
    spec = {"application": "payments", "version": version, "adopts": environment, "components": components}
    await world.create("Release", f"adopted-{version}", spec)
    return await world.promote(f"adopted-{version}", environment)


def history(world, name, namespace=TARGET):
    return [(each.revision.status, each.revision.version) for each in world.helm.history(namespace, name)]


async def interrupted(world, call="record web", when="after"):
    await world.environment("integration", INTEGRATION | {"exit": SMOKE})
    for name in ("web", "db"):
        await world.install_by_hand(TARGET, name, {})

    async def strike():
        world.faults.strike = Strike(len(world.faults.calls), when)

    world.faults.meanwhile[call] = strike
    promotion = await adoption(world, names=("web", "db"))
    with suppress(Killed):
        await world.settle()
    assert await world.phase(promotion) == "Deploying"
    assert len(world.records(AuditAction.APPLIED)) == 1
    return promotion


@pytest.mark.parametrize("call", ["record web", "record db"])
@pytest.mark.parametrize("when", ["before", "after"])
async def test_the_next_operator_finishes_it(fake, call, when):
    promotion = await interrupted(fake, call, when)
    await fake.restart()

    assert await fake.phase(promotion) == "Succeeded"
    assert history(fake, "web") == history(fake, "db") == [("superseded", ""), ("deployed", "1.0.0")]
    assert fake.helm.calls == []


@pytest.mark.parametrize("cause", ["abort", "upgrade"])
async def test_one_that_stops_halfway_uninstalls_nothing_and_can_be_repeated(fake, cause):
    promotion = await interrupted(fake)
    if cause == "abort":
        await fake.edit("Promotion", promotion, abort=True)
    else:
        fake.helm.upgrade_by_hand(TARGET, "db")
    await fake.restart()
    assert await fake.phase(promotion) == {"abort": "Aborted", "upgrade": "Failed"}[cause]
    assert not (await fake.status("Environment", "integration")).get("targets")

    await fake.promote("adopted-1.0.0", "integration", name="again")
    await fake.settle()

    assert await fake.phase("again") == "Succeeded"
    assert fake.helm.calls == []


async def test_an_outdated_one_does_not_supersede_the_right_one(fake):
    await fake.environment("integration", INTEGRATION)
    await fake.install_by_hand(TARGET, "payments-app", {})
    outdated = await adoption(fake, names=("gone",), version="2.0.0")
    await fake.settle()
    right = await adoption(fake)
    await fake.advance(minutes=1)

    assert [await fake.phase(each) for each in (outdated, right)] == ["Rejected", "Succeeded"]


async def test_after_a_failed_upgrade_it_names_the_rollback(fake):
    await fake.environment("integration", INTEGRATION)
    await fake.install_by_hand(TARGET, "payments-app", {})
    fake.helm.put(TARGET, Revision("payments-app", 2, HelmStatus.FAILED))
    promotion = await adoption(fake)
    await fake.settle()

    assert f"helm -n {TARGET} rollback payments-app 1" in str((await fake.raw("Promotion", promotion))["status"])


async def test_tier_local_adopts_nothing_that_lockflight_has_deployed(fake):
    await fake.environment("local", {"tier": "Local", "autoPromote": False})
    await fake.promote(await fake.release("1.0.0"), "local")
    await fake.settle()
    promotion = await adoption(fake, "local")
    await fake.settle()

    assert await fake.phase(promotion) == "Failed"
    assert "has already deployed or adopted payments" in await fake.succeeded_message(promotion)


async def test_every_cluster_has_to_run_it(fake):
    await regions(fake, INTEGRATION)
    await fake.install_by_hand("eu/payments-production", "payments-app", {})
    promotion = await adoption(fake, "production")
    await fake.advance(seconds=10)
    assert await fake.gate(promotion, "Binding") == "AdoptionMismatch"

    await fake.install_by_hand("us/payments-production", "payments-app", {})
    await fake.advance(minutes=5)
    await fake.advance(hours=2)

    assert await fake.phase(promotion) == "Succeeded"
    assert [each["adopted"] for each in (await fake.status("Environment", "production"))["targets"]] == [True, True]


async def test_argo_cd_deploys_the_next_release_and_helm_returns_from_it():
    world = ToolWorld()
    await world.environment("integration", INTEGRATION | {"deployer": ARGO_CD, "drift": {"mode": "Detect"}})
    await world.install_by_hand(TARGET, "payments-app", {})
    promotion = await adoption(world)
    await world.settle()
    await compare_targets(world.process.deps)
    assert (await world.phase(promotion), world.tools.pinned_in(TARGET)) == ("Succeeded", False)
    conditions = (await world.status("Environment", "integration"))["conditions"]
    assert {each["type"] for each in conditions if each["status"] == "True"} == {"Ready"}

    assert (await world.phase(await world.deploy("1.1.0")), world.tools.pinned_in(TARGET)) == ("Succeeded", True)
    await world.promote("adopted-1.0.0", "integration", name="back", action="Rollback")
    await world.settle()

    assert (await world.phase("back"), world.tools.pinned_in(TARGET)) == ("Succeeded", False)


@pytest.mark.parametrize("is_pruned", [False, True])
async def test_a_new_draft_finishes_what_a_deleted_one_began(fake, is_pruned):
    first = await interrupted(fake)
    fake.helm.upgrade_by_hand(TARGET, "db")
    await fake.restart()
    await fake.delete("Release", "adopted-1.0.0")
    if is_pruned:
        await fake.delete("Promotion", first)
    await fake.settle()

    second = await adoption(fake, names=("db", "web"), version="1.0.1")
    await fake.settle()

    assert await fake.phase(second) == "Succeeded"


async def _in_two_clusters(world):
    await regions(world, INTEGRATION)
    for cluster in ("eu", "us"):
        await world.install_by_hand(f"{cluster}/payments-production", "payments-app", {})
    promotion = await adoption(world, "production")
    await world.advance(seconds=10)
    return promotion


async def test_two_clusters_are_adopted_once_even_after_an_abort(fake):
    first = await _in_two_clusters(fake)
    await fake.edit("Promotion", first, abort=True)
    await fake.advance(minutes=1)
    assert "is adopted in eu, but not in us" in await fake.succeeded_message(first)

    await fake.promote("adopted-1.0.0", "production", name="again")
    await fake.advance(minutes=5)
    await fake.advance(hours=2)
    twin = await adoption(fake, "production", version="9.0.0")
    await fake.advance(minutes=5)

    assert [await fake.phase(each) for each in ("again", twin)] == ["Succeeded", "Rejected"]


def _header(user, password):
    return f"Basic {b64encode(f'{user}:{password}'.encode()).decode()}"


@pytest.mark.parametrize(
    ("planned", "running", "is_equal"),
    [
        (f"[db]\npassword={WITHHELD}\ntls=on", "[db]\npassword=hunter2\ntls=on", True),
        (f"[db]\npassword={WITHHELD}\ntls=on", "[db]\npassword=hunter2\ntls=off", False),
        ("set -e\nexit 0\n", "set -e\nexit 0", True),
        *((_header(user, WITHHELD), _header(user, "hunter2"), True) for user in ("a", "ab", "abc")),
    ],
)
def test_only_the_withheld_part_of_a_text_may_differ(planned, running, is_equal):
    rendered, recorded = (
        [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "app"}, "data": {"file": text}}]
        for text in (planned, running)
    )

    difference = find_mismatch([ApprovedObjects(rendered, rendered)], recorded, TARGET, 1)

    assert (difference is None) == is_equal


@pytest.mark.parametrize(
    ("events", "is_equal"),
    [("pre-install,post-upgrade", True), ("pre-upgrade,pre-rollback", False), ("pre-delete", False), ("", False)],
)
def test_a_release_may_lack_only_the_hooks_that_never_run_again(events, is_equal):
    rendered = [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "app"}}]
    metadata = {"name": "migrate", "annotations": {"helm.sh/hook": events} if events else {}}
    recorded = [*rendered, {"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata}]

    difference = find_mismatch([ApprovedObjects(rendered, rendered)], recorded, TARGET, 1)

    assert (difference is None) == is_equal


@pytest.mark.parametrize("is_autoscaled", [False, True])
def test_only_an_autoscaler_accounts_for_other_replicas(is_autoscaled):
    scaler = {"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": "app"}}
    workload = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "app"}}
    rendered, recorded = ([workload | {"spec": {"replicas": n}}, *[scaler] * is_autoscaled] for n in (2, 1))

    difference = find_mismatch([ApprovedObjects(rendered, rendered)], recorded, TARGET, 2)

    expected = "Deployment app differs in spec.replicas: the chart renders 2, but 1 runs"
    assert (difference and str(difference)) == (None if is_autoscaled else expected)
