"""What all steps share: the list, what needs discussing, the rights, and the results."""

from dataclasses import replace

import pytest

from lockflight.api.changerequest import ChangePhase
from lockflight.api.health import HealthState
from lockflight.operations.calendar.train.listing import Item, Listing, Outcome, carry_out, read_listing
from lockflight.operations.calendar.train.steps import STEPS
from lockflight.operations.calendar.train.topics import health_topics, topics_of
from lockflight.operations.common.errors import CliError, ForbiddenError, InputError, NotFoundError, UnreachableError
from lockflight.policy.history.outcome import State
from tests.unit.policy.builders import NOW, PLAN_DIGEST, digest, environment, hours

from .trains import API, CALENDAR, TRAIN, WEB, Scene, aboard, build, cases, changed, edited, raising, setback, stop

ITEM = Item(stack="payments", name="api", text="do it", act=lambda *_: "did it")
EARLIER = {"name": "earlier", "seen": NOW - hours(99)}


@cases(
    ("given", "phrase"),
    {
        "nothing": ([changed()], ""),
        "a hold on the release": ([aboard(build(held="Slow"))], "is on hold: Slow"),
        "a hold on the service": ([aboard(stops=(stop("api"),))], "put api on"),
        "a hold on the whole train is none": ([aboard(stops=(stop(),))], ""),
        "it was left behind": ([aboard(left_behind="it missed a train")], "it missed a train"),
        "a rejected sign-off": ([aboard(rejections=("bea rejected it",))], "bea rejected it"),
        "a late fix asks for its place": ([aboard(challengers=("fix",))], "change fix asks"),
        "a rejected change": ([changed(phase=ChangePhase.REJECTED), changed(**EARLIER)], "was rejected"),
        "a rejection before its last change is none": ([changed(), changed(phase=ChangePhase.REJECTED, **EARLIER)], ""),
        "an expired change is none": ([changed(phase=ChangePhase.EXPIRED)], ""),
        "a canceled change": ([changed(cancel={"reason": "Too risky"})], "was canceled: Too risky"),
        "it was rolled back": ([aboard(outcome=setback())], "olled back"),
        "it was rolled back before": ([aboard(earlier=(setback(),))], "olled back"),
        "that it was replaced is none": ([aboard(outcome=setback(State.REPLACED))], ""),
    },
)
def test_what_needs_discussing(given, phrase):
    assert [phrase in each for each in topics_of(Scene(*given).train.members[0])] == [True] * bool(phrase)


@pytest.mark.parametrize("release", [API, WEB])
@pytest.mark.parametrize("state", HealthState)
def test_only_trouble_of_the_release_itself_needs_discussing(state, release):
    row = {"application": "api", "namespace": "api-production", "digest": digest(API), "promotionUID": "p"}
    target = {"release": release, "version": "2.0.0", "planDigest": PLAN_DIGEST, "promotion": "p", "deployedAt": NOW}
    status = {"targets": [row | target | {"state": "Succeeded"}], "health": [row | {"state": state, "since": NOW}]}
    (member,) = Scene(edited(environment(), **status)).train.members
    is_topic = release == API and state not in (HealthState.HEALTHY, HealthState.UNKNOWN)
    assert (
        list(health_topics(member, ["gone", "uat", "production"]))
        == [f"its health in production is {state}"] * is_topic
    )


def test_what_each_step_asks():
    def asked(flag):
        return {f"{name} {each.name}" for name, step in STEPS.items() for each in step.questions if getattr(each, flag)}

    assert asked("shapes_list") == {"promote env", "sign-off env", "sign-off role", "review role", "move to"}
    assert asked("required") == {
        *("promote env", "raise assessment", "raise security-impact", "review summary", "move to"),
        *(f"{name} reason" for name in ("hold", "move", "drop", "rollback")),
    }


def test_how_the_steps_differ():
    def those(is_so):
        return {name for name, step in STEPS.items() if is_so(step)}

    assert those(lambda step: step.is_dangerous) == {"drop", "rollback"}
    assert those(lambda step: step.is_for_empty_train) == {"hold", "unhold"}
    assert those(lambda step: step.is_for_calendar) == {"move"}
    assert those(lambda step: not step.is_preselected(ITEM)) == {"drop"}
    for item in (replace(ITEM, act=None), replace(ITEM, topics=("is on hold",))):
        assert those(lambda step, item=item: step.is_preselected(item)) == set()


