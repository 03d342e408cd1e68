"""Executes a promotion with the action Remove: uninstalls an application from its target.

A removal can also "hand over" the application: it keeps running, and Lockflight stops managing it.
"""

from contextlib import suppress
from dataclasses import replace
from datetime import datetime

from lockflight.api.address import address_of, cluster_of, namespace_in
from lockflight.api.deployer import tool_in
from lockflight.api.promotion import ComponentStatus, Phase, RemovedStatus
from lockflight.policy.history.revisions import newest_revision
from lockflight.policy.history.running_revisions import is_complete
from lockflight.policy.plans.model import HelmStatus, Revision
from lockflight.policy.promotions.waves import describe_waves, end_waves
from lockflight.policy.targets.deployers.handover import revisions_in_effect
from lockflight.ports.errors import RefusedError
from lockflight.ports.helm import HelmOutcome, HelmResult
from lockflight.workflow.audit import trail
from lockflight.workflow.gates.gatherer import Gathered
from lockflight.workflow.promotions.phases import finished_status, permission_revoked
from lockflight.workflow.promotions.waves import finish_cluster
from lockflight.workflow.targets.deployers.deployers import pin_again, pinned_tools, stop_tools
from lockflight.workflow.targets.deployers.interrupted import record_repeated_hooks
from lockflight.workflow.targets.deployers.pruning import settle, uninstall_component
from lockflight.workflow.targets.deployers.remains import (
    Remains,
    delete_hooks,
    describe_remains,
    find_orphans,
    find_remains,
    ref_of_hook,
)
from lockflight.workflow.targets.deployers.run import Failure, Run, seal_intent, succeeded, with_causes
from lockflight.workflow.targets.deployers.start_problems import Awaited

_REMOVED = "Removed"
_KEPT_RUNNING = "KeptRunning"
_DONE = (_REMOVED, _KEPT_RUNNING)


async def remove(run: Run, gathered: Gathered, *, is_bound: bool, resumed: bool) -> datetime | None:
    """Execute a promotion with action Remove. Returns when to continue in the next cluster, if there is one.

    Raises PortError if the cluster does not answer; it is resumed later then.
    """
    planned = {row.helm_release: row for row in (run.status.plan.removes if run.status.plan else ())}
    is_gone = any(row.gone for row in planned.values())
    if not is_bound and not (is_gone and await run.deps.target.namespace(run.namespace) is None):
        await _finish_removal(
            run, Failure(f"namespace {run.namespace} no longer belongs to this stack: nothing in it was changed")
        )
        return None
    uninstalled = () if run.promotion.spec.hands_over else run.status.components
    await seal_intent(run, gathered, [row.helm_release for row in uninstalled])
    failure = None
    for index, row in enumerate(reversed(run.status.components)):
        if row.state not in _DONE:
            failure = await _stopped_before(run, row, first=index == 0 and not resumed) or await (
                _record_gone(run, row, has_namespace=is_bound)
                if is_gone
                else _remove_component(run, row, planned.get(row.helm_release))
            )
        if failure is not None:
            break
    until = await finish_cluster(run, gathered.gate_input.environment) if failure is None else None
    if until is None:
        is_intact = (
            failure is not None and bool(uninstalled) and all(_is_intact(run, row.helm_release) for row in uninstalled)
        )
        await _finish_removal(run, failure, is_intact=is_intact)
    return until


def _is_intact(run: Run, helm_release: str) -> bool:
    """Whether nothing of the Helm release was deleted, according to the revisions that were read last."""
    top = newest_revision(run.revisions, helm_release)
    return top is not None and is_complete(top) and not top.status.pending


async def _finish_removal(run: Run, failure: Failure | None, *, is_intact: bool = False) -> None:
    rows = run.status.components
    removed = [row.helm_release for row in rows if row.state in _DONE]
    remaining = [row.helm_release for row in rows if row.state not in _DONE]
    now, generation = run.deps.clock.now(), run.promotion.metadata.generation
    hands_over = run.promotion.spec.hands_over
    places = ", ".join(address_of(w.cluster, namespace_in(run.namespace)) for w in run.status.waves) or run.namespace
    if failure is None and hands_over:
        phase, message = Phase.SUCCEEDED, f"handed over, and kept running in {places}: {', '.join(removed)}"
    elif failure is None:
        notes = (row.message for row in rows if row.message)
        phase, message = Phase.SUCCEEDED, "; ".join((f"removed from {places}: {', '.join(removed)}", *notes))
    else:
        phase = Phase.ABORTED if failure.aborted else Phase.FAILED
        gone, left = (", ".join(names) or "nothing" for names in (removed, remaining))
        parts = [failure.message, f"removed: {gone}", f"left: {left}"]
        if hands_over:
            parts = [failure.message, "nothing was deleted, and it is still managed here"]
        if clusters := describe_waves(run.promotion, end_waves(run.status.waves, taken_back=False)):
            parts = [clusters, f"in {run.namespace}: {'; '.join(parts)}"]
        message = f"{'; '.join(parts)}; remove it again, or promote what should run there"
    status = finished_status(run.status, phase, phase.value, message, now, generation=generation)
    if is_intact and not removed and status.execution is not None:
        status = status.with_fields(execution=status.execution.with_fields(remediation="None"))
    await run.save(status)
    run.announce(phase, message)
    await trail.seal_promotion(run.deps, run.promotion)


async def _stopped_before(run: Run, row: ComponentStatus, *, first: bool) -> Failure | None:
    if run.running.aborted.is_set():
        return Failure(run.running.abort_message, aborted=True)
    revoked = None if first else await permission_revoked(run.deps, run.promotion)
    return Failure(f"before {row.helm_release}: {revoked}") if revoked is not None else None


