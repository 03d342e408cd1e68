"""Tells approvers what a promotion will do with an object whose immutable fields would change, such as replace it."""

from lockflight.api.replacing import ImmutableChange, ReplacementPolicy

_RESTARTS = "Its pods are stopped first, unless the new selector matches them."
_CONSEQUENCES = {
    "DaemonSet": _RESTARTS,
    "Deployment": _RESTARTS,
    "Job": "It runs again.",
    "Service": "It may get another address.",
    "StatefulSet": "Its volumes are kept as they are. Its pods are stopped first, unless they fit the new selector, "
    "service name and volumes.",
}


def describe_immutable(change: ImmutableChange) -> str:
    """The object, its fields, and what the promotion will do."""
    if change.replacement is ReplacementPolicy.ALLOWED:
        outcome = f"it will be deleted and created again. {_CONSEQUENCES.get(change.kind, '')}".rstrip()
    elif change.replacement is ReplacementPolicy.KEPT:
        outcome = "the rollback leaves them as they are, because Kubernetes does not let them return."
    elif change.replacement is ReplacementPolicy.NOT_ALLOWED:
        outcome = f"the promotion will not start. To replace it, create a release with --replace {change.object}"
    else:
        outcome = "the promotion will not start. It is never replaced, because its data would be lost."
    return f"Immutable fields change in {change}: {outcome}"
