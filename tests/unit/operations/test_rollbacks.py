"""Which way back is ordered, and which change covers it."""

from dataclasses import replace

from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.operations.changes.consequences import read_consequences
from lockflight.operations.common.objects import get
from lockflight.operations.promotions import rollbacks
from lockflight.operations.promotions.rollbacks import Retreat
from lockflight.operations.promotions.running import copy_in, expected_reversals, last_deployment, runs_there
from tests.unit.operations.desk import (
    ROOT,
    Desk,
    Refused,
    ago,
    cases,
    change,
    deployment_record,
    edited,
    environment,
    expect,
    in_root,
    irreversible,
    model,
    plan,
    promotion,
    release,
    row,
    says,
    use,
)

ROLLBACK, REMOVE = {"action": "Rollback"}, {"action": "Remove"}
UNINSTALL = {"rollbackPlan": {"strategy": "Uninstall"}}
BULK = f"{ROOT}/bulk"


def ran(version, hours, **status):
    return [release(version, deployment_record(version, hours)), promotion(version, hours, **status)]


def used(spec=None, name="chg", **status):
    return edited(change(name, spec=spec, phase="Review", usedBy=[use()]), status=status)


def of_cards(made):
    """The same for another application."""
    return edited(
        made,
        **({"spec": {"application": "cards"}} if made["kind"] == "Release" else {"status": {"application": "cards"}}),
    )


FIRST = [environment("production", row("2.0.0")), *ran("2.0.0", 2)]
"""2.0.0 has run for two hours. In all lists, a later object replaces an earlier one of its name."""
SECOND = [*FIRST, *ran("1.0.0", 100)]
THIRD = [*SECOND, *ran("0.9.0", 200)]
UNDER_BULK = promotion("2.0.0", 2, change=BULK)
HALF_DEPLOYED = [
    release("3.0.0"),
    promotion(
        "3.0.0", 1, phase="Failed", components=[{"name": "app", "helmRelease": "payments-app", "state": "Failed"}]
    ),
    used(UNINSTALL, usedBy=[use("3.0.0", 1)]),
]
NEW_VALUES = [
    *SECOND,
    promotion("2.0.0", 50, name="earlier", plan=plan("earlier")),
    used(),
]


def at(objects, **session):
    desk = Desk(*objects, **session)
    target = desk.read("Environment", "production")
    return desk, target, target.status.targets[0]


def order(objects, to=None, hidden=(), **options):
    desk, target, running = at(objects, hidden=hidden)
    wanted = desk.read("Release", f"payments-{to}") if to else None
    retreat = rollbacks.choose_retreat(desk, target, running, wanted, **options)
    what = retreat.restores or retreat.action.value
    return f"{what} {retreat.release.spec.version} under {retreat.change}"


URGENT, NO_BULK = {"is_emergency": True}, {"hidden": [f"{ROOT}/ChangeRequest"]}
BACK, UNCOVERED, UNINSTALLS = "Rollback 1.0.0 under chg", "Rollback 1.0.0 under None", "Remove 2.0.0 under chg"
NOWHERE = Refused("nothing to go back to")
OLD_COPY = environment("production", row("2.0.0"), status={"leftBehind": [row("1.0.0", 100, namespace="old")]})
ADOPTED = release("1.0.0", deployment_record("1.0.0", 100), adopts="production")
RENAMED = edited(FIRST[1], spec={"chart": None, "components": [{"name": "web", "chart": FIRST[1]["spec"]["chart"]}]})
PART = {
    "helmRelease": "payments-app",
    "revision": 2,
    "version": "2.0.0",
    "releaseDigest": "a",
    "plan": "a",
    "promotionUID": "p",
    "verified": True,
}


