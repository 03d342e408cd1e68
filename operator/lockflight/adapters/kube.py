"""Implements the ports Hub, Target and Admission with a Kubernetes API server."""

import base64
import binascii
import re
from collections import OrderedDict, defaultdict
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from typing import Any, Protocol

from pydantic import ValidationError

from lockflight.adapters.api_client import (
    MERGE_PATCH,
    AlreadyExistsError,
    KubeClient,
    is_allowed,
    items_of,
    lease_path,
    object_path,
    path_of,
)
from lockflight.adapters.replacing import Replacements
from lockflight.adapters.target import Jobs, LiveObjects, PodLogs
from lockflight.adapters.versioned import Items, VersionedLists, read_versions
from lockflight.api.common import (
    API_VERSION,
    BREAK_GLASS_ANNOTATIONS,
    GROUP,
    GUARD_CHANGED_ANNOTATION,
    STATIC_POLICY,
    STATIC_SUFFIX,
    grouped,
)
from lockflight.api.kinds import BY_NAME
from lockflight.api.models import AnyObject
from lockflight.api.schema import METADATA, METADATA_LIST
from lockflight.policy.audit.archive import TrailOrders, read_orders
from lockflight.policy.plans.model import Ref, access_user, deployer_user
from lockflight.policy.targets.access.guard import TargetNamespace, namespace_of, with_closed_session
from lockflight.policy.targets.access.rbac import RbacObjects
from lockflight.policy.targets.access.selftest import NO_FILES, StaticPolicies, stamped_by_webhook
from lockflight.ports.errors import ConflictError, GoneError, PortError, RefusedError, UnreachableError
from lockflight.ports.kubernetes import Forgery, Registered
from lockflight.ports.operator import Clock

_RIGHTS_FOR = timedelta(seconds=10)


