"""Helm: what it is asked to do, what it answers, and what it has recorded."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from enum import StrEnum
from typing import Any, Final, Protocol, runtime_checkable

from lockflight.policy.plans.approved_objects import NOTHING_APPROVED, ApprovedObjects, DifferenceFromPlan
from lockflight.policy.plans.cluster_scoped import ClusterKinds
from lockflight.policy.plans.model import Revision
from lockflight.policy.plans.one_way import KeptValue
from lockflight.policy.plans.repair import DriftRepair
from lockflight.ports.charts import PulledChart
from lockflight.ports.errors import PortError


class HelmOutcome(StrEnum):
    """The result of a Helm action."""

    SUCCEEDED = "Succeeded"
    FAILED = "Failed"
    CANCELED = "Canceled"


@dataclass(frozen=True, slots=True)
class HelmResult:
    """The result of a Helm action. ``message`` is Helm's error, without secret values."""

    outcome: HelmOutcome
    message: str = ""
    revision: int = 0
    log: str = ""
    """For a test: the end of its pods' logs, if they still exist. May contain secret values."""
    summary: str = ""
    """A description of the failure without Helm's output, so that it cannot contain values."""
    repeated_hooks: tuple[str, ...] = field(default=(), kw_only=True)
    """The hooks, as KIND/NAME, that an interrupted action had started, and that had to run again."""
    no_tests: bool = field(default=False, kw_only=True)
    """For a test: nothing ran, because the revision has no tests."""
    difference: DifferenceFromPlan | None = field(default=None, kw_only=True)
    """Why nothing was applied, if the chart has rendered something else than the plan."""


@dataclass(frozen=True, slots=True)
class ApplyOptions:
    """What an environment allows beyond the defaults when objects are applied."""

    ignore_unknown_fields: bool = False
    no_wait_for: tuple[str, ...] = ()
    """Patterns of the form KIND/NAME for objects that need not become ready."""
    may_delete: tuple[str, ...] = ()
    """The only objects with data that the Helm engine deletes, as ``spec.deleteData`` of a Release names them."""
    kept: tuple[KeptValue, ...] = ()
    """For a rollback: what is applied and recorded instead of the fields that cannot return."""
    resumes: int = field(default=0, kw_only=True)
    """The failed revision of an interrupted attempt, to be finished instead of adding one. It needs the Helm engine."""
    left_out: frozenset[tuple[str, str]] = field(default=frozenset(), kw_only=True)
    """For a rollback: group and kind of the objects that are neither applied nor recorded. It needs the Helm engine."""
    hooks_with_data: tuple[str, ...] = field(default=(), kw_only=True)
    """The hooks, named as in ``may_delete``, that are updated instead of being recreated. It needs the Helm engine."""
    repair: DriftRepair | None = field(default=None, kw_only=True)
    """For a rollback that corrects drift: all that it applies. It needs the Helm engine."""


DEFAULT_OPTIONS: Final = ApplyOptions()


@dataclass(frozen=True, slots=True)
class HelmJob:
    """One component to deploy."""

    namespace: str
    helm_release: str
    chart: PulledChart
    values: Mapping[str, Any]
    timeout: timedelta
    labels: Mapping[str, str] = field(default_factory=dict)
    """Our labels for the Helm release: release digest, plan, promotion UID and version (policy.plans.model)."""
    description: str = ""
    images: Mapping[str, str] = field(default_factory=dict)
    """By image as the chart names it: the reference that is deployed instead. Rendering ignores it."""
    revision: int = 1
    """The revision that Helm creates: charts may render differently for an upgrade than for the first one."""
    apis: frozenset[str] = frozenset()
    """APIs that the cluster has only once the components before are deployed."""
    approved: ApprovedObjects = NOTHING_APPROVED
    """Helm applies nothing unless it renders exactly this. Rendering ignores it."""
    options: ApplyOptions = DEFAULT_OPTIONS
    keep_definitions: bool = False
    """Whether existing objects of the chart's folder crds stay as they are. Older CRDs could make data unreadable."""
    as_rollback: bool = field(default=False, kw_only=True)
    """Whether it stands in for restoring a revision, and runs the hooks of a rollback. The helm program runs none."""
    release_uid: str = field(default="", kw_only=True, compare=False)
    """For a rendering: if one has timed out, the others of this release are not tried for some minutes."""
    by_tool: bool = False
    """Whether it is rendered for Argo CD or Flux. The hooks of Argo CD then count as those of Helm."""
    installed: Sequence[Mapping[str, Any]] | None = None
    """For a rendering: what ``lookup`` finds. The chart then also sees the number of ``revision``, instead of 1.

    The helm program can do neither, and refuses a chart that calls ``lookup``.
    """


@dataclass(frozen=True, slots=True)
class Rendered:
    """The rendered chart, without access to the cluster. Helm test hooks are only in ``hooks``."""

    objects: tuple[Mapping[str, Any], ...]
    hooks: tuple[Mapping[str, Any], ...] = ()
    missed_secrets: tuple[tuple[str, str], ...] = ()
    """Namespace and name of the Secrets that the chart has looked up, and ``HelmJob.installed`` lacks."""


