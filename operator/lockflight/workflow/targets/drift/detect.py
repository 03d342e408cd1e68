"""Checks targets for drift as often as their Environment requires, and writes the result to its status.

Each difference is also recorded as a "finding" in the target's ChangeRequest for unauthorized changes, its "record".
``revert.py`` then corrects the drift if the rules ask for that.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from datetime import timedelta
from operator import attrgetter
from typing import Any, Final

from lockflight.api import reasons
from lockflight.api.change_records import FindingStatus
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Condition, Tier, condition, find, merge
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.environment_rules import DriftMode, DriftRevert, DriftState, DriftStatus
from lockflight.policy.changes.unauthorized import WRITTEN_UNTIL, UnauthorizedWrite, continued_finding, finding_outcome
from lockflight.policy.gates.revert_decision import tries_may_reset
from lockflight.policy.history.target_status import without_disproved_revisions
from lockflight.policy.plans.model import PlanProblem, Ref, Revision
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.rules.tightening import drift_interval, drift_mode
from lockflight.policy.targets.drift.manifest_comparison import Difference, Drift, drift_status
from lockflight.ports.errors import PortError
from lockflight.ports.operator import Severity
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.history.passed_environments import current_targets
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.state import DriftCheck
from lockflight.workflow.runtime.status import write_status
from lockflight.workflow.targets.access.openings import without_work_of_activities
from lockflight.workflow.targets.access.unauthorized import record_findings, records_of
from lockflight.workflow.targets.drift import live_objects
from lockflight.workflow.targets.drift.own_work import work_stamp
from lockflight.workflow.targets.drift.revert import revert_drift

_RECHECK_INTERVAL: Final = timedelta(minutes=1)
"""How often to check a target that has drifted or could not be compared."""
_EARLY: Final = timedelta(seconds=20)
"""A target's turns are not exactly a minute apart. A check that is almost due must not wait for the next one."""
_DETAILED_ROWS: Final = 64
"""How many rows have details. The rest are brief, so that the status fits into etcd."""
_BRIEF_MESSAGE: Final = 128


async def check_and_revert_drift(  # noqa: PLR0913
    deps: Deps,
    environment: Environment,
    effective: EffectiveEnvironment,
    free: Sequence[TargetStatus],
    live: Mapping[tuple[str, str], Mapping[Ref, Mapping[str, Any]]],
    stamps: Mapping[tuple[str, str], str] | None,
    recording: Callable[[TargetStatus], AbstractContextManager[object]],
) -> Environment:
    """Check the targets that are due, write the result, and revert what the rules allow. Raises PortError.

    ``free`` are the targets in which nothing is being deployed. ``live`` has the objects that were just read, by
    namespace and application. ``stamps`` are from before that, and show whether Lockflight has changed a target since.
    Returns the environment as it was written.
    """
    if drift_mode(effective.spec) is DriftMode.OFF:
        for row in environment.status.targets:
            deps.drift.invalidate(environment.in_cluster_of(row).target_key(row.application))
        return await _write_drift(deps, environment, (), enabled=False)
    for row in free:
        selected = environment.in_cluster_of(row)
        if _is_due(deps, selected, effective, row):
            place = row.namespace, row.application
            with recording(row):
                drift, revisions = await _find_drift(deps, selected, effective, row, live.get(place, {}))
            if stamps is not None and work_stamp(deps, environment, row) != stamps[place]:
                # A promotion has started meanwhile. The target is checked after it.
                continue
            deps.drift.record_check(
                selected.target_key(row.application), DriftCheck(deps.clock.now(), row.promotion_uid, drift)
            )
            environment = await _correct_revisions(deps, environment, row, revisions)
    environment = await _write_drift(deps, environment, _drift_statuses(deps, environment, effective), enabled=True)
    for row in free:
        selected = environment.in_cluster_of(row)
        last_check = deps.drift.last_check(selected.target_key(row.application))
        if last_check is not None and isinstance(last_check.drift, Drift) and last_check.drift.digest:
            environment = await revert_drift(deps, selected, effective, row, last_check.drift)
    return environment


