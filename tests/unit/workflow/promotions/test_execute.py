"""Applying the components of a promotion, and what follows once they are verified."""

from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditAction
from lockflight.api.canaries import CanaryStatus
from lockflight.api.common import STACK_LABEL
from lockflight.api.configuration import ReturningValues
from lockflight.api.promotion import ComponentStatus, Execution, Phase, PromotionStatus, VerificationStatus
from lockflight.policy.plans.model import HelmStatus, Revision
from lockflight.policy.targets.drift.manifest_comparison import Drift
from lockflight.ports.errors import NotLeaderError, RefusedError
from lockflight.ports.helm import HelmOutcome, HelmResult
from lockflight.workflow.gates.gatherer import Gathered
from lockflight.workflow.promotions import execute
from lockflight.workflow.promotions.execute import Stage, stage_of
from lockflight.workflow.promotions.phases import status_with_gates
from lockflight.workflow.runtime.state import RunningPromotion
from tests.unit.policy.builders import altered
from tests.unit.workflow.promotions.site import (
    API,
    HOUR,
    MINUTE,
    NOW,
    OLD,
    ROLLBACK,
    TARGET,
    WEB,
    analysis,
    site_with,
    waves,
)
from tests.workflow.world import SMOKE

FIRST, HALF = f"upgrade {API}", f"upgrade {WEB}"
TESTED = {"exit": SMOKE}
ONLY_API = {"values": {"api": {}}}


def deploying(component, canary):
    return {
        "components": [ComponentStatus(name="api", helm_release=API, state=component)],
        "canaries": (CanaryStatus(name="Rollout/api", component="api", state=canary, role="canary"),),
    }


def verifying(*states, **fields):
    checks = [VerificationStatus(name=state, state=state, **fields) for state in states]
    return {"phase": Phase.VERIFYING, "verification": checks}


@pytest.mark.parametrize(
    ("status", "stage"),
    [
        (deploying("Pending", "Pending"), Stage.APPLYING),
        (deploying("Deployed", "Pending"), Stage.FOLLOWING_CANARIES),
        (deploying("Deployed", "Completed"), Stage.APPLYING),
        ({"adoption": True}, Stage.ADOPTING),
        ({"execution": Execution(holder="a", fencing=1, started_at=NOW, remediation="Hold")}, Stage.BACKING_OUT),
        (verifying("Running"), Stage.TESTING),
        (verifying("Running", analysis=analysis()), Stage.MEASURING),
        (verifying("Passed", analysis=analysis()), Stage.MEASURED),
        (verifying("Pending", role="qa"), Stage.TESTING),
        (verifying("Passed", role="qa"), Stage.REPORTED),
        (verifying("Running", "Failed", role="qa"), Stage.REPORTED),
    ],
)
def test_the_status_says_where_to_continue(status, stage):
    assert stage_of(PromotionStatus(**{"phase": Phase.DEPLOYING, **status})) is stage


async def test_a_deployment_records_each_revision_and_when_it_was_verified():
    site = await site_with(TESTED)
    site.before("test", lambda: site.clock.advance(MINUTE))
    await site.step()
    assert site.has_ended(Phase.SUCCEEDED, f"payments-1.1.0 was deployed to {TARGET} and verified")
    assert [(each.state, each.revision, bool(each.contents)) for each in site.state.components] == [
        ("Deployed", 2, True)
    ] * 2
    assert (site.state.deployed_at, site.state.verified_at) == (NOW, NOW + 2 * MINUTE)
    assert len(site.sealed(AuditAction.APPLIED)) == 1


@pytest.mark.parametrize(("rules", "is_verified"), [(TESTED, True), ({}, False)])
async def test_only_a_promotion_with_verifications_enters_phase_verifying(rules, is_verified):
    site = await site_with(rules, HALF)
    await site.step()
    assert site.has_ended(Phase.SUCCEEDED)
    assert (Phase.VERIFYING in [each.phase for each in site.state.history]) is is_verified


async def test_a_promotion_that_has_lost_its_plan_applies_nothing_more():
    site = await site_with(until=HALF)
    site.set(plan=None)
    await site.step()
    assert (site.has_ended(Phase.FAILED), site.helm.calls) == (True, [])


async def test_a_resumed_verification_keeps_the_time_of_the_deployment():
    site = await site_with(TESTED, "test")
    await site.step(after=HOUR)
    assert (site.state.deployed_at, site.state.verified_at) == (NOW, NOW + HOUR)


