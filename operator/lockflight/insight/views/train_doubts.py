"""Whether the stored statuses tell that a release can make its train, so that the page needs no forecast for it.

Forecasts for a whole train take seconds. A new gate that closes with time has to be added here.
"""

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from typing import Final

from lockflight.api.common import ChangeType, parse_duration
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.next_steps import StepAction
from lockflight.api.release import Release
from lockflight.insight.views.train_tasks import Task, Way
from lockflight.policy.calendar.freezes import freezes_for_target
from lockflight.policy.calendar.trains import trains
from lockflight.policy.calendar.unplaced import Stop, unplaced
from lockflight.policy.calendar.windows import critical_freezes, windows_for
from lockflight.policy.changes.override import target_in
from lockflight.policy.terms.edits import has_open_edit
from lockflight.policy.terms.services import service_of

_UNUSUAL: Final = (StepAction.END, StepAction.REPAIR, StepAction.UNHOLD, StepAction.ACCEPT_LOSS)
_START_LEAD_TIME: Final = (StepAction.RAISE_CHANGE, StepAction.EDIT_CHANGE, StepAction.SUBMIT)


def may_undo_fixes(release: Release, environments: Iterable[Environment]) -> bool:
    """Whether its service has had a fix or a rollback. Only the input of the gates tells if the release has it."""
    return any(
        fix.can_be_undone and fix.application in service_of(each, release).names
        for each in environments
        for fix in each.status.fixes or ()
    )


def is_in_doubt(way: Way, tasks: Sequence[Task], freezes: Iterable[FreezeWindow]) -> bool:
    """False if the release lacks only usual steps, its change has its lead time, and no date is against it.

    A release that lacks nothing is in doubt, too: "ready" also claims that nothing expires before the train leaves.
    Raises InvalidTime.
    """
    actions = {(each.step.action, each.late) for each in tasks if each.step is not None}
    if not tasks or any(action in _UNUSUAL or (is_late and action in _START_LEAD_TIME) for action, is_late in actions):
        return True
    if has_open_edit(way.calendar) or trains(way.calendar).unknown_moves(way.now):
        return True
    if way.release.status.obstacles or any(each.spec.schedule for each in way.changes):
        return True
    freezes = tuple(freezes)
    if _may_have_unplaced_stop(way, freezes):
        return True
    return any(_dates_against(way, (*freezes, *critical_freezes(way.calendar, way.now))))


def _may_have_unplaced_stop(way: Way, freezes: Iterable[FreezeWindow]) -> bool:
    """Whether a freeze or a hold names something that the operator has not found, and so may stop more."""
    ahead = (way.environments[name] for name in way.ahead)
    environments = (stop for each in ahead for stop in (each.environment, each.baseline) if stop is not None)
    stops: list[Stop] = [*freezes, *environments]
    return any(unplaced(stop, (), way.now) for stop in stops)


def _dates_against(way: Way, freezes: tuple[FreezeWindow, ...]) -> Iterator[bool]:
    train, production = way.train, way.environments[way.production]
    opens, closes = max(way.now, train.production), train.production_until

    def is_frozen(name: str, since: datetime) -> bool:
        found = freezes_for_target(freezes, target_in(way.environments[name], way.release), since)
        return bool(found.active or found.invalid) or any(each.span.start < closes for each in found.upcoming)

    for name in way.ahead[:-1]:
        spec = way.environments[name].spec
        yield is_frozen(name, way.now) or spec.calendar_ref not in (None, production.spec.calendar_ref)
        yield bool(parse_duration(spec.soak or "0s")) or spec.change_control is not None
    yield max(way.now, train.candidate) + parse_duration(production.spec.soak or "0s") > opens
    promotion = way.promotion_to(way.production)
    stored = promotion.status.forecast if promotion is not None else None
    if stored is not None and (start := stored.earliest_start) is not None:
        yield not opens <= start < closes
    else:
        windows = windows_for(way.calendar, ChangeType.NORMAL, opens)
        yield is_frozen(way.production, opens) or (bool(windows.names) and windows.current is None)
