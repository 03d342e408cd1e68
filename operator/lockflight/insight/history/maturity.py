"""Calculates delivery metrics per release train, and whether they justify a faster release cadence."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.promotion import Action, Phase
from lockflight.api.releasecalendar import ReleaseCalendar, TrainStatus
from lockflight.api.routes import RouteKind
from lockflight.policy.calendar.trains import past_trains
from lockflight.policy.history.deliveries import DeliveryHistory
from lockflight.policy.history.delivery_figures import Delivery, deliveries, median_duration, per_deployment, rollbacks
from lockflight.policy.history.deployment import Deployment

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
    deployment_records: int = 0
    """How often a release of the train passed any environment."""
    automated: int = 0
    """Deployment records with at least one automated check, not only manual sign-offs."""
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
        """Between 0 and 1; None without deployment records."""
        return self.automated / self.deployment_records if self.deployment_records else None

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


def maturity(
    trains: Sequence[TrainStatus],
    history: DeliveryHistory,
    production: Sequence[str],
    thresholds: Thresholds,
    *,
    since: datetime | None,
) -> Maturity:
    """Calculate the metrics of ``trains``. ``production`` names the production environments.

    A deployment belongs to the train that it took, if any, and a rollback to that of the deployment before it while
    that train is in production. Deployment records belong to the train that deployed the release to production. What
    began before the first train counts only from ``since`` on.
    """
    rows = {t.name: TrainMetrics(t.name) for t in trains} | {WITHOUT_TRAIN: TrainMetrics(WITHOUT_TRAIN)}
    train_by_release: dict[str, str] = {}
    first = min((*(train.production for train in trains), *filter(None, [since])), default=None)
    placed = [(each, _train_of(each.deployment, trains)) for each in deliveries(history, production)]
    for delivery, train in placed:
        if first is not None and first <= delivery.started_at:
            rows[train] = _add_delivery(rows[train], delivery)
            train_by_release.setdefault(delivery.deployment.release, train)
    for rollback in rollbacks(history, production):
        if first is not None and first <= rollback.started_at:
            row = rows[_train_of_rollback(rollback, placed, _open_at(trains, rollback.started_at))]
            rows[row.train] = replace(
                row, rollbacks=row.rollbacks + 1, emergencies=row.emergencies + rollback.is_emergency
            )
    for each in history.started_in():
        has_passed = each.action is Action.DEPLOY and each.phase is Phase.SUCCEEDED and not each.is_adoption
        if has_passed and each.release in train_by_release:
            row = rows[train_by_release[each.release]]
            rows[row.train] = replace(
                row, deployment_records=row.deployment_records + 1, automated=row.automated + each.is_checked
            )
    metrics = tuple(rows.values())
    total = _total(metrics)
    return Maturity(metrics, total, tuple(_reasons_against(metrics, total, thresholds)))


def _open_at(trains: Sequence[TrainStatus], instant: datetime) -> list[TrainStatus]:
    """The trains that could enter production then. Their periods can overlap."""
    return [train for train in trains if train.production <= instant < train.production_until]


def _train_of(deployment: Deployment, trains: Sequence[TrainStatus]) -> str:
    """Return a deployment's train: the one that it names or joined as a late fix, else the first cut-off it met."""
    route, open_trains = deployment.route, _open_at(trains, deployment.started_at)
    takes_train = route is None or route.kind is RouteKind.TRAIN or route.needs_train
    if deployment.is_emergency or not takes_train or not open_trains:
        return WITHOUT_TRAIN
    if route and route.replaces and any(train.name == route.replaces.train for train in open_trains):
        return route.replaces.train
    created, named = deployment.origin.created_at, deployment.origin.train
    met = [train.name for train in open_trains if created is None or created < train.cut_off]
    return named if named is not None and named in met else next(iter(met), open_trains[-1].name)


def _train_of_rollback(
    rollback: Deployment, placed: Sequence[tuple[Delivery, str]], open_trains: Sequence[TrainStatus]
) -> str:
    target = rollback.environment, rollback.application
    earlier = ((each.deployment, train) for each, train in reversed(placed) if each.started_at <= rollback.started_at)
    train = next((train for each, train in earlier if (each.environment, each.application) == target), WITHOUT_TRAIN)
    return train if any(each.name == train for each in open_trains) else WITHOUT_TRAIN


def _add_delivery(row: TrainMetrics, delivery: Delivery) -> TrainMetrics:
    return replace(
        row,
        deployments=row.deployments + 1,
        failed=row.failed + delivery.failed,
        emergencies=row.emergencies + delivery.deployment.is_emergency,
        hotfixes=row.hotfixes + delivery.is_hotfix,
        leads=(*row.leads, delivery.lead_time) if delivery.lead_time is not None else row.leads,
    )


def _total(rows: Sequence[TrainMetrics]) -> TrainMetrics:
    return TrainMetrics(
        train="all",
        deployments=sum(row.deployments for row in rows),
        failed=sum(row.failed for row in rows),
        emergencies=sum(row.emergencies for row in rows),
        hotfixes=sum(row.hotfixes for row in rows),
        deployment_records=sum(row.deployment_records for row in rows),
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
