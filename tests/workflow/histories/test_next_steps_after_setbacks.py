"""After a setback, the next steps keep a release on its route, take the short way, and harm no other release."""

import re

import pytest

from tests.workflow.company import Company, live
from tests.workflow.fixes import NEW
from tests.workflow.world import ROOT

FREEZE = "-n lockflight-system freeze now --tier Production --reason Audit --name audit --time-zone UTC"
HOTFIX = {"type": "Hotfix", "basedOn": {"name": "payments-1.0.0"}}


@pytest.fixture
async def company(tmp_path):
    return await live(tmp_path)


async def steps(company: Company, kind: str, name: str) -> list[dict]:
    return (await company.status(kind, name))["nextSteps"]


async def approved(company: Company, release: str, options: str = "") -> None:
    await company.run("jo", f"{NEW} {release} {options}")
    for person in ("carl", "cora"):
        await company.run(person, f"approve {release}-production --role cab")


async def candidate(company: Company, version: str = "1.1.0", **spec: object) -> str:
    """It has an approved change, and is signed off by QA."""
    await company.advance(minutes=5)
    release = await company.build("payments", version, **spec)
    await approved(company, release)
    await company.run("quinn", f"sign-off {release}-system-test --role qa")
    return release


async def accepted_candidate(company: Company) -> str:
    """February 18. It has all that it needs for the train of the 23rd."""
    release = await candidate(company)
    await company.until("2027-02-16")
    await company.run("bea", f"sign-off {release}-uat --role business")
    await company.until("2027-02-18")
    return release


async def test_the_new_change_of_a_hotfix_is_for_production_and_keeps_the_route(company):
    await accepted_candidate(company)
    fix = await company.build("payments", "1.0.1", **HOTFIX)
    await company.run("jo", f"{NEW} {fix} --hotfix PAY-1")
    await company.run("jo", f"change cancel {fix}-production --reason Typo")
    first, *_ = await steps(company, "Release", fix)
    assert first["action"] == "RaiseChange"
    assert "--env production" in first["command"]
    assert "--hotfix" in first["command"]


async def test_the_way_back_to_a_held_release_is_a_rollback_and_not_the_end_of_its_hold(company):
    await accepted_candidate(company)
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.1.0"}
    await company.until("2027-03-01")
    await company.run("jo", "hold payments-1.0.0 --reason Outdated")
    await company.run("jo", f"{NEW} payments-1.0.0 --name back")
    for person in ("carl", "cora"):
        await company.run(person, "approve back --role cab")
    first, *_ = await steps(company, "ChangeRequest", "back")
    await company.run("jo", first["command"])
    assert await company.running("production") == {"app": "1.0.0"}


async def test_a_debt_does_not_end_the_test_of_the_release_that_will_settle_it(company):
    await company.until("2027-02-12")
    fix = await company.build("payments", "1.0.1", **HOTFIX)
    await company.run(
        "jo", f"emergency deploy {fix} --env production --incident INC-1 --security-impact none --name inc"
    )
    await company.run("erin", "approve inc --role ecab")
    await company.advance(minutes=5)
    await company.run("quinn", f"sign-off {fix}-system-test --role qa")
    await candidate(company, includes=[fix])
    await company.until("2027-02-16")
    assert await company.running("uat") == {"app": "1.1.0"}
    status = await company.status("ChangeRequest", "inc")
    assert [each["action"] for each in status["nextSteps"]] == ["Ratify", "Review", "Wait"]
    assert "payments-1.1.0" in status["nextSteps"][-1]["what"]
    assert not [each for each in status["debts"] if "promote" in each.get("howToSettle", "")]
    assert f"promote {fix}" not in await company.run("jo", "why inc")


async def test_an_overtaken_candidate_is_told_to_end(company):
    release = await candidate(company)
    await candidate(company, "1.1.1")
    await company.until("2027-02-16")
    assert await company.running("uat") == {"app": "1.1.1"}
    first, *_ = await steps(company, "Release", release)
    assert (first["action"], "1.1.1" in first["why"]) == ("End", True)
    await company.run("jo", first["command"].replace("WHY", "overtaken"))


