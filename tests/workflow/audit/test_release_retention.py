"""Old releases move to the archive, and nothing that is needed or refused goes with them."""

import json
from contextlib import suppress
from datetime import timedelta

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.policy.audit import release_records
from lockflight.policy.audit.archive import LEGAL_HOLD_PREFIX
from lockflight.policy.audit.retention import finished
from lockflight.policy.audit.retention.archived import RELEASES_FOLDER, pruned_entries, read_archived_file
from lockflight.policy.audit.retention.needs import Need
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.runtime.keys import Key
from tests.workflow.faults import Killed, Strike
from tests.workflow.played_once import played_once
from tests.workflow.retention import archive_records, as_folder, prune, with_archive
from tests.workflow.terminal import run_as
from tests.workflow.world import INTEGRATION, PRODUCTION, ROOT, UAT, FakeWorld

KEPT = 3
AFTER_INTEGRATION = {**PRODUCTION, "promotesFrom": ["integration"]}


@pytest.fixture(autouse=True, scope="module")
def _few_promotions_are_kept():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(finished, "KEPT_PROMOTIONS", KEPT)
        yield


async def deploy(world: FakeWorld, version: str, environment: str = "integration", **spec) -> str:
    release = await world.release(version, **spec)
    await world.promote(release, environment)
    await world.advance(hours=1)
    return release


async def deploy_many(world: FakeWorld, environment: str = "integration", minors=range(6)) -> None:
    for minor in minors:
        await deploy(world, f"1.{minor}.0", environment)


def names(world: FakeWorld, kind: str = "Release") -> set[str]:
    return {each.metadata.name.removeprefix("payments-") for each in world.cluster.everything() if each.kind == kind}


def archived(world: FakeWorld) -> dict[str, list[str]]:
    """By release: the names of all objects in the files that a record names."""
    files = {path: content for path, content in world.archive.contents.items() if path.startswith(RELEASES_FOLDER)}
    entries = [entry for record in world.records(AuditAction.PRUNED) for entry in pruned_entries(record.spec)]
    return {
        entry.name: [each.metadata.name for each in read_archived_file(path, content).objects]
        for entry in entries
        for path, content in files.items()
        if entry.file.removeprefix("sha256:") in path
    }


async def reasons(world: FakeWorld) -> dict[str, str]:
    result = await run_as(world, "petra", ["retention", "payments", "-o", "json"], "payments")
    items = json.loads(result.stdout)["items"]
    return {each["release"].removeprefix("payments-"): each["reason"] for each in items if each["stays"]}


@pytest.fixture
@played_once
async def builds(fake: FakeWorld) -> FakeWorld:
    """Six builds in integration, 15 days ago."""
    with_archive(fake)
    await fake.environment("integration", INTEGRATION)
    await deploy_many(fake)
    await fake.advance(days=15)
    return fake


@pytest.fixture
@played_once
async def tested(fake: FakeWorld) -> FakeWorld:
    """Six releases in UAT, 91 days ago."""
    with_archive(fake)
    await fake.environment("uat", UAT)
    await deploy_many(fake, "uat")
    await fake.advance(days=91)
    return fake


async def test_old_builds_move_to_the_archive_whole(builds: FakeWorld) -> None:
    stored = await builds.raw("Promotion", "payments-1.0.0-integration")
    shown = await run_as(builds, "petra", ["retention"], "payments")
    assert "3 of 6 releases would move to the archive" in shown.stdout
    assert await reasons(builds) == {"1.5.0": Need.IN_USE, "1.4.0": Need.LAST_VERIFIED, "1.3.0": Need.RECENT}

    await prune(builds)

    assert names(builds) == {"1.3.0", "1.4.0", "1.5.0"}
    assert names(builds, "Promotion") == {f"{each}-integration" for each in names(builds)}
    assert archived(builds)["payments-1.0.0"] == ["payments-1.0.0", "payments-1.0.0-integration"]
    (path,) = (each for each in builds.archive.contents if "/payments-1.0.0/" in each)
    (promotion,) = read_archived_file(path, builds.archive.contents[path]).promotions
    assert promotion.dump()["status"]["gates"] == stored["status"]["gates"]


async def test_a_release_stays_for_months_once_it_has_reached_uat(fake: FakeWorld) -> None:
    await fake.environment("uat", UAT)
    await deploy_many(fake, "uat")
    await fake.advance(days=89)
    await prune(fake)
    assert len(names(fake)) == 6
    await fake.advance(days=2)
    await prune(fake)
    assert len(names(fake)) == KEPT


