"""Reconcile an Environment: validate it, show its rules and what runs, and manage access to its target namespaces."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any, Final

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.common import (
    ENVIRONMENT_LABEL,
    MAX_TARGETS,
    STACK_LABEL,
    TIER_LABEL,
    Condition,
    Tier,
    condition,
    find,
    grouped,
    listed,
    merge,
    shortened,
)
from lockflight.api.environment import Environment, RemovedTarget, TargetStatus, UnknownTarget
from lockflight.api.environment_rules import AccessLevel, Program, SubjectAccess
from lockflight.api.identities import NO_IDENTITIES
from lockflight.api.in_force import as_written, has_edit
from lockflight.api.migrations import FailedMigration
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.removals import RemovalOptions
from lockflight.api.routine import ON_CALL_POLICY
from lockflight.policy.approvals.required import required_rule_approvals
from lockflight.policy.audit.release_records import ReleaseRecords
from lockflight.policy.calendar.unplaced import names_to_remember
from lockflight.policy.gates.demands import entry_requirements, exit_requirements
from lockflight.policy.history.migrations import failed_migration, fix_command
from lockflight.policy.history.passed_environments import may_have_withdrawn_results, withdrawn_results
from lockflight.policy.history.running_revisions import running_revisions
from lockflight.policy.plans.values.pending import pending_condition
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.promotions.waves import removed_targets
from lockflight.policy.rules.baselines import why_ignored
from lockflight.policy.rules.effective import baseline_problems
from lockflight.policy.rules.environment_order import environment_dependents
from lockflight.policy.rules.tightening import hold_in_force
from lockflight.policy.rules.upstream_environments import upstream_environments
from lockflight.policy.targets.access.grants import (
    Grant,
    GrantChanges,
    grant_changes,
    is_managed_binding,
    permanent_grants,
    role_binding,
    without_revoked,
)
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.policy.targets.access.ladder import HIGHEST_LEVEL, is_cluster_component, operations_subjects
from lockflight.policy.targets.access.rbac import Holding, RbacSubject, holdings
from lockflight.policy.targets.health.text import TROUBLE
from lockflight.policy.targets.places import left_behind_condition
from lockflight.policy.targets.renames import is_departure, with_service_pasts
from lockflight.ports.errors import ConflictError, PortError
from lockflight.ports.operator import Severity
from lockflight.workflow.audit.archive import with_archive_condition
from lockflight.workflow.calendar.unplaced import names_for
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.history.fixes import current_fixes
from lockflight.workflow.history.passed_environments import current_targets_and_copies
from lockflight.workflow.promotions.analysis.validate import metrics_condition, next_metrics_check
from lockflight.workflow.rules import approvals as rule_objects
from lockflight.workflow.rules.approvals import environment_approvals, missing_calendar
from lockflight.workflow.rules.chart_values import (
    seal_git_servers,
    seal_identities,
    seal_metrics_servers,
    seal_trust_roots,
    with_chart_values,
)
from lockflight.workflow.rules.lookup import calendar_of
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index
from lockflight.workflow.runtime.status import warn_if_new, write_status
from lockflight.workflow.runtime.store import are_identical
from lockflight.workflow.runtime.unreadable import trail_condition
from lockflight.workflow.targets.access import selftest
from lockflight.workflow.targets.access.ladder import (
    changes_with_access,
    cluster_programs,
    end_access,
    next_access_change,
    read_cluster_rbac,
    read_target_rbac,
    record_access_granted,
    temporary_access,
    warn_about_refused_access,
)
from lockflight.workflow.targets.access.unauthorized import break_glass_condition
from lockflight.workflow.targets.clusters.readiness import problem_with_cluster, unreachable_clusters
from lockflight.workflow.targets.drift.pending_values import (
    check_configuration,
    last_returning_values,
    next_configuration_check,
    report_pending_values,
)


def upstream_withdrawn_condition(
    deps: Deps, environment: Environment, effective: EffectiveEnvironment, rows: Sequence[TargetStatus]
) -> Condition | None:
    """Return the condition that an upstream result of a running release was withdrawn; None if none ever was."""
    messages = []
    for row in (part for each in rows for part in each.parts):
        release = deps.store.get(Release, environment.metadata.namespace, row.release)
        if release is None or release.status.digest != row.digest or not may_have_withdrawn_results(release):
            continue
        stack = {e.metadata.name: e for e in deps.store.list(Environment, environment.metadata.namespace)}
        proofs = {
            p.name: p
            for p in release.status.environments
            if p.digest == row.digest and p.name in stack and p.environment_uid == stack[p.name].metadata.uid
        }
        effective_environments = {name: effective_environment(deps, other) for name, other in stack.items()}
        messages += [
            text
            for _, text in withdrawn_results(
                release, effective.promotes_from, effective_environments, proofs, (), persons=deps.options.persons
            )
        ]
    if not messages and find(environment.status.conditions, reasons.UPSTREAM_WITHDRAWN) is None:
        return None
    message = (
        f"{'; '.join(messages)}; the release is still running here: decide whether to roll it back" if messages else ""
    )
    return condition(
        reasons.UPSTREAM_WITHDRAWN,
        bool(messages),
        reasons.UPSTREAM_RESULT_WITHDRAWN if messages else reasons.UPSTREAM_RESULTS_VALID,
        message[:32_000],
        generation=environment.metadata.generation,
        now=deps.clock.now(),
    )


_MAX_USED_BY: Final = 1024


async def reconcile(deps: Deps, environment: Environment) -> datetime | None:
    """Reconcile once. Returns when to read values in ConfigMaps and Secrets, or to ask metrics servers, again."""
    environment = await _publish_identities(deps, await _publish_servers(deps, environment))
    name, stack, now = environment.metadata.name, environment.metadata.namespace, deps.clock.now()
    root = stack == deps.options.root_namespace
    effective = effective_environment(deps, environment)
    generation = environment.metadata.generation
    promotions = deps.store.by_index(Promotion, Index.PROMOTIONS_INTO, stack, name)
    unknown = missing_calendar(deps, environment, effective)
    clusters = (problem_with_cluster(deps, each) for each in environment.by_cluster())
    missing = [each.message for each in clusters if each is not None and each.reason == reasons.CLUSTER_MISSING]
    stage = tuple(deps.store.list(Environment, stack))
    if root:
        problems = (*filter(None, [why_ignored(environment, stage)]), *baseline_problems(environment.spec))
    else:
        problems = (*effective.problems, *filter(None, [unknown, *missing]))
    queries = await metrics_condition(deps, environment, effective)
    if queries is not None and queries.status == "False":
        problems = (*problems, queries.message)
    # A stored status may have SecretsOverlap as a condition, which nothing keeps up to date.
    outdated = (reasons.SECRETS_OVERLAP, *(() if queries else (reasons.METRICS_VALID,)))
    others = tuple(each for each in environment.status.conditions if each.type not in outdated)
    rows, copies = current_targets_and_copies(deps, environment)
    left_behind = [each for each in copies if await _is_still_bound(deps, environment, each)]
    known = {row.application for row in rows}
    records = await deps.audit.release_records(stack)
    unknown_targets = await _unknown_targets(deps, environment, (*rows, *copies), records)
    running = [
        *dict.fromkeys(_describe_running(environment, row) for row in rows),
        *(f"{each.application}: unknown" for each in unknown_targets),
    ]
    ready = condition(
        reasons.READY,
        *_ready_condition(environment, effective, problems, rows, root=root),
        generation=generation,
        now=now,
    )
    configuration = await check_configuration(deps, environment, effective, rows)
    configured = None if root else pending_condition(configuration, generation, now)
    admission = _admission_condition(deps, environment)
    break_glass = break_glass_condition(deps, environment, environment.status.conditions)
    held_up = upstream_withdrawn_condition(deps, environment, effective, rows)
    trail = trail_condition(deps, environment, environment.status.conditions, records.problems.values())
    needs = (
        ()
        if root
        else environment_dependents(environment, stage, promotions, lambda e: upstream_environments(e, stage))
    )
    approvals, approved = await environment_approvals(deps, environment, effective)
    status = _with_pasts(deps, environment, stage, promotions, rows, records.removals(name)).status.with_fields(
        observed_generation=generation,
        conditions=merge(
            with_archive_condition(deps, environment, others),
            [ready, *approved, *filter(None, [configured, admission, break_glass, held_up, trail, queries])],
        ),
        inputs=entry_requirements(effective, calendar_of(deps, stack, effective)),
        outputs=exit_requirements(effective),
        targets=rows,
        fixes=None if root else await current_fixes(deps, environment, effective, rows),
        health=tuple(each for each in environment.status.health or () if each.application in known) or None,
        unreachable_clusters=unreachable_clusters(deps, environment, effective.spec.deployer),
        configuration=configuration,
        returning_values=last_returning_values(deps, environment),
        running=listed(running) or None,
        removed_targets=removed_targets(environment, promotions, (*rows, *copies)) or None,
        left_behind=tuple(left_behind) or None,
        unknown_targets=unknown_targets or None,
        known_names=names_to_remember(environment, names_for(deps, environment)),
        in_use=bool(needs),
        used_by="; ".join(needs)[:_MAX_USED_BY] or None,
        **approvals,
    )
    failed = _failed_migrations(deps, environment.with_fields(status=status), effective, promotions, records)
    status = status.with_fields(failed_migrations=tuple(failed) or None)
    if (moved := left_behind_condition(environment.with_fields(status=status), now)) is not None:
        status = status.with_fields(conditions=merge(status.conditions, [moved]))
    # Guarded, because the new status is computed from the one that was read.
    written = await write_status(deps, environment, status, guarded=True)
    report_pending_values(deps, environment, written)
    times = (next_configuration_check(deps, written, effective), next_metrics_check(deps, queries))
    return min(filter(None, times), default=None)


def _with_pasts(
    deps: Deps,
    environment: Environment,
    stack: Sequence[Environment],
    promotions: Sequence[Promotion],
    running: Sequence[TargetStatus],
    recorded: Sequence[RemovedTarget],
) -> Environment:
    names = {each.spec.release_ref.name for each in promotions if is_departure(each)}
    # Only the version is used, which is immutable.
    with deps.store.without_tracking():
        releases = {
            name: each for name in names if (each := deps.store.get(Release, environment.metadata.namespace, name))
        }
    return with_service_pasts(environment, stack, promotions, running, releases, recorded)


def _failed_migrations(
    deps: Deps,
    environment: Environment,
    effective: EffectiveEnvironment,
    promotions: Sequence[Promotion],
    records: ReleaseRecords,
) -> Iterator[FailedMigration]:
    name, stack = environment.metadata.name, environment.metadata.namespace
    by_application = grouped(promotions, lambda each: each.application)
    shown = (each.application for each in environment.status.failed_migrations or ())
    for application in sorted({*by_application, *shown, *records.applications(name)}):
        own, recorded = by_application[application], records.promotions(application, name)
        names = {each.spec.release_ref.name for each in own if each.status.irreversible}
        # Only immutable fields are used.
        with deps.store.without_tracking():
            releases = {each: found for each in names if (found := deps.store.get(Release, stack, each))}
            failed = failed_migration(environment, application, own, releases, recorded)
            release = deps.store.get(Release, stack, failed.release) if failed else None
        if failed is not None:
            yield failed.with_fields(how_to_fix=fix_command(stack, failed, release, effective))


async def _unknown_targets(
    deps: Deps, environment: Environment, installed: Sequence[TargetStatus], records: ReleaseRecords
) -> tuple[UnknownTarget, ...]:
    """The applications that may run there although the status has no row for them.

    A restore has marked them, or an earlier Environment of this name has left them running. The audit trail outlasts a
    stack, and names the candidates. Helm is asked only about these.
    """
    name, created_at = environment.metadata.name, environment.metadata.creation_timestamp
    known = {row.application for row in installed}
    unknown = {each.application: each for each in environment.status.unknown_targets or ()}
    for application in records.applications(name):
        if application in known or application in unknown:
            continue
        recorded = [each for each in records.promotions(application, name) if each.left_changes]
        last = max(recorded, key=lambda each: (each.started_at, each.sequence), default=None)
        if last is None or created_at is None or last.started_at > created_at:
            continue
        removals = (each for each in records.removals(name) if each.application == application)
        if any(each.removed_at >= last.started_at for each in removals):
            continue
        if await _may_run(deps, environment, application, {each.promotion_uid for each in recorded}):
            unknown[application] = UnknownTarget(application=application, last_started=last.version)
    return tuple(each for each in unknown.values() if each.application not in known)


async def _may_run(deps: Deps, environment: Environment, application: str, promotion_uids: Collection[str]) -> bool:
    """Whether Helm still has what one of these promotions deployed, or cannot be asked."""
    for each in environment.by_cluster():
        try:
            revisions = await deps.helm.revisions(each.target_namespace(application), None)
        except PortError:
            return True
        if any(revision.promotion_uid in promotion_uids for revision in running_revisions(revisions)):
            return True
    return False


async def _is_still_bound(deps: Deps, environment: Environment, copy: TargetStatus) -> bool:
    """Whether the namespace of a left-behind installation belongs to the stack; True during an outage."""
    there = environment.for_removal(copy.application, RemovalOptions(left_in=copy.namespace))
    if (problem := problem_with_cluster(deps, there)) is not None:
        return problem.reason != reasons.CLUSTER_MISSING
    try:
        namespace = deps.store.namespace(copy.namespace) or await deps.target.namespace(copy.namespace)
    except PortError:
        return True
    return namespace is not None and namespace.labels.get(STACK_LABEL) == environment.metadata.namespace


def _describe_running(environment: Environment, target: TargetStatus) -> str:
    health, release = environment.health_of(target), target.shown_release
    return f"{release} ({health.state})" if health is not None and health.state in TROUBLE else release


async def _publish_identities(deps: Deps, environment: Environment) -> Environment:
    """Record the chart's values ``identities``, and show them in the status for the CLI and the web pages."""
    identities = deps.options.persons.settings
    if identities == (environment.status.identities or NO_IDENTITIES):
        return environment
    await seal_identities(deps)
    status = environment.status.with_fields(identities=None if identities == NO_IDENTITIES else identities)
    return await write_status(deps, environment, status, guarded=True)


