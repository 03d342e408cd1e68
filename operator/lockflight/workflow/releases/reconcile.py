"""Reconcile a Release: pin its charts, record which environments it passed, and create automatic promotions."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from itertools import chain
from typing import Final

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditRecordSpec
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import StatedReason, Tier, condition, find, merge, shortened
from lockflight.api.environment import Environment
from lockflight.api.next_steps import Meaning
from lockflight.api.obstacles import MAX_OBSTACLES
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import (
    MAX_REFUSALS,
    BulkChangeUse,
    DeploymentRecord,
    Obstacle,
    Refusal,
    Release,
    ReleaseStatus,
    ReleaseType,
    ResolvedComponent,
)
from lockflight.policy.audit.due_entries import hold_entry
from lockflight.policy.audit.facts import UPGRADE_ADVICE, UnreadableRecordError
from lockflight.policy.changes.bulk import part_for_stack
from lockflight.policy.changes.drafting import draft_change, environments_to_draft_for
from lockflight.policy.common.digests import release_digest
from lockflight.policy.common.object_names import promotion_name
from lockflight.policy.gates.in_advance.obstacles import (
    describe_obstacles,
    environments_to_plan,
    find_obstacles,
    promotable_reason,
)
from lockflight.policy.gates.in_advance.refusals import content_refusal
from lockflight.policy.plans.model import Plan, PlanProblem
from lockflight.policy.promotions.automatic import AutomaticPromotion, automatic_promotions, why_skipped
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.releases import at_rest, evidence
from lockflight.policy.releases.failed_evidence import evidence_failures
from lockflight.policy.releases.lasting_record import (
    digest_subject,
    failures_entry,
    names_with_hold,
    recorded_failures,
    recorded_hold,
    with_earlier_failures,
)
from lockflight.policy.releases.routes.automatic import (
    ReleaseInStack,
    followed_changes,
    following_promotions,
    is_followed_to,
)
from lockflight.policy.releases.routes.hotfix import back_merge, back_merged_condition
from lockflight.policy.releases.services import service_of
from lockflight.policy.rules.unknown_names import unknown_environments
from lockflight.ports.charts import ChartError, combine_errors
from lockflight.ports.errors import PortError
from lockflight.ports.operator import Severity
from lockflight.workflow.approvals.coverage import kept_contributions, kept_fixes
from lockflight.workflow.approvals.ending_rejections import keep_rejections
from lockflight.workflow.audit.release_record import (
    ArchiveNeededError,
    archived_images,
    earlier_passages,
    names_of,
    seal_adverse_events,
)
from lockflight.workflow.audit.retention.needs import with_protection
from lockflight.workflow.changes.assess import Assessment, assess, judge_patterns
from lockflight.workflow.gates.gatherer import secrets_allowed
from lockflight.workflow.gates.stored_input import bulk_changes, effective_environment, release_in_stack
from lockflight.workflow.history.fixes import fix_obstacles
from lockflight.workflow.history.passed_environments import application_history, current_deployment_records
from lockflight.workflow.plans.planning import check_values_size, plan_for
from lockflight.workflow.releases.losses import data_obstacles, value_obstacles, warn_of_losses, with_losses
from lockflight.workflow.releases.route import with_route
from lockflight.workflow.rules.approvals import ask_rights, assign_trains
from lockflight.workflow.rules.lookup import calendar_of
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index
from lockflight.workflow.runtime.status import create, warn_if_new, write_status
from lockflight.workflow.steps.refresh import with_next_steps
from lockflight.workflow.supply_chain.artifacts import look_up_ahead
from lockflight.workflow.supply_chain.reviews import seal_reading, source_request
from lockflight.workflow.supply_chain.scans import keep_scans
from lockflight.workflow.targets.deployers.tool_checks import find_unsupported

_MAX_MESSAGE: Final = 2048
_MAX_REFUSAL_MESSAGE: Final = 1024


async def set_promotable_condition(
    deps: Deps,
    release: Release,
    effective_environments: Mapping[str, EffectiveEnvironment],
    promotions: Iterable[Promotion],
) -> Release:
    """Set condition Promotable, which reports early what later environments will reject.

    It is updated when the evidence or an environment changes. That renders plans for up to two environments, so most of
    the branches avoid this work for releases whose answer is known, or that nobody waits for. A release is "moving"
    while it is new or is being promoted.
    """
    # An adoption is for one environment, so it has no later ones.
    if release.spec.adopts is not None:
        return release
    now, stack, uid = deps.clock.now(), release.metadata.namespace, release.metadata.uid
    environments = {e.metadata.name: e for e in deps.store.list(Environment, stack)}
    if environments.keys() != effective_environments.keys():
        # One was created or deleted during this pass, so another pass follows.
        return release
    previous = find(release.status.conditions, reasons.PROMOTABLE)
    skipped = _skipped_as_lower(deps, release, environments, effective_environments)
    is_moving = at_rest.is_moving(release, promotions, now)
    lacked = tuple(each for each in release.status.obstacles if each.gate == reasons.VERSION)
    is_awaited = _follow_candidate(deps, release, effective_environments) or is_moving or release.status.in_use
    is_awaited = is_awaited or _has_open_change(deps, release)
    # A fix that it was said to lack is checked even if nobody waits, so that the obstacle can go away.
    lacks = tuple(fix_obstacles(deps, release, environments, effective_environments)) if is_awaited or lacked else ()
    of_values = await value_obstacles(deps, release, environments, effective_environments) if is_awaited else ()
    state = hash((_promotable_inputs(release, environments), skipped, lacks, of_values))
    changed = deps.checked.promotable_changed(uid, state)
    # A ConfigMap or Secret with values may have been corrected, which ``state`` does not show.
    if previous is not None and not changed and previous.reason != reasons.CHART_UNUSABLE:
        deps.checked.record_promotable(uid, state)
        return release
    # A release that has stopped moving is only planned again if the fixes that it lacks have changed, or if somebody
    # waits for it and gate Binding objects.
    is_bound = not (of_values or any(each.gate == reasons.BINDING for each in release.status.obstacles))
    if release.status.digest is None or not (is_moving or lacks != lacked or (is_awaited and not is_bound)):
        return release
    plans: dict[str, Plan | PlanProblem] = {}
    of_plans: list[Obstacle] = []
    targets = [e for name in environments_to_plan(effective_environments) for e in environments[name].by_cluster()]
    for environment in targets:
        name, target = environment.metadata.name, environment.target_namespace(release.spec.application)
        # The plan of another cluster must not hide the problem that was found in this environment.
        if isinstance(plans.get(name), PlanProblem):
            continue
        try:
            allowed = await secrets_allowed(deps, release, environment, effective_environments[name])
            planned = await plan_for(
                deps, stack, release, environment, effective_environments[name], target, secrets=allowed
            )
        except PortError:
            # The promotion will report the problem.
            return release
        plans[name] = planned if isinstance(planned, PlanProblem) else planned.plan
        if not isinstance(planned, PlanProblem):
            of_plans += await data_obstacles(deps, release, environment, planned)
            # Signatures are only looked up ahead for an environment that the release has yet to pass.
            if not any(row.name == name and row.signed for row in release.status.environments):
                effective = effective_environments[name]
                of_plans += await look_up_ahead(deps, _latest(deps, release), environment, effective, planned.plan)
        # Planning may have written the digests of images to its status.
        release = _latest(deps, release)
    questions = chain.from_iterable(evidence.questions(release, each.spec) for each in effective_environments.values())
    rights = await ask_rights(deps, questions, fresh=False)
    unsupported = await find_unsupported(deps, release, environments, effective_environments)
    release = _latest(deps, release) if any(e.spec.deployer for e in effective_environments.values()) else release
    found = find_obstacles(release, environments, effective_environments, plans, rights, now)
    obstacles = (*unsupported, *lacks, *of_values, *found, *dict.fromkeys(of_plans))[:MAX_OBSTACLES]
    text = describe_obstacles(obstacles) or skipped
    reason = reasons.LOWER_VERSION if skipped and not obstacles else promotable_reason(obstacles, plans)
    unknown = unknown_environments(release, environments)
    promotable = condition(
        reasons.PROMOTABLE,
        not text,
        reasons.UNSUPPORTED_BY_TOOL if unsupported else reason,
        shortened(text, _MAX_MESSAGE)
        or (f"nothing stops it, but see {unknown}" if unknown else "no known obstacles in any environment"),
        generation=release.metadata.generation,
        now=now,
    )
    status = release.status.with_fields(obstacles=obstacles, conditions=merge(release.status.conditions, [promotable]))
    written = await write_status(deps, release, status, guarded=True)
    # Planning adds to the status, which must not count as a reason to plan again.
    deps.checked.record_promotable(uid, hash((_promotable_inputs(written, environments), skipped, lacks, of_values)))
    if text:
        warn_if_new(deps, written, previous, promotable)
    return written


def _promotable_inputs(release: Release, environments: Mapping[str, Environment]) -> int:
    """Return a hash of everything that the obstacles depend on, to notice when they are out of date."""
    rules = sorted((e.metadata.uid, e.metadata.generation, e.status.in_force) for e in environments.values())
    closed = {name for each in release.status.obstacles if each.gate == reasons.BINDING for name in each.environments}
    targets = (each for name in sorted(closed & environments.keys()) for each in environments[name].status.targets)
    running = [each.release for each in targets if each.application == release.spec.application]
    return hash((len(release.status.evidence), len(release.status.images), release.status.artifacts, *rules, *running))


def _follow_candidate(deps: Deps, release: Release, environments: Mapping[str, EffectiveEnvironment]) -> bool:
    """Whether the release was in UAT and waits for its train. If so, subscribe to the application's promotions.

    One of those may be a hotfix that displaces the release.
    """
    is_candidate = at_rest.waits_for_train(release, environments, deps.clock.now())
    if is_candidate:
        deps.store.promotions_of(release.metadata.namespace, release.spec.application)
    return is_candidate


def _has_open_change(deps: Deps, release: Release) -> bool:
    changes = deps.store.by_index(
        ChangeRequest, Index.CHANGES_OF_RELEASE, release.metadata.namespace, release.metadata.name
    )
    return any(not each.status.has_ended for each in changes)


def _skipped_as_lower(
    deps: Deps,
    release: Release,
    environments: Mapping[str, Environment],
    effective_environments: Mapping[str, EffectiveEnvironment],
) -> str:
    """Return why an environment with automatic promotions skips the release, such as a higher version there."""
    history, meta = application_history(deps, release), release.metadata
    promotions, uids = history.promotions_for(release), {name: each.metadata.uid for name, each in environments.items()}
    tried = {each.spec.environment_ref.name for each in promotions if each.spec.release_ref.name == meta.name}
    tried |= {each.name for each in release.status.environments} | {
        each.environment for each in release.status.refusals or ()
    }
    untried = (each for name, each in sorted(effective_environments.items()) if name not in tried)
    causes = (why_skipped(release, each, uids, promotions, history.highest_releases) for each in untried)
    return next((f"{each}: see lockflight -n {meta.namespace} why {meta.name}" for each in causes if each), "")


def _latest(deps: Deps, release: Release) -> Release:
    """The release as it was last written."""
    stored = deps.store.get(Release, release.metadata.namespace, release.metadata.name)
    return stored if stored is not None and stored.metadata.uid == release.metadata.uid else release


async def reconcile(deps: Deps, release: Release) -> datetime | None:
    """Reconcile once; returns when to reconcile again. Raises PortError."""
    stack = release.metadata.namespace
    if (held := hold_entry(release)) is not None:
        await deps.audit.seal(stack, held)
    status, retry_at = await resolve_charts(deps, release)
    if release.status.digest is None and status.digest is not None:
        try:
            status = await _with_record(deps, release.with_fields(status=status))
        except ArchiveNeededError as error:
            problem = ChartError(reasons.ARCHIVE_FAILING, str(error), final=False)
            status, retry_at = _not_ready(deps, release, status.with_fields(digest=None), problem)
        except UnreadableRecordError as error:
            message = f"this content has failed before, but {error}: {UPGRADE_ADVICE}, or else release other content"
            problem = ChartError(reasons.RECORD_UNREADABLE, message, final=True)
            status, retry_at = _not_ready(deps, release, status.with_fields(digest=None), problem)
    promotions = deps.store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, stack, release.metadata.name)
    environments = {e.metadata.name: e for e in deps.store.list(Environment, stack)}
    effective_environments = {name: effective_environment(deps, e) for name, e in environments.items()}
    rows = current_deployment_records(deps, release.with_fields(status=status), environments, effective_environments)
    running = any(row.running_since is not None for row in rows)
    # A release that reached only some clusters, or was left by a failure, has no deployment record there, but runs.
    unrecorded = (row for e in environments.values() for row in e.status.targets if e.clusters or row.components)
    running = running or any(release.metadata.name in row.running_releases for row in unrecorded)
    # A Release is also needed to remove an installation that a move has left in an old namespace.
    copies = (
        name for e in environments.values() for row in e.status.left_behind or () for name in row.running_releases
    )
    in_use = running or any(not p.status.has_ended for p in promotions) or release.metadata.name in copies
    if _is_only_for_rollbacks(status, promotions):
        route, trains, route_ends_at, leaves_at = status.route, status.trains, None, None
    else:
        routed, route_ends_at = await with_route(deps, release, promotions, effective_environments)
        trains, leaves_at = await assign_trains(deps, routed, promotions, effective_environments)
        route, status = routed.status.route, status.with_fields(late_for=routed.status.late_for)
    status = status.with_fields(
        environments=rows,
        passed=", ".join(row.name for row in rows if row.signed) or None,
        passed_summary=", ".join(_name_with_outcome(row, promotions) for row in rows if row.signed) or None,
        route=route,
        trains=trains,
        train=", ".join(dict.fromkeys(row.name for row in trains)) or None,
        in_use=in_use,
        legacy_evidence=release.status.excused_evidence(promotions),
        source_request=source_request(deps, release, effective_environments, promotions),
        bulk_changes=tuple(_open_bulk_changes(deps, release)) or None,
    )
    kept = kept_contributions(deps, release.with_fields(status=status), effective_environments.values(), runs=running)
    status = status.with_fields(contributions=kept, contributed_fixes=kept_fixes(deps, release, kept))
    status, due_by = _with_back_merge(deps, release.with_fields(status=status), effective_environments)
    is_moving = at_rest.is_moving(release, promotions, deps.clock.now())
    status = with_losses(deps, release.with_fields(status=status), effective_environments, is_moving=is_moving)
    status = _with_refusals(deps, release.with_fields(status=status), environments, effective_environments)
    in_stack = _in_stack(deps, release.with_fields(status=status), effective_environments, promotions)
    status = status.with_fields(followed=followed_changes(in_stack) or None)
    status = with_next_steps(deps, release, with_protection(deps.store, release, status))
    # Guarded, because this pins the digest, and the new status is computed from the one that was read.
    written = await write_status(deps, release, status, guarded=True)
    _warn_if_back_merge_overdue(deps, release, written)
    warn_of_losses(deps, release, written)
    _warn_of_refusals(deps, release, written)
    due = (*_due_promotions(deps, written, effective_environments), *following_promotions(in_stack))
    next_check = await _create_automatic_promotions(deps, written, due)
    written = await set_promotable_condition(deps, written, effective_environments, promotions)
    times = (retry_at, route_ends_at, leaves_at, due_by, next_check, await draft_changes(deps, written))
    # Last, because they may need the archive, for which nothing else waits.
    await seal_release(deps, written, effective_environments.values())
    await keep_rejections(deps, _latest(deps, written))
    return min((t for t in times if t is not None), default=None)


def _name_with_outcome(row: DeploymentRecord, promotions: Iterable[Promotion]) -> str:
    """Return the name of a passed environment, with "(rolled back)" or "(removed)" if that happened."""
    if row.rolled_back_at is not None:
        return f"{row.name} (rolled back)"
    removals = (each for each in promotions if each.spec.action is Action.REMOVE and not each.spec.hands_over)
    ends = (each.status for each in removals if each.spec.environment_ref.name == row.name)
    is_removed = any(
        end.phase is Phase.SUCCEEDED and end.finished_at and end.finished_at >= row.deployed_at for end in ends
    )
    return f"{row.name} (removed)" if is_removed and row.running_since is None else row.name


def _is_only_for_rollbacks(status: ReleaseStatus, promotions: Iterable[Promotion]) -> bool:
    """Whether a deleted release was created again, and has no deployment since. It then gets no train or route."""
    return bool(status.earlier_passages) and not any(each.spec.action is Action.DEPLOY for each in promotions)


async def seal_release(deps: Deps, release: Release, environments: Iterable[EffectiveEnvironment] = ()) -> None:
    """Write the audit records that have to outlast the release. Raises PortError.

    ``environments`` are only needed to judge new scans.
    """
    stack = release.metadata.namespace
    if (held := hold_entry(release)) is not None:
        await deps.audit.seal(stack, held)
    await _record_failures(deps, release)
    await seal_adverse_events(deps, stack, [release.metadata.name])
    await keep_scans(deps, _latest(deps, release), environments)
    await seal_reading(deps, release)


def _open_bulk_changes(deps: Deps, release: Release) -> Iterator[BulkChangeUse]:
    stack, root = release.metadata.namespace, deps.options.root_namespace
    for listed in deps.store.by_index(ChangeRequest, Index.BULK_CHANGES_FOR, root, f"{stack}/{release.metadata.name}"):
        # Read it by name, too: the index alone does not track its status.
        change = part_for_stack(deps.store.get(ChangeRequest, root, listed.metadata.name) or listed, stack)
        if change is not None and not change.status.has_ended:
            finished = {use.environment for use in change.status.used_by if use.finished}
            used_in = tuple(name for name in change.spec.environments if name in finished)
            yield BulkChangeUse(name=change.metadata.name, environments=change.spec.environments, used_in=used_in)


async def _with_record(deps: Deps, release: Release) -> ReleaseStatus:
    """Return a new release's status with what the audit trail knows of its digest, such as failed evidence."""
    records = [await _last_record_of_digest(deps, release, name) for name in names_of(deps, release)]
    failures = {each.id: each for record in reversed(records) for each in recorded_failures(record)}
    status = with_earlier_failures(release, failures.values()).status
    status = status.with_fields(images=await archived_images(deps, release) or status.images)
    earlier = await earlier_passages(deps, release)
    # It may have got a train and a route as a new release, while its charts or the archive could not be read.
    return status.with_fields(earlier_passages=earlier, route=None, trains=()) if earlier else status


