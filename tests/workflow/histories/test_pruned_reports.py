"""With the archive, no report depends on what was pruned. Without it, a report says what it lacks, and only then."""

import asyncio
import json
import re
import shlex
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from datetime import timedelta
from pathlib import Path

import pytest
from click.testing import Result

from lockflight.adapters.archive import FolderArchive
from lockflight.api.auditrecord import SUBJECT_LABEL, record_name
from lockflight.operations.common.errors import ForbiddenError
from lockflight.policy.audit.retention import finished
from lockflight.policy.audit.retention.archived import RELEASES_FOLDER
from lockflight.policy.audit.retention.plan import Periods
from tests.fakes.labels import is_selected
from tests.unit.cli.fakes import Clock, FakeApi, run
from tests.workflow.retention import archive_records, as_folder, prune, with_archive
from tests.workflow.terminal import run_as
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

PERIOD = ("--from", "2026-12-01", "--to", "2026-12-31")
BOARDS = {"normal": {"approvals": [{"role": "cab"}]}, "emergency": {"approvals": [{"role": "ecab"}]}}
REPORTS = [
    *(f"report release payments-1.{minor}.0" for minor in (1, 2, 4, 5, 6)),
    *(f"report change chg-{minor}" for minor in (1, 2, 5)),
    "report change inc-1",
    "report environment production",
    "report environment integration --from 2026-12-02 --to 2026-12-03",
    "report cadence",
    "cab minutes --meeting 2026-12-02",
]


class Server(FakeApi):
    """Knows all label selectors, and notes which records were read."""

    may_read_records = True

    def __init__(self, *objects) -> None:
        super().__init__(*objects)
        self.subjects: set[str] = set()

    def list(self, kind, namespace, selector=None):
        if kind.name == "AuditRecord" and not self.may_read_records:
            msg = "auditrecords is forbidden"
            raise ForbiddenError(msg)
        items = [each for each in super().list(kind, namespace) if is_selected(each, selector)]
        self.subjects |= {each["spec"]["subject"]["name"] for each in items if kind.name == "AuditRecord"}
        return sorted(items, key=lambda each: each["metadata"]["name"])


@dataclass(frozen=True)
class State:
    """The cluster and its archive at one moment."""

    objects: str
    folder: Path
    clock: Clock

    @classmethod
    def of(cls, world: FakeWorld, folder: Path) -> State:
        clock = Clock()
        clock.time = world.clock.now()
        folder.mkdir()
        return cls(json.dumps(list(world.cluster.all_raw())), as_folder(world, folder), clock)

    def server(self) -> Server:
        return Server(*json.loads(self.objects))

    def run(self, line: str, *, archive: bool = False, is_auditor: bool = True) -> Result:
        server = self.server()
        server.may_read_records = is_auditor
        options = ("--archive", str(self.folder)) if archive else ()
        # A command starts an event loop of its own.
        with ThreadPoolExecutor(1) as thread:
            return thread.submit(run, server, *shlex.split(line), *options, clock=self.clock).result()

    def document(self, line: str, **options: bool) -> str:
        result = self.run(f"{line} --format md", **options)
        assert result.exit_code == 0, result.output
        return result.stdout


