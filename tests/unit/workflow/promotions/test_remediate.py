"""Backing out: what is chosen, which components go back, and what is recorded."""

from dataclasses import fields, replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.deployer import tool_in
from lockflight.api.environment import RemovedTarget
from lockflight.api.promotion import Phase
from lockflight.policy.history.way_back import WayBack
from lockflight.policy.plans.model import HelmStatus, Revision
from lockflight.ports.errors import NotLeaderError, RefusedError
from lockflight.ports.helm import HelmOutcome, HelmResult, Rendered
from lockflight.workflow.promotions import remediate as module
from lockflight.workflow.promotions.remediate import remediate
from lockflight.workflow.runtime.caches import RevisionCache
from lockflight.workflow.targets.deployers.run import Failure, Run
from tests.fakes.helm import rendering
from tests.unit.workflow.promotions.site import API, HOUR, NEW, NOW, OLD, ROLLBACK, TARGET, WEB, site_with, waves
from tests.workflow.targets.test_deployers import ARGO_CD

BROKEN, ABORTED = Failure("it broke", summary="It broke"), Failure("aborted", aborted=True)
MIXED = {"api": "1.1.0", "web": "1.0.0"}
HALF = "upgrade payments-web"


@pytest.fixture
async def site():
    """It has deployed api, and not yet web."""
    return await site_with(until=HALF)


async def back_out(site, failure=BROKEN):
    await remediate(await site.run(), failure)


def states(site):
    return [each.state for each in site.state.components]


async def test_only_what_it_has_touched_goes_back_after_the_intent_is_recorded(site):
    seen = []
    site.before(f"rollback {API}", lambda: seen.append((site.state.execution, site.sealed(AuditAction.ROLLED_BACK))))
    await back_out(site)
    assert site.has_ended(Phase.ROLLED_BACK, "every component is back")
    assert (site.helm.calls, states(site)) == ([("rollback", API)], ["RolledBack", "Pending"])
    assert [(each.remediation, each.failure, len(sealed)) for each, sealed in seen] == [("Rollback", "It broke", 1)]
    assert "runs now" not in site.outcome().message


async def test_nothing_is_backed_out_before_anything_was_changed():
    site = await site_with(until="upgrade payments-api")
    await back_out(site)
    assert site.has_ended(Phase.ROLLED_BACK, "nothing was changed")
    assert (site.helm.calls, site.sealed(AuditAction.ROLLED_BACK), site.state.left) == ([], [], None)


async def test_a_first_deployment_is_uninstalled():
    site = await site_with(until=HALF, is_empty=True)
    await back_out(site)
    assert site.has_ended(Phase.ROLLED_BACK, "uninstalled, because it was the first")
    assert site.helm.calls == [("uninstall", API)]


async def test_a_replaced_object_is_a_change_even_without_a_revision():
    site = await site_with(until="upgrade payments-api")
    api, web = site.state.components
    site.set(components=(api.with_fields(replaced=("Service/api",)), web))
    await back_out(site)
    assert (site.state.execution.remediation, site.helm.calls) == ("Rollback", [("rollback", API)])


async def test_a_revision_of_its_plan_for_another_cluster_is_not_its_own(site):
    site.relabel(API, plan="another")
    await back_out(site)
    assert site.state.execution.remediation == "None"


@pytest.mark.parametrize(
    ("clusters", "phase", "remediation"),
    [
        pytest.param({"eu": "Deployed", "us": "Deployed"}, Phase.FAILED, "Hold", id="it runs in all clusters"),
        pytest.param({"eu": "Deployed", "us": "Deploying"}, Phase.FAILED, "Rollback", id="an earlier one keeps it"),
        pytest.param({"eu": "Deploying", "us": "Pending"}, Phase.ROLLED_BACK, "Rollback", id="in the first"),
        pytest.param({"eu": "Deployed"}, Phase.FAILED, "Rollback", id="in the only one"),
    ],
)
async def test_with_several_clusters_only_the_current_one_goes_back(site, clusters, phase, remediation):
    run = await site.run()
    run.status = run.status.with_fields(waves=waves(**clusters))
    assert module._choose_remediation(run, None, run.status.components) == remediation
    await module._finish_remediation(run, BROKEN, remediation, [], deleted=False, kept="")
    assert site.state.phase is phase


