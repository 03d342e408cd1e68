"""Keeps the promotions of one target far enough apart that each is recorded, in order (ADR 0389)."""

from collections import Counter
from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta

from lockflight.api import reasons
from lockflight.api.promotion import Action, Phase
from lockflight.policy.changes.back_out import is_covered
from lockflight.policy.environments.waves import environment_targets
from lockflight.policy.promotion.decision import Decision, Start, Wait
from lockflight.policy.snapshot import PartialInput
from lockflight.policy.terms.services import service_of
from lockflight.policy.terms.status_text import join_names


def with_spacing(decision: Decision, s: PartialInput, now: datetime) -> Decision:
    """The decision, except that a start waits for the next second if it follows another promotion too closely."""
    if not isinstance(decision, Start):
        return decision
    second = now.replace(microsecond=0)
    next_second = second + timedelta(seconds=1)
    # A later time comes from another leader's clock, and must not hold anything up.
    is_used = any(second <= time < next_second for time in filter(None, _times_of_others(s)))
    if is_used:
        cause = "another promotion has just changed this target: this one starts in a second"
    elif _removes_unlisted_deployment(s) and not is_covered(s, now):
        name = s.request.environment
        cause = (
            f"environment {name} does not list the last deployment yet, and would forget it: if this takes more than "
            f"a minute, run kubectl -n {s.stack} describe lfenv {name}, and check the operator's log"
        )
    else:
        return decision
    return Wait(Phase.WAITING, reasons.DEPLOYMENT_QUEUED, f"all gates are open, but {cause}", next_second)


def describe_queue(own: Sequence[str], other_stacks: Sequence[str]) -> str:
    """Why a promotion waits for a place. Its readers may not see the promotions of other stacks, so those are counted.

    ``own``: what holds one in its stack. ``other_stacks``: the stack of each other holder.
    """
    counted = (f"{count} of stack {stack}" for stack, count in sorted(Counter(other_stacks).items()))
    holders = "; ".join(filter(None, (join_names(sorted(own), 4), join_names(counted, 4))))
    return (
        f"all gates are open, but too many other deployments are running{f' ({holders})' if holders else ''}: "
        "this one starts by itself in its stack's turn"
    )


def _removes_unlisted_deployment(s: PartialInput) -> bool:
    """An environment takes the last version of a removed service from the targets that it has listed."""
    is_new_removal = s.request.action is Action.REMOVE and not s.request.has_begun
    if not is_new_removal or s.environment is None or s.release is None:
        return False
    in_use = {each.metadata.uid for each in s.objects.other_promotions if each.status.in_use}
    address = s.environment.target_namespace(s.release.spec.application)
    listed = {each.promotion_uid for each in s.environment.installed if each.namespace == address}
    targets = environment_targets(s.environment, s.objects.other_promotions, s.objects.releases_by_name)
    return any(each.namespace == address and each.promotion_uid in in_use - listed for each in targets)


def _times_of_others(s: PartialInput) -> Iterator[datetime | None]:
    for status in (each.status for each in s.objects.other_promotions):
        if status.execution is not None:
            yield from (status.deployed_at, status.verified_at, status.finished_at)
            yield from (time for wave in status.waves for time in (wave.deployed_at, wave.verified_at))
    if s.environment is None or s.release is None:
        return
    # A promotion may be deleted as soon as the environment shows its result.
    application, own = s.release.spec.application, s.request.own_uids
    yield from (each.deployed_at for each in s.environment.targets_of(application) if each.promotion_uid not in own)
    if (absence := service_of(s.environment, s.release).absence) is not None:
        yield absence.left_at
