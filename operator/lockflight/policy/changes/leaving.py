"""The steps that lead away from a change under which a release cannot go on. Gates return them, too."""

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.next_steps import REQUESTER, NextStep, StepAction
from lockflight.policy.changes.standard import can_become_normal
from lockflight.policy.terms.steps import AS_NORMAL_CHANGE, SECURITY_IMPACT, patch_spec, step


def cancel_step(change: ChangeRequest, why: str | None) -> NextStep:
    """Nothing can be deployed under the change."""
    name = change.metadata.name
    return step(
        StepAction.END,
        REQUESTER,
        f"cancel change {name}",
        change,
        why=why,
        command=f"lockflight -n {change.metadata.namespace} change cancel {name} --reason WHY",
        kubectl=patch_spec(change, {"cancel": {"reason": "WHY"}}),
    )


def instead_of_edit(change: ChangeRequest, why: str | None) -> NextStep:
    """The step for a change that would need an edit, and cannot be edited anymore."""
    cause = "it has been used" if change.status.used_by else "somebody has decided on it"
    return make_way(change, f"{why}; it is too late to edit this one, because {cause}")


def make_way(change: ChangeRequest, why: str) -> NextStep:
    """Once the change is canceled, the steps ask for another one."""
    cancel = cancel_step(change, why)
    return cancel.with_fields(action=StepAction.EDIT_CHANGE, what=f"{cancel.what}, to make way for another")


def normal_change_step(change: ChangeRequest, why: str) -> NextStep:
    """The way from a standard change to a normal one."""
    if not can_become_normal(change):
        return instead_of_edit(change, why)
    name, spec = change.metadata.name, AS_NORMAL_CHANGE
    command = f"lockflight -n {change.metadata.namespace} change edit {name} --normal --assessment RISK"
    if change.spec.impact is None or not change.spec.impact.security:
        command, spec = f"{command} --security-impact IMPACT", {**spec, **SECURITY_IMPACT}
    what, patch = f"make change {name} a normal one", patch_spec(change, spec)
    return step(StepAction.EDIT_CHANGE, REQUESTER, what, change, why=why, command=command, kubectl=patch)
