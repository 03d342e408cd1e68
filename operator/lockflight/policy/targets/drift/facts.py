"""Provides the helpers for reading live Kubernetes objects that drift detection and health checks build on.

There are three groups. The first finds pod specs and normalizes values, so that 1Gi equals 1024Mi. The second reads and
edits managedFields: who wrote a field, and how to give it to the deployer (Helm, Argo CD, or Flux) so that its next
apply removes it. The third words why a pod is not ready.
"""

import copy
import json
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from decimal import Decimal
from typing import Any, Final

from lockflight.api.common import GROUP, shortened
from lockflight.api.deployer import DeployerType
from lockflight.api.routine import RESTARTED_ANNOTATION
from lockflight.policy.plans.model import Ref
from lockflight.policy.plans.placement import further_namespace

Path = tuple[str | int, ...]
"""The location of a field in an object."""

BREAK_GLASS_WRITER_ANNOTATION: Final = f"{GROUP}/break-glass"
"""On an object that was changed in a break-glass session: the user who changed it."""

CONTAINERS: Final = ("containers", "initContainers", "ephemeralContainers")
DATA_FIELDS: Final = ("data", "binaryData")
CONTAINER_FIELDS: Final = (
    "image",
    "command",
    "args",
    "workingDir",
    "env",
    "envFrom",
    "securityContext",
    "volumeMounts",
    "volumeDevices",
    "lifecycle",
)
POD_FIELDS: Final = (
    "securityContext",
    "automountServiceAccountToken",
    "hostNetwork",
    "hostPID",
    "hostIPC",
    "runtimeClassName",
    "volumes",
)
RBAC_FIELDS: Final[Mapping[str, tuple[str, ...]]] = {
    "Role": ("rules",),
    "RoleBinding": ("subjects", "roleRef"),
    "ClusterRole": ("rules",),
    "ClusterRoleBinding": ("subjects", "roleRef"),
}
"""By kind: the fields that grant permissions to service accounts."""

# Defaults of the API server, which mean the same as an absent field.
_DEFAULTS: Final[Mapping[str, tuple[Any, ...]]] = {
    "defaultMode": (420,),
    "apiVersion": ("v1",),
    "apiGroup": ("rbac.authorization.k8s.io",),
    "expirationSeconds": (3600,),
    "divisor": ("0", 0),
    "volumeMode": ("Filesystem",),
    "readOnly": (False,),
    "optional": (False,),
    "hostNetwork": (False,),
    "hostPID": (False,),
    "hostIPC": (False,),
    "scheme": ("HTTP",),
    "recursiveReadOnly": ("Disabled",),
    "iscsiInterface": ("default",),
    "pullPolicy": ("IfNotPresent",),
}
_QUANTITIES: Final = frozenset({"sizeLimit", "storage", "divisor"})
_SUFFIXES: Final = {
    **{s: Decimal(1024) ** n for n, s in enumerate(("Ki", "Mi", "Gi", "Ti", "Pi", "Ei"), 1)},
    **{s: Decimal(1000) ** n for n, s in enumerate(("k", "M", "G", "T", "P", "E"), 1)},
    "m": Decimal("0.001"),
}


def ref_of(obj: Mapping[str, Any], target: str = "") -> Ref:
    """The reference to an object of a release in the namespace ``target``. Only workloads are always in that one."""
    name = str((obj.get("metadata") or {}).get("name", ""))
    return Ref(str(obj.get("apiVersion", "")), str(obj.get("kind", "")), name, further_namespace(obj, target))


def is_test_hook(obj: Mapping[str, Any]) -> bool:
    """Whether only ``helm test`` applies the object."""
    hook = ((obj.get("metadata") or {}).get("annotations") or {}).get("helm.sh/hook", "")
    events = {event.strip() for event in str(hook).split(",")} - {""}
    return bool(events) and events <= {"test", "test-success"}


def is_temporary(obj: Mapping[str, Any]) -> bool:
    """Whether the object is deleted automatically: a Helm hook, or a Job with a TTL."""
    hook = "helm.sh/hook" in ((obj.get("metadata") or {}).get("annotations") or {})
    return hook or (obj.get("kind") == "Job" and (obj.get("spec") or {}).get("ttlSecondsAfterFinished") is not None)


