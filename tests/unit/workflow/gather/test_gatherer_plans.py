"""Which plan is gathered for a rollback, an adoption, and a promotion that has begun."""

from typing import Any

from lockflight.api.promotion import Phase
from lockflight.policy.history.running_revisions import revisions_from_status
from lockflight.policy.plans.definitions import DIGEST_LABEL
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.ports.helm import Rendered
from tests.fakes.helm import rendering
from tests.fakes.images import FakeImages
from tests.unit.policy import builders as b
from tests.unit.workflow.gather.installation import TARGET, cases, deployed, row, with_status
from tests.unit.workflow.gather.test_definitions import PLANNED as DEFINITION
from tests.unit.workflow.gather.test_gatherer import ARGO_CD, Stack, after_the_first_cluster
from tests.unit.workflow.target import manifest

BACK, TAGGED = b.promotion("back", action="Rollback"), "registry.example/app:2.4.0"


def replaced(promotion: Any, *objects: Any, adopts: str | None = None, **values: Any) -> Stack:
    """The promotion's release was verified here, and then replaced by a revision with ``values``."""
    stack = Stack(*objects, promotion=promotion)
    release = stack.release(adopts=adopts, passed=()) if adopts else stack.new
    stack.put(deployed(release, name="first"))
    stack.install(revisions_from_status(row(release, promotion_uid="uid-first"))[0])
    stack.helm.upgrade_by_hand(TARGET, "payments-app", **values)
    return stack


@cases("promotion, is_planned", {"a rollback": (BACK, True), "a deployment": (b.promotion(), False)})
async def test_only_a_rollback_uses_helms_history_if_the_chart_is_gone(promotion: Any, is_planned: bool) -> None:
    stack = replaced(promotion, b.change())
    stack.charts.down = True
    plan = (await stack.fresh()).observed.plan
    assert getattr(plan, "reason", None) == (None if is_planned else "RegistryUnreachable")


async def test_only_a_rollback_with_todays_values_needs_its_chart_to_render() -> None:
    stack = replaced(BACK)
    stack.helm.render_error = "no such value"
    assert (await stack.fresh()).observed.plan.components[0].values_from == ("Helm's history, revision 1",)
    stack = replaced(b.promotion("back", action="Rollback", currentValues=True))
    stack.helm.render_error = "no such value"
    assert "no such value" in (await stack.fresh()).observed.plan.message


@cases("is_chart_gone", {"its chart is gone": (True,), "it does not render": (False,)})
async def test_a_rollback_to_an_adopted_release_needs_no_chart(is_chart_gone: bool) -> None:
    stack = replaced(BACK, adopts="production")
    stack.charts.down, stack.helm.render_error = is_chart_gone, "no such value"
    assert (await stack.fresh()).observed.plan.components[0].values_from == ("Helm's history, revision 1",)


@cases("promotion, result", {"a rollback": (BACK, "Kept"), "a deployment": (b.promotion(), "NotAllowed")})
async def test_only_a_rollback_keeps_a_field_that_cannot_change(promotion: Any, result: str) -> None:
    stack = replaced(promotion, size=2)
    stack.cluster.immutable = {"Widget": "size"}
    stack.helm._render = lambda job: Rendered(
        (manifest("Widget", "app", version="example.com/v1", spec={"size": job.values.get("size", 1)}),)
    )
    assert [each.replacement for each in (await stack.fresh()).observed.immutable] == [result]


@cases("promotion, is_changed", {"a rollback": (BACK, False), "a deployment": (b.promotion(), True)})
async def test_only_a_deployment_changes_a_definition(promotion: Any, is_changed: bool) -> None:
    stack = replaced(promotion, b.change(), old=True)
    stack.helm._render = lambda job: rendering(job) if "old" in job.values else Rendered((DEFINITION,))
    stack.put(b.environment(target={"clusterResources": ["customresourcedefinitions.apiextensions.k8s.io"]}))
    stack.cluster.labeled = {(TARGET, ref_of(DEFINITION)): {DIGEST_LABEL: "live"}}
    (running,) = (await stack.cached()).observed.running_footprints
    assert (running.objects["CustomResourceDefinition/a.example"].digest == "live") == is_changed


@cases("started, is_kept", {"it has begun": (b.NOW, True), "it waits": (None, False)})
async def test_a_deployment_that_began_with_a_tag_keeps_it(started: Any, is_kept: bool) -> None:
    promotion = b.promotion(phase=Phase.DEPLOYING if started else Phase.WAITING, started=started)
    stack = Stack(promotion=with_status(promotion, plan=b.plan_status([TAGGED])), values={"image": TAGGED})
    stack.deps.images = registry = FakeImages()
    pinned = registry.push(TAGGED)
    assert list((await stack.cached()).observed.plan.images) == [TAGGED if is_kept else pinned]


async def test_other_values_for_a_cluster_that_is_done_change_the_common_digest() -> None:
    stack, digest = await after_the_first_cluster()
    stack.put(b.environment(target={"clusters": ["eu", "us"]}, values={"replicaCount": 2}))
    assert (await stack.fresh("eu")).observed.plan.digest != digest


async def test_an_adoption_applies_nothing_and_so_needs_no_tool() -> None:
    stack = Stack(promotion=b.promotion(phase=Phase.DEPLOYING), deployer=ARGO_CD)
    assert (await stack.fresh()).observed.tool_problem is not None
    stack.release(adopts="production", passed=())
    assert (await stack.fresh()).observed.tool_problem is None


async def test_there_is_no_rollback_to_an_adopted_release_that_helms_history_has_lost() -> None:
    stack = Stack(promotion=BACK)
    stack.release(adopts="production", passed=())
    assert (await stack.fresh()).observed.plan.reason == "StartingPointLost"


async def test_an_adoption_whose_chart_is_gone_says_so() -> None:
    stack = Stack(b.change())
    stack.release(adopts="production", passed=())
    stack.charts.down = True
    assert (await stack.fresh()).observed.plan.reason == "RegistryUnreachable"


async def test_a_release_keeps_its_own_scans() -> None:
    stack = Stack(entry={"scan": {"failOn": "High", "maxAge": "24h"}})
    stack.put(with_status(stack.new, scans=[{"image": b.digest("a"), "scanner": "trivy", "scannedAt": b.NOW}]))
    assert len((await stack.fresh()).release.status.scans) == 1
