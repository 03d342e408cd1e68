"""Collects the gates' input: adds rights, the audit trail, Helm's storage, and the plan to the stack's objects.

``gather_cached`` reads from the store, which is good enough to show a status and to wait. ``gather_fresh`` asks the API
server again, before anything irreversible. Its reads form one "step", which shares identical requests with steps that
run at the same time: see ``runtime/shared_reads.py``.
"""

import asyncio
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from functools import partial

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.common import STACK_LABEL, StoredDigest
from lockflight.api.environment import Environment
from lockflight.api.environment_rules import DATA_CLASS_LABEL, DriftMode
from lockflight.api.models import Living
from lockflight.api.next_steps import PLATFORM_TEAM
from lockflight.api.promotion import Action, Promotion, WaveStatus
from lockflight.api.release import Release, ReleaseType
from lockflight.policy.approvals.context import context_digest, known_failures
from lockflight.policy.approvals.decisions import questions
from lockflight.policy.approvals.rights import Signature
from lockflight.policy.audit.facts import UnreadableRecordError
from lockflight.policy.changes.adverse_events import was_deployed_since, with_voiding_events
from lockflight.policy.changes.risk import running_digest
from lockflight.policy.common.request import Request
from lockflight.policy.gates import applies, may_read_secrets
from lockflight.policy.history.running_revisions import replaced_revisions, running_revisions
from lockflight.policy.history.starting_point import lost_starting_point
from lockflight.policy.plans.model import Advice, Plan, PlanProblem, Ref, Revision, deployer_user
from lockflight.policy.promotions.gate_input import (
    ApplicationReleases,
    EffectiveEnvironment,
    PartialInput,
    with_objects,
    with_observed,
)
from lockflight.policy.promotions.rollback import RollbackOrder, follows_history, order_of_promotion
from lockflight.policy.promotions.waves import (
    as_recorded,
    changed_plan,
    common_digest,
    common_plan_digest,
    current_cluster,
    is_between_clusters,
    planned_waves,
    unlisted_cluster,
)
from lockflight.policy.releases.evidence import attestations_to_verify
from lockflight.policy.releases.lasting_record import rejected_change, rejection_subject, rejects_other_build
from lockflight.policy.rules.tightening import drift_mode
from lockflight.policy.supply_chain.scans.judgment import scan_questions, scan_rule
from lockflight.policy.targets.access.selftest import AdmissionStatus, joined
from lockflight.policy.targets.drift.manifest_comparison import Drift
from lockflight.policy.targets.handovers import is_unwatched
from lockflight.ports.errors import PortError, RefusedError, UnreachableError
from lockflight.workflow.approvals.recorded_rejections import rejected_tests, with_rejections
from lockflight.workflow.audit.release_record import adverse_events, names_of, recorded_in_target, used_versions
from lockflight.workflow.gates.confirm import confirm_objects, relies_on_delegations
from lockflight.workflow.gates.stored_input import (
    build_gate_input,
    effective_environment,
    helm_releases_of_others,
    in_cluster,
    releases_in_production,
)
from lockflight.workflow.history.passed_environments import current_deployment_records, current_targets
from lockflight.workflow.plans.adoption import find_adoption_problem
from lockflight.workflow.plans.definitions import running_with_definitions
from lockflight.workflow.plans.gone_kinds import check_way_back
from lockflight.workflow.plans.immutable import find_immutable_changes
from lockflight.workflow.plans.kept_digest import with_kept_digest
from lockflight.workflow.plans.lost_values import find_lost_values
from lockflight.workflow.plans.planning import plan_for
from lockflight.workflow.plans.removal_plan import plan_removal
from lockflight.workflow.plans.removals import find_removals
from lockflight.workflow.plans.returning_values import find_returning_values
from lockflight.workflow.plans.rollback import plan_rollback
from lockflight.workflow.plans.running_charts import with_running_charts
from lockflight.workflow.plans.taking_over import find_claimed_objects
from lockflight.workflow.plans.value_layers import as_accepted
from lockflight.workflow.releases.related_applications import read_neighbors
from lockflight.workflow.rules.approvals import ask_rights
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.supply_chain.artifacts import with_artifact_facts
from lockflight.workflow.supply_chain.recorded_scans import with_recorded_scans
from lockflight.workflow.targets.access import selftest
from lockflight.workflow.targets.access.ladder import read_access_ladder
from lockflight.workflow.targets.claims import own_revisions
from lockflight.workflow.targets.clusters import readiness
from lockflight.workflow.targets.clusters.readiness import problem_with_cluster
from lockflight.workflow.targets.deployers.tool_checks import find_tool_problem, judge_before_start
from lockflight.workflow.targets.drift import live_objects

