"""Builds the next steps that ask people to approve a rule (an Environment, a calendar, or a freeze) or its edit."""

from collections.abc import Iterator

from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.in_force import as_written
from lockflight.api.models import Rule
from lockflight.api.next_steps import NextStep, StepAction
from lockflight.policy.approvals.separation_of_duties import editors_of, same_person
from lockflight.policy.calendar.unplaced import holds_in
from lockflight.policy.common.kubectl import approve_command, how_to_approve
from lockflight.policy.common.steps import step


def rule_steps(rule: Rule, purpose: str = "") -> Iterator[NextStep]:
    """The approvals that a rule, or its edit, waits for. ``purpose`` says what that edit does."""
    meta, status = rule.metadata, rule.status
    current = (
        each
        for each in status.approvals
        if (each.generation, each.plan_digest) == (meta.generation, status.plan_digest)
    )
    last = {(same_person(each.decider), each.role): each.decision for each in current}
    for need in status.roles_asked if status.how_to_approve else ():
        decided = (person for (person, role), decision in last.items() if (role, decision) == (need.role, "Approved"))
        yield step(
            StepAction.APPROVE,
            need.role,
            f"approve {purpose}{rule.kind} {meta.name}",
            rule,
            count=need.count,
            barred=(*editors_of(meta, "the rule"), *decided) or None,
            command=approve_command(rule, f"--role {need.role}"),
            kubectl=how_to_approve(rule, need.role, status.plan_digest),
        )


def purpose_of_edit(rule: Rule) -> str:
    """Return the ``purpose`` for ``rule_steps`` if the waiting edit lifts a freeze or ends a hold; else empty."""
    written = as_written(rule)
    if isinstance(written, FreezeWindow) and written.spec.lift is not None:
        return "lifting "
    ends_hold = isinstance(written, Environment) and isinstance(rule, Environment) and _holds(rule) - _holds(written)
    return "the edit of " if ends_hold else ""


def _holds(environment: Environment) -> set[str]:
    """The applications that are on hold there. An empty name stands for all."""
    held = set(holds_in(environment))
    return held | {""} if environment.spec.hold else held
