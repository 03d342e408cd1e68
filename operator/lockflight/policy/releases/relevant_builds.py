"""Finds the few promotions and releases of an application that matter for one release, among thousands of old ones."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping

from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.promotions.automatic import is_active_or_succeeded, rolled_back_at
from lockflight.policy.promotions.progress import start_order
from lockflight.policy.releases.versions import version_order


class ApplicationHistory:
    """An index of all promotions and releases of one application. Build it again when one of them changes.

    Deciding where a release has passed, and which promotions and changes to create for it, gives the same result with
    what this selects as with all objects.
    """

    def __init__(self, promotions: Iterable[Promotion], releases: Mapping[str, Release]) -> None:
        self._of_release: defaultdict[str, list[Promotion]] = defaultdict(list)
        self._started: defaultdict[str, list[Promotion]] = defaultdict(list)
        """By environment: the promotions that have started, in that order."""
        self._positions: dict[str, int] = {}
        """By promotion: its position in ``_started``."""
        self.is_deploying = False
        """Whether a promotion has started and may still be rolled back."""
        active: defaultdict[str, list[Promotion]] = defaultdict(list)
        for promotion in sorted(promotions, key=start_order):
            status, environment = promotion.status, promotion.spec.environment_ref.name
            self._of_release[promotion.spec.release_ref.name].append(promotion)
            if is_active_or_succeeded(promotion) and promotion.spec.release_ref.name in releases:
                active[environment].append(promotion)
            if status.execution is not None:
                self._positions[promotion.metadata.name] = len(self._started[environment])
                self._started[environment].append(promotion)
                self.is_deploying |= status.verified_at is None and not status.has_ended
        self._highest_promotions = [
            promotion
            for environment, rows in active.items()
            for promotion in _highest(rows, lambda p: releases[p.spec.release_ref.name], environment)
        ]
        self.highest_releases = (
            *(releases[promotion.spec.release_ref.name] for promotion in self._highest_promotions),
            *_highest_deployed(releases.values()),
        )
        """For each environment: the highest version that is promoted to it, and the highest that was deployed.

        Below one that was rolled back there, the next one is included, too.
        """

    def promotions_for(self, release: Release) -> tuple[Promotion, ...]:
        """The release's own promotions, those that replaced or restored it, and those of the highest versions."""
        own = self._of_release.get(release.metadata.name, [])
        selected = [*own, *self._highest_promotions]
        for promotion in own:
            selected += self._until_replaced(promotion)
        for row in release.status.environments:
            if row.running_since is not None:
                # Its own promotion may have been deleted.
                selected += self._started.get(row.name, [])
        return tuple({promotion.metadata.name: promotion for promotion in selected}.values())

    def _until_replaced(self, promotion: Promotion) -> Iterator[Promotion]:
        """The promotions that started after this one in its environment, up to the first that was verified."""
        started = self._started.get(promotion.spec.environment_ref.name, [])
        for position in range(self._positions.get(promotion.metadata.name, len(started)) + 1, len(started)):
            yield started[position]
            if started[position].status.verified_at is not None:
                return


def _highest_deployed(releases: Iterable[Release]) -> Iterator[Release]:
    deployed: defaultdict[tuple[str, str], list[Release]] = defaultdict(list)
    for release in releases:
        for row in release.status.environments:
            if row.digest == release.status.digest:
                deployed[row.name, row.environment_uid].append(release)
    return (each for (name, _), rows in deployed.items() for each in _highest(rows, lambda release: release, name))


def _highest[T](items: Iterable[T], release_of: Callable[[T], Release], environment: str) -> Iterator[T]:
    """From the highest version down to the first that was not rolled back in the environment."""
    for each in sorted(items, key=lambda each: version_order(release_of(each).spec.version), reverse=True):
        yield each
        if rolled_back_at(release_of(each), environment) is None:
            return