_Labels = dict[Ref, Mapping[str, str]]


async def read_data_classes(
    deps: Deps, target: str, plan: Plan, *, fresh: bool, known: _Labels | None
) -> Mapping[Ref, str] | PlanProblem:
    """The data class labels of the objects that the plan uses, cached for 30 seconds unless ``fresh``.

    ``known``: the labels of objects that were just read.
    """
    refs = tuple(dict.fromkeys(use.ref for use in plan.data))
    if not refs:
        return {}
    now = deps.clock.now()
    labels = None if fresh else deps.last_seen.data_classes(target, refs, now)
    if labels is None:
        labels = await _read_data_class_labels(deps, target, refs, known or {})
        deps.last_seen.record_data_classes(target, refs, labels, now)
    return labels


async def _read_data_class_labels(
    deps: Deps, target: str, refs: tuple[Ref, ...], known: _Labels
) -> Mapping[Ref, str] | PlanProblem:
    rows = {ref: known[ref] for ref in refs if ref in known}
    try:
        if unread := tuple(ref for ref in refs if ref not in known):
            rows |= await deps.target.labels(target, unread)
    except RefusedError as refusal:
        kinds = ", ".join(sorted({f"{ref.kind}s" for ref in refs}))
        required_access = f"{deployer_user(target)} get and list on {kinds}"
        advice = Advice(PLATFORM_TEAM, f"grant {required_access} (deployer.extraRules of the chart lockflight-stack)")
        return PlanProblem.advising(reasons.CANNOT_EVALUATE, str(refusal), advice)
    except PortError as error:
        return PlanProblem(reasons.CANNOT_EVALUATE, str(error))
    return {ref: labels[DATA_CLASS_LABEL] for ref, labels in rows.items() if DATA_CLASS_LABEL in labels}


async def verify_signatures(deps: Deps, gate_input: PartialInput) -> Mapping[str, Signature]:
    """Who signed each attestation of the release; empty if the environment does not require signatures."""
    release, effective = gate_input.release, gate_input.effective
    trust = effective.spec.entry.trust if effective is not None and effective.spec.entry else None
    if release is None or effective is None or trust is None or gate_input.request.action is Action.ROLLBACK:
        return {}
    attestations = tuple(dict.fromkeys(attestations_to_verify(release, effective.spec)))
    signatures = await asyncio.gather(*(deps.signatures.verified(each, trust) for each in attestations))
    return dict(zip(attestations, signatures, strict=True))


@dataclass(frozen=True, slots=True)
class Gathered:
    """An input, and the plan with everything that is needed to execute it."""

    gate_input: PartialInput
    planned: Planned | None = None
    rules: tuple[Living, ...] = ()
    """All rule objects that were read for the input: environments, freezes, calendar, and so on."""


async def gather_cached(deps: Deps, request: Request) -> Gathered:
    """The input of the gates, with our own objects from the store. Use it to show status and to wait."""
    return await _add_target_state(deps, build_gate_input(deps, request), read_again=False)


async def gather_fresh(deps: Deps, promotion: Promotion, cluster: str | None = None) -> Gathered:
    """Return the gates' input as the API server has it now. Raises PortError; GoneError for a deleted promotion.

    If the environment has several clusters, ``cluster`` selects one that the promotion has already changed.
    """
    with deps.shared_reads.step():
        return await gather_in_step(deps, promotion, cluster)


