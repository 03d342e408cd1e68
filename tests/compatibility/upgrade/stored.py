"""What the clusters have stored at one moment, and the checks that an upgrade has kept it."""

import json
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from pydantic import ValidationError

from lockflight.api.kinds import KINDS
from tests.compatibility.upgrade.installation import Installation

BUSY = "routine"
"""The stack that gets releases between two comparisons."""

_BY_PEOPLE = ("approvals", "signOffs", "submissions", "review", "evidence", "attestations")
_SAME_PHASE = {"Cancelled": "Canceled"}


@dataclass(frozen=True)
class Stored:
    objects: Mapping[str, Mapping[str, Any]]
    """By kind, namespace, and name."""
    revisions: Mapping[str, str]
    """The status of each Helm revision in a target namespace."""

    @classmethod
    def read(cls, site: Installation) -> Stored:
        served = {crd["spec"]["names"]["kind"] for crd in site.api().listed("customresourcedefinitions")}
        objects = {
            f"{kind.name} {obj['metadata']['namespace']}/{obj['metadata']['name']}": obj
            for kind in KINDS
            if kind.name in served
            for obj in site.api().listed(kind.plural)
            if BUSY not in (obj["metadata"]["namespace"], obj["metadata"].get("labels", {}).get("lockflight.dev/stack"))
        }
        revisions = {
            f"{cluster}/{meta['namespace']}/{meta['name']}": meta["labels"]["status"]
            for cluster in site.clusters
            for meta in (secret["metadata"] for secret in site.api(cluster).listed("secrets", labels="owner=helm"))
            if not meta["namespace"].startswith((BUSY, "lockflight-system"))
        }
        return cls(objects, revisions)

    def of_kind(self, *kinds: str) -> dict[str, Mapping[str, Any]]:
        return {name: obj for name, obj in self.objects.items() if name.split()[0] in kinds}


def comparisons(before: Stored, now: Stored) -> Iterator[tuple[str, list[str]]]:
    """What has to hold, each with what contradicts it."""

    def changed(view: Callable[[Mapping[str, Any]], object], *kinds: str) -> list[str]:
        earlier = before.of_kind(*kinds) if kinds else before.objects
        views = ((name, view(obj), view(now.objects[name])) for name, obj in earlier.items() if name in now.objects)
        return [f"{name}: {json.dumps(old)} became {json.dumps(new)}" for name, old, new in views if old != new]

    yield "no object is lost", sorted(before.objects.keys() - now.objects.keys())
    yield "all objects open", list(_unreadable(now))
    yield "no Helm revision is new", sorted(map(str, now.revisions.items() ^ before.revisions.items()))
    yield "audit records are unchanged", changed(lambda obj: obj["spec"], "AuditRecord")
    yield "every spec is whole", changed(_spec)
    yield "every decision of a person is kept", changed(lambda obj: [_status(obj).get(key) for key in _BY_PEOPLE])
    yield "every approved digest is the same", changed(_approved_digest)
    yield "every phase is the same", changed(_phase, "Promotion", "ChangeRequest")
    yield "what was ready or approved still is", sorted(_true_conditions(before) - _true_conditions(now))
    yield "the same releases run", changed(lambda obj: _status(obj).get("running"), "Environment")
    kinds = ("Promotion", "ChangeRequest")
    yield "no promotion or change is new", sorted(now.of_kind(*kinds).keys() - before.of_kind(*kinds).keys())
    yield "no finding is repeated", changed(lambda obj: len(_status(obj).get("findings", ())), "ChangeRequest")
    yield "no new audit record reports an incident", list(_incidents(before, now))


def _unreadable(stored: Stored) -> Iterator[str]:
    for kind in KINDS:
        for name, obj in stored.of_kind(kind.name).items():
            try:
                kind.model.model_validate(obj)
            except ValidationError as error:
                yield f"{name}: {error}"


def _status(obj: Mapping[str, Any]) -> Mapping[str, Any]:
    return obj.get("status", {})


def _spec(obj: Mapping[str, Any]) -> object:
    """The stack's chart adds promotesFrom to an environment whose rules nobody has approved."""
    added = obj["kind"] == "Environment" and not _status(obj).get("approvals")
    return {key: value for key, value in obj["spec"].items() if not (added and key == "promotesFrom")}


def _approved_digest(obj: Mapping[str, Any]) -> object:
    status = _status(obj)
    return [entry.get("planDigest") == status.get("planDigest") for entry in status.get("approvals", ())]


def _phase(obj: Mapping[str, Any]) -> object:
    phase = _status(obj).get("phase", "")
    return _SAME_PHASE.get(phase, phase)


def _true_conditions(stored: Stored) -> set[str]:
    return {
        f"{name}: {condition['type']}"
        for name, obj in stored.objects.items()
        for condition in _status(obj).get("conditions", ())
        if condition["type"] in ("Ready", "Approved", "AdmissionEnforced", "Guarded") and condition["status"] == "True"
    }


def _incidents(before: Stored, now: Stored) -> Iterator[str]:
    for name, record in now.of_kind("AuditRecord").items():
        if name not in before.objects and record["spec"]["action"] in ("Unauthorized", "PolicyTampered"):
            yield f"{name}: {json.dumps(record['spec'])}"
