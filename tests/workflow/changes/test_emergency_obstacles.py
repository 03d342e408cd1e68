"""An emergency learns before its approval what else holds it."""

import json
from typing import Any

import pytest

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import API_VERSION
from lockflight.policy.changes.obstacles import describe_closed_gates
from lockflight.policy.notifications import payloads
from lockflight.policy.notifications.message import Message
from tests.asking import requests_of
from tests.workflow.changes.test_emergency import PRODUCTION, RELEASE, TO_PRODUCTION
from tests.workflow.world import ROOT, SMOKE, UAT, FakeWorld

FREEZE = {"reason": "year end", "timeZone": "UTC", "start": "2020-01-01T00:00:00"}
OVERRIDE = {"approvals": [{"role": "cab", "count": 2}], "emergency": [{"role": "cto"}]}


@pytest.fixture
async def world() -> FakeWorld:
    """A release that has neither evidence nor its soak time, both of which an emergency skips."""
    made = FakeWorld()
    await made.environment("uat", UAT | {"exit": SMOKE})
    await made.environment("production", PRODUCTION)
    await made.release("1.0.0", evidence=[])
    await made.promote(RELEASE, "uat")
    await made.settle()
    return made


def company_freeze(world: FakeWorld, **spec: Any) -> None:
    metadata = {"name": "year-end", "namespace": ROOT}
    world.cluster.put({"apiVersion": API_VERSION, "kind": "FreezeWindow", "metadata": metadata, "spec": FREEZE | spec})


async def raised(world: FakeWorld, *, promote: bool = True) -> ChangeRequest:
    await world.emergency("chg-77", RELEASE)
    if promote:
        await world.promote(RELEASE, "production", changeRequestRef={"name": "chg-77"})
    return await settled(world)


async def settled(world: FakeWorld) -> ChangeRequest:
    await world.settle()
    return ChangeRequest.model_validate(await world.raw("ChangeRequest", "chg-77"))


@pytest.mark.parametrize("promote", [True, False])
async def test_what_the_approval_opens_or_skips_is_no_obstacle(world: FakeWorld, promote: bool) -> None:
    change = await raised(world, promote=promote)
    assert change.status.phase == "Authorize"
    assert change.status.obstacles == ()


@pytest.mark.parametrize("promote", [True, False])
async def test_all_obstacles_are_named_before_the_approval(world: FakeWorld, promote: bool) -> None:
    company_freeze(world, override=OVERRIDE, end="2027-01-04T00:00:00")
    await world.freeze()
    await world.edit("Release", RELEASE, hold={"reason": "under investigation"})
    change = await raised(world, promote=promote)
    assert [gate.gate for gate in change.status.obstacles] == ["Hold", "Freeze"]
    said = dict(describe_closed_gates(change))
    assert "under investigation" in next(iter(said))
    assert said[f"production: company-wide freeze {ROOT}/year-end (year end) until 2027-01-04 00:00Z"] == (
        (
            "1 cto can override it. Before anybody approves, the requester runs: lockflight -n payments change "
            "override chg-77 --freeze year-end --reason INC-77"
        ),
        "To approve the override: lockflight -n payments approve chg-77 --role cto",
        (
            f"Whoever may edit freezes in {ROOT} can lift it for everybody, with the approval of 2 cab: "
            f"lockflight -n {ROOT} freeze lift year-end --reason INC-77"
        ),
        f"To approve lifting it: lockflight -n {ROOT} rule approve lffw/year-end --role cab",
    )
    assert said["production: freeze payments/stop (stop) until it is lifted"][0] == "It cannot be overridden."


async def test_an_obstacle_that_only_follows_from_another_gives_no_advice(world: FakeWorld) -> None:
    untested = await world.release("1.1.0")
    await world.emergency("chg-77", untested)
    await world.promote(untested, "production", changeRequestRef={"name": "chg-77"})
    said = {each.gate: each.message for each in (await settled(world)).status.obstacles}
    assert "lockflight" in said["Order"]
    assert said["Artifacts"].endswith("see gate Order")


async def test_every_channel_tells_the_approver(world: FakeWorld) -> None:
    company_freeze(world, override=OVERRIDE)
    items = tuple(requests_of(await raised(world)))
    message, base = Message(items, items), "https://lockflight.example"
    mail = payloads.email(message, base, "a@bank.example", ["b@bank.example"], world.clock.now()).get_content()
    posts = [each(message, base).body.decode() for each in (payloads.slack, payloads.teams, payloads.webhook)]
    for text in (mail, *posts):
        assert f"company-wide freeze {ROOT}/year-end (year end)" in text
        assert "change override chg-77 --freeze year-end" in text
    (freeze,) = json.loads(posts[-1])["items"][0]["obstacles"][0]["freezes"]
    assert (freeze["name"], freeze["override"]) == ("year-end", [{"role": "cto", "count": 1}])


async def test_following_the_advice_gets_the_emergency_through(world: FakeWorld) -> None:
    company_freeze(world, override=OVERRIDE)
    await raised(world)
    await world.edit("ChangeRequest", "chg-77", freezeOverride={"windows": ["year-end"], "justification": "INC-77"})
    ((_, ways_past),) = describe_closed_gates(await settled(world))
    assert ways_past[0] == "The change asks to override it, which needs the approval of 1 cto."
    await world.approve("chg-77", "erin", role="ecab")
    await world.approve("chg-77", "carla", role="cto")
    assert (await settled(world)).status.obstacles == ()
    assert await world.phase(TO_PRODUCTION) == "Succeeded"


async def test_a_freeze_that_exempts_emergencies_is_no_obstacle(world: FakeWorld) -> None:
    company_freeze(world, exempt={"changeTypes": ["Emergency"]})
    assert (await raised(world)).status.obstacles == ()


async def test_an_emergency_rollback_is_not_taken_for_a_downgrade(world: FakeWorld) -> None:
    for version in ("1.0.0", "1.1.0"):
        name = f"payments-{version}" if version == "1.0.0" else await world.release(version)
        if version != "1.0.0":
            await world.promote(name, "uat")
        await world.emergency(f"chg-{version}", name, "HelmRollback" if version != "1.0.0" else "Uninstall")
        await world.promote(name, "production")
        await world.settle()
        await world.approve(f"chg-{version}", "erin", role="ecab")
        await world.settle()
    assert await world.running("production") == {"app": "1.1.0"}
    await world.freeze()
    await world.emergency("chg-77", RELEASE, "HelmRollback")
    assert [gate.gate for gate in (await settled(world)).status.obstacles] == ["Freeze"]
