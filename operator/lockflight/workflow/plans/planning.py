"""Makes the plan of a release in an environment: reads the values, pulls and renders the charts, and computes a digest.

Start with ``plan_for``. Helm never gets values from Secrets here, only stand-ins, which are made-up replacements. So a
plan can be shown to approvers. Plans are cached under a digest of all their inputs.
"""

import asyncio
import json
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial, reduce
from typing import Any, Final

from lockflight.api import reasons
from lockflight.api.address import address_of, cluster_of
from lockflight.api.common import STACK_LABEL, find
from lockflight.api.deployer import Tool, tool_in
from lockflight.api.environment import Environment
from lockflight.api.release import ChartComponent, Release
from lockflight.api.removals import RemovalOptions
from lockflight.policy.changes.bound_rules import rules_for
from lockflight.policy.common.digests import canonical_digest, has_its_digest
from lockflight.policy.history.revisions import removal_plan
from lockflight.policy.plans.adoption import adopted_elsewhere, withheld_secret
from lockflight.policy.plans.building import build_plan, external_steps
from lockflight.policy.plans.cluster_scoped import ClusterScope, defined_apis
from lockflight.policy.plans.footprint import data_uses
from lockflight.policy.plans.images import BY_DIGEST, PlannedImages, images_of
from lockflight.policy.plans.model import DataUse, Plan, PlannedComponent, PlanProblem, Revision
from lockflight.policy.plans.renderings import Objects, Renderings
from lockflight.policy.plans.values.file import merge_values
from lockflight.policy.plans.values.merging import MergedValues, ValuesSourceError, merge_layers, missing_overlay
from lockflight.policy.plans.values.secret_values import secret_paths
from lockflight.policy.plans.values.stand_ins import FirstChoice, Scalar, StandIns, Use
from lockflight.policy.plans.values.variants import is_rendered_alike, shared_example, variants_of
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.targets.deployers.artifact import unsupported_services, unsupported_values
from lockflight.policy.targets.deployers.leaks import other_examples
from lockflight.policy.targets.places import why_nothing_to_remove
from lockflight.ports.charts import ChartError, PulledChart
from lockflight.ports.helm import HelmJob, RenderError
from lockflight.workflow.plans import rendering
from lockflight.workflow.plans.for_tool import why_unsupported
from lockflight.workflow.plans.images import resolve_images
from lockflight.workflow.plans.rendering import PlannedPart, Source, plan_part, render_all
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.deps import Deps


class _ProblemError(Exception):
    """Ends planning with a problem."""

    def __init__(self, problem: PlanProblem) -> None:
        super().__init__(problem.message)
        self.problem = problem


CHART_UNAVAILABLE: Final = (
    reasons.CHART_NOT_FOUND,
    reasons.DIGEST_MISMATCH,
    reasons.CHART_UNREADABLE,
    reasons.REGISTRY_UNREACHABLE,
    reasons.REGISTRY_REFUSED,
    reasons.CACHE_FULL,
)
_MAX_ATTEMPTS: Final = 64
"""How often the charts of one plan are rendered with variants of stand-ins."""


@dataclass(frozen=True, slots=True)
class GivenValues:
    """What a rollback gives a component in place of the environment's ``valuesFrom``."""

    sources: Sequence[Source]
    is_complete: bool = False
    """Whether the sources also replace the values in the Release and the Environment."""


def why_not_planned(release: Release, environment: str) -> PlanProblem | None:
    """Why the release has no plan there, whatever its charts and values are."""
    return adopted_elsewhere(release, environment) or missing_overlay(release, environment) or _why_unresolved(release)


