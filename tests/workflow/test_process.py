"""The process that ``process init`` writes, with the real chart and the operator in memory."""

from datetime import UTC, datetime
from pathlib import Path

import pytest

from lockflight.cli.stack import render_stack
from tests.documents import ROOT as REPOSITORY
from tests.documents import parsed
from tests.unit.charts import helm
from tests.unit.cli.fakes import Clock, FakeApi, data, run
from tests.workflow.bank import BOARD, Bank
from tests.workflow.world import ROOT, FakeWorld

HELM = str(helm.HELM)


class Company(Bank):
    """A company that has applied its new process."""

    def __init__(self, folder: Path, now: str, *options: str) -> None:
        FakeWorld.__init__(self)
        self.folder = folder
        self.clock.move_to(datetime.fromisoformat(now).replace(tzinfo=UTC))
        place = ("--time-zone", "Europe/Berlin", "--country", "DE")
        self.process_command("init", "--team", "payments", *place, *options, "--offline", "--helm", HELM)
        self.apply_text((folder / "rules.yaml").read_text())
        self.apply_text(render_stack(HELM, ROOT, parsed((folder / "teams/payments.yaml").read_text())[0]))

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

    async def tested(self, version: str, **spec: object) -> str:
        release = await self.build("payments", version, **spec)
        await self.sign_off(f"{release}-system-test", "quinn", "qa")
        await self.promote(release, "uat")
        await self.settle()
        return release

    async def approved(self, name: str, release: str, strategy: str = "Uninstall", **spec: object) -> str:
        await self.ask(name, release, strategy, **spec)
        self.decide("ChangeRequest", "payments", name, *BOARD)
        promotion = await self.promote(release, "production")
        await self.settle()
        return promotion

    def waiting_rules(self) -> set[str]:
        return {each["rule"] for each in data(self.read("process", "check", "-o", "json"))["approvals"]}


async def test_a_release_takes_its_train_and_only_a_hotfix_passes_the_year_end_freeze(tmp_path: Path) -> None:
    company = Company(tmp_path, "2026-12-01T09:00", "--first-release", "2026-12-15")
    await company.settle()
    asked = {
        f"{raw['kind']} {raw['metadata']['namespace']}/{raw['metadata']['name']}"
        for raw in company.cluster.all_raw()
        if raw.get("status", {}).get("howToApprove")
    }
    announced = company.process_command("check", "--offline", "--helm", HELM)
    assert {line.split(" needs ")[0].strip() for line in announced.splitlines() if " needs 2 cab" in line} == asked
    assert company.waiting_rules() == asked
    await company.approve_rules()
    assert company.waiting_rules() == set()

    release = await company.tested("1.0.0")
    assert await company.gate(f"{release}-uat", "Cadence") == "TrainNotDue"
    await company.until("2026-12-08")
    await company.accept(release, "business")
    await company.until("2026-12-10", 14)
    await company.approved("chg-1", release)
    assert await company.running("production") == {}
    await company.until("2026-12-15", 15)
    assert await company.running("production") == {"app": "1.0.0"}

    await company.until("2026-12-22")
    fix = await company.tested("1.0.1", type="Hotfix", basedOn={"name": release})
    promotion = await company.promote(fix, "production", name="early")
    await company.settle()
    assert await company.gate(promotion, "Freeze") == "FreezeActive"
    await company.edit("Promotion", promotion, abort=True)
    await company.approved("chg-2", fix, "HelmRollback", hotfix={"defect": "PAY-1"})
    await company.accept(fix, "business")
    await company.until("2026-12-23", 11)
    assert await company.running("production") == {"app": "1.0.1"}


@pytest.mark.parametrize("now", ["2026-12-27T09:00", "2026-12-31T22:59", "2027-10-31T01:10"])
async def test_the_rehearsal_lets_a_release_through_once_the_board_has_approved_it(tmp_path: Path, now: str) -> None:
    company = Company(tmp_path, now)
    await company.settle()
    await company.approve_rules()
    release = await company.tested("1.0.0")
    await company.advance(minutes=2)
    company.apply_text(company.process_command("rehearse"))
    await company.settle()
    assert await company.running("uat") == {}
    await company.approve_rules()
    await company.accept(release, "business")
    await company.approved("chg-1", release)
    assert await company.running("production") == {"app": "1.0.0"}


@pytest.mark.parametrize(
    ("old", "new", "exit_code", "message"),
    [
        ("signers:", "singers:", 2, "singers"),
        ("stack: cards", "stack: payments-uat", 1, "both the stacks payments-uat and payments use it"),
    ],
)
def test_the_chart_judges_the_file_of_a_team(tmp_path: Path, old: str, new: str, exit_code: int, message: str) -> None:
    options = (str(tmp_path), "--offline", "--helm", HELM)
    run(FakeApi(), "process", "init", *options, "--team", "payments", "--team", "cards")
    file = tmp_path / "teams/cards.yaml"
    file.write_text(file.read_text().replace(old, new))
    result = run(FakeApi(), "process", "check", *options)
    assert (result.exit_code, message in result.output) == (exit_code, True), result.output


def test_the_example_of_a_bank_has_no_conflict() -> None:
    folder = str(REPOSITORY / "manifests/examples/regulated-bank")
    result = run(FakeApi(), "process", "check", folder, "--offline", "--helm", HELM)
    assert result.exit_code == 0, result.output
