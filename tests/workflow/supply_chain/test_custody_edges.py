"""The chain of custody says no more than is true where histories, waivers, and names are unusual."""

import csv
import io
import json
from datetime import datetime, timedelta, timezone
from pathlib import Path

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.insight.approvals import brief
from tests.workflow import hubs
from tests.workflow import test_provenance as provenance
from tests.workflow.audit.test_unreadable_facts import damage
from tests.workflow.custody import QUARTER, Audited, brought, exceptions, with_own
from tests.workflow.promotions.test_waves import regions
from tests.workflow.reviews import URL
from tests.workflow.targets.test_clusters import IN_PROD, connect
from tests.workflow.test_custody import bank as bank
from tests.workflow.test_custody import emergency, head, stored
from tests.workflow.world import IMAGE, FakeWorld


async def line_of(bank: Audited, change: str) -> str:
    return brief.what_changes(await stored(bank, change))[-1]


@pytest.mark.parametrize("fault", ["not required", "not waivable", "no right"])
async def test_a_waiver_that_the_gate_has_not_counted_is_neither_counted_nor_listed(bank: Audited, fault: str) -> None:
    world = bank.world
    evidence = ["dast"] if fault == "not required" else ["dast", "pen-test"]
    waivable = ["dast"] if fault == "not waivable" else ["dast", "pen-test"]
    await world.edit("Environment", "production", entry=bank.entry(evidence=evidence, waivable=waivable))
    world.cluster.leavers |= {"lena"} if fault == "no right" else set()
    bank.repository.change()
    release = await bank.release("1.1.0")
    await bank.settle()
    await world.attest(release, "pen-test", "NotApplicable", "lena", role="cab", reason="no time")
    await world.attest(release, "pen-test")
    await world.attest(release, "dast", "NotApplicable", "walter", role="cab", reason="no endpoint")
    assert await bank.deploy(release) == "Succeeded"

    assert exceptions(await bank.report()) == [("Waiver", "evidence dast: walter, no endpoint")]
    assert (await line_of(bank, f"chg-{release}")).endswith("; 1 waiver.")


async def test_a_change_that_is_edited_to_a_release_without_a_plan_loses_its_line(bank: Audited) -> None:
    bank.repository.change()
    name = await bank.propose(await bank.release("1.1.0"))
    assert (await line_of(bank, name)).endswith("all reviewed.")
    await bank.world.edit("ChangeRequest", name, releaseRef={"name": "payments-1.2.0"})
    assert (await stored(bank, name)).status.custody is None


async def test_an_image_of_an_earlier_release_is_not_said_to_be_built_from_the_new_commits(bank: Audited) -> None:
    world = bank.world
    await world.edit("Environment", "production", entry=bank.entry(**provenance.entry(provenance=True)))
    origin = {"stated_repository": URL, "stated_commit": bank.repository.change()}
    release = await bank.release("1.1.0")
    for reference in (IMAGE, await provenance.chart_of(world, release)):
        world.artifact_signatures.sign(reference, pem=provenance.KEY)
        world.artifact_signatures.sign(reference, provenance.SLSA_V1, pem=provenance.KEY, **origin)
    assert await bank.deploy(release) == "Succeeded"
    bank.repository.change()
    await bank.ship("1.2.0")
    assert await line_of(bank, "chg-payments-1.2.0") == "2 commits in 1 pull request, all reviewed; 1 image signed."


async def test_a_force_push_is_a_gap_although_a_hotfix_ran(bank: Audited) -> None:
    repository, kept = bank.repository, head(bank)
    await bank.world.edit("Environment", "production", entry=bank.entry(branches=["main", "hotfix"]))
    repository.change()
    await bank.ship("1.1.0")
    repository.move("hotfix", head(bank), "dana")
    fix = repository.change(base="hotfix")
    hotfix = {"type": "Hotfix", "basedOn": {"name": "payments-1.1.0"}, "source": {"branch": "hotfix"}}
    await emergency(bank, await bank.release("1.1.1", fix, **hotfix))
    repository.move("main", kept, "dana")
    repository.change()
    release = await bank.release("1.2.0", includes=["payments-1.1.1"])
    await bank.settle()
    await bank.waive(release, fix)
    assert await bank.deploy(release) == "Succeeded"

    report = await bank.report()
    assert (report["exitCode"], exceptions(report)[0][0]) == (1, "Gap")


