"""Each recipient gets each mail once, whatever the mail server says about the others."""

from collections.abc import AsyncIterator
from email.message import EmailMessage

import pytest

from lockflight.api import reasons
from lockflight.ports.errors import UnreachableError
from tests.mail_server import MailServer, mail_server, real_channel
from tests.workflow.notifications.test_personal_notifiers import DAILY, bind, deploys, unbind
from tests.workflow.test_notifications import Post, changes, mail_channel, mail_to_the_board, notifier, ready
from tests.workflow.world import PRODUCTION, FakeWorld

ALICE, BOB = "alice@bank.example", "bob@bank.example"
LATER = "451 4.3.0 Temporary lookup failure"


@pytest.fixture
async def server() -> AsyncIterator[MailServer]:
    async with mail_server() as running:
        yield running


def subjects(server: MailServer, recipient: str) -> list[str]:
    return [mail["Subject"].removeprefix("[payments] ") for mail in server.inboxes[recipient]]


async def news_that_bob_misses(world: FakeWorld, server: MailServer, **spec: object) -> Post:
    post = await notifier(world, to=real_channel(world, server.url, ALICE, BOB), news=["Deployed"], **spec)
    server.replies[BOB] = LATER
    await deploys(world, "first")
    await post.later(hours=24 if "digest" in spec else 0)
    assert (len(server.inboxes[ALICE]), server.inboxes[BOB]) == (1, [])
    return post


async def test_a_deferred_recipient_gets_the_same_mail_later_also_after_a_restart(
    fake: FakeWorld, server: MailServer
) -> None:
    server.replies[BOB] = LATER
    post = await mail_to_the_board(fake, real_channel(fake, server.url, ALICE, BOB))
    await post.later(seconds=61)
    reason, message = ready(fake)
    assert reason == reasons.DELIVERY_FAILING
    assert message.startswith(f"mail for {BOB} (the mail server returned 451) is deferred since")
    assert [lag // 60 for lag, _ in fake.metrics.current["notification_lag_seconds"]] == [1]
    await post.later(seconds=61)
    assert server.connections == 2, "the pause has doubled"

    await post.restart()
    real_channel(fake, server.url)
    server.replies.clear()
    await post.later(hours=1)
    await post.later(hours=1)
    (first,), (second,) = server.inboxes[ALICE], server.inboxes[BOB]
    assert [second[name] for name in ("Message-ID", "To")] == [first[name] for name in ("Message-ID", "To")]
    assert second.get_content() == first.get_content()
    assert ready(fake)[0] == reasons.CHANNEL_READY


async def test_others_do_not_wait_for_a_deferred_recipient_who_then_misses_nothing(
    fake: FakeWorld, server: MailServer
) -> None:
    post = await news_that_bob_misses(fake, server)
    await deploys(fake, "second")
    await post.later(seconds=61)
    assert subjects(server, ALICE) == ["first is deployed in production", "second is deployed in production"]
    server.replies.clear()
    await post.later(hours=1)
    assert (subjects(server, BOB), len(server.inboxes[ALICE])) == (["2 events"], 2)
    assert len({mail["Message-ID"] for mails in server.inboxes.values() for mail in mails}) == 3


async def test_a_deferred_daily_mail_does_not_wait_for_the_next_day(fake: FakeWorld, server: MailServer) -> None:
    post = await news_that_bob_misses(fake, server, digest=DAILY)
    server.replies.clear()
    await post.later(seconds=61)
    assert subjects(server, BOB) == subjects(server, ALICE) == ["first is deployed in production"]


async def test_a_deferred_request_is_dropped_once_it_is_decided(fake: FakeWorld, server: MailServer) -> None:
    server.replies[BOB] = LATER
    post = await mail_to_the_board(fake, real_channel(fake, server.url, ALICE, BOB))
    await fake.approve("chg-0")
    server.replies.clear()
    await post.later(hours=1)
    assert (server.inboxes[BOB], ready(fake)[0]) == ([], reasons.CHANNEL_READY)


@pytest.mark.parametrize("end", ["refused for good", "removed", "stale"])
async def test_attempts_for_a_deferred_recipient_end(fake: FakeWorld, server: MailServer, end: str) -> None:
    post = await news_that_bob_misses(fake, server)
    if end == "refused for good":
        server.replies[BOB] = "550 5.1.1 Unknown user"
    elif end == "removed":
        await fake.edit("Notifier", "channel", to=real_channel(fake, server.url, ALICE))
    await post.later(hours=25 if end == "stale" else 1)
    attempts = server.connections
    await post.later(hours=2)
    assert (server.connections, len(server.inboxes[ALICE])) == (attempts, 1)
    assert ready(fake)[0] == (reasons.RECIPIENTS_REFUSED if end == "refused for good" else reasons.CHANNEL_READY)
    assert fake.events.reasons.count(reasons.NEWS_DROPPED) == (end == "stale")


async def test_a_deferred_mail_waits_for_the_rights_of_its_person(fake: FakeWorld, server: MailServer) -> None:
    bind(fake, "User", BOB)
    post = await news_that_bob_misses(fake, server, person=BOB)
    unbind(fake, "User", BOB)
    server.replies.clear()
    await post.later(hours=1)
    assert server.inboxes[BOB] == []
    bind(fake, "User", BOB)
    await post.later(hours=1)
    assert len(server.inboxes[BOB]) == 1


async def test_a_mail_that_is_repeated_as_a_whole_keeps_its_id(fake: FakeWorld) -> None:
    """Its answer may have been lost after the server had accepted it."""
    sent = []

    async def no_answer(_: object, mail: EmailMessage, *__: object) -> None:
        sent.append(mail["Message-ID"])
        raise UnreachableError("no answer")

    fake.notify.mail = no_answer
    post = await mail_to_the_board(fake, mail_channel(fake))
    await post.restart()
    await post.later(seconds=1)
    await post.later(hours=1)
    assert sent == sent[:1] * 2


async def test_each_notifier_and_each_day_has_its_own_message_id(fake: FakeWorld, server: MailServer) -> None:
    to = real_channel(fake, server.url, ALICE)
    await notifier(fake, "board", to=to, asks=["cab"], digest=DAILY)
    post = await notifier(fake, "alice", to=to, asks=["cab"], digest=DAILY)
    await fake.environment("production", PRODUCTION)
    await changes(fake, 1)
    await post.later(days=1)
    await post.later(days=1)
    assert len({mail["Message-ID"] for mail in server.inboxes[ALICE]}) == 4
