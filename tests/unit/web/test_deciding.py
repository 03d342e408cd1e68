"""What the board and business users decide on the pages, and what keeps them from doing so by mistake."""

import asyncio
import re
from typing import Any

import pytest

from lockflight.api.changerequest import ChangeRequest
from lockflight.insight.approvals.brief import MAX_LINES, what_changes
from lockflight.policy.changes.review import NOT_ASSESSED
from tests.fakes.kube_api import KubeApi
from tests.unit.web.bank import at, change, digest
from tests.unit.web.conftest import BASE, FORM, Browser, Open
from tests.unit.web.meeting import DRIFT, RECORD, add_meeting, drift
from tests.unit.web.test_pages import CHANGE, SIGN_OFF, decide, text

PLAN, UAT_PLAN = digest("plans chg-1042"), digest("plan payments-2.4.1-uat")


@pytest.fixture(autouse=True)
def _meeting(api: KubeApi) -> None:
    add_meeting(api)


def entries(api: KubeApi, name: str = "chg-1042", field: str = "approvals", stack: str = "payments") -> Any:
    return api.get("ChangeRequest", stack, name)["status"][field]


async def post(browser: Browser, path: str, status: int = 200, **form: str) -> str:
    answer = await browser.post(BASE + path, data={"role": "cab", "generation": "2", **form}, headers=FORM)
    assert answer.status == status, await answer.text()
    return await answer.text()


async def sections(browser: Browser, query: str = "") -> dict[str, str]:
    page = await (await browser.get(f"{BASE}/cab{query}")).text()
    return dict(re.findall(r'<section id="([a-z-]+)">(.*?)</section>', page, re.DOTALL))


async def test_a_release_that_has_not_passed_uat_is_not_preselected(opened: Open) -> None:
    agenda = await sections(await opened("alice"))
    assert "chg-1043" not in agenda["together"]
    assert "Has not passed uat" in agenda["not-ready"]
    assert "inc-77" in agenda["ratify"]
    assert RECORD in agenda["drift"]
    assert "chg-1031" in agenda["review"]


async def test_the_agenda_shows_what_the_member_has_decided(opened: Open) -> None:
    alice = await opened("alice")
    await decide(alice, "/changes/ledger/chg-1051", "cab", "Approved", digest("plans chg-1051"), 2)
    agenda = await sections(alice)
    assert [name for name, part in agenda.items() if "chg-1051" in part] == ["decided"]
    assert "chg-1051" in (await sections(await opened("bob")))["together"]


async def test_a_deferred_change_is_discussed_by_the_others_and_at_the_next_meeting(api: KubeApi, opened: Open) -> None:
    alice, path, plan = await opened("alice"), "/changes/ledger/chg-1051", digest("plans chg-1051")
    assert "You deferred it" in await decide(alice, path, "cab", "Deferred", plan, 2, comment="after the load test")
    (entry,) = entries(api, "chg-1051", stack="ledger")
    assert (entry["by"], entry["decision"], entry["deferred"]) == ("alice", "Withdrawn", True)
    assert "chg-1051" in (await sections(alice))["decided"]
    assert "chg-1051" in (await sections(alice, "?day=2026-12-02"))["discuss"]
    assert "deferred by alice: after the load test" in (await sections(await opened("bob")))["discuss"]
    assert "You approved it" in await decide(alice, path, "cab", "Approved", plan, 2)


async def test_an_approval_can_have_a_condition(api: KubeApi, opened: Open) -> None:
    await decide(await opened("alice"), CHANGE, "cab", "Approved", PLAN, 2, condition="after the backup", comment="ok")
    assert entries(api)[0]["comment"] == "Condition: after the backup; Comment: ok"


async def test_only_those_with_its_role_are_offered_to_confirm_a_condition(api: KubeApi, opened: Open) -> None:
    stored = api.get("ChangeRequest", "payments", "chg-1042")
    stored["status"]["unmetConditions"] = [{"index": 0, "role": "cab", "by": "bob", "text": "after the backup"}]
    page = await (await (await opened("jo")).get(BASE + CHANGE)).text()
    assert "after the backup" in page
    assert 'name="confirms"' not in page
    alice = await opened("alice")
    assert '<input type="hidden" name="confirms" value="0">' in await (await alice.get(BASE + CHANGE)).text()
    await post(alice, CHANGE, decision="Approved", digest=PLAN, confirms="0")
    assert [entries(api)[-1][key] for key in ("by", "decision", "confirms")] == ["alice", "Approved", [0]]


async def test_only_the_board_is_offered_to_accept_the_loss_of_a_fix(api: KubeApi, opened: Open) -> None:
    loss = {"environment": "production", "fix": "switch-off", "route": "Emergency", "message": "it would undo a switch"}
    api.get("ChangeRequest", "payments", "chg-1042")["status"]["undoes"] = [{**loss, "roles": ["cab"]}]
    page = await (await (await opened("jo")).get(BASE + CHANGE)).text()
    assert "it would undo a switch" in page
    assert 'name="acceptsLossOf"' not in page
    alice = await opened("alice")
    assert 'name="acceptsLossOf" value="switch-off"' in await (await alice.get(BASE + CHANGE)).text()
    await post(alice, CHANGE, decision="Approved", digest=PLAN, acceptsLossOf="switch-off")
    assert [entries(api)[-1][key] for key in ("by", "acceptsLossOf")] == ["alice", ["switch-off"]]


