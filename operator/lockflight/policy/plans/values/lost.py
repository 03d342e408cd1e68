"""Finds the Helm values that people wrote, but that would not reach the chart. See docs/values.md.

For example, they are listed under a misspelled environment, or a hotfix drops a value that production runs with. Gate
Binding, changes, releases, and commands all ask ``lost_values``. A "fix" is a Hotfix or a Config release.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import product
from typing import Any, Final

from lockflight.api import reasons
from lockflight.api.common import Tier, find
from lockflight.api.configuration import ConfigurationState
from lockflight.api.environment import ApplicationValues, Environment, OwnValues, ValuesEntry, ValuesSource
from lockflight.api.next_steps import DELIVERY_TEAM, PLATFORM_TEAM, NextStep, StepAction
from lockflight.api.release import WITHHELD, ChartComponent, EnvironmentValues, Release, ReleaseType
from lockflight.policy.common.commands import create_release_command, edit_environment_command
from lockflight.policy.common.steps import step
from lockflight.policy.plans.values.lost_model import LostValues
from lockflight.policy.plans.values.merging import merge_layers, parse_source, value_layers
from lockflight.policy.plans.values.of_release import ValuePath, by_path, component_layers, selects_image, values_in
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.releases.fixes.inheritance import counterparts
from lockflight.policy.releases.fixes.undoing import Build
from lockflight.policy.releases.services import service_of
from lockflight.policy.releases.versions import version_order
from lockflight.policy.rules.unknown_names import nearest_name

Values = Mapping[str, Any]
_Flat = Mapping[ValuePath, Any]
_MAX_NAMED: Final = 8
_MAX_PATH: Final = 80
_MAX_NAME: Final = 253
_OLD_DIGEST: Final = "the unchanged digest of the image"
_SECRET = sentinel("_SECRET")
"""Stands for each value of a Secret. If those were compared, a Release could be used to guess one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Names:
    """Looks up whether names in values are environments or applications. Each lookup is a search, so it is lazy."""

    environments: Callable[[str], Collection[Tier] | None]
    """For a name: None if the stack has or had such an environment; otherwise, the tiers of those in other stacks."""
    is_application: Callable[[str, bool], bool]
    """Whether the stack has or had an application of that name; with True, whether any stack has."""
    services: Callable[[], Collection[str]]
    """The applications that get the shared values of the environment."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Layers:
    """All that decides which values a release gets in an environment, and what it replaces there."""

    release: Release
    environment: Environment
    effective: EffectiveEnvironment
    names: Names
    running: Sequence[Release] = ()
    """What runs of its service, in any cluster."""
    running_sources: Collection[str] | None = None
    """The sources of the values with which that was deployed; None if no promotion says that."""
    releases: Mapping[str, Release] = field(default_factory=dict)
    """Those of its application, by name."""
    other_productions: Sequence[EffectiveEnvironment] = ()
    sources: Mapping[ValuesSource, Values] = field(default_factory=dict)
    """The content of the entries of ``valuesFrom`` that were read."""

    @property
    def is_fix(self) -> bool:
        """Whether it is a Hotfix or a Config release."""
        return self.release.spec.based_on is not None

    @property
    def charts(self) -> list[ChartComponent]:
        """The components that take values."""
        return [part for part in self.release.spec.parts() if not part.manifests]


def lost_values(layers: Layers) -> tuple[LostValues, ...]:
    """Return the values that a deployment would lose in any cluster. Tiers below UAT are for trying, so not judged."""
    if not _is_judged(layers):
        return ()
    checks = (
        _unknown_environment,
        _unknown_application,
        _former_name,
        _for_manifests,
        _in_baseline,
        _overlapping,
        _of_predecessors,
    )
    return tuple(dict.fromkeys(each for check in checks for each in check(layers)))


def sources_to_read(layers: Layers) -> tuple[ValuesSource, ...]:
    """The entries of ``valuesFrom`` on whose content the answer depends. For most releases, there are none."""
    matters = _is_judged(layers) and layers.charts and (_predecessors(layers) or _sharing_secrets(layers))
    sources = layers.effective.spec.all_sources(layers.release.spec.application) if matters else ()
    # The path of a secret is all that counts.
    return tuple(each for each in sources if not (each.kind == "Secret" and each.target_path))


def _is_judged(layers: Layers) -> bool:
    return layers.effective.spec.tier.rank >= Tier.UAT.rank and layers.release.spec.adopts is None


def _is_repair(layers: Layers) -> bool:
    """Whether it is a fix of what runs, or that release itself, as for a rotated password."""
    return any(layers.is_fix or each.metadata.name == layers.release.metadata.name for each in layers.running)


def _had_source(layers: Layers, source: str) -> bool:
    return layers.running_sources is None or source in layers.running_sources


def _edit_environment(layers: Layers, what: str) -> NextStep:
    environment = layers.environment
    command = edit_environment_command(environment.metadata.namespace, environment.metadata.name)
    return step(StepAction.REPAIR, PLATFORM_TEAM, what, environment, command=command, kubectl=command)


def _new_version(layers: Layers, what: str) -> NextStep:
    """Return the step to build another version. It is not an end: an approver may still accept this one."""
    release = layers.release
    stack, application, base = release.metadata.namespace, release.spec.application, release.spec.based_on
    command = create_release_command(stack, application)
    if base is not None:
        create = f"lockflight -n {stack} release create --application {application} --version VERSION"
        start = f"--based-on {base.name}" if release.spec.type is ReleaseType.CONFIG else f"--hotfix-of {base.name}"
        command = f"{create} {start} --set PATH=VALUE --from-git"
    return step(StepAction.REPAIR, DELIVERY_TEAM, what, release, command=command)


def _has_values(entry: EnvironmentValues) -> bool:
    return bool(entry.values or any(component_layers(entry).values()))


def _paths(paths: Collection[ValuePath]) -> str:
    return join_names(sorted(".".join(path)[:_MAX_PATH] for path in paths), _MAX_NAMED)


# Values under a wrong name


def _unknown_environment(layers: Layers) -> Iterator[LostValues]:
    """Yield values for an environment that the stack lacks, unless the name is from another tier elsewhere."""
    entries, here = layers.release.spec.environments or {}, layers.effective
    if here.name in entries or not layers.charts:
        return
    known = {name for each in layers.running for name in each.spec.environments or ()}

    def is_unknown(name: str) -> bool:
        tiers = layers.names.environments(name)
        return tiers is not None and (not tiers or here.spec.tier in tiers)

    if unknown := [
        name for name, own in entries.items() if name not in known and _has_values(own) and is_unknown(name)
    ]:
        problem = (
            f"{layers.release.metadata.name} has values for {join_names(unknown, _MAX_NAMED)}, which is no environment "
            f"of {layers.environment.metadata.namespace}, and none for {here.name}"
        )
        what = (
            f"create a version with the right name in spec.environments or, if {here.name} needs no values of its own, "
            f"with an empty entry for it (--env-values {here.name}=/dev/null)"
        )
        reason = reasons.VALUES_FOR_UNKNOWN_ENVIRONMENT
        building = _new_version(layers, what).with_fields(instead_of=layers.release.metadata.name)
        yield LostValues(reason=reason, problem=problem, step=building, is_slip=True)


def _application_entries(layers: Layers) -> dict[str, Mapping[str, ApplicationValues | OwnValues]]:
    """The maps ``applications`` of the environment and of its clusters, by their paths."""
    levels = (each for spec in layers.effective.spec.by_cluster() for each in spec.levels())
    return {f"{path}.applications": level.applications or {} for path, level in levels}


def _unknown_application(layers: Layers) -> Iterator[LostValues]:
    application, here = layers.release.spec.application, layers.effective
    for path, entries in _application_entries(layers).items() if layers.charts else ():
        if application in entries or not (unknown := _unknown_applications(layers, path, entries)):
            continue
        had_own = f"Environment {here.name} {path}.{application}.values" in (layers.running_sources or ())
        if not had_own and not any(nearest_name(name, [application]) for name in unknown) and _ran_with_them(layers):
            continue
        problem = (
            f"{here.name} has values for {join_names(unknown, _MAX_NAMED)}, which is no application of "
            f"{layers.environment.metadata.namespace}, and none for {application}"
        )
        what = (
            f"correct the name in {path} or, if {application} needs no values of its own, add the empty entry "
            f"{application}: {{values: {{}}}}"
        )
        yield LostValues(
            reason=reasons.VALUES_FOR_UNKNOWN_APPLICATION,
            problem=f"{problem}, which runs with some" if had_own else problem,
            step=_edit_environment(layers, what),
            # New values for the running release are exactly what would be lost.
            waits=had_own or not (layers.is_fix and layers.running),
            name=_loss_name("values", layers.running[0]) if had_own and layers.is_fix else "",
        )


def _former_name(layers: Layers) -> Iterator[LostValues]:
    """Yield values that the environment has only under the former name of a renamed application."""
    release, here, application = layers.release, layers.effective, layers.release.spec.application
    if not layers.charts or layers.environment.targets_of(application):
        # It takes none, or runs without them already.
        return
    service = service_of(layers.environment, release)
    for path, entries in _application_entries(layers).items():
        for former in (name for name in service.names if name in service.ran_as and name in entries):
            if application not in entries and (entries[former].values or entries[former].values_from):
                what = (
                    f"copy {path}.{former} to {application} or, if {application} needs no values of its own, "
                    f"add the empty entry {application}: {{values: {{}}}}"
                )
                yield LostValues(
                    reason=reasons.VALUES_FOR_UNKNOWN_APPLICATION,
                    problem=f"{here.name} has values for {former}, and none for its new name {application}",
                    step=_edit_environment(layers, what),
                )


def _unknown_applications(layers: Layers, path: str, entries: Mapping[str, ApplicationValues | OwnValues]) -> list[str]:
    """Return the unknown applications that have values. In a baseline, only names like this one's count."""
    application = layers.release.spec.application
    own = layers.environment.spec.applications or {} if path == "spec.applications" else entries
    baseline = layers.effective.baseline if path == "spec.applications" else None
    inherited = (baseline.spec.applications if baseline else None) or {}
    candidates = {**{name: each for name, each in inherited.items() if nearest_name(name, [application])}, **own}
    return [
        name
        for name, each in sorted(candidates.items())
        if (each.values or each.values_from) and not layers.names.is_application(name, name not in own)
    ]


