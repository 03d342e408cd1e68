"""Which freezes say the same, or overlap; and how freezes and holds end."""

from lockflight.operations.calendar import freezes
from tests.unit.cli.fakes import DIGEST
from tests.unit.operations.desk import (
    CAB,
    ROOT,
    TRAIN,
    Desk,
    Refused,
    calendar,
    cases,
    edited,
    entry,
    environment,
    expect,
    freeze,
    in_root,
    model,
    release,
    row,
    says,
)

START, END = "2026-11-20T00:00:00", "2026-11-30T00:00:00"
OVER = {"start": "2026-11-01T00:00:00", "end": "2026-11-02T00:00:00"}
LATER = {"start": "2026-11-27T00:00:00"}
LIFTED = {"lift": {"reason": "over"}}
PRODUCTION, UAT = ({"environments": {"tiers": [tier]}} for tier in ("Production", "UAT"))


def named(*names):
    return {"environments": {"names": list(names)}}


@cases(
    "options fields",
    {
        "everything": ({}, {"environments": None, "exempt": None, "onRunning": None}),
        "a tier": ({"tiers": ["UAT"]}, {"environments": {"tiers": ["UAT"], "names": []}}),
        "an environment": ({"environments": ["uat"]}, {"environments": {"tiers": [], "names": ["uat"]}}),
        "an exemption": ({"exempt": ["Emergency"]}, {"exempt": {"changeTypes": ["Emergency"]}}),
        "it aborts": ({"abort": True}, {"onRunning": "Abort"}),
    },
)
def test_a_freeze_has_what_was_asked_for(options, fields):
    spec = freezes.freeze_spec("Year end", "UTC", START, END, **options).dump()
    assert {key: spec.get(key) for key in fields} == fields


@cases(
    "existing wanted is_same",
    {
        "the same": ({}, {}, True),
        "other case and spaces": ({}, {"reason": " year  END"}, True),
        "another start in the past": ({}, {"start": "2026-11-22T00:00:00"}, True),
        "both still to come": (LATER, LATER, True),
        "a start in the future": ({}, LATER, False),
        "another end": ({}, {"end": "2026-11-29T00:00:00"}, False),
        "another reason": ({}, {"reason": "Audit"}, False),
        "another tier": (PRODUCTION, UAT, False),
        "another exemption": ({}, {"exempt": {"changeTypes": ["Emergency"]}}, False),
        "it aborts": ({}, {"onRunning": "Abort"}, False),
        "the default, spelled out": ({}, {"onRunning": "Finish"}, True),
        "a lifted one": (LIFTED, {}, False),
        "both are over": (OVER, OVER, False),
        "an invalid one": ({"timeZone": "Mars/Olympus"}, {}, False),
    },
)
def test_which_freeze_says_the_same(existing, wanted, is_same):
    assert (freezes.same_freeze(Desk(freeze(**existing)), model(freeze(**wanted)).spec) is not None) is is_same


STAGES = [environment(), environment("uat", row("1.0.0", place="uat", application="cards")), release("1.0.0")]


def other(**spec):
    return freeze("other", **spec)


BLIND = {"hidden": ["Environment"]}
CRITICAL = calendar(criticalDates=[{"name": "payday", "date": "2026-11-24", "freeze": {}}])
FOLLOWER = environment(calendarRef={"name": "trains"})


@cases(
    "own others session covering",
    {
        "itself": ({}, [], {}, []),
        "another one": ({}, [other()], {}, ["other"]),
        "one for all stacks": ({}, [in_root(other())], {}, ["other"]),
        "also for somebody who reads only her stack and the operator's": (
            {},
            [in_root(other())],
            {"hidden": ["None/FreezeWindow"]},
            ["other"],
        ),
        "not a lifted one": ({}, [other(**LIFTED)], {}, []),
        "not one that is over": ({}, [other(**OVER)], {}, []),
        "not one that is still to come": ({}, [other(**LATER)], {}, []),
        "unless it is there when this one begins": (LATER, [other(**LATER)], {}, ["other"]),
        "none for a freeze that is over": (OVER, [other()], {}, []),
        "another tier": (PRODUCTION, [other(**UAT)], {}, []),
        "the same environment by tier and by name": (UAT, [other(**named("uat"))], {}, ["other"]),
        "a name of another tier": (PRODUCTION, [other(**named("uat"))], {}, []),
        "which may be of any tier if it cannot be read": (PRODUCTION, [other(**named("uat"))], BLIND, ["other"]),
        "everything, without environments": ({}, [other()], BLIND, ["other"]),
        "another application": ({"applications": ["payments"]}, [other(applications=["cards"])], {}, []),
        "one application of all": ({}, [other(applications=["cards"])], {}, ["other"]),
        "a critical date": ({}, [CRITICAL, FOLLOWER], {}, ["payday"]),
        "one of a calendar that nobody follows": ({}, [in_root(CRITICAL)], {}, []),
    },
)
def test_which_freezes_remain(own, others, session, covering):
    desk = Desk(*STAGES, freeze(**own), *others, **session)
    assert [each.freeze.metadata.name for each in freezes.still_covering(desk, model(freeze(**own)))] == covering