async def test_a_step_that_was_never_opened_does_not_prevent_a_rollback(site):
    await site.write_status("Promotion", "new", {"steps": [{"name": "load", "state": "Pending", "role": "ledger"}]})
    await back_out(site)
    assert await site.versions() == OLD


@pytest.mark.parametrize(
    ("lost", "versions"), [("plan", OLD), ("Release", MIXED), ("Environment", MIXED), ("reversibility", MIXED)]
)
async def test_without_its_plan_it_only_goes_back_if_the_release_is_known_to_be_reversible(lost, versions):
    site = await site_with(until=HALF, release={"irreversible": ["api"]} if lost == "reversibility" else {})
    if lost in ("Release", "Environment"):
        await site.delete(lost, "payments-1.1.0" if lost == "Release" else "integration")
    else:
        await site.edit("Environment", "integration", exit={"signOffs": [{"role": "qa"}]})
    await site.step()
    assert site.has_ended(Phase.ROLLED_BACK if versions == OLD else Phase.FAILED)
    assert (await site.versions(), "no way back" in site.outcome().message) == (versions, False)


@pytest.mark.parametrize(
    ("namespace", "phrase", "begun"),
    [
        pytest.param({"stack": "shop"}, "it broke; left as it is", None, id="another stack"),
        pytest.param({"stack": "payments", "terminating": True}, "", None, id="terminating"),
        pytest.param(None, "", "Rollback", id="deleted during the rollback"),
        pytest.param(None, "", "None", id="deleted before anything was changed"),
    ],
)
async def test_nothing_is_changed_in_a_namespace_that_is_not_the_stacks(site, namespace, phrase, begun):
    site.set_execution(remediation=begun)
    run, reads = await site.run(), site.helm.reads + 1
    site.cluster.put_namespace(TARGET, **namespace) if namespace else site.cluster.namespaces.clear()
    await remediate(run, BROKEN)
    assert site.has_ended(Phase.ROLLED_BACK if begun == "None" else Phase.FAILED, phrase)
    assert (site.helm.calls, site.helm.reads <= reads, site.state.execution.remediation) == ([], True, begun or "Hold")
    assert site.outcome().message.endswith("then promote the release again") is not bool(phrase)


@pytest.mark.parametrize("namespace", ["stays", "terminating", "deleted"])
async def test_a_failed_rollback_says_what_runs_or_that_the_namespace_is_gone(site, namespace):
    site.helm.fail(API, "no", "hook")
    if namespace == "terminating":
        site.helm.on_rollback = lambda: site.cluster.put_namespace(TARGET, terminating=True)
    elif namespace == "deleted":
        site.helm.on_rollback = site.cluster.namespaces.clear
    await back_out(site)
    assert site.has_ended(Phase.FAILED, "now: " if namespace == "stays" else "was deleted during the deployment")
    assert (states(site)[0], "a person has to decide" in site.outcome().message) == ("Failed", namespace == "stays")


@pytest.mark.parametrize(
    ("urgent", "abort", "failure", "phase", "versions"),
    [
        pytest.param("back", False, ABORTED, Phase.SUPERSEDED, MIXED, id="an urgent promotion replaces it anyway"),
        pytest.param("back", True, ABORTED, Phase.ABORTED, OLD, id="a person has aborted it, too"),
        pytest.param("back", False, BROKEN, Phase.ROLLED_BACK, OLD, id="it has failed by itself"),
        pytest.param("", False, ABORTED, Phase.ABORTED, OLD, id="a freeze has aborted it"),
    ],
)
async def test_only_what_gives_way_is_not_backed_out(site, urgent, abort, failure, phase, versions):
    if abort:
        site.abort()
    run = await site.run()
    run.running.gives_way_to = urgent
    await remediate(run, failure)
    assert (site.state.phase, await site.versions()) == (phase, versions)


@pytest.mark.parametrize(
    ("failure", "phase", "is_back"), [(BROKEN, Phase.ROLLED_BACK, True), (ABORTED, Phase.ABORTED, False)]
)
async def test_another_operator_finishes_a_back_out_without_repeating_it(site, failure, phase, is_back):
    def die():
        raise NotLeaderError

    site.before(f"rollback {API}", (lambda: site.before("patch Promotion new", die)) if is_back else die)
    with pytest.raises(NotLeaderError):
        await back_out(site, failure)
    site.process = site.start()
    await site.step()
    assert site.has_ended(phase, failure.message)
    assert (site.helm.calls, states(site)) == ([("rollback", API)], ["RolledBack", "Pending"])