def _ran_with_them(layers: Layers) -> bool:
    """Whether the Environment has had unknown names ever since before the running release was deployed."""
    warning = find(layers.environment.status.conditions, reasons.NAMES_KNOWN)
    rows = layers.environment.targets_of(layers.release.spec.application)
    return warning is not None and any(warning.last_transition_time < row.deployed_at for row in rows)


# Values that no chart takes


def _for_manifests(layers: Layers) -> Iterator[LostValues]:
    """Yield values that are meant for an application without a chart, which cannot use any."""
    if layers.charts:
        return
    release, here = layers.release, layers.effective
    application = release.spec.application
    runs_that_way = _is_repair(layers) and all(part.manifests for each in layers.running for part in each.spec.parts())
    for path, entries in _application_entries(layers).items():
        if (own := entries.get(application)) is None or not (own.values or own.values_from):
            continue
        place = f"{path}.{application} of {here.name}"
        is_inherited = path == "spec.applications" and application not in (layers.environment.spec.applications or {})
        yield LostValues(
            reason=reasons.VALUES_FOR_MANIFESTS,
            problem=f"{release.metadata.name} consists of manifests, which take none of the values in {place}",
            step=_edit_environment(
                layers,
                f"put them into the overlay for {here.name}, and remove values and valuesFrom from that entry"
                f"{' in the baseline of its tier' if is_inherited else ''}",
            ),
            waits=not runs_that_way,
        )
    entry = (release.spec.environments or {}).get(here.name)
    if entry is not None and _has_values(entry):
        had_it = all((each.spec.environments or {}).get(here.name) == entry for each in layers.running)
        yield LostValues(
            reason=reasons.VALUES_FOR_MANIFESTS,
            problem=f"{release.metadata.name} consists of manifests, which take none of its values for {here.name}",
            step=_new_version(layers, f"create a version that has them in the overlay for {here.name} instead"),
            waits=not (runs_that_way and had_it),
        )


