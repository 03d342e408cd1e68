"""Finds what webhooks and controllers have added to a release's pods, and decides which of it is not drift.

For example, EKS adds AWS_ROLE_ARN and a token volume. The Environment's spec.drift.additions or a platform profile can
accept such additions. Some have an "obstacle" and are never accepted, such as the variable PATH, or a mount outside of
a fixed list of folders, which could cover the program.

An accepted addition is copied into the manifest before the comparison. So it can only excuse itself: whatever else
differs is still found, and paths still lead to the same fields of the live object.
"""

import copy
import posixpath
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from typing import Any, Final

from pydantic.alias_generators import to_camel

from lockflight.api.common import Manifest
from lockflight.api.profiles import PodAdditions
from lockflight.api.schema import list_at
from lockflight.policy.targets.access.profiles import PROFILES
from lockflight.policy.targets.drift.facts import Path, normalize, pod_specs
from lockflight.policy.targets.drift.field_managers import manager_of
from lockflight.policy.targets.drift.ignored import ABSENT, changes_what_runs

ConfigMaps = Mapping[str, Mapping[str, Any]]
"""The data of a release's ConfigMaps, by name."""

MOUNT_ROOTS: Final = ("/run", "/mnt", "/vault", "/secrets", "/etc/secrets", "/etc/ssl", "/etc/pki")
"""Where images keep no programs. Their content is unknown here, so a list of forbidden paths would not be enough."""

_TOKEN_PATH: Final = "/run/secrets/kubernetes.io/serviceaccount"  # noqa: S105
_VOLUME_TYPES: Final = frozenset({"projected", "emptyDir", "secret", "configMap", "downwardAPI", "csi"})
_TOKEN_SOURCES: Final = frozenset({"serviceAccountToken", "configMap", "clusterTrustBundle"})
_CHOOSE_THE_PROGRAM: Final = ("PATH", "LD_*", "BASH_ENV", "ENV")
_LOAD_CODE: Final = ("*JAVA*_OPTIONS", "NODE_OPTIONS", "PYTHON*", "RUBYOPT", "PERL5*", "DOTNET_*", "CORECLR_*")
"""Variables with which tracing agents are loaded. Only their full name accepts them."""
_REPLACES: Final = "replaces what the chart sets"
_GRANTS_PRIVILEGES: Final = "grants privileges"


@dataclass(frozen=True, slots=True)
class Addition:
    """A field or list item that the live object has, and its manifest does not."""

    setting: str
    """The field of ``PodAdditions`` that can accept it."""
    name: str
    """What that field has to name."""
    path: Path
    """Where it is in the live object."""
    place: Path
    """Where it would be in the manifest."""
    value: Any
    obstacle: str = ""
    """Why no setting accepts it."""
    volume: Addition | None = None
    """Of a mount: the added volume."""
    manager: str = ""
    """The field manager that wrote it; empty if admission added it."""

    def is_accepted_by(self, accepted: PodAdditions) -> bool:
        """Whether ``accepted`` names it and, for a mount, its volume."""
        patterns = getattr(accepted, self.setting) or ()
        if self.setting == "token_volumes":
            patterns = (*patterns, *(accepted.volumes or ()))
        needs_full_name = self.setting == "variables" and _matches(self.name, _LOAD_CODE)
        return (
            not self.obstacle
            and (self.name in patterns if needs_full_name else _matches(self.name, patterns))
            and (not self.manager or _matches(self.manager, accepted.managers or ()))
            and (self.volume is None or self.volume.is_accepted_by(accepted))
        )


def find_additions(desired: Manifest, live: Manifest, config_maps: ConfigMaps | None = None) -> Iterator[Addition]:
    """The additions to a pod, to the pod templates of a workload, or to a service account."""
    if desired.get("kind") == "ServiceAccount":
        for field in ("secrets", "imagePullSecrets"):
            yield from _pull_secrets(desired, live, (field,))
        return
    live_specs = dict(pod_specs(live))
    for path, spec in pod_specs(desired):
        if path in live_specs:
            found = (*_in_pod(spec, live_specs[path], path, config_maps or {}), *_annotations(desired, live, path))
            yield from (replace(each, manager=manager_of(live, each.path)) for each in found)


def with_additions(
    desired: Manifest, live: Manifest, accepted: PodAdditions, config_maps: ConfigMaps | None = None
) -> Manifest:
    """The manifest with the additions of ``live`` that are accepted."""
    additions = [each for each in find_additions(desired, live, config_maps) if each.is_accepted_by(accepted)]
    if not additions:
        return desired
    result = copy.deepcopy(desired)
    for addition in additions:
        _insert(result, addition.place, addition.value)
    return result


def setting_for(additions: Iterable[Addition]) -> PodAdditions:
    """The narrowest setting that accepts those of ``additions`` that can be accepted."""
    names: dict[str, dict[str, None]] = {}
    for each in additions:
        if not each.obstacle:
            for part in filter(None, (each, each.volume)):
                names.setdefault(part.setting, {})[part.name] = None
            if each.manager:
                names.setdefault("managers", {})[each.manager] = None
    # Not validated: a name that no pattern can have still belongs in the advice.
    return PodAdditions.model_construct(None, **{setting: tuple(each) for setting, each in names.items()})


