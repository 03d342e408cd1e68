"""The condition Authorized of a change, for pipelines that wait for it."""

from datetime import timedelta

from lockflight.api.auditrecord import AuditAction
from lockflight.api.ballots import signed
from lockflight.insight.approvals.decisions import decision_fields
from tests.workflow.bank import Bank
from tests.workflow.world import PRODUCTION, FakeWorld


async def authorized(fake: FakeWorld, change: str = "chg-1") -> tuple[str, str]:
    """Status and reason of the condition."""
    rows = (await fake.status("ChangeRequest", change))["conditions"]
    (found,) = [row for row in rows if row["type"] == "Authorized"]
    return found["status"], found["reason"]


async def approved(fake: FakeWorld, **spec: object) -> None:
    """A change that is approved, and no promotion that might use it."""
    await fake.environment("production", PRODUCTION)
    await fake.change("chg-1", await fake.release("1.0.0"), **spec)
    await fake.settle()
    assert await authorized(fake) == ("False", "NotAuthorized")
    assert (await fake.status("ChangeRequest", "chg-1"))["subject"] == "payments-1.0.0"
    await fake.approve("chg-1")
    await fake.settle()


async def test_an_approved_change_may_be_carried_out(fake: FakeWorld) -> None:
    await approved(fake)
    assert await authorized(fake) == ("True", "Authorized")


async def test_an_early_approval_waits_for_its_schedule_and_ends_with_it(fake: FakeWorld) -> None:
    now = fake.clock.now()
    times = {"start": (now + timedelta(hours=2)).isoformat(), "end": (now + timedelta(hours=4)).isoformat()}
    await approved(fake, schedule=times)
    assert await authorized(fake) == ("False", "ScheduleNotStarted")
    await fake.advance(hours=2)
    assert await authorized(fake) == ("True", "Authorized")
    await fake.advance(hours=2)
    assert (await authorized(fake))[0] == "False"
    assert (await fake.status("ChangeRequest", "chg-1"))["phase"] == "Expired"


async def test_a_freeze_suspends_the_authorization(fake: FakeWorld) -> None:
    await approved(fake)
    await fake.freeze()
    await fake.settle()
    assert await authorized(fake) == ("False", "FreezeActive")
    await fake.edit("FreezeWindow", "stop", lift={"reason": "over"})
    await fake.settle()
    assert await authorized(fake) == ("True", "Authorized")


async def test_a_hold_suspends_the_authorization(fake: FakeWorld) -> None:
    await approved(fake)
    await fake.edit("ChangeRequest", "chg-1", hold={"reason": "wait for the database team"})
    await fake.settle()
    assert (await authorized(fake))[0] == "False"


async def test_a_finished_change_is_not_authorized_again(fake: FakeWorld) -> None:
    await approved(fake)
    await fake.promote("payments-1.0.0", "production")
    await fake.settle()
    assert (await fake.status("ChangeRequest", "chg-1"))["phase"] == "Review"
    assert (await authorized(fake))[0] == "False"


async def test_the_approvals_of_a_used_change_stay_visible(fake: FakeWorld) -> None:
    end = (fake.clock.now() + timedelta(hours=2)).isoformat()
    await approved(fake, schedule={"start": fake.clock.now().isoformat(), "end": end})
    await fake.promote("payments-1.0.0", "production")
    await fake.settle()
    await fake.advance(hours=3)
    found = await fake.status("ChangeRequest", "chg-1")
    assert (found["phase"], found["approvalsSummary"]) == ("Review", "1/1 cab")
    fake.cluster.leavers.add("alice")
    await fake.advance(hours=24)
    assert (await fake.status("ChangeRequest", "chg-1"))["approvalsSummary"] == "1/1 cab"


async def test_a_change_blocked_by_a_freeze_shows_the_reason(fake: FakeWorld) -> None:
    await approved(fake)
    assert (await fake.status("ChangeRequest", "chg-1"))["waitsFor"] == "approved by alice; a promotion may use it"
    await fake.freeze()
    await fake.settle()
    waits = (await fake.status("ChangeRequest", "chg-1"))["waitsFor"]
    assert waits.startswith("approved by alice; may not start now: production: Freeze: freeze ")


async def test_an_approved_emergency_does_not_seem_to_wait_for_what_it_skips() -> None:
    bank = Bank()
    await bank.settle()
    await bank.approve_rules()
    release = await bank.build("payments", "2.4.0")
    await bank.emergency("inc-77", release)
    await bank.settle()
    bank.decide("ChangeRequest", "payments", "inc-77", "erin", role="ecab")
    await bank.settle()
    # The calendar has no change window for emergencies, and the environment requires one.
    assert (await bank.status("ChangeRequest", "inc-77"))["waitsFor"] == "approved by erin; a promotion may use it"


async def test_a_change_that_expires_unused_says_why_its_approval_no_longer_counts(fake: FakeWorld) -> None:
    now = fake.clock.now()
    times = {"start": (now + timedelta(hours=2)).isoformat(), "end": (now + timedelta(hours=4)).isoformat()}
    await approved(fake, schedule=times)
    await fake.advance(hours=4)
    found = await fake.status("ChangeRequest", "chg-1")
    assert (found["phase"], found["approvalsSummary"]) == ("Expired", "0/1 cab")
    assert [(each["index"], each["reason"]) for each in found["voidApprovals"]] == [(0, "Expired")]


async def test_a_change_that_was_carried_out_gets_no_conflicts_with_later_ones(fake: FakeWorld) -> None:
    now = fake.clock.now()
    times = {"start": now.isoformat(), "end": (now + timedelta(hours=4)).isoformat()}
    await approved(fake, schedule=times)
    await fake.promote("payments-1.0.0", "production")
    await fake.settle()
    await fake.change("chg-2", await fake.release("1.1.0"), schedule=times)
    await fake.settle()
    for name in ("chg-1", "chg-2"):
        assert (await fake.status("ChangeRequest", name)).get("conflicts", []) == []


async def test_a_deferral_is_recorded_as_one_withdraws_the_own_approval_and_is_not_final(fake: FakeWorld) -> None:
    await approved(fake)
    status = await fake.status("ChangeRequest", "chg-1")
    who = status["approvals"][0]["by"]
    deferral = signed(
        who,
        (),
        1,
        **decision_fields(
            "cab",
            "Deferred",
            status["planDigest"],
            "after the load test",
            on_behalf_of=None,
            confirms=(),
            accepts_loss_of=(),
            takes_back=(),
        ),
    )
    await fake.write_status("ChangeRequest", "chg-1", {"approvals": [*status["approvals"], deferral]})
    await fake.settle()
    assert await authorized(fake) == ("False", "NotAuthorized")
    (record,) = fake.records(AuditAction.DEFERRED)
    assert (record.spec.by, record.spec.facts["comment"]) == (who, "after the load test")
    answer = '{"role":"requester","generation":1,"answers":[1],"comment":"ANSWER"}'
    assert answer in (await fake.status("ChangeRequest", "chg-1"))["howToSubmit"]
    assert not fake.records(AuditAction.WITHDRAWN)
    await fake.approve("chg-1")
    await fake.settle()
    assert await authorized(fake) == ("True", "Authorized")
