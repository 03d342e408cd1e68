"""Delivery figures: how often, how fast, and how well releases reach production (DORA).

The report on release cadence and the metrics use the same functions, so that they agree. Their input comes from
``policy.audit.deliveries``: a field that is used here has to be in its outlines.
"""

from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import Enum, auto
from math import ceil
from statistics import median
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release, ReleaseType
from lockflight.policy.history.outcome import State
from lockflight.policy.history.outcomes import Outcomes
from lockflight.policy.terms.progress import clusters_with_release, failed_watch

WINDOWS: Final = {"30d": timedelta(days=30), "90d": timedelta(days=90)}
"""For how long back the figures are computed."""
_SLOW_QUANTILE: Final = 0.9


class End(Enum):
    """What a final phase means for a promotion that was started. All but a success are exceptions in reports."""

    SUCCESS = auto()
    FAILURE = auto()
    STOPPED = auto()
    """A failure, unless nothing had been changed yet."""
    REFUSED = auto()
    """A failure if people rejected what was deployed. A gate that denies a further cluster is none."""
    UNFINISHED = auto()
    """Nothing says that the release is bad."""


ENDS: Final[Mapping[Phase, End]] = {
    Phase.SUCCEEDED: End.SUCCESS,
    Phase.FAILED: End.FAILURE,
    Phase.ROLLED_BACK: End.FAILURE,
    Phase.ABORTED: End.STOPPED,
    Phase.REJECTED: End.REFUSED,
    Phase.EXPIRED: End.UNFINISHED,
    Phase.SUPERSEDED: End.UNFINISHED,
}


@dataclass(frozen=True, slots=True)
class Deployment:
    """A deployment to production that was started."""

    promotion: Promotion
    started_at: datetime
    failed: bool
    """Whether it failed, also in its watch period, was aborted, or was rolled back later."""
    emergency: bool
    """Whether it was made under an emergency change."""
    hotfix: bool
    """Whether it deployed a release of type Hotfix."""
    lead_time: timedelta | None
    """From the commit, or else the creation of the release, until it was deployed. None if it failed."""

    @property
    def environment(self) -> str:
        """The name of the environment."""
        return self.promotion.spec.environment_ref.name


def started_at(promotion: Promotion) -> datetime | None:
    """When it began to deploy; None if it has not."""
    return promotion.status.execution.started_at if promotion.status.execution else None


def deployments(
    promotions: Iterable[Promotion],
    releases: Mapping[str, Release],
    changes: Mapping[str, ChangeRequest],
    environments: Iterable[str],
) -> list[Deployment]:
    """The deployments of one stack to these environments, the earliest first."""
    started = _started(promotions, environments)
    outcomes = Outcomes((*(promotion for _, promotion in started), *releases.values()))
    failed = failed_deployments([promotion for _, promotion in started], changes, outcomes)
    return [
        _deployment(promotion, started_at, releases, changes, failed)
        for started_at, promotion in started
        if promotion.spec.action is Action.DEPLOY
    ]


def failed_deployments(
    promotions: Sequence[Promotion], changes: Mapping[str, ChangeRequest], outcomes: Outcomes
) -> frozenset[str]:
    """The UIDs of the deployments that have failed, or were rolled back later. A change knows of deleted rollbacks."""
    started = _started(promotions, (each.spec.environment_ref.name for each in promotions))
    taken_back = _rolled_back_later(started, changes)

    def was_rolled_back(promotion: Promotion) -> bool:
        outcome = outcomes.of_promotion(promotion)
        return promotion.metadata.uid in taken_back or (outcome is not None and outcome.state is State.ROLLED_BACK)

    deployed = (promotion for _, promotion in started if promotion.spec.action is Action.DEPLOY)
    return frozenset(each.metadata.uid for each in deployed if has_failed(each) or was_rolled_back(each))


@dataclass(frozen=True, slots=True)
class Rollback:
    """A rollback in production that was started. What a failed deployment takes back by itself is none."""

    promotion: Promotion
    started_at: datetime
    emergency: bool
    """Whether it had an emergency change of its own."""

    @property
    def environment(self) -> str:
        """The name of the environment."""
        return self.promotion.spec.environment_ref.name


def rollbacks(
    promotions: Iterable[Promotion], changes: Mapping[str, ChangeRequest], environments: Iterable[str]
) -> list[Rollback]:
    """The rollbacks of one stack in these environments, the earliest first."""
    started = _started(promotions, environments)
    outcomes = Outcomes((*(promotion for _, promotion in started), *changes.values()))
    return [
        Rollback(promotion, began, outcomes.is_emergency(promotion))
        for began, promotion in started
        if promotion.rolls_back
    ]


def per_deployment(count: int, deployments: int) -> float | None:
    """A share between 0 and 1, although rollbacks can outnumber the deployments of a period. None without any."""
    return min(count / deployments, 1) if deployments else None


