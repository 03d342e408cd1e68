"""The tests, access, and data classes of the reference model are enforced under the generated rules."""

from pathlib import Path

import pytest

from tests.documents import parsed
from tests.workflow.company import Company, live


async def started(folder: Path) -> Company:
    """January 11. The first train may enter UAT on the 19th."""
    company = Company(folder, "2027-01-11T09:00", "--first-release", "2027-01-26")
    await company.settle()
    await company.approve_rules()
    return company


async def test_a_release_waits_for_each_of_its_tests(tmp_path: Path) -> None:
    company = await started(tmp_path)
    company.unreported = {"regression", "performance", "security"}
    release = await company.build("payments", "1.0.0")
    assert await company.running("system-test") == {}
    assert "--step regression --role regression" in company.read("why", f"{release}-integration").stdout
    wait = ("wait", "--step", "regression", "--timeout", "2s")
    assert "does not exist yet" in company.read(*wait, f"{release}-system-test").stderr
    assert company.read(*wait, f"{release}-sytem-test").exit_code == 3

    company.unreported.remove("regression")
    await company.settle()
    checks = (await company.status("Promotion", f"{release}-system-test"))["verification"]
    states = {each["name"]: each["state"] for each in checks}
    assert states == {"smoke": "Passed", "regression": "Passed", "security": "Running"}

    company.unreported.remove("security")
    await company.settle()
    await company.sign_off(f"{release}-system-test", "quinn", "qa")
    promotion = await company.promote(release, "uat")
    await company.until("2027-01-20")
    assert await company.gate(promotion, "Evidence") == "EvidenceMissing"
    await company.attest(release, "performance")
    await company.settle()
    assert await company.running("uat") == {"app": "1.0.0"}


async def emergency(company: Company, fix: str) -> None:
    await company.emergency("inc", fix, "HelmRollback")
    await company.promote(fix, "production")
    await company.settle()
    await company.approve("inc", "erin", role="ecab")
    await company.advance(minutes=5)


async def test_an_emergency_owes_the_load_test(tmp_path: Path) -> None:
    async def owed() -> set[str]:
        debts = (await company.status("ChangeRequest", "inc"))["debts"]
        return {each["gate"] for each in debts if "settledBy" not in each}

    company = await live(tmp_path)
    company.unreported = {"performance"}
    fix = await company.build("payments", "1.0.1", type="Hotfix", basedOn={"name": "payments-1.0.0"})
    await emergency(company, fix)
    assert await company.running("production") == {"app": "1.0.1"}
    assert "Evidence" in await owed()
    await company.attest(fix, "performance")
    await company.advance(hours=1)
    assert "Evidence" not in await owed()


@pytest.mark.parametrize("test", ["performance", "security"])
async def test_an_emergency_passes_no_failed_load_test_and_no_missing_scan(tmp_path: Path, test: str) -> None:
    company = await live(tmp_path)
    company.unreported = {test}
    fix = await company.build("payments", "1.0.1", type="Hotfix", basedOn={"name": "payments-1.0.0"})
    if test == "performance":
        await company.attest(fix, test, "Failed")
    await emergency(company, fix)
    assert await company.running("production") == {"app": "1.0.0"}


async def test_production_data_enters_no_test_environment(tmp_path: Path) -> None:
    company = await started(tmp_path)
    component = {"name": "app", "chart": company.chart(), "data": [{"name": "customers", "class": "Production"}]}
    release = await company.build("payments", "1.0.0", components=[component])
    assert await company.refusals(release) == {"integration": "DataClassNotAllowed"}


def test_access_gets_stricter_with_each_shared_environment(tmp_path: Path) -> None:
    Company(tmp_path, "2027-01-11T09:00")
    _, *shared = parsed((tmp_path / "teams/payments.yaml").read_text())[0]["environments"]
    ladder = [(entry["level"], len(entry["subjects"])) for each in shared for entry in each["spec"]["access"]]
    assert ladder == [("Edit", 2), ("Operate", 2), ("View", 2), ("View", 1)]
