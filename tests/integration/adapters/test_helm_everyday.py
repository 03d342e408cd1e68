"""Everyday situations in which Helm alone gets stuck, or undoes the work of a controller."""

import asyncio
import shutil
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
import yaml

from lockflight.adapters.api_client import KubeClient
from lockflight.adapters.helm import HelmCli
from lockflight.adapters.target import LiveObjects
from lockflight.api.release import Chart
from lockflight.devcluster.external import ClusterLike
from lockflight.policy.plans.definitions import DIGEST_LABEL, as_manifest
from lockflight.policy.plans.model import deployer_user
from lockflight.policy.plans.one_way import KeptValue
from lockflight.policy.plans.repair import DriftRepair
from lockflight.policy.targets.access.profiles import WORKLOAD_IDENTITY
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.field_managers import autoscaled
from lockflight.policy.targets.drift.manifest_comparison import compare_with_manifests
from lockflight.ports.charts import PulledChart
from lockflight.ports.helm import ApplyOptions, HelmJob, HelmOutcome, HelmResult
from tests.apiserver import connected
from tests.approving import upgrade
from tests.real import apply, helm_engine, make_charts, make_helm, new_namespace, push
from tests.waiting import MAX_WAIT, eventually

CHART = Path(__file__).parents[2] / "data/charts" / "objects"
IMAGE = "registry.example/app@sha256:" + "1" * 64
CRASHES = {"lockflight.dev/kwok-fail": "true"}
NEVER_READY = {"lockflight.dev/kwok-never-ready": "true"}
BRIEFLY = timedelta(seconds=3)
Manifest = dict[str, Any]


def pod(annotations: Manifest | None = None, restart: str = "Always", **container: Any) -> Manifest:
    containers = [{"name": "web", "image": IMAGE, **container}]
    metadata = {"labels": {"app": "web"}, "annotations": annotations or {"build": "one"}}
    return {"metadata": metadata, "spec": {"containers": containers, "restartPolicy": restart}}


def workload(kind: str = "Deployment", template: Manifest | None = None, **spec: Any) -> Manifest:
    spec = {"selector": {"matchLabels": {"app": "web"}}, "template": template or pod(), **spec}
    return {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": "web"}, "spec": spec}


def job(annotations: Manifest | None = None, hook: str = "", **spec: Any) -> Manifest:
    hooks = {"helm.sh/hook": hook, "helm.sh/hook-delete-policy": "hook-succeeded"} if hook else {}
    spec = {"backoffLimit": 0, "template": pod(annotations, "Never"), **spec}
    return {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "work", "annotations": hooks}, "spec": spec}


def config_map(name: str = "settings") -> Manifest:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"a": "b"}}


def autoscaler(replicas: int) -> Manifest:
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    spec = {"scaleTargetRef": target, "minReplicas": replicas, "maxReplicas": 9}
    return {
        "apiVersion": "autoscaling/v2",
        "kind": "HorizontalPodAutoscaler",
        "metadata": {"name": "web"},
        "spec": spec,
    }


def definition(group: str, *fields: str, served: tuple[str, ...] = ("v1",)) -> Manifest:
    properties = {"spec": {"type": "object", "properties": {name: {"type": "string"} for name in fields}}}
    schema = {"openAPIV3Schema": {"type": "object", "properties": properties}}
    versions = [
        {"name": name, "served": name in served, "storage": name == "v1", "schema": schema}
        for name in ("v1beta1", "v1")
    ]
    names = {"kind": "Gadget", "plural": "gadgets"}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"gadgets.{group}"},
        "spec": {"group": group, "names": names, "scope": "Namespaced", "versions": versions},
    }


def gadget(api_version: str, name: str = "one", **spec: str) -> Manifest:
    return {"apiVersion": api_version, "kind": "Gadget", "metadata": {"name": name}, "spec": spec}


async def pulled(cluster: ClusterLike, source: Path, folder: Path) -> PulledChart:
    push(cluster, source, folder)
    metadata = yaml.safe_load((source / "Chart.yaml").read_text())
    chart = Chart(oci=f"oci://{cluster.registry}/charts/{metadata['name']}", version=metadata["version"])
    charts = make_charts(cluster, folder)
    return await charts.pull(chart, await charts.resolve(chart))