def pod_specs(value: Any, path: Path = ()) -> Iterator[tuple[Path, Mapping[str, Any]]]:
    """Every pod spec in an object, with its path."""
    if isinstance(value, Mapping):
        if isinstance(value.get("containers"), list) and all(isinstance(c, Mapping) for c in value["containers"]):
            yield path, value
            return
        for key, member in value.items():
            # Most members are text or empty, above all in managedFields.
            if member and not isinstance(member, str):
                yield from pod_specs(member, (*path, key))
    elif isinstance(value, list):
        for index, member in enumerate(value):
            yield from pod_specs(member, (*path, index))


def has_pods(obj: Mapping[str, Any]) -> bool:
    """Whether the object contains a pod spec."""
    return next(pod_specs(obj), None) is not None


def normalize(value: Any, key: str = "") -> Any:
    """The value for a comparison: defaults and empty values become None, quantities become numbers."""
    if key in _QUANTITIES and isinstance(value, str | int | float) and not isinstance(value, bool):
        value = normalize_quantity(str(value))
    if value in _DEFAULTS.get(key, ()) or value in (None, "", [], {}):
        return None
    if isinstance(value, Mapping):
        if key == "httpGet":
            value = {**value, "path": value.get("path") or "/"}
        members = {name: normalize(member, name) for name, member in value.items()}
        return {name: member for name, member in members.items() if member is not None} or None
    if isinstance(value, list | tuple):
        return [normalize(member) for member in value]
    return value


def normalize_quantity(text: str) -> str:
    """A Kubernetes quantity as a number: 1Gi and 1024Mi are equal."""
    for suffix, factor in _SUFFIXES.items():
        if text.endswith(suffix):
            number, unit = text.removesuffix(suffix), factor
            break
    else:
        number, unit = text, Decimal(1)
    try:
        return str((Decimal(number) * unit).normalize())
    except ArithmeticError:
        return text


# Field managers of objects that Helm applied, and how Helm takes over fields that others added.
#
# Server-side apply leaves fields alone that another field manager owns. Once they stand in Helm's own entry of
# managedFields, Helm's next apply removes those that its manifest does not have.


HELM: Final = "helm"
FIELD_MANAGERS: Final[Mapping[str, str]] = {
    DeployerType.HELM: HELM,
    DeployerType.ARGO_CD: "argocd-controller",
    DeployerType.FLUX: "kustomize-controller",
}
APPLIED_BY_ANNOTATION: Final = f"{GROUP}/deployer"
"""On the objects of an artifact: the tool that applies them."""
AUTOSCALER: Final = "kube-controller-manager"
_HANDOVER: Final = "lockflight-autoscaled"
"""Holds the number of replicas until the autoscaler changes it: see tools/helm-engine/replicas.go."""
_KEEPER: Final = "lockflight-ignored"
"""Holds the fields in ``drift.ignore`` that the deployer before Lockflight has set."""
_AUTOSCALERS: Final = (AUTOSCALER, "k3s", "keda")
_CONTROLLERS: Final = (AUTOSCALER, "cloud-controller-manager", "kube-scheduler", "kubelet")
FLAGGER: Final = "flagger"
CANARY_CONTROLLERS: Final = (FLAGGER, "rollouts-controller")
"""They scale workloads to zero, and write Rollouts back with empty fields that the chart left out."""


def deployer_of(live: Mapping[str, Any]) -> str:
    """The field manager that applies the object's manifest."""
    annotations = (live.get("metadata") or {}).get("annotations") or {}
    return FIELD_MANAGERS.get(str(annotations.get(APPLIED_BY_ANNOTATION)), HELM)


def added_by_others(desired: Mapping[str, Any], live: Mapping[str, Any]) -> Iterator[Path]:
    """Fields in the spec of a workload that are not in its manifest and were written by another field manager."""
    spec = desired.get("spec")
    if not isinstance(spec, Mapping) or not isinstance(spec.get("template"), Mapping):
        return
    reported = set()
    for entry in _managed_entries(live):
        if entry.get("manager") in (HELM, deployer_of(live), *_CONTROLLERS, *CANARY_CONTROLLERS) or entry.get(
            "subresource"
        ):
            continue
        fields = (entry.get("fieldsV1") or {}).get("f:spec") or {}
        for path in _added(fields, spec, live.get("spec"), ("spec",)):
            if path not in reported and not _is_restart(path, live):
                reported.add(path)
                yield path