@cases(
    "objects options expected",
    {
        "to the release before, under its change": ([*THIRD, used()], {}, BACK),
        "also if that release is named": ([*THIRD, used()], {"to": "1.0.0"}, BACK),
        "further back needs a change": ([*THIRD, used()], {"to": "0.9.0"}, "Rollback 0.9.0 under None"),
        "a deployment without a change": (SECOND, {}, UNCOVERED),
        "the change of another deployment": ([*SECOND, used(usedBy=[use("1.0.0")])], {}, UNCOVERED),
        "a change covers no rollback of its rollback": ([*SECOND, used(usedBy=[use(rollback=True)])], {}, UNCOVERED),
        "a closed change": ([*SECOND, used(phase="Closed")], {}, UNCOVERED),
        "a change without a phase yet": ([*SECOND, used(phase=None)], {}, BACK),
        "the last second of its cover": ([*SECOND, used({"rollbackPlan": {"until": ago(-1 / 3600)}})], {}, BACK),
        "the end of its cover": ([*SECOND, used({"rollbackPlan": {"until": ago(0)}})], {}, UNCOVERED),
        "its promotion was deleted": ([*FIRST[:2], *ran("1.0.0", 100), used()], {}, BACK),
        "a bulk change": ([*SECOND, in_root(used(name="bulk"))], {}, f"Rollback 1.0.0 under {BULK}"),
        "one in another operator namespace": (
            [
                *SECOND,
                promotion("2.0.0", 2, change="ops/bulk"),
                edited(used(name="bulk"), metadata={"namespace": "ops"}),
            ],
            {},
            "Rollback 1.0.0 under ops/bulk",
        ),
        "one that may not be read is left to the gate": (
            [*SECOND, UNDER_BULK],
            NO_BULK,
            f"Rollback 1.0.0 under {BULK}",
        ),
        "a deleted change is no bulk change": ([*SECOND, promotion("2.0.0", 2, change="chg")], NO_BULK, UNCOVERED),
        "a failed deployment returns to what it replaced": (
            [
                *SECOND,
                release("3.0.0"),
                promotion("3.0.0", 1, "Failed"),
                change("next", "3.0.0", phase="Implement", usedBy=[use("3.0.0", 1)]),
                used(),
            ],
            {},
            "Rollback 2.0.0 under next",
        ),
        "an uninstall is only for what its change has deployed": (
            [
                *FIRST,
                promotion("3.0.0", 1, "Failed"),
                promotion("2.0.0", 2, "Failed"),
                environment("production", row("2.0.0", verifiedAt=None)),
                release("2.0.0"),
                used(UNINSTALL, usedBy=[use(rollback=True), use("3.0.0", 1)]),
            ],
            {},
            NOWHERE,
        ),
        "a first deployment is uninstalled": ([*FIRST, used(UNINSTALL)], {}, UNINSTALLS),
        "only if its change plans that": ([*FIRST, used()], {}, NOWHERE),
        "but never what ran before that change": ([*FIRST, *HALF_DEPLOYED], {}, "Rollback 2.0.0 under None"),
        "and still covers it": ([*FIRST, used(UNINSTALL, phase="Closed")], {}, NOWHERE),
        "or in an emergency": ([*FIRST, used(UNINSTALL, phase="Closed")], URGENT, "Remove 2.0.0 under None"),
        "never without any change": (FIRST, URGENT, NOWHERE),
        "nor what a rollback under that change brought": (
            [
                *FIRST,
                release("3.0.0"),
                promotion("3.0.0", 1, "Failed"),
                used(UNINSTALL, usedBy=[use(rollback=True), use("3.0.0", 1)]),
            ],
            {},
            "Rollback 2.0.0 under None",
        ),
        "a change with two environments": ([*SECOND, used(usedBy=[use(place="asia"), use()])], {}, BACK),
        "a failed uninstall is ordered again": (
            [*FIRST, promotion("2.0.0", 1, "Failed", name="removal", spec=REMOVE), used(UNINSTALL)],
            {},
            UNINSTALLS,
        ),
        "a finished one is not": (
            [*FIRST, promotion("2.0.0", 1, name="removal", spec=REMOVE), used(UNINSTALL)],
            {},
            NOWHERE,
        ),
        "nor what another deployment installed": (
            [*FIRST, release("3.0.0"), promotion("3.0.0", 1, "Failed"), used(UNINSTALL, usedBy=[use("3.0.0", 1)])],
            {},
            "Rollback 2.0.0 under None",
        ),
        "nor what has replaced a release for good": ([*SECOND, used(UNINSTALL)], {}, UNCOVERED),
        "a move is uninstalled while the old copy exists": ([*SECOND, OLD_COPY, used(UNINSTALL)], {}, UNINSTALLS),
        "unless a release is named": ([*SECOND, OLD_COPY, used(UNINSTALL)], {"to": "1.0.0"}, UNCOVERED),
        "an emergency prefers an earlier release": (
            [*SECOND, OLD_COPY, used(UNINSTALL, phase="Closed")],
            URGENT,
            UNCOVERED,
        ),
        "a first deployment under an unread bulk change": ([*FIRST, UNDER_BULK], NO_BULK, f"Remove 2.0.0 under {BULK}"),
        "an adoption is never uninstalled": (
            [*FIRST, UNDER_BULK, environment("production", row("2.0.0", adopted=True))],
            NO_BULK,
            NOWHERE,
        ),
        "nor what a deleted promotion brought": (
            [*FIRST[:2], promotion("3.0.0", 1, "Failed", change=BULK)],
            NO_BULK,
            f"Rollback 2.0.0 under {BULK}",
        ),
        "nor is a rollback": ([*FIRST, edited(UNDER_BULK, spec=ROLLBACK)], NO_BULK, NOWHERE),
        "new values are restored": (NEW_VALUES, {}, "values 2.0.0 under chg"),
        "also if the running release is named": (NEW_VALUES, {"to": "2.0.0"}, "values 2.0.0 under chg"),
        "not if another one is": (NEW_VALUES, {"to": "1.0.0"}, UNCOVERED),
        "not once their change is closed": ([*NEW_VALUES, used(phase="Closed")], {}, UNCOVERED),
        "not in an emergency": (NEW_VALUES, URGENT, UNCOVERED),
        "not across an irreversible release": (
            [*SECOND, irreversible(FIRST[1])],
            {},
            Refused("deploy a new version instead"),
        ),
        "not to a higher version": ([*SECOND, *ran("3.0.0", 50)], {"to": "3.0.0"}, Refused("promote payments-3.0.0")),
        "to an adopted release": ([*SECOND, ADOPTED], {}, UNCOVERED),
        "not once its Helm release is uninstalled": ([*SECOND, ADOPTED, RENAMED], {}, Refused("it was adopted")),
        "which an unverified deployment has not done": (
            [*SECOND, ADOPTED, RENAMED, environment("production", row("2.0.0", verifiedAt=None))],
            {},
            UNCOVERED,
        ),
        "nor a partial one": (
            [*SECOND, ADOPTED, RENAMED, environment("production", row("2.0.0", components=[PART]))],
            {"to": "1.0.0"},
            UNCOVERED,
        ),
    },
)
def test_the_way_back(objects, options, expected):
    expect(expected, lambda: order(objects, **options))


