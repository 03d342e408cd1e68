"""Connects the operator's parts: its only module that knows which adapter implements which port."""

import asyncio
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, closing
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from pathlib import Path

import structlog

from lockflight.adapters.api_client import KubeClient
from lockflight.adapters.archive import FolderArchive, open_archive
from lockflight.adapters.archive_copy import CopiedArchive
from lockflight.adapters.chart_downloads import ChartDownloads
from lockflight.adapters.charts import DownloadedCharts
from lockflight.adapters.clock import SystemClock
from lockflight.adapters.cluster_tokens import ClusterTokens
from lockflight.adapters.clusters import Connections
from lockflight.adapters.events import EventPoster
from lockflight.adapters.helm import HelmCli
from lockflight.adapters.helm_engine import find_engine
from lockflight.adapters.helm_program import HelmEnvironment
from lockflight.adapters.images import ImageRegistries
from lockflight.adapters.kube import KubeAdmission, KubeCluster, KubeListing
from lockflight.adapters.lease import LeaseLeader
from lockflight.adapters.logins import Logins
from lockflight.adapters.manifests import KubeManifests
from lockflight.adapters.meter import PodMeter
from lockflight.adapters.metrics import PrometheusMetrics
from lockflight.adapters.notify import Messenger
from lockflight.adapters.prometheus import PrometheusServers
from lockflight.adapters.registry_client import RegistryClient
from lockflight.adapters.registry_signatures import RegistrySignatures
from lockflight.adapters.routing import AnyHelm, AnyTarget
from lockflight.adapters.signatures import CheckpointKey, SignatureVerifier, SignedWebhook
from lockflight.adapters.tool_settings import KubeToolSettings
from lockflight.adapters.tools import AnyTools
from lockflight.adapters.tunnel import Tunnels, may_connect
from lockflight.adapters.version_watches import VersionWatches
from lockflight.admission.shipped import earlier_target_policies, installed
from lockflight.admission.writers import Guard
from lockflight.api import reasons
from lockflight.api.common import Tier
from lockflight.api.git_servers import describe_git_servers
from lockflight.api.models import AnyObject
from lockflight.handlers import kopf_runtime, watch
from lockflight.handlers.controller import Enqueuer, reconcile
from lockflight.handlers.health import Http, Vitals
from lockflight.handlers.kopf_runtime import Watches
from lockflight.handlers.priority import RESTING, rank
from lockflight.handlers.watch import Intake, Resync
from lockflight.memory import files
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.audit.backup.format import DIGEST_KEY
from lockflight.policy.audit.backup.schedule import BackupSchedule
from lockflight.policy.audit.limits.usage import Capacity
from lockflight.policy.audit.retention.plan import Periods
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.promotions.analysis.servers import DEFAULT_DELAY, describe_servers
from lockflight.ports.audit import Archive, DocumentArchive
from lockflight.ports.operator import Clock, Metrics, Severity
from lockflight.settings import Settings
from lockflight.work_queue import WorkQueue
from lockflight.workflow.audit.archive import Archiver, CheckpointPoster, Retention, keep_archiving, keep_posting
from lockflight.workflow.audit.backup.old_backups import OldBackups
from lockflight.workflow.audit.backup.orders import BackupOrders, keep_answering
from lockflight.workflow.audit.figures import Figures, keep_computing
from lockflight.workflow.audit.helm_comparison import RecordComparer, keep_comparing_records
from lockflight.workflow.audit.limits import Lookout, keep_looking_ahead
from lockflight.workflow.audit.retention.copying import ChangeCopier
from lockflight.workflow.audit.retention.pruning import ReleasePruner
from lockflight.workflow.audit.trail import AuditTrail, queue_unsealed
from lockflight.workflow.notifications.delivery import Delivery, keep_delivering
from lockflight.workflow.releases.past_builds import keep_labeling
from lockflight.workflow.runtime.context import Options
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Key
from lockflight.workflow.runtime.slots import DeploymentSlots
from lockflight.workflow.runtime.store import LiveStore
from lockflight.workflow.supply_chain.archiving_signatures import DocumentFetcher
from lockflight.workflow.targets.access.selftest import check_forever
from lockflight.workflow.targets.drift.compare import keep_comparing

