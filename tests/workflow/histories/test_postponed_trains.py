"""A train has one set of times: it waits while its postponement waits, and then follows the approved calendar."""

import json
import shlex

import pytest

from tests.workflow.company import Company, live
from tests.workflow.fixes import candidate_approved, emergency_is_live, hotfix_in_uat
from tests.workflow.histories.test_stopped_trains import late_fix, runs_on, set_cadence
from tests.workflow.world import ROOT

CANDIDATE, OLD, NEW = "payments-1.1.0", "1.0.0", "1.1.0"
MOVE = "train move --to 2027-03-02T09:00 --reason 'The mainframe is not ready'"
ENTRY = {"name": "2027.02", "production": "2027-03-02T09:00:00", "reason": "The mainframe is not ready"}
HOLIDAY = {"holidays": {"country": "DE", "dates": ["2027-02-23"]}}
EVENING = {"train": {"production": "+0bd 20:00"}}
DECIDE = "approve or reject the edit of calendar releases, which delays train 2027.02"


@pytest.fixture
async def bank(tmp_path) -> Company:
    """The evening before train 2027.02, which takes 1.1.0 to production from February 23 at 9:00, for two days."""
    bank = await live(tmp_path)
    await candidate_approved(bank)
    await bank.until("2027-02-22", 17)
    return bank


def calendar_of(bank: Company) -> dict:
    return bank.cluster.raw("ReleaseCalendar", ROOT, "releases")


async def edit(bank: Company, spec: dict) -> None:
    train = calendar_of(bank)["spec"]["train"] | spec.get("train", {})
    await bank.edit_rule("ReleaseCalendar", "releases", **(spec | {"train": train}))


async def first_step(bank: Company) -> dict:
    return (await bank.status("Release", CANDIDATE))["nextSteps"][0]


def filled_in(command: str) -> str:
    return command.replace("TRAIN", "2027.02").replace("WHY", "Mainframe")


async def said(bank: Company, line: str) -> str:
    return " ".join((await bank.run("jo", line, exit_code=None)).split())


async def take_approval_step(bank: Company) -> None:
    for person in ("carl", "cora"):
        await bank.run(person, (await first_step(bank))["command"])


async def test_a_train_waits_for_its_move_and_every_channel_says_so(bank):
    assert "until they decide, it is held" in " ".join((await bank.run("rita", MOVE)).split())
    assert (await first_step(bank))["what"] == DECIDE
    for line in (f"why {CANDIDATE}", "train", "board", f"plan {CANDIDATE} --env production"):
        shown = await said(bank, line)
        assert DECIDE in shown, line
        assert "will miss" not in shown, line
        assert "nobody can open" not in shown, line
    assert await runs_on(bank, "2027-02-23") == OLD
    assert "the train may go at once" in await said(bank, f"why {CANDIDATE}")

    await take_approval_step(bank)
    assert await runs_on(bank, "2027-03-01") == OLD
    assert await runs_on(bank, "2027-03-02") == NEW


@pytest.mark.parametrize("decided_on", ["2027-02-22", "2027-02-23"])
@pytest.mark.parametrize(
    ("spec", "day", "hour"),
    [(HOLIDAY, "2027-02-24", 9), (EVENING, "2027-02-23", 20), ({"movedTrains": [ENTRY]}, "2027-03-02", 9)],
    ids=["holiday", "hour", "move"],
)
async def test_a_delayed_train_has_the_same_times_everywhere(bank, spec, day, hour, decided_on):
    await edit(bank, spec)
    await bank.until(decided_on, 18)
    assert await bank.running("production") == {"app": OLD}
    await take_approval_step(bank)

    calendar = (await bank.run("jo", "calendar --months 2")).splitlines()
    (listed,) = (each for each in calendar if "Train 2027.02 to production" in each)
    assert f"{day} {hour:02}:00" in listed
    for line in ("train", f"why {CANDIDATE}", f"plan {CANDIDATE} --env production"):
        shown = await said(bank, line)
        assert f"{day} {hour:02}:00" in shown, line
        assert "2027-02-23 09:00" not in shown.replace("to UAT Tue 2027-02-23 09:00", ""), line
    opens = f"{day}T{hour - 1:02}:00:00Z"
    assert (await bank.status("Release", CANDIDATE))["trains"][0]["production"] == opens
    assert (await bank.status("ChangeRequest", "chg-2"))["train"]["start"] == opens
    await bank.until(day, hour - 1)
    assert await bank.running("production") == {"app": OLD}
    await bank.until(day, hour)
    assert await bank.running("production") == {"app": NEW}
    assert [each["production"] for each in calendar_of(bank)["status"]["pastTrains"][-2:]].count(opens) == 1
    assert [each["name"] for each in calendar_of(bank)["status"]["pastTrains"]].count("2027.02") == 1


