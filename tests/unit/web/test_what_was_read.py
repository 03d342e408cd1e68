"""A form keeps what was typed. A yes is for the version that was read, a no for any, and no edit reverts another."""

import re
from copy import deepcopy
from typing import Any

import pytest

from tests.fakes.kube_api import KubeApi
from tests.unit.web.bank import digest
from tests.unit.web.conftest import BASE, FORM, Open
from tests.unit.web.rules import RULES, path_of, rule
from tests.unit.web.test_forms import api, send, show
from tests.unit.web.test_pages import CHANGE, SIGN_OFF, decide

__all__ = ["api"]

EDIT, PLAN = "/edit/payments/chg-1042", digest("plans chg-1042")


def stored(api: KubeApi) -> dict[str, Any]:
    return api.get("ChangeRequest", "payments", "chg-1042")


def edited(change: dict[str, Any], **spec: Any) -> dict[str, Any]:
    """After somebody's edit, which the operator has seen."""
    change = deepcopy(change)
    change["metadata"]["generation"] += 1
    change["status"]["observedGeneration"] = change["metadata"]["generation"]
    return {**change, "spec": {**change["spec"], **spec}}


async def test_a_yes_to_an_earlier_version_is_refused_and_keeps_its_texts(api: KubeApi, opened: Open) -> None:
    browser = await opened("alice")
    api.put(edited(stored(api), title="48 hours of downtime"))
    page = await decide(browser, CHANGE, "cab", "Approved", PLAN, 2, comment="Fine", condition="After the pen test")
    assert "has changed since you read it" in page
    assert ">Fine</textarea>" in page
    assert ">After the pen test</textarea>" in page
    assert "You had typed" not in page
    assert stored(api)["status"]["approvals"] == []


@pytest.mark.parametrize("choice", ["Rejected", "Deferred"])
async def test_a_no_to_an_earlier_version_counts(api: KubeApi, opened: Open, choice: str) -> None:
    browser = await opened("alice")
    api.put(edited(stored(api), title="Other"))
    stored(api)["status"]["planDigest"] = digest("new")
    for _ in range(2):
        await decide(browser, CHANGE, "cab", choice, PLAN, 2, comment="Not before the audit")
    (entry,) = stored(api)["status"]["approvals"]
    assert (entry["generation"], entry["planDigest"], entry["comment"]) == (3, digest("new"), "Not before the audit")


async def test_so_does_one_to_a_rule_and_to_a_test(api: KubeApi, opened: Open) -> None:
    api.put(rule("Environment", 3))
    browser = await opened("vera")
    await decide(browser, path_of("Environment"), "cab", "Rejected", digest("old"), 2, comment="No")
    await decide(browser, SIGN_OFF, "business", "Rejected", digest("old"), 1, comment="No")
    (of_rule,) = api.get("Environment", *RULES["Environment"][:2])["status"]["approvals"]
    (of_test,) = api.get("Promotion", "payments", "payments-2.4.1-uat")["status"]["signOffs"]
    assert (of_rule["decision"], of_rule["generation"], of_test["decision"]) == ("Rejected", 3, "Rejected")


@pytest.mark.parametrize("choice", ["Rejected", "Deferred"])
async def test_a_no_that_comes_before_the_plan_counts_once(api: KubeApi, opened: Open, choice: str) -> None:
    browser = await opened("alice")
    stored(api)["metadata"]["generation"] = 3
    assert 'id="reject"' in (await show(browser, CHANGE)).source
    for _ in range(2):
        page = await decide(browser, CHANGE, "cab", choice, PLAN, 2, comment="Not before the audit")
    (entry,) = stored(api)["status"]["approvals"]
    assert (entry["generation"], entry.get("planDigest")) == (3, None)
    assert "nothing was recorded" not in page.lower()


def in_force(shown: str) -> dict[str, Any]:
    return {"generation": 2, "planDigest": shown, "approvals": [0]}


@pytest.mark.parametrize("is_in_force", [True, False])
async def test_a_withdrawal_from_a_rule_counts_after_an_edit(api: KubeApi, opened: Open, is_in_force: bool) -> None:
    shown = digest("production 2")
    own = {"role": "cab", "decision": "Approved", "by": "vera@bank.example", "generation": 2, "planDigest": shown}
    api.put(rule("Environment", 3, approvals=[own], **({"inForce": in_force(shown)} if is_in_force else {})))
    await decide(await opened("vera"), path_of("Environment"), "cab", "Withdrawn", shown, 2)
    entry = api.get("Environment", *RULES["Environment"][:2])["status"]["approvals"][-1]
    assert (entry["decision"], entry["planDigest"]) == ("Withdrawn", shown if is_in_force else digest("production 3"))


async def test_rejecting_an_edit_leaves_the_rule_in_force_while_the_next_is_unseen(api: KubeApi, opened: Open) -> None:
    running = digest("running")
    api.put(rule("Environment", 4, observedGeneration=3, planDigest=running, inForce=in_force(running)))
    await decide(await opened("vera"), path_of("Environment"), "cab", "Rejected", digest("edit"), 2, comment="No")
    (entry,) = api.get("Environment", *RULES["Environment"][:2])["status"]["approvals"]
    assert (entry["generation"], entry.get("planDigest")) == (4, None)


