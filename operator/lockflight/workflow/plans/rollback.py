"""Makes the plan of a rollback, for its change and for its promotion.

A rollback normally restores each component's earlier Helm revision. But that would also bring back a password that was
rotated since. Such a component is instead rendered from the earlier chart with the secret values that run now, and
``Plan.rollback`` lists it. ``policy/promotions/rollback.py`` has the rules.
"""

import asyncio
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final

from lockflight.api import reasons
from lockflight.api.common import Manifest
from lockflight.api.deployer import tool_in
from lockflight.api.environment import Environment
from lockflight.api.release import WITHHELD, ChartComponent, Release
from lockflight.api.rollbacks import RollbackWay, SecretsOutcome
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.common.pointers import to_pointer
from lockflight.policy.plans.adoption import withholds_secrets
from lockflight.policy.plans.approved_objects import Objects
from lockflight.policy.plans.hooks import runs_in_rollback
from lockflight.policy.plans.images import images_of
from lockflight.policy.plans.immutable import kind_and_name
from lockflight.policy.plans.model import Plan, PlanProblem, Revision
from lockflight.policy.plans.values.file import merge_values
from lockflight.policy.plans.values.merging import ValuesSourceError, merge_layers
from lockflight.policy.plans.values.of_release import by_path
from lockflight.policy.plans.values.secret_values import (
    DeployedValues,
    Leaves,
    changed_generated,
    changed_secrets,
    nested,
    outdated_hook_secrets,
    path_digest,
    rollback_way,
)
from lockflight.policy.plans.values.stand_ins import SecretsRepeatedError, StandIns, find_unapproved_difference
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.promotions.progress import DONE_WAVE_STATES
from lockflight.policy.promotions.rollback import (
    Return,
    RollbackOrder,
    returns_of,
    running_before,
    why_revisions_return,
)
from lockflight.ports.charts import ChartError
from lockflight.ports.errors import PortError, RefusedError
from lockflight.ports.helm import RenderError
from lockflight.workflow.plans import planning
from lockflight.workflow.plans.generated import keys_of_revision
from lockflight.workflow.plans.kept_digest import with_kept_digest
from lockflight.workflow.plans.planning import CHART_UNAVAILABLE, GivenValues, plan_for, render_job
from lockflight.workflow.plans.recorded import StoredRevision, bound_by_labels, plan_to_restore, read_revision
from lockflight.workflow.plans.rendering import PlannedPart, Source, apis_before, read_list, read_sources, render
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.deps import Deps

_RUNNING: Final = "Secret values that run"
_UPGRADE: Final = 2


@dataclass(frozen=True, slots=True)
class _Component:
    """What is known about the rollback of one component."""

    part: ChartComponent
    way: Return
    """The component's move in Helm's history, such as from revision 9 back to 7. Not the ``RollbackWay``."""
    stored: StoredRevision | None
    """The revision to return to."""
    earlier: DeployedValues
    """The values of ``stored``. Its ``doubtful`` ones may have come from a Secret, so they are hidden like secrets."""
    secrets: Leaves
    """The secret values that run."""
    changed: Sequence[str]
    """The names of the secret and generated values that run, and that ``stored`` does not have."""
    is_unknown: bool
    """Whether ``changed`` is a guess, because it is not known which values are secret."""


async def plan_rollback(
    deps: Deps,
    order: RollbackOrder,
    release: Release,
    environment: Environment,
    effective: EffectiveEnvironment,
    *,
    secrets: bool,
) -> Planned | PlanProblem:
    """The plan of a rollback to the release. ``secrets``: as for ``plan_for``."""
    if (problem := planning.why_not_planned(release, environment.metadata.name)) is not None:
        return problem
    try:
        return await _Planner(deps, order, release, environment, effective, may_read_secrets=secrets).plan()
    except ValuesSourceError as error:
        return error.problem
    except PortError as error:
        return PlanProblem(reasons.CANNOT_EVALUATE, str(error))


