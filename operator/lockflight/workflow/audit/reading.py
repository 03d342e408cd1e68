"""Read the audit records in the cluster. Years of them do not fit into memory, so callers keep only what they need."""

from collections.abc import AsyncIterator

from lockflight.api.auditrecord import AuditRecord
from lockflight.ports.kubernetes import Hub


async def stream_records(hub: Hub, root: str, selector: str = "") -> AsyncIterator[AuditRecord]:
    """The records that can be parsed, page by page. Raises PortError.

    Those of one stack come in the order of its chain, because their names end with a number of fixed width. Those of
    another stack can come in between.
    """
    async for record in hub.stream("AuditRecord", root, selector):
        if isinstance(record, AuditRecord):
            yield record
