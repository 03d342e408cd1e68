"""The freezes, holds, and critical dates that earlier versions applied to less, even if no promotion waits yet."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

from lockflight.api import reasons
from lockflight.api.common import STACK_LABEL, listed
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.in_force import as_approved
from lockflight.api.kinds import AnyObject
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.insight.stack_objects import StackObjects
from lockflight.policy.access.guard import TargetNamespace
from lockflight.policy.calendar.boarding import calendar_key
from lockflight.policy.calendar.freezes import freezes_for_target
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.calendar.unplaced import Stop, unplaced
from lockflight.policy.calendar.windows import Target, critical_freezes
from lockflight.policy.gates.unplaced import remedies
from lockflight.workflow.gather.rule_lookup import calendar_of, tier_calendars
from lockflight.workflow.gather.snapshot import effective_environment
from lockflight.workflow.gather.unplaced import names_for
from lockflight.workflow.runtime.context import ReadContext


@dataclass(frozen=True, slots=True)
class WiderStop:
    """Something that will stop more."""

    about: AnyObject
    reason: str
    message: str
    fix: str


def wider_stops(
    objects: Sequence[AnyObject], namespaces: Mapping[str, Sequence[str]], root: str, now: datetime, *, is_all: bool
) -> Iterator[WiderStop]:
    """``namespaces`` are the targets by stack. The names in a stop for all stacks are only judged if all were read."""
    context = StackObjects(root, root, objects, now)
    for stack, names in namespaces.items():
        for name in names:
            context.store.put_namespace(TargetNamespace(name, {STACK_LABEL: stack}))
    environments = [each for each in context.store.list(Environment) if each.metadata.namespace != root]
    stacks = {each.metadata.namespace for each in environments} | ({root} if is_all else set())
    for each in objects:
        if isinstance(each, Stop) and each.metadata.namespace in stacks:
            yield from _wrong_names(context, each)
    for environment in environments:
        yield from _new_dates(context, environment)


def _wrong_names(context: ReadContext, stop: Stop) -> Iterator[WiderStop]:
    found = unplaced(stop, names_for(context, stop), context.now())
    if found is not None and found.mistakes:
        is_freeze = isinstance(stop, FreezeWindow) and stop.spec.train is None
        reason = reasons.FREEZE_UNPLACED if is_freeze else reasons.HOLD_UNPLACED
        message = f"{found.problem}: in UAT and Production, that will match all planned work"
        yield WiderStop(stop, reason, message, f"correct it now, or after the upgrade run {remedies(found)}")


def _new_dates(context: ReadContext, environment: Environment) -> Iterator[WiderStop]:
    """Those in an edit that waits, and those of calendars that it does not follow."""
    stack, now, effective = environment.metadata.namespace, context.now(), effective_environment(context, environment)
    followed, target = calendar_of(context, stack, effective), Target(effective.name, effective.spec.tier, "")

    def ahead(calendar: ReleaseCalendar) -> set[tuple[str, datetime, datetime]]:
        found = freezes_for_target(critical_freezes(calendar, now, only_tiers=followed is None), target, now)
        return {
            (each.freeze.metadata.name, each.span.start, each.span.end) for each in (*found.active, *found.upcoming)
        }

    if effective.spec.retired:
        return
    for calendar in (followed,) if followed else tier_calendars(context, stack, effective):
        try:
            names = sorted(
                {name for name, *_ in ahead(calendar) - (ahead(as_approved(followed)) if followed else set())}
            )
        except InvalidTime:
            # A followed calendar that is invalid has always closed the gate.
            names = [] if followed else ["an invalid one"]
        if names:
            cause = "their edit is not approved" if followed else "it follows no calendar"
            dates = f"critical dates of calendar {calendar_key(calendar)} ({listed(names)})"
            remedy = (
                "have that edit undone or rejected" if followed else "name another calendar in its spec.calendarRef"
            )
            message = f"{dates} will stop planned work in it, although {cause}"
            yield WiderStop(
                environment, reasons.FREEZE_ACTIVE, message, f"nothing, if that is right; otherwise, {remedy}"
            )
