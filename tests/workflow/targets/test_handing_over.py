"""A component takes objects from another one. tests/e2e/test_moving.py shows what happens to the objects themselves."""

from collections.abc import Mapping
from datetime import timedelta
from typing import Any
from unittest.mock import AsyncMock

import pytest

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.policy.plans.model import HelmStatus, Ref
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.manifest_comparison import as_helm_applies
from lockflight.ports.errors import RefusedError
from lockflight.ports.helm import HelmJob, Rendered
from lockflight.workflow.targets.deployers import pruning
from tests.workflow.faults import Killed, Strike
from tests.workflow.targets.test_drift import DETECT, drift, look
from tests.workflow.world import UAT, FakeWorld

Layout = dict[str, list[str]]
FIRST: Layout = {"api": [], "web": ["settings"]}


def _render(job: HelmJob) -> Rendered:
    data = {"greeting": job.values["greeting"]}
    names = job.values["names"]
    return Rendered(
        tuple({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": n}, "data": data} for n in names)
    )


async def _promote(world: FakeWorld, version: str, layout: Layout) -> str:
    release = await world.release(version, values={name: {"names": names} for name, names in layout.items()})
    return await world.promote(release, "uat")


async def _running(world: FakeWorld, **spec: Any) -> None:
    world.helm._render = _render
    await world.environment("uat", {**UAT, **DETECT, "exit": {"signOffs": [{"role": "business"}]}, **spec})
    promotion = await _promote(world, "1.0.0", FIRST)
    await world.settle()
    await world.sign_off(promotion, "bea")
    await world.settle()
    world.helm.calls.clear()


@pytest.mark.parametrize(
    ("layout", "calls"),
    [
        ({"api": ["settings"], "web": []}, [("rollback", "payments-web"), ("rollback", "payments-api")]),
        ({"site": ["settings"]}, [("rollback", "payments-web"), ("uninstall", "payments-site")]),
        ({"api": ["other"], "web": []}, [("rollback", "payments-api")]),
    ],
    ids=["to an earlier component", "renamed", "nothing moves"],
)
async def test_a_back_out_applies_the_giving_component_again(
    fake: FakeWorld, layout: Layout, calls: list[tuple[str, str]]
) -> None:
    await _running(fake)
    fake.helm.fail(f"payments-{next(iter(layout))}")
    promotion = await _promote(fake, "2.0.0", layout)
    await fake.settle()
    assert "every component is back at its last verified revision" in await fake.succeeded_message(promotion)
    assert fake.helm.calls[1:] == calls
    await look(fake)
    assert await drift(fake, "uat") == [], "the new revision is Lockflight's own"


async def test_a_dropped_object_that_may_not_be_deleted_stops_no_promotion(
    fake: FakeWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    await _running(fake)
    monkeypatch.setattr(pruning, "_delete_unused", AsyncMock(side_effect=RefusedError("may not delete")))
    promotion = await _promote(fake, "2.0.0", {"api": [], "web": []})
    await fake.settle()
    await fake.sign_off(promotion, "bea")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"
    assert reasons.REMOVAL_FAILED in fake.events.reasons


async def test_a_crash_while_a_renamed_component_is_backed_out_changes_nothing() -> None:
    async def failing() -> tuple[FakeWorld, str]:
        world = FakeWorld()
        await _running(world)
        world.helm.fail("payments-site")
        return world, await _promote(world, "2.0.0", {"site": ["settings"]})

    undisturbed, _ = await failing()
    await undisturbed.settle()
    for call in ("rollback payments-web", "uninstall payments-site"):
        world, promotion = await failing()
        world.faults.strike = Strike(undisturbed.faults.calls.index(call) + 1, "during")
        with pytest.raises(Killed):
            await world.settle()
        await world.restart()
        await world.advance(minutes=1)
        assert await world.phase(promotion) == "RolledBack", call
        newest = world.helm.history(world.target("uat"), "payments-web")[-1].revision
        assert (newest.revision > 1, newest.status) == (True, HelmStatus.DEPLOYED), call
        assert not world.helm.history(world.target("uat"), "payments-site"), call


async def test_an_object_that_a_held_release_has_taken_is_compared_with_that_one(fake: FakeWorld) -> None:
    await _running(fake, onFailure="Hold")
    fake.helm.fail("payments-next")
    promotion = await _promote(fake, "2.0.0", {"site": ["settings"], "next": []})
    greeting = ["2.0.0"]

    def live(namespace: str) -> Mapping[Ref, Mapping[str, Any]]:
        obj = {**fake.helm.live(namespace)[Ref("v1", "ConfigMap", "settings")], "data": {"greeting": greeting[0]}}
        return {ref_of(obj): as_helm_applies(obj, "payments-site", namespace)}

    await fake.settle()
    assert await fake.phase(promotion) == "Failed"
    fake.cluster.lives = live
    await look(fake)
    assert await drift(fake, "uat") == []
    assert not [change for change in fake.process.store.list(ChangeRequest) if change.status.findings]

    greeting[0] = "edited"
    fake.clock.advance(timedelta(hours=1))
    await look(fake)
    assert [row["count"] for row in await drift(fake, "uat")] == [1]


async def test_a_held_failure_names_what_is_still_there(fake: FakeWorld) -> None:
    await _running(fake, onFailure="Hold")
    fake.helm.mutate = lambda obj: as_helm_applies(obj, "payments-web", fake.target("uat"))
    fake.helm.fail("payments-next")
    promotion = await _promote(fake, "2.0.0", {"site": ["other"], "next": []})
    await fake.settle()
    assert "; still there from an earlier release: ConfigMap settings; left" in await fake.succeeded_message(promotion)


async def test_a_renamed_component_is_no_first_deployment(fake: FakeWorld) -> None:
    await _running(fake)
    fake.helm.fail("payments-site")
    promotion = await _promote(fake, "2.0.0", {"site": ["other"]})
    await fake.settle()
    message = await fake.succeeded_message(promotion)
    assert message.endswith("uninstalled, and the earlier ones still run: payments-api 1.0.0, payments-web 1.0.0")