log = structlog.get_logger()

LEASE = "lockflight"

type Task = Callable[[], Coroutine[None, None, None]]


async def _do_nothing() -> None:
    """Does nothing."""


@dataclass(frozen=True, slots=True)
class Operator:
    """The parts of the process that are started and stopped."""

    settings: Settings
    clock: Clock
    """The machine's clock, used for the process itself."""
    resync: Resync
    store: LiveStore
    enqueuer: Enqueuer
    watches: Watches
    leader: LeaseLeader
    queue: WorkQueue[Key]
    vitals: Vitals
    http: Http
    complete_audit_records: Callable[[], Awaitable[None]]
    """Completes audit records that a previous process left unfinished."""
    copying: Task
    """Copies the archive, also during a restore; returns immediately if it has no copy."""
    backups: BackupOrders
    pruning: Task
    """Continuously deletes finished objects after their retention period, if there is one."""
    tasks: Mapping[str, Task]
    """By name: what else the leader does continuously. A task that is not configured returns immediately."""


@asynccontextmanager
async def operator(settings: Settings, lost: Callable[[], None], judged_by: Clock | None) -> AsyncIterator[Operator]:
    """Create the operator without starting it. ``lost`` is called when it loses the leader Lease.

    ``judged_by`` is the clock for all decisions, by default that of the machine. The Lease, the watches and the
    comparisons with the API server always use the machine's clock.

    Raises PortError without valid credentials for a cluster, FileNotFoundError without helm, and OSError if the cache
    folder is not writable.
    """
    async with AsyncExitStack() as stack:
        machine, metrics = SystemClock(), PrometheusMetrics()
        clock = judged_by or machine
        client = await KubeClient.connect()
        stack.push_async_callback(client.close)
        version_watches = stack.enter_context(closing(VersionWatches(machine)))
        leader = LeaseLeader(
            client,
            machine,
            namespace=settings.root_namespace,
            name=LEASE,
            identity=settings.identity,
            duration=timedelta(seconds=settings.lease_seconds),
            on_lost=lost,
        )
        store = LiveStore()
        environment = HelmEnvironment(settings.cache_dir)
        cluster = KubeCluster(client, clock)
        # The credentials of other clusters are in memory, never on the node's disk.
        folder = environment.scratch / "clusters"
        tunnels = Tunnels(environment.scratch, partial(may_connect, client, settings.root_namespace))
        stack.push_async_callback(tunnels.close)
        clusters = Connections(
            folder,
            machine,
            partial(_helm, settings, clock, leader),
            tunnels,
            root=settings.root_namespace,
            identity=settings.identity,
        )
        stack.push_async_callback(clusters.close)
        archive = _archive(settings)
        persons = Persons(settings.identities)
        trail = AuditTrail(cluster, clock, settings.root_namespace, archive, persons=persons, leadership=leader)
        guard = Guard.model_validate_json(settings.guard)
        helm = _helm(settings, clock, leader, environment, client)
        stack.push_async_callback(helm.close)
        slots = DeploymentSlots(settings.helm_concurrency)
        events = EventPoster(client, clock, settings.identity, busy=lambda: slots.in_burst)
        plain_http = settings.plain_http_registries
        logins = Logins(machine, environment.registry_credentials, settings.registry_identities, plain_http)
        registries = RegistryClient(machine, logins, plain_http)
        downloads = ChartDownloads(settings.helm_binary, environment, registries, settings.chart_max_bytes)
        metrics_servers = PrometheusServers(settings.metrics_credentials)
        stack.push_async_callback(metrics_servers.close)
        deps = Deps(
            clock=clock,
            hub=cluster,
            target=AnyTarget(cluster, clusters),
            admission=KubeAdmission(client),
            helm=AnyHelm(helm, clusters),
            tools=AnyTools(helm, clusters, registries, machine),
            tool_settings=KubeToolSettings(client, clusters, machine),
            clusters=clusters,
            tokens=ClusterTokens(client, clusters, tunnels, settings.root_namespace),
            charts=DownloadedCharts(downloads, settings.cache_dir, settings.chart_max_bytes),
            images=ImageRegistries(clock, registries, settings.image_mirrors),
            events=await stack.enter_async_context(events),
            metrics=metrics,
            leadership=leader,
            audit=trail,
            store=store,
            signatures=SignatureVerifier(settings.trust_roots),
            artifact_signatures=RegistrySignatures(registries),
            notify=Messenger(),
            metrics_servers=metrics_servers,
            deployment_slots=slots,
            new_reads=version_watches.new_reads,
            documents=DocumentArchive(archive, _retention(settings).archive) if archive else None,
            options=Options(
                root_namespace=settings.root_namespace,
                values_max_bytes=settings.values_max_bytes,
                plan_retry=timedelta(seconds=settings.plan_retry_seconds),
                secrets_key=settings.secrets_key_file.read_bytes() if settings.secrets_key_file else b"",
                controllers=guard.subjects(),
                writers=guard.writers,
                profile_writers=tuple(line for profile in guard.active_profiles() for line in profile.lines),
                additions=guard.additions(),
                stateless_kinds=guard.stateless_kinds(),
                break_glass=guard.break_glass.group,
                guarded=frozenset(map(Tier, guard.tiers("Deny"))),
                policies=partial(
                    installed, guard=settings.guard, root=settings.root_namespace, identities=settings.identities
                ),
                target_policies=partial(installed, guard=settings.guard, root=settings.root_namespace, hub=False),
                earlier_target_policies=partial(
                    earlier_target_policies, guard=settings.guard, root=settings.root_namespace
                ),
                notification_hosts=settings.notification_hosts,
                page_address=settings.page_address,
                persons=persons,
                metrics_servers=settings.metrics_servers,
                git_servers=settings.git_servers,
                metrics_delay=DEFAULT_DELAY,
                trust_roots=settings.trust_roots,
                helm_program=not _engine(settings),
                image_mirrors=settings.image_mirrors,
            ),
        )
        queue = WorkQueue(
            partial(reconcile, deps),
            clock,
            concurrency=settings.reconcile_concurrency,
            failed=partial(_failed, metrics),
            group=lambda key: key.namespace,
            order=partial(rank, deps),
            background=RESTING,
            # Such a stack would only occupy workers.
            is_blocked=lambda stack: trail.is_being_read(str(stack)),
        )
        trail.on_read = queue.look_again
        deps.free_worker = queue.free_worker
        stack.push_async_callback(deps.lookups.close)
        intake = Intake(store, partial(_report_unreadable, deps))
        cluster.on_unreadable = intake.on_update
        admission_changed = asyncio.Event()
        enqueuer = Enqueuer(deps, queue)
        listing = KubeListing(client)
        lists = Resync(listing, intake, machine, metrics)
        vitals = Vitals(
            lists, queue, store, metrics, longest_silence=timedelta(seconds=3 * settings.resync_seconds + 60)
        )
        archiver = Archiver(deps, trail, archive, _retention(settings)) if archive else None
        backups = BackupOrders(
            deps,
            KubeManifests(client),
            archiver,
            _backup_key(settings, deps.options.secrets_key),
            settings.restoring,
            BackupSchedule(timedelta(seconds=settings.backup_seconds)),
            partial(_chart_values, settings, deps.options.secrets_key),
            old_backups=_old_backups(settings, archive),
        )
        lookout = Lookout(deps, trail, _meter(settings, client), _capacity(settings), lambda: backups.last_bytes)
        yield Operator(
            settings=settings,
            clock=machine,
            resync=lists,
            store=store,
            enqueuer=enqueuer,
            watches=Watches(
                watch.registry(intake, lists.mark_current, admission_changed.set, listing.listed_at),
                kopf_runtime.kopf_settings(),
            ),
            leader=leader,
            queue=queue,
            vitals=vitals,
            complete_audit_records=partial(queue_unsealed, deps, queue.add),
            pruning=_pruning(settings, deps, archiver),
            copying=partial(archive.keep_copying, machine) if isinstance(archive, CopiedArchive) else _do_nothing,
            backups=backups,
            tasks={
                "backups": partial(keep_answering, backups),
                "self-test": partial(check_forever, deps, admission_changed, enqueuer.stacks),
                "archiving": _archiving(settings, archiver),
                "labeling": partial(keep_labeling, deps),
                "figures": partial(keep_computing, Figures(deps)),
                "limits": partial(keep_looking_ahead, lookout),
                "notifications": partial(keep_delivering, Delivery(deps, trail)),
                "record comparison": partial(keep_comparing_records, RecordComparer(deps, trail)),
                "checkpoints": _checkpoints(settings, deps, trail),
                "comparison": partial(keep_comparing, deps),
            },
            http=Http(
                healthy=vitals.healthy,
                ready=vitals.ready,
                exposition=partial(_exposition, vitals, backups, metrics),
                agents=vitals.only_as_leader(tunnels.accept),
            ),
        )


