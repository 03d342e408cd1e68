"""Finds the small faults that a module could have."""

import ast
import copy
import enum
import hashlib
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from types import ModuleType

from tests.on_demand.mutation.targets import MESSAGE_ARGUMENTS, ONLY_TELLS, ONLY_WORDS, SIMILAR_FIELDS

_BOUNDARIES = {ast.Lt: ast.LtE, ast.LtE: ast.Lt, ast.Gt: ast.GtE, ast.GtE: ast.Gt}
_SIGNS = {ast.Add: ast.Sub, ast.Sub: ast.Add}
_OPPOSITES = {"any": "all", "all": "any", "min": "max", "max": "min"}
_NOT_DECIDING = {"annotation", "returns", "decorator_list", "pattern", "defaults", "kw_defaults"}
_FEW_MEMBERS = 3

Function = ast.FunctionDef | ast.AsyncFunctionDef


@dataclass(kw_only=True, eq=False)
class Unit:
    """What is swapped as a whole: a function, a method, or a constant of a module."""

    module: ModuleType
    name: str
    node: Function | ast.Assign | ast.AnnAssign
    mutants: list[Mutant] = field(default_factory=list)

    @property
    def key(self) -> str:
        return f"{self.module.__name__}:{self.name}"

    @property
    def topic(self) -> str:
        """The last part of its module's name, which the names of its tests often have."""
        return self.module.__name__.rpartition(".")[2]

    @property
    def is_constant(self) -> bool:
        return not isinstance(self.node, Function)


@dataclass(kw_only=True, eq=False)
class Mutant:
    """One expression, and what replaces it."""

    unit: Unit
    original: ast.expr
    replacement: ast.expr
    watched: ast.expr
    """The expression that a test has to evaluate to notice the mutant."""
    differs_if: bool | None = None
    """The truth of ``watched`` without which the mutant behaves like the original. None: any."""
    probe: str = ""
    """The name of ``watched``. Like ``id``, it stays the same when other lines change."""
    id: str = ""

    @property
    def area(self) -> str:
        """The package below ``lockflight``."""
        return self.unit.module.__name__.removeprefix("lockflight.").partition(".")[0]

    def __str__(self) -> str:
        place = f"{self.unit.module.__name__.removeprefix('lockflight.')}:{self.watched.lineno}"
        if self.watched is not self.original:
            return f"{place}: without `{ast.unparse(self.watched)}`"
        return f"{place}: `{ast.unparse(self.original)}` -> `{ast.unparse(self.replacement)}`"


def units_of(module: ModuleType) -> list[Unit]:
    """The functions, methods, and constants of a module, with their mutants."""
    units = [Unit(module=module, name=name, node=node) for name, node in _definitions(_parsed(module).body)]
    for unit in units:
        unit.mutants = list(_mutants(unit, unit.node, is_condition=False))
        _name(unit)
    return units


def _parsed(module: ModuleType) -> ast.Module:
    return ast.parse(Path(module.__file__).read_text())


def _definitions(body: list[ast.stmt], owner: str = "") -> Iterator[tuple[str, ast.stmt]]:
    for node in body:
        match node:
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                yield owner + node.name, node
            case ast.ClassDef():
                yield from _definitions(node.body, f"{owner}{node.name}.")
            case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)) if not owner:
                yield name, node


def _name(unit: Unit) -> None:
    seen: Counter[str] = Counter()

    def unique(text: str) -> str:
        seen[text] += 1
        return hashlib.sha256(f"{unit.key} {text} {seen[text]}".encode()).hexdigest()[:10]

    probes: dict[ast.expr, str] = {}
    for mutant in unit.mutants:
        if mutant.watched not in probes:
            probes[mutant.watched] = unique(ast.unparse(mutant.watched))
        mutant.probe = probes[mutant.watched]
        mutant.id = unique(f"{mutant.probe} {ast.unparse(mutant.replacement)}")


