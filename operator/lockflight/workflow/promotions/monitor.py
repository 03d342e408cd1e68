"""Keeps measuring a release's metrics after it is verified, for its watch period and for its soak time.

In the watch period (``spec.watch``), bad metrics cause a hold or an automatic rollback. The soak measurements are those
that later environments require. The promotion has ended by then, or waits for sign-offs or its next cluster. It does
not block its target, and a rollback is a new promotion, which passes the gates like any other.
"""

from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta
from typing import Any, Final

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.analysis import Analysis, AnalysisState, WatchStatus
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import FAR_AHEAD, duration_field, parse_duration, shortened
from lockflight.api.environment import Environment
from lockflight.api.promotion import Action, Promotion, PromotionStatus
from lockflight.api.release import DeploymentRecord, Release
from lockflight.policy.audit.due_entries import blocked_rollback_entry, soak_entry, watch_entry
from lockflight.policy.gates.start_decision import Finish, Wait
from lockflight.policy.history.helm import target_history
from lockflight.policy.history.history import History
from lockflight.policy.history.replaced import has_taken_over, is_undone
from lockflight.policy.promotions.after_watch import is_recorded, too_late, with_remediation
from lockflight.policy.promotions.analysis.measuring import end_analysis, expected_end, is_running
from lockflight.policy.promotions.analysis.soak import SoakCheck, soak_analyses, soak_checks
from lockflight.policy.promotions.analysis.subjects import measured_namespace, subjects
from lockflight.policy.promotions.analysis.watch import (
    awaits_answers,
    cause_of_rollback,
    is_inconclusive,
    is_watched,
    is_watching,
    judge_watch,
    pause_watch,
    resume_watch,
    start_watch,
    watched_since,
    without_result,
)
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, PartialInput
from lockflight.policy.promotions.pause_between_clusters import pause_of
from lockflight.policy.promotions.progress import execution_start, start_order
from lockflight.policy.promotions.status_text import describe_analysis
from lockflight.policy.promotions.waves import with_watch_result
from lockflight.ports.errors import PortError, RefusedError
from lockflight.ports.operator import Severity
from lockflight.workflow.audit.release_record import recorded_in_target
from lockflight.workflow.changes.debts import owe_metrics
from lockflight.workflow.gates import gatherer
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.promotions.analysis.measure import measure_all, next_measurement
from lockflight.workflow.promotions.external import deployed_after
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.status import create, fresh_promotion, write_status
from lockflight.workflow.targets.deployers.run import Run
from lockflight.workflow.targets.drift.replaced import find_replacement

MAX_SOAK_PAUSE: Final = timedelta(minutes=10)
"""A soak is in no hurry, so it takes the measurements of up to this time at once."""
ROLLBACK_PATIENCE: Final = timedelta(minutes=2)
"""How long an automatic rollback may wait before people are told."""


def begin_watch(run: Run, s: PartialInput, release: Release, effective: EffectiveEnvironment) -> WatchStatus | None:
    """The watch period of a promotion that is verified now; None if it has none."""
    if effective.spec.watch is None or run.promotion.spec.action is not Action.DEPLOY:
        return None
    deployed = tuple(subjects(run.promotion, release, target_history(s).in_all_clusters))
    return start_watch(effective.spec.watch, deployed, run.deps.clock.now())


def begin_watch_of_cluster(
    run: Run, s: PartialInput, release: Release, effective: EffectiveEnvironment
) -> WatchStatus | None:
    """The watch period of a cluster that others follow. It lasts for as long as they wait. None if there is none."""
    if effective.spec.watch is None or run.promotion.spec.action is not Action.DEPLOY:
        return None
    cluster = cluster_of(run.namespace)
    deployed = subjects(run.promotion, release, target_history(s).in_all_clusters)
    duration = max(pause_of(s), parse_duration(effective.spec.watch.duration))
    rule = effective.spec.watch.with_fields(duration=duration_field(duration))
    here, permit = [each for each in deployed if each.placeholders.cluster == cluster], run.status.authorization
    is_urgent = permit is not None and bool(permit.may_skip_metrics)
    return start_watch(rule, here, run.deps.clock.now(), is_urgent=is_urgent).with_fields(cluster=cluster)


def soaking_promotions(deps: Deps, release: Release) -> Iterator[Promotion]:
    """Yield the promotions that brought the release to an environment whose metrics a later one requires."""
    for deployment_record in release.status.environments:
        if deployment_record.running_since is not None and _soak_checks(
            deps, release.metadata.namespace, deployment_record.name
        ):
            yield from filter(None, [deps.store.promotion(deployment_record.promotion_uid)])


