"""Computes "stamps" in Python, for the webhook on API servers that have no MutatingAdmissionPolicy.

A stamp is what the API server adds to a request, such as the name of the user who approves. Each function returns the
JSON patch of one policy; ``tests/integration/admission/test_webhook.py`` compares both on a real API server. The schema
is checked after admission, so new objects can have any shape here.
"""

import json
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

from lockflight.admission import connector, on_call
from lockflight.admission.authors import RULES
from lockflight.admission.break_glass import GUARD_LABELS, MAX_GUARD_CHANGES
from lockflight.admission.guard import INSTANT
from lockflight.admission.people import LISTS, PeopleList
from lockflight.api.common import (
    BREAK_GLASS_ANNOTATION,
    BREAK_GLASS_KEYS_ANNOTATION,
    BREAK_GLASS_UNTIL_ANNOTATION,
    CREATOR_ANNOTATION,
    CREATOR_GROUPS_ANNOTATION,
    EDITORS_ANNOTATION,
    GUARD_CHANGED_ANNOTATION,
    GUARD_WRITERS_ANNOTATION,
    LAST_EDIT_ANNOTATION,
    TIER_LABEL,
)
from lockflight.api.deployer import tool_account
from lockflight.api.routine import RESTARTED_ANNOTATION, RESTARTED_BY_ANNOTATION, STARTED_BY_ANNOTATION
from lockflight.api.schema import at
from lockflight.policy.approvals.persons import Kind, Persons
from lockflight.policy.targets.access.guard import guard_change_lines, tool_settings, with_closed_session

Patch = list[dict[str, Any]]
Object = Mapping[str, Any]

MARK: Final = "stamp-break-glass"
"""The only stamp that needs the Namespace of the request."""


@dataclass(frozen=True, slots=True)
class Installation:
    """The settings that the chart also writes into the policies."""

    operator: str
    break_glass_group: str
    persons: Persons


@dataclass(frozen=True, slots=True)
class Request:
    """An admission request to create or update an object."""

    user: str
    groups: tuple[str, ...]
    namespace: str
    new: Object
    old: Object | None
    """None if the object is being created."""
    namespace_object: Object = field(default_factory=dict)
    resource: str = ""

    @classmethod
    def of(cls, request: Object) -> Request:
        """From the field ``request`` of an AdmissionReview."""
        return cls(
            user=_at(request, "userInfo", "username", default=""),
            groups=tuple(_at(request, "userInfo", "groups", default=list[str]())),
            namespace=_at(request, "namespace", default=""),
            new=request["object"],
            old=request.get("oldObject"),
            resource=_at(request, "resource", "resource", default=""),
        )

    @property
    def by_deployer(self) -> bool:
        """Whether the deployer of the namespace has sent it, or Argo CD or Flux in its place."""
        is_tool = self.user.startswith("system:serviceaccount:") and self.user.endswith(
            f":{tool_account(self.namespace)}"
        )
        return is_tool or self.user == f"lockflight:deployer:{self.namespace}"


def _at(value: Any, *path: str, default: Any) -> Any:
    """The value at ``path``, or ``default`` if it is missing or has another type."""
    found = at(value, *path)
    return found if isinstance(found, type(default)) else default


def _annotation(obj: Object | None, name: str) -> str:
    return str(_at(obj, "metadata", "annotations", name, default=""))


def _annotation_path(name: str) -> str:
    return "/metadata/annotations/" + name.replace("/", "~1")


def _annotate(obj: Object, wanted: Mapping[str, str]) -> Patch:
    """Sets annotations. An empty value removes one."""
    patch: Patch = [
        {"op": "add", "path": _annotation_path(name), "value": value}
        if value
        else {"op": "remove", "path": _annotation_path(name)}
        for name, value in wanted.items()
        if value != _annotation(obj, name)
    ]
    if patch and obj["metadata"].get("annotations") is None:
        patch.insert(0, {"op": "add", "path": "/metadata/annotations", "value": {}})
    return patch


def _unmark(obj: Object) -> Patch:
    marked = BREAK_GLASS_ANNOTATION in _at(obj, "metadata", "annotations", default={})
    return [{"op": "remove", "path": _annotation_path(BREAK_GLASS_ANNOTATION)}] if marked else []


