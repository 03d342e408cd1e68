"""Whatever has stopped a release, the steps lead to its fix and keep its train, also for those that wait for it."""

import pytest

from tests.workflow.bank import BOARD
from tests.workflow.fixes import NEW
from tests.workflow.fleet import Fleet, small_fleet
from tests.workflow.played_once import played_once

API, LEDGER, WEB = "api-1.1.0", "ledger-1.1.0", "web-1.1.0"
FREEZE = "-n lockflight-system freeze now --tier Production --reason Audit --name audit --time-zone UTC"
BACK = "rollback web --env production --reason Slow"
ACTIVITY = (
    "change new --activity DRExercise --env production --title Failover --reason Yearly --description Failover "
    "--duration 2h --assessment small --security-impact none --step 'Fail back' --name drill "
    "--schedule-start 2027-02-09T10:00:00Z --schedule-end 2027-02-09T14:00:00Z"
)


@played_once
async def in_uat(folder) -> Fleet:
    """February 16. api requires ledger, and belongs together with it and web. Only the business has yet to decide."""
    fleet = await small_fleet(folder)
    await fleet.build("ledger", "1.1.0")
    await fleet.build("api", "1.1.0", requires=[{"application": "ledger", "version": ">=1.1"}])
    await fleet.build("web", "1.1.0")
    await fleet.run("jo", "train raise --assessment small --security-impact none --together")
    fleet.approve_changes()
    await fleet.run("quinn", "train sign-off --role qa")
    await fleet.until("2027-02-16")
    return fleet


@played_once
async def ready(folder) -> Fleet:
    fleet = await in_uat(folder)
    await fleet.run("bea", "train sign-off --role business")
    await fleet.until("2027-02-18")
    return fleet


@played_once
async def live(folder) -> Fleet:
    fleet = await ready(folder)
    await fleet.until("2027-02-23")
    return fleet


async def why(fleet: Fleet, name: str) -> list[str]:
    """The lines with the steps."""
    await fleet.settle()
    return (await fleet.run("jo", f"why {name}")).partition("\n\n")[0].splitlines()


async def test_failed_evidence_in_a_group_leads_to_a_late_fix(tmp_path):
    fleet = await in_uat(tmp_path)
    await fleet.attest(WEB, "integration-tests", "Failed")
    step, _, reason, *others = await why(fleet, LEDGER)
    assert "to release a fixed version of web" in step
    assert reason.endswith(f"unless its change is raised with --replaces {WEB}")
    assert "more cannot start" not in reason
    assert not [each for each in others if each.startswith("  also: CAB")]

    await fleet.build("web", "1.1.1")
    for name in (LEDGER, WEB, "web-1.1.1"):
        _, command, *others = await why(fleet, name)
        assert "change new --release web-1.1.1" in command
        assert command.endswith(f"--replaces {WEB}")
        assert "2027-03" not in "".join(others), "no deadline is that of the next train"

    await fleet.run("jo", f"{NEW} web-1.1.1")
    assert (await why(fleet, LEDGER))[1].endswith(f"change edit web-1.1.1-production --replaces {WEB}")


async def test_a_rejection_has_its_reason_and_leads_to_the_fix_until_it_is_taken_back(tmp_path):
    fleet = await in_uat(tmp_path)
    await fleet.run("bea", f"sign-off {WEB}-uat --role business --reject --comment Rounding")
    assert 'rejected by bea ("Rounding")' in (await why(fleet, WEB))[2]
    fixed = await fleet.copy()
    await fixed.build("web", "1.1.1")
    assert (await why(fixed, WEB))[0].startswith(f"{WEB} cannot go on; it is for the requester to raise a change")

    await fleet.run("bea", f"sign-off {WEB}-uat --role business --withdraw")
    assert (await why(fleet, WEB))[1].endswith(f"promote {WEB} --env uat")


async def test_approvals_that_a_failure_has_voided_say_so(tmp_path):
    fleet = await ready(tmp_path)
    await fleet.attest(WEB, "integration-tests", "Failed")
    await fleet.settle()
    await fleet.attest(WEB, "integration-tests", "Passed", reason="Flaky")
    reason = (await why(fleet, WEB))[2]
    assert "a failure or a rejection was reported for its release after the approval of" in reason
    assert "another plan" not in reason


