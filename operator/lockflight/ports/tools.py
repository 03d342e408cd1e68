"""Argo CD and Flux: their objects, the registry with their artifacts, and the revisions that they apply."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NoReturn, Protocol

from lockflight.api.common import Manifest
from lockflight.policy.terms.plan import HelmStatus, PlanProblem
from lockflight.policy.tools.artifact import Artifact
from lockflight.policy.tools.objects import Patch, Site, ToolObjects
from lockflight.ports.charts import PulledChart
from lockflight.ports.errors import RefusedError


@dataclass(frozen=True, slots=True)
class ChartFacts:
    """What a chart's archive says."""

    name: str
    version: str
    definitions: Sequence[Manifest] = ()
    """The approved objects of its folder crds, which belong to no revision."""


@dataclass(frozen=True, slots=True)
class NewRevision:
    """A revision that a tool is about to apply."""

    helm_release: str
    revision: int
    status: HelmStatus
    labels: Mapping[str, str]
    description: str
    chart: ChartFacts
    values: Mapping[str, Any]
    objects: Sequence[Manifest]
    """With the chart's tests."""


class Tools(Protocol):
    """All calls raise PortError. Those that write raise NotLeaderError if another operator may deploy there."""

    async def observe(self, site: Site) -> ToolObjects | PlanProblem:
        """The tool's objects for a component, or why there are none that Lockflight may use."""
        ...

    async def patch(self, site: Site, patch: Patch) -> None:
        """Raises ConflictError if the object has changed since it was read."""
        ...

    async def push(self, repository: str, artifact: Artifact) -> None:
        """Upload what the repository lacks of the artifact. Raises UnreachableError if another attempt may work."""
        ...

    async def read_chart(self, chart: PulledChart, approved: Sequence[Manifest]) -> ChartFacts:
        """Raises ChartError."""
        ...

    async def apply_definitions(self, namespace: str, objects: Sequence[Manifest], *, only_missing: bool) -> None:
        """Apply the objects of a chart's folder crds, and wait until their APIs are served."""
        ...

    async def begin_revision(self, namespace: str, revision: NewRevision) -> None:
        """Add a pending revision to Helm's storage. Raises ConflictError if its number is taken."""
        ...

    async def end_revision(self, namespace: str, helm_release: str, revision: int, *, deployed: bool) -> None:
        """Mark a pending revision as deployed, which supersedes the one before, or else as failed."""
        ...

    async def mark_applied_by_helm(self, namespace: str, helm_release: str, revision: int) -> None:
        """Remove the labels of a tool, which Helm's rollback copies from the revision that it returns to."""
        ...


class NoTools:
    """Used if only Helm can deploy: every call is refused."""

    async def _refuse(self, *_: object, **__: object) -> NoReturn:
        msg = "this operator cannot deploy with Argo CD or Flux"
        raise RefusedError(msg)

    observe = patch = push = read_chart = apply_definitions = _refuse
    begin_revision = end_revision = mark_applied_by_helm = _refuse
