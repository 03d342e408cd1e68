"""The steps promote, raise, rollback, sign-off, and review: what each lists, and what it writes."""

import pytest

from lockflight.api.changerequest import ChangePhase
from lockflight.api.promotion import Phase, SignOff
from lockflight.insight.calendar.train import Standing
from lockflight.operations.calendar.train.listing import Listing, Outcome, carry_out
from lockflight.operations.common.errors import NotFoundError, UnreachableError
from tests.unit.policy.builders import (
    NOW,
    PLAN_DIGEST,
    approval,
    deployment_record,
    digest,
    environment,
    hours,
    reviewed,
    use,
)

from .trains import API, LEDGER, WEB, Scene, aboard, build, cases, changed, edited, promoted, raising, setback

OLD = "api-1.0.0"
RAISED = {"assessment": "Small", "security-impact": "None"}
CANCELED = {"cancel": {"reason": "No"}}
SECOND = environment("dr")
"""Another environment of tier Production."""


def waiting(reason, **given):
    gates = [{"name": "Concurrency", "outcome": "Waiting", "reason": each} for each in ("Busy", reason)]
    return edited(promoted(to="uat", **given), gates=gates)


def removed_from(place):
    return edited(place, departures=[{"application": "api", "leftAt": NOW, "promotionUID": "removal"}])


def ended(phase, name="", created=NOW):
    return promoted(to="uat", name=name, phase=phase, created=created)


GONE = removed_from(environment())


@pytest.mark.parametrize("standing", [Standing.MISSED, Standing.DROPPED])
@pytest.mark.parametrize("step", ["promote", "raise", "rollback", "sign-off", "review"])
def test_a_release_that_is_off_the_train_takes_no_step(step, standing):
    objects = promoted(phase=Phase.AWAITING_SIGN_OFF, started=NOW), changed(used_by=[use("p")])
    assert Scene(aboard(API, standing), *objects).items(step, env="production") == []


@cases(
    ("given", "state"),
    {
        "it was never promoted": ([], "chosen"),
        "its promotion waits": ([waiting("Busy")], "done"),
        "its promotion gives way to another test": ([waiting("TestInProgress")], "to discuss"),
        "its promotion is being aborted": ([waiting("Busy", abort=True)], "chosen"),
        "it is being removed there": ([promoted(to="uat", action="Remove")], "chosen"),
        "it was promoted elsewhere": ([promoted()], "chosen"),
        "it has succeeded": ([ended(Phase.SUCCEEDED)], "done"),
        "it has failed since": ([ended(Phase.FAILED), ended(Phase.SUCCEEDED, "first", NOW - hours(1))], "to discuss"),
        "it has succeeded since": ([ended(Phase.SUCCEEDED), ended(Phase.FAILED, "first", NOW - hours(1))], "done"),
        "it was superseded": ([ended(Phase.SUPERSEDED)], "chosen"),
        **{
            f"it has ended as {phase}": ([ended(phase)], "to discuss")
            for phase in (Phase.ABORTED, Phase.REJECTED, Phase.FAILED, Phase.ROLLED_BACK, Phase.EXPIRED)
        },
        "only the release remembers": ([aboard(build(passed=[deployment_record("uat", API)]))], "done"),
        "it was not signed off": (
            [aboard(build(passed=[deployment_record("uat", API, signed_off_at=None)]))],
            "chosen",
        ),
        "it has passed another one": ([aboard(build(passed=[deployment_record("qa", API)]))], "chosen"),
        "it is on hold": ([aboard(build(held="Slow"))], "to discuss"),
        "the service has left there": ([removed_from(environment("uat", "UAT"))], "not possible"),
        "the service has left production": ([GONE], "not possible"),
        "the service has left a part of production": ([GONE, SECOND], "chosen"),
        "the service has left the other part": ([removed_from(SECOND)], "chosen"),
        "the stack has no production": ([environment("production", "UAT")], "chosen"),
        "it is asked for again, but elsewhere": ([GONE, changed()], "not possible"),
        "it is asked for again": ([GONE, changed(environments=["uat"])], "chosen"),
        "it was asked for": ([GONE, changed(environments=["uat"], phase=ChangePhase.CLOSED)], "not possible"),
    },
)
def test_whether_a_release_is_promoted(given, state):
    assert Scene(*given).states("promote", env="uat") == {API: state}


