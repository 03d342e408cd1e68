"""Derives the outcome of a change, such as Successful or BackedOut, from its "uses": the promotions under it."""

from collections.abc import Sequence

from lockflight.api.change_records import ReviewOutcome
from lockflight.api.changerequest import ChangeRequest, Use
from lockflight.policy.changes.bulk import with_all_targets


def actual_outcome(change: ChangeRequest) -> ReviewOutcome:
    """Return the outcome according to the operator's records. A review cannot turn a worse one into Successful."""
    uses = change.status.used_by
    if not uses or change.spec.unauthorized is not None:
        return ReviewOutcome.SUCCESSFUL
    return outcome_of_uses(uses, is_complete=not remaining_environments(with_all_targets(change)))


def remaining_environments(change: ChangeRequest) -> list[str]:
    """Return the environments in which the change has not succeeded yet."""
    finished = {use.environment for use in change.status.used_by if use.finished}
    return [name for name in change.spec.environments if name not in finished]


def outcome_of_uses(uses: Sequence[Use], *, is_complete: bool) -> ReviewOutcome:
    """How a change went, whatever people say. ``is_complete``: it has succeeded in all its environments."""
    # Where nothing else was deployed, the rollback is what the change is for.
    deployed = {use.environment for use in uses if not use.rollback}
    back_outs = [use for use in uses if use.rollback and use.environment in deployed]
    if any(use.finished for use in back_outs):
        return ReviewOutcome.BACKED_OUT
    if back_outs or not is_complete or any(use.failed_later for use in uses):
        return ReviewOutcome.FAILED
    has_doubts = any(use.unwatched or use.replaced_by_hand for use in uses)
    return ReviewOutcome.WITH_ISSUES if has_doubts else ReviewOutcome.SUCCESSFUL
