"""Changes the code of modules that are imported already. No file is written."""

import __future__

import ast
import copy
import inspect
import sys
from collections.abc import Callable, Iterator, Sequence
from functools import cached_property, reduce
from types import CodeType, FunctionType

from tests.on_demand.mutation.mutants import Function, Mutant, Unit


def apply(mutant: Mutant, units: Sequence[Unit]) -> None:
    """Put a mutant in place for the rest of this process. Constants among ``units`` that derive from it follow."""
    unit = mutant.unit
    changed = _rewritten(unit.node, lambda old, new: mutant.replacement if old is mutant.original else new)
    if not unit.is_constant:
        _swap_code(unit, changed)
        return
    _assign(unit, changed)
    stale = {unit.name}
    for other in units:
        if other.is_constant and other.module is unit.module and stale & names_in(other.node.value):
            _assign(other, other.node)
            stale.add(other.name)


def watch(units: Sequence[Unit]) -> set[str]:
    """Put probes into functions. Returns the set to which they add ``seen_as`` of what they see."""
    seen: set[str] = set()

    def probe(if_true: str, if_false: str, value: object) -> object:
        seen.add(if_true if value else if_false)
        return value

    for unit in units:
        if unit.mutants and not unit.is_constant:
            vars(unit.module)["_mutation_probe"] = probe
            _swap_code(unit, _with_probes(unit))
    return seen


def seen_as(probe: str, truth: bool) -> str:
    """What is recorded when a probe sees a true or a false value."""
    return probe + ("+" if truth else "-")


def names_in(node: ast.AST) -> set[str]:
    """The variables and constants that some code mentions."""
    return {each.id for each in ast.walk(node) if isinstance(each, ast.Name)}


def _with_probes(unit: Unit) -> ast.AST:
    probes = {mutant.watched: mutant.probe for mutant in unit.mutants}

    def probed(old: ast.AST, new: ast.AST) -> ast.AST:
        if old not in probes:
            return new
        labels = [ast.Constant(seen_as(probes[old], truth)) for truth in (True, False)]
        return ast.Call(ast.Name("_mutation_probe", ast.Load()), [*labels, new], [])

    return _rewritten(unit.node, probed)


def _rewritten(node: object, choose: Callable[[ast.AST, ast.AST], ast.AST]) -> object:
    """A copy of a tree. ``choose`` gets each node and its copy, and returns what takes its place."""
    if isinstance(node, list):
        return [_rewritten(each, choose) for each in node]
    if not isinstance(node, ast.AST):
        return node
    new = copy.copy(node)
    for name, value in ast.iter_fields(node):
        setattr(new, name, _rewritten(value, choose))
    return choose(node, new)


def _compiled(unit: Unit, statement: ast.stmt) -> CodeType:
    tree = ast.fix_missing_locations(ast.Module([statement], []))
    return compile(tree, unit.module.__file__, "exec", __future__.annotations.compiler_flag)


def _swap_code(unit: Unit, definition: Function) -> None:
    """The function stays the same object, so every table and every module that holds it runs the new code."""
    statement: ast.stmt = definition
    if "." in unit.name:
        # Only within a class does ``super()`` compile to the same code.
        statement = ast.parse(f"class {unit.name.partition('.')[0]}: pass").body[0]
        statement.body = [definition]
    code = next(each for each in _codes(_compiled(unit, statement)) if each.co_name == definition.name)
    _function(unit).__code__ = code


def _codes(code: CodeType) -> Iterator[CodeType]:
    for inner in code.co_consts:
        if isinstance(inner, CodeType):
            yield inner
            yield from _codes(inner)


def _function(unit: Unit) -> FunctionType:
    found = reduce(inspect.getattr_static, unit.name.split("."), unit.module)
    if isinstance(found, property):
        return found.fget
    return found.func if isinstance(found, cached_property) else inspect.unwrap(found)


def _assign(unit: Unit, assignment: ast.stmt) -> None:
    """Compute a constant again, also for the modules that have imported it."""
    before = getattr(unit.module, unit.name)
    exec(_compiled(unit, assignment), vars(unit.module))  # noqa: S102
    for name, module in list(sys.modules.items()):
        if name.startswith(("lockflight.", "tests.")) and vars(module).get(unit.name, module) is before:
            setattr(module, unit.name, getattr(unit.module, unit.name))


def forget_results(units: Sequence[Unit]) -> None:
    """Empty the caches of these functions, which would answer in place of a mutant or a probe."""
    for unit in with_caches(units):
        vars(unit.module)[unit.name].cache_clear()


def with_caches(units: Sequence[Unit]) -> list[Unit]:
    """The functions that keep their results."""
    return [unit for unit in units if hasattr(vars(unit.module).get(unit.name), "cache_clear")]