async def test_a_back_out_without_its_recorded_cause_still_ends(site):
    site.set_execution(remediation="Rollback")
    site.set(conditions=())
    await back_out(site, None)
    assert site.has_ended(Phase.ROLLED_BACK, "the operator was restarted")


async def test_a_rollback_that_an_older_operator_did_not_record_is_not_repeated(site):
    await site.helm.rollback(TARGET, API, 1, HOUR)
    run = await site.run()
    run.revisions = await site.helm.revisions(TARGET, "payments")
    assert await module._remediate_components(run, "Rollback", []) == []
    assert site.helm.calls == [("rollback", API)]


@pytest.mark.parametrize(
    ("status", "phrase"), [(HelmStatus.DEPLOYED, "not created by Lockflight"), (HelmStatus.PENDING_UPGRADE, "pending")]
)
async def test_a_revision_of_somebody_else_is_left_as_it_is(site, status, phrase):
    site.helm.put(TARGET, Revision(API, 3, status))
    await back_out(site)
    assert site.has_ended(Phase.FAILED, phrase)
    assert (site.helm.calls, site.helm.history(TARGET, API)[-1].revision.status) == ([], status)


async def test_its_own_lock_is_cleared_even_if_a_person_decides(site):
    await site.edit("Environment", "integration", onFailure="Hold")
    site.helm.mark(TARGET, API, HelmStatus.PENDING_UPGRADE)
    await back_out(site)
    assert (site.helm.calls, site.helm.history(TARGET, API)[-1].revision.status) == ([], HelmStatus.FAILED)
    assert (site.state.phase, site.sealed(AuditAction.ROLLED_BACK)) == (Phase.FAILED, [])


async def test_only_the_leader_rolls_back(site):
    run = await site.run()
    site.lose_lease()
    with pytest.raises(NotLeaderError):
        await remediate(run, BROKEN)
    assert site.helm.calls == []


@pytest.mark.parametrize(
    ("revisions", "returns"),
    [
        pytest.param([(1, "superseded", "a"), (2, "deployed", "b")], True, id="an unverified release runs"),
        pytest.param([(1, "deployed", "a"), (2, "failed", "b")], True, id="an attempt has failed"),
        pytest.param([(0, "superseded", "b"), (1, "superseded", "a"), (3, "deployed", "a")], False, id="it is back"),
        pytest.param([(2, "deployed", "b")], False, id="the verified revision is gone"),
        pytest.param([(1, "superseded", "a"), (2, "deployed", "")], False, id="somebody else has deployed"),
    ],
)
async def test_a_component_that_an_earlier_failure_has_left_goes_back_too(site, revisions, returns):
    history = [Revision(WEB, number, HelmStatus(status), promotion_uid=uid) for number, status, uid in revisions]
    assert module._is_left_from_earlier_failure(site.state.components[1], history, history[-1]) is returns


@pytest.mark.parametrize(
    ("revision", "remediation"),
    [
        pytest.param(Revision(WEB, 7, HelmStatus.FAILED, promotion_uid="old"), "Hold", id="its own revision"),
        pytest.param(Revision(WEB, 7, HelmStatus.FAILED), "None", id="somebody else took the number"),
        pytest.param(Revision(API, 7, HelmStatus.FAILED, promotion_uid="old"), "None", id="another component"),
        pytest.param(Revision(WEB, 6, HelmStatus.FAILED, promotion_uid="old"), "None", id="another number"),
    ],
)
async def test_after_a_failed_rollback_a_person_decides_if_it_has_changed_anything(revision, remediation):
    site = await site_with(until=f"rollback {API}", spec=ROLLBACK)
    api, web = site.state.components
    site.set(components=(api, web.with_fields(made=(7,))))
    run = await site.run()
    run.revisions = (revision,)
    assert module._choose_remediation(run, None, ()) == remediation


async def test_a_failed_rollback_says_what_runs_even_if_that_is_one_release():
    site = await site_with(until=f"rollback {API}", spec=ROLLBACK)
    site.helm.fail(API, "no", "hook")
    await site.step()
    assert site.has_ended(Phase.FAILED, "what runs now")
    assert await site.versions() == NEW


