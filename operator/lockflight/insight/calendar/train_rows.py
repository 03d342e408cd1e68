"""Formats the tables of ``lockflight train``: the releases on the train, and other changes at that time."""

from collections.abc import Callable, Iterator, Sequence
from datetime import datetime
from functools import partial
from typing import Final
from zoneinfo import ZoneInfo

from lockflight.api.next_steps import NextStep
from lockflight.insight.calendar.train import Passenger, Standing, TrainView
from lockflight.insight.calendar.train_steps import AFTER_TROUBLE, TrainStep
from lockflight.insight.common.wording import at

APPLICATION_HEADERS: Final = ("application", "version", "state", "missing or reason", "who acts", "by")
OTHER_HEADERS: Final = ("change", "type", "title", "phase", "from", "until", "waits for")


def application_lines(
    view: TrainView,
    zone: ZoneInfo,
    holders: Callable[[str, NextStep], Sequence[str]],
    *,
    with_stack: bool,
) -> list[tuple[str, ...]]:
    """The releases on the train, below ``APPLICATION_HEADERS``: a row for each thing to do, by whom, and by when.

    Each application is named only once, ``with_stack`` before it. ``holders`` names who in a stack could do something.
    """
    rows = []
    for passenger in view.passengers:
        own = passenger.application, passenger.version, passenger.standing.value
        lines = _lines(passenger, zone, view.now, partial(holders, passenger.stack))
        cells = (passenger.stack, *own) if with_stack else own
        rows += [(*(cells if number == 0 else ("",) * len(cells)), *line) for number, line in enumerate(lines)]
    return rows


def other_rows(view: TrainView, zone: ZoneInfo) -> list[tuple[str, ...]]:
    """Other changes, below ``OTHER_HEADERS``."""
    return [
        (row.name, row.type, row.title, row.phase, at(row.start, zone), at(row.end, zone), row.waits_for or "-")
        for row in view.others
    ]


def _lines(
    row: Passenger, zone: ZoneInfo, now: datetime, holders: Callable[[NextStep], Sequence[str]]
) -> Iterator[tuple[str, str, str]]:
    shown = () if row.standing is Standing.READY else row.due or row.steps[:1]
    yield from ((remark, "-", "-") for remark in row.remarks)
    if row.why or not shown:
        start = "" if shown or row.outcome else _start_in_parentheses(row.start, zone, now)
        yield f"{row.why}{start}".strip() or "-", "-", "-"
    yield from ((each, "-", "-") for each in row.progress.undoes)
    for outcome in row.earlier:
        yield f"earlier: {outcome.explain(zone)}", "-", "-"
    said = {row.why, row.cause}
    for each in shown:
        people, who = holders(each.step) if each.step.who else (), each.step.who or "-"
        step = each.step
        has_reason = step.action.needs_people and (step.action in AFTER_TROUBLE or not each.is_own)
        why = step.why if has_reason and step.why not in said else None
        said.add(why)
        text = _in_words(each, why, zone)
        yield text, f"{who} ({', '.join(people)})" if people else who, at(each.by, zone) if each.by else "-"
    if later := [each for each in row.missing if each not in shown]:
        environments = ", ".join(dict.fromkeys(each.environment for each in later))
        noun = "steps" if len(later) > 1 else "step"
        yield (
            f"later: {len(later)} more {noun} in {environments}",
            ", ".join(dict.fromkeys(each.step.who or "" for each in later)),
            "-",
        )


def _in_words(placed: TrainStep, why: str | None, zone: ZoneInfo) -> str:
    step, text = placed.step, f"{placed.environment}: {placed.step.what}"
    if not step.action.needs_people:
        return f"{placed.environment}: waits for {step.what}{f', until {at(step.at, zone)}' if step.at else ''}"
    if why:
        text += f": {why}"
    elif step.count:
        text += f" ({step.count} missing)"
    if step.displaces:
        text += f", which displaces {step.displaces}"
    if not placed.is_due:
        return f"from {at(step.at, zone)}, in {text}" if step.at else f"later, in {text}"
    return f"{text}; this is late" if placed.is_late else text


def _start_in_parentheses(start: datetime | None, zone: ZoneInfo, now: datetime) -> str:
    if start is None:
        return ""
    return f" ({'since' if start <= now else 'starts'} {at(start, zone)})"