async def monitor(deps: Deps, promotion: Promotion) -> datetime | None:
    """Take the measurements that are due, and act on their results. Returns when to continue. Raises PortError."""
    promotion = deps.store.promotion(promotion.metadata.uid) or promotion
    before = promotion.status.watch
    if is_watched(promotion):
        promotion = await _watch(deps, promotion)
    if promotion.status.verified_at is not None and (deps.options.metrics_servers or promotion.status.soak):
        promotion = await _soak(deps, promotion)
    watch = promotion.status.watch
    times = [next_measurement(deps, each) for each in (watch.analyses if watch else ()) if is_running(each)]
    if watch == before:
        # A measurement that is due, and was not taken, waits for a later promotion or for a cluster.
        times = [time if time > deps.clock.now() else deps.clock.now() + deps.options.plan_retry for time in times]
    times += [_next_soak_pass(deps, each) for each in promotion.status.soak or () if is_running(each)]
    return min(times, default=None)


def _later_promotions(deps: Deps, promotion: Promotion) -> list[Promotion]:
    """Return the promotions that have begun to change the same target since this one, oldest first."""
    peers = deps.store.others_into_target(promotion)
    return sorted((peer for peer in peers if deployed_after(peer, promotion)), key=start_order)


def _lasting_promotions(deps: Deps, promotion: Promotion) -> list[Promotion]:
    """Return the later promotions into the same target that were not undone."""
    return [each for each in _later_promotions(deps, promotion) if not is_undone(each)]


def _start_of_first(promotions: Sequence[Promotion]) -> datetime | None:
    return execution_start(promotions[0]) if promotions else None


# The watch period


async def _watch(deps: Deps, promotion: Promotion) -> Promotion:
    watch = promotion.status.watch
    if watch is not None and watch.state is AnalysisState.RUNNING:
        promotion = await _measure_watch(deps, promotion, watch)
        watch = promotion.status.watch
    if watch is not None and watch.remediation == "Rollback" and watch.rollback is None:
        watch = await _create_rollback(deps, promotion, watch)
        promotion = await write_status(deps, promotion, _with_watch(promotion, watch))
    if watch is not None and watch.unrecorded and _is_recorded(deps, promotion):
        promotion = await write_status(deps, promotion, _with_watch(promotion, watch.with_fields(unrecorded=None)))
    return promotion


def _is_recorded(deps: Deps, promotion: Promotion) -> bool:
    """Whether the release, environment, and change show the result. Their next update causes another pass."""
    store, stack, spec = deps.store, promotion.metadata.namespace, promotion.spec
    namespace, _, name = (promotion.status.change or "").rpartition("/")
    return is_recorded(
        promotion,
        store.get(Release, stack, spec.release_ref.name),
        _environment_of(deps, promotion),
        store.get(ChangeRequest, namespace or stack, name) if name else None,
        deps.clock.now(),
    )


def _with_watch(promotion: Promotion, watch: WatchStatus) -> PromotionStatus:
    status = promotion.status
    waves = with_watch_result(status.waves, watch) if watch.cluster else status.waves
    return status.with_fields(watch=watch, waves=waves, in_use=status.in_use or is_watching(watch))


async def _measure_watch(deps: Deps, promotion: Promotion, before: WatchStatus) -> Promotion:
    stack, since = promotion.metadata.namespace, watched_since(before)
    later = [each for each in _later_promotions(deps, promotion) if (_undone_at(each) or FAR_AHEAD) > since]
    until = min(before.until, _start_of_first(later) or before.until)
    analyses = await measure_all(deps, stack, before.analyses, until, measured_namespace(promotion))
    watch = judge_watch(before, analyses, None, deps.clock.now())
    # A later promotion must not hide a failure that came before it, and that the server is about to have.
    if watch.state is AnalysisState.RUNNING and later and not awaits_answers(analyses, until):
        watch = _interrupted_watch(deps, promotion, watch, later[0])
    if watch.state is AnalysisState.PASSED:
        watch = await _unless_replaced(deps, promotion, watch) or before
    if watch.state is AnalysisState.FAILED:
        gate_input = await gatherer.fresh_input_without_helm(deps, promotion)
        watch = with_remediation(watch, gate_input, _lasting_promotions(deps, promotion), deps.clock.now())
    is_news = (watch.state, watch.blind_at) != (before.state, before.blind_at)
    if is_news:
        # The record comes first: nothing would write it later, because the promotion itself has ended.
        await deps.fence()
        await deps.audit.seal(stack, watch_entry(promotion, watch))
    permit = promotion.status.authorization
    if watch.cluster and watch.state is AnalysisState.INCONCLUSIVE and permit is not None and permit.may_skip_metrics:
        await owe_metrics(deps, promotion, f"the next cluster follows, although {watch.cluster} was not watched")
    if watch.state is AnalysisState.FAILED or is_inconclusive(watch):
        watch = watch.with_fields(unrecorded=True)
    written = await write_status(deps, promotion, _with_watch(promotion, watch), guarded=True)
    if is_news and watch.state not in (AnalysisState.PASSED, AnalysisState.CANCELED):
        reason = reasons.UNHEALTHY if watch.state is AnalysisState.FAILED else reasons.METRICS_UNAVAILABLE
        deps.events.emit(promotion, Severity.WARNING, reason, watch.message)
    return written


