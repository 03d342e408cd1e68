"""Delivery figures: how often, how fast, and how well releases reach production (DORA).

The report on release cadence and the metrics use the same functions, so that they agree. Their input comes from
``policy.history.deliveries``.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import Enum, auto
from math import ceil
from statistics import median
from typing import Final

from lockflight.api.promotion import Action, Phase
from lockflight.api.release import ReleaseType
from lockflight.policy.history.deliveries import DeliveryHistory
from lockflight.policy.history.deployment import Deployment
from lockflight.policy.history.outcome import State
from lockflight.policy.promotions.progress import clusters_with_release

WINDOWS: Final = {"30d": timedelta(days=30), "90d": timedelta(days=90)}
"""For how long back the figures are computed."""
_SLOW_QUANTILE: Final = 0.9


class FinalResult(Enum):
    """What a final phase means for a promotion that was started. All but a success are exceptions in reports."""

    SUCCESS = auto()
    FAILURE = auto()
    STOPPED = auto()
    """A failure, unless nothing had been changed yet."""
    REFUSED = auto()
    """A failure if people rejected what was deployed. A gate that denies a further cluster is none."""
    UNFINISHED = auto()
    """Nothing says that the release is bad."""


ENDS: Final[Mapping[Phase, FinalResult]] = {
    Phase.SUCCEEDED: FinalResult.SUCCESS,
    Phase.FAILED: FinalResult.FAILURE,
    Phase.ROLLED_BACK: FinalResult.FAILURE,
    Phase.ABORTED: FinalResult.STOPPED,
    Phase.REJECTED: FinalResult.REFUSED,
    Phase.EXPIRED: FinalResult.UNFINISHED,
    Phase.SUPERSEDED: FinalResult.UNFINISHED,
}


@dataclass(frozen=True, slots=True)
class Delivery:
    """A deployment to production that was started."""

    deployment: Deployment
    failed: bool
    """Whether it failed, also in its watch period, was aborted, or was rolled back later."""

    @property
    def started_at(self) -> datetime:
        """When it began to deploy."""
        return self.deployment.started_at

    @property
    def is_hotfix(self) -> bool:
        """Whether it deployed a release of type Hotfix."""
        return self.deployment.origin.type is ReleaseType.HOTFIX

    @property
    def lead_time(self) -> timedelta | None:
        """From the commit, or else the creation of the release, until it was deployed. None if it failed."""
        origin, deployed_at = self.deployment.origin, self.deployment.deployed_at
        was_created_again = origin.created_at is not None and origin.created_at > self.started_at
        began = origin.committed_at or (None if was_created_again else origin.created_at)
        return deployed_at - began if began and deployed_at and not self.failed else None


def deliveries(history: DeliveryHistory, environments: Collection[str]) -> list[Delivery]:
    """The deployments of one stack to these environments, the earliest first."""
    started = _started(history, environments)
    outcomes = (each for target in history.targets if target.environment in environments for each in target.outcomes)
    undone = {each.deployment.uid for each in outcomes if each.deployment and each.state is State.ROLLED_BACK}
    undone |= _rolled_back_under_change(history, started)
    return [Delivery(each, _has_failed(each) or each.uid in undone) for each in started if each.action is Action.DEPLOY]


def rollbacks(history: DeliveryHistory, environments: Collection[str]) -> list[Deployment]:
    """Return the rollbacks in these environments, the earliest first. A back-out does not count as one."""
    return [each for each in _started(history, environments) if each.rolls_back]


def per_deployment(count: int, deployments: int) -> float | None:
    """Return ``count`` per deployment, at most 1, as rollbacks can outnumber deployments. None without deployments."""
    return min(count / deployments, 1) if deployments else None


def _started(history: DeliveryHistory, environments: Collection[str]) -> list[Deployment]:
    """Return what has started in these environments, without adoptions, which deliver nothing."""
    return [each for each in history.started_in(environments) if not each.is_adoption]


def _target(each: Deployment) -> tuple[str, str]:
    return each.environment, each.application


def _rolled_back_under_change(history: DeliveryHistory, started: Sequence[Deployment]) -> frozenset[str]:
    """The UIDs of the deployments that were rolled back under their change, or under another before it closed."""
    last = {(_target(each), each.change): each.started_at for each in started if each.rolls_back and each.change}
    earlier = (
        each for each in started if last.get((_target(each), each.change or ""), each.started_at) > each.started_at
    )
    return history.rolled_back.union(each.uid for each in earlier)


def _was_backed_out(each: Deployment) -> bool:
    """Whether a failed deployment has undone its changes in the cluster in which it stopped."""
    if each.remediation not in ("Rollback", "Uninstall") or each.finished_at is None:
        return False
    return all(part.verified for part in each.left) if each.left else each.is_undone_where_it_stopped


def _has_failed(each: Deployment) -> bool:
    if each.unhealthy_at is not None:
        return True
    match ENDS[each.phase] if each.phase is not None and each.phase.final else None:
        case FinalResult.FAILURE:
            return True
        case FinalResult.STOPPED:
            return each.remediation != "None" or bool(clusters_with_release(each.waves))
        case FinalResult.REFUSED:
            return each.verified_at is not None
        case FinalResult.SUCCESS | FinalResult.UNFINISHED | None:
            return False


@dataclass(frozen=True, slots=True)
class Recovery:
    """An application that worked again after an incident or a failed deployment."""

    at: datetime
    took: timedelta


def recoveries(history: DeliveryHistory, environments: Collection[str]) -> list[Recovery]:
    """How long applications were broken, until a deployment or rollback succeeded, or one had backed out.

    The time begins when the incident was opened for which the change was made, or else when a deployment failed.
    For one that backed out, that is its start.
    """
    started = _started(history, environments)
    taken_back, outages = _rolled_back_under_change(history, started), _Outages()
    for each in started:
        deploys = each.action is Action.DEPLOY
        if deploys and each.remediation == "None":
            # It failed before it had changed anything.
            continue
        if deploys and _was_backed_out(each):
            outages.note_back_out(each)
        elif deploys and (_has_failed(each) or each.uid in taken_back):
            outages.note_failure(each)
        elif each.phase is Phase.SUCCEEDED and (deploys or each.rolls_back):
            outages.note_success(each)
    return outages.recoveries


class _Outages:
    """Follows deployments in the order of their starts, and knows since when each target is broken."""

    def __init__(self) -> None:
        self.recoveries: list[Recovery] = []
        self._broken_since: dict[tuple[str, str], datetime] = {}
        self._verified_but_bad: set[tuple[str, str]] = set()
        self._resolved_incidents: set[tuple[str, str, str]] = set()

    def note_back_out(self, each: Deployment) -> None:
        """Count a back-out as a recovery, unless the release that it returned to is known to be bad."""
        if _target(each) not in self._verified_but_bad and each.finished_at is not None:
            last_start = max([each.started_at, *(wave.started_at for wave in each.waves if wave.started_at)])
            self._recover(each, self._broken_since.pop(_target(each), last_start), each.finished_at)

    def note_failure(self, each: Deployment) -> None:
        self._broken_since.setdefault(_target(each), each.unhealthy_at or each.finished_at or each.started_at)
        if each.verified_at or each.unhealthy_at:
            self._verified_but_bad.add(_target(each))

    def note_success(self, each: Deployment) -> None:
        target, incident = _target(each), each.incident
        self._verified_but_bad.discard(target)
        since = self._broken_since.pop(target, None)
        if incident is not None and (*target, incident.id) not in self._resolved_incidents:
            self._resolved_incidents.add((*target, incident.id))
            since = incident.opened_at
        if since is not None:
            self._recover(each, since, each.verified_at or each.finished_at or each.started_at)

    def _recover(self, each: Deployment, since: datetime, ended: datetime) -> None:
        self.recoveries.append(Recovery(ended, max(ended - since, timedelta())))


@dataclass(frozen=True, slots=True)
class DeliveryFigures:
    """The five figures for one environment and period. None: there was nothing to measure."""

    deployments: int
    failure_ratio: float | None
    lead_time: timedelta | None
    """The median."""
    slow_lead_time: timedelta | None
    """Nine of ten deployments were at least that fast."""
    recovery_time: timedelta | None
    """The median of the recoveries."""
    rework_ratio: float | None
    """Hotfixes and emergencies, also emergency rollbacks, as a share of the deployments."""
    rollbacks: int = 0
    emergencies: int = 0
    """Deployments and rollbacks under an emergency change."""


def combined_figures(
    recent: Sequence[Delivery], recovered: Iterable[Recovery], went_back: Sequence[Deployment]
) -> DeliveryFigures:
    """The figures of exactly these deployments, recoveries, and rollbacks, of any environments and stacks."""
    emergency_rollbacks = sum(each.is_emergency for each in went_back)
    rework = sum(each.is_hotfix or each.deployment.is_emergency for each in recent) + emergency_rollbacks
    leads = sorted(each.lead_time for each in recent if each.lead_time is not None)
    count = len(recent)
    return DeliveryFigures(
        deployments=count,
        failure_ratio=sum(each.failed for each in recent) / count if count else None,
        lead_time=median_duration(leads),
        slow_lead_time=leads[ceil(len(leads) * _SLOW_QUANTILE) - 1] if leads else None,
        recovery_time=median_duration([each.took for each in recovered]),
        rework_ratio=per_deployment(rework, count),
        rollbacks=len(went_back),
        emergencies=sum(each.deployment.is_emergency for each in recent) + emergency_rollbacks,
    )


@dataclass(frozen=True, slots=True)
class RecentFigures:
    """The figures of one environment for one of ``WINDOWS``."""

    environment: str
    window: str
    figures: DeliveryFigures


def recent_figures(history: DeliveryHistory, environments: Sequence[str], now: datetime) -> list[RecentFigures]:
    """The figures of a stack as metrics, the report on release cadence, and the page Delivery show them."""
    rows = []
    for name in environments:
        delivered, recovered, went_back = (
            deliveries(history, [name]),
            recoveries(history, [name]),
            rollbacks(history, [name]),
        )
        for window, length in WINDOWS.items():
            since = now - length
            figures = combined_figures(
                [each for each in delivered if each.started_at >= since],
                [each for each in recovered if each.at >= since],
                [each for each in went_back if each.started_at >= since],
            )
            rows.append(RecentFigures(name, window, figures))
    return rows


def median_duration(durations: Sequence[timedelta]) -> timedelta | None:
    """The median; None without durations."""
    return timedelta(seconds=median(each.total_seconds() for each in durations)) if durations else None