def _started(promotions: Iterable[Promotion], environments: Iterable[str]) -> list[tuple[datetime, Promotion]]:
    """What was started in these environments, the earliest first. An adoption delivers nothing."""
    goals, delivering = frozenset(environments), (each for each in promotions if not each.status.adoption)
    started_promotions = [
        (began, p) for p in delivering if p.spec.environment_ref.name in goals and (began := started_at(p))
    ]
    return sorted(started_promotions, key=lambda row: row[0])


def _target(promotion: Promotion) -> tuple[str, str]:
    return promotion.spec.environment_ref.name, promotion.status.application or ""


def _rolled_back_later(
    started: Sequence[tuple[datetime, Promotion]], changes: Mapping[str, ChangeRequest]
) -> frozenset[str]:
    """The UIDs of the deployments that were rolled back under their change, or under another before it closed."""
    last_rollbacks = {
        (*_target(promotion), promotion.status.change): began
        for began, promotion in started
        if promotion.rolls_back and promotion.status.change is not None
    }
    under_same_change = (
        promotion.metadata.uid
        for began, promotion in started
        if last_rollbacks.get((*_target(promotion), promotion.status.change or ""), began) > began
    )
    uses = (use for change in changes.values() for use in change.status.used_by)
    return frozenset((*under_same_change, *(use.promotion_uid for use in uses if use.rolled_back_by)))


def _remediation(promotion: Promotion) -> str | None:
    return promotion.status.execution.remediation if promotion.status.execution else None


def _was_backed_out(promotion: Promotion) -> bool:
    """Whether the promotion itself has taken back what it did in the cluster in which it stopped."""
    status = promotion.status
    if _remediation(promotion) not in ("Rollback", "Uninstall") or status.finished_at is None:
        return False
    if status.left:
        return all(each.verified for each in status.left)
    return status.phase is Phase.ROLLED_BACK or all(c.state in ("RolledBack", "Pending") for c in status.components)


def has_failed(promotion: Promotion) -> bool:
    """Whether a promotion that was started has failed, also in its watch period."""
    status = promotion.status
    if failed_watch(promotion) is not None:
        return True
    match ENDS[status.phase] if status.phase is not None and status.phase.final else None:
        case End.FAILURE:
            return True
        case End.STOPPED:
            return _remediation(promotion) != "None" or bool(clusters_with_release(status.waves))
        case End.REFUSED:
            return status.verified_at is not None
        case End.SUCCESS | End.UNFINISHED | None:
            return False


def change_type(promotion: Promotion, change: ChangeRequest | None) -> ChangeType | None:
    """The type of the change under which it started. ``change`` answers for what an older operator started."""
    if promotion.status.authorization is not None:
        return promotion.status.authorization.change_type
    return change.spec.type if change is not None else None


def _deployment(
    promotion: Promotion,
    began: datetime,
    releases: Mapping[str, Release],
    changes: Mapping[str, ChangeRequest],
    failures: Container[str],
) -> Deployment:
    change, release = changes.get(promotion.status.change or ""), releases.get(promotion.spec.release_ref.name)
    failed = promotion.metadata.uid in failures
    source = release.spec.source if release else None
    created_at = release.metadata.creation_timestamp if release else None
    was_created_again = created_at is not None and created_at > began
    created_at = (source.committed_at if source else None) or (None if was_created_again else created_at)
    deployed = promotion.status.deployed_at
    return Deployment(
        promotion=promotion,
        started_at=began,
        failed=failed,
        emergency=change_type(promotion, change) is ChangeType.EMERGENCY,
        hotfix=release is not None and release.spec.type is ReleaseType.HOTFIX,
        lead_time=deployed - created_at if created_at and deployed and not failed else None,
    )


@dataclass(frozen=True, slots=True)
class Recovery:
    """An application that worked again after an incident or a failed deployment."""

    environment: str
    at: datetime
    took: timedelta


def recoveries(
    promotions: Iterable[Promotion], changes: Mapping[str, ChangeRequest], environments: Iterable[str]
) -> list[Recovery]:
    """How long applications were broken, until a deployment or rollback succeeded, or one had backed out.

    The time begins when the incident was opened for which the change was made, or else when a deployment failed.
    For one that backed out, that is its start.
    """
    started = _started(promotions, environments)
    taken_back, outages = _rolled_back_later(started, changes), _Outages()
    for began, promotion in started:
        deploys = promotion.spec.action is Action.DEPLOY
        if deploys and _remediation(promotion) == "None":
            # It failed before it had changed anything.
            continue
        if deploys and _was_backed_out(promotion):
            outages.note_back_out(promotion, began)
        elif deploys and (has_failed(promotion) or promotion.metadata.uid in taken_back):
            outages.note_failure(promotion, began)
        elif promotion.status.phase is Phase.SUCCEEDED and (deploys or promotion.rolls_back):
            outages.note_success(promotion, began, changes.get(promotion.status.change or ""))
    return outages.recoveries


