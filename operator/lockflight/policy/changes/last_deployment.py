"""Works out which deployment a rollback would undo, and where that leads, for people who cannot read Helm's storage.

This only chooses what to order. The gates decide, and they also see Helm's revisions.
"""

from dataclasses import dataclass
from functools import cached_property
from itertools import takewhile

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.policy.changes.covered_rollback import has_replaced_for_good, plans_uninstall
from lockflight.policy.history.helm import HelmHistory
from lockflight.policy.history.way_back import Setting, changed_setting, release_before, way_back
from lockflight.policy.releases.versions import highest_running, version_order


@dataclass(frozen=True)
class LastDeployment:
    """The deployment that a rollback would undo. It may have failed, and been left in place.

    Where a method takes its ``change``, that is None if it may not be read.
    """

    history: HelmHistory
    running: TargetStatus

    @cached_property
    def uid(self) -> str:
        """The UID of its promotion."""
        last, running = self.history.last_change(), self.running
        if last is not None and (last.spec.action is Action.DEPLOY or last.status.phase is Phase.SUCCEEDED):
            return last.metadata.uid
        # An uninstall or a rollback that has failed can be ordered again, and still undoes the deployment before it.
        later = takewhile(lambda each: each.uid != running.promotion_uid, reversed(self.history.known))
        since = (each for each in later if each.started_at >= running.deployed_at)
        left = (each.uid for each in since if each.action is Action.DEPLOY and each.has_left_changes)
        return next(left, running.promotion_uid)

    @property
    def _promotion(self) -> Promotion | None:
        """Its promotion, unless that was deleted, or what runs has come by a rollback."""
        promotion = self.history.promotions.by_uid.get(self.uid)
        return promotion if promotion is not None and promotion.spec.action is Action.DEPLOY else None

    @property
    def setting(self) -> Setting | None:
        """What it has changed, if its release ran before."""
        return changed_setting(self._promotion, self.history.promotions)

    @property
    def _has_begun_to_replace(self) -> bool:
        """Whether it is incomplete, so that the release that counts as running is itself the way back."""
        promotion, running = self._promotion, self.running
        # Only lower versions beside it are the work of a failed rollback, which must not go back to where it began.
        has_higher = highest_running(running) > version_order(running.version)
        if running.components is not None and (has_higher or running.running_versions == (running.version,)):
            return True
        if promotion is None or promotion.spec.release_ref.name != running.release:
            return promotion is not None
        plan = promotion.status.plan if promotion.status.deployed_at is None else None
        # The digest of a plan covers the deployer, but not the values from Secrets.
        return plan is not None and (plan.digest != running.plan_digest or self.setting is not None)

    @cached_property
    def earlier_releases(self) -> list[Release]:
        """The verified releases that ran before it, the latest first. A higher version is no way back."""
        highest = version_order(self.running.version)
        skipped = None if self._has_begun_to_replace else self.running.release
        return [
            each
            for each in self.history.verified_releases()
            if each.metadata.name != skipped
            # Only a release with a higher version needs the costly check of ``way_back``.
            if version_order(each.spec.version) <= highest or way_back(self.history, each).higher_than is None
        ]

    @property
    def deleted_release(self) -> str | None:
        """The last verified release before it, if that is gone, and came later than the ``earlier_releases``."""
        history = self.history
        records = [record for each in self.earlier_releases[:1] for record in history.verified_deployment_records(each)]
        verified = (each for each in reversed(history.known) if each.verified_at and each.action is not Action.REMOVE)
        gone = (each for each in verified if each.release not in history.releases)
        last = next((each for each in gone if each.started_at <= self.running.deployed_at), None)
        return last.release if last and all(each.deployed_at < last.started_at for each in records) else None

    def is_undone_by_uninstalling(self, target: Environment, change: ChangeRequest | None) -> bool:
        """Whether going back means uninstalling."""
        if change is None:
            is_first = self._promotion is not None and release_before(self.history, self._promotion) is None
            return is_first and self.uid == self.running.promotion_uid and not self.running.adopted
        deployed = {use.promotion_uid for use in change.status.used_by if not use.rollback}
        is_its_work = self.running.promotion_uid in deployed
        return plans_uninstall(change) and is_its_work and not has_replaced_for_good(self.history, target, deployed)

    def plans_return_to(self, release: Release, change: ChangeRequest | None) -> bool:
        """Whether a rollback to ``release`` is the one that its change has planned."""
        name = release.metadata.name
        if [name] != [each.metadata.name for each in self.earlier_releases[:1]] or (change and plans_uninstall(change)):
            return False
        uids = [use.promotion_uid for use in change.status.used_by] if change else [self.uid]
        first = next(filter(None, map(self.history.promotions.by_uid.get, uids)), None)
        # A change that has found the release running, such as to give it new values, covers no earlier one.
        return name == self.running.release or self.running.release != release_before(self.history, first)
