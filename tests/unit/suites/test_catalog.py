"""Every test belongs to a suite, and nothing is published without all suites."""

import json
import re
import subprocess
import sys
import tomllib
from fnmatch import fnmatch
from pathlib import Path
from typing import Any

import pytest
import yaml
from suites import needs
from suites.catalog import SUITES

from tests.documents import ROOT

RECIPES = dict(re.findall(r"^([a-z0-9-]+):(?!=).*\n((?:\t.*\n)*)", (ROOT / "Makefile").read_text(), re.MULTILINE))
CALLED = {call[0] for suite in SUITES for call in suite.calls}
COVERED = CALLED | {target for suite in SUITES for target in suite.includes}
WORKFLOWS = {file.name: yaml.safe_load(file.read_text()) for file in (ROOT / ".github/workflows").iterdir()}
ALL_SUITES = "./.github/workflows/suites.yaml"
ADD_IT = "add a suite to tools/suites/catalog.py"


def commands(job: dict[str, Any]) -> str:
    return "\n".join(step.get("run", "") for step in job.get("steps", []))


def required_by(name: str, jobs: dict[str, Any]) -> set[str]:
    """The jobs that have to pass before this one."""
    direct = jobs[name].get("needs", [])
    names = {direct} if isinstance(direct, str) else set(direct)
    return names.union(*(required_by(each, jobs) for each in names))


def test_every_target_that_tests_belongs_to_a_suite() -> None:
    in_ci = re.findall(r"^[^#\n]*\bmake ([a-z-]+)", (ROOT / ".ci/run").read_text(), re.MULTILINE)
    targets = {name for name in RECIPES if name.startswith("test")} | {"check", "clean", "demo", "docs", "soak", *in_ci}
    assert targets - COVERED - {"test-all", "setup"} == set(), ADD_IT
    assert COVERED - set(RECIPES) == set()
    assert len({suite.name for suite in SUITES}) == len(SUITES)


def test_every_folder_of_tests_belongs_to_a_suite() -> None:
    left_out = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["pytest"]["ini_options"]["norecursedirs"]
    words = {word for target in CALLED for word in RECIPES[target].split()}

    def is_run(file: Path) -> bool:
        folders = file.relative_to(ROOT).parent.parts
        if file.name == "__main__.py":
            return ".".join(folders) in words
        ignored = [end for end, name in enumerate(folders, 1) if any(fnmatch(name, each) for each in left_out)]
        return not ignored or "/".join(folders[: ignored[-1]]) in words

    files = [*(ROOT / "tests").rglob("test_*.py"), *(ROOT / "tests").rglob("__main__.py")]
    assert [file for file in files if not is_run(file)] == [], ADD_IT


def test_the_suites_and_the_jobs_of_each_change_have_all_shards() -> None:
    shards = [word.removeprefix("SHARD=") for suite in SUITES for word in suite.calls[0] if word.startswith("SHARD=")]
    assert shards == [f"{number}/{len(shards)}" for number in range(1, len(shards) + 1)]
    assert WORKFLOWS["ci.yaml"]["jobs"]["slow"]["strategy"]["matrix"]["shard"] == shards


def test_make_clean_runs_only_in_a_new_clone() -> None:
    assert all(suite.in_new_clone for suite in SUITES if ("clean",) in suite.calls)


def test_the_workflow_gets_a_job_for_every_suite() -> None:
    printed = subprocess.run([sys.executable, ROOT / "tools/test_all.py", "--matrix"], capture_output=True, check=True)
    jobs = json.loads(printed.stdout)
    assert [job["name"] for job in jobs] == [suite.name for suite in SUITES]
    assert max(job["minutes"] for job in jobs) <= 360, "GitHub stops a job after six hours"
    assert set(re.findall(r"matrix\.suite\.(\w+)", (ROOT / ALL_SUITES).read_text())) == set(jobs[0])
    listing, running = WORKFLOWS["suites.yaml"]["jobs"].values()
    assert "tools/test_all.py --matrix)" in commands(listing)
    assert running["steps"][0]["with"]["fetch-depth"] == 0
    assert 'tools/test_all.py --verbose "$SUITE"' in running["steps"][-1]["run"]
    assert "if" not in running["steps"][-1]
    assert ALL_SUITES in [job.get("uses") for job in WORKFLOWS["nightly.yaml"]["jobs"].values()]


def test_a_job_that_can_publish_needs_all_suites_and_the_processes_of_the_image() -> None:
    publishing = []
    for workflow in WORKFLOWS.values():
        for name, job in workflow["jobs"].items():
            if "write" in str(job.get("permissions", workflow["permissions"])):
                publishing.append(name)
                before = [workflow["jobs"][each] for each in required_by(name, workflow["jobs"])]
                assert ALL_SUITES in [each.get("uses") for each in before], name
                assert any("make test-image ARGS='--image" in commands(each) for each in before), name
    assert publishing
    assert "make test-image ARGS='--image" in commands(WORKFLOWS["ci.yaml"]["jobs"]["image"])


@pytest.mark.parametrize("name", ["release.yaml", "suites.yaml"])
def test_no_job_of_a_release_is_skipped_or_continues_after_a_failure(name: str) -> None:
    for job in WORKFLOWS[name]["jobs"].values():
        assert "if" not in job
        assert not any("continue-on-error" in each for each in (job, *job.get("steps", [])))


def test_what_a_machine_lacks_is_an_obstacle(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    for name, value in {"PATH": str(tmp_path), "CHARTS": str(tmp_path)}.items():
        monkeypatch.setenv(name, value)
    suites = {suite.name: suite for suite in SUITES}
    for name in ("real-node", "image", "metrics", "canaries", "charts", "kind", "platforms"):
        assert suites[name].obstacle(), name
    (tmp_path / "redis.tgz").touch()
    assert needs.charts() == ""
