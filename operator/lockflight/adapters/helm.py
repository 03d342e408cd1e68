"""Implements the Helm port for one cluster: builds Helm 4 commands, and interprets their results.

Each command impersonates the target namespace's "deployer", a user that only exists in RBAC. ``helm_engine.py`` runs
the commands, normally in a long-running Go process (the engine), or else with the helm program.
"""

import asyncio
import json
import re
from collections.abc import Callable, Collection, Coroutine, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any

from lockflight.adapters import post_renderer
from lockflight.adapters.api_client import KubeClient
from lockflight.adapters.chart_downloads import disk
from lockflight.adapters.helm_definitions import Definitions, definitions_in
from lockflight.adapters.helm_engine import Approve, HelmCommands
from lockflight.adapters.helm_messages import (
    failure_message,
    failure_summary,
    kept_message,
    refused_definitions_result,
    refused_result,
    repeated_hooks,
    revision_of,
    unapproved_result,
    with_kept_definitions,
)
from lockflight.adapters.helm_program import Capabilities, HelmEnvironment, discover
from lockflight.adapters.helm_render import HelmRenderer, delete_leftovers, working_folder
from lockflight.adapters.helm_storage import HelmStorage
from lockflight.adapters.process import Finished, finish_despite_cancellation
from lockflight.adapters.target import PodLogs
from lockflight.adapters.tool_revisions import ToolRevisions
from lockflight.policy.history.revisions import changed_revision_message, helm_lock_message
from lockflight.policy.plans.approved_objects import DifferenceFromPlan
from lockflight.policy.plans.cluster_scoped import ClusterKinds
from lockflight.policy.plans.definitions import is_definition
from lockflight.policy.plans.gone_kinds import without_kinds
from lockflight.policy.plans.hooks import hook_events, runs_a_test, with_helm_hooks
from lockflight.policy.plans.model import PROMOTION_LABEL, HelmStatus, Revision, deployer_user
from lockflight.policy.plans.repair import DriftRepair
from lockflight.ports.charts import CacheError, ChartError
from lockflight.ports.errors import PortError, RefusedError
from lockflight.ports.helm import DEFAULT_OPTIONS, ApplyOptions, HelmJob, HelmOutcome, HelmResult, Recorded, Rendered
from lockflight.ports.operator import Clock
from lockflight.ports.tools import Preview, RevisionStep

_CAPABILITIES_FOR = timedelta(minutes=10)
_CAPABILITIES_ARE_FRESH_FOR = timedelta(seconds=2)
"""Many promotions can start at the same time."""
# Helm's own timeouts are shorter, because their messages name what was not ready.
_AFTER_HELMS_TIMEOUT = 15.0
_WAITS_FOR_A_HOOK = 3
"""Helm waits three times for a hook: for its old object to go, for it to end, and for it to be deleted."""
_HOOKS_STOP_WITHIN = timedelta(minutes=5)
_TESTS = re.compile(r"^TEST SUITE:\s+([-.a-z0-9]{1,253})\s*$", re.MULTILINE)
_MAX_TESTS = 8


