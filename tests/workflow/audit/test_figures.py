"""Gauges that are computed from all objects."""

from typing import Any

from lockflight.workflow.audit.figures import Figures
from tests.workflow.promotions.test_waves import approved, regions
from tests.workflow.targets.test_drift import look, scaled
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

PROD = {"stack": "payments", "environment": "production"}


async def gauges(world: FakeWorld) -> dict[str, list[tuple[float, dict[str, Any]]]]:
    await world.settle()
    await Figures(world.process.deps).round()
    return world.metrics.current


async def test_open_requests_are_counted_by_role_until_they_are_settled(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    release = await fake.release("1.0.0")
    await fake.change("chg-1", release)
    await fake.freeze("year-end")
    promotion = await fake.promote(release, "production")
    await fake.settle()
    await fake.advance(hours=2)
    found = await gauges(fake)
    waiting = {labels["gate"]: (count, labels["stack"]) for count, labels in found["promotions_waiting"]}
    assert waiting == {"ChangeControl": (1, "payments"), "Freeze": (1, "payments")}
    assert found["freeze_window_active"] == [(1, {"stack": "payments", "freeze": "year-end"})]
    assert found["decisions_pending"] == [(1, {"stack": "payments", "role": "cab"})]
    assert found["decision_oldest_seconds"][0][0] >= 7200

    await fake.edit("FreezeWindow", "year-end", lift={"reason": "over"})
    await fake.settle()
    await fake.approve("chg-1")
    found = await gauges(fake)
    assert await fake.phase(promotion) == "Succeeded"
    for name in ("promotions_waiting", "freeze_window_active", "decisions_pending", "decision_oldest_seconds"):
        assert found[name] == []


async def test_delivery_figures_are_those_of_production(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    await fake.environment("integration", {**INTEGRATION, "retired": True})
    release = await fake.release("1.0.0")
    await fake.change("chg-1", release)
    await fake.promote(release, "production")
    await fake.advance(hours=1)
    await fake.approve("chg-1")
    found = await gauges(fake)
    assert found["deployments"] == [(1, {**PROD, "window": window}) for window in ("30d", "90d")]
    assert found["change_failure_ratio"][0][0] == 0
    lead_times = {(labels["window"], labels["quantile"]): value for value, labels in found["lead_time_seconds"]}
    assert 3600 <= lead_times["30d", "0.5"] < 3700
    assert found["recovery_time_seconds"] == []
    await fake.advance(days=31)
    assert [value for value, _ in (await gauges(fake))["deployments"]] == [0, 1]


async def test_the_drift_of_an_application_is_added_up_over_its_clusters(fake: FakeWorld) -> None:
    await regions(fake)
    await approved(fake)
    await fake.advance(hours=2)
    fake.helm.mutate = scaled()
    await look(fake)
    assert (await gauges(fake))["drifted_fields"] == [(2, {**PROD, "application": "payments"})]
