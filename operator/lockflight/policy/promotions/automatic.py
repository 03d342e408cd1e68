"""Decides which promotions the operator creates by itself, in environments with ``spec.autoPromote``.

If a gate denies a release for its own content, an entry in the release's ``status.refusals`` replaces the rejected
promotion, which saves storage. The entry stays, or loosening a rule would promote all old builds at once.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from lockflight.api.common import Tier
from lockflight.api.environment import Require
from lockflight.api.promotion import FAILED_PHASES, ChangeRef, Following, Phase, Promotion
from lockflight.api.release import Release
from lockflight.api.routes import RouteKind
from lockflight.policy.common.object_names import promotion_name
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.releases.versions import version_order
from lockflight.policy.rules.tightening import hold_in_force
from lockflight.policy.targets.absence import why_it_stays_away

RETRY_AFTER = timedelta(minutes=5)
"""Most causes that go away by themselves, such as a node that restarts, are gone by then."""


@dataclass(frozen=True, slots=True)
class AutomaticPromotion:
    """A promotion to create."""

    name: str
    environment: str
    not_before: datetime | None = None
    """For a retry: the earliest time."""
    follows: Following | None = None
    change: ChangeRef | None = None


def automatic_promotions(
    release: Release,
    environments: Mapping[str, EffectiveEnvironment],
    uids: Mapping[str, str],
    promotions: Sequence[Promotion],
    releases: Sequence[Release],
) -> Iterator[AutomaticPromotion]:
    """Promotions of ``release`` to create now: into environments with ``autoPromote`` whose upstream it has passed.

    A release is promoted automatically once per environment, and again after failures as often as ``autoRetries`` says,
    but never while a hold applies, after a higher version, or once the environment has refused it. The promotion still
    has to pass every gate.

    ``promotions`` and ``releases`` are those that ``ApplicationHistory`` selects.
    """
    if not moves_by_itself(release):
        return
    for name, effective in sorted(environments.items()):
        into_environment = [p for p in promotions if p.spec.environment_ref.name == name]
        of_release = [p for p in into_environment if p.spec.release_ref.name == release.metadata.name]
        retry = _retry(release, name, effective, of_release)
        if (
            effective.spec.auto_promote
            and not effective.spec.retired
            and release.status.refusal_by(name) is None
            and hold_in_force(effective, release) is None
            and not effective.problems
            and (retry is not None or (not of_release and not was_deployed_to(release, name, uids)))
            and higher_version(release, name, uids, into_environment, releases) is None
            and upstream_passed(release, effective, environments, uids)
            and why_it_stays_away(release, effective, environments.values()) is None
        ):
            yield retry or AutomaticPromotion(promotion_name(release.metadata.name, name), name)


def moves_by_itself(release: Release) -> bool:
    """Whether the operator may promote the release at all."""
    is_stopped = release.hold is not None or release.metadata.deletion_timestamp is not None
    return release.status.digest is not None and release.spec.adopts is None and not is_stopped


def _retry(
    release: Release, environment: str, effective: EffectiveEnvironment, of_release: Sequence[Promotion]
) -> AutomaticPromotion | None:
    """The next retry if all promotions of the release so far were automatic and failed, and another one is allowed."""
    ended = [
        p.status.finished_at for p in of_release if p.status.phase in FAILED_PHASES and p.metadata.may_be_by_operator
    ]
    times = [ended_at for ended_at in ended if ended_at is not None]
    if not of_release or len(times) < len(of_release) or len(of_release) > (effective.spec.auto_retries or 0):
        return None
    name = promotion_name(release.metadata.name, f"{environment}-retry-{len(of_release)}")
    return AutomaticPromotion(name, environment, max(times) + RETRY_AFTER)


def next_retry(
    release: Release, effective: EffectiveEnvironment, of_release: Sequence[Promotion]
) -> AutomaticPromotion | None:
    """The attempt that ``autoRetries`` allows after the release's promotions into the environment."""
    is_automatic = effective.spec.auto_promote and release.status.refusal_by(effective.name) is None
    return _retry(release, effective.name, effective, of_release) if is_automatic else None


