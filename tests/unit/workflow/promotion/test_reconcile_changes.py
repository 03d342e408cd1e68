"""What a promotion writes to its change: requests to read the ticket, the use, and the debts of an emergency."""

from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType
from lockflight.api.environment_rules import RATIFICATION, REVIEW
from lockflight.api.promotion import Action, Outcome, Phase
from lockflight.policy.changes.bulk import part_for_stack
from lockflight.policy.common.request import Request
from lockflight.policy.common.verdicts import NamedVerdict, SkippedGate, Verdict
from lockflight.policy.gates.start_decision import Start
from lockflight.ports.errors import ConflictError
from lockflight.workflow.gates.gatherer import gather_fresh
from lockflight.workflow.promotions import reconcile as module
from lockflight.workflow.runtime.keys import key_of
from tests.unit.policy.builders import altered
from tests.unit.workflow.gather.installation import bulk_change, standard_change
from tests.unit.workflow.promotion.site import API, MINUTE, NOW, Site, _once, site_with, waves
from tests.workflow.faults import Killed
from tests.workflow.tickets import CONTROL, Connector, waiting_for_ticket
from tests.workflow.world import ROOT


def closed(gate, reason):
    return NamedVerdict(gate, Verdict(Outcome.WAITING, reason))


def passed(gate, reason="Approved", **fields):
    return NamedVerdict(gate, Verdict(Outcome.PASSED, reason, **fields))


def with_spec(obj, **fields):
    return obj.with_fields(spec=obj.spec.with_fields(**fields))


async def read(site, name="new"):
    return await gather_fresh(site.deps, await site.seen(name))


def as_bulk(site, snapshot):
    """The same change, but for several stacks, as the gatherer presents it."""
    whole = bulk_change(release=snapshot.release.metadata.name)
    (plan,) = snapshot.change.status.plans
    plans = [plan.with_fields(environment=f"{stack}/production") for stack in ("payments", "ledger")]
    whole = site.cluster.put(whole.with_fields(status=snapshot.change.status.with_fields(plans=tuple(plans))))
    return altered(snapshot, bulk_change=whole, changes=(part_for_stack(whole, "payments"),))


async def _reading_is_requested():
    site = Site()
    await (await waiting_for_ticket(site)).approve()
    return site


DUE = closed(reasons.TICKET, reasons.TICKET_READING_DUE)
DOWN = closed(reasons.TICKET, reasons.CHANGE_SYSTEM_UNAVAILABLE)
READINGS = {
    "an answer is too old": ("answered", [passed(reasons.FREEZE), DUE], True),
    "also during an outage": ("answered", [DOWN], True),
    "another gate is closed too": ("answered", [closed(reasons.FREEZE, "Frozen"), DUE], False),
    "the ticket is not approved anymore": ("reopened", [DUE], False),
    "an unanswered request stands": ("Normal", [DUE], False),
    "an emergency repeats it": ("Emergency", [passed(reasons.FREEZE), DUE], True),
    "a rollback repeats it": ("Rollback", [DUE], True),
    "but not during an outage": ("Emergency", [DOWN], False),
}


@pytest.mark.parametrize(("case", "verdicts", "asks"), READINGS.values(), ids=READINGS)
async def test_when_the_ticket_is_read_again(case, verdicts, asks):
    site = await _once(_reading_is_requested)
    connector = Connector(site)
    before = connector.status["changeSystem"]["readingRequestedAt"]
    site.clock.advance(2 * MINUTE)
    snapshot = (await read(site, "p")).snapshot
    change, promotion = snapshot.change, snapshot.request.actual_promotion
    if case in ("answered", "reopened"):
        (ticket,) = change.status.tickets
        reading = ticket.reading.with_fields(answers=change.status.change_system.reading_requested_at)
        if case == "reopened":
            reading = type(reading).model_validate(reading.dump() | {"stage": "Open", "approval": "Pending"})
        change = change.with_fields(status=change.status.with_fields(tickets=(ticket.with_fields(reading=reading),)))
    elif case == "Emergency":
        change = with_spec(change, type=ChangeType.EMERGENCY)
    elif case == "Rollback":
        promotion = with_spec(promotion, action=Action.ROLLBACK)
    await module._request_reading(
        site.deps, altered(snapshot, changes=(change,), request=Request.of(promotion)), verdicts
    )
    assert (connector.status["changeSystem"]["readingRequestedAt"] != before) is asks


