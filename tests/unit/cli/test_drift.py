"""`drift show` and `drift accept`."""

from typing import Any

import pytest

from tests.unit.cli.fakes import DIGEST, OTHER, STACK, FakeApi, change, data, environment, obj, release, run

ROW: dict[str, Any] = {
    "application": "payments",
    "namespace": "payments-production",
    "state": "Drifted",
    "digest": DIGEST,
    "since": "2026-11-24T10:00:00Z",
    "count": 9,
    "objects": [
        {
            "kind": "Deployment",
            "name": "payments-app",
            "fields": [{"path": "/spec/replicas", "what": "is 5, promoted was 3", "manager": "kubectl"}],
        }
    ],
}


def api(*rows: dict[str, Any], **spec: Any) -> FakeApi:
    here = environment("production", "Production", "2.3.1")
    here["status"]["drift"] = list(rows)
    mine = change()
    mine["spec"] |= spec
    return FakeApi(here, mine, release("2.4.0"))


def taken(found: FakeApi) -> Any:
    return found.objects["ChangeRequest", STACK, "chg-1042"]["spec"].get("acceptDrift")


def test_every_field_is_shown_with_its_manager() -> None:
    result = run(api(ROW), "drift", "show", "--env", "production")
    assert result.exit_code == 0, result.stderr
    assert "Deployment payments-app  /spec/replicas  is 5, promoted was 3  kubectl" in result.stdout
    assert "8 more fields differ" in result.stdout
    assert DIGEST in result.stdout


def test_the_drift_is_available_as_data() -> None:
    assert data(run(api(ROW), "drift", "show", "--env", "production", "-o", "json"))[0]["digest"] == DIGEST


def test_no_drift_is_reported_as_such() -> None:
    assert "match what was last promoted" in run(api(), "drift", "show", "--env", "production").stdout


def test_a_failed_comparison_is_reported() -> None:
    row = {**ROW, "state": "Unknown", "message": "no answer", "objects": [], "digest": None, "count": 0}
    assert "could not be compared: no answer" in run(api(row), "drift", "show", "--env", "production").stdout


def test_accept_refers_to_the_drift_that_was_shown() -> None:
    found = api(
        ROW, acceptDrift=[{"environment": "uat", "drift": OTHER}, {"environment": "production", "drift": OTHER}]
    )
    result = run(found, "drift", "accept", "--env", "production", "--change", "chg-1042", "-y")
    assert result.exit_code == 0, result.stderr
    assert "/spec/replicas" in result.stderr
    assert taken(found) == [{"environment": "uat", "drift": OTHER}, {"environment": "production", "drift": DIGEST}]
    again = run(found, "drift", "accept", "--env", "production", "--change", "chg-1042", "-y")
    assert "unchanged" in again.stdout


def test_accept_asks_for_confirmation() -> None:
    found = api(ROW)
    result = run(found, "drift", "accept", "--env", "production", "--change", "chg-1042", stdin="n\n", terminal=True)
    assert result.exit_code == 0
    assert taken(found) is None


def test_accept_needs_drift() -> None:
    result = run(
        api({**ROW, "application": "ledger"}), "drift", "accept", "--env", "production", "--change", "chg-1042", "-y"
    )
    assert (result.exit_code, "nothing of payments drifted" in result.stderr) == (1, True)


def record(name: str, phase: str, created: str) -> dict[str, Any]:
    spec = {
        "type": "Emergency",
        "title": "changed",
        "reason": "so",
        "environments": ["production"],
        "unauthorized": {"application": "payments"},
    }
    return obj("ChangeRequest", name, spec, {"phase": phase}, creationTimestamp=created)


def test_revert_requests_it_on_the_open_record() -> None:
    found = api(ROW)
    found.put(record("old", "Closed", "2026-11-25T10:00:00Z"))
    found.put(record("open", "Review", "2026-11-24T10:00:00Z"))
    result = run(found, "drift", "revert", "--env", "production", "-y")
    assert result.exit_code == 0, result.stderr
    assert found.objects["ChangeRequest", STACK, "open"]["spec"]["revertDrift"] == {"drift": DIGEST}
    assert "revertDrift" not in found.objects["ChangeRequest", STACK, "old"]["spec"]