async def gather_in_step(deps: Deps, promotion: Promotion, cluster: str | None = None) -> Gathered:
    """Like ``gather_fresh``, but in the caller's step, so that several promotions cost little more than one."""
    s = await _confirmed_input(deps, promotion)
    own, baselines = s.objects, deps.store.list(Environment, deps.options.root_namespace)
    rules: tuple[Living | None, ...] = (*own.environments, *baselines, *own.freezes, *own.delegations)
    rules += (own.calendar, *own.tier_calendars, own.standard_change, own.change_system)
    gathered = await _add_target_state(deps, s, read_again=True, cluster=cluster)
    return replace(gathered, rules=tuple({rule.metadata.uid: rule for rule in rules if rule is not None}.values()))


async def input_without_helm(deps: Deps, request: Request) -> PartialInput:
    """What is needed to count approvals and sign-offs, from the store, without asking Helm or the registry."""
    return await _add_rights(deps, build_gate_input(deps, request), fresh=False)


async def fresh_input_without_helm(deps: Deps, promotion: Promotion) -> PartialInput:
    """Like ``input_without_helm``, but read fresh. Raises PortError; GoneError if the promotion was deleted."""
    with deps.shared_reads.step():
        return await _add_rights(deps, await _confirmed_input(deps, promotion), fresh=True)


async def _confirmed_input(deps: Deps, promotion: Promotion) -> PartialInput:
    """Build the input from confirmed objects, and recompute the statuses that may lag behind the promotions."""
    request = await confirm_objects(deps, promotion)
    release = deps.store.get(Release, request.stack, request.release)
    environments = tuple(deps.store.list(Environment, request.stack))
    if release is not None:
        release = _with_current_deployment_records(deps, release, environments)
        if release.spec.type is ReleaseType.HOTFIX:
            environments = tuple(_with_current_targets(deps, each) for each in environments)
    s = build_gate_input(deps, request, release, environments)
    return s if relies_on_delegations(deps, request) else with_objects(s, delegations=())


def _with_current_targets(deps: Deps, environment: Environment) -> Environment:
    """Recompute ``status.targets`` if there are several clusters, where it proves what a hotfix is based on."""
    if not environment.clusters:
        return environment
    return environment.with_fields(status=environment.status.with_fields(targets=current_targets(deps, environment)))


def _with_current_deployment_records(deps: Deps, release: Release, environments: Iterable[Environment]) -> Release:
    """The release, also with what ended its soak time or revoked a sign-off since it was last reconciled."""
    if not release.status.environments:
        return release
    by_name = {each.metadata.name: each for each in environments}
    effective = {name: effective_environment(deps, each) for name, each in by_name.items()}
    deployment_records = current_deployment_records(deps, release, by_name, effective)
    if deployment_records == release.status.environments:
        return release
    return release.with_fields(status=release.status.with_fields(environments=deployment_records))


async def _add_rights(deps: Deps, gate_input: PartialInput, *, fresh: bool) -> PartialInput:
    """The input with the permissions of everybody whose decision counts, signatures, and what is on record."""
    rights, signatures = await asyncio.gather(
        ask_rights(deps, (*questions(gate_input), *scan_questions(gate_input)), fresh=fresh),
        verify_signatures(deps, gate_input),
    )
    rights = replace(rights, persons=gate_input.observed.rights.persons)
    return with_observed(await _with_record(deps, gate_input), rights=rights, signatures=signatures)


async def _with_record(deps: Deps, s: PartialInput) -> PartialInput:
    """Add what the audit trail remembers about the release and its target."""
    if s.release is None or s.environment is None or s.effective is None:
        return s
    people_decide = s.change is not None or (s.effective.spec.exit is not None and s.effective.spec.exit.sign_offs)
    return with_observed(
        replace(s, release=with_rejections(deps, s.release, await rejected_tests(deps, s.release))),
        recorded_promotions=await recorded_in_target(deps, s.environment, s.release),
        used_versions=await used_versions(deps, s.release),
        adverse_events=await adverse_events(deps, s.release, s.change) if people_decide else (),
        rejected_changes=await _recorded_rejections(deps, s, s.release),
    )


