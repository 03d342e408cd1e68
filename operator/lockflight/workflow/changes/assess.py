"""Assess what a change would do in one environment: its plan, the difference from what is running, and the risk."""

import asyncio
import re
from collections.abc import AsyncIterator, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain, groupby
from operator import itemgetter
from typing import Any, Final

from lockflight.api import reasons
from lockflight.api.change_records import Activity
from lockflight.api.changerequest import MAX_ALL_CHANGES, ChangePlan, ChangeRequest
from lockflight.api.common import StoredDigest, shortened
from lockflight.api.environment import Environment
from lockflight.api.promotion import Action
from lockflight.api.release import WITHHELD, Release
from lockflight.api.removals import UNINSTALL, Removal, RemovalOptions
from lockflight.api.replacing import ImmutableChange
from lockflight.api.rollbacks import RollbackWay, worst_way
from lockflight.api.standardchange import StandardChange
from lockflight.policy.approvals.decisions import pattern_approvals
from lockflight.policy.changes import activities
from lockflight.policy.changes.adverse_events import standard_objection
from lockflight.policy.changes.risk import (
    Risk,
    RiskFacts,
    compute_risk,
    failed_watch_in,
    failure_history,
    rollback_rehearsals,
    running_digest,
    used_environments,
)
from lockflight.policy.changes.rollback_strategies import Reversal
from lockflight.policy.changes.standard import PatternTarget, check_pattern
from lockflight.policy.common.request import Request
from lockflight.policy.common.verdicts import Verdict
from lockflight.policy.history.helm import HelmHistory
from lockflight.policy.history.history import History
from lockflight.policy.history.running_revisions import replaced_revisions, running_revisions
from lockflight.policy.history.starting_point import has_withheld_secrets
from lockflight.policy.history.target_status import obsolete_helm_releases
from lockflight.policy.history.way_back import WayBack
from lockflight.policy.plans.adoption import nothing_changes
from lockflight.policy.plans.clusters import changes_in_clusters, once_for_clusters
from lockflight.policy.plans.comparison import compare_objects, fields_of, parts_to_apply
from lockflight.policy.plans.definitions import goes_back
from lockflight.policy.plans.difference import PlanDifference, compare_with_plan, running_version
from lockflight.policy.plans.model import Footprint, Plan, PlanProblem, Revision
from lockflight.policy.plans.pattern_fields import chart_effects
from lockflight.policy.plans.removals import staying_objects, with_staying, worst_first
from lockflight.policy.plans.values.secrecy import MASKED, hide_secrets, secrets_among
from lockflight.policy.plans.values.stand_ins import scalars
from lockflight.policy.plans.whole_difference import (
    WholeChange,
    for_short_list,
    limit_changes,
    pack,
    room_for_plan,
    whole_changes,
)
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, PartialInput, TargetPromotions, with_objects
from lockflight.policy.promotions.rollback import RollbackOrder, deciding_promotion, for_next_attempt, is_for_rollback
from lockflight.policy.promotions.waves import (
    RecordedDeployment,
    common_digest,
    promotions_in,
    recorded_deployment,
    without_nothing_to_remove,
)
from lockflight.policy.releases.services import service_of
from lockflight.policy.targets.handovers import describe_takeovers
from lockflight.ports.errors import PortError
from lockflight.workflow.audit.release_record import adverse_events, recorded_in_target
from lockflight.workflow.gates import gatherer
from lockflight.workflow.gates.gatherer import secrets_allowed
from lockflight.workflow.gates.stored_input import (
    changes_with_debts,
    orphaned_promotions,
    possible_rehearsals,
    with_former_names,
)
from lockflight.workflow.plans.added_fields import find_removed_fields
from lockflight.workflow.plans.adoption import find_adoption_problem
from lockflight.workflow.plans.definitions import running_with_definitions, with_live_contents
from lockflight.workflow.plans.generated import find_outcomes
from lockflight.workflow.plans.gone_kinds import check_revisions
from lockflight.workflow.plans.immutable import find_immutable_changes
from lockflight.workflow.plans.kept_digest import activity_plan, with_kept_digest
from lockflight.workflow.plans.planning import plan_for, used_no_secrets
from lockflight.workflow.plans.removal_plan import plan_removal
from lockflight.workflow.plans.removals import find_removals
from lockflight.workflow.plans.rendering import redact
from lockflight.workflow.plans.rollback import objects_without_secrets, plan_rollback
from lockflight.workflow.plans.running_charts import with_running_charts
from lockflight.workflow.rules.approvals import ask_about
from lockflight.workflow.rules.lookup import find_standard_change, untracked_uses_of
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.supply_chain.artifacts import look_up_ahead
from lockflight.workflow.targets.claims import own_revisions
from lockflight.workflow.targets.clusters.readiness import problem_with_cluster
from lockflight.workflow.targets.drift.live_objects import read_revisions as helm_revisions

_SUMMARY = 2048


