"""Finds the releases that a sign-off covers, and keeps the names of their makers after they are deleted.

Version 1.3 also brings the code of 1.2 if production never ran that. Nobody who made either one may approve or sign
off, so the status of 1.3 lists who contributed to 1.2.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.coverage import ContributedFixes, Contribution, Coverage
from lockflight.api.environment import Environment
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.policy.approvals.coverage import (
    UndoneDeployments,
    contributions_to_keep,
    coverage,
    deciding_environments,
    running_versions,
)
from lockflight.policy.common.request import Request
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, PartialInput
from lockflight.policy.releases.fixes.undoing import fixes_to_keep, later_fixes
from lockflight.policy.releases.versions import version_order
from lockflight.workflow.history.passed_environments import current_targets
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index


def covered_by_sign_offs(deps: Deps, s: PartialInput) -> Coverage | None:
    """Return the releases that a sign-off of the promotion covers: all that this environment or production lacks.

    An earlier release that was already in this environment counts, too, if it reaches production only with this one.
    """
    release, request = s.release, s.request
    if release is None or s.effective is None or request.status.covers is not None:
        return request.status.covers
    if not _has_sign_offs(s.effective) or request.action is Action.REMOVE or s.adopts:
        return None
    here = running_versions(*(each.observed.revisions for each in s.in_each_cluster))
    with deps.store.without_tracking():
        production = [
            e for name in s.objects.production_environments if (e := deps.store.get(Environment, s.stack, name))
        ]
        targets = [target for each in production for target in current_targets(deps, each)]
    there = {each.version for row in targets if row.application == release.spec.application for each in row.parts}
    running = sorted({*here, *there}, key=version_order) if there or not production else []
    lacked = later_fixes(
        release, s.objects.releases_by_name, next(iter(s.objects.production_environments), s.effective.name)
    )
    undone = undone_deployments(
        deps, s.stack, s.objects.production_environments or [s.effective.name], s.objects.releases_by_name, running
    )
    return coverage(s.effective.name, release, s.objects.releases_by_name, running, lacked=lacked, undone=undone)


def undone_deployments(
    deps: Deps, stack: str, environments: Collection[str], releases: Mapping[str, Release], running: Sequence[str]
) -> UndoneDeployments | None:
    """Return the ``releases`` that once ran in the environments and are higher than what runs there now.

    Returns None unless retention has moved some of the stack's objects to the archive.
    """
    with deps.store.without_tracking():
        if not running or not any(each.status.pruned for each in deps.store.list(Environment, stack)):
            return None
        were_there = (r for r in releases.values() if any(row.name in environments for row in r.status.environments))
        undone = [each for each in were_there if version_order(each.spec.version) > version_order(running[0])]
        covers: list[Coverage] = []
        for name in (each.metadata.name for each in undone):
            changes = deps.store.by_index(ChangeRequest, Index.CHANGES_OF_RELEASE, stack, name)
            covers += (row for each in changes if each.status.used_by for row in each.status.covers)
            promotions = deps.store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, stack, name)
            covers += filter(None, (each.status.covers for each in promotions))
    return UndoneDeployments([each.spec.version for each in undone], covers)


def with_covered_releases(deps: Deps, s: PartialInput) -> PartialInput:
    """Return the input of a promotion that awaits sign-offs, with the covered releases if its status lacks them.

    Sign-offs may have become required since the promotion began. What ran in this environment before is not known
    anymore, so only production counts.
    """
    if s.request.status.covers is not None or not s.objects.production_environments:
        return s
    status = s.request.status.with_fields(covers=covered_by_sign_offs(deps, s))
    return replace(s, request=Request.of(s.request.actual_promotion.with_fields(status=status)))


def kept_contributions(
    deps: Deps, release: Release, environments: Collection[EffectiveEnvironment], *, runs: bool
) -> tuple[Contribution, ...]:
    """Return ``status.contributions``: who made the earlier releases that this one brings. Empty if nobody approves."""
    deciding = deciding_environments(environments)
    if not deciding or not (runs or release.status.contributions):
        return ()
    stack, application = release.metadata.namespace, release.spec.application
    others = deps.store.by_index(Release, Index.VERSIONS_OF_APPLICATION, stack, application)
    production = {each.name for each in environments if each.spec.tier is Tier.PRODUCTION}
    releases = {each.metadata.name: each for each in (*others, release)}
    deployment_records = (
        deployment_record for each in releases.values() for deployment_record in each.status.environments
    )
    is_in_production = not production or any(
        deployment_record.name in production for deployment_record in deployment_records
    )
    ranks = {each.name: each.spec.tier.rank for each in environments}

    def highest_tier(running: Release) -> int:
        return max((ranks.get(each.name, 0) for each in running.status.environments if each.running_since), default=-1)

    is_furthest = highest_tier(release) == max(map(highest_tier, releases.values()))
    return contributions_to_keep(
        release, releases, runs=runs, is_in_production=is_in_production, is_furthest=is_furthest, deciding=deciding
    )


def kept_fixes(deps: Deps, release: Release, contributions: Sequence[Contribution]) -> ContributedFixes | None:
    """Return ``status.contributedFixes``: the fixes of the earlier releases that ``contributions`` name."""
    if not contributions:
        return None
    stack, application = release.metadata.namespace, release.spec.application
    others = deps.store.by_index(Release, Index.VERSIONS_OF_APPLICATION, stack, application)
    return fixes_to_keep(contributions, {each.metadata.name: each for each in (*others, release)})


def _has_sign_offs(effective: EffectiveEnvironment) -> bool:
    return effective.spec.exit is not None and bool(effective.spec.exit.sign_offs)
