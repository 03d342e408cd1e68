"""Finds the names in a spec that match no environment, application, or role, and suggests the nearest one.

This only gives a warning, because what they name may come later. In a freeze or a hold, such a name also closes a gate
(see ``policy/calendar/unplaced.py``), and so it does in a release's values for an environment.
"""

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from difflib import get_close_matches
from enum import StrEnum
from typing import TYPE_CHECKING, Any, Final

from pydantic.alias_generators import to_camel

from lockflight.api import reasons
from lockflight.api.address import namespace_in
from lockflight.api.common import find, listed
from lockflight.api.in_force import as_written

if TYPE_CHECKING:
    from lockflight.api.environment import Environment
    from lockflight.api.models import Living

_MAX_DESCRIBED: Final = 8


class Named(StrEnum):
    """What a field names."""

    ENVIRONMENT = "environment"
    APPLICATION = "application"
    APPROVER = "role that decides"
    REPORTER = "role that reports results"
    ROLE = "role"


_RESOURCES: Final = {
    Named.APPROVER: {"approvalroles"},
    Named.REPORTER: {"evidencetypes"},
    Named.ROLE: {"approvalroles", "evidencetypes"},
}
ROLES: Final = frozenset(_RESOURCES)
_ANY: Final = "*"

FIELDS: Final[Mapping[str, Mapping[str, Named]]] = {
    "ChangeRequest": {
        "environments": Named.ENVIRONMENT,
        "access.environment": Named.ENVIRONMENT,
        "accept_drift.environment": Named.ENVIRONMENT,
        "activity.applications": Named.APPLICATION,
    },
    "ChangeSystem": {
        "default_role": Named.APPROVER,
        "members.role": Named.APPROVER,
        "roles.role": Named.APPROVER,
        "service_now.blackouts.environments.names": Named.ENVIRONMENT,
        "service_now.blackouts.override.approvals.role": Named.APPROVER,
        "service_now.blackouts.override.emergency.role": Named.APPROVER,
    },
    "Delegation": {"roles": Named.APPROVER},
    "Environment": {
        "promotes_from": Named.ENVIRONMENT,
        "applications": Named.APPLICATION,
        "clusters.applications": Named.APPLICATION,
        "entry.reviews.starting_commits.application": Named.APPLICATION,
        "target.namespaces": Named.APPLICATION,
        "canary.role": Named.REPORTER,
        "exit.verification.external.role": Named.REPORTER,
        "exit.sign_offs.role": Named.APPROVER,
        "change_control.emergency.approvals.role": Named.APPROVER,
        "change_control.emergency.ratify.approvals.role": Named.APPROVER,
        "change_control.normal.approvals.role": Named.APPROVER,
        "change_control.normal.high_risk.role": Named.APPROVER,
        "change_control.standard.catalog.role": Named.APPROVER,
        "governance.approvals.role": Named.APPROVER,
        "routes.replacement_approvals.role": Named.APPROVER,
    },
    "FreezeWindow": {
        "environments.names": Named.ENVIRONMENT,
        "applications": Named.APPLICATION,
        "train.excluded": Named.APPLICATION,
        "override.approvals.role": Named.APPROVER,
        "override.emergency.role": Named.APPROVER,
    },
    "Notifier": {"asks": Named.ROLE},
    "Promotion": {"environment_ref.name": Named.ENVIRONMENT},
    "Release": {
        "environments": Named.ENVIRONMENT,
        "adopts": Named.ENVIRONMENT,
        "components.manifests.environments": Named.ENVIRONMENT,
        "components.release_names": Named.ENVIRONMENT,
        "components.external.role": Named.REPORTER,
        "requires.application": Named.APPLICATION,
    },
    "ReleaseCalendar": {
        "critical_dates.override.approvals.role": Named.APPROVER,
        "critical_dates.override.emergency.role": Named.APPROVER,
        "hotfix.approvals.role": Named.APPROVER,
    },
    "StandardChange": {"pattern.applications": Named.APPLICATION, "pattern.environments": Named.ENVIRONMENT},
}
"""By kind, the paths in its spec. A list stands for each entry, and a map for its keys.

Components and verifications are named only within one object, so the API server refuses a wrong one.
"""

Known = Callable[[Named], Collection[str]]
"""The names that exist. Where there is none yet, as during an installation, nothing counts as unknown."""


@dataclass(frozen=True, slots=True)
class Reference:
    """A name in a field."""

    path: str
    named: Named
    name: str

    @property
    def field(self) -> str:
        """The field's path as it is written in YAML."""
        return ".".join(("spec", *map(to_camel, self.path.split("."))))


