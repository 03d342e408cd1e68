"""Decides which releases are "at rest": nothing is going on with them, so the operator can put all other work first.

An example is an old build that runs nowhere, and that no promotion or change waits for. The answer only decides when a
release is reconciled, never whether, because a release has no final phase. No gate depends on it. If only the periodic
resync would notice something, and that cannot wait for an hour, it has to be checked here.
"""

from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier, find
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.changes.drafting import environments_to_draft_for
from lockflight.policy.promotions.automatic import automatic_promotions
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.releases.relevant_builds import ApplicationHistory

_NEW_RELEASE_AGE: Final = timedelta(hours=1)
"""Older releases without an open promotion are not checked for obstacles, because that means rendering charts."""


def is_at_rest(
    release: Release,
    environments: Mapping[str, EffectiveEnvironment],
    history: ApplicationHistory,
    changes: Sequence[ChangeRequest],
    now: datetime,
) -> bool:
    """Whether the release runs nowhere, nothing waits for it, and it would not move on by itself.

    ``changes`` are those that name it.
    """
    promotions = history.promotions_for(release)
    own = (each for each in promotions if each.spec.release_ref.name == release.metadata.name)
    if not seems_at_rest(release, own, changes, now) or waits_for_train(release, environments, now):
        return False
    # If the open promotion of a higher version fails, this release may go instead, and no event tells it so.
    ended, highest = [each for each in promotions if each.status.has_ended], history.highest_releases
    uids = {name: each.environment.metadata.uid for name, each in environments.items() if each.environment}
    return not (
        any(automatic_promotions(release, environments, uids, ended, highest))
        or any(environments_to_draft_for(release, environments, uids, ended, highest, changes))
    )


def seems_at_rest(
    release: Release, promotions: Iterable[Promotion], changes: Sequence[ChangeRequest], now: datetime
) -> bool:
    """Check the part of ``is_at_rest`` that needs only the release, and its own promotions and changes."""
    have_ended = all(each.status.has_ended for each in changes)
    return is_settled(release) and have_ended and not is_moving(release, promotions, now)


def is_moving(release: Release, promotions: Iterable[Promotion], now: datetime) -> bool:
    """Whether the release is new, or one of its ``promotions`` is open."""
    created = release.metadata.creation_timestamp
    return (created is not None and now - created < _NEW_RELEASE_AGE) or not all(
        each.status.has_ended for each in promotions
    )


def waits_for_train(release: Release, environments: Mapping[str, EffectiveEnvironment], now: datetime) -> bool:
    """Whether the release was in UAT, and its train can still take it to production."""
    tiers = {environments[each.name].spec.tier for each in release.status.environments if each.name in environments}
    has_train = any(now < each.production_until and not each.missed for each in release.status.trains)
    return has_train and Tier.UAT in tiers and Tier.PRODUCTION not in tiers


def is_settled(release: Release) -> bool:
    """Whether the status is current and shows nothing open: no dependents, scan, hotfix to merge, or lost fix."""
    status, owed = release.status, release.status.back_merge
    is_current = status.digest is not None and status.observed_generation == release.metadata.generation
    is_under_way = status.in_use or status.bulk_changes or status.scan_reports
    awaits_back_merge = owed is not None and owed.merged_by is None and not owed.backed_out
    lacks_fix = any(each.gate == reasons.VERSION for each in status.obstacles)
    warns_of_losses = find(status.conditions, reasons.KEEPS_WHAT_RUNS) is not None
    return is_current and not (is_under_way or awaits_back_merge or lacks_fix or warns_of_losses)
