"""Fakes with objects put straight into the API server and the store, and builders for their status."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import Any, cast

import pytest

from lockflight.api.cluster import Cluster
from lockflight.api.common import condition
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.models import AnyObject
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Release
from lockflight.api.standardchange import StandardChange
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.common.digests import release_digest
from lockflight.policy.plans.model import Revision
from lockflight.ports.charts import PulledChart
from lockflight.ports.errors import PortError
from lockflight.workflow.audit.trail import AuditTrail
from lockflight.workflow.runtime.keys import key_of
from tests.fakes import FakeAdmission, FakeCharts, FakeClock, FakeCluster, FakeHelm, RecordingEvents, RecordingMetrics
from tests.fakes.tools import FakeTools
from tests.unit.policy import builders as b
from tests.unit.workflow.deps import make_deps

TARGET = "payments-production"
CHART = PulledChart(b.digest("chart"), Path("chart.tgz"), b.digest("chart"))
PRODUCTION = b.environment()
OLD, NEW = b.release("2.3.1", passed=()), b.release(passed=())


def cases(names: str, table: Mapping[str, tuple[Any, ...]]) -> Callable[..., Any]:
    """Run a test for each named row."""
    return pytest.mark.parametrize(names.split(", "), table.values(), ids=table.keys())


class _CachingCluster(FakeCluster):
    """Like the adapter, it repeats its last answer about a permission unless it is asked for a fresh one."""

    def __init__(self, clock: FakeClock) -> None:
        super().__init__(clock)
        self._answers: dict[tuple[Any, ...], bool] = {}

    async def may(self, *question: Any, fresh: bool = True) -> bool:
        if fresh or question not in self._answers:
            self._answers[question] = await super().may(*question)
        return self._answers[question]


class _CachingHelm(FakeHelm):
    """The same for the list of revisions."""

    def __init__(self) -> None:
        super().__init__()
        self._lists: dict[tuple[str, str | None], tuple[Revision, ...]] = {}

    async def revisions(
        self, namespace: str, application: str | None, *, fresh: bool = True, adopted: Collection[str] = ()
    ) -> tuple[Revision, ...]:
        if fresh or (namespace, application) not in self._lists:
            self._lists[namespace, application] = await super().revisions(namespace, application, adopted=adopted)
        return self._lists[namespace, application]


class Installation:
    """No controller runs here. ``cluster.put`` changes an object before the watch has delivered that."""

    def __init__(self, *objects: AnyObject, **options: Any) -> None:
        self.clock, self.helm, self.admission = FakeClock(b.NOW), _CachingHelm(), FakeAdmission()
        self.cluster, self.charts = _CachingCluster(self.clock), FakeCharts()
        self.events, self.metrics = RecordingEvents(), RecordingMetrics()
        self.cluster.lives = self.helm.live
        ports = {name: getattr(self, name) for name in ("clock", "helm", "admission", "charts", "events", "metrics")}
        self.deps = make_deps(
            cluster=self.cluster, audit=AuditTrail(self.cluster, self.clock, b.ROOT, persons=BUILT_IN), **ports
        )
        self.deps.options = replace(self.deps.options, **options)
        self.deps.tools = self.tools = FakeTools(self.helm, lambda _, call: call())
        self.store = self.deps.store
        for each in objects:
            self.put(each)

    def put[T: AnyObject](self, obj: T) -> T:
        stored = self.cluster.put(obj)
        self.store.put(stored)
        return cast("T", stored)

    def delete(self, obj: AnyObject) -> None:
        self.cluster.delete(obj.kind, obj.metadata.namespace, obj.metadata.name)
        self.store.remove(key_of(obj))

    def release(self, version: str = "2.4.0", **spec: Any) -> Release:
        """A release whose chart can be pulled."""
        chart = {"oci": "oci://registry.example/charts/payments", "version": version}
        chart["digest"] = self.charts.publish(chart["oci"], version)
        made = b.release(version, **{"components": [{"name": "app", "chart": chart}], **spec})
        digest = release_digest(made, {"app": chart["digest"]})
        deployment_records = [each.with_fields(digest=digest) for each in made.status.environments]
        resolved = [{"name": "app", "chart_digest": chart["digest"]}]
        return self.put(with_status(made, digest=digest, components=resolved, environments=deployment_records))

    def install(self, revision: Revision, namespace: str = TARGET, **values: Any) -> None:
        """Add a revision with the labels of ``revision``, and with the Deployment of the fake chart."""
        self.helm.install_by_hand(namespace, revision.helm_release, CHART, values, b.NOW)
        history = self.helm._kept[namespace, revision.helm_release]
        history[-1] = replace(history[-1], revision=revision)

    def namespace(self, name: str = TARGET, **given: Any) -> Any:
        """A target namespace, by default of production."""
        labels = {"stack": b.STACK, "environment": "production", "tier": "Production", **given}
        self.cluster.put_namespace(name, **labels)
        self.store.put_namespace(self.cluster.namespaces[name])
        return self.cluster.namespaces[name]


def failing(error: PortError) -> Callable[..., Any]:
    """A method of a port that raises."""

    def fail(*_: Any, **__: Any) -> None:
        raise error

    return fail


def with_status[T: AnyObject](obj: T, **fields: Any) -> T:
    status = cast("Any", obj).status
    return obj.with_fields(status=status.model_validate({**dict(status), **fields}))


def with_meta[T: AnyObject](obj: T, **fields: Any) -> T:
    return obj.with_fields(metadata=obj.metadata.with_fields(**fields))


def release_of(application: str, version: str = "1.0.0", **spec: Any) -> Release:
    name = f"{application}-{version}"
    made = b.release(version, **{"passed": (), "application": application, **spec})
    return with_status(with_meta(made, name=name, uid=f"uid-{name}"), digest=b.digest(f"{version}{application}"))


def row(release: Release = OLD, namespace: str = "", revision: int = 1, **given: Any) -> TargetStatus:
    """A verified release in the status of production."""
    name, application = release.metadata.name, release.spec.application
    fields = {
        "application": application,
        "namespace": namespace or f"{application}-production",
        "release": name,
        "version": release.spec.version,
        "digest": release.status.digest,
        "plan_digest": b.PLAN_DIGEST,
        "promotion_uid": f"uid-{name}-production",
        "promotion": f"{name}-production",
        "state": "Succeeded",
        "deployed_at": b.TWO_HOURS_AGO,
        "verified_at": b.TWO_HOURS_AGO,
        "revisions": [{"helm_release": f"{application}-app", "revision": revision}],
    }
    return TargetStatus.model_validate(fields | given)


def showing(*rows: TargetStatus, environment: Environment = PRODUCTION, **status: Any) -> Environment:
    return with_status(environment, targets=rows, **status)


def handover(application: str, *helm_releases: str, at: datetime = b.ONE_HOUR_AGO) -> dict[str, Any]:
    """An entry of ``status.removedTargets``."""
    kept = [{"helm_release": name, "revision": 1} for name in helm_releases]
    return {
        "application": application,
        "namespace": TARGET,
        "removed_at": at,
        "promotion_uid": "u",
        "kept_running": kept,
    }


def deployed(
    release: Release = OLD, revision: int = 1, *, namespace: str = "", helm_release: str = "", **given: Any
) -> Promotion:
    """The promotion that deployed one revision, by default with success."""
    name, application, at = release.metadata.name, release.spec.application, given.pop("at", b.TWO_HOURS_AGO)
    to, phase = given.get("to", "production"), given.pop("phase", Phase.SUCCEEDED)
    times = {} if phase.executing else {"deployed": at, "verified": at, "finished": at}
    known = {"name": f"{name}-{to}", "release_name": name, "release_digest": release.status.digest, "started": at}
    made = b.promotion(phase=phase, **{**known, **times, **given})
    component = {"name": "app", "helm_release": helm_release or f"{application}-app", "revision": revision}
    plan = b.plan_status().with_fields(namespace=namespace or f"{application}-{to}")
    return with_status(
        made, application=application, plan=plan, components=[{**component, "made": [revision], "state": "Deployed"}]
    )


def target_cluster(name: str = "eu", *, is_ready: bool = True) -> Cluster:
    made = Cluster.model_validate({"metadata": b.meta(name, b.ROOT, generation=1), "spec": {"mode": "Pull"}})
    return with_status(made, conditions=[condition("Ready", is_ready, "Contacted", "seen", generation=1, now=b.NOW)])


def standard_change(namespace: str = b.STACK, **status: Any) -> StandardChange:
    pattern = {"applications": ["payments"], "environments": ["production"], "kinds": ["Deployment"]}
    spec = {"title": "Patches", "pattern": pattern, "validUntil": "2027-06-30"}
    metadata = b.meta("patches", namespace, uid=f"uid-patches-{namespace}")
    return StandardChange.model_validate({"metadata": metadata, "spec": spec, "status": status})


def bulk_change(name: str = "chg-all", stack: str = b.STACK, release: str = "payments-2.4.0", **given: Any) -> Any:
    made = b.change(name, releaseRef=None, releases=[{"stack": stack, "name": release}], **given)
    return with_meta(made, namespace=b.ROOT)
