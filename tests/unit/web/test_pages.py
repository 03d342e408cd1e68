"""The content of each page. People decide on exactly what they saw, under their own name."""

import asyncio
import re
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest

from lockflight.ports.errors import RefusedError
from lockflight.web.local import Access, run
from tests.fakes.kube_api import FakeUser, KubeApi
from tests.unit.web.bank import ROOT, at, change, digest, obj, promotion, release
from tests.unit.web.conftest import BASE, FORM, Browser, Open, kubeconfig_for

CHANGE = "/changes/payments/chg-1042"
SIGN_OFF = "/sign-off/payments/payments-2.4.1-uat"
PAGES = (
    "/",
    "/pipelines/payments",
    "/pipelines/payments/payments",
    "/promotions/payments/payments-2.4.1-production",
    CHANGE,
    SIGN_OFF,
    "/releases/payments/payments-2.4.1",
    "/environments/payments/uat",
    "/cab",
    "/cab/minutes",
    "/calendar",
    "/trains?stack=payments",
    "/delivery?stack=payments",
    "/me",
)
AUDIT = ("/audit", "/audit/changes/payments/chg-1031", "/audit/rules/payments/production?on=2026-11-20")
"""The pages for a user who may read the audit trail."""


async def text(browser: Browser, path: str, status: int = 200) -> str:
    """The words of a page, without markup."""
    answer = await browser.get(BASE + path)
    page = await answer.text()
    assert answer.status == status, page
    return " ".join(re.sub(r"<[^>]+>", " ", page[page.index("<main") :]).split())


async def decide(browser: Browser, path: str, role: str, decision: str, plan: str, generation: int, **more: str) -> str:
    """Send the form of a page, and return the page that follows."""
    form = {"role": role, "decision": decision, "digest": plan, "generation": str(generation), **more}
    answer = await browser.post(BASE + path, data=form, headers=FORM)
    return await answer.text()


async def test_the_board_shows_running_and_waiting_releases_and_the_tasks_of_the_user(opened: Open) -> None:
    found = await text(await opened("alice"), "/")
    assert "Approve Refund limits for customers: payments-2.4.1 to production" in found
    assert "→ 2.4.1 Needs 2 CAB approvals" in found
    assert "→ 1.9.1 Failed" in found
    assert "Freeze in ledger: Auditors are in the house" in found


async def test_failures_come_first_and_no_limit_hides_them(api: KubeApi, opened: Open) -> None:
    for number in range(300):
        api.put(release("quiet", f"app{number:03}", "1.0.0"))
    api.put(obj("Environment", "quiet", "integration", {"tier": "Integration"}, {"targets": []}))
    found = await text(await opened("jo"), "/")
    assert found.index("ledger in integration") < found.index("app000")
    assert "Show 53 more applications, without open or failed promotions" in found


async def test_an_approval_is_recorded_under_the_persons_name_for_the_plan_that_was_shown(
    api: KubeApi, opened: Open
) -> None:
    browser, plan = await opened("alice"), digest("plans chg-1042")
    found = await decide(browser, CHANGE, "cab", "Approved", plan, 2, comment="Looks good")
    assert "cab: Approved by alice: Looks good" in found
    (entry,) = api.get("ChangeRequest", "payments", "chg-1042")["status"]["approvals"]
    assert (entry["by"], entry["role"], entry["planDigest"]) == ("alice", "cab", plan)
    assert api.authorizations == ["Bearer alice-token"]


async def test_a_plan_that_changed_while_somebody_read_it_is_not_approved(api: KubeApi, opened: Open) -> None:
    browser = await opened("alice")
    api.put(change("payments", "chg-1042", "payments-2.4.1", "Refund limits", status={"planDigest": digest("new")}))
    found = await decide(browser, CHANGE, "cab", "Approved", digest("plans chg-1042"), 2)
    assert "The plan has changed since you read it: look again" in found
    assert api.get("ChangeRequest", "payments", "chg-1042")["status"]["approvals"] == []


