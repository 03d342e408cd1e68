"""Reads Helm's history: which revisions a promotion starts from or returns to, and what a removal deletes."""

from collections.abc import Mapping, Sequence
from typing import Any

from lockflight.api import reasons
from lockflight.api.common import Tier
from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.api.removals import RemovalOptions
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.common.verdicts import format_utc
from lockflight.policy.history.helm import target_history, version_of
from lockflight.policy.history.running_revisions import (
    newest_of_each,
    running_revision,
    running_revisions,
    settled_revision,
)
from lockflight.policy.history.way_back import deployments_under_change, way_back
from lockflight.policy.plans.model import HelmStatus, Plan, PlanProblem, RemovedHelmRelease, Revision, short_digest
from lockflight.policy.promotions.gate_input import ApplicationReleases, PartialInput


def rollback_revisions(s: PartialInput) -> Mapping[str, int]:
    """The newest revision verified in this environment, by Helm release; 0 if there is none.

    Lockflight never rolls back to a revision that it did not verify here.
    """
    return {name: each.revision if each else 0 for name, each in way_back(target_history(s)).revisions.items()}


def rollback_targets(s: PartialInput) -> Mapping[str, Revision | None]:
    """By Helm release, the revision that a rollback restores. It has none for those that its plan renders again."""
    way = s.observed.plan.rollback if isinstance(s.observed.plan, Plan) else None
    targets = {} if s.request.current_values else earlier_revisions(s)
    return {name: revision for name, revision in targets.items() if way is None or name not in way.rendered}


def earlier_revisions(s: PartialInput) -> Mapping[str, Revision | None]:
    """For a rollback: by Helm release, the newest revision of the wanted release that was verified here."""
    if s.request.action is not Action.ROLLBACK or s.release is None:
        return {}
    return way_back(target_history(s), s.release, undoing=deployments_under_change(s)).revisions


def helm_lock_message(revision: Revision, namespace: str) -> str:
    """The message for a Helm release that is locked by another Helm process."""
    advice = f"wait until it ends; if it was killed, run: {unlock_command(revision, namespace)}"
    return f"{describe_helm_lock(revision, namespace)}: {advice}"


def describe_helm_lock(revision: Revision, namespace: str) -> str:
    """Say which revision locks a Helm release, without the advice that ``helm_lock_message`` adds."""
    since = f" since {format_utc(revision.changed_at)}" if revision.changed_at else ""
    return (
        f"Helm release {revision.helm_release} in {namespace} is locked: its revision {revision.revision} is "
        f"{revision.status}{since}, by a Helm process that Lockflight did not start"
    )


def unlock_command(revision: Revision, namespace: str) -> str:
    """The command that removes the lock which a killed Helm process has left."""
    first = revision.status in (HelmStatus.PENDING_INSTALL, HelmStatus.UNINSTALLING)
    return f"helm {'uninstall' if first else 'rollback'} {revision.helm_release} --namespace {namespace}"


def changed_revision_message(namespace: str, helm_release: str, revision: int) -> str:
    """The message for a revision that cannot be restored because its Helm record was changed or deleted."""
    return (
        f"revision {revision} of Helm release {helm_release} in {namespace} is not what Lockflight deployed: Helm's "
        "record of it was changed or deleted since; promote the release that should run there"
    )


def next_revision(revisions: tuple[Revision, ...], helm_release: str) -> int:
    """The number that Helm will give to the next revision."""
    last_revision = newest_revision(revisions, helm_release)
    return last_revision.revision + 1 if last_revision is not None else 1


def revision_for_charts(revisions: tuple[Revision, ...], helm_release: str) -> int:
    """The number that a chart sees in ``.Release.Revision``: Helm starts again with 1 after a removal."""
    last_revision = newest_revision(revisions, helm_release)
    is_first = last_revision is None or last_revision.status is HelmStatus.UNINSTALLED
    return 1 if is_first else next_revision(revisions, helm_release)


