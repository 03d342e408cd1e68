"""Whether what a promotion has deployed is still there, after later promotions or a person have changed the target."""

from lockflight.api.promotion import Phase, Promotion
from lockflight.policy.environments.running import has_left_changes


def is_undone(promotion: Promotion) -> bool:
    """Whether a promotion has ended with everything as it was before."""
    return promotion.status.finished_at is not None and not has_left_changes(promotion)


def has_taken_over(promotion: Promotion) -> bool:
    """Whether a promotion is verified in any cluster, or has removed the application, so that it cannot back out."""
    status = promotion.status
    is_done = status.verified_at is not None or status.phase is Phase.SUCCEEDED
    return is_done or any(wave.state == "Deployed" for wave in status.waves)


def is_image(path: str) -> bool:
    """Whether a JSON pointer leads to the image of a container."""
    return path.endswith("/image")
