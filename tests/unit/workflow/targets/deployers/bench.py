"""A target namespace with Helm's history and live objects, and a promotion that this process executes there."""

import asyncio
import json
import zlib
from dataclasses import dataclass, replace
from datetime import timedelta
from pathlib import Path

from lockflight.api.deployer import DeployerType, Tool
from lockflight.api.promotion import ComponentStatus, PlannedComponentStatus
from lockflight.policy.plans.approved_objects import ApprovedObjects, PackedApproval
from lockflight.policy.plans.model import HelmStatus, PlanProblem, helm_labels, short_digest
from lockflight.policy.rules.effective import merge_baseline
from lockflight.policy.targets.deployers.argocd import APPLICATION
from lockflight.policy.targets.deployers.objects import ApplyRequest, Patch, Pending, Step
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.ports.charts import PulledChart
from lockflight.ports.errors import RefusedError
from lockflight.ports.helm import HelmJob, Recorded, Rendered
from lockflight.ports.kubernetes import Live, RefusedUpdate
from lockflight.ports.tools import ChartFacts
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.state import RunningPromotion
from lockflight.workflow.targets.deployers.run import PlannedRun, Run
from tests.fakes import FakeClock, FakeCluster, FakeHelm
from tests.fakes.tools import FakeTools, merged, unpacked
from tests.unit.policy import builders
from tests.unit.policy.builders import NOW, digest
from tests.unit.workflow.deps import make_deps

TARGET = "payments-production"
APP, DB, OLD = "payments-app", "payments-db", "payments-old"
"""The release has the first two components. The one before also had the third."""
TIMEOUT = timedelta(minutes=5)
FAILED = HelmStatus.FAILED
REPOSITORY = "oci://registry.example/deployments"
ARGO, FLUX = Tool(DeployerType.ARGO_CD, "argocd"), Tool(DeployerType.FLUX, "flux-system")
BY_ARGO = {"deployer": {"type": "ArgoCD", "namespace": "argocd", "repository": REPOSITORY}}
BY_FLUX = {"deployer": {"type": "Flux", "namespace": "flux-system", "repository": REPOSITORY}}
CHART = PulledChart(digest("chart"), Path("chart.tgz"), digest("chart"))
KEEP = {"helm.sh/resource-policy": "keep"}
SPARED = {**KEEP, "lockflight.dev/spared": "helm.sh/resource-policy"}
READY = dict.fromkeys(("replicas", "updatedReplicas", "availableReplicas", "readyReplicas"), 1)
_GROUPS = {
    "Deployment": "apps/",
    "StatefulSet": "apps/",
    "Job": "batch/",
    "Ingress": "networking.k8s.io/",
    "Role": "rbac.authorization.k8s.io/",
    "RoleBinding": "rbac.authorization.k8s.io/",
    "CustomResourceDefinition": "apiextensions.k8s.io/",
    "Database": "db.example/",
}
_BEFORE = builders.release("2.3.1", components=[builders.component(name) for name in ("app", "db", "old")])


def obj(kind, name, **fields):
    pod = {"containers": [{"name": "main", "image": builders.IMAGE}]}
    workload = {"spec": {"template": {"spec": pod}}} if kind in ("Deployment", "StatefulSet", "Job") else {}
    base = {"apiVersion": f"{_GROUPS.get(kind, '')}v1", "kind": kind, "metadata": {"name": name}, **workload}
    return merged(base, fields)


def edited(manifest, **fields):
    return merged(manifest, fields)


def annotated(manifest, annotations):
    return edited(manifest, metadata={"annotations": annotations})


def hook(manifest, event="pre-upgrade"):
    return annotated(manifest, {"helm.sh/hook": event})


def ref(manifest):
    return ref_of(manifest, TARGET)


def names(refs):
    return sorted(each.name for each in refs)


