"""Builds the ordered list of a target's deployments from three sources, each of which has gaps.

A Promotion tells most, but can be deleted. The operator's summary of the audit trail keeps the last few deployments,
but only the operator can read it. The deployment record in a Release's status tells when that release last arrived, for
as long as the Release exists.
"""

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from operator import attrgetter
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import DeploymentRecord, Release
from lockflight.api.release_record import RecordedPromotion
from lockflight.policy.history.deployment import Deployment, Origin
from lockflight.policy.history.order import in_start_order
from lockflight.policy.promotions.progress import execution_start, failed_watch, has_left_changes, is_backed_out

_STARTED_AT: Final = attrgetter("started_at")


def started(
    promotions: Iterable[Promotion],
    releases: Mapping[str, Release],
    summaries: Iterable[RecordedPromotion] = (),
    changes: Mapping[str, ChangeRequest] = frozendict(),
) -> list[Deployment]:
    """Return the deployments of promotions and summaries, the earliest first. In a second, the audit trail decides."""
    in_order = in_start_order([each for each in promotions if each.status.execution is not None])
    recorded = {each.promotion_uid: each for each in summaries}
    promoted = [*map(_PromotionReader(in_order, releases, recorded, changes).read, in_order)] if in_order else []
    if not recorded:
        return promoted
    found = {uid: _of_summary(each) for uid, each in recorded.items()} | {each.uid: each for each in promoted}
    return sorted(found.values(), key=_STARTED_AT)


def with_deployment_records(
    known: Sequence[Deployment], deployment_records: Iterable[tuple[Release, DeploymentRecord]]
) -> Sequence[Deployment]:
    """Add the deployments of which no promotion is left, but a deployment record."""
    promoted = defaultdict[str, list[Deployment]](list)
    for each in known:
        if each.summary is None and each.action is not Action.REMOVE:
            promoted[each.release].append(each)
    unexplained = [
        _of_deployment_record(release, deployment_record)
        for release, deployment_record in deployment_records
        if not any(_explains(each, deployment_record) for each in promoted.get(release.metadata.name, ()))
    ]
    if not unexplained:
        return known
    places = [((_place_among(known, each), 0), each) for each in sorted(unexplained, key=_order_of_deployment_records)]
    places += (((index, 1), each) for index, each in enumerate(known))
    return [each for _, each in sorted(places, key=lambda entry: entry[0])]


def _explains(deployment: Deployment, deployment_record: DeploymentRecord) -> bool:
    """Whether the deployment record dates from that deployment of its release."""
    return (
        deployment.started_at
        <= deployment_record.deployed_at
        <= (deployment.finished_at or deployment_record.deployed_at)
    )


def _order_of_deployment_records(deployment: Deployment) -> tuple[object, ...]:
    replaced_at = deployment.deployment_record.replaced_at if deployment.deployment_record else None
    return deployment.started_at, replaced_at is None, replaced_at or deployment.started_at, deployment.release


def _place_among(known: Sequence[Deployment], deleted: Deployment) -> int:
    """Return the index of a deleted deployment: last in its second, unless it was replaced then (ADR 0389)."""
    second = deleted.started_at
    first, end = bisect_left(known, second, key=_STARTED_AT), bisect_right(known, second, key=_STARTED_AT)
    was_replaced = deleted.deployment_record is not None and deleted.deployment_record.replaced_at == second
    return end - 1 if end > first and (was_replaced or not known[end - 1].ran_within(second)) else end


def origin_of(release: Release) -> Origin:
    """What a release says about where it comes from."""
    spec = release.spec
    return Origin(
        spec.type, release.metadata.creation_timestamp, spec.source.committed_at if spec.source else None, spec.train
    )