class _Planner:
    """Plans one rollback in one cluster. Its methods raise PortError and ValuesSourceError."""

    def __init__(
        self,
        deps: Deps,
        order: RollbackOrder,
        release: Release,
        environment: Environment,
        effective: EffectiveEnvironment,
        *,
        may_read_secrets: bool,
    ) -> None:
        self._deps, self._order, self._release = deps, order, release
        self._environment, self._effective = environment, effective.in_cluster(environment.cluster)
        self._may_read_secrets = may_read_secrets
        self._stack, self._application = environment.metadata.namespace, release.spec.application
        self._target = environment.target_namespace(self._application)
        self._running: dict[str, StoredRevision] = {}
        self._todays_paths: frozenset[str] | None = None
        # ``begun_with`` is the digest of the plan with which the rollback began; None until it begins.
        begun = order.promotion.status.plan if order.promotion is not None and order.begun_with else None
        self._began_as = begun.rollback if begun is not None else None
        self._begun_images = {image for each in (begun.components if begun else ()) for image in each.images}

    async def plan(self) -> Planned | PlanProblem:
        """Keep the secret values that run if that is wanted and possible, and restore the revisions otherwise."""
        components = await self._read_components()
        if isinstance(components, PlanProblem):
            return components
        order, differing = self._order, [each for each in components if each.changed]
        if order.begun_with is not None and self._began_as is None:
            # An earlier version of Lockflight began it, and always restored the revisions.
            return _without_way(await self._assemble(components, (), None))
        if not differing:
            return await self._assemble(components, (), None)
        tool = tool_in(self._effective.spec.deployer, self._environment.cluster)
        cause = why_revisions_return(order, self._release, (each.way for each in differing), tool)
        cause = cause or (SecretsOutcome.UNKNOWN if any(each.is_unknown for each in differing) else None)
        if cause is not None:
            return await self._assemble(components, (), cause)
        if self._began_as is not None:
            return await self._continue(components, differing, self._began_as)
        keeping = await self._assemble(components, differing, None)
        if isinstance(keeping, Planned):
            return keeping
        is_unavailable = keeping.reason in CHART_UNAVAILABLE
        return await self._assemble(
            components, (), SecretsOutcome.CHART_UNAVAILABLE if is_unavailable else SecretsOutcome.RENDER_FAILED
        )

    async def _continue(
        self, components: Sequence[_Component], differing: Sequence[_Component], began_as: RollbackWay
    ) -> Planned | PlanProblem:
        """Plan a rollback that has begun, without switching between restoring revisions and rendering charts.

        For example, it began to restore revisions while the registry was down. Rendering the chart once the registry is
        back would give another digest than the one that it began with.
        """
        cause = began_as.secrets if began_as.drops_secrets else SecretsOutcome.RENDER_FAILED
        restoring = await self._assemble(components, (), cause)
        if isinstance(restoring, Planned) and restoring.plan.digest == self._order.begun_with:
            return restoring
        keeping = await self._assemble(components, differing, None)
        if isinstance(keeping, Planned):
            return keeping
        advice = "to restore the earlier secret values instead, abort the rollback, and order it again"
        return replace(keeping, message=f"{keeping.message}; {advice}")

    async def _read_components(self) -> Sequence[_Component] | PlanProblem:
        parts = self._release.spec.parts(self._effective.name)
        returns = returns_of(self._order, self._release, [part.helm_release(self._application) for part in parts])
        for revision in running_before(self._order):
            # What cannot be read must not keep anybody from going back.
            if isinstance(found := await self._read(revision), StoredRevision):
                self._running[revision.helm_release] = found
        components = []
        for part, way in zip(parts, returns, strict=True):
            stored = await self._read(way.target) if way.target is not None else None
            if isinstance(stored, PlanProblem):
                return stored
            components.append(await self._with_failed_upgrade(await self._compare(part, way, stored)))
        return components

    async def _with_failed_upgrade(self, each: _Component) -> _Component:
        """Add the secret values that a failed upgrade may have applied, which the rollback will overwrite."""
        if each.changed or each.stored is None or each.way.failed is None:
            return each
        if isinstance(failed := await self._read(each.way.failed), PlanProblem):
            return each
        tried, is_adopted = await self._values_of(failed, each.part, each.stored), self._release.spec.adopts is not None
        changed = changed_secrets(each.earlier, tried.secret, each.stored.recorded.objects, is_adopted=is_adopted)
        return replace(each, changed=changed, is_unknown=bool(changed))

    async def _read(self, revision: Revision) -> StoredRevision | PlanProblem:
        contents = self._order.contents.get((revision.helm_release, revision.revision), "")
        return await read_revision(self._deps, self._target, revision, contents)

    async def _compare(self, part: ChartComponent, way: Return, stored: StoredRevision | None) -> _Component:
        """Compare the secret values that run with those of ``stored``, the revision to return to, if there is one."""
        running = self._running.get(way.helm_release)
        if stored is None:
            # All components get the same Secrets, so for one that does not run, the others show the secret values.
            intact = [each for each in ([running] if running else self._running.values()) if each.is_intact]
            deployed = [await self._values_of(each, part, None) for each in intact]
            secrets = {path: value for each in deployed for path, value in each.secret.items()}
            return _Component(part, way, None, DeployedValues(), secrets, (), is_unknown=False)
        earlier = await self._values_of(stored, part, running)
        now = await self._values_of(running, part, stored) if running is not None else DeployedValues()
        objects, is_adopted = stored.recorded.objects, self._release.spec.adopts is not None
        if way.is_done or way.running in (None, way.target):
            return _Component(part, way, stored, earlier, now.secret, (), is_unknown=False)
        changed = changed_secrets(earlier, now.secret, objects, is_adopted=is_adopted)
        if running is None:
            changed = sorted(map(to_pointer, earlier.secret))
            return _Component(part, way, stored, earlier, {}, changed, is_unknown=True)
        generated = keys_of_revision(self._deps, self._target, running.revision) or {}
        changed += changed_generated(objects, running.recorded.objects, generated, self._target)
        is_unknown = not (running.is_intact and stored.is_intact)
        if running.secret_paths is None and not now.paths and self._may_have_secrets(running):
            then = by_path(earlier.values)
            changed += sorted(to_pointer(path) for path, value in now.doubtful.items() if then.get(path) != value)
            is_unknown = True
        return _Component(part, way, stored, earlier, now.secret, changed, is_unknown)

    def _may_have_secrets(self, stored: StoredRevision) -> bool:
        planned = stored.planned
        return planned.uses_secrets if planned is not None else bool(self._effective.spec.secrets(self._application))

    async def _values_of(
        self, stored: StoredRevision, part: ChartComponent, other: StoredRevision | None
    ) -> DeployedValues:
        """Return a revision's values. If it is not known which are secret, use ``other`` and today's Secrets."""
        if stored.secret_paths is not None:
            return DeployedValues(stored.recorded.values, stored.secret_paths)
        paths = {*((other.secret_paths if other is not None else None) or ()), *await self._read_todays_paths()}
        public = merge_layers(self._release, part, self._effective.name, self._effective.spec, ()).values
        return DeployedValues(stored.recorded.values, paths, public)

    async def _read_todays_paths(self) -> frozenset[str]:
        """Return digests of the keys in today's Secrets; none if they are unreadable, so as not to wait."""
        if self._todays_paths is None:
            self._todays_paths = frozenset()
            with suppress(ValuesSourceError, RefusedError):
                sources = await read_sources(self._deps, self._stack, self._effective, application=self._application)
                secret = (each.values for each in sources if each.secret)
                self._todays_paths = frozenset(path_digest(path) for each in secret for path in by_path(each))
        return self._todays_paths

    async def _todays_sources(self, running: Leaves) -> Sequence[Source]:
        """For a component without a revision: today's sources, with the secret values that run in place of today's."""
        deps, effective, application = self._deps, self._effective, self._application
        if self._release.spec.adopts is not None:
            return ()
        try:
            sources = await read_sources(
                deps, self._stack, effective, secrets=self._may_read_secrets, application=application
            )
        except ValuesSourceError as error:
            if not running or error.problem.reason == reasons.SECRETS_NOT_READ:
                raise
            public = [each for each in effective.spec.sources(application) if each.kind != "Secret"]
            sources = await read_list(deps, self._stack, effective.name, "spec", public)

        def as_it_runs(source: Source) -> Source:
            kept = nested({path: running[path] for path in by_path(source.values) if path in running})
            return replace(source, values=merge_values(source.values, kept)) if source.secret else source

        present = {path for each in sources for path in by_path(each.values)}
        gone = nested({path: value for path, value in running.items() if path not in present})
        return [*map(as_it_runs, sources), *([Source(_RUNNING, gone, secret=True)] if gone else [])]

    async def _render(self, components: Sequence[_Component]) -> Planned | PlanProblem:
        """The plan of only these components, from their charts."""
        given, images = dict[str, GivenValues](), set(self._begun_images)
        for each in components:
            if each.stored is None:
                given[each.part.name] = GivenValues(await self._todays_sources(each.secrets))
                continue
            name, secret = each.way.helm_release, nested({**each.earlier.secret, **each.secrets})
            earlier = Source(f"Helm's history of {name}", each.earlier.values, secret=False)
            kept = [Source(f"{_RUNNING} in {name}", secret, secret=True)] if secret else []
            given[each.part.name] = GivenValues([earlier, *kept], is_complete=True)
            images.update(image for obj in each.stored.recorded.objects for image in images_of(obj))
        return await plan_for(
            self._deps,
            self._stack,
            self._release,
            self._environment,
            self._effective,
            self._target,
            secrets=self._may_read_secrets,
            kept_images=images,
            given=given,
        )

    async def _assemble(
        self, components: Sequence[_Component], keeping: Sequence[_Component], cause: SecretsOutcome | None
    ) -> Planned | PlanProblem:
        """Return the plan that renders some components from their charts, and restores the revisions of the others.

        A component is rendered if Helm has no revision to return to, or if it is in ``keeping``: its password was
        rotated, say, and the new one is to stay. ``cause`` says why the old password comes back instead, if it does.
        """
        release, kept = self._release, {each.part.name for each in keeping}
        from_charts = [each for each in components if each.stored is None or each.part.name in kept]
        rendered = await self._render(from_charts) if from_charts else Planned(Plan(self._target, (), ""), {}, {})
        if isinstance(rendered, PlanProblem):
            return rendered
        parts = [await self._part(each, rendered, cause) for each in components]
        if problem := next((each.component for each in parts if isinstance(each.component, PlanProblem)), None):
            return problem
        names = (each.way.helm_release for each in components if each.part.name in rendered.charts or each.way.is_done)
        plan = replace(
            planning.plan_of_parts(release, self._environment, self._effective, self._target, parts),
            unresolved_images=rendered.plan.unresolved_images,
            secrets_digest=self._secrets_digest(components, cause) or rendered.plan.secrets_digest,
            rollback=self._way(names, components, kept, cause),
        )
        earlier = {each.part.name: each.earlier for each in components if each.stored is not None}
        hidden = {name: nested({**each.doubtful, **each.secret}) for name, each in earlier.items()}
        is_withheld = withholds_secrets(release)
        planned = replace(
            rendered,
            plan=plan,
            values={name: each.values for name, each in earlier.items()} | dict(rendered.values),
            approved={c.part.name: p.approved for c, p in zip(components, parts, strict=True) if p.approved},
            secrets=(*rendered.secrets, *filter(None, hidden.values()), *([{"": WITHHELD}] if is_withheld else [])),
            # The values with made-up secrets, from which ``objects_without_secrets`` renders what people may see.
            disguised={
                name: merge_values(each.values, StandIns().replace(hidden[name], name))
                for name, each in earlier.items()
                if is_withheld or each.doubtful or (each.secret and name not in kept)
            },
            keeping_secrets=frozenset(kept),
            immutable_checks={},
            removal_checks={},
            field_checks={},
        )
        return await self._with_former_digest(await self._checked(planned, components, keeping), components)

    def _way(
        self,
        rendered: Iterable[str],
        components: Sequence[_Component],
        kept: Collection[str],
        cause: SecretsOutcome | None,
    ) -> RollbackWay:
        """Return the ``RollbackWay``, which tells people what is rendered, and which old secret values come back.

        With a ``cause``, all changed secret values come back. Even without one, those in ``gone`` do: if the earlier
        revision had ``db.password`` and the running one has none, there is no newer password to keep.
        """
        changed = [name for each in components for name in each.changed] if cause is not None else []
        gone = sorted(
            to_pointer(path)
            for each in components
            for path in each.earlier.secret
            if each.way.running is not None and path not in each.secrets
        )
        has_secrets = gone or any(each.secrets or each.changed for each in components)
        # A component that this rollback has already deployed is no longer in ``kept``, so ask the first plan about it.
        began_as = self._began_as or RollbackWay()
        running = [obj for each in self._running.values() for obj in each.recorded.objects]
        has_hooks = False
        for each in components:
            objects, is_kept = each.stored.recorded.objects if each.stored else (), each.part.name in kept
            outdated = outdated_hook_secrets(objects, running, self._target) if is_kept or each.way.is_done else ()
            gone += (name for name in outdated if is_kept or name in began_as.returning)
            has_hooks |= is_kept and any(map(runs_in_rollback, objects))
        way = rollback_way(rendered, cause or (SecretsOutcome.KEPT if has_secrets else None), [*changed, *gone])
        skips_hooks = began_as.skips_hooks or (has_hooks and self._deps.options.helm_program)
        return way.with_fields(skips_hooks=True) if skips_hooks else way

    async def _part(self, each: _Component, rendered: Planned, cause: SecretsOutcome | None) -> PlannedPart:
        """Return one component's plan: from ``rendered`` if its chart was rendered, or else from its revision."""
        name = each.part.name
        if each.stored is not None and name not in rendered.charts:
            cluster = await planning.cluster_scope(self._deps, self._environment, self._target)
            part = await plan_to_restore(self._release, each.part, each.stored, each.earlier, self._target, cluster)
            if cause is None or not each.changed or isinstance(part.component, PlanProblem):
                return part
            # No digest covers the contents of Secrets, but whoever approves this has to know of it.
            marked = canonical_digest([part.component.manifest_digest, "earlier secret values"])
            return replace(part, component=replace(part.component, manifest_digest=marked))
        rows = zip(rendered.plan.components, rendered.plan.parts, strict=True)
        component, footprint = next(row for row in rows if row[0].name == name)
        if each.stored is not None:
            digest = canonical_digest([each.stored.identity, component.secret_paths])
            # Without any paths, a later plan knows that all of its values may be secret.
            paths = () if each.earlier.doubtful else component.secret_paths
            component = replace(component, values_digest=digest, secret_paths=paths)
        data = tuple(use for use in rendered.plan.data if use.component == name)
        return PlannedPart(component, footprint, rendered.approved[name], data)

    def _secrets_digest(self, components: Sequence[_Component], cause: SecretsOutcome | None) -> str:
        """Return the digest of the secret values that will run after the rollback."""
        restored = [each.stored for each in components if each.stored is not None]
        origins = restored if cause is not None or not self._running else list(self._running.values())
        return next((each.secrets_digest for each in origins if each.secrets_digest), "")

    async def _checked(
        self, planned: Planned, components: Sequence[_Component], keeping: Sequence[_Component]
    ) -> Planned | PlanProblem:
        """Return the plan, unless a component in ``keeping`` cannot be applied. A cached plan keeps its dry runs."""
        stored = [each.stored.recorded.contents if each.stored else "" for each in components]
        key = canonical_digest(["rollback", self._release.metadata.uid, planned.plan.digest, stored])
        cached = self._deps.plan_cache.get(key)
        if cached == planned and cached is not None:
            return cached
        for each in keeping:
            if planned.unsupported or not await self._can_apply(planned, each):
                message = f"component {each.part.name} cannot be applied with the secret values that run"
                return PlanProblem(reasons.RENDER_FAILED, message)
        self._deps.plan_cache.put(key, planned)
        return planned

    async def _can_apply(self, planned: Planned, each: _Component) -> bool:
        """Whether the chart renders the planned objects and verified images with the real secret values."""
        name = each.part.name
        row = next(row for row in planned.plan.components if row.name == name)
        objects = each.stored.recorded.objects if each.stored is not None else ()
        if await asyncio.to_thread(_has_other_images, planned, name, objects):
            return False
        apis = apis_before(planned, row, _UPGRADE)
        job = render_job(self._release, each.part, planned.charts[name], planned.values[name], self._target, apis)
        job = replace(job, images=planned.images.references, revision=_UPGRADE)
        try:
            real = await render(self._deps, job)
            if row.unstable:
                return True
            with_stand_ins = await render(self._deps, replace(job, values=planned.rendered_with[name]))
            return not await asyncio.to_thread(find_unapproved_difference, with_stand_ins, real, planned.stand_ins)
        except RenderError, ChartError, SecretsRepeatedError:
            return False

    async def _with_former_digest(
        self, planned: Planned | PlanProblem, components: Sequence[_Component]
    ) -> Planned | PlanProblem:
        """Return the plan with the digest under which it was begun or approved, where that is known to mean the same.

        For example, a rollback is approved on Monday, and Lockflight is upgraded on Tuesday and computes another digest
        for the same revisions. That would void the approval, or fail a rollback that is under way. In case of doubt,
        the plan keeps today's digest.
        """
        order, environment = self._order, self._environment
        if isinstance(planned, PlanProblem):
            return planned
        # A begun rollback that only restores revisions keeps its digest if it is over in this cluster, or if an earlier
        # version of Lockflight has begun it.
        if not planned.charts and order.begun_with is not None:
            is_over_here = order.wave is not None and order.wave.state in DONE_WAVE_STATES
            if is_over_here or self._began_as is None:
                return replace(planned, plan=replace(planned.plan, digest=order.begun_with))
        # If secret values have changed since, the former digest does not say what happens to them.
        if environment.cluster or any(each.changed for each in components):
            return planned
        if order.promotion is not None:
            stored = order.promotion.stored_digest(order.change)
        else:
            stored = order.change.stored_digest(self._effective.name) if order.change is not None else None
        # With no revision to return to, it is planned like a deployment, and keeps its digest in the same way.
        if all(each.stored is None for each in components):
            return await with_kept_digest(self._deps, planned, self._release, self._effective, stored)
        plans = order.change.status.plans if order.change is not None and order.change.status.approvals else ()
        approved = order.begun_with or next((p.digest for p in plans if p.environment == self._effective.name), None)
        # No former digest is needed if nobody relies on another one, and none fits a plan that renders a chart.
        if planned.charts or approved in (None, planned.plan.digest):
            return planned
        # Earlier versions of Lockflight computed it from the labels or, if they had the chart, with today's values.
        rows = zip(planned.plan.components, components, strict=True)
        labeled = [PlannedPart(bound_by_labels(component, each.stored)) for component, each in rows if each.stored]
        former = planning.plan_of_parts(self._release, environment, self._effective, self._target, labeled)
        if former.digest != approved:
            today = await plan_for(
                self._deps, self._stack, self._release, environment, self._effective, self._target, secrets=True
            )
            if isinstance(today, Planned):
                today = await with_kept_digest(self._deps, today, self._release, self._effective, stored)
            # That approval only counts if today's values and images are those that the revisions restore.
            if isinstance(today, PlanProblem) or today.plan.digest != approved or not _has_same_values(today, planned):
                return planned
            former = today.plan
        return replace(planned, plan=replace(planned.plan, digest=former.digest, digest_version=former.digest_version))


