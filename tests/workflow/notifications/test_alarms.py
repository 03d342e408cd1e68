"""Silence means that all is well: channels hear once that a release cannot start, or has stopped serving."""

import json
from datetime import timedelta
from pathlib import Path

import pytest

from lockflight.workflow.notifications.requests import decisions, reviews
from lockflight.workflow.steps import objects as gathering
from tests.fakes import FakeHelm
from tests.kubelets import Pod
from tests.workflow.company import Company, beginning, live
from tests.workflow.fixes import NEW
from tests.workflow.test_health import Running
from tests.workflow.test_notifications import Post, notifier
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

LIVE = "payments-production"
BLOCKED = "The deployment of payments-1.1.0 to production is due and cannot start"
STOPPED = "payments-1.0.0 has stopped serving in production"


def heard(world: FakeWorld) -> list[str]:
    return [title for message in world.notify.titles for title in message]


@beginning
async def scheduled(bank: Company) -> str:
    """1.1.0 is signed off, and the CAB has approved it for the train of February 23, which is tomorrow."""
    release = await bank.tested("1.1.0")
    await bank.until("2027-02-16")
    await bank.accept(release, "business")
    await bank.run("jo", f"{NEW} {release}")
    for person in ("carl", "cora"):
        await bank.run(person, f"approve {release}-production --role cab")
    await bank.until("2027-02-22")
    return release


async def through_the_morning(bank: Company, post: Post) -> None:
    """The last hours before the train of February 23 pass in silence. Then it is due for two hours."""
    for _ in range(2):
        await post.later(hours=1)
    assert heard(bank) == []
    await bank.until("2027-02-23", 9)
    for _ in range(4):
        await post.later(minutes=30)


async def test_a_release_that_cannot_take_its_train_is_reported_once(tmp_path: Path) -> None:
    bank = await live(tmp_path)
    release = await scheduled(bank)
    post = await notifier(bank, news=["Failed"])
    bank.foreign_lock("production", "payments-app")
    await through_the_morning(bank, post)
    assert heard(bank) == [BLOCKED]
    (item,) = json.loads(bank.notify.posts[0][1].body)["items"]
    assert item["details"][0].startswith("Gate Concurrency is closed (HelmLocked). It waits for the platform team to")
    assert (item["type"], item["name"]) == ("release.cannotStart", f"{release}-production")
    await post.restart()
    for _ in range(3):
        await post.later(hours=8)
    assert heard(bank) == [BLOCKED]


@pytest.mark.parametrize(
    ("person", "line", "titles"),
    [
        ("jo", "hold payments-1.1.0 --reason 'secret plan'", [BLOCKED]),
        (
            "jo",
            "abort payments-1.1.0-production",
            ["Change payments-1.1.0-production of payments-1.1.0 is due and cannot start"],
        ),
        ("cora", "withdraw payments-1.1.0-production --role cab --yes", []),
        ("jo", "board", []),
    ],
)
async def test_only_what_nobody_was_asked_for_is_an_alarm(
    tmp_path: Path, person: str, line: str, titles: list[str]
) -> None:
    bank = await live(tmp_path)
    await scheduled(bank)
    await bank.run(person, line)
    await through_the_morning(bank, await notifier(bank, news=["Failed"]))
    assert heard(bank) == titles
    assert all(b"secret plan" not in post.body for _, post in bank.notify.posts), "no gate's message is quoted"


async def test_another_promotion_that_meets_the_same_obstacle_is_not_reported_again(tmp_path: Path) -> None:
    bank = await live(tmp_path)
    release = await scheduled(bank)
    post = await notifier(bank, news=["Failed"])
    bank.foreign_lock("production", "payments-app")
    await through_the_morning(bank, post)
    for line in (f"abort {release}-production", f"promote {release} --env production"):
        await bank.run("jo", line)
        for _ in range(2):
            await post.later(minutes=30)
    assert [title for title in heard(bank) if "cannot start" in title] == [BLOCKED]


async def test_reviewers_are_reminded_of_the_debts_of_an_emergency_that_they_have_reviewed(tmp_path: Path) -> None:
    bank = await live(tmp_path)
    fix = await bank.build("payments", "1.0.1", type="Hotfix", basedOn={"name": "payments-1.0.0"})
    await bank.run("jo", f"emergency deploy {fix} --env production --incident INC-1 --security-impact none --name inc")
    await bank.run("erin", "approve inc --role ecab")
    for person in ("carl", "cora"):
        await bank.run(person, "approve inc --role cab")
    await bank.run("chris", "change review inc --role cab --outcome Successful --summary fine")
    await bank.until("2027-02-12")
    (reminder,) = (each for each in reviews(bank.process.deps, "payments") if each.name == "inc")
    assert "Still open: Order of uat (overdue" in reminder.details[0]


