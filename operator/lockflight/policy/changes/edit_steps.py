"""Builds the next steps with which a requester completes or corrects a change, each with its command.

An example is "set spec.rollbackPlan" with ``lockflight change edit``. The change's status and the gates ask for the
same steps. A change under which a promotion has started ("was used") cannot be edited, so it has to be replaced
instead.
"""

from collections.abc import Iterable, Sequence
from datetime import datetime

from lockflight.api.ballots import MissingStatement
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import FAR_AHEAD
from lockflight.api.next_steps import REQUESTER, NextStep, StepAction
from lockflight.policy.changes.dead_end_steps import instead_of_edit
from lockflight.policy.common.commands import schedule_command, step_option
from lockflight.policy.common.gate_steps import edit_change
from lockflight.policy.common.steps import (
    ASSESSMENT,
    SCHEDULE,
    SECURITY_IMPACT,
    patch_spec,
    rollback_plan,
    step,
    under_way,
)
from lockflight.policy.common.verdicts import Verdict, waiting


def until_edited(
    change: ChangeRequest, reason: str, message: str, edit: NextStep, retry_at: datetime | None = None
) -> Verdict:
    """Return a gate's verdict that waits for this ``edit``, or for another change if it is too late to edit."""
    return waiting(reason, message, unless_too_late(edit, change, message), retry_at=retry_at)


def unless_too_late(edit: NextStep, change: ChangeRequest, why: str | None = None) -> NextStep:
    """Return the ``edit``, or the step that replaces the change if that has been used."""
    return instead_of_edit(change, edit.why or why) if change.status.used_by else edit


def planning_step(change: ChangeRequest) -> NextStep:
    """Return the step of waiting for the operator, which has not planned this version of the change yet."""
    return under_way(f"the operator to plan change {change.metadata.name}", change)


def submit_step(change: ChangeRequest) -> NextStep:
    """Return the step with which a person takes the responsibility for a change that a program has created."""
    meta = change.metadata
    return step(
        StepAction.SUBMIT,
        REQUESTER,
        f"submit change {meta.name}",
        change,
        why="a program has created it, and a person has to be responsible",
        command=f"lockflight -n {meta.namespace} change submit {meta.name}",
        kubectl=change.status.how_to_submit,
    )


def completing_step(change: ChangeRequest, statements: Sequence[MissingStatement]) -> NextStep:
    """Return one edit that sets all these missing fields."""
    options, spec = list[str](), dict[str, object]()
    for statement in statements:
        if statement.field == "spec.risk.assessment":
            option, part = "--assessment RISK", ASSESSMENT
        elif statement.field == "spec.impact.security":
            option, part = "--security-impact IMPACT", SECURITY_IMPACT
        elif statement.field == "spec.schedule":
            option, part = "--schedule-start START", SCHEDULE
        else:
            # Until the targets are read, the usual plan is the best guess. The change says so if it is impossible.
            may_use_helm = change.spec.rollback_plan is None and change.spec.activity is None
            strategy = statement.proposal or ("HelmRollback" if may_use_helm else "RollForward")
            option, part = f"--strategy {strategy}{step_option(strategy)}", rollback_plan(strategy)
        options.append(option)
        spec |= part
    edit = edit_change(change, f"set {', '.join(each.field for each in statements)}", " ".join(options), spec)
    return edit.with_fields(why="; ".join(each.message for each in statements) or None)


def field_step(change: ChangeRequest, field: str, proposal: str | None = None) -> NextStep:
    """The edit of one field, such as ``spec.rollbackPlan``, for which a strategy is the ``proposal``."""
    return completing_step(change, [MissingStatement.model_construct(field=field, message="", proposal=proposal)])


def patching_step(change: ChangeRequest, what: str, spec: dict[str, object]) -> NextStep:
    """The edit of fields for which ``change edit`` has no option."""
    patch = patch_spec(change, spec)
    what = f"{what} in change {change.metadata.name}"
    return step(StepAction.EDIT_CHANGE, REQUESTER, what, change, command=patch, kubectl=patch)


def incident_time_step(change: ChangeRequest) -> NextStep:
    """Return the step that corrects the time of an incident that is said to have been opened in the future."""
    return patching_step(change, "correct spec.incident.openedAt", {"incident": {"openedAt": "TIME"}})


def last_change(changes: Iterable[ChangeRequest], environment: str) -> ChangeRequest | None:
    """Of the changes of a release, the latest one for the environment."""
    own = (each for each in changes if environment in each.spec.environments)
    return max(own, key=lambda each: each.metadata.creation_timestamp or FAR_AHEAD, default=None)


def reschedule_step(change: ChangeRequest) -> NextStep:
    """Return the step that gives an expired change a new schedule, which revives it."""
    meta = change.metadata
    return step(
        StepAction.EDIT_CHANGE,
        REQUESTER,
        f"give change {meta.name} a new schedule, and have it approved again",
        change,
        why="its schedule ended before it was used; unlike a new change, it needs no new lead time",
        command=schedule_command(meta.namespace, meta.name, "START"),
        kubectl=patch_spec(change, SCHEDULE),
    )
