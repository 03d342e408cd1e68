"""A page offers a step only to those who may take it, and its headline and main button follow the first one."""

import re
from collections.abc import Collection

from tests.fakes.kube_api import READ, FakeUser
from tests.unit.web.bank import obj
from tests.unit.web.test_go_no_go import words
from tests.unit.web.test_old_builds import pages, text
from tests.unit.web.test_train_next_steps import CHANGE, RELEASE, RIGHTS
from tests.unit.web.test_train_next_steps import bank as bank
from tests.workflow.company import Company, live
from tests.workflow.histories.test_branches import HOTFIX, SOURCE
from tests.workflow.histories.test_undoing import emergency

PROMOTION, PIPELINE = f"/promotions/payments/{CHANGE}", "/pipelines/payments/payments"


async def seen_by(bank: Company, name: str, *paths: str, rights: Collection[str] = ()) -> list[str]:
    async with pages(bank, bank.folder) as (browser, api):
        api.people["jo-token"] = FakeUser(name, rights=READ | {*RIGHTS.get(name, ()), *rights})
        return [await text(browser, path) for path in paths]


def main_buttons(markup: str) -> list[str]:
    return re.findall(r'class="(?:button )?primary"[^>]*>([^<]+)', markup)


async def signed_off(bank: Company) -> None:
    await bank.run("bea", f"sign-off {RELEASE}-uat --role business")


async def test_approving_comes_before_confirming_the_condition_of_another(bank: Company) -> None:
    await signed_off(bank)
    await bank.run("carl", f"approve {CHANGE} --role cab --condition 'After the backup'")
    (page,) = await seen_by(bank, "cora", f"/changes/payments/{CHANGE}")
    assert main_buttons(page) == ["Approve"]
    assert "can start at once" not in page
    await bank.run("cora", f"approve {CHANGE} --role cab")
    (page,) = await seen_by(bank, "cora", f"/changes/payments/{CHANGE}")
    assert main_buttons(page) == ["Confirm that it is met"]


async def test_after_a_deferral_all_pages_wait_for_the_requester(bank: Company) -> None:
    await signed_off(bank)
    await bank.run("carl", f"cab defer {CHANGE} --role cab --reason 'Where is the capacity plan?'")
    board, *others = await seen_by(bank, "jo", "/", PROMOTION, PIPELINE, f"/changes/payments/{CHANGE}")
    assert "Waits for its requester" in board
    assert "Waits for its requester" in others[0]
    for page in others:
        assert main_buttons(page) == ["Answer the deferral"]
        assert f'<a href="/answer/payments/{CHANGE}">answer' in page


async def test_lifting_a_freeze_is_a_step_only_for_those_who_may(bank: Company) -> None:
    await signed_off(bank)
    bank.decide("ChangeRequest", "payments", CHANGE, "carl", "cora")
    endless = {"reason": "Incident", "timeZone": "UTC", "start": "2027-02-18T00:00:00"}
    bank.cluster.put(obj("FreezeWindow", "payments", "incident", endless, {}))
    await bank.approve_rules()
    for page in await seen_by(bank, "jo", "/trains", PROMOTION, PIPELINE):
        assert (main_buttons(page), "Your step" in page) == ([], False)
    for page in await seen_by(bank, "cora", "/trains", PROMOTION, PIPELINE):
        assert main_buttons(page) == ["Lift the freeze"]

    await bank.run("cora", "freeze lift incident --reason Over")
    for page in await seen_by(bank, "cora", "/", "/calendar"):
        assert "Lifting waits for approval" in page
        assert "/lift/" not in page


async def test_a_tester_is_told_that_an_emergency_is_live(tmp_path) -> None:
    bank = await live(tmp_path)
    await emergency(bank, fix := await bank.build("payments", "1.0.1"))
    (markup,) = await seen_by(bank, "quinn", f"/sign-off/payments/{fix}-system-test")
    page = words(markup)
    assert "This version is already live. It runs in production, as an emergency fix for incident INC-" in page
    assert "Your answer is still owed" in page
    assert "Once it is accepted" not in page


