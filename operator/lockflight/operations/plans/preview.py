"""Finds out what Releases and edits of Environments would do to a stack, before they are applied.

It runs the operator's planner and asks its gates, with ports that only read: see ``preview_ports``. Nothing that it
finds is stored or opens a gate.
"""

import asyncio
import re
from collections.abc import Awaitable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import combinations, islice
from typing import Final

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.cluster import Cluster
from lockflight.api.common import CREATOR_ANNOTATION, Tier, find
from lockflight.api.configuration import ConfigurationState
from lockflight.api.delegation import Delegation
from lockflight.api.environment import Environment
from lockflight.api.in_force import as_written
from lockflight.api.models import AnyObject
from lockflight.api.promotion import Outcome
from lockflight.api.release import DeploymentRecord, Release
from lockflight.api.release_record import UsedVersion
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
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.common.verdicts import NamedVerdict
from lockflight.policy.gates import evaluate
from lockflight.policy.gates.in_advance.obstacles import find_obstacles
from lockflight.policy.gates.in_advance.refusals import OF_TARGET, release_refusals
from lockflight.policy.gates.version import VERSION_REUSED
from lockflight.policy.plans.difference import PlanDifference
from lockflight.policy.plans.model import Plan, PlanProblem
from lockflight.policy.plans.removals import with_staying
from lockflight.policy.plans.values.merging import merge_layers
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, with_observed
from lockflight.policy.promotions.status_text import describe_bought, join_names
from lockflight.policy.releases.fixes.losses import describe_losses
from lockflight.policy.releases.routes.bought import chart_sources
from lockflight.policy.releases.routes.expected import SOMEBODY
from lockflight.policy.supply_chain.artifacts.rules import artifact_rules
from lockflight.policy.supply_chain.reviews.claims import refused_claims
from lockflight.policy.targets.clusters.readiness import cluster_problem
from lockflight.workflow.audit.release_record import used_versions
from lockflight.workflow.changes.assess import Assessment, assess, changes_or_problem, judge_patterns
from lockflight.workflow.gates.stored_input import in_cluster
from lockflight.workflow.history.fixes import fix_obstacles
from lockflight.workflow.plans.lost_values import find_lost_values
from lockflight.workflow.plans.rendering import redact
from lockflight.workflow.releases.reconcile import resolve_charts

_NO_ACCESS: Final = (reasons.REGISTRY_REFUSED, reasons.REGISTRY_UNREACHABLE, reasons.CACHE_FULL)
"""The reasons why the user could not pull a chart. The operator may still be able to."""
_NEEDS_OTHER_FILES: Final = (reasons.IMAGE_NOT_TESTED_UPSTREAM, reasons.IMAGE_NOT_RESOLVED, reasons.BASE_MISSING)
"""The reasons for waiting that no test or approval ends, so that a preview reports them as refusals."""
_MADE_UP_DIGEST: Final = re.compile("@sha256:0{32}[0-9a-f]{32}")


@dataclass(frozen=True, slots=True)
class Proposal:
    """The objects in the files that are for one stack."""

    releases: Sequence[Release]
    environments: Sequence[Environment]
    """Also the baselines."""
    only: Sequence[str] = ()
    """The environments that are asked about. Empty for all."""


@dataclass(frozen=True, slots=True)
class _Case:
    """A release in one environment."""

    release: Release
    environment: Environment
    effective: EffectiveEnvironment
    is_new: bool
    assessed: Assessment | PlanProblem | None
    """The plan, or why there is none. None if charts are missing, or if the release runs there with the same values."""

    @property
    def clusters(self) -> Sequence[Assessment]:
        assessed = self.assessed
        return tuple(assessed.by_cluster.values() or (assessed,)) if isinstance(assessed, Assessment) else ()

    def finding(self, verdict: Verdict, message: str, without_values: str | None = None) -> Finding:
        return Finding(verdict, _subject(self.release), message, (self.effective.name,), without_values)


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
                # Without the baselines, most rules are missing.
                verdict = Verdict.UNKNOWN if model is Environment else Verdict.NOT_CHECKED
                if model is not Delegation:
                    preview.add(verdict, stack, f"each {model.__name__} in {namespace}, which you may not read")
    applications = {each.spec.application for each in proposal.releases}
    is_about_one = len(applications) == 1 and not proposal.environments
    objects += read_builds(app, stack, Scope(applications.pop()) if is_about_one else None, objects)
    for (kind, _, name), problem in app.unreadable.items():
        preview.add(Verdict.NOT_CHECKED, stack, f"{kind} {name}, which cannot be read: {problem}")
    return StackObjects(stack, app.root, objects, app.now())