def test_a_release_is_promoted_where_its_stack_has_the_environment():
    scene = Scene(aboard(API), aboard(build(WEB, stack="cards")))
    assert [each.promotes_to for each in scene.items("promote", env="uat")] == ["uat"]
    assert scene.take("promote", env="uat") == [f"done: promotion {API}-uat created"]
    assert scene.specs("Promotion")[f"{API}-uat"]["action"] == "Deploy"
    with pytest.raises(NotFoundError, match="no stack on this train has an environment qa"):
        scene.items("promote", env="qa")
    assert Scene(is_empty=True).items("promote", env="qa") == []


def in_bulk(name):
    return aboard(edited(build(), bulk_changes=[{"name": "all", "environments": [name]}]))


@cases(
    ("given", "state"),
    {
        "it has no change": ([environment("local", "Local")], "chosen"),
        "it has one": ([changed()], "done"),
        "the operator has not seen it yet": ([changed(phase=None)], "done"),
        "it was used and closed": ([changed(used_by=[use("p")], phase=ChangePhase.CLOSED)], "done"),
        "it has expired": ([changed(phase=ChangePhase.EXPIRED)], "chosen"),
        "it was rejected": ([changed(phase=ChangePhase.REJECTED)], "to discuss"),
        "it was canceled": ([changed(**CANCELED)], "to discuss"),
        "it is for another environment": ([changed(environments=["uat"])], "chosen"),
        "it is for another release": ([changed(WEB)], "chosen"),
        "it removes the release": ([changed(action="Remove")], "chosen"),
        "it is in a bulk change": ([in_bulk("production")], "done"),
        "it is in a bulk change for another environment": ([in_bulk("uat")], "chosen"),
        "the service has left": ([GONE], "not possible"),
    },
)
def test_whether_a_change_is_raised(given, state):
    assert Scene(*given).states("raise") == {f"{API}-production": state}


def groups(scene):
    return {
        each["releaseRef"]["name"]: list(each.get("together", ())) for each in scene.specs("ChangeRequest").values()
    }


def test_changes_are_independent_unless_they_are_raised_together():
    scene = Scene(aboard(API), aboard(WEB), changed(WEB, together=[WEB]))
    assert f"it joins {WEB}" in scene.item("raise").text
    assert scene.take("raise", **RAISED) == [f"done: change {API}-production raised"]
    assert groups(scene) == {API: [], WEB: [WEB]}
    spec = scene.specs("ChangeRequest")[f"{API}-production"]
    assert (spec["type"], spec["risk"]["assessment"], spec["impact"]["security"]) == ("Normal", "Small", "None")


def test_a_group_has_the_chosen_releases_of_its_own_stack():
    cards = edited(environment(), "metadata", namespace="cards")
    scene = Scene(aboard(API), aboard(WEB), aboard(LEDGER), aboard(build("issuer-1.0.0", stack="cards")), cards)
    said = scene.take("raise", *(f"{each}-production" for each in (API, WEB, "issuer-1.0.0")), together="yes", **RAISED)
    assert groups(scene) == {API: [API, WEB], WEB: [API, WEB]}
    assert [each.partition(" raised")[2] for each in said] == [f", together with {WEB}", f", together with {API}", ""]


ALONE = {"together": [WEB]}


