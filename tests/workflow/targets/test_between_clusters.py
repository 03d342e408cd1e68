"""What is possible while the clusters of an environment run different releases, and what is forecast."""

from datetime import datetime, timedelta
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.policy.gates.forecast.path import PathStage, forecast_path
from tests.workflow.gates.test_forecast import as_people_see_it
from tests.workflow.promotions.test_waves import APP, approved, failed_in_us, regions, versions, waves
from tests.workflow.releases.test_hotfix import ANY_TIME, CALENDAR, FOLLOWS
from tests.workflow.targets.test_drift import look
from tests.workflow.world import PRODUCTION, FakeWorld


async def paused(world: FakeWorld, **spec: Any) -> str:
    """1.0.0 runs in both clusters, and 1.1.0 only in eu, because of the pause."""
    await regions(world, PRODUCTION, **spec)
    await approved(world)
    await world.advance(hours=2)
    promotion = await approved(world, "1.1.0", strategy="HelmRollback")
    assert versions(world) == {"eu": "1.1.0", "us": "1.0.0"}
    return promotion


async def test_a_hotfix_does_not_wait_for_the_end_of_a_pause(fake: FakeWorld) -> None:
    await fake.create("ReleaseCalendar", "four-weekly", {k: CALENDAR[k] for k in ("timeZone", "hotfix")})
    before = await paused(fake, **FOLLOWS)
    fix = await fake.release("1.1.1", type="Hotfix", basedOn={"name": "payments-1.1.0"})
    await fake.change("fix", fix, "HelmRollback", hotfix={"defect": "PAY-12"}, schedule=ANY_TIME)
    promotion = await fake.promote(fix, "production")
    await fake.settle()
    await fake.approve("fix")
    await fake.advance(seconds=10)
    assert versions(fake) == {"eu": "1.1.1", "us": "1.0.0"}, await fake.succeeded_message(promotion)
    assert await fake.phase(before) == "Rejected"
    assert "promotion payments-1.1.1-production has changed production" in await fake.succeeded_message(before)
    await fake.advance(hours=2)
    assert await fake.phase(promotion) == "Succeeded", await fake.succeeded_message(promotion)
    assert versions(fake) == {"eu": "1.1.1", "us": "1.1.1"}


async def test_another_release_waits_for_the_end_of_a_pause(fake: FakeWorld) -> None:
    await paused(fake)
    following = await approved(fake, "1.2.0", strategy="HelmRollback")
    assert await fake.gate(following, "Concurrency") == reasons.QUEUED_BEHIND_PROMOTION
    assert versions(fake) == {"eu": "1.1.0", "us": "1.0.0"}


async def test_a_rollback_does_not_wait_for_the_end_of_a_pause(fake: FakeWorld) -> None:
    before = await paused(fake)
    back = await fake.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "chg-1.1.0"}
    )
    await fake.advance(seconds=10)
    assert await fake.phase(back) == "Succeeded", await fake.succeeded_message(back)
    assert versions(fake) == {"eu": "1.0.0", "us": "1.0.0"}
    assert await fake.phase(before) == "Rejected"


async def test_another_try_does_not_need_the_clusters_that_are_done(fake: FakeWorld) -> None:
    await failed_in_us(fake)
    fake.clusters.clusters["eu"].problem = "connection refused"
    await fake.advance(seconds=10)
    again = await fake.promote("payments-1.1.0", "production", name="again")
    await fake.advance(seconds=10)
    assert await fake.phase(again) == "Succeeded", await fake.succeeded_message(again)
    assert await waves(fake, again) == {"eu": "Unchanged", "us": "Deployed"}
    assert versions(fake) == {"eu": "1.1.0", "us": "1.1.0"}


async def test_a_rollback_does_not_need_a_cluster_that_never_got_the_release(fake: FakeWorld) -> None:
    await failed_in_us(fake)
    fake.clusters.clusters["us"].problem = "connection refused"
    await fake.advance(seconds=10)
    back = await fake.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "chg-1.1.0"}
    )
    await fake.advance(seconds=10)
    assert await fake.phase(back) == "Succeeded", await fake.succeeded_message(back)
    assert versions(fake) == {"eu": "1.0.0", "us": "1.0.0"}


