"""A known failure needs a person: failed evidence of any type, and a release that keeps crashing upstream."""

import shlex

import pytest

from tests.workflow.company import live
from tests.workflow.measured import EMERGENCIES
from tests.workflow.terminal import run_as
from tests.workflow.test_health import HERE, Running
from tests.workflow.world import EVIDENCE, INTEGRATION, PRODUCTION, UAT, FakeWorld

NEW_IMAGE = {"app": {"greeting": "1.0.0", "image": "registry.example/app@sha256:" + "b" * 64}}
FAILED_SCAN = [*EVIDENCE, {"type": "security-scan", "result": "Failed"}]
CHANGE = "payments-1.0.1-production"
SCHEDULE = {"start": "2026-12-01T09:30:00Z", "end": "2026-12-01T12:00:00Z"}


async def says(world, person, line):
    """Run a command as it was printed, with its placeholders filled in."""
    line = line.replace("RISK", "harmless").replace("IMPACT", "none")
    result = await run_as(world, person, shlex.split(line.removeprefix("lockflight ")), world.stack)
    assert result.exit_code == 0, result.output
    await world.settle()
    return " ".join(result.output.split())


async def first_step(world, release):
    return (await world.status("Release", release))["nextSteps"][0]


# Failed evidence


def config_of(base):
    return {"type": "Config", "basedOn": {"name": base}}


async def signed_off_under_standard_change(company):
    await company.settle()
    await company.run("jo", "change new --release payments-1.0.1 --env production --standard patch-upgrade")
    await company.run("quinn", "sign-off payments-1.0.1-system-test --role qa")
    await company.run("bea", "sign-off payments-1.0.1-uat --role business")


async def test_evidence_that_fails_during_the_soak_stops_a_standard_change_until_it_is_replaced(tmp_path):
    company = await live(tmp_path)
    release = await company.release("1.0.1", values=NEW_IMAGE)
    await signed_off_under_standard_change(company)
    await company.attest(release, "e2e-tests", "Failed")
    await company.until("2027-02-02", 11)
    assert await company.running("production") == {"app": "1.0.0"}
    assert await company.gate(CHANGE, "StandardPattern") == "PatternExceeded"

    await company.attest(release, "e2e-tests", by="another-pipeline", reason="it works here")
    await company.settle()
    assert await company.gate(CHANGE, "StandardPattern") == "PatternExceeded"
    await company.attest(release, "e2e-tests", reason="the test database was down")
    await company.until("2027-02-04", 10)
    assert await company.running("production") == {"app": "1.0.1"}


async def test_a_release_that_comes_with_a_failure_is_tested_but_takes_a_normal_change(tmp_path):
    company = await live(tmp_path)
    release = await company.release("1.0.1", values=NEW_IMAGE, evidence=FAILED_SCAN)
    await company.settle()
    await company.run("jo", f"change new --release {release} --env production --standard patch-upgrade", exit_code=None)
    signed = await company.run("quinn", f"sign-off {release}-system-test --role qa")
    assert "warning: evidence security-scan failed, says jo" in signed
    await company.until("2027-02-04", 10)
    assert await company.running("production") == {"app": "1.0.0"}

    step = await first_step(company, release)
    assert "does not cover a release with failed evidence (security-scan)" in step["why"]
    await says(company, "jo", step["command"])
    assert "failed evidence: security-scan Failed (reported by jo)" in await says(company, "jo", f"diff {CHANGE}")
    assert (await company.status("ChangeRequest", CHANGE))["phase"] == "Authorize"


async def test_a_config_release_does_not_shed_the_failure_of_its_base(tmp_path):
    company = await live(tmp_path)
    base = await company.release("1.0.1", values=NEW_IMAGE, evidence=FAILED_SCAN)
    values = {"app": {**NEW_IMAGE["app"], "replicaCount": 3}}
    release = await company.release("1.0.2", values=values, **config_of(base))
    await company.change("chg", release, "HelmRollback", type="Standard", standardChangeRef={"name": "patch-upgrade"})
    await company.settle()
    waits_for = (await company.status("ChangeRequest", "chg"))["waitsFor"]
    assert "failed evidence in its base payments-1.0.1 (security-scan)" in waits_for
    assert "evidence security-scan, says jo" in await says(company, "jo", "diff chg")


