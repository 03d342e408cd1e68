"""Applies the hooks and Secrets of a chart with the Helm engine, when Argo CD or Flux deploys everything else.

The tool gets an artifact from a registry, which must contain no secrets. Telling the tool to apply that artifact is the
"pin". What is outside of the artifact is applied before and after the pin, in Helm's order.
"""

from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import replace
from functools import partial

from lockflight.api.common import Manifest
from lockflight.api.deployer import DeployerType
from lockflight.policy.plans.hooks import hook_events
from lockflight.policy.plans.model import HelmStatus, Ref
from lockflight.policy.targets.deployers.objects import Site
from lockflight.policy.targets.deployers.outside import applied_by_lockflight, comes_first, is_tracked, runs_once
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.ports.deployer import Rollback
from lockflight.ports.helm import HelmJob, HelmOutcome, HelmResult
from lockflight.ports.tools import NewRevision, RevisionStep
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.targets.deployers.pin import Action, ActionError


class HelmError(ActionError):
    """Ends an action with a message of Helm, which may quote secret values."""

    def __init__(self, failure: HelmResult, note: str = "") -> None:
        """``note`` says what has changed."""
        super().__init__(failure.message + note, failure.outcome)
        self._summary = (failure.summary or "Helm failed") + note

    def result(self, revision: int = 0) -> HelmResult:
        """Return the action's result, with a summary that quotes no values."""
        return replace(super().result(revision), summary=self._summary)


class OutsideSteps:
    """The steps before and after the pin, in Helm's order. Each raises ActionError."""

    def __init__(self, deps: Deps, steps: Action, action: HelmJob | Rollback, site: Site, new: NewRevision) -> None:
        self._deps, self._steps, self._namespace = deps, steps, site.namespace
        self._step = RevisionStep(site.namespace, new, action.timeout, action.options)
        self._runs_hooks = isinstance(action, HelmJob) or action.hooks
        objects = applied_by_lockflight(new.objects, site.tool.type)
        # A rollback does not repeat what has run and is gone.
        self._objects = [obj for obj in objects if new.status is not HelmStatus.PENDING_ROLLBACK or not runs_once(obj)]
        self._taken_from_tool: Collection[Ref] = ()
        self.repeated_hooks: tuple[str, ...] = ()

    async def run_pre_hooks(self, *, stops_earlier: bool) -> None:
        """Run the hooks before the pin. With ``stops_earlier``, first stop those of a failed revision."""
        event = self._event("pre")
        if event or self._event("post"):
            # While nobody watches a hook, it may end and be deleted. It would then have to run again.
            self._steps.sit_out_outages()
        if event or stops_earlier:
            await self._run_hooks(event, "; nothing was pinned, and only hooks were applied")

    async def run_post_hooks(self) -> None:
        """Run the hooks after the pin. Call it when all objects are ready."""
        if event := self._event("post"):
            await self._run_hooks(event, "; all other objects were applied and ready")

    async def take_over(self) -> list[Manifest]:
        """Give Helm the fields of the objects, and return those that exist.

        If a tool has applied one, Helm's apply then removes the marks by which the tool would prune it.
        """
        refs = [ref for obj in self._objects if (ref := ref_of(obj, self._namespace)).name]
        if not refs:
            return []
        live = await self._deps.target.metadata(self._namespace, refs)
        self._taken_from_tool = {ref for ref, obj in live.items() if is_tracked(obj)}
        if self._taken_from_tool:
            # The tool's self-healing would mark the objects as its own again.
            await self._steps.unpin_tools()
        return await self._steps.take_fields(refs, DeployerType.HELM)

    async def apply_before_pin(self) -> None:
        """Apply what workloads need, and what the tool must not prune."""
        objects = [obj for obj in self._objects if comes_first(obj) or self._was_tools(obj)]
        await self._apply(objects, "; nothing was pinned")

    async def apply_after_pin(self) -> None:
        """Apply the rest, and again what a tool with an old view of the cluster may have pruned."""
        await self._apply([obj for obj in self._objects if not comes_first(obj) or self._was_tools(obj)], "")

    def _was_tools(self, obj: Manifest) -> bool:
        return ref_of(obj, self._namespace) in self._taken_from_tool and not runs_once(obj)

    def _event(self, when: str) -> str:
        """Return the hook event, such as pre-upgrade; empty if no hook is to run."""
        new = self._step.revision
        event = f"{when}-{new.status.value.removeprefix('pending-')}"
        return event if self._runs_hooks and any(event in hook_events(obj) for obj in new.objects) else ""

    async def _run_hooks(self, event: str, note: str) -> None:
        subject = f"{event} hooks" if event else "hooks of a failed revision"
        await self._run(subject, partial(self._deps.tools.run_hooks, self._step, event), note)

    async def _apply(self, objects: Sequence[Manifest], note: str) -> None:
        if objects:
            work = partial(self._deps.tools.apply_own, self._step, objects)
            await self._run("objects outside of the artifact", work, note)

    async def _run(self, subject: str, work: Callable[[], Awaitable[HelmResult]], note: str) -> None:
        result = await self._steps.apart(f"{subject}: Lockflight waits for them", work)
        self.repeated_hooks += result.repeated_hooks
        if result.outcome is not HelmOutcome.SUCCEEDED:
            summary = f"{subject} failed: {result.summary}" if result.summary else f"{subject} failed"
            raise HelmError(replace(result, summary=summary), note)
