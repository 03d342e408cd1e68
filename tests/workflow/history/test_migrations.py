"""After an irreversible release has failed, a fix starts from it, and nothing with older code follows."""

import json
from typing import Any
from unittest.mock import AsyncMock

import pytest

from lockflight.api import reasons
from lockflight.ports.helm import HelmOutcome, HelmResult
from tests.printed import commands_in, problem_of
from tests.workflow.company import Company, beginning, live
from tests.workflow.fixes import candidate_in_uat
from tests.workflow.promotions.test_waves import approved, regions, versions
from tests.workflow.world import INTEGRATION, PRODUCTION, SMOKE, FakeWorld

APP, OLD, MIGRATION = "payments-app", "payments-1.0.0", "payments-1.1.0"
NO_WAY_BACK = "there is no way back in production: payments-1.1.0 is irreversible, and did not get through"
PLAN = {"strategy": "RollForward", "steps": ["Stop the batch jobs.", "Correct the migration."]}
EVIDENCE = "--evidence unit-tests=Passed --evidence static-analysis=Passed --evidence integration-tests=Passed"


def built(version: str) -> str:
    return f"--branch hotfix/{version} --tag v{version} {EVIDENCE}"


def emergency(version: str, options: str = "--set migration=corrected") -> str:
    change = f"--incident INC-2 --name inc-{version} --strategy RollForward --step Again"
    return f"emergency deploy payments-{version} --env production {change} {options} {built(version)}"


@beginning
async def migration_has_failed(company: Company) -> None:
    await candidate_in_uat(company, irreversible=["app"])
    await company.accept(MIGRATION, "business")
    await company.ask("chg-2", MIGRATION, rollbackPlan=PLAN)
    company.decide("ChangeRequest", "payments", "chg-2", "carl", "cora", "cleo")
    await company.settle()
    company.helm.fail(APP)
    await company.until("2027-02-23")
    assert await company.phase(f"{MIGRATION}-production") == "Failed"


@pytest.fixture
async def company(tmp_path) -> Company:
    company = await live(tmp_path)
    await migration_has_failed(company)
    return company


async def spec_of(world: FakeWorld, release: str) -> dict[str, Any]:
    return (await world.raw("Release", release))["spec"]


async def failed(world: FakeWorld, environment: str = "production") -> list[str]:
    return [each["release"] for each in (await world.status("Environment", environment)).get("failedMigrations", ())]


async def approve_emergency(company: Company, version: str) -> None:
    await company.run("erin", f"approve inc-{version} --role ecab --yes")
    await company.advance(minutes=5)


async def test_an_emergency_fix_has_the_new_code_and_stays_irreversible(company):
    said = await company.run("jo", emergency("1.1.1"))
    assert f"payments-1.1.1 starts from {MIGRATION}" in said
    spec = await spec_of(company, "payments-1.1.1")
    assert (spec["basedOn"], spec["components"][0]["reversible"]) == ({"name": MIGRATION}, False)

    await approve_emergency(company, "1.1.1")

    values = company.helm.deployed("payments-production", APP).values
    assert (values["greeting"], values["migration"]) == ("1.1.0", "corrected")
    assert await failed(company) == []
    assert "no way back" not in await company.run("jo", "board")


async def test_a_fix_that_fails_again_is_the_base_of_the_next(company):
    await company.run("jo", emergency("1.1.1"))
    company.helm.fail(APP)
    await approve_emergency(company, "1.1.1")
    assert await failed(company) == ["payments-1.1.1"]
    assert "next: lockflight -n payments emergency deploy" in await company.run("jo", "why payments-1.1.1")

    refusal = await company.run("jo", emergency("1.1.2", f"--hotfix-of {MIGRATION} --set retry=yes"), exit_code=1)
    assert "give --hotfix-of payments-1.1.1" in refusal
    await company.run("jo", emergency("1.1.2", "--set retry=yes"))
    await approve_emergency(company, "1.1.2")
    assert company.helm.deployed("payments-production", APP).values["migration"] == "corrected"
    assert await company.running("production") == {"app": "1.1.2"}


async def test_a_hotfix_of_the_old_code_is_refused_before_it_costs_a_version(company):
    create = f"release create --application payments --version 1.1.1 --set migration=corrected {built('1.1.1')}"
    refusal = await company.run("jo", f"{create} --hotfix-of {OLD}", exit_code=1)
    assert (NO_WAY_BACK in refusal, f"give --hotfix-of {MIGRATION}" in refusal) == (True, True)
    assert "created" in await company.run("jo", f"{create} --hotfix-of {MIGRATION}")