async def _record_failures(deps: Deps, release: Release) -> None:
    if not evidence_failures(release):
        return
    # An unreadable record stays the last one, so that no other release of this content becomes ready.
    with suppress(UnreadableRecordError):
        if entry := failures_entry(release, await _last_record_of_digest(deps, release)):
            await deps.audit.seal(release.metadata.namespace, entry)


async def _last_record_of_digest(deps: Deps, release: Release, application: str = "") -> AuditRecordSpec | None:
    subject = digest_subject(release, application)
    record = await deps.audit.rule(subject.kind, subject.namespace, subject.name)
    return record.spec if record is not None else None


async def _earlier_hold(deps: Deps, release: Release) -> StatedReason | None:
    with deps.store.without_tracking():
        services = [service_of(each, release) for each in deps.store.list(Environment, release.metadata.namespace)]
    # A version does not tell services apart, so a name that another one has reused does not count.
    reused = {name for each in services for name in each.all_names if name not in each.names}
    for name in names_with_hold(release, (name for each in services for name in each.names if name not in reused)):
        if (last := await deps.audit.rule(release.kind, release.metadata.namespace, name)) is not None:
            return recorded_hold(last.spec)
    return None


def _with_back_merge(
    deps: Deps, release: Release, effective_environments: Mapping[str, EffectiveEnvironment]
) -> tuple[ReleaseStatus, datetime | None]:
    """The status with the back-merge of a hotfix, and when that is due."""
    if release.spec.type is not ReleaseType.HOTFIX:
        return release.status, None
    stack, now = release.metadata.namespace, deps.clock.now()
    production = {
        n: calendar_of(deps, stack, e) for n, e in effective_environments.items() if e.spec.tier is Tier.PRODUCTION
    }
    status = release.status.with_fields(
        back_merge=back_merge(release, production, deps.store.siblings(stack, release.spec.application))
    )
    back_merged = back_merged_condition(release.with_fields(status=status), now)
    if back_merged is not None:
        status = status.with_fields(conditions=merge(status.conditions, [back_merged]))
    previous = status.back_merge
    waits = (
        previous is not None and previous.merged_by is None and previous.due_by is not None and now < previous.due_by
    )
    return status, previous.due_by if waits and previous is not None else None