@pytest.mark.parametrize(
    ("labels", "applied"),
    [
        pytest.param({}, [WEB], id="it is deployed"),
        pytest.param({"plan": "another"}, [API, WEB], id="under another plan"),
        pytest.param({"promotion_uid": "another"}, [API, WEB], id="by another promotion"),
        pytest.param({"status": HelmStatus.PENDING_UPGRADE}, [API, WEB], id="it was interrupted"),
    ],
)
async def test_a_resumed_deployment_applies_what_helms_storage_does_not_show(labels, applied):
    site = await site_with(until=HALF)
    run = await site.run()
    site.relabel(API, **labels)
    run.revisions = await site.helm.revisions(TARGET, "payments")
    assert await execute._apply_components(run, {}, resumed=False) is None
    assert [name for _, name in site.helm.calls] == applied


async def test_a_lock_of_somebody_else_is_not_cleared():
    site = await site_with(until=FIRST)
    run = await site.run()
    run.revisions = (*run.revisions, Revision(API, 2, HelmStatus.PENDING_UPGRADE))
    result = await execute._apply_component(run, run.planned.plan.components[0], {})
    assert (result.outcome, site.helm.calls) == (HelmOutcome.FAILED, [])


@pytest.mark.parametrize("is_resumed", [False, True])
async def test_a_stored_revision_that_is_not_what_was_approved_fails(is_resumed):
    site = await site_with(until=HALF if is_resumed else FIRST)
    recorded = site.helm.recorded

    async def with_more(namespace, name, number):
        found = await recorded(namespace, name, number)
        more = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "more"}}
        return replace(found, objects=(*found.objects, more)) if number == 2 else found

    run, site.helm.recorded = await site.run(), with_more
    failure = await execute._apply_components(run, {}, resumed=is_resumed)
    assert (failure.summary, ("upgrade", WEB) in site.helm.calls) == ("Component api is not as planned", False)


@pytest.mark.parametrize(("before", "applied"), [(FIRST, [API]), (HALF, [API, WEB])])
async def test_an_abort_during_a_component_that_succeeds_is_not_lost(before, applied):
    site = await site_with()
    site.before(before, site.interrupt)
    await site.step()
    assert site.has_ended(Phase.ABORTED)
    assert ([name for verb, name in site.helm.calls if verb == "upgrade"], await site.versions()) == (applied, OLD)
    assert "while applying" not in site.outcome().message


@pytest.mark.parametrize("is_aborted", [False, True])
async def test_helm_does_not_start_after_an_abort_or_without_the_lease(is_aborted):
    site = await site_with(until=FIRST)
    run = await site.run()
    applying = execute._apply_component(run, run.planned.plan.components[0], {})
    if is_aborted:
        run.running.aborted.set()
        assert (await applying).outcome is HelmOutcome.CANCELED
    else:
        site.lose_lease()
        with pytest.raises(NotLeaderError):
            await applying
    assert site.helm.calls == []


@pytest.mark.parametrize(("is_resumed", "component"), [(False, "web"), (True, "api")])
async def test_the_gates_are_asked_again_before_each_further_component(is_resumed, component):
    site = await site_with(until=FIRST if is_resumed else "")
    await site.freeze_all() if is_resumed else site.before(FIRST, site.freeze_all)
    await site.step()
    assert site.has_ended(Phase.ROLLED_BACK, f"before component {component}")


async def test_objects_that_differ_from_what_was_applied_fail_it():
    site = await site_with()
    other = {"template": {"spec": {"containers": [{"name": "app", "image": "other"}]}}}
    site.before(HALF, lambda: setattr(site.helm, "mutate", lambda obj: {**obj, "spec": obj["spec"] | other}))
    await site.step()
    assert (site.state.verified_at, site.state.execution.remediation) == (None, "Rollback")


@pytest.mark.parametrize(
    "check", [{"analysis": analysis(state="Passed").dump()}, {"role": "qa"}], ids=["ours", "theirs"]
)
@pytest.mark.parametrize(
    ("case", "phrase"),
    [
        ("Release", "release payments-1.1.0 was deleted"),
        ("Environment", "environment integration was deleted"),
        ("replaced", "somebody has replaced the release"),
    ],
)
async def test_passed_checks_verify_nothing_that_is_gone(check, case, phrase):
    site = await site_with(TESTED, "test")
    await site.write_status("Promotion", "new", {"verification": [{"name": "smoke", "state": "Passed", **check}]})
    if case == "replaced":
        site.helm.upgrade_by_hand(TARGET, API, replicaCount=7)
    else:
        await site.delete(case, "payments-1.1.0" if case == "Release" else "integration")
    await site.step()
    assert site.has_ended(Phase.FAILED, phrase)
    assert site.state.verified_at is None