@pytest.mark.parametrize(
    ("who", "why"),
    [
        ("jo", "You cannot decide: you are the creator of the change."),
        ("carol", "You cannot decide: you do not have the role cab."),
        ("admin", "You cannot decide: you are an administrator, and wildcards grant no role."),
    ],
)
async def test_a_missing_button_is_replaced_by_the_reason(opened: Open, who: str, why: str) -> None:
    found = await text(await opened(who), CHANGE)
    assert why in found
    assert "Reject: final" not in found


async def test_a_business_user_signs_off_without_a_word_of_kubernetes(api: KubeApi, opened: Open) -> None:
    browser = await opened("carol")
    found = await text(browser, SIGN_OFF)
    assert "payments 2.4.1 is ready for you to try" in found
    assert "https://payments.uat.example" in found
    assert "Customers set their own refund limits" in found
    words = r"(?i)\b(kubernetes|kubectl|namespace|pod|helm|cluster|promotion|digest|gate|stack)s?\b"
    assert re.findall(words, found.partition("The same on the command line")[0]) == []
    plan = digest("plan payments-2.4.1-uat")
    assert "Yes, it does what I need" in await decide(browser, SIGN_OFF, "business", "Approved", plan, 1)
    (entry,) = api.get("Promotion", "payments", "payments-2.4.1-uat")["status"]["signOffs"]
    assert (entry["by"], entry["decision"]) == ("carol", "Approved")


async def test_approvers_see_what_failed_at_first_and_why_it_was_replaced(api: KubeApi, opened: Open) -> None:
    release = api.get("Release", "payments", "payments-2.4.1")
    by_ci = {"by": "ci", "releaseDigest": release["status"]["digest"]}
    release["status"]["evidence"] = [
        {"type": "load-test", "result": "Failed", **by_ci},
        {"type": "load-test", "result": "Passed", "reason": "the database was down", **by_ci},
        {"type": "pen-test", "result": "Passed", **by_ci},
        {"type": "pen-test", "result": "Failed", **by_ci},
    ]
    api.put(release)
    found = await text(await opened("carol"), SIGN_OFF)
    assert "load test failed, said ci. ci reported later that it passed: the database was down" in found
    assert "pen test passed" not in found
    found = await text(await opened("alice"), "/changes/payments/chg-1042")
    assert "load-test first Failed, then Passed (by ci): the database was down" in found


async def test_the_board_can_decide_many_changes_together_even_if_one_is_refused(api: KubeApi, opened: Open) -> None:
    browser = await opened("alice")
    page = await (await browser.get(BASE + "/cab")).text()
    ticked = re.findall(r'name="change" value="([^"]+)"', page)
    assert [value.split("/")[1] for value in ticked] == [f"chg-{n}" for n in range(1051, 1057)]
    form = [("role", "cab"), ("decision", "Approved"), ("comment", "ok"), *(("change", value) for value in ticked)]
    look = await (await browser.post(BASE + "/cab", data=form, headers=FORM)).text()
    assert "Approve 6 changes?" in look
    assert api.authorizations == []
    api.put(change("ledger", "chg-1055", "ledger-1.8.3", "Ledger patch 5", status={"planDigest": digest("new")}))
    done = await (await browser.post(BASE + "/cab", data=[*form, ("send", "yes")], headers=FORM)).text()
    assert "5 approved, 1 not accepted" in done
    assert "The plan has changed since you read it: look again" in done
    given = [api.get("ChangeRequest", "ledger", f"chg-{n}")["status"]["approvals"] for n in range(1051, 1057)]
    assert [len(entries) for entries in given] == [1, 1, 1, 1, 0, 1]


async def test_a_login_that_ends_in_the_middle_of_many_approvals_says_which_were_sent(
    api: KubeApi, opened: Open
) -> None:
    browser = await opened("alice")
    for number in range(1057, 1081):
        api.put(change("ledger", f"chg-{number}", "ledger-1.8.3", "Ledger patch"))
    await asyncio.sleep(0)
    api.ends_after["alice-token"] = 12
    ticked = [f"ledger/chg-{n}/2/{digest(f'plans chg-{n}')}" for n in range(1051, 1081)]
    form = [("role", "cab"), ("decision", "Approved"), ("send", "yes"), *(("change", value) for value in ticked)]
    done = await (await browser.post(BASE + "/cab", data=form, headers=FORM)).text()
    assert "12 approved, 18 not accepted" in done
    assert done.count("not sent: ") == 18
    given = [api.get("ChangeRequest", "ledger", f"chg-{n}")["status"]["approvals"] for n in range(1051, 1081)]
    assert sum(map(len, given)) == 12


