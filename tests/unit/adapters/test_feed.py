"""Following the objects of a kind while the API server fails."""

from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any

import pytest

from lockflight.adapters import feed
from lockflight.api.kinds import BY_NAME
from lockflight.ports.errors import RefusedError, UnreachableError


async def test_a_list_that_keeps_failing_is_tried_less_and_less_often(monkeypatch: pytest.MonkeyPatch) -> None:
    pauses: list[float] = []

    async def pause(seconds: float) -> None:
        pauses.append(seconds)

    async def pages(*_: object) -> AsyncIterator[dict[str, Any]]:
        yield {"items": []}
        raise UnreachableError("busy") if len(pauses) < 6 else RefusedError("forbidden")

    monkeypatch.setattr(feed, "asyncio", SimpleNamespace(sleep=pause))
    with pytest.raises(RefusedError):
        await feed.follow(SimpleNamespace(pages=pages), BY_NAME["Release"], None, SimpleNamespace(), "")
    assert pauses == [1, 2, 5, 10, 30, 30]