async def test_the_request_goes_to_the_whole_bulk_change_and_overwrites_no_newer_status():
    site = await _once(_reading_is_requested)
    site.clock.advance(2 * MINUTE)
    snapshot = (await read(site, "p")).snapshot
    snapshot = as_bulk(
        site,
        replace(snapshot, request=Request.of(with_spec(snapshot.request.actual_promotion, action=Action.ROLLBACK))),
    )
    await module._request_reading(site.deps, snapshot, (DUE,))
    stored = site.deps.store.get(ChangeRequest, ROOT, "chg-all")
    assert (stored.spec, stored.status.plans) == (
        snapshot.objects.bulk_change.spec,
        snapshot.objects.bulk_change.status.plans,
    )
    assert stored.status.change_system.reading_requested_at == site.clock.now().replace(microsecond=0)
    site.clock.advance(MINUTE)
    with pytest.raises(ConflictError):
        await module._request_reading(site.deps, snapshot, (DUE,))


EMERGENCIES = {"changeControl": {key: CONTROL[key] for key in ("normal", "emergency")}}
SKIPS = passed(reasons.EVIDENCE, skipped_gates=(SkippedGate("Evidence", "no scan"),))
ALL = ["Evidence", RATIFICATION, REVIEW]
DEBTS = {
    "an emergency owes what it skips, its ratification, and a review": ({}, ALL),
    "a normal change owes nothing": ({"type": ChangeType.NORMAL}, []),
    "nor does backing out": ({"verdict": passed(reasons.CHANGE_CONTROL, reasons.BACK_OUT)}, []),
    "only gate ChangeControl says that it backs out": ({"verdict": passed(reasons.FREEZE, reasons.BACK_OUT)}, ALL),
    "nothing is owed where emergencies have no rules": ({"rules": {}}, []),
    "another use owes it again": ({"known": 1}, ALL),
    "a further cluster only adds what is new": ({"known": 1, "waves": waves(eu="Deployed", us="Pending")}, ALL[1:]),
}


@pytest.mark.parametrize(("given", "owed"), DEBTS.values(), ids=DEBTS)
async def test_the_debts_of_an_emergency(given, owed):
    site = await site_with(given.get("rules", EMERGENCIES), place="production")
    snapshot = (await read(site)).snapshot
    snapshot = replace(snapshot, request=Request.of(site.set(waves=given.get("waves", ()))))
    change = with_spec(snapshot.change, type=given.get("type", ChangeType.EMERGENCY))
    verdicts = (SKIPS, given.get("verdict", passed(reasons.CHANGE_CONTROL)))
    known = module._emergency_debts(altered(snapshot, changes=(change,)), verdicts, NOW)[: given.get("known", 0)]
    change = change.with_fields(status=change.status.with_fields(debts=known))
    assert [each.gate for each in module._emergency_debts(altered(snapshot, changes=(change,)), verdicts, NOW)] == owed


async def start(site, gathered, snapshot, *verdicts):
    """Until Helm would begin."""

    def die():
        raise Killed

    site.before(f"upgrade {API}", die)
    with pytest.raises(Killed):
        await module._start(site.deps, replace(gathered, snapshot=snapshot), verdicts)


