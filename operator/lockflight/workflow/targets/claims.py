"""Decides which application owns a Helm release, when several applications share a namespace.

The owner is the one that deployed it last, until a removal hands it over. So no application overwrites another's.
"""

from collections.abc import Iterable, Sequence

from lockflight.api.environment import Environment
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.history.target_status import application_revisions
from lockflight.policy.plans.model import HelmStatus, Revision
from lockflight.policy.promotions.progress import execution_start
from lockflight.workflow.runtime.context import ReadContext
from lockflight.workflow.runtime.keys import Index


def other_owners(
    context: ReadContext, release: Release, environment: str, namespace: str, revisions: Iterable[Revision]
) -> dict[str, str]:
    """By Helm release, the other applications that own one in ``namespace``, or are deploying it."""
    store, stack = context.store, release.metadata.namespace
    newest = {each.helm_release: each for each in sorted(revisions, key=lambda r: r.revision) if each.promotion_uid}
    # Neighbors must not wake each other. A promotion that waits for a claim asks again by itself.
    with store.without_tracking():
        stored = store.get(Environment, stack, environment)
        owners = {
            name: _owner(stored, namespace, top, store.promotion(top.promotion_uid))
            for name, top in newest.items()
            if stored is not None and top.status is not HelmStatus.UNINSTALLED
        }
        executing = store.by_index(Promotion, Index.EXECUTING_IN, stack, environment)
    for promotion in executing:
        if promotion.status.plan is not None and promotion.status.plan.namespace == namespace:
            owners |= {each.helm_release: promotion.application for each in promotion.status.components}
    return {name: owner for name, owner in owners.items() if owner not in ("", release.spec.application)}


def _owner(environment: Environment, namespace: str, top: Revision, deployer: Promotion | None) -> str:
    """Return the application that owns a Helm release; empty if it was handed over, or none is known.

    ``top`` is the newest revision that Lockflight made, and ``deployer`` the promotion that made it, unless deleted.
    """
    if deployer is None:
        rows = (row for row in environment.installed if row.namespace == namespace)
        claims = [
            (each.revision == top.revision, row.deployed_at, row.application)
            for row in rows
            for each in row.revisions
            if each.helm_release == top.helm_release
        ]
        return max(claims)[-1] if claims else ""
    application, started_at = deployer.application, execution_start(deployer)
    handovers = environment.handovers_in(namespace)
    is_free = any(each.application == application and each.removed_at >= started_at for each in handovers)
    return "" if is_free else application


def own_revisions(
    context: ReadContext, release: Release, environment: str, namespace: str, revisions: Sequence[Revision]
) -> tuple[Revision, ...]:
    """Return the revisions of the release's Helm releases, and of the others that belong to its application."""
    by_name = application_revisions(revisions, release, context.store.applications(release.metadata.namespace))
    planned = release.spec.helm_releases(environment)
    further = [each for each in by_name if each.helm_release not in planned]
    stored = context.store.get(Environment, release.metadata.namespace, environment) if further else None
    if stored is None:
        return by_name
    handovers = (each for each in stored.handovers_in(namespace) if each.application != release.spec.application)
    foreign = {kept.helm_release for each in handovers for kept in each.kept_running or ()}
    foreign |= other_owners(context, release, environment, namespace, further).keys()
    return tuple(each for each in by_name if each.helm_release in planned or each.helm_release not in foreign)