def _is_text(node: ast.AST) -> bool:
    """Whether this only words a message."""
    match node:
        case ast.JoinedStr() | ast.Constant(value=str()) | ast.Raise() | ast.Assert():
            return True
        case (
            ast.FunctionDef(name=name)
            | ast.AsyncFunctionDef(name=name)
            | ast.keyword(arg=str(name))
            | ast.Assign(targets=[ast.Name(id=name)])
        ):
            return ONLY_WORDS.fullmatch(name) is not None
        case ast.Expr(value=ast.Call() as call) | ast.Expr(value=ast.Await(value=ast.Call() as call)):
            return ONLY_TELLS.fullmatch(ast.unparse(call.func)) is not None
        case ast.If(body=[ast.Expr() as only], orelse=[]) if not _assigns(node.test):
            return _is_text(only)
        case ast.IfExp():
            return _is_text(node.body) and _is_text(node.orelse)
        case ast.BinOp():
            return _is_text(node.left) or _is_text(node.right)
        case ast.Call(func=ast.Attribute(value=ast.Constant(value=str()), attr="join")):
            return True
    return False


def _mutants(unit: Unit, node: ast.AST, *, is_condition: bool, is_operand: bool = False) -> Iterator[Mutant]:
    if _is_text(node):
        return
    if isinstance(node, ast.Expr):
        yield from _without_the_call(unit, node.value)
    elif isinstance(node, ast.BoolOp):
        yield from _without_an_operand(unit, node, is_condition=is_condition)
    elif isinstance(node, ast.expr):
        if not is_operand and (is_condition or _is_truth(node)) and not isinstance(node, ast.Constant):
            for truth in (True, False):
                fixed = _always(node, truth)
                yield Mutant(unit=unit, original=node, replacement=fixed, watched=node, differs_if=not truth)
        for replacement in (*_near_misses(node), *_other_members(node, unit.module)):
            yield Mutant(unit=unit, original=node, replacement=replacement, watched=node)
    yield from _mutants_within(unit, node, is_condition=is_condition)


def _mutants_within(unit: Unit, node: ast.AST, *, is_condition: bool) -> Iterator[Mutant]:
    joins = isinstance(node, ast.BoolOp)
    for name, value in ast.iter_fields(node):
        for child in value if isinstance(value, list) else [value]:
            if not isinstance(child, ast.AST) or name in _NOT_DECIDING or _is_message_of(node, child):
                continue
            decides = name in ("test", "ifs", "guard") or (joins and is_condition)
            yield from _mutants(unit, child, is_condition=decides, is_operand=joins or _is_negation(node))


def _is_message_of(node: ast.AST, child: ast.AST) -> bool:
    match node:
        case ast.Call(func=ast.Name(id=name)) if name in MESSAGE_ARGUMENTS:
            return child in node.args[MESSAGE_ARGUMENTS[name] :][:1]
    return False


def _is_negation(node: ast.AST) -> bool:
    return isinstance(node, ast.UnaryOp) and isinstance(node.op, ast.Not)


def _is_truth(node: ast.expr) -> bool:
    return isinstance(node, ast.Compare) or _is_negation(node)


def _assigns(node: ast.expr) -> bool:
    return any(isinstance(each, ast.NamedExpr) for each in ast.walk(node))


def _always(node: ast.expr, truth: bool) -> ast.expr:
    """A condition with a fixed result. It still assigns its names, or any test would notice it."""
    if _assigns(node):
        return ast.BoolOp(ast.Or() if truth else ast.And(), [node, ast.Constant(truth)])
    return ast.Constant(truth)


