"""When a promotion is created, when an existing one stands for it, and when it is aborted."""

import pytest

from lockflight.api.promotion import Action
from lockflight.api.removals import RemovalOptions
from lockflight.operations.changes.consequences import read_consequences
from lockflight.operations.common.errors import AlreadyExistsError, CliError, ForbiddenError
from lockflight.operations.promotions import promoting
from lockflight.policy.changes.account.consequences import Order
from tests.unit.operations.desk import (
    CAB,
    ROOT,
    Desk,
    Refused,
    cases,
    change,
    deployment_record,
    drift,
    edited,
    environment,
    expect,
    model,
    plan,
    promotion,
    release,
    row,
    says,
    use,
)

NAME = "payments-2.0.0-production"
EMPTY = [environment(), release("2.0.0")]
RUNS = [
    environment("production", row("2.0.0")),
    release("2.0.0", deployment_record("2.0.0", 2)),
    promotion("2.0.0", 2, change="chg"),
]
DRIFTED = [*RUNS, environment("production", row("2.0.0"), status={"drift": [drift()]})]
REPLACED = [
    *RUNS,
    environment("production", row("3.0.0", 1)),
    release("3.0.0", deployment_record("3.0.0", 1)),
    promotion("3.0.0", 1),
]
FOLLOWS = {"follows": {"change": "chg", "raisedBy": ["jo"]}}
AUTOMATIC = promotion("2.0.0", spec=FOLLOWS, change="chg")
CREATED, AGAIN, UNCHANGED = f"{NAME} created", f"{NAME}-2 created", f"{NAME} unchanged"
BACK, REMOVE = {"action": Action.ROLLBACK}, {"action": Action.REMOVE}
TODAYS = {**BACK, "current_values": True}
KEEP = {**REMOVE, "removal": RemovalOptions(keep_running=True)}


def promote(desk, change=None, action=Action.DEPLOY, **options):
    manifest, result = promoting.ensure_promotion(desk, "payments-2.0.0", "production", change, action, **options)
    return f"{manifest['metadata']['name']} {result}"


def gate(reason):
    return {"name": "Version", "outcome": "Waiting", "reason": reason}


def rollback(hours=None, **spec):
    return promotion("2.0.0", hours, name="back", spec={"action": "Rollback", **spec})


def removal(**options):
    return promotion("2.0.0", name="removal", spec={"action": "Remove", "removal": options or None})


def ref(**fields):
    return promotion("2.0.0", spec={"changeRequestRef": fields})


ROLLED_BACK = [*REPLACED, environment("production", row("2.0.0", 0.5, promotionUID="uid-back")), rollback(0.5)]
NEW_VALUES = [*RUNS, promotion("2.0.0", 50, name="earlier", plan=plan("earlier"))]
NOTHING_TO_DO = Refused("nothing to roll back")


