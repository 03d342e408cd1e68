"""Keeps the changes, promotions, and ChangeSystems that the connector watches, and writes its results to the cluster.

A "record" is an entry of a change's ``status.tickets``. To "relay" is to copy a ticket's decision into its approvals.
"""

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from typing import Any, Final, Protocol

import structlog
from pydantic import ValidationError

from lockflight.api.auditrecord import AuditAction, AuditRecord
from lockflight.api.changerequest import Approval, ChangeRequest
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.common import API_VERSION, STACK_LABEL
from lockflight.api.environment import Environment
from lockflight.api.kinds import Kind
from lockflight.api.models import AnyObject
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.tickets import MAX_TICKETS, TicketRecord
from lockflight.connector.tasks import FINISHED, Deployment
from lockflight.insight.common.document import Material
from lockflight.ports.errors import ConflictError
from lockflight.ports.kubernetes import Hub

log = structlog.get_logger()

KINDS: Final = ("ChangeSystem", "ChangeRequest", "Promotion")
_ATTEMPTS: Final = 5

_Name = tuple[str, str]


class ConnectorHub(Hub, Protocol):
    """What the connector needs besides Hub. Every method raises PortError or a subclass."""

    async def secret(self, namespace: str, name: str) -> Mapping[str, bytes]:
        """The content of a Secret."""
        ...

    async def append_approval(self, change: ChangeRequest, approval: Approval) -> AnyObject:
        """Add an entry to ``status.approvals``. Raises ConflictError if ``change`` is outdated."""
        ...


