"""Find the releases that a change covers in each of its environments."""

from collections.abc import Mapping

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.coverage import Coverage
from lockflight.api.environment import Environment
from lockflight.policy.approvals.coverage import coverage, listed_per_environment, running_versions
from lockflight.policy.changes.fixes.undoing import later_fixes
from lockflight.policy.changes.risk import used_environments
from lockflight.policy.terms.plan import PlanProblem
from lockflight.policy.terms.services import service_of
from lockflight.workflow.change.assess import Assessment
from lockflight.workflow.gather.coverage import undone_deployments
from lockflight.workflow.runtime.deps import Deps


def covered_releases(
    deps: Deps, change: ChangeRequest, assessed: Mapping[str, Assessment | PlanProblem]
) -> tuple[Coverage, ...]:
    """``status.covers``. It stays as it is where the change was used, and while it is not known what runs."""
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
            release, clusters = assessment.release, assessment.by_cluster.values() or (assessment,)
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
    """If Helm's storage cannot be read, there are no revisions, and a message instead of the difference."""
    clusters = assessment.by_cluster.values() or (assessment,)
    return all(each.revisions or not isinstance(each.delta, str) for each in clusters)
