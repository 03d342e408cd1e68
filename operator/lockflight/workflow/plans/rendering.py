"""Renders a component, reads values from ConfigMaps and Secrets, and keeps secret values out of messages.

Each chart is rendered as for an installation and as for an upgrade, and the plan covers both, so it does not change
with what runs. Secret values are replaced with made-up "stand-ins" before Helm gets them.
"""

import asyncio
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from lockflight.api import reasons
from lockflight.api.environment import ValuesSource
from lockflight.api.release import ChartComponent, Release
from lockflight.policy.plans import footprint
from lockflight.policy.plans.approved_objects import PackedApproval, pack_approval, random_names
from lockflight.policy.plans.building import component_plan
from lockflight.policy.plans.cluster_scoped import ClusterScope, defined_apis
from lockflight.policy.plans.footprint import data_uses
from lockflight.policy.plans.hooks import with_helm_hooks
from lockflight.policy.plans.images import with_images
from lockflight.policy.plans.model import DataUse, Footprint, PlannedComponent, PlanProblem
from lockflight.policy.plans.renderings import Renderings
from lockflight.policy.plans.values.file import merge_values
from lockflight.policy.plans.values.generated import generated_keys, merged
from lockflight.policy.plans.values.merging import MergedValues, ValuesSourceError, how_to_create, parse_source
from lockflight.policy.plans.values.secrecy import hide_secrets, quoted_forms, secrets_among
from lockflight.policy.plans.values.stand_ins import (
    FirstChoice,
    SecretsRepeatedError,
    StandIns,
    mask_stand_ins,
    restore_secrets,
)
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.targets.drift.facts import is_test_hook
from lockflight.policy.targets.drift.manifest_comparison import affects_pods
from lockflight.ports.helm import HelmJob, RenderError
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.deps import Deps

Objects = Sequence[Mapping[str, Any]]


@dataclass(frozen=True, slots=True)
class PlannedPart:
    """What the plan contains for one component."""

    component: PlannedComponent | PlanProblem
    part: Footprint | None = None
    """The component in the form that is compared with what runs; None if it cannot be planned."""
    approved: PackedApproval | None = None
    """The renderings against which the real objects, with their secret values, are checked before an apply."""
    data: tuple[DataUse, ...] = ()


_MAX_VALUES_FILE = 1_048_576
# Removing shorter texts would make messages unreadable.
_SHORTEST_REDACTED = 4
_REDACTED = "…"


@dataclass(frozen=True, slots=True)
class Source:
    """Values from one ConfigMap or Secret."""

    name: str
    values: Mapping[str, Any]
    secret: bool

    def masked(self) -> Mapping[str, Any]:
        """The values as they may be shown and approved: only the keys if they come from a Secret."""
        return _mask(self.values, self.name) if self.secret else self.values


EXAMPLE_SUFFIX: Final = ".example"
"""Suffix of the key in a Secret that contains example values in the same format, which are not secret."""


def plan_part(  # noqa: PLR0913
    part: ChartComponent,
    *,
    release: Release,
    chart_digest: str,
    real: MergedValues,
    public: MergedValues,
    rendered: Renderings,
    target: str,
    cluster: ClusterScope,
    stand_ins: StandIns,
    first: FirstChoice | None,
    key: bytes,
) -> PlannedPart:
    """Plan a component that was rendered with ``stand_ins``. Slow: call it in a thread."""
    objects, is_random = rendered.objects, rendered.is_random
    component = component_plan(
        name=part.name,
        helm_release=part.helm_release(release.spec.application),
        chart_digest=chart_digest,
        values=public.values,
        values_from=public.sources,
        objects=objects,
        namespace=target,
        reversible=part.reversible,
        unstable=is_random,
        names=[*random_names(*rendered.install), *random_names(*rendered.upgrade)] if is_random else (),
        cluster=cluster,
        stand_ins=stand_ins,
        first=first,
        key=key,
    )
    if isinstance(component, PlanProblem):
        return PlannedPart(component)
    if is_random:
        generated = merged(generated_keys(*rendered.install, target), generated_keys(*rendered.upgrade, target))
        component = replace(component, generated=tuple(sorted(generated.items())))
    try:
        comparable = footprint_of(part, component, real, public, _restored(rendered.install, stand_ins), target)
        if rendered.upgrade != rendered.install:
            upgraded = footprint_of(part, component, real, public, _restored(rendered.upgrade, stand_ins), target)
            comparable = replace(comparable, upgrade=upgraded)
    except SecretsRepeatedError:
        message = f"component {part.name} repeats secret values so often that comparing them would need too much memory"
        return PlannedPart(PlanProblem(reasons.RENDER_FAILED, message))
    again = (*rendered.install[1], *rendered.upgrade[1]) if is_random else ()
    data = data_uses(part.name, (*objects, *again), target)
    hidden_use = next((use for use in data if stand_ins.within(use.ref.name)), None)
    if hidden_use is not None:
        description = mask_stand_ins(f"{hidden_use.ref.kind} ({hidden_use.via})", stand_ins)
        message = f"component {part.name} takes the name of a {description} from a Secret, but gates need that name"
        return PlannedPart(PlanProblem(reasons.DEPENDS_ON_SECRET, f"{message}: move the name to a ConfigMap"))
    return PlannedPart(
        component=component,
        part=comparable,
        approved=pack_approval(rendered.install, rendered.upgrade),
        data=data,
    )


