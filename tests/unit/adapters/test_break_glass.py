"""How the operator ends emergency access that it could not record."""

from datetime import UTC, datetime, timedelta
from typing import Any, cast
from unittest.mock import AsyncMock

from lockflight.adapters.kube import KubeCluster
from lockflight.policy.targets.access.guard import BreakGlassSession, closed_sessions

UNTIL = datetime(2026, 12, 1, 10, tzinfo=UTC)
SESSION = {
    "lockflight.dev/break-glass": "jo",
    "lockflight.dev/break-glass-reason": "INC-1",
    "lockflight.dev/break-glass-until": "2026-12-01T10:00:00Z",
}
LABELS = {"lockflight.dev/stack": "payments", "lockflight.dev/environment": "production"}


async def test_only_the_session_that_is_due_ends_and_it_stays_on_the_namespace_as_closed() -> None:
    client = AsyncMock()
    metadata = {"name": "shop", "resourceVersion": "7", "labels": LABELS, "annotations": SESSION}
    client.get.return_value = {"metadata": metadata}
    cluster = KubeCluster(client, cast("Any", None))
    assert not await cluster.end_unrecorded_break_glass("shop", UNTIL - timedelta(hours=1))
    assert await cluster.end_unrecorded_break_glass("shop", UNTIL)

    (request,) = client.write.await_args_list
    patch = request.args[2]["metadata"]
    note = patch["annotations"].pop("lockflight.dev/guard-changed")
    assert patch == {"resourceVersion": "7", "annotations": dict.fromkeys(SESSION)}
    assert list(closed_sessions(note)) == [BreakGlassSession("jo", "INC-1", UNTIL)]