async def _publish_servers(deps: Deps, environment: Environment) -> Environment:
    """Record ``metricsServers`` and ``gitServers``, and show them in a baseline, whose approvals cover them."""
    status = environment.status
    if environment.metadata.namespace == deps.options.root_namespace:
        status = with_chart_values(deps, environment).status
    is_edited = status.observed_generation != environment.metadata.generation
    were_changed = environment.status.metrics_servers not in (None, status.metrics_servers)
    await seal_metrics_servers(deps, may_be_first=is_edited or were_changed)
    await seal_git_servers(deps)
    await seal_trust_roots(deps)
    return await write_status(deps, environment, status, guarded=True)


def _ready_condition(
    environment: Environment,
    effective: EffectiveEnvironment,
    problems: Sequence[str],
    rows: Sequence[TargetStatus],
    *,
    root: bool,
) -> tuple[bool, str, str]:
    """Status, reason, and message of condition Ready: may releases enter?"""
    hold = environment.spec.hold if root else hold_in_force(effective, "")
    if problems:
        return False, reasons.ENVIRONMENT_INVALID, "; ".join(problems)
    if hold is not None:
        return False, reasons.HELD, f"held: {hold.reason}"
    if root:
        return True, reasons.BASELINE, f"baseline of tier {environment.spec.tier}"
    if environment.spec.retired:
        releases = ", ".join(row.shown_release for row in rows)
        return (
            True,
            reasons.RETIRED,
            f"no release may enter; {f'still running: {releases}' if releases else 'nothing is running'}",
        )
    return True, reasons.ACCEPTING_RELEASES, "open to releases that pass its gates"


