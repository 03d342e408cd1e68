"""What reconcile functions get: the ports, the store, the settings, and the state of this process with its caches."""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import partial
from secrets import token_bytes
from typing import Any

from lockflight.memory.large_work import LargeWork
from lockflight.memory.places import Places
from lockflight.policy.targets.access.selftest import AdmissionStatus, PolicyComparison
from lockflight.ports.audit import Audit, DocumentArchive
from lockflight.ports.charts import Charts, Images, NoSignatures, Signatures
from lockflight.ports.clusters import Clusters, Tokens
from lockflight.ports.helm import Helm
from lockflight.ports.kubernetes import Admission, Hub, RecordedReads, Target
from lockflight.ports.metrics_servers import MetricsServers
from lockflight.ports.operator import Clock, Events, Leadership, Metrics, Notify
from lockflight.ports.signatures import ArtifactSignatures, NoArtifactSignatures
from lockflight.ports.tool_settings import NoToolSettings, ToolSettings
from lockflight.ports.tools import NoTools, Tools
from lockflight.work_queue import first_of
from lockflight.workflow.runtime.caches import PlanCache, RevisionCache
from lockflight.workflow.runtime.context import Options
from lockflight.workflow.runtime.lookups import Lookups
from lockflight.workflow.runtime.shared_reads import SharedReads
from lockflight.workflow.runtime.slots import LONG_SECONDS, ChangeWriters, DeploymentSlots
from lockflight.workflow.runtime.state import (
    Backlog,
    CheckedInputs,
    Comparisons,
    DriftResults,
    Executions,
    LastSeen,
    RbacCache,
)
from lockflight.workflow.runtime.store import Store


@dataclass(frozen=True, slots=True)
class RefusedForgery:
    """A forged approval that the right policy refused."""

    at: datetime
    versions: object
    """The versions of the policies, bindings, and CRDs at that time; None if they were not read."""


@dataclass(slots=True)
class SelfTestResults:
    """The last results of the admission self-test. A new process tests again before it lets anything through."""

    comparison: PolicyComparison | None = None
    compared_at: datetime | None = None
    """None if the last attempt failed."""
    unknown: str = ""
    """Why the policies could not be compared; empty if they were."""
    registered: Sequence[Mapping[str, Any]] | None = None
    """The policies and bindings that were compared last; None if the last attempt failed."""
    some_in_files: bool = False
    """Whether the API server loads some of them from files, which are compared every time."""
    generation: int = 0
    """Increases whenever a policy or a binding has changed."""
    suspects: set[str] = field(default_factory=set)
    """Namespaces whose labels have changed since they were tested."""
    outcomes: dict[tuple[str, str, str], RefusedForgery] = field(default_factory=dict)
    """By policy, kind, and namespace: the last forged approval."""
    results: dict[str, dict[tuple[str, str], AdmissionStatus]] = field(default_factory=dict)
    """By stack: the result of each forged request, by policy and namespace."""
    since: dict[tuple[str, str], datetime] = field(default_factory=dict)
    """When each current problem was first seen, by audit chain and message."""
    comparing: asyncio.Lock = field(default_factory=asyncio.Lock)
    first: defaultdict[str, asyncio.Lock] = field(default_factory=lambda: defaultdict(asyncio.Lock))
    """By stack: held during its first test."""
    probing: Places = field(default_factory=lambda: Places(3))
    """Limits the forged requests that no promotion waits for."""


@dataclass(slots=True)
class ToolAction:
    """An action that waits for Argo CD or Flux."""

    canceled: asyncio.Event = field(default_factory=asyncio.Event)
    subject: str = ""
    """The tool and its object, or the hooks, while it waits for them."""
    waits_for: str = ""


