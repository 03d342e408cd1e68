"""Rules that ask for more roles than one object can list."""

from typing import Any

from tests.workflow.rules.test_governance import BASE, BOARD, HERE, OPEN_ENDED, _approved, _edit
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


async def test_an_edit_that_adds_too_many_roles_to_those_of_the_baseline_has_to_be_corrected(fake: FakeWorld) -> None:
    await _edit(fake, BASE, {"tier": "Production", "governance": BOARD})
    await fake.environment("production", PRODUCTION)
    await fake.settle()
    await _decide(fake, HERE, "board", "board")
    await _edit(fake, HERE, {**PRODUCTION, "governance": {"approvals": _roles("own", 8)}})
    _, reason, message = _approved(fake, HERE)
    assert reason == "EditInvalid"
    assert "spec.governance.approvals is 9 entries with those of the baseline: must be at most 8" in message
