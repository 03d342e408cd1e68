"""The options ``--times``, ``--part``, and ``--shard``, tried on a few small modules."""

import argparse
import os
import re
import subprocess
import sys

import pytest

from tests.documents import ROOT
from tests.selection import shard

STARTS_A_SERVER = """
import subprocess, sys

WORK = "import sys, time\\nwhile time.process_time() < 0.3: pass\\nprint(flush=True)\\nsys.stdin.read()"
servers = []

def test_work():
    servers.append(subprocess.Popen([sys.executable, "-Sc", WORK], stdin=subprocess.PIPE, stdout=subprocess.PIPE))
    assert servers[0].stdout.readline()
"""
TWO_TESTS = "def test_one(): pass\ndef test_two(): pass\n"


def run_pytest(folder, modules, *arguments):
    for name, text in modules.items():
        (folder / f"test_{name}.py").write_text(text)
    env = {**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTHONPATH": str(ROOT)}
    command = [sys.executable, "-m", "pytest", "-q", "-p", "tests.times", "-p", "tests.selection", *arguments]
    return subprocess.run(command, cwd=folder, env=env, capture_output=True, text=True, check=True).stdout


def test_a_module_is_charged_with_a_server_that_outlives_it(tmp_path):
    modules = {"busy": STARTS_A_SERVER, "idle": TWO_TESTS}
    output = run_pytest(tmp_path, modules, "--times", "-p", "xdist.plugin", "-n", "1")

    found = re.findall(r"^ +([\d.]+) s +[\d.]+ s +(\d+)  (\S+)$", output, re.MULTILINE)
    tests = {module: int(count) for _, count, module in found}
    assert tests == {"(collecting)": 0, "test_busy.py": 1, "test_idle.py": 2, "total": 3}
    seconds = {module: float(processor) for processor, _, module in found}
    assert seconds["test_idle.py"] < seconds["test_busy.py"]
    if sys.platform == "linux":
        assert seconds["test_busy.py"] >= 0.3


def test_shards_have_whole_modules_and_each_of_them_once(tmp_path):
    modules = dict.fromkeys("abc", TWO_TESTS)
    outputs = [run_pytest(tmp_path, modules, "--collect-only", "--shard", part) for part in ("1/2", "2/2")]
    assert [re.findall(r"test_(\w)\.py::", output) for output in outputs] == [["a", "a", "c", "c"], ["b", "b"]]


def test_modules_of_other_parts_are_not_even_imported(tmp_path):
    (tmp_path / "tests/e2e").mkdir(parents=True)
    for name, text in {"restart": TWO_TESTS, "main_job": "1 / 0", "web": "1 / 0"}.items():
        (tmp_path / f"tests/e2e/test_{name}.py").write_text(text)
    assert "2 passed" in run_pytest(tmp_path, {}, "--part", "core")


@pytest.mark.parametrize("text", ["0/3", "4/3", "2", "1/0", "a/b"])
def test_a_shard_that_does_not_exist_is_refused(text):
    with pytest.raises(argparse.ArgumentTypeError, match="write 2/3"):
        shard(text)