@pytest.mark.parametrize(
    ("form", "field"),
    [
        ({"decision": "Rejected", "comment": " "}, "comment"),
        ({"decision": "Deferred"}, "comment"),
        ({"decision": "Rejected", "comment": "REASON"}, "comment"),
        ({"decision": "Deferred", "comment": "later", "condition": "<b>backup</b>"}, "condition"),
        ({"decision": "Approved", "comment": "x" * 1020, "condition": "<b>backup</b>"}, "comment"),
    ],
)
async def test_an_invalid_decision_names_the_field_and_keeps_what_was_typed(
    api: KubeApi, opened: Open, form: dict[str, str], field: str
) -> None:
    page = await post(await opened("alice"), CHANGE, 422, digest=PLAN, **form)
    assert re.findall(r'<textarea name="(\w+)"[^>]*aria-invalid', page) == [field]
    assert ("&lt;b&gt;backup&lt;/b&gt;</textarea>" in page) == ("condition" in form)
    assert entries(api) == []


@pytest.mark.parametrize("decision", ["Rejected", "Deferred", "Withdrawn"])
async def test_a_no_that_is_refused_comes_back_without_a_command_that_says_yes(opened: Open, decision: str) -> None:
    alice, outdated = await opened("alice"), digest("an earlier plan")
    assert "payments approve chg-1042" in await post(alice, CHANGE, 409, decision="Approved", digest=outdated)
    in_another_role = await post(alice, CHANGE, 409, role="ecab", decision=decision, digest=outdated, comment="No")
    assert "lockflight -n" not in in_another_role


async def test_a_placeholder_is_no_review(api: KubeApi, opened: Open) -> None:
    alice = await opened("alice")
    page = await post(alice, "/changes/ledger/inc-77/review", 422, outcome="WithIssues", summary="SUMMARY")
    assert "SUMMARY is only a placeholder" in page
    assert "TEXT is only a placeholder" in await post(alice, "/trains/review", 422, summary="TEXT")
    assert entries(api, "inc-77", "review", "ledger") == []


async def test_rejecting_many_needs_a_reason_and_says_that_it_is_final(api: KubeApi, opened: Open) -> None:
    ticked = f"ledger/chg-1051/2/{digest('plans chg-1051')}"
    page = await post(await opened("alice"), "/cab", 422, decision="Rejected", send="yes", change=ticked)
    assert "A rejection is final" in page
    assert "A rejection needs a reason" in page
    assert api.authorizations == []


async def test_a_change_is_shown_as_rejected_before_the_operator_has_seen_that(opened: Open) -> None:
    page = await post(await opened("alice"), CHANGE, decision="Rejected", digest=PLAN, comment="no load test")
    badge = re.search(r'<span class="status .*?</span>(.*?)</span>', page, re.DOTALL)
    assert (badge[1].strip(), "Needs " in page[: page.index("</h1>") + 600]) == ("Rejected", False)


async def test_a_form_that_is_sent_twice_adds_one_entry(api: KubeApi, opened: Open) -> None:
    alice = await opened("alice")
    await asyncio.gather(*(post(alice, CHANGE, decision="Approved", digest=PLAN) for _ in range(2)))
    for _ in range(2):
        await post(alice, "/changes/payments/chg-1031/review", outcome="Successful", summary="fine")
    assert (len(entries(api)), len(entries(api, "chg-1031", "review"))) == (1, 1)


async def test_an_approval_that_does_not_count_can_be_given_again(api: KubeApi, opened: Open) -> None:
    alice = await opened("alice")
    await post(alice, CHANGE, decision="Approved", digest=PLAN)
    uncounted = [{"index": 0, "role": "cab", "reason": "Expired", "message": "alice approved too long ago"}]
    api.get("ChangeRequest", "payments", "chg-1042")["status"]["uncountedApprovals"] = uncounted
    await post(alice, CHANGE, decision="Approved", digest=PLAN)
    assert len(entries(api)) == 2


async def test_not_yet_is_no_rejection(api: KubeApi, opened: Open) -> None:
    carol = await opened("carol")
    assert "Say what has to happen first" in await decide(carol, SIGN_OFF, "business", "Deferred", UAT_PLAN, 1)
    assert "A rejection needs a reason" in await decide(carol, SIGN_OFF, "business", "Rejected", UAT_PLAN, 1)
    page = await decide(carol, SIGN_OFF, "business", "Deferred", UAT_PLAN, 1, comment="the limit is missing")
    assert 'value="Approved">Yes' in page
    promotion = await text(await opened("jo"), "/promotions/payments/payments-2.4.1-uat")
    assert "Not yet, says carol (business) the limit is missing" in promotion
    await decide(carol, SIGN_OFF, "business", "Approved", UAT_PLAN, 1)
    sign_offs = api.get("Promotion", "payments", "payments-2.4.1-uat")["status"]["signOffs"]
    assert [entry["decision"] for entry in sign_offs] == ["Withdrawn", "Approved"]


