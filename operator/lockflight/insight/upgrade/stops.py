"""Finds, for ``upgrade check``, the promotions that will newly wait, and the freezes and holds that will stop more.

It runs this version's gates on the installed objects, and compares their reasons with those in the statuses.
"""

from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.common import STACK_LABEL, listed
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.in_force import as_approved
from lockflight.api.models import AnyObject
from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.api.release_record import AdverseEvent
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.removals import Effect
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.insight.upgrade.finding import UpgradeFinding, attention, info
from lockflight.policy.approvals.pauses import forerunners, passed_on_by
from lockflight.policy.calendar.boarding import calendar_key
from lockflight.policy.calendar.freezes import freezes_for_target
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.calendar.unplaced import Stop, unplaced
from lockflight.policy.calendar.windows import Target, critical_freezes
from lockflight.policy.changes.adverse_events import standing_events
from lockflight.policy.gates import evaluate_all
from lockflight.policy.gates.unplaced import remedies
from lockflight.policy.plans.data_objects import BUILT_IN_KINDS
from lockflight.policy.promotions.gate_input import PartialInput, with_observed
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.workflow.approvals.recorded_rejections import rejected_tests_in_objects, with_rejections
from lockflight.workflow.audit.adverse_events import shown_events
from lockflight.workflow.calendar.unplaced import names_for
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.rules.lookup import calendar_of, tier_calendars
from lockflight.workflow.runtime.context import ReadContext

_STOPS: Final = frozenset(
    {
        reasons.BASE_NOT_RUNNING,
        reasons.CHANGE_DEFERRED,
        reasons.CONDITION_UNMET,
        reasons.CRASHES_UNSEEN,
        reasons.EVIDENCE_FAILED,
        reasons.FREEZE_ACTIVE,
        reasons.INCIDENT_GOES_FIRST,
        reasons.MOVED_TRAIN_UNKNOWN,
        reasons.OTHER_CHANGE_HELD,
        reasons.POSTPONEMENT_PENDING,
        reasons.REJECTION_STANDS,
        reasons.RELEASE_HELD,
        reasons.REPLACEMENT_REQUESTED,
        reasons.TEST_IN_PROGRESS,
        reasons.VALUES_NOT_UPSTREAM,
        reasons.WOULD_DISPLACE,
    }
)
"""The reasons that an earlier version did not have, or gave in fewer cases."""


def new_waits(stack: StackObjects) -> Iterator[UpgradeFinding]:
    """The promotions that this version's gates stop for a reason that the installed operator has not given."""
    for s in stack.waiting_promotions():
        if s.release is None:
            continue
        promotion, known = s.request.actual_promotion, {each.reason for each in s.request.status.gates}
        # The installed operator has not put rejections and inherited stops into any status.
        release = with_rejections(stack, s.release, rejected_tests_in_objects(stack, s.release))
        inputs = stack.forecast_input(release, s.request.environment, s.request).gate_input
        inputs = with_observed(inputs, adverse_events=tuple(_events_for_change(stack, inputs, release)))
        fix = f"nothing, if that is right; afterwards, see lockflight -n {s.stack} why {promotion.metadata.name}"
        for verdict in (each.verdict for each in evaluate_all(inputs, stack.now())):
            if verdict.reason in _STOPS - known and not verdict.open:
                yield attention(promotion, verdict.reason, f"it will wait: {verdict.message}", fix)


def unchecked_removals(stack: StackObjects) -> Iterator[UpgradeFinding]:
    """The promotions that will wait if a custom resource that they remove holds data. Only its cluster can tell."""
    built_in = " ".join(BUILT_IN_KINDS.values()).split()
    for s in stack.waiting_promotions():
        plan = s.request.status.plan
        removed = (each.object for each in (plan.removals if plan else None) or () if each.effect is Effect.REMOVED)
        custom = [name for name in removed if name.partition("/")[0] not in built_in]
        if custom and s.request.action is Action.DEPLOY:
            message = f"it removes {listed(custom)}, and will wait if that has a finalizer and is not stateless"
            fix = f"after the upgrade, see lockflight -n {s.stack} why {s.request.name}"
            yield info(s.request.actual_promotion, reasons.NOT_CHECKED, message, fix)


def _events_for_change(stack: StackObjects, s: PartialInput, release: Release) -> Iterator[AdverseEvent]:
    """What the change will inherit from the changes that still exist. Only the audit trail knows of deleted ones."""
    if s.change is None:
        return
    yield from standing_events(release, {}, shown_events(stack, release, s.change))
    for each in forerunners(release, s.change.spec.replaces, s.objects.releases_by_name):
        yield from passed_on_by(each, standing_events(each, {}, shown_events(stack, each, s.change)))


def wider_stops(
    objects: Sequence[AnyObject], namespaces: Mapping[str, Sequence[str]], root: str, now: datetime, *, is_all: bool
) -> Iterator[UpgradeFinding]:
    """Yield the freezes, holds, and critical dates that will stop more. ``namespaces`` are the targets by stack.

    The names in a freeze or hold for all stacks are only judged if all stacks were read.
    """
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


def _wrong_names(context: ReadContext, stop: Stop) -> Iterator[UpgradeFinding]:
    found = unplaced(stop, names_for(context, stop), context.now())
    if found is not None and found.mistakes:
        is_freeze = isinstance(stop, FreezeWindow) and stop.spec.train is None
        reason = reasons.FREEZE_UNPLACED if is_freeze else reasons.HOLD_UNPLACED
        message = f"{found.problem}: in UAT and Production, that will match all planned work"
        yield attention(stop, reason, message, f"correct it now, or after the upgrade run {remedies(found)}")


def _new_dates(context: ReadContext, environment: Environment) -> Iterator[UpgradeFinding]:
    """Yield the critical dates that will newly apply: those of a waiting edit, and of calendars it does not follow."""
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
            yield attention(
                environment, reasons.FREEZE_ACTIVE, message, f"nothing, if that is right; otherwise, {remedy}"
            )