async def test_a_config_release_starts_from_the_migration(company):
    create = f"release create --application payments --set migration=corrected {EVIDENCE}"
    refusal = await company.run("jo", f"{create} --version 1.0.0+cfg.1 --based-on {OLD}", exit_code=1)
    assert f"give --based-on {MIGRATION}" in refusal
    await company.run("jo", f"{create} --version 1.1.0+cfg.1 --based-on {MIGRATION}")
    assert (await spec_of(company, "payments-1.1.0-cfg.1"))["components"][0]["reversible"] is False
    change = "--incident INC-2 --name inc-cfg --strategy RollForward --step Again"
    await company.run("jo", f"emergency deploy payments-1.1.0-cfg.1 --env production {change}")
    await approve_emergency(company, "cfg")
    assert await company.phase("payments-1.1.0-cfg.1-production") == "Succeeded"


async def test_a_fix_with_its_own_chart_stays_irreversible_and_can_be_repeated_once_it_runs(company):
    chart = company.chart()
    options = f"--hotfix-of {MIGRATION} --chart {chart['oci']}:{chart['version']} --set migration=ok"
    await company.run("jo", emergency("1.1.1", options))
    assert (await spec_of(company, "payments-1.1.1"))["reversible"] is False
    await approve_emergency(company, "1.1.1")
    assert await company.running("production") == {"app": "1.1.1"}

    create = f"release create --application payments --version 1.1.1 {options} {built('1.1.1')}"
    assert "unchanged" in await company.run("jo", create)

    # Once the migration has got through, a fix with its own chart can be rolled back.
    await company.run("jo", create.replace("1.1.1", "1.1.2").replace(MIGRATION, "payments-1.1.1"))
    spec = await spec_of(company, "payments-1.1.2")
    assert ("reversible" in spec, spec["components"][0]["reversible"]) == (False, True)


@pytest.mark.parametrize("command", ["board", f"why {MIGRATION}", f"why {MIGRATION}-production", "why chg-2"])
async def test_people_read_that_there_is_no_way_back_with_the_plan_and_the_fix(company, command):
    said = await company.run("jo", command)
    assert NO_WAY_BACK in said
    assert "approved rollback plan of change chg-2: RollForward\n  1. Stop the batch jobs.\n  2. Correct the" in said
    assert "remove the cause of the failure" not in said
    fix = next(each for each in commands_in(said, ["production", "payments"]) if "emergency" in each)
    assert (problem_of(fix), fix[fix.index("--hotfix-of") + 1]) == (None, MIGRATION)
    assert '"failedMigrations"' in await company.run("jo", f"{command} -o json")


async def test_the_plan_and_the_base_outlast_the_promotion(company):
    await company.delete("Promotion", f"{MIGRATION}-production")
    await company.settle()
    (row,) = json.loads(await company.run("jo", f"why {MIGRATION} -o json"))["failedMigrations"]
    assert row["rollbackPlan"] == PLAN
    assert f"starts from {MIGRATION}" in await company.run("jo", emergency("1.1.1"))
    await approve_emergency(company, "1.1.1")
    assert (await company.running("production"), await failed(company)) == ({"app": "1.1.1"}, [])


async def test_without_its_release_the_fix_does_not_fall_back_to_the_old_code(company):
    await company.delete("Release", MIGRATION)
    await company.settle()
    assert "that release was deleted" in await company.run("jo", emergency("1.1.1"), exit_code=1)


async def test_a_hotfix_of_the_old_code_in_yaml_is_led_to_a_right_fix(company):
    fix = await company.build("payments", "1.1.1", type="Hotfix", basedOn={"name": OLD})
    await company.emergency("inc", fix, "Manual")
    promotion = await company.promote(fix, "production")
    await company.settle()
    assert (await company.phase(promotion), await company.gate(promotion, "Version")) == ("Rejected", "BaseNotRunning")
    assert f"--hotfix-of {MIGRATION}" in (await company.run("jo", f"why {fix}")).splitlines()[1]


# Releases in YAML, under plain rules


def hotfix_of(base: str) -> dict[str, Any]:
    return {"type": "Hotfix", "basedOn": {"name": base}}


async def deploy(world: FakeWorld, version: str, *, fails: bool = False, **spec: Any) -> str:
    """Take a release to production under an approved change. Returns its promotion."""
    release = await world.release(version, name=f"payments-{version.replace('+', '-')}", **spec)
    await world.change(f"chg-{release}", release, "Manual")
    promotion = await world.promote(release, "production")
    await world.settle()
    if fails:
        world.helm.fail(APP)
    await world.approve(f"chg-{release}")
    await world.advance(minutes=1)
    return promotion


async def fails_in_production(world: FakeWorld) -> None:
    await world.environment("production", PRODUCTION)
    await deploy(world, "1.0.0")
    assert await world.phase(await deploy(world, "1.1.0", fails=True, irreversible=["app"])) == "Failed"


