"""Approving rules, reviewing what was rolled back, and signing off, in a real browser."""

import pytest
from playwright.sync_api import Page, expect

from tests.fakes.kube_api import READ, FakeUser, KubeApi
from tests.unit.web.bank import PEOPLE, ROOT, at, bank, digest
from tests.unit.web.meeting import add_meeting
from tests.unit.web.rules import RULES, add_rules, path_of, rule
from tests.unit.web.test_browser import Open, background, check_pages, chromium, opened, said

__all__ = ["background", "chromium", "opened", "said"]


@pytest.fixture
def api() -> KubeApi:
    server = KubeApi(*bank(), people=PEOPLE)
    add_meeting(server)
    add_rules(server)
    return server


def check(page: Page, base: str, path: str) -> None:
    page.goto(f"{base}/")
    check_pages(page, (path,))


def approvals(api: KubeApi, kind: str) -> list[tuple[str, str, str | None]]:
    entries = api.get(kind, *RULES[kind][:2])["status"]["approvals"]
    return [(entry["by"], entry["decision"], entry.get("comment")) for entry in entries]


def test_the_board_approves_rules_of_every_kind(api: KubeApi, opened: Open) -> None:
    page = opened("alice", "/cab", java_script_enabled=False)
    expect(page.locator("#rules")).to_contain_text("1 approval from role cab. Before: A normal change needs")
    for kind, (namespace, name, _) in RULES.items():
        page.get_by_role("link", name=f"Read and decide: {kind} {namespace}/{name}").click()
        page.get_by_role("button", name="Approve").click()
        page.get_by_text("You approved this version").wait_for()
        assert approvals(api, kind) == [("alice", "Approved", None)]
        page.get_by_role("link", name="CAB", exact=True).click()
    page.get_by_role("link", name="Freeze easter").click()
    expect(page.get_by_role("table")).to_contain_text("<b>Easter</b>")
    page.get_by_role("button", name="Withdraw my approval").click()
    page.get_by_role("button", name="Approve").wait_for()
    assert [decision for _, decision, _ in approvals(api, "FreezeWindow")] == ["Approved", "Withdrawn"]


def test_a_rule_is_decided_only_in_the_version_that_was_shown(api: KubeApi, opened: Open, said: list[str]) -> None:
    page = opened("alice", "/")
    base = page.url.rstrip("/")
    for path in ("/cab", path_of("StandardChange"), path_of("Environment")):
        check(page, base, path)
    edited = rule("Environment", 3)
    api.put({**edited, "spec": {**edited["spec"], "retired": True}})
    page.get_by_role("button", name="Approve").click()
    expect(page.get_by_role("alert")).to_contain_text("The rule has changed since you read it")
    expect(page.get_by_role("row", name="Retirement")).to_contain_text("It is retired")
    assert approvals(api, "Environment") == []
    assert all("409" in message for message in said)
    said.clear()

    page.get_by_text("Reject…").click()
    page.get_by_label("Reason").fill("Two approvals stay")
    page.get_by_role("button", name="Reject: final").click()
    page.get_by_text("It has to be edited").wait_for()
    assert approvals(api, "Environment") == [("alice", "Rejected", "Two approvals stay")]
    expect(page.locator("main button")).to_have_count(0)

    page.goto(f"{base}/")
    check_pages(page, (path_of("Environment"),))


def test_a_developer_on_the_board_gets_no_button_to_approve_a_rule(api: KubeApi, opened: Open) -> None:
    api.people["dora-token"] = FakeUser("dora", rights=READ | {"approve approvalroles/cab", "create releases"})
    page = opened("dora", path_of("Environment"))
    page.get_by_text(f"You cannot approve it: you may create releases or promotions in {ROOT}").wait_for()
    expect(page.get_by_role("button", name="Approve")).to_have_count(0)


def test_the_review_of_a_release_that_was_rolled_back_does_not_offer_successful(api: KubeApi, opened: Open) -> None:
    deployment = api.get("Promotion", "payments", "payments-2.3.1-production")
    names = {"name": "back", "uid": "uid-back", "annotations": {"lockflight.dev/creator": "jo"}}
    started = {"startedAt": at(-0.02), "holder": "pod", "fencing": 1}
    api.put({
        **deployment,
        "metadata": {**deployment["metadata"], **names},
        "spec": {**deployment["spec"], "action": "Rollback", "releaseRef": {"name": "payments-2.3.0"}},
        "status": {**deployment["status"], "execution": started, "deployedAt": at(-0.01), "finishedAt": at(-0.01)},
    })  # fmt: skip
    earlier = api.get("Release", "payments", "payments-2.3.1")
    api.put({**earlier, "metadata": {**earlier["metadata"], "name": "payments-2.3.0", "uid": "uid-2.3.0"},
             "spec": {**earlier["spec"], "version": "2.3.0"}})  # fmt: skip
    target = api.get("Environment", "payments", "production")["status"]["targets"][0]
    target |= {"release": "payments-2.3.0", "version": "2.3.0", "promotion": "back", "promotionUID": "uid-back"}
    use = {"environment": "production", "planDigest": digest("x"), "at": at(-1), "finished": True}
    uses = [
        {**use, "promotionUID": deployment["metadata"]["uid"]},
        {**use, "promotionUID": "uid-back", "rollback": True},
    ]
    api.get("ChangeRequest", "payments", "chg-1031")["status"]["usedBy"] = uses

    page = opened("alice", "/")
    check(page, page.url.rstrip("/"), "/changes/payments/chg-1031")
    expect(page.locator("main")).to_contain_text("Rolled back by jo on 2026-12-01 at 14:")
    expect(page.locator("button[name=outcome]")).to_have_text(["Backed out", "With issues", "Failed"])
    page.get_by_label("Summary").fill("Refunds were refused")
    page.get_by_role("button", name="Backed out").click()
    page.get_by_text("cab: Reviewed by alice, with the outcome BackedOut").wait_for()
