"""Works out what a user may decide in a stack, for ``lockflight whoami`` and the page "me".

``permissions_to_check`` lists what to ask the API server, and ``duties_in`` turns the answers into a summary such as
"approve as cab". RBAC alone is not enough: a user name that stands for no person cannot approve.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from itertools import starmap
from typing import Any, Final, NamedTuple

from lockflight.api.common import CANARY, GROUP
from lockflight.policy.approvals.persons import Identity, Kind
from lockflight.policy.approvals.rights import (
    APPROVAL_ROLES,
    APPROVE,
    ATTEST,
    BEYOND_ON_CALL,
    DEPUTIZE,
    EVIDENCE_TYPES,
    ON_CALL_DUTIES,
    RELAY,
    RESPOND,
    SIGN_OFF,
    WAIVE,
    is_only_on_call,
)


class Permission(NamedTuple):
    """A verb on one of Lockflight's resources."""

    verb: str
    resource: str
    name: str = ""

    def __str__(self) -> str:
        """Such as ``approve as cab`` or ``attest unit-tests``."""
        if self == _ON_CALL:
            return ON_CALL_DUTIES
        return f"{self.verb} as {self.name}" if self.resource == APPROVAL_ROLES else f"{self.verb} {self.name}"


_OF_PERSONS: Final = (APPROVE, SIGN_OFF, "review", "submit", WAIVE, DEPUTIZE)
_VERBS: Final = {APPROVAL_ROLES: (*_OF_PERSONS, RELAY), EVIDENCE_TYPES: (ATTEST,)}
_USABLE_BY: Final = {Kind.PERSON: (*_OF_PERSONS, ATTEST), Kind.PROGRAM: (RELAY, ATTEST), Kind.UNATTRIBUTED: (ATTEST,)}
_ANY: Final = Permission(APPROVE, APPROVAL_ROLES, CANARY)
"""A role that does not exist. Asking for it reveals wildcards, even if the user has no role by name."""
_ON_CALL: Final = Permission(*RESPOND)
_RELEASING: Final = (Permission("create", "releases"), Permission("create", "promotions"))


@dataclass(frozen=True, slots=True)
class StackDuties:
    """What somebody may decide in one stack."""

    stack: str
    may: tuple[Permission, ...]
    notes: tuple[str, ...]
    """Why permissions that RBAC grants have no effect, or only in part."""

    @property
    def summary(self) -> str:
        """Such as ``approve as cab, sign-off as qa``."""
        return ", ".join(map(str, self.may)) or "nothing"

    def dump(self) -> dict[str, object]:
        return {"stack": self.stack, "may": [each._asdict() for each in self.may], "notes": list(self.notes)}


def permissions_to_check(review: Mapping[str, Any], roles: Collection[str]) -> tuple[Permission, ...]:
    """What to ask the API server, given a SelfSubjectRulesReview and the roles that the stack requires.

    Only RBAC lists its rules. With other authorizers, such as that of AKS, each role has to be asked for.
    """
    status = review.get("status", {})
    named = {
        Permission(verb, resource, name)
        for rule in status.get("resourceRules") or ()
        if {GROUP, "*"} & set(rule.get("apiGroups") or ())
        for resource in _VERBS.keys() & set(rule.get("resources") or ())
        for verb in _VERBS[resource]
        if {verb, "*"} & set(rule.get("verbs") or ())
        for name in rule.get("resourceNames") or (roles if resource == APPROVAL_ROLES else ())
    }
    if status.get("incomplete"):
        named |= {Permission(verb, APPROVAL_ROLES, role) for role in roles for verb in _VERBS[APPROVAL_ROLES]}
    wildcards = {wildcard for each in (*named, _ANY, _ON_CALL) for wildcard in _wildcards(each)}
    return tuple(sorted({*named, *wildcards, *_RELEASING, _ON_CALL, *starmap(Permission, BEYOND_ON_CALL)}))


def duties_in(stack: str, identity: Identity, granted: Collection[Permission]) -> StackDuties:
    """What somebody may decide, given which of ``permissions_to_check`` the API server grants."""
    if only_on_call := is_only_on_call(lambda *right: Permission(*right) in granted):
        # They can submit nothing but emergencies, which the job names.
        granted = [each for each in granted if each.verb != "submit"]
    by_name = sorted(
        each
        for each in granted
        if each.verb in _VERBS.get(each.resource, ()) and not any(other in granted for other in _wildcards(each))
    )
    may = tuple(each for each in by_name if each.verb in _USABLE_BY[identity.kind])
    if _ON_CALL in granted and not any(each in granted for each in _wildcards(_ON_CALL)):
        may += (_ON_CALL,)
    notes = []
    if unusable := [str(each) for each in by_name if each not in may]:
        needed = "a program" if identity.is_person else "a person"
        notes.append(f"RBAC lets you {', '.join(unusable)}, but only {needed} can do that")
    if any(CANARY in (each.verb, each.resource) for each in granted):
        notes.append(
            "what you have through a wildcard, as administrators do, does not count: roles are granted by name"
        )
    releases = any(each in granted for each in _RELEASING) and not only_on_call
    if releases and any(each.verb in (APPROVE, DEPUTIZE) for each in may):
        notes.append(
            "you may create releases or promotions, so you cannot approve rules, or changes that require "
            "independence: Function"
        )
    return StackDuties(stack, may, tuple(notes))


def describe(identity: Identity) -> str:
    """Return a sentence that says which person the user name stands for, or why it stands for none."""
    return identity.refusal or f"{identity.name} is the person {identity.id}"


def dump_identity(identity: Identity) -> dict[str, object]:
    """How the name is understood, as JSON."""
    person = identity.id if identity.is_person else None
    return {"name": identity.name, "kind": identity.kind.value, "person": person, "problem": identity.refusal or None}


def _wildcards(permission: Permission) -> tuple[Permission, Permission]:
    """The permission with a verb and a resource that do not exist: only wildcards allow those."""
    return permission._replace(verb=CANARY), permission._replace(resource=CANARY)
