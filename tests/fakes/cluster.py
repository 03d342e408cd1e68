"""An API server in memory, with resource versions, generations, conflicts, and merge patches."""

import itertools
import uuid
from collections import deque
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any, cast

from pydantic import ValidationError

from lockflight.admission.authors import STAMPED
from lockflight.admission.manifest import OPERATOR
from lockflight.api.auditrecord import AuditRecord
from lockflight.api.common import API_VERSION, CANARY, CREATOR_ANNOTATION
from lockflight.api.deployer import TOOL_NAMESPACE_ANNOTATION
from lockflight.api.kinds import BY_NAME
from lockflight.api.models import AnyObject
from lockflight.policy.audit.archive import TrailOrders, read_orders
from lockflight.policy.plans.model import Ref
from lockflight.policy.targets.access.grants import until_text
from lockflight.policy.targets.access.guard import CLOSED_SESSION, TargetNamespace, guard_settings
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.ports.errors import ConflictError, GoneError, PortError
from lockflight.ports.kubernetes import JobResult, Live, RefusedUpdate
from lockflight.ports.operator import Clock
from tests.fakes.clock import FakeClock
from tests.fakes.labels import is_selected

_Key = tuple[str, str, str]
_SCALARS = frozenset({str, int, bool})


class FakeCluster:
    """Tests add objects with ``put`` and the public dictionaries. ``requests`` contains all requests."""

    def __init__(self, clock: Clock | None = None) -> None:
        self._clock = clock or FakeClock()
        self._versions = itertools.count(1)
        self._objects: dict[_Key, dict[str, Any]] = {}
        self._last_parsed: dict[_Key, tuple[Mapping[str, Any], str | None, AnyObject]] = {}
        self.namespaces: dict[str, TargetNamespace] = {}
        self.annotations: dict[str, dict[str, str]] = {}
        """Namespaces by name."""
        self.deployers: set[str] = set()
        """Namespaces whose virtual deployer has its permissions."""
        self.lives: Callable[[str], Mapping[Ref, Mapping[str, Any]]] = lambda _: {}
        """The live objects of Helm releases in a namespace."""
        self.patches: list[tuple[Ref, Mapping[str, Any]]] = []
        self.owned: list[tuple[str, Sequence[Mapping[str, Any]]]] = []
        """Objects whose fields were assigned to another manager."""
        self.immutable: dict[str, str] = {}
        """By kind: a field of the spec that cannot be changed."""
        self.deleted: list[tuple[str, str, bool]] = []
        """Kind and name of deleted live objects, and whether their dependents were orphaned."""
        self._deleted_objects: list[tuple[str, Mapping[str, Any]]] = []
        self.pods: list[Mapping[str, Any]] = []
        self.warning_events: list[Mapping[str, Any]] = []
        self.labeled: dict[tuple[str, Ref], Mapping[str, str]] = {}
        """Labels of PVCs, Secrets, and ConfigMaps in target namespaces."""
        self.rbacs: dict[_Key, dict[str, Any]] = {}
        """Roles and bindings by namespace ("" for the cluster), kind and name."""
        self.leavers: set[str] = set()
        """People without any role. Everybody else holds every role by name."""
        self.wildcards: set[str] = set()
        """People with permissions through a wildcard."""
        self.releasers: set[str] = set()
        """People who may create releases and promotions."""
        self.configs: dict[tuple[str, str, str, str], bytes] = {}
        """Content of ConfigMaps and Secrets by kind, namespace, name, and key."""
        self.jobs: dict[tuple[str, str], Mapping[str, Any]] = {}
        """The created Jobs, by namespace and name."""
        self.job_results: dict[str, JobResult] = {}
        self.numbered: dict[int, JobResult] = {}
        """The result of the n-th attempt of a check."""
        """The results of Jobs whose name begins with the key. Others succeed."""
        self.requests: list[tuple[str, str, str, str]] = []
        """Verb, kind, namespace, and name of every request."""
        self.problems: deque[PortError] = deque()
        """Errors for the next requests, one each."""
        self.refused: dict[tuple[str, str], PortError] = {}
        """Errors for all requests with this verb and kind."""
        self.reach: Callable[[str], None] = lambda _: None
        """Raises UnreachableError if the cluster of an address does not answer."""

    @property
    def writes(self) -> list[tuple[str, str, str, str]]:
        """All write requests."""
        return [r for r in self.requests if r[0] in ("create", "patch", "annotate", "label", "delete")]

    def put(self, obj: Mapping[str, Any] | AnyObject) -> AnyObject:
        """Create or replace an object like a person. A changed spec increases the generation."""
        raw = _raw(obj)
        kind, metadata = raw["kind"], raw["metadata"]
        key = (kind, metadata["namespace"], metadata["name"])
        old = self._objects.get(key)
        if old is not None:
            changed = old.get("spec") != raw.get("spec")
            generation = old["metadata"]["generation"] + changed
            metadata |= {"uid": old["metadata"]["uid"], "generation": generation}
        else:
            metadata["uid"] = metadata.get("uid") or str(uuid.uuid4())
            metadata["generation"] = metadata.get("generation") or 1
        metadata.setdefault("creationTimestamp", self._clock.now().strftime("%Y-%m-%dT%H:%M:%SZ"))
        metadata["resourceVersion"] = str(next(self._versions))
        self._objects[key] = raw
        return self._parsed(raw)

    def break_raw(self, raw: Mapping[str, Any]) -> None:
        """Store an object without validation, so that it may be invalid."""
        self._objects[raw["kind"], raw["metadata"]["namespace"], raw["metadata"]["name"]] = _copied(dict(raw))

    def raw(self, kind: str, namespace: str, name: str) -> dict[str, Any]:
        """An object as it is stored, without counting as a request."""
        return _copied(self._objects[kind, namespace, name])

    def all_raw(self) -> tuple[dict[str, Any], ...]:
        """All stored objects including audit records, without counting as a request."""
        return tuple(_copied(raw) for raw in self._objects.values())

    def stored(self) -> dict[_Key, dict[str, Any]]:
        """The same by kind, namespace, and name. They are no copies, and so only to be read."""
        return dict(self._objects)

    def everything(self) -> tuple[AnyObject, ...]:
        """All watched objects, without counting as a request."""
        return tuple(self._parsed(raw) for key, raw in self._objects.items() if key[0] != "AuditRecord")

    def records(self) -> list[AuditRecord]:
        """The audit records in order, without counting as a request."""
        return [
            AuditRecord.model_validate(_copied(raw))
            for (kind, _, _), raw in sorted(self._objects.items())
            if kind == "AuditRecord"
        ]

    def delete(self, kind: str, namespace: str, name: str) -> None:
        """Delete an object like a person."""
        del self._objects[kind, namespace, name]

    def put_namespace(self, name: str, *, deployer: bool = True, terminating: bool = False, **labels: str) -> None:
        """Add a namespace. The keywords stack, environment, and tier become Lockflight's labels."""
        known = {f"lockflight.dev/{key}": value for key, value in labels.items()}
        self.namespaces[name] = TargetNamespace(name=name, labels=known, terminating=terminating)
        (self.deployers.add if deployer else self.deployers.discard)(name)

    def accept_account(self, name: str, account_namespace: str) -> None:
        """Annotate a namespace as the stack's chart does for Argo CD or Flux."""
        settings = guard_settings({}, {TOOL_NAMESPACE_ANNOTATION: account_namespace})
        self.namespaces[name] = replace(self.namespaces[name], settings=settings)

    async def get(self, kind: str, namespace: str, name: str) -> AnyObject | None:
        self._check_request("get", kind, namespace, name)
        raw = self._objects.get((kind, namespace, name))
        return self._parsed(raw) if raw is not None else None

    async def list(self, kind: str, namespace: str | None = None, selector: str = "") -> Sequence[AnyObject]:
        return tuple([obj async for obj in self.stream(kind, namespace, selector)])

    async def stream(self, kind: str, namespace: str | None = None, selector: str = "") -> AsyncIterator[AnyObject]:
        self._check_request("list", kind, namespace or "", "")
        for (_, where, _), raw in sorted(item for item in self._objects.items() if item[0][0] == kind):
            if not is_selected(raw, selector):
                continue
            if namespace in (None, where):
                try:
                    obj = self._parsed(raw)
                except ValidationError:
                    continue
                yield obj

    async def versions(self, kind: str, namespace: str, selector: str = "") -> Mapping[str, str]:
        self._check_request("list", kind, namespace, "")
        listed = (
            raw for key, raw in self._objects.items() if key[:2] == (kind, namespace) and is_selected(raw, selector)
        )
        return {raw["metadata"]["name"]: raw["metadata"].get("resourceVersion", "") for raw in listed}

    async def create(self, obj: Mapping[str, Any]) -> AnyObject | None:
        raw = _raw(obj)
        kind, namespace, name = raw["kind"], raw["metadata"]["namespace"], raw["metadata"]["name"]
        self._check_request("create", kind, namespace, name)
        if (kind, namespace, name) in self._objects:
            return None
        # The API server drops the status of a new object, and stamps its creator.
        raw.pop("status", None)
        if BY_NAME[kind].plural in STAMPED:
            raw["metadata"].setdefault("annotations", {}).setdefault(CREATOR_ANNOTATION, OPERATOR)
        return self.put(raw)

    async def remove(
        self, kind: str, namespace: str, name: str, uid: str, *, resource_version: str | None = None
    ) -> None:
        self._check_request("delete", kind, namespace, name)
        found = self._objects.get((kind, namespace, name))
        if found is None:
            return
        if found["metadata"]["uid"] != uid:
            msg = f"{name} has another UID"
            raise ConflictError(msg)
        if resource_version not in (None, found["metadata"]["resourceVersion"]):
            msg = f"{name} was modified"
            raise ConflictError(msg)
        del self._objects[kind, namespace, name]

    async def annotate(self, kind: str, namespace: str, name: str, annotations: Mapping[str, str | None]) -> AnyObject:
        self._check_request("annotate", kind, namespace, name)
        return self._patch_metadata(kind, namespace, name, "annotations", annotations)

    async def label(self, kind: str, namespace: str, name: str, labels: Mapping[str, str | None]) -> AnyObject:
        self._check_request("label", kind, namespace, name)
        return self._patch_metadata(kind, namespace, name, "labels", labels)

    def _patch_metadata(
        self, kind: str, namespace: str, name: str, field: str, values: Mapping[str, str | None]
    ) -> AnyObject:
        raw = self._objects.get((kind, namespace, name))
        if raw is None:
            msg = f'{BY_NAME[kind].plural}.lockflight.dev "{name}" not found'
            raise GoneError(msg)
        raw["metadata"][field] = _merge(raw["metadata"].get(field), values)
        raw["metadata"]["resourceVersion"] = str(next(self._versions))
        return self._parsed(raw)

    async def orders(self, root: str) -> TrailOrders:
        self._check_request("get", "Namespace", "", root)
        return read_orders(self.annotations.get(root, {}))

    async def patch_status(
        self, kind: str, namespace: str, name: str, status: Mapping[str, Any], *, resource_version: str | None = None
    ) -> AnyObject:
        self._check_request("patch", kind, namespace, name)
        raw = self._objects.get((kind, namespace, name))
        if raw is None:
            msg = f'{BY_NAME[kind].plural}.lockflight.dev "{name}" not found'
            raise GoneError(msg)
        if resource_version not in (None, raw["metadata"]["resourceVersion"]):
            msg = f"{name} was changed meanwhile"
            raise ConflictError(msg)
        merged = _merge(raw.get("status") or {}, status)
        if merged != raw.get("status"):
            raw["status"] = merged
            raw["metadata"]["resourceVersion"] = str(next(self._versions))
        return self._parsed(raw)

    async def namespace(self, name: str) -> TargetNamespace | None:
        self._check_request("get", "Namespace", "", name)
        return self.namespaces.get(name)

    async def end_break_glass(self, namespace: str) -> None:
        self._check_request("patch", "Namespace", "", namespace)
        self.namespaces[namespace] = replace(self.namespaces[namespace], break_glass=None)

    async def end_unrecorded_break_glass(self, namespace: str, until: datetime | None) -> bool:
        self._check_request("patch", "Namespace", "", namespace)
        current = self.namespaces[namespace]
        if (session := current.break_glass) is None or session.until != until:
            return False
        change = session.change and f"{session.change} {until_text(until)}"
        fields = (until_text(session.since), session.by, session.reason, until_text(until), change)
        noted = "\n".join(filter(None, (current.guard_changed, CLOSED_SESSION + "\t=".join(fields))))
        self.namespaces[namespace] = replace(current, break_glass=None, guard_changed=noted, noted_at=self._clock.now())
        return True

    async def forget_guard_changes(self, namespace: str, expected: str) -> None:
        self._check_request("patch", "Namespace", "", namespace)
        if self.namespaces[namespace].guard_changed == expected:
            self.namespaces[namespace] = replace(self.namespaces[namespace], guard_changed="")

    async def deployer_may(self, namespace: str) -> bool:
        self._check_request("review", "SubjectAccessReview", namespace, "")
        return namespace in self.deployers

    async def may(
        self,
        user: str,
        groups: Sequence[str],
        verb: str,
        group: str,
        resource: str,
        namespace: str,
        name: str = "",
        *,
        fresh: bool = True,
    ) -> bool:
        self._check_request("review", "SubjectAccessReview", namespace, f"{user} {verb} {resource}/{name}")
        if CANARY in (verb, resource):
            return user in self.wildcards
        if resource in ("releases", "promotions"):
            return bool(self.releasers.intersection((user, *groups)))
        return user not in self.leavers

    async def live(self, namespace: str, refs: Sequence[Ref], *, pods: bool) -> Live:
        for kind in sorted({ref.kind for ref in refs}):
            self._check_request("get", kind, namespace, "")
        if pods:
            self._check_request("list", "Pod", namespace, "")
        there = self.lives(namespace)
        return Live({ref: there[ref] for ref in refs if ref in there}, tuple(self.pods))

    async def warnings(self, namespace: str) -> Sequence[Mapping[str, Any]]:
        self._check_request("list", "Event", namespace, "")
        return tuple(self.warning_events)

    async def reapplied(self, namespace: str, obj: Mapping[str, Any]) -> Mapping[str, Any]:
        self._check_request("apply", obj["kind"], namespace, obj["metadata"]["name"])
        there = next((o for ref, o in self.lives(namespace).items() if ref == ref_of(obj)), {})
        return cast(Mapping[str, Any], _merge(there, obj))

    async def refused_update(self, namespace: str, obj: Mapping[str, Any]) -> RefusedUpdate | None:
        self._check_request("dry run", obj["kind"], namespace, obj["metadata"]["name"])
        live, field = self.lives(namespace).get(ref_of(obj)), self.immutable.get(obj["kind"])
        if live is None or field is None or live["spec"].get(field) == obj["spec"].get(field):
            return None
        live = {**live, "metadata": obj["metadata"] | live["metadata"]}
        return None if (namespace, live["spec"]) in self._deleted_objects else RefusedUpdate((f"spec.{field}",), live)

    async def delete_object(self, namespace: str, live: Mapping[str, Any], *, orphan: bool) -> bool:
        self._check_request("delete", live["kind"], namespace, live["metadata"]["name"])
        self.deleted.append((live["kind"], live["metadata"]["name"], orphan))
        self._deleted_objects.append((namespace, live.get("spec")))
        return True

    async def apply_object(self, namespace: str, obj: Mapping[str, Any]) -> None:
        self._check_request("create", obj["kind"], namespace, obj["metadata"]["name"])

    async def own_fields(
        self, namespace: str, obj: Mapping[str, Any], managed_fields: Sequence[Mapping[str, Any]]
    ) -> None:
        self._check_request("own", obj["kind"], namespace, obj["metadata"]["name"])
        self.owned.append((obj["metadata"]["name"], managed_fields))

    async def metadata(self, namespace: str, refs: Sequence[Ref], /) -> Mapping[Ref, Mapping[str, Any]]:
        return (await self.live(namespace, refs, pods=False)).objects

    async def claims(self, namespace: str) -> Sequence[Mapping[str, Any]]:
        self._check_request("list", "PersistentVolumeClaim", namespace, "")
        return [obj for ref, obj in self.lives(namespace).items() if ref.kind == "PersistentVolumeClaim"]

    async def listable_kinds(self, namespace: str) -> Sequence[tuple[str, str]]:
        self._check_request("list", "Role", namespace, "")
        return sorted({(ref.api_version, ref.kind) for ref in self.lives(namespace)})

    async def all_metadata(self, namespace: str, api_version: str, kind: str) -> Sequence[Mapping[str, Any]]:
        self._check_request("list", kind, namespace, "")
        found = (obj for ref, obj in self.lives(namespace).items() if ref.kind == kind)
        return [{"apiVersion": api_version, "kind": kind, "metadata": obj["metadata"]} for obj in found]

    async def merge_metadata(self, namespace: str, obj: Mapping[str, Any], metadata: Mapping[str, Any]) -> None:
        if "managedFields" in metadata:
            await self.own_fields(namespace, obj, metadata["managedFields"])
        else:
            self._check_request("patch", obj["kind"], namespace, obj["metadata"]["name"])

    async def patch_object(self, namespace: str, ref: Ref, patch: Mapping[str, Any], subresource: str = "") -> None:
        self._check_request("patch", "/".join(filter(None, (ref.kind, subresource))), namespace, ref.name)
        self.patches.append((ref, patch))

    async def apply_role_binding(self, binding: Mapping[str, Any]) -> None:
        namespace, name = binding["metadata"]["namespace"], binding["metadata"]["name"]
        self._check_request("bind", "RoleBinding", namespace, name)
        key = (namespace, "RoleBinding", name)
        self.rbacs[key] = _merge(self.rbacs.get(key), binding)

    async def delete_role_binding(self, namespace: str, name: str) -> None:
        self._check_request("unbind", "RoleBinding", namespace, name)
        self.rbacs.pop((namespace, "RoleBinding", name), None)

    async def rbac(self, namespace: str | None) -> Sequence[Mapping[str, Any]]:
        self._check_request("list", "RoleBinding" if namespace else "ClusterRoleBinding", namespace or "", "")
        return [_copied(obj) for (where, _, _), obj in self.rbacs.items() if where == (namespace or "")]

    async def rbac_by_namespace(self) -> Mapping[str, Sequence[Mapping[str, Any]]]:
        self._check_request("list", "RoleBinding", "", "")
        places = {where for where, _, _ in self.rbacs if where}
        return {name: [_copied(obj) for (where, _, _), obj in self.rbacs.items() if where == name] for name in places}

    async def labels(self, namespace: str, refs: Sequence[Ref]) -> Mapping[Ref, Mapping[str, str]]:
        for kind in sorted({ref.kind for ref in refs}):
            self._check_request("labels", kind, namespace, "")
        return {ref: self.labeled[namespace, ref] for ref in refs if (namespace, ref) in self.labeled}

    async def config(self, kind: str, namespace: str, name: str, key: str) -> bytes | None:
        self._check_request("get", kind, namespace, name)
        return self.configs.get((kind, namespace, name, key))

    async def run_job(self, namespace: str, name: str, template: Mapping[str, Any], timeout: timedelta) -> None:
        self._check_request("create", "Job", namespace, name)
        if namespace not in self.namespaces:
            msg = f'namespaces "{namespace}" not found'
            raise GoneError(msg)
        spec = {**template.get("spec", {}), "activeDeadlineSeconds": int(timeout.total_seconds())}
        self.jobs.setdefault((namespace, name), spec)

    async def job_result(self, namespace: str, name: str, timeout: timedelta) -> JobResult:
        self._check_request("get", "Job", namespace, name)
        if (namespace, name) not in self.jobs:
            return JobResult(succeeded=False, message=f"Job {name} was deleted before it finished")
        attempt = int(name.rpartition("-")[2]) if name.rpartition("-")[2] in ("2", "3", "4", "5") else 1
        if attempt in self.numbered:
            return self.numbered[attempt]
        told = (result for start, result in self.job_results.items() if name.startswith(start))
        return next(told, JobResult(succeeded=True, message="", log="All of its kind write these two lines."))

    def _check_request(self, verb: str, kind: str, namespace: str, name: str) -> None:
        self.requests.append((verb, kind, namespace, name))
        self.reach(name if kind == "Namespace" else namespace)
        if self.problems:
            raise self.problems.popleft()
        if (verb, kind) in self.refused:
            raise self.refused[verb, kind]

    def _parsed(self, raw: Mapping[str, Any]) -> AnyObject:
        """Each state of an object is parsed once. An edit replaces ``raw``, or raises its resource version."""
        metadata = raw["metadata"]
        key, version = (raw["kind"], metadata["namespace"], metadata["name"]), metadata.get("resourceVersion")
        last = self._last_parsed.get(key)
        if last is None or last[0] is not raw or last[1] != version:
            last = self._last_parsed[key] = raw, version, BY_NAME[raw["kind"]].model.model_validate(_copied(raw))
        return last[2]


def _raw(obj: Mapping[str, Any] | AnyObject) -> dict[str, Any]:
    raw = _copied(dict(obj)) if isinstance(obj, Mapping) else obj.dump()
    raw.setdefault("apiVersion", API_VERSION)
    # An empty version would be read back as one.
    raw["metadata"] = {k: v for k, v in raw["metadata"].items() if v not in ("", None)}
    return raw


def _merge(old: Any, patch: Any) -> Any:
    """Apply a merge patch (RFC 7386)."""
    if not isinstance(patch, Mapping):
        return _copied(patch)
    merged = dict(old) if isinstance(old, Mapping) else {}
    for key, value in patch.items():
        if value is None:
            merged.pop(key, None)
        else:
            merged[key] = _merge(merged.get(key), value)
    return merged


def _copied(value: Any) -> Any:
    """Copy JSON data. ``copy.deepcopy`` would take a third of the time of all workflow tests."""
    kind = type(value)
    if kind is dict:
        return {key: entry if type(entry) in _SCALARS else _copied(entry) for key, entry in value.items()}
    if kind is list:
        return [_copied(entry) for entry in value]
    return _copied(dict(value)) if isinstance(value, Mapping) else value