@dataclass(frozen=True, slots=True)
class Assessment:
    """The assessment of one environment; ``delta`` is an error message if the difference cannot be computed."""

    environment: str
    application: str
    plan: Plan
    delta: PlanDifference | str
    risk: Risk
    base: str
    """A digest of what is running there."""
    summary_parts: tuple[str, ...]
    first: bool
    """Whether this is the first installation of the application there."""
    release: Release
    planned: Planned
    revisions: tuple[Revision, ...]
    """The Helm revisions of the application there."""
    by_cluster: Mapping[str, Assessment] = field(default_factory=dict)
    """In an environment with several clusters: the assessment of each. The fields above combine them where they can."""
    immutable: tuple[ImmutableChange, ...] = ()
    """The objects that cannot be updated, in any cluster."""
    removals: tuple[Removal, ...] = ()
    """The objects that the deployment and its rollback delete, in any cluster."""
    reversal: Reversal | None = None
    """How it can be taken back; None if that is not known, or no change is required there."""
    adopts: bool = False
    replaced: tuple[Revision, ...] = ()
    """The revisions that it replaces: ``revisions``, or those in the old namespace if the target has moved."""
    releases: Mapping[str, Release] = field(default_factory=dict)
    """The releases of the application, and while it is renamed those of its old name."""
    running: tuple[Footprint, ...] = ()
    """What ``delta`` compares the plan with."""

    @property
    def in_each_cluster(self) -> tuple[Assessment, ...]:
        """The assessment of each cluster; this one if the environment has only one."""
        return tuple(self.by_cluster.values()) or (self,)

    def own_rules(self, effective: EffectiveEnvironment) -> EffectiveEnvironment:
        """Return the environment's rules as they apply to this release and its images in all clusters."""
        plans = (each.plan for each in self.in_each_cluster)
        return effective.for_release(self.release, (i for plan in plans for i in (*plan.images, *plan.other_images)))

    @property
    def summary(self) -> str:
        """What changes, for people."""
        return shortened("; ".join(self.summary_parts), _SUMMARY)

    @property
    def rollback(self) -> RollbackWay | None:
        """If this is a rollback, how it is carried out. A cluster that would lose secret values is shown first."""
        return worst_way(each.plan.rollback for each in self.in_each_cluster)

    @property
    def reversals(self) -> tuple[Reversal, ...]:
        """How it can be taken back in each cluster, as far as that is known."""
        return tuple(each.reversal for each in self.in_each_cluster if each.reversal)

    @property
    def targets(self) -> tuple[PatternTarget, ...]:
        """The facts of each cluster that a StandardChange is matched against. ``pattern_targets`` adds new charts."""
        return tuple(
            PatternTarget(a.environment, a.application, a.delta, a.risk.level, a.risk.unhealthy, a.risk.deleted_data)
            for a in self.in_each_cluster
        )


async def pattern_targets(deps: Deps, assessment: Assessment) -> list[PatternTarget]:
    """Return ``assessment.targets``, plus what the new charts change. That takes rendering the running ones."""

    async def completed(target: PatternTarget, each: Assessment) -> PatternTarget:
        running = await with_running_charts(
            deps, each.running, each.revisions, each.planned, each.releases, each.environment
        )
        return replace(target, charts=chart_effects(running, each.plan))

    return [await completed(*pair) for pair in zip(assessment.targets, assessment.in_each_cluster, strict=True)]


async def judge_patterns(
    deps: Deps, assessment: Assessment, effective: EffectiveEnvironment
) -> AsyncIterator[tuple[StandardChange, Verdict]]:
    """Yield each StandardChange ("pattern") of the stack, with whether it would cover a change for this release."""
    control, release = effective.spec.change_control, assessment.release
    if control is None or control.standard is None:
        return
    stack, events = release.metadata.namespace, await adverse_events(deps, release, None)
    siblings = deps.store.siblings(stack, release.spec.application)
    objection = standard_objection(events, release, effective, None, siblings)
    namespaces = (deps.options.root_namespace, stack)
    for name in sorted({each.metadata.name for place in namespaces for each in deps.store.list(StandardChange, place)}):
        standard = find_standard_change(deps, stack, name)
        if standard is None:
            continue
        ballot = pattern_approvals(standard, control.standard.catalog, stack, effective)
        count, uses = ballot.count(await ask_about(deps, ballot, fresh=False)), untracked_uses_of(deps, standard)
        check = partial(check_pattern, release, standard, control.standard, count, uses, now=deps.clock.now())
        verdicts = [check(replace(each, objection=objection)) for each in assessment.targets]
        # The running charts are only rendered if all else fits.
        if all(each.open for each in verdicts):
            verdicts = [check(each) for each in await pattern_targets(deps, assessment)]
        yield standard, next((each for each in verdicts if not each.open), verdicts[0])


