"""List the code in operator/ that no program reaches, and the names that a module only passes on.

It follows names from each program's entry point, so a use in a test or in other dead code does not count. Names
of a module are resolved exactly. A member of a class counts as used if live code or a template reads an attribute of
that name.
"""

import ast
import gc
import re
import sys
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent

PUBLIC = ("lockflight.devcluster", "lockflight.devcluster.providers")
"""Modules whose ``__all__`` the manual offers to programs."""

EXCEPTIONS = (
    # aiohttp calls its methods, as it takes the class for an event loop.
    "lockflight.adapters.outside:_Lookups.",
    # It only imports two classes of a library, in a way that leaves out the rest.
    "lockflight.adapters.kubernetes_library",
    # The stand-ins serve both `dev up` and the tests, which act in them as people and administrators would.
    "lockflight.devcluster.ticket_systems.",
)
"""Beginnings of the keys of definitions that count as used."""

# These bases call no method by its name. Any other base from a library may, as ``asyncio.Protocol`` does.
_PLAIN_BASES = {"ABC", "BaseModel", "Enum", "Exception", "Generic", "IntEnum", "NamedTuple", "Protocol", "StrEnum"}
# These decorators hand a function to a library, which calls it.
_REGISTERS = re.compile(r"\w+\.(command|group)\b|\w+_(validator|serializer)\b|computed_field")
_QUOTED_TYPE = re.compile(r"[\w.]+(( \| |, |[][]+)[\w.]*)*")
_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
_SCOPES = (*_FUNCTIONS, ast.Lambda, ast.ListComp, ast.SetComp, ast.DictComp, ast.GeneratorExp)


@dataclass
class Code:
    """A definition or the rest of a module, with what it refers to."""

    module: str
    nodes: list[ast.stmt] = field(default_factory=list)
    paths: set[str] = field(default_factory=set)
    """Such as ``name.attribute``, beginning with a name of the module, or with a colon and a full name."""
    attributes: set[str] = field(default_factory=set)

    def read(self, node: ast.AST, paths: set[str], bound: dict[str, str | None]) -> None:
        """Add what ``node`` reads to ``paths``, and the names that it binds to ``bound``, with what they import."""
        if isinstance(node, ast.Name) and not isinstance(node.ctx, ast.Load):
            bound.setdefault(node.id, None)
        elif isinstance(node, ast.Name | ast.Attribute):
            self._read_path(node, paths, bound)
        elif isinstance(node, ast.Constant):
            self._read_text(node.value, paths)
        elif isinstance(node, ast.Import | ast.ImportFrom):
            bound.update(_imports(node))
        elif isinstance(node, _SCOPES):
            self._read_scope(node, paths, bound)
        elif not (isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)):
            if isinstance(node, ast.Call):
                paths.update(self._lazy_command(node))
            elif isinstance(node, ast.MatchClass):
                self.attributes.update(node.kwd_attrs)
            for child in _children(node):
                self.read(child, paths, bound)

    def _read_path(self, node: ast.expr, paths: set[str], bound: dict[str, str | None]) -> None:
        path = ""
        while isinstance(node, ast.Attribute):
            self.attributes.add(node.attr)
            node, path = node.value, f".{node.attr}{path}"
        if isinstance(node, ast.Name):
            paths.add(node.id + path)
        else:
            self.read(node, paths, bound)

    def _read_text(self, text: object, paths: set[str]) -> None:
        """A text can be an argument of ``getattr``, a type in quotes, or a page such as ``board.show``."""
        if isinstance(text, str) and _QUOTED_TYPE.fullmatch(text):
            self.attributes.update(text.split("."))
            paths.update(re.findall(r"\b_?[A-Z][\w.]*", text))
            if re.fullmatch(r"\w+\.\w+", text):
                paths.add(f":{self.module}.{text}")

    def _read_scope(self, node: ast.AST, paths: set[str], bound: dict[str, str | None]) -> None:
        inner: set[str] = set()
        own: dict[str, str | None] = {}
        body = getattr(node, "body", None)
        for child in _children(node):
            is_inside = body is None or child is body or isinstance(child, ast.stmt)
            self.read(child, *((inner, own) if is_inside else (paths, bound)))
        if body is None:
            self.read(node.generators[0].iter, paths, bound)
        else:
            own |= {each.arg: None for each in _children(node.args) if isinstance(each, ast.arg)}
        for path in inner:
            name, dot, rest = path.partition(".")
            if name not in own:
                paths.add(path)
            elif own[name]:
                paths.add(f":{own[name]}{dot}{rest}")

    def _lazy_command(self, call: ast.Call) -> Iterator[str]:
        """A group of commands names each by its module and its attribute, and imports it on first use."""
        match call:
            case ast.Call(ast.Name("Entry" | "_own"), [ast.Constant(module), ast.Constant(name), *_]):
                yield f":lockflight.cli.{module.removeprefix('lockflight.cli.')}.{name}"
            case ast.Call(ast.Name("Entry"), [ast.Name("__name__"), ast.Constant(name), *_]):
                yield name


