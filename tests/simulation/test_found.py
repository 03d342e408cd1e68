"""Histories in which the simulation has found a fault, in steps that do not depend on a seed."""

from unittest.mock import patch

import pytest

from tests.simulation.history import History, Step, play
from tests.simulation.judge.model import PRODUCTION, UAT, Rules
from tests.simulation.judge.process.facts import SYSTEM_TEST, Settings


def step(action, /, **arguments):
    return Step(action, arguments)


def promoted(version, name, **change):
    action = "Remove" if change.get("removes") else "Deploy"
    return (
        step("change", name=f"chg-{name}", version=version, **change),
        step("approve", change=f"chg-{name}"),
        step("promote", name=name, version=version, change=f"chg-{name}", action=action),
    )


def shipped(version, name, **release):
    return step("release", version=version, **release), *promoted(version, name)


def in_uat(version, name):
    return (
        step("release", version=version),
        step("promote", name=name, version=version, environment=UAT),
        step("sign_off", promotion=name),
    )


def ready_for_its_train(release):
    return (
        step("build", release=release),
        step("sign_off", release=release, environment=SYSTEM_TEST),
        *(step(each, release=release) for each in ("change", "approve")),
        *(step(each, release=release, environment=UAT) for each in ("wait_for", "sign_off")),
    )


