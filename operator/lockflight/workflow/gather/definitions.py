"""Read the live CRDs of a chart's folder ``crds``, which Helm's record of what runs does not have."""

from collections.abc import Mapping, Sequence
from typing import Any

from lockflight.api import reasons
from lockflight.policy.live.facts import ref_of
from lockflight.policy.plans.definitions import (
    DIGEST_LABEL,
    as_manifest,
    is_definition,
    unrecorded_definitions,
    with_digest_label,
    with_live_definitions,
)
from lockflight.policy.terms.plan import Footprint, Plan, PlanProblem
from lockflight.ports.errors import PortError, RefusedError
from lockflight.workflow.runtime.deps import Deps

Objects = Sequence[Mapping[str, Any]]


async def running_with_definitions(
    deps: Deps, running: tuple[Footprint, ...] | PlanProblem, plan: Plan, *, rollback: bool
) -> tuple[Footprint, ...] | PlanProblem:
    """What runs, with the planned CRDs that exist. Only a chart with such CRDs causes a request."""
    if isinstance(running, PlanProblem) or not (refs := unrecorded_definitions(running, plan)):
        return running
    try:
        labels = await deps.target.labels(plan.namespace, refs)
    except RefusedError:
        # A deployer that may not read CRDs has not created any.
        return running
    except PortError as error:
        return PlanProblem(reasons.CANNOT_EVALUATE, f"the CRDs of {plan.namespace} cannot be read: {error}")
    return with_live_definitions(running, plan, labels, kept=rollback)


async def live_definitions(
    deps: Deps, namespace: str, recorded: Objects, planned: Objects, *, rollback: bool
) -> Objects:
    """The planned CRDs that exist but are not recorded, as manifests. Reads only changed ones. Raises PortError."""
    known = {ref_of(obj).name for obj in recorded if is_definition(obj)}
    wanted = {ref_of(obj): obj for obj in planned if is_definition(obj) and ref_of(obj).name not in known}
    try:
        labels = await deps.target.labels(namespace, tuple(wanted)) if wanted else {}
    except RefusedError:
        return ()
    changed = [
        ref
        for ref, live in labels.items()
        if not rollback and live.get(DIGEST_LABEL) != with_digest_label(wanted[ref])["metadata"]["labels"][DIGEST_LABEL]
    ]
    live = (await deps.target.live(namespace, changed, pods=False)).objects if changed else {}
    return [as_manifest(live[ref], wanted[ref]) if ref in live else wanted[ref] for ref in labels]