async def test_a_fault_in_the_steps_of_one_change_silences_no_other_request(tmp_path: Path, monkeypatch) -> None:
    bank = await live(tmp_path)
    work_out = gathering.next_steps
    monkeypatch.setattr(
        gathering,
        "next_steps",
        lambda obj, *more, **named: 1 / 0 if obj.metadata.name == "bad" else work_out(obj, *more, **named),
    )
    for name, version in (("bad", "1.1.0"), ("good", "1.2.0")):
        await bank.ask(name, await bank.build("payments", version), "HelmRollback")
    assert (await bank.status("ChangeRequest", "bad"))["nextSteps"][0]["who"] == "platform team"
    assert "good" in [each.name for each in decisions(bank.process.deps, "payments")]


async def test_an_obstacle_that_is_removed_within_minutes_is_no_alarm(tmp_path: Path) -> None:
    bank = await live(tmp_path)
    release = await scheduled(bank)
    await bank.run("jo", f"hold {release} --reason check")
    post = await notifier(bank, news=["Failed"])
    await bank.until("2027-02-23", 9)
    for _ in range(3):
        await post.later(minutes=3)
    await bank.run("jo", f"unhold {release}")
    await post.later(minutes=30)
    assert (await bank.running("production"), heard(bank)) == ({"app": "1.1.0"}, [])


async def test_a_build_that_queues_behind_a_long_test_is_no_alarm(tmp_path: Path) -> None:
    bank = await live(tmp_path)
    bank.unreported.add("regression")
    post = await notifier(bank, news=["Failed"])
    for version in ("1.1.0", "1.2.0"):
        await bank.build("payments", version)
    await bank.promote("payments-1.2.0", "system-test")
    await bank.settle()
    assert await bank.phase("payments-1.2.0-system-test") == "Waiting"
    for _ in range(2):
        await post.later(minutes=15)
    assert heard(bank) == []


async def serving(**spec: object) -> tuple[Running, Post]:
    """1.0.0 runs in integration and in production, and a channel gets the news Failed."""
    world = Running()
    await world.environment("integration", INTEGRATION)
    await world.environment("production", {**PRODUCTION, "promotesFrom": ["integration"]})
    release = await world.release("1.0.0")
    await world.promote(release, "integration")
    await world.change("chg-1", release)
    await world.settle()
    await world.approve("chg-1")
    await world.promote(release, "production")
    await world.settle()
    assert await world.running("production") == {"app": "1.0.0"}
    return world, await notifier(world, news=["Failed"], **spec)


async def watch(world: Running, post: Post, minutes: int) -> None:
    for _ in range(minutes):
        await world.minutes(1)
        await post.delivery.round()


def set_ready(world: Running, *, is_ready: bool, namespace: str = LIVE) -> None:
    world.pods[namespace] = Pod(world.clock.now(), readiness=(is_ready, world.clock.now()))


async def test_one_outage_is_one_message_whatever_forms_it_takes() -> None:
    world, post = await serving()
    world.crash(namespace=LIVE)
    await watch(world, post, 15)
    assert heard(world) == [STOPPED]
    await post.restart()
    await watch(world, post, 25)
    await FakeHelm.uninstall(world.helm, world.target("production"), "payments-app", timedelta(minutes=1))
    await watch(world, post, 4)
    assert [each["state"] for each in await world.health("production")] == ["Gone"]
    assert heard(world) == [STOPPED]


@pytest.mark.parametrize(("pause", "messages"), [(10, 1), (90, 2)])
async def test_an_outage_after_an_hour_of_service_is_another_one(pause: int, messages: int) -> None:
    world, post = await serving()
    for _ in range(2):
        set_ready(world, is_ready=False)
        await watch(world, post, 8)
        set_ready(world, is_ready=True)
        await watch(world, post, 1)
        await post.later(minutes=pause)
    assert heard(world) == [STOPPED] * messages


async def test_neither_a_restart_nor_a_test_environment_is_an_alarm() -> None:
    world, post = await serving()
    set_ready(world, is_ready=False, namespace="payments-integration")
    set_ready(world, is_ready=False)
    await watch(world, post, 4)
    world.crash([60], LIVE)
    await watch(world, post, 8)
    assert [each["state"] for each in await world.health()] == ["Degraded"]
    assert heard(world) == []


async def test_a_daily_message_does_not_repeat_an_alarm() -> None:
    world, post = await serving(digest={"at": "08:30", "timeZone": "UTC"})
    set_ready(world, is_ready=False)
    await watch(world, post, 6)
    for _ in range(2):
        await post.later(days=1)
    assert heard(world) == [STOPPED]
