"""Detects drift: compares the live objects in a target namespace with the manifests that were deployed.

There are two checks. ``compare_with_manifests`` runs after each apply and every minute. It covers what decides what
runs (pod specs, configuration data, RBAC rules), also in the pods themselves. The full check covers every field of the
manifest: ``possible_drift`` finds candidates, and ``confirmed_drift`` uses a dry run by the API server to rule out
different notations of one value. A ``Pair`` is a path with its value in the manifest and its live value.
"""

import base64
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from dataclasses import field as dataclass_field
from functools import partial
from typing import Any, Final

from lockflight.api.address import namespace_in
from lockflight.api.common import BREAK_GLASS_KEYS_ANNOTATION, Manifest, shortened
from lockflight.api.environment_rules import DriftField, DriftObject
from lockflight.api.profiles import PodAdditions
from lockflight.api.schema import annotation
from lockflight.formats.findings import drift_description
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.common.numbers import is_same_number
from lockflight.policy.common.pointers import IgnoredFields, child_path, to_pointer
from lockflight.policy.plans.model import Ref
from lockflight.policy.targets.access.profiles import WORKLOAD_IDENTITY
from lockflight.policy.targets.drift.additions import Addition, ConfigMaps, find_additions, with_additions
from lockflight.policy.targets.drift.canary_objects import (
    ROLLOUT_HASH,
    expected_copies,
    is_canary,
    is_controllers_field,
    with_referenced_template,
)
from lockflight.policy.targets.drift.facts import (
    BREAK_GLASS_WRITER_ANNOTATION,
    CONTAINER_FIELDS,
    CONTAINERS,
    DATA_FIELDS,
    POD_FIELDS,
    RBAC_FIELDS,
    Path,
    has_pods,
    is_temporary,
    normalize,
    normalize_quantity,
    pod_specs,
    ref_of,
)
from lockflight.policy.targets.drift.field_managers import added_by_others, autoscaled, manager_of
from lockflight.policy.targets.drift.ignored import ABSENT, Pair, changes_what_runs, is_ignored
from lockflight.policy.targets.health.rollouts import may_be_outdated

Same = Callable[[Any, Any, str], bool]
"""Whether two values of the field that is called so are the same."""

NOTHING_IGNORED: Final = IgnoredFields(())

_SERVERS_METADATA: Final = frozenset(
    {"namespace", "uid", "resourceVersion", "generation", "creationTimestamp", "managedFields"}
)
# Added by Helm, and by the admission policy that records break-glass users.
_HELMS_METADATA: Final = frozenset(
    {
        "app.kubernetes.io/managed-by",
        "meta.helm.sh/release-name",
        "meta.helm.sh/release-namespace",
        BREAK_GLASS_WRITER_ANNOTATION,
        BREAK_GLASS_KEYS_ANNOTATION,
    }
)


@dataclass(frozen=True, slots=True)
class Difference:
    """A field that differs from what was deployed. Only images, numbers, and booleans are quoted."""

    ref: Ref
    path: str
    """A JSON pointer; empty: the whole object."""
    what: str
    value: str = ""
    """A digest of the current value; empty if it may be secret."""
    manager: str = ""
    """The field manager that last wrote the field, if known."""
    field: str = ""
    """The readable path, with list items by name."""
    pod: str = ""
    """The pod in which it was found; ``ref`` is its owner."""
    by: str = ""
    """The person who made the change, if known."""
    former_what: str = dataclass_field(default="", compare=False, repr=False)
    """``what`` as digests of version 1 have it; empty if that is the same."""
    adds_image: bool = dataclass_field(default=False, compare=False, repr=False)
    """Whether it is an added container, whose image ``what`` names."""
    additions: tuple[Addition, ...] = dataclass_field(default=(), compare=False, repr=False)
    """The additions to a pod of which it consists."""

    def __str__(self) -> str:
        return f"{self.ref}{f' {self.path}' if self.path else ''} {self.what}{self._describe_writer}"

    @property
    def readable(self) -> str:
        """The difference as text with the readable path."""
        location = f"Pod {self.pod} of {self.ref}" if self.pod else str(self.ref)
        return f"{location}{f': {self.field}' if self.field else ''} {self.what}{self._describe_writer}"

    @property
    def _describe_writer(self) -> str:
        return f" by {self.manager}" if self.manager else ""


