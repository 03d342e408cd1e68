"""Whoever voids an approval is told so first, and whoever gave it is told what has changed since, and by whom."""

from pathlib import Path
from typing import Any

import pytest

from lockflight.api.common import EDITORS_ANNOTATION
from tests.workflow.bank import BOARD
from tests.workflow.company import Company, live
from tests.workflow.world import ROOT

CHANGE = "chg-2"


@pytest.fixture
async def company(tmp_path: Path) -> Company:
    """The board has approved payments 1.1.0, which waits for its train."""
    company = await live(tmp_path)
    release = await company.tested("1.1.0")
    await company.until("2027-02-17")
    await company.accept(release, "business")
    await company.change(CHANGE, release, "HelmRollback", impact={"security": "none", "downtime": "15m"})
    await company.settle()
    company.decide("ChangeRequest", "payments", CHANGE, *BOARD)
    await company.settle()
    assert is_approved(company)
    return company


def status(company: Company) -> dict[str, Any]:
    return company.cluster.raw("ChangeRequest", "payments", CHANGE)["status"]


def is_approved(company: Company) -> bool:
    return status(company)["phase"] == "Scheduled"


async def edit(company: Company, who: str, kind: str, namespace: str, name: str, **spec: Any) -> None:
    """With kubectl, and the stamps of the API server. The operator has not seen it yet."""
    raw = company.cluster.raw(kind, namespace, name)
    stamps = raw["metadata"].setdefault("annotations", {})
    if who != stamps.get("lockflight.dev/creator"):
        stamps[EDITORS_ANNOTATION] = "\n".join(dict.fromkeys([*stamps.get(EDITORS_ANNOTATION, "").split(), who]))
    company.cluster.put({**raw, "spec": {**raw["spec"], **spec}})


async def edit_change(company: Company, who: str, **spec: Any) -> None:
    await edit(company, who, "ChangeRequest", "payments", CHANGE, **spec)


async def account(company: Company) -> str:
    await company.settle()
    return " ".join((await company.run("carl", f"diff {CHANGE}")).split())


async def test_approve_says_who_has_edited_which_fields(company: Company) -> None:
    await edit_change(company, "lena", impact={"security": "Opens port 5432", "downtime": "4h"})
    await company.settle()
    await company.run("jo", f"change edit {CHANGE} --downtime 48h --yes")
    said = " ".join((await company.run("carl", f"approve {CHANGE} --role cab --yes")).split())
    assert "by lena after the approval of carl, cora" in said
    assert 'impact.downtime from "15m" to "4h"' in said
    assert 'impact.security from "none" to "Opens port 5432"' in said
    assert "by jo after the approval of carl, cora" in said
    assert 'impact.downtime from "4h" to "48h"' in said


async def test_an_editor_is_named_only_if_it_cannot_be_anybody_else(company: Company) -> None:
    await edit_change(company, "jo", title="By its creator")
    assert "by jo after the approval" in await account(company)
    await edit_change(company, "lena", title="By a new editor")
    await company.settle()
    await edit_change(company, "lena", title="By her again, or by its creator")
    await company.settle()
    await edit_change(company, "max", title="By two")
    await edit_change(company, "jo", reason="before the operator looks")
    assert (await account(company)).count("by whom is not recorded") == 2
    assert [each.get("by") for each in status(company)["history"]["revisions"]] == ["jo", "lena", None, None]


async def test_what_is_kept_of_edits_is_bounded_and_shows_where_a_long_text_differs(company: Company) -> None:
    for number in range(20):
        await edit_change(company, "jo", reason=f"{'The same words. ' * 60}Version {number}.")
        await company.settle()
    said = await account(company)
    assert len(status(company)["history"]["revisions"]) == 16
    assert 'Version 18." to …' in said
    assert "after the approval of carl, cora; the fields are not recorded" in said


async def test_nothing_is_kept_without_an_approval_and_no_spec_once_the_change_has_ended(company: Company) -> None:
    assert "revisions" not in status(company)["history"]
    await company.run("jo", f"change cancel {CHANGE} --reason 'Not needed'")
    assert "seen" not in status(company)["history"]
    assert "Edited" not in await account(company)


def three_approvals(company: Company, namespace: str) -> dict[str, Any]:
    control = company.cluster.raw("Environment", namespace, "production")["spec"].get("changeControl", {})
    return {"changeControl": {**control, "normal": {**control.get("normal", {}), "approvals": [THREE]}}}


THREE = {"role": "cab", "count": 3}
EDITS = {
    "more approvals": ("payments", "production", None, "changeControl"),
    "more approvals for all stacks": (ROOT, "production", None, "changeControl"),
    "a longer soak": ("payments", "production", {"soak": "30d"}, "soak"),
    "values": ("payments", "production", {"values": {"replicas": 7}}, "values"),
    "its own values": ("payments", "production", {"applications": {"payments": {"values": {"a": 1}}}}, "values"),
    "a canary": ("payments", "production", {"canary": {"role": "sre"}}, "canary"),
    "values of another application": ("payments", "production", {"applications": {"x": {"values": {"a": 1}}}}, None),
    "a timeout": ("payments", "production", {"timeout": "20m"}, None),
    "another environment": ("payments", "uat", {"soak": "1h"}, None),
    "another tier": (ROOT, "uat", {"soak": "1h"}, None),
}


@pytest.mark.parametrize("case", EDITS)
async def test_approving_a_rule_voids_the_approvals_that_it_has_named(company: Company, case: str) -> None:
    namespace, name, spec, setting = EDITS[case]
    await edit(company, "petra", "Environment", namespace, name, **(spec or three_approvals(company, namespace)))
    await company.settle()
    plan = status(company)["planDigest"]
    assert is_approved(company)

    said = await company.run("carl", f"-n {namespace} rule approve lfenv/{name} --role cab --yes")
    again = await company.run("cora", "process approve --role cab --yes")

    warning = f"it voids the approvals of carl (cab), cora (cab) on change payments/{CHANGE}, because it changes "
    assert company.waiting_rules() == set()
    assert (status(company)["planDigest"] == plan) is is_approved(company) is (setting is None)
    for text in (said, again):
        assert f"{warning}{setting}" in " ".join(text.split()) if setting else "void" not in text
    if setting:
        assert f"the settings of its environment changed: {setting}" in await account(company)


async def test_an_edit_whose_effect_only_a_rendering_shows_is_not_said_to_void_for_sure(company: Company) -> None:
    await edit(
        company,
        "petra",
        "Environment",
        "payments",
        "production",
        target={"clusterResources": ["clusterroles.rbac.authorization.k8s.io"]},
    )
    await company.settle()
    said = await company.run("carl", "rule approve lfenv/production --role cab --yes")
    assert "if its edit of target changes what would be applied" in " ".join(said.split())


@pytest.mark.parametrize("has_a_third", [False, True])
async def test_withdrawing_from_a_rule_in_force_says_what_it_stops(company: Company, *, has_a_third: bool) -> None:
    if has_a_third:
        company.decide("Environment", "payments", "production", "dora")
        await company.settle()
    promotion = await company.promote("payments-1.1.0", "production")
    said = " ".join((await company.run("carl", "rule withdraw lfenv/production --role cab --yes")).split())
    gates = company.cluster.raw("Promotion", "payments", promotion)["status"]["gates"]
    is_stopped = any(gate["reason"] == "RuleApprovalsMissing" for gate in gates)
    assert ("no deployment starts in payments/production" in said) is is_stopped is not has_a_third