async def _recorded_rejections(deps: Deps, s: PartialInput, release: Release) -> tuple[str, ...]:
    """For a standard change, find a rejected change for the same content, as version 0.2.0 recorded it."""
    if s.objects.standard_change is None:
        return ()
    environment = s.request.environment
    for name in names_of(deps, release):
        subject = rejection_subject(release, environment, name)
        record = await deps.audit.rule(subject.kind, subject.namespace, subject.name)
        if record is None or rejects_other_build(record.spec, release):
            continue
        if not was_deployed_since(release, environment, record.spec.instant):
            return (rejected_change(record.spec),)
    return ()


async def _add_target_state(deps: Deps, s: PartialInput, *, read_again: bool, cluster: str | None = None) -> Gathered:
    """The input with the target namespace, Helm's storage, and the plan.

    If the environment has several clusters, all of them are read before the first deployment, and the current one
    (or ``cluster``) afterwards.
    """
    gate_input = _with_context(deps, await _add_rights(deps, s, fresh=read_again))
    environment, status = gate_input.environment, gate_input.request.status
    if environment is None or not (environment.clusters or status.waves):
        return await _read_target(deps, gate_input, read_again=read_again)
    if status.execution is None:
        return await _read_clusters(deps, gate_input, environment, read_again=read_again)
    current = current_cluster(gate_input.request) if cluster is None else cluster
    unlisted = unlisted_cluster(environment, current)
    if unlisted is not None:
        return Gathered(with_observed(gate_input, plan=unlisted))
    read = await _read_target(deps, in_cluster(gate_input, current), read_again=read_again)
    if not status.waves or not isinstance(read.gate_input.observed.plan, Plan):
        return replace(read, gate_input=with_observed(read.gate_input, waves=status.waves))
    own_digest = read.gate_input.observed.plan.digest
    changed = changed_plan(gate_input.request.actual_promotion, current, own_digest)
    if changed is not None:
        return Gathered(with_observed(read.gate_input, plan=changed, waves=status.waves))
    return _with_common_plan(
        read, tuple(w.with_fields(plan_digest=own_digest) if w.cluster == current else w for w in status.waves)
    )


def _with_context(deps: Deps, s: PartialInput) -> PartialInput:
    """Add the "context": a digest of the rules and known failures that the change's approvers rely on."""
    if s.change is None or s.release is None or s.effective is None:
        return s
    change = with_voiding_events(s.change, {s.stack: s.observed.adverse_events})
    failures = known_failures(change, [s.release], s.objects.upstream_promotions)
    return with_observed(s, context=context_digest(s.effective.spec, s.stack, deps.options.metrics_servers, failures))


async def _read_clusters(
    deps: Deps, gate_input: PartialInput, environment: Environment, *, read_again: bool
) -> Gathered:
    """The first cluster to deploy to, with those that follow in ``other_clusters``."""
    names = environment.clusters
    reads = await asyncio.gather(*(_read_target(deps, in_cluster(gate_input, c), read_again=read_again) for c in names))
    of_cluster = dict(zip(names, reads, strict=True))
    waves = planned_waves({cluster: read.gate_input for cluster, read in of_cluster.items()})
    if not isinstance(waves, tuple):
        first, *others = (with_observed(read.gate_input, plan=waves) for read in reads)
        return Gathered(replace(first, other_clusters=tuple(others)))
    running = common_digest(
        {c: running_digest(as_recorded(r.gate_input).observed.revisions) for c, r in of_cluster.items()}
    )
    left = [_with_common_plan(of_cluster[w.cluster], waves, running) for w in waves if w.state == "Pending"]
    return replace(
        left[0], gate_input=replace(left[0].gate_input, other_clusters=tuple(r.gate_input for r in left[1:]))
    )


def _with_common_plan(read: Gathered, waves: tuple[WaveStatus, ...], running: str = "") -> Gathered:
    """Return one cluster's input, with the plan digest replaced by the one that covers all clusters."""
    if read.planned is None:
        return read
    plan = replace(read.planned.plan, digest=common_plan_digest(waves))
    return replace(
        read,
        gate_input=with_observed(read.gate_input, plan=plan, waves=waves, running=running),
        planned=replace(read.planned, plan=plan),
    )


