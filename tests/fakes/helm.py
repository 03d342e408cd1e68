"""Helm in memory, with revisions, labels , history , and locks by pending revisions."""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Any, Literal

from lockflight.memory.places import mostly_waiting
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.history.revisions import changed_revision_message, helm_lock_message
from lockflight.policy.plans import model as plan
from lockflight.policy.plans.cluster_scoped import ClusterKinds
from lockflight.policy.plans.gone_kinds import without_kinds
from lockflight.policy.plans.images import with_images
from lockflight.policy.plans.model import HelmStatus, Ref, Revision
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.ports.charts import CacheError, PulledChart
from lockflight.ports.errors import ConflictError, GoneError
from lockflight.ports.helm import (
    DEFAULT_OPTIONS,
    ApplyOptions,
    HelmJob,
    HelmOutcome,
    HelmResult,
    Recorded,
    Rendered,
    RenderError,
)
from lockflight.ports.tools import NewRevision

_Key = tuple[str, str]
Step = Literal["hook", "apply", "wait"]
"""Where an action fails: in a hook before it, at a request that the API server refuses, or waiting for the objects."""
_IMAGE = "registry.example/app@sha256:" + "a" * 64


@dataclass(frozen=True, slots=True)
class StoredRevision:
    """A revision with the job that created it."""

    revision: Revision
    chart_digest: str = ""
    values: Mapping[str, Any] | None = None
    job: HelmJob | None = None
    is_stranded: bool = False
    """A rollback that could not be applied has superseded it, but its objects are still the live ones."""

    @property
    def is_live(self) -> bool:
        return self.is_stranded or self.revision.status is HelmStatus.DEPLOYED


def rendering(job: HelmJob) -> Rendered:
    """Render a Deployment with the image, replicas, and envFrom from the values, and the digest of the chart."""
    metadata = {"name": job.helm_release, "annotations": {"chart": job.chart.digest}}
    container = {"name": "app", "image": job.values.get("image", _IMAGE)}
    if "envFrom" in job.values:
        container["envFrom"] = job.values["envFrom"]
    spec = {"replicas": job.values.get("replicaCount", 1), "template": {"spec": {"containers": [container]}}}
    return Rendered(({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec},))


