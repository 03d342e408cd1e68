"""The Helm engine finishes an interrupted revision, and starts no hook twice."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from lockflight.adapters.api_client import KubeClient
from lockflight.policy.plans.model import HelmStatus
from lockflight.ports.helm import ApplyOptions, HelmOutcome
from tests.apiserver import connected
from tests.integration.adapters.test_helm_everyday import (
    BRIEFLY,
    CRASHES,
    NEVER_READY,
    App,
    app,
    chart,
    config_map,
    job,
)
from tests.real import make_helm

__all__ = ["app", "chart"]


def hook(name, events, weight=0, pod=None, policy="before-hook-creation"):
    annotations = {"helm.sh/hook": events, "helm.sh/hook-weight": str(weight), "helm.sh/hook-delete-policy": policy}
    naming = {"generateName": name} if name.endswith("-") else {"name": name}
    return job(pod) | {"metadata": {**naming, "annotations": annotations}}


def listed(app: App, kind):
    return connected(app.cluster.kubeconfig()).listed(kind, app.namespace)


def jobs(app: App):
    return {each["metadata"]["name"]: each["metadata"]["uid"] for each in listed(app, "jobs")}


async def hanging_pod(app: App) -> str:
    def find():
        pods = (each for each in listed(app, "pods") if each["status"]["phase"] == "Running")
        hanging = (each["metadata"] for each in pods if each["metadata"]["annotations"] == NEVER_READY)
        return next((meta["name"] for meta in hanging if "deletionTimestamp" not in meta), None)

    await app.until(find)
    return find()


async def interrupt(app: App, action) -> str:
    """Cancel the action while a hook runs, as an operator does that shuts down. Returns the hook's pod."""
    running = asyncio.create_task(action)
    pod = await hanging_pod(app)
    app.helm.cancel(app.namespace, "shop-app")
    assert (await running).outcome is HelmOutcome.CANCELED
    return pod


async def let_finish(app: App, pod: str) -> None:
    await asyncio.to_thread(app.cluster.kubectl, "-n", app.namespace, "annotate", "pod", pod, f"{min(NEVER_READY)}-")


async def statuses(app: App):
    return [each.status for each in sorted(await app.helm.revisions(app.namespace, None), key=lambda r: r.revision)]


@pytest.mark.parametrize("name", ["migrate", "migrate-"])
async def test_a_resumed_upgrade_waits_for_its_hook_and_repeats_none(app: App, name: str) -> None:
    await app.deploy(config_map("old"))
    before = hook("backup", "pre-upgrade", -1, policy="hook-succeeded")
    objects = (config_map(), before, hook(name, "pre-upgrade", pod=NEVER_READY), hook("after", "post-upgrade"))
    pod = await interrupt(app, app.attempt(*objects, revision=2))
    (migration,) = (uid for each, uid in jobs(app).items() if each != "backup")

    resumed = asyncio.create_task(app.attempt(*objects, revision=2, options=ApplyOptions(resumes=2)))
    await let_finish(app, pod)
    result = await resumed

    assert (result.outcome, result.revision, result.repeated_hooks) == (HelmOutcome.SUCCEEDED, 2, ()), result.message
    assert set(jobs(app).values()) == {migration, jobs(app)["after"]}
    assert await statuses(app) == [HelmStatus.SUPERSEDED, HelmStatus.DEPLOYED]
    assert (bool(app.get("configmap", "settings")), app.get("configmap", "old")) == (True, {})
    await app.deploy(config_map())


async def test_a_resumed_installation_runs_the_hooks_of_an_installation(app: App) -> None:
    objects = (hook("first", "pre-install", pod=NEVER_READY), hook("seed", "post-install"), hook("no", "pre-upgrade"))
    await let_finish(app, await interrupt(app, app.attempt(config_map(), *objects)))
    await app.deploy(config_map(), *objects, options=ApplyOptions(resumes=1))
    assert (set(jobs(app)), await statuses(app)) == ({"first", "seed"}, [HelmStatus.DEPLOYED])


async def test_a_hook_for_two_events_runs_once_for_each(app: App) -> None:
    both = hook("both", "pre-install,post-install", pod=NEVER_READY, policy="hook-succeeded")
    running = asyncio.create_task(app.attempt(config_map(), both))
    await let_finish(app, await hanging_pod(app))
    await app.until(lambda: app.get("configmap", "settings"))
    second = await interrupt(app, asyncio.wait_for(running, None))

    resumed = asyncio.create_task(app.attempt(config_map(), both, options=ApplyOptions(resumes=1)))
    await let_finish(app, second)
    result = await resumed
    assert (result.outcome, result.repeated_hooks, jobs(app)) == (HelmOutcome.SUCCEEDED, (), {})


async def test_objects_are_not_applied_again_once_the_last_hooks_have_begun(app: App) -> None:
    objects = (job(), hook("after", "post-install", pod=NEVER_READY))
    pod = await interrupt(app, app.attempt(*objects))
    app.cluster.kubectl("-n", app.namespace, "delete", "job", "work")
    await let_finish(app, pod)
    await app.deploy(*objects, options=ApplyOptions(resumes=1))
    assert set(jobs(app)) == {"after"}


async def test_a_hook_that_is_gone_runs_again_and_is_named(app: App) -> None:
    objects = (config_map(), hook("migrate", "pre-install", pod=NEVER_READY))
    await interrupt(app, app.attempt(*objects))
    app.cluster.kubectl("-n", app.namespace, "delete", "job", "migrate", "--cascade=foreground")
    resumed = asyncio.create_task(app.attempt(*objects, options=ApplyOptions(resumes=1)))
    await let_finish(app, await hanging_pod(app))
    assert ((await resumed).outcome, (await resumed).repeated_hooks) == (HelmOutcome.SUCCEEDED, ("Job/migrate",))