def _in_baseline(layers: Layers) -> Iterator[LostValues]:
    """Yield the ``valuesFrom`` of the baseline, which are never read: its author may not read the stack's Secrets."""
    here, application = layers.effective, layers.release.spec.application
    if here.baseline is None or not layers.charts:
        return
    own = here.spec.all_sources(application)
    if missing := [each.title for each in here.baseline.spec.all_sources(application) if each not in own]:
        meta = here.baseline.metadata
        what = (
            f"list that in the valuesFrom of {here.name}, or remove it from the baseline with "
            f"{edit_environment_command(meta.namespace, meta.name)}"
        )
        yield LostValues(
            reason=reasons.VALUES_FROM_IN_BASELINE,
            problem=f"baseline {meta.name} takes values from {join_names(missing, 3)}, but valuesFrom is not inherited",
            step=_edit_environment(layers, what),
            waits=not _is_repair(layers),
        )


# Secrets that were each meant for one application


def _rival_secrets(entry: ValuesEntry) -> list[ValuesSource]:
    """The Secrets of a list for all applications, if it has several. A cluster's list is meant to override others."""
    secrets = [each for each in entry.sources if each.kind == "Secret"]
    return secrets if entry.is_shared and len({each.title for each in secrets}) > 1 else []


def _sharing_secrets(layers: Layers) -> list[str]:
    """Return the environment's other services, if a list that all of them share has Secrets that may overlap."""
    if not any(_rival_secrets(entry) for spec in layers.effective.spec.by_cluster() for entry in spec.entries("")):
        return []
    return sorted(set(layers.names.services()).difference(layers.effective.names_of(layers.release)))