async def plan_for(  # noqa: PLR0913
    deps: Deps,
    stack: str,
    release: Release,
    environment: Environment,
    effective: EffectiveEnvironment,
    target: str,
    *,
    secrets: bool,
    kept_images: Collection[str] = (),
    given: Mapping[str, GivenValues] | None = None,
) -> Planned | PlanProblem:
    """Return the plan, from the cache if no input has changed. Raises PortError if the cluster does not answer.

    ``secrets`` says whether the environment's Secrets may be read, which requires that gate Order is open for the
    release. ``kept_images`` are the images that a deployment under way names by tag, and that must not be resolved to
    digests now. With ``given``, only those components are planned, with those values.
    """
    if (misfit := why_not_planned(release, environment.metadata.name)) is not None:
        return misfit
    # The address decides, so that no caller can take the values of one cluster to another.
    effective = effective.in_cluster(cluster_of(target))
    kept = frozenset(image for image in kept_images if not BY_DIGEST.search(image))
    try:
        if given is None:
            application, sources = release.spec.application, list[Source]()
            if not release.spec.adopts:
                sources = await rendering.read_sources(deps, stack, effective, secrets=secrets, application=application)
            given = {part.name: GivenValues(sources) for part in release.spec.parts()}
        inputs = _PlanInputs(
            stack=stack,
            release=release,
            environment=environment,
            effective=effective,
            target=target,
            chart_digests={c.name: c.chart_digest for c in release.status.components},
            given=given,
            cluster=await cluster_scope(deps, environment, target),
            kept_images=kept,
        )
        return await _make_plan(deps, inputs)
    except (_ProblemError, ValuesSourceError) as stop:
        return stop.problem
    except ChartError as error:
        return PlanProblem(error.reason, str(error), final=error.final)
    except RenderError as error:
        return PlanProblem(reasons.RENDER_FAILED, str(error))


@dataclass(frozen=True, slots=True, kw_only=True)
class _PlanInputs:
    """What a plan is made from, apart from the charts."""

    stack: str
    release: Release
    environment: Environment
    effective: EffectiveEnvironment
    target: str
    chart_digests: Mapping[str, str]
    given: Mapping[str, GivenValues]
    """The sources of values for each component to plan. Components without an entry are not planned."""
    cluster: ClusterScope
    kept_images: frozenset[str]

    @property
    def parts(self) -> Sequence[ChartComponent]:
        """The components to plan."""
        return [part for part in self.release.spec.parts(self.effective.name) if part.name in self.given]

    @property
    def sources(self) -> Sequence[Source]:
        """The sources of values of all components, each once."""
        first, *others = (each.sources for each in self.given.values()) if self.given else ((),)
        return [*first, *(source for each in others for source in each if source not in first)]

    @property
    def tool(self) -> Tool | None:
        """Argo CD or Flux, if one of them deploys; None for Helm."""
        return tool_in(self.effective.spec.deployer, cluster_of(self.target))

    def values(self, of_source: Callable[[Source], Mapping[str, Any]]) -> Mapping[str, MergedValues]:
        """The values of each component, with what ``of_source`` makes of each source."""

        def of(part: ChartComponent) -> MergedValues:
            given = self.given[part.name]
            layers = [(source.name, of_source(source)) for source in given.sources]
            if given.is_complete:
                return MergedValues(reduce(merge_values, (each for _, each in layers), {}), tuple(dict(layers)))
            return merge_layers(self.release, part, self.environment.metadata.name, self.effective.spec, layers)

        return {part.name: of(part) for part in self.parts}


@dataclass(frozen=True, slots=True)
class _Rendered:
    """The components as Helm rendered them, with stand-ins for secret values."""

    parts: Sequence[PlannedPart]
    values: Mapping[str, MergedValues]
    stand_ins: StandIns
    examples: Mapping[str, Any]
    images: PlannedImages
    unsupported: str
    """What Argo CD or Flux cannot deploy."""


async def _make_plan(deps: Deps, inputs: _PlanInputs) -> Planned:
    release, environment, target = inputs.release, inputs.environment, inputs.target
    real, parts = inputs.values(lambda source: source.values), inputs.parts
    for part in parts:
        subject = f"the values of component {part.name} in {environment.metadata.name}"
        check_values_size(real[part.name].values, subject, deps.options.values_max_bytes)
        if (withheld := withheld_secret(release, part.name, real[part.name].values)) is not None:
            raise _ProblemError(withheld)
    key = _cache_key(inputs, real, await deps.helm.capabilities_digest(target))
    async with deps.plan_cache.making(key), deps.working_on(target):
        cached = deps.plan_cache.get(key)
        is_outdated = cached is not None and cached.examples and cached.examples != await _read_examples(deps, inputs)
        if cached is not None and not is_outdated and cached.images.apply_to(release, deps.clock.now()):
            return cached
        charts = {part.name: await pull_chart(deps, release, part, inputs.chart_digests[part.name]) for part in parts}
        rendered = await _render_with_fallback(deps, inputs, real, charts)
        planned = _assemble(inputs, real, charts, rendered, deps.options.secrets_key)
        if inputs.tool is not None:
            planned = _for_tool(planned, inputs.tool, rendered.unsupported)
        deps.plan_cache.put(key, planned)
        return planned


