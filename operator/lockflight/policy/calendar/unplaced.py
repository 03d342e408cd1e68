"""Handles a freeze or a hold (a "stop") that names an environment, an application, or a train which never existed.

Such a stop is "unplaced", as with a freeze for "prodution". Somebody meant to stop something, and nobody knows what. So
a widened copy (a "stand-in") applies to all planned work in UAT and Production, with the wrong selector left out. The
stop also applies as it is written. A correction thus only takes back what the mistake has added, and needs no approval.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import date, datetime
from itertools import islice
from typing import Final

from lockflight.api.common import Tier, listed
from lockflight.api.environment import ApplicationHold, Environment
from lockflight.api.freezewindow import FreezeWindow, FreezeWindowSpec, Selector, versions_in_force
from lockflight.api.in_force import as_approved, as_written
from lockflight.api.known_names import KnownName, NameKind
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.policy.calendar.freezes import is_lifted
from lockflight.policy.calendar.on_train import former_trains, identify, is_same_train
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.calendar.trains import trains
from lockflight.policy.calendar.windows import Target, freeze_occurrences, freeze_selects
from lockflight.policy.releases.services import names_ever_in
from lockflight.policy.rules.edits import rejection_of
from lockflight.policy.rules.unknown_names import nearest_name

WIDENED_TIERS: Final = (Tier.UAT, Tier.PRODUCTION)
_MAX_TRAINS_AHEAD: Final = 26

Stop = FreezeWindow | Environment
"""A freeze, the hold of a train, a drop, or an environment with holds of applications."""


@dataclass(frozen=True, slots=True)
class Mistake:
    """A name that nothing has or had, or that contradicts the rest of its selector."""

    kind: NameKind
    name: str
    problem: str
    nearest: KnownName | None
    """What was probably meant."""
    is_contradiction: bool = False

    def __str__(self) -> str:
        if self.nearest is None:
            return self.problem
        day = f", on {self.nearest.day}" if self.nearest.day else ""
        return f"{self.problem} (did you mean {self.nearest.name}{day}?)"


@dataclass(frozen=True, slots=True)
class UnplacedStop:
    """A stop of which a version in force has a mistake."""

    stop: Stop
    mistakes: tuple[Mistake, ...]
    """The mistakes that no edit has corrected yet."""
    stand_ins: tuple[FreezeWindow, ...] = ()
    """For a FreezeWindow: each version with a mistake, as it applies to planned work in UAT and Production."""

    @property
    def problem(self) -> str:
        """All mistakes on one line."""
        return "; ".join(map(str, self.mistakes))


def unplaced(stop: Stop, found: Collection[KnownName], now: datetime) -> UnplacedStop | None:
    """What is wrong with the stop, given the names that were ``found`` in its scope and those in its status."""
    known = {*found, *(stop.status.known_names or ())}
    if isinstance(stop, Environment):
        mistakes = tuple(unknown_names(NameKind.APPLICATION, _uncorrected_holds(stop), known))
        return UnplacedStop(stop, mistakes) if mistakes else None
    versions = [each for each in versions_in_force([stop]) if not is_lifted(each)]
    if not versions:
        return None
    latest = versions[-1].spec
    remaining, stand_ins, wrong_kinds = mistakes_in(latest, known), [], set[NameKind]()
    for version in versions:
        kinds = {each.kind for each in mistakes_in(version.spec, known)}
        if kinds and not _is_over(version, now):
            wrong_kinds |= kinds
            stand_ins.append(version.with_fields(spec=_stand_in(version.spec, kinds, latest, remaining)))
    mistakes = tuple(each for each in remaining if each.kind in wrong_kinds)
    return UnplacedStop(stop, mistakes, tuple(stand_ins)) if stand_ins else None


def mistakes_in(spec: FreezeWindowSpec, known: Collection[KnownName]) -> list[Mistake]:
    """The mistakes in one version of a FreezeWindow. A name in ``futureNames`` is none."""
    future, selector = spec.future_names or (), spec.environments or Selector()
    mistakes = [
        *_wrong_environments([each for each in selector.names if each not in future], spec, known),
        *unknown_names(NameKind.APPLICATION, [each for each in spec.applications if each not in future], known),
    ]
    train = _train_of(spec)
    if train is not None and train.name not in future and train not in known:
        mistakes.append(_wrong_train(train, known))
    return mistakes


def _stand_in(
    spec: FreezeWindowSpec, wrong: Collection[NameKind], latest: FreezeWindowSpec, remaining: Sequence[Mistake]
) -> FreezeWindowSpec:
    """Return ``spec`` with each ``wrong`` selector taken from the ``latest`` version, or removed if still wrong.

    Nothing else is taken from an edit that waits, so a correction cannot also shorten the freeze or add an exemption.
    """
    still_wrong = {each.kind for each in remaining}
    if NameKind.ENVIRONMENT in wrong:
        spec = spec.with_fields(environments=None if NameKind.ENVIRONMENT in still_wrong else latest.environments)
    if NameKind.APPLICATION in wrong:
        spec = spec.with_fields(applications=() if NameKind.APPLICATION in still_wrong else latest.applications)
    # A drop ends promotions for good, so a drop with a mistake only holds them.
    return spec.with_fields(train=spec.train.with_fields(drop=None)) if spec.train else spec


def stand_ins_for(stops: Iterable[UnplacedStop], target: Target) -> tuple[FreezeWindow, ...]:
    """The stand-ins of freezes that add something for planned work in ``target``."""

    def terms(freeze: FreezeWindow) -> object:
        return freeze.spec.with_fields(environments=None, applications=(), future_names=None).dump()

    def added_by(each: UnplacedStop) -> Iterator[FreezeWindow]:
        if isinstance(each.stop, FreezeWindow):
            covered = [terms(version) for version in versions_in_force([each.stop]) if freeze_selects(version, target)]
            for stand_in in each.stand_ins:
                if freeze_selects(stand_in, target) and terms(stand_in) not in covered:
                    covered.append(terms(stand_in))
                    yield stand_in

    return tuple(freeze for each in stops for freeze in added_by(each)) if target.tier in WIDENED_TIERS else ()


def _is_over(freeze: FreezeWindow, now: datetime) -> bool:
    try:
        return not any(freeze_occurrences(freeze).around(now))
    except InvalidTime:
        return False


def holds_in(environment: Environment) -> dict[str, ApplicationHold]:
    """The holds of single applications, by their names."""
    return {name: each.hold for name, each in (environment.spec.applications or {}).items() if each.hold}


def _uncorrected_holds(environment: Environment) -> list[str]:
    """Return the names of the applications on hold that must exist, because no edit has corrected them.

    An approved hold stays in force until its removal is approved. It counts as corrected before that if the edit has
    moved it to another name. Merely ending it is no correction, and neither is an edit that was rejected.
    """
    holds = holds_in(environment)
    if not holds:
        return []
    approved, written = holds_in(as_approved(environment)), holds_in(as_written(environment))
    if rejection_of(environment) is not None:
        holds = written = holds | approved

    def is_moved(name: str) -> bool:
        reason = holds[name].reason
        return name not in written and any(each not in approved or written[each].reason == reason for each in written)

    return [name for name, hold in holds.items() if not hold.future and not is_moved(name)]


def unknown_names(kind: NameKind, names: Iterable[str], known: Collection[KnownName]) -> Iterator[Mistake]:
    """A mistake for each name that nothing of this kind has."""
    existing = {each.name: each for each in known if each.kind is kind}
    for name in names:
        if name not in existing:
            yield Mistake(kind, name, f"there is no {kind.lower()} {name}", _nearest(name, existing.values()))


def _wrong_environments(
    names: Sequence[str], spec: FreezeWindowSpec, known: Collection[KnownName]
) -> Iterator[Mistake]:
    tiers = (spec.environments or Selector()).tiers
    environments = [each for each in known if each.kind is NameKind.ENVIRONMENT]
    fitting = [each for each in environments if not tiers or each.tier is None or each.tier in tiers]
    for name in names:
        if any(each.name == name for each in fitting):
            continue
        its_tiers = sorted({each.tier.value for each in environments if each.name == name and each.tier})
        problem = f"there is no environment {name}{f' for {listed(spec.applications)}' if spec.applications else ''}"
        if its_tiers:
            wanted = " or ".join(tiers)
            problem = f"environment {name} is in tier {listed(its_tiers)}, but the freeze is only for tier {wanted}"
        yield Mistake(NameKind.ENVIRONMENT, name, problem, _nearest(name, fitting), is_contradiction=bool(its_tiers))


def _nearest(name: str, candidates: Iterable[KnownName]) -> KnownName | None:
    by_name = {each.name: each for each in candidates}
    only = next(iter(by_name)) if len(by_name) == 1 else ""
    return by_name.get(nearest_name(name, by_name) or only)


def _train_of(spec: FreezeWindowSpec) -> KnownName | None:
    return KnownName(kind=NameKind.TRAIN, name=spec.train.name, day=spec.start[:10]) if spec.train else None


def _wrong_train(train: KnownName, known: Collection[KnownName]) -> Mistake:
    def distance(other: KnownName) -> tuple[bool, int, str]:
        days = date.fromisoformat(other.day or "") - date.fromisoformat(train.day or "")
        return other.name != train.name, abs(days.days), other.name

    nearest = min((each for each in known if each.kind is NameKind.TRAIN), key=distance, default=None)
    problem = f"no train {train.name} goes to production on {train.day}"
    return Mistake(NameKind.TRAIN, train.name, problem, nearest, nearest is not None and nearest.name == train.name)


# The names that exist, or once did, in the stacks to which a stop applies.


def selected_names(stop: Stop) -> set[tuple[NameKind, str]]:
    """The names in all versions in force."""
    if isinstance(stop, Environment):
        return {(NameKind.APPLICATION, name) for name in holds_in(stop)}
    names = set[tuple[NameKind, str]]()
    for spec in (each.spec for each in versions_in_force([stop])):
        names.update((NameKind.ENVIRONMENT, each) for each in (spec.environments or Selector()).names)
        names.update((NameKind.APPLICATION, each) for each in spec.applications)
        names.update([(NameKind.TRAIN, spec.train.name)] if spec.train else ())
    return names


def names_to_remember(stop: Stop, found: Collection[KnownName]) -> tuple[KnownName, ...] | None:
    """Return ``status.knownNames``: the stop's names that have existed, so that a later removal is no mistake.

    Commands also read them, instead of other stacks.
    """
    selected, train = selected_names(stop), _train_of(stop.spec) if isinstance(stop, FreezeWindow) else None
    known = (each for each in {*found, *(stop.status.known_names or ())} if (each.kind, each.name) in selected)
    kept = (each for each in known if each.kind is not NameKind.TRAIN or each == train)
    return tuple(sorted(kept, key=lambda each: (each.kind, each.name, each.tier or ""))) or None


def names_in(
    stop: Stop, environments: Iterable[Environment], applications: Iterable[tuple[str, str]]
) -> set[KnownName]:
    """What a stop can name: the environments, and all applications that run or ran there.

    ``applications`` have a release or a namespace, and each comes after the name of its stack.
    """
    by_stack = defaultdict[str, set[KnownName]](set)
    for stack, name in applications:
        by_stack[stack].add(KnownName(kind=NameKind.APPLICATION, name=name))
    for environment in environments:
        meta = environment.metadata
        by_stack[meta.namespace].add(KnownName(kind=NameKind.ENVIRONMENT, name=meta.name, tier=environment.spec.tier))
        by_stack[meta.namespace].update(
            KnownName(kind=NameKind.APPLICATION, name=each) for each in names_ever_in(environment)
        )
    known = {each for names in by_stack.values() for each in names}
    for version in versions_in_force([stop]) if isinstance(stop, FreezeWindow) else ():
        known -= _out_of_reach(version.spec, by_stack.values())
    return known


def _out_of_reach(spec: FreezeWindowSpec, stacks: Collection[set[KnownName]]) -> set[KnownName]:
    """Return the environments to treat as unknown if no stack has both an application and an environment of the freeze.

    Both names exist then, but in different stacks, so the freeze would match nothing.
    """
    applications = {KnownName(kind=NameKind.APPLICATION, name=name) for name in spec.applications}
    near = {each for names in stacks if names & applications for each in names if each.kind is NameKind.ENVIRONMENT}
    wanted = (spec.environments or Selector()).names
    if not near or not wanted or any(each.name in wanted for each in near):
        return set()
    return {each for names in stacks for each in names - near if each.kind is NameKind.ENVIRONMENT}


def trains_in(
    calendars: Iterable[ReleaseCalendar], releases: Sequence[Release], stop: FreezeWindow, now: datetime
) -> set[KnownName]:
    """The trains to come, and that of the hold or drop if a calendar or a release has it."""
    known, own = set[KnownName](), _train_of(stop.spec)
    for calendar in (each for each in calendars if each.spec.sprint is not None):
        # The calendar's own status says if it is invalid.
        with suppress(InvalidTime):
            if own is not None and _has_train(calendar, releases, stop, own.name):
                known.add(own)
            all_trains = trains(calendar)
            for train in islice(all_trains.since(all_trains.day_of(now)), _MAX_TRAINS_AHEAD):
                if now < train.until:
                    day = all_trains.day_of(all_trains.planned_start(train.index))
                    known.add(KnownName(kind=NameKind.TRAIN, name=train.name, day=day.isoformat()))
    return known


def _has_train(calendar: ReleaseCalendar, releases: Sequence[Release], stop: FreezeWindow, name: str) -> bool:
    """Whether the train of its day has that name, or had it when a release boarded."""
    train = identify(calendar, stop)
    if train is None:
        return any(is_same_train(calendar, stop, each) for each in former_trains(calendar, releases))
    boarded = (row for release in releases for row in release.status.trains if row.name == name)
    return train.name == name or any(is_same_train(calendar, stop, row) for row in boarded)


def corrected(spec: FreezeWindowSpec, replacements: Sequence[tuple[str, KnownName]]) -> dict[str, object]:
    """The merge patch for a spec that puts each known name in the place of a wrong one."""

    def replaced(names: Sequence[str], kind: NameKind) -> list[str]:
        right = {wrong: each.name for wrong, each in replacements if each.kind is kind}
        return list(dict.fromkeys(right.get(name, name) for name in names))

    patch: dict[str, object] = {}
    for _, right in replacements:
        if right.kind is NameKind.TRAIN:
            patch |= {"train": {"name": right.name}, "start": f"{right.day}{spec.start[10:]}"}
        elif right.kind is NameKind.APPLICATION:
            patch["applications"] = replaced(spec.applications, right.kind)
        else:
            patch["environments"] = {"names": replaced((spec.environments or Selector()).names, right.kind)}
    return patch
