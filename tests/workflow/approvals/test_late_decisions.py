"""Decisions about objects whose end is only in the archive are recorded, and exactly once."""

from datetime import timedelta

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.policy.audit import archive
from lockflight.policy.audit.archive import read_record, stack_folder
from lockflight.workflow.audit import archive as archiver
from tests.trails import verify_records
from tests.workflow.retention import archive_records, with_archive
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld


async def _signed_off(world: FakeWorld) -> str:
    await world.environment("first", {**INTEGRATION, "exit": {"signOffs": [{"role": "business", "count": 2}]}})
    promotion = await world.promote(await world.release("1.0.0"), "first")
    await world.settle()
    for person in ("bea", "ben"):
        await world.sign_off(promotion, person)
    await world.settle()
    assert await world.phase(promotion) == "Succeeded"
    return promotion


async def _withdraw(world: FakeWorld, promotion: str, person: str) -> None:
    await world.sign_off(promotion, person, decision="Withdrawn")
    await world.settle()


async def _archive_everything(world: FakeWorld) -> None:
    """Let 100 days pass, archive all records up to now, and start an operator that has not seen them."""
    await world.advance(days=100)
    await world.freeze(f"stop-{world.clock.now():%Y%m%d}")
    await world.settle()
    await archive_records(world)
    await world.restart()


async def _people(world: FakeWorld, action: AuditAction) -> list[str]:
    """Who is named by the records of that action, in the whole chain. No decision is in it twice."""
    await archive_records(world, timedelta(days=10_000))
    files = sorted(
        each for each in with_archive(world).contents.items() if each[0].startswith(stack_folder(world.stack))
    )
    records = [read_record(*each) for each in files]
    assert verify_records(world.stack, records) == ()
    return [each.spec.by for each in records if each.spec.action is action]


async def test_each_withdrawn_sign_off_is_recorded_once(fake):
    promotion = await _signed_off(fake)
    for person in ("bea", "ben"):
        await _archive_everything(fake)
        await _withdraw(fake, promotion, person)
    await _archive_everything(fake)
    assert await _people(fake, AuditAction.WITHDRAWN) == ["bea", "ben"]


async def test_a_withdrawal_is_recorded_although_records_left_before_the_operator_got_to_it(fake):
    promotion = await _signed_off(fake)
    await _archive_everything(fake)
    await fake.advance(days=100)
    await fake.sign_off(promotion, "bea", decision="Withdrawn")
    await fake.watch()
    await archive_records(fake)
    await fake.restart()
    assert await _people(fake, AuditAction.WITHDRAWN) == ["bea"]


async def _no_list(*_):
    return None


@pytest.mark.parametrize(
    "without_list", [(archiver, "recorded_late_decisions", _no_list), (archive, "MOST_KEPT", 1)], ids=["old", "full"]
)
async def test_a_withdrawal_that_was_archived_without_the_list_is_not_repeated(fake, monkeypatch, without_list):
    promotion = await _signed_off(fake)
    await _withdraw(fake, promotion, "bea")
    with monkeypatch.context() as patched:
        patched.setattr(*without_list)
        await _archive_everything(fake)
    assert "keptLateDecisions" not in fake.records(AuditAction.ARCHIVED)[-1].spec.facts
    await _archive_everything(fake)
    await _withdraw(fake, promotion, "ben")
    assert await _people(fake, AuditAction.WITHDRAWN) == ["bea", "ben"]


async def test_a_withdrawn_approval_of_a_closed_change_is_recorded_once(fake):
    await fake.approved()
    await fake.settle()
    await fake.review("chg-1")
    await fake.advance(days=1)
    assert (await fake.status("ChangeRequest", "chg-1"))["phase"] == "Closed"
    await _archive_everything(fake)
    await fake.approve("chg-1", decision="Withdrawn")
    await fake.settle()
    await _archive_everything(fake)
    assert await _people(fake, AuditAction.WITHDRAWN) == ["alice"]


async def test_an_expired_change_that_is_edited_does_not_repeat_its_records(fake):
    await fake.environment("production", PRODUCTION)
    await fake.change("chg", await fake.release("1.0.0"))
    await fake.settle()
    await fake.approve("chg")
    await fake.settle()
    await fake.advance(days=100)
    assert (await fake.status("ChangeRequest", "chg"))["phase"] == "Expired"
    await _archive_everything(fake)
    await fake.edit("ChangeRequest", "chg", reason="once more")
    await fake.settle()
    assert (await fake.status("ChangeRequest", "chg"))["phase"] != "Expired"
    assert await _people(fake, AuditAction.APPROVED) == ["alice"]