async def test_a_new_change_puts_the_candidate_back_when_its_late_fix_is_given_up(company):
    release = await accepted_candidate(company)
    fix = await company.build("payments", "1.1.1")
    await approved(company, fix, f"--replaces {release}")
    await company.run("jo", f"change cancel {fix}-production --reason worse")
    first, *_ = await steps(company, "Release", release)
    assert f"change new --release {release}" in first["command"]
    assert f"change new --release {release}" in await company.run("jo", f"why {release}")


async def setting(company: Company, number: int, base: str, **values: object) -> str:
    spec = {"type": "Config", "basedOn": {"name": base}, "values": {"app": {"greeting": "1.0.0", **values}}}
    release = await company.release(f"1.0.0+cfg.{number}", name=f"payments-cfg-{number}", **spec)
    await company.run("jo", f"change new --release {release} --env production --standard small-config")
    await company.run("quinn", f"sign-off {release}-system-test --role qa")
    await company.run("bea", f"sign-off {release}-uat --role business")
    return release


async def test_a_setting_can_be_changed_back_without_the_board(company):
    first = await setting(company, 1, "payments-1.0.0", replicaCount=5)
    await company.until("2027-02-02", 11)
    spec = {"type": "Config", "basedOn": {"name": first}}
    silent = await company.release("1.0.0+cfg.2", name="payments-cfg-2", **spec)
    await company.run("jo", f"change new --release {silent} --env production --standard small-config")
    said = await company.run("jo", f"why {silent}")
    assert re.search(rf"drops values that {first} gives .{{0,40}}replicaCount", said), said
    assert "sets them to null" in said
    await company.run("jo", f"change cancel {silent}-production --reason Incomplete")
    await setting(company, 3, first, replicaCount=1)
    await company.until("2027-02-04", 11)
    assert await company.running("production") == {"app": "1.0.0_cfg.3"}


async def emergency(company: Company) -> str:
    fix = await company.build("payments", "1.0.1", **HOTFIX)
    await company.run("jo", f"emergency deploy {fix} --env production --incident INC-1 --name inc")
    return fix


async def group_in_uat(tmp_path) -> tuple[Company, tuple[str, str]]:
    """The change of the first release is approved."""
    company = Company(tmp_path, "2027-02-01T09:00", "--first-release", "2027-01-26", teams=["payments=payments,ledger"])
    await company.settle()
    await company.approve_rules()
    pair = await company.build("payments", "1.1.0"), await company.build("ledger", "1.0.0")
    await company.run("quinn", "train sign-off --role qa")
    await company.run("jo", "train raise --assessment small --security-impact none --together")
    await company.until("2027-02-16")
    for person in ("carl", "cora"):
        await company.run(person, f"approve {pair[0]}-production --role cab")
    return company, pair


async def test_a_ready_release_names_what_its_group_lacks_before_the_train(tmp_path):
    company, pair = await group_in_uat(tmp_path)
    await company.run("bea", "train sign-off --role business")
    await company.run("carl", f"reject {pair[1]}-production --role cab --reason Unclear")
    first, then = await steps(company, "Release", pair[0])
    assert (first["action"], first["object"]["name"], then["action"]) == ("RaiseChange", pair[1], "Wait")
    await company.until("2027-02-19")
    assert (await steps(company, "Release", pair[0]))[0]["by"] == "2027-02-19T22:59:00Z", "Sunday is too late"

    await company.until("2027-02-22")
    first, _ = await steps(company, "Release", pair[0])
    assert "too little lead time is left for train 2027.02" in first["what"]
    await company.run("jo", f"{NEW} {pair[1]} --name again")
    first, *_ = await steps(company, "Release", pair[1])
    assert (first["action"], first["by"]) == ("Approve", "2027-03-18T13:00:00Z")
    assert first["why"].endswith("rules out 2027.02")
    for person in ("carl", "cora"):
        await company.run(person, "approve again --role cab")
    (wait,) = await steps(company, "Release", pair[0])
    assert wait["what"] == "a later train, because it will miss train 2027.02"
    assert f"train drop {pair[1]}" in wait["why"]
    assert "approved again" not in (await steps(company, "Release", pair[1]))[0]["why"]


