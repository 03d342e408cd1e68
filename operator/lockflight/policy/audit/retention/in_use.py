"""Decides when a promotion may be deleted: once it is over, and its environment and releases show what it has done.

Their status is worked out from promotions, a moment after those have changed. What a deleted promotion has not left
there by then is lost. So until it is "listed" there, ``status.inUse`` makes the API server refuse the deletion. A
finalizer would make the deletion hang while no operator runs.
"""

from collections.abc import Iterable, Mapping
from datetime import datetime

from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.promotion import Promotion, PromotionStatus
from lockflight.api.release import DeploymentRecord, Release
from lockflight.policy.history.passed_environments import updated_deployment_records
from lockflight.policy.promotions.analysis.watch import is_watching
from lockflight.policy.promotions.progress import execution_start
from lockflight.policy.promotions.waves import targets_and_copies
from lockflight.policy.releases.relevant_builds import ApplicationHistory


def is_active(status: PromotionStatus) -> bool:
    """Whether the promotion executes, waits between two clusters, or is in its watch period."""
    if status.phase is None:
        return False
    is_between_clusters = bool(status.waves) and not status.phase.final
    return status.phase.executing or is_between_clusters or is_watching(status.watch)


def waits_to_be_listed(promotion: Promotion) -> bool:
    """Whether it is only in use until its environment and the releases show what it has done."""
    return promotion.status.in_use and not is_active(promotion.status)


def is_listed_by_environment(
    promotion: Promotion, others: Iterable[Promotion], environment: Environment, releases: Mapping[str, Release]
) -> bool:
    """Whether the environment's status would show what runs even if the promotion were deleted.

    ``others`` are the promotions into the same target.
    """
    start, application = execution_start(promotion), promotion.application
    later = (each for each in others if each.status.execution is not None and execution_start(each) >= start)

    def of_application(targets: Iterable[TargetStatus]) -> tuple[TargetStatus, ...]:
        return tuple(each for each in targets if each.application == application)

    status = environment.status
    listed, listed_copies = of_application(status.targets), of_application(status.left_behind or ())
    # Each promotion of a burst is checked several times, so the targets of other applications are not worked out.
    narrowed = environment.with_fields(status=status.with_fields(targets=listed, left_behind=listed_copies))
    targets, copies = map(of_application, targets_and_copies(narrowed, (promotion, *later), releases))
    # The status leaves out the copies in namespaces that no longer belong to the stack.
    are_copies_current = all(each in copies for each in listed_copies)
    return are_copies_current and targets == listed


def is_listed_by_releases(
    promotion: Promotion,
    history: ApplicationHistory,
    environment: Environment,
    releases: Iterable[Release],
    now: datetime,
) -> bool:
    """Whether the promotion's release, and those that it replaced or restored, have stored when they ran."""
    name, start = environment.metadata.name, execution_start(promotion)

    def is_affected(release: Release) -> bool:
        if release.metadata.name == promotion.spec.release_ref.name:
            return True
        deployment_records = (each for each in release.status.environments if each.name == name)
        return any(
            each.running_since or (each.replaced_at and each.replaced_at >= start) for each in deployment_records
        )

    def facts(deployment_records: Iterable[DeploymentRecord]) -> list[object]:
        return [
            (each.promotion_uid, each.verified_at, each.signed_off_at, each.running_since, each.replaced_at)
            for each in deployment_records
            if each.name == name
        ]

    for release in filter(is_affected, releases):
        stored = release.status.environments
        latest = updated_deployment_records(stored, release, history.promotions_for(release), {name: environment}, now)
        if facts(latest) != facts(stored):
            return False
    return True
