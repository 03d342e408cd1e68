"""Words the warnings about what a release would take away without being stopped for it: Helm releases, and values.

The commands and the operator warn with the same sentences.
"""

from collections.abc import Mapping

from lockflight.api.common import Tier
from lockflight.api.environment import EnvironmentSpec
from lockflight.api.release import Release
from lockflight.policy.plans.values.lost import describe_dropped, dropped_values
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.releases.versions import version_order


def describe_losses(
    release: Release,
    running: Mapping[str, Release],
    rules: Mapping[str, EffectiveEnvironment],
    *,
    is_urgent: bool,
) -> list[str]:
    """One sentence for each loss. ``running`` and ``rules`` are by environment. It names values, but shows none.

    An ordinary build may drop values, unless it skips the usual tests. What a Hotfix or a Config release drops, and
    what was adopted, closes gate Binding instead.
    """
    places: dict[str, list[str]] = {}
    for environment, old in sorted(running.items()):
        losses = [
            f"removes the Helm release {name} with its objects, unless a component keeps that name (--release-name, "
            "or releaseName in YAML)"
            for name in sorted(old.spec.helm_releases(environment) - release.spec.helm_releases(environment))
        ]
        is_newer = version_order(old.spec.version) > version_order(release.spec.version)
        if release.spec.based_on is None and is_urgent and not (is_newer or old.spec.adopts):
            # A pipeline may not see the environments.
            unknown = EffectiveEnvironment(environment, EnvironmentSpec(tier=Tier.LOCAL), ())
            lost = dropped_values(release, old, rules.get(environment, unknown), {})
            losses += [describe_dropped(old, lost)] if lost else []
        for loss in losses:
            places.setdefault(loss, []).append(environment)
    return [f"in {', '.join(names)}, {release.metadata.name} {loss}" for loss, names in places.items()]
