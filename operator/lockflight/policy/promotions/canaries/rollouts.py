"""Reads the progress of an Argo Rollout from its status, and builds the patches that resume, skip, or abort it.

Both follow what the plugin kubectl-argo-rollouts does.
"""

from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime

from lockflight.api.canaries import CanaryState
from lockflight.api.common import Manifest
from lockflight.api.schema import at
from lockflight.policy.plans.model import Ref
from lockflight.policy.promotions.canaries.progress import CanaryPatch, Goal, Progress, is_after, status_patch
from lockflight.policy.targets.drift.canary_objects import ROLLOUT_HASH, workload_of


def related(rollout: Manifest) -> tuple[Ref, ...]:
    """The other objects that ``judge`` needs."""
    return tuple(filter(None, (workload_of(rollout), _stable_service(rollout))))


def _stable_service(rollout: Manifest) -> Ref | None:
    strategy = at(rollout, "spec", "strategy")
    name = at(strategy, "canary", "stableService") or at(strategy, "blueGreen", "activeService")
    return Ref("v1", "Service", str(name)) if name else None


def judge(rollout: Manifest, live: Mapping[Ref, Manifest], goal: Goal, started_at: datetime) -> Progress:
    """The progress of a Rollout in a deployment that began at ``started_at``."""
    if not _is_observed(rollout, live):
        return Progress(CanaryState.PENDING, "Argo Rollouts has not seen this version yet")
    status = rollout["status"]
    is_promoted = bool(status.get("stableRS")) and status["stableRS"] == status.get("currentPodHash")
    if is_promoted and status.get("phase") == "Healthy":
        # Applying a Service removes the hash. Until it is back, pods of an aborted version can get traffic.
        service = _stable_service(rollout)
        if service and service in live and at(live[service], "spec", "selector", ROLLOUT_HASH) != status["stableRS"]:
            return Progress(CanaryState.RUNNING, f"{service} does not select the stable version alone yet")
        return Progress(CanaryState.COMPLETED, weight=100)
    state, message = _state(rollout)
    progress = replace(_position(rollout), state=state, message=message, skipping=bool(status.get("promoteFull")))
    if status.get("abort"):
        is_stale = goal is Goal.RETURN or not is_after(status.get("abortedAt"), started_at)
        if is_stale and goal is not Goal.STOP:
            return replace(progress, state=CanaryState.PENDING, patch=status_patch(abort=False))
        # Until the controller has set abortedAt, the new version still has its traffic.
        return progress if status.get("abortedAt") else replace(progress, state=CanaryState.RUNNING)
    if goal is Goal.STOP:
        return _stop(progress, status, is_promoted=is_promoted)
    if goal in (Goal.SKIP, Goal.RETURN) and not is_promoted and not progress.skipping:
        return replace(progress, state=CanaryState.RUNNING, patch=status_patch(promoteFull=True))
    if goal is Goal.RESUME and state is CanaryState.PAUSED:
        # With the version that was judged, so that it cannot end a later pause.
        version = {"resourceVersion": at(rollout, "metadata", "resourceVersion")}
        return replace(
            progress, patch=CanaryPatch({"metadata": version, "status": {"pauseConditions": None}}, "status")
        )
    return progress


def _stop(progress: Progress, status: Manifest, *, is_promoted: bool) -> Progress:
    if is_promoted:
        return replace(progress, state=CanaryState.COMPLETED, weight=100)
    if not status.get("stableRS"):
        return replace(progress, state=CanaryState.ABORTED)
    # The controller removes an abort for as long as promoteFull is set.
    patch = status_patch(abort=True, promoteFull=False) if progress.skipping else status_patch(abort=True)
    return replace(progress, state=CanaryState.RUNNING, patch=patch)


def _is_observed(rollout: Manifest, live: Mapping[Ref, Manifest]) -> bool:
    """Whether the controller has seen this generation of the Rollout and of its workload. It stores them as text."""
    seen = [(at(rollout, "status", "observedGeneration"), rollout)]
    if workload := workload_of(rollout):
        seen.append((at(rollout, "status", "workloadObservedGeneration"), live.get(workload, {})))
    return all(found and str(found) == str(at(obj, "metadata", "generation")) for found, obj in seen)


def _state(rollout: Manifest) -> tuple[CanaryState, str]:
    status = rollout["status"]
    message = str(status.get("message") or "")
    timed_out = any(at(each, "reason") == "ProgressDeadlineExceeded" for each in status.get("conditions") or ())
    if status.get("abort") or timed_out:
        return CanaryState.ABORTED, message
    pauses = {at(each, "reason") for each in status.get("pauseConditions") or ()}
    if pauses & {"InconclusiveAnalysisRun", "InconclusiveExperiment"}:
        return CanaryState.WAITING, "its analysis is inconclusive, which does not pass"
    if _is_manual(rollout, pauses):
        return CanaryState.PAUSED, ""
    # An invalid spec is not final: it may name an object that is applied a moment later.
    return CanaryState.RUNNING, "" if status.get("phase") == "Paused" and pauses else message


def _is_manual(rollout: Manifest, pauses: set[object]) -> bool:
    if "BlueGreenPause" in pauses:
        return at(rollout, "spec", "strategy", "blueGreen", "autoPromotionEnabled") is False
    steps, index = _steps(rollout)
    return "CanaryPauseStep" in pauses and index < len(steps) and at(steps[index], "pause", "duration") is None


def _steps(rollout: Manifest) -> tuple[list[Manifest], int]:
    steps = at(rollout, "spec", "strategy", "canary", "steps") or []
    return steps, at(rollout, "status", "currentStepIndex") or 0


def _position(rollout: Manifest) -> Progress:
    steps, index = _steps(rollout)
    if not steps:
        return Progress(CanaryState.RUNNING)
    weights = [step["setWeight"] for step in steps[: index + 1] if at(step, "setWeight") is not None]
    weight = at(rollout, "status", "canary", "weights", "canary", "weight")
    if weight is None:
        weight = 100 if index >= len(steps) else weights[-1] if weights else 0
    else:
        weight = (
            weight * 100 // (at(rollout, "spec", "strategy", "canary", "trafficRouting", "maxTrafficWeight") or 100)
        )
    return Progress(CanaryState.RUNNING, step=min(index + 1, len(steps)), steps=len(steps), weight=weight)