@cases(
    "objects options expected",
    {
        "the first": (EMPTY, {}, CREATED),
        "one waits": ([*EMPTY, promotion("2.0.0")], {}, UNCHANGED),
        "one that the operator has not seen": (
            [*EMPTY, promotion("2.0.0", phase="Waiting") | {"status": {}}],
            {},
            UNCHANGED,
        ),
        "one is deploying, whatever has drifted": ([*DRIFTED, promotion("2.0.0", 2, "Deploying")], {}, UNCHANGED),
        "one for another environment": ([*EMPTY, promotion("2.0.0", place="uat")], {}, CREATED),
        "one is being aborted": ([*EMPTY, promotion("2.0.0", spec={"abort": True})], {}, AGAIN),
        "one has failed": ([*RUNS, promotion("2.0.0", 2, "Failed")], {}, AGAIN),
        "it runs": (RUNS, {}, UNCHANGED),
        "it runs, and has drifted": (DRIFTED, {}, AGAIN),
        "it awaits its sign-off": ([*RUNS, promotion("2.0.0", 2, "AwaitingSignOff")], {}, UNCHANGED),
        "and has drifted": ([*DRIFTED, promotion("2.0.0", 2, "AwaitingSignOff")], {}, AGAIN),
        "it awaits its verification, and has drifted": (
            [*DRIFTED, promotion("2.0.0", 2, "AwaitingVerification")],
            {},
            AGAIN,
        ),
        "it was replaced": (REPLACED, {}, AGAIN),
        "one that would be rejected": (
            [*EMPTY, environment(entry={"branches": ["main"]})],
            {},
            Refused("cannot be promoted"),
        ),
        "it runs under that change": (RUNS, {"change": "chg"}, UNCHANGED),
        "it runs under another": (RUNS, {"change": "other"}, Refused("already runs")),
        "it waits under that change": ([*EMPTY, ref(name="chg")], {"change": "chg"}, UNCHANGED),
        "it waits under that bulk change": (
            [*EMPTY, ref(name="chg", namespace=ROOT)],
            {"change": f"{ROOT}/chg"},
            UNCHANGED,
        ),
        "it waits under another": ([*EMPTY, ref(name="chg")], {"change": "other"}, Refused("runs under chg")),
        "an automatic one is confirmed": ([*EMPTY, AUTOMATIC], {}, f"{NAME} confirmed"),
        "also under its change": ([*EMPTY, AUTOMATIC], {"change": "chg"}, f"{NAME} confirmed"),
        "it does not block another change": ([*EMPTY, AUTOMATIC], {"change": "other"}, AGAIN),
        "unless it has begun": (
            [*EMPTY, promotion("2.0.0", 1, "Deploying", spec=FOLLOWS, change="chg")],
            {"change": "other"},
            Refused("runs under chg"),
        ),
        "one that has begun is not confirmed": (
            [*EMPTY, promotion("2.0.0", 1, "Deploying", spec=FOLLOWS)],
            {},
            UNCHANGED,
        ),
        "one that gives way to a test is": (
            [*EMPTY, promotion("2.0.0", gates=[gate("Other"), gate("TestInProgress")])],
            {},
            f"{NAME} confirmed",
        ),
        "but only once": (
            [*EMPTY, promotion("2.0.0", spec={"confirmed": True}, gates=[gate("TestInProgress")])],
            {},
            UNCHANGED,
        ),
        "not one that waits for another reason": ([*EMPTY, promotion("2.0.0", gates=[gate("Other")])], {}, UNCHANGED),
        "a removal": (RUNS, REMOVE, f"{NAME}-remove created"),
        "the same removal": ([*RUNS, removal(keepRunning=True)], KEEP, "removal unchanged"),
        "one with other options": ([*RUNS, removal()], KEEP, Refused("other options")),
        "that of an old copy is another one": ([*RUNS, removal(leftIn="old")], REMOVE, f"{NAME}-remove created"),
        "the same copy": (
            [*RUNS, removal(leftIn="old")],
            {**REMOVE, "removal": RemovalOptions(left_in="old")},
            "removal unchanged",
        ),
        "a rollback": (REPLACED, BACK, f"{NAME}-rollback created"),
        "none to what runs": (RUNS, BACK, NOTHING_TO_DO),
        "unless it has drifted": (DRIFTED, BACK, f"{NAME}-rollback created"),
        "not for the drift of others": (
            [
                *RUNS,
                environment(
                    "production", row("2.0.0"), status={"drift": [drift(application="cards"), drift(digest=None)]}
                ),
            ],
            BACK,
            NOTHING_TO_DO,
        ),
        "new values, under their change": (NEW_VALUES, {**BACK, "change": "chg"}, f"{NAME}-rollback created"),
        "not under another": (NEW_VALUES, {**BACK, "change": "other"}, NOTHING_TO_DO),
        "nor without any": ([*NEW_VALUES, promotion("2.0.0", 2)], BACK, NOTHING_TO_DO),
        "nor if the values are not new": (RUNS, {**BACK, "change": "chg"}, NOTHING_TO_DO),
        "values elsewhere do not count": (
            [*RUNS, promotion("2.0.0", 50, place="uat", plan=plan("other"))],
            {**BACK, "change": "chg"},
            NOTHING_TO_DO,
        ),
        "nor does another application between": (
            [*NEW_VALUES, promotion("7.0.0", 9, application="cards")],
            {**BACK, "change": "chg"},
            f"{NAME}-rollback created",
        ),
        "an open rollback with the same values": ([*REPLACED, rollback(currentValues=True)], TODAYS, "back unchanged"),
        "one with today's": ([*REPLACED, rollback(currentValues=True)], BACK, Refused("is open")),
        "one with the earlier": ([*REPLACED, rollback()], TODAYS, Refused("is open")),
        "a finished one with the earlier": (ROLLED_BACK, TODAYS, Refused("rolled back already")),
        "a finished one with today's": ([*ROLLED_BACK, rollback(0.5, currentValues=True)], BACK, "back unchanged"),
    },
)
def test_promoting(objects, options, expected):
    desk = Desk(*objects)
    expect(expected, lambda: promote(desk, **options))
    assert bool(desk.api.writes) is str(expected).endswith(("created", "confirmed"))


@cases(
    "objects options fields",
    {
        "nothing else": (EMPTY, {"reason": " "}, {}),
        "a reason": (EMPTY, {"reason": " why "}, {"reason": "why"}),
        "a change": (EMPTY, {"change": "chg"}, {"changeRequestRef": {"name": "chg"}}),
        "a bulk change": (EMPTY, {"change": f"{ROOT}/chg"}, {"changeRequestRef": {"name": "chg", "namespace": ROOT}}),
        "a handover": (RUNS, KEEP, {"removal": {"keepRunning": True}}),
        "today's values": (REPLACED, TODAYS, {"currentValues": True}),
    },
)
def test_what_a_new_promotion_says(objects, options, fields):
    desk = Desk(*objects)
    spec = desk.stored("Promotion", promote(desk, **options).split()[0])["spec"]
    assert {key: spec[key] for key in spec.keys() - {"releaseRef", "environmentRef", "action"}} == fields


