"""Reads from RBAC who has which access to a target namespace and to those upstream, for gate AccessLadder.

The ladder is the rule that people's access shrinks from tier to tier, toward production. This file also finds the
temporary access that approved emergency changes grant, and records it in the audit trail.
"""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from functools import partial
from itertools import islice
from typing import Any, Final

from lockflight.api import reasons
from lockflight.api.address import address_of, cluster_of, namespace_in
from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import CANARY, ENVIRONMENT_LABEL, STACK_LABEL, Tier
from lockflight.api.delegation import Delegation
from lockflight.api.deployer import home_of_account
from lockflight.api.environment import Environment
from lockflight.api.environment_rules import ACCESS_UNTIL_ANNOTATION, AccessLevel
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.approvals.rights import Question
from lockflight.policy.audit.chain import AuditEntry
from lockflight.policy.audit.due_entries import audit_subject
from lockflight.policy.audit.events import Access
from lockflight.policy.changes.temporary_access import active_grants, grants_access, refused_subjects
from lockflight.policy.changes.temporary_access import next_access_change as temporary_access_next_access_change
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.targets.access.grants import (
    CHANGE_ANNOTATION,
    ENDED_AT_ANNOTATION,
    Grant,
    emptied_binding,
    last_subjects,
    until_text,
)
from lockflight.policy.targets.access.ladder import (
    HIGHEST_LEVEL,
    Ladder,
    access_to_target,
    administrators,
    can_use_service_accounts,
    cluster_wide_accounts,
    is_cluster_component,
    operations_subjects,
    recorded_holding,
    stack_members,
)
from lockflight.policy.targets.access.rbac import Holding, RbacSubject, holdings
from lockflight.ports.errors import PortError
from lockflight.ports.operator import Severity
from lockflight.workflow.rules.approvals import persons_in, review_access
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index
from lockflight.workflow.targets.clusters.readiness import is_in_reach, problem_with_cluster

# Temporary access through approved emergency changes.


async def temporary_access(deps: Deps, stack: str, environment: str, *, fresh: bool) -> tuple[Grant, ...]:
    """The role bindings that approved changes grant right now.

    ``fresh`` reads each of these changes from the API server. Raises PortError.
    """
    changes = changes_with_access(deps, stack, environment)
    if fresh and changes:
        get = deps.shared_reads.of(deps.hub.get)
        read = await asyncio.gather(*(get("ChangeRequest", c.metadata.namespace, c.metadata.name) for c in changes))
        changes = tuple(c for c in read if isinstance(c, ChangeRequest))
    if not changes:
        return ()
    delegations = deps.store.list_cached(Delegation, deps.options.root_namespace, stack)
    return active_grants(changes, environment, deps.clock.now(), _persons(deps, stack, environment), delegations)


def _persons(deps: Deps, stack: str, name: str) -> Persons:
    environment = deps.store.get(Environment, stack, name)
    return persons_in(deps, [environment.spec.tier] if environment is not None else Tier)


def warn_about_refused_access(deps: Deps, stack: str, environment: str) -> None:
    """Emit an event for people whom an approved emergency names, but who may not get access."""
    now = deps.clock.now()
    for change in changes_with_access(deps, stack, environment):
        persons = _persons(deps, stack, environment)
        refused = refused_subjects(change, persons) if grants_access(change, environment, now) else {}
        if refused:
            text = "; ".join(f"{subject} {reason}" for subject, reason in sorted(refused.items()))
            deps.events.emit(change, Severity.WARNING, reasons.ACCESS_REFUSED_TO_APPROVER, f"no access: {text}")


def next_access_change(deps: Deps, stack: str, environment: str) -> datetime | None:
    """When temporary access next begins or ends."""
    return temporary_access_next_access_change(
        changes_with_access(deps, stack, environment), environment, deps.clock.now()
    )


_RESUMED: Final = "+"
"""Added to the key of the records each time that access resumes with the same end."""


