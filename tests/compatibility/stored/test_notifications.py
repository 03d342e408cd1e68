"""An upgrade repeats no notification: today's operator gives each request the ID under which a notifier stored it."""

import json

import pytest

from lockflight.workflow.notifications.requests import alarms
from tests.compatibility.stored.asked import FORMAT, asked_in
from tests.compatibility.stored.fixtures import FOLDER, Stored

RECORDED = json.loads((FOLDER / "asked.json").read_text())
SOONER = {"backed out and proposed again": ["862dc7a555cf716b"], "debts lapsed": ["fcbb16828aef3777"]}
"""Reviews of changes that have nothing left to cover. The released version only asks for them a day later."""


@pytest.mark.parametrize("name", RECORDED)
async def test_requests_and_reminders_keep_their_ids(name: str) -> None:
    world = Stored(FORMAT, name).world()
    asked = await asked_in(world)
    new = {item.id for item in alarms(world.process.deps, "payments")}
    soon, later = RECORDED[name]
    expected = [sorted([*soon, *SOONER.get(name, ())]), later]
    assert [[each for each in ids if each not in new] for ids in asked] == expected