@dataclass
class App:
    cluster: ClusterLike
    helm: HelmCli
    job: HelmJob

    @property
    def namespace(self) -> str:
        return self.job.namespace

    async def attempt(self, *objects: Manifest, **changes: Any) -> HelmResult:
        return await upgrade(self.helm, replace(self.job, values={"objects": list(objects)}, **changes))

    async def deploy(self, *objects: Manifest, **changes: Any) -> None:
        result = await self.attempt(*objects, **changes)
        assert result.outcome is HelmOutcome.SUCCEEDED, result.message

    async def fail(self, *objects: Manifest, **changes: Any) -> str:
        result = await self.attempt(*objects, **changes)
        assert result.outcome is HelmOutcome.FAILED
        return result.message

    async def roll_back(self, revision: int) -> None:
        result = await self.helm.rollback(self.namespace, "shop-app", revision, self.job.timeout)
        assert result.outcome is HelmOutcome.SUCCEEDED, result.message

    def get(self, kind: str, name: str = "web") -> Manifest:
        return connected(self.cluster.kubeconfig()).get(kind, name, self.namespace)

    async def until(self, condition: Callable[[], Any]) -> None:
        await asyncio.to_thread(eventually, condition)


@pytest.fixture(scope="session")
def chart(cluster: ClusterLike, tmp_path_factory: pytest.TempPathFactory) -> PulledChart:
    return asyncio.run(pulled(cluster, CHART, tmp_path_factory.mktemp("objects")))


@pytest.fixture
def app(cluster: ClusterLike, client: KubeClient, chart: PulledChart, tmp_path: Path, helms: list[HelmCli]) -> App:
    helms.append(make_helm(cluster, client, tmp_path, engine=helm_engine(cluster)))
    timeout = timedelta(seconds=MAX_WAIT)
    return App(cluster, helms[-1], HelmJob(new_namespace(cluster), "shop-app", chart, {}, timeout))


@pytest.fixture
async def group(app: App) -> AsyncIterator[str]:
    """An API group that the deployer may define and use."""
    name, api, rbac = (
        f"{app.namespace}.gadgets.example",
        connected(app.cluster.kubeconfig()),
        "rbac.authorization.k8s.io",
    )
    rules = [{"apiGroups": [name, "apiextensions.k8s.io"], "resources": ["*"], "verbs": ["*"]}]
    head = {"apiVersion": f"{rbac}/v1", "metadata": {"name": name}}
    subjects = [{"apiGroup": rbac, "kind": "User", "name": deployer_user(app.namespace)}]
    role = {"apiGroup": rbac, "kind": "ClusterRole", "name": name}
    api.apply({**head, "kind": "ClusterRole", "rules": rules})
    api.apply({**head, "kind": "ClusterRoleBinding", "roleRef": role, "subjects": subjects})
    review = {
        "spec": {"user": subjects[0]["name"], "resourceAttributes": {"verb": "get", "group": name, "resource": "x"}}
    }
    path = "/apis/authorization.k8s.io/v1/subjectaccessreviews"
    await app.until(lambda: api.send("POST", path, review)["status"]["allowed"])
    yield name
    api.delete("customresourcedefinition", f"gadgets.{name}")
    api.delete("clusterrolebinding", name)
    api.delete("clusterrole", name)


async def serve(app: App, group: str, *versions: str) -> None:
    apply(app.cluster, definition(group, "color", served=versions))
    wanted = {f"{group}/{version}/Gadget" for version in versions}
    async with asyncio.timeout(MAX_WAIT):
        while {
            api
            for api in (await app.helm.capabilities()).api_versions
            if api.endswith("/Gadget") and api.startswith(group)
        } != wanted:
            await asyncio.sleep(0.1)
            await app.helm.read_capabilities(app.namespace)


