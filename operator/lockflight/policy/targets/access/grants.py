"""Works out the RoleBindings that give people access to a target namespace, and which of them to create or delete.

An Environment's spec.access names subjects and their level, such as View for the group developers. Each level becomes
one RoleBinding, called a grant here. An approved emergency can add a temporary one, which has an end time.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Any, Final

from lockflight.api.common import ENVIRONMENT_LABEL, GROUP, STACK_LABEL
from lockflight.api.environment_rules import (
    ACCESS_LABEL,
    ACCESS_UNTIL_ANNOTATION,
    LADDER_ROLES,
    Access,
    AccessLevel,
    AccessSubject,
)
from lockflight.api.routine import ON_CALL_ROLE
from lockflight.policy.targets.access.ladder import CLUSTER_ROLES
from lockflight.policy.targets.access.rbac import RbacSubject, binding_subjects

RBAC: Final = "rbac.authorization.k8s.io"
CHANGE_ANNOTATION: Final = f"{GROUP}/change"
"""On a temporary RoleBinding: the emergency change that grants the access."""
_ENDED_FOR_ANNOTATION: Final = f"{GROUP}/access-ended-for"
"""On a temporary RoleBinding without subjects: those that it had, one on each line, until its end is recorded."""
ENDED_AT_ANNOTATION: Final = f"{GROUP}/access-ended-at"
"""On the same: when it lost them."""
_MAX_CHANGE_NAME_LENGTH: Final = 200


@dataclass(frozen=True, slots=True)
class Grant:
    """One RoleBinding as it should be."""

    level: AccessLevel
    subjects: frozenset[RbacSubject]
    change: str = ""
    """The emergency change that grants the access; empty for permanent access."""
    until: datetime | None = None
    on_call: bool = field(default=False, kw_only=True)
    """Whether it binds what purpose OnCall adds to the level."""

    @property
    def role(self) -> str:
        """The name of the ClusterRole."""
        return ON_CALL_ROLE if self.on_call else CLUSTER_ROLES[self.level]

    @property
    def name(self) -> str:
        """The name of the RoleBinding."""
        return f"{self.role}-{self.change[:_MAX_CHANGE_NAME_LENGTH].rstrip('-.')}" if self.change else self.role

    @property
    def binding(self) -> str:
        """The RoleBinding as ``Holding.via`` names it."""
        return f"RoleBinding {self.name}"


@dataclass(frozen=True, slots=True)
class GrantChanges:
    """The RoleBindings to create, update, and delete."""

    make: tuple[Grant, ...] = ()
    change: tuple[Grant, ...] = ()
    remove: tuple[str, ...] = ()


def permanent_grants(access: Iterable[Access]) -> tuple[Grant, ...]:
    """The RoleBindings for spec.access: one for each level, and one for purpose OnCall."""
    subjects: dict[AccessLevel, set[RbacSubject]] = {}
    on_call: set[RbacSubject] = set()
    for entry in access:
        subjects.setdefault(AccessLevel(entry.level), set()).update(map(rbac_subject, entry.subjects))
        if entry.purpose == "OnCall":
            on_call.update(map(rbac_subject, entry.subjects))
    return _grants(subjects, on_call)


def without_revoked(grants: Iterable[Grant], edited: Sequence[Grant]) -> tuple[Grant, ...]:
    """Return ``grants`` without what an edit takes away. Revoking access does not wait for the edit's approval."""
    subjects: dict[AccessLevel, set[RbacSubject]] = {}
    on_call: set[RbacSubject] = set()
    for grant in grants:
        if grant.on_call:
            on_call.update(subject for each in edited if each.on_call for subject in each.subjects & grant.subjects)
            continue
        for subject in grant.subjects:
            if levels := [each.level for each in edited if subject in each.subjects]:
                level = min(grant.level, max(levels, key=_rank), key=_rank)
                subjects.setdefault(level, set()).add(subject)
    return _grants(subjects, on_call)


def _grants(subjects: Mapping[AccessLevel, set[RbacSubject]], on_call: set[RbacSubject]) -> tuple[Grant, ...]:
    levels = tuple(Grant(level, frozenset(subjects[level])) for level in sorted(subjects, key=_rank))
    return (*levels, Grant(AccessLevel.OPERATE, frozenset(on_call), on_call=True)) if on_call else levels


def _rank(level: AccessLevel) -> int:
    return level.rank


