"""An execution that errors interrupt says why, and ends unless it waits for an outage."""

from contextlib import suppress
from datetime import timedelta

import pytest

from lockflight.ports.errors import GoneError, RefusedError, UnreachableError
from tests.workflow.world import INTEGRATION, FakeWorld


async def deploying(fake: FakeWorld, monkeypatch: pytest.MonkeyPatch, error: Exception, *actions: str) -> str:
    """A promotion of 1.1.0 over 1.0.0, for which these actions of Helm raise the error."""

    async def fail(*_: object, **__: object) -> None:
        raise error

    verified = {"verification": [{"name": "smoke", "helmTest": {}}]}
    await fake.environment("integration", {**INTEGRATION, "timeout": "90s", "exit": verified})
    await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    for action in actions:
        monkeypatch.setattr(fake.helm, action, fail)
    promotion = await fake.promote(await fake.release("1.1.0"), "integration")
    with suppress(KeyError):
        await fake.settle()
    return promotion


async def test_a_refusal_is_not_tried_again(fake: FakeWorld, monkeypatch: pytest.MonkeyPatch) -> None:
    promotion = await deploying(fake, monkeypatch, RefusedError("pods is forbidden"), "test")
    assert await fake.phase(promotion) == "RolledBack"
    assert "pods is forbidden" in await fake.succeeded_message(promotion)


async def test_an_outage_shows_its_cause_and_the_way_out(fake: FakeWorld, monkeypatch: pytest.MonkeyPatch) -> None:
    promotion = await deploying(fake, monkeypatch, UnreachableError("no answer"), "upgrade")
    await fake.advance(minutes=10)
    status = await fake.status("Promotion", promotion)
    assert status["phase"] == "Deploying"
    assert status["waitsFor"] == (
        f"cannot continue yet: no answer; it is tried again until you run lockflight -n {fake.stack} abort {promotion}"
    )
    monkeypatch.undo()
    await fake.advance(seconds=31)
    assert await fake.phase(promotion) == "Succeeded"


async def test_an_abort_ends_it_even_if_nothing_can_be_rolled_back(
    fake: FakeWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    promotion = await deploying(fake, monkeypatch, UnreachableError("no answer"), "test", "rollback")
    await fake.edit("Promotion", promotion, abort=True)
    await fake.advance(seconds=31)
    assert "and then ends" in (await fake.status("Promotion", promotion))["waitsFor"]
    await fake.advance(seconds=60)
    assert await fake.phase(promotion) == "Aborted"
    assert "no answer; left as it is" in await fake.succeeded_message(promotion)


@pytest.mark.parametrize(
    ("error", "cause"),
    [(GoneError("no such kind"), "no such kind"), (KeyError("secret"), "an error in Lockflight (KeyError)")],
)
async def test_any_other_error_ends_it_after_the_timeout_and_the_fix_gets_through(
    fake: FakeWorld, monkeypatch: pytest.MonkeyPatch, error: Exception, cause: str
) -> None:
    promotion = await deploying(fake, monkeypatch, error, "test")
    assert cause in (await fake.status("Promotion", promotion))["waitsFor"]
    fake.clock.advance(timedelta(seconds=91))
    with suppress(KeyError):
        await fake.restart()
        await fake.settle()
    assert await fake.phase(promotion) == "Failed"
    assert cause in await fake.succeeded_message(promotion)

    monkeypatch.undo()
    fix = await fake.promote(await fake.release("1.2.0"), "integration")
    await fake.settle()
    assert await fake.phase(fix) == "Succeeded"
