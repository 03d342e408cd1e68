"""The steps hold, unhold, drop, and move: what each lists, and what it writes."""

from dataclasses import replace
from datetime import timedelta

import pytest

from lockflight.api.changerequest import ChangePhase
from lockflight.api.promotion import Phase
from lockflight.insight.calendar.train import Standing
from lockflight.operations.calendar.freezes import wall_clock
from lockflight.operations.calendar.train.listing import Outcome
from lockflight.operations.common.errors import ForbiddenError, InputError
from tests.unit.policy.builders import NOW, ROOT, digest, use

from .trains import API, CALENDAR, LEDGER, TRAIN, WEB, Scene, aboard, build, cases, changed, edited, promoted, stop

WHOLE = f"train-{TRAIN.name}"
HOLD = f"hold-{TRAIN.name.replace('.', '-')}"
NO_GO, ONLY_API, DROP = stop(), stop("api", name="only-api", reason="Slow"), stop("api", name="drop", drop=True)
DAY = timedelta(days=1)


def stops(scene, stack="payments"):
    """Of each stop in force: for whom it is, and for whom it is not."""
    specs = (each for each in scene.specs("FreezeWindow", stack).values() if "lift" not in each)
    return [(list(each.get("applications", ())), list(each["train"].get("excluded", ()))) for each in specs]


def held(*names, by=NO_GO, **view):
    return Scene(*(aboard(name, stops=(by,)) for name in names), stops=(by,), **view)


@pytest.mark.parametrize("standing", Standing)
def test_only_what_has_not_left_can_be_held_dropped_or_resumed(standing):
    scene = Scene(aboard(API, standing), promoted())
    waits = standing in (Standing.READY, Standing.ON_TRACK, Standing.AT_RISK)
    too_late = {API: "not possible"} if standing is Standing.DEPLOYING else {}
    assert scene.states("hold") == {WHOLE: "chosen", **({API: "chosen"} if waits else too_late)}
    assert len(scene.items("hold")) == len(scene.states("hold"))
    assert bool(scene.items("drop")) == (waits or standing is Standing.DROPPED)
    assert scene.states("unhold") == ({API: "done"} if waits or standing is Standing.MISSED else {})


def test_a_release_that_is_being_deployed_names_the_promotion_to_abort():
    earlier = [promoted(to="uat", name=f"uat-{days}", created=NOW - days * DAY) for days in (1, 2)]
    scene = Scene(aboard(API, Standing.DEPLOYING), promoted(), *earlier)
    assert scene.items("hold")[-1].text.endswith(f"abort {API}-production")


@cases(
    ("chosen", "expected"),
    {
        "everything is one hold": ((API, WEB, WHOLE), [([], [])]),
        "what is left out stays free": ((API, WHOLE), [([], ["web"])]),
        "with names, only those services are held": ((API, WEB), [(["api"], []), (["web"], [])]),
    },
)
def test_what_a_hold_stops(chosen, expected):
    scene = Scene(aboard(API), aboard(WEB))
    assert set(scene.take("hold", *chosen, reason="No go")) == {"done: put on hold"}
    assert stops(scene) == expected
    assert not any(each["train"].get("drop") for each in scene.specs("FreezeWindow").values())


def test_each_stack_and_each_calendar_is_held_by_itself():
    scene = Scene(aboard(API), aboard(WEB), aboard(build("api-3.0.0", stack="cards")))
    assert [each.key for each in scene.items("hold")] == [
        f"payments/{API}", f"payments/{WEB}", f"payments/{WHOLE}", "cards/api-3.0.0", f"cards/{WHOLE}"
    ]  # fmt: skip
    scene.take("hold", WEB, "api-3.0.0", WHOLE, reason="No go")
    assert (stops(scene), stops(scene, "cards")) == ([([], ["api"])], [([], [])])
    scene.train.members[0] = replace(scene.train.members[0], view=replace(scene.view))
    assert API not in scene.states("hold")


def test_a_service_that_is_held_already_is_not_excluded_from_the_hold_of_the_train():
    scene = Scene(aboard(API, stops=(ONLY_API,)), aboard(WEB), stops=(ONLY_API,))
    assert scene.states("hold") == {API: "done", WEB: "chosen", WHOLE: "chosen"}
    scene.take("hold", reason="No go")
    assert stops(scene) == [(["api"], []), ([], [])]


