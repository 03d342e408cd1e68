"""Decides which Kubernetes objects a deployment deletes, and when, if the new release no longer has them.

Helm, Argo CD, and Flux delete what one component no longer has at once, even if another component takes it over. But
they all ask the live object first. So Lockflight annotates it as "spared", and deletes it itself when the whole release
is ready, unless a component has it by then.

A list of objects to skip would need a second mechanism for the tools, and Helm's ``--take-ownership`` also takes the
objects of other applications. Deleting after the verification would test a state that never runs. Objects that could
block the rollout, such as an old pod that holds a volume, are left to the deployer.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from lockflight.api.address import cluster_of, namespace_in
from lockflight.api.common import Manifest
from lockflight.api.deployer import DeployerType
from lockflight.api.schema import annotation, at
from lockflight.policy.history.helm import HelmHistory
from lockflight.policy.history.running_revisions import revisions_in_order
from lockflight.policy.plans.data_objects import claim_templates
from lockflight.policy.plans.hooks import is_hook, name_of
from lockflight.policy.plans.model import Ref, Revision
from lockflight.policy.plans.removals import is_lasting_hook
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.targets.drift.facts import CONTAINERS, pod_specs, ref_of
from lockflight.policy.targets.drift.field_managers import APPLIED_BY_ANNOTATION
from lockflight.policy.targets.drift.ownership import SPARED, has_keep_policy

Identity = tuple[str, str, str, str]
"""Group, kind, further namespace, and name."""

_HELM_POLICY: Final = "helm.sh/resource-policy"
_ARGO_CD_OPTIONS: Final = "argocd.argoproj.io/sync-options"
_FLUX_PRUNE: Final = "kustomize.toolkit.fluxcd.io/prune"
_RESTRICTING_KINDS: Final = frozenset(
    {
        "APIService",
        "HorizontalPodAutoscaler",
        "Ingress",
        "LimitRange",
        "MutatingAdmissionPolicyBinding",
        "MutatingWebhookConfiguration",
        "NetworkPolicy",
        "PodDisruptionBudget",
        "ResourceQuota",
        "ScaledObject",
        "ValidatingAdmissionPolicyBinding",
        "ValidatingWebhookConfiguration",
    }
)
_MAX_STAYING: Final = 12
_VERIFIED_DEPLOYMENTS: Final = 2
"""How far back spared objects are looked for. What old pods still used is left to the next deployment."""


def identity(obj: Manifest, target: str) -> Identity:
    """What stays the same if the object gets another API version or another component."""
    ref = ref_of(obj, target)
    return ref.api_version.rpartition("/")[0], ref.kind, ref.namespace, ref.name


def by_identity(objects: Iterable[Manifest], target: str) -> dict[Identity, Manifest]:
    """The objects that last from one revision to the next: no hooks, and none with a generated name."""
    return {identity(obj, target): obj for obj in objects if not is_hook(obj) and at(obj, "metadata", "name")}


def lasting_hooks(objects: Iterable[Manifest], target: str) -> set[Identity]:
    """The hooks that stay in the cluster. An object that becomes one of them is not dropped."""
    return {identity(obj, target) for obj in objects if is_lasting_hook(obj)}


def recent_revisions(history: HelmHistory, helm_release: str) -> list[Revision]:
    """The revisions whose objects may still be spared, oldest first."""
    own = revisions_in_order(history.revisions, helm_release)
    # A rollback copies the labels of the revision that it returns to.
    verified = list(dict.fromkeys(each.promotion_uid for each in reversed(own) if history.is_verified(each)))
    if len(verified) < _VERIFIED_DEPLOYMENTS:
        return own
    first = min(each.revision for each in own if each.promotion_uid in verified[:_VERIFIED_DEPLOYMENTS])
    return [each for each in own if each.revision >= first]


def stands_in_the_way(obj: Manifest) -> bool:
    """Whether new pods may never become ready while the object exists, so that its deletion cannot wait for them."""
    is_exclusive = any(_is_exclusive(spec) for _, spec in pod_specs(obj))
    # A failed Job would fail the next sync of a tool, and one that runs must not go on after a rollback.
    return obj.get("kind") in (*_RESTRICTING_KINDS, "Job") or is_exclusive


def _is_exclusive(pod: Manifest) -> bool:
    """Whether the pod may hold a volume, a port, or a node that its successor needs."""
    ports = (port for field in CONTAINERS for each in pod.get(field) or () for port in each.get("ports") or ())
    return bool(
        pod.get("hostNetwork")
        or any(port.get("hostPort") for port in ports)
        or any("persistentVolumeClaim" in volume for volume in pod.get("volumes") or ())
        or at(pod, "affinity", "podAntiAffinity", "requiredDuringSchedulingIgnoredDuringExecution")
    )


def is_spared(live: Manifest) -> bool:
    """Whether Lockflight has kept the deployer from deleting the object."""
    return bool(annotation(live, SPARED))


def metadata_to_spare(live: Manifest) -> Mapping[str, Any] | None:
    """What to merge into the object's metadata, so that no deployer deletes it; None if nothing."""
    added, tool = {}, annotation(live, APPLIED_BY_ANNOTATION)
    if tool == DeployerType.FLUX and annotation(live, _FLUX_PRUNE) != "disabled":
        added[_FLUX_PRUNE] = "disabled"
    if annotation(live, _HELM_POLICY) != "keep":
        # An uninstall also understands "Keep", but an upgrade would delete the object.
        added[_HELM_POLICY] = "keep"
    if not has_keep_policy(live):
        # Only objects that lacked "keep" are marked as spared, so one that its chart keeps is never deleted.
        added[SPARED] = ",".join(added)
    options = [option.strip() for option in annotation(live, _ARGO_CD_OPTIONS).split(",")]
    if tool == DeployerType.ARGO_CD and "Prune=false" not in options:
        # Every artifact has this annotation, so applying the object again takes the option back.
        added[_ARGO_CD_OPTIONS] = ",".join(filter(None, (*options, "Prune=false")))
    return {"annotations": added} if added else None


