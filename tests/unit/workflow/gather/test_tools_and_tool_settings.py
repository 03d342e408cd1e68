"""Why Argo CD cannot deploy a plan, and which of its settings are judged."""

from dataclasses import replace
from typing import Any

from lockflight.api.deployer import DeployerType, Tool
from lockflight.api.promotion import Phase
from lockflight.policy.plans.approved_objects import pack_approval
from lockflight.policy.plans.model import HelmStatus
from lockflight.policy.targets.access.selftest import AdmissionStatus
from lockflight.policy.targets.deployers.objects import Site
from lockflight.ports.errors import RefusedError, UnreachableError
from lockflight.ports.helm import Rendered
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.state import ClusterTest
from lockflight.workflow.targets.deployers import tool_checks
from lockflight.workflow.targets.deployers import tool_checks as tools
from tests.fakes.tool_settings import FakeToolSettings, window
from tests.unit.policy import builders as b
from tests.unit.workflow.gather.installation import (
    TARGET,
    Installation,
    cases,
    deployed,
    failing,
    target_cluster,
    with_status,
)
from tests.unit.workflow.target import manifest

ARGO_CD = {"type": "ArgoCD", "namespace": "argocd", "repository": "oci://registry.example/deployments"}
CENTRAL = {**ARGO_CD, "runsIn": "tools", "destination": "hub"}
TOOL, PLANNED = Tool(DeployerType.ARGO_CD, "argocd"), Planned(b.planned(), {}, {})
UNSUPPORTED = replace(PLANNED, unsupported="it has a hook")


def gate_input(deployer: Any = ARGO_CD, **given: Any) -> Any:
    return b.world(environment=b.environment(deployer=deployer), **given)


def rollback(tool: Tool | None) -> Any:
    history = b.revision(status=HelmStatus.SUPERSEDED, tool=tool), b.revision(2, "2.4.0", tool=TOOL)
    promotion = b.promotion("back", release_name="payments-2.3.1", action="Rollback")
    return gate_input(promotion=promotion, release=b.BEFORE, revisions=history, other_promotions=(deployed(),))


def with_application(*objects: Any) -> Installation:
    site = Installation(*objects)
    site.deps.tool_settings = FakeToolSettings()
    site.tools.add_application(TARGET, Site(b.STACK, "production", TARGET, "payments-app", TOOL).consent)
    site.tools.applications[TARGET]["spec"]["project"] = TOOL.project(TARGET)
    return site


@cases(
    "s, is_needed",
    {
        "a deployment": (gate_input(), True),
        "with Helm": (gate_input(None), False),
        "without an environment": (gate_input(effective=None), False),
        "a removal": (gate_input(promotion=b.promotion(action="Remove")), False),
        "a rollback to what it has deployed": (rollback(TOOL), True),
        "a rollback to what Helm has deployed": (rollback(None), False),
    },
)
def test_when_the_tool_is_needed(s: Any, is_needed: bool) -> None:
    assert len(tools.sites_to_pin(s, PLANNED)) == is_needed


@cases(
    "s, planned, reason",
    {
        "nothing is wrong": (gate_input(), PLANNED, None),
        "it cannot deploy the chart": (gate_input(), UNSUPPORTED, "UnsupportedByTool"),
        "which does not stop the way back": (rollback(TOOL), UNSUPPORTED, None),
        "unless a part has no way back": (
            rollback(TOOL),
            replace(UNSUPPORTED, plan=b.planned("app", "db")),
            "UnsupportedByTool",
        ),
        "which does not matter to Helm": (gate_input(None), UNSUPPORTED, None),
        "one component has no Application": (
            gate_input(),
            replace(PLANNED, plan=b.planned("app", "db")),
            "ToolObjectMissing",
        ),
        "its Cluster is missing": (gate_input(CENTRAL), PLANNED, "ToolNotInstalled"),
    },
)
async def test_why_the_tool_cannot_deploy(s: Any, planned: Planned, reason: str | None) -> None:
    problem = await tools.find_tool_problem(with_application().deps, s, planned)
    assert (problem and problem.reason) == reason


@cases(
    "deployer, namespace, outdated, reason",
    {
        "one release behind": (CENTRAL, TARGET, True, "DeployerLacksPermissions"),
        "up to date, but not accepted in the target": (CENTRAL, TARGET, False, "DeployerLacksPermissions"),
        "not tested yet": (CENTRAL, TARGET, None, "DeployerLacksPermissions"),
        "in the target's cluster": (ARGO_CD, f"tools/{TARGET}", True, "ToolObjectMissing"),
    },
)
async def test_a_central_one_needs_consent_but_not_the_newest_policies(
    deployer: Any, namespace: str, outdated: Any, reason: str
) -> None:
    deps = Installation(target_cluster("tools")).deps
    if outdated is not None:
        deps.last_seen.record_cluster_test("tools", ClusterTest(AdmissionStatus(outdated=outdated), b.NOW, {}))
    planned = replace(PLANNED, plan=replace(PLANNED.plan, namespace=namespace))
    problem = await tools.find_tool_problem(deps, gate_input(deployer), planned)
    assert (problem and problem.reason) == reason


@cases(
    "tool, sets, reason",
    {
        "before the first pin": (None, {"shop": {"metadata": {"name": "shop"}, "spec": {}}}, "ToolObjectInvalid"),
        "afterwards": (TOOL, {"shop": {"metadata": {"name": "shop"}, "spec": {}}}, None),
        "it was deleted": (None, {}, None),
    },
)
async def test_an_application_set_that_would_undo_the_pin(tool: Any, sets: Any, reason: str | None) -> None:
    site = with_application()
    site.tools.applications[TARGET]["metadata"]["ownerReferences"] = [{"kind": "ApplicationSet", "name": "shop"}]
    site.tools.application_sets = sets
    problem = await tools.find_tool_problem(site.deps, gate_input(revisions=(b.revision(tool=tool),)), PLANNED)
    assert (problem and problem.reason) == reason