@pytest.mark.parametrize("lost", ["nothing", "promotion", "promotion and status"])
async def test_only_a_fix_of_the_migration_passes(fake, lost):
    await fails_in_production(fake)
    if lost != "nothing":
        await fake.delete("Promotion", f"{MIGRATION}-production")
    if lost == "promotion and status":
        environment = await fake.raw("Environment", "production")
        del environment["status"]["failedMigrations"]
        fake.cluster.put(environment)
    await fake.settle()

    wrong = await deploy(fake, "1.1.1", **hotfix_of(OLD))
    assert (await fake.phase(wrong), await fake.gate(wrong, "Version")) == ("Rejected", reasons.BASE_NOT_RUNNING)
    assert f"base the fix on {MIGRATION}" in await fake.succeeded_message(wrong)
    assert await fake.phase(await deploy(fake, "1.1.2", **hotfix_of(MIGRATION))) == "Succeeded"


async def test_a_config_release_of_a_wrong_fix_is_a_return_too(fake):
    await fails_in_production(fake)
    await fake.release("1.1.1", **hotfix_of(OLD))
    promotion = await deploy(fake, "1.1.1+cfg.1", type="Config", basedOn={"name": "payments-1.1.1"})
    assert f"is based on {OLD}, which is older than {MIGRATION}" in await fake.succeeded_message(promotion)


async def test_a_fix_in_yaml_is_irreversible_without_saying_so(fake):
    await fails_in_production(fake)
    await deploy(fake, "1.1.1", fails=True, **hotfix_of(MIGRATION))
    assert await failed(fake) == ["payments-1.1.1"]


async def test_a_fix_that_has_failed_may_be_tried_again(fake):
    await fails_in_production(fake)
    await deploy(fake, "1.1.1", fails=True, irreversible=["app"], **hotfix_of(MIGRATION))
    await fake.promote("payments-1.1.1", "production", name="again")
    await fake.advance(minutes=1)
    assert (await fake.phase("again"), await failed(fake)) == ("Succeeded", [])


async def test_a_fix_need_not_have_values_that_the_migration_has_dropped(fake):
    await fake.environment("production", PRODUCTION)
    await deploy(fake, "1.0.0", values={"app": {"oldTable": "bookings"}})
    await deploy(fake, "1.1.0", fails=True, irreversible=["app"], values={"app": {"newTable": "entries"}})
    fix = await deploy(fake, "1.1.1", values={"app": {"newTable": "entries"}}, **hotfix_of(MIGRATION))
    assert await fake.phase(fix) == "Succeeded"


async def test_a_fix_waits_if_it_drops_values_that_the_migration_has_brought(fake):
    await fake.environment("production", PRODUCTION)
    await deploy(fake, "1.0.0")
    await deploy(fake, "1.1.0", fails=True, irreversible=["app"], values={"app": {"newTable": "entries"}})
    fix = await deploy(fake, "1.1.1", **hotfix_of(MIGRATION))
    assert await fake.gate(fix, "Binding") == reasons.VALUES_DROPPED
    assert f"drops values that {MIGRATION} gives component app (newTable)" in await fake.succeeded_message(fix)


async def test_a_failed_config_release_is_no_later_code_than_its_base(fake):
    await fake.environment("production", PRODUCTION)
    await deploy(fake, "1.0.0", irreversible=["app"])
    await deploy(fake, "1.0.0+cfg.1", fails=True, irreversible=["app"], type="Config", basedOn={"name": OLD})
    assert await failed(fake) == ["payments-1.0.0-cfg.1"]
    assert await fake.phase(await deploy(fake, "1.0.1", **hotfix_of(OLD))) == "Succeeded"


async def test_a_regular_release_and_another_attempt_both_end_the_failure(fake):
    await fails_in_production(fake)
    await fake.promote(MIGRATION, "production", name="again")
    await fake.advance(minutes=1)
    assert (await fake.phase("again"), await failed(fake)) == ("Succeeded", [])

    await deploy(fake, "1.2.0", fails=True, irreversible=["app"])
    assert await fake.phase(await deploy(fake, "1.3.0")) == "Succeeded"
    await fake.delete("Promotion", "payments-1.3.0-production")
    await fake.settle()
    assert await failed(fake) == []


async def test_a_migration_that_was_applied_and_failed_its_test_has_failed_too(fake):
    await fake.environment("production", PRODUCTION | {"exit": SMOKE})
    await deploy(fake, "1.0.0")
    fake.helm.fail_test(APP)
    await deploy(fake, "1.1.0", irreversible=["app"])
    assert await failed(fake) == [MIGRATION]


