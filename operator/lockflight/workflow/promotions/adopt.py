"""Executes an adoption: records an application that already runs as the first release of its target.

Each component gets a Helm revision that describes what runs. Nothing is applied, so nothing is ever backed out.
"""

from datetime import datetime
from typing import Literal

from lockflight.api.common import Manifest
from lockflight.api.promotion import ComponentStatus, Phase
from lockflight.policy.common.pointers import IgnoredFields
from lockflight.policy.common.request import Request
from lockflight.policy.history.revisions import newest_revision, next_revision
from lockflight.policy.history.starting_point import refuse_adoption
from lockflight.policy.plans.model import HelmStatus, PlanProblem, Ref, helm_labels
from lockflight.policy.rules.tightening import drift_ignored_fields
from lockflight.policy.targets.drift.ownership import keeping_ignored_fields
from lockflight.ports.errors import RefusedError
from lockflight.ports.tools import NewRevision
from lockflight.workflow.gates.gatherer import Gathered
from lockflight.workflow.plans.adoption import AdoptedComponent, read_adopted
from lockflight.workflow.promotions.phases import end_run, permission_revoked
from lockflight.workflow.promotions.waves import finish_cluster
from lockflight.workflow.targets.deployers.live_metadata import edit_metadata
from lockflight.workflow.targets.deployers.run import Failure, PlannedRun, Run, seal_intent, stopped_before


async def adopt(run: Run, gathered: Gathered, *, resumed: bool) -> datetime | None:
    """Execute an adoption. Returns when to continue in the next cluster, if there is one.

    Raises PortError if the cluster does not answer; it is resumed later then.
    """
    await seal_intent(run, gathered, ())
    run.revisions, is_history_known = gathered.gate_input.observed.revisions, True
    if run.release is None or run.effective is None:
        # The input has no revisions then, but the record has to say whether an interrupted attempt has added one.
        try:
            run.revisions = await run.history()
        except RefusedError:
            is_history_known = False
    failure: Failure | None = Failure("its release, its rules, or its target changed while it was interrupted")
    try:
        if isinstance(run, PlannedRun):
            failure = await _why_it_stops(run, resumed=resumed) or await _record_components(run)
    except RefusedError as error:
        failure = Failure(f"the API server refused a request: {error}", summary="A request was refused")
    if failure is not None:
        await _fail(run, failure, is_history_known=is_history_known)
        return None
    now = run.deps.clock.now()
    run.status = run.status.with_fields(deployed_at=now)
    until = await finish_cluster(run, gathered.gate_input.environment)
    if until is None:
        # A rollback only returns to a deployment that has ``verifiedAt``.
        run.status = run.status.with_fields(verified_at=now)
        release, environment = run.promotion.spec.release_ref.name, run.promotion.spec.environment_ref.name
        await end_run(run, Phase.SUCCEEDED, f"{release} is adopted as the starting point of {environment}")
    return until


async def _why_it_stops(run: PlannedRun, *, resumed: bool) -> Failure | None:
    if run.running.aborted.is_set():
        return Failure(run.running.abort_message, aborted=True)
    # Gate Order has asked this, except in tier Local.
    if (refusal := refuse_adoption(run.target_history, run.release, Request.of(run.promotion))) is not None:
        return Failure(refusal.message)
    revoked = await permission_revoked(run.deps, run.promotion) if resumed else None
    return stopped_before("the adoption", revoked) if revoked is not None else None


async def _record_components(run: PlannedRun) -> Failure | None:
    """Give each Helm release a revision of this promotion that has exactly what runs."""
    found = await read_adopted(run.deps, run.release, run.effective, run.planned, run.revisions)
    if isinstance(found, PlanProblem):
        return Failure(found.message, summary="It is not what runs")
    for status, component in zip(run.status.components, found, strict=True):
        name, number = status.helm_release, status.made[0]
        await run.fence()
        if not _is_recorded(run, status):
            if next_revision(run.revisions, name) != number:
                return Failure(f"somebody else has deployed Helm release {name} meanwhile")
            await _add_revision(run, component, number)
        await run.deps.tools.end_revision(run.namespace, name, number, deployed=True)
        recorded = await run.deps.helm.recorded(run.namespace, name, number)
        contents = recorded.contents if recorded is not None else None
        run.note(status.name, "Deployed", revision=number, message="adopted as it runs", contents=contents)
    return None


def _is_recorded(run: Run, component: ComponentStatus) -> bool:
    """Whether an interrupted attempt has added the revision."""
    newest = newest_revision(run.revisions, component.helm_release)
    return newest is not None and newest.promotion_uid == run.promotion.metadata.uid


async def _add_revision(run: PlannedRun, component: AdoptedComponent, number: int) -> None:
    release, promotion = run.release, run.promotion.metadata
    lasting, pointers = component.lasting, drift_ignored_fields(run.effective.spec)

    def edit(ref: Ref, live: Manifest) -> Manifest | None:
        return keeping_ignored_fields(component.metadata_for(live), lasting[ref], live, IgnoredFields(pointers))

    await edit_metadata(run.deps, run.namespace, tuple(lasting), edit, whole=bool(pointers))
    revision = NewRevision(
        helm_release=component.helm_release,
        revision=number,
        # After a crash, a pending one would lock the old deployer out.
        status=HelmStatus.DEPLOYED,  # noqa: TID251  it is written, not looked for
        labels=helm_labels(
            release_digest=release.status.digest or "",
            plan_digest=run.planned.plan.digest,
            promotion_uid=promotion.uid,
            version=release.spec.version,
        ),
        description=f"Lockflight: adopted as {release.metadata.name} by promotion {promotion.name}",
        chart=component.chart,
        values=component.values,
        objects=component.objects,
    )
    await run.deps.tools.begin_revision(run.namespace, revision)


async def _fail(run: Run, failure: Failure, *, is_history_known: bool) -> None:
    has_revisions = any(each.revision or _is_recorded(run, each) for each in run.status.components)
    remediation: Literal["Hold", "None"] = "None" if is_history_known and not has_revisions else "Hold"
    if (execution := run.status.execution) is not None:
        execution = execution.with_fields(remediation=remediation, failure=failure.summary)
        run.status = run.status.with_fields(execution=execution)
    phase = Phase.ABORTED if failure.aborted else Phase.FAILED
    await end_run(run, phase, f"it is not adopted, and runs as before: {failure.message}")