class HelmCli:
    """Helm for one cluster. It only limits renderings: ``DeploymentSlots`` limits tests and deployments."""

    def __init__(  # noqa: PLR0913
        self,
        binary: str,
        environment: HelmEnvironment,
        client: KubeClient,
        clock: Clock,
        *,
        engine: str,
        history_max: int,
        check_lease: Callable[[], None],
    ) -> None:
        """``engine``: the program of the Helm engine; empty to start the helm program for each action.

        ``history_max``: number of revisions that Helm keeps per release. Raises FileNotFoundError without the helm
        program.

        ``check_lease`` is called right before Helm starts. It raises NotLeaderError if another operator may be leader.
        """
        self._commands = HelmCommands(binary, environment, engine)
        self._environment = environment
        self.client = client
        self._clock = clock
        self._storage = HelmStorage(client)
        self.tool_revisions = ToolRevisions(client, self._storage, history_max)
        self._definitions = Definitions(client)
        self._logs = PodLogs(client)
        self._history_max = history_max
        self.check_lease = check_lease
        self._renderer = HelmRenderer(self._commands, environment.scratch)
        self._running: dict[tuple[str, str], asyncio.Task[Any]] = {}
        self._capabilities: tuple[datetime, Capabilities] | None = None
        delete_leftovers(environment.scratch)
        post_renderer.install_plugin(environment.plugins)

    async def revisions(
        self, namespace: str, application: str | None, *, fresh: bool = True, adopted: Collection[str] = ()
    ) -> tuple[Revision, ...]:
        """The revisions of Helm releases named ``<application>-…`` or in ``adopted``; None: all. Raises PortError."""
        stored = await self._storage.list(namespace, fresh=fresh)
        if application is not None:
            stored = tuple(
                r for r in stored if r.helm_release.startswith(f"{application}-") or r.helm_release in adopted
            )
        return await self._storage.with_earlier_statuses(namespace, stored)

    async def recorded(self, namespace: str, helm_release: str, revision: int) -> Recorded | None:
        """The content of the revision, with one request. Raises PortError."""
        return await self._storage.recorded(namespace, helm_release, revision)

    async def render(self, job: HelmJob, capabilities: Capabilities | None = None) -> Rendered:
        """All objects that would be applied: CRDs, manifests and hooks in ``objects``, and tests in ``hooks``.

        ``capabilities``: those of the cluster, by default of this one.

        Raises RenderError; ChartError if the cached chart was changed; PortError if the cluster does not report its
        capabilities.
        """
        return await self._renderer.render(job, capabilities or await self.capabilities())

    async def cluster_kinds(self, namespace: str) -> ClusterKinds:
        """The cluster-scoped kinds of this cluster. Raises PortError."""
        del namespace
        return (await self.capabilities()).cluster_kinds

    async def capabilities_digest(self, namespace: str) -> str:
        """Changes with what charts see of this cluster. Raises PortError."""
        del namespace
        return (await self.capabilities()).digest

    async def gone_kinds(
        self, namespace: str, kinds: Collection[tuple[str, str]], *, fresh: bool
    ) -> frozenset[tuple[str, str]]:
        """The kinds that this cluster lacks. Raises PortError."""
        del namespace
        if not fresh and not (await self.capabilities()).lacks(kinds):
            return frozenset()
        return (await self._capabilities_within(timedelta())).lacks(kinds)

    async def read_capabilities(self, namespace: str) -> None:
        """Read again what charts see of this cluster, unless that was done a moment ago. Raises PortError."""
        del namespace
        await self._capabilities_within(_CAPABILITIES_ARE_FRESH_FOR)

    async def upgrade(self, job: HelmJob) -> HelmResult:
        """Install or upgrade with exactly these values, and wait until everything is ready."""
        return await self._one_at_a_time(job.namespace, job.helm_release, self._upgrade(job))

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
        """Roll back to ``revision``, keep its labels, and wait until ready."""
        try:
            recorded = await self._storage.recorded(namespace, helm_release, revision) if contents or hooks else None
        except PortError as error:
            return HelmResult(HelmOutcome.FAILED, f"Helm's storage in {namespace}: {error}")
        if contents and (recorded is None or not recorded.has_contents(contents)):
            return HelmResult(HelmOutcome.FAILED, changed_revision_message(namespace, helm_release, revision))
        limits = _Limits.of(timeout, recorded.objects if recorded and hooks else (), "rollback")
        resumption = _Resumption(HelmStatus.PENDING_ROLLBACK, f"Rollback to {revision}")
        argv = [
            "rollback",
            helm_release,
            str(revision),
            *(() if hooks else ("--no-hooks",)),
            *self._applying(timeout),
        ]
        action = self._run_revision_action(
            namespace, helm_release, argv, limits, options=options, resumption=resumption
        )
        return await self._one_at_a_time(namespace, helm_release, action)

    async def uninstall(
        self, namespace: str, helm_release: str, timeout: timedelta, *, options: ApplyOptions = DEFAULT_OPTIONS
    ) -> HelmResult:
        """Uninstall the release and delete its history; succeeds if there is none."""
        action = self._uninstall(namespace, helm_release, timeout, options)
        return await self._one_at_a_time(namespace, helm_release, action)

    async def test(self, namespace: str, helm_release: str, timeout: timedelta) -> HelmResult:
        """Run the tests of the chart; succeeds with ``no_tests`` if there are none."""
        return await self._one_at_a_time(namespace, helm_release, self._test(namespace, helm_release, timeout))

    async def preview(self, job: HelmJob) -> Preview | HelmResult:
        """The approved objects that an upgrade would apply now, or the failure. It needs the engine."""
        return await self._one_at_a_time(job.namespace, job.helm_release, self._preview(job))

    async def run_step(self, step: RevisionStep, command: str, flags: Sequence[str], hooks: int = 0) -> HelmResult:
        """Run a command of the engine for a pending revision, which stays pending. ``hooks``: how many it runs."""
        name, options = step.revision.helm_release, replace(step.options, kept=())
        args = [command, name, str(step.revision.revision), *flags, *_timeout(step.timeout)]
        limits = _Limits(step.timeout, step.timeout * (1 + _WAITS_FOR_A_HOOK * hooks))

        async def run() -> HelmResult:
            return limits.result(await self._run_repeatable(step.namespace, args, limits, options=options))

        return await self._one_at_a_time(step.namespace, name, run())

    async def stop_hooks(self, namespace: str, helm_release: str) -> HelmResult:
        """Delete the hooks and tests that still run, and wait until their pods are gone. It needs the engine."""
        limits = _Limits(_HOOKS_STOP_WITHIN, _HOOKS_STOP_WITHIN)
        return limits.result(await self._run(namespace, ["stop", helm_release], limits))

    async def unlock(self, namespace: str, helm_release: str, revision: int) -> None:
        """Mark a pending revision as failed; no effect if it is not pending. Raises PortError."""
        self.check_lease()
        await self._storage.unlock(namespace, helm_release, revision)

    def cancel(self, namespace: str, helm_release: str) -> None:
        """Cancel a running action of the release; no effect if there is none."""
        task = self._running.get((namespace, helm_release))
        if task is not None and not task.cancelling():
            task.cancel()

    async def wait_until_idle(self) -> None:
        """Return when no action is running."""
        while self._running:
            await asyncio.wait(set(self._running.values()))

    async def close(self) -> None:
        """End the processes of the Helm engine."""
        await self._commands.close()

    async def _one_at_a_time[T](
        self, namespace: str, helm_release: str, action: Coroutine[Any, Any, T]
    ) -> T | HelmResult:
        """Runs one action per release at a time. It can be canceled, and returns when Helm has ended."""
        key = (namespace, helm_release)
        if key in self._running:
            action.close()
            return refused_result(f"another action on {helm_release} is running")
        task = asyncio.create_task(action)
        self._running[key] = task
        try:
            return await task
        except asyncio.CancelledError:
            waiting = asyncio.current_task()
            if waiting is not None and waiting.cancelling():
                raise
            return HelmResult(HelmOutcome.CANCELED, "canceled")
        finally:
            del self._running[key]

    async def _upgrade(self, job: HelmJob) -> HelmResult:
        try:
            async with working_folder(self._environment.scratch, job.chart, job.values) as folder:
                images = {name: new for name, new in job.images.items() if name != new}
                plan = folder / "plan.json"
                with disk(folder.parent):
                    post_renderer.write_plan(plan, images, job.approved, job.namespace, job.revision)
                definitions = await self._apply_definitions(job, folder / "chart.tgz")
                status = HelmStatus.PENDING_INSTALL if job.revision == 1 else HelmStatus.PENDING_UPGRADE
                mode, actions = "--install", ["install", "upgrade"]
                if job.as_rollback and self._commands.has_engine:
                    mode, actions, status = "--as-rollback", ["rollback"], HelmStatus.PENDING_ROLLBACK
                elif job.as_rollback:
                    mode, actions = "--no-hooks", []
                argv = [
                    "upgrade",
                    job.helm_release,
                    str(folder / "chart.tgz"),
                    mode,
                    # Otherwise Helm would reuse the previous revision's values where the new ones are empty.
                    "--reset-values",
                    *("--values", str(folder / "values.json")),
                    *("--post-renderer", post_renderer.PLUGIN, "--post-renderer-args", str(plan)),
                    *(("--skip-crds",) if definitions else ()),
                    *_labels(job.labels),
                    *("--description", job.description),
                    "--disable-openapi-validation",
                    # Notes may contain secret values.
                    "--hide-notes",
                    *self._applying(job.timeout),
                ]
                approval, limits = _Approval(job), _Limits.of(job.timeout, job.approved.planned, *actions)
                result = await self._run_revision_action(
                    job.namespace,
                    job.helm_release,
                    argv,
                    limits,
                    resumption=_Resumption(status, job.description),
                    labels=job.labels,
                    approve=approval.refuse,
                    options=job.options,
                )
                difference = approval.difference or post_renderer.refusal(plan)
                if difference is not None:
                    # The cluster may have other APIs than when the chart was planned.
                    self._capabilities = None
                    result = unapproved_result(difference)
                return with_kept_definitions(result) if definitions and not job.keep_definitions else result
        except CacheError:
            raise
        except ChartError as error:
            return refused_result(str(error))
        except _DefinitionsError as error:
            return refused_definitions_result(str(error))

    async def _preview(self, job: HelmJob) -> Preview | HelmResult:
        approval, limits = _Approval(job), _Limits(job.timeout, job.timeout)
        async with working_folder(self._environment.scratch, job.chart, job.values) as folder:
            plan = folder / "plan.json"
            with disk(folder.parent):
                post_renderer.write_plan(plan, job.images)
            args = [
                *("preview", job.helm_release, str(folder / "chart.tgz")),
                *("--values", str(folder / "values.json")),
                *("--post-renderer", post_renderer.PLUGIN, "--post-renderer-args", str(plan)),
                *("--revision", str(job.revision)),
            ]
            result = await self._run_repeatable(job.namespace, args, limits, approve=approval.refuse)
        if approval.difference is not None:
            self._capabilities = None
            return unapproved_result(approval.difference)
        if result.overflowed:
            return refused_result("the chart reads too many Secrets with lookup: let it name those that it needs")
        return limits.failure(result) if result.code else Preview(approval.objects, json.loads(result.out))

    async def _apply_definitions(self, job: HelmJob, archive: Path) -> bool:
        """Apply the approved objects of the chart's folder crds. Returns whether it has any. Raises PortError."""
        if not any(map(is_definition, job.approved.planned)):
            return False
        objects = await asyncio.to_thread(lambda: definitions_in(archive.read_bytes(), job.approved.planned))
        if objects:
            self.check_lease()
            try:
                await self._definitions.apply(job.namespace, objects, only_missing=job.keep_definitions)
            except RefusedError as error:
                raise _DefinitionsError(str(error)) from error
        return bool(objects)

    async def _uninstall(
        self, namespace: str, helm_release: str, timeout: timedelta, options: ApplyOptions
    ) -> HelmResult:
        # Without --ignore-not-found, which reports success for all errors of reading Helm's storage.
        try:
            latest = await self._storage.latest(namespace, helm_release)
            if latest is None:
                return HelmResult(HelmOutcome.SUCCEEDED)
            limits = _Limits.of(timeout, await self._recorded_objects(namespace, helm_release, latest), "delete")
        except PortError as error:
            return refused_result(f"Helm's storage in {namespace}: {error}")
        argv = ["uninstall", helm_release, "--wait=watcher", *_timeout(timeout)]
        return await self._run_revision_action(namespace, helm_release, argv, limits, options=options)

    async def _test(self, namespace: str, helm_release: str, timeout: timedelta) -> HelmResult:
        try:
            latest = await self._storage.latest(namespace, helm_release)
            objects = await self._recorded_objects(namespace, helm_release, latest)
        except PortError as error:
            return refused_result(f"Helm's storage in {namespace}: {error}")
        args, limits = ["test", helm_release, *_timeout(timeout)], _Limits.of(timeout, objects, "test")
        result = await self._run_repeatable(namespace, args, limits)
        log = await self._logs_of_tests(namespace, result)
        revision, no_tests = 0 if result.code else revision_of(result), not any(map(runs_a_test, objects))
        return replace(limits.result(result), revision=revision, log=log, no_tests=no_tests)

    async def _logs_of_tests(self, namespace: str, result: Finished) -> str:
        """The logs of the pods that Helm names as tests, if they still exist."""
        parts = []
        for name in _TESTS.findall(result.out.decode(errors="replace"))[:_MAX_TESTS]:
            # A test can be a pod or a Job.
            with suppress(PortError):
                parts.append(f"== {name}\n{await self._logs.of_pod_or_job(namespace, name)}")
        return "\n".join(parts)

    async def _run_revision_action(  # noqa: PLR0913
        self,
        namespace: str,
        helm_release: str,
        argv: Sequence[str],
        limits: _Limits,
        *,
        labels: Mapping[str, str] | None = None,
        approve: Approve | None = None,
        options: ApplyOptions,
        resumption: _Resumption | None = None,
    ) -> HelmResult:
        """Run an action that creates revisions, without leaving any of them pending.

        ``labels`` are those of its revision, which distinguish it from revisions that others create at the same
        time. ``resumption`` is used if the caller asks for it, or if hooks would otherwise begin again.
        """
        # Helm refuses to upgrade if somebody created a revision since then; other actions need the latest state.
        listed_version = self._storage.last_listed_version(namespace, helm_release) if argv[0] == "upgrade" else ""
        try:
            before = await self._storage.latest(namespace, helm_release, since=listed_version)
            removed = before if argv[0] == "uninstall" else None
            status = await self._storage.status_before_uninstall(namespace, removed) if removed else None
        except PortError as error:
            return HelmResult(HelmOutcome.FAILED, f"Helm's storage in {namespace}: {error}")
        # An uninstall that was interrupted leaves its revision pending, which must not lock out its repetition.
        continues_uninstall = removed is not None and removed.status is HelmStatus.UNINSTALLING
        if before is not None and before.status.pending and not continues_uninstall:
            # `helm rollback` and `helm uninstall` do not check for other running processes.
            return HelmResult(HelmOutcome.FAILED, helm_lock_message(before, namespace))
        # The storage has just been listed, so the engine can ask for a state that is at least as new.
        if argv[0] == "upgrade":
            listed_version = self._storage.last_listed_version(namespace, helm_release)
        own = _OwnRevision(argv[0], before.revision if before else 0, (labels or {}).get(PROMOTION_LABEL, ""), status)

        async def attempt(unfinished: int, *, separate_process: bool = False) -> Finished:
            """``unfinished``: the revision that an earlier attempt has left; 0 if none."""
            nonlocal own
            run = partial(self._run, namespace, limits=limits, separate_process=separate_process)
            # Resuming keeps a running hook from starting twice. Without such a need, the action simply runs again.
            if not unfinished or resumption is None or not (options.resumes or limits.has_hooks):
                own = replace(own, before=max(own.before, unfinished))
                seen = "" if separate_process else listed_version
                return await run(argv, listed_version=seen, approve=approve, options=options)
            own = replace(own, before=unfinished - 1)
            self.check_lease()
            await self._storage.set_status(namespace, helm_release, unfinished, resumption.status)
            args = ["resume", helm_release, str(unfinished), "--description", resumption.description]
            # The caller has compared the revision of a rollback with the one that it returns to.
            checks = approve or (lambda _: None)
            return await run([*args, *_timeout(limits.each_wait)], approve=checks, options=replace(options, kept=()))

        try:
            result = await attempt(options.resumes)
            if result.interrupted:
                # Another action may be the cause, so this one goes on in a process of its own.
                unfinished = await self._fail_pending_revision(namespace, helm_release, own)
                result = await attempt(unfinished, separate_process=True)
        except asyncio.CancelledError:
            # A revision that stayed pending would lock the Helm release for every later action.
            await finish_despite_cancellation(self._fail_pending_revision(namespace, helm_release, own))
            raise
        if result.code == 0:
            revision = revision_of(result)
            # Helm's output does not name the revision, so it is looked up in the storage.
            if not revision and argv[0] != "uninstall":
                revision = await self._fail_pending_revision(namespace, helm_release, own)
            return replace(limits.result(result), message=kept_message(result), revision=revision)
        revision = await self._fail_pending_revision(namespace, helm_release, own)
        return replace(limits.result(result), revision=revision)

    async def _recorded_objects(
        self, namespace: str, helm_release: str, revision: Revision | None
    ) -> Sequence[Mapping[str, Any]]:
        """Return the objects of the revision; none if Helm cannot read it either. Raises PortError."""
        recorded = await self._storage.recorded(namespace, helm_release, revision.revision) if revision else None
        return recorded.objects if recorded else ()

    async def _fail_pending_revision(self, namespace: str, helm_release: str, own: _OwnRevision) -> int:
        """The revision created by our own action. Marked as failed if it was left pending.

        This happens when ``rollback`` or ``uninstall`` receive a signal, when a pre-rollback hook fails, and when Helm
        is killed. Returns 0 if there is no such revision, or if the storage cannot be read.
        """
        try:
            latest = await self._storage.latest(namespace, helm_release)
            if latest is None or not own.matches(latest):
                return 0
            if latest.status.pending:
                # Without the Lease, the revision may belong to the next leader.
                self.check_lease()
                if own.action == "uninstall":
                    await self._storage.end_uninstall(namespace, latest, own.status_before)
                else:
                    await self._storage.unlock(namespace, helm_release, latest.revision)
        except PortError:
            # The next read of the storage will find it pending and unlock it.
            return 0
        return latest.revision

    async def _run_repeatable(self, namespace: str, argv: Sequence[str], limits: _Limits, **how: Any) -> Finished:
        """Like ``_run``. A command that is interrupted together with others runs again in a process of its own."""
        result = await self._run(namespace, argv, limits, **how)
        return await self._run(namespace, argv, limits, separate_process=True, **how) if result.interrupted else result

    async def _run(  # noqa: PLR0913
        self,
        namespace: str,
        argv: Sequence[str],
        limits: _Limits,
        *,
        separate_process: bool = False,
        listed_version: str = "",
        approve: Approve | None = None,
        options: ApplyOptions = DEFAULT_OPTIONS,
    ) -> Finished:
        args = [
            *argv,
            *("--namespace", namespace),
            *("--kube-as-user", deployer_user(namespace)),
            *("--qps", "50", "--burst-limit", "100"),
        ]
        seconds = limits.whole.total_seconds() + _AFTER_HELMS_TIMEOUT
        try:
            return await self._commands.act(
                args,
                seconds=seconds,
                before=self.check_lease,
                separate_process=separate_process,
                listed_version=listed_version,
                approve=approve,
                engine_args=_engine_args(options, self._capabilities[1].digest if self._capabilities else ""),
            )
        finally:
            _, helm_release, *_ = argv
            self._storage.note_change(namespace, helm_release)

    def _applying(self, timeout: timedelta) -> Sequence[str]:
        return (
            "--server-side=true",
            # Apply exactly what was approved, even if others have changed fields in the meantime.
            "--force-conflicts",
            *("--history-max", str(self._history_max)),
            "--wait=watcher",
            "--wait-for-jobs",
            *_timeout(timeout),
        )

    async def capabilities(self) -> Capabilities:
        """The capabilities of this cluster for rendering charts, cached for ten minutes. Raises PortError."""
        return await self._capabilities_within(_CAPABILITIES_FOR)

    async def _capabilities_within(self, max_age: timedelta) -> Capabilities:
        now = self._clock.now()
        if self._capabilities is None or now - self._capabilities[0] >= max_age:
            self._capabilities = (now, await discover(self.client))
        return self._capabilities[1]


