"""Notifiers from the first request to the last event, also while a receiver or the operator is down."""

import asyncio
import json
from dataclasses import replace
from datetime import timedelta
from typing import Any, cast

import pytest

from lockflight.api import reasons
from lockflight.api.common import API_VERSION
from lockflight.policy.notifications.addresses import MailOAuth
from lockflight.ports.audit import ChainStore
from lockflight.ports.errors import BusyError, PartlyDeliveredError, RefusedError, UnreachableError
from lockflight.workflow.notifications.delivery import Delivery
from tests.workflow.bank import Bank
from tests.workflow.world import INTEGRATION, PRODUCTION, ROOT, SMOKE, UAT, FakeWorld

URL = "https://hooks.example/token-1"
TWO_OF_CAB = {"normal": {"approvals": [{"role": "cab", "count": 2}]}}
ALL_NEWS = ["Deployed", "Failed", "Decided", "Freeze", "Unauthorized", "Meeting"]


class Post:
    """The part of the operator that sends notifications, in one life of it."""

    def __init__(self, world: FakeWorld) -> None:
        self.world = world
        self.delivery = self._started()

    def _started(self) -> Delivery:
        deps = self.world.process.deps
        return Delivery(deps, cast("ChainStore", deps.audit))

    async def later(self, **much: float) -> None:
        """Move the clock forward, and send everything that is due."""
        await self.world.advance(**much)
        await self.delivery.round()
        await self.world.settle()

    async def restart(self) -> None:
        """Continue with another process."""
        await self.world.restart()
        self.delivery = self._started()


async def notifier(
    world: FakeWorld, name: str = "channel", namespace: str = "payments", url: str = URL, **spec: Any
) -> Post:
    """A notifier that has begun."""
    world.cluster.configs["Secret", namespace, name, "url"] = url.encode()
    body = {"to": {"webhook": {"secretRef": {"name": name}}}, **spec}
    world.cluster.put(
        {
            "apiVersion": API_VERSION,
            "kind": "Notifier",
            "metadata": {"name": name, "namespace": namespace},
            "spec": body,
        }
    )
    post = Post(world)
    await post.later(seconds=1)
    return post


async def changes(world: FakeWorld, count: int) -> list[str]:
    """Changes that wait for the board."""
    names = []
    for number in range(count):
        release = await world.release(f"1.{number}.0")
        names.append(await world.change(f"chg-{number}", release))
    await world.settle()
    return names


async def deployed_and_planned(world: FakeWorld) -> None:
    """A release that runs in integration, and whose change for production waits for the board."""
    await world.environment("integration", INTEGRATION)
    await world.environment("production", {**PRODUCTION, "promotesFrom": ["integration"]})
    await changes(world, 1)
    await world.promote("payments-1.0.0", "integration")
    await world.settle()


def ready(world: FakeWorld, name: str = "channel") -> tuple[str, str]:
    """Reason and message of its condition Ready."""
    row = world.cluster.raw("Notifier", "payments", name)["status"]["conditions"][0]
    return row["reason"], row["message"]


async def test_the_board_is_asked_once_for_all_changes_that_wait(fake: FakeWorld) -> None:
    post = await notifier(fake, asks=["cab"])
    await fake.environment("production", PRODUCTION)
    await changes(fake, 3)
    await post.later(seconds=1)
    assert fake.notify.posts == []
    await post.later(seconds=61)
    await post.later(hours=5)
    assert fake.notify.titles == [["Approve chg-0: chg-0", "Approve chg-1: chg-1", "Approve chg-2: chg-2"]]
    assert fake.notify.posts[0][0] == URL


async def test_settled_requests_are_not_sent(fake: FakeWorld) -> None:
    post = await notifier(fake, asks=["cab"])
    await fake.environment("production", PRODUCTION)
    await changes(fake, 2)
    await post.later(seconds=1)
    await fake.approve("chg-0")
    await post.later(seconds=61)
    assert fake.notify.titles == [["Approve chg-1: chg-1"]]


