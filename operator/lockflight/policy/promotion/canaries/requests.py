"""The canaries that wait for people, and the requests that tell them."""

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime

from lockflight.api.canaries import CanaryState, CanaryStatus
from lockflight.api.promotion import Phase, Promotion
from lockflight.policy.notifications.message import Item, item_id, plain
from lockflight.policy.terms.verdicts import format_utc


def running_canaries(promotion: Promotion) -> Sequence[CanaryStatus]:
    """Those about which people can still decide: none once the promotion is being backed out."""
    status = promotion.status
    is_backed_out = promotion.spec.abort or (status.execution is not None and status.execution.remediation is not None)
    if status.phase is not Phase.DEPLOYING or is_backed_out:
        return ()
    return [canary for canary in status.canaries or () if not canary.state.ended]


def paused_canaries(promotion: Promotion) -> Sequence[CanaryStatus]:
    """Those that their role can resume."""
    return [canary for canary in running_canaries(promotion) if canary.state is CanaryState.PAUSED]


def canary_requests(promotion: Promotion) -> Iterator[Item]:
    """One request for each pause that nobody has decided about, and for each other wait."""
    meta, spec = promotion.metadata, promotion.spec
    decided = {(entry.canary, entry.pause) for entry in promotion.status.attestations if entry.pause}
    subject = f"{spec.release_ref.name} in {spec.environment_ref.name}"
    for canary in running_canaries(promotion):
        if not canary.state.is_held or canary.due_by is None or (canary.name, canary.pause) in decided:
            continue
        is_paused, position = canary.state is CanaryState.PAUSED, f" at {canary.position}" if canary.position else ""
        resume = f"lockflight -n {meta.namespace} canary resume {meta.name} --canary {canary.name}"
        yield Item(
            # Each pause has its own deadline, in each cluster.
            id=item_id(meta.uid, canary.role, canary.name, canary.state.value, canary.due_by.isoformat()),
            type="promotion.resumeRequested" if is_paused else "promotion.canaryWaiting",
            stack=meta.namespace,
            kind=promotion.kind,
            name=meta.name,
            at=meta.creation_timestamp or datetime.min.replace(tzinfo=UTC),
            title=plain(
                f"Resume or abort {canary.name}: {subject}" if is_paused else f"{canary.name} waits: {subject}"
            ),
            details=(
                f"It is paused{position}." if is_paused else plain(f"It waits{position}: {canary.message}", 512),
                f"Unless it continues, it is aborted at {format_utc(canary.due_by)}.",
            ),
            page=("promotions", meta.namespace, meta.name),
            command=resume if is_paused else f"lockflight -n {meta.namespace} why {meta.name}",
            role=canary.role,
            due=canary.due_by,
            environments=((meta.namespace, spec.environment_ref.name),),
            data={"canary": canary.name},
        )
