"""Describes what Argo Rollouts and Flagger do to a release's objects, so that this is not reported as drift.

Flagger copies a Deployment and its ConfigMaps under the suffix -primary, and both controllers keep changing selectors
and weights. "Canary" here means a Rollout or Flagger's Canary. Their pods are checked for unapproved images afterward,
so one can run until the next check. An admission policy would prevent that, but would also refuse the Jobs of an
analysis, which are in no plan, and the pods that an abort starts after a sidecar's upgrade.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from lockflight.api.common import Manifest
from lockflight.api.schema import at
from lockflight.policy.plans.model import Ref
from lockflight.policy.targets.drift.facts import CONTAINERS, Path, ref_of
from lockflight.policy.targets.drift.field_managers import CANARY_CONTROLLERS, FLAGGER, manager_of

API_VERSIONS: Final[Mapping[str, str]] = {"Rollout": "argoproj.io/v1alpha1", "Canary": "flagger.app/v1beta1"}
PRIMARY: Final = "-primary"
"""Flagger's suffix for the copies that get the traffic."""
ROLLOUT_HASH: Final = "rollouts-pod-template-hash"

_TRACKED_KINDS: Final[Mapping[str, str]] = {"configmap": "ConfigMap", "secret": "Secret"}
_CONFIG_REFERENCES: Final[Mapping[str, str]] = {
    **dict.fromkeys(("configMap", "configMapRef", "configMapKeyRef"), "ConfigMap"),
    **dict.fromkeys(("secret", "secretRef", "secretKeyRef"), "Secret"),
}


def is_rollout(obj: Manifest) -> bool:
    """Whether it is a Rollout of Argo Rollouts. Other projects have a kind of that name."""
    return obj.get("kind") == "Rollout" and str(obj.get("apiVersion")).startswith("argoproj.io/")


def is_flagger_canary(obj: Manifest) -> bool:
    """Whether it is a Canary of Flagger for a Deployment."""
    is_canary = obj.get("kind") == "Canary" and str(obj.get("apiVersion")).startswith("flagger.app/")
    return is_canary and at(obj, "spec", "targetRef", "kind") == "Deployment"


def is_canary(obj: Manifest) -> bool:
    """Whether the object is a Rollout or a Canary of Flagger."""
    return is_rollout(obj) or is_flagger_canary(obj)


def workload_of(canary: Manifest) -> Ref | None:
    """The object with the pod template; None if the canary has its own."""
    named = at(canary, "spec", "workloadRef" if is_rollout(canary) else "targetRef")
    if not at(named, "name"):
        return None
    return Ref(str(named.get("apiVersion") or "apps/v1"), str(named.get("kind")), str(named["name"]))


def primary_of(ref: Ref) -> Ref:
    """Flagger's copy of an object."""
    return Ref(ref.api_version, ref.kind, ref.name + PRIMARY)


def tracked_configs(canary: Manifest) -> tuple[Ref, ...]:
    """The ConfigMaps and Secrets that Flagger copies for a live Canary."""
    keys = (str(key).partition("/") for key in at(canary, "status", "trackedConfigs") or ())
    return tuple(Ref("v1", _TRACKED_KINDS[kind], name) for kind, _, name in keys if kind in _TRACKED_KINDS)


def possible_copies(manifests: Sequence[Manifest]) -> tuple[Ref, ...]:
    """The objects to read for ``expected_copies``."""
    targets = [target for obj in manifests if is_flagger_canary(obj) and (target := workload_of(obj))]
    config_maps = [ref_of(obj) for obj in manifests if obj.get("kind") == "ConfigMap"] if targets else []
    return tuple(map(primary_of, (*targets, *config_maps)))


