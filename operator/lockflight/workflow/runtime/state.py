"""Holds what the operator remembers between reconciliations, in one class for each purpose.

Examples are the promotions that it is executing, the last drift checks, and RBAC objects that it has just read. All of
it can be lost: a new process starts without it.
"""

import asyncio
import sys
from collections import OrderedDict, defaultdict
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, MutableMapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any, Final

from lockflight.api.promotion import Promotion
from lockflight.memory import MIB
from lockflight.memory.caches import PackedCache, SizedCache, size_of
from lockflight.memory.places import Work, current_work, working_for
from lockflight.policy.changes.unauthorized import UnauthorizedWrite
from lockflight.policy.plans.model import PlanProblem, Ref
from lockflight.policy.promotions.analysis.servers import MetricsServer
from lockflight.policy.promotions.observed import Observed
from lockflight.policy.rules.unknown_names import Named
from lockflight.policy.targets.access.guard import BreakGlassSession, TargetNamespace
from lockflight.policy.targets.access.rbac import Holding
from lockflight.policy.targets.access.selftest import AdmissionStatus
from lockflight.policy.targets.drift.expected import ExpectedObject
from lockflight.policy.targets.drift.manifest_comparison import Difference, Drift
from lockflight.policy.targets.health.judgment import Workloads
from lockflight.workflow.runtime.keys import Key

TargetKey = tuple[str, str]
"""What ``Environment.target_key`` returns."""
Objects = Sequence[Mapping[str, Any]]

READ_AGAIN_AFTER: Final = timedelta(seconds=30)
"""How long RBAC objects and data class labels are used for anything but the final evaluation of the gates."""
_MAX_OBSERVED_BYTES: Final = 48 * MIB
_MAX_APPLIED_BYTES: Final = 16 * MIB


def _recent[V](entry: tuple[datetime, V] | None, now: datetime) -> V | None:
    return entry[1] if entry is not None and now - entry[0] < READ_AGAIN_AFTER else None


def _record[K, V](entries: OrderedDict[K, tuple[datetime, V]], key: K, value: V, now: datetime) -> None:
    """Add an entry at the end, and drop expired ones from the beginning."""
    entries[key] = (now, value)
    entries.move_to_end(key)
    while now - next(iter(entries.values()))[0] >= READ_AGAIN_AFTER:
        entries.popitem(last=False)


@dataclass(slots=True)
class RunningPromotion:
    """A promotion that this process is executing."""

    aborted: asyncio.Event = field(default_factory=asyncio.Event)
    helm_release: tuple[str, str] | None = None
    """Namespace and name of the Helm release being acted on."""
    aborted_by: str = ""
    """What aborted it, if that was not a person."""
    gives_way_to: str = ""
    """The urgent promotion for which it is aborted. That one replaces the release, so nothing is backed out."""
    continuation: Callable[[Promotion], Awaitable[datetime | None]] | None = None
    """While the promotion pauses: a function that continues it without reading and planning again."""

    @property
    def abort_message(self) -> str:
        """The message after it was aborted."""
        if self.gives_way_to:
            return f"interrupted for the urgent promotion {self.gives_way_to}"
        return f"aborted by {self.aborted_by}" if self.aborted_by else "aborted"


class Backlog:
    """The objects whose status is about to be brought up to date, and since when."""

    def __init__(self) -> None:
        self.queued: dict[Key, datetime] = {}
        """Something that they depend on has changed."""
        self.running: dict[Key, datetime] = {}
        self.work: dict[Key, Work] = {}
        """Of those that are running."""

    @contextmanager
    def reconciling(self, key: Key, now: datetime, *, urgent: bool) -> Iterator[None]:
        """The object counts as running until the end of the block, and the places that it takes count for its stack."""
        self.queued.pop(key, None)
        self.running[key] = now
        try:
            with working_for(key.namespace, urgent=urgent) as self.work[key]:
                yield
        finally:
            self.running.pop(key, None)
            self.work.pop(key, None)


