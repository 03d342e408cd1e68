"""A release keeps its place, and what speaks against it, when its change or its version is exchanged."""

from pathlib import Path

from tests.workflow.company import Company, beginning, live
from tests.workflow.fixes import NEW
from tests.workflow.world import FakeWorld

CANDIDATE = "payments-1.1.0"


async def approve(company: Company, change: str) -> str:
    said = ""
    for person in ("carl", "cora", "chris"):
        if (await company.status("ChangeRequest", change)).get("missingApprovals"):
            said += await company.run(person, f"approve {change} --role cab")
    return said


async def approved(company: Company, version: str, options: str = "") -> str:
    """Built, signed off by QA, and approved. Returns what its approvers have read."""
    release = await company.build("payments", version)
    await company.sign_off(f"{release}-system-test", "quinn", "qa")
    await company.run("jo", f"{NEW} {release} {options}")
    return await approve(company, f"{release}-production")


@beginning
async def rejected_late_fix(company: Company) -> None:
    await approved(company, "1.1.0", "--schedule-start 2027-02-23T08:00Z --schedule-end 2027-02-24T08:00Z")
    await company.until("2027-02-17")
    await approved(company, "1.1.1", f"--replaces {CANDIDATE}")
    await company.run("bea", "sign-off payments-1.1.1-uat --role business --reject --comment 'Still wrong'")


async def test_a_late_fix_of_a_late_fix_takes_the_train_once_all_inherited_holds_have_ended(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await rejected_late_fix(company)
    await company.run("rita", f"hold {CANDIDATE} --reason 'Legal has not cleared the fees'")
    read = " ".join((await approved(company, "1.1.2", "--replaces payments-1.1.1")).split())
    assert "Legal has not cleared the fees" in read
    assert f"change {CANDIDATE}-production, which had the schedule" in read
    assert await company.gate("payments-1.1.2-uat", "Hold") == "ReleaseHeld"
    assert (await company.status("Release", CANDIDATE))["neededBecause"] == "a late fix inherits its hold"
    assert f"unhold {CANDIDATE}" in await company.run("jo", "why payments-1.1.2", exit_code=None)
    assert f"inherit the hold of {CANDIDATE}" in await company.run("petra", "upgrade check", exit_code=None)
    await company.run("jo", f"unhold {CANDIDATE}")
    await company.sign_off("payments-1.1.2-uat", "bea", "business")
    await company.run("rita", "hold payments-1.1.1 --reason 'Nor these'")
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.0.0"}
    await company.run("jo", "unhold payments-1.1.1")
    assert await company.running("production") == {"app": "1.1.2"}


async def test_naming_the_first_candidate_escapes_no_hold_of_an_earlier_late_fix(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await rejected_late_fix(company)
    await company.run("rita", "hold payments-1.1.1 --reason Legal")
    await company.run("jo", "change cancel payments-1.1.1-production --reason wrong")
    await approved(company, "1.1.2", f"--replaces {CANDIDATE}")
    assert await company.gate("payments-1.1.2-production", "Hold") == "ReleaseHeld"


async def test_a_normal_change_takes_over_from_a_standard_one_that_exceeds_its_pattern(tmp_path: Path) -> None:
    company = await live(tmp_path)
    release = await company.build("payments", "1.0.1")
    await company.run("jo", f"change new --release {release} --env production --standard patch-upgrade", exit_code=None)
    await company.sign_off(f"{release}-system-test", "quinn", "qa")
    await company.run("jo", f"{NEW} {release} --name normal")
    assert await company.phase(f"{release}-production") == "Superseded"
    await approve(company, "normal")
    assert f"release {release} is stuck" in await company.run("petra", "upgrade check", exit_code=None)
    await company.until("2027-02-16")
    await company.sign_off(f"{release}-uat", "bea", "business")
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.0.1"}
    assert (await company.status("Promotion", f"{release}-production-2"))["change"] == "normal"


async def test_no_promotion_stays_bound_to_a_deleted_change(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await approved(company, "1.1.0")
    name = f"{CANDIDATE}-production"

    async def raise_again(old: str, new: str) -> None:
        await company.delete("ChangeRequest", old)
        await company.run("jo", f"{NEW} {CANDIDATE} --name {new}")

    await raise_again(name, "second")
    assert await company.phase(name) == "Superseded"
    assert await company.gate(f"{name}-2", "ChangeControl") == "ApprovalsMissing"
    await company.run("jo", f"promote {CANDIDATE} --env production --change second")
    await company.run("jo", f"abort {name}-2")
    await company.run("jo", f"promote {CANDIDATE} --env production --change second")
    await raise_again("second", "third")
    assert f"{name}-3 is stuck" in await company.run("petra", "upgrade check", exit_code=None)
    assert f"aborted promotion {name}-3" in await company.run("jo", f"promote {CANDIDATE} --env production")
    assert await company.gate(f"{name}-4", "ChangeControl") == "ApprovalsMissing"


async def test_a_version_that_was_rolled_back_stops_only_the_builds_from_before(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await company.build("payments", "11.0.0")
    await company.build("payments", "1.1.0")
    await company.advance(hours=1)
    for environment in ("system-test", "integration"):
        await company.run("jo", f"rollback payments --env {environment} --yes")
    await company.advance(hours=1)
    assert await company.running("integration") == {"app": "1.0.0"}
    assert "promote payments-1.1.0 --env integration" in await company.run("jo", f"why {CANDIDATE}", exit_code=None)
    await company.run("jo", f"promote {CANDIDATE} --env integration")
    await company.build("payments", "1.2.0")
    assert await company.running("integration") == await company.running("system-test") == {"app": "1.2.0"}
    await company.build("payments", "1.1.5")
    assert not [each for each in company.cluster.all_raw() if each["metadata"]["name"].startswith("payments-1.1.5-")]


async def test_a_promotion_that_is_applied_before_its_change_waits_for_it(fake: FakeWorld) -> None:
    await fake.approved()
    await fake.settle()
    again = await fake.promote("payments-1.0.0", "production", name="again")
    await fake.settle()
    assert await fake.gate(again, "ChangeControl") == "NoMatchingChange"
    await fake.change("second", "payments-1.0.0", "Manual", rollbackPlan={"strategy": "Manual", "steps": ["ask"]})
    await fake.settle()
    assert await fake.gate(again, "ChangeControl") == "ApprovalsMissing"
