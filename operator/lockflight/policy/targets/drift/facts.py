"""Finds the pod specs in Kubernetes objects, and normalizes values for comparisons, so that 1Gi equals 1024Mi."""

from collections.abc import Iterator, Mapping
from decimal import Decimal
from typing import Any, Final

from lockflight.api.common import GROUP
from lockflight.policy.plans.hooks import hook_events, is_hook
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
    events = set(hook_events(obj))
    return bool(events) and events <= {"test", "test-success"}


def is_temporary(obj: Mapping[str, Any]) -> bool:
    """Whether the object is deleted automatically: a Helm hook, or a Job with a TTL."""
    return is_hook(obj) or (
        obj.get("kind") == "Job" and (obj.get("spec") or {}).get("ttlSecondsAfterFinished") is not None
    )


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
