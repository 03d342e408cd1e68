"""`emergency rollback` and `emergency deploy`."""

from typing import Any

import pytest

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.promotion import Promotion
from tests.unit.cli import fakes
from tests.unit.cli.fakes import DIGEST, OTHER, STACK, Clock, FakeApi, data, environment, promotion, proof, release, run

CONTROL = {
    "normal": {"approvals": [{"role": "cab"}]},
    "emergency": {"approvals": [{"role": "ecab"}], "bypass": ["Soak"]},
}
INCIDENT = ("--incident", "INC-77")
BACK = ("emergency", "rollback", "--env", "production", *INCIDENT)
DEPLOY = ("emergency", "deploy", "payments-2.4.1", "--env", "production", *INCIDENT)
NAME = "inc-77-payments-2.3.0-production"


def api(*more: dict[str, Any]) -> FakeApi:
    """Production runs 2.4.0; 2.3.0 and 2.2.0 ran there before."""
    return FakeApi(
        environment("production", "Production", "2.4.0", changeControl=CONTROL),
        release("2.4.0"),
        proof("2.2.0", "2026-10-01T10:00:00Z"),
        proof("2.3.0"),
        *more,
    )


def assessed(server: FakeApi, name: str = NAME) -> Clock:
    """The operator assesses the change while the command waits."""

    def look(_: int) -> None:
        found = server.objects["ChangeRequest", STACK, name]
        found["status"] = {
            "observedGeneration": 1,
            "phase": "Authorize",
            "planDigest": OTHER,
            "howToApprove": f'kubectl patch lfchg {name} -p \'[{{"value":{{"role":"ecab"}}}}]\'',
            "waitsFor": "0/1 ecab, needs 1 more of role ecab",
        }
        found["metadata"]["generation"] = 1

    return Clock(look)


def test_rollback_creates_change_and_promotion_and_says_who_approves() -> None:
    server = api()
    result = run(server, *BACK, clock=assessed(server))
    assert result.exit_code == 0, result.output
    lines = result.stdout.splitlines()
    assert lines[:2] == [
        f"changerequests.lockflight.dev/{NAME} created",
        "promotions.lockflight.dev/payments-2.3.0-production-rollback created",
    ]
    assert lines[2] == "waiting for: 0/1 ecab, needs 1 more of role ecab"
    assert lines[3] == f"approve: lockflight -n payments approve {NAME} --role ecab --generation 1 --plan {OTHER}"
    assert lines[4].startswith("or with kubectl: kubectl patch lfchg")
    change = ChangeRequest.model_validate(server.objects["ChangeRequest", STACK, NAME])
    assert change.spec.incident is not None
    assert (change.spec.type, change.spec.incident.id, change.spec.incident.severity) == ("Emergency", "INC-77", "Sev1")
    assert (change.spec.release, change.spec.environments) == ("payments-2.3.0", ("production",))
    assert change.spec.rollback_plan is not None
    promoted = Promotion.model_validate(
        {"status": {}, **server.objects["Promotion", STACK, "payments-2.3.0-production-rollback"]}
    )
    assert promoted.spec.action == "Rollback"
    assert promoted.spec.change_request_ref is not None
    assert promoted.spec.change_request_ref.name == NAME


def test_repeating_the_command_changes_nothing() -> None:
    server = api()
    run(server, *BACK, clock=assessed(server))
    again = run(server, *BACK, clock=assessed(server))
    assert again.exit_code == 0, again.output
    assert [line.rpartition(" ")[2] for line in again.stdout.splitlines()[:2]] == ["unchanged", "unchanged"]


def test_waiting_for_the_operator_has_a_timeout() -> None:
    result = run(api(), *BACK, "--timeout", "5s")
    assert result.exit_code == 0
    assert (
        result.stdout.splitlines()[-1] == f"approve: lockflight -n payments approve {NAME} --role ecab --generation 1"
    )


def test_deploy_promotes_an_existing_release() -> None:
    server = api(release("2.4.1"), fakes.freeze("year-end"))
    name = "inc-77-payments-2.4.1-production"
    arguments = ("--reason", "refunds are paid twice", "--past-freeze", "year-end")
    result = run(server, *DEPLOY, *arguments, clock=assessed(server, name))
    assert result.exit_code == 0, result.output
    spec = server.objects["ChangeRequest", STACK, name]["spec"]
    assert spec["title"] == "INC-77: deploy payments-2.4.1 to production"
    assert spec["rollbackPlan"]["strategy"] == "HelmRollback"
    assert spec["freezeOverride"] == {"windows": ["year-end"], "justification": "refunds are paid twice"}
    assert server.objects["Promotion", STACK, "payments-2.4.1-production"]["spec"]["action"] == "Deploy"


def test_deploy_creates_a_missing_release() -> None:
    server = api()
    chart = f"oci://registry.example/charts/payments:2.4.1@{DIGEST}"
    arguments = ("--application", "payments", "--version", "2.4.1", "--chart", chart, "--hotfix-of", "payments-2.4.0")
    name = "inc-77-payments-2.4.1-production"
    result = run(server, *DEPLOY, *arguments, clock=assessed(server, name))
    assert result.exit_code == 0, result.output
    assert [made for done, made in server.writes if done == "create"] == [
        "payments-2.4.1",
        name,
        "payments-2.4.1-production",
    ]
    assert server.objects["Release", STACK, "payments-2.4.1"]["spec"]["type"] == "Hotfix"


