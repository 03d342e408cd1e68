"""The Kubernetes API: Lockflight's own objects on the hub, target namespaces, and admission policies."""

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Protocol, runtime_checkable

from lockflight.api.models import AnyObject
from lockflight.policy.audit.archive import TrailOrders
from lockflight.policy.plans.model import Ref
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.policy.targets.access.selftest import StaticPolicies


class Hub(Protocol):
    """The cluster with Lockflight's objects. Reads are fresh (quorum) reads. Every method raises PortError or a
    subclass."""

    async def get(self, kind: str, namespace: str, name: str) -> AnyObject | None:
        """A Lockflight object; None if it does not exist. Raises ValueError if it cannot be parsed."""
        ...

    async def list(self, kind: str, namespace: str | None = None, selector: str = "") -> Sequence[AnyObject]:
        """All Lockflight objects of a kind that can be parsed, in one namespace or in all.

        ``selector`` is a label with its value, such as ``lockflight.dev/stack=payments``.
        """
        ...

    def stream(self, kind: str, namespace: str | None = None, selector: str = "") -> AsyncIterator[AnyObject]:
        """The same objects, ordered by name within a namespace. Only one page of them is in memory at a time."""
        ...

    async def versions(self, kind: str, namespace: str, selector: str = "") -> Mapping[str, str]:
        """The resourceVersion of each object by name, without the objects. It includes those that do not parse."""
        ...

    async def create(self, obj: Mapping[str, Any]) -> AnyObject | None:
        """Create a Lockflight object; None if the name already exists."""
        ...

    async def remove(
        self, kind: str, namespace: str, name: str, uid: str, *, resource_version: str | None = None
    ) -> None:
        """Delete the object with this UID; no effect if it no longer exists.

        With ``resource_version``, raises ConflictError if it is outdated.
        """
        ...

    async def annotate(self, kind: str, namespace: str, name: str, annotations: Mapping[str, str | None]) -> AnyObject:
        """Set annotations on a Lockflight object. A value of None removes the annotation."""
        ...

    async def label(self, kind: str, namespace: str, name: str, labels: Mapping[str, str | None]) -> AnyObject:
        """Set labels on a Lockflight object. A value of None removes the label."""
        ...

    async def orders(self, root: str) -> TrailOrders:
        """The orders for the audit trail on the operator's namespace."""
        ...

    async def patch_status(
        self, kind: str, namespace: str, name: str, status: Mapping[str, Any], *, resource_version: str | None = None
    ) -> AnyObject:
        """Merge-patch ``status``; None removes a key. With ``resource_version``, raises ConflictError if it is
        outdated."""
        ...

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
        """Whether ``user`` in ``groups`` has the permission (SubjectAccessReview).

        Without ``fresh``, the answer may be up to ten seconds old: use it for display, never for decisions.
        """
        ...

    async def config(self, kind: str, namespace: str, name: str, key: str) -> bytes | None:
        """The value of a key in a ConfigMap or Secret; None if the object or key does not exist."""
        ...


class Target(Protocol):
    """Where Helm releases run: the hub itself, or other clusters.

    Namespaces are addresses (see api.address): ``namespace`` on the hub, ``cluster/namespace`` elsewhere. Reads are
    fresh (quorum) reads. Every method raises PortError or a subclass; UnreachableError if the cluster does not answer.
    """

    async def namespace(self, name: str) -> TargetNamespace | None:
        """A namespace; None if it does not exist."""
        ...

    async def end_break_glass(self, namespace: str) -> None:
        """End break-glass access to ``namespace``."""
        ...

    async def end_unrecorded_break_glass(self, namespace: str, until: datetime | None) -> bool:
        """End the access that lasts ``until`` then, and note it among the guard's changes. False if it is not open."""
        ...

    async def forget_guard_changes(self, namespace: str, expected: str) -> None:
        """Remove the annotation with changes to the guard of ``namespace``, if it still equals ``expected``."""
        ...

    async def deployer_may(self, namespace: str) -> bool:
        """Whether the virtual deployer of ``namespace`` can manage Helm releases there (SubjectAccessReview)."""
        ...

    async def live(self, namespace: str, refs: Sequence[Ref], *, pods: bool) -> Live:
        """Objects in a target namespace and, with ``pods``, its pods, read as its virtual deployer."""
        ...

    async def warnings(self, namespace: str) -> Sequence[Mapping[str, Any]]:
        """The warning events in a target namespace, and all events of claims, read as its virtual deployer."""
        ...

    async def reapplied(self, namespace: str, obj: Mapping[str, Any]) -> Mapping[str, Any]:
        """The result of applying ``obj`` again with Helm: a dry run as the deployer of the target namespace."""
        ...

    async def refused_update(self, namespace: str, obj: Mapping[str, Any]) -> RefusedUpdate | None:
        """Whether ``obj`` changes immutable fields of the live object, by dry runs as the deployer.

        None if Helm can apply it, or if it is refused for another reason.
        """
        ...

    async def delete_object(self, namespace: str, live: Mapping[str, Any], *, orphan: bool) -> bool:
        """Delete the object with the UID of ``live`` as the deployer; with ``orphan``, what it owns stays.

        Returns whether it is gone. Call it again until it is.
        """
        ...

    async def apply_object(self, namespace: str, obj: Mapping[str, Any]) -> None:
        """Apply an object as the deployer, with Helm's field manager."""
        ...

    async def own_fields(
        self, namespace: str, obj: Mapping[str, Any], managed_fields: Sequence[Mapping[str, Any]]
    ) -> None:
        """Take ownership of fields of a live object as the deployer. Raises ConflictError if it has changed since
        ``obj``."""
        ...

    async def metadata(self, namespace: str, refs: Sequence[Ref], /) -> Mapping[Ref, Mapping[str, Any]]:
        """The objects that exist, with only their API version, kind, and metadata. Read as the deployer."""
        ...

    async def claims(self, namespace: str) -> Sequence[Mapping[str, Any]]:
        """All PersistentVolumeClaims of a target namespace, with only their metadata. Read as the deployer."""
        ...

    async def listable_kinds(self, namespace: str) -> Sequence[tuple[str, str]]:
        """API version and kind of all that the deployer's Role lets it list in a target namespace, except events."""
        ...

    async def all_metadata(self, namespace: str, api_version: str, kind: str) -> Sequence[Mapping[str, Any]]:
        """All objects of a kind in a target namespace, with only their API version, kind, and metadata.

        Read as the deployer. Empty if the kind is unknown or cluster-scoped.
        """
        ...

    async def merge_metadata(self, namespace: str, obj: Mapping[str, Any], metadata: Mapping[str, Any]) -> None:
        """Change the metadata of a live object as the deployer. Raises ConflictError if it has changed since
        ``obj``."""
        ...

    async def patch_object(self, namespace: str, ref: Ref, patch: Mapping[str, Any], subresource: str = "") -> None:
        """Merge-patch an object, or a subresource of it, as the deployer."""
        ...

    async def apply_role_binding(self, binding: Mapping[str, Any]) -> None:
        """Create a RoleBinding or replace its subjects, as the namespace's virtual user for access."""
        ...

    async def delete_role_binding(self, namespace: str, name: str) -> None:
        """Delete a RoleBinding as that user; no effect if it no longer exists."""
        ...

    async def rbac(self, namespace: str | None) -> Sequence[Mapping[str, Any]]:
        """The Roles and RoleBindings in a namespace. With None, the ClusterRoles and ClusterRoleBindings of the hub;
        with the address of another cluster, those of that cluster."""
        ...

    async def rbac_by_namespace(self) -> Mapping[str, Sequence[Mapping[str, Any]]]:
        """The Roles and RoleBindings of all namespaces on the hub that have any."""
        ...

    async def labels(self, namespace: str, refs: Sequence[Ref]) -> Mapping[Ref, Mapping[str, str]]:
        """The labels of existing objects in a target namespace, reading only metadata as its virtual deployer."""
        ...

    async def run_job(self, namespace: str, name: str, template: Mapping[str, Any], timeout: timedelta) -> None:
        """Create a Job as the deployer unless one with this name exists. ``timeout`` is also enforced by the API
        server."""
        ...

    async def job_result(self, namespace: str, name: str, timeout: timedelta) -> JobResult:
        """Wait until the Job has finished, ``timeout`` has passed, or the Job clearly cannot start."""
        ...


