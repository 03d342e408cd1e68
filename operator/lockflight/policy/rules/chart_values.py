"""Compares the security settings in the operator's Helm chart with those that were last approved with a baseline.

The values ``identities``, ``gitServers``, and ``metricsServers`` decide who is one person, and which servers vouch for
a release. So a change of them needs approval like an edit of the baseline, whose status keeps the approved version.
"""

import json
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Any

from lockflight.api.common import Tier, grouped
from lockflight.api.environment import Environment
from lockflight.api.identities import Identities
from lockflight.api.in_force import CHART_VALUES
from lockflight.policy.approvals.persons import Persons, persons_with
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.rules.baselines import baseline_for_tier


def approved_chart_values(baseline: Environment) -> Mapping[str, Any]:
    """The values as they went into the digest of the last approved version."""
    content = json.loads(baseline.status.approved_spec or "{}")
    return {name: content[name] for name in CHART_VALUES & content.keys()}


def approved_persons(baseline: Environment) -> Persons | None:
    """The persons according to the ``identities`` that were last approved; None if none were."""
    status = baseline.status
    return _persons_in(status.approved_spec) if status.governance and status.approved_spec else None


@lru_cache(maxsize=8)
def _persons_in(approved_spec: str) -> Persons:
    return persons_with(Identities.model_validate(json.loads(approved_spec).get("identities", {})))


def persons_in_force(current: Persons, baselines: Iterable[Environment], tiers: Iterable[Tier]) -> Persons:
    """Who counts as one person in these tiers: while new ``identities`` wait, the approved ones apply as well.

    That includes those of higher tiers, which rely on what is signed off before them.
    """
    baselines, lowest = tuple(baselines), min((tier.rank for tier in tiers), default=0)
    relying = (baseline_for_tier(baselines, tier) for tier in Tier if tier.rank >= lowest)
    approved = (approved_persons(each) for each in relying if each is not None and each.status.in_force is not None)
    others = tuple(each for each in approved if each is not None and each.settings != current.settings)
    return Persons(current.settings, others) if others else current


def changed_git_hosts(baseline: Environment) -> set[str]:
    """The hosts, without ports, whose entries in ``gitServers`` are not the approved ones."""
    return _changed(approved_chart_values(baseline).get("gitServers", ()), baseline.status.git_servers or ())


def changed_metrics_servers(baseline: Environment) -> set[str]:
    """The names whose entries in ``metricsServers`` are not the approved ones."""
    status = baseline.status
    current = list(status.metrics_servers or ())
    are_first = status.first_metrics_servers == canonical_digest(current)
    first = current if are_first else status.original_metrics_servers or ()
    return _changed(approved_chart_values(baseline).get("metricsServers", first), current)


def _changed(approved: Iterable[str], current: Iterable[str]) -> set[str]:
    before, now = _by_name(approved), _by_name(current)
    return {name for name in before.keys() | now.keys() if before.get(name) != now.get(name)}


def _by_name(entries: Iterable[str]) -> dict[str, list[str]]:
    """Group the entries by the name or host with which each line begins, and keep their order, which matters."""
    return grouped(entries, lambda each: each.partition(" ")[0].partition(":")[0])