def why_skipped(
    release: Release,
    effective: EffectiveEnvironment,
    uids: Mapping[str, str],
    promotions: Sequence[Promotion],
    releases: Sequence[Release],
) -> str | None:
    """Why an automatic environment leaves the release out for a higher version; None if it does not."""
    name, version = effective.name, release.spec.version
    is_automatic = effective.spec.auto_promote and not effective.spec.retired
    if not is_automatic or (higher := higher_version(release, name, uids, promotions, releases)) is None:
        return None
    deployed = higher_version(release, name, uids, [each for each in promotions if each.status.has_ended], releases)
    where, higher = f"was deployed to {name}" if deployed else f"is on its way to {name}", deployed or higher
    lower = f"version {version} is lower than {higher.spec.version}, which {where}"
    lower += ", so it is not promoted there automatically"
    has_hyphen = version.startswith(f"{higher.spec.version.partition('+')[0]}-")
    return f"{lower} (a version with a hyphen comes before the one without it)" if has_hyphen else lower


def higher_version(
    release: Release,
    environment: str,
    uids: Mapping[str, str],
    promotions: Sequence[Promotion],
    releases: Sequence[Release],
) -> Release | None:
    """The highest of ``releases`` because of which this one is not promoted to the environment automatically."""
    into_environment = [p for p in promotions if p.spec.environment_ref.name == environment]
    own_version = version_order(release.spec.version)
    higher = [each for each in releases if version_order(each.spec.version) > own_version]
    for each in sorted(higher, key=lambda each: version_order(each.spec.version), reverse=True):
        is_promoted = higher_version_promoted(release, into_environment, [each])
        if is_promoted or higher_version_was_deployed(release, environment, uids, [each]):
            return each
    return None


def higher_version_promoted(release: Release, promotions: Sequence[Promotion], releases: Sequence[Release]) -> bool:
    """Whether ``promotions``, all into one environment, include a successful or active one of a higher version."""
    own_version = version_order(release.spec.version)
    higher = {r.metadata.name: r for r in releases if version_order(r.spec.version) > own_version}
    return any(
        p.status.phase is not Phase.SUCCEEDED or not _was_gone(other, p.spec.environment_ref.name, release)
        for p in promotions
        if is_active_or_succeeded(p) and (other := higher.get(p.spec.release_ref.name)) is not None
    )


def higher_version_was_deployed(
    release: Release, environment: str, uids: Mapping[str, str], releases: Sequence[Release]
) -> bool:
    """Whether a higher version was ever deployed to the environment, even if its promotions were pruned since."""
    own_version = version_order(release.spec.version)
    higher = (r for r in releases if version_order(r.spec.version) > own_version)
    return any(was_deployed_to(r, environment, uids) and not _was_gone(r, environment, release) for r in higher)


def rolled_back_at(release: Release, environment: str) -> datetime | None:
    """Since when the release is known to be rolled back in the environment; None if it is not."""
    return next((row.rolled_back_at for row in release.status.environments if row.name == environment), None)


def _was_gone(higher: Release, environment: str, build: Release) -> bool:
    """Whether ``higher`` was rolled back before ``build`` was made, as a mistyped version is.

    It then blocks nothing.
    """
    gone_at, built_at = rolled_back_at(higher, environment), build.metadata.creation_timestamp
    return gone_at is not None and built_at is not None and gone_at <= built_at


def was_deployed_to(release: Release, environment: str, uids: Mapping[str, str]) -> bool:
    """Whether the release's own status records a deployment to the environment."""
    return any(
        row.name == environment and row.digest == release.status.digest and row.environment_uid == uids.get(environment)
        for row in release.status.environments
    )


def is_active_or_succeeded(promotion: Promotion) -> bool:
    """Whether the promotion has not ended yet, or has succeeded."""
    return not promotion.status.has_ended or promotion.status.phase is Phase.SUCCEEDED


def upstream_passed(
    release: Release,
    effective: EffectiveEnvironment,
    environments: Mapping[str, EffectiveEnvironment],
    uids: Mapping[str, str],
) -> bool:
    """Whether gate Order would be open. Local environments require nothing upstream and do not count as upstream."""
    if effective.spec.tier is Tier.LOCAL:
        return True
    route = release.status.route
    owes_checks = route is not None and RouteKind.EMERGENCY in (route.kind, route.requested)
    passed = {
        row.name
        for row in release.status.environments
        if row.digest == release.status.digest
        and (row.with_fields(needs_check=None) if owes_checks else row).signed
        and row.environment_uid == uids.get(row.name)
        and row.name in environments
        and environments[row.name].spec.tier is not Tier.LOCAL
    }
    upstream = set(effective.promotes_from)
    if effective.spec.require is Require.ANY and upstream:
        return bool(passed & upstream)
    return upstream <= passed