@pytest.mark.parametrize(("reason", "uses"), [("Approved", ["chg"]), (reasons.BACK_OUT, [])])
async def test_a_start_counts_as_a_use_of_the_standard_change_unless_it_backs_out(reason, uses):
    site = await site_with(place="production")
    gathered, standard = await read(site), site.cluster.put(standard_change())
    snapshot = altered(gathered.snapshot, standard_change=standard)
    await start(site, gathered, snapshot, passed(reasons.CHANGE_CONTROL, reason))
    assert [
        each.change for each in (await site.cluster.get("StandardChange", "payments", "patches")).status.uses
    ] == uses


async def test_a_start_is_recorded_in_the_whole_bulk_change(monkeypatch):
    site = await site_with(place="production")
    gathered, seal = await read(site), AsyncMock()
    monkeypatch.setattr(module.trail, "seal_change", seal)
    snapshot = as_bulk(site, gathered.snapshot)
    async with module._sole_writer(site.deps, snapshot.request.actual_promotion, snapshot):
        assert site.deps.change_writers.busy(key_of(snapshot.objects.bulk_change))
        await start(site, gathered, snapshot, passed(reasons.CHANGE_CONTROL, approvals=(0,)))
        assert not site.deps.change_writers.busy(key_of(snapshot.objects.bulk_change))
    (use,) = (await site.cluster.get("ChangeRequest", ROOT, "chg-all")).status.used_by
    assert (use.environment, use.approvals, site.state.change) == ("payments/production", (0,), f"{ROOT}/chg-all")
    assert seal.call_args.args[1].status.used_by == (use,)


async def test_no_approval_is_used_up_where_no_change_is_required():
    site = await site_with()
    await site.change("chg", "payments-1.1.0", environments=["integration"])
    gathered, change = await read(site), await site.cluster.get("ChangeRequest", "payments", "chg")
    snapshot = altered(gathered.snapshot, changes=(change,))
    async with module._sole_writer(site.deps, snapshot.request.actual_promotion, snapshot):
        assert not site.deps.change_writers.busy(key_of(change))
    await start(site, gathered, snapshot)
    assert not (await site.cluster.get("ChangeRequest", "payments", "chg")).status.used_by


@pytest.mark.parametrize(
    ("phase", "given", "quiet", "alone"),
    [
        (Phase.WAITING, {}, True, False),
        (Phase.ON_HOLD, {}, False, False),
        (Phase.WAITING, {"effective": None}, False, False),
        (Phase.WAITING, {"bulk_change": bulk_change()}, True, True),
        (Phase.WAITING, {"standard_change": standard_change()}, True, True),
    ],
)
async def test_who_queues_without_saying_so_and_who_starts_alone(monkeypatch, phase, given, quiet, alone):
    site = await site_with(place="production")
    snapshot, slot = altered((await read(site)).snapshot, **given), Mock(side_effect=Killed)
    monkeypatch.setattr(module, "expected_snapshot", lambda *_: snapshot)
    monkeypatch.setattr(module, "evaluate_all", lambda *_: (passed(reasons.FREEZE),))
    monkeypatch.setattr(module, "decide", lambda *_: Start())
    monkeypatch.setattr(site.deps.deployment_slots, "slot", slot)
    with pytest.raises(Killed):
        await module.reconcile(site.deps, site.set(phase=phase))
    assert (slot.call_args.kwargs["quiet"], slot.call_args.kwargs["alone"]) == (quiet, alone)


@pytest.mark.parametrize(("reason", "overrides"), [("Approved", 1), (reasons.BACK_OUT, 0)])
async def test_an_overridden_freeze_is_recorded_but_backing_out_overrides_none(monkeypatch, reason, overrides):
    site = await site_with(place="production")
    gathered = await read(site)
    await site.freeze()
    freeze = await site.cluster.get("FreezeWindow", "payments", "stop")
    monkeypatch.setattr(module, "overridden_freezes", lambda *_: (freeze,))
    await start(site, gathered, gathered.snapshot, passed(reasons.CHANGE_CONTROL, reason))
    (use,) = await site.uses("chg")
    assert (len(use.get("freezes", ())), len(site.sealed(AuditAction.OVERRIDDEN, "stop"))) == (overrides, overrides)
