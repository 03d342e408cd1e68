"""Who may write to live objects through Argo CD's API server, and the rules that deny it.

See assets/model.conf, util/rbac/rbac.go, and server/rbacpolicy/rbacpolicy.go. Argo CD asks for the default role, the
user, and each group separately, and one "yes" is enough. A rule has no wildcard for its subject. So nobody is allowed
only if each subject that a rule allows is also denied, by itself or by one of its roles.

Admission cannot tell Argo CD's server from its controller, because both impersonate one account. Lockflight only prints
the rules: the right to write them would make it an administrator of Argo CD.
"""

import csv
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from lockflight.api.common import Manifest
from lockflight.api.deployer import tool_account
from lockflight.api.schema import at, text_at
from lockflight.policy.targets.deployers.settings.patterns import ANY_TEXT, Pattern, glob, regex

OWN_POLICY: Final = "policy.lockflight.csv"
"""Argo CD adds keys like this one to policy.csv, and neither its chart nor its operator overwrites them."""

_NO_INHERITANCE: Final = "server.rbac.disableApplicationFineGrainedRBACInheritance"
_FALSE: Final = ("0", "f", "F", "false", "False", "FALSE")
_MAX_DEPTH: Final = 9
"""Casbin follows ten levels of roles, and the first one leads from a person to the subject."""
_ADMIN: Final = "role:admin"


@dataclass(frozen=True, slots=True)
class _Permission:
    resource: str
    verb: str
    parts: int = 0
    """How many parts follow the verb in an action, such as group, kind, namespace, and name."""

    @property
    def action(self) -> str:
        return "/".join([self.verb, *[ANY_TEXT] * self.parts])

    def object_in(self, project: str) -> str:
        return project if self.resource == "projects" else f"{project}/{ANY_TEXT}"

    def denial(self, *, is_regex: bool) -> list[str]:
        """Return the fields of a deny rule, without its subject. One rule covers all projects of Lockflight."""
        star = ".*" if is_regex else "*"
        action = f"{self.verb}/{star}" if self.parts else self.verb
        obj = self.object_in(tool_account("") + ANY_TEXT).replace(ANY_TEXT, star)
        return [self.resource, *(f"^{each}$" if is_regex else each for each in (action, obj)), "deny"]


_WRITES: Final = (
    _Permission("applications", "update", 4),
    _Permission("applications", "delete", 4),
    _Permission("applications", "action", 3),
    # Whoever may edit the project can add a role with the others, and get a token for it.
    _Permission("projects", "update"),
)
_INHERITED: Final = (_Permission("applications", "update"), _Permission("applications", "delete"))


@dataclass(frozen=True, slots=True)
class _Rule:
    resource: Pattern
    action: Pattern
    obj: Pattern

    def may_match(self, permission: _Permission, project: str) -> bool:
        return (
            self.resource.may_match(permission.resource)
            and self.action.may_match(permission.action)
            and self.obj.may_match(permission.object_in(project))
        )

    def covers(self, permission: _Permission, project: str) -> bool:
        return (
            self.resource.covers(permission.resource)
            and self.action.covers(permission.action)
            and self.obj.covers(permission.object_in(project))
        )


class _Policy:
    def __init__(self, lines: Iterable[str], *, is_regex: bool) -> None:
        everything = glob("*")
        self._allowed = defaultdict(list, {_ADMIN: [_Rule(everything, everything, everything)]})
        self._denied: dict[str, list[_Rule]] = defaultdict(list)
        self._roles: dict[str, set[str]] = defaultdict(set)
        for line in lines:
            match policy_fields(line):
                case ["g", subject, role]:
                    self._roles[subject].add(role)
                case ["p", subject, resource, action, obj, "allow" | "deny" as effect]:
                    rule = _Rule(*map(regex if is_regex else glob, (resource, action, obj)))
                    (self._allowed if effect == "allow" else self._denied)[subject].append(rule)

    def subjects_with(self, permission: _Permission, project: str) -> Iterator[str]:
        """Yield the subjects that a rule may allow the permission, and that no rule denies it entirely."""
        for subject, rules in self._allowed.items():
            if any(rule.may_match(permission, project) for rule in rules):
                denials = (rule for role in self._with_roles(subject) for rule in self._denied.get(role, ()))
                if not any(rule.covers(permission, project) for rule in denials):
                    yield subject

    def _with_roles(self, subject: str) -> set[str]:
        found = {subject}
        for _ in range(_MAX_DEPTH):
            found |= {role for each in found for role in self._roles.get(each, ())}
        return found


def missing_denials(rbac: Mapping[str, str], config: Mapping[str, str], project: Manifest) -> dict[str, list[str]]:
    """By subject, the rules that have to be added. ``rbac`` is the data of argocd-rbac-cm, ``config`` of argocd-cm."""
    is_regex, name = rbac.get("policy.matchMode") == "regex", text_at(project, "metadata", "name")
    lines = policy_lines(rbac)
    # The default role is judged without the project's rules, and so is everybody if one of them is malformed.
    policies = [_Policy(each, is_regex=is_regex) for each in (lines, [*lines, *_lines_of(project)])]
    missing: dict[str, list[str]] = defaultdict(list)
    for permission in (*_WRITES, *(_INHERITED if config.get(_NO_INHERITANCE) in _FALSE else ())):
        for subject in dict.fromkeys(each for policy in policies for each in policy.subjects_with(permission, name)):
            missing[subject].append(_line(["p", subject, *permission.denial(is_regex=is_regex)]))
    return dict(missing)


def policy_lines(rbac: Mapping[str, str]) -> list[str]:
    """The lines of all policies in the data of argocd-rbac-cm."""
    texts = (text for key, text in sorted(rbac.items()) if key.startswith("policy.") and key.endswith(".csv"))
    return [line for text in texts for line in text.split("\n")]


def _lines_of(project: Manifest) -> Iterator[str]:
    for role in at(project, "spec", "roles") or ():
        for text in role.get("policies") or ():
            yield from text.split("\n")


def policy_fields(line: str) -> list[str]:
    """The fields of a line of a policy; none if it is malformed."""
    try:
        fields = next(csv.reader([line.strip().replace("\t", " ")], skipinitialspace=True), list[str]())
    except csv.Error:
        return []
    return [each.lstrip() for each in fields]


def _line(fields: Sequence[str]) -> str:
    return ", ".join('"' + each.replace('"', '""') + '"' if {",", '"'} & set(each) else each for each in fields)
