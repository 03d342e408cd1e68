"""An approval is for the version that its author has read, and a "no" for whatever the object has become."""

import json
import re
from contextlib import suppress
from typing import Any

import pytest

from lockflight.admission.manifest import PREFIX
from lockflight.devcluster.external import ClusterLike

from .attacks_governance import EDITS
from .conftest import SHIPPED, apply
from .world import API, MERGE_PATCH, ObjectWithEntries, RefusedError, World, attempts, digest, entry

KINDS = ["changerequests", "environments", "freezewindows", "releasecalendars", "standardchanges", "changesystems"]
NOES = [{"decision": "Rejected"}, {"decision": "Withdrawn"}, {"decision": "Withdrawn", "deferred": True}]
FIRST = {"generation": 1, "planDigest": digest("the plan")}
_EDITS: dict[str, Any] = {
    **EDITS,
    "changerequests": {"title": "Something else"},
    "changesystems": {"url": "https://other.example"},
}


def planned(world: World, plural: str) -> ObjectWithEntries:
    return world.planned(plural, who="jo" if plural == "changerequests" else "admin")


def edit(world: World, thing: ObjectWithEntries) -> ObjectWithEntries:
    world.send("admin", "PATCH", thing.path, {"spec": _EDITS[thing.plural]}, MERGE_PATCH)
    return thing


def versions(world: World, thing: ObjectWithEntries) -> list[tuple[int, str | None]]:
    return [(each["generation"], each.get("planDigest")) for each in world.entries(thing)]


@pytest.mark.parametrize("plural", KINDS)
@pytest.mark.parametrize("cause", ["was edited", "has had another plan"])
def test_the_short_patch_works_until_an_edit_or_a_new_plan_and_its_refusal_has_what_to_add(
    world: World, plural: str, cause: str
) -> None:
    thing = planned(world, plural)
    world.append_entries("alice", thing, entry())
    if cause == "was edited":
        world.plan(edit(world, thing), "another plan", generation=2)
    else:
        world.observe(thing, planDigest=digest("another plan"), replanned=True)

    with pytest.raises(RefusedError, match=f"{thing.name} {cause}, .* is in status.howToApprove: kubectl") as refused:
        world.append_entries("bob", thing, entry())

    (fields,) = re.findall(r'add ("generation".*") to the entry', refused.value.message)
    world.append_entries("bob", thing, entry() | json.loads(f"{{{fields}}}"))
    assert versions(world, thing) == [(1, digest("the plan")), (2 if "edited" in cause else 1, digest("another plan"))]


def test_a_restored_change_may_be_older_than_what_was_read(cluster: ClusterLike, world: World) -> None:
    origin = {"backup": "20261201-090000", "uid": "another", "createdAt": "2020-01-01T00:00:00Z"}
    manifest = world.manifest("changerequests") | {"restored": origin}
    # This installation is not one for a restore, so its policy lets nobody write that field.
    cluster.kubectl("delete", "validatingadmissionpolicybinding", f"{PREFIX}four-eyes")
    try:
        for _ in attempts("the restore"):
            with suppress(RefusedError):
                world.send("jo", "POST", f"{API}/namespaces/{world.namespace}/changerequests", manifest)
                break
    finally:
        apply(cluster, SHIPPED["four-eyes.yaml"])
        for _ in attempts("the policy to return"):
            try:
                copy = world.manifest("changerequests") | {"restored": origin}
                world.send("jo", "POST", f"{API}/namespaces/{world.namespace}/changerequests?dryRun=All", copy)
            except RefusedError:
                break
    change = ObjectWithEntries("changerequests", world.namespace, manifest["metadata"]["name"], "approvals")
    world.plan(change)
    with pytest.raises(RefusedError, match="was restored from a backup, so an approval has to name"):
        world.append_entries("alice", change, entry())
    world.append_entries("alice", change, entry() | FIRST)


def test_without_an_edit_the_plan_says_it_all(world: World) -> None:
    change = world.planned()
    world.observe(change, planDigest=digest("another plan"), replanned=True)
    world.append_entries("alice", change, entry(planDigest=digest("another plan")))
    assert versions(world, change) == [(1, digest("another plan"))]


def test_a_submission_and_a_label_are_no_edit(world: World) -> None:
    draft = world.planned(who="operator")
    world.append("jo", draft, "submissions", {"role": "requester"})
    world.send("jo", "PATCH", draft.path, {"metadata": {"labels": {"team": "payments"}}}, MERGE_PATCH)
    world.append_entries("alice", draft, entry())
    assert versions(world, draft) == [(1, digest("the plan"))]


@pytest.mark.parametrize("plural", KINDS)
@pytest.mark.parametrize("named", [{}, FIRST], ids=["short", "outdated"])
def test_a_no_is_recorded_for_the_current_version(world: World, plural: str, named: dict[str, Any]) -> None:
    thing = edit(world, planned(world, plural))
    for no in NOES:
        world.append_entries("alice", thing, entry() | no | named)
    world.plan(thing, "another plan", generation=2)
    for no in NOES:
        world.append_entries("bob", thing, entry() | no | named)
    assert versions(world, thing) == [(2, None)] * 3 + [(2, digest("another plan"))] * 3


def test_a_change_without_a_plan_can_be_rejected_even_by_a_relay_but_not_approved(world: World) -> None:
    change = world.make("changerequests")
    with pytest.raises(RefusedError, match="there is no plan yet"):
        world.append_entries("alice", change, entry() | FIRST)
    world.append_entries("relay", change, entry(decision="Rejected", onBehalfOf="bob"))
    assert versions(world, change) == [(1, None)]


def test_a_no_to_the_version_in_force_stays_one_to_that_version(world: World) -> None:
    rule = planned(world, "environments")
    world.observe(rule, inForce=FIRST)
    world.plan(edit(world, rule), "another plan", generation=2)
    world.append_entries("alice", rule, entry(decision="Withdrawn") | FIRST)
    world.append_entries("bob", rule, entry(decision="Withdrawn"))
    assert versions(world, rule) == [(2, digest("the plan")), (2, digest("another plan"))]


@pytest.mark.parametrize("plural", ["changerequests", "environments"])
def test_rejections_without_a_plan_cannot_fill_the_list(world: World, plural: str) -> None:
    thing = edit(world, planned(world, plural))
    for _ in range(4):
        world.append_entries("alice", thing, entry(decision="Rejected") | FIRST)
    with pytest.raises(RefusedError, match="you have reached the limit"):
        world.append_entries("alice", thing, entry(decision="Rejected") | FIRST)
