"""Tests, fields, gates, and kinds that the documentation names exist."""

import ast
import re
from fnmatch import fnmatch
from functools import cache
from pathlib import Path
from typing import Any

import pytest
import yaml
from pydantic import BaseModel

from lockflight.api import reasons
from lockflight.api.kinds import BY_NAME
from lockflight.policy.gates import GATES
from tests.documents import ROOT
from tests.integration.admission.attacks import ATTACKS

COMPLIANCE = ROOT / "docs/compliance.md"


@cache
def claims(name: str) -> Any:
    """A file of tests/data/claims, which says how the statements of a page are tested."""
    return yaml.safe_load((ROOT / f"tests/data/claims/{name}.yaml").read_text(encoding="utf-8"))


def threats() -> list[dict[str, Any]]:
    return [threat for section in claims("threats").values() for threat in section]


def rows(page: Path) -> list[list[str]]:
    """The cells of every row of every table, without heads."""
    lines = [line for line in page.read_text(encoding="utf-8").splitlines() if line.startswith("|")]
    cells = [[cell.strip() for cell in line.strip("|").split("|")] for line in lines]
    heads = {index - 1 for index, row in enumerate(cells) if set("".join(row)) == {"-"}}
    return [row for index, row in enumerate(cells) if index not in heads and index - 1 not in heads]


@cache
def defined() -> set[str]:
    """Every test there is."""
    text = "\n".join(path.read_text(encoding="utf-8") for path in (ROOT / "tests").rglob("test_*.py"))
    return set(re.findall(r"def (test_\w+)\(", text))


def test_every_test_that_the_threat_model_names_exists() -> None:
    named = {name for threat in threats() for name in threat.get("tests", [])}
    assert named
    assert named - defined() == set()


def test_every_kind_of_bad_input_is_shown_by_tests_that_exist() -> None:
    shown = {case["input"]: set(case["tests"]) for case in claims("bad-input")}
    assert shown
    assert {name: tests - defined() for name, tests in shown.items() if not tests or tests - defined()} == {}


def test_every_attempt_that_the_threat_model_names_is_made() -> None:
    named = {name for threat in threats() for name in threat.get("attempts", [])}
    assert named
    assert named - {attack.name for attack in ATTACKS} == set()


def test_every_way_round_is_stopped_by_something_shown_or_plainly_by_nothing() -> None:
    untested = [threat for threat in threats() if not threat.get("tests") and not threat.get("attempts")]
    assert [threat for threat in untested if not threat["defense"].startswith("nothing in the API server")] == []


def test_every_invariant_says_what_is_checked_of_it() -> None:
    assert [int(row[0]) for row in rows(ROOT / "docs/invariants.md")] == list(claims("invariants"))


GUIDES = [ROOT / "CONTRIBUTING.md", ROOT / "docs/architecture.md", *sorted((ROOT / "docs/contributing").glob("*.md"))]
MADE_UP = {
    "policy/gates/age.py",
    "docs/gates/age.md",
    "tests/unit/policy/gates/test_gate_age.py",
    "api/contact.py",
    "workflow/contact.py",
    "docs/kinds/contact.md",
}
"""What the guides have their readers create."""


@pytest.mark.parametrize("guide", GUIDES, ids=lambda path: path.name)
def test_every_file_that_a_guide_for_contributors_names_exists(guide: Path) -> None:
    named = set(re.findall(r"`((?:[\w.-]+/)+[\w.-]*\.[a-z]+)`", guide.read_text(encoding="utf-8"))) - MADE_UP
    missing = {
        name for name in named if not any((root / name).exists() for root in (ROOT, ROOT / "operator/lockflight"))
    }
    assert missing == set()


def test_the_security_page_explains_every_admission_policy() -> None:
    files = {path.stem for path in (ROOT / "charts/lockflight/files/policies").glob("*.yaml")}
    table = (ROOT / "docs/security.md").read_text(encoding="utf-8").partition("## Policies in the API server")[2]
    named = {name for row in re.findall(r"^\| (`.*?) \|", table, re.MULTILINE) for name in re.findall(r"`(.+?)`", row)}
    assert {file for file in files if not any(fnmatch(file, name) for name in named)} == set()


FIELDS = sorted(set(re.findall(r"`([A-Z]\w+\.(?:spec|status)[\w.]*)`", COMPLIANCE.read_text(encoding="utf-8"))))


@pytest.mark.parametrize("field", FIELDS)
def test_every_field_that_the_compliance_page_names_exists(field: str) -> None:
    kind, *steps = field.split(".")
    model: Any = BY_NAME[kind].model
    for step in steps:
        assert isinstance(model, type)
        assert issubclass(model, BaseModel), f"{step}: {model} has no fields"
        found = {info.alias or name: info.annotation for name, info in model.model_fields.items()}
        assert step in found, f"{step} is none of {sorted(found)}"
        model = _model(found[step])


def _model(annotation: Any) -> Any:
    """The model in an annotation such as ``Model | None``."""
    inner = [arg for arg in getattr(annotation, "__args__", ()) if isinstance(arg, type) and issubclass(arg, BaseModel)]
    return inner[0] if inner else annotation


def test_every_gate_that_the_compliance_page_names_exists() -> None:
    text = COMPLIANCE.read_text(encoding="utf-8")
    phrases = re.findall(r"gates? ((?:`\w+`(?:, | and )?)+)", text)
    named = {name for phrase in phrases for name in re.findall(r"`(\w+)`", phrase)}
    assert named
    assert named - set(GATES) == set()


def test_every_kind_that_the_compliance_page_names_exists() -> None:
    text = COMPLIANCE.read_text(encoding="utf-8")
    named = {row for row in re.findall(r"`([A-Z]\w+)`", text) if row not in GATES}
    assert named - set(BY_NAME) == set()


def test_every_claim_of_the_compliance_page_has_a_test_that_exists() -> None:
    shown = {control: set(tests) for control, tests in claims("controls").items()}
    assert list(shown) == [row[0] for row in rows(COMPLIANCE) if len(row) == 3]
    assert {name: tests - defined() for name, tests in shown.items() if not tests or tests - defined()} == {}


def bodies() -> dict[str, str]:
    """The source of every test, with its parameters."""
    found: dict[str, str] = {}
    for path in (ROOT / "tests").rglob("test_*.py"):
        text = path.read_text(encoding="utf-8")
        for node in ast.parse(text).body:
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and node.name.startswith("test_"):
                first = min([node.lineno, *(decorator.lineno for decorator in node.decorator_list)])
                found[node.name] = "\n".join(text.splitlines()[first - 1 : node.end_lineno])
    return found


def test_every_gate_of_a_claim_is_tested_by_one_of_its_tests() -> None:
    constants = {gate: name for name, gate in vars(reasons).items() if name.isupper() and gate in tuple(GATES)}
    tests, missing = bodies(), []
    for claim, how, _ in (row for row in rows(COMPLIANCE) if len(row) == 3):
        shown = "\n".join(tests[name] for name in claims("controls")[claim])
        gates = [name for name in re.findall(r"`(\w+)`", how) if name in GATES]
        missing += [
            (claim, gate)
            for gate in gates
            if not re.search(rf"\b(reasons\.{constants.get(gate, gate)}|{gate})\b", shown)
        ]
    assert missing == []


@pytest.mark.parametrize("subject", ["SOX", "DORA", "PCI DSS", "ITIL"])
def test_the_compliance_page_covers_every_requirement(subject: str) -> None:
    assert re.search(rf"^## {re.escape(subject)}", COMPLIANCE.read_text(encoding="utf-8"), re.MULTILINE)