async def test_a_dependent_is_not_promised_the_train_that_it_loses_with_a_deleted_release(tmp_path):
    fleet = await small_fleet(tmp_path)
    await fleet.build("ledger", "1.1.0")
    await fleet.build("api", "1.1.0", requires=[{"application": "ledger", "version": ">=1.1"}])
    await fleet.run("jo", "train raise --assessment small --security-impact none")
    await fleet.run("quinn", "train sign-off --role qa")
    await fleet.until("2027-02-16")
    await fleet.delete("Release", LEDGER)
    said = "\n".join(await why(fleet, API))
    assert f"{LEDGER} was deleted" in said
    assert "until Tue 2027-02-23" not in said

    await fleet.build("ledger", "1.1.1")
    assert "a later train, because it will miss train 2027.02, until Tue 2027-03-23" in (await why(fleet, API))[-1]


async def test_a_release_that_was_rolled_back_needs_a_fix_which_can_keep_the_train(tmp_path):
    fleet = await live(tmp_path)
    await fleet.run("jo", BACK)
    step, _, reason, review = await why(fleet, WEB)
    assert f"release a fixed version of web, because {WEB} was rolled back" in step
    assert "only if the release was not at fault, raise a new change: lockflight -n shop change new" in reason
    assert review.startswith("  also: CAB to review")
    heading, following, *_ = (await fleet.run("jo", f"plan {WEB} --env production")).splitlines()
    assert (heading, "release a fixed version" in following) == (f"{WEB} was rolled back in production", True)

    # ledger runs with the same digest, which must not count as that of web.
    await fleet.build("web", "1.1.1")
    assert (await why(fleet, WEB))[1].endswith(f"--replaces {WEB}")
    await fleet.run("jo", f"{NEW} web-1.1.1 --replaces {WEB}")


async def test_a_covered_rollback_that_has_failed_is_to_be_repeated(tmp_path):
    fleet = await live(tmp_path)
    fleet.helm.fail("web-app")
    await fleet.run("jo", BACK, exit_code=None)
    assert f"roll back {WEB} in production again" in (await why(fleet, "web-1.0.0-production-rollback"))[0]


async def test_the_step_after_a_failure_names_a_hold_that_has_come_since(tmp_path):
    fleet = await ready(tmp_path)
    fleet.helm.fail("web-app")
    await fleet.until("2027-02-23")
    await fleet.run("petra", "hold --env production --reason Storage")
    assert "it will wait for a hold: environment production is on hold (Storage)" in (await why(fleet, WEB))[2]


async def test_a_rejected_lift_is_named(tmp_path):
    fleet = await ready(tmp_path)
    await fleet.run("petra", FREEZE)
    await fleet.run("petra", "-n lockflight-system freeze lift audit --reason Done")
    await fleet.run("alice", "-n lockflight-system rule reject lffw/audit --role cab --reason 'Not yet'")
    assert 'alice has rejected lifting FreezeWindow audit ("Not yet")' in (await why(fleet, WEB))[2]


async def test_a_freeze_that_begins_before_the_train_is_named_in_advance(tmp_path):
    fleet = await ready(tmp_path)
    times = {"timeZone": "UTC", "start": "2027-02-22T00:00:00"}
    await fleet.create("FreezeWindow", "audit", {"reason": "Audit", "environments": {"tiers": ["Production"]}, **times})
    assert "to lift freeze audit" in (await why(fleet, WEB))[0]


@pytest.mark.parametrize("is_approved", [False, True])
async def test_an_emergency_that_qa_has_rejected_takes_another_hotfix(tmp_path, is_approved):
    fleet = await small_fleet(tmp_path)
    fix = await fleet.build("web", "1.0.1", type="Hotfix", basedOn={"name": "web-1.0.0"})
    await fleet.run("jo", f"emergency deploy {fix} --env production --incident INC-1 --name inc")
    await fleet.run("quinn", f"sign-off {fix}-system-test --role qa --reject --comment Broken")
    if is_approved:
        await fleet.run("erin", "approve inc --role ecab")
    _, command, reason = await why(fleet, "inc")
    assert command.endswith("--hotfix-of web-1.0.0")
    assert 'rejected by quinn ("Broken")' in reason
    assert is_approved or "Not ready" in await fleet.run("alice", "cab agenda")


