"""Works out the user names and groups with which to check what the person behind a personal Notifier may be told.

Kubernetes learns the groups of a user only from that user's own requests, so they are taken from the last one that left
a trace. For somebody who has left none, they are inferred from RBAC once, and then remembered: otherwise, a person
whose binding is removed would pass as a member of whatever group remains.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from lockflight.api.common import LONG_AGO
from lockflight.api.notifier import MAX_ACCOUNTS, Account, News, Notifier
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.approvals.rights import APPROVAL_ROLES
from lockflight.policy.approvals.separation_of_duties import is_certainly
from lockflight.policy.notifications.message import Item
from lockflight.policy.targets.access.rbac import RbacSubject, binding_subjects, role_rules

_Objects = Sequence[Mapping[str, Any]]


@dataclass(frozen=True, slots=True)
class ReceiverRights:
    """What the receiver of a notifier may be told."""

    stacks: frozenset[str] | None = None
    """The only stacks that it may read; None if it may read all that the notifier reports."""

    @property
    def is_empty(self) -> bool:
        """Whether it may be told nothing."""
        return self.stacks is not None and not self.stacks

    def covers(self, item: Item, root: str) -> bool:
        """Whether the item may be sent to this receiver.

        From the operator's namespace ``root``, it gets freezes, meetings, and items that concern only its own stacks.
        """
        if self.stacks is None or item.stack in self.stacks:
            return True
        if item.stack != root or self.is_empty:
            return False
        concerned = {stack for stack, _ in item.environments}
        return item.news in (News.FREEZE, News.MEETING) or (bool(concerned) and concerned <= self.stacks)


EVERYTHING: Final = ReceiverRights()


def latest_accounts(person: str, accounts: Iterable[Account], persons: Persons) -> tuple[Account, ...]:
    """For each user name of the person, the account that was seen last. An assumed one yields to any that was seen."""
    latest = {each.user: each for each in sorted(accounts, key=lambda each: each.seen_at or LONG_AGO)}
    own = sorted((each for each in latest.values() if is_certainly(each.user, person, persons)), key=_newest_first)
    return tuple(own[:MAX_ACCOUNTS])


def _newest_first(account: Account) -> tuple[float, str]:
    return -(account.seen_at or LONG_AGO).timestamp(), account.user


def creator_account(notifier: Notifier) -> Iterator[Account]:
    """The account that has created the notifier, if the API server has stamped its groups."""
    meta = notifier.metadata
    if meta.creator and meta.creator_groups:
        # Not validated: unlike a decision, a notifier can be created with any number of groups.
        yield Account.model_construct(user=meta.creator, groups=meta.creator_groups, seen_at=meta.creation_timestamp)


@dataclass(frozen=True, slots=True)
class Bound:
    """The users and groups that RBAC binds in the stacks of a notifier, or for the whole cluster."""

    everybody: frozenset[RbacSubject]
    deciders: frozenset[RbacSubject]
    """Those who hold a role whose decisions the notifier requests."""

    @classmethod
    def of(cls, stacks: Iterable[_Objects], cluster: _Objects, roles: Collection[str]) -> Bound:
        """From the roles and bindings of each stack, and those of the cluster."""
        everybody, deciders = set[RbacSubject](), set[RbacSubject]()
        for objects in (*stacks, cluster):
            rules_of = role_rules(objects, cluster)
            for binding in (each for each in objects if "roleRef" in each):
                subjects = tuple(binding_subjects(binding))
                everybody.update(subjects)
                if any(_grants(rule, role) for rule in rules_of(binding) for role in roles):
                    deciders.update(subjects)
        return cls(frozenset(everybody), frozenset(deciders))

    def names_of(self, person: str, persons: Persons) -> list[str]:
        """The user names under which the person may be bound, such as with the prefix of an identity provider."""
        users = (each.name for each in self.everybody if each.kind == "User")
        return list(dict.fromkeys((person, *sorted(name for name in users if is_certainly(name, person, persons)))))

    def likely_groups(self) -> tuple[str, ...]:
        """The groups from which a person who is not bound by name can have their rights.

        That is a group with one of the roles or, if RBAC gives those to nobody, any group that is not Kubernetes' own.
        """
        if self.deciders:
            return tuple(sorted(each.name for each in self.deciders if each.kind == "Group"))
        groups = (each.name for each in self.everybody if each.kind == "Group")
        return tuple(sorted(name for name in groups if not name.startswith("system:")))


def _grants(rule: Mapping[str, Any], role: str) -> bool:
    return APPROVAL_ROLES in (rule.get("resources") or ()) and role in (rule.get("resourceNames") or (role,))
