"""Merges the periods in which a release was unhealthy into a list that is short enough for a status.

Such an interruption does not count as soak, the time that a release has to run in one environment before it may enter
the next.
"""

from collections.abc import Iterable
from datetime import datetime
from itertools import pairwise

from lockflight.api.health import MAX_INTERRUPTIONS, Interruption, InterruptionCause


def merge_interruptions(interruptions: Iterable[Interruption]) -> tuple[Interruption, ...]:
    """Sort and join overlapping periods, with an ongoing one last. If there are too many, join the closest."""
    given = sorted(interruptions, key=lambda each: (each.since, each.cause))
    merged: list[Interruption] = []
    for each in (each for each in given if each.until is not None):
        if merged and _continues(merged[-1], each):
            merged[-1] = _joined(merged[-1], each)
        else:
            merged.append(each)
    while len(merged) >= MAX_INTERRUPTIONS:
        gaps = [later.since - _end(earlier) for earlier, later in pairwise(merged)]
        index = gaps.index(min(gaps))
        merged[index : index + 2] = [_joined(merged[index], merged[index + 1])]
    if lasting := [each for each in given if each.until is None]:
        merged.append(Interruption(cause=_worst(lasting), since=lasting[0].since))
    return tuple(merged)


def with_brief_outage(ended: tuple[Interruption, ...], since: datetime, until: datetime) -> tuple[Interruption, ...]:
    """Add a short time without a ready replica. If the list is full, its last entry grows by that much.

    Joining entries would take the healthy time between them, and a workload that often starts from 0 would never soak.
    """
    if until <= since:
        return ended
    if len(ended) >= MAX_INTERRUPTIONS - 1 and since > _end(ended[-1]):
        since, until = _end(ended[-1]), _end(ended[-1]) + (until - since)
    brief = Interruption(cause=InterruptionCause.BRIEFLY_NOT_READY, since=since, until=until)
    return merge_interruptions((*ended, brief))


def _continues(earlier: Interruption, later: Interruption) -> bool:
    """Whether two periods are joined. Crashes that ended by scaling down are not, as that has to stay visible."""
    is_stopped = (earlier.cause, later.cause) == (InterruptionCause.CRASHING, InterruptionCause.GONE)
    return later.since < _end(earlier) if is_stopped else later.since <= _end(earlier)


def _end(interruption: Interruption) -> datetime:
    return interruption.until or interruption.since


def _joined(earlier: Interruption, later: Interruption) -> Interruption:
    return earlier.with_fields(cause=_worst((earlier, later)), until=max(_end(earlier), _end(later)))


def _worst(interruptions: Iterable[Interruption]) -> InterruptionCause:
    return min((each.cause for each in interruptions), key=list(InterruptionCause).index)
