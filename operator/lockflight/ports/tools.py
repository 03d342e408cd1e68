"""Defines the ports for deploying with Argo CD or Flux, which are called tools.

Lockflight pushes the rendered objects to a registry as an artifact, points the tool's object at its digest, and records
a revision in Helm's storage itself. A "site" is one component in one target, as the tool deploys it.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any, NoReturn, Protocol, runtime_checkable

from lockflight.api.common import Manifest
from lockflight.policy.plans.model import HelmStatus, PlanProblem
from lockflight.policy.targets.deployers.artifact import Artifact
from lockflight.policy.targets.deployers.objects import Patch, Site, ToolObjects
from lockflight.ports.charts import PulledChart
from lockflight.ports.errors import RefusedError
from lockflight.ports.helm import ApplyOptions, HelmJob, HelmResult


@dataclass(frozen=True, slots=True)
class ChartFacts:
    """What a chart's archive says."""

    name: str
    version: str
    definitions: Sequence[Manifest] = ()
    """The approved objects of its folder crds, which belong to no revision."""
    reads_cluster: bool = False
    """Whether it may call ``lookup``, or use the number of the revision."""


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
    """With hooks, tests, and all else that stays out of the artifact."""
    is_resumed: bool = field(default=False, kw_only=True)
    """Whether an interrupted attempt has recorded it already, and it is marked as failed since."""


@dataclass(frozen=True, slots=True)
class RevisionStep:
    """Something that Helm does for a pending revision, in the target cluster."""

    namespace: str
    revision: NewRevision
    timeout: timedelta
    """For each hook, and for each wait."""
    options: ApplyOptions


@dataclass(frozen=True, slots=True)
class Preview:
    """A chart as it renders with the cluster."""

    objects: Sequence[Manifest]
    looked_up: Sequence[str] = field(default=(), repr=False)
    """The values of the Secrets that ``lookup`` has returned, in Base64."""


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
        """Read the chart's name, version, and CRDs from its archive. Raises ChartError."""
        ...

    async def apply_definitions(self, namespace: str, objects: Sequence[Manifest], *, only_missing: bool) -> None:
        """Apply objects that others depend on, such as a chart's folder crds, and wait until their APIs are served."""
        ...

    async def begin_revision(self, namespace: str, revision: NewRevision) -> None:
        """Add a pending revision to Helm's storage, or reopen a resumed one. Raises ConflictError if it cannot."""
        ...

    async def end_revision(self, namespace: str, helm_release: str, revision: int, *, deployed: bool) -> None:
        """Mark a pending revision as deployed, which supersedes the one before, or else as failed."""
        ...

    async def mark_applied_by_helm(self, namespace: str, helm_release: str, revision: int) -> None:
        """Remove the labels of a tool, which Helm's rollback copies from the revision that it returns to."""
        ...

    async def application_set(self, site: Site, name: str) -> Manifest | None:
        """The ApplicationSet that generates an Application; None if it is gone."""
        ...

    async def preview(self, job: HelmJob) -> Preview | HelmResult:
        """What Helm would apply now, with what ``lookup`` finds; a failure unless that is what was approved."""
        ...

    async def run_hooks(self, step: RevisionStep, event: str) -> HelmResult:
        """Stop hooks that failed revisions left running, and run those for ``event``, which may be empty.

        A hook that has begun for this revision is waited for, and one that has succeeded is left out.
        """
        ...

    async def apply_own(self, step: RevisionStep, objects: Sequence[Manifest]) -> HelmResult:
        """Apply these objects of the revision as Helm does, and wait until they are ready."""
        ...


@runtime_checkable
class StopsHooks(Protocol):
    """An implementation of ``Tools`` that can end hooks without another action."""

    async def stop_hooks(self, namespace: str, helm_release: str) -> HelmResult:
        """Delete the hooks and tests that still run. Succeeds when their pods are gone."""
        ...


class NoTools:
    """Used if only Helm can deploy: every call is refused."""

    async def _refuse(self, *_: object, **__: object) -> NoReturn:
        msg = "this operator cannot deploy with Argo CD or Flux"
        raise RefusedError(msg)

    observe = application_set = patch = push = read_chart = apply_definitions = _refuse
    preview = run_hooks = apply_own = _refuse
    begin_revision = end_revision = mark_applied_by_helm = _refuse
