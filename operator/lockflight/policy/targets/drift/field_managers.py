"""Reads and edits an object's managedFields, in which the API server notes who wrote each field.

That tells a field that somebody changed by hand from one that the deployer (Helm, Argo CD, or Flux) or an autoscaler
wrote. Giving such a field to the deployer makes its next apply remove it.
"""

import copy
import json
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from lockflight.api.common import GROUP
from lockflight.api.deployer import DeployerType
from lockflight.api.routine import RESTARTED_ANNOTATION
from lockflight.policy.targets.drift.facts import Path, pod_specs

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
    owned = (fields.get("f:spec") or {} for fields in _fields_of_others(live))
    paths = dict.fromkeys(path for fields in owned for path in _added(fields, spec, live.get("spec"), ("spec",)))
    yield from (path for path in paths if not _is_restart(path, live))


def _fields_of_others(live: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
    """The FieldsV1 of each field manager that is neither the deployer nor a controller."""
    expected = (HELM, deployer_of(live), *_CONTROLLERS, *CANARY_CONTROLLERS)
    for entry in _managed_entries(live):
        if entry.get("manager") not in expected and not entry.get("subresource"):
            yield entry.get("fieldsV1") or {}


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
    for fields in _fields_of_others(live) if pods else ():
        paths = _changed(fields, desired, live, ())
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
            merge_fields(own.setdefault("fieldsV1", {}), entry.pop("fieldsV1", {}))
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
    for key in keys:
        fields = fields.setdefault(key, {})
    merge_fields(fields, branch)


def merge_fields(fields: dict[str, Any], more: Mapping[str, Any]) -> None:
    """Add a copy of one set of FieldsV1 to another."""
    for key, children in more.items():
        merge_fields(fields.setdefault(key, {}), children)
