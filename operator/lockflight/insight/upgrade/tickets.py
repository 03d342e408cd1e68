"""Finds, for ``upgrade check``, what this version newly requires of a ChangeSystem (ServiceNow or Jira)."""

from collections.abc import Iterator, Sequence
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.changesystem import ChangeSystem, ChangeSystemSpec, ServiceNowSettings, SystemType
from lockflight.api.environment import Environment
from lockflight.api.models import AnyObject
from lockflight.api.standardchange import StandardChange
from lockflight.insight.upgrade.finding import UpgradeFinding, attention, info
from lockflight.policy.changes.ticket_roles import (
    JIRA_APPROVALS,
    JIRA_DRAFTS,
    holders_of,
    how_to_name_members,
    unprovable_roles,
)
from lockflight.policy.changes.tickets import current_ticket, describe_ticket

_KNOWN_STATES: Final = {
    SystemType.JIRA: (*JIRA_DRAFTS, *JIRA_APPROVALS),
    SystemType.SERVICE_NOW: ("-5", "-4", "-3", "new", "assess", "authorize"),
}
_AFTERWARDS: Final = "right after the upgrade"
"""The installed CRD does not have the new fields."""


def ticket_concerns(objects: Sequence[AnyObject], root: str) -> Iterator[UpgradeFinding]:
    """Yield the concerns about the ChangeSystems in ``root``, and about the approvals relayed from them."""
    controls = [obj.spec.change_control for obj in objects if isinstance(obj, Environment)]
    in_use = {control.change_system_ref.name for control in controls if control and control.change_system_ref}
    has_catalog = any(isinstance(obj, StandardChange) for obj in objects)
    for system in objects:
        if not isinstance(system, ChangeSystem) or system.metadata.namespace != root:
            continue
        spec = system.spec
        if roles := unprovable_roles(spec):
            message = f"nothing says who holds the role {' or '.join(roles)}, so gate Ticket will be closed"
            fix = f"{_AFTERWARDS}, {how_to_name_members(spec, roles)}"
            yield attention(system, reasons.TICKET_ROLES_UNPROVABLE, message, fix)
        has_standard_changes = has_catalog and system.metadata.name in in_use
        if spec.type is SystemType.SERVICE_NOW:
            yield from _service_now(system, has_standard_changes=has_standard_changes)
        for message, fix in _obstacles(spec, needs_transition=has_standard_changes):
            yield attention(system, reasons.CHANGE_SYSTEM_STRICTER, message, fix)
        for message, fix in _notes(system):
            yield info(system, reasons.CHANGE_SYSTEM_STRICTER, message, fix)
        for change in objects:
            if isinstance(change, ChangeRequest):
                yield from _relayed_approvals(change, system)


def _service_now(system: ChangeSystem, *, has_standard_changes: bool) -> Iterator[UpgradeFinding]:
    """What earlier versions let pass: blackouts that they could not import, and standard changes without a template."""
    settings = system.spec.service_now or ServiceNowSettings()
    if has_standard_changes and not settings.creates_standard_changes:
        message = "standard changes will get no ticket, because ServiceNow approves those without a template unseen"
        fix = "add to its spec: serviceNow: {standardTemplate: SYS_ID}"
        yield attention(system, reasons.STANDARD_TEMPLATE_MISSING, message, fix)
    if settings.blackouts is None:
        return
    reason = reasons.BLACKOUTS_NOT_IMPORTED
    warning = system.status.connector.warning if system.status.connector else None
    fix = f"let the account read cmn_schedule and cmn_other_schedule, too, and {_try_it(system)} --read-only"
    if warning is not None and warning.reason == reason:
        message = f"blackouts that cannot be read or understood will become freezes: {warning.message}"
        yield attention(system, reason, message, f"correct that, {fix}")
    else:
        message = (
            "freezes on floating days and fifth weekdays will be corrected, and parent and child schedules will be "
            "imported. If the account cannot read those, a freeze closes the environments"
        )
        yield info(system, reason, message, fix)


def _try_it(system: ChangeSystem) -> str:
    return f"try it with this version: lockflight tickets check {system.metadata.name}"


def _obstacles(spec: ChangeSystemSpec, *, needs_transition: bool) -> Iterator[tuple[str, str]]:
    holders = holders_of(spec, spec.default_role) if spec.default_role else None
    if spec.default_role and holders is not None and holders.is_default:
        message = f"defaultRole will only count for members of {' or '.join(holders.groups)}"
        yield message, f"if others hold it, too, {_AFTERWARDS}, {how_to_name_members(spec, [spec.default_role])}"
    if spec.jira is not None and spec.jira.standard_transition is None and needs_transition:
        message = "people will have to approve the tickets of standard changes, too"
        yield message, f"{_AFTERWARDS}, add `standardTransition: NAME` to spec.jira"
    if spec.states is not None and spec.states.draft is None:
        known = (*_KNOWN_STATES[spec.type], *(each.group.casefold() for each in spec.roles))
        if own := [state for state in spec.states.open or () if state.casefold() not in known]:
            message = (
                f"people may decide in {', '.join(own)}, so the connector may no longer move tickets on from there"
            )
            fix = f"{_AFTERWARDS}, add `draft: [STATES]` to spec.states, with all open states in which nobody decides"
            yield message, fix


def _notes(system: ChangeSystem) -> Iterator[tuple[str, str]]:
    """Yield the warnings that cannot be checked without asking the change system."""
    spec = system.spec
    if spec.jira is not None and spec.jira.internal_plan is None:
        message = "only agents will see the plan of a new request, and no longer its approvers without a license"
        yield message, f"to show it to all its customers, {_AFTERWARDS}, add `internalPlan: false` to spec.jira"
    if spec.members is not None:
        return
    if spec.jira is None:
        message = (
            "approvals will only count while the account can read sys_user_grmember. Approvers who may have chosen "
            "their own email address have to be in spec.people"
        )
        yield message, f"{_try_it(system)} --read-only"
        return
    message = 'gate Ticket will be closed unless the account may "Browse users and groups", and sees the field Flagged'
    yield message, f"{_try_it(system)} --wait 0s, which creates a ticket and cancels it"


def _relayed_approvals(change: ChangeRequest, system: ChangeSystem) -> Iterator[UpgradeFinding]:
    ticket = current_ticket(change)
    is_checked = ticket is not None and ticket.reading is not None and ticket.reading.approvers is not None
    if ticket is None or ticket.system != system.metadata.name or is_checked or change.status.has_ended:
        return
    latest = {(each.on_behalf_of, each.role): each for each in change.status.approvals if each.ticket == ticket.key}
    if approved := [key for key, entry in latest.items() if entry.decision == "Approved"]:
        waits = any(role in unprovable_roles(system.spec) for _, role in approved)
        names = ", ".join(f"{person} as {role}" for person, role in approved)
        message = f"the approvals in {describe_ticket(ticket)} will only count for those who hold their role: {names}"
        fix = "nothing, if they do; otherwise request approval again"
        if waits:
            fix = f"nothing more starts until ChangeSystem {ticket.system} has spec.members. Then {fix}"
        yield (attention if waits else info)(change, reasons.CHANGE_SYSTEM_STRICTER, message, fix)
