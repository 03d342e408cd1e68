"""What a promotion would change in its target: versions, values, objects, and single fields."""

import json
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Any, Final

import semver

from lockflight.api.changerequest import FieldChange
from lockflight.api.deployer import describe_deployer
from lockflight.api.services import Departure
from lockflight.api.standardchange import VersionBump
from lockflight.policy.live.facts import is_test_hook
from lockflight.policy.plans.footprint import VERSION_LABELS, hooks_of
from lockflight.policy.plans.hooks import is_hook, name_of, names_when_rendered_again, renamed_hooks, with_name
from lockflight.policy.plans.stand_ins import CHECKSUM
from lockflight.policy.plans.whole_difference import MAX_EXCERPT, WholeChange, shortened
from lockflight.policy.terms.digests import child_path, shorten_path
from lockflight.policy.terms.helm_history import running_revisions
from lockflight.policy.terms.placement import qualified_name
from lockflight.policy.terms.plan import Footprint, Plan, Revision
from lockflight.policy.terms.services import describe_absence
from lockflight.policy.terms.status_text import join_names as join_names
from lockflight.policy.terms.versions import is_same_chart_version, is_version, parse_chart_version, parse_version

_NONE: Final = "nothing"


class VersionStep(StrEnum):
    """The size of a version change."""

    SAME = "Same"
    PATCH = "Patch"
    MINOR = "Minor"
    MAJOR = "Major"
    DOWN = "Down"
    UNKNOWN = "Unknown"

    def within(self, limit: VersionBump) -> bool:
        """Whether the version rises by at most ``limit``. An unchanged version is within, a lower one is not."""
        if self in (VersionStep.DOWN, VersionStep.UNKNOWN):
            return False
        return self is VersionStep.SAME or VersionBump(self.value).rank <= limit.rank


@dataclass(frozen=True, slots=True)
class VersionChange:
    """Version before and after, of the application (``of`` is empty) or of a component's chart."""

    chart_of: str
    before: str
    after: str
    step: VersionStep
    absence: Departure | None = None
    """How the application has left, if it returns."""

    def __str__(self) -> str:
        if self.before == _NONE and self.absence is not None:
            return f"returns with version {self.after} after {describe_absence(self.absence)}"
        if self.before == _NONE:
            return f"first installation, version {self.after}"
        subject = f"chart of {self.chart_of}" if self.chart_of else "version"
        return f"{subject} {self.before} → {self.after} ({self.step})"


@dataclass(frozen=True, slots=True)
class ObjectChange:
    """An object that is added, changed, removed, or moved to another component."""

    kind: str
    name: str
    action: str
    keys: tuple[str, ...] = ()
    """For a Secret: the keys whose values change, if nothing else does."""
    is_test: bool = False
    """Only ``helm test`` applies it."""

    def __str__(self) -> str:
        if self.keys:
            return f"{self.kind} {self.name}: {join_names(self.keys, 5)} {self.action}"
        return f"{self.kind} {self.name} {self.action}"


@dataclass(frozen=True, slots=True)
class Reach:
    """Objects with which a release reaches beyond its namespace, as text."""

    changed: tuple[str, ...] = ()
    kept: tuple[str, ...] = ()

    def __str__(self) -> str:
        return join_names((*self.changed, *self.kept), 5)


