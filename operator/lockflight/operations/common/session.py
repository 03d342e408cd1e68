"""Defines the protocols through which operations reach the API server as the person for whom they act.

Operations take a ``Session`` as their parameter ``app``. The command line and the web pages each implement it.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import datetime
from typing import Any, Protocol

from lockflight.api.kinds import Kind
from lockflight.operations.common.manifests import Manifest


class User(Protocol):
    """A person as the API server has authenticated them."""

    @property
    def user(self) -> str:
        """The user name."""

    @property
    def groups(self) -> Sequence[str]:
        """The groups."""


class ObjectApi(Protocol):
    """Requests to the API server with a person's credentials. Every method raises CliError or a subclass."""

    def get(self, kind: Kind, namespace: str, name: str) -> Manifest:
        """One object. Raises NotFoundError."""

    def list(self, kind: Kind, namespace: str | None, selector: str | None = None) -> Sequence[Manifest]:
        """Objects in a namespace, or in all namespaces for None, optionally with a label selector."""

    def stream(self, kind: Kind, namespace: str | None, selector: str | None = None) -> Iterator[Manifest]:
        """Like ``list``, in the order of their names, and with only one page in memory at a time."""

    def items(self, path: str) -> Sequence[Manifest]:
        """All objects at an API path, for kinds that are not Lockflight's."""

    def create(self, kind: Kind, namespace: str, body: Manifest) -> Manifest:
        """Create an object. Raises AlreadyExistsError."""

    def try_create(self, kind: Kind, namespace: str, body: Manifest) -> None:
        """Like ``create``, without storing anything."""

    def merge(self, kind: Kind, namespace: str, name: str, patch: Mapping[str, Any]) -> Manifest:
        """Apply a merge patch (RFC 7386)."""

    def append(self, kind: Kind, namespace: str, name: str, field: str, entry: Mapping[str, Any]) -> Manifest:
        """Append an entry to a list in status with a JSON patch."""

    def whoami(self) -> User:
        """The authenticated or impersonated user."""

    def can_i(self, verb: str, resource: str, namespace: str, name: str) -> bool:
        """Whether the person has a permission in Lockflight's API group."""

    def lease(self, namespace: str, name: str) -> Manifest:
        """A Lease. Raises NotFoundError."""

    def bound_namespaces(self, stack: str) -> Sequence[str]:
        """The target namespaces that are bound to a stack."""

    def helm_secrets(self, namespace: str) -> Sequence[Mapping[str, Any]]:
        """The metadata of the Secrets in which Helm stores its releases, without their contents."""


class Session(Protocol):
    """A command, or a request for a web page."""

    @property
    def api(self) -> ObjectApi:
        """The API server."""

    @property
    def namespace(self) -> str:
        """The stack."""

    @property
    def chosen_namespace(self) -> str | None:
        """The stack, if the person has named one. Otherwise, the audit trails of all stacks are read."""

    @property
    def root(self) -> str:
        """The operator's namespace."""

    @property
    def now(self) -> Callable[[], datetime]:
        """The clock."""

    @property
    def sleep(self) -> Callable[[float], None]:
        """Waits for some seconds."""

    @property
    def unreadable(self) -> dict[tuple[str, str, str], str]:
        """The problems of objects that lists have left out so far, by kind, namespace, and name."""

    def command(self, rest: str) -> str:
        """A command line for this stack."""

    def note(self, text: str) -> None:
        """Tell the person something besides the result."""