async def test_a_removed_api_version_in_the_record_blocks_nothing(app: App, group: str, client: KubeClient) -> None:
    await serve(app, group, "v1beta1", "v1")
    old, live = gadget(f"{group}/v1beta1", color="red"), LiveObjects(client)
    await app.deploy(old, gadget(f"{group}/v1beta1", "two"))
    assert (await live.read(app.namespace, [ref_of(old)], pods=False)).objects
    await serve(app, group, "v1")

    found = (await live.read(app.namespace, [ref_of(old)], pods=False)).objects[ref_of(old)]
    assert (found["apiVersion"], found["spec"]) == (f"{group}/v1", {"color": "red"})
    await app.deploy(gadget(f"{group}/v1", color="blue"))
    assert app.get(f"gadgets.{group}", "one")["metadata"]["uid"] == found["metadata"]["uid"]
    assert app.get(f"gadgets.{group}", "two") == {}
    await app.roll_back(1)
    assert app.get(f"gadgets.{group}", "one")["spec"] == {"color": "red"}
    assert "v1beta1" in await app.fail(old, gadget(f"{group}/v1beta1", "two")), "a chart cannot use it"
    assert (await app.helm.uninstall(app.namespace, "shop-app", app.job.timeout)).outcome is HelmOutcome.SUCCEEDED
    assert app.get(f"gadgets.{group}", "one") == {}


async def chart_with(app: App, folder: Path, version: str, crd: Manifest) -> PulledChart:
    """A chart whose subchart has the CRD in its folder crds."""
    source = shutil.copytree(CHART, folder / version)
    (source / "Chart.yaml").write_text(f"apiVersion: v2\nname: {app.namespace}\nversion: {version}\n")
    (source / "charts" / "apis" / "crds").mkdir(parents=True)
    (source / "charts" / "apis" / "Chart.yaml").write_text("apiVersion: v2\nname: apis\nversion: 1.0.0\n")
    (source / "charts" / "apis" / "crds" / "gadgets.yaml").write_text(yaml.safe_dump(crd))
    return await pulled(app.cluster, source, folder)


@pytest.mark.parametrize("engine", [True, False], ids=["engine", "program"])
async def test_the_folder_crds_is_upgraded_before_the_objects_that_need_it(
    app: App, group: str, client: KubeClient, tmp_path: Path, engine: bool
) -> None:
    def live() -> Manifest:
        return app.get("customresourcedefinition", f"gadgets.{group}")

    if not engine:
        app.helm = make_helm(app.cluster, client, tmp_path)
    first = await chart_with(app, tmp_path, "1.0.0", definition(group, "color"))
    second = await chart_with(app, tmp_path, "1.1.0", definition(group, "color", "size"))
    await app.deploy(gadget(f"{group}/v1", color="red"), chart=first)
    before, upgraded = live()["metadata"]["labels"][DIGEST_LABEL], definition(group, "color", "size")
    await app.deploy(gadget(f"{group}/v1", size="large"), chart=second, revision=2)
    assert as_manifest(live(), upgraded) == upgraded
    assert live()["metadata"]["labels"][DIGEST_LABEL] != before
    await app.deploy(gadget(f"{group}/v1", color="red"), chart=first, revision=3, keep_definitions=True)
    assert as_manifest(live(), upgraded) == upgraded


async def test_a_crd_that_moves_from_the_templates_to_the_folder_crds_stays(
    app: App, group: str, tmp_path: Path
) -> None:
    await app.deploy(definition(group))
    uid = app.get("customresourcedefinition", f"gadgets.{group}")["metadata"]["uid"]
    await app.deploy(config_map(), chart=await chart_with(app, tmp_path, "1.1.0", definition(group)), revision=2)
    metadata = app.get("customresourcedefinition", f"gadgets.{group}")["metadata"]
    assert (metadata["uid"], metadata.get("deletionTimestamp")) == (uid, None)