@pytest.mark.parametrize(
    ("opening", "waits"),
    [({}, True), ({"closedAt": "2026-11-24T10:30:00Z"}, False), ({"namespace": "ledger-production"}, False)],
)
def test_revert_says_that_it_waits_while_the_guard_is_open(opening: dict[str, str], *, waits: bool) -> None:
    """That holds for emergency access, and for access under any other change."""
    found = api(ROW)
    found.put(record("open", "Review", "2026-11-24T09:00:00Z"))
    access = {"namespace": "payments-production", "since": "2026-11-24T10:00:00Z", "until": "2026-11-24T11:00:00Z"}
    found.objects["ChangeRequest", STACK, "chg-1042"]["status"]["openings"] = [access | opening]
    result = run(found, "drift", "revert", "--env", "production", "-y")
    assert result.exit_code == 0, result.stderr
    assert ("lockflight guard close payments-production" in result.stderr) is waits


def test_revert_works_with_a_reviewed_record() -> None:
    found = api(ROW)
    found.put(record("old", "Closed", "2026-11-25T10:00:00Z"))
    result = run(found, "drift", "revert", "--env", "production", "-y")
    assert result.exit_code == 0, result.stderr
    assert found.objects["ChangeRequest", STACK, "old"]["spec"]["revertDrift"] == {"drift": DIGEST}


def test_revert_without_a_record_promotes_the_running_release_again() -> None:
    found = api(ROW)
    found.put(release("2.3.1"))
    result = run(found, "drift", "revert", "--env", "production", "-y")
    assert result.exit_code == 0, result.stderr
    (made,) = [o for (kind, _, _), o in found.objects.items() if kind == "Promotion"]
    assert made["spec"]["releaseRef"] == {"name": "payments-2.3.1"}


def test_revert_needs_drift() -> None:
    assert "no drift in production" in run(api(), "drift", "revert", "--env", "production", "-y").stderr


def test_accept_needs_a_change_for_the_environment() -> None:
    result = run(api(ROW), "drift", "accept", "--env", "uat", "--change", "chg-1042", "-y")
    assert "name a change for uat" in result.stderr


def test_a_review_asks_to_revert_the_drift_that_it_shows() -> None:
    record = change("unauthorized-production-payments", phase="Review", review=[])
    record["spec"] = {**record["spec"], "type": "Emergency", "unauthorized": {"application": "payments"}}
    review = ("change", "review", record["metadata"]["name"], "--role", "cab", "--outcome", "WithIssues")
    here = environment("production", "Production", "2.3.1")
    assert run(FakeApi(here, record), *review, "--summary", "undo", "--revert-drift", "--yes").exit_code == 1
    here["status"]["drift"] = [ROW]
    server = FakeApi(here, record)
    result = run(server, *review, "--summary", "undo", "--revert-drift", "--yes")
    assert "to revert: Deployment payments-app /spec/replicas is 5, promoted was 3" in result.stdout
    (entry,) = server.objects["ChangeRequest", STACK, record["metadata"]["name"]]["status"]["review"]
    assert entry["revertDrift"] == DIGEST


def test_revert_does_not_use_the_record_of_a_cluster_with_a_longer_name() -> None:
    found = api({**ROW, "namespace": "eu/payments-production"})
    here = found.objects["Environment", STACK, "production"]
    here["spec"]["target"] = {"clusters": ["eu", "eu-west"]}
    here["status"]["targets"][0]["namespace"] = "eu/payments-production"
    names = [f"unauthorized-production-payments.{cluster}" for cluster in ("eu", "eu-west")]
    found.put(record(names[0], "Review", "2026-11-24T10:00:00Z"))
    found.put(record(names[1], "Review", "2026-11-25T10:00:00Z"))
    result = run(found, "drift", "revert", "--env", "production", "-y")
    assert result.exit_code == 0, result.stderr
    assert ["revertDrift" in found.objects["ChangeRequest", STACK, name]["spec"] for name in names] == [True, False]
