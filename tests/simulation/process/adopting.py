"""A service already runs, and people adopt it, or try to get something else in that way."""

import hashlib

from tests.simulation.judge.model import PRODUCTION
from tests.simulation.judge.process.facts import PATH
from tests.simulation.process.watching import Watchers

_APPLICATION = "payments"


class Adopters(Watchers):
    def _new_values(self) -> dict[str, str]:
        digest = hashlib.sha256(f"by hand {next(self._numbers)}".encode()).hexdigest()
        return {"image": f"registry.example/app@sha256:{digest}"}

    async def deploy_by_hand(self, environment: str = PRODUCTION) -> str | None:
        """The old pipeline works until Lockflight has started there."""
        target = self.model.targets[_APPLICATION, environment]
        if target.started or self.stage.is_interrupted:
            return None
        target.by_hand = self._new_values()
        await self.stage.world.install_by_hand(f"{_APPLICATION}-{environment}", f"{_APPLICATION}-app", target.by_hand)
        return f"plain Helm deploys to {environment}"

    async def describe(self, release: str, environment: str = PRODUCTION, is_true: bool = True) -> str | None:
        """Create a release that says what runs. Lower environments have higher versions."""
        if release in self.labels:
            return None
        target, version = self.model.targets[_APPLICATION, environment], f"1.{PATH[::-1].index(environment)}.0"
        values = target.runs.values if target.runs else target.by_hand
        component = {
            "name": "app",
            "releaseName": f"{_APPLICATION}-app",
            "chart": self.stage.world.chart(),
            "values": values if values and is_true else self._new_values(),
            "reversible": True,
        }
        name = f"{_APPLICATION}-{version}-adopted-{next(self._numbers)}"
        spec = {"application": _APPLICATION, "version": version, "adopts": environment, "components": [component]}
        await self.stage.create("Release", name, spec)
        self.labels[release] = self.model.releases[name]
        await self.stage.settle()
        return f"jo says {'truly' if values and is_true else 'falsely'} that {environment} runs {name}"
