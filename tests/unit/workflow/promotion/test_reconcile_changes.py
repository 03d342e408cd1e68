"""What a promotion writes to its change: requests to read the ticket, the use, and the debts of an emergency."""

from dataclasses import replace

import pytest

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeType
from lockflight.api.promotion import Action, Outcome
from lockflight.policy.changes.bulk import part_for_stack
from lockflight.policy.changes.emergency import RATIFICATION, REVIEW
from lockflight.policy.terms.verdicts import NamedVerdict, SkippedGate, Verdict
from lockflight.ports.errors import ConflictError
from lockflight.workflow.gather.gatherer import gather_fresh
from lockflight.workflow.promotion import reconcile as module
from lockflight.workflow.runtime.keys import key_of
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
    whole = site.cluster.put(whole.with_fields(status=snapshot.change.status))
    return replace(snapshot, bulk_change=whole, changes=(part_for_stack(whole, "payments"),))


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
    change, promotion = snapshot.change, snapshot.promotion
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
    await module._request_reading(site.deps, replace(snapshot, changes=(change,), promotion=promotion), verdicts)
    assert (connector.status["changeSystem"]["readingRequestedAt"] != before) is asks


async def test_the_request_overwrites_no_newer_status_and_keeps_the_plans_of_other_stacks():
    site = await _once(_reading_is_requested)
    site.clock.advance(2 * MINUTE)
    snapshot = (await read(site, "p")).snapshot
    snapshot = as_bulk(site, replace(snapshot, promotion=with_spec(snapshot.promotion, action=Action.ROLLBACK)))
    part = snapshot.change.with_fields(status=snapshot.change.status.with_fields(plans=()))
    await module._request_reading(site.deps, replace(snapshot, changes=(part,)), (DUE,))
    assert site.deps.store.get(type(part), ROOT, "chg-all").status.plans == snapshot.bulk_change.status.plans != ()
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
    snapshot = replace(snapshot, promotion=site.set(waves=given.get("waves", ())))
    change = with_spec(snapshot.change, type=given.get("type", ChangeType.EMERGENCY))
    verdicts = (SKIPS, given.get("verdict", passed(reasons.CHANGE_CONTROL)))
    known = module._emergency_debts(replace(snapshot, changes=(change,)), verdicts, NOW)[: given.get("known", 0)]
    change = change.with_fields(status=change.status.with_fields(debts=known))
    assert [each.gate for each in module._emergency_debts(replace(snapshot, changes=(change,)), verdicts, NOW)] == owed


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
    snapshot = replace(gathered.snapshot, standard_change=standard)
    await start(site, gathered, snapshot, passed(reasons.CHANGE_CONTROL, reason))
    assert [
        each.change for each in (await site.cluster.get("StandardChange", "payments", "patches")).status.uses
    ] == uses


async def test_a_start_is_recorded_in_the_whole_bulk_change():
    site = await site_with(place="production")
    gathered = await read(site)
    snapshot = as_bulk(site, gathered.snapshot)
    async with module._sole_writer(site.deps, snapshot.promotion, snapshot):
        assert site.deps.change_writers.busy(key_of(snapshot.bulk_change))
        await start(site, gathered, snapshot, passed(reasons.CHANGE_CONTROL, approvals=(0,)))
        assert not site.deps.change_writers.busy(key_of(snapshot.bulk_change))
    (use,) = (await site.cluster.get("ChangeRequest", ROOT, "chg-all")).status.used_by
    assert (use.environment, use.approvals, site.state.change) == ("payments/production", (0,), f"{ROOT}/chg-all")


async def test_no_approval_is_used_up_where_no_change_is_required():
    site = await site_with()
    await site.change("chg", "payments-1.1.0", environments=["integration"])
    gathered, change = await read(site), await site.cluster.get("ChangeRequest", "payments", "chg")
    snapshot = replace(gathered.snapshot, changes=(change,))
    async with module._sole_writer(site.deps, snapshot.promotion, snapshot):
        assert not site.deps.change_writers.busy(key_of(change))
    await start(site, gathered, snapshot)
    assert not (await site.cluster.get("ChangeRequest", "payments", "chg")).status.used_by
