"""Summarizes for approvers what a change brings: the releases that it covers, their reviews, and their scans.

A change for version 1.3 also covers 1.2 if that never reached the environment. "Custody" counts how many of the commits
were reviewed and how many of the images are signed.
"""

from collections.abc import Mapping
from contextlib import suppress

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.coverage import Coverage
from lockflight.api.custody import CustodySummary
from lockflight.api.environment import Environment
from lockflight.api.scans import ScanSummary
from lockflight.policy.approvals.coverage import coverage, listed_per_environment, running_versions
from lockflight.policy.audit.facts import UnreadableRecordError
from lockflight.policy.changes.risk import used_environments
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.releases import evidence
from lockflight.policy.releases.fixes.undoing import later_fixes
from lockflight.policy.releases.services import service_of
from lockflight.policy.supply_chain.custody import count_builds, count_reviews, count_waivers
from lockflight.policy.supply_chain.reviews.judgment import judge_reviews
from lockflight.policy.supply_chain.reviews.origin import running_commits
from lockflight.policy.supply_chain.scans.judgment import judge, questions, scan_rule, scanned_images
from lockflight.policy.supply_chain.scans.summary import running_images, summarize
from lockflight.workflow.approvals.coverage import undone_deployments
from lockflight.workflow.changes.assess import Assessment
from lockflight.workflow.history.passed_environments import current_targets
from lockflight.workflow.rules.approvals import ask_rights
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.supply_chain.artifacts import checked_ahead
from lockflight.workflow.supply_chain.recorded_scans import with_recorded_scans


def covered_releases(
    deps: Deps, change: ChangeRequest, assessed: Mapping[str, Assessment | PlanProblem]
) -> tuple[Coverage, ...]:
    """Return ``status.covers``. It is kept where the change was used, and while it is not known what runs."""
    if change.spec.removes:
        return ()
    used, limit = used_environments(change), listed_per_environment(len(change.spec.environments))
    covers = {each.environment: each for each in change.status.covers}
    for name, assessment in assessed.items():
        if (
            name not in used
            and isinstance(assessment, Assessment)
            and not assessment.adopts
            and _knows_what_runs(assessment)
        ):
            release, clusters = assessment.release, assessment.in_each_cluster
            releases = assessment.releases or deps.store.siblings(release.metadata.namespace, assessment.application)
            running = running_versions(*(each.replaced for each in clusters))
            environment = deps.store.get(Environment, release.metadata.namespace, assessment.environment)
            absence = service_of(environment, release).absence if environment else None
            previous, lacked = covers.get(name), later_fixes(release, releases, assessment.environment)
            undone = undone_deployments(deps, release.metadata.namespace, [assessment.environment], releases, running)
            covers[name] = coverage(
                name, release, releases, running, previous, limit, absence=absence, lacked=lacked, undone=undone
            )
    return tuple(covers[name] for name in dict.fromkeys((*change.spec.environments, *sorted(used))) if name in covers)


def _knows_what_runs(assessment: Assessment) -> bool:
    """Whether Helm's storage could be read in every cluster. If not, ``delta`` is an error message."""
    clusters = assessment.in_each_cluster
    return all(each.revisions or not isinstance(each.delta, str) for each in clusters)


# Count how much of what a change brings was reviewed and signed.


async def summarize_custody(
    deps: Deps,
    change: ChangeRequest,
    assessed: Mapping[str, Assessment | PlanProblem],
    effective_environments: Mapping[str, EffectiveEnvironment],
) -> tuple[CustodySummary, ...] | None:
    """Return ``status.custody``; compute ``status.scans`` first.

    It is kept where the change was used or has no plan.
    """
    if change.spec.removes:
        return None
    used, stored = used_environments(change), {each.environment: each for each in change.status.custody or ()}
    was_edited, summaries = change.status.observed_generation != change.metadata.generation, []
    for name in dict.fromkeys((*change.spec.environments, *sorted(used))):
        assessment = assessed.get(name)
        if name not in used and isinstance(assessment, Assessment):
            summaries.append(
                await _summarize(deps, change, assessment, assessment.own_rules(effective_environments[name]))
            )
        elif name in used or not was_edited:
            summaries.append(stored.get(name))
    return tuple(filter(None, summaries)) or None


async def _summarize(
    deps: Deps, change: ChangeRequest, assessment: Assessment, effective: EffectiveEnvironment
) -> CustodySummary | None:
    release, entry, name = assessment.release, effective.spec.entry, assessment.environment
    if entry is None or not (entry.reviews or entry.artifacts) or assessment.adopts:
        return None
    if (environment := deps.store.get(Environment, release.metadata.namespace, effective.name)) is None:
        return None
    rights = await ask_rights(deps, evidence.questions(release, effective.spec), fresh=False)
    summary = CustodySummary(environment=name, waivers=count_waivers(release, effective.spec, change, name, rights))
    if entry.reviews:
        releases = deps.store.siblings(release.metadata.namespace, release.spec.application)
        running = running_commits(release, releases, current_targets(deps, environment), effective.name)
        ranges = judge_reviews(release, releases, effective, running, persons=deps.options.persons)
        summary = summary.with_fields(reviews=count_reviews(ranges))
    if entry.artifacts:
        plans = {cluster: each.plan for cluster, each in assessment.by_cluster.items()}
        artifacts = (
            artifact
            for target in environment.by_cluster()
            for artifact in checked_ahead(deps, release, target, effective, plans.get(target.cluster, assessment.plan))
        )
        summary = summary.with_fields(builds=count_builds(artifacts))
    return summary


# Gathers what the approvers of a change see of scans.


async def summarize_scans(
    deps: Deps,
    change: ChangeRequest,
    assessed: Mapping[str, Assessment | PlanProblem],
    effective_environments: Mapping[str, EffectiveEnvironment],
) -> tuple[ScanSummary, ...] | None:
    """Return a summary for each environment that requires scans.

    It is kept where the change was used or has no plan.
    """
    stored = {summary.environment: summary for summary in change.status.scans or ()}
    used = {use.environment for use in change.status.used_by}
    if change.status.observed_generation != change.metadata.generation:
        # The edit may have named another release.
        stored = {name: summary for name, summary in stored.items() if name in used}
    summaries = []
    for name in change.spec.environments:
        assessment, effective = assessed.get(name), effective_environments.get(name)
        if effective is None or change.spec.removes:
            continue
        if not isinstance(assessment, Assessment) or (name in used and name in stored):
            summaries += [stored[name]] if name in stored else []
            continue
        if (rule := scan_rule(assessment.own_rules(effective).spec)) is None:
            continue
        release, clusters = assessment.release, assessment.in_each_cluster
        siblings = deps.store.siblings(release.metadata.namespace, release.spec.application)
        rights = await ask_rights(deps, questions(release, siblings), fresh=False)
        images = {image for each in clusters for image in each.plan.images}
        # The summary then shows the image as not scanned, and gate Evidence names the record.
        with suppress(UnreadableRecordError):
            release = await with_recorded_scans(deps, release, images, siblings)
        judgment = judge(rule, images, release, siblings, rights, deps.clock.now())
        running = running_images(effective.name, (r for each in clusters for r in each.revisions), siblings)
        # A release only keeps the images of its last cluster.
        is_uniform = len({each.plan.images for each in clusters}) == 1
        before = scanned_images(running, release, siblings, rights) if is_uniform and running is not None else None
        summaries.append(summarize(name, judgment, before))
    return tuple(summaries) or None
