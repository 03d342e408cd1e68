"""What a release would take away from the releases that run. The commands and the operator warn with the same words."""

from collections.abc import Iterator, Mapping
from typing import Final

from lockflight.api.environment import EnvironmentSpec
from lockflight.api.release import WITHHELD, Release
from lockflight.policy.changes.inheritance import counterparts
from lockflight.policy.plans.release_values import by_path, values_in
from lockflight.policy.plans.values import merge_layers
from lockflight.policy.terms.versions import version_order

_MAX_PATHS: Final = 8


def describe_losses(
    release: Release, running: Mapping[str, Release], rules: Mapping[str, EnvironmentSpec], *, is_fix: bool
) -> list[str]:
    """One sentence for each loss. ``running`` and ``rules`` are by environment. It names values, but shows none.

    An ordinary build may drop values, unless they were adopted: its pipeline may never have had those.
    """
    places: dict[str, list[str]] = {}
    for environment, old in sorted(running.items()):
        losses = [
            f"removes the Helm release {name} with its objects, unless a component keeps that name (--release-name, "
            "or releaseName in YAML)"
            for name in sorted(old.spec.helm_releases(environment) - release.spec.helm_releases(environment))
        ]
        is_newer = version_order(old.spec.version) > version_order(release.spec.version)
        if old.spec.adopts or (is_fix and not is_newer):
            losses += _lost_values(release, old, environment, rules.get(environment))
        for loss in losses:
            places.setdefault(loss, []).append(environment)
    return [f"in {', '.join(names)}, {release.metadata.name} {loss}" for loss, names in places.items()]


def _lost_values(release: Release, old: Release, environment: str, rules: EnvironmentSpec | None) -> Iterator[str]:
    before = counterparts(release.spec, old.spec, environment)
    for part in (each for each in release.spec.parts() if each.name in before):
        values = merge_layers(release, part, environment, rules, ()).values if rules else None
        kept = by_path(values or values_in(release.spec, part, environment))
        had = by_path(values_in(old.spec, before[part.name], environment))
        if rules and rules.sources(release.spec.application):
            # That is where the secrets of an adopted release are meant to go.
            had = {path: value for path, value in had.items() if WITHHELD not in str(value)}
        if lost := sorted(".".join(path) for path in had.keys() - kept.keys()):
            more = f" and {len(lost) - _MAX_PATHS} more" if len(lost) > _MAX_PATHS else ""
            paths = ", ".join(lost[:_MAX_PATHS]) + more
            yield f"drops values that {old.metadata.name} gives component {part.name}: {paths}"
