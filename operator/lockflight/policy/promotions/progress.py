"""Answers simple questions about how far a promotion has come, from its status alone.

A "wave" is its deployment to one of several clusters, and ``execution.remediation`` is how it reacted to a failure.
"""

from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import Final

from lockflight.api.analysis import AnalysisState, WatchStatus
from lockflight.api.common import FAR_AHEAD
from lockflight.api.promotion import (
    Action,
    GateStatus,
    Outcome,
    Phase,
    Promotion,
    PromotionStatus,
    StepStatus,
    WaveStatus,
)

DONE_WAVE_STATES: Final = ("Deployed", "Unchanged")
DEPLOYED_AND_WAITING: Final = (Phase.AWAITING_VERIFICATION, Phase.AWAITING_SIGN_OFF)


def start_order(promotion: Promotion) -> tuple[datetime, int, str]:
    """Sort key: the order in which promotions started to change their target.

    Only older operators have started two in one second (ADR 0389). There, Helm's revisions decide.
    """
    numbers = (number for component in promotion.status.components for number in component.numbers)
    return execution_start(promotion), max(numbers, default=0), promotion.metadata.name


def execution_start(promotion: Promotion) -> datetime:
    """When it started to change the target; the latest possible time if it has not."""
    execution = promotion.status.execution
    return execution.started_at if execution else FAR_AHEAD


def has_left_changes(promotion: Promotion) -> bool:
    """Whether a promotion has begun to change its target, and has not taken that back."""
    status = promotion.status
    if status.execution is None or status.phase is Phase.ROLLED_BACK or promotion.spec.left_in:
        return False
    if any(wave.state == "Deployed" for wave in status.waves):
        return True
    if status.execution.remediation in ("Rollback", "Uninstall"):
        # A back-out can fail.
        return any(component.state in ("Deployed", "Failed", "Aborted") for component in status.components)
    return status.execution.remediation != "None"


def is_backed_out(promotion: Promotion) -> bool:
    """Whether it is a deployment that has changed its target, and has taken that back."""
    status = promotion.status
    if promotion.spec.action is not Action.DEPLOY or status.execution is None or status.finished_at is None:
        return False
    has_gone_back = status.execution.remediation in ("Rollback", "Uninstall") and not has_left_changes(promotion)
    return has_gone_back or status.phase is Phase.ROLLED_BACK


def clusters_with_release(waves: Iterable[WaveStatus]) -> tuple[str, ...]:
    """The clusters in which the promotion, or one before it, has deployed the release."""
    return tuple(wave.cluster for wave in waves if wave.state in DONE_WAVE_STATES)


def is_in_all_clusters(status: PromotionStatus) -> bool:
    """Whether no cluster is left."""
    return len(clusters_with_release(status.waves)) == len(status.waves)


def failed_watch(promotion: Promotion) -> WatchStatus | None:
    """The watch period of a promotion, if the release was unhealthy in it."""
    watch = promotion.status.watch
    return watch if watch is not None and watch.state is AnalysisState.FAILED else None


def authorized_step(rows: Sequence[StepStatus]) -> StepStatus | None:
    """The step that may be carried out now."""
    return next((row for row in rows if row.state == "Authorized"), None)


def causes(promotion: Promotion) -> list[GateStatus]:
    """The closed gates, without those that only follow from another one, which have no steps."""
    closed = [each for each in promotion.status.gates if each.outcome in (Outcome.WAITING, Outcome.DENIED)]
    return [each for each in closed if each.steps or each.behind_blockers] or closed
