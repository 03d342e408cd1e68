"""Adds to each plan of a change its "context": a digest of the rules and known failures on which an approval relies.

When those rules are edited, approvers have to decide again. A change that was approved before plans had a context gets
the rules of that time from the audit trail, so that an upgrade voids no approval.
"""

from collections.abc import Callable, Mapping, Sequence

from lockflight.api.auditrecord import ACTION_LABEL, AuditAction, AuditRecordSpec
from lockflight.api.changerequest import ChangePlan, ChangeRequest
from lockflight.api.environment import Environment, EnvironmentSpec
from lockflight.formats.digests import rules_when_approved, with_added_rules
from lockflight.policy.approvals.context import context_digest
from lockflight.policy.audit.events import Decided
from lockflight.policy.changes.status import current_uses
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.workflow.audit.reading import stream_records
from lockflight.workflow.runtime.deps import Deps


async def with_contexts(
    deps: Deps, change: ChangeRequest, plans: Sequence[ChangePlan], environments: Mapping[str, EffectiveEnvironment]
) -> tuple[ChangePlan, ...]:
    """Return ``plans`` with their current contexts, unchanged where the change is finished. Raises PortError."""
    status, servers = change.status, deps.options.metrics_servers
    failures = status.known_failures or ()
    promotions = tuple(filter(None, (deps.store.promotion(use.promotion_uid) for use in status.used_by)))
    finished = {use.environment for use in current_uses(change, promotions) if use.finished}
    stored = {plan.environment: plan for plan in status.plans}

    async def with_context(plan: ChangePlan) -> ChangePlan:
        before, effective = stored.get(plan.environment), environments.get(plan.environment)
        former = before.former_context if before is not None else None
        if effective is None or plan.environment in finished:
            return plan.with_fields(context=before.context if before is not None else None, former_context=former)
        stack = plan.environment.rpartition("/")[0] or change.metadata.namespace
        if status.observed_generation != change.metadata.generation:
            former = None
        elif before is not None and before.context is None:
            approved = await _rules_when_approved(deps, change, stack, effective)
            former = context_digest(with_added_rules(approved, effective.spec), stack, servers, failures)
        return plan.with_fields(context=context_digest(effective.spec, stack, servers, failures), former_context=former)

    return tuple([await with_context(plan) for plan in plans])


async def _rules_when_approved(
    deps: Deps, change: ChangeRequest, stack: str, effective: EffectiveEnvironment
) -> EnvironmentSpec:
    """The rules at the first approval of the stored plan, as far as the audit trail in the cluster shows them."""
    environment, baseline = deps.store.get(Environment, stack, effective.name), effective.baseline
    was_edited = any(each.metadata.generation > 1 for each in (environment, baseline) if each is not None)
    if environment is None or not (was_edited and change.status.approvals):
        return effective.spec
    version = change.metadata.uid, change.metadata.generation, change.status.plan_digest
    approvals = await records_of(
        deps,
        AuditAction.APPROVED,
        lambda spec: (spec.subject.uid, *map(Decided.of(spec).if_readable, ("generation", "plan_digest"))) == version,
    )
    if not approvals:
        return effective.spec
    rules = {each.metadata.uid for each in (environment, baseline) if each is not None}
    edits = await records_of(deps, AuditAction.RULES_CHANGED, lambda spec: spec.subject.uid in rules)
    return rules_when_approved(environment, baseline, approvals[0], edits)


async def records_of(
    deps: Deps, action: AuditAction, is_needed: Callable[[AuditRecordSpec], bool]
) -> list[AuditRecordSpec]:
    """Return the cluster's audit records with this action that ``is_needed`` selects, in order. Raises PortError."""
    records = stream_records(deps.hub, deps.options.root_namespace, f"{ACTION_LABEL}={action}")
    return sorted([each.spec async for each in records if is_needed(each.spec)], key=lambda spec: spec.sequence)
