"""Deploys a component with Argo CD or Flux (the "tool").

It pushes the rendered objects to a registry as an artifact, records a Helm revision, writes the artifact's digest into
the tool's object (the "pin"), and waits. Hooks and Secrets are in the revision, but not in the artifact: ``outside.py``
applies them before and after the pin.
"""

import asyncio
import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace

import structlog

from lockflight.api import reasons
from lockflight.api.address import namespace_in
from lockflight.api.common import Manifest
from lockflight.api.deployer import Tool, ToolStatus
from lockflight.policy.history.revisions import (
    changed_revision_message,
    helm_lock_message,
    newest_revision,
    next_revision,
)
from lockflight.policy.plans.approved_objects import ApprovedObjects
from lockflight.policy.plans.data_objects import holds_data
from lockflight.policy.plans.gone_kinds import without_kinds
from lockflight.policy.plans.model import HelmStatus, PlanProblem, Ref, Revision, helm_labels, short_digest
from lockflight.policy.plans.one_way import with_kept
from lockflight.policy.targets.deployers.artifact import (
    Artifact,
    build_artifact,
    is_kept,
    tool_labels,
    unsupported_objects,
)
from lockflight.policy.targets.deployers.central import DeliveredObjects
from lockflight.policy.targets.deployers.handover import leftovers
from lockflight.policy.targets.deployers.leaks import find_copied_secret, with_keyed_checksums
from lockflight.policy.targets.deployers.objects import Failed, Pending, one_line
from lockflight.policy.targets.deployers.outside import (
    READS_CLUSTER,
    applied_by_lockflight,
    applied_by_tool,
    deployment_hooks,
    needed_by_dry_run,
    outside_of_artifact,
)
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.manifest_comparison import as_helm_applies
from lockflight.policy.targets.drift.ownership import owner_of
from lockflight.policy.targets.health.readiness import is_awaited, not_ready, stuck_pods
from lockflight.ports.charts import CacheError, ChartError
from lockflight.ports.deployer import RecordIntent, Rollback
from lockflight.ports.errors import ConflictError, PortError, RefusedError, UnreachableError
from lockflight.ports.helm import HelmJob, HelmOutcome, HelmResult
from lockflight.ports.tools import ChartFacts, NewRevision, Preview
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.targets.deployers.outside import HelmError, OutsideSteps
from lockflight.workflow.targets.deployers.pin import Action, ActionError, Component, action_on, request_for

log = structlog.get_logger()

_Records = Sequence[tuple[Revision, Sequence[Manifest]]]


@dataclass(frozen=True, slots=True)
class _Prepared:
    """Everything about a revision that is known before anything is changed."""

    revision: NewRevision
    artifact: Artifact
    status: ToolStatus

    @property
    def objects(self) -> list[Manifest]:
        """What the tool applies."""
        return applied_by_tool(self.revision.objects, self.status.type)


