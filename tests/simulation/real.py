"""The stage on a real API server, with real Helm, and what of a history can be played there."""

import asyncio
import json
from dataclasses import replace
from typing import Any

from lockflight.api.common import EDITORS_ANNOTATION
from lockflight.api.kinds import BY_NAME
from tests.simulation.history import History, Step
from tests.simulation.judge.model import Model, Place, Rules
from tests.simulation.stage import Manifest, Stage
from tests.simulation.witness import Witness
from tests.workflow.world import RealWorld

_PORTABLE = (
    *("release", "scan", "hold_release", "change", "approve", "decide", "edit_change", "hold_change", "cancel"),
    *("review", "promote", "back_out", "abort", "freeze", "lift", "hold_production"),
)
_NOT_PORTABLE = ("bulk", "schedule", "minutes")
"""Arguments that need the root namespace, which all tests share, or depend on how fast the test runs."""


def portable(history: History) -> History:
    """Without what needs a clock that jumps, broken things, or other systems."""
    rules = Rules(quorum=history.rules.quorum, smoke_test=history.rules.smoke_test, emergency_role="cab")
    steps = (
        Step(step.action, {name: value for name, value in step.arguments.items() if name not in _NOT_PORTABLE})
        for step in history.steps
        if step.action in _PORTABLE
    )
    return replace(history, rules=rules, steps=tuple(steps))


class RealStage(Stage):
    world: RealWorld

    def __init__(self, world: RealWorld, model: Model) -> None:
        super().__init__(world, model, Witness)
        self.objects = {}
        self.witness.attach(world.process)

    async def _look(self) -> None:
        objects = await self.world.objects()
        self.world.process.list_objects(objects)
        self.objects = {(each.kind, self.stack, each.metadata.name): each.dump() for each in objects}

    async def write(self, manifest: Manifest) -> None:
        await self.world.write(manifest)
        await self._look()

    async def edit(self, manifest: Manifest, by: str = "jo", **fields: Any) -> None:
        """As a patch: a whole object would also set the defaults, and many fields cannot be changed."""
        patch = {"metadata": {"annotations": {EDITORS_ANNOTATION: by}}, "spec": fields}
        resource, name = f"{BY_NAME[manifest['kind']].plural}.lockflight.dev", manifest["metadata"]["name"]
        arguments = ("patch", resource, name, "-n", self.stack, "--type=merge", "-p", json.dumps(patch))
        await asyncio.to_thread(self.world._cluster.kubectl, *arguments)
        await self._look()

    async def append(self, manifest: Manifest, field: str, entry: Manifest) -> None:
        entries = [*manifest["status"].get(field, ()), entry]
        await self.world.write_status(manifest["kind"], manifest["metadata"]["name"], {field: entries})
        await self._look()

    async def create_namespace(self, place: Place, tier: str) -> None:
        await self.world.create_target_namespace(place.environment, tier, self.stack)

    async def runs(self, place: Place) -> dict[str, str]:
        return await self.world.running(place.environment)

    async def settle(self) -> None:
        await self.work()
        await self._look()
