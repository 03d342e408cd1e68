"""The part of gate Binding that is about the settings of Argo CD and Flux."""

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.common import format_duration, parse_duration, shown
from lockflight.policy.environments.queue import DEFAULT_TIMEOUT, expected_duration
from lockflight.policy.environments.urgency import terms_of_promotion
from lockflight.policy.gates.plan_problems import closed_by
from lockflight.policy.observed import if_read
from lockflight.policy.snapshot import GateInput
from lockflight.policy.terms.gate_steps import platform_repairs, wait_until
from lockflight.policy.terms.verdicts import RECHECK_INTERVAL, Verdict, format_utc, waiting
from lockflight.policy.tools.settings.judgment import Effect
from lockflight.policy.tools.settings.windows import (
    Windows,
    closure,
    describe_windows,
    exempting_command,
    strict_windows,
)

_MAX_WARNINGS: Final = 3


def with_tool_settings(verdict: Verdict, inputs: GateInput, now: datetime) -> Verdict:
    """The gate's verdict, closed or with warnings if the settings call for that."""
    judgment = if_read(inputs.observed.tool_settings, None)
    if judgment is None or not verdict.open:
        return verdict
    if flaws := judgment.stopping(_mildest_effect(inputs)):
        return closed_by(flaws[0].problem, inputs, now)
    worst_first = sorted(judgment.flaws, key=lambda each: each.effect, reverse=True)
    warnings = shown((each.message for each in worst_first), _MAX_WARNINGS + 1)
    return _check_windows(inputs, judgment.windows, now) or replace(
        verdict, message="; ".join([verdict.message, *warnings])
    )


def _mildest_effect(inputs: GateInput) -> Effect:
    if inputs.rollback:
        return Effect.STOPS_EVERYTHING
    return Effect.STOPS_DEPLOYMENTS if terms_of_promotion(inputs) else Effect.STOPS_ORDINARY_DEPLOYMENTS


def _check_windows(inputs: GateInput, windows: Sequence[Windows], now: datetime) -> Verdict | None:
    """No emergency can skip them, because Argo CD enforces them."""
    needed = _time_needed(inputs)
    closed = closure(windows, now, needed)
    if closed is None or (closed.opens is not None and _is_later_cluster(inputs)):
        return None
    message = f"{describe_windows(closed.windows)} block syncs"
    if closed.begins is not None:
        message += f" from {format_utc(closed.begins)} on, before a deployment and its rollback could end"
    if closed.opens is not None:
        message += f"; the promotion starts at {format_utc(closed.opens)}"
    else:
        message += f"; no opening {f'of {format_duration(needed)} ' if needed else ''}is in sight"
    command = exempting_command(strict_windows(windows))
    if closed.opens is None or _is_urgent(inputs):
        step = platform_repairs(inputs.request, "let Lockflight through the sync windows", command)
    else:
        step = wait_until(inputs.request, f"a sync window of Argo CD in {inputs.effective.name}", closed.opens)
        message += f". To let Lockflight through, run {command}"
    # Nothing watches the windows, so they are read again soon, even if they open much later.
    retry_at = min(filter(None, (closed.opens, now + RECHECK_INTERVAL)))
    return replace(waiting(reasons.SYNC_WINDOW_CLOSED, message, step, retry_at=retry_at), opens_at=closed.opens)


def _is_later_cluster(inputs: GateInput) -> bool:
    """Its windows are checked again when it is its turn. They may never be open together with those of the first."""
    pending = [wave.cluster for wave in inputs.observed.waves if wave.state == "Pending"]
    return inputs.environment.cluster in pending[1:]


def _is_urgent(inputs: GateInput) -> bool:
    return inputs.rollback or bool(terms_of_promotion(inputs))


def _time_needed(inputs: GateInput) -> timedelta:
    """A deployment that hangs is rolled back after its timeout. A rollback or an emergency takes any opening."""
    if _is_urgent(inputs):
        return timedelta()
    return expected_duration(inputs).duration + parse_duration(inputs.effective.spec.timeout or DEFAULT_TIMEOUT)