async def test_a_new_schedule_saves_the_train_of_an_expired_change(company):
    release = await accepted_candidate(company)
    schedule = "--schedule-start 2027-02-23T10:00:00Z --schedule-end 2027-02-23T12:00:00Z"
    await company.run("jo", f"change edit {release}-production {schedule}")
    await company.until("2027-02-24")
    assert "can start as soon as people act" in await company.run("jo", f"plan {release} --env production")
    first, *_ = await steps(company, "Release", release)
    await company.run("jo", first["command"].replace("START", "2027-02-24T13:00:00Z"))
    for person in ("carl", "cora"):
        await company.run(person, f"approve {release}-production --role cab")
    await company.advance(hours=5)
    assert await company.running("production") == {"app": "1.1.0"}


async def test_a_candidate_that_lacks_a_hotfix_is_built_again_before_it_is_tested_further(company):
    release = await candidate(company)
    await company.until("2027-02-16")
    fix = await emergency(company)
    await company.run("erin", "approve inc --role ecab")
    first, *_ = await steps(company, "Release", release)
    assert first["command"].endswith(
        f"--application payments --version VERSION --chart CHART --from-git --includes {fix}"
    )
    assert "bring-back" not in await company.run("jo", f"why {release}")


async def test_nobody_is_asked_to_approve_a_rejected_release_and_its_fix_asks_for_its_place(company):
    release = await company.tested("1.1.0")
    await company.run("jo", f"{NEW} {release}")
    await company.until("2027-02-16")
    await company.run("bea", f"sign-off {release}-uat --role business --reject --comment Wrong")
    (ending,) = await steps(company, "Release", release)
    assert (ending["action"], "release create" in ending["command"]) == ("End", True)
    assert f"change cancel {release}-production" in ending["why"]
    await company.run("jo", f"change cancel {release}-production --reason Rejected")
    assert f"--replaces {release}" in (await steps(company, "Release", release))[0]["why"]
    first, *_ = await steps(company, "Release", await company.build("payments", "1.1.1"))
    assert first["command"].endswith(f"--replaces {release}")
    assert first["by"] < "2027-02-23"


async def test_a_standard_change_that_has_succeeded_asks_for_no_review(company):
    patch = await company.build("payments", "1.0.1", values={"app": {"greeting": "1.0.0", "image": {"tag": "1.0.1"}}})
    await company.run("jo", f"change new --env production --standard patch-upgrade --release {patch}")
    await company.run("quinn", f"sign-off {patch}-system-test --role qa")
    await company.run("bea", f"sign-off {patch}-uat --role business")
    await company.advance(hours=25)
    answer = await company.run("jo", f"why {patch}-production")
    assert answer.startswith(f"{patch}-production: Succeeded; {patch} waits for change {patch}-production to close by")


async def test_an_emergency_asks_for_a_skipped_sign_off_only_as_a_debt(company):
    fix = await emergency(company)
    assert [each["who"] for each in await steps(company, "Release", fix)] == ["ecab"]
    await company.run("erin", "approve inc --role ecab")
    (owed,) = (each for each in await steps(company, "Release", fix) if each["action"] == "SignOff")
    assert owed["why"] == "change inc was carried out in production, and still owes SignOffs of system-test"


async def test_an_emergency_overrides_a_freeze_instead_of_waiting_for_its_end(company):
    await company.run("petra", "freeze now --tier Production --reason Audit --name audit --end 48h --override ecab=1")
    fix = await emergency(company)
    for person, action in (("jo", "EditChange"), ("erin", "Approve")):
        first, *others = await steps(company, "Release", fix)
        assert first["action"] == action
        assert all(each.get("later") and each["action"] != "Wait" for each in others)
        await company.run(person, first["command"].replace("WHY", "Outage"))
    assert await company.running("production") == {"app": "1.0.1"}