class _DefinitionsError(Exception):
    """The API server refused an object of the chart's folder crds."""


@dataclass(frozen=True, slots=True)
class _Limits:
    """How long an action may take."""

    each_wait: timedelta
    """Helm gives each of its waits the whole timeout."""
    whole: timedelta
    """All waits together. An action that takes longer hangs, and is stopped."""

    @classmethod
    def of(cls, timeout: timedelta, objects: Sequence[Mapping[str, Any]], *actions: str) -> _Limits:
        """For the rollout, and for the hooks among ``objects`` that run with one of ``actions``."""
        runs = sum(action in event for obj in objects for event in hook_events(obj) for action in actions)
        return cls(timeout, timeout * (1 + _WAITS_FOR_A_HOOK * runs))

    @property
    def has_hooks(self) -> bool:
        return self.whole > self.each_wait

    def result(self, result: Finished) -> HelmResult:
        """The result of an action that has ended."""
        outcome = self.failure(result) if result.code else HelmResult(HelmOutcome.SUCCEEDED)
        return replace(outcome, repeated_hooks=repeated_hooks(result))

    def failure(self, result: Finished) -> HelmResult:
        """The result of an action that has failed."""
        limit = self.whole if result.timed_out else self.each_wait
        return HelmResult(HelmOutcome.FAILED, failure_message(result, limit), summary=failure_summary(result, limit))


