"""Computes an Environment's ``status.targets``: one row for each application, which says what runs of it.

A row outlasts its promotion and its release. So it is updated with the deployments since, and not worked out anew.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from lockflight.api.common import grouped
from lockflight.api.environment import HelmRevision, TargetStatus
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.api.running import PARTLY_REMOVED, RunningComponent
from lockflight.policy.history.deployment import Deployment
from lockflight.policy.history.history import History
from lockflight.policy.history.way_back import changed_setting
from lockflight.policy.plans.model import short_digest

_MIXED: Final = "Mixed"
"""The state of a target whose components are not those of one release."""
_REVERTED_PHASES: Final = (Phase.ROLLED_BACK, Phase.ABORTED)


def target_statuses(
    stored: Sequence[TargetStatus], promotions: Sequence[Promotion], releases: Mapping[str, Release]
) -> tuple[TargetStatus, ...]:
    """One row for each application of which something is installed. ``promotions`` are those into the namespace."""
    tracked = [each for each in History("", promotions, releases).known if each.untracked_since is None]
    by_application = grouped(tracked, lambda each: each.application)
    rows, fold = {row.application: row for row in stored}, _Fold(tracked, releases)
    continued = (fold.continued(rows.get(name), by_application[name]) for name in sorted({*rows, *by_application}))
    return tuple(filter(None, continued))


class _Fold:
    """Updates a stored row with one deployment after the other."""

    def __init__(self, deployments: Sequence[Deployment], releases: Mapping[str, Release]) -> None:
        self._by_uid, self._releases = {each.uid: each for each in deployments}, releases

    def continued(self, stored: TargetStatus | None, deployments: Sequence[Deployment]) -> TargetStatus | None:
        promotions = [each.promotion for each in deployments if each.promotion]
        row, deployer = stored, self._by_uid.get(stored.promotion_uid) if stored else None
        if stored is not None and all(each.metadata.name != stored.promotion for each in promotions):
            # Had one of these come after the deleted promotion of that second, the row would show it (ADR 0389).
            deployments = [each for each in deployments if not each.ran_within(stored.deployed_at)]
        if stored is not None and _outlasts_its_removal(stored, deployments):
            deployments = [each for each in deployments if each.started_at > stored.deployed_at]
        if deployer is not None and _was_backed_out(deployer):
            row = None
        if row is not None and row.changed_at is not None:
            # Only the row may still know what a later failure has done to their work.
            deployments = [each for each in deployments if each.started_at >= row.changed_at]
        for each in deployments:
            row = _after_removal(row, each) if each.action is Action.REMOVE else self._after(row, each)
        return row and with_newest_revisions(row, _newest_own_revisions(row, stored, promotions))

    def _after(self, row: TargetStatus | None, deployment: Deployment) -> TargetStatus | None:
        """Return the row after a deployment or a rollback, which may have succeeded, failed, or backed out."""
        if deployment.deployed_at and not _was_backed_out(deployment):
            # If a later failure has left this deployment mixed with another release, only the row knows that.
            is_known = row is not None and row.components is not None and row.promotion_uid == deployment.uid
            if row is None or (row.deployed_at <= deployment.deployed_at and not is_known):
                row = self._row_of(deployment) or row
        if deployment.finished_at is None or (row is not None and row.deployed_at > deployment.finished_at):
            return row
        is_first = row is None or row.is_failed_installation
        if deployment.left:
            return self._after_failure(None if is_first else row, deployment)
        if is_first and (begun := _begun_components(deployment)):
            return _mixed(None, deployment._replace(left=begun))
        has_uninstalled = deployment.remediation == "Uninstall" and _was_backed_out(deployment)
        # A back-out that uninstalls also removes what an earlier promotion had left unverified.
        return (
            None
            if has_uninstalled and row and not row.verified_at and row.deployed_at <= deployment.started_at
            else row
        )

    def _after_failure(self, row: TargetStatus | None, failed: Deployment) -> TargetStatus | None:
        """The row with what a deployment found running when it had failed, and had backed out if it could."""
        first = failed.left[0]
        deployer = self._by_uid.get(first.promotion_uid)
        is_shown = row is not None and _belongs_to(row, first)
        # A rollback keeps the labels of what it restores, so one that has succeeded may leave several plans, too.
        is_in_doubt = failed.rolls_back or (row is not None and row.components is not None)
        has_several_plans = is_in_doubt and len({each.plan for each in failed.left}) > 1
        if is_mixed(failed.left) or has_several_plans or any(self._is_half_applied(row, each) for each in failed.left):
            return _mixed(row, failed)
        if (
            row is not None
            and is_shown
            and row.components is None
            and (row.verified_at or failed.remediation != "Rollback")
        ):
            return row
        if row is not None and is_shown and row.state == PARTLY_REMOVED and not self._is_whole(row, failed):
            return row.with_fields(components=None, changed_at=failed.started_at)
        returned = self._row_of(deployer) if deployer else None
        if returned is not None and returned.application != failed.application:
            # What is left ran under its former name.
            return row
        if returned is None and first.verified:
            returned = _as_found(first, failed)
        if returned is None:
            return row if is_shown else _mixed(row, failed)
        # With the time of the failure, the row stays right even if the failed promotion is deleted before earlier ones.
        return returned.with_fields(deployed_at=failed.finished_at)

    def _is_half_applied(self, row: TargetStatus | None, component: RunningComponent) -> bool:
        """Whether a deployment that has stopped halfway has given it another release or other values than the row's."""
        deployer = self._by_uid.get(component.promotion_uid)
        if component.live_versions or deployer is None or deployer.deployed_at is not None:
            return bool(component.live_versions)
        if row is None or not _is_as_shown(row, component):
            return True
        # The digest of a plan does not cover the values from Secrets.
        peers = (each.promotion for each in self._by_uid.values() if each.promotion)
        own = (each for each in peers if each.application == deployer.application)
        return changed_setting(deployer.promotion, own) is not None

    def _is_whole(self, row: TargetStatus, failed: Deployment) -> bool:
        """Whether the failed deployment has left each component of the row's release."""
        release, promotion = self._releases.get(row.release), failed.promotion
        if release is None or promotion is None:
            return False
        left = {each.helm_release for each in failed.left}
        return release.spec.helm_releases(promotion.spec.environment_ref.name) <= left

    def _row_of(self, deployment: Deployment) -> TargetStatus | None:
        promotion, release = deployment.promotion, self._releases.get(deployment.release)
        if not (promotion and promotion.status.plan and release and deployment.deployed_at and deployment.digest):
            return None
        status = promotion.status
        return TargetStatus(
            application=deployment.application,
            namespace=promotion.status.plan.namespace,
            release=deployment.release,
            version=deployment.version,
            digest=deployment.digest,
            plan_digest=promotion.status.plan.digest,
            promotion_uid=deployment.uid,
            promotion=promotion.metadata.name,
            state=(deployment.phase or Phase.WAITING).value,
            deployed_at=deployment.deployed_at,
            verified_at=deployment.verified_at,
            no_tests=status.without_tests or None,
            unchecked=(status.verified_at is not None and not status.is_checked) or None,
            adopted=release.spec.adopts is not None or None,
        )