def test_both_objects_are_available_as_data() -> None:
    server = api()
    found = data(run(server, "-o", "json", *BACK, clock=assessed(server)))
    assert found["change"]["metadata"]["name"] == NAME
    assert found["promotion"]["kind"] == "Promotion"


@pytest.mark.parametrize(
    ("more", "arguments", "words"),
    [
        ((), ("emergency", "rollback", "--env", "uat", *INCIDENT), "not found"),
        ((), (*BACK, "ledger"), "ledger does not run in production"),
        ((), ("emergency", "deploy", "payments-9.9.9", "--env", "production", *INCIDENT), "not found"),
        ((), (*DEPLOY, "--chart", "oci://r/c"), "give --application"),
        ((), ("emergency", "rollback", "--env", "production", "--incident", "INC 77"), "pattern"),
        ((promotion("2.4.1", "production", change="chg-1"), release("2.4.1")),
         DEPLOY, "runs under chg-1"),
    ],
)  # fmt: skip
def test_impossible_requests_write_nothing(
    more: tuple[dict[str, Any], ...], arguments: tuple[str, ...], words: str
) -> None:
    server = api(*more)
    if "uat" in arguments:
        server.objects.pop(("Environment", STACK, "uat"), None)
    result = run(server, *arguments)
    assert result.exit_code != 0
    assert words in result.output
    assert server.writes == []


def test_rollback_needs_a_release_that_ran_before() -> None:
    server = FakeApi(
        environment("production", "Production", "2.4.0"), release("2.4.0"), proof("2.3.0", verifiedAt=None)
    )
    result = run(server, *BACK)
    assert "no verified release of payments ran in production before payments-2.4.0" in result.stderr


@pytest.mark.parametrize("command", [BACK, ("rollback", "payments", "--env", "production")])
def test_a_first_deployment_can_only_be_removed(command: tuple[str, ...]) -> None:
    production = environment("production", "Production", "2.4.0", changeControl=CONTROL)
    server = FakeApi(production, release("2.4.0"), proof("2.4.0"), promotion("2.4.1", "production"))
    result = run(server, *command)
    assert (result.exit_code, server.writes) == (1, [])
    assert result.stderr == (
        "error: no release of payments ran in production before payments-2.4.0, so there is nothing to go back to: "
        "deploy a fix, or remove it with lockflight -n payments remove payments --env production "
        "--reason WHY --assessment RISK; "
        "in an incident, run lockflight -n payments emergency remove payments --env production --incident INCIDENT\n"
    )


def test_a_change_with_the_same_name_and_other_content_is_an_error() -> None:
    server = api()
    run(server, *BACK, clock=assessed(server))
    result = run(server, *BACK, "--reason", "something else")
    assert result.exit_code != 0
    assert "already exists and has other content: choose another name with --name" in result.stderr


def test_a_severity_that_is_not_allowed_writes_nothing() -> None:
    server = api()
    result = run(server, *BACK, "--severity", "Sev2")
    assert result.exit_code == 1
    assert "only accepts emergencies of severity Sev1, but INC-77 is Sev2" in result.stderr
    assert server.writes == []


def test_a_freeze_is_named_at_once_with_a_command_that_asks_to_override_it() -> None:
    server = api(fakes.freeze("year-end"))
    freeze = {"namespace": "lockflight-system", "name": "year-end", "reason": "audit", "override": [{"role": "cto"}]}
    gate = {"environment": "production", "gate": "Freeze", "reason": "FreezeActive", "message": "", "freezes": [freeze]}

    def look(_: int) -> None:
        found = server.objects["ChangeRequest", STACK, NAME]
        found["status"] = {"observedGeneration": 1, "howToApprove": "kubectl …", "obstacles": [gate]}
        found["metadata"]["generation"] = 1

    said = run(server, *BACK, clock=Clock(look)).stdout
    assert "production: company-wide freeze lockflight-system/year-end (audit) until it is lifted" in said
    command = next(line for line in said.splitlines() if "1 cto can override it" in line).partition(": lockflight ")[2]
    result = run(server, *command.split())
    assert result.exit_code == 0, result.output
    asked = server.objects["ChangeRequest", STACK, NAME]["spec"]["freezeOverride"]
    assert asked == {"windows": ["year-end"], "justification": "INC-77"}


def test_a_promotion_that_the_command_has_just_created_is_not_advised(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("lockflight.cli.changes.emergency.environments_to_pass", lambda *_: ("system-test",))
    fix = release("2.4.1")
    fix["spec"]["source"] = {"branch": "main", "tag": "v2.4.1"}
    server = api(fix, environment("system-test", "SystemTest", "2.4.0"))
    advice = "run lockflight promote payments-2.4.1 --env system-test"
    gate = {"environment": "production", "gate": "Order", "reason": "UpstreamNotPassed", "message": advice}

    def look(_: int) -> None:
        found = server.objects["ChangeRequest", STACK, "inc-77"]
        found["status"] = {"observedGeneration": 1, "howToApprove": "kubectl …", "obstacles": [gate]}
        found["metadata"]["generation"] = 1

    said = run(server, *DEPLOY, "--name", "inc-77", clock=Clock(look)).output
    assert "payments-2.4.1-system-test created" in said
    assert advice not in said
    assert f"has to pass system-test, and is on its way: see lockflight -n {STACK} why payments-2.4.1" in said