def _overlapping(layers: Layers) -> Iterator[LostValues]:
    if not layers.charts or not (others := _sharing_secrets(layers)):
        return
    for spec in layers.effective.spec.by_cluster():
        entries = list(spec.entries(layers.release.spec.application))
        for index, entry in enumerate(entries):
            later = [source for each in entries[index + 1 :] for source in each.sources]
            yield from _overlapping_in(layers, entry, later, others)


def _overlapping_in(
    layers: Layers, entry: ValuesEntry, later: Sequence[ValuesSource], others: Sequence[str]
) -> Iterator[LostValues]:
    """A value that several Secrets of one list set, and that none of the ``later`` sources overrides."""
    setters: dict[ValuePath, dict[str, None]] = {}
    for source in _rival_secrets(entry):
        for path in by_path(_content(source, layers.sources) or {}):
            setters.setdefault(path, {})[source.title] = None
    own = [path for each in later for path in by_path(_content(each, layers.sources) or {})]
    overlaps = {path: list(titles) for path, titles in setters.items() if len(titles) > 1 and not _touches(path, own)}
    if not overlaps:
        return
    path, (overridden, *_, winner) = min(overlaps.items())
    more = f" ({len(overlaps)} values overlap)" if len(overlaps) > 1 else ""
    what = (
        f"move each Secret from {entry.path}.valuesFrom to {entry.path}.applications.NAME.valuesFrom of the "
        "applications it is for"
    )
    yield LostValues(
        reason=reasons.SECRETS_OVERLAP,
        problem=f"{join_names([layers.release.spec.application, *others], _MAX_NAMED)} all get {_paths([path])} from "
        f"{winner}, which overrides {overridden}{more}",
        step=_edit_environment(layers, what),
        waits=not (_is_repair(layers) and all(_had_source(layers, titles[-1]) for titles in overlaps.values())),
        unless=_unread(later, layers.sources),
    )


def _content(source: ValuesSource, read: Mapping[ValuesSource, Values]) -> Values | None:
    """As far as it is known, and without secret values. An entry with ``targetPath`` tells what it sets."""
    if source.kind != "Secret" and source in read:
        return read[source]
    values = parse_source(source, "", source.title, 0) if source.target_path else read.get(source)
    return None if values is None else _masked(values)


def _masked(values: Values) -> Values:
    return {key: _masked(each) if isinstance(each, Mapping) else _SECRET for key, each in values.items()}


def _unread(sources: Sequence[ValuesSource], read: Mapping[ValuesSource, Values]) -> str:
    return join_names((each.title for each in sources if _content(each, read) is None), 3)


def _touches(path: ValuePath, others: Collection[ValuePath]) -> bool:
    """Whether one of ``others`` is ``path``, or lies above or below it, as ``db`` does for ``db.tls``."""
    return path in others or any(other[: len(path)] == path[: len(other)] for other in others)


# Fixes, and the first release after an adoption