def _without_the_call(unit: Unit, value: ast.expr) -> Iterator[Mutant]:
    """A call whose result nobody uses is made for its effect: it writes, deletes, or refuses."""
    match value:
        case ast.Call(func=ast.Attribute(value=ast.Call(func=ast.Name(id="super")))):
            # Without it, the method would have other free variables, and could not be swapped.
            return
        case ast.Call(func=function) | ast.Await(value=ast.Call(func=function)):
            # The function is watched, because a call that refuses does not return.
            yield Mutant(unit=unit, original=value, replacement=ast.Constant(None), watched=function)


def _without_an_operand(unit: Unit, node: ast.BoolOp, *, is_condition: bool) -> Iterator[Mutant]:
    ends_at = isinstance(node.op, ast.Or)
    for operand in node.values:
        if _is_text(operand) or isinstance(operand, ast.Constant | ast.Tuple | ast.List | ast.Dict):
            continue
        if _assigns(operand):
            rest = [_always(each, not ends_at) if each is operand else each for each in node.values]
        else:
            rest = [each for each in node.values if each is not operand]
        is_result = operand is node.values[-1] and not is_condition and not _is_truth(operand)
        shorter = ast.BoolOp(node.op, rest) if len(rest) > 1 else rest[0]
        yield Mutant(
            unit=unit, original=node, replacement=shorter, watched=operand, differs_if=None if is_result else ends_at
        )


def _with(node: ast.expr, **fields: object) -> ast.expr:
    changed = copy.copy(node)
    vars(changed).update(fields)
    return changed


def _near_misses(node: ast.expr) -> Iterator[ast.expr]:
    match node:
        case ast.Constant(value=bool()):
            yield ast.Constant(not node.value)
        case ast.Constant(value=int() | float()):
            yield ast.Constant(node.value + 1)
        case ast.BinOp() if type(node.op) in _SIGNS:
            yield _with(node, op=_SIGNS[type(node.op)]())
        case ast.Call(func=ast.Name(id=name)) if name in _OPPOSITES:
            yield _with(node, func=ast.Name(_OPPOSITES[name], ast.Load()))
        case ast.Attribute(ctx=ast.Load()):
            yield from (_with(node, attr=other) for other in _similar_fields(node.attr))
        case ast.Set():
            yield from _without_a_member(node)
        case ast.Compare():
            yield from _other_comparisons(node)


def _similar_fields(name: str) -> Iterator[str]:
    for group in SIMILAR_FIELDS:
        if name in group:
            yield from (other for other in group if abs(group.index(other) - group.index(name)) == 1)


def _without_a_member(node: ast.Set | ast.Tuple) -> Iterator[ast.expr]:
    if len(node.elts) > 1:
        yield from (_with(node, elts=[each for each in node.elts if each is not member]) for member in node.elts)


def _other_comparisons(node: ast.Compare) -> Iterator[ast.expr]:
    for place, operator in enumerate(node.ops):
        if other := _BOUNDARIES.get(type(operator)):
            yield _with(node, ops=[*node.ops[:place], other(), *node.ops[place + 1 :]])
    match node:
        case ast.Compare(ops=[ast.In() | ast.NotIn()], comparators=[ast.Tuple() as members]):
            yield from (_with(node, comparators=[fewer]) for fewer in _without_a_member(members))


def _other_members(node: ast.expr, module: ModuleType) -> Iterator[ast.expr]:
    """What holds for one member of an enumeration also holds for the next one or, if there are few, for any other."""
    match node:
        case ast.Compare(ops=[operator], comparators=[ast.Attribute(value=ast.Name(id=owner), attr=name) as member]):
            kind = getattr(module, owner, None)
            if not isinstance(kind, enum.EnumType) or name not in kind.__members__:
                return
            names = list(kind.__members__)
            place = names.index(name)
            others = names[place + 1 :] + names[:place]
            within = ast.In() if isinstance(operator, ast.Is | ast.Eq) else ast.NotIn()
            for other in others if len(names) <= _FEW_MEMBERS else others[:1]:
                both = ast.Tuple([member, _with(member, attr=other)], ast.Load())
                yield _with(node, ops=[within], comparators=[both])