async def test_a_crashing_pod_of_a_stateful_set_blocks_neither_the_rollback_nor_the_fix(app: App) -> None:
    def crashing(build: str) -> Manifest:
        return workload("StatefulSet", pod({**CRASHES, "build": build}), replicas=2)

    await app.deploy(workload("StatefulSet", replicas=2))
    healthy = app.get("pod", "web-0")["metadata"]["uid"]
    await app.fail(crashing("two"), timeout=BRIEFLY)
    await app.until(lambda: app.get("pod", "web-1").get("metadata", {}).get("annotations", {}).get("build") == "two")
    await app.roll_back(1)
    assert app.get("pod", "web-1")["metadata"]["annotations"] == {"build": "one"}
    await app.fail(crashing("three"), timeout=BRIEFLY)
    assert app.get("pod", "web-0")["metadata"]["uid"] == healthy
    await app.deploy(workload("StatefulSet", pod({"build": "four"}), replicas=2))
    assert [app.get("pod", f"web-{n}")["metadata"]["annotations"]["build"] for n in (0, 1)] == ["four", "four"]


async def test_a_stateful_set_that_never_worked_can_be_fixed(app: App) -> None:
    await app.fail(workload("StatefulSet", pod(NEVER_READY)), timeout=BRIEFLY)
    await app.deploy(workload("StatefulSet"))


async def test_a_failed_hook_runs_again_although_its_job_was_kept(app: App) -> None:
    await app.deploy(config_map())
    assert "Job" in await app.fail(config_map(), job(CRASHES, "pre-upgrade"))
    await app.roll_back(1)
    assert app.get("job", "work"), "its logs explain the failure"
    await app.deploy(config_map(), job(hook="pre-upgrade"))


async def test_a_failed_job_runs_again_with_the_next_release(app: App) -> None:
    await app.fail(job(CRASHES))
    await app.deploy(job())


async def test_a_hook_that_timed_out_does_not_go_on_after_the_rollback(app: App) -> None:
    await app.deploy(config_map())
    await app.fail(config_map(), job(NEVER_READY, "pre-upgrade"), timeout=BRIEFLY)
    assert app.get("job", "work")
    await app.roll_back(1)
    assert app.get("job", "work") == {}


async def test_an_action_is_not_stopped_before_each_hook_has_had_the_timeout(
    app: App, monkeypatch: pytest.MonkeyPatch
) -> None:
    act, allowed = app.helm._commands.act, {}

    async def measured(args: Any, *, seconds: float, **others: Any) -> Any:
        allowed[args[0]] = seconds / app.job.timeout.total_seconds()
        return await act(args, seconds=seconds, **others)

    monkeypatch.setattr(app.helm._commands, "act", measured)
    await app.deploy(config_map(), job(hook="post-install,post-rollback,test,pre-delete"))
    await app.roll_back(1)
    await app.helm.test(app.namespace, "shop-app", app.job.timeout)
    await app.helm.uninstall(app.namespace, "shop-app", app.job.timeout)
    assert {action for action, timeouts in allowed.items() if timeouts > 2} == {
        "upgrade",
        "rollback",
        "test",
        "uninstall",
    }


async def test_hooks_that_did_not_run_for_a_revision_are_not_among_its_applied_objects(app: App) -> None:
    async def applied(revision: int) -> list[str]:
        recorded = await app.helm.recorded(app.namespace, "shop-app", revision)
        assert recorded is not None
        return [obj["kind"] for obj in recorded.applied]

    for _ in range(2):
        await app.deploy(config_map(), job(hook="pre-install"))
    await app.roll_back(1)
    assert [await applied(n) for n in (1, 2, 3)] == [["ConfigMap", "Job"], ["ConfigMap"], ["ConfigMap"]]


async def test_what_only_a_failed_release_created_is_removed_by_the_next(app: App) -> None:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"}, "spec": spec}
    await app.deploy(config_map())
    await app.fail(config_map(), config_map("new"), claim, job(CRASHES))
    await app.deploy(config_map())
    assert (app.get("configmap", "new"), app.get("job", "work")) == ({}, {})
    assert app.get("persistentvolumeclaim", "data"), "it may hold data"


