"""Checks whether a target cluster other than the hub can be used, and whether its admission policies are enforced.

As on the hub (``access/selftest.py``), the policies are compared with the shipped ones, and tested with forged writes.
"""

import asyncio
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from datetime import timedelta
from typing import Any, Final

from lockflight.api import reasons
from lockflight.api.address import address_of, cluster_of, namespace_in
from lockflight.api.cluster import Cluster
from lockflight.api.common import ENVIRONMENT_LABEL, STACK_LABEL, shown
from lockflight.api.deployer import Deployer, tool_in
from lockflight.api.environment import Environment, EnvironmentSpec, UnreachableCluster
from lockflight.api.next_steps import PLATFORM_TEAM
from lockflight.policy.plans.model import Advice, PlanProblem
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.policy.targets.access.selftest import (
    AdmissionStatus,
    PolicyComparison,
    compare_policies,
    joined,
    policy_digests,
)
from lockflight.policy.targets.clusters.outage import outage_of
from lockflight.policy.targets.clusters.readiness import OLDEST_TARGET_VERSION, cluster_problem, target_upgrade_command
from lockflight.policy.targets.deployers.central import accepts_account
from lockflight.policy.targets.deployers.objects import Site, ToolObjects
from lockflight.ports.errors import PortError
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.state import ClusterTest
from lockflight.workflow.targets.access.selftest import guard_forgery, run_probe

_INTERVAL: Final = timedelta(minutes=1)
_AFTER_FAILURE: Final = timedelta(seconds=10)
_MAX_PROBES: Final = 16
"""Forged writes sent to a cluster in one round. If it has more guarded namespaces, they take turns."""
_MAX_DIFFERENCES: Final = 4


def problem_with_cluster(deps: Deps, environment: Environment) -> PlanProblem | None:
    """Why nothing can be deployed to the cluster of the environment, as last seen; None if nothing is known against it.

    The environment is reconciled again when this changes.
    """
    if not environment.cluster:
        return None
    root = deps.options.root_namespace
    connected = deps.store.get(Cluster, root, environment.cluster)
    known_clusters = () if connected is not None else tuple(c.metadata.name for c in deps.store.list(Cluster, root))
    return cluster_problem(environment, connected, known_clusters, root)


def unreachable_clusters(
    deps: Deps, environment: Environment, deployer: Deployer | None
) -> tuple[UnreachableCluster, ...]:
    """The clusters of the environment and of its central Argo CD that cannot be used, as last seen."""
    targets = [each.cluster for each in environment.by_cluster()]
    hosts = (tool.cluster(address_of(name, "")) for name in targets if (tool := tool_in(deployer, name)))
    names = filter(None, dict.fromkeys((*targets, *hosts)))
    clusters = (deps.store.get(Cluster, deps.options.root_namespace, name) for name in names)
    return tuple(outage for cluster in clusters if cluster is not None and (outage := outage_of(cluster)))


def is_in_reach(deps: Deps, address: str) -> bool:
    """Whether a namespace is in the hub, or in a Cluster that exists and has no outage, as last seen."""
    if not cluster_of(address):
        return True
    cluster = deps.store.get(Cluster, deps.options.root_namespace, cluster_of(address))
    return cluster is not None and outage_of(cluster) is None


async def observe_tool(deps: Deps, site: Site) -> ToolObjects | PlanProblem:
    """Read the objects with which Argo CD or Flux deploys a component. Raises PortError.

    A central Argo CD whose cluster is lost can never be told to stop. It counts as gone once the platform team has
    deleted that Cluster, and has taken the rights of its account in the target.
    """
    if is_tool_cluster_missing(deps, site):
        namespace = deps.store.namespace(site.namespace)
        if namespace is not None and not accepts_account(site, namespace):
            return PlanProblem(reasons.TOOL_NOT_INSTALLED, f"Cluster {site.tool_cluster}, with Argo CD, was deleted")
    return await deps.tools.observe(site)


def is_tool_cluster_missing(deps: Deps, site: Site) -> bool:
    """Whether a central Argo CD is said to run in a Cluster that does not exist."""
    is_elsewhere = site.tool.is_central and bool(site.tool_cluster)
    return is_elsewhere and deps.store.get(Cluster, deps.options.root_namespace, site.tool_cluster) is None


def last_result(deps: Deps, cluster: str) -> AdmissionStatus | None:
    """The last result for a cluster; None before the first test."""
    test = deps.last_seen.cluster_test(cluster)
    return joined(test.policies, *test.namespaces.values()) if test is not None else None