async def test_lifting_a_freeze_names_the_approvals_that_will_follow(company):
    release = await accepted_candidate(company)
    await company.run("petra", "freeze now --tier Production --reason Outage")
    first, *_ = await steps(company, "Release", release)
    assert "lifting it needs the approval of 2 cab, besides" in first["why"]
    await company.run("petra", first["command"].replace("WHY", "Over"))
    first, *_ = await steps(company, "Release", release)
    assert (first["action"], first["who"], first["count"]) == ("Approve", "cab", 2)


async def test_a_release_that_will_miss_its_train_says_so(company):
    release = await accepted_candidate(company)
    await company.run("petra", "freeze now --tier Production --reason Audit --end 240h")
    (wait,) = await steps(company, "Release", release)
    assert wait["what"] == "a later train, because it will miss train 2027.02 unless the freeze is lifted"
    assert "has to be approved again" in wait["why"]


async def test_testers_read_of_a_hold_first(company):
    release = await company.build("payments", "1.1.0")
    await company.run("jo", f"hold {release} --reason Leak")
    for kind, name in (("Release", release), ("Promotion", f"{release}-system-test")):
        assert [each["action"] for each in await steps(company, kind, name)][:2] == ["Unhold", "SignOff"]


async def test_the_rejection_of_an_emergency_comes_before_its_tests(company):
    fix = await emergency(company)
    await company.run("erin", "reject inc --role ecab --reason Unclear")
    first, *_ = await steps(company, "Release", fix)
    assert first["why"].startswith("it has to answer the rejection of change inc")


async def test_evidence_that_fails_afterward_asks_for_a_fix(company):
    release = await candidate(company)
    await company.run("ci", f"attest {release} --type unit-tests --result Failed", exit_code=None)
    first, *_ = await steps(company, "Release", release)
    assert first["what"].startswith("release a fixed version of payments, unless the test")


async def test_the_end_of_a_companion_is_not_the_end_of_its_group(tmp_path):
    company, (release, companion) = await group_in_uat(tmp_path)
    await company.run("bea", f"sign-off {release}-uat --role business")
    await company.run("bea", f"sign-off {companion}-uat --role business --reject --comment Wrong")
    first, *_ = await steps(company, "Release", release)
    assert (first["action"], first["object"]["name"]) == ("Repair", companion)


async def test_a_late_change_is_due_by_the_last_meeting_and_then_waits_for_its_lead_time(company):
    release = await company.tested("1.1.0")
    await company.until("2027-02-17")
    await company.run("jo", f"promote {release} --env uat")
    await company.run("bea", f"sign-off {release}-uat --role business")
    (raising,) = (each for each in await steps(company, "Release", release) if each["action"] == "RaiseChange")
    assert raising["by"] == "2027-02-18T13:00:00Z"
    await company.until("2027-02-19")
    await approved(company, release)
    await company.until("2027-02-23")
    assert (await company.run("jo", f"why {release}")).startswith(f"{release} waits for the lead time of change")
    await company.advance(hours=25)
    assert "covers a rollback" in (await steps(company, "Release", release))[0]["why"]
    await company.until("2027-02-27")
    assert (await steps(company, "Release", release))[0]["why"] == "somebody who was not involved has to close it"


async def test_a_change_beyond_its_pattern_is_not_promised_the_window_of_a_standard_change(company):
    release = await company.tested("1.1.0")
    await company.run("jo", f"change new --env production --release {release} --standard patch-upgrade", exit_code=None)
    actions = [each["action"] for each in await steps(company, "Promotion", f"{release}-production")]
    assert actions[0] == "EditChange"
    assert "Wait" not in actions
    assert "earliest start Tue 2027-02-23" in await company.run("jo", f"plan {release} --env production")
    await company.run("jo", f"change hold {release}-production --reason Doubts")
    assert "earliest start Tue 2027-02-23" in await company.run("jo", f"plan {release} --env production")