async def assess(  # noqa: PLR0913
    deps: Deps,
    release: Release,
    environment: Environment,
    effective: EffectiveEnvironment,
    ignored_promotions: Collection[str] = (),
    *,
    removes: bool = False,
    stored: StoredDigest | None = None,
    removal: RemovalOptions | None = None,
    change: ChangeRequest | None = None,
) -> Assessment | PlanProblem:
    """Assess one environment. ``ignored_promotions`` are the UIDs of those that carry out the change itself.

    They do not count as earlier failures. The plan keeps the digest ``stored`` if an earlier formula still gives it.
    """
    if removal is not None and removal.left_in:
        environment = environment.for_removal(release.spec.application, removal)
    assess_target = partial(_assess_target, removes=removes, stored=stored, removal=removal, change=change)
    assessed = await asyncio.gather(
        *(assess_target(deps, release, each, effective, ignored_promotions) for each in environment.by_cluster())
    )
    if not environment.clusters:
        return assessed[0]
    found = dict(zip(environment.clusters, assessed, strict=True))
    if removes:
        return _combine(found, {}, _removed_so_far(deps, environment, ignored_promotions))
    unknown = [e for e in environment.by_cluster() if isinstance(found[e.cluster], PlanProblem)]
    lost = [e for e in unknown if problem_with_cluster(deps, e) is not None]
    recorded = {e.cluster: each for e in lost if (each := _recorded(deps, e, release)) is not None}
    combined = _combine(found, recorded)
    same = isinstance(combined, Assessment) and all(
        each.row.plan_digest == combined.plan.digest for each in recorded.values()
    )
    return combined if same else _combine(found, {})


def _recorded(deps: Deps, environment: Environment, release: Release) -> RecordedDeployment | None:
    """What promotions have recorded of the release in a cluster that does not answer."""
    stack, application = environment.metadata.namespace, release.spec.application
    promotions = promotions_in(environment, deps.store.promotions_into(stack, application, environment.metadata.name))
    return recorded_deployment(environment, release, promotions, deps.store.siblings(stack, application))


def _removed_so_far(deps: Deps, environment: Environment, own_promotions: Collection[str]) -> dict[str, str]:
    """The plan digests of the clusters that a removal under way has emptied. Its approvals still cover those."""
    promotions = filter(None, map(deps.store.promotion, own_promotions))
    under_way = (
        each
        for each in promotions
        if not each.status.has_ended and each.spec.environment_ref.name == environment.metadata.name
    )
    return {
        wave.cluster: wave.plan_digest for each in under_way for wave in each.status.waves if wave.state != "Pending"
    }


def _combine(
    found: Mapping[str, Assessment | PlanProblem],
    recorded: Mapping[str, RecordedDeployment],
    removed: Mapping[str, str] | None = None,
) -> Assessment | PlanProblem:
    """Combine the clusters' assessments into one, whose digest is the one that a promotion to all of them has.

    ``recorded`` has the clusters that do not answer, but already run the release. ``removed`` has the plan digests of
    the clusters that a removal under way has emptied.
    """
    needed = without_nothing_to_remove(
        {c: a for c, a in found.items() if c not in recorded}, lambda a: isinstance(a, Assessment) and a.plan.is_gone
    )
    rows = {cluster: a for cluster, a in needed.items() if isinstance(a, Assessment)}
    if len(rows) < len(needed) or not rows:
        return next(a for a in (needed or found).values() if isinstance(a, PlanProblem))
    known = {c: a.plan.digest for c, a in rows.items()} | {c: each.plan_digest for c, each in recorded.items()}
    known = {**(removed or {}), **known}
    digests = {cluster: known[cluster] for cluster in found if cluster in known}
    first = next(iter(rows.values()))
    emptied = (f"in {cluster}: already carried out" for cluster in removed or () if cluster not in rows)
    return replace(
        first,
        plan=replace(first.plan, digest=common_digest(digests)),
        risk=_highest_risk({cluster: each.risk for cluster, each in rows.items()}),
        base=_common_base(found, recorded),
        summary_parts=(*emptied, *_summary_by_cluster(rows, recorded)),
        first=not recorded and all(a.first for a in rows.values()),
        by_cluster=rows,
        immutable=tuple(dict.fromkeys(change for a in rows.values() for change in a.immutable)),
        removals=worst_first(removal for a in rows.values() for removal in a.removals),
    )


def _highest_risk(risks: Mapping[str, Risk]) -> Risk:
    """Return the highest risk of any cluster, with the reasons of all of them."""
    found = once_for_clusters({cluster: risk.reasons for cluster, risk in risks.items()})
    texts = tuple(f"{text} (in {', '.join(clusters)})" if clusters else text for clusters, text in found)
    return replace(max(risks.values(), key=lambda risk: risk.level.rank), reasons=texts)


