"""Random faults for a given time: ``python -m tests.on_demand.faults.soak MINUTES [SEED]``, or ``make soak``.

Several stacks release version after version, while the operator dies, loses answers, and is misled by its watches. At
the end, everything must have been deployed exactly once, and the audit trail must be complete.
"""

import asyncio
import random
import shutil
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path
from time import monotonic

from lockflight.devcluster.cluster import Cluster
from lockflight.devcluster.operator import install
from tests.e2e.operators import PEOPLE
from tests.on_demand.faults.audit import flaws
from tests.on_demand.faults.operator import CALM, Operator
from tests.on_demand.faults.proxy import Change, Fate, Weather
from tests.on_demand.faults.world import ClusterWorld
from tests.real import SAMPLE, push
from tests.trails import verify_records
from tests.waiting import MAX_WAIT
from tests.workflow.scenarios import repeated_revisions
from tests.workflow.world import INTEGRATION, SMOKE

STACKS = 4
_FAULTY = 0.1
"""The share of the operator's own requests that fail in bad phases."""
_FAULTS = ("kill", "lose", "refuse", "cut", "gone", "missed", "twice", "calm")
_OVERDUE_SECONDS = 90


class Storm:
    """Changes the faults every few seconds."""

    def __init__(self, operator: Operator, dice: random.Random) -> None:
        self._operator, self._dice = operator, dice
        self.faults: dict[str, int] = {}
        self._overdue: set[str] = set()

    async def blow(self, until: float) -> None:
        """Continue until then. Afterwards, the operator runs without faults."""
        while monotonic() < until:
            name = "paused" if self._overdue else self._dice.choice(_FAULTS)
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

    async def wait_for_success(self, world: ClusterWorld, promotion: str) -> None:
        """Wait for a promotion, and pause the faults once it is overdue.

        On a busy machine, one operator after another is killed before it has caught up. And if the promotion is really
        stuck, the next restart must not hide that.
        """
        success = asyncio.create_task(world.reaches(promotion, "Succeeded", _OVERDUE_SECONDS + MAX_WAIT))
        await asyncio.wait({success}, timeout=_OVERDUE_SECONDS)
        if not success.done():
            print(f"{promotion} is overdue: the faults pause until it has succeeded", flush=True)
            self._overdue.add(promotion)
        await success
        self._overdue.discard(promotion)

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


async def releases(world: ClusterWorld, storm: Storm, until: float) -> int:
    """Deploy one release after another. Returns the number of deployed releases."""
    await world.environment("integration", {**INTEGRATION, "exit": SMOKE})
    count = 0
    while monotonic() < until:
        promotion = await world.promote(await world.release(f"1.{count}.0"), "integration")
        await storm.wait_for_success(world, promotion)
        count += 1
    return count


async def soak(minutes: float, seed: int, folder: Path) -> int:
    """Returns the number of problems."""
    with ExitStack() as started:
        cluster = Cluster.up(folder / "state", people=PEOPLE)
        started.callback(cluster.down)
        install(cluster)
        push(cluster, SAMPLE, folder)
        # What the watches miss is found when everything is compared.
        operator = Operator(cluster, folder / "operator", LOCKFLIGHT_RESYNC_SECONDS="5")
        started.callback(operator.close)
        operator.start()
        operator.wait_leading()
        worlds = [ClusterWorld(operator, folder) for _ in range(STACKS)]
        dice = random.Random(seed)  # noqa: S311  nothing secret
        storm, until = Storm(operator, dice), monotonic() + 60 * minutes
        *counts, _ = await asyncio.gather(*(releases(world, storm, until) for world in worlds), storm.blow(until))
        problems = [problem for world in worlds for problem in _problems(world)]
        print(f"{sum(filter(None, counts))} releases in {STACKS} stacks, faults: {storm.faults}")
        print("\n".join(problems) or "no problems")
        return len(problems)


def _problems(world: ClusterWorld) -> list[str]:
    log = world.operator.cluster.audit_log
    assert log is not None
    found = [f"{each} was made twice" for each in repeated_revisions(world.revisions("integration"))]
    return [
        *found,
        *flaws(log, world, "integration"),
        *(str(flaw) for flaw in verify_records(world.stack, world.records())),
    ]


def main(arguments: list[str]) -> int:
    seed = int(arguments[1]) if arguments[1:] else int(monotonic())
    folder = Path(tempfile.mkdtemp(prefix="soak-"))
    print(f"seed {seed}; after a failure, the logs stay in {folder}", flush=True)
    if asyncio.run(soak(float(arguments[0]), seed, folder)):
        return 1
    shutil.rmtree(folder)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