def with_worker(job):
    """The Deployment ``worker`` was a part of web in 1.0.0, and is one of each other component in 1.1.0."""
    (own,) = rendering(job).objects
    has_worker = (job.helm_release == WEB) == (job.values["greeting"] == "1.0.0")
    return Rendered((own, {**own, "metadata": {"name": "worker"}}) if has_worker else (own,))


@pytest.mark.parametrize(
    ("names", "changed"),
    [
        pytest.param(["api", "web"], {"api": "Deployed", "web": "HandedOver"}, id="it was not reached"),
        pytest.param(["api"], {"api": "Deployed", WEB: "HandedOver"}, id="the release no longer has it"),
        pytest.param([WEB, "other"], {WEB: "Deployed", f"former-{WEB}": "HandedOver"}, id="another has its name"),
    ],
)
async def test_a_component_whose_objects_another_has_taken_gets_them_back(site, names, changed):
    run = await site.run()
    api, web = site.state.components
    rows = [api.with_fields(name=names[0], state="Deployed"), *[web] * ("web" in names)]
    rows += [api.with_fields(name="other", helm_release="payments-other")] * ("other" in names)
    run.status, site.helm._render = run.status.with_fields(components=tuple(rows)), with_worker
    site.deps.revision_cache = RevisionCache()
    verified = {name: site.helm.history(TARGET, name)[0].revision for name in (API, WEB)}
    found = await module._with_donors(run, SimpleNamespace(revisions=verified))
    assert {each.name: each.state for each in found if each.name != "other"} == changed
    run.status = run.status.with_fields(components=found)
    await module._remediate_components(run, "Rollback", [])
    assert ("rollback", WEB) in site.helm.calls


async def test_a_component_that_was_applied_keeps_its_state_although_it_has_lost_objects(monkeypatch, site):
    run = await site.run()
    monkeypatch.setattr(module, "find_donors", AsyncMock(return_value=[site.helm.history(TARGET, API)[0].revision]))
    assert await module._with_donors(run, SimpleNamespace(revisions={})) == run.status.components


@pytest.mark.parametrize(("takes", "order"), [(False, [WEB, API]), (True, [API, WEB])])
async def test_a_new_component_is_uninstalled_last_if_its_workload_returns_to_another(monkeypatch, site, takes, order):
    run = await site.run()
    api, web = run.status.components
    run.status = run.status.with_fields(components=(api, web.with_fields(previous_revision=0)))
    run.revisions = (*(each for each in run.revisions if each.helm_release == API),)
    run.revisions += (replace(run.revisions[-1], helm_release=WEB, revision=1),)
    monkeypatch.setattr(module, "takes_workloads", AsyncMock(return_value=takes))
    await module._remediate_components(run, "Rollback", [])
    assert [name for _, name in site.helm.calls] == order


async def test_a_component_that_ran_before_is_not_uninstalled_for_lack_of_a_verified_revision(site):
    run = await site.run()
    run.status = run.status.with_fields(components=(run.status.components[0].with_fields(previous_revision=0),))
    (problem,) = await module._remediate_components(run, "Uninstall", [])
    assert ("no verified revision" in problem, site.helm.calls) == (True, [])


@pytest.mark.parametrize("preparation", ["replace_for_rollback", "plan_transfer"])
async def test_helm_does_not_roll_back_if_the_objects_could_not_be_prepared(monkeypatch, site, preparation):
    monkeypatch.setattr(module, preparation, AsyncMock(return_value=HelmResult(HelmOutcome.FAILED, "in the way")))
    await back_out(site)
    assert (site.has_ended(Phase.FAILED, "in the way"), site.helm.calls) == (True, [])


@pytest.mark.parametrize("fails", [False, True])
async def test_objects_are_only_deleted_once_the_earlier_release_is_back(monkeypatch, site, fails):
    monkeypatch.setattr(module, "settle", settle := AsyncMock(side_effect=RefusedError("forbidden")))
    if fails:
        site.helm.fail(API)
    problems = await module._carry_out(await site.run(), "Rollback", [])
    assert (settle.call_args.kwargs["deletes"], ["forbidden" in each for each in problems]) == (not fails, [not fails])


