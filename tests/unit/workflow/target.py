"""A target namespace whose chart, Helm storage, and live objects a test sets directly."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from typing import Any

from lockflight.api.environment import Environment
from lockflight.api.release import Release
from lockflight.policy.common.digests import release_digest
from lockflight.policy.plans.model import PlanProblem, Revision
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.rules.effective import merge_baseline
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.ports.errors import UnreachableError
from lockflight.ports.helm import HelmJob, Recorded, Rendered
from lockflight.workflow.plans.planning import plan_for
from lockflight.workflow.runtime.caches import Planned
from tests.fakes import FakeCharts, FakeClock, FakeCluster, FakeHelm
from tests.fakes.images import FakeImages
from tests.unit.policy.builders import STACK, component, environment, meta, revision
from tests.unit.workflow.deps import make_deps

Object = dict[str, Any]
NAMESPACE = "payments-production"
PRODUCTION = environment()
CHART = "oci://registry.example/charts/payments"
KEEP = {"helm.sh/resource-policy": "keep"}


def manifest(kind: str, name: str, annotations: Object | None = None, version: str = "v1", **fields: Any) -> Object:
    metadata = {"name": name, **({"annotations": annotations} if annotations else {}), **fields.pop("metadata", {})}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **fields}


def deployment(name: str = "app", *, selector: str = "a", **container: Any) -> Object:
    spec = {"selector": selector, "template": {"spec": {"containers": [{"name": "app", **container}]}}}
    return manifest("Deployment", name, version="apps/v1", spec=spec)


def effective(where: Environment = PRODUCTION) -> EffectiveEnvironment:
    return merge_baseline(where, None, (where,))


def with_status(obj: Any, **fields: Any) -> Any:
    return obj.with_fields(status=obj.status.with_fields(**fields))


class Storage(FakeHelm):
    """Has the revisions in ``records``; None cannot be read."""

    def __init__(self, render: Callable[[HelmJob], Rendered]) -> None:
        super().__init__(render)
        self.records: dict[Revision, Recorded | None] = {}

    async def revisions(
        self, namespace: str, application: str | None, *, fresh: bool = True, adopted: Collection[str] = ()
    ) -> tuple[Revision, ...]:
        self.reach(namespace)
        return tuple(self.records)

    async def recorded(self, namespace: str, helm_release: str, revision: int) -> Recorded | None:
        self.reach(namespace)
        self.looked_up.append((namespace, helm_release, revision))
        return next(row for r, row in self.records.items() if (r.helm_release, r.revision) == (helm_release, revision))


class Target:
    """``chart`` renders a job; ``jobs`` are those that were rendered."""

    def __init__(self, *objects: Object) -> None:
        self.chart: Callable[[HelmJob], Sequence[Object] | Rendered] = lambda _: objects
        self.jobs: list[HelmJob] = []
        self.live: list[Object] = []
        self.clock, self.cluster, self.images, charts = FakeClock(), FakeCluster(), FakeImages(), FakeCharts()
        self.helm = Storage(self._render)
        self.digest = charts.publish(CHART, "2.4.0")
        self.cluster.lives = lambda _: {ref_of(obj, NAMESPACE): obj for obj in self.live}
        self.deps = make_deps(clock=self.clock, cluster=self.cluster, helm=self.helm, charts=charts, images=self.images)

    def _render(self, job: HelmJob) -> Rendered:
        self.jobs.append(job)
        rendered = self.chart(job)
        return rendered if isinstance(rendered, Rendered) else Rendered(tuple(rendered))

    @property
    def revisions(self) -> tuple[Revision, ...]:
        return tuple(self.helm.records)

    def stores(self, *objects: Object, values: Object | None = None, readable: bool = True, **fields: Any) -> Revision:
        """Add a revision, by default a deployed one of payments-app."""
        made = revision(len(self.revisions) + 1, **fields)
        self.helm.records[made] = Recorded("app", "1.0.0", values or {}, objects) if readable else None
        return made

    def options(self, **fields: Any) -> None:
        self.deps.options = replace(self.deps.options, **fields)

    def goes_down(self) -> None:
        def refuse(_: str) -> None:
            raise UnreachableError("the cluster does not answer")

        self.helm.reach = self.cluster.reach = refuse

    def release(self, *names: str, version: str = "2.4.0", values: Object | None = None, **spec: Any) -> Release:
        """A resolved release of these components, in the cluster and in the store."""
        chart, names = {"oci": CHART, "version": "2.4.0", "digest": self.digest}, names or ("app",)
        parts = [component(name, chart=chart, values=values) for name in names]
        full = {"application": "payments", "version": version, "components": parts, **spec}
        made = Release.model_validate({"metadata": meta(f"payments-{version}"), "spec": full})
        rows = [{"name": name, "chartDigest": self.digest} for name in names]
        status = {"digest": release_digest(made, dict.fromkeys(names, self.digest)), "components": rows}
        stored = self.cluster.put({**made.dump(), "status": status})
        self.deps.store.put(stored)
        return stored

    async def plan(self, release: Release | None = None, where: Environment = PRODUCTION, **options: Any) -> Any:
        options = {"secrets": True, **options}
        return await plan_for(
            self.deps, STACK, release or self.release(), where, effective(where), NAMESPACE, **options
        )

    async def planned(self, release: Release | None = None, where: Environment = PRODUCTION, **options: Any) -> Planned:
        made = await self.plan(release, where, **options)
        assert not isinstance(made, PlanProblem), made
        return made