def _warn_if_back_merge_overdue(deps: Deps, before: Release, after: Release) -> None:
    """Emit one event when the deadline has passed."""
    old, new = find(before.status.conditions, reasons.BACK_MERGED), find(after.status.conditions, reasons.BACK_MERGED)
    overdue = reasons.BACK_MERGE_OVERDUE
    if new is not None and new.reason == overdue and (old is None or old.reason != overdue):
        deps.events.emit(after, Severity.WARNING, overdue, new.message)


async def resolve_charts(deps: Deps, release: Release) -> tuple[ReleaseStatus, datetime | None]:
    """The status with chart digests and the release digest, which never change once written."""
    now, generation, status = deps.clock.now(), release.metadata.generation, release.status
    resolved = {c.name: c for c in status.components}
    problem: ChartError | None = None
    if status.digest is None:
        errors: list[ChartError] = []
        for part in release.spec.parts():
            try:
                check_values_size(part.values, release.spec.values_field(part.name), deps.options.values_max_bytes)
            except ChartError as error:
                errors.append(error)
            # A registry that does not answer would make every further chart wait as long.
            if part.name not in resolved and all(error.final for error in errors):
                try:
                    digest = await deps.charts.resolve(part.chart)
                    pulled = await deps.charts.pull(part.chart, digest)
                except ChartError as error:
                    errors.append(error)
                    continue
                resolved[part.name] = ResolvedComponent(
                    name=part.name, chart_digest=digest, archive_digest=pulled.archive
                )
        problem = combine_errors(errors) if errors else None
        status = status.with_fields(components=tuple(resolved.values()))
    frozen = status.digest
    if problem is None and frozen is None:
        try:
            frozen = release_digest(release, {name: row.chart_digest for name, row in resolved.items()})
        except ValueError as error:
            problem = ChartError(reasons.VALUES_NOT_CANONICAL, str(error), final=True)
    if problem is not None:
        return _not_ready(deps, release, status, problem)
    if status.digest is None:
        status = status.with_fields(earlier_hold=await _earlier_hold(deps, release), own_starting_commit_only=True)
    hold = release.with_fields(status=status).hold
    message = f"held: {hold.reason}" if hold else f"{len(resolved)} component(s) resolved"
    ready = condition(
        reasons.READY, not hold, reasons.HELD if hold else reasons.RESOLVED, message, generation=generation, now=now
    )
    reconciling = [
        condition(kind, status=False, reason=reasons.RESOLVED, message="", generation=generation, now=now)
        for kind in (reasons.RECONCILING, reasons.STALLED)
    ]
    return (
        status.with_fields(
            digest=frozen, observed_generation=generation, conditions=merge(status.conditions, [ready, *reconciling])
        ),
        None,
    )