WEB, SETTINGS = obj("Deployment", "web"), obj("ConfigMap", "settings", data={"color": "red"})
CLAIM, ROUTE = obj("PersistentVolumeClaim", "uploads"), obj("Ingress", "route")
SECRET = obj("Secret", "login", data={"user": "YQ==", "password": "Yg=="})
GENERATED = {"Secret/login": ["password"]}
CRD, DATABASE = obj("CustomResourceDefinition", "databases.db.example"), obj("Database", "main")
STORE = obj("StatefulSet", "store", spec={"volumeClaimTemplates": [{"metadata": {"name": "data"}}]})


class HurriedClock(FakeClock):
    """Time passes when somebody sleeps."""

    async def sleep(self, duration):
        self.advance(duration)
        await asyncio.sleep(0)


class LiveCluster(FakeCluster):
    """Writes change ``objects``, and are listed in ``changes``."""

    def __init__(self):
        super().__init__()
        self.objects, self.changes = {}, []
        self.lives = lambda _: self.objects
        self.has_pods = False
        """Listing them is expensive, so only tests that call ``put_pods`` expect it."""
        self.finalizing = set()
        """Names of objects whose deletion does not end."""
        self.fixed = {}
        """By name: the fields for which an update is refused."""

    async def live(self, namespace, refs, *, pods):
        assert self.has_pods or not pods, "all pods are listed without need"
        found = await super().live(namespace, refs, pods=pods)
        return Live(found.objects, found.pods if pods else ())

    def put_pods(self, *pods):
        self.pods, self.has_pods = list(pods), True

    async def metadata(self, namespace, refs, /):
        found = await super().metadata(namespace, refs)
        return {ref: {key: each[key] for key in ("apiVersion", "kind", "metadata")} for ref, each in found.items()}

    async def refused_update(self, namespace, obj):
        self._check_request("dry run", obj["kind"], namespace, obj["metadata"]["name"])
        live, fields = self.objects.get(ref(obj)), self.fixed.get(obj["metadata"]["name"])
        return RefusedUpdate(fields, live) if live and fields else None

    async def delete_object(self, namespace, live, *, orphan):
        await super().delete_object(namespace, live, orphan=orphan)
        name = live["metadata"]["name"]
        self.changes.append(f"{'orphan' if orphan else 'delete'} {name}")
        if name not in self.finalizing:
            self.objects.pop(ref(live), None)
        return name not in self.finalizing

    async def apply_object(self, namespace, obj):
        await super().apply_object(namespace, obj)
        self.changes.append(f"apply {obj['metadata']['name']}")
        self.objects[ref(obj)] = merged(self.objects.get(ref(obj)), obj)

    async def merge_metadata(self, namespace, obj, metadata):
        await self.patch_object(namespace, ref(obj), {"metadata": metadata})

    async def own_fields(self, namespace, obj, managed_fields):
        await self.merge_metadata(namespace, obj, {"managedFields": managed_fields})

    async def patch_object(self, namespace, ref, patch, subresource=""):
        await super().patch_object(namespace, ref, patch, subresource)
        self.changes.append(f"patch {ref.name}")
        self.objects[ref] = merged(self.objects[ref], patch)


class Storage(FakeHelm):
    """``records`` has the contents of revisions. Charts render what is planned, unless a test sets ``renders``."""

    def __init__(self):
        super().__init__(lambda job: Rendered(tuple(self.renders(job))))
        self.renders = lambda job: job.approved.planned
        self.records, self.may_delete = {}, None

    async def recorded(self, namespace, helm_release, revision):
        return self.records.get((helm_release, revision))

    async def uninstall(self, namespace, helm_release, timeout, *, options):
        self.may_delete = options.may_delete
        return await super().uninstall(namespace, helm_release, timeout, options=options)


@dataclass
class Pin:
    """The object of a tool, reduced to what ``ToolObjects`` says about it."""

    name: str
    pinned: str = ""
    applied: str = ""
    repository: str = "oci://registry.example/earlier"
    request: ApplyRequest | None = None
    trouble: PlanProblem | None = None
    sync: Step = None
    """How a sync goes."""
    confirms: bool = True
    """Whether the tool confirms that it has stopped."""

    @property
    def may_apply(self):
        return frozenset(filter(None, [self.pinned]))

    def problem(self):
        return self.trouble

    def pin(self, request):
        return self.sync if request == self.request else Patch(APPLICATION, {}, {"request": request})

    def unpin(self, *, wait=True):
        if not self.pinned:
            return None
        return Pending("it still syncs") if wait and not self.confirms else Patch(APPLICATION, {}, {"request": None})


