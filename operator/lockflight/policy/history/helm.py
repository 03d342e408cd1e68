"""Extends a target's history with the revisions in Helm's storage: which one runs, and which were verified.

Rollbacks need this to find the revision to return to, and whether an irreversible release has come since. A "build" is
a release's content with its resolved images, whatever the release's name. ``s`` is the gates' input.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from datetime import datetime
from functools import cached_property
from itertools import islice

from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.api.running import MAX_RUNNING, RunningComponent
from lockflight.policy.history.deployment import Deployment
from lockflight.policy.history.history import History
from lockflight.policy.history.running_revisions import (
    is_complete,
    newest_of_each,
    revisions_since_complete,
    running_revisions,
)
from lockflight.policy.history.sources import started
from lockflight.policy.plans.model import Revision, short_digest
from lockflight.policy.promotions.gate_input import (
    ApplicationReleases,
    BuildId,
    PartialInput,
    TargetPromotions,
    once_per_input,
)
from lockflight.policy.promotions.observed import if_read
from lockflight.policy.releases.versions import highest_running, is_version, version_order

_RECENT_RELEASES = 3


@dataclass(frozen=True)
class HelmHistory(History):
    """The history in one cluster. Helm keeps only a few revisions, so each question is also put to the deployments."""

    promotions: TargetPromotions = field(default_factory=TargetPromotions)
    releases: ApplicationReleases = field(default_factory=ApplicationReleases)
    revisions: tuple[Revision, ...] = ()
    """Empty if nothing is installed, or for somebody who does not read Helm's storage."""
    _: KW_ONLY
    shown: TargetStatus | None = None
    """The target's entry in the Environment's status. It is the fallback if Helm's storage has no revisions."""

    @cached_property
    def known(self) -> Sequence[Deployment]:
        """The deployments, without those in the audit trail that cannot have reached the selected cluster."""
        cluster = self.place.cluster if isinstance(self.place, Environment) else ""
        here = (each for each in self.recorded if not cluster or cluster in each.clusters or each.unreadable)
        return started(self.promotions, self.releases, here)

    @cached_property
    def in_all_clusters(self) -> History:
        """The history of the whole target, for what does not end at a cluster, such as its data and its risk."""
        if isinstance(self.place, Environment) and self.place.cluster:
            return History(self.place, self.promotions, self.releases, recorded=self.recorded)
        return self

    def build_of(self, what: Deployment | Revision) -> BuildId:
        """Return the build that a deployment or a revision has deployed."""
        if isinstance(what, Revision):
            return self.releases.build_id(what.release_digest, what.version)
        return self.releases.build_id(what.digest, what.version or what.release)

    # What runs.

    def newest(self) -> tuple[Revision, ...]:
        """The newest revision of each Helm release, even if it has failed."""
        return tuple(newest_of_each(self.revisions).values())

    def in_place(self, helm_release: str) -> tuple[Revision, ...]:
        """The revisions whose objects may be live, oldest first. One that has failed may have stopped anywhere."""
        return revisions_since_complete(self.revisions, helm_release)

    def running(self, unverified: Collection[str] = ()) -> tuple[RunningComponent, ...]:
        """What Lockflight has deployed of each component. ``unverified``: UIDs of promotions that have just failed."""
        own = (each for each in running_revisions(self.revisions) if each.promotion_uid)
        return tuple(self._component(each, has_failed=each.promotion_uid in unverified) for each in own)[:MAX_RUNNING]

    def _component(self, revision: Revision, *, has_failed: bool) -> RunningComponent:
        release = next(iter(self.releases.by_labels.get((revision.version, revision.release_digest), ())), None)
        is_verified = not has_failed and self.is_verified(revision)
        deployment_record = (
            next(self.deployment_records(release), None) if release is not None and is_verified else None
        )
        return RunningComponent(
            helm_release=revision.helm_release,
            revision=revision.revision,
            release=release.metadata.name if release else None,
            version=version_of(revision),
            digest=release.status.digest if release else None,
            release_digest=revision.release_digest,
            plan=revision.plan,
            promotion_uid=revision.promotion_uid,
            verified=is_verified,
            verified_at=deployment_record.verified_at if deployment_record else None,
            adopted=True if release is not None and release.spec.adopts else None,
        )

    def last_change(self) -> Promotion | None:
        """The promotion that changed the target last, and was not backed out; None if that one was deleted."""
        last = next((each for each in reversed(self.known) if each.promotion and each.has_left_changes), None)
        if last is None or self.shown is None or last.uid == self.shown.promotion_uid:
            return last and last.promotion
        return last.promotion if last.started_at >= self.shown.deployed_at else None

    def last_versions(self) -> frozenset[str]:
        """The versions that run, even partly. After a removal, the one that ran last."""
        if labeled := newest_of_each(each for each in self.revisions if each.version).values():
            deployed = (each for each in running_revisions(self.revisions) if each.version)
            return frozenset(map(version_of, (*labeled, *deployed)))
        last = self.last_change()
        release = self.releases.get(last.spec.release_ref.name) if last is not None else None
        return frozenset(each.version for each in (self.shown, release.spec if release else None) if each is not None)

    # What was verified.

    def is_verified(self, revision: Revision) -> bool:
        """Whether a revision was verified here, according to its promotion or, if that was deleted, what remains."""
        if not is_complete(revision):
            return False
        if (promotion := self.promotions.by_uid.get(revision.promotion_uid)) is not None:
            return promotion.status.verified_at is not None
        has_deployment_record = self.releases.verified(
            self.environment, self.build_of(revision), revision.promotion_uid
        )
        return has_deployment_record or any(each.verified_at for each in self._records_of(revision))

    @cached_property
    def _only_on_record(self) -> list[Deployment]:
        has_deleted = any(each.promotion_uid not in self.promotions.by_uid for each in self.recorded)
        return [each for each in self.known if each.summary] if has_deleted else []

    def recent_releases(self, running: TargetStatus) -> list[Release]:
        """The last few verified releases below the one that runs: those that ``status.returningValues`` covers."""
        highest = highest_running(running)
        lower = (each for each in self.verified_releases() if version_order(each.spec.version) < highest)
        return list(islice(lower, _RECENT_RELEASES))

    def last_arrival(self, build: BuildId) -> datetime | None:
        """When the build was last deployed here and verified, or else when it was last deployed at all."""
        alike = (each for each in self.deployments if short_digest(each.digest) == build.digest)
        own = [each for each in alike if self.build_of(each) == build]
        verified = [each.arrived_at for each in own if each.verified_at]
        # A release that was deleted and created again permits a rollback by its earlier records, so their times count.
        again = (
            each
            for each in self.releases.values()
            if each.status.earlier_passages and self.releases.build_of(each) == build
        )
        verified += (
            deployment_record.deployed_at
            for each in again
            for deployment_record in self.verified_deployment_records(each)
        )
        return max(verified or [each.deployed_at for each in own if each.deployed_at], default=None)

    # What cannot be undone.

    def obstacles_since(self, builds: Mapping[BuildId, str]) -> list[Deployment]:
        """Return the deployments of other builds since the first of ``builds`` that may be irreversible.

        One that was deployed counts even if it was backed out.
        """
        is_whole = all(each.spec.release_ref.name in self.releases for each in self.promotions)
        if is_whole and not (self.releases.irreversible or self.promotions.irreversible or self._only_on_record):
            # Nearly every pass of a promotion asks, and most applications have nothing of the kind.
            return []
        arrivals = [(at, version) for build, version in builds.items() if (at := self.last_arrival(build))]
        return [
            each
            for each in self.deployments
            if not each.reversible and (each.has_left_changes or each.deployed_at) and self.build_of(each) not in builds
            if any(_came_after(each, *arrival) for arrival in arrivals)
        ]

    def applied_after(self, revisions: Iterable[Revision]) -> Iterator[Revision]:
        """Yield Lockflight's revisions that are newer than ``revisions``, or are of a Helm release not among them."""
        numbers = {each.helm_release: each.revision for each in revisions}
        return (
            each for each in self.revisions if each.release_digest and each.revision > numbers.get(each.helm_release, 0)
        )

    def irreversible_release(self, revision: Revision) -> str | None:
        """The name of the release that a revision has deployed, if any source says that it cannot be rolled back."""
        release, promotion = self._release_of(revision), self.promotions.by_uid.get(revision.promotion_uid)
        if release is not None and release.spec.irreversible():
            return release.metadata.name
        if promotion is not None and promotion.status.irreversible:
            return promotion.spec.release_ref.name
        return next((each.release for each in self._records_of(revision) if each.reversible is False), None)

    def is_forgotten(self, revision: Revision) -> bool:
        """Whether the revision's release was deleted, and the audit trail does not say if it can be rolled back."""
        if self._release_of(revision) is not None:
            return False
        answers = {each.reversible for each in self._records_of(revision)}
        return False not in answers and answers != {True}

    def _release_of(self, revision: Revision) -> Release | None:
        """Return the revision's release or, if that was deleted, another one of the same build."""
        own = self.releases.by_labels.get((revision.version, revision.release_digest))
        return own[-1] if own else self.releases.by_build.get(self.build_of(revision))

    def _records_of(self, revision: Revision) -> Iterator[Deployment]:
        return (each for each in self._only_on_record if self.build_of(each) == self.build_of(revision))

    def irreversible_versions(self) -> Mapping[str, bool]:
        """The versions that may have left something that cannot be undone, and whether that is certain.

        It is not if the release and its promotion were deleted, and the audit trail does not say.
        """
        found = {}
        for revision in (each for top in self.newest() for each in self.in_place(top.helm_release) if each.version):
            if self.irreversible_release(revision) is not None:
                found[version_of(revision)] = True
            elif revision.promotion_uid not in self.promotions.by_uid and self.is_forgotten(revision):
                found[version_of(revision)] = False
        # An irreversible deployment that got no further than an external step has left no revision.
        last = self.last_change() if self.promotions.irreversible else None
        is_irreversible = last is not None and last.spec.action is Action.DEPLOY and last.status.irreversible
        if last is not None and is_irreversible and (release := self.releases.get(last.spec.release_ref.name)):
            found[release.spec.version] = True
        return found


