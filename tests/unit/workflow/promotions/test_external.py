"""A promotion that waits for others: for a step, a verification, or a sign-off."""

import pytest

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditAction
from lockflight.api.common import Meta, find
from lockflight.api.promotion import ComponentStatus, Execution, Phase, Promotion, PromotionStatus
from lockflight.ports.errors import ConflictError, NotLeaderError
from lockflight.workflow.promotions import external
from lockflight.workflow.promotions.reconcile import reconcile
from lockflight.workflow.targets.deployers.run import Failure
from tests.unit.workflow.promotions.site import HOUR, MINUTE, NEW, NOW, RETRY, ROLLBACK, SECOND, TARGET, site_with

CHART = {"chart": {"oci": "oci://registry.example/app", "version": "1.0.0"}}
STEP = {"external": {"role": "ledger", "description": "Load the tariffs. " * 50, "timeout": "2h"}}
PARTS = [{"name": "api", **CHART}, {"name": "load", **STEP}, {"name": "tell", **STEP}, {"name": "web", **CHART}]
CHECKS = [{"name": name, "external": {"role": "qa", "timeout": time}} for name, time in (("pen", "3h"), ("load", "1h"))]
SIGNED = {"exit": {"signOffs": [{"role": "business"}, {"role": "qa"}]}}


@pytest.fixture
async def step():
    return await site_with(until="rest", release={"components": PARTS})


@pytest.fixture
async def checks():
    return await site_with({"exit": {"verification": CHECKS}}, "rest")


@pytest.fixture
async def signed():
    return await site_with(SIGNED, "rest")


def steps(site):
    return [each.state for each in site.state.steps], find(site.state.conditions, reasons.AUTHORIZED).status


def report(site, *names, result="Passed"):
    for name in names:
        site.add("attestations", role="qa", verification=name, result=result)


def sign(site, decision="Approved"):
    site.add("signOffs", role="business", decision=decision, by="bea")
    site.add("signOffs", role="qa", decision="Approved", by="quinn")


async def test_steps_are_opened_one_after_the_other(step):
    assert await step.step(after=HOUR) == NOW + HOUR + MINUTE
    assert (steps(step), step.state.steps[0].due_by) == ((["Authorized", "Pending"], "True"), NOW + 2 * HOUR)
    assert find(step.state.conditions, reasons.AUTHORIZED).reason == reasons.AUTHORIZED
    assert len(step.state.waits_for) == 512
    assert find(step.state.conditions, reasons.AUTHORIZED).message.endswith("--result RESULT")
    step.add("attestations", role="ledger", step="load", result="Passed")
    await step.step()
    assert steps(step) == (["Done", "Authorized"], "True")
    assert len(step.sealed(AuditAction.ATTESTED)) == 1
    step.add("attestations", role="ledger", step="tell", result="Passed")
    await step.step()
    assert (steps(step), step.state.phase) == ((["Done", "Done"], "False"), Phase.SUCCEEDED)
    assert find(step.state.conditions, reasons.AUTHORIZED).reason == reasons.NOT_AUTHORIZED
    assert step.events.reasons.count(reasons.AUTHORIZED) == 1


@pytest.mark.parametrize(
    ("case", "phase", "phrase"),
    [
        ("failed", Phase.FAILED, "step load failed: reported by sam"),
        ("late", Phase.FAILED, "no result was reported"),
        ("frozen", Phase.FAILED, "before step load"),
        ("aborted", Phase.ABORTED, "aborted"),
    ],
)
async def test_a_step_that_cannot_end_well_is_closed_and_nothing_is_rolled_back(step, case, phase, phrase):
    if case == "failed":
        step.add("attestations", role="ledger", step="load", result="Failed")
    elif case == "frozen":
        await step.freeze_all()
    elif case == "aborted":
        step.abort()
    await step.step(after=2 * HOUR if case == "late" else MINUTE)
    assert step.has_ended(phase, phrase)
    assert (steps(step), await step.versions()) == ((["Failed", "Pending"], "False"), {"api": "1.1.0", "web": "1.0.0"})


async def test_a_step_is_open_until_its_deadline_and_a_report_needs_the_role(step):
    step.has_just_left("sam")
    step.add("attestations", role="ledger", step="load", result="Passed")
    assert await step.step(after=2 * HOUR - SECOND) == NOW + 2 * HOUR
    assert steps(step) == (["Authorized", "Pending"], "True")


