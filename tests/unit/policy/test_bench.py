"""The benchmark reports correct measurements."""

import ast
import subprocess
from functools import cache
from itertools import islice
from pathlib import Path
from symtable import symtable

from bench import commits
from bench.age.everything import unlisted
from bench.gates import measure
from bench.table import medians, side_by_side

from tests.compatibility.upgrade.releases import LATEST, commit_of

_BENCH = Path(commits.__file__).parent


def test_every_gate_of_the_measured_promotion_is_open() -> None:
    gates, gathered = islice(measure(), 2)
    assert 0 < gates.p50 <= gates.p99
    assert 0 < gathered.p50 <= gathered.p99


def test_every_command_and_page_is_timed_or_excused() -> None:
    """Add a new one to bench/age/workload.py."""
    assert unlisted() == []


def test_each_number_is_the_median_of_its_runs() -> None:
    runs = [
        [("time", "9.5 s", "1 s", "9.5", "10"), ("time", "1,200, 7 MiB", "none", "", "")],
        [("time", "30.0 s", "3 s", "10.0", "10"), ("time", "900, 8 MiB", "2 lost", "", "")],
        [("time", "22.0 s", "2 s", "11.0", "10"), ("time", "1,000, 9 MiB", "none", "", "")],
    ]
    assert list(medians(runs)) == [
        ("time", "22.0 s", "2 s", "10.0", "10"),
        ("    ratios from 9.5 to 11.0", "", "", "", ""),
        ("time", "1,000, 8 MiB", "none | 2 lost | none", "", ""),
    ]


def test_two_versions_are_compared_row_by_row() -> None:
    ours = [("time", "70 ms", "", "", ""), ("new", "1 s", "", "", ""), ("time", "1,000, 9 MiB", "", "", "")]
    theirs = [("time", "100 ms", "", "", ""), ("time", "800, 9 MiB", "", "", "")]
    assert list(side_by_side(ours, theirs)) == [
        ("time", "70 ms", "100", "0.70", ""),
        ("time", "1,000, 9 MiB", "800", "1.25", ""),
    ]


def test_the_latest_release_has_all_that_is_imported_to_measure_it() -> None:
    """Otherwise, --against fails. Measure from outside, or add the module to INNER_PARTS."""
    lacking = [
        f"{file.name}: {node.module}.{each.name}"
        for file in _BENCH.glob("*.py")
        if file.name not in commits.INNER_PARTS
        for node in ast.walk(ast.parse(file.read_text()))
        if isinstance(node, ast.ImportFrom) and node.module and node.module.startswith(("lockflight", "tests"))
        for each in node.names
        if each.name not in _released_names(node.module) and not _released_names(f"{node.module}.{each.name}")
    ]
    assert lacking == []


@cache
def _released_names(module: str) -> frozenset[str]:
    """What the module defines or imports in the latest release; nothing if that lacks it."""
    path = module.replace(".", "/").replace("lockflight", "operator/lockflight", 1)
    files = (f"{commit_of(LATEST)}:{path}{end}" for end in (".py", "/__init__.py"))
    shown = (subprocess.run(["git", "show", file], cwd=_BENCH, capture_output=True, check=False) for file in files)
    source = next((each.stdout for each in shown if each.returncode == 0), b"")
    return frozenset(symtable(source.decode(), module, "exec").get_identifiers())