def _common_base(found: Mapping[str, Assessment | PlanProblem], recorded: Mapping[str, RecordedDeployment]) -> str:
    """The digest of what runs in all clusters."""
    bases = {c: a.base if isinstance(a, Assessment) else running_digest(()) for c, a in found.items()}
    return common_digest(bases | {cluster: running_digest(each.revisions) for cluster, each in recorded.items()})


def _summary_by_cluster(assessments: Mapping[str, Assessment], unreachable: Collection[str]) -> Iterator[str]:
    """What all clusters have in common, and then what only some have."""
    parts = once_for_clusters({cluster: each.summary_parts for cluster, each in assessments.items()})
    for clusters, rows in groupby(parts, key=itemgetter(0)):
        yield f"in {', '.join(clusters or assessments)}: {'; '.join(text for _, text in rows)}"
    yield from (f"{cluster} does not answer, and already runs the release" for cluster in unreachable)


async def _rollback_order(
    deps: Deps,
    release: Release,
    environment: Environment,
    revisions: tuple[Revision, ...] | PlanProblem,
    change: ChangeRequest | None,
    uses: Collection[str],
) -> RollbackOrder | None:
    """The rollback that a change is for, if any. ``uses`` are the UIDs of the promotions that have used it."""
    meta, application = environment.metadata, release.spec.application
    promotions = deps.store.promotions_into(meta.namespace, application, meta.name)
    promotion = deciding_promotion(release, promotions, change.metadata.name if change else "", uses)
    if isinstance(revisions, PlanProblem) or not is_for_rollback(release, promotion, revisions):
        return None
    here = TargetPromotions.of(promotions_in(environment, promotions))
    recorded = await recorded_in_target(deps, environment, release)
    siblings = deps.store.siblings(meta.namespace, application)
    history = HelmHistory(environment, here, siblings, revisions, recorded=recorded)
    order = RollbackOrder(history, environment.cluster, for_next_attempt(promotion), change)
    return gatherer.with_recorded_contents(deps, order, environment, environment.target_namespace(application))


async def _plan(
    deps: Deps,
    release: Release,
    environment: Environment,
    effective: EffectiveEnvironment,
    order: RollbackOrder | None,
    stored: StoredDigest | None,
) -> Planned | PlanProblem:
    """The plan of the rollback or, without one, of a deployment. Raises PortError."""
    allowed = await secrets_allowed(deps, release, environment, effective)
    if order is not None:
        return await plan_rollback(deps, order, release, environment, effective, secrets=allowed)
    stack, target = environment.metadata.namespace, environment.target_namespace(release.spec.application)
    planned = await plan_for(deps, stack, release, environment, effective, target, secrets=allowed)
    if isinstance(planned, PlanProblem) or environment.cluster:
        return planned
    return await with_kept_digest(deps, planned, release, effective, stored)