async def test_a_tester_is_told_what_the_steps_and_the_forecast_say_of_the_next_environment(tmp_path) -> None:
    bank = await live(tmp_path)
    path = f"/sign-off/payments/{await bank.build('payments', '1.1.0')}-system-test"
    page = words(*await seen_by(bank, "quinn", path))
    assert "Once it is accepted, and the team has raised its change, it moves on to uat." in page
    assert "The earliest time for that is Tue 2027-02-16 09:00 CET." in page
    await bank.run("jo", "hold payments-1.1.0 --reason Doubts")
    assert "it waits for the delivery team to end the hold" in words(*await seen_by(bank, "quinn", path))


async def test_an_emergency_that_lacks_only_its_approval_says_so(tmp_path) -> None:
    bank = await live(tmp_path)
    fix = await bank.build("payments", "1.0.1")
    await bank.run("jo", f"emergency deploy {fix} --env production --incident INC-1 --security-impact none")
    for page in map(words, await seen_by(bank, "jo", "/", PIPELINE)):
        assert "Needs ECAB approval" in page
        assert "Not passed upstream" not in page
        assert "Train on" not in page


async def test_a_live_emergency_shows_what_it_owes_and_ends_the_unused_change(bank: Company) -> None:
    await emergency(bank, RELEASE)
    board, pipeline, change = await seen_by(bank, "jo", "/", PIPELINE, f"/changes/payments/{CHANGE}")
    assert "Follow-up due Feb 26" in words(board)
    assert f"Cancel change {CHANGE}" in words(board)
    assert "to production again" not in board
    assert main_buttons(pipeline) == main_buttons(change) == ["Cancel the change"]

    (promotion,) = await seen_by(bank, "cora", f"{PROMOTION}-2")
    assert "Its change still owes: SignOffs of uat, Cadence, Ratification, Review." in words(promotion)
    assert "Your step: ratify change inc" in words(promotion)
    assert main_buttons(promotion) == ["Open the change"]

    endless = {"reason": "Incident", "timeZone": "UTC", "start": "2027-02-18T00:00:00"}
    bank.cluster.put(obj("FreezeWindow", "payments", "incident", endless, {}))
    await bank.approve_rules()
    await bank.run("jo", f"promote {await bank.build('payments', '1.2.0')} --env production")
    await bank.run("cora", "freeze lift incident --reason Over")
    (board,) = await seen_by(bank, "carl", "/")
    assert re.search(r"Waits for you Approve [^·]*freeze.* Ratify ", words(board), re.IGNORECASE)


async def test_a_rollback_stays_in_words_while_its_successor_waits(bank: Company) -> None:
    await signed_off(bank)
    bank.decide("ChangeRequest", "payments", CHANGE, "carl", "cora")
    await bank.until("2027-02-23")
    trains, review = await seen_by(bank, "rita", "/trains", "/trains/review?day=2027.02")
    assert "needs a review, from Feb 26: an earlier one ends its cover for a rollback payments CAB" in words(trains)
    assert "no longer cover a rollback" in review
    await bank.run("jo", "rollback payments --env production --reason 'It is slow' --yes")
    await bank.run("jo", f"promote {await bank.build('payments', '1.2.0')} --env production")
    (board,) = await seen_by(bank, "jo", "/")
    visible = words(re.sub(r'<span class="unseen">.*?</span>', "", board))
    assert re.search(r"→ 1\.2\.0 [^→]* 1\.1\.0 Rolled back by jo", visible)


async def test_on_call_is_told_how_to_get_a_fix_and_sees_no_provisional_name(tmp_path) -> None:
    bank = await live(tmp_path)
    pipeline, guide = await seen_by(bank, "jo", PIPELINE, "/manual/roles/on-call.md")
    assert re.search('href="/manual/roles/on-call.md"[^>]*>How to build a fix', pipeline)
    assert "emergency deploy" in guide
    fix = await bank.build("payments", "1.0.1", source=SOURCE, **HOTFIX)
    pipeline, form = await seen_by(bank, "jo", PIPELINE, f"/emergency/payments/production/payments?deploy={fix}")
    assert ("Emergency fix" in pipeline, "How to build a fix" in pipeline) == (True, False)
    assert "Approval of the change by 1 ECAB" in words(form)
    assert "preview" not in words(form)


async def test_only_its_author_is_offered_to_take_back_a_rejection(bank: Company) -> None:
    await bank.run("bea", f"sign-off {RELEASE}-uat --role business --reject --comment 'The totals are wrong'")
    for name in ("bea", "jo"):
        (page,) = await seen_by(bank, name, f"/promotions/payments/{RELEASE}-uat")
        assert ("Take back your rejection" in page) == (name == "bea")
