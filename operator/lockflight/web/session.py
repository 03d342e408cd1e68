"""Runs the operations of the command line for a page: in a thread, with the person's own credentials."""

import asyncio
import shlex
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from lockflight.adapters import api_client
from lockflight.adapters.api_client import MERGE_PATCH, InvalidError, items_of, object_path, path_of
from lockflight.api.common import API_VERSION
from lockflight.api.kinds import Kind
from lockflight.operations.common.errors import (
    AlreadyExistsError,
    CliError,
    ForbiddenError,
    InputError,
    NotFoundError,
    with_who_can,
)
from lockflight.operations.common.manifests import Manifest
from lockflight.ports.errors import ConflictError, GoneError, NotPermittedError, PortError, RefusedError
from lockflight.web.objects import WATCHED
from lockflight.web.person import Right
from lockflight.web.visit import Visit

MAX_LISTED: Final = 100_000
"""Objects of one list. The web server holds them in memory for everybody."""
_PAGE: Final = "250"
_JSON_PATCH: Final = "application/json-patch+json"
_MAX_REQUEST_SECONDS: Final = 300.0
_WATCHED_KINDS: Final = frozenset(model.__name__ for model in WATCHED)


@dataclass(frozen=True, slots=True)
class Write:
    """An object as the API server has stored it or, in a dry run, would store it."""

    kind: Kind
    manifest: Manifest

    @property
    def name(self) -> str:
        """The name of the object."""
        return str(self.manifest["metadata"]["name"])


@dataclass(frozen=True, slots=True)
class _User:
    user: str
    groups: Sequence[str]


class PersonApi:
    """Implements ``ObjectApi`` for a thread. It sends each request on the event loop, and waits for it.

    An outage and the end of a login stay PortErrors, which no operation catches.
    """

    def __init__(self, visit: Visit, *, is_dry_run: bool) -> None:
        self._person, self._loop, self._is_dry_run = visit.person, asyncio.get_running_loop(), is_dry_run
        self.writes: list[Write] = []
        self.is_abandoned = False
        """Whether nobody waits for the result anymore, so that the next request ends the operation."""

    def get(self, kind: Kind, namespace: str, name: str) -> Manifest:
        """One object. Raises NotFoundError."""
        return self._wait(self._person.client.get(object_path(kind, namespace, name)))

    def list(self, kind: Kind, namespace: str | None, selector: str | None = None) -> Sequence[Manifest]:
        """Objects in a namespace, or in all namespaces for None, optionally with a label selector."""
        return [*self.stream(kind, namespace, selector)]

    def stream(self, kind: Kind, namespace: str | None, selector: str | None = None) -> Iterator[Manifest]:
        """Like ``list``, with only one page in memory at a time."""
        count, query = 0, {"limit": _PAGE, **({"labelSelector": selector} if selector else {})}
        pages = self._person.client.pages(object_path(kind, namespace or None), query)

        async def next_page() -> Manifest | None:
            return await anext(pages, None)

        while (page := self._wait(next_page())) is not None:
            count += len(items_of(page))
            if count > MAX_LISTED:
                msg = (
                    f"there are more than {MAX_LISTED} {kind.plural}, too many for the web pages: use the command line"
                )
                raise ForbiddenError(msg)
            yield from ({"apiVersion": API_VERSION, "kind": kind.name, **item} for item in items_of(page))

    def items(self, path: str) -> Sequence[Manifest]:
        """All objects at an API path, for kinds that are not Lockflight's."""
        return items_of(self._wait(self._person.client.get(path)))

    def create(self, kind: Kind, namespace: str, body: Manifest) -> Manifest:
        """Create an object. Raises AlreadyExistsError."""
        return self._write(kind, "POST", object_path(kind, namespace), body, "application/json")

    def try_create(self, kind: Kind, namespace: str, body: Manifest) -> None:
        """Like ``create``, without storing anything."""
        self._wait(self._person.client.write("POST", object_path(kind, namespace), body, query={"dryRun": "All"}))

    def merge(self, kind: Kind, namespace: str, name: str, patch: Mapping[str, Any]) -> Manifest:
        """Apply a merge patch (RFC 7386)."""
        if self._is_dry_run and "spec" not in patch:
            msg = "a preview cannot ask the operator anything"
            raise ForbiddenError(msg)
        return self._write(kind, "PATCH", object_path(kind, namespace, name), patch, MERGE_PATCH)

    def append(self, kind: Kind, namespace: str, name: str, field: str, entry: Mapping[str, Any]) -> Manifest:
        """Append an entry to a list in status with a JSON patch."""
        patch = [{"op": "add", "path": f"/status/{field}/-", "value": dict(entry)}]
        return self._write(kind, "PATCH", f"{object_path(kind, namespace, name)}/status", patch, _JSON_PATCH)

    def whoami(self) -> _User:
        return _User(self._person.name, self._person.groups)

    def can_i(self, verb: str, resource: str, namespace: str, name: str) -> bool:
        """Whether the person has a permission in Lockflight's API group."""
        return self._wait(self._person.may(Right(verb, resource, namespace, name)))

    def lease(self, namespace: str, name: str) -> Manifest:
        """A Lease. Raises NotFoundError."""
        path = path_of("apis", "coordination.k8s.io", "v1", "namespaces", namespace, "leases", name)
        return self._wait(self._person.client.get(path))

    def bound_namespaces(self, stack: str) -> Sequence[str]:
        """The target namespaces that are bound to a stack."""
        return self._wait(self._person.bound_namespaces(stack))

    def helm_secrets(self, namespace: str) -> Sequence[Mapping[str, Any]]:
        """The metadata of the Secrets in which Helm stores its releases, without their contents."""
        return self._wait(self._person.helm_secrets(namespace))

    def _write(
        self, kind: Kind, method: str, path: str, body: Mapping[str, Any] | Sequence[Any], content_type: str
    ) -> Manifest:
        query = {"fieldManager": "lockflight-web", **({"dryRun": "All"} if self._is_dry_run else {})}
        try:
            written = self._wait(self._person.client.write(method, path, body, query=query, content_type=content_type))
        except ForbiddenError as error:
            if not isinstance(cause := error.__cause__, NotPermittedError) or path.endswith("/status"):
                raise
            raise ForbiddenError(with_who_can(error.problem, kind.plural)) from cause
        self.writes.append(Write(kind, written))
        return written

    def _wait[R](self, request: Coroutine[Any, Any, R]) -> R:
        if self.is_abandoned:
            request.close()
            msg = "the page was closed"
            raise PortError(msg)
        try:
            return asyncio.run_coroutine_threadsafe(request, self._loop).result(_MAX_REQUEST_SECONDS)
        except GoneError as error:
            raise NotFoundError(str(error)) from error
        except api_client.AlreadyExistsError as error:
            raise AlreadyExistsError(str(error)) from error
        except InvalidError as error:
            path, problem = next(iter(error.fields.items()), ("", ""))
            raise InputError(str(error), field=path.removeprefix("spec."), problem=problem) from error
        except ConflictError as error:
            raise CliError(str(error)) from error
        except RefusedError as error:
            raise ForbiddenError(str(error)) from error


