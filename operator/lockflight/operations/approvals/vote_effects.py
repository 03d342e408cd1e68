"""Warns a person whose vote will stop less, or more, than it seems to. It decides nothing.

For example, withdrawing an approval does not stop a change that has enough others, and approving a rule can void the
approvals of changes.
"""

from collections.abc import Iterator
from contextlib import suppress

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import ChangeType
from lockflight.api.environment import Environment
from lockflight.api.kinds import RELEASE
from lockflight.api.models import Rule
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.operations.approvals.decisions import Vote
from lockflight.operations.approvals.subjects import APPROVED, WITHDRAWN, ToDecide
from lockflight.operations.common.errors import CliError
from lockflight.operations.common.objects import list_all, parse
from lockflight.operations.common.session import Session
from lockflight.policy.approvals.answers import open_deferrals
from lockflight.policy.approvals.persons import BUILT_IN, Persons
from lockflight.policy.changes.bound_rules import open_targets
from lockflight.policy.rules.effects_of_decisions import (
    changes_at_stake,
    may_void_approvals,
    stopped_by_withdrawal,
    voided_by_rule,
)


def warnings_for(app: Session, to_decide: ToDecide, vote: Vote, user: str) -> Iterator[str]:
    """What ``user`` has to know before a checked vote is recorded. An emergency is still decided on after its use."""
    change, name = to_decide.subject, to_decide.name
    if not isinstance(change, ChangeRequest | Promotion):
        if vote.choice == APPROVED:
            yield from _voided_by(app, change)
        elif vote.choice == WITHDRAWN:
            yield from filter(None, [stopped_by_withdrawal(change, app.root, to_decide.environments, user)])
    if not isinstance(change, ChangeRequest) or change.spec.type is ChangeType.EMERGENCY:
        return
    if change.status.phase in (ChangePhase.REVIEW, ChangePhase.CLOSED):
        if vote.choice != APPROVED and change.status.used_by:
            yield f"change {name} has been carried out, and this does not take back what was done under it"
        return
    person, persons = vote.on_behalf_of or user, to_decide.persons or BUILT_IN
    is_approved = change.status.phase is ChangePhase.SCHEDULED and not open_deferrals(change)
    if vote.choice == WITHDRAWN and is_approved and _is_approved_without(change, to_decide, person, persons):
        stop = app.command(f"change hold {name} --reason WHY")
        yield f"this does not stop {name}, which has enough approvals without yours: to stop it, run {stop}"


def _voided_by(app: Session, rule: Rule) -> Iterator[str]:
    """The approvals of changes that the rule's approval voids, and where that cannot be read."""
    if not may_void_approvals(rule):
        return
    changes, environments, releases = list[ChangeRequest](), list[Environment](), dict[tuple[str, str], Release]()
    for namespace in (None,) if rule.metadata.namespace == app.root else (rule.metadata.namespace, app.root):
        try:
            environments += list_all(app, Environment, namespace)
            changes += changes_at_stake(list_all(app, ChangeRequest, namespace))
        except CliError:
            yield f"it may void approvals of changes in {namespace or 'any stack'}, which you cannot list"
    for name in {(each.stack, each.release) for change in changes for each in open_targets(change) if each.release}:
        with suppress(CliError):
            releases[name] = parse(app, Release, app.api.get(RELEASE, *name))
    for voided in voided_by_rule(rule, app.root, environments, changes, releases):
        yield f"once this version is in force, {voided}"


def _is_approved_without(change: ChangeRequest, to_decide: ToDecide, person: str, persons: Persons) -> bool:
    """Whether others have given all approvals that the status counts. False if anything may rest on this person."""
    last = {(each.decider, each.role): (n, each) for n, each in change.status.decisions.items()}
    own = [each for each in change.status.approvals if persons.same(each.decider, person)]
    if any(each.confirms or each.accepts_loss_of or change.spec.freeze_override for each in own):
        return False
    roles = [
        role
        for (name, role), (index, entry) in last.items()
        if entry.choice == APPROVED and index not in to_decide.uncounted and not persons.same(name, person)
    ]
    return all(roles.count(need.role) >= need.count for need in change.status.roles_required)
