"""Steps of a company whose fixes meet the candidate of a train."""

import json

from tests.workflow.company import Company, beginning

NEW = "change new --env production --assessment small --security-impact none --release"
LATE = "in place of payments-1.1.0 on train 2027.02"


@beginning
async def candidate_in_uat(company: Company, **spec: object) -> None:
    await company.tested("1.1.0", **spec)
    await company.until("2027-02-17")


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
