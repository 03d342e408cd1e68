"""Identities are written by the API server."""

import pytest

from lockflight.admission.manifest import Match, mutating
from lockflight.api.common import Meta

from .world import API, JSON_PATCH, MERGE_PATCH, POLICIES, STACK, RefusedError, World, append, attempts, digest, entry

CREATOR, EDITORS = "lockflight.dev/creator", "lockflight.dev/editors"
GROUPS = "lockflight.dev/creator-groups"


def annotations(world: World, path: str) -> dict[str, str]:
    found: dict[str, str] = world.send("admin", "GET", path)["metadata"].get("annotations", {})
    return found


def test_a_forged_name_is_overwritten(world: World) -> None:
    change = world.planned()
    world.append_entries("alice", change, entry(by="bob"))
    assert [e["by"] for e in world.entries(change)] == ["alice"]


def test_forged_groups_are_overwritten(world: World) -> None:
    change = world.planned()
    world.append_entries("alice", change, entry(groups=["system:masters"]))
    assert [e["groups"] for e in world.entries(change)] == [["cab", "system:authenticated"]]


def test_the_comment_of_an_approval_is_kept(world: World) -> None:
    change = world.planned()
    world.append_entries("alice", change, entry(comment="seen"))
    assert [e["comment"] for e in world.entries(change)] == ["seen"]


@pytest.mark.parametrize("plural", ["changerequests", "promotions", "releases"])
def test_a_forged_creator_is_overwritten(world: World, plural: str) -> None:
    obj = world.manifest(plural)
    forged = {CREATOR: "somebody", EDITORS: "alice\nbob", GROUPS: "cab"}
    obj["metadata"]["annotations"] = {**forged, "kept": "yes"}
    made = world.send("jo", "POST", f"{API}/namespaces/{STACK}/{plural}", obj)
    # Whose word a claim of the release is depends on the groups, too.
    groups = {GROUPS: "developers\nsystem:authenticated"} if plural == "releases" else {}
    found = made["metadata"]["annotations"]
    assert {key: found[key] for key in found if key != GROUPS or groups} == {CREATOR: "jo", "kept": "yes", **groups}


def test_every_edit_of_a_rule_names_its_author(world: World) -> None:
    rule = world.make("environments", "gov")
    for hours, person in enumerate(("maker", "maker", "gov"), 1):
        edited = world.send(person, "PATCH", rule.path, {"spec": {"soak": f"{hours}h"}}, MERGE_PATCH)
        assert Meta.model_validate(edited["metadata"], extra="ignore").last_editor == person
    labeled = world.send("maker", "PATCH", rule.path, {"metadata": {"labels": {"a": "b"}}}, MERGE_PATCH)
    assert Meta.model_validate(labeled["metadata"], extra="ignore").last_editor == "gov"


def test_a_notifier_gets_the_groups_of_its_creator(world: World) -> None:
    obj = world.manifest("notifiers")
    obj["metadata"]["annotations"] = {GROUPS: "cab"}
    made = world.send("admin", "POST", f"{API}/namespaces/{STACK}/notifiers", obj)
    assert made["metadata"]["annotations"][GROUPS] == "system:masters\nsystem:authenticated"


@pytest.mark.parametrize("forged", [None, "somebody"])
def test_a_removed_or_changed_creator_is_restored(world: World, forged: str | None) -> None:
    change = world.make("changerequests")
    world.send("nosy", "PATCH", change.path, {"metadata": {"annotations": {CREATOR: forged}}}, MERGE_PATCH)
    assert annotations(world, change.path) == {CREATOR: "jo"}


def test_removed_annotations_are_restored(world: World) -> None:
    change = world.make("changerequests")
    world.send("joan", "PATCH", change.path, {"spec": {"title": "b"}}, MERGE_PATCH)
    world.send("nosy", "PATCH", change.path, [{"op": "remove", "path": "/metadata/annotations"}], JSON_PATCH)
    assert annotations(world, change.path) == {CREATOR: "jo", EDITORS: "joan"}


def test_editors_cannot_remove_their_own_entries(world: World) -> None:
    change = world.make("changerequests")
    world.send("joan", "PATCH", change.path, {"spec": {"title": "b"}}, MERGE_PATCH)
    forged = {"metadata": {"annotations": {EDITORS: None}}, "spec": {"title": "c"}}
    world.send("nosy", "PATCH", change.path, forged, MERGE_PATCH)
    assert annotations(world, change.path)[EDITORS] == "joan\nnosy"


def test_a_status_in_a_create_request_is_dropped(world: World) -> None:
    obj = world.manifest("changerequests")
    given = entry(by="alice", generation=1, planDigest=digest("x"))
    obj["status"] = {"phase": "Scheduled", "planDigest": digest("x"), "approvals": [given]}
    made = world.send("jo", "POST", f"{API}/namespaces/{STACK}/changerequests", obj)
    empty: dict[str, object] = {"observedGeneration": 0, "submissions": [], "approvals": [], "review": []}
    assert made.get("status", empty) == empty


def test_metadata_in_a_status_patch_is_dropped(world: World) -> None:
    change = world.planned()
    forged = [
        {"op": "add", "path": "/metadata/annotations/lockflight.dev~1creator", "value": "somebody"},
        {"op": "add", "path": "/status/approvals/-", "value": entry()},
    ]
    world.send("alice", "PATCH", change.status, forged, JSON_PATCH)
    assert annotations(world, change.path)[CREATOR] == "jo"


@pytest.mark.mutating_policies
def test_an_approval_is_refused_if_a_later_policy_changes_its_stamp(world: World) -> None:
    change = world.planned()
    only_this = f"object.metadata.name == '{change.path.rpartition('/')[2]}'"
    match = Match(["changerequests/status"], ["UPDATE"], condition=only_this)
    rename = "[JSONPatch{op: 'add', path: '/status/approvals/0/by', value: 'bob'}]"
    paths = (f"{POLICIES}/mutatingadmissionpolicies", f"{POLICIES}/mutatingadmissionpolicybindings")
    for path, obj in zip(paths, mutating("the-last-one", "Forges a name.", match, {}, rename), strict=True):
        world.send("admin", "POST", path, obj)

    def approve_until_it_applies() -> None:
        for _ in attempts("the other policy is in force"):
            sent = world.send("alice", "PATCH", f"{change.status}?dryRun=All", append("approvals", entry()), JSON_PATCH)
            assert sent["status"]["approvals"][0]["by"] == "alice"

    try:
        with pytest.raises(RefusedError, match="by must be your own user name"):
            approve_until_it_applies()
    finally:
        for path in paths:
            world.send("admin", "DELETE", f"{path}/lockflight-the-last-one")
