"""Verifications, sign-offs, and watch periods only count for the release that ran, and changes close on that."""

import copy
from datetime import timedelta

import pytest

from lockflight.ports.errors import UnreachableError
from tests.comparing import compare_targets
from tests.fakes import FakeHelm
from tests.workflow.measured import EMERGENCIES, ERRORS, WATCH, MeasuredWorld, verified
from tests.workflow.terminal import run_as, type_in
from tests.workflow.world import INTEGRATION, PRODUCTION, SMOKE

APP = "payments-app"
STANDARD_SUCCESS = "the standard change succeeded"


@pytest.fixture
def world():
    return MeasuredWorld()


async def helm_rollback(world, environment="integration", revision=1):
    await FakeHelm.rollback(world.helm, world.target(environment), APP, revision, timedelta(minutes=1))


async def there_and_back(world):
    await helm_rollback(world)
    await world.minutes(1)
    await helm_rollback(world, revision=2)


def with_kubectl(world, edit):
    def mutate(obj):
        edited = copy.deepcopy(dict(obj))
        edit(edited["spec"])
        return edited

    world.helm.mutate = mutate


async def rollout_undo(world):
    with_kubectl(world, lambda spec: spec["template"]["spec"]["containers"][0].update(image="registry.example/old:1"))
    world.helm.on_rollback = lambda: setattr(world.helm, "mutate", lambda obj: obj)


async def scale(world):
    with_kubectl(world, lambda spec: spec.update(replicas=5))


async def apply_again(world):
    await helm_rollback(world, revision=2)


async def uninstall(world):
    await world.uninstalled_by_hand()


@pytest.mark.parametrize(
    ("by_hand", "cause"),
    [
        (helm_rollback, "revision 3 of Helm release payments-app was not created by Lockflight"),
        (there_and_back, "revision 3 of Helm release payments-app was not created by Lockflight"),
        (rollout_undo, "registry.example/old:1"),
        (uninstall, "revision 2 of Helm release payments-app no longer runs"),
    ],
)
async def test_a_release_that_is_replaced_while_it_is_measured_is_not_verified(world, by_hand, cause):
    promotion = await world.upgrade("integration", verified(count=5))
    await world.minutes(1)
    await by_hand(world)
    await world.minutes(5)

    status = await world.status("Promotion", promotion)
    assert (status["phase"] in ("Failed", "RolledBack"), status.get("verifiedAt")) == (True, None)
    assert cause in await world.succeeded_message(promotion)


@pytest.mark.parametrize("by_hand", [scale, apply_again])
async def test_a_change_by_hand_that_leaves_the_release_in_place_fails_nothing(world, by_hand):
    promotion = await world.upgrade("integration", verified())
    await world.minutes(1)
    await by_hand(world)
    await world.minutes(3)
    assert await world.phase(promotion) == "Succeeded"


async def test_a_release_that_is_replaced_while_its_tests_run_is_not_verified(world):
    world.helm.on_test = lambda: world.helm.upgrade_by_hand("payments-integration", APP, image="registry.example/b:1")
    promotion = await world.upgrade("integration", {"exit": SMOKE})
    assert await world.phase(promotion) == "Failed"
    assert "it is not verified, because somebody has replaced the release" in await world.succeeded_message(promotion)


async def test_a_release_that_is_replaced_while_others_test_it_is_not_verified(world):
    pen_test = {"name": "pen-test", "external": {"role": "qa", "timeout": "24h"}}
    promotion = await world.upgrade("integration", {"exit": {"verification": [pen_test]}})
    assert await world.phase(promotion) == "AwaitingVerification"
    await helm_rollback(world)
    raw = await world.raw("Promotion", promotion)
    result = {"verification": "pen-test", "role": "qa", "result": "Passed", "by": "quinn"}
    await world._append(raw, "attestations", result | {"planDigest": raw["status"]["plan"]["digest"]})
    await world.minutes(1)
    assert await world.phase(promotion) == "Failed"
    assert "somebody has replaced the release" in await world.succeeded_message(promotion)


# Sign-offs


