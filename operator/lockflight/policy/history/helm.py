"""The account of one target: which revision of each component runs, what ran before, and what was verified."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import datetime
from itertools import islice

from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Passage, Release
from lockflight.api.release_record import UNKNOWN, RecordedPromotion
from lockflight.api.running import MAX_RUNNING, RunningComponent
from lockflight.policy.observed import if_read
from lockflight.policy.snapshot import ApplicationReleases, PartialInput, TargetPromotions
from lockflight.policy.terms.digests import canonical_digest
from lockflight.policy.terms.helm_history import is_complete, revisions_since_complete, running_revisions
from lockflight.policy.terms.plan import Revision, short_digest
from lockflight.policy.terms.progress import execution_start, has_left_changes
from lockflight.policy.terms.same_second import in_start_order
from lockflight.policy.terms.versions import is_version, version_order

_RECENT_RELEASES = 3


@dataclass(frozen=True, slots=True)
class HelmHistory:
    """All that is known about one application in one environment, or in one of its clusters.

    Each source has gaps: Helm keeps few revisions, promotions and releases are pruned, and only the operator reads
    the audit trail. So every question is put to all of them.
    """

    environment: str
    environment_uid: str
    promotions: TargetPromotions
    releases: ApplicationReleases
    revisions: tuple[Revision, ...] = ()
    """Empty if nothing is installed, or for somebody who does not read Helm's storage."""
    shown: TargetStatus | None = None
    """What the Environment shows. It counts where there are no revisions."""
    recorded: tuple[RecordedPromotion, ...] = ()
    """What the audit trail says of the promotions that are not among ``promotions``: see ``only_on_record``."""

    def is_verified(self, revision: Revision) -> bool:
        """Whether a revision was verified here, according to its promotion or, if that was deleted, what remains."""
        if not is_complete(revision):
            return False
        promotion = self.promotions.by_uid.get(revision.promotion_uid)
        if promotion is not None:
            return promotion.status.verified_at is not None
        own = self.apart_from_other_images(revision.release_digest, revision.version)
        return any(each.verified_at for each in own._on_record(revision.release_digest)) or own.releases.verified(  # noqa: SLF001
            self.environment, promotion_uid=revision.promotion_uid, release_digest=revision.release_digest
        )

    def apart_from_other_images(self, digest: str, *versions: str) -> HelmHistory:
        """The history in which only what has the images of one of these versions has this short digest.

        A release digest does not cover what tags resolve to. Each build with other images gets a digest of its own
        here, so that it counts as another release in every question. Never store such a digest.
        """

        def is_other(its_digest: str | None, version: str) -> bool:
            is_alike = short_digest(its_digest or "") == digest
            return is_alike and not any(self.releases.same_images(digest, version, each) for each in versions)

        def alias(version: str) -> str:
            return canonical_digest([digest, version.replace("_", "+")])

        if digest not in self.releases.with_tags:
            return self
        others = {
            name: _with_digest(each, alias(each.spec.version))
            for name, each in self.releases.items()
            if is_other(each.status.digest, each.spec.version)
        }
        revisions = tuple(
            replace(r, release_digest=short_digest(alias(r.version))) if is_other(r.release_digest, r.version) else r
            for r in self.revisions
        )
        recorded = tuple(
            each.with_fields(release_digest=alias(each.version))
            if is_other(each.release_digest, each.version)
            else each
            for each in self.recorded
        )
        promotions = TargetPromotions(
            p.with_fields(status=p.status.with_fields(release_digest=alias(version)))
            if is_other(p.status.release_digest, version := self._version_or_name(p.spec.release_ref.name))
            else p
            for p in self.promotions
        )
        releases = ApplicationReleases(self.releases | others) if others else self.releases
        return replace(self, promotions=promotions, releases=releases, revisions=revisions, recorded=recorded)

    def _version_or_name(self, release: str) -> str:
        return self.releases[release].spec.version if release in self.releases else release

    def _on_record(self, digest: str) -> list[RecordedPromotion]:
        """Those of the release with this short digest."""
        return [each for each in self.recorded if short_digest(each.release_digest) == digest]

    def _is_judged_on_record(self, digest: str) -> bool:
        """Whether the audit trail says if the release with this short digest can be rolled back."""
        answers = {each.reversible for each in self._on_record(digest)}
        return False in answers or answers == {True}

    def newest(self) -> tuple[Revision, ...]:
        """The newest revision of each Helm release, even if it has failed."""
        return _newest_of_each(self.revisions)

    def running(self, unverified: Collection[str] = ()) -> tuple[RunningComponent, ...]:
        """What Lockflight has deployed of each component. ``unverified``: UIDs of promotions that have just failed."""
        own = (each for each in running_revisions(self.revisions) if each.promotion_uid)
        return tuple(self._component(each, has_failed=each.promotion_uid in unverified) for each in own)[:MAX_RUNNING]

    def in_place(self, helm_release: str) -> tuple[Revision, ...]:
        """The revisions whose objects may be live, oldest first. One that has failed may have stopped anywhere."""
        return revisions_since_complete(self.revisions, helm_release)

    def _component(self, revision: Revision, *, has_failed: bool) -> RunningComponent:
        release = next(iter(self.releases.by_labels.get((revision.version, revision.release_digest), ())), None)
        is_verified = not has_failed and self.is_verified(revision)
        passage = next(self.passages(release), None) if release is not None and is_verified else None
        return RunningComponent(
            helm_release=revision.helm_release,
            revision=revision.revision,
            release=release.metadata.name if release else None,
            version=revision.version.replace("_", "+"),
            digest=release.status.digest if release else None,
            release_digest=revision.release_digest,
            plan=revision.plan,
            promotion_uid=revision.promotion_uid,
            verified=is_verified,
            verified_at=passage.verified_at if passage else None,
            adopted=True if release is not None and release.spec.adopts else None,
        )

    def last_versions(self) -> frozenset[str]:
        """The versions that run, even partly. After a removal, the one that ran last."""
        labeled = _newest_of_each(each for each in self.revisions if each.version)
        if labeled:
            deployed = (each for each in running_revisions(self.revisions) if each.version)
            return frozenset(each.version.replace("_", "+") for each in (*labeled, *deployed))
        last = self.last_change()
        release = self.releases.get(last.spec.release_ref.name) if last is not None else None
        return frozenset(
            filter(None, (self.shown.version if self.shown else None, release.spec.version if release else None))
        )

    def irreversible_versions(self) -> Mapping[str, bool]:
        """The versions that may have left something that cannot be undone, and whether that is certain.

        It is not if the release and its promotion were deleted, and the audit trail does not say.
        """
        found = {}
        for revision in (each for top in self.newest() for each in self.in_place(top.helm_release) if each.version):
            release = self.releases.behind(revision)
            promotion = self.promotions.by_uid.get(revision.promotion_uid)
            version = revision.version.replace("_", "+")
            is_on_record = any(each.reversible is False for each in self._on_record(revision.release_digest))
            if (
                is_on_record
                or (release and release.spec.irreversible())
                or (promotion and promotion.status.irreversible)
            ):
                found[version] = True
            elif release is None and promotion is None and not self._is_judged_on_record(revision.release_digest):
                found[version] = False
        # One that got no further than an external step has no revision.
        last = self.last_change()
        is_irreversible = last is not None and last.spec.action is Action.DEPLOY and last.status.irreversible
        if last is not None and is_irreversible and (release := self.releases.get(last.spec.release_ref.name)):
            found[release.spec.version] = True
        return found

    def last_change(self) -> Promotion | None:
        """The promotion that changed the target last, and was not backed out; None if that one was deleted."""
        last = next(filter(has_left_changes, reversed(in_start_order(self.promotions))), None)
        if last is None or self.shown is None or last.metadata.uid == self.shown.promotion_uid:
            return last
        return last if execution_start(last) >= self.shown.deployed_at else None

    def verified_releases(self) -> list[Release]:
        """The releases that were verified here, the one that arrived last first."""
        arrivals = [
            (passage.deployed_at, release)
            for release in self.releases.values()
            for passage in islice(self.verified_passages(release), 1)
        ]
        return [release for _, release in sorted(arrivals, key=lambda arrival: arrival[0], reverse=True)]

    def recent_releases(self, running: TargetStatus) -> list[Release]:
        """The last few verified releases below the one that runs: those that ``status.returningValues`` covers."""
        highest = version_order(running.version)
        lower = (each for each in self.verified_releases() if version_order(each.spec.version) < highest)
        return list(islice(lower, _RECENT_RELEASES))

    def verified_passages(self, release: Release) -> Iterator[Passage]:
        """The proofs that its content was verified here: its own, then that of a deleted release of its version."""
        here = (self.environment, self.environment_uid, release.status.digest)
        passages = (
            *release.status.environments,
            *(each.as_passage() for each in release.status.earlier_passages or ()),
        )
        return (
            each for each in passages if each.verified_at and (each.name, each.environment_uid, each.digest) == here
        )

    def passages(self, release: Release) -> Iterator[Passage]:
        """The proofs of a release for this environment, not for a deleted one of the same name."""
        here = (self.environment, self.environment_uid)
        return (each for each in release.status.environments if (each.name, each.environment_uid) == here)

    def last_arrival(self, digest: str) -> datetime | None:
        """When the release with this short digest was last deployed here, to be verified."""
        release = self.releases.by_digest.get(digest)
        times = [each.deployed_at for each in self.passages(release)] if release is not None else []
        if not times:
            # These only say when it began.
            times = [each.started_at for each in self._on_record(digest) if each.verified_at]
            # Whatever permits a rollback has to date it, too. The record drops old promotions, but a release does not.
            alike = (each for each in self.releases.values() if short_digest(each.status.digest or "") == digest)
            times += [passage.deployed_at for each in alike for passage in self.verified_passages(each)]
        times += [
            status.deployed_at
            for status in (each.status for each in self.promotions)
            if status.verified_at and status.deployed_at and short_digest(status.release_digest or "") == digest
        ]
        return max(times, default=None)

    def applied_since(self, since: datetime, arrived: str) -> Iterator[Release | None]:
        """The releases that were applied after that time, even partly; None for each that was deleted.

        ``arrived``, here and below, is the version that arrived at that time: see ``_is_after_arrival``.
        """
        for release in self.releases.values():
            times = (each.deployed_at for each in self.passages(release))
            if any(_is_after_arrival(at, release.spec.version, since, arrived) for at in times):
                yield release
        for promotion in self.promotions:
            # One that failed leaves no proof, and no revision if it got no further than an external step.
            is_unverified = promotion.spec.action is Action.DEPLOY and promotion.status.verified_at is None
            if is_unverified and has_left_changes(promotion) and self._started_since(promotion, since, arrived):
                yield self.releases.get(promotion.spec.release_ref.name)

    def irreversible_since(self, since: datetime, arrived: str) -> Iterator[Promotion]:
        """The irreversible deployments after that time. A Release that was created again may say otherwise."""
        irreversible = (each for each in self.promotions if each.status.irreversible and has_left_changes(each))
        return (each for each in irreversible if self._started_since(each, since, arrived))

    def _started_since(self, promotion: Promotion, since: datetime, arrived: str) -> bool:
        release = self.releases.get(promotion.spec.release_ref.name)
        return _is_after_arrival(execution_start(promotion), release.spec.version if release else "", since, arrived)

    def irreversible_on_record(
        self, revisions: Iterable[Revision], digests: Collection[str], since: datetime | None, arrived: str
    ) -> Iterator[str]:
        """Irreversible releases, except ``digests``, of deleted promotions after ``revisions`` or ``since``."""
        later = self._digests_after(revisions) if digests else set()
        for each in self.recorded:
            digest = short_digest(each.release_digest)
            is_later = digest in later or _left_changes_since(each, since, arrived)
            if each.reversible is False and is_later and digest not in digests:
                yield each.release

    def unreadable_since(self, since: datetime | None, *, is_in_helm: bool, arrived: str) -> Iterator[str]:
        """Why records cannot be read that may be all that is left of an irreversible deployment after that time.

        ``is_in_helm``: Helm's history reaches back that far, which answers for records that may be about anything.
        """
        for each in self.recorded:
            is_later = _left_changes_since(each, since, arrived)
            has_release = short_digest(each.release_digest) in self.releases.by_digest
            if each.unreadable and is_later and not has_release and not (is_in_helm and each.application == UNKNOWN):
                yield each.unreadable

    def applied_after(self, revisions: Iterable[Revision], digests: Collection[str]) -> Iterator[Release | None]:
        """The releases in Helm's history after ``revisions``, except ``digests``; None for each that was deleted.

        Revisions that Lockflight did not make are ignored, and so are deleted releases that the audit trail knows.
        """
        for digest in sorted(self._digests_after(revisions) - {"", *digests}):
            release = self.releases.by_digest.get(digest)
            if release is not None or not self._is_judged_on_record(digest):
                yield release

    def _digests_after(self, revisions: Iterable[Revision]) -> set[str]:
        numbers = {each.helm_release: each.revision for each in revisions}
        return {each.release_digest for each in self.revisions if each.revision > numbers.get(each.helm_release, 0)}


