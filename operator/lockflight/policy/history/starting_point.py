"""Decides whether a release may be adopted, and whether a rollback can return to an adopted one. See docs/adopt.md.

Adopting records what already runs as the "starting point" of a target, without tests. So it is only allowed where
Lockflight has never deployed. Its chart is never applied, so only its Helm revision can bring it back.
"""

from collections.abc import Mapping, Sequence

from lockflight.api import reasons
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.policy.common.request import Request
from lockflight.policy.history.helm import HelmHistory, target_history
from lockflight.policy.history.running_revisions import running_revisions
from lockflight.policy.history.way_back import way_back
from lockflight.policy.plans.adoption import withholds_secrets
from lockflight.policy.plans.model import PlanProblem, Revision, short_digest
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.promotions.progress import is_in_all_clusters


def refuse_adoption(history: HelmHistory, release: Release, request: Request) -> PlanProblem | None:
    """Why the target cannot get a starting point. Otherwise, a change by hand could be adopted past all tests."""
    if release.awaits_adoption and not _was_managed(history, request):
        return None
    application = release.spec.application
    message = (
        f"Lockflight has already deployed or adopted {application} in {history.environment}, so "
        f"{release.metadata.name} cannot become its starting point"
    )
    return PlanProblem(reasons.ALREADY_MANAGED, message, final=True)


def _was_managed(history: HelmHistory, request: Request) -> bool:
    """Whether any source knows of another promotion there. An adoption that was stopped halfway can be repeated."""
    unfinished = {
        *request.own_uids,
        *(each.metadata.uid for each in history.promotions if _is_unfinished_adoption(each)),
        *(each.uid for each in history.known if each.summary and each.is_adoption and each.verified_at is None),
    }
    known = {
        *(each.promotion_uid for each in history.revisions if each.promotion_uid),
        *(each.uid for each in history.known if each.has_left_changes),
        *(
            deployment_record.promotion_uid
            for each in history.releases.values()
            for deployment_record in history.deployment_records(each)
        ),
    }
    return bool(known - unfinished)


def _is_unfinished_adoption(promotion: Promotion) -> bool:
    status = promotion.status
    is_done_everywhere = is_in_all_clusters(status) if status.waves else status.verified_at is not None
    return bool(status.adoption) and not is_done_everywhere


def has_withheld_secrets(revisions: Sequence[Revision], releases: Mapping[str, Release]) -> bool:
    """Whether a revision may have been adopted with secret values, which no plan knows, and so none can mask."""
    withholds = {short_digest(each.status.digest or ""): withholds_secrets(each) for each in releases.values()}
    running = (each.release_digest for each in running_revisions(revisions) if each.release_digest)
    runs_deleted_release = any(digest not in withholds for digest in running)
    return runs_deleted_release or any(withholds.get(each.release_digest) for each in revisions)


def lost_starting_point(s: PartialInput) -> PlanProblem | None:
    """Why there is no rollback to an adopted release. Its chart is never applied, because nobody has tested that."""
    release = s.release
    if release is None or release.spec.adopts is None or s.request.action is not Action.ROLLBACK:
        return None
    if not way_back(target_history(s), release, installed={each.helm_release for each in s.observed.revisions}).lost:
        return None
    return PlanProblem(reasons.STARTING_POINT_LOST, describe_loss(release), final=True)


def describe_loss(release: Release) -> str:
    """The message for an adopted release that Helm's history no longer has."""
    return f"Helm's history has no adopted revision of {release.metadata.name}, and its chart is never applied"
