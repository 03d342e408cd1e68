"""One contract for all three deployers, with real Helm, Argo CD, and Flux. The cluster has no operator."""

import asyncio
import json
from base64 import b64decode
from collections.abc import AsyncIterator, Iterator, Mapping
from dataclasses import replace
from datetime import timedelta
from itertools import groupby
from pathlib import Path
from typing import Any, cast

import pytest
import yaml

from lockflight.adapters.api_client import KubeClient
from lockflight.adapters.clock import SystemClock
from lockflight.adapters.kube import KubeCluster
from lockflight.adapters.logins import Logins
from lockflight.adapters.registry_client import RegistryClient
from lockflight.adapters.tools import AnyTools
from lockflight.api.deployer import (
    CONSENT_ANNOTATION,
    DEFAULT_NAMESPACES,
    NO_ARTIFACT,
    TARGET_LABEL,
    Deployer,
    DeployerType,
    Tool,
    ToolStatus,
    consent,
    tool_account,
)
from lockflight.api.environment import EnvironmentSpec
from lockflight.api.release import Chart
from lockflight.devcluster import Cluster
from lockflight.devcluster.deployers import ArgoCD, Flux
from lockflight.policy.common.pointers import IgnoredFields
from lockflight.policy.plans.approved_objects import ApprovedObjects
from lockflight.policy.plans.hooks import with_helm_hooks
from lockflight.policy.plans.model import (
    HelmStatus,
    PlanProblem,
    Ref,
    Revision,
    deployer_user,
    helm_labels,
    pin_user,
    short_digest,
)
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.targets.deployers.objects import ToolObjects
from lockflight.policy.targets.drift.manifest_comparison import possible_drift
from lockflight.ports.charts import PulledChart
from lockflight.ports.deployer import Rollback
from lockflight.ports.helm import DEFAULT_OPTIONS, ApplyOptions, HelmJob, HelmOutcome, HelmResult
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.store import Store
from lockflight.workflow.targets.deployers.deployers import deploy, uninstall
from lockflight.workflow.targets.deployers.pin import Component
from lockflight.workflow.targets.deployers.prepare import reclaim_fields
from tests.approving import approved
from tests.fakes import FakeLeadership
from tests.fakes.absent import absent_ports
from tests.real import client, helm_engine, make_charts, make_helm, new_namespace, push, sample

__all__ = ["client", "sample"]

HELM, ARGO_CD, FLUX = DeployerType
RELEASE = "shop-app"
TIMEOUT = timedelta(minutes=2)
DEPLOYMENT, CONFIG_MAP = Ref("apps/v1", "Deployment", RELEASE), Ref("v1", "ConfigMap", RELEASE)
HOOKED = Path(__file__).parents[2] / "data/charts" / "hooked"
MIGRATION = Ref("batch/v1", "Job", "migrate")
FAILS = "lockflight.dev/kwok-fail"
NO_IMAGE = '""'
RBAC = "rbac.authorization.k8s.io"
IN_CLUSTER = "https://kubernetes.default.svc"

every_deployer = pytest.mark.parametrize("deployer", [*DeployerType])
every_tool = pytest.mark.parametrize("deployer", [ARGO_CD, FLUX])


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    started = Cluster.up(tmp_path_factory.mktemp("contract") / "cluster")
    try:
        for tool in (ArgoCD(started), Flux(started)):
            tool.install()
            tool.start()
        yield started
    finally:
        started.down()


