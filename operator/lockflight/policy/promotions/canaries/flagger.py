"""Reads the progress of a Flagger Canary from its live objects, and builds the patches that abort or skip it.

Flagger tests a new version, and then copies it to the "primary" Deployment. Its status names no generation, and keeps
the phase of the last run until Flagger notices a change. So a Canary is complete when the primary copies equal the
objects that were applied, whatever the phase says.

It is steered through ``status.failedChecks`` and ``spec.skipAnalysis``, which Flagger does not offer for that. ``make
test-canaries`` shows whether a new version still follows them.
"""

import json
from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime
from typing import Any, Final

from lockflight.api.canaries import CanaryState
from lockflight.api.common import GROUP, Manifest
from lockflight.api.schema import at
from lockflight.policy.plans.canaries import (
    flagger_analysis,
    flagger_skips,
    flagger_steps,
    flagger_webhooks,
    flagger_weights,
)
from lockflight.policy.plans.model import Ref
from lockflight.policy.promotions.canaries.progress import CanaryPatch, Goal, Progress, is_after, status_patch
from lockflight.policy.targets.drift.canary_objects import PRIMARY, primary_of, tracked_configs, workload_of

SKIPPED_ANNOTATION: Final = f"{GROUP}/skip-analysis-was"
"""On a Canary while Lockflight has set spec.skipAnalysis: the value to restore, as JSON."""

_ANALYZING: Final = ("Progressing", "WaitingPromotion")
_BUSY: Final = (*_ANALYZING, "Promoting", "Finalising")
_BEFORE_START, _BEFORE_STEP, _BEFORE_PROMOTION = "confirm-rollout", "confirm-traffic-increase", "confirm-promotion"
_NOT_COPIED: Final = ("flagger-id", "kubectl.kubernetes.io/restartedAt")


def related(canary: Manifest) -> tuple[Ref, ...]:
    """The other objects that ``judge`` needs."""
    originals = (*filter(None, [workload_of(canary)]), *tracked_configs(canary))
    return (*originals, *map(primary_of, originals))


def judge(canary: Manifest, live: Mapping[Ref, Manifest], goal: Goal, started_at: datetime) -> Progress:
    """The progress of a Canary in a deployment that began at ``started_at``."""
    is_copied = _is_copied(canary, live)
    progress = _progress(canary, live, None if goal is Goal.RETURN else started_at, is_copied=is_copied)
    skipped_from = at(canary, "metadata", "annotations", SKIPPED_ANNOTATION)
    # Flagger counts a version as promoted even if it has copied another one, unless it completes a run with that.
    skips = goal is Goal.SKIP or (goal is Goal.RETURN and (not is_copied or skipped_from is not None))
    if skips and not progress.state.ended:
        return progress if skipped_from is not None else replace(progress, patch=_skip(canary))
    if skipped_from is not None:
        return replace(progress, patch=_restore(skipped_from))
    if goal in (Goal.STOP, Goal.RETURN) and not progress.state.ended:
        return replace(progress, patch=_fail(canary))
    if goal is Goal.STOP and progress.state is CanaryState.ABORTED and _may_start_again(canary):
        return Progress(CanaryState.RUNNING, "Flagger has not confirmed the failure yet")
    return progress


def end_skipping(canary: Manifest) -> CanaryPatch | None:
    """Switches the analysis on again, if an earlier promotion ended before it could."""
    was = at(canary, "metadata", "annotations", SKIPPED_ANNOTATION)
    return None if was is None else _restore(was)


def _progress(
    canary: Manifest, live: Mapping[Ref, Manifest], failures_since: datetime | None, *, is_copied: bool
) -> Progress:
    status = canary.get("status") or {}
    phase = status.get("phase") or "Initializing"
    promoted = _promoted_condition(canary)
    if phase == "WaitingPromotion":
        return replace(_position(canary), state=CanaryState.WAITING, message=_gate(canary, _BEFORE_PROMOTION))
    if phase in _BUSY:
        return _progress_while_busy(canary, status)
    is_new = not is_copied or status.get("lastAppliedSpec") != status.get("lastPromotedSpec")
    if phase == "Failed" and is_new and failures_since and is_after(promoted.get("lastUpdateTime"), failures_since):
        return Progress(CanaryState.ABORTED, str(promoted.get("message") or "its analysis failed"))
    if is_copied and phase != "Initializing":
        target = workload_of(canary)
        if target is not None and _is_rolled_out(live[primary_of(target)]):
            return Progress(CanaryState.COMPLETED, weight=100)
        return Progress(CanaryState.RUNNING, "the pods of the primary Deployment are not ready")
    if phase == "Waiting":
        return Progress(CanaryState.WAITING, _gate(canary, _BEFORE_START))
    if at(canary, "spec", "suspend"):
        return Progress(CanaryState.PENDING, "spec.suspend keeps Flagger from starting")
    again = "; it does not repeat a failed analysis until the pod template changes" if phase == "Failed" else ""
    return Progress(CanaryState.PENDING, f"Flagger has not started yet{again}")


