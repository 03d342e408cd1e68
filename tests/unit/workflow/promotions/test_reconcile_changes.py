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
from tests.unit.workflow.promotions.site import API, MINUTE, NOW, Site, _once, site_with, waves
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


def as_bulk(site, gate_input):
    """The same change, but for several stacks, as the gatherer presents it."""
    whole = bulk_change(release=gate_input.release.metadata.name)
    (plan,) = gate_input.change.status.plans
    plans = [plan.with_fields(environment=f"{stack}/production") for stack in ("payments", "ledger")]
    whole = site.cluster.put(whole.with_fields(status=gate_input.change.status.with_fields(plans=tuple(plans))))
    return altered(gate_input, bulk_change=whole, changes=(part_for_stack(whole, "payments"),))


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
    gate_input = (await read(site, "p")).gate_input
    change, promotion = gate_input.change, gate_input.request.actual_promotion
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
        site.deps, altered(gate_input, changes=(change,), request=Request.of(promotion)), verdicts
    )
    assert (connector.status["changeSystem"]["readingRequestedAt"] != before) is asks


async def test_the_request_goes_to_the_whole_bulk_change_and_overwrites_no_newer_status():
    site = await _once(_reading_is_requested)
    site.clock.advance(2 * MINUTE)
    gate_input = (await read(site, "p")).gate_input
    gate_input = as_bulk(
        site,
        replace(gate_input, request=Request.of(with_spec(gate_input.request.actual_promotion, action=Action.ROLLBACK))),
    )
    await module._request_reading(site.deps, gate_input, (DUE,))
    stored = site.deps.store.get(ChangeRequest, ROOT, "chg-all")
    assert (stored.spec, stored.status.plans) == (
        gate_input.objects.bulk_change.spec,
        gate_input.objects.bulk_change.status.plans,
    )
    assert stored.status.change_system.reading_requested_at == site.clock.now().replace(microsecond=0)
    site.clock.advance(MINUTE)
    with pytest.raises(ConflictError):
        await module._request_reading(site.deps, gate_input, (DUE,))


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
    gate_input = (await read(site)).gate_input
    gate_input = replace(gate_input, request=Request.of(site.set(waves=given.get("waves", ()))))
    change = with_spec(gate_input.change, type=given.get("type", ChangeType.EMERGENCY))
    verdicts = (SKIPS, given.get("verdict", passed(reasons.CHANGE_CONTROL)))
    known = module._emergency_debts(altered(gate_input, changes=(change,)), verdicts, NOW)[: given.get("known", 0)]
    change = change.with_fields(status=change.status.with_fields(debts=known))
    assert [
        each.gate for each in module._emergency_debts(altered(gate_input, changes=(change,)), verdicts, NOW)
    ] == owed


async def start(site, gathered, gate_input, *verdicts):
    """Until Helm would begin."""

    def die():
        raise Killed

    site.before(f"upgrade {API}", die)
    with pytest.raises(Killed):
        await module._start(site.deps, replace(gathered, gate_input=gate_input), verdicts)


@pytest.mark.parametrize(("reason", "uses"), [("Approved", ["chg"]), (reasons.BACK_OUT, [])])
async def test_a_start_counts_as_a_use_of_the_standard_change_unless_it_backs_out(reason, uses):
    site = await site_with(place="production")
    gathered, standard = await read(site), site.cluster.put(standard_change())
    gate_input = altered(gathered.gate_input, standard_change=standard)
    await start(site, gathered, gate_input, passed(reasons.CHANGE_CONTROL, reason))
    assert [
        each.change for each in (await site.cluster.get("StandardChange", "payments", "patches")).status.uses
    ] == uses


async def test_a_start_is_recorded_in_the_whole_bulk_change(monkeypatch):
    site = await site_with(place="production")
    gathered, seal = await read(site), AsyncMock()
    monkeypatch.setattr(module.trail, "seal_change", seal)
    gate_input = as_bulk(site, gathered.gate_input)
    async with module._sole_writer(site.deps, gate_input.request.actual_promotion, gate_input):
        assert site.deps.change_writers.busy(key_of(gate_input.objects.bulk_change))
        await start(site, gathered, gate_input, passed(reasons.CHANGE_CONTROL, approvals=(0,)))
        assert not site.deps.change_writers.busy(key_of(gate_input.objects.bulk_change))
    (use,) = (await site.cluster.get("ChangeRequest", ROOT, "chg-all")).status.used_by
    assert (use.environment, use.approvals, site.state.change) == ("payments/production", (0,), f"{ROOT}/chg-all")
    assert seal.call_args.args[1].status.used_by == (use,)


async def test_no_approval_is_used_up_where_no_change_is_required():
    site = await site_with()
    await site.change("chg", "payments-1.1.0", environments=["integration"])
    gathered, change = await read(site), await site.cluster.get("ChangeRequest", "payments", "chg")
    gate_input = altered(gathered.gate_input, changes=(change,))
    async with module._sole_writer(site.deps, gate_input.request.actual_promotion, gate_input):
        assert not site.deps.change_writers.busy(key_of(change))
    await start(site, gathered, gate_input)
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
    gate_input, slot = altered((await read(site)).gate_input, **given), Mock(side_effect=Killed)
    monkeypatch.setattr(module, "expected_input", lambda *_: gate_input)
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
    await start(site, gathered, gathered.gate_input, passed(reasons.CHANGE_CONTROL, reason))
    (use,) = await site.uses("chg")
    assert (len(use.get("freezes", ())), len(site.sealed(AuditAction.OVERRIDDEN, "stop"))) == (overrides, overrides)
