"""Trains shows the next steps that the operator has stored, and leads each visitor to their own."""

import html
import re
from pathlib import Path

import pytest

from lockflight.insight.calendar import train
from tests.fakes.kube_api import READ, FakeUser
from tests.unit.web.bank import obj
from tests.unit.web.test_go_no_go import passengers, words
from tests.unit.web.test_old_builds import pages, text
from tests.workflow.company import Company, beginning, live
from tests.workflow.fixes import NEW
from tests.workflow.fleet import RAISE, small_fleet
from tests.workflow.histories.test_undoing import emergency

RELEASE, CHANGE = "payments-1.1.0", "payments-1.1.0-production"
RIGHTS = {
    "jo": {
        *("create changerequests", "patch changerequests", "submit approvalroles/requester"),
        *("create promotions", "patch freezewindows"),
    },
    "quinn": {"sign-off approvalroles/qa"},
    "bea": {"sign-off approvalroles/business"},
    "carl": {"approve approvalroles/cab"},
    "cora": {"approve approvalroles/cab", "patch freezewindows", "lift freezewindows"},
    "rita": {"review approvalroles/release-manager", "patch freezewindows"},
}


@beginning
async def in_uat(bank: Company) -> None:
    """The last CAB meeting before the train is today at 14:00."""
    await bank.run("jo", f"{NEW} {await bank.build('payments', '1.1.0')}")
    await bank.run("quinn", f"sign-off {RELEASE}-system-test --role qa")
    await bank.until("2027-02-16")
    await bank.until("2027-02-18")


@pytest.fixture
async def bank(tmp_path: Path) -> Company:
    await in_uat(bank := await live(tmp_path))
    return bank


async def main_buttons(bank: Company) -> dict[str, str]:
    """Where each person's main button leads, if they have one."""
    found = {}
    async with pages(bank, bank.folder) as (browser, api):
        for name, rights in RIGHTS.items():
            api.people[f"{name}-token"] = FakeUser(name, rights=READ | rights)
            answer = await browser.get("/trains", headers={"Authorization": f"Bearer {name}-token"})
            assert answer.status == 200
            for address in re.findall(r'class="button primary" href="([^"]+)"', await answer.text()):
                found[name] = html.unescape(address).replace("day=2027.02&stack=payments", "")
    return found


async def shown(bank: Company, path: str = "/trains") -> str:
    async with pages(bank, bank.folder) as (browser, _):
        return words(await text(browser, path))


async def test_people_have_a_main_button_only_while_it_is_their_turn(tmp_path: Path) -> None:
    bank = await live(tmp_path)
    await bank.build("payments", "1.1.0")
    assert await main_buttons(bank) == {"jo": "/trains/raise?", "quinn": "/trains/sign-off?&env=system-test&role=qa"}
    await bank.run("jo", f"{NEW} {RELEASE}")
    await bank.run("quinn", f"sign-off {RELEASE}-system-test --role qa")
    assert await main_buttons(bank) == {}
    assert re.search(r"On track Waits for .{,60}, until Feb 16", await shown(bank))
    await bank.until("2027-02-16")
    assert await main_buttons(bank) == {"bea": "/trains/sign-off?&env=uat&role=business"}
    await bank.run("bea", f"sign-off {RELEASE}-uat --role business")
    await bank.run("carl", f"approve {CHANGE} --role cab")
    assert await main_buttons(bank) == {"cora": "/cab"}


async def test_business_comes_before_the_board_as_on_its_agenda(bank: Company) -> None:
    assert "Next step Needs business sign-off in uat 1 release · business · by Thu 18 Feb, 14:00" in await shown(bank)
    assert "1 not ready" in await shown(bank, "/cab")
    said = await bank.run("maya", "train")
    assert "next: Needs business sign-off in uat (business, by Thu 2027-02-18 14:00 CET)" in said
    assert f"approve change {CHANGE}" not in said