@cases(
    "objects versions",
    {
        "the latest first": (THIRD, ["1.0.0", "0.9.0"]),
        "no higher version": ([*SECOND, *ran("3.0.0", 50)], ["1.0.0"]),
        "except what a hotfix has displaced": (
            [
                *FIRST,
                release("2.0.0", deployment_record("2.0.0", 2), type="Hotfix", basedOn={"name": "payments-1.0.0"}),
                *ran("3.0.0", 50),
            ],
            ["3.0.0"],
        ),
        "what a failed deployment began to replace": ([*SECOND, promotion("3.0.0", 1, "Failed")], ["2.0.0", "1.0.0"]),
        "what runs only in part": (
            [*SECOND, environment("production", row("2.0.0", components=[PART]))],
            ["2.0.0", "1.0.0"],
        ),
        "not after a failed rollback": (
            [*SECOND, promotion("1.0.0", 1, "Failed", name="back", spec=ROLLBACK)],
            ["1.0.0"],
        ),
        "nor a failed removal": ([*SECOND, promotion("1.0.0", 1, "Failed", name="removal", spec=REMOVE)], ["1.0.0"]),
        "nor a failure elsewhere": ([*SECOND, promotion("3.0.0", 1, "Failed", place="uat")], ["1.0.0"]),
        "nor one of another application": ([*SECOND, of_cards(promotion("3.0.0", 1, "Failed"))], ["1.0.0"]),
    },
)
def test_the_earlier_releases(objects, versions):
    assert [each.spec.version for each in last_deployment(*at(objects)).earlier_releases] == versions


NEVER, UNVERIFIED = Refused("no release of payments"), Refused("no verified release")
TRIED = release("1.0.0", deployment_record("1.0.0", 100, verifiedAt=None))


