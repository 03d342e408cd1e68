"""Groups stacks by the release calendar that they follow, and builds one view of the train for each calendar."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import datetime

from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.insight.calendar.train import NoSuchTrain, StackContent, TrainView, find_train, train_view
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.policy.calendar.times import InvalidTime


def train_views(
    stacks: Iterable[StackObjects], day: str | None, now: datetime, *, needs_forecasts: bool = True
) -> tuple[list[TrainView], list[str]]:
    """The train of each calendar that production follows, and what is wrong with the others."""
    by_stack = ((stack, replace(stack.train_content(), needs_forecasts=needs_forecasts)) for stack in stacks)
    views, problems = [], []
    for calendar, contents in by_calendar(by_stack):
        releases = [release for content in contents for release in content.releases]
        try:
            views.append(train_view(calendar, find_train(calendar, day, now, releases), contents, now))
        except (InvalidTime, NoSuchTrain) as error:
            problems.append(str(error))
    return views, problems


def by_calendar(
    stacks: Iterable[tuple[StackObjects, StackContent]],
) -> Iterable[tuple[ReleaseCalendar, Sequence[StackContent]]]:
    """Each calendar that production follows, with the contents of the stacks that follow it."""
    calendars: dict[str, tuple[ReleaseCalendar, list[StackContent]]] = {}
    for stack, content in stacks:
        for uid, calendar in {each.metadata.uid: each for each in stack.train_calendars()}.items():
            calendars.setdefault(uid, (calendar, []))[1].append(content)
    return calendars.values()