def _archive(settings: Settings) -> Archive | None:
    """Open the archive in the settings, if there is one. Raises ValueError if they are invalid."""
    if not settings.archive:
        return None
    if not settings.archive_copy:
        return _open_archive(settings, settings.archive)
    if not settings.archive.startswith("/"):
        msg = "only an archive in a folder can be copied: unset LOCKFLIGHT_ARCHIVE_COPY"
        raise ValueError(msg)
    copy = _open_archive(settings, settings.archive_copy)
    return CopiedArchive(Path(settings.archive), copy, _retention(settings).archive)


def _open_archive(settings: Settings, location: str) -> Archive:
    return open_archive(
        location,
        endpoint=settings.archive_endpoint,
        region=settings.archive_region,
        credentials=settings.archive_credentials,
        lock=settings.archive_lock,
        workload_identity=settings.archive_workload_identity,
    )


def _old_backups(settings: Settings, archive: Archive | None) -> OldBackups | None:
    if not settings.backup_days or not isinstance(archive, FolderArchive):
        return None
    return OldBackups(timedelta(days=settings.backup_days), archive.delete)


def _meter(settings: Settings, client: KubeClient) -> PodMeter:
    folder = Path(settings.archive) if settings.archive.startswith("/") else None
    return PodMeter(client, settings.root_namespace, folder)


