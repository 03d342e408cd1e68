"""``guard``: who is denied access, and break-glass access."""

import json
from pathlib import Path
from typing import Any

import pytest

from lockflight.operations.common.errors import CliError

from .fakes import FakeApi, data, environment, run

PRODUCTION = {
    "kind": "Namespace",
    "metadata": {"name": "prod", "namespace": "", "labels": {"lockflight.dev/tier": "Production"}},
}
FREE: dict[str, Any] = {"kind": "Namespace", "metadata": {"name": "free", "namespace": ""}}
_FAILURE = "validation.policy.admission.k8s.io/validation_failure"


def said(user: str, operation: str, resource: str) -> str:
    return (
        f"{user} cannot {operation} {resource} because namespace prod is guarded: promote a release instead. For "
        "regular access, ask the platform team to add this line to annotation lockflight.dev/guard-writers of the "
        f"namespace: user:{user} {operation} {resource}"
    )


def event(number: int, user: str = "sre", verb: str = "patch", *, message: str = "", **more: Any) -> dict[str, Any]:
    """One request that was let through and reported, as the API server logs it."""
    text = message or said(user, "update", "deployments.apps")
    return {
        "kind": "Event",
        "auditID": str(number),
        "stage": "ResponseComplete",
        "verb": verb,
        "user": {"username": user},
        "objectRef": {"resource": "deployments", "apiGroup": "apps", "namespace": "prod"},
        "requestReceivedTimestamp": f"2026-11-24T10:00:0{number}.000000Z",
        "annotations": {_FAILURE: json.dumps([{"policy": "lockflight-guard", "message": text}])},
        **more,
    }


def refused(number: int, user: str, message: str) -> dict[str, Any]:
    text = "ValidatingAdmissionPolicy 'lockflight-guard' with binding 'lockflight-guard' denied request: " + message
    return event(number, user, annotations={}, responseStatus={"code": 403, "message": text})


def log(*events: dict[str, Any]) -> str:
    return "".join(json.dumps(each) + "\n" for each in events)


def test_reported_requests_are_counted_with_the_line_that_allows_them() -> None:
    text = log(event(1), event(2), event(3, "backup", "create", message=said("backup", "create", "secrets")))
    result = run(FakeApi(PRODUCTION), "guard", "try", "prod", "--audit-log", "-", stdin=text)
    assert result.exit_code == 0, result.output
    rows = [line.split() for line in result.output.splitlines()[1:3]]
    assert rows == [
        ["sre", "patch", "deployments.apps", "2", "2026-11-24T10:00:02.000000Z", "reported"],
        ["backup", "create", "deployments.apps", "1", "2026-11-24T10:00:03.000000Z", "reported"],
    ]
    assert "user:backup create secrets\nuser:sre update deployments.apps\n" in result.output


def test_denied_requests_are_counted_and_exec_cannot_be_allowed(tmp_path: Path) -> None:
    text = log(refused(1, "sre", "pods/exec is refused because namespace prod is guarded"))
    (tmp_path / "audit.jsonl").write_text(text)
    result = run(FakeApi(PRODUCTION), "guard", "try", "prod", "--audit-log", str(tmp_path / "audit.jsonl"))
    assert "refused" in result.output
    assert "Access to the inside of pods" in result.output
    assert "To allow any of these" not in result.output


def test_unrelated_events_are_ignored() -> None:
    elsewhere = event(1, objectRef={"resource": "pods", "namespace": "other"})
    received = event(2, stage="RequestReceived")
    foreign = event(3, annotations={_FAILURE: json.dumps([{"policy": "somebody-else", "message": "no"}])})
    text = "no json\n{broken\n[1]\n{}\n" + log(elsewhere, received, foreign)
    result = run(FakeApi(PRODUCTION), "guard", "try", "prod", "--audit-log", "-", stdin=text)
    assert (
        result.output == "no request to prod was denied, or would have been: tier Production, guarded like its tier\n"
    )


def test_a_request_that_is_logged_twice_counts_once() -> None:
    result = run(
        FakeApi(PRODUCTION), "guard", "try", "prod", "--audit-log", "-", "-o", "json", stdin=log(event(1), event(1))
    )
    assert [row["times"] for row in data(result)] == [1]


@pytest.mark.parametrize(
    "wrap",
    [
        lambda text: f"2026-11-24T10:00:00 kube-apiserver-audit {text}",
        lambda text: json.dumps({"log": text}),
        lambda text: json.dumps({"properties": {"log": text}}),
    ],
    ids=["a prefix, as CloudWatch has it", "a field, as in AKS", "a field of a field"],
)
def test_log_formats_of_cloud_services_are_supported(wrap: Any) -> None:
    text = wrap(json.dumps(event(1)))
    result = run(FakeApi(PRODUCTION), "guard", "try", "prod", "--audit-log", "-", "-o", "json", stdin=text)
    assert [row["user"] for row in data(result)] == ["sre"]