def rbac_subject(subject: AccessSubject) -> RbacSubject:
    return RbacSubject(subject.kind, subject.name, subject.namespace or "")


def grant_changes(
    bindings: Sequence[Mapping[str, Any]], grants: Iterable[Grant], *, widen: bool, widen_temporary: bool
) -> GrantChanges:
    """The changes to the RoleBindings of a namespace.

    Without ``widen`` (rules that are not approved yet), access is only revoked, never granted. ``widen_temporary``
    still grants that of emergencies.
    """
    managed = {str(obj["metadata"]["name"]): obj for obj in bindings if is_managed_binding(obj)}
    make, change = [], []
    kept_bindings: set[str] = set()
    for grant in grants:
        binding = managed.get(grant.name)
        may_widen = widen or (widen_temporary and grant.until is not None)
        if binding is None:
            make += [grant] if may_widen else []
            continue
        has = set(binding_subjects(binding))
        target = grant if may_widen else replace(grant, subjects=grant.subjects & has)
        # A binding names its role for good: one to another role is taken away, and made anew by the next pass.
        if str((binding.get("roleRef") or {}).get("name")) != grant.role or not target.subjects:
            continue
        kept_bindings.add(grant.name)
        if has != target.subjects or _until(binding) != until_text(target.until):
            change.append(target)
    return GrantChanges(tuple(make), tuple(change), tuple(sorted(managed.keys() - kept_bindings)))


def is_managed_binding(obj: Mapping[str, Any]) -> bool:
    """Whether Lockflight manages the RoleBinding: it has the label and binds one of the access roles."""
    meta, ref = obj.get("metadata") or {}, obj.get("roleRef") or {}
    labels = meta.get("labels") or {}
    binds_access_role = ref.get("kind") == "ClusterRole" and ref.get("name") in (*LADDER_ROLES, ON_CALL_ROLE)
    return obj.get("kind") == "RoleBinding" and ACCESS_LABEL in labels and binds_access_role


def role_binding(grant: Grant, namespace: str, stack: str, environment: str) -> dict[str, Any]:
    labels = {
        ACCESS_LABEL: "temporary" if grant.change else "standing",
        STACK_LABEL: stack,
        ENVIRONMENT_LABEL: environment,
    }
    metadata: dict[str, Any] = {"name": grant.name, "namespace": namespace, "labels": labels}
    if grant.change:
        metadata["annotations"] = {
            CHANGE_ANNOTATION: grant.change,
            ACCESS_UNTIL_ANNOTATION: until_text(grant.until),
        }
    return {
        "apiVersion": f"{RBAC}/v1",
        "kind": "RoleBinding",
        "metadata": metadata,
        "roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": grant.role},
        "subjects": [_subject(each) for each in sorted(grant.subjects)],
    }


def emptied_binding(binding: Mapping[str, Any], namespace: str, now: datetime) -> dict[str, Any]:
    """Return a temporary binding that grants nothing anymore, but still has what the record of its end needs."""
    meta = binding["metadata"]
    notes = {**meta["annotations"], _ENDED_FOR_ANNOTATION: "\n".join(last_subjects(binding))}
    notes[ENDED_AT_ANNOTATION] = until_text(now)
    return {
        "apiVersion": f"{RBAC}/v1",
        "kind": "RoleBinding",
        "metadata": {"name": meta["name"], "namespace": namespace, "labels": meta["labels"], "annotations": notes},
        "roleRef": binding["roleRef"],
        "subjects": [],
    }


def last_subjects(binding: Mapping[str, Any]) -> tuple[str, ...]:
    """Whom a binding lets in, or did before it was emptied."""
    noted = (binding["metadata"].get("annotations") or {}).get(_ENDED_FOR_ANNOTATION, "")
    return tuple(sorted(map(str, binding_subjects(binding))) or noted.splitlines())


def until_text(until: datetime | None) -> str:
    """The end time as in the annotation; empty if there is none."""
    return f"{until:%Y-%m-%dT%H:%M:%SZ}" if until else ""


def _until(obj: Mapping[str, Any]) -> str:
    return str((obj["metadata"].get("annotations") or {}).get(ACCESS_UNTIL_ANNOTATION, ""))


def _subject(each: RbacSubject) -> dict[str, str]:
    subject = {"kind": each.kind, "name": each.name}
    return subject | ({"namespace": each.namespace} if each.kind == "ServiceAccount" else {"apiGroup": RBAC})
