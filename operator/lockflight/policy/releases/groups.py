"""Finds the releases that have to go live together, and how far each of them is in an environment. See ADR 0300.

A change names other releases in ``spec.together``, such as a frontend and its API. None of this "group" starts until
all may. Seen from one release, the others are its "companions". Gate Together decides with what is found here.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from enum import Enum, auto
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType
from lockflight.api.environment import TargetStatus
from lockflight.api.next_steps import StepAction
from lockflight.api.promotion import OPEN_OUTCOMES, Action, GateStatus, Outcome, Phase, Promotion
from lockflight.api.release import Release
from lockflight.policy.common.reachable import reachable
from lockflight.policy.promotions.progress import failed_watch
from lockflight.policy.releases.dependents import Dependent

_VERIFIED: Final = (Phase.SUCCEEDED, Phase.AWAITING_SIGN_OFF)


class ProgressInGroup(Enum):
    """How far a release of a group is."""

    NOT_PROMOTED = auto()
    WAITING = auto()
    UNDER_WAY = auto()
    DONE = auto()
    FAILED = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class Companion:
    """Another application of the group."""

    release: Release
    progress: ProgressInGroup
    promotion: Promotion | None = None
    is_retry: bool = False
    """Whether an earlier deployment has begun, and has not stayed."""
    checked_gates: tuple[GateStatus, ...] | None = None
    """Its gates as they were just evaluated. None: those in the promotion's status have to do."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Companions:
    """The group of a release that has not started yet."""

    others: tuple[Companion, ...]
    unknown: Mapping[str, str] = field(default_factory=dict)
    """The releases that do not exist, each with a change that names it."""
    is_retry: bool = False
    running: Mapping[str, Release] = field(default_factory=dict)
    """What runs in the environment, by application."""
    unverified: frozenset[str] = frozenset()
    dependents: tuple[Dependent, ...] = ()
    """Who needs the applications of the group."""
    names: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """By application of the group: its present and former names, under which others may require it."""


def can_wait_for_others(change: ChangeRequest) -> bool:
    """Whether a change can be in a group. Emergencies, hotfixes, standard changes, and removals cannot."""
    spec = change.spec
    return spec.type is ChangeType.NORMAL and bool(spec.release) and spec.hotfix is None and not spec.removes


def own_names(release: Release, releases: Mapping[str, Release]) -> frozenset[str]:
    """Return the names that may mean the release in ``spec.together``: its own, and those it replaces on a train."""

    def replaced(name: str) -> list[str]:
        return [row.replaces for row in releases[name].status.trains if row.replaces] if name in releases else []

    return frozenset(reachable([release.metadata.name], replaced))


def group_of(names: Collection[str], own_list: Collection[str], changes: Iterable[ChangeRequest]) -> frozenset[str]:
    """Return the group of the release with these ``names``, itself included. ``own_list`` is its ``spec.together``.

    Lists that share a release form one group. A change under which a promotion has started cannot be corrected anymore,
    so its list only counts for a release that has no list of its own.
    """
    group = frozenset((*names, *own_list))
    lists = [
        {each.spec.release, *each.spec.together}
        for each in changes
        if each.spec.together and each.is_open and not (each.status.used_by and own_list)
    ]
    while overlapping := [each for each in lists if each & group and not each <= group]:
        group = group.union(*overlapping)
    return group


