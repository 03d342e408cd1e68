"""What is shipped: one version everywhere, bounded dependencies, and the release workflow."""

import ast
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
import yaml
from packaging.requirements import Requirement

from tests.documents import ROOT

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
RELEASE = yaml.safe_load((ROOT / ".github/workflows/release.yaml").read_text())
CHARTS = ("lockflight", "lockflight-stack", "lockflight-target")


def test_charts_and_examples_have_the_version_of_the_package() -> None:
    version = PROJECT["version"]
    for name in CHARTS:
        chart = yaml.safe_load((ROOT / "charts" / name / "Chart.yaml").read_text())
        assert (name, chart["version"], chart["appVersion"]) == (name, version, version)
    for name in ("Dockerfile", "docs/install.md", "docs/gitops.md", "manifests/install/operator.yaml"):
        tags = set(re.findall(r"(?:lockflight[:-]|REPOSITORY:|@v|tags/v)(\d+\.\d+\.\d+)", (ROOT / name).read_text()))
        assert tags <= {version}, name


def test_a_dependency_whose_private_modules_are_imported_has_an_upper_bound() -> None:
    private = set()
    for file in (ROOT / "operator").rglob("*.py"):
        text = file.read_text()
        if not re.search(r"^\s*(from|import) .*\b_[a-z]", text, re.MULTILINE):
            continue
        for node in ast.walk(ast.parse(text)):
            if isinstance(node, ast.Import | ast.ImportFrom):
                names = (f"{getattr(node, 'module', '')}.{alias.name}".lstrip(".") for alias in node.names)
                private |= {name.partition(".")[0] for name in names if "._" in name}
    requirements = map(Requirement, PROJECT["dependencies"])
    bounded = {each.name for each in requirements if any(bound.operator == "<" for bound in each.specifier)}
    assert "kopf" in private
    assert private - {"lockflight"} <= bounded


@pytest.mark.parametrize("tag", [f"v{PROJECT['version']}", f"v{PROJECT['version']}-rc1", "v0.0.1"])
def test_only_the_tag_of_the_version_is_released(tag: str, tmp_path: Path) -> None:
    environment = {
        "PATH": f"{Path(sys.executable).parent}:/usr/bin:/bin",
        "GITHUB_REF_NAME": tag,
        "GITHUB_REPOSITORY": "Bank/Lockflight",
        "GITHUB_OUTPUT": str(tmp_path / "output"),
    }
    script = RELEASE["jobs"]["version"]["steps"][-1]["run"]
    done = subprocess.run(["bash", "-ec", script], cwd=ROOT, env=environment, capture_output=True, check=False)
    if tag == f"v{PROJECT['version']}":
        assert (tmp_path / "output").read_text() == f"version={tag[1:]}\nimage=ghcr.io/bank/lockflight\n"
    else:
        assert done.returncode == 1
        assert f"The tag is {tag}, but" in done.stdout.decode()


def test_a_release_job_can_write_only_after_the_tests_and_only_the_last_can_sign() -> None:
    jobs = RELEASE["jobs"]
    writes = {
        name: {scope for scope, level in job["permissions"].items() if level == "write"} for name, job in jobs.items()
    }
    assert RELEASE["permissions"] == {}
    assert {name: scopes for name, scopes in writes.items() if scopes} == {
        "image": {"packages"},
        "publish": {"contents", "packages", "id-token"},
    }
    assert {"version", "test"} <= set(jobs["image"]["needs"])
    assert "image" in jobs["publish"]["needs"]
