"""A stack on a real API server with people, service accounts, and objects to attack."""

import itertools
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from hashlib import sha256
from pathlib import Path
from time import monotonic, sleep
from typing import Any, Self
from urllib.parse import quote

from urllib3 import HTTPHeaderDict

from tests.apiserver import ApiServer, RequestRefusedError
from tests.documents import parsed
from tests.waiting import MAX_WAIT

STACK = "admission"
TARGET = "admission-production"
ROOT = "lockflight-system"
OWNER = {"apiVersion": "v1", "kind": "ConfigMap", "name": "gone", "uid": "6b8f0c1e-0000-4000-8000-000000000000"}
API = "/apis/lockflight.dev/v1alpha1"
POLICIES = "/apis/admissionregistration.k8s.io/v1"

JSON_PATCH = "application/json-patch+json"
MERGE_PATCH = "application/merge-patch+json"
APPLY = "application/apply-patch+yaml"
MASTERS = "system:masters"
"""The group of impersonated users, because no policy gets to see what RBAC refuses."""


class RefusedError(Exception):
    """The API server refused a request."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(f"{status}: {message}")
        self.status = status
        self.message = message


class Caller:
    """A user of the API server with the credentials of a kubeconfig."""

    def __init__(self, kubeconfig: Path) -> None:
        self._api = ApiServer(kubeconfig)

    def send(
        self,
        method: str,
        path: str,
        body: object = None,
        content: str = "application/json",
        as_user: str = "",
        as_group: str | tuple[str, ...] = MASTERS,
        as_extra: Mapping[str, str] | None = None,
    ) -> dict[str, Any]:
        """Send a request, optionally impersonating ``as_user``. Raises RefusedError unless the status is 2xx."""
        groups = (as_group,) if isinstance(as_group, str) else as_group
        extra = (as_extra or {}).items()
        impersonation = [("Impersonate-User", as_user), *(("Impersonate-Group", group) for group in groups)]
        impersonation += [(f"Impersonate-Extra-{quote(key, safe='')}", value) for key, value in extra]
        headers = HTTPHeaderDict(impersonation if as_user else [])
        try:
            return self._api.send(method, path, body, content, headers)
        except RequestRefusedError as refusal:
            raise RefusedError(refusal.status, refusal.answer.get("message", "")) from None

    def close(self) -> None:
        """Close the connections."""
        self._api.close()


def digest(text: str) -> str:
    """The digest of ``text``."""
    return "sha256:" + sha256(text.encode()).hexdigest()


def entry(role: str = "cab", decision: str = "Approved", **more: object) -> dict[str, Any]:
    """An entry for a list in status, as a person sends it."""
    return {"role": role, "decision": decision, **more}


def append(entries: str, *values: Mapping[str, Any]) -> list[dict[str, Any]]:
    """The JSON patch that appends to a list in status."""
    return [{"op": "add", "path": f"/status/{entries}/-", "value": dict(value)} for value in values]


@dataclass(frozen=True)
class ObjectWithEntries:
    """The location of a Lockflight object, and the list in its status that people write."""

    plural: str
    namespace: str
    name: str
    entries: str = ""

    @property
    def path(self) -> str:
        """The path of the object."""
        return f"{API}/namespaces/{self.namespace}/{self.plural}/{self.name}"

    @property
    def status(self) -> str:
        """The path of its status."""
        return self.path + "/status"


_SPECS: dict[str, dict[str, Any]] = {
    "changerequests": {
        "type": "Normal",
        "title": "Payments 2.4.0",
        "reason": "Refund limits",
        "requestedBy": "requester",
        "releaseRef": {"name": "payments-2.4.0"},
        "environments": ["production"],
    },
    "promotions": {"releaseRef": {"name": "payments-2.4.0"}, "environmentRef": {"name": "uat"}},
    "releases": {
        "application": "payments",
        "version": "2.4.0",
        "chart": {"oci": "oci://registry.example/payments", "version": "2.4.0"},
    },
    "environments": {"tier": "UAT"},
    "notifiers": {"to": {"slack": {"secretRef": {"name": "board"}}}, "asks": ["cab"]},
    "changesystems": {"type": "ServiceNow", "url": "https://bank.example", "secretRef": {"name": "login"}},
    "standardchanges": {
        "title": "Patch upgrade",
        "pattern": {"applications": ["payments"], "environments": ["production"], "kinds": ["Deployment"]},
        "securityImpact": "none",
        "validUntil": "2030-06-30",
    },
    "freezewindows": {
        "reason": "Year end",
        "timeZone": "UTC",
        "start": "2030-12-18T18:00:00",
        "end": "2031-01-05T00:00:00",
    },
    "auditrecords": {
        "stack": "admission",
        "at": "2026-12-01T18:30:00Z",
        "action": "Approved",
        "subject": {"kind": "ChangeRequest", "namespace": "admission", "name": "chg-1", "uid": "1b6a2f0e"},
        "previous": digest("the one before"),
        "hash": digest("this one"),
    },
    "releasecalendars": {"timeZone": "UTC", "sprint": {"start": "2030-11-04"}},
    "delegations": {
        "from": "alice",
        "to": "dan",
        "roles": ["cab"],
        "start": "2030-12-01T00:00:00Z",
        "end": "2030-12-15T00:00:00Z",
        "reason": "leave",
    },
}
_KINDS = {
    "changerequests": ("ChangeRequest", "approvals"),
    "promotions": ("Promotion", "signOffs"),
    "releases": ("Release", "evidence"),
    "environments": ("Environment", "approvals"),
    "freezewindows": ("FreezeWindow", "approvals"),
    "auditrecords": ("AuditRecord", ""),
    "releasecalendars": ("ReleaseCalendar", "approvals"),
    "standardchanges": ("StandardChange", "approvals"),
    "delegations": ("Delegation", ""),
    "notifiers": ("Notifier", ""),
    "changesystems": ("ChangeSystem", "approvals"),
}


def mails_to(person: str, *recipients: str) -> dict[str, Any]:
    """The spec of a notifier that sends mails about this person's decisions."""
    return {"person": person, "to": {"email": {"secretRef": {"name": "mail"}, "to": list(recipients) or [person]}}}