async def _assess_target(  # noqa: PLR0913
    deps: Deps,
    release: Release,
    environment: Environment,
    effective: EffectiveEnvironment,
    ignored_promotions: Collection[str],
    *,
    removes: bool,
    stored: StoredDigest | None,
    removal: RemovalOptions | None,
    change: ChangeRequest | None,
) -> Assessment | PlanProblem:
    """Return what a change would do in one cluster: its plan, the difference from what runs, its risk and way back.

    A change deploys, rolls back, adopts, or ``removes`` a release. ``ignored_promotions`` are the UIDs of those that
    carry it out, which must not count toward its own risk. ``stored`` is the digest to which approvals may refer.
    """
    stack, application = environment.metadata.namespace, release.spec.application
    if removes:
        environment = environment.for_removal(application, removal)
    namespace, tier = environment.target_namespace(application), environment.spec.tier
    revisions = await read_revisions(deps, release, environment.metadata.name, namespace)
    try:
        # An application whose namespace is gone can still be removed.
        revisions = await _unless_gone(deps, namespace, revisions) if removes else revisions
        if not removes:
            order = await _rollback_order(deps, release, environment, revisions, change, ignored_promotions)
            planned = await _plan(deps, release, environment, effective, order, stored)
        # A removal is planned from Helm's storage, so it has no plan if that cannot be read.
        elif isinstance(revisions, PlanProblem):
            planned = revisions
        else:
            planned = plan_removal(deps, release, environment, effective, revisions, removal, ignored_promotions)
    except PortError as error:
        return PlanProblem(reasons.CANNOT_EVALUATE, str(error))
    # An upgrade of Lockflight must not void approvals (ADR 0189). For other changes, `_plan` has seen to that.
    if removes and isinstance(planned, Planned) and not environment.cluster:
        planned = await with_kept_digest(deps, planned, release, effective, stored)
    if isinstance(planned, PlanProblem):
        return planned
    # An adoption applies nothing, so what follows about removals and the way back does not concern it.
    if release.awaits_adoption and not removes:
        return await _assess_adoption(deps, release, environment, effective, ignored_promotions, planned, revisions)
    if not removes:
        await look_up_ahead(deps, release, environment, effective, planned.plan)
    running, difference = await _compare_with_running(deps, release, environment, planned.plan, revisions)
    promotions = deps.store.promotions_into(stack, application, environment.metadata.name)
    siblings = deps.store.siblings(stack, application)
    if not removes:
        # After a rename, what has happened under the old name still counts.
        promotions, siblings = with_former_names(deps, environment, release, promotions)
    recorded = await recorded_in_target(deps, environment, release)
    past = History(environment, promotions, recorded=recorded)
    failed, ended = failure_history(past, environment.metadata.name, ignored_promotions)
    earlier = (*promotions, *orphaned_promotions(deps, stack, environment.metadata.name))
    tiers = {e.metadata.name: e.spec.tier for e in deps.store.list(Environment, stack)}
    running_revisions = () if isinstance(revisions, PlanProblem) else revisions
    # Only a rollback leads to a lower version.
    is_rollback = goes_back(running_version(running_revisions), release.spec.version)
    immutable = await find_immutable_changes(
        deps, release, planned, running_revisions, fresh=False, rollback=is_rollback
    )
    action = Action.REMOVE if removes else Action.ROLLBACK if is_rollback else Action.DEPLOY
    removals = await find_removals(
        deps, release, planned, running_revisions, action, fresh=False, own_promotions=ignored_promotions
    )
    # If it is unknown what is removed, the difference is unknown, too, and a text says why.
    if isinstance(removals, PlanProblem):
        difference, removals = difference if isinstance(difference, str) else removals.message, ()
    removals += await find_removed_fields(deps, environment, effective.spec, application, planned, running_revisions)
    facts = RiskFacts(
        removals=removals,
        immutable=immutable,
        digest_version=planned.plan.digest_version,
        tier=tier,
        delta=difference,
        irreversible=planned.plan.irreversible,
        failed=failed,
        ended=ended,
        unhealthy=failed_watch_in(environment.metadata.name, release, ignored_promotions, earlier, recorded),
        rehearsed=rollback_rehearsals(release, possible_rehearsals(deps, release), tiers, tier),
    )
    # The way back is only needed where a change has to have a rollback plan.
    needs_plan = effective.spec.change_control is not None
    # This much is known without Helm's history.
    no_way = Reversal(WayBack({}), is_empty=False, irreversible=planned.plan.irreversible, removes=removes)
    reversal = no_way if needs_plan and no_way.irreversible else None
    if needs_plan and not isinstance(revisions, PlanProblem):
        own = TargetPromotions.of(promotions_in(environment, promotions))
        history = HelmHistory(environment, own, siblings, revisions, recorded=recorded)
        reversal = Reversal.of(
            history,
            ignored_promotions,
            planned.plan.irreversible,
            removes=removes,
            deploys=release if action is Action.DEPLOY else None,
            environment=environment,
        )
        earlier_revisions = reversal.way.revisions.values() if action is Action.DEPLOY else ()
        reversal = replace(reversal, cannot_return=await check_revisions(deps, namespace, earlier_revisions))
    shown = difference if isinstance(difference, str) else with_staying(difference, removals)
    summary = (
        _removal_summary(planned.plan, removal or UNINSTALL)
        if removes
        else _summary(deps, release, environment, planned.plan, shown, running_revisions)
    )
    return Assessment(
        environment=environment.metadata.name,
        application=application,
        plan=planned.plan,
        delta=difference,
        risk=compute_risk(facts),
        base=running_digest(running_revisions),
        summary_parts=tuple(summary),
        first=not running_revisions and not removes,
        release=release,
        planned=planned,
        revisions=running_revisions,
        removals=removals,
        immutable=immutable,
        reversal=reversal,
        replaced=replaced_revisions(environment, application, running_revisions),
        releases=siblings,
        running=running,
    )


async def _unless_gone(
    deps: Deps, namespace: str, revisions: tuple[Revision, ...] | PlanProblem
) -> tuple[Revision, ...] | PlanProblem:
    """Return no revisions instead of a read error if the namespace does not exist. Raises PortError."""
    is_gone = isinstance(revisions, PlanProblem) and await deps.target.namespace(namespace) is None
    return () if is_gone else revisions


async def _assess_adoption(  # noqa: PLR0913
    deps: Deps,
    release: Release,
    environment: Environment,
    effective: EffectiveEnvironment,
    ignored_promotions: Collection[str],
    planned: Planned,
    revisions: tuple[Revision, ...] | PlanProblem,
) -> Assessment | PlanProblem:
    """Assess the takeover of what already runs. If the release differs from that, return a problem instead."""
    if isinstance(revisions, PlanProblem):
        return revisions
    if not ignored_promotions and (
        problem := await find_adoption_problem(deps, release, effective, planned, revisions)
    ):
        return problem
    meta, application, plan = environment.metadata, release.spec.application, planned.plan
    promotions = deps.store.promotions_into(meta.namespace, application, meta.name)
    recorded = await recorded_in_target(deps, environment, release)
    failed, ended = failure_history(History(environment, promotions, recorded=recorded), meta.name, ignored_promotions)
    difference = nothing_changes(release)
    facts = RiskFacts(
        tier=environment.spec.tier, delta=difference, irreversible=plan.irreversible, failed=failed, ended=ended
    )
    return Assessment(
        environment=meta.name,
        application=application,
        plan=plan,
        delta=difference,
        risk=compute_risk(facts),
        base=running_digest(revisions),
        summary_parts=tuple(
            _summary(
                deps, release, environment, plan, f"adopts version {release.spec.version} as it runs, without tests", ()
            )
        ),
        first=False,
        release=release,
        planned=planned,
        revisions=revisions,
        reversal=Reversal(WayBack({}), is_empty=False, irreversible=(), removes=False, adopts=True),
        adopts=True,
    )


