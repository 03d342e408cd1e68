"""Implements the Metrics port. All metrics of the operator are declared here."""

from collections.abc import Iterable, Mapping

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, generate_latest

_PREFIX = "lockflight_"
_ACTION_SECONDS = (0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 120, 300, 600, 1800)
_QUICK_SECONDS = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10)


class PrometheusMetrics:
    """Names passed to the port have no prefix ``lockflight_``. Unknown names raise KeyError, and wrong labels
    ValueError."""

    def __init__(self) -> None:
        self.registry = CollectorRegistry()
        self._counters: dict[str, Counter] = {}
        self._histograms: dict[str, Histogram] = {}
        self._gauges: dict[str, Gauge] = {}
        labels = ("stack", "environment")
        self._counter("promotion_transitions_total", "Promotions that entered a phase.", *labels, "phase")
        self._histogram(
            "approval_to_applied_seconds",
            "Time from the last required approval until all components were deployed.",
            _ACTION_SECONDS,
        )
        self._histogram(
            "helm_action_duration_seconds",
            "Duration of Helm actions, including the wait for a slot and for readiness.",
            _ACTION_SECONDS,
            "action",
            "result",
        )
        self._histogram("reconcile_duration_seconds", "Duration of a reconciliation.", _QUICK_SECONDS, "kind")
        self._counter(
            "applied_otherwise_total", "Deployments whose objects differ from the rendered manifests.", *labels
        )
        self._counter("comparisons_total", "Comparisons of a target with what was deployed, from UAT on.", *labels)
        self._counter("drift_corrections_total", "Corrections of drift, by result.", *labels, "result")
        self._declare_figures()
        self._gauge("self_test_failures", "Failures of the last self-test.", "half")
        self._gauge("other_mutators", "Policies and webhooks of others that can change objects of Lockflight.")
        self._gauge("leader", "1 if this process is the leader.")
        self._gauge("watch_staleness_seconds", "Time since the watch of a kind was last known to be current.", "kind")
        self._counter("watch_missed_total", "Changes missed by a watch and found by a comparison.", "kind")
        self._counter("reconcile_errors_total", "Reconciliations that ended with an unexpected error.", "kind")
        self._counter("break_glass_ended_total", "Break-glass accesses ended by the operator.", "namespace")
        self._gauge("audit_archive_behind", "Records that are not archived yet.", "stack")
        self._gauge("audit_archive_failing", "1 while the records of a stack cannot be archived.", "stack")
        self._gauge("change_archive_failing", "1 while an ended change cannot be copied to the archive.", "stack")
        self._gauge("retention_failing", "1 while the old releases of a stack cannot be moved to the archive.", "stack")
        self._gauge(
            "audit_findings", "Differences from Helm's storage, and namespaces that could not be read.", "stack"
        )
        self._gauge("audit_checkpoint_failing", "1 while the last checkpoint could not be posted.")
        self._gauge("backup_age_seconds", "Age of the last backup. +Inf: there is none. NaN: none is expected.")
        self._gauge("backup_max_age_seconds", "Age from which on the last backup is overdue.")
        self._gauge("limit_remaining_seconds", "Time until a limit is reached at the present rate, if it is.", "limit")
        self._gauge("rule_remaining_seconds", "Time until a rule runs out, within a year.", "stack", "kind", "rule")
        self._counter("notifications_total", "Attempts to send a notification, by result.", "channel", "result")
        self._counter("news_dropped_total", "Events that could not be reported within a day.", "stack", "notifier")
        self._gauge(
            "notification_lag_seconds", "Age of the oldest message that cannot be delivered.", "stack", "notifier"
        )
        self._gauge("objects", "Objects known to the operator.", "kind")
        self._gauge("queue_depth", "Objects waiting to be reconciled.")

    def _declare_figures(self) -> None:
        """Gauges that are computed from all objects, see workflow/audit/figures.py."""
        labels = ("stack", "environment")
        self._gauge("promotions_waiting", "Promotions that wait for a gate to open.", *labels, "gate")
        self._gauge("decisions_pending", "Decisions that are needed from a role.", "stack", "role")
        self._gauge("decision_oldest_seconds", "Time since the oldest of them is needed.", "stack", "role")
        self._gauge("debts_overdue", "What emergencies still have to make up for, after its deadline.", "stack")
        self._gauge("freeze_window_active", "1 while the freeze is active.", "stack", "freeze")
        self._gauge("changed_outside", "1 while running objects differ from what was deployed.", *labels)
        self._gauge("drifted_fields", "Fields that differ from the last promotion.", *labels, "application")
        target = (*labels, "application", "cluster")
        self._gauge("target_health", "1 for the state of what runs, such as Crashing.", *target, "state")
        self._gauge("target_ready_replicas", "Ready replicas of what runs.", *target)
        self._gauge("target_replicas", "Desired replicas of what runs.", *target)
        self._gauge("target_restarts", "Restarts of the containers in its current pods.", *target)
        self._gauge(
            "cluster_credentials_remaining_seconds", "Time until the credentials of a connection expire.", "cluster"
        )
        self._gauge("cluster_credentials_lifetime_seconds", "Time for which they were issued.", "cluster")
        self._gauge("change_system_connected", "1 while the connector answers and can read its tickets.", "system")
        self._gauge("deployments", "Deployments to production that began in the window.", *labels, "window")
        self._gauge("change_failure_ratio", "Share of them that failed or were rolled back.", *labels, "window")
        self._gauge("rework_ratio", "Share of them that were hotfixes or emergencies.", *labels, "window")
        self._gauge(
            "lead_time_seconds", "From the commit or release to production, by quantile.", *labels, "window", "quantile"
        )
        self._gauge("recovery_time_seconds", "Median time from a failure to the next success.", *labels, "window")

    def count(self, name: str, **labels: str) -> None:
        """Increase a counter by one."""
        counter = self._counters[name]
        (counter.labels(**labels) if labels else counter).inc()

    def observe(self, name: str, seconds: float, **labels: str) -> None:
        """Record a duration."""
        histogram = self._histograms[name]
        (histogram.labels(**labels) if labels else histogram).observe(seconds)

    def gauge(self, name: str, value: float, **labels: str) -> None:
        """Set a gauge."""
        gauge = self._gauges[name]
        (gauge.labels(**labels) if labels else gauge).set(value)

    def gauges(self, name: str, values: Iterable[tuple[float, Mapping[str, str]]]) -> None:
        """Replace all values of a gauge with labels."""
        self._gauges[name].clear()
        for value, labels in values:
            self.gauge(name, value, **labels)

    def exposition(self) -> bytes:
        """All metrics in Prometheus' text format."""
        return generate_latest(self.registry)

    def _counter(self, name: str, text: str, *labels: str) -> None:
        self._counters[name] = Counter(f"{_PREFIX}{name}", text, labels, registry=self.registry)

    def _histogram(self, name: str, text: str, buckets: tuple[float, ...], *labels: str) -> None:
        self._histograms[name] = Histogram(f"{_PREFIX}{name}", text, labels, registry=self.registry, buckets=buckets)

    def _gauge(self, name: str, text: str, *labels: str) -> None:
        self._gauges[name] = Gauge(f"{_PREFIX}{name}", text, labels, registry=self.registry)
