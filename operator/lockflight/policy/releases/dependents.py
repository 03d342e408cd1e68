"""Answers who needs an application in an environment, and in which versions.

Gate Requires, groups, emergencies, and the warnings for people all ask here. What was handed over needs nothing: its
next deployer may have replaced or deleted it, and no promotion could ever end its claim.
"""

from collections.abc import Collection, Iterable, Iterator
from itertools import product
from typing import NamedTuple

from lockflight.api.address import cluster_of
from lockflight.api.common import grouped
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.release import Release
from lockflight.api.removals import RemovalOptions
from lockflight.policy.common.commands import remove_command
from lockflight.policy.releases.versions import in_version_range, version_order


def required_version(release: Release, application: str) -> str | None:
    """The version range of ``application`` that ``release`` requires; None if it does not require it."""
    return next((row.version for row in release.spec.requires if row.application == application), None)


def accepts(release: Release, application: str, other: Release | None) -> bool:
    """Whether ``release`` can run beside that release of ``application``; None stands for its absence."""
    allowed = required_version(release, application)
    return allowed is None or (other is not None and in_version_range(other.spec.version, allowed))


class Dependent(NamedTuple):
    """A release that runs, or may run, and requires the application ``needs``."""

    release: Release
    needs: str
    left_in: str | None = None
    """For a copy that a move has left behind: its namespace. No deployment replaces it."""
    is_certain: bool = True
    is_moving: bool = False
    """Whether its target has moved, so that its next deployment leaves it running as a copy."""

    @property
    def application(self) -> str:
        return self.release.spec.application

    def refuses(self, result: Release | None) -> bool:
        """Whether it breaks beside that release of what it needs; None stands for a removal."""
        return not accepts(self.release, self.needs, result)

    def describe(self, environment: str) -> str:
        name = self.release.metadata.name
        runs = f"{name} {'runs' if self.is_certain else 'may run'} in {environment}"
        where = f"a copy of {name} still runs in {self.left_in}" if self.left_in else runs
        return f"{where} and requires {self.needs} {required_version(self.release, self.needs)}"

    def removal(self, environment: str, incident: str | None = None, *, raises_change: bool) -> str:
        """The command that removes it. In an ``incident``, a normal change would take too long."""
        stack, copy = self.release.metadata.namespace, RemovalOptions(left_in=self.left_in) if self.left_in else None
        return remove_command(stack, self.application, environment, copy, incident, raises_change=raises_change)


def dependents_in(
    environment: Environment,
    names: tuple[str, ...],
    releases: Iterable[Release],
    rows: Collection[TargetStatus],
    unknown: Collection[str] | None = None,
) -> Iterator[Dependent]:
    """Yield those of ``releases`` that need an application there under any of its ``names``. ``rows`` say what runs.

    Of the ``unknown`` applications, by default those of the status, every release may run, down to the lowest one that
    the environment lists.
    """
    if unknown is None:
        unknown = {each.application for each in environment.status.unknown_targets or ()}
        unknown -= {row.application for row in rows}
    by_application = grouped(rows, lambda row: row.application)
    # In a cluster that the environment has left, nothing is deployed anymore.
    copies = [row for row in environment.status.left_behind or () if environment.deploys_to(cluster_of(row.namespace))]
    for release, application in product(releases, names):
        name, allowed = release.spec.application, required_version(release, application)
        if allowed is None:
            continue
        if own := [row for row in by_application.get(name, ()) if _has(row, release)]:
            moves = any(environment.has_moved(row) and environment.deploys_to(cluster_of(row.namespace)) for row in own)
            yield Dependent(release, application, is_moving=moves and _may_be_met(allowed, application, environment))
        elif name in unknown and not _is_gone(release, environment):
            yield Dependent(release, application, is_certain=False)
        # A copy can get no fix, so one that is broken already must not stop the fixes of others.
        for row in copies:
            if _has(row, release) and _may_be_met(allowed, application, environment):
                yield Dependent(release, application, row.namespace if environment.has_moved(row) else None)


def broken_by(result: Release | None, dependents: Iterable[Dependent]) -> list[Dependent]:
    """The dependents that refuse the release, or a removal. One stands for all that may run of an application."""
    once: dict[object, Dependent] = {}
    for each in dependents:
        if each.refuses(result):
            once.setdefault((each.release.metadata.name, each.left_in) if each.is_certain else each.application, each)
    return list(once.values())


def _has(row: TargetStatus, release: Release) -> bool:
    is_in_part = bool(row.components) and row.runs(release.spec.application, release.spec.version)
    return is_in_part or release.metadata.name in row.running_releases


def _is_gone(release: Release, environment: Environment) -> bool:
    listed = [each.version for each in environment.targets_of(release.spec.application)]
    if (unknown := environment.unknown_target(release.spec.application)) is not None and unknown.last_started:
        listed.append(unknown.last_started)
    return bool(listed) and version_order(release.spec.version) < min(map(version_order, listed))


def _may_be_met(allowed: str, application: str, environment: Environment) -> bool:
    running = environment.parts_of(application)
    return environment.is_unknown(application) or any(in_version_range(row.version, allowed) for row in running)
