"""Decides whether a promotion is a "repair": an emergency or a rollback, which need not wait for edited rules.

While an edit of a rule waits for approval, repairs go on under the last approved version. They leave no debt for that,
because no approved rule is skipped. Planned releases wait, or nobody would have a reason to finish the approvals.
"""

from dataclasses import replace
from datetime import datetime
from enum import Enum, auto

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.api.routes import RouteKind
from lockflight.policy.changes.covered_rollback import back_out
from lockflight.policy.promotions.analysis.rules import metric_rules
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, GateInput, PartialInput
from lockflight.policy.promotions.urgency import terms_of_promotion
from lockflight.policy.releases.base_release import all_deployment_records
from lockflight.policy.releases.routes.asked import goes_back
from lockflight.policy.releases.routes.route import emergencies_ahead, route_of
from lockflight.policy.releases.versions import runs_higher_version
from lockflight.policy.rules.chart_values import changed_git_hosts, changed_metrics_servers
from lockflight.policy.supply_chain.git import repository_name
from lockflight.policy.supply_chain.reviews.origin import source_of


class Repair(Enum):
    """The kind of repair.

    A rollback only relies on what ran before; an emergency also on upstream tests and servers.
    """

    ROLLBACK = auto()
    EMERGENCY = auto()


def repair_of(s: PartialInput, now: datetime) -> Repair | None:
    """Return which kind of repair the promotion is, if any. Gate ChangeControl asks for its approvals."""
    cover = back_out(s, now)
    is_rollback = s.request.action is Action.ROLLBACK or (cover is not None and cover.covered)
    if is_rollback or (s.request.action is Action.DEPLOY and s.release and goes_back(s, s.release)):
        return Repair.ROLLBACK
    is_urgent = terms_of_promotion(s) is not None or route_of(s, now).kind is RouteKind.EMERGENCY
    return Repair.EMERGENCY if is_urgent else None


def is_planned(s: PartialInput, now: datetime) -> bool:
    """Return whether the promotion is no repair, and does not take an emergency on its way to production."""
    is_before_production = s.effective is not None and s.effective.spec.tier is not Tier.PRODUCTION
    return repair_of(s, now) is None and not (is_before_production and any(emergencies_ahead(s)))


def requested_repair(change: ChangeRequest, release: Release, environment: Environment) -> Repair | None:
    """Return which kind of repair a change asks for, according to what the environment shows as running."""
    was_there = any(each.name == environment.metadata.name for each in all_deployment_records(release))
    if was_there and runs_higher_version(environment, release):
        return Repair.ROLLBACK
    return Repair.EMERGENCY if change.is_emergency else None


def with_problems_for(
    repair: Repair | None, environment: Environment, effective: EffectiveEnvironment
) -> EffectiveEnvironment:
    """Drop the environment's problems that do not stop a repair.

    A rollback ignores all problems with the upstream path. An emergency ignores tiers that were added since the path
    was approved.
    """
    if repair is None or environment.status.in_force is None:
        return effective
    excused = effective.path_problems if repair is Repair.ROLLBACK else effective.new_tier_problems
    return replace(effective, problems=tuple(each for each in effective.problems if each not in excused))


def unapproved_servers(inputs: GateInput) -> list[str]:
    """Return the servers that judge the release, here or upstream, and whose entries in the chart await approval."""
    baseline = inputs.effective.baseline
    if baseline is None:
        return []
    specs = [each.spec for each in (inputs.effective, *inputs.objects.upstream.values())]
    measuring = {rule.server for spec in specs for _, rule in metric_rules(spec)}
    servers = [f"metrics server {name}" for name in sorted(measuring & changed_metrics_servers(baseline))]
    source = source_of(inputs.release, inputs.objects.releases_by_name)
    host = (repository_name(source.repository or "") or "").partition("/")[0] if source else ""
    needs_reviews = any(spec.entry is not None and spec.entry.reviews is not None for spec in specs)
    if needs_reviews and host in changed_git_hosts(baseline):
        servers.append(f"Git server {host}")
    return servers
