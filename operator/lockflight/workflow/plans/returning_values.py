"""Finds the Helm values that a rollback would bring back, by comparing Helm's storage with today's values.

For example, somebody has raised ``replicas`` since the earlier release ran. Commands can then name that value, and tell
whether a change covers today's values.
"""

from collections.abc import Mapping, Sequence

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.configuration import ReturningValues
from lockflight.api.release import Release
from lockflight.policy.history.revisions import earlier_revisions, newest_revision
from lockflight.policy.plans.model import Footprint, PlanProblem, Revision
from lockflight.policy.plans.values.merging import ValuesSourceError, merge_layers
from lockflight.policy.plans.values.pending import Values, ValuesOverTime, returning_values
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, PartialInput
from lockflight.ports.errors import GoneError, PortError
from lockflight.workflow.plans.rendering import Source, read_sources
from lockflight.workflow.runtime.deps import Deps

ByComponent = Mapping[str, Values]


def current_values(
    release: Release, effective: EffectiveEnvironment, sources: Sequence[Source]
) -> tuple[ByComponent, ByComponent]:
    """Return today's values of the release by component, twice: as they are, and with secret values masked.

    An adopted release never gets the environment's values. For such a release, only those are returned, not its own.
    """
    parts = release.spec.parts(effective.name)
    if release.spec.adopts is not None:
        release = release.with_fields(spec=release.spec.with_fields(adopts=None, environments=None))
        parts = tuple(part.with_fields(values=None) for part in parts)
    real, public = (
        {part.name: merge_layers(release, part, effective.name, effective.spec, layers).values for part in parts}
        for layers in ([(s.name, s.values) for s in sources], [(s.name, s.masked()) for s in sources])
    )
    return real, public


async def read_values_over_time(
    deps: Deps,
    namespace: str,
    targets: Mapping[str, Revision],
    revisions: Sequence[Revision],
    current: tuple[ByComponent, ByComponent],
) -> list[ValuesOverTime]:
    """Return each component's values in the revision to restore (``targets``), now, and as configured today.

    Raises PortError.
    """

    async def read(revision: Revision) -> Footprint:
        found = await deps.revision_cache.footprint(deps.helm, deps.store, namespace, revision)
        if found is None:
            msg = f"revision {revision.revision} of {revision.helm_release} is not readable as a Helm release"
            raise GoneError(msg)
        return found

    (real, public), own = current, tuple(each for each in revisions if each.promotion_uid)
    return [
        ValuesOverTime(
            await read(each), await read(newest_revision(own, each.helm_release) or each), real[name], public[name]
        )
        for name, each in targets.items()
    ]


async def find_returning_values(
    deps: Deps, s: PartialInput, release: Release, effective: EffectiveEnvironment, namespace: str
) -> ReturningValues | PlanProblem | None:
    """Return the values that the promotion would bring back. It has a plan, and so may read the Secrets."""
    targets = by_component(release, effective.name, earlier_revisions(s))
    if not targets:
        return None
    effective = effective.in_cluster(cluster_of(namespace))
    try:
        sources = await read_sources(deps, s.stack, effective, application=release.spec.application)
        current = current_values(release, effective, sources)
        return returning_values(
            release, await read_values_over_time(deps, namespace, targets, s.observed.revisions, current)
        )
    except ValuesSourceError as error:
        return error.problem
    except PortError as error:
        return PlanProblem(reasons.CANNOT_EVALUATE, str(error))


def by_component(release: Release, environment: str, targets: Mapping[str, Revision | None]) -> Mapping[str, Revision]:
    """Return the revisions to restore by component. One without a revision is rendered from its chart instead."""
    names = {part.name: part.helm_release(release.spec.application) for part in release.spec.parts(environment)}
    return {component: revision for component, name in names.items() if (revision := targets.get(name))}