async def test_a_failure_of_any_type_needs_an_approval_since_and_is_an_exception_in_the_record(fake: FakeWorld):
    await fake.environment("production", PRODUCTION)
    release = await fake.release("1.0.0")
    await fake.change("chg-1", release)
    await fake.settle()
    await fake.approve("chg-1")
    await fake.settle()
    await fake.attest(release, "e2e-tests", "Failed")
    promotion = await fake.promote(release, "production")
    await fake.settle()
    assert await fake.gate(promotion, "ChangeControl") == "ApprovalsMissing"

    assert "failed evidence: e2e-tests Failed" in await says(fake, "alice", "approve chg-1 --role cab")
    await fake.advance(minutes=1)
    assert await fake.phase(promotion) == "Succeeded"
    exceptions = (await says(fake, "jo", "report change chg-1")).partition("Exceptions")[2].partition("Who did what")[0]
    assert "e2e-tests Failed (reported by ci)" in exceptions


async def in_integration(world, version, **spec):
    release = await world.release(version, **spec)
    await world.promote(release, "integration")
    await world.advance(minutes=1)
    return release


async def base_in_integration(world, **spec):
    await world.environment("integration", INTEGRATION)
    await world.environment("production", PRODUCTION | {"promotesFrom": ["integration"]})
    return await in_integration(world, "1.0.0", **spec)


@pytest.mark.parametrize("base_is_live", [False, True])
async def test_a_failure_of_its_base_voids_the_approval_of_a_config_release_that_brings_it(fake, base_is_live):
    base = await base_in_integration(fake)
    if base_is_live:
        await fake.change("chg-0", base)
        await fake.promote(base, "production")
        await fake.settle()
        await fake.approve("chg-0")
        await fake.advance(minutes=1)
    release = await in_integration(
        fake, "1.0.0+cfg.1", name="cfg", values={"app": {"greeting": "hi"}}, **config_of(base)
    )
    await fake.change("chg-1", release, "HelmRollback" if base_is_live else "Uninstall")
    await fake.settle()
    await fake.approve("chg-1")
    await fake.settle()
    await fake.attest(base, "e2e-tests", "Failed")
    await fake.settle()
    promotion = await fake.promote(release, "production")
    await fake.advance(minutes=1)
    if not base_is_live:
        assert await fake.gate(promotion, "ChangeControl") == "ApprovalsMissing"
        assert "evidence e2e-tests, says ci" in await says(fake, "alice", "approve chg-1 --role cab")
        await fake.advance(minutes=1)
    assert await fake.phase(promotion) == "Succeeded"


async def test_an_upgrade_keeps_the_approval_of_a_config_release_whose_base_had_failed(fake: FakeWorld):
    base = await base_in_integration(fake, evidence=FAILED_SCAN)
    release = await in_integration(
        fake, "1.0.0+cfg.1", name="cfg", values={"app": {"greeting": "hi"}}, **config_of(base)
    )
    await fake.change("chg-1", release)
    await fake.settle()
    await fake.approve("chg-1")
    await fake.settle()
    status = await fake.status("ChangeRequest", "chg-1")
    assert status["earlierEvents"].pop("baseFailures")
    await fake.write_status("ChangeRequest", "chg-1", status)
    await fake.restart()
    promotion = await fake.promote(release, "production")
    await fake.advance(minutes=1)
    assert await fake.phase(promotion) == "Succeeded"


# Crashes


async def crashing_after_approval(*approvers, before_production="integration"):
    """Production asks for no soak. Its schedule has begun, and the release has crashed in integration since 09:01."""
    world = Running()
    await world.environment("integration", INTEGRATION)
    if before_production == "uat":
        await world.environment("uat", UAT | {"promotesFrom": ["integration"]})
    control = {"normal": {"approvals": [{"role": "cab", "count": len(approvers)}]}}
    control["emergency"] = {"approvals": [{"role": "cab"}]}
    await world.environment("production", PRODUCTION | {"promotesFrom": [before_production], "changeControl": control})
    release = await world.release("1.0.0")
    for name in dict.fromkeys(("integration", before_production)):
        promotion = await world.promote(release, name)
        await world.settle()
    if before_production == "uat":
        await world.sign_off(promotion, "bea")
    await world.change("chg", release, schedule=SCHEDULE)
    promotion = await world.promote(release, "production")
    await world.settle()
    for person in approvers:
        await world.approve("chg", person)
    await world.settle()
    world.crash()
    await world.minutes(32)
    assert await world.running("production") == {}
    assert await world.gate(promotion, "Soak") == "CrashesUnseen"
    return world, promotion