def references_of(obj: Living) -> list[Reference]:
    """The names in the spec as it is written, so that the approvers of an edit learn of its mistakes."""
    spec, fields = as_written(obj).spec, FIELDS.get(obj.kind, {}).items()
    found = (Reference(path, named, name) for path, named in fields for name in _names_at(spec, path.split(".")))
    settled = _settled_names(obj)
    return list(dict.fromkeys(each for each in found if each.named in ROLES or each.name not in settled))


def _settled_names(obj: Living) -> set[str]:
    """Return the names in a freeze or a hold that need no warning: future ones, and those that once existed."""
    if obj.kind == "FreezeWindow":
        future = as_written(obj).spec.future_names or ()
    elif obj.kind == "Environment":
        entries = (as_written(obj).spec.applications or {}).items()
        future = tuple(name for name, each in entries if each.hold and each.hold.future)
    else:
        return set()
    return {*future, *(each.name for each in obj.status.known_names or ())}


def _names_at(value: Any, steps: Sequence[str]) -> Iterator[str]:
    """Yield the names at a field path, through all lists and maps.

    If the path ends at a map, its keys are the names.
    """
    if isinstance(value, tuple | dict):
        for each in value.values() if isinstance(value, dict) and steps else value:
            yield from _names_at(each, steps)
    elif value is not None:
        yield from _names_at(getattr(value, steps[0]), steps[1:]) if steps else (value,)


def describe_unknown(references: Iterable[Reference], known: Known) -> str:
    """A warning of the names that match nothing, each with the nearest one; empty if there is none."""
    names: dict[Named, Collection[str]] = {}
    unknown = []
    for each in references:
        if each.named not in names:
            names[each.named] = known(each.named)
        if names[each.named] and each.name not in names[each.named] and _ANY not in names[each.named]:
            unknown.append(each)
    texts = [_describe(each, sorted(names[each.named])) for each in unknown[:_MAX_DESCRIBED]]
    more = len(unknown) - len(texts)
    return "; ".join([*texts, f"and {more} more"] if more else texts)


def _describe(reference: Reference, names: Sequence[str]) -> str:
    problem = {
        Named.ENVIRONMENT: "environment {} does not exist",
        Named.APPLICATION: "application {} has no release or namespace",
    }.get(reference.named, f"RBAC names no {{}} as a {reference.named}")
    nearest = nearest_name(reference.name, names)
    advice = f"did you mean {nearest}?" if nearest else f"known: {listed(names, 100)}"
    return f"{reference.field}: {problem.format(reference.name)} ({advice})"


def nearest_name(name: str, names: Collection[str]) -> str | None:
    """The name that was probably meant: a similar one, or else the only one that it abbreviates."""
    longer = [each for each in names if each.startswith(name)]
    return next(iter(get_close_matches(name, names, n=1) or (longer if len(longer) == 1 else ())), None)


def unknown_environments(obj: Living, environments: Collection[str]) -> str:
    """The part of the warning for which the names of the environments are enough."""
    return describe_unknown(references_of(obj), lambda named: environments if named is Named.ENVIRONMENT else ())


def names_warning(obj: Living) -> str:
    """The operator's warning about the current spec; empty if there is none."""
    found = find(obj.status.conditions, reasons.NAMES_KNOWN)
    return found.message if found and found.observed_generation == obj.metadata.generation else ""


def applications_in(environment: Environment, addresses: Iterable[str]) -> Iterator[str]:
    """Yield the applications that run there, and those for which a namespace at ``addresses`` was prepared."""
    yield from (row.application for row in environment.status.targets)
    namespaces, written = set(map(namespace_in, addresses)), as_written(environment)
    own = (written.spec.target.namespaces if written.spec.target else None) or {}
    own = {name: namespace_in(written.target_namespace(name)) for name in own}
    yield from (name for name, namespace in own.items() if namespace in namespaces)
    parts = namespace_in(environment.target_namespace(_ANY)).split(_ANY)
    pattern = re.compile("(.+)".join(map(re.escape, parts)))
    for found in filter(None, map(pattern.fullmatch, namespaces - set(own.values()))):
        yield from found.groups()


def roles_in(rbac: Iterable[Mapping[str, Any]]) -> dict[Named, set[str]]:
    """The names in these Roles and ClusterRoles. An administrator's right to all resources names none."""
    roles: dict[Named, set[str]] = {named: set() for named in _RESOURCES}
    for rule in (rule for role in rbac for rule in role.get("rules") or ()):
        for named, resources in _RESOURCES.items():
            if not resources.isdisjoint(rule.get("resources") or ()):
                roles[named].update(rule.get("resourceNames") or [_ANY])
    return roles