class _PromotionReader:
    """Reads the promotions into one target. What one of them lacks, the others, its records, or its change may tell."""

    def __init__(
        self,
        promotions: Sequence[Promotion],
        releases: Mapping[str, Release],
        summaries: Mapping[str, RecordedPromotion],
        changes: Mapping[str, ChangeRequest],
    ) -> None:
        self._releases, self._summaries, self._changes = releases, summaries, changes
        self._automatic = {each.status.watch.rollback for each in promotions if each.status.watch}
        self._deployed_under = {each.status.change for each in promotions if each.spec.action is Action.DEPLOY} - {None}

    def read(self, promotion: Promotion) -> Deployment:
        """Return the deployment that a promotion stands for, with what its release, change, and records add.

        Each of those may be gone, so most facts have a second source. The audit trail comes before the Release, which
        may have been deleted and created again.
        """
        meta, spec, status = promotion.metadata, promotion.spec, promotion.status
        release, summary = self._releases.get(spec.release_ref.name), self._summaries.get(meta.uid)
        # A record that cannot be read tells nothing.
        summary = summary if summary is not None and summary.unreadable is None else None
        change, permit = self._changes.get(status.change or ""), status.authorization
        if permit is not None:
            change_type, incident, is_covered = permit.change_type, permit.incident, bool(permit.back_out)
        else:
            # Earlier versions did not note what had permitted a start.
            change_type = change.spec.type if change else summary.change_type if summary else None
            incident = change.spec.incident if change else None
            is_covered = promotion.rolls_back and status.change in self._deployed_under
        is_automatic, watch = meta.name in self._automatic, failed_watch(promotion)
        # A covered rollback runs under the change that it takes back, whose reason is not its own.
        reason = spec.reason or (change.spec.reason if change and not is_covered else None)
        return Deployment(
            uid=meta.uid,
            environment=spec.environment_ref.name,
            application=release.spec.application if release else promotion.application,
            release=spec.release_ref.name,
            version=summary.version if summary else release.spec.version if release else "",
            digest=status.release_digest or "",
            origin=_recorded_origin(summary) if summary else origin_of(release) if release else Origin(),
            action=spec.action,
            rolls_back=promotion.rolls_back,
            hands_over=spec.hands_over,
            removes_old_copy=bool(spec.left_in),
            is_adoption=bool(status.adoption),
            reversible=_is_reversible(promotion, release, summary),
            started_at=execution_start(promotion),
            deployed_at=status.deployed_at,
            verified_at=status.verified_at,
            finished_at=status.finished_at,
            backed_out_at=status.finished_at if is_backed_out(promotion) else None,
            phase=status.phase,
            remediation=status.execution.remediation if status.execution else None,
            has_left_changes=has_left_changes(promotion),
            waves=status.waves,
            left=status.left or (),
            is_checked=any(each.state == "Passed" for each in status.verification),
            unhealthy_at=watch.finished_at or status.finished_at or execution_start(promotion) if watch else None,
            has_failed=watch is not None or status.phase in (Phase.FAILED, Phase.ROLLED_BACK),
            is_unproven=bool(summary and summary.is_unproven),
            untracked_since=promotion.restored.untracked_since if promotion.restored else None,
            creator=meta.creator,
            is_automatic=is_automatic,
            reason="It failed its watch period" if is_automatic else reason,
            failure=status.execution.failure if status.execution else None,
            change=status.change,
            change_type=change_type,
            incident=incident,
            route=status.route,
            is_covered=is_covered,
            promotion=promotion,
        )


def _is_reversible(promotion: Promotion, release: Release | None, summary: RecordedPromotion | None) -> bool | None:
    """Whether a rollback may undo the promotion; None if that is unknown. A no from any source counts.

    A Release that was created again with other content says nothing about a verified deployment.
    """
    status, action = promotion.status, promotion.spec.action
    if status.irreversible or (summary is not None and summary.reversible is False):
        return False
    if release is None:
        # One that has failed may have stopped anywhere, such as in an external step.
        return None if action is Action.DEPLOY and status.verified_at is None else True
    is_other = status.verified_at is not None and release.status.digest != status.release_digest
    return action is Action.REMOVE or is_other or not release.spec.irreversible()


def _recorded_origin(summary: RecordedPromotion) -> Origin:
    return Origin(summary.release_type, summary.release_created_at)


def _of_summary(summary: RecordedPromotion) -> Deployment:
    return Deployment(
        uid=summary.promotion_uid,
        environment=summary.environment,
        application=summary.application,
        release=summary.release,
        version=summary.version,
        digest=summary.release_digest,
        origin=_recorded_origin(summary),
        action=Action.ROLLBACK if summary.is_rollback else Action.DEPLOY,
        rolls_back=summary.is_rollback,
        is_adoption=bool(summary.is_adoption),
        reversible=summary.reversible,
        started_at=summary.started_at,
        verified_at=summary.verified_at,
        backed_out_at=None if summary.is_rollback or summary.unreadable else summary.backed_out_at,
        phase=Phase.SUCCEEDED if summary.verified_at else Phase.FAILED if summary.failed else None,
        has_left_changes=summary.left_changes,
        has_failed=summary.failed,
        is_unproven=bool(summary.is_unproven),
        change_type=summary.change_type,
        summary=summary,
    )


def _of_deployment_record(release: Release, deployment_record: DeploymentRecord) -> Deployment:
    return Deployment(
        environment=deployment_record.name,
        application=release.spec.application,
        release=release.metadata.name,
        version=release.spec.version,
        digest=deployment_record.digest,
        reversible=not release.spec.irreversible(),
        started_at=deployment_record.deployed_at,
        deployed_at=deployment_record.deployed_at,
        verified_at=deployment_record.verified_at,
        deployment_record=deployment_record,
    )