async def test_a_plan_that_changed_needs_the_board_again(fake: FakeWorld) -> None:
    post = await notifier(fake, asks=["cab"])
    await fake.environment("production", PRODUCTION)
    await changes(fake, 1)
    await post.later(seconds=1)
    await post.later(seconds=61)
    await fake.edit("Environment", "production", values={"replicas": 3})
    await post.later(seconds=31)
    await post.later(seconds=61)
    assert fake.notify.titles == [["Approve chg-0: chg-0"]] * 2


async def test_a_sign_off_is_asked_for_and_news_follow(fake: FakeWorld) -> None:
    post = await notifier(fake, asks=["business"], news=ALL_NEWS)
    await fake.environment("uat", {**UAT, "exit": {**SMOKE, "signOffs": [{"role": "business"}]}})
    promotion = await fake.promote(await fake.release("1.0.0"), "uat")
    await fake.settle()
    await post.later(seconds=1)
    await post.later(seconds=61)
    assert fake.notify.titles[-1] == ["Sign off payments 1.0.0 in uat"]
    await fake.sign_off(promotion, "carol")
    await post.later(seconds=61)
    assert fake.notify.titles[-1] == [
        f"carol signed off {promotion} as business",
        "payments-1.0.0 is deployed in uat",
    ]


async def test_only_the_chosen_tiers_are_reported(fake: FakeWorld) -> None:
    post = await notifier(fake, news=["Deployed"], tiers=["Production"])
    await fake.environment("integration", INTEGRATION)
    await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    await post.later(minutes=5)
    assert fake.notify.posts == []


async def test_a_notifier_for_all_stacks_reports_about_each(fake: FakeWorld) -> None:
    post = await notifier(fake, namespace=ROOT, news=["Deployed"])
    await fake.environment("integration", INTEGRATION)
    await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    await post.later(minutes=1)
    assert fake.notify.titles == [["payments-1.0.0 is deployed in integration"]]


async def test_a_restart_loses_nothing_and_repeats_nothing(fake: FakeWorld) -> None:
    post = await notifier(fake, asks=["cab"], news=["Deployed"])
    await deployed_and_planned(fake)
    await post.later(seconds=1)
    await post.later(seconds=61)
    # Deployed while nobody sends.
    await fake.promote(await fake.release("1.1.0"), "integration")
    await fake.settle()
    await post.restart()
    await post.later(seconds=61)
    await post.restart()
    await post.later(hours=1)
    await post.later(minutes=2)
    assert fake.notify.titles == [
        ["payments-1.0.0 is deployed in integration"],
        ["Approve chg-0: chg-0"],
        ["payments-1.1.0 is deployed in integration"],
    ]


@pytest.mark.parametrize(
    ("problem", "pause"),
    [
        (UnreachableError("hooks.example did not answer: TimeoutError"), 1),
        (BusyError("hooks.example returned status 429", timedelta(minutes=7)), 7),
        (RefusedError("hooks.example returned status 404"), 1),
    ],
    ids=["silent", "busy", "refuses"],
)
async def test_undelivered_messages_are_sent_later(fake: FakeWorld, problem: UnreachableError, pause: int) -> None:
    post = await notifier(fake, news=["Deployed"])
    await fake.environment("integration", INTEGRATION)
    await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    fake.notify.problem = problem
    await post.later(seconds=61)
    reason, message = ready(fake)
    assert reason == reasons.DELIVERY_FAILING
    assert str(problem) in message
    assert "token-1" not in str(fake.cluster.raw("Notifier", "payments", "channel"))

    fake.notify.problem = None
    await post.later(seconds=pause * 60 - 1)
    assert fake.notify.attempts == 1
    await post.later(seconds=1)
    assert fake.notify.titles == [["payments-1.0.0 is deployed in integration"]]
    assert ready(fake)[0] == reasons.CHANNEL_READY


async def test_news_are_dropped_after_a_day_but_requests_are_not(fake: FakeWorld) -> None:
    post = await notifier(fake, asks=["cab"], news=["Deployed"])
    await deployed_and_planned(fake)
    fake.notify.problem = UnreachableError("hooks.example did not answer: TimeoutError")
    await post.later(minutes=2)
    await post.later(hours=25)
    assert fake.events.reasons.count(reasons.NEWS_DROPPED) == 1
    fake.notify.problem = None
    await post.later(hours=1)
    await post.later(hours=1)
    assert fake.notify.titles == [["Approve chg-0: chg-0"]]
    assert fake.events.reasons.count(reasons.NEWS_DROPPED) == 1
    assert fake.metrics.current["notification_lag_seconds"] == [(0.0, {"stack": "payments", "notifier": "channel"})]