@pytest.mark.parametrize("before_production", ["integration", "uat"])
async def test_crashes_upstream_cost_one_approval_also_by_somebody_who_has_approved(before_production):
    world, promotion = await crashing_after_approval("alice", "bob", before_production=before_production)
    status = await world.status("ChangeRequest", "chg")
    assert (status["phase"], status["missingApprovals"]) == ("Scheduled", [{"role": "cab", "count": 1}])
    (step,) = (await world.status("Release", "payments-1.0.0"))["nextSteps"]
    assert ("alice" in step["barred"], step["kubectl"]) == (False, status["howToApprove"])

    assert "this version keeps crashing in integration" in await says(world, "alice", step["command"])
    await world.advance(minutes=1)
    assert await world.phase(promotion) == "Succeeded"
    assert not (await world.status("ChangeRequest", "chg")).get("missingApprovals")


async def test_the_gate_opens_by_itself_when_the_crashes_stop():
    world, promotion = await crashing_after_approval("alice")
    del world.pods[HERE]
    await world.minutes(15)
    assert await world.phase(promotion) == "Succeeded"


async def test_neither_a_restart_nor_removing_what_crashes_nor_a_withdrawn_approval_opens_the_gate():
    world, promotion = await crashing_after_approval("alice")
    await world.restart()
    await world.approve("chg", "bob")
    await world.approve("chg", "bob", "Withdrawn")
    read = world._read

    async def nothing_in_integration(namespace, refs, *, pods):
        return await read(namespace, () if namespace == HERE else refs, pods=pods)

    world._read = nothing_in_integration
    await world.minutes(15)
    assert (await world.health())[0]["state"] == "Gone"
    assert await world.gate(promotion, "Soak") == "CrashesUnseen"

    world._read = read
    await replace_in_integration(world)
    assert await world.gate(promotion, "Soak") == "CrashesUnseen"


async def replace_in_integration(world):
    del world.pods[HERE]
    fix = await world.promote(await world.release("1.0.1"), "integration")
    await world.minutes(15)
    assert await world.phase(fix) == "Succeeded"


async def test_the_fix_that_replaces_it_upstream_does_not_send_the_crashing_release_to_production():
    world, promotion = await crashing_after_approval("alice")
    await replace_in_integration(world)
    assert (await world.running("production"), await world.gate(promotion, "Soak")) == ({}, "CrashesUnseen")

    (soak,) = (each for each in (await world.status("Promotion", promotion))["gates"] if each["name"] == "Soak")
    assert "this version kept crashing in integration" in await says(world, "alice", soak["steps"][0]["command"])
    await world.advance(minutes=1)
    assert await world.phase(promotion) == "Succeeded"


@pytest.mark.parametrize("crashes", ["go on", "have stopped"])
async def test_a_cluster_in_which_it_is_gone_does_not_hide_that_it_crashed_in_another_until_it_was_replaced(crashes):
    world = Running()
    await world.integration_in_two_clusters()
    await world.environment("production", PRODUCTION | {"promotesFrom": ["integration"]})
    release = await in_integration(world, "1.0.0")
    await world.change("chg", release)
    read = world._read

    async def nothing_in_eu(namespace, refs, *, pods):
        return await read(namespace, () if namespace == f"eu/{HERE}" else refs, pods=pods)

    world._read = nothing_in_eu
    await world.minutes(2)
    await world.approve("chg")
    await world.minutes(1)
    world.crash(namespace=f"us/{HERE}")
    await world.minutes(8)
    assert [each["state"] for each in await world.health()] == ["Gone", "Crashing"]
    world.pods.clear()
    await world.minutes(15 if crashes == "have stopped" else 0)
    world._read = read
    await in_integration(world, "1.0.1")
    await world.minutes(2)

    promotion = await world.promote(release, "production")
    await world.advance(minutes=1)
    assert (await world.gate(promotion, "Soak") == "CrashesUnseen") == (crashes == "go on")
    assert await world.running("production") == ({} if crashes == "go on" else {"app": "1.0.0"})