def find_companion(
    named: Release,
    releases: Mapping[str, Release],
    promotions: Sequence[Promotion],
    targets: Sequence[TargetStatus],
    stands_in: Callable[[Release, Release, Mapping[str, Release]], bool],
) -> Companion:
    """Return how far another application of the group has got in the environment, and with which release.

    A release that ``stands_in`` for the ``named`` one, such as a late fix, counts as it. ``promotions`` and ``targets``
    are those of the application in the environment. Pass ``stands_in_for`` of ``fixes/undoing.py`` as ``stands_in``.
    """

    def counts(name: str) -> bool:
        return name in releases and stands_in(releases[name], named, releases)

    deployments = [
        (promotion, release)
        for promotion in sorted(promotions, key=lambda each: str(each.metadata.creation_timestamp or ""))
        if promotion.spec.action is Action.DEPLOY
        and (release := releases.get(promotion.spec.release_ref.name)) is not None
        and counts(release.metadata.name)
    ]
    begun = [(p.status.execution.started_at, p, release) for p, release in deployments if p.status.execution]
    # Of two that began in the same second, the promotion that was created later counts.
    _, last, deployed = max(reversed(begun), key=lambda each: each[0], default=(None, None, named))
    # A rollback or a removal stops the rest of the group as soon as it is ordered.
    if last is not None and any(each.spec.action is not Action.DEPLOY and _is_wanted(each) for each in promotions):
        return Companion(release=deployed, promotion=last, progress=ProgressInGroup.FAILED)
    if last is not None and not last.status.has_ended and last.status.phase not in _VERIFIED:
        return Companion(release=deployed, promotion=last, progress=ProgressInGroup.UNDER_WAY)
    # What runs decides, because the promotion may have been deleted, or a later attempt may have backed out to a
    # release that counts as well.
    is_in_place = bool(targets) and all(each.is_verified and counts(each.release) for each in targets)
    if is_in_place and (last is None or last.status.phase is Phase.ROLLED_BACK or _has_passed(last)):
        return Companion(release=deployed, promotion=last, progress=ProgressInGroup.DONE)
    # A new attempt takes the place of a failed one. Of several, the one that is closest to its start counts.
    if waiting := [(p, release) for p, release in deployments if _is_wanted(p) and not p.status.execution]:
        promotion, release = min(waiting, key=lambda each: len(closed_gates(each[0].status.gates)))
        return Companion(
            release=release, promotion=promotion, progress=ProgressInGroup.WAITING, is_retry=last is not None
        )
    # A deployment has begun and has not stayed, and nobody is trying again.
    if last is not None:
        return Companion(release=deployed, promotion=last, progress=ProgressInGroup.FAILED)
    ended, release = deployments[-1] if deployments else (None, named)
    return Companion(release=release, promotion=ended, progress=ProgressInGroup.NOT_PROMOTED)


def ended_at(obj: Promotion | ChangeRequest) -> datetime | None:
    """When the object ended; for a change, the latest known time. None if it has not ended."""
    if isinstance(obj, Promotion):
        return obj.status.finished_at
    if not obj.status.has_ended:
        return None
    transitions = [condition.last_transition_time for condition in obj.status.conditions]
    transitions += [row.at for row in obj.status.observed]
    transitions += [use.at for use in obj.status.used_by]
    return max([*transitions, *filter(None, [obj.metadata.creation_timestamp])], default=None)


def _is_wanted(promotion: Promotion) -> bool:
    return not promotion.status.has_ended and not promotion.spec.abort


def _has_passed(promotion: Promotion) -> bool:
    return promotion.status.phase in _VERIFIED and failed_watch(promotion) is None


def closed_gates(gates: Iterable[GateStatus]) -> list[GateStatus]:
    """Return the gates that keep a release from starting in its turn. The group's order takes care of Requires."""
    closed = (each for each in gates if each.outcome not in OPEN_OUTCOMES)
    return [each for each in closed if each.name != reasons.REQUIRES or each.reason == reasons.CANNOT_EVALUATE]


def opening_time(gate: GateStatus) -> datetime | None:
    """When a closed gate opens by itself, if waiting is all that its steps ask for."""
    steps = gate.steps or ()
    only_waits = gate.outcome is Outcome.WAITING and all(each.action is StepAction.WAIT for each in steps)
    return max((each.at for each in steps if each.at), default=None) if only_waits else None


def has_opened(gate: GateStatus, now: datetime) -> bool:
    """Whether the time at which a waiting gate may open has come since its status was written."""
    return gate.outcome is Outcome.WAITING and gate.retry_at is not None and gate.retry_at <= now
