"""Gate ChangeControl: enough different people approved exactly what is applied."""

from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.change_records import Submission
from lockflight.api.changerequest import Approval, ChangePhase
from lockflight.api.promotion import Outcome
from lockflight.policy.approvals.asked_roles import DecisionRequest
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.approvals.rights import APPROVE
from lockflight.policy.common.request import Request
from lockflight.policy.plans.model import HelmStatus, PlanProblem
from tests.unit.policy.builders import (
    FIVE,
    NOW,
    TWO_OF_CAB,
    altered,
    approval,
    change,
    deployment_record,
    digest,
    environment,
    freeze,
    hours,
    planned,
    promotion,
    release,
    revision,
    use,
    verdict,
    world,
)
from tests.unit.policy.gates.test_gate_freeze import back_out_world

ALICE, BOB = TWO_OF_CAB


def test_two_different_approvers_are_sufficient() -> None:
    found = verdict(reasons.CHANGE_CONTROL, world())
    assert found.open
    assert "alice@example, bob@example" in found.message


def test_approvals_restored_from_a_backup_do_not_count() -> None:
    """The status is that of the object in the other cluster, the time of creation that of this one."""
    copied = change(seen=NOW - hours(2))
    meta = copied.metadata.model_copy(update={"creation_timestamp": NOW - hours(1)})
    found = verdict(reasons.CHANGE_CONTROL, world(changes=(copied.model_copy(update={"metadata": meta}),)))
    assert not found.open
    assert "approved before this object was restored" in found.message


def test_without_change_control_no_change_is_needed() -> None:
    s = world(environment=FIVE[3], changes=())
    assert verdict(reasons.CHANGE_CONTROL, s).outcome is Outcome.NOT_APPLICABLE


def test_without_a_change_the_step_says_how_to_create_one() -> None:
    found = verdict(reasons.CHANGE_CONTROL, world(changes=()))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.NO_MATCHING_CHANGE)
    assert "lockflight -n payments change new --release payments-2.4.0 --env production" in found.with_command


def test_a_missing_change_is_reported() -> None:
    s = world(changes=(), promotion=promotion(changeRequestRef={"name": "chg-7"}))
    found = verdict(reasons.CHANGE_CONTROL, s)
    assert (found.reason, "chg-7" in found.message) == (reasons.CHANGE_MISSING, True)


def test_two_matching_changes_are_ambiguous() -> None:
    found = verdict(reasons.CHANGE_CONTROL, world(changes=(change("chg-1"), change("chg-2"))))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.AMBIGUOUS_CHANGE)
    assert "chg-1, chg-2" in found.message


ROBOT = "system:serviceaccount:lockflight-system:lockflight"
SUBMITTED = Submission(role="requester", by="sue@example", generation=1)


@pytest.mark.parametrize(
    ("given", "outcome", "reason"),
    [
        ({"type": "Standard"}, Outcome.DENIED, reasons.CHANGE_TYPE_NOT_ALLOWED),
        ({"type": "Emergency"}, Outcome.DENIED, reasons.CHANGE_TYPE_NOT_ALLOWED),
        ({"release_name": "payments-2.3.1"}, Outcome.DENIED, "ChangeForAnotherRelease"),
        ({"environments": ["uat"]}, Outcome.WAITING, "ChangeForOtherEnvironments"),
        ({"cancel": {"reason": "no"}}, Outcome.DENIED, "ChangeEnded"),
        ({"phase": ChangePhase.CLOSED}, Outcome.DENIED, "ChangeEnded"),
        ({"phase": ChangePhase.CANCELED}, Outcome.DENIED, "ChangeEnded"),
        ({"phase": ChangePhase.REJECTED}, Outcome.DENIED, reasons.CHANGE_REJECTED),
        ({"phase": ChangePhase.EXPIRED}, Outcome.DENIED, reasons.APPROVAL_EXPIRED),
        ({"creator": None}, Outcome.WAITING, reasons.CREATOR_UNKNOWN),
        ({"creator": ROBOT}, Outcome.WAITING, reasons.NOT_SUBMITTED),
        (
            {"creator": ROBOT, "generation": 2, "submissions": [SUBMITTED]},
            Outcome.WAITING,
            reasons.NOT_SUBMITTED,
        ),
        (
            {"creator": ROBOT, "submissions": [SUBMITTED.model_copy(update={"by": ROBOT})]},
            Outcome.WAITING,
            reasons.NOT_SUBMITTED,
        ),
        ({"creator": ROBOT, "submissions": [SUBMITTED]}, Outcome.PASSED, reasons.PASSED),
    ],
)
def test_a_change_that_does_not_permit_this_promotion(given: dict[str, Any], outcome: Outcome, reason: str) -> None:
    found = verdict(reasons.CHANGE_CONTROL, world(changes=(change(**given),)))
    assert (found.outcome, found.reason) == (outcome, reason)


