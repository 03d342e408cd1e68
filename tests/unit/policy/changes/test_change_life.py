"""The life of a change, explored: whatever is observed, no illegal step is taken."""

import itertools
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import cache
from typing import Any, Final

import pytest

from lockflight.api import reasons
from lockflight.api.change_records import Submission
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import RoleCount
from lockflight.api.environment_rules import Debt
from lockflight.api.promotion import Phase
from lockflight.policy.approvals.decisions import change_approvals
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.approvals.required import Count
from lockflight.policy.changes.emergency import check_emergency
from lockflight.policy.changes.lifecycle import Circumstances, change_state, reachable_phases
from lockflight.policy.changes.status import change_status
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.rules.effective import merge_baseline
from tests.unit.policy.builders import (
    EVERYBODY,
    FIVE,
    NOW,
    TWO_OF_CAB,
    approval,
    change,
    hours,
    lenient,
    promotion,
    release,
    reviewed,
    use,
)

ACCEPTING: Final[dict[str, EffectiveEnvironment]] = {"production": merge_baseline(lenient(), None, FIVE)}
GOVERNED: Final[dict[str, EffectiveEnvironment]] = {e.metadata.name: merge_baseline(e, None, FIVE) for e in FIVE}
UID = "uid-payments-2.4.0-production"
ROBOT = "system:serviceaccount:flux-system:kustomize-controller"
P = ChangePhase
BEFORE_WORK = (P.NEW, P.ASSESS, P.AUTHORIZE, P.SCHEDULED, P.ON_HOLD, P.EXPIRED)
FINAL = (P.CLOSED, P.REJECTED, P.CANCELED)


RELEASE: Final = release()
CAB: Final = (RoleCount(role="cab", count=2),)
PROMOTIONS: Final = {
    "busy": (promotion(phase=Phase.DEPLOYING, started=NOW),),
    "failed": (promotion(phase=Phase.ROLLED_BACK, started=NOW),),
    "done": (promotion(phase=Phase.SUCCEEDED, started=NOW),),
}


@dataclass(frozen=True)
class Facts:
    """Everything that a change's phase depends on, one field each."""

    robot: bool = False
    submitted: bool = False
    problem: bool = False
    approvals: str = "none"  # none, all, rejected, lapsed
    schedule: str = "none"  # none, ahead, inside, over
    hold: bool = False
    cancel: bool = False
    used: str = "no"  # no, busy, failed, done
    reviewed: bool = False
    kind: str = "normal"  # normal, emergency, owing (an emergency whose debts are not settled), refused (Sev2)

    def change(self, before: ChangePhase | None) -> ChangeRequest:
        """A change of which this is true."""
        spans = {"none": None, "ahead": (1, 2), "inside": (-1, 1), "over": (-2, -1)}
        span = spans[self.schedule]
        words: dict[str, tuple[Any, ...]] = {
            "none": (),
            "all": TWO_OF_CAB,
            "rejected": (approval("alice@example", decision="Rejected"),),
            "lapsed": TWO_OF_CAB,
        }
        severity = "Sev2" if self.kind == "refused" else "Sev1"
        incident = {"id": "INC-77", "severity": severity, "openedAt": NOW - hours(1)}
        kind = {} if self.kind == "normal" else {"type": "Emergency", "incident": incident, "risk": None}
        made = change(
            **kind,
            creator=ROBOT if self.robot else "jo@example",
            submissions=[Submission(role="requester", by="sue@example", generation=1)] if self.submitted else (),
            approvals=words[self.approvals],
            seen=NOW - hours(200 if self.approvals == "lapsed" else 1),
            schedule={"start": NOW + hours(span[0]), "end": NOW + hours(span[1])} if span else None,
            hold={"reason": "wait"} if self.hold else None,
            cancel={"reason": "no need"} if self.cancel else None,
            used_by=() if self.used == "no" else (use(UID, finished=self.used == "done"),),
            review=[reviewed()] if self.reviewed else (),
        )
        owed = [Debt(gate="Soak", environment="production", since=NOW, due_by=NOW)] if self.kind == "owing" else []
        return made.model_copy(
            update={"status": made.status.model_copy(update={"phase": before, "debts": tuple(owed)})}
        )

    def after(self, before: ChangePhase | None) -> ChangePhase:
        """What the operator makes of it."""
        known = _PHASES.get((self, before))
        if known is None:
            known = _PHASES[self, before] = self._after(before)
        return known

    def _after(self, before: ChangePhase | None) -> ChangePhase:
        # A chart that cannot be planned changes neither the change nor its approvals.
        made, found = _counted(replace(self, problem=False))
        made = made.model_copy(update={"status": made.status.model_copy(update={"phase": before})})
        problems = ["no chart"] if self.problem else []
        promotions = PROMOTIONS.get(self.used, ())
        around = Circumstances(
            count=found,
            release=RELEASE,
            promotions=promotions,
            problems=problems,
            now=NOW,
            emergency=check_emergency(made, ACCEPTING, NOW),
            pattern=None,
            production=False,
            zone_name=None,
            persons=BUILT_IN,
            reversals=(),
            replaced=None,
        )
        return change_state(made, around).phase


