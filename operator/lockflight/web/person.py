"""Reads, writes, and checks rights for a logged-in person, with that person's own credentials in every request.

So the API server decides who it was and what that person may do, and the web server cannot act for anybody.
"""

import asyncio
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from itertools import islice
from typing import Any, Final, cast

from pydantic import ValidationError

from lockflight.adapters.api_client import MERGE_PATCH, KubeClient, object_path, path_of
from lockflight.api.auditrecord import ACTION_LABEL, AuditRecord
from lockflight.api.common import API_VERSION, CANARY, ENVIRONMENT_LABEL, GROUP, STACK_LABEL
from lockflight.api.kinds import AUDIT_RECORD, BY_NAME, ENVIRONMENT, LIVING, PROMOTION, Kind
from lockflight.api.models import AnyObject
from lockflight.api.schema import METADATA_LIST, TOO_DEEP
from lockflight.api.unreadable import advice, stack_of_record
from lockflight.operations.common.manifests import edit_patch, trial_promotion
from lockflight.policy.approvals.rights import APPROVAL_ROLES, BEYOND_ON_CALL, RESPOND
from lockflight.policy.history.deliveries import DELIVERY_ACTIONS, DeliveryRecords
from lockflight.ports.errors import GoneError, RefusedError

_RIGHTS_FOR: Final = timedelta(seconds=60)
_PROMOTERS_FOR: Final = timedelta(minutes=10)
_PAGE: Final = "100"
"""Decoded, a page of promotions takes 4 MiB."""
_PAGE_OF_RECORDS: Final = "250"
"""With many records, each page costs the API server time, however small it is."""
_AT_ONCE: Final = 8
"""How many questions about rights, or requests for objects, are sent at the same time."""
_DETAILS_AT_ONCE: Final = 16
_MANAGER: Final = {"fieldManager": "lockflight-web"}


@dataclass(frozen=True, slots=True)
class Right:
    """A permission on one of Lockflight's resources."""

    verb: str
    resource: str
    namespace: str = ""
    name: str = ""


class Rights:
    """What a user may do, as the API server says it. Answers are kept for a minute."""

    def __init__(
        self, client: KubeClient, now: Callable[[], datetime], user: str | None = None, groups: Sequence[str] = ()
    ) -> None:
        """The rights of ``user`` in ``groups`` or, without a user, of the client's own credentials."""
        self._client, self._now, self._user, self._member = client, now, user, list(groups)
        self._rights: dict[Right, tuple[datetime, bool]] = {}
        self._asking = asyncio.Semaphore(_AT_ONCE)
        self.proven: Container[Right] = ()
        """Rights that the same credentials are using right now, so that nobody has to ask."""

    async def may(self, right: Right) -> bool:
        """Whether the API server would permit it. Raises PortError."""
        if right in self.proven:
            return True
        asked_at, allowed = self._rights.get(right, (None, False))
        if asked_at is not None and self._now() - asked_at < _RIGHTS_FOR:
            return allowed
        resource, _, subresource = right.resource.partition("/")
        attributes = {"group": GROUP, "verb": right.verb, "resource": resource, "subresource": subresource,
                      "namespace": right.namespace, "name": right.name}  # fmt: skip
        kind, about = "SelfSubjectAccessReview", dict[str, Any]()
        if self._user is not None:
            kind, about = "SubjectAccessReview", {"user": self._user, "groups": self._member}
        body = {
            "apiVersion": "authorization.k8s.io/v1",
            "kind": kind,
            "spec": {**about, "resourceAttributes": attributes},
        }
        async with self._asking:
            answer = await self._client.write("POST", f"/apis/authorization.k8s.io/v1/{kind.lower()}s", body)
        allowed = answer.get("status", {}).get("allowed") is True
        self._rights[right] = (self._now(), allowed)
        return allowed

    async def may_each(self, rights: Iterable[Right]) -> list[Right]:
        """Those of the permissions that the person has. Raises PortError."""
        rights_to_ask = list(rights)
        answers = await asyncio.gather(*(self.may(right) for right in rights_to_ask))
        return [right for right, allowed in zip(rights_to_ask, answers, strict=True) if allowed]

    async def roles(self, verb: str, namespace: str, names: Iterable[str]) -> list[str]:
        """The roles in which the person may decide. Wildcards do not count, as in the policies. Raises PortError."""
        role_names = list(dict.fromkeys(names))
        if not role_names or await self.has_wildcard(verb, namespace):
            return []
        held_rights = await self.may_each(Right(verb, APPROVAL_ROLES, namespace, name) for name in role_names)
        return [right.name for right in held_rights]

    async def is_only_on_call(self, stack: str) -> bool:
        """Whether the API server limits the person to the job on call. Raises PortError."""
        if not await self.may(Right(*RESPOND, stack)):
            return False
        return not await self.may_each(Right(*each, stack) for each in BEYOND_ON_CALL)

    async def has_wildcard(self, verb: str, namespace: str) -> bool:
        """Whether the person may do anything, as administrators may, who therefore decide nothing. Raises PortError."""
        canaries = (Right(CANARY, APPROVAL_ROLES, namespace, CANARY), Right(verb, CANARY, namespace, CANARY))
        return bool(await self.may_each(canaries))

    async def may_list(self, resource: str, namespaces: Iterable[str]) -> list[str]:
        """Those of the namespaces in which the person may list objects of a kind. Raises PortError."""
        if await self.may(Right("list", resource)):
            return list(namespaces)
        return [right.namespace for right in await self.may_each(Right("list", resource, n) for n in namespaces)]