def missing_object(desired: Mapping[str, Any], target: str) -> Difference:
    """The difference for an object of a release in ``target`` that does not exist."""
    return Difference(ref_of(desired, target), "", "is missing")


def differences(
    desired: Mapping[str, Any], live: Mapping[str, Any], pairs: Iterable[Pair], pod: str = ""
) -> Iterator[Difference]:
    """Turn field ``pairs`` into differences. If a field and its parent differ, only the parent is reported."""
    ref, fields = ref_of(desired), {path: (before, now) for path, before, now in pairs}
    for path, (before, now) in fields.items():
        if any(path[:n] in fields for n in range(1, len(path))):
            continue
        yield Difference(
            ref,
            to_pointer(path),
            _what(ref, path, before, now),
            "" if ref.kind == "Secret" else _digest(None if now is ABSENT else now),
            manager_of(live, path),
            _readable(path, desired if now is ABSENT else live),
            pod,
            former_what=drift_description(ref.kind, path, before, now, ABSENT),
            adds_image=_added_image(path, before, now) is not None,
        )


def runtime_differences(desired: Mapping[str, Any], live: Mapping[str, Any]) -> Iterator[Pair]:
    """Every difference in pod specs, configuration data, and RBAC rules."""
    for name in DATA_FIELDS:
        yield from _configuration(desired, live, name)
    # Kubernetes writes the rules of a role that aggregates others.
    is_aggregated = desired.get("kind") == "ClusterRole" and desired.get("aggregationRule")
    for name in ("aggregationRule",) if is_aggregated else RBAC_FIELDS.get(str(desired.get("kind")), ()):
        yield from _all_field_differences(desired.get(name), live.get(name), (name,))
    pods, live_pods = dict(pod_specs(desired)), dict(pod_specs(live))
    for path, spec in pods.items():
        if path in live_pods:
            yield from pod_differences(spec, live_pods[path], path)
        else:
            yield path, spec, ABSENT
    if pods:
        yield from ((path, ABSENT, spec) for path, spec in live_pods.items() if path not in pods)


def pod_differences(desired: Mapping[str, Any], live: Mapping[str, Any], path: Path) -> Iterator[Pair]:
    """Every difference between two pod specs that affects what runs, and under which account."""
    if _account(desired) != _account(live):
        name = "serviceAccountName"
        yield (*path, name), desired.get(name, ABSENT), live.get(name, ABSENT)
    for name in POD_FIELDS:
        yield from _all_field_differences(desired.get(name), live.get(name), (*path, name))
    for kind in CONTAINERS:
        yield from _items(desired.get(kind) or [], live.get(kind) or [], (*path, kind), _container)


def all_differences(desired: Mapping[str, Any], live: Mapping[str, Any]) -> Iterator[Pair]:
    """Runtime differences, all other fields of the manifest that differ, and fields added by others."""
    desired, live = _as_stored(desired), without_token(desired, live)
    yield from runtime_differences(desired, live)
    for path, spec in pod_specs(desired):
        live_pod = dict(pod_specs(live)).get(path, {})
        if not spec.get("hostAliases") and live_pod.get("hostAliases"):
            yield (*path, "hostAliases"), ABSENT, live_pod["hostAliases"]
    yield from _walk(_chart_fields(desired), _chart_fields(live), (), _manifest_matches, additions=False)
    for path in added_by_others(desired, live):
        yield path, ABSENT, _at(live, path)


def fulfills(live: Any, desired: Any) -> bool:
    """Whether the value of a live field has all that the manifest's has. It may have defaults besides."""
    return next(_walk(desired, live, (), _manifest_matches, additions=False), None) is None


def live_changes(before: Mapping[str, Any], now: Mapping[str, Any]) -> Iterator[Pair]:
    """Every difference between two objects as returned by the API server."""
    return _walk(_chart_fields(before), _chart_fields(now), (), _equal)


def _container(desired: Mapping[str, Any], live: Mapping[str, Any], path: Path) -> Iterator[Pair]:
    for name in CONTAINER_FIELDS:
        yield from _all_field_differences(desired.get(name), live.get(name), (*path, name))


