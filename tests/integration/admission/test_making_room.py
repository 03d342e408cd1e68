"""The operator removes decisions on replaced versions of a rule, and can do nothing else to the list."""

import pytest

from .attacks_governance import EDITS, rule
from .world import MERGE_PATCH, RefusedError, World, entry


@pytest.mark.parametrize("plural", ["standardchanges", "environments"])
def test_the_operator_removes_only_what_it_counts_and_no_current_rejection(world: World, plural: str) -> None:
    thing = rule(world, plural)
    world.append_entries("alice", thing, entry(decision="Rejected"))
    world.send("gov", "PATCH", thing.path, {"spec": EDITS[plural]}, MERGE_PATCH)
    world.plan(thing, "another plan", generation=2)
    world.append_entries("alice", thing, entry(decision="Rejected"))
    replaced, current = world.entries(thing)
    one = {"count": 1, "until": "2027-01-01T00:00:00Z", "kept": [1]}

    for status in (
        {"approvals": [current]},
        {"approvals": [replaced], "removedApprovals": one},
        {"approvals": [current | {"decision": "Approved"}], "removedApprovals": one},
    ):
        with pytest.raises(RefusedError, match="only people can write"):
            world.observe(thing, **status)
    with pytest.raises(RefusedError):
        world.send("alice", "PATCH", thing.status, {"status": {"approvals": [current]}}, MERGE_PATCH)

    world.observe(thing, approvals=[current], removedApprovals=one)
    world.append_entries("bob", thing, entry() | world.version(thing))
    assert [each["decision"] for each in world.entries(thing)] == ["Rejected", "Approved"]
