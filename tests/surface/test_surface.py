"""Nothing that a released version offered to scripts and programs is ever removed."""

import shlex
from pathlib import Path

import pytest

from tests.parsing import parse
from tests.surface import outputs, snapshot
from tests.surface.snapshot import HERE, SNAPSHOTS, UPDATE, Surface, added, read, removed, text

pytestmark = pytest.mark.xdist_group("surface")


@pytest.fixture(scope="module")
def current() -> Surface:
    return snapshot.current()


@pytest.mark.parametrize("path", SNAPSHOTS, ids=lambda path: path.stem)
def test_nothing_is_removed(path: Path, current: Surface) -> None:
    if missing := removed(read(path), current):
        pytest.fail(
            f"Users' scripts and manifests rely on this, because it is in {path.name}, but it is gone (or, for "
            f"needs:, more is required now). Keep it beside its successor; see CONTRIBUTING.md.\n{text(missing)}",
            pytrace=False,
        )


def test_the_snapshot_has_all_additions(current: Surface) -> None:
    if new := added(read(*SNAPSHOTS), current):
        pytest.fail(
            f"This is new, and can never be removed again. To add it, run `{UPDATE}`:\n{text(new)}", pytrace=False
        )


@pytest.mark.parametrize(
    ("today", "missing"),
    [
        ("--a= --b= needs:--a --c=", ""),
        ("--a= --b= needs:", ""),
        ("--a= needs:--a", "--b="),
        ("--a= --b= needs:--a,--b", "needs:--a"),
    ],
)
def test_removals_and_new_requirements_are_found(today: str, missing: str) -> None:
    found = removed({"x": {"--a=", "--b=", "needs:--a"}}, {"x": set(today.split())})
    assert found == ({"x": {missing}} if missing else {})


def test_another_form_of_the_same_kind_is_found() -> None:
    chart = {"chart": {"version": "1.0.0"}}
    short, long = ({"x": outputs.shape({"kind": "Release", "spec": spec})} for spec in (chart, {"components": [chart]}))
    assert removed(short, long) == {"x": {".spec.chart.version"}}


def test_an_update_only_adds(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    released, today = tmp_path / "released.txt", tmp_path / "today.txt"
    released.write_text("command x: --old\n")
    today.write_text("command x: --gone\n")
    monkeypatch.setattr(snapshot, "TODAY", today)
    monkeypatch.setattr(snapshot, "SNAPSHOTS", (released, today))
    monkeypatch.setattr(snapshot, "current", lambda: {"command x": {"--old", "--new"}})
    snapshot.update()
    assert today.read_text() == "command x: --gone --new\n"


@pytest.mark.parametrize("line", (HERE / "command-lines.txt").read_text().splitlines())
def test_the_command_lines_in_the_documentation_of_released_versions_are_accepted(
    line: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert parse(shlex.split(line)).command
    assert len(capsys.readouterr().err.splitlines()) <= 1
