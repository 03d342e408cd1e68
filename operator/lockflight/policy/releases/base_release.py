"""Compares a release with what production runs: whether it is based on that, is that, or is older.

A hotfix or a Config release (new values for an existing build) names its base in ``spec.basedOn``. It gets its faster
route only if production runs that base, or if the base is an irreversible release that has failed there (a "failed
migration"). ``s`` is the gates' input.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from datetime import datetime
from itertools import takewhile

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.failures import MAX_KNOWN_FAILURES
from lockflight.api.release import DeploymentRecord, Release
from lockflight.policy.history.migrations import base_older_than
from lockflight.policy.history.running_revisions import running_revisions
from lockflight.policy.plans.model import Revision
from lockflight.policy.promotions.gate_input import ApplicationReleases, PartialInput
from lockflight.policy.releases.builds import bases_of, config_bases
from lockflight.policy.releases.failed_evidence import evidence_failures
from lockflight.policy.releases.versions import is_version, version_order
from lockflight.policy.targets.handovers import awaiting_new_name, lost_fixes


def wrong_base(s: PartialInput) -> str | None:
    """Return why the release is not based on what production runs, or on its failed migration; None if it is.

    For a promotion to production, Helm's storage says what runs; otherwise, the status of the releases does. The
    release itself counts as well as its base, so that it can be deployed again once it is live.
    """
    release = s.release
    if release is None or release.spec.based_on is None:
        return "spec.basedOn is missing"
    name, base = release.spec.based_on.name, s.objects.releases_by_name.get(release.spec.based_on.name)
    if base is None or base.status.digest is None:
        return f"spec.basedOn: release {name} of {release.spec.application} does not exist in {s.stack}"
    if version_order(release.spec.version) <= version_order(base.spec.version):
        return (
            f"spec.version {release.spec.version} is not higher than {base.spec.version}, the version of spec.basedOn"
        )
    is_production = s.effective is not None and s.effective.name in s.objects.production_environments
    places = [s.request.environment] if is_production else sorted(s.objects.production_environments)
    failed = {place: s.objects.failed_migrations[place] for place in places if place in s.objects.failed_migrations}
    # A fix that has failed as well may be tried again.
    if any(each.release in (name, release.metadata.name) for each in failed.values()):
        return None
    # The base may still run, but its code is older than the data that the failed migration has left.
    if (
        failed
        and len(failed) == len(places)
        and all(base_older_than(each.version, base, {}) for each in failed.values())
    ):
        return describe_return(release, base, failed[places[0]].release, places[0])
    productions = s.objects.productions
    # After the loss of a hub, the hotfix that ran last may return, although its base does not run.
    was_lost = any(lost_fixes(each).get(release.spec.application) == release.spec.version for each in productions)
    if s.effective is not None and is_production:
        # With a plan, Helm's storage has been read as well.
        if s.observed.plan is not None:
            running = _what_runs_instead(s, base, release)
            if running is None or (was_lost and not running_revisions(s.observed.revisions)):
                return None
            problem = f"spec.basedOn is {name}, but {s.effective.name} runs {running}"
            known = ApplicationReleases.of(s.objects.releases_by_name)
            if any(known.has_deployed(base, each) for each in running_revisions(s.observed.revisions)):
                return f"{problem} in some components, and a hotfix needs one base in all of them: roll back first"
            return f"{problem}: base the hotfix on what runs there"
        if s.request.has_begun:
            # The base was checked before the start. What runs now is already the result of this promotion.
            return None
    # A release that failed its verification and stayed is the only base that production accepts.
    is_in_place = any((base.spec.application, base.status.digest) in each.deployed for each in s.objects.destinations)
    # While an application is being renamed, its old release keeps running until the new name takes it over.
    handed_over = (row for each in productions for row in awaiting_new_name(each))
    is_in_place = is_in_place or (base.spec.application, base.spec.version) in handed_over
    if not (is_in_place or was_lost) and not any(_runs_in_production(s, each) for each in (base, release)):
        return f"spec.basedOn is {name}, but production does not run it: base the hotfix on what runs there"
    return None


def describe_return(release: Release, base: Release, migration: str, environment: str) -> str:
    """Return why a release with this base would put older code on the data of an irreversible release."""
    return (
        f"{release.metadata.name} is based on {base.metadata.name}, which is older than {migration}; that was applied "
        f"in {environment} and cannot be rolled back (reversible: false): base the fix on {migration}"
    )


def fixes_failed_migration(s: PartialInput) -> bool:
    """Return whether the release is based on production's failed migration, so that it has no way back either."""
    if s.release is None or (failed := s.failed_migration) is None:
        return False
    return any(
        each.metadata.name == failed.release for each in (s.release, *bases_of(s.release, s.objects.releases_by_name))
    )


def _what_runs_instead(s: PartialInput, base: Release, hotfix: Release) -> str | None:
    """Return the versions that Helm's storage shows in place of the base or the hotfix; None if it shows those."""
    if runs_in_any_cluster(s, (base, hotfix)):
        return None
    releases, expected = (
        ApplicationReleases.of(s.objects.releases_by_name),
        [r for r in (base, hotfix) if r.status.digest],
    )
    deployed = running_revisions(s.observed.revisions)
    if not deployed:
        return "nothing"
    others = (each for each in deployed if not any(releases.has_deployed(release, each) for release in expected))
    unexpected = sorted({each.version or "something else" for each in others})
    return ", ".join(unexpected).replace("_", "+") if unexpected else None