async def test_an_auditor_sees_who_approved_each_change_under_which_rules(opened: Open) -> None:
    browser = await opened("vera")
    assert "chg-1031 Approved by alice (cab) Started by Lockflight" in await text(browser, AUDIT[0])
    found = await text(browser, AUDIT[1])
    assert "Who approved chg-1031" in found
    assert "alice" in found
    assert "petra" in await text(browser, AUDIT[2])


async def test_a_release_train_says_what_is_at_risk_and_why(opened: Open) -> None:
    found = await text(await opened("jo"), "/trains?stack=payments")
    assert "Train 2026.12" in found
    assert "payments 2.4.1 At risk Its change cannot start before Dec 3" in found


async def test_delivery_figures_are_those_of_the_report(opened: Open) -> None:
    page = await text(await opened("jo"), "/delivery?stack=payments")
    assert "all 1 0 (0%) 0 (0%) 0" in page
    assert "production 30 days 1 " in page


async def test_a_decision_can_be_sent_again_from_another_tab(api: KubeApi, opened: Open) -> None:
    browser, plan = await opened("alice"), digest("plans chg-1042")
    for _ in ("one tab", "another tab"):
        assert "Approved by alice" in await decide(browser, CHANGE, "cab", "Approved", plan, 2)


async def test_a_planned_freeze_says_which_releases_it_would_hold(opened: Open) -> None:
    found = await text(await opened("jo"), "/calendar?from=2026-12-03&to=2026-12-04")
    assert "2 releases would be held, unless deployed before. Nothing was declared." in found
    assert "ledger-1.8.3 in ledger/production payments-2.4.1 in payments/production" in found


async def test_the_calendar_can_be_downloaded(opened: Open) -> None:
    answer = await (await opened("jo")).get(BASE + "/calendar.ics")
    assert answer.content_type == "text/calendar"
    assert "SUMMARY:CAB meeting weekly" in await answer.text()


async def test_a_change_reaches_an_open_page_at_once(api: KubeApi, opened: Open) -> None:
    browser = await opened("jo")
    async with browser.get(BASE + "/live?stack=payments") as stream:
        assert await stream.content.readline() == b": connected\n"
        api.put(promotion("payments", "payments", "2.5.0", "system-test", "Waiting"))
        lines = [await stream.content.readline() for _ in range(2)]
    assert lines[-1] == b"event: changed\n"
    assert "2.5.0" in await text(browser, "/promotions/payments/payments-2.5.0-system-test")


async def test_an_unchanged_page_is_not_sent_again(opened: Open) -> None:
    browser = await opened("jo")
    tag = (await browser.get(BASE + "/")).headers["ETag"]
    assert (await browser.get(BASE + "/", headers={"If-None-Match": tag})).status == 304


@pytest.mark.parametrize("path", PAGES)
async def test_markup_and_control_characters_in_what_others_wrote_are_only_text(
    api: KubeApi, opened: Open, path: str
) -> None:
    evil = "<script>alert(1)</script>\x1b[2K\u202e\"'{{7*7}}"
    hostile = change("payments", "chg-1042", "payments-2.4.1", evil, reason=evil, risk={"assessment": evil},
                     rollbackPlan={"strategy": "Manual", "steps": [evil]})  # fmt: skip
    entry = {"role": "cab", "decision": "Rejected", "comment": evil, "by": "bob", "generation": 1}
    hostile["status"] |= {"approvals": [entry], "observed": [{"index": 0, "at": at(0)}], "waitsFor": evil}
    api.put(hostile)
    api.put(release("payments", "payments", "2.4.1", ("PAY-1", evil)))
    api.put(promotion("payments", "payments", "2.4.1", "production", "Waiting", waitsFor=evil, change="chg-1042",
                      gates=[{"name": "Freeze", "outcome": "Waiting", "reason": "X", "message": evil}]))  # fmt: skip
    api.put(obj("FreezeWindow", ROOT, "evil", {"reason": evil, "timeZone": "UTC", "start": "2026-12-01T08:00:00"},
                {"phase": "Active", "active": {"start": at(-0.2)}}))  # fmt: skip
    page = await (await (await opened("alice")).get(BASE + path)).text()
    assert "<script>alert" not in page
    assert not re.search("[\x1b\u202e]", page)
    assert "49" not in re.findall(r"\{\{7\*7\}\}|alert\(1\)&lt;/script&gt;[^<]{0,20}49", page)