async def test_a_status_that_cannot_be_written_repeats_nothing(fake: FakeWorld) -> None:
    post = await notifier(fake, news=["Deployed"])
    await fake.environment("integration", INTEGRATION)
    await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    fake.cluster.refused["patch", "Notifier"] = UnreachableError("the API server does not answer")
    await post.later(seconds=61)
    await post.later(seconds=61)
    fake.cluster.refused.clear()
    await post.later(seconds=61)
    assert len(fake.notify.posts) == 1
    await post.restart()
    await post.later(seconds=61)
    assert len(fake.notify.posts) == 1


def last_item(world: FakeWorld) -> Any:
    return json.loads(world.notify.posts[-1][1].body)["items"][-1]


async def test_a_request_to_sign_off_says_where_to_try_it_and_what_is_new(fake: FakeWorld) -> None:
    post = await notifier(fake, asks=["business"])
    rules = {"url": "https://{application}.uat.example", "exit": {"signOffs": [{"role": "business"}]}}
    await fake.environment("uat", {**UAT, **rules})
    await fake.promote(await fake.release("1.0.0", scope=[{"id": "PAY-1", "title": "Refund limits"}]), "uat")
    await fake.settle()
    await post.later(seconds=1)
    await post.later(seconds=61)
    details = last_item(fake)["details"]
    assert details[1:4] == ["Try it: https://payments.uat.example", "Needs 1 sign-off as business", "What is new:"]
    assert "PAY-1" in details[-1]


async def test_a_failure_names_the_test(fake: FakeWorld) -> None:
    post = await notifier(fake, news=["Failed"])
    fake.helm.fail_test("payments-app", "pod payments-app-test failed")
    await fake.environment("integration", {**INTEGRATION, "exit": SMOKE})
    await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    await post.later(seconds=61)
    (detail,) = last_item(fake)["details"]
    assert detail.startswith("Test smoke failed: ")
    assert "pod payments-app-test failed" in detail


async def test_a_failure_of_helm_names_the_component_but_no_value(fake: FakeWorld) -> None:
    post = await notifier(fake, news=["Failed"])
    fake.helm.fail("payments-app", 'Invalid value: "db.internal"')
    await fake.environment("integration", INTEGRATION)
    await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    await post.later(seconds=61)
    assert last_item(fake)["details"] == ["Helm could not apply component app"]


async def test_an_approval_is_requested_before_each_meeting_and_before_the_end_of_the_schedule() -> None:
    bank = Bank()
    await bank.settle()
    await bank.approve_rules()
    release = await bank.build("payments", "1.0.0")
    await bank.pass_system_test(release)
    await bank.until("2026-12-21")
    post = await notifier(bank, asks=["cab"])
    await bank.ask("chg-1", release, schedule={"start": "2027-01-07T09:00:00Z", "end": "2027-01-07T15:00:00Z"})
    deadlines = []
    for day in ("2026-12-21", "2026-12-27", "2026-12-28", "2026-12-30", "2027-01-04", "2027-01-06"):
        await bank.until(day, 18)
        before = len(bank.notify.posts)
        await post.later(seconds=1)
        await post.later(seconds=61)
        deadlines += [(day, last_item(bank)["details"][1])] if len(bank.notify.posts) > before else []
    needs = "Needs 2 approvals as cab by"
    assert deadlines == [
        ("2026-12-21", f"{needs} 2027-01-05 13:00Z (CAB meeting tuesday at 2026-12-29 13:00Z)"),
        ("2026-12-28", f"{needs} 2027-01-05 13:00Z (CAB meeting tuesday at 2026-12-29 13:00Z)"),
        ("2027-01-04", f"{needs} 2027-01-05 13:00Z (CAB meeting tuesday)"),
        ("2027-01-06", f"{needs} 2027-01-07 09:00Z"),
    ]


