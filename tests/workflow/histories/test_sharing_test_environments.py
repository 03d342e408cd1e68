"""Builds, candidates, and fixes take turns in the environments before production."""

import pytest

from tests.workflow.company import live
from tests.workflow.fixes import NEW
from tests.workflow.histories.test_following import raised
from tests.workflow.histories.test_precedence import approved
from tests.workflow.histories.test_routes import HOTFIX, PATCH, runs


@pytest.fixture
async def company(tmp_path):
    return await live(tmp_path)


async def test_the_candidate_enters_uat_although_the_next_trains_release_waits_there_too(company):
    await company.tested("1.1.0")
    await company.until("2027-02-15", 18)
    await company.tested("1.2.0")
    await company.until("2027-02-16")
    assert await runs(company, "uat") == "1.1.0"


@pytest.mark.parametrize(("hour", "then_runs"), [(16, "1.2.0"), (18, "1.1.0")])
async def test_a_candidate_may_return_to_a_test_environment_unless_its_own_train_is_there(company, hour, then_runs):
    candidate = await company.tested("1.1.0")
    await company.until("2027-02-15", hour)
    await company.build("payments", "1.2.0")
    await company.promote(candidate, "system-test", name="again")
    await company.settle()
    assert await runs(company, "system-test") == then_runs


async def test_a_build_follows_once_that_test_is_signed_off(company):
    release = await approved(company)
    await company.build("payments", "1.2.0")
    await company.run("quinn", f"sign-off {release}-system-test --role qa")
    await company.advance(minutes=1)
    assert await runs(company, "system-test") == "1.2.0"


async def test_a_build_without_a_change_does_not_supersede_a_release_that_waits_for_its_test(company):
    await approved(company)
    await company.run("jo", f"{NEW} {await company.build('payments', '1.2.0')}")
    await company.build("payments", "1.3.0")
    await company.run("quinn", "sign-off payments-1.1.0-system-test --role qa")
    await company.advance(hours=2)
    assert await runs(company, "system-test") == "1.2.0"
    await company.run("quinn", "sign-off payments-1.2.0-system-test --role qa")
    await company.advance(hours=2)
    assert await runs(company, "system-test") == "1.3.0"


async def test_a_config_release_is_tested_behind_the_next_build_once_its_change_is_approved(company):
    await company.build("payments", "1.1.0-rc.1")
    release = await company.release("1.0.0+cfg.1", name="cfg", type="Config", basedOn={"name": "payments-1.0.0"})
    await company.ask("chg-2", release, "HelmRollback")
    await company.promote(release, "integration", name="first")
    await company.promote(release, "system-test", name="second")
    await company.settle()
    assert await company.gate("first", "Version") == "RouteNotPermitted"
    company.decide("ChangeRequest", "payments", "chg-2", "carl", "cora")
    await company.advance(minutes=5)
    assert await runs(company, "system-test") == "1.0.0_cfg.1"
    assert (await company.status("Promotion", "first"))["route"]["displaces"] == "payments-1.1.0-rc.1"


async def test_the_next_build_waits_until_a_hotfix_is_signed_off(company):
    fix = await company.build("payments", "1.0.1", **HOTFIX)
    await company.approved("hotfix", fix, "HelmRollback", hotfix={"defect": "PAY-1"})
    await company.build("payments", "1.1.0")
    assert await runs(company, "system-test") == "1.0.1"
    await company.sign_off(f"{fix}-system-test", "quinn", "qa")
    await company.settle()
    assert await runs(company, "system-test") == "1.1.0"


async def test_a_candidate_lets_a_patch_finish_its_soak(company):
    patch = await company.build("payments", "1.0.1", values=PATCH)
    await company.sign_off(f"{patch}-system-test", "quinn", "qa")
    release = await raised(company)
    await company.until("2027-02-15", 12)
    await company.run("jo", f"change new --release {patch} --env production --standard patch-upgrade")
    await company.accept(patch, "business")
    await company.until("2027-02-16")
    assert await company.gate(f"{release}-uat", "Concurrency") == "TestInProgress"
    assert "cuts short the test" in await company.run("jo", "train promote --env uat", exit_code=None)
    await company.until("2027-02-16", 13)
    assert (await company.running("uat"), await company.running("production")) == ({"app": "1.1.0"}, {"app": "1.0.1"})


async def test_frequent_merges_let_a_build_finish_its_regression(company):
    company.unreported = {"regression"}
    first, second, third = [await company.build("payments", f"1.{minor}.0") for minor in (1, 2, 3)]
    phases = [await company.phase(f"{each}-integration") for each in (first, second, third)]
    assert phases == ["AwaitingVerification", "Superseded", "Waiting"]
    await company.run("ci", f"attest {first}-integration --step regression --role regression --result Passed")
    assert await company.phase(f"{first}-integration") == "Succeeded"
    assert await company.running("integration") == {"app": "1.3.0"}

    await company.build("payments", "1.4.0")
    assert await company.running("integration") == {"app": "1.3.0"}
    await company.advance(hours=2)
    assert await company.running("integration") == {"app": "1.4.0"}
    await company.build("payments", "1.4.1", **HOTFIX)
    assert await company.running("integration") == {"app": "1.4.1"}
