"""Builds the "footprint" of a Helm release: a compact form of its values and objects, for comparing two releases.

It also finds the access of pods to their nodes, and the ConfigMaps, Secrets, and volumes whose data the release uses.
"""

import hashlib
import json
import re
import zlib
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

from lockflight.api.common import Manifest
from lockflight.api.environment_rules import DATA_CLASS_LABEL
from lockflight.api.schema import list_at, map_at, maps_at
from lockflight.policy.common.numbers import rounded
from lockflight.policy.common.pointers import shorten_path, to_pointer
from lockflight.policy.plans.add_ons import in_further_namespaces, wildcard_role
from lockflight.policy.plans.approved_objects import pairs_of
from lockflight.policy.plans.canaries import planned_canaries
from lockflight.policy.plans.cluster_scoped import ClusterScope, group_of
from lockflight.policy.plans.hooks import Objects, hook_events, is_hook, name_of, with_name
from lockflight.policy.plans.images import images_of, other_images, repository_of
from lockflight.policy.plans.manifests import secret_bytes
from lockflight.policy.plans.model import LABELED_KINDS, DataUse, Footprint, Ref, RenderedObject
from lockflight.policy.plans.placement import further_namespace, qualified_name
from lockflight.policy.plans.values.stand_ins import CHECKSUM, scalars
from lockflight.policy.targets.drift.facts import has_pods, is_test_hook, pod_specs, ref_of

_HARMLESS: Final = frozenset(
    {
        "AUDIT_WRITE",
        "CHOWN",
        "DAC_OVERRIDE",
        "FOWNER",
        "FSETID",
        "KILL",
        "MKNOD",
        "NET_BIND_SERVICE",
        "SETFCAP",
        "SETGID",
        "SETPCAP",
        "SETUID",
        "SYS_CHROOT",
    }
)
"""Capabilities that the Pod Security Standard Baseline allows."""


def host_access(obj: Mapping[str, Any]) -> dict[str, str]:
    """The kinds of node access that the pods of an object have, each with a digest of its details."""
    access: dict[str, list[Any]] = {}
    for _, spec in pod_specs(obj):
        for access_name, detail in _host_access_of(spec):
            access.setdefault(access_name, []).append(detail)
    return {access_name: _digest(details) for access_name, details in access.items()}


def _host_access_of(spec: Mapping[str, Any]) -> Iterator[tuple[str, Any]]:
    for field in ("hostNetwork", "hostPID", "hostIPC"):
        if spec.get(field):
            yield field, True
    for volume in maps_at(spec, "volumes"):
        if volume.get("hostPath") is not None:
            yield "host path", volume["hostPath"]
    if map_at(spec, "securityContext", "windowsOptions").get("hostProcess"):
        yield "host process", True
    for kind in ("containers", "initContainers", "ephemeralContainers"):
        for container in maps_at(spec, kind):
            context = map_at(container.get("securityContext"))
            if context.get("privileged"):
                yield "privileged container", container.get("name")
            if map_at(context.get("windowsOptions")).get("hostProcess"):
                yield "host process", container.get("name")
            if context.get("procMount") not in (None, "", "Default"):
                yield "unmasked /proc", container.get("name")
            names = {str(each).upper().removeprefix("CAP_") for each in list_at(context, "capabilities", "add")}
            if names - _HARMLESS:
                yield "added capabilities", sorted(names - _HARMLESS)


def _digest(details: list[Any]) -> str:
    return _text_digest(json.dumps(sorted(json.dumps(each, sort_keys=True, default=str) for each in details)))


_VERSION_LABELS: Final = frozenset({"app.kubernetes.io/version", "helm.sh/chart", "chart", "version"})
"""Labels that only contain a version."""
_CHECKSUM_KEY: Final = re.compile(r"checksum|hash", re.IGNORECASE)
_CHECKSUM_VALUE: Final = re.compile(r"[0-9a-f]{32,128}")


def build_footprint(  # noqa: PLR0913
    *,
    name: str,
    chart: str,
    chart_version: str,
    chart_digest: str = "",
    values: Mapping[str, Any],
    public: Mapping[str, Any] | None = None,
    objects: Objects,
    again: Objects | None = None,
    target: str = "",
) -> Footprint:
    """The footprint of one Helm release in the namespace ``target``.

    ``values`` are those passed to Helm, ``public`` the same with values from Secrets masked. ``again`` is a second
    rendering of ``objects``.
    """

    def identity(obj: Mapping[str, Any]) -> str:
        return f"{obj.get('kind', '?')}/{qualified_name(obj, target)}"

    leaves = dict(value_digests(values))
    public_leaves = leaves if public is None else dict(value_digests(public))
    secret = frozenset(pointer for pointer in leaves if public_leaves.get(pointer) != leaves[pointer])
    secret_digests = {leaves[pointer] for pointer in secret}
    texts = (each for each in scalars(values) if isinstance(each, str)) if secret else ()
    return Footprint(
        name=name,
        chart=chart,
        chart_version=chart_version,
        chart_digest=chart_digest,
        values={pointer: digest for pointer, digest in leaves.items() if pointer not in secret},
        objects=rendered_objects(objects, again, target=target),
        secret=secret,
        secret_texts={digest: text for text in texts if (digest := _text_digest(_json(text))) in secret_digests},
        images=frozenset(repository_of(image) for obj in objects for image in images_of(obj)),
        other_images=other_images(objects),
        further_objects=frozenset(identity(obj) for *_, obj in in_further_namespaces(objects, target, ClusterScope())),
        wildcard_roles=frozenset(identity(obj) for obj in objects if wildcard_role(obj)),
        canaries=planned_canaries(objects),
    )


