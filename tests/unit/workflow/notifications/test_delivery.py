"""Which notifier reports what, and how it keeps its place in the audit trail."""

import asyncio
import json
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction, AuditSubject, record_name
from lockflight.api.change_records import FindingStatus
from lockflight.api.changerequest import ChangePhase
from lockflight.api.notifier import News, Notifier
from lockflight.api.promotion import Phase
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.audit.chain import AuditEntry
from lockflight.policy.notifications.message import Item, Message
from lockflight.policy.notifications.readers import EVERYTHING, ReceiverRights
from lockflight.policy.notifications.requests import REVIEW_REQUESTED
from lockflight.ports.errors import BusyError, UnreachableError
from lockflight.workflow.audit.trail import AuditTrail
from lockflight.workflow.notifications import delivery as delivery_module
from lockflight.workflow.notifications.delivery import INTERVAL, Delivery, keep_delivering
from lockflight.workflow.runtime.keys import key_of
from tests.fakes import FakeClock, FakeCluster
from tests.fakes.notify import FakeNotify
from tests.unit.policy.builders import FIVE, NOW, ROOT, STACK, change, freeze, meta, promotion, use
from tests.unit.workflow.deps import make_deps
from tests.unit.workflow.target import Object, with_status

URL = "https://hooks.example/lockflight"


def notifier(namespace: str = STACK, **spec: Any) -> Notifier:
    full = {"to": {"webhook": {"secretRef": {"name": "channel"}}}, "news": list(News), "asks": ["cab"], **spec}
    return Notifier.model_validate({"metadata": meta("channel", namespace), "spec": full})


class Office:
    """One notifier, and the audit trail."""

    def __init__(self, *objects: Any, namespace: str = STACK, **spec: Any) -> None:
        self.clock, self.cluster, self.notify = FakeClock(NOW), FakeCluster(), FakeNotify()
        self.trail = AuditTrail(self.cluster, self.clock, ROOT, persons=BUILT_IN)
        self.deps = make_deps(clock=self.clock, cluster=self.cluster, notify=self.notify, audit=self.trail)
        self.delivery, self.notifier = Delivery(self.deps, self.trail), notifier(namespace, **spec)
        self.cluster.configs["Secret", namespace, "channel", "url"] = URL.encode()
        for obj in (*FIVE, self.notifier, *objects):
            self.deps.store.put(self.cluster.put(obj))

    async def later(self, **much: float) -> None:
        self.clock.advance(timedelta(**much))
        await self.delivery.round()

    async def finishes(self, name: str, stack: str = STACK, phase: str = "Succeeded", **facts: Any) -> None:
        subject = AuditSubject(kind="Promotion", namespace=stack, name=name, uid=f"uid-{name}")
        facts = {"phase": phase, "action": "Deploy", "release": name, "environment": "production", **facts}
        await self.trail.seal(stack, AuditEntry(AuditAction.FINISHED, subject, facts=facts))

    @property
    def status(self) -> Any:
        return self.deps.store.find(key_of(self.notifier)).status

    @property
    def position(self) -> dict[str, int]:
        return {row.stack: row.sequence for row in self.status.read_up_to}

    @property
    def told(self) -> list[str]:
        """For each message: the first words of its titles."""
        return [" ".join(title.split()[0] for title in titles) for titles in self.notify.titles]

    @property
    def details(self) -> str:
        return json.dumps(json.loads(self.notify.posts[-1][1].body)["items"])


async def started(*objects: Any, **spec: Any) -> Office:
    office = Office(*objects, **spec)
    await office.later()
    return office


@pytest.mark.parametrize(
    ("namespace", "told", "position"), [(STACK, "b", {STACK: 2}), (ROOT, "a b", {STACK: 2, "shop": 2})]
)
async def test_a_new_notifier_reports_from_now_on_and_in_order(namespace: str, told: str, position: Object) -> None:
    office = Office(namespace=namespace)
    for stack in (STACK, "shop"):
        await office.finishes("earlier", stack)
    await office.later()
    await office.finishes("a", "shop")
    office.clock.advance(timedelta(seconds=1))
    await office.finishes("b")
    await office.later(seconds=1)
    await office.later(minutes=5)
    assert (office.told, office.position, office.status.last_digest) == ([told], position, None)


async def test_news_that_a_notifier_does_not_ask_for_is_left_out() -> None:
    office = await started(news=["Failed"])
    await office.finishes("a")
    await office.finishes("b", phase="Failed")
    await office.later()
    assert office.told == ["b"]