@dataclass(frozen=True, slots=True)
class _Resumption:
    """What the engine needs to finish a revision that is marked as failed."""

    status: HelmStatus
    description: str


@dataclass(slots=True)
class _Approval:
    """Compares what the Helm engine is about to apply with what was approved."""

    job: HelmJob
    difference: DifferenceFromPlan | None = None
    objects: Sequence[Mapping[str, Any]] = ()

    def refuse(self, objects: Sequence[Mapping[str, Any]]) -> str | None:
        """How the objects differ from the approved ones; None if they may be applied."""
        objects = without_kinds(objects, self.job.options.left_out)
        self.objects = with_helm_hooks(objects) if self.job.by_tool else objects
        self.difference = self.job.approved.find_difference(self.objects, self.job.namespace, self.job.revision)
        return str(self.difference) if self.difference else None


@dataclass(frozen=True, slots=True)
class _OwnRevision:
    """Distinguishes the revision of one action from others."""

    action: str
    before: int
    """The latest revision when the action started."""
    promotion: str
    """The promotion in its labels. Empty: the same as in the revision it rolls back to."""
    status_before: HelmStatus | None
    """For an uninstall, which overwrites it."""

    def matches(self, revision: Revision) -> bool:
        if self.action == "uninstall":
            return revision.revision == self.before
        return revision.revision == self.before + 1 and self.promotion in ("", revision.promotion_uid)