BACKED_OUT_AFTER_THE_BACKUP = (
    *shipped("1.0.0", "first", components=("app", "web")),
    step("back_up"),
    step("fail", component="app"),
    *shipped("1.1.0", "second", components=("app", "web")),
    step("restore"),
)
ROLLED_BACK_UNDER_ITS_SUCCESSOR = (
    step("approve_rules"),
    *ready_for_its_train("first"),
    step("wait_for", release="first"),
    *ready_for_its_train("second"),
    step("wait_for", release="second"),
    *ready_for_its_train("third"),
    step("recall", release="earlier", back=1),
    step("change", release="earlier", kind="Emergency"),
    step("approve", release="earlier"),
    step("promote", release="earlier", rollback=True),
    step("review", release="earlier"),
    step("wait_for", release="third"),
)
HISTORIES = {
    "drift is corrected after a back-out that left a component to whoever had rolled it back": (
        Rules(metrics=True, corrects_drift=True),
        *shipped("1.0.0", "first", components=("app", "web")),
        step("wait", minutes=3),
        *shipped("1.1.0", "second", components=("app", "web")),
        step("roll_back_by_hand"),
        step("wait", minutes=15),
    ),
    "a rollback by hand while metrics are measured": (
        Rules(metrics=True),
        *shipped("1.0.0", "first"),
        step("wait", minutes=3),
        *shipped("1.1.0", "second"),
        step("roll_back_by_hand"),
        step("wait", minutes=5),
    ),
    "a release runs again in its watch period, after a later one has failed": (
        Rules(watch=True, standard_changes=True),
        *shipped("1.0.0", "first"),
        step("wait", minutes=12),
        step("release", version="1.0.1"),
        step("change", name="patch", version="1.0.1", kind="Standard"),
        step("promote", name="second", version="1.0.1", change="patch"),
        step("fail", component="app"),
        *shipped("1.1.0", "third"),
        step("error_rate", value=0.5),
        step("wait", minutes=26 * 60),
    ),
    "an emergency with a ticket comes while metrics are measured": (
        Rules(tickets=True, metrics=True),
        step("release", version="1.1.0"),
        step("change", name="incident", version="1.1.0", kind="Emergency", strategy="Manual"),
        step("approve", change="incident"),
        step("wait", minutes=3),
        *shipped("1.0.0", "first"),
        step("promote", name="urgent", version="1.1.0", change="incident"),
    ),
    "a ticket that an outsider approves, and then a member who leaves": (
        Rules(tickets=True),
        step("release", version="1.0.0"),
        step("change", name="chg", version="1.0.0"),
        step("outsider_approves", change="chg"),
        step("promote", name="first", version="1.0.0", change="chg"),
        step("wait", minutes=2),
        step("release", version="1.1.0"),
        step("change", name="next", version="1.1.0"),
        step("approve", change="next"),
        step("leave", person="alice"),
        step("promote", name="second", version="1.1.0", change="next"),
        step("wait", minutes=2),
    ),
    "blackouts that cannot be read, across a restart and a restore": (
        Rules(tickets=True),
        step("release", version="1.0.0"),
        step("change", name="chg", version="1.0.0"),
        step("approve", change="chg"),
        step("trouble", what="blackouts"),
        step("promote", name="first", version="1.0.0", change="chg"),
        step("restart"),
        step("wait", minutes=2),
        step("back_up"),
        step("restore"),
        step("wait", minutes=2),
        step("recover"),
    ),
    "a rollback right after its release was created again": (
        Rules(),
        *shipped("1.0.0", "first"),
        *shipped("1.1.0", "second"),
        step("review", change="chg-first"),
        step("delete", kind="Release", name="1.0.0"),
        step("recover", then="rollback"),
    ),
    "drift that only the gate knows can be accepted": (
        Rules(),
        *BACKED_OUT_AFTER_THE_BACKUP,
        step("by_hand", helm=True),
        step("recover", then="release"),
    ),
    "the old version is deployed after an irreversible one has failed": (
        Rules(),
        *shipped("1.0.0", "first"),
        step("fail", component="app"),
        *shipped("1.1.0", "second", irreversible=("app",)),
        *promoted("1.0.0", "third", strategy="Manual"),
        step("delete", kind="Promotion", name="second"),
        step("cancel", change="chg-second"),
        *promoted("1.0.0", "fourth", strategy="Manual"),
        step("recover", then="release"),
    ),
    "the first deployment fails halfway, twice, and the third is backed out": (
        Rules(),
        step("fail", component="web"),
        *shipped("1.0.0", "first", components=("app", "web"), irreversible=("web",)),
        step("fail", component="web"),
        step("promote", name="again", version="1.0.0", change="chg-first"),
        step("fail", component="web"),
        *shipped("1.1.0", "second", components=("app", "web")),
        step("recover", then="release"),
    ),
    "a removal fails halfway": (
        Rules(),
        *shipped("1.0.0", "first", components=("app", "web")),
        step("fail", component="app"),
        *promoted("1.0.0", "removal", removes=True),
    ),
    "the promotion that installed a component anew is deleted": (
        Rules(),
        *shipped("1.0.0", "first", components=("app", "web")),
        *shipped("1.1.0", "second"),
        step("back_out", name="back", change="chg-second"),
        step("delete", kind="Promotion", name="back"),
        step("recover", then="release"),
    ),
    "the promotion of a removal is deleted": (
        Rules(),
        *shipped("1.0.0", "first"),
        *promoted("1.0.0", "removal", removes=True),
        step("delete", kind="Promotion", name="removal"),
        step("wait", minutes=3),
    ),
    "the promotion that ended a soak is deleted": (
        Rules(uat=True, soak=True),
        *in_uat("1.0.0", "first"),
        *in_uat("1.1.0", "second"),
        step("delete", kind="Promotion", name="second"),
        step("wait", minutes=15),
        *promoted("1.0.0", "third"),
        step("wait", minutes=15),
    ),
    "a watch period gets all its values after a later release has backed out": (
        Rules(watch=True),
        *shipped("1.0.0", "first"),
        step("fail", component="app"),
        *shipped("1.1.0", "second"),
        step("wait", minutes=3 * 60),
    ),
    "a watch period gets all its values after the same release has backed out": (
        Rules(watch=True),
        *shipped("1.0.0", "first"),
        step("fail", component="app"),
        *promoted("1.0.0", "second"),
        step("wait", minutes=30),
    ),
    **{
        f"{deployer} deploys a claim, which the next release may delete": (
            Rules(deployer=deployer),
            *shipped("1.0.0", "first", claim="has"),
            *shipped("1.1.0", "second"),
            *shipped("1.2.0", "third", claim="may delete"),
            step("wait", minutes=15),
        )
        for deployer in ("ArgoCD", "Flux")
    },
    "the operator is killed before it learns that a failed first deployment is uninstalled": (
        Rules(),
        step("release", version="1.0.0"),
        *promoted("1.0.0", "first", strategy="Uninstall")[:2],
        step("fail", component="app"),
        step("crash", at=7, kind="after"),
        step("promote", name="first", version="1.0.0", change="chg-first"),
    ),
    "a rollback by hand during a Helm test": (
        Rules(smoke_test=True),
        *shipped("1.0.0", "first"),
        Step("roll_back_by_hand", within="Verifying"),
        *shipped("1.1.0", "second", components=("app", "web")),
    ),
    "a first installation is aborted while it is verified, and its uninstall fails": (
        Rules(smoke_test=True, metrics=True),
        Step("fail", {"component": "app"}, within="Verifying"),
        Step("abort", {"promotion": "first"}, within="Verifying"),
        step("release", version="1.0.0"),
        *promoted("1.0.0", "first", strategy="Uninstall"),
    ),
    "the operator is killed after it has uninstalled an aborted installation": (
        Rules(metrics=True),
        step("release", version="1.0.0"),
        *promoted("1.0.0", "first", strategy="Uninstall"),
        Step("crash", {"at": 1, "kind": "before"}, within="Deploying"),
        step("abort", promotion="first"),
    ),
    "a ticket is rejected between two components": (
        Rules(tickets=True),
        Step("decide", {"change": "chg-first", "person": "alice", "word": "Rejected"}, within="Deploying"),
        *shipped("1.0.0", "first", components=("app", "web")),
    ),
    "a rollback to a fix that has displaced an irreversible release changes nothing": (
        Settings(),
        step("approve_rules"),
        step("follow_plan"),
        step("build", release="next", flaw="irreversible"),
        step("build", release="fix", kind="patch"),
        step("change", release="fix", kind="Standard"),
        step("promote", release="fix", environment="integration"),
        step("promote", release="fix", environment="integration", rollback=True),
    ),
    "a soak ends a few seconds after people have waited for the change window": (
        Settings(),
        step("approve_rules"),
        step("build", release="first"),
        step("sign_off", release="first", environment=SYSTEM_TEST),
        step("change", release="first"),
        *(step(each, release="first", environment=UAT) for each in ("wait_for", "sign_off")),
        *(step(each, release="first") for each in ("approve", "wait_for")),
        step("edit_rules", what="soak"),
        step("follow_plan", kind="patch"),
    ),
    "a developer on the board approves an adoption, which has no authors": (
        Settings(),
        step("approve_rules"),
        step("deploy_by_hand", environment=PRODUCTION),
        step("describe", release="adopted"),
        step("change", release="adopted"),
        *(step("decide", release="adopted", by=each) for each in ("carl", "dev")),
        *(step(each, release="adopted") for each in ("promote", "wait_for")),
    ),
    "a standard change gives no route to a patch under a new name": (
        Settings(later_name="invoices"),
        step("approve_rules"),
        step("follow_plan"),
        step("remove", release="last", environment="integration"),
        step("rename"),
        step("build", release="next"),
        step("build", release="fix", kind="patch"),
        step("change", release="fix", kind="Standard"),
        step("promote", release="fix", environment="integration"),
    ),
    "after a failed rollback upstream, the advice knows that the higher version still runs there": (
        Settings(),
        step("approve_rules"),
        *(step("build", release=each) for each in ("lower", "higher")),
        *(step(each, release="lower") for each in ("change", "promote", "fail")),
        step("promote", release="lower", environment=SYSTEM_TEST, rollback=True),
        step("obey", release="lower"),
    ),
    "a second change that nothing uses is not ready on the agenda": (
        Settings(),
        step("approve_rules"),
        step("build", release="first"),
        *(step("change", release="first") for _ in range(2)),
        step("follow", release="first"),
    ),
    "a promotion and its release have the same first step once the one to production was aborted": (
        Settings(),
        step("approve_rules"),
        step("follow_plan"),
        step("build", release="first"),
        step("change", release="first", kind="Standard"),
        step("wait_for", release="first"),
        step("abort", release="first"),
        step("follow", release="first"),
    ),
    "a promotion that awaits a sign-off says that production refuses its release": (
        Settings(),
        step("approve_rules"),
        step("build", release="first", flaw="develop"),
        step("follow", release="first"),
    ),
    "an edit voids the confirmation of an inherited condition": (
        Settings(),
        step("approve_rules"),
        *ready_for_its_train("first"),
        step("decide", release="first", by="conrad", condition=True),
        step("cancel", release="first"),
        *(step(each, release="first") for each in ("change", "confirm", "edit_change", "approve", "wait_for")),
    ),
    "an emergency that was rejected waits for a new sign-off": (
        Settings(),
        step("approve_rules"),
        *ready_for_its_train("first"),
        step("wait_for", release="first"),
        step("build", release="fix"),
        step("change", release="fix", kind="Emergency"),
        step("promote", release="fix"),
        step("sign_off", release="fix", environment=SYSTEM_TEST, word="Rejected"),
        step("approve", release="fix"),
        step("promote", release="fix", environment=SYSTEM_TEST),
        step("sign_off", release="fix", environment=SYSTEM_TEST),
    ),
    "an expired change gets a new schedule": (
        Settings(),
        step("approve_rules"),
        step("build", release="first"),
        step("change", release="first", flaw="schedule"),
        step("wait", hours=40 * 24),
        *(step("obey", release="first") for _ in range(3)),
    ),
    "the lead time of a change from a Saturday counts from Monday": (
        Settings(),
        step("approve_rules"),
        step("build", release="first"),
        step("sign_off", release="first", environment=SYSTEM_TEST),
        *(step(each, release="first") for each in ("change", "approve")),
        *(step(each, release="first", environment=UAT) for each in ("wait_for", "sign_off")),
        step("wait_for", release="first"),
        step("wait", hours=4 * 24),
        step("follow_plan", kind="config"),
    ),
}