def rendered_objects(objects: Objects, again: Objects | None = None, *, target: str = "") -> dict[str, RenderedObject]:
    """The objects of ``Footprint``. Slow: call it in a thread."""
    pairs = pairs_of(objects, again).values() if again is not None and again != objects else ()
    second = {id(obj): same for each in pairs for obj, same in each}
    found, seen = {}, Counter[str]()
    # A hook may have the name of another object, and so may an object of another API group.
    for obj in sorted(objects, key=lambda each: (hook_events(each), group_of(each))):
        rendered = _rendered_object(obj, second.get(id(obj), obj), target)
        seen[key := f"{rendered.kind}/{rendered.name}"] += 1
        found[key if seen[key] == 1 else f"{key} ({seen[key]})"] = rendered
    return found


def _rendered_object(obj: Manifest, again: Manifest, target: str) -> RenderedObject:
    name, name_again = qualified_name(obj, target), qualified_name(again, target)
    text = _json(_compared_form(obj))
    text_again = text if again is obj else _json(_compared_form(with_name(again, name_of(obj))))
    is_nameless = is_hook(obj) or name != name_again
    nameless = with_name(obj, "\0") if is_nameless else obj
    return RenderedObject(
        kind=str(obj.get("kind", "?")),
        name=name,
        digest=_text_digest(_json(_compared_form(nameless)) if is_nameless else text),
        content=zlib.compress(text.encode(), level=1),
        content_again=zlib.compress(text_again.encode(), level=1) if text_again != text else b"",
        name_again=name_again if name_again != name else "",
        is_hook=is_hook(obj),
        is_test=is_test_hook(obj),
        events=hook_events(obj),
        has_pods=has_pods(obj),
        host_access=host_access(nameless),
    )


def _compared_form(obj: Manifest) -> Any:
    """The data of a Secret is decoded, so that its random parts can be found."""
    if obj.get("kind") != "Secret" or not (data := map_at(obj.get("data"))):
        return _plain(obj)
    return _plain({**obj, "data": {key: _decoded(value).decode("latin-1") for key, value in data.items()}})


def _decoded(value: Any) -> bytes:
    text = str(value or "")
    return text.encode("utf-8", "surrogatepass") if (data := secret_bytes(text)) is None else data


def value_digests(value: Any, pointer: str = "") -> Iterator[tuple[str, str]]:
    """JSON pointer (RFC 6901) and digest of every leaf; an empty object or list is a leaf."""
    if isinstance(value, Mapping) and value:
        for key, member in value.items():
            yield from value_digests(member, shorten_path(pointer + to_pointer([key])))
    elif isinstance(value, list) and value:
        for index, member in enumerate(value):
            yield from value_digests(member, shorten_path(f"{pointer}/{index}"))
    elif pointer:
        yield pointer, _text_digest(_json(rounded(value)))


def _plain(value: Any) -> Any:
    """The value without version labels and checksum annotations."""
    if isinstance(value, list):
        return [_plain(member) for member in value]
    if not isinstance(value, Mapping):
        return value
    result = {key: _plain(member) for key, member in value.items()}
    metadata = result.get("metadata")
    if isinstance(metadata, dict):
        _drop(metadata, "labels", lambda key, _: key in _VERSION_LABELS)
        _drop(metadata, "annotations", _is_checksum)
        if not metadata.get("annotations", True):
            # Helm's post-renderer leaves out what is empty.
            del metadata["annotations"]
    return result


def _is_checksum(key: str, value: Any) -> bool:
    return key.startswith(CHECKSUM) or bool(_CHECKSUM_KEY.search(key) and _CHECKSUM_VALUE.fullmatch(str(value)))


def _drop(metadata: dict[str, Any], field: str, dropped: Callable[[str, Any], bool]) -> None:
    members = metadata.get(field)
    if isinstance(members, dict):
        metadata[field] = {key: value for key, value in members.items() if not dropped(str(key), value)}


def _json(value: Any) -> str:
    return json.dumps(value, sort_keys=True, separators=(",", ":"), default=str)