def _undone_at(promotion: Promotion) -> datetime | None:
    finished_at = promotion.status.finished_at
    return finished_at.replace(microsecond=0) if finished_at is not None and is_undone(promotion) else None


def _interrupted_watch(deps: Deps, promotion: Promotion, watch: WatchStatus, later: Promotion) -> WatchStatus:
    """Resume, pause, or end a watch period that the promotion ``later`` has interrupted, by how that one went."""
    name, now = later.metadata.name, deps.clock.now()
    if (undone_at := _undone_at(later)) is not None:
        environment = _environment_of(deps, promotion)
        rule = effective_environment(deps, environment).spec.watch if environment else None
        return resume_watch(watch, undone_at, rule)
    if has_taken_over(later):
        return judge_watch(watch, watch.analyses, name, now)
    if later.status.finished_at is None:
        return pause_watch(watch, name)
    return without_result(watch, f"promotion {name} interrupted it, and was neither verified nor backed out", now)


async def _unless_replaced(deps: Deps, promotion: Promotion, passed: WatchStatus) -> WatchStatus | None:
    """Return ``passed``, without its result if another release may have been measured; None while that is unknown."""
    environment, now = _environment_of(deps, promotion), deps.clock.now()
    if environment is None or _lasting_promotions(deps, promotion):
        return passed
    effective, clusters = effective_environment(deps, environment), {each.cluster or "" for each in passed.analyses}
    try:
        found = await find_replacement(deps, promotion, environment, effective, sorted(clusters))
    except PortError as error:
        unknown = f"it is not known whether the release still runs: {error}"
        return without_result(passed, unknown, now) if too_late(passed, now) else None
    # A promotion may have begun during the requests.
    return passed if found is None or _lasting_promotions(deps, promotion) else without_result(passed, found, now)


def _environment_of(deps: Deps, promotion: Promotion) -> Environment | None:
    return deps.store.get(Environment, promotion.metadata.namespace, promotion.spec.environment_ref.name)


async def _create_rollback(deps: Deps, promotion: Promotion, watch: WatchStatus) -> WatchStatus:
    """Create the promotion that rolls back. Its name is fixed, so that a crash cannot lead to a second one."""
    meta = promotion.metadata
    name = f"{meta.name[:200].rstrip('.-')}-rollback-{meta.uid[-8:].lstrip('-')}"
    with_rollback = watch.with_fields(rollback=name, message=shortened(f"{watch.message}: promotion {name}"))
    if deps.store.get(Promotion, meta.namespace, name) is not None:
        return with_rollback
    if later := _lasting_promotions(deps, promotion):
        outcome = f"promotion {later[0].metadata.name} came first, so it is not rolled back"
        return await _hold_instead(deps, promotion, watch, outcome)
    if late := too_late(watch, deps.clock.now()):
        return await _hold_instead(deps, promotion, watch, f"it could not be created in time ({late})")
    spec: dict[str, Any] = {
        "action": Action.ROLLBACK.value,
        "releaseRef": {"name": watch.rollback_to},
        "environmentRef": promotion.spec.environment_ref.dump(),
    }
    if promotion.status.change is not None:
        namespace, _, change = promotion.status.change.rpartition("/")
        spec["changeRequestRef"] = {"name": change} | ({"namespace": namespace} if namespace else {})
    await deps.fence()
    try:
        await create(deps, "Promotion", meta.namespace, name, spec)
    except RefusedError as error:
        deps.events.emit(promotion, Severity.WARNING, reasons.AUTO_PROMOTION_REFUSED, f"the rollback: {error}")
        raise
    return with_rollback


async def _hold_instead(deps: Deps, promotion: Promotion, watch: WatchStatus, cause: str) -> WatchStatus:
    """Record that the release is held instead, because the earlier record and notification promised a rollback."""
    held = watch.with_fields(remediation="Hold", message=shortened(f"{watch.message}, but {cause}"))
    await deps.fence()
    await deps.audit.seal(promotion.metadata.namespace, watch_entry(promotion, held.with_fields(unrecorded=None)))
    return held


