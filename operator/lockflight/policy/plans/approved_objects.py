"""Compares what Helm is about to apply with the plan, right before it is applied.

A chart can render something else then: with ``lookup``, it reads the cluster, and ``.Release`` tells it the revision.
Helm's post-renderer imports this file, so it has to load quickly.
"""

import json
import zlib
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from lockflight.api.common import Manifest, grouped
from lockflight.policy.common.numbers import is_same_number
from lockflight.policy.plans.cluster_scoped import group_of
from lockflight.policy.plans.images import images_of
from lockflight.policy.plans.placement import further_namespace
from lockflight.policy.plans.same_text import is_same_text

Objects = Sequence[Manifest]
Pair = tuple[Manifest, Manifest]
"""An object in two renderings of the chart, which differ in random values only."""
_Identity = tuple[str, str, str]

_CHECKSUM: Final = "checksum/"
_KEPT_FIELDS: Final[Mapping[str, frozenset[str]]] = {
    "Service": frozenset({"clusterIP", "clusterIPs", "healthCheckNodePort", "nodePort"}),
    "PersistentVolumeClaim": frozenset({"volumeName"}),
}
"""By kind: the fields that the cluster assigns. Charts look them up to keep them."""
_MAX_RENAMED: Final = 300
"""How many objects may have another name than in the plan, because each is compared with those that are missing."""
_MAX_MISSING: Final = 1000
"""With how many missing objects each of those is compared."""
_MAX_SAME: Final = 16
"""How many objects may have the same name, such as hooks, because each is compared with all of them."""


@dataclass(frozen=True, slots=True)
class DifferenceFromPlan:
    """How an object differs from the plan. Each part may contain secret values."""

    object: str
    """Its kind and name."""
    problem: str
    field: str = ""

    def __str__(self) -> str:
        return f"{self.object} {self.problem}"


@dataclass(frozen=True, slots=True)
class ApprovedObjects:
    """What Helm may apply for one component. Nothing else is."""

    planned: Objects = ()
    planned_again: Objects = ()
    """The planned objects, rendered a second time. A value that differs between the two is random."""
    all_fields: bool = True
    """Whether all fields of the objects are compared. Their images always are."""
    kept_secrets: Objects | None = None
    """If set, a Secret may only contain planned or random data, or the data of these Secrets. None allows any data."""

    def find_difference(self, applied: Iterable[Manifest], namespace: str, revision: int) -> DifferenceFromPlan | None:
        """How ``applied`` objects differ from the approved ones; None if they do not.

        ``revision`` is the one that Helm creates. Charts may use its number, such as in the name of a Job.
        """
        planned, again, found = (_by_namespace(part, namespace) for part in (self.planned, self.planned_again, applied))
        for place, objects in found.items():
            if place and place not in planned:
                return DifferenceFromPlan(_describe(objects[0]), "is in another namespace")
        for place in sorted({"", *planned}):
            approved = replace(self, planned=planned[place], planned_again=again[place])
            difference = approved._difference_in_namespace(found[place], revision)  # noqa: SLF001
            if difference is not None:
                return (
                    replace(difference, problem=f"{difference.problem} (in namespace {place})") if place else difference
                )
        return None

    def _difference_in_namespace(self, applied: Objects, revision: int) -> DifferenceFromPlan | None:
        approved = pairs_of(self.planned, self.planned_again)
        missing, unknown = set(approved), []
        for obj in applied:
            identity = identity_of(obj)
            if identity not in approved:
                unknown.append(obj)
                continue
            missing.discard(identity)
            difference = self._differs(approved[identity], obj, revision)
            if difference is not None:
                return difference
        if len(unknown) > _MAX_RENAMED:
            return DifferenceFromPlan(
                _describe(unknown[0]), f"and {len(unknown) - 1} other objects are not in the plan"
            )
        candidates = sorted(missing)[:_MAX_MISSING]
        for obj in unknown:
            names = (each for each in candidates if each in missing)
            renamed = next((each for each in names if _may_become(approved[each], obj, revision)), None)
            if renamed is None:
                return DifferenceFromPlan(_describe(obj), "is not in the plan")
            missing.discard(renamed)
            difference = self._differs(approved[renamed], obj, revision)
            if difference is not None:
                return difference
        missing_objects = (planned for identity in sorted(missing) for planned, _ in approved[identity])
        required = next((obj for obj in missing_objects if not _may_be_missing(obj)), None)
        if required is None:
            return None
        lost = ", so Helm would delete it if it created it" if revision > 1 else ""
        return DifferenceFromPlan(_describe(required), f"is in the plan, but the chart no longer renders it{lost}")

    def differing_fields(self, applied: Iterable[Manifest], revision: int) -> Iterator[tuple[Manifest, str, Any, Any]]:
        """Each object that differs from the planned one of its name, its first such field, and the value in both."""
        approved = pairs_of(self.planned, self.planned_again)
        for obj in applied:
            pairs = approved.get(identity_of(obj), ())[:_MAX_SAME]
            paths = [_Comparison(revision, str(obj.get("kind"))).find(*pair, obj) for pair in pairs]
            if paths and all(paths):
                field = str(paths[0]).strip(".")
                yield obj, field, dict(_fields(pairs[0][0])).get(field), dict(_fields(obj)).get(field)

    def locate(self, difference: DifferenceFromPlan) -> str:
        """The object and the field of a difference, as far as these objects have them; empty if they do not.

        It contains no secret values if these objects were rendered without them.
        """
        obj = next((each for each in self.planned if _describe(each) == difference.object), None)
        if obj is None:
            return ""
        known = (path for path, _ in _fields(obj) if f"{difference.field}.".startswith((f"{path}.", f"{path}[")))
        return f"{_describe(obj)} {max(known, key=len, default='')}".strip()

    def _differs(self, pairs: Sequence[Pair], obj: Manifest, revision: int) -> DifferenceFromPlan | None:
        """How an object differs from the approved one. A hook and another object can have the same name."""
        if len(pairs) > _MAX_SAME:
            return DifferenceFromPlan(_describe(obj), f"is in the plan {len(pairs)} times")
        unplanned = self._unplanned_images(pairs, obj)
        if unplanned:
            return DifferenceFromPlan(_describe(obj), f"has image {unplanned[0]}, which is not in the plan")
        if not self.all_fields:
            return None
        comparison = _Comparison(revision, str(obj.get("kind")))
        paths: list[str] = []
        for pair in pairs:
            path = comparison.find(*pair, obj) or self._find_other_data(pair, obj)
            if path is None:
                return None
            paths.append(path)
        field = paths[0].strip(".")
        return DifferenceFromPlan(_describe(obj), f"differs from the plan in {field}", field)

    def _unplanned_images(self, pairs: Sequence[Pair], obj: Manifest) -> list[str]:
        """Return the object's images that the plan lacks. One that only the second rendering has is unplanned."""
        images = set(images_of(obj)).difference(*(images_of(planned) for planned, _ in pairs))
        if random_images := images & {image for _, again in pairs for image in images_of(again)}:
            images -= random_images & {image for each in self.planned for image in images_of(each)}
        return sorted(images)

    def _find_other_data(self, pair: Pair, obj: Manifest) -> str | None:
        """The path of the first data of a Secret that is not allowed; None if there is none."""
        if self.kept_secrets is None or obj.get("kind") != "Secret":
            return None
        kept = [each for each in self.kept_secrets if identity_of(each) == identity_of(obj)]
        for field in ("data", "stringData"):
            planned, again = ((each.get(field) or {}) for each in pair)
            for key, value in (obj.get(field) or {}).items():
                is_random = planned.get(key) != again.get(key)
                known = [each.get(key) for each in (planned, *((old.get(field) or {}) for old in kept))]
                if not is_random and value not in known:
                    return f".{field}.{key}"
        return None


