"""A rejected sign-off ends only by name, and its end only permits a new test."""

import json
import shlex
from datetime import UTC

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.insight.audit.rows import record_row
from lockflight.workflow.notifications.requests import decisions
from tests.workflow.bank import BOARD
from tests.workflow.company import Company, beginning, live
from tests.workflow.fixes import NEW, candidate_accepted, candidate_in_uat
from tests.workflow.hubs import backed_up_hub

RELEASE = "payments-1.1.0"
FIRST, SECOND, CHANGE = f"{RELEASE}-uat", f"{RELEASE}-uat-2", f"{RELEASE}-production"
REJECT = f"sign-off {FIRST} --role business --reject --comment 'Refunds are rounded wrongly'"
TAKE_BACK = f"lockflight -n payments sign-off {FIRST} --role business --withdraw"
ACCEPT = f"lockflight -n payments approve {CHANGE} --accept-loss rejection-in-{FIRST}"


@pytest.fixture
async def company(tmp_path) -> Company:
    return await live(tmp_path)


@beginning
async def rejected(company: Company) -> None:
    await candidate_in_uat(company)
    await company.run("bea", REJECT)
    await company.advance(minutes=5)


@beginning
async def promoted_again(company: Company) -> None:
    await rejected(company)
    await company.run("jo", f"promote {RELEASE} --env uat")


@beginning
async def with_a_change(company: Company) -> None:
    """Its change was raised before the rejection."""
    await candidate_in_uat(company)
    await company.run("jo", f"{NEW} {RELEASE}")
    await company.run("bea", REJECT)
    await company.advance(minutes=5)
    await company.run("jo", f"promote {RELEASE} --env uat")


async def steps(company: Company, name: str, kind: str = "Promotion") -> list[dict]:
    return (await company.status(kind, name))["nextSteps"]


async def ends(company: Company, release: str = RELEASE) -> dict[str, str | None]:
    """Who has ended whose rejection."""
    rejections = (await company.status("Release", release))["rejections"]
    return {each["by"]: each.get("end", {}).get("by") for each in rejections}


async def passed_uat(company: Company, release: str = RELEASE) -> bool:
    return "uat" in (await company.status("Release", release)).get("passed", "")


async def with_kubectl(company: Company, person: str, step: dict, field: str) -> None:
    """The API server adds the current plan to an entry that names none."""
    raw = await company.raw(step["object"]["kind"], step["object"]["name"])
    (patch,) = json.loads(shlex.split(step["kubectl"])[-1])
    assert patch["path"] == f"/status/{field}/-"
    plan = raw["status"].get("planDigest") or raw["status"]["plan"]["digest"]
    await company._append(raw, field, {"planDigest": plan, **patch["value"], "by": person})
    await company.settle()


async def test_a_second_promotion_and_another_signer_do_not_outvote_it(company):
    await promoted_again(company)
    await company.run("ben", f"sign-off {SECOND} --role business", exit_code=1)
    assert (await company.gate(SECOND, "Order"), await passed_uat(company)) == ("RejectionStands", False)


async def test_a_rejection_before_the_start_outlasts_an_abort(company):
    await company.build("payments", "1.1.0")
    await company.run("quinn", f"sign-off {RELEASE}-system-test --role qa")
    await company.run("jo", f"promote {RELEASE} --env uat")
    assert await company.phase(FIRST) == "Waiting"
    await company.run("bea", REJECT)
    await company.run("jo", f"abort {FIRST}")
    await company.run("jo", f"promote {RELEASE} --env uat")
    assert await company.gate(SECOND, "Order") == "RejectionStands"
    await company.run("bea", TAKE_BACK)
    assert await company.gate(SECOND, "Order") == "Passed"


async def test_each_command_names_the_rejecter_and_the_way_on(company):
    await rejected(company)
    for line in (
        f"why {RELEASE}",
        f"plan {RELEASE} --env uat",
        f"plan {RELEASE} --env production",
        f"promote {RELEASE} --env production",
        f"promote {RELEASE} --env uat",
        f"why {SECOND}",
    ):
        said = " ".join((await company.run("jo", line, exit_code=None)).split())
        assert ("rejected by bea" in said, TAKE_BACK in said) == (True, True), f"{line}: {said}"


