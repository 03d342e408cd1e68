"""Steps of a company whose fixes meet the candidate of a train."""

import json

from tests.workflow.company import Company, beginning

NEW = "change new --env production --assessment small --security-impact none --release"
LATE = "in place of payments-1.1.0 on train 2027.02"


@beginning
async def candidate_in_uat(company: Company, **spec: object) -> None:
    await company.tested("1.1.0", **spec)
    await company.until("2027-02-17")


@beginning
async def candidate_accepted(company: Company) -> str:
    """February 17: 1.1.0 has passed UAT, and has no change."""
    await candidate_in_uat(company)
    await company.accept("payments-1.1.0", "business")
    return "payments-1.1.0"


@beginning
async def candidate_approved(company: Company, **spec: object) -> None:
    """It waits only for its train, with change chg-2."""
    await company.approved("chg-2", await candidate_accepted(company), "HelmRollback", **spec)


@beginning
async def candidate_is_live(company: Company) -> None:
    """It has gone live on Tuesday, February 23. The train's time ends on Thursday at 9:00."""
    await candidate_approved(company)
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.1.0"}


@beginning
async def emergency_is_live(company: Company) -> str:
    """1.0.1 runs, and its change inc has all its debts."""
    fix = await company.build("payments", "1.0.1", type="Hotfix", basedOn={"name": "payments-1.0.0"})
    await company.emergency("inc", fix, "HelmRollback")
    await company.promote(fix, "production")
    await company.settle()
    await company.approve("inc", "erin", role="ecab")
    await company.advance(minutes=5)
    assert await company.running("production") == {"app": "1.0.1"}
    return fix


async def hotfix_in_uat(company: Company, version: str = "1.0.1") -> str:
    """It waits for its sign-off there, and its change has one approval."""
    fix = await company.build("payments", version, type="Hotfix", basedOn={"name": "payments-1.0.0"})
    await company.run("jo", f"{NEW} {fix} --hotfix PAY-1")
    await company.run("carl", f"approve {fix}-production --role cab")
    await company.run("jo", f"promote {fix} --env system-test")
    await company.sign_off(f"{fix}-system-test", "quinn", "qa")
    await company.run("jo", f"promote {fix} --env uat")
    return fix


async def replacement(company: Company) -> str:
    late = await company.build("payments", "1.1.1")
    await company.run("jo", f"{NEW} {late} --replaces payments-1.1.0")
    await company.run("carl", f"approve {late}-production --role cab")
    return late


async def bring_back(company: Company, options: str = "") -> dict[str, tuple[str, str]]:
    """The release and the result, by environment."""
    printed = await company.run("jo", f"bring-back payments -o json {options}")
    document, _ = json.JSONDecoder().raw_decode(printed[printed.index("{") :])
    return {each["environment"]: (each["release"], each["result"]) for each in document["items"]}


async def versions(company: Company) -> tuple[str, str]:
    """What runs in system-test and in uat."""
    return (await company.running("system-test"))["app"], (await company.running("uat"))["app"]
