"""Which of Lockflight's own objects the gates of a promotion get to see."""

from dataclasses import replace
from typing import Any

from lockflight.api.changerequest import ChangePhase
from lockflight.api.common import condition
from lockflight.api.delegation import Delegation
from lockflight.api.promotion import Phase
from lockflight.policy.approvals.rights import Question, Rights
from lockflight.policy.common.request import Request
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.workflow.gates import stored_input
from lockflight.workflow.runtime.keys import Key, key_of
from tests.unit.policy import builders as b
from tests.unit.policy.builders import altered
from tests.unit.workflow.gather.installation import (
    NEW,
    OLD,
    PRODUCTION,
    Installation,
    bulk_change,
    cases,
    deployed,
    release_of,
    row,
    showing,
    standard_change,
    with_meta,
    with_status,
)

DEPLOY, REMOVE = b.promotion(), b.promotion(action="Remove")
ROLLBACK = b.promotion("back", release_name=OLD.metadata.name, action="Rollback")
LATER = with_meta(DEPLOY, creation_timestamp=b.NOW)
USED, DONE = [b.use("u")], [b.use("u", finished=True)]
BULK, HOTFIX = bulk_change(), b.release(type="Hotfix", basedOn={"name": OLD.metadata.name})


def built(*objects: Any, promotion: Any = DEPLOY) -> PartialInput:
    deps = Installation(*b.FIVE, OLD, NEW, *objects).deps
    return stored_input.build_gate_input(deps, Request.of(promotion))


def names(objects: Any) -> list[str]:
    return [each.metadata.name for each in objects]


def refused(name: str, at: Any = b.ONE_HOUR_AGO, phase: Any = ChangePhase.REJECTED, approved: bool = False) -> Any:
    return with_status(
        b.change(name, phase=phase), conditions=[condition("Approved", approved, "X", "", generation=1, now=at)]
    )


def unfit(name: str, **given: Any) -> Any:
    exceeded = condition("Approved", False, "PatternExceeded", "", generation=1, now=b.NOW)
    return with_status(b.change(name, **given), conditions=[exceeded])


def naming(name: str, namespace: str | None = None) -> Any:
    return b.promotion(changeRequestRef={"name": name, "namespace": namespace})


def removal(**given: Any) -> Any:
    return b.change("removal", action="Remove", rollbackPlan={"strategy": "Manual"}, **given)


def for_old(name: str = "old", **given: Any) -> Any:
    return b.change(name, release_name=OLD.metadata.name, **given)