def test_confirming_needs_the_right_to_edit():
    desk = Desk(*EMPTY, AUTOMATIC)
    desk.api.refuse = ForbiddenError("no patch")
    assert promote(desk) == UNCHANGED
    desk.api.refuse = None
    promote(desk)
    assert desk.read("Promotion", NAME).spec.confirmed is True


def test_a_promotion_that_somebody_creates_at_the_same_time_is_used():
    desk = Desk(*EMPTY)
    desk.api.before_create = lambda: desk.api.put(promotion("2.0.0"))
    assert promote(desk) == UNCHANGED
    desk = Desk(*EMPTY)
    desk.api.refuse = AlreadyExistsError("it exists")
    with pytest.raises(CliError, match="keeps creating"):
        promote(desk)


BLIND = {"hidden": ["StandardChange"]}
"""Without all rules, nothing is refused in advance."""


@cases(
    "objects options is_needed",
    {
        "no change": (DRIFTED, {}, True),
        "a first deployment": (EMPTY, {}, False),
        "a change is named": (DRIFTED, {"change": "next"}, False),
        "an open one": ([*DRIFTED, change(phase=None)], {}, False),
        "one whose start has failed": ([*DRIFTED, change(usedBy=[use(finished=False), use(place="asia")])], {}, False),
        "a used one": ([*DRIFTED, change(usedBy=[use(place="asia"), use()])], {}, True),
        "an ended one": ([*DRIFTED, change(phase="Expired")], {}, True),
        "one for another release": ([*DRIFTED, change(version="3.0.0")], {}, True),
        "one for another environment": ([*DRIFTED, change(spec={"environments": ["asia"]})], {}, True),
        "no change control": ([*DRIFTED, edited(DRIFTED[-1], spec={"tier": "UAT", "changeControl": None})], {}, False),
    },
)
def test_deploying_again_may_need_a_new_change(objects, options, is_needed):
    desk = Desk(*objects, **BLIND)
    promote(desk, **options)
    assert ("needs a new change" in desk.notes) is is_needed


def test_production_and_change_control_require_a_change():
    control = {"normal": {"approvals": CAB}}
    stages = (
        environment(changeControl=None),
        environment("uat", changeControl=control),
        environment("local", tier="Local"),
    )
    assert [promoting.requires_change(model(each)) for each in stages] == [True, True, False]


def test_who_deploys_a_release_again_hears_that_it_was_removed():
    removed = [
        *RUNS,
        environment(),
        promotion("2.0.0", 9, place="uat"),
        promotion("2.0.0", 1, name="removal", spec={"action": "Remove"}),
    ]
    for objects, note in ((removed, "Removed"), (EMPTY, None)):
        desk = Desk(*objects, **BLIND)
        order = Order(action=Action.DEPLOY, release=desk.read("Release", "payments-2.0.0"), environment="production")
        assert says("".join(map(str, read_consequences(desk, order))), note)


@cases(
    "objects change expected",
    {
        "none": (EMPTY, "chg", None),
        "one under that change": (RUNS, "chg", NAME),
        "one that has to be repeated": (DRIFTED, "other", None),
        "one under another change": (RUNS, "other", Refused("already runs")),
    },
)
def test_looking_for_an_existing_promotion(objects, change, expected):
    desk = Desk(*objects)
    wanted = desk.read("Release", "payments-2.0.0"), desk.read("Environment", "production"), Action.DEPLOY, change
    expect(expected, lambda: (found := promoting.check_existing_promotion(desk, *wanted)) and found.metadata.name)


@cases(
    "stored expected",
    {
        "an open one": (promotion("2.0.0"), "aborted"),
        "one without a phase": (promotion("2.0.0") | {"status": {}}, "aborted"),
        "an aborted one": (promotion("2.0.0", spec={"abort": True}), "unchanged"),
        "an ended one": (promotion("2.0.0", 1), Refused("has ended already")),
        "a wrong name": (promotion("2.0.1"), Refused("has payments-2.0.1-production")),
    },
)
def test_aborting(stored, expected):
    desk = Desk(stored)
    expect(expected, lambda: promoting.abort_promotion(desk, NAME)[1])
    assert bool(desk.api.writes) is (expected == "aborted")
    assert isinstance(expected, Refused) or desk.read("Promotion", NAME).spec.abort is True


def test_an_abort_that_came_too_late_is_no_success():
    desk = Desk(promotion("2.0.0"))
    desk.api.merge = lambda *_: promotion("2.0.0", 1, spec={"abort": True})
    expect(Refused("has ended already"), lambda: promoting.abort_promotion(desk, NAME))
