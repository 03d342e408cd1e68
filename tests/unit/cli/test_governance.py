"""`change new` and `freeze`."""

import json
from typing import Any

import pytest

from tests.unit.cli.fakes import STACK, FakeApi, environment, release, run
from tests.unit.cli.test_change_new import CONTROL, Assessing

CHANGE = (
    *("change", "new", "--release", "payments-2.4.0", "--env", "production"),
    *("--title", "Payments 2.4.0", "--reason", "Refund limits"),
)

PRODUCTION = environment("production", "Production")
NOW_ = ("freeze", "now", "--reason", "x", "--time-zone", "UTC")


def _only(api: FakeApi) -> dict[str, Any]:
    (found,) = (each for each in api.objects.values() if each["kind"] not in ("Environment", "Release"))
    return found


def _assessing() -> FakeApi:
    return Assessing(release("2.4.0"), environment("production", "Production", "2.3.0", **CONTROL))


def test_a_change_takes_over_a_ticket_by_its_number_only() -> None:
    api = _assessing()
    refused = run(api, *CHANGE, "--strategy", "HelmRollback", "--ticket", "https://bank.example/browse/OPS-12")
    assert (refused.exit_code != 0, "ticket" in refused.stderr, api.writes) == (True, True, [])
    run(api, *CHANGE, "--strategy", "HelmRollback", "--ticket", "OPS-12")
    assert _only(api)["spec"]["ticket"] == "OPS-12"


def test_a_change_is_created_with_reason_and_rollback_plan() -> None:
    api = _assessing()
    result = run(
        api,
        *CHANGE,
        *("--strategy", "Manual", "--step", "restore the dump", "--requested-by", "kim"),
        *("--external", "servicenow=CHG0031"),
        *("--schedule-start", "2026-12-01T09:00:00+01:00", "--schedule-end", "2026-12-01T12:00:00+01:00"),
    )
    assert result.exit_code == 0, result.output
    assert _only(api)["spec"] == {
        "type": "Normal",
        "title": "Payments 2.4.0",
        "reason": "Refund limits",
        "requestedBy": "kim",
        "releaseRef": {"name": "payments-2.4.0"},
        "environments": ["production"],
        "rollbackPlan": {"strategy": "Manual", "steps": ["restore the dump"]},
        "schedule": {"start": "2026-12-01T08:00:00Z", "end": "2026-12-01T11:00:00Z"},
        "externalRefs": [{"system": "servicenow", "id": "CHG0031"}],
        "access": [],
        "acceptDrift": [],
    }


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        (
            ("--schedule-start", "2026-12-01T09:00:00", "--schedule-end", "2026-12-02T09:00:00"),
            "no time zone offset",
        ),
        (("--strategy", "Hope"), "Hope"),
        (("--env", "Prod!", "--strategy", "Uninstall"), "environments"),
    ],
)
def test_contradictory_options_of_a_change_are_invalid_usage(arguments: tuple[str, ...], says: str) -> None:
    api = _assessing()
    result = run(api, *CHANGE, *arguments)
    assert result.exit_code == 2
    assert says in result.stderr
    assert not api.writes


def test_a_freeze_begins_now_in_its_time_zone() -> None:
    api = FakeApi(PRODUCTION)
    result = run(api, "freeze", "now", "--reason", "Sev 1", "--tier", "Production", "--time-zone", "Europe/Berlin")
    assert result.stdout == (
        "freezewindows.lockflight.dev/freeze-20261124-120000 created, in force until lifted: "
        "lockflight -n payments freeze lift freeze-20261124-120000 --reason WHY\n"
    )
    assert _only(api)["spec"] == {
        "reason": "Sev 1",
        "timeZone": "Europe/Berlin",
        "start": "2026-11-24T13:00:00",
        "environments": {"tiers": ["Production"], "names": []},
        "applications": [],
    }


@pytest.mark.parametrize(("verb", "is_told"), [("create", True), ("lift", False), ("govern", False)])
def test_whoever_may_not_lift_their_freeze_is_told_who_can(verb: str, *, is_told: bool) -> None:
    api = FakeApi(PRODUCTION)
    api.holds = {"alice": {(verb, "freezewindows", "*")}}
    for result in (run(api, *NOW_), run(api, *NOW_)):
        assert "freeze lift freeze-20261124-120000 --reason WHY" in result.output
        assert ("you may not lift it: the CAB (people.approvers)" in result.stderr) is is_told


@pytest.mark.parametrize(
    ("end", "wall"),
    [
        ("4h", "2026-11-24T17:00:00"),
        ("2026-12-24T18:00", "2026-12-24T18:00:00"),
        ("2026-12-24T18:00:00Z", "2026-12-24T19:00:00"),
    ],
)
def test_a_freeze_ends_after_a_duration_or_at_a_time(end: str, wall: str) -> None:
    api = FakeApi(PRODUCTION)
    run(api, "freeze", "now", "--reason", "x", "--end", end, "--time-zone", "Europe/Berlin", "--exempt", "Emergency")
    assert _only(api)["spec"]["end"] == wall
    assert _only(api)["spec"]["exempt"] == {"changeTypes": ["Emergency"]}


