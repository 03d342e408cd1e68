"""Remove an application from its target, as a promotion with action Remove asks for."""

from contextlib import suppress
from datetime import datetime

from lockflight.api.promotion import ComponentStatus, Phase, RemovedStatus
from lockflight.policy.environments.pruning import describe_kept
from lockflight.policy.environments.revisions import newest_revision
from lockflight.policy.terms.helm_history import is_complete
from lockflight.policy.terms.plan import HelmStatus, Revision
from lockflight.ports.errors import RefusedError
from lockflight.ports.helm import HelmOutcome, HelmResult
from lockflight.workflow.audit import trail
from lockflight.workflow.gather.gatherer import Gathered
from lockflight.workflow.helm.deployers import pin_again, pinned_tools, stop_tools
from lockflight.workflow.helm.interrupted import record_repeated_hooks
from lockflight.workflow.helm.pruning import settle, uninstall_component
from lockflight.workflow.helm.run import Failure, Run, seal_intent, succeeded, with_causes
from lockflight.workflow.helm.start_problems import Awaited
from lockflight.workflow.promotion.phases import finished_status, permission_revoked
from lockflight.workflow.promotion.waves import finish_cluster

_REMOVED = "Removed"
_KEPT_RUNNING = "KeptRunning"
_DONE = (_REMOVED, _KEPT_RUNNING)


async def remove(run: Run, gathered: Gathered, *, is_bound: bool, resumed: bool) -> datetime | None:
    """Execute a promotion with action Remove. Returns when to continue in the next cluster, if there is one.

    Raises PortError if the cluster does not answer; it is resumed later then.
    """
    if not is_bound:
        await _finish_removal(
            run, Failure(f"namespace {run.namespace} no longer belongs to this stack: nothing in it was changed")
        )
        return None
    uninstalled = () if run.promotion.spec.hands_over else run.status.components
    await seal_intent(run, gathered, [row.helm_release for row in uninstalled])
    planned = {row.helm_release: row for row in (run.status.plan.removes if run.status.plan else ())}
    failure = None
    for index, row in enumerate(reversed(run.status.components)):
        if row.state not in _DONE:
            failure = await _remove_component(run, row, planned.get(row.helm_release), first=index == 0 and not resumed)
        if failure is not None:
            break
    until = await finish_cluster(run, gathered.snapshot.environment) if failure is None else None
    if until is None:
        is_intact = (
            failure is not None and bool(uninstalled) and all(_is_intact(run, row.helm_release) for row in uninstalled)
        )
        await _finish_removal(run, failure, is_intact=is_intact)
    return until


def _is_intact(run: Run, helm_release: str) -> bool:
    """Whether nothing of it was deleted, according to the revisions that were read last."""
    top = newest_revision(run.revisions, helm_release)
    return top is not None and is_complete(top) and not top.status.pending


async def _finish_removal(run: Run, failure: Failure | None, *, is_intact: bool = False) -> None:
    rows = run.status.components
    removed = [row.helm_release for row in rows if row.state in _DONE]
    remaining = [row.helm_release for row in rows if row.state not in _DONE]
    now, generation = run.deps.clock.now(), run.promotion.metadata.generation
    hands_over = run.promotion.spec.hands_over
    if failure is None and hands_over:
        phase, message = Phase.SUCCEEDED, f"handed over, and kept running in {run.namespace}: {', '.join(removed)}"
    elif failure is None:
        notes = (row.message for row in rows if row.message)
        phase, message = Phase.SUCCEEDED, "; ".join((f"removed from {run.namespace}: {', '.join(removed)}", *notes))
    else:
        phase = Phase.ABORTED if failure.aborted else Phase.FAILED
        parts = [failure.message, f"removed: {', '.join(removed) or 'nothing'}", f"left: {', '.join(remaining)}"]
        if hands_over:
            parts = [failure.message, "nothing was deleted, and it is still managed here"]
        message = f"{'; '.join(parts)}; remove it again, or promote what should run there"
    status = finished_status(run.status, phase, phase.value, message, now, generation=generation)
    if is_intact and not removed and status.execution is not None:
        status = status.with_fields(execution=status.execution.with_fields(remediation="None"))
    await run.save(status)
    run.announce(phase, message)
    await trail.seal_promotion(run.deps, run.promotion)


async def _remove_component(
    run: Run, row: ComponentStatus, planned: RemovedStatus | None, *, first: bool
) -> Failure | None:
    """Uninstall one Helm release, or hand it over, if it is still the one in the approved plan."""
    name = row.helm_release
    if run.running.aborted.is_set():
        return Failure(run.running.abort_message, aborted=True)
    revoked = None if first else await permission_revoked(run.deps, run.promotion)
    if revoked is not None:
        return Failure(f"before {name}: {revoked}")
    run.revisions = await run.history()
    top = newest_revision(run.revisions, name)
    if top is None or top.status is HelmStatus.UNINSTALLED:
        run.note(row.name, _REMOVED, revision=0, message="")
        await run.save(run.status)
        return None
    if planned is None or not _is_as_planned(top, planned):
        return Failure(
            f"{name} is at revision {top.revision}, which is not the one in the approved plan: it is left as it is"
        )
    await run.fence()
    if run.promotion.spec.hands_over:
        return await _hand_over(run, row)
    kept: list[str] = []
    pinned = await pinned_tools(run.deps, run.component(name))
    result = await _uninstall(run, name, kept)
    is_done, aborted = succeeded(result), run.running.aborted.is_set()
    message = (describe_kept(kept) if is_done else "") or result.message
    run.note(row.name, _REMOVED if is_done else "Aborted" if aborted else "Failed", revision=0, message=message)
    if is_done:
        await run.save(run.status)
        return None
    # Lost rights may be why it has failed.
    run.revisions = ()
    with suppress(RefusedError):
        run.revisions = await run.history()
        if _is_intact(run, name):
            await settle(run, deletes=False)
            await pin_again(run.deps, run.component(name), run.timeout, pinned)
    problem = f"{run.running.abort_message} while removing" if aborted else "could not remove"
    return Failure(f"{problem} {name}: {result.message}", aborted=aborted)


async def _hand_over(run: Run, row: ComponentStatus) -> Failure | None:
    """Nothing in the target is touched. Argo CD and Flux are unpinned, or they would undo the next deployer's work."""
    if (failure := await stop_tools(run.deps, run.component(row.helm_release), run.timeout)) is not None:
        return Failure(f"could not hand over {row.helm_release}: {failure.message}")
    run.note(row.name, _KEPT_RUNNING, revision=0, message="")
    await run.save(run.status)
    return None


def _is_as_planned(top: Revision, planned: RemovedStatus) -> bool:
    if planned.plan:
        return (top.release_digest, top.plan) == (planned.release_digest or "", planned.plan)
    return top.revision == planned.revision


async def _uninstall(run: Run, name: str, kept: list[str]) -> HelmResult:
    clock = run.deps.clock
    started_at = clock.now()
    run.running.helm_release = (run.namespace, name)
    try:
        if run.running.aborted.is_set():
            return HelmResult(HelmOutcome.CANCELED, "aborted before it started")
        removal = uninstall_component(run, run.component(name), kept)
        result = await with_causes(run, Awaited(run.namespace, name, "delete"), removal)
    finally:
        run.running.helm_release = None
    await record_repeated_hooks(run, name, result.repeated_hooks)
    return run.timed("uninstall", result, (clock.now() - started_at).total_seconds())
