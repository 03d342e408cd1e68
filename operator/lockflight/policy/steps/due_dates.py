"""Gives each next step the deadline that applies to it, from those that ``deadlines.py`` computes for its release.

For example, a sign-off in UAT is due before the CAB meets, and an approval at that meeting.
"""

from collections.abc import Callable
from datetime import datetime

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.next_steps import NextStep, StepAction
from lockflight.api.release import Boarded, Release
from lockflight.api.routes import Replacement
from lockflight.policy.steps.deadlines import (
    Deadlines,
    deadline_without_release,
    deadlines_of,
    train_missed_by,
    train_to_take,
)
from lockflight.policy.steps.destinations import destinations_of, unused_changes
from lockflight.policy.steps.objects import Objects, environments_of, release_named


class DueDates:
    """Gives steps their deadlines, and works out those of each release only once.

    ``place_for`` gives the place on a train that a release is advised to ask for.
    """

    def __init__(
        self,
        objects: Objects,
        now: datetime,
        place_for: Callable[[Release], Replacement | None] = lambda _release: None,
    ) -> None:
        self._objects, self._now, self._place_for = objects, now, place_for
        self._deadlines: dict[str, tuple[Deadlines, str | None]] = {}

    def dated(
        self, found: NextStep, release: Release | None, environment: str | None = None, *, is_entry: bool = False
    ) -> NextStep:
        """The step with its deadline, and with the time zone in which people read it.

        The step helps the release to pass ``environment``, or with ``is_entry``, to enter it. Several deadlines of the
        release can apply, by the action and by the environment's tier, and the earliest one counts. A wait gets none,
        and neither does ending a release.
        """
        if release is None:
            return found
        deadlines, zone = self._deadlines_of(release)
        effective = self._objects.environments(release.metadata.namespace).get(environment or "")
        tier, times = effective.spec.tier if effective else None, [found.by]
        enters = is_entry or found.action is StepAction.PROMOTE
        resumes_change = found.action is StepAction.UNHOLD and found.object.kind == "ChangeRequest"
        if found.action is StepAction.RAISE_CHANGE:
            candidate = release_named(self._objects, release.metadata.namespace, found.displaces or "")
            times.append(self._deadlines_of(candidate)[0].tests if candidate else deadlines.change)
        elif found.action in (StepAction.APPROVE, StepAction.EDIT_CHANGE, StepAction.SUBMIT) or resumes_change:
            times.append(deadlines.approval)
        elif found.action is StepAction.REPAIR and found.instead_of is not None:
            times.append(deadlines.build)
        elif found.action is StepAction.UNHOLD and not self._has_entered_uat(release):
            times.append(deadlines.tests)
        if tier not in (None, Tier.PRODUCTION):
            times.append(deadlines.tests if enters else deadlines.to_pass(tier))
        elif (tier is None or enters) and found.action not in (StepAction.RATIFY, StepAction.REVIEW):
            times.append(deadlines.start)
        by = min(filter(None, times), default=None) if _has_deadline(found) else None
        return found.with_fields(by=by, time_zone=zone)

    def start_of(self, release: Release) -> datetime | None:
        """When the release is meant to enter production, if it has a train or a schedule."""
        return self._deadlines_of(release)[0].start

    def train_of(self, release: Release) -> Boarded | None:
        """The train that the release is meant to take. For a late fix, that is the one of its candidate."""
        return self._deadlines_of(release)[0].train

    def dated_for_change(self, found: NextStep, change: ChangeRequest, release: Release | None) -> NextStep:
        """Like ``dated``, for a step on a change. An activity or a bulk change has only one deadline."""
        if release is not None:
            return self.dated(found, release)
        calendars = (self._objects.calendar(*each) for each in environments_of(self._objects, change))
        zone = next((each.spec.time_zone for each in calendars if each is not None), None)
        is_preparation = _has_deadline(found) and found.action is not StepAction.REVIEW
        ready_by = deadline_without_release(change, self._now) if is_preparation else None
        return found.with_fields(by=min(filter(None, (found.by, ready_by)), default=None), time_zone=zone)

    def _has_entered_uat(self, release: Release) -> bool:
        environments = self._objects.environments(release.metadata.namespace)
        entered = (environments.get(each.name) for each in release.status.environments)
        return any(each is not None and each.spec.tier.rank >= Tier.UAT.rank for each in entered)

    def _deadlines_of(self, release: Release) -> tuple[Deadlines, str | None]:
        """The deadlines of the release, and the time zone of its calendar.

        They follow from the train that it really takes. That is the train of the candidate that it is to replace, if
        any, and a later one if its change cannot be ready in time.
        """
        if (key := release.metadata.uid or release.metadata.name) not in self._deadlines:
            in_stack = self._objects.in_stack(release)
            stack, environments = release.metadata.namespace, in_stack.environments
            productions = [name for name, each in environments.items() if each.spec.tier is Tier.PRODUCTION]
            name = next(iter(destinations_of(in_stack) or productions), None)
            calendar = self._objects.calendar(stack, environments[name]) if name else None
            deadlines = Deadlines()
            if name is not None:
                unused = unused_changes(in_stack, name)
                asked = (each.spec.replaces for each in unused)
                can_ask = not any(each.status.used_by for each in unused)
                wanted = next(filter(None, asked), None) or (self._place_for(release) if can_ask else None)
                candidate = release_named(self._objects, stack, wanted.release) if wanted else None
                later = (each.status.train for each in unused if train_missed_by(each, release))
                ready_at = max((each.start for each in later if each is not None), default=self._now)
                trains = (
                    train_to_take(each, environments[name], calendar, self._objects.freezes(stack), ready_at)
                    for each in filter(None, (candidate, release))
                )
                # A late fix whose candidate has left takes its own train. A fix of what runs is advised to take none.
                train = next(filter(None, trains), None) if unused or release.spec.based_on is None else None
                deadlines = deadlines_of(train, unused, environments[name], calendar, self._now)
            self._deadlines[key] = deadlines, calendar.spec.time_zone if calendar else None
        return self._deadlines[key]


def _has_deadline(found: NextStep) -> bool:
    return found.action.needs_people and found.action is not StepAction.END