@cases(
    "is_skipped, condition, reason",
    {
        "Argo CD does not know the destination": (False, "InvalidSpecError", "DestinationUnknown"),
        "only an old sync says so": (False, "SyncError", None),
        "it skips the Application, and would never look again": (True, "InvalidSpecError", "ToolSuspended"),
    },
)
async def test_what_argo_cd_last_saw_counts_only_if_the_application_is_in_order(
    is_skipped: bool, condition: str, reason: str | None
) -> None:
    site = with_application()
    application = site.tools.applications[TARGET]
    application["metadata"]["annotations"]["argocd.argoproj.io/skip-reconcile"] = str(is_skipped)
    application["status"] = {"conditions": [{"type": condition, "message": "error getting cluster by name"}]}
    problem = await tools.find_tool_problem(site.deps, gate_input(), PLANNED)
    assert (problem and problem.reason) == reason


async def test_windows_are_matched_with_the_applications_that_exist_and_unreadable_objects_close_the_gate() -> None:
    site, planned = with_application(), replace(PLANNED, plan=b.planned("app", "db"))
    site.deps.tool_settings.windows = [window("deny", "0 22 * * *", "1h")]
    judgment: Any = await tool_checks.judge_before_start(site.deps, gate_input(), planned, fresh=True)
    assert (len(judgment.windows), judgment.stopping()) == (1, [])
    site.tools.observe = failing(UnreachableError("no answer"))
    judgment = await tool_checks.judge_before_start(site.deps, gate_input(), planned, fresh=True)
    problem: Any = await tools.find_tool_problem(site.deps, gate_input(), planned)
    assert ("no answer" in judgment.flaws[0].message, problem.reason) == (True, "ToolUnreadable")


@cases("error", {"refused": (RefusedError("forbidden"),), "lost": (UnreachableError("no answer"),)})
async def test_only_argo_cd_has_settings_to_read(error: Any) -> None:
    deps = with_application().deps
    deps.tool_settings.error = error
    for kind in (DeployerType.ARGO_CD, DeployerType.FLUX):
        site = Site(b.STACK, "production", TARGET, "payments-app", replace(TOOL, type=kind))
        found = await tool_checks.read_settings(deps, site, fresh=True)
        assert (str(error) in str(found)) == (kind is DeployerType.ARGO_CD)


async def test_a_new_release_names_the_environments_whose_tool_cannot_deploy_it() -> None:
    flux = {**ARGO_CD, "type": "Flux"}
    mixed = {"type": "Helm", "clusters": [{"name": "us", **flux}]}
    stack = (
        b.environment(deployer=mixed, target={"clusters": ["eu", "us"]}),
        b.environment("uat", "UAT", deployer=flux, valuesFrom=[{"kind": "Secret", "name": "live"}]),
        b.environment("test", "Integration", deployer=flux),
        b.environment("retired", "UAT", deployer=flux, retired=True),
        b.environment("helm", "UAT", deployer={"type": "Helm"}),
        b.FIVE[0],
    )
    site = Installation(*stack)
    hook = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "a", "annotations": {"helm.sh/hook": "pre-install"}},
    }
    site.helm._render, site.deps.options = lambda _: Rendered((hook,)), replace(site.deps.options, helm_program=True)
    environments = {each.metadata.name: each for each in stack}
    effective = {name: effective_environment(site.deps, each) for name, each in environments.items()}
    found = await tools.find_unsupported(site.deps, site.release(), environments, effective)
    assert [(each.environments, each.waits) for each in found] == [(("test", "production"), True)]
    assert not any(kind == "Secret" for _, kind, _, _ in site.cluster.requests), "it has not passed any gate yet"
    assert await tools.find_unsupported(site.deps, b.release("9.0.0"), environments, effective) == ()


@cases(
    "phase, waves, is_judged",
    {"between clusters": (Phase.WAITING, ["Deployed", "Pending"], True), "deploying": (Phase.DEPLOYING, [], False)},
)
async def test_settings_are_judged_before_each_cluster(phase: Phase, waves: list[str], is_judged: bool) -> None:
    rows = [{"cluster": state.lower(), "state": state, "plan_digest": b.PLAN_DIGEST} for state in waves]
    s = gate_input(promotion=with_status(b.promotion(phase=phase, started=b.NOW), waves=rows))
    assert bool(await tool_checks.judge_before_start(with_application().deps, s, PLANNED, fresh=True)) == is_judged


@cases(
    "kind, revisions, is_stopped",
    {
        "the installation has it": ("Role", (), True),
        "only an upgrade has it": ("Service", (), False),
        "this is an upgrade": ("Service", (b.revision(),), True),
        "Lockflight applies it itself": ("Secret", (), False),
    },
)
async def test_argo_cd_may_not_exclude_a_kind_that_it_is_to_apply(kind: str, revisions: Any, is_stopped: bool) -> None:
    install = [manifest("Role", "a"), manifest("Secret", "a", data={"password": "eA=="})]
    upgrade = [manifest("Service", "a")]
    site, planned = with_application(), replace(PLANNED, plan=b.planned("app", "db"))
    planned = replace(planned, approved={"app": pack_approval((install, install), (upgrade, upgrade))})
    site.deps.tool_settings.config = {"resource.exclusions": f"- kinds: [{kind}]"}
    judgment: Any = await tool_checks.judge_before_start(
        site.deps, gate_input(revisions=revisions), planned, fresh=True
    )
    assert any(f"leave out every {kind}" in each.message for each in judgment.flaws) == is_stopped
