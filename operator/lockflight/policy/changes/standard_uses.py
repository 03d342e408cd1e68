"""Which uses of a standard change its status keeps, once there are more than it can hold."""

from collections.abc import Sequence

from lockflight.api.in_force import generation_in_force
from lockflight.api.standardchange import MOST_USES, StandardChange, StandardChangeStatus, StandardUse


def with_uses(standard: StandardChange, uses: Sequence[StandardUse]) -> StandardChangeStatus:
    """Its status with these uses, oldest first. Failures of the version in force and running uses leave last."""
    status, generation = standard.status, generation_in_force(standard)
    known = {use.promotion_uid for use in status.uses}
    new = sum(use.promotion_uid not in known and not _has_left(standard, use) for use in uses)

    def importance(use: StandardUse) -> tuple[bool, bool]:
        return use.outcome == "Failed" and use.generation == generation, use.outcome == "Running"

    leaving = {use.promotion_uid: use.at for use in sorted(uses, key=importance)[:-MOST_USES]}
    return status.with_fields(
        uses=tuple(use for use in uses if use.promotion_uid not in leaving),
        used=status.used + new,
        uses_removed_until=max(filter(None, (*leaving.values(), status.uses_removed_until)), default=None),
    )


def is_missing_use(standard: StandardChange, use: StandardUse) -> bool:
    """Whether a use that only its change knows belongs in the status. One that has left returns if it has failed."""
    if not _has_left(standard, use):
        return True
    status, generation = standard.status, generation_in_force(standard)
    on_this_version = {index for index, entry in enumerate(status.approvals) if entry.generation == generation}
    first_decided = min((row.at for row in status.observed if row.index in on_this_version), default=use.at)
    return use.outcome == "Failed" and use.at >= first_decided


def _has_left(standard: StandardChange, use: StandardUse) -> bool:
    until = standard.status.uses_removed_until
    return until is not None and use.at <= until
