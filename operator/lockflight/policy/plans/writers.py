"""Decides whether what others have written into a release's Secrets, ConfigMaps, and CA bundles stays, and is drift.

For example, an application may store a key in its own Secret, but a person may not. Anybody can choose the name of a
field manager, so that only shows that the deployer did not write a field. Who else could have written it follows from
the guard's "lines", each of which allows one subject some operations. If that proves nothing, the key is reported, and
stays.
"""

import copy
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from enum import Enum, auto
from fnmatch import fnmatchcase
from typing import Any, Final

from lockflight.api.common import BREAK_GLASS_ANNOTATION, BREAK_GLASS_KEYS_ANNOTATION, Manifest
from lockflight.api.profiles import PodAdditions
from lockflight.api.schema import at
from lockflight.policy.common.pointers import IgnoredFields
from lockflight.policy.plans.data_objects import has_keys
from lockflight.policy.plans.values.generated import keys_left_behind
from lockflight.policy.targets.drift.facts import DATA_FIELDS, Path
from lockflight.policy.targets.drift.field_managers import manager_of, scaled_by_hand
from lockflight.policy.targets.drift.manifest_comparison import NOTHING_IGNORED, added

_RESOURCES: Final = {"Secret": "secrets", "ConfigMap": "configmaps"}
_WORKLOADS: Final = {
    "Deployment": "deployments.apps",
    "StatefulSet": "statefulsets.apps",
    "DaemonSet": "daemonsets.apps",
}
_PROGRAMS: Final = ("serviceaccount:", "user:system:")
_WITH_WEBHOOKS: Final = ("MutatingWebhookConfiguration", "ValidatingWebhookConfiguration")
_CA_BUNDLES: Final[Mapping[str, tuple[str, ...]]] = {
    "APIService": ("spec",),
    "CustomResourceDefinition": ("spec", "conversion", "webhook", "clientConfig"),
}
_BLANK_BUNDLES: Final = (None, "", "Cg==")
"""The last is a line break, for servers that demanded a value. tools/helm-engine/placeholders.go has the same."""


class KeyWriter(Enum):
    """Who has written a key that the manifest lacks or leaves empty."""

    ALLOWED = auto()
    """An allowed writer: it stays, and is no drift."""
    UNPROVEN = auto()
    """An allowed writer or a person: it stays, and is drift."""
    FOREIGN = auto()
    """It is drift, and the next deployment removes it."""