@cache
def _counted(facts: Facts) -> tuple[ChangeRequest, Count]:
    """The change, and how its approvals count."""
    made = facts.change(None)
    digest = made.status.plan_digest
    return made, change_approvals(made, CAB, (), release=RELEASE, plan_digest=digest).count(EVERYBODY, NOW)


_PHASES: dict[tuple[Facts, ChangePhase | None], ChangePhase] = {}
"""Several tests ask for the same."""


def everything() -> Iterator[Facts]:
    """Every combination there is."""
    yes_no = (False, True)
    for row in itertools.product(
        yes_no,
        yes_no,
        yes_no,
        ("none", "all", "rejected", "lapsed"),
        ("none", "ahead", "inside", "over"),
        yes_no,
        yes_no,
        ("no", "busy", "failed", "done"),
        yes_no,
        ("normal", "emergency", "owing", "refused"),
    ):
        yield Facts(*row)


ALL: Final = tuple(everything())


@pytest.mark.parametrize("before", [None, *P], ids=str)
def test_a_change_never_takes_an_illegal_transition(before: ChangePhase | None) -> None:
    seen = {facts.after(before) for facts in ALL}
    assert seen <= reachable_phases(before)
    if before in FINAL:
        assert seen == {before}
    if before in (P.IMPLEMENT, P.REVIEW):
        assert seen <= {P.IMPLEMENT, P.REVIEW, P.CLOSED}


def test_every_phase_is_reachable() -> None:
    assert {facts.after(None) for facts in ALL} == set(P)


def test_a_used_change_is_never_rejected_expired_or_canceled() -> None:
    used = {facts.after(P.SCHEDULED) for facts in ALL if facts.used != "no"}
    assert used == {P.IMPLEMENT, P.REVIEW, P.CLOSED}


def test_only_people_close_a_change() -> None:
    closed = {(facts.used, facts.reviewed) for facts in ALL if facts.after(P.SCHEDULED) is P.CLOSED}
    assert closed == {("done", True), ("failed", True)}


def test_open_debts_only_prevent_closing_an_emergency() -> None:
    for facts in ALL:
        if facts.kind != "owing":
            continue
        found, settled = facts.after(P.SCHEDULED), replace(facts, kind="emergency").after(P.SCHEDULED)
        assert found is (P.REVIEW if settled is P.CLOSED else settled)


def test_a_refused_emergency_is_never_authorized() -> None:
    for facts in ALL:
        if facts.kind == "emergency":
            assert facts.after(P.ASSESS) is replace(facts, kind="normal").after(P.ASSESS)
        if facts.kind == "refused" and facts.used == "no":
            assert facts.after(P.ASSESS) not in (P.AUTHORIZE, P.SCHEDULED, P.IMPLEMENT)


def test_a_change_needs_a_human_submitter_before_approval() -> None:
    early = {f.after(P.NEW) for f in ALL if f.robot and not f.submitted and f.used == "no"}
    assert early == {P.NEW, P.ON_HOLD, P.REJECTED, P.EXPIRED, P.CANCELED}