def test_a_namespace_without_guard_is_reported() -> None:
    result = run(FakeApi(FREE), "guard", "try", "free", "--audit-log", "-", stdin="")
    assert "it is not guarded, because it has no label lockflight.dev/tier" in result.output


def test_without_an_audit_log_the_metrics_are_shown() -> None:
    api = FakeApi(PRODUCTION)
    name = "apiserver_validating_admission_policy_check_total"
    api.exposition = (
        f'{name}{{enforcement_action="audit",error_type="no_error",policy="lockflight-guard",policy_binding="x"}} 2\n'
        f'{name}{{enforcement_action="audit",error_type="no_error",policy="lockflight-guard",policy_binding="y"}} 1\n'
        f'{name}{{enforcement_action="deny",error_type="no_error",policy="other",policy_binding="x"}} 7\n'
    )
    result = run(api, "guard", "try", "prod")
    assert result.output.startswith("audit: 3 requests in all guarded namespaces\n")
    assert data(run(api, "guard", "try", "prod", "-o", "json")) == {"audit": 3}


def test_without_metrics_an_audit_log_is_required() -> None:
    result = run(FakeApi(PRODUCTION), "guard", "try", "prod")
    assert result.exit_code == 1
    assert "give its audit log" in result.output


def annotations(api: FakeApi) -> dict[str, str]:
    found: dict[str, str] = api.read_namespace("prod")["metadata"].get("annotations", {})
    return {key.removeprefix("lockflight.dev/"): value for key, value in found.items()}


def test_break_glass_access_is_opened_for_a_limited_time_and_closed() -> None:
    api = FakeApi(PRODUCTION)
    result = run(api, "guard", "open", "prod", "--reason", "INC-1", "--for", "30m")
    assert "is open until 2026-11-24T12:30:00Z" in result.output
    until, reason = "break-glass-until", "break-glass-reason"
    assert annotations(api) == {until: "2026-11-24T12:30:00Z", reason: "INC-1", "break-glass": "alice"}
    assert run(api, "guard", "close", "prod").output == "emergency access to namespace prod has ended\n"
    assert annotations(api) == {}
    assert run(api, "guard", "close", "prod").output == "emergency access to namespace prod was not open\n"


@pytest.mark.parametrize("command", ["open payments-production --reason INC-1", "close payments-production"])
def test_a_namespace_in_another_cluster_is_named_with_its_cluster(command: str) -> None:
    production = environment("production", "Production", "2.3.0")
    production["status"]["targets"][0]["namespace"] = "frankfurt/payments-production"
    result = run(FakeApi(production), "guard", *command.split())
    assert "payments-production is in cluster frankfurt, not in this one" in result.stderr
    assert "repeat this command with --context" in result.stderr


def test_closing_says_where_to_look_if_the_operator_does_not_list_the_writes() -> None:
    api = FakeApi(
        {**PRODUCTION, "metadata": {**PRODUCTION["metadata"], "labels": {"lockflight.dev/stack": "payments"}}}
    )
    assert run(api, "guard", "open", "prod").exit_code == 2
    assert "has no change chg-1" in run(api, "guard", "open", "prod", "--change", "chg-1").stderr
    run(api, "guard", "open", "prod", "--reason", "INC-1")
    result = run(api, "guard", "close", "prod")
    assert (result.exit_code, annotations(api)) == (0, {})
    assert "has not listed it yet: see lockflight -n payments audit show" in result.stderr


def test_closing_leaves_a_note() -> None:
    labels = {"lockflight.dev/stack": "payments", "lockflight.dev/environment": "production"}
    api = FakeApi({**PRODUCTION, "metadata": {**PRODUCTION["metadata"], "labels": labels}})
    run(api, "guard", "open", "prod", "--reason", "INC-1")
    assert run(api, "guard", "close", "prod").exit_code == 0
    assert list(annotations(api)) == ["guard-changed"]


def test_an_invalid_duration_is_invalid_usage() -> None:
    result = run(FakeApi(PRODUCTION), "guard", "open", "prod", "--reason", "x", "--for", "a while")
    assert result.exit_code == 2
    assert "write a duration such as 30m or 2h" in result.output


def test_a_refusal_by_the_api_server_is_reported() -> None:
    api = FakeApi(PRODUCTION)
    api.refuse = CliError("you cannot open or end break-glass access for namespace prod")
    result = run(api, "guard", "open", "prod", "--reason", "x")
    assert (result.exit_code, result.output) == (
        1,
        "error: you cannot open or end break-glass access for namespace prod\n",
    )
