"""Decides which builds are "past": so old that the board and other overviews say the same without reading them.

A build is a release with its promotions and changes. It is present while it runs, waits, or is the last to which
something has happened. Of the past ones, a "notable" one is still read for the view of the next train. The operator
marks past builds with the labels in ``past_labels.py``, so that commands need not list thousands of objects.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property
from typing import Any

from lockflight.api import reasons
from lockflight.api.changerequest import ENDED, ChangeRequest
from lockflight.api.common import Tier, find, grouped
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release, ReleaseType
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.policy.calendar.boarding import calendar_key
from lockflight.policy.calendar.on_train import identify, place_of, stops_in_force
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.changes.debts import is_open_or_owes, named_releases
from lockflight.policy.common.internal_errors import internal_error_of
from lockflight.policy.common.reachable import reachable
from lockflight.policy.promotions.analysis.watch import is_monitored
from lockflight.policy.promotions.expected_duration import MAX_MEASURED
from lockflight.policy.promotions.progress import execution_start, is_in_all_clusters, start_order
from lockflight.policy.releases.at_rest import is_moving, is_settled
from lockflight.policy.releases.builds import built_on
from lockflight.policy.releases.past_labels import Past, needed_releases
from lockflight.policy.releases.services import names_in_stack
from lockflight.policy.releases.versions import version_order


def is_quiet(obj: Release | Promotion | ChangeRequest, now: datetime) -> bool:
    """Whether nothing in the object itself is under way, or has to be reported."""
    has_problem = internal_error_of(obj) is not None or find(obj.status.conditions, reasons.READABLE) is not None
    if has_problem or obj.status.in_use or obj.metadata.deletion_timestamp is not None:
        return False
    if isinstance(obj, ChangeRequest):
        # An expired change goes on after an edit.
        return obj.status.phase in ENDED and not is_open_or_owes(obj)
    if isinstance(obj, Release):
        return is_settled(obj) and not is_moving(obj, (), now)
    return obj.status.has_ended and not is_monitored(obj)


def with_origins(names: Iterable[str], releases: Mapping[str, Release]) -> set[str]:
    """These names, and those of all releases that they are based on, include, or take the place of."""

    def origins(name: str) -> tuple[str, ...]:
        route = release.status.route if (release := releases.get(name)) else None
        return *built_on(release), *([route.replaces.release] if route and route.replaces else [])

    return set(reachable(names, origins))


def last_deployments(promotions: Iterable[Promotion]) -> Iterator[Promotion]:
    """Yield a target's last success and all that started since; with several clusters, the last ``MAX_MEASURED``."""
    successes, started = 0, (each for each in promotions if each.status.execution is not None)
    for promotion in sorted(started, key=start_order, reverse=True):
        if successes < (MAX_MEASURED if promotion.status.waves else 1):
            successes += promotion.status.phase is Phase.SUCCEEDED
            yield promotion


@dataclass(frozen=True, kw_only=True)
class StackPast:
    """The objects that decide which builds of a stack are past. They include those that apply to all stacks."""

    name: str
    environments: Sequence[Environment]
    changes: Sequence[ChangeRequest]
    calendars: Sequence[ReleaseCalendar]
    freezes: Sequence[FreezeWindow]
    now: datetime

    def past_builds(self, releases: Mapping[str, Release], promotions: Sequence[Promotion]) -> dict[str, Past]:
        """Return one application's past builds, by the name of the release, which may have been deleted."""
        into = grouped(promotions, lambda each: each.spec.environment_ref.name)
        present = with_origins(self._present(releases, into), releases)
        notable = with_origins(self._notable(releases, into), releases)
        names = {*releases, *map(_release_of, promotions)} - present
        return {name: Past.NOTABLE if name in notable else Past.ORDINARY for name in names}

    def _present(self, releases: Mapping[str, Release], into: Mapping[str, Sequence[Promotion]]) -> Iterator[str]:
        """Yield the releases that run or wait, and those that the board needs to tell what happened last."""
        yield from self._in_use
        yield from (name for name, each in releases.items() if not is_quiet(each, self.now))
        yield from map(_name, _all_highest(releases.values(), _created))
        for environment in (each.metadata.name for each in self.environments):
            ready = (each for each in releases.values() if _may_enter(each, environment))
            yield from map(_name, _all_highest(ready, _version))
            refusals = ((each.status.refusal_by(environment), name) for name, each in releases.items())
            yield from _latest((refusal.at, name) for refusal, name in refusals if refusal is not None)
        for environment, promotions in into.items():
            yield from (_release_of(each) for each in promotions if not is_quiet(each, self.now))
            yield from _last_events(environment, promotions, releases)

    def _notable(self, releases: Mapping[str, Release], into: Mapping[str, Sequence[Promotion]]) -> Iterator[str]:
        """Yield the releases that may be on the next train, and those that gates look at for any other release."""
        yield from self._named_by_changes
        for environment, promotions in into.items():
            is_late = environment not in self._early_environments
            yield from (_release_of(each) for each in promotions if is_late or each.spec.action is not Action.DEPLOY)
            yield from map(_release_of, last_deployments(promotions))
        naming_helm_releases: dict[tuple[str, ...], str] = {}
        for release in sorted(releases.values(), key=_created):
            if _is_special(release) or self._was_late(release) or self._may_be_on_train(release):
                yield _name(release)
            naming_helm_releases[tuple(sorted(release.spec.adopted_helm_releases()))] = _name(release)
        yield from naming_helm_releases.values()

    def _was_late(self, release: Release) -> bool:
        """Whether the release was deployed to an environment that is not below tier UAT."""
        return any(each.name not in self._early_environments for each in release.status.environments)

    def _may_be_on_train(self, release: Release) -> bool:
        """Whether its train has not left, or its service was dropped from that train."""
        for row in release.status.trains:
            if self.now < row.production_until:
                return True
            if (calendar := self._calendars.get(row.calendar)) is None:
                continue
            names = names_in_stack(self.environments, release) if self._stops else ()
            try:
                train = identify(calendar, row)
                is_postponed = train is not None and self.now < train.until
                if is_postponed or place_of(release, calendar, self.now, self._stops, names).drop_from(row):
                    return True
            except InvalidTime:
                return True
        return False

    @cached_property
    def _in_use(self) -> set[str]:
        return {name for stack, name in needed_releases((*self.environments, *self.changes)) if stack == self.name}

    @cached_property
    def _named_by_changes(self) -> set[str]:
        return {name for change in self.changes for stack, name in named_releases(change) if stack == self.name}

    @cached_property
    def _early_environments(self) -> set[str]:
        return {each.metadata.name for each in self.environments if each.spec.tier.rank < Tier.UAT.rank}

    @cached_property
    def _calendars(self) -> dict[str, ReleaseCalendar]:
        return {calendar_key(each): each for each in self.calendars}

    @cached_property
    def _stops(self) -> tuple[FreezeWindow, ...]:
        return tuple(stops_in_force(self.freezes))