@dataclass(frozen=True, slots=True)
class Writers:
    """What is known about those who can write in a target namespace."""

    is_guarded: bool = False
    """Whether the guard refuses all others."""
    is_controlled: bool = True
    """Whether changes by hand have to be found, as in UAT and Production."""
    checks_drift: bool = True
    lines: tuple[str, ...] = ()
    """The guard's lines for this namespace, without those of profiles."""
    profile_lines: tuple[str, ...] = ()
    rules: tuple[Manifest, ...] = ()
    """The rules of the release's own roles."""
    _: KW_ONLY
    has_on_call: bool = False
    """Whether ``spec.access`` has an entry with purpose OnCall."""

    def permits(self, operation: str, live: Manifest) -> bool:
        """Whether the rules let somebody ``restart`` or ``scale`` this workload."""
        resource = _WORKLOADS.get(str(live.get("kind")))
        if resource is None:
            return False
        ways = {(operation, resource), ("update", f"{resource}/{operation}")}
        # A line is for one subject. Only the guard makes sure that nobody else has done it.
        return self.has_on_call or (self.is_guarded and any(_permissions(line) & ways for line in self.lines))

    def permitted_replicas(self, desired: Manifest, live: Manifest) -> int | None:
        """The number of replicas, if somebody has scaled the workload as permitted, and the manifest has another."""
        promoted, replicas = at(desired, "spec", "replicas"), at(live, "spec", "replicas")
        differs = isinstance(promoted, int) and isinstance(replicas, int) and promoted != replicas
        return int(replicas) if differs and scaled_by_hand(live) and self.permits("scale", live) else None

    def origin(self, desired: Manifest, live: Manifest, path: Path) -> KeyWriter:
        """Who has written one of ``keys_of_others``."""
        if _written_in_emergency(live, str(path[-1])):
            return KeyWriter.FOREIGN
        subjects = [line.partition(" ")[0] for line in self.lines if _allows(line, live)]
        programs = [subject for subject in subjects if subject.startswith(_PROGRAMS)]
        is_named = bool(programs) or any(_allows(line, live) for line in self.profile_lines)
        if self.is_guarded and is_named and programs == subjects:
            return KeyWriter.ALLOWED
        is_meant_for_others = is_named or _is_left_open(desired, path) or any(_grants(r, live) for r in self.rules)
        if not is_meant_for_others and (self.is_guarded or self.checks_drift):
            return KeyWriter.FOREIGN
        return KeyWriter.UNPROVEN if self.is_controlled else KeyWriter.ALLOWED

    def with_allowed(self, desired: Manifest, live: Manifest) -> Manifest:
        """The manifest with what is no drift, so that a comparison finds only the rest."""
        allowed = (path for path in _filled(desired, live) if self.origin(desired, live, path) is KeyWriter.ALLOWED)
        expected = _with_ca_bundles(with_keys(desired, live, (*allowed, *_left_behind(desired, live))), live)
        replicas = self.permitted_replicas(desired, live)
        return expected if replicas is None else {**expected, "spec": {**expected["spec"], "replicas": replicas}}

    def kept_keys(self, desired: Manifest, live: Manifest, ignored: IgnoredFields = NOTHING_IGNORED) -> list[Path]:
        """The keys of others, and those of earlier revisions, that a deployment leaves as they are."""
        filled = _filled(desired, live)
        kept = [p for p in filled if ignored.covers(p) or self.origin(desired, live, p) is not KeyWriter.FOREIGN]
        return [*kept, *_left_behind(desired, live)]


def rules_of(manifests: Iterable[Manifest]) -> tuple[Manifest, ...]:
    """The rules of the roles among these objects."""
    roles = (obj for obj in manifests if obj.get("kind") in ("Role", "ClusterRole"))
    return tuple(rule for role in roles for rule in role.get("rules") or () if isinstance(rule, Mapping))


def keys_of_others(live: Manifest) -> tuple[Path, ...]:
    """The keys of a live Secret or ConfigMap that somebody else than the deployer has written."""
    if not has_keys(live):
        return ()
    keys = ((field, key) for field in DATA_FIELDS for key in live.get(field) or ())
    return tuple(path for path in keys if manager_of(live, path) or manager_of(live, ("stringData", path[1])))


def removed_fields(
    desired: Manifest, live: Manifest, ignored: IgnoredFields, additions: PodAdditions, writers: Writers
) -> tuple[Path, ...]:
    """What others have added to a live object or filled in, and the next deployment takes away."""
    kept = writers.kept_keys(desired, live, ignored)
    found = dict.fromkeys((*added(desired, live, ignored, additions), *_filled(desired, live)))
    return tuple(path for path in found if path not in kept)


def with_keys(desired: Manifest, live: Manifest, paths: Iterable[Path]) -> Manifest:
    """The manifest with these keys of the live object."""
    result = dict(desired)
    for field, key in paths:
        result[str(field)] = {**(result.get(str(field)) or {}), key: live[str(field)][key]}
        if key in (result.get("stringData") or ()):
            result["stringData"] = {name: text for name, text in result["stringData"].items() if name != key}
    return result


def _declared(desired: Manifest) -> Mapping[str, Any]:
    """The values of a Secret or ConfigMap by key. A key occurs once, and stringData takes precedence."""
    fields = (desired.get(name) for name in (*DATA_FIELDS, "stringData"))
    return {key: value for field in fields if isinstance(field, Mapping) for key, value in field.items()}


def _filled(desired: Manifest, live: Manifest) -> list[Path]:
    """The keys of others that the manifest lacks, or leaves empty although they are not."""
    keys = keys_of_others(live)
    declared = _declared(desired) if keys else {}
    return [
        (field, key)
        for field, key in keys
        if key not in declared or (declared[str(key)] in (None, "") and live[str(field)][key])
    ]


