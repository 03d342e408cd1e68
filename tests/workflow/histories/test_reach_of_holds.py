"""A hold stops the Config releases of its release, and a late fix stops its candidate. Other builds go on."""

import shlex

import pytest

from tests.workflow.company import Company, beginning, live
from tests.workflow.fixes import NEW, candidate_approved
from tests.workflow.reader import Reader
from tests.workflow.terminal import run_as
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

BASE, CANDIDATE, REQUEST = "payments-1.1.0", "payments-1.1.0-production", "payments-1.1.1-production"


async def say(world: FakeWorld, line: str) -> str:
    result = await run_as(world, "jo", shlex.split(line.removeprefix("lockflight ")), world.stack)
    assert result.exit_code == 0, result.output
    await world.settle()
    return result.output


async def ship(world: FakeWorld, release: str, strategy: str = "HelmRollback") -> str:
    await world.settle()
    await world.change(f"chg-{release}", release, strategy)
    promotion = await world.promote(release, "production")
    await world.settle()
    await world.approve(f"chg-{release}")
    await world.advance(minutes=1)
    return promotion


async def with_base(world: FakeWorld, **production: object) -> None:
    """1.0.0 is live, and 1.1.0 runs in integration."""
    await world.environment("integration", {"tier": "Integration"})
    await world.environment("production", {**PRODUCTION, "promotesFrom": ["integration"], **production})
    await ship(world, await world.release("1.0.0"), "Uninstall")
    await world.release("1.1.0")
    await world.settle()


async def config_of(world: FakeWorld, base: str, number: int = 1) -> str:
    spec = {"type": "Config", "basedOn": {"name": base}, "source": {"branch": "main", "tag": "v1.1.0"}}
    release = await world.release(f"1.1.0+cfg.{number}", name=f"{BASE}-cfg.{number}", **spec)
    await world.settle()
    return release


# Config releases


@pytest.mark.parametrize("length", [1, 2])
async def test_a_config_release_waits_until_the_hold_of_its_base_ends(fake: FakeWorld, length: int) -> None:
    await with_base(fake)
    config = BASE
    for number in range(1, length + 1):
        config = await config_of(fake, config, number)
    await say(fake, f"hold {BASE} --reason 'The image corrupts refunds'")
    promotion = await ship(fake, config)
    assert (await fake.running("production"), await fake.gate(promotion, "Hold")) == ({"app": "1.0.0"}, "ReleaseHeld")
    (step,) = (await fake.status("Promotion", promotion))["nextSteps"]
    assert f"a Config release of {BASE}, and inherits its hold (The image corrupts refunds)" in step["why"]
    await say(fake, step["command"])
    assert await fake.phase(promotion) == "Succeeded"


async def test_a_hold_of_the_base_counts_before_the_watch_reports_it(fake: FakeWorld) -> None:
    await with_base(fake)
    config = await config_of(fake, BASE)
    fake.helm.observe = lambda _: fake.edit_before_watch("Release", BASE, hold={"reason": "Leak"})
    assert await fake.phase(await ship(fake, config)) == "RolledBack"


async def test_a_config_release_that_was_stopped_and_left_in_place_is_not_tried_again(fake: FakeWorld) -> None:
    await with_base(fake)
    config = await config_of(fake, BASE)
    fake.helm.observe = lambda _: fake.edit_before_watch("Release", BASE, hold={"reason": "Leak"})
    assert await fake.phase(await ship(fake, config, "Manual")) == "Failed"
    again = await fake.promote(config, "production", name="again")
    await fake.settle()
    assert await fake.gate(again, "Hold") == "ReleaseHeld"


async def test_a_held_release_that_is_live_still_gets_config_releases(fake: FakeWorld) -> None:
    await with_base(fake)
    await ship(fake, BASE)
    await say(fake, f"hold {BASE} --reason 'Turn the export off'")
    for number in (1, 2):
        assert await fake.phase(await ship(fake, await config_of(fake, BASE, number))) == "Succeeded"


async def test_a_config_release_does_not_bring_back_what_was_rolled_back_and_held(fake: FakeWorld) -> None:
    await with_base(fake)
    await ship(fake, BASE)
    await say(fake, "rollback payments --env production --reason Errors")
    await say(fake, f"hold {BASE} --reason Errors")
    assert await fake.gate(await ship(fake, await config_of(fake, BASE)), "Hold") == "ReleaseHeld"