async def _correct_revisions(
    deps: Deps, environment: Environment, row: TargetStatus, revisions: Sequence[Revision]
) -> Environment:
    """Lower the numbers that Helm's storage disproves, unless a revert or a promotion still claims them."""
    lowered, status = without_disproved_revisions(row, revisions), environment.status
    drift = environment.in_cluster_of(row).drift_of(row.application)
    if lowered.revisions == row.revisions or (drift is not None and drift.revert is not None):
        return environment
    status = status.with_fields(targets=tuple(lowered if each == row else each for each in status.targets))
    is_lasting = lowered in current_targets(deps, environment.with_fields(status=status))
    return await write_status(deps, environment, status, guarded=True) if is_lasting else environment


def _is_due(deps: Deps, environment: Environment, effective: EffectiveEnvironment, row: TargetStatus) -> bool:
    last_check = deps.drift.last_check(environment.target_key(row.application))
    if last_check is None or last_check.promotion_uid != row.promotion_uid:
        return True
    unsettled = isinstance(last_check.drift, PlanProblem) or bool(last_check.drift.digest)
    interval = _RECHECK_INTERVAL if unsettled else drift_interval(effective.spec)
    return deps.clock.now() - last_check.at >= interval - _EARLY


def _drift_statuses(deps: Deps, environment: Environment, effective: EffectiveEnvironment) -> tuple[DriftStatus, ...]:
    rows: list[DriftStatus] = []
    for target in environment.status.targets:
        selected = environment.in_cluster_of(target)
        last_check = deps.drift.last_check(selected.target_key(target.application))
        previous_row = selected.drift_of(target.application)
        if (
            previous_row is not None
            and previous_row.revert is not None
            and _correction_is_over(deps, effective, target, previous_row, previous_row.revert)
        ):
            previous_row = previous_row.with_fields(revert=None)
        row = previous_row if last_check is None else _drift_status(deps, target, last_check.drift, previous_row)
        if row is not None:
            rows.append(row)
    return *rows[:_DETAILED_ROWS], *map(_brief, rows[_DETAILED_ROWS:])


def _brief(row: DriftStatus) -> DriftStatus:
    first = tuple(each.with_fields(fields=each.fields[:1]) for each in row.objects[:1])
    return row.with_fields(objects=first, message=row.message[:_BRIEF_MESSAGE])


def _correction_is_over(
    deps: Deps, effective: EffectiveEnvironment, target: TargetStatus, row: DriftStatus, correction: DriftRevert
) -> bool:
    """Whether the last revert can leave the status: the drift has not come back, or another promotion runs now."""
    unchanged_long_enough = row.state is DriftState.UNCHANGED and tries_may_reset(
        row, drift_interval(effective.spec), deps.clock.now()
    )
    return unchanged_long_enough or correction.promotion_uid != target.promotion_uid


def _drift_status(
    deps: Deps, target: TargetStatus, drift: Drift | PlanProblem, previous_row: DriftStatus | None
) -> DriftStatus | None:
    """The target's row in status; None if there is nothing to report."""
    last_revert = previous_row.revert if previous_row else None
    if isinstance(drift, PlanProblem):
        state = DriftState.UNKNOWN
    elif drift.digest:
        state = DriftState.DRIFTED
    elif last_revert is not None:
        state = DriftState.UNCHANGED
    else:
        return None
    row = DriftStatus(
        application=target.application,
        namespace=target.namespace,
        state=state,
        since=previous_row.since if previous_row is not None and previous_row.state is state else deps.clock.now(),
        revert=last_revert,
    )
    if isinstance(drift, PlanProblem):
        return row.with_fields(
            message=drift.message[:1024], revisions=previous_row.revisions if previous_row is not None else ""
        )
    return row.with_fields(
        digest=drift.digest or None,
        revisions=drift.revisions,
        objects=drift_status(drift.differences),
        count=drift.count,
    )


async def _find_drift(
    deps: Deps,
    environment: Environment,
    effective: EffectiveEnvironment,
    row: TargetStatus,
    live: Mapping[Ref, Mapping[str, Any]],
) -> tuple[Drift | PlanProblem, Sequence[Revision]]:
    try:
        revisions = await live_objects.read_application_revisions(deps, environment, row.application, row.release)
    except PortError as error:
        message = f"could not read Helm's storage in {row.namespace}: {error}"
        return PlanProblem(reasons.HELM_STORAGE_UNREADABLE, message), ()
    return await live_objects.compare_target(deps, environment, effective, row.application, revisions, live), revisions