def _is_restart(path: Path, live: Mapping[str, Any]) -> bool:
    """Whether an added field is what a restart leaves, or a map that had to be added for it and holds nothing else."""
    if path[-1] == RESTARTED_ANNOTATION:
        return True
    if path not in (("spec", "template", "metadata"), ("spec", "template", "metadata", "annotations")):
        return False
    metadata = live["spec"]["template"]["metadata"]
    has_other_fields = path[-1] == "metadata" and any(value for key, value in metadata.items() if key != "annotations")
    return not has_other_fields and set(metadata.get("annotations") or ()) <= {RESTARTED_ANNOTATION}


def scaled_by_hand(live: Mapping[str, Any]) -> bool:
    """Whether the number of replicas was set through the subresource scale, and not by an autoscaler."""
    return not autoscaled(live) and any(
        entry.get("subresource") == "scale" and "f:replicas" in ((entry.get("fieldsV1") or {}).get("f:spec") or {})
        for entry in _managed_entries(live)
    )


def written_at(live: Mapping[str, Any], path: Path = ()) -> str:
    """When somebody else than the deployer and Kubernetes last wrote the object or a field (RFC 3339), or empty."""
    times = (
        str(entry.get("time") or "")
        for entry in _managed_entries(live)
        if entry.get("manager") not in (*FIELD_MANAGERS.values(), *_CONTROLLERS)
        and entry.get("subresource") != "status"
        and _keys(entry.get("fieldsV1") or {}, live, path) is not None
    )
    return max(times, default="")


def changed_by_others(desired: Mapping[str, Any], live: Mapping[str, Any]) -> Iterator[Path]:
    """Fields of pod templates that the manifest has, and that another field manager has written since."""
    pods = [path for path, _ in pod_specs(desired)]
    for entry in _managed_entries(live) if pods else ():
        is_controller = entry.get("manager") in (*_CONTROLLERS, *CANARY_CONTROLLERS) or entry.get("subresource")
        if not is_controller and entry.get("manager") not in (HELM, deployer_of(live)):
            paths = _changed(entry.get("fieldsV1") or {}, desired, live, ())
            yield from (path for path in paths if any(path[: len(pod)] == pod for pod in pods))


def manager_of(live: Mapping[str, Any], path: Path) -> str:
    """The field manager, other than the deployer, that last wrote the field; empty if there is none."""
    owners = [
        (str(entry.get("time", "")), str(entry["manager"]))
        for entry in _managed_entries(live)
        if entry.get("manager") not in (None, HELM, deployer_of(live))
        and _keys(entry.get("fieldsV1") or {}, live, path) is not None
    ]
    return max(owners, default=("", ""))[1]


def is_deployers_field(live: Mapping[str, Any], path: Path) -> bool:
    """Whether the deployer has applied the field, so that a manifest without it removes it."""
    return any(
        entry.get("manager") in FIELD_MANAGERS.values() and _keys(entry.get("fieldsV1") or {}, live, path) is not None
        for entry in _managed_entries(live)
    )


def autoscaled(live: Mapping[str, Any]) -> bool:
    """Whether an autoscaler or the controller of a canary controls the number of replicas."""
    return any(
        (
            entry.get("manager") in (_HANDOVER, *CANARY_CONTROLLERS)
            or (entry.get("manager") in _AUTOSCALERS and entry.get("subresource") == "scale")
        )
        and "f:replicas" in ((entry.get("fieldsV1") or {}).get("f:spec") or {})
        for entry in _managed_entries(live)
    )


def assign_to_helm(live: Mapping[str, Any], paths: Iterable[Path]) -> Sequence[Mapping[str, Any]] | None:
    """The managedFields of the object with ``paths`` owned by its deployer alone; None if nobody else owns them."""
    entries, own = _entries_with_helm(live)
    changed = False
    for path in paths:
        for entry in entries:
            # What a controller writes through a subresource, such as replicas and status, stays its own.
            if entry is own or entry.get("subresource"):
                continue
            keys = _keys(entry.get("fieldsV1") or {}, live, path)
            # Items of a set, such as finalizers, belong to whoever added them.
            if keys and not keys[-1].startswith("v:"):
                _insert_branch(own["fieldsV1"], keys, _remove_branch(entry["fieldsV1"], keys))
                changed = True
    return [entry for entry in entries if entry.get("fieldsV1")] if changed else None


