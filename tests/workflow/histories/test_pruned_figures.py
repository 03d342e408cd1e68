"""No delivery figure changes when Git prunes finished objects."""

import asyncio
import json
from datetime import timedelta

import pytest

from lockflight.adapters.archive import FolderArchive
from lockflight.api.kinds import AUDIT_RECORD
from lockflight.operations.common.errors import ForbiddenError
from lockflight.workflow.audit.archive import Archiver, Retention
from lockflight.workflow.audit.figures import Figures
from tests.unit.cli.fakes import FakeApi
from tests.workflow.company import beginning, live
from tests.workflow.fixes import candidate_is_live

GAUGES = ("deployments", "change_failure_ratio", "rework_ratio", "lead_time_seconds", "recovery_time_seconds")


@beginning
async def train_rolled_back(bank):
    await candidate_is_live(bank)
    await bank.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "chg-2"}
    )
    await bank.advance(minutes=5)
    await bank.review("chg-2", outcome="BackedOut")
    await bank.until("2027-03-01")


@pytest.fixture
async def bank(tmp_path):
    bank = await live(tmp_path)
    await train_rolled_back(bank)
    return bank


async def figures(bank):
    await Figures(bank.process.deps).round()
    sections = json.loads(bank.read("report", "environment", "production", "-o", "json").stdout)["sections"]
    return {
        "cadence": json.loads(bank.read("report", "cadence", "-o", "json").stdout),
        "environment": next(each for each in sections if each["title"] == "Figures"),
        "metrics": {name: bank.metrics.current[name] for name in GAUGES},
    }


async def test_the_figures_outlive_each_object_and_a_restart(bank):
    before = await figures(bank)
    assert "failure rate 50%" in bank.read("report", "cadence").stdout
    assert max(value for value, _ in before["metrics"]["change_failure_ratio"]) == 1
    assert "notCounted" not in before["cadence"]

    await bank.delete("Promotion", "payments-1.1.0-production")
    await bank.settle()
    assert "failure rate 50%" in bank.read("report", "cadence").stdout
    assert await figures(bank) == before

    for raw in list(bank.cluster.all_raw()):
        if raw["kind"] in ("Promotion", "ChangeRequest", "Release"):
            await bank.delete(raw["kind"], raw["metadata"]["name"])
    await bank.restart()
    assert await figures(bank) == before


async def test_who_may_not_read_the_trail_gets_the_figures_of_the_objects_and_is_told_so(bank, monkeypatch):
    of_auditor, list_objects = json.loads(bank.read("report", "cadence", "-o", "json").stdout), FakeApi.list

    def without_records(api, kind, *arguments):
        if kind is AUDIT_RECORD:
            msg = "auditrecords is forbidden"
            raise ForbiddenError(msg)
        return list_objects(api, kind, *arguments)

    monkeypatch.setattr(FakeApi, "list", without_records)
    of_developer = json.loads(bank.read("report", "cadence", "-o", "json").stdout)
    gap = of_developer.pop("notCounted")
    assert of_developer == of_auditor
    assert "you may not read the audit trail" in gap
    assert gap in bank.read("report", "cadence").stderr
    assert "you may not read the audit trail" in bank.read("report", "cadence", "--format", "md").stdout


async def test_archived_records_are_asked_for_and_then_counted(bank, tmp_path):
    def report(*options):
        return json.loads(bank.read("report", "cadence", "-o", "json", *options).stdout)

    before, deps, folder = report(), bank.process.deps, tmp_path / "archive"
    folder.mkdir()
    await Archiver(deps, deps.audit, FolderArchive(folder), Retention(cluster=timedelta(days=2))).round()
    assert report()["total"] == before["total"]

    await bank.delete("Promotion", "payments-1.1.0-production")
    assert "with --archive" in report()["notCounted"]
    assert await asyncio.to_thread(report, "--archive", str(folder)) == before
