"""Restarts, automatic promotions, and the number of requests per promotion."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import timedelta

import pytest

from lockflight.api.kinds import BY_NAME
from lockflight.ports.helm import HelmJob, Rendered
from lockflight.workflow.runtime.keys import Key
from tests.waiting import MAX_WAIT
from tests.workflow.world import INTEGRATION, PRODUCTION, SMOKE, FakeWorld

AUTOMATIC = {"tier": "Integration"}


async def test_a_restart_with_nothing_to_do_writes_nothing(fake: FakeWorld) -> None:
    await fake.environment("integration", {**AUTOMATIC, "exit": SMOKE})
    await fake.environment("production", PRODUCTION)
    release = await fake.release("1.0.0")
    await fake.change("chg-1", release)
    await fake.promote(release, "production")
    await fake.freeze()
    await fake.settle()
    assert await fake.phase("payments-1.0.0-production") == "OnHold"
    fake.clock.advance(timedelta(minutes=10))
    before, told = len(fake.faults.calls), len(fake.events.events)
    await fake.restart()
    assert fake.process.worked
    assert fake.faults.calls[before:] == []
    assert fake.events.events[told:] == []


async def test_a_resolved_digest_is_kept_by_a_new_leader(fake: FakeWorld) -> None:
    release = await fake.release("1.0.0")
    old = BY_NAME["Release"].model.model_validate(await fake.raw("Release", release))
    await fake.settle()
    digest = (await fake.status("Release", release))["digest"]
    fake.charts.publish("oci://registry.example/app", "1.0.0", "moved")
    fake.process = fake.start()
    fake.process.store.put(old)
    fake.process.listen()
    await fake.process.settle()
    assert (await fake.status("Release", release))["digest"] == digest


async def test_an_automatic_promotion_is_created_once(fake: FakeWorld) -> None:
    await fake.environment("integration", AUTOMATIC)
    await fake.release("1.0.0")
    await fake.settle()
    assert await fake.phase("payments-1.0.0-integration") == "Succeeded"
    await fake.advance(hours=1)
    await fake.restart()
    assert fake.faults.calls.count("create Promotion") == 1


async def test_an_automatic_promotion_that_was_pruned_does_not_come_back(fake: FakeWorld) -> None:
    await fake.environment("integration", AUTOMATIC)
    await fake.release("1.0.0")
    await fake.settle()
    await fake.delete("Promotion", "payments-1.0.0-integration")
    await fake.restart()
    await fake.advance(hours=1)
    assert fake.faults.calls.count("create Promotion") == 1
    assert fake.helm.calls == [("upgrade", "payments-app")]


async def test_an_automatic_promotion_that_failed_is_not_tried_again(fake: FakeWorld) -> None:
    await fake.environment("integration", AUTOMATIC)
    await fake.release("1.0.0", values={"app": {"unschedulable": True}})
    await fake.settle()
    await fake.advance(hours=1)
    assert await fake.phase("payments-1.0.0-integration") == "RolledBack"
    assert fake.helm.calls == [("upgrade", "payments-app"), ("uninstall", "payments-app")]


async def test_changed_configuration_is_reported_until_the_next_promotion(fake: FakeWorld) -> None:
    async def pending() -> str:
        rows = (await fake.status("Environment", "integration"))["conditions"]
        return str(next(row["status"] for row in rows if row["type"] == "ConfigurationPending"))

    await fake.environment("integration", INTEGRATION)
    release = await fake.release("1.0.0")
    await fake.promote(release, "integration")
    await fake.settle()
    assert await pending() == "False"
    await fake.edit("Environment", "integration", values={"greeting": "other"})
    await fake.settle()
    assert await pending() == "True"
    await fake.advance(minutes=1)
    await fake.promote(release, "integration", name="again")
    await fake.settle()
    assert await fake.phase("again") == "Succeeded"
    assert await pending() == "False"


async def test_events_are_posted_only_for_transitions(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    await fake.freeze()
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    await fake.advance(hours=1)
    await fake.edit("FreezeWindow", "stop", reason="still")
    await fake.settle()
    await fake.edit("FreezeWindow", "stop", lift={"reason": "over"})
    await fake.settle()
    mine = [e.reason for e in fake.events.events if e.name == promotion]
    assert mine == ["FreezeActive", "Deploying", "Succeeded"]


async def test_the_history_in_status_is_limited(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    promotion = await fake.promote(await fake.release("1.0.0"), "production")
    for number in range(20):
        await fake.freeze(f"stop-{number}")
        await fake.settle()
        await fake.edit("FreezeWindow", f"stop-{number}", lift={"reason": "over"})
        await fake.settle()
    status = await fake.status("Promotion", promotion)
    assert (len(status["history"]), status["unlisted"]) == (32, {"history": 8})
    assert [row["phase"] for row in status["history"][-2:]] == ["OnHold", "Waiting"]


async def test_the_number_of_requests_per_promotion(fake: FakeWorld) -> None:
    """The numbers stand in docs/performance.md: who changes one changes the other."""
    assert await _cost(fake, "app") == COST_OF_A_PROMOTION


async def test_the_number_of_requests_per_component(fake: FakeWorld) -> None:
    """The numbers stand in docs/performance.md: who changes one changes the other."""
    assert await _cost(fake, "api", "web") - COST_OF_A_PROMOTION == COST_OF_A_COMPONENT


async def test_an_approved_promotion_to_production_stays_within_its_request_budget(fake: FakeWorld) -> None:
    """Requests are counted from the approval on."""
    await fake.environment("production", PRODUCTION)
    release = await fake.release("1.0.0")
    await fake.change("chg-1", release)
    promotion = await fake.promote(release, "production")
    await fake.settle()
    fake.clock.advance(timedelta(minutes=1))
    await fake.settle()
    async with _counted(fake) as requests:
        await fake.approve("chg-1")
        await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"
    assert requests == COST_AFTER_AN_APPROVAL


async def test_promotions_at_once_cost_no_more_requests_than_one_after_the_other(fake: FakeWorld) -> None:
    promotions = await fake.ready_for_approval(10)
    async with _counted(fake) as requests:
        for number in range(len(promotions)):
            await fake.approve(f"chg-{number}")
        await fake.settle()
    assert {await fake.phase(promotion) for promotion in promotions} == {"Succeeded"}
    # One status says that they are deployed as soon as others are.
    most = COST_AFTER_AN_APPROVAL + Counter({"patch Promotion": 1, "patch ChangeRequest": 1})
    assert {what: count / 10 for what, count in requests.items() if count > 10 * most[what]} == {}


async def test_promotions_that_start_together_share_what_they_have_in_common(fake: FakeWorld) -> None:
    promotions = await fake.ready_for_approval(4)
    for number in range(len(promotions)):
        await fake.approve(f"chg-{number}")
    await fake.watch()
    # What they share afterward depends on whether their Helm actions end together.
    releases = [f"app-{number}-app" for number in range(len(promotions))]
    may_end = [fake.helm.hang(each) for each in releases]
    async with _counted(fake) as requests, asyncio.timeout(MAX_WAIT):
        work = asyncio.gather(*(fake.process.process_key(Key("Promotion", fake.stack, each)) for each in promotions))
        while not all(map(fake.helm.hanging, releases)):  # noqa: ASYNC110 - it yields, nothing is waited for
            await asyncio.sleep(0)
    for each in may_end:
        each.set()
    await work
    assert {await fake.phase(promotion) for promotion in promotions} == {"Succeeded"}
    assert {what: requests[what] for what in COST_OF_A_GROUP} == COST_OF_A_GROUP


async def test_a_change_is_not_updated_while_its_promotion_is_deployed(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    release = await fake.release("1.0.0")
    await fake.change("chg-1", release)
    await fake.promote(release, "production")
    await fake.settle()
    await fake.approve("chg-1")
    fake.faults.calls.clear()
    await fake.until_hanging()
    for _ in range(5):
        fake.clock.advance(timedelta(seconds=1))
        for _ in range(50):
            await asyncio.sleep(0)
    assert fake.faults.calls.count("patch ChangeRequest chg-1") == 1
    fake.may_continue.set()
    await fake.task
    assert fake.faults.calls.count("patch ChangeRequest chg-1") == 2
    assert (await fake.status("ChangeRequest", "chg-1"))["phase"] == "Review"


async def test_a_chart_is_rendered_for_release_change_and_promotion_together(
    fake: FakeWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Twice, to find out whether it renders differently each time."""
    rendered = []
    render = fake.helm.render

    async def counted(job: HelmJob) -> Rendered:
        rendered.append(job.helm_release)
        await asyncio.sleep(0)
        return await render(job)

    monkeypatch.setattr(fake.helm, "render", counted)
    (promotion,) = await fake.ready_for_approval(1)
    await fake.approve("chg-0")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"
    assert rendered == ["app-0-app"] * 2


