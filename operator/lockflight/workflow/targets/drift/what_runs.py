"""Finds out which version of each component runs after a deployment or a rollback has stopped halfway.

Helm's storage cannot tell then, so the live objects are compared with the manifests of each revision.
"""

from collections.abc import Mapping, Sequence

from lockflight.api.common import Manifest
from lockflight.api.running import MAX_RUNNING, RunningComponent
from lockflight.policy.history.running_revisions import settled_revision
from lockflight.policy.plans.model import Ref, Revision
from lockflight.policy.plans.versions import describe_versions, live_versions
from lockflight.policy.targets.drift.facts import is_temporary, ref_of
from lockflight.ports.errors import RefusedError
from lockflight.workflow.plans.recorded import objects_of
from lockflight.workflow.targets.deployers.run import Run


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
            parts.append(f"{name} is incomplete ({describe_versions(*await _read(run, revisions), run.namespace)})")
    return ", ".join(parts)


async def with_live_versions(run: Run, component: RunningComponent) -> RunningComponent:
    """Return the component with the versions of its live objects, if they may be mixed. Raises PortError.

    For example, an upgrade from 1.0 to 1.1 failed after the first of two Deployments, so both versions run. If it only
    brought other values, that is one version.
    """
    revisions = [each for each in run.target_history.in_place(component.helm_release) if each.version]
    if len({(each.version, each.plan) for each in revisions}) <= 1:
        return component
    versions, live = await _read(run, revisions)
    plans = [((version, each.plan), objects) for each, (version, objects) in zip(revisions, versions, strict=True)]
    found = live_versions(plans, live, run.namespace)
    if set(found) <= {(component.version, component.plan)}:
        return component
    return component.with_fields(live_versions=tuple(dict.fromkeys(version for version, _ in found))[:MAX_RUNNING])


async def _read(
    run: Run, revisions: Sequence[Revision]
) -> tuple[Sequence[tuple[str, Sequence[Manifest]]], Mapping[Ref, Manifest]]:
    """The version and the manifests of each revision, and the live objects."""
    deps, namespace = run.deps, run.namespace
    try:
        versions = [(_version(each), await objects_of(deps, namespace, each)) for each in revisions]
        refs = {ref_of(obj, namespace): None for _, objects in versions for obj in objects if not is_temporary(obj)}
        live = await deps.target.live(namespace, tuple(refs), pods=False)
    except RefusedError:
        # That the deployer must not touch a kind may be why it has failed.
        return [(_version(each), ()) for each in revisions], {}
    return versions, live.objects


def _version(revision: Revision) -> str:
    return revision.version.replace("_", "+") or f"at revision {revision.revision}, which no promotion made"