class Target:
    """One component in a new namespace, with the objects of both tools."""

    def __init__(self, cluster: Cluster, deps: Deps, chart: PulledChart) -> None:
        self.cluster, self.deps, self.chart = cluster, deps, chart
        self.namespace = new_namespace(cluster)
        self.repository = f"oci://{cluster.registry}/deployments/{self.namespace}"
        self.intents: list[ToolStatus | None] = []
        self._seen = 0
        objects = [*self._rights(ARGO_CD), *self._rights(FLUX), *self._argocd(), *self._flux()]
        cluster.kubectl("apply", "--validate=false", "-f", "-", stdin="\n".join(map(json.dumps, objects)))

    async def component(self) -> Component:
        return Component("shop", "test", self.namespace, RELEASE, await self.revisions())

    async def revisions(self) -> tuple[Revision, ...]:
        return tuple(sorted(await self.deps.helm.revisions(self.namespace, None), key=lambda r: r.revision))

    async def statuses(self) -> list[str]:
        return [revision.status for revision in await self.revisions()]

    async def job(self, timeout: timedelta = TIMEOUT, **values: Any) -> HelmJob:
        number = len(await self.revisions()) + 1
        labels = helm_labels(
            release_digest=f"{number}" * 64, plan_digest="f" * 64, promotion_uid="uid", version="1.0.0"
        )
        job = HelmJob(self.namespace, RELEASE, self.chart, values, timeout, labels, "a test", revision=number)
        first, again = [with_helm_hooks((await approved(self.deps.helm, job)).approved.planned) for _ in range(2)]
        return replace(job, approved=ApprovedObjects(first, again))

    async def use(self, chart: Path, folder: Path) -> None:
        """Deploy this chart from now on."""
        push(self.cluster, chart, folder)
        charts = make_charts(self.cluster, folder)
        reference = Chart(oci=f"oci://{self.cluster.registry}/charts/{chart.name}", version="1.0.0")
        self.chart = await charts.pull(reference, await charts.resolve(reference))

    def new_writes(self) -> list[str]:
        """What deployers have created or applied since the last call, in order, without Helm's storage."""
        with self.cluster.audit_log.open() as lines:
            events = [json.loads(line) for line in lines if f"/{self.namespace}/" in line and line[-1] == "\n"]
        new, self._seen = events[self._seen :], len(events)
        names = (
            f"{each['objectRef']['resource']}/{each['objectRef'].get('name', '')}"
            for each in new
            if "deployer" in each.get("impersonatedUser", {}).get("username", "")
            and "dryRun" not in each["requestURI"]
            and (each["verb"] == "create" or "force=true" in each["requestURI"])
        )
        return [name for name, _ in groupby(name for name in names if "sh.helm" not in name)]

    async def data(self, secret: str) -> Mapping[str, str] | None:
        """The decoded data of a Secret; None if it does not exist."""
        live = await self.live(Ref("v1", "Secret", secret))
        return {key: b64decode(value).decode() for key, value in live.get("data", {}).items()} if live else None

    async def apply(self, deployer: DeployerType, action: HelmJob | Rollback) -> HelmResult:
        async def record(status: ToolStatus | None) -> None:
            self.intents.append(status)

        choice = Deployer(type=deployer, repository=None if deployer is HELM else self.repository)
        effective = EffectiveEnvironment("test", EnvironmentSpec(tier="Integration", deployer=choice), ())
        return await deploy(self.deps, await self.component(), effective, action, record)

    async def deploy(self, deployer: DeployerType, **values: Any) -> None:
        result = await self.apply(deployer, await self.job(**values))
        assert result.outcome is HelmOutcome.SUCCEEDED, result.message

    async def roll_back(self, deployer: DeployerType, revision: int) -> None:
        recorded = await self.deps.helm.recorded(self.namespace, RELEASE, revision)
        assert recorded is not None
        action = Rollback((await self.component()).revision(revision), TIMEOUT, recorded.contents)
        result = await self.apply(deployer, action)
        assert result.outcome is HelmOutcome.SUCCEEDED, result.message

    async def live(self, ref: Ref) -> Mapping[str, Any]:
        return (await self.deps.target.live(self.namespace, [ref], pods=False)).objects.get(ref, {})

    async def pods(self) -> set[str]:
        return {pod["metadata"]["uid"] for pod in (await self.deps.target.live(self.namespace, [], pods=True)).pods}

    async def objects_of(self, deployer: DeployerType) -> ToolObjects:
        found = await self.deps.tools.observe(
            (await self.component()).site(Tool(deployer, DEFAULT_NAMESPACES[deployer]))
        )
        assert not isinstance(found, PlanProblem), found
        return found

    async def pinned_tools(self) -> list[DeployerType]:
        return [tool for tool in (ARGO_CD, FLUX) if (await self.objects_of(tool)).pinned]

    def _object(self, api_version: str, kind: str, tool: DeployerType, spec: Mapping[str, Any]) -> dict[str, Any]:
        metadata = {
            "name": tool_account(self.namespace) if kind == "AppProject" else self.namespace,
            "namespace": DEFAULT_NAMESPACES[tool],
            "labels": {TARGET_LABEL: self.namespace},
            "annotations": {CONSENT_ANNOTATION: consent("shop", "test", RELEASE)},
        }
        return {"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec}

    def _argocd(self) -> Iterator[dict[str, Any]]:
        destination, account = {"server": IN_CLUSTER, "namespace": self.namespace}, tool_account(self.namespace)
        project = {
            "sourceRepos": ["*"],
            "destinations": [destination],
            "destinationServiceAccounts": [{**destination, "defaultServiceAccount": f"argocd:{account}"}],
        }
        application = {
            "project": account,
            "destination": destination,
            "source": {"repoURL": self.repository, "targetRevision": NO_ARTIFACT, "path": "."},
            "syncPolicy": {"automated": {"selfHeal": True, "prune": True}},
        }
        yield self._object("argoproj.io/v1alpha1", "AppProject", ARGO_CD, project)
        yield self._object("argoproj.io/v1alpha1", "Application", ARGO_CD, application)

    def _flux(self) -> Iterator[dict[str, Any]]:
        source = {"interval": "10m", "url": self.repository, "ref": {"digest": NO_ARTIFACT}, "insecure": True}
        reference = {"kind": "OCIRepository", "name": self.namespace}
        kustomization = {"interval": "10m", "suspend": True, "prune": True, "sourceRef": reference}
        yield self._object("source.toolkit.fluxcd.io/v1", "OCIRepository", FLUX, source)
        yield self._object("kustomize.toolkit.fluxcd.io/v1", "Kustomization", FLUX, kustomization)

    def _rights(self, tool: DeployerType) -> Iterator[dict[str, Any]]:
        place, account = DEFAULT_NAMESPACES[tool], tool_account(self.namespace)
        yield {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": account, "namespace": place}}
        applies = {"kind": "ServiceAccount", "name": account, "namespace": place}
        pins = {"kind": "User", "name": pin_user(self.namespace)}
        for namespace, role, subject in ((self.namespace, "admin", applies), (place, "cluster-admin", pins)):
            yield {
                "apiVersion": f"{RBAC}/v1",
                "kind": "RoleBinding",
                "metadata": {"name": f"{place}-{self.namespace}", "namespace": namespace},
                "roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": role},
                "subjects": [subject],
            }


@pytest.fixture
async def target(cluster: Cluster, client: KubeClient, sample: PulledChart, tmp_path: Path) -> AsyncIterator[Target]:
    clock, unused = SystemClock(), cast("Any", None)
    helm = make_helm(cluster, client, tmp_path, engine=helm_engine(cluster))
    registries = RegistryClient(clock, Logins(clock, tmp_path / "no-logins.json"), [cluster.registry])
    deps = Deps(
        clock=clock,
        target=KubeCluster(client, clock),
        helm=helm,
        tools=AnyTools(helm, None, registries, clock),
        leadership=FakeLeadership(),
        store=Store(),
        **dict.fromkeys(("hub", "admission", "charts", "events", "metrics", "audit"), unused),
        **absent_ports(),
    )
    yield Target(cluster, deps, sample)
    await helm.close()


@every_deployer
async def test_upgrade_test_rollback_and_removal(target: Target, deployer: DeployerType) -> None:
    text = 'yes: 0123 ü 🚀 "${HOME}"\n---\n'
    await target.deploy(deployer, greeting=text)
    helm, namespace = target.deps.helm, target.namespace
    first = await helm.recorded(namespace, RELEASE, 1)
    assert first is not None
    assert (first.chart, first.chart_version, first.values) == ("sample", "1.0.0", {"greeting": text})
    assert (await target.live(DEPLOYMENT))["status"]["readyReplicas"] == 1
    assert (await helm.test(namespace, RELEASE, TIMEOUT)).outcome is HelmOutcome.SUCCEEDED
    for obj in first.applied:
        live = await target.live(Ref(obj["apiVersion"], obj["kind"], obj["metadata"]["name"]))
        assert possible_drift(obj, live, IgnoredFields(())) == ()

    await target.deploy(deployer, greeting="two", farewell="bye")
    assert (await target.live(CONFIG_MAP))["data"] == {"greeting": "two", "farewell": "bye"}
    after_test = await helm.recorded(namespace, RELEASE, 1)
    assert after_test is not None
    assert after_test.contents == first.contents

    await target.roll_back(deployer, 1)
    assert (await target.live(CONFIG_MAP))["data"] == {"greeting": text}
    assert await target.statuses() == ["superseded", "superseded", "deployed"]
    one, two, three = await target.revisions()
    assert (three.release_digest, three.artifact) == (one.release_digest, one.artifact)
    if deployer is not HELM:
        pinned = (await target.objects_of(deployer)).pinned
        assert two.artifact != three.artifact == short_digest(pinned)
        assert [intent and intent.artifact for intent in target.intents][::2] == [pinned, pinned]

    assert (
        await uninstall(target.deps, await target.component(), TIMEOUT, options=DEFAULT_OPTIONS)
    ).outcome is HelmOutcome.SUCCEEDED
    assert (await target.revisions(), await target.live(DEPLOYMENT), await target.pinned_tools()) == ((), {}, [])
    await target.deploy(deployer, greeting=text)
    assert (await target.live(CONFIG_MAP))["data"] == {"greeting": text}


@every_deployer
async def test_failures_name_the_object_and_can_be_rolled_back(target: Target, deployer: DeployerType) -> None:
    await target.deploy(deployer)
    refused = await target.apply(deployer, await target.job(image=NO_IMAGE))
    assert (refused.outcome, refused.revision) == (HelmOutcome.FAILED, 2)
    assert "containers[0].image" in refused.message
    assert RELEASE in refused.message

    running = asyncio.create_task(target.apply(deployer, await target.job(unschedulable=True)))
    while "nodeSelector" not in json.dumps(await target.live(DEPLOYMENT)):
        assert not running.done(), running.result()
        await target.deps.clock.sleep(timedelta(milliseconds=200))
    target.deps.cancel_action(target.namespace, RELEASE)
    assert (await running).outcome is HelmOutcome.CANCELED
    assert await target.statuses() == ["deployed", "failed", "failed"]

    await target.roll_back(deployer, 1)
    assert "nodeSelector" not in (await target.live(DEPLOYMENT))["spec"]["template"]["spec"]
    exempt = replace(await target.job(unschedulable=True), options=ApplyOptions(no_wait_for=("Deployment/shop-*",)))
    assert (await target.apply(deployer, exempt)).outcome is HelmOutcome.SUCCEEDED


@every_deployer
async def test_a_rollback_removes_what_somebody_added(target: Target, deployer: DeployerType) -> None:
    await target.deploy(deployer)
    target.cluster.kubectl("-n", target.namespace, "set", "env", f"deployment/{RELEASE}", "DEBUG=1")
    await reclaim_fields(target.deps, target.namespace, RELEASE, await target.revisions(), None)
    await target.roll_back(deployer, 1)
    assert "env" not in (await target.live(DEPLOYMENT))["spec"]["template"]["spec"]["containers"][0]


async def test_switching_restarts_no_pod_and_leaves_nothing_behind(target: Target) -> None:
    await target.deploy(HELM, farewell="from Helm", password="only Helm has this Secret")
    pods = await target.pods()
    for index, deployer in enumerate((ARGO_CD, FLUX, HELM, FLUX, ARGO_CD, HELM)):
        data = {"farewell": deployer.value} if index % 2 else {}
        await target.deploy(deployer, **data)
        config_map, latest = await target.live(CONFIG_MAP), (await target.revisions())[-1]
        assert config_map["data"] == {"greeting": "hello", **data}
        assert len(config_map["metadata"]["managedFields"]) == 1
        assert await target.live(Ref("v1", "Secret", RELEASE)) == {}
        assert await target.pinned_tools() == ([] if deployer is HELM else [deployer])
        assert (latest.tool.type if latest.tool else HELM) is deployer
        assert await target.pods() == pods
    assert not {"argocd", "flux"} & set(json.dumps(config_map["metadata"]).replace(".", " ").replace('"', " ").split())


@every_tool
async def test_a_failed_switch_is_taken_back(target: Target, deployer: DeployerType) -> None:
    await target.deploy(HELM)
    assert (await target.apply(deployer, await target.job(image=NO_IMAGE))).outcome is HelmOutcome.FAILED
    await target.roll_back(deployer, 1)
    assert (await target.pinned_tools(), (await target.revisions())[-1].tool) == ([], None)

    await target.deploy(deployer)
    unapproved = replace(await target.job(), values={"greeting": "not in the plan"})
    assert (await target.apply(HELM, unapproved)).outcome is HelmOutcome.FAILED
    assert await target.pinned_tools() == [deployer]
    assert (await target.apply(HELM, await target.job(image=NO_IMAGE))).outcome is HelmOutcome.FAILED
    await target.roll_back(HELM, 4)
    assert (await target.pinned_tools(), (await target.revisions())[-1].tool) == ([], None)


@every_deployer
async def test_hooks_and_secrets_are_as_with_helm(target: Target, deployer: DeployerType, tmp_path: Path) -> None:
    await target.use(HOOKED, tmp_path)
    helm, namespace = target.deps.helm, target.namespace
    before, app = ["serviceaccounts/migrator", "secrets/migrator", "jobs/migrate"], f"deployments/{RELEASE}"
    passwords = []
    for token in ("one", "two"):
        await target.deploy(deployer, token=token)
        writes = target.new_writes()
        assert (writes[:3], sorted(writes[3:5]), writes[5]) == (before, ["secrets/db", "secrets/token"], app)
        assert [name.partition("/")[0] for name in writes[6:]] == ["pods"]
        passwords.append(await target.data("db"))
    assert passwords[0] == passwords[1]
    assert (await target.data("migrator"), await target.data("token")) == (None, {"token": "two"})
    assert (await target.live(DEPLOYMENT))["metadata"]["annotations"]["revision"] == "2"
    assert "warm-up" not in target.cluster.kubectl("-n", namespace, "get", "pods")
    second = await helm.recorded(namespace, RELEASE, 2)
    assert second is not None
    assert {obj["metadata"]["name"][-6:] for obj in second.idle_hooks} == {"llback", "delete"}

    failed = await target.apply(deployer, await target.job(token="three", migration={FAILS: "true"}))
    assert (failed.outcome, failed.revision, target.new_writes()) == (HelmOutcome.FAILED, 3, before)
    assert all(words in failed.message for words in ("pre-upgrade hooks failed", "migrate"))

    await target.roll_back(deployer, 1)
    writes = target.new_writes()
    assert (writes[0], writes[3:]) == ("configmaps/pre-rollback", [app, "configmaps/post-rollback"])
    assert await target.data("token") == {"token": "one"}
    revisions = await target.revisions()
    assert revisions[-1].artifact == revisions[0].artifact

    target.cluster.kubectl("-n", namespace, "delete", "secret", "db")
    await target.apply(deployer, Rollback(revisions[-1], TIMEOUT, hooks=False))
    assert {name for name in target.new_writes() if name != app} == {"secrets/db", "secrets/token"}
    assert await target.data("db") == passwords[0]

    assert (
        await uninstall(target.deps, await target.component(), TIMEOUT, options=DEFAULT_OPTIONS)
    ).outcome is HelmOutcome.SUCCEEDED
    assert (target.new_writes(), await target.data("db")) == (["configmaps/pre-delete", "configmaps/post-delete"], None)


@every_tool
async def test_a_hook_that_hangs_pins_nothing_and_is_stopped(
    target: Target, deployer: DeployerType, tmp_path: Path
) -> None:
    await target.use(HOOKED, tmp_path)
    await target.deploy(deployer)
    pinned, slow = (await target.objects_of(deployer)).pinned, {"lockflight.dev/kwok-run-for": "1h"}
    late = await target.apply(deployer, await target.job(timedelta(seconds=3), token="new", migration=slow))
    assert late.outcome is HelmOutcome.FAILED
    assert all(words in late.message for words in ("3s", "nothing was pinned"))

    earlier = (await target.live(MIGRATION))["metadata"]["uid"]
    running = asyncio.create_task(target.apply(deployer, await target.job(token="new", migration=slow)))
    while (await target.live(MIGRATION)).get("metadata", {}).get("uid", earlier) == earlier:
        assert not running.done(), running.result()
        await target.deps.clock.sleep(timedelta(milliseconds=100))
    target.deps.cancel_action(target.namespace, RELEASE)
    assert (await running).outcome is HelmOutcome.CANCELED
    assert ((await target.objects_of(deployer)).pinned, await target.data("token")) == (pinned, {})

    await target.roll_back(deployer, 1)
    assert await target.live(MIGRATION) == {}


async def test_a_hook_with_a_generated_name_is_stopped_too(target: Target, tmp_path: Path) -> None:
    await target.use(HOOKED, tmp_path)
    await target.deploy(FLUX)
    job = await target.job(timedelta(seconds=5), preSync=True, preSyncPod={"lockflight.dev/kwok-run-for": "1h"})
    assert (await target.apply(FLUX, job)).outcome is HelmOutcome.FAILED
    assert "pre-sync-" in target.cluster.kubectl("-n", target.namespace, "get", "jobs")
    await target.roll_back(FLUX, 1)
    assert "pre-sync-" not in target.cluster.kubectl("-n", target.namespace, "get", "jobs")


async def test_what_lookup_finds_in_a_secret_is_not_pushed(target: Target, tmp_path: Path) -> None:
    await target.use(HOOKED, tmp_path)
    target.cluster.kubectl("-n", target.namespace, "create", "secret", "generic", "theirs", "--from-literal=a=hunter2")
    result = await target.apply(FLUX, await target.job(copy=True))
    assert "ConfigMap copy: it has what lookup found in a Secret" in result.message
    assert (target.intents, await target.revisions()) == ([], ())


@every_tool
async def test_a_secret_moves_into_the_artifact_and_out_of_it_in_place(
    target: Target, deployer: DeployerType, tmp_path: Path
) -> None:
    await target.use(HOOKED, tmp_path)
    uids = set()
    for tool, token in ((deployer, ""), (deployer, "one"), (deployer, ""), (HELM, "two"), (deployer, "three")):
        await target.deploy(tool, token=token)
        assert await target.data("token") == ({"token": token} if token else {})
        uids.add((await target.live(Ref("v1", "Secret", "token")))["metadata"]["uid"])
    assert len(uids) == 1
    await target.deploy(deployer, token="none")
    assert await target.data("token") is None


@every_tool
async def test_no_tool_repeats_or_damages_anything(target: Target, deployer: DeployerType, tmp_path: Path) -> None:
    await target.use(HOOKED, tmp_path)
    await target.deploy(deployer, oddities=True, preSync=True)
    writes = target.new_writes()
    assert (writes[2], writes[3].startswith("jobs/"), writes.count("jobs/once")) == ("jobs/migrate", True, 1)
    assert (await target.live(Ref("v1", "ConfigMap", "odd")))["data"] == {"text": "a\x85b"}
    await target.deploy(deployer)
    assert await target.live(Ref("v1", "ConfigMap", "odd")) == {}
    target.new_writes()
    await target.roll_back(deployer, 1)
    assert not any(name.startswith("jobs/") for name in target.new_writes())
    assert target.cluster.kubectl("-n", target.namespace, "get", "configmaps").count("note-") == 1


_REFERENCES = """
apiVersion: v1
kind: ServiceAccount
metadata: {name: reader}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: reader
  labels: {{ .Values.labels | toJson }}
rules: [{apiGroups: [""], resources: [configmaps], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: reader}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: reader}
subjects: [{kind: ServiceAccount, name: reader}]
---
apiVersion: v1
kind: Pod
metadata: {name: reader}
spec: {serviceAccountName: reader, containers: [{name: reader, image: "registry.example/reader:1"}]}
"""


async def test_flux_applies_objects_whose_dry_run_needs_others(target: Target, tmp_path: Path) -> None:
    chart, role = tmp_path / "references", Ref(f"{RBAC}/v1", "Role", "reader")
    (chart / "templates").mkdir(parents=True)
    (chart / "Chart.yaml").write_text("{apiVersion: v2, name: references, version: 1.0.0}")
    (chart / "templates/objects.yaml").write_text(_REFERENCES)
    await target.use(chart, tmp_path)
    await target.deploy(FLUX, labels={"first": "yes"})
    await target.deploy(FLUX, labels={"second": "yes"})
    assert (await target.live(role))["metadata"]["labels"].keys() & {"first", "second"} == {"second"}


@every_tool
async def test_a_component_may_only_have_a_secret(target: Target, deployer: DeployerType, tmp_path: Path) -> None:
    chart = tmp_path / "only-secret"
    (chart / "templates").mkdir(parents=True)
    (chart / "Chart.yaml").write_text("{apiVersion: v2, name: only-secret, version: 1.0.0}")
    (chart / "templates/db.yaml").write_text("apiVersion: v1\nkind: Secret\nmetadata: {name: db}\nstringData: {a: b}")
    await target.deploy(deployer)
    await target.use(chart, tmp_path)
    await target.deploy(deployer)
    assert (await target.data("db"), await target.live(CONFIG_MAP)) == ({"a": "b"}, {})


@every_tool
async def test_an_interrupted_action_is_repeated_with_the_same_digest(target: Target, deployer: DeployerType) -> None:
    job = await target.job()
    killed = asyncio.create_task(target.apply(deployer, job))
    while not await target.pinned_tools():
        assert not killed.done(), killed.result()
    killed.cancel()
    await asyncio.wait([killed])
    await target.deps.helm.unlock(target.namespace, RELEASE, 1)
    await target.deploy(deployer)
    first, second = await target.revisions()
    assert (second.status, second.artifact) == (HelmStatus.DEPLOYED, first.artifact)
    assert (await target.live(DEPLOYMENT))["metadata"]["generation"] == 1


@every_tool
async def test_a_suspended_tool_is_not_resumed_but_pinned_back(target: Target, deployer: DeployerType) -> None:
    def suspend(*, suspended: bool) -> None:
        skip = {"metadata": {"annotations": {"argocd.argoproj.io/skip-reconcile": "true" if suspended else None}}}
        kind, patch = (
            ("application", skip) if deployer is ARGO_CD else ("kustomization", {"spec": {"suspend": suspended}})
        )
        arguments = ("patch", kind, target.namespace, "--type=merge", "-p", json.dumps(patch))
        target.cluster.kubectl("-n", DEFAULT_NAMESPACES[deployer], *arguments)

    await target.deploy(deployer, greeting="good")
    await target.deploy(deployer, greeting="bad")
    suspend(suspended=True)
    assert (await target.apply(deployer, await target.job())).revision == 0
    result = await target.apply(deployer, Rollback((await target.component()).revision(1), timedelta(seconds=2)))
    assert (result.outcome, "resume" in result.message) == (HelmOutcome.FAILED, True)
    assert (await target.live(CONFIG_MAP))["data"] == {"greeting": "bad"}
    suspend(suspended=False)
    async with asyncio.timeout(TIMEOUT.total_seconds()):
        while (await target.live(CONFIG_MAP))["data"] != {"greeting": "good"}:
            await target.deps.clock.sleep(timedelta(milliseconds=200))


@every_tool
async def test_definitions_in_the_folder_crds_belong_to_no_revision(
    target: Target, deployer: DeployerType, tmp_path: Path
) -> None:
    chart, group = tmp_path / "things", f"{target.namespace}.example.com"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    spec = {
        "group": group,
        "scope": "Cluster",
        "names": {"kind": "Thing", "plural": "things"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    definition = Ref("apiextensions.k8s.io/v1", "CustomResourceDefinition", f"things.{group}")
    head = {"apiVersion": definition.api_version, "kind": definition.kind, "metadata": {"name": definition.name}}
    files = {
        "Chart.yaml": {"apiVersion": "v2", "name": "things", "version": "1.0.0"},
        "crds/things.yaml": {**head, "spec": spec},
        "templates/map.yaml": {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": RELEASE}},
    }
    for name, content in files.items():
        (chart / name).parent.mkdir(exist_ok=True)
        (chart / name).write_text(yaml.safe_dump(content))
    await target.use(chart, tmp_path)
    user = f"--user={deployer_user(target.namespace)}"
    target.cluster.kubectl("create", "clusterrolebinding", target.namespace, "--clusterrole=cluster-admin", user)

    await target.deploy(deployer)
    assert await target.live(CONFIG_MAP)
    assert (
        await uninstall(target.deps, await target.component(), TIMEOUT, options=DEFAULT_OPTIONS)
    ).outcome is HelmOutcome.SUCCEEDED
    assert (await target.live(CONFIG_MAP), (await target.live(definition))["spec"]["group"]) == ({}, group)