def _authors(request: Request, _: Installation) -> Patch:
    old = request.old
    creator = request.user if old is None else _annotation(old, CREATOR_ANNOTATION)
    editors = _annotation(old, EDITORS_ANNOTATION)
    # Compared as JSON, because True equals 1 in Python.
    edited = old is not None and len({json.dumps(obj.get("spec"), sort_keys=True) for obj in (old, request.new)}) > 1
    if edited and request.user != creator and request.user not in editors.split("\n"):
        editors = f"{editors}\n{request.user}" if editors else request.user
    stamps = {CREATOR_ANNOTATION: creator, EDITORS_ANNOTATION: editors}
    if old is not None and edited and request.resource in RULES:
        stamps[LAST_EDIT_ANNOTATION] = f"{old['metadata']['uid']}/{old['metadata']['generation'] + 1} {request.user}"
    return _annotate(request.new, stamps)


def _creator_groups(request: Request, _: Installation) -> Patch:
    groups = "\n".join(request.groups) if request.old is None else _annotation(request.old, CREATOR_GROUPS_ANNOTATION)
    return _annotate(request.new, {CREATOR_GROUPS_ANNOTATION: groups})


def _entry(row: PeopleList, request: Request, installation: Installation) -> Patch:
    index = len(_at(request.old, "status", row.field, default=[]))
    entries = _at(request.new, "status", row.field, default=[])
    if request.user == installation.operator or len(entries) <= index or not isinstance(entries[index], dict):
        return []
    entry = entries[index]
    stamps = {"by": request.user, "groups": list(request.groups), **_version(row, entry, request, installation)}
    path = f"/status/{row.field}/{index}"
    return [
        {"op": "remove", "path": f"{path}/{key}"}
        if value is None
        else {"op": "add", "path": f"{path}/{key}", "value": value}
        for key, value in stamps.items()
        if value is not None or key in entry
    ]


def _version(row: PeopleList, entry: Object, request: Request, installation: Installation) -> dict[str, Any]:
    """The generation and the digest to set in an entry. None removes one."""
    generation = _at(request.old, "metadata", "generation", default=0)
    plan = _at(request.old, "status", *row.plan, default="")
    if row.is_versioned and entry.get("decision") in ("Rejected", "Withdrawn"):
        in_force = _at(request.old, "status", "inForce", "planDigest", default="")
        if in_force and entry.get("planDigest") == in_force:
            plan = in_force
        elif _at(request.old, "status", "observedGeneration", default=0) != generation:
            plan = ""
        return {"generation": generation, "planDigest": plan or None}
    approves = row.is_versioned and entry.get("decision") == "Approved"
    if approves and generation > 1:
        return {}
    version = {"generation": generation}
    if plan and not (approves and _must_name_plan(row, entry, request, installation)):
        version[row.digest_key] = plan
    return {key: value for key, value in version.items() if key not in entry}


def _must_name_plan(row: PeopleList, entry: Object, request: Request, installation: Installation) -> bool:
    """For the approval of a first generation: whether its plan may not be the one that was read, or is a high risk."""
    flags = (_at(request.old, "status", name, default=False) for name in ("replanned", row.demands_plan))
    if any(flags) or "restored" in (request.old or {}):
        return True
    is_program = (
        request.user.startswith("system:serviceaccount:")
        or "system:serviceaccounts" in request.groups
        or installation.persons.identify(request.user).kind is Kind.PROGRAM
    )
    return row.deputies and entry.get("onBehalfOf", "") != "" and is_program


def _tickets(request: Request, _: Installation) -> Patch:
    return [
        {"op": "add", "path": f"/status/tickets/{index}/by", "value": request.user}
        for index, ticket in enumerate(_at(request.new, "status", "tickets", default=[]))
        if isinstance(ticket, dict) and "by" not in ticket
    ]


def _opening(request: Request, _: Installation) -> Patch:
    until = _annotation(request.new, BREAK_GLASS_UNTIL_ANNOTATION)
    if not until:
        return _unmark(request.new)
    opens = until != _annotation(request.old, BREAK_GLASS_UNTIL_ANNOTATION)
    return _annotate(request.new, {BREAK_GLASS_ANNOTATION: request.user}) if opens else []


