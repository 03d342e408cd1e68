"""Says why a change can no longer be edited, answered, or canceled. Pages can ask that without loading the gates."""

from lockflight.api.changerequest import BEGUN, ENDED, ChangePhase, ChangeRequest
from lockflight.policy.approvals.answers import inherited_holds, standing_deferrals


def is_ahead(change: ChangeRequest) -> bool:
    """Whether it has neither ended nor been carried out."""
    return not change.status.has_ended and change.status.phase is not ChangePhase.REVIEW


def why_not_editable(change: ChangeRequest) -> str | None:
    """Why a change stays as it is; None if its author may edit it."""
    name, phase = change.metadata.name, change.status.phase
    if change.spec.unauthorized is not None:
        return f"change {name} records what was done without permission: it can only be reviewed"
    if phase in ENDED or change.spec.cancel is not None:
        return (
            f"change {name} is {phase if phase in ENDED else ChangePhase.CANCELED}, which is final: raise another one"
        )
    if change.status.used_by or phase in BEGUN:
        return f"change {name} has been used, so it stays as it was approved: raise another one"
    return None


def why_not_answerable(change: ChangeRequest) -> str | None:
    """Why there is nothing to answer; None if there is."""
    name, phase = change.metadata.name, change.status.phase
    if change.status.has_ended:
        return f"change {name} is {phase}, so nobody decides on it anymore: raise another one"
    return None if standing_deferrals(change) else f"nobody has deferred change {name}, so there is nothing to answer"


def why_no_hold_to_end(change: ChangeRequest) -> str | None:
    """Why no inherited hold can be ended in this change; None if one can."""
    name, phase, holds = change.metadata.name, change.status.phase, inherited_holds(change)
    if not holds:
        return f"change {name} has inherited no hold"
    if change.status.has_ended:
        return f"change {name} is {phase}, so the hold has passed on: end it in the release's next change"
    if all(each.open_in for each in holds):
        command = f"lockflight -n {holds[0].open_in} change unhold {holds[0].change}"
        return f"the hold that stops change {name} is that of change {holds[0].change}, which is still open: {command}"
    return None


def why_not_cancelable(change: ChangeRequest) -> str | None:
    """Why a change cannot be canceled; None if it can."""
    name, phase = change.metadata.name, change.status.phase
    if change.spec.cancel is not None:
        return f"change {name} is canceled already: {change.spec.cancel.reason}"
    if phase is ChangePhase.REVIEW:
        return f"change {name} was carried out, so it can only be reviewed"
    return f"change {name} has ended already: {phase}" if phase in ENDED else None