class Person(Rights):
    """Somebody who is logged in."""

    def __init__(self, client: KubeClient, name: str, groups: Sequence[str], now: Callable[[], datetime]) -> None:
        """``name`` and ``groups`` are as the API server gave them."""
        super().__init__(client, now)
        self.name, self.groups = name, tuple(groups)
        self._promotes: dict[tuple[str, str], tuple[datetime, bool]] = {}

    @property
    def client(self) -> KubeClient:
        """The API server, with the person's credentials."""
        return self._client

    @classmethod
    async def recognize(cls, client: KubeClient, now: Callable[[], datetime]) -> Person:
        """Ask the API server who the client's credentials belong to. Raises PortError."""
        body = {"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}
        answer = await client.write("POST", "/apis/authentication.k8s.io/v1/selfsubjectreviews", body)
        user = answer.get("status", {}).get("userInfo", {})
        return cls(client, str(user.get("username", "")), user.get("groups", ()), now)

    async def may_promote(self, stack: str, environments: Sequence[str]) -> list[str]:
        """Those of the environments that the stack does not reserve for other promoters. Raises PortError."""
        if await self.may(Right("promote", ENVIRONMENT.plural)):
            return list(environments)
        answers = await asyncio.gather(*(self._may_promote(stack, name) for name in environments))
        return [name for name, allowed in zip(environments, answers, strict=True) if allowed]

    async def _may_promote(self, stack: str, environment: str) -> bool:
        """Ask by a dry run, because the reserved environments are named on the Namespace, which few people may read."""
        asked_at, allowed = self._promotes.get((stack, environment), (None, False))
        if asked_at is not None and self._now() - asked_at < (_PROMOTERS_FOR if allowed else _RIGHTS_FOR):
            return allowed
        body = trial_promotion(environment, self.name)
        try:
            async with self._asking:
                await self._client.write("POST", object_path(PROMOTION, stack), body, query={"dryRun": "All"})
            allowed = True
        except RefusedError:
            allowed = False
        self._promotes[stack, environment] = (self._now(), allowed)
        return allowed

    async def own_rules(self, namespace: str) -> Mapping[str, Any]:
        """The person's SelfSubjectRulesReview. Raises PortError."""
        body = {
            "apiVersion": "authorization.k8s.io/v1",
            "kind": "SelfSubjectRulesReview",
            "spec": {"namespace": namespace},
        }
        async with self._asking:
            return await self._client.write("POST", "/apis/authorization.k8s.io/v1/selfsubjectrulesreviews", body)

    async def get[T: AnyObject](self, model: type[T], namespace: str, name: str) -> T | None:
        """One object, from the API server; None if it does not exist. Raises PortError."""
        try:
            content = await self._client.get(object_path(BY_NAME[model.__name__], namespace, name))
        except GoneError:
            return None
        return _parsed(model, content)

    async def get_each[T: AnyObject](self, model: type[T], namespace: str, names: Iterable[str]) -> list[T]:
        """Those of the named objects that a list would have. Raises PortError."""
        objects: list[T] = []
        remaining = iter(names)
        while batch := list(islice(remaining, _AT_ONCE)):
            paths = (object_path(BY_NAME[model.__name__], namespace, name) for name in batch)
            for answer in await asyncio.gather(*map(self._client.get, paths), return_exceptions=True):
                if isinstance(answer, GoneError):
                    continue
                if isinstance(answer, BaseException):
                    raise answer
                with suppress(RefusedError):
                    objects.append(_parsed(model, answer))
        return objects

    async def in_full[T: AnyObject](self, outlines: Iterable[T]) -> list[T]:
        """These objects with their details, without those that were deleted meanwhile. Raises PortError."""
        at_once = asyncio.Semaphore(_DETAILS_AT_ONCE)

        async def one(obj: T) -> T | None:
            async with at_once:
                return await self.get(type(obj), obj.metadata.namespace, obj.metadata.name)

        return [obj for obj in await asyncio.gather(*map(one, outlines)) if obj is not None]

    async def list_all[T: AnyObject](
        self, model: type[T], namespace: str, selector: str = "", skip: Container[str] = ()
    ) -> list[T]:
        """The objects of a kind in a namespace, from the API server, except the names in ``skip``. Raises PortError."""
        objects: list[T] = []
        query = {"limit": _PAGE, **({"labelSelector": selector} if selector else {})}
        async for item in self._client.all_items(object_path(BY_NAME[model.__name__], namespace), query):
            if item["metadata"]["name"] not in skip:
                with suppress(RefusedError):
                    objects.append(_parsed(model, item))
        return objects

    async def delivery_records(self, root: str, stacks: Sequence[str]) -> dict[str, DeliveryRecords]:
        """What the audit trail says about the deliveries of these stacks. Raises PortError.

        Each list makes the API server go through all records, so there is one for all stacks. No page of it is kept.
        """
        by_stack = {stack: DeliveryRecords() for stack in stacks}
        selector = f"{ACTION_LABEL} in ({','.join(DELIVERY_ACTIONS)})"
        selector += f",{STACK_LABEL}={stacks[0]}" if len(stacks) == 1 else ""
        query = {"labelSelector": selector, "limit": _PAGE_OF_RECORDS}
        async for item in self._client.all_items(object_path(AUDIT_RECORD, root), query):
            if (recorded := by_stack.get(stack_of_record(item["metadata"]["name"]))) is not None:
                try:
                    recorded.add(_parsed(AuditRecord, item).spec)
                except RefusedError:
                    recorded.has_unreadable = True
        return by_stack

    async def recorded_stacks(self, root: str, besides: Iterable[str]) -> set[str]:
        """The stacks with audit records, without reading the records of those ``besides``. Raises PortError."""
        others = await self._metadata(
            object_path(AUDIT_RECORD, root), f"{STACK_LABEL} notin ({','.join((root, *besides))})"
        )
        return {stack_of_record(meta["name"]) for meta in others}

    async def bound_namespaces(self, stack: str) -> list[str]:
        """The target namespaces that are bound to a stack. Raises PortError."""
        selector = f"{STACK_LABEL}={stack},{ENVIRONMENT_LABEL}"
        return [str(meta["name"]) for meta in await self._metadata(path_of("api", "v1", "namespaces"), selector)]

    async def helm_secrets(self, namespace: str) -> list[Mapping[str, Any]]:
        """The metadata of the Secrets in which Helm stores its releases, without their contents. Raises PortError."""
        return await self._metadata(path_of("api", "v1", "namespaces", namespace, "secrets"), "owner=helm")

    async def _metadata(self, path: str, selector: str) -> list[Mapping[str, Any]]:
        items = self._client.all_items(path, {"labelSelector": selector}, accept=METADATA_LIST)
        return [item["metadata"] async for item in items]

    async def create(self, kind: Kind, namespace: str, name: str, spec: Mapping[str, Any]) -> None:
        """Create an object. Raises PortError."""
        manifest = {"apiVersion": API_VERSION, "kind": kind.name, "metadata": {"name": name}, "spec": spec}
        await self._client.write("POST", object_path(kind, namespace), manifest, query=_MANAGER)

    async def edit(self, kind: Kind, namespace: str, name: str, spec: Mapping[str, Any]) -> None:
        """Change these fields of a spec, as one of its editors; None removes one. Raises PortError."""
        patch: dict[str, Any] = {"spec": spec}
        if kind in LIVING:
            patch = edit_patch(kind, await self._client.get(object_path(kind, namespace, name)), spec, self.name)
        await self._client.write(
            "PATCH", object_path(kind, namespace, name), patch, query=_MANAGER, content_type=MERGE_PATCH
        )

    async def delete(self, kind: Kind, namespace: str, name: str) -> None:
        """Delete an object. Raises PortError."""
        await self._client.write("DELETE", object_path(kind, namespace, name), {})


def _parsed[T: AnyObject](model: type[T], content: Mapping[str, Any]) -> T:
    """Parse an object. Raises RefusedError if this version cannot read it."""
    name = content.get("metadata", {}).get("name", "?")
    if content.get(TOO_DEEP):
        msg = f"{model.__name__} {name} is nested too deep to be shown"
        raise RefusedError(msg)
    try:
        manifest = {"apiVersion": API_VERSION, "kind": model.__name__, **content}
        return cast("T", model.model_validate(manifest, extra="ignore"))
    except ValidationError as error:
        namespace = content.get("metadata", {}).get("namespace", "?")
        what_to_do = advice(model.__name__, namespace, name, error, "this web server")
        msg = f"{model.__name__} {name} cannot be read: {what_to_do}"
        raise RefusedError(msg) from error
