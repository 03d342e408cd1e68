"""`rollback` and `remove`."""

from typing import Any

import pytest

from tests.unit.cli.fakes import DIGEST, STACK, FakeApi, environment, obj, promotion, proof, release, run

CONTROL = {"normal": {"approvals": [{"role": "cab"}]}}
NEW = ("--reason", "INC-77", "--assessment", "it ran for a month")


def api(*more: dict[str, Any], tier: str = "Production") -> FakeApi:
    """An environment that runs 2.4.0; 2.3.0 and 2.2.0 ran there before."""
    control = {"changeControl": CONTROL} if tier == "Production" else {}
    return FakeApi(
        environment("production", tier, "2.4.0", **control),
        release("2.4.0"),
        proof("2.2.0", "2026-10-01T10:00:00Z"),
        proof("2.3.0", "2026-11-01T10:00:00Z"),
        *more,
    )


def change(name: str, version: str, status: dict[str, Any], **spec: Any) -> dict[str, Any]:
    body = {
        "type": "Normal",
        "title": name,
        "reason": "r",
        "releaseRef": {"name": f"payments-{version}"},
        "environments": ["production"],
        **spec,
    }
    return obj("ChangeRequest", name, body, status)


def made(server: FakeApi, kind: str, name: str) -> dict[str, Any]:
    spec: dict[str, Any] = server.objects[kind, STACK, name]["spec"]
    return spec


def test_a_rollback_says_that_it_undoes_scaling_by_hand() -> None:
    server = api(tier="Integration")
    assert "scaling" not in run(api(tier="Integration"), "rollback", "payments", "--env", "production").stderr
    scaled = {"application": "payments", "namespace": "n", "object": "Deployment web", "replicas": 3, "promoted": 2}
    server.objects["Environment", STACK, "production"]["status"]["scaled"] = [scaled]
    result = run(server, "rollback", "payments", "--env", "production")
    assert "undoes scaling by hand (Deployment web has 3 replicas, promoted was 2)" in result.stderr


def test_without_change_control_only_a_promotion_is_created() -> None:
    server = api(tier="Integration")
    assert run(server, "rollback", "payments", "--env", "production").exit_code == 0
    assert made(server, "Promotion", "payments-2.3.0-production-rollback")["action"] == "Rollback"
    assert run(server, "remove", "payments", "--env", "production").exit_code == 0
    assert made(server, "Promotion", "payments-2.4.0-production-remove")["action"] == "Remove"
    assert [name for _, name in server.writes if "change" in name] == []


def test_a_rollback_on_a_terminal_asks_first() -> None:
    server = api()
    result = run(server, "rollback", "payments", "--env", "production", stdin="n\n", terminal=True)
    assert "Roll payments in production back from payments-2.4.0 to payments-2.3.0?" in result.output
    assert server.writes == []


# The operator writes the phase some seconds after the use.
@pytest.mark.parametrize("phase", ["Review", "Implement", "Scheduled", "Authorize", "OnHold"])
def test_a_rollback_runs_under_the_original_change(phase: str) -> None:
    uid = environment("production", "Production", "2.4.0")["status"]["targets"][0]["promotionUID"]
    use = {"environment": "production", "promotionUID": uid, "planDigest": DIGEST, "at": "2026-11-24T10:00:00Z"}
    server = api(change("chg-1", "2.4.0", {"phase": phase, "usedBy": [use]}))
    assert run(server, "rollback", "payments", "--env", "production").exit_code == 0
    assert made(server, "Promotion", "payments-2.3.0-production-rollback")["changeRequestRef"] == {"name": "chg-1"}


def test_a_later_rollback_creates_a_change() -> None:
    server = api()
    refused = run(server, "rollback", "payments", "--env", "production", "--to", "payments-2.2.0")
    assert (refused.exit_code, server.writes) == (1, [])
    assert "create it with --reason and --assessment" in refused.stderr
    result = run(server, "rollback", "payments", "--env", "production", "--to", "payments-2.2.0", *NEW)
    assert result.exit_code == 0, result.output
    name = "payments-2.2.0-production-back"
    assert made(server, "ChangeRequest", name)["rollbackPlan"]["strategy"] == "RollForward"
    assert made(server, "Promotion", "payments-2.2.0-production-rollback")["changeRequestRef"] == {"name": name}
    assert f"lockflight -n payments approve {name}" in result.stderr


def test_a_removal_needs_a_change_with_action_remove() -> None:
    server = api(change("brings", "2.4.0", {"phase": "Authorize"}))
    result = run(server, "remove", "payments", "--env", "production", *NEW)
    assert result.exit_code == 0, result.output
    spec = made(server, "ChangeRequest", "payments-2.4.0-production-remove")
    assert (spec["action"], spec["rollbackPlan"]["strategy"]) == ("Remove", "RollForward")
    ref = made(server, "Promotion", "payments-2.4.0-production-remove")["changeRequestRef"]
    assert ref == {"name": "payments-2.4.0-production-remove"}


def test_the_matching_open_change_is_used() -> None:
    server = api(change("goes", "2.4.0", {"phase": "Authorize"}, action="Remove"))
    assert run(server, "remove", "payments", "--env", "production").exit_code == 0
    ref = made(server, "Promotion", "payments-2.4.0-production-remove")["changeRequestRef"]
    assert ref == {"name": "goes"}


def test_an_application_that_is_not_running_is_an_error() -> None:
    result = run(api(), "remove", "ledger", "--env", "production")
    assert (result.exit_code, "ledger does not run in production, which has payments" in result.stderr) == (1, True)


def test_a_promotion_that_just_ended_counts_as_running() -> None:
    deployed = {
        "execution": {"holder": "operator", "fencing": 1, "startedAt": "2026-11-24T09:59:00Z"},
        "deployedAt": "2026-11-24T10:00:00Z",
        "verifiedAt": "2026-11-24T10:01:00Z",
        "releaseDigest": DIGEST,
        "plan": {"digest": DIGEST, "namespace": "payments-integration"},
    }
    server = FakeApi(
        environment("integration", "Integration"),
        release("2.4.0"),
        promotion("2.4.0", "integration", "Succeeded", **deployed),
    )
    result = run(server, "remove", "payments", "--env", "integration")
    assert result.exit_code == 0, result.output
    assert made(server, "Promotion", "payments-2.4.0-integration-remove")["action"] == "Remove"
