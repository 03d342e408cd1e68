"""``attest`` and ``wait --step``: a pipeline waits until a step may begin, and reports its result."""

from typing import Any

import pytest

from lockflight.operations.common.errors import ForbiddenError
from tests.unit.cli.fakes import DIGEST, STACK, FakeApi, obj, run

NAME = "payments-2.4.0-production"


def promotion(state: str = "Authorized", phase: str = "Deploying") -> dict[str, Any]:
    spec = {"releaseRef": {"name": "payments-2.4.0"}, "environmentRef": {"name": "production"}}
    status = {
        "phase": phase,
        "plan": {"digest": DIGEST, "namespace": "payments-production"},
        "steps": [{"name": "load", "state": state, "role": "ops"}],
        "attestations": [],
        "waitsFor": "step load may be taken",
    }
    return dict(obj("Promotion", NAME, spec, status))


def test_an_attestation_refers_to_the_digest_of_the_plan() -> None:
    api = FakeApi(promotion())
    result = run(api, "attest", NAME, "--step", "load", "--role", "ops", "--result", "Passed", "--comment", "run 7")
    assert result.exit_code == 0, result.output
    assert api.objects["Promotion", STACK, NAME]["status"]["attestations"] == [
        {
            "role": "ops",
            "step": "load",
            "result": "Passed",
            "comment": "run 7",
            "by": "alice",
            "groups": ["cab", "system:authenticated"],
            "generation": 1,
            "planDigest": DIGEST,
        }
    ]


def test_a_refused_result_names_the_role_of_the_step() -> None:
    api = FakeApi(promotion())
    api.holds["alice"] = {("get", "releases", "*")}
    api.refuse = ForbiddenError('User "alice" cannot patch resource "promotions/status"')
    assert "people.attesters.ops " in run(api, "attest", NAME, "--step", "load", "--result", "Passed").stderr
    api.holds["alice"] = {("attest", "evidencetypes", "ops")}
    assert "cannot patch" in run(api, "attest", NAME, "--step", "load", "--result", "Passed").stderr, "another cause"


def test_an_unknown_step_is_reported() -> None:
    api = FakeApi(promotion())
    result = run(api, "attest", NAME, "--step", "other", "--role", "ops", "--result", "Passed")
    assert "has no step other; its steps are: load" in result.stderr
    assert api.writes == []


def test_wait_ends_when_the_step_is_authorized() -> None:
    result = run(FakeApi(promotion()), "wait", NAME, "--step", "load")
    assert result.stdout.startswith(f"step load of {NAME} is Authorized: step load may be taken; report the result")
    assert result.stdout.endswith(f"attest {NAME} --step load --role ops --result RESULT\n")


@pytest.mark.parametrize(
    ("state", "phase", "says"),
    [
        ("Done", "Deploying", "step load is Done"),
        ("Failed", "Failed", "step load is Failed"),
        ("Pending", "Rejected", "step load is Pending"),
    ],
)
def test_wait_fails_if_the_step_cannot_open_any_more(state: str, phase: str, says: str) -> None:
    result = run(FakeApi(promotion(state, phase)), "wait", NAME, "--step", "load", "--timeout", "1s")
    assert result.exit_code != 0
    assert says in result.stderr


def test_a_timeout_says_what_the_step_was_waiting_for() -> None:
    result = run(FakeApi(promotion("Pending", "Waiting")), "wait", NAME, "--step", "load", "--timeout", "3s")
    assert f"timed out: step load of {NAME} is not open" in result.stderr


def test_why_shows_open_steps_and_who_carries_them_out() -> None:
    made = promotion()
    made["status"]["execution"] = {"holder": "operator-1", "fencing": 1, "startedAt": "2026-11-24T11:00:00Z"}
    result = run(FakeApi(made), "why", NAME)
    assert "waits for: step load may be taken" in result.stdout
    assert "step load" in result.stdout
    assert "result to be reported by ops" in result.stdout


def verified_by_others(state: str = "Running") -> dict[str, Any]:
    made = promotion("Done", "AwaitingVerification")
    rows = [{"name": "smoke", "state": "Passed"}, {"name": "pen-test", "state": state, "role": "security"}]
    made["status"] |= {"verification": rows, "waitsFor": "verification pen-test waits for somebody"}
    return made


def test_an_attestation_names_its_verification() -> None:
    api = FakeApi(verified_by_others())
    result = run(api, "attest", NAME, "--step", "pen-test", "--role", "security", "--result", "Passed")
    assert result.exit_code == 0, result.output
    entry = api.objects["Promotion", STACK, NAME]["status"]["attestations"][0]
    assert (entry["verification"], "step" in entry) == ("pen-test", False)


def test_verifications_run_by_lockflight_cannot_be_attested() -> None:
    api = FakeApi(verified_by_others())
    result = run(api, "attest", NAME, "--step", "smoke", "--role", "security", "--result", "Passed")
    assert "external verifications: pen-test" in result.stderr
    assert api.writes == []


def test_wait_ends_when_the_verification_has_begun() -> None:
    result = run(FakeApi(verified_by_others()), "wait", NAME, "--step", "pen-test")
    assert result.stdout.startswith(
        f"verification pen-test of {NAME} is open: verification pen-test waits for somebody; "
    )
    assert result.stdout.endswith(f"attest {NAME} --step pen-test --role security --result RESULT\n")


def test_wait_fails_if_the_verification_has_ended() -> None:
    result = run(FakeApi(verified_by_others("Passed")), "wait", NAME, "--step", "pen-test", "--timeout", "1s")
    assert result.exit_code != 0
    assert "verification pen-test is Passed" in result.stderr
