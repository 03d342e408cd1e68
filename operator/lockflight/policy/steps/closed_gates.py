"""Selects the closed gates of a waiting promotion that people need to act on, and combines their waits.

For example, a place in the queue says nothing if the promotion waits for next week's train. No gate is named here: each
declares its own properties, such as the "bearing" of its reasons, which is what they mean for other steps.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import datetime
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Condition
from lockflight.api.next_steps import NextStep, StepAction
from lockflight.api.promotion import GateStatus, Promotion
from lockflight.api.release import Release
from lockflight.api.routes import RouteKind
from lockflight.policy.common.verdicts import Verdict
from lockflight.policy.gates import GATES
from lockflight.policy.gates.gate import Bearing, Gate
from lockflight.policy.promotions.gate_input import GateInput
from lockflight.policy.releases.routes.status import train_gone_by

_BEARINGS: Final = {reason: each for gate in GATES.values() for reason, each in gate.bearings.items()}


def change_key(promotion: Promotion) -> tuple[str, str]:
    """Namespace and name of the promotion's change, which may be a bulk change. Without one, the name is empty."""
    stack, ref = promotion.metadata.namespace, promotion.spec.change_request_ref
    if ref is not None:
        return ref.namespace or stack, ref.name
    known = (promotion.status.change, *(gate.change for gate in promotion.status.gates))
    namespace, _, name = next(filter(None, known), "").rpartition("/")
    return namespace or stack, name


def bearing_of(cause: GateStatus | NextStep | Verdict | Condition | None) -> Bearing | None:
    """What the reason of a closed gate, of a step, or of a promotion's end means for other steps."""
    return _BEARINGS.get(cause.reason or "") if cause is not None else None


def at_its_time(
    gates: Sequence[GateStatus], start: datetime | None, ask: Callable[[], GateInput | None], now: datetime
) -> list[GateStatus]:
    """Return the closed gates as they will be when the promotion is due, if it waits for a time.

    Waits for today's queue are dropped. Gates that are open today but will be closed then, such as by a coming freeze,
    are added, so that people can act in time. That is only checked, with the input from ``ask``, if nothing but time is
    missing, or if the forecast ``start`` is later than the waits.
    """
    times = [time for each in gates if (time := _opens_at(each)) is not None]
    if not times:
        return list(gates)
    lasting = [each for each in gates if bearing_of(each) is not Bearing.ONLY_TODAY or _opens_at(each)]
    is_delayed = start is not None and start > max(times)
    if (len(lasting) > len(times) and not is_delayed) or (inputs := ask()) is None:
        return lasting
    return [*lasting, *filter(None, (_closed_when_due(gate, inputs, max(times), now) for gate in GATES.values()))]


def _opens_at(gate: GateStatus) -> datetime | None:
    first = gate.steps[0] if gate.steps and not gate.behind_blockers else None
    return first.at if first is not None and first.action is StepAction.WAIT else None


def _closed_when_due(gate: Gate, inputs: GateInput, due: datetime, now: datetime) -> GateStatus | None:
    verdict = gate.once_due(inputs, now, due) if gate.once_due else None
    if verdict is None or (verdict.opens_at is not None and verdict.opens_at <= due):
        return None
    return as_status(gate.name, verdict)


def as_status(gate: str, verdict: Verdict) -> GateStatus:
    """A verdict that no promotion has stored, in the form that the walk reads."""
    return GateStatus.model_construct(
        name=gate,
        outcome=verdict.outcome,
        reason=verdict.reason,
        message=verdict.message,
        blockers=verdict.blockers,
        behind_blockers=verdict.is_behind_blockers,
        steps=verdict.steps,
    )


def on_route(gates: Iterable[GateStatus], route: RouteKind) -> list[GateStatus]:
    """The gates that will still be closed once the release has been granted another route."""
    return [each for each in gates if not GATES[each.name].opens_on_route(each, route)]


def is_being_tested(gates: Iterable[GateStatus]) -> bool:
    """Whether the release has yet to pass an environment before this one."""
    return any(
        blocker.kind == "Environment"
        for each in gates
        if each.behind_blockers and GATES[each.name].leads_upstream
        for blocker in each.blockers or ()
    )


def can_wait_for_tests(gate: GateStatus, found: NextStep) -> bool:
    """Whether the step may turn out needless, because the gate can open while the release is being tested.

    Steps on a change never wait, as it has to be prepared meanwhile. Neither do steps that show that the release cannot
    go on, which its testers have to know.
    """
    is_for_change = found.object.kind == "ChangeRequest" or found.action is StepAction.RAISE_CHANGE
    is_held = found.action is StepAction.UNHOLD and found.object.kind == "Release"
    is_stopped = is_held or found.instead_of is not None or found.action is StepAction.END
    return GATES[gate.name].may_open_during_tests and not (is_for_change or is_stopped)


def own_steps(gate: GateStatus) -> Iterator[NextStep]:
    """The steps that the gate itself has returned. Its message is the reason for those that give no other."""
    return (each.with_fields(why=each.why or gate.message) for each in gate.steps or ())


def last_wait(
    waits: Sequence[NextStep], start: datetime | None, release: Release | None, changes: Sequence[ChangeRequest]
) -> NextStep:
    """Return one step for all waits. It lasts until the forecast ``start`` if that is later than all of them."""
    last = max(waits, key=lambda each: (each.at is not None, each.at))
    if start is None or (last.at is not None and start <= last.at):
        return last
    if last.at is None:
        return last.with_fields(at=start)
    missed = train_gone_by(release, start) if release is not None else None
    if missed is None or bearing_of(last) is Bearing.HAS_LEFT_ITS_TRAIN:
        return last.with_fields(what=f"{last.what}, and then the next time that the calendar allows", at=start)
    unscheduled = (each.status.train for each in changes if each.spec.schedule is None)
    are_bound_to_train = any(each and each.end and each.end <= start for each in unscheduled)
    again = f"once {missed.name} has left, its change has to be approved again; " if are_bound_to_train else ""
    unless = GATES[last.gate].ends_early_if if last.gate else None
    what = f"a later train, because it will miss train {missed.name}{f' unless {unless}' if unless else ''}"
    return last.with_fields(what=what, why=f"{again}{last.why}", at=start)
