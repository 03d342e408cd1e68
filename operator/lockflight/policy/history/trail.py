"""Reads deployments and their outcomes from audit records, for reports that must work after all objects are deleted.

A "start" is the record Applied, which a promotion seals before it changes a cluster.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec
from lockflight.api.promotion import Action, Phase, WaveStatus
from lockflight.formats import records as older
from lockflight.policy.audit.events import (
    LOCKFLIGHT,
    Applied,
    Event,
    Finished,
    PromotionEvent,
    Restored,
    RolledBack,
    Verified,
    name_in,
)
from lockflight.policy.history.deployment import Deployment
from lockflight.policy.history.history import History
from lockflight.policy.history.outcome import Outcome, State

ABOUT_DEPLOYMENTS: Final = (AuditAction.APPLIED, AuditAction.VERIFIED, AuditAction.ROLLED_BACK, AuditAction.FINISHED)

_ABOUT_WHAT_RAN: Final = frozenset(
    {"action", "application", "clusters", "course", "environment", "leftChanges", "namespace", "phase", "release",
     "removal", "version", "way"}
)  # fmt: skip
"""If one of these facts is damaged, it is not known what its promotion did to which target."""


def after_record(deployment: Deployment | None, event: PromotionEvent) -> Deployment | None:
    """A deployment after one more record of its promotion; None unless it has started. Raises UnreadableRecordError."""
    if isinstance(event, Applied):
        return _after_start(deployment or _begun(event), event)
    if isinstance(event, Finished):
        return _after_end(deployment, event)
    if deployment is not None and isinstance(event, RolledBack):
        return deployment._replace(remediation=event.way, failure=event.why or None)
    if deployment is None or not isinstance(event, Verified):
        return deployment
    # Only the last record tells when it was deployed.
    at, is_everywhere = event.record.instant, not event.record.key
    waves = tuple(
        each.with_fields(state="Deployed", deployed_at=at, verified_at=at)
        if each.cluster == event.cluster and each.state == "Deploying"
        else each
        for each in deployment.waves
    )
    return (
        deployment._replace(waves=waves, deployed_at=at, verified_at=at)
        if is_everywhere
        else deployment._replace(waves=waves)
    )


def _begun(event: PromotionEvent) -> Deployment:
    return Deployment(
        uid=event.record.subject.uid,
        environment=event.environment,
        application=event.application,
        release=event.release,
        action=event.action,
        rolls_back=event.action is Action.ROLLBACK,
        hands_over=event.hands_over,
        removes_old_copy=bool(event.left_in),
        is_adoption=bool(event.adoption),
        started_at=event.record.instant,
        creator=event.creator,
        reason=event.stated_reason,
        change=event.change_name,
    )


def _after_start(deployment: Deployment, start: Applied) -> Deployment:
    """Return the deployment after a record Applied, of which there is one for each cluster."""
    waves, change = deployment.waves, start.under
    if start.cluster:
        plan, at = start.plan_digest or "", start.record.instant
        waves += (
            WaveStatus.model_construct(cluster=start.cluster, state="Deploying", plan_digest=plan, started_at=at),
        )
    is_undoing = start.action is not Action.DEPLOY
    return deployment._replace(
        version=start.version,
        waves=waves,
        rolls_back=deployment.rolls_back or (is_undoing and start.is_uninstall_rollback),
        is_covered=is_undoing and start.is_back_out,
        change=change.uid or deployment.change,
        change_type=change.type,
    )


def _after_end(deployment: Deployment | None, end: Finished) -> Deployment | None:
    course = end.course or older.course(end, deployment)
    if course.execution is None:
        return None
    if deployment is None:
        # Its start is only in the archive.
        deployment = _begun(end)._replace(application=course.application or "")
        if (permit := course.authorization) is not None:
            deployment = deployment._replace(
                rolls_back=deployment.rolls_back or bool(permit.undoes_installation),
                is_covered=bool(permit.back_out),
                change_type=permit.change_type,
                incident=permit.incident,
            )
    return deployment._replace(
        started_at=course.execution.started_at,
        deployed_at=course.deployed_at,
        verified_at=course.verified_at,
        finished_at=course.finished_at or end.record.instant,
        phase=end.phase,
        remediation=course.execution.remediation,
        has_left_changes=older.left_changes(end, course),
        waves=course.waves,
        left=course.left or (),
    )


class SealedOutcomes:
    """What became of each start among some records, which must be in the order in which they were sealed.

    Only the targets that are asked for are read. A promotion with a damaged record (see ``readable_part``) may have
    changed any target that the rest of its start allows. What ran there is unknown from then until the next deployment.
    The same goes for every target of its stack after one of the ``missing`` records (see ``MissingRecords``).
    """

    def __init__(self, records: Iterable[AuditRecord], missing: Sequence[AuditRecordSpec] = ()) -> None:
        self.missing = missing
        self._starts = defaultdict[tuple[str, ...], list[AuditRecord]](list)
        """By stack, application, environment, and cluster."""
        self._of_promotion = defaultdict[str, list[AuditRecordSpec]](list)
        self._lost: dict[tuple[str, str], AuditRecordSpec] = {}
        """By stack and namespace: the last restore that did not know what runs there."""
        self._histories: dict[tuple[str, ...], History] = {}
        damaged: set[str] = set()
        for record in records:
            spec = record.spec
            if spec.action in ABOUT_DEPLOYMENTS and spec.subject.kind == "Promotion":
                self._of_promotion[spec.subject.uid].append(spec)
                if _ABOUT_WHAT_RAN.intersection(Event.of(spec).damaged):
                    damaged.add(spec.subject.uid)
                if spec.action is AuditAction.APPLIED:
                    self._starts[_place(spec)].append(record)
            elif spec.action is AuditAction.RESTORED:
                self._lost |= {(spec.stack, each.namespace): spec for each in Restored.of(spec).lost}
        self._damaged = [start for uid in damaged for start in filter(None, map(Applied.at, self._of_promotion[uid]))]

    def of(self, start: AuditRecord) -> Outcome | None:
        """Return what became of the release that ``start`` deployed.

        None for a removal, or if the records leave doubt.
        """
        spec, outcome = start.spec, self._outcome(start)
        since = self._damaged_since(start)
        if since is None or (outcome is not None and self._has_ended_before(start, outcome, since)):
            return outcome
        own = Applied.of(spec)
        if own.action is Action.REMOVE:
            return None
        return Outcome(own.environment, own.release, own.version or own.release, State.UNKNOWN, since.instant)

    def _has_ended_before(self, start: AuditRecord, outcome: Outcome, damaged: AuditRecordSpec) -> bool:
        """Whether a damaged record cannot have changed the outcome, because its cause had started before."""
        if outcome.runs or outcome.cause is None:
            return False
        causes = (each.spec for each in self._starts[_place(start.spec)] if each.spec.subject.uid == outcome.cause.uid)
        return any(each.sequence < damaged.sequence for each in causes)

    def _damaged_since(self, start: AuditRecord) -> AuditRecordSpec | None:
        """Return the first damaged or missing record, from ``start`` on, that may have changed the same target."""
        later = (each for each in self._damaged_at(start) if each.sequence >= start.spec.sequence)
        return min(later, key=lambda each: each.sequence, default=None)

    def damaged_between(self, earlier: AuditRecord | None, start: AuditRecord) -> AuditRecordSpec | None:
        """A damaged start or a missing record that may have changed the target between ``earlier`` and ``start``."""
        first, end = earlier.spec.sequence if earlier else 0, start.spec.sequence
        return next((each for each in self._damaged_at(start) if first <= each.sequence < end), None)

    def _damaged_at(self, start: AuditRecord) -> list[AuditRecordSpec]:
        damaged = [each.record for each in self._damaged if _may_be_at(each, Applied.of(start.spec))]
        return damaged + [each for each in self.missing if each.stack == start.spec.stack]

    def _outcome(self, start: AuditRecord) -> Outcome | None:
        history, uid = self._history(start), start.spec.subject.uid
        if (outcome := history.outcomes_by_uid.get(uid)) is None:
            return _after_half(history.sealed[history.positions[uid] :])
        if not outcome.runs:
            return outcome
        last = next(filter(_may_have_changed, reversed(history.sealed)), None)
        return outcome if last is None or last.left or _is_deployed(last) else None

    def was_deployed(self, start: AuditRecord) -> bool:
        """Whether the promotion of ``start`` deployed everything in its cluster, and did not back out."""
        history = self._history(start)
        return _is_deployed(history.sealed[history.positions[start.spec.subject.uid]])

    def version_before(self, start: AuditRecord) -> str | None:
        """Return the version that ran in the target before ``start``; None if the records leave doubt."""
        history, versions = self._history(start), set()
        earlier = history.sealed[: history.positions[start.spec.subject.uid]]
        for each in filter(_may_have_changed, reversed(earlier)):
            if each.action is Action.REMOVE or each.untracked_since is not None:
                break
            versions.add(each.version)
            if _is_deployed(each):
                record = next(r for r in self._starts[_place(start.spec)] if r.spec.subject.uid == each.uid)
                return each.version if len(versions) == 1 and not self.damaged_between(record, start) else None
        return None

    def _history(self, start: AuditRecord) -> History:
        place = _place(start.spec)
        if place not in self._histories:
            starts = {each.spec.subject.uid: each for each in self._starts[place]}
            self._histories[place] = History(place[2], sealed=[*self._deployments(starts.values())])
        return self._histories[place]

    def _deployments(self, starts: Iterable[AuditRecord]) -> Iterator[Deployment]:
        """Yield the deployments of one target in one cluster.

        After a move to another cluster, removing the old copy ends what runs in this one, so it counts as a removal.
        """
        runs_in = None
        for record in starts:
            deployment, namespace = self._in_its_cluster(record), Applied.of(record.spec).namespace
            if deployment.removes_old_copy and namespace == runs_in:
                deployment = deployment._replace(removes_old_copy=False, has_left_changes=True)
            elif _may_have_changed(deployment):
                runs_in = namespace
            yield deployment

    def _in_its_cluster(self, record: AuditRecord) -> Deployment:
        start = Applied.of(record.spec)
        deployment = _begun(start)
        for event in filter(None, map(PromotionEvent.at, self._of_promotion[deployment.uid])):
            deployment = after_record(deployment, event) or deployment
        restore = self._lost.get((record.spec.stack, start.namespace))
        return deployment._replace(
            waves=tuple(each for each in deployment.waves if each.cluster == start.cluster),
            is_automatic=name_in(record, start.creator) == LOCKFLIGHT and "creator" not in start.damaged,
            untracked_since=restore.instant if restore and restore.sequence > record.spec.sequence else None,
        )


def _after_half(deployments: Sequence[Deployment]) -> Outcome | None:
    """Return the outcome of the first deployment if it stopped halfway, so that auditors see who cleaned it up."""
    half, *later = deployments
    if half.action is Action.REMOVE or not _may_have_changed(half):
        return None
    for each in filter(_may_have_changed, later):
        is_removed = each.action is Action.REMOVE and each.phase is Phase.SUCCEEDED
        if at := each.finished_at if is_removed else each.deployed_at:
            state = State.REPLACED if each.version == half.version and not is_removed else State.after(each)
            successor = None if is_removed else each.version
            return Outcome(half.environment, half.release, half.version, state, at, half, each, successor)
    return None


def _place(spec: AuditRecordSpec) -> tuple[str, ...]:
    start = Applied.of(spec)
    return spec.stack, start.application, start.environment, start.cluster


def _may_be_at(damaged: Applied, start: Applied) -> bool:
    """Whether nothing that a damaged start still tells rules out that it had the same target as another."""
    is_same = {
        "application": damaged.application == start.application,
        "environment": damaged.environment == start.environment,
        "namespace": damaged.cluster == start.cluster,
        "tier": None in (damaged.tier, start.tier)
        or damaged.tier is start.tier
        or "environment" not in damaged.damaged,
    }
    return damaged.record.stack == start.record.stack and all(is_same[n] or n in damaged.damaged for n in is_same)


def _may_have_changed(deployment: Deployment) -> bool:
    """Whether a deployment in one cluster may have left a change in what runs there."""
    return not (deployment.is_undone_where_it_stopped or deployment.removes_old_copy)


def _is_deployed(deployment: Deployment) -> bool:
    is_done = any(each.state == "Deployed" for each in deployment.waves) or deployment.deployed_at is not None
    return is_done and _may_have_changed(deployment)