@cases(
    ("web", "earlier", "own", "its"),
    {
        "both lists get both": (aboard(WEB), changed(WEB, **ALONE), [API, WEB], [API, WEB]),
        "an approval is not voided": (
            aboard(WEB),
            changed(WEB, approvals=[approval("bob")], **ALONE),
            [API, WEB],
            [WEB],
        ),
        "a complete list stays": (aboard(WEB), changed(WEB, together=[WEB, API]), [API, WEB], [WEB, API]),
        "it was raised alone": (aboard(WEB), changed(WEB), [API], []),
        "it was canceled": (aboard(WEB), changed(WEB, **ALONE, **CANCELED), [API], [WEB]),
        "it is for another environment": (aboard(WEB), changed(WEB, environments=["uat"], **ALONE), [API], [WEB]),
        "it was dropped": (aboard(WEB, Standing.DROPPED), changed(WEB, **ALONE), [API], [WEB]),
        "its namesake of another stack is aboard": (
            aboard(build(WEB, stack="cards")),
            changed(WEB, **ALONE),
            [API],
            [WEB],
        ),
    },
)
def test_a_second_run_joins_the_group_on_the_train(web, earlier, own, its):
    scene = Scene(aboard(API), web, earlier)
    assert ("it joins" in scene.item("raise").text) == (WEB in own)
    assert scene.take("raise", f"{API}-production", together="yes", **RAISED)[0].startswith("done")
    assert groups(scene) == {API: own, WEB: its}


def test_a_change_that_was_canceled_meanwhile_is_not_edited():
    scene = Scene(aboard(API), aboard(WEB), changed(WEB, **ALONE))
    (said,) = scene.take("raise", together="yes", meanwhile=[changed(WEB, **ALONE, **CANCELED)], **RAISED)
    assert (said[:4], scene.written) == ("done", [f"{API}-production"])


def deployed(release=API, ago=1, to="production", change=None, phase=Phase.SUCCEEDED):
    at = NOW - hours(ago)
    made = promoted(release, to, phase=phase, created=at, started=at, deployed=at, verified=at, finished=at)
    application = release.partition("-")[0]
    plan = made.status.plan.with_fields(namespace=f"{application}-{to}")
    components = [{"name": "app", "helmRelease": f"{application}-app", "state": "Deployed", "revision": 100 - ago}]
    return edited(made, application=application, change=change, plan=plan, components=components)


def ran(name, ago):
    at = NOW - hours(ago)
    return build(name, passed=[deployment_record("production", name, deployed_at=at, verified_at=at, running_since=at)])


def live(*others, standing=Standing.LIVE, phase=ChangePhase.REVIEW, **passenger):
    """2.0.0 has replaced 1.0.0 in production."""
    change = changed(name="chg", used_by=[use(f"uid-{API}-production", finished=True)], phase=phase)
    history = ran(OLD, 50), deployed(OLD, 50), deployed(change="chg"), change
    return Scene(aboard(ran(API, 1), standing, **passenger), *history, *others)


def test_a_release_that_helm_cannot_roll_back_needs_a_plan_from_its_team():
    irreversible = build("api-3.0.0", components=[{**build().spec.components[0].dump(), "reversible": False}])
    row = {"application": "api", "namespace": "api-production", "release": OLD, "version": "1.0.0", "promotion": "p"}
    row |= {
        "digest": digest(OLD),
        "planDigest": PLAN_DIGEST,
        "promotionUID": "p",
        "state": "Succeeded",
        "deployedAt": NOW,
    }
    item = Scene(aboard(irreversible), ran(OLD, 50), edited(environment(), targets=[row])).item("raise")
    assert (item.act, item.is_done, "change new --release api-3.0.0" in item.text) == (None, False, True)
    first = Scene(aboard(irreversible)).item("raise")
    assert first.act is None or first.topics == ("cannot be rolled back",)