def _all_field_differences(desired: Any, live: Any, path: Path) -> Iterator[Pair]:
    """All differences including added fields, except defaults of the API server."""
    return _walk(desired, live, path, _same_meaning)


def _walk(before: Any, now: Any, path: Path, is_same: Same, *, additions: bool = True) -> Iterator[Pair]:
    """Every field that differs. Added fields only with ``additions``; added list items always."""
    if is_same(before, now, str(path[-1]) if path else ""):
        return
    if isinstance(before, Mapping) and isinstance(now, Mapping):
        for key in dict.fromkeys((*before, *(now if additions else ()))):
            yield from _walk(before.get(key), now.get(key), (*path, key), is_same, additions=additions)
    elif isinstance(before, list) and isinstance(now, list):
        yield from _items(before, now, path, partial(_walk, is_same=is_same, additions=additions))
    else:
        yield path, _given(before), _given(now)


def _configuration(desired: Mapping[str, Any], live: Mapping[str, Any], name: str) -> Iterator[Pair]:
    """Every key that differs. Configuration data has no defaults."""
    before, now = desired.get(name) or {}, live.get(name) or {}
    if not isinstance(before, Mapping) or not isinstance(now, Mapping):
        return
    if not before and live.get("type") == "kubernetes.io/service-account-token":
        # The cluster fills it in.
        return
    for key in dict.fromkeys((*before, *now)):
        if key not in before or (before[key] or "") != (now.get(key) or ""):
            yield (name, key), before.get(key, ABSENT), now.get(key, ABSENT)


def _items(
    before: list[Any], now: list[Any], path: Path, compare: Callable[[Any, Any, Path], Iterator[Pair]]
) -> Iterator[Pair]:
    """Compare list items by name if all have one, otherwise by index."""
    keys, other_items = _keys(before, now)
    positions = {key: index for index, key in enumerate(other_items)}
    for index, key in enumerate(keys):
        if key in positions:
            yield from compare(before[index], now[positions[key]], (*path, positions[key]))
        else:
            yield (*path, index), before[index], ABSENT
    own_keys = set(keys)
    yield from (((*path, index), ABSENT, now[index]) for key, index in positions.items() if key not in own_keys)


def _keys(before: list[Any], now: list[Any]) -> tuple[list[Any], list[Any]]:
    """The keys of the items in both lists: the first identifying field that all of them have, or their index."""
    for key in ("name", "containerPort", "port", "mountPath"):
        # An empty name is as good as none: the API server drops it.
        if all(isinstance(item, Mapping) and item.get(key) not in (None, "") for item in (*before, *now)):
            both_keys = [item[key] for item in before], [item[key] for item in now]
            if all(len(set(map(str, keys))) == len(keys) for keys in both_keys):
                return both_keys
            break
    return list(range(len(before))), list(range(len(now)))


def _what(ref: Ref, path: Path, before: Any, now: Any) -> str:
    if now is ABSENT:
        return "is missing"
    if before is ABSENT:
        image = _added_image(path, before, now)
        return f"was added, with image {_short(image)}" if image else "was added"
    if ref.kind == "Secret" or path[0] in (*DATA_FIELDS, "stringData"):
        return "was changed"
    if path[-1] == "image" or all(isinstance(v, bool | int | float) for v in (before, now)):
        return f"is {_short(now)}, promoted was {_short(before)}"
    return "was changed"


def _digest(value: Any) -> str:
    try:
        return canonical_digest(value)
    except ValueError:
        # Custom resources may hold numbers that canonical JSON has no form for.
        return canonical_digest(repr(value))


def _short(value: Any) -> str:
    text = {True: "true", False: "false"}[value] if isinstance(value, bool) else str(value)
    return shortened(text, 256)


def _readable(path: Path, obj: Any) -> str:
    text = ""
    for segment in path:
        if isinstance(segment, int):
            obj = obj[segment] if isinstance(obj, list) and segment < len(obj) else None
            name = obj.get("name") if isinstance(obj, Mapping) else None
            text += f"[{name or segment}]"
        else:
            obj = obj.get(segment) if isinstance(obj, Mapping) else None
            text = child_path(text, segment)
    return text