def test_the_message_lists_what_is_allowed() -> None:
    found = verdict(reasons.CHANGE_CONTROL, world(changes=(change(type="Emergency"),)))
    assert found.message == ("change chg-1042 has type Emergency, but production accepts Normal: create another change")
    nothing = environment(changeControl={"attempts": 1})
    found = verdict(reasons.CHANGE_CONTROL, world(environment=nothing))
    assert (found.outcome, found.reason) == (Outcome.DENIED, reasons.CHANGE_TYPE_NOT_ALLOWED)
    assert "production accepts none" in found.message


def test_a_rejection_is_kept_after_an_edit() -> None:
    again = tuple(approval(by, generation=2) for by in ("alice@example", "bob@example"))
    edited = change(phase=ChangePhase.REJECTED, generation=2, approvals=again)
    assert verdict(reasons.CHANGE_CONTROL, world(changes=(edited,))).reason == reasons.CHANGE_REJECTED


@pytest.mark.parametrize(
    ("entries", "why"),
    [
        ([], "needs 2 approvals from cab"),
        ([ALICE], "needs 1 more approval"),
        ([ALICE, ALICE], "needs 1 more approval"),
        ([ALICE, approval("ALICE@example")], "needs 1 more approval"),
        ([ALICE, approval("bob@example", "ecab")], "needs 1 more approval"),
        ([ALICE, approval("jo@example")], "jo@example (cab) is the creator of the change"),
        ([ALICE, approval("rita@example")], "rita@example (cab) is the requester"),
        ([ALICE, approval("Rita@Example")], "is the requester"),
        ([ALICE, approval("ed@example")], "ed@example (cab) is an editor of the change"),
        ([ALICE, approval("ann@example")], "ann@example (cab) is an author of the release"),
        ([ALICE, approval("ci-robot@example")], "is the creator of the release"),
        ([ALICE, approval("system:serviceaccount:payments:ci")], "is not a human user"),
        ([ALICE, approval("system:serviceaccount:lockflight-system:lockflight")], "is not a human user"),
        ([ALICE, approval("lockflight:deployer:payments-production")], "is not a human user"),
        ([ALICE, approval(None)], "has no stamped identity"),
        ([ALICE, approval("")], "has no stamped identity"),
        ([ALICE, approval("bob@example", generation=2)], "bob@example (cab) refers to generation 2"),
        ([ALICE, approval("bob@example", generation=None)], "refers to no specific generation and plan"),
        ([ALICE, approval("bob@example", plan_digest=digest("x"))], "bob@example (cab) refers to another plan"),
        ([ALICE, approval("bob@example", plan_digest=None)], "refers to no specific generation and plan"),
        ([ALICE, BOB, approval("bob@example", decision="Withdrawn")], "needs 1 more approval"),
        ([ALICE, BOB, approval("bob@example", decision="Withdrawn", plan_digest=digest("x"))], "needs 1 more approval"),
        ([ALICE, BOB, approval("bob@example", plan_digest=digest("x"))], "refers to another plan"),
    ],
)
def test_approvals_that_do_not_count_are_listed(entries: list[Approval], why: str) -> None:
    asked = change(approvals=entries, editors=("ed@example",))
    found = verdict(reasons.CHANGE_CONTROL, world(changes=(asked,)))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.APPROVALS_MISSING)
    assert why in found.message


def test_authors_are_recognized_by_email_address_and_git_signature() -> None:
    made = release(source={"branch": "main", "tag": "v2.4.0", "authors": ["Bob B. <bob@example>"]})
    found = verdict(reasons.CHANGE_CONTROL, world(release=made))
    assert "bob@example (cab) is an author of the release" in found.message


def test_an_approver_can_approve_again_after_withdrawing() -> None:
    entries = [ALICE, BOB, approval("bob@example", decision="Withdrawn"), BOB]
    assert verdict(reasons.CHANGE_CONTROL, world(changes=(change(approvals=entries),))).open