def _not_ready(
    deps: Deps, release: Release, status: ReleaseStatus, problem: ChartError
) -> tuple[ReleaseStatus, datetime | None]:
    now, generation = deps.clock.now(), release.metadata.generation
    parts = [
        condition(kind, value, problem.reason, str(problem), generation=generation, now=now)
        for kind, value in (
            (reasons.READY, False),
            (reasons.RECONCILING, not problem.final),
            (reasons.STALLED, problem.final),
        )
    ]
    old = {(c.type, c.status, c.reason) for c in release.status.conditions}
    if (reasons.READY, "False", problem.reason) not in old:
        deps.events.emit(release, Severity.WARNING, problem.reason, str(problem))
    status = status.with_fields(observed_generation=generation, conditions=merge(status.conditions, parts))
    return status, None if problem.final else now + deps.options.plan_retry


def _due_promotions(
    deps: Deps, release: Release, effective_environments: Mapping[str, EffectiveEnvironment]
) -> tuple[AutomaticPromotion, ...]:
    uids = {e.metadata.name: e.metadata.uid for e in deps.store.list(Environment, release.metadata.namespace)}
    # If the promotion of a higher version fails, the next resync notices that this release may go instead.
    history = application_history(deps, release)
    promotions, releases = history.promotions_for(release), history.highest_releases
    return tuple(automatic_promotions(release, effective_environments, uids, promotions, releases))