async def _record_gone(run: Run, row: ComponentStatus, *, has_namespace: bool) -> Failure | None:
    """Record a component that is already gone, and stop Argo CD or Flux from installing it again."""
    name = row.helm_release
    run.revisions = await run.history() if has_namespace else ()
    if revisions_in_effect(run.revisions, name):
        return Failure(f"{name} is installed again, which is not in the approved plan: it is left as it is")
    tool = tool_in(run.effective.spec.deployer if run.effective else None, cluster_of(run.namespace))
    # After a move, the tool's objects deploy the new copy.
    if tool is not None and not run.promotion.spec.left_in:
        pinned = Revision(name, row.previous_revision, HelmStatus.UNKNOWN, tool=tool.without_repository)
        await run.fence()
        if failure := await stop_tools(run.deps, replace(run.component(name), revisions=(pinned,)), run.timeout):
            return Failure(f"could not remove {name}: {failure.message}")
    if has_namespace:
        notes = f"{name} was no longer installed", describe_remains(run, await find_orphans(run, name))
    else:
        notes = f"nothing of {name} was left there, because the namespace no longer exists", ""
    return await _note_removed(run, row, *notes)


async def _note_removed(run: Run, row: ComponentStatus, *notes: str) -> Failure | None:
    run.note(row.name, _REMOVED, revision=0, message="; ".join(filter(None, notes)))
    await run.save(run.status)
    return None


async def _remove_component(run: Run, row: ComponentStatus, planned: RemovedStatus | None) -> Failure | None:
    """Uninstall one Helm release, or hand it over, if it is still the one in the approved plan."""
    name = row.helm_release
    run.revisions = await run.history()
    top = newest_revision(run.revisions, name)
    if top is None or top.status is HelmStatus.UNINSTALLED:
        # An interrupted attempt may have uninstalled it.
        refused = await delete_hooks(run, row.hooks_to_delete or ())
        return await _note_removed(run, row, row.message, describe_remains(run, refused))
    if planned is None or not _is_as_planned(top, planned):
        return Failure(
            f"{name} is at revision {top.revision}, which is not the one in the approved plan: it is left as it is"
        )
    await run.fence()
    if run.promotion.spec.hands_over:
        return await _hand_over(run, row)
    remains = await _note_remains(run, row)
    pinned = await pinned_tools(run.deps, run.component(name))
    result = await _uninstall(run, name)
    if succeeded(result):
        refused = await delete_hooks(run, remains.hooks)
        return await _note_removed(run, row, describe_remains(run, (*remains.staying, *refused)) or result.message)
    aborted = run.running.aborted.is_set()
    run.note(row.name, "Aborted" if aborted else "Failed", revision=0, message=result.message)
    # Lost rights may be why it has failed.
    run.revisions, left = (), ""
    with suppress(RefusedError):
        run.revisions = await run.history()
        if not revisions_in_effect(run.revisions, name):
            run.note(row.name, _REMOVED, revision=0, message=result.message)
            # After a failed post-delete hook, Helm has no record from which a second attempt could know them.
            left = describe_remains(run, (*remains.staying, *map(ref_of_hook, remains.hooks)))
        elif _is_intact(run, name):
            await settle(run, deletes=False)
            await pin_again(run.deps, run.component(name), run.timeout, pinned)
    problem = f"{run.running.abort_message} while removing" if aborted else "could not remove"
    return Failure("; ".join(filter(None, (f"{problem} {name}: {result.message}", left))), aborted=aborted)


async def _note_remains(run: Run, row: ComponentStatus) -> Remains:
    """Write to the status which objects will stay, before Helm's records are deleted with the release."""
    try:
        remains = await find_remains(run, row.helm_release)
    except RefusedError:
        # Uninstalling reports it.
        return Remains()
    if remains.hooks or remains.staying:
        noted = row.with_fields(hooks_to_delete=remains.hooks or None)
        run.status = run.status.with_fields(
            components=tuple(noted if each.name == row.name else each for each in run.status.components)
        )
        run.note(row.name, row.state, revision=0, message=describe_remains(run, remains.staying))
        await run.save(run.status)
    return remains


async def _hand_over(run: Run, row: ComponentStatus) -> Failure | None:
    """Leave the component running, and stop Argo CD or Flux, which would undo the next deployer's work."""
    if (failure := await stop_tools(run.deps, run.component(row.helm_release), run.timeout)) is not None:
        return Failure(f"could not hand over {row.helm_release}: {failure.message}")
    run.note(row.name, _KEPT_RUNNING, revision=0, message="")
    await run.save(run.status)
    return None


def _is_as_planned(top: Revision, planned: RemovedStatus) -> bool:
    if planned.plan:
        return (top.release_digest, top.plan) == (planned.release_digest or "", planned.plan)
    return top.revision == planned.revision


async def _uninstall(run: Run, name: str) -> HelmResult:
    clock = run.deps.clock
    started_at = clock.now()
    run.running.helm_release = (run.namespace, name)
    try:
        if run.running.aborted.is_set():
            return HelmResult(HelmOutcome.CANCELED, "aborted before it started")
        removal = uninstall_component(run, run.component(name), [])
        result = await with_causes(run, Awaited(run.namespace, name, "delete"), removal)
    finally:
        run.running.helm_release = None
    await record_repeated_hooks(run, name, result.repeated_hooks)
    return run.timed("uninstall", result, (clock.now() - started_at).total_seconds())