POD = {"containers": [{"name": "task", "image": "registry.example/task:1"}]}
HOOK = {"helm.sh/hook": "post-upgrade"}


async def awaiting_sign_off(world, count=1):
    return await world.upgrade("integration", {"exit": {"signOffs": [{"role": "qa", "count": count}]}})


async def sign_off(world, promotion, person="quinn"):
    result = await run_as(world, person, ["sign-off", promotion, "--role", "qa"], "payments")
    await world.settle()
    return result


async def upgrade_with_another_image(world):
    world.helm.upgrade_by_hand("payments-integration", APP, image="registry.example/b:1")


async def restart(world):
    annotations = {"kubectl.kubernetes.io/restartedAt": "2027-02-17T10:00:00Z"}
    with_kubectl(world, lambda spec: spec["template"].setdefault("metadata", {}).update(annotations=annotations))


async def delete_workload(world):
    world.helm.gone = {("apps", "Deployment")}


async def scale_to_zero(world):
    with_kubectl(world, lambda spec: spec.update(replicas=0))


async def inject_sidecar(world):
    sidecar = {"name": "istio-proxy", "image": "registry.example/proxy:1"}
    with_kubectl(world, lambda spec: spec["template"]["spec"]["containers"].insert(0, sidecar))


@pytest.mark.parametrize("count", [1, 2])
@pytest.mark.parametrize("by_hand", [upgrade_with_another_image, rollout_undo, uninstall, delete_workload])
async def test_a_sign_off_of_something_else_does_not_count_and_promoting_again_repairs_that(world, by_hand, count):
    promotion = await awaiting_sign_off(world, count)
    await by_hand(world)
    result = await sign_off(world, promotion)
    assert (result.exit_code, "no sign-off counts, because somebody has replaced" in result.output) == (1, True)
    status = await world.status("Promotion", promotion)
    assert (status["phase"], [each["index"] for each in status["uncountedSignOffs"]]) == ("Superseded", [0])
    assert "Not counted" in (await run_as(world, "jo", ["why", promotion], "payments")).output
    assert "passed" not in await world.status("Release", "payments-1.1.0")

    world.helm.mutate, world.helm.gone = lambda obj: obj, set()
    await type_in(world, result.output.partition("again, run ")[2].split(), "jo")
    await world.settle()
    for person in ("quinn", "quentin")[:count]:
        assert (await sign_off(world, f"{promotion}-2", person)).exit_code == 0
    assert (await world.status("Release", "payments-1.1.0"))["passed"] == "integration"


@pytest.mark.parametrize("by_hand", [scale, scale_to_zero, restart, inject_sidecar, apply_again])
async def test_a_sign_off_counts_after_a_change_that_leaves_the_release_in_place(world, by_hand):
    promotion = await awaiting_sign_off(world)
    await by_hand(world)
    assert (await sign_off(world, promotion)).exit_code == 0
    assert await world.phase(promotion) == "Succeeded"


@pytest.mark.parametrize(
    "finished",
    [
        {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "migrate"}, "spec": {"template": {"spec": POD}}},
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "once"}, "spec": POD | {"restartPolicy": "Never"}},
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "hook", "annotations": HOOK}, "spec": POD},
    ],
    ids=["job", "pod that ends", "hook"],
)
async def test_a_sign_off_counts_after_something_was_deleted_that_is_not_meant_to_keep_running(world, finished):
    promotion = await awaiting_sign_off(world)
    applied, live = world.helm._applied, world.helm.live("payments-integration")
    world.helm._applied, world.cluster.lives = lambda job: (*applied(job), finished), lambda _: live
    await world.restart()
    assert (await sign_off(world, promotion)).exit_code == 0
    assert await world.phase(promotion) == "Succeeded"


async def test_a_rejection_counts_whatever_runs(world):
    promotion = await awaiting_sign_off(world)
    await upgrade_with_another_image(world)
    await world.sign_off(promotion, "quinn", "qa", "Rejected")
    await world.settle()
    assert await world.phase(promotion) == "Rejected"