async def _read_target(deps: Deps, gate_input: PartialInput, *, read_again: bool) -> Gathered:
    """The input with the state of one target."""
    stack, release, environment, effective = (
        gate_input.stack,
        gate_input.release,
        gate_input.environment,
        gate_input.effective,
    )
    if environment is None or effective is None or release is None:
        return Gathered(gate_input)
    problem = problem_with_cluster(deps, environment)
    if problem is not None:
        return Gathered(with_observed(gate_input, plan=problem))
    target = environment.target_namespace(release.spec.application)
    namespace = None if read_again else deps.store.namespace(target)
    if namespace is None:
        try:
            namespace = await deps.shared_reads.of(deps.target.namespace)(target)
        except UnreachableError as lost:
            if not environment.cluster:
                raise
            return Gathered(with_observed(gate_input, plan=PlanProblem(reasons.CLUSTER_NOT_READY, str(lost))))
    gate_input = with_observed(gate_input, namespace=namespace)
    is_bound = namespace is not None and not namespace.terminating and namespace.labels.get(STACK_LABEL) == stack
    if not (is_bound or gate_input.removes_without_namespace):
        # The namespace does not belong to this stack, so nothing in it is read. Gate Binding reports it.
        return Gathered(gate_input)
    return await _read_bound_target(deps, gate_input, release, environment, effective, read_again=read_again)


async def _read_bound_target(
    deps: Deps,
    gate_input: PartialInput,
    release: Release,
    environment: Environment,
    effective: EffectiveEnvironment,
    *,
    read_again: bool,
) -> Gathered:
    """Add to the gates' input what runs in a namespace that belongs to the stack, and the plan for it.

    Whatever cannot be read or planned becomes a problem in the input, which closes a gate. What only some promotions
    need is only read for those, because it takes requests or renderings.
    """
    stack, target = gate_input.stack, environment.target_namespace(release.spec.application)
    # Neither the access ladder nor the classes of data stop what has begun.
    is_starting = read_again and not gate_input.request.status.is_executing
    may, revisions, plan, admission, related, ladder = await asyncio.gather(
        _deployer_may(deps, target),
        _read_revisions(deps, gate_input, release, target, fresh=read_again),
        _make_plan(deps, gate_input, release, environment, effective, fresh=read_again),
        _admission_self_test(deps, gate_input, effective, fresh=read_again),
        read_neighbors(deps, gate_input, fresh=read_again),
        read_access_ladder(deps, stack, release.spec.application, target, effective, fresh=is_starting),
    )
    gate_input = with_observed(
        gate_input, deployer_has_access=may, admission=admission, related_applications=related, ladder=ladder
    )
    if isinstance(revisions, PlanProblem):
        # Without Helm's storage it is unknown what is running, so no plan may be executed.
        return Gathered(with_observed(gate_input, plan=revisions))
    replaced = replaced_revisions(environment, release.spec.application, revisions)
    gate_input = with_observed(
        gate_input,
        revisions=revisions,
        running_releases=releases_in_production(gate_input, replaced, effective),
        helm_release_owners=helm_releases_of_others(deps, release, environment, revisions),
    )
    # A rollback from Helm's history can only be planned now that the revisions have been read.
    if (order := order_of_promotion(gate_input)) is not None:
        allowed = _may_read_secrets(deps, gate_input, release, effective)
        order = with_recorded_contents(deps, order, environment, target)
        plan = await plan_rollback(deps, order, release, environment, effective, secrets=allowed)
    # The objects that run are needed to compare them with the plan: for a change's risk and pattern, and for the images
    # in custom resources.
    is_under_change = effective.spec.change_control is not None and gate_input.change is not None
    if is_under_change or (isinstance(plan, Planned) and plan.plan.other_images):
        async with deps.working_on(target):
            running = await deps.revision_cache.running(deps.helm, deps.store, target, revisions)
        if isinstance(plan, Planned):
            is_rollback = gate_input.request.action is Action.ROLLBACK
            running = await running_with_definitions(deps, running, plan.plan, rollback=is_rollback)
            is_standard = gate_input.change is not None and gate_input.change.spec.standard_change_ref is not None
            # A pattern limits what a new chart changes, so the running chart is rendered with the new values.
            if is_standard and not is_rollback and not isinstance(running, PlanProblem):
                releases = gate_input.objects.releases_by_name
                running = await with_running_charts(deps, running, revisions, plan, releases, effective.name)
        gate_input = with_observed(gate_input, running_footprints=running)
    labels: _Labels = {}
    drift = await _compare_with_live(deps, gate_input, release, revisions, labels, fresh=read_again)
    gate_input = with_observed(gate_input, drift=drift)
    # A removal renders no chart. Its plan follows from the revisions.
    if plan is None:
        plan = plan_removal(deps, release, environment, effective, revisions, gate_input.request.removal)
    # An upgrade of Lockflight must not void approvals (ADR 0189). The plan of a rollback has seen to that.
    if isinstance(plan, Planned) and order is None and not environment.cluster:
        stored = _stored_digest(gate_input)
        plan = await with_kept_digest(deps, plan, release, effective, stored)
    # An adoption, or a rollback to an adopted release, also depends on what is installed in the target.
    if isinstance(plan, Planned) and release.spec.adopts is not None:
        plan = await _starting_point_problem(deps, gate_input, release, effective, plan) or plan
    if isinstance(plan, PlanProblem):
        return Gathered(with_observed(gate_input, plan=plan))
    data_labels = await read_data_classes(deps, target, plan.plan, fresh=is_starting, known=labels)
    gate_input = with_observed(gate_input, plan=plan.plan, data_labels=data_labels)
    # An adoption applies nothing, and a deployment that has begun has passed these checks.
    if gate_input.adopts or gate_input.request.has_begun:
        gate_input = replace(gate_input, observed=gate_input.observed.with_nothing_in_the_way())
    if not gate_input.adopts:
        gate_input = await _with_facts_for_applying(deps, gate_input, release, effective, plan, read_again=read_again)
    return Gathered(gate_input, plan)


