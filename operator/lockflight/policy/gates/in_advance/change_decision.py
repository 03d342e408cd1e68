"""Computes the next status of a ChangeRequest from what the operator has gathered about it.

Besides the phase and the approvals, it sets the condition Authorized, for which pipelines wait that carry out a change
themselves. An "activity" is a change without a release, such as database maintenance. A "reading" is what the connector
last read from the change's ticket in a system such as ServiceNow.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest, ChangeRequestStatus
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.common import condition, merge
from lockflight.api.delegation import Delegation
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.policy.approvals.rights import Rights
from lockflight.policy.approvals.train_window import TrainWindow
from lockflight.policy.changes.activities import mark_activity_begun
from lockflight.policy.changes.emergency_debts import Ratification
from lockflight.policy.changes.rollback_strategies import Reversal
from lockflight.policy.changes.status import (
    change_status,
    with_gates,
    with_impossible_schedule,
    with_overtaken_release,
    with_train,
)
from lockflight.policy.changes.tickets import (
    MAX_READING_AGE,
    required_systems,
    with_change_system,
    with_reading_requested,
)
from lockflight.policy.common.verdicts import Verdict
from lockflight.policy.gates import evaluate_one, gates_where
from lockflight.policy.gates.in_advance.obstacles import check_authorized, why_replaced
from lockflight.policy.gates.ticket import needs_reading, reading_valid_until
from lockflight.policy.promotions.gate_input import Assumption, EffectiveEnvironment, PartialInput, with_objects
from lockflight.policy.releases.routes.route import returns_without_lead_time

ACTIVITY_RECHECK_INTERVAL: Final = timedelta(minutes=1)
"""No event reports that an approver lost the permission, and other tools act on the condition of an activity."""

ACTIVITY_GATES: Final = gates_where(lambda gate: gate.guards_activities)
"""The gates that apply to activities."""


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
    pattern: Verdict | None = None
    """The verdict on a standard change."""
    ratification: Ratification | None = None
    next_debt_check: datetime | None = None
    targets: Sequence[PartialInput] | None = None
    """The input of the gates in each target. None if the change has no condition Authorized."""
    self_tested: bool = False
    """Whether the targets have the result of the self-test of the admission policies."""
    change_systems: Mapping[str, ChangeSystem] = field(default_factory=dict)
    """By name: the systems that its environments require or required."""
    train: TrainWindow | None = None
    reversals: Sequence[Reversal] = ()
    """How it can be taken back in the targets that require a change, as far as Helm's history can be read."""
    is_overtaken: bool = False
    """Whether its release can be neither deployed nor rolled back to in any of its targets."""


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
        train=inputs.train,
        reversals=inputs.reversals,
        replaced=why_replaced(inputs.change, inputs.targets or (), now),
    )
    change = inputs.change.with_fields(status=assessment.status)
    required, is_new = required_systems(inputs.environments.values()), inputs.change.status.phase is None
    change = change.with_fields(status=with_change_system(change, required, inputs.change_systems, is_new=is_new))
    authorized = ChangeDecision(change.status, None)
    if inputs.targets is not None:
        authorized = decide_authorized(change, inputs.targets, now, self_tested=inputs.self_tested)
    status = authorized.status
    exempt = {s.request.environment for s in inputs.targets or () if returns_without_lead_time(s)}
    with_lead_time = [(each, calendar) for each, calendar in inputs.calendars if each.name not in exempt]
    status = with_train(change, with_impossible_schedule(change, status, with_lead_time), inputs.train, now)
    if inputs.is_overtaken:
        status = with_overtaken_release(change, status)
    train_changes_at = status.train.approve_from or status.train.end if status.train else None
    times = (assessment.retry_at, authorized.retry_at, inputs.next_debt_check, train_changes_at)
    return ChangeDecision(
        status,
        min(filter(None, times), default=None),
        needs_self_test=authorized.needs_self_test,
        lacks_plan=bool(inputs.problems),
    )


def decide_authorized(
    change: ChangeRequest, targets: Sequence[PartialInput], now: datetime, *, self_tested: bool
) -> ChangeDecision:
    """Set the condition Authorized, for which pipelines wait, of a change whose status is otherwise current."""
    targets, needs_self_test = [with_objects(s, changes=(change,)) for s in targets], False
    if change.spec.activity is None:
        verdict = check_authorized(change.status, [_with_watched_ticket(s, now) for s in targets], now)
    else:
        verdict = check_activity(change, targets, now)
        change, verdict = _keep_reading_fresh(change, targets, verdict, now)
        needs_self_test = not self_tested and check_authorized(change.status, targets, now, ACTIVITY_GATES).open
    authorized = condition(
        reasons.AUTHORIZED,
        verdict.open,
        verdict.reason,
        verdict.with_command,
        generation=change.metadata.generation,
        now=now,
    )
    status = change.status.with_fields(conditions=merge(change.status.conditions, [authorized]))
    status = mark_activity_begun(change, with_gates(change, status, verdict), verdict)
    return ChangeDecision(status, verdict.retry_at, needs_self_test)


def _with_watched_ticket(s: PartialInput, now: datetime) -> PartialInput:
    """Return the input in which the ticket's last reading counts, however old, unless its system is unavailable.

    Keeping all readings fresh would cost two writes a minute for each approved change. A promotion asks for a fresh
    one.
    """
    if (
        s.objects.change_system is None
        or evaluate_one(reasons.TICKET, s, now).reason == reasons.CHANGE_SYSTEM_UNAVAILABLE
    ):
        return s
    return s.assuming(Assumption.LAST_READING)


def _keep_reading_fresh(
    change: ChangeRequest, targets: Sequence[PartialInput], verdict: Verdict, now: datetime
) -> tuple[ChangeRequest, Verdict]:
    """Ask for the next reading before the last one is too old: others may start an activity at any moment."""
    if not any(s.objects.change_system for s in targets):
        return change, verdict
    other_gates = [gate for gate in ACTIVITY_GATES if gate != reasons.TICKET]
    if not check_authorized(change.status, targets, now, other_gates).open:
        return change, verdict
    margin = MAX_READING_AGE / 2
    if any(needs_reading(s, now, now + margin) for s in targets):
        return change.with_fields(status=with_reading_requested(change, now)), verdict
    renewals = (until - margin for s in targets if (until := reading_valid_until(s, now)) and until - margin > now)
    return change, replace(verdict, retry_at=min(filter(None, (verdict.retry_at, *renewals)), default=None))


def check_activity(change: ChangeRequest, targets: Sequence[PartialInput], now: datetime) -> Verdict:
    """Whether an activity may begin now. That takes a successful self-test of the policies that protect approvals."""
    verdict = check_authorized(change.status, targets, now, ACTIVITY_GATES)
    if verdict.open:
        admission = check_authorized(change.status, targets, now, (reasons.ADMISSION,))
        verdict = verdict if admission.open else admission
    if not verdict.open and verdict.reason == reasons.NOT_AUTHORIZED:
        return verdict
    next_check = now + ACTIVITY_RECHECK_INTERVAL
    return replace(verdict, retry_at=min(next_check, verdict.retry_at or next_check))