async def test_a_rollback_skips_steps_an_abort_opens_none_and_an_unlisted_one_is_added(step):
    run = await step.run()
    planned, own = run.planned.plan.steps[1], run.promotion
    run.promotion = step.peer("back", NOW, ROLLBACK)
    assert await external.run_step(run, planned) is None
    run.promotion, run.status = own, run.status.with_fields(steps=(run.status.steps[0].with_fields(state="Done"),))
    await external.run_step(run, planned)
    assert steps(step) == (["Done", "Authorized"], "True")
    run.running.aborted.set()
    assert await external.run_step(run, planned) == Failure("aborted", aborted=True)


async def test_the_first_deadline_decides_when_to_look_again():
    site = await site_with({"exit": {"verification": CHECKS}})
    assert await site.step() == NOW + HOUR
    assert (site.state.phase, site.outcome().reason) == (Phase.AWAITING_VERIFICATION, reasons.AWAITING_VERIFICATION)
    report(site, "load")
    assert await site.step() == NOW + 3 * HOUR
    assert ([each.state for each in site.state.verification], site.state.verified_at) == (["Running", "Passed"], None)
    assert len(site.sealed(AuditAction.ATTESTED)) == 1


@pytest.mark.parametrize(("result", "phase"), [("Passed", Phase.SUCCEEDED), ("Failed", Phase.ROLLED_BACK)])
async def test_reported_results_decide(checks, result, phase):
    report(checks, "load")
    report(checks, "pen", result=result)
    assert (await checks.step(), checks.state.phase) == (NOW, Phase.VERIFYING)
    await checks.step()
    assert checks.has_ended(phase)


@pytest.mark.parametrize(("kind", "name"), [("Release", "payments-1.1.0"), ("Environment", "integration"), ("", "")])
async def test_reports_do_not_count_without_the_release_the_environment_or_the_role(checks, kind, name):
    report(checks, "load", "pen")
    await checks.delete(kind, name) if kind else checks.cluster.leavers.add("sam")
    assert await checks.step() == NOW + MINUTE
    assert (checks.state.phase, "not counted" in checks.outcome().message) == (Phase.AWAITING_VERIFICATION, True)


async def test_a_role_is_confirmed_by_the_api_server_before_a_result_decides(checks):
    checks.has_just_left("sam")
    report(checks, "load", "pen")
    await checks.step()
    assert checks.state.phase is Phase.AWAITING_VERIFICATION


async def test_a_result_waits_while_another_promotion_has_the_target(checks):
    report(checks, "load", "pen")
    with checks.deps.executions.reserve(TARGET, "payments", "another"):
        assert (await checks.step(), checks.state.phase) == (NOW + RETRY, Phase.AWAITING_VERIFICATION)


async def test_only_the_leader_acts_on_a_result(checks):
    report(checks, "load", "pen")
    checks.lose_lease()
    with pytest.raises(NotLeaderError):
        await checks.step()


@pytest.mark.parametrize("is_decided", [False, True])
async def test_a_newer_status_is_not_overwritten(checks, signed, is_decided):
    report(checks, "load", *["pen"] * is_decided)
    sign(signed) if is_decided else signed.set(waits_for=None)
    for site in (checks, signed):
        site.before("patch Promotion new", site.set)
        with pytest.raises(ConflictError):
            await site.step()


async def test_what_has_ended_meanwhile_is_not_decided_again(checks, signed):
    report(checks, "load", "pen")
    sign(signed)
    for site in (checks, signed):
        outdated = await site.seen()
        site.set(phase=Phase.SUPERSEDED)
        assert (await reconcile(site.deps, outdated), site.state.phase) == (NOW, Phase.SUPERSEDED)


@pytest.mark.parametrize("phase", [Phase.ABORTED, Phase.SUPERSEDED])
async def test_an_abort_or_a_later_deployment_ends_the_waiting_and_leaves_the_release(checks, signed, phase):
    for site in (checks, signed):
        site.abort() if phase is Phase.ABORTED else site.peer("later", NOW + SECOND, phase=Phase.SUCCEEDED)
        await site.step()
        assert site.has_ended(phase)
        assert await site.versions() == NEW
    assert {each.state for each in checks.state.verification} == {"Canceled"}