NOTHING_APPROVED: Final = ApprovedObjects()


@dataclass(frozen=True, slots=True)
class PackedApproval:
    """The compressed objects that may be applied to install a component, and those to upgrade it."""

    install: bytes
    upgrade: bytes

    def of(self, revision: int) -> ApprovedObjects:
        """What may be applied as this revision."""
        planned, again = json.loads(zlib.decompress(self.install if revision == 1 else self.upgrade))
        return ApprovedObjects(planned, again if again is not None else planned)


def pack_approval(install: tuple[Objects, Objects], upgrade: tuple[Objects, Objects]) -> PackedApproval:
    """Compress the objects for an install and for an upgrade. Each argument has the two renderings of the chart."""
    packed = _packed(*install)
    return PackedApproval(packed, packed if upgrade == install else _packed(*upgrade))


def _packed(planned: Objects, again: Objects) -> bytes:
    return zlib.compress(json.dumps([planned, None if again == planned else again]).encode(), level=1)


@dataclass(frozen=True, slots=True)
class _Comparison:
    revision: int
    kind: str

    def find(self, planned: Any, again: Any, applied: Any, path: str = "") -> str | None:
        """The path of the first field of ``applied`` that is in neither rendering; None if there is none."""
        if applied in (planned, again):
            return None
        if isinstance(planned, Mapping) and isinstance(again, Mapping) and isinstance(applied, Mapping):
            members = (
                (f"{path}.{key}", (planned.get(key), again.get(key), applied.get(key)))
                for key in dict.fromkeys((*planned, *again, *applied))
                if not self._is_free(path, str(key))
            )
        elif isinstance(planned, list) and isinstance(again, list) and isinstance(applied, list):
            if len(planned) != len(again):
                return None if any(self.find(each, each, applied) is None for each in (planned, again)) else path
            if len(planned) != len(applied):
                return path
            members = (
                (f"{path}[{index}]", each) for index, each in enumerate(zip(planned, again, applied, strict=True))
            )
        else:
            return None if self._is_same(planned, again, applied, path) else path
        return next((found for field, each in members if (found := self.find(*each, field)) is not None), None)

    def _is_free(self, path: str, key: str) -> bool:
        """Whether charts may change this field: data of Secrets, checksums of it, and what the cluster assigned."""
        if not path:
            return key == "apiVersion" or (self.kind == "Secret" and key in ("data", "stringData"))
        is_assigned = path.startswith(".spec") and key in _KEPT_FIELDS.get(self.kind, ())
        return is_assigned or (path.endswith(".annotations") and key.startswith(_CHECKSUM))

    def _is_kept(self, planned: Any, applied: Any, path: str) -> bool:
        """Whether an upgrade keeps what the cluster has: an autoscaler's replicas, or the default storage class."""
        if self.revision == 1:
            return False
        if path == ".spec.replicas" and self.kind in ("Deployment", "StatefulSet"):
            return all(type(each) is int and each > 0 for each in (planned, applied))
        return path == ".spec.storageClassName" and self.kind == "PersistentVolumeClaim" and _is_empty(planned)

    def _is_same(self, planned: Any, again: Any, applied: Any, path: str) -> bool:
        if self._is_kept(planned, applied, path):
            return True
        if _is_empty(applied):
            return _is_empty(planned) or _is_empty(again)
        if isinstance(planned, str) and isinstance(again, str) and isinstance(applied, str):
            is_metadata = ".annotations." in path or ".labels." in path
            return is_same_text(planned, again, applied, self.revision, hashes=is_metadata)
        if all(isinstance(each, int | float) and not isinstance(each, bool) for each in (planned, again, applied)):
            return bool(planned != again or is_same_number(planned, applied))
        return any(type(each) is type(applied) and each == applied for each in (planned, again))