async def test_results_of_others_are_about_all_clusters():
    site = await site_with(TESTED, "test")
    await site.write_status("Promotion", "new", {"verification": [{"name": "pen", "state": "Passed", "role": "qa"}]})
    eu, us = (each.with_fields(components=site.state.components) for each in waves(eu="Deployed", us="Deployed"))
    run = await site.run()
    await site.edit("Environment", "integration", target={"clusters": ["eu", "us"]})
    gate_input = replace(run.gate_input, environment=await site.cluster.get("Environment", "payments", "integration"))
    run.status, site.helm.reach = run.status.with_fields(waves=(eu, us)), lambda _: None
    failure = await execute._run_stage(run, Gathered(gate_input), resumed=True)
    assert f"replaced the release in eu/{TARGET}" in failure.message


async def test_a_canary_without_a_plan_fails():
    site = await site_with(until=HALF)
    api, web = site.state.components
    site.set(components=(api.with_fields(state="Deployed"), web), canaries=deploying("Deployed", "Running")["canaries"])
    await site.delete("Release", "payments-1.1.0")
    await site.step()
    assert site.has_ended(Phase.FAILED, "was deleted during the deployment")


@pytest.mark.parametrize("fails", [False, True])
async def test_a_component_that_the_release_no_longer_has_is_uninstalled_after_the_verification(fails):
    site = await site_with(TESTED, "test", release=ONLY_API)
    assert await site.versions() == {"api": "1.1.0", "web": "1.0.0"}
    if fails:
        site.helm.fail(WEB, "no", "hook")
    await site.step()
    assert (site.state.phase, "web" in await site.versions()) == (Phase.SUCCEEDED, fails)
    assert (reasons.REMOVAL_FAILED in site.events.reasons) is fails


async def test_only_the_leader_uninstalls_it():
    site = await site_with(TESTED, "test", release=ONLY_API)
    run = await site.run()
    site.lose_lease()
    with pytest.raises(NotLeaderError):
        await execute._remove_what_is_gone(run, run.gate_input, run.release)


async def test_it_is_uninstalled_in_each_cluster_before_the_next():
    site = await site_with(TESTED, "test", release=ONLY_API)
    run = await site.run()
    run.status = run.status.with_fields(waves=waves(eu="Deploying", us="Pending"))
    await execute._finish(run, run.gate_input, run.release, run.effective)
    assert (site.state.phase, site.state.verified_at, await site.versions()) == (Phase.WAITING, None, {"api": "1.1.0"})


async def test_a_rollback_returns_to_the_revisions_once_and_needs_no_sign_off():
    site = await site_with({"exit": {"signOffs": [{"role": "qa"}]}}, f"rollback {WEB}", spec=ROLLBACK)
    await site.step()
    assert site.has_ended(Phase.SUCCEEDED, "was deployed")
    assert (site.helm.calls, await site.versions()) == ([("rollback", WEB)], OLD)


@pytest.mark.parametrize(
    ("adopts", "drift", "is_applied"),
    [("integration", "sha256:1", True), ("integration", "", False), ("integration", None, False), (None, "x", False)],
)
async def test_a_rollback_to_what_runs_only_removes_the_drift_of_an_adopted_release(adopts, drift, is_applied):
    site = await site_with(until=f"rollback {WEB}", spec=ROLLBACK)
    run = await site.run()
    run.release = run.release.with_fields(spec=run.release.spec.with_fields(adopts=adopts))
    run.gate_input = altered(run.gate_input, drift=None if drift is None else Drift(digest=drift))
    targets = {name: site.helm.deployed(TARGET, name).revision for name in (API, WEB)}
    assert await execute._apply_components(run, targets, resumed=False) is None
    assert len(site.helm.calls) == 2 * is_applied


async def test_the_chart_of_an_adopted_release_is_never_applied():
    site = await site_with(until=FIRST)
    run = await site.run()
    run.release = run.release.with_fields(spec=run.release.spec.with_fields(adopts="integration"))
    result = await execute._apply_component(run, run.planned.plan.components[0], {})
    assert (result.outcome, site.helm.calls) == (HelmOutcome.FAILED, [])


@pytest.mark.parametrize(("rules", "timeout"), [({}, 10 * MINUTE), ({"timeout": "5m"}, 5 * MINUTE)])
async def test_helm_gets_the_timeout_of_the_environment(rules, timeout):
    site = await site_with(rules, HALF)
    job = site.helm.deployed(TARGET, API).job
    assert (job.timeout, job.keep_definitions) == (timeout, False)


@pytest.mark.parametrize("preparation", ["replace_for_upgrade", "plan_transfer", "replace_unbound_claims"])
async def test_helm_does_not_start_if_the_objects_could_not_be_prepared(monkeypatch, preparation):
    site = await site_with(until=FIRST)
    run = await site.run()
    monkeypatch.setattr(execute, preparation, AsyncMock(return_value=HelmResult(HelmOutcome.FAILED, "in the way")))
    result = await execute._apply_component(run, run.planned.plan.components[0], {})
    assert (result.message, site.helm.calls) == ("in the way", [])