@pytest.mark.parametrize(("spec", "day"), [(HOLIDAY, "2027-02-25"), ({"movedTrains": [ENTRY]}, "2027-03-02")])
async def test_a_delay_that_is_approved_after_the_old_time_keeps_the_approvals(bank, spec, day):
    await edit(bank, spec)
    await bank.until("2027-02-25")
    assert "takes train 2027.03, because the old time of 2027.02 is over" in await said(bank, f"why {CANDIDATE}")
    await take_approval_step(bank)
    assert await runs_on(bank, day) == NEW


@pytest.mark.parametrize("is_undone", [False, True], ids=["rejected", "undone"])
@pytest.mark.parametrize(("day", "then_runs"), [("2027-02-23", NEW), ("2027-02-25", OLD)])
async def test_without_the_move_the_old_time_counts(bank, is_undone, day, then_runs):
    before = calendar_of(bank)["spec"]["movedTrains"]
    await bank.run("rita", MOVE)
    assert await runs_on(bank, day) == OLD
    if is_undone:
        await edit(bank, {"movedTrains": before})
    else:
        reject = f"lockflight -n {ROOT} rule reject lfcal/releases --comment WHY"
        assert reject in await said(bank, f"why {CANDIDATE}")
        told = " ".join((await bank.run("carl", filled_in(reject))).split())
        assert ("at once if that has come" if then_runs == NEW else "the releases take the next train") in told
    assert await bank.running("production") == {"app": then_runs}
    last = calendar_of(bank)["status"]["pastTrains"][-1]
    assert (last["production"], last.get("postponed")) == ("2027-02-23T08:00:00Z", None)


async def test_only_a_role_that_governs_the_calendar_can_reject_a_move(bank):
    await bank.run("rita", MOVE)
    await bank.run("carl", f"lockflight -n {ROOT} rule reject lfcal/releases --role ecab --comment Go")
    assert await runs_on(bank, "2027-02-23") == OLD
    assert (await first_step(bank))["what"] == "correct or undo the edit of calendar releases"

    await bank.run("cora", f"lockflight -n {ROOT} rule reject lfcal/releases --comment Go")
    assert await bank.running("production") == {"app": NEW}


@pytest.mark.parametrize(
    "spec",
    [
        {"holidays": {"country": "DE", "dates": ["2027-03-23"]}},
        {"movedTrains": [ENTRY | {"name": "2027.03", "production": "2027-03-30T09:00:00"}]},
        {"train": {"production": "+0bd 07:00"}},
        {"train": {"sprints": 3}, "movedTrains": []},
    ],
    ids=["a later holiday", "another train", "an earlier hour", "a cadence"],
)
async def test_an_edit_that_does_not_delay_the_train_holds_nothing(bank, spec):
    await edit(bank, spec)
    await bank.until("2027-02-23", 8)
    assert await bank.running("production") == {"app": OLD}
    assert await runs_on(bank, "2027-02-23") == NEW


async def test_a_postponement_that_overtakes_the_next_train_holds_until_it_is_corrected(bank):
    await edit(bank, {"movedTrains": [ENTRY | {"production": "2027-04-02T09:00:00"}]})
    assert await runs_on(bank, "2027-02-23") == OLD
    assert (await first_step(bank))["what"] == "correct or undo the edit of calendar releases"
    await edit(bank, {"movedTrains": [ENTRY]})
    assert (await first_step(bank))["what"] == DECIDE


