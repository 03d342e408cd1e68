"""No refusal of a no prints a yes, and a placeholder is no statement."""

import json
import re
from dataclasses import dataclass, field, replace
from typing import Any

import pytest

from .world import JSON_PATCH, MERGE_PATCH, ObjectWithEntries, RefusedError, World, entry

REVIEW = {"role": "cab", "outcome": "Successful", "summary": "As planned"}
RESULT = {"role": "ops", "step": "load", "result": "Passed"}
EVIDENCE = {"type": "unit-tests", "result": "Passed"}
REJECTED, FAILED = {"decision": "Rejected"}, {"result": "Failed"}


@dataclass(frozen=True)
class Entries:
    """A list, somebody who may append to it, an entry, and what turns that into a no."""

    plural: str
    name: str
    who: str
    yes: dict[str, Any]
    no: dict[str, Any]
    status: dict[str, Any] = field(default_factory=dict)
    maker: str = "jo"

    def of_new_object(self, world: World) -> ObjectWithEntries:
        thing = world.planned(self.plural, who=self.maker)
        world.observe(thing, **self.status)
        return replace(thing, entries=self.name)


STEPS = {"phase": "Deploying", "steps": [{"name": "load", "state": "Authorized", "role": "ops"}]}
LISTS = {
    "approvals": Entries("changerequests", "approvals", "alice", entry(), REJECTED),
    "deferrals": Entries("changerequests", "approvals", "alice", entry(), {"decision": "Withdrawn", "deferred": True}),
    "rules": Entries("environments", "approvals", "alice", entry(), REJECTED, maker="gov"),
    "signOffs": Entries("promotions", "signOffs", "quinn", entry("qa"), REJECTED),
    "attestations": Entries("promotions", "attestations", "quinn", RESULT, FAILED, STEPS),
    "evidence": Entries("releases", "evidence", "quinn", EVIDENCE, FAILED),
    "review": Entries("changerequests", "review", "alice", REVIEW, {"outcome": "Failed"}, {"phase": "Review"}),
    "submissions": Entries("changerequests", "submissions", "jo", {"role": "requester"}, {"comment": "Not this"}),
}
NAMES = {"ROLE": "role", "TYPE": "type", "STEP": "step"}
"""Placeholders that are no judgment."""


@pytest.mark.parametrize("name", LISTS)
def test_the_command_in_a_refusal_decides_nothing_until_the_person_fills_it_in(world: World, name: str) -> None:
    entries = LISTS[name]
    thing, no = entries.of_new_object(world), entries.yes | entries.no
    world.append_entries(entries.who, thing, entries.yes)
    requests = [{entries.name: [no]}, {entries.name: []}, {"observedGeneration": 9}]
    for status in requests:
        with pytest.raises(RefusedError) as refused:
            world.send(entries.who, "PATCH", thing.status, {"status": status}, MERGE_PATCH)
        assert not re.search("Approved|Passed|Successful", refused.value.message)
        if entries.name not in status:
            continue
        assert "a merge patch replaces the whole list" in refused.value.message
        (patch,) = json.loads(re.findall(r"-p '(.*)'", refused.value.message)[0])
        patch["value"] |= {key: no[key] for word, key in NAMES.items() if patch["value"].get(key) == word}
        with pytest.raises(RefusedError, match=r"Unsupported value|is only a placeholder"):
            world.send(entries.who, "PATCH", thing.status, [patch], JSON_PATCH)
    world.send(entries.who, "PATCH", thing.status, [patch | {"value": no}], JSON_PATCH)
    assert no.items() <= world.entries(thing)[-1].items()


@pytest.mark.parametrize("result", ["Failed", "Withdrawn"])
def test_a_no_is_accepted_in_spite_of_a_placeholder(world: World, result: str) -> None:
    release = LISTS["evidence"].of_new_object(world)
    world.append_entries("quinn", release, EVIDENCE)
    world.append_entries("quinn", release, EVIDENCE | {"result": result, "reason": "WHY"})
    assert [each["result"] for each in world.entries(release)] == ["Passed", result]


def test_a_list_with_a_stored_placeholder_takes_further_entries(world: World) -> None:
    assert world.old is not None
    change = replace(world.old, entries="review")
    world.append_entries("bob", change, REVIEW)
    assert [each["summary"] for each in world.entries(change)] == ["SUMMARY", "As planned"]
