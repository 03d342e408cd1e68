"""Selects the settings of an Environment that are part of the digest of a change's plan.

Approvals are bound to that digest, so an edit of such a setting, for example of the soak time, voids them.
``bound_settings`` lists the settings by name, so that people can be told which one has changed.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.deployer import deployer_in_plan
from lockflight.api.environment import Environment
from lockflight.api.release import Release
from lockflight.policy.approvals.context import rules_in_context
from lockflight.policy.changes.bulk import BulkTarget, bulk_targets
from lockflight.policy.plans.values.merging import merge_layers
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.releases.routes.bought import bought_rule
from lockflight.policy.rules.tightening import drift_rules_in_plan


def rules_of(effective: EffectiveEnvironment, cluster: str = "") -> Mapping[str, Any]:
    """The environment's rules on which decisions about one of its clusters rely.

    Adding one here changes the digests of running deployments: add it to ``RULES_IN_CONTEXT`` instead.
    """
    return {
        "promotesFrom": list(effective.promotes_from),
        **effective.as_ordinary().spec.model_dump(
            mode="json",
            by_alias=True,
            exclude_none=True,
            include={"require", "soak", "entry", "change_control", "exit", "data", "helm"},
            exclude={"entry": {"bought"}},
        ),
        **drift_rules_in_plan(effective.spec),
        **deployer_in_plan(effective.spec.deployer, cluster),
    }


def rules_for(release: Release, effective: EffectiveEnvironment, cluster: str) -> Mapping[str, Any]:
    """Return the rules that go into the plan of this release."""
    rules = rules_of(effective, cluster)
    if (bought := bought_rule(effective.spec.entry, release.spec.application)) is not None:
        rules = {**rules, "bought": bought.dump()}
    return (
        with_starting_commit_of(release.spec.application, rules) if release.status.own_starting_commit_only else rules
    )


def with_starting_commit_of(application: str | None, rules: Mapping[str, Any]) -> Mapping[str, Any]:
    """Drop other applications' starting commits (where checks of reviews begin) from ``rules_of``'s result."""
    if "reviews" not in rules.get("entry", {}):
        return rules
    reviews = dict(rules["entry"]["reviews"])
    if own := [each for each in reviews.pop("startingCommits", ()) if each["application"] == application]:
        reviews["startingCommits"] = own
    return {**rules, "entry": {**rules["entry"], "reviews": reviews}}


@dataclass(frozen=True, slots=True)
class BoundSettings:
    """What an environment contributes to the digest of a change, by the name of the setting."""

    certain: Mapping[str, Any]
    """If one of these differs, so does the digest."""
    possible: Mapping[str, Any]
    """These may change the digest. Only rendering the chart, with its ConfigMaps and Secrets, can tell."""


def bound_settings(
    change: ChangeRequest, release: Release | None, environment: Environment, effective: EffectiveEnvironment
) -> BoundSettings:
    """Return the settings by name. ``release`` is None for an activity, and if it cannot be read."""
    spec = effective.spec
    certain = {"tier": spec.tier.value, **with_starting_commit_of(None, rules_of(effective)), **rules_in_context(spec)}
    if change.spec.activity is not None:
        return BoundSettings(certain, {})
    if release is None:
        return BoundSettings(
            certain, spec.dump({"values", "values_from", "applications", "clusters", "target", "entry"})
        )
    application, places = release.spec.application, environment.by_cluster()
    certain |= {
        **rules_for(release, effective, ""),
        "deployer": [deployer_in_plan(spec.deployer, each.cluster) for each in places],
        "target": [certain.get("target"), *(each.target_namespace(application) for each in places)],
    }
    if change.spec.removes:
        return BoundSettings(certain, {})
    parts, specs = release.spec.parts(effective.name), spec.by_cluster()
    merged = [[merge_layers(release, part, effective.name, each, ()).values for part in parts] for each in specs]
    values = {"values": _once_if_equal(merged)}
    sources = _once_if_equal([[source.dump() for source in each.sources(application)] for each in specs])
    permitted = spec.target.dump({"cluster_resources", "further_namespaces", "wildcard_roles"}) if spec.target else {}
    possible = {"valuesFrom": sources, "target": {name: each for name, each in permitted.items() if each}}
    # valuesFrom may override the value that was edited.
    return BoundSettings(certain, possible | values) if sources else BoundSettings(certain | values, possible)


def _once_if_equal(by_cluster: list[list[Any]]) -> list[Any]:
    """Return one cluster's settings if all are equal, so that one listed for another application changes nothing."""
    return by_cluster[0] if all(each == by_cluster[0] for each in by_cluster) else by_cluster


def open_targets(change: ChangeRequest) -> Iterator[BulkTarget]:
    """Yield the targets in which the change is still planned anew. The plan of what has been applied is kept."""
    finished = {use.environment for use in change.status.used_by if use.finished}
    if change.spec.releases is not None:
        yield from (each for each in bulk_targets(change) if each.name not in finished)
        return
    names = (name for name in change.spec.environments if name not in finished)
    yield from (BulkTarget(change.metadata.namespace, change.spec.release, name) for name in names)