async def _cost(world: FakeWorld, *components: str) -> Counter[str]:
    await world.environment("integration", {**INTEGRATION, "exit": SMOKE})
    release = await world.release("1.0.0", values={component: {} for component in components})
    await world.settle()
    async with _counted(world) as requests:
        await world.promote(release, "integration")
        await world.settle()
    return requests


@asynccontextmanager
async def _counted(world: FakeWorld) -> AsyncIterator[Counter[str]]:
    """The requests inside the block, known after it."""
    requests: Counter[str] = Counter()
    world.cluster.requests.clear()
    world.admission.forged.clear()
    reads, leases, listed = world.helm.reads, world.leadership.asked, world.admission.listed
    yield requests
    requests.update(f"{verb} {kind}" for verb, kind, _, _ in world.cluster.requests)
    requests["list Secret (Helm's storage)"] = world.helm.reads - reads
    requests["get Lease"] = world.leadership.asked - leases
    if world.admission.forged:
        requests["dry run of a forgery"] = len(world.admission.forged)
        requests["list all policies"] = world.admission.listed - listed


COST_OF_A_PROMOTION = Counter(
    {
        "create AuditRecord": 3,
        # Shown, and again with each of the fresh reads.
        "review SubjectAccessReview": 21,
        # The last is after the test, which only counts if nobody has replaced the release.
        "list Secret (Helm's storage)": 4,
        # Fresh reads before the intent, and after Helm's action, during which somebody may have said no.
        "get Promotion": 2,
        "list Promotion": 2,
        "list Release": 2,
        "list ChangeRequest": 4,
        "get Namespace": 2,
        "list Environment": 4,
        "list FreezeWindow": 4,
        "list ReleaseCalendar": 4,
        # Before the intent, the Helm action and the test.
        "get Lease": 3,
        # What was applied, compared with what was rendered, and its images again after the test.
        "get Deployment": 2,
        "list Pod": 1,
        # Intent, verification begun, end, and no longer in use.
        "patch Promotion": 4,
        # The proof of passing, and what runs.
        "patch Release": 1,
        "patch Environment": 1,
    }
)
COST_AFTER_AN_APPROVAL = Counter(
    {
        # Fresh reads before the intent, and after Helm's action. The store is good enough to expect open gates.
        "get Promotion": 2,
        "list Promotion": 2,
        "list Release": 2,
        "list ChangeRequest": 4,
        "get Namespace": 2,
        "list Environment": 4,
        "list FreezeWindow": 4,
        "list ReleaseCalendar": 4,
        # Access does not stop what has begun, so it is read only before the intent.
        "list ClusterRoleBinding": 1,
        "list RoleBinding": 1,
        "list all policies": 2,
        "dry run of a forgery": 6,
        # The fake keeps no answers, so this includes those for the status of the change.
        "review SubjectAccessReview": 14,
        "list Secret (Helm's storage)": 2,
        "get Lease": 2,
        # Its use, and once for everything that the promotion changes.
        "patch ChangeRequest": 2,
        # Intent, end, and no longer in use.
        "patch Promotion": 3,
        "patch Release": 1,
        "patch Environment": 1,
        # The approval, the deployment, and the end, and two descriptions of the change.
        "create AuditRecord": 5,
        "get Deployment": 1,
        "list Pod": 1,
    }
)
COST_OF_A_GROUP = Counter(
    {
        "list Environment": 2,
        "list FreezeWindow": 2,
        "list ClusterRoleBinding": 1,
        "list all policies": 1,
        # Three for the approver of all four, and one for each deployer.
        "review SubjectAccessReview": 7,
    }
)
COST_OF_A_COMPONENT = Counter(
    {
        "get Lease": 1,
        # People may have taken back what let the bundle start.
        "review SubjectAccessReview": 7,
        "list Secret (Helm's storage)": 1,
        "get Promotion": 1,
        "list Promotion": 1,
        "list Release": 1,
        "list ChangeRequest": 2,
        "get Namespace": 1,
        "list Environment": 2,
        "list FreezeWindow": 2,
        "list ReleaseCalendar": 2,
    }
)
