"""Describes an "incident", an open emergency or rollback that planned work in production waits for, for a day at most.

Some planned work must not wait, because the incident needs it, such as the release of another application that the
emergency fix requires. ``needed_work`` finds that.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final, NamedTuple

from lockflight.api.release import Release
from lockflight.policy.releases.dependents import Dependent, accepts
from lockflight.policy.releases.versions import version_order

MAX_WAIT: Final = timedelta(hours=24)


class Work(NamedTuple):
    """What a promotion or a change does in an environment."""

    release: str
    removes: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class OpenIncident:
    """A submitted emergency, or an approved rollback, that production is still waiting for."""

    name: str
    """That of the emergency's change, or of the rollback's promotion."""
    is_emergency: bool
    application: str
    release: str
    since: datetime
    """When it was raised, or when the rollback is due."""
    needs: frozenset[Work]
    """Its own work, and the planned work without which it cannot start."""

    @property
    def until(self) -> datetime:
        """When planned work stops waiting for it."""
        return self.since + MAX_WAIT


@dataclass(frozen=True, slots=True)
class Planned:
    """A promotion that waits to enter an environment, or to leave it."""

    release: Release
    removes: bool = False
    group: tuple[Release, ...] = ()
    """The releases that it belongs together with."""
    takes_over: tuple[str, ...] = ()
    """The applications that have to be handed over first."""
    dependents: tuple[Dependent, ...] = ()
    """Who needs its application."""

    @property
    def result(self) -> Release | None:
        return None if self.removes else self.release

    @property
    def work(self) -> Work:
        return Work(self.release.metadata.name, self.removes)


def needed_work(
    urgent: Planned, waiting: Sequence[Planned], running: Mapping[str, Release], unverified: Collection[str]
) -> frozenset[Work]:
    """The work of an emergency, what it needs, and what that needs in turn. ``running`` is by application."""
    needed, pending = {urgent.work}, [urgent]
    while pending:
        one = pending.pop()
        for other in waiting:
            name = other.release.spec.application
            if other.work not in needed and _needs(one, other, running.get(name), is_unverified=name in unverified):
                needed.add(other.work)
                pending.append(other)
    return frozenset(needed)


def _needs(one: Planned, other: Planned, runs: Release | None, *, is_unverified: bool) -> bool:
    """Whether ``one`` needs ``other`` to go first. ``runs`` is the release of ``other``'s application that runs now.

    That is so if ``other`` brings a version that ``one`` requires or is grouped with, if it replaces or removes a
    release whose ``requires`` excludes ``one``, or if it removes an application that ``one`` takes over.
    """
    own, theirs = one.release.spec, other.release.spec
    if theirs.application == own.application:
        return False
    dependents = (each for each in one.dependents if each.application == theirs.application)
    refused_as = {each.needs for each in dependents if each.refuses(one.result)}
    if other.removes:
        return bool(refused_as) or theirs.application in one.takes_over
    named = (each.spec.version for each in one.group if each.spec.application == theirs.application)
    if any(version_order(each) <= version_order(theirs.version) for each in named):
        return True
    is_required = not one.removes and any(each.application == theirs.application for each in own.requires)
    is_missing = is_required and (is_unverified or not accepts(one.release, theirs.application, runs))
    brings_it = is_missing and accepts(one.release, theirs.application, other.release)
    makes_room = all(accepts(other.release, name, one.result) for name in (own.application, *refused_as))
    return brings_it or (bool(refused_as) and makes_room)
