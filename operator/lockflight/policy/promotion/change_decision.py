"""Decides the next status of a change from what was gathered about it."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest, ChangeRequestStatus
from lockflight.api.common import condition, merge
from lockflight.api.delegation import Delegation
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.policy.changes.change import (
    change_status,
    with_gates,
    with_impossible_rollback,
    with_impossible_schedule,
)
from lockflight.policy.changes.emergency import Ratification
from lockflight.policy.changes.risk import ACTIVITY_GATES, mark_activity_begun
from lockflight.policy.promotion.obstacles import check_authorized
from lockflight.policy.snapshot import EffectiveEnvironment, Snapshot
from lockflight.policy.terms.rights import Rights
from lockflight.policy.terms.verdicts import Verdict

ACTIVITY_RECHECK_INTERVAL: Final = timedelta(minutes=1)
"""No event reports that an approver lost the permission, and other tools act on the condition of an activity."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ChangeInputs:
    """Everything that the status of a change depends on, apart from the time."""

    change: ChangeRequest
    """The change, with its current plans, conflicts, freezes, and debts in the status."""
    release: Release | None
    """For a bulk change, one release that has the authors of all."""
    environments: Mapping[str, EffectiveEnvironment]
    promotions: Sequence[Promotion]
    """The promotions that used the change."""
    problems: Sequence[str]
    """Why there is no current plan."""
    rights: Rights
    delegations: Sequence[Delegation] = ()
    overridden_freezes: Sequence[FreezeWindow] = ()
    calendars: Sequence[tuple[EffectiveEnvironment, ReleaseCalendar]] = ()
    irreversible: Sequence[str] = ()
    """What Helm cannot roll back in the environments that require a change."""
    pattern: Verdict | None = None
    """The verdict on a standard change."""
    ratification: Ratification | None = None
    next_debt_check: datetime | None = None
    targets: Sequence[Snapshot] | None = None
    """The input of the gates in each target. None if the change has no condition Authorized."""
    self_tested: bool = False
    """Whether the targets have the result of the self-test of the admission policies."""


@dataclass(frozen=True, slots=True)
class ChangeDecision:
    """The status to write, and when it may change without any event."""

    status: ChangeRequestStatus
    retry_at: datetime | None
    needs_self_test: bool = False
    """Only the self-test keeps an activity from starting: run it, and decide again."""
    lacks_plan: bool = False
    """There is no current plan: try again after a while."""


def decide_change(inputs: ChangeInputs, now: datetime) -> ChangeDecision:
    """Count the approvals, set the phase, and say whether the change may be carried out now."""
    assessment = change_status(
        inputs.change,
        inputs.environments,
        inputs.release,
        inputs.promotions,
        inputs.problems,
        inputs.rights,
        now,
        pattern=inputs.pattern,
        delegations=inputs.delegations,
        freezes=inputs.overridden_freezes,
        calendars=[calendar for _, calendar in inputs.calendars],
        ratified=inputs.ratification,
    )
    change = inputs.change.with_fields(status=assessment.status)
    authorized = ChangeDecision(change.status, None)
    if inputs.targets is not None:
        authorized = decide_authorized(change, inputs.targets, now, self_tested=inputs.self_tested)
    status = with_impossible_rollback(change, authorized.status, inputs.irreversible)
    times = (assessment.retry_at, authorized.retry_at, inputs.next_debt_check)
    return ChangeDecision(
        with_impossible_schedule(change, status, inputs.calendars),
        min(filter(None, times), default=None),
        needs_self_test=authorized.needs_self_test,
        lacks_plan=bool(inputs.problems),
    )


def decide_authorized(
    change: ChangeRequest, targets: Sequence[Snapshot], now: datetime, *, self_tested: bool
) -> ChangeDecision:
    """Set the condition Authorized, for which pipelines wait, of a change whose status is otherwise current."""
    targets, needs_self_test = [replace(s, changes=(change,)) for s in targets], False
    if change.spec.activity is None:
        verdict = check_authorized(change.status, targets, now)
    else:
        verdict = check_activity(change, targets, now)
        needs_self_test = not self_tested and check_authorized(change.status, targets, now, ACTIVITY_GATES).open
    authorized = condition(
        reasons.AUTHORIZED,
        verdict.open,
        verdict.reason,
        verdict.message,
        generation=change.metadata.generation,
        now=now,
    )
    status = change.status.with_fields(conditions=merge(change.status.conditions, [authorized]))
    status = mark_activity_begun(change, with_gates(change, status, verdict), verdict)
    return ChangeDecision(status, verdict.retry_at, needs_self_test)


def check_activity(change: ChangeRequest, targets: Sequence[Snapshot], now: datetime) -> Verdict:
    """Whether an activity may begin now. That takes a successful self-test of the policies that protect approvals."""
    verdict = check_authorized(change.status, targets, now, ACTIVITY_GATES)
    if verdict.open:
        admission = check_authorized(change.status, targets, now, (reasons.ADMISSION,))
        verdict = verdict if admission.open else admission
    if not verdict.open and verdict.reason == reasons.NOT_AUTHORIZED:
        return verdict
    next_check = now + ACTIVITY_RECHECK_INTERVAL
    return replace(verdict, retry_at=min(next_check, verdict.retry_at or next_check))