class Tools(FakeTools):
    """``pins`` is by Helm release and type of tool. What they do is listed with the changes of the cluster."""

    def __init__(self, helm, cluster):
        super().__init__(helm, self._listed)
        self._cluster = cluster
        self.pins, self.errors = {}, {}
        self.chart, self.status = ChartFacts("app", "1.0.0"), READY

    async def _listed(self, name, call):
        if name in self.errors:
            raise self.errors[name]
        self._cluster.changes.append(name)
        await call()

    async def observe(self, site):
        return replace(self.pins.setdefault((site.helm_release, site.tool.type), Pin(site.helm_release)))

    async def patch(self, site, patch):
        if "patch" in self.errors:
            raise self.errors["patch"]
        pin, request = self.pins[site.helm_release, site.tool.type], patch.changes["request"]
        self._cluster.changes.append(f"{'pin' if request else 'unpin'} {site.helm_release}")
        pin.request, pin.pinned = request, request.digest if request else ""
        pin.applied = pin.pinned or pin.applied
        artifact = request and self.registry.get(f"{request.repository}@{request.digest}")
        for each in unpacked(artifact) if artifact and pin.sync is None else ():
            self._cluster.objects[ref(each)] = {**each, "status": self.status}

    async def read_chart(self, chart, approved):
        return self.chart

    async def apply_definitions(self, namespace, objects, *, only_missing):
        self._cluster.changes += [f"{'create' if only_missing else 'define'} {ref(each).name}" for each in objects]

    async def apply_own(self, step, objects):
        self._cluster.changes += [f"apply {ref(each).name}" for each in objects]
        return await super().apply_own(step, objects)