async def test_a_mail_is_sent_like_any_other_message() -> None:
    office = await started(to={"email": {"secretRef": {"name": "channel"}, "to": ["cab@example.com"]}})
    for key, value in (("url", b"smtps://mail.example"), ("from", b"lockflight@example.com")):
        office.cluster.configs["Secret", STACK, "channel", key] = value
    await office.finishes("a")
    await office.later()
    assert [mail["To"] for mail in office.notify.mails] == ["cab@example.com"]


@pytest.mark.parametrize(
    ("name", "index", "is_news"), [("edits", 0, True), ("edits", 1, False), ("edits", None, True), ("other", 1, True)]
)
async def test_a_further_field_of_a_changed_object_is_no_news(name: str, index: int | None, is_news: bool) -> None:
    def record(name: str, *objects: str) -> Any:
        rows = (FindingStatus(object=each, what=f"field {n}", first_seen=NOW) for n, each in enumerate(objects))
        return with_status(change(name), findings=tuple(rows))

    office = await started(record("edits", "Service/a", "Service/a"), record("other", "Service/a", "Service/b"))
    subject = AuditSubject(kind="ChangeRequest", namespace=STACK, name=name, uid=f"uid-{name}")
    facts = {} if index is None else {"index": index}
    await office.trail.seal(STACK, AuditEntry(AuditAction.UNAUTHORIZED, subject, facts=facts))
    await office.later()
    assert office.told == ["Unauthorized"] * is_news


async def test_without_notifiers_the_audit_trail_is_not_read() -> None:
    office = Office()
    office.deps.store.remove(key_of(office.notifier))
    await office.later()
    assert office.cluster.requests == []


async def test_a_round_reads_a_limited_number_of_records_of_all_stacks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(delivery_module, "_MAX_READ", 3)
    office = await started(namespace=ROOT)
    for name, stack in zip("abcd", (STACK, STACK, "shop", "shop"), strict=True):
        await office.finishes(name, stack)
    await office.later()
    await office.later(seconds=59)
    assert office.told == ["a b c"]
    await office.later(seconds=1)
    assert office.told == ["a b c", "d"]


async def test_records_that_have_left_the_cluster_are_skipped() -> None:
    office = await started()
    for name in "abcd":
        await office.finishes(name)
    await office.trail.pruned(STACK, 2)
    office.cluster.delete("AuditRecord", ROOT, record_name(STACK, 3))
    await office.later()
    assert office.told == ["b d"]