def _with_refusals(
    deps: Deps,
    release: Release,
    environments: Mapping[str, Environment],
    effective_environments: Mapping[str, EffectiveEnvironment],
) -> ReleaseStatus:
    """The status with a refusal in place of each automatic promotion that could only be rejected.

    A refusal lasts until the release is deployed there, so that a looser rule does not set old builds in motion.
    """
    now, entered = deps.clock.now(), {each.name for each in release.status.environments}
    not_entered = environments.keys() - entered
    refusals = [each for each in release.status.refusals or () if each.environment in not_entered]
    for name in (each.environment for each in _due_promotions(deps, release, effective_environments)):
        found = content_refusal(release, environments[name], effective_environments[name], now)
        if found is not None and name in not_entered:
            reason, message = found.verdict.reason, found.verdict.with_command[:_MAX_REFUSAL_MESSAGE]
            refusal = Refusal(environment=name, gate=found.gate, reason=reason, message=message, at=now)
            refusals.append(refusal.with_fields(meaning=Meaning.to_store(reason)))
    # A refusal beyond the limit of the list is dropped. Its promotion is then created, and rejected.
    return release.status.with_fields(refusals=tuple(refusals[:MAX_REFUSALS]) or None)


def _warn_of_refusals(deps: Deps, before: Release, after: Release) -> None:
    for each in after.status.refusals or ():
        if before.status.refusal_by(each.environment) is None:
            message = f"{each.environment}: {each.message}"
            deps.events.emit(after, Severity.WARNING, reasons.AUTO_PROMOTION_REFUSED, message)