async def read_revisions(
    deps: Deps, release: Release, environment: str, namespace: str
) -> tuple[Revision, ...] | PlanProblem:
    """The Helm revisions of the release's application, for display."""
    try:
        revisions = await helm_revisions(
            deps,
            release.metadata.namespace,
            environment,
            namespace,
            release.spec.application,
            fresh=False,
            adopted=deps.store.siblings(release.metadata.namespace, release.spec.application).adopted_helm_releases,
        )
    except PortError as error:
        return PlanProblem(reasons.HELM_STORAGE_UNREADABLE, f"Helm's storage in {namespace}: {error}")
    return own_revisions(deps, release, environment, namespace, revisions)


async def _read_footprints(
    deps: Deps, release: Release, plan: Plan, revisions: tuple[Revision, ...]
) -> tuple[Footprint, ...] | PlanProblem:
    async with deps.working_on(plan.namespace):
        running = await deps.revision_cache.running(deps.helm, deps.store, plan.namespace, revisions)
    is_rollback = goes_back(running_version(revisions), release.spec.version)
    return await running_with_definitions(deps, running, plan, rollback=is_rollback)


async def _compare_with_running(
    deps: Deps, release: Release, environment: Environment, plan: Plan, revisions: tuple[Revision, ...] | PlanProblem
) -> tuple[tuple[Footprint, ...], PlanDifference | str]:
    if isinstance(revisions, PlanProblem):
        return (), revisions.message
    running = await _read_footprints(deps, release, plan, revisions)
    if isinstance(running, PlanProblem):
        return (), running.message
    return running, compare_with_plan(
        running,
        plan,
        before=running_version(revisions),
        after=release.spec.version,
        takeovers=describe_takeovers(environment, release),
        absence=service_of(environment, release).absence,
    )


def _removal_summary(plan: Plan, options: RemovalOptions) -> Iterator[str]:
    if plan.is_gone:
        yield f"nothing is installed in {plan.namespace} anymore, so it deletes nothing, and only records the removal"
    elif plan.hands_over:
        yield f"hands over what runs in {plan.namespace}: nothing is deleted, and no gate applies to it afterwards"
    elif options.left_in:
        yield f"uninstalls the copy that was left behind in {options.left_in}, with its Helm history"
    else:
        yield "uninstalls what is running, with its Helm history"
    if options == UNINSTALL:
        yield "ends all that waits for the application here, also emergencies and rollbacks"
    outcome = "keeps running" if plan.hands_over else "gone" if plan.is_gone else "removed"
    yield from (f"{each.helm_release}: {outcome}, {each}" for each in plan.removes)


def _summary(
    deps: Deps,
    release: Release,
    environment: Environment,
    plan: Plan,
    difference: PlanDifference | str,
    revisions: tuple[Revision, ...],
) -> Iterator[str]:
    """A summary for people: what changes, then each component. It is not part of the plan digest."""
    if (row := environment.moving_from(release.spec.application)) is not None:
        yield f"moves to {plan.namespace}, and leaves {row.shown_version} running in {row.namespace}, with its data"
    yield from [difference] if isinstance(difference, str) else difference.summary_parts
    for each in plan.components:
        yield f"{each.helm_release}: chart {each.chart_digest[7:19]}, {', '.join(each.images) or 'no images'}"
    releases = deps.store.siblings(release.metadata.namespace, release.spec.application)
    yield from (f"{name}: removed" for name in obsolete_helm_releases(revisions, release, releases, plan.helm_releases))


# The changed fields, for the status of a change.


_MAX_FIELDS_PER_CHANGE: Final = 192
_MAX_FIELDS_PER_ENVIRONMENT: Final = 64
_PROBLEM: Final = 512