def annotations_to_unspare(live: Manifest) -> Mapping[str, None]:
    """What to merge into the annotations of an object that a component has again."""
    added = (key for key in annotation(live, SPARED).split(",") if key in (_HELM_POLICY, _FLUX_PRUNE))
    return dict.fromkeys((SPARED, *added)) if is_spared(live) else {}


def used_by_pods(pods: Sequence[Manifest], workloads: Collection[str]) -> set[Identity]:
    """What the pods of the named workloads need in order to start again. Not every rollout is waited for."""
    running = (
        pod
        for pod in pods
        if not at(pod, "metadata", "deletionTimestamp")
        and at(pod, "status", "phase") not in ("Succeeded", "Failed")
        and any(name in workloads for name in _workload_names(pod))
    )
    return {("", kind, "", str(name)) for pod in running for kind, name in _references(pod["spec"]) if name}


def _workload_names(pod: Manifest) -> Iterator[str]:
    for owner in at(pod, "metadata", "ownerReferences") or ():
        name = str(owner.get("name"))
        yield name
        if owner.get("kind") in ("ReplicaSet", "Job"):
            # That of a Deployment, a Rollout, or a CronJob.
            yield name.rpartition("-")[0]


def _references(pod: Manifest) -> Iterator[tuple[str, object]]:
    yield "ServiceAccount", pod.get("serviceAccountName")
    yield from (("Secret", each.get("name")) for each in pod.get("imagePullSecrets") or ())
    for volume in pod.get("volumes") or ():
        yield "PersistentVolumeClaim", at(volume, "persistentVolumeClaim", "claimName")
        for source in (volume, *(at(volume, "projected", "sources") or ())):
            yield "ConfigMap", at(source, "configMap", "name")
            yield "Secret", at(source, "secret", "secretName") or at(source, "secret", "name")
    for container in (each for field in CONTAINERS for each in pod.get(field) or ()):
        for source in container.get("envFrom") or ():
            yield "ConfigMap", at(source, "configMapRef", "name")
            yield "Secret", at(source, "secretRef", "name")
        for variable in container.get("env") or ():
            yield "ConfigMap", at(variable, "valueFrom", "configMapKeyRef", "name")
            yield "Secret", at(variable, "valueFrom", "secretKeyRef", "name")


def claims_left_by(objects: Iterable[Manifest], claims: Iterable[Manifest]) -> list[Ref]:
    """Those of ``claims`` that StatefulSets among ``objects`` have made from their templates."""
    prefixes = {f"{template}-{name_of(obj)}" for obj in objects for template in claim_templates(obj)}
    parts = (name_of(claim).rpartition("-") for claim in claims)
    names = ("".join(each) for each in parts if each[0] in prefixes and each[2].isdigit())
    return [Ref("v1", "PersistentVolumeClaim", name) for name in names]


def describe_staying(refs: Iterable[Ref], target: str, *, is_guarded: bool) -> str:
    """For the final message of a removal: the objects that are left, and how to delete them; empty without any."""
    left = sorted(set(refs), key=str)
    if not left:
        return ""
    groups: dict[tuple[str, str], list[str]] = {}
    for ref in left[:_MAX_STAYING]:
        kind = ".".join(filter(None, (ref.kind.lower(), ref.api_version.rpartition("/")[0])))
        groups.setdefault((ref.namespace or namespace_in(target), kind), []).append(ref.name)
    commands = " && ".join(
        f"kubectl -n {namespace} delete {kind} {' '.join(names)}" for (namespace, kind), names in groups.items()
    )
    place = f" in cluster {cluster_of(target)}" if cluster_of(target) else ""
    opening = f"open the guard of {namespace_in(target)} for planned work, and " if is_guarded else ""
    return f"not deleted: {join_names(map(str, left), _MAX_STAYING)}; to delete that{place}, {opening}run {commands}"


def describe_kept(names: Iterable[str]) -> str:
    """For the final message of a promotion; empty without ``names``."""
    listed = join_names(sorted(names), 6)
    return f"kept with its data, for a later release to take again: {listed}" if listed else ""
