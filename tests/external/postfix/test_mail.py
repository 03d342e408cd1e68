"""The operator's mails as Postfix takes them."""

import smtplib

import pytest

from lockflight.adapters.network import tls_context
from lockflight.api import reasons
from tests.external.postfix.conftest import Postfix
from tests.mail_server import real_channel
from tests.workflow.test_notifications import mail_to_the_board, ready
from tests.workflow.world import FakeWorld

ALICE, BOB, CAROL = (f"{name}@bank.example" for name in ("alice", "bob", "carol"))


def test_this_postfix_refuses_a_greeting_without_a_full_name(postfix: Postfix) -> None:
    with smtplib.SMTP_SSL("127.0.0.1", postfix.ports["smtps"], "lockflight", context=tls_context()) as client:
        client.ehlo()
        client.mail("lockflight@bank.example")
        assert client.rcpt(ALICE)[0] == 504


@pytest.mark.parametrize("scheme", ["smtp", "smtps"])
async def test_the_board_gets_its_mail(fake: FakeWorld, postfix: Postfix, scheme: str) -> None:
    await mail_to_the_board(fake, real_channel(fake, postfix.url(scheme), ALICE))
    assert ready(fake)[0] == reasons.CHANNEL_READY
    (mail,) = postfix.mails_for(ALICE)
    assert mail["Subject"] == "[payments] Approve chg-0: chg-0"
    assert "lockflight -n payments approve chg-0 --role cab" in mail.get_content()
    assert "with ESMTPS id" in mail["Received"]


async def test_a_recipient_too_many_gets_the_same_mail_later(fake: FakeWorld, postfix: Postfix) -> None:
    post = await mail_to_the_board(fake, real_channel(fake, postfix.url(), ALICE, BOB, CAROL))
    assert f"{CAROL} (the mail server returned 452) is deferred" in ready(fake)[1]
    await post.later(seconds=61)
    await post.later(hours=1)
    ids = [[mail["Message-ID"] for mail in postfix.mails_for(each)] for each in (ALICE, BOB, CAROL)]
    assert ids == [[ids[0][0]]] * 3
    assert ready(fake)[0] == reasons.CHANNEL_READY


async def test_an_unknown_recipient_is_named_and_not_tried_again(fake: FakeWorld, postfix: Postfix) -> None:
    post = await mail_to_the_board(fake, real_channel(fake, postfix.url(), "bord@bank.example", ALICE))
    await post.later(hours=1)
    said = "127.0.0.1 refused the last mail for bord@bank.example (550): check to.email.to"
    assert (ready(fake), len(postfix.mails_for(ALICE))) == ((reasons.RECIPIENTS_REFUSED, said), 1)