@cases(
    ("fields", "passenger_stops", "expected"),
    {
        "it is held": ({"stops": (NO_GO,)}, (NO_GO,), ("done", "done")),
        "it is held in all stacks": ({"stops": (stop(stack=ROOT),)}, (), ("chosen", "done")),
        "it is held in another stack": ({"stops": (stop(stack="cards"),)}, (), ("chosen", "chosen")),
        "the release is held with an earlier train": ({}, (NO_GO,), ("chosen", "chosen")),
        "its time has begun": ({"now": TRAIN.production}, (), ("chosen", "chosen")),
        "its time is just over": ({"now": TRAIN.production_until}, (), ("chosen", "not possible")),
    },
)
def test_whether_a_train_can_be_held(fields, passenger_stops, expected):
    assert tuple(Scene(aboard(stops=passenger_stops), **fields).states("hold").values()) == expected


@pytest.mark.parametrize("planned", [None, TRAIN.production - 2 * DAY])
def test_a_hold_names_the_day_for_which_the_train_was_planned(planned):
    scene = Scene(planned_start=planned)
    scene.take("hold", reason="No go")
    start = wall_clock((planned or TRAIN.production).astimezone(scene.view.zone))
    assert scene.specs("FreezeWindow")[HOLD]["start"] == start


def test_a_hold_is_created_once_but_again_after_it_was_lifted():
    scene = Scene()
    for reason in ("No go", "Still no go"):
        scene.take("hold", reason=reason)
    assert scene.written == [HOLD]
    scene.api.objects["FreezeWindow", "payments", HOLD]["spec"]["lift"] = {"reason": "Go"}
    scene.take("hold", reason="No go")
    assert scene.written == [HOLD, f"{HOLD}-2"]


def test_a_hold_without_a_reason_is_refused():
    scene = Scene()
    assert scene.take("hold", WHOLE, reason="")[0].startswith("refused: reason")
    assert scene.written == []


@cases(
    ("chosen", "expected"),
    {
        "everything": ((API, WEB, "no-go"), []),
        "what is left out stays held": ((API, "no-go"), [(["web"], [])]),
        "only the hold, which leaves out all releases": (("no-go",), [(["api", "web"], [])]),
        "with names, the train stays held for all others": ((API,), [([], ["api"])]),
    },
)
def test_what_stays_held(chosen, expected):
    scene = held(API, WEB)
    assert scene.states("unhold") == {API: "chosen", WEB: "chosen", "no-go": "chosen"}
    said = scene.take("unhold", *chosen)
    assert (stops(scene), scene.written) == (expected, ["no-go"])
    assert ("except for" in said[-1]) == bool(expected and expected[0][0])


def test_no_release_is_called_resumed_if_the_hold_of_its_train_cannot_be_ended():
    scene = held(API, WEB)
    scene.api.refuse = ForbiddenError("not yours")
    assert [each.partition(":")[0] for each in scene.take("unhold")] == [Outcome.REFUSED] * 3
    assert stops(scene) == [([], [])]


@cases(
    "web",
    {
        "a hold on the release": aboard(build(WEB, held="Slow"), stops=(NO_GO,)),
        "a hold on the service": aboard(WEB, stops=(NO_GO, stop("web", name="only-web"))),
        "it was never held": aboard(WEB),
    },
)
def test_the_hold_of_the_train_does_not_stay_for_a_release_that_does_not_need_it(web):
    scene = Scene(aboard(API, stops=(NO_GO,)), web, stops=(NO_GO,))
    scene.take("unhold", API, "no-go")
    assert "lift" in scene.specs("FreezeWindow")["no-go"]


def test_the_hold_of_a_release_needs_the_right_to_edit_it_and_ends_with_the_others():
    scene = Scene(aboard(build(held="Slow"), stops=(NO_GO,)), aboard(WEB, stops=(NO_GO,)), stops=(NO_GO,))
    own, other, _ = scene.items("unhold")
    assert (own.rights, own.topics) == ((("patch", "releases"),), ("was held for a reason of its own",))
    assert (other.rights, other.topics, other.text) == ((), (), "end the hold: Not ready")
    scene.take("unhold", API)
    assert "hold" not in scene.specs("Release")[API]