async def record_access_granted(deps: Deps, stack: str, environment: str, namespace: str, grant: Grant) -> None:
    """Record in the audit trail that temporary access begins. Raises PortError.

    Permanent access is part of the record of the Environment.
    """
    change = deps.store.get(ChangeRequest, stack, grant.change) if grant.change else None
    if change is None:
        return
    subjects, until = tuple(sorted(map(str, grant.subjects))), until_text(grant.until)
    facts = Access(
        environment=environment, namespace=namespace, level=grant.level.value, subjects=subjects, until=until
    ).dump()
    subject, key = audit_subject(change), f"{namespace}/{grant.name}/{until}"
    while await deps.audit.sealed(stack, subject.uid, AuditAction.ACCESS_ENDED, key):
        key += _RESUMED
    await deps.audit.seal(stack, AuditEntry(AuditAction.ACCESS_GRANTED, subject, key=key, facts=facts))


async def end_access(
    deps: Deps, stack: str, environment: str, namespace: str, bindings: Sequence[Mapping[str, Any]]
) -> None:
    """Delete the bindings, and record the end of the temporary ones. Raises PortError; call it again then.

    Access ends even if that cannot be recorded. Such a binding comes back without subjects, and stays until it can.
    """
    granting = [each for each in bindings if each.get("subjects")]
    for binding in granting:
        await deps.target.delete_role_binding(namespace, binding["metadata"]["name"])
    try:
        for binding in bindings:
            await record_access_ended(deps, stack, environment, namespace, binding)
    except PortError:
        for binding in (each for each in granting if CHANGE_ANNOTATION in (each["metadata"].get("annotations") or {})):
            await deps.target.apply_role_binding(emptied_binding(binding, namespace, deps.clock.now()))
        raise
    for binding in (each for each in bindings if each not in granting):
        await deps.target.delete_role_binding(namespace, binding["metadata"]["name"])


async def record_access_ended(
    deps: Deps, stack: str, environment: str, namespace: str, binding: Mapping[str, Any]
) -> None:
    """Record in the audit trail that temporary access ended. Raises PortError."""
    meta = binding.get("metadata") or {}
    notes = meta.get("annotations") or {}
    name = notes.get(CHANGE_ANNOTATION)
    if not name:
        return
    changed_object = deps.store.get(ChangeRequest, stack, name) or deps.store.get(Environment, stack, environment)
    if changed_object is None:
        return
    until = notes.get(ACCESS_UNTIL_ANNOTATION, "")
    subjects = last_subjects(binding)
    facts = Access(environment=environment, namespace=namespace, change=name, subjects=subjects, until=until).dump()
    if ENDED_AT_ANNOTATION in notes and not binding.get("subjects"):
        facts |= Access(ended_at=notes[ENDED_AT_ANNOTATION]).dump()
    subject, key = audit_subject(changed_object), f"{namespace}/{meta.get('name')}/{until}"
    while await deps.audit.sealed(stack, subject.uid, AuditAction.ACCESS_GRANTED, key + _RESUMED):
        key += _RESUMED
    await deps.audit.seal(stack, AuditEntry(AuditAction.ACCESS_ENDED, subject, key=key, facts=facts))


def changes_with_access(deps: Deps, stack: str, environment: str) -> tuple[ChangeRequest, ...]:
    """The changes that ask for temporary access to an environment, approved or not."""
    return deps.store.by_index(ChangeRequest, Index.ACCESS_FOR, stack, environment)


# Service accounts with cluster-wide permissions, such as those of other operators.


_FEW_TARGETS: Final = 16