def check_clusters(app: Session, before: StackObjects, proposal: Proposal, preview: Preview) -> None:
    """Look for the clusters that the proposal names, and that the stack does not use yet. Raises CliError."""
    used = {"", *(each.cluster for one in before.store.list(Environment, before.stack) for each in one.by_cluster())}
    new = [each for one in proposal.environments for each in one.by_cluster() if each.cluster not in used]
    try:
        known = [each.metadata.name for each in list_all(app, Cluster, app.root)] if new else []
    except ForbiddenError:
        # That takes more than a job in a stack, and no preview may fail for ever because a cluster is new.
        for each in new:
            doubt = f"no environment uses cluster {each.cluster} yet, and you may not read whether it exists"
            preview.add(Verdict.WARNING, _subject(each), f"{doubt}: check its name")
        return
    for each in new:
        if each.cluster not in known and (problem := cluster_problem(each, None, known, app.root)):
            preview.add(Verdict.REFUSED, _subject(each), f"its gates stay closed: {problem.message}")


class StackPreview:
    """Adds to ``preview`` what the proposal does to one stack."""

    def __init__(self, before: StackObjects, proposal: Proposal, inputs: Inputs, preview: Preview) -> None:
        """The releases of the proposal do not exist yet."""
        self._before, self._inputs, self._preview, self._gaps = before, inputs, preview, Gaps()
        self._only = proposal.only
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
        new = [each for each in await asyncio.gather(*map(self._resolved, self._new)) if not each.spec.adopts]
        self._check_versions(new)
        cases = await asyncio.gather(*self._running_releases())
        # A fix takes the digests of images from its base, which may be new, too.
        for is_fix in (False, True):
            releases = (each for each in new if bool(each.spec.based_on) is is_fix)
            cases += await asyncio.gather(
                *(self._case(each, name, is_new=True) for each in releases for name in self._places)
            )
        for plan in (each.plan for case in cases for each in case.clusters):
            self._preview.images.update(plan.images, plan.other_images, plan.unresolved_images)
        self._preview.images.update(self._gaps.images)
        asked = (each for each in cases if not self._only or each.effective.name in self._only)
        for found in await asyncio.gather(*(self._judged(each, cases) for each in asked)):
            self._preview.extend(found)
        if names := join_names(sorted(self._gaps.images)):
            text = f"the digests of these images, whose registries do not answer or refuse your login: {names}"
            self._preview.add(Verdict.NOT_CHECKED, self._before.stack, text)

    def _check_edits(self) -> None:
        for edit in self._edits:
            subject, stored = _subject(edit), self._before.store.get(Environment, *_key(edit))
            self._preview.subjects.append(subject)
            if stored is None:
                self._preview.add(Verdict.WARNING, subject, "it does not exist yet, so this adds an environment")
            elif stored.status.in_force is not None:
                self._preview.add(Verdict.WARNING, subject, "the edit takes effect once it is approved as a rule")
        for name, effective in self._after.effective_environments.items():
            earlier = self._before.effective_environments.get(name)
            for problem in effective.problems:
                is_new = earlier is None or problem not in earlier.problems
                subject = _subject(self._environments[name])
                self._preview.add(
                    Verdict.REFUSED if is_new else Verdict.WARNING, subject, f"its gates stay closed: {problem}"
                )

    def _check_versions(self, new: Sequence[Release]) -> None:
        """Refuse other content under one version, as gate Version will once either release has reached UAT."""
        tiers = (each.spec.tier for name, each in self._places.items() if not self._only or name in self._only)
        if not any(tier.rank >= Tier.UAT.rank for tier in tiers):
            return
        for one, other in combinations((each for each in new if each.status.digest), 2):
            is_same = (one.spec.application, one.spec.version) == (other.spec.application, other.spec.version)
            if is_same and one.status.digest != other.status.digest:
                message = (
                    f"{one.metadata.name} has version {one.spec.version}, too, with other content, and only one of "
                    "them can get past UAT: give this one another version"
                )
                self._preview.add(Verdict.REFUSED, _subject(other), message)

    def _running_releases(self) -> Iterator[Awaitable[_Case]]:
        """What runs where the files edit the environment or its ConfigMaps, and bring no new release."""
        renewed, stack = {each.spec.application for each in self._new}, self._before.stack
        for name, effective in self._places.items():
            for running in dict.fromkeys(row.release for row in self._environments[name].status.targets):
                release = self._after.store.get(Release, stack, running)
                if release is None or release.spec.application in renewed:
                    continue
                earlier, sources = (
                    self._before.effective_environments[name],
                    effective.spec.all_sources(release.spec.application),
                )
                in_files = any(
                    each.kind == "ConfigMap" and (stack, each.name) in self._inputs.config_maps for each in sources
                )
                differs = in_files or _inputs_of(release, effective) != _inputs_of(release, earlier)
                # Values under a misspelled name reach no release, and stop the one that they were meant for.
                if differs or effective.spec != earlier.spec:
                    yield self._case(release, name, is_new=False, differs=differs)

    async def _case(self, release: Release, name: str, *, is_new: bool, differs: bool = True) -> _Case:
        environment, effective, needs_plan = (
            self._environments[name],
            self._places[name],
            differs and release.status.digest,
        )
        assessed = await assess(self._deps, release, environment, effective) if needs_plan else None
        return _Case(release, environment, effective, is_new, assessed)

    async def _resolved(self, release: Release) -> Release:
        """The new release with the digests of its charts, if they can be pulled."""
        subject, add = _subject(release), self._preview.add
        self._preview.subjects.append(subject)
        status, _ = await resolve_charts(self._deps, release)
        if status.digest is None and (ready := find(status.conditions, reasons.READY)):
            add(Verdict.UNKNOWN if ready.reason in _NO_ACCESS else Verdict.REFUSED, subject, ready.message)
        if release.spec.adopts:
            add(Verdict.NOT_CHECKED, subject, "whether it describes what runs, which only Helm's storage tells")
        running = {
            name: found
            for name, environment in self._environments.items()
            for row in environment.parts_of(release.spec.application)
            if (found := self._after.store.get(Release, self._after.stack, row.release))
        }
        for loss in describe_losses(release, running, self._places, is_urgent=release.spec.based_on is not None):
            add(Verdict.WARNING, subject, loss)
        resolved = release.with_fields(metadata=release.metadata.with_fields(resource_version="2"), status=status)
        self._after.store.put(resolved)
        return resolved

    async def _judged(self, case: _Case, cases: Sequence[_Case]) -> list[Finding | PlanPreview]:
        """All that is to be said about a release in one environment."""
        used = await used_versions(self._deps, case.release)
        found = [*self._refusals(case, cases, used), *await self._lost_values(case)]
        sources = case.effective.spec.all_sources(case.release.spec.application)
        unread = ", ".join(map(" ".join, sorted({(each.kind, each.name) for each in sources} & self._gaps.sources)))
        if not isinstance(case.assessed, Assessment):
            problems = [self._without_plan(case, case.assessed, unread)] if case.assessed else []
            return [*(case.finding(*each) for each in found), *problems]
        plan = await self._plan(case.assessed, case.clusters, case.effective, is_new=case.is_new)
        found += (each for cluster in case.clusters for each in self._of_cluster(cluster, case.environment))
        found += [(Verdict.NOT_CHECKED, f"the values in {unread}")] if unread else []
        differences = (each.delta for each in case.clusters if isinstance(each.delta, PlanDifference))
        if plan.changes == () and (values := sorted({pointer for each in differences for _, pointer in each.values})):
            found.append((Verdict.WARNING, f"the values {join_names(values)} change no object: check their names"))
        if plan.changes == () and not case.is_new:
            return [case.finding(*each) for each in found if each[0] is not Verdict.NOT_CHECKED]
        return [*(case.finding(*each) for each in found), plan]

    def _refusals(
        self, case: _Case, cases: Sequence[_Case], used: tuple[UsedVersion, ...]
    ) -> Iterator[tuple[Verdict, str]]:
        """What the gates say against the release. Tests and approvals that are merely missing do not count."""
        release, effective, name, now = case.release, case.effective, case.effective.name, self._after.now()
        denials = list(self._refusals_of_plans(case, cases))
        if case.is_new:
            s = self._after.forecast_input(release, name).gate_input
            denials += release_refusals(s, now)
            if effective.spec.entry and any(each.gate == reasons.SOURCE for each in denials):
                # The gate stops at the first, but each would cost a version.
                claims = refused_claims(s.request, release, s.objects.releases_by_name, effective.spec.entry)
                denials += (NamedVerdict(reasons.SOURCE, each) for each in islice(claims, 1, None))
            # These two hold whatever runs there, even nothing.
            version = evaluate((reasons.VERSION,), with_observed(s, used_versions=used, revisions=()), now)
            denials += (each for each in version if each.verdict.reason in (VERSION_REUSED, reasons.BASE_MISSING))
        for each in denials:
            # Under an emergency, a fix displaces a higher version that is being tested.
            is_fix_in_test = release.spec.based_on and effective.spec.tier is not Tier.PRODUCTION
            may_displace = is_fix_in_test and each.gate in OF_TARGET and each.verdict.reason != VERSION_REUSED
            verdict = Verdict.WARNING if may_displace else Verdict.REFUSED
            yield verdict, _MADE_UP_DIGEST.sub("", each.verdict.message)
        if not case.is_new:
            return
        one, rules = {name: case.environment}, {name: effective}
        obstacles = list(fix_obstacles(self._deps, release, one, rules))
        for plan in [{name: self._with_digests(each.plan)} for each in case.clusters] or [{}]:
            obstacles += find_obstacles(release, one, rules, plan, ASSUMED_RIGHTS, now)
        said = {each.gate for each in denials}
        yield from ((Verdict.REFUSED, each.message) for each in obstacles if each.gate not in said)
        effective = case.assessed.own_rules(effective) if isinstance(case.assessed, Assessment) else effective
        if artifact_rules(effective):
            yield Verdict.NOT_CHECKED, "the signatures of its charts and images"
        if effective.spec.entry and effective.spec.entry.reviews:
            yield Verdict.NOT_CHECKED, "what the Git server says about its commit, branch, and tag"

    def _refusals_of_plans(self, case: _Case, cases: Sequence[_Case]) -> Iterator[NamedVerdict]:
        """Ask the gates that judge a plan, as if the release had passed the other environments with their plans."""
        release, name, now = case.release, case.effective.name, self._after.now()
        records = {each.name: each for each in release.status.environments}
        for other in (each for each in cases if each.release is release and each is not case and each.clusters):
            theirs = [self._with_digests(each.plan) for each in other.clusters]
            records[other.effective.name] = DeploymentRecord(
                name=other.effective.name,
                environment_uid=other.environment.metadata.uid,
                digest=release.status.digest or "",
                **dict.fromkeys(("deployed_at", "verified_at", "signed_off_at", "running_since"), now),
            ).with_fields(
                images=tuple(image for each in theirs for image in each.images),
                other_images=tuple(image for each in theirs for image in each.other_images),
            )
        passed = release.with_fields(status=release.status.with_fields(environments=tuple(records.values())))
        for each in case.clusters:
            s = in_cluster(self._after.forecast_input(passed, name).gate_input, cluster_of(each.plan.namespace))
            s = with_observed(s, plan=self._with_digests(each.plan), running_footprints=each.running)
            for row in evaluate((reasons.ARTIFACTS, reasons.DATA_POLICY), s, now):
                if row.verdict.outcome is Outcome.DENIED or row.verdict.reason in _NEEDS_OTHER_FILES:
                    yield row

    def _with_digests(self, plan: Plan) -> Plan:
        """Return the plan with made-up digests for images that the user cannot resolve, so that no gate objects."""
        unknown = self._gaps.images & plan.unresolved_images.keys()
        pinned = {image: f"{image}@sha256:{'0' * 32}{canonical_digest(image)[-32:]}" for image in unknown}
        components = (replace(c, images=tuple(pinned.get(each, each) for each in c.images)) for c in plan.components)
        unresolved = {image: why for image, why in plan.unresolved_images.items() if image not in unknown}
        return replace(plan, components=tuple(components), unresolved_images=unresolved)

    async def _lost_values(self, case: _Case) -> list[tuple[Verdict, str]]:
        async def never(*_: object) -> bool:
            return False

        found = await find_lost_values(
            self._deps, case.release, case.environment, case.effective, may_read_secrets=never
        )
        has_read_all = not any(kind == "ConfigMap" for kind, _ in self._gaps.sources)
        return [
            (Verdict.REFUSED if has_read_all and each.stops(is_emergency=False) else Verdict.WARNING, each.message)
            for each in (() if isinstance(found, PlanProblem) else found)
        ]

    def _without_plan(self, case: _Case, problem: PlanProblem, unread: str) -> Finding:
        verdict = Verdict.UNKNOWN if problem.reason in (*_NO_ACCESS, reasons.CANNOT_EVALUATE) else Verdict.REFUSED
        if problem.reason != reasons.RENDER_FAILED:
            return case.finding(verdict, problem.message)
        cause = ""
        if unread:
            advice = "; --example-values stands in for Secrets" if "Secret " in unread else ""
            verdict, cause = Verdict.UNKNOWN, f"it does not render without the values in {unread}{advice}: "
        # Helm quotes the values that it refuses.
        return case.finding(
            verdict, cause + problem.message, cause + redact(problem.message, self._gaps.refused_values)
        )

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
        if assessed.own_rules(effective).is_bought:
            notes.insert(0, f"Bought software {describe_bought(chart_sources(release))}")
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
        return replace(shown, risk=assessed.risk, pattern=fits, misfits=() if fits else tuple(dict.fromkeys(misfits)))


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
