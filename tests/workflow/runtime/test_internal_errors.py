"""An exception in a reconciliation shows in that object's status, and stops nobody else."""

import json
from contextlib import suppress

import pytest

from lockflight.handlers import controller
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.runtime.keys import Key
from lockflight.workflow.targets.drift import compare
from tests.unit.cli.fakes import FakeApi, data, run
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

PROMOTION = "payments-1.0.0-production"


@pytest.fixture
def broken(fake, monkeypatch):
    """The names of the objects whose reconciliation raises. Like the work queue, the process goes on."""
    names, reconcile, process_key = set(), controller._reconcile_object, fake.process.process_key

    async def failing(deps, obj):
        if obj.metadata.name in names:
            raise ZeroDivisionError("hunter2")
        return await reconcile(deps, obj)

    async def going_on(key):
        with suppress(ZeroDivisionError):
            await process_key(key)

    monkeypatch.setattr(controller, "_reconcile_object", failing)
    monkeypatch.setattr(fake.process, "process_key", going_on)
    return names


async def marks(fake, kind, name):
    conditions = (await fake.status(kind, name))["conditions"]
    return [(each["status"], each["reason"]) for each in conditions if each["type"] == "Reconciled"]


@pytest.mark.parametrize(
    ("kind", "name"),
    [
        ("Promotion", PROMOTION),
        ("Release", "payments-1.0.0"),
        ("ChangeRequest", "chg-1"),
        ("Environment", "production"),
    ],
)
async def test_it_is_shown_without_its_text_until_a_reconciliation_succeeds(fake, broken, kind, name):
    broken.add(name)
    await fake.approved()
    assert await marks(fake, kind, name) == [("False", "InternalError")]
    assert "hunter2" not in json.dumps(fake.cluster.all_raw())
    api, said = FakeApi(*fake.cluster.all_raw()), f"{kind} {name}: an internal error (ZeroDivisionError in lockflight."
    assert said in run(api, "board").output
    for subject in (PROMOTION, "payments-1.0.0"):
        assert said in run(api, "why", subject).output
        assert data(run(api, "why", subject, "-o", "json"))["internalErrors"][0].startswith(said)
    assert said in run(api, "why", "chg-1").output
    broken.clear()
    await fake.restart()
    await fake.approve("chg-1", "bob")
    await fake.settle()
    assert (await marks(fake, kind, name), await fake.phase(PROMOTION)) == ([], "Succeeded")


async def test_the_next_operator_removes_it_from_a_promotion_that_has_ended(fake, broken):
    await fake.approved()
    await fake.settle()
    broken.add(PROMOTION)
    fake.process.add(Key("Promotion", "payments", PROMOTION))
    await fake.settle()
    assert await marks(fake, "Promotion", PROMOTION)
    broken.clear()
    await fake.restart()
    assert (await marks(fake, "Promotion", PROMOTION), await fake.phase(PROMOTION)) == ([], "Succeeded")


async def test_the_queue_gets_the_exception_even_if_it_cannot_be_shown(fake, broken, monkeypatch):
    async def unreachable(*_, **__):
        raise UnreachableError("away")

    broken.add(await fake.release("1.0.0"))
    await fake.watch()
    monkeypatch.setattr(fake.cluster, "patch_status", unreachable)
    with pytest.raises(ZeroDivisionError):
        await controller.reconcile(fake.process.deps, Key("Release", "payments", "payments-1.0.0"))


async def test_a_broken_promotion_does_not_keep_its_place_in_the_queue(fake, broken):
    await fake.freeze()
    await fake.approved()
    await fake.change("chg-2", await fake.release("1.1.0"))
    later = await fake.promote("payments-1.1.0", "production")
    await fake.settle()
    await fake.approve("chg-2")
    await fake.settle()
    broken.add(PROMOTION)
    await fake.delete("FreezeWindow", "stop")
    await fake.settle()
    assert await fake.phase(later) == "Succeeded"


async def test_a_broken_promotion_supersedes_nothing(fake, broken):
    await fake.freeze()
    await fake.environment("integration", INTEGRATION)
    higher = await fake.promote(await fake.release("2.0.0"), "integration")
    await fake.settle()
    broken.add(higher)
    await fake.delete("FreezeWindow", "stop")
    await fake.settle()
    lower = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    assert await fake.phase(lower) == "Succeeded"


async def test_a_broken_release_stops_no_other(fake, broken):
    await fake.environment("integration", {"tier": "Integration"})
    broken.add(await fake.release("2.0.0"))
    await fake.release("1.0.0")
    await fake.settle()
    assert await fake.running("integration") == {"app": "1.0.0"}


async def test_an_exception_in_a_comparison_does_not_end_the_operator(fake, monkeypatch):
    compared = []

    async def failing(_deps, environment, _compared):
        compared.append(environment.metadata.name)
        raise ZeroDivisionError

    await fake.approved()
    await fake.settle()
    monkeypatch.setattr(compare, "_compare_environment", failing)
    await compare.compare_namespace(fake.process.deps, fake.cluster.namespaces["payments-production"])
    assert compared == ["production"]


async def test_an_environment_that_is_deleted_while_a_release_is_reconciled_is_no_error(fake: FakeWorld) -> None:
    async def delete() -> None:
        await fake.delete("Environment", "production")
        await fake.watch()

    await fake.environment("production", PRODUCTION)
    await fake.release("1.0.0")
    fake.faults.meanwhile["patch Release payments-1.0.0"] = delete
    await fake.settle()
    assert not fake.faults.meanwhile
    assert (await fake.status("Release", "payments-1.0.0"))["digest"]