def _stored_digest(s: PartialInput) -> StoredDigest | None:
    if s.request.promotion is not None:
        return s.request.promotion.stored_digest(s.change)
    return s.change.stored_digest(s.request.environment) if s.change else None


async def _with_facts_for_applying(
    deps: Deps,
    gate_input: PartialInput,
    release: Release,
    effective: EffectiveEnvironment,
    plan: Planned,
    *,
    read_again: bool,
) -> PartialInput:
    if not gate_input.request.has_begun:
        gate_input = await _with_obstacles(
            deps, gate_input, release, plan, gate_input.observed.revisions, fresh=read_again
        )
        gate_input = await _with_lost_values(deps, gate_input, release, effective)
        gate_input = with_observed(
            gate_input,
            cannot_return=await check_way_back(deps, gate_input, plan),
            returning_values=await find_returning_values(deps, gate_input, release, effective, plan.plan.namespace),
        )
    elif is_between_clusters(gate_input.request):
        gate_input = with_observed(gate_input, tool_problem=await find_tool_problem(deps, gate_input, plan))
    tool_settings = await judge_before_start(deps, gate_input, plan, fresh=read_again)
    gate_input = with_observed(gate_input, tool_settings=tool_settings)
    gate_input = await with_artifact_facts(deps, gate_input, may_ask=not read_again)
    return await _with_recorded_scans(deps, gate_input, plan.plan, gate_input.effective or effective)


async def _with_lost_values(
    deps: Deps, s: PartialInput, release: Release, effective: EffectiveEnvironment
) -> PartialInput:
    """Add the Helm values that a deployment would lose. Lost values never stop a rollback or a removal."""
    if s.environment is None or s.request.action is not Action.DEPLOY:
        return with_observed(s, lost_values=())
    releases = ApplicationReleases.of(s.objects.releases_by_name)
    running = (releases.behind(each) for each in running_revisions(s.replaced_revisions))
    found = await find_lost_values(deps, release, s.environment, effective, running=filter(None, running))
    if not isinstance(found, PlanProblem) and effective.spec.change_control is None:
        found = tuple(as_accepted(deps, release, effective.name, found))
    return with_observed(s, lost_values=found)


