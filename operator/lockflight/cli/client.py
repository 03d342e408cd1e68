"""Sends the requests of commands to the API server, with the user's permissions, and turns failures into errors.

``Api`` is the protocol that commands use, and ``Server`` implements it.
"""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Protocol
from urllib.parse import quote, urlencode

from lockflight.api.common import API_VERSION, ENVIRONMENT_LABEL, GROUP, STACK_LABEL, VERSION
from lockflight.api.kinds import Kind
from lockflight.api.schema import METADATA_LIST, read_json
from lockflight.cli.connection import connect
from lockflight.operations.common.errors import (
    AlreadyExistsError,
    CliError,
    ForbiddenError,
    NotFoundError,
    UnreachableError,
    with_who_can,
)
from lockflight.operations.common.manifests import Manifest
from lockflight.operations.common.session import ObjectApi
from lockflight.policy.targets.clusters.api_answers import Failure, Meaning, read_failure
from lockflight.policy.targets.clusters.paging import Paging

MERGE, JSON_PATCH = "application/merge-patch+json", "application/json-patch+json"

PAGE = 500
TIMEOUT = (10, 60)
"""Timeouts in seconds for connecting and for the response."""


@dataclass(frozen=True, slots=True)
class Identity:
    """The user and groups as authenticated by the API server."""

    user: str
    groups: tuple[str, ...]
    extra: Mapping[str, Sequence[str]] = field(default_factory=dict, hash=False)


class _ExpiredError(CliError):
    """The API server has forgotten the version of a list."""

    def __init__(self, message: str, continue_token: str) -> None:
        super().__init__(message)
        self.continue_token = continue_token


class Api(ObjectApi, Protocol):
    """Adds the requests that only commands send to the API server."""

    namespace: str
    """The namespace of the kubeconfig's context."""

    def whoami(self) -> Identity:
        """The authenticated or impersonated user."""

    def may(self, user: str, groups: Sequence[str], verb: str, resource: str, namespace: str, name: str) -> bool:
        """Whether somebody has a permission in Lockflight's API group. Empty strings: no name, or all namespaces."""

    def own_rules(self, namespace: str) -> Manifest:
        """The caller's SelfSubjectRulesReview."""

    def read(self, path: str, accept: str = "application/json") -> Manifest:
        """Whatever is at an API path. Raises NotFoundError."""

    def dry_run(self, path: str, body: Mapping[str, Any]) -> Manifest:
        """What admission makes of a new object, which is not stored."""

    def review(self, kind: str, spec: Manifest) -> Manifest:
        """The answer to a SubjectAccessReview or one of its relatives."""

    def config(self, kind: str, namespace: str, name: str) -> Manifest:
        """A ConfigMap or Secret. Raises NotFoundError."""

    def read_namespace(self, name: str) -> Manifest:
        """A Namespace. Raises NotFoundError."""

    def annotate_namespace(self, name: str, annotations: Mapping[str, str | None]) -> Manifest:
        """Set annotations of a Namespace; None removes one. Raises NotFoundError."""

    def metrics(self) -> str:
        """The API server's own metrics, as text."""

    def token(self, namespace: str, name: str, seconds: int) -> str:
        """A new token of a service account. Raises NotFoundError."""

    def address(self) -> tuple[str, bytes]:
        """The URL of the API server, and its CA certificates in PEM format."""


