"""Defines ``Run``, the state of a promotion that this process executes, which all stages of the execution share.

A Run writes the promotion's status, fences, and masks secrets in messages. The functions after it watch the pods during
a Helm action, so that ``status.waitsFor`` can say why they do not start.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Any, Final

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.cluster import Cluster
from lockflight.api.common import shortened
from lockflight.api.deployer import ToolStatus, tool_in
from lockflight.api.environment_rules import HelmRules
from lockflight.api.promotion import ComponentStatus, Phase, Promotion, PromotionStatus
from lockflight.api.release import Release
from lockflight.memory.places import current_work
from lockflight.policy.audit.due_entries import applied_entry, prepared_entry
from lockflight.policy.common.request import Request
from lockflight.policy.history.helm import HelmHistory, target_history
from lockflight.policy.history.starting_point import has_withheld_secrets
from lockflight.policy.plans.model import Revision
from lockflight.policy.plans.values.secrecy import hide_secrets, secrets_among
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, GateInput, PartialInput, with_observed
from lockflight.policy.promotions.progress import authorized_step
from lockflight.policy.supply_chain.reviews.judgment import joined_entries
from lockflight.policy.targets.clusters.outage import outage_of
from lockflight.policy.targets.health.pod_problems import PodProblem
from lockflight.policy.targets.health.start_problems import STARTING, describe_causes, last_word
from lockflight.ports.deployer import Rollback
from lockflight.ports.errors import ConflictError, NotLeaderError, PortError, UnreachableError
from lockflight.ports.helm import ApplyOptions, HelmOutcome, HelmResult
from lockflight.ports.operator import Severity
from lockflight.workflow.audit import trail
from lockflight.workflow.gates.gatherer import Gathered
from lockflight.workflow.plans.rendering import redact
from lockflight.workflow.rules.chart_values import seal_metrics_servers, seal_trust_roots
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.state import RunningPromotion
from lockflight.workflow.runtime.status import fresh_promotion, write_status
from lockflight.workflow.targets.claims import own_revisions
from lockflight.workflow.targets.deployers.failure_log import ContainerLog, read_failure_log
from lockflight.workflow.targets.deployers.pin import Component
from lockflight.workflow.targets.deployers.start_problems import (
    Awaited,
    may_have_secrets,
    read_start_problems,
    safe_summary,
)
from lockflight.workflow.targets.drift.live_objects import read_revisions, recorded_revisions

_MAX_REVISIONS: Final = 32


@dataclass(frozen=True, slots=True)
class Failure:
    """Why an execution failed or was aborted."""

    message: str
    aborted: bool = False
    summary: str | None = None
    """A version for notifications, without the values that ``message`` may quote."""


def announce_phase(deps: Deps, promotion: Promotion, phase: Phase, message: str) -> None:
    """Report a new phase as event and metric. Every end but a success is a warning."""
    unsuccessful = phase.final and phase is not Phase.SUCCEEDED
    deps.events.emit(promotion, Severity.WARNING if unsuccessful else Severity.NORMAL, phase.value, message)
    deps.metrics.count(
        "promotion_transitions_total",
        stack=promotion.metadata.namespace,
        environment=promotion.spec.environment_ref.name,
        phase=phase.value,
    )


def stopped_before(part: str, revoked: str) -> Failure:
    """The failure of an execution whose permission was revoked."""
    return Failure(f"before {part}: {revoked}", summary=f"A gate closed before {part}")


@dataclass(slots=True, kw_only=True)
class Run:
    """One execution, with all that is needed to back it out. Objects that were deleted meanwhile are None."""

    deps: Deps
    promotion: Promotion
    status: PromotionStatus
    """The new status; ``promotion`` has the one that was last written."""
    running: RunningPromotion
    namespace: str
    application: str
    timeout: timedelta
    """Timeout of each hook, and of each rollout."""
    revisions: tuple[Revision, ...]
    release: Release | None
    effective: EffectiveEnvironment | None
    change: ChangeRequest | None
    gate_input: PartialInput | None = None
    """What was read when this process began or resumed the execution."""
    log_of_job: ContainerLog | None = None
    """The log of a Job or hook that failed or hung in the last action, whose pods may be gone afterward."""

    @property
    def target_history(self) -> HelmHistory:
        """The history of the target, with the revisions that were read last. Only those of this application."""
        planned = {each.helm_release for each in self.status.components}
        if self.release is None:
            revisions = tuple(each for each in self.revisions if each.helm_release in planned)
        else:
            environment = self.promotion.spec.environment_ref.name
            revisions = own_revisions(self.deps, self.release, environment, self.namespace, self.revisions)
        return target_history(
            with_observed(
                self.gate_input or GateInput(Request.of(self.promotion), None, None, None), revisions=revisions
            )
        )

    async def save(self, status: PromotionStatus) -> None:
        """Write the promotion's status. Concurrent changes by people are no obstacle.

        Raises NotLeaderError if another operator has taken over.
        """
        if status.execution is not None and status.execution.stuck and status.waits_for != self.status.waits_for:
            status = status.with_fields(execution=status.execution.with_fields(stuck=None))
        while True:
            try:
                self.promotion = await write_status(self.deps, self.promotion, status, guarded=True)
                break
            except ConflictError:
                self.promotion = await self._read_again()
        self.status = self.promotion.status

    async def fence(self) -> None:
        """Call before each action. Raises NotLeaderError unless this process has led since it claimed the run."""
        number = await self.deps.fence()
        execution = self.promotion.status.execution
        if execution is None or execution.fencing != number:
            msg = f"{self.deps.leadership.holder} lost and regained leadership since it claimed this execution"
            raise NotLeaderError(msg)

    @property
    def deployer(self) -> str:
        """``waitsFor`` while the deployer works, and nothing more is known."""
        return waits_for_deployer(self.effective, self.namespace, self.status.components)

    @property
    def usual_wait(self) -> str | None:
        """``waitsFor`` while no pod has a problem. The deployer has no part in a verification."""
        return None if self.status.phase is Phase.VERIFYING else self.deployer

    def slot(self, *, unless_aborted: bool = False) -> AbstractAsyncContextManager[None]:
        """Take a deployment slot. Each Helm action needs that, because a waiting promotion gives its slot back."""
        meta, size = self.promotion.metadata, self.deps.large_work.size_in(self.namespace)
        return self.deps.deployment_slots.slot_again(
            meta.uid,
            meta.namespace,
            cluster_of(self.namespace),
            size=size,
            unless=self.running.aborted if unless_aborted else None,
        )

    async def history(self) -> tuple[Revision, ...]:
        """Read the application's revisions from Helm's storage again. Raises PortError."""
        releases = self.deps.store.siblings(self.promotion.metadata.namespace, self.application)
        names = [*(row.helm_release for row in self.status.components), *releases.adopted_helm_releases]
        return await read_revisions(
            self.deps,
            self.promotion.metadata.namespace,
            self.promotion.spec.environment_ref.name,
            self.namespace,
            self.application,
            adopted=names,
            current=self.promotion.with_fields(status=self.status),
        )

    def contents_of(self, helm_release: str, revision: int) -> str:
        """The digest of what Helm stored when Lockflight created the revision; empty if none is recorded."""
        stack, environment = self.promotion.metadata.namespace, self.promotion.spec.environment_ref.name
        ledger = recorded_revisions(self.deps, stack, environment, self.namespace, [helm_release])
        return ledger.contents.get((helm_release, revision), "")

    def component(self, helm_release: str) -> Component:
        """A component in this target, for its deployer."""
        stack, environment = self.promotion.metadata.namespace, self.promotion.spec.environment_ref.name
        names = (each.tool.name for each in self.status.components if each.helm_release == helm_release and each.tool)
        return Component(stack, environment, self.namespace, helm_release, self.revisions, next(names, ""))

    def rollback_to(self, revision: Revision) -> Rollback:
        """The action that applies a revision again, if it is still what Lockflight stored."""
        contents = self.contents_of(revision.helm_release, revision.revision)
        return Rollback(revision, self.timeout, contents, options=apply_options(self.effective))

    def status_with(self, helm_release: str, **fields: Any) -> PromotionStatus:
        """The status with these fields of one component; the very same status if it has them already."""
        rows = tuple(
            row.with_fields(**fields)
            if row.helm_release == helm_release and any(getattr(row, name) != new for name, new in fields.items())
            else row
            for row in self.status.components
        )
        return self.status if rows == self.status.components else self.status.with_fields(components=rows)

    async def record_tool(self, helm_release: str, tool: ToolStatus | None) -> None:
        """Write what is about to be pinned for a component, unless the status has that already."""
        if (status := self.status_with(helm_release, tool=tool)) is self.status:
            return
        if status.waits_for == self.deployer:
            status = status.with_fields(waits_for=waits_for_deployer(self.effective, self.namespace, status.components))
        await self.save(status)

    async def seal_tool(self, helm_release: str, tool: ToolStatus | None) -> None:
        """Like ``record_tool``, but first write an audit record of an artifact that the status does not have yet."""
        known = (each.tool for each in self.status.components if each.helm_release == helm_release)
        if tool is not None and tool not in known:
            entry = prepared_entry(self.promotion, self.namespace, helm_release, tool)
            try:
                await self.deps.audit.seal(self.promotion.metadata.namespace, entry)
            except PortError as error:
                msg = f"nothing is pinned, because the audit trail cannot be written: {error}"
                raise UnreachableError(msg) from error
        await self.record_tool(helm_release, tool)

    async def expect(self, helm_release: str, revision: int) -> None:
        """Write which revision Helm is about to create, to tell it from those that others create meanwhile."""
        for row in self.status.components:
            if row.helm_release == helm_release and revision not in row.numbers:
                await self.save(self.status_with(helm_release, made=(*row.numbers, revision)[-_MAX_REVISIONS:]))

    async def clear_lock(self, revision: Revision) -> None:
        """Mark a revision as failed that an interrupted action of Lockflight left pending."""
        await self.fence()
        await self.deps.helm.unlock(self.namespace, revision.helm_release, revision.revision)
        self.deps.events.emit(
            self.promotion, Severity.WARNING, reasons.HELM_LOCK_CLEARED, lock_cleared_message(self.namespace, revision)
        )

    def note(self, name: str, state: str, *, revision: int, message: str, contents: str | None = None) -> None:
        """Update the status of a component. It is written with the next save."""

        def noted(row: ComponentStatus) -> ComponentStatus:
            revisions = row.made if not revision or revision in row.made else (*row.made, revision)[-_MAX_REVISIONS:]
            return row.with_fields(
                state=state,
                revision=revision or row.revision,
                made=revisions,
                contents=contents if revision else row.contents,
                message=shortened(message),
            )

        rows = tuple(noted(row) if row.name == name else row for row in self.status.components)
        self.status = self.status.with_fields(components=rows)

    def announce(self, phase: Phase, message: str) -> None:
        """Report a new phase as event and metric."""
        announce_phase(self.deps, self.promotion, phase, message)

    def timed(self, action: str, result: HelmResult, seconds: float) -> HelmResult:
        """Record how long a Helm action took. Returns its result without secret values."""
        self.deps.metrics.observe("helm_action_duration_seconds", seconds, action=action, result=result.outcome.value)
        return replace(result, message=self.helm_message(result))

    @property
    def may_quote_secrets(self) -> bool:
        """Whether messages of Helm or about pods may contain secret values."""
        releases = self.deps.store.siblings(self.promotion.metadata.namespace, self.application)
        return may_have_secrets(self.effective) or has_withheld_secrets(self.revisions, releases)

    def helm_message(self, result: HelmResult) -> str:
        """Helm's message; only its summary if the values may be secret, because charts can encode them in any way."""
        if succeeded(result) or not self.may_quote_secrets:
            return self.shown(result.message)
        message = safe_summary(result)
        return f"{self.shown(message)} (Helm's full message may quote values from Secrets and is not shown)"

    def shown(self, message: str) -> str:
        """The message without secret values, for status, events, and logs."""
        specs = (each.spec.dump() for each in (self.release, self.effective) if each is not None)
        return hide_secrets(message, secrets_among((), specs)) if message else ""

    async def _read_again(self) -> Promotion:
        meta = self.promotion.metadata
        current = await fresh_promotion(self.deps, self.promotion)
        own, current_execution = self.promotion.status.execution, current.status.execution
        if (
            own is None
            or current_execution is None
            or (own.holder, own.fencing) != (current_execution.holder, current_execution.fencing)
        ):
            holder = current_execution.holder if current_execution else "nobody"
            msg = f"promotion {meta.namespace}/{meta.name} is executed by {holder}"
            raise NotLeaderError(msg)
        self.deps.store.put(current)
        return current


