"""Reads the delegations that count in a stack. A delegation lets a deputy decide for somebody else for a time."""

from lockflight.api.delegation import Delegation
from lockflight.operations.common.errors import ForbiddenError
from lockflight.operations.common.objects import list_all
from lockflight.operations.common.session import Session
from lockflight.policy.approvals.counting import appoints
from lockflight.policy.approvals.persons import BUILT_IN


def read_delegations(app: Session) -> tuple[list[Delegation], list[str]]:
    """Return the stack's and the company's delegations, and the namespaces in which the person may not read them."""
    delegations, unread = list[Delegation](), list[str]()
    for namespace in dict.fromkeys((app.namespace, app.root)):
        try:
            delegations += list_all(app, Delegation, namespace)
        except ForbiddenError:
            unread.append(namespace)
    return delegations, unread


def overlapping_delegations(app: Session, revoked: Delegation) -> list[Delegation]:
    """The delegations under which the deputy of a revoked one still decides for the same person."""
    spec, (delegations, _) = revoked.spec, read_delegations(app)
    return [
        each
        for each in delegations
        if each.spec.revoke is None
        and max(each.spec.start, spec.start) < min(each.spec.end, spec.end)
        and any(appoints(each, spec.from_, spec.to, role, BUILT_IN) for role in spec.roles)
    ]