def _engine_args(options: ApplyOptions, apis: str) -> Sequence[str]:
    """``apis`` is a digest: when it changes, the engine reads the cluster's APIs again."""
    ignore = ("--ignore-unknown-fields",) if options.ignore_unknown_fields else ()
    deletions = (f"--may-delete={name}" for name in options.may_delete)
    kept = (f"--keep={json.dumps(each.for_engine)}" for each in options.kept)
    unawaited = (f"--no-wait-for={pattern}" for pattern in options.no_wait_for)
    left_out = (f"--leave-out={kind}.{group}" for group, kind in sorted(options.left_out))
    hooks = (f"--keep-hook={name}" for name in options.hooks_with_data)
    return (f"--apis={apis}", *ignore, *deletions, *kept, *hooks, *left_out, *unawaited, *_repair_args(options.repair))


def _repair_args(repair: DriftRepair | None) -> Sequence[str]:
    if repair is None:
        return ()
    spared = (f"--spare={json.dumps(each.for_engine)}" for each in repair.spared)
    return ("--repair", *(f"--only={name}" for name in repair.objects), *spared)


def _labels(labels: Mapping[str, str]) -> Sequence[str]:
    return ("--labels", ",".join(f"{key}={value}" for key, value in labels.items())) if labels else ()


def _timeout(timeout: timedelta) -> Sequence[str]:
    return ("--timeout", f"{max(1, int(timeout.total_seconds()))}s")