@pytest.mark.parametrize("by", ["carol@example", "jo@example", "alice@example", "system:serviceaccount:x:y"])
def test_any_rejection_is_final(by: str) -> None:
    entries = [ALICE, BOB, approval(by, decision="Rejected"), approval(by, decision="Withdrawn"), approval(by)]
    found = verdict(reasons.CHANGE_CONTROL, world(changes=(change(approvals=entries),)))
    assert (found.outcome, found.reason) == (Outcome.DENIED, reasons.CHANGE_REJECTED)
    assert by in found.message


def test_a_rejection_of_an_older_plan_does_not_count() -> None:
    entries = [approval("carol@example", decision="Rejected", plan_digest=digest("old")), ALICE, BOB]
    assert verdict(reasons.CHANGE_CONTROL, world(changes=(change(approvals=entries),))).open


TWO_ROLES = environment(
    changeControl={"normal": {"approvals": [{"role": "cab", "count": 2}, {"role": "security", "count": 1}]}}
)


@pytest.mark.parametrize(
    ("entries", "open_"),
    [
        ([ALICE, BOB, approval("alice@example", "security")], False),
        ([ALICE, BOB, approval("Alice@Example", "security")], False),
        ([ALICE, approval("jos\u00e9@example"), approval("jose\u0301@example", "security")], False),
        ([ALICE, BOB, approval("sam@example", "security")], True),
        ([ALICE, BOB, approval("sam@example"), approval("alice@example", "security")], True),
        ([ALICE, approval("alice@example", "security"), BOB, approval("bob@example", "security")], False),
    ],
)
def test_one_person_counts_once_across_roles(entries: list[Approval], open_: bool) -> None:
    s = world(environment=TWO_ROLES, changes=(change(approvals=entries),))
    assert verdict(reasons.CHANGE_CONTROL, s).open is open_


def test_different_people_are_needed_for_each_place() -> None:
    entries = [ALICE, BOB, approval("alice@example", "security")]
    found = verdict(reasons.CHANGE_CONTROL, world(environment=TWO_ROLES, changes=(change(approvals=entries),)))
    assert "needs other people: one person counts once across roles" in found.message
    assert [each.who for each in found.steps] == ["cab", "security"]


def test_missing_approvers_are_listed_by_role() -> None:
    found = verdict(reasons.CHANGE_CONTROL, world(changes=(change(approvals=[ALICE]),)))
    assert [(each.who, each.count, each.what) for each in found.steps] == [("cab", 1, "approve change chg-1042")]
    assert (found.roles, found.is_behind_blockers) == (("cab",), True)


def test_a_changed_plan_is_not_approved() -> None:
    found = verdict(reasons.CHANGE_CONTROL, world(plan=planned(plan=digest("another"))))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.PLAN_CHANGED)
    assert "alice@example" in found.message


def test_a_wrong_plan_digest_approves_nothing() -> None:
    forged = change()
    forged = forged.model_copy(update={"status": forged.status.model_copy(update={"plan_digest": digest("forged")})})
    assert verdict(reasons.CHANGE_CONTROL, world(changes=(forged,))).reason == reasons.PLAN_CHANGED


def test_without_a_plan_nothing_is_approved() -> None:
    s = world(plan=PlanProblem("RegistryUnreachable", "no answer"))
    assert verdict(reasons.CHANGE_CONTROL, s).reason == reasons.PLAN_MISSING


def test_approvals_expire_as_the_environment_defines() -> None:
    day = environment(changeControl={"normal": {"approvals": [{"role": "cab", "count": 2}], "validFor": "24h"}})
    fresh = world(environment=day, changes=(change(seen=NOW - hours(23)),))
    assert verdict(reasons.CHANGE_CONTROL, fresh).retry_at == NOW + hours(1)
    stale = world(environment=day, changes=(change(seen=NOW - hours(24)),))
    found = verdict(reasons.CHANGE_CONTROL, stale)
    assert (found.outcome, found.reason) == (Outcome.DENIED, reasons.APPROVAL_EXPIRED)


def test_approvals_expire_after_a_week_by_default() -> None:
    assert verdict(reasons.CHANGE_CONTROL, world(changes=(change(seen=NOW - hours(167)),))).open
    assert not verdict(reasons.CHANGE_CONTROL, world(changes=(change(seen=NOW - hours(168)),))).open


def test_approvals_are_valid_until_the_schedule_ends() -> None:
    schedule = {"start": NOW - hours(1), "end": NOW + hours(1)}
    found = verdict(reasons.CHANGE_CONTROL, world(changes=(change(seen=NOW - hours(500), schedule=schedule),)))
    assert found.open
    assert found.retry_at == NOW + hours(1)


