"""`approve`, `reject`, `withdraw`, and `sign-off` show the object, ask, and send the digest that was shown."""

from typing import Any

import pytest

from lockflight.cli.client import Identity
from lockflight.operations.common.errors import CliError
from tests.unit.cli.fakes import DIGEST, OTHER, STACK, FakeApi, change, data, environment, promotion, release, run

PLAN = {"digest": DIGEST, "namespace": "payments-production", "components": []}

APPROVAL = {"role": "cab", "decision": "Approved", "by": "alice", "generation": 3, "planDigest": OTHER}


def _api(*more: dict[str, Any], **status: Any) -> FakeApi:
    return FakeApi(release("2.4.0"), environment("production", "Production"), change(**status), *more)


def _entries(api: FakeApi, name: str = "chg-1042") -> list[dict[str, Any]]:
    entries: list[dict[str, Any]] = api.objects["ChangeRequest", STACK, name]["status"]["approvals"]
    return entries


def test_an_approval_has_its_author_and_the_digest_shown() -> None:
    api = _api()
    result = run(api, "approve", "chg-1042", "--role", "cab", "--comment", "looks fine", "--yes")
    assert result.exit_code == 0
    assert _entries(api) == [
        {
            "role": "cab",
            "decision": "Approved",
            "comment": "looks fine",
            "by": "alice",
            "groups": ["cab", "system:authenticated"],
            "generation": 3,
            "planDigest": OTHER,
        }
    ]
    assert f"approved as cab by alice, plan {OTHER}" in result.stdout


@pytest.mark.parametrize(("command", "decision"), [("reject", "Rejected"), ("withdraw", "Withdrawn")])
def test_reject_and_withdraw_write_their_decision(command: str, decision: str) -> None:
    api = _api(approvals=[APPROVAL])
    run(api, command, "chg-1042", "--role", "cab", "-y")
    assert [e["decision"] for e in _entries(api)] == ["Approved", decision]


@pytest.mark.parametrize("command", ["reject", "withdraw"])
@pytest.mark.parametrize("named", [(), ("--generation", "7", "--plan", DIGEST)])
def test_a_relay_passes_on_a_no_whatever_it_names(command: str, named: tuple[str, ...]) -> None:
    api = _api(approvals=[{**APPROVAL, "by": "bob"}])
    api.whoami = lambda: Identity("system:serviceaccount:tickets:relay", ())  # type: ignore[method-assign]
    assert run(api, command, "chg-1042", "--role", "cab", "--on-behalf-of", "bob", "-y", *named).exit_code == 0
    assert [(e["onBehalfOf"], e["planDigest"]) for e in _entries(api)[1:]] == [("bob", OTHER)]


def test_a_relay_has_to_name_the_version_that_was_approved() -> None:
    api = _api()
    api.whoami = lambda: Identity("system:serviceaccount:tickets:relay", ())  # type: ignore[method-assign]
    relay = ("approve", "chg-1042", "--role", "cab", "--on-behalf-of", "bob", "-y")

    assert "give --generation and --plan" in run(api, *relay).stderr
    assert "has to be reviewed again" in run(api, *relay, "--generation", "3", "--plan", DIGEST).stderr
    assert "has to be reviewed again" in run(api, *relay, "--generation", "2", "--plan", OTHER).stderr
    assert "give --generation and --plan" in run(api, *relay, "--plan", OTHER).stderr
    assert not api.writes

    assert run(api, *relay, "--generation", "3", "--plan", OTHER).exit_code == 0
    assert [(e["onBehalfOf"], e["planDigest"]) for e in _entries(api)] == [("bob", OTHER)]


def test_the_differences_are_shown_before_the_question() -> None:
    api = _api()
    result = run(api, "approve", "chg-1042", "--role", "cab", stdin="y\n", terminal=True)
    before, asked, _ = result.stdout.partition("Approve chg-1042 as cab, plan bbbbbbbbbbbb?")
    assert asked
    assert f"plan digest: {OTHER}" in before
    assert "1. helm rollback payments-app" in before
    assert len(_entries(api)) == 1


def test_nothing_is_written_if_the_user_declines() -> None:
    api = _api()
    assert run(api, "approve", "chg-1042", "--role", "cab", stdin="n\n", terminal=True).exit_code == 0
    assert not api.writes


def test_without_a_terminal_yes_is_required() -> None:
    api = _api()
    result = run(api, "approve", "chg-1042", "--role", "cab")
    assert result.exit_code == 2
    assert "add --yes" in result.stderr
    assert not api.writes


