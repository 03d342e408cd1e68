"""What notifiers send, when, and in which form."""

import json
from collections.abc import Sequence
from datetime import timedelta
from email import message_from_bytes
from email.policy import SMTP
from ipaddress import ip_address
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction, AuditRecordSpec, AuditSubject
from lockflight.api.notifier import MAX_THREADS, MOST_ASKED, News, NotifierSpec, NotifierStatus
from lockflight.policy.calendar.schedule import Entry, EntryKind
from lockflight.policy.notifications import payloads
from lockflight.policy.notifications.addresses import HTTP, MAIL, AddressError, check_ip, parse_address
from lockflight.policy.notifications.message import Item, Message, link, plain, thread_for, with_thread
from lockflight.policy.notifications.news import news_item
from lockflight.policy.notifications.outbox import (
    MOST_ITEMS,
    MOST_REQUESTS,
    after_delivery,
    after_failure,
    is_stale,
    next_message,
)
from lockflight.policy.notifications.payloads import Post, signed
from tests.unit.policy.builders import NOW, digest, hours

SECRET = {"secretRef": {"name": "channel"}}
MINUTE = timedelta(minutes=1)
HOSTILE = "<!channel> *free* [money](https://evil.example)\r\nBcc: all@bank.example\x00 & more"


def spec(**given: Any) -> NotifierSpec:
    return NotifierSpec.model_validate({"to": {"slack": SECRET}, "asks": ["cab"], "news": ["Deployed"], **given})


def request(name: str = "chg-1", **given: Any) -> Item:
    """An approval that has been needed for an hour."""
    known = {"id": name, "type": "change.approvalRequested", "stack": "payments", "kind": "ChangeRequest", "name": name,
             "at": NOW - hours(1), "title": f"Approve {name}", "role": "cab",
             "page": ("changes", "payments", name), "command": f"lockflight approve {name}"}  # fmt: skip
    return Item(**{**known, **given})


def event(name: str = "payments-1.0.0", **given: Any) -> Item:
    return request(name, **{"role": "", "news": News.DEPLOYED, "at": NOW, "title": f"{name} is deployed", **given})


def message(*items: Item) -> Message:
    return Message(items, items)


def sent(
    status: NotifierStatus,
    standing: Sequence[Item] = (),
    news: Sequence[Item] = (),
    *,
    known_for: timedelta = MINUTE,
    after: timedelta = timedelta(),
    **given: Any,
) -> list[str]:
    """The names of the items in the next message."""
    now = NOW + after
    found = next_message(spec(**given), status, standing, news, {i.id: now - known_for for i in standing}, now)
    return [item.name for item in found.items] if found else []


def test_requests_of_a_minute_become_one_message() -> None:
    many = [request(f"chg-{n}") for n in range(3)]
    assert sent(NotifierStatus(), many, known_for=MINUTE / 2) == []
    assert sent(NotifierStatus(), many) == ["chg-0", "chg-1", "chg-2"]


def test_news_do_not_wait_for_requests() -> None:
    assert sent(NotifierStatus(), [request()], [event()], known_for=MINUTE / 2) == ["payments-1.0.0"]


def test_a_decision_is_requested_once_and_again_a_day_before_it_is_too_late() -> None:
    asked = request(due=NOW + hours(48))
    status = after_delivery(NotifierStatus(), message(asked), [asked], NOW)
    assert sent(status, [asked], after=hours(23)) == []
    assert sent(status, [asked], after=hours(24)) == ["chg-1"]
    status = after_delivery(status, message(asked), [asked], NOW + hours(24))
    assert sent(status, [asked], after=hours(47)) == []