async def add_field_changes(
    deps: Deps, change: ChangeRequest, plans: Sequence[ChangePlan], assessed: Mapping[str, Assessment | PlanProblem]
) -> tuple[ChangePlan, ...]:
    """Return ``plans`` with the changed fields of each environment.

    Stored fields are reused while the plan is the same and, until the change is deployed, the same release runs.
    """
    before = {plan.environment: plan for plan in change.status.plans}
    limit = min(_MAX_FIELDS_PER_ENVIRONMENT, max(1, _MAX_FIELDS_PER_CHANGE // max(1, len(plans))))

    result: dict[str, ChangePlan] = {}
    for plan in plans:
        previous = before.get(plan.environment)
        if previous is not None and _is_current(change, previous, plan):
            kept = {name: getattr(previous, name) for name in ("changes", "more_changes", "all_changes")}
            result[plan.environment] = plan.with_fields(**kept)
    missing = [
        (plan, assessment)
        for plan in plans
        if plan.environment not in result and isinstance(assessment := assessed.get(plan.environment), Assessment)
    ]
    compared = await asyncio.gather(*(changes_or_problem(deps, assessment) for _, assessment in missing))
    for (plan, _), changes in zip(missing, compared, strict=True):
        if isinstance(changes, str):
            result[plan.environment] = plan.with_fields(changes_problem=changes[:_PROBLEM])
            continue
        used = sum(len(done.all_changes or "") for done in result.values())
        room = room_for_plan(MAX_ALL_CHANGES - used, len(plans) - len(result))
        result[plan.environment] = await asyncio.to_thread(_with_changes, plan, changes, limit, room)
    return tuple(result.get(plan.environment, plan) for plan in plans)


async def changes_or_problem(deps: Deps, assessment: Assessment) -> Sequence[WholeChange] | str:
    """The fields that change, as approvers see them, or why they cannot be compared."""
    if assessment.adopts:
        return ()
    try:
        return await _compare_clusters(deps, assessment)
    except PortError as error:
        message = str(error)
        for each in assessment.in_each_cluster:
            message = hide_secrets(redact(message, each.planned.secrets), each.planned.written_secrets)
        return message


def _with_changes(plan: ChangePlan, changes: Sequence[WholeChange], limit: int, room: int) -> ChangePlan:
    """Return the plan with up to ``limit`` changes listed.

    If that cuts any, all are packed into ``room`` characters.
    """
    listed = limit_changes(map(for_short_list, changes), limit)
    is_cut = listed.more or any(change.is_long for change in changes)
    packed = pack(changes, room) if is_cut else None
    return plan.with_fields(changes=listed.changes, more_changes=listed.more, all_changes=packed)


def _is_current(change: ChangeRequest, previous: ChangePlan, plan: ChangePlan) -> bool:
    """Whether the ``previous`` changed fields are still valid for ``plan``. A comparison that failed is tried again."""
    if previous.more_changes is None:
        return False
    if plan.environment in used_environments(change) and not change.spec.removes:
        return previous.digest in (plan.digest, plan.former_digest)
    # Older versions did not store the changes that are not listed.
    is_complete = not previous.more_changes or previous.all_changes is not None
    return is_complete and (previous.digest, previous.base) == (plan.digest, plan.base)


async def _compare_clusters(deps: Deps, assessment: Assessment) -> Sequence[WholeChange]:
    """Return the changed fields. If the clusters differ, each field is prefixed with the name of its cluster."""
    if not assessment.by_cluster:
        return await _compare_fields(deps, assessment)
    found = await asyncio.gather(*(_compare_fields(deps, a) for a in assessment.by_cluster.values()))
    return changes_in_clusters(dict(zip(assessment.by_cluster, found, strict=True)))


async def _compare_fields(deps: Deps, assessment: Assessment) -> Sequence[WholeChange]:
    if assessment.plan.hands_over:
        return ()
    running = await _read_footprints(deps, assessment.release, assessment.plan, assessment.revisions)
    if isinstance(running, PlanProblem):
        raise PortError(running.message)
    async with deps.working_on(assessment.plan.namespace):
        return await _changed_fields(deps, assessment, running)


async def _changed_fields(deps: Deps, assessment: Assessment, running: Sequence[Footprint]) -> Sequence[WholeChange]:
    planned, namespace = assessment.planned, assessment.plan.namespace
    deployed = running_revisions(assessment.revisions)
    public = frozenset(chain(_public_values(planned), _values_of_releases(deps, assessment.release)))
    releases = deps.store.siblings(assessment.release.metadata.namespace, assessment.application)
    earlier = await asyncio.gather(*(_running_secrets(deps, namespace, r, public, releases) for r in deployed))
    secrets = [*planned.secrets, {"": list(chain(*earlier))}]
    recorded = [await deps.revision_cache.recorded(deps.helm, namespace, each) for each in deployed]
    parts = parts_to_apply(running, assessment.plan).values()
    objects = await with_live_contents(deps, namespace, await asyncio.to_thread(list, compare_objects(running, parts)))
    is_random = any(each.unstable for each in planned.plan.components)
    outcomes = await find_outcomes(deps, planned, assessment.revisions) if is_random else None
    harmless = await objects_without_secrets(deps, assessment.release, planned) if planned.disguised else None

    def compared() -> Sequence[WholeChange]:
        # A chart can transform secrets, so of the running objects show only lines that the new objects also contain.
        new = (obj.renderings() for part in parts for obj in part.objects.values() if obj.kind != "Secret")
        readable_lines = _manifest_lines(new) | public if any(earlier) else None
        if harmless is not None:
            readable_lines = _manifest_lines(harmless) | public
        written = planned.written_secrets | secrets_among(each.values for each in recorded if each is not None)

        def hide(text: str) -> str:
            readable = text if readable_lines is None else _mask_unknown_lines(readable_lines, text)
            return hide_secrets(redact(readable, secrets), written)

        changes = whole_changes(objects, hide)
        staying = {name.replace("/", " ", 1) for name in staying_objects(assessment.removals)}
        changes = (each for each in changes if each.how != "Removed" or each.object not in staying)
        return list(changes if outcomes is None else outcomes.shown_in(changes))

    return await asyncio.to_thread(compared)


def _manifest_lines(objects: Iterable[object]) -> frozenset[str]:
    return frozenset(line for each in objects for value in scalars(each) for line in str(value).splitlines())


def _mask_unknown_lines(readable_lines: frozenset[str], text: str) -> str:
    """``text`` with all lines masked, except ``readable_lines`` and those too short or regular to hold a secret."""
    return "\n".join(
        line if line in readable_lines or _HARMLESS.fullmatch(line) else MASKED for line in text.splitlines() or [text]
    )


_HARMLESS: Final = re.compile(
    r"\s*|true|false|null|[0-9]{1,3}|[0-9]{1,5}(m|Mi|Gi|Ki)|[-a-z0-9./:]+@sha256:[0-9a-f]{64}"
)


async def _running_secrets(
    deps: Deps, namespace: str, revision: Revision, public: frozenset[str], releases: Mapping[str, Release]
) -> tuple[str, ...]:
    """The strings in the values of a revision that may come from a Secret."""
    recorded = await deps.revision_cache.recorded(deps.helm, namespace, revision)
    if recorded is None:
        msg = f"revision {revision.revision} of {revision.helm_release} in {namespace} is not readable"
        raise PortError(msg)
    secrets = tuple(text for text in _strings_in(recorded.values) if text not in public)
    if has_withheld_secrets([revision], releases):
        # After a takeover, only its objects have the real secrets. With any secret, unknown lines are masked.
        return (*secrets, WITHHELD)
    return () if used_no_secrets(deps, namespace, revision) else secrets


def _public_values(planned: Planned) -> Iterator[str]:
    """The strings in the planned values that do not come from a Secret."""
    secret = {text for values in planned.secrets for text in _strings_in(values)}
    yield from (text for values in planned.values.values() for text in _strings_in(values) if text not in secret)


def _values_of_releases(deps: Deps, release: Release) -> Iterator[str]:
    """The strings in the values of all releases of the application, which are not secret."""
    for each in deps.store.siblings(release.metadata.namespace, release.spec.application).values():
        for part in each.spec.parts():
            yield from _strings_in(part.values)
        for environment in (each.spec.environments or {}).values():
            yield from _strings_in(environment.dump())


def _strings_in(values: Mapping[str, Any] | None) -> Iterator[str]:
    """Yield the strings among the values, and as text the numbers that are long enough to be a secret."""
    for value in fields_of(values or {}).values():
        if isinstance(value, str):
            yield value
        elif type(value) in (int, float) and not _HARMLESS.fullmatch(str(value)):
            yield str(value)


# Activities: changes that are carried out by people or other tools, without a release.


def activity_plans(
    change: ChangeRequest, activity: Activity, effective_environments: Mapping[str, EffectiveEnvironment]
) -> tuple[tuple[ChangePlan, ...], tuple[str, ...]]:
    """The plan for each environment, and the problems."""
    names = change.spec.environments
    missing = [name for name in names if name not in effective_environments]
    rows = [activity_plan(change, activity, effective_environments[n]) for n in names if n in effective_environments]
    return tuple(rows), tuple(f"environment {n} does not exist in {change.metadata.namespace}" for n in missing)


async def activity_targets(
    deps: Deps, change: ChangeRequest, activity: Activity, asking: Request
) -> tuple[PartialInput, ...]:
    """The input of the gates for each application that the activity affects in the environment of ``asking``."""
    promotion_input = await gatherer.input_without_helm(deps, asking)
    if promotion_input.effective is None:
        return ()
    stack = change.metadata.namespace
    targets = activities.activity_inputs(change, activity, promotion_input, deps.store.applications(stack))
    environment = asking.environment
    return tuple(
        with_objects(s, changes_with_debts=changes_with_debts(deps.store, stack, environment, application_of(s)))
        for s in targets
    )


def application_of(gate_input: PartialInput) -> str | None:
    """The application of an input; None if the activity affects no particular one."""
    return (gate_input.release.spec.application if gate_input.release else "") or None