class Executions:
    """The promotions that this process executes, and the targets that are reserved meanwhile."""

    def __init__(self) -> None:
        self._running: dict[str, RunningPromotion] = {}
        self._holders: dict[tuple[str, str], tuple[str, Work]] = {}

    @property
    def uids(self) -> tuple[str, ...]:
        """The UIDs of the promotions."""
        return tuple(self._running)

    def get(self, uid: str) -> RunningPromotion | None:
        """The promotion, if this process executes it."""
        return self._running.get(uid)

    @contextmanager
    def executing(self, uid: str) -> Iterator[RunningPromotion]:
        """Count the promotion as running until the end of the block, and after it if it has a continuation."""
        running = self._running.setdefault(uid, RunningPromotion())
        running.continuation = None
        try:
            yield running
        finally:
            if running.continuation is None:
                self._running.pop(uid, None)

    def forget_paused(self, uid: str) -> None:
        """Drop the continuation of a promotion, if it has one."""
        if uid in self._running and self._running[uid].continuation is not None:
            del self._running[uid]

    def is_reserved(self, namespace: str, application: str) -> bool:
        """Whether something starts or executes in the target."""
        return (namespace, application) in self._holders

    @contextmanager
    def reserve(self, namespace: str, application: str, holder: str) -> Iterator[bool]:
        """Reserve the target until the end of the block. Yields False if another holder has it."""
        if self._holders.setdefault((namespace, application), (holder, current_work()))[0] != holder:
            yield False
            return
        try:
            yield True
        finally:
            del self._holders[namespace, application]

    def hurry(self, target: tuple[str, str], uids: Collection[str]) -> None:
        """Make the work urgent that has reserved the target, and that of these promotions in any cluster."""
        for reserved, (holder, work) in tuple(self._holders.items()):
            if reserved == target or holder in uids:
                work.hurry()


@dataclass(frozen=True, slots=True)
class DriftCheck:
    """The result of a drift check, and when it was made."""

    at: datetime
    promotion_uid: str
    drift: Drift | PlanProblem


class DriftResults:
    """What the last comparison of each target with its live objects found."""

    def __init__(self) -> None:
        self._checks: dict[TargetKey, DriftCheck] = {}
        self._differences: dict[TargetKey, tuple[Difference, ...]] = {}
        self._findings: dict[TargetKey, dict[UnauthorizedWrite, str]] = {}

    def last_check(self, target: TargetKey) -> DriftCheck | None:
        """The last drift check; None if there was none, or if it was invalidated."""
        return self._checks.get(target)

    def record_check(self, target: TargetKey, check: DriftCheck) -> None:
        self._checks[target] = check

    def invalidate(self, target: TargetKey) -> None:
        """Make the next drift check due."""
        self._checks.pop(target, None)

    def differences(self, target: TargetKey) -> tuple[Difference, ...]:
        """How the target last differed from what was applied."""
        return self._differences.get(target, ())

    def record_differences(self, target: TargetKey, differences: tuple[Difference, ...]) -> None:
        self._differences[target] = differences

    def findings(self, target: TargetKey) -> Mapping[UnauthorizedWrite, str] | None:
        """The unauthorized changes, and since when each exists; None if this process has not looked yet."""
        return self._findings.get(target)

    def record_findings(self, target: TargetKey, findings: dict[UnauthorizedWrite, str]) -> None:
        self._findings[target] = findings


class Comparisons:
    """The state of the drift check of every minute: the expected objects, and requests for an early check."""

    def __init__(self) -> None:
        self._applied: MutableMapping[tuple[str, str], tuple[ExpectedObject, ...]] = PackedCache(_MAX_APPLIED_BYTES)
        self.matches: dict[tuple[str, str], object] = {}
        """By the keys of ``applied``: all inputs of the last comparison that found no difference."""
        self.workloads: dict[tuple[str, str], Workloads] = {}
        """By the keys of ``applied``: the objects whose health is checked."""
        self.idle: dict[tuple[str, str], tuple[object, Callable[[], Awaitable[bool]]]] = {}
        """By the keys of ``applied``: inputs of the last check that found nothing, and its ``are_current``."""
        self.sessions: dict[tuple[str, str], BreakGlassSession] = {}
        """By the keys of ``applied``: the last opening of the guard during which its replicas were read."""
        self._urgent: dict[str, TargetNamespace] = {}
        self.requested = asyncio.Event()

    async def applied(
        self, work_stamp: str, namespace: str, read: Callable[[], Awaitable[tuple[ExpectedObject, ...]]]
    ) -> tuple[ExpectedObject, ...]:
        """The objects that Lockflight left in a target; ``read`` is called if they are not known.

        ``work_stamp`` changes with them.
        """
        objects = self._applied.get((work_stamp, namespace))
        if objects is None:
            objects = self._applied[work_stamp, namespace] = await read()
        return objects

    def keep_only(self, running: Collection[tuple[str, str]]) -> None:
        """Forget the objects of deployments that were replaced. ``running`` has the keys of ``applied``."""
        kept = set(running)
        for key in [key for key in self._applied if key not in kept]:
            del self._applied[key]
        self.matches = {key: inputs for key, inputs in self.matches.items() if key in kept}
        self.workloads = {key: workloads for key, workloads in self.workloads.items() if key in kept}
        self.idle = {key: known for key, known in self.idle.items() if key in kept}
        self.sessions = {key: session for key, session in self.sessions.items() if key in kept}

    def request(self, namespace: TargetNamespace) -> None:
        """Ask for a comparison out of turn."""
        self._urgent[namespace.name] = namespace
        self.requested.set()

    def take_requests(self) -> Iterator[TargetNamespace]:
        """The namespaces to compare out of turn, including those that are requested while iterating."""
        self.requested.clear()
        while self._urgent:
            yield self._urgent.popitem()[1]