async def test_a_rollback_whose_cover_has_ended_names_the_way_for_an_incident(company):
    await accepted_candidate(company)
    await company.until("2027-02-23")
    await company.until("2027-03-01")
    refusal = await company.run("jo", "rollback payments --env production", exit_code=1)
    (command,) = re.findall(r"in an incident, run lockflight (.+)", refusal)
    await company.run("jo", f"{command.replace('INCIDENT', 'INC-1')} --security-impact none --name inc")
    await company.run("erin", "approve inc --role ecab")
    assert await company.running("production") == {"app": "1.0.0"}


async def test_a_build_that_has_failed_its_first_test_is_told_how_to_repeat_it(company):
    company.unreported = {"regression"}
    release = await company.build("payments", "1.1.0")
    await company.run("ci", f"attest {release}-integration --step regression --role regression --result Failed")
    (command,) = re.findall(r"repeat it: lockflight (.+)", await company.run("jo", f"why {release}"))
    company.unreported = set()
    await company.run("jo", command)
    assert await company.running("integration") == {"app": "1.1.0"}


async def test_a_late_fix_is_not_sent_to_a_train_from_which_its_service_was_dropped(company):
    release = await accepted_candidate(company)
    fix = await company.build("payments", "1.1.1")
    await approved(company, fix, f"--replaces {release}")
    await company.run("rita", "train drop payments --reason 'No go'")
    (raising,) = (each for each in await steps(company, "Release", fix) if each["action"] == "RaiseChange")
    assert "--replaces" not in raising["command"] + raising["why"]


async def test_a_change_for_what_runs_already_says_what_it_can_do(company):
    await company.run("jo", f"{NEW} payments-1.0.0 --name again")
    (promoting,) = (each for each in await steps(company, "ChangeRequest", "again") if each["action"] == "Promote")
    assert promoting["why"].startswith("it runs there already")
    assert promoting["why"].endswith("lockflight -n payments change cancel again --reason WHY")


async def test_the_unused_twin_of_an_emergency_is_to_be_canceled(company):
    fix = await company.build("payments", "1.0.1", **HOTFIX)
    await company.run("jo", f"{NEW} {fix} --name twin")
    await company.advance(minutes=5)
    await company.run("jo", f"emergency deploy {fix} --env production --incident INC-1 --name inc")
    await company.run("erin", "approve inc --role ecab")
    await company.advance(minutes=5)
    assert await company.running("production") == {"app": "1.0.1"}
    first, *others = await steps(company, "Release", fix)
    assert first["command"] == "lockflight -n payments change cancel twin --reason WHY"
    assert not [each for each in others if each["object"]["name"] == "twin" or "to production" in each["what"]]


async def test_a_change_that_was_carried_out_names_its_unused_twin_like_its_release(company):
    await accepted_candidate(company)
    await company.run("jo", f"{NEW} payments-1.1.0 --name twin")
    await company.until("2027-02-23")
    canceling, review = await steps(company, "ChangeRequest", "payments-1.1.0-production")
    assert canceling == (await steps(company, "Release", "payments-1.1.0"))[0]
    assert (canceling["object"]["name"], review["action"]) == ("twin", "Review")

    await company.run("jo", "change cancel twin --reason Unused")
    assert await steps(company, "ChangeRequest", "payments-1.1.0-production") == [review]


async def test_of_two_changes_for_a_rollback_the_step_names_the_approved_one(company):
    await accepted_candidate(company)
    await company.until("2027-02-23")
    await company.run(
        "conrad", "change review payments-1.1.0-production --role cab --outcome Successful --summary Fine"
    )
    for name in ("back-1", "back-2"):
        await company.run("jo", f"{NEW} payments-1.0.0 --name {name}")
    for person in ("carl", "cora"):
        await company.run(person, "approve back-2 --role cab")
    (promoting,) = (each for each in await steps(company, "ChangeRequest", "back-2") if each["action"] == "Promote")
    assert promoting["command"].endswith("--rollback --change back-2")
    await company.run("jo", promoting["command"].removeprefix("lockflight -n payments "))