@dataclass(slots=True)
class CanaryRounds:
    """What one look at the canaries tells the next. If it is lost, the next one only checks more."""

    next_at: datetime
    """No look comes earlier, because the controller needs time to act on a patch."""
    recheck_at: datetime
    """When the gates and the pods are checked again."""
    changed_at: datetime
    """When a canary last moved, or somebody decided about it."""
    held_back: dict[str, str] = field(default_factory=dict)
    """By canary: why it may not be resumed now."""


@dataclass(slots=True, kw_only=True)
class PlannedRun(Run):
    """A Run that also has its plan, so that it can go forward, and not only back out."""

    release: Release
    effective: EffectiveEnvironment
    planned: Planned
    drifted: bool = True
    """Whether somebody may have added fields to the live objects."""
    applied: dict[str, Sequence[Mapping[str, Any]]] = field(default_factory=dict)
    """By component: the objects that Helm applied, to compare them with the cluster."""
    canary_rounds: CanaryRounds | None = None
    """Set while it waits for canaries."""
    revisions_are_old: bool = False
    """Whether it has paused since it read ``revisions``."""
    waited_at_gates: float = field(default_factory=lambda: current_work().waited)
    """How many seconds this work had waited for shared resources when the gates were last evaluated."""

    def shown(self, message: str) -> str:
        """Also remove the secrets of ``valuesFrom`` from the message: Helm and the API server often quote values."""
        written = self.planned.written_secrets if message else ()
        return Run.shown(self, hide_secrets(redact(message, self.planned.secrets), written))


