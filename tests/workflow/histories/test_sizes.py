"""Under the rules of ``process init``, a team changes a replica count without an approver or an administrator."""

from datetime import timedelta

import pytest

from lockflight.api import reasons
from tests.workflow.company import Company, beginning, live

BUILD = " ".join(f"--evidence {kind}=Passed" for kind in ("static-analysis", "unit-tests", "integration-tests"))


@pytest.fixture
async def company(tmp_path):
    return await live(tmp_path)


def replicas(company: Company) -> int | None:
    return company.helm.deployed(company.target("production"), "payments-app").values.get("replicaCount")


async def configure(company: Company, number: int, settings: str) -> str:
    """A Config release of the one before, with its standard change."""
    base = f"payments-1.0.0-cfg.{number - 1}" if number > 1 else "payments-1.0.0"
    create = f"release create --application payments --version 1.0.0+cfg.{number} --based-on {base}"
    await company.run("jo", f"{create} {settings} {BUILD}")
    release = f"payments-1.0.0-cfg.{number}"
    await company.run("jo", f"change new --release {release} --env production --standard small-config")
    return release


async def sign_off_and_wait(company: Company, release: str) -> None:
    """Until the first change window after its soak time."""
    await company.run("quinn", f"sign-off {release}-system-test --role qa")
    await company.run("bea", f"sign-off {release}-uat --role business")
    day = company.clock.now() + timedelta(days=1)
    while day.weekday() not in (1, 3):
        day += timedelta(days=1)
    await company.until(f"{day:%Y-%m-%d}", 11)


@beginning
async def three_replicas(company: Company) -> None:
    await sign_off_and_wait(company, await configure(company, 1, "--set production:replicaCount=3"))
    assert replicas(company) == 3


async def test_the_next_ordinary_release_keeps_the_size_or_waits(company):
    await three_replicas(company)
    assert not (await company.status("ChangeRequest", "payments-1.0.0-cfg.1-production")).get("approvals")
    forgetful = await company.build("payments", "1.1.0")
    assert "does not keep replicaCount" in await company.run("jo", f"why {forgetful}")
    await company.promote(forgetful, "production")
    await company.settle()
    assert await company.gate(f"{forgetful}-production", "Version") == reasons.FIX_NOT_INCLUDED
    keeping = await company.build("payments", "1.1.1", environments={"production": {"values": {"replicaCount": 3}}})
    assert "replicaCount" not in await company.run("jo", f"why {keeping}")


async def test_after_a_peak_the_team_returns_to_the_earlier_size(company):
    await three_replicas(company)
    await sign_off_and_wait(company, await configure(company, 2, "--set production:replicaCount=8"))
    assert replicas(company) == 8
    # With something else beside it, the earlier size may be a slip, such as an old file of values.
    mixed = await company.copy()
    slip = await configure(mixed, 3, "--set production:replicaCount=3 --set production:resources.limits.cpu=2")
    assert await mixed.gate(f"{slip}-production", "Version") == reasons.FIX_NOT_INCLUDED

    await sign_off_and_wait(company, await configure(company, 3, "--set production:replicaCount=3"))
    assert replicas(company) == 3
    outdated = await company.build("payments", "1.1.0", environments={"production": {"values": {"replicaCount": 8}}})
    assert "would undo standard patch payments-1.0.0-cfg.3" in await company.run("jo", f"why {outdated}")


async def test_it_passes_the_next_release_that_is_being_tested(company):
    await company.tested("1.1.0")
    release = await configure(company, 1, "--set production:replicaCount=3")
    for environment in ("integration", "system-test"):
        assert f"promote {release} --env {environment}" in await company.run("jo", f"why {release}")
        await company.run("jo", f"promote {release} --env {environment}")
    await sign_off_and_wait(company, release)
    assert replicas(company) == 3


async def test_an_earlier_failure_in_production_does_not_take_that_away(company):
    await three_replicas(company)
    await company.emergency("inc", fix := "payments-1.0.0-cfg.1", "HelmRollback")
    await company.promote(fix, "production", name="fails", changeRequestRef={"name": "inc"})
    await company.settle()
    company.helm.fail("payments-app")
    await company.approve("inc", "erin", role="ecab")
    await company.advance(minutes=5)
    release = await configure(company, 2, "--set production:replicaCount=4")
    shown = await company.run("jo", f"diff {release}-production")
    assert "promotions here failed" in shown
    assert await company.gate(f"{release}-production", "StandardPattern") == reasons.PASSED