def target_history(s: PartialInput) -> HelmHistory:
    """The history of the target of a promotion, without that promotion."""
    promotions = TargetPromotions.of(s.objects.other_promotions)
    others = (
        each for each in if_read(s.observed.recorded_promotions, ()) if each.promotion_uid not in s.request.own_uids
    )
    return HelmHistory(
        s.effective.name if s.effective else "",
        s.environment.metadata.uid if s.environment else "",
        promotions,
        ApplicationReleases.of(s.objects.releases_by_name),
        s.observed.revisions,
        recorded=only_on_record(others, promotions, s.environment) if s.environment else (),
    )


def _with_digest(release: Release, digest: str) -> Release:
    passages = tuple(each.with_fields(digest=digest) for each in release.status.environments)
    return release.with_fields(status=release.status.with_fields(digest=digest, environments=passages))


def _left_changes_since(recorded: RecordedPromotion, since: datetime | None, arrived: str) -> bool:
    if since is None or not recorded.left_changes:
        return False
    return _is_after_arrival(recorded.started_at, recorded.version, since, arrived)


def _is_after_arrival(at: datetime, version: str, arrived_at: datetime, arrived: str) -> bool:
    """Whether ``version`` came after the version ``arrived``.

    Older operators started a queued promotion in the second in which the one before it ended (ADR 0389). Versions
    rise, so within one second only a lower version counts as earlier.
    """
    if at != arrived_at or not arrived:
        return at > arrived_at
    is_lower = is_version(version) and version_order(version) < version_order(arrived)
    return not is_lower


def only_on_record(
    recorded: Iterable[RecordedPromotion], promotions: TargetPromotions, environment: Environment
) -> tuple[RecordedPromotion, ...]:
    """Those that have reached the selected cluster, and are not among ``promotions``, which know more."""
    deleted = (each for each in recorded if each.promotion_uid not in promotions.by_uid)
    return tuple(
        each for each in deleted if not environment.cluster or environment.cluster in each.clusters or each.unreadable
    )


def is_mixed(components: Iterable[RunningComponent]) -> bool:
    """Whether the components belong to different releases."""
    return len({(each.version, each.release_digest) for each in components}) > 1


def _newest_of_each(revisions: Iterable[Revision]) -> tuple[Revision, ...]:
    in_order = sorted(revisions, key=lambda each: (each.helm_release, each.revision))
    return tuple({each.helm_release: each for each in in_order}.values())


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