def _restored(twice: tuple[Objects, Objects], stand_ins: StandIns) -> tuple[Objects, Objects]:
    first = restore_secrets(twice[0], stand_ins)
    return first, first if twice[0] == twice[1] else restore_secrets(twice[1], stand_ins)


def footprint_of(
    part: ChartComponent,
    component: PlannedComponent,
    real: MergedValues,
    public: MergedValues,
    twice: tuple[Objects, Objects],
    target: str,
) -> Footprint:
    """Two renderings of the component in the form that is compared with what runs."""
    return footprint.build_footprint(
        name=component.helm_release,
        chart=part.chart.name or (part.chart.oci or "").rpartition("/")[2],
        chart_version=part.chart.version,
        chart_digest=component.chart_digest,
        values=real.values,
        public=public.values,
        objects=twice[0],
        again=twice[1],
        target=target,
    )


def apis_before(planned: Planned, component: PlannedComponent, revision: int) -> frozenset[str]:
    """The APIs that the CRDs of the plan's earlier components add, when they are applied as this revision."""
    earlier = planned.plan.components[: planned.plan.components.index(component)]
    return defined_apis(obj for each in earlier for obj in planned.approved[each.name].of(revision).planned)


async def render_all(deps: Deps, job: HelmJob) -> Renderings:
    """Render the component for its installation and for an upgrade. Raises the same errors as ``render``.

    Most charts render the same for both. That also shows that they contain no random values.
    """
    upgrade = replace(job, revision=2)
    install, upgraded = await asyncio.gather(render(deps, job), render(deps, upgrade))
    if install == upgraded:
        return Renderings((install, install), (install, install))
    again, upgraded_again = await asyncio.gather(render(deps, job), render(deps, upgrade))
    return Renderings((install, again), (upgraded, upgraded_again))


async def render_twice(deps: Deps, job: HelmJob) -> tuple[Objects, Objects]:
    """Render twice to find values that the chart generates anew each time. Raises the same errors as ``render``."""
    objects, again = await asyncio.gather(render(deps, job), render(deps, job))
    return objects, again


async def render(deps: Deps, job: HelmJob) -> Objects:
    """All objects of the component, including hooks and tests, with the images of the job.

    Raises RenderError, ChartError, and PortError.
    """
    rendered = await deps.helm.render(job)
    objects = (*rendered.objects, *rendered.hooks)
    return with_images(with_helm_hooks(objects) if job.by_tool else objects, job.images)


def comparable_objects(objects: Iterable[Mapping[str, Any]]) -> tuple[Mapping[str, Any], ...]:
    """The objects that are compared with the cluster after an apply, without tests."""
    return tuple(obj for obj in objects if not is_test_hook(obj) and affects_pods(obj))


