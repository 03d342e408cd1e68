"""A developer who leaves the main path needs no terminal, and no form creates something in vain or twice."""

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page, expect

from lockflight.api.standardchange import StandardChange
from lockflight.policy.approvals.decisions import spec_digest
from tests.fakes.kube_api import KubeApi
from tests.unit.web.bank import ROOT, at, change, digest, obj, promotion, release
from tests.unit.web.test_browser import RULES, Open, background, chromium, opened, said
from tests.unit.web.test_forms import PROMOTE, ROLLBACK, bank_for_forms

__all__ = ["background", "chromium", "opened", "said"]

CHANGE = "/changes/payments/chg-1042"
DECISION = {"role": "cab", "generation": 2, "planDigest": digest("plans chg-1042")}


@pytest.fixture
def api() -> KubeApi:
    return bank_for_forms()


def refuse(page: Page, name: str, said: list[str]) -> None:
    """Press a button whose form comes back. The browser logs the status of that page."""
    click(page, name)
    page.get_by_text("Nothing was sent").wait_for()
    said[:] = [text for text in said if "status of 4" not in text]


def check(page: Page, *texts: str) -> None:
    """The page says all that, axe finds nothing, and it fits on a phone."""
    for text in texts:
        expect(page.locator("main")).to_contain_text(text)
    found = Axe().run(page, options={"runOnly": RULES["light"], "resultTypes": ["violations"]}).response
    assert [(rule["id"], rule["nodes"][0]["html"]) for rule in found["violations"]] == []
    page.set_viewport_size({"width": 390, "height": 844})
    assert not page.evaluate("document.documentElement.scrollWidth > innerWidth")
    page.set_viewport_size({"width": 1440, "height": 900})


def click(page: Page, name: str, role: str = "button") -> None:
    with page.expect_navigation():
        page.get_by_role(role, name=name, exact=True).click()


def use(promotion_name: str, days: float) -> dict:
    uid = f"uid-payments-{promotion_name}"
    return {
        "environment": "production",
        "planDigest": digest("p"),
        "at": at(days),
        "promotionUID": uid,
        "finished": True,
    }


def test_after_a_rollback_the_form_raises_a_new_change_with_its_rollback_plan(
    api: KubeApi, opened: Open, said: list[str]
) -> None:
    def ran(version: str, days: float) -> dict:
        execution = {"startedAt": at(days), "holder": "pod", "fencing": 1}
        times = dict.fromkeys(("deployedAt", "verifiedAt", "finishedAt"), at(days + 0.001))
        return promotion("payments", "payments", version, "production", "Succeeded", execution=execution, **times)

    back = ran("2.3.1", -0.1)
    back["metadata"] |= {"name": "back", "uid": "uid-back", "annotations": {"lockflight.dev/creator": "jo"}}
    back["spec"] |= {"action": "Rollback", "reason": "Refunds fail"}
    status = {"phase": "Review", "usedBy": [use("payments-2.5.0-production", -0.2)]}
    freeze = {"reason": "Payday", "timeZone": "UTC", "start": "2026-12-01T00:00:00"}
    api.put(ran("2.5.0", -0.2))
    api.put(back)
    running = api.get("Environment", "payments", "production")["status"]["targets"][0]
    running |= {"promotion": "back", "promotionUID": "uid-back", "deployedAt": back["status"]["deployedAt"]}
    api.put(change("payments", "payments-2.5.0-production", "payments-2.5.0", "Used", status=status))
    api.put(obj("FreezeWindow", "payments", "payday", freeze, {}))

    page = opened("jo", PROMOTE)
    check(page, "Rolled back by jo on 2026-12-01 at 12:0", "Refunds fail")
    check(page, "cannot be used, so this needs a new one", "Frozen")
    page.get_by_label("What could go wrong").fill("The refunds are mended")
    page.get_by_label("Impact on security").fill("none")
    page.get_by_label("Expected downtime").fill("15m")
    page.get_by_label("From a backup").check()
    refuse(page, "Raise the change and promote", said)
    check(page, "describe at least one step")
    page.get_by_label("Steps to undo it").fill("Stop the queue\nRestore")
    click(page, "Raise the change and promote")
    name = "payments-2.5.0-production-2"
    spec = api.get("ChangeRequest", "payments", name)["spec"]
    assert spec["rollbackPlan"] == {"strategy": "Restore", "steps": ["Stop the queue", "Restore"]}
    assert spec["impact"]["downtime"] == "15m"
    assert api.get("Promotion", "payments", name)["spec"]["changeRequestRef"] == {"name": name}


def test_only_patterns_that_fit_are_offered_and_need_no_approval(api: KubeApi, opened: Open) -> None:
    def pattern(name: str, bump: str, *approvers: str) -> None:
        covers = {"applications": ["payments"], "environments": ["production"], "kinds": ["Pod"], "versionBump": bump}
        spec = {"title": name, "pattern": covers, "securityImpact": "none", "validUntil": "2099-01-01"}
        found = obj("StandardChange", ROOT, name, spec, {})
        approval = DECISION | {"generation": 1, "planDigest": spec_digest(StandardChange.model_validate(found))}
        found["status"]["approvals"] = [approval | {"decision": "Approved", "by": who} for who in approvers]
        api.put(found)

    pattern("minor", "Minor", "alice", "bob")
    pattern("patch", "Patch", "alice", "bob")
    pattern("unapproved", "Minor")
    production = api.get("Environment", "payments", "production")
    production["spec"]["changeControl"]["standard"] = {"catalog": [{"role": "cab", "count": 2}]}
    api.delete("Promotion", "payments", "payments-2.4.1-production")
    api.put(release("payments", "cards", "1.0.0"))

    page = opened("jo", f"{PROMOTE}?standard=patch")
    check(page, "This has to be a normal change", "2.3.1 → 2.5.0 (Minor)", "Approval of the change by 2 CAB")
    assert page.get_by_role("link", name="Standard:").all_inner_texts() == ["Standard: minor"]
    click(page, "Standard: minor", "link")
    check(page, "It needs no approval")
    expect(page.locator("#preview")).not_to_contain_text("2 CAB")
    click(page, "Raise the change and promote")
    assert api.get("ChangeRequest", "payments", "payments-2.5.0-production")["spec"]["type"] == "Standard"