def _chart_fields(obj: Mapping[str, Any]) -> Mapping[str, Any]:
    """An object without the fields that the API server and Helm add."""
    metadata = {key: value for key, value in (obj.get("metadata") or {}).items() if key not in _SERVERS_METADATA}
    for name in ("labels", "annotations"):
        values = metadata.get(name) or {}
        metadata[name] = {key: value for key, value in values.items() if key not in _HELMS_METADATA}
    content = {key: value for key, value in obj.items() if key not in ("apiVersion", "kind", "status")}
    return {**content, "metadata": metadata}


def _as_stored(desired: Mapping[str, Any]) -> Mapping[str, Any]:
    """The manifest as the API server stores it: a Secret's stringData becomes data."""
    string_data = desired.get("stringData")
    if desired.get("kind") != "Secret" or not isinstance(string_data, Mapping):
        return desired
    encoded = {key: base64.b64encode(str(value).encode()).decode() for key, value in string_data.items()}
    stored = {key: value for key, value in desired.items() if key != "stringData"}
    return {**stored, "data": {**(desired.get("data") or {}), **encoded}}


def _account(pod: Mapping[str, Any]) -> Any:
    return pod.get("serviceAccountName") or pod.get("serviceAccount") or "default"


def _at(value: Any, path: Sequence[str | int]) -> Any:
    for segment in path:
        value = value[segment]
    return value


def _given(value: Any) -> Any:
    return ABSENT if _empty(value) else value


def _empty(value: Any) -> bool:
    return value is None or value in ("", [], {})


def _same_meaning(desired: Any, live: Any, key: str) -> bool:
    return bool(normalize(desired, key) == normalize(live, key))


def _manifest_matches(desired: Any, live: Any, _: str) -> bool:
    """Whether the live value matches the manifest. Quantities may have different units."""
    if _empty(desired):
        return True
    if isinstance(desired, bool) or isinstance(live, bool):
        return desired is live
    plain_types = (str, int, float)
    if isinstance(desired, plain_types) and isinstance(live, plain_types):
        return (
            desired == live
            or is_same_number(desired, live)
            or normalize_quantity(str(desired)) == normalize_quantity(str(live))
        )
    return False


def _equal(before: Any, now: Any, _: str) -> bool:
    return bool(before == now)


# Drift: differences between a target and what was last promoted, without the API server's defaults.


_MAX_LISTED: Final = 8
_MAX_DESCRIBED: Final = 3


@dataclass(frozen=True, slots=True)
class Drift:
    """The differences found in one target."""

    differences: tuple[Difference, ...] = ()
    digest: str = ""
    """A digest of all differences; empty if there are none."""
    revisions: str = ""
    """The Helm revisions that the target was compared with."""
    unfinished: tuple[str, ...] = ()
    """Helm releases that were not compared because Lockflight's last action on them failed."""
    count: int = 0
    """The number of differences; ``found`` may be truncated."""
    to_roll_back: tuple[tuple[str, int], ...] = ()
    """The Helm releases with drift, each with the revision that restores it."""
    to_reinstall: tuple[str, ...] = ()
    """Helm releases that cannot be restored because Helm has no record of them."""


def drift_of(
    differences: Sequence[Difference],
    namespace: str,
    revisions: str,
    unfinished: Sequence[str],
    stored: str | None,
) -> Drift:
    """Sort the differences and compute their digest. Keep ``stored`` if it is their digest in the older format."""
    rows = tuple(sorted(differences, key=lambda f: (f.ref.kind, f.ref.qualified_name, f.path)))

    def digest_with(what: Callable[[Difference], str]) -> str:
        listed = [[f.ref.api_version, f.ref.kind, f.ref.qualified_name, f.path, what(f), f.value] for f in rows]
        return canonical_digest({"namespace": namespace, "revisions": revisions, "drift": listed})

    digest = digest_with(lambda f: f.what) if rows else ""
    if rows and stored and stored != digest and stored == digest_with(lambda f: f.former_what or f.what):
        digest = stored
    return Drift(rows, digest, revisions, tuple(unfinished), len(rows))


