"""Decides how a rollback is carried out. Its plan, the plan of its change, and its execution all follow from that.

A rollback returns each component to the Helm revision that was verified last. If that has the secret values that run
now, Helm restores it, which needs neither a registry nor a Secret. Otherwise, a rotated password would come back. So
the earlier chart is then applied with that revision's values and today's secret values, unless ``why_revisions_return``
objects, or the chart cannot be used.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.deployer import Tool
from lockflight.api.promotion import Action, Phase, Promotion, WaveStatus
from lockflight.api.release import Release
from lockflight.api.rollbacks import SecretsOutcome
from lockflight.policy.common.request import Request
from lockflight.policy.history.helm import HelmHistory, target_history
from lockflight.policy.history.running_revisions import (
    is_complete,
    revisions_in_order,
    revisions_since_complete,
    running_revision,
)
from lockflight.policy.history.way_back import deployments_under_change, way_back
from lockflight.policy.plans.definitions import goes_back
from lockflight.policy.plans.difference import running_version
from lockflight.policy.plans.model import HelmStatus, Revision
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.promotions.waves import current_cluster


@dataclass(frozen=True, slots=True)
class RollbackOrder:
    """A rollback of one target, in one cluster, as people have asked for it."""

    history: HelmHistory
    cluster: str
    promotion: Promotion | None
    """None if there is only a change so far."""
    change: ChangeRequest | None
    """Its own change, not one that merely covers it."""
    undoing: Collection[str] = ()
    """The UIDs of the deployments that it undoes, if it runs under their change ("covered") instead of its own."""
    contents: Mapping[tuple[str, int], str] = field(default_factory=dict)
    """By Helm release and revision: the digest of what Lockflight has stored."""

    @property
    def asks_for_earlier_secrets(self) -> bool:
        """Whether its promotion or its change asks to bring back the earlier secret values."""
        return any(each.spec.earlier_secrets for each in (self.promotion, self.change) if each is not None)

    @property
    def wave(self) -> WaveStatus | None:
        """What its promotion says about the cluster, if it goes to several."""
        waves = self.promotion.status.waves if self.promotion is not None else ()
        return next((each for each in waves if each.cluster == self.cluster), None)

    @property
    def begun_with(self) -> str | None:
        """The digest of the plan for the cluster, once the rollback has begun in any."""
        status = self.promotion.status if self.promotion is not None else None
        if status is None or status.execution is None or status.plan is None:
            return None
        return self.wave.plan_digest if self.wave is not None else status.plan.digest

    def first_made(self, helm_release: str) -> int | None:
        """The number of the first revision that the rollback has created in the cluster, or is about to create."""
        if self.promotion is None or self.begun_with is None:
            return None
        is_elsewhere = self.wave is not None and current_cluster(self.promotion) != self.cluster
        rows = self.wave.components if self.wave is not None and is_elsewhere else self.promotion.status.components
        return min((number for row in rows if row.helm_release == helm_release for number in row.numbers), default=None)


def order_of_promotion(s: PartialInput) -> RollbackOrder | None:
    """Return the promotion's order; None unless it is a rollback that is planned from Helm's history."""
    if not follows_history(s.request) or s.environment is None:
        return None
    undoing = deployments_under_change(s)
    return RollbackOrder(
        target_history(s), s.environment.cluster, s.request.promotion, None if undoing else s.change, undoing
    )


def follows_history(request: Request) -> bool:
    """Whether it is a rollback, except one with today's values, which is planned like a deployment."""
    return request.action is Action.ROLLBACK and not request.current_values


def deciding_promotion(
    release: Release, promotions: Iterable[Promotion], change: str, uses: Collection[str]
) -> Promotion | None:
    """Return the promotion that shows whether a change is for a rollback, which the change itself does not say.

    ``promotions`` are those of the target, and ``uses`` the UIDs of those that have used the change. A deployment that
    has used it comes first, then an open promotion that has, then an open rollback.
    """

    def rank(promotion: Promotion) -> tuple[bool, ...] | None:
        ref, has_used = promotion.spec.change_request_ref, promotion.metadata.uid in uses
        is_open = not promotion.status.has_ended
        if not has_used and not (is_open and (ref is None or ref.name == change)):
            return None
        is_rollback = promotion.spec.action is Action.ROLLBACK
        # A change that was used for a deployment stays a deployment's change, even if it then covers the rollback.
        return has_used and not is_rollback, is_open and has_used, is_open and is_rollback, has_used, not is_rollback

    own = (each for each in promotions if each.spec.release_ref.name == release.metadata.name)
    ranked = [(found, each) for each in own if (found := rank(each)) is not None]
    return max(ranked, key=lambda row: (row[0], row[1].metadata.name))[1] if ranked else None


