"""Resumes a Helm action that a crash or an outage has interrupted, and deals with the hooks that it had started.

The unfinished revision is continued, because a new one would restart a running migration, and generate other names and
passwords. A hook whose result is unknown runs again, because failing would back out a healthy release.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from lockflight.api import reasons
from lockflight.api.address import namespace_in
from lockflight.api.promotion import Action
from lockflight.policy.history.revisions import newest_revision, next_revision
from lockflight.policy.plans.gone_kinds import without_kinds
from lockflight.policy.plans.hooks import name_of
from lockflight.policy.plans.model import HelmStatus, Revision
from lockflight.policy.plans.one_way import with_kept
from lockflight.policy.targets.deployers.outside import deployment_hooks
from lockflight.ports.deployer import Rollback
from lockflight.ports.errors import UnreachableError
from lockflight.ports.helm import HelmJob, Recorded
from lockflight.ports.operator import Severity
from lockflight.ports.tools import StopsHooks
from lockflight.workflow.plans.generated import keys_of_revision
from lockflight.workflow.targets.deployers.run import Run, succeeded

_UNFINISHED: Final = (
    HelmStatus.FAILED,
    HelmStatus.PENDING_INSTALL,
    HelmStatus.PENDING_UPGRADE,
    HelmStatus.PENDING_ROLLBACK,
)


@dataclass(frozen=True, slots=True)
class Interrupted:
    """The unfinished revision of an earlier attempt at the same action. It has hooks, or generated values."""

    revision: Revision
    recorded: Recorded

    @property
    def started_hooks(self) -> list[str]:
        """The Jobs and pods that the earlier attempt has started, as KIND/NAME."""
        hooks = deployment_hooks(self.recorded.applied)
        return [f"{hook['kind']}/{name_of(hook)}" for hook in hooks if hook["kind"] in ("Job", "Pod")]


async def find_interrupted(run: Run, helm_release: str, returns_to: Revision | None) -> Interrupted | None:
    """Return the unfinished revision of this action, if any. ``returns_to`` is set in a rollback.

    Raises PortError.
    """
    last = newest_revision(run.revisions, helm_release)
    if last is None or last.status not in _UNFINISHED:
        return None
    is_own = any(each.helm_release == helm_release and last.revision in each.numbers for each in run.status.components)
    # A rollback copies the labels of the revision that it returns to.
    labeled_by = returns_to.promotion_uid if returns_to is not None else run.promotion.metadata.uid
    if not is_own or last.promotion_uid != labeled_by:
        return None
    recorded = await run.deps.helm.recorded(run.namespace, helm_release, last.revision)
    if recorded is None or not (deployment_hooks(recorded.objects) or keys_of_revision(run.deps, run.namespace, last)):
        return None
    return Interrupted(last, recorded)


async def resuming[Action: HelmJob | Rollback](run: Run, interrupted: Interrupted, action: Action) -> Action | None:
    """The action that finishes the revision instead of adding one. None if the revision is not what it would apply."""
    if not run.deps.has_helm_steps or not await _has_objects_of(run, interrupted.recorded, action):
        return None
    return replace(action, options=replace(action.options, resumes=interrupted.revision.revision))


async def _has_objects_of(run: Run, recorded: Recorded, action: HelmJob | Rollback) -> bool:
    if isinstance(action, HelmJob):
        return action.approved.find_difference(recorded.objects, namespace_in(run.namespace), action.revision) is None
    earlier = await run.deps.helm.recorded(run.namespace, action.revision.helm_release, action.revision.revision)
    if earlier is None or (action.contents and not earlier.has_contents(action.contents)):
        return False
    objects = without_kinds(earlier.objects, action.options.left_out)
    return [with_kept(obj, action.options.kept) for obj in objects] == list(recorded.objects)


async def expect_revision(
    run: Run, helm_release: str, action: HelmJob | Rollback, interrupted: Interrupted | None
) -> None:
    """Write the intent of an action that adds a revision: its number, and which hooks it repeats. Raises PortError."""
    if not action.options.resumes:
        await run.expect(helm_release, next_revision(run.revisions, helm_release))
        await record_repeated_hooks(run, helm_release, interrupted.started_hooks if interrupted else ())


async def record_repeated_hooks(run: Run, helm_release: str, hooks: Sequence[str]) -> None:
    """Write that these hooks may have run twice, unless the status has them already. Raises PortError."""
    component = next((each for each in run.status.components if each.helm_release == helm_release), None)
    known = (component.repeated_hooks or ()) if component is not None else ()
    new = [name for name in dict.fromkeys(hooks) if name not in known]
    if not new:
        return
    await run.save(run.status_with(helm_release, repeated_hooks=(*known, *new)))
    message = f"{helm_release}: {', '.join(new)} may have run twice, because an interruption lost its result"
    run.deps.events.emit(run.promotion, Severity.WARNING, reasons.HOOK_REPEATED, message)


async def stop_hooks(run: Run) -> None:
    """Return when no hook or test of the components runs anymore. Raises PortError if that has to be tried again."""
    tools = run.deps.tools
    if not run.deps.has_helm_steps or not isinstance(tools, StopsHooks):
        return
    for component in run.status.components:
        if component.numbers or run.promotion.spec.action is Action.REMOVE:
            await run.fence()
            result = await tools.stop_hooks(run.namespace, component.helm_release)
            if not succeeded(result):
                msg = f"a hook of {component.helm_release} may still run: {run.shown(result.message)}"
                raise UnreachableError(msg)