def _admission_condition(deps: Deps, environment: Environment) -> Condition | None:
    """Condition AdmissionEnforced; None if gate Admission does not apply."""
    result = selftest.last_result(deps, environment.metadata.namespace)
    if environment.spec.tier.rank < Tier.UAT.rank or result is None:
        return None
    failed = result.problems or result.unknown
    other_webhooks = (
        f"other webhooks or policies may modify these objects: {', '.join(result.other_mutators)}"
        if result.other_mutators
        else ""
    )
    return condition(
        reasons.ADMISSION_ENFORCED,
        not failed,
        (reasons.POLICIES_NOT_ENFORCED if result.problems else reasons.CANNOT_EVALUATE)
        if failed
        else reasons.POLICIES_ENFORCED,
        "; ".join(failed) or other_webhooks,
        generation=environment.metadata.generation,
        now=deps.clock.now(),
    )


_INTERVAL: Final = timedelta(minutes=1)
"""For UAT and Production."""
_INTERVAL_BELOW_UAT: Final = timedelta(minutes=5)
_MAX_PROGRAMS: Final = 64
_MAX_MESSAGE: Final = 1024


async def reconcile_access(deps: Deps, name: str) -> datetime | None:
    """Make the RoleBindings of a target namespace match its environment's rules, and report who has access there.

    Returns when to reconcile again. Raises PortError.
    """
    namespace = deps.store.namespace(name)
    if namespace is None or namespace.terminating or STACK_LABEL not in namespace.labels:
        return None
    # Without an environment, nothing is declared, so the bindings that Lockflight has made are still deleted.
    environment = _environment(deps, namespace)
    objects, cluster = await read_target_rbac(deps, name), await read_cluster_rbac(deps, cluster_of(name))
    inputs = _inputs(deps, namespace, cluster)
    # Nothing has changed since a check that found nothing to do.
    if environment is not None and inputs and are_identical(inputs, deps.checked.take_access(name)):
        deps.checked.record_access(name, inputs)
        return deps.clock.now() + _interval(environment)
    declared_bindings, widen, next_check = await _declared_bindings(deps, environment)
    if environment is not None and any(grant.on_call for grant in declared_bindings):
        # The role is only safe with its policy, so look for that every time.
        next_check = min(filter(None, (next_check, deps.clock.now() + _interval(environment))))
        if not cluster_of(name) and await _lacks_on_call_policy(deps, environment):
            declared_bindings = tuple(grant for grant in declared_bindings if not grant.on_call)
    # Rules that are not approved grant nothing new, but that must not lock out an approved emergency.
    widen_temporary = not widen and await _grants_emergency_access(deps, environment, declared_bindings)
    changes = grant_changes(objects, declared_bindings, widen=widen, widen_temporary=widen_temporary)
    await _apply(deps, namespace, changes, objects)
    deps.rbac.invalidate_holders(name)
    if environment is None:
        return None
    # The status has to show the bindings as they are after these changes.
    if changes != GrantChanges():
        deps.rbac.invalidate_hub_namespaces()
        objects = await deps.target.rbac(name)
    # Where the tier permits admins, no access is too high. There, the status only follows declared bindings, and is
    # updated once more to remove the rows of former ones.
    watched = HIGHEST_LEVEL[environment.spec.tier] is not AccessLevel.ADMIN
    if watched or declared_bindings or any(row.namespace == name for row in environment.status.access):
        access = holdings(objects, cluster)
        managed = {f"RoleBinding {obj['metadata']['name']}" for obj in objects if is_managed_binding(obj)}
        exempt = operations_subjects(effective_environment(deps, environment).spec.access or ())
        programs = await cluster_programs(
            deps, environment.metadata.namespace, access, exempt, fresh=False, cluster=cluster_of(name)
        )
        await _update_status(
            deps,
            environment,
            name,
            _access_rows(deps, name, access, managed, programs),
            _program_rows(access, programs),
        )
    if not watched and not declared_bindings:
        return None
    # The next check may only be skipped if this one has changed nothing, and depends neither on a time nor on approvals
    # of the rules.
    if (
        changes == GrantChanges()
        and next_check is None
        and not required_rule_approvals(effective_environment(deps, environment))
    ):
        deps.checked.record_access(name, inputs)
    return min(filter(None, (next_check, deps.clock.now() + _interval(environment))))


