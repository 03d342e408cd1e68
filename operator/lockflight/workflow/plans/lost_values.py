"""Finds the Helm values that people have written, but that would not reach the chart in a deployment.

For example, they may be set for an application that does not exist. This file reads the ConfigMaps and Secrets that are
needed, ``value_layers.py`` collects the rest, and ``policy/plans/values/lost.py`` decides.
"""

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import replace

from lockflight.api import reasons
from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.release import Release
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.plans.values.lost import lost_values, sources_to_read
from lockflight.policy.plans.values.lost_model import LostValues
from lockflight.policy.plans.values.merging import ValuesSourceError
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.ports.errors import PortError
from lockflight.workflow.plans.rendering import read_list
from lockflight.workflow.plans.value_layers import layers_of
from lockflight.workflow.runtime.deps import Deps


async def find_lost_values(
    deps: Deps,
    release: Release,
    environment: Environment,
    effective: EffectiveEnvironment,
    *,
    running: Iterable[Release] = (),
    may_read_secrets: Callable[[Deps, Release, Environment, EffectiveEnvironment], Awaitable[bool]] | None = None,
) -> tuple[LostValues, ...] | PlanProblem:
    """Return the lost values, from UAT on. A caller without a plan has to pass ``may_read_secrets``."""
    if effective.spec.tier.rank < Tier.UAT.rank:
        return ()
    layers = layers_of(deps, release, environment, effective, running)
    refs = sources_to_read(layers)
    try:
        has_secrets = any(each.kind == "Secret" for each in refs)
        if has_secrets and may_read_secrets and not await may_read_secrets(deps, release, environment, effective):
            refs = tuple(each for each in refs if each.kind != "Secret")
        read = await read_list(deps, environment.metadata.namespace, effective.name, "spec", refs)
    except ValuesSourceError as error:
        return error.problem
    except PortError as error:
        return PlanProblem(reasons.CANNOT_EVALUATE, str(error))
    return lost_values(replace(layers, sources={ref: each.values for ref, each in zip(refs, read, strict=True)}))
