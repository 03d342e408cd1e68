"""Reconciles a ChangeRequest: gathers what its status depends on, decides, and writes.

A promotion "uses" a change by adding itself to ``status.usedBy`` before it deploys (``record_use``). That write goes
first, so the reconciliation of the change waits for it.
"""

from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePhase, ChangeRequest, ChangeRequestStatus, Use
from lockflight.api.common import find
from lockflight.api.coverage import Coverage
from lockflight.api.environment_rules import Debt
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.promotion import Action, Promotion
from lockflight.policy.approvals.coverage import with_coverage
from lockflight.policy.approvals.pauses import has_unseen_end_of_hold
from lockflight.policy.changes.bulk import qualified_name
from lockflight.policy.changes.emergency_debts import add_debts
from lockflight.policy.changes.status import observed_approvals
from lockflight.policy.gates.in_advance.change_decision import ChangeDecision, decide_change
from lockflight.policy.promotions.analysis.watch import is_inconclusive
from lockflight.ports.operator import Severity, unwatched_since
from lockflight.workflow.audit import trail
from lockflight.workflow.calendar.train import train_of
from lockflight.workflow.changes.background import with_past
from lockflight.workflow.changes.consequences import with_consequences
from lockflight.workflow.changes.debts import debts_owed_again
from lockflight.workflow.changes.gather import gather_change, with_self_test
from lockflight.workflow.changes.obstacles import set_obstacles
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index, key_of
from lockflight.workflow.runtime.status import write_status
from lockflight.workflow.steps.refresh import outdated_at, steps_key, with_next_steps

AFTER_USE: Final = timedelta(seconds=2)
"""When to look at a change again that a promotion is about to use."""
_WHILE_DEPLOYING: Final = timedelta(seconds=10)
"""How long after its use by a promotion a change is updated. If the promotion has ended by then, once is enough."""


async def reconcile(deps: Deps, change: ChangeRequest) -> datetime | None:
    """Reconcile once; returns when to reconcile again. Raises PortError."""
    if change_is_finished(change):
        # A finished change is not modified any more.
        await trail.seal_finished_change(deps, change)
        return None
    postponed = _postponed_until(deps, change)
    if postponed is not None:
        return postponed
    inputs = await gather_change(deps, change)
    decision = decide_change(inputs, deps.clock.now())
    if decision.needs_self_test:
        inputs = await with_self_test(deps, inputs)
        decision = decide_change(inputs, deps.clock.now())
    decided, recheck = await set_obstacles(deps, change.with_fields(status=decision.status))
    retry_at = min(filter(None, (decision.retry_at, recheck)), default=None)
    return await write_change(deps, change, replace(decision, status=decided.status, retry_at=retry_at))


def _postponed_until(deps: Deps, change: ChangeRequest) -> datetime | None:
    """When to come back if a promotion is about to use the approval, or has just done so."""
    now, meta = deps.clock.now(), change.metadata
    if deps.change_writers.busy(key_of(change)):
        # The promotion's write leads to the next reconciliation.
        return now + AFTER_USE
    promotions = deps.store.by_index(Promotion, Index.PROMOTIONS_UNDER, meta.namespace, meta.name)
    running = {p.metadata.uid for p in promotions if p.status.is_executing}
    last_use_at = max((use.at for use in change.status.used_by if use.promotion_uid in running), default=None)
    return last_use_at + _WHILE_DEPLOYING if last_use_at is not None and now < last_use_at + _WHILE_DEPLOYING else None


async def write_change(deps: Deps, change: ChangeRequest, decision: ChangeDecision) -> datetime | None:
    """Write the status, record it in the audit trail, and return when to reconcile again. Raises PortError."""
    if has_unseen_end_of_hold(change):
        # Only the status before this write tells whether the last edit has ended it.
        await trail.seal_events_of_change(deps, change)
    status = with_consequences(deps, change, await with_past(deps, change, decision.status))
    status = with_next_steps(deps, change, status)
    written = await write_unless_used(deps, change, status)
    if written is None:
        return deps.clock.now() + AFTER_USE
    await trail.seal_change(deps, written)
    _report_progress(deps, change, status)
    # No event reports that a registry or the archive is back, or that a missing Secret was created.
    lacks_history = status.history is not None and status.history.incomplete is not None
    plan_again = (decision.lacks_plan or lacks_history) and not change_is_finished(written)
    now = deps.clock.now()
    # The steps of a change for one release are refreshed with those of the release.
    refresh_at = outdated_at(status.next_steps, now) if steps_key(change) is None else None
    times = (decision.retry_at, refresh_at, now + deps.options.plan_retry if plan_again else None)
    return min(filter(None, times), default=None)