async def test_a_hook_that_has_failed_keeps_its_result_and_its_log_until_the_next_action(app: App) -> None:
    await app.deploy(config_map())
    objects = (config_map(), hook("migrate", "pre-upgrade", pod=CRASHES, policy="hook-failed"))
    await app.fail(*objects, revision=2)
    failed = jobs(app)
    assert "migrate" in await app.fail(*objects, revision=2, options=ApplyOptions(resumes=2))
    assert (jobs(app), list(failed)) == (failed, ["migrate"])
    await app.roll_back(1)
    assert jobs(app) == {}


async def test_a_rollback_is_resumed_too(app: App) -> None:
    await app.deploy(config_map("old"), hook("undo", "pre-rollback", pod=NEVER_READY))
    await app.deploy(config_map())
    await let_finish(app, await interrupt(app, app.helm.rollback(app.namespace, "shop-app", 1, app.job.timeout)))
    undo = jobs(app)
    result = await app.helm.rollback(app.namespace, "shop-app", 1, app.job.timeout, options=ApplyOptions(resumes=3))
    assert (result.outcome, result.revision, jobs(app)) == (HelmOutcome.SUCCEEDED, 3, undo), result.message
    assert (bool(app.get("configmap", "old")), app.get("configmap", "settings")) == (True, {})


async def test_a_chart_that_is_applied_as_a_rollback_runs_only_rollback_hooks(
    app: App, client: KubeClient, tmp_path: Path
) -> None:
    await app.deploy(config_map("new"))
    hooks = (hook("migrate", "pre-upgrade,post-upgrade"), hook("notify", "post-rollback"))
    objects = (config_map(), *hooks, hook("undo", "pre-rollback", pod=NEVER_READY))
    pod, undo = await interrupt(app, app.attempt(*objects, revision=2, as_rollback=True)), jobs(app)
    assert (set(undo), app.get("configmap", "settings")) == ({"undo"}, {})

    await let_finish(app, pod)
    await app.deploy(*objects, revision=2, as_rollback=True, options=ApplyOptions(resumes=2))
    assert (jobs(app), app.get("configmap", "new")) == ({**undo, "notify": jobs(app)["notify"]}, {})
    recorded = await app.helm.recorded(app.namespace, "shop-app", 2)
    assert [each["metadata"]["name"] for each in recorded.idle_hooks] == ["migrate"]

    before = jobs(app)
    await app.deploy(config_map("uninterrupted"), *hooks, revision=3, as_rollback=True)
    assert (set(jobs(app)), jobs(app) == before, app.get("configmap", "settings")) == (set(before), False, {})

    before, by_program = jobs(app), replace(app, helm=make_helm(app.cluster, client, tmp_path))
    await by_program.deploy(config_map(), *hooks, revision=4, as_rollback=True)
    assert (jobs(app), bool(app.get("configmap", "settings"))) == (before, True)

    await app.roll_back(3)
    assert (set(jobs(app)), jobs(app) == before) == (set(before), False)
    assert await statuses(app) == [*[HelmStatus.SUPERSEDED] * 4, HelmStatus.DEPLOYED]
    assert (await app.helm.uninstall(app.namespace, "shop-app", app.job.timeout)).outcome is HelmOutcome.SUCCEEDED


async def test_the_end_of_the_engine_repeats_no_hook(app: App) -> None:
    running = asyncio.create_task(app.attempt(config_map(), hook("migrate", "pre-install", pod=NEVER_READY)))
    pod, first = await hanging_pod(app), jobs(app)
    app.helm._commands._cluster._process.kill()
    await let_finish(app, pod)
    assert ((await running).revision, jobs(app), await statuses(app)) == (1, first, [HelmStatus.DEPLOYED])


async def test_a_revision_is_only_resumed_with_the_approved_objects(app: App) -> None:
    migration = hook("migrate", "pre-install", pod=NEVER_READY)
    await interrupt(app, app.attempt(config_map("unapproved"), migration))
    app.job = replace(app.job, options=ApplyOptions(resumes=1))
    assert "unapproved" in await app.fail(config_map(), migration)
    assert await statuses(app) == [HelmStatus.FAILED]

    assert (await app.helm.stop_hooks(app.namespace, "shop-app")).outcome is HelmOutcome.SUCCEEDED
    assert (jobs(app), listed(app, "pods")) == ({}, [])


async def test_a_hook_is_not_taken_for_that_of_a_failed_revision(app: App) -> None:
    await app.deploy(config_map())
    await app.fail(config_map(), hook("migrate", "pre-upgrade", pod=CRASHES), revision=2)
    objects = (config_map(), hook("migrate", "pre-upgrade", pod=NEVER_READY))
    pod, first = await interrupt(app, app.attempt(*objects, revision=3)), jobs(app)

    # The hook goes on running through this attempt.
    await app.fail(*objects, revision=3, timeout=BRIEFLY, options=ApplyOptions(resumes=3))
    assert (jobs(app), await hanging_pod(app)) == (first, pod)


async def test_a_revision_is_resumed_even_if_none_of_its_hooks_runs(app: App) -> None:
    objects = (job(NEVER_READY), hook("farewell", "pre-delete"))
    await let_finish(app, await interrupt(app, app.attempt(*objects)))
    await app.deploy(*objects, options=ApplyOptions(resumes=1))
    assert await statuses(app) == [HelmStatus.DEPLOYED]