@pytest.mark.parametrize("is_emergency", [False, True])
async def test_a_sign_off_waits_for_its_cluster_except_in_an_emergency(world, is_emergency):
    promotion = await awaiting_sign_off(world)
    await world.environment("production", PRODUCTION | EMERGENCIES | {"promotesFrom": ["integration"]})

    def unreachable(_):
        raise UnreachableError("connection refused")

    reach, world.helm.reach = world.helm.reach, unreachable
    await sign_off(world, promotion)
    assert "once it is known that the release still runs" in (await world.status("Promotion", promotion))["waitsFor"]
    if is_emergency:
        await world.emergency("inc", "payments-1.1.0")
    else:
        world.helm.reach = reach
    await world.minutes(1)
    assert await world.phase(promotion) == "Succeeded"
    assert ("it is not known whether the release still ran" in await world.succeeded_message(promotion)) == is_emergency


# Watch periods


async def test_a_watch_period_has_no_result_if_the_release_was_replaced_by_hand(world):
    promotion = await world.upgrade("integration", WATCH)
    await helm_rollback(world)
    await world.advance(minutes=31)
    watch = await world.watched(promotion)
    assert (watch["state"], "somebody has replaced the release" in watch["message"]) == ("Inconclusive", True)


async def test_a_watch_period_waits_for_its_cluster_before_it_passes(world):
    promotion = await world.upgrade("integration", WATCH)

    def unreachable(_):
        raise UnreachableError("connection refused")

    reach, world.helm.reach = world.helm.reach, unreachable
    await world.advance(minutes=31)
    assert (await world.watched(promotion))["state"] == "Running"
    world.helm.reach = reach
    await world.minutes(1)
    assert (await world.watched(promotion))["state"] == "Passed"


async def interrupted(world, **rules):
    """1.1.0 is watched, and after ten minutes 1.2.0 is being measured in its place."""
    watch = {"duration": "30m", "metrics": [ERRORS | {"query": "errors", "initialDelay": "2m"}]}
    watched = await world.upgrade("integration", {"watch": watch})
    await world.advance(minutes=10)
    await world.environment("integration", INTEGRATION | {"watch": watch} | verified(count=10) | rules)
    later = await world.deploy("1.2.0")
    await world.minutes(5)
    assert (await world.watched(watched))["message"].startswith(f"paused until promotion {later}")
    return watched, later


async def test_a_watch_period_skips_what_a_failed_promotion_caused_and_makes_up_for_the_time(world):
    watched, later = await interrupted(world)
    world.prometheus.report(0.9)
    await world.minutes(1)
    assert await world.phase(later) == "RolledBack"
    # The pods of 1.1.0 warm up again.
    await world.minutes(2)
    world.prometheus.report(0)

    await world.advance(minutes=19)
    assert (await world.watched(watched))["state"] == "Running"
    await world.minutes(1)
    watch = await world.watched(watched)
    assert (watch["state"], watch["analyses"][0]["message"][:8]) == ("Passed", "28 of 28")


async def test_an_unhealthy_release_is_rolled_back_although_a_promotion_was_aborted_in_between(world):
    watched, later = await interrupted(world)
    await world.edit("Promotion", later, abort=True)
    await world.minutes(1)
    assert await world.running("integration") == {"app": "1.1.0"}
    world.prometheus.report(0.9)
    await world.minutes(4)
    assert ((await world.watched(watched))["state"], await world.running("integration")) == ("Failed", {"app": "1.0.0"})


async def test_a_watch_period_ends_when_the_next_release_is_verified(world):
    watched, _ = await interrupted(world)
    await world.minutes(6)
    assert (await world.watched(watched))["state"] == "Canceled"


async def test_a_watch_period_has_no_result_if_the_next_release_fails_and_stays(world):
    watched, _ = await interrupted(world, onFailure="Hold")
    world.prometheus.report(0.9)
    await world.minutes(2)
    assert (await world.watched(watched))["state"] == "Inconclusive"


# Closing a change