@pytest.mark.parametrize(("decision", "phase"), [("Approved", Phase.SUCCEEDED), ("Rejected", Phase.REJECTED)])
async def test_sign_offs_decide(signed, decision, phase):
    await signed.step()
    assert [each.role for each in signed.state.missing_sign_offs] == ["business", "qa"]
    assert '"role":"business"' in signed.state.how_to_sign_off
    sign(signed, decision)
    await signed.step()
    assert signed.has_ended(phase)
    assert (signed.state.missing_sign_offs, signed.state.how_to_sign_off) == (None, None)


async def test_a_sign_off_is_recorded_while_others_are_missing(signed):
    signed.add("signOffs", role="qa", decision="Approved")
    await signed.step()
    assert (signed.state.phase, len(signed.sealed(AuditAction.SIGNED_OFF))) == (Phase.AWAITING_SIGN_OFF, 1)


@pytest.mark.parametrize(("kind", "name"), [("Release", "payments-1.1.0"), ("Environment", "integration")])
async def test_sign_offs_do_not_count_if_the_api_server_has_lost_what_they_are_about(signed, kind, name):
    sign(signed)
    promotion = await signed.seen()
    await signed.delete(kind, name)
    await reconcile(signed.deps, promotion)
    assert (signed.state.phase, f"{name} was deleted" in signed.state.waits_for) == (Phase.AWAITING_SIGN_OFF, True)


def started(at, *revisions, phase=Phase.SUCCEEDED):
    rows = [ComponentStatus(name="a", helm_release="a", state="Deployed", revision=each) for each in revisions]
    execution = Execution(holder="a", fencing=1, started_at=at) if at else None
    status = PromotionStatus(phase=phase, execution=execution, components=rows)
    return Promotion.model_construct(metadata=Meta(name="a", namespace="a"), status=status)


@pytest.mark.parametrize(
    ("peer", "own", "is_after"),
    [
        pytest.param(started(NOW + SECOND), started(NOW, 5), True, id="started later"),
        pytest.param(started(NOW - SECOND, 9, phase=None), started(NOW, 5), False, id="started before"),
        pytest.param(started(NOW - SECOND, phase=Phase.DEPLOYING), started(NOW), True, id="still executes"),
        pytest.param(started(NOW, 1, 6), started(NOW, 5), True, id="same second, later revision"),
        pytest.param(started(NOW, 1), started(NOW), True, id="same second, only it has a revision"),
        pytest.param(started(NOW, 5), started(NOW, 5), False, id="same second and revision"),
        pytest.param(started(None), started(NOW), False, id="has not started"),
        pytest.param(started(NOW), started(None), False, id="ours has not started"),
    ],
)
def test_which_promotion_has_deployed_later(peer, own, is_after):
    assert external.deployed_after(peer, own) is is_after


async def test_a_report_does_not_count_before_its_step_was_opened(step):
    step.add("attestations", role="ledger", step="tell", result="Passed")
    run = await step.run()
    assert isinstance(await external.run_step(run, run.planned.plan.steps[1]), external.Pause)


async def test_a_report_is_recorded_even_if_it_does_not_count_and_the_description_fills_the_message(step):
    step.has_just_left("sam")
    step.add("attestations", role="ledger", step="load", result="Passed")
    run = await step.run()
    await external.run_step(run, run.planned.plan.steps[0])
    assert (len(step.sealed(AuditAction.ATTESTED)), "Load the tariffs" in step.state.waits_for) == (1, True)


async def test_a_step_that_is_done_is_written_before_anything_follows(step):
    step.add("attestations", role="ledger", step="load", result="Passed")
    run = await step.run()
    assert await external.run_step(run, run.planned.plan.steps[0]) is None
    assert steps(step) == (["Done", "Pending"], "False")


async def test_a_sign_off_that_the_api_server_does_not_confirm_is_shown_as_uncounted(signed):
    signed.has_just_left("bea")
    sign(signed)
    await signed.step()
    assert (signed.state.phase, [each.role for each in signed.state.missing_sign_offs]) == (
        Phase.AWAITING_SIGN_OFF,
        ["business"],
    )
    assert len(signed.state.uncounted_sign_offs) == 1


async def test_people_are_told_the_deadline(step, checks):
    assert "until 2026-12-01 12:00" in step.state.waits_for
    assert "until 2026-12-01 11:00" in checks.state.waits_for