def as_helm_applies(obj: Mapping[str, Any], helm_release: str, namespace: str) -> Mapping[str, Any]:
    """A manifest with the label and annotations that Helm adds."""
    meta = obj.get("metadata") or {}
    labels = {**(meta.get("labels") or {}), "app.kubernetes.io/managed-by": "Helm"}
    names = {"meta.helm.sh/release-name": helm_release, "meta.helm.sh/release-namespace": namespace_in(namespace)}
    annotations = {**(meta.get("annotations") or {}), **names}
    return {**obj, "metadata": {**meta, "labels": labels, "annotations": annotations}}


def added(
    desired: Mapping[str, Any],
    live: Mapping[str, Any],
    ignored: IgnoredFields,
    additions: PodAdditions = WORKLOAD_IDENTITY,
) -> tuple[Path, ...]:
    """The fields of a live object that its manifest does not have, and that count as drift."""
    desired = with_additions(desired, without_token(desired, live), additions)
    return tuple(dict.fromkeys(pair[0] for pair in _added_fields(desired, live) if not is_ignored(pair, ignored)))


def possible_drift(
    desired: Mapping[str, Any],
    live: Mapping[str, Any],
    ignored: IgnoredFields,
    additions: PodAdditions = WORKLOAD_IDENTITY,
) -> tuple[Difference, ...]:
    """Differences between a recorded manifest and the live object.

    Some may only be different notations of one value: ``confirmed_drift`` rules those out.
    """
    live = without_token(desired, live)
    desired = with_additions(desired, live, additions)
    return _relevant_differences(desired, live, ignored, all_differences(desired, live))


def confirmed_drift(
    desired: Mapping[str, Any],
    reapplied: Mapping[str, Any],
    live: Mapping[str, Any],
    ignored: IgnoredFields,
    additions: PodAdditions,
) -> tuple[Difference, ...]:
    """Differences between the live object and the result ``reapplied`` of a dry-run apply of ``desired``."""
    reapplied, live = without_token(desired, reapplied), without_token(desired, live)
    desired, reapplied = with_additions(desired, live, additions), with_additions(reapplied, live, additions)
    return _relevant_differences(
        desired, live, ignored, (*_added_fields(desired, live), *live_changes(reapplied, live))
    )


def drift_status(differences: Sequence[Difference]) -> tuple[DriftObject, ...]:
    """The first differences, for the Environment's status."""
    objects: dict[Ref, list[DriftField]] = {}
    for each in differences:
        field = DriftField(path=each.path[:512], what=each.what[:256], manager=each.manager[:128] or None)
        objects.setdefault(each.ref, []).append(field)
    return tuple(
        DriftObject(kind=ref.kind[:63], name=ref.qualified_name[:253], fields=tuple(fields[:_MAX_LISTED]))
        for ref, fields in list(objects.items())[:_MAX_LISTED]
    )


def describe_differences(differences: Sequence[Difference], count: int = 0) -> str:
    """The first few differences as one sentence."""
    unlisted = max(count, len(differences)) - _MAX_DESCRIBED
    return "; ".join(map(str, differences[:_MAX_DESCRIBED])) + (f"; and {unlisted} more" if unlisted > 0 else "")


def _added_fields(desired: Mapping[str, Any], live: Mapping[str, Any]) -> list[Pair]:
    return [pair for pair in all_differences(desired, live) if pair[1] is ABSENT]


def _relevant_differences(
    desired: Mapping[str, Any], live: Mapping[str, Any], ignored: IgnoredFields, pairs: Iterable[Pair]
) -> tuple[Difference, ...]:
    """Differences without ignored fields, replicas that an autoscaler controls, and the routing of canaries."""
    scaled = autoscaled(live)
    counted = (p for p in pairs if not is_ignored(p, ignored) and not (scaled and p[0] == ("spec", "replicas")))
    return tuple(differences(desired, live, (p for p in counted if not is_controllers_field(live, p[0]))))


# Comparison after each apply and every minute: manifests, live objects, and their pods, without a dry run.


_CLUSTER_CAS: Final = ("kube-root-ca.crt", "openshift-service-ca.crt")


def affects_pods(obj: Manifest) -> bool:
    """Whether the object has pods, configures them, or grants them permissions: it is checked every minute."""
    return obj.get("kind") in ("ConfigMap", *RBAC_FIELDS) or has_pods(obj) or is_canary(obj)