def profiles_for(additions: Sequence[Addition]) -> tuple[str, ...]:
    """The built-in profiles that accept some of ``additions``."""
    return tuple(
        name
        for name, profile in PROFILES.items()
        if any(each.is_accepted_by(accepted) for accepted in profile.additions for each in additions)
    )


def describe_remedy(refused: Iterable[Addition]) -> str:
    """How to accept additions, or why that is not possible. Empty without any."""
    additions = tuple(refused)
    if obstacles := dict.fromkeys(f"{each.name} {each.obstacle}" for each in additions if each.obstacle):
        return f"No setting accepts these additions: {'; '.join(obstacles)}"
    if not additions:
        return ""
    setting = setting_for(additions)
    lists = ", ".join(
        f"{to_camel(field)}: [{', '.join(names)}]" for field, names in setting if field in setting.model_fields_set
    )
    profiles = " or ".join(
        name for name in profiles_for(additions) if all(name in profiles_for([each]) for each in additions)
    )
    remedy = f"To accept the additions, add {{{lists}}} to spec.drift.additions of the Environment"
    return f"{remedy}, or {profiles} to guard.platforms" if profiles else remedy


def _in_pod(desired: Manifest, live: Manifest, path: Path, config_maps: ConfigMaps) -> Iterator[Addition]:
    volumes = {each.name: each for each in _volumes(desired, live, (*path, "volumes"))}
    yield from volumes.values()
    yield from _pull_secrets(desired, live, (*path, "imagePullSecrets"))
    yield from _security_context(desired, live, path, path, {})
    for kind in ("initContainers", "containers"):
        places = {container.get("name"): index for index, container in _members(desired, kind)}
        for index, container in _members(live, kind):
            if (place := places.get(container.get("name"))) is None:
                continue
            planned, paths = desired[kind][place], ((*path, kind, index), (*path, kind, place))
            yield from _variables(planned, container, *paths, config_maps)
            yield from _mounts(desired, planned, container, *paths, volumes)
            yield from _security_context(planned, container, *paths, _mapping(desired, "securityContext"))


def _pull_secrets(desired: Manifest, live: Manifest, path: Path) -> Iterator[Addition]:
    for index, secret in _added_members(desired, live, str(path[-1]), "name"):
        yield Addition("pull_secrets", str(secret.get("name")), (*path, index), (*path, index), secret)


def _annotations(desired: Manifest, live: Manifest, spec_path: Path) -> Iterator[Addition]:
    """Yield the annotations that were added to a pod template. A pod's own annotations are not compared."""
    if len(spec_path) < 2 or spec_path[-1] != "spec":
        return
    path = (*spec_path[:-1], "metadata", "annotations")
    planned = _mapping(desired, *path)
    for key, value in _mapping(live, *path).items():
        if key not in planned:
            yield Addition("annotations", key, (*path, key), (*path, key), value)


def _volumes(desired: Manifest, live: Manifest, path: Path) -> Iterator[Addition]:
    for index, volume in _added_members(desired, live, "volumes", "name"):
        sources = [source for _, source in _members(_mapping(volume, "projected"), "sources")]
        audiences = [
            _mapping(each, "serviceAccountToken").get("audience") for each in sources if "serviceAccountToken" in each
        ]
        obstacle = ""
        if types := volume.keys() - _VOLUME_TYPES - {"name"}:
            obstacle = f"is of type {min(types)}"
        elif any(not audience or "kubernetes.default" in str(audience) for audience in audiences):
            obstacle = "holds a token for the API server"
        is_token = audiences and all(source.keys() <= _TOKEN_SOURCES for source in sources)
        setting = "token_volumes" if is_token else "volumes"
        yield Addition(setting, str(volume.get("name")), (*path, index), (*path, index), volume, obstacle)


def _variables(
    desired: Manifest, live: Manifest, path: Path, place: Path, config_maps: ConfigMaps
) -> Iterator[Addition]:
    # An entry of env takes precedence over envFrom.
    from_config_maps = {
        f"{source.get('prefix') or ''}{key}": value
        for _, source in _members(desired, "envFrom")
        for key, value in config_maps.get(str(_mapping(source, "configMapRef").get("name")), {}).items()
    }
    for index, variable in _added_members(desired, live, "env", "name"):
        name, obstacle = str(variable.get("name")), ""
        if _matches(name, _CHOOSE_THE_PROGRAM):
            obstacle = "decides which program runs"
        elif name in from_config_maps and from_config_maps[name] != variable.get("value", ""):
            obstacle = f"{_REPLACES} through envFrom (set it in env instead)"
        yield Addition("variables", name, (*path, "env", index), (*place, "env", index), variable, obstacle)