async def test_an_archive_that_fails_stops_retention_and_nothing_else(builds: FakeWorld) -> None:
    builds.archive.problem = UnreachableError("no space left on device")
    await prune(builds)
    assert (len(names(builds)), builds.metrics.of("retention_failing", stack="payments")[-1]) == (6, 1)
    assert await builds.phase(f"{await deploy(builds, '2.0.0')}-integration") == "Succeeded"

    builds.archive.problem = None
    await prune(builds)
    assert (len(names(builds)), builds.metrics.of("retention_failing", stack="payments")[-1]) == (KEPT, 0)


@pytest.mark.parametrize("kind", ["before", "after", "lost"])
@pytest.mark.parametrize("step", [1, 2, 3, 7])
async def test_a_crash_at_any_step_loses_nothing(builds: FakeWorld, step: int, kind: str) -> None:
    before = names(builds) | names(builds, "Promotion")
    builds.faults.strike = Strike(len(builds.faults.calls) + step, kind)
    with suppress(Killed):
        await prune(builds)
    assert builds.faults.strike is None
    saved = {name.removeprefix("payments-") for each in archived(builds).values() for name in each}
    assert before == names(builds) | names(builds, "Promotion") | saved

    await builds.restart()
    await prune(builds)
    assert (len(names(builds)), len(names(builds, "Promotion"))) == (KEPT, KEPT)


@pytest.mark.parametrize("moment", ["create AuditRecord", "delete Promotion"])
@pytest.mark.parametrize("need", ["rollback", "base", "hold", "change", "group", "bulk"])
async def test_a_release_that_becomes_needed_meanwhile_stays(builds: FakeWorld, moment: str, need: str) -> None:
    wanted = "payments-1.1.0"

    async def meanwhile() -> None:
        if need == "rollback":
            await builds.promote(wanted, "integration", name="back", action="Rollback")
        elif need == "base":
            await builds.release("1.1.1", type="Hotfix", basedOn={"name": wanted})
        elif need == "change":
            await builds.change("chg-1", wanted)
        elif need == "group":
            await builds.change("chg-1", "payments-1.5.0", together=[wanted])
        elif need == "bulk":
            await builds.change("chg-1", wanted)
            spec = {
                **(await builds.raw("ChangeRequest", "chg-1"))["spec"],
                "releases": [{"stack": "payments", "name": wanted}],
            }
            del spec["releaseRef"]
            await builds.delete("ChangeRequest", "chg-1")
            await builds.write({"kind": "ChangeRequest", "metadata": {"name": "all", "namespace": ROOT}, "spec": spec})
        if need == "hold":
            builds.edit_before_watch("Release", wanted, hold={"reason": "evidence in a case"})
        else:
            await builds.watch()

    builds.faults.meanwhile[moment] = meanwhile
    await prune(builds)
    assert names(builds) & {"1.0.0", "1.1.0", "1.2.0"} == {"1.1.0"}
    assert "1.1.0-integration" in names(builds, "Promotion")


async def test_a_legal_hold_keeps_everything_even_if_it_comes_late(builds: FakeWorld) -> None:
    async def hold() -> None:
        builds.cluster.annotations[ROOT] = {f"{LEGAL_HOLD_PREFIX}payments": "legal: case 7"}

    builds.faults.meanwhile["create AuditRecord"] = hold
    await prune(builds)
    assert len(names(builds)) == 6


async def test_an_unreadable_object_may_need_any_release(builds: FakeWorld, monkeypatch) -> None:
    monkeypatch.setitem(builds.process.store.unreadable_objects, Key("Promotion", "payments", "odd"), "unknown field")
    await prune(builds)
    assert (len(names(builds)), builds.metrics.of("retention_failing", stack="payments")[-1]) == (6, 1)


async def test_what_git_manages_stays(builds: FakeWorld) -> None:
    raw = await builds.raw("Release", "payments-1.0.0")
    raw["metadata"]["labels"] = {"kustomize.toolkit.fluxcd.io/name": "releases"}
    await builds.write(raw)
    await prune(builds)
    assert (await reasons(builds))["1.0.0"] == Need.MANAGED
    assert "1.1.0" not in names(builds)


async def test_objects_whose_records_are_archived_still_leave_after_a_restart(tested: FakeWorld) -> None:
    await deploy(tested, "2.0.0", "uat")
    await archive_records(tested)
    await tested.restart()
    await prune(tested)
    assert names(tested) == {"1.4.0", "1.5.0", "2.0.0"}