def compare_with_manifests(  # noqa: PLR0913
    manifests: Iterable[Manifest],
    live: Mapping[Ref, Mapping[str, Any]],
    pods: Sequence[Mapping[str, Any]],
    injected: Collection[str],
    ignored: IgnoredFields = NOTHING_IGNORED,
    target: str = "",
    *,
    additions: PodAdditions,
) -> tuple[Difference, ...]:
    """Differences in ``live`` objects and their ``pods``, for a release in the namespace ``target``.

    Sidecars with one of the ``injected`` images are allowed. So are ``additions`` and ``ignored`` fields, except for
    images, commands, and privileges.
    """
    manifests = tuple(manifests)
    manifests += tuple(expected_copies(manifests, live))
    config_maps = {ref_of(obj).name: obj.get("data") or {} for obj in manifests if obj.get("kind") == "ConfigMap"}
    result: list[Difference] = []
    for desired in manifests:
        ref = ref_of(desired, target)
        live_object = live.get(ref)
        if live_object is None:
            result += [] if is_temporary(desired) else [missing_object(desired, target)]
            continue
        live_object = without_token(desired, live_object)
        expected = with_additions(desired, live_object, additions, config_maps)
        pairs = _without_sidecars(runtime_differences(expected, live_object), injected)
        judged = ((pair, is_ignored(pair, ignored)) for pair in pairs)
        found = _not_accepted(expected, live_object, judged, find_additions(desired, live_object, config_maps))
        result += (replace(difference, ref=ref) for difference in found)
        with_template = with_referenced_template(desired, manifests)
        for pod in pods:
            if _made_from_template(ref, pod) and not may_be_outdated(live_object, pod):
                result += _in_pod(with_template, pod, injected, ignored, additions, config_maps)
    return tuple(map(_with_note_on_image, result))


def break_glass_writes(live: Mapping[Ref, Mapping[str, Any]]) -> tuple[Difference, ...]:
    """Objects that somebody changed in a break-glass session."""
    return tuple(
        Difference(ref, "", f"was written by {person} with emergency access", by=person)
        for ref, obj in live.items()
        if (person := annotation(obj, BREAK_GLASS_WRITER_ANNOTATION))
    )


def _without_sidecars(pairs: Iterable[Pair], images: Collection[str]) -> Iterator[Pair]:
    """The differences without added containers that have one of ``images``, and without their volumes.

    The mounts of all other containers are still compared.
    """
    remaining = list(pairs)
    sidecars = {path for path, before, now in remaining if _added_image(path, before, now) in images}
    pods = {path[:-2] for path in sidecars}
    for path, before, now in remaining:
        volume = before is ABSENT and (
            (path[-1] == "volumes" and path[:-1] in pods) or (path[-2:-1] == ("volumes",) and path[:-2] in pods)
        )
        if path not in sidecars and not volume:
            yield path, before, now


def _added_image(path: tuple[str | int, ...], before: Any, now: Any) -> str | None:
    added = before is ABSENT and len(path) > 1 and path[-2] in CONTAINERS and isinstance(now, Mapping)
    return str(now["image"]) if added and now.get("image") else None


def _with_note_on_image(difference: Difference) -> Difference:
    """Add to the difference of an added container that its image is not an allowed one."""
    allow = ", which entry.images.local lacks" if difference.adds_image else ""
    return replace(difference, what=difference.what + allow)


def _not_accepted(
    desired: Manifest, live: Manifest, pairs: Iterable[tuple[Pair, bool]], additions: Iterable[Addition], pod: str = ""
) -> Iterator[Difference]:
    """The differences that count, from ``pairs`` that each say whether the Environment ignores them."""
    counted = [(pair, ignored) for pair, ignored in pairs if not ignored or changes_what_runs(pair)]
    protected = {to_pointer(pair[0]) for pair, ignored in counted if ignored and _added_image(*pair) is None}
    found = tuple(additions) if counted else ()
    for difference in differences(desired, live, (pair for pair, _ in counted), pod):
        note = " (drift.ignore never covers images, commands, and privileges)" if difference.path in protected else ""
        within = f"{difference.path}/"
        refused = (each for each in found if f"{to_pointer(each.path)}/".startswith(within))
        yield replace(difference, what=difference.what + note, additions=tuple(refused))