async def test_whoever_may_not_accept_a_rejection_is_not_asked_to(tmp_path):
    fleet = await small_fleet(tmp_path)
    fix = await fleet.build("web", "1.0.1", type="Hotfix", basedOn={"name": "web-1.0.0"})
    await fleet.run("jo", f"{NEW} {fix} --hotfix PAY-1")
    await fleet.run("quinn", f"sign-off {fix}-system-test --role qa --reject --comment Broken")
    first, *others = (await fleet.status("Release", fix))["nextSteps"]
    assert first["insteadOf"] == fix
    assert [each["barred"] for each in others if each["action"] == "AcceptLoss"] == [["jo"]]


async def test_an_activity_names_the_hold_that_stops_it_and_the_way_to_ask_again(tmp_path):
    fleet = await small_fleet(tmp_path)
    await fleet.run("jo", ACTIVITY)
    rejected = await fleet.copy()
    await rejected.run("alice", "reject drill --role cab --reason Later")
    _, reason, again, *_ = await why(rejected, "drill")
    assert (reason, again.endswith("change reopen drill")) == ('  rejected by alice ("Later")', True)

    for member in BOARD:
        await fleet.run(member, "approve drill --role cab")
    await fleet.run("petra", "hold --env production --reason Storage")
    assert (await why(fleet, "drill"))[1].endswith("unhold --env production")


async def test_an_emergency_that_drift_has_ended_is_not_only_promoted_again(tmp_path):
    fleet = await small_fleet(tmp_path)
    fix = await fleet.build("web", "1.0.1", type="Hotfix", basedOn={"name": "web-1.0.0"})
    fleet.helm.upgrade_by_hand("shop-web-production", "web-app", replicaCount=7)
    await fleet.restart()
    await fleet.run("jo", f"emergency deploy {fix} --env production --incident INC-1 --name inc", exit_code=None)
    await fleet.run("erin", "approve inc --role ecab")
    assert (await why(fleet, "inc"))[1].endswith("drift revert --env production web")


async def test_a_group_with_a_requirement_names_the_schedule_that_all_of_it_waits_for(tmp_path):
    fleet = await ready(tmp_path)
    times = "--schedule-start 2027-02-24T18:00:00+01:00 --schedule-end 2027-02-24T22:00:00+01:00"
    await fleet.run("jo", f"change edit {API}-production {times}")
    fleet.approve_changes()
    await fleet.until("2027-02-23")
    for name in (API, LEDGER, WEB):
        assert f"waits for the schedule of change {API}-production, until Wed" in (await why(fleet, name))[0]


async def test_a_candidate_is_told_that_the_late_fix_which_has_replaced_it_was_rejected(tmp_path):
    fleet = await ready(tmp_path)
    await fleet.build("web", "1.1.1")
    await fleet.run("jo", f"{NEW} web-1.1.1 --replaces {WEB}")
    fleet.approve_changes()
    await fleet.settle()
    await fleet.run("quinn", "sign-off web-1.1.1-system-test --role qa --reject --comment Broken")
    assert 'web-1.1.1 in system-test was rejected by quinn ("Broken")' in (await why(fleet, WEB))[2]


async def test_a_result_that_nobody_has_reported_takes_no_new_version(tmp_path):
    fleet = await small_fleet(tmp_path)
    fleet.unreported = {"security"}
    await fleet.build("web", "1.1.0")
    await fleet.run("jo", f"{NEW} {WEB}")
    await fleet.until("2027-02-05")
    assert (await why(fleet, WEB))[1].endswith(f"promote {WEB} --env system-test")


async def test_a_build_that_is_refused_on_its_way_says_what_the_next_one_needs(tmp_path):
    fleet = await small_fleet(tmp_path)
    source = (await fleet.raw("Release", "web-1.0.0"))["spec"]["source"]
    await fleet.build("web", "1.1.0", source={name: each for name, each in source.items() if name != "tag"})
    assert (await why(fleet, WEB))[0].endswith("to tag the commit, and release a new version of web")