class PageSession:
    """Implements ``Session`` for one operation."""

    def __init__(self, visit: Visit, stack: str | None, *, is_dry_run: bool = False) -> None:
        """Without ``stack``, it is about all stacks."""
        self._site, self.api, self.is_dry_run = visit.site, PersonApi(visit, is_dry_run=is_dry_run), is_dry_run
        self.root, self.now, self.sleep = visit.site.root, visit.site.now, time.sleep
        self.chosen_namespace, self.namespace = stack, stack or visit.site.root
        self.unreadable: dict[tuple[str, str, str], str] = {}

    def command(self, rest: str) -> str:
        """A command line for this stack."""
        return f"{shlex.join(['lockflight', '-n', self.namespace])} {rest}"

    def note(self, text: str) -> None:
        """No effect: notes are for a terminal."""

    async def run[R](
        self, work: Callable[[PageSession], R], worker: Callable[[Callable[[], R]], Awaitable[R]] | None = None
    ) -> R:
        """Run ``work`` with one of the site's workers, by default that for actions. Raises InputError and PortError."""
        try:
            result = await (worker or self._site.workers.action)(lambda: work(self))
        except NotFoundError as error:
            raise GoneError(error.problem) from error
        except CliError as error:
            refusal = NotPermittedError if isinstance(error.__cause__, NotPermittedError) else RefusedError
            raise refusal(error.problem) from error
        finally:
            self.api.is_abandoned = True
        for write in () if self.is_dry_run else self.api.writes:
            if write.kind.name in _WATCHED_KINDS:
                self._site.objects.put_written(write.kind, write.manifest)
        return result
