"""Decides which fields a rollback may leave as they are, because Kubernetes only lets them change in one direction.

For example, a volume cannot shrink. The API server says whether a field can go back. This module decides whether the
rollback still restores the earlier application without it: a larger volume does, but a newer image does not.
"""

import copy
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from lockflight.api.common import Manifest
from lockflight.api.promotion import PromotionStatus
from lockflight.api.replacing import MAX_FIELD_LENGTH, KeptField
from lockflight.api.schema import at
from lockflight.policy.plans.approved_objects import identity_of
from lockflight.policy.plans.data_objects import has_keys
from lockflight.policy.plans.hooks import is_hook
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.targets.drift.facts import has_pods
from lockflight.policy.targets.drift.field_managers import is_deployers_field
from lockflight.policy.targets.drift.manifest_comparison import fulfills

FieldPath = tuple[str, ...]

MAX_TRIED: Final = 32
"""How many fields of one object are tried, with one dry run each."""
_WHEN_SCALED: Final = ("spec", "persistentVolumeClaimRetentionPolicy", "whenScaled")
_VERSIONS: Final = ("spec", "versions")
_NO_CONTENT: Final = frozenset({"apiVersion", "kind", "metadata", "status"})
_ADDRESSES: Final = frozenset(
    {"clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy", "loadBalancerClass", "healthCheckNodePort"}
)
_DECIDES_WHAT_RUNS: Final = re.compile(
    r"image|version|^tag$|^command$|^args$|^env|containers|selector|^roleRef$|^serviceAccount", re.IGNORECASE
)
"""In names of fields, for kinds of which nothing else is known."""
_JOB_LABELS: Final = ("controller-uid", "job-name")
"""The API server adds them to the template, also with the prefix batch.kubernetes.io/."""
_QUANTITY: Final = re.compile(r"[0-9.]{1,16}[KMGTPE]i?")


@dataclass(frozen=True, slots=True)
class KeptValue:
    """What a rollback applies instead of one field of a manifest."""

    identity: tuple[str, str, str]
    """API group, kind, and name of the object."""
    namespace: str
    """As in the manifest, so it may be empty."""
    path: FieldPath
    value: Any
    """None: the field is left out."""

    @property
    def status(self) -> KeptField:
        """The value as the promotion's status shows it. Only sizes are quoted, because others may be secret."""
        _, kind, name = self.identity
        is_size = isinstance(self.value, str) and _QUANTITY.fullmatch(self.value)
        field = ".".join(self.path)[:MAX_FIELD_LENGTH]
        return KeptField(object=f"{kind}/{name}", field=field, value=self.value if is_size else None)

    @property
    def for_engine(self) -> Mapping[str, Any]:
        """As tools/helm-engine/kept.go reads it."""
        names = dict(zip(("group", "kind", "name"), self.identity, strict=True))
        return {**names, "namespace": self.namespace, "path": self.path, "value": self.value}

    def is_about(self, obj: Manifest) -> bool:
        """Whether it is a field of this object."""
        return (identity_of(obj), _namespace(obj)) == (self.identity, self.namespace) and not is_hook(obj)


def with_kept(obj: Manifest, kept: Iterable[KeptValue]) -> Manifest:
    """The object with those values that are about it."""
    own = [each for each in kept if each.is_about(obj)]
    result = copy.deepcopy(obj) if own else obj
    for each in own:
        holder: Any = result
        for key in each.path[:-1]:
            # A copy, because a YAML anchor can make several fields share one map.
            holder[key] = dict(holder.get(key) or {})
            holder = holder[key]
        if each.value is None:
            holder.pop(each.path[-1], None)
        else:
            holder[each.path[-1]] = each.value
    return result


