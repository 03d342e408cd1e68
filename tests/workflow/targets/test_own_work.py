"""What Lockflight did itself is no finding, whenever it is compared. One finding causes one alert."""

import asyncio
import copy
from collections.abc import Mapping
from typing import Any

import pytest

from lockflight.api.changerequest import ChangeRequest
from lockflight.ports.errors import UnreachableError
from lockflight.ports.operator import Severity
from tests.comparing import compare_targets
from tests.workflow.promotions.test_external import EXTERNAL
from tests.workflow.targets.test_drift import DETECT, look, scaled
from tests.workflow.test_notifications import notifier
from tests.workflow.world import SMOKE, UAT, FakeWorld


def _image(version: str) -> dict[str, str]:
    return {"image": f"registry.example/app@sha256:{version[0] * 64}"}


async def _promote(world: FakeWorld, version: str) -> str:
    return await world.promote(
        await world.release(version, values={"db": _image(version), "app": _image(version)}), "uat"
    )


async def _running(world: FakeWorld, **spec: Any) -> None:
    await world.environment("uat", {**UAT, **DETECT, "exit": {**SMOKE, "signOffs": [{"role": "business"}]}, **spec})
    promotion = await _promote(world, "1.0.0")
    await world.settle()
    await world.sign_off(promotion, "bea")
    await world.settle()
    await look(world)


def _findings(world: FakeWorld) -> list[str]:
    return [f"{f.object}: {f.what}" for c in world.process.store.list(ChangeRequest) for f in c.status.findings]


def _warnings(world: FakeWorld) -> list[str]:
    return [e.reason for e in world.events.events if (e.kind, e.severity) == ("Environment", Severity.WARNING)]


def _edited(obj: Mapping[str, Any]) -> Mapping[str, Any]:
    """Three fields of one object."""
    changed: dict[str, Any] = copy.deepcopy(dict(obj))
    if obj["metadata"]["name"] == "payments-db":
        changed["spec"]["template"]["spec"]["containers"][0] |= {**_image("9"), "command": ["sh"], "args": ["-i"]}
    return changed


async def test_half_of_a_release_that_failed_and_is_held_is_no_finding_but_a_change_to_it_is(fake: FakeWorld) -> None:
    await _running(fake, onFailure="Hold")
    fake.helm.fail("payments-app")
    promotion = await _promote(fake, "2.0.0")
    await fake.settle()
    assert await fake.phase(promotion) == "Failed"
    await look(fake)
    assert (_findings(fake), _warnings(fake)) == ([], [])

    fake.helm.mutate = _edited
    await look(fake)
    assert f"promoted was {_image('2')['image']}" in " ".join(_findings(fake))


async def test_a_release_that_waits_for_an_external_step_is_no_finding_but_a_change_to_it_is(fake: FakeWorld) -> None:
    await _running(fake)
    db, app = ({"name": name, "chart": fake.chart(), "values": _image("2")} for name in ("db", "app"))
    await fake.promote(await fake.release("2.0.0", components=[db, {"name": "step", "external": EXTERNAL}, app]), "uat")
    await fake.settle()
    await look(fake)
    assert _findings(fake) == []

    fake.helm.mutate = _edited
    await look(fake)
    assert len(_findings(fake)) == 3


async def test_a_deployment_that_the_next_operator_has_not_resumed_yet_is_no_finding(fake: FakeWorld) -> None:
    await _running(fake)
    fake.helm.hang("payments-app")
    await _promote(fake, "2.0.0")
    deployment = asyncio.ensure_future(fake.settle())
    while not fake.helm.hanging("payments-app"):  # noqa: ASYNC110 - it only lets the other task run
        await asyncio.sleep(0)
    deployment.cancel()
    await asyncio.wait([deployment])
    fake.process = fake.start()
    await fake.watch()
    await compare_targets(fake.process.deps)
    assert _findings(fake) == []


async def test_objects_that_were_read_before_a_deployment_are_not_compared_with_it(fake: FakeWorld) -> None:
    await _running(fake, drift={"mode": "Detect", "interval": "1m"}, onFailure="Hold")
    fake.helm.fail("payments-app")
    revisions = fake.helm.revisions

    async def deploy_first(*arguments: Any, **options: Any) -> Any:
        del fake.helm.revisions
        await _promote(fake, "2.0.0")
        await fake.settle()
        return await revisions(*arguments, **options)

    fake.helm.revisions = deploy_first  # type: ignore[method-assign]
    await look(fake)
    assert len(fake.helm.history(fake.target("uat"), "payments-db")) == 2
    assert (_findings(fake), _warnings(fake)) == ([], [])


async def test_a_change_to_several_fields_is_one_alert_also_after_a_restart(fake: FakeWorld) -> None:
    post = await notifier(fake, news=["Unauthorized"])
    await _running(fake)
    fake.helm.mutate = _edited
    await look(fake)
    assert (len(_findings(fake)), _warnings(fake)) == (3, ["Unauthorized"])
    for _ in range(2):
        await post.later(seconds=61)
        await post.later(seconds=61)
        await post.restart()
        await look(fake)
    assert fake.notify.titles == [["Unauthorized change in uat: Deployment payments-db"]]
    assert _warnings(fake) == ["Unauthorized"]


async def test_drift_that_could_not_be_seen_for_a_while_is_the_same_finding(
    fake: FakeWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    await _running(fake, drift={"mode": "Detect", "interval": "1m"})
    fake.helm.mutate = scaled()
    await look(fake)
    before = _findings(fake)

    async def unreachable(*_: object, **__: object) -> None:
        msg = "no answer"
        raise UnreachableError(msg)

    with monkeypatch.context() as patch:
        patch.setattr(fake.helm, "revisions", unreachable)
        await look(fake)
    await look(fake)
    assert (len(before), _findings(fake)) == (2, before)