async def test_no_change_is_advised_for_a_build_from_a_branch_that_production_refuses(company):
    await company.edit_rule("Environment", "production", entry={"branches": ["stable"]})
    await company.approve_rules()
    release = await company.build("payments", "1.1.0")
    await company.run("quinn", f"sign-off {release}-system-test --role qa")
    actions = {each["action"]: each.get("why") for each in await steps(company, "Release", release)}
    assert "RaiseChange" not in actions
    assert "only stable may enter" in actions["End"]


async def test_a_fix_whose_emergency_was_rejected_needs_the_change_of_a_hotfix(company):
    await accepted_candidate(company)
    fix = await company.build("payments", "1.0.1", **HOTFIX)
    await company.run("jo", f"emergency deploy {fix} --env production --incident INC-8 --name inc-8")
    await company.run("erin", "reject inc-8 --role ecab --reason 'Not a Sev1'")
    (only,) = await steps(company, "Release", fix)
    assert (only["action"], "--hotfix" in only["command"]) == ("RaiseChange", True)


async def test_a_candidate_waits_for_its_late_fix_and_does_without_it_only_after_a_rejection(company):
    release = await accepted_candidate(company)
    fix = await company.build("payments", "1.1.1")
    await company.run("jo", f"{NEW} {fix} --replaces {release}")
    first, *others = await steps(company, "Release", release)
    assert (first["action"], first["object"]["name"]) == ("Approve", f"{fix}-production")
    assert "to go live without that fix, run lockflight -n payments change cancel" in first["why"]
    assert not [each for each in others if "cancel" in each["what"]]

    await company.run("quinn", f"sign-off {fix}-system-test --role qa --reject --comment Worse")
    first, *_ = await steps(company, "Release", release)
    await company.run("jo", first["command"].replace("WHY", "Worse"))
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.1.0"}


async def test_a_missing_secret_has_one_step_in_the_release_and_in_its_change(company):
    company.cluster.configs[secret := ("Secret", "payments", "db", "values.yaml")] = b"password: a-long-password"
    await company.edit("Environment", "production", valuesFrom=[{"kind": "Secret", "name": "db"}])
    await company.settle()
    await company.approve_rules()
    del company.cluster.configs[secret]
    release = await company.build("payments", "1.1.0")
    await company.run("jo", f"{NEW} {release}", exit_code=None)
    await company.run("quinn", f"sign-off {release}-system-test --role qa")
    await company.until("2027-02-16")
    await company.run("bea", f"sign-off {release}-uat --role business")
    for kind, name in (("Release", release), ("ChangeRequest", f"{release}-production")):
        repairs = [each["what"] for each in await steps(company, kind, name) if each["action"] == "Repair"]
        assert repairs == ["create Secret db, or add the key values.yaml to it"]


async def test_a_change_that_is_in_time_on_monday_morning_is_not_told_to_expect_a_later_train(company):
    release = await company.build("payments", "1.1.0")
    await company.run("quinn", f"sign-off {release}-system-test --role qa")
    await company.until("2027-02-22", 7)
    (raising,) = (each for each in await steps(company, "Release", release) if each["action"] == "RaiseChange")
    assert raising["what"] == f"raise a change for {release} in production"
    await approved(company, release)
    await company.run("bea", f"sign-off {release}-uat --role business")
    assert "earliest start Thu 2027-02-25" in await company.run("jo", f"plan {release} --env production")


async def test_a_critical_date_in_a_waiting_edit_is_told_before_the_train_and_nobody_is_asked_to_approve_it(company):
    release = await accepted_candidate(company)
    dates = company.cluster.raw("ReleaseCalendar", ROOT, "releases")["spec"]["criticalDates"]
    audit = {"name": "audit", "date": "2027-02-24", "freeze": {"before": "2d", "after": "2d"}, "tiers": ["Production"]}
    await company.edit_rule("ReleaseCalendar", "releases", criticalDates=[*dates, audit])
    (only,) = await steps(company, "Release", release)
    assert only["action"] == "Wait"
    assert f"reject it with lockflight -n {ROOT} rule reject lfcal/releases" in only["why"]
    await company.run("carl", f"-n {ROOT} rule reject lfcal/releases --comment Needless")
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.1.0"}