def newest_revision(revisions: tuple[Revision, ...], helm_release: str) -> Revision | None:
    """The newest revision of a Helm release."""
    return max((r for r in revisions if r.helm_release == helm_release), key=lambda r: r.revision, default=None)


def is_deployed(plan: Plan, revisions: tuple[Revision, ...]) -> bool:
    """Whether exactly this plan runs already."""
    settled = (settled_revision(revisions, component.helm_release) for component in plan.components)
    return all(each is not None and each.plan == short_digest(plan.digest) for each in settled)


# Removal of an application.


def removal_plan(  # noqa: PLR0913
    *,
    stack: str,
    environment: str,
    tier: Tier,
    namespace: str,
    release: Release,
    rules: Mapping[str, Any],
    revisions: Sequence[Revision],
    releases: Mapping[str, Release],
    options: RemovalOptions | None,
    in_other_cluster: bool = False,
) -> Plan | PlanProblem:
    """The plan that removes the whole application of ``release``, which must be the deployed one.

    ``revisions`` are the application's revisions in Helm's storage, ``releases`` its releases. If ``release`` is
    the deployed one ``in_other_cluster`` of the environment, the plan removes whichever release runs in this one.
    """
    application = release.spec.application
    rows = removable_helm_releases(revisions, releases)
    if not rows:
        message = f"nothing to remove: Lockflight has deployed nothing of {application} in {namespace}"
        return PlanProblem(reasons.NOTHING_TO_REMOVE, message, final=True)
    # Where the newest revision has failed, the release that it was to replace still runs.
    known = ApplicationReleases.of(releases)
    is_newest = any(known.is_build(release, row.release_digest, row.version) for row in rows)
    is_running = any(known.has_deployed(release, each) for each in running_revisions(revisions))
    if not (is_newest or is_running or in_other_cluster):
        deployed = sorted({row.release or row.version or row.helm_release for row in (r.running or r for r in rows)})
        message = (
            f"{release.metadata.name} is not deployed in {namespace}: the deployed release is {' or '.join(deployed)}"
        )
        return PlanProblem(reasons.RELEASE_NOT_DEPLOYED, message, final=True)
    digest = canonical_digest(
        {
            "action": "Remove",
            "target": [stack, environment, tier.value, application, namespace],
            "rules": rules,
            "removes": [removal_binding(row) for row in rows],
            **({"options": options.dump()} if options else {}),
        }
    )
    return Plan(
        namespace=namespace,
        components=(),
        digest=digest,
        removes=rows,
        hands_over=bool(options and options.keep_running),
    )


def removable_helm_releases(
    revisions: Sequence[Revision], releases: Mapping[str, Release]
) -> tuple[RemovedHelmRelease, ...]:
    """The installed Helm releases that Lockflight deployed, each with its newest revision."""
    known, own = ApplicationReleases.of(releases), {r.helm_release for r in revisions if r.promotion_uid}

    def removed(revision: Revision) -> RemovedHelmRelease:
        release, running = known.behind(revision), running_revision(revisions, revision.helm_release)
        return RemovedHelmRelease(
            helm_release=revision.helm_release,
            revision=revision.revision,
            release=release.metadata.name if release is not None else "",
            version=version_of(revision),
            release_digest=revision.release_digest,
            plan=revision.plan,
            running=removed(running) if running and running.version and running.revision < revision.revision else None,
        )

    newest = (each for each in newest_of_each(revisions).values() if each.helm_release in own)
    return tuple(removed(each) for each in newest if each.status is not HelmStatus.UNINSTALLED)


def removal_binding(row: RemovedHelmRelease) -> list[str | int]:
    """What approvals of the removal refer to: the plan that deployed the Helm release or, if unknown, its revision."""
    if row.plan:
        return [row.helm_release, row.release_digest, row.plan]
    return [row.helm_release, row.revision]