@dataclass(frozen=True, slots=True)
class _Place:
    """An environment with the content of its ``valuesFrom`` for one application."""

    effective: EffectiveEnvironment
    read: Mapping[ValuesSource, Values]

    def by_cluster(self) -> list[_Place]:
        """Return one place for each cluster, because ``gets`` and ``source_of`` answer for a single cluster."""
        return [_Place(each, self.read) for each in self.effective.by_cluster()]

    def _external(self, release: Release) -> list[tuple[str, Values]]:
        sources = self.effective.spec.sources(release.spec.application)
        return [(each.title, values) for each in sources if (values := _content(each, self.read)) is not None]

    def gets(self, release: Release, part: ChartComponent) -> _Flat:
        """Return the merged values that the component's chart gets, by path."""
        here = self.effective
        return by_path(merge_layers(release, part, here.name, here.spec, self._external(release)).values)

    def source_of(self, release: Release, part: ChartComponent, path: ValuePath) -> str:
        """The layer that has the last word on a value."""
        here = self.effective
        layers = value_layers(release, part, here.name, here.spec, self._external(release))
        return [source for source, values in layers if _touches(path, by_path(values))][-1]

    def unread(self, release: Release) -> str:
        """The sources whose content is unknown."""
        return _unread(self.effective.spec.all_sources(release.spec.application), self.read)


def _predecessors(layers: Layers) -> list[Release]:
    """Return the running releases whose values must be kept: those that a fix replaces, and an adopted one.

    An ordinary build may drop values, but its pipeline may never have had the adopted ones. Only lower versions count
    for a fix, because a test environment may be ahead of it, and it may have reached some clusters already.
    """
    own = version_order(layers.release.spec.version)
    return [
        each
        for each in layers.running
        if (layers.is_fix and version_order(each.spec.version) < own) or (each.spec.adopts and not layers.is_fix)
    ]


def _loss_name(what: str, release: Release) -> str:
    return f"{what}-of-{release.metadata.name}"[:_MAX_NAME]


def _of_predecessors(layers: Layers) -> Iterator[LostValues]:
    """Yield the values lost from the releases that this one replaces, or from a failed migration that it fixes."""
    place, spec = _Place(layers.effective, layers.sources), layers.release.spec
    failed = layers.environment.failed_migration(spec.application)
    base = spec.based_on.name if spec.based_on else ""
    migration = layers.releases.get(base) if failed is not None and failed.release == base else None
    for old in _predecessors(layers):
        yield from _dropped(layers, migration or old, place)
        yield from _without_effect(layers, old, place) if layers.is_fix else ()


def _dropped(layers: Layers, old: Release, place: _Place) -> Iterator[LostValues]:
    """Yield the values of ``old`` that the release drops, except those that a newer base dropped on purpose."""
    fix, name = layers.release, layers.effective.name
    lost = dropped_values(fix, old, layers.effective, layers.sources)
    origin = Build(fix, layers.releases).bases[-1]
    if origin is not fix and version_order(origin.spec.version) > version_order(old.spec.version):
        meant = dropped_values(origin, old, layers.effective, layers.sources)
        if old.spec.adopts:
            meant = {part: _of_images(paths) for part, paths in meant.items()}
        earlier = counterparts(fix.spec, origin.spec, name)
        lost = {
            part: paths - meant.get(earlier[part].name, set()) if part in earlier else paths
            for part, paths in lost.items()
        }
    if not layers.is_fix:
        lost = {part: paths - _of_images(paths) for part, paths in lost.items()}
    if any(lost.values()):
        what = "create a version that repeats the values that it drops, or sets them to null if they are meant to go"
        yield LostValues(
            reason=reasons.VALUES_DROPPED,
            problem=f"in {name}, {fix.metadata.name} {describe_dropped(old, lost)}",
            step=_new_version(layers, what),
            name=_loss_name("values", old),
            is_slip=True,
            unless=place.unread(fix),
        )


def _of_images(paths: Collection[ValuePath]) -> set[ValuePath]:
    """The adopted values that a build may drop: it brings images of its own, and gate Artifacts checks those."""
    return {path for path in paths if "image" in path or selects_image(path)}


def describe_dropped(old: Release, lost: Mapping[str, Collection[ValuePath]]) -> str:
    """The result of ``dropped_values``, to follow the name of the release."""
    parts = (f"component {part} ({_paths(paths)})" for part, paths in lost.items() if paths)
    return f"drops values that {old.metadata.name} gives {' and '.join(parts)}"