async def _history(folder: Path) -> dict[str, State]:
    """A release a day from December 1. 1.2.0 was rolled back. 1.6.0 came 100 days later, and is only in integration."""
    world = FakeWorld()
    with_archive(world)
    await world.environment("integration", INTEGRATION)
    await world.environment("production", {**PRODUCTION, "promotesFrom": ["integration"], "changeControl": BOARDS})
    for minor in range(6):
        release = await world.release(f"1.{minor}.0")
        await world.promote(release, "integration")
        await world.change(f"chg-{minor}", release, "HelmRollback" if minor else "Uninstall")
        await world.advance(hours=1)
        await world.approve(f"chg-{minor}")
        await world.promote(release, "production")
        await world.advance(hours=1)
        if minor == 2:
            await world.emergency("inc-1", "payments-1.1.0", "HelmRollback")
            await world.settle()
            await world.approve("inc-1", "erin", role="ecab")
            back = {"action": "Rollback", "changeRequestRef": {"name": "inc-1"}, "reason": "Refunds fail"}
            await world.promote("payments-1.1.0", "production", name="back", **back)
            await world.settle()
            await world.advance(minutes=5)
            await world.approve("inc-1", "alice")
            await world.review("inc-1", "carla")
        await world.review(f"chg-{minor}", "carla")
        await world.advance(hours=22)
    await world.advance(days=100)
    await world.promote(await world.release("1.6.0"), "integration")
    await world.settle()
    await world.advance(hours=1)
    await archive_records(world, timedelta(days=1000))
    states = {"whole": State.of(world, folder / "whole")}
    await prune(world)
    await archive_records(world, timedelta(days=1000))
    states["pruned"] = State.of(world, folder / "pruned")
    await archive_records(world)
    await archive_records(world)
    states["archived"] = State.of(world, folder / "archived")
    restore = ["release", "restore", "payments-1.0.0", "--archive", str(states["archived"].folder)]
    result = await run_as(world, "petra", restore, "payments")
    assert result.exit_code == 0, result.output
    states["restored"] = State.of(world, folder / "restored")
    return states


@pytest.fixture(scope="module")
def states(tmp_path_factory: pytest.TempPathFactory) -> dict[str, State]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(finished, "KEPT_PROMOTIONS", 2)
        return asyncio.run(_history(tmp_path_factory.mktemp("archives")))


def test_the_history_loses_three_releases_with_their_changes(states: dict[str, State]) -> None:
    left = {name for kind, _, name in states["pruned"].server().objects if kind in ("Release", "ChangeRequest")}
    of_last_rollback = {"payments-1.1.0", "inc-1"}
    assert left == {"payments-1.4.0", "payments-1.5.0", "payments-1.6.0", "chg-4", "chg-5", *of_last_rollback}
    assert "Rolled back by" in states["whole"].document("report release payments-1.2.0")


@pytest.mark.parametrize("line", REPORTS)
def test_with_the_archive_a_report_is_the_same(states: dict[str, State], line: str) -> None:
    whole = states["whole"].document(line)
    assert "Not included" not in whole
    assert states["archived"].document(line, archive=True) == whole


@pytest.mark.parametrize("line", [each for each in REPORTS if each != "report cadence"])
@pytest.mark.parametrize("is_auditor", [True, False])
def test_without_it_a_report_is_the_same_or_names_the_command(
    states: dict[str, State], line: str, *, is_auditor: bool
) -> None:
    whole = states["whole"].document(line, is_auditor=is_auditor)
    for state in (states["pruned"], *([states["archived"]] if is_auditor else [])):
        result = state.run(f"{line} --format md", is_auditor=is_auditor)
        advice = re.search(r"lockflight (.*?) --archive ARCHIVE", result.output)
        without = result.stdout
        if advice is None:
            assert without == whole
            continue
        assert re.sub(r"## Not included\n\n.*\n\n", "", without) != whole
        assert state.document(advice[1], archive=True, is_auditor=is_auditor) == whole


