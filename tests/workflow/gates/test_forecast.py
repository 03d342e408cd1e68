"""The forecast of a waiting promotion."""

from datetime import datetime

import pytest

from lockflight.api.release import Release
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.policy.gates import evaluate_all
from lockflight.policy.gates.forecast.path import forecast_path
from tests.workflow.targets.test_access_ladder import EDIT, bound, role
from tests.workflow.targets.test_drift import look, scaled
from tests.workflow.world import PRODUCTION, ROOT, UAT, FakeWorld

SOAKED = {**PRODUCTION, "promotesFrom": ["uat"], "soak": "24h"}


async def as_people_see_it(fake: FakeWorld) -> StackObjects:
    """What ``lockflight plan`` reads."""
    return StackObjects(fake.stack, ROOT, await fake.objects(), fake.clock.now())


def the_release(objects: StackObjects) -> Release:
    """The only one."""
    return next(objects.store.list(Release, objects.stack))


async def climbing(fake: FakeWorld) -> str:
    """1.0.0 has just passed UAT and wants to go to production."""
    await fake.environment("uat", UAT)
    await fake.environment("production", SOAKED)
    release = await fake.release("1.0.0")
    await fake.change("chg", release)
    await fake.promote(release, "uat")
    await fake.settle()
    await fake.sign_off("payments-1.0.0-uat", "bea")
    await fake.settle()
    promotion = await fake.promote(release, "production")
    await fake.settle()
    return promotion


async def forecast(fake: FakeWorld, promotion: str) -> dict[str, object]:
    found: dict[str, object] = (await fake.status("Promotion", promotion))["forecast"]
    return found


async def test_a_promotion_starts_at_the_forecast_time(fake: FakeWorld) -> None:
    promotion = await climbing(fake)
    said = await forecast(fake, promotion)
    assert [row["who"] for row in said["waitingFor"]] == ["clock", "cab"]  # type: ignore[attr-defined]
    start = datetime.fromisoformat(str(said["earliestStart"]))
    await fake.approve("chg")
    await fake.settle()
    left = (start - fake.clock.now()).total_seconds()
    assert 0 < left <= 86400
    await fake.advance(seconds=left - 60)
    assert await fake.phase(promotion) == "Waiting"
    await fake.advance(minutes=1)
    assert await fake.running("production") == {"app": "1.0.0"}


async def test_an_unchanged_forecast_causes_no_write(fake: FakeWorld) -> None:
    promotion = await climbing(fake)
    before = fake.cluster.writes
    for _ in range(5):
        await fake.advance(minutes=3)
    assert fake.cluster.writes == before
    assert await fake.phase(promotion) == "Waiting"


async def test_lockflight_plan_shows_the_same_start(fake: FakeWorld) -> None:
    promotion = await climbing(fake)
    objects = await as_people_see_it(fake)
    way = forecast_path(objects, the_release(objects), "production", fake.clock.now())
    assert [leg.environment for leg in way.stages] == ["uat", "production"]
    assert way.stages[0].passed is not None
    assert way.start == datetime.fromisoformat(str((await forecast(fake, promotion))["earliestStart"]))


async def told_the_same(fake: FakeWorld, release: str, promotion: str) -> dict[str, tuple[str, str]]:
    """The messages of all gates, which are the same for people and for the operator."""
    await fake.settle()
    objects = await as_people_see_it(fake)
    found = objects.store.get(Release, fake.stack, release)
    assert found is not None
    seen = objects.forecast_input(found, "production")
    mine = {
        v.gate: (v.verdict.outcome.value, v.verdict.reason) for v in evaluate_all(seen.gate_input, fake.clock.now())
    }
    status = await fake.status("Promotion", promotion)
    assert mine == {g["name"]: (g["outcome"], g["reason"]) for g in status["gates"]}
    return mine


@pytest.mark.parametrize("step", ["nothing", "approved", "frozen", "held"])
async def test_lockflight_plan_evaluates_gates_as_the_operator_does(fake: FakeWorld, step: str) -> None:
    promotion = await climbing(fake)
    if step == "approved":
        await fake.approve("chg")
    if step == "frozen":
        await fake.freeze()
    if step == "held":
        await fake.edit("Release", "payments-1.0.0", hold={"reason": "triage"})
    await told_the_same(fake, "payments-1.0.0", promotion)


@pytest.mark.parametrize(
    ("version", "spec", "gate", "reason"),
    [
        ("1.1.0", {}, "ChangeControl", "NoMatchingChange"),
        ("0.9.0", {}, "Version", "Downgrade"),
        ("1.1.0", {"requires": [{"application": "ledger", "version": ">=2"}]}, "Requires", "RequirementMissing"),
    ],
)
async def test_lockflight_plan_agrees_when_another_version_runs(
    fake: FakeWorld, version: str, spec: dict[str, object], gate: str, reason: str
) -> None:
    await climbing(fake)
    await fake.approve("chg")
    await fake.advance(hours=24)
    assert await fake.running("production") == {"app": "1.0.0"}
    release = await fake.release(version, **spec)
    promotion = await fake.promote(release, "production")
    assert (await told_the_same(fake, release, promotion))[gate][1] == reason


async def test_lockflight_plan_agrees_about_drift(fake: FakeWorld) -> None:
    await climbing(fake)
    await fake.environment("production", {**SOAKED, "drift": {"mode": "Detect"}})
    await fake.approve("chg")
    await fake.advance(hours=24)
    fake.helm.mutate = scaled()
    for _ in range(5):
        await look(fake)
    release = await fake.release("1.1.0")
    promotion = await fake.promote(release, "production")
    assert (await told_the_same(fake, release, promotion))["Drift"][1] == "DriftDetected"


async def test_lockflight_plan_agrees_about_access(fake: FakeWorld) -> None:
    role(fake, "edit", EDIT)
    bound(fake, "audit", "edit")
    promotion = await climbing(fake)
    assert (await told_the_same(fake, "payments-1.0.0", promotion))["AccessLadder"][1] == "AccessAboveCeiling"
