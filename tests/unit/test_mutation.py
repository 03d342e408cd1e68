"""``make mutate``: which faults it makes, that they take effect, and what counts as noticed."""

import importlib.util
import json
import os
import subprocess
import sys
from textwrap import dedent

import pytest

from tests.on_demand.mutation import targets
from tests.on_demand.mutation.mutants import units_of
from tests.on_demand.mutation.reach import Reach


def units(folder, text):
    path = folder / "door.py"
    path.write_text(dedent(text))
    module = importlib.util.module_from_spec(spec := importlib.util.spec_from_file_location("door", path))
    spec.loader.exec_module(module)
    return units_of(module)


def mutants(folder, text):
    return [mutant for unit in units(folder, text) for mutant in unit.mutants]


KINDS = "import enum\nKind = enum.Enum('Kind', 'NORMAL STANDARD')\n"


@pytest.mark.parametrize(
    ("expression", "faults"),
    [
        ("a < b", ["`a < b` -> `True`", "`a < b` -> `False`", "`a < b` -> `a <= b`"]),
        ("a and not b", ["without `a`", "without `not b`"]),
        ("a.signed_off_at", ["`a.signed_off_at` -> `a.verified_at`"]),
        ("all(a)", ["`all(a)` -> `any(a)`"]),
        ("a[1]", ["`1` -> `2`"]),
        (
            "b or a is Kind.NORMAL",
            ["without `b`", "without `a is Kind.NORMAL`", "`a is Kind.NORMAL` -> `a in (Kind.NORMAL, Kind.STANDARD)`"],
        ),
        ("f'{a + 1}' if a > b else ''", []),
        ("waiting(a, min(b))", []),
    ],
)
def test_decisions_are_mutated_and_messages_are_not(tmp_path, expression, faults):
    found = mutants(tmp_path, f"{KINDS}def opens(a, b): return {expression}")
    assert [str(each).removeprefix("door:3: ") for each in found] == faults


@pytest.mark.parametrize(
    ("statement", "faults"),
    [
        ("await a.audit.seal(b)", ["without `a.audit.seal`"]),
        ("refuse(b)", ["without `refuse`"]),
        ("super().__init__(a)", []),
        ("log.info('%s', b + 1)", []),
        ("if a: await b.events.emit(a)", []),
    ],
)
def test_a_call_is_left_out_if_it_has_an_effect(tmp_path, statement, faults):
    found = mutants(tmp_path, f"async def acts(a, b):\n  {statement}")
    assert [str(each).removeprefix("door:2: ") for each in found] == faults


def test_a_mutant_keeps_its_id_when_other_lines_change(tmp_path):
    before = [each.id for each in mutants(tmp_path, "def opens(a): return a[0], a[0]")]
    after = [each.id for each in mutants(tmp_path, "def opens(a):\n  a = any(a)\n  return a[0], a[0]")]
    assert (len(set(before)), after[1:]) == (2, before)


def test_every_pattern_names_a_file():
    assert all(any(targets.SOURCE.glob(pattern)) for pattern in (*targets.MODULES, *targets.ONLY_ADVICE))


def test_a_mutant_gets_the_tests_that_it_can_disturb_and_those_recorded_before_it_existed(tmp_path):
    (unit,) = units(tmp_path, "def opens(a): return not a")
    always_true = unit.mutants[0]

    def recorded(seconds, seen, probes=(always_true.probe,)):
        return {"seconds": seconds, "seen": seen, "units": unit.key, "probes": probes}

    false, true = f"{always_true.probe}-", f"{always_true.probe}+"
    tests = {
        "slow": recorded(3, false),
        "fast": recorded(1, false),
        "true": recorded(1, true),
        "old": recorded(500, "", ()),
    }
    reach = Reach(tests, [unit])
    assert reach.tests_of(always_true) == ["fast", "slow", "old"]
    reach.learn(always_true, "slow")
    assert reach.tests_of(always_true)[0] == "slow"


DOOR = """
from functools import cache
LIMIT = 2
DOUBLE = LIMIT * 2
@cache
def opens(count): return count >= DOUBLE
class Lock:
    @property
    def holds(self): return True
def turn():
    while not Lock().holds: pass
def wait(bell):
    bell.set()
    return bell.wait()
"""
TESTS = """
import door, threading
threading.Thread(target=threading.Event().wait, daemon=True).start()
door.opens(4)
def test_enough(tmp_path): assert door.opens(4)
def test_endless():
    while True: pass
def test_turn(): door.turn()
def test_wait(): door.wait(threading.Event())
def test_broken(): assert door.opens(0)
"""
RUN = """
import importlib, sys
from tests.on_demand.mutation import __main__, reach, targets, trial
from tests.on_demand.mutation.mutants import units_of
here = targets.ROOT = targets.Path.cwd()
targets.files, targets.TESTS, trial._PATIENCE = lambda: [here / "door.py"], ("test_door.py",), 0.2
reach._MAX_SECONDS = 1
__main__._units = lambda: units_of(importlib.import_module("door"))
sys.exit(__main__.main())
"""


def test_a_run_lists_the_survivors_and_the_next_one_resumes(tmp_path):
    (tmp_path / "door.py").write_text(DOOR)
    (tmp_path / "test_door.py").write_text(TESTS)
    # As in the project's own tests, a thread runs, and warnings are errors.
    (tmp_path / "pytest.ini").write_text("[pytest]\nfilterwarnings = error\n")
    environment = os.environ | {"PYTHONPATH": str(targets.ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}

    def run():
        done = subprocess.run(
            [sys.executable, "-c", RUN], cwd=tmp_path, env=environment, capture_output=True, text=True
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout, (tmp_path / "dist/mutation/results.jsonl").read_text()

    output, log = run()
    entries = map(json.loads, log.splitlines())
    assert {each["mutant"]: (each["result"]["noticed_by"] or "").partition("::")[2] for each in entries} == {
        "door:3: `2` -> `3`": "test_enough",
        "door:4: `2` -> `3`": "test_enough",
        "door:6: `count >= DOUBLE` -> `True`": "",
        "door:6: `count >= DOUBLE` -> `False`": "test_enough",
        "door:6: `count >= DOUBLE` -> `count > DOUBLE`": "test_enough",
        "door:9: `True` -> `False`": "test_turn",
        "door:11: `not Lock().holds` -> `True`": "test_turn",
        "door:11: `not Lock().holds` -> `False`": "",
        "door:13: without `bell.set`": "test_wait",
    }
    assert "fails without any mutant: test_door.py::test_broken" in output
    assert "takes more than 1 s: test_door.py::test_endless" in output
    assert "`count >= DOUBLE` -> `True` (0 of 0 tests)" in output
    assert "The tests noticed 7 of 9 mutants." in output
    assert run()[1] == log