@pytest.mark.parametrize("change", ["values", "drift"])
async def test_another_try_needs_a_cluster_in_which_something_is_left_to_do(fake: FakeWorld, change: str) -> None:
    await failed_in_us(fake)
    if change == "values":
        await fake.edit("Environment", "production", values={"greeting": "hello"})
    else:
        await fake.helm.uninstall("eu/payments-production", APP, timedelta(minutes=1))
        await look(fake)
    fake.clusters.clusters["eu"].problem = "connection refused"
    await fake.advance(seconds=10)
    again = await fake.promote("payments-1.1.0", "production", name="again")
    await fake.advance(seconds=10)
    assert await fake.phase(again) == "Waiting"
    assert "cluster eu is not ready" in await fake.succeeded_message(again)


async def seen(fake: FakeWorld, release: str = "payments-1.0.0") -> PathStage:
    """What ``lockflight plan`` says about production."""
    objects = await as_people_see_it(fake)
    found = next(r for r in await fake.objects() if (r.kind, r.metadata.name) == ("Release", release))
    return forecast_path(objects, found, "production", fake.clock.now()).stages[-1]  # type: ignore[arg-type]


async def test_lockflight_plan_considers_all_clusters(fake: FakeWorld) -> None:
    await regions(fake)
    release = await fake.release("1.0.0")
    await fake.settle()
    stage = await seen(fake, release)
    assert stage.forecast_input is not None
    assert stage.blocked is None
    assert "eu/payments-production" in stage.forecast_input.not_checked[reasons.BINDING]
    assert "us/payments-production" in stage.forecast_input.not_checked[reasons.BINDING]
    assert stage.start == fake.clock.now()
    assert stage.duration is not None
    assert stage.end == stage.start + 2 * stage.duration.duration + timedelta(hours=2)
    assert [note.text for note in stage.notes if "cluster" in note.text] == ["cluster us follows"]


async def test_a_freeze_that_begins_in_the_pause_is_forecast(fake: FakeWorld) -> None:
    await regions(fake)
    release = await fake.release("1.0.0")
    begins = fake.clock.now() + timedelta(hours=1)
    times = {"start": f"{begins:%Y-%m-%dT%H:%M:%S}", "end": f"{begins + timedelta(days=1):%Y-%m-%dT%H:%M:%S}"}
    await fake.create("FreezeWindow", "year-end", {"reason": "year end", "timeZone": "UTC", **times})
    await fake.settle()
    stage = await seen(fake, release)
    assert stage.start == fake.clock.now()
    assert stage.end is not None
    assert stage.end > begins + timedelta(days=1)


async def test_the_next_cluster_is_forecast_for_the_end_of_the_pause(fake: FakeWorld) -> None:
    promotion = await paused(fake)
    status = await fake.status("Promotion", promotion)
    starts_at = datetime.fromisoformat(status["waves"][1]["startsAt"])
    assert datetime.fromisoformat(status["forecast"]["earliestStart"]) == starts_at
    assert [row["who"] for row in status["forecast"]["waitingFor"]] == ["clock"]
    stage = await seen(fake, "payments-1.1.0")
    assert stage.start == starts_at
    assert stage.duration is not None
    assert stage.end == starts_at + stage.duration.duration


async def test_a_new_change_does_not_need_the_clusters_that_are_done(
    fake: FakeWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def capabilities(namespace: str) -> str:
        """They are no longer cached."""
        fake.helm.reach(namespace)
        return fake.helm.capabilities

    await failed_in_us(fake)
    monkeypatch.setattr(fake.helm, "capabilities_digest", capabilities)
    fake.clusters.clusters["eu"].problem = "connection refused"
    await fake.advance(seconds=10)
    await fake.change("another", "payments-1.1.0", "HelmRollback")
    await fake.settle()
    (plan,) = (await fake.status("ChangeRequest", "another"))["plans"]
    assert "eu does not answer, and already runs the release" in plan["summary"]
    await fake.approve("another")
    again = await fake.promote("payments-1.1.0", "production", name="again", changeRequestRef={"name": "another"})
    await fake.advance(seconds=10)
    assert await fake.phase(again) == "Succeeded", await fake.succeeded_message(again)
    assert versions(fake) == {"eu": "1.1.0", "us": "1.1.0"}


async def test_lockflight_plan_leaves_out_the_clusters_that_are_done(fake: FakeWorld) -> None:
    await failed_in_us(fake)
    stage = await seen(fake, "payments-1.1.0")
    assert stage.forecast_input is not None
    assert "us/payments-production" in stage.forecast_input.not_checked[reasons.BINDING]
    assert "eu/payments-production" not in stage.forecast_input.not_checked[reasons.BINDING]
    assert stage.start is not None
    assert stage.duration is not None
    assert stage.end == stage.start + stage.duration.duration