WAITS_FOR_HELM: Final = "Helm"
CANNOT_CONTINUE: Final = "cannot continue yet"
"""How ``waitsFor`` begins while an execution is interrupted. It stays until Helm is seen to work."""
FIRST_CHECK_AFTER: Final = timedelta(seconds=4)
"""When the pods are first checked for problems. Most releases are ready by then, and need no request."""
CHECK_INTERVAL: Final = timedelta(seconds=5)
SLOW_CHECK_INTERVAL: Final = timedelta(seconds=20)
_FREQUENT_CHECKS: Final = 12
_MAX_BEFORE_CAUSES: Final = 1024
"""How much of a message is left to Helm, which may list many objects."""


def waits_for_deployer(
    effective: EffectiveEnvironment | None, namespace: str, components: Sequence[ComponentStatus] = ()
) -> str:
    """The name of the deployer in a target, with the tool's objects as far as they are known."""
    tool = tool_in(effective.spec.deployer if effective is not None else None, cluster_of(namespace))
    if tool is None:
        return WAITS_FOR_HELM
    objects = ", ".join(f"{each.tool.namespace}/{each.tool.name}" for each in components if each.tool)
    return shortened(f"{tool.type.product} ({objects})", 512) if objects else tool.type.product


async def seal_intent(run: Run, gathered: Gathered, removes: Sequence[str]) -> None:
    """Write the audit record of what is about to be done. Raises PortError, and then nothing may be applied."""
    s = gathered.gate_input
    entry = applied_entry(replace(s, request=Request.of(run.promotion)), gathered.rules, removes)
    try:
        await seal_metrics_servers(run.deps)
        await seal_trust_roots(run.deps)
        if s.change is not None:
            # Seal the approvals before the deployment that they permit.
            await trail.seal_change(run.deps, s.objects.bulk_change or s.change)
        for each in (*joined_entries(s), entry):
            await run.deps.audit.seal(run.promotion.metadata.namespace, each)
    except PortError as error:
        message = f"nothing is applied, because the audit trail cannot be written: {error}"
        if not _is_stuck(run):
            run.deps.events.emit(run.promotion, Severity.WARNING, reasons.AUDIT_RECORD_MISSING, message)
        # Whatever the cause is, the promotion waits until it is fixed.
        raise UnreachableError(message) from error
    if run.status.waits_for != run.usual_wait and not _is_stuck(run) and authorized_step(run.status.steps) is None:
        await run.save(run.status.with_fields(waits_for=run.usual_wait))


