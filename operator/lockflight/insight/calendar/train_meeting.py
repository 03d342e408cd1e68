"""Summarizes a release train for the go/no-go meeting, which decides whether the train goes to production.

It counts the releases that are ready, and groups their open steps into points: one point for all releases that need the
same step. A "passenger" is a release on the train, as ``train.py`` describes it.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, tzinfo
from typing import Final

from lockflight.api.common import Tier, counted, grouped
from lockflight.api.next_steps import StepAction
from lockflight.api.promotion import Promotion
from lockflight.api.releasecalendar import TrainStatus
from lockflight.insight.calendar.train import Passenger, Standing, TrainView, decisive_delay
from lockflight.insight.calendar.train_steps import AFTER_TROUBLE, TrainStep
from lockflight.insight.common.wording import capitalized
from lockflight.insight.promotions.headline import Headline, Tone, day_or_time, headline, verdict_headline
from lockflight.insight.steps.wording import role_name
from lockflight.policy.calendar.on_train import is_drop
from lockflight.policy.gates import GATES
from lockflight.policy.gates.forecast.path import ReleasePath

_OPEN: Final = (Standing.ON_TRACK, Standing.AT_RISK)
_WENT_LIVE: Final = (Standing.LIVE, Standing.REPLACED, Standing.REMOVED, Standing.HANDED_OVER)
_TROUBLE: Final = (Standing.AT_RISK, Standing.MISSED, Standing.ROLLED_BACK, Standing.UNKNOWN)
_SHARED_WORDS: Final = {
    StepAction.APPROVE: "Needs {who} approval",
    StepAction.SIGN_OFF: "Needs {who} sign-off in {environment}",
    StepAction.RAISE_CHANGE: "Needs a change",
    StepAction.PROMOTE: "Not promoted to {environment} yet",
    StepAction.REVIEW: "Its change needs a review",
    StepAction.REPORT: "Needs a result in {environment}",
    StepAction.CONFIRM: "A condition of its approval is open",
    StepAction.EDIT_CHANGE: "Its change needs an edit",
    StepAction.SUBMIT: "Its change waits for its requester",
    StepAction.END: "Cannot go on",
}
"""The texts of steps. They name no release, so that all releases with the same step make one point."""


@dataclass(frozen=True, slots=True)
class Row:
    """A release with one thing to know about it, and the promotion that shows more."""

    passenger: Passenger
    text: str
    promotion: Promotion | None = None
    step: TrainStep | None = None
    """The step that the text stands for."""

    @property
    def who(self) -> str:
        """The role that takes the row's step; empty if nobody has to act."""
        return role_name(self.step.step.who or "") if self.step else ""

    @property
    def by(self) -> datetime | None:
        """The latest time with which the release makes the train."""
        return self.step.by if self.step else None


@dataclass(frozen=True, slots=True, kw_only=True)
class MeetingPoint:
    """A step with all releases that need it, or what puts releases at risk although it has no step."""

    text: str
    who: str
    by: datetime | None = None
    rows: tuple[Row, ...]
    held_up: tuple[Row, ...] = ()
    """The releases that only wait for these, because they are in one group."""

    @property
    def is_at_risk(self) -> bool:
        """Whether one of its releases may miss the train."""
        return any(each.passenger.standing is Standing.AT_RISK for each in self.rows)

    @property
    def due(self) -> list[TrainStep]:
        """The step of each release that people can take now."""
        return [each.step for each in self.rows if each.step and each.step.is_due]


@dataclass(frozen=True, slots=True, kw_only=True)
class Meeting:
    """A train for those who decide whether it goes."""

    view: TrainView
    rows: tuple[Row, ...]
    verdict: Headline
    counts: Mapping[Standing, int]
    points: tuple[MeetingPoint, ...]
    """The first steps of releases come before their other steps, and among each, the most urgent first."""

    @property
    def tiers(self) -> list[Tier]:
        """The tiers before production in which any of its stacks has an environment."""
        tiers = {stage.tier for each in self.view.passengers for stage in each.progress.stages}
        return sorted(tiers - {Tier.PRODUCTION}, key=lambda each: each.rank)

    @property
    def next_point(self) -> MeetingPoint | None:
        """The first point with a step that people can take now."""
        return next((each for each in self.points if each.due), None)


def rows_of(passengers: Iterable[Passenger], train: TrainStatus, now: datetime, zone: tzinfo) -> list[Row]:
    """The passengers, each with what has become of it, what keeps it from the train, or else its first step."""
    return [_row(each, train, now, zone) for each in passengers]


def _row(passenger: Passenger, train: TrainStatus, now: datetime, zone: tzinfo) -> Row:
    path, last, start = passenger.path, passenger.promotion, passenger.start
    if (other := passenger.held_up_by) is not None:
        theirs = _row(other, train, now, zone)
        return replace(theirs, passenger=passenger, text=f"Waits for {other.application} in its group: {theirs.text}")
    if passenger.standing not in (Standing.READY, *_OPEN):
        return Row(passenger, _outcome(passenger, now, zone), last)
    first = next(iter(passenger.steps), None)
    if last is not None and passenger.has_failed and passenger.standing is Standing.AT_RISK:
        return Row(passenger, headline(last, now, zone, outcome=passenger.outcome).text, last, first)
    way_out = first if first is not None and first.step.action in AFTER_TROUBLE else None
    if passenger.stops:
        return Row(passenger, passenger.why, last, way_out)
    if path is not None and (start is None or start >= train.production_until):
        return replace(_too_late(passenger, path, train, now, zone), step=way_out)
    if first is None or passenger.standing is Standing.READY:
        return Row(passenger, capitalized(passenger.why or "nobody has asked for it to go on"), last)
    return _row_of_step(passenger, first, now, zone)