def values_to_keep(obj: Manifest, live: Manifest, refused: Sequence[str], *, is_data: bool) -> list[KeptValue]:
    """Return the fields that a rollback to ``obj`` would change in the live object, but may leave as they are.

    ``refused`` are the fields that the API server has named. It may name a whole spec, or a field that follows from the
    one in the manifest, so the result can have more than are needed. If the object ``is_data``, it is never replaced,
    so any field may stay.
    """
    identity = identity_of(obj)
    paths = (path for path in _changed(obj, live, live, ()) if is_data or _may_stay(obj, live, path, refused))
    return [KeptValue(identity, _namespace(obj), path, _kept_value(obj, live, path)) for path in paths][:MAX_TRIED]


def retaining_volumes(stateful_set: Manifest) -> KeptValue:
    """Return the value with which a rollback can scale a StatefulSet down without deleting its volumes."""
    return KeptValue(identity_of(stateful_set), _namespace(stateful_set), _WHEN_SCALED, "Retain")


def retaining_fields(definition: Manifest, live: Manifest) -> KeptValue | None:
    """Return the value with which a CRD is rolled back without erasing fields added since; None if there are none."""
    if versions_with_later_fields(definition, live) is None:
        return None
    versions = _kept_value(definition, live, _VERSIONS)
    return KeptValue(identity_of(definition), _namespace(definition), _VERSIONS, versions)


def is_replaced_to_return(live: Manifest) -> bool:
    """Whether a rollback needs no permission to replace the object: making it immutable needed none."""
    return has_keys(live) and live.get("immutable") is True


def describe_kept_fields(status: PromotionStatus) -> str:
    """What the components that went back have kept or left out, in all clusters; empty if everything has returned."""
    components = (*(each for wave in status.waves for each in wave.components), *status.components)
    returned = [each for each in components if each.state in ("Deployed", "RolledBack")]
    fields = [field for each in returned for field in each.kept or ()]
    retaining = [field for field in fields if field.field == ".".join(_WHEN_SCALED)]
    storing = [field for field in fields if field.object.startswith("CustomResourceDefinition/")]
    others = [field for field in fields if field not in (*retaining, *storing)]
    topics = {
        "later versions and fields stay, because objects may be stored with them": [
            field.object.replace("/", " ", 1) for field in storing
        ],
        "whenScaled is Retain until the next release, so that no volume is deleted": [
            field.object.replace("/", " ", 1) for field in retaining
        ],
        "kept, because Kubernetes does not let it return": [str(field) for field in others],
        "left out, because the cluster no longer has its kind": [
            name.replace("/", " ", 1) for each in returned for name in each.left_out or ()
        ],
    }
    return "; ".join(f"{topic}: {join_names(dict.fromkeys(names), 5)}" for topic, names in topics.items() if names)


def _namespace(obj: Manifest) -> str:
    return str(at(obj, "metadata", "namespace") or "")


def _changed(wanted: Manifest, present: Manifest, live: Manifest, path: FieldPath) -> Iterator[FieldPath]:
    """The fields that applying ``wanted`` would change or remove. Lists and pod templates count as one field."""
    for key in dict.fromkeys((*wanted, *present)):
        here, old, new = (*path, key), wanted.get(key), present.get(key)
        if not path and key in _NO_CONTENT:
            continue
        if old is None:
            if new is not None and is_deployers_field(live, here):
                yield here
        elif isinstance(old, Mapping) and isinstance(new, Mapping) and not (path and has_pods(old)):
            yield from _changed(old, new, live, here)
        elif not fulfills(new, old) or (old != new and (isinstance(old, list) or has_pods(old))):
            # What only the live list or template has may be a default, or may be from the later release.
            yield here


