"""Lists the releases that a freeze holds back: those of changes scheduled during it, and of promotions that wait."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import product

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.policy.calendar.windows import Target, freeze_occurrences, freeze_selects

Place = tuple[str, str]
"""A namespace and the name of an object in it."""


def _changes_during(
    freeze: FreezeWindow,
    changes: Iterable[ChangeRequest],
    tiers: Mapping[Place, Tier],
    applications: Mapping[Place, str],
    environments: Iterable[Environment],
) -> list[ChangeRequest]:
    """Return the changes whose schedule overlaps the freeze, the earliest first. Raises InvalidTime.

    ``tiers`` are by environment, and ``applications`` by release. ``environments`` tell of renamed applications.
    """
    affected, places = [], _Places(tiers, applications, environments)
    for change in changes:
        schedule, phase = change.spec.schedule, change.status.phase
        if schedule is None or (phase is not None and phase.ended) or _is_exempt(freeze, change):
            continue
        targets = (target for _, target in places.targets(change))
        if any(freeze_selects(freeze, t) for t in targets) and _overlaps(freeze, change):
            affected.append((schedule.start, change.metadata.namespace, change.metadata.name, change))
    return [row[-1] for row in sorted(affected, key=lambda row: row[:3])]


def held_releases(
    freeze: FreezeWindow,
    changes: Sequence[ChangeRequest],
    promotions: Iterable[Promotion],
    tiers: Mapping[Place, Tier],
    applications: Mapping[Place, str],
    environments: Iterable[Environment],
) -> list[str]:
    """What the freeze holds back, such as ``payments-2.4.0 in payments/production``. Raises InvalidTime.

    These are the releases of changes that are planned during the freeze, and those that wait without a schedule.
    """
    environments = tuple(environments)
    places = _Places(tiers, applications, environments)
    releases = [
        f"{name} in {stack}/{target.environment}"
        for change in _changes_during(freeze, changes, tiers, applications, environments)
        for (stack, name), target in places.targets(change)
        if freeze_selects(freeze, target)
    ]
    by_name = {(change.metadata.namespace, change.metadata.name): change for change in changes}
    for promotion in promotions:
        stack, spec = promotion.metadata.namespace, promotion.spec
        waits = promotion.status.phase in (None, Phase.WAITING, Phase.ON_HOLD) and spec.action is not Action.ROLLBACK
        change = by_name.get((stack, promotion.status.change or ""))
        if not waits or (change and (change.spec.schedule or _is_exempt(freeze, change))):
            continue
        release = spec.release_ref.name
        target = places.target((stack, spec.environment_ref.name), applications.get((stack, release), ""))
        if target is not None and freeze_selects(freeze, target):
            releases.append(f"{release} in {stack}/{spec.environment_ref.name}")
    return list(dict.fromkeys(releases))


class _Places:
    def __init__(
        self, tiers: Mapping[Place, Tier], applications: Mapping[Place, str], environments: Iterable[Environment]
    ) -> None:
        self._tiers, self._applications = tiers, applications
        self._environments = {(each.metadata.namespace, each.metadata.name): each for each in environments}

    def target(self, environment: Place, application: str) -> Target | None:
        """None if the environment does not exist."""
        if environment in self._environments:
            return Target.of(self._environments[environment], application)
        return Target(environment[1], self._tiers[environment], application) if environment in self._tiers else None

    def targets(self, change: ChangeRequest) -> Iterator[tuple[Place, Target]]:
        """The releases or activity of the change, and where they are deployed."""
        home, spec = change.metadata.namespace, change.spec
        own = (home, spec.release or change.metadata.name)
        named_applications = spec.activity.applications if spec.activity else ()
        for release in [(row.stack, row.name) for row in spec.releases or ()] or [own]:
            applications = named_applications or (self._applications.get(release, ""),)
            for environment, application in product(spec.environments, applications):
                if (target := self.target((release[0], environment), application)) is not None:
                    yield release, target


def _is_exempt(freeze: FreezeWindow, change: ChangeRequest) -> bool:
    return freeze.spec.exempt is not None and change.spec.type in freeze.spec.exempt.change_types


def _overlaps(freeze: FreezeWindow, change: ChangeRequest) -> bool:
    schedule = change.spec.schedule
    if schedule is None:
        return False
    nearest = freeze_occurrences(freeze).around(schedule.start)
    return nearest.current is not None or (nearest.next is not None and nearest.next.start < schedule.end)