async def check_regularly(deps: Deps, cluster: str) -> None:
    """Test the policies of a cluster if the last test is older than a minute. Never raises PortError."""
    last_test, now = deps.last_seen.cluster_test(cluster), deps.clock.now()
    if last_test is not None and now - last_test.at < (_AFTER_FAILURE if _failed(deps, cluster) else _INTERVAL):
        return
    before = last_test.namespaces if last_test is not None else {}
    order = {name: position for position, name in enumerate(before, 1)}
    # New ones first, then those that were tested longest ago.
    guarded = sorted(_guarded_namespaces(deps, cluster), key=lambda name: order.get(name, 0))
    policies, *probed = await asyncio.gather(
        _compare(deps, cluster), *(_probe(deps, name) for name in guarded[:_MAX_PROBES])
    )
    tested = dict(zip(guarded, probed, strict=False))
    kept_results = {name: result for name, result in before.items() if name in guarded and name not in tested}
    deps.last_seen.record_cluster_test(cluster, ClusterTest(policies, now, kept_results | tested))


async def check_target(deps: Deps, namespace: TargetNamespace, *, guarded: bool) -> AdmissionStatus:
    """Test the policies that protect one target namespace now. Never raises PortError."""
    probes = [_probe(deps, namespace.name)] if guarded and namespace.enforces_guard else []
    return joined(*await asyncio.gather(_compare(deps, cluster_of(namespace.name)), *probes))


async def check_other_clusters(
    deps: Deps, namespace: TargetNamespace, spec: EnvironmentSpec, *, fresh: bool
) -> list[AdmissionStatus] | None:
    """Return the test results of the clusters, besides the hub, that protect a target; None before their first test.

    The target's own cluster guards the namespace. The cluster of a central Argo CD guards the Applications, which say
    what it deploys. Never raises PortError.
    """
    own = cluster_of(namespace.name)
    tool = tool_in(spec.deployer, own)
    host = tool.cluster(namespace.name) if tool is not None and tool.is_central else ""
    if fresh:
        checks = [check_target(deps, namespace, guarded=spec.tier in deps.options.guarded)] if own else []
        return await asyncio.gather(*checks, *([_compare(deps, host)] if host else []))
    results = [last_result(deps, name) for name in (own, host) if name]
    return None if None in results else [each for each in results if each is not None]


def _failed(deps: Deps, cluster: str) -> bool:
    test = last_result(deps, cluster)
    return test is not None and bool(test.problems or test.unknown)


def _guarded_namespaces(deps: Deps, cluster: str) -> Iterator[str]:
    """The addresses of namespaces in which only the deployer may write."""
    for name, namespace in deps.store.namespaces.items():
        if cluster_of(name) != cluster or not namespace.enforces_guard:
            continue
        labels = namespace.labels
        environment = deps.store.get(Environment, labels.get(STACK_LABEL, ""), labels.get(ENVIRONMENT_LABEL, ""))
        if environment is not None and environment.spec.tier in deps.options.guarded:
            yield name


async def _compare(deps: Deps, cluster: str) -> AdmissionStatus:
    """Compare the policies of the cluster with those of this version, and of the previous release."""
    try:
        admission = deps.clusters.admission(cluster)
        account, registered = await asyncio.gather(admission.account(), deps.shared_reads.of(admission.registered)())
    except PortError as error:
        return AdmissionStatus(unknown=(f"the policies of cluster {cluster} could not be compared: {error}",))

    def compared_with(policies: Iterable[Mapping[str, Any]]) -> PolicyComparison:
        return compare_policies(policy_digests(policies, stamps=registered.stamps), registered.objects)

    current = compared_with(deps.options.target_policies(account))
    if not current.differences:
        return AdmissionStatus(other_mutators=current.other_mutators)
    # Only a whole version counts: a mix was never tested.
    released = deps.options.earlier_target_policies(account)
    earlier = compared_with(released) if released else current
    if not earlier.differences:
        return AdmissionStatus(other_mutators=earlier.other_mutators, outdated=True)
    closest = min(current.differences, earlier.differences, key=len)
    differences = shown(closest, _MAX_DIFFERENCES)
    problem = (
        f"in cluster {cluster}, the chart lockflight-target is older than {OLDEST_TARGET_VERSION}, has other values "
        f"for guard than the hub, or its policies were changed ({'; '.join(differences)})"
    )
    return AdmissionStatus(problems=(problem,), other_mutators=current.other_mutators, fixes=(_fix(deps, cluster),))


def _fix(deps: Deps, cluster: str) -> Advice:
    what = (
        f"upgrade the chart lockflight-target in {cluster} with the hub's values for guard (if it was up to date, the "
        "API server's audit log there shows who changed it)"
    )
    return Advice(PLATFORM_TEAM, what, target_upgrade_command(cluster, deps.options.root_namespace))


async def _probe(deps: Deps, address: str) -> AdmissionStatus:
    """Send a write to a guarded namespace that the guard has to refuse, as a dry run."""
    result = await run_probe(deps, guard_forgery(namespace_in(address)), cluster_of(address))
    return replace(result, fixes=(_fix(deps, cluster_of(address)),)) if result.problems else result
