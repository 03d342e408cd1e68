"""One write request after another fails in some way. The final state is always the same."""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.on_demand.faults.audit import flaws
from tests.on_demand.faults.conftest import Table
from tests.on_demand.faults.operator import CALM, Operator, Strike
from tests.on_demand.faults.proxy import Change, Fate, Weather
from tests.on_demand.faults.world import ClusterWorld
from tests.trails import verify_records
from tests.waiting import MAX_WAIT
from tests.workflow.scenarios import SCENARIOS, Scenario, repeated_revisions

TOGETHER = 16
"""The largest number of stacks in which a scenario runs at the same time, each with the fault at another request."""
SPACING = 5
"""Where the operator survives a fault, the same stack has the next one so many requests later."""
CATCHING_UP = 3 * MAX_WAIT
"""The longest wait for the final state, in seconds. All stacks finish their deployments at the same time."""


@dataclass(frozen=True, slots=True)
class Undisturbed:
    """A scenario without faults."""

    created: int
    """The number of objects that people create. The faults occur after the last one."""
    end: Mapping[str, Any]
    requests: int
    """The number of write requests after the last object was created."""


_known: dict[Scenario, Undisturbed] = {}


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda s: s.__name__)
async def test_the_operator_dies_at_every_request(
    operator: Operator, scenario: Scenario, folder: Path, table: Table
) -> None:
    """Each stack reaches another request, which is held. Then the operator is killed once, for all of them.

    Until then, nothing else is changed in such a stack, so that its state is the same as if it had been the only one.
    Dying after a request leaves the same state as dying before the next one.
    """
    expected = (await _undisturbed(operator, scenario, folder)).requests
    problems: list[str] = []
    points = 0
    while True:
        # At least one more than expected, to see that there is no other request.
        size = min(TOGETHER, max(expected + 1 - points, 1))
        struck, found = await _in_stacks(operator, scenario, folder, range(points + 1, points + 1 + size), "hold")
        points, problems = points + struck, problems + found
        if struck < size:
            break
    _report(table, f"{scenario.__name__}: killed", points, problems)


@pytest.mark.parametrize("status", [0, 409, 429, 500, 503])
@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda s: s.__name__)
async def test_every_request_of_the_operator_fails(
    operator: Operator, scenario: Scenario, status: int, folder: Path, table: Table
) -> None:
    """Every fifth request fails, and each of five stacks begins with another. Status 0: only the answer is lost."""
    await _undisturbed(operator, scenario, folder)
    fate: Fate = "refuse" if status else "lose"
    points, problems = await _in_stacks(operator, scenario, folder, range(1, SPACING + 1), fate, status)
    _report(table, f"{scenario.__name__}: {f'status {status}' if status else 'lost answer'}", points, problems)


def _report(table: Table, fault: str, points: int, problems: Sequence[str]) -> None:
    table.add(fault, points, len(problems))
    assert points, "no request was found"
    assert not problems, "\n".join(problems)


async def _in_stacks(
    operator: Operator, scenario: Scenario, folder: Path, first_faults: range, fate: Fate, status: int = 503
) -> tuple[int, list[str]]:
    """Run the scenario in one stack for each request number. Returns the number of faults, and what ended wrong."""
    kills = fate == "hold"
    worlds = [ClusterWorld(operator, folder) for _ in first_faults]
    strikes = [
        Strike(world.stack, number, fate, every=None if kills else SPACING)
        for world, number in zip(worlds, first_faults, strict=True)
    ]
    operator.proxy.weather = Weather(fate=partial(_first_fate, strikes), status=status)
    try:
        await asyncio.gather(*(_until_struck(scenario, *each) for each in zip(worlds, strikes, strict=True)))
    finally:
        # Also after a failure, or the held requests would keep their deployment slots in the next tests.
        if kills:
            await asyncio.to_thread(operator.kill)
            operator.proxy.weather = CALM
            await asyncio.to_thread(operator.restart)
    found = await asyncio.gather(*(_problems(scenario, *each) for each in zip(worlds, strikes, strict=True)))
    operator.proxy.weather = CALM
    return sum(len(strike.struck) for strike in strikes), [problem for problems in found for problem in problems]


async def _undisturbed(operator: Operator, scenario: Scenario, folder: Path) -> Undisturbed:
    if scenario not in _known:
        world = ClusterWorld(operator, folder / "undisturbed")
        counter = Strike(world.stack, 0, "hold")
        world.before_creating = lambda _: counter.arm()
        operator.proxy.weather = Weather(fate=counter)
        await scenario(world)
        end = await world.undisturbed_end()
        operator.proxy.weather = CALM
        world.remove()
        _known[scenario] = Undisturbed(world.created, end, counter.count)
    return _known[scenario]


def _first_fate(strikes: Sequence[Strike], change: Change) -> Fate:
    return next((fate for strike in strikes if (fate := strike(change)) != "pass"), "pass")


async def _until_struck(scenario: Scenario, world: ClusterWorld, strike: Strike) -> None:
    """Run the scenario until the fault has occurred, or until its end if there is no such request."""
    known = _known[scenario]

    def arm(number: int) -> None:
        if number == known.created:
            strike.arm()

    async def end() -> None:
        await world.ends(known.end, CATCHING_UP)
        await world.settle()

    world.before_creating = arm
    await scenario(world)
    # The fault can occur during either wait, and a stack with a held request never comes to rest.
    ended = asyncio.create_task(end())
    while not strike.struck and not ended.done():
        await asyncio.wait({ended}, timeout=0.2)
    if strike.struck:
        ended.cancel()
    else:
        await ended


async def _problems(scenario: Scenario, world: ClusterWorld, strike: Strike) -> list[str]:
    """What is different from the scenario without faults."""
    wanted = _known[scenario].end
    found = await asyncio.to_thread(problems_of, world, await world.ends(wanted, CATCHING_UP), wanted)
    await asyncio.to_thread(world.remove)
    faults = ", ".join(f"{number} ({change})" for number, change in strike.struck.items())
    return [f"{world.stack}, with faults at requests {faults}: {each}" for each in found]


def problems_of(world: ClusterWorld, state: Mapping[str, Any], wanted: Mapping[str, Any]) -> list[str]:
    found = [f"{key} is {state.get(key)}, not {wanted.get(key)}" for key in wanted if state.get(key) != wanted[key]]
    found += [f"{key} should not be there" for key in state.keys() - wanted.keys()]
    log = world.operator.cluster.audit_log
    assert log is not None
    for environment in world.environments:
        found += [f"{each} was made twice" for each in repeated_revisions(world.revisions(environment))]
        found += flaws(log, world, environment)
    return [*found, *(str(flaw) for flaw in verify_records(world.stack, world.records()))]