async def test_a_build_for_the_next_train_is_no_fix_of_what_fails_afterward(tmp_path):
    fleet = await ready(tmp_path)
    await fleet.build("web", "1.2.0")
    await fleet.attest(WEB, "integration-tests", "Failed")
    assert "to release a fixed version of web" in (await why(fleet, WEB))[0]


async def test_a_freeze_that_costs_the_train_is_named_while_tests_go_on(tmp_path):
    fleet = await in_uat(tmp_path)
    times = {"timeZone": "UTC", "start": "2027-02-22T00:00:00", "end": "2027-03-01T00:00:00"}
    await fleet.create("FreezeWindow", "audit", {"reason": "Audit", "environments": {"tiers": ["Production"]}, **times})
    assert "it will miss train 2027.02 unless the freeze is lifted" in (await why(fleet, WEB))[-1]


async def test_a_dependent_is_told_of_the_chart_that_was_not_pushed(tmp_path):
    fleet = await small_fleet(tmp_path)
    chart = {"oci": "oci://registry.example/app", "version": "1.1.0"}
    await fleet.build("ledger", "1.1.0", components=[{"name": "app", "chart": chart}])
    await fleet.build("api", "1.1.0", requires=[{"application": "ledger", "version": ">=1.1"}])
    assert (await why(fleet, API))[0].partition(" waits for ")[2].startswith("the delivery team to push")


async def test_releases_that_require_each_other_say_that_neither_can_go_first(tmp_path):
    fleet = await small_fleet(tmp_path)
    await fleet.build("ledger", "2.0.0", requires=[{"application": "api", "version": ">=2"}])
    await fleet.build("api", "2.0.0", requires=[{"application": "ledger", "version": ">=2"}])
    step, _, reason, *_ = await why(fleet, "api-2.0.0")
    assert "a version of ledger that works with both versions" in step
    assert reason.endswith("neither can go first")


async def test_a_candidate_is_not_told_to_displace_a_hotfix_that_is_being_tested(tmp_path):
    fleet = await in_uat(tmp_path)
    fix = await fleet.build("web", "1.0.1", type="Hotfix", basedOn={"name": "web-1.0.0"})
    await fleet.run("jo", f"{NEW} {fix} --hotfix PAY-1")
    fleet.approve_changes()
    await fleet.run("jo", f"promote {fix} --env system-test")
    await fleet.run("quinn", f"sign-off {fix}-system-test --role qa")
    await fleet.run("jo", f"promote {fix} --env uat")
    assert f"business to sign off {fix} in uat" in (await why(fleet, WEB))[0]
    await fleet.run("bea", f"sign-off {fix}-uat --role business")
    assert f"waits for the soak time of {fix} in uat" in (await why(fleet, WEB))[0]


async def test_promote_deploys_again_to_an_environment_that_was_created_again(tmp_path):
    fleet = await ready(tmp_path)
    spec = fleet.cluster.raw("Environment", "shop", "uat")["spec"]
    await fleet.delete("Environment", "uat")
    await fleet.advance(minutes=2)
    meta = {"name": "uat", "namespace": "shop", "annotations": {"lockflight.dev/creator": "platform"}}
    await fleet.write({"apiVersion": "lockflight.dev/v1alpha1", "kind": "Environment", "metadata": meta, "spec": spec})
    assert f"promote {WEB} to uat again" in (await why(fleet, WEB))[0]
    said = await fleet.run("jo", f"promote {WEB} --env uat")
    assert "the environment was created again" in said
    assert "approve" in (await why(fleet, WEB))[0]


async def test_promote_does_not_take_other_content_of_the_same_version_for_what_runs(tmp_path):
    fleet = await ready(tmp_path)
    fleet.cluster.delete("Release", "shop", WEB)
    await fleet.build("web", "1.1.0", values={"app": {"timeout": 5}})
    said = await fleet.run("jo", f"promote {WEB} --env integration")
    assert "with other content" in said
    steps = "\n".join(await why(fleet, WEB))
    assert "version 1.1.0 has reached UAT with other content" in steps
    assert "promote web-1.1.0" not in steps