def _report_progress(deps: Deps, change: ChangeRequest, status: ChangeRequestStatus) -> None:
    """Emit an event if the change now waits for something else. A message that is only worded anew causes none."""
    approved = find(status.conditions, reasons.APPROVED)
    if approved is None or _progress(status) == _progress(change.status):
        return
    has_failed = status.has_ended and status.phase is not ChangePhase.CLOSED
    # The condition does not know of a schedule or a rollback plan that is complete, but impossible.
    message = status.waits_for if status.missing_statements and status.waits_for else approved.message
    deps.events.emit(change, Severity.WARNING if has_failed else Severity.NORMAL, approved.reason, message)


def _progress(status: ChangeRequestStatus) -> object:
    approved = find(status.conditions, reasons.APPROVED)
    lacking = [each.field for each in status.missing_statements or ()]
    return approved and (approved.status, approved.reason, lacking, status.missing_approvals or ())


async def write_unless_used(deps: Deps, change: ChangeRequest, status: ChangeRequestStatus) -> ChangeRequest | None:
    """Write the status of a change. None if a promotion is about to use its approval: then that is written first."""
    key = key_of(change)
    if deps.change_writers.busy(key):
        return None
    async with deps.change_writers.exclusive(key, change.metadata.uid):
        return await write_status(deps, change, status, guarded=True)


def change_is_finished(change: ChangeRequest) -> bool:
    """Whether the change is finished. An expired one continues after its spec was edited."""
    status = change.status
    was_edited = status.observed_generation != change.metadata.generation
    return status.has_ended and not (status.phase is ChangePhase.EXPIRED and was_edited)


async def record_use(  # noqa: PLR0913
    deps: Deps,
    change: ChangeRequest,
    promotion: Promotion,
    plan_digest: str,
    freezes: tuple[FreezeWindow, ...] = (),
    owes: tuple[Debt, ...] = (),
    covers: Coverage | None = None,
    approvals: tuple[int, ...] | None = None,
) -> ChangeRequest:
    """Record that ``promotion`` uses the approval, before it deploys. It is safe to call this again.

    Also records the ``freezes`` that it overrides, the debts that an emergency ``owes`` from now on, the releases
    that it ``covers`` at this moment, and the indexes of the ``approvals`` that count.

    Raises ConflictError if the change was modified since it was read, so that a withdrawn approval is never used.
    """
    uid, environment = promotion.metadata.uid, promotion.spec.environment_ref.name
    train = train_of(deps, change) if promotion.spec.action is Action.DEPLOY else None
    is_uninstall = promotion.spec.action is Action.REMOVE and not change.spec.removes
    use = Use(
        environment=qualified_name(promotion.metadata.namespace, environment) if change.spec.releases else environment,
        promotion_uid=uid,
        plan_digest=plan_digest,
        at=deps.clock.now(),
        rollback=promotion.spec.action is Action.ROLLBACK or is_uninstall or None,
        approvals=approvals,
        earlier_reviews=len(change.status.review) or None,
        train_end=train.end
        if train is not None and train.keeps_approvals and train.start <= deps.clock.now()
        else None,
    ).with_fields(freezes=tuple(f"{f.metadata.namespace}/{f.metadata.name}" for f in freezes))
    other_uses = tuple(recorded for recorded in change.status.used_by if recorded.promotion_uid != uid)
    if promotion.status.waves:
        # The same use goes on in the next cluster.
        for before in (recorded for recorded in change.status.used_by if recorded.promotion_uid == uid):
            use = use.with_fields(
                freezes=tuple(dict.fromkeys((*before.freezes, *use.freezes))),
                approvals=tuple(sorted({*(before.approvals or ()), *(approvals or ())})),
                # The start in this cluster ends what the promotion shows of the watch period in the one before.
                unwatched=before.unwatched or is_inconclusive(promotion.status.watch) or None,
            )
    status = {
        "used_by": (*other_uses, use),
        "debts": add_debts(change.status.debts, (*owes, *debts_owed_again(deps, change, promotion))),
        # The change itself may not have been reconciled since the last approval.
        "observed": observed_approvals(change, use.at, unwatched_since(deps.leadership, use.at)),
        "covers": with_coverage(change, covers).status.covers,
        # From now on, it must not be deleted. Its phase follows up to ten seconds later.
        "in_use": True,
    }
    return await write_status(deps, change, change.status.with_fields(**status), guarded=True)