@cases(
    "promotion, changes, chosen",
    {
        "the open one": (DEPLOY, [b.change("a"), b.change("b", phase=ChangePhase.CLOSED)], ["a"]),
        "one that was not seen yet": (DEPLOY, [with_status(b.change("a"), phase=None)], ["a"]),
        "two are both shown": (DEPLOY, [b.change("a"), b.change("b")], ["a", "b"]),
        "not for another environment": (DEPLOY, [b.change("a", environments=["uat"])], []),
        "not for another release": (DEPLOY, [for_old(used_by=USED)], []),
        "a removal permits no deployment": (DEPLOY, [b.change("a", action="Remove")], []),
        "a deployment permits no removal": (REMOVE, [b.change("a"), b.change("b", action="Remove")], ["b"]),
        "a handover permits no removal": (REMOVE, [b.change("a", action="Remove", removal={"keepRunning": True})], []),
        "a canceled one gives way": (DEPLOY, [b.change("a", cancel={"reason": "not needed"}), b.change("b")], ["b"]),
        "a used one gives way": (DEPLOY, [b.change("a", used_by=[*DONE, *USED]), b.change("b")], ["b"]),
        "also if it is alone": (LATER, [b.change("a", used_by=DONE)], []),
        "or has no attempt left": (LATER, [b.change("a", used_by=[b.use(uid) for uid in "uvw"])], []),
        "unless it was used while the promotion waited": (
            DEPLOY,
            [b.change("a", used_by=[b.use("u", finished=True, at=b.NOW)])],
            ["a"],
        ),
        "or a command asks beforehand": (
            replace(Request.of(DEPLOY), promotion=None, previewed_at=b.NOW),
            [b.change("a", used_by=DONE)],
            ["a"],
        ),
        "an unfit one gives way": (DEPLOY, [unfit("a"), b.change("b")], ["b"]),
        "alone, it says why it does not fit": (DEPLOY, [unfit("a")], ["a"]),
        "also after an earlier attempt": (LATER, [unfit("a", used_by=USED)], ["a"]),
        "its hold is not escaped": (DEPLOY, [unfit("a", hold={"reason": "wait"}), b.change("b")], ["a", "b"]),
        "one in use does not give way": (DEPLOY, [b.change("a", used_by=USED), b.change("b")], ["a", "b"]),
        "nor one that was used elsewhere": (
            DEPLOY,
            [b.change("a", used_by=[b.use("u", finished=True, environment="uat")]), b.change("b")],
            ["a", "b"],
        ),
        "the last refusal": (DEPLOY, [refused("a", b.NOW), refused("b")], ["a"]),
        "a refusal as it was created": (DEPLOY, [refused("a", b.TWO_HOURS_AGO)], ["a"]),
        "a refusal of a promotion that is only planned": (
            with_meta(DEPLOY, creation_timestamp=None),
            [refused("a")],
            ["a"],
        ),
        "no refusal from before": (DEPLOY, [refused("a", b.NOW - b.hours(3))], []),
        "an open one beats a refusal": (DEPLOY, [refused("a"), b.change("b")], ["b"]),
        "a closed one is no refusal": (DEPLOY, [refused("a", phase=ChangePhase.CLOSED, approved=True)], []),
        "the named one": (naming("b"), [b.change("a"), b.change("b")], ["b"]),
        "named with the stack": (naming("a", b.STACK), [b.change("a")], ["a"]),
        "the named one is missing": (naming("b"), [b.change("a")], []),
        "the used one": (with_status(naming("a"), change="b"), [b.change("a"), b.change("b")], ["b"]),
        "a bulk change": (DEPLOY, [BULK], ["chg-all"]),
        "a bulk change for another release": (DEPLOY, [bulk_change(release="payments-9.0.0", used_by=USED)], []),
        "which was used here": (
            DEPLOY,
            [bulk_change(release="payments-9.0.0", used_by=[b.use("u", environment="payments/production")])],
            [],
        ),
        "a named bulk change": (naming("chg-all", b.ROOT), [BULK], ["chg-all"]),
        "a missing bulk change": (naming("chg-all", b.ROOT), [], []),
        "one without this stack": (naming("chg-all", b.ROOT), [bulk_change(stack="other")], []),
        "one that a stack has made": (naming("chg-all"), [with_meta(BULK, namespace=b.STACK)], []),
        "one that another stack has made": (naming("chg-all", "other"), [with_meta(BULK, namespace="other")], []),
        "a rollback uses what it reverts": (ROLLBACK, [b.change("a", used_by=DONE), b.change("b")], ["a"]),
        "also if it was used elsewhere too": (
            ROLLBACK,
            [b.change("a", used_by=[*DONE, b.use("v", environment="uat")])],
            ["a"],
        ),
        "not one that was used elsewhere": (ROLLBACK, [b.change("a", used_by=[b.use("u", environment="uat")])], []),
        "the last of two deployments": (
            ROLLBACK,
            [b.change("a", used_by=DONE), b.change("b", used_by=[*DONE, b.use("v", at=b.NOW, environment="uat")])],
            ["a"],
        ),
        "the last of two changes of values": (
            ROLLBACK,
            [for_old("a", used_by=DONE), for_old("b", used_by=[b.use("v", finished=True, at=b.NOW)])],
            ["b"],
        ),
        "none once that no longer covers it": (
            ROLLBACK,
            [for_old(used_by=[b.use("v", finished=True, at=b.NOW - b.hours(25))])],
            [],
        ),
        "or its own": (ROLLBACK, [for_old(), for_old("used", used_by=DONE)], ["old"]),
        "all, if its release was deleted": (
            b.promotion(release_name="deleted", action="Rollback"),
            [b.change("a", used_by=DONE), b.change("b", used_by=DONE)],
            ["a", "b"],
        ),
    },
)
def test_the_changes_of_a_promotion(promotion: Any, changes: list[Any], chosen: list[str]) -> None:
    deps = Installation(PRODUCTION, OLD, NEW, *changes).deps
    request = promotion if isinstance(promotion, Request) else Request.of(promotion)
    assert names(stored_input.candidate_changes(deps, request)) == chosen


