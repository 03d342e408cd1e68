"""Builds the next steps for a change under which a release cannot go on: cancel it, or make it a normal change.

A step tells a person what to do, with the command. The status of a change and the gates return the same ones.
"""

from datetime import datetime

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType
from lockflight.api.next_steps import REQUESTER, NextStep, StepAction, StepObject
from lockflight.policy.common.steps import AS_NORMAL_CHANGE, SECURITY_IMPACT, name_of, patch_spec, step
from lockflight.policy.common.verdicts import Verdict, waiting


def cancel_step(change: ChangeRequest | StepObject, why: str | None) -> NextStep:
    """Return the step that cancels a change under which nothing can be deployed."""
    named = name_of(change)
    name = named.name
    return step(
        StepAction.END,
        REQUESTER,
        f"cancel change {name}",
        change,
        why=why,
        command=f"lockflight -n {named.namespace} change cancel {name} --reason WHY",
        kubectl=patch_spec(change, {"cancel": {"reason": "WHY"}}),
    )


def instead_of_edit(change: ChangeRequest, why: str | None) -> NextStep:
    """The step for a change that would need an edit, and cannot be edited anymore."""
    cause = "it has been used" if change.status.used_by else "somebody has decided on it"
    return make_way(change, f"{why}; it is too late to edit this one, because {cause}")


def make_way(change: ChangeRequest, why: str) -> NextStep:
    """Return the step that cancels a change in favor of another one, which the next steps then ask for."""
    cancel = cancel_step(change, why)
    return cancel.with_fields(action=StepAction.EDIT_CHANGE, what=f"{cancel.what}, to make way for another")


def can_become_normal(change: ChangeRequest) -> bool:
    """Whether a standard change may be edited into a normal one. The API server refuses after a decision or a use."""
    return change.spec.type is ChangeType.STANDARD and not (change.status.approvals or change.status.used_by)


def normal_change_step(change: ChangeRequest, why: str) -> NextStep:
    """Return the step that makes a standard change a normal one, or cancels it if it is too late for that."""
    if not can_become_normal(change):
        return instead_of_edit(change, why)
    name, spec = change.metadata.name, AS_NORMAL_CHANGE
    command = f"lockflight -n {change.metadata.namespace} change edit {name} --normal --assessment RISK"
    if change.spec.impact is None or not change.spec.impact.security:
        command, spec = f"{command} --security-impact IMPACT", {**spec, **SECURITY_IMPACT}
    what, patch = f"make change {name} a normal one", patch_spec(change, spec)
    return step(StepAction.EDIT_CHANGE, REQUESTER, what, change, why=why, command=command, kubectl=patch)


def needs_normal_change(change: ChangeRequest, reason: str, message: str, retry_at: datetime | None = None) -> Verdict:
    """The verdict on a standard change that its pattern does not permit."""
    return waiting(reason, message, normal_change_step(change, message), retry_at=retry_at)
