"""Which release may ask for the place of a train's candidate, and what is left to do then."""

from lockflight.operations.releases import replacements
from tests.unit.operations.desk import (
    CAB,
    TRAIN,
    Desk,
    Refused,
    ago,
    calendar,
    cases,
    change,
    deployment_record,
    edited,
    environment,
    expect,
    promotion,
    release,
    use,
)

CANDIDATE, FIX = "payments-1.1.0", "payments-1.1.1"
PLACE = {"release": CANDIDATE, "train": TRAIN}
PRODUCTION = environment(calendarRef={"name": "trains"}, routes={"replacementApprovals": CAB})
LATE = edited(release("1.1.1"), metadata={"creationTimestamp": ago(-48)})
"""Built a day after the cut-off."""
STACK = [environment("uat"), PRODUCTION, calendar(), release("1.1.0"), LATE]
BOARDED = {
    "calendar": "payments/trains",
    "name": TRAIN,
    "cutOff": ago(-29),
    "candidate": ago(-141),
    "production": ago(-165),
    "productionUntil": ago(-213),
}
SUCCESSOR = edited(
    release("1.1.2"), status={"route": {"kind": "Train", "message": "-", "replaces": {**PLACE, "release": FIX}}}
)


def after_cut_off(*objects):
    desk = Desk(*STACK, *objects)
    desk.sleep(72 * 3600)
    return desk


def asking(**status):
    return change(version="1.1.1", spec={"replaces": PLACE}, **status)


@cases(
    "objects given expected",
    {
        "a late fix": ([], {}, TRAIN),
        "beside another production": (
            [edited(environment(), metadata={"name": "asia", "uid": "asia"}, spec={"promotesFrom": ["uat"]})],
            {},
            TRAIN,
        ),
        "in a test environment": ([], {"environment": "uat"}, Refused("raise the change for production")),
        "in an unknown one": ([], {"environment": "prod"}, Refused("not found")),
        "the rules do not provide for it": (
            [edited(PRODUCTION, spec={"routes": {"replacementApprovals": None}})],
            {},
            Refused("replacementApprovals"),
        ),
        "there are no trains": ([calendar(sprint=None)], {}, Refused("on no release train")),
        "the candidate has a higher version": (
            [release("1.2.0")],
            {"candidate": "payments-1.2.0"},
            Refused("lower version"),
        ),
        "it is on that train already": ([release("1.1.1")], {}, Refused("need not replace anything")),
        "by this very replacement": (
            [edited(LATE, status={"trains": [{**BOARDED, "replaces": CANDIDATE}]})],
            {},
            TRAIN,
        ),
        "it was itself replaced": ([SUCCESSOR], {}, Refused("replaced by payments-1.1.2")),
        "production would reject it": (
            [edited(PRODUCTION, spec={"entry": {"branches": ["release/*"]}})],
            {},
            Refused("cannot be promoted"),
        ),
        "a change asks for that": ([asking()], {}, Refused("asks for that already")),
        "an ordinary change is open": ([change(version="1.1.1")], {}, Refused("change edit chg --replaces")),
        "that change is being edited": ([change(version="1.1.1")], {"edited_change": "chg"}, TRAIN),
        "a used change": ([asking(phase="Implement", usedBy=[use("1.1.1")])], {}, TRAIN),
        "an ended change": ([asking(phase="Closed")], {}, TRAIN),
    },
)
def test_asking_for_the_place_of_a_candidate(objects, given, expected):
    wanted = {"release": FIX, "environment": "production", "candidate": CANDIDATE, **given}
    expect(expected, lambda: replacements.find_replacement(after_cut_off(*objects), **wanted).train)


APPROVE, TO_UAT, TO_PRODUCTION, PLAN = (
    "approve chg --role cab",
    "--env uat",
    f"promote {FIX} --env production",
    f"plan {FIX}",
)


@cases(
    "objects steps",
    {
        "everything": ([], [APPROVE, TO_UAT, TO_PRODUCTION, PLAN]),
        "not what it has passed": (
            [edited(LATE, status={"environments": [deployment_record("1.1.1", -60, "uat")]})],
            [APPROVE, TO_PRODUCTION, PLAN],
        ),
        "not what is promoted": ([promotion("1.1.1", place="uat")], [APPROVE, TO_PRODUCTION, PLAN]),
        "not what follows the change": ([edited(PRODUCTION, spec={"routes": {"automatic": True}})], [APPROVE, PLAN]),
        "nothing for an ordinary change": ([change(version="1.1.1")], []),
    },
)
def test_the_next_steps(objects, steps):
    desk = after_cut_off(asking(), *objects)
    found = replacements.next_steps(desk, desk.read("ChangeRequest", "chg"))
    assert all(phrase in step for phrase, step in zip(steps, found, strict=True))


def test_the_group_is_that_of_the_newest_change_of_the_candidate_there():
    def listing(name, hours, version="1.1.0", **spec):
        return edited(change(name, version, {"together": [name], **spec}), metadata={"creationTimestamp": ago(hours)})

    others = [listing("fix", 1, "1.1.1"), listing("asia", 1, environments=["asia"])]
    for own, group in (([], []), ([listing("a", 9), listing("b", 5), listing("c", 7)], ["b"])):
        assert replacements.group_of_candidate(Desk(*others, *own), CANDIDATE, "production") == group
