"""Orders the rollbacks of several applications in one environment, so that none breaks what another one requires.

If checkout 2 requires ledger 3, and both go back, checkout goes first.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.promotion import OPEN_OUTCOMES, Phase, Promotion
from lockflight.api.release import Release
from lockflight.policy.common.internal_errors import internal_error_of
from lockflight.policy.common.reachable import reachable
from lockflight.policy.promotions.progress import is_in_all_clusters
from lockflight.policy.releases.dependents import accepts
from lockflight.policy.releases.groups import has_opened

_NO_STOPS: Final = (
    reasons.DEPENDENT_GOES_FIRST,
    reasons.PLAN_MISSING,
    reasons.SELF_TEST_PENDING,
    # A hold stops every rollback in the environment. So if the one that asks may start, the hold is over.
    reasons.ENVIRONMENT_HELD,
)
"""The reasons of closed gates with which a rollback still counts as about to start."""


@dataclass(frozen=True, slots=True, eq=False)
class GoingBack:
    """An application on its way from the release that runs to an earlier one; ``to`` is None for an uninstall."""

    running: Release
    to: Release | None

    def needs_first(self, other: GoingBack) -> bool:
        """Whether ``other`` has to go back first: our rollback would break its running release, but not its earlier."""
        application = self.running.spec.application
        is_mended = other.to is None or accepts(other.to, application, self.to)
        return other is not self and is_mended and not accepts(other.running, application, self.to)


def ahead_of(one: GoingBack, everything: Sequence[GoingBack]) -> list[GoingBack]:
    """Return the rollbacks that go right before ``one``. Of applications that need each other, neither is ahead."""
    return [each for each in everything if one.needs_first(each) and one not in all_ahead_of(each, everything)]


def all_ahead_of(one: GoingBack, everything: Sequence[GoingBack]) -> set[GoingBack]:
    """Return ``one`` and all that it needs first, also through others. Sorting by their number orders the rollbacks."""
    return set(reachable([one], lambda last: filter(last.needs_first, everything)))


def is_moving(rollback: Promotion, now: datetime) -> bool:
    """Whether a rollback or a removal is being applied, or is about to be without anybody's help."""
    status = rollback.status
    if rollback.status.has_ended or rollback.spec.abort or internal_error_of(rollback):
        return False
    if status.phase in (None, Phase.WAITING, Phase.ON_HOLD):
        closed = (each for each in status.gates if each.outcome not in OPEN_OUTCOMES)
        return all(each.reason in _NO_STOPS or has_opened(each, now) for each in closed)
    has_failed = status.execution is not None and status.execution.remediation is not None
    is_applied = status.deployed_at is not None and is_in_all_clusters(status)
    return not (has_failed or is_applied)