@pytest.mark.parametrize("name", HISTORIES)
def test_the_invariants_hold(name):
    rules, *steps = HISTORIES[name]
    outcome = play(History(rules, tuple(steps)))
    assert not outcome.findings, "\n".join(map(str, (*outcome.story, *outcome.findings)))
    assert len(outcome.taken) == len(steps), "\n".join(outcome.story)


def test_the_judge_notices_a_train_that_deploys_into_an_incident():
    steps = (
        step("approve_rules"),
        step("follow_plan"),
        step("build", release="next"),
        step("sign_off", release="next", environment=SYSTEM_TEST),
        *(step(each, release="next") for each in ("change", "approve")),
        *(step(each, release="next", environment=UAT) for each in ("wait_for", "sign_off")),
        step("hold_release", release="next"),
        step("wait_for", release="next"),
        step("build", release="fix", kind="hotfix"),
        step("change", release="fix", kind="Emergency"),
        step("hold_release", release="next", held=False),
        step("wait", hours=2),
    )
    outcome = play(History(Settings(), steps))
    assert not outcome.findings, "\n".join(map(str, (*outcome.story, *outcome.findings)))
    with patch("lockflight.policy.gates.concurrency.waits_for_incident", return_value=None):
        outcome = play(History(Settings(), steps))
    assert [each.kind for each in outcome.findings] == ["an incident"], "\n".join(outcome.story)


