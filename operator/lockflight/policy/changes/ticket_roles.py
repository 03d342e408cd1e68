"""Maps the approvers of a ticket in ServiceNow or Jira to Lockflight's roles, such as "CAB Approval" to ``cab``.

Being asked for an approval does not prove a role: in Jira, whoever may edit a request chooses its approvers. So the
ChangeSystem has to name groups or accounts for each role, except in ServiceNow, which asks real groups. The connector
copies ("relays") a decision into the change, where it counts only while the last reading of the ticket lists that
person with the role. Withdrawing it instead would record a decision that nobody made.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from lockflight.api.changesystem import ChangeSystemSpec, GroupRole, SystemType

DEFAULT_GROUPS: Final[Mapping[SystemType, Mapping[str, tuple[str, ...]]]] = {
    SystemType.SERVICE_NOW: {"CAB Approval": ("cab", "ecab"), "eCAB Approval": ("ecab",)},
    SystemType.JIRA: {"Authorize": ("cab", "ecab"), "Awaiting CAB approval": ("cab", "ecab")},
}
"""In an unchanged instance, the same board is asked about normal changes and about emergencies."""
_DEFAULT_GROUP_ROLES: Final = {
    system: tuple(GroupRole(group=group, role=role) for group, roles in groups.items() for role in roles)
    for system, groups in DEFAULT_GROUPS.items()
}
JIRA_APPROVALS: Final = ("peer review / change manager approval", "authorize", "awaiting cab approval")
"""The statuses of Jira's templates in which people decide."""
JIRA_DRAFTS: Final = ("open", "triage", "review", "planning")
"""Their other open statuses."""


@dataclass(frozen=True, slots=True)
class Holders:
    """Who holds a role."""

    groups: tuple[str, ...]
    accounts: tuple[str, ...] = ()
    is_default: bool = False
    """True if ``spec.members`` does not name them, so some of the groups may not exist."""

    def lists(self, account: str) -> bool:
        """Whether the account holds the role without any group."""
        return account.casefold() in map(str.casefold, self.accounts)


def roles_of(spec: ChangeSystemSpec, group: str) -> tuple[str, ...]:
    """Return the roles in which people decide whom the change system asks as ``group``."""
    roles = tuple(each.role for each in _group_roles(spec) if each.group.casefold() == group.casefold())
    return roles or ((spec.default_role,) if spec.default_role else ())


def relayed_roles(spec: ChangeSystemSpec) -> tuple[str, ...]:
    """All roles in which people can decide."""
    return tuple(dict.fromkeys(filter(None, (*(each.role for each in _group_roles(spec)), spec.default_role))))


def holders_of(spec: ChangeSystemSpec, role: str) -> Holders | None:
    """Return the groups and accounts that hold the role; None if nothing says who does."""
    if named := next((each for each in spec.members or () if each.role == role), None):
        return Holders(named.groups, named.accounts)
    groups = tuple(each.group for each in _group_roles(spec) if each.role == role)
    return Holders(groups, is_default=True) if groups and spec.type is SystemType.SERVICE_NOW else None


def unprovable_roles(spec: ChangeSystemSpec) -> tuple[str, ...]:
    """The roles in which people can decide, although nothing says who holds them."""
    return tuple(role for role in relayed_roles(spec) if holders_of(spec, role) is None)


def how_to_name_members(spec: ChangeSystemSpec, roles: Iterable[str]) -> str:
    """Return the advice to add the members of these roles to the ChangeSystem."""
    entries = ", ".join(f"{{role: {role}, groups: [GROUP]}}" for role in roles)
    line = f"{entries} to its spec.members" if spec.members else f"`members: [{entries}]` to its spec"
    return f"add {line}, where GROUP is the group in {spec.type} whose members hold the role"


def _group_roles(spec: ChangeSystemSpec) -> tuple[GroupRole, ...]:
    return spec.roles or _DEFAULT_GROUP_ROLES[spec.type]