class ToolDeployer:
    """Implements the Deployer port. The tools' differences are in ``argocd.py`` and ``flux.py`` of ``policy``."""

    def __init__(self, deps: Deps, component: Component, tool: Tool) -> None:
        """Without a repository in ``tool``, it uses the one in the tool's object."""
        self._deps = deps
        self._component = component
        self._tool = tool
        self._lasting_changes = ""
        """For the message of a failure: what no rollback undoes."""

    async def intent(self, action: HelmJob | Rollback) -> ToolStatus | None:
        """Return what will be pinned; None if ``apply`` would fail first, or has to render the objects itself."""
        try:
            if isinstance(action, HelmJob) and self._needs_preview(action, await self._read_chart(action)):
                return None
            return (await self._prepare(action)).status
        except ActionError:
            return None

    async def apply(self, action: HelmJob | Rollback, record: RecordIntent | None = None) -> HelmResult:
        """Deploy the action. The revision is recorded first, so the tool applies nothing without a record."""
        tools, namespace, name = self._deps.tools, self._component.namespace, self._component.helm_release
        with action_on(self._deps, self._component, action.timeout) as steps:
            try:
                prepared = await self._prepare(action)
                before = await self._read_records()
                if isinstance(action, HelmJob):
                    await self._check_owners(prepared, before)
                if record is not None:
                    await record(prepared.status)
                await self._begin(steps, action, prepared)
            except ActionError as error:
                return self._failure(error)
            number = prepared.revision.revision
            outside = OutsideSteps(self._deps, steps, action, self._component.site(self._tool), prepared.revision)
            try:
                await self._deploy(steps, outside, action, prepared, before)
                result = HelmResult(HelmOutcome.SUCCEEDED, revision=number)
            except (ActionError, RefusedError) as error:
                result = self._failure(ActionError.of(error), number)
            await tools.end_revision(namespace, name, number, deployed=result.outcome is HelmOutcome.SUCCEEDED)
            return replace(result, repeated_hooks=outside.repeated_hooks)

    def _failure(self, error: ActionError, revision: int = 0) -> HelmResult:
        result, note = error.result(revision), self._lasting_changes
        return replace(result, message=result.message + note, summary=result.summary + note)

    async def _prepare(self, action: HelmJob | Rollback) -> _Prepared:
        component, tool = self._component, self._tool
        site = component.site(tool)
        found = await self._deps.tools.observe(site)
        if isinstance(found, PlanProblem):
            raise ActionError(found.message)
        problem = found.problem()
        moves_back = isinstance(action, Rollback) and short_digest(found.pinned) != action.revision.artifact
        if problem is not None and not (problem.reason == reasons.TOOL_SUSPENDED and moves_back):
            raise ActionError(problem.message)
        new = await (self._upgrade(action) if isinstance(action, HelmJob) else self._rollback(action))
        new = replace(new, objects=[with_kept(obj, action.options.kept) for obj in new.objects])
        if resumed := action.options.resumes:
            new = replace(new, revision=resumed, is_resumed=True)
        if cause := unsupported_objects(new.objects, tool.type, has_engine=self._deps.has_helm_steps):
            msg = f"{tool.type.product} cannot deploy {cause}"
            raise ActionError(msg)
        kinds = await self._deps.helm.cluster_kinds(component.namespace)
        artifact = await asyncio.to_thread(build_artifact, site, new.objects, kinds)
        if resumed and short_digest(artifact.digest) != component.revision(resumed).artifact:
            raise ActionError(changed_revision_message(component.namespace, component.helm_release, resumed))
        status = ToolStatus.of(tool, found.name, tool.repository or found.repository, artifact.digest)
        return _Prepared(replace(new, labels={**new.labels, **tool_labels(tool, artifact.digest)}), artifact, status)

    async def _read_chart(self, job: HelmJob) -> ChartFacts:
        with _ending_if_refused():
            return await self._deps.tools.read_chart(job.chart, job.approved.planned)

    def _needs_preview(self, job: HelmJob, chart: ChartFacts) -> bool:
        """Whether the chart is rendered again, with the cluster. Otherwise, the planned objects are applied."""
        reads_cluster = chart.reads_cluster or READS_CLUSTER.search(json.dumps(job.values).encode()) is not None
        return not self._plan_suffices(job) or (reads_cluster and self._deps.has_helm_steps)

    def _plan_suffices(self, job: HelmJob) -> bool:
        """Whether the planned objects can be applied as they are: they have no stand-ins, hooks, or Secrets."""
        return job.approved.all_fields and not outside_of_artifact(job.approved.planned, self._tool.type)

    async def _objects(self, job: HelmJob, chart: ChartFacts) -> Sequence[Manifest]:
        """What Helm would apply now, within what was approved."""
        planned = [obj for obj in job.approved.planned if obj not in chart.definitions]
        if not self._needs_preview(job, chart):
            return planned
        # The templates may ask for these APIs.
        await self._apply_definitions(job, chart)
        with _ending_if_refused():
            found = await self._deps.tools.preview(replace(job, by_tool=True))
        if isinstance(found, Preview):
            renderings, site = (planned, job.approved.planned_again), self._component.site(self._tool)
            key = self._deps.digest_key
            objects = await asyncio.to_thread(with_keyed_checksums, site, found.objects, renderings, key)
            leak = await asyncio.to_thread(self._find_leak, job, objects, found.looked_up)
            if not leak:
                return objects
            found = ActionError(f"{self._tool.type.product} cannot deploy {leak}").result()
        if found.outcome is HelmOutcome.FAILED and self._plan_suffices(job):
            log.info("applying the planned objects without lookup", namespace=job.namespace, release=job.helm_release)
            return planned
        raise HelmError(found)

    def _find_leak(self, job: HelmJob, objects: Sequence[Manifest], looked_up: Sequence[str]) -> str:
        """Return which secret from the cluster or the real values would get into the artifact; empty if none."""
        renderings = objects, job.approved.planned, job.approved.planned_again
        artifact, planned, again = (applied_by_tool(each, self._tool.type) for each in renderings)
        if not job.approved.all_fields:
            # The plan has stand-ins, but none in the artifact.
            approved = ApprovedObjects(planned, again)
            if difference := approved.find_difference(artifact, namespace_in(job.namespace), job.revision):
                place = approved.locate(difference) or "an object"
                return f"{place}: it differs from the plan, and may reveal a secret, so promote the release again"
        return find_copied_secret(artifact, planned, looked_up)

    async def _upgrade(self, job: HelmJob) -> NewRevision:
        chart = await self._read_chart(job)
        return NewRevision(
            helm_release=job.helm_release,
            revision=next_revision(self._component.revisions, job.helm_release),
            status=_pending_status(job),
            labels=job.labels,
            description=job.description,
            chart=chart,
            values=job.values,
            objects=await (self._objects_so_far(job) if job.options.resumes else self._objects(job, chart)),
        )

    async def _objects_so_far(self, job: HelmJob) -> Sequence[Manifest]:
        """What the interrupted attempt has rendered. Its hooks have these names, and may have used these passwords."""
        recorded = await self._deps.helm.recorded(job.namespace, job.helm_release, job.options.resumes)
        place = namespace_in(job.namespace)
        if recorded is None or job.approved.find_difference(recorded.objects, place, job.revision) is not None:
            raise ActionError(changed_revision_message(job.namespace, job.helm_release, job.options.resumes))
        return recorded.objects

    async def _rollback(self, rollback: Rollback) -> NewRevision:
        earlier, namespace = rollback.revision, self._component.namespace
        recorded = await self._deps.helm.recorded(namespace, earlier.helm_release, earlier.revision)
        if recorded is None or (rollback.contents and not recorded.has_contents(rollback.contents)):
            raise ActionError(changed_revision_message(namespace, earlier.helm_release, earlier.revision))
        return NewRevision(
            helm_release=earlier.helm_release,
            revision=next_revision(self._component.revisions, earlier.helm_release),
            status=HelmStatus.PENDING_ROLLBACK,
            labels=helm_labels(
                release_digest=earlier.release_digest,
                plan_digest=earlier.plan,
                promotion_uid=earlier.promotion_uid,
                version=earlier.version,
            ),
            description=f"Rollback to {earlier.revision}",
            chart=ChartFacts(recorded.chart, recorded.chart_version),
            values=recorded.values,
            objects=without_kinds(recorded.objects, rollback.options.left_out),
        )

    async def _begin(self, steps: Action, action: HelmJob | Rollback, prepared: _Prepared) -> None:
        """Push the artifact, and add the pending revision."""
        deps, namespace, new = self._deps, self._component.namespace, prepared.revision
        if isinstance(action, HelmJob):
            await steps.until("the registry", lambda: self._push(prepared))
        elif (failure := await self._push(prepared)) is not None:
            # The registry or the tool very likely still has it.
            log.warning("could not push an earlier artifact again", namespace=namespace, problem=failure.message)
        latest = newest_revision(await deps.helm.revisions(namespace, None), new.helm_release)
        if latest is not None and latest.status.pending:
            raise ActionError(helm_lock_message(latest, namespace))
        steps.check_canceled()
        if isinstance(action, HelmJob) and not self._needs_preview(action, new.chart):
            await self._apply_definitions(action, new.chart)
        with _ending_if_refused():
            await deps.tools.begin_revision(namespace, new)

    async def _apply_definitions(self, job: HelmJob, chart: ChartFacts) -> None:
        if chart.definitions:
            with _ending_if_refused():
                await self._deps.tools.apply_definitions(
                    job.namespace, chart.definitions, only_missing=job.keep_definitions
                )
            self._lasting_changes = " (the CRDs of the folder crds were applied before, and stay)"

    async def _read_records(self) -> _Records:
        """The objects of the revisions that may have left something."""
        helm, namespace = self._deps.helm, self._component.namespace
        return [
            (revision, recorded.objects)
            for revision in self._component.in_effect
            if (recorded := await helm.recorded(namespace, revision.helm_release, revision.revision))
        ]

    async def _check_owners(self, prepared: _Prepared, before: _Records) -> None:
        """Like Helm, overwrite no Secret or other object that belongs to somebody else."""
        namespace = self._component.namespace
        deployed = (obj for revision, objects in before if revision == self._component.running for obj in objects)
        known = {*(ref_of(obj, namespace) for obj in deployed), *self._component.transfer.taken}
        refs = (ref_of(obj, namespace) for obj in applied_by_lockflight(prepared.revision.objects, self._tool.type))
        with _ending_if_refused():
            live = await self._live([ref for ref in refs if ref.name and ref not in known])
        if foreign := next((ref for ref, obj in live.items() if not self._owns(obj)), None):
            msg = (
                f"{foreign} exists, and does not belong to Helm release {self._component.helm_release}: let the chart "
                "refer to it as an existing one, or choose another name"
            )
            raise ActionError(msg)

    async def _push(self, prepared: _Prepared) -> Pending | Failed | None:
        try:
            await self._deps.tools.push(prepared.status.repository, prepared.artifact)
        except UnreachableError as error:
            return Pending(str(error))
        except PortError as error:
            return Failed(str(error))
        return None

    async def _deploy(
        self, steps: Action, outside: OutsideSteps, action: HelmJob | Rollback, prepared: _Prepared, before: _Records
    ) -> None:
        status, namespace = prepared.status, self._component.namespace
        refs = [ref_of(obj, namespace) for obj in prepared.objects]
        failed = (objects for revision, objects in before if revision != self._component.running)
        await outside.run_pre_hooks(stops_earlier=self._deps.has_helm_steps and any(map(deployment_hooks, failed)))
        await steps.unpin_tools(keep=self._tool)
        await steps.transfer_objects(self._tool.type)
        await self._create_for_dry_run(steps, prepared.objects)
        live = [*await outside.take_over(), *await steps.take_fields(refs, self._tool.type)]
        await self._clear_failures(steps, live, action.options.no_wait_for)
        await outside.apply_before_pin()
        request = request_for(self._deps, status.repository, status.artifact)
        await steps.deliver(self._tool, status.name, request, DeliveredObjects(refs, prepared.artifact.stamp))
        await self._delete_leftovers(before, prepared.revision.objects)
        await outside.apply_after_pin()
        awaited = [ref for ref in refs if is_awaited(ref, action.options.no_wait_for)]
        await steps.until(f"{self._tool.type.product} has applied it", lambda: self._readiness(awaited))
        await outside.run_post_hooks()

    async def _create_for_dry_run(self, steps: Action, artifact: Sequence[Manifest]) -> None:
        """Create the objects that the tool's dry run needs. The tool then takes them over."""
        namespace, name = self._component.namespace, self._component.helm_release
        if needed := [as_helm_applies(obj, name, namespace) for obj in needed_by_dry_run(artifact, self._tool.type)]:
            steps.check_canceled()
            await self._deps.tools.apply_definitions(namespace, needed, only_missing=True)

    async def _clear_failures(self, steps: Action, live: Sequence[Manifest], no_wait_for: Sequence[str]) -> None:
        """Delete failed pods, and the Jobs at which an earlier attempt failed, so that they run again."""

        def runs_again(obj: Manifest) -> bool:
            if obj.get("kind") == "Pod":
                return is_awaited(ref_of(obj, self._component.namespace), no_wait_for)
            return obj.get("kind") == "Job" and self._component.has_unfinished_revision

        failed = [obj for obj in live if runs_again(obj) and self._owns(obj) and (n := not_ready(obj)) and n.final]
        if not failed:
            return

        async def delete() -> Pending | None:
            gone = [await self._delete(obj) for obj in failed]
            return None if all(gone) else Pending("it is still being deleted")

        await steps.until(f"a {failed[0]['kind']} that failed before", delete)

    async def _delete_leftovers(self, before: _Records, objects: Sequence[Manifest]) -> None:
        namespace, stateless = self._component.namespace, self._deps.options.stateless_kinds
        recorded = {ref_of(obj, namespace): obj for _, earlier in before for obj in earlier}
        for ref in leftovers(before, objects, namespace):
            # The earlier revision may have failed because the deployer must not touch that kind.
            with suppress(RefusedError):
                live = (await self._live([ref])).get(ref)
                if live is None or not self._owns(live) or is_kept(live):
                    continue
                if not holds_data(recorded[ref], live, stateless):
                    await self._delete(live)

    async def _readiness(self, refs: Sequence[Ref]) -> Pending | Failed | None:
        target, namespace = self._deps.target, self._component.namespace
        live = await self._live(refs)
        waiting = {ref: found for ref in refs if (found := not_ready(live.get(ref))) is not None}
        if not waiting:
            return None
        stateful_sets = [live[ref] for ref in waiting if ref.kind == "StatefulSet" and ref in live]
        pods = (await target.live(namespace, (), pods=True)).pods if stateful_sets else ()
        for pod in (pod for each in stateful_sets for pod in stuck_pods(each, pods)):
            with suppress(RefusedError):
                await self._delete({**pod, "apiVersion": "v1", "kind": "Pod"})
        message = one_line(*(f"{ref} is not ready: {found.message}" for ref, found in waiting.items()))
        return Failed(message) if all(found.final for found in waiting.values()) else Pending(message)

    async def _live(self, refs: Sequence[Ref]) -> Mapping[Ref, Manifest]:
        return (await self._deps.target.live(self._component.namespace, refs, pods=False)).objects if refs else {}

    def _owns(self, live: Manifest) -> bool:
        return owner_of(live, namespace_in(self._component.namespace)) == self._component.helm_release

    async def _delete(self, live: Manifest) -> bool:
        await self._deps.fence()
        return await self._deps.target.delete_object(self._component.namespace, live, orphan=False)


def _pending_status(job: HelmJob) -> HelmStatus:
    """Return the status of the new revision, which decides which hooks run."""
    if job.revision == 1:
        return HelmStatus.PENDING_INSTALL
    # Only a rollback has ``keep_definitions``. It is a HelmJob if Helm's history no longer has its revision.
    return HelmStatus.PENDING_ROLLBACK if job.keep_definitions else HelmStatus.PENDING_UPGRADE


@contextmanager
def _ending_if_refused() -> Iterator[None]:
    try:
        yield
    except CacheError:
        raise
    except ChartError as error:
        raise ActionError(str(error)) from error
    except (RefusedError, ConflictError) as error:
        raise ActionError.of(error) from error
