"""Whether a change still needs its releases, and which ones. Retention and the labels of past builds ask here."""

from lockflight.api.changerequest import ChangeRequest
from lockflight.policy.terms.debts import open_debts


def is_open_or_owes(change: ChangeRequest) -> bool:
    """Whether the change has not ended, or still owes something."""
    return change.status.phase is None or not change.status.phase.ended or bool(open_debts(change))


def named_releases(change: ChangeRequest) -> set[tuple[str, str]]:
    """Stack and name of the releases that a change deploys, replaces, or waits for."""
    spec = change.spec
    own = (spec.release, spec.replaces.release if spec.replaces else None, *(spec.together or ()))
    in_bulk = {(each.stack, each.name) for each in spec.releases or ()}
    return in_bulk | {(change.metadata.namespace, name) for name in own if name}
