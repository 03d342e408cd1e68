"""The release trains of several stacks."""

from collections.abc import Iterable
from dataclasses import replace
from datetime import datetime

from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.insight.stack_objects import StackObjects
from lockflight.insight.views.train import NoSuchTrain, StackContent, TrainView, find_train, train_view
from lockflight.policy.calendar.times import InvalidTime


def train_views(
    stacks: Iterable[StackObjects], day: str | None, now: datetime, *, needs_forecasts: bool = True
) -> tuple[list[TrainView], list[str]]:
    """The train of each calendar that production follows, and what is wrong with the others."""
    calendars: dict[str, tuple[ReleaseCalendar, list[StackContent]]] = {}
    for stack in stacks:
        for uid, calendar in {each.metadata.uid: each for each in stack.train_calendars()}.items():
            calendars.setdefault(uid, (calendar, []))[1].append(
                replace(stack.train_content(), needs_forecasts=needs_forecasts)
            )
    views, problems = [], []
    for calendar, contents in calendars.values():
        releases = [release for content in contents for release in content.releases]
        try:
            views.append(train_view(calendar, find_train(calendar, day, now, releases), contents, now))
        except (InvalidTime, NoSuchTrain) as error:
            problems.append(str(error))
    return views, problems
