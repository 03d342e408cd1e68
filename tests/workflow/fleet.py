"""A company whose teams have several services, all on train 2027.02, which has just had its cut-off."""

from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path

from tests.workflow.bank import BOARD
from tests.workflow.company import Company
from tests.workflow.process import Process

SMALL = {"shop": ("api", "ledger", "web"), "cards": ("issuer",)}
RAISE = "train raise --assessment 'tested in UAT' --security-impact none"


class Fleet(Company):
    """Train 2027.02 has its cut-off on February 15, UAT on the 16th, and production on the 23rd and 24th."""

    def __init__(self, folder: Path, services: Mapping[str, Sequence[str]]) -> None:
        teams = [f"{team}={','.join(names)}" for team, names in services.items()]
        super().__init__(folder, "2027-01-11T09:00", "--first-release", "2027-01-26", teams=teams)
        self.services = services

    def start(self) -> Process:
        process = super().start()
        # Many services take many passes.
        process.settle = partial(process.settle, 5000)
        return process

    async def build_all(self, version: str, specs: Mapping[str, Mapping[str, object]] | None = None) -> None:
        """CI creates a release of each service, which goes to System test by itself."""
        for team, names in self.services.items():
            with self.team(team):
                for name in names:
                    await self.build(name, version, **(specs or {}).get(name, {}))

    def approve_changes(self) -> None:
        """The board approves each change that waits for it."""
        for raw in self.cluster.all_raw():
            if raw["kind"] == "ChangeRequest" and raw["status"].get("missingApprovals"):
                self.decide("ChangeRequest", raw["metadata"]["namespace"], raw["metadata"]["name"], *BOARD)

    async def through_uat(self, day: str) -> None:
        await self.run("quinn", "train sign-off -A --role qa")
        await self.run("jo", "train promote -A --env uat")
        await self.until(day)
        await self.run("bea", "train sign-off -A --role business")

    async def to_production(self, options: str = "") -> None:
        """Everything is raised, approved, and promoted, and waits for the train's time."""
        await self.run("jo", f"{RAISE} -A {options}")
        self.approve_changes()
        await self.run("jo", "train promote -A --env production")

    def in_production(self) -> dict[str, str]:
        """The version of each service."""
        environments = (self.cluster.raw("Environment", team, "production") for team in self.services)
        return {
            row["application"]: row["version"] for each in environments for row in each["status"].get("targets", ())
        }


_LIVE: list[Fleet] = []


async def small_fleet(folder: Path) -> Fleet:
    """February 1, with 1.0.0 of the ``SMALL`` services in production, and their changes closed."""
    if not _LIVE:
        fleet = Fleet(folder, SMALL)
        await fleet.settle()
        await fleet.approve_rules()
        await fleet.build_all("1.0.0")
        await fleet.through_uat("2027-01-20")
        await fleet.to_production()
        await fleet.until("2027-01-26")
        await fleet.run("carl", "train review -A --role cab --summary 'It went well.'")
        await fleet.until("2027-02-01")
        _LIVE.append(fleet)
    return await _LIVE[0].copy()