class KubeCluster:
    """Lockflight objects and everything else that the workflow needs from the API server. Reads come from etcd, not a
    cache."""

    def __init__(self, client: KubeClient, clock: Clock) -> None:
        self.on_unreadable: Callable[[str, Mapping[str, Any]], None] = lambda *_: None
        """Gets kind and content of each object that does not parse. The watch may not have reported it yet."""
        self._client = client
        self._clock = clock
        self._live = live = LiveObjects(client)
        self._rbac = VersionedLists(client, RbacObjects)
        self._namespaced_rbac: tuple[Items, Mapping[str, RbacObjects]] = ((), {})
        self._rights: OrderedDict[tuple[Any, ...], tuple[datetime, bool]] = OrderedDict()

        # The parts of the port Target whose requests are made as a namespace's deployer.
        replacements, jobs = Replacements(client, live), Jobs(client, clock)
        self.live, self.warnings, self.claims = live.read, live.warnings, live.claims
        self.metadata, self.all_metadata = live.metadata, live.all_metadata
        self.own_fields, self.merge_metadata, self.patch_object = live.own_fields, live.merge_metadata, live.patch
        self.reapplied, self.refused_update = live.reapplied, replacements.refused_update
        self.delete_object, self.apply_object = replacements.delete, replacements.apply
        self.run_job, self.job_result, self.container_log = jobs.run, jobs.result, PodLogs(client).tail

    async def get(self, kind: str, namespace: str, name: str) -> AnyObject | None:
        """A Lockflight object; None if it does not exist. Raises PortError, and ValueError if it cannot be parsed."""
        try:
            raw = await self._client.get(_object_path(kind, namespace, name))
            return _parsed(kind, raw)
        except GoneError:
            return None
        except ValidationError:
            self.on_unreadable(kind, raw)
            raise

    async def list(self, kind: str, namespace: str | None = None, selector: str = "") -> Sequence[AnyObject]:
        """All objects of the kind that can be parsed, read in pages."""
        return tuple([obj async for obj in self.stream(kind, namespace, selector)])

    async def versions(self, kind: str, namespace: str, selector: str = "") -> Mapping[str, str]:
        """The resourceVersion of each object by name, from a list of their metadata."""
        query = {"labelSelector": selector} if selector else {}
        return await read_versions(self._client, _object_path(kind, namespace), query)

    async def stream(self, kind: str, namespace: str | None = None, selector: str = "") -> AsyncIterator[AnyObject]:
        """Yield the objects that ``list`` returns, as their pages arrive."""
        query = {"labelSelector": selector} if selector else {}
        async for item in self._client.all_items(_object_path(kind, namespace), query):
            try:
                obj = _parsed(kind, item)
            except ValidationError:
                self.on_unreadable(kind, item)
            else:
                yield obj

    async def create(self, obj: Mapping[str, Any]) -> AnyObject | None:
        """Create a Lockflight object; None if the name already exists. Raises PortError."""
        kind = str(obj["kind"])
        try:
            return _parsed(
                kind, await self._client.write("POST", _object_path(kind, obj["metadata"]["namespace"]), obj)
            )
        except AlreadyExistsError:
            return None

    async def remove(
        self, kind: str, namespace: str, name: str, uid: str, *, resource_version: str | None = None
    ) -> None:
        """Delete the object with this UID; no effect if it no longer exists. Raises RefusedError, and ConflictError for
        another UID or an outdated ``resource_version``."""
        preconditions = {"uid": uid} | ({"resourceVersion": resource_version} if resource_version else {})
        body = {"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": preconditions}
        with suppress(GoneError):
            await self._client.write("DELETE", _object_path(kind, namespace, name), body)

    async def annotate(self, kind: str, namespace: str, name: str, annotations: Mapping[str, str | None]) -> AnyObject:
        """Set annotations on a Lockflight object; None removes one. Raises GoneError, RefusedError."""
        return await self._patch_metadata(kind, namespace, name, {"annotations": dict(annotations)})

    async def label(self, kind: str, namespace: str, name: str, labels: Mapping[str, str | None]) -> AnyObject:
        """Set labels on a Lockflight object; None removes one. Raises GoneError, RefusedError."""
        return await self._patch_metadata(kind, namespace, name, {"labels": dict(labels)})

    async def _patch_metadata(self, kind: str, namespace: str, name: str, metadata: Mapping[str, Any]) -> AnyObject:
        written = await self._client.write(
            "PATCH", _object_path(kind, namespace, name), {"metadata": metadata}, content_type=MERGE_PATCH
        )
        return _parsed(kind, written)

    async def orders(self, root: str) -> TrailOrders:
        """The orders for the audit trail on the operator's namespace ``root``. Raises PortError."""
        namespace = await self._client.get(path_of("api", "v1", "namespaces", root))
        return read_orders(namespace["metadata"].get("annotations") or {})

    async def patch_status(
        self, kind: str, namespace: str, name: str, status: Mapping[str, Any], *, resource_version: str | None = None
    ) -> AnyObject:
        """Merge-patch ``status``. Raises GoneError, RefusedError, and ConflictError if the version is outdated."""
        patch: dict[str, Any] = {"status": dict(status)}
        if resource_version is not None:
            patch["metadata"] = {"resourceVersion": resource_version}
        path = _object_path(kind, namespace, name, "status")
        return _parsed(kind, await self._client.write("PATCH", path, patch, content_type=MERGE_PATCH))

    async def namespace(self, name: str) -> TargetNamespace | None:
        """A namespace; None if it does not exist."""
        try:
            manifest = await self._client.get(path_of("api", "v1", "namespaces", name))
        except GoneError:
            return None
        return namespace_of(manifest["metadata"])

    async def end_break_glass(self, namespace: str) -> None:
        """Remove the break-glass annotations from a namespace. Raises GoneError, RefusedError."""
        patch = {"metadata": {"annotations": dict.fromkeys(BREAK_GLASS_ANNOTATIONS)}}
        await self._client.write(
            "PATCH", path_of("api", "v1", "namespaces", namespace), patch, content_type=MERGE_PATCH
        )

    async def end_unrecorded_break_glass(self, namespace: str, until: datetime | None) -> bool:
        """End the access that lasts ``until`` then, and note it as ``guard close`` does. Raises PortError."""
        path = path_of("api", "v1", "namespaces", namespace)
        metadata = (await self._client.get(path))["metadata"]
        current = namespace_of(metadata)
        if current.break_glass is None or current.break_glass.until != until:
            return False
        # The API server adds this note for everybody but the operator.
        note = {GUARD_CHANGED_ANNOTATION: with_closed_session(current.guard_changed, metadata) or None}
        annotations = {**dict.fromkeys(BREAK_GLASS_ANNOTATIONS), **note}
        patch = {"metadata": {"annotations": annotations, "resourceVersion": metadata["resourceVersion"]}}
        await self._client.write("PATCH", path, patch, content_type=MERGE_PATCH)
        return True

    async def forget_guard_changes(self, namespace: str, expected: str) -> None:
        """Remove the annotation of a namespace unless it changed. Raises GoneError, RefusedError."""
        path = path_of("api", "v1", "namespaces", namespace)
        metadata = (await self._client.get(path))["metadata"]
        if (metadata.get("annotations") or {}).get(GUARD_CHANGED_ANNOTATION) != expected:
            return
        removal = {"annotations": {GUARD_CHANGED_ANNOTATION: None}, "resourceVersion": metadata["resourceVersion"]}
        with suppress(ConflictError):
            await self._client.write("PATCH", path, {"metadata": removal}, content_type=MERGE_PATCH)

    async def deployer_may(self, namespace: str) -> bool:
        """Whether the virtual deployer can create Secrets, in which Helm stores its releases.

        Represents the deployer's complete role. Further permissions needed by a chart only become apparent when it is
        deployed. Answers are cached for ten seconds.
        """
        return await self.may(deployer_user(namespace), (), "create", "", "secrets", namespace, fresh=False)

    async def may(  # noqa: PLR0913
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
        """Whether ``user`` in ``groups`` has the permission. Answers are cached for ten seconds. Raises PortError."""
        now = self._clock.now()
        question = (user, tuple(groups), verb, group, resource, namespace, name)
        asked_at, allowed = self._rights.get(question, (None, False))
        if not fresh and asked_at is not None and now - asked_at < _RIGHTS_FOR:
            return allowed
        attributes = {"group": group, "resource": resource, "verb": verb, "namespace": namespace, "name": name}
        spec = {"user": user, "groups": list(groups), "resourceAttributes": attributes}
        allowed = await is_allowed(self._client, spec)
        self._rights[question] = (now, allowed)
        self._rights.move_to_end(question)
        while now - next(iter(self._rights.values()))[0] >= _RIGHTS_FOR:
            self._rights.popitem(last=False)
        return allowed

    async def listable_kinds(self, namespace: str) -> Sequence[tuple[str, str]]:
        """API version and kind of all that the deployer's Role lets it list, except events. Raises PortError."""
        rules = RbacObjects.of(await self.rbac(namespace)).rules.get(("Role", "lockflight-deployer"), ())
        plurals: defaultdict[str, set[str]] = defaultdict(set)
        for rule in rules:
            if {"list", "*"} & set(rule.get("verbs") or ()) and not rule.get("resourceNames"):
                for group in rule.get("apiGroups") or ():
                    plurals[group].update(rule.get("resources") or ())
        kinds = [kind for group, names in plurals.items() for kind in await self._live.kinds(group, names)]
        return [(api_version, kind) for api_version, kind in kinds if kind != "Event"]

    async def apply_role_binding(self, binding: Mapping[str, Any]) -> None:
        """Create or update a RoleBinding. Raises PortError."""
        namespace, name = str(binding["metadata"]["namespace"]), str(binding["metadata"]["name"])
        path, user = _bindings(namespace), access_user(namespace)
        try:
            await self._client.write("POST", path, binding, impersonate=user)
        except AlreadyExistsError:
            # A merge patch replaces the list of subjects.
            await self._client.write("PATCH", f"{path}/{name}", binding, content_type=MERGE_PATCH, impersonate=user)

    async def delete_role_binding(self, namespace: str, name: str) -> None:
        """Delete a RoleBinding. Raises PortError."""
        with suppress(GoneError):
            await self._client.write("DELETE", f"{_bindings(namespace)}/{name}", {}, impersonate=access_user(namespace))

    async def rbac(self, namespace: str | None) -> Sequence[Mapping[str, Any]]:
        """Roles and role bindings of a namespace or of the cluster, with two requests. Raises PortError.

        The same tuple as before if nothing has changed.
        """
        kinds = {"Role": "roles", "RoleBinding": "rolebindings"}
        if namespace is None:
            kinds = {f"Cluster{kind}": f"cluster{plural}" for kind, plural in kinds.items()}
        path = ("namespaces", namespace) if namespace is not None else ()
        root = ("apis", "rbac.authorization.k8s.io", "v1", *path)
        return await self._rbac.items(
            {path_of(*root, plural): kind for kind, plural in kinds.items()}, large=namespace is None
        )

    async def rbac_by_namespace(self) -> Mapping[str, Sequence[Mapping[str, Any]]]:
        """Roles and role bindings of all namespaces, with two requests. Raises PortError.

        The same mapping as before if nothing has changed.
        """
        root = ("apis", "rbac.authorization.k8s.io", "v1")
        kinds = {path_of(*root, "roles"): "Role", path_of(*root, "rolebindings"): "RoleBinding"}
        objects = await self._rbac.items(kinds, large=True)
        if objects is not self._namespaced_rbac[0]:
            by_namespace = grouped(objects, lambda each: str(each["metadata"]["namespace"]))
            self._namespaced_rbac = (objects, {name: RbacObjects(each) for name, each in by_namespace.items()})
        return self._namespaced_rbac[1]

    async def labels(self, namespace: str, refs: Sequence[Ref]) -> Mapping[Ref, Mapping[str, str]]:
        """The labels of objects in a target namespace, reading only metadata as its deployer. Raises PortError."""
        metadata = await self._live.metadata(namespace, refs)
        return {ref: obj.get("metadata", {}).get("labels") or {} for ref, obj in metadata.items()}

    async def config(self, kind: str, namespace: str, name: str, key: str) -> bytes | None:
        """The value of a key in a ConfigMap or Secret; None if the object or key does not exist."""
        plural = {"ConfigMap": "configmaps", "Secret": "secrets"}[kind]
        try:
            manifest = await self._client.get(path_of("api", "v1", "namespaces", namespace, plural, name))
        except GoneError:
            return None
        text = (manifest.get("data") or {}).get(key)
        if kind == "ConfigMap" and text is not None:
            return str(text).encode()
        encoded = text if kind == "Secret" else (manifest.get("binaryData") or {}).get(key)
        if encoded is None:
            return None
        try:
            return base64.b64decode(encoded, validate=True)
        except binascii.Error as error:
            msg = f"{kind} {namespace}/{name} key {key} is not base64"
            raise UnreachableError(msg) from error


def _bindings(namespace: str) -> str:
    return path_of("apis", "rbac.authorization.k8s.io", "v1", "namespaces", namespace, "rolebindings")


def _object_path(kind: str, namespace: str | None, *name: str) -> str:
    return object_path(BY_NAME[kind], namespace, *name)


def _parsed(kind: str, obj: Mapping[str, Any]) -> AnyObject:
    # Items in a list have neither kind nor apiVersion.
    return BY_NAME[kind].model.model_validate({"apiVersion": API_VERSION, "kind": kind, **obj})


# Listing all objects of a kind


class Resource(Protocol):
    """Names of a kind in the API; ``group`` is empty for the core group."""

    @property
    def group(self) -> str: ...
    @property
    def version(self) -> str: ...
    @property
    def plural(self) -> str: ...


class KubeListing:
    """Lists all objects of a kind. Reads come from etcd, not a watch cache, and are consistent across pages."""

    def __init__(self, client: KubeClient) -> None:
        self._client = client
        self.listed_at: dict[str, str] = {}
        """By path: the resourceVersion of the last complete list of ``objects``."""

    async def objects(self, kind: Resource) -> AsyncIterator[Mapping[str, Any]]:
        """Every object of a kind. Raises PortError."""
        path, version = _listing_path(kind), ""
        async for page in self._client.pages(path):
            version = page["metadata"]["resourceVersion"]
            for item in items_of(page):
                yield item
        self.listed_at[path] = version

    async def metadata(self, kind: Resource) -> AsyncIterator[Mapping[str, Any]]:
        """The metadata of every object of a kind. Raises PortError."""
        async for item in self._client.all_items(_listing_path(kind), accept=METADATA_LIST):
            yield item["metadata"]

    async def object(self, kind: Resource, namespace: str, name: str) -> Mapping[str, Any] | None:
        """One object; None if it does not exist. Raises PortError."""
        try:
            return await self._client.get(_listing_path(kind, namespace, name))
        except GoneError:
            return None


def _listing_path(kind: Resource, namespace: str = "", *name: str) -> str:
    root = ("apis", kind.group, kind.version) if kind.group else ("api", kind.version)
    scope = ("namespaces", namespace) if namespace else ()
    return path_of(*root, *scope, kind.plural, *name)


_REGISTRATION = ("apis", "admissionregistration.k8s.io", "v1")
_KINDS = {
    "validatingadmissionpolicies": "ValidatingAdmissionPolicy",
    "validatingadmissionpolicybindings": "ValidatingAdmissionPolicyBinding",
    "mutatingadmissionpolicies": "MutatingAdmissionPolicy",
    "mutatingadmissionpolicybindings": "MutatingAdmissionPolicyBinding",
    "mutatingwebhookconfigurations": "MutatingWebhookConfiguration",
}
_STAMPS = "mutatingadmissionpolicies"
_REFUSAL = re.compile(r"ValidatingAdmissionPolicy '([^']+)' with binding '[^']+' denied request")
# Matched from the start: a webhook of somebody else could quote the rest.
_STATIC = re.compile(
    rf'leases\.coordination\.k8s\.io "{STATIC_POLICY}" is forbidden: ValidatingAdmissionPolicy '
    rf"'{STATIC_POLICY}{re.escape(STATIC_SUFFIX)}' with binding '[^']+' denied request: (sha256:\w+) (sha256:\w+|none)"
)
_DRY_RUN = {"dryRun": "All", "fieldValidation": "Ignore"}


class KubeAdmission:
    """Lists registered policies and tests them with dry runs."""

    def __init__(self, client: KubeClient) -> None:
        self._client = client
        self._lists = VersionedLists(client)
        self._account = ""
        self._served: frozenset[str] | None = None

    async def account(self) -> str:
        """Our own user name according to the API server; requested once."""
        if not self._account:
            review = {"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}
            path = path_of("apis", "authentication.k8s.io", "v1", "selfsubjectreviews")
            answer = await self._client.write("POST", path, review)
            self._account = str(answer.get("status", {}).get("userInfo", {}).get("username", ""))
        return self._account

    async def registered(self) -> Registered:
        """Uses five list requests, or three if the server does not support mutating policies.

        The same objects as before if nothing has changed.
        """
        served = await self._resources()
        kinds = {path_of(*_REGISTRATION, plural): kind for plural, kind in _KINDS.items() if plural in served}
        objects = await self._lists.items(kinds, large=True)
        return Registered(objects, stamps=_STAMPS in served and not stamped_by_webhook(objects))

    async def crd_version(self, kind: str) -> str:
        """Reads from the API server's watch cache, through which it learns of a changed CRD itself."""
        root = ("apis", "apiextensions.k8s.io", "v1", "customresourcedefinitions")
        path = path_of(*root, f"{BY_NAME[kind].plural}.{GROUP}")
        metadata = (await self._client.get(path, {"resourceVersion": "0"}, accept=METADATA))["metadata"]
        return f"{metadata['uid']}/{metadata['resourceVersion']}"

    async def static_policies(self, namespace: str) -> StaticPolicies:
        """Create a Lease as a dry run. Only a policy from a file refuses its name."""
        lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": STATIC_POLICY}}
        try:
            await self._client.write("POST", lease_path(namespace), lease, query=_DRY_RUN)
        except RefusedError as refusal:
            match = _STATIC.match(str(refusal))
            if match is None:
                raise
            validating, mutating = match.groups()
            return StaticPolicies(validating, "" if mutating == "none" else mutating)
        return NO_FILES

    async def refused_by(self, forgery: Forgery) -> tuple[str, ...]:
        """Send the dry run and determine from the error which policies refused it."""
        try:
            await self._send(forgery)
        except RefusedError as refusal:
            policies = tuple(name.removesuffix(STATIC_SUFFIX) for name in _REFUSAL.findall(str(refusal)))
            if policies:
                return policies
            raise
        return ()

    async def _send(self, forgery: Forgery) -> None:
        if forgery.name:
            path = f"{_forgery_path(forgery, forgery.name)}/status"
            body: Mapping[str, Any] = {"status": forgery.body}
            await self._client.write(
                "PATCH", path, body, query=_DRY_RUN, content_type=MERGE_PATCH, impersonate=forgery.user
            )
        else:
            version = API_VERSION if forgery.kind in BY_NAME else "v1"
            body = {"apiVersion": version, "kind": forgery.kind, **forgery.body}
            await self._client.write("POST", _forgery_path(forgery), body, query=_DRY_RUN, impersonate=forgery.user)

    async def _resources(self) -> frozenset[str]:
        if self._served is None:
            answer = await self._client.get(path_of(*_REGISTRATION))
            names = frozenset(str(resource["name"]) for resource in answer.get("resources") or ())
            if "validatingadmissionpolicies" not in names:
                msg = (
                    "the API server does not support ValidatingAdmissionPolicy v1: upgrade to Kubernetes 1.31 or newer"
                )
                raise PortError(msg)
            self._served = names
        return self._served


def _forgery_path(forgery: Forgery, *name: str) -> str:
    if forgery.kind in BY_NAME:
        return _object_path(forgery.kind, forgery.namespace, *name)
    return path_of("api", "v1", "namespaces", forgery.namespace, "configmaps", *name)