async def _write_drift(
    deps: Deps, environment: Environment, rows: tuple[DriftStatus, ...], *, enabled: bool
) -> Environment:
    before = find(environment.status.conditions, reasons.DRIFTED)
    if not enabled and before is None and not environment.status.drift:
        return environment
    drift_condition = _condition(deps, environment, rows, enabled=enabled)
    said = attrgetter("status", "reason", "message")
    is_unchanged = before is not None and said(before) == said(drift_condition)
    if is_unchanged and rows == environment.status.drift:
        return environment
    conditions = (
        environment.status.conditions if is_unchanged else merge(environment.status.conditions, [drift_condition])
    )
    status = environment.status.with_fields(drift=rows, conditions=conditions)
    digests = {(row.application, row.namespace): row.digest for row in environment.status.drift}
    environment = await write_status(deps, environment, status, guarded=True)
    # From UAT on, the warning is the event about the finding, which is emitted only once.
    severity = Severity.NORMAL if environment.spec.tier.rank >= Tier.UAT.rank else Severity.WARNING
    for row in rows:
        if row.digest is not None and row.digest != digests.get((row.application, row.namespace)):
            deps.events.emit(environment, severity, reasons.DRIFTED, _describe_drift(environment, row))
    return environment


def _condition(deps: Deps, environment: Environment, rows: Sequence[DriftStatus], *, enabled: bool) -> Condition:
    meta, drifted = environment.metadata, [row for row in rows if row.state is DriftState.DRIFTED]
    unknown = [row for row in rows if row.state is DriftState.UNKNOWN]
    if not enabled:
        reason, message = reasons.NOT_APPLICABLE, "spec.drift.mode is Off"
    elif drifted:
        reason = reasons.DRIFT_DETECTED
        message = "; ".join(_describe_drift(environment, row) for row in drifted)
        message += f"; see lockflight -n {meta.namespace} drift show --env {meta.name}"
    elif unknown:
        reason = reasons.CANNOT_EVALUATE
        message = "; ".join(f"{environment.describe_target(row)}: {row.message}" for row in unknown)
    else:
        reason, message = reasons.UNCHANGED, ""
    status = True if drifted else None if unknown else False
    return condition(reasons.DRIFTED, status, reason, message, generation=meta.generation, now=deps.clock.now())


def _describe_drift(environment: Environment, row: DriftStatus) -> str:
    correction = f" (reverted {row.revert.tries} times; {row.revert.message})" if row.revert else ""
    fields = [f"{o.kind} {o.name}{f' {f.path}' if f.path else ''} {f.what}" for o in row.objects for f in o.fields]
    more = f"; and {unlisted} more" if (unlisted := row.count - len(fields[:3])) > 0 else ""
    return f"{environment.describe_target(row)}: {'; '.join(fields[:3])}{more}{correction}"


async def record_differences(
    deps: Deps, environment: Environment, application: str, differences: Sequence[Difference], *, complete: bool
) -> None:
    """Record the current differences of a target as unauthorized changes.

    A change that was undone and made again is a new finding. One that is not seen because the comparison was not
    ``complete`` stays the same finding. Raises PortError; call it again then.
    """
    target = environment.target_key(application)
    recorded = deps.drift.findings(target)
    if recorded is None:
        # After a restart, continue with the open findings in the records.
        recorded = _open_findings(records_of(deps, environment, application))
    differences = await without_work_of_activities(deps, environment, application, differences, recorded)
    since = f"since {deps.clock.now():%Y-%m-%dT%H:%M:%SZ}"
    findings = [continued_finding(difference, recorded) for difference in differences]
    present = {finding: recorded.get(finding, since) for finding in findings}
    last_check = deps.drift.last_check(target)
    complete = complete and not (last_check is not None and isinstance(last_check.drift, PlanProblem))
    deps.drift.record_findings(target, present if complete else {**recorded, **present})
    rows = [UnauthorizedWrite(f.object, f.what, f.by, revision) for f, revision in present.items()]
    await record_findings(deps, environment, application, rows)
    row = environment.target_of(application)
    if row is None or not complete or deps.store.promotion(row.promotion_uid) is None:
        return
    records = [each for each in records_of(deps, environment, application) if not each.status.has_ended]
    unseen = {each: revision for each, revision in _open_findings(records).items() if each not in present}
    if unseen and not was_compared(deps, environment, row):
        if drift_mode(effective_environment(deps, environment).spec) is not DriftMode.OFF:
            return
        standing = await _find_again(deps, environment, row, unseen)
        # While they are open, the target is not idle.
        deps.drift.record_findings(target, present | {each: unseen[each] for each in standing})
        unseen = {each: revision for each, revision in unseen.items() if each not in standing}
    for record in records if unseen else ():
        await _settle_findings(deps, environment, row, record, unseen)


