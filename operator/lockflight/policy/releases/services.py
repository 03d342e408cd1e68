"""Works out an application's identity in an environment: all the names that it has had, and whether it has left.

A "service" is an application across its renames. It is renamed when a new application takes over the Helm releases that
the old one has handed over. It "leaves" by a removal or a handover. Restrictions, such as a freeze, apply under all of
its names, and permissions only under the name in the release. The Environment's status remembers the names, because
most people may not read the audit trail, and they would forget to declare former names.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import lru_cache
from typing import TYPE_CHECKING, Final

from lockflight.api.services import Departure, Rename
from lockflight.policy.common.reachable import reachable

if TYPE_CHECKING:
    from lockflight.api.environment import Environment
    from lockflight.api.release import Release

_STILL: Final = datetime.max.replace(tzinfo=UTC)


@dataclass(frozen=True, slots=True, kw_only=True)
class Service:
    """An application in one environment, with its past."""

    names: tuple[str, ...]
    """Its own name, then its earlier and later ones, unless another service runs here under one of them."""
    all_names: tuple[str, ...]
    """``names`` with those that another service has reused. For records about a digest, which tells them apart."""
    ran_as: Mapping[str, datetime]
    """Its earlier names in this environment, each with the time of the rename.

    Later events belong to other services.
    """
    takes_over: tuple[str, ...]
    """The applications whose Helm releases the release would take, whether or not they are handed over yet."""
    handed_over_by: tuple[str, ...]
    """Those of ``takes_over`` that have already handed their Helm releases over."""
    absence: Departure | None
    """How it has left under any of its names, unless it has been verified here since."""
    retirement: Departure | None
    """``absence``, unless it is a handover for a rename. It ends waiting promotions, and only people can undo it."""


def service_of(environment: Environment, subject: Release | str) -> Service:
    """The service of a release, or of an application. Only a release tells of a rename that is yet to happen."""
    application = subject if isinstance(subject, str) else subject.spec.application
    handed_over_by, takes_over = ((), ()) if isinstance(subject, str) else _previous_owners(environment, subject)
    if not (takes_over or environment.status.renames or environment.status.departures):
        return _without_past(application)
    renames = (
        *(environment.status.renames or ()),
        *(Rename.model_construct(former_name=name, application=application, renamed_at=_STILL) for name in takes_over),
    )
    names = _connected(application, _without_reused(environment, renames))
    absence = _absence(environment, names)
    return Service(
        names=names,
        all_names=_connected(application, renames),
        ran_as=_earlier_names(application, renames),
        takes_over=takes_over,
        handed_over_by=handed_over_by,
        absence=absence,
        retirement=None if absence is None or _is_for_rename(absence, application, renames) else absence,
    )


@lru_cache(maxsize=1024)
def _without_past(application: str) -> Service:
    """Return a cached service that was never renamed and never left: each evaluation asks dozens of times."""
    names = (application,)
    return Service(
        names=names, all_names=names, ran_as={}, takes_over=(), handed_over_by=(), absence=None, retirement=None
    )


def names_in_stack(environments: Iterable[Environment], release: Release) -> tuple[str, ...]:
    """``all_names`` in any of the environments of its stack."""
    names = (name for each in environments for name in service_of(each, release).all_names)
    return tuple(dict.fromkeys((release.spec.application, *names)))


def names_ever_in(environment: Environment) -> set[str]:
    """The applications that run in the environment, or did, under each of their names."""
    status = environment.status
    rows = (environment.installed, status.unknown_targets, status.removed_targets, status.departures, status.renames)
    return {each.application for row in rows for each in row or ()} | {e.former_name for e in status.renames or ()}


def describe_absence(absence: Departure, environment: str = "") -> str:
    """Such as "payments 1.1.0 was removed from production on 2027-02-22"."""
    what = " ".join(filter(None, (absence.application, absence.version)))
    how, preposition = ("handed over", "in") if absence.handed_over else ("removed", "from")
    where = f" {preposition} {environment}" if environment else ""
    return f"{what} was {how}{where} on {absence.left_at:%Y-%m-%d}"


def _previous_owners(environment: Environment, release: Release) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return who has handed over a Helm release of ``release``, and that list with those who still have to."""
    application = release.spec.application
    runs_here = bool(environment.targets_of(application))
    if not environment.status.removed_targets and (runs_here or not environment.status.targets):
        return (), ()
    wanted = release.spec.helm_releases(environment.metadata.name)
    places = {each.target_namespace(application) for each in environment.by_cluster()}
    handovers = (each for place in places for each in environment.handovers_in(place))
    done = {each.application for each in handovers if any(r.helm_release in wanted for r in each.kept_running or ())}
    done.discard(application)
    rows = () if runs_here else (row for row in environment.status.targets if row.namespace in places)
    due = {row.application for row in rows if any(each.helm_release in wanted for each in row.revisions)}
    return tuple(sorted(done)), tuple(sorted(done | due))


def _without_reused(environment: Environment, renames: Sequence[Rename]) -> list[Rename]:
    """Drop renames whose old name runs beside a later one: a service cannot run twice, so that is another one."""
    running = {row.application for row in environment.status.targets} if renames else set()
    steps = [(each.former_name, each.application) for each in renames]

    def is_reused(rename: Rename) -> bool:
        old = rename.former_name
        return old in running and not running.isdisjoint(_reachable(rename.application, steps) - {old})

    return [each for each in renames if not is_reused(each)]


def _connected(application: str, renames: Sequence[Rename]) -> tuple[str, ...]:
    forward = [(each.former_name, each.application) for each in renames]
    names = _reachable(application, [*forward, *((new, old) for old, new in forward)])
    return application, *sorted(names - {application})


def _reachable(start: str, steps: Collection[tuple[str, str]]) -> set[str]:
    return set(reachable([start], lambda name: (end for begin, end in steps if begin == name)))


def _earlier_names(application: str, renames: Iterable[Rename]) -> dict[str, datetime]:
    here = ((each.renamed_at, each.former_name, each.application) for each in renames if each.renamed_at)
    until = {application: _STILL}
    for renamed_at, old, new in sorted(here, reverse=True):
        if new in until and renamed_at <= until[new]:
            until.setdefault(old, renamed_at)
    del until[application]
    return until


def _absence(environment: Environment, names: Sequence[str]) -> Departure | None:
    departures = [each for each in environment.status.departures or () if each.application in names]
    if not departures:
        return None
    running = {row.application for row in environment.status.targets if row.verified_at}
    if not running.isdisjoint(names):
        # While it runs under another name, only its own can have left.
        departures = [each for each in departures if each.application == names[0] and names[0] not in running]
    return max(departures, key=lambda each: each.left_at, default=None)


def _is_for_rename(departure: Departure, application: str, renames: Iterable[Rename]) -> bool:
    """Whether the departure is a handover under another name than ``application``, and not under a later name of it."""
    is_other_name = departure.application != application
    return (
        bool(departure.handed_over)
        and is_other_name
        and application not in _earlier_names(departure.application, renames)
    )
