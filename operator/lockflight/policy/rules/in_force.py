"""Puts an approved version of a rule in force, and counts the approvals of that version.

A rule, such as an Environment, keeps its approved version while an edit waits. To "seal" here is to note the approvals
that counted in ``status.inForce``. Their authors' rights are not checked again, so the rule survives an approver's
leaving.
"""

from collections.abc import Sequence
from dataclasses import replace

from lockflight.api.ballots import MAX_ROLES
from lockflight.api.changerequest import Approval
from lockflight.api.common import RoleCount
from lockflight.api.environment import Environment
from lockflight.api.governance import MAX_EARLIER_GOVERNANCE, Governance, RequiredApprovals
from lockflight.api.in_force import InForce
from lockflight.api.models import Rule
from lockflight.policy.approvals.counting import Ballot
from lockflight.policy.approvals.required import Count
from lockflight.policy.approvals.rights import Rights


def with_seal(ballot: Ballot[Approval], in_force: InForce | None) -> Ballot[Approval]:
    """Return ``ballot`` with the approvals of the version in force sealed, if both have the same digest.

    Decisions on an edit do not affect that version. A withdrawal or a rejection of this very content still counts.
    """
    if in_force is None or in_force.plan_digest != ballot.plan_digest:
        return ballot
    entries, unrelated = list(ballot.entries), set[int]()
    for index, entry in enumerate(ballot.entries):
        if (entry.generation or 0) < in_force.generation:
            continue
        if entry.plan_digest == in_force.plan_digest:
            # After an edit was undone, a later generation has the same content.
            entries[index] = entry.with_fields(generation=in_force.generation)
        elif entry.plan_digest is not None or entry.generation != in_force.generation:
            unrelated.add(index)
    were_checked = in_force.independent or not ballot.authority.not_releasing_in
    sealed = in_force.approvals if were_checked else ()
    return replace(ballot, entries=entries, generation=in_force.generation, sealed=sealed, unrelated=unrelated)


def count_as_sealed(ballot: Ballot[Approval], baseline: Environment | None, rights: Rights) -> Count:
    """Count a rule's approvals for an emergency or a rollback, for which an earlier ``governance`` is enough.

    That never makes up for a sealed approval that was withdrawn.
    """
    count = ballot.count(rights)
    if count.complete or not ballot.sealed or baseline is None:
        return count
    sealed = (ballot.entries[index] for index in ballot.sealed)
    if any(entry.by not in count.by_role.get(entry.role, ()) for entry in sealed):
        return count
    required = filter(None, (governance_in_effect(baseline), *(baseline.status.earlier_governance or ())))
    counts = (replace(ballot, needs=each.approvals).count(rights) for each in required)
    return next((each for each in counts if each.complete), count)


def governance_in_effect(baseline: Environment) -> Governance | None:
    """Return the approvals of rules that a baseline requires, whatever its waiting edit says."""
    return Governance(approvals=listed.approvals) if (listed := baseline.status.governance) else None


def earlier_governance(baseline: Environment, governance: Governance | None) -> tuple[Governance, ...] | None:
    """Return the approvals of rules that a baseline has required before, once ``governance`` is in effect."""
    known = filter(None, (*(baseline.status.earlier_governance or ()), governance_in_effect(baseline)))
    earlier = tuple(each for each in known if each != governance) if governance is not None else ()
    return earlier[-MAX_EARLIER_GOVERNANCE:] or None


def listed_governance(rule: Rule, needs: Sequence[RoleCount]) -> RequiredApprovals | None:
    """Return ``status.governance`` for a rule that needs these approvals, with the roles that fit.

    Approvals are counted against all ``needs``. Roles that have rejected this version stay listed, because
    ``is_edit_rejected`` looks them up here.
    """
    if unlisted := max(len(needs) - MAX_ROLES, 0):
        generation, status = rule.metadata.generation, rule.status
        rejecting = {each.role for each in status.approvals if each.rejects(generation, status.plan_digest)}
        needs = sorted(needs, key=lambda need: need.role not in rejecting)[:MAX_ROLES]
    return RequiredApprovals(approvals=tuple(needs), unlisted=unlisted or None) if needs else None


def seal(
    ballot: Ballot[Approval], counted: Sequence[int], before: InForce | None, promotes_from: tuple[str, ...] | None
) -> InForce:
    """Put the version that ``ballot`` is about in force, with the approvals ``counted``."""
    replaces = None
    if before is not None:
        replaces = before.replaces if before.generation == ballot.generation else before.generation
    return InForce(
        generation=ballot.generation,
        plan_digest=ballot.plan_digest or "",
        approvals=tuple(sorted({*ballot.sealed, *counted})),
        independent=bool(ballot.authority.not_releasing_in),
        promotes_from=promotes_from,
        replaces=replaces,
    )
