"""Summarizes the outage of a target cluster for people, so that they see one cause instead of many closed gates."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from lockflight.api import reasons
from lockflight.api.common import find
lazy from lockflight.api.environment import UnreachableCluster

if TYPE_CHECKING:
    from lockflight.api.cluster import Cluster
    from lockflight.api.environment import Environment

CLUSTER_PROBLEMS: Final = frozenset({reasons.CLUSTER_MISSING, reasons.CLUSTER_NOT_READY})
"""Reasons why nothing is known about a target. Whatever runs there continues; a deployment is resumed afterwards."""

OUTAGE_ADVICE: Final = "Nothing is deployed there until it is back. Promotions then continue by themselves."
_NOT_READ: Final = (reasons.PLAN_MISSING, reasons.CANNOT_EVALUATE, reasons.SELF_TEST_PENDING)

type _Cluster = UnreachableCluster
"""A dataclass evaluates its annotations, but not an alias, so the import stays lazy."""


@dataclass(frozen=True, slots=True)
class Outage:
    """A cluster that cannot be used, and who deploys there."""

    cluster: _Cluster
    environments: tuple[str, ...]
    stacks: tuple[str, ...]


def outages(environments: Iterable[Environment]) -> list[Outage]:
    """Return one outage for each unreachable cluster, however many environments report it."""
    affected: dict[str, tuple[UnreachableCluster, list[Environment]]] = {}
    for environment in environments:
        for cluster in environment.status.unreachable_clusters:
            affected.setdefault(cluster.name, (cluster, []))[1].append(environment)
    return [
        Outage(
            cluster,
            tuple(sorted({e.metadata.name for e in users})),
            tuple(sorted({e.metadata.namespace for e in users})),
        )
        for _, (cluster, users) in sorted(affected.items())
    ]


def outage_of(cluster: Cluster) -> UnreachableCluster | None:
    """Since when and why the cluster cannot be used; None if it can, or if it has not been contacted yet."""
    ready = find(cluster.status.conditions, reasons.READY)
    if ready is None or ready.status != "False":
        return None
    return UnreachableCluster(name=cluster.metadata.name, since=ready.last_transition_time, reason=ready.reason)


def gates_waiting_for_cluster(reason_by_gate: Mapping[str, str]) -> frozenset[str]:
    """Those of the closed gates that only lack what is read from the cluster, which gate Binding reports.

    This is for messages. They stay closed, but there is nothing to do about them.
    """
    if reason_by_gate.get(reasons.BINDING) not in CLUSTER_PROBLEMS:
        return frozenset()
    return frozenset(gate for gate, reason in reason_by_gate.items() if reason in _NOT_READ)