async def test_the_deployment_after_a_damaged_start_has_a_gap(bank: Audited) -> None:
    for version in ("1.1.0", "1.2.0", "1.3.0"):
        bank.repository.change()
        await bank.ship(version)
    record = await damage(bank.world, AuditAction.APPLIED, lambda spec: spec["facts"].update(action="Teleport"), 1)

    result = await bank.command("audit", "custody", QUARTER, "-o", "json")
    report = json.loads(result.stdout)
    assert [each["version"] for each in report["deployments"]] == ["1.0.0", "1.2.0", "1.3.0"]
    (gap,) = [each for each in report["exceptions"] if each["kind"] == "Gap"]
    assert f"what ran before, because the records of the start {record} are damaged" in gap["details"]
    assert (result.exit_code, gap["version"]) == (1, "1.2.0")


async def test_the_deployment_after_a_lost_record_has_a_gap(bank: Audited) -> None:
    for version in ("1.1.0", "1.2.0", "1.3.0"):
        bank.repository.change()
        await bank.ship(version)
    record = await damage(bank.world, AuditAction.APPLIED, lambda spec: spec.update(action="Teleported"), 1)

    report = json.loads((await bank.command("audit", "custody", QUARTER, "-o", "json")).stdout)
    (gap,) = [each for each in report["exceptions"] if each["kind"] == "Gap"]
    assert f"what ran before, because record {record} is missing or unreadable" in gap["details"]
    assert gap["version"] == "1.2.0"


async def test_a_commit_counts_once_although_two_environments_get_it(bank: Audited) -> None:
    world = bank.world
    await world.environment("standby", bank.production())
    name = await bank.propose("payments-1.0.0", "standby", environments=["standby"])
    await world.promote("payments-1.0.0", "standby")
    await bank.settle()
    await world.approve(name)
    await bank.settle()
    assert "2 commits in 2 deployments" in (await bank.command("audit", "custody", QUARTER)).stdout


async def test_authors_and_reasons_bring_neither_formulas_nor_control_characters(bank: Audited) -> None:
    ran, text = head(bank), "=1+1\x1b[2J\r\n\u202e"
    rules = bank.entry(evidence=["pen-test"], waivable=["pen-test", "pull-request"])
    await bank.world.edit("Environment", "production", entry=rules)
    bank.repository.push("main", text)
    release = await bank.release("1.1.0")
    await bank.settle()
    await bank.waive(release, ran)
    await bank.world.attest(release, "pen-test", "NotApplicable", "walter", role="cab", reason=text)
    assert await bank.deploy(release) == "Succeeded"

    assert (await bank.command("audit", "custody", QUARTER)).stdout.replace("\n", "").isprintable()
    rows = list(csv.DictReader(io.StringIO((await bank.command("audit", "custody", QUARTER, "-o", "csv")).stdout)))
    assert rows[-1]["Authors"].startswith("'=1+1")
    assert all(cell.isprintable() for row in rows for cell in row.values())


async def test_ranges_join_after_a_failure_that_stays_and_after_a_removal(bank: Audited) -> None:
    world, failed = bank.world, bank.repository.change()
    world.helm.fail("payments-app")
    assert await bank.deploy(await bank.release("1.1.0")) == "Failed"
    repaired = bank.repository.change()
    release = await bank.ship("1.2.0")
    await bank.propose(release, "remove", action="Remove")
    await world.promote(release, "production", name="remove", action="Remove")
    await bank.settle()
    await world.approve("remove")
    await bank.settle()
    assert await world.phase("remove") == "Succeeded"
    again = bank.repository.change()
    await bank.ship("1.3.0")

    report = await bank.report()
    assert (report["exitCode"], exceptions(report)) == (0, [])
    assert brought(report)[1:] == with_own(bank, ("1.1.0", [failed]), ("1.2.0", [repaired, failed]), ("1.3.0", [again]))