def test_a_back_out_after_the_backup_is_no_drift_and_leaves_every_component_ours():
    third = step("release", version="1.2.0", components=("app", "web")), *promoted("1.2.0", "third", strategy="Manual")
    steps = (*BACKED_OUT_AFTER_THE_BACKUP, *third)
    outcome = play(History(Rules(), steps))
    assert (outcome.findings, outcome.story[-1]) == ([], "    third ends as Succeeded"), "\n".join(outcome.story)


def test_a_release_that_undoes_the_image_of_an_emergency_goes_once_the_loss_is_accepted():
    fix = step("release", version="1.1.0", flaw="image"), *promoted("1.1.0", "fix", kind="Emergency")
    outcome = play(History(Rules(), (*shipped("1.0.0", "first"), *fix, step("recover", then="release"))))
    assert (outcome.findings, outcome.story[-1]) == ([], "    last ends as Succeeded"), "\n".join(outcome.story)


def test_the_successor_of_what_was_rolled_back_goes_only_after_a_new_approval():
    outcome = play(History(Settings(), (*ROLLED_BACK_UNDER_ITS_SUCCESSOR, step("obey", release="third"))))
    assert (outcome.findings, outcome.story[-1]) == ([], "    production gets payments-1.2.0"), "\n".join(outcome.story)
    with patch("lockflight.policy.releases.fixes.acceptance._may_go_unseen", return_value=False):
        unguarded = play(History(Settings(), ROLLED_BACK_UNDER_ITS_SUCCESSOR))
    assert [(each.invariant, each.kind) for each in unguarded.findings] == [(27, "an unseen return")]


def test_nobody_approves_a_lift_that_the_operator_has_not_seen():
    freeze = Step("freeze", {"name": "stop"}, within="Deploying")
    lift = Step("lift", {"freeze": "stop"}, within="Deploying")
    steps = (freeze, lift, *shipped("1.0.0", "first"), step("recover", then="release"))
    outcome = play(History(Rules(governed=True), steps))
    assert (outcome.findings, outcome.story[-1]) == ([], "    last ends as Succeeded"), "\n".join(outcome.story)