class Bench:
    """Release 2.4.0 follows 2.3.1 in production. ``release`` and ``environment`` have fields of their specs."""

    def __init__(self, *, parts=("app", "db"), action="Deploy", release=None, environment=None, clock=None):
        self.cluster, self.helm = LiveCluster(), Storage()
        self.tools, self.changes = Tools(self.helm, self.cluster), self.cluster.changes
        self.deps = make_deps(cluster=self.cluster, helm=self.helm, tools=self.tools, clock=clock or HurriedClock(NOW))
        self.release = builders.release(components=[builders.component(name) for name in parts], **release or {})
        self.environment = builders.environment(**environment or {})
        self.effective = merge_baseline(self.environment, None, [self.environment])
        self.promotion = builders.promotion(started=NOW, action=action)
        self.rows = {
            f"payments-{name}": ComponentStatus(name=name, helm_release=f"payments-{name}", state="pending")
            for name in parts
        }
        self.revisions = []
        for each in (_BEFORE, self.release, self.environment):
            self.deps.store.put(each)

    def note(self, helm_release, **fields):
        """Set fields of a component in the promotion's status."""
        self.rows[helm_release] = self.rows[helm_release].with_fields(**fields)

    def put(self, manifest, owner=APP, *, namespace=TARGET):
        """Make an object live, with the marks of a Helm release unless ``owner`` is empty."""
        marks = {"meta.helm.sh/release-name": owner, "meta.helm.sh/release-namespace": namespace}
        metadata = {"annotations": marks, "labels": {"app.kubernetes.io/managed-by": "Helm"}} if owner else {}
        self.cluster.objects[ref(manifest)] = merged({"metadata": {"namespace": TARGET, **metadata}}, manifest)

    def live(self, manifest):
        return self.cluster.objects.get(ref(manifest))

    def annotations(self, manifest):
        return self.live(manifest)["metadata"].get("annotations", {})

    def owner(self, manifest):
        return self.annotations(manifest).get("meta.helm.sh/release-name")

    def ran(self, helm_release, *objects, status=HelmStatus.DEPLOYED, tool=None, generated=None, **row):
        """Add a revision of an earlier promotion, whose status has ``row``. Its objects are live."""
        number = 1 + sum(each.helm_release == helm_release for each in self.revisions)
        name, artifact = f"{helm_release}-{number}", digest(f"{number} {helm_release}")
        made = builders.revision(number, helm_release=helm_release, status=status, promotion_uid=f"uid-{name}")
        if tool is not None:
            made = replace(made, tool=tool, artifact=short_digest(artifact))
            self.tools.pins[helm_release, tool.type] = Pin(helm_release, artifact, artifact)
        if helm_release.startswith("payments-"):
            self.deps.store.put(_earlier_promotion(name, made, generated or {}, row))
            self.revisions.append(made)
        self.helm.put(TARGET, made)
        self.helm.records[helm_release, number] = Recorded("app", "1.0.0", {}, objects, digest(name))
        for each in objects:
            self.put(each, "" if "helm.sh/hook" in each["metadata"].get("annotations", ()) else helm_release)
        return made

    def pinned(self, helm_release=APP, tool=ARGO):
        return self.tools.pins[helm_release, tool.type].pinned

    def job(self, *objects, helm_release=APP, **fields):
        number = 1 + sum(each.helm_release == helm_release for each in self.revisions)
        labels = helm_labels(
            release_digest=digest("payments-2.4.0"),
            plan_digest=builders.PLAN_DIGEST,
            promotion_uid=self.promotion.metadata.uid,
            version="2.4.0",
        )
        given = {"labels": labels, "revision": number, "approved": ApprovedObjects(objects, objects), **fields}
        return HelmJob(TARGET, helm_release, CHART, given.pop("values", {}), TIMEOUT, **given)

    def run(self, **fields):
        return Run(**self._of_run() | fields)

    def planned_run(self, *app, db=(), **fields):
        """With the objects of each component in the plan."""
        parts = [row.name for row in self.rows.values()]
        approved = {name: packed(app if name == "app" else db) for name in parts}
        values = {name: {} for name in parts}
        planned = Planned(builders.planned(*parts), values, dict.fromkeys(parts, CHART), approved, rendered_with=values)
        return PlannedRun(**self._of_run(), planned=replace(planned, **fields))

    def stored_row(self, helm_release=APP):
        """A component in the status that was written."""
        key = ("Promotion", builders.STACK, self.promotion.metadata.name)
        rows = self.cluster.raw(*key)["status"]["components"]
        return next(ComponentStatus.model_validate(row) for row in rows if row["helmRelease"] == helm_release)

    def lose_leadership(self):
        self.deps.leadership.leading = False

    def refuse(self, verb, kind):
        self.cluster.refused[verb, kind] = RefusedError(f"{kind} is forbidden")

    def _of_run(self):
        status = self.promotion.status.with_fields(components=tuple(self.rows.values()))
        promotion = self.cluster.put(self.promotion.with_fields(status=status))
        return {
            "deps": self.deps,
            "promotion": promotion,
            "status": promotion.status,
            "running": RunningPromotion(),
            "namespace": TARGET,
            "application": "payments",
            "timeout": TIMEOUT,
            "revisions": tuple(self.revisions),
            "release": self.release,
            "effective": self.effective,
            "change": None,
        }


def packed(objects, *, upgrade=None, again=None):
    install, upgrade = (json.dumps([each, again]).encode() for each in (objects, upgrade or objects))
    return PackedApproval(zlib.compress(install), zlib.compress(upgrade))


def _earlier_promotion(name, revision, generated, row):
    started = NOW - timedelta(days=100 - revision.revision)
    promotion = builders.promotion(name, release_name="payments-2.3.1", started=started, created=started)
    component = {"name": "app", "helm_release": revision.helm_release, "revision": revision.revision, **row}
    keys = [{"object": secret, "keys": keys} for secret, keys in generated.items()]
    plan = promotion.status.plan
    planned = PlannedComponentStatus.model_validate({**plan.components[0].dump(), "generated": keys})
    status = promotion.status.with_fields(
        components=(ComponentStatus(state="deployed", **component),), plan=plan.with_fields(components=(planned,))
    )
    return promotion.with_fields(status=status)