def _cache_key(inputs: _PlanInputs, real: Mapping[str, MergedValues], capabilities: str) -> str:
    """A digest of everything that can change the plan."""
    release, environment, cluster = inputs.release, inputs.environment, inputs.cluster
    return canonical_digest(
        {
            # The release digest covers neither the application nor whether components are reversible.
            "release": [release.metadata.name, release.spec.application, release.status.digest],
            # A release that is created again may get other images.
            "uid": release.metadata.uid,
            "reversible": list(release.spec.irreversible()),
            "helm": sorted(release.spec.helm_releases(environment.metadata.name)),
            "requires": [list(row) for row in requires_of(release)],
            "charts": inputs.chart_digests,
            "values": {name: merged.values for name, merged in real.items()},
            "secrets": sorted(source.name for source in inputs.sources if source.secret),
            "complete": [each.is_complete for each in inputs.given.values()],
            "masked": {name: merged.values for name, merged in inputs.values(Source.masked).items()},
            "target": [inputs.stack, environment.metadata.name, environment.spec.tier.value, inputs.target],
            "clusterResources": sorted(cluster.allowed),
            "furtherNamespaces": {name: list(resources) for name, resources in cluster.further_namespaces.items()},
            "owners": cluster.owners,
            "wildcardRoles": sorted(cluster.wildcard_roles),
            "capabilities": capabilities,
            "rules": rules_for(release, inputs.effective, cluster_of(inputs.target)),
            "images": sorted(inputs.kept_images),
        }
    )


async def _render_with_fallback(
    deps: Deps, inputs: _PlanInputs, real: Mapping[str, MergedValues], charts: Mapping[str, PulledChart]
) -> _Rendered:
    """Render with generated stand-ins for secret values and, if a chart refuses those, with the example values."""
    try:
        return await _render(deps, inputs, real, charts, {})
    except RenderError as error:
        secret = next((source.name for source in inputs.sources if source.secret), None)
        if secret is None:
            raise
        examples = await _read_examples(deps, inputs)
        if not examples:
            msg = (
                f"{error} (planned with stand-ins for the values of {secret}; if the chart requires a certain "
                f"format, add example values that are not secret under the same key with the suffix "
                f"{rendering.EXAMPLE_SUFFIX})"
            )
            raise RenderError(msg) from None
        return await _render(deps, inputs, real, charts, examples)


async def _read_examples(deps: Deps, inputs: _PlanInputs) -> Mapping[str, Any]:
    examples = await rendering.read_examples(deps, inputs.stack, inputs.effective, inputs.release.spec.application)
    # The secret values that a rollback keeps may have come from any of the Secrets.
    of_all: Mapping[str, Any] = reduce(merge_values, examples.values(), {})
    kept = {source.name: of_all for each in inputs.given.values() if each.is_complete for source in each.sources}
    return examples and {**kept, **examples}


async def _render(
    deps: Deps,
    inputs: _PlanInputs,
    real: Mapping[str, MergedValues],
    charts: Mapping[str, PulledChart],
    examples: Mapping[str, Any],
) -> _Rendered:
    release, parts = inputs.release, inputs.parts
    # Approvals bind to masked values, so that a rotated Secret needs no new approval.
    public = inputs.values(Source.masked)
    attempt = partial(_attempt, deps, inputs, charts, examples)
    first = await attempt({})
    best = await _with_variants(first, attempt)
    stand_ins, rendered = best.stand_ins, best.rendered
    # A rollback would otherwise bring back old passwords.
    is_rollback = any(each.is_complete for each in inputs.given.values())
    if not is_rollback and (shared := await asyncio.to_thread(shared_example, stand_ins, best.objects)):
        raise _ProblemError(shared)
    unsupported = await _find_unsupported(deps, inputs, best.jobs, rendered, stand_ins, examples)
    named_images = {image for obj in best.objects for image in images_of(obj)}
    public_images = (image for image in named_images if not stand_ins.within(image))
    # A tag may have moved since the pods of an adopted release were started, so its digest would be a guess.
    kept_images = named_images if release.spec.adopts else inputs.kept_images
    images = await resolve_images(deps, release, public_images, kept_images)
    planned_parts = [
        await asyncio.to_thread(
            plan_part,
            part,
            release=release,
            chart_digest=inputs.chart_digests[part.name],
            real=real[part.name],
            public=public[part.name],
            rendered=renderings.with_images(images.references),
            target=inputs.target,
            cluster=inputs.cluster,
            stand_ins=stand_ins,
            first=None
            if best is first
            else FirstChoice(chosen.with_images(images.references).objects, first.stand_ins),
            key=deps.digest_key,
        )
        for part, renderings, chosen in zip(parts, rendered, first.rendered, strict=True)
    ]
    return _Rendered(planned_parts, best.values, stand_ins, examples, images, unsupported)


