"""Where a release may become the starting point, and when a target can return to it. See docs/starting-point.md."""

from lockflight.api import reasons
from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.policy.environments.revisions import rollback_targets
from lockflight.policy.environments.running import TargetHistory, has_left_changes
from lockflight.policy.snapshot import Snapshot
from lockflight.policy.terms.commands import create_release_command
from lockflight.policy.terms.plan import PlanProblem, short_digest


def refuse_adoption(history: TargetHistory, release: Release) -> PlanProblem | None:
    """Why the target cannot get a starting point. Otherwise, a change by hand could be adopted past all tests."""
    if release.awaits_adoption and not _was_managed(history):
        return None
    application = release.spec.application
    message = (
        f"Lockflight has already deployed or adopted {application} in {history.environment}, so "
        f"{release.metadata.name} cannot become its starting point: deploy a new version, which begins with "
        f"{create_release_command(release.metadata.namespace, application)}"
    )
    return PlanProblem(reasons.ALREADY_MANAGED, message, final=True)


def _was_managed(history: TargetHistory) -> bool:
    """Whether any source knows of a promotion there. An adoption that was stopped halfway can be repeated."""
    releases = history.releases.values()
    unfinished = {short_digest(each.status.digest or "") for each in releases if each.awaits_adoption}
    digests = [
        *(each.release_digest for each in history.revisions if each.promotion_uid),
        *(short_digest(each.status.release_digest or "") for each in history.promotions if has_left_changes(each)),
        *(short_digest(each.release_digest) for each in history.recorded if each.left_changes),
        *(short_digest(passage.digest) for each in releases for passage in history.passages(each)),
    ]
    # A release's status follows a moment after its adoption.
    has_just_succeeded = any(each.status.verified_at and not each.status.waves for each in history.promotions)
    return has_just_succeeded or not unfinished.issuperset(digests)


def lost_starting_point(s: Snapshot) -> PlanProblem | None:
    """Why there is no rollback to an adopted release. Its chart is never applied, because nobody has tested that."""
    release = s.release
    if release is None or release.spec.adopts is None or s.promotion.spec.action is not Action.ROLLBACK:
        return None
    targets = rollback_targets(s)
    if all(targets.get(name) for name in release.spec.helm_releases()):
        return None
    return PlanProblem(reasons.STARTING_POINT_LOST, describe_loss(release), final=True)


def describe_loss(release: Release) -> str:
    """The message for an adopted release that Helm's history no longer has."""
    command = create_release_command(release.metadata.namespace, release.spec.application)
    return (
        f"Helm's history has no adopted revision of {release.metadata.name}, and its chart is never applied: deploy a "
        f"new version, which begins with {command}"
    )
