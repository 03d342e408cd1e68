"""Measures how fast the numbers of objects grow, and forecasts the day on which a limit, such as memory, is reached.

Rates come from daily counts (``Sample``), because measured memory falls with each restart. A forecast in Prometheus
would know nothing of retention, which deletes old objects, and would leave ``lockflight doctor`` without an answer.
"""

from bisect import bisect_left
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from itertools import pairwise
from typing import Final

from lockflight.policy.audit.limits.report import Limit, LimitForecast, Sample

_DAY: Final = timedelta(days=1)
_WEEK: Final = timedelta(days=7)
"""The shortest time that says something about a rate, because few people build on weekends."""
_KEPT_SAMPLES: Final = 29
_FARTHEST_DAY: Final = 3_650


@dataclass(frozen=True, slots=True)
class Usage:
    """How much of a limit is used now, and how much more each further one of the sampled things takes."""

    limit: Limit
    used: float
    size: float
    costs: Mapping[str, float]


def with_sample(samples: Sequence[Sample], sample: Sample) -> tuple[Sample, ...]:
    """The samples of the last four weeks, with this one if a day has passed."""
    earlier = tuple(each for each in samples if each.at <= sample.at)
    is_due = not earlier or sample.at - earlier[-1].at >= _DAY
    return (*earlier, sample)[-_KEPT_SAMPLES:] if is_due else earlier


def has_rate(samples: Sequence[Sample]) -> bool:
    """Whether they cover enough time for a forecast."""
    return bool(_last_week(samples))


def forecast_limit(
    usage: Usage, samples: Sequence[Sample], first_removals: Mapping[str, Sequence[datetime]], now: datetime
) -> LimitForecast:
    """When the limit is reached at the present rate.

    ``first_removals`` has, for each kind that is retained, when each of its retention periods first removes something.
    """
    growths = [(cost, *_growth(name, samples, first_removals.get(name, ()), now)) for name, cost in usage.costs.items()]

    def used_after(days: int) -> float:
        return usage.used + sum(cost * rate * min(days, lasts) for cost, rate, lasts in growths)

    days = bisect_left(range(_FARTHEST_DAY), usage.size, key=used_after)
    reached_on = (now + days * _DAY).date() if days < _FARTHEST_DAY else None
    return LimitForecast(limit=usage.limit, percent=int(100 * usage.used / usage.size), reached_on=reached_on)


def _growth(
    name: str, samples: Sequence[Sample], first_removals: Sequence[datetime], now: datetime
) -> tuple[float, float]:
    """The increase per day, and for how many days it goes on."""
    measured = [each for each in samples if name in each.amounts]
    week = _last_week(measured)
    if not week:
        return 0, 0
    rate = _daily_rate(name, week)
    if coming := [each for each in first_removals if week[0].at <= each]:
        # A young installation grows only until retention takes away as much as is added.
        return rate, max(0, (min(coming) - now) / _DAY)
    if first_removals:
        # Growth after a quiet time only returns to the earlier level, so the rate over all samples caps it.
        rate = min(rate, _daily_rate(name, measured))
    return rate, _FARTHEST_DAY


def _last_week(samples: Sequence[Sample]) -> Sequence[Sample]:
    """The fewest of the latest samples that cover a week; none if all do not."""
    starts = [index for index, each in enumerate(samples) if samples[-1].at - each.at >= _WEEK]
    return samples[starts[-1] :] if starts else ()


def _daily_rate(name: str, samples: Sequence[Sample]) -> float:
    """Return the mean increase per day. The busiest day counts like the second, so that an import is no trend."""
    days = [(later.at - earlier.at) / _DAY for earlier, later in pairwise(samples)]
    increases = [later.amounts[name] - earlier.amounts[name] for earlier, later in pairwise(samples)]
    rates = [increase / length for increase, length in zip(increases, days, strict=True)]
    highest = sorted(rates)[-2:][0]
    return max(0, sum(min(rate, highest) * length for rate, length in zip(rates, days, strict=True)) / sum(days))