def test_a_hold_only_changes_the_phase_while_it_lasts() -> None:
    free_ones = {facts: facts.after(P.AUTHORIZE) for facts in ALL if not facts.hold}
    for facts in ALL:
        if facts.hold:
            free = free_ones[replace(facts, hold=False)]
            assert facts.after(P.AUTHORIZE) is (P.ON_HOLD if free in (P.NEW, P.ASSESS, *BEFORE_WORK[2:4]) else free)


def test_a_hold_keeps_the_information_in_the_status() -> None:
    held = Facts(approvals="all", hold=True).change(P.SCHEDULED)
    status = change_status(
        held,
        GOVERNED,
        release(),
        (),
        (),
        EVERYBODY,
        NOW,
        pattern=None,
        delegations=(),
        freezes=(),
        calendars=(),
        ratified=None,
        train=None,
        reversals=(),
        replaced=None,
    ).status
    assert status.waits_for == "on hold (wait); afterwards Scheduled: approved by alice@example, bob@example"
    assert status.approvals_summary == "2/2 cab"


def test_an_impossible_status_is_reported() -> None:
    odd = Facts(approvals="all").change(P.REVIEW)
    status = change_status(
        odd,
        GOVERNED,
        release(),
        (),
        (),
        EVERYBODY,
        NOW,
        pattern=None,
        delegations=(),
        freezes=(),
        calendars=(),
        ratified=None,
        train=None,
        reversals=(),
        replaced=None,
    ).status
    assert status.phase is P.REVIEW
    assert next(c.reason for c in status.conditions if c.type == reasons.APPROVED) == reasons.INVALID_TRANSITION


@pytest.mark.parametrize(
    ("by", "counts"),
    [
        ("carla@example", True),
        ("alice@example", True),
        ("jo@example", False),
        ("rita@example", False),
        ("ann@example", False),
        ("sre@example", False),
        (ROBOT, False),
        (None, False),
    ],
)
def test_requesters_and_implementers_cannot_review(by: str | None, counts: bool) -> None:
    done = change(used_by=(use(UID, finished=True),), review=[reviewed(by)], implementer="sre@example")
    status = change_status(
        done,
        GOVERNED,
        release(),
        (),
        (),
        EVERYBODY,
        NOW,
        pattern=None,
        delegations=(),
        freezes=(),
        calendars=(),
        ratified=None,
        train=None,
        reversals=(),
        replaced=None,
    ).status
    assert (status.phase is P.CLOSED) is counts
    if not counts:
        assert status.waits_for is not None
        assert "not counted: " in status.waits_for


def test_the_submitter_cannot_approve() -> None:
    entry = Submission(role="requester", by="Alice@example", generation=1)
    status = change_status(
        change(submissions=[entry]),
        GOVERNED,
        release(),
        (),
        (),
        EVERYBODY,
        NOW,
        pattern=None,
        delegations=(),
        freezes=(),
        calendars=(),
        ratified=None,
        train=None,
        reversals=(),
        replaced=None,
    ).status
    assert status.approvals_summary == "1/2 cab"
    assert "alice@example (cab) is who submitted it" in (status.waits_for or "")


def test_an_unauthorized_change_only_has_a_review() -> None:
    found = change(type="Emergency", releaseRef=None, unauthorized={"application": "payments"}, approvals=())
    found = found.model_copy(update={"status": found.status.model_copy(update={"phase": None, "plan_digest": None})})
    status = change_status(
        found,
        GOVERNED,
        None,
        (),
        (),
        EVERYBODY,
        NOW,
        pattern=None,
        delegations=(),
        freezes=(),
        calendars=(),
        ratified=None,
        train=None,
        reversals=(),
        replaced=None,
    ).status
    assert (status.phase, status.in_use) == (P.REVIEW, True)
    judged = found.model_copy(update={"status": status.model_copy(update={"review": (reviewed(outcome="Failed"),)})})
    assert (
        change_status(
            judged,
            GOVERNED,
            None,
            (),
            (),
            EVERYBODY,
            NOW,
            pattern=None,
            delegations=(),
            freezes=(),
            calendars=(),
            ratified=None,
            train=None,
            reversals=(),
            replaced=None,
        ).status.phase
        is P.CLOSED
    )