async def test_an_emergency_does_not_inherit_the_hold_of_its_base(fake: FakeWorld) -> None:
    control = {**PRODUCTION["changeControl"], "emergency": {"approvals": [{"role": "ecab", "count": 1}]}}
    await with_base(fake, changeControl=control)
    config = await config_of(fake, BASE)
    await say(fake, f"hold {BASE} --reason Leak")
    await fake.emergency("inc", config, "HelmRollback")
    promotion = await fake.promote(config, "production")
    await fake.settle()
    await fake.approve("inc", "erin", role="ecab")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"


@pytest.mark.parametrize("spec", [{}, {"type": "Hotfix", "basedOn": {"name": BASE}}], ids=["build", "hotfix"])
async def test_other_successors_do_not_inherit_a_hold(fake: FakeWorld, spec: dict) -> None:
    await fake.environment("integration", INTEGRATION)
    await fake.release("1.1.0", hold={"reason": "Given up"})
    promotion = await fake.promote(await fake.release("1.1.1", **spec), "integration")
    await fake.settle()
    assert await fake.gate(promotion, "Hold") == "Passed"


@pytest.mark.parametrize("production", [{}, {"hold": {"reason": "Outage"}}], ids=["open", "production is held"])
async def test_a_hold_names_the_waiting_releases_that_contain_it_and_go_on(fake: FakeWorld, production: dict) -> None:
    await with_base(fake)
    await fake.edit("Environment", "production", **production)
    await fake.release("1.3.0")
    for release in (await config_of(fake, BASE), await fake.release("1.0.5"), await fake.release("1.2.0")):
        await fake.change(f"chg-{release}", release, "HelmRollback")
    await fake.settle()
    (note,) = (each for each in (await say(fake, f"hold {BASE} --reason Leak")).splitlines() if each.startswith("!"))
    assert note.startswith(f"! payments-1.2.0 contains {BASE}, and is not stopped")
    await say(fake, note.partition("run ")[2].replace("WHY", "Leak"))
    assert "contains" not in await say(fake, f"hold {BASE} --reason Leak")


# Requests to replace a candidate


@beginning
async def fix_raised(company: Company) -> None:
    """On the day before the train of the approved 1.1.0."""
    await candidate_approved(company)
    await company.until("2027-02-22", 15)
    await company.run("jo", f"{NEW} {await company.build('payments', '1.1.1')} --replaces {BASE}")


@pytest.fixture
async def company(tmp_path) -> Company:
    company = await live(tmp_path)
    await fix_raised(company)
    return company


@pytest.mark.parametrize("end", ["the printed command", "rejection"])
async def test_a_candidate_waits_until_the_request_to_replace_it_has_ended(company: Company, end: str) -> None:
    train = await company.run("rita", "train")
    assert "0 of 1 release is ready" in train
    assert "At risk" in train
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.0.0"}
    assert await company.gate(CANDIDATE, "Hold") == "ReplacementRequested"
    if end == "rejection":
        await company.run("carl", f"reject {REQUEST} --role cab --reason 'Too late'")
    else:
        why = (await company.status("Release", BASE))["nextSteps"][0]["why"]
        await Reader(company, BASE).obey(why)
    assert await company.running("production") == {"app": "1.1.0"}


async def test_a_request_that_is_on_hold_still_stops_the_candidate(company: Company) -> None:
    await company.run("jo", f"change hold {REQUEST} --reason 'Not sure yet'")
    await company.until("2027-02-23")
    assert await company.gate(CANDIDATE, "Hold") == "ReplacementRequested"


async def test_a_request_stops_the_candidate_before_its_fix_is_built(tmp_path) -> None:
    company = await live(tmp_path)
    await candidate_approved(company)
    await company.until("2027-02-22", 15)
    await company.change(REQUEST, "payments-1.1.1", "HelmRollback", replaces={"release": BASE, "train": "2027.02"})
    await company.until("2027-02-23")
    assert await company.gate(CANDIDATE, "Hold") == "ReplacementRequested"
    await Reader(company, BASE).follow(until=f"change cancel {REQUEST}")
    assert await company.running("production") == {"app": "1.1.0"}


async def test_a_request_stops_no_emergency_of_the_candidate(company: Company) -> None:
    await company.run("jo", f"emergency deploy {BASE} --env production --incident INC-1 --name inc")
    await company.run("erin", "approve inc --role ecab")
    assert await company.running("production") == {"app": "1.1.0"}


async def test_a_hold_of_a_candidate_does_not_say_that_its_late_fix_goes_on(company: Company) -> None:
    assert "is not stopped" not in await company.run("jo", f"hold {BASE} --reason Leak")
