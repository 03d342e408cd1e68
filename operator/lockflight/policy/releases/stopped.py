"""Finds the holds that a release inherits from another release, and decides whether people have given a release up.

A Config release (new values for a build) inherits the hold of its base. A late fix inherits the hold of the release
whose place on a train it takes. Otherwise, a new version would be a way around a hold. ``s`` is the gates' input.
"""

from collections.abc import Iterator, Sequence
from datetime import datetime

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.release import Release
from lockflight.api.routes import Replacement
from lockflight.policy.calendar.boarding import UnknownTrain
from lockflight.policy.calendar.on_train import is_drop, place_of, stops_in_force
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.history.helm import target_history
from lockflight.policy.history.running_revisions import revisions_from_status, running_revisions
from lockflight.policy.promotions.gate_input import GateInput, PartialInput
from lockflight.policy.releases.base_release import running_in_production
from lockflight.policy.releases.builds import config_bases
from lockflight.policy.releases.routes.asked import is_production
from lockflight.policy.releases.routes.status import earlier_candidates, held_candidates, takes_train
from lockflight.policy.releases.versions import version_order


def held_bases(s: PartialInput, release: Release) -> list[Release]:
    """Return the bases whose hold a Config release inherits.

    A base that production already runs is left out: new values spread it no further, and may be what limits the harm.
    """
    held = [each for each in config_bases(release, s.objects.releases_by_name) if each.hold is not None]
    if not held:
        return []
    running = _live_here(s) if is_production(s) else running_in_production(s)
    live = {each.metadata.name for one in running for each in (one, *config_bases(one, s.objects.releases_by_name))}
    return [each for each in held if each.metadata.name not in live]


def holds_of_place(s: PartialInput, release: Release, wanted: Replacement) -> list[Release]:
    """Return the releases whose hold a late fix inherits: those that it replaces, and those whose hold they have."""
    bases = (
        base for each in earlier_candidates(release, wanted, s.objects.releases_by_name) for base in held_bases(s, each)
    )
    held = (*held_candidates(release, wanted, s.objects.releases_by_name), *bases)
    return list({each.metadata.name: each for each in held}.values())


def requests_to_replace(s: GateInput, release: Release) -> list[ChangeRequest]:
    """Return the changes that ask for the place of the release, or of its base, unless that is live here already."""
    live = {each.metadata.name for each in _live_here(s)} if s.objects.replacement_requests else set()
    if release.metadata.name in live:
        return []
    own = {each.metadata.name for each in (release, *config_bases(release, s.objects.releases_by_name))} - live
    return [
        each for each in s.objects.replacement_requests if not own.isdisjoint(_replaced_by_request(s, each, release))
    ]


def _replaced_by_request(s: GateInput, change: ChangeRequest, release: Release) -> list[str]:
    """The releases whose place the change asks for; none if ``release`` is its fix, or comes after that."""
    fix, wanted = s.objects.releases_by_name.get(change.spec.release), change.spec.replaces
    if wanted is None or (fix is not None and version_order(fix.spec.version) <= version_order(release.spec.version)):
        return []
    if fix is None:
        # The fix is still being built, or its name is wrong. The "no" to the candidate counts all the same.
        return [wanted.release]
    return [each.metadata.name for each in earlier_candidates(fix, wanted, s.objects.releases_by_name)]


def _live_here(s: PartialInput) -> Iterator[Release]:
    """What runs in the target, verified. The promotion's own work is left out, because gates are asked during it."""
    rows = s.environment.targets_of(s.release.spec.application) if s.environment and s.release else ()
    revisions = s.replaced_revisions or [each for row in rows for each in revisions_from_status(row)]
    history = target_history(s)
    for revision in running_revisions(each for each in revisions if each.promotion_uid not in s.request.own_uids):
        if history.is_verified(revision):
            yield from history.releases.by_labels.get((revision.version, revision.release_digest), ())


def is_given_up(s: PartialInput, release: Release, changes: Sequence[ChangeRequest], now: datetime) -> bool:
    """Return whether the release is on hold, was dropped from its train, or its last change was rejected or canceled.

    ``changes`` are all that would deploy it. A change that has merely expired is no decision against the release.
    """
    if release.hold is not None or held_bases(s, release) or any(_drops(s, release, now)):
        return True
    last = max(changes, key=lambda each: str(each.metadata.creation_timestamp or ""), default=None)
    was_refused = last is not None and (last.spec.cancel is not None or last.status.phase is ChangePhase.REJECTED)
    return was_refused and not any(each.is_open for each in changes)


def _drops(s: PartialInput, release: Release, now: datetime) -> Iterator[bool]:
    if s.effective is None or not takes_train(release) or not any(map(is_drop, stops_in_force(s.objects.freezes))):
        return
    for calendar in (s.objects.calendar, *(each.calendar for each in s.objects.destinations)):
        if calendar is not None and calendar.spec.sprint is not None:
            place = place_of(release, calendar, now, s.objects.freezes, s.effective.names_of(release))
            try:
                yield place.drop_from(place.train) is not None
            except InvalidTime, UnknownTrain:
                # Gate Cadence says what is wrong with the calendar.
                continue
