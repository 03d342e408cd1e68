"""Builds the table of the releases, work items, and commits that changes bring, for minutes and reports."""

from collections.abc import Callable, Iterable

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.coverage import Coverage
from lockflight.insight.common.document import Block, table
from lockflight.policy.approvals.coverage import describe_comparison, describe_work_items
from lockflight.policy.changes.revisions import covers_on_record
from lockflight.policy.promotions.status_text import describe_versions, is_in_stack


def covered_table(
    changes: Iterable[ChangeRequest],
    stack: str | None = None,
    covers: Callable[[ChangeRequest], Iterable[Coverage]] = covers_on_record,
) -> Block | None:
    """The releases, work items, and commits that the changes cover; of bulk changes only those of ``stack``."""
    rows = [
        (
            change.metadata.name, each.environment, describe_versions(each), "; ".join(describe_work_items(each)),
            " ".join(map(describe_comparison, each.comparisons)),
        )
        for change in changes
        for each in covers(change)
        if is_in_stack(each.environment, stack)
    ]  # fmt: skip
    return table(("Change", "Environment", "Releases", "Work items", "Commits"), rows, "") if rows else None