async def test_people_see_how_their_name_is_understood_and_what_they_may_decide(opened: Open) -> None:
    page = await text(await opened("vera"), "/me")
    assert "count as those of the person vera@bank.example" in page
    assert "approve as cab, sign-off as business" in page


async def test_people_can_get_mails_about_their_own_decisions(api: KubeApi, opened: Open) -> None:
    browser, name = await opened("vera"), "mails-vera-bank-example-1094462f"
    assert "You get no mails. Would you like one when payments waits for you as business or cab?" in await text(
        browser, "/me?stack=payments"
    )
    answer = await browser.post(
        BASE + "/me/mails", data={"stack": "payments", "when": "daily", "at": "07:45"}, headers=FORM
    )
    assert "Every day at 07:45 (Europe/Berlin), you get a mail if payments waits for you" in await answer.text()
    spec = api.get("Notifier", "payments", name)["spec"]
    assert spec == {
        "person": "vera@bank.example",
        "to": {"email": {"secretRef": {"name": "mail"}, "to": ["vera@bank.example"]}},
        "asks": ["business", "cab"],
        "digest": {"at": "07:45", "timeZone": "Europe/Berlin"},
    }
    await browser.post(BASE + "/me/mails", data={"stack": "payments", "when": "now"}, headers=FORM)
    assert "digest" not in api.get("Notifier", "payments", name)["spec"]
    await browser.post(BASE + "/me/mails", data={"stack": "payments", "when": "never"}, headers=FORM)
    assert ("Notifier", "payments", name) not in api.objects
    assert set(api.authorizations) == {"Bearer vera-token"}


async def test_nobody_chooses_the_mail_server_for_the_mails_of_others(api: KubeApi, opened: Open) -> None:
    def notifier(name: str, secret: str, **person: str) -> dict[str, object]:
        email = {"secretRef": {"name": secret}, "to": [person.get("person", "cab@bank.example")]}
        spec = {"to": {"email": email}, "asks": ["cab"], **person}
        metadata = {"name": name, "namespace": "payments"}
        return {"apiVersion": "lockflight.dev/v1alpha1", "kind": "Notifier", "metadata": metadata, "spec": spec}

    api.put(notifier("a", "server-of-mallory", person="mallory@bank.example"))
    api.put(notifier("b", "server-of-the-bank"))
    browser, name = await opened("vera"), "mails-vera-bank-example-1094462f"
    await browser.post(BASE + "/me/mails", data={"stack": "payments", "when": "now"}, headers=FORM)
    secret = api.get("Notifier", "payments", name)["spec"]["to"]["email"]["secretRef"]["name"]
    assert secret == "server-of-the-bank"


async def test_whoever_has_no_mail_address_reads_why_there_is_no_button(opened: Open) -> None:
    found = await text(await opened("alice"), "/me")
    assert "Your user name is not a mail address." in found
    assert "At once" not in found


async def test_the_own_page_opens_without_the_right_to_list_notifiers(api: KubeApi, opened: Open) -> None:
    api.people["alice-token"].rights -= {"list notifiers"}
    found = await text(await opened("alice"), "/me")
    assert "approve as cab" in found
    assert "You may not list notifiers in " in found


async def test_the_clock_is_nobody_who_has_to_act(opened: Open) -> None:
    assert "To act: CAB, requester." in await text(await opened("alice"), "/pipelines/payments/payments")


