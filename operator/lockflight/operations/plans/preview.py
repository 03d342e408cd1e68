"""Finds out what Releases and edits of Environments would do to a stack, before they are applied.

It runs the operator's planner and asks its gates, with ports that only read: see ``preview_ports``. Nothing that it
finds is stored or opens a gate.
"""

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import CREATOR_ANNOTATION, Tier, find
from lockflight.api.configuration import ConfigurationState
from lockflight.api.delegation import Delegation
from lockflight.api.environment import Environment
from lockflight.api.in_force import as_written
from lockflight.api.models import AnyObject
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange
from lockflight.insight.plans.preview import Finding, PlanPreview, Preview, Verdict
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.operations.common.errors import ForbiddenError
from lockflight.operations.common.objects import list_all
from lockflight.operations.common.session import Session
from lockflight.operations.plans.preview_ports import Gaps, Inputs, preview_deps
from lockflight.operations.releases.builds import Scope, read_builds
from lockflight.policy.approvals.rights import ASSUMED_RIGHTS
from lockflight.policy.changes.removal_text import describe_refusal, removal_notes
from lockflight.policy.gates.in_advance.obstacles import find_obstacles
from lockflight.policy.gates.in_advance.refusals import OF_TARGET, release_refusals
from lockflight.policy.plans.model import Plan, PlanProblem
from lockflight.policy.plans.removals import with_staying
from lockflight.policy.plans.values.merging import merge_layers
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.releases.fixes.losses import describe_losses
from lockflight.policy.releases.routes.expected import SOMEBODY
from lockflight.policy.rules.unknown_names import unknown_environments
from lockflight.policy.supply_chain.artifacts.rules import artifact_rules
from lockflight.workflow.changes.assess import Assessment, assess, changes_or_problem, judge_patterns
from lockflight.workflow.history.fixes import fix_obstacles
from lockflight.workflow.plans.lost_values import find_lost_values
from lockflight.workflow.plans.rendering import redact
from lockflight.workflow.releases.reconcile import resolve_charts

_NO_ACCESS: Final = (reasons.REGISTRY_REFUSED, reasons.REGISTRY_UNREACHABLE, reasons.CACHE_FULL)
"""Why the user has got no chart, which says nothing about the operator."""


@dataclass(frozen=True, slots=True)
class Proposal:
    """The objects in the files that are for one stack."""

    releases: Sequence[Release]
    environments: Sequence[Environment]
    """Also the baselines."""


def read_stack(app: Session, proposal: Proposal, preview: Preview) -> StackObjects:
    """What the user may read of the stack and of the rules for all stacks. Raises CliError."""
    stack, objects = app.namespace, list[AnyObject](list_all(app, Environment, app.namespace))
    for namespace in dict.fromkeys((stack, app.root)):
        for model in (Environment, ReleaseCalendar, StandardChange, Delegation, ChangeRequest):
            # Few people may read the changes in the operator's namespace, and none is for a release that is new.
            if (model, namespace == stack) in ((Environment, True), (ChangeRequest, False)):
                continue
            try:
                objects += list_all(app, model, namespace)
            except ForbiddenError:
                if model is not Delegation:
                    preview.add(
                        Verdict.NOT_CHECKED, stack, f"each {model.__name__} in {namespace}, which you may not read"
                    )
    applications = {each.spec.application for each in proposal.releases}
    is_about_one = len(applications) == 1 and not proposal.environments
    objects += read_builds(app, stack, Scope(applications.pop()) if is_about_one else None, objects)
    for (kind, _, name), problem in app.unreadable.items():
        preview.add(Verdict.NOT_CHECKED, stack, f"{kind} {name}, which cannot be read: {problem}")
    return StackObjects(stack, app.root, objects, app.now())