@pytest.mark.parametrize("tool", ["lockflight", "kubectl"])
async def test_its_author_takes_it_back_and_the_release_goes_live_after_a_new_test(company, tool):
    await promoted_again(company)
    fix, taking_back, *_ = await steps(company, SECOND)
    assert (fix["who"], taking_back["who"], taking_back["command"]) == ("delivery team", "business", TAKE_BACK)
    asked_at = f"{company.clock.now():%Y-%m-%dT%H:%M:%SZ}"
    if tool == "kubectl":
        await with_kubectl(company, "bea", taking_back, "signOffs")
    else:
        assert "rejection taken back" in await company.run("bea", taking_back["command"])
    assert (await company.phase(SECOND), await passed_uat(company)) == ("AwaitingSignOff", False)
    (rejection,) = company.records(AuditAction.ADVERSE_EVENT)[-1].spec.facts["adverseEvent"]["rejections"]
    assert rejection["end"] == {"by": "bea", "at": asked_at}

    await company.run("ben", f"sign-off {SECOND} --role business")
    await company.ask("chg-2", RELEASE, "HelmRollback")
    agenda = company.read("cab", "agenda").stdout
    assert ("Sign-off rejected by bea" in agenda, "Rejection taken back by bea" in agenda) == (True, True)
    company.decide("ChangeRequest", "payments", "chg-2", *BOARD)
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.1.0"}


async def test_taking_it_back_passes_nothing_and_the_next_step_is_a_new_test(company):
    await rejected(company)
    await company.run("bea", TAKE_BACK)
    first, *_ = await steps(company, RELEASE, "Release")
    assert first["command"] == f"lockflight -n payments promote {RELEASE} --env uat"
    promotion = await company.approved("chg-2", RELEASE, "HelmRollback")
    assert await company.gate(promotion, "Order") == "UpstreamResultWithdrawn"


@pytest.mark.parametrize(("person", "role"), [("ben", "business"), ("bea", "qa")])
async def test_nobody_else_takes_it_back(company, person, role):
    await promoted_again(company)
    said = await company.run(person, f"sign-off {FIRST} --role {role} --withdraw", exit_code=1)
    assert "only its author can do that: bea as business" in said
    await company.sign_off(FIRST, person, role, "Withdrawn")
    await company.settle()
    assert await company.gate(SECOND, "Order") == "RejectionStands"


async def test_each_of_two_rejections_has_to_end(company):
    await candidate_accepted(company)
    await company.advance(minutes=5)
    for person in ("bea", "ben"):
        await company.run(person, REJECT)
    await company.run("jo", f"promote {RELEASE} --env uat")
    await company.run("bea", TAKE_BACK)
    assert await ends(company) == {"bea": "bea", "ben": None}
    await company.delete("Promotion", FIRST)
    await company.restart()
    assert await company.gate(SECOND, "Order") == "RejectionStands"


@pytest.mark.parametrize("tool", ["lockflight", "kubectl"])
async def test_an_approver_accepts_it_by_name_and_not_by_approving(company, tool):
    await with_a_change(company)
    assert "this approval does not end that" in await company.run("cora", f"approve {CHANGE}")
    assert await company.gate(SECOND, "Order") == "RejectionStands"
    (accept,) = (each for each in await steps(company, SECOND) if each["action"] == "AcceptLoss")
    plan = (await company.status("ChangeRequest", CHANGE))["planDigest"]
    assert (accept["who"], accept["command"]) == ("cab", f"{ACCEPT} --generation 1 --plan {plan}")
    (request,) = (each for each in decisions(company.process.deps, "payments") if each.command == accept["command"])
    assert request.title.startswith(f"Decide whether {CHANGE} may go on despite a rejected sign-off")
    if tool == "kubectl":
        await with_kubectl(company, "carl", accept, "approvals")
    else:
        await company.run("carl", accept["command"])
    assert (await company.phase(SECOND), await passed_uat(company)) == ("AwaitingSignOff", False)
    assert await ends(company) == {"bea": "carl"}
    record = company.records(AuditAction.ADVERSE_EVENT)[-1]
    assert f"by bea (accepted by carl in {CHANGE})" in " ".join(record_row(record, UTC))


async def test_a_misspelled_rejection_is_refused(company):
    await with_a_change(company)
    said = await company.run("carl", f"approve {CHANGE} --accept-loss rejection-in-uat", exit_code=1)
    assert f"give --accept-loss rejection-in-{FIRST}" in said


