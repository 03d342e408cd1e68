"""The life of a change, and the messages in its status."""

import json
import shlex
from collections.abc import Sequence
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import find
from lockflight.api.promotion import Phase, Promotion
from lockflight.policy.changes.status import Assessment, change_status
from lockflight.policy.rules.effective import merge_baseline
from tests.unit.policy.builders import (
    EVERYBODY,
    FIVE,
    NOW,
    PLAN_DIGEST,
    TWO_OF_CAB,
    approval,
    change,
    digest,
    hours,
    promotion,
    release,
    reviewed,
    use,
    verdict,
    world,
)

GOVERNED = {e.metadata.name: merge_baseline(e, None, FIVE) for e in FIVE}
ALICE, BOB = TWO_OF_CAB
UID = "uid-payments-2.4.0-production"


def judged(
    asked: ChangeRequest, promotions: Sequence[Promotion] = (), problems: Sequence[str] = (), at: float = 0
) -> Assessment:
    return change_status(
        asked,
        GOVERNED,
        release(),
        promotions,
        problems,
        EVERYBODY,
        NOW + hours(at),
        pattern=None,
        delegations=(),
        freezes=(),
        calendars=(),
        ratified=None,
        train=None,
        reversals=(),
        replaced=None,
    )


def test_a_change_passes_all_phases_from_new_to_closed() -> None:
    phases: list[ChangePhase | None] = []
    made = change(approvals=(), phase=ChangePhase.NEW)
    bare = made.model_copy(update={"status": made.status.model_copy(update={"plan_digest": None, "plans": ()})})
    phases.append(judged(bare).status.phase)
    phases.append(judged(change(rollbackPlan=None, approvals=())).status.phase)
    phases.append(judged(change(approvals=[ALICE])).status.phase)
    phases.append(judged(change()).status.phase)
    at_work = promotion(phase=Phase.DEPLOYING, started=NOW)
    phases.append(judged(change(used_by=(use(UID),)), [at_work]).status.phase)
    done = promotion(phase=Phase.SUCCEEDED, started=NOW, deployed=NOW)
    phases.append(judged(change(used_by=(use(UID),)), [done]).status.phase)
    phases.append(judged(change(used_by=(use(UID, finished=True),), review=[reviewed()]), [done]).status.phase)
    assert phases == [
        ChangePhase.NEW,
        ChangePhase.ASSESS,
        ChangePhase.AUTHORIZE,
        ChangePhase.SCHEDULED,
        ChangePhase.IMPLEMENT,
        ChangePhase.REVIEW,
        ChangePhase.CLOSED,
    ]


@pytest.mark.parametrize(
    ("given", "phase", "approved", "reason"),
    [
        ({}, ChangePhase.SCHEDULED, "True", reasons.APPROVED),
        ({"approvals": ()}, ChangePhase.AUTHORIZE, "Unknown", reasons.APPROVALS_MISSING),
        (
            {"approvals": [ALICE, approval("bob@example", decision="Rejected")]},
            ChangePhase.REJECTED,
            "False",
            reasons.REJECTED,
        ),
        ({"seen": NOW - hours(168)}, ChangePhase.EXPIRED, "False", reasons.APPROVAL_EXPIRED),
        (
            {"schedule": {"start": NOW - hours(2), "end": NOW}},
            ChangePhase.EXPIRED,
            "False",
            reasons.SCHEDULE_ENDED,
        ),
        ({"cancel": {"reason": "no need"}}, ChangePhase.CANCELED, "False", reasons.CANCELED),
        ({"hold": {"reason": "wait"}}, ChangePhase.ON_HOLD, "True", reasons.CHANGE_HELD),
        ({"hold": {"reason": "wait"}, "approvals": ()}, ChangePhase.ON_HOLD, "Unknown", reasons.CHANGE_HELD),
        ({"type": "Standard"}, ChangePhase.ASSESS, "Unknown", reasons.CHANGE_TYPE_NOT_ALLOWED),
        ({"environments": ["uat"]}, ChangePhase.ASSESS, "Unknown", reasons.NO_APPROVAL_RULE),
    ],
)
def test_the_phase_and_message_of_a_change(
    given: dict[str, Any], phase: ChangePhase, approved: str, reason: str
) -> None:
    status = judged(change(**given)).status
    condition = find(status.conditions, reasons.APPROVED)
    assert condition is not None
    assert (status.phase, condition.status, condition.reason) == (phase, approved, reason)


@pytest.mark.parametrize("phase", [ChangePhase.REJECTED, ChangePhase.CANCELED, ChangePhase.CLOSED])
def test_an_ended_change_stays_ended(phase: ChangePhase) -> None:
    assert judged(change(phase=phase)).status.phase is phase


def test_an_expired_change_with_a_new_schedule_needs_new_approvals() -> None:
    edited = change(phase=ChangePhase.EXPIRED, generation=2, schedule={"start": NOW, "end": NOW + hours(1)})
    edited = edited.model_copy(update={"status": edited.status.model_copy(update={"observed_generation": 1})})
    assert judged(edited).status.phase is ChangePhase.AUTHORIZE
    assert verdict(reasons.CHANGE_CONTROL, world(changes=(edited,))).reason == reasons.APPROVALS_MISSING


def test_problems_with_the_plan_are_reported() -> None:
    status = judged(change(), problems=["uat: chart not found"]).status
    assert (status.phase, status.waits_for) == (ChangePhase.ASSESS, "uat: chart not found")


