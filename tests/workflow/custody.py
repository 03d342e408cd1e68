"""A production that requires reviews, with the commands of its auditor."""

import asyncio
import json
from collections.abc import Callable, Mapping
from datetime import timedelta
from pathlib import Path
from typing import Any

from click.testing import Result

from lockflight.api.auditrecord import AuditRecord
from lockflight.insight.audit import packs as audit
from lockflight.policy.audit.chain import hash_of
from lockflight.workflow.audit.helm_comparison import RecordComparer
from tests import trails
from tests.unit.cli.fakes import NOW, Clock, run
from tests.workflow.changes.test_emergency import RULE
from tests.workflow.reviews import GitWorld
from tests.workflow.terminal import reading
from tests.workflow.world import PRODUCTION

QUARTER = "2026-Q4"


class Audited(GitWorld):
    """alice approves the changes."""

    def production(self, **entry: Any) -> dict[str, Any]:
        control = {**PRODUCTION["changeControl"], "emergency": RULE}
        return {**PRODUCTION, "changeControl": control, "entry": self.entry(**entry)}

    async def propose(self, release: str, name: str | None = None, strategy: str = "Manual", **change: Any) -> str:
        """Raise a change for the release. Returns its name."""
        self.world.clock.advance(timedelta(minutes=1))
        name = await self.world.change(name or f"chg-{release}", release, strategy, **change)
        await self.settle()
        return name

    async def deploy(self, release: str, name: str | None = None, *, by: str = "alice", **change: Any) -> str:
        """Take a release to production under a change of its own. Returns the phase of the promotion."""
        name = await self.propose(release, name, **change)
        await self.world.promote(release, "production", name=name, changeRequestRef={"name": name})
        await self.settle()
        await self.world.approve(name, by)
        await self.settle()
        return await self.world.phase(name)

    async def ship(self, version: str, **spec: Any) -> str:
        """Release the head of main, and deploy it. Returns the release."""
        release = await self.release(version, **spec)
        assert await self.deploy(release) == "Succeeded", await self.world.succeeded_message(f"chg-{release}")
        return release

    async def roll_back(self, release: str, change: str) -> None:
        """Back out of a change."""
        self.world.clock.advance(timedelta(minutes=1))
        await self.world.promote(
            release, "production", name="back", action="Rollback", changeRequestRef={"name": change}
        )
        await self.settle()
        assert await self.world.phase("back") == "Succeeded", await self.world.succeeded_message("back")

    async def compare(self) -> None:
        """Let the operator compare its records with Helm's storage, as it does after an hour."""
        await self.world.advance(hours=2)
        await RecordComparer(self.world.process.deps, self.world.process.deps.audit).round()

    async def command(self, *arguments: str, without: Mapping[str, str] = {}) -> Result:
        """Run a command as somebody who may not read Secrets. ``without`` hides records, by a field of their spec."""
        api = reading(self.world)
        for key, raw in self.world.cluster.stored().items():
            if any(raw["spec"].get(field) == value for field, value in without.items()):
                del api.objects[key]
        clock = Clock()
        clock.time = self.world.clock.now()
        return await asyncio.to_thread(run, api, *arguments, clock=clock)

    async def report(self, *period: str) -> dict[str, Any]:
        """What ``audit custody`` says about a complete trail, with ``exitCode``."""
        await self.compare()
        result = await self.command("audit", "custody", *(period or [QUARTER]), "-o", "json")
        told = json.loads(result.stdout)
        assert told["findings"] == []
        return {**told, "exitCode": result.exit_code}


def brought(report: Mapping[str, Any]) -> list[tuple[str, list[str]]]:
    """The version and the commits of each deployment."""
    return [(each["version"], [commit["id"] for commit in each["commits"]]) for each in report["deployments"]]


def with_own(bank: GitWorld, *deployments: tuple[str, list[str]]) -> list[tuple[str, list[str]]]:
    """What ``brought`` says of deployments with these first parents."""
    return [(version, bank.repository.with_own(*merges)) for version, merges in deployments]


def exceptions(report: Mapping[str, Any]) -> list[tuple[str, str]]:
    """Kind and details, without those that only say where the rules begin."""
    expected = ("StartingCommit", "NotChecked")
    return [(each["kind"], each["details"]) for each in report["exceptions"] if each["kind"] not in expected]


def forge(
    files: Mapping[str, bytes],
    target: Path,
    edit: Callable[[str], str] = str,
    documents: Mapping[str, bytes] | None = None,
) -> Path:
    """Write a pack with other facts or signed documents, and compute all of its hashes again."""
    chains: dict[str, list[AuditRecord]] = {}
    for chain in audit.chains_of(files, hold=lambda record: record):
        previous = chain.after.hash
        for record in chain.records:
            spec = record.spec.with_fields(facts=json.loads(edit(json.dumps(record.spec.facts))), previous=previous)
            previous = hash_of(spec)
            chains.setdefault(chain.stack, []).append(record.with_fields(spec=spec.with_fields(hash=previous)))
    if documents is None:
        documents = {name: content for name, content in files.items() if name.startswith("signatures/")}
    trails.write_pack(target, trails.pack(chains, {}, "", NOW, audit.scope_of(files), other_files=documents))
    return target
