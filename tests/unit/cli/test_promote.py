"""`promote` and `abort`."""

import pytest

from lockflight.api.kinds import Kind
from lockflight.api.promotion import Action
from lockflight.operations.common.errors import UnreachableError
from lockflight.operations.common.manifests import Manifest
from lockflight.operations.promotions.promoting import free_name
from tests.unit.cli.fakes import NOW, STACK, Clock, FakeApi, data, environment, promotion, release, run

UAT = ("promote", "payments-2.4.0", "--env", "uat")


def _api(*more: dict[str, object]) -> FakeApi:
    return FakeApi(release("2.4.0"), environment("uat", "UAT"), *more)


def test_a_promotion_is_named_after_release_and_environment() -> None:
    api = _api()
    result = run(api, *UAT)
    assert result.stdout == "promotions.lockflight.dev/payments-2.4.0-uat created\n"
    assert result.stderr == "to see what it is waiting for: lockflight -n payments why payments-2.4.0-uat\n"
    assert api.objects["Promotion", STACK, "payments-2.4.0-uat"]["spec"] == {
        "releaseRef": {"name": "payments-2.4.0"},
        "environmentRef": {"name": "uat"},
        "action": "Deploy",
    }


def test_the_next_command_names_the_stack_if_this_one_did() -> None:
    result = run(_api(), "-n", STACK, *UAT)
    assert result.stderr == f"to see what it is waiting for: lockflight -n {STACK} why payments-2.4.0-uat\n"


def test_a_wrong_name_is_answered_with_those_that_exist() -> None:
    api = _api(environment("production", "Production"))
    wrong = run(api, "promote", "payments-2.4.0", "--env", "prod")
    assert wrong.exit_code == 3
    assert f'"prod" not found; {STACK} has production, uat' in wrong.stderr
    wrong = run(api, "promote", "payments-2.5.0", "--env", "uat")
    assert f'"payments-2.5.0" not found; {STACK} has payments-2.4.0' in wrong.stderr


@pytest.mark.parametrize("phase", [None, "Waiting", "OnHold", "Deploying", "AwaitingSignOff"])
def test_an_open_promotion_is_not_changed(phase: str | None) -> None:
    assert run(_api(promotion("2.4.0", "uat", phase)), *UAT).stdout.endswith("unchanged\n")


def test_a_running_release_is_not_promoted_again() -> None:
    api = FakeApi(release("2.4.0"), environment("uat", "UAT", "2.4.0"), promotion("2.4.0", "uat", "Succeeded"))
    assert run(api, *UAT).stdout.endswith("unchanged\n")


@pytest.mark.parametrize("runs", [None, "2.3.0"])
def test_a_promotion_that_just_succeeded_is_not_repeated(
    runs: str | None,
) -> None:
    at = f"{NOW:%Y-%m-%dT%H:%M:%SZ}"
    done = promotion("2.4.0", "uat", "Succeeded", deployedAt=at, finishedAt=at)
    api = FakeApi(release("2.4.0"), environment("uat", "UAT", runs), done)
    assert run(api, *UAT).stdout.endswith("unchanged\n")


@pytest.mark.parametrize("phase", ["Failed", "RolledBack", "Aborted", "Succeeded"])
def test_a_failed_promotion_can_be_repeated(phase: str) -> None:
    assert run(_api(promotion("2.4.0", "uat", phase)), *UAT).stdout.startswith(
        "promotions.lockflight.dev/payments-2.4.0-uat-2 created"
    )


def test_a_rollback_has_its_own_name_and_change() -> None:
    api = _api(promotion("2.4.0", "uat", "Succeeded"))
    run(api, *UAT, "--rollback", "--change", "chg-7")
    spec = api.objects["Promotion", STACK, "payments-2.4.0-uat-rollback"]["spec"]
    assert (spec["action"], spec["changeRequestRef"]) == ("Rollback", {"name": "chg-7"})


def test_an_open_promotion_under_another_change_is_an_error() -> None:
    result = run(_api(promotion("2.4.0", "uat", change="chg-1")), *UAT, "--change", "chg-2")
    assert result.exit_code == 1
    assert "runs under chg-1: lockflight -n payments abort" in result.stderr


@pytest.mark.parametrize(
    "arguments", [("promote", "nothing", "--env", "uat"), ("promote", "payments-2.4.0", "--env", "nowhere")]
)
def test_a_missing_object_ends_with_3_and_creates_nothing(arguments: tuple[str, ...]) -> None:
    api = _api()
    assert run(api, *arguments).exit_code == 3
    assert not api.writes


def test_a_promotion_created_concurrently_is_used() -> None:
    api = _api()
    api.before_create = lambda: api.put(promotion("2.4.0", "uat"))
    assert run(api, *UAT).stdout.endswith("unchanged\n")