def test_the_summary_counts_the_approvals() -> None:
    assert judged(change(approvals=())).status.approvals_summary == "0/2 cab"
    assert judged(change(approvals=[ALICE])).status.approvals_summary == "1/2 cab"
    assert judged(change()).status.approvals_summary == "2/2 cab"


def test_ignored_approvals_are_listed() -> None:
    stale = approval("bob@example", plan_digest=digest("older"))
    waits_for = judged(change(approvals=[ALICE, stale])).status.waits_for
    assert waits_for is not None
    assert "needs 1 more approval from cab; not counted: bob@example (cab) refers to another plan" in waits_for


def test_the_approve_command_contains_the_plan_digest() -> None:
    asked = change(approvals=[ALICE])
    command = judged(asked).status.how_to_approve
    assert command is not None
    words = shlex.split(command)
    assert words[:5] == ["kubectl", "patch", "lfchg", "chg-1042", "-n"]
    assert "--subresource=status" in words
    (patch,) = json.loads(words[-1])
    assert (patch["op"], patch["path"]) == ("add", "/status/approvals/-")
    assert patch["value"] == {
        "role": "cab",
        "decision": "Approved",
        "generation": 1,
        "planDigest": asked.status.plan_digest,
    }


def test_there_is_no_approve_command_after_the_approval() -> None:
    assert judged(change()).status.how_to_approve is None
    assert judged(change(cancel={"reason": "x"})).status.how_to_approve is None


def test_the_time_of_each_decision_is_kept() -> None:
    asked = change(approvals=[ALICE, BOB], seen=NOW - hours(5))
    asked = asked.model_copy(update={"status": asked.status.model_copy(update={"observed": asked.status.observed[:1]})})
    assert [(o.index, o.at) for o in judged(asked).status.observed] == [(0, NOW - hours(5)), (1, NOW)]


def test_a_use_is_finished_when_its_promotion_succeeded() -> None:
    for phase, finished in ((Phase.SUCCEEDED, True), (Phase.AWAITING_SIGN_OFF, True), (Phase.FAILED, False)):
        status = judged(change(used_by=(use(UID),)), [promotion(phase=phase, started=NOW)]).status
        assert [u.finished for u in status.used_by] == [finished]


@pytest.mark.parametrize(
    ("promotions", "used", "at", "phase"),
    [
        ([promotion(phase=Phase.ROLLED_BACK, started=NOW)], (use(UID),), 0, ChangePhase.IMPLEMENT),
        ([promotion(phase=Phase.ROLLED_BACK, started=NOW)], (use(UID),), 200, ChangePhase.REVIEW),
        ([promotion(phase=Phase.AWAITING_SIGN_OFF, started=NOW)], (use(UID),), 200, ChangePhase.IMPLEMENT),
        ([promotion(phase=Phase.SUCCEEDED, started=NOW)], (use(UID),), 21.9, ChangePhase.REVIEW),
        ([promotion(phase=Phase.SUCCEEDED, started=NOW)], (use(UID),), 22, ChangePhase.REVIEW),
        ([], (use(UID, finished=True),), 0, ChangePhase.REVIEW),
    ],
)
def test_a_used_change_is_implemented_and_then_reviewed(
    promotions: list[Promotion], used: tuple[Any, ...], at: float, phase: ChangePhase
) -> None:
    status = judged(change(used_by=used), promotions, at=at).status
    assert status.phase is phase
    assert status.in_use is (phase in (ChangePhase.IMPLEMENT, ChangePhase.REVIEW))


def test_a_change_in_use_cannot_be_canceled() -> None:
    asked = change(used_by=(use(UID, finished=True),), cancel={"reason": "too late"})
    assert judged(asked).status.phase is ChangePhase.REVIEW


def test_a_change_is_in_implementation_until_all_environments_are_done() -> None:
    asked = change(
        environments=["uat", "production"],
        plans={"uat": PLAN_DIGEST, "production": PLAN_DIGEST},
        used_by=(use(UID, environment="uat", finished=True),),
    )
    status = judged(asked).status
    assert status.phase is ChangePhase.IMPLEMENT
    assert status.waits_for is not None
    assert "production" in status.waits_for


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ({}, NOW + hours(167)),
        ({"schedule": {"start": NOW + hours(3), "end": NOW + hours(5)}}, NOW + hours(3)),
        ({"schedule": {"start": NOW - hours(3), "end": NOW + hours(5)}}, NOW + hours(5)),
        ({"schedule": {"start": NOW + hours(3), "end": NOW + hours(5)}, "approvals": ()}, NOW + hours(5)),
        ({"cancel": {"reason": "x"}}, None),
    ],
)
def test_the_next_evaluation_is_scheduled_when_time_changes_the_state(given: dict[str, Any], expected: object) -> None:
    assert judged(change(**given)).retry_at == expected


def test_the_status_and_the_gate_count_the_same_approvals() -> None:
    for entries in ((), (ALICE,), TWO_OF_CAB, (ALICE, approval("jo@example")), (ALICE, BOB, approval("x@y"))):
        asked = change(approvals=entries)
        approved = find(judged(asked).status.conditions, reasons.APPROVED)
        assert approved is not None
        assert (approved.status == "True") is verdict(reasons.CHANGE_CONTROL, world(changes=(asked,))).open


def test_evaluating_twice_changes_nothing() -> None:
    first = judged(change()).status
    again = change().model_copy(update={"status": first})
    assert judged(again).status == first