@cases(
    "objects version note",
    {
        "the one before": (SECOND, "1.0.0", None),
        "a later one was deleted": (
            [*SECOND, promotion("1.5.0", 50), promotion("1.4.0", 60)],
            "1.0.0",
            "payments-1.5.0 ran in production later",
        ),
        "an earlier one was deleted": ([*SECOND, promotion("0.9.0", 100)], "1.0.0", None),
        "one was deleted between two others": ([*THIRD, promotion("0.9.5", 150)], "1.0.0", None),
        "the only one was deleted": (
            [*FIRST, promotion("1.0.0", 100)],
            Refused("release restore payments-1.0.0"),
            None,
        ),
        "one that a rollback had brought": (
            [*FIRST, promotion("1.0.0", 100, spec=ROLLBACK)],
            Refused("Release was deleted"),
            None,
        ),
        "a deleted one that came afterward": ([*FIRST, promotion("1.0.0", 1, spec=ROLLBACK)], UNVERIFIED, None),
        "a deleted one that was removed": ([*FIRST, promotion("1.0.0", 100, spec=REMOVE)], UNVERIFIED, None),
        "a deleted one that failed": (
            [*FIRST, promotion("1.0.0", 100, "Failed", deployedAt=ago(100))],
            UNVERIFIED,
            None,
        ),
        "an unverified one without its promotion": ([*FIRST, TRIED], UNVERIFIED, None),
        "one that never began": ([*FIRST, release("1.0.0"), promotion("1.0.0")], NEVER, None),
        "one that ran elsewhere": (
            [*FIRST, release("1.0.0", deployment_record("1.0.0", 9, "uat")), promotion("1.0.0", 9, place="uat")],
            NEVER,
            None,
        ),
        "one of another application": ([*FIRST, *map(of_cards, ran("1.0.0", 100))], NEVER, None),
        "production needs a change to remove it": (FIRST, Refused("emergency remove payments"), None),
    },
)
def test_what_ran_before(objects, version, note):
    desk, target, running = at(objects)
    expect(version, lambda: rollbacks.choose_retreat(desk, target, running).release.spec.version)
    assert says(desk.notes, note)


def test_no_change_covers_the_return_to_a_release_that_did_not_run_before():
    assert not last_deployment(*at([*FIRST, used()])).plans_return_to(model(release("1.0.0")), model(used()))


CARDS = row("7.0.0", application="cards", namespace="cards-production", release="cards-7.0.0", promotionUID="c")
DEPLOYED = {"name": "app", "helmRelease": "payments-app", "revision": 3, "state": "Deployed"}
TWO = [environment("production", row("2.0.0"), CARDS)]
UNKNOWN = {"unknownTargets": [{"application": "cards"}]}
CLUSTERS = environment(
    "production",
    row("2.0.0", 2, namespace="east/payments-production"),
    row("1.0.0", 9, namespace="west/payments-production", verifiedAt=ago(1)),
    target={"clusters": ["east", "west"]},
)


@cases(
    "objects application version",
    {
        "the only one": (FIRST, None, "2.0.0"),
        "the named one": (TWO, "cards", "7.0.0"),
        "one of two": (TWO, None, Refused("--application")),
        "one that does not run": (FIRST, "cards", Refused("cards does not run")),
        "nothing": ([environment()], None, Refused("has nothing")),
        "what a promotion has just deployed": (
            [*FIRST, release("3.0.0"), promotion("3.0.0", 1, components=[DEPLOYED])],
            None,
            "3.0.0",
        ),
        "not what runs elsewhere": ([*FIRST, *ran("3.0.0", 1, place="uat")], None, "2.0.0"),
        "the only one is unknown": ([environment(status=UNKNOWN)], None, Refused("cards in production is unknown")),
        "one of two, of which the other is unknown": (
            [environment("production", row("2.0.0"), status=UNKNOWN)],
            None,
            Refused("perhaps cards: choose the application"),
        ),
        "the named one, while another is unknown": (
            [environment("production", row("2.0.0"), status=UNKNOWN)],
            "payments",
            "2.0.0",
        ),
        "of two clusters, what came last": ([CLUSTERS], None, "2.0.0"),
    },
)
def test_what_runs_there(objects, application, version):
    desk = Desk(*objects)
    expect(version, lambda: runs_there(desk, desk.read("Environment", "production"), application).version)