def _left_behind(desired: Manifest, live: Manifest) -> list[Path]:
    """The generated keys of a Secret that a rollback or a removal has kept, and that nobody has written since."""
    keys = keys_left_behind(live).intersection(live.get("data") or ()) if desired.get("kind") == "Secret" else ()
    untouched = (key for key in keys if ("data", key) not in keys_of_others(live))
    declared = _declared(desired) if keys else {}
    return [
        ("data", key) for key in sorted(untouched) if not declared.get(key) and not _is_named_in_emergency(live, key)
    ]


def _is_named_in_emergency(live: Manifest, key: str) -> bool:
    return key in (at(live, "metadata", "annotations", BREAK_GLASS_KEYS_ANNOTATION) or "").split(",")


def _is_left_open(desired: Manifest, path: Path) -> bool:
    """Whether the manifest has the key without a value, or has no value at all."""
    declared = _declared(desired)
    return path[-1] in declared or not any(declared.values())


def _written_in_emergency(live: Manifest, key: str) -> bool:
    annotations = at(live, "metadata", "annotations") or {}
    if BREAK_GLASS_KEYS_ANNOTATION in annotations:
        return _is_named_in_emergency(live, key)
    # The policies of earlier versions only mark the object.
    return BREAK_GLASS_ANNOTATION in annotations


def _permissions(line: str) -> set[tuple[str, str]]:
    """Each operation of a line of the guard with each of its resources."""
    _, operations, resources, *_ = *line.split(" "), "", ""
    return {(operation, resource) for operation in operations.split(",") for resource in resources.split(",")}


def _allows(line: str, live: Manifest) -> bool:
    """Whether a line of the guard lets its subject write the data of this deployed object."""
    _, operations, resources, *limits = *line.split(" "), "", ""
    writes = {"create", "update"} & set(operations.split(",")) and _RESOURCES[live["kind"]] in resources.split(",")
    return bool(writes) and all(_is_within(limit, live["metadata"]) for limit in limits if limit)


def _is_within(limit: str, metadata: Manifest) -> bool:
    """See admission/limits.py. The limit ``own`` never holds for a deployed object."""
    name, _, patterns = limit.partition("=")
    marks = (*(metadata.get("labels") or ()), *(metadata.get("annotations") or ()))
    values: Sequence[str] = {"names": (metadata["name"],), "marked": marks, "only": DATA_FIELDS}.get(name, ())
    return any(fnmatchcase(value, pattern) for value in values for pattern in patterns.split(","))


def _grants(rule: Manifest, live: Manifest) -> bool:
    wanted = {"apiGroups": {""}, "resources": {_RESOURCES[live["kind"]]}, "verbs": {"update", "patch"}}
    names = rule.get("resourceNames")
    return (not names or live["metadata"]["name"] in names) and all(
        any(each in (*values, "*") for each in rule.get(field) or ()) for field, values in wanted.items()
    )


def _with_ca_bundles(desired: Manifest, live: Manifest) -> Manifest:
    """The manifest with the bundles that were injected where it has a placeholder."""
    injected = {
        name: holder.get("caBundle")
        for name, holder in _bundle_holders(live)
        if holder.get("caBundle") not in _BLANK_BUNDLES
    }
    if not injected:
        return desired
    result = copy.deepcopy(desired)
    for name, holder in _bundle_holders(result):
        if name in injected and "caBundle" in holder and holder["caBundle"] in _BLANK_BUNDLES:
            holder["caBundle"] = injected[name]
    return result


def _bundle_holders(obj: Manifest) -> Iterator[tuple[str, dict[str, Any]]]:
    """The maps that can have a field caBundle, each with the name of its webhook."""
    kind, found = str(obj.get("kind")), []
    if kind in _WITH_WEBHOOKS:
        found = [(str(at(hook, "name")), at(hook, "clientConfig")) for hook in obj.get("webhooks") or ()]
    elif kind in _CA_BUNDLES:
        found = [("", at(obj, *_CA_BUNDLES[kind]))]
    return ((name, holder) for name, holder in found if isinstance(holder, dict))