@runtime_checkable
class ReadsLogs(Protocol):
    """An implementation of ``Target`` that can read the logs of containers."""

    async def container_log(self, namespace: str, pod: str, container: str, *, previous: bool) -> str:
        """The end of the log, as text, read as the deployer. ``previous``: of the run before its last restart."""
        ...


@dataclass(frozen=True, slots=True)
class Registered:
    """What the API server applies to writes: admission policies, their bindings and mutating webhooks."""

    objects: tuple[Mapping[str, Any], ...]
    stamps: bool
    """Whether the server supports MutatingAdmissionPolicy v1, so that stamping policies are expected."""


@dataclass(frozen=True, slots=True)
class Forgery:
    """A write that one of our policies must refuse. It is only sent as a dry run."""

    policy: str
    """Name of the policy that must refuse it."""
    kind: str
    """A Lockflight kind, or ConfigMap."""
    namespace: str
    body: Mapping[str, Any]
    """The object to create or, with ``name``, a merge patch for its status."""
    name: str = ""
    user: str | None = None
    """The user to impersonate; None for the operator itself."""


@dataclass(frozen=True, slots=True)
class RefusedUpdate:
    """An object that can only be changed by deleting the live one."""

    fields: tuple[str, ...]
    """As the API server names them; an empty name if it names none."""
    live: Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Live:
    """The requested objects that exist in a target namespace, and its pods."""

    objects: Mapping[Ref, Mapping[str, Any]]
    pods: tuple[Mapping[str, Any], ...] = ()


class Admission(Protocol):
    """Admission in the API server, as tested by the self-test."""

    async def account(self) -> str:
        """The operator's own user name according to the API server. Raises PortError."""
        ...

    async def registered(self) -> Registered:
        """All registered policies and webhooks, read afresh. Raises PortError."""
        ...

    async def static_policies(self, namespace: str) -> StaticPolicies:
        """What the API server loaded from files, which ``registered`` does not show.

        Asks with a dry run that creates a Lease in ``namespace``. Raises PortError.
        """
        ...

    async def crd_version(self, kind: str) -> str:
        """The current version of the CRD of a Lockflight kind. Raises PortError."""
        ...

    async def refused_by(self, forgery: Forgery) -> tuple[str, ...]:
        """The policies that refused the write, without the suffix of those from files; empty if it was accepted.

        Raises PortError if no policy was evaluated because of RBAC, a missing object or a timeout.
        """
        ...


@dataclass(frozen=True, slots=True)
class JobResult:
    """The result of a Job and the end of its latest pod's log, which may contain secret values."""

    succeeded: bool
    message: str
    log: str = ""


class RecordedReads:
    """What was read from a target, to tell later whether it has changed. This base class can never tell."""

    def recording(self) -> AbstractContextManager[None]:
        """Add what any port reads from a target inside of this."""
        return nullcontext()

    async def watch(self) -> None:
        """Follow the objects from now on, if that is possible. Changes since they were read count, too."""

    async def are_current(self) -> bool:
        """Whether the same reads would have the same results now. False if that is unknown."""
        return False