@dataclass(slots=True)
class _PodWatch:
    awaited: Awaited
    subject: str = ""
    """How ``waitsFor`` begins; empty for the deployer."""
    last_seen: Sequence[PodProblem] = ()


async def with_causes(run: Run, awaited: Awaited, action: Awaitable[HelmResult], subject: str = "") -> HelmResult:
    """Run an action. While it runs, and in its result if it fails, say why new pods do not start.

    Nothing is awaited before the action, so that an abort finds it.
    """
    watch = _PodWatch(replace(awaited, no_wait_for=apply_options(run.effective).no_wait_for), subject)
    async with _watching(run, watch):
        result = await action
    if succeeded(result):
        run.log_of_job = None
        return result
    problems = watch.last_seen
    has_applied = bool(result.revision) or awaited.action == "test"
    if result.outcome is HelmOutcome.FAILED and has_applied:
        with suppress(PortError):
            problems = last_word(watch.last_seen, await read_start_problems(run.deps, watch.awaited))
    if not problems:
        return result
    message = f"{shortened(result.message, _MAX_BEFORE_CAUSES)}; {_causes(run, problems)}"
    summary = "; ".join(filter(None, (result.summary, describe_causes(problems, brief=True))))
    return replace(result, message=message, summary=summary)


def _causes(run: Run, problems: Sequence[PodProblem]) -> str:
    return run.shown(describe_causes(problems, brief=run.may_quote_secrets))