@pytest.mark.parametrize(("person", "role"), [("jo", "cab"), ("erin", "ecab")])
async def test_neither_the_requester_nor_another_role_accepts_it(company, person, role):
    await with_a_change(company)
    company.decide("ChangeRequest", "payments", CHANGE, person, role=role, acceptsLossOf=[f"rejection-in-{FIRST}"])
    await company.settle()
    assert await ends(company) == {"bea": None}


async def test_nobody_accepts_it_in_advance(company):
    await candidate_in_uat(company)
    await company.run("jo", f"{NEW} {RELEASE}")
    company.decide("ChangeRequest", "payments", CHANGE, "carl", acceptsLossOf=[f"rejection-in-{FIRST}"])
    await company.advance(minutes=5)
    await company.run("bea", REJECT)
    assert await ends(company) == {"bea": None}


async def test_it_outlasts_its_promotion_and_its_release(company):
    await rejected(company)
    for promotion in (FIRST, f"{RELEASE}-system-test", f"{RELEASE}-integration"):
        await company.delete("Promotion", promotion)
    await company.delete("Release", RELEASE)
    await company.restart()
    await company.build("payments", "1.1.0")
    await company.run("quinn", f"sign-off {RELEASE}-system-test --role qa")
    await company.run("jo", f"promote {RELEASE} --env uat")
    assert await company.gate(FIRST, "Order") == "RejectionStands"

    _fix, taking_back, *_ = await steps(company, FIRST)
    assert "rejection taken back" in await company.run("bea", taking_back["command"])
    assert await company.gate(FIRST, "Order") == "Passed"


async def config_in_uat(company: Company, number: int, base: str) -> str:
    """A Config release that has passed the system test, and is promoted to uat. Returns that promotion."""
    name, values = f"cfg-{number}", {"app": {"greeting": "1.1.0", "replicas": 2 + number}}
    evidence = (await company.raw("Release", RELEASE))["spec"]["evidence"]
    spec = {"type": "Config", "basedOn": {"name": base}, "values": values, "evidence": evidence}
    await company.release(f"1.1.0+cfg.{number}", name=name, **spec)
    await company.settle()
    await company.run("quinn", f"sign-off {name}-system-test --role qa")
    await company.run("jo", f"promote {name} --env uat")
    return f"{name}-uat"


async def test_a_config_release_inherits_it_and_so_does_a_config_release_of_that(company):
    await rejected(company)
    assert await company.gate(await config_in_uat(company, 1, RELEASE), "Order") == "RejectionStands"
    second = await config_in_uat(company, 2, "cfg-1")
    assert await company.gate(second, "Order") == "RejectionStands"
    await company.run("bea", (await steps(company, second))[1]["command"])
    assert await company.gate(second, "Order") == "Passed"


async def test_the_next_config_release_of_the_same_candidate_inherits_it(company):
    await candidate_in_uat(company)
    first = await config_in_uat(company, 1, RELEASE)
    await company.run("jo", f"{NEW} cfg-1 --replaces {RELEASE}")
    await company.run("carl", "approve cfg-1-production --role cab")
    await company.run("bea", f"sign-off {first} --role business --reject --comment 'Refunds are rounded wrongly'")
    assert await company.gate(await config_in_uat(company, 2, RELEASE), "Order") == "RejectionStands"


async def test_a_new_version_needs_no_further_step(company):
    await promoted_again(company)
    fix = await company.build("payments", "1.1.1")
    await company.run("jo", f"{NEW} {fix} --replaces {RELEASE}")
    await company.run("carl", f"approve {fix}-production --role cab")
    await company.run("quinn", f"sign-off {fix}-system-test --role qa")
    await company.run("ben", f"sign-off {fix}-uat --role business")
    assert await passed_uat(company, fix)


async def test_a_rejection_of_an_earlier_test_takes_a_test_after_it(company):
    await candidate_accepted(company)
    await company.promote(RELEASE, "uat", name=SECOND)
    await company.settle()
    await company.run("ben", f"sign-off {SECOND} --role business")
    await company.advance(minutes=5)
    await company.run("bea", REJECT)
    promotion = await company.approved("chg-2", RELEASE, "HelmRollback")
    assert await company.gate(promotion, "Order") == "RejectionStands"
    await company.run("bea", TAKE_BACK)
    assert await company.gate(promotion, "Order") == "UpstreamResultWithdrawn"
    await company.run("jo", (await steps(company, promotion))[0]["command"])
    await company.run("ben", f"sign-off {RELEASE}-uat-3 --role business")
    assert await company.gate(promotion, "Order") == "Passed"


