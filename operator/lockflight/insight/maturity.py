"""Calculates delivery metrics per release train, and whether they justify a faster release cadence."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar, TrainStatus
from lockflight.api.routes import RouteKind
from lockflight.policy.calendar.trains import past_trains
from lockflight.policy.delivery import (
    Deployment,
    Rollback,
    deployments,
    median_duration,
    per_deployment,
    rollbacks,
    started_at,
)

WITHOUT_TRAIN: Final = "outside trains"
"""The row for deployments that do not belong to a train, such as emergencies."""


@dataclass(frozen=True, slots=True)
class Thresholds:
    """Conditions for recommending a faster cadence, over all trains in the report."""

    trains: int = 3
    """Minimum number of trains with deployments."""
    change_failure_rate: float = 0.15
    """Maximum. The default is what the DORA reports (Accelerate State of DevOps) call high performance."""
    emergency_share: float = 0.10
    """Maximum."""
    automated_share: float = 0.80
    """Minimum."""


@dataclass(frozen=True, slots=True)
class TrainMetrics:
    """The metrics of one train, or of all trains together."""

    train: str
    deployments: int = 0
    """Deployments to production that were started."""
    failed: int = 0
    """Deployments that failed or were rolled back, also by a later promotion."""
    emergencies: int = 0
    """Deployments and rollbacks under an emergency change."""
    hotfixes: int = 0
    """Deployments of a release of type Hotfix."""
    passages: int = 0
    """How often a release of the train passed any environment."""
    automated: int = 0
    """Passages with at least one automated check, not only manual sign-offs."""
    leads: tuple[timedelta, ...] = ()
    """For each deployment, the time from the commit or the creation of the release until it ran in production."""
    rollbacks: int = 0
    """Rollbacks in production that were started."""

    @property
    def change_failure_rate(self) -> float | None:
        """Between 0 and 1; None without deployments."""
        return self.failed / self.deployments if self.deployments else None

    @property
    def emergency_share(self) -> float | None:
        """Between 0 and 1; None without deployments."""
        return per_deployment(self.emergencies, self.deployments)

    @property
    def automated_share(self) -> float | None:
        """Between 0 and 1; None without passages."""
        return self.automated / self.passages if self.passages else None

    @property
    def lead_time(self) -> timedelta | None:
        """The median; None if nothing reached production."""
        return median_duration(self.leads)


@dataclass(frozen=True, slots=True)
class Maturity:
    """The metrics of each train and in total, and the reasons against a faster cadence."""

    trains: tuple[TrainMetrics, ...]
    total: TrainMetrics
    against: tuple[str, ...]

    @property
    def ready(self) -> bool:
        """Whether a faster cadence is recommended."""
        return not self.against


def counted_since(calendar: ReleaseCalendar, trains: Sequence[TrainStatus], now: datetime) -> datetime | None:
    """When the calendar was created, if ``trains`` are all that it has had. Raises InvalidTime.

    Something may go live before the first train: an emergency, or a release whose train was moved afterward.
    """
    return calendar.metadata.creation_timestamp if len(trains) == len(past_trains(calendar, now)) else None


def maturity(  # noqa: PLR0913
    trains: Sequence[TrainStatus],
    promotions: Iterable[Promotion],
    releases: Mapping[str, Release],
    changes: Mapping[str, ChangeRequest],
    production: Iterable[str],
    thresholds: Thresholds,
    *,
    since: datetime | None,
) -> Maturity:
    """Calculate the metrics of ``trains``. ``production`` names the production environments.

    A deployment belongs to the train that it took, if any, and a rollback to that of the deployment before it while
    that train is in production. Passages belong to the train that deployed the release to production. What began
    before the first train counts only from ``since`` on.
    """
    all_promotions, production = tuple(promotions), tuple(production)
    rows = {t.name: TrainMetrics(t.name) for t in trains} | {WITHOUT_TRAIN: TrainMetrics(WITHOUT_TRAIN)}
    train_by_release: dict[str, str] = {}
    first = min((*(train.production for train in trains), *filter(None, [since])), default=None)
    placed = [
        (each, _train_of(each, releases.get(each.promotion.spec.release_ref.name), _open_at(trains, each.started_at)))
        for each in deployments(all_promotions, releases, changes, production)
    ]
    for deployment, train in placed:
        if first is not None and first <= deployment.started_at:
            rows[train] = _add_deployment(rows[train], deployment)
            train_by_release.setdefault(deployment.promotion.spec.release_ref.name, train)
    for rollback in rollbacks(all_promotions, changes, production):
        if first is not None and first <= rollback.started_at:
            so_far = rows[_train_of_rollback(rollback, placed, _open_at(trains, rollback.started_at))]
            rows[so_far.train] = replace(
                so_far, rollbacks=so_far.rollbacks + 1, emergencies=so_far.emergencies + rollback.emergency
            )
    for promotion in all_promotions:
        train_name = train_by_release.get(promotion.spec.release_ref.name)
        deployed = (
            promotion.spec.action is Action.DEPLOY
            and not promotion.status.adoption
            and started_at(promotion) is not None
        )
        if train_name is not None and deployed and promotion.status.phase is Phase.SUCCEEDED:
            rows[train_name] = _add_passage(rows[train_name], promotion)
    metrics = tuple(rows.values())
    total = _total(metrics)
    return Maturity(metrics, total, tuple(_reasons_against(metrics, total, thresholds)))


def _open_at(trains: Sequence[TrainStatus], instant: datetime) -> list[TrainStatus]:
    """The trains that could enter production then. Their periods can overlap."""
    return [train for train in trains if train.production <= instant < train.production_until]


def _train_of(deployment: Deployment, release: Release | None, open_trains: Sequence[TrainStatus]) -> str:
    """The one in which it replaced a candidate, or that it names, or else the first whose cut-off it has met."""
    route = deployment.promotion.status.route
    takes_train = route is None or route.kind is RouteKind.TRAIN or route.needs_train
    if deployment.emergency or not takes_train or not open_trains:
        return WITHOUT_TRAIN
    if route and route.replaces and any(train.name == route.replaces.train for train in open_trains):
        return route.replaces.train
    created, named = (release.metadata.creation_timestamp, release.spec.train) if release else (None, None)
    met = [train.name for train in open_trains if created is None or created < train.cut_off]
    return named if named is not None and named in met else next(iter(met), open_trains[-1].name)


def _train_of_rollback(
    rollback: Rollback, placed: Sequence[tuple[Deployment, str]], open_trains: Sequence[TrainStatus]
) -> str:
    target = rollback.environment, rollback.promotion.status.application
    earlier = (
        train
        for each, train in reversed(placed)
        if each.started_at <= rollback.started_at and (each.environment, each.promotion.status.application) == target
    )
    train = next(earlier, WITHOUT_TRAIN)
    return train if any(each.name == train for each in open_trains) else WITHOUT_TRAIN


def _add_deployment(row: TrainMetrics, deployment: Deployment) -> TrainMetrics:
    return replace(
        row,
        deployments=row.deployments + 1,
        failed=row.failed + deployment.failed,
        emergencies=row.emergencies + deployment.emergency,
        hotfixes=row.hotfixes + deployment.hotfix,
        leads=(*row.leads, deployment.lead_time) if deployment.lead_time is not None else row.leads,
    )


def _add_passage(row: TrainMetrics, promotion: Promotion) -> TrainMetrics:
    checked = any(check.state == "Passed" for check in promotion.status.verification)
    return replace(row, passages=row.passages + 1, automated=row.automated + checked)


def _total(rows: Sequence[TrainMetrics]) -> TrainMetrics:
    return TrainMetrics(
        train="all",
        deployments=sum(row.deployments for row in rows),
        failed=sum(row.failed for row in rows),
        emergencies=sum(row.emergencies for row in rows),
        hotfixes=sum(row.hotfixes for row in rows),
        passages=sum(row.passages for row in rows),
        automated=sum(row.automated for row in rows),
        leads=tuple(lead for row in rows for lead in row.leads),
        rollbacks=sum(row.rollbacks for row in rows),
    )


def _reasons_against(rows: Sequence[TrainMetrics], total: TrainMetrics, limits: Thresholds) -> Iterator[str]:
    used_trains = sum(1 for row in rows if row.deployments and row.train != WITHOUT_TRAIN)
    if used_trains < limits.trains:
        yield f"trains with deployments: {used_trains} (minimum {limits.trains})"
    rate, emergencies, automated = total.change_failure_rate, total.emergency_share, total.automated_share
    if rate is not None and rate > limits.change_failure_rate:
        yield f"change failure rate {rate:.0%} (maximum {limits.change_failure_rate:.0%})"
    if emergencies is not None and emergencies > limits.emergency_share:
        yield f"share of emergency changes {emergencies:.0%} (maximum {limits.emergency_share:.0%})"
    if automated is None or automated < limits.automated_share:
        share = "unknown" if automated is None else f"{automated:.0%}"
        yield f"share of automated checks {share} (minimum {limits.automated_share:.0%})"