async def cluster_programs(
    deps: Deps,
    stack: str,
    holdings: Sequence[Holding],
    exempt: Collection[RbacSubject],
    *,
    fresh: bool,
    cluster: str,
) -> frozenset[RbacSubject]:
    """Return the service accounts with cluster-wide rights that the stack's people cannot use. Raises PortError.

    Such "programs", for example other operators, are not people's access. ``holdings`` say who has which access.
    Requests are only made if there is such an account outside of the stack, and are cached for 30 seconds.
    """
    own = stack_namespaces(deps, stack)
    programs = [
        subject
        for subject in cluster_wide_accounts(holdings, own)
        if not is_cluster_component(subject, deps.options.own)
    ]
    if not programs:
        return frozenset()
    homes = {subject: home_of_account(cluster, subject.namespace) for subject in programs}
    # Nothing is deployed through a central Argo CD whose cluster does not answer, and it must hold up nothing else.
    addresses = sorted({home for home in homes.values() if cluster_of(home) == cluster or is_in_reach(deps, home)})
    stack_rbac, *home_rbac = await asyncio.gather(
        *(_read_namespace_rbac(deps, name, fresh=fresh) for name in (stack, *addresses))
    )
    people = stack_members(stack_rbac, await read_cluster_rbac(deps), holdings, own, exempt)
    usable = {
        home
        for home, objects in zip(addresses, home_rbac, strict=True)
        if can_use_service_accounts(objects, await read_cluster_rbac(deps, cluster_of(home)), people, own)
    }
    return frozenset(subject for subject, home in homes.items() if home not in usable)


def stack_namespaces(deps: Deps, stack: str) -> frozenset[str]:
    """The names of the stack's namespace and of its target namespaces in all clusters."""
    # Access is checked every minute anyway, so a new namespace does not have to trigger the others.
    with deps.store.without_tracking():
        return frozenset(
            {stack, *(namespace_in(target_namespace.name) for target_namespace in deps.store.namespaces_of(stack))}
        )


async def read_cluster_rbac(deps: Deps, cluster: str = "", *, fresh: bool = False) -> Sequence[Mapping[str, Any]]:
    """ClusterRoles and ClusterRoleBindings, by default of the hub, cached for 30 seconds unless ``fresh``."""
    read = partial(deps.shared_reads.of(deps.target.rbac), address_of(cluster, "") or None)
    return await deps.rbac.of_cluster(cluster, deps.clock.now, read, fresh=fresh)


async def read_target_rbac(deps: Deps, namespace: str) -> Sequence[Mapping[str, Any]]:
    """Roles and RoleBindings of a target namespace for the regular comparison.

    If the hub has many, those of all its namespaces are read together, and cached for 30 seconds. Raises PortError.
    """
    on_hub = (
        name for name, each in deps.store.namespaces.items() if STACK_LABEL in each.labels and not cluster_of(name)
    )
    if cluster_of(namespace) or next(islice(on_hub, _FEW_TARGETS, None), None) is None:
        return await deps.target.rbac(namespace)
    by_namespace = await deps.rbac.of_hub_namespaces(deps.clock.now, deps.target.rbac_by_namespace)
    return by_namespace.get(namespace, ())


async def _read_namespace_rbac(deps: Deps, name: str, *, fresh: bool) -> Sequence[Mapping[str, Any]]:
    read = partial(deps.shared_reads.of(deps.target.rbac), name)
    return await deps.rbac.of_namespace(name, deps.clock.now(), read, fresh=fresh)


_ALL_AUTHENTICATED: Final = "system:authenticated"


async def read_access_ladder(
    deps: Deps, stack: str, application: str, target: str, effective: EffectiveEnvironment, *, fresh: bool
) -> Ladder | PlanProblem | None:
    """The input of gate AccessLadder, cached for 30 seconds unless ``fresh``; None if no limits apply to the target."""
    if HIGHEST_LEVEL[effective.spec.tier] is AccessLevel.ADMIN and not effective.promotes_from:
        return None
    try:
        return await _build_ladder(deps, stack, application, target, effective, fresh=fresh)
    except PortError as error:
        return PlanProblem(reasons.CANNOT_EVALUATE, str(error))


async def read_access_holders(
    deps: Deps, namespaces: Mapping[str, str], *, fresh: bool
) -> Mapping[str, tuple[Holding, ...]]:
    """Return who has which access in each namespace, under its key in ``namespaces``. Raises PortError."""
    now = deps.clock.now()
    # Copied first: while this waits for the API server, another call may drop expired entries.
    known = {ns: held for ns in namespaces.values() if not fresh and (held := deps.rbac.holders(ns, now)) is not None}
    missing = [ns for ns in namespaces.values() if ns not in known]
    if missing:
        clusters = tuple(dict.fromkeys(map(cluster_of, missing)))
        cluster_rbac, namespace_rbac = await asyncio.gather(
            asyncio.gather(*(read_cluster_rbac(deps, cluster, fresh=fresh) for cluster in clusters)),
            asyncio.gather(*(deps.shared_reads.of(deps.target.rbac)(ns) for ns in missing)),
        )
        of_cluster = dict(zip(clusters, cluster_rbac, strict=True))
        read = {
            ns: holdings(objects, of_cluster[cluster_of(ns)])
            for ns, objects in zip(missing, namespace_rbac, strict=True)
        }
        deps.rbac.record_holders(read, now)
        known |= read
    return {name: known[ns] for name, ns in namespaces.items()}