@pytest.mark.parametrize(
    ("on_failure", "fails", "has_tool", "allowed"),
    [
        pytest.param("Hold", False, True, 0, id="a person decides"),
        pytest.param("Rollback", True, True, 1, id="the rollback has failed, but may still be applied"),
        pytest.param("Rollback", False, True, None, id="not after a rollback"),
        pytest.param("Hold", False, False, None, id="not with Helm alone"),
    ],
)
async def test_argo_cd_is_halted_if_the_failed_release_stays(monkeypatch, site, on_failure, fails, has_tool, allowed):
    run, halted = await site.run(), []

    async def halt(_, component, returns_to):
        halted.append((component.helm_release, returns_to, component.revisions == await run.history()))
        return "no longer applies api" if component.helm_release == API else ""

    monkeypatch.setattr(module, "halt_tools", halt)
    if has_tool:
        await site.edit("Environment", "integration", deployer=ARGO_CD)
        tool = tool_in((await site.run()).effective.spec.deployer, "").without_repository
        run.revisions += (Revision("payments-other", 1, HelmStatus.DEPLOYED, tool=tool),)
    if fails:
        site.helm.fail(API)
    problems = await module._carry_out(run, on_failure, [])
    assert halted == ([] if allowed is None else [(API, allowed, True), (WEB, allowed, True)])
    assert problems[fails:] == ["no longer applies api"] * bool(halted)
    if halted:
        run.revisions = (Revision(API, 2, HelmStatus.FAILED, tool=tool),)
        site.lose_lease()
        with pytest.raises(NotLeaderError):
            await module._halt_tools(run, on_failure)


@pytest.mark.parametrize(
    ("way", "action", "is_told"),
    [
        pytest.param({"irreversible": "payments-1.0.5"}, "Deploy", True, id="another release is irreversible"),
        pytest.param({"has_gap": True}, "Deploy", True, id="another release was deleted"),
        pytest.param({"irreversible": "payments-1.1.0"}, "Deploy", False, id="its own is irreversible"),
        pytest.param({"has_gap": True}, "Rollback", False, id="a rollback has failed"),
        pytest.param({"has_gap": True}, "", False, id="nothing was changed"),
    ],
)
async def test_people_are_told_if_another_release_closes_the_way_back(monkeypatch, site, way, action, is_told):
    monkeypatch.setattr(module, "way_back", lambda *_, **__: WayBack({}, **way))
    run = await site.run()
    if action:
        run.promotion = run.promotion.with_fields(spec=site.peer("other", None, {"action": action}).spec)
    else:
        run.revisions = ()
    remediation, failure = await module._decide_and_record(run, BROKEN, is_bound=True)
    assert (remediation, "no way back" in failure.message) == ("Hold" if action else "None", is_told)


@pytest.mark.parametrize(
    ("planned", "handed_over", "left"),
    [
        pytest.param([API, WEB], [], [API, WEB], id="its components"),
        pytest.param([API], [], [API], id="not a verified one that the release no longer has"),
        pytest.param([API, WEB], [API, WEB], [API], id="not one that is as it was handed over"),
    ],
)
async def test_what_is_recorded_as_left(site, planned, handed_over, left):
    run = await site.run()
    if handed_over:
        kept = [{"helmRelease": name, "revision": 1} for name in handed_over]
        removed = {"application": "payments", "namespace": TARGET, "removedAt": NOW, "promotionUID": "u"}
        environment = run.gate_input.environment
        status = environment.status.with_fields(removed_targets=(RemovedTarget(**removed, keptRunning=kept),))
        run.gate_input = replace(run.gate_input, environment=environment.with_fields(status=status))
    rows = tuple(each for each in run.status.components if each.helm_release in planned)
    run.status = run.status.with_fields(components=rows)
    assert [each.helm_release for each in await module._read_what_is_left(run, is_whole=True)] == left


@pytest.mark.parametrize(
    ("failure", "urgent", "is_bound", "keeps_log", "stops_hooks"),
    [
        pytest.param(BROKEN, "", True, True, False, id="it has failed"),
        pytest.param(ABORTED, "", True, True, True, id="it is aborted"),
        pytest.param(ABORTED, "back", True, False, False, id="an urgent promotion waits"),
        pytest.param(ABORTED, "", False, False, False, id="the namespace is another stack's"),
    ],
)
async def test_logs_are_kept_and_hooks_stopped(monkeypatch, site, failure, urgent, is_bound, keeps_log, stops_hooks):
    monkeypatch.setattr(module, "keep_failure_log", keep := AsyncMock())
    monkeypatch.setattr(module, "stop_hooks", stop := AsyncMock())
    run = await site.run()
    run.running.gives_way_to = urgent
    site.cluster.put_namespace(TARGET, stack="payments" if is_bound else "shop")
    await remediate(run, failure)
    assert (keep.called, stop.called) == (keeps_log, stops_hooks)


