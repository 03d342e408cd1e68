"""Retention changes nothing about what is recorded of work by hand."""

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangeRequest
from tests.workflow.played_once import played_once
from tests.workflow.retention import prune
from tests.workflow.targets.test_routine_work import RECORD, Production


@pytest.fixture
@played_once
async def production():
    return await Production().start()


def _changes_by_hand(production):
    changes = production.world.process.store.list(ChangeRequest)
    return {each.metadata.name: each.status.phase for each in changes if not each.spec.release}


async def _reviewed_access(production, record):
    await production.open_guard()
    await production.change_namespace(break_glass=None)
    await production.world.review(record)
    await production.world.settle()


async def test_emergency_access_goes_into_an_open_record_after_the_first_record_has_left(production):
    await _reviewed_access(production, RECORD)
    await production.world.advance(days=60)
    await _reviewed_access(production, f"{RECORD}-2")
    await production.world.advance(days=40)
    await prune(production.world)
    assert _changes_by_hand(production) == {f"{RECORD}-2": "Closed"}
    await production.open_guard()
    (to_review,) = (name for name, phase in _changes_by_hand(production).items() if phase == "Review")
    assert production.world.records(AuditAction.GUARD_OPENED)[-1].spec.subject.name == to_review


@pytest.mark.parametrize("change", ["repair", RECORD])
async def test_a_reviewed_edit_that_is_still_there_does_not_become_a_new_unauthorized_change(production, change):
    if change == "repair":
        await production.plan_activity()
        await production.open_guard(change)
    production.set_image()
    await production.look()
    await production.change_namespace(break_glass=None)
    await production.world.advance(hours=4)
    await production.world.review(change)
    await production.look()
    assert _changes_by_hand(production) == {change: "Closed"}
    recorded = len(production.facts(AuditAction.UNAUTHORIZED))
    await production.world.advance(days=100)
    await prune(production.world)
    await production.look()
    assert len(production.facts(AuditAction.UNAUTHORIZED)) == recorded
    production.edits.clear()
    await production.look()
    await prune(production.world)
    assert _changes_by_hand(production) == {}