def _mounts(
    pod: Manifest, desired: Manifest, live: Manifest, path: Path, place: Path, volumes: Mapping[str, Addition]
) -> Iterator[Addition]:
    for index, mount in _added_members(desired, live, "volumeMounts", "mountPath"):
        volume = volumes.get(str(mount.get("name")))
        if volume is None:
            obstacle = "exposes a volume of the chart"
        elif mount.get("mountPropagation", "None") != "None":
            obstacle = _GRANTS_PRIVILEGES
        else:
            obstacle = volume.obstacle or _what_it_covers(_real_path(mount.get("mountPath")), pod, desired)
        paths = (*path, "volumeMounts", index), (*place, "volumeMounts", index)
        yield Addition("mounts", str(mount.get("mountPath")), *paths, mount, obstacle, volume)


def _what_it_covers(mounted: str, pod: Manifest, container: Manifest) -> str:
    """Why nothing may be mounted at this path; empty if it may."""
    if not any(_is_within(mounted, root) for root in MOUNT_ROOTS):
        return f"could cover the program, because it is not in {', '.join(MOUNT_ROOTS)}"
    folder = str(container.get("workingDir") or "/")
    programs = [posixpath.join(folder, str(program)) for program in (container.get("command") or ())[:1]]
    if any(_is_within(_real_path(each), mounted) for each in (folder, *programs)):
        return "covers the program"
    empty = {volume.get("name") for _, volume in _members(pod, "volumes") if "emptyDir" in volume}
    planned = {
        _real_path(mount.get("mountPath")): mount.get("name") for _, mount in _members(container, "volumeMounts")
    }
    for other, volume in {_TOKEN_PATH: "", **planned}.items():
        if _is_within(other, mounted) or (_is_within(mounted, other) and volume not in empty):
            return f"covers files in {other}"
    return ""


def _security_context(
    desired: Manifest, live: Manifest, path: Path, place: Path, of_pod: Manifest
) -> Iterator[Addition]:
    planned = _mapping(desired, "securityContext")
    for field, value in _mapping(live, "securityContext").items():
        paths = (*path, "securityContext", field), (*place, "securityContext", field)
        if normalize(planned.get(field)) is not None:
            if field == "capabilities" and _only_drops_more(_mapping(planned, field), value):
                yield Addition("security_context", field, *paths, value)
        elif normalize(value) is not None:
            is_root_group = field in ("fsGroup", "supplementalGroups") and 0 in (
                value if isinstance(value, list) else [value]
            )
            obstacle = ""
            if is_root_group or field == "windowsOptions" or changes_what_runs((paths[0], ABSENT, value)):
                obstacle = _GRANTS_PRIVILEGES
            elif of_pod.get(field) not in (None, value):
                obstacle = f"{_REPLACES} for the pod"
            yield Addition("security_context", field, *paths, value, obstacle)


def _only_drops_more(planned: Manifest, live: Any) -> bool:
    return (
        isinstance(live, Mapping)
        and planned != live
        and set(live.get("add") or ()) == set(planned.get("add") or ())
        and set(live.get("drop") or ()) >= set(planned.get("drop") or ())
    )


def _added_members(desired: Manifest, live: Manifest, field: str, key: str) -> Iterator[tuple[int, Manifest]]:
    """The items of a list whose ``key`` the manifest lacks. A second item with a planned key stays a difference."""
    planned = [member.get(key) for _, member in _members(desired, field)]
    return ((index, member) for index, member in _members(live, field) if member.get(key) not in planned)


def _members(obj: Manifest, field: str) -> Iterator[tuple[int, Manifest]]:
    return ((i, each) for i, each in enumerate(list_at(obj, field)) if isinstance(each, Mapping))


def _mapping(value: Any, *path: str | int) -> Manifest:
    """The map at ``path``; empty if there is none."""
    for segment in path:
        if isinstance(value, list) and isinstance(segment, int):
            value = value[segment]
        else:
            value = value.get(segment) if isinstance(value, Mapping) else None
    return value if isinstance(value, Mapping) else {}


def _insert(parent: Any, path: Path, value: Any) -> None:
    first, *rest = path
    if not rest and isinstance(first, int):
        parent.insert(first, value)
    elif not rest:
        parent[first] = value
    else:
        kind = list if isinstance(rest[0], int) else dict
        child = parent[first] if isinstance(first, int) else parent.get(first)
        # A copy, because a YAML anchor can make several containers share one list.
        parent[first] = kind(child) if isinstance(child, kind) else kind()
        _insert(parent[first], tuple(rest), value)


def _matches(name: str, patterns: Iterable[str]) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns)


def _real_path(path: object) -> str:
    """The path without dots and double slashes. In images, /var/run is a link to /run."""
    plain = posixpath.normpath("/" + str(path).lstrip("/"))
    return plain.removeprefix("/var") if _is_within(plain, "/var/run") else plain


def _is_within(path: str, folder: str) -> bool:
    return path == folder or path.startswith(folder.rstrip("/") + "/")
