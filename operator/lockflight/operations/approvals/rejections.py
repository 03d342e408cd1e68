"""Decides who can end a rejected sign-off, and how, for the commands and the pages. It does no I/O.

A rejection stays with the release until its author takes it back, or an approver of a change accepts it.
"""

from collections.abc import Sequence

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.rejections import REJECTION_PREFIX, SignOffRejection
from lockflight.operations.approvals.subjects import REJECTED, WITHDRAWN, ToDecide
from lockflight.operations.common.errors import CliError
from lockflight.policy.approvals.asked_roles import roles_to_accept_rejections
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.approvals.standing_rejections import accept_options, standing_rejections


def roles_to_take_back(to_decide: ToDecide, user: str) -> list[str]:
    """The roles in which a withdrawal from this promotion would end a rejection of the user."""
    if not isinstance(promotion := to_decide.subject, Promotion):
        return []
    same = (to_decide.persons or BUILT_IN).same
    own = [each for each in promotion.status.sign_offs if same(each.by or "", user)]
    # Neither a sign-off nor a "not yet" ends a rejection.
    last = {each.role: each.choice for each in own if each.choice in (REJECTED, WITHDRAWN)}
    of_deleted = (
        each.role
        for each in standing_rejections(to_decide.release)
        if each.promotion_deleted and each.environment == promotion.spec.environment_ref.name
        if each.role and same(each.by or "", user) and all(entry.role != each.role for entry in own)
    )
    return [*(role for role, choice in last.items() if choice == REJECTED), *of_deleted]


def check_withdrawal(to_decide: ToDecide, user: str, role: str) -> None:
    """Raises CliError if a promotion has ended without success, and the user has no rejection there to take back."""
    promotion, own = to_decide.subject, roles_to_take_back(to_decide, user)
    if not isinstance(promotion, Promotion) or not _has_ended_without_success(promotion):
        return
    if not own or role not in ("", *own):
        last = {(each.by, each.role): each for each in promotion.status.sign_offs}
        authors = [f"{each.by} as {each.role}" for each in last.values() if each.choice == REJECTED]
        msg = f"there is no rejection of {user}{f' as {role}' if role else ''} on {to_decide.name} to take back"
        raise CliError(msg, advice=f"only its author can do that: {', '.join(authors)}" if authors else "")


def _has_ended_without_success(promotion: Promotion) -> bool:
    """Whether the promotion has ended without success, so that its sign-offs count for nothing anyway."""
    phase = promotion.status.phase
    return phase is not None and phase.final and phase is not Phase.SUCCEEDED


def rejections_to_accept(to_decide: ToDecide) -> list[SignOffRejection]:
    """The rejections of its release that an approver of this change can accept."""
    can_accept = isinstance(to_decide.subject, ChangeRequest) and roles_to_accept_rejections(to_decide.subject)
    return standing_rejections(to_decide.release) if can_accept else []


def without_rejections(to_decide: ToDecide, names: Sequence[str]) -> list[str]:
    """Return the ``--accept-loss`` names that are fixes. Raises CliError for a rejection that cannot be accepted."""
    acceptable = rejections_to_accept(to_decide)
    others = [name for name in names if all(each.name != name for each in acceptable)]
    for name in (name for name in others if name.startswith(REJECTION_PREFIX)):
        if any(each.name == name for each in standing_rejections(to_decide.release)):
            msg = f"{name} can only be accepted with a normal change that deploys its release"
            raise CliError(msg)
        msg = f"no {name} stands against the release of change {to_decide.name}"
        raise CliError(msg, advice=f"give {accept_options(acceptable)}" if acceptable else "leave out --accept-loss")
    return others
