"""Shows why an error has interrupted a running promotion, and ends the promotion if waiting is pointless.

For example, the target's cluster stops answering in the middle of a deployment.
"""

from contextlib import suppress
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.common import format_duration, parse_duration, shortened
from lockflight.api.environment import Environment
from lockflight.api.promotion import Phase, Promotion
from lockflight.policy.promotions.expected_duration import DEFAULT_TIMEOUT
from lockflight.ports.errors import PortError
from lockflight.ports.operator import Severity
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.promotions.phases import end_promotion
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.status import write_status
from lockflight.workflow.targets.deployers.run import CANNOT_CONTINUE

_MAX_CAUSE_LENGTH: Final = 320


async def report_interruption(deps: Deps, promotion: Promotion, cause: str, *, outage: bool) -> datetime:
    """Write why the execution cannot continue. Returns when to try again.

    An ``outage`` is waited for until somebody aborts the promotion. Anything else, and an abort that cannot be carried
    out, ends it once the environment's timeout has passed since the first interruption.
    """
    promotion, now = deps.store.promotion(promotion.metadata.uid) or promotion, deps.clock.now()
    # What cannot be written now is written after the next attempt.
    with suppress(PortError):
        if promotion.status.execution is not None and promotion.status.is_executing:
            await _report(deps, promotion, shortened(cause, _MAX_CAUSE_LENGTH), now, outage=outage)
    return now + deps.options.plan_retry


async def _report(deps: Deps, promotion: Promotion, cause: str, now: datetime, *, outage: bool) -> None:
    execution, meta = promotion.status.execution, promotion.metadata
    assert execution is not None  # noqa: S101  checked by the caller
    since = execution.interrupted_at or now
    timeout = parse_duration(_timeout(deps, promotion))
    if outage and not promotion.spec.abort:
        advice = f"it is tried again until you run lockflight -n {meta.namespace} abort {meta.name}"
    elif now < since + timeout:
        advice = f"it is tried again until {since + timeout:%Y-%m-%d %H:%M:%S} UTC, and then ends"
    else:
        await deps.fence()
        phase = Phase.ABORTED if promotion.spec.abort else Phase.FAILED
        message = (
            f"could not continue for {format_duration(timeout)}: {cause}; left as it is: when that is fixed, promote "
            "the release that should run there"
        )
        failure = execution.failure or f"An error kept it from continuing for {format_duration(timeout)}"
        status = promotion.status.with_fields(execution=execution.with_fields(remediation="Hold", failure=failure))
        await end_promotion(deps, promotion, phase, phase.value, message, status=status)
        return
    message = shortened(f"{CANNOT_CONTINUE}: {cause}; {advice}", 512)
    status = promotion.status.with_fields(
        waits_for=message, execution=execution.with_fields(interrupted_at=since, stuck=True)
    )
    await write_status(deps, promotion, status, guarded=True)
    if execution.interrupted_at is None:
        deps.events.emit(promotion, Severity.WARNING, reasons.CANNOT_EVALUATE, message)


def _timeout(deps: Deps, promotion: Promotion) -> str:
    environment = deps.store.get(Environment, promotion.metadata.namespace, promotion.spec.environment_ref.name)
    return (effective_environment(deps, environment).spec.timeout if environment else None) or DEFAULT_TIMEOUT
