"""The same histories take the same course on the fakes and on a real API server with real Helm."""

import asyncio

import pytest

from tests.simulation.history import play, play_on
from tests.simulation.judge.model import Model
from tests.simulation.real import RealStage, portable
from tests.simulation.stories import history_of
from tests.workflow.conftest import prepared, world  # noqa: F401 - fixtures

SEEDS = (19, 35)


@pytest.mark.parametrize("world", [pytest.param("real", marks=pytest.mark.cluster)], indirect=True)
@pytest.mark.parametrize("seed", SEEDS)
async def test_a_history_takes_the_same_course(world, seed):  # noqa: F811
    history = portable(history_of(seed))
    in_memory = await asyncio.to_thread(play, history)

    real = await play_on(RealStage(world, Model(history.rules)), history)

    assert [str(finding) for finding in real.findings] == []
    assert real.story == in_memory.story