async def _build_ladder(
    deps: Deps, stack: str, application: str, target: str, effective: EffectiveEnvironment, *, fresh: bool
) -> Ladder:
    names = [e for name in effective.promotes_from if (e := deps.store.get(Environment, stack, name)) is not None]
    upstream = {
        f"{e.metadata.name} in {there.cluster}" if e.clusters else e.metadata.name: there
        for e in names
        for there in e.by_cluster()
    }
    # What was last recorded has to do for clusters that do not answer: they must not hold up other clusters.
    unreachable = {name: e for name, e in upstream.items() if problem_with_cluster(deps, e) is not None}
    before = {name: e.target_namespace(application) for name, e in upstream.items() if name not in unreachable}
    holders = dict(await read_access_holders(deps, {**before, "": target}, fresh=fresh))
    in_target = holders.pop("")
    holders |= {name: tuple(map(recorded_holding, access_to_target(e, application))) for name, e in unreachable.items()}
    break_glass = {RbacSubject("Group", deps.options.break_glass)}.intersection(row.subject for row in in_target)
    exempt = (*operations_subjects(effective.spec.access or ()), *break_glass)
    all_holdings = (*in_target, *(row for rows in holders.values() for row in rows))
    programs = await cluster_programs(deps, stack, all_holdings, exempt, fresh=fresh, cluster=cluster_of(target))
    declared = administrators(effective.spec.access or ())
    may_release = await asyncio.gather(
        *(
            _may_create_releases(deps, stack, subject, is_administrator=subject in declared, fresh=fresh)
            for subject in exempt
        )
    )
    return Ladder(
        target=in_target,
        programs=programs,
        upstream=holders,
        temporary=frozenset(
            (subject, grant.binding)
            for grant in await temporary_access(deps, stack, effective.name, fresh=fresh)
            for subject in grant.subjects
        ),
        releasers=frozenset(who for who, may in zip(exempt, may_release, strict=True) if may),
        controllers=deps.options.own,
        exempt=frozenset(break_glass),
    )


async def _may_create_releases(
    deps: Deps, stack: str, subject: RbacSubject, *, is_administrator: bool, fresh: bool
) -> bool:
    """Whether ``subject`` may create Releases in the stack."""
    user, groups = "", [subject.name, _ALL_AUTHENTICATED]
    if subject.kind == "ServiceAccount":
        user = f"system:serviceaccount:{subject.namespace}:{subject.name}"
        groups = ["system:serviceaccounts", f"system:serviceaccounts:{subject.namespace}", _ALL_AUTHENTICATED]
    may_create = partial(Question, stack, user, tuple(groups), "create")
    if not await review_access(deps, may_create("releases"), fresh=fresh):
        return False
    # The platform team has allowed these everything, and wildcards also count for no other decision.
    may_have_wildcards = is_administrator or _runs_with_wildcard_role(deps, stack, subject)
    return not (may_have_wildcards and await review_access(deps, may_create(CANARY), fresh=fresh))


def _runs_with_wildcard_role(deps: Deps, stack: str, subject: RbacSubject) -> bool:
    """Whether ``subject`` is a service account of an environment that allows a ClusterRole with wildcards."""
    namespace = deps.store.namespace(subject.namespace) if subject.namespace else None
    if namespace is None or namespace.labels.get(STACK_LABEL) != stack:
        return False
    environment = deps.store.get(Environment, stack, namespace.labels.get(ENVIRONMENT_LABEL, ""))
    return environment is not None and any(role.startswith("ClusterRole/") for role in environment.wildcard_roles)