@pytest.mark.parametrize(
    ("reasons", "chosen"),
    [("a", ""), ("aa", "aa"), ("ab", ""), ("aab", "aa"), ("aabb", ""), ("abbbc", "bbb"), ("aaabb", "aaa")],
)
def test_releases_are_resumed_together_only_if_most_were_held_for_the_same_reason(reasons, chosen):
    scene = Scene(*(aboard(build(f"app{number}-1.0.0", held=reason)) for number, reason in enumerate(reasons)))
    assert "".join(each.text[-1] for each in scene.items("unhold") if not each.topics) == chosen


def test_the_reason_of_the_hold_on_the_train_is_the_usual_one():
    assert held(API).states("unhold") == {API: "chosen", "no-go": "chosen"}


def test_a_drop_is_only_taken_back_by_hand():
    scene = Scene(aboard(API, Standing.DROPPED, why="jo dropped it", stops=(DROP,)), stops=(DROP,))
    (item,) = scene.items("unhold")
    assert (item.text, item.topics) == ("take the drop back", ("jo dropped it",))
    scene.take("unhold")
    assert stops(scene) == []


def test_a_hold_for_all_stacks_is_not_ended_for_one():
    items = held(API, by=stop(stack=ROOT)).items("unhold")
    assert [(each.act, each.is_done, "for all stacks" in each.text) for each in items] == [(None, False, True)] * 2


def test_a_hold_without_releases_can_be_ended():
    for hold, state in ((NO_GO, "chosen"), (stop("ledger"), "to discuss")):
        scene = Scene(aboard(API), stops=(hold,))
        assert scene.states("unhold") == {API: "done", "no-go": state}
        scene.take("unhold")
        assert stops(scene) == []
    assert Scene(is_empty=True).items("unhold") == []


def test_a_hold_is_listed_if_it_stops_any_release_and_then_only_with_that():
    scene = Scene(aboard(API, stops=(ONLY_API, NO_GO)), aboard(WEB))
    assert list(scene.states("unhold")) == [API, WEB, "no-go"]


PLAIN = f"keep api off train {TRAIN.name}"
USED = {"used_by": [use("p")], "phase": ChangePhase.IMPLEMENT}
REPLACES = {"replaces": {"release": API, "train": TRAIN.name}}
CANCELED = {"cancel": {"reason": "No"}}


@cases(
    ("other", "effect"),
    {
        "a waiting promotion is aborted": (promoted(), f", abort promotion {API}-production"),
        "its test goes on": (promoted(to="uat"), ""),
        "a promotion that has ended": (promoted(phase=Phase.EXPIRED), ""),
        "a promotion that was aborted": (promoted(abort=True), ""),
        "a promotion that has started": (promoted(phase=Phase.DEPLOYING, started=NOW), ""),
        "a rollback to it": (promoted(action="Rollback"), ""),
        "the promotion of another release": (promoted(WEB), ""),
        "its change is canceled": (changed(), f", cancel change chg-{API}"),
        "so is that of its late fix": (changed("api-2.0.1", "fix", together=[API], **REPLACES), ", cancel change fix"),
        "the late fix of another release": (changed("web-2.0.1", replaces={"release": WEB, "train": TRAIN.name}), ""),
        "a rejected change": (changed(phase=ChangePhase.REJECTED), ""),
        "so is one that has expired": (changed(phase=ChangePhase.EXPIRED), f", cancel change chg-{API}"),
        "a canceled change": (changed(**CANCELED), ""),
        "a used change": (changed(**USED), ""),
        "the group of other releases": (changed(WEB, together=[WEB, LEDGER]), ""),
        "a canceled change of its group": (changed(WEB, together=[API], **CANCELED), ""),
        "a used change of its group": (changed(WEB, together=[API], **USED), ""),
    },
)
def test_what_a_drop_affects(other, effect):
    item = Scene(other).item("drop")
    assert item.text == PLAIN + effect
    assert item.rights == ((("patch", f"{other.kind.lower()}s"),) if effect else ())