async def test_without_news_the_position_is_saved_only_now_and_then(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(delivery_module, "_SAVED_AFTER", 2)
    office, positions = await started(), []
    for name in "abc":
        await office.finishes(name, phase="Superseded")
        await office.later()
        positions.append(office.position.get(STACK, 0))
    assert positions == [0, 2, 2]


async def test_only_the_latest_records_are_kept_in_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(delivery_module, "_MAX_KEPT", 2)
    office = await started()
    for name in "abc":
        await office.finishes(name)
    await office.later()
    office.cluster.requests.clear()
    for sequence in (3, 2, 1):
        await office.delivery._item(STACK, sequence)
    assert [name for *_, name in office.cluster.requests] == [record_name(STACK, 1)]


async def test_news_waits_as_long_as_a_busy_receiver_asks_for() -> None:
    office = await started()
    await office.finishes("a")
    office.notify.problem = BusyError("too many requests", timedelta(minutes=10))
    await office.later()
    assert office.status.failure.attempts == 1
    office.notify.problem = None
    await office.later(minutes=9)
    assert office.told == []
    assert [lag for lag, _ in office.deps.metrics.current["notification_lag_seconds"]] == [540]
    await office.later(minutes=1)
    assert office.told == ["a"]
    assert [lag for lag, _ in office.deps.metrics.current["notification_lag_seconds"]] == [0]


async def test_news_of_yesterday_is_dropped_once_but_fresh_news_behind_it_stays() -> None:
    office = await started(namespace=ROOT)
    for name, stack in zip("abc", (STACK, STACK, "shop"), strict=True):
        await office.finishes(name, stack)
    office.clock.advance(timedelta(hours=25))
    for name in "de":
        await office.finishes(name)
    office.notify.problem = UnreachableError("no answer")
    await office.later()
    assert office.position == {STACK: 2, "shop": 1}
    office.notify.problem = None
    await office.later(minutes=1)
    assert office.told == ["d e"]
    assert [event.message.split()[0] for event in office.deps.events.events] == ["3"]


async def test_a_daily_message_with_nothing_to_say_counts_as_sent() -> None:
    office = await started(digest={"at": "13:00", "timeZone": "UTC"})
    await office.finishes("canceled", phase="Superseded")
    await office.later(minutes=59)
    assert office.position == {}
    await office.later(minutes=1)
    assert office.position == {STACK: 1}
    await office.finishes("a")
    await office.later(hours=23)
    assert office.told == []
    await office.later(hours=1)
    assert office.told == ["a"]


async def test_a_message_is_not_repeated_because_its_status_could_not_be_saved() -> None:
    office = await started()
    await office.finishes("a")
    office.cluster.refused["patch", "Notifier"] = UnreachableError("no answer")
    await office.later()
    office.cluster.refused.clear()
    await office.later(seconds=1)
    assert (office.told, office.position) == (["a"], {STACK: 1})


@pytest.mark.parametrize("is_created_again", [False, True])
async def test_a_slow_receiver_gets_a_message_once_and_no_successor_its_status(
    is_created_again: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    office = await started()
    await office.finishes("a")
    answer = office.notify.slow[URL] = asyncio.Event()
    monkeypatch.setattr(delivery_module, "_PATIENCE", timedelta(milliseconds=1))
    while not office.notify.attempts:
        await office.later()
    await office.later(minutes=5)
    office.deps.store.remove(key_of(office.notifier))
    if is_created_again:
        office.deps.store.put(office.notifier.with_fields(metadata=office.notifier.metadata.with_fields(uid="new")))
    office.cluster.requests.clear()
    answer.set()
    await asyncio.gather(*office.delivery._serving.values())
    assert (office.notify.attempts, office.cluster.writes) == (1, [])
    assert office.deps.metrics.of("reconcile_errors_total") == []


async def test_rounds_go_on_after_errors() -> None:
    office = Office()
    office.cluster.problems.extend([UnreachableError("no answer"), RuntimeError("a bug")])
    task = asyncio.create_task(keep_delivering(office.delivery))
    for _ in range(3):
        assert office.status.started_at is None
        office.clock.advance(INTERVAL)
        for _ in range(50):
            await asyncio.sleep(0)
    task.cancel()
    assert office.status.started_at is not None


@pytest.mark.parametrize("namespace", [STACK, ROOT])
async def test_a_request_is_sent_to_its_stack_and_to_the_platform(namespace: str) -> None:
    waiting = change(phase=ChangePhase.AUTHORIZE, approvals=())
    waiting = waiting.model_validate(
        {**waiting.dump(), "status": {**waiting.status.dump(), "missingApprovals": [{"role": "cab", "count": 2}]}}
    )
    office = await started(waiting, namespace=namespace)
    await office.later(minutes=1)
    assert office.told == ["Approve"]


@pytest.mark.parametrize(("uid", "is_shown"), [("uid-a", True), ("another", False), (None, False)])
async def test_a_failure_shows_the_details_of_that_very_promotion(uid: str | None, is_shown: bool) -> None:
    failed = promotion("a", phase=Phase.FAILED, started=NOW)
    failed = with_status(failed, execution=failed.status.execution.with_fields(failure="the pods crash"))
    office = await started(*[failed.with_fields(metadata=failed.metadata.with_fields(uid=uid))] if uid else ())
    await office.finishes("a", phase="Failed")
    await office.later()
    assert ("the pods crash" in office.details) is is_shown


@pytest.mark.parametrize(
    ("namespace", "change_name", "used_by", "is_shown"),
    [(STACK, "chg-1042", "a", True), (ROOT, f"{ROOT}/chg-1042", "a", True), (STACK, "chg-1042", "b", False)],
)
async def test_a_deployment_shows_the_ticket_of_the_change_that_it_has_used(
    namespace: str, change_name: str, used_by: str, is_shown: bool
) -> None:
    raw = change(used_by=(use("uid-earlier"), use(f"uid-{used_by}"))).dump()
    raw["metadata"]["namespace"], raw["status"]["changeSystem"] = namespace, {"name": "snow", "ticket": "CHG7"}
    office = await started(raw)
    await office.finishes("a", changeName=change_name)
    await office.later()
    assert ("Ticket CHG7" in office.details) is is_shown


def item(**fields: Any) -> Item:
    given = {"id": "1", "type": "any", "stack": STACK, "kind": "Release", "name": "a", "at": NOW, "title": "a"}
    return Item(**{**given, **fields})


IN_UAT, IN_SHOP = ((STACK, "uat"),), (("shop", "production"),)
UAT, PRODUCTION, ANN = {"tiers": ["UAT"]}, {"tiers": ["Production"]}, {"person": "ann@example"}
CHANGE, PROMOTION = {"kind": "ChangeRequest", "name": "chg-1042"}, {"kind": "Promotion", "name": "a"}
WANTED = {
    "a request for its role": ({}, {"role": "cab"}, True),
    "a request for another role": ({}, {"role": "qa"}, False),
    "news that it asks for": ({"news": ["Freeze"]}, {"news": News.FREEZE}, True),
    "other news": ({"news": ["Freeze"]}, {"news": News.MEETING}, False),
    "a freeze of another stack": ({}, {"stack": "shop", "news": News.FREEZE}, False),
    "a freeze of the platform": ({}, {"stack": ROOT, "news": News.FREEZE}, True),
    "a meeting of the platform": ({}, {"stack": ROOT, "news": News.MEETING}, True),
    "a bulk change with its stack": ({}, {"stack": ROOT, "environments": IN_UAT + IN_SHOP}, True),
    "a bulk change without its stack": ({}, {"stack": ROOT, "environments": IN_SHOP}, False),
    "anything for the platform": ({"namespace": ROOT}, {"stack": "shop"}, True),
    "its tier": (UAT, {"environments": IN_UAT}, True),
    "another tier": (PRODUCTION, {"environments": IN_UAT}, False),
    "something without a tier": (UAT, {}, True),
    "a deleted environment": (UAT, {"environments": ((STACK, "gone"),)}, True),
    "a change for its tier": (PRODUCTION, CHANGE, True),
    "a change for another tier": (UAT, CHANGE, False),
    "a deleted change": (UAT, {**CHANGE, "name": "gone"}, True),
    "a promotion into another tier": (UAT, PROMOTION, False),
    "a deleted promotion": (UAT, {**PROMOTION, "name": "gone"}, True),
    "what its person may not decide": (ANN, {"not_for": frozenset({"ann@example"})}, False),
    "what somebody else may not decide": (ANN, {"not_for": frozenset({"bob@example"})}, True),
    "what is only for its person": (ANN, {"only_for": frozenset({"ann@example"})}, True),
    "what is only for somebody else": (ANN, {"only_for": frozenset({"bob@example"}), "role": "cab"}, False),
    "a personal notice in a shared channel": ({}, {"only_for": frozenset({"bob@example"})}, False),
    "a personal request in a shared channel": ({}, {"only_for": frozenset({"bob@example"}), "role": "cab"}, True),
}


@pytest.mark.parametrize(("spec", "fields", "is_reported"), WANTED.values(), ids=WANTED)
def test_what_a_notifier_reports(spec: Object, fields: Object, is_reported: bool) -> None:
    deps, made = make_deps(), item(**fields)
    for obj in (*FIVE, change(), promotion("a")):
        deps.store.put(obj)
    assert (
        bool(Delivery(deps, deps.audit)._wanted(notifier(**spec), {made.stack: [made]}, ReceiverRights()))
        is is_reported
    )


def test_decisions_come_before_reviews_and_otherwise_the_oldest_first() -> None:
    office, earlier = Office(), NOW - timedelta(hours=1)
    items = [item(type=REVIEW_REQUESTED, at=earlier), item(), item(at=earlier)]
    assert office.delivery._wanted(office.notifier, {STACK: items}, ReceiverRights()) == items[::-1]


@pytest.mark.parametrize(("namespace", "shown"), [(STACK, "ours"), (ROOT, "all")])
def test_a_stack_learns_nothing_about_others_and_a_freeze_says_what_it_holds_back(namespace: str, shown: str) -> None:
    office = Office(freeze(), namespace=namespace)
    bulk = item(stack=ROOT, name="year-end", details=("all",), details_by_stack={STACK: ("ours",), ROOT: ("none",)})
    items = (bulk, replace(bulk, type="freeze.declared"), replace(bulk, type="freeze.declared", name="gone"))
    message = office.delivery._completed(office.notifier, Message(items, items), EVERYTHING)
    assert [(each.details[0], len(each.details)) for each in message.items] == [(shown, 1), (shown, 2), (shown, 1)]
