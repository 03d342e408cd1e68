"""What the pages of a rule and of a sign-off say and offer."""

import json
from typing import Any

import pytest

from lockflight.api.environment import Environment
from lockflight.insight.rules.rule import changed_settings
from tests.fakes.kube_api import KubeApi
from tests.unit.web.bank import digest
from tests.unit.web.conftest import BASE, Open
from tests.unit.web.rules import path_of, rule
from tests.unit.web.test_pages import CHANGE, SIGN_OFF, decide, text


@pytest.mark.parametrize(
    ("old", "new", "said"),
    [
        ({}, {"autoPromote": False}, ["Start: Somebody has to ask for the promotion."]),
        (
            {"promotesFrom": ["uat"]},
            {"promotesFrom": []},
            ["Order: A release need not pass another one first. Before: A release must have passed uat."],
        ),
        ({"entry": {"branches": ["main"]}}, {}, ["Source, removed: It must name the branch main."]),
        ({}, {"drift": {}}, ["Drift: set, with its defaults"]),
        ({"values": {"maxConn": 1}}, {"values": {"maxConn": True}}, ["Values, maxConn: true instead of 1"]),
        ({"values": {"on": "true"}}, {"values": {"on": True}}, ['Values, on: true instead of "true"']),
        (
            {"exit": {"signOffs": [{"role": "qa", "count": 1}, {"role": "business", "count": 1}]}},
            {"exit": {"signOffs": [{"role": "qa", "count": 1}]}},
            ["Sign-offs, removed: To move on, the release needs 1 sign-off from role business."],
        ),
    ],
)
def test_a_difference_is_said_in_words(old: dict[str, Any], new: dict[str, Any], said: list[str]) -> None:
    manifest = rule("Environment", approvedSpec=json.dumps({"tier": "UAT", **old}))
    edited = Environment.model_validate({**manifest, "spec": {"tier": "UAT", **new}})
    assert list(map(str, changed_settings(edited))) == said


def test_the_entries_of_a_list_that_stay_are_shown_in_both_versions() -> None:
    qa, business = ({"role": role, "count": 1} for role in ("qa", "business"))
    manifest = rule("Environment", approvedSpec=json.dumps({"tier": "UAT", "exit": {"signOffs": [qa]}}))
    edited = Environment.model_validate({**manifest, "spec": {"tier": "UAT", "exit": {"signOffs": [qa, business]}}})
    (setting,) = changed_settings(edited)
    by_qa, by_business = (f"To move on, the release needs 1 sign-off from role {role}." for role in ("qa", "business"))
    assert (setting.old, setting.new) == ((by_qa,), (by_qa, by_business))
    assert str(setting) == f"Sign-offs: {by_business}"


async def test_no_approval_is_offered_that_the_api_server_would_refuse(api: KubeApi, opened: Open) -> None:
    own = {"role": "cab", "decision": "Withdrawn", "by": "alice", "generation": 2, "planDigest": digest("ledger 2")}
    pattern, freeze = rule("StandardChange"), rule("FreezeWindow")
    del pattern["spec"]["securityImpact"], freeze["metadata"]["annotations"]
    refusals = {
        "its impact on security": pattern,
        "its creator is not recorded": freeze,
        "4 times, which is the limit": rule("ReleaseCalendar", approvals=[own] * 4),
        "has not processed this version": rule("ChangeSystem", observedGeneration=1),
    }
    browser = await opened("alice")
    for words, manifest in refusals.items():
        api.put(manifest)
        page = await (await browser.get(BASE + path_of(manifest["kind"]))).text()
        assert (words in page, 'value="Approved"' in page) == (True, False), words
    assert (await browser.get(f"{BASE}/rules/payments/releases/payments-2.4.1")).status == 404