def _interval(environment: Environment) -> timedelta:
    return _INTERVAL if environment.spec.tier.rank >= Tier.UAT.rank else _INTERVAL_BELOW_UAT


def _inputs(deps: Deps, namespace: TargetNamespace, cluster: object) -> tuple[object, ...]:
    """Return all that the check of access depends on, to skip it if nothing has changed; empty if not known."""
    if cluster_of(namespace.name):
        return ()
    stack, rbac = namespace.labels[STACK_LABEL], deps.rbac.last_of_hub_namespaces
    if rbac is None:
        return ()
    environments = deps.store.list_cached(Environment, deps.options.root_namespace, stack)
    changes = changes_with_access(deps, stack, namespace.labels.get(ENVIRONMENT_LABEL, ""))
    return (rbac, cluster, *environments, namespace, *changes)


def _environment(deps: Deps, namespace: TargetNamespace) -> Environment | None:
    """The environment of the namespace; None if it does not exist, or if the tiers or clusters differ."""
    labels = namespace.labels
    environment = deps.store.get(Environment, labels.get(STACK_LABEL, ""), labels.get(ENVIRONMENT_LABEL, ""))
    if environment is None or not environment.deploys_to(cluster_of(namespace.name)):
        return None
    return environment if labels.get(TIER_LABEL) == environment.spec.tier.value else None