def _in_stack(
    deps: Deps, release: Release, environments: Mapping[str, EffectiveEnvironment], promotions: Sequence[Promotion]
) -> ReleaseInStack:
    """Return the release with its surroundings. Changes are only read if an environment follows a route."""
    if not any(map(is_followed_to, environments.values())):
        return ReleaseInStack(release, environments, promotions, ())
    in_stack = release_in_stack(deps, release, environments, promotions)
    have_ended = all(each.status.has_ended for each in in_stack.changes)
    return replace(in_stack, changes=()) if have_ended else in_stack


async def _create_automatic_promotions(
    deps: Deps, release: Release, due: Iterable[AutomaticPromotion]
) -> datetime | None:
    """Create missing automatic promotions; returns when to try again if one could not be created."""
    retry_at: datetime | None = None
    stack = release.metadata.namespace
    for promotion in due:
        if promotion.not_before is not None and promotion.not_before > deps.clock.now():
            retry_at = min(retry_at or promotion.not_before, promotion.not_before)
            continue
        spec = {
            "releaseRef": {"name": release.metadata.name},
            "environmentRef": {"name": promotion.environment},
            **({"changeRequestRef": promotion.change.dump()} if promotion.change else {}),
            **({"follows": promotion.follows.dump()} if promotion.follows else {}),
        }
        try:
            is_new = await create(deps, "Promotion", stack, promotion.name, spec)
        except PortError as error:
            deps.events.emit(
                release, Severity.WARNING, reasons.AUTO_PROMOTION_REFUSED, f"{promotion.environment}: {error}"
            )
            retry_at = deps.clock.now() + deps.options.plan_retry
            continue
        if is_new:
            deps.events.emit(
                release,
                Severity.NORMAL,
                reasons.AUTO_PROMOTED,
                f"promotion {promotion.name} to {promotion.environment}",
            )
    return retry_at


