"""Decides whether a late fix may take another release's place on a train whose cut-off has passed.

The release that was built in time is the train's "candidate". If it turns out to be broken, a change with
``spec.replaces`` asks for its "place" for a higher version, which would otherwise wait for the next train. ``s`` is the
gates' input.
"""

from datetime import datetime

from lockflight.api.release import Boarded, Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.routes import Replacement
from lockflight.policy.calendar.boarding import UnknownTrain, board_late, calendar_key
from lockflight.policy.calendar.on_train import Place, identify, is_same_train, place_of
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.releases.base_release import has_reached_production, is_behind_production, was_taken_back
from lockflight.policy.releases.routes.asked import goes_back
from lockflight.policy.releases.routes.status import places_behind, successor_of
from lockflight.policy.releases.versions import version_order


def why_it_cannot_replace(
    s: PartialInput, release: Release, wanted: Replacement, calendar: ReleaseCalendar | None, now: datetime
) -> str | None:
    """Return the obstacle for a change that exists, with what to do about it."""
    obstacle = obstacle_to_replacing(s, release, wanted, calendar, now)
    return f"{obstacle}: cancel the change, and raise an ordinary one" if obstacle else None


def obstacle_to_replacing(
    s: PartialInput, release: Release, wanted: Replacement, calendar: ReleaseCalendar | None, now: datetime
) -> str | None:
    """Return why no approval can put the release on that train; None if one can."""
    if calendar is None or calendar.spec.sprint is None:
        return "production has no release trains"
    try:
        place = board_late(calendar, wanted, now, release)
    except InvalidTime as error:
        return f"calendar {calendar_key(calendar)}: {error}"
    if place is None or now >= place.production_until:
        return f"train {wanted.train} has left, or does not exist"
    first = first_place(s, release, wanted)
    has_place = any((each.name, each.replaces) == (first.train, first.release) for each in release.status.trains)
    if has_place and (first == wanted or wanted in (release.status.late_for or ())):
        # The candidate was checked when it was replaced, and may have been deleted since.
        return None
    candidate = s.objects.releases_by_name.get(wanted.release)
    if candidate is None or version_order(candidate.spec.version) >= version_order(release.spec.version):
        return f"{wanted.release} is no release of {release.spec.application} with a lower version"
    train = current_train(candidate, calendar, now)
    if has_reached_production(s, candidate) and not _is_candidate_again(s, candidate, train):
        return f"{wanted.release} has reached production, so it is no candidate anymore"
    if first != wanted:
        return obstacle_to_replacing(s, release, first, calendar, now)
    if train is None or not is_same_train(calendar, train, place):
        return f"{wanted.release} is not on train {wanted.train}"
    if train.missed and is_behind_production(s, candidate):
        return f"{wanted.release} missed its train, and production runs a higher version, so it is no candidate anymore"
    return None


def first_place(s: PartialInput, release: Release, wanted: Replacement) -> Replacement:
    """Return the original candidate's place, also if ``wanted`` names an earlier late fix of that candidate.

    The earlier fix's own place would not do: it is lost once its sign-off is rejected, or the next fix is approved.
    """
    return [each for each in places_behind(release, wanted, s.objects.releases_by_name) if each.train == wanted.train][
        -1
    ]


def _is_candidate_again(s: PartialInput, release: Release, train: Boarded | None) -> bool:
    """Whether the release was rolled back in production, and has not missed a train since it went live."""
    if train is None or (train.missed and train.missed_at is None):
        return False
    return was_taken_back(s, release, train.missed_at if train.missed else None)


def current_train(release: Release, calendar: ReleaseCalendar | None, now: datetime) -> Boarded | None:
    """Return the release's train according to its status; None without trains, or if gate Cadence reports a fault."""
    if calendar is None or calendar.spec.sprint is None:
        return None
    try:
        return place_of(release, calendar, now).train
    except InvalidTime, UnknownTrain:
        return None


def replacement_of(candidate: Release, calendar: ReleaseCalendar | None, now: datetime) -> Replacement | None:
    """Return the place of a candidate, with the name that its train has today; None if it is on no train."""
    train = current_train(candidate, calendar, now)
    if calendar is None or train is None:
        return None
    try:
        return Replacement(release=candidate.metadata.name, train=(identify(calendar, train) or train).name)
    except InvalidTime:
        return None


def place_in(
    s: PartialInput, release: Release, calendar: ReleaseCalendar, late: Replacement | None, now: datetime
) -> Place:
    """Return the train of the promotion's release. ``late`` is a place that its route permits. Raises InvalidTime."""
    names = s.effective.names_of(release) if s.effective is not None else ()
    if release.status.earlier_passages and goes_back(s, release):
        release = _as_before_its_deletion(release)
    return place_of(with_place(release, calendar, late, now), calendar, now, s.objects.freezes, names)


def _as_before_its_deletion(release: Release) -> Release:
    """Return a release that was brought back with its former age, so that a rollback to it is late for no cut-off."""
    existed_at = min(each.deployed_at for each in release.status.earlier_passages or ())
    metadata = release.metadata.with_fields(creation_timestamp=existed_at)
    return release.with_fields(metadata=metadata, status=release.status.with_fields(trains=()))


def with_place(release: Release, calendar: ReleaseCalendar, permitted: Replacement | None, now: datetime) -> Release:
    """Return the release with the place that its route permits now, whatever its status says. Raises InvalidTime."""
    place, key = board_late(calendar, permitted, now, release) if permitted else None, calendar_key(calendar)
    stored = next((each for each in release.status.trains if each.calendar == key), None)
    if place == stored or (place is None and stored is not None and stored.replaces is None):
        return release
    if place is None and stored is not None and now >= stored.production_until:
        # A late fix that was still aboard has missed that train, so a hold of it keeps holding it.
        place = place_of(release, calendar, now).train
    others = tuple(each for each in release.status.trains if each is not stored)
    return release.with_fields(status=release.status.with_fields(trains=(*others, place) if place else others))


def replaced_by(s: PartialInput, release: Release) -> Release | None:
    """Return the release that has taken this one's place, or that of the same candidate with a higher version."""
    return successor_of(release, s.objects.releases_by_name.values())