@dataclass(frozen=True, slots=True)
class _Attempt:
    """The charts of all components, rendered with one set of stand-ins."""

    stand_ins: StandIns
    values: Mapping[str, MergedValues]
    jobs: Sequence[HelmJob]
    rendered: Sequence[Renderings]

    @property
    def objects(self) -> Objects:
        """Those of all components."""
        return [obj for each in self.rendered for obj in each.objects]


async def _attempt(
    deps: Deps,
    inputs: _PlanInputs,
    charts: Mapping[str, PulledChart],
    examples: Mapping[str, Any],
    variants: Mapping[Use, Scalar],
) -> _Attempt:
    stand_ins = StandIns(variants=variants)
    values = inputs.values(
        lambda s: stand_ins.replace(s.values, s.name, examples.get(s.name)) if s.secret else s.values
    )
    jobs: list[HelmJob] = []
    rendered: list[Renderings] = []
    apis: frozenset[str] = frozenset()
    for part in inputs.parts:
        job = render_job(inputs.release, part, charts[part.name], values[part.name].values, inputs.target, apis)
        jobs.append(replace(job, by_tool=inputs.tool is not None))
        try:
            rendered.append(await render_all(deps, jobs[-1]))
            apis |= defined_apis(rendered[-1].objects)
        except RenderError as error:
            raise RenderError(f"component {part.name}: {rendering.shown_error(error, job, stand_ins)}") from None
    return _Attempt(stand_ins, values, jobs, rendered)


async def _with_variants(first: _Attempt, attempt: Callable[[Mapping[Use, Scalar]], Awaitable[_Attempt]]) -> _Attempt:
    """Return the attempt with the variants that the charts take. If they refuse some, each half is tried by itself."""
    untried = await asyncio.to_thread(variants_of, first.stand_ins, first.objects) if first.stand_ins else {}
    best, groups = first, [list(untried)] if untried else []
    for _ in range(_MAX_ATTEMPTS):
        if not groups:
            break
        group = groups.pop()
        variants = {**best.stand_ins.variants, **{use: untried[use][0] for use in group}}
        with suppress(RenderError):
            varied = await attempt(variants)
            if await asyncio.to_thread(is_rendered_alike, first.rendered, varied.rendered, variants):
                best = varied
                continue
        if half := len(group) // 2:
            groups += (group[half:], group[:half])
        elif others := untried[group[0]][1:]:
            untried[group[0]] = others
            groups.append(group)
    return best


async def _find_unsupported(
    deps: Deps,
    inputs: _PlanInputs,
    jobs: Sequence[HelmJob],
    rendered: Sequence[Renderings],
    stand_ins: StandIns,
    examples: Mapping[str, Any],
) -> str:
    """Return why Argo CD or Flux cannot deploy the components; empty if it can, or if Helm deploys."""

    def other_stand_ins(source: Source) -> Any:
        return StandIns().replace(source.values, f"other {source.name}", other_examples(examples.get(source.name)))

    if (tool := inputs.tool) is None or inputs.release.spec.adopts:
        return ""
    effective, application = inputs.effective, inputs.release.spec.application
    if not deps.has_helm_steps and (cause := unsupported_values(effective.name, effective.spec, application)):
        return cause
    others = inputs.values(lambda source: other_stand_ins(source) if source.secret else source.values)
    for job, renderings, other in zip(jobs, rendered, others.values(), strict=True):
        if cause := await why_unsupported(deps, replace(job, values=other.values), renderings, stand_ins, tool.type):
            return cause
    return await asyncio.to_thread(unsupported_services, [each.objects for each in rendered], tool.type)