def runs_in_any_cluster(s: PartialInput, releases: Iterable[Release]) -> bool:
    """Return whether one of the releases runs, verified, in at least one cluster of an environment with several."""
    if s.environment is None or not s.environment.clusters:
        return False
    known = ApplicationReleases.of(s.objects.releases_by_name)
    verified = [part for row in s.environment.status.targets for part in row.parts if part.verified_at is not None]
    return any(known.is_build(each, row.digest, row.version) for each in releases for row in verified)


def _runs_in_production(s: PartialInput, release: Release) -> bool:
    productions = (each for each in s.objects.productions if each.clusters)
    in_clusters = (row for each in productions for row in each.parts_of(release.spec.application))
    return any(row.verified_at is not None and row.digest == release.status.digest for row in in_clusters) or any(
        row.name in s.objects.production_environments
        and row.environment_uid == s.objects.environment_uids.get(row.name)
        and row.digest == release.status.digest
        and row.running_since is not None
        for row in release.status.environments
    )


def running_in_production(s: PartialInput) -> Iterator[Release]:
    """Return the application's releases that production runs."""
    return (each for each in s.objects.releases_by_name.values() if _runs_in_production(s, each))


def is_behind_production(s: PartialInput, release: Release) -> bool:
    """Return whether production runs a higher version."""
    own = version_order(release.spec.version)
    return any(version_order(each.spec.version) > own for each in running_in_production(s))


def all_deployment_records(release: Release) -> Iterator[DeploymentRecord]:
    """Yield the release's records, then those of a deleted one with its content, which only permit rollbacks."""
    yield from release.status.environments
    yield from (each.as_deployment_record() for each in release.status.earlier_passages or ())


def is_live(release: Release, production: Collection[str]) -> bool:
    """Whether the release was verified in each of these environments, and still runs there."""
    running = {each.name for each in release.status.environments if each.verified_at and each.running_since}
    return bool(production) and running.issuperset(production)


def has_reached_production(s: PartialInput, release: Release) -> bool:
    """Return whether the release was ever verified in production."""
    deployment_records = (
        each for each in release.status.environments if each.name in s.objects.production_environments
    )
    return any(each.verified_at is not None for each in deployment_records)


def was_taken_back(s: PartialInput, release: Release, since: datetime | None) -> bool:
    """Whether the release reached production, not before ``since``, and only lower versions (or none) are there now."""
    deployment_records = (
        each for each in release.status.environments if each.name in s.objects.production_environments
    )
    arrivals = [each.verified_at for each in deployment_records if each.verified_at is not None]
    if not arrivals or (since is not None and max(arrivals) < since):
        return False
    # A digest does not cover the name of the application, so another one may have the same.
    productions = filter(None, (each.effective.environment for each in s.objects.destinations))
    deployed = {target.digest for each in productions for target in each.parts_of(release.spec.application)}
    own = version_order(release.spec.version)
    releases = (release, *s.objects.releases_by_name.values())
    in_place = (each for each in releases if each.status.digest in deployed or _runs_in_production(s, each))
    return all(version_order(each.spec.version) < own for each in in_place)


def is_overtaken(release: Release, environment: str, revisions: Iterable[Revision]) -> bool:
    """Return whether a target went on to a higher version without having had the release."""
    own = version_order(release.spec.version)
    history = tuple(revisions)
    labels = {each: (each.version or "").replace("_", "+") for each in history}
    known = {each: version_order(label) for each, label in labels.items() if is_version(label)}
    has_deployment_record = any(each.name == environment for each in release.status.environments)
    was_there = has_deployment_record or own in known.values()
    return not was_there and any(known.get(each, own) > own for each in running_revisions(history))


# A Config release is the build of its base, so the failed evidence of that base is its own.


def bases_brought(release: Release, releases: Mapping[str, Release], environments: Collection[str]) -> list[Release]:
    """Return the bases of a Config release that are not yet verified in all these environments, and so come with it."""

    def is_new(base: Release) -> bool:
        return not {each.name for each in base.status.environments if each.verified_at}.issuperset(environments)

    return list(takewhile(is_new, config_bases(release, releases)))


def with_base_failures(
    change: ChangeRequest, releases: Iterable[tuple[Release, Mapping[str, Release]]]
) -> ChangeRequest:
    """Return the change with the failed evidence of ``bases_brought`` added to ``status.knownFailures``.

    A new known failure voids the approvals. ``releases`` pairs each release of the change with all of its application.
    Failures that exist when the operator first checks are only noted, so that an upgrade voids no approval.
    """
    status, earlier = change.status, change.status.earlier_events
    bases = [
        base
        for release, siblings in releases
        for base in bases_brought(release, siblings, _environments_in(change, release.metadata.namespace))
    ]
    if earlier is None or not bases or change.is_emergency:
        return change
    failures = sorted(f"{base.metadata.namespace}/{each.id}" for base in bases for each in evidence_failures(base))
    if earlier.base_failures is None:
        earlier = earlier.with_fields(base_failures=tuple(failures)[:MAX_KNOWN_FAILURES])
    later = (each for each in failures if each not in (earlier.base_failures or ()))
    known = tuple(dict.fromkeys((*(status.known_failures or ()), *later)))
    return change.with_fields(status=status.with_fields(earlier_events=earlier, known_failures=known or None))


def _environments_in(change: ChangeRequest, stack: str) -> list[str]:
    """Return the change's environments in that stack. A bulk change may write them as ``stack/environment``."""
    parts = (each.rpartition("/") for each in change.spec.environments)
    return [name for where, _, name in parts if where in ("", stack)]
