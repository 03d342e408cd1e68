"""Finds the verified revisions to which a target can be rolled back, and what forbids that.

Gates, back-outs, automatic rollbacks, and commands all ask ``way_back``. The usual obstacle is an irreversible release,
such as a database migration, that was applied since. A rollback never leads to a higher version: it skips evidence,
soak, and sign-offs, so it could bring back what was just rolled back.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Literal

from lockflight.api.address import namespace_in
from lockflight.api.common import LONG_AGO
from lockflight.api.promotion import Action, PlanStatus, Promotion
from lockflight.api.release import Release, ReleaseType
from lockflight.api.release_record import UNKNOWN
from lockflight.policy.history.deployment import Deployment
from lockflight.policy.history.helm import HelmHistory, version_of
from lockflight.policy.history.history import History
from lockflight.policy.history.running_revisions import newest_of_each, revisions_in_order
from lockflight.policy.plans.model import Revision, short_digest
from lockflight.policy.promotions.gate_input import BuildId, PartialInput, TargetPromotions
from lockflight.policy.promotions.progress import execution_start, is_in_all_clusters
from lockflight.policy.releases.versions import version_order

type Setting = Literal["values", "deployer"]
"""What a promotion of the release that runs can change, and a rollback to that release restores."""


@dataclass(frozen=True, slots=True)
class WayBack:
    """The way to a verified state of a target, and what stands in it."""

    revisions: Mapping[str, Revision | None]
    """By Helm release, the revision to return to; None if Helm's history has none."""
    irreversible: str | None = None
    """A release that was applied since, even partly, and cannot be rolled back."""
    has_gap: bool = False
    """Whether a release that was applied since was deleted, so that it may have been irreversible."""
    is_direct: bool = False
    """Whether the wanted release is the one that ran before what is undone."""
    higher_than: str | None = None
    """The version that runs, if the wanted one is higher: that is no way back."""
    lost: tuple[str, ...] = ()
    """The Helm releases without which an adopted release cannot return, because its chart is never applied."""
    release: Release | None = None
    """The release to return to; None if there is none, or if it was deleted."""
    unreadable: str | None = None
    """Why a record cannot be read that may be that of an irreversible deployment since."""

    @property
    def obstacle(self) -> str | None:
        """Why the target may not return there; None if it may."""
        if self.irreversible is not None:
            return f"{self.irreversible} was applied here since then and cannot be rolled back (reversible: false)"
        if self.unreadable is not None:
            return f"{self.unreadable}, so it is not known whether what was applied here since then can be rolled back"
        if self.has_gap:
            return (
                "a release that was applied here since then has been deleted, so it is not known whether it can be "
                "rolled back"
            )
        if self.higher_than is not None:
            return f"its version is higher than {self.higher_than}, which ran here last, so this is no way back"
        if self.lost:
            return f"it was adopted, and Helm's history no longer has that revision of {', '.join(self.lost)}"
        return None


def way_back(
    history: HelmHistory,
    to: Release | None = None,
    *,
    undoing: Collection[str] | None = None,
    installed: Collection[str] | None = None,
) -> WayBack:
    """Return the way back to a release or, without one, to the revisions that were verified last.

    It names the revision to which each Helm release returns, and whatever forbids that: above all, a release that was
    applied since and is irreversible, or may have been. A release is known by its digest and its images.

    ``undoing`` are the UIDs of the promotions that are taken back; by default, those that deployed what runs.
    ``installed`` are the Helm releases that exist when the way is taken, if known. The others have lost their history.
    """
    if to is None:
        # A promotion that is being backed out would count as verified if its release was verified before.
        candidates = [each for each in history.revisions if each.promotion_uid not in (undoing or ())]
    else:
        candidates = [each for each in history.revisions if history.releases.has_deployed(to, each)]
    verified = [*filter(history.is_verified, candidates)]
    # New values for the release that runs are undone by its revision before.
    earlier = newest_of_each([each for each in verified if each.promotion_uid not in (undoing or ())] or verified)
    revisions = {top.helm_release: earlier.get(top.helm_release) for top in history.newest()}
    targets = [each for each in revisions.values() if each is not None]
    if to is None:
        wanted = {history.build_of(each): version_of(each) for each in targets}
    else:
        wanted = {history.releases.build_of(to): to.spec.version}
    release = to or _release_of_last(history, wanted)

    # Helm's history and the deployments both tell what the way crosses, and each may have lost a part.
    in_helm = [each for each in history.applied_after(targets) if wanted and history.build_of(each) not in wanted]
    crossed = history.obstacles_since(wanted)
    irreversible = [*map(history.irreversible_release, in_helm)]
    irreversible += (each.release for each in crossed if each.reversible is False)
    # The records of early versions never say whether a release can be rolled back, so only promotions leave a gap.
    lasting = (each for each in crossed if each.promotion and each.has_left_changes)
    is_direct = to is not None and _ran_before(history, to, undoing)
    return WayBack(
        revisions,
        irreversible=min(filter(None, irreversible), default=None),
        # A release that was deleted, and of which nothing says whether it was reversible, blocks the way, too.
        has_gap=any(map(history.is_forgotten, in_helm)) or any(each.reversible is None for each in lasting),
        is_direct=is_direct,
        higher_than=_lower_version(history, to, is_direct=is_direct) if to is not None else None,
        lost=() if release is None or installed is None else _lost(release, revisions, installed),
        release=release,
        unreadable=_unreadable(history, crossed, is_in_helm=bool(targets)),
    )


