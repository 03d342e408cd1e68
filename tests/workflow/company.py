"""A company under the rules that ``process init`` writes, with the real chart and the operator in memory."""

import io
import itertools
import pickle
import shlex
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import cache, wraps
from pathlib import Path
from types import FunctionType
from typing import Any, Self

from pydantic import BaseModel

from lockflight.api.promotion import Phase, Promotion
from lockflight.cli.rules.stack import render_stack
from lockflight.policy.common.object_names import numbered
from lockflight.policy.promotions.external_steps import running_verifications
from tests.documents import parsed
from tests.unit.charts import helm
from tests.unit.cli.fakes import Clock, FakeApi, data, run
from tests.workflow.bank import BOARD, Bank
from tests.workflow.played_once import copy_of
from tests.workflow.terminal import run_as
from tests.workflow.world import ROOT, FakeWorld

HELM = str(helm.HELM)
TESTS = frozenset({"regression", "performance", "security"})
BERLIN = ("--time-zone", "Europe/Berlin", "--country", "DE")


def beginning(step: Callable[..., Awaitable[Any]]) -> Callable[..., Awaitable[Any]]:
    """For a step with which many tests begin. It is played once for all companies that come straight from ``live``.

    Unlike with ``played_once``, that holds across modules. Any other company plays it itself.
    """
    played: dict[str, tuple[Company, Any]] = {}

    @wraps(step)
    async def play(company: Company, *arguments: Any, **options: Any) -> Any:
        teams, state = vars(company).pop("_handed_out", (None, None))
        if state is None or state != _state_of(company):
            return await step(company, *arguments, **options)
        if (key := repr((teams, arguments, options))) not in played:
            original = await company.copy()
            original._handed_out = teams, _state_of(original)
            played[key] = original, await step(original, *arguments, **options)
        original, result = played[key]
        vars(company).update(vars(await original.copy()), folder=company.folder)
        return result

    return play


def _state_of(company: Company) -> bytes:
    """All that a test can have changed around the operator."""

    class Pickler(pickle.Pickler):
        def reducer_override(self, obj: object) -> Any:
            return (int, (id(obj),)) if isinstance(obj, FunctionType | itertools.count | BaseModel) else NotImplemented

    parts = {name: part for name, part in vars(company).items() if name not in ("process", "metrics", "_handed_out")}
    Pickler(written := io.BytesIO()).dump(parts)
    return written.getvalue()


