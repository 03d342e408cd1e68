"""What is shipped: the wheel, the image, and their version."""

import ast
import re
import tomllib

import yaml
from packaging.requirements import Requirement

from tests.documents import ROOT

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
CHARTS = ("lockflight", "lockflight-stack", "lockflight-target")


def test_charts_and_examples_have_the_version_of_the_package() -> None:
    version = PROJECT["version"]
    for name in CHARTS:
        chart = yaml.safe_load((ROOT / "charts" / name / "Chart.yaml").read_text())
        assert (name, chart["version"], chart["appVersion"]) == (name, version, version)
    for name in ("Dockerfile", "docs/install.md", "docs/gitops-argocd.md", "manifests/install/operator.yaml"):
        tags = set(re.findall(r"/lockflight:(\d[\w.]*\w)", (ROOT / name).read_text()))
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