def _assemble(
    inputs: _PlanInputs,
    real: Mapping[str, MergedValues],
    charts: Mapping[str, PulledChart],
    rendered: _Rendered,
    secrets_key: bytes,
) -> Planned:
    """The plan of the rendered components. Raises _ProblemError with the problems of all of them."""
    release, effective, parts = inputs.release, inputs.effective, rendered.parts
    problems = [part.component for part in parts if isinstance(part.component, PlanProblem)]
    if problems:
        raise _ProblemError(replace(problems[0], message="; ".join(each.message for each in problems)))
    secret_values = [source.values for source in inputs.sources if source.secret]
    plan = plan_of_parts(release, inputs.environment, effective, inputs.target, parts, secret_values, secrets_key)
    masked = inputs.values(Source.masked)
    plan = replace(
        plan,
        components=tuple(
            replace(each, secret_paths=secret_paths(real[each.name].values, masked[each.name].values))
            for each in plan.components
        ),
        unresolved_images=rendered.images.unresolved,
        resolved_images=frozenset(rendered.images.references.values()),
    )
    components = zip(inputs.parts, parts, strict=True)
    return Planned(
        plan,
        {name: merged.values for name, merged in real.items()},
        charts,
        {component.name: part.approved for component, part in components if part.approved is not None},
        tuple(secret_values),
        rendered.stand_ins,
        {name: merged.values for name, merged in rendered.values.items()},
        rendered.images,
        examples=rendered.examples,
    )


def plan_of_parts(  # noqa: PLR0913
    release: Release,
    environment: Environment,
    effective: EffectiveEnvironment,
    target: str,
    parts: Sequence[PlannedPart],
    secret_values: Sequence[Mapping[str, Any]] = (),
    secrets_key: bytes = b"",
) -> Plan:
    """The plan with these components, and with the rules that approvals rely on."""
    plan = build_plan(
        stack=environment.metadata.namespace,
        environment=environment.metadata.name,
        tier=environment.spec.tier,
        application=release.spec.application,
        namespace=target,
        components=[part.component for part in parts if isinstance(part.component, PlannedComponent)],
        rules=rules_for(release, effective, cluster_of(target)),
        secrets=secret_values,
        secrets_key=secrets_key,
        steps=external_steps(release),
        replaceable=release.spec.replace or (),
        deletable=release.spec.delete_data or (),
        requires=requires_of(release),
    )
    return replace(
        plan,
        parts=tuple(each.part for each in parts if each.part is not None),
        data=(*(use for part in parts for use in part.data), *_data_of_verifications(effective)),
    )


def _data_of_verifications(effective: EffectiveEnvironment) -> Iterator[DataUse]:
    for check in effective.spec.exit.verification if effective.spec.exit else ():
        if check.job is not None:
            job = {"kind": "Job", "metadata": {"name": check.name}, **check.job.template.model_dump()}
            yield from data_uses(f"verification {check.name}", [job])


def _for_tool(planned: Planned, tool: Tool, cause: str) -> Planned:
    """Return the plan marked for Argo CD or Flux. ``cause`` names what that tool cannot deploy, if anything."""
    own = tool.without_repository
    parts = (replace(p, tool=own, upgrade=p.upgrade and replace(p.upgrade, tool=own)) for p in planned.plan.parts)
    return replace(
        planned,
        plan=replace(planned.plan, parts=tuple(parts)),
        unsupported=f"{tool.type.product} cannot deploy {cause}" if cause else "",
    )


async def cluster_scope(deps: Deps, environment: Environment, target: str) -> ClusterScope:
    """Return the facts that decide whether a chart may have objects outside its namespace. Raises PortError."""
    further = {namespace.name: namespace.resources for namespace in environment.further_namespaces}
    owners = {deps.options.root_namespace: "Lockflight"}
    for name in further:
        namespace = deps.store.namespace(address_of(cluster_of(target), name))
        if namespace is not None and STACK_LABEL in namespace.labels:
            owners[name] = f"stack {namespace.labels[STACK_LABEL]}"
    kinds = await deps.helm.cluster_kinds(target)
    return ClusterScope(
        frozenset(environment.cluster_resources),
        kinds,
        further,
        owners,
        frozenset(environment.wildcard_roles),
        operator=await deps.admission.account(),
    )