def _release_of_last(history: HelmHistory, builds: Collection[BuildId]) -> Release | None:
    """Return the release of the build that arrived last, because components can return to different builds."""
    in_order = sorted(builds, key=lambda each: each.digest)
    if len(in_order) > 1:
        in_order.sort(key=lambda each: history.last_arrival(each) or LONG_AGO, reverse=True)
    return history.releases.by_build.get(in_order[0]) if in_order else None


def _unreadable(history: HelmHistory, crossed: Iterable[Deployment], *, is_in_helm: bool) -> str | None:
    """Return why an audit record cannot be read that may be the only trace of an irreversible deployment.

    ``crossed`` are the deployments that the rollback would undo. If Helm's history reaches back to the wanted revision
    (``is_in_helm``), records that do not even name their application are ignored.
    """
    for each in filter(None, (each.summary for each in crossed)):
        has_release = short_digest(each.release_digest) in history.releases.by_digest
        if each.unreadable and not has_release and not (is_in_helm and each.application == UNKNOWN):
            return each.unreadable
    return None


def _lost(to: Release, revisions: Mapping[str, Revision | None], installed: Collection[str]) -> tuple[str, ...]:
    """Return the Helm releases of an adopted release whose revisions are gone. Other releases have their charts."""
    needed = to.spec.helm_releases(to.spec.adopts) if to.spec.adopts else frozenset()
    kept = {name for name in installed if not revisions or revisions.get(name)}
    return tuple(sorted(needed - kept))


def _ran_before(history: HelmHistory, to: Release, undoing: Collection[str] | None) -> bool:
    """Whether ``to`` ran right before the undone promotions, in each Helm release whose newest revision is theirs."""
    if not history.revisions:
        return release_before(history, history.last_change()) == to.metadata.name
    wanted = history.releases.build_of(to)
    if undoing is None:
        deployed = {top.promotion_uid for top in history.newest() if history.build_of(top) != wanted}
        undoing = deployed - history.promotions.rollbacks - {""}
    undone = [top for top in history.newest() if top.promotion_uid in undoing]
    before = ((top, _verified_before(history, top, undoing, wanted)) for top in undone)
    if builds := {_build_before(history, top, each) for top, each in before if each is not None}:
        return builds == {wanted}
    # The deployment may have replaced all Helm releases, and their history with them.
    deployments = filter(None, (history.promotions.by_uid.get(top.promotion_uid) for top in undone))
    return {_replaced_release(history, each) for each in deployments} == {to.metadata.name}


def release_before(history: HelmHistory, deployment: Promotion | None) -> str | None:
    """The name of the verified release that ran before a deployment."""
    before = history.before(deployment) if deployment is not None and deployment.spec.action is Action.DEPLOY else None
    return before.release if before is not None else None


def _replaced_release(history: HelmHistory, deployment: Promotion) -> str | None:
    """The name of the other verified release that stopped running when the deployment began."""
    began, own = execution_start(deployment), deployment.spec.release_ref.name
    others = (each for each in history.verified_releases() if each.metadata.name != own)
    last = next(others, None)
    if last is None:
        return None
    has_ended_then = any(
        deployment_record.replaced_at == began for deployment_record in history.deployment_records(last)
    )
    return last.metadata.name if has_ended_then or release_before(history, deployment) == last.metadata.name else None


def _verified_before(history: HelmHistory, top: Revision, undoing: Collection[str], wanted: BuildId) -> Revision | None:
    """Return the last verified revision before the promotion that made ``top``, a Helm release's newest revision.

    A rollback copies the labels of a revision, so the search begins at the first one with that promotion's UID.
    """
    revisions = revisions_in_order(history.revisions, top.helm_release)
    first = min(each.revision for each in revisions if each.promotion_uid == top.promotion_uid)
    earlier = (
        each
        for each in reversed(revisions)
        if each.revision < first
        and each.promotion_uid not in undoing
        and history.is_verified(each)
        and (history.build_of(each) == wanted or not _missed_clusters(history, each))
    )
    return next(earlier, None)