@pytest.mark.parametrize("line", REPORTS)
def test_whoever_has_only_the_stacks_folders_gets_the_report_and_is_told_what_it_lacks(
    states: dict[str, State], line: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def denies(_: FolderArchive, folder: str) -> bool:
        return "/payments/" not in folder

    names = FolderArchive.names

    async def own_names(archive: FolderArchive, folder: str, after: str = "") -> Sequence[str]:
        assert not await denies(archive, folder)
        return await names(archive, folder, after)

    monkeypatch.setattr(FolderArchive, "denies", denies, raising=False)
    monkeypatch.setattr(FolderArchive, "names", own_names)
    state, whole = states["archived"], states["whole"].document(line)
    assert state.document(line, archive=True) == whole
    if line == "report release payments-1.1.0":
        # So far, the operator has had no records. Now its earlier ones are only in the archive.
        objects = json.loads(state.objects)
        last = max(
            (each for each in objects if each["kind"] == "AuditRecord"), key=lambda each: each["spec"]["sequence"]
        )
        of_root = json.loads(json.dumps(last).replace('"payments"', '"lockflight-system"'))
        of_root["metadata"]["name"] = record_name("lockflight-system", last["spec"]["sequence"])
        document = replace(state, objects=json.dumps([*objects, of_root])).document(line, archive=True)
        assert "you may not read the archived audit records of lockflight-system" in document


async def test_everybody_is_told_of_a_pruned_promotion_that_left_no_passage(fake: FakeWorld, tmp_path, monkeypatch):
    monkeypatch.setattr(finished, "KEPT_PROMOTIONS", 1)
    await fake.environment("integration", INTEGRATION)
    for version in ("1.1.0", "1.0.0"):
        promotion = await fake.promote(await fake.release(version), "integration")
        await fake.advance(hours=1)
    assert await fake.phase(promotion) == "Rejected"
    await fake.advance(days=2)
    await prune(fake, Periods.in_days(builds=90, releases=90, finished=1))

    state = State.of(fake, tmp_path / "pruned")
    assert "--archive ARCHIVE" in state.document("report release payments-1.0.0", is_auditor=False)
    assert "--archive ARCHIVE" not in state.document("report release payments-1.1.0", is_auditor=False)


def test_a_release_that_never_existed_is_not_found(states: dict[str, State]) -> None:
    for state, archive in ((states["pruned"], False), (states["archived"], True)):
        result = state.run("report release payments-9.0.0", archive=archive)
        assert "not found" in result.output
        assert "archive" not in result.output


def test_what_is_only_in_the_archive_is_not_found_without_it(states: dict[str, State]) -> None:
    result = states["pruned"].run("report release payments-1.0.0")
    assert (result.exit_code, "has moved to the archive: run" in result.stderr) == (3, True)


def test_a_release_that_is_back_counts_once(states: dict[str, State]) -> None:
    def sections(state: State, line: str, **options: bool) -> dict[str, object]:
        return {s["title"]: s for s in json.loads(state.run(f"{line} -o json", **options).stdout)["sections"]}

    for line, titles in (
        ("report release payments-1.0.0", ("Deployment path", "Changes and approvals", "Deployments")),
        ("report environment production", ("Figures", "Deployments", "Changes")),
    ):
        whole, restored = sections(states["whole"], line), sections(states["restored"], line, archive=True)
        assert [restored[title] for title in titles] == [whole[title] for title in titles]
        assert "Not included" in sections(states["restored"], line)
    note = "report release payments-1.0.0"
    assert states["restored"].document(note, archive=True) == states["whole"].document(note)


def test_objects_that_are_archived_but_not_deleted_yet_count_once(states: dict[str, State]) -> None:
    whole, pruned = states["whole"], states["pruned"]
    both = State(json.dumps([*json.loads(whole.objects), *json.loads(pruned.objects)]), pruned.folder, pruned.clock)
    for line in ("report release payments-1.1.0", "report change inc-1", "report environment production"):
        assert both.document(line) == both.document(line, archive=True) == whole.document(line)


@pytest.mark.parametrize("period", ["", "--quarter 2026-Q4"])
def test_a_pack_has_the_same_objects_or_says_how_many_it_lacks(
    states: dict[str, State], period: str, tmp_path: Path
) -> None:
    def objects(name: str, *, archive: bool) -> tuple[list[tuple[str, str, str]], str]:
        target = tmp_path / f"{name}-{archive}"
        result = states[name].run(f"audit export {period} --to {target}", archive=archive)
        assert states[name].run(f"audit verify-pack {target}").exit_code == 0
        lines = map(json.loads, (target / "objects/payments.jsonl").read_text().splitlines())
        return sorted(
            (each["kind"], each["metadata"]["name"], each["metadata"]["uid"]) for each in lines
        ), result.output

    whole, _ = objects("whole", archive=False)
    complete, output = objects("archived", archive=True)
    assert complete == whole
    assert "Objects are missing" not in output
    shorter, output = objects("pruned", archive=False)
    assert f"Objects are missing: {len(whole) - len(shorter)} of payments have moved to the archive" in output


@pytest.mark.parametrize("command", ["population", "custody"])
def test_the_lists_for_auditors_are_the_same(states: dict[str, State], command: str) -> None:
    def listed(name: str, *, archive: bool) -> dict[str, object]:
        data = json.loads(states[name].run(f"audit {command} {' '.join(PERIOD)} -o json", archive=archive).stdout)
        return {key: value for key, value in data.items() if key not in ("statement", "stacks")}

    assert listed("whole", archive=False) == listed("pruned", archive=False) == listed("archived", archive=True)


@pytest.mark.parametrize(("content", "flaw"), [(None, "Gap"), (b"other", "Edited")])
def test_a_file_that_is_missing_or_differs_is_a_finding(
    states: dict[str, State], content: bytes | None, flaw: str
) -> None:
    state = states["pruned"]
    assert state.run("audit verify --chain-only", archive=True).exit_code == 0
    assert "were not checked: give it, --archive" in state.run("audit verify --chain-only").output
    (file,) = (state.folder / RELEASES_FOLDER / "payments/payments-1.1.0").iterdir()
    original = file.read_bytes()
    file.write_bytes(content) if content else file.unlink()
    try:
        for line in ("audit verify", "audit verify --chain-only", f"audit population {' '.join(PERIOD)}"):
            findings = json.loads(state.run(f"{line} -o json", archive=True).stdout)["findings"]
            assert [each["flaw"] for each in findings if file.name in each["message"]] == [flaw]
        result = state.run("report release payments-1.1.0", archive=True)
        assert (result.exit_code, result.stdout) == (1, "")
        assert file.name in result.stderr
        assert state.run("report release payments-1.6.0", archive=True).exit_code == 0
    finally:
        file.write_bytes(original)


def test_a_release_note_reads_only_the_records_of_its_release(states: dict[str, State]) -> None:
    state = states["whole"]
    labeled, older = state.server(), state.server()
    for each in older.objects.values():
        each["metadata"].get("labels", {}).pop(SUBJECT_LABEL, None)
    notes = [run(each, "report", "release", "payments-1.3.0", clock=state.clock).stdout for each in (labeled, older)]
    assert notes[0] == notes[1] == state.document("report release payments-1.3.0", archive=True)
    own = {"chg-3", "payments-1.3.0-integration", "payments-1.3.0-production"}
    assert {name for name in labeled.subjects if name.startswith(("chg-", "payments-1"))} == own


@pytest.mark.parametrize("is_auditor", [True, False])
@pytest.mark.parametrize("line", [REPORTS[0], *REPORTS[7:], "cab minutes -A --meeting 2026-12-02"])
def test_a_wrong_folder_is_refused(states: dict[str, State], line: str, is_auditor: bool) -> None:
    state = states["archived"]
    result = replace(state, folder=state.folder.parent).run(line, archive=True, is_auditor=is_auditor)
    assert result.exit_code != 0
    assert re.search("name the complete archive|forbidden", " ".join(result.stderr.split()))


@pytest.mark.parametrize(
    "line",
    [
        "report release payments-1.6.0",
        "report environment integration --from 2027-03-01",
        "cab minutes --meeting 2027-03-01",
    ],
)
@pytest.mark.parametrize("is_auditor", [True, False])
def test_a_report_skips_the_records_before_its_subject(states, monkeypatch, line: str, is_auditor: bool) -> None:
    state, read, get = states["archived"], [], FolderArchive.get
    monkeypatch.setattr(FolderArchive, "get", lambda self, name: (read.append(name), get(self, name))[1])
    whole = states["whole"].document(line, is_auditor=is_auditor)
    assert state.document(line, archive=True, is_auditor=is_auditor) == whole
    assert sum(name.startswith("records/") for name in read) < len(list(state.folder.glob("records/*/*"))) / 3


@pytest.mark.parametrize("start", ["2026-12-03T09:30:00Z", "2026-12-03T10:30:00Z", "2026-12-05"])
def test_a_history_reads_further_back_for_what_began_earlier(states: dict[str, State], monkeypatch, start: str) -> None:
    monkeypatch.setattr("lockflight.operations.audit.documents._LEAD", timedelta())
    monkeypatch.setattr("lockflight.operations.audit.trail._CLOCK_SKEW", timedelta())
    line = f"report environment production --from {start}"
    assert states["archived"].document(line, archive=True) == states["whole"].document(line)