async def test_a_deferral_is_shown_with_its_question_and_leads_the_team_to_its_answer(bank: Company) -> None:
    await bank.run("bea", f"sign-off {RELEASE}-uat --role business")
    await bank.run("carl", f"cab defer {CHANGE} --role cab --reason 'Where is the capacity plan?'")
    assert "Where is the capacity plan?" in await bank.run("maya", "train")
    assert "Where is the capacity plan?" in await shown(bank)
    assert (await main_buttons(bank))["jo"] == f"/answer/payments/{CHANGE}"


async def test_a_candidate_that_another_release_has_superseded_is_at_risk(tmp_path: Path) -> None:
    bank = await live(tmp_path)
    fix = await bank.build("payments", "1.0.1", type="Hotfix", basedOn={"name": "payments-1.0.0"})
    await emergency(bank, fix)
    await bank.run("quinn", f"sign-off {fix}-system-test --role qa", exit_code=None)
    await bank.run("jo", f"{NEW} {await bank.build('payments', '1.1.0', includes=[fix])}")
    await bank.run("quinn", f"sign-off {RELEASE}-system-test --role qa")
    await bank.until("2027-02-16")
    await bank.run("jo", f"promote {fix} --env uat")
    await bank.until("2027-02-17")
    assert await bank.phase(f"{RELEASE}-uat") == "Superseded"
    row = (await passengers(bank))[RELEASE]
    assert (row["standing"], row["why"]) == ("At risk", "another release has superseded it in uat")


async def test_nobody_is_asked_to_act_for_a_train_that_has_left(bank: Company) -> None:
    await bank.run("bea", f"sign-off {RELEASE}-uat --role business")
    await bank.until("2027-02-26")
    said = await bank.run("maya", "train 2027.02")
    assert "Missed" in said
    assert "approve" not in said


async def test_the_rows_are_filtered_by_state_and_only_a_held_train_can_be_resumed(bank: Company) -> None:
    async def offers_to_resume() -> bool:
        async with pages(bank, bank.folder) as (browser, api):
            api.people["jo-token"] = FakeUser("jo", rights=READ | RIGHTS["jo"])
            return "Resume" in await text(browser, "/trains")

    assert "payments 1.1.0 On track" in await shown(bank, "/trains?state=On+track")
    page = await shown(bank, "/trains?state=At+risk")
    assert "At risk: 0 of 1" in page
    assert "payments 1.1.0" not in page
    assert not await offers_to_resume()
    await bank.run("rita", "train hold --reason 'No go'")
    assert "payments 1.1.0 At risk" in await shown(bank, "/trains?state=At+risk")
    assert await offers_to_resume()
    assert train.AT_RISK_MEANS in await bank.run("maya", "train")


async def test_the_page_only_forecasts_what_the_operator_does_not_expect_in_time(bank: Company, monkeypatch) -> None:
    forecasts, forecast_path = [], train.forecast_path
    monkeypatch.setattr(train, "forecast_path", lambda *given: forecasts.append(given) or forecast_path(*given))
    assert "1 on track" in await shown(bank)
    assert not forecasts
    audit = {"reason": "Audit", "timeZone": "UTC", "start": "2027-02-22T00:00:00", "end": "2027-02-27T00:00:00"}
    bank.cluster.put(obj("FreezeWindow", "payments", "audit", audit, {}))
    await bank.approve_rules()
    assert "At risk Frozen until Feb 27" in await shown(bank)
    assert forecasts


async def test_trying_out_a_freeze_counts_the_releases_that_wait_for_their_train(bank: Company) -> None:
    await bank.run("bea", f"sign-off {RELEASE}-uat --role business")
    found = await shown(bank, "/calendar?from=2027-02-23&to=2027-02-26")
    assert (
        f"1 release would be held, unless deployed before. Nothing was declared. {RELEASE} in payments/production"
        in found
    )