def _build_before(history: HelmHistory, top: Revision, verified: Revision) -> BuildId | None:
    """The build that ran before ``top``, given the last revision known to be ``verified``.

    A revision of unknown origin between the two may be a rollback whose promotion was deleted. Its release then still
    shows that it arrived later. If both arrived in the same second, nothing tells, and the result is None.
    """
    own, build = revisions_in_order(history.revisions, top.helm_release), history.build_of(verified)
    has_unknown = any(verified.revision < each.revision < top.revision and not each.promotion_uid for each in own)
    since = history.last_arrival(build) if has_unknown else None
    if since is None:
        return build
    builds = map(history.releases.build_of, history.verified_releases())
    other = next((each for each in builds if each not in (history.build_of(top), build)), None)
    arrived = history.last_arrival(other) if other else None
    if arrived is None or arrived < since:
        return build
    return other if arrived > since else None


def _missed_clusters(history: HelmHistory, revision: Revision) -> bool:
    """Whether the revision's release never reached all clusters, so that no rollback can return to it."""
    promotion = history.promotions.by_uid.get(revision.promotion_uid)
    if promotion is None or is_in_all_clusters(promotion.status):
        return False
    return not history.releases.verified(history.environment, history.build_of(revision))


def _lower_version(history: HelmHistory, to: Release, *, is_direct: bool) -> str | None:
    """The version that runs, if that of ``to`` is higher. What a hotfix has replaced for its test may come back."""
    try:
        highest = max(history.last_versions(), key=version_order, default=None)
    except ValueError:
        # Gate Version reports such a label. It must not close the way back.
        return None
    if highest is None or version_order(to.spec.version) <= version_order(highest):
        return None
    hotfixes = (each for each in history.releases.values() if each.spec.type is ReleaseType.HOTFIX)
    return None if is_direct and any(each.spec.version == highest for each in hotfixes) else highest


def deployments_under_change(s: PartialInput) -> frozenset[str]:
    """The UIDs of the other promotions that have deployed to the environment under the promotion's change."""
    if s.change is None:
        return frozenset()
    uses = (use for use in s.change.status.used_by if use.environment == s.request.environment)
    # Earlier versions did not mark the uses of rollbacks.
    rollbacks = TargetPromotions.of(s.objects.other_promotions).rollbacks
    return frozenset(use.promotion_uid for use in uses if not use.rollback) - rollbacks - s.request.own_uids


def changed_setting(deployment: Promotion | None, peers: Iterable[Promotion]) -> Setting | None:
    """Return what the promotion has changed in any cluster, if it deployed the release that already ran there."""
    if deployment is None or deployment.spec.action is not Action.DEPLOY:
        return None
    last = History(deployment.spec.environment_ref.name, tuple(peers)).before(deployment)
    before = last.promotion if last is not None else None
    if before is None or before.spec.release_ref != deployment.spec.release_ref:
        return None
    old, new = before.status.plan, deployment.status.plan
    if old is None or new is None or namespace_in(old.namespace) != namespace_in(new.namespace):
        return None
    pairs = [(before.status.plans.get(cluster), plan) for cluster, plan in deployment.status.plans.items()]
    # A promotion has no plan for a cluster in which it had nothing left to do, but the digest of one.
    skipped = {wave.cluster: wave.plan_digest for wave in before.status.waves if wave.state == "Unchanged"}
    has_other_values = any(
        _has_other_values(*pair) for pair in [(then, now) for then, now in pairs if then] or [(old, new)]
    ) or any(
        wave.plan.uses_secrets or wave.plan_digest != skipped[wave.cluster]
        for wave in deployment.status.waves
        if wave.plan is not None and wave.cluster in skipped
    )
    # The digests in the plan of a rollback do not tell whether it had the environment's values.
    if has_other_values or before.spec.action is Action.ROLLBACK:
        return "values"
    # The digest of a plan covers its deployer, which the components only name once they have been deployed.
    is_switch = deployment.status.deployed_at and old.digest != new.digest and _tools(before) != _tools(deployment)
    return "deployer" if is_switch else None


def _tools(promotion: Promotion) -> set[tuple[str, str]]:
    status = promotion.status
    components = (*status.components, *(each for wave in status.waves for each in wave.components))
    return {(each.tool.type, each.tool.namespace) for each in components if each.tool}


def _has_other_values(old: PlanStatus, new: PlanStatus) -> bool:
    """Whether two plans may differ in their values. One from a Secret shows only in the objects that it ends up in."""
    values = {
        (plan.secrets_digest, *((each.values_digest, each.manifest_digest) for each in plan.components))
        for plan in (old, new)
    }
    return len(values) > 1 or (new.uses_secrets and new.secrets_digest is None)
