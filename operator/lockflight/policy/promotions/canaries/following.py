"""Tracks a promotion's canaries in its status: their deadlines, people's decisions, and the images that pods may run.

A canary is a Rollout of Argo Rollouts or a Canary of Flagger, which shifts traffic to the new version in steps.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.canaries import (
    DEFAULT_RESUME_WITHIN,
    DEFAULT_ROLE,
    MAX_CANARIES,
    MAX_IMAGES,
    CanaryRules,
    CanaryState,
    CanaryStatus,
)
from lockflight.api.common import LONG_AGO, Manifest, duration_field, parse_duration
from lockflight.api.environment import EnvironmentSpec
from lockflight.api.promotion import Attestation, Promotion
from lockflight.api.schema import at
from lockflight.policy.approvals.counting import Ballot
from lockflight.policy.approvals.decisions import attested_in_role
from lockflight.policy.history.history import History
from lockflight.policy.plans.canary_problems import is_awaited
from lockflight.policy.plans.images import is_copy_of
from lockflight.policy.plans.model import Plan, Ref
from lockflight.policy.promotions.canaries import flagger, rollouts
from lockflight.policy.promotions.canaries.progress import Goal, Progress, is_after
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.targets.drift.canary_objects import API_VERSIONS, is_canary, is_rollout, pod_images
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.manifest_comparison import Difference

_MAX_MESSAGE_LENGTH: Final = 1024


def initial_canaries(s: PartialInput, plan: Plan) -> tuple[CanaryStatus, ...]:
    """The canaries before anything is applied, without those that the environment does not wait for."""
    spec = s.effective.spec if s.effective is not None else None
    workloads = {part.name: part.workloads for part in plan.parts}
    emergency = s.change is not None and s.change.is_emergency and bool(spec and spec.change_control)
    found = []
    for index, component in enumerate(plan.components):
        for canary in component.canaries:
            if not is_awaited(canary.name, spec):
                continue
            later = (c for c in plan.components[index:] if canary.workload in workloads.get(c.helm_release, ()))
            found.append(
                CanaryStatus(
                    name=canary.name,
                    component=next(later, component).name,
                    state=CanaryState.PENDING,
                    role=_rules(spec).role or DEFAULT_ROLE,
                    planned_duration=duration_field(canary.duration) if canary.duration else None,
                    may_skip=True if emergency else None,
                    skipped=True if canary.skips_analysis else None,
                )
            )
    # A chart may render one canary differently for an upgrade.
    return tuple({canary.name: canary for canary in found}.values())[:MAX_CANARIES]


def _rules(spec: EnvironmentSpec | None) -> CanaryRules:
    return (spec.canary if spec else None) or CanaryRules()


def ref_of_canary(canary: CanaryStatus) -> Ref:
    """The Rollout or the Canary."""
    kind, _, name = canary.name.partition("/")
    return Ref(API_VERSIONS[kind], kind, name)


def related(obj: Manifest) -> tuple[Ref, ...]:
    """What has to be read besides a live Rollout or Canary."""
    return rollouts.related(obj) if is_rollout(obj) else flagger.related(obj)


def judge(canary: CanaryStatus, live: Mapping[Ref, Manifest], goal: Goal, started_at: datetime) -> Progress:
    """The progress of a canary in a deployment that began at ``started_at``."""
    obj = live.get(ref_of_canary(canary))
    if obj is None or not is_canary(obj):
        return Progress(CanaryState.ABORTED, "it does not exist")
    if canary.state not in (CanaryState.PENDING, CanaryState.COMPLETED):
        # It was seen to run, so a failure is not left from an earlier deployment, whatever the controller's clock says.
        started_at = LONG_AGO
    return (rollouts.judge if is_rollout(obj) else flagger.judge)(obj, live, goal, started_at)


def with_progress(
    canary: CanaryStatus, progress: Progress, cluster: str, spec: EnvironmentSpec, timeout: timedelta, now: datetime
) -> CanaryStatus:
    """The status after ``progress``. Each step gets a new deadline, and so do the start and the end of a pause."""
    if progress.state is CanaryState.ABORTED:
        # The controllers reset step and weight, but people want to know where it failed.
        return aborted(canary, progress.message)
    is_held = progress.state.is_held
    for_pause = parse_duration(_rules(spec).resume_within or DEFAULT_RESUME_WITHIN)
    for_step = timeout + parse_duration(canary.planned_duration or "0s")
    allowed = for_pause if is_held else max(for_pause, for_step) if progress.is_gated else for_step
    has_moved = (progress.step or 0) > (canary.step or 0) or is_held != canary.state.is_held
    due_by = now + allowed if has_moved or canary.due_by is None else canary.due_by
    is_paused = progress.state is CanaryState.PAUSED
    return canary.with_fields(
        state=progress.state,
        step=progress.step or canary.step,
        steps=progress.steps or canary.steps,
        weight=progress.weight,
        due_by=None if progress.state.ended else due_by,
        pause="/".join(filter(None, (cluster, f"step-{progress.step or 1}"))) if is_paused else None,
        skipped=True if canary.skipped or progress.skipping else None,
        message=progress.message[:_MAX_MESSAGE_LENGTH],
    )


def aborted(canary: CanaryStatus, message: str) -> CanaryStatus:
    """The status of a canary that was aborted."""
    return canary.with_fields(state=CanaryState.ABORTED, due_by=None, pause=None, message=message[:_MAX_MESSAGE_LENGTH])


def open_decisions(promotion: Promotion, canary: CanaryStatus) -> Ballot[Attestation]:
    """The decisions about the current pause, and those to skip the analysis if an emergency allows that."""
    entries = [entry for entry in promotion.status.attestations if _is_open_decision(entry, canary)]
    return attested_in_role(promotion, canary.role, entries)


def _is_open_decision(entry: Attestation, canary: CanaryStatus) -> bool:
    if entry.canary != canary.name:
        return False
    if entry.skip:
        return bool(canary.may_skip) and not canary.skipped_by
    return canary.pause is not None and entry.pause == canary.pause


def strongest(decisions: Sequence[Attestation]) -> Attestation | None:
    """The decision that counts: to abort, else to skip, else to resume."""
    return min(decisions, key=lambda entry: (entry.result != "Failed", not entry.skip), default=None)


def allowed_images(promotion: Promotion, history: History, spec: EnvironmentSpec) -> frozenset[str] | None:
    """Return the images that the pods of a canary may run; None if it is unknown which images ran before.

    They are the environment's sidecars, and those in the plans of ``promotion``, of the last verified deployment before
    it, and of all that started since. If nothing was verified before, the images noted at the start are used.
    """
    noted = [each.images_before for each in promotion.status.canaries or () if each.images_before is not None]
    if not noted and history.before(promotion) is None:
        return None
    recent = (each.promotion.status for each in history.since_verified(promotion) if each.promotion)
    planned = (image for status in recent for component in status.planned_components for image in component.images)
    return frozenset(planned).union(*noted, spec.entry.images.local if spec.entry and spec.entry.images else ())


def with_images_before(
    canary: CanaryStatus, manifests: Iterable[Manifest], pods: Sequence[Manifest], earlier: Iterable[CanaryStatus]
) -> CanaryStatus:
    """The status with the images that its ``pods`` run now, and that they ran in the ``earlier`` clusters."""
    own = (obj for obj in manifests if f"{obj.get('kind')}/{at(obj, 'metadata', 'name')}" == canary.name)
    images = {image for obj in own for _, image in pod_images(obj, pods)}
    images.update(*(each.images_before or () for each in earlier if each.name == canary.name))
    return canary.with_fields(images_before=tuple(sorted(image[:512] for image in images))[:MAX_IMAGES])


def foreign_images(
    objects: Iterable[Manifest],
    pods: Sequence[Manifest],
    allowed: Collection[str],
    since: datetime | None,
    registries: Sequence[str],
) -> Iterator[Difference]:
    """Yield a difference for each pod of a canary whose image is neither ``allowed`` nor a copy in ``registries``.

    With ``since``, only pods created after that time count, but also those that have ended.
    """
    for canary in filter(is_canary, objects):
        for pod, image in pod_images(canary, pods, ended=since is not None):
            is_allowed = image in allowed or any(is_copy_of(image, each, registries) for each in allowed)
            if not is_allowed and (since is None or is_after(at(pod, "metadata", "creationTimestamp"), since)):
                what = f"runs image {image[:256]}, which neither the approved plan nor the previous one has"
                yield Difference(ref_of(canary), "/spec/containers", what, image, pod=str(at(pod, "metadata", "name")))