def _why_unresolved(release: Release) -> PlanProblem | None:
    """Why the chart digests in the release's status cannot be used: they must match its spec and its digest."""
    digests = {c.name: c.chart_digest for c in release.status.components}
    if release.status.digest is None:
        ready = find(release.status.conditions, reasons.READY)
        message = ready.message if ready else "its charts are not resolved yet"
        return PlanProblem(reasons.RELEASE_NOT_READY, f"release {release.metadata.name}: {message}")
    for part in release.spec.parts():
        if part.name not in digests or part.chart.digest not in (None, digests[part.name]):
            msg = f"release {release.metadata.name}: status does not match spec for component {part.name}"
            return PlanProblem(reasons.RELEASE_TAMPERED, msg, final=True)
    if not has_its_digest(release, digests):
        msg = f"release {release.metadata.name}: status.digest does not match its content"
        return PlanProblem(reasons.RELEASE_TAMPERED, msg, final=True)
    return None


async def pull_chart(deps: Deps, release: Release, part: ChartComponent, digest: str) -> PulledChart:
    """The archive to which the release was resolved, so that every environment gets the same bytes."""
    pulled = await deps.patiently(deps.charts.pull(part.chart, digest))
    first = next((c.archive_digest for c in release.status.components if c.name == part.name), None)
    if first not in (None, pulled.archive):
        msg = (
            f"component {part.name}: {digest} contained chart {first} when release {release.metadata.name} was created "
            f"but now contains {pulled.archive}: push the chart under a new version, and create a new release"
        )
        raise ChartError(reasons.DIGEST_MISMATCH, msg, final=True)
    return pulled


def render_job(
    release: Release,
    part: ChartComponent,
    chart: PulledChart,
    values: Mapping[str, Any],
    target: str,
    apis: frozenset[str] = frozenset(),
) -> HelmJob:
    """The Helm job that renders a component with ``values``. ``apis`` are those that earlier components add."""
    return HelmJob(
        namespace=target,
        helm_release=part.helm_release(release.spec.application),
        chart=chart,
        values=values,
        timeout=timedelta(minutes=1),
        apis=apis,
        release_uid=release.metadata.uid,
    )


def planned_removal(  # noqa: PLR0913
    deps: Deps,
    release: Release,
    environment: Environment,
    effective: EffectiveEnvironment,
    revisions: tuple[Revision, ...],
    options: RemovalOptions | None,
    *,
    in_other_cluster: bool = False,
) -> Planned | PlanProblem:
    """The plan to remove the release's application, from what is in Helm's storage."""
    stack, application = environment.metadata.namespace, release.spec.application
    if cause := why_nothing_to_remove(environment, application, options):
        return PlanProblem(reasons.NOTHING_TO_REMOVE, f"nothing to remove: {cause}", final=True)
    plan = removal_plan(
        stack=stack,
        environment=environment.metadata.name,
        tier=environment.spec.tier,
        namespace=environment.target_namespace(application),
        release=release,
        rules=rules_for(release, effective, environment.cluster),
        revisions=revisions,
        releases=deps.store.siblings(stack, application),
        options=options,
        in_other_cluster=in_other_cluster,
    )
    return plan if isinstance(plan, PlanProblem) else Planned(plan, {}, {})


def used_no_secrets(deps: Deps, target: str, revision: Revision) -> bool:
    """Whether the promotion that deployed the revision still exists, and used no values from Secrets in ``target``."""
    promotion = deps.store.promotion(revision.promotion_uid)
    plan = promotion.status.plan_at(target) if promotion is not None else None
    return plan is not None and not plan.uses_secrets


def requires_of(release: Release) -> tuple[tuple[str, str], ...]:
    """The applications and versions that the release requires. They are part of the plan."""
    return tuple(sorted((row.application, row.version) for row in release.spec.requires))


def check_values_size(values: Mapping[str, Any] | None, source: str, limit: int) -> None:
    """Raise ChartError if the values are larger than ``limit`` bytes as JSON, or cannot be written as such."""
    try:
        size = len(json.dumps(values or {}, ensure_ascii=False, separators=(",", ":"), allow_nan=False).encode())
    except ValueError as error:
        raise ChartError(reasons.VALUES_NOT_CANONICAL, f"{source}: {error}", final=True) from error
    if size > limit:
        msg = f"{source} is {size} bytes, allowed are {limit}: keep large files out of values"
        raise ChartError(reasons.VALUES_TOO_LARGE, msg, final=True)