@pytest.mark.parametrize(
    ("remediation", "goals"), [("Rollback", ["begin", "RETURN"]), ("Hold", ["STOP"]), ("None", []), ("Uninstall", [])]
)
async def test_canaries_return_or_stop_and_only_a_way_back_deletes(monkeypatch, site, remediation, goals):
    seen = []
    monkeypatch.setattr(module.canaries, "begin_to_stop", AsyncMock(side_effect=lambda _: seen.append("begin")))
    monkeypatch.setattr(module.canaries, "settle", AsyncMock(side_effect=lambda _, goal: seen.append(goal.name) or []))
    monkeypatch.setattr(module, "settle", settle := AsyncMock(return_value=[]))
    await module._carry_out(await site.run(), remediation, [])
    assert (seen, settle.call_args.kwargs["deletes"]) == (goals, remediation in ("Rollback", "Uninstall"))


@pytest.mark.parametrize("on_failure", ["Rollback", "Hold"])
async def test_donors_are_listed_for_a_rollback_and_leftovers_for_a_person(monkeypatch, site, on_failure):
    donor = Revision("payments-gone", 1, HelmStatus.DEPLOYED)
    monkeypatch.setattr(module, "find_donors", AsyncMock(return_value=[donor]))
    monkeypatch.setattr(module, "find_leftovers", AsyncMock(return_value=["Service/old"]))
    await site.edit("Environment", "integration", onFailure=on_failure)
    await back_out(site)
    message, holds = site.outcome().message, on_failure == "Hold"
    assert ("Service/old" in message, "different releases run now" in message) == (holds, holds)
    assert ("HandedOver" in states(site), site.state.left[0].verified) == (not holds, not holds)


async def test_another_promotions_revision_is_not_its_own_despite_the_same_plan_and_number(site):
    run = await site.run()
    own = max((each for each in run.revisions if each.helm_release == API), key=lambda each: each.revision)
    run.revisions = (replace(own, promotion_uid="another"),)
    assert module._choose_remediation(run, None, run.status.components) == "None"


async def test_an_irreversible_release_stays_although_neither_plan_nor_history_says_so():
    site = await site_with(until=HALF, release={"irreversible": ["api"]})
    planned = await site.run()
    run = Run(**{each.name: getattr(planned, each.name) for each in fields(Run)})
    assert module._choose_remediation(run, None, run.status.components) == "Hold"


@pytest.mark.parametrize("is_empty", [False, True])
async def test_hooks_that_ran_twice_on_the_way_back_are_recorded(monkeypatch, is_empty):
    site = await site_with(until=HALF, is_empty=is_empty)
    result = HelmResult(HelmOutcome.SUCCEEDED, repeated_hooks=("Job/undo",))
    monkeypatch.setattr(module, "uninstall_component" if is_empty else "deploy", AsyncMock(return_value=result))
    monkeypatch.setattr(module, "reclaim_fields", reclaim := AsyncMock())
    await back_out(site)
    assert site.state.components[0].repeated_hooks == ("Job/undo",)
    assert [call.kwargs["keeps_secrets"] for call in reclaim.call_args_list] == [True] * (not is_empty)


async def test_a_first_deployment_that_took_something_over_is_not_uninstalled(monkeypatch):
    site = await site_with(until=HALF, is_empty=True)
    monkeypatch.setattr(module, "why_not_uninstall", AsyncMock(return_value="it has taken over Service/api"))
    await back_out(site)
    assert (site.has_ended(Phase.FAILED, "taken over"), site.helm.calls) == (True, [])


async def test_an_interrupted_rollback_is_resumed_instead_of_begun_again(monkeypatch, site):
    monkeypatch.setattr(module, "find_interrupted", AsyncMock(return_value="interrupted"))
    monkeypatch.setattr(module, "resuming", AsyncMock(side_effect=lambda _, __, back: replace(back, contents="rest")))
    monkeypatch.setattr(module, "expect_revision", expect := AsyncMock())
    monkeypatch.setattr(module, "deploy", deploy := AsyncMock(return_value=HelmResult(HelmOutcome.SUCCEEDED)))
    await back_out(site)
    assert (expect.call_args.args[3], deploy.call_args.args[3].contents) == ("interrupted", "rest")