async def test_objects_that_by_design_do_not_become_ready_are_not_waited_for(app: App) -> None:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    backups = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"}, "spec": spec}
    on_delete = {"updateStrategy": {"type": "OnDelete"}}
    await app.deploy(backups, job(suspend=True), workload("DaemonSet", **on_delete))
    await app.deploy(backups, job(suspend=True), workload("DaemonSet", pod({"build": "two"}), **on_delete))
    assert app.get("persistentvolumeclaim", "backups")["status"]["phase"] == "Pending"
    missing_class = {**backups, "metadata": {"name": "lost"}, "spec": {**spec, "storageClassName": "none"}}
    assert "PersistentVolumeClaim" in await app.fail(missing_class, timeout=BRIEFLY)


@pytest.mark.parametrize(
    ("kind", "spec"),
    [
        ("DaemonSet", {"updateStrategy": {"type": "OnDelete"}}),
        ("StatefulSet", {"updateStrategy": {"type": "OnDelete"}}),
        ("StatefulSet", {"replicas": 2, "updateStrategy": {"rollingUpdate": {"partition": 1}}}),
        ("Deployment", {"paused": True}),
    ],
    ids=["DaemonSet", "StatefulSet", "partition", "paused"],
)
async def test_pods_that_by_design_keep_an_earlier_template_are_no_difference(
    app: App, client: KubeClient, kind: str, spec: Manifest
) -> None:
    async def differences(manifest: Manifest) -> list[str]:
        live = await LiveObjects(client).read(app.namespace, [ref_of(manifest)], pods=True)
        assert live.pods
        return [
            found.pod
            for found in compare_with_manifests(
                [manifest], live.objects, live.pods, injected=(), additions=WORKLOAD_IDENTITY
            )
            if found.pod
        ]

    first, second = workload(kind, replicas=spec.get("replicas")), workload(kind, pod(args=["--new"]), **spec)
    first["spec"] = {key: value for key, value in first["spec"].items() if value}
    await app.deploy(first)
    assert await differences(second), "pods of the current template are compared"
    await app.deploy(second)
    assert await differences(second) == []


async def test_a_job_that_is_deleted_after_its_end_has_completed(app: App) -> None:
    await app.deploy(job(ttlSecondsAfterFinished=0), workload(template=pod({"lockflight.dev/kwok-ready-after": "2s"})))


async def test_a_repair_touches_only_what_it_names(app: App) -> None:
    await app.deploy(job(ttlSecondsAfterFinished=0), workload(replicas=1, minReadySeconds=1), config_map())
    api = connected(app.cluster.kubeconfig())
    await app.until(lambda: not api.listed("jobs", app.namespace))
    for edited in (workload(replicas=2, minReadySeconds=2), {**config_map(), "data": {"a": "c"}}):
        api.apply({**edited, "metadata": {**edited["metadata"], "namespace": app.namespace}})
    replicas = KeptValue(("apps", "Deployment", "web"), "", ("spec", "replicas"), 2)
    options = ApplyOptions(repair=DriftRepair(("Deployment/web",), (replicas,)))
    result = await app.helm.rollback(app.namespace, "shop-app", 1, app.job.timeout, hooks=False, options=options)

    assert result.outcome is HelmOutcome.SUCCEEDED, result.message
    spec = app.get("deployment")["spec"]
    assert (spec["minReadySeconds"], spec["replicas"], app.get("configmap", "settings")["data"]) == (1, 2, {"a": "c"})
    first, second = [await app.helm.recorded(app.namespace, "shop-app", number) for number in (1, 2)]
    assert first is not None
    assert second is not None
    assert second.objects == first.objects
    events = api.listed("events", app.namespace)
    assert len({each["involvedObject"]["uid"] for each in events if each["involvedObject"]["kind"] == "Job"}) <= 1


async def test_an_environment_can_name_objects_that_are_not_waited_for(app: App) -> None:
    await app.deploy(workload(template=pod(NEVER_READY)), options=ApplyOptions(no_wait_for=("Deployment/w*",)))
    other = ApplyOptions(no_wait_for=("Deployment/worker",))
    assert "not ready" in await app.fail(workload(template=pod(NEVER_READY)), options=other, timeout=BRIEFLY)