def test_an_approval_that_expires_before_the_quorum_can_be_renewed() -> None:
    late = change(seen=NOW - hours(170))
    seen = (late.status.observed[0], late.status.observed[1].model_copy(update={"at": NOW - hours(1)}))
    late = late.model_copy(update={"status": late.status.model_copy(update={"observed": seen})})
    found = verdict(reasons.CHANGE_CONTROL, world(changes=(late,)))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.APPROVALS_MISSING)
    assert "alice@example (cab) approved too long ago" in found.message


def test_a_finished_promotion_uses_up_the_approval() -> None:
    used = change(used_by=(use("uid-other", finished=True),))
    found = verdict(reasons.CHANGE_CONTROL, world(changes=(used,)))
    assert (found.outcome, found.reason) == (Outcome.DENIED, reasons.APPROVAL_USED)


def test_uses_in_other_environments_do_not_count() -> None:
    own = use("uid-payments-2.4.0-production")
    used = change(used_by=(own, use("uid-x", environment="uat", finished=True), use("uid-y")))
    assert verdict(reasons.CHANGE_CONTROL, world(changes=(used,))).open


@pytest.mark.parametrize(("attempts", "open_"), [(None, False), (1, False), (2, False), (3, True)])
def test_a_failed_promotion_can_be_repeated_within_the_allowed_attempts(attempts: int | None, open_: bool) -> None:
    control: dict[str, Any] = {"normal": {"approvals": [{"role": "cab", "count": 2}]}}
    if attempts is not None:
        control["attempts"] = attempts
    used = change(used_by=(use("uid-a"), use("uid-b")))
    s = world(environment=environment(changeControl=control), changes=(used,))
    found = verdict(reasons.CHANGE_CONTROL, s)
    assert found.open is open_
    if not open_:
        assert (found.outcome, found.reason) == (Outcome.DENIED, "AttemptsExhausted")


BROUGHT = "uid-payments-2.4.0-production"


def test_a_change_covers_its_own_rollback() -> None:
    found = verdict(reasons.CHANGE_CONTROL, back_out_world())
    assert (found.outcome, found.reason) == (Outcome.PASSED, reasons.BACK_OUT)


@pytest.mark.parametrize(
    ("given", "why"),
    [
        ({"phase": ChangePhase.CLOSED}, "only a change in Implement or Review"),
        ({"phase": ChangePhase.SCHEDULED}, "only a change in Implement or Review"),
        ({"used_by": (use(BROUGHT, at=NOW - hours(24), finished=True),)}, "does not cover a rollback after"),
        ({"schedule": {"start": NOW - hours(30), "end": NOW - hours(24)}}, "does not cover a rollback after"),
        (
            {"rollbackPlan": {"strategy": "HelmRollback", "until": NOW.isoformat()}},
            "does not cover a rollback after 2026-12-01 12:00Z",
        ),
        ({"used_by": (use("uid-someone-else", finished=True),)}, "was not deployed under change chg-1042"),
    ],
)
def test_a_later_rollback_needs_its_own_change(given: dict[str, Any], why: str) -> None:
    full = {"phase": ChangePhase.REVIEW, "used_by": (use(BROUGHT, finished=True),), **given}
    found = verdict(reasons.CHANGE_CONTROL, back_out_world(changes=(change(**full),)))
    assert (found.outcome, found.reason) == (Outcome.WAITING, "BackOutNotCovered")
    assert why in found.message


def test_a_change_only_covers_a_rollback_to_the_previous_release() -> None:
    older = release("2.2.0", passed=(deployment_record("production", "payments-2.2.0"),))
    s = back_out_world()
    s = altered(
        s,
        request=Request.of(promotion("back", release_name="payments-2.2.0", action="Rollback")),
        release=older,
        releases_by_name={**s.objects.releases_by_name, "payments-2.2.0": older},
        revisions=(
            revision(1, "2.2.0", status=HelmStatus.SUPERSEDED),
            revision(2, "2.3.1", status=HelmStatus.SUPERSEDED),
            revision(3, "2.4.0", promotion_uid=BROUGHT),
        ),
    )
    found = verdict(reasons.CHANGE_CONTROL, s)
    assert (found.outcome, found.reason) == (Outcome.WAITING, "BackOutNotCovered")
    assert "the verified release that ran in production before it, which is not payments-2.2.0" in found.message
    assert not verdict(reasons.FREEZE, altered(s, freezes=(freeze(),))).open


