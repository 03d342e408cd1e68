"""Updates an Environment's conditions DeployerReady and SelfHealing from the settings of Argo CD or Flux.

Somebody can change those between two promotions, for example by suspending a Kustomization.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from lockflight.api import reasons
from lockflight.api.common import Condition, condition, find, merge
from lockflight.api.deployer import tool_in
from lockflight.api.environment import Environment, TargetStatus
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.promotions.waves import promotion_in
from lockflight.policy.targets.deployers.objects import Site, ToolObjects
from lockflight.policy.targets.deployers.settings.judgment import judge
from lockflight.ports.errors import PortError
from lockflight.ports.operator import Severity
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.status import write_status
from lockflight.workflow.targets.deployers.tool_checks import observe_all, read_settings
from lockflight.workflow.targets.drift.own_work import work_stamp

_TYPES: Final = (reasons.DEPLOYER_READY, reasons.SELF_HEALING)


async def refresh_tool_conditions(deps: Deps, environment: Environment, effective: EffectiveEnvironment) -> Environment:
    """Write the conditions, and return the written environment. Raises PortError."""
    targets, before = environment.status.targets, environment.status.conditions
    stamps = [work_stamp(deps, environment, target) for target in targets]
    if None in stamps:
        return environment
    by_target = [sites for target in targets if (sites := _sites(deps, environment, effective, target))]
    current = await _conditions(deps, environment, by_target) if by_target else []
    # A promotion that has started meanwhile may have unpinned an object for a moment.
    if by_target and stamps != [work_stamp(deps, environment, target) for target in targets]:
        return environment
    changed = [each for each in current if _content(each) != _content(find(before, each.type))]
    kept = [each for each in before if current or each.type not in _TYPES]
    if not changed and len(kept) == len(before):
        return environment
    status = environment.status.with_fields(conditions=merge(kept, changed))
    environment = await write_status(deps, environment, status, guarded=True)
    for each in changed:
        if each.status == "False":
            deps.events.emit(environment, Severity.WARNING, each.reason, each.message)
    return environment


def _content(found: Condition | None) -> tuple[str, ...]:
    return (found.status, found.reason, found.message) if found is not None else ()


def _sites(deps: Deps, environment: Environment, effective: EffectiveEnvironment, target: TargetStatus) -> list[Site]:
    """The components that the environment's current tool has deployed."""
    selected, meta = environment.in_cluster_of(target), environment.metadata
    tool, promotion = tool_in(effective.spec.deployer, selected.cluster), deps.store.promotion(target.promotion_uid)
    if tool is None or promotion is None:
        return []
    return [
        Site(meta.namespace, meta.name, target.namespace, each.helm_release, tool, each.tool.name)
        for each in promotion_in(selected, promotion).status.components
        if each.tool is not None and (each.tool.type, each.tool.namespace) == (tool.type, tool.namespace)
    ]


async def _conditions(deps: Deps, environment: Environment, by_target: Sequence[Sequence[Site]]) -> list[Condition]:
    stopping: list[PlanProblem] = []
    not_healing: list[PlanProblem] = []
    unread: list[PlanProblem] = []
    for sites in by_target:
        try:
            found = await observe_all(deps, sites)
        except PortError as error:
            unread.append(PlanProblem(reasons.CANNOT_EVALUATE, f"{sites[0].namespace}: {error}"))
            continue
        usable = [each for each in found if not isinstance(each, PlanProblem)]
        judgment = judge(sites[0], await read_settings(deps, sites[0], fresh=False), usable)
        stopping += filter(None, (each if isinstance(each, PlanProblem) else each.problem() for each in found))
        stopping += (flaw.problem for flaw in judgment.stopping())
        not_healing += (f.problem for f in judgment.flaws if f.reason == reasons.SELF_HEALING_OFF)
        not_healing += _idle(usable)
        unread += (each for each in found if isinstance(each, PlanProblem))
    return [
        _condition(deps, environment, reasons.DEPLOYER_READY, stopping, unread),
        _condition(deps, environment, reasons.SELF_HEALING, not_healing, unread),
    ]


def _idle(found: Sequence[ToolObjects]) -> Iterator[PlanProblem]:
    """The objects that are unpinned or suspended."""
    for each in found:
        problem = each.problem()
        if not each.pinned:
            yield PlanProblem(reasons.SELF_HEALING_OFF, f"{each.name} is not pinned: promote a release")
        elif problem is not None and problem.reason == reasons.TOOL_SUSPENDED:
            yield problem


def _condition(
    deps: Deps, environment: Environment, kind: str, problems: Sequence[PlanProblem], unread: Sequence[PlanProblem]
) -> Condition:
    status: bool | None = True
    reason = reasons.PASSED
    if problems:
        status, reason = False, problems[0].reason
    elif unread:
        status, reason = None, reasons.CANNOT_EVALUATE
    message = "; ".join(dict.fromkeys(each.message for each in problems or unread))
    return condition(kind, status, reason, message, generation=environment.metadata.generation, now=deps.clock.now())
