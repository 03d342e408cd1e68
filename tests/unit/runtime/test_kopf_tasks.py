"""Starting Kopf's tasks in a pod."""

import asyncio
import getpass

import kopf
import pytest

from lockflight.handlers.kopf_runtime import Watches


async def test_watches_start_without_an_entry_in_etc_passwd(monkeypatch: pytest.MonkeyPatch) -> None:
    """The image runs as a number that is in no /etc/passwd."""

    def nameless() -> str:
        msg = "getpwuid(): uid not found: 65532"
        raise KeyError(msg)

    monkeypatch.setattr(getpass, "getuser", nameless)
    registry, logs_in = kopf.OperatorRegistry(), asyncio.Event()

    @kopf.on.login(registry=registry)
    async def log_in(**_: object) -> None:
        """It never ends, because Kopf would then look for the API server, and log that it cannot."""
        logs_in.set()
        await asyncio.Event().wait()

    watches = Watches(registry, kopf.OperatorSettings())
    await watches.start()
    await asyncio.wait_for(logs_in.wait(), 30)
    await watches.stop(5)