def _last_events(environment: str, promotions: Collection[Promotion], releases: Mapping[str, Release]) -> Iterator[str]:
    """The releases that were promoted last, have the highest version that succeeded, or were taken back last."""
    # The board lists the promotions of deleted releases apart from the others.
    known = [each for each in promotions if _release_of(each) in releases]
    orphans = [each for each in promotions if _release_of(each) not in releases]
    yield from (_release_of(each) for group in (known, orphans) for each in _all_highest(group, _created))
    succeeded = (each for each in known if each.spec.action is Action.DEPLOY and each.status.phase is Phase.SUCCEEDED)
    yield from map(_name, _all_highest((releases[_release_of(each)] for each in succeeded), _version))
    started = sorted((each for each in promotions if each.status.execution), key=start_order, reverse=True)
    stayed = next((execution_start(each) for each in started if _has_stayed(each)), None)
    yield from (_release_of(each) for each in started if stayed is None or execution_start(each) >= stayed)
    if stayed is None:
        # If its promotion was deleted, only the release tells that it ran before a rollback.
        deployment_records = ((row, name) for name, each in releases.items() for row in each.status.environments)
        yield from _latest(
            (row.replaced_at, name) for row, name in deployment_records if row.name == environment and row.replaced_at
        )


def _has_stayed(promotion: Promotion) -> bool:
    """Whether it has deployed its release everywhere, and has not backed out."""
    status = promotion.status
    lacks_sign_off = status.phase in (Phase.AWAITING_SIGN_OFF, Phase.SUPERSEDED) and status.deployed_at is not None
    is_deployed = status.phase is Phase.SUCCEEDED or (lacks_sign_off and is_in_all_clusters(status))
    return promotion.spec.action is Action.DEPLOY and is_deployed


def _may_enter(release: Release, environment: str) -> bool:
    is_refused = any(environment in each.environments for each in release.status.obstacles)
    is_refused = is_refused or release.status.refusal_by(environment) is not None
    return not is_refused and release.hold is None and release.spec.adopts is None


def _is_special(release: Release) -> bool:
    """Whether it is a fix, was adopted, or closes the way back."""
    spec = release.spec
    return spec.type not in (None, ReleaseType.SCHEDULED) or spec.adopts is not None or bool(spec.irreversible())


def _all_highest[T](items: Iterable[T], key: Callable[[T], Any]) -> list[T]:
    """Return all items with the highest key, so that it does not matter how a reader breaks ties."""
    keyed = [(key(each), each) for each in items]
    highest = max((value for value, _ in keyed), default=None)
    return [each for value, each in keyed if value == highest]


def _latest(events: Iterable[tuple[datetime, str]]) -> list[str]:
    return [name for _, name in _all_highest(events, lambda event: event[0])]


def _created(obj: Release | Promotion) -> float:
    created = obj.metadata.creation_timestamp
    return created.timestamp() if created is not None else 0


def _version(release: Release) -> Any:
    return version_order(release.spec.version)


def _name(release: Release) -> str:
    return release.metadata.name


def _release_of(promotion: Promotion) -> str:
    return promotion.spec.release_ref.name
