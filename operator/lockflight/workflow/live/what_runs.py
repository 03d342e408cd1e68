"""Tell what runs of each component after a rollback has failed."""

from collections.abc import Sequence

from lockflight.policy.live.facts import is_temporary, ref_of
from lockflight.policy.plans.versions import describe_versions
from lockflight.policy.terms.helm_history import settled_revision
from lockflight.policy.terms.plan import Revision
from lockflight.ports.errors import RefusedError
from lockflight.workflow.helm.run import Run


async def describe_what_runs(run: Run) -> str:
    """The version of each component. Where Helm did not finish, the live objects tell. Raises PortError."""
    history, parts = run.target_history, []
    planned = (each.helm_release for each in run.status.components)
    unverified = (each.helm_release for each in run.status.left or ())
    for name in sorted({*planned, *unverified}):
        revisions = history.in_place(name)
        if not revisions:
            parts.append(f"{name} is not installed")
        elif settled := settled_revision(revisions, name):
            parts.append(f"{name} {_version(settled)}")
        else:
            parts.append(f"{name} is incomplete ({await _describe_objects(run, revisions)})")
    return ", ".join(parts)


async def _describe_objects(run: Run, revisions: Sequence[Revision]) -> str:
    deps, namespace = run.deps, run.namespace
    try:
        records = [(each, await deps.revision_cache.recorded(deps.helm, namespace, each)) for each in revisions]
        versions = [(_version(each), recorded.objects if recorded else ()) for each, recorded in records]
        refs = {ref_of(obj, namespace): None for _, objects in versions for obj in objects if not is_temporary(obj)}
        live = await deps.target.live(namespace, tuple(refs), pods=False)
    except RefusedError:
        # That the deployer must not touch a kind may be why it has failed.
        return " or ".join(dict.fromkeys(map(_version, revisions)))
    return describe_versions(versions, live.objects, namespace)


def _version(revision: Revision) -> str:
    return revision.version.replace("_", "+") or f"at revision {revision.revision}, which no promotion made"