class Cluster:
    """Receives the watches. It keeps only changes that have to do with a change system, and a summary of promotions."""

    def __init__(self, hub: ConnectorHub, root: str, fence: Callable[[], None]) -> None:
        """``fence`` raises NotLeaderError unless this process may write."""
        self.hub = hub
        self.root = root
        self.fence = fence
        self.systems: dict[str, ChangeSystem] = {}
        self.changes: dict[_Name, ChangeRequest] = {}
        self.deployments: dict[str, Deployment] = {}
        """By the UID of the promotion."""
        self._promotion_uids: dict[_Name, str] = {}

    # Watches

    def put(self, kind: Kind, manifest: Mapping[str, Any]) -> None:
        """The object exists, with this content."""
        try:
            obj = kind.model.model_validate({"apiVersion": API_VERSION, "kind": kind.name, **manifest})
        except ValidationError:
            meta = manifest["metadata"]
            log.warning("the object cannot be read", kind=kind.name, namespace=meta["namespace"], name=meta["name"])
            self.remove(kind, meta["namespace"], meta["name"])
        else:
            self.remember(obj)

    def remember(self, obj: AnyObject) -> None:
        """Keep an object, unless a newer state is known."""
        name = obj.metadata.namespace, obj.metadata.name
        if isinstance(obj, Promotion) and obj.status.change:
            self.deployments.pop(self._promotion_uids.get(name, ""), None)
            self._promotion_uids[name] = obj.metadata.uid
            self.deployments[obj.metadata.uid] = Deployment.of(obj)
        elif isinstance(obj, ChangeSystem) and name[0] == self.root and _is_newer(obj, self.systems.get(name[1])):
            self.systems[name[1]] = obj
        elif isinstance(obj, ChangeRequest) and _is_newer(obj, self.changes.get(name)):
            status, records = obj.status, obj.status.tickets or ()
            is_open = status.change_system is not None and not status.has_ended
            if is_open or any(FINISHED not in record.reported for record in records):
                # The plans can be large. Whoever needs them reads the change again.
                self.changes[name] = obj.with_fields(status=status.with_fields(plans=(), covers=()))
            else:
                self.changes.pop(name, None)

    def remove(self, kind: Kind, namespace: str, name: str) -> None:
        """The object was deleted."""
        if kind.model is Promotion:
            self.deployments.pop(self._promotion_uids.pop((namespace, name), ""), None)
        elif kind.model is ChangeSystem:
            self.systems.pop(name, None)
        else:
            self.changes.pop((namespace, name), None)

    def keep_only(self, kind: Kind, namespace: str | None, names: Collection[_Name]) -> None:
        """Only these objects exist."""
        del namespace
        known: Mapping[type, Collection[_Name]] = {
            Promotion: self._promotion_uids,
            ChangeSystem: [(self.root, name) for name in self.systems],
            ChangeRequest: self.changes,
        }
        for name in set(known[kind.model]).difference(names):
            self.remove(kind, *name)

    # Reads

    async def fresh(self, change: ChangeRequest) -> ChangeRequest:
        """The change as it is now. Raises ConflictError if it no longer exists."""
        meta = change.metadata
        found = await self.hub.get("ChangeRequest", meta.namespace, meta.name)
        if not isinstance(found, ChangeRequest) or found.metadata.uid != meta.uid:
            msg = f"change {meta.name} was deleted"
            raise ConflictError(msg)
        self.remember(found)
        return found

    async def material(self, change: ChangeRequest, now: datetime) -> Material:
        """Read the objects from which the change record, the report that is attached to the ticket, is made."""
        stack = change.metadata.namespace
        objects: list[AnyObject] = []
        for namespace in dict.fromkeys((stack, *(each.stack for each in change.spec.releases or ()))):
            for kind in ("Promotion", *(("Environment", "Release") if namespace == stack else ())):
                objects += await self.hub.list(kind, namespace)
            async for record in self.hub.stream("AuditRecord", self.root, f"{STACK_LABEL}={namespace}"):
                # Each of these holds a whole change, and this one is at hand.
                if isinstance(record, AuditRecord) and record.spec.action is not AuditAction.DESCRIBED:
                    objects.append(record)
        return Material(
            stack=stack,
            now=now,
            changes=[change],
            environments=[each for each in objects if isinstance(each, Environment)],
            releases=[each for each in objects if isinstance(each, Release)],
            promotions=[each for each in objects if isinstance(each, Promotion)],
            records=[each for each in objects if isinstance(each, AuditRecord)],
        )

    # Writes

    async def add_record(self, change: ChangeRequest, record: TicketRecord) -> ChangeRequest:
        """Add a record, and drop the oldest if there is no room. Raises ConflictError if ``change`` is outdated."""
        records = list(change.status.tickets or ())
        if len(records) >= MAX_TICKETS:
            plan = record.system, record.generation, record.plan_digest
            outdated = [each for each in records if (each.system, each.generation, each.plan_digest) != plan]
            records.remove(min(outdated or records, key=lambda each: FINISHED not in each.reported))
        return await self._write_records(change, [*records, record])

    async def update_record(
        self, change: ChangeRequest, key: str, edit: Callable[[ChangeRequest, TicketRecord], TicketRecord]
    ) -> ChangeRequest:
        """Replace a record by what ``edit`` makes of it, which is asked again if others have written meanwhile."""

        async def write(change: ChangeRequest) -> ChangeRequest:
            old = change.status.tickets or ()
            new = tuple(edit(change, record) if record.key == key else record for record in old)
            return change if new == old else await self._write_records(change, new)

        return await self._despite_conflicts(change, write)

    async def set_fields(self, change: ChangeRequest, key: str, **fields: object) -> ChangeRequest:
        """Set fields of a record."""
        return await self.update_record(change, key, lambda _, record: record.with_fields(**fields))

    async def relay(self, change: ChangeRequest, approval: Approval) -> ChangeRequest:
        """Append a decision, unless it is that person's last one in that role."""

        async def write(change: ChangeRequest) -> ChangeRequest:
            own = approval.ticket, approval.on_behalf_of, approval.role
            earlier = [e.decision for e in change.status.approvals if (e.ticket, e.on_behalf_of, e.role) == own]
            if earlier[-1:] == [approval.decision]:
                return change
            self.fence()
            return self._written(await self.hub.append_approval(change, approval))

        return await self._despite_conflicts(change, write)

    async def _despite_conflicts(
        self, change: ChangeRequest, write: Callable[[ChangeRequest], Awaitable[ChangeRequest]]
    ) -> ChangeRequest:
        for _ in range(_ATTEMPTS - 1):
            with suppress(ConflictError):
                return await write(change)
            change = await self.fresh(change)
        return await write(change)

    async def _write_records(self, change: ChangeRequest, records: Sequence[TicketRecord]) -> ChangeRequest:
        meta, status = change.metadata, {"tickets": [record.dump() for record in records]}
        self.fence()
        return self._written(
            await self.hub.patch_status(
                "ChangeRequest", meta.namespace, meta.name, status, resource_version=meta.resource_version
            )
        )

    def _written(self, obj: AnyObject) -> ChangeRequest:
        if not isinstance(obj, ChangeRequest):
            raise TypeError(obj.kind)
        self.remember(obj)
        return obj


def _is_newer(obj: AnyObject, known: AnyObject | None) -> bool:
    if known is None or known.metadata.uid != obj.metadata.uid:
        return True
    new, old = obj.metadata.resource_version, known.metadata.resource_version
    return not (new.isdecimal() and old.isdecimal()) or int(new) >= int(old)