def _text_digest(text: str) -> str:
    return hashlib.blake2b(text.encode("utf-8", "surrogatepass"), digest_size=16).hexdigest()


_SETS: Final = 64
"""Maximum number of volumes that are checked for each volume template of a StatefulSet."""


def data_uses(component: str, objects: Iterable[Mapping[str, Any]], target: str = "") -> tuple[DataUse, ...]:
    """The data that rendered ``objects`` of a release in ``target`` contain and refer to, without duplicates."""
    # Nothing runs in a further namespace, so what an object there refers to is not used.
    uses = (
        replace(use, ref=replace(use.ref, namespace=namespace))
        for obj in objects
        for use in _data_uses_of(component, obj)
        if not (namespace := further_namespace(obj, target)) or use.ref == ref_of(obj)
    )
    return tuple(dict.fromkeys(uses))


def _data_uses_of(component: str, obj: Mapping[str, Any]) -> Iterator[DataUse]:
    kind, meta = str(obj.get("kind", "")), map_at(obj.get("metadata"))
    name = name_of(obj)
    carrier_name = f"{kind} {name}"
    if kind in LABELED_KINDS:
        yield DataUse(component, _ref(kind, name), "brought by the chart", label=_label(meta))
    maps = list(_maps_in(obj))
    for path, key, value in maps:
        for ref, field in _references(key, value):
            yield DataUse(component, ref, f"{carrier_name}, {path}.{field}")
    for path, _, volume in maps:
        if template := map_at(volume, "ephemeral", "volumeClaimTemplate"):
            ref = _ref("PersistentVolumeClaim", f"{name}-{volume.get('name')}")
            usage = f"{carrier_name}, {path}.ephemeral.volumeClaimTemplate"
            yield DataUse(component, ref, usage, label=_label(map_at(template, "metadata")))
    if kind == "StatefulSet":
        yield from _claims(component, obj, name)


def _maps_in(value: Any, path: str = "", key: str = "") -> Iterator[tuple[str, str, Manifest]]:
    """Every map in a value, with its path, and with its key unless it is the item of a list."""
    if isinstance(value, list):
        for index, member in enumerate(value):
            yield from _maps_in(member, f"{path}[{_key(member, index)}]")
    elif isinstance(value, Mapping):
        yield path, key, value
        for name, member in value.items():
            yield from _maps_in(member, f"{path}.{name}" if path else str(name), str(name))


def _references(key: str, value: Manifest) -> Iterator[tuple[Ref, str]]:
    """The objects with data to which a map with this key refers, each with the field that has its name."""
    for kind, field in _NAMED.get(key, ()):
        if isinstance(value.get(field), str):
            yield _ref(kind, value[field]), field
    if key in ("dataSource", "dataSourceRef") and value.get("kind") == "PersistentVolumeClaim":
        yield _ref("PersistentVolumeClaim", str(value.get("name"))), "name"


_NAMED: Final[Mapping[str, tuple[tuple[str, str], ...]]] = {
    "configMapKeyRef": (("ConfigMap", "name"),),
    "configMapRef": (("ConfigMap", "name"),),
    # As a volume, and as a source of a projected one.
    "configMap": (("ConfigMap", "name"),),
    "secretKeyRef": (("Secret", "name"),),
    "secretRef": (("Secret", "name"),),
    # A volume says secretName, a projected source name.
    "secret": (("Secret", "secretName"), ("Secret", "name")),
    "persistentVolumeClaim": (("PersistentVolumeClaim", "claimName"),),
}
"""What a field of that name refers to, and by which field in it."""


def _claims(component: str, obj: Mapping[str, Any], name: str) -> Iterator[DataUse]:
    """The volumes that a StatefulSet creates or finds for its pods."""
    spec = map_at(obj.get("spec"))
    replicas, start = spec.get("replicas", 1), map_at(spec.get("ordinals")).get("start", 0)
    if not isinstance(replicas, int) or not isinstance(start, int):
        replicas, start = 1, 0
    for template in spec.get("volumeClaimTemplates") or ():
        meta = map_at(map_at(template).get("metadata"))
        usage = f"StatefulSet {name}, spec.volumeClaimTemplates[{meta.get('name')}]"
        for number in range(start, start + min(max(replicas, 1), _SETS)):
            ref = _ref("PersistentVolumeClaim", f"{meta.get('name')}-{name}-{number}")
            yield DataUse(component, ref, usage, label=_label(meta))


def _key(member: Any, index: int) -> str:
    """The key of a list entry in a path: its name, or its index."""
    return str(member["name"]) if isinstance(member, Mapping) and isinstance(member.get("name"), str) else str(index)


def _label(meta: Mapping[str, Any]) -> str | None:
    label = map_at(meta.get("labels")).get(DATA_CLASS_LABEL)
    return None if label is None else str(label)


def _ref(kind: str, name: str) -> Ref:
    return Ref("v1", kind, name)