class RbacCache:
    """RBAC objects and who has which access, for 30 seconds after they were read."""

    def __init__(self) -> None:
        self._clusters: dict[str, tuple[datetime, Objects]] = {}
        self._namespaces: OrderedDict[str, tuple[datetime, Objects]] = OrderedDict()
        self._hub: tuple[datetime, Mapping[str, Objects]] | None = None
        self._holders: OrderedDict[str, tuple[datetime, tuple[Holding, ...]]] = OrderedDict()
        # One lock for each cluster, so that one that does not answer holds up no other.
        self._reading: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    async def of_cluster(
        self, cluster: str, now: Callable[[], datetime], read: Callable[[], Awaitable[Objects]], *, fresh: bool
    ) -> Objects:
        """ClusterRoles and ClusterRoleBindings. Unless ``fresh``, whoever asks at the same time shares one request."""
        if fresh:
            entry = self._clusters[cluster] = (now(), await read())
            return entry[1]
        async with self._reading[cluster]:
            if _recent(self._clusters.get(cluster), now()) is None:
                self._clusters[cluster] = (now(), await read())
            return self._clusters[cluster][1]

    async def of_namespace(
        self, namespace: str, now: datetime, read: Callable[[], Awaitable[Objects]], *, fresh: bool
    ) -> Objects:
        """The Roles and RoleBindings of a namespace."""
        objects = None if fresh else _recent(self._namespaces.get(namespace), now)
        if objects is None:
            objects = await read()
            _record(self._namespaces, namespace, objects, now)
        return objects

    async def of_hub_namespaces(
        self, now: Callable[[], datetime], read: Callable[[], Awaitable[Mapping[str, Objects]]]
    ) -> Mapping[str, Objects]:
        """The Roles and RoleBindings of all namespaces of the hub, by namespace."""
        async with self._reading[""]:
            objects = _recent(self._hub, now())
            if objects is None:
                _, objects = self._hub = (now(), await read())
            return objects

    @property
    def last_of_hub_namespaces(self) -> Mapping[str, Objects] | None:
        """The last result of ``of_hub_namespaces``, however old; None if it was invalidated."""
        return self._hub[1] if self._hub is not None else None

    def invalidate_hub_namespaces(self) -> None:
        """Call it after changing a binding."""
        self._hub = None

    def holders(self, namespace: str, now: datetime) -> tuple[Holding, ...] | None:
        """Who has which access to a target namespace; None if that was not read recently."""
        return _recent(self._holders.get(namespace), now)

    def record_holders(self, holders: Mapping[str, tuple[Holding, ...]], now: datetime) -> None:
        """Keep who has which access, by namespace."""
        for name, held in holders.items():
            _record(self._holders, name, held, now)

    def invalidate_holders(self, namespace: str) -> None:
        """Call it when bindings in the namespace may have changed."""
        self._holders.pop(namespace, None)


@dataclass(slots=True)
class ClusterTest:
    """The last results of the self-test in a target cluster other than the hub."""

    policies: AdmissionStatus
    at: datetime
    namespaces: dict[str, AdmissionStatus] = field(default_factory=dict)
    """The results of forged writes, by the address of the guarded namespace. The one tested last is at the end."""


DataClasses = Mapping[Ref, str] | PlanProblem


type ObservedInClusters = tuple[tuple[str | None, Observed], ...]
"""For each cluster that was read, in the order of deployment. The name is None without an environment."""


def _observed_size(by_cluster: ObservedInClusters) -> int:
    """The size of the large parts, without the objects that are in the store anyway."""
    return sum(
        sys.getsizeof(each) + size_of((each.plan, each.running_footprints, each.revisions, each.drift, each.ladder))
        for _, each in by_cluster
    )


@dataclass(frozen=True, slots=True)
class RenewalAttempt:
    """The last attempt to renew the token of another cluster."""

    origin: str
    retry_at: datetime
    problem: str
    """Empty if it succeeded."""