def mail_channel(world: FakeWorld) -> dict[str, Any]:
    """A mail server, and who gets mails."""
    secret = {"url": b"smtp://mail.example:587", "from": b"lockflight@bank.example"}
    for key, value in secret.items():
        world.cluster.configs["Secret", "payments", "mail", key] = value
    return {"email": {"secretRef": {"name": "mail"}, "to": ["cab@bank.example"]}}


async def test_a_mail_brings_the_schedule_of_the_change(fake: FakeWorld) -> None:
    post = await notifier(fake, to=mail_channel(fake), asks=["cab"])
    await fake.environment("production", PRODUCTION)
    day = fake.clock.now() + timedelta(days=2)
    schedule = {"start": f"{day:%Y-%m-%dT20:00:00Z}", "end": f"{day:%Y-%m-%dT22:00:00Z}"}
    await fake.change("chg-1", await fake.release("1.0.0"), schedule=schedule)
    await fake.settle()
    await post.later(seconds=1)
    await post.later(seconds=61)
    (mail,) = fake.notify.mails
    (file,) = mail.iter_attachments()
    assert f"DTSTART:{day:%Y%m%d}T200000Z" in file.get_content()
    assert "ORGANIZER:mailto:lockflight@bank.example" in file.get_content()


async def mail_to_the_board(world: FakeWorld, channel: dict[str, Any]) -> Post:
    post = await notifier(world, to=channel, asks=["cab"])
    await world.environment("production", PRODUCTION)
    await changes(world, 1)
    await post.later(seconds=1)
    await post.later(seconds=61)
    return post


def oauth_channel(world: FakeWorld, hosts: tuple[str, ...], **keys: str) -> dict[str, Any]:
    deps = world.process.deps
    object.__setattr__(deps, "options", replace(deps.options, notification_hosts=hosts))
    secret = {"tokenUrl": "https://login.example/tenant/token", "clientId": "app", "clientSecret": "s3cret", **keys}
    for key, value in secret.items():
        world.cluster.configs["Secret", "payments", "mail", key] = value.encode()
    return mail_channel(world)


async def test_mail_with_oauth_logs_in_as_the_sender(fake: FakeWorld) -> None:
    await mail_to_the_board(fake, oauth_channel(fake, ("mail.example", "login.example")))
    ((username, client),) = fake.notify.logins
    assert isinstance(client, MailOAuth)
    assert (username, client.client_secret) == ("lockflight@bank.example", "s3cret")
    assert client.scope == "https://outlook.office365.com/.default"


@pytest.mark.parametrize(
    ("hosts", "keys", "said"),
    [
        ((), {}, "login.example is not an allowed host"),
        (("mail.example",), {}, "login.example is not an allowed host"),
        (("*.example",), {"tokenUrl": "http://login.example/"}, "key tokenUrl must contain an address that starts"),
        (("*.example",), {"clientSecret": ""}, "add clientSecret"),
    ],
)
async def test_a_token_is_only_requested_from_a_host_that_the_platform_team_named(
    fake: FakeWorld, hosts: tuple[str, ...], keys: dict[str, str], said: str
) -> None:
    await mail_to_the_board(fake, oauth_channel(fake, hosts, **keys))
    assert fake.notify.logins == []
    assert said in ready(fake)[1]


async def test_refused_recipients_are_reported_and_the_others_get_the_mail_once(fake: FakeWorld) -> None:
    channel = mail_channel(fake)
    channel["email"]["to"].append("bord@bank.example")
    fake.notify.problem = PartlyDeliveredError("refused some recipients", {"bord@bank.example": 550})
    post = await mail_to_the_board(fake, channel)
    await post.later(hours=2)
    assert fake.notify.attempts == 1
    said = "mail.example refused the last mail for bord@bank.example (550): check to.email.to"
    assert ready(fake) == (reasons.RECIPIENTS_REFUSED, said)
    await fake.edit("Notifier", "channel", to=mail_channel(fake))
    await fake.settle()
    assert ready(fake)[0] == reasons.CHANNEL_READY