def test_the_author_answers_edits_and_cancels(api: KubeApi, opened: Open, said: list[str]) -> None:
    api.get("ChangeRequest", "payments", "chg-1042")["status"]["approvals"] = [
        DECISION | {"decision": "Approved", "by": "alice"},
        DECISION | {"decision": "Withdrawn", "deferred": True, "by": "bob", "comment": "Who tells the branches?"},
    ]
    page = opened("jo", CHANGE)
    click(page, "Answer the deferral", "link")
    check(page, "bob asks: Who tells the branches?", "No approval is lost")
    page.get_by_label("Your answer").fill("<b>Support</b> does")
    click(page, "Send the answer")
    check(page, "Answered by jo: <b>Support</b> does")
    expect(opened("bob", "/cab").locator("main")).to_contain_text("answered by jo: <b>Support</b> does")

    before = api.get("ChangeRequest", "payments", "chg-1042")["spec"]
    click(page, "Edit", "link")
    check(page, "Saving voids the approval of alice (cab).")
    refuse(page, "Save the change", said)
    expect(page.get_by_role("alert")).to_contain_text("you have changed nothing")
    page.get_by_label("Expected downtime").fill("5m")
    page.get_by_label("Steps to undo it").fill("Tell support")
    click(page, "Save the change")
    assert api.get("ChangeRequest", "payments", "chg-1042")["spec"] == before | {
        "impact": {"security": "none", "downtime": "5m"},
        "rollbackPlan": {"strategy": "HelmRollback", "steps": ["Tell support"]},
    }

    click(page, "Cancel the change", "link")
    check(page, "Promotion payments-2.4.1-production ends as Rejected")
    page.get_by_label("Why is it canceled?").fill("Next quarter")
    click(page, "Cancel the change")
    assert api.get("ChangeRequest", "payments", "chg-1042")["spec"]["cancel"] == {"reason": "Next quarter"}
    expect(page.get_by_role("link", name="Edit", exact=True)).to_have_count(0)


def test_a_rollback_under_the_change_of_its_deployment_has_a_reason(api: KubeApi, opened: Open) -> None:
    status = {"phase": "Review", "usedBy": [use("payments-2.3.1-production", -0.5)]}
    api.put(change("payments", "chg-1031", "payments-2.3.1", "Done", status=status))
    page = opened("jo", ROLLBACK)
    check(page, "It runs under change chg-1031")
    page.get_by_label("Why is it rolled back?").fill("Refunds fail")
    click(page, "Roll back to 2.2.0")
    assert api.get("Promotion", "payments", "payments-2.2.0-production-rollback")["spec"]["reason"] == "Refunds fail"
    expect(page.locator("main")).to_contain_text("Refunds fail")


def test_back_declares_no_second_freeze_and_lifting_names_the_others(
    api: KubeApi, opened: Open, said: list[str]
) -> None:
    def declare(reason: str) -> None:
        page.get_by_label("Reason").fill(reason)
        click(page, "Declare the freeze")

    def freezes() -> list[str]:
        return [name for kind, stack, name in api.objects if (kind, stack) == ("FreezeWindow", "payments")]

    page = opened("jo", "/freeze?stack=payments")
    form = page.url
    declare("Payday")
    page.go_back()
    page.reload()
    page.get_by_label("Reason").fill("Payday")
    refuse(page, "Declare the freeze", said)
    check(page, "This freeze exists already")
    page.goto(form)
    page.get_by_label("Only these applications").fill("paymnets")
    page.get_by_label("Reason").fill("An incident")
    refuse(page, "Declare the freeze", said)
    check(page, "no application paymnets (did you mean payments?)")
    assert len(freezes()) == 1
    page.get_by_label("Only these applications").fill("payments")
    click(page, "Update the preview")
    declare("An incident")
    first, second = freezes()
    page.goto(form.replace("/freeze?stack=payments", f"/lift/payments/{first}"))
    check(page, f"Freeze payments/{second} still covers the same")


def test_an_emergency_says_what_is_wrong_and_links_to_lifting_its_freeze(api: KubeApi, opened: Open) -> None:
    freeze = {"namespace": "ledger", "name": "audit", "reason": "Auditors are in the house"}
    held = {"environment": "production", "gate": "Freeze", "reason": "FreezeActive", "message": "", "freezes": [freeze]}
    incident = {"id": "INC-77", "severity": "Sev1", "openedAt": at(-0.01)}
    api.put(change("ledger", "inc-77", "ledger-1.8.3", "INC-77: bring 1.8.3", type="Emergency", incident=incident,
                   reason="Statements are empty", status={"obstacles": [held]}))  # fmt: skip
    page = opened("jo", "/changes/ledger/inc-77", viewport={"width": 390, "height": 844})
    expect(page.get_by_text("Statements are empty").first).to_be_in_viewport()
    check(page, "The approval alone does not start this emergency")
    click(page, "Lift the freeze “Auditors are in the house”", "link")
    expect(page.get_by_label("Why is it lifted?")).to_be_visible()