def test_the_end_of_a_new_freeze_is_shown_in_its_time_zone_and_in_utc() -> None:
    result = run(FakeApi(PRODUCTION), "freeze", "now", "--reason", "x", "--end", "4h", "--time-zone", "Europe/Berlin")
    assert "in force until 2026-11-24 17:00 CET (2026-11-24 16:00 UTC)" in result.stdout


def test_a_freeze_can_have_an_override_and_abort_running_promotions() -> None:
    api = FakeApi(PRODUCTION)
    run(api, *NOW_, "--abort", "--override", "cab=2", "--override-emergency", "ecab")
    assert _only(api)["spec"] | {"start": ""} == {
        "applications": [],
        "reason": "x",
        "timeZone": "UTC",
        "start": "",
        "onRunning": "Abort",
        "override": {"approvals": [{"role": "cab", "count": 2}], "emergency": [{"role": "ecab", "count": 1}]},
    }


@pytest.mark.parametrize("wrong", [("--override", "cab=0"), ("--override", "=2"), ("--override-emergency", "ecab")])
def test_an_invalid_override_is_invalid_usage(wrong: tuple[str, ...]) -> None:
    api = FakeApi(PRODUCTION)
    assert run(api, *NOW_, *wrong).exit_code == 2
    assert not api.writes


@pytest.mark.parametrize(
    "arguments", [("--end", "whenever"), ("--time-zone", "Mars/Base"), ("--time-zone", "../etc"), ("--tier", "Prod")]
)
def test_an_invalid_freeze_is_invalid_usage(arguments: tuple[str, ...]) -> None:
    api = FakeApi(PRODUCTION)
    assert run(api, "freeze", "now", "--reason", "x", *arguments).exit_code == 2
    assert not api.writes


def test_an_end_time_needs_a_known_time_zone(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TZ", "XYZ-1")
    api = FakeApi(PRODUCTION)
    assert "--time-zone" in run(api, "freeze", "now", "--reason", "x", "--end", "2026-12-24T18:00").stderr
    assert run(api, "freeze", "now", "--reason", "x").exit_code == 0
    assert _only(api)["spec"]["timeZone"] == "UTC"


def test_a_lifted_freeze_keeps_its_reason() -> None:
    api = FakeApi(PRODUCTION)
    run(api, "freeze", "now", "--reason", "x", "--name", "f", "--time-zone", "UTC")
    assert run(api, "freeze", "lift", "f", "--reason", "over").stdout.endswith("lifted\n")
    assert run(api, "freeze", "lift", "f", "--reason", "again").stdout.endswith("unchanged\n")
    assert api.objects["FreezeWindow", STACK, "f"]["spec"]["lift"] == {"reason": "over"}


@pytest.mark.parametrize(
    ("options", "is_governed", "said", "roles"),
    [
        ((), False, "f lifted", []),
        ((), True, "f will be lifted once approved by 2 cab", ["cab"]),
        (("--override", "cto"), False, "f will be lifted once approved by 1 cto", ["cto"]),
        (("--override", "cto"), True, "f will be lifted once approved by 1 cto, 2 cab", ["cab", "cto"]),
    ],
)
def test_a_lift_says_who_has_to_approve_it_and_how(
    options: tuple[str, ...], *, is_governed: bool, said: str, roles: list[str]
) -> None:
    api = FakeApi(PRODUCTION)
    run(api, *NOW_, "--name", "f", *options)
    if is_governed:
        _only(api)["status"] = {"governance": {"approvals": [{"role": "cab", "count": 2}]}}
    result = run(api, "freeze", "lift", "f", "--reason", "over")
    assert result.stdout.endswith(f"{said}\n")
    command = "lockflight -n payments rule approve lffw/f --role "
    printed = sorted(line.partition(command)[2] for line in result.stderr.splitlines() if command in line)
    assert printed == [f"{role} --generation 1" for role in roles]
    _only(api)["status"] = {"missingApprovals": [{"role": "cab", "count": 1}]}
    assert f"{command}cab" in run(api, "freeze", "lift", "f", "--reason", "again").stderr


def test_a_rejected_lift_can_be_asked_for_again_with_another_reason() -> None:
    api, digest = FakeApi(PRODUCTION), "sha256:" + "a" * 64
    run(api, *NOW_, "--name", "f")
    approved = json.dumps(_only(api)["spec"])
    run(api, "freeze", "lift", "f", "--reason", "over")
    _only(api)["metadata"]["generation"] = 2
    in_force = {"generation": 1, "planDigest": "sha256:" + "b" * 64}
    _only(api)["status"] = {"planDigest": digest, "inForce": in_force, "approvedSpec": approved}
    assert run(api, "freeze", "lift", "f", "--reason", "really").stdout.endswith("unchanged\n")

    rejection = {"role": "cab", "decision": "Rejected", "by": "bob", "generation": 2, "planDigest": digest}
    _only(api)["status"]["approvals"] = [rejection]
    assert "give another reason" in run(api, "freeze", "lift", "f", "--reason", "over").stderr
    run(api, "freeze", "lift", "f", "--reason", "really")
    assert _only(api)["spec"]["lift"] == {"reason": "really"}
