"""Computes Prometheus gauges, such as waiting promotions and overdue debts, from all objects in the store.

Nothing is counted as it happens, so the gauges are also correct after a restart.
"""

import asyncio
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

import structlog

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.cluster import Cluster
from lockflight.api.common import Tier, find
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezePhase, FreezeWindow
from lockflight.api.health import HealthState
from lockflight.api.promotion import OPEN_OUTCOMES, Phase, Promotion
from lockflight.api.release import Release
from lockflight.policy.changes.emergency_debts import overdue_debts
from lockflight.policy.history.delivery_figures import recent_figures
from lockflight.workflow.notifications.requests import decisions, stacks
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index

log = structlog.get_logger()

INTERVAL: Final = timedelta(seconds=30)
_DELIVERY_INTERVAL: Final = timedelta(minutes=5)
_DELIVERY: Final = (
    "deployments",
    "change_failure_ratio",
    "rework_ratio",
    "lead_time_seconds",
    "recovery_time_seconds",
)


Rows = list[tuple[float, Mapping[str, str]]]


@dataclass(slots=True)
class Figures:
    deps: Deps
    _delivery_at: datetime | None = None

    async def round(self) -> None:
        """Compute all gauges. Pauses between stacks, so that nothing else waits for long."""
        deps, now = self.deps, self.deps.clock.now()
        deps.metrics.gauges("promotions_waiting", self._waiting())
        deps.metrics.gauges("freeze_window_active", self._freezes())
        deps.metrics.gauges("changed_outside", self._changed())
        deps.metrics.gauges("drifted_fields", self._drifted())
        deps.metrics.gauges("change_system_connected", self._change_systems())
        self._set_credentials(now)
        self._set_health()
        pending, oldest, overdue = Rows(), Rows(), Rows()
        for stack in sorted(stacks(deps)):
            await asyncio.sleep(0)
            since: dict[str, list[datetime]] = {}
            for item in decisions(deps, stack):
                since.setdefault(item.role, []).append(item.at)
            pending += [(len(times), {"stack": stack, "role": role}) for role, times in since.items()]
            oldest += [
                ((now - min(times)).total_seconds(), {"stack": stack, "role": role}) for role, times in since.items()
            ]
            changes = deps.store.by_index(ChangeRequest, Index.CHANGES_TO_DECIDE, stack, "")
            overdue.append((sum(len(overdue_debts(change, now)) for change in changes), {"stack": stack}))
        deps.metrics.gauges("decisions_pending", pending)
        deps.metrics.gauges("decision_oldest_seconds", oldest)
        deps.metrics.gauges("debts_overdue", overdue)
        if self._delivery_at is None or now - self._delivery_at >= _DELIVERY_INTERVAL:
            await self._delivery(now)
            self._delivery_at = now

    def _waiting(self) -> Rows:
        """Count the waiting promotions by stack, environment, and closed gate."""
        closed = Counter(
            (promotion.metadata.namespace, promotion.spec.environment_ref.name, gate.name)
            for promotion in self.deps.store.list(Promotion)
            if promotion.status.phase in (Phase.WAITING, Phase.ON_HOLD)
            for gate in promotion.status.gates
            if gate.outcome not in OPEN_OUTCOMES
        )
        return [
            (count, {"stack": stack, "environment": environment, "gate": gate})
            for (stack, environment, gate), count in closed.items()
        ]

    def _set_credentials(self, now: datetime) -> None:
        remaining, lifetimes = Rows(), Rows()
        for cluster in self.deps.store.list(Cluster):
            issued, expires = cluster.status.credentials_issued, cluster.status.credentials_expire
            labels = {"cluster": cluster.metadata.name}
            if expires is not None:
                remaining.append(((expires - now).total_seconds(), labels))
                if issued is not None:
                    lifetimes.append(((expires - issued).total_seconds(), labels))
        self.deps.metrics.gauges("cluster_credentials_remaining_seconds", remaining)
        self.deps.metrics.gauges("cluster_credentials_lifetime_seconds", lifetimes)

    def _set_health(self) -> None:
        states, ready, desired, restarts = Rows(), Rows(), Rows(), Rows()
        for environment, place in self._environments():
            for health in filter(None, map(environment.health_of, environment.status.targets)):
                labels = {**place, "application": health.application, "cluster": cluster_of(health.namespace)}
                states.append((1, {**labels, "state": health.state.value}))
                if health.state is not HealthState.UNKNOWN:
                    ready.append((health.ready_replicas, labels))
                    desired.append((health.replicas, labels))
                    restarts.append((health.restarts, labels))
        self.deps.metrics.gauges("target_health", states)
        self.deps.metrics.gauges("target_ready_replicas", ready)
        self.deps.metrics.gauges("target_replicas", desired)
        self.deps.metrics.gauges("target_restarts", restarts)

    def _change_systems(self) -> Rows:
        """Return whether each change system is connected, from its status: a dead connector has no metrics."""
        return [
            (float(connected.status == "True"), {"system": system.metadata.name})
            for system in self.deps.store.list(ChangeSystem, self.deps.options.root_namespace)
            if (connected := find(system.status.conditions, reasons.CONNECTED)) is not None
        ]

    def _freezes(self) -> Rows:
        return [
            (1, {"stack": freeze.metadata.namespace, "freeze": freeze.metadata.name})
            for freeze in self.deps.store.list(FreezeWindow)
            if freeze.status.phase is FreezePhase.ACTIVE
        ]

    def _environments(self) -> Iterator[tuple[Environment, Mapping[str, str]]]:
        for environment in self.deps.store.list(Environment):
            if environment.metadata.namespace != self.deps.options.root_namespace:
                meta = environment.metadata
                yield environment, {"stack": meta.namespace, "environment": meta.name}

    def _changed(self) -> Rows:
        gauge_rows = Rows()
        for environment, labels in self._environments():
            matches = find(environment.status.conditions, reasons.LIVE_OBJECTS_MATCH)
            if matches is not None:
                gauge_rows.append((float(matches.status == "False"), labels))
        return gauge_rows

    def _drifted(self) -> Rows:
        rows = Rows()
        for environment, labels in self._environments():
            in_all_clusters = Counter[str]()
            for row in environment.status.drift:
                in_all_clusters[row.application] += row.count
            rows += ((count, {**labels, "application": name}) for name, count in in_all_clusters.items())
        return rows

    async def _delivery(self, now: datetime) -> None:
        """The figures of the report on release cadence, for the last 30 and 90 days."""
        store, rows = self.deps.store, {name: Rows() for name in _DELIVERY}
        production: dict[str, list[str]] = {}
        for environment, _ in self._environments():
            if environment.spec.tier is Tier.PRODUCTION:
                production.setdefault(environment.metadata.namespace, []).append(environment.metadata.name)
        for stack, names in production.items():
            await asyncio.sleep(0)
            recorded = await self.deps.audit.deliveries(stack)
            history = recorded.history(
                store.list(Promotion, stack), store.list(Release, stack), store.list(ChangeRequest, stack), names
            )
            for row in recent_figures(history, names, now):
                figures, labels = row.figures, {"stack": stack, "environment": row.environment, "window": row.window}
                rows["deployments"].append((figures.deployments, labels))
                _add(rows["change_failure_ratio"], figures.failure_ratio, labels)
                _add(rows["rework_ratio"], figures.rework_ratio, labels)
                _add(rows["lead_time_seconds"], figures.lead_time, {**labels, "quantile": "0.5"})
                _add(rows["lead_time_seconds"], figures.slow_lead_time, {**labels, "quantile": "0.9"})
                _add(rows["recovery_time_seconds"], figures.recovery_time, labels)
        for name, values in rows.items():
            self.deps.metrics.gauges(name, values)


def _add(rows: Rows, value: float | timedelta | None, labels: Mapping[str, str]) -> None:
    """Add a value, if there was anything to measure."""
    if value is not None:
        rows.append((value.total_seconds() if isinstance(value, timedelta) else value, labels))


async def keep_computing(figures: Figures) -> None:
    while True:
        try:
            await figures.round()
        except Exception as error:
            log.error("unexpected error while computing metrics", exc_info=error)
            figures.deps.metrics.count("reconcile_errors_total", kind="Metrics")
        await figures.deps.clock.sleep(INTERVAL)
