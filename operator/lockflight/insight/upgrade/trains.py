"""Finds, for ``upgrade check``, the releases whose train will get other times.

Earlier versions kept the times that a train had when the release joined it, even if the calendar changed afterward.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import datetime

from lockflight.api import reasons
from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.models import AnyObject
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.insight.upgrade.finding import UpgradeFinding, attention
from lockflight.policy.calendar.boarding import calendar_key, kept_train
from lockflight.policy.calendar.on_train import Place, place_of
from lockflight.policy.calendar.times import InvalidTime, local_and_utc
from lockflight.policy.calendar.trains import trains


def new_times(objects: Sequence[AnyObject], shared: Sequence[AnyObject], now: datetime) -> Iterator[UpgradeFinding]:
    """Yield the new times of each release among the ``objects`` of one stack that has yet to go live."""
    calendars = [each for each in (*objects, *shared) if isinstance(each, ReleaseCalendar) and each.spec.sprint]
    environments = (each for each in objects if isinstance(each, Environment))
    production = {each.metadata.name for each in environments if each.spec.tier is Tier.PRODUCTION}
    for release in (each for each in objects if isinstance(each, Release)):
        if production and production <= {each.name for each in release.status.environments if each.verified_at}:
            continue
        for calendar in calendars:
            # An invalid calendar lets no train leave, before and after the upgrade.
            with suppress(InvalidTime):
                yield from _of_place(place_of(release, calendar, now))


def _of_place(place: Place) -> Iterator[UpgradeFinding]:
    if (before := place.recorded) is None:
        return
    after, zone = kept_train(place.calendar, before, place.now), trains(place.calendar).zone
    times = {
        "may enter UAT from": (before.candidate, after.candidate),
        "may enter production from": (before.production, after.production),
        "has to start there by": (before.production_until, after.production_until),
    }
    changed = {what: pair for what, pair in times.items() if pair[0] != pair[1] and max(pair) > place.now}
    if changed:
        listed = "; ".join(
            f"it {what} {local_and_utc(new, zone)} instead of {local_and_utc(old, zone)}"
            for what, (old, new) in changed.items()
        )
        message = f"it will follow the times of train {after.name} in calendar {calendar_key(place.calendar)}: {listed}"
        meta, fix = place.release.metadata, "nothing, if the calendar is right"
        if after.candidate < before.candidate or after.production < before.production:
            fix += f"; otherwise, before the upgrade: lockflight -n {meta.namespace} hold {meta.name} --reason WHY"
        yield attention(place.release, reasons.TRAIN_TIMES_CHANGE, message, fix)
