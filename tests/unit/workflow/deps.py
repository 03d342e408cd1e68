"""Dependencies on fakes, with whatever a test replaces."""

from typing import Any

from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.workflow.audit.trail import AuditTrail
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.store import Store
from tests.fakes import (
    FakeAdmission,
    FakeCharts,
    FakeClock,
    FakeCluster,
    FakeHelm,
    FakeLeadership,
    RecordingEvents,
    RecordingMetrics,
)
from tests.fakes.absent import absent_ports


def make_deps(**given: Any) -> Deps:
    """Fakes for everything that is not ``given``. ``cluster`` is both hub and target."""
    cluster = given.pop("cluster", None) or FakeCluster()
    fakes: dict[str, Any] = {
        "clock": FakeClock(),
        "hub": cluster,
        "target": cluster,
        "admission": FakeAdmission(),
        "helm": FakeHelm(),
        "charts": FakeCharts(),
        "events": RecordingEvents(),
        "metrics": RecordingMetrics(),
        "leadership": FakeLeadership(),
        "audit": AuditTrail(cluster, FakeClock(), "lockflight-system", persons=BUILT_IN),
        "store": Store(),
    }
    return Deps(**{**absent_ports(), **fakes, **given})