@asynccontextmanager
async def _watching(run: Run, watch: _PodWatch) -> AsyncIterator[None]:
    ended = asyncio.Event()
    watcher = asyncio.create_task(_watch_pods(run, watch, ended))
    try:
        yield
    finally:
        ended.set()
        await watcher


async def _watch_pods(run: Run, watch: _PodWatch, ended: asyncio.Event) -> None:
    """Show in ``waitsFor`` why pods do not start, until the deployer's action has ``ended``.

    The status is only written when the problems change, and at most one warning is emitted. A check that cannot
    read the pods is simply repeated.
    """
    # None means that the status may have some other text, so that the next check replaces it.
    reported: frozenset[tuple[str, str]] | None = None
    checks, has_warned = 0, False
    nearly_over_at = run.deps.clock.now() + run.timeout - 2 * SLOW_CHECK_INTERVAL
    while not await run.deps.sleep_unless(
        ended,
        FIRST_CHECK_AFTER if not checks else CHECK_INTERVAL if checks < _FREQUENT_CHECKS else SLOW_CHECK_INTERVAL,
    ):
        checks += 1
        try:
            # No pod can be read during an outage, and people should see its cause instead.
            if outage := _outage(run):
                if run.status.waits_for != outage:
                    await run.save(run.status.with_fields(waits_for=outage))
                reported = None
                continue
            problems = await read_start_problems(run.deps, watch.awaited)
            tool_subject, tool = _tool_progress(run)
            # The action has ended during the read, so what was found is out of date.
            if ended.is_set():
                break
            watch.last_seen = problems
            # Helm may delete a hook that hangs when its time is up, and the log with it.
            if run.deps.clock.now() >= nearly_over_at:
                await _remember_log_of_job(run, watch.awaited, problems, may_hang=True)
            # What a healthy pod passes through changes its text, but not its kind.
            states = ((each.pod, each.text[:40] if each.kind == STARTING else each.kind) for each in problems)
            now = frozenset(states) or frozenset({("", tool)} if tool else ())
            if now == reported:
                continue
            text = tool or run.usual_wait or ""
            # Helm may also delete a Job that has failed.
            if any(each.kind != STARTING for each in problems):
                await _remember_log_of_job(run, watch.awaited, problems, may_hang=False)
            if problems:
                subject = watch.subject or tool_subject or run.deployer
                text = f"{subject}: {_causes(run, problems)}"
            text = shortened(text, 512)
            await run.save(run.status.with_fields(waits_for=text or None))
        except PortError:
            # Helm's own message is reported in any case.
            continue
        if not has_warned and any(each.kind != STARTING for each in problems):
            run.deps.events.emit(run.promotion, Severity.WARNING, reasons.PODS_NOT_READY, text)
            has_warned = True
        reported = now
    # The next write of the status must not keep a problem that is over.
    if reported:
        run.status = run.status.with_fields(waits_for=run.usual_wait)


