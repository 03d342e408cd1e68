"""The deletion of a guarded namespace is recorded like any other write there."""

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.handlers.controller import reconcile
from lockflight.workflow.runtime.keys import Key
from lockflight.workflow.targets.access.deleted_namespaces import missing_namespaces
from tests.workflow.played_once import played_once
from tests.workflow.targets.test_routine_work import RECORD, TARGET, Production

DELETION = {"object": f"Namespace {TARGET}", "what": "was deleted"}
FINDING = f"Namespace/{TARGET}: was deleted"


@pytest.fixture
@played_once
async def production():
    return await Production().start()


async def _look_at_missing(production):
    deps = production.world.process.deps
    for name in missing_namespaces(deps):
        await reconcile(deps, Key("Namespace", "", name))
    await production.world.settle()


async def _vanish(production):
    del production.world.cluster.namespaces[TARGET]
    production.world.process.store.remove_namespace(TARGET)
    await _look_at_missing(production)


async def test_with_emergency_access_it_is_listed_once_and_needs_a_review(production):
    await production.open_guard()
    await production.change_namespace(terminating=True)
    assert (FINDING in production.unauthorized(), production.facts(AuditAction.GUARD_CLOSED)) == (True, [])
    await _vanish(production)
    await _look_at_missing(production)
    (closed,) = production.facts(AuditAction.GUARD_CLOSED)
    assert (closed["openedBy"], closed["writes"]) == ("ines", [DELETION])
    status = await production.world.status("ChangeRequest", RECORD)
    assert (status["phase"], "closedAt" in status["openings"][0]) == ("Review", True)
    assert production.unauthorized().count(FINDING) == 1


async def test_under_an_activity_it_is_listed_and_not_unauthorized(production):
    await production.plan_activity()
    await production.open_guard("repair")
    await production.change_namespace(terminating=True)
    await _vanish(production)
    (opening,) = (await production.world.status("ChangeRequest", "repair"))["openings"]
    assert (opening["writes"], production.unauthorized()) == ([DELETION], [])


async def test_an_activity_that_had_ended_does_not_cover_it(production):
    await production.plan_activity()
    await production.open_guard("repair")
    await production.change_namespace(break_glass=None)
    await _vanish(production)
    assert production.unauthorized() == [FINDING]


async def test_it_is_found_after_an_outage(production):
    del production.world.cluster.namespaces[TARGET]
    await production.world.restart()
    await _look_at_missing(production)
    assert production.unauthorized() == [FINDING]


async def test_a_namespace_that_only_the_store_lacks_is_not_deleted(production):
    production.world.process.store.remove_namespace(TARGET)
    await reconcile(production.world.process.deps, Key("Namespace", "", TARGET))
    assert production.unauthorized() == []


async def test_the_planned_way_is_no_unauthorized_change(production):
    world = production.world
    await world.change("out", "payments-1.0.0", "Manual", action="Remove")
    removal = await world.promote("payments-1.0.0", "production", name="out", action="Remove")
    await world.settle()
    await world.approve("out")
    await world.settle()
    assert await world.phase(removal) == "Succeeded"
    await production.change_namespace(labels={}, settings=frozenset())
    await production.change_namespace(terminating=True)
    await _vanish(production)
    assert production.unauthorized() == []


async def test_the_audit_trail_has_it_when_the_environment_is_gone(production):
    await production.world.delete("Environment", "production")
    await production.world.settle()
    await production.open_guard()
    await production.change_namespace(terminating=True)
    await production.reconcile()
    (opened,), (closed,) = map(production.facts, (AuditAction.GUARD_OPENED, AuditAction.GUARD_CLOSED))
    assert (opened["openedBy"], opened["reason"], closed["writes"]) == ("ines", "INC-1", [DELETION])
