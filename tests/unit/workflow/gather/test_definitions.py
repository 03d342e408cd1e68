"""CRDs of a chart's folder crds are read from the cluster, because Helm's record does not have them."""

from dataclasses import replace
from typing import Any

from lockflight.policy.live.facts import ref_of
from lockflight.policy.plans.definitions import DIGEST_LABEL, with_digest_label
from lockflight.policy.terms.plan import PlanProblem
from lockflight.ports.errors import RefusedError, UnreachableError
from lockflight.workflow.gather.definitions import live_definitions, running_with_definitions
from tests.unit.policy import builders as b
from tests.unit.workflow.gather.installation import TARGET, Installation, cases

KIND = "CustomResourceDefinition"
SPEC = {"scope": "Namespaced", "names": {}}
PLANNED = {"apiVersion": "apiextensions.k8s.io/v1", "kind": KIND, "metadata": {"name": "a.example"}, "spec": SPEC}
LIVE, REF = {**PLANNED, "spec": {**SPEC, "scope": "Cluster"}}, ref_of(PLANNED)
NAMESAKE = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": PLANNED["metadata"]}
SAME = with_digest_label(PLANNED)["metadata"]["labels"]


def cluster(labels: Any = None, error: Any = None) -> Installation:
    site = Installation()
    site.cluster.lives = lambda _: {REF: LIVE}
    site.cluster.labeled = {(TARGET, ref): labels for ref in (REF, ref_of(NAMESAKE)) if labels is not None}
    site.cluster.refused = {("labels", KIND): error} if error else {}
    return site


@cases(
    "site, recorded, rollback, found",
    {
        "it differs": (lambda: cluster({}), [NAMESAKE], False, [LIVE]),
        "its label says that it is the same": (lambda: cluster(SAME), [], False, [PLANNED]),
        "a rollback leaves it alone": (lambda: cluster({}), [], True, [PLANNED]),
        "Helm has recorded it": (lambda: cluster({}), [PLANNED], False, []),
        "it does not exist": (cluster, [], False, []),
        "the deployer may not read any": (lambda: cluster({}, RefusedError("forbidden")), [], False, []),
    },
)
async def test_the_live_definition(site: Any, recorded: list[Any], rollback: bool, found: list[Any]) -> None:
    assert list(await live_definitions(site().deps, TARGET, recorded, [PLANNED, NAMESAKE], rollback=rollback)) == found


async def test_what_runs_includes_the_definitions_that_exist() -> None:
    identity = f"{KIND}/a.example"
    plan = replace(b.planned(), parts=(replace(b.part(), objects={identity: "planned"}),))

    async def running(site: Installation, before: Any = None, *, rollback: bool = False) -> Any:
        found = await running_with_definitions(site.deps, before or (b.part(),), plan, rollback=rollback)
        return found.reason if isinstance(found, PlanProblem) else found[0].objects.get(identity)

    assert await running(cluster({DIGEST_LABEL: "live"})) == "live"
    assert await running(cluster({DIGEST_LABEL: "live"}), rollback=True) == "planned"
    assert await running(cluster({}, RefusedError("forbidden"))) is None
    assert await running(cluster({}, UnreachableError("no answer"))) == "CannotEvaluate"
    assert await running(cluster({}, UnreachableError("no answer")), plan.parts) == "planned"
    assert await running(cluster({}), PlanProblem("HelmStorageUnreadable", "")) == "HelmStorageUnreadable"
