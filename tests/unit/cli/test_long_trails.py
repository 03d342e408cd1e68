"""Commands hold only the audit records that they need, and say the same as if they held all."""

import gc
import io
import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from lockflight.api.auditrecord import AuditRecord, AuditRecordSpec
from lockflight.insight.audit import record_choice
from lockflight.memory import spool
from lockflight.operations.audit import record_spool
from tests.fakes.kube_api import Manifest
from tests.fakes.labels import is_selected
from tests.trails import tar_archive
from tests.unit.cli.fakes import FakeApi, run
from tests.unit.web.quarter import deployments, quarter

QUARTER = ("--from", "2026-10-01", "--to", "2026-12-31")
COMMANDS = [
    ("verify", "-o", "json"),
    ("population", *QUARTER, "-o", "csv"),
    ("population", *QUARTER, "--tier", "Production", "-o", "json"),
    ("population", *QUARTER, "--tier", "Integration"),
    ("overview", "2026-Q4"),
    ("custody", "2026-Q4", "-o", "json"),
    ("show", "inc-77"),
    ("rules", "--env", "production", "--on", "2026-12-01", "-o", "json"),
]


def answers(folder: Path) -> list[object]:
    api = FakeApi(*quarter().objects.values())
    results: list[object] = [run(api, "-n", "payments", "audit", *command).output for command in COMMANDS]
    folder.mkdir()
    for name, period in (("all.tgz", ()), ("quarter.tgz", ("--quarter", "2026-Q4"))):
        assert run(api, "audit", "export", *period, "--to", str(folder / name)).exit_code == 0
        assert run(api, "audit", "verify-pack", str(folder / name)).exit_code == 0
        results.append((folder / name).read_bytes())
    return results


def test_no_answer_depends_on_which_records_are_kept_or_where(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch:
        add = record_choice.ChosenRecords.add

        def keep(chosen: record_choice.ChosenRecords, record: AuditRecord) -> None:
            chosen._choice = record_choice.everything
            add(chosen, record)

        patch.setattr(record_choice.ChosenRecords, "add", keep)
        from_all = answers(tmp_path / "all")
    assert "Ratified by: alice (cab), bob (cab)" in str(from_all)
    monkeypatch.setattr(record_spool, "_PARSED_BYTES", 0)
    monkeypatch.setattr(spool, "_IN_MEMORY", 1)
    assert answers(tmp_path / "needed") == from_all


class Watching(FakeApi):
    """Counts the parsed records that are in memory after it has listed them."""

    held = 0

    def stream(self, kind, namespace, selector=None) -> Iterator[Manifest]:
        items = [each for each in self.list(kind, namespace) if is_selected(each, selector)]
        yield from sorted(items, key=lambda each: each["metadata"]["name"])
        if kind.name == "AuditRecord" and items:
            self.held = sum(type(each) is AuditRecordSpec and each.stack == "long" for each in gc.get_objects())


@pytest.mark.parametrize("command", [("verify",), ("population", *QUARTER), ("export", "--to", "pack")])
def test_a_chain_is_not_held_in_memory(
    command: tuple[str, ...], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(record_spool, "_PARSED_BYTES", 4096)
    monkeypatch.chdir(tmp_path)
    api = Watching(*deployments("long", 100))
    assert "201" in run(api, "audit", *command).output
    assert 0 < api.held < 50


def test_a_full_disk_is_no_traceback(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(record_spool, "_PARSED_BYTES", 0)
    monkeypatch.setattr(spool, "_IN_MEMORY", 1)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "missing"))
    result = run(FakeApi(*deployments("long", 2)), "audit", "population", *QUARTER)
    assert result.exit_code == 1
    assert "set TMPDIR" in result.output


def test_a_pack_is_a_tar_archive_whatever_its_names_and_sizes() -> None:
    files = {"empty": b"", "block": bytes(512), f"signatures/{'a' * 120}": b"x" * 600_001}
    with tarfile.open(fileobj=io.BytesIO(tar_archive(files)), mode="r|gz") as tar:
        assert {each.name: file.read() for each in tar if (file := tar.extractfile(each))} == files