class FakeHelm:
    """Actions succeed immediately unless a test calls ``fail``, ``hang``, or ``fail_test``."""

    def __init__(self, render: Callable[[HelmJob], Rendered] = rendering) -> None:
        self._render = render
        self._kept: dict[_Key, list[StoredRevision]] = defaultdict(list)
        self._failures: dict[str, tuple[str, Step]] = {}
        self._hanging: dict[str, asyncio.Event] = {}
        self._failing_tests: dict[str, str] = {}
        self.without_tests: set[str] = set()
        """The Helm releases whose charts have no tests."""
        self.test_log = "All of its kind write these two lines."
        self._running: dict[_Key, asyncio.Event] = {}
        self.reach: Callable[[str], None] = lambda _: None
        """Raises UnreachableError if the cluster of a namespace does not answer."""
        self.now: Callable[[], datetime] | None = None
        """Without it, new revisions do not say when they were made."""
        self.render_error: str | None = None
        """The error with which charts fail to render."""
        self.disk_full: CacheError | None = None
        """The error if there is no disk space to render a chart."""
        self.disk_full_for_upgrades: CacheError | None = None
        """The error if there is no disk space to begin an upgrade."""
        self.mutate: Callable[[Mapping[str, Any]], Mapping[str, Any]] = lambda obj: obj
        """The effect of a foreign admission controller on objects that Helm applies."""
        self.on_rollback: Callable[[], None] = lambda: None
        """An additional effect of a rollback, such as undoing ``mutate``."""
        self.on_test: Callable[[], object] = lambda: None
        """Called while the tests run."""
        self.capabilities = "v1.37"
        """The version and APIs of the cluster."""
        self._known_capabilities = ""
        self.options: list[ApplyOptions] = []
        """Those of each upgrade and rollback."""
        """They are cached, as by the real one."""
        self.gone: set[tuple[str, str]] = set()
        """Group and kind of the CRDs that were deleted."""
        self.reads = 0
        """The number of listings of Helm's storage."""
        self.looked_up: list[tuple[str, str, int]] = []
        """All revisions whose contents were read."""
        self.chart_versions: dict[str, str] = {}
        """By digest, for charts whose version is not 1.0.0."""
        self.calls: list[tuple[str, str]] = []
        """Action and Helm release of every call that changes or tests something."""

    def fail(self, helm_release: str, message: str = "UPGRADE FAILED: resource not ready", at: Step = "apply") -> None:
        """Let the next action on that release fail, and leave the history as Helm does after that step."""
        self._failures[helm_release] = message, at

    def hang(self, helm_release: str) -> asyncio.Event:
        """Let the next action on that release run until it is canceled or the returned event is set."""
        return self.hang_until(helm_release, asyncio.Event())

    def hang_until(self, helm_release: str, event: asyncio.Event) -> asyncio.Event:
        """Let the next action on that release run until it is canceled or ``event`` is set."""
        self._hanging[helm_release] = event
        return event

    def fail_test(self, helm_release: str, message: str = "pod failed") -> None:
        """Let the tests of that release fail from now on."""
        self._failing_tests[helm_release] = message

    def pass_test(self, helm_release: str) -> None:
        """Let the tests of that release pass again."""
        self._failing_tests.pop(helm_release, None)

    def put(self, namespace: str, revision: Revision) -> None:
        """Add a revision to the history, such as one that a killed process left pending."""
        self._kept[namespace, revision.helm_release].append(StoredRevision(revision))

    def _dated(self, stored: StoredRevision) -> StoredRevision:
        return replace(stored, revision=replace(stored.revision, created_at=self.now())) if self.now else stored

    def keep_only(self, count: int) -> None:
        """Drop the older revisions of all releases, as --history-max does."""
        for history in self._kept.values():
            del history[:-count]

    def install_by_hand(
        self, namespace: str, helm_release: str, chart: PulledChart, values: Mapping[str, Any], at: datetime
    ) -> None:
        """Run ``helm upgrade --install`` without Lockflight's labels."""
        history, job = self._kept[namespace, helm_release], HelmJob(namespace, helm_release, chart, values, timedelta())
        _supersede(history, is_upgrade=True)
        # The time is that of a Secret, which the API server states in whole seconds.
        revision = Revision(helm_release, _next(history), HelmStatus.DEPLOYED, created_at=at.replace(microsecond=0))
        history.append(StoredRevision(revision, chart.digest, values, job))

    async def begin_revision(self, namespace: str, new: NewRevision) -> None:
        """Of the port Tools, as an adoption uses it: the new revision has to have what runs."""
        history = self._kept[namespace, new.helm_release]
        assert (new.values, tuple(new.objects)) == (history[-1].values, self._applied(history[-1].job))
        if new.revision != _next(history):
            msg = f"revision {new.revision} exists"
            raise ConflictError(msg)
        names = (plan.RELEASE_DIGEST_LABEL, plan.PLAN_LABEL, plan.PROMOTION_LABEL, plan.VERSION_LABEL)
        revision = Revision(new.helm_release, new.revision, new.status, *(new.labels[name] for name in names))
        history.append(self._dated(replace(history[-1], revision=revision)))

    async def end_revision(self, namespace: str, helm_release: str, revision: int, *, deployed: bool) -> None:
        history = self._kept[namespace, helm_release]
        assert deployed
        assert history[-1].revision.revision == revision
        history[:-1] = [_with(each, HelmStatus.SUPERSEDED) if each.is_live else each for each in history[:-1]]

    def upgrade_by_hand(
        self, namespace: str, helm_release: str, status: HelmStatus = HelmStatus.DEPLOYED, **values: Any
    ) -> int:
        """Run ``helm upgrade`` by hand, which copies the labels of the last revision. Returns the new revision."""
        history = self._kept[namespace, helm_release]
        last = history[-1]
        if status is HelmStatus.DEPLOYED:
            _supersede(history, is_upgrade=True)
        number = last.revision.revision + 1
        job = replace(last.job, values={**last.job.values, **values}) if last.job is not None else None
        made = replace(last.revision, revision=number, status=status, earlier_status=None)
        history.append(self._dated(StoredRevision(made, last.chart_digest, job and job.values, job)))
        return number

    def restore_backup(self, namespace: str, helm_release: str, revision: int) -> None:
        """Restore a backup from when ``revision`` was the newest."""
        history = self._kept[namespace, helm_release]
        del history[revision:]
        history[-1] = _with(history[-1], HelmStatus.DEPLOYED)

    def forge(self, namespace: str, helm_release: str, revision: int, **values: Any) -> None:
        """Change the stored content of a revision."""
        history = self._kept[namespace, helm_release]
        index = next(i for i, kept in enumerate(history) if kept.revision.revision == revision)
        history[index] = replace(history[index], values={**(history[index].values or {}), **values})

    def mark(self, namespace: str, helm_release: str, status: HelmStatus) -> None:
        """Set the status of the newest revision, as a killed process may leave it."""
        history = self._kept[namespace, helm_release]
        history[-1] = _with(history[-1], status)

    def stop_removal_as_released(self, namespace: str, helm_release: str) -> None:
        """Leave the newest revision as released versions did after a failed ``pre-delete`` hook."""
        history = self._kept[namespace, helm_release]
        last = _with(history[-1], HelmStatus.FAILED, HelmStatus.DEPLOYED)
        history[-1] = replace(last, is_stranded=history[-1].is_live)

    def hanging(self, helm_release: str) -> bool:
        """Whether an action on that release is running."""
        return any(name == helm_release for _, name in self._running)

    def history(self, namespace: str, helm_release: str) -> tuple[StoredRevision, ...]:
        """The history of a release, oldest first."""
        return tuple(self._kept.get((namespace, helm_release), ()))

    def deployed(self, namespace: str, helm_release: str) -> StoredRevision | None:
        """The revision whose objects are live."""
        return next((kept for kept in self.history(namespace, helm_release) if kept.is_live), None)

    async def revisions(
        self, namespace: str, application: str | None, *, fresh: bool = True, adopted: Collection[str] = ()
    ) -> tuple[Revision, ...]:
        self.reads += 1
        self.reach(namespace)
        return tuple(
            replace(kept.revision, stored=_contents(kept))
            for (where, name), history in self._kept.items()
            for kept in history
            if where == namespace and (application is None or name.startswith(f"{application}-") or name in adopted)
        )

    def live(self, namespace: str) -> Mapping[Ref, Mapping[str, Any]]:
        """The live objects in the namespace: those that are deployed, changed by ``mutate``."""
        kept = [k for (where, _), history in self._kept.items() if where == namespace for k in history]
        jobs = [k.job for k in kept if k.is_live and k.job is not None]
        objects = [obj for job in jobs for obj in without_kinds(self._applied(job), self.gone)]
        return {ref_of(obj, namespace): self.mutate(obj) for obj in objects}

    async def recorded(self, namespace: str, helm_release: str, revision: int) -> Recorded | None:
        self.looked_up.append((namespace, helm_release, revision))
        self.reach(namespace)
        kept = next((k for k in self.history(namespace, helm_release) if k.revision.revision == revision), None)
        if kept is None or kept.job is None:
            return None
        contents = _contents(kept)
        version = self.chart_versions.get(kept.job.chart.digest, "1.0.0")
        return Recorded("app", version, kept.job.values, self._applied(kept.job), contents, stored=contents)

    def _applied(self, job: HelmJob) -> tuple[Mapping[str, Any], ...]:
        return without_kinds(with_images(self._render(job).objects, job.images), job.options.left_out)

    async def render(self, job: HelmJob) -> Rendered:
        if self.disk_full is not None:
            raise self.disk_full
        if self.render_error is not None:
            raise RenderError(self.render_error)
        return self._render(job)

    async def cluster_kinds(self, namespace: str) -> ClusterKinds:
        del namespace
        return {}

    async def capabilities_digest(self, namespace: str) -> str:
        del namespace
        self._known_capabilities = self._known_capabilities or self.capabilities
        return self._known_capabilities

    async def gone_kinds(
        self, namespace: str, kinds: Collection[tuple[str, str]], *, fresh: bool
    ) -> frozenset[tuple[str, str]]:
        self.reach(namespace)
        return frozenset(self.gone.intersection(kinds))

    async def read_capabilities(self, namespace: str) -> None:
        self.reach(namespace)
        self._known_capabilities = self.capabilities

    async def upgrade(self, job: HelmJob) -> HelmResult:
        if self.disk_full_for_upgrades is not None:
            raise self.disk_full_for_upgrades
        # A chart that uses ``lookup`` renders differently than it was planned.
        difference = job.approved.find_difference(self._applied(job), job.namespace, job.revision)
        if difference is not None:
            return HelmResult(
                HelmOutcome.FAILED, str(difference), summary="it is not what was approved", difference=difference
            )
        self.calls.append(("upgrade", job.helm_release))
        self.options.append(job.options)
        history = self._kept[job.namespace, job.helm_release]
        status = HelmStatus.PENDING_UPGRADE if history else HelmStatus.PENDING_INSTALL
        revision = Revision(
            helm_release=job.helm_release,
            revision=_next(history),
            status=status,
            release_digest=job.labels.get(plan.RELEASE_DIGEST_LABEL, ""),
            plan=job.labels.get(plan.PLAN_LABEL, ""),
            promotion_uid=job.labels.get(plan.PROMOTION_LABEL, ""),
            version=job.labels.get(plan.VERSION_LABEL, ""),
        )
        return await self._add_revision(
            job.namespace, StoredRevision(revision, job.chart.digest, job.values, job), job.options.resumes
        )

    async def rollback(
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
        known = next((k for k in self.history(namespace, helm_release) if k.revision.revision == revision), None)
        if contents and (known is None or _contents(known) != contents):
            return HelmResult(HelmOutcome.FAILED, changed_revision_message(namespace, helm_release, revision))
        self.calls.append(("rollback" if hooks else "rollback without hooks", helm_release))
        self.options.append(options)
        self.on_rollback()
        history = self._kept[namespace, helm_release]
        target = next((k for k in history if k.revision.revision == revision), None)
        if target is None:
            return HelmResult(HelmOutcome.FAILED, f"release has no {revision} version")
        if (job := target.job) is not None and self.gone:
            job = replace(job, options=replace(job.options, left_out=job.options.left_out | options.left_out))
            target = replace(target, job=job)
            if without_kinds(self._applied(job), self.gone) != self._applied(job):
                self.fail(helm_release, "no matches for kind", at="hook")
        again = replace(
            target.revision, revision=_next(history), status=HelmStatus.PENDING_ROLLBACK, earlier_status=None
        )
        return await self._add_revision(namespace, replace(target, revision=again, is_stranded=False), options.resumes)

    async def uninstall(
        self, namespace: str, helm_release: str, timeout: timedelta, *, options: ApplyOptions = DEFAULT_OPTIONS
    ) -> HelmResult:
        self.reach(namespace)
        self.calls.append(("uninstall", helm_release))
        message, step = self._failures.pop(helm_release, ("", None))
        history = self._kept.get((namespace, helm_release))
        if step == "apply" and history:
            # Helm leaves it uninstalling, and the adapter marks that as failed.
            last = _with(history[-1], HelmStatus.FAILED, HelmStatus.UNINSTALLING)
            history[-1] = replace(last, is_stranded=history[-1].is_live)
        elif step != "hook":
            self._kept.pop((namespace, helm_release), None)
        return HelmResult(HelmOutcome.FAILED if step else HelmOutcome.SUCCEEDED, message)

    async def test(self, namespace: str, helm_release: str, timeout: timedelta) -> HelmResult:
        self.calls.append(("test", helm_release))
        self.on_test()
        if not self.history(namespace, helm_release):
            return HelmResult(HelmOutcome.FAILED, "release: not found")
        if await self._cancelled(namespace, helm_release):
            return HelmResult(HelmOutcome.CANCELED, "canceled")
        if helm_release in self.without_tests:
            return HelmResult(HelmOutcome.SUCCEEDED, no_tests=True)
        message = self._failing_tests.get(helm_release)
        outcome = HelmOutcome.SUCCEEDED if message is None else HelmOutcome.FAILED
        return HelmResult(outcome, message or "", log=self.test_log)

    async def unlock(self, namespace: str, helm_release: str, revision: int) -> None:
        history = self._kept.get((namespace, helm_release), [])
        for index, kept in enumerate(history):
            if kept.revision.revision == revision:
                if kept.revision.status.pending:
                    was_removing = kept.revision.status is HelmStatus.UNINSTALLING
                    history[index] = _with(kept, HelmStatus.FAILED, HelmStatus.UNINSTALLING if was_removing else None)
                return
        msg = f'secrets "sh.helm.release.v1.{helm_release}.v{revision}" not found'
        raise GoneError(msg)

    def cancel(self, namespace: str, helm_release: str) -> None:
        running = self._running.get((namespace, helm_release))
        if running is not None:
            running.set()

    async def _add_revision(self, namespace: str, made: StoredRevision, resumes: int = 0) -> HelmResult:
        name = made.revision.helm_release
        history = self._kept[namespace, name]
        if history and history[-1].revision.status.pending:
            return HelmResult(HelmOutcome.FAILED, helm_lock_message(history[-1].revision, namespace))
        self.reach(namespace)
        if resumes:
            assert (history[-1].revision.revision, history[-1].revision.status) == (resumes, HelmStatus.FAILED)
            made = _with(history.pop(), made.revision.status)
        history.append(made := self._dated(made))
        index = len(history) - 1
        if await self._cancelled(namespace, name):
            history[index] = _with(made, HelmStatus.FAILED)
            return HelmResult(HelmOutcome.CANCELED, "canceled")
        # If the cluster was lost meanwhile, the revision stays pending.
        self.reach(namespace)
        is_rollback = made.revision.status is HelmStatus.PENDING_ROLLBACK
        if name in self._failures:
            message, step = self._failures.pop(name)
            history[index] = _with(made, HelmStatus.FAILED)
            if is_rollback and step == "apply":
                history[index - 1] = replace(_superseded(history[index - 1]), is_stranded=history[index - 1].is_live)
            return HelmResult(HelmOutcome.FAILED, message, made.revision.revision)
        earlier = history[:index]
        _supersede(earlier, is_upgrade=not is_rollback)
        history[: index + 1] = [*earlier, _with(made, HelmStatus.DEPLOYED)]
        return HelmResult(HelmOutcome.SUCCEEDED, revision=made.revision.revision)

    async def _cancelled(self, namespace: str, name: str) -> bool:
        """Wait if a test called ``hang``. Returns whether the action was canceled."""
        go_on = self._hanging.pop(name, None)
        if go_on is None:
            return False
        cancel = self._running[namespace, name] = asyncio.Event()
        waits = [asyncio.ensure_future(go_on.wait()), asyncio.ensure_future(cancel.wait())]
        try:
            with mostly_waiting():
                await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for wait in waits:
                wait.cancel()
            del self._running[namespace, name]
        return cancel.is_set()


def _contents(kept: StoredRevision) -> str:
    """The digest of a stored revision."""
    return canonical_digest([kept.revision.revision, kept.chart_digest, kept.values])


def _next(history: list[StoredRevision]) -> int:
    return history[-1].revision.revision + 1 if history else 1


def _supersede(history: list[StoredRevision], *, is_upgrade: bool) -> None:
    """A new revision takes over. If none is deployed, an upgrade supersedes the last one, whatever became of it."""
    deployed = [index for index, kept in enumerate(history) if kept.revision.status is HelmStatus.DEPLOYED]
    for index in deployed or ([-1] if is_upgrade and history else []):
        history[index] = _superseded(history[index])
    for index, kept in enumerate(history):
        # Of what is older than the deployed revision, the adapter only reads the failed ones.
        earlier = kept.revision.earlier_status if kept.revision.status is HelmStatus.FAILED else None
        history[index] = replace(_with(kept, kept.revision.status, earlier), is_stranded=False)


def _superseded(kept: StoredRevision) -> StoredRevision:
    has_failed = kept.revision.status is HelmStatus.FAILED
    return _with(
        kept, HelmStatus.SUPERSEDED, kept.revision.earlier_status or (HelmStatus.FAILED if has_failed else None)
    )


def _with(kept: StoredRevision, status: HelmStatus, earlier: HelmStatus | None = None) -> StoredRevision:
    return replace(kept, revision=replace(kept.revision, status=status, earlier_status=earlier))