def test_a_drop_stops_the_service_first_and_lets_its_group_go_without_it():
    group = {"together": [API, LEDGER, WEB]}
    scene = Scene(promoted(), changed(**group), changed(WEB, **group))
    assert scene.take("drop", reason="Late")[0].startswith("done: dropped")
    drop, *edits = scene.written
    assert edits == [f"{API}-production", f"chg-{API}", f"chg-{WEB}"]
    assert (scene.specs("FreezeWindow")[drop]["train"]["drop"], stops(scene)) == (True, [(["api"], [])])
    assert scene.specs("Promotion")[f"{API}-production"]["abort"] is True
    own, other = scene.specs("ChangeRequest").values()
    assert (own["cancel"], other["together"]) == ({"reason": "Late"}, [LEDGER, WEB])


@pytest.mark.parametrize(
    ("waiting", "left"),
    [
        (changed(WEB), [LEDGER, WEB]),
        (changed("web-2.0.1", replaces={"release": WEB, "train": TRAIN.name}), [LEDGER, WEB, "web-2.0.1"]),
    ],
)
def test_a_change_that_waits_because_of_a_used_one_gets_a_list_of_its_own(waiting, left):
    scene = Scene(aboard(API, Standing.ROLLED_BACK), changed(LEDGER, together=[API, WEB], **USED), waiting)
    assert scene.item("drop").rights == (("patch", "changerequests"),)
    scene.take("drop", reason="Failed")
    assert scene.specs("ChangeRequest")[waiting.metadata.name]["together"] == left


def test_a_drop_edits_only_the_changes_that_wait_for_the_release():
    scene = Scene(changed(WEB, together=[API, WEB]), changed(LEDGER))
    assert f"in chg-{WEB}, which" in scene.item("drop").text
    scene = Scene(changed(WEB, together=[API, LEDGER]), changed(LEDGER))
    scene.take("drop", reason="Late")
    assert [each.get("together") for each in scene.specs("ChangeRequest").values()] == [[LEDGER, WEB], None]
    scene = Scene(changed(LEDGER, together=[API, WEB], **USED), changed(WEB, hotfix={"defect": "BUG-1"}))
    assert scene.item("drop").text == PLAIN


@cases(
    ("meanwhile", "together"),
    {
        "another release has left": (changed(WEB, together=[API, WEB]), [WEB]),
        "it was canceled": (changed(WEB, together=[API, WEB], **CANCELED), [API, WEB]),
    },
)
def test_a_drop_edits_a_group_as_it_is_by_then(meanwhile, together):
    scene = Scene(changed(WEB, together=[API, LEDGER, WEB]))
    assert scene.take("drop", reason="Late", meanwhile=[meanwhile])[0].startswith("done")
    assert list(scene.specs("ChangeRequest")[f"chg-{WEB}"]["together"]) == together


@pytest.mark.parametrize(("count", "named"), [(3, "in chg-0, chg-1, chg-2,"), (4, "in 4 other changes")])
def test_a_large_group_is_only_counted(count, named):
    assert named in Scene(*(changed(f"a{n}-1.0.0", f"chg-{n}", together=[API]) for n in range(count))).item("drop").text


@pytest.mark.parametrize("verb", ["review", "approve"])
@pytest.mark.parametrize("together", [[API], [LEDGER]])
def test_a_reviewer_is_warned_of_a_drop_that_edits_changes(verb, together):
    scene = Scene(changed(WEB, together=together))
    scene.api.holds = {"alice": {(verb, "approvalroles", "release-manager")}}
    assert bool(scene.item("drop").warnings) == (verb == "review" and together == [API])


def test_a_drop_is_done_once_nothing_is_left_of_it():
    dropped = aboard(API, Standing.DROPPED)
    assert Scene(dropped).states("drop") == {API: "done"}
    assert Scene(dropped, changed()).item("drop").text == f"cancel change chg-{API}"


def on_clock(time):
    return wall_clock(time.astimezone(Scene().view.zone))


LATER = on_clock(TRAIN.production + DAY)


def moved(*entries, **status):
    rows = [{"name": name, "production": to, "reason": "Late"} for name, to in entries]
    return edited(edited(CALENDAR, "spec", moved_trains=rows), **status)


def moves(scene):
    return scene.specs("ReleaseCalendar")[CALENDAR.metadata.name]["movedTrains"]