@dataclass
class World:
    """The stack and its users."""

    callers: Mapping[str, Caller]
    namespace: str = STACK
    target: str = TARGET
    """A namespace that is bound to the stack."""
    root: str = ROOT
    """The operator's namespace."""
    system: str = "kube-system"
    """The namespace of the controllers' service accounts."""
    labels: Mapping[str, str] = field(default_factory=dict)
    """Additional labels of new namespaces."""
    old: ObjectWithEntries | None = None
    """A change from before the policies were installed."""
    _numbers: Iterator[int] = field(default_factory=itertools.count)

    def elsewhere(self, namespace: str, **labels: str) -> Self:
        """The same users in another namespace."""
        return type(self)(self.callers, namespace, namespace, namespace, namespace, labels)

    def at(self, namespace: str) -> Self:
        """The same users and stack with another target namespace."""
        return replace(self, target=namespace)

    def send(
        self,
        who: str,
        method: str,
        path: str,
        body: object = None,
        content: str = "application/json",
        *,
        as_user: str = "",
        as_group: str | tuple[str, ...] = MASTERS,
        again: bool = False,
    ) -> dict[str, Any]:
        """Send a request as a user. With ``again``, the object may already exist."""
        try:
            return self.callers[who].send(method, path, body, content, as_user, as_group)
        except RefusedError as error:
            if again and error.status == 409:
                return {}
            raise

    def manifest(self, plural: str, name: str | None = None, **spec: object) -> dict[str, Any]:
        """A manifest that the schema accepts."""
        kind, _ = _KINDS[plural]
        name = name or f"{plural[:3]}-{next(self._numbers)}"
        return {
            "apiVersion": "lockflight.dev/v1alpha1",
            "kind": kind,
            "metadata": {"name": name, "namespace": self.namespace},
            "spec": {key: value for key, value in (_SPECS[plural] | spec).items() if value is not None},
        }

    def record(self) -> dict[str, Any]:
        """An audit record with a new number."""
        number = next(self._numbers) + 1
        return self.manifest("auditrecords", f"admission-{number:010}", sequence=number)

    def sealed(self) -> ObjectWithEntries:
        """Create an audit record as the operator."""
        obj = self.record()
        self.send("operator", "POST", f"{API}/namespaces/{self.namespace}/auditrecords", obj)
        return ObjectWithEntries("auditrecords", self.namespace, obj["metadata"]["name"])

    def make(self, plural: str, who: str = "jo", **spec: object) -> ObjectWithEntries:
        """Create an object as a user."""
        obj = self.manifest(plural, **spec)
        self.send(who, "POST", f"{API}/namespaces/{self.namespace}/{plural}", obj)
        return ObjectWithEntries(plural, self.namespace, obj["metadata"]["name"], _KINDS[plural][1])

    def planned(
        self, plural: str = "changerequests", plan: str = "the plan", who: str = "jo", **spec: object
    ) -> ObjectWithEntries:
        """Create an object, and write its plan as the operator."""
        thing = self.make(plural, who, **spec)
        self.plan(thing, plan)
        return thing

    def plan(self, thing: ObjectWithEntries, plan: str = "the plan", generation: int = 1) -> None:
        """Write a plan for that generation as the operator. A promotion becomes applied and verified."""
        found = digest(plan)
        status: dict[str, Any] = {"observedGeneration": generation}
        if thing.plural == "promotions":
            status["plan"] = {"digest": found, "namespace": "payments-uat", "components": []}
            status["phase"] = "AwaitingSignOff"
        elif thing.plural == "releases":
            status["digest"] = found
        else:
            status["planDigest"] = found
        self.observe(thing, **status)

    def observe(self, thing: ObjectWithEntries, **status: object) -> None:
        """Write the status as the operator."""
        self.send("operator", "PATCH", thing.status, {"status": status}, MERGE_PATCH)

    def append_entries(self, who: str, thing: ObjectWithEntries, *entries: Mapping[str, Any]) -> dict[str, Any]:
        """Append entries as a user."""
        return self.send(who, "PATCH", thing.status, append(thing.entries, *entries), JSON_PATCH)

    def append(self, who: str, thing: ObjectWithEntries, entries: str, entry: Mapping[str, Any]) -> dict[str, Any]:
        """Append an entry to another list of the object as a user."""
        if entries == "scanReports":  # It has no default.
            return self.send(who, "PATCH", thing.status, {"status": {entries: [entry]}}, MERGE_PATCH)
        return self.send(who, "PATCH", thing.status, append(entries, entry), JSON_PATCH)

    def version(self, thing: ObjectWithEntries) -> dict[str, Any]:
        """What an approval names after an edit or a new plan."""
        found = self.send("admin", "GET", thing.path)
        return {"generation": found["metadata"]["generation"], "planDigest": found["status"]["planDigest"]}

    def entries(self, thing: ObjectWithEntries) -> list[dict[str, Any]]:
        """The stored list of entries."""
        found: list[dict[str, Any]] = self.send("admin", "GET", thing.path)["status"][thing.entries]
        return found


def attempts(what: str, seconds: float = MAX_WAIT) -> Iterator[None]:
    """Yield until the time is up, and then raise an AssertionError with ``what``."""
    end = monotonic() + seconds
    while monotonic() < end:
        yield
        sleep(0.05)
    msg = f"{what}: not within {seconds} s"
    raise AssertionError(msg)


def documents(text: str) -> list[dict[str, Any]]:
    """The objects of a YAML stream."""
    return parsed(text)
