"""Prints the short answer of ``why`` from the next steps in a status: who has to do what, how, and why."""

from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import Final

import click

from lockflight.api.next_steps import NextStep
from lockflight.api.promotion import Phase, Promotion
from lockflight.cli import output
from lockflight.insight.common.wording import one_line
from lockflight.insight.steps.wording import answer, describe_step, is_due, role_name, who_is_next
from lockflight.policy.promotions.progress import causes

_AT_REST: Final = (Phase.WAITING, Phase.ON_HOLD, Phase.AWAITING_VERIFICATION, Phase.AWAITING_SIGN_OFF)


def is_at_rest(promotion: Promotion) -> bool:
    """Whether it waits for people or for a time, so that its steps say all. Clusters and measurements need more."""
    status = promotion.status
    return status.phase in _AT_REST and not (status.execution and (status.waves or status.watch or status.soak))


def show_steps(name: str, steps: Sequence[NextStep], now: datetime) -> None:
    """Three lines on the first step: who has to do what, how, and why. Then one line for each of the others."""
    if not steps:
        return
    first, *others = steps
    people: dict[str, str] = {}
    for step in others:
        if step.who is not None and role_name(step.who) != role_name(first.who or ""):
            people.setdefault(role_name(step.who), who_is_next(step))
    output.heading(answer(name, steps, now) + (f"; also needed: {', '.join(people.values())}" if people else ""))
    if first.command:
        output.line(f"next: {first.command}", 2)
    if first.why:
        output.line(f"why: {first.why}", 2)
    for step in others:
        is_possible = is_due(step, now)
        command = f": {step.command}" if is_possible and step.command else ""
        output.line(f"{'also' if is_possible else 'then'}: {describe_step(step, now)}{command}", 2)
    click.echo()


def show_state(promotion: Promotion, steps: Sequence[NextStep], remarks: Iterable[str]) -> None:
    """Print the phase, the ``remarks`` on the route, and each closed gate, with its message unless that was shown."""
    output.heading(f"{promotion.metadata.name}: {promotion.status.phase}")
    for text in remarks:
        output.line(text, 2)
    for gate in causes(promotion):
        message = "" if steps and gate.message in (steps[0].why or "") else f": {gate.message}"
        click.echo(f"  {click.style('…', fg='yellow')} {one_line(f'{gate.name} {gate.reason}{message}')}")
