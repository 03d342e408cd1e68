"""`report cadence`: the releases of each train, and whether a faster cadence is recommended."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from tests.unit.cli.fakes import Clock, FakeApi, data, environment, obj, promotion, release, run
from tests.unit.cli.reading import markdown_cells

FOUR_WEEKLY = {"timeZone": "Europe/Berlin", "sprint": {"start": "2026-11-02"}}
FIRST = datetime(2026, 12, 1, 8, tzinfo=UTC)


class Later(Clock):
    def __init__(self) -> None:
        super().__init__()
        self.time = datetime(2027, 2, 1, tzinfo=UTC)


def went(version: str, weeks: int, phase: str = "Succeeded") -> tuple[dict[str, Any], dict[str, Any]]:
    began = FIRST + timedelta(weeks=weeks)
    at = {"startedAt": f"{began:%Y-%m-%dT%H:%M:%SZ}", "attempt": 1, "holder": "operator-1", "fencing": 1}
    there = promotion(
        version, "production", phase, execution=at, deployedAt=f"{began + timedelta(hours=1):%Y-%m-%dT%H:%M:%SZ}",
        verification=[{"name": "smoke", "state": "Passed"}],
    )  # fmt: skip
    made = release(version)
    made["metadata"]["creationTimestamp"] = f"{began - timedelta(days=9, hours=23):%Y-%m-%dT%H:%M:%SZ}"
    return made, there


@pytest.fixture
def api() -> FakeApi:
    return FakeApi(
        environment("production", "Production", calendarRef={"name": "four-weekly"}),
        obj("ReleaseCalendar", "four-weekly", FOUR_WEEKLY),
        *(thing for index in range(3) for thing in went(f"2.{index}.0", 4 * index)),
    )


def test_the_report_has_one_line_per_train_and_a_verdict(api: FakeApi) -> None:
    assert run(api, "report", "cadence", clock=Later()).stdout.splitlines() == [
        "payments: calendar payments/four-weekly",
        "TRAIN           DEPLOYMENTS  FAILED  EMERGENCIES  HOTFIXES  AUTOMATED               LEAD TIME  ROLLBACKS",
        "2026.12         1            0 (0%)  0 (0%)       0         1 of 1 passages (100%)  10d        0",
        "2026.13         1            0 (0%)  0 (0%)       0         1 of 1 passages (100%)  10d        0",
        "2027.01         1            0 (0%)  0 (0%)       0         1 of 1 passages (100%)  10d        0",
        "outside trains  0            -       -            0         -                       -          0",
        "all             3            0 (0%)  0 (0%)       0         3 of 3 passages (100%)  10d        0",
        "",
        "ENVIRONMENT  LAST     DEPLOYMENTS  LEAD TIME  9 OF 10 WITHIN  FAILED  RECOVERY TIME  REWORK",
        "production   30 days  1            10d        10d             0%      -              0%",
        "production   90 days  3            10d        10d             0%      -              0%",
        "",
        "Mature enough for a faster cadence: the next step in spec.train is sprints: 1 instead of 2.",
    ]


@pytest.mark.parametrize(
    ("train", "step"),
    [
        ({"every": "Quarter"}, "every: Month instead of every: Quarter"),
        ({"every": "Month"}, "sprints instead of every: Month"),
        ({"sprints": 3}, "sprints: 1 instead of 3"),
        ({"sprints": 1}, "shorter sprints"),
    ],
)
def test_the_recommended_step_depends_on_the_current_cadence(api: FakeApi, train: dict[str, Any], step: str) -> None:
    api.put(obj("ReleaseCalendar", "four-weekly", {**FOUR_WEEKLY, "train": train}))
    arguments = ("--min-trains", "0", "--min-automated", "0")
    limits = ("--max-failure-rate", "1", "--max-emergencies", "1")
    text = run(api, "report", "cadence", *arguments, *limits, clock=Later()).stdout
    assert text.endswith(f"the next step in spec.train is {step}.\n")


def test_reasons_against_a_faster_cadence_have_their_threshold(api: FakeApi) -> None:
    api.put(went("2.2.0", 8, phase="RolledBack")[1])
    text = run(api, "report", "cadence", clock=Later()).stdout
    assert text.endswith("Not yet mature enough for a faster cadence: change failure rate 33% (maximum 15%).\n")
    assert "Mature" in run(api, "report", "cadence", "--max-failure-rate", "0.4", clock=Later()).stdout


def test_only_the_last_trains_count(api: FakeApi) -> None:
    text = run(api, "report", "cadence", "--trains", "2", clock=Later()).stdout
    assert "2026.12" not in text
    assert "trains with deployments: 2 (minimum 3)" in text


@pytest.mark.parametrize(("trains", "deployments", "failed"), [("3", 3, 1), ("2", 2, 0)])
def test_moving_the_first_train_hides_none_of_its_failures(
    api: FakeApi, trains: str, deployments: int, failed: int
) -> None:
    move = {"name": "2026.12", "production": "2026-12-08T09:00:00", "reason": "an incident"}
    calendar = obj("ReleaseCalendar", "four-weekly", {**FOUR_WEEKLY, "movedTrains": [move]})
    calendar["metadata"]["creationTimestamp"] = "2026-11-02T08:00:00Z"
    before_the_calendar = went("1.0.0", -8)
    for each in (calendar, *before_the_calendar, *went("2.0.0", 0, phase="RolledBack")):
        api.put(each)
    total = data(run(api, "report", "cadence", "--trains", trains, "-o", "json", clock=Later()))["total"]
    assert (total["deployments"], total["failed"]) == (deployments, failed)


def test_figures_and_thresholds_are_available_as_data(api: FakeApi) -> None:
    found = data(run(api, "report", "cadence", "-o", "json", clock=Later()))
    assert (found["calendar"], found["ready"], found["against"]) == ("payments/four-weekly", True, [])
    assert found["trains"][0] == {
        "train": "2026.12", "deployments": 1, "failed": 0, "emergencies": 0, "hotfixes": 0, "passages": 1,
        "automated": 1, "changeFailureRate": 0.0, "emergencyShare": 0.0, "automatedShare": 1.0,
        "leadTimeSeconds": 864000,
    }  # fmt: skip
    assert found["recent"][0] == {
        "environment": "production", "window": "30d", "deployments": 1, "changeFailureRate": 0.0, "reworkRate": 0.0,
        "leadTimeSeconds": 864000, "slowLeadTimeSeconds": 864000, "recoveryTimeSeconds": None,
    }  # fmt: skip
    assert found["thresholds"]["maxChangeFailureRate"] == 0.15


def test_without_a_calendar_the_report_has_the_delivery_figures(api: FakeApi) -> None:
    api.put(environment("production", "Production"))
    result = run(api, "report", "cadence")
    assert (result.exit_code, "name one with --calendar" in result.stderr) == (0, True)
    assert "30 days" in result.stdout


def test_the_report_can_be_written_as_a_document(api: FakeApi) -> None:
    cells = markdown_cells(run(api, "report", "cadence", "--format", "md", clock=Later()).stdout)
    assert cells[:2] == ["Release cadence", "Stack payments, calendar payments/four-weekly, as of 2027-02-01 01:00 CET"]
    assert cells[11:14] == ["2026.12", "1", "0 (0%)"]
    assert cells[-1].startswith("Mature enough for a faster cadence")
