"""Gathers what the board and the pipeline pages show about a stack."""

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow, versions_in_force
from lockflight.api.in_force import has_edit
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.insight.promotions.board import PromotionOverview, archive_problems
from lockflight.insight.promotions.pipeline import Freeze, Pipeline
from lockflight.policy.calendar.freezes import freezes_for_target
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.calendar.windows import Target, critical_freezes
from lockflight.policy.history.migration_text import describe_failure, way_on
from lockflight.web import offers
from lockflight.web.buttons import Offer
from lockflight.web.readable import ReadableObjects
from lockflight.web.visit import Visit


def pipeline_of(visit: Visit, objects: ReadableObjects, name: str) -> Pipeline | None:
    """The pipeline of a stack; None without environments."""
    stack, now = objects.stack(name), visit.now
    if stack is None:
        return None
    namespaces = (name, visit.site.root)
    windows, calendars = objects.all(FreezeWindow, namespaces), objects.all(ReleaseCalendar, namespaces)
    declared = [Freeze(f, f.status.active.end) for f in versions_in_force(windows) if f.status.active]
    has_dates = any(calendar.spec.critical_dates or has_edit(calendar) for calendar in calendars)
    freezes = {
        e.metadata.name: [*declared, *(_critical_dates(objects, e, now) if has_dates else ())]
        for e in stack.environments
    }
    changes = [c for c in objects.all(ChangeRequest, namespaces) if not c.status.has_ended]
    return Pipeline(stack.with_drops(calendars, windows, now), now, visit.zone, changes, freezes)


@dataclass(frozen=True, slots=True)
class Banners:
    """What is said above the board and above a pipeline."""

    freezes: Sequence[tuple[Freeze, Sequence[Offer]]]
    """Each with the offer to lift it. Those for all stacks come first."""
    unreadable: Mapping[tuple[str, str, str], str]
    strays: Sequence[PromotionOverview]
    archive_problem: str = ""
    migrations: Sequence[tuple[str, str, Sequence[str]]] = ()
    """For each that has failed: its stack, what has happened, and the lines that say how to go on."""


async def banners(
    visit: Visit, objects: ReadableObjects, pipelines: Sequence[Pipeline], namespaces: Collection[str]
) -> Banners:
    """The freezes in force, and the objects that have no place in the pipelines. Raises PortError."""
    in_force = (each for pipeline in pipelines for own in (pipeline.freezes or {}).values() for each in own)
    unique = {each.window.metadata.uid: each for each in in_force}.values()
    # The version in force does not show that somebody has asked to lift it.
    stored = {each.metadata.uid: each for each in objects.all(FreezeWindow, namespaces)}
    freezes = [
        (each, await offers.about_lifting(visit, window) if (window := stored.get(each.window.metadata.uid)) else ())
        for each in sorted(unique, key=lambda each: each.window.metadata.namespace != visit.site.root)
    ]
    strays = [] if visit.partial else [each for pipeline in pipelines for each in pipeline.strays]
    problems = archive_problems(objects.all(Environment, tuple(namespaces)))
    migrations = [
        (each.stack.name, describe_failure(failed, environment), way_on(failed))
        for each in pipelines
        for environment, failed in each.stack.failed_migrations()
    ]
    return Banners(freezes, objects.unreadable(frozenset(namespaces)), strays, next(iter(problems), ""), migrations)


def _critical_dates(objects: ReadableObjects, environment: Environment, now: datetime) -> list[Freeze]:
    followed, target = objects.calendar_of(environment), Target(environment.metadata.name, environment.spec.tier, "")
    found = list[Freeze]()
    for calendar in [followed] if followed else objects.tier_calendars(environment):
        # The promotions that an invalid calendar holds say so.
        with suppress(InvalidTime):
            active = freezes_for_target(critical_freezes(calendar, now, only_tiers=not followed), target, now).active
            found += [Freeze(each.freeze, each.span.end, is_critical_date=True) for each in active]
    return found