async def test_an_approval_of_a_change_is_withdrawn_on_its_page(api: KubeApi, opened: Open) -> None:
    alice, plan = await opened("alice"), digest("plans chg-1042")
    assert "Withdraw my approval" in await decide(alice, CHANGE, "cab", "Approved", plan, 2)
    assert "Withdraw my approval" not in await decide(alice, CHANGE, "cab", "Withdrawn", plan, 2)
    entries = api.get("ChangeRequest", "payments", "chg-1042")["status"]["approvals"]
    assert [entry["decision"] for entry in entries] == ["Approved", "Withdrawn"]


async def test_its_author_takes_back_a_condition_by_name_and_keeps_the_approval(api: KubeApi, opened: Open) -> None:
    alice = await opened("alice")
    assert "If you withdraw it" not in await decide(alice, CHANGE, "cab", "Approved", digest("plans chg-1042"), 2)
    change = api.get("ChangeRequest", "payments", "chg-1042")
    change["status"]["unmetConditions"] = [{"index": 0, "role": "cab", "by": "alice", "text": "after the backup"}]
    api.put(change)
    assert 'value="Approved">Take back my condition' in await (await alice.get(BASE + CHANGE)).text()
    assert "Take back my condition" not in await (await (await opened("bob")).get(BASE + CHANGE)).text()

    await decide(alice, CHANGE, "cab", "Approved", digest("plans chg-1042"), 2, takesBack="0")
    assert api.get("ChangeRequest", "payments", "chg-1042")["status"]["approvals"][-1]["takesBack"] == [0]


@pytest.mark.parametrize(
    ("decision", "button", "more"),
    [
        ("Rejected", "Reject: final", {"comment": "Unsafe"}),
        ("Deferred", "Defer", {"comment": "Who is on call?"}),
        ("Approved", "Approve", {"condition": "after the backup"}),
    ],
)
async def test_an_approver_can_say_no_to_a_change_that_has_its_approvals(
    api: KubeApi, opened: Open, decision: str, button: str, more: dict[str, str]
) -> None:
    change, alice = api.get("ChangeRequest", "payments", "chg-1042"), await opened("alice")
    change["status"] |= {
        "phase": "Scheduled",
        "requiredApprovals": [{"role": "cab", "count": 2}],
        "missingApprovals": [],
    }
    api.put(change)
    assert f'value="{decision}">{button}<' in await (await alice.get(BASE + CHANGE)).text()
    assert "Reject: final" not in await text(await opened("carol"), CHANGE)

    await decide(alice, CHANGE, "cab", decision, digest("plans chg-1042"), 2, **more)
    (entry,) = api.get("ChangeRequest", "payments", "chg-1042")["status"]["approvals"]
    assert entry["comment"].endswith(*more.values())

    api.put({**change, "status": change["status"] | {"phase": "Review"}})
    assert "Reject: final" not in await text(alice, CHANGE)


TWO_ROLES = {"exit": {"signOffs": [{"role": "business", "count": 2}, {"role": "qa", "count": 1}]}}


@pytest.mark.parametrize(
    ("uat", "production", "promise"),
    [
        ({}, {"soak": "48h"}, "the team can move it on to production. It does not go by itself. Before that, it waits "
                              "for CAB (2 people) to approve change chg-1042"),
        ({}, {"autoPromote": True}, "it moves on to production, unless"),
        ({}, {"autoPromote": True, "hold": {"reason": "audit"}}, "it waits for the platform team to end the hold"),
        (TWO_ROLES, {}, "not the only one that it needs: also 1 from business and 1 from qa."),
    ],
)  # fmt: skip
async def test_a_sign_off_promises_only_what_will_happen(
    api: KubeApi, opened: Open, uat: dict[str, Any], production: dict[str, Any], promise: str
) -> None:
    api.delete("Promotion", "payments", "payments-2.4.1-production")
    api.get("Environment", "payments", "uat")["spec"] |= uat
    api.get("Environment", "payments", "production")["spec"] |= production
    assert promise in await text(await opened("carol"), SIGN_OFF)


async def test_whoever_started_a_deployment_is_not_offered_to_sign_it_off(api: KubeApi, opened: Open) -> None:
    api.get("Promotion", "payments", "payments-2.4.1-uat")["metadata"]["annotations"] = {
        "lockflight.dev/creator": "carol"
    }
    page = await (await (await opened("carol")).get(BASE + SIGN_OFF)).text()
    assert ("you are the creator of this deployment" in page, 'value="Approved"' in page) == (True, False)