@dataclass(frozen=True, slots=True)
class PlanDifference:
    """Everything that differs between the running release and a plan."""

    version: VersionChange
    charts: tuple[VersionChange, ...] = ()
    replaced: tuple[str, ...] = ()
    """Components that are added, removed, or get another chart or deployer, as text."""
    values: tuple[tuple[str, str], ...] = ()
    """Helm release and JSON pointer of each changed value."""
    objects: tuple[ObjectChange, ...] = ()
    unstable: tuple[str, ...] = ()
    """Helm releases that cannot be compared because they render differently each time."""
    first: bool = False
    """Nothing is running yet."""
    workloads: tuple[str, ...] = ()
    """New objects that create pods, as text, without tests."""
    images: tuple[str, ...] = ()
    """New images, without their version."""
    host_access: tuple[str, ...] = ()
    """New access of pods to their nodes, as text."""
    steps: tuple[str, ...] = ()
    """External steps, as text. They cannot be compared."""
    random_hooks: tuple[str, ...] = ()
    """Helm releases that were compared although their tests, or the names of their hooks, differ each time."""
    wildcard_roles: Reach = Reach()
    further_objects: Reach = Reach()
    """Those in further namespaces."""

    @property
    def kinds(self) -> tuple[str, ...]:
        """The kinds of changed objects, sorted, without duplicates."""
        return tuple(sorted({touched.kind for touched in self.objects}))

    @property
    def summary(self) -> str:
        """The differences on one line."""
        parts = [str(self.version), *(str(move) for move in self.charts), *self.replaced]
        if roles := str(self.wildcard_roles):
            parts.append(f"roles with wildcards: {roles}")
        if further := str(self.further_objects):
            parts.append(f"in further namespaces: {further}")
        if self.values:
            parts.append(f"values {join_names(pointer for _, pointer in self.values)}")
        if self.objects:
            parts.append(f"objects {join_names(map(str, self.objects))}")
        parts += self.steps
        if self.unstable:
            parts.append(f"{', '.join(self.unstable)} cannot be compared (renders differently twice)")
        return "; ".join(parts)


def compare_with_plan(
    running: Sequence[Footprint],
    plan: Plan,
    *,
    before: str,
    after: str,
    takeovers: Iterable[str] = (),
    absence: Departure | None = None,
) -> PlanDifference:
    """Compare what is running with ``plan``. ``before`` (may be empty) and ``after`` are application versions.

    ``takeovers`` say whose it is so far, if it is not the running application. ``absence`` says how it has left.
    """
    if plan.hands_over:
        running = ()
    names = {p.name for p in running}
    new = {p.name: p.upgrade if p.upgrade is not None and p.name in names else p for p in plan.parts}
    old = {p.name: _with_planned_hook_names(p, new.get(p.name)) for p in running}
    unstable = tuple(name for name, part in new.items() if part.unstable and not part.only_hooks_are_random)
    charts: list[VersionChange] = []
    replaced = [] if plan.removes else list(takeovers)
    values: list[tuple[str, str]] = []
    objects: list[ObjectChange] = []
    for name in sorted(old.keys() | new.keys()):
        old_footprint, becomes = old.get(name), new.get(name)
        if old_footprint is None or becomes is None:
            replaced.append(f"component {name} {'added' if old_footprint is None else 'removed'}")
        elif old_footprint.chart != becomes.chart:
            replaced.append(f"chart of {name} {old_footprint.chart} → {becomes.chart}")
        elif not is_same_chart_version(old_footprint.chart_version, becomes.chart_version):
            step = version_step(old_footprint.chart_version, becomes.chart_version, parse_chart_version)
            charts.append(VersionChange(name, old_footprint.chart_version, becomes.chart_version, step))
        elif old_footprint.chart_digest and becomes.chart_digest and old_footprint.chart_digest != becomes.chart_digest:
            replaced.append(f"chart of {name} {old_footprint.chart_version} has different content")
        if old_footprint is not None and becomes is not None and old_footprint.tool != becomes.tool:
            replaced.append(
                f"deployer of {name} {describe_deployer(old_footprint.tool)} → {describe_deployer(becomes.tool)}"
            )
        values += [(name, pointer) for pointer in _changed_values(old_footprint, becomes)]
        if name not in unstable:
            objects += changed_objects(old_footprint, becomes)
    objects = list(_with_moves(objects, old, new))
    existing = _owners(old).keys()
    return PlanDifference(
        workloads=tuple(
            identity.replace("/", " ", 1)
            for name, part in sorted(new.items())
            for identity in sorted(
                part.workloads - existing - (old[name].objects.keys() if name in old else frozenset())
            )
            if identity not in _tests(part)
        ),
        images=tuple(sorted({i for p in new.values() for i in p.images} - {i for p in old.values() for i in p.images})),
        host_access=tuple(_host_access(old, new)),
        version=VersionChange(
            "", before or _NONE, after, version_step(before, after) if before else VersionStep.UNKNOWN, absence
        ),
        charts=tuple(charts),
        replaced=tuple(replaced),
        values=tuple(values),
        objects=tuple(objects),
        unstable=unstable,
        random_hooks=tuple(name for name, part in new.items() if part.unstable and name not in unstable),
        wildcard_roles=_reach(old, new, lambda part: part.wildcard_roles),
        # To remove a role takes rights away, but to remove an object from kube-system can break the cluster.
        further_objects=_reach(old, new, lambda part: part.further_objects, with_removed=True),
        first=not running and not plan.removes,
        steps=tuple(f"step {step.name}, taken by others ({step.role}): {step.description}" for step in plan.steps),
    )


