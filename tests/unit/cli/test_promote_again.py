"""`promote` and `rollback` for a release that was promoted before."""

from typing import Any

import pytest

from lockflight.api.configuration import CHECK_CONFIGURATION_ANNOTATION
from lockflight.api.kinds import Kind
from lockflight.operations.common.errors import ForbiddenError
from lockflight.operations.common.manifests import Manifest
from tests.unit.cli.fakes import DIGEST, STACK, Clock, FakeApi, change, environment, promotion, release, run

UAT = ("promote", "payments-2.4.0", "--env", "uat")
FIRST = "payments-2.4.0-uat"
CREATED = f"promotions.lockflight.dev/{FIRST}-2 created\n"
FROM_SECRET = {"valuesFrom": [{"kind": "Secret", "name": "keys"}]}


def started(at: str, **execution: Any) -> dict[str, Any]:
    execution = {"holder": "operator", "fencing": 1, "startedAt": f"2026-11-24T{at}:00Z", **execution}
    return {"application": "payments", "execution": execution}


def stack(phase: str = "Succeeded", tier: str = "UAT", pending: str = "False", **spec: Any) -> FakeApi:
    """Release 2.4.0 runs, and the operator has not noticed any new values."""
    uat = environment("uat", tier, "2.4.0", **spec)
    condition = {"type": "ConfigurationPending", "status": pending, "reason": "UpToDate", "message": ""}
    uat["status"]["conditions"] = [{**condition, "lastTransitionTime": "2026-11-24T10:00:00Z"}]
    uat["status"]["observedGeneration"] = uat["metadata"]["generation"]
    return FakeApi(release("2.4.0"), uat, promotion("2.4.0", "uat", phase, **started("10:00")))


def operator(api: FakeApi, state: str) -> Clock:
    """Answers requests, and lets new promotions succeed."""

    def work(_: int) -> None:
        first = api.objects["Promotion", STACK, FIRST]
        request = first["metadata"].get("annotations", {}).get(CHECK_CONFIGURATION_ANNOTATION)
        answer = {"application": "payments", "state": state, "message": "values from a Secret", "request": request}
        api.objects["Environment", STACK, "uat"]["status"]["configuration"] = [answer]
        for (kind, _, _), manifest in api.objects.items():
            if kind == "Promotion" and manifest.setdefault("status", {}).get("phase") in (None, "Deploying"):
                manifest["status"]["phase"] = "Succeeded"

    return Clock(work)


@pytest.mark.parametrize("phase", ["Succeeded", "AwaitingSignOff"])
@pytest.mark.parametrize("state", ["Pending", "Unknown"])
def test_new_values_are_deployed_before_the_condition_shows_them(phase: str, state: str) -> None:
    api = stack(phase, **FROM_SECRET)
    result = run(api, *UAT, "--wait", clock=operator(api, state))
    assert (result.exit_code, result.stdout) == (0, f"{CREATED}promotion {FIRST}-2 succeeded\n")
    assert "payments-2.4.0 already runs in uat, but " in result.stderr
    assert "values from a Secret" in result.stderr


def test_with_the_same_values_nothing_is_deployed_and_the_command_says_so() -> None:
    api = stack(**FROM_SECRET)
    result = run(api, *UAT, "--wait", clock=operator(api, "Current"))
    assert (result.exit_code, result.stdout.splitlines()) == (
        0,
        [
            f"promotions.lockflight.dev/{FIRST} unchanged",
            f"promotion {FIRST} succeeded",
            f"nothing to deploy: payments-2.4.0 runs in uat since promotion {FIRST} succeeded",
        ],
    )


def test_the_answer_to_an_earlier_request_does_not_count() -> None:
    api = stack(**FROM_SECRET)
    run(api, *UAT, clock=operator(api, "Current"))
    assert run(api, *UAT, clock=operator(api, "Pending")).stdout == CREATED


def test_values_that_changed_during_a_deployment_are_deployed_afterwards() -> None:
    api = stack("Deploying", **FROM_SECRET)
    assert "if values have changed since, promote again" in run(api, *UAT).stderr
    result = run(api, *UAT, "--wait", clock=operator(api, "Pending"))
    assert result.stdout.endswith(f"{CREATED}promotion {FIRST}-2 succeeded\n")