class StackPreview:
    """Adds to ``preview`` what the proposal does to one stack."""

    def __init__(self, before: StackObjects, proposal: Proposal, inputs: Inputs, preview: Preview) -> None:
        """The releases of the proposal do not exist yet."""
        self._before, self._inputs, self._preview, self._gaps = before, inputs, preview, Gaps()
        self._new = [_as_created(each, before) for each in proposal.releases]
        self._edits = [each for each in (_as_edited(one, before) for one in proposal.environments) if each]
        self._after = before.including(*self._edits, *self._new)
        self._deps = preview_deps(before, self._after, inputs, self._gaps)
        self._environments = {each.metadata.name: each for each in self._after.store.list(Environment, before.stack)}
        self._places = {
            name: effective
            for name, effective in sorted(self._after.effective_environments.items(), key=lambda e: e[1].spec.tier.rank)
            if effective.spec.tier is not Tier.LOCAL and not effective.spec.retired
        }

    async def run(self) -> None:
        """Add all findings and plans to the preview. Raises CliError if the API server does not answer."""
        self._check_edits()
        # A fix needs the digests of its base, which may be new, too.
        releases = await asyncio.gather(*map(self._resolved, self._new))
        ordinary, fixes = (
            [each for each in releases if bool(each.spec.based_on) is is_fix] for is_fix in (False, True)
        )
        for jobs in (
            [*self._with_new_values(), *((each, name) for each in ordinary for name in self._places)],
            [(each, name) for each in fixes for name in self._places],
        ):
            for found in await asyncio.gather(*(self._in_environment(*job) for job in jobs)):
                self._preview.extend(found)
        if self._gaps.images:
            problem = "their registries do not answer, or refuse your login"
            text = f"whether these images exist, and their digests, because {problem}"
            self._preview.add(
                Verdict.NOT_CHECKED, self._before.stack, f"{text}: {join_names(sorted(self._gaps.images))}"
            )

    def _check_edits(self) -> None:
        for edit in self._edits:
            subject, stored = _subject(edit), self._before.store.get(Environment, *_key(edit))
            self._preview.subjects.append(subject)
            if stored is not None and stored.status.in_force is not None:
                self._preview.add(Verdict.WARNING, subject, "the edit takes effect once it is approved as a rule")
        for name, effective in self._after.effective_environments.items():
            earlier = self._before.effective_environments.get(name)
            for problem in effective.problems:
                is_new = earlier is None or problem not in earlier.problems
                subject = _subject(self._environments[name])
                self._preview.add(
                    Verdict.REFUSED if is_new else Verdict.WARNING, subject, f"its gates stay closed: {problem}"
                )

    def _with_new_values(self) -> Iterator[tuple[Release, str]]:
        """Yield each running release with its environment, where the files only change its values or its target."""
        renewed, stack = {each.spec.application for each in self._new}, self._before.stack
        for name, effective in self._places.items():
            for running in dict.fromkeys(row.release for row in self._environments[name].status.targets):
                release = self._after.store.get(Release, stack, running)
                if release is None or release.spec.application in renewed:
                    continue
                sources = effective.spec.all_sources(release.spec.application)
                in_files = {(stack, each.name) for each in sources if each.kind == "ConfigMap"} & set(
                    self._inputs.config_maps
                )
                earlier = self._before.effective_environments[name]
                if in_files or _inputs_of(release, effective) != _inputs_of(release, earlier):
                    yield release, name

    async def _resolved(self, release: Release) -> Release:
        """The new release with the digests of its charts, if they can be pulled."""
        subject, add = _subject(release), self._preview.add
        self._preview.subjects.append(subject)
        status, _ = await resolve_charts(self._deps, release)
        if status.digest is None and (ready := find(status.conditions, reasons.READY)):
            add(Verdict.UNKNOWN if ready.reason in _NO_ACCESS else Verdict.REFUSED, subject, ready.message)
        if unknown := unknown_environments(release, self._environments):
            add(Verdict.WARNING, subject, unknown)
        running = {
            name: found
            for name, environment in self._environments.items()
            for row in environment.targets_of(release.spec.application)
            if (found := self._after.store.get(Release, self._after.stack, row.release))
        }
        for loss in describe_losses(release, running, self._places, is_urgent=release.spec.based_on is not None):
            add(Verdict.WARNING, subject, loss)
        resolved = release.with_fields(metadata=release.metadata.with_fields(resource_version="2"), status=status)
        self._after.store.put(resolved)
        return resolved

    async def _in_environment(self, release: Release, name: str) -> list[Finding | PlanPreview]:
        environment, effective, subject = self._environments[name], self._places[name], _subject(release)
        if release.spec.adopts and release.awaits_adoption:
            text = "whether it describes what runs, which only Helm's storage tells"
            return [Finding(Verdict.NOT_CHECKED, subject, text, (name,))] if name == release.spec.adopts else []
        assessed = await assess(self._deps, release, environment, effective) if release.status.digest else None
        clusters = (assessed.by_cluster.values() or (assessed,)) if isinstance(assessed, Assessment) else ()
        is_new = any(each.metadata.name == release.metadata.name for each in self._new)
        found = [*self._refusals(release, name, clusters)] if is_new else []
        found += await self._lost_values(release, name)
        unread = self._unread_sources(release, effective) if assessed else ""
        results: list[Finding | PlanPreview] = []
        if isinstance(assessed, PlanProblem):
            results.append(self._without_plan(release, name, assessed, unread))
        elif assessed is not None:
            found += (each for cluster in clusters for each in self._of_cluster(cluster, environment))
            found += [(Verdict.NOT_CHECKED, f"the values in {unread}")] if unread else []
            plan = await self._plan(assessed, clusters, effective, is_new=is_new)
            if is_new or plan.changes != ():
                results.append(plan)
            else:
                found.clear()
            differences = (each.delta for each in clusters if not isinstance(each.delta, str))
            if plan.changes == () and (
                names := join_names(sorted({p for each in differences for _, p in each.values}))
            ):
                found.append(
                    (Verdict.WARNING, f"the values {names} change no object: compare their names with the chart")
                )
        return [*(Finding(verdict, subject, message, (name,)) for verdict, message in found), *results]

    def _refusals(self, release: Release, name: str, clusters: Iterable[Assessment]) -> Iterator[tuple[Verdict, str]]:
        """What the gates say against a new release. Tests and approvals that are merely missing do not count."""
        effective, now = self._places[name], self._after.now()
        denials = list(release_refusals(self._after.forecast_input(release, name).gate_input, now))
        for each in denials:
            # Under an emergency, a fix displaces a higher version that is being tested.
            may_displace = (
                each.gate in OF_TARGET and release.spec.based_on and effective.spec.tier is not Tier.PRODUCTION
            )
            yield Verdict.WARNING if may_displace else Verdict.REFUSED, each.verdict.message
        one, rules = {name: self._environments[name]}, {name: effective}
        obstacles = list(fix_obstacles(self._deps, release, one, rules))
        for plans in [{name: self._with_known_images(each.plan)} for each in clusters] or [{}]:
            obstacles += find_obstacles(release, one, rules, plans, ASSUMED_RIGHTS, now)
        said = {each.gate for each in denials}
        yield from ((Verdict.REFUSED, each.message) for each in obstacles if each.gate not in said)
        if artifact_rules(effective):
            yield Verdict.NOT_CHECKED, "the signatures of its charts and images"
        if effective.spec.entry and effective.spec.entry.reviews:
            yield Verdict.NOT_CHECKED, "what the Git server says about its commit, branch, and tag"

    def _with_known_images(self, plan: Plan) -> Plan:
        """Leave out the images for which only this user has got no digest, so that no gate objects to them."""
        unknown = self._gaps.images
        components = (replace(c, images=tuple(i for i in c.images if i not in unknown)) for c in plan.components)
        unresolved = {image: why for image, why in plan.unresolved_images.items() if image not in unknown}
        return replace(plan, components=tuple(components), unresolved_images=unresolved)

    async def _lost_values(self, release: Release, name: str) -> list[tuple[Verdict, str]]:
        async def never(*_: object) -> bool:
            return False

        environment, effective = self._environments[name], self._places[name]
        found = await find_lost_values(self._deps, release, environment, effective, may_read_secrets=never)
        has_read_all = not any(kind == "ConfigMap" for kind, _ in self._gaps.sources)
        return [
            (Verdict.REFUSED if has_read_all and each.stops(is_emergency=False) else Verdict.WARNING, each.message)
            for each in (() if isinstance(found, PlanProblem) else found)
        ]

    def _unread_sources(self, release: Release, effective: EffectiveEnvironment) -> str:
        names = {(each.kind, each.name) for each in effective.spec.all_sources(release.spec.application)}
        names &= self._gaps.sources
        return ", ".join(map(" ".join, sorted(names)))

    def _without_plan(self, release: Release, name: str, problem: PlanProblem, unread: str) -> Finding:
        verdict, message, quiet = Verdict.REFUSED, problem.message, None
        if problem.reason in (*_NO_ACCESS, reasons.CANNOT_EVALUATE):
            verdict = Verdict.UNKNOWN
        elif problem.reason == reasons.RENDER_FAILED:
            if unread:
                advice = "; --example-values stands in for Secrets" if "Secret " in unread else ""
                verdict, message = (
                    Verdict.UNKNOWN,
                    f"it does not render without the values in {unread}{advice}: {message}",
                )
            # Helm quotes the values that it refuses.
            quiet = redact(message, self._gaps.refused_values)
        return Finding(verdict, _subject(release), message, (name,), quiet)

    def _of_cluster(self, assessed: Assessment, environment: Environment) -> Iterator[tuple[Verdict, str]]:
        target, application = assessed.plan.namespace, assessed.application
        for refusal in filter(None, (describe_refusal(assessed.removals), assessed.planned.unsupported)):
            yield Verdict.REFUSED, refusal
        if problem := self._gaps.running.get((target, application)):
            verdict = Verdict.UNKNOWN if problem.reason in _NO_ACCESS else Verdict.NOT_CHECKED
            cause = "it does not render with the values that you can read"
            yield verdict, f"what runs now: {cause if problem.reason == reasons.RENDER_FAILED else problem.message}"
        if environment.clusters or environment.cluster:
            yield Verdict.NOT_CHECKED, "the version and the APIs of its clusters: the charts have seen those of the hub"
        if target in self._gaps.lookups:
            yield Verdict.NOT_CHECKED, "what the chart finds with lookup, such as a password that it keeps"
        if objects := self._gaps.updates.get(target):
            yield Verdict.NOT_CHECKED, f"whether immutable fields change in {join_names(sorted(objects))}"
        if environment.is_unknown(application):
            yield Verdict.NOT_CHECKED, "what runs now, which the operator does not know either"
        if any(each.application == application and each.digest for each in environment.status.drift):
            yield Verdict.NOT_CHECKED, "what was changed by hand, which a deployment resets"
        for row in environment.status.configuration:
            if row.application == application and row.state is ConfigurationState.PENDING:
                yield Verdict.NOT_CHECKED, "what earlier edits of values change, which still wait for a promotion"

    async def _plan(
        self, assessed: Assessment, clusters: Iterable[Assessment], effective: EffectiveEnvironment, *, is_new: bool
    ) -> PlanPreview:
        release, changes = assessed.release, await changes_or_problem(self._deps, assessed)
        shown = PlanPreview(*_key(release), assessed.environment, is_new)
        deltas = [with_staying(each.delta, each.removals) for each in clusters if not isinstance(each.delta, str)]
        if isinstance(changes, str) or len(deltas) < len(assessed.by_cluster or [assessed]):
            return shown
        # A refusal is among the findings.
        notes = list(removal_notes(assessed.removals))[bool(describe_refusal(assessed.removals)) :]
        summary = "; ".join(dict.fromkeys(part for each in deltas for part in each.summary_parts))
        shown = replace(shown, summary=summary, changes=tuple(changes), notes=tuple(notes))
        if effective.spec.change_control is None:
            return shown
        verdicts = [each async for each in judge_patterns(self._deps, assessed, effective)]
        fits = next((standard.metadata.name for standard, verdict in verdicts if verdict.open), None)
        misfits = (
            verdict.message
            for standard, verdict in verdicts
            if assessed.application in standard.spec.pattern.applications
        )
        return replace(shown, risk=assessed.risk, pattern=fits, misfits=() if fits else tuple(misfits))


