"""Finds freezes and holds that name an environment, application, or train that does not exist. Does no I/O.

Freezes and holds are called stops here, and one with such a name is unplaced. A typing error must not let a release
through, so the gates apply an unplaced stop more widely. This file collects the names that do exist from the store.
"""

from collections.abc import Iterable, Sequence

from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.known_names import KnownName, NameKind
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.policy.calendar.unplaced import (
    WIDENED_TIERS,
    Stop,
    UnplacedStop,
    names_in,
    selected_names,
    trains_in,
    unplaced,
)
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.rules.baselines import baseline_for_tier
from lockflight.policy.rules.effective import merge_baseline
from lockflight.workflow.rules.lookup import calendar_of
from lockflight.workflow.runtime.context import ReadContext, applications_of
from lockflight.workflow.runtime.keys import Index


def unplaced_stops(
    context: ReadContext, effective: EffectiveEnvironment, freezes: Iterable[FreezeWindow]
) -> tuple[UnplacedStop, ...]:
    """Return the unplaced stops among the freezes, and among the holds of the environment and its baseline."""
    if effective.spec.tier not in WIDENED_TIERS:
        return ()
    stops = (each for each in (effective.baseline, effective.environment, *freezes) if each is not None)
    found = (unplaced(each, names_for(context, each), context.now()) for each in stops if _names_something(each))
    return tuple(filter(None, found))


def _names_something(stop: Stop) -> bool:
    """Whether the stop may name anything.

    This saves time: each pass asks about all freezes, and most name only tiers.
    """
    return isinstance(stop, Environment) or bool(selected_names(stop))


def names_for(context: ReadContext, stop: Stop) -> set[KnownName]:
    """Return the existing names that the stop could mean. Nothing is read if its status already knows all of them."""
    if unplaced(stop, (), context.now()) is None:
        return set()
    store, root, selected = context.store, context.options.root_namespace, selected_names(stop)
    stack = None if stop.metadata.namespace == root else stop.metadata.namespace
    environments = [each for each in store.list(Environment, stack) if each.metadata.namespace != root]
    has_applications = any(kind is NameKind.APPLICATION for kind, _ in selected)
    known = names_in(stop, environments, applications_of(context, environments) if has_applications else ())
    missing = {name for kind, name in selected if kind is NameKind.ENVIRONMENT}
    for name in missing.difference(each.metadata.name for each in environments):
        if had_environment(context, stack, name):
            known.add(KnownName(kind=NameKind.ENVIRONMENT, name=name))
    if isinstance(stop, FreezeWindow) and stop.spec.train is not None:
        calendars = calendars_of_production(context, stack) if stack else tuple(store.list(ReleaseCalendar))
        # A release only keeps a train that a calendar had, and calendars are tracked.
        with store.without_tracking():
            known |= trains_in(calendars, tuple(store.list(Release, stack)), stop, context.now())
    return known


def had_environment(context: ReadContext, stack: str | None, name: str) -> bool:
    """Whether an environment of that name cannot be read, or was deleted after something had been deployed to it."""
    store = context.store
    unreadable = store.unreadable([Environment.__name__], stack) if stack else store.unreadable_objects
    if any((key.kind, key.name) == (Environment.__name__, name) for key in unreadable):
        return True
    return any(each.status.execution for each in store.by_index(Promotion, Index.PROMOTIONS_INTO, stack, name))


def calendars_of_production(context: ReadContext, stack: str) -> Sequence[ReleaseCalendar]:
    """The calendars that the production environments of a stack follow."""
    environments = tuple(context.store.list(Environment, stack))
    baseline = baseline_for_tier(context.store.list(Environment, context.options.root_namespace), Tier.PRODUCTION)
    production = (merge_baseline(e, baseline, environments) for e in environments if e.spec.tier is Tier.PRODUCTION)
    calendars = filter(None, (calendar_of(context, stack, each) for each in production))
    return list({calendar.metadata.uid: calendar for calendar in calendars}.values())