async def test_a_release_that_was_verified_upstream_after_it_was_replaced_needs_no_further_approval():
    world = Running()
    await world.environment("integration", INTEGRATION)
    await world.environment("uat", UAT | {"promotesFrom": ["integration"]})
    await world.environment("production", PRODUCTION | {"promotesFrom": ["uat"]})
    release = await world.release("1.0.0")
    await world.promote(release, "integration")
    await world.change("chg", release)
    await world.settle()
    await world.approve("chg")
    await world.settle()
    world.crash()
    await world.minutes(6)
    await replace_in_integration(world)
    tested = await world.promote(release, "uat")
    await world.settle()
    await world.sign_off(tested, "bea")
    promotion = await world.promote(release, "production")
    await world.advance(minutes=1)
    assert await world.phase(promotion) == "Succeeded"


async def test_crashes_that_no_regular_check_has_seen_yet_stop_the_start():
    world = Running()
    await world.environment("integration", INTEGRATION)
    await world.environment("production", PRODUCTION | {"promotesFrom": ["integration"]})
    release = await world.release("1.0.0")
    await world.promote(release, "integration")
    await world.change("chg", release, schedule=SCHEDULE)
    promotion = await world.promote(release, "production")
    await world.settle()
    await world.approve("chg")
    await world.minutes(1)
    world.crash()
    await world.advance(minutes=32)
    assert (await world.running("production"), await world.gate(promotion, "Soak")) == ({}, "CrashesUnseen")


async def test_an_emergency_does_not_wait_for_crashes_that_begin_after_its_approval():
    world = Running()
    await world.environment("integration", INTEGRATION)
    await world.environment("production", PRODUCTION | EMERGENCIES | {"promotesFrom": ["integration"]})
    release = await world.release("1.0.0")
    await world.promote(release, "integration")
    await world.emergency("chg", release)
    await world.settle()
    await world.approve("chg")
    await world.settle()
    world.crash()
    await world.minutes(6)
    promotion = await world.promote(release, "production")
    await world.advance(minutes=1)
    assert await world.phase(promotion) == "Succeeded"


async def test_crashes_exclude_a_standard_change_and_the_step_makes_it_a_normal_one():
    world = Running()
    await world.environment("integration", INTEGRATION)
    control = PRODUCTION["changeControl"] | {"standard": {"catalog": [{"role": "cab"}]}}
    await world.environment("production", PRODUCTION | {"promotesFrom": ["integration"], "changeControl": control})
    release = await world.release("1.0.0")
    await world.promote(release, "integration")
    await world.change("chg", release, type="Standard", standardChangeRef={"name": "patch"})
    promotion = await world.promote(release, "production")
    await world.settle()
    world.crash()
    await world.minutes(6)
    (soak,) = (each for each in (await world.status("Promotion", promotion))["gates"] if each["name"] == "Soak")
    assert (soak["reason"], "a standard change does not cover" in soak["message"]) == ("CrashesUnseen", True)

    await says(world, "jo", soak["steps"][0]["command"])
    await says(world, "alice", "approve chg --role cab")
    await world.advance(minutes=1)
    assert await world.phase(promotion) == "Succeeded"


# A soak without an upstream environment


@pytest.mark.parametrize("soak", ["24h", "0s"])
async def test_approvers_read_that_nothing_soaks_where_no_environment_comes_before(fake: FakeWorld, soak):
    await fake.environment("production", PRODUCTION | {"soak": soak})
    release = await fake.release("1.0.0")
    await fake.change("chg-1", release)
    promotion = await fake.promote(release, "production")
    await fake.settle()
    (gate,) = (each for each in (await fake.status("Promotion", promotion))["gates"] if each["name"] == "Soak")
    approved = await says(fake, "alice", "approve chg-1 --role cab")
    await fake.advance(minutes=1)
    assert await fake.phase(promotion) == "Succeeded"
    for text in (gate["message"], approved, await says(fake, "jo", "report change chg-1")):
        assert ("nothing soaks, although the rules ask for 24h" in text) == (soak == "24h"), text