async def _find_again(
    deps: Deps, environment: Environment, row: TargetStatus, findings: Collection[UnauthorizedWrite]
) -> Collection[UnauthorizedWrite]:
    """Return the findings that may still be there. With mode Off, no other drift check comes that could tell."""
    stamp = work_stamp(deps, environment, row)
    drift, _ = await _find_drift(deps, environment, effective_environment(deps, environment), row, {})
    if isinstance(drift, PlanProblem) or stamp is None or work_stamp(deps, environment, row) != stamp:
        return findings
    return {continued_finding(each, findings) for each in drift.differences} & set(findings)


def _open_findings(records: Iterable[ChangeRequest]) -> dict[UnauthorizedWrite, str]:
    """Return the open findings that comparisons have put into the records, each with its ``revision``."""
    rows = (row for record in records for row in record.status.findings)
    return {finding: row.revision for row in rows if (finding := _open_finding(row))}


def _open_finding(row: FindingStatus) -> UnauthorizedWrite | None:
    """Return the finding of a row, unless it has ended or no comparison can see it."""
    if row.settled is not None or row.object.startswith("Namespace/") or row.revision.startswith(WRITTEN_UNTIL):
        return None
    return UnauthorizedWrite(row.object, row.what, row.changed_by or "")


async def _settle_findings(
    deps: Deps,
    environment: Environment,
    target: TargetStatus,
    record: ChangeRequest,
    gone: Collection[UnauthorizedWrite],
) -> None:
    """Note in the record how each finding that is gone has ended. Raises PortError; call it again then."""
    now = deps.clock.now()
    row = environment.drift_of(target.application)
    promotion = deps.store.promotion(target.promotion_uid)
    change = promotion.status.change if promotion is not None else None
    covering_change = deps.store.get(ChangeRequest, environment.metadata.namespace, change) if change else None

    def with_ending(finding: FindingStatus) -> FindingStatus:
        if _open_finding(finding) not in gone:
            return finding
        outcome = finding_outcome(finding, environment.metadata.name, target, row, covering_change)
        return finding.with_fields(settled=outcome, settled_at=now)

    rows = tuple(map(with_ending, record.status.findings))
    if rows != record.status.findings:
        await write_status(deps, record, record.status.with_fields(findings=rows), guarded=True)


def unreported_drift(
    deps: Deps, environment: Environment, application: str, reported: Iterable[Difference]
) -> Sequence[Difference]:
    """The drift that was last found in a target, without the fields that are in ``reported``."""
    last_check = deps.drift.last_check(environment.target_key(application))
    if last_check is None or isinstance(last_check.drift, PlanProblem):
        return ()
    fields = {(each.ref, each.path) for each in reported if not each.pod}
    return tuple(each for each in last_check.drift.differences if (each.ref, each.path) not in fields)


def was_compared(deps: Deps, environment: Environment, target: TargetStatus) -> bool:
    """Whether this process has completely compared what runs there now."""
    last_check = deps.drift.last_check(environment.target_key(target.application))
    return (
        last_check is not None
        and isinstance(last_check.drift, Drift)
        and last_check.promotion_uid == target.promotion_uid
        and deps.store.promotion(target.promotion_uid) is not None
    )