@pytest.mark.parametrize("who", ["alice", "carol"])
async def test_a_rule_waits_for_those_who_can_approve_it(api: KubeApi, opened: Open, who: str) -> None:
    api.put(rule("Environment"))
    assert ("Approve Minimum rules for tier Production" in await text(await opened(who), "/")) == (who == "alice")


async def test_the_page_of_an_edited_rule_shows_both_versions(api: KubeApi, opened: Open) -> None:
    api.put(rule("Environment", inForce={"generation": 1, "planDigest": digest("production 1")}))
    page = await (await (await opened("alice")).get(BASE + path_of("Environment"))).text()
    assert "Version 1 stays in force until version 2 is approved." in page
    assert '"In force"><strong>A normal change needs a risk assessment and 2 approvals from role cab.' in page
    assert '"This version"><strong>A normal change needs a risk assessment and 1 approval from role cab.' in page


async def test_the_page_of_a_rule_warns_of_an_unknown_name(api: KubeApi, opened: Open) -> None:
    warning = {"type": "NamesKnown", "status": "False", "reason": "NameUnknown", "message": "did you mean uat?"}
    api.put(
        rule(
            "FreezeWindow",
            conditions=[warning | {"observedGeneration": 2, "lastTransitionTime": "2026-11-20T10:00:00Z"}],
        )
    )
    browser = await opened("alice")
    assert "Warning: did you mean uat?" in await text(browser, path_of("FreezeWindow"))


def reject(api: KubeApi) -> dict[str, Any]:
    """carol has rejected 2.4.1 in uat. Returns the status of that promotion."""
    status = api.get("Promotion", "payments", "payments-2.4.1-uat")["status"]
    said = {"role": "business", "by": "carol", "comment": "Rounded wrongly"}
    entry = said | {"decision": "Rejected", "generation": 1, "planDigest": status["plan"]["digest"]}
    status |= {"phase": "Rejected", "signOffs": [entry]}
    place = {"release": "payments-2.4.1", "environment": "uat", "promotion": "payments-2.4.1-uat"}
    api.get("Release", "payments", "payments-2.4.1")["status"]["rejections"] = [said | place]
    return status


async def test_only_its_author_is_offered_to_take_a_rejection_back(api: KubeApi, opened: Open) -> None:
    plan = reject(api)["plan"]["digest"]
    of_another = await text(await opened("vera"), SIGN_OFF)
    assert ("carol rejected this version" in of_another, "Take back" in of_another) == (True, False)
    browser = await opened("carol")
    assert "Take back my rejection" in await text(browser, SIGN_OFF)
    assert "Take back my rejection" not in await decide(browser, SIGN_OFF, "business", "Withdrawn", plan, 1)
    last = api.get("Promotion", "payments", "payments-2.4.1-uat")["status"]["signOffs"][-1]
    assert (last["by"], last["decision"]) == ("carol", "Withdrawn")


async def test_an_approver_accepts_a_rejection_on_the_page_of_the_change(api: KubeApi, opened: Open) -> None:
    reject(api)
    change, name = api.get("ChangeRequest", "payments", "chg-1042"), "rejection-in-payments-2.4.1-uat"
    change["status"]["requiredApprovals"] = [{"role": "cab", "count": 2}]
    assert "Accept the rejection" not in await text(await opened("carol"), CHANGE)
    browser = await opened("alice")
    page = await (await browser.get(BASE + CHANGE)).text()
    assert (f'name="acceptsLossOf" value="{name}"' in page, ">Approve</button>" in page) == (True, False)
    shown = change["status"]["planDigest"], change["metadata"]["generation"]
    await decide(browser, CHANGE, "cab", "Approved", *shown, acceptsLossOf=name)
    assert api.get("ChangeRequest", "payments", "chg-1042")["status"]["approvals"][-1]["acceptsLossOf"] == [name]