def test_a_rollback_into_a_deleted_environment_chooses_no_change() -> None:
    deps = Installation(OLD, for_old("a"), for_old("b")).deps
    assert names(stored_input.candidate_changes(deps, Request.of(ROLLBACK))) == ["a", "b"]


def test_an_approval_of_a_bulk_change_or_of_a_route_wakes_the_promotion() -> None:
    for change in (BULK, b.emergency(environments=["uat"])):
        site = Installation(NEW, change)
        with site.store.tracking_reads(key_of(DEPLOY)):
            stored_input.candidate_changes(site.deps, Request.of(DEPLOY))
        assert site.store.readers(key_of(change), change, with_status(change, approvals=())) == {key_of(DEPLOY)}


def delegation(namespace: str) -> Delegation:
    spec = {"from": "a@example", "to": "b@example", "roles": ["cab"], "start": b.NOW, "end": b.NOW, "reason": "away"}
    return Delegation.model_validate({"metadata": b.meta(namespace, namespace), "spec": spec})


def test_a_bulk_change_counts_only_delegations_of_the_platform_and_opens_no_route() -> None:
    others = (delegation(b.ROOT), delegation(b.STACK), delegation("other"), b.emergency(environments=["uat"]))
    alone, own, both = built(*others, BULK), built(*others, b.change()), built(*others, BULK, b.change())
    assert (names(alone.objects.delegations), alone.objects.route_changes) == ([b.ROOT], ())
    assert (names([alone.objects.bulk_change]), alone.objects.changes[0].spec.release) == (
        ["chg-all"],
        NEW.metadata.name,
    )
    for s in (own, both):
        assert (names(s.objects.delegations), names(s.objects.route_changes), s.objects.bulk_change) == (
            [b.ROOT, b.STACK],
            ["chg-77"],
            None,
        )


def test_a_standard_change_counts_only_if_its_change_is_the_only_one() -> None:
    change = b.change(type="Standard", standardChangeRef={"name": "patches"}, used_by=USED)
    s = built(standard_change(), change)
    assert (names([s.objects.standard_change]), len(s.objects.standard_uses)) == (["patches"], 1)
    assert built(standard_change(), change, b.change("other")).objects.standard_change is None
    assert (
        built(
            standard_change(), change, promotion=b.promotion(release_name="x", changeRequestRef={"name": "chg-1042"})
        ).observed.adverse_events
        == ()
    )


@cases(
    "release, changes, routes",
    {
        "a normal change": (NEW, [b.change()], 0),
        "an emergency": (NEW, [b.emergency()], 1),
        "one that was not seen yet": (NEW, [with_status(b.emergency(), phase=None)], 1),
        "one that has ended": (NEW, [b.emergency(phase=ChangePhase.CLOSED)], 0),
        "a hotfix": (HOTFIX, [b.change()], 1),
        "new values": (
            NEW.with_fields(spec=NEW.spec.with_fields(type=type(HOTFIX.spec.type).CONFIG)),
            [b.change()],
            1,
        ),
        "no release": (None, [b.emergency()], 0),
    },
)
def test_changes_that_ask_for_a_route(release: Any, changes: list[Any], routes: int) -> None:
    assert len(stored_input.route_changes_of(Installation(*changes).deps, release)) == routes


def routed(name: str = "production", **spec: Any) -> Any:
    return b.environment(name, routes={"enabled": ["Hotfix"]}, **{"promotesFrom": ["uat"], **spec})


ALL = ["integration", "system-test", "uat"]
IN_A_CIRCLE = b.environment("integration", "Integration", promotesFrom=["uat"])


@cases(
    "objects, upstream",
    {
        "a chain": ([b.change()], ALL),
        "a circle": ([HOTFIX, IN_A_CIRCLE], ALL),
        "a missing one": ([b.environment(promotesFrom=["uat", "nowhere"])], ALL),
    },
)
def test_all_upstream_environments_are_known(objects: list[Any], upstream: list[str]) -> None:
    assert sorted(built(*objects).objects.upstream) == upstream


