"""A company goes from a train every four weeks to one every two."""

from tests.workflow.company import live
from tests.workflow.world import ROOT


async def test_a_faster_cadence_starts_once_the_renumbered_move_is_corrected(tmp_path):
    company = await live(tmp_path)
    await company.until("2027-02-24")
    spec = company.cluster.raw("ReleaseCalendar", ROOT, "releases")["spec"]
    await company.edit_rule("ReleaseCalendar", "releases", train={**spec["train"], "sprints": 1})
    shown = company.read("env", "show", "production").output
    assert "its last sprint ends on 2027-06-28" in shown
    assert "correct the name" in shown

    (year_end,) = spec["movedTrains"]
    await company.edit_rule("ReleaseCalendar", "releases", movedTrains=[{**year_end, "name": "2027.26"}])
    await company.approve_rules()
    await company.tested("1.1.0")
    await company.until("2027-03-02")
    assert await company.running("uat") == {"app": "1.1.0"}
