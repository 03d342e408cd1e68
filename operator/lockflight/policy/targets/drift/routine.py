"""Recognizes routine work by hand in a guarded namespace, so that it is recorded and not reported as drift.

Routine work is a restart, scaling that the environment's rules permit, and a Job that somebody on call creates from a
CronJob. Such a Job is "held": it starts suspended, and the operator resumes it only if it equals the CronJob's
template. The guard is "open" during a break-glass session.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

from lockflight.api.common import BREAK_GLASS_ANNOTATION, Manifest
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.environment_rules import DriftStatus
from lockflight.api.routine import (
    RESTARTED_ANNOTATION,
    RESTARTED_BY_ANNOTATION,
    STARTED_BY_ANNOTATION,
    ScaledWorkload,
)
from lockflight.api.schema import at
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.plans.model import Ref
from lockflight.policy.plans.writers import Writers
from lockflight.policy.targets.access.grants import until_text
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.field_managers import written_at

_RESTART: Final = ("spec", "template", "metadata", "annotations", RESTARTED_ANNOTATION)
_JOB_LABELS: Final = frozenset(
    f"{prefix}{name}" for prefix in ("", "batch.kubernetes.io/") for name in ("controller-uid", "job-name")
)
"""The API server adds them to the pod template, and checks their values."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Operation:
    """One piece of routine work."""

    ref: Ref
    what: str
    key: str
    """The same whenever this piece is seen."""
    by: str = ""
    """Empty if it is not known."""


def _operation(live: Manifest, what: str, occasion: object, by: str = "") -> Operation:
    key = canonical_digest([at(live, "metadata", "uid"), str(ref_of(live)), what, occasion])
    return Operation(ref=ref_of(live), what=what, key=key, by=by)


def restarts(objects: Iterable[Manifest], writers: Writers, target: TargetStatus) -> Iterator[Operation]:
    """The last restart of each workload since its deployment, if the rules permit it and the guard was not open."""
    for live in objects:
        annotations, restarted_at = at(live, "metadata", "annotations") or {}, at(live, *_RESTART)
        if not restarted_at or not writers.permits("restart", live) or BREAK_GLASS_ANNOTATION in annotations:
            continue
        if written_at(live, _RESTART) < until_text(target.deployed_at):
            continue
        # Without the webhook, the stamp may be that of an earlier restart.
        stamp, prefix = annotations.get(RESTARTED_BY_ANNOTATION, ""), f"{restarted_at} "
        by = stamp.removeprefix(prefix) if stamp.startswith(prefix) else ""
        yield _operation(live, "was restarted", restarted_at, by)


def scalings(
    manifests: Iterable[Manifest], objects: Mapping[Ref, Manifest], writers: Writers, target: TargetStatus
) -> Iterator[tuple[ScaledWorkload, Operation]]:
    """The workloads that were scaled as the rules permit. Kubernetes does not note who scales."""
    for desired in manifests:
        ref = ref_of(desired, target.namespace)
        live = objects.get(ref, {})
        if (replicas := writers.permitted_replicas(desired, live)) is None:
            continue
        row = ScaledWorkload(
            application=target.application,
            namespace=target.namespace,
            object=str(ref),
            replicas=replicas,
            promoted=desired["spec"]["replicas"],
        )
        what = f"was scaled to {replicas}, promoted was {row.promoted}"
        yield row, _operation(live, what, at(live, "metadata", "generation"))


def was_drift(scaled: ScaledWorkload, drift: Iterable[DriftStatus]) -> bool:
    """Whether these replicas were drift at the last check. A rule that comes later does not make them routine work."""
    target = scaled.namespace, scaled.application
    objects = (obj for row in drift if (row.namespace, row.application) == target for obj in row.objects)
    fields = (field for obj in objects if f"{obj.kind} {obj.name}" == scaled.object for field in obj.fields)
    return any(field.path == "/spec/replicas" for field in fields)


def scaled_by_hand_in(environment: Environment, application: str) -> list[str]:
    """Describe the scaling by hand, permitted or not, that the application's next deployment or rollback undoes."""
    permitted = (
        f"{row.object} has {row.replicas} replicas, promoted was {row.promoted}"
        for row in environment.status.scaled or ()
        if row.application == application
    )
    drifted = (
        f"{obj.kind} {obj.name}: replicas {field.what}"
        for row in environment.status.drift
        if row.application == application
        for obj in row.objects
        for field in obj.fields
        if field.path == "/spec/replicas"
    )
    return list(dict.fromkeys((*permitted, *drifted)))


def is_held(job: Manifest) -> bool:
    """Whether an on-call user has created the Job, and nobody has resumed it. Its metadata is enough."""
    metadata = job["metadata"]
    is_stamped = STARTED_BY_ANNOTATION in (metadata.get("annotations") or {})
    return is_stamped and metadata.get("generation") == 1 and not metadata.get("deletionTimestamp")


def cron_job_of(job: Manifest) -> Ref:
    """The CronJob that a Job names as its owner."""
    owners = (owner for owner in job["metadata"].get("ownerReferences") or () if owner.get("kind") == "CronJob")
    return Ref("batch/v1", "CronJob", next((str(owner["name"]) for owner in owners), ""))


def job_problem(job: Manifest, cron_job: Manifest | None) -> str:
    """Why a held Job must not run; empty if it equals the template of its CronJob."""
    owners = [owner.get("uid") for owner in job["metadata"].get("ownerReferences") or ()]
    if cron_job is None or owners != [cron_job["metadata"]["uid"]]:
        return "it does not belong to exactly one CronJob that exists"
    found, wanted = _fields(job["spec"]), _fields(at(cron_job, "spec", "jobTemplate", "spec") or {})
    # Which defaults there are depends on the version of Kubernetes.
    wanted = {**{name: value for name, value in _defaults(wanted).items() if name in found}, **wanted}
    differing = [name for name in sorted(found.keys() | wanted.keys()) if found.get(name) != wanted.get(name)]
    return f"it differs from {ref_of(cron_job)} in spec.{', spec.'.join(differing)}" if differing else ""


def _defaults(spec: Manifest) -> Mapping[str, Any]:
    """What the API server fills in for a Job with this spec, but not for the template of a CronJob."""
    return {
        "parallelism": 1,
        "completions": None if "parallelism" in spec else 1,
        "backoffLimit": 2**31 - 1 if "backoffLimitPerIndex" in spec else 6,
        "completionMode": "NonIndexed",
        "manualSelector": False,
        "podReplacementPolicy": "Failed" if "podFailurePolicy" in spec else "TerminatingOrFailed",
    }


def _fields(spec: Manifest) -> Mapping[str, Any]:
    """The fields of a Job's spec that its author has chosen, except ``suspend``."""
    fields = {name: value for name, value in spec.items() if name not in ("template", "suspend")}
    metadata = dict(at(spec, "template", "metadata") or {})
    if not spec.get("manualSelector"):
        fields.pop("selector", None)
        labels = metadata.get("labels") or {}
        metadata["labels"] = {name: value for name, value in labels.items() if name not in _JOB_LABELS}
    return {
        **fields,
        "template.metadata": {name: value for name, value in metadata.items() if value},
        "template.spec": at(spec, "template", "spec"),
    }


def job_operation(job: Manifest) -> Operation:
    """Return the operation to record when a held Job is allowed to run."""
    annotations = job["metadata"]["annotations"]
    # With an open guard, anybody can write any name there. The list of that opening has the true one.
    by = "" if BREAK_GLASS_ANNOTATION in annotations else str(annotations[STARTED_BY_ANNOTATION])
    return _operation(job, f"was started from {cron_job_of(job)}", "", by)