class _Outages:
    """Follows promotions in the order of their starts, and knows since when each target is broken."""

    def __init__(self) -> None:
        self.recoveries: list[Recovery] = []
        self._broken_since: dict[tuple[str, str], datetime] = {}
        self._verified_but_bad: set[tuple[str, str]] = set()
        self._resolved_incidents: set[tuple[str, str, str]] = set()

    def note_back_out(self, promotion: Promotion, began: datetime) -> None:
        """It returns to the last verified release, which only helps if that one is good."""
        status, target = promotion.status, _target(promotion)
        if target not in self._verified_but_bad and status.finished_at is not None:
            last_start = max([began, *(wave.started_at for wave in status.waves if wave.started_at)])
            self._recover(promotion, self._broken_since.pop(target, last_start), status.finished_at)

    def note_failure(self, promotion: Promotion, began: datetime) -> None:
        status, target, watch = promotion.status, _target(promotion), failed_watch(promotion)
        self._broken_since.setdefault(target, (watch.finished_at if watch else None) or status.finished_at or began)
        if status.verified_at is not None or watch is not None:
            self._verified_but_bad.add(target)

    def note_success(self, promotion: Promotion, began: datetime, change: ChangeRequest | None) -> None:
        status, target = promotion.status, _target(promotion)
        self._verified_but_bad.discard(target)
        since = self._broken_since.pop(target, None)
        source = status.authorization or (change.spec if change else None)
        incident = source.incident if source else None
        if incident is not None and (*target, incident.id) not in self._resolved_incidents:
            self._resolved_incidents.add((*target, incident.id))
            since = incident.opened_at
        if since is not None:
            self._recover(promotion, since, status.verified_at or status.finished_at or began)

    def _recover(self, promotion: Promotion, since: datetime, ended: datetime) -> None:
        self.recoveries.append(Recovery(promotion.spec.environment_ref.name, ended, max(ended - since, timedelta())))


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


def delivery_figures(
    all_deployments: Iterable[Deployment],
    recovered: Iterable[Recovery],
    environment: str,
    since: datetime,
    all_rollbacks: Iterable[Rollback],
) -> DeliveryFigures:
    """The figures of an environment for the deployments and rollbacks that began after ``since``."""
    return combined_figures(
        [each for each in all_deployments if each.environment == environment and each.started_at >= since],
        [each for each in recovered if each.environment == environment and each.at >= since],
        [each for each in all_rollbacks if each.environment == environment and each.started_at >= since],
    )


def combined_figures(
    recent: Sequence[Deployment], recovered: Iterable[Recovery], went_back: Sequence[Rollback]
) -> DeliveryFigures:
    """The figures of exactly these deployments, recoveries, and rollbacks, of any environments and stacks."""
    emergency_rollbacks = sum(each.emergency for each in went_back)
    leads = sorted(each.lead_time for each in recent if each.lead_time is not None)
    count = len(recent)
    return DeliveryFigures(
        deployments=count,
        failure_ratio=sum(each.failed for each in recent) / count if count else None,
        lead_time=median_duration(leads),
        slow_lead_time=leads[ceil(len(leads) * _SLOW_QUANTILE) - 1] if leads else None,
        recovery_time=median_duration([each.took for each in recovered]),
        rework_ratio=per_deployment(sum(each.hotfix or each.emergency for each in recent) + emergency_rollbacks, count),
        rollbacks=len(went_back),
        emergencies=sum(each.emergency for each in recent) + emergency_rollbacks,
    )


@dataclass(frozen=True, slots=True)
class RecentFigures:
    """The figures of one environment for one of ``WINDOWS``."""

    environment: str
    window: str
    figures: DeliveryFigures


def recent_figures(
    promotions: Sequence[Promotion],
    releases: Mapping[str, Release],
    changes: Mapping[str, ChangeRequest],
    environments: Sequence[str],
    now: datetime,
) -> list[RecentFigures]:
    """The figures of a stack as metrics, the report on release cadence, and the page Delivery show them."""
    all_deployments = deployments(promotions, releases, changes, environments)
    recovered, went_back = recoveries(promotions, changes, environments), rollbacks(promotions, changes, environments)
    return [
        RecentFigures(name, window, delivery_figures(all_deployments, recovered, name, now - length, went_back))
        for name in environments
        for window, length in WINDOWS.items()
    ]


def median_duration(durations: Sequence[timedelta]) -> timedelta | None:
    """The median; None without durations."""
    return timedelta(seconds=median(each.total_seconds() for each in durations)) if durations else None
