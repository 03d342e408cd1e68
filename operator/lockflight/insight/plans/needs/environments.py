"""Works out the rights that a chart needs in each environment, as the value ``needs`` of the chart lockflight-stack."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from lockflight.api.common import Manifest, Tier
from lockflight.api.environment_rules import AccessLevel
from lockflight.insight.plans.needs.accounts import cluster_wide_levels, guard_writers
from lockflight.insight.plans.needs.rules import Rule, missing_rules
from lockflight.policy.targets.access.ladder import HIGHEST_LEVEL


@dataclass(frozen=True, slots=True)
class ChartInEnvironment:
    """The chart in one environment."""

    environment: str
    tier: Tier
    clusters: frozenset[str]
    """The hub is the empty name."""
    namespace: str
    objects: Sequence[Manifest]


@dataclass(frozen=True, slots=True)
class Needs:
    """What a chart needs."""

    environments: Mapping[str, Mapping[str, Any]]
    """By name, without those that need nothing."""
    remarks: tuple[str, ...]
    """What cannot be allowed, and what the platform team should know before it allows the rest."""
    writers_elsewhere: tuple[str, ...]
    """Lines for the guard of other namespaces, in which the controllers of the last environment work."""


def chart_needs(installations: Sequence[ChartInEnvironment], granted_rules: Sequence[Rule], *, alone: bool) -> Needs:
    """What the chart needs besides ``granted_rules``. ``alone``: its application is the only one of the stack."""
    environments: dict[str, Mapping[str, Any]] = {}
    remarks: list[str] = []
    for installation in installations:
        objects, namespace = installation.objects, installation.namespace
        missing = missing_rules(objects, granted_rules, namespace)
        accounts = list(_accounts_with_access(installation, installations, alone=alone))
        needs: dict[str, Sequence[Any]] = {
            "rules": missing.rules,
            "clusterResources": missing.cluster_resources,
            "clusterRules": missing.cluster_rules,
            "wildcardRoles": missing.wildcard_roles,
            "furtherNamespaces": [
                {"name": name, "resources": further.resources, **({"rules": further.rules} if further.rules else {})}
                for name, further in missing.further_namespaces.items()
            ],
            # Purpose Operations exempts them from gate AccessLadder. Lockflight also grants the level, so it is the
            # lowest.
            "access": [{"level": "View", "purpose": "Operations", "subjects": accounts}] if accounts else [],
            "guardWriters": guard_writers(objects, namespace) if installation.tier.rank >= Tier.UAT.rank else (),
        }
        if any(needs.values()):
            environments[installation.environment] = {key: value for key, value in needs.items() if value}
        remarks += missing.remarks
        if missing.wildcard_roles:
            remarks.append(
                f"{', '.join(missing.wildcard_roles)} can grant anything, so whoever gets a release into "
                f"{installation.environment} can use these rights: see docs/threat-model.md"
            )
        if foreign := sorted({account["namespace"] for account in accounts} - {namespace}):
            remarks.append(
                f"service accounts of {', '.join(foreign)} have access to {namespace}, because they share a cluster: "
                "a cluster for each environment avoids that"
            )
    last = max(installations, key=lambda installation: installation.tier.rank)
    return Needs(
        environments, tuple(dict.fromkeys(remarks)), guard_writers(last.objects, last.namespace, everywhere=True)
    )


def _accounts_with_access(
    target: ChartInEnvironment, installations: Sequence[ChartInEnvironment], *, alone: bool
) -> Iterator[dict[str, str]]:
    """The chart's service accounts that would close gate AccessLadder in the environment of ``target``."""
    upstream = [other for other in installations if Tier.LOCAL.rank < other.tier.rank < target.tier.rank]
    if HIGHEST_LEVEL[target.tier] is AccessLevel.ADMIN and not upstream:
        return
    for source in installations:
        if not source.clusters & target.clusters or (alone and source is target):
            continue
        is_upstream_too = all(source.clusters & other.clusters for other in upstream)
        for name, level in sorted(cluster_wide_levels(source.objects, source.namespace).items()):
            if level.rank > HIGHEST_LEVEL[target.tier].rank or not is_upstream_too:
                yield {"kind": "ServiceAccount", "name": name, "namespace": source.namespace}