@cases(
    "start, destinations",
    {
        "production follows only its own": ("production", ["production"]),
        "also if it leads to another": ("first", []),
        "an early one follows all to which it leads": ("integration", ["production", "second"]),
        "a side path follows none": ("side", []),
    },
)
def test_the_routes_that_apply(start: str, destinations: list[str]) -> None:
    first, side = b.environment("first", promotesFrom=["uat"]), b.environment("side", "UAT")
    s = built(routed(), first, routed("second", promotesFrom=["first"]), side, promotion=b.promotion(to=start))
    assert [each.effective.name for each in s.objects.destinations] == destinations


@cases(
    "change, is_unused",
    {
        "open": (b.change(), True),
        "not seen yet": (with_status(b.change(), phase=None), True),
        "ended": (b.change(phase=ChangePhase.EXPIRED), False),
        "used": (b.change(used_by=USED), False),
        "a removal": (b.change(action="Remove"), False),
        "for another environment": (b.change(environments=["uat"]), False),
    },
)
def test_a_destination_knows_the_change_that_is_still_to_be_used(change: Any, is_unused: bool) -> None:
    assert built(routed(), change).objects.destinations[0].unused_change == ("chg-1042" if is_unused else None)


@cases(
    "action, given, namespace",
    {
        "a deployment goes to the new place": ("Deploy", {}, "payments-production"),
        "so does a rollback": ("Rollback", {}, "payments-production"),
        "a removal acts where it runs": ("Remove", {}, "old"),
        "or on the copy that it names": ("Remove", {"removal": {"leftIn": "older"}}, "older"),
        "without its release, it acts nowhere else": ("Remove", {"release_name": "deleted"}, "payments-production"),
    },
)
def test_a_target_that_has_moved(action: str, given: dict[str, Any], namespace: str) -> None:
    s = built(showing(row(namespace="old")), promotion=b.promotion(action=action, **given))
    assert s.environment is not None
    assert s.environment.target_namespace("payments") == namespace


@cases("action, counts", {"Deploy": ("Deploy", True), "Rollback": ("Rollback", False), "Remove": ("Remove", False)})
def test_a_renamed_application_is_deployed_with_the_finished_past_of_its_old_name(action: str, counts: bool) -> None:
    former = release_of("billing")
    environment = showing(
        row(former, "payments-production"), environment=b.environment(target={"namespace": "payments-production"})
    )
    renamed = b.release(components=[b.component(releaseName="billing-app")])
    past = deployed(former), b.promotion("waiting", release_name=former.metadata.name)
    s = built(environment, former, renamed, *past, promotion=b.promotion(action=action))
    assert (names(s.objects.other_promotions), "billing-1.0.0" in s.objects.releases_by_name) == (
        names(past[:counts]),
        counts,
    )


def test_what_cannot_be_read_is_named() -> None:
    site = Installation(PRODUCTION)
    for kind, namespace, name in [
        ("Release", b.STACK, NEW.metadata.name),
        ("FreezeWindow", b.ROOT, "b"),
        ("ReleaseCalendar", b.STACK, "c"),
        ("Environment", b.STACK, "a"),
        ("Environment", "other", "d"),
    ]:
        site.store.unreadable_objects[Key(kind, namespace, name)] = "it is invalid"
    s = stored_input.build_gate_input(site.deps, Request.of(DEPLOY))
    assert s.effective is not None
    kinds = [each.split()[0] for each in s.effective.problems if "cannot be read" in each]
    assert (s.objects.unreadable, kinds) == (
        {"Release": "it is invalid"},
        ["Environment", "FreezeWindow", "ReleaseCalendar"],
    )


def test_the_changes_of_all_that_wait_for_the_target_decide_who_goes_first() -> None:
    other = b.promotion("other", release_name=OLD.metadata.name, changeRequestRef={"name": "named"})
    changes = (b.change("named", release_name="x"), for_old(), b.change("uat", environments=["uat"]), BULK)
    assert sorted(names(built(other, *changes).objects.environment_changes)) == ["chg-all", "named", "old"]