@pytest.mark.parametrize("to", ["soon", "9999-01-01T09:00", "0001-01-01T09:00"])
def test_a_train_is_not_moved_to_what_is_no_time(to):
    with pytest.raises(InputError) as raised:
        Scene().items("move", to=to)
    assert raised.value.field == "to"


@cases(
    ("given", "view", "to", "state", "phrase"),
    {
        "a day later": ((), {}, LATER, "chosen", "for all stacks"),
        "to this moment": ((), {}, on_clock(NOW), "not possible", "has passed"),
        "where it was moved to": ((moved((TRAIN.name, LATER)),), {}, LATER, "done", "is moved to that time"),
        "that is not approved yet": ((moved((TRAIN.name, LATER)),), {"unapproved": "it waits"}, LATER, "done", "waits"),
        "again": ((moved((TRAIN.name, on_clock(TRAIN.production + 2 * DAY))),), {}, LATER, "chosen", "move train"),
        "while another edit waits": ((), {"unapproved": "it waits"}, LATER, "chosen", "move train"),
    },
)
def test_whether_a_train_can_be_moved(given, view, to, state, phrase):
    scene = Scene(*given, **view)
    assert scene.states("move", to=to) == {CALENDAR.metadata.name: state}
    assert phrase in scene.item("move", to=to).text


def test_a_move_replaces_only_the_entry_of_its_train():
    other = ("2027.03", "2027-03-25T09:00:00")
    scene = Scene(moved(other, (TRAIN.name, on_clock(TRAIN.production + 2 * DAY))))
    assert 'reason: "Outage"' in scene.item("move", to=LATER, reason="Outage").move.yaml
    assert scene.take("move", to=LATER, reason="Outage") == ["done: moved"]
    assert [(each["name"], each["production"], each["reason"]) for each in moves(scene)] == [
        (*other, "Late"),
        (TRAIN.name, LATER, "Outage"),
    ]


@pytest.mark.parametrize(("now", "passed"), [(TRAIN.cut_off - DAY, 0), (TRAIN.cut_off, 1), (TRAIN.candidate, 2)])
def test_dates_that_have_passed_stay_where_they_are(now, passed):
    scene = Scene(now=now)
    scene.take("move", to=LATER, reason="Late")
    dates = [("cutOff", on_clock(TRAIN.cut_off)), ("candidate", on_clock(TRAIN.candidate))]
    assert [each for each in moves(scene)[0].items() if each[0] in dict(dates)] == dates[:passed]


def test_a_move_says_that_it_needs_approval():
    (said,) = Scene(moved(plan_digest=digest("rule"))).take("move", to=LATER, reason="Late")
    assert "rule approve lfcal/four-weekly --generation " in said


def test_a_move_does_not_overwrite_an_edit_that_came_in_between():
    scene = Scene()
    (said,) = scene.take("move", to=LATER, reason="Late", meanwhile=[edited(CALENDAR, "metadata", generation=7)])
    assert (said.startswith("refused: somebody has just edited"), scene.written) == (True, [])


BEGIN, END = TRAIN.production + DAY, TRAIN.production_until + DAY


@cases(
    ("start", "end", "given", "is_named"),
    {
        "it ends when the train begins": (BEGIN - DAY, BEGIN, {}, True),
        "it begins when the train ends": (END, END + DAY, {}, True),
        "it ends during the train": (BEGIN - DAY, BEGIN + DAY / 24, {}, False),
        "it begins during the train": (END - DAY / 24, END + DAY, {}, False),
        "its change was canceled": (BEGIN - DAY, BEGIN, CANCELED, False),
        "its change was used": (BEGIN - DAY, BEGIN, USED, False),
    },
)
def test_a_schedule_outside_of_the_new_time_is_a_warning(start, end, given, is_named):
    scene = Scene(changed(schedule={"start": start, "end": end}, **given), changed(name="follows-the-train"))
    item = scene.item("move", to=LATER)
    assert [each.rpartition(": ")[2] for each in item.warnings if "schedule" in each] == [
        f"payments/chg-{API}"
    ] * is_named
    assert item.topics == ()
    scene.train.members[0] = replace(scene.train.members[0], view=replace(scene.view))
    assert not any("schedule" in each for each in scene.item("move", to=LATER).warnings)
