"""Which Helm actions wait for others."""

import asyncio
import sys
from collections.abc import Callable, Sequence
from datetime import timedelta
from pathlib import Path
from typing import cast

import pytest

from lockflight.adapters import helm as module
from lockflight.adapters.api_client import KubeClient
from lockflight.adapters.clock import SystemClock
from lockflight.adapters.helm import HelmCli
from lockflight.adapters.helm_program import HelmEnvironment
from lockflight.adapters.process import Finished
from tests.waiting import until

TIMEOUT = timedelta(minutes=5)


class Program:
    """Stands for the helm program and for its storage, which is empty. Its tests go on until the end."""

    def __init__(self) -> None:
        self.begun: list[str] = []

    async def act(self, args: Sequence[str], *, before: Callable[[], None], **_: object) -> Finished:
        before()
        self.begun.append(args[0])
        if args[0] == "test":
            await asyncio.Event().wait()
        return Finished(0, b"REVISION: 2\n", "")

    async def latest(self, *_: object, **__: object) -> None:
        """No revision."""

    async def recorded(self, *_: object) -> None:
        """No revision."""

    def note_change(self, *_: object) -> None:
        """Nothing is remembered."""


async def test_a_release_that_the_gates_let_through_does_not_wait_for_tests(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Meanwhile, a freeze could begin, or somebody could withdraw an approval."""
    program = Program()
    for name in ("HelmCommands", "HelmStorage"):
        monkeypatch.setattr(module, name, lambda *_: program)
    environment = HelmEnvironment(tmp_path, "none")
    helm = HelmCli(sys.executable, environment, cast("KubeClient", None), SystemClock(), concurrency=1)
    test = asyncio.create_task(helm.test("shop-integration", "shop-app", TIMEOUT))
    await until(lambda: program.begun == ["test"])
    async with asyncio.timeout(30):
        await helm.rollback("shop-production", "shop-app", 1, TIMEOUT)
    assert program.begun == ["test", "rollback"]
    test.cancel()