class Company(Bank):
    """A company that has applied its new process. Its CI reports every test as passed, except the ``unreported``."""

    def __init__(
        self, folder: Path, now: str, *options: str, teams: Sequence[str] = ("payments",), place: Sequence[str] = BERLIN
    ) -> None:
        FakeWorld.__init__(self)
        stacks = [team.partition("=")[0] for team in teams]
        self.folder, self.stack = folder, stacks[0]
        self.unreported: set[str] = set()
        self.clock.move_to(datetime.fromisoformat(now).replace(tzinfo=UTC))
        named = (f"--team={team}" for team in teams)
        self.process_command("init", *named, *place, *options, "--offline", "--helm", HELM)
        self.apply_text((folder / "rules.yaml").read_text())
        for stack in stacks:
            self.apply_text(_rendered_stack((folder / f"teams/{stack}.yaml").read_text()))

    @contextmanager
    def team(self, name: str) -> Iterator[None]:
        """Within the block, all steps and questions are about that team's stack and its application."""
        before, self.stack = self.stack, name
        try:
            yield
        finally:
            self.stack = before

    async def run(self, person: str, line: str, *, exit_code: int | None = 0) -> str:
        """Run a command line as that person, and let the operator work. Returns all that it printed.

        An ``exit_code`` of None accepts any.
        """
        result = await run_as(self, person, shlex.split(line.removeprefix("lockflight ")), self.stack)
        assert exit_code in (None, result.exit_code), f"{line}: exit code {result.exit_code}\n{result.output}"
        await self.settle()
        return result.output

    async def promote(self, release: str, environment: str, *, name: str | None = None, **spec: Any) -> str:
        """Like the command, this confirms the promotion that follows the release's change, if one is waiting."""
        own = [each for each in self.cluster.everything() if isinstance(each, Promotion)]
        own = [each for each in own if each.metadata.namespace == self.stack and each.spec.follows is not None]
        own = [
            each
            for each in own
            if (each.spec.release_ref.name, each.spec.environment_ref.name) == (release, environment)
        ]
        for each in own if name is None else ():
            is_open = each.status.phase is None or not each.status.phase.final
            if is_open and spec.items() <= each.spec.dump().items():
                if each.status.execution is None:
                    await self.edit("Promotion", each.metadata.name, confirmed=True)
                return each.metadata.name
        name = numbered(name or f"{release}-{environment}", {each.metadata.name for each in own})
        return await super().promote(release, environment, name=name, **spec)

    async def promotes_by_hand(self) -> None:
        """As under rules without routes.automatic."""
        routes = self.cluster.raw("Environment", ROOT, "production")["spec"]["routes"]
        await self.edit_rule("Environment", "production", routes={**routes, "automatic": False})
        await self.approve_rules()

    async def copy(self) -> Self:
        """The same company in a world of its own."""
        twin = copy_of(self)
        vars(twin).pop("_handed_out", None)
        return twin

    async def settle(self) -> None:
        await super().settle()
        while self._report_tests():
            await super().settle()

    def _report_tests(self) -> bool:
        """Report, in all stacks, the tests of what was just deployed. Returns whether there were any."""
        reported = []
        for each in self.cluster.everything():
            if not isinstance(each, Promotion) or each.status.phase is not Phase.AWAITING_VERIFICATION:
                continue
            status, stack = each.status, each.metadata.namespace
            assert status.plan is not None
            for row in running_verifications(status.verification):
                entry = {"verification": row.name, "role": row.role, "planDigest": status.plan.digest}
                reported.append(self._report(("Promotion", stack, each.metadata.name), "attestations", "role", entry))
            if each.spec.environment_ref.name == "system-test":
                entry = {"type": "performance", "releaseDigest": status.release_digest}
                reported.append(self._report(("Release", stack, each.spec.release_ref.name), "evidence", "type", entry))
        return any(reported)

    def _report(self, key: tuple[str, str, str], field: str, named_by: str, entry: Mapping[str, Any]) -> bool:
        """Append a pass, unless that test has a result."""
        raw, test = self.cluster.raw(*key), entry[named_by]
        entries = raw["status"].get(field, ())
        if test not in TESTS - self.unreported or any(each[named_by] == test for each in entries):
            return False
        stamped = {**entry, "result": "Passed", "by": "ci", "generation": raw["metadata"]["generation"]}
        self.cluster.put({**raw, "status": {**raw["status"], field: [*entries, stamped]}})
        return True

    def process_command(self, command: str, *options: str) -> str:
        clock = Clock()
        clock.time = self.clock.now()
        result = run(FakeApi(), "process", command, str(self.folder), *options, clock=clock)
        assert result.exit_code == 0, result.output
        return result.stdout

    def apply_text(self, text: str) -> None:
        stored = {
            (raw["kind"], raw["metadata"]["namespace"], raw["metadata"]["name"]): raw for raw in self.cluster.all_raw()
        }
        for obj in parsed(text):
            meta = obj["metadata"]
            if obj["kind"] == "Namespace":
                labels = {key.removeprefix("lockflight.dev/"): value for key, value in meta["labels"].items()}
                wanted = {key: labels[key] for key in ("stack", "environment", "tier") if key in labels}
                self.cluster.put_namespace(meta["name"], **wanted)
            elif obj["apiVersion"].startswith("lockflight.dev/"):
                meta.setdefault("annotations", {})["lockflight.dev/creator"] = "platform"
                self.cluster.put(
                    {**stored.get((obj["kind"], meta["namespace"], meta["name"]), obj), "spec": obj["spec"]}
                )

    @beginning
    async def tested(self, version: str, **spec: object) -> str:
        release = await self.build(self.stack, version, **spec)
        await self.sign_off(f"{release}-system-test", "quinn", "qa")
        await self.promote(release, "uat")
        await self.settle()
        return release

    async def approved(self, name: str, release: str, strategy: str = "Uninstall", **spec: object) -> str:
        await self.ask(name, release, strategy, **spec)
        self.decide("ChangeRequest", self.stack, name, *BOARD)
        promotion = await self.promote(release, "production")
        await self.settle()
        return promotion

    def waiting_rules(self) -> set[str]:
        return {each["rule"] for each in data(self.read("process", "check", "-o", "json"))["approvals"]}


@cache
def _rendered_stack(values: str) -> str:
    return render_stack(HELM, ROOT, parsed(values)[0])


_LIVE: dict[tuple[str, ...], tuple[Company, dict[Path, str]]] = {}
"""By teams: the company that ``live`` hands out copies of, and its files."""


async def live(folder: Path, teams: tuple[str, ...] = ("payments",)) -> Company:
    """February 1, with 1.0.0 in production. Train 2027.02 has its cut-off on the 15th, UAT 16th, production 23rd."""
    if teams not in _LIVE:
        original = await _after_first_train(folder, teams)
        _LIVE[teams] = original, _files_in(folder)
    original, files = _LIVE[teams]
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    company = await original.copy()
    company.folder = folder
    company._handed_out = teams, _state_of(company)
    return company


def _files_in(folder: Path) -> dict[Path, str]:
    return {each.relative_to(folder): each.read_text() for each in folder.rglob("*") if each.is_file()}


async def _after_first_train(folder: Path, teams: Sequence[str]) -> Company:
    company = Company(folder, "2027-01-11T09:00", "--first-release", "2027-01-26", teams=teams)
    await company.settle()
    await company.approve_rules()
    for team in teams:
        with company.team(team):
            await company.tested("1.0.0")
    await company.until("2027-01-20")
    for team in teams:
        with company.team(team):
            await company.accept(f"{team}-1.0.0", "business")
            await company.approved("chg-1", f"{team}-1.0.0")
    await company.until("2027-01-26")
    await company.until("2027-02-01")
    assert await company.running("production") == {"app": "1.0.0"}
    return company
