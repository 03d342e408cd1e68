"""Whether other clusters can be used, and the self-test of their policies."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

from lockflight.api.common import Tier
from lockflight.api.deployer import tool_in
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.targets.access.selftest import AdmissionStatus
from lockflight.policy.targets.clusters.kubeconfig import ClusterAccess
from lockflight.policy.targets.deployers.objects import Site
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.targets.access.selftest import GUARD
from lockflight.workflow.targets.clusters import readiness
from tests.fakes.clusters import FakeClusters, OtherCluster
from tests.unit.policy import builders as b
from tests.unit.workflow.gather.installation import PRODUCTION, TARGET, Installation, cases, failing, target_cluster

POLICY = {"kind": "ValidatingAdmissionPolicy", "metadata": {"name": "lockflight-guard"}, "spec": {}}
EARLIER = {**POLICY, "spec": {"version": 1}}
ADDRESS, PASSED = f"eu/{TARGET}", AdmissionStatus()
ARGO_CD = {"type": "ArgoCD", "repository": "oci://registry.example/deployments"}


def in_eu(**deployer: Any) -> Any:
    return b.environment(target={"cluster": "eu"}, deployer={**ARGO_CD, **deployer} if deployer else None)


CENTRAL = in_eu(runsIn="tools", destination="eu")


class Fleet(Installation):
    """The clusters eu and tools, with the shipped policy."""

    def __init__(self, *objects: Any) -> None:
        policies = {"target_policies": lambda _: [POLICY], "earlier_target_policies": lambda _: [EARLIER]}
        super().__init__(PRODUCTION, *objects, **policies)
        self.deps.clusters = self.clusters = FakeClusters(self.cluster)
        for name in ("eu", "tools"):
            self.clusters.clusters[name] = OtherCluster()
            self.clusters.connected[name] = ClusterAccess("http://127.0.0.1:1", b"", "token")
            self.clusters.clusters[name].admission.objects = [POLICY]
        self.eu, self.tools = (self.clusters.clusters[name].admission for name in ("eu", "tools"))

    async def tried_after(self, seconds: int) -> list[str]:
        self.eu.forged.clear()
        self.clock.advance(timedelta(seconds=seconds))
        await readiness.check_regularly(self.deps, "eu")
        return [each.namespace for each in self.eu.forged]


@cases(
    "objects, reason, is_outage",
    {
        "ready": ([target_cluster()], None, False),
        "lost": ([target_cluster(is_ready=False)], "ClusterNotReady", True),
        "missing": ([target_cluster("us")], "ClusterMissing", False),
    },
)
def test_only_a_ready_cluster_can_be_used(objects: list[Any], reason: str | None, is_outage: bool) -> None:
    deps = Installation(*objects).deps
    problem = readiness.problem_with_cluster(deps, in_eu())
    assert (problem and problem.reason, readiness.is_in_reach(deps, ADDRESS)) == (reason, reason is None)
    assert bool(readiness.unreachable_clusters(deps, in_eu(), deployer=None)) == is_outage
    assert (readiness.problem_with_cluster(deps, PRODUCTION), readiness.is_in_reach(deps, TARGET)) == (None, True)
    assert problem is None or is_outage or "(us)" in problem.message


def test_the_outage_of_a_central_argo_cd_is_one_of_the_environment() -> None:
    deps = Installation(target_cluster(), target_cluster("tools", is_ready=False)).deps
    assert [each.name for each in readiness.unreachable_clusters(deps, CENTRAL, CENTRAL.spec.deployer)] == ["tools"]


@cases(
    "environment, objects, rights, is_gone",
    {
        "its Cluster and its rights are gone": (CENTRAL, [], "taken", True),
        "it could still write": (CENTRAL, [], "accepted", False),
        "its rights are not known": (CENTRAL, [], "unknown", False),
        "its Cluster exists": (CENTRAL, [target_cluster("tools", is_ready=False)], "taken", False),
        "it runs in the hub": (in_eu(runsIn="hub", destination="eu"), [], "taken", False),
        "it runs in the target's cluster": (in_eu(namespace="argocd"), [], "taken", False),
    },
)
async def test_a_central_argo_cd_counts_as_gone(environment: Any, objects: Any, rights: str, is_gone: bool) -> None:
    fleet, tool = Fleet(*objects), tool_in(environment.spec.deployer, "eu")
    assert tool is not None
    if rights != "unknown":
        fleet.namespace(ADDRESS)
    if rights == "accepted":
        fleet.cluster.accept_account(ADDRESS, tool.account_namespace(ADDRESS))
        fleet.store.put_namespace(fleet.cluster.namespaces[ADDRESS])
    found = await readiness.observe_tool(fleet.deps, Site(b.STACK, "production", ADDRESS, "payments-app", tool))
    assert (isinstance(found, PlanProblem) and "was deleted" in found.message) == is_gone


@cases(
    "given, is_tried",
    {
        "guarded": ({}, True),
        "the guard only reports": ({"guard": "Audit"}, False),
        "terminating": ({"terminating": True}, False),
        "of a tier without a guard": ({"environment": "local"}, False),
    },
)
async def test_a_namespace_is_tried_regularly_and_before_a_deployment(given: dict[str, Any], is_tried: bool) -> None:
    fleet = Fleet(b.FIVE[0])
    fleet.eu.let_through = {GUARD}
    fleet.namespace("tools/other")
    fleet.tools.let_through = {GUARD}
    fleet.namespace("eu/orphan", environment="deleted")
    namespace = fleet.namespace(ADDRESS, **given)
    assert await fleet.tried_after(0) == ([TARGET] if is_tried else [])
    spec = in_eu().spec.with_fields(tier=Tier.LOCAL if "environment" in given else Tier.PRODUCTION)
    for fresh in (False, True):
        results = await readiness.check_other_clusters(fleet.deps, namespace, spec, fresh=fresh)
        assert [len(each.problems) for each in results or ()] == [is_tried]


@cases(
    "fault, seconds",
    {
        "a minute after a success": (lambda _: None, 60),
        "sooner after a problem": (lambda eu: eu.objects.clear(), 10),
        "sooner without an answer": (lambda eu: setattr(eu, "problem", UnreachableError("no answer")), 10),
    },
)
async def test_a_cluster_is_tested_again(fault: Any, seconds: int) -> None:
    fleet = Fleet()
    fleet.namespace(ADDRESS)
    fault(fleet.eu)
    assert [await fleet.tried_after(each) for each in (0, seconds - 1, 1)] == [[TARGET], [], [TARGET]]


async def test_many_namespaces_take_turns_and_keep_their_results_while_they_exist() -> None:
    fleet = Fleet()
    fleet.eu.let_through = {GUARD}
    for number in range(18):
        fleet.namespace(f"eu/n{number}")
    assert len(await fleet.tried_after(0)) == 16
    fleet.store.remove_namespace("eu/n3")
    fleet.eu.let_through = set()
    assert (await fleet.tried_after(10))[:3] == ["n16", "n17", "n0"]
    result = readiness.last_result(fleet.deps, "eu")
    assert result is not None
    assert ["eu/n15 was let through" in each for each in result.problems] == [True]


async def test_the_policies_of_an_earlier_version_are_outdated_and_any_others_a_problem() -> None:
    fleet = Fleet()
    namespace = fleet.namespace(ADDRESS)
    assert await readiness.check_target(fleet.deps, namespace, guarded=True) == PASSED
    fleet.eu.objects = [EARLIER]
    assert await readiness.check_target(fleet.deps, namespace, guarded=True) == replace(PASSED, outdated=True)
    fleet.eu.objects = [{**POLICY, "spec": {"edited": True}}]
    assert "in cluster eu" in (await readiness.check_target(fleet.deps, namespace, guarded=True)).problems[0]
    fleet.deps.options = replace(fleet.deps.options, earlier_target_policies=lambda _: ())
    assert (await readiness.check_target(fleet.deps, namespace, guarded=True)).problems
    fleet.eu.account = failing(UnreachableError("no answer"))
    assert (await readiness.check_target(fleet.deps, namespace, guarded=True)).unknown


async def test_the_cluster_of_a_central_argo_cd_has_to_pass_too() -> None:
    fleet = Fleet()
    namespace, fleet.tools.objects = fleet.namespace(ADDRESS), []

    async def failures(environment: Any, *, fresh: bool) -> list[int] | None:
        results = await readiness.check_other_clusters(fleet.deps, namespace, environment.spec, fresh=fresh)
        return results and [len(each.problems) for each in results]

    await readiness.check_regularly(fleet.deps, "eu")
    assert [await failures(CENTRAL, fresh=False), await failures(CENTRAL, fresh=True)] == [None, [0, 1]]
    await readiness.check_regularly(fleet.deps, "tools")
    assert await failures(CENTRAL, fresh=False) == [0, 1]
    assert await failures(in_eu(namespace="argocd"), fresh=True) == [0]
    assert await readiness.check_other_clusters(fleet.deps, fleet.namespace(), PRODUCTION.spec, fresh=True) == []