async def test_an_emergency_is_ratified_and_reviewed_on_its_page(api: KubeApi, opened: Open) -> None:
    alice, path = await opened("alice"), "/changes/ledger/inc-77"
    assert 'value="Approved">Ratify' in await (await alice.get(BASE + path)).text()
    await post(alice, path, decision="Approved", digest=digest("plans inc-77"))
    page = await post(alice, f"{path}/review", 422, outcome="WithIssues", summary="", accepts="Evidence")
    assert 'value="Evidence" checked> Test results that are missing' in page
    await post(alice, f"{path}/review", outcome="WithIssues", summary="tested later", accepts="Evidence")
    (review,) = entries(api, "inc-77", "review", "ledger")
    assert (review["by"], review["outcome"], review["accepts"]) == ("alice", "WithIssues", ["Evidence"])


async def test_the_review_has_to_state_what_an_emergency_has_left_to_it(api: KubeApi, opened: Open) -> None:
    emergency = api.get("ChangeRequest", "ledger", "inc-77")
    emergency["spec"]["impact"] = {"security": NOT_ASSESSED}
    alice, path = await opened("alice"), "/changes/ledger/inc-77"
    page = await post(alice, f"{path}/review", 409, outcome="WithIssues", summary="Fixed the outage")
    assert ('<textarea name="security"' in page, "left its impact on security to the review" in page) == (True, True)
    page = await post(
        alice, f"{path}/review", outcome="WithIssues", summary="Fixed the outage", security="No new rights"
    )
    assert [each["securityImpact"] for each in entries(api, "inc-77", "review", "ledger")] == ["No new rights"]
    assert "No new rights (stated afterward, in the review by alice)" in page


@pytest.mark.parametrize(("who", "why"), [("jo", "you are the creator"), ("carol", "you do not have the role cab")])
async def test_only_those_who_may_review_get_the_form(opened: Open, who: str, why: str) -> None:
    page = await text(await opened(who), "/changes/payments/chg-1031")
    assert f"You cannot review it: {why}" in page
    assert "Backed out" not in page


@pytest.mark.parametrize(("choice", "reverts"), [("accept", None), ("revert", DRIFT)])
async def test_the_board_accepts_or_reverts_drift(api: KubeApi, opened: Open, choice: str, reverts: str | None) -> None:
    await post(await opened("alice"), f"/changes/payments/{RECORD}/review", drift=choice, digest=DRIFT, summary="seen")
    (review,) = entries(api, RECORD, "review")
    assert (review["by"], review.get("revertDrift")) == ("alice", reverts)


async def test_drift_that_has_changed_since_it_was_shown_is_not_decided(api: KubeApi, opened: Open) -> None:
    api.get("Environment", "payments", "production")["status"]["drift"] = drift(digest("six replicas"))
    path = f"/changes/payments/{RECORD}/review"
    page = await post(await opened("alice"), path, 409, drift="accept", digest=DRIFT, summary="typed text")
    assert "typed text</textarea>" in page
    await post(await opened("petra"), f"{CHANGE}/drift", 409, environment="production", digest=DRIFT)
    assert api.authorizations == []


async def test_whoever_may_edit_a_change_lets_it_accept_drift(api: KubeApi, opened: Open) -> None:
    assert "Accept the drift in this change" not in await text(await opened("alice"), CHANGE)
    page = await post(await opened("petra"), f"{CHANGE}/drift", environment="production", digest=DRIFT)
    assert "This change accepts that" in page
    accepted = api.get("ChangeRequest", "payments", "chg-1042")["spec"]["acceptDrift"]
    assert accepted == [{"environment": "production", "drift": DRIFT}]


async def test_the_agenda_has_no_digests_and_gives_the_reasons_for_the_risk(opened: Open) -> None:
    page = await text(await opened("alice"), "/cab")
    assert "Adds ConfigMap limits Deployment web: replicas 4 → 6, image High production: two objects change" in page
    assert "sha256" not in page


def test_a_long_list_of_changes_is_cut_but_never_loses_a_removal() -> None:
    manifest = change("payments", "chg-1", "payments-2.4.1", "Many", schedule={"start": at(1), "end": at(2)})
    changed = [{"object": f"Service s{n}", "how": "Changed", "field": "spec.type", "new": "NodePort"} for n in range(9)]
    manifest["status"]["plans"][0]["changes"] = [*changed, {"object": "Secret keys", "how": "Removed"}]
    lines = what_changes(ChangeRequest.model_validate(manifest))
    assert (lines[0], lines[1]) == ("Removes Secret keys", "Service s0: type none → NodePort")
    assert (len(lines), lines[-1]) == (MAX_LINES, "and more: see all fields")
