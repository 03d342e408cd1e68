"""What a promotion would change in its target: versions, values, and objects."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

import semver

from lockflight.api.deployer import describe_deployer
from lockflight.api.services import Departure
from lockflight.api.standardchange import VersionBump
from lockflight.policy.history.running_revisions import running_revisions
from lockflight.policy.plans.comparison import ObjectChange, changed_objects, parts_to_apply
from lockflight.policy.plans.model import Footprint, Plan, Revision
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.releases.services import describe_absence
from lockflight.policy.releases.versions import is_same_chart_version, is_version, parse_chart_version, parse_version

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
    wildcard_roles: Reach = Reach()
    further_objects: Reach = Reach()
    """Those in further namespaces."""

    @property
    def summary(self) -> str:
        """The differences on one line."""
        return "; ".join(self.summary_parts)

    @property
    def summary_parts(self) -> list[str]:
        """The differences, a text for each sort."""
        parts = [str(self.version), *(str(move) for move in self.charts), *self.replaced]
        if roles := str(self.wildcard_roles):
            parts.append(f"roles with wildcards: {roles}")
        if further := str(self.further_objects):
            parts.append(f"in further namespaces: {further}")
        if self.values:
            parts.append(f"values {join_names(pointer for _, pointer in self.values)}")
        if self.objects:
            parts.append(f"objects {join_names(map(str, self.objects))}")
        return [*parts, *self.steps]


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

    ``takeovers`` describe what the release takes over from others. ``absence`` says how the application was removed or
    handed over, if it now returns.
    """
    if plan.hands_over:
        running = ()
    if plan.removes:
        # A removal names one release, but brings no version.
        before = after = before or after
    old, new = {p.name: p for p in running}, parts_to_apply(running, plan)
    charts: list[VersionChange] = []
    replaced = [] if plan.removes else list(takeovers)
    values: list[tuple[str, str]] = []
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
    objects = changed_objects(running, new.values())
    added = (each.new for each in objects if each.old is None and each.new is not None)
    return PlanDifference(
        workloads=tuple(f"{obj.kind} {obj.name}" for obj in added if obj.has_pods and not obj.is_test),
        images=tuple(sorted({i for p in new.values() for i in p.images} - {i for p in old.values() for i in p.images})),
        host_access=tuple(_host_access(objects)),
        version=VersionChange(
            "", before or _NONE, after, version_step(before, after) if before else VersionStep.UNKNOWN, absence
        ),
        charts=tuple(charts),
        replaced=tuple(replaced),
        values=tuple(values),
        objects=tuple(objects),
        wildcard_roles=_reach(old, new, objects, lambda part: part.wildcard_roles),
        # To remove a role takes rights away, but to remove an object from kube-system can break the cluster.
        further_objects=_reach(old, new, objects, lambda part: part.further_objects, with_removed=True),
        first=not running and not plan.removes,
        steps=tuple(f"step {step.name}, taken by others ({step.role}): {step.description}" for step in plan.steps),
    )


def _reach(
    old: Mapping[str, Footprint],
    new: Mapping[str, Footprint],
    changes: Iterable[ObjectChange],
    select: Callable[[Footprint], frozenset[str]],
    *,
    with_removed: bool = False,
) -> Reach:
    """Return the objects that ``select`` picks from a footprint, divided into changed and unchanged ones."""
    before, after = ({identity for part in parts.values() for identity in select(part)} for parts in (old, new))
    changed = {}
    for each in changes:
        was = f"{each.kind}/{each.old.name}" if each.old else ""
        if (identity := f"{each.kind}/{each.name}") in after and each.new is not None:
            if not each.action.startswith("moved"):
                changed[identity] = "changed" if was in before else "added"
        elif with_removed and was in before:
            changed[was] = "removed"
    return Reach(
        tuple(f"{identity.replace('/', ' ', 1)} {how}" for identity, how in sorted(changed.items())),
        tuple(identity.replace("/", " ", 1) for identity in sorted(after - changed.keys())),
    )


def _host_access(changes: Iterable[ObjectChange]) -> Iterator[str]:
    for each in changes:
        before, after = (obj.host_access if obj else {} for obj in (each.old, each.new))
        if added := sorted(name for name, digest in after.items() if before.get(name) != digest):
            yield f"{each.kind} {each.name} ({', '.join(added)})"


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