async def test_the_way_back_and_the_bases_of_what_runs_cannot_be_deleted(fake: FakeWorld) -> None:
    await fake.environment("uat", UAT)
    await deploy(fake, "1.0.0", "uat")
    await deploy(fake, "1.1.0", "uat")
    await deploy(fake, "1.1.1", "uat", type="Hotfix", basedOn={"name": "payments-1.1.0"})
    await deploy(fake, "1.1.1+cfg.1", "uat", name="payments-cfg", type="Config", basedOn={"name": "payments-1.1.1"})

    async def needed() -> dict[str, str]:
        statuses = {each: await fake.status("Release", f"payments-{each}") for each in names(fake)}
        return {name: status["neededBecause"] for name, status in statuses.items() if "neededBecause" in status}

    assert await needed() == {"1.1.1": Need.WAY_BACK, "1.1.0": Need.BASE}
    await deploy(fake, "2.0.0", "uat")
    await deploy(fake, "2.1.0", "uat")
    assert await needed() == {"2.0.0": Need.WAY_BACK}


async def test_the_way_back_is_never_unprotected_while_it_is_replaced(fake: FakeWorld, monkeypatch) -> None:
    await fake.environment("uat", UAT)
    way_back = await deploy(fake, "1.0.0", "uat")
    patch_status, statuses = fake.cluster.patch_status, []

    async def recording(kind, namespace, name, *arguments, **options):
        written = await patch_status(kind, namespace, name, *arguments, **options)
        if (kind, name) == ("Release", way_back):
            statuses.append(written.status)
        return written

    monkeypatch.setattr(fake.cluster, "patch_status", recording)
    await deploy(fake, "1.1.0", "uat")

    assert all(each.in_use or each.needed_because for each in statuses)
    assert statuses[-1].needed_because == Need.WAY_BACK


@pytest.mark.parametrize("gone", ["deleted", "pruned", "pruned with its records"])
async def test_a_version_that_reached_uat_is_never_reused(tested: FakeWorld, gone: str, monkeypatch) -> None:
    monkeypatch.setattr(release_records, "MAX_LINKED", 4)
    await (tested.delete("Release", "payments-1.0.0") if gone == "deleted" else prune(tested))
    if gone == "pruned with its records":
        await tested.advance(days=92)
        await deploy(tested, "2.0.0", "uat")
        await archive_records(tested)
        assert not tested.records(AuditAction.PRUNED)
    await tested.restart()
    await tested.environment("integration", INTEGRATION)

    await deploy(tested, "1.0.0", values={"app": {"other": True}})
    await deploy(tested, "1.0.5")

    assert await tested.gate("payments-1.0.0-integration", "Version") == "VersionReused"
    assert await tested.phase("payments-1.0.5-integration") == "Succeeded"


async def test_two_releases_with_one_version_cannot_both_reach_uat(fake: FakeWorld) -> None:
    await fake.environment("uat", UAT)
    other = await fake.release("1.0.0", name="other", values={"app": {"other": True}})
    await deploy(fake, "1.0.0", "uat")
    promotion = await fake.promote(other, "uat")
    await fake.settle()
    assert await fake.gate(promotion, "Version") == "VersionReused"


async def test_one_command_brings_back_a_release_for_a_rollback(tested: FakeWorld, tmp_path, monkeypatch) -> None:
    # Beyond what Helm and the lasting record remember.
    monkeypatch.setattr(release_records, "MAX_PROMOTIONS", KEPT)
    tested.helm.keep_only(KEPT - 1)
    await prune(tested)
    await tested.advance(days=92)
    await deploy(tested, "2.0.0", "uat")
    await archive_records(tested)
    await tested.restart()
    rollback = ["rollback", "payments", "--env", "uat", "--to", "payments-1.0.0", "--yes"]
    refused = await run_as(tested, "olga", rollback, "payments")
    assert "release restore payments-1.0.0" in " ".join(refused.output.split())

    folder = as_folder(tested, tmp_path)
    restored = await run_as(
        tested, "olga", ["release", "restore", "payments-1.0.0", "--archive", str(folder)], "payments"
    )
    assert "rollback payments --env uat --to payments-1.0.0" in " ".join(restored.output.split())
    assert (await run_as(tested, "olga", rollback, "payments")).exit_code == 0
    await tested.advance(minutes=5)

    assert await tested.running("uat") == {"app": "1.0.0"}