@pytest.mark.parametrize(("phase", "code"), [("Succeeded", 0), ("Failed", 1), ("Superseded", 1), ("Expired", 1)])
def test_waiting_ends_with_the_promotion(phase: str, code: int) -> None:
    api = _api()
    clock = Clock(lambda n: api.put(promotion("2.4.0", "uat", phase if n == 2 else "Deploying", waitsFor="Helm")))
    result = run(api, *UAT, "--wait", clock=clock)
    assert result.exit_code == code
    assert "Deploying: Helm" in result.stderr
    assert (f"ended {phase}" in result.stderr) == bool(code)


def test_waiting_ends_with_4_at_the_deadline() -> None:
    result = run(_api(promotion("2.4.0", "uat", waitsFor="cab: 1 of 2")), *UAT, "--wait", "--timeout", "10s")
    assert result.exit_code == 4
    assert "is still Waiting: cab: 1 of 2" in result.stderr


def test_a_temporarily_unreachable_server_does_not_end_the_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    api = _api(promotion("2.4.0", "uat", "Deploying"))
    answer, away = api.get, [True, True, False]

    def get(kind: Kind, namespace: str, name: str) -> Manifest:
        if clock.slept and away and away.pop():
            raise UnreachableError("away")
        return answer(kind, namespace, name)

    monkeypatch.setattr(api, "get", get)
    clock = Clock(lambda n: api.put(promotion("2.4.0", "uat", "Succeeded")) if n == 4 else None)
    assert run(api, *UAT, "--wait", clock=clock).exit_code == 0


def test_an_unreachable_server_ends_the_wait_with_5_at_the_deadline(monkeypatch: pytest.MonkeyPatch) -> None:
    api = _api(promotion("2.4.0", "uat", "Deploying"))
    answer = api.get

    def get(kind: Kind, namespace: str, name: str) -> Manifest:
        if clock.slept:
            raise UnreachableError("away")
        return answer(kind, namespace, name)

    monkeypatch.setattr(api, "get", get)
    clock = Clock()
    assert run(api, *UAT, "--wait", "--timeout", "2m", clock=clock).exit_code == 5
    assert clock.slept == 60 + 12


def test_an_invalid_timeout_is_invalid_usage() -> None:
    assert run(_api(), *UAT, "--wait", "--timeout", "soon").exit_code == 2


def test_aborting_twice_changes_nothing() -> None:
    api = _api(promotion("2.4.0", "uat"))
    assert run(api, "abort", "payments-2.4.0-uat").stdout.endswith("aborted\n")
    assert run(api, "abort", "payments-2.4.0-uat").stdout.endswith("unchanged\n")
    assert data(run(api, "abort", "payments-2.4.0-uat", "-o", "json"))["spec"]["abort"] is True


def test_an_ended_promotion_cannot_be_aborted() -> None:
    result = run(_api(promotion("2.4.0", "uat", "Succeeded")), "abort", "payments-2.4.0-uat")
    assert (result.exit_code, result.stderr) == (
        1,
        "error: promotion payments-2.4.0-uat has ended already: Succeeded\n",
    )


def test_names_are_numbered() -> None:
    taken = {"r-e", "r-e-2", "r-e-rollback"}
    assert free_name("r", "e", Action.DEPLOY, taken) == "r-e-3"
    assert free_name("r", "e", Action.ROLLBACK, taken) == "r-e-rollback-2"


def test_a_bulk_change_is_named_with_its_namespace() -> None:
    api = FakeApi(release("2.4.0"), environment("production", "Production"))
    result = run(api, "promote", "payments-2.4.0", "--env", "production", "--change", "lockflight-system/cve")
    assert result.exit_code == 0, result.output
    made = api.objects["Promotion", STACK, "payments-2.4.0-production"]
    assert made["spec"]["changeRequestRef"] == {"name": "cve", "namespace": "lockflight-system"}


def test_aborting_a_mistyped_promotion_names_the_similar_ones() -> None:
    result = run(FakeApi(promotion("2.4.0", "uat")), "abort", "payments-2.4-uat")
    assert (result.exit_code, "payments has payments-2.4.0-uat" in result.stderr) == (3, True)


@pytest.mark.parametrize("is_known", [True, False])
def test_after_a_restore_only_the_operator_knows_whether_a_version_is_lower(*, is_known: bool) -> None:
    uat = environment("uat", "UAT", "2.5.0")
    uat["status"]["targets"][0]["revisions"] = [{"helmRelease": "payments-app", "revision": 1}]
    uat["status"]["unknownTargets"] = [] if is_known else [{"application": "payments"}]
    result = run(FakeApi(uat, release("2.4.0"), release("2.5.0")), *UAT)
    assert result.exit_code == (1 if is_known else 0), result.stderr
