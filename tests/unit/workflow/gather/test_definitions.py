"""CRDs of a chart's folder crds are read from the cluster, because Helm's record does not have them."""

from dataclasses import replace
from typing import Any

from lockflight.policy.plans.comparison import changed_objects
from lockflight.policy.plans.definitions import DIGEST_LABEL, with_digest_label
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.ports.errors import RefusedError, UnreachableError
from lockflight.workflow.plans.definitions import running_with_definitions, with_live_contents
from tests.unit.policy import builders as b
from tests.unit.policy.catalog import part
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


PLAN = replace(b.planned(), parts=(part(PLANNED, NAMESAKE),))
SCOPE, ADDED = [("changed", ["spec.scope"])], [("added", [])]


@cases(
    "site, recorded, rollback, found",
    {
        "it differs": (lambda: cluster({}), [], False, SCOPE),
        "its label is of another manifest": (lambda: cluster({DIGEST_LABEL: "live"}), [], False, SCOPE),
        "its label says that it is the same": (lambda: cluster(SAME), [], False, []),
        "a rollback leaves it alone": (lambda: cluster({}), [], True, []),
        "Helm has recorded it": (lambda: cluster({}, UnreachableError("no answer")), [PLANNED], False, []),
        "it does not exist": (cluster, [], False, ADDED),
        "the deployer may not read any": (lambda: cluster({}, RefusedError("forbidden")), [], False, ADDED),
    },
)
async def test_the_live_definition(site: Any, recorded: list[Any], rollback: bool, found: list[Any]) -> None:
    deps = site().deps
    running = await running_with_definitions(deps, (part(NAMESAKE, *recorded),), PLAN, rollback=rollback)
    assert not isinstance(running, PlanProblem)
    changes = await with_live_contents(deps, TARGET, changed_objects(running, PLAN.parts))
    assert [(each.action, [field.path for field in each.fields()]) for each in changes] == found


async def test_what_runs_is_not_known_without_its_definitions() -> None:
    async def problem(site: Installation, before: Any) -> str:
        found = await running_with_definitions(site.deps, before, PLAN, rollback=False)
        assert isinstance(found, PlanProblem)
        return found.reason

    assert await problem(cluster({}, UnreachableError("no answer")), (part(),)) == "CannotEvaluate"
    assert await problem(cluster({}), PlanProblem("HelmStorageUnreadable", "")) == "HelmStorageUnreadable"


def test_the_label_is_the_one_that_earlier_versions_have_written() -> None:
    assert SAME == {DIGEST_LABEL: "3c52944e0ed966e375103a4d9b510258"}