async def test_one_mail_a_day(fake: FakeWorld) -> None:
    post = await notifier(
        fake, to=mail_channel(fake), asks=["cab"], digest={"at": "08:30", "timeZone": "Europe/Berlin"}
    )
    await fake.environment("production", PRODUCTION)
    await changes(fake, 2)
    await post.later(hours=3)
    assert fake.notify.mails == []
    await post.later(hours=20)
    await post.later(hours=1)
    (mail,) = fake.notify.mails
    assert mail["Subject"] == "[payments] 2 decisions are needed"
    assert "lockflight -n payments approve chg-1 --role cab" in mail.get_content()
    for change in ("chg-0", "chg-1"):
        await fake.approve(change)
    await post.later(days=1)
    assert len(fake.notify.mails) == 1


@pytest.mark.parametrize(
    ("url", "reason", "said"),
    [
        ("https://169.254.169.254/latest", reasons.ADDRESS_REFUSED, "169.254.169.254, to which nothing may be sent"),
        ("https://10.96.0.1/token-1", reasons.ADDRESS_REFUSED, "in a private network"),
        ("smtp://mail.example", reasons.ADDRESS_REFUSED, "starts with https://"),
        (None, reasons.SECRET_MISSING, "Secret channel in payments does not exist"),
    ],
)
async def test_a_channel_that_cannot_be_used_says_why(fake: FakeWorld, url: str | None, reason: str, said: str) -> None:
    await notifier(fake, asks=["cab"], url=url or URL)
    if url is None:
        del fake.cluster.configs["Secret", "payments", "channel", "url"]
        await fake.edit("Notifier", "channel", asks=["qa"])
        await fake.settle()
    found, message = ready(fake)
    assert found == reason
    assert said in message


async def test_an_error_in_one_stack_does_not_silence_others(fake: FakeWorld, monkeypatch: pytest.MonkeyPatch) -> None:
    post = await notifier(fake, asks=["cab"], news=["Deployed"])
    await deployed_and_planned(fake)

    def broken(*_: object) -> None:
        raise ValueError

    monkeypatch.setattr("lockflight.workflow.notifications.requests.change_requests", broken)
    await post.later(seconds=61)
    assert fake.notify.titles == [["payments-1.0.0 is deployed in integration"]]
    assert fake.metrics.of("reconcile_errors_total", kind="Notifier") != []