@pytest.mark.parametrize(
    ("given", "result"), [(FROM_SECRET, "created"), ({"pending": "True"}, "created"), ({}, "unchanged")]
)
@pytest.mark.parametrize("may_ask", [True, False])
def test_without_an_answer_it_is_deployed_unless_nothing_can_have_changed(
    given: dict[str, Any], result: str, *, may_ask: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> Manifest:
        raise ForbiddenError("promotions is forbidden")

    api = stack(**given)
    if not may_ask:
        monkeypatch.setattr(api, "merge", refuse)
    assert run(api, *UAT, clock=Clock()).stdout.endswith(f" {result}\n")


def test_in_production_it_says_that_a_new_change_is_needed() -> None:
    api = stack(tier="Production")
    result = run(api, *UAT, clock=operator(api, "Pending"))
    assert "lockflight -n payments change new --release payments-2.4.0 --env uat" in result.stderr

    api = stack(tier="Production")
    new_change = change()
    new_change["spec"]["environments"] = ["uat"]
    api.put(new_change)
    assert "change new" not in run(api, *UAT, clock=operator(api, "Pending")).stderr


def test_diff_does_not_take_the_running_secret_values_for_the_planned_ones() -> None:
    plan = {"digest": DIGEST, "secretsDigest": DIGEST, "namespace": "payments-production"}
    api = FakeApi(
        release("2.4.0"),
        environment("production", "Production", "2.4.0"),
        promotion("2.4.0", "production", "Succeeded", plan=plan),
        change(plans=[{"environment": "production", "digest": DIGEST}]),
    )
    assert "by digest: aaaaaaaaaaaa -> known once it is promoted" in run(api, "diff", "chg-1042").stdout


@pytest.mark.parametrize(("phase", "name"), [("Review", "-2"), ("Closed", "-2"), ("Authorize", None)])
def test_a_new_change_gets_the_next_name_if_the_first_is_over(phase: str, name: str | None) -> None:
    first = "payments-2.4.0-production"
    api = FakeApi(release("2.4.0"), environment("production", "Production", "2.4.0"), change(first, phase=phase))
    arguments = ("--release", "payments-2.4.0", "--env", "production", "--assessment", "none", "--timeout", "1s")
    run(api, "change", "new", *arguments, clock=Clock())
    assert [key[2] for key in api.objects if key[0] == "ChangeRequest"][1:] == ([first + name] if name else [])


@pytest.mark.parametrize(
    ("phase", "execution", "result"),
    [
        ("Succeeded", {}, "created"),
        ("Deploying", {}, "created"),
        ("Failed", {"remediation": "Hold"}, "created"),
        ("Aborted", {"remediation": "Rollback"}, "unchanged"),
        ("RolledBack", {"remediation": "Rollback"}, "unchanged"),
    ],
)
def test_a_later_promotion_counts_although_the_environment_does_not_show_it(
    phase: str, execution: dict[str, str], result: str
) -> None:
    api = stack()
    api.put(promotion("2.5.0", "uat", phase, **started("11:00", **execution)))
    assert run(api, *UAT, clock=operator(api, "Current")).stdout.endswith(f" {result}\n")


def test_a_promotion_that_is_being_aborted_is_not_the_one_asked_for() -> None:
    api = stack("Waiting")
    run(api, "abort", FIRST)
    assert run(api, *UAT).stdout == CREATED


def test_drift_is_removed_by_a_new_promotion_while_the_first_awaits_sign_off() -> None:
    api = stack("AwaitingSignOff")
    drift = {"application": "payments", "namespace": "payments-uat", "state": "Drifted", "digest": DIGEST}
    api.objects["Environment", STACK, "uat"]["status"]["drift"] = [{**drift, "since": "2026-11-24T11:00:00Z"}]
    assert run(api, *UAT).stdout == CREATED


def test_a_rollback_to_the_running_release_is_refused_unless_a_later_one_failed() -> None:
    api = stack()
    result = run(api, *UAT, "--rollback")
    assert (result.exit_code, "there is nothing to roll back" in result.stderr, api.writes) == (1, True, [])
    api.put(promotion("2.5.0", "uat", "Failed", **started("11:00", remediation="Hold")))
    assert run(api, *UAT, "--rollback").stdout.endswith("-rollback created\n")


def test_an_abort_that_comes_too_late_is_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    api = stack("Deploying")
    merge = api.merge

    def after_the_end(kind: Kind, namespace: str, name: str, patch: dict[str, Any]) -> Manifest:
        api.put(promotion("2.4.0", "uat", "Succeeded"))
        return merge(kind, namespace, name, patch)

    monkeypatch.setattr(api, "merge", after_the_end)
    result = run(api, "abort", FIRST)
    assert (result.exit_code, result.stdout, "has ended already: Succeeded" in result.stderr) == (1, "", True)


def test_an_abort_says_that_a_verified_release_stays() -> None:
    result = run(stack("AwaitingSignOff"), "abort", FIRST)
    assert "to undo that, run lockflight -n payments rollback payments --env uat" in result.stderr