def random_names(planned: Objects, again: Objects) -> tuple[str, ...]:
    """Return group/kind/name of the objects that both renderings have. A random name is left empty."""
    found = (
        (*identity_of(obj)[:2], identity_of(obj)[2] if identity_of(obj) == identity_of(same_obj) else "")
        for pairs in pairs_of(planned, again).values()
        for obj, same_obj in pairs
    )
    return tuple(sorted(map("/".join, found)))


def _by_namespace(objects: Iterable[Manifest], target: str) -> defaultdict[str, list[Manifest]]:
    """The objects by further namespace; those of the namespace ``target`` have the empty name."""
    return grouped(objects, lambda each: further_namespace(each, target))


def pairs_of(planned: Objects, again: Objects) -> Mapping[_Identity, Sequence[Pair]]:
    """The objects of both renderings, by their identity in ``planned``. Objects with random names keep their
    order."""
    remaining = grouped(again, identity_of)
    known = set(map(identity_of, planned))
    renamed: dict[str, Iterator[Manifest]] = {}
    result: dict[_Identity, list[Pair]] = defaultdict(list)
    for obj in planned:
        identity, kind = identity_of(obj), str(obj.get("kind"))
        if remaining[identity]:
            result[identity].append((obj, remaining[identity].pop(0)))
            continue
        if kind not in renamed:
            new_names = [each for each in again if each.get("kind") == kind and identity_of(each) not in known]
            renamed[kind] = iter(new_names)
        same_obj = next(renamed[kind], None)
        # An object that is rendered only sometimes is not approved.
        if same_obj is not None:
            result[identity].append((obj, same_obj))
    return result


def identity_of(obj: Manifest) -> tuple[str, str, str]:
    """API group, kind, and name."""
    meta = obj.get("metadata") or {}
    return group_of(obj), str(obj.get("kind", "")), str(meta.get("name") or meta.get("generateName") or "")


def _may_become(pairs: Sequence[Pair], obj: Manifest, revision: int) -> bool:
    """Whether ``obj`` is the approved object under a name that differs only in random parts or the revision."""
    group, kind, name = identity_of(obj)
    planned, again = map(identity_of, pairs[0])
    return (group, kind) == planned[:2] and is_same_text(planned[2], again[2], name, revision)


def _may_be_missing(obj: Manifest) -> bool:
    """Whether a chart may leave out the object later, because Helm then keeps it or it has ended by itself."""
    annotations = (obj.get("metadata") or {}).get("annotations") or {}
    is_kept = "helm.sh/hook" in annotations or annotations.get("helm.sh/resource-policy") == "keep"
    # Helm installs the definitions in a chart's folder crds only once.
    return is_kept or obj.get("kind") in ("CustomResourceDefinition", "Job", "Pod")


def _is_empty(value: Any) -> bool:
    return value is None or value in ("", [], {})


def _fields(value: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    """All fields, with their paths in the form of messages."""
    members: Iterable[tuple[str, Any]] = ()
    if isinstance(value, Mapping):
        members = ((f"{path}.{key}".strip("."), member) for key, member in value.items())
    elif isinstance(value, list):
        members = ((f"{path}[{index}]", member) for index, member in enumerate(value))
    for field, member in members:
        yield field, member
        yield from _fields(member, field)


def _describe(obj: Manifest) -> str:
    _, kind, name = identity_of(obj)
    return f"{kind} {name}"
