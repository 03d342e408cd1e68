"""Later decisions: a train is held, and a service is dropped from it, retired, handed over, or renamed."""

from tests.simulation.judge.model import PRODUCTION
from tests.simulation.judge.process.facts import Stop
from tests.simulation.process.adopting import Adopters
from tests.simulation.process.terminal import run_as


class Steerers(Adopters):
    async def _command(self, person: str, line: str) -> bool:
        """Returns whether it has reported success."""
        if self.stage.is_interrupted:
            return False
        await self.up_to_date()
        return (await run_as(self.stage, person, f"lockflight -n {self.stage.stack} {line}")).exit_code == 0

    # Trains

    def _next_train(self) -> int:
        """The one that is meant if nobody names a train."""
        return self.model.calendar.not_missed(0, self.stage.now())

    async def _stop(self, line: str, application: str = "") -> str | None:
        """If the command reports success, the judge takes it at its word. Returns the name of the train."""
        train, before = self._next_train(), self._freezes()
        standing = (each for each in self.model.stops if not each.is_over)
        if any((each.train, each.application) == (train, application) for each in standing):
            return None
        if not await self._command("rita", f"train {line} --reason 'No go'"):
            return None
        self.model.stops.append(Stop(train, application, tuple(sorted(self._freezes() - before))))
        return self.model.calendar.train(train).name

    def _freezes(self) -> set[str]:
        return {each["metadata"]["name"] for each in self.stage.all("FreezeWindow")}

    async def hold_train(self) -> str | None:
        train = await self._stop("hold")
        return train and f"rita holds train {train}"

    async def drop(self, release: str) -> str | None:
        facts = self._existing(release)
        train = facts and await self._stop(f"drop {facts.called}", facts.application)
        return train and f"rita drops {facts.called} from train {train}"

    async def unhold_train(self) -> str | None:
        hold = next((each for each in self.model.stops if not each.application and not each.is_over), None)
        if hold is None or self.stage.is_interrupted:
            return None
        await self.up_to_date()
        hold.is_over, name = True, self.model.calendar.train(hold.train).name
        is_accepted = await self._command(
            "rita", f"train unhold{f' --train {name}' * (hold.train != self._next_train())}"
        )
        self.model.expect(28, "the end of a hold", is_accepted, f"the hold of train {name} cannot be ended")
        return f"rita ends the hold of train {name}"

    # Services

    async def remove(self, release: str, environment: str = PRODUCTION, keep_running: bool = False) -> str | None:
        """The service of that release. In production, this raises a change for what runs there."""
        if (facts := self.labels.get(release)) is None:
            return None
        target = self.model.target(facts, environment)
        if target.runs is None or target.left:
            return None
        options = f"--env {environment} --reason Gone --assessment Small{' --keep-running' * keep_running}"
        if not await self._command("jo", f"remove {target.runs.called} {options}"):
            return None
        return f"jo asks to {'hand over' if keep_running else 'remove'} {target.runs.called} in {environment}"

    async def upgrade_by_hand(self, release: str) -> str | None:
        """Those who have taken the service over deploy it themselves."""
        if (facts := self.labels.get(release)) is None:
            return None
        target, service = self.model.target(facts, PRODUCTION), facts.application
        if target.runs is None or not target.left or target.started[-1] is not target.left:
            return None
        self.stage.world.helm.upgrade_by_hand(f"{service}-{PRODUCTION}", f"{service}-app", **self._new_values())
        return f"plain Helm upgrades {service} in production"

    async def rename(self) -> str | None:
        service, name = self.model.settings.applications[0], self.model.settings.later_name
        if not name or service in self.new_names:
            return None
        self.new_names[service] = name
        return f"from now on, CI releases {service} as {name}"

    async def release_again(self, release: str, of: str) -> str | None:
        """The same version with the same content, under the new name of its service."""
        old = self.labels.get(of)
        called = old and self.new_names.get(old.application)
        if not called or old.called == called or old.base or release in self.labels:
            return None
        name = f"{called}-{old.spec['version']}"
        await self.stage.create("Release", name, old.spec | {"application": called})
        self.labels[release] = self.model.releases[name]
        await self.stage.settle()
        return f"CI releases {old.name} again, as {name}"