async def _declared_bindings(
    deps: Deps, environment: Environment | None
) -> tuple[tuple[Grant, ...], bool, datetime | None]:
    """The declared bindings, whether new ones may be created, and when temporary access next changes."""
    if environment is None:
        return (), False, None
    effective = effective_environment(deps, environment)
    stack, name = environment.metadata.namespace, environment.metadata.name
    timed = await temporary_access(deps, stack, name, fresh=True)
    warn_about_refused_access(deps, stack, name)
    next_change = next_access_change(deps, stack, name)
    if effective.spec.retired:
        return timed, True, next_change
    grants = permanent_grants(effective.spec.access or ())
    if has_edit(environment) or has_edit(effective.baseline):
        # Revoking access needs no approval.
        edited = (as_written(rule) for rule in (environment, effective.baseline) if rule is not None)
        grants = without_revoked(grants, permanent_grants(each for rule in edited for each in rule.spec.access or ()))
    counts = not effective.problems and await rule_objects.environment_rules_approved(deps, environment, effective)
    return (*grants, *timed), counts, next_change


async def _grants_emergency_access(deps: Deps, environment: Environment | None, grants: Sequence[Grant]) -> bool:
    if environment is None or all(grant.until is None for grant in grants):
        return False
    return await rule_objects.allows_emergency_access(deps, environment, effective_environment(deps, environment))