@dataclass(slots=True)
class Deps:
    """Everything that a reconcile function may use.

    Apart from the ports, ``store``, ``options``, and ``free_worker``, the fields are state of this process. All of it
    can be lost: a new process starts without it.
    """

    clock: Clock
    hub: Hub
    target: Target
    admission: Admission
    helm: Helm
    charts: Charts
    events: Events
    metrics: Metrics
    leadership: Leadership
    audit: Audit
    clusters: Clusters
    images: Images
    notify: Notify
    tokens: Tokens
    metrics_servers: MetricsServers
    store: Store
    signatures: Signatures = field(default_factory=NoSignatures)
    tools: Tools = field(default_factory=NoTools)
    tool_settings: ToolSettings = field(default_factory=NoToolSettings)
    artifact_signatures: ArtifactSignatures = field(default_factory=NoArtifactSignatures)
    documents: DocumentArchive | None = None
    """None without an archive."""
    new_reads: Callable[[], RecordedReads] = RecordedReads
    options: Options = field(default_factory=Options)
    plan_cache: PlanCache = field(default_factory=PlanCache)
    revision_cache: RevisionCache = field(default_factory=RevisionCache)
    deployment_slots: DeploymentSlots = field(default_factory=DeploymentSlots)
    change_writers: ChangeWriters = field(default_factory=ChangeWriters)
    free_worker: Callable[[], None] = lambda: None
    """Called before waiting for something slow, so that the work queue processes other objects meanwhile."""
    self_test: SelfTestResults = field(default_factory=SelfTestResults)
    """Written only by targets/access/selftest.py."""
    executions: Executions = field(default_factory=Executions)
    comparisons: Comparisons = field(default_factory=Comparisons)
    drift: DriftResults = field(default_factory=DriftResults)
    rbac: RbacCache = field(default_factory=RbacCache)
    last_seen: LastSeen = field(default_factory=LastSeen)
    checked: CheckedInputs = field(default_factory=CheckedInputs)
    large_work: LargeWork = field(default_factory=LargeWork)
    process_key: bytes = field(default_factory=partial(token_bytes, 32), repr=False)
    tool_actions: dict[tuple[str, str], ToolAction] = field(default_factory=dict)
    """By target namespace and Helm release."""
    lookups: Lookups = field(default_factory=Lookups)
    shared_reads: SharedReads = field(default_factory=SharedReads)
    backlog: Backlog = field(default_factory=Backlog)

    def now(self) -> datetime:
        return self.clock.now()

    def cancel_action(self, namespace: str, helm_release: str) -> None:
        """Cancel the running action of any deployer; no effect if there is none."""
        self.helm.cancel(namespace, helm_release)
        if action := self.tool_actions.get((namespace, helm_release)):
            action.canceled.set()

    async def fence(self) -> int:
        """Check that this operator leads, with a new read of the Lease, and return the number of its term.

        Raises NotLeaderError and PortError.
        """
        with self.shared_reads.step():
            return await self.shared_reads.of(self.leadership.fence)()

    async def patiently[T](self, action: Awaitable[T]) -> T:
        """Wait for an external system. If that takes long, the work queue processes other objects meanwhile."""
        task = asyncio.ensure_future(action)
        try:
            await asyncio.wait({task}, timeout=LONG_SECONDS)
            if not task.done():
                self.free_worker()
            return await task
        except asyncio.CancelledError:
            task.cancel()
            raise

    @asynccontextmanager
    async def working_on(self, namespace: str) -> AsyncIterator[None]:
        """Work with the objects of charts in a target namespace. Large ones take turns: see ``LargeWork.scope``."""
        with self.large_work.scope(namespace, self.free_worker):
            yield

    async def sleep_unless(self, event: asyncio.Event, duration: timedelta) -> bool:
        """Sleep for ``duration``, or until ``event`` is set. Returns whether it is set."""
        await first_of(event.wait(), self.clock.sleep(duration))
        return event.is_set()

    @property
    def has_helm_steps(self) -> bool:
        """Whether hooks and Secrets can be applied beside Argo CD or Flux."""
        return not self.options.helm_program

    @property
    def digest_key(self) -> bytes:
        """The key for digests of secret values; random for each process if none is configured."""
        return self.options.secrets_key or self.process_key