def test_only_a_copy_that_was_left_behind_can_be_chosen():
    assert copy_in(model(OLD_COPY), "payments", "old").version == "1.0.0"
    expect(Refused("but in old"), lambda: copy_in(model(OLD_COPY), "payments", "payments-production"))


def retreat(action=Action.ROLLBACK, made=None, pending=None, **given):
    values = {"release": "payments-1.0.0", "pointers": ["/limit"], "count": 1, "pending": pending}
    target = model(environment(status={"returningValues": [] if pending is None else [values]}))
    returning = target.values_returning_with("payments-1.0.0")
    return Retreat(action=action, release=model(made or release("1.0.0")), change="chg", returning=returning, **given)


@cases(
    "given cover",
    {
        "the same values": ({}, "chg"),
        "values that run already": ({"pending": False}, "chg"),
        "values that nobody has approved": ({"pending": True}, None),
        "an uninstall": ({"action": Action.REMOVE}, Refused("uninstalls")),
        "a rollback of values": ({"restores": "values"}, Refused("only restores")),
        "an adopted release": ({"made": ADOPTED}, Refused("was adopted")),
    },
)
def test_which_change_covers_todays_values(given, cover):
    expect(cover, lambda: rollbacks.with_current_values(retreat(**given)).change)


def test_a_retreat_says_what_it_does():
    running = TargetStatus.model_validate(row("2.0.0"))
    target = Environment.model_validate(environment("production", row("2.0.0")))
    assert "uninstalling" in retreat(Action.REMOVE).describe(target, running)


def consequences(objects, *, keeps_values=False, **options):
    desk, target, running = at(objects)
    chosen = rollbacks.choose_retreat(desk, target, running, **options)
    chosen = rollbacks.with_current_values(chosen) if keeps_values else chosen
    return "\n".join(map(str, read_consequences(desk, replace(chosen.order(target), **options))))


def test_whoever_rolls_back_hears_which_values_return_unless_todays_are_kept():
    values = {"release": "payments-1.0.0", "pointers": ["/limit"], "count": 1}
    objects = [*SECOND, edited(FIRST[0], status={"returningValues": [values]})]
    assert "--to payments-1.0.0 --current-values" in consequences(objects)
    assert consequences(objects, keeps_values=True) == consequences(SECOND) == ""


def test_an_emergency_hears_that_restoring_the_values_needs_no_approval():
    assert "change chg has only changed the values" in consequences(NEW_VALUES, **URGENT)
    assert consequences(NEW_VALUES) == ""


def test_a_deployment_has_no_way_back_across_an_irreversible_failure():
    failed = [irreversible(release("3.0.0")), promotion("3.0.0", 1, "Failed")]
    for objects, hidden, phrase in (
        (SECOND, (), None),
        ([*SECOND, *failed], (), "payments-3.0.0"),
        ([*SECOND, *failed], ["Promotion"], None),
    ):
        desk, target, _ = at(objects, hidden=hidden)
        (running,) = {each.release for each in target.targets_of("payments")}
        (reversal,) = expected_reversals(desk, get(desk, Release, running), target)
        assert says(reversal.way.obstacle, phrase)


def test_the_expected_way_back_is_that_of_the_own_application():
    shared = row("1.0.0", application="cards", promotionUID="c")
    objects = [
        *SECOND,
        environment("production", row("2.0.0"), shared),
        release("3.0.0", deployment_record("3.0.0", 1)),
    ]
    desk, target, _ = at(objects)
    (reversal,) = expected_reversals(desk, model(release("4.0.0")), target)
    assert reversal.way.release.spec.version == "2.0.0"


def test_whoever_rolls_back_hears_which_fix_is_lost_unless_an_emergency_change_names_it():
    fix = {"release": "payments-2.0.0", "version": "2.0.0", "route": "Emergency", "createdAt": ago(3)}
    record = {"application": "payments", "release": fix["release"], "version": "2.0.0", "at": ago(2), "fixes": [fix]}
    for options, note in (({}, "payments-2.0.0"), (URGENT, None)):
        assert says(consequences([*SECOND, edited(FIRST[0], status={"fixes": [record]})], **options), note)