def is_for_rollback(release: Release, promotion: Promotion | None, revisions: tuple[Revision, ...]) -> bool:
    """Whether a change is planned from Helm's history. Without a ``deciding_promotion``, a lower version says so."""
    if promotion is None:
        return goes_back(running_version(revisions), release.spec.version)
    return follows_history(Request.of(promotion))


def for_next_attempt(promotion: Promotion | None) -> Promotion | None:
    """Return a failed promotion without its progress, because the next attempt starts from what runs then."""
    if promotion is None or not promotion.status.has_ended or promotion.status.phase is Phase.SUCCEEDED:
        return promotion
    return promotion.with_fields(status=promotion.status.with_fields(execution=None, waves=()))


@dataclass(frozen=True, slots=True)
class Return:
    """The revision of one Helm release that runs, and the one to which the rollback returns it."""

    helm_release: str
    target: Revision | None
    """None if Helm's history has no verified revision of the release."""
    running: Revision | None
    """The last one that Lockflight had deployed when the rollback began."""
    is_done: bool = False
    """Whether ``target`` is a new revision, which this rollback has already made from the earlier chart."""
    failed: Revision | None = None
    """What Lockflight has tried last, if that came after ``running``. Parts of it may be in place."""


def returns_of(order: RollbackOrder, release: Release, helm_releases: Sequence[str]) -> tuple[Return, ...]:
    """Return a ``Return`` for each Helm release. Revisions that the rollback itself creates do not change its plan."""
    history = order.history
    before = _before(order)
    earlier, now = (
        way_back(replace(history, revisions=each), release, undoing=order.undoing).revisions
        for each in (before, history.revisions)
    )
    uid = order.promotion.metadata.uid if order.promotion is not None else None

    def of(name: str) -> Return:
        latest = running_revision(history.revisions, name)
        running = _last_deployed(before, name)
        if latest is not None and latest.promotion_uid == uid:
            return Return(name, latest, running, is_done=True)
        if latest is None and order.promotion is not None and order.promotion.status.phase is Phase.SUCCEEDED:
            # Somebody has uninstalled it since, and only the chart can repair that.
            return Return(name, None, None)
        tried = [each for each in revisions_since_complete(before, name) if each.promotion_uid]
        failed = tried[-1] if running is not None and tried and not is_complete(tried[-1]) else None
        # Helm may have dropped the revision to make room for its copy.
        return Return(name, earlier.get(name) or now.get(name), running, failed=failed)

    return tuple(map(of, helm_releases))


def running_before(order: RollbackOrder) -> tuple[Revision, ...]:
    """``Return.running`` of all Helm releases, with those that the earlier release does not have."""
    before = _before(order)
    return tuple(filter(None, (_last_deployed(before, name) for name in sorted({r.helm_release for r in before}))))


def _before(order: RollbackOrder) -> tuple[Revision, ...]:
    revisions = order.history.revisions
    first = {name: order.first_made(name) for name in {each.helm_release for each in revisions}}
    return tuple(each for each in revisions if (made := first[each.helm_release]) is None or each.revision < made)


def _last_deployed(revisions: Sequence[Revision], helm_release: str) -> Revision | None:
    """Return the last revision that Lockflight deployed. One made by hand is drift, which a rollback does not keep."""
    own = revisions_in_order(revisions, helm_release)
    if not own or own[-1].status is HelmStatus.UNINSTALLED:
        return None
    return next((each for each in reversed(own) if each.promotion_uid and is_complete(each)), None)


def why_revisions_return(
    order: RollbackOrder, release: Release, returns: Iterable[Return], tool: Tool | None
) -> SecretsOutcome | None:
    """Return why Helm restores the old revisions with their old secret values; None to keep today's values.

    ``tool`` is the environment's deployer, such as Argo CD. If that has changed since, the new deployer may be what has
    failed, so Helm restores the revision.
    """
    pairs = [(each.target, each.running) for each in returns if each.target and each.running]
    if order.asks_for_earlier_secrets:
        return SecretsOutcome.REQUESTED
    if release.spec.adopts is not None:
        return SecretsOutcome.ADOPTED
    rollbacks = order.history.promotions.rollbacks
    if all(
        (target.release_digest, target.version) == (running.release_digest, running.version)
        and running.promotion_uid not in rollbacks
        for target, running in pairs
    ):
        return SecretsOutcome.UNDOES_VALUES
    if any(target.tool != (tool and tool.without_repository) for target, _ in pairs):
        return SecretsOutcome.DEPLOYER_CHANGED
    return None
