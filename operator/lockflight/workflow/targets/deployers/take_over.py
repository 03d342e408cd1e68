"""Lets a component's first deployment take over objects that already exist, if the release has ``spec.takeOver``.

If that deployment fails, it is not uninstalled, because that would delete what ran before.
"""

from collections.abc import Sequence

from lockflight.api.address import namespace_in
from lockflight.api.common import Manifest
from lockflight.policy.common.pointers import IgnoredFields
from lockflight.policy.history.running_revisions import is_complete
from lockflight.policy.plans.model import Ref, Revision
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.rules.tightening import drift_ignored_fields
from lockflight.policy.targets.drift.facts import is_temporary, ref_of
from lockflight.policy.targets.drift.ownership import (
    is_older_and_not_kept,
    keeping_ignored_fields,
    metadata_to_take_over,
)
from lockflight.ports.helm import HelmJob
from lockflight.workflow.targets.deployers.live_metadata import edit_metadata
from lockflight.workflow.targets.deployers.pruning import objects_that_stay
from lockflight.workflow.targets.deployers.run import PlannedRun, Run


async def take_over_objects(run: PlannedRun, job: HelmJob) -> None:
    """If the release asks for it, mark the planned objects that exist as those of the Helm release. Raises PortError.

    Only until a revision was deployed: the rollback of a later one would delete what it had taken over.
    """
    history = (revision for revision in run.revisions if revision.helm_release == job.helm_release)
    if not run.release.spec.take_over or any(map(is_complete, history)):
        return
    planned = {ref_of(obj, run.namespace): obj for obj in job.approved.planned if not is_temporary(obj)}
    pointers = drift_ignored_fields(run.effective.spec)

    def edit(ref: Ref, live: Manifest) -> Manifest | None:
        taken = metadata_to_take_over(live, namespace_in(run.namespace), job.helm_release)
        return keeping_ignored_fields(taken, planned[ref], live, IgnoredFields(pointers))

    await edit_metadata(run.deps, run.namespace, tuple(planned), edit, whole=bool(pointers))


async def why_not_uninstall(run: Run, revisions: Sequence[Revision]) -> str | None:
    """Why a failed first deployment has to stay: it has objects that it did not create. Raises PortError."""
    first = min(revisions, key=lambda revision: revision.revision)
    if first.created_at is None:
        return None
    recorded = await run.deps.helm.recorded(run.namespace, first.helm_release, first.revision)
    refs = [ref_of(obj, run.namespace) for obj in (recorded.objects if recorded else ()) if not is_temporary(obj)]
    found = await run.deps.target.metadata(run.namespace, refs)
    older = [ref for ref, live in found.items() if is_older_and_not_kept(live, first.created_at)]
    staying = await objects_that_stay(run, first, older) if older else ()
    older = [ref for ref in older if ref not in staying]
    if not older:
        return None
    names = join_names(sorted(map(str, older)), 3)
    return f"{first.helm_release} is not uninstalled, because that would delete what ran before: {names}"