async def test_a_yes_is_not_for_a_change_that_was_created_again(api: KubeApi, opened: Open) -> None:
    browser = await opened("alice")
    form = await show(browser, CHANGE)
    ticked = re.findall(r'name="change" value="([^"]+)"', (await show(browser, "/cab")).source)[0]
    for stack, name in (("payments", "chg-1042"), ("ledger", "chg-1051")):
        change = api.get("ChangeRequest", stack, name)
        api.delete("ChangeRequest", stack, name)
        api.put({**change, "metadata": {**change["metadata"], "uid": f"another-{name}"}})
    assert "was deleted and created again" in (await send(browser, form, decision="Approved")).text
    together = {"role": "cab", "decision": "Approved", "send": "yes", "change": ticked}
    assert (
        "was deleted and created again" in await (await browser.post(BASE + "/cab", data=together, headers=FORM)).text()
    )
    assert (
        stored(api)["status"]["approvals"]
        == api.get("ChangeRequest", "ledger", "chg-1051")["status"]["approvals"]
        == []
    )
    assert (await send(browser, await show(browser, CHANGE), decision="Approved")).status == 303


async def test_a_withdrawal_is_a_no_only_if_it_takes_back_a_yes(api: KubeApi, opened: Open) -> None:
    for who, choice in (("alice", "Approved"), ("bob", "Deferred")):
        await decide(await opened(who), CHANGE, "cab", choice, PLAN, 2, comment="Why")
    api.put(edited(stored(api), title="Other"))
    for who in ("alice", "bob"):
        await decide(await opened(who), CHANGE, "cab", "Withdrawn", PLAN, 2)
    assert [(each["by"], each["decision"]) for each in stored(api)["status"]["approvals"][2:]] == [
        ("alice", "Withdrawn")
    ]


async def test_a_text_whose_form_is_gone_comes_back_all_the_same(api: KubeApi, opened: Open) -> None:
    browser = await opened("alice")
    stored(api)["status"] |= {"phase": "Canceled", "missingApprovals": []}
    page = await decide(browser, CHANGE, "cab", "Approved", PLAN, 2, comment="A long thought")
    assert "<blockquote>A long thought</blockquote>" in page


async def test_sending_an_edit_again_keeps_what_somebody_else_has_edited(api: KubeApi, opened: Open) -> None:
    browser = await opened("jo")
    form = await show(browser, EDIT)
    api.put(edited(stored(api), impact={**stored(api)["spec"]["impact"], "security": "Opens the database"}))
    form = await send(browser, form, downtime="4h")
    assert form.status == 409
    assert "Impact on security: now says “Opens the database”. That stays" in form.text
    assert (await send(browser, form)).status == 303
    assert stored(api)["spec"]["impact"].items() >= {"security": "Opens the database", "downtime": "4h"}.items()


async def test_a_field_that_both_have_edited_shows_both_even_beside_an_error(api: KubeApi, opened: Open) -> None:
    browser = await opened("jo")
    form = await show(browser, EDIT)
    api.put(edited(stored(api), title="Theirs", reason="Their reason"))
    form = await send(browser, form, title="Mine", assessment="")
    assert "Title of the change: now says “Theirs”. If you send the form again, yours replaces that." in form.text
    assert stored(api)["spec"]["title"] == "Theirs"
    await send(browser, form, assessment="Tested")
    assert (stored(api)["spec"]["title"], stored(api)["spec"]["reason"]) == ("Mine", "Their reason")


async def test_a_new_line_break_is_saved_and_an_untouched_one_stays(api: KubeApi, opened: Open) -> None:
    plan = {"strategy": "Manual", "steps": ["Stop the job Restore the table"]}
    api.put(edited(stored(api), rollbackPlan=plan, impact={"security": "None\nthat we know of"}))
    browser = await opened("jo")
    await send(browser, await show(browser, EDIT), steps="Stop the job\r\nRestore the table")
    assert stored(api)["spec"]["rollbackPlan"]["steps"] == ["Stop the job", "Restore the table"]
    assert stored(api)["spec"]["impact"] == {"security": "None\nthat we know of"}


async def test_an_edit_that_comes_too_late_gives_back_only_what_was_typed(api: KubeApi, opened: Open) -> None:
    browser = await opened("jo")
    form = await show(browser, EDIT)
    stored(api)["status"]["phase"] = "Canceled"
    form = await send(browser, form, reason="A better reason")
    assert re.findall("<blockquote>(.*?)</blockquote>", form.source) == ["A better reason"]


async def test_the_review_of_the_agenda_leaves_out_what_was_edited_since_its_tick(api: KubeApi, opened: Open) -> None:
    ticked = re.findall(r'name="change" value="([^"]+)"', (await show(await opened("alice"), "/cab")).source)
    api.put(edited(api.get("ChangeRequest", "ledger", "chg-1051"), title="Other"))
    form = [("role", "cab"), ("decision", "Approved"), *(("change", value) for value in ticked)]
    look = await (await (await opened("alice")).post(BASE + "/cab", data=form, headers=FORM)).text()
    assert "Approve 5 changes?" in look
    assert "since you ticked it. It is left out" in look
    assert ticked[0] not in look