def dropped_values(
    release: Release, old: Release, effective: EffectiveEnvironment, read: Mapping[ValuesSource, Values]
) -> dict[str, set[ValuePath]]:
    """By component, the values of ``old`` that no layer sets anymore, or that fall back to those for all environments.

    A value that a new chart gets under another name is not dropped.
    """
    before, lost = counterparts(release.spec, old.spec, effective.name), dict[str, set[ValuePath]]()
    parts = (each for each in release.spec.parts() if each.name in before and not each.manifests)
    for part, place in product(parts, _Place(effective, read).by_cluster()):
        earlier = before[part.name]
        had, gets = by_path(values_in(old.spec, earlier, effective.name)), place.gets(release, part)
        # An adopted release has the values of one environment where others have those for all.
        common = {} if old.spec.adopts else by_path(earlier.values or {})
        above_common = place.gets(release, part.with_fields(values=None))
        paths = {
            path
            for path, value in had.items()
            if not _touches(path, gets)
            or (path in common and value != common[path] == gets.get(path) and not _touches(path, above_common))
        }
        filled_in = [path for path, value in gets.items() if value and not had.get(path)]
        paths -= {path for path in paths if WITHHELD in str(had[path]) and _names_a_secret_for(path, filled_in)}
        if not _has_same_chart(release, part, old, earlier):
            paths -= _renamed({path: had[path] for path in paths}, [gets[each] for each in gets if each not in had])
        if paths:
            lost.setdefault(part.name, set()).update(paths)
    return lost


def _names_a_secret_for(path: ValuePath, added: Sequence[ValuePath]) -> bool:
    """Whether a new value beside a password, such as ``existingSecret``, lets the chart read it from a Secret."""
    depth = len(path) - 1
    return any(each[:depth] == path[:depth] and "secret" in "".join(each[depth:]).lower() for each in added)


def _renamed(lost: _Flat, new_values: list[Any]) -> set[ValuePath]:
    """Return the lost paths whose value is under a new key, as when ``replicas: 6`` becomes ``replicaCount: 6``.

    Each new value stands for at most one lost value.
    """
    renamed = set()
    for path, value in sorted(lost.items()):
        index = next((n for n, each in enumerate(new_values) if _is_same(each, value)), None)
        if index is not None:
            renamed.add(path)
            del new_values[index]
    return renamed


def _is_same(one: Any, other: Any) -> bool:
    """Whether both are equal, without taking true for 1."""
    return bool(one == other) and isinstance(one, bool) == isinstance(other, bool)


def _has_same_chart(release: Release, part: ChartComponent, old: Release, earlier: ChartComponent) -> bool:
    """Whether both have the same chart: by digest, or by name and version until the digests are known."""

    def digest(of: Release, component: ChartComponent) -> str | None:
        resolved = (each.chart_digest for each in of.status.components if each.name == component.name)
        return next(resolved, component.chart.digest)

    digests = digest(release, part), digest(old, earlier)
    if all(digests):
        return digests[0] == digests[1]
    return not part.manifests and part.chart.with_fields(digest=None) == earlier.chart.with_fields(digest=None)


@dataclass(frozen=True, slots=True)
class _Effect:
    """What becomes of the values that a fix changes."""

    reaches_chart: bool
    overridden: Mapping[ValuePath, str]
    """With the source that wins."""


def _effect(fix: Release, old: Release, environment: _Place) -> _Effect:
    """A fix has an effect if it has one in any cluster."""
    name, reaches_chart, overridden = environment.effective.name, False, {}
    before = counterparts(fix.spec, old.spec, name)
    for part, place in product((each for each in fix.spec.parts() if each.name in before), environment.by_cluster()):
        had, has = by_path(values_in(old.spec, before[part.name], name)), by_path(values_in(fix.spec, part, name))
        gets, got = place.gets(fix, part), place.gets(old, before[part.name])
        outranked = _tags_under_old_digests(got, gets)
        # The environment gives an adopted release nothing, so its first fix brings the values of the environment.
        reaches_chart |= {**gets, **outranked} != {**got, **outranked}
        for path in (path for path, value in has.items() if path not in had or not _is_same(had[path], value)):
            if path in outranked:
                overridden[path] = _OLD_DIGEST
            elif path in gets and _is_same(gets[path], has[path]):
                reaches_chart = True
            else:
                overridden[path] = place.source_of(fix, part, path)
    return _Effect(reaches_chart, overridden)


