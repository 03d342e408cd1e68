"""What the latest release offered to scripts and programs is offered today, or the changelog says what replaces it."""

import pytest

from tests.compatibility.surface import outputs, snapshot
from tests.compatibility.surface.snapshot import Surface, parsed, removed, text, unexplained

pytestmark = pytest.mark.xdist_group("surface")


@pytest.fixture(scope="module")
def current() -> Surface:
    return snapshot.current()


def test_the_snapshot_is_up_to_date(current: Surface) -> None:
    stored = parsed(snapshot.SNAPSHOT.read_text())
    if stored != current:
        new, gone = text(removed(current, stored)), text(removed(stored, current))
        pytest.fail(f"If this is meant, run `make surface`.\nNew:\n{new}Gone:\n{gone}", pytrace=False)


def test_nothing_leaves_without_an_upgrade_step(current: Surface) -> None:
    if missing := unexplained(snapshot.released(), current, snapshot.changelog_rows()):
        pytest.fail(
            "The latest release offered this, but it is gone (or, for needs:, more is required). Keep it, or give it "
            f"an upgrade step and a row in the changelog's table of names.\n{text(missing)}",
            pytrace=False,
        )


@pytest.mark.parametrize(
    ("today", "row", "missing"),
    [
        ("--a= --b= needs:--a --c=", "", ""),
        ("--a= --b= needs:", "", ""),
        ("--a= needs:--a", "", "--b="),
        ("--a= --b= needs:--a,--b", "", "needs:--a"),
        ("--a= needs:--a", "| `hold --b` | `hold --a` |", ""),
        ("--a= needs:--a", "| `unhold --b` | `unhold --a` |", "--b="),
        ("--a= needs:--a", "| `hold --by` | `hold --a` |", "--b="),
        ("", "| `hold` | `freeze now` |", ""),
    ],
)
def test_removals_and_new_requirements_need_their_own_row(today: str, row: str, missing: str) -> None:
    items = ("--a= --b= needs:--a", today, missing)
    known, surface, expected = (parsed(f"command lockflight hold: {each}") for each in items)
    assert unexplained(known, surface, [row]) == expected


def test_another_form_of_the_same_kind_is_found() -> None:
    chart = {"chart": {"version": "1.0.0"}}
    short, long = ({"x": outputs.shape({"kind": "Release", "spec": spec})} for spec in (chart, {"components": [chart]}))
    assert removed(short, long) == {"x": {".spec.chart.version"}}
