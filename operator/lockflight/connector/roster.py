"""Checks whether the people who decided in a ticket hold their roles, by looking up groups in the change system.

For example, a ChangeSystem may give the role ``cab`` to the members of one group in ServiceNow.
"""

from collections.abc import Collection, Iterable
from dataclasses import replace

from lockflight.api.changesystem import ChangeSystemSpec, SystemType
from lockflight.api.tickets import RoleBasis
from lockflight.policy.changes.ticket_roles import Holders, holders_of, how_to_name_members, roles_of
from lockflight.ports.errors import GoneError, NotLeaderError, PortError, RefusedError
from lockflight.ports.tickets import HasGroups, Members, Reading, TicketSystem, Vote


class MembersError(RefusedError):
    """It is not known whether somebody is in a group. That is neither a yes nor a no."""


class Roster:
    """Looks up groups, each at most once in a round. Rounds tell how recent an answer is without any clock."""

    def __init__(self) -> None:
        self.round = 0
        self._known: dict[str, tuple[int, Members | PortError]] = {}

    @property
    def has_looked_up(self) -> bool:
        """Whether it has asked the change system in this round."""
        return any(asked_in == self.round for asked_in, _ in self._known.values())

    async def checked(
        self,
        spec: ChangeSystemSpec,
        tickets: TicketSystem,
        reading: Reading,
        since: int = 0,
        needed: Collection[str] = (),
    ) -> Reading:
        """The reading with the groups of its voters, as they were in round ``since`` or later. Raises MembersError.

        If a vote has some of the ``needed`` roles, its others are not looked up.
        """
        votes = []
        for vote in reading.votes:
            roles = roles_of(spec, vote.group)
            holders = (holders_of(spec, role) for role in [each for each in roles if each in needed] or roles)
            votes.append(await self._with_groups(tickets, vote, filter(None, holders), since))
        return replace(reading, votes=tuple(votes))

    async def members(self, tickets: TicketSystem, holders: Holders, group: str, since: int = 0) -> Members:
        """The members of one of the groups of ``holders``. Raises MembersError."""
        if not isinstance(tickets, HasGroups):
            msg = f"the connector cannot look up the group {group} in this system: list the accounts in spec.members"
            raise MembersError(msg)
        if group not in self._known or self._known[group][0] < since:
            try:
                self._known[group] = self.round, await tickets.members(group)
            except NotLeaderError:
                raise
            except PortError as error:
                self._known[group] = self.round, error
        found = self._known[group][1]
        if isinstance(found, GoneError) and holders.is_default:
            return Members({})
        if isinstance(found, PortError):
            msg = f"the members of the group {group} cannot be read: {found}"
            raise MembersError(msg)
        return found

    async def _with_groups(self, tickets: TicketSystem, vote: Vote, of_roles: Iterable[Holders], since: int) -> Vote:
        member_of, may_have_chosen_email = [], vote.may_have_chosen_email
        for holders in of_roles:
            if not vote.is_active or holders.lists(vote.account):
                continue
            if group := await self._group_of(tickets, vote.account, holders, since):
                member_of.append(group)
                emails = list((await self.members(tickets, holders, group, since)).emails.values())
                may_have_chosen_email |= emails.count(vote.email.strip().casefold()) > 1
        return replace(vote, member_of=tuple(member_of), may_have_chosen_email=may_have_chosen_email)

    async def _group_of(self, tickets: TicketSystem, account: str, holders: Holders, since: int) -> str | None:
        """The first group that has the account. None only if it certainly is in none."""
        partly_hidden = []
        for group in holders.groups:
            members = await self.members(tickets, holders, group, since)
            if account.casefold() in members.emails:
                return group
            if not members.is_complete:
                partly_hidden.append(group)
        if partly_hidden:
            msg = (
                f"the members of the group {partly_hidden[0]} are partly hidden, and {account} may be among those: "
                "let the connector's account read all its members and their users"
            )
            raise MembersError(msg)
        return None


def role_basis(spec: ChangeSystemSpec, vote: Vote, role: str) -> tuple[RoleBasis, str | None]:
    """What the voter's role rests on, and the group if it is one."""
    holders = holders_of(spec, role)
    if holders is None:
        return RoleBasis.UNPROVABLE, None
    if not vote.is_active:
        return RoleBasis.NOT_A_MEMBER, None
    if holders.lists(vote.account):
        return RoleBasis.LIST, None
    member_of = vote.member_of
    if member_of is None:
        # Without a look-up, there is only ServiceNow's word that it has asked a member of that group.
        member_of = (vote.group,) if spec.type is SystemType.SERVICE_NOW else ()
    own = {each.casefold() for each in member_of}
    group = next((each for each in holders.groups if each.casefold() in own), None)
    return RoleBasis.GROUP if group else RoleBasis.NOT_A_MEMBER, group


def why_not_held(spec: ChangeSystemSpec, vote: Vote, role: str) -> str | None:
    """Why the voter does not provably hold the role, and what to do."""
    if role_basis(spec, vote, role)[0] in (RoleBasis.GROUP, RoleBasis.LIST):
        return None
    holders = holders_of(spec, role)
    if holders is None:
        return f"the ChangeSystem does not say who holds that role: {how_to_name_members(spec, [role])}"
    if not vote.is_active:
        cause = "is deactivated"
    elif holders.groups:
        cause = f"is not in the group {' or '.join(holders.groups)}"
    else:
        cause = "is not listed in spec.members of the ChangeSystem"
    return f"the account {vote.account or '(hidden)'} {cause}: request approval again, from a member"