@beginning
async def signed_off_for_an_emergency(company: Company) -> None:
    await promoted_again(company)
    await company.emergency("inc", RELEASE, "HelmRollback")
    await company.settle()
    await company.run("ben", f"sign-off {SECOND} --role business")


async def test_an_emergency_that_is_canceled_has_outvoted_nothing(company):
    await signed_off_for_an_emergency(company)
    await company.run("jo", "change cancel inc --reason Over")
    promotion = await company.approved("chg-2", RELEASE, "HelmRollback")
    await company.until("2027-02-23")
    assert await company.gate(promotion, "Order") == "RejectionStands"


async def test_naming_a_canceled_emergency_does_not_get_a_promotion_past_it(company):
    await rejected(company)
    await company.emergency("inc", RELEASE, "HelmRollback")
    await company.run("jo", "change cancel inc --reason Over")
    await company.promote(RELEASE, "uat", name=SECOND, changeRequestRef={"name": "inc"})
    await company.settle()
    assert (await company.phase(SECOND), await company.gate(SECOND, "Order")) == ("Waiting", "RejectionStands")


async def test_an_emergency_goes_live_with_any_new_sign_off_and_the_release_then_stays_as_it_is(company):
    await signed_off_for_an_emergency(company)
    await company.promote(RELEASE, "production")
    await company.settle()
    await company.approve("inc", "erin", role="ecab")
    await company.advance(minutes=5)
    assert await company.running("production") == {"app": "1.1.0"}
    assert "rejections" not in await company.status("Release", RELEASE)

    (event,) = (each.spec.facts["adverseEvent"] for each in company.records(AuditAction.ADVERSE_EVENT))
    assert (event["lifted"], "rejections" in event) == (False, False)
    record = await company.run("jo", "report change inc")
    assert "Sign-off rejected by bea" in record.partition("Exceptions")[2].partition("Who did what")[0]
    for account in (record, await company.run("jo", f"report release {RELEASE}")):
        assert [word for word in ("taken back", "accepted", "lifted") if word in account] == []


async def test_a_rollback_returns_to_a_release_that_was_rejected_after_it_went_live(company):
    await company.sign_off("payments-1.0.0-uat", "bea", decision="Rejected")
    await company.approved("chg-2", await candidate_accepted(company), "HelmRollback")
    await company.until("2027-02-23")
    assert await ends(company, "payments-1.0.0") == {"bea": None}
    await company.run("jo", "rollback payments --env production --reason Broken")
    assert await company.running("production") == {"app": "1.0.0"}


async def test_a_release_that_an_earlier_version_let_go_live_stays_as_it_is(company, monkeypatch):
    await rejected(company)
    with monkeypatch.context() as earlier_version:
        earlier_version.setattr("lockflight.policy.gates.order.with_rejections", lambda verdict, _: verdict)
        await company.run("jo", f"promote {RELEASE} --env uat")
        await company.run("ben", f"sign-off {SECOND} --role business")
        await company.approved("chg-2", RELEASE, "HelmRollback")
        await company.until("2027-02-23")
    await company.restart()
    assert await company.running("production") == {"app": "1.1.0"}
    assert "rejections" not in await company.status("Release", RELEASE)
    assert "stays closed" not in await company.run("jo", f"plan {RELEASE} --env production")


@pytest.mark.parametrize("is_taken_back_before", [False, True])
async def test_a_restore_neither_ends_nor_repeats_it(is_taken_back_before):
    hub = await backed_up_hub()
    release = await hub.release("1.2.0")
    await hub.settle()
    promotion = await hub.promote(release, "uat")
    await hub.settle()
    for decision in ("Rejected", "Withdrawn")[: 1 + is_taken_back_before]:
        await hub.sign_off(promotion, "carol", decision=decision)
        await hub.advance(minutes=1)
    await hub.back_up()
    hub = await hub.lose()
    assert (await hub.restore()).state == "Done"
    await hub.resume()
    (rejection,) = (await hub.status("Release", release))["rejections"]
    assert ("end" in rejection, "promotionDeleted" in rejection) == (is_taken_back_before, False)
    await hub.sign_off(promotion, "carol", decision="Withdrawn")
    await hub.settle()
    assert await ends(hub, release) == {"carol": "carol"}
