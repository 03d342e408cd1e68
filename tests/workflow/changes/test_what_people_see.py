"""Board, ``why``, calendar, and reports tell what became of a release, and which one waits for somebody."""

from datetime import UTC, timedelta
from zoneinfo import ZoneInfo

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.kinds import BY_NAME
from lockflight.insight.calendar.month import with_setbacks
from lockflight.insight.changes.record import change_record
from lockflight.insight.changes.view import change_diff
from lockflight.insight.common.document_sources import read_material
from lockflight.insight.promotions.pipeline import Pipeline
from lockflight.policy.calendar.schedule import build_schedule
from lockflight.policy.history.outcomes import Outcomes
from lockflight.web.objects import Objects
from lockflight.writers import markdown
from tests.unit.cli.fakes import FakeApi, data, obj, run
from tests.workflow.changes.test_outcomes import act, deployed
from tests.workflow.promotions.test_waves import approved
from tests.workflow.reader import facts
from tests.workflow.world import ROOT, FakeWorld

QA = {"exit": {"signOffs": [{"role": "qa"}]}}


def manifests(world):
    return [raw for (kind, _, _), raw in world.cluster._objects.items() if kind != "AuditRecord"]


def cell(world, environment):
    """The cell of the command, and the notes in that of the page, whose store leaves out details."""
    store = Objects()
    for raw in manifests(world):
        store.put(BY_NAME[raw["kind"]], raw)
    pipeline = Pipeline(store.stack("payments"), world.clock.now(), UTC)
    notes = pipeline.place("payments", store.get(Environment, "payments", environment)).notes
    found = pipeline.cells.get(("payments", environment))
    return found and found.text, [f"{note.version} {note.headline.text}".strip() for note in notes]


async def test_the_cells_follow_a_release_from_not_yet_to_ready_to_promote():
    await (world := FakeWorld()).environment("integration", {"tier": "Integration", **QA})
    await world.environment("uat", {"tier": "UAT"})
    await world.release("1.1.0")
    await world.advance(seconds=10)
    assert (cell(world, "integration"), cell(world, "uat")) == (("1.1.0?", ["Needs QA sign-off"]), (None, []))

    raw = await world.raw("Promotion", "payments-1.1.0-integration")
    answer = {"role": "qa", "decision": "Withdrawn", "deferred": True, "comment": "Slow", "by": "quinn"}
    await world._append(raw, "signOffs", answer | {"planDigest": raw["status"]["plan"]["digest"]})
    await world.advance(seconds=10)
    assert cell(world, "integration") == ("1.1.0? (QA: not yet)", ["QA: not yet"])

    await world.sign_off("payments-1.1.0-integration", "quinn", "qa")
    await world.advance(seconds=10)
    assert cell(world, "uat") == ("- (1.1.0 ready to promote)", ["1.1.0 Ready to promote"])

    await world.edit("Release", "payments-1.1.0", hold={"reason": "A defect"})
    assert cell(world, "uat") == (None, [])
    await world.edit("Release", "payments-1.1.0", hold=None)
    await world.promote("payments-1.1.0", "uat")
    await world.advance(seconds=10)
    assert "ready" not in cell(world, "uat")[0]


async def test_a_lower_version_is_shown_as_skipped_until_another_release_comes():
    await (world := FakeWorld()).environment("integration", {"tier": "Integration"})
    for version in ("1.1.0", "1.0.5"):
        await world.release(version)
        await world.advance(seconds=10)
    assert cell(world, "integration") == ("1.1.0 (1.0.5 skipped)", ["1.0.5 Skipped: lower than 1.1.0"])
    await world.release("1.2.0")
    await world.advance(seconds=10)
    assert cell(world, "integration") == ("1.2.0", [])


async def test_commands_calendar_and_change_record_tell_a_rollback():
    world = await deployed("1.0.0")
    now, zone = world.clock.now(), ZoneInfo("UTC")
    schedule = {"start": f"{now:%Y-%m-%dT%H:%M:%SZ}", "end": f"{now + timedelta(hours=4):%Y-%m-%dT%H:%M:%SZ}"}
    await approved(world, "1.1.0", strategy="HelmRollback", schedule=schedule)
    await act(world, "Rollback", "1.0.0", "chg-1.1.0")
    assert cell(world, "production") == ("1.0.0 (1.1.0 rolled back)", ["1.1.0 Rolled back by jo at 09:00"])

    api = FakeApi(*manifests(world))
    assert "payments 1.1.0 in production: Rolled back by jo " in run(api, "board").stdout
    answer = run(api, "why", "payments-1.1.0-production").stdout
    assert answer.partition(": ")[2].startswith("Rolled back after it had succeeded; payments-1.1.0 waits for the")
    assert "\n  Rolled back by jo " in answer
    assert "1.1.0: Rolled back by jo " in run(api, "why", "under-chg-1.1.0-rollback").stdout
    assert "in production: Rolled back by jo " in run(api, "plan", "payments-1.1.0", "--env", "production").stdout
    assert data(run(api, "why", "payments-1.1.0-production", "-o", "json"))["fate"]["by"] == "jo"

    objects, words = world.cluster.everything(), "Rolled back by jo on 2026-12-01 at 09:00 UTC"
    changes = [each for each in objects if isinstance(each, ChangeRequest) and each.spec.schedule]
    planned = build_schedule((), (), changes, now, now + timedelta(days=1))
    assert words in with_setbacks(planned, changes, Outcomes(objects), zone).entries[0].title

    def listed(model, namespace):
        return [each for each in objects if isinstance(each, model) and each.metadata.namespace == namespace]

    record = markdown.write(change_record(changes[0], read_material(listed, "payments", ROOT, now, zone)))
    assert words in record.replace("\\", "").partition("Request")[0], "in the summary"


async def test_board_and_why_tell_a_rollback_in_the_time_zone_of_the_calendar():
    world = await deployed("1.0.0")
    await approved(world, "1.1.0", strategy="HelmRollback")
    await act(world, "Rollback", "1.0.0", "chg-1.1.0")
    api = FakeApi(*manifests(world), obj("ReleaseCalendar", "east", {"timeZone": "America/New_York"}))
    api.objects["Environment", "payments", "production"]["spec"]["calendarRef"] = {"name": "east"}
    for command in (("board",), ("why", "payments-1.1.0-production")):
        assert "Rolled back by jo on 2026-12-01 at 04:00 EST" in run(api, *command).stdout


async def test_programs_still_read_that_no_evidence_is_required_and_people_do_not():
    stored = {each.kind: each for each in (await deployed("1.0.0")).cluster.everything()}
    shown = change_diff(stored["ChangeRequest"], stored["Release"], {}, [stored["Promotion"]])
    assert list(shown.dump()["release"]["countedEvidence"]) == ["production"]
    assert "accepted evidence" not in repr(list(facts(shown)))