async def test_a_slow_receiver_delays_nobody_else(fake: FakeWorld, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("lockflight.workflow.notifications.delivery._PATIENCE", timedelta(seconds=0.05))
    slow = "https://slow.example/token-2"
    await notifier(fake, "slow", url=slow, news=["Deployed"])
    post = await notifier(fake, news=["Deployed"])
    answers = fake.notify.slow[slow] = asyncio.Event()
    await fake.environment("integration", INTEGRATION)
    async with asyncio.timeout(60):
        for version in ("1.0.0", "1.1.0"):
            await fake.promote(await fake.release(version), "integration")
            await fake.settle()
            await post.later(seconds=61)
    assert [url for url, _ in fake.notify.posts] == [URL, URL]

    answers.set()
    await post.later(seconds=1)
    await post.later(seconds=61)
    assert fake.notify.titles[2:] == [
        [f"payments-{version} is deployed in integration"] for version in ("1.0.0", "1.1.0")
    ]


async def test_promotions_do_not_wait_for_a_receiver(fake: FakeWorld) -> None:
    """The work queue never sends: it only checks whether the channel is set up."""
    await notifier(fake, news=["Deployed"])
    fake.notify.problem = UnreachableError("hooks.example did not answer: TimeoutError")
    await fake.environment("integration", INTEGRATION)
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"
    assert fake.notify.attempts == 0


async def test_news_about_a_freeze_name_the_releases_that_it_holds_back(fake: FakeWorld) -> None:
    post = await notifier(fake, news=["Freeze"])
    await fake.environment("production", PRODUCTION)
    release = await fake.release("1.0.0")
    await fake.promote(release, "production")
    await fake.freeze("year-end")
    await fake.settle()
    await post.later(minutes=2)
    (item,) = json.loads(fake.notify.posts[0][1].body)["items"]
    assert item["title"].startswith("Freeze year-end was declared")
    assert item["details"][-1] == "Holds back 1 release: payments-1.0.0 in payments/production"


async def test_a_review_is_requested_once_and_then_every_week(fake: FakeWorld) -> None:
    post = await notifier(fake, asks=["cab"])
    await fake.environment("production", PRODUCTION)
    release = await fake.release("1.0.0")
    await fake.change("chg-1", release)
    await fake.promote(release, "production")
    await fake.settle()
    await fake.approve("chg-1")
    await fake.settle()
    for _ in range(20):
        await post.later(days=1)
        await post.later(minutes=2)
    assert fake.notify.titles == [["Review chg-1: chg-1"]] * 3


async def test_a_person_gets_direct_messages_about_what_only_this_person_can_do(fake: FakeWorld) -> None:
    fake.cluster.configs["Secret", "payments", "slack", "token"] = b"xoxb-1"
    fake.notify.answer = b'{"ok": true, "ts": "1700000000.000100"}'
    to = {"slack": {"secretRef": {"name": "slack"}, "channel": "U024BE7LH"}}
    post = await notifier(fake, to=to, asks=["cab"], news=["Decided"], person="alice")
    await fake.environment("production", {**PRODUCTION, "changeControl": TWO_OF_CAB})
    await changes(fake, 2)
    await fake.approve("chg-1")
    await post.later(seconds=1)
    await post.later(seconds=61)
    sent = [json.loads(post.body) for _, post in fake.notify.posts]
    assert {message["channel"] for message in sent} == {"U024BE7LH"}
    asked = " ".join(message["text"] for message in sent)
    assert "Approve chg-0" in asked
    assert "Approve chg-1" not in asked, "alice has approved it already"

    await fake.approve("chg-0", "bob")
    await post.later(minutes=2)
    url, last = fake.notify.posts[-1]
    assert (url, json.loads(last.body)["thread_ts"]) == ("https://slack.com/api/chat.postMessage", "1700000000.000100")


async def test_a_message_that_slack_refused_is_sent_again_and_begins_a_thread(fake: FakeWorld) -> None:
    fake.cluster.configs["Secret", "payments", "slack", "token"] = b"xoxb-1"
    to = {"slack": {"secretRef": {"name": "slack"}, "channel": "C024BE7LH"}}
    post = await notifier(fake, to=to, asks=["cab"])
    await fake.environment("production", PRODUCTION)
    await changes(fake, 1)
    fake.notify.answer = b'{"ok": false, "error": "channel_not_found"}'
    await post.later(seconds=1)
    await post.later(seconds=61)
    assert fake.cluster.raw("Notifier", "payments", "channel")["status"]["failure"]["message"].endswith(
        "channel_not_found"
    )
    fake.notify.answer = b'{"ok": true, "ts": "1.2"}'
    await post.later(hours=2)
    assert fake.cluster.raw("Notifier", "payments", "channel")["status"]["threads"][0]["id"] == "1.2"


async def test_an_answer_that_cannot_be_read_does_not_repeat_a_message_without_a_pause(fake: FakeWorld) -> None:
    fake.cluster.configs["Secret", "payments", "slack", "token"] = b"xoxb-1"
    to = {"slack": {"secretRef": {"name": "slack"}, "channel": "C024BE7LH"}}
    post = await notifier(fake, to=to, asks=["cab"])
    await fake.environment("production", PRODUCTION)
    await changes(fake, 1)
    fake.notify.answer = b"[" * 60_000
    await post.later(seconds=1)
    await post.later(seconds=61)
    for _ in range(5):
        await post.later(seconds=10)
    assert len(fake.notify.posts) == 1
    assert (
        "Slack refused the message"
        in fake.cluster.raw("Notifier", "payments", "channel")["status"]["failure"]["message"]
    )


async def test_an_unexpected_error_does_not_repeat_a_message_without_a_pause(
    fake: FakeWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    post = await notifier(fake, asks=["cab"])
    await fake.environment("production", PRODUCTION)
    await changes(fake, 1)
    monkeypatch.setattr(fake.notify, "problem", ZeroDivisionError())
    await post.later(seconds=1)
    await post.later(seconds=61)
    for _ in range(5):
        await post.later(seconds=10)
    assert fake.notify.attempts == 1