def hand_over_to_helm(live: Mapping[str, Any], managers: Collection[str]) -> Sequence[Mapping[str, Any]]:
    """The managedFields of the object with all fields of ``managers`` owned by Helm instead."""
    entries, own = _entries_with_helm(live)
    for entry in entries:
        if entry is not own and entry.get("manager") in managers and not entry.get("subresource"):
            _merge(own, "fieldsV1", entry.pop("fieldsV1", {}))
    return [entry for entry in entries if entry.get("fieldsV1")]


def keep_from_deployer(
    desired: Mapping[str, Any], live: Mapping[str, Any], is_kept: Callable[[Path, Any], bool]
) -> Sequence[Mapping[str, Any]]:
    """The managedFields of the object, in which its deployer has given up those fields that its manifest lacks and
    that ``is_kept`` names. Its next apply would remove them.
    """
    entries, own = _entries_with_helm(live)
    kept = next((entry for entry in entries if entry.get("manager") == _KEEPER), None)
    if kept is None:
        entries.append(kept := {**own, "manager": _KEEPER, "operation": "Update", "fieldsV1": {}})
    for keys in list(_kept(own["fieldsV1"], desired, live, (), is_kept)):
        _insert_branch(kept["fieldsV1"], keys, _remove_branch(own["fieldsV1"], keys))
    return [entry for entry in entries if entry.get("fieldsV1")]


def _kept(
    fields: Mapping[str, Any], desired: Any, live: Any, path: Path, is_kept: Callable[[Path, Any], bool]
) -> Iterator[tuple[str, ...]]:
    """Yield the FieldsV1 keys of the fields to keep.

    A list item that the manifest lacks is kept whole or not at all.
    """
    for key, children in fields.items():
        if (child := _place(key, live)) is None:
            continue
        in_manifest = _in_manifest(key, desired)
        if in_manifest is None and is_kept((*path, child), live[child]):
            yield (key,)
        elif in_manifest is not None or isinstance(child, str):
            yield from ((key, *keys) for keys in _kept(children, in_manifest, live[child], (*path, child), is_kept))


def _entries_with_helm(live: Mapping[str, Any]) -> tuple[list[dict[str, Any]], dict[str, Any]]:
    """A copy of managedFields, and Helm's entry in it, which is added if it is missing."""
    entries = [copy.deepcopy(dict(entry)) for entry in _managed_entries(live)]
    manager = deployer_of(live)
    own = next((e for e in entries if (e.get("manager"), e.get("operation")) == (manager, "Apply")), None)
    if own is None:
        helm_entry = {"manager": manager, "operation": "Apply", "fieldsType": "FieldsV1", "fieldsV1": {}}
        own = {**helm_entry, "apiVersion": live.get("apiVersion")}
        entries.append(own)
    return entries, own


