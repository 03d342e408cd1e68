"""The process that ``process init`` writes, with the real chart and the operator in memory."""

from pathlib import Path

import pytest

from tests.documents import ROOT as REPOSITORY
from tests.unit.cli.fakes import FakeApi, run
from tests.workflow.company import HELM, Company


async def test_a_release_takes_its_train_and_only_a_hotfix_passes_the_year_end_freeze(tmp_path: Path) -> None:
    company = Company(tmp_path, "2026-12-01T09:00", "--first-release", "2026-12-15")
    await company.settle()
    asked = {
        f"{raw['kind']} {raw['metadata']['namespace']}/{raw['metadata']['name']}"
        for raw in company.cluster.all_raw()
        if raw.get("status", {}).get("howToApprove")
    }
    announced = company.process_command("check", "--offline", "--helm", HELM)
    assert {line.split(" needs ")[0].strip() for line in announced.splitlines() if " needs 2 cab" in line} == asked
    assert company.waiting_rules() == asked
    await company.approve_rules()
    assert company.waiting_rules() == set()

    release = await company.tested("1.0.0")
    assert await company.gate(f"{release}-uat", "Cadence") == "TrainNotDue"
    await company.until("2026-12-08")
    await company.accept(release, "business")
    await company.until("2026-12-10", 14)
    await company.approved("chg-1", release)
    assert await company.running("production") == {}
    await company.until("2026-12-15", 15)
    assert await company.running("production") == {"app": "1.0.0"}

    await company.until("2026-12-22")
    fix = await company.tested("1.0.1", type="Hotfix", basedOn={"name": release})
    promotion = await company.promote(fix, "production", name="early")
    await company.settle()
    assert await company.gate(promotion, "Freeze") == "FreezeActive"
    await company.edit("Promotion", promotion, abort=True)
    await company.approved("chg-2", fix, "HelmRollback", hotfix={"defect": "PAY-1"})
    await company.accept(fix, "business")
    await company.until("2026-12-23", 11)
    assert await company.running("production") == {"app": "1.0.1"}


@pytest.mark.parametrize("now", ["2026-12-27T09:00", "2026-12-31T22:59", "2027-10-31T01:10"])
async def test_the_rehearsal_lets_a_release_through_once_the_board_has_approved_it(tmp_path: Path, now: str) -> None:
    company = Company(tmp_path, now)
    await company.settle()
    await company.approve_rules()
    release = await company.tested("1.0.0")
    await company.advance(minutes=2)
    company.apply_text(company.process_command("rehearse"))
    await company.settle()
    assert await company.running("uat") == {}
    await company.approve_rules()
    await company.accept(release, "business")
    await company.approved("chg-1", release)
    assert await company.running("production") == {"app": "1.0.0"}


@pytest.mark.parametrize(
    ("old", "new", "exit_code", "message"),
    [
        ("signers:", "singers:", 2, "singers"),
        ("stack: cards", "stack: payments-uat", 1, "both the stacks payments-uat and payments use it"),
    ],
)
def test_the_chart_judges_the_file_of_a_team(tmp_path: Path, old: str, new: str, exit_code: int, message: str) -> None:
    options = (str(tmp_path), "--offline", "--helm", HELM)
    run(FakeApi(), "process", "init", *options, "--team", "payments", "--team", "cards")
    file = tmp_path / "teams/cards.yaml"
    file.write_text(file.read_text().replace(old, new))
    result = run(FakeApi(), "process", "check", *options)
    assert (result.exit_code, message in result.output) == (exit_code, True), result.output


def test_the_example_of_a_bank_has_no_conflict() -> None:
    folder = str(REPOSITORY / "manifests/examples/regulated-bank")
    result = run(FakeApi(), "process", "check", folder, "--offline", "--helm", HELM)
    assert result.exit_code == 0, result.output


async def test_each_further_rehearsal_lets_the_releases_since_the_last_one_through(tmp_path: Path) -> None:
    company = Company(tmp_path, "2026-12-28T09:00")
    await company.settle()
    await company.approve_rules()
    for version, strategy in (("1.0.0", "Uninstall"), ("1.1.0", "HelmRollback"), ("1.2.0", "HelmRollback")):
        release = await company.tested(version)
        await company.advance(minutes=2)
        company.apply_text(company.read("process", "rehearse", str(tmp_path)).stdout)
        await company.settle()
        await company.approve_rules()
        await company.accept(release, "business")
        await company.approved(f"chg-{version}", release, strategy)
        assert await company.running("production") == {"app": version}
        await company.advance(minutes=2)