async def draft_changes(deps: Deps, release: Release) -> datetime | None:
    """Create the ChangeRequests that ``changeControl.draft`` asks for. Returns when to retry after a failure."""
    stack, retry_at = release.metadata.namespace, deps.clock.now() + deps.options.plan_retry
    environments = {e.metadata.name: e for e in deps.store.list(Environment, stack)}
    effective_environments = {name: effective_environment(deps, e) for name, e in environments.items()}
    if not any(g.spec.change_control and g.spec.change_control.draft for g in effective_environments.values()):
        return None
    # Other objects rarely make a draft necessary, and the next resync notices it.
    history = application_history(deps, release)
    with deps.store.without_tracking():
        changes = deps.store.by_index(ChangeRequest, Index.CHANGES_OF_RELEASE, stack, release.metadata.name)
        environments_to_draft = tuple(
            environments_to_draft_for(
                release,
                effective_environments,
                {name: e.metadata.uid for name, e in environments.items()},
                history.promotions_for(release),
                history.highest_releases,
                (*changes, *(own_part for _, own_part in bulk_changes(deps, stack))),
            )
        )
    retry: datetime | None = None
    for name in environments_to_draft:
        assessed = await assess(deps, release, environments[name], effective_environments[name])
        if isinstance(assessed, PlanProblem) or not await _create_draft(
            deps, release, assessed, effective_environments[name]
        ):
            retry = retry_at
    return retry


async def _create_draft(deps: Deps, release: Release, assessment: Assessment, effective: EffectiveEnvironment) -> bool:
    stack, environment = release.metadata.namespace, assessment.environment
    fitting = (
        each.metadata.name async for each, verdict in judge_patterns(deps, assessment, effective) if verdict.open
    )
    pattern = await anext(fitting, None)
    irreversible = bool(assessment.plan.irreversible)
    spec = draft_change(
        release,
        environment,
        assessment.risk,
        first=assessment.first,
        irreversible=irreversible,
        pattern=pattern,
        reversals=assessment.reversals,
    )
    name = promotion_name(release.metadata.name, environment)
    try:
        is_new = await create(deps, "ChangeRequest", stack, name, spec.dump())
    except PortError as error:
        deps.events.emit(release, Severity.WARNING, reasons.DRAFT_REFUSED, f"a change for {environment}: {error}")
        return False
    if is_new:
        command = f"lockflight -n {stack} change submit {name}"
        message = f"{spec.type} change {name} for {environment}, submit it with: {command}"
        deps.events.emit(release, Severity.NORMAL, reasons.CHANGE_DRAFTED, message)
    return True