def test_a_rollback_is_ordered_under_the_change_that_has_deployed_the_release():
    scene = live()
    item = scene.item("rollback")
    assert (item.topics, item.rights, item.warnings, item.promotes_to) == ((), (), (), "production")
    assert item.text.endswith(f"to {OLD}, under change chg")
    (said,) = scene.take("rollback", reason="Broken")
    (name,) = scene.written
    spec = scene.specs("Promotion")[name]
    assert (spec["action"], spec["releaseRef"], spec["changeRequestRef"]) == (
        "Rollback",
        {"name": OLD},
        {"name": "chg"},
    )
    assert (spec["reason"], said) == ("Broken", f"done: promotion {name} created")


def test_a_rollback_after_the_review_needs_a_new_change_with_an_assessment():
    scene = live(phase=ChangePhase.CLOSED)
    item = scene.item("rollback")
    assert (len(item.topics), item.rights, "under change" in item.text) == (1, (("create", "changerequests"),), False)
    assert ("risk assessment" in scene.take("rollback", reason="Broken")[0], scene.written) == (True, [])
    (said,) = scene.take("rollback", reason="Broken", assessment="Small")
    assert f"waits for the approval of change {scene.written[0]}" in said


def test_an_item_links_to_its_change_or_else_to_its_pipeline():
    assert Scene().item("raise").page == ("pipelines", "payments", "api")
    assert Scene(changed()).item("raise").page == ("changes", "payments", f"chg-{API}")


def returning(pointer=None):
    """A rollback would bring back the earlier value there."""
    values = [{"release": OLD, "pointers": [pointer], "count": 1}] if pointer else []
    return live(edited(environment(), returning_values=values))


def test_a_rollback_warns_of_values_that_return():
    item = returning("/pool").item("rollback")
    assert (item.topics, "/pool" in item.warnings[0]) == ((), True)


@cases(
    ("shown", "outcome"),
    {
        "the same warning": ("/pool", Outcome.DONE),
        "a warning of other values": ("/size", Outcome.REFUSED),
        "no warning": (None, Outcome.REFUSED),
    },
)
def test_a_rollback_has_to_be_confirmed_again_unless_its_warning_was_shown(shown, outcome):
    confirmed, scene = returning(shown).item("rollback"), returning("/pool")
    current = Listing(views=(), items=scene.items("rollback"))
    (result,) = carry_out(current, {confirmed.key: confirmed.fingerprint}, {"reason": "Broken"})
    assert (result.outcome, bool(scene.written)) == (outcome, outcome is Outcome.DONE)


NEWER = (ran("api-3.0.0", 0), deployed("api-3.0.0", 0))


def test_a_release_that_was_deployed_meanwhile_is_not_rolled_back():
    scene = live()
    (said,) = scene.take("rollback", reason="Broken", meanwhile=NEWER)
    assert ("runs another release by now" in said, scene.written) == (True, [])


def back(release=OLD, action="Rollback", **given):
    return promoted(release, name="back", action=action, **given)


@cases(
    ("others", "passenger", "state"),
    {
        "its rollback waits": ([back()], {}, "done"),
        "its rollback has failed": ([back(phase=Phase.REJECTED)], {}, "chosen"),
        "its rollback was aborted": ([back(abort=True)], {}, "chosen"),
        "another environment is rolled back": ([back(to="uat")], {}, "chosen"),
        "another service is rolled back": ([back(WEB), build(WEB)], {}, "chosen"),
        "a deleted release is rolled back to": ([back("api-0.1.0")], {}, "chosen"),
        "its change uninstalls it": ([back(API, "Remove", changeRequestRef={"name": "chg"})], {}, "done"),
        "another change removes it": ([back(API, "Remove", changeRequestRef={"name": "other"})], {}, "chosen"),
        "no change removes it": ([back(API, "Remove"), promoted(to="uat")], {}, "chosen"),
        "its change deploys it again": ([back(API, "Deploy", changeRequestRef={"name": "chg"})], {}, "chosen"),
        **{
            each.value: ([], {"standing": each}, "done")
            for each in (Standing.ROLLED_BACK, Standing.REMOVED, Standing.HANDED_OVER)
        },
        "nobody knows": ([], {"standing": Standing.UNKNOWN}, "chosen"),
        "it is ready elsewhere": ([], {"standing": Standing.READY}, "chosen"),
        "it was replaced": (NEWER, {}, "not possible"),
        "it has failed, and was replaced": (NEWER, {"promotion": promoted(phase=Phase.FAILED)}, "done"),
    },
)
def test_whether_a_release_is_rolled_back(others, passenger, state):
    assert live(*others, **passenger).states("rollback") == {f"{API}-production": state}