async def test_a_failure_before_anything_was_applied_leaves_the_old_base(fake, monkeypatch):
    await fake.environment("production", PRODUCTION)
    await deploy(fake, "1.0.0")
    await fake.change("chg-2", await fake.release("1.1.0", irreversible=["app"]), "Manual")
    promotion = await fake.promote(MIGRATION, "production")
    await fake.settle()
    with monkeypatch.context() as patched:
        patched.setattr(fake.helm, "upgrade", AsyncMock(return_value=HelmResult(HelmOutcome.FAILED, "invalid object")))
        await fake.approve("chg-2")
        await fake.advance(minutes=1)
    assert (await fake.phase(promotion), await failed(fake)) == ("RolledBack", [])
    assert await fake.phase(await deploy(fake, "1.0.1", **hotfix_of(OLD))) == "Succeeded"


async def test_a_reversible_failure_leaves_the_old_base(fake):
    await fake.environment("production", PRODUCTION)
    await deploy(fake, "1.0.0")
    await deploy(fake, "1.1.0", fails=True)
    assert await failed(fake) == []
    assert await fake.phase(await deploy(fake, "1.1.1", **hotfix_of(OLD))) == "Succeeded"


async def test_new_values_that_fail_do_not_make_a_finished_migration_a_failed_one(fake):
    await fake.environment("integration", INTEGRATION)
    await fake.promote(await fake.release("1.0.0", irreversible=["app"]), "integration")
    await fake.advance(minutes=1)
    await fake.edit("Environment", "integration", values={"replicas": 3})
    fake.helm.fail(APP)
    await fake.promote(OLD, "integration", name="again")
    await fake.advance(minutes=1)
    assert (await fake.phase("again"), await failed(fake, "integration")) == ("Failed", [])


async def test_another_region_keeps_its_own_base(fake):
    await fake.environment("west", PRODUCTION)
    await fails_in_production(fake)
    for release, spec in ((OLD, None), ("payments-1.0.1", hotfix_of(OLD))):
        if spec:
            await fake.release("1.0.1", **spec)
        await fake.change(f"west-{release}", release, "Manual", environments=["west"])
        await fake.promote(release, "west")
        await fake.settle()
        await fake.approve(f"west-{release}")
        await fake.advance(minutes=1)
    assert (await fake.running("west"), await failed(fake, "west")) == ({"app": "1.0.1"}, [])


@pytest.mark.parametrize("cluster", ["eu", "us"])
async def test_a_failure_in_one_cluster_counts_for_all(fake, cluster):
    await regions(fake)
    await approved(fake)
    await fake.advance(hours=2)
    await deploy(fake, "1.1.0", fails=cluster == "eu", irreversible=["app"])
    if cluster == "us":
        fake.helm.fail(APP)
    await fake.advance(hours=2)
    assert await failed(fake) == [MIGRATION]

    assert await fake.phase(await deploy(fake, "1.1.1", **hotfix_of(OLD))) == "Rejected"
    await deploy(fake, "1.1.2", irreversible=["app"], **hotfix_of(MIGRATION))
    await fake.advance(hours=2)
    assert (versions(fake), await failed(fake)) == ({"eu": "1.1.2", "us": "1.1.2"}, [])


# Marking a release


async def test_the_short_form_can_be_irreversible_and_keeps_its_digest(fake):
    await fake.environment("integration", INTEGRATION)
    await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.advance(minutes=1)
    for version, marked in (("1.1.0", {}), ("1.2.0", {"reversible": False})):
        spec = await spec_of(fake, OLD) | {"version": version, "chart": fake.chart(), **marked}
        await fake.create("Release", f"payments-{version}", {k: v for k, v in spec.items() if k != "components"})
    fake.helm.fail(APP)
    promotion = await fake.promote("payments-1.2.0", "integration")
    await fake.advance(minutes=1)
    assert (await fake.phase(promotion), await failed(fake, "integration")) == ("Failed", ["payments-1.2.0"])
    assert len({(await fake.status("Release", name))["digest"] for name in (MIGRATION, "payments-1.2.0")}) == 1


async def test_the_commands_mark_a_release(tmp_path):
    company = await live(tmp_path)
    chart = company.chart()
    create = f"release create --application payments --chart {chart['oci']}:{chart['version']}"
    await company.run("jo", f"{create} --version 1.1.0 --irreversible")
    await company.run("jo", emergency("1.0.1", "--irreversible --set index=new"))
    assert [(await spec_of(company, name))["reversible"] for name in (MIGRATION, "payments-1.0.1")] == [False, False]
    assert "reversible" in await company.run("jo", f"{create} --version 1.1.0", exit_code=1)
