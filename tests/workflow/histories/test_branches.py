"""Fixes come from branches of their own once main has moved on, and ordinary releases do not."""

from pathlib import Path
from typing import Any

from tests.workflow.company import live

HOTFIX: dict[str, Any] = {"type": "Hotfix", "basedOn": {"name": "payments-1.0.0"}}
SOURCE = {"branch": "hotfix/1.0.1", "tag": "payments/v1.0.1"}


async def test_an_emergency_comes_from_a_hotfix_branch(tmp_path: Path) -> None:
    company = await live(tmp_path)
    fix = await company.build("payments", "1.0.1", source=SOURCE, **HOTFIX)
    await company.emergency("inc", fix, "HelmRollback")
    promotion = await company.promote(fix, "production")
    await company.settle()
    assert await company.gate(promotion, "Source") == "BranchOnlyForFixes"
    await company.approve("inc", "erin", role="ecab")
    await company.advance(minutes=5)
    assert await company.running("production") == {"app": "1.0.1"}


async def test_a_hotfix_enters_uat_once_it_is_confirmed(tmp_path: Path) -> None:
    company = await live(tmp_path)
    fix = await company.tested("1.0.1", source=SOURCE, **HOTFIX)
    assert await company.gate(f"{fix}-uat", "Source") == "BranchOnlyForFixes"
    await company.approved("chg-2", fix, "HelmRollback", hotfix={"defect": "PAY-1"})
    await company.accept(fix, "business")
    await company.until("2027-02-02", 11)
    assert await company.running("production") == {"app": "1.0.1"}


async def test_the_name_of_a_branch_lets_no_ordinary_release_through(tmp_path: Path) -> None:
    company = await live(tmp_path)
    release = await company.tested("1.0.1", source=SOURCE)
    await company.until("2027-02-17")
    promotion = await company.approved("chg-2", release, "HelmRollback")
    await company.until("2027-02-23")
    assert {await company.gate(each, "Source") for each in (f"{release}-uat", promotion)} == {"BranchOnlyForFixes"}


async def test_develop_stops_before_uat_and_a_feature_branch_before_integration(tmp_path: Path) -> None:
    company = await live(tmp_path)
    develop = await company.tested("1.1.0", source={"branch": "develop", "tag": "v1.1.0"})
    feature = await company.build("payments", "1.2.0", source={"branch": "feature/x", "tag": "v1.2.0"})
    assert await company.gate(f"{develop}-uat", "Source") == "BranchNotAllowed"
    assert await company.refusals(feature) == {"integration": "BranchNotAllowed"}
