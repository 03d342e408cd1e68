"""Find the train of a change, which may have several environments and stacks."""

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.release import Release
from lockflight.policy.approvals.train_window import TrainWindow, common_window, train_window_of_target
from lockflight.policy.changes.background.collecting import releases_of
from lockflight.policy.changes.bulk import part_for_stack
from lockflight.policy.common.request import Request
from lockflight.workflow.gates.stored_input import build_gate_input, effective_environment
from lockflight.workflow.rules.lookup import calendar_of
from lockflight.workflow.runtime.deps import Deps


def train_of(deps: Deps, change: ChangeRequest) -> TrainWindow | None:
    """The train to the environments that still need the change; None if it takes none."""
    if change.spec.releases and change.metadata.namespace != deps.options.root_namespace:
        # A bulk change in a stack must not learn about other stacks.
        return None
    windows = []
    for stack, release_name in releases_of(change):
        part, release = part_for_stack(change, stack), deps.store.get(Release, stack, release_name)
        if part is None or release is None:
            return None
        finished = {use.environment for use in part.status.used_by if use.finished}
        remaining = (
            deps.store.get(Environment, stack, name) for name in part.spec.environments if name not in finished
        )
        for environment in filter(None, remaining):
            effective = effective_environment(deps, environment)
            if effective.spec.change_control is None:
                continue
            if calendar_of(deps, stack, effective) is None:
                return None
            request = Request(stack=stack, release=release_name, environment=environment.metadata.name)
            windows.append(train_window_of_target(build_gate_input(deps, request), part, deps.clock.now()))
    return common_window(windows)