async def standard_change(world, **rules):
    """1.0.1 runs in production under the standard change ``patch``."""
    control = PRODUCTION["changeControl"] | {"standard": {"catalog": [{"role": "cab"}]}}
    await world.environment("production", PRODUCTION | {"changeControl": control} | rules)
    pattern = {"applications": ["payments"], "environments": ["production"], "mayChange": ["/greeting"]}
    entry = {"title": "Patch", "securityImpact": "none", "validUntil": "2099-12-31"}
    await world.create(
        "StandardChange", "patches", entry | {"pattern": pattern | {"kinds": ["Deployment"], "maxRisk": "Medium"}}
    )
    await world.deploy("1.0.0", "production")
    await world.advance(hours=3)
    raw = await world.raw("StandardChange", "patches")
    approval = {"role": "cab", "decision": "Approved", "by": "alice", "planDigest": raw["status"]["planDigest"]}
    await world._append(raw, "approvals", approval)
    release = await world.release("1.0.1")
    await world.change("patch", release, "HelmRollback", type="Standard", standardChangeRef={"name": "patches"})
    promotion = await world.promote(release, "production")
    await world.minutes(1)
    assert await world.phase(promotion) == "Succeeded", await world.succeeded_message(promotion)
    return promotion


async def closing_message(world):
    return (await world.condition("ChangeRequest", "patch", "Approved"))["message"]


@pytest.mark.parametrize("errors", [0, 0.9])
async def test_a_release_that_runs_again_after_a_failed_promotion_is_still_watched(world, errors):
    await standard_change(world, **WATCH)
    world.helm.fail(APP)
    assert await world.phase(await world.deploy("1.0.2", "production")) == "RolledBack"
    world.prometheus.report(errors)
    await world.minutes(5)
    await world.advance(days=2)

    assert await world.running("production") == {"app": "1.0.0" if errors else "1.0.1"}
    expected = "backed out after a failed watch period" if errors else STANDARD_SUCCESS
    assert (await closing_message(world)).startswith(expected)


async def helm_upgrade(world):
    world.helm.upgrade_by_hand("payments-production", APP, replicaCount=7)


async def helm_uninstall(world):
    await FakeHelm.uninstall(world.helm, "payments-production", APP, timedelta(minutes=1))


@pytest.mark.parametrize(
    ("by_hand", "has_stayed"), [(rollout_undo, False), (helm_upgrade, False), (helm_uninstall, False), (scale, True)]
)
async def test_a_standard_change_only_succeeds_if_its_release_is_still_there(world, by_hand, has_stayed):
    await standard_change(world)
    await by_hand(world)
    await world.advance(hours=1)
    await compare_targets(world.process.deps)
    assert (await world.status("Environment", "production"))["drift"]
    await world.advance(days=2)
    expected = STANDARD_SUCCESS if has_stayed else "somebody has replaced it in production without a promotion"
    assert (await closing_message(world)).startswith(expected)


@pytest.mark.parametrize(("is_reverted", "outcome"), [(False, "WithIssues"), (True, "Successful")])
async def test_a_change_is_only_a_success_once_the_replacement_is_reverted(world, is_reverted, outcome):
    await standard_change(world)
    await rollout_undo(world)
    await world.advance(hours=1)
    await compare_targets(world.process.deps)
    await world.advance(days=2)
    if is_reverted:
        world.helm.on_rollback()
        await compare_targets(world.process.deps)
    else:
        await world.review("patch", outcome="Successful")
    await world.minutes(1)
    assert (await world.status("ChangeRequest", "patch"))["outcome"] == outcome


async def test_a_change_is_no_success_if_the_next_release_follows_its_replacement(world):
    await standard_change(world)
    await helm_upgrade(world)
    await world.advance(hours=1)
    await compare_targets(world.process.deps)
    (drift,) = (await world.status("Environment", "production"))["drift"]
    accepted = [{"environment": "production", "drift": drift["digest"]}]
    await world.change("fix", await world.release("1.0.2"), "Manual", acceptDrift=accepted)
    promotion = await world.promote("payments-1.0.2", "production")
    await world.settle()
    await world.approve("fix")
    await world.minutes(1)
    assert await world.phase(promotion) == "Succeeded", await world.succeeded_message(promotion)
    await compare_targets(world.process.deps)
    await world.advance(days=2)
    assert (await closing_message(world)).startswith("somebody has replaced it in production without a promotion")