def _in_pod(
    desired: Manifest,
    pod: Mapping[str, Any],
    injected: Collection[str],
    ignored: IgnoredFields,
    additions: PodAdditions,
    config_maps: ConfigMaps,
) -> Iterator[Difference]:
    """The differences between a pod and its template. A field is ignored by its path in either."""
    template_path, template = next(pod_specs(desired), ((), None))
    if template is None:
        return
    live = {**pod, "spec": _as_in_template(desired, pod.get("spec") or {})}
    # The fields of a pod belong to whichever controller created it, so its managedFields say nothing here.
    planned, admitted = {"spec": template}, {"spec": live["spec"]}
    template = with_additions(planned, admitted, additions, config_maps)["spec"]
    pairs = _without_sidecars(pod_differences(template, live["spec"], ("spec",)), injected)
    judged = (
        (pair, is_ignored(pair, ignored, (*template_path, *_path_in_template(pair[0][1:], template, live["spec"]))))
        for pair in pairs
    )
    found = find_additions(planned, admitted, config_maps)
    yield from _not_accepted({**desired, "spec": template}, live, judged, found, pod=str(pod["metadata"]["name"]))


def _path_in_template(path: Path, template: Manifest, spec: Manifest) -> Path:
    """Where a field of a pod's spec is in its template: an injected container can change the place of the others."""
    if len(path) < 3 or path[0] not in CONTAINERS:
        return path
    kind, name = str(path[0]), _at(spec, path[:2]).get("name")
    names = [container.get("name") for container in template.get(kind) or ()]
    return (kind, names.index(name), *path[2:]) if name in names else path


def without_token(desired: Manifest, live: Manifest) -> Manifest:
    """A chart's own Pod, such as a test, without the token that the API server mounts. Other objects as they are."""
    if desired.get("kind") != "Pod" or any(map(_is_token, (desired.get("spec") or {}).get("volumes") or ())):
        return live
    return {**live, "spec": _as_in_template(desired, live.get("spec") or {})}


def _as_in_template(owner: Manifest, spec: Mapping[str, Any]) -> Mapping[str, Any]:
    """A pod spec without the volumes that the cluster adds: its token, and those of a StatefulSet's claims."""
    volumes = spec.get("volumes") or ()
    tokens = {volume["name"] for volume in volumes if _is_token(volume)}
    templates = (owner.get("spec") or {}).get("volumeClaimTemplates") if owner.get("kind") == "StatefulSet" else None
    claims = {str((claim.get("metadata") or {}).get("name")) for claim in templates or ()}
    template = {**spec, "volumes": [volume for volume in volumes if volume["name"] not in tokens | claims]}
    for kind in CONTAINERS:
        if spec.get(kind):
            template[kind] = [_without_mounts(container, tokens) for container in spec[kind]]
    return template


def _is_token(volume: Mapping[str, Any]) -> bool:
    sources = (volume.get("projected") or {}).get("sources") or ()
    return str(volume.get("name", "")).startswith("kube-api-access-") and all(
        set(source) <= {"serviceAccountToken", "downwardAPI"}
        or (source.get("configMap") or {}).get("name") in _CLUSTER_CAS
        for source in sources
    )


def _without_mounts(container: Mapping[str, Any], volumes: Collection[str]) -> Mapping[str, Any]:
    mounts = [mount for mount in container.get("volumeMounts") or () if mount.get("name") not in volumes]
    return {**container, "volumeMounts": mounts}


def _made_from_template(ref: Ref, pod: Mapping[str, Any]) -> bool:
    """Whether a running or starting pod was created from this object's template."""
    meta, phase = pod.get("metadata") or {}, (pod.get("status") or {}).get("phase")
    if meta.get("deletionTimestamp") or phase in ("Succeeded", "Failed"):
        return False
    owner = next((o for o in meta.get("ownerReferences") or () if o.get("controller")), None)
    if owner is None:
        return False
    if label := {"Deployment": "pod-template-hash", "Rollout": ROLLOUT_HASH}.get(ref.kind):
        expected_name = f"{ref.name}-{(meta.get('labels') or {}).get(label)}"
        return (owner.get("kind"), owner.get("name")) == ("ReplicaSet", expected_name)
    return (owner.get("kind"), owner.get("name")) == (ref.kind, ref.name)
