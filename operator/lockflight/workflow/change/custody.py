"""Count how much of what a change brings was reviewed and signed."""

from collections.abc import Mapping

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.custody import CustodySummary
from lockflight.api.environment import Environment
from lockflight.policy.approvals import evidence
from lockflight.policy.changes.risk import used_environments
from lockflight.policy.custody.counts import count_builds, count_reviews, count_waivers
from lockflight.policy.snapshot import EffectiveEnvironment
from lockflight.policy.source.judgment import judge_reviews
from lockflight.policy.source.origin import running_commits
from lockflight.policy.terms.plan import PlanProblem
from lockflight.workflow.change.assess import Assessment
from lockflight.workflow.gather.artifacts import checked_ahead
from lockflight.workflow.gather.passages import current_targets
from lockflight.workflow.gather.rule_objects import ask_rights
from lockflight.workflow.runtime.deps import Deps


async def summarize_custody(
    deps: Deps,
    change: ChangeRequest,
    assessed: Mapping[str, Assessment | PlanProblem],
    effective_environments: Mapping[str, EffectiveEnvironment],
) -> tuple[CustodySummary, ...] | None:
    """``status.custody``, given ``status.scans``. It stays where the change was used, or has lost its plan."""
    if change.spec.removes:
        return None
    used, stored = used_environments(change), {each.environment: each for each in change.status.custody or ()}
    was_edited, summaries = change.status.observed_generation != change.metadata.generation, []
    for name in dict.fromkeys((*change.spec.environments, *sorted(used))):
        assessment = assessed.get(name)
        if name not in used and isinstance(assessment, Assessment):
            summaries.append(await _summarize(deps, change, assessment, effective_environments[name]))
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