async def _remember_log_of_job(run: Run, awaited: Awaited, problems: Sequence[PodProblem], *, may_hang: bool) -> None:
    """Save the log of a Job that has failed or hangs, before Helm deletes it."""
    has_failure = run.log_of_job is not None and run.log_of_job.container.has_failed
    if not has_failure and awaited.action != "test":
        found = await read_failure_log(run.deps, awaited, problems, only_failed_jobs=not may_hang, only_jobs=may_hang)
        run.log_of_job = found or run.log_of_job


def _tool_progress(run: Run) -> tuple[str, str]:
    """What the running action waits for if Argo CD or Flux deploys, without and with the tool's own words."""
    action = run.deps.tool_actions.get(run.running.helm_release or ("", ""))
    return (action.subject, action.waits_for) if action is not None else ("", "")


def _is_stuck(run: Run) -> bool:
    return run.status.execution is not None and bool(run.status.execution.stuck)


def _outage(run: Run) -> str | None:
    """What to show while the cluster does not answer. Helm itself keeps trying for a while."""
    name = cluster_of(run.status.plan.namespace) if run.status.plan else ""
    cluster = run.deps.store.get(Cluster, run.deps.options.root_namespace, name) if name else None
    if cluster is None or outage_of(cluster) is None:
        return None
    return f"{CANNOT_CONTINUE}: cluster {name} is not ready; the deployment continues when it is back"


def apply_options(effective: EffectiveEnvironment | None) -> ApplyOptions:
    """What the environment allows when objects are applied."""
    rules = (effective.spec.helm if effective is not None else None) or HelmRules()
    return ApplyOptions(ignore_unknown_fields=rules.unknown_fields == "Ignore", no_wait_for=rules.no_wait_for or ())


def succeeded(result: HelmResult) -> bool:
    return result.outcome is HelmOutcome.SUCCEEDED


def lock_cleared_message(namespace: str, revision: Revision) -> str:
    return (
        f"revision {revision.revision} of Helm release {revision.helm_release} in {namespace} was left "
        f"{revision.status} by an interrupted action of Lockflight and is now marked as failed"
    )