def _mark(request: Request, installation: Installation) -> Patch:
    if request.by_deployer:
        return _unmark(request.new) + _mark_keys(request)
    until = _annotation(request.namespace_object, BREAK_GLASS_UNTIL_ANNOTATION)
    managed = _at(request.new, "metadata", "managedFields", default=[])
    times = [_at(request.new, "metadata", "creationTimestamp", default="")]
    times += [_at(fields, "time", default="") for fields in managed]
    is_open = (
        installation.break_glass_group in request.groups
        and re.fullmatch(INSTANT, until) is not None
        and (request.old is None or bool(managed))
        # The API server writes times in the format of ``until``, so they can be compared as text.
        and all(time < until for time in times)
    )
    return _annotate(request.new, {BREAK_GLASS_ANNOTATION: request.user}) + _mark_keys(request) if is_open else []


def _mark_keys(request: Request) -> Patch:
    """List the keys that break-glass access has written, until the deployer has changed or removed them."""
    if request.new.get("apiVersion") != "v1" or request.new.get("kind") not in ("Secret", "ConfigMap"):
        return []
    name, path = BREAK_GLASS_KEYS_ANNOTATION, _annotation_path(BREAK_GLASS_KEYS_ANNOTATION)
    marks, listed = _at(request.old, "metadata", "annotations", default={}), _annotation(request.old, name).split(",")
    is_same = {
        key: _at(request.old, data, default={}).get(key) == value
        for data in ("data", "binaryData")
        for key, value in _at(request.new, data, default={}).items()
    }
    if not request.by_deployer:
        are_unknown = BREAK_GLASS_ANNOTATION in marks and name not in marks
        keys = [key for key in is_same if not is_same[key] or are_unknown or key in listed]
    elif name not in _at(request.new, "metadata", "annotations", default={}):
        return []
    elif not (keys := [key for key in is_same if is_same[key] and key in listed]):
        return [{"op": "remove", "path": path}]
    return [{"op": "add", "path": path, "value": ",".join(sorted(keys))}]


def _guard_of(namespace: Object | None) -> list[str]:
    labels = _at(namespace, "metadata", "labels", default={})
    writers = filter(None, _annotation(namespace, GUARD_WRITERS_ANNOTATION).split("\n"))
    return [
        *(f"{name}={labels[name]}" for name in GUARD_LABELS if name in labels),
        *(f"writer={writer}" for writer in writers),
        *tool_settings(_at(namespace, "metadata", "annotations", default={})),
    ]


def _guard_changes(request: Request, installation: Installation) -> Patch:
    if request.user == installation.operator:
        return []
    was, becomes = _guard_of(request.old), _guard_of(request.new)
    changes = _annotation(request.old, GUARD_CHANGED_ANNOTATION)
    guarded = _at(request.old, "metadata", "labels", TIER_LABEL, default="") in {"UAT", "Production"}
    if guarded and set(was) != set(becomes) and len("\n".join(guard_change_lines(changes))) <= MAX_GUARD_CHANGES:
        change = [
            request.user.replace("\n", " ").replace("\t", " "),
            *(f"-{mark}" for mark in was if mark not in becomes),
            *(f"+{mark}" for mark in becomes if mark not in was),
        ]
        changes += ("\n" if changes else "") + "\t".join(change)
    if not _annotation(request.new, BREAK_GLASS_UNTIL_ANNOTATION):
        changes = with_closed_session(changes, _at(request.old, "metadata", default={}))
    return _annotate(request.new, {GUARD_CHANGED_ANNOTATION: changes})


def _routine(request: Request, _: Installation) -> Patch:
    """Stamp a restart, or suspend and stamp a Job that an on-call user creates from a CronJob."""
    if request.old is None:
        suspend = {"op": "add", "path": "/spec/suspend", "value": True}
        return [*_annotate(request.new, {STARTED_BY_ANNOTATION: request.user}), suspend]
    restarted_at = _annotation(_at(request.new, "spec", "template", default={}), RESTARTED_ANNOTATION)
    return _annotate(request.new, {RESTARTED_BY_ANNOTATION: f"{restarted_at} {request.user}"})


STAMPS: Final[Mapping[str, Callable[[Request, Installation], Patch]]] = {
    "stamp-four-eyes": _authors,
    "stamp-releases": _creator_groups,
    "stamp-delegations": _creator_groups,
    "stamp-notifiers": _creator_groups,
    "stamp-break-glass-opening": _opening,
    MARK: _mark,
    "stamp-guard-changes": _guard_changes,
    on_call.STAMP: _routine,
    connector.STAMP: _tickets,
    **{row.stamp: partial(_entry, row) for row in LISTS},
}
"""By the name of the policy, without the prefix."""