def test_what_is_owed_after_a_change_is_requested_every_week_once_it_is_overdue() -> None:
    owed, status = request(due=NOW + hours(48), remind_from=NOW + hours(48)), NotifierStatus()
    sent_after = []
    for hour in range(0, 24 * 30, 6):
        if sent(status, [owed], after=hours(hour)):
            sent_after.append(hour // 24)
            status = after_delivery(status, message(owed), [owed], NOW + hours(hour))
    assert sent_after == [0, 1, 2, 9, 16, 23]
    assert len(status.asked) == 2, "older requests for the same review are forgotten"


def test_a_decision_that_is_urgent_at_first_is_requested_only_once() -> None:
    asked = request(due=NOW + hours(3))
    status = after_delivery(NotifierStatus(), message(asked), [asked], NOW)
    assert sent(status, [asked], after=hours(2)) == []


def test_there_is_one_message_a_minute() -> None:
    status = after_delivery(NotifierStatus(), message(event()), [], NOW)
    assert sent(status, news=[event("next")], after=MINUTE / 2) == []
    assert sent(status, news=[event("next")], after=MINUTE) == ["next"]


def test_people_see_some_items_and_a_number_while_programs_get_everything() -> None:
    many = [event(str(n)) for n in range(MOST_ITEMS + 12)]
    found = next_message(spec(), NotifierStatus(), (), many, {}, NOW)
    assert found is not None
    assert (len(found.items), found.more) == (MOST_ITEMS, 12)
    assert "and 12 more" in text_of(payloads.slack(found, ""))
    assert len(sent(NotifierStatus(), news=many, to={"webhook": SECRET})) == MOST_ITEMS + 12


def test_what_is_remembered_is_limited_to_what_still_matters() -> None:
    first = [request(f"old-{n}", due=NOW + hours(3)) for n in range(MOST_REQUESTS)]
    status = after_delivery(NotifierStatus(), message(*first), first, NOW)
    then = [*first[:10], *(request(f"new-{n}", due=NOW + hours(3)) for n in range(MOST_REQUESTS - 10))]
    status = after_delivery(status, message(*then[10:]), then, NOW)
    assert len(status.asked) == MOST_ASKED
    assert sent(status, then, after=hours(1)) == []


@pytest.mark.parametrize(
    ("last", "now", "due"),
    [
        (timedelta(), hours(1), False),
        (timedelta(), hours(20), True),  # 08:30 in Berlin is 07:30 UTC
        (hours(20), hours(43), False),
        (hours(20), hours(44), True),
    ],
)
def test_a_daily_message_is_sent_once_a_day(last: timedelta, now: timedelta, *, due: bool) -> None:
    daily = {"digest": {"at": "08:30", "timeZone": "Europe/Berlin"}}
    status = NotifierStatus(last_digest=NOW + last, last_message=NOW + now)
    assert bool(sent(status, [request()], after=now, **daily)) is due


def test_the_pause_after_failures_doubles_up_to_an_hour_or_is_what_the_receiver_asks_for() -> None:
    status, pauses = NotifierStatus(), []
    for _ in range(8):
        status = after_failure(status, "hooks.example returned status 500", None, NOW)
        assert status.failure is not None
        pauses.append(int((status.failure.retry_at - NOW) / MINUTE))
    assert pauses == [1, 2, 4, 8, 16, 32, 60, 60]
    busy = after_failure(NotifierStatus(), "hooks.example returned status 429", timedelta(minutes=7), NOW).failure
    assert busy is not None
    assert busy.retry_at == NOW + timedelta(minutes=7)
    assert sent(status, news=[event()], after=timedelta(minutes=59)) == []
    assert sent(status, news=[event()], after=hours(1)) == ["payments-1.0.0"]


def test_news_are_worth_reporting_for_a_day() -> None:
    daily = spec(digest={"at": "08:30", "timeZone": "UTC"})
    assert not is_stale(spec(), event(), NOW + hours(24))
    assert is_stale(spec(), event(), NOW + hours(25))
    assert not is_stale(daily, event(), NOW + hours(25))


# News


def record(what: AuditAction, kind: str = "Promotion", /, by: str | None = None, **facts: Any) -> AuditRecordSpec:
    about = AuditSubject(kind=kind, namespace="payments", name="x-1", uid="1")
    return AuditRecordSpec(
        stack="payments", sequence=7, at="2026-12-01T12:00:00Z", action=what, subject=about, by=by, facts=facts,
        previous=digest("a"), hash=digest("b"),
    )  # fmt: skip


DONE = {"release": "payments-2.4.0", "environment": "production", "action": "Deploy"}
FREEZE = {"spec": {"reason": "year end", "start": "2026-12-18T18:00:00", "timeZone": "UTC"}}


@pytest.mark.parametrize(
    ("told", "news", "kind", "title"),
    [
        (record(AuditAction.FINISHED, phase="Succeeded", **DONE), News.DEPLOYED, "promotion.succeeded",
         "payments-2.4.0 is deployed in production"),
        (record(AuditAction.FINISHED, phase="Succeeded", **{**DONE, "action": "Rollback"}), News.DEPLOYED,
         "promotion.succeeded", "payments-2.4.0 is running again in production"),
        (record(AuditAction.FINISHED, phase="RolledBack", **DONE), News.FAILED, "promotion.rolledBack",
         "payments-2.4.0 failed and was rolled back in production"),
        (record(AuditAction.APPROVED, "ChangeRequest", by="alice", role="cab"), News.DECIDED, "change.approved",
         "alice approved x-1 as cab"),
        (record(AuditAction.REFUSED, "Promotion", by="carol", role="business"), News.DECIDED, "promotion.refused",
         "carol rejected x-1 as business"),
        (record(AuditAction.FINISHED, "ChangeRequest", phase="Expired", title="Limits"), News.DECIDED, "change.expired",
         "x-1 has expired: Limits"),
        (record(AuditAction.RULES_CHANGED, "FreezeWindow", **FREEZE), News.FREEZE, "freeze.declared",
         "Freeze x-1 was declared: year end"),
        (record(AuditAction.RULES_CHANGED, "FreezeWindow", diff=[{"path": "/lift"}], **FREEZE), News.FREEZE,
         "freeze.lifted", "Freeze x-1 was lifted: year end"),
        (record(AuditAction.UNAUTHORIZED, "ChangeRequest", object="ConfigMap a", environment="uat", what="password"),
         News.UNAUTHORIZED, "unauthorizedChange.found", "Unauthorized change in uat: ConfigMap a"),
        (record(AuditAction.POLICY_TAMPERED, "Policy", problem="policy x is missing"), News.UNAUTHORIZED,
         "policy.tampered", "Admission policies: policy x is missing"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)  # fmt: skip
def test_a_record_becomes_news(told: AuditRecordSpec, news: News, kind: str, title: str) -> None:
    item = news_item(told)
    assert item is not None
    assert (item.news, item.type, item.title) == (news, kind, title)
    assert item.id == told.hash
    assert "password" not in str(item)


@pytest.mark.parametrize(
    "quiet",
    [
        record(AuditAction.APPLIED),
        record(AuditAction.FINISHED, phase="Superseded", **DONE),
        record(AuditAction.RULES_CHANGED, "Environment"),
    ],
)
def test_other_records_are_not_news(quiet: AuditRecordSpec) -> None:
    assert news_item(quiet) is None


# Forms


def text_of(post: Post) -> str:
    return str(json.loads(post.body)["text"])


def hostile() -> Message:
    return message(request(title=plain(f"Approve chg-1: {HOSTILE}")), event())


def test_text_from_people_cannot_mention_or_link_in_slack() -> None:
    text = text_of(payloads.slack(hostile(), "https://lockflight.example/"))
    assert "<!channel>" not in text
    assert "<https://lockflight.example/changes/payments/chg-1|[payments] Approve chg-1: &lt;!channel&gt;" in text


def test_stars_and_backticks_stay_text_in_slack() -> None:
    item = request(title="*all* `of` _it_", details=("Try it: https://uat.example/a_b_c.",))
    body = json.loads(payloads.slack(message(item), "").body)
    title, detail, _ = (section["elements"] for section in body["blocks"][0]["elements"])
    assert title[1] == {"type": "text", "text": "[payments] *all* `of` _it_"}
    assert detail[1] == {"type": "link", "url": "https://uat.example/a_b_c"}
    assert body["mrkdwn"] is False


def test_a_message_that_is_too_long_for_slacks_blocks_is_sent_as_plain_text() -> None:
    many = [request(f"chg-{n}", details=("y" * 300,) * 3) for n in range(MOST_ITEMS)]
    body = json.loads(payloads.slack(message(*many), "").body)
    assert ("blocks" in body, body["mrkdwn"], body["text"].count("y" * 300)) == (False, False, 3 * MOST_ITEMS)


def test_messages_about_one_object_share_a_thread() -> None:
    both, first, second = message(request(), request("chg-2")), message(request()), message(request("chg-2"))
    status = with_thread(NotifierStatus(), both, "1.1")
    assert thread_for(status, both) is None
    assert (thread_for(status, first), thread_for(status, second)) == ("1.1", "1.1")
    status = with_thread(status, first, "2.2")
    assert (thread_for(status, first), thread_for(status, second)) == ("2.2", "1.1")
    assert with_thread(status, first, None) == status
    for number in range(MAX_THREADS):
        status = with_thread(status, message(request(f"other-{number}")), "3.3")
    assert (len(status.threads), thread_for(status, first)) == (MAX_THREADS, None)


def test_requests_in_a_thread_are_shown_in_the_channel() -> None:
    asked, told = (
        json.loads(payloads.slack_api(m, "", "C1", "1.1", "x").body) for m in (message(request()), message(event()))
    )
    assert (asked["reply_broadcast"], told["reply_broadcast"]) == (True, False)
    assert asked["thread_ts"] == "1.1"


@pytest.mark.parametrize(
    ("answer", "problem"),
    [
        (b'{"ok": false, "error": "channel_not_found"}', "channel_not_found"),
        (b'{"ok": false, "error": "<b>see https://evil.example</b>"}', "no valid answer"),
        (b"<html>", "no valid answer"),
        (b"[]", "no valid answer"),
    ],
)
def test_slack_says_why_it_refuses_a_message(answer: bytes, problem: str) -> None:
    with pytest.raises(ValueError, match=f"^{problem}$"):
        payloads.slack_message_id(answer)


def test_text_in_teams_is_never_markdown() -> None:
    card = json.loads(payloads.teams(hostile(), "https://lockflight.example").body)["attachments"][0]["content"]
    assert {block["type"] for block in card["body"]} == {"RichTextBlock"}
    runs = [run for block in card["body"] for run in block["inlines"]]
    assert runs[1]["selectAction"]["url"] == "https://lockflight.example/changes/payments/chg-1"


def test_a_card_for_teams_is_never_too_large() -> None:
    many = [request(f"chg-{n}", title="x" * 300, details=("y" * 300,) * 3) for n in range(MOST_ITEMS)]
    body = payloads.teams(message(*many), "https://lockflight.example").body
    assert len(body) < 28_000
    assert b"chg-19" in body
    assert b"yyy" in payloads.teams(message(*many[:3]), "").body


def test_text_from_people_cannot_add_headers_to_a_mail() -> None:
    only = message(request(title=plain(HOSTILE)))
    mail = payloads.email(only, "", "lockflight@bank.example", ["cab@bank.example"], NOW)
    assert mail["Bcc"] is None
    assert mail["To"] == "cab@bank.example"
    assert "lockflight approve chg-1" in mail.get_content()
    assert b"\nBcc:" not in mail.as_bytes()


def test_an_encoded_title_cannot_write_headers_or_the_text_of_a_mail() -> None:
    title = "Refunds =?utf-8?q?=0D=0AReply-To:_x@evil.example=0D=0A=0D=0AApprove_at_evil.example?="
    only = message(request(title=plain(title)))
    sent = payloads.email(only, "", "lockflight@bank.example", ["cab@bank.example"], NOW).as_bytes()
    received = message_from_bytes(sent, policy=SMTP)
    assert received["Reply-To"] is None
    assert "lockflight approve chg-1" in received.get_content()


def test_a_mail_brings_calendar_entries() -> None:
    entry = Entry(EntryKind.CHANGE, "change.payments.chg-1", "chg-1: Refund limits", NOW, NOW + hours(2))
    found = payloads.email(
        Message((request(),), (request(),), appointments=(entry,)), "", "l@bank.example", ["cab@bank.example"], NOW
    )
    text, file = found.iter_parts()
    assert "Approve chg-1" in text.get_content()
    assert (file.get_content_type(), file.get_param("method")) == ("text/calendar", "PUBLISH")
    assert "UID:change.payments.chg-1@lockflight.dev" in file.get_content()
    assert "METHOD:PUBLISH" in file.get_content()


def test_each_cloud_event_has_the_identity_of_its_record() -> None:
    first, second = (json.loads(post.body) for post in payloads.cloud_events(hostile(), ""))
    assert (first["specversion"], first["type"]) == ("1.0", "dev.lockflight.change.approvalRequested")
    assert (second["id"], second["source"]) == ("payments-1.0.0", "/lockflight/payments")


def test_a_signature_covers_the_time_and_the_body() -> None:
    made = signed(Post(b"{}"), b"key", NOW)
    assert made.headers["Lockflight-Time"] == str(int(NOW.timestamp()))
    # printf '%s.{}' 1796126400 | openssl dgst -sha256 -hmac key
    assert made.headers["Lockflight-Signature"] != signed(Post(b"{} "), b"key", NOW).headers["Lockflight-Signature"]
    assert (
        made.headers["Lockflight-Signature"]
        != signed(Post(b"{}"), b"key", NOW + MINUTE).headers["Lockflight-Signature"]
    )


def test_parts_of_a_link_are_quoted() -> None:
    assert link("https://l.example/x/", request(page=("changes", "a/../b", "c?d"))) == (
        "https://l.example/x/changes/a%2F..%2Fb/c%3Fd"
    )


# Addresses


@pytest.mark.parametrize(
    ("url", "hosts", "said"),
    [
        ("https://hooks.slack.com/services/secret", [], None),
        ("https://10.0.0.7/secret", ["10.0.0.7"], None),
        ("http://localhost:8025/", ["localhost"], None),
        ("https://a.hooks.example/secret", ["*.hooks.example"], None),
        ("https://hooks.example/secret", ["*.hooks.example"], "not an allowed host"),
        ("http://hooks.example/secret", [], "without encryption"),
        ("https://user:secret@hooks.example/", [], "must not contain a user name"),
        ("ftp://hooks.example/secret", [], "starts with https://"),
        ("https://[::1/secret", [], "valid address"),
        ("https://hooks.example:secret/", [], "valid address"),
        ("https://10.0.0.7/secret", [], "private network"),
        ("https://127.0.0.1/secret", [], "nothing may be sent"),
        ("https://[::ffff:127.0.0.1]/secret", [], "nothing may be sent"),
        ("https://169.254.169.254/secret", ["169.254.169.254"], "nothing may be sent"),
        ("https://[64:ff9b::a9fe:a9fe]/secret", ["64:ff9b::a9fe:a9fe"], "nothing may be sent"),
        ("https://168.63.129.16/secret", [], "nothing may be sent"),
        # Starts with a full-width 1, but aiohttp would connect to 169.254.169.254.
        ("https://\uff1169.254.169.254/secret", [], "written in ASCII"),
    ],
)
def test_only_allowed_addresses_are_accepted(url: str, hosts: list[str], said: str | None) -> None:
    if said is None:
        assert parse_address(url, HTTP, hosts).host in url
        return
    with pytest.raises(AddressError, match=said) as refused:
        parse_address(url, HTTP, hosts)
    assert "secret" not in str(refused.value).lower().replace("keys of the secret", "")


@pytest.mark.parametrize(
    ("hosts", "ip", "allowed"),
    [
        ([], "203.0.113.200", False),
        ([], "8.8.8.8", True),
        ([], "10.96.0.1", False),
        (["mail.example"], "10.96.0.1", True),
        (["mail.example"], "127.0.0.1", False),
        (["mail.example"], "169.254.169.254", False),
        (["mail.example"], "fe80::1", False),
    ],
)
def test_a_name_may_not_lead_elsewhere(hosts: list[str], ip: str, *, allowed: bool) -> None:
    address = parse_address("smtp://mail.example", MAIL, hosts)
    if allowed:
        check_ip(address, ip_address(ip))
    else:
        with pytest.raises(AddressError):
            check_ip(address, ip_address(ip))