@pytest.mark.parametrize("spec", [HOLIDAY, {"movedTrains": [ENTRY | {"name": "2027.2"}]}], ids=["holiday", "typo"])
async def test_an_emergency_and_its_rollback_do_not_wait(tmp_path, spec):
    bank = await live(tmp_path)
    await edit(bank, spec)
    await emergency_is_live(bank)
    await bank.promote("payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "inc"})
    await bank.advance(minutes=5)
    assert await bank.running("production") == {"app": OLD}


@pytest.mark.parametrize("spec", [HOLIDAY, {"movedTrains": [ENTRY | {"name": "2027.2"}]}], ids=["holiday", "typo"])
async def test_a_hotfix_does_not_wait(tmp_path, spec):
    bank = await live(tmp_path)
    await edit(bank, spec)
    fix = await hotfix_in_uat(bank)
    await bank.run("bea", f"sign-off {fix}-uat --role business")
    await bank.run("cora", f"approve {fix}-production --role cab")
    assert await runs_on(bank, "2027-02-04") == "1.0.1"


async def test_a_release_without_a_promotion_shows_the_new_times_and_waits_for_uat(tmp_path):
    bank = await live(tmp_path)
    await bank.build("payments", "1.1.0")
    idle = await bank.copy()
    for each in (bank, idle):
        await each.until("2027-02-10")
        await edit(each, {"movedTrains": [ENTRY]})
    await idle.approve_rules()
    assert (await idle.status("Release", CANDIDATE))["trains"][0]["production"] == "2027-03-02T08:00:00Z"

    await bank.run("quinn", f"sign-off {CANDIDATE}-system-test --role qa")
    await bank.promote(CANDIDATE, "uat")
    await bank.until("2027-02-16")
    assert await bank.gate(f"{CANDIDATE}-uat", "Cadence") == "PostponementPending"

    # From its new time on, it could enter UAT whichever way the edit is decided.
    await bank.until("2027-02-23", 8)
    assert await bank.phase(f"{CANDIDATE}-uat") == "Waiting"
    await bank.until("2027-02-23", 10)
    assert await bank.phase(f"{CANDIDATE}-uat") == "AwaitingSignOff"


async def test_a_late_fix_waits_and_moves_with_its_train(tmp_path):
    bank = await live(tmp_path)
    await candidate_approved(bank)
    await late_fix(bank)
    await edit(bank, HOLIDAY)
    assert await runs_on(bank, "2027-02-23") == OLD
    await bank.approve_rules()
    assert await bank.running("production") == {"app": OLD}
    assert await runs_on(bank, "2027-02-24") == "1.1.1"


async def test_the_move_of_a_held_train_is_approved_before_the_hold_ends(bank):
    await bank.run("rita", "train hold --reason 'No go'")
    await bank.run("rita", MOVE)
    assert (await first_step(bank))["what"] == DECIDE
    await take_approval_step(bank)
    await bank.run("rita", filled_in((await first_step(bank))["command"]))
    assert await runs_on(bank, "2027-02-23") == OLD
    assert await runs_on(bank, "2027-03-02") == NEW


@pytest.mark.parametrize("sprints", [1, 2, 3])
async def test_a_train_and_its_hold_follow_a_holiday_under_any_cadence(bank, sprints):
    free = await bank.copy()
    await bank.run("rita", "train hold --reason 'No go'")
    for each in (free, bank):
        await set_cadence(each, sprints)
        await edit(each, HOLIDAY)
        await each.approve_rules()
        assert await runs_on(each, "2027-02-23") == OLD
    assert (await runs_on(free, "2027-02-24"), await runs_on(bank, "2027-02-24")) == (NEW, OLD)
    await bank.run("rita", "train unhold")
    assert await bank.running("production") == {"app": NEW}


async def test_what_has_gone_live_keeps_its_times(bank):
    assert await runs_on(bank, "2027-02-23") == NEW
    before = (await bank.status("Release", CANDIDATE))["trains"], calendar_of(bank)["status"]["pastTrains"]
    await edit(bank, EVENING)
    await bank.approve_rules()
    assert ((await bank.status("Release", CANDIDATE))["trains"], calendar_of(bank)["status"]["pastTrains"]) == before
    assert "Live" in await said(bank, "train")


@pytest.mark.parametrize("with_kubectl", [False, True])
@pytest.mark.parametrize("is_approved", [False, True])
async def test_a_move_with_a_wrong_name_stops_the_train_until_it_is_corrected(bank, is_approved, with_kubectl):
    await edit(bank, {"movedTrains": [ENTRY | {"name": "2027.2"}]})
    if is_approved:
        await bank.approve_rules()
        ready = next(each for each in calendar_of(bank)["status"]["conditions"] if each["type"] == "Ready")
        assert (ready["status"], ready["reason"]) == ("False", "MovedTrainUnknown")
    assert await runs_on(bank, "2027-02-23") == OLD
    assert "spec.movedTrains names 2027.2, which no train is called" in await said(bank, f"why {CANDIDATE}")

    step = await first_step(bank)
    if with_kubectl:
        await edit(bank, json.loads(shlex.split(filled_in(step["kubectl"]))[-1])["spec"])
    else:
        await bank.run("rita", filled_in(step["command"]))
    await take_approval_step(bank)
    assert await bank.running("production") == {"app": OLD}
    assert await runs_on(bank, "2027-03-02") == NEW


async def test_a_wrong_name_stops_nothing_once_its_time_has_passed(bank):
    await edit(bank, {"movedTrains": [ENTRY | {"name": "2027.2", "production": "2027-02-24T09:00:00"}]})
    await bank.approve_rules()
    assert await runs_on(bank, "2027-02-23") == OLD
    assert await runs_on(bank, "2027-02-24") == NEW