@pytest.mark.parametrize(
    "status", [{"planDigest": None}, {"observedGeneration": 2}, {"planDigest": None, "waitsFor": "release is missing"}]
)
def test_a_change_without_a_plan_cannot_be_approved(status: dict[str, Any]) -> None:
    api = _api(**status)
    result = run(api, "approve", "chg-1042", "--role", "cab", "--yes")
    assert result.exit_code == 1
    assert "has no plan to approve" in result.stderr
    assert status.get("waitsFor", "") in result.stderr
    assert not api.writes


def test_one_failed_decision_does_not_prevent_the_others() -> None:
    api = _api(change("chg-2", planDigest=None), change("chg-3"))
    result = run(api, "approve", "chg-1042", "chg-2", "chg-3", "--role", "cab", "--yes")
    assert result.exit_code == 1
    assert result.stderr.endswith("error: 1 of 3 decisions failed\n")
    assert len(_entries(api)) == len(_entries(api, "chg-3")) == 1


def test_a_refusal_by_the_api_server_is_shown() -> None:
    api = _api()
    api.refuse = CliError("four eyes: alice created this")
    result = run(api, "approve", "chg-1042", "--role", "cab", "--yes", "-o", "json")
    assert (result.exit_code, result.stderr) == (1, "error: four eyes: alice created this\n")


def test_the_decided_change_is_available_as_data() -> None:
    shown = data(run(_api(), "approve", "chg-1042", "--role", "cab", "--yes", "-o", "json"))
    assert shown["status"]["approvals"][0]["role"] == "cab"


@pytest.mark.parametrize("role", ["", "CAB", "a/b"])
def test_an_invalid_role_is_invalid_usage(role: str) -> None:
    assert run(_api(), "approve", "chg-1042", "--role", role, "--yes").exit_code == 2


def test_a_sign_off_has_its_author_and_the_digest_shown() -> None:
    api = FakeApi(
        promotion(
            "2.4.0",
            "production",
            "AwaitingSignOff",
            plan=PLAN,
            releaseDigest=OTHER,
            verification=[{"name": "smoke", "state": "Passed"}],
        )
    )
    result = run(api, "sign-off", "payments-2.4.0-production", "--role", "business", "--yes")
    assert "verification smoke: Passed" in result.stdout
    assert "signed off as business by alice" in result.stdout
    entry = api.objects["Promotion", STACK, "payments-2.4.0-production"]["status"]["signOffs"][0]
    assert (entry["decision"], entry["by"], entry["generation"], entry["planDigest"]) == (
        "Approved",
        "alice",
        1,
        DIGEST,
    )


def test_a_promotion_can_be_rejected_at_sign_off() -> None:
    api = FakeApi(promotion("2.4.0", "uat", "AwaitingSignOff", plan=PLAN))
    run(api, "sign-off", "payments-2.4.0-uat", "--role", "business", "--reject", "--comment", "slow", "--yes")
    entry = api.objects["Promotion", STACK, "payments-2.4.0-uat"]["status"]["signOffs"][0]
    assert (entry["decision"], entry["comment"]) == ("Rejected", "slow")


def test_a_sign_off_can_be_withdrawn_after_the_promotion_succeeded() -> None:
    api = FakeApi(promotion("2.4.0", "uat", "Succeeded", plan=PLAN, signOffs=[{**APPROVAL, "role": "business"}]))
    result = run(api, "sign-off", "payments-2.4.0-uat", "--role", "business", "--withdraw", "--yes")
    assert "withdrawn as business by alice" in result.stdout
    entry = api.objects["Promotion", STACK, "payments-2.4.0-uat"]["status"]["signOffs"][1]
    assert (entry["decision"], entry["planDigest"]) == ("Withdrawn", DIGEST)


def test_withdrawing_and_rejecting_exclude_each_other() -> None:
    api = FakeApi(promotion("2.4.0", "uat", "AwaitingSignOff", plan=PLAN))
    result = run(api, "sign-off", "payments-2.4.0-uat", "--role", "business", "--withdraw", "--reject", "--yes")
    assert (result.exit_code, api.writes) == (2, [])


@pytest.mark.parametrize(("phase", "plan"), [("Succeeded", PLAN), ("Waiting", None)])
def test_a_promotion_without_a_plan_cannot_be_signed_off(phase: str, plan: dict[str, Any] | None) -> None:
    api = FakeApi(promotion("2.4.0", "uat", phase, **({"plan": plan} if plan else {})))
    result = run(api, "sign-off", "payments-2.4.0-uat", "--role", "business", "--yes")
    assert result.exit_code == 1
    assert "see lockflight -n payments why payments-2.4.0-uat" in result.stderr
