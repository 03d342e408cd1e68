"""Reads the objects of a stack with the permissions of the user, for evaluating gates."""

from collections.abc import Iterable
from functools import cache, partial

from lockflight.adapters.helm_storage import stored
from lockflight.api.address import cluster_of
from lockflight.cli.app import App
from lockflight.cli.client import Api
from lockflight.insight.steps.stack_objects import Reader, StackObjects
from lockflight.operations.common import stacks
from lockflight.operations.common.errors import CliError, NotFoundError, UnreachableError
from lockflight.operations.releases.builds import Scope
from lockflight.policy.approvals.rights import ASSUMED_RIGHTS, Question, Rights
from lockflight.policy.plans.model import Revision
from lockflight.policy.targets.access.guard import TargetNamespace, namespace_of

# Namespaces, Helm releases, and permissions


class ClusterReader(Reader):
    """Reads and caches everything else that gates need, with the permissions of the user."""

    def __init__(self, api: Api) -> None:
        self._api = api
        self._namespaces, self._stored = cache(self._namespace), cache(self._revisions)
        self._may = cache(partial(_may, api))

    def namespace(self, name: str) -> TargetNamespace | str | None:
        """The namespace, None if it does not exist, or a text that says what could not be read."""
        return super().namespace(name) if cluster_of(name) else self._namespaces(name)

    def revisions(self, namespace: str) -> tuple[Revision, ...] | str:
        """The revisions in Helm's storage, or a text that says what could not be read."""
        return super().revisions(namespace) if cluster_of(namespace) else self._stored(namespace)

    def rights(self, questions: Iterable[Question]) -> Rights:
        """Permissions of others. If they cannot be checked, everybody is assumed to have the role that they used."""
        try:
            return Rights({question: self._may(question) for question in questions})
        except UnreachableError:
            raise
        except CliError:
            return ASSUMED_RIGHTS

    def _namespace(self, name: str) -> TargetNamespace | str | None:
        try:
            return namespace_of(self._api.read_namespace(name)["metadata"])
        except NotFoundError:
            return None
        except UnreachableError:
            raise
        except CliError:
            return super().namespace(name)

    def _revisions(self, namespace: str) -> tuple[Revision, ...] | str:
        try:
            return tuple(
                revision for meta in self._api.helm_secrets(namespace) if (revision := stored(meta)) is not None
            )
        except UnreachableError:
            raise
        except CliError:
            return super().revisions(namespace)


def _may(api: Api, q: Question) -> bool:
    return api.may(q.user, q.groups, q.verb, q.resource, q.namespace, q.name)


def read_stack(app: App, root: str, *, scope: Scope | None) -> StackObjects:
    """Read all objects that gates need, and let them read namespaces, Helm's storage, and permissions."""
    return stacks.read_stack(app, root, ClusterReader(app.api), scope=scope)
