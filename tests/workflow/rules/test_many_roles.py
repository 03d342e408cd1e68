"""Rules that ask for more roles than one object can list."""

from typing import Any

import pytest

from lockflight.handlers.controller import reconcile
from lockflight.policy.rules import in_force
from lockflight.workflow.runtime.keys import Key
from tests.workflow.rules.test_governance import BASE, BOARD, FREEZE, HERE, OPEN_ENDED, ROOT, _approved, _edit, _status
from tests.workflow.test_standard import PATTERN
from tests.workflow.world import PRODUCTION, FakeWorld

NARROW = {**OPEN_ENDED, "environments": {"names": ["west"]}}


def _roles(prefix: str, number: int) -> list[dict[str, Any]]:
    return [{"role": f"{prefix}-{n}"} for n in range(number)]


async def _decide(world: FakeWorld, place: tuple[str, str, str], *roles: str, decision: str = "Approved") -> None:
    raw = world.cluster.raw(*place)
    status = raw["status"]
    bound = {"generation": raw["metadata"]["generation"], "planDigest": status["planDigest"], "decision": decision}
    entries = [{"role": role, "by": f"person-{n}-{role}", **bound} for n, role in enumerate(roles)]
    world.cluster.put({**raw, "status": {**status, "approvals": [*status.get("approvals", ()), *entries]}})
    await world.settle()


async def _freeze_under_nine_roles(world: FakeWorld) -> None:
    await _edit(world, BASE, {"tier": "Production", "governance": BOARD})
    for name in ("east", "west"):
        await world.environment(name, {**PRODUCTION, "governance": {"approvals": _roles(name, 4)}})
        await world.settle()
        roles = (each["role"] for each in _roles(name, 4))
        await _decide(world, ("Environment", "payments", name), "board", "board", *roles)
    await _edit(world, FREEZE, NARROW)


async def test_a_freeze_is_lifted_by_the_roles_of_all_environments(fake: FakeWorld) -> None:
    await _freeze_under_nine_roles(fake)
    await _edit(fake, FREEZE, {**NARROW, "lift": {"reason": "enough"}})
    *others, last = (each["role"] for each in _status(fake, FREEZE)["missingApprovals"])
    await _decide(fake, FREEZE, "board", *others)
    assert (len(others), _status(fake, FREEZE)["phase"]) == (8, "Active")
    await _decide(fake, FREEZE, last)
    assert _status(fake, FREEZE)["phase"] == "Lifted"


async def test_the_ninth_role_can_reject_a_wider_freeze(fake: FakeWorld) -> None:
    await _freeze_under_nine_roles(fake)
    await _edit(fake, FREEZE, OPEN_ENDED)
    promotion = await fake.promote(await fake.release("1.0.0"), "east")
    await fake.settle()
    assert await fake.gate(promotion, "Freeze") == "FreezeActive"
    await _decide(fake, FREEZE, _status(fake, FREEZE)["missingApprovals"][-1]["role"], decision="Rejected")
    assert await fake.gate(promotion, "Freeze") == "Passed"


@pytest.mark.parametrize("room", [None, 8])
async def test_no_role_is_forgotten_while_its_environment_is_unreadable(
    fake: FakeWorld, monkeypatch: pytest.MonkeyPatch, room: int | None
) -> None:
    if room:
        monkeypatch.setattr(in_force, "MAX_ROLES", room)
    await _freeze_under_nine_roles(fake)
    await _edit(fake, FREEZE, {**NARROW, "lift": {"reason": "enough"}})
    *others, _ = (each["role"] for each in _status(fake, FREEZE)["missingApprovals"])
    await _decide(fake, FREEZE, "board", *others)
    fake.process.store.put_broken(Key("Environment", "payments", "west"), "it is nested too deeply", status=None)
    for _ in range(2):
        await reconcile(fake.process.deps, Key(*FREEZE))
    status = _status(fake, FREEZE)
    assert status["phase"] == "Active"
    assert (len(status["governance"]["approvals"]), status["governance"].get("unlisted")) == (
        (8, 1) if room else (9, None)
    )


async def test_a_standard_change_asks_for_the_roles_of_all_its_environments(fake: FakeWorld) -> None:
    for name in ("east", "west"):
        control = {**PRODUCTION["changeControl"], "standard": {"catalog": _roles(name, 5)}}
        await fake.environment(name, {**PRODUCTION, "changeControl": control})
    place, pattern = ("StandardChange", ROOT, "patch"), {**PATTERN, "environments": ["east", "west"]}
    await _edit(fake, place, {"title": "Patch", "pattern": pattern, "validUntil": "2099-12-31"})
    assert len(_status(fake, place)["missingApprovals"]) == 10


async def test_an_edit_that_adds_too_many_roles_to_those_of_the_baseline_has_to_be_corrected(fake: FakeWorld) -> None:
    await _edit(fake, BASE, {"tier": "Production", "governance": BOARD})
    await fake.environment("production", PRODUCTION)
    await fake.settle()
    await _decide(fake, HERE, "board", "board")
    await _edit(fake, HERE, {**PRODUCTION, "governance": {"approvals": _roles("own", 8)}})
    _, reason, message = _approved(fake, HERE)
    assert reason == "EditInvalid"
    assert "spec.governance.approvals is 9 entries with those of the baseline: must be at most 8" in message


async def test_a_change_with_long_names_of_roles_can_be_approved(fake: FakeWorld) -> None:
    needs = _roles("information-security-and-risk-office", 7)
    await fake.environment("production", {**PRODUCTION, "changeControl": {"normal": {"approvals": needs}}})
    release = await fake.release("1.0.0")
    await fake.change("chg-1", release)
    promotion = await fake.promote(release, "production")
    await fake.settle()
    assert (await fake.status("ChangeRequest", "chg-1"))["approvalsSummary"].endswith("office-4 and 2 more")
    for n, need in enumerate(needs):
        await fake.approve("chg-1", f"person-{n}", role=need["role"])
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"