def _may_stay(obj: Manifest, live: Manifest, path: FieldPath, refused: Sequence[str]) -> bool:
    """Whether the rollback still restores the earlier application if this field keeps its live value."""
    old, new = at(obj, *path), at(live, *path)
    match identity_of(obj)[:2]:
        case ("", "PersistentVolumeClaim" | "PersistentVolume"):
            return True
        case ("", "ConfigMap" | "Secret"):
            return path == ("immutable",)
        case ("", "Service"):
            is_headless = {at(each, "spec", "clusterIP") == "None" for each in (obj, live)}
            return path[-1] in _ADDRESSES and len(is_headless) == 1
        case ("apiextensions.k8s.io", "CustomResourceDefinition"):
            return path == _VERSIONS
        case ("apps", "StatefulSet") if path == ("spec", "volumeClaimTemplates"):
            return _claim_names(old) == _claim_names(new)
        case ("apps", "StatefulSet"):
            return path == ("spec", "podManagementPolicy")
        case ("batch", "Job"):
            # It runs nothing anymore.
            conditions = at(live, "status", "conditions") or ()
            return any((each.get("type"), each.get("status")) == ("Complete", "True") for each in conditions)
    names = (*path, *_names_in(old), *_names_in(new))
    return any(_is_within(path, field) for field in refused) and not any(map(_DECIDES_WHAT_RUNS.search, names))


def _kept_value(obj: Manifest, live: Manifest, path: FieldPath) -> Any:
    value, kind = copy.deepcopy(at(live, *path)), obj.get("kind")
    if kind == "CustomResourceDefinition":
        # The earlier versions return. Those in which objects may be stored have to stay beside them.
        earlier = versions_with_later_fields(obj, live) or at(obj, *path)
        stored = set(at(live, "status", "storedVersions") or ()) - {each["name"] for each in earlier}
        return [*earlier, *({**each, "storage": False} for each in value if each["name"] in stored)]
    if kind == "Job" and path == ("spec", "template"):
        labels = at(value, "metadata", "labels") or {}
        for label in [each for each in labels if each.removeprefix("batch.kubernetes.io/") in _JOB_LABELS]:
            del labels[label]
    return value


def _claim_names(templates: Any) -> set[str]:
    return {str(at(each, "metadata", "name")) for each in templates or ()}


def _is_within(path: FieldPath, refused: str) -> bool:
    """Whether the field is the refused one, part of it, or contains it. A refusal without a name is about all."""
    field, named = f"{'.'.join(path)}.", f"{refused.partition('[')[0]}."
    return not refused or field.startswith(named) or named.startswith(field)


def _names_in(value: Any) -> Iterator[str]:
    if isinstance(value, Mapping):
        yield from map(str, value)
    for member in value.values() if isinstance(value, Mapping) else value if isinstance(value, list) else ():
        yield from _names_in(member)


# The fields that a later schema has added to a CRD. Without them, the next write erases their values.


def versions_with_later_fields(earlier: Manifest, live: Manifest) -> list[Any] | None:
    """The versions of the earlier CRD, with the fields that the live one has added; None if it has added none."""
    before = list(at(earlier, "spec", "versions") or ())
    is_converted = at(live, "spec", "conversion", "strategy") == "Webhook"
    versions = []
    for version in before:
        schema = at(version, "schema", "openAPIV3Schema")
        for later in at(live, "spec", "versions") or ():
            # Without a webhook, objects are written to the storage version with the fields of any other.
            if later.get("name") == version.get("name") or (version.get("storage") and not is_converted):
                schema = _with_fields_of(schema, at(later, "schema", "openAPIV3Schema"))
        versions.append({**version, "schema": {"openAPIV3Schema": schema}} if schema is not None else version)
    return versions if versions != before else None


def _with_fields_of(schema: Any, later: Any) -> Any:
    """Return the schema with the fields that ``later`` has added, which stay optional."""
    if not isinstance(schema, Mapping) or not isinstance(later, Mapping) or schema.get("type") != later.get("type"):
        return schema
    for nested in ("items", "additionalProperties"):
        if nested in schema:
            return {**schema, nested: _with_fields_of(schema[nested], later.get(nested))}
    own, added = schema.get("properties") or {}, later.get("properties") or {}
    if schema.get("x-kubernetes-preserve-unknown-fields"):
        added = {name: each for name, each in added.items() if name in own}
    properties = {**added, **{name: _with_fields_of(each, added.get(name)) for name, each in own.items()}}
    return {**schema, "properties": properties} if properties else schema