def test_a_deployment_is_aborted_instead_of_rolled_back():
    item = live(deployed(ago=9, to="uat"), deployed(ago=20, to="qa"), standing=Standing.DEPLOYING).item("rollback")
    assert (item.act, item.is_done, item.text.endswith(f"abort {API}-production")) == (None, False, True)


def test_what_came_last_is_rolled_back_first_and_only_in_production():
    riders = [aboard(name, Standing.LIVE) for name in (API, WEB, LEDGER)]
    scene = Scene(*riders, deployed(API, 2), deployed(WEB, 1), deployed(LEDGER, to="uat"), promoted(LEDGER))
    assert list(scene.states("rollback").items()) == [(f"{each}-production", "not possible") for each in (WEB, API)]


def in_uat(*sign_offs, phase=Phase.AWAITING_SIGN_OFF, **status):
    entries = [
        SignOff.model_validate(
            {"role": "qa", "decision": "Approved", "generation": 1, "planDigest": PLAN_DIGEST, **each}
        )
        for each in sign_offs
    ]
    return edited(promoted(to="uat", phase=phase, sign_offs=entries), **status)


ALICE, BOB = {"by": "alice"}, {"by": "bob"}
REJECTED = {"decision": "Rejected", "comment": "Broken"}


@cases(
    ("given", "state"),
    {
        "it waits": ([in_uat()], "chosen"),
        "it waits for a second person": ([in_uat(BOB)], "chosen"),
        "you have signed off": ([in_uat(ALICE)], "done"),
        "you have rejected it before": ([in_uat(ALICE | REJECTED)], "chosen"),
        "it has succeeded with yours": ([in_uat(BOB, ALICE, phase=Phase.SUCCEEDED)], "done"),
        "it has succeeded after you withdrew": (
            [in_uat(ALICE | {"decision": "Withdrawn"}, phase=Phase.SUCCEEDED)],
            "done",
        ),
        "it has succeeded without you": ([in_uat(BOB, phase=Phase.SUCCEEDED)], None),
        "it has failed since": ([in_uat(ALICE, phase=Phase.FAILED)], None),
        "it is not verified yet": ([in_uat(phase=Phase.AWAITING_VERIFICATION)], None),
        "you have built it": ([aboard(build(creator="alice")), in_uat()], "not possible"),
        "you have decided too often": ([in_uat(*[ALICE | REJECTED] * 12)], "not possible"),
        "it is a late fix": ([aboard(replaces=OLD), in_uat()], "to discuss"),
        "it is on hold": ([aboard(build(held="Slow")), in_uat()], "to discuss"),
        "somebody said not yet": ([in_uat(BOB | {"decision": "Withdrawn", "deferred": True})], "to discuss"),
    },
)
def test_whether_a_deployment_is_signed_off(given, state):
    assert Scene(*given).states("sign-off", role="qa").get(f"{API}-uat") == state


@pytest.mark.parametrize(("asked", "count"), [({}, 1), ({"env": ""}, 1), ({"env": "uat"}, 1), ({"env": "qa"}, 0)])
def test_sign_offs_can_be_limited_to_an_environment(asked, count):
    assert len(Scene(in_uat()).items("sign-off", role="qa", **asked)) == count


