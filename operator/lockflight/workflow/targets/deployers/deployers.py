"""Chooses the deployer of a component (Helm, Argo CD, or Flux), and implements the one for Helm.

Argo CD and Flux are called tools. Lockflight "pins" a tool to the digest of an artifact with the rendered objects, and
"unpins" it to make it stop. A rollback across a switch of deployers is always done by Helm: the new tool may be what
failed, and the previous one has lost its rights.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta
from typing import Final

from lockflight.api.address import cluster_of
from lockflight.api.deployer import DeployerType, Tool, ToolStatus, tool_in
from lockflight.policy.history.revisions import newest_revision
from lockflight.policy.plans.hooks import is_hook
from lockflight.policy.plans.model import PlanProblem, Ref, Revision, short_digest
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.targets.deployers.artifact import TOOL_LABELS
from lockflight.policy.targets.deployers.objects import ToolObjects
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.ports.deployer import Deployer, RecordIntent, Rollback
from lockflight.ports.errors import RefusedError
from lockflight.ports.helm import ApplyOptions, HelmJob, HelmOutcome, HelmResult
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.targets.clusters.readiness import observe_tool
from lockflight.workflow.targets.deployers.pin import ActionError, Component, action_on, request_for
from lockflight.workflow.targets.deployers.tool_deployer import ToolDeployer

_HALT_TIMEOUT: Final = timedelta(seconds=30)


async def deployer_for(
    deps: Deps, component: Component, effective: EffectiveEnvironment | None, action: HelmJob | Rollback
) -> Deployer:
    """Return the environment's deployer, or Helm for a rollback to a revision that another deployer applied."""
    tool = tool_in(effective.spec.deployer if effective is not None else None, cluster_of(component.namespace))
    if isinstance(action, Rollback) and tool is not None:
        repository = _repository_of(deps, component, action.revision) or tool.repository
        tool = replace(tool, repository=repository) if action.revision.tool == tool.without_repository else None
    return HelmDeployer(deps, component) if tool is None else ToolDeployer(deps, component, tool)


async def deploy(
    deps: Deps,
    component: Component,
    effective: EffectiveEnvironment | None,
    action: HelmJob | Rollback,
    record: RecordIntent | None = None,
) -> HelmResult:
    """Apply a job or an earlier revision with its deployer. Raises PortError if that has to be resumed."""
    return await (await deployer_for(deps, component, effective, action)).apply(action, record)


async def uninstall(deps: Deps, component: Component, timeout: timedelta, options: ApplyOptions) -> HelmResult:
    """Delete the objects and the history of a component, whoever applied it. Raises PortError.

    Of the objects that hold data, the Helm engine only deletes those in ``options.may_delete``.
    """
    return await stop_tools(deps, component, timeout) or await deps.helm.uninstall(
        component.namespace, component.helm_release, timeout, options=options
    )


async def stop_tools(deps: Deps, component: Component, timeout: timedelta) -> HelmResult | None:
    """Unpin the component, so that no tool brings back what is deleted next. Returns the failure, if any."""
    try:
        with action_on(deps, component, timeout) as steps:
            await steps.unpin_tools()
    except (ActionError, RefusedError) as error:
        return ActionError.of(error).result()
    return None


async def pinned_tools(deps: Deps, component: Component) -> list[tuple[Tool, ToolObjects]]:
    """The tools that apply the deployed revision. Raises PortError."""
    observed = [(tool, await observe_tool(deps, component.site(tool))) for tool in component.tools]
    artifact = running.artifact if (running := component.running) else None
    return [
        (tool, found)
        for tool, found in observed
        if not isinstance(found, PlanProblem) and found.pinned and short_digest(found.pinned) == artifact
    ]


async def pin_again(
    deps: Deps, component: Component, timeout: timedelta, pinned: Sequence[tuple[Tool, ToolObjects]]
) -> None:
    """Restore the result of ``pinned_tools`` after an action that has changed nothing. Raises PortError."""
    for tool, objects in pinned:
        # The failure of the action itself is what people need to see.
        with suppress(ActionError, RefusedError), action_on(deps, component, timeout) as steps:
            await steps.pin(tool, objects.name, request_for(deps, objects.repository, objects.pinned))