def _without_way(planned: Planned | PlanProblem) -> Planned | PlanProblem:
    return replace(planned, plan=replace(planned.plan, rollback=None)) if isinstance(planned, Planned) else planned


def _has_same_values(today: Planned, restored: Planned) -> bool:
    """Whether the plan with today's values says the same as the one that restores revisions, with the same images."""
    parts = zip(today.plan.parts, restored.plan.parts, strict=True)
    has_same_values = all(
        {path: digest for path, digest in then.values.items() if path not in now.secret} == now.values
        for now, then in parts
    )
    return has_same_values and not any(
        unplanned_images(today, name, each.of(1).planned) for name, each in restored.approved.items()
    )


def _has_other_images(planned: Planned, component: str, objects: Objects) -> bool:
    """Whether the chart now names an image that the verified revision with ``objects`` did not have."""
    verified = {image for obj in objects for image in images_of(obj)}
    renderings = (planned.approved[component].of(number).planned for number in (1, _UPGRADE))
    return not any({image for obj in each for image in images_of(obj)} <= verified for each in renderings)


def unplanned_images(planned: Planned, component: str, objects: Objects, ignored: Collection[str] = ()) -> list[str]:
    """The images that only the plan of a component has, or only ``objects``, apart from the ``ignored`` objects.

    A revision may have been an installation or an upgrade, so either rendering is enough. Slow: call it in a thread.
    """

    def images(among: Objects) -> set[str]:
        return {image for obj in among if kind_and_name(obj) not in ignored for image in images_of(obj)}

    found = images(objects)
    differences = [sorted(images(planned.approved[component].of(number).planned) ^ found) for number in (1, 2)]
    return min(differences, key=len)


async def objects_without_secrets(deps: Deps, release: Release, planned: Planned) -> Objects:
    """Return the plan's objects as rendered with made-up secret values, except those of charts that fail to render.

    A chart can transform a secret value beyond recognition. So of a revision that had any, people only see the lines
    that these objects have, too.
    """
    objects = list[Manifest]()
    parts = {each.name: each for each in release.spec.parts()}
    for component in planned.plan.components:
        if (values := planned.disguised.get(component.name)) is None:
            objects += (await asyncio.to_thread(planned.approved[component.name].of, _UPGRADE)).planned
            continue
        part = parts[component.name]
        with suppress(ChartError, RenderError):
            chart = await planning.pull_chart(deps, release, part, component.chart_digest)
            job = render_job(release, part, chart, values, planned.plan.namespace)
            objects += await render(deps, replace(job, helm_release=component.helm_release, revision=_UPGRADE))
    return objects