def _key(obj: Release | Environment) -> tuple[str, str]:
    return obj.metadata.namespace, obj.metadata.name


def _subject(obj: Release | Environment) -> str:
    return f"{obj.kind} {'/'.join(_key(obj))}"


def _as_created(release: Release, objects: StackObjects) -> Release:
    """Return the release as if it were created, by somebody who has the rights that its evidence needs."""
    metadata = release.metadata.with_fields(
        uid=_subject(release),
        generation=1,
        resource_version="1",
        creation_timestamp=objects.now(),
        annotations={CREATOR_ANNOTATION: SOMEBODY},
    )
    return release.with_fields(metadata=metadata)


def _as_edited(environment: Environment, objects: StackObjects) -> Environment | None:
    """The environment once the file is applied and approved; None if that is in force already."""
    stored = objects.store.get(Environment, *_key(environment))
    if stored is None:
        metadata = environment.metadata.with_fields(uid=_subject(environment), creation_timestamp=objects.now())
        return environment.with_fields(metadata=metadata)
    return None if stored.spec == environment.spec else as_written(stored).with_fields(spec=environment.spec)


def _inputs_of(release: Release, effective: EffectiveEnvironment) -> object:
    """All that an environment adds to the objects of a release."""
    return [
        (
            (each.spec.target, each.spec.deployer, each.spec.sources(release.spec.application)),
            [merge_layers(release, part, each.name, each.spec, ()).values for part in release.spec.parts()],
        )
        for each in effective.by_cluster()
    ]
