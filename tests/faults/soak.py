"""Random faults for a given time: ``python -m tests.faults.soak MINUTES [SEED]``, or ``make soak``.

Several stacks release version after version, while the operator dies, loses answers, and is misled by its watches. At
the end, everything must have been deployed exactly once, and the audit trail must be complete.
"""

import asyncio
import random
import sys
import tempfile
from pathlib import Path
from time import monotonic

from lockflight.devcluster.cluster import Cluster
from lockflight.devcluster.operator import install
from lockflight.policy.audit.chain import verify_records
from tests.e2e.operators import PEOPLE
from tests.faults.audit import flaws
from tests.faults.operator import CALM, DEFAULT_LEASE, Operator
from tests.faults.proxy import Change, Fate, Weather
from tests.faults.world import ClusterWorld
from tests.real import SAMPLE, push
from tests.workflow.scenarios import repeated_revisions
from tests.workflow.world import INTEGRATION, SMOKE

STACKS = 4
_FAULTY = 0.1
"""The share of the operator's own requests that fail in bad phases."""


class Storm:
    """Changes the faults every few seconds."""

    def __init__(self, operator: Operator, dice: random.Random) -> None:
        self._operator, self._dice = operator, dice
        self.faults: dict[str, int] = {}

    async def blow(self, until: float) -> None:
        """Continue until then. Afterwards, the operator runs without faults."""
        while monotonic() < until:
            name = self._dice.choice(["kill", "lose", "refuse", "cut", "gone", "missed", "twice", "calm"])
            self.faults[name] = self.faults.get(name, 0) + 1
            if name == "kill":
                await asyncio.sleep(self._dice.random() * 2)
                await asyncio.to_thread(self._operator.kill)
            else:
                self._operator.proxy.weather = self._weather(name)
                await asyncio.sleep(2 + self._dice.random() * 4)
            await self.revive()
        self._operator.proxy.weather = CALM
        await self.revive()

    async def revive(self) -> None:
        """Restart the operator if it has ended, like a kubelet."""
        if not self._operator.is_running:
            await asyncio.to_thread(self._operator.restart)

    def _weather(self, name: str) -> Weather:
        match name:
            case "lose" | "refuse":
                return Weather(
                    fate=lambda change: self._fate(change, name), status=self._dice.choice([409, 429, 500, 503])
                )
            case "cut":
                return Weather(cut_after=self._dice.randint(1, 5))
            case "gone":
                return Weather(gone_after=self._dice.randint(1, 5))
            case "missed":
                return Weather(events=lambda _, line: [line] if self._dice.random() > 0.5 else [])
            case "twice":
                return Weather(events=lambda _, line: [line, line])
            case _:
                return CALM

    def _fate(self, change: Change, name: str) -> Fate:
        if change.by_helm or self._dice.random() > _FAULTY:
            return "pass"
        return "lose" if name == "lose" else "refuse"


async def releases(world: ClusterWorld, until: float) -> int:
    """Deploy one release after another. Returns the number of deployed releases."""
    await world.environment("integration", {**INTEGRATION, "exit": SMOKE})
    count = 0
    while monotonic() < until:
        promotion = await world.promote(await world.release(f"1.{count}.0"), "integration")
        await world.reaches(promotion, "Succeeded", 300)
        count += 1
    return count


async def soak(minutes: float, seed: int) -> int:
    """Returns the number of problems."""
    with tempfile.TemporaryDirectory(prefix="soak-") as name:
        folder = Path(name)
        cluster = Cluster.up(folder / "state", people=PEOPLE)
        operator = None
        try:
            install(cluster)
            push(cluster, SAMPLE, folder)
            # What the watches miss is found when everything is compared.
            operator = Operator(cluster, folder / "operator", LOCKFLIGHT_RESYNC_SECONDS="5", **DEFAULT_LEASE)
            operator.start()
            operator.wait_leading()
            worlds = [ClusterWorld(operator, folder) for _ in range(STACKS)]
            dice = random.Random(seed)  # noqa: S311  nothing secret
            storm, until = Storm(operator, dice), monotonic() + 60 * minutes
            *counts, _ = await asyncio.gather(*(releases(world, until) for world in worlds), storm.blow(until))
            problems = [problem for world in worlds for problem in _problems(world)]
            print(f"{sum(filter(None, counts))} releases in {STACKS} stacks, faults: {storm.faults}, seed {seed}")
            print("\n".join(problems) or "no problems")
            return len(problems)
        finally:
            if operator is not None:
                operator.close()
            cluster.down()


def _problems(world: ClusterWorld) -> list[str]:
    log = world.operator.cluster.audit_log
    assert log is not None
    found = [f"{each} was made twice" for each in repeated_revisions(world.revisions("integration"))]
    return [
        *found,
        *flaws(log, world, "integration"),
        *(str(flaw) for flaw in verify_records(world.stack, world.records())),
    ]


if __name__ == "__main__":
    chosen = int(sys.argv[2]) if len(sys.argv) > 2 else int(monotonic())
    sys.exit(min(1, asyncio.run(soak(float(sys.argv[1]), chosen))))