async def report_blocked_rollback(deps: Deps, s: PartialInput, decision: Wait | Finish) -> datetime | None:
    """Record that an automatic rollback does not start, so that people are told. Returns when to look again."""
    unhealthy, created_at = (
        cause_of_rollback(s.request.actual_promotion, s.objects.other_promotions),
        s.request.actual_promotion.metadata.creation_timestamp,
    )
    if unhealthy is None or decision.reason in (reasons.ABORTED, reasons.OVERTAKEN):
        return None
    if isinstance(decision, Wait) and created_at and deps.clock.now() < created_at + ROLLBACK_PATIENCE:
        return created_at + ROLLBACK_PATIENCE
    await deps.audit.seal(
        s.stack, blocked_rollback_entry(unhealthy, s.request.actual_promotion, decision.phase, decision.reason)
    )
    return None


# The soak


def _soak_checks(deps: Deps, stack: str, upstream: str) -> tuple[SoakCheck, ...]:
    """Return the metrics that the environments after ``upstream`` require of a release's soak time there."""
    following = (effective_environment(deps, each) for each in deps.store.list(Environment, stack))
    return tuple(check for each in following if upstream in each.promotes_from for check in soak_checks(each.spec))


async def _soak(deps: Deps, promotion: Promotion) -> Promotion:
    stack, recorded = promotion.metadata.namespace, promotion.status.soak or ()
    # Every promotion that ever succeeded would be reconciled again. The Enqueuer adds those that soak instead.
    with deps.store.without_tracking():
        analyses = await _required_analyses(deps, promotion)
        if analyses != recorded and recorded and not any(map(is_running, recorded)):
            # The store has no measurements of finished analyses.
            promotion = await fresh_promotion(deps, promotion)
            analyses = await _required_analyses(deps, promotion)
    running = [each for each in analyses if is_running(each)]
    if running:
        since = min(each.started_at for each in running)
        # What ended before, such as a deployment that was rolled back, began this run and does not end it.
        later = [
            p for p in _later_promotions(deps, promotion) if not p.status.finished_at or p.status.finished_at > since
        ]
        measured = await measure_all(deps, stack, analyses, _start_of_first(later), measured_namespace(promotion))
        for before, after in zip(analyses, measured, strict=True):
            if after.state is not before.state:
                await _report_soak(deps, promotion, after)
        analyses = tuple(_interrupted(deps, each, later) for each in measured)
    return await write_status(deps, promotion, promotion.status.with_fields(soak=analyses or None), guarded=True)


async def _required_analyses(deps: Deps, promotion: Promotion) -> tuple[Analysis, ...]:
    stack, recorded = promotion.metadata.namespace, promotion.status.soak or ()
    release = deps.store.get(Release, stack, promotion.spec.release_ref.name)
    deployment_record = _deployment_record_of(promotion, release)
    if release is None or deployment_record is None or deployment_record.running_since is None:
        # It no longer runs. What is still running ends with the promotion that came after it.
        return recorded
    checks = _soak_checks(deps, stack, deployment_record.name)
    if not checks:
        return ()
    peers, releases = deps.store.others_into_target(promotion), deps.store.siblings(stack, release.spec.application)
    environment = deps.store.get(Environment, stack, deployment_record.name)
    on_record = await recorded_in_target(deps, environment, release) if environment else ()
    history = History(environment or deployment_record.name, peers, releases, recorded=on_record)
    return soak_analyses(recorded, checks, [*subjects(promotion, release, history)], deployment_record.running_since)


def _deployment_record_of(promotion: Promotion, release: Release | None) -> DeploymentRecord | None:
    deployment_records = release.status.environments if release else ()
    return next((each for each in deployment_records if each.promotion_uid == promotion.metadata.uid), None)


def _interrupted(deps: Deps, analysis: Analysis, later: Sequence[Promotion]) -> Analysis:
    """Cancel a soak analysis that a later promotion has cut short, once all measurements up to then are taken."""
    ended_at = _start_of_first(later)
    if ended_at is None or not is_running(analysis) or expected_end(analysis) <= ended_at:
        return analysis
    if analysis.next_at <= ended_at and analysis.outage is None:
        return analysis
    message = f"promotion {later[0].metadata.name} interrupted it after {analysis.message}"
    return end_analysis(analysis, AnalysisState.CANCELED, message, deps.clock.now())


async def _report_soak(deps: Deps, promotion: Promotion, analysis: Analysis) -> None:
    await deps.audit.seal(promotion.metadata.namespace, soak_entry(promotion, analysis))
    if analysis.state is AnalysisState.FAILED:
        deps.events.emit(promotion, Severity.WARNING, reasons.UNHEALTHY, f"soak {describe_analysis(analysis)}")


def _next_soak_pass(deps: Deps, analysis: Analysis) -> datetime:
    due = next_measurement(deps, analysis)
    if analysis.outage is not None or due <= deps.clock.now():
        return due
    pause = min(MAX_SOAK_PAUSE, analysis.count * parse_duration(analysis.interval) / 60)
    return min(due + pause, expected_end(analysis))