async def _starting_point_problem(
    deps: Deps, s: PartialInput, release: Release, effective: EffectiveEnvironment, plan: Planned
) -> PlanProblem | None:
    """Why an adoption, or a rollback to an adopted release, cannot start."""
    if s.request.status.is_executing:
        return None
    return (
        await find_adoption_problem(deps, release, effective, plan, s.observed.revisions)
        if s.adopts
        else lost_starting_point(s)
    )


async def _with_recorded_scans(
    deps: Deps, s: PartialInput, plan: Plan, effective: EffectiveEnvironment
) -> PartialInput:
    is_judged = applies(reasons.EVIDENCE, s.request.action, effective.spec.tier)
    if s.release is None or not is_judged or scan_rule(effective.spec) is None:
        return s
    try:
        return replace(s, release=await with_recorded_scans(deps, s.release, plan.images, s.objects.releases_by_name))
    except UnreadableRecordError as error:
        return with_objects(s, unreadable={**s.objects.unreadable, "AuditRecord": str(error)})


async def _with_obstacles(
    deps: Deps,
    gate_input: PartialInput,
    release: Release,
    plan: Planned,
    revisions: tuple[Revision, ...],
    *,
    fresh: bool,
) -> PartialInput:
    """The input with what may keep the plan from starting: immutable fields, the tool, and deleted data."""
    request = gate_input.request
    immutable = await find_immutable_changes(
        deps, release, plan, revisions, fresh=fresh, rollback=request.action is Action.ROLLBACK
    )
    tool_problem = await find_tool_problem(deps, gate_input, plan)
    removals = await find_removals(
        deps, release, plan, revisions, request.action, fresh=fresh, own_promotions=request.own_uids
    )
    claimed = await find_claimed_objects(deps, release, request.environment, plan, revisions)
    return with_observed(
        gate_input, immutable=immutable, tool_problem=tool_problem, removals=removals, claimed_objects=claimed
    )


async def _compare_with_live(
    deps: Deps,
    gate_input: PartialInput,
    release: Release,
    revisions: tuple[Revision, ...],
    labels: _Labels,
    *,
    fresh: bool,
) -> Drift | PlanProblem | None:
    """The drift of the target, if gate Drift applies. If ``fresh``, live objects are read, and ``labels`` filled."""
    environment, effective = gate_input.environment, gate_input.effective
    if environment is None or effective is None or drift_mode(effective.spec) is DriftMode.OFF:
        return None
    if not applies(reasons.DRIFT, gate_input.request.action, effective.spec.tier):
        return None
    if gate_input.request.status.is_executing:
        # The promotion is changing the target right now.
        return None
    application = release.spec.application
    if is_unwatched(gate_input):
        # Nothing is watched there, so a difference would have no record that people could accept.
        return Drift()
    if not fresh:
        return live_objects.last_reported_drift(environment, application, revisions)
    drift = await live_objects.compare_target(deps, environment, effective, application, revisions, labels=labels)
    if not isinstance(drift, Drift) or drift.digest:
        # The next drift check then updates the status of the environment.
        deps.drift.invalidate(environment.target_key(application))
    return drift


async def _read_revisions(
    deps: Deps, gate_input: PartialInput, release: Release, target: str, *, fresh: bool
) -> tuple[Revision, ...] | PlanProblem:
    """The Helm revisions in ``target`` that belong to the application of the release."""
    if gate_input.observed.namespace is None:
        return ()
    environment = gate_input.request.environment
    try:
        adopted = deps.store.siblings(release.metadata.namespace, release.spec.application).adopted_helm_releases
        # The store may not contain this release yet.
        names = adopted | release.spec.adopted_helm_releases()
        stack, application = release.metadata.namespace, release.spec.application
        revisions = await live_objects.read_revisions(
            deps, stack, environment, target, application, fresh=fresh, adopted=names
        )
    except PortError as error:
        # Its Cluster object notices an outage only at the next contact.
        is_lost = isinstance(error, UnreachableError) and cluster_of(target)
        reason = reasons.CLUSTER_NOT_READY if is_lost else reasons.HELM_STORAGE_UNREADABLE
        return PlanProblem(reason, f"Helm's storage in {target}: {error}")
    return own_revisions(deps, release, environment, target, revisions)