async def test_a_freeze_without_an_end_names_its_override_and_plan_blames_no_schedule(company):
    release = await accepted_candidate(company)
    await company.run("petra", f"-n {ROOT} freeze now --tier Production --reason Audit --name audit --override cab=2")
    first, *_ = await steps(company, "Release", release)
    assert f"change override {release}-production --freeze audit" in first["why"]
    assert "schedule" not in await company.run("jo", f"plan {release} --env production")


async def test_plan_expects_that_an_override_and_a_lift_that_wait_are_approved(company):
    release = await accepted_candidate(company)
    freeze = "freeze now --tier Production --reason Audit --name audit --end 2027-03-01T00:00 --override risk=1"
    await company.run("petra", f"-n {ROOT} {freeze}")
    assert "earliest start Tue 2027-03-23" in await company.run("jo", f"plan {release} --env production")
    for world, person, line in (
        (await company.copy(), "jo", f"change override {release}-production --freeze audit --reason Law"),
        (company, "carl", f"-n {ROOT} freeze lift audit --reason Over"),
    ):
        await world.run(person, line)
        assert "earliest start Tue 2027-02-23" in await world.run("jo", f"plan {release} --env production"), line


async def test_a_replaced_candidate_is_not_told_to_raise_another_change(company):
    release = await accepted_candidate(company)
    await approved(company, await company.build("payments", "1.1.1"), f"--replaces {release}")
    said = await company.run("jo", f"why {release}")
    assert "payments-1.1.1 has taken its place" in said
    assert "change new" not in said


async def test_nobody_is_asked_to_test_an_emergency_whose_ratification_was_refused(company):
    await emergency(company)
    await company.run("erin", "approve inc --role ecab")
    await company.run("carl", "reject inc --role cab --reason 'Not a Sev1'")
    assert [each["action"] for each in await steps(company, "ChangeRequest", "inc")] == ["Repair", "Review"]


async def test_the_train_asks_only_once_for_a_new_change(company):
    release = await accepted_candidate(company)
    await company.run("jo", f"change cancel {release}-production --reason Mistake")
    said = " ".join((await company.run("jo", "train")).split())
    assert "Mistake" in said
    assert said.count("raise a change") == 1


async def test_plan_counts_the_soak_of_a_release_that_has_to_be_tested_again(company):
    release = await accepted_candidate(company)
    await company.run("bea", f"sign-off {release}-uat --role business --withdraw --comment 'Wrong account'")
    await company.until("2027-02-23")
    assert "Tue 2027-02-23" in (await company.run("jo", f"plan {release} --env production")).splitlines()[0]
    await company.run("jo", f"promote {release} --env uat")
    await company.run("bea", f"sign-off {release}-uat-2 --role business")
    assert await company.running("production") == {"app": "1.1.0"}


async def test_plan_has_the_step_for_a_schedule_inside_a_freeze_and_the_date_after_it(company):
    release = await accepted_candidate(company)
    schedule = "--schedule-start 2027-02-23T10:00:00Z --schedule-end 2027-02-23T12:00:00Z"
    await company.run("jo", f"change edit {release}-production {schedule}")
    await company.run("petra", f"-n {ROOT} freeze now --tier Production --reason Audit --end 2027-02-24T12:00:00Z")
    headline, first, why, *_ = (await company.run("jo", f"plan {release} --env production")).splitlines()
    assert "earliest start Wed 2027-02-24" in headline
    assert "--schedule-start" in first
    assert "lies inside freeze" in why


async def test_failed_evidence_of_an_emergency_comes_before_its_approval(company):
    fix = await emergency(company)
    await company.attest(fix, "integration-tests", "Failed")
    await company.settle()
    first, *_ = await steps(company, "ChangeRequest", "inc")
    assert first["what"].startswith("release a fixed version")
    assert "integration-tests failed" in first["why"]


