"""Finds the Helm revision that runs. Revisions that Lockflight records for Argo CD and Flux are read the same way.

Helm's status ``deployed`` alone does not tell: a rollback that cannot be applied marks the revision before it as
superseded, although that one goes on running.
"""

from collections.abc import Iterable

from lockflight.api.common import grouped
from lockflight.api.environment import Environment, TargetStatus
from lockflight.policy.plans.model import HelmStatus, Revision, short_digest, version_label

_REMOVED = (HelmStatus.UNINSTALLING, HelmStatus.UNINSTALLED)


def running_revisions(revisions: Iterable[Revision]) -> tuple[Revision, ...]:
    """The revision that runs of each Helm release, by name. Pass whole histories, and filter the result."""
    histories = grouped(
        sorted(revisions, key=lambda each: (each.helm_release, each.revision)), lambda each: each.helm_release
    )
    return tuple(filter(None, map(_running, histories.values())))


def running_revision(revisions: Iterable[Revision], helm_release: str) -> Revision | None:
    """The last revision that was applied completely, unless it was removed. Later ones may have changed parts of it."""
    return _running(revisions_in_order(revisions, helm_release))


def settled_revision(revisions: Iterable[Revision], helm_release: str) -> Revision | None:
    """The revision that runs, if nothing was attempted since."""
    history = revisions_in_order(revisions, helm_release)
    return history[-1] if history and history[-1].status is HelmStatus.DEPLOYED else None


def revisions_since_complete(revisions: Iterable[Revision], helm_release: str) -> tuple[Revision, ...]:
    """The revision that runs, or ran before a removal, and all later ones, oldest first. Any may have left objects."""
    history = revisions_in_order(revisions, helm_release)
    first = _running(history) or next(filter(is_complete, reversed(history)), None)
    return tuple(each for each in history if first is None or each.revision >= first.revision)


def is_complete(revision: Revision) -> bool:
    """Whether it was applied completely, even if it no longer runs."""
    return (revision.earlier_status or revision.status) in (HelmStatus.DEPLOYED, HelmStatus.SUPERSEDED)


def revisions_from_status(row: TargetStatus) -> tuple[Revision, ...]:
    """The revisions that Helm's storage should contain if no one else changed the target."""
    mixed = {each.helm_release: each for each in row.components or ()}
    return tuple(
        Revision(
            helm_release=each.helm_release,
            revision=each.revision,
            status=HelmStatus.DEPLOYED,
            release_digest=running.release_digest if running else short_digest(row.digest),
            plan=running.plan if running else short_digest(row.plan_digest),
            promotion_uid=running.promotion_uid if running else row.promotion_uid,
            version=version_label(running.version if running else row.version),
        )
        for each in row.revisions
        for running in [mixed.get(each.helm_release)]
    )


def replaced_revisions(environment: Environment, application: str, found: tuple[Revision, ...]) -> tuple[Revision, ...]:
    """What a deployment follows: the revisions ``found`` in its target or, if it moves, those in the former one."""
    row = environment.moving_from(application)
    if not found and not environment.targets_of(application):
        # All the clusters in which it runs were taken off the list.
        copies = (each for each in environment.installed if each.application == application)
        row = max(copies, key=lambda each: each.deployed_at, default=None)
    return found if row is None else revisions_from_status(row)


def revisions_in_order(revisions: Iterable[Revision], helm_release: str) -> list[Revision]:
    """The revisions of one Helm release, oldest first."""
    return sorted((each for each in revisions if each.helm_release == helm_release), key=lambda each: each.revision)


def newest_of_each(revisions: Iterable[Revision]) -> dict[str, Revision]:
    """The newest revision of each Helm release, even if it has failed, sorted by name."""
    return {each.helm_release: each for each in sorted(revisions, key=lambda each: (each.helm_release, each.revision))}


def _running(history: list[Revision]) -> Revision | None:
    if deployed := [each for each in history if each.status is HelmStatus.DEPLOYED]:
        return deployed[-1]
    for each in reversed(history):
        if (each.earlier_status or each.status) in _REMOVED:
            return None
        if is_complete(each):
            return each
    return None
