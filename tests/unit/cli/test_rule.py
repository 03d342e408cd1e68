"""`rule approve`, `reject`, and `withdraw` show the rule, ask, and send the digest that was shown."""

import json
from typing import Any

import pytest

from lockflight.api.kinds import BY_NAME
from tests.unit.cli.fakes import DIGEST, STACK, FakeApi, obj, run

SPECS: dict[str, dict[str, Any]] = {
    "Environment": {"tier": "Production"},
    "FreezeWindow": {"reason": "Year end", "timeZone": "UTC", "start": "2026-12-18T18:00:00"},
    "ReleaseCalendar": {"timeZone": "UTC", "sprint": {"start": "2026-11-02"}},
    "StandardChange": {
        "title": "Patch upgrade",
        "pattern": {"applications": ["payments"], "environments": ["production"], "kinds": ["Deployment"]},
        "securityImpact": "none",
        "validUntil": "2027-06-30",
    },
}


def _api(kind: str, **status: Any) -> FakeApi:
    found = obj(kind, "main", SPECS[kind], {"planDigest": DIGEST, "observedGeneration": 2, "approvals": [], **status})
    found["metadata"] |= {"generation": 2, "annotations": {"lockflight.dev/editors": "eve"}}
    return FakeApi(found)


def _entries(api: FakeApi, kind: str) -> list[dict[str, Any]]:
    entries: list[dict[str, Any]] = api.objects[kind, STACK, "main"]["status"]["approvals"]
    return entries


@pytest.mark.parametrize("kind", SPECS)
@pytest.mark.parametrize(
    ("command", "decision"), [("approve", "Approved"), ("reject", "Rejected"), ("withdraw", "Withdrawn")]
)
def test_a_decision_on_a_rule_has_its_author_and_the_digest_shown(kind: str, command: str, decision: str) -> None:
    earlier = {"role": "cab", "decision": "Approved", "by": "alice", "generation": 2, "planDigest": DIGEST}
    api = _api(kind, approvals=[earlier] if command == "withdraw" else [])
    result = run(api, "rule", command, f"{BY_NAME[kind].short}/main", "--role", "cab", "-y")
    assert result.exit_code == 0, result.stderr
    assert _entries(api, kind)[command == "withdraw" :] == [
        {
            "role": "cab",
            "decision": decision,
            "by": "alice",
            "groups": ["cab", "system:authenticated"],
            "generation": 2,
            "planDigest": DIGEST,
        }
    ]


@pytest.mark.parametrize("word", ["environment", "environments", "lfenv", "Environment"])
def test_a_rule_can_be_named_by_every_name_of_its_kind(word: str) -> None:
    assert run(_api("Environment"), "rule", "approve", f"{word}/main", "--role", "cab", "-y").exit_code == 0


def test_the_rule_and_its_editors_are_shown_before_the_question() -> None:
    api = _api("Environment")
    result = run(api, "rule", "approve", "lfenv/main", "--role", "cab", stdin="n\n", terminal=True)
    before, asked, _ = result.stdout.partition("Approve lfenv main as cab")
    assert asked
    assert "edited by eve" in before
    assert "It belongs to tier Production." in before
    assert not api.writes


@pytest.mark.parametrize(("generation", "said"), [(1, "created by eve"), (2, "created by eve, edited by nobody else")])
def test_a_rule_that_only_its_creator_has_written(generation: int, said: str) -> None:
    api = _api("Environment", observedGeneration=generation)
    metadata = {"generation": generation, "annotations": {"lockflight.dev/creator": "eve"}}
    api.objects["Environment", STACK, "main"]["metadata"] |= metadata
    result = run(api, "rule", "approve", "lfenv/main", "--role", "cab", stdin="n\n", terminal=True)
    assert f"  {said}\n" in result.stdout


@pytest.mark.parametrize("status", [{"planDigest": None}, {"observedGeneration": 1}])
def test_a_rule_that_was_not_processed_yet_cannot_be_decided(status: dict[str, Any]) -> None:
    result = run(_api("Environment", **status), "rule", "approve", "lfenv/main", "--role", "cab", "-y")
    assert result.exit_code == 1
    assert "has not processed its latest version" in result.stderr


@pytest.mark.parametrize("which", ["lfenv", "lfenv/", "lfrel/main", "main"])
def test_another_kind_is_invalid_usage(which: str) -> None:
    result = run(FakeApi(), "rule", "approve", which, "--role", "cab", "-y")
    assert (result.exit_code, "is not a rule: write lfenv/NAME" in result.stderr) == (2, True)


def test_an_approval_can_be_renewed_with_the_same_command() -> None:
    """Each entry counts from the time when it was first seen, so an expired approval needs a new one."""
    api = _api("Environment")
    for seen in ("2026-11-24T11:59:00Z", "2026-11-20T10:00:00Z", None):
        run(api, "rule", "approve", "lfenv/main", "--role", "cab", "-y")
        if seen:
            assert len(_entries(api, "Environment")) == 1
            (rule,) = (each for key, each in api.objects.items() if key[::2] == ("Environment", "main"))
            rule["status"]["observed"] = [{"index": 0, "at": seen}]
    assert [entry["decision"] for entry in _entries(api, "Environment")] == ["Approved", "Approved"]


def test_of_a_changed_list_only_the_entries_that_differ_are_shown() -> None:
    first, second = ({"name": n, "production": "2027-01-07T09:00:00", "reason": "Audit"} for n in ("a", "b"))
    api = _api("ReleaseCalendar", approvedSpec=json.dumps({**SPECS["ReleaseCalendar"], "movedTrains": [first]}))
    spec = api.objects["ReleaseCalendar", STACK, "main"]["spec"]
    api.objects["ReleaseCalendar", STACK, "main"]["spec"] = {**spec, "movedTrains": [first, second]}
    text = run(api, "rule", "approve", "lfcal/main", "--role", "cab", "-y").stdout
    assert "Train b enters production on January 7, 2027 at 09:00" in text
    assert "Train a" not in text


def test_an_edit_is_shown_in_sentences_before_and_after() -> None:
    api = _api("ReleaseCalendar", approvedSpec=json.dumps({**SPECS["ReleaseCalendar"], "timeZone": "Asia/Tokyo"}))
    text = run(api, "rule", "approve", "lfcal/main", "--role", "cab", "-y").stdout
    assert "    Days and times\n      before: All times are in Asia/Tokyo.\n      after:  All times are in " in text


def test_the_approver_of_an_environment_sees_where_its_releases_come_from() -> None:
    text = run(_api("Environment"), "rule", "approve", "lfenv/main", "--role", "cab", "-y").stdout
    assert "releases come here from no other environment; an approval covers that, too" in text
