"""Finds the applications that may run in an environment although its status has no row for them."""

from collections.abc import Collection, Sequence

from lockflight.api.environment import Environment, TargetStatus, UnknownTarget
from lockflight.policy.audit.release_records import ReleaseRecords
from lockflight.policy.terms.helm_history import running_revisions
from lockflight.ports.errors import PortError
from lockflight.workflow.runtime.deps import Deps


async def find_unknown_targets(
    deps: Deps, environment: Environment, installed: Sequence[TargetStatus], records: ReleaseRecords
) -> tuple[UnknownTarget, ...]:
    """Those that a restore has marked, and those that an earlier Environment of this name has left running.

    The audit trail outlasts a stack, and names the candidates. Helm is asked only about these.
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
