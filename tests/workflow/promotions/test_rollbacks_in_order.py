"""Rollbacks go in the reverse order of ``requires``, and one that is ordered twice is carried out once."""

import asyncio
from contextlib import asynccontextmanager, suppress

import pytest

from tests.workflow.changes.test_consequences import ROLLBACK, shared
from tests.workflow.company import live
from tests.workflow.fixes import candidate_is_live
from tests.workflow.fleet import small_fleet
from tests.workflow.terminal import run_as
from tests.workflow.world import MAX_WAIT

TRAIN = "train rollback --reason INC-7"
URGENT = "emergency rollback payments --env production --incident INC-1"


def requires(application):
    return {"requires": [{"application": application, "version": ">=1.1"}]}


@shared
async def chain(folder):
    """ledger requires web, which requires api. That is neither the order of their names, nor its reverse."""
    fleet = await small_fleet(folder)
    await fleet.build_all("1.1.0", {"ledger": requires("web"), "web": requires("api")})
    await fleet.through_uat("2027-02-16")
    await fleet.to_production()
    await fleet.until("2027-02-23", 11)
    assert set(fleet.in_production().values()) == {"1.1.0"}
    fleet.helm.calls.clear()
    return fleet


def rolled_back(fleet):
    return [name.removesuffix("-app") for action, name in fleet.helm.calls if action == "rollback"]


async def order(world, person, line):
    """Run a command, but do not let the operator work yet."""
    result = await run_as(world, person, line.split(), world.stack)
    assert result.exit_code == 0, result.output
    return result.output


async def order_by_hand(fleet, *applications):
    for name in applications:
        await order(fleet, "jo", f"rollback {name} --env production --reason INC-7")


async def gate_requires(fleet, application):
    status = await fleet.status("Promotion", f"{application}-1.0.0-production-rollback")
    return next(each for each in status["gates"] if each["name"] == "Requires")


@asynccontextmanager
async def hanging_rollback(world):
    """The operator works in the background, until Helm is in the middle of a rollback."""
    done, before = world.helm.hang_next_rollback(), len(rolled_back(world))
    await world.watch()
    task = asyncio.ensure_future(world.process.settle())
    async with asyncio.timeout(MAX_WAIT):
        while len(rolled_back(world)) == before:  # noqa: ASYNC110 - it yields
            await asyncio.sleep(0)
    try:
        yield
    finally:
        done.set()
        with suppress(asyncio.CancelledError):
            await task


async def test_a_train_goes_back_in_the_reverse_order_of_its_requirements(tmp_path):
    fleet = await chain(tmp_path)
    said = await fleet.run("jo", TRAIN)
    assert said.index("ledger-1.1.0-production") < said.index("web-1.1.0-production") < said.index("api-1.1.0-prod")
    assert rolled_back(fleet) == ["ledger", "web", "api"]
    again = " ".join((await fleet.run("maya", TRAIN)).split())
    assert "web-1.1.0 was already rolled back in production to web-1.0.0, by jo on 2027-02-23" in again
    assert "3 done before" in again


async def test_the_operator_keeps_that_order_whatever_was_created_first(tmp_path):
    fleet = await chain(tmp_path)
    await order_by_hand(fleet, "api", "web", "ledger")
    await fleet.settle()
    assert rolled_back(fleet) == ["ledger", "web", "api"]


async def test_the_list_names_a_dependent_that_is_left_out_and_nothing_waits_for_it(tmp_path):
    fleet = await chain(tmp_path)
    said = " ".join((await fleet.run("jo", f"{TRAIN} --except ledger")).split())
    assert "ledger-1.1.0 runs in production and requires web >=1.1" in said
    assert rolled_back(fleet) == ["web", "api"]


async def test_no_rollback_waits_for_one_that_is_held(tmp_path):
    fleet = await chain(tmp_path)
    await fleet.run("petra", "hold --env production --application web --reason INC-8")
    await fleet.run("jo", TRAIN)
    assert sorted(rolled_back(fleet)) == ["api", "ledger"]


async def test_no_rollback_waits_for_one_that_is_unapproved(tmp_path):
    fleet = await chain(tmp_path)
    await fleet.run("carl", "train review web --role cab --summary fine")
    await fleet.run("jo", f"{TRAIN} api web --assessment small")
    assert rolled_back(fleet) == ["api"]


async def test_no_rollback_waits_for_one_that_has_failed(tmp_path):
    fleet = await chain(tmp_path)
    fleet.helm.fail("ledger-app")
    await fleet.run("jo", TRAIN)
    assert {name: fleet.in_production()[name] for name in ("web", "api")} == {"web": "1.0.0", "api": "1.0.0"}


@pytest.mark.parametrize("line", [ROLLBACK, f"{ROLLBACK} --to payments-1.0.0", URGENT, URGENT.replace(" payments", "")])
async def test_a_second_order_says_who_has_rolled_back_and_creates_nothing(tmp_path, line):
    company = await live(tmp_path)
    await candidate_is_live(company)
    await company.run("maya", ROLLBACK)
    before = set(company.cluster.stored())
    said = await company.run("jo", line)
    assert "payments-1.1.0 was already rolled back in production to payments-1.0.0, by maya on 2027-" in said
    assert "--to" in said
    assert "remove" not in said
    assert set(company.cluster.stored()) == before


async def test_a_second_order_while_the_first_waits_or_runs_creates_nothing(tmp_path):
    company = await live(tmp_path)
    await candidate_is_live(company)
    await order(company, "maya", ROLLBACK)
    ordered = "payments-1.1.0 is already being rolled back in production to payments-1.0.0, ordered by maya"
    assert ordered in await order(company, "jo", ROLLBACK)
    async with hanging_rollback(company):
        before = set(company.cluster.stored())
        for line in (ROLLBACK, URGENT):
            assert ordered in await order(company, "jo", line)
        assert set(company.cluster.stored()) == before


async def test_a_second_emergency_for_the_same_rollback_shows_the_first(tmp_path):
    company = await live(tmp_path)
    await candidate_is_live(company)
    await company.run("maya", f"{URGENT} --name first")
    before = set(company.cluster.stored())
    said = await company.run("jo", URGENT.replace("INC-1", "INC-2"))
    assert "ordered by maya" in said
    assert "approve first" in said
    assert set(company.cluster.stored()) == before
