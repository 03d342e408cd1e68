"""Tracks failed migrations, and decides which release a fix has to start from. See docs/migrations.md.

A "failed migration" is an irreversible release whose deployment has failed. It may have changed the data in any way,
although the release before it still runs. So only a higher version that contains its code may follow it.
"""

from collections.abc import Iterable, Mapping, Sequence

from lockflight.api.common import Tier
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.migrations import FailedMigration
from lockflight.api.next_steps import DELIVERY_TEAM, NextStep, StepAction
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.api.release_record import RecordedPromotion
from lockflight.policy.common.commands import create_release_command
from lockflight.policy.common.steps import step
from lockflight.policy.history.deployment import Deployment
from lockflight.policy.history.history import History
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, TargetPromotions
from lockflight.policy.releases.builds import bases_of
from lockflight.policy.releases.services import service_of
from lockflight.policy.releases.versions import is_version, version_order, without_config


def fix_base(environment: Environment, application: str) -> TargetStatus | FailedMigration | None:
    """What a fix starts from: what was deployed last, or a later irreversible release that has failed there."""
    running = max(reversed(environment.parts_of(application)), key=lambda each: each.deployed_at, default=None)
    failed = environment.failed_migration(application)
    is_later = failed and (running is None or version_order(failed.version) > version_order(running.version))
    return failed if is_later else running


def base_older_than(version: str, release: Release, releases: Mapping[str, Release]) -> Release | None:
    """Return the release, or the first release that it is based on, if its code is older than ``version``.

    None if the chain of bases reaches ``version`` itself, or ends before. A Config release has the code of its base, so
    its own number does not count.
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
    promotions, stored = TargetPromotions.of(promotions), environment.failed_migration(application)
    if not (stored or promotions.irreversible or any(each.reversible is False for each in recorded)):
        # Each pass of a promotion asks, and most applications have nothing of the kind.
        return None
    known = History(environment, promotions, releases, recorded=recorded).known
    candidates = {stored.promotion_uid: stored} if stored else {}
    for each in filter(_is_failed_migration, known):
        # The status was written from the promotion, so it knows more than the audit trail's summary does.
        if each.promotion is not None or each.uid not in candidates:
            candidates[each.uid] = _as_failed_migration(each)
    last = max(candidates.values(), key=lambda each: (each.at, version_order(each.version)), default=None)
    return None if last is None or _has_moved_on(environment, last) or any(_settles(e, last) for e in known) else last


def _is_failed_migration(each: Deployment) -> bool:
    if each.action is not Action.DEPLOY or not each.has_left_changes or not is_version(each.version):
        return False
    if each.promotion is None:
        # If it was deleted while it was under way, its end is not on record.
        return each.reversible is False and (each.has_failed or each.verified_at is None)
    status = each.promotion.status
    return bool(status.irreversible) and status.has_ended and each.phase is not Phase.SUCCEEDED


def _as_failed_migration(each: Deployment) -> FailedMigration:
    return FailedMigration(
        application=each.application,
        release=each.release,
        version=each.version,
        promotion_uid=each.uid,
        at=each.finished_at or each.started_at,
        clusters=tuple(wave.cluster for wave in each.waves if wave.started_at) or None,
        change=each.change,
        rollback_plan=each.promotion.status.rollback_plan if each.promotion else None,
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
    """Whether what runs in one cluster, according to ``row``, shows that it has got past the failed migration."""
    running, own = version_order(row.version), version_order(failed.version)
    if running > own:
        return row.deployed_at >= failed.at
    is_later = row.deployed_at > failed.at and row.promotion_uid != failed.promotion_uid
    if running == own:
        return is_later or row.verified_at is not None
    # Only in a test environment may a lower version follow.
    return is_later and environment.spec.tier is not Tier.PRODUCTION


def _settles(each: Deployment, failed: FailedMigration) -> bool:
    """Whether a deployment ends the failed migration: it completed after it, or the same release has succeeded."""
    if each.action is Action.REMOVE or each.uid == failed.promotion_uid:
        return False
    is_deployment = each.promotion is not None and each.action is Action.DEPLOY
    has_succeeded = is_deployment and each.phase is Phase.SUCCEEDED
    if has_succeeded and each.release == failed.release:
        return True
    has_stayed = is_deployment and each.deployed_at is not None and not each.waves and each.has_left_changes
    is_healthy = each.verified_at is not None and not each.has_failed
    return (has_succeeded or has_stayed or is_healthy) and each.started_at > failed.at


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