def test_a_freeze_for_all_stacks_is_compared_with_those_that_hold_something_in_any_stack():
    in_vain = edited(freeze("in-vain"), metadata={"namespace": "default"})
    desk = Desk(*STAGES, other(), in_vain, in_root(freeze()), in_root(CRITICAL), namespace=ROOT)
    remaining = freezes.still_covering(desk, desk.read("FreezeWindow", "year-end"))
    assert [each.freeze.metadata.name for each in remaining] == ["other", "payday"]


def test_a_lift_needs_those_who_override_and_those_who_govern():
    guarded = freeze(override={"approvals": CAB}, status={"governance": {"approvals": [{"role": "platform"}]}})
    assert {each.role for each in freezes.approvals_for_lifting(model(guarded))} == {"cab", "platform"}
    assert freezes.approvals_for_lifting(model(freeze())) == ()


def lift_asked(*decisions):
    """A governed freeze whose lift is an edit that is not in force."""
    in_force = {
        "inForce": {"generation": 1, "planDigest": DIGEST},
        "approvedSpec": model(freeze()).spec.model_dump_json(by_alias=True),
    }
    return edited(
        freeze(**LIFTED, status={**in_force, "planDigest": DIGEST, "approvals": list(decisions)}),
        metadata={"generation": 3},
    )


@cases(
    "stored reason expected",
    {
        "a freeze": (freeze(), "early", ("early", True)),
        "a lifted one": (freeze(**LIFTED), "early", ("over", False)),
        "a lift that waits for approval": (lift_asked(), "early", ("over", False)),
        "a rejected lift with a new reason": (lift_asked(entry(decision="Rejected")), "early", ("early", True)),
        "with the same": (lift_asked(entry(decision="Rejected")), "over", Refused("another reason")),
    },
)
def test_lifting(stored, reason, expected):
    def lift():
        manifest, is_new = freezes.lift_freeze(Desk(stored), "year-end", reason)
        return manifest["spec"]["lift"]["reason"], is_new

    expect(expected, lift)


HELD = release("1.0.0", hold={"reason": "bug"})
INHERITED = edited(release("1.0.0"), status={"earlierHold": {"reason": "bug"}})


@cases(
    "stored reason edits",
    {
        "a hold": (release("1.0.0"), "bug", 1),
        "the same hold": (HELD, "bug", 0),
        "its end": (HELD, None, 1),
        "the end of none": (edited(release("1.0.0"), status=None), None, 0),
        "that of a deleted release is taken over first": (INHERITED, None, 2),
        "unless an edit has ended it": (edited(INHERITED, metadata={"generation": 3}), None, 0),
        "or the release has its own": (edited(INHERITED, spec={"hold": {"reason": "other"}}), None, 1),
        "a new hold replaces it": (INHERITED, "other", 1),
    },
)
def test_holding_a_release(stored, reason, edits):
    desk = Desk(stored)
    manifest, has_changed = freezes.hold_release(desk, "payments-1.0.0", reason)
    assert manifest["spec"].get("hold") == (reason and {"reason": reason})
    assert (len(desk.api.writes), has_changed) == (edits, edits > 0)


def stop(*applications, train=TRAIN, excluded=None, **spec):
    return freeze(
        "stop", end=None, applications=list(applications), train={"name": train, "excluded": excluded}, **spec
    )


@cases(
    "stored excluded is_lifted",
    {
        "a hold of everything": (stop(), ["payments"], False),
        "others were let go before": (stop(excluded=["cards"]), ["cards", "payments"], False),
        "one of two applications": (stop("payments", "cards"), ["payments"], False),
        "the last of two": (stop("payments", "cards", excluded=["cards"]), ["cards"], True),
        "the only one, under its former name": (stop("pay"), None, True),
    },
)
def test_letting_an_application_go(stored, excluded, is_lifted):
    desk = Desk(stored)
    for _ in range(2):
        freezes.let_go(desk, model(stored), "payments")
    spec = desk.stored("FreezeWindow", "stop")["spec"]
    assert (spec["train"].get("excluded"), "lift" in spec, len(desk.api.writes)) == (excluded, is_lifted, 1)


def test_the_stops_of_a_release_are_those_of_its_train():
    def stops(*objects):
        desk = Desk(FOLLOWER, calendar(), release("1.0.0"), *objects)
        return [each.metadata.name for each in freezes.stops_of_train(desk, "payments-1.0.0")]

    assert stops(stop()) == ["stop"]
    assert stops(freeze()) == stops(stop("cards")) == stops(stop(), calendar(sprint=None)) == []


def test_a_new_freeze_names_only_the_trains_that_it_keeps_out_of_production():
    def frozen(new, *objects):
        return " ".join(freezes.trains_frozen_by(Desk(calendar(), *objects), model(new)))

    long = freeze("long", end="2026-12-20T00:00:00")
    assert says(frozen(long, FOLLOWER), TRAIN)
    assert not frozen(freeze(**OVER), FOLLOWER, long)
    assert not frozen(long, environment("local", tier="Local", calendarRef={"name": "trains"}))
