"""Removes old decisions from ``status.approvals`` of a rule, so that the list never fills up.

Only decisions on replaced versions leave. They can leave from the middle, because one old version in force would block
the front. So ``status.removedApprovals`` keeps track of each entry's number in the audit trail.
"""

from collections.abc import Iterator
from typing import Any, Final

from lockflight.api.governance import LONGEST, RemovedApprovals, approval_numbers
from lockflight.api.models import Rule

_KEPT_ENTRIES: Final = LONGEST // 2
"""No decision is removed from a list up to this length, because pages and minutes show the old ones."""
_KEPT_GROUP_BYTES: Final = 400_000
"""The same limit for the total size of the entries' user groups: a third of what admission allows."""


def without_replaced_approvals(rule: Rule) -> dict[str, Any]:
    """The fields of status that change when the oldest decisions on replaced versions leave; empty if none does."""
    status, leaving = rule.status, _leaving(rule)
    if not leaving:
        return {}
    staying = [index for index in range(len(status.approvals)) if index not in leaving]
    moved, numbers = {old: new for new, old in enumerate(staying)}, approval_numbers(status)
    before, in_force = status.removed_approvals, status.in_force
    times = [row.at for row in status.observed if row.index in leaving]
    uncounted = status.uncounted_approvals
    return {
        "approvals": tuple(status.approvals[index] for index in staying),
        "removed_approvals": RemovedApprovals(
            count=len(leaving) + (before.count if before else 0),
            until=max([*times, *([before.until] if before else [])]),
            kept=tuple(numbers[index] for index in staying),
        ),
        "observed": tuple(row.with_fields(index=moved[row.index]) for row in status.observed if row.index in moved),
        "uncounted_approvals": uncounted
        and tuple(row.with_fields(index=moved[row.index]) for row in uncounted if row.index in moved),
        "in_force": in_force
        and in_force.with_fields(approvals=tuple(moved[n] for n in in_force.approvals if n in moved)),
    }


def _leaving(rule: Rule) -> set[int]:
    status, leaving = rule.status, set[int]()
    is_processed = status.observed_generation == rule.metadata.generation
    if not is_processed or len(status.observed) != len(status.approvals):
        return leaving
    sizes = [sum(map(len, entry.groups)) for entry in status.approvals]
    for index in _replaced(rule):
        if len(sizes) - len(leaving) <= _KEPT_ENTRIES and sum(sizes) <= _KEPT_GROUP_BYTES:
            break
        leaving.add(index)
        sizes[index] = 0
    return leaving


def _replaced(rule: Rule) -> Iterator[int]:
    """The indexes of the decisions that nothing depends on, oldest first.

    A generation never comes back. A digest can: when an edit is undone, or the values of the chart are changed back.
    """
    status, in_force = rule.status, rule.status.in_force
    follows_approval = False
    for index, entry in enumerate(status.approvals):
        generation, is_rejection = entry.generation or 0, entry.decision == "Rejected"
        is_about_version_in_force = (
            in_force is not None
            and generation >= in_force.generation
            and entry.plan_digest in (in_force.plan_digest, None)
        )
        stays = is_about_version_in_force or (in_force is not None and index in in_force.approvals)
        if generation >= rule.metadata.generation:
            # Every entry after an approval that stays must stay, too: it may be the withdrawal of that approval.
            stays = stays or follows_approval or is_rejection or entry.plan_digest == status.plan_digest
            follows_approval = follows_approval or (stays and entry.decision == "Approved")
        if not stays:
            yield index