def _tags_under_old_digests(got: _Flat, gets: _Flat) -> _Flat:
    """Return the image tags beside an unchanged digest. A node pulls by digest, so a new tag there does nothing."""
    digests = (path for path, value in gets.items() if path[-1] == "digest" and value and got.get(path) == value)
    return dict.fromkeys((*path[:-1], "tag") for path in digests)


def _has_other_content(fix: Release, old: Release, environment: str) -> bool:
    """Whether it differs in more than its values. External steps are carried out each time."""
    before, parts = counterparts(fix.spec, old.spec, environment), fix.spec.parts(environment)
    if len(before) != len(parts) or fix.spec.helm_releases(environment) != old.spec.helm_releases(environment):
        return True
    images = {each.name: each.reference for each in old.status.images}
    return (
        not all(_has_same_chart(fix, part, old, before[part.name]) for part in parts)
        or any(each.external for _, each in fix.spec.steps())
        or any(images.get(each.name, each.reference) != each.reference for each in fix.status.images)
        or bool(fix.spec.current_images and not (fix.status.images and images))
    )


def _without_effect(layers: Layers, old: Release, place: _Place) -> Iterator[LostValues]:
    """Yield a fix's values that have no effect there. Only production stops a fix that changes nothing."""
    fix, here = layers.release, layers.effective
    effect = _effect(fix, old, place)
    changes_nothing = (
        here.spec.tier is Tier.PRODUCTION
        and not (effect.reaches_chart or _has_other_content(fix, old, here.name))
        and not (_is_for_other_production(layers, old, effect) or (not effect.overridden and _has_new_values(layers)))
    )
    nothing = f"{fix.metadata.name} would change nothing in {here.name}"
    found = LostValues(
        reason=reasons.FIX_CHANGES_NOTHING,
        problem=f"{nothing}, where it has the charts, images, and values of {old.metadata.name}",
        step=_new_version(layers, "create a version that contains the fix"),
        name=_loss_name("effect", fix),
    )
    if effect.overridden:
        sources = list(dict.fromkeys(effect.overridden.values()))
        causes = " and ".join(
            f"{source} overrides {_paths([path for path, each in effect.overridden.items() if each == source])}"
            for source in sources
        )
        found = replace(
            found, problem=f"{nothing}, because {causes}", step=_edit_source(layers, sources[0]), is_slip=True
        )
        if not changes_nothing:
            problem = f"a part of {fix.metadata.name} has no effect in {here.name}, because {causes}"
            yield LostValues(reason=reasons.VALUES_OVERRIDDEN, problem=problem, step=found.step, waits=False)
    if changes_nothing:
        yield found


def _has_new_values(layers: Layers) -> bool:
    """Whether values of the environment wait for a promotion, which this one then deploys."""
    application = layers.release.spec.application
    rows = layers.environment.status.configuration
    return any(each.application == application and each.state is ConfigurationState.PENDING for each in rows)


def _is_for_other_production(layers: Layers, old: Release, effect: _Effect) -> bool:
    """Whether the fix changes another production environment, and sets nothing especially for this one.

    The other environment's ``valuesFrom`` is not read. That does not matter if the fix has values especially for that
    environment, because it is judged there.
    """
    fix = layers.release

    def is_especially_for(name: str) -> bool:
        return (fix.spec.environments or {}).get(name) != (old.spec.environments or {}).get(name)

    if effect.overridden and is_especially_for(layers.effective.name):
        return False
    places = (_Place(each, {}) for each in layers.other_productions)
    return any(
        _effect(fix, old, each).reaches_chart and (is_especially_for(each.effective.name) or not each.unread(fix))
        for each in places
    )


def _edit_source(layers: Layers, title: str) -> NextStep:
    if title == _OLD_DIGEST:
        return _new_version(layers, "create a version that also has the new image's digest, or an empty one")
    what = "change the value there, or remove it there"
    sources = layers.effective.spec.all_sources(layers.release.spec.application)
    source = next((each for each in sources if each.title == title), None)
    if source is None:
        return _edit_environment(layers, what)
    command = f"kubectl -n {layers.environment.metadata.namespace} edit {source.kind.lower()} {source.name}"
    if source.kind == "Secret":
        what = "change the value there, and promote the running release again; or remove it there"
    return step(StepAction.REPAIR, DELIVERY_TEAM, what, layers.environment, command=command, kubectl=command)
