"""The part of gate Binding for values: what people wrote reaches the chart, or the release waits."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Final

from lockflight.api.fixes import UndoneFix
from lockflight.api.next_steps import NextStep, StepAction
from lockflight.policy.changes.fixes.acceptance import judged_values
from lockflight.policy.gates.plan_problems import closed_by
from lockflight.policy.observed import if_read
from lockflight.policy.snapshot import GateInput
from lockflight.policy.terms.plan import PlanProblem
from lockflight.policy.terms.steps import step
from lockflight.policy.terms.undone_text import (
    accept_command,
    describe_undone,
    describe_values,
    how_to_accept,
    what_it_would_do,
)
from lockflight.policy.terms.verdicts import RECHECK_INTERVAL, Verdict, waiting

_MAX_MESSAGE: Final = 4096


def with_values(otherwise: Verdict, inputs: GateInput, now: datetime) -> Verdict:
    """The verdict of gate Binding, given the one about everything else."""
    if not otherwise.open:
        return otherwise
    if isinstance(inputs.observed.lost_values, PlanProblem):
        return closed_by(inputs.observed.lost_values, inputs, now)
    judged = judged_values(inputs, if_read(inputs.observed.lost_values, ()), now)
    stopping = [each.lost for each in judged if each.stops]
    if not stopping:
        told = (otherwise.message, *(describe_undone(each.row) for each in judged))
        return replace(otherwise, message="; ".join(told)[:_MAX_MESSAGE])
    steps = [each.step.with_fields(why=each.problem) for each in stopping]
    steps += _accepting(inputs, [each.row for each in judged if each.row.roles])
    message = describe_values(stopping, inputs.objects.bulk_change or inputs.change)[:_MAX_MESSAGE]
    # No event tells of a ConfigMap or a Secret that was corrected.
    return waiting(stopping[0].reason, message, *steps, retry_at=now + RECHECK_INTERVAL)


def _accepting(s: GateInput, rows: Sequence[UndoneFix]) -> Iterator[NextStep]:
    """Only once a change has a plan that can be approved."""
    change = s.objects.bulk_change or s.change
    if change is None or (patch := how_to_accept(change, rows)) is None:
        return
    role = next(role for each in rows for role in each.roles or ())
    yield step(
        StepAction.ACCEPT_LOSS,
        role,
        f"decide whether change {change.metadata.name} may {what_it_would_do(rows)}",
        change,
        why="; ".join(each.message for each in rows),
        command=accept_command(change, rows, role),
        kubectl=patch,
    )
