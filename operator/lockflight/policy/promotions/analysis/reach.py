"""Finds how far a PromQL query looks into the past, such as five minutes for ``rate(errors[5m])``.

The first measurement after a deployment waits that long, or it would judge the previous release. Shortening the ranges
instead would change the approved query. This is no parser: it finds selectors, and the ranges and offsets that apply to
each. What it makes of an invalid query does not matter, because the server refuses that.
"""

import math
import re
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import timedelta
from functools import lru_cache
from typing import Final

LOOKBACK: Final = timedelta(minutes=5)
"""For how long servers repeat the last sample of a series, unless they are told otherwise. That hides shorter gaps."""
LONG_RANGE: Final = timedelta(minutes=15)
"""A longer range holds up a release for longer than people expect."""
_MAX_REACH: Final = timedelta(days=365)
_SECONDS: Final = {"ms": 0.001, "s": 1, "": 1, "m": 60, "h": 3600, "d": 86_400, "w": 604_800, "y": 31_536_000, "i": 300}
"""``i`` is VictoriaMetrics' step."""
_DURATION: Final = re.compile(r"([0-9]+(?:\.[0-9]+)?)(ms|[smhdwyi]|)", re.ASCII)
_STRING_OR_COMMENT: Final = re.compile(r""""(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|`[^`]*`|#[^\n\r]*""")
_LABEL_LIST: Final = re.compile(r"\b(by|without|on|ignoring|group_left|group_right)\s*\([^()]*\)", re.IGNORECASE)
_TOKEN: Final = re.compile(
    r"\[(?P<range>[^]:]*)(?P<step>:[^]]*)?\]"
    r"|(?i:offset)\s+(?P<offset>-?[0-9][\w.]*)"
    r"|(?P<fixed>@\s*[0-9])"
    r"|[0-9.][\w.]*"
    r"|(?i:and|or|unless|bool|atan2|inf|nan|group_left|group_right|default|if|ifnot|limit|keep_metric_names)(?![\w:])"
    r"|(?:(?P<function>[A-Za-z_:][\w:.]*)\s*)?(?P<opens>\()|(?P<closes>\))"
    r"|(?P<selector>(?P<name>[A-Za-z_:][\w:.]*)(?:\s*\{[^}]*\})?|\{[^}]*\})"
)
_RECORDED_RANGE: Final = re.compile(r":.*(?:[a-z]_?|:)([0-9]+[smhdw])(?::[a-z_]+)?$")
"""By convention, the name of a recording rule has the range that it covers, as in job:errors:rate5m."""
_TAKES_RANGE: Final = re.compile(
    r"(i?rate|increases?|i?delta|i?deriv|changes|resets|rollup)(_\w+)?|\w+_over_time|predict_linear", re.IGNORECASE
)
_READS_ONLY_THE_END: Final = re.compile(r"\b(irate|idelta|ideriv|last_over_time)\s*\(", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class QueryReach:
    """What the value of a query for one point in time depends on."""

    range: timedelta
    """The time before it from which samples are used."""
    has_instant_selector: bool
    """Whether it also uses the last sample of a series, which can be as old as ``LOOKBACK``."""
    covered: timedelta
    """The time before it that all of its selectors take into account."""


@dataclass(slots=True)
class _Selector:
    range: float = 0
    offset: float = 0
    is_instant: bool = True
    lookback: float = 0
    """How much older than its range a sample can be."""

    @property
    def reach(self) -> float:
        return self.range + self.offset + self.lookback


@lru_cache(maxsize=1024)
def reach_of(query: str) -> QueryReach:
    """The reach of the selectors that judge the present.

    One whose offset is more than five minutes beyond the smallest is left out: it is meant to compare with the past.
    """
    selectors = [each for each in _selectors(query) if math.isfinite(each.offset)]
    latest = min((each.offset for each in selectors), default=0)
    judging = [each for each in selectors if each.offset - latest <= LOOKBACK.total_seconds()]
    covered = 0 if _READS_ONLY_THE_END.search(query) else min((each.range for each in judging), default=0)
    return QueryReach(
        range=_duration(max((each.reach for each in judging), default=0)),
        has_instant_selector=any(each.is_instant for each in judging),
        covered=_duration(covered),
    )


def has_long_range(query: str) -> bool:
    return reach_of(query).range > LONG_RANGE


def _selectors(query: str) -> list[_Selector]:
    found: list[_Selector] = []
    open_brackets: list[tuple[int, str]] = []
    operand = 0  # Where the selectors begin to which a range or an offset would apply.
    for token in _TOKEN.finditer(_LABEL_LIST.sub(" ", _STRING_OR_COMMENT.sub(" ", query))):
        if token["selector"]:
            operand, recorded = len(found), _RECORDED_RANGE.search(token["name"] or "")
            found.append(_Selector(range=_seconds(recorded[1]) if recorded else 0))
        elif token["opens"]:
            open_brackets.append((len(found), token["function"] or ""))
        elif token["closes"]:
            operand, function = open_brackets.pop() if open_brackets else (0, "")
            if _TAKES_RANGE.fullmatch(function):
                _add_default_range(found[operand:])
        else:
            _apply(token, found[operand:])
    return found


def _apply(modifier: re.Match[str], selectors: Iterable[_Selector]) -> None:
    for selector in selectors:
        if modifier["range"] is not None:
            selector.range += _seconds(modifier["range"])
            if selector.is_instant and modifier["step"] is not None:
                # A subquery gets the last sample at each of its steps, also at the first.
                selector.lookback = LOOKBACK.total_seconds()
            selector.is_instant = False
        elif modifier["fixed"]:
            selector.offset = math.inf
        elif modifier["offset"] and not modifier["offset"].startswith("-"):
            selector.offset += _seconds(modifier["offset"])


def _add_default_range(selectors: Iterable[_Selector]) -> None:
    """Give selectors without a range VictoriaMetrics' step as one: it accepts ``rate(errors)``."""
    for selector in selectors:
        if selector.is_instant:
            selector.range += _SECONDS["i"]
            selector.is_instant = False


def _duration(seconds: float) -> timedelta:
    return timedelta(seconds=math.ceil(min(seconds, _MAX_REACH.total_seconds())))


def _seconds(duration: str) -> float:
    return sum(float(number) * _SECONDS[unit] for number, unit in _DURATION.findall(duration))