@once_per_input
def target_history(s: PartialInput) -> HelmHistory:
    """The history of the target of a promotion, without that promotion."""
    # Under the rules of an environment ahead, the deployment records of this one must not count.
    place = s.environment if s.environment and s.effective and s.effective.name == s.environment.metadata.name else ""
    recorded = if_read(s.observed.recorded_promotions, ()) if s.environment else ()
    return HelmHistory(
        place,
        TargetPromotions.of(s.objects.other_promotions),
        ApplicationReleases.of(s.objects.releases_by_name),
        s.observed.revisions,
        recorded=[each for each in recorded if each.promotion_uid not in s.request.own_uids],
    )


def _came_after(deployment: Deployment, at: datetime, version: str) -> bool:
    """Whether the deployment arrived after ``at``. Within the same second, the versions decide (ADR 0389)."""
    if deployment.arrived_at != at or not is_version(version):
        return deployment.arrived_at > at
    return not is_version(deployment.version) or version_order(deployment.version) >= version_order(version)


def version_of(revision: Revision) -> str:
    """The version of its release. A label has _ in place of +."""
    return revision.version.replace("_", "+")


def redeploys_current_release(s: PartialInput) -> bool:
    """Whether the promotion deploys the same release that was last promoted here. An adopted one takes a rollback."""
    if s.release is None or not s.release.status.digest:
        return False
    if s.request.action is not (Action.ROLLBACK if s.release.spec.adopts else Action.DEPLOY):
        return False
    releases = ApplicationReleases.of(s.objects.releases_by_name)
    if deployed := [r for r in running_revisions(s.observed.revisions) if r.promotion_uid]:
        return all(releases.has_deployed(s.release, r) for r in deployed)
    target = s.environment.target_of(s.release.spec.application) if s.environment is not None else None
    # After `helm uninstall` by hand only the environment knows what ran.
    return target is not None and releases.is_build(s.release, target.digest, target.version)