async def _lacks_on_call_policy(deps: Deps, environment: Environment) -> bool:
    """Whether nothing would keep the role for purpose OnCall from changing an image. If so, an event says it."""
    result = await selftest.last_or_first_result(deps, environment.metadata.namespace)
    kinds = {obj["kind"] for obj in deps.self_test.registered or () if obj["metadata"]["name"] == ON_CALL_POLICY}
    # Policies from files are not registered, but the self-test finds them.
    is_missing = bool(result.problems) and kinds != {"ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"}
    if is_missing:
        message = (
            f"purpose OnCall is not in effect, because admission policy {ON_CALL_POLICY} is missing: "
            "upgrade Lockflight's charts, including the stack's"
        )
        deps.events.emit(environment, Severity.WARNING, reasons.ON_CALL_NOT_GRANTED, message)
    return is_missing


async def _apply(
    deps: Deps, namespace: TargetNamespace, changes: GrantChanges, objects: Sequence[Mapping[str, Any]]
) -> None:
    """Apply the changes, removals first."""
    bindings_by_name = {str(obj["metadata"]["name"]): obj for obj in objects if obj.get("kind") == "RoleBinding"}
    stack, environment = namespace.labels[STACK_LABEL], namespace.labels.get(ENVIRONMENT_LABEL, "")
    try:
        await end_access(deps, stack, environment, namespace.name, [bindings_by_name[name] for name in changes.remove])
    finally:
        # An end that cannot be recorded must not hold up other bindings, which may be losing subjects.
        for grant in (*changes.change, *changes.make):
            # Write the audit record before access is granted.
            await record_access_granted(deps, stack, environment, namespace.name, grant)
            await deps.target.apply_role_binding(role_binding(grant, namespace.name, stack, environment))


