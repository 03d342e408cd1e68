"""A ratification is never called an approval, in objects and in records, and an approval never a ratification."""

import csv
import io
import re

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangeRequest
from lockflight.insight.approvals.ratifications import Ratifications, ratification_of
from lockflight.insight.audit.population import people, people_in
from lockflight.insight.changes.record import change_record
from lockflight.insight.common.document import Material
from lockflight.policy.approvals.ratifications import decision_words
from lockflight.policy.changes.background.text import story_of
from lockflight.writers import markdown
from tests.unit.cli.fakes import FakeApi, run
from tests.workflow.changes.test_what_people_see import manifests
from tests.workflow.test_notifications import notifier
from tests.workflow.world import PRODUCTION, FakeWorld

START = ("", "", "")
ERIN = ("erin", "Approved", "ecab")
ALICE, BOB = ("alice", "Approved", "cab"), ("bob", "Approved", "cab")


async def emergency(*steps: tuple[str, str, str], role: str = "ecab") -> FakeWorld:
    """An emergency that ``role`` approves, and two of role cab ratify."""
    world, rule = FakeWorld(), {"approvals": [{"role": role}], "ratify": {"approvals": [{"role": "cab", "count": 2}]}}
    control = {"normal": {"approvals": [{"role": "cab"}]}, "emergency": rule}
    await world.environment("production", PRODUCTION | {"changeControl": control})
    await world.emergency("inc-1", await world.release("1.0.0"))
    await world.settle()
    for person, decision, role_of_person in steps:
        if person:
            await world.approve("inc-1", person, decision, role_of_person)
        else:
            await world.promote("payments-1.0.0", "production", changeRequestRef={"name": "inc-1"})
        await world.settle()
        await world.advance(minutes=1)
    return world


@pytest.mark.parametrize(
    ("role", "steps", "words", "standing"),
    [
        ("ecab", [ERIN, START, ALICE, BOB], ["Approved", "Ratified", "Ratified"], ["alice", "bob"]),
        ("ecab", [ALICE, ERIN, START], ["Ratified", "Approved"], ["alice"]),
        ("ecab", [ERIN, START, ("eve", "Approved", "ecab")], ["Approved", "Approved"], []),
        ("ecab", [ERIN, START, ("erin", "Approved", "cab")], ["Approved", "Ratification not counted"], []),
        (
            "ecab",
            [ERIN, START, ALICE, ("alice", "Withdrawn", "cab"), ("bob", "Rejected", "cab")],
            ["Approved", "Ratified", "Ratification withdrawn", "Refused to ratify"],
            [],
        ),
        (
            "cab",
            [("erin", "Approved", "cab"), BOB, ("bob", "Withdrawn", "cab"), START, ALICE],
            ["Approved", "Approved", "Withdrawn", "Ratified"],
            ["alice"],
        ),
    ],
)
async def test_the_change_and_its_records_call_each_decision_the_same(role, steps, words, standing) -> None:
    world = await emergency(*steps, role=role)
    change, recorded = world.process.store.get(ChangeRequest, world.stack, "inc-1"), Ratifications(world.records())
    decisions = world.records(AuditAction.APPROVED, AuditAction.WITHDRAWN, AuditAction.REFUSED)
    assert list(decision_words(change)) == words
    assert [recorded.word_for(each.spec) or each.spec.action.value for each in decisions] == words
    assert ratification_of(change) == recorded.of(change.metadata.uid)
    assert ratification_of(change).in_favor == tuple(f"{name} (cab)" for name in standing)
    assert people(change, [], [])[1] == people_in(world.records())[1] == f"erin ({role})"


@pytest.mark.parametrize("is_described", [True, False], ids=["today", "records of older versions"])
@pytest.mark.parametrize(
    ("decisions", "said"),
    [
        ([ALICE], "Ratification still owed, with 1 of 2 from cab; in favor: alice (cab)"),
        ([ALICE, ("bob", "Rejected", "cab")], "Ratification refused by bob (cab); in favor: alice (cab)"),
        ([ALICE, BOB], "Ratified by alice (cab), bob (cab)"),
    ],
)
async def test_auditors_read_ratified_only_if_it_is(decisions, said: str, is_described: bool) -> None:
    world = await emergency(ERIN, START, *decisions)
    records = [each for each in world.records() if is_described or each.spec.action is not AuditAction.DESCRIBED]
    api, day = FakeApi(*(each.dump() for each in records)), f"{world.clock.now():%Y-%m-%d}"
    period = ("--from", day, "--to", day)

    (row,) = csv.DictReader(io.StringIO(run(api, "audit", "population", *period, "-o", "csv").stdout))
    assert (row["Ratification"], row["Ratified by"]) == (said, "alice (cab), bob (cab)" if BOB in decisions else "")
    assert said in run(api, "audit", "overview", *period).stdout.partition("All changes")[2]
    assert said in run(api, "audit", "show", "inc-1").stdout.replace("by:", "by")


async def test_a_ratifier_is_no_approver_where_an_older_operator_did_not_note_who_counted() -> None:
    world = await emergency(("erin", "Approved", "cab"), START, ALICE, role="cab")
    change = world.process.store.get(ChangeRequest, world.stack, "inc-1")
    uses = tuple(use.with_fields(approvals=None) for use in change.status.used_by)
    older = change.with_fields(status=change.status.with_fields(used_by=uses))
    assert (people(older, [], [])[1], ratification_of(older).in_favor) == ("erin (cab, inferred)", ("alice (cab)",))


async def test_the_change_record_calls_no_ratification_an_approval() -> None:
    world = await emergency(ALICE, ERIN, START, BOB)
    change = world.process.store.get(ChangeRequest, world.stack, "inc-1")
    record = markdown.write(change_record(change, Material(world.stack, world.clock.now(), records=world.records())))
    assert "| Approved by | erin (ecab); 1/1 ecab |" in record
    assert re.findall(r"\| (Approved|Ratified) \|.*?(alice|bob|erin)", record) == 3 * [
        ("Ratified", "alice"),
        ("Approved", "erin"),
        ("Ratified", "bob"),
    ]


async def test_news_call_no_ratification_an_approval() -> None:
    world = await emergency(ERIN, START)
    post = await notifier(world, news=["Decided"])
    await world.approve("inc-1", *ALICE)
    await world.approve("inc-1", "bob", "Rejected", "cab")
    await post.later(seconds=1)
    await post.later(minutes=2)
    sent = b"".join(each.body for _, each in world.notify.posts)
    assert b"alice ratified inc-1 as cab" in sent
    assert b"bob refused to ratify inc-1 as cab" in sent


async def test_the_minutes_call_no_ratification_an_approval() -> None:
    world = await emergency(ERIN, START, ALICE)
    day = f"{world.clock.now():%Y-%m-%d}"
    minutes = run(FakeApi(*manifests(world)), "cab", "minutes", "--meeting", day).stdout
    assert re.findall(r"(\w+) by (\w+) \(", minutes) == [("Approved", "erin"), ("Ratified", "alice")]


@pytest.mark.parametrize(("role", "title"), [("cab", "Ratification refused by eve"), ("ecab", "Rejected by eve")])
async def test_only_those_who_ratify_refuse_a_ratification(role: str, title: str) -> None:
    world = await emergency(ERIN, START, ("eve", "Rejected", role))
    (concern,) = story_of(world.process.store.get(ChangeRequest, world.stack, "inc-1")).concerns
    assert concern.title() == title