def is_mixed(components: Iterable[RunningComponent]) -> bool:
    """Whether the components belong to different releases."""
    return len({(each.version, each.release_digest) for each in components}) > 1


def _belongs_to(row: TargetStatus, component: RunningComponent) -> bool:
    """Whether the component is one of the row's release."""
    return (row.version, short_digest(row.digest)) == (component.version, component.release_digest)


def _is_as_shown(row: TargetStatus, component: RunningComponent) -> bool:
    """Whether the component has the row's release and, unless it was verified, its values."""
    has_its_values = component.verified or component.plan == short_digest(row.plan_digest)
    return _belongs_to(row, component) and has_its_values and not component.live_versions


def _begun_components(failed: Deployment) -> tuple[RunningComponent, ...]:
    """What a first installation has begun, and has not taken back. Helm counts none of it as deployed."""
    status = failed.promotion.status if failed.promotion else None
    if status is None or status.plan is None or not (failed.has_left_changes and failed.version and failed.digest):
        return ()
    return tuple(
        RunningComponent(
            helm_release=each.helm_release,
            revision=0,
            release=failed.release,
            version=failed.version,
            digest=failed.digest,
            release_digest=short_digest(failed.digest),
            plan=short_digest(status.plan.digest),
            promotion_uid=failed.uid,
            verified=False,
            live_versions=(failed.version,),
        )
        for each in status.components
        if each.state in ("Failed", "Aborted")
    )


def _was_backed_out(deployment: Deployment) -> bool:
    """Whether the deployment was taken back. After an abort, it may have been left in place, or failed to go back."""
    components = deployment.promotion.status.components if deployment.promotion else ()
    is_stuck = deployment.remediation == "Uninstall" and any(each.state == "Failed" for each in components)
    stays = deployment.phase is Phase.ABORTED and (deployment.remediation in (None, "Hold") or is_stuck)
    return deployment.phase in _REVERTED_PHASES and deployment.verified_at is None and not stays