async def read_sources(
    deps: Deps, stack: str, effective: EffectiveEnvironment, *, secrets: bool = True, application: str
) -> list[Source]:
    """Read the ``valuesFrom`` that ``application`` gets in the selected cluster, lowest precedence first.

    Raises ValuesSourceError if one is missing, or is a Secret and ``secrets`` is False; PortError if the cluster does
    not answer.
    """
    if not secrets and (closed := effective.spec.secrets(application)):
        raise ValuesSourceError(
            reasons.SECRETS_NOT_READ,
            f"the plan is made once gate Order is open, because {effective.name} takes values from Secret {closed[0]}, "
            "which is not read for a release that may not be deployed there yet",
        )
    entries = effective.spec.entries(application)
    return [each for e in entries for each in await read_list(deps, stack, effective.name, e.path, e.sources)]


async def read_list(deps: Deps, stack: str, environment: str, field: str, refs: Sequence[ValuesSource]) -> list[Source]:
    """Read the one list ``valuesFrom`` that is below ``field``. Raises like ``read_sources``."""
    texts = await asyncio.gather(*(deps.hub.config(r.kind, stack, r.name, r.key) for r in refs))
    # The limit for values applies once they are merged, without the comments of the file.
    limit = max(deps.options.values_max_bytes, _MAX_VALUES_FILE)
    sources: list[Source] = []
    for number, (ref, text) in enumerate(zip(refs, texts, strict=True)):
        source = f"{field}.valuesFrom[{number}] of {environment}: {ref.title}"
        if text is None:
            message = f"{source} does not exist in {stack}: create it"
            raise ValuesSourceError(reasons.VALUES_MISSING, message, how_to_create(ref, stack))
        sources.append(Source(ref.title, parse_source(ref, text, f"{source} in {stack}", limit), ref.kind == "Secret"))
    return sources


async def read_examples(deps: Deps, stack: str, effective: EffectiveEnvironment, application: str) -> Mapping[str, Any]:
    """Example values for Secrets, by source, for charts that require a certain format. Raises like ``read_sources``."""
    examples: dict[str, Any] = {}
    for ref in effective.spec.sources(application):
        if ref.kind != "Secret":
            continue
        text = await deps.hub.config(ref.kind, stack, ref.name, f"{ref.key}{EXAMPLE_SUFFIX}")
        if text is not None:
            values = parse_source(ref, text, f"{ref.title}{EXAMPLE_SUFFIX} in {stack}", deps.options.values_max_bytes)
            # One key can fill several paths.
            examples[ref.title] = merge_values(examples.get(ref.title, {}), values)
    return examples


def shown_error(error: RenderError, job: HelmJob, stand_ins: StandIns) -> str:
    """Return Helm's error with stand-ins and secrets masked. The rest is safe: Helm got no value of a Secret."""
    return hide_secrets(mask_stand_ins(str(error), stand_ins), secrets_among([job.values]))


def redact(message: str, secrets: Iterable[Mapping[str, Any]]) -> str:
    """The message without values from ``secrets``, which Helm and the API server often quote.

    Long messages were cut before, so parts of a value at either end are removed, too.
    """
    texts = {text for values in secrets for text in _leaves(values)}
    pieces = {piece for t in texts for piece in quoted_forms(t) if len(piece) >= _SHORTEST_REDACTED}
    for piece in sorted(pieces, key=len, reverse=True):
        message = message.replace(piece, _REDACTED)
    for piece in pieces:
        lengths = range(min(len(piece), len(message)), _SHORTEST_REDACTED - 1, -1)
        cut_length = next((n for n in lengths if message.startswith(piece[-n:])), 0)
        message = f"{_REDACTED}{message[cut_length:]}" if cut_length else message
        cut_length = next((n for n in lengths if message.endswith(piece[:n])), 0)
        message = f"{message[:-cut_length]}{_REDACTED}" if cut_length else message
    return message


def _leaves(value: Any) -> Iterator[str]:
    if isinstance(value, Mapping):
        for member in value.values():
            yield from _leaves(member)
    elif isinstance(value, list):
        for member in value:
            yield from _leaves(member)
    elif value is not None and not isinstance(value, bool):
        yield str(value)


def _mask(value: Any, name: str) -> Any:
    if isinstance(value, Mapping):
        return {k: _mask(v, name) for k, v in value.items()}
    return [_mask(v, name) for v in value] if isinstance(value, list) else f"<{name}>"