def _capacity(settings: Settings) -> Capacity:
    return Capacity(
        operator_memory=settings.memory_limit,
        web_memory=settings.web_memory_limit,
        etcd=settings.etcd_bytes,
        has_backups=bool(settings.archive),
        build_days=settings.build_days,
        release_days=settings.release_days,
        object_days=settings.object_days if settings.archive else 0,
        record_days=settings.archive_cluster_days if settings.archive else 0,
    )


def _retention(settings: Settings) -> Retention:
    return Retention(timedelta(days=settings.archive_cluster_days), timedelta(days=settings.archive_days))


def _engine(settings: Settings) -> str:
    """The name of the Helm engine; empty if the helm program is used."""
    return "helm-engine" if settings.helm_engine == "engine" and find_engine("helm-engine") else ""


def _helm(
    settings: Settings,
    clock: Clock,
    leader: LeaseLeader,
    environment: HelmEnvironment,
    client: KubeClient,
    check_target: Callable[[], None] = lambda: None,
) -> HelmCli:
    """Helm for one cluster. ``check_target`` raises NotLeaderError if another operator may deploy there."""

    def check() -> None:
        leader.check()
        check_target()

    return HelmCli(
        settings.helm_binary,
        environment,
        client,
        clock,
        engine=_engine(settings),
        history_max=settings.history_max,
        check_lease=check,
    )


