"""Finds out to which environments a release is headed (its destinations), and how far it has got.

A destination is an environment that one of its open changes names, or else the next production environment.
"""

from collections.abc import Iterable
from datetime import datetime

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.next_steps import NextStep
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.policy.approvals.pauses import is_past_its_use
from lockflight.policy.common.steps import under_way
from lockflight.policy.history.passed_environments import updated_deployment_records
from lockflight.policy.releases.routes.automatic import ReleaseInStack, leading_to


def unused_in(change: ChangeRequest) -> list[str]:
    """The environments in which an open change has yet to be carried out."""
    if is_past_its_use(change):
        return []
    done = {use.environment for use in change.status.used_by if use.finished}
    return [name for name in change.spec.environments if name not in done]


def unused_changes(in_stack: ReleaseInStack, environment: str) -> list[ChangeRequest]:
    """The open changes of the release that have yet to be carried out in the environment."""
    return [each for each in in_stack.changes if environment in unused_in(each)]


def own_changes(release: Release, changes: Iterable[ChangeRequest]) -> list[ChangeRequest]:
    """Return the changes in the release's stack. Nobody is told to edit or cancel a bulk change for one release."""
    return [each for each in changes if each.metadata.namespace == release.metadata.namespace]


def plans_what_runs(change: ChangeRequest, environment: str, in_stack: ReleaseInStack) -> bool:
    """Whether the change has no other plan for the environment than that with which the release was deployed there."""
    uids = {each.promotion_uid for each in in_stack.release.status.environments if each.name == environment}
    deployed = (each.status.plan for each in in_stack.promotions if each.metadata.uid in uids)
    planned = [each.digest for each in change.status.plans if each.environment == environment]
    return all(plan.digest == digest for plan in deployed if plan is not None for digest in planned)


def open_deployment(in_stack: ReleaseInStack, environment: str | None) -> Promotion | None:
    """The promotion that deploys the release to the environment, and has not ended."""
    there = (each for each in in_stack.promotions if each.spec.environment_ref.name == environment)
    return next((each for each in there if each.spec.action is Action.DEPLOY and not each.status.has_ended), None)


def destinations_of(in_stack: ReleaseInStack) -> list[str]:
    """Where it is headed: to the environments of its changes, or else to the first production that lacks it."""
    environments, release = in_stack.environments, in_stack.release
    if named := [name for each in in_stack.changes for name in unused_in(each) if name in environments]:
        return sorted(set(named), key=lambda name: (len(leading_to(environments[name], environments)), name))
    in_use = [
        each for each in environments.values() if not each.spec.retired and release.spec.adopts in (None, each.name)
    ]
    last_tier = max((each.spec.tier.rank for each in in_use), default=0)
    passed = {each.name for each in release.status.environments if each.verified_at is not None}
    ahead = (each for each in in_use if each.spec.tier.rank == last_tier and each.name not in passed)
    return [each.name for each in sorted(ahead, key=lambda each: (len(leading_to(each, environments)), each.name))[:1]]


def is_candidate(in_stack: ReleaseInStack) -> bool:
    """Whether the release has got beyond the tier Integration, which takes every build."""
    reached = {each.name for each in in_stack.release.status.environments}
    return any(
        each.spec.tier.rank > Tier.INTEGRATION.rank for name, each in in_stack.environments.items() if name in reached
    )


def is_promoted_to_production(in_stack: ReleaseInStack) -> bool:
    """Whether the release has an open promotion to production, which then says how it goes on."""
    names = (each.spec.environment_ref.name for each in in_stack.promotions if not each.status.has_ended)
    return any(each.spec.tier is Tier.PRODUCTION for each in filter(None, map(in_stack.environments.get, names)))


def is_unrecorded(in_stack: ReleaseInStack, environment: str, now: datetime) -> bool:
    """Whether a promotion has just succeeded there, which the release or its change does not show yet.

    Each status is written by itself. In the moment between, it would seem that the release had to be promoted again.
    """
    release, effective = in_stack.release, in_stack.environments.get(environment)
    there = [each for each in in_stack.promotions if each.spec.environment_ref.name == environment]
    succeeded = {each.metadata.uid for each in there if each.status.phase is Phase.SUCCEEDED}
    if effective is None or effective.environment is None or not succeeded:
        return False
    uses = (use for change in unused_changes(in_stack, environment) for use in change.status.used_by)
    if any(use.promotion_uid in succeeded and not use.finished for use in uses):
        return True
    stored = [each for each in release.status.environments if each.name == environment]
    current = updated_deployment_records(stored, release, there, {environment: effective.environment}, now)
    return not {each.signed_off_at for each in current} <= {None, *(each.signed_off_at for each in stored)}


def runs_signed_off(release: Release, environment: str) -> bool:
    """Whether the release runs in the environment, and has its sign-offs there."""
    return any(each.name == environment and each.signed and each.running_since for each in release.status.environments)


def catching_up(release: Release, environment: str) -> NextStep:
    """The step for the moment in which one status knows that the release has passed, and another does not."""
    return under_way(f"the operator to record that {release.metadata.name} has passed {environment}", release)
