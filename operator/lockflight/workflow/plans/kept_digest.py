"""Keeps the digest that an earlier Lockflight has computed for a plan, if the plan is still the same.

Approvals refer to that digest, and the way of computing it has changed since version 1 of the digest. Without this, an
upgrade of Lockflight would void the approvals of all open changes.
"""

from dataclasses import replace

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.change_records import Activity
from lockflight.api.changerequest import ChangePlan, ChangeRequest
from lockflight.api.common import StoredDigest
from lockflight.api.release import Release
from lockflight.formats import digests
from lockflight.formats.statuses import VERSION_1
from lockflight.policy.changes import activities
from lockflight.policy.changes.bound_rules import rules_of, with_starting_commit_of
from lockflight.policy.plans.cluster_scoped import defined_apis
from lockflight.policy.plans.model import DIGEST_VERSION, PlannedComponent, PlanProblem
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.ports.charts import ChartError
from lockflight.ports.errors import PortError
from lockflight.ports.helm import RenderError
from lockflight.workflow.plans.planning import render_job, requires_of
from lockflight.workflow.plans.rendering import render_all
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.deps import Deps


async def with_kept_digest(
    deps: Deps, planned: Planned, release: Release, effective: EffectiveEnvironment, stored: StoredDigest | None
) -> Planned | PlanProblem:
    """The plan with the ``stored`` digest if version 1 computes that for it; otherwise unchanged.

    Version 1 only deployed to the hub, so a plan for another cluster never needs this.
    """
    if stored is None or not stored.needs_check(planned.plan.digest):
        return planned
    if VERSION_1 not in planned.former_digests:
        try:
            planned.former_digests[VERSION_1] = await _digest_of_version_1(deps, planned, release, effective)
        except RenderError, ChartError, PortError:
            # Helm got the values from Secrets, so its message is not shown.
            message = (
                "the plan from before the upgrade of Lockflight cannot be checked, because a chart does not render: "
                "if that lasts, check the values from Secrets, or create another change"
            )
            return PlanProblem(reasons.CANNOT_EVALUATE, message)
    if planned.former_digests[VERSION_1] != stored.digest:
        return planned
    return replace(planned, plan=replace(planned.plan, digest=stored.digest, digest_version=VERSION_1))


async def _digest_of_version_1(
    deps: Deps, planned: Planned, release: Release, effective: EffectiveEnvironment
) -> str | None:
    """Return the plan's digest as version 1 computed it; None if that version could not have made this plan."""
    plan, rules = planned.plan, digests.rules(rules_of(effective, cluster_of(planned.plan.namespace)))
    if rules is None or plan.hands_over or release.spec.replace or release.spec.delete_data:
        return None
    stack, application = release.metadata.namespace, release.spec.application
    target = (stack, effective.name, effective.spec.tier.value, application, plan.namespace)
    if plan.removes:
        return digests.removal_digest(plan, target=target, former_rules=rules)
    if not planned.charts:
        return None
    components: list[PlannedComponent] = []
    apis: frozenset[str] = frozenset()
    async with deps.working_on(plan.namespace):
        for part, current in zip(release.spec.parts(effective.name), plan.components, strict=True):
            job = render_job(release, part, planned.charts[part.name], planned.values[part.name], plan.namespace, apis)
            rendered = await render_all(deps, job)
            apis |= defined_apis(rendered.objects)
            component = digests.component(current, rendered.install, rendered.upgrade[0])
            if component is None:
                return None
            components.append(component)
    return digests.plan_digest(plan, components, target=target, former_rules=rules, requires=requires_of(release))


def activity_plan(change: ChangeRequest, activity: Activity, effective: EffectiveEnvironment) -> ChangePlan:
    """Return an activity's plan for one environment, with its stored digest if an earlier formula still gives that."""
    rules = rules_of(effective)
    plan = activities.activity_plan(change, activity, effective, rules)
    is_stored = any(each.digest == plan.digest for each in change.status.plans)
    if not is_stored:
        # An activity has no commits. Only a digest from an earlier version covers them.
        plan = activities.activity_plan(change, activity, effective, with_starting_commit_of(None, rules))
    stored, former_rules = change.stored_digest(effective.name), digests.rules(rules)
    if stored is not None and stored.needs_check(plan.digest) and former_rules is not None:
        former = activities.activity_plan(change, activity, effective, former_rules)
        if former.digest == stored.digest:
            return with_version(change, former, VERSION_1)
    return with_version(change, plan)


def with_version(change: ChangeRequest, plan: ChangePlan, version: int = DIGEST_VERSION) -> ChangePlan:
    """Return ``plan`` with the version of its digest formula, and the change's stored digest if that differs."""
    stored = change.stored_digest(plan.environment)
    former = stored.digest if stored is not None and stored.digest != plan.digest else None
    return plan.with_fields(digest_version=version, former_digest=former)