@cases(
    ("current", "outcome", "phrase"),
    {
        "it is as it was shown": ({}, Outcome.DONE, "did it"),
        "somebody has done it": ({"act": None, "is_done": True, "text": "exists"}, Outcome.DONE_BEFORE, "exists"),
        "it is not possible anymore": ({"act": None, "text": "too late"}, Outcome.REFUSED, "too late"),
        "it would do something else": ({"text": "do more"}, Outcome.REFUSED, "has changed"),
        "it needs discussing now": ({"topics": ("is on hold",)}, Outcome.REFUSED, "has changed"),
        "it has another plan": ({"basis": ("plan",)}, Outcome.REFUSED, "has changed"),
        "it is gone": ({"name": "other"}, Outcome.REFUSED, "not on the list"),
        "the server refuses": ({"act": raising(ForbiddenError("forbidden"))}, Outcome.REFUSED, "forbidden"),
        "an answer is invalid": ({"act": raising(InputError("too long"))}, Outcome.REFUSED, "too long"),
        "the server does not answer": ({"act": raising(UnreachableError("timeout"))}, Outcome.UNKNOWN, "timeout"),
    },
)
def test_only_an_outage_stops_the_other_items(current, outcome, phrase):
    other = replace(ITEM, name="web")
    listing = Listing(views=(), items=[replace(ITEM, **current), other, replace(ITEM, name="not-chosen")])
    first, second = carry_out(listing, {each.key: each.fingerprint for each in (ITEM, other)}, {})
    assert (first.item.key, first.outcome, phrase in first.text) == (ITEM.key, outcome, True)
    assert second.outcome is (Outcome.UNKNOWN if outcome is Outcome.UNKNOWN else Outcome.DONE)


def following():
    return Scene(environment(calendarRef={"name": CALENDAR.metadata.name}), is_empty=True)


def listed(scene, *items, step="promote", stacks=("payments",)):
    return read_listing(replace(STEPS[step], items=lambda *_: items), scene.session, stacks, None, {}).items


PROMOTES = ("create", "promotions", "*")


@cases(
    ("rights", "step", "fields", "phrase"),
    {
        "with the right": ({PROMOTES}, "promote", {}, "do it"),
        "the server does not tell": (None, "promote", {}, "do it"),
        "without the right": (set(), "promote", {"topics": ("a",), "warnings": ("b",)}, "may not create promotions"),
        "without that of the item": ({PROMOTES}, "promote", {"rights": (("patch", "releases"),)}, "not patch releases"),
        "the environment is reserved": ({PROMOTES}, "promote", {"promotes_to": "production"}, "reserves production"),
        "another one is not": ({PROMOTES}, "promote", {"promotes_to": "uat"}, "do it"),
        "decisions check their own roles": (set(), "review", {}, "do it"),
        "what is done needs no right": (set(), "promote", {"act": None, "text": "exists"}, "exists"),
    },
)
def test_what_the_server_would_forbid_is_not_possible(rights, step, fields, phrase):
    def try_create(_kind, _stack, body):
        if body["spec"]["environmentRef"]["name"] != "uat":
            raise ForbiddenError("reserved")

    scene = following()
    scene.api.holds, scene.api.try_create = {} if rights is None else {"alice": rights}, try_create
    (item,) = listed(scene, replace(ITEM, **fields), step=step)
    assert (phrase in item.text, item.act is not None, item.topics, item.warnings) == (True, phrase == "do it", (), ())


def failing_in_cards(error):
    scene = following()
    list_all = scene.api.list
    scene.api.list = lambda kind, stack, *rest: (raising(error) if stack == "cards" else list_all)(kind, stack, *rest)
    return scene


def test_a_stack_that_cannot_be_read_is_one_item_among_others():
    scene = failing_in_cards(ForbiddenError("forbidden"))
    items = listed(scene, ITEM, stacks=("cards", "payments"))
    assert [(each.key, each.act, each.is_done) for each in items[1:]] == [("cards/*", None, False)]
    with pytest.raises(ForbiddenError):
        listed(scene, stacks=("cards",))


def test_nothing_is_listed_during_an_outage_or_without_a_train():
    with pytest.raises(UnreachableError):
        listed(failing_in_cards(UnreachableError("timeout")), stacks=("cards", "payments"))
    for stacks in ((), ("payments",)):
        with pytest.raises(NotFoundError, match="no production environment here follows"):
            listed(Scene(), stacks=stacks)
    with pytest.raises(CliError, match="has no train 'soon'"):
        read_listing(STEPS["hold"], following().session, ["payments"], "soon", {})


def test_a_release_that_has_boarded_is_a_member_of_the_train():
    boarded = edited(build(), trains=[{"calendar": f"payments/{CALENDAR.metadata.name}", **TRAIN.dump()}])
    scene = following()
    scene.api.put(boarded.dump())
    items = read_listing(STEPS["promote"], scene.session, ["payments"], TRAIN.name, {"env": "uat"}).items
    assert [(each.release, each.text) for each in items] == [(API, "promote to uat")]