def _outcome(passenger: Passenger, now: datetime, zone: tzinfo) -> str:
    if passenger.standing is Standing.DROPPED:
        return passenger.why
    if passenger.standing is not Standing.MISSED and passenger.outcome is not None:
        return passenger.outcome.explain(zone, now)
    if passenger.standing is not Standing.MISSED and passenger.promotion is not None:
        return headline(passenger.promotion, now, zone).text
    return capitalized(passenger.why)


def _too_late(passenger: Passenger, path: ReleasePath, train: TrainStatus, now: datetime, zone: tzinfo) -> Row:
    """Return the row of a release that will miss the train. It avoids messages, which assume a later date."""
    for stage in path.stages:
        if stage.blocked is not None:
            text = f"{verdict_headline(stage.blocked, now, zone).text} in {stage.environment}"
            return Row(passenger, text, stage.promotion)
    delay, text = decisive_delay(path, train), "Cannot start before the train's time ends"
    if delay is not None and (words := GATES[delay.gate].misses_train):
        text = words.format(time=day_or_time(delay.until, now, zone))
    return Row(passenger, text, path.stages[-1].promotion)


def _row_of_step(passenger: Passenger, placed: TrainStep, now: datetime, zone: tzinfo) -> Row:
    step, needs_people = placed.step, placed.step.action.needs_people
    if placed.is_own and step.action in _SHARED_WORDS:
        text = _SHARED_WORDS[step.action].format(who=role_name(step.who or ""), environment=placed.environment)
    else:
        text = capitalized(step.what) if needs_people else f"Waits for {step.what}"
    if step.at is not None and step.at > now:
        text += f", {'from' if needs_people else 'until'} {day_or_time(step.at, now, zone)}"
        text += ": an earlier one ends its cover for a rollback" * (step.action is StepAction.REVIEW)
    return Row(passenger, text, passenger.open_promotions.get(placed.environment), placed)


def meeting_on(view: TrainView, rows: Iterable[Row] | None = None) -> Meeting:
    """The meeting on a train. ``rows`` are those of its passengers, if they are known already."""
    rows = rows_of(view.passengers, view.train, view.now, view.zone) if rows is None else rows
    position = {id(each): index for index, each in enumerate(view.passengers)}
    ordered = tuple(sorted(rows, key=lambda each: position[id(each.passenger)]))
    counts = Counter(each.standing for each in view.passengers)
    reviews = (_row_of_step(each, step, view.now, view.zone) for each in view.passengers for step in each.reviews)
    return Meeting(
        view=view,
        rows=ordered,
        verdict=_verdict(view, counts),
        counts={standing: counts[standing] for standing in Standing if counts[standing]},
        points=(*_open_points(view, ordered), *_grouped(reviews)),
    )


def _verdict(view: TrainView, counts: Counter[Standing]) -> Headline:
    total, live = counts.total() - counts[Standing.DROPPED], sum(counts[each] for each in _WENT_LIVE)
    has_begun = view.now >= view.train.production and bool(live or counts[Standing.DEPLOYING])
    if view.now >= view.train.production_until or has_begun:
        done, state = live, "went live"
    else:
        done, state = live + counts[Standing.READY], "is ready" if total == 1 else "are ready"
    text = f"{done} of {counted(total, 'release')} {state}" if total else "No release is on this train"
    is_held = any(not is_drop(each) and not each.spec.applications for each in view.stops)
    if is_held and view.now < view.train.production_until:
        return Headline(f"On hold. {text}", Tone.HELD)
    if any(counts[each] for each in _TROUBLE):
        return Headline(text, Tone.BAD)
    return Headline(text, Tone.GOOD if total and done == total else Tone.TIME)


def _open_points(view: TrainView, rows: Sequence[Row]) -> list[MeetingPoint]:
    """Each step that is due, once: if one release waits for the step of another, it is listed for that other one."""
    waiting = [each for each in rows if each.passenger.standing in _OPEN]
    owned = {step.key for each in waiting for step in each.passenger.due if step.is_own}
    listed, held_up = list[Row](), defaultdict[tuple[str, str], list[Row]](list)
    for row in waiting:
        passenger = row.passenger
        shared = {each.key for each in passenger.held_up_by.due} if passenger.held_up_by else set()
        due = [each for each in passenger.due if each.is_own or not (each.key in owned or each.key in shared)]
        if passenger.held_up_by is not None:
            held_up[passenger.stack, passenger.held_up_by.release].append(row)
        elif row.step in due or (passenger.standing is Standing.AT_RISK and row.step not in passenger.due):
            listed.append(row)
        listed += (_row_of_step(passenger, each, view.now, view.zone) for each in due if each is not row.step)

    def urgency(point: MeetingPoint) -> tuple[bool, bool, datetime, int]:
        is_first = any(each.step is None or each.step is each.passenger.steps[0] for each in point.rows)
        return not is_first, not point.is_at_risk, point.by or view.train.production_until, -len(point.rows)

    points = []
    for point in sorted(_grouped(listed), key=urgency):
        groups = (held_up.pop((each.passenger.stack, each.passenger.release), ()) for each in point.rows)
        points.append(replace(point, held_up=tuple(row for group in groups for row in group)))
    return points


def _grouped(rows: Iterable[Row]) -> Iterator[MeetingPoint]:
    by_words = grouped(rows, lambda each: (each.text, each.who))
    for (text, who), own in by_words.items():
        yield MeetingPoint(
            text=text, who=who, by=min(filter(None, (each.by for each in own)), default=None), rows=tuple(own)
        )