async def test_the_strategy_can_become_recreate_and_go_back(app: App) -> None:
    await app.deploy(workload(template=pod(env=[{"name": "OLD", "value": "1"}])))
    await app.deploy(workload(strategy={"type": "Recreate"}))
    spec = app.get("deployment")["spec"]
    assert (spec["strategy"], spec["template"]["spec"]["containers"][0].get("env")) == ({"type": "Recreate"}, None)
    await app.roll_back(1)
    assert app.get("deployment")["spec"]["strategy"]["type"] == "RollingUpdate"


async def test_a_variable_may_be_listed_twice(app: App, client: KubeClient) -> None:
    def with_variables(*pairs: tuple[str, str]) -> Manifest:
        return workload(template=pod(env=[{"name": name, "value": value} for name, value in pairs]))

    def variables() -> list[tuple[str, str]]:
        container = app.get("deployment")["spec"]["template"]["spec"]["containers"][0]
        return [(variable["name"], variable["value"]) for variable in container["env"]]

    for pairs in ([("A", "1"), ("B", "1"), ("A", "2")], [("A", "1"), ("A", "3"), ("C", "1")], [("A", "4")]):
        await app.deploy(with_variables(*pairs))
        assert variables() == pairs
        again = await LiveObjects(client).reapplied(app.namespace, with_variables(*pairs))
        assert again["spec"] == app.get("deployment")["spec"], "it is no drift"
    await app.roll_back(2)
    assert variables() == [("A", "1"), ("A", "3"), ("C", "1")]


async def test_unknown_fields_need_a_setting(app: App) -> None:
    misspelled = workload(replica=3)
    message = await app.fail(misspelled)
    assert message.startswith("Deployment web: ")
    assert 'unknown field "spec.replica"' in message
    assert "spec.helm.unknownFields: Ignore" in message
    for _ in range(2):
        await app.deploy(misspelled, options=ApplyOptions(ignore_unknown_fields=True))


async def test_a_message_names_the_object_and_the_cause_first(app: App) -> None:
    await app.deploy(job())
    changed = job({f"note-{n}": "x" * 100 for n in range(40)})
    assert await app.fail(changed) == "Job work: spec.template: Invalid value: …: field is immutable"


@pytest.mark.parametrize("in_chart", [True, False], ids=["in the chart", "beside it"])
async def test_a_release_keeps_the_replicas_of_an_autoscaler(app: App, in_chart: bool) -> None:
    own = [autoscaler(3)] if in_chart else []
    await app.deploy(workload(replicas=1), *own)
    if not in_chart:
        apply(app.cluster, {**autoscaler(3), "metadata": {"name": "web", "namespace": app.namespace}})
    await app.until(lambda: app.get("deployment")["spec"]["replicas"] == 3)
    generation = app.get("deployment")["metadata"]["generation"]
    await app.deploy(workload(template=pod({"build": "two"}), replicas=2), *own)
    await app.roll_back(1)
    live = app.get("deployment")
    assert (live["spec"]["replicas"], live["metadata"]["generation"]) == (3, generation + 2), "it was never scaled"
    if in_chart:
        await app.deploy(workload(replicas=2))
        assert app.get("deployment")["spec"]["replicas"] == 2, "without its autoscaler, the chart decides"


async def test_a_workload_keeps_its_replicas_when_it_gets_an_autoscaler(app: App) -> None:
    await app.deploy(workload(replicas=3))
    await app.deploy(workload(), autoscaler(1))
    assert app.get("deployment")["spec"]["replicas"] == 3
    assert autoscaled(app.get("deployment")), "the number is no drift"
    await app.deploy(workload(replicas=0), autoscaler(1))
    assert app.get("deployment")["spec"]["replicas"] == 0


async def test_only_a_pod_or_job_that_is_a_test_counts_as_one(app: App) -> None:
    fixture = config_map("fixture")
    fixture["metadata"]["annotations"] = {"helm.sh/hook": "test"}
    for hook, no_tests in ((job(hook="post-install"), True), (fixture, True), (job(hook="test-success"), False)):
        await app.deploy(config_map(), hook)
        result = await app.helm.test(app.namespace, "shop-app", app.job.timeout)
        assert (result.outcome, result.no_tests) == (HelmOutcome.SUCCEEDED, no_tests), hook
