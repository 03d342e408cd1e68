"""Finds out what runs in the targets before and after a restore: on the hub, and in the clusters that survived."""

from collections.abc import Container, Iterator
from contextlib import suppress
from datetime import timedelta
from typing import Final

from lockflight.api.address import cluster_of
from lockflight.api.cluster import Cluster
from lockflight.api.common import ENVIRONMENT_LABEL, STACK_LABEL
from lockflight.api.environment import Environment
from lockflight.api.models import Living
from lockflight.policy.audit.backup.format import Backup, BackupError
from lockflight.policy.audit.backup.objects import parse
from lockflight.policy.audit.backup.plan import RestoreNote, Survey
from lockflight.ports.clusters import Contact
from lockflight.ports.errors import PortError
from lockflight.workflow.audit.helm_comparison import RecordComparer
from lockflight.workflow.audit.trail import AuditTrail
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.targets.clusters.reconcile import contact_once

_LEASE_WAIT: Final = timedelta(seconds=60)
"""Longer than the Lease of a lost operator lasts."""
_RETRY: Final = timedelta(seconds=3)


async def survey_targets(deps: Deps, backup: Backup, absent_stacks: Container[str]) -> Survey:
    """Read Helm's storage in all targets, except those on the hub of ``absent_stacks``."""
    survey = Survey()
    for environment in _objects(backup, "Environment"):
        if isinstance(environment, Environment) and environment.metadata.namespace not in absent_stacks:
            await _survey_hub(deps, environment, survey)
    for cluster in _objects(backup, "Cluster"):
        if isinstance(cluster, Cluster) and cluster.metadata.namespace == backup.root:
            try:
                for namespace in (await _take_over(deps, cluster)).namespaces:
                    place = (namespace.labels.get(STACK_LABEL, ""), namespace.labels.get(ENVIRONMENT_LABEL, ""))
                    survey.revisions.setdefault(place, []).extend(await deps.helm.revisions(namespace.name, None))
            except PortError as error:
                text = f"Cluster {cluster.metadata.name} was not asked for deployments that the archive lacks: {error}"
                survey.notes.append(RestoreNote(backup.root, text))
            except BackupError as error:
                survey.problems.append(str(error))
    return survey


async def compare_restored(deps: Deps, backup: Backup) -> None:
    """Compare each restored audit trail with Helm's storage, and seal the result, which ``audit verify`` expects.

    A stack with a cluster that does not answer is left to the regular comparison.
    """
    reached = {""}
    for cluster in _objects(backup, "Cluster"):
        if isinstance(cluster, Cluster) and cluster.metadata.namespace == backup.root:
            with suppress(PortError):
                for namespace in (await contact_once(deps, cluster)).namespaces:
                    deps.store.put_namespace(namespace)
                reached.add(cluster.metadata.name)
    incomplete = {
        environment.metadata.namespace
        for environment in _objects(backup, "Environment")
        if isinstance(environment, Environment) and not reached >= {environment.cluster, *environment.clusters}
    }
    comparer = RecordComparer(deps, AuditTrail(deps.hub, deps.clock, backup.root, persons=deps.options.persons))
    for stack in sorted(backup.chains.keys() - incomplete - {backup.root}):
        await comparer.compare(stack)


async def _survey_hub(deps: Deps, environment: Environment, survey: Survey) -> None:
    stack, name = environment.metadata.namespace, environment.metadata.name
    for row in environment.status.targets:
        if cluster_of(row.namespace):
            continue
        try:
            revisions = await deps.helm.revisions(row.namespace, None)
        except PortError as error:
            survey.problems.append(
                f"cannot read Helm's storage in {row.namespace}: install the chart of stack {stack} as it was: {error}"
            )
            continue
        if not {each.helm_release for each in row.revisions} & {each.helm_release for each in revisions}:
            survey.lost.add((stack, name, row.application))


async def _take_over(deps: Deps, cluster: Cluster) -> Contact:
    """Wait until the Lease of the old operator has expired. Raises PortError, and BackupError if it does not."""
    deadline = deps.clock.now() + _LEASE_WAIT
    while (contact := await contact_once(deps, cluster)).holder:
        if deps.clock.now() >= deadline:
            msg = f"operator {contact.holder} still deploys to cluster {cluster.metadata.name}: stop it first"
            raise BackupError(msg)
        await deps.clock.sleep(_RETRY)
    return contact


def _objects(backup: Backup, kind: str) -> Iterator[Living | None]:
    return (parse(manifest) for manifest in backup.objects if manifest["kind"] == kind)