def _progress_while_busy(canary: Manifest, status: Manifest) -> Progress:
    failed_checks = f"failed checks: {status['failedChecks']}" if status.get("failedChecks") else ""
    is_progressing = status.get("phase") == "Progressing"
    is_gated = is_progressing and bool(flagger_weights(canary) and flagger_webhooks(canary, _BEFORE_STEP))
    message = "; ".join(filter(None, (failed_checks, _gate(canary, _BEFORE_STEP) if is_gated else "")))
    return replace(_position(canary), message=message, is_gated=is_gated)


def _promoted_condition(canary: Manifest) -> Manifest:
    return next((each for each in at(canary, "status", "conditions") or () if at(each, "type") == "Promoted"), {})


def _gate(canary: Manifest, kind: str) -> str:
    """Say which webhook has to consent, without its address, which may contain a token."""
    names = " and ".join(f'"{name[:64]}"' for name in flagger_webhooks(canary, kind)[:2])
    subject = "each step" if kind == _BEFORE_STEP else "it"
    return (
        f"{subject} needs the consent of the {kind} webhook {names}".rstrip()
        + ": open that gate where the webhook runs (in Flagger's load tester, with POST /gate/open)"
    )


def _may_start_again(canary: Manifest) -> bool:
    """Whether Flagger may restart a failed Canary that has confirm-rollout webhooks.

    Flagger notes a version only after those webhooks, or at its next run in phase Failed, which still takes the version
    for a new one. So the failure is only final once a later run has left the Canary failed.
    """
    if not flagger_webhooks(canary, _BEFORE_START):
        return False
    promoted, last_run = _promoted_condition(canary), at(canary, "status", "lastTransitionTime")
    # Both are in UTC, from the same clock.
    return promoted.get("reason") != "Failed" or str(last_run or "") <= str(promoted.get("lastUpdateTime"))


def _position(canary: Manifest) -> Progress:
    weights, steps = flagger_weights(canary), flagger_steps(canary)
    phase, weight = at(canary, "status", "phase"), at(canary, "status", "canaryWeight") or 0
    # In these phases, Flagger resets the weight in its status, but not in the route.
    weight = {"WaitingPromotion": min(max(weights, default=0), 100), "Finalising": 100}.get(phase, weight)
    done = at(canary, "status", "iterations") or sum(each <= weight for each in weights)
    step = min(max(done, 1), steps) if phase == "Progressing" else steps
    skipping = flagger_skips(canary)
    return Progress(CanaryState.RUNNING, step=step, steps=steps, weight=weight if weights else None, skipping=skipping)


def _is_copied(canary: Manifest, live: Mapping[Ref, Manifest]) -> bool:
    """Whether the primary Deployment has the target's template, and the same configuration."""
    target = workload_of(canary)
    if target is None or target not in live or primary_of(target) not in live:
        return False
    templates = [_without_suffix(at(live[ref], "spec", "template")) for ref in (target, primary_of(target))]
    for template in templates:
        metadata = template["metadata"]
        notes = {key: value for key, value in (metadata.get("annotations") or {}).items() if key not in _NOT_COPIED}
        template["metadata"] = (metadata.get("labels"), notes)
    configs = (ref for ref in tracked_configs(canary) if ref in live)
    return templates[0] == templates[1] and all(
        (live[ref].get("data") or None) == (at(live.get(primary_of(ref)), "data") or None) for ref in configs
    )


def _without_suffix(value: Any) -> Any:
    """Remove the suffix -primary, which Flagger appends to label values and to names of ConfigMaps and Secrets."""
    if isinstance(value, Mapping):
        kept = ("image", "command", "args", "value")
        return {key: member if key in kept else _without_suffix(member) for key, member in value.items()}
    if isinstance(value, list):
        return [_without_suffix(item) for item in value]
    while isinstance(value, str) and value.endswith(PRIMARY):
        value = value.removesuffix(PRIMARY)
    return value


def _is_rolled_out(deployment: Manifest) -> bool:
    status = deployment.get("status") or {}
    counts = {status.get(name, 0) for name in ("replicas", "updatedReplicas", "availableReplicas")}
    is_observed = status.get("observedGeneration") == at(deployment, "metadata", "generation")
    return is_observed and counts == {at(deployment, "spec", "replicas")}


def _fail(canary: Manifest) -> CanaryPatch | None:
    """Return the patch that aborts a Canary. Flagger has no command for that, so this marks enough checks as failed."""
    phase, threshold = at(canary, "status", "phase"), at(flagger_analysis(canary), "threshold") or 1
    if phase == "Waiting":
        return status_patch(phase="Failed")
    is_needed = phase in _ANALYZING and (at(canary, "status", "failedChecks") or 0) < threshold
    return status_patch(failedChecks=threshold) if is_needed else None


def _skip(canary: Manifest) -> CanaryPatch:
    was = json.dumps(at(canary, "spec", "skipAnalysis"))
    return CanaryPatch({"metadata": {"annotations": {SKIPPED_ANNOTATION: was}}, "spec": {"skipAnalysis": True}})


def _restore(was: str) -> CanaryPatch:
    value = {"true": True, "false": False}.get(was)
    return CanaryPatch({"metadata": {"annotations": {SKIPPED_ANNOTATION: None}}, "spec": {"skipAnalysis": value}})