def test_a_sign_off_is_for_the_plan_that_was_shown():
    scene = Scene(in_uat())
    assert scene.item("sign-off", role="qa").text == "sign off in uat as qa"
    scene.take("sign-off", role="qa", comment="Fine")
    (entry,) = scene.stored("Promotion")[f"{API}-uat"]["status"]["signOffs"]
    assert {"by": "alice", "role": "qa", "comment": "Fine", "planDigest": PLAN_DIGEST}.items() <= entry.items()


@cases(
    "given",
    {
        "the comment is too long": {"comment": "x" * 2000},
        "it has failed meanwhile": {"meanwhile": [in_uat(phase=Phase.FAILED)]},
        "it has another plan": {"meanwhile": [in_uat(plan=in_uat().status.plan.with_fields(digest=digest("new")))]},
    },
)
def test_a_sign_off_is_checked_again_when_it_is_given(given):
    scene = Scene(in_uat())
    assert (scene.take("sign-off", role="qa", **given)[0][:7], scene.written) == ("refused", [])


def used(*uses, **given):
    return changed(**{"used_by": uses or [use("p", finished=True)], "phase": ChangePhase.REVIEW, **given})


def used_after(reviews):
    return use(f"p{reviews}", finished=True).with_fields(earlier_reviews=reviews)


DEBT = {"gate": "Soak", "since": NOW, "dueBy": NOW}


@cases(
    ("given", "state"),
    {
        "it went as planned": ([used()], "chosen"),
        "it was not used": ([changed()], None),
        "it is closed": ([used(phase=ChangePhase.CLOSED)], "done"),
        "it has expired": ([used(phase=ChangePhase.EXPIRED)], "not possible"),
        "it is being carried out": ([used(phase=ChangePhase.IMPLEMENT)], "not possible"),
        "you have raised it": ([used(creator="alice")], "not possible"),
        "you have reviewed it": ([used(review=[reviewed("alice")])], "done"),
        "somebody else has reviewed it": ([used(review=[reviewed("bob")])], "chosen"),
        "it was used again after your review": (
            [used(used_after(0), used_after(1), review=[reviewed("alice")])],
            "chosen",
        ),
        "it was unhealthy": ([used(use("p", finished=True).with_fields(unhealthy=True))], "to discuss"),
        "it was rejected": ([used(phase=ChangePhase.REJECTED)], "not possible"),
        "it has not finished": ([used(use("p"))], "to discuss"),
        "it was rolled back": ([aboard(outcome=setback()), used()], "to discuss"),
        "it was rolled back before": ([aboard(earlier=(setback(),)), used()], "to discuss"),
        "it was a late fix": ([aboard(replaces=OLD), used()], "to discuss"),
        "it owes something": ([edited(used(), debts=[DEBT])], "to discuss"),
    },
)
def test_whether_a_change_is_reviewed(given, state):
    assert Scene(*given).states("review", role="cab").get(f"chg-{API}") == state


@pytest.mark.parametrize(
    ("passenger", "outcome"), [({}, "Successful"), ({"outcome": setback(), "why": "jo did"}, "BackedOut")]
)
def test_a_review_has_the_outcome_that_was_recorded(passenger, outcome):
    scene = Scene(aboard(**passenger), used())
    assert scene.item("review", role="cab").topics == (("jo did",) if passenger else ())
    scene.take("review", role="cab", summary="So it went")
    (entry,) = scene.stored("ChangeRequest")[f"chg-{API}"]["status"]["review"]
    assert (entry["by"], entry["outcome"], entry["summary"]) == ("alice", outcome, "So it went")


@pytest.mark.parametrize("step", ["sign-off", "review", "rollback"])
def test_an_outage_is_not_listed_as_a_refusal(step):
    scene = live(in_uat())
    setattr(scene.api, "list" if step == "rollback" else "can_i", raising(UnreachableError("no answer")))
    with pytest.raises(UnreachableError):
        scene.items(step, role="cab")
