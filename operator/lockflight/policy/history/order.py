"""Sorts promotions by their start, even if an older operator has started several in the same second (ADR 0389).

Times have only whole seconds. Within one, a promotion follows the one that left the Helm revision that it found.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from itertools import groupby

from lockflight.api.promotion import Action, ComponentStatus, Promotion
from lockflight.policy.promotions.progress import execution_start, start_order


def in_start_order(promotions: Iterable[Promotion]) -> list[Promotion]:
    """Sorted by ``start_order``, and also right around removals, after which Helm uses its numbers again."""
    by_start = sorted(promotions, key=start_order)
    removed = {each.application for each in by_start if each.spec.action is Action.REMOVE}
    if not removed:
        return by_start
    positions = defaultdict[str, list[int]](list)
    for position, promotion in enumerate(by_start):
        if promotion.status.execution is not None:
            positions[promotion.application].append(position)
    for application in removed:
        own = [by_start[position] for position in positions[application]]
        for position, promotion in zip(positions[application], _by_revisions(own), strict=True):
            by_start[position] = promotion
    return by_start


def _by_revisions(by_start: Sequence[Promotion]) -> Iterator[Promotion]:
    """The promotions of one application. Within a second, each follows the one that left the revision that it found."""
    last: dict[str, Promotion] = {}
    for second, group in groupby(by_start, key=execution_start):
        pending = sorted(group, key=lambda each: not _ran_within(each, second))
        while pending:
            ready = (index for index, each in enumerate(pending) if not _follows_another(each, pending, last))
            promotion = pending.pop(next(ready, 0))
            last.update((each.helm_release, promotion) for each in promotion.status.components)
            yield promotion


def _ran_within(promotion: Promotion, second: datetime) -> bool:
    """Whether the promotion started in ``second``, and made all its changes within that second."""
    status = promotion.status
    return execution_start(promotion) == second == (status.finished_at or status.deployed_at)


def revision_found(promotion: Promotion, component: ComponentStatus) -> int:
    """The revision before a promotion changed the component; 0 if there was none. A rollback records only its own."""
    if promotion.spec.action is Action.ROLLBACK and component.numbers:
        return min(component.numbers) - 1
    return component.previous_revision


def _follows_another(promotion: Promotion, pending: Sequence[Promotion], last: Mapping[str, Promotion]) -> bool:
    """Whether another ``pending`` promotion has to be sorted first, having left a revision that this one found.

    ``last`` has the promotion sorted last for each Helm release. If that one left the revision, no other is needed.
    """
    others = [each for each in pending if each is not promotion]
    return bool(others) and any(
        _has_left(other, promotion, found)
        for found in promotion.status.components
        if not _has_left(last.get(found.helm_release), promotion, found)
        for other in others
    )


def _has_left(earlier: Promotion | None, later: Promotion, found: ComponentStatus) -> bool:
    """Whether ``earlier`` has left the revision that ``later`` found. A removal names the release that runs."""
    if earlier is None or (later.spec.action is Action.REMOVE and earlier.spec.release_ref != later.spec.release_ref):
        return False
    is_removal = earlier.spec.action is Action.REMOVE
    left = {each.helm_release: 0 if is_removal else each.revision for each in earlier.status.components}
    return left.get(found.helm_release) == revision_found(later, found)