async def test_a_hold_is_the_release_managers_step_and_hides_no_other(bank: Company) -> None:
    await bank.run("maya", "train hold --reason 'No go'")
    assert await main_buttons(bank) == {
        "rita": "/trains/unhold?day=2027.02",
        "bea": "/trains/sign-off?&env=uat&role=business",
    }
    points = (await shown(bank)).partition("Open points")[2]
    assert points.index("on hold: No go") < points.index("Needs business sign-off in uat")
    assert "maya put train 2027.02 on hold: No go" in await shown(bank, "/calendar")
    for agenda in (await shown(bank, "/cab"), " ".join((await bank.run("carl", "cab agenda")).split())):
        assert re.search(f"to end the hold.*; and for business to sign off {RELEASE} in uat", agenda)
    await bank.run("bea", f"sign-off {RELEASE}-uat --role business")
    assert (await main_buttons(bank))["cora"] == "/cab"


async def test_the_meeting_sees_a_not_yet(bank: Company) -> None:
    raw = await bank.raw("Promotion", f"{RELEASE}-uat")
    answer = {"role": "business", "decision": "Withdrawn", "deferred": True, "comment": "The totals are wrong"}
    await bank._append(raw, "signOffs", {**answer, "by": "bea", "planDigest": raw["status"]["plan"]["digest"]})
    await bank.settle()
    for said in (await bank.run("maya", "train"), await shown(bank)):
        assert "bea said “not yet” in uat: The totals are wrong" in said


async def test_a_late_fix_has_its_steps_in_the_row_of_the_candidate(bank: Company) -> None:
    fix = await bank.build("payments", "1.1.1")
    await bank.run("jo", f"{NEW} {fix} --replaces {RELEASE}")
    row = (await passengers(bank))[RELEASE]
    assert (row["standing"], row["missing"][0]["what"]) == ("At risk", f"approve change {fix}-production")
    assert (await main_buttons(bank))["carl"] == f"/changes/payments/{fix}-production"


async def test_the_train_names_a_patch_that_it_would_overtake(bank: Company) -> None:
    values = {"greeting": "1.0.0", "image": "registry.example/app@sha256:" + "1" * 64}
    patch = await bank.build("payments", "1.0.1", values={"app": values})
    await bank.run("jo", f"change new --release {patch} --env production --standard patch-upgrade", exit_code=None)
    await bank.run("jo", f"promote {patch} --env production")
    assert f"{patch} waits for production, too" in await bank.run("maya", "train")


async def test_nobody_is_asked_to_act_while_a_provider_only_waits_for_the_same_train(tmp_path: Path) -> None:
    fleet = await small_fleet(tmp_path)
    await fleet.build("ledger", "1.1.0")
    await fleet.build("api", "1.1.0", requires=[{"application": "ledger", "version": ">=1.1"}])
    await fleet.run("jo", RAISE)
    await fleet.through_uat("2027-02-16")
    fleet.approve_changes()
    await fleet.until("2027-02-18")
    said = await fleet.run("maya", "train")
    assert "2 of 2 releases are ready" in said
    assert "next:" not in said


async def test_a_release_that_was_rolled_back_is_not_listed_as_promoted(bank: Company) -> None:
    await bank.run("bea", f"sign-off {RELEASE}-uat --role business")
    bank.decide("ChangeRequest", "payments", CHANGE, "carl", "cora")
    await bank.until("2027-02-23")
    await bank.run("jo", "rollback payments --env production --reason 'It is slow' --yes")
    listed = await bank.run("jo", "train promote --env production", exit_code=None)
    assert "It is slow" in listed
    assert "has passed" not in listed
    async with pages(bank, bank.folder) as (browser, api):
        api.people["jo-token"] = FakeUser("jo", rights=READ | RIGHTS["jo"])
        assert "/rollback/payments/production/" not in await text(browser, "/pipelines/payments/payments")