def _checkpoints(settings: Settings, deps: Deps, trail: AuditTrail) -> Task:
    """Return the task that posts checkpoints. Raises ValueError and OSError for an unusable URL or key."""
    url = _checkpoint_url(settings)
    if not url:
        if settings.checkpoint_key_file is not None:
            log.info("no checkpoints are posted, because their Secret has no url; its key only signs backups")
        return _do_nothing
    if settings.checkpoint_key_file is None:
        msg = "checkpoints must be signed: set LOCKFLIGHT_CHECKPOINT_KEY_FILE"
        raise ValueError(msg)
    webhook = SignedWebhook(url, settings.checkpoint_key_file)
    return partial(keep_posting, CheckpointPoster(deps, trail, webhook), timedelta(seconds=settings.checkpoint_seconds))


def _checkpoint_url(settings: Settings) -> str:
    file = settings.checkpoint_url_file
    return files.read_key(file) if file is not None and file.exists() else ""


def _backup_key(settings: Settings, secrets_key: bytes) -> CheckpointKey | None:
    """Return the key that signs backups. Raises ValueError and OSError if that for checkpoints is unusable."""
    if settings.checkpoint_key_file is not None:
        return CheckpointKey(settings.checkpoint_key_file)
    return CheckpointKey.derived_from(secrets_key) if secrets_key else None


def _chart_values(settings: Settings, secrets_key: bytes) -> dict[str, str]:
    """Fingerprints of the values that a new hub has to get again. Of credentials, only that they exist."""
    values: dict[str, object] = {
        DIGEST_KEY: secrets_key.hex(),
        "gitServers": describe_git_servers(settings.git_servers),
        "identities": settings.identities.model_dump(mode="json", exclude_defaults=True),
        "metricsServers": describe_servers(settings.metrics_servers),
        "notifications.hosts": sorted(settings.notification_hosts),
        "registryCredentials.secretName": bool(os.environ.get("HELM_REGISTRY_CONFIG")),
        "registryCredentials.workloadIdentity": sorted(each.host for each in settings.registry_identities),
        "settings.imageMirrors": settings.image_mirrors,
        "trustRoots": sorted(settings.trust_roots),
        "the url in Secret checkpoints.secretName": bool(_checkpoint_url(settings)),
    }
    for name in filter(None, (server.secret_name for server in settings.metrics_servers)):
        # The volume of a missing Secret has only Kubernetes' hidden files.
        values[f"Secret {name} in metricsServers"] = any((settings.metrics_credentials / name).glob("[!.]*"))
    return {name: canonical_digest(value) for name, value in values.items() if value}


def _archiving(settings: Settings, archiver: Archiver | None) -> Task:
    if archiver is None:
        return _do_nothing
    documents = DocumentArchive(archiver.archive, archiver.retention.archive)

    async def archive_everything() -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(keep_archiving(archiver, timedelta(seconds=settings.archive_seconds)))
            tasks.create_task(ChangeCopier(archiver.deps, documents).keep_copying())
            tasks.create_task(DocumentFetcher(archiver.deps, archiver.trail, documents).keep_fetching())

    return archive_everything


def _pruning(settings: Settings, deps: Deps, archiver: Archiver | None) -> Task:
    periods = Periods.in_days(builds=settings.build_days, releases=settings.release_days, finished=settings.object_days)
    if deps.documents is None or periods == Periods():
        return _do_nothing
    return ReleasePruner(deps, deps.documents, periods, settings.history_max, archiver).keep_pruning


def _report_unreadable(deps: Deps, obj: AnyObject, problem: str) -> None:
    deps.events.emit(
        obj, Severity.WARNING, reasons.OBJECT_UNREADABLE, f"this object is ignored because it cannot be read: {problem}"
    )


def _failed(metrics: Metrics, key: Key, problem: Exception, pause: timedelta) -> None:
    log.error(
        "unexpected error while processing an object",
        key=str(key),
        again_in_seconds=round(pause.total_seconds(), 1),
        exc_info=problem,
    )
    metrics.count("reconcile_errors_total", kind=key.kind)


def _exposition(vitals: Vitals, backups: BackupOrders, metrics: PrometheusMetrics) -> bytes:
    vitals.record()
    backups.report()
    return metrics.exposition()