class Server:
    """Implements ``Api`` with an API server.

    Raises UnreachableError if no cluster is configured, and click.UsageError for an unknown context.
    """

    def __init__(self, kubeconfig: str | None, context: str | None, impersonate: str | None) -> None:
        """Read the configuration like kubectl: option, KUBECONFIG, ~/.kube/config, then a pod's service account."""
        self._connection = connect(kubeconfig, context, TIMEOUT, impersonate)
        self.namespace = self._connection.namespace

    def get(self, kind: Kind, namespace: str, name: str) -> Manifest:
        """One object. Raises NotFoundError."""
        return self._call("GET", _path(kind, namespace, name))

    def list(self, kind: Kind, namespace: str | None, selector: str | None = None) -> Sequence[Manifest]:
        """Objects in a namespace, or in all namespaces for None, read in pages."""
        return [*self.stream(kind, namespace, selector)]

    def stream(self, kind: Kind, namespace: str | None, selector: str | None = None) -> Iterator[Manifest]:
        """Like ``list``, with only one page in memory at a time."""
        # The API server may omit apiVersion and kind for items in a list.
        for item in self._listed(_path(kind, namespace), selector):
            yield {"apiVersion": API_VERSION, "kind": kind.name, **item}

    def create(self, kind: Kind, namespace: str, body: Manifest) -> Manifest:
        """Create an object. Raises AlreadyExistsError."""
        # Older CRDs would drop these options, and everything would be uninstalled.
        strict = "&fieldValidation=Strict" if "removal" in body.get("spec", ()) else ""
        return self._call("POST", _path(kind, namespace) + _MANAGER + strict, body)

    def try_create(self, kind: Kind, namespace: str, body: Manifest) -> None:
        """Like ``create``, without storing anything."""
        self.dry_run(_path(kind, namespace), body)

    def merge(self, kind: Kind, namespace: str, name: str, patch: Mapping[str, Any]) -> Manifest:
        """Apply a merge patch (RFC 7386)."""
        return self._call("PATCH", _path(kind, namespace, name) + _MANAGER, dict(patch), MERGE)

    def append(self, kind: Kind, namespace: str, name: str, field: str, entry: Mapping[str, Any]) -> Manifest:
        """Append an entry to a list in status with a JSON patch."""
        path = f"{_path(kind, namespace, name)}/status{_MANAGER}"
        if field in _LISTS_WITHOUT_DEFAULT and field not in self.get(kind, namespace, name).get("status", {}):
            # This is refused if somebody else has just added an entry.
            with suppress(CliError):
                self._call("PATCH", path, [{"op": "add", "path": f"/status/{field}", "value": []}], JSON_PATCH)
        patch = [{"op": "add", "path": f"/status/{field}/-", "value": dict(entry)}]
        return self._call("PATCH", path, patch, JSON_PATCH)

    def whoami(self) -> Identity:
        """The authenticated or impersonated user, by SelfSubjectReview."""
        body = {"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}
        answer = self._call("POST", "/apis/authentication.k8s.io/v1/selfsubjectreviews", body)
        user = answer.get("status", {}).get("userInfo", {})
        return Identity(str(user.get("username", "")), tuple(user.get("groups", ())), user.get("extra") or {})

    def items(self, path: str) -> Sequence[Manifest]:
        """All objects at an API path, for kinds that are not Lockflight's."""
        listed: Sequence[Manifest] = self._call("GET", path).get("items", [])
        return listed

    def may(self, user: str, groups: Sequence[str], verb: str, resource: str, namespace: str, name: str) -> bool:
        """Whether somebody has a permission in Lockflight's API group. Empty strings: no name, or all namespaces."""
        attributes = {"group": GROUP, "verb": verb, "resource": resource, "namespace": namespace, "name": name}
        spec = {"user": user, "groups": list(groups), "resourceAttributes": attributes}
        return bool(self.review("SubjectAccessReview", spec).get("status", {}).get("allowed"))

    def can_i(self, verb: str, resource: str, namespace: str, name: str) -> bool:
        """Whether the caller has a permission, which needs no permission to ask."""
        attributes = {"group": GROUP, "verb": verb, "resource": resource, "namespace": namespace, "name": name}
        answer = self.review("SelfSubjectAccessReview", {"resourceAttributes": attributes})
        return bool(answer.get("status", {}).get("allowed"))

    def own_rules(self, namespace: str) -> Manifest:
        """The caller's SelfSubjectRulesReview."""
        return self.review("SelfSubjectRulesReview", {"namespace": namespace})

    def read(self, path: str, accept: str = "application/json") -> Manifest:
        """Whatever is at an API path. Raises NotFoundError."""
        return self._parse(self._send("GET", path, accept=accept))

    def dry_run(self, path: str, body: Mapping[str, Any]) -> Manifest:
        """What admission makes of a new object, which is not stored."""
        return self._call("POST", f"{path}?dryRun=All", dict(body))

    def review(self, kind: str, spec: Manifest) -> Manifest:
        """The answer to a SubjectAccessReview or one of its relatives."""
        body = {"apiVersion": "authorization.k8s.io/v1", "kind": kind, "spec": spec}
        return self._call("POST", f"/apis/authorization.k8s.io/v1/{kind.lower()}s", body)

    def config(self, kind: str, namespace: str, name: str) -> Manifest:
        """A ConfigMap or Secret. Raises NotFoundError."""
        plural = {"ConfigMap": "configmaps", "Secret": "secrets"}[kind]
        return self._call("GET", f"/api/v1/namespaces/{quote(namespace, safe='')}/{plural}/{quote(name, safe='')}")

    def read_namespace(self, name: str) -> Manifest:
        """A Namespace. Raises NotFoundError."""
        return self._call("GET", f"/api/v1/namespaces/{quote(name, safe='')}")

    def annotate_namespace(self, name: str, annotations: Mapping[str, str | None]) -> Manifest:
        """Set annotations of a Namespace; None removes one. Raises NotFoundError."""
        patch = {"metadata": {"annotations": dict(annotations)}}
        return self._call("PATCH", f"/api/v1/namespaces/{quote(name, safe='')}{_MANAGER}", patch, MERGE)

    def lease(self, namespace: str, name: str) -> Manifest:
        """A Lease. Raises NotFoundError."""
        path = f"{quote(namespace, safe='')}/leases/{quote(name, safe='')}"
        return self._call("GET", f"/apis/coordination.k8s.io/v1/namespaces/{path}")

    def metrics(self) -> str:
        """The API server's own metrics, as text."""
        return self._send("GET", "/metrics", accept="text/plain").decode(errors="replace")

    def bound_namespaces(self, stack: str) -> Sequence[str]:
        """The target namespaces that are bound to a stack, by their label."""
        selector = f"{STACK_LABEL}={stack},{ENVIRONMENT_LABEL}"
        return [item["metadata"]["name"] for item in self._listed("/api/v1/namespaces", selector, METADATA_LIST)]

    def helm_secrets(self, namespace: str) -> Sequence[Mapping[str, Any]]:
        """The metadata of the Secrets in which Helm stores its releases, without their contents."""
        path = f"/api/v1/namespaces/{quote(namespace, safe='')}/secrets"
        return [item["metadata"] for item in self._listed(path, "owner=helm", METADATA_LIST)]

    def token(self, namespace: str, name: str, seconds: int) -> str:
        """A new token of a service account. Raises NotFoundError."""
        body = {
            "apiVersion": "authentication.k8s.io/v1",
            "kind": "TokenRequest",
            "spec": {"expirationSeconds": seconds},
        }
        path = f"{quote(namespace, safe='')}/serviceaccounts/{quote(name, safe='')}"
        return str(self._call("POST", f"/api/v1/namespaces/{path}/token", body)["status"]["token"])

    def address(self) -> tuple[str, bytes]:
        """The URL of the API server, and its CA certificates in PEM format; empty if the kubeconfig has none."""
        return self._connection.server, self._connection.authority

    def _listed(self, path: str, selector: str | None, accept: str = "application/json") -> Iterator[Manifest]:
        paging = Paging(path, {"limit": str(PAGE), **({"labelSelector": selector} if selector else {})}, CliError)
        while paging.query is not None:
            try:
                page = paging.take(self._parse(self._send("GET", f"{path}?{urlencode(paging.query)}", accept=accept)))
            except _ExpiredError as error:
                paging.resume(error.continue_token)
            else:
                yield from (page or {}).get("items") or ()

    def _call(self, method: str, path: str, body: object = None, content: str = "application/json") -> Manifest:
        return self._parse(self._send(method, path, body, content))

    def _parse(self, text: bytes) -> Manifest:
        with suppress(ValueError):
            if isinstance(answer := read_json(text), dict):
                return answer
        msg = f"{self._connection.server} does not answer like an API server: check --kubeconfig and --context"
        raise UnreachableError(msg)

    def _send(
        self,
        method: str,
        path: str,
        body: object = None,
        content: str = "application/json",
        accept: str = "application/json",
    ) -> bytes:
        headers = {"Accept": accept, "Content-Type": content, "User-Agent": _NAME}
        encoded = None if body is None else json.dumps(body, default=lambda time: time.isoformat()).encode()
        status, text = self._connection.send(method, path, headers, encoded)
        if status >= 300:
            written = _OBJECT_PATH.match(path) if method != "GET" else None
            raise refusal(status, text, written[1] if written else "")
        return text


_LISTS_WITHOUT_DEFAULT = ("scanReports",)
"""With a default in the CRD, an operator of format 3 or earlier could read no Release while it is being upgraded."""
_NAME = "lockflight-cli"
_OBJECT_PATH = re.compile(rf"/apis/{GROUP}/{VERSION}/namespaces/[^/]+/(\w+)(/[^/?]+)?(\?|$)")
_MANAGER = f"?fieldManager={_NAME}"


def _path(kind: Kind, namespace: str | None, name: str | None = None) -> str:
    base = f"/apis/{GROUP}/{VERSION}"
    scope = f"/namespaces/{quote(namespace, safe='')}" if namespace else ""
    return f"{base}{scope}/{kind.plural}" + (f"/{quote(name, safe='')}" if name else "")


def refusal(status: int, text: bytes, written: str = "") -> CliError:
    """The error for an unsuccessful HTTP status: the server's message, and what to do next.

    ``written`` is the resource, if the request would have created or edited one of Lockflight's objects.
    """
    failure = read_failure(status, {}, text) or Failure(meaning=Meaning.UNKNOWN)
    # Messages of validation rules may contain line breaks, but an error is printed on one line.
    message = " ".join((failure.message or text[:200].decode(errors="replace") or f"HTTP {status}").split())
    match failure.meaning:
        case Meaning.UNAUTHENTICATED:
            return CliError(f"authentication failed ({message}): log in again, then check kubectl auth whoami")
        case Meaning.FORBIDDEN:
            if "denied request" in message:
                return CliError(message)
            if message.endswith('in the namespace "default"'):
                return ForbiddenError(f"{message}; name the stack with -n STACK")
            # The API server also answers this for a namespace that does not exist.
            checks = "--namespace and kubectl auth whoami" if " in the namespace " in message else "kubectl auth whoami"
            return ForbiddenError(with_who_can(f"{message}; ask for this permission, or check {checks}", written))
        case Meaning.NOT_FOUND | Meaning.NOT_SERVED if not failure.names_object:
            return NotFoundError(
                f"{GROUP}/{VERSION} is not installed in this cluster: install charts/lockflight, or check --context"
            )
        case Meaning.NOT_FOUND | Meaning.NOT_SERVED:
            return NotFoundError(f"{message}; check the name and --namespace")
        case Meaning.ALREADY_EXISTS:
            return AlreadyExistsError(f"{message}: choose another name")
        case Meaning.CONFLICT:
            return CliError(f"{message}; the object was changed in the meantime: check it, then repeat the command")
        case Meaning.EXPIRED:
            return _ExpiredError(message, failure.continue_token)
        case Meaning.THROTTLED | Meaning.UNAVAILABLE | Meaning.SCHEMA_MISMATCH | Meaning.INTERCEPTED:
            return UnreachableError(f"the API server is unavailable ({message}): try again")
    return CliError(message)