def _with_moves(
    changes: Iterable[ObjectChange], old: Mapping[str, Footprint], new: Mapping[str, Footprint]
) -> Iterator[ObjectChange]:
    """The changes, with one instead of two for an object that is handed over to another component."""
    before, after = _owners(old), _owners(new)
    reported: set[str] = set()
    for change in changes:
        identity = f"{change.kind}/{change.name}"
        source, destination = before.get(identity), after.get(identity)
        if source is None or destination is None or source.name == destination.name:
            yield change
        elif identity not in reported:
            reported.add(identity)
            states = [(part.objects[identity], part.secret_data.get(identity)) for part in (source, destination)]
            moved = f"moved to {destination.name}"
            yield ObjectChange(change.kind, change.name, moved if states[0] == states[1] else f"changed and {moved}")


def _owners(parts: Mapping[str, Footprint]) -> Mapping[str, Footprint]:
    """By ``Kind/name``: the component of each object that is no hook."""
    return {
        identity: part
        for part in parts.values()
        for identity in part.objects.keys() - {f"{hook.kind}/{hook.name}" for hook in part.hooks}
    }


def _reach(
    old: Mapping[str, Footprint],
    new: Mapping[str, Footprint],
    select: Callable[[Footprint], frozenset[str]],
    *,
    with_removed: bool = False,
) -> Reach:
    """The objects that ``select`` names. They are compared even if their chart renders differently each time."""
    before, after = (
        {identity: part.objects.get(identity) for part in parts.values() for identity in select(part)}
        for parts in (old, new)
    )
    changed, kept = [], []
    for identity in sorted(after.keys() | before.keys() if with_removed else after):
        name = identity.replace("/", " ", 1)
        if identity not in after:
            changed.append(f"{name} removed")
        elif identity not in before or before[identity] != after[identity]:
            changed.append(f"{name} {'changed' if identity in before else 'added'}")
        else:
            kept.append(name)
    return Reach(tuple(changed), tuple(kept))


def _with_planned_hook_names(running: Footprint, planned: Footprint | None) -> Footprint:
    """What runs, as if its hooks had the names that they get in the plan."""
    renamed = renamed_hooks(running.hooks, planned.hooks if planned else ())
    names = {f"{old.kind}/{old.name}": f"{new.kind}/{new.name}" for old, new in renamed}

    def moved(by_identity: Mapping[str, Any]) -> dict[str, Any]:
        return {names.get(identity, identity): value for identity, value in by_identity.items()}

    return replace(
        running,
        objects=moved(running.objects),
        secret_data=moved(running.secret_data),
        host_access=moved(running.host_access),
    )


def _tests(footprint: Footprint | None) -> frozenset[str]:
    """``Kind/name`` of the objects that only ``helm test`` applies."""
    hooks = footprint.hooks if footprint else ()
    return frozenset(f"{hook.kind}/{hook.name}" for hook in hooks if hook.is_test)


def _host_access(old: Mapping[str, Footprint], new: Mapping[str, Footprint]) -> Iterator[str]:
    owners = _owners(old)
    for name, part in sorted(new.items()):
        for identity, access in sorted(part.host_access.items()):
            owner = owners.get(identity) or old.get(name)
            before = owner.host_access.get(identity, {}) if owner is not None else {}
            added = sorted(access_name for access_name, digest in access.items() if before.get(access_name) != digest)
            if added:
                yield f"{identity.replace('/', ' ', 1)} ({', '.join(added)})"


def running_version(revisions: Iterable[Revision]) -> str:
    """The highest deployed version; empty if Lockflight deployed nothing or the label is invalid."""
    labels = {r.version.replace("_", "+") for r in running_revisions(revisions) if r.version}
    versions = [parse_version(label) for label in labels if is_version(label)]
    return str(max(versions)) if versions else ""