async def _make_plan(
    deps: Deps,
    gate_input: PartialInput,
    release: Release,
    environment: Environment,
    effective: EffectiveEnvironment,
    *,
    fresh: bool,
) -> Planned | PlanProblem | None:
    """Return the plan; None for a removal or a rollback that is planned from Helm's storage later.

    With ``fresh``, the cluster's APIs are read again first, because charts may render something else with new ones.
    """
    if gate_input.request.action is Action.REMOVE:
        return None
    target = environment.target_namespace(release.spec.application)
    approved_plan = gate_input.request.status.plan if gate_input.request.has_begun else None
    kept_images = (
        {image for component in approved_plan.components for image in component.images}
        if approved_plan is not None
        else ()
    )
    try:
        if fresh and not gate_input.request.status.is_executing:
            key = (deps.helm.read_capabilities, cluster_of(target))
            await deps.shared_reads.share(key, partial(deps.helm.read_capabilities, target))
        if follows_history(gate_input.request):
            return None
        return await plan_for(
            deps,
            environment.metadata.namespace,
            release,
            environment,
            effective,
            target,
            secrets=_may_read_secrets(deps, gate_input, release, effective),
            kept_images=kept_images,
        )
    except PortError as error:
        return PlanProblem(reasons.CANNOT_EVALUATE, str(error))


def with_recorded_contents(deps: Deps, order: RollbackOrder, environment: Environment, target: str) -> RollbackOrder:
    """Add what Lockflight recorded of Helm's revisions to the rollback, so that edited ones are noticed."""
    meta, names = environment.metadata, (each.helm_release for each in order.history.revisions)
    ledger = live_objects.recorded_revisions(deps, meta.namespace, meta.name, target, names)
    return replace(order, contents=ledger.contents)


def _may_read_secrets(deps: Deps, s: PartialInput, release: Release, effective: EffectiveEnvironment) -> bool:
    return not uses_secrets(effective, release.spec.application) or may_read_secrets(s, deps.clock.now())


def uses_secrets(effective: EffectiveEnvironment, application: str | None) -> bool:
    """Whether the environment takes values from Secrets for this application; without a name, for any."""
    return bool(effective.spec.secrets(application))


async def secrets_allowed(
    deps: Deps, release: Release, environment: Environment, effective: EffectiveEnvironment
) -> bool:
    """Whether the environment's Secrets may be read to plan ``release``, as if a promotion asked."""
    if deps.options.has_only_example_secrets or not uses_secrets(effective, release.spec.application):
        return True
    meta = environment.metadata
    asking = Request(stack=meta.namespace, release=release.metadata.name, environment=meta.name)
    return may_read_secrets(await input_without_helm(deps, asking), deps.clock.now())


async def _admission_self_test(
    deps: Deps, gate_input: PartialInput, effective: EffectiveEnvironment, *, fresh: bool
) -> AdmissionStatus | None:
    """The result of the self-test, if gate Admission applies."""
    if not applies(reasons.ADMISSION, gate_input.request.action, effective.spec.tier):
        return None
    result = await (
        selftest.check_promotion(deps, gate_input) if fresh else selftest.last_or_first_result(deps, gate_input.stack)
    )
    if gate_input.observed.namespace is None:
        return result
    others = await readiness.check_other_clusters(deps, gate_input.observed.namespace, effective.spec, fresh=fresh)
    if others is None:
        return None
    return joined(result, *others) if others else result


async def _deployer_may(deps: Deps, namespace: str) -> bool | None:
    try:
        return await deps.target.deployer_may(namespace)
    except PortError:
        return None