def _children(node: ast.AST) -> Iterator[ast.AST]:
    return (child for child in ast.iter_child_nodes(node) if child._fields)


def _imports(node: ast.Import | ast.ImportFrom) -> dict[str, str]:
    if isinstance(node, ast.ImportFrom):
        return {each.asname or each.name: f"{node.module}.{each.name}" for each in node.names}
    names = ((each.asname, each.name if each.asname else each.name.partition(".")[0]) for each in node.names)
    return {alias or name: name for alias, name in names}


def _defined(node: ast.stmt) -> str | None:
    """The name that a statement defines, unless Python or a library uses it by itself."""
    match node:
        case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.ClassDef():
            name = node.name
        case ast.Assign([ast.Name(name)]) | ast.AnnAssign(ast.Name(name)):
            pass
        case _:
            name = None
    return None if name is None or name.startswith(("__", "model_")) else name


def _statements(body: list[ast.stmt]) -> Iterator[ast.stmt]:
    for node in body:
        if isinstance(node, ast.If) and "TYPE_CHECKING" in ast.unparse(node.test):
            yield from _statements(node.body + node.orelse)
        else:
            yield node


class Source:
    """All modules below a folder, as a graph of definitions."""

    def __init__(self, folder: Path) -> None:
        self.files: dict[str, Path] = {}
        self.code: dict[str, Code] = {}
        """By key: a module has its name, a definition ``module:name``, and a member ``module:Class.name``."""
        self.imports: dict[str, dict[str, str | None]] = defaultdict(dict)
        self.exports: dict[str, list[str]] = defaultdict(list)
        self.members: dict[str, list[str]] = defaultdict(list)
        self.entries: set[str] = set()
        self.registered: dict[str, list[str]] = defaultdict(list)
        """By module or class: the functions that a decorator hands to a library."""
        self.templates = {file: file.read_text() for file in sorted(folder.rglob("*.html"))}
        expressions = re.findall(r"(?s)\{[{%].*?[}%]\}", "".join(self.templates.values()))
        self.template_words = re.findall(r"\w+", " ".join(expressions))
        self.template_attributes: dict[str, set[str]] = defaultdict(set)
        for owner, name in re.findall(r"(\w+)\.(?=(\w+))", " ".join(expressions)):
            self.template_attributes[owner].add(name)
        for file in sorted(folder.rglob("*.py")):
            self._add_module(".".join(file.relative_to(folder).with_suffix("").parts).removesuffix(".__init__"), file)

    def _add_module(self, module: str, file: Path) -> None:
        self.files[module], self.code[module] = file, Code(module)
        text = file.read_text()
        if file.stem == "__main__" or '\nif __name__ == "__main__":' in text:
            self.entries.add(module)
        for node in _statements(ast.parse(text).body):
            match node:
                case ast.Import() | ast.ImportFrom():
                    self.imports[module].update(_imports(node))
                    self.exports[module] += (each.name for each in node.names if each.name == each.asname)
                case ast.Assign([ast.Name("__all__")]):
                    self.exports[module] += ast.literal_eval(node.value)
                case ast.ClassDef():
                    self._add_class(module, node)
                case _:
                    name = _defined(node)
                    self._add(module, f"{module}:{name}" if name else module, node, [node], module)

    def _add_class(self, module: str, node: ast.ClassDef) -> None:
        key = f"{module}:{node.name}"
        rest: list[ast.AST] = [*node.bases, *node.keywords, *node.decorator_list, *node.type_params]
        is_record = any("dataclass" in ast.unparse(each) for each in node.decorator_list)
        for each in _statements(node.body):
            name = _defined(each)
            if name and (is_record or isinstance(each, _FUNCTIONS)):
                self._add(module, f"{key}.{name}", each, [each], key)
                self.members[key].append(name)
            else:
                rest.append(each)
        self._add(module, key, node, rest, module)
        self.code[key].attributes |= self.code[key].paths & set(self.members[key])

    def _add(self, module: str, key: str, node: ast.stmt, parts: list[ast.AST], owner: str) -> None:
        code = self.code.setdefault(key, Code(module))
        code.nodes.append(node)
        for part in parts:
            code.read(part, code.paths, {})
        if any(_REGISTERS.match(ast.unparse(each)) for each in getattr(node, "decorator_list", ())):
            self.registered[owner].append(key)

    def resolve(self, module: str, path: str) -> str | None:
        """The definition or module that a path in ``module`` leads to; None if that is not in the source."""
        if path.startswith(":"):
            module, _, path = path[1:].partition(".")
        name, dot, rest = path.partition(".")
        if not name or module not in self.files:
            return module if module in self.files else None
        if f"{module}:{name}" in self.code:
            return f"{module}:{name}"
        imported = self.imports[module].get(name)
        if imported and imported != f"{module}.{name}":
            return self.resolve(module, f":{imported}{dot}{rest}")
        return self.resolve(f"{module}.{name}", rest)

    def _extends_library(self, key: str) -> bool:
        code = self.code[key]
        for base in code.nodes[0].bases:
            name = ast.unparse(base).partition("[")[0]
            own = self.resolve(code.module, name)
            if self._extends_library(own) if own in self.members else not own and name not in _PLAIN_BASES:
                return True
        return False

    def live(self, entries: set[str]) -> set[str]:
        """All that ``entries`` reach."""
        live: set[str] = set()
        attributes = set(self.template_words)
        waiting: dict[str, list[str]] = defaultdict(list)
        found = list(entries)
        while found:
            if (key := found.pop()) in live:
                continue
            live.add(key)
            code = self.code[key]
            found += [code.module, *self.registered[key]]
            for path in code.paths:
                if target := self.resolve(code.module, path):
                    found.append(target)
                if target in self.files:
                    # The module itself is a value: the code reads from it, or hands it to a template under that name.
                    names = code.attributes | self.template_attributes[path]
                    found += self.code.keys() & {f"{target}:{name}" for name in names}
            for name in self.members.get(key, ()):
                (found if name in attributes or self._extends_library(key) else waiting[name]).append(f"{key}.{name}")
            for name in code.attributes - attributes:
                found += waiting.pop(name, ())
            attributes |= code.attributes
        return live

    def dead(self, public: tuple[str, ...], exceptions: tuple[str, ...]) -> list[str]:
        """The outermost modules, definitions, and members that nothing reaches."""
        offered = {self.resolve(module, name) for module in public for name in self.exports[module]}
        methods = {f"{key}.{name}" for key in offered for name in self.members.get(key, ()) if name[0] != "_"}
        excepted = (key for key in self.code if key.startswith(exceptions))
        live = self.live({*self.entries, *public, *offered, *methods, *excepted})
        for module in live & self.files.keys():
            live.update(module.rsplit(".", depth)[0] for depth in range(module.count(".") + 1))

        def owner(key: str) -> str:
            module, _, name = key.partition(":")
            return key.rpartition(".")[0] if "." in name else module

        return [key for key in self.code if key not in live and (key in self.files or owner(key) in live)]

    def second_names(self, public: tuple[str, ...]) -> Iterator[str]:
        """Names that a module only passes on, or that stand for a function or class that already has one."""
        for module in sorted(self.exports.keys() - public):
            yield from (f"{module}:{name}" for name in self.exports[module] if name in self.imports[module])
        for key, code in self.code.items():
            name = key.partition(":")[2]
            value = getattr(code.nodes[0], "value", None) if name.isidentifier() else None
            if not isinstance(value, ast.Name | ast.Attribute):
                continue
            path = ast.unparse(value)
            target = self.resolve(code.module, path) or ""
            first_name = target.partition(":")[2]
            # A longer path, such as ``Tier.UAT``, leads into the definition.
            if first_name and (path.isidentifier() or path.endswith(f".{first_name}")):
                is_constant = not isinstance(self.code[target].nodes[0], (*_FUNCTIONS, ast.ClassDef))
                if name == first_name or not is_constant:
                    yield key

    def place(self, key: str) -> str:
        module, _, name = key.partition(":")
        line = self.code[key].nodes[0].lineno if name and key in self.code else 1
        return f"{self.files[module]}:{line}: {name or 'this module'}"


def problems(folder: Path, public: tuple[str, ...] = (), exceptions: tuple[str, ...] = ()) -> Iterator[str]:
    """One line for each piece of code below ``folder`` that should go."""
    source = Source(folder)
    for key in source.dead(public, exceptions):
        yield f"{source.place(key)} is not used by any program: delete it, or move it to tests/"
    for key in source.second_names(public):
        yield f"{source.place(key)} only passes on another definition: import that from its own module"
    for file, text in source.templates.items():
        for name in re.findall(r"\{%[-+]? macro (\w+)", text):
            if source.template_words.count(name) == 1:
                yield f"{file}: the macro {name} is not used by any template: delete it"


def main() -> int:
    """Returns exit code 1 if there is dead code."""
    # Syntax trees have no cycles, and searching millions of nodes for some would double the time.
    gc.disable()
    found = list(problems(ROOT / "operator", PUBLIC, EXCEPTIONS))
    for line in found:
        print(line.removeprefix(f"{ROOT}/"), file=sys.stderr)
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
