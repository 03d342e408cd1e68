"""A "no" stays with the release, and what is known of it outlives the objects that Git prunes."""

from pathlib import Path

import pytest

from tests.workflow.company import Company, beginning, live

PATCH = {"app": {"greeting": "1.0.0", "image": "registry.example/app@sha256:" + "b" * 64}}


@pytest.fixture
async def company(tmp_path: Path) -> Company:
    return await live(tmp_path)


async def _roll_back(company: Company, change: str, to: str = "payments-1.0.0") -> str:
    name = await company.promote(to, "production", name="back", action="Rollback", changeRequestRef={"name": change})
    await company.advance(minutes=5)
    return name


async def _as_standard_change(company: Company, release: str) -> None:
    await company.ask("std", release, "HelmRollback", type="Standard", standardChangeRef={"name": "patch-upgrade"})
    await company.promote(release, "production", name="again", changeRequestRef={"name": "std"})
    await company.advance(minutes=5)


@beginning
async def _accepted_patch(company: Company) -> str:
    release = await company.tested("1.0.1", values=PATCH)
    await company.until("2027-02-16")
    await company.accept(release, "business")
    return release


async def _second_test_in_uat(company: Company, release: str) -> None:
    await company.promote(release, "uat", name="second-try")
    await company.advance(minutes=5)
    steps = (await company.status("Promotion", "second-try"))["nextSteps"]
    await company.run("bea", next(each["command"] for each in steps if each["who"] == "business"))
    said = await company.run("ben", "sign-off second-try --role business --yes")
    assert "bea rejected an earlier test of this release in uat" in said
    await company.advance(minutes=5)


async def _reason_of_change(company: Company, name: str) -> str:
    conditions = (await company.status("ChangeRequest", name))["conditions"]
    return next(each["message"] for each in conditions if each["type"] == "Approved")


@beginning
async def _backed_out_patch(company: Company) -> str:
    release = await _accepted_patch(company)
    await company.approved("chg-2", release, "HelmRollback")
    await company.until("2027-02-23")
    await _roll_back(company, "chg-2")
    await company.review("chg-2", outcome="BackedOut")
    await company.settle()
    return release


@pytest.mark.parametrize("is_pruned", [False, True])
async def test_a_release_that_was_backed_out_does_not_return_under_a_standard_change(company, is_pruned):
    release = await _backed_out_patch(company)
    for kind, name in [("Promotion", "back"), ("Promotion", f"{release}-production"), ("ChangeRequest", "chg-2")]:
        if is_pruned:
            await company.delete(kind, name)
    await company.restart()

    await _as_standard_change(company, release)
    await company.until("2027-02-25")

    assert await company.running("production") == {"app": "1.0.0"}
    assert await company.gate("again", "StandardPattern") == "PatternExceeded"
    assert "does not cover a release that was rolled back in production" in await _reason_of_change(company, "std")


@beginning
async def _patch_with_two_changes(company: Company, objection: str) -> None:
    release = await _accepted_patch(company)
    await company.ask("chg-2", release, "HelmRollback")
    if objection == "hold":
        await company.edit("ChangeRequest", "chg-2", hold={"reason": "wait for the vendor"})
    else:
        await company.approve("chg-2", "carl", comment="Condition: only after the backup")
    await company.settle()
    await _as_standard_change(company, release)


@pytest.mark.parametrize("end", ["stays", "canceled", "deleted", "taken back"])
@pytest.mark.parametrize("objection", ["hold", "condition"])
async def test_a_standard_change_passes_no_hold_or_condition_of_another_change(company, objection, end):
    await _patch_with_two_changes(company, objection)
    if end == "canceled":
        await company.edit("ChangeRequest", "chg-2", cancel={"reason": "it is only a patch"})
    elif end == "deleted":
        await company.delete("ChangeRequest", "chg-2")
    elif end == "taken back" and objection == "hold":
        await company.edit("ChangeRequest", "chg-2", hold=None)
    elif end == "taken back":
        await company.run("cora", "confirm chg-2 --role cab --yes")
    await company.settle()
    await company.until("2027-02-18")

    assert await company.running("production") == {"app": "1.0.1" if end == "taken back" else "1.0.0"}


async def test_a_rejection_in_uat_voids_the_approval_until_the_board_decides_again(company):
    release = await company.tested("1.1.0")
    await company.until("2027-02-17")
    await company.approved("chg-2", release, "HelmRollback")
    await company.delete("Promotion", f"{release}-production")
    await company.until("2027-02-19")
    await company.sign_off(f"{release}-uat", "bea", decision="Rejected")
    await company.advance(minutes=5)
    assert "rejected in uat by bea" in company.read("train").stdout
    await _second_test_in_uat(company, release)
    promotion = await company.promote(release, "production")
    await company.until("2027-02-23")
    assert await company.gate(promotion, "ChangeControl") == "ApprovalsMissing"
    assert "Sign-off rejected by bea" in company.read("cab", "agenda").stdout

    company.decide("ChangeRequest", "payments", "chg-2", "carl", "cora")
    await company.delete("Promotion", f"{release}-uat")
    await company.advance(minutes=5)

    assert await company.running("production") == {"app": "1.1.0"}


async def test_the_board_sees_a_rejection_whose_promotion_was_pruned_before_the_change(company):
    release = await company.tested("1.1.0")
    await company.until("2027-02-16")
    await company.sign_off(f"{release}-uat", "bea", decision="Rejected")
    await company.advance(minutes=5)
    await company.delete("Promotion", f"{release}-uat")
    await _second_test_in_uat(company, release)

    await company.ask("chg-2", release, "HelmRollback")

    assert "Sign-off rejected by bea" in company.read("cab", "agenda").stdout