async def test_whoever_may_list_nothing_sees_no_stack(opened: Open) -> None:
    found = await text(await opened("stranger"), "/")
    assert "There is no stack that you may see" in found
    assert "payments" not in found


async def test_whoever_has_rights_in_one_stack_sees_that_one(api: KubeApi, opened: Open) -> None:
    api.people["alice-token"].only_in = ("payments",)
    found = await text(await opened("alice"), "/")
    assert "Approve Refund limits" in found
    assert "ledger" not in found


async def test_whoever_may_read_nothing_is_told_to_choose_a_stack(api: KubeApi, tmp_path: Path) -> None:
    api.people["elsewhere"] = FakeUser("eve", only_in=("elsewhere",))
    (tmp_path / "kubeconfig").write_text(kubeconfig_for(api.url, "elsewhere"))
    with pytest.raises(RefusedError, match="choose your stack: lockflight -n STACK ui"):
        await run(Access(kubeconfig=str(tmp_path / "kubeconfig")), namespaces=["default"], root=ROOT, port=0,
                  zone=ZoneInfo("UTC"), opened=pytest.fail)  # fmt: skip


COMPARISON = "https://github.com/bank/payments/compare/1a2b3c4...5d6e7f8"
COVERS = {
    "environment": "production",
    "since": ["2.3.0"],
    "versions": ["2.4.1", "2.4.0"],
    "workItems": [{"id": "PAY-240", "title": "<b>Skipped</b> work", "version": "2.4.0"}],
    "comparisons": [{"base": "1a2b3c4", "head": "5d6e7f8", "url": COMPARISON}],
}


async def test_pages_and_reports_show_the_releases_in_between(api: KubeApi, opened: Open) -> None:
    for kind, name, covers in (("ChangeRequest", "chg-1042", [COVERS]), ("Promotion", "payments-2.4.1-uat", COVERS)):
        stored = api.get(kind, "payments", name)
        api.put({**stored, "status": {**stored["status"], "covers": covers}})
    browser = await opened("alice")
    for path in (CHANGE, SIGN_OFF, "/cab", "/releases/payments/payments-2.4.1"):
        page = await (await browser.get(BASE + path)).text()
        assert "PAY-240" in page, path
        assert COMPARISON in page, path
        assert "<b>Skipped" not in page, path


async def test_the_page_of_an_emergency_names_what_else_holds_it(api: KubeApi, opened: Open) -> None:
    freeze = {"namespace": ROOT, "name": "year-end", "reason": "audit", "override": [{"role": "cto"}]}
    gate = {"environment": "production", "gate": "Freeze", "reason": "FreezeActive", "message": "", "freezes": [freeze]}
    drift = {"environment": "production", "gate": "Drift", "reason": "DriftDetected", "message": "replicas differ"}
    stored = api.get("ChangeRequest", "payments", "chg-1042")
    api.put({**stored, "status": {**stored["status"], "obstacles": [gate, drift]}})
    found = await text(await opened("alice"), CHANGE)
    assert f"company-wide freeze {ROOT}/year-end (audit) until it is lifted" in found
    assert "1 cto can override it" in found
    assert found.count("gate Drift: replicas differ") == 1


@pytest.mark.parametrize(
    ("decisions", "is_accepted"),
    [(["Approved"], True), (["Approved", "Withdrawn"], False), (["Approved", "Rejected"], False), ([], False)],
    ids=["signed off", "taken back", "rejected later", "nobody was asked"],
)
async def test_a_version_is_only_called_accepted_while_it_is(
    api: KubeApi, opened: Open, decisions: list[str], *, is_accepted: bool
) -> None:
    stored = api.get("Promotion", "payments", "payments-2.4.1-uat")
    by_carol = {"role": "business", "by": "carol", "generation": 1, "planDigest": digest("plan payments-2.4.1-uat")}
    sign_offs = [{**by_carol, "decision": each} for each in decisions]
    api.put({**stored, "status": {**stored["status"], "phase": "Succeeded", "signOffs": sign_offs}})
    assert ("This version was accepted." in await text(await opened("jo"), SIGN_OFF)) == is_accepted