@pytest.mark.parametrize(("state", "summary"), [("Failed", "Helm could not apply component api"), ("Aborted", None)])
async def test_a_component_that_is_not_applied_says_whether_it_was_aborted(state, summary):
    site = await site_with(until=FIRST)
    run = await site.run()
    site.helm.fail(API)
    if state == "Aborted":
        site.before(FIRST, run.running.aborted.set)
    failure = await execute._apply_components(run, {}, resumed=False)
    assert (run.status.components[0].state, failure.summary, failure.aborted) == (state, summary, not summary)


async def test_a_refused_deletion_is_reported_and_fails_nothing(monkeypatch):
    site = await site_with(until=HALF)
    monkeypatch.setattr(execute, "prune", AsyncMock(side_effect=RefusedError("forbidden")))
    await site.step()
    assert (site.state.phase, reasons.REMOVAL_FAILED in site.events.reasons) == (Phase.SUCCEEDED, True)


async def test_a_rollback_to_an_adopted_release_is_no_adoption():
    site = await site_with(until=f"rollback {WEB}", spec=ROLLBACK)
    run = await site.run()
    adopted = run.release.with_fields(spec=run.release.spec.with_fields(adopts="integration"))
    assert status_with_gates(run.status, replace(run.gate_input, release=adopted), ()).adoption is None
    await execute._complete(run, run.gate_input, adopted, run.effective)
    assert site.has_ended(Phase.SUCCEEDED, f"was deployed to {TARGET} as it ran")


@pytest.mark.parametrize(
    ("drift", "reclaims"), [(Drift(), False), (Drift(digest="x"), True), (Drift(unfinished=(API,)), True), (None, True)]
)
async def test_fields_are_taken_back_from_others_unless_the_target_is_known_to_have_no_drift(
    monkeypatch, drift, reclaims
):
    site, reclaim = await site_with(until=FIRST), AsyncMock()
    run = await site.run()
    gathered = Gathered(altered(run.gate_input, drift=drift), run.planned)
    run = execute._new_run(site.deps, gathered, run.promotion, RunningPromotion())
    monkeypatch.setattr(execute, "reclaim_fields", reclaim)
    await execute._apply_component(run, run.planned.plan.components[0], {})
    assert reclaim.called is reclaims


@pytest.mark.parametrize(("stack", "is_bound"), [("payments", True), ("ledger", False), (None, False)])
async def test_a_namespace_that_is_gone_or_of_another_stack_is_not_bound(stack, is_bound):
    site = await site_with(until=FIRST)
    run, namespace = await site.run(), await site.deps.target.namespace(TARGET)
    site.cluster.namespace = AsyncMock(return_value=stack and replace(namespace, labels={STACK_LABEL: stack}))
    assert await execute._namespace_is_bound(run) is is_bound


async def test_a_rollback_applies_what_runs_again_if_another_component_has_taken_its_objects(monkeypatch):
    site = await site_with(until=f"rollback {WEB}", spec=ROLLBACK)
    run = await site.run()
    monkeypatch.setattr(execute, "has_lost_objects", AsyncMock(return_value=True))
    assert await execute._needs_repair(run, site.helm.deployed(TARGET, API).revision)


async def test_a_rollback_applies_no_chart_in_place_of_a_planned_revision_that_is_gone():
    site = await site_with(until=f"rollback {API}", spec=ROLLBACK)
    failure = await execute._apply_components(await site.run(), {}, resumed=False)
    assert ("no longer has the revision" in failure.message, site.helm.calls) == (True, [])


async def test_the_end_of_a_rollback_names_the_earlier_values():
    site = await site_with(until=f"rollback {WEB}", spec=ROLLBACK)
    site.set(returning_values=ReturningValues(release="payments-1.0.0", pointers=("/api/color",), count=1))
    await site.step()
    assert site.has_ended(Phase.SUCCEEDED, "with its earlier values of /api/color")


async def test_the_time_from_the_approval_to_the_deployment_is_measured():
    site = await site_with(until=HALF, place="production")
    await site.step()
    assert site.deps.metrics.of("approval_to_applied_seconds") == [pytest.approx(600, abs=60)]


async def test_a_stored_revision_that_cannot_be_read_fails():
    site = await site_with(until=FIRST)
    run, site.helm.recorded = await site.run(), AsyncMock(return_value=None)
    failure = await execute._note_deployed(run, run.planned.plan.components[0], 2)
    assert f"revision 2 of {API} cannot be read" in failure.message


async def test_without_checks_there_is_no_verification_during_which_it_could_be_replaced():
    site = await site_with(TESTED, "test")
    run = await site.run()
    site.helm.upgrade_by_hand(TARGET, API, replicaCount=7)
    run.status = run.status.with_fields(verification=())
    assert await execute._check_that_it_ran(run, run.gate_input, [""]) is None
