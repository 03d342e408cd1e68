"""`board` and `why` say where no operator is at work, and never where one is."""

from datetime import timedelta

import pytest

from lockflight.operations.common.errors import CliError, NotFoundError
from lockflight.operations.common.manifests import Manifest
from tests.unit.cli.fakes import NOW, Clock, FakeApi, environment, lease, promotion, run

WAITING = promotion("2.4.0", "uat")


def api(*answers: Manifest | CliError) -> FakeApi:
    """What is read of the Lease, one answer after the other."""
    found, left = FakeApi(environment("uat", "UAT"), WAITING), iter(answers)

    def read() -> Manifest:
        answer = next(left)
        if isinstance(answer, CliError):
            raise answer
        return answer

    found.leases = read
    return found


@pytest.mark.parametrize("command", [("board",), ("why", "payments-2.4.0-uat")])
@pytest.mark.parametrize(
    ("answers", "said"),
    [
        pytest.param([lease("", NOW)], "no operator is running", id="given back"),
        pytest.param([NotFoundError("not found")], "no operator has ever run", id="never there"),
        pytest.param(
            [lease("one", NOW - timedelta(minutes=1))] * 2, "no operator has been running since 2026-", id="dead"
        ),
    ],
)
def test_a_missing_operator_causes_a_warning_with_a_solution(
    command: tuple[str, ...], answers: list[Manifest | CliError], said: str
) -> None:
    result = run(api(*answers), *command)
    assert result.exit_code == 0
    assert said in result.stderr
    assert "kubectl -n lockflight-system get pods" in result.stderr


@pytest.mark.parametrize(
    "answers",
    [
        pytest.param([lease("one", NOW)], id="renewed just now"),
        pytest.param([lease("one", NOW - timedelta(hours=1)), lease("one", NOW, 2)], id="its clock is behind"),
        pytest.param([lease("one", NOW + timedelta(hours=1)), lease("one", NOW, 2)], id="its clock is ahead"),
        pytest.param([CliError("forbidden")], id="not allowed to know"),
    ],
)
def test_no_warning_if_an_operator_is_running_or_this_is_unknown(answers: list[Manifest | CliError]) -> None:
    result = run(api(*answers), "board")
    assert result.exit_code == 0
    assert "no operator" not in result.stderr


def test_checking_a_running_operator_takes_no_time() -> None:
    clock = Clock()
    run(api(lease("one", NOW)), "board", clock=clock)
    assert clock.slept == 0


def test_no_warning_for_a_finished_promotion() -> None:
    found = FakeApi(promotion("2.4.0", "uat", "Succeeded"))
    found.leases = lambda: lease("", NOW)
    assert run(found, "why", "payments-2.4.0-uat").stderr == ""