def expected_copies(manifests: Sequence[Manifest], live: Mapping[Ref, Manifest]) -> Iterator[Manifest]:
    """Manifests for the copies that Flagger has made of ``manifests``. After a failed analysis, they may be older."""
    by_ref = {ref_of(obj): obj for obj in manifests}
    for canary in (live.get(ref_of(obj)) for obj in manifests if is_flagger_canary(obj)):
        target = workload_of(canary) if canary is not None else None
        if canary is None or target is None or target not in by_ref:
            continue
        status = canary.get("status") or {}
        if not status.get("lastPromotedSpec") or status["lastPromotedSpec"] != status.get("lastAppliedSpec"):
            continue
        configs = tracked_configs(canary)
        template = _with_copied_configs(at(by_ref[target], "spec", "template"), configs)
        yield {**_named(target), "spec": {"template": template}}
        if status.get("phase") in ("Initialized", "Succeeded"):
            copied = (ref for ref in configs if ref.kind == "ConfigMap" and ref in by_ref)
            yield from ({**_named(ref), "data": by_ref[ref].get("data")} for ref in copied)


def _named(original: Ref) -> Manifest:
    return {"apiVersion": original.api_version, "kind": original.kind, "metadata": {"name": original.name + PRIMARY}}


def _with_copied_configs(value: Any, configs: Sequence[Ref], key: str = "") -> Any:
    if isinstance(value, list):
        return [_with_copied_configs(item, configs) for item in value]
    if not isinstance(value, Mapping):
        return value
    field = "secretName" if "secretName" in value else "name"
    if key in _CONFIG_REFERENCES and Ref("v1", _CONFIG_REFERENCES[key], str(value.get(field))) in configs:
        return {**value, field: f"{value[field]}{PRIMARY}"}
    return {name: _with_copied_configs(member, configs, name) for name, member in value.items()}


def with_referenced_template(obj: Manifest, manifests: Iterable[Manifest]) -> Manifest:
    """A Rollout with the pod template that its workloadRef names. Other objects as they are."""
    workload = workload_of(obj) if is_rollout(obj) else None
    source = next((each for each in manifests if ref_of(each) == workload), None) if workload else None
    return {**obj, "spec": {"template": at(source, "spec", "template") or source.get("template")}} if source else obj


def is_controllers_field(live: Manifest, path: Path) -> bool:
    """Whether a canary controller has set this field to direct traffic."""
    is_service = live.get("kind") == "Service" and path[:2] in (("spec", "selector"), ("spec", "ports"))
    if not (is_service or path[-1] in ("weight", ROLLOUT_HASH)):
        return False
    manager = manager_of(live, path)
    return manager == FLAGGER if is_service and path[-1] != ROLLOUT_HASH else manager in CANARY_CONTROLLERS


def pod_images(canary: Manifest, pods: Iterable[Manifest], *, ended: bool = False) -> Iterator[tuple[Manifest, str]]:
    """The pods of all versions of a canary, once for each of their images. ``ended``: also those that run no more."""
    target = None if is_rollout(canary) else workload_of(canary)
    names = (target.name, target.name + PRIMARY) if target else (ref_of(canary).name,)
    label = "pod-template-hash" if target else ROLLOUT_HASH
    for pod in pods:
        has_ended = at(pod, "metadata", "deletionTimestamp") or at(pod, "status", "phase") in ("Succeeded", "Failed")
        if has_ended and not ended:
            continue
        replica_sets = {f"{name}-{at(pod, 'metadata', 'labels', label)}" for name in names}
        is_owned = any(owner.get("name") in replica_sets for owner in at(pod, "metadata", "ownerReferences") or ())
        if is_owned or _is_selected(canary, pod):
            containers = (container for kind in CONTAINERS for container in at(pod, "spec", kind) or ())
            yield from ((pod, str(container.get("image"))) for container in containers)


def _is_selected(rollout: Manifest, pod: Manifest) -> bool:
    """Whether Argo Rollouts made the pod with this Rollout's labels under another name, as in an experiment."""
    selector, labels = at(rollout, "spec", "selector", "matchLabels"), at(pod, "metadata", "labels") or {}
    return bool(selector) and ROLLOUT_HASH in labels and selector.items() <= labels.items()