def _managed_entries(live: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
    managed_fields = (live.get("metadata") or {}).get("managedFields") or ()
    return (entry for entry in managed_fields if isinstance(entry, Mapping))


def _added(fields: Mapping[str, Any], desired: Any, live: Any, path: Path) -> Iterator[Path]:
    for key, children in fields.items():
        child = _place(key, live)
        if child is None:
            continue
        in_manifest = _in_manifest(key, desired)
        if in_manifest is None or in_manifest in ("", [], {}):
            yield (*path, child)
        elif children:
            yield from _added(children, in_manifest, live[child], (*path, child))


def _changed(fields: Mapping[str, Any], desired: Any, live: Any, path: Path) -> Iterator[Path]:
    for key, children in fields.items():
        child = _place(key, live)
        if child is None or (in_manifest := _in_manifest(key, desired)) is None:
            continue
        if children:
            yield from _changed(children, in_manifest, live[child], (*path, child))
        else:
            yield (*path, child)


def _place(key: str, live: Any) -> str | int | None:
    """The part of the live object to which a key of FieldsV1 refers."""
    kind, _, name = key.partition(":")
    if kind == "f" and isinstance(live, Mapping) and name in live:
        return name
    if kind == "k" and isinstance(live, list):
        fields = json.loads(name)
        return next((i for i, item in enumerate(live) if _has_fields(item, fields, strict=True)), None)
    # Of a set (v:) the manifest holds the whole list.
    return None


def _in_manifest(key: str, desired: Any) -> Any:
    kind, _, name = key.partition(":")
    if kind == "f":
        return desired.get(name) if isinstance(desired, Mapping) else None
    fields = json.loads(name)
    items = desired if isinstance(desired, list) else []
    return next((item for item in items if _has_fields(item, fields, strict=False)), None)


def _has_fields(item: Any, fields: Mapping[str, Any], *, strict: bool) -> bool:
    """Whether an item has these keys; a manifest may leave out those with a default, such as a port's protocol."""
    if not isinstance(item, Mapping):
        return False
    return all(item.get(k) == v or (not strict and k not in item) for k, v in fields.items()) and any(
        item.get(k) == v for k, v in fields.items()
    )


def _keys(fields: Mapping[str, Any], live: Any, path: Path) -> tuple[str, ...] | None:
    """The keys of FieldsV1 that lead to a field; None where it is not owned there."""
    keys: list[str] = []
    for segment in path:
        if isinstance(segment, str):
            key: str | None = f"f:{segment}"
            live = live.get(segment) if isinstance(live, Mapping) else None
        else:
            live = live[segment] if isinstance(live, list) and segment < len(live) else None
            key = next((k for k in fields if _leads_to(k, live)), None)
        if key is None or key not in fields:
            return None
        keys.append(key)
        fields = fields[key]
        if not fields:
            # A leaf, or a list or map that is owned as a whole.
            break
    return tuple(keys)


def _leads_to(key: str, item: Any) -> bool:
    """Whether it is the key of FieldsV1 for an item of a list."""
    if key.startswith("v:"):
        return bool(json.loads(key[2:]) == item)
    return key.startswith("k:") and _has_fields(item, json.loads(key[2:]), strict=True)


def _remove_branch(fields: dict[str, Any], keys: Sequence[str]) -> Any:
    """Remove a branch and all branches that become empty, because an empty branch means that the whole field is
    owned.
    """
    first, *remaining_keys = keys
    if not remaining_keys:
        return fields.pop(first)
    removed = _remove_branch(fields[first], remaining_keys)
    if not fields[first]:
        del fields[first]
    return removed


def _insert_branch(fields: dict[str, Any], keys: Sequence[str], branch: Any) -> None:
    *parents, last_key = keys
    for key in parents:
        fields = fields.setdefault(key, {})
    _merge(fields, last_key, branch)


def _merge(fields: dict[str, Any], key: str, branch: Mapping[str, Any]) -> None:
    existing = fields.setdefault(key, {})
    for name, children in branch.items():
        _merge(existing, name, children)


_PULL: Final = frozenset({"ErrImagePull", "ImagePullBackOff", "InvalidImageName", "ErrImageNeverPull"})
_CREATE: Final = frozenset({"CreateContainerConfigError", "CreateContainerError", "RunContainerError"})
_STARTING: Final = frozenset({"", "ContainerCreating", "PodInitializing"})
_MAX_TEXT_LENGTH: Final = 600
_STOCK_PHRASES: Final = re.compile(
    r"\b(?:(?:readiness|liveness|startup) probe (?:failed|errored)|HTTP probe failed with statuscode: \d{3}"
    r"|connection refused|deadline exceeded|timed out|exceeded quota|failed quota|violates PodSecurity"
    r"|m(?:ax|in)imum (?:cpu|memory) usage|admission webhook|denied|unauthorized|invalid value|runAsNonRoot"
    r"|(?:secret|configmap|serviceaccount|storageclass)(?=[ .])|couldn't find key|not found|no such file)\b",
    re.IGNORECASE,
)


@dataclass(frozen=True, slots=True)
class PodProblem:
    """Why a pod is not ready. ``kind`` stays the same while the message changes with each attempt."""

    pod: str
    kind: str
    text: str
    of: str = "Pod"
    """The kind of the object that ``pod`` names."""
    brief: str = field(default="", compare=False)
    """``text`` without what may quote values in any encoding; empty if it has none of that."""


def quoting(pod: str, kind: str, cause: str, message: object, of: str = "Pod") -> PodProblem:
    """Build a problem from a message of Kubernetes, with a brief form in case the message quotes secret values."""
    text, brief = (": ".join(filter(None, (cause, each))) for each in (one_line(message), stock_phrases(message)))
    return PodProblem(pod, kind, text, of, brief)


def stock_phrases(message: object) -> str:
    """Only those words of a message that are known to name a cause."""
    return one_line(" … ".join(dict.fromkeys(_STOCK_PHRASES.findall(str(message or "")))))


def pod_problems(pods: Sequence[Mapping[str, Any]], workloads: Collection[str]) -> tuple[PodProblem, ...]:
    """Problems of the pods of ``workloads``: not scheduled, container not started, or crashing."""
    problems = []
    for pod in sorted(pods, key=lambda pod: str(pod["metadata"].get("name", ""))):
        name = str(pod["metadata"].get("name", ""))
        if pod["metadata"].get("deletionTimestamp") or not _belongs_to_workload(name, workloads):
            continue
        problems += [PodProblem(name, kind, text) for kind, text in _scheduling_problem(pod)] or list(
            _container_problem(name, pod)
        )
    return tuple(problems)


def rejected_pods(deployments: Iterable[Mapping[str, Any]]) -> tuple[PodProblem, ...]:
    """Deployments whose pods are rejected by a quota or an admission rule."""
    return tuple(
        quoting(str(each["metadata"].get("name", "")), "refused", "cannot be created", row.get("message"))
        for each in deployments
        for row in (each.get("status") or {}).get("conditions") or ()
        if (row.get("type"), row.get("status")) == ("ReplicaFailure", "True")
    )


def describe_problems(problems: Sequence[PodProblem]) -> str:
    """The first problem, and how many more pods have one."""
    first, pods = problems[0], len({each.pod for each in problems})
    other_pods = f" (and {pods - 1} more)" if pods > 1 else ""
    return f"{'Pods of' if first.kind == 'refused' else first.of} {first.pod}{other_pods}: {first.text}"


def _belongs_to_workload(pod: str, workloads: Collection[str]) -> bool:
    return any(pod == name or pod.startswith(f"{name}-") for name in workloads)


def _scheduling_problem(pod: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    for row in (pod.get("status") or {}).get("conditions") or ():
        if row.get("type") == "PodScheduled" and row.get("status") == "False":
            yield "Unschedulable", f"cannot be scheduled: {one_line(row.get('message') or row.get('reason'))}"


def _container_problem(pod_name: str, pod: Mapping[str, Any]) -> Iterator[PodProblem]:
    status = pod.get("status") or {}
    for row in (*(status.get("initContainerStatuses") or ()), *(status.get("containerStatuses") or ())):
        waits, name = (row.get("state") or {}).get("waiting") or {}, row.get("name")
        reason, message = str(waits.get("reason", "")), one_line(waits.get("message"))
        if reason in _PULL:
            problem = quoting(pod_name, f"{name} image", f"container {name}: its image cannot be pulled", message)
            text = f"container {name}: image {row.get('image')} cannot be pulled: {message or reason}"
            yield replace(problem, text=text)
        elif reason in _CREATE:
            yield quoting(pod_name, f"{name} create", f"container {name} cannot be created", message or reason)
        elif reason == "CrashLoopBackOff":
            last_exit = _exit((row.get("lastState") or {}).get("terminated"))
            yield PodProblem(pod_name, f"{name} crash", f"container {name} crashes, {last_exit}")
        elif (ended := (row.get("state") or {}).get("terminated") or {}).get("exitCode"):
            yield PodProblem(pod_name, f"{name} crash", f"container {name} has failed, {_exit(ended)}")
        elif reason not in _STARTING:
            # The message of a hook that has failed is its output.
            said = reason if reason.endswith("HookError") else message or reason
            waiting = f"container {name} waits"
            yield PodProblem(pod_name, f"{name} create", f"{waiting}: {said}", brief=f"{waiting}: {reason}")


def _exit(ended: Mapping[str, Any] | None) -> str:
    """Describe how a container ended, without its own message, which can be the end of its log."""
    code, cause = (ended or {}).get("exitCode", "unknown"), (ended or {}).get("reason")
    return f"exit code {code}" if cause in (None, "Error", "Completed") else f"exit code {code} ({cause})"


def one_line(text: object) -> str:
    """Shorten a message of Kubernetes to one line for a status."""
    text_words = " ".join(str(text or "").split())
    return shortened(text_words, _MAX_TEXT_LENGTH)