def test_after_a_rollback_the_previous_change_covers_its_own() -> None:
    oldest = release("2.2.0", passed=(deployment_record("production", "payments-2.2.0"),))
    earlier = promotion("early", release_name="payments-2.3.1", started=NOW - hours(5), verified=NOW - hours(5))
    s = back_out_world(
        promotion=promotion("back", release_name="payments-2.2.0", action="Rollback"),
        release=oldest,
        changes=(change("chg-1", phase=ChangePhase.REVIEW, used_by=(use(earlier.metadata.uid, finished=True),)),),
        revisions=(
            revision(1, "2.2.0", status=HelmStatus.SUPERSEDED),
            revision(2, "2.3.1", status=HelmStatus.SUPERSEDED, promotion_uid=earlier.metadata.uid),
            revision(3, "2.4.0", status=HelmStatus.SUPERSEDED, promotion_uid=BROUGHT),
            revision(4, "2.3.1", promotion_uid=earlier.metadata.uid),
        ),
    )
    s = altered(
        s,
        other_promotions=(*s.objects.other_promotions, earlier),
        releases_by_name={**s.objects.releases_by_name, "payments-2.2.0": oldest},
    )
    assert verdict(reasons.CHANGE_CONTROL, s).reason == reasons.BACK_OUT


@pytest.mark.parametrize("name", ["payments-2.2.0", "payments-2.3.1"])
def test_a_rollback_that_names_no_change_is_not_rejected_under_that_of_an_earlier_one(name: str) -> None:
    earlier = use("earlier", finished=True).with_fields(rollback=True)
    used = change(release_name=name, phase=ChangePhase.REVIEW, used_by=(earlier,))
    found = verdict(reasons.CHANGE_CONTROL, back_out_world(changes=(used,)))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.NO_MATCHING_CHANGE)


def test_a_change_that_was_not_used_here_covers_no_rollback() -> None:
    unused = change(phase=ChangePhase.REVIEW, used_by=(use(BROUGHT, environment="uat"),))
    found = verdict(reasons.CHANGE_CONTROL, back_out_world(changes=(unused,)))
    assert (found.outcome, found.reason) == (Outcome.DENIED, "ChangeForAnotherRelease")


def test_a_rollback_does_not_extend_the_time_for_rollbacks() -> None:
    earlier = promotion("back-1", release_name="payments-2.3.1", action="Rollback")
    uses = (use(BROUGHT, at=NOW - hours(30)), use(earlier.metadata.uid, at=NOW - hours(1)))
    s = back_out_world(changes=(change(phase=ChangePhase.REVIEW, used_by=uses),))
    found = verdict(
        reasons.CHANGE_CONTROL,
        back_out_world(changes=s.objects.changes, other_promotions=(*s.objects.other_promotions, earlier)),
    )
    assert found.reason == "BackOutNotCovered"


def test_a_rollback_with_an_approved_change_of_its_own_passes() -> None:
    own = change("chg-2", release_name="payments-2.3.1")
    found = verdict(reasons.CHANGE_CONTROL, back_out_world(changes=(own,)))
    assert (found.outcome, found.reason) == (Outcome.PASSED, reasons.PASSED)


def test_a_change_that_is_being_deleted_permits_nothing() -> None:
    deleted = change().with_fields(metadata=change().metadata.with_fields(deletion_timestamp=NOW))
    found = verdict(reasons.CHANGE_CONTROL, world(changes=(deleted,)))
    assert (found.outcome, found.reason) == (Outcome.DENIED, "ChangeEnded")


def test_approvals_are_not_enough_while_the_risk_is_unknown() -> None:
    found = verdict(reasons.CHANGE_CONTROL, world(running_footprints=PlanProblem("CannotEvaluate", "no answer")))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.PLAN_MISSING)


def test_the_ticket_gate_is_closed_without_a_change() -> None:
    control = {"normal": {"approvals": [{"role": "cab", "count": 2}]}, "changeSystemRef": {"name": "itsm"}}
    found = verdict(reasons.TICKET, world(environment=environment(changeControl=control), changes=()))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.NO_MATCHING_CHANGE)


def test_a_program_is_not_asked_to_approve() -> None:
    request = DecisionRequest("cab", APPROVE, 1, {}, frozenset())
    assert request.excludes(ROBOT, persons=BUILT_IN)
    assert request.excludes("alice@example", persons=BUILT_IN) is None