@dataclass(frozen=True, slots=True)
class Recorded:
    """One revision in Helm's storage: chart, values and manifests, including hooks and tests."""

    chart: str
    chart_version: str
    values: Mapping[str, Any]
    objects: tuple[Mapping[str, Any], ...]
    contents: str = ""
    """Digest of what a rollback would apply. Includes the UID of Helm's Secret so that values cannot be guessed."""
    idle_hooks: tuple[Mapping[str, Any], ...] = ()
    """The hooks and tests among ``objects`` that did not run for this revision. Live ones are from an earlier one."""
    uncertain_hooks: tuple[Mapping[str, Any], ...] = ()
    """Those that did not succeed and do not delete the object of an earlier run first. The live one may be either."""
    contents_after_tests: str = ""
    """What versions before 0.2.0 stored as ``contents`` if a test without a delete policy had already run."""
    stored: str = field(default="", compare=False)
    """Like ``Revision.stored``, at the time when this was read."""
    contents_before_removal: str = ""
    """What ``contents`` was if a failed removal was the first to run a hook that has other events, too."""
    description: str = field(default="", compare=False)

    def has_contents(self, digest: str) -> bool:
        """Whether the revision is the one for which this digest was stored."""
        return digest in (self.contents, *filter(None, (self.contents_after_tests, self.contents_before_removal)))

    @property
    def applied(self) -> tuple[Mapping[str, Any], ...]:
        """The objects that Helm applied for this revision."""
        idle = set(map(id, self.idle_hooks))
        return tuple(obj for obj in self.objects if id(obj) not in idle)


class RenderError(PortError):
    """The chart cannot be rendered with these values. The message names the template or schema error."""


class Helm(Protocol):
    """Helm as the virtual deployer of the namespace. Callers must run only one action per release at a time."""

    async def revisions(
        self, namespace: str, application: str | None, *, fresh: bool = True, adopted: Collection[str] = ()
    ) -> tuple[Revision, ...]:
        """The revisions of Helm releases named ``<application>-<component>`` or ``adopted``; None: all of them.

        One API call.

        Without ``fresh``, the API server may answer from its cache: use the result for display, never for decisions.
        """
        ...

    async def recorded(self, namespace: str, helm_release: str, revision: int) -> Recorded | None:
        """The content of the revision; None if it does not exist or cannot be read as a Helm release."""
        ...

    async def render(self, job: HelmJob) -> Rendered:
        """Render offline for the version and APIs of this cluster. Raises RenderError."""
        ...

    async def cluster_kinds(self, namespace: str) -> ClusterKinds:
        """The cluster-scoped kinds of the cluster with this namespace. Raises PortError."""
        ...

    async def capabilities_digest(self, namespace: str) -> str:
        """Changes with what charts see of the cluster with this namespace: its version and its APIs. Raises
        PortError."""
        ...

    async def read_capabilities(self, namespace: str) -> None:
        """Read again what charts see of the cluster with this namespace, which is cached otherwise. Raises
        PortError."""
        ...

    async def upgrade(self, job: HelmJob) -> HelmResult:
        """Install or upgrade, and wait until ready. Never raises if the action fails.

        Fails before anything is applied if Helm would apply anything else than ``job.approved``.

        Raises CacheError or UnreachableError if it could not begin.
        """
        ...

    async def rollback(  # noqa: PLR0913
        self,
        namespace: str,
        helm_release: str,
        revision: int,
        timeout: timedelta,
        *,
        hooks: bool = True,
        contents: str = "",
        options: ApplyOptions = DEFAULT_OPTIONS,
    ) -> HelmResult:
        """Roll back to ``revision`` and wait until ready, by default with the chart's rollback ``hooks``.

        With ``contents``, the revision must have that digest (``Recorded.contents``); otherwise it fails without
        changes.
        """
        ...

    async def uninstall(
        self, namespace: str, helm_release: str, timeout: timedelta, *, options: ApplyOptions = DEFAULT_OPTIONS
    ) -> HelmResult:
        """Uninstall the release and delete its history; succeeds if there is none."""
        ...

    async def test(self, namespace: str, helm_release: str, timeout: timedelta) -> HelmResult:
        """Run the tests of the chart; succeeds with ``no_tests`` if there are none."""
        ...

    async def unlock(self, namespace: str, helm_release: str, revision: int) -> None:
        """Mark a revision as failed that was left pending by a killed process."""
        ...

    def cancel(self, namespace: str, helm_release: str) -> None:
        """Cancel a running action, so that Helm records it as failed; no effect if none is running."""
        ...


@runtime_checkable
class KnowsKinds(Protocol):
    """An implementation of ``Helm`` that can tell which kinds a cluster has."""

    async def gone_kinds(
        self, namespace: str, kinds: Collection[tuple[str, str]], *, fresh: bool
    ) -> frozenset[tuple[str, str]]:
        """The groups and kinds among ``kinds`` that the cluster has in no version. Raises PortError.

        Those of an API that does not answer are not gone. Unless ``fresh``, a recent loss may be missed.
        """
        ...