async def test_the_rejection_of_a_hotfix_comes_before_the_approvals_that_it_has_voided(company):
    fix = await company.build("payments", "1.0.1", **HOTFIX)
    await approved(company, fix, "--hotfix PAY-1")
    await company.run("quinn", f"sign-off {fix}-system-test --role qa --reject --comment Broken")
    first, *_ = await steps(company, "Release", fix)
    assert "rejected by quinn" in first["why"]


async def test_the_failure_of_a_late_fix_comes_before_the_approvals_that_it_has_voided(company):
    release = await accepted_candidate(company)
    fix = await company.build("payments", "1.1.1")
    await approved(company, fix, f"--replaces {release}")
    company.helm.fail("payments-app")
    await company.run("quinn", f"sign-off {fix}-system-test --role qa")
    first, then, *_ = await steps(company, "Release", fix)
    assert first["what"] == f"remove the cause of the failure, and promote {fix} to uat again"
    assert then["action"] == "Approve"


async def test_a_waiting_edit_that_ends_a_freeze_before_the_train_is_the_next_step(company):
    release = await accepted_candidate(company)
    await company.run("petra", f"{FREEZE} --end 2027-03-01T00:00")
    await company.approve_rules()
    await company.edit_rule("FreezeWindow", "audit", end="2027-02-22T00:00:00")
    await company.until("2027-02-23")

    first, *_ = await steps(company, "Release", release)
    assert (first["who"], first["object"]["name"]) == ("cab", "audit")
    await company.approve_rules()
    assert await company.running("production") == {"app": "1.1.0"}


@pytest.mark.parametrize(
    ("person", "line"), [("jo", "change hold {} --reason Doubts"), ("carl", "approve {} --role cab --condition Backup")]
)
async def test_plan_keeps_a_fix_on_its_route_while_its_change_is_paused(company, person, line):
    await accepted_candidate(company)
    fix = await company.build("payments", "1.0.1", **HOTFIX)
    await company.run("jo", f"{NEW} {fix} --hotfix PAY-1")
    await company.run(person, line.format(f"{fix}-production"))
    assert "earliest start Fri 2027-02-19" in await company.run("jo", f"plan {fix} --env production")


async def test_a_waiting_edit_that_extends_a_freeze_is_named_with_what_its_rejection_does(company):
    release = await accepted_candidate(company)
    await company.run("petra", f"{FREEZE} --end 2027-02-22T00:00")
    await company.approve_rules()
    await company.edit_rule("FreezeWindow", "audit", end="2027-03-01T00:00:00")
    await company.until("2027-02-23")

    (only,) = await steps(company, "Release", release)
    assert only["action"] == "Wait"
    assert "rule reject lffw/audit" in only["why"]


async def test_a_waiting_edit_that_exempts_hotfixes_comes_instead_of_lifting_the_freeze(company):
    fix = await company.build("payments", "1.0.1", **HOTFIX)
    await approved(company, fix, "--hotfix PAY-1")
    await company.run("quinn", f"sign-off {fix}-system-test --role qa")
    await company.run("bea", f"sign-off {fix}-uat --role business")
    await company.run("petra", FREEZE)
    await company.approve_rules()
    await company.edit_rule("FreezeWindow", "audit", exempt={"hotfixes": True})
    await company.until("2027-02-03")

    first, *_ = await steps(company, "Release", fix)
    assert "rule approve lffw/audit" in first["command"]
    await company.approve_rules()
    assert await company.running("production") == {"app": "1.0.1"}


async def test_an_emergency_that_has_failed_twice_says_so_before_any_sign_off(company):
    fix = await emergency(company)
    for person, command in (("erin", "approve inc --role ecab"), ("jo", f"promote {fix} --env production")):
        company.helm.fail("payments-app")
        await company.run(person, command)

    first, *_ = await steps(company, "Release", fix)
    assert "UPGRADE FAILED" in first["why"]
