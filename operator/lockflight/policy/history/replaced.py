"""Decides whether what a promotion has deployed is still there, after later promotions or an edit by hand."""

from collections.abc import Iterator

from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.environment_rules import DriftState, DriftStatus
from lockflight.api.promotion import Phase, Promotion
from lockflight.policy.promotions.progress import has_left_changes


def is_undone(promotion: Promotion) -> bool:
    """Whether a promotion has ended with everything as it was before."""
    return promotion.status.finished_at is not None and not has_left_changes(promotion)


def has_taken_over(promotion: Promotion) -> bool:
    """Whether a promotion is verified in any cluster, or has removed the application, so that it cannot back out."""
    status = promotion.status
    is_done = status.verified_at is not None or status.phase is Phase.SUCCEEDED
    return is_done or any(wave.state == "Deployed" for wave in status.waves)


def is_replaced_by_hand(environment: Environment, promotion_uid: str) -> bool:
    """Whether a target should run what the promotion deployed, but its drift shows another release, or none."""
    return any(replacements_by_hand(environment, promotion_uid))


def replacements_by_hand(environment: Environment, promotion_uid: str) -> Iterator[DriftStatus]:
    """The drift of each target in which what the promotion deployed was replaced or uninstalled."""
    for target in (each for each in environment.status.targets if each.promotion_uid == promotion_uid):
        drift = environment.in_cluster_of(target).drift_of(target.application)
        if drift is not None and _shows_replacement(drift, target):
            yield drift


def _shows_replacement(drift: DriftStatus | None, target: TargetStatus) -> bool:
    if drift is None or drift.state is not DriftState.DRIFTED:
        return False
    own = {f"{each.helm_release}:{each.revision}" for each in target.revisions}
    has_other_image = any(is_image(field.path) for obj in drift.objects for field in obj.fields)
    lacks_component = any(obj.kind == "HelmRelease" and not field.path for obj in drift.objects for field in obj.fields)
    return has_other_image or lacks_component or not own.issuperset(filter(None, drift.revisions.split(",")))


def is_image(path: str) -> bool:
    """Whether a JSON pointer leads to the image of a container."""
    return path.endswith("/image")
