"""Reasons of gates, conditions and events are constants, of api/reasons.py or of the one gate that gives them."""

import ast
import re
from collections import Counter
from collections.abc import Iterator

import pytest

from lockflight.api import reasons
from lockflight.api.promotion import Phase
from tests.documents import ROOT
from tests.gates import OWN_REASONS

SOURCES = ROOT / "operator" / "lockflight"
EXEMPT = {"admission", "demo"}
"""Admission policies respond with reasons of the API server, such as Forbidden."""
DECLARING = ("Reason", "reasons.Reason")
CAMEL_CASE = re.compile(r"[A-Z][a-z]+([A-Z][a-z]*)*")
DEFINED = {name: value for name, value in vars(reasons).items() if name.isupper() and isinstance(value, str)}
DEFINED |= dict(OWN_REASONS)
AMBIGUOUS = {"NotApplicable", *Phase}
"""Also a result of evidence, and the phases of promotions."""
UNMISTAKABLE = {value for value in DEFINED.values() if re.search("[a-z][A-Z]", value)} - AMBIGUOUS


def modules() -> dict[str, list[ast.AST]]:
    """All nodes of each module."""
    paths = (path for path in SOURCES.rglob("*.py") if path != SOURCES / "api" / "reasons.py")
    return {
        str(path.relative_to(SOURCES)): list(ast.walk(ast.parse(path.read_text())))
        for path in paths
        if path.relative_to(SOURCES).parts[0] not in EXEMPT
    }


def reason_positions(trees: dict[str, list[ast.AST]]) -> dict[str, int]:
    """Functions and classes that take a reason, with the position of that argument."""
    positions = {}
    for node in (node for tree in trees.values() for node in tree):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            names = [argument.arg for argument in node.args.args if argument.arg != "self"]
        elif isinstance(node, ast.ClassDef):
            fields = [row.target for row in node.body if isinstance(row, ast.AnnAssign)]
            constructor = [row for row in node.body if isinstance(row, ast.FunctionDef) and row.name == "__init__"]
            names = [field.id for field in fields if isinstance(field, ast.Name)]
            names = [argument.arg for argument in constructor[0].args.args[1:]] if constructor else names
        else:
            continue
        if "reason" in names:
            positions[node.name] = names.index("reason")
    return positions


def reason_expressions(tree: list[ast.AST], positions: dict[str, int]) -> Iterator[ast.expr]:
    """What is passed as a reason or assigned to the variable ``reason``."""
    for node in tree:
        if isinstance(node, ast.Call):
            name = node.func.attr if isinstance(node.func, ast.Attribute) else getattr(node.func, "id", "")
            yield from (keyword.value for keyword in node.keywords if keyword.arg == "reason")
            if name in positions:
                yield from node.args[positions[name] : positions[name] + 1]
        elif isinstance(node, ast.Assign):
            targets, values = node.targets[0], node.value
            if isinstance(targets, ast.Tuple) and isinstance(values, ast.Tuple):
                pairs = zip(targets.elts, values.elts, strict=False)
            else:
                pairs = zip([targets], [values], strict=True)
            yield from (value for target, value in pairs if isinstance(target, ast.Name) and target.id == "reason")


def literal_reasons() -> Iterator[str]:
    trees = modules()
    positions = reason_positions(trees)
    for path, tree in trees.items():
        suspects = {id(part) for value in reason_expressions(tree, positions) for part in ast.walk(value)}
        calls = (node for node in tree if isinstance(node, ast.Call) and ast.unparse(node.func) in DECLARING)
        declared = {id(call.args[0]) for call in calls if path.startswith("policy/gates/")}
        for node in tree:
            if id(node) in declared or not isinstance(node, ast.Constant) or not isinstance(node.value, str):
                continue
            is_reason = id(node) in suspects and CAMEL_CASE.fullmatch(node.value)
            if is_reason or (node.value in UNMISTAKABLE and not path.startswith(("api/", "formats/spellings.py"))):
                yield f"{path}:{node.lineno}: {node.value}"


def test_reasons_are_written_only_where_they_are_declared() -> None:
    assert sorted(literal_reasons()) == [], "declare it in api/reasons.py or its gate's file, and use the constant"


def test_each_reason_is_declared_once() -> None:
    names = [*(name for name in vars(reasons) if name.isupper()), *(name for name, _ in OWN_REASONS)]
    assert [name for name, count in Counter(names).items() if count > 1] == []


@pytest.mark.parametrize("name", DEFINED)
def test_a_constant_is_named_like_its_reason(name: str) -> None:
    assert name.replace("_", "") == DEFINED[name].upper()
