"""Keeps the promotions of one target in different seconds, so that their recorded times give their order (ADR 0389)."""

from collections.abc import Iterator
from datetime import datetime, timedelta

from lockflight.api import reasons
from lockflight.api.promotion import Phase
from lockflight.policy.promotion.decision import Decision, Start, Wait
from lockflight.policy.snapshot import Snapshot
from lockflight.policy.terms.services import service_of


def with_spacing(decision: Decision, s: Snapshot, now: datetime) -> Decision:
    """The decision, except that a start waits for the next second if another promotion has used this one."""
    if not isinstance(decision, Start):
        return decision
    second = now.replace(microsecond=0)
    next_second = second + timedelta(seconds=1)
    # A later time comes from another leader's clock, and must not hold anything up.
    is_used = any(second <= time < next_second for time in filter(None, _times_of_others(s)))
    if not is_used:
        return decision
    message = "all gates are open, but another promotion has just changed this target: this one starts in a second"
    return Wait(Phase.WAITING, reasons.DEPLOYMENT_QUEUED, message, next_second)


def _times_of_others(s: Snapshot) -> Iterator[datetime | None]:
    for status in (each.status for each in s.other_promotions):
        if status.execution is not None:
            yield from (status.deployed_at, status.verified_at, status.finished_at)
            yield from (time for wave in status.waves for time in (wave.deployed_at, wave.verified_at))
    if s.environment is None or s.release is None:
        return
    # A promotion may be deleted as soon as the environment shows its result.
    application, own_uid = s.release.spec.application, s.promotion.metadata.uid
    yield from (each.deployed_at for each in s.environment.targets_of(application) if each.promotion_uid != own_uid)
    if (absence := service_of(s.environment, s.release).absence) is not None:
        yield absence.left_at