def _program_rows(holdings: Sequence[Holding], programs: frozenset[RbacSubject]) -> tuple[Program, ...]:
    """Service accounts with cluster-wide access, highest level first."""
    rows = {
        Program(
            namespace=shortened(row.subject.namespace, 253),
            name=row.subject.name,
            level=row.level,
            via=shortened(row.binding, 520),
        )
        for row in holdings
        if row.subject in programs and row.cluster_wide
    }
    return tuple(sorted(rows, key=lambda row: (-row.level.rank, row.namespace, row.name, row.via)))


def _access_rows(
    deps: Deps, namespace: str, holdings: Sequence[Holding], managed: set[str], programs: frozenset[RbacSubject]
) -> tuple[SubjectAccess, ...]:
    rows = (
        SubjectAccess(
            namespace=namespace,
            # Kubernetes does not limit the length of either.
            subject=shortened(str(row.subject), 253),
            level=row.level,
            via=shortened(row.binding, 520),
            foreign=row.binding not in managed and not row.from_chart,
        )
        for row in holdings
        if not is_cluster_component(row.subject, deps.options.own)
        and not (row.subject in programs and row.may_be_program)
    )
    return tuple(sorted(set(rows), key=_access_order))


def _access_order(row: SubjectAccess) -> tuple[str, int, str, str]:
    return row.namespace, -row.level.rank, row.subject, row.via


async def _update_status(
    deps: Deps, environment: Environment, namespace: str, rows: tuple[SubjectAccess, ...], programs: tuple[Program, ...]
) -> None:
    """Update the rows of one namespace in the status; emits an event for new undeclared access."""
    other_rows = tuple(row for row in environment.status.access if row.namespace != namespace)
    # Sort the rows, so that the order of reconciliation does not cause status updates.
    undeclared_first = sorted((*other_rows, *rows), key=lambda row: (not row.foreign, *_access_order(row)))
    access = tuple(sorted(undeclared_first[:MAX_TARGETS], key=_access_order))
    access_condition = _condition(deps, environment, access, len({(each.namespace, each.name) for each in programs}))
    listed = programs[:_MAX_PROGRAMS]
    before = find(environment.status.conditions, access_condition.type)
    previous = (environment.status.access, environment.status.programs)
    if (access, listed) == previous and before is not None and before.message == access_condition.message:
        return
    conditions = merge(environment.status.conditions, [access_condition])
    status = environment.status.with_fields(access=access, programs=listed, conditions=conditions)
    try:
        await write_status(deps, environment, status, guarded=True)
    except ConflictError:
        # The status was modified concurrently; the next pass updates it.
        return
    if access_condition.status == "False":
        warn_if_new(deps, environment, before, access_condition)


def _condition(deps: Deps, environment: Environment, rows: Sequence[SubjectAccess], programs: int) -> Condition:
    undeclared = [f"{row.subject} has {row.level} in {row.namespace} by {row.via}" for row in rows if row.foreign]
    text = "; ".join(undeclared) or "only the subjects named in the spec have access"
    programs_text = f"; {programs} cluster service account(s) also have access: see status.programs" if programs else ""
    return condition(
        reasons.ACCESS_MATCHES_SPEC,
        not undeclared,
        reasons.UNDECLARED_ACCESS if undeclared else reasons.MATCHES_SPEC,
        (text if len(text) <= _MAX_MESSAGE else f"{text[: _MAX_MESSAGE - 1]}…") + programs_text,
        generation=environment.metadata.generation,
        now=deps.clock.now(),
    )