async def test_a_changed_file_proves_nothing_and_a_silent_archive_is_asked_again(tested, monkeypatch) -> None:
    monkeypatch.setattr(release_records, "MAX_PROMOTIONS", KEPT)
    await prune(tested)
    await tested.restart()
    first, second = (next(p for p in tested.archive.contents if f"/payments-1.{n}.0/" in p) for n in (0, 1))
    tested.archive.contents[first] = tested.archive.contents[second]
    await tested.release("1.0.0")
    await tested.settle()
    assert "earlierPassages" not in await tested.status("Release", "payments-1.0.0")

    tested.archive.problem = UnreachableError("no answer")
    await tested.release("1.1.0")
    await tested.settle()
    assert "digest" not in await tested.status("Release", "payments-1.1.0")
    tested.archive.problem = None
    await tested.advance(minutes=5)
    assert (await tested.status("Release", "payments-1.1.0"))["earlierPassages"][0]["name"] == "uat"


async def test_a_rollback_names_the_deleted_release_that_ran_before(fake: FakeWorld) -> None:
    await fake.environment("uat", UAT)
    await deploy_many(fake, "uat", range(2))
    await fake.delete("Release", "payments-1.0.0")
    await fake.settle()
    refused = await run_as(fake, "olga", ["rollback", "payments", "--env", "uat", "--yes"], "payments")
    assert "payments-1.0.0 ran in uat before payments-1.1.0, but its Release was deleted" in refused.output


@pytest.mark.parametrize("is_rolled_back", [False, True])
async def test_the_authors_of_pruned_builds_stay_barred(fake: FakeWorld, is_rolled_back: bool) -> None:
    await fake.environment("integration", INTEGRATION)
    await fake.environment("production", AFTER_INTEGRATION)

    async def ship(version: str, strategy: str) -> None:
        await fake.change(version, await deploy(fake, version), strategy)
        await fake.promote(f"payments-{version}", "production")
        await fake.settle()
        await fake.approve(version)
        await fake.advance(hours=1)

    await ship("1.0.0", "Uninstall")
    for minor in range(1, 8):
        await deploy(fake, f"1.{minor}.0", source={"branch": "main", "authors": ["erin" if minor == 2 else "dana"]})
    if is_rolled_back:
        await ship("2.0.0", "HelmRollback")
    await fake.advance(days=15)
    await prune(fake)
    assert "1.2.0" not in names(fake)
    if is_rolled_back:
        await fake.change("back", "payments-1.0.0", "Manual")
        await fake.settle()
        await fake.approve("back")
        await fake.promote(
            "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "back"}
        )
        await fake.advance(hours=1)
    await fake.restart()

    await fake.change("next", await deploy(fake, "3.0.0"), "HelmRollback")
    await fake.settle()
    (covers,) = (await fake.status("ChangeRequest", "next"))["covers"]
    assert (covers["since"], {each["name"] for each in covers["authors"]}) == (["1.0.0"], {"jo", "dana", "erin"})


async def test_a_build_stays_until_production_has_its_work_items(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    await fake.environment("production", AFTER_INTEGRATION)
    for minor in range(6):
        await deploy(fake, f"1.{minor}.0", scope=[{"id": "PAY-1", "title": "Limits"}] if minor else [])
    await fake.advance(days=15)
    await prune(fake)
    assert (await reasons(fake))["1.1.0"] == Need.UNRELEASED
    assert names(fake) == {"1.1.0", "1.3.0", "1.4.0", "1.5.0"}


async def test_no_adverse_event_is_dropped_to_fit_a_record(fake: FakeWorld, monkeypatch) -> None:
    monkeypatch.setattr(release_records, "MAX_LINKED", 2)
    await fake.environment("uat", UAT)
    for minor in range(5):
        await deploy(fake, f"1.{minor}.0", "uat", values={"app": {"unschedulable": True}})
    await fake.advance(days=92)
    await deploy(fake, "2.0.0", "uat")
    await archive_records(fake)
    assert not fake.records(AuditAction.ADVERSE_EVENT)
    await fake.restart()
    assert len((await fake.process.deps.audit.release_records("payments")).adverse_events("payments")) == 5


async def test_failed_tests_of_a_pruned_build_are_not_carried_forever(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    await deploy(fake, "0.9.0", values={"app": {"unschedulable": True}})
    await deploy_many(fake)
    records = await fake.process.deps.audit.release_records("payments")
    assert len(records.adverse_events("payments")) == 1
    fake.clock.advance(timedelta(days=15))
    await prune(fake)
    assert not records.adverse_events("payments")