async def test_a_cluster_that_is_behind_decides_and_periods_split_without_a_loss(fake: FakeWorld) -> None:
    bank, commits = Audited(fake), []
    await regions(fake, bank.production(), target={"clusters": ["eu", "us"]})
    for version, clusters in (("1.0.0", ["eu", "us"]), ("1.1.0", ["eu"]), ("1.2.0", ["eu", "us"])):
        await fake.edit("Environment", "production", target={"clusters": clusters})
        commits.append(bank.repository.change())
        await bank.ship(version)
    assert await line_of(bank, "chg-payments-1.2.0") == "4 commits in 2 pull requests, all reviewed."

    last = datetime.fromisoformat((await bank.report())["deployments"][-1]["at"])
    edge = last.astimezone(timezone(timedelta(hours=-8))).isoformat()
    before = await bank.report("--from", "2026-10-01", "--to", edge)
    after = await bank.report("--from", edge, "--to", "2026-12-31")
    assert (before["exitCode"], brought(before)) == (0, with_own(bank, ("1.0.0", commits[:1]), ("1.1.0", commits[1:2])))
    assert (after["exitCode"], brought(after)) == (0, with_own(bank, ("1.2.0", [commits[2], commits[1]])))


async def test_a_deployment_whose_records_were_lost_with_the_hub_fails_the_report(monkeypatch) -> None:
    old = Audited(hubs.Hub())
    monkeypatch.setattr(hubs, "ENVIRONMENTS", {"production": old.production() | IN_PROD})
    await connect(old.world)
    await old.world.install()
    old.repository.change()
    await old.ship("1.0.0")
    await old.world.back_up()
    old.repository.change()
    await old.ship("1.1.0")
    new = Audited(await old.world.lose(archived=False))
    await new.world.restore()
    await new.world.resume()
    await new.compare()

    result = await new.command("audit", "custody", QUARTER, "-o", "json")
    assert (result.exit_code, json.loads(result.stdout)["complete"]) == (1, False), result.stdout


async def test_two_applications_of_one_repository_have_ranges_of_their_own(bank: Audited) -> None:
    world, first = bank.world, head(bank)
    starts = [{"application": name, "commit": bank.repository.first} for name in ("payments", "ledger")]
    await world.edit("Environment", "production", entry=bank.entry(reviews={"startingCommits": starts}))
    world.cluster.put_namespace("ledger-production", stack="payments", environment="production", tier="Production")
    second = bank.repository.change()
    await bank.ship("2.0.0", name="ledger-2.0.0", application="ledger", values={"books": {}})
    third = bank.repository.change()
    await bank.ship("1.1.0")

    report = await bank.report()
    assert (report["exitCode"], exceptions(report)) == (0, [])
    assert brought(report)[1:] == with_own(bank, ("2.0.0", [second, first]), ("1.1.0", [third, second]))
    assert "6 commits in 3 deployments" in (await bank.command("audit", "custody", QUARTER)).stdout


async def test_a_record_that_cannot_be_read_fails_the_report(bank: Audited) -> None:
    await bank.compare()
    raw = next(each for each in bank.world.cluster.all_raw() if each["spec"].get("action") == "SourceRead")
    bank.world.cluster.break_raw({**raw, "spec": {**raw["spec"], "sequence": "many"}})
    result = await bank.command("audit", "custody", QUARTER)
    assert (result.exit_code, "may be incomplete" in result.stderr) == (1, True)


async def test_the_pack_of_any_period_tells_the_same_as_the_whole_trail(bank: Audited, tmp_path: Path) -> None:
    repository = bank.repository
    await bank.world.edit("Environment", "production", entry=bank.entry(branches=["main", "hotfix"]))
    repository.move("hotfix", head(bank), "dana")
    repository.change()
    hotfix = {"type": "Hotfix", "basedOn": {"name": "payments-1.0.0"}, "source": {"branch": "hotfix"}}
    await emergency(bank, await bank.release("1.0.1", repository.change(base="hotfix"), **hotfix))
    number = repository.open("hotfix", "dana")
    repository.review(number, "rita")
    repository.merge(number, "squash")
    await bank.ship("1.1.0", includes=["payments-1.0.1"])
    await bank.roll_back("payments-1.0.1", "chg-payments-1.1.0")
    repository.change()
    await bank.ship("1.2.0", includes=["payments-1.0.1"])

    for index, deployment in enumerate((await bank.report())["deployments"]):
        report, pack = await bank.report("--from", deployment["at"], "--to", "2026-12-31"), str(tmp_path / str(index))
        await bank.command("audit", "export", "--from", deployment["at"], "--until", "2026-12-31", "--to", pack)
        told = json.loads((await bank.command("audit", "verify-pack", pack, "-o", "json")).stdout)["custody"]
        assert (report["exitCode"], told["exceptions"]) == (0, report["exceptions"])
        assert told["summary"].startswith(f"{report['ranges'][0]['commits']} commit")