@cases(
    "changes, is_given_up",
    {
        "its deployment was rejected": ([refused("no")], True),
        "its removal was rejected": ([removal(phase=ChangePhase.REJECTED)], False),
        "another change would deploy it": ([refused("no"), b.change("again")], False),
        "another change would remove it": ([refused("no"), removal()], True),
    },
)
def test_only_changes_that_would_deploy_a_release_say_whether_it_is_given_up(changes: Any, is_given_up: bool) -> None:
    assert (NEW.metadata.name in built(*changes).objects.given_up) is is_given_up


def test_a_change_that_has_been_carried_out_or_has_ended_gives_no_precedence() -> None:
    past = [b.change(phase.lower(), phase=phase) for phase in (ChangePhase.REVIEW, ChangePhase.CLOSED)]
    assert names(built(b.change("open"), *past).objects.submitted_changes) == ["open"]


@cases(
    "release, application, owes",
    {
        "its application": (OLD, NEW, True),
        "by name": (OLD, "payments", True),
        "another application": (release_of("cards"), NEW, False),
        "the release of the change was deleted": (None, NEW, True),
        "any application": (release_of("cards"), None, True),
    },
)
def test_debts_concern_their_application(release: Any, application: Any, owes: bool) -> None:
    debt = {"gate": "Soak", "environment": "production", "since": b.NOW, "due_by": b.NOW}
    change = with_status(b.emergency(release_name=release.metadata.name if release else "deleted"), debts=[debt])
    for environments in ([PRODUCTION], []):
        store = Installation(change, *environments, *filter(None, [release])).store
        assert len(stored_input.changes_with_debts(store, b.STACK, "production", application)) == owes


def test_only_production_has_running_releases() -> None:
    for environment, running in ((PRODUCTION, (b.BEFORE,)), (b.FIVE[3], ())):
        s = b.world(environment=environment)
        assert s.effective is not None
        assert stored_input.releases_in_production(s, (b.revision(),), s.effective) == running


def test_a_rollback_in_a_lower_tier_is_a_rehearsal_where_changes_are_controlled() -> None:
    failed = deployed(NEW, to="uat", phase=Phase.ROLLED_BACK, remediation="Rollback")
    back = b.promotion("back", release_name=OLD.metadata.name, to="uat", action="Rollback")
    deps = Installation(OLD, NEW, failed, back, deployed()).deps
    assert names(stored_input.possible_rehearsals(deps, NEW)) == [failed.metadata.name, "back"]


def test_the_expected_snapshot_has_the_last_answers_and_expects_new_approvers_to_hold_their_role() -> None:
    site = Installation(b.environment(target={"clusters": ["eu", "us"]}), NEW)
    assert stored_input.expected_input(site.deps, DEPLOY) is None
    left, new = (Question(b.STACK, name, (), "approve", "roles") for name in ("ann", "bo"))
    last = stored_input.in_cluster(stored_input.build_gate_input(site.deps, Request.of(DEPLOY)), "us")
    stored_input.remember_input(site.deps, altered(last, rights=Rights({left: False}), adverse_events=("held",)))
    s: Any = stored_input.expected_input(site.deps, DEPLOY)
    assert (s.observed.rights.may(left), s.observed.rights.may(new), s.environment.cluster) == (False, True, "us")
    assert s.observed.adverse_events == ("held",)
    stored_input.remember_input(site.deps, last)
    site.delete(PRODUCTION)
    for _ in ("the environment was just deleted", "it was missing before"):
        s = stored_input.expected_input(site.deps, DEPLOY)
        assert s.environment is None
        stored_input.remember_input(site.deps, s)


def test_debts_follow_an_application_to_its_new_name() -> None:
    debt = {"gate": "Soak", "environment": "production", "since": b.NOW, "due_by": b.NOW}
    change = with_status(b.emergency(release_name="billing-1.0.0"), debts=[debt])
    renamed = showing(renames=[{"former_name": "billing", "application": "payments", "renamed_at": b.NOW}])
    store = Installation(change, renamed, release_of("billing")).store
    assert len(stored_input.changes_with_debts(store, b.STACK, "production", NEW)) == 1