def version_step(before: str, after: str, parse: Callable[[str], semver.Version] = parse_version) -> VersionStep:
    """The size of a version change. Build metadata is ignored; a pre-release to its release is a patch."""
    try:
        old, new = parse(before), parse(after)
    except ValueError:
        return VersionStep.SAME if before == after else VersionStep.UNKNOWN
    if new < old:
        return VersionStep.DOWN
    if new.major != old.major:
        return VersionStep.MAJOR
    if new.minor != old.minor:
        return VersionStep.MINOR
    return VersionStep.SAME if new == old else VersionStep.PATCH


def _changed_values(old_footprint: Footprint | None, becomes: Footprint | None) -> list[str]:
    secret = becomes.secret if becomes else frozenset()
    old, new = old_footprint.values if old_footprint else {}, becomes.values if becomes else {}
    return sorted(p for p in old.keys() | new.keys() if p not in secret and old.get(p) != new.get(p))


def changed_objects(old_footprint: Footprint | None, becomes: Footprint | None) -> list[ObjectChange]:
    """The objects of one Helm release that are added, changed, or removed."""
    old, new = old_footprint.objects if old_footprint else {}, becomes.objects if becomes else {}
    old_tests, new_tests = _tests(old_footprint), _tests(becomes)
    changed = []
    for identity in sorted(old.keys() | new.keys()):
        kind, _, name = identity.partition("/")
        is_test = (identity in new_tests) if identity in new else (identity in old_tests)
        if old.get(identity) != new.get(identity):
            change = "added" if identity not in old else "removed" if identity not in new else "changed"
            changed.append(ObjectChange(kind, name, change, is_test=is_test))
        elif old_footprint is not None and becomes is not None:
            before, after = old_footprint.secret_data.get(identity, {}), becomes.secret_data.get(identity, {})
            keys = tuple(sorted(key for key in before.keys() | after.keys() if before.get(key) != after.get(key)))
            changed += [ObjectChange(kind, name, "changed", keys, is_test)] if keys else []
    return changed


# Field-by-field differences between the running and the planned objects.


MASKED: Final = "(secret)"
RANDOM: Final = "(differs each time)"

_FIRST: Final = ("Deployment", "StatefulSet", "DaemonSet", "CronJob", "Job", "Pod")
_EACH: Final = 8
"""Fields of one object that are shown before the rest of another."""

Fields = Mapping[str, Any]
Objects = Sequence[Mapping[str, Any]]
Hide = Callable[[str], str]


@dataclass(frozen=True, slots=True)
class LimitedChanges:
    """The changes that fit into a status, and how many were left out."""

    changes: tuple[FieldChange, ...] = ()
    more: int = 0


def field_changes(
    running: Objects, planned: Objects, new_again: Objects | None, hide: Hide, target: str = ""
) -> Iterator[FieldChange]:
    """The same as ``whole_changes``, with long values cut."""
    return map(shortened, whole_changes(running, planned, new_again, hide, target))


def whole_changes(
    running: Objects, planned: Objects, new_again: Objects | None, hide: Hide, target: str = ""
) -> Iterator[WholeChange]:
    """Every field that differs between ``running`` and ``planned`` objects of a release in the namespace ``target``.

    ``new_again`` is a second rendering of the plan, to detect random fields. ``hide`` masks values of Secrets in a
    text. Version labels and checksum annotations are ignored.
    """
    running, new_again = _with_hook_names_of(planned, running, new_again)
    old, new = _by_identity(running, target), _by_identity(planned, target)
    rendered_again = new if new_again is None else _by_identity(new_again, target)
    tests = set(_by_identity([each for each in planned if is_test_hook(each)], target))
    tests |= _by_identity([each for each in running if is_test_hook(each)], target).keys() - new.keys()
    for key in sorted(old.keys() | new.keys(), key=_order):
        name, is_test = f"{key[1]} {key[2]}", key in tests
        if key not in new or key not in old:
            yield WholeChange(object=name, how="Added" if key in new else "Removed", test=is_test)
            continue
        fields = _of_object(name, old[key], new[key], rendered_again.get(key, {}), secret=key[1] == "Secret", hide=hide)
        yield from (replace(each, test=True) if is_test else each for each in fields)