class LastSeen:
    """What was last read from the clusters, so that it is not read again and changes are noticed."""

    def __init__(self) -> None:
        self._observed: MutableMapping[str, ObservedInClusters] = SizedCache(_MAX_OBSERVED_BYTES, size=_observed_size)
        self._data_classes: OrderedDict[tuple[str, tuple[Ref, ...]], tuple[datetime, DataClasses]] = OrderedDict()
        self._guards: dict[str, frozenset[str]] = {}
        self._cluster_tests: dict[str, ClusterTest] = {}
        self.renewals: dict[str, RenewalAttempt] = {}
        self.archive_problems: Mapping[str, str] = {}
        """By stack: why the last round of archiving failed."""

    def record_observed(self, promotion_uid: str, by_cluster: ObservedInClusters) -> None:
        """Keep what was read for a promotion that goes on waiting."""
        self._observed[promotion_uid] = by_cluster

    def take_observed(self, promotion_uid: str) -> ObservedInClusters | None:
        """Return and forget what was read for a promotion."""
        return self._observed.pop(promotion_uid, None)

    def data_classes(self, namespace: str, refs: tuple[Ref, ...], now: datetime) -> DataClasses | None:
        """The data class labels of objects in a target namespace; None if they were not read recently."""
        return _recent(self._data_classes.get((namespace, refs)), now)

    def record_data_classes(self, namespace: str, refs: tuple[Ref, ...], labels: DataClasses, now: datetime) -> None:
        _record(self._data_classes, (namespace, refs), labels, now)

    def guard(self, namespace: TargetNamespace) -> frozenset[str]:
        """The guard of a namespace and who wrote there, at the last check; as it is now before the first one."""
        return self._guards.get(namespace.name, namespace.settings)

    def record_guard(self, namespace: str, settings: frozenset[str]) -> None:
        """Keep the state of the guard that was just checked."""
        self._guards[namespace] = settings

    def forget_guard(self, namespace: str) -> None:
        """Call it when the namespace no longer exists."""
        self._guards.pop(namespace, None)

    def cluster_test(self, cluster: str) -> ClusterTest | None:
        """The last self-test in a cluster other than the hub."""
        return self._cluster_tests.get(cluster)

    def record_cluster_test(self, cluster: str, test: ClusterTest) -> None:
        self._cluster_tests[cluster] = test

    def forget_cluster_test(self, cluster: str) -> None:
        """Call it when the results no longer apply to the cluster."""
        self._cluster_tests.pop(cluster, None)


@dataclass(frozen=True, slots=True)
class QueryCheck:
    """What a metrics server said about a query. A problem that does not make it ``invalid`` is an outage."""

    at: datetime
    problem: str = ""
    invalid: bool = False


class CheckedInputs:
    """The inputs with which expensive checks last ran, so that they run again only after a change."""

    def __init__(self) -> None:
        self._promotable: dict[str, int] = {}
        self._configuration: dict[str, object] = {}
        self._sources_read_at: dict[str, datetime] = {}
        self._access: dict[str, tuple[object, ...]] = {}
        self.queries: dict[tuple[MetricsServer, str], QueryCheck] = {}
        self.roles: dict[str | None, tuple[datetime, dict[Named, set[str]]]] = {}
        """By namespace: when the names of the roles in RBAC were read, and those names."""
        self.metrics_servers_recorded = False
        self.git_servers_recorded = False
        self.trust_roots_recorded = False

    def promotable_changed(self, release_uid: str, inputs: int) -> bool:
        """Whether condition Promotable was computed from other inputs; False if this process has not computed it."""
        return self._promotable.get(release_uid, inputs) != inputs

    def record_promotable(self, release_uid: str, inputs: int) -> None:
        """Keep a hash of the inputs for which condition Promotable is up to date."""
        self._promotable[release_uid] = inputs

    def configuration(self, environment_uid: str) -> object | None:
        """The last check for configuration changes, with its inputs."""
        return self._configuration.get(environment_uid)

    def record_configuration(self, environment_uid: str, check: object) -> None:
        self._configuration[environment_uid] = check

    def sources_due(self, environment_uid: str, interval: timedelta) -> datetime | None:
        """When the environment's ConfigMaps and Secrets are to be read again; None if they never were."""
        read_at = self._sources_read_at.get(environment_uid)
        return None if read_at is None else read_at + interval

    def start_reading_sources(self, environment_uid: str, now: datetime, interval: timedelta) -> bool:
        """Whether the environment's ConfigMaps and Secrets are due to be read. If so, they count as read now."""
        read_at = self._sources_read_at.get(environment_uid)
        if read_at is not None and now - read_at < interval:
            return False
        self._sources_read_at[environment_uid] = now
        return True

    def take_access(self, namespace: str) -> tuple[object, ...]:
        """Return and forget the inputs of the last check of a namespace's access that changed nothing."""
        return self._access.pop(namespace, ())

    def record_access(self, namespace: str, inputs: tuple[object, ...]) -> None:
        """Keep the inputs of a check that changed nothing."""
        self._access[namespace] = inputs
