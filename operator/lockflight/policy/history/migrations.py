"""Tracks failed migrations, and decides which release a fix has to start from. See docs/migrations.md.

A "failed migration" is an irreversible release whose deployment has failed. It may have changed the data in any way,
although the release before it still runs. So only a higher version that contains its code may follow it.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from lockflight.api.common import Tier
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.migrations import FailedMigration
from lockflight.api.next_steps import DELIVERY_TEAM, NextStep, StepAction
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.api.release_record import RecordedPromotion
from lockflight.policy.common.commands import create_release_command
from lockflight.policy.common.steps import step
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, TargetPromotions
from lockflight.policy.promotions.progress import execution_start, has_left_changes
from lockflight.policy.releases.builds import bases_of
from lockflight.policy.releases.services import service_of
from lockflight.policy.releases.versions import is_version, version_order, without_config


def fix_base(environment: Environment, application: str) -> TargetStatus | FailedMigration | None:
    """What a fix starts from: what was deployed last, or a later irreversible release that has failed there."""
    running = max(reversed(environment.targets_of(application)), key=lambda each: each.deployed_at, default=None)
    failed = environment.failed_migration(application)
    is_later = failed and (running is None or version_order(failed.version) > version_order(running.version))
    return failed if is_later else running


def base_older_than(version: str, release: Release, releases: Mapping[str, Release]) -> Release | None:
    """The release itself or that of its bases, direct or not, with older code than ``version``; None without one.

    A Config release has the code of its base, so its number does not count.
    """
    limit = version_order(without_config(version))
    for each in (release, *bases_of(release, releases)):
        if (own := version_order(without_config(each.spec.version))) <= limit:
            return each if own < limit else None
    return None


def may_follow(environment: Environment, release: Release, releases: Mapping[str, Release]) -> bool:
    """Whether the release gets past the environment's failed migration, if it has one."""
    failed = environment.failed_migration(release.spec.application)
    if failed is None:
        return True
    is_higher = version_order(release.spec.version) > version_order(failed.version)
    return is_higher and base_older_than(failed.version, release, releases) is None


def failed_migration(
    environment: Environment,
    application: str,
    promotions: Iterable[Promotion],
    releases: Mapping[str, Release],
    recorded: Sequence[RecordedPromotion] = (),
) -> FailedMigration | None:
    """Return the failed migration that still stands, from the environment's status and the promotions since.

    ``recorded`` is what the audit trail says of those promotions, including the deleted ones.
    """
    promotions = TargetPromotions.of(promotions)
    known = (
        *_on_record(recorded, promotions),
        *filter(None, [environment.failed_migration(application)]),
        *filter(None, (_of_promotion(each, releases) for each in promotions.irreversible)),
    )
    # Of several sources for one promotion, the last knows most.
    candidates = {each.promotion_uid: each for each in known}.values()
    last = max(candidates, key=lambda each: (each.at, version_order(each.version)), default=None)
    if last is None or _has_moved_on(environment, last) or any(_settles(each, last) for each in promotions):
        return None
    return (
        None if any(each.verified_at and each.started_at > last.at and not each.failed for each in recorded) else last
    )


def _of_promotion(promotion: Promotion, releases: Mapping[str, Release]) -> FailedMigration | None:
    status, release = promotion.status, releases.get(promotion.spec.release_ref.name)
    has_failed = status.has_ended and status.phase is not Phase.SUCCEEDED
    if release is None or not has_failed or not has_left_changes(promotion):
        return None
    return FailedMigration(
        application=release.spec.application,
        release=release.metadata.name,
        version=release.spec.version,
        promotion_uid=promotion.metadata.uid,
        at=status.finished_at or execution_start(promotion),
        clusters=tuple(each.cluster for each in status.waves if each.started_at) or None,
        change=status.change,
        rollback_plan=status.rollback_plan,
    )


def _on_record(recorded: Iterable[RecordedPromotion], promotions: TargetPromotions) -> Iterator[FailedMigration]:
    for each in recorded:
        is_irreversible = each.reversible is False and each.left_changes and not each.is_rollback
        is_deleted = each.promotion_uid not in promotions.by_uid
        if is_irreversible and is_deleted and (each.failed or not each.verified_at) and is_version(each.version):
            yield FailedMigration(
                application=each.application,
                release=each.release,
                version=each.version,
                promotion_uid=each.promotion_uid,
                at=each.started_at,
            )


def _has_moved_on(environment: Environment, failed: FailedMigration) -> bool:
    """Whether the service has left since, or every cluster has got past the failure."""
    absence = service_of(environment, failed.application).absence
    if absence is not None and absence.left_at >= failed.at:
        return True
    rows = environment.targets_of(failed.application)
    begun = (each for each in environment.by_cluster() if each.cluster in (failed.clusters or ()))
    is_everywhere = bool(rows) and all(each.target_of(failed.application) for each in begun)
    return is_everywhere and all(_is_past(environment, each, failed) for each in rows)


def _is_past(environment: Environment, row: TargetStatus, failed: FailedMigration) -> bool:
    running, own = version_order(row.version), version_order(failed.version)
    if running > own:
        return row.deployed_at >= failed.at
    is_later = row.deployed_at > failed.at and row.promotion_uid != failed.promotion_uid
    if running == own:
        return is_later or row.verified_at is not None
    # Only in a test environment may a lower version follow.
    return is_later and environment.spec.tier is not Tier.PRODUCTION


def _settles(promotion: Promotion, failed: FailedMigration) -> bool:
    """Whether it has completely deployed something since, or the same release at any time."""
    status = promotion.status
    if promotion.spec.action is not Action.DEPLOY or promotion.metadata.uid == failed.promotion_uid:
        return False
    if status.phase is Phase.SUCCEEDED and promotion.spec.release_ref.name == failed.release:
        return True
    has_stayed = status.deployed_at is not None and not status.waves and has_left_changes(promotion)
    return (status.phase is Phase.SUCCEEDED or has_stayed) and execution_start(promotion) > failed.at


# How to go on after a failed migration.


def fix_command(stack: str, failed: FailedMigration, release: Release | None, effective: EffectiveEnvironment) -> str:
    """The command that builds a fix of the failed ``release``, as an emergency where the rules have those."""
    if effective.spec.tier is not Tier.PRODUCTION:
        return f"{create_release_command(stack, failed.application)} --irreversible"
    takes_values = release is None or any(part.manifests is None for part in release.spec.parts())
    control = effective.spec.change_control
    if control is None or control.emergency is None:
        command = f"lockflight -n {stack} release create --application {failed.application} --version VERSION"
    else:
        command = (
            f"lockflight -n {stack} emergency deploy RELEASE --application {failed.application} --version VERSION "
            f"--env {effective.name} --incident INCIDENT --strategy RollForward --step HOW"
        )
    content = "--set PATH=VALUE" if takes_values else "--manifests PATH --push REGISTRY"
    return f"{command} --hotfix-of {failed.release} {content} --from-git"


def fix_step(
    release: Release, failed: FailedMigration, base: Release | None, effective: EffectiveEnvironment, why: str | None
) -> NextStep:
    """The step for a ``release`` that cannot go on, because production needs a fix of ``base``, which has failed."""
    what = f"deploy a fix that starts from {failed.release}, because there is no way back in {effective.name}"
    command = fix_command(release.metadata.namespace, failed, base, effective)
    return step(StepAction.END, DELIVERY_TEAM, what, release, why=why, command=command)