def _with_hook_names_of(planned: Objects, running: Objects, again: Objects | None) -> tuple[Objects, Objects | None]:
    """``running`` and ``again``, as if their hooks had the names that they have in ``planned``."""

    def renamed(objects: Objects, names: Mapping[tuple[str, str], str]) -> Objects:
        return [
            with_name(obj, names.get((str(obj.get("kind")), name_of(obj)), name_of(obj))) if is_hook(obj) else obj
            for obj in objects
        ]

    pairs = renamed_hooks(hooks_of(running, running), hooks_of(planned, again or planned))
    return (
        renamed(running, {(old.kind, old.name): new.name for old, new in pairs}),
        None if again is None else renamed(again, names_when_rendered_again(again, planned)),
    )


def limit_changes(changes: Iterable[FieldChange], limit: int) -> LimitedChanges:
    """Keep at most ``limit`` changes, distributed over the objects."""
    rows = list(changes)
    count_by_object: dict[str, int] = defaultdict(int)
    rank = []
    for number, row in enumerate(rows):
        rank.append((count_by_object[row.object] // _EACH, number))
        count_by_object[row.object] += 1
    kept_numbers = sorted(number for _, number in sorted(rank)[:limit])
    return LimitedChanges(tuple(rows[number] for number in kept_numbers), len(rows) - len(kept_numbers))


def fields_of(obj: Mapping[str, Any]) -> dict[str, Any]:
    """Path and value of every leaf field, such as ``spec.containers[app].image``."""
    return dict(_fields(obj, ""))


def _of_object(
    name: str, old: Fields, new: Fields, other: Fields, *, secret: bool, hide: Hide
) -> Iterator[WholeChange]:
    for path in sorted(old.keys() | new.keys()):
        before, after = old.get(path, _ABSENT), new.get(path, _ABSENT)
        random = _json(after) != _json(other.get(path, _ABSENT))
        if not random and _json(before) == _json(after):
            continue
        if random:
            texts: tuple[str | None, str | None] = (None if before is _ABSENT else RANDOM, RANDOM)
        elif secret and path.partition(".")[0].partition("[")[0] in ("data", "stringData"):
            texts = (None if before is _ABSENT else MASKED, None if after is _ABSENT else MASKED)
        else:
            old_text, new_text = (None if value is _ABSENT else hide(_value_text(value)) for value in (before, after))
            is_hidden = old_text == new_text and len(old_text or "") > MAX_EXCERPT
            texts = (MASKED, MASKED) if is_hidden else (old_text, new_text)
        yield WholeChange(object=name, how="Changed", field=path, old=texts[0], new=texts[1], random=random)


def _by_identity(objects: Objects, target: str) -> dict[tuple[str, str, str], Fields]:
    result: dict[tuple[str, str, str], Fields] = {}
    for item in objects:
        group = str(item.get("apiVersion", "")).rpartition("/")[0]
        result[group, str(item.get("kind", "?")), qualified_name(item, target)] = fields_of(item)
    return result


def _order(key: tuple[str, str, str]) -> tuple[int, str, str, str]:
    group, kind, name = key
    return (_FIRST.index(kind) if kind in _FIRST else len(_FIRST), kind, name, group)


def _fields(value: Any, path: str) -> Iterator[tuple[str, Any]]:
    if isinstance(value, Mapping) and value:
        for key, member in value.items():
            if not _is_version_field(path, str(key)):
                yield from _fields(member, shorten_path(child_path(path, str(key))))
    elif isinstance(value, list) and value:
        names = [member.get("name") if isinstance(member, Mapping) else None for member in value]
        all_named = all(isinstance(name, str) for name in names) and len(set(names)) == len(names)
        for index, member in enumerate(value):
            inner = {k: v for k, v in member.items() if k != "name"} if all_named and len(member) > 1 else member
            yield from _fields(inner, shorten_path(f"{path}[{names[index] if all_named else index}]"))
    else:
        yield path, value


def _is_version_field(path: str, key: str) -> bool:
    if path.endswith("metadata.labels"):
        return key in VERSION_LABELS
    return path.endswith("metadata.annotations") and key.startswith(CHECKSUM)


_ABSENT: Final = object()


def _json(value: Any) -> str:
    return "" if value is _ABSENT else json.dumps(value, sort_keys=True, default=str)


def _value_text(value: Any) -> str:
    return value if isinstance(value, str) else _json(value)