async def halt_tools(deps: Deps, component: Component, returns_to: int) -> str:
    """After a failure, unpin the tools if one could still apply the failed revision. Raises PortError.

    Otherwise the tool would apply it whenever it works again, even during a freeze. A tool may stay pinned to the
    revision that runs, or to ``returns_to``, the target of a recorded rollback. Returns a message for people, if any.
    """
    if not component.has_unfinished_revision:
        return ""
    name = component.helm_release
    allowed = {each.artifact for each in (component.running, component.revision(returns_to)) if each is not None}
    for tool in component.tools:
        product = tool.type.product
        try:
            found = await observe_tool(deps, component.site(tool))
            if not isinstance(found, PlanProblem) and set(map(short_digest, found.may_apply)) <= allowed:
                continue
            with action_on(deps, component, _HALT_TIMEOUT) as steps:
                await steps.unpin_tools(wait=False)
        except (ActionError, RefusedError) as error:
            return f"{product} may still apply the failed revision of {name}: {error}"
        return f"{product} no longer applies {name}, until the next promotion"
    return ""


def _repository_of(deps: Deps, component: Component, revision: Revision) -> str:
    """Where the artifact of a revision was pushed; empty if its promotion was deleted."""
    promotion = deps.store.promotion(revision.promotion_uid)
    if promotion is None:
        return ""
    waves = (wave for wave in promotion.status.waves if wave.cluster == cluster_of(component.namespace))
    components = next((wave.components for wave in waves if wave.components), promotion.status.components)
    return next((c.tool.repository for c in components if c.helm_release == revision.helm_release and c.tool), "")


class HelmDeployer:
    """Implements the Deployer port. Unless objects change hands, it only calls Helm."""

    def __init__(self, deps: Deps, component: Component) -> None:
        self._deps = deps
        self._component = component

    async def intent(self, action: HelmJob | Rollback) -> ToolStatus | None:
        """Return None, because Helm has no artifact to record before it starts."""
        del action
        return None

    async def apply(self, action: HelmJob | Rollback, record: RecordIntent | None = None) -> HelmResult:
        """Upgrade, or roll back."""
        if record is not None:
            await record(None)
        if not self._component.tools and not self._component.transfer:
            return await self._run_helm(action)
        with action_on(self._deps, self._component, action.timeout) as steps:
            pinned = await pinned_tools(self._deps, self._component)
            try:
                await steps.unpin_tools()
                await steps.transfer_objects(DeployerType.HELM, checks_owner=isinstance(action, HelmJob))
                applied_by_tools = await self._applied_before() if self._component.tools else ()
                await steps.take_fields([*applied_by_tools, *self._component.transfer.taken], DeployerType.HELM)
                steps.check_canceled()
                result = await self._run_helm(action)
            except (ActionError, RefusedError) as error:
                result = ActionError.of(error).result()
        if pinned and result.outcome is not HelmOutcome.SUCCEEDED and not await self._has_new_revision():
            # There is nothing to roll back, so nothing else would let the tool continue.
            await pin_again(self._deps, self._component, action.timeout, pinned)
        return result

    async def _run_helm(self, action: HelmJob | Rollback) -> HelmResult:
        deps, namespace, name = self._deps, self._component.namespace, self._component.helm_release
        if isinstance(action, HelmJob):
            # An upgrade keeps the labels of the revision before, except those with the value null.
            has_labels = action.revision > 1 and self._component.tools
            labels = {**action.labels, **dict.fromkeys(TOOL_LABELS, "null")} if has_labels else action.labels
            return await deps.helm.upgrade(replace(action, labels=labels))
        result = await deps.helm.rollback(
            namespace,
            name,
            action.revision.revision,
            action.timeout,
            hooks=action.hooks,
            contents=action.contents,
            options=action.options,
        )
        if result.revision and action.revision.tool is not None:
            await deps.tools.mark_applied_by_helm(namespace, name, result.revision)
        return result

    async def _applied_before(self) -> list[Ref]:
        namespace, refs = self._component.namespace, []
        for revision in self._component.in_effect:
            recorded = await self._deps.helm.recorded(namespace, revision.helm_release, revision.revision)
            refs += [ref_of(obj, namespace) for obj in (recorded.objects if recorded else ()) if not is_hook(obj)]
        return [ref for ref in dict.fromkeys(refs) if ref.name]

    async def _has_new_revision(self) -> bool:
        component = self._component
        now = await self._deps.helm.revisions(component.namespace, None)
        before, after = (newest_revision(each, component.helm_release) for each in (component.revisions, now))
        return before is None or after is None or after.revision > before.revision
