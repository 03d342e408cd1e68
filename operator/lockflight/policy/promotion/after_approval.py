"""Asks the gates which of them stay closed once an emergency is approved."""

from collections.abc import Iterator
from datetime import datetime

from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.obstacles import BlockingFreeze, ClosedGate
from lockflight.policy.calendar.freezes import freeze_key
from lockflight.policy.calendar.recurrence import Span
from lockflight.policy.changes.expected_route import with_expected_route
from lockflight.policy.changes.override import (
    blocking_freeze,
    freezes_for_promotion,
    promotion_target,
)
from lockflight.policy.gates import GATES, evaluate_as_approved
from lockflight.policy.snapshot import PartialInput
from lockflight.policy.terms.verdicts import Verdict


def closed_after_approval(s: PartialInput, now: datetime) -> tuple[ClosedGate, ...]:
    """The gates that stay closed for the promotion once its emergency has the approvals of the environment."""
    s = with_expected_route(s, now)
    return tuple(
        ClosedGate(
            environment=s.request.environment,
            gate=row.gate,
            reason=row.verdict.reason,
            message=row.verdict.with_command[:1024],
        ).with_fields(freezes=tuple(_blocking_freezes(s, row.verdict, now)))
        for row in evaluate_as_approved(s, now)
        if not row.verdict.open and row.verdict.reason not in GATES[row.gate].no_obstacles
    )


def _blocking_freezes(s: PartialInput, verdict: Verdict, now: datetime) -> Iterator[BlockingFreeze]:
    target = promotion_target(s)
    if target is None or not verdict.freezes:
        return
    status = freezes_for_promotion(s, target, now)
    occurrences: list[tuple[FreezeWindow, Span | None]] = [
        *((each.freeze, each.span) for each in (*status.active, *status.upcoming)),
        *((each.freeze, None) for each in status.invalid),
    ]
    for key in verdict.freezes:
        freeze, span = next(each for each in occurrences if freeze_key(each[0]) == key)
        yield blocking_freeze(s, freeze, span, now)