def _mixed(row: TargetStatus | None, failed: Deployment) -> TargetStatus | None:
    """The row with what runs of each component, also if no deployment there was ever complete."""
    row = row or next(filter(None, (_as_found(each, failed) for each in failed.left)), None)
    return row and row.with_fields(state=_MIXED, components=failed.left, changed_at=failed.started_at)


def _as_found(running: RunningComponent, failed: Deployment) -> TargetStatus | None:
    """Build a row from a component that a failed promotion found running. Its short plan digest is padded."""
    promotion = failed.promotion
    if not (running.release and running.digest and promotion and promotion.status.plan and failed.finished_at):
        return None
    return TargetStatus(
        application=failed.application,
        namespace=promotion.status.plan.namespace,
        release=running.release,
        version=running.version,
        digest=running.digest,
        plan_digest=f"sha256:{running.plan:0<64}",
        promotion_uid=running.promotion_uid,
        promotion=promotion.metadata.name,
        state=Phase.SUCCEEDED.value,
        deployed_at=failed.finished_at,
        verified_at=running.verified_at,
        adopted=running.adopted,
    )


def _after_removal(row: TargetStatus | None, removal: Deployment) -> TargetStatus | None:
    """No row once the removal is complete; until then, it is marked as partly removed."""
    promotion = removal.promotion
    if row is None or promotion is None or not removes(promotion, row):
        return row
    if removal.phase is Phase.SUCCEEDED:
        return None
    has_begun = not removal.hands_over and any(each.state != "Pending" for each in promotion.status.components)
    if not has_begun:
        return row
    removed = {each.helm_release for each in promotion.status.components if each.state == "Removed"}
    left = tuple(each for each in row.components or () if each.helm_release not in removed)
    if row.is_failed_installation and not left:
        return None
    return row.with_fields(
        verified_at=None,
        state=PARTLY_REMOVED,
        components=None if all(_is_as_shown(row, each) for each in left) else left,
        # Until it has ended, it may turn out to have deleted nothing.
        changed_at=removal.started_at if removal.finished_at else row.changed_at,
    )


def _outlasts_its_removal(row: TargetStatus, deployments: Iterable[Deployment]) -> bool:
    """Whether only the row still knows that it is partly removed, because that promotion was deleted."""
    removals = (each for each in deployments if each.action is Action.REMOVE and each.promotion)
    return row.state == PARTLY_REMOVED and all(each.started_at < row.deployed_at for each in removals)


def removes(removal: Promotion, row: TargetStatus) -> bool:
    """Whether it has started to remove what the row shows, and did not end without effect."""
    execution, plan = removal.status.execution, removal.status.plan
    if execution is None or plan is None or execution.remediation == "None":
        return False
    is_same = (removal.application, plan.namespace) == (row.application, row.namespace)
    return is_same and execution.started_at >= row.deployed_at


def _newest_own_revisions(
    row: TargetStatus, stored: TargetStatus | None, promotions: Iterable[Promotion]
) -> Mapping[str, int]:
    """Return the newest revision of each Helm release that Lockflight made. ``promotions`` are in their order.

    After an uninstall, Helm counts from 1 again, so a number from before the row's deployment only counts for a Helm
    release that has no later one. The ``stored`` row also knows deleted promotions, and reverts of drift.
    """
    earlier, later = dict[str, int](), dict[str, int]()
    known = {each.helm_release: each.revision for each in stored.revisions} if stored else {}
    is_new = stored is not None and stored.promotion_uid != row.promotion_uid and stored.deployed_at < row.deployed_at
    for promotion in promotions:
        is_earlier = promotion.status.finished_at is not None and promotion.status.finished_at < row.deployed_at
        for each in (each for each in promotion.status.components if each.numbers):
            if is_earlier:
                earlier[each.helm_release] = max(each.numbers)
            else:
                later[each.helm_release] = max(later.get(each.helm_release, 0), *each.numbers)
    if not is_new:
        later = {name: max(number, known.get(name, 0)) for name, number in later.items()}
    return earlier | known | later


def with_newest_revisions(row: TargetStatus, newest: Mapping[str, int]) -> TargetStatus:
    """The target's status with the newest revisions that Lockflight made or is about to make."""
    numbers = sorted({**{each.helm_release: each.revision for each in row.revisions}, **newest}.items())
    helm_revisions = tuple(HelmRevision(helm_release=name, revision=number) for name, number in numbers)
    return row.with_fields(revisions=helm_revisions[:32])
