"""`verify rerun`: promotes the same release again if there is a reason to verify it again."""

from typing import Any

import pytest

from tests.unit.cli.fakes import STACK, FakeApi, promotion, run

NAME = "payments-2.4.0-uat"
FAILED = [{"name": "smoke", "state": "Failed"}]
PASSED = [{"name": "smoke", "state": "Passed"}]


def tried(phase: str, verification: list[dict[str, Any]], name: str = NAME, **spec: Any) -> dict[str, Any]:
    made = dict(promotion("2.4.0", "uat", phase, verification=verification))
    return {**made, "metadata": {**made["metadata"], "name": name}, "spec": {**made["spec"], **spec}}


@pytest.mark.parametrize(
    ("phase", "rows"),
    [("Failed", FAILED), ("RolledBack", FAILED), ("AwaitingSignOff", PASSED), ("AwaitingVerification", PASSED)],
)
def test_rerun_creates_a_new_promotion_of_the_same_release(phase: str, rows: list[dict[str, Any]]) -> None:
    api = FakeApi(tried(phase, rows, changeRequestRef={"name": "chg-1042"}))
    result = run(api, "verify", "rerun", NAME)
    assert result.exit_code == 0, result.output
    made = api.objects["Promotion", STACK, f"{NAME}-2"]
    assert made["spec"]["releaseRef"] == {"name": "payments-2.4.0"}
    assert (made["spec"]["changeRequestRef"], "abort" in made["spec"]) == ({"name": "chg-1042"}, False)


@pytest.mark.parametrize(
    ("phase", "rows"), [("Succeeded", PASSED), ("Waiting", []), ("Deploying", []), ("Verifying", FAILED)]
)
def test_rerun_needs_a_failed_verification(phase: str, rows: list[dict[str, Any]]) -> None:
    api = FakeApi(tried(phase, rows))
    result = run(api, "verify", "rerun", NAME)
    assert "there is nothing to run again" in " ".join(result.stderr.split())
    assert api.writes == []


def test_rerun_reports_a_promotion_that_is_still_running() -> None:
    api = FakeApi(tried("Failed", FAILED), tried("Waiting", [], f"{NAME}-2"))
    assert f"{NAME}-2 is already promoting payments-2.4.0 to uat" in run(api, "verify", "rerun", NAME).stderr


def test_rerun_is_refused_after_five_attempts() -> None:
    names = (NAME, *(f"{NAME}-{n}" for n in range(2, 6)))
    api = FakeApi(*(tried("Failed", FAILED, name) for name in names))
    assert "5 times: fix it" in run(api, "verify", "rerun", NAME).stderr
    assert api.writes == []


def test_rerun_does_not_copy_what_only_the_operator_may_set() -> None:
    api = FakeApi(tried("Failed", FAILED, follows={"change": "chg-1042", "raisedBy": ["jo"]}, confirmed=True))
    assert run(api, "verify", "rerun", NAME).exit_code == 0
    assert set(api.objects["Promotion", STACK, f"{NAME}-2"]["spec"]) == {"releaseRef", "environmentRef", "action"}


def test_a_waiting_promotion_shows_its_bulk_change_with_the_namespace() -> None:
    api = FakeApi(tried("Waiting", [], changeRequestRef={"name": "spring", "namespace": "lockflight-system"}))
    assert "under change lockflight-system/spring" in run(api, "why", NAME, "--all").output
