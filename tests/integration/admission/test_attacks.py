"""Attacks: each one is refused by the policy that is meant for it."""

import pytest

from .attacks import ATTACKS, Attack
from .world import RefusedError, World, entry

# Where the message has branches, what this very attempt must read.
BRANCHES = {
    "deleting an environment before the operator looked at it": "the operator has not determined yet whether "
    "environment",
    "deleting a change that is being implemented": "this change is being implemented or reviewed",
    "system:masters deletes a release that runs": "this release runs somewhere or is being promoted",
    "deleting all at once": "this release runs somewhere or is being promoted",
    "lifting a freeze without the right": "you cannot lift this freeze: ask for the permission lift on freezewindows/",
    "the board shortens a freeze": "To end a freeze early, use lockflight -n ",
    "another role": "you cannot approve as 'ecab': ask for the permission approve on approvalroles/ecab in "
    "namespace admission",
    "a merge patch that drops a rejection": "patch lfchg",
    "approving an older generation": "your decision is for generation 1, but the current one is 2: review the "
    "object again",
}


@pytest.mark.parametrize("attack", ATTACKS, ids=lambda attack: attack.name)
def test_an_attack_is_refused(world: World, attack: Attack) -> None:
    with pytest.raises(RefusedError) as refused:
        attack.act(world, attack.who)
    assert f"ValidatingAdmissionPolicy 'lockflight-{attack.policy}'" in refused.value.message
    assert BRANCHES.get(attack.name, attack.says) in refused.value.message


def test_an_object_without_a_recorded_creator_cannot_be_approved(world: World) -> None:
    assert world.old is not None
    with pytest.raises(RefusedError, match="the creator of this object is unknown"):
        world.append_entries("alice", world.old, entry())
    world.append_entries("alice", world.old, entry(decision="Rejected"))
