"""Every command in a text of the program is complete, and names its namespace. See contributing/add-a-message.md."""

import ast
import inspect
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from lockflight.api.removals import RemovalOptions
from lockflight.policy.common import commands
from tests.documents import ROOT
from tests.printed import VALUE, commands_in, problem_of

SOURCE = ROOT / "operator/lockflight"
NOT_MESSAGES = ("demo/", "devcluster/", "cli/dev.py")
"""They tell what they run themselves, or what to run inside ``lockflight dev as``."""
BUILDERS = {name: function for name, function in vars(commands).items() if name.endswith("_command")}
FIELDS = {"create_release": commands.create_release_command(VALUE)}
"""Fields of format strings that stand for the beginning of a command."""
DESCRIPTIONS = ("help", "description", "epilog")
"""Arguments that describe an option or a field. Commands in them are checked by test_commands.py."""
MENTIONS = {
    "admission/guard.py": ("use kubectl apply --server-side",),
    "admission/null_values.py": ("kubectl apply drops", "use kubectl apply --server-side"),
    "admission/people.py": ("(WHY to|to one) lockflight attest", "without it: kubectl lockflight -n x1"),
    "admission/protection.py": ("^'kubectl -n x1 patch '$",),
    "insight/common/cover.py": (r"\(lockflight audit [a-z-]+\)",),
    "insight/approvals/agenda.py": ("which lockflight rule approve shows",),
    "policy/common/commands.py": ("^lockflight -n x1 x1$",),
    "workflow/changes/surroundings.py": ("^lockflight -n x1 x1$",),
    "web/entrance.py": ("^lockflight ui$",),
}
"""Patterns of words that name a command, or begin one, and are not printed for the reader to run."""

_FILLED_IN = re.compile(r"""--result[ =]Passed(?! or Failed)|\w=Passed(?!\[)|result"?: ?"?Passed""")
"""An option or an entry with that result, but no text that offers both results."""
_CEL_VALUE = re.compile(r"' \+ (?:[\w.?]|\(''\))+(?: \+ '|$|(?= :))")


def _built(builder, argument_count: int) -> str:
    """The command with a value for each text that it is given, and with each switch on."""
    parameters = list(inspect.signature(builder).parameters.values())
    texts = {each.name: VALUE for each in parameters[:argument_count] if each.annotation in (str, str | None)}
    switches = {each.name: True for each in parameters if each.annotation is bool}
    return builder(**texts, **switches)


class Module:
    """The texts of a module, each put together as far as its source shows."""

    def __init__(self, code: str) -> None:
        self.tree = ast.parse(code)
        self.constants = self._assigned(self.tree.body)
        self.inserted: set[ast.AST] = set()

    def texts(self) -> Iterator[tuple[int, str]]:
        """Line and text. The beginning of a command that other texts continue only appears in those."""
        found = [each for statement in self.tree.body for each in self._texts(statement, self.constants)]
        return ((node.lineno, text) for node, text in found if node not in self.inserted)

    def _assigned(self, nodes) -> dict[str, ast.expr]:
        assignments = (node for node in nodes if isinstance(node, ast.Assign | ast.AnnAssign) and node.value)
        found = {}
        for node in assignments:
            target = node.targets[0] if isinstance(node, ast.Assign) else node.target
            if isinstance(target, ast.Tuple) and isinstance(node.value, ast.Tuple):
                found |= dict(zip(map(ast.unparse, target.elts), node.value.elts, strict=False))
            elif node.value is not None:
                found[ast.unparse(target)] = node.value
        return found

    def _texts(self, node, names) -> Iterator[tuple[ast.expr, str]]:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            names = names | self._assigned(ast.walk(node))
        is_docstring = isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)
        if is_docstring or (isinstance(node, ast.keyword) and node.arg in DESCRIPTIONS):
            return
        if (text := self._text(node, names)) is not None:
            yield node, text
            return
        for child in ast.iter_child_nodes(node):
            yield from self._texts(child, names)

    def _text(self, node, names) -> str | None:
        match node:
            case ast.Constant(value=str(text)):
                return re.sub(r"\{(\w*)\}", lambda field: FIELDS.get(field[1], VALUE), text)
            case ast.JoinedStr(values=parts):
                return "".join(self._text(part, names) or VALUE for part in parts)
            case ast.FormattedValue(value=ast.Name(id=name)) if name in names:
                text = self._text(names[name], {key: value for key, value in names.items() if key != name})
                if text and "lockflight " in text:
                    self.inserted.add(names[name])
                    return text
                value = names[name].body if isinstance(names[name], ast.IfExp) else None
                option = text or self._text(value, {})
                return option if option and option.lstrip().startswith("--") else None
            case ast.Call(func=ast.Name(id=name), args=arguments) if name in BUILDERS:
                return _built(BUILDERS[name], len(arguments))
            case ast.FormattedValue(value=value):
                text = self._text(value, names)
                return text if text and "lockflight " in text else None
            case ast.Call(func=ast.Attribute(attr="command" | "command_in", value=ast.Name(id="app")), args=[*_, rest]):
                text = self._text(rest, names) or self._text(names.get(ast.unparse(rest)), names)
                return text and f"lockflight -n {VALUE} {text}"
        return None


def printed() -> Iterator[tuple[str, int, str]]:
    """File, line, and text of everything in the program that may contain a command."""
    for file in sorted((*SOURCE.rglob("*.py"), *SOURCE.rglob("templates/*.html"))):
        name, code = str(file.relative_to(SOURCE)), file.read_text(encoding="utf-8")
        if name.startswith(NOT_MESSAGES) or not re.search(r"lockflight |kubectl |app\.command|_command\(", code):
            continue
        if file.suffix == ".html":
            for found in re.finditer(r"<code>(.*?)</code>", code):
                yield name, code.count("\n", 0, found.start()) + 1, re.sub(r"\{\{.*?\}\}", VALUE, found[1])
        else:
            yield from ((name, line, _CEL_VALUE.sub(VALUE, text)) for line, text in Module(code).texts())


def test_every_command_that_the_program_prints_is_complete_and_names_its_namespace() -> None:
    problems, unused, count = [], {(file, words) for file, each in MENTIONS.items() for words in each}, 0
    for file, line, text in printed():
        remaining = text
        for words in (each for each in MENTIONS.get(file, ()) if re.search(each, text)):
            remaining = re.sub(words, "", remaining)
            unused.discard((file, words))
        for command in commands_in(remaining):
            count += 1
            if problem := problem_of(command):
                problems.append(f"{file}:{line}: {' '.join(command)}: {problem}")
    assert not problems, "\n".join(problems)
    assert not unused
    assert count > 120


@pytest.mark.parametrize("options", [None, RemovalOptions(left_in="old"), RemovalOptions(keep_running=True)])
@pytest.mark.parametrize("raises_change", [False, True])
def test_each_form_of_a_removal_is_complete(options, raises_change) -> None:
    """Its words are put together in another function, where the search above does not see them."""
    for incident in (None, VALUE) if options is None or options.left_in else (None,):
        text = commands.remove_command(VALUE, VALUE, VALUE, options, incident, raises_change=raises_change)
        (command,) = commands_in(text)
        assert (" ".join(command), problem_of(command)) == (text, None)


def test_no_text_of_the_program_or_of_a_template_fills_in_that_a_test_has_passed() -> None:
    files = (*SOURCE.rglob("*.py"), *SOURCE.rglob("*.html"), *(ROOT / "templates").rglob("*"), ROOT / "action.yml")
    found = set()
    for file in filter(Path.is_file, files):
        code = file.read_text(encoding="utf-8")
        if "Passed" not in code or file.is_relative_to(SOURCE / "demo"):  # The demo plays CI, and shows what CI types.
            continue
        texts = [text for _, text in Module(code).texts()] if file.suffix == ".py" else [code]
        found |= {file.name for text in texts if _FILLED_IN.search(text)}
        if "append_command(" in code:
            found |= {file.name for line in code.splitlines() if '"Passed"' in line and '"canary"' not in line}
    # Its refusals show the shape of an entry, with TYPE or STEP to replace.
    assert not found


@pytest.mark.parametrize(
    ("code", "problem"),
    [
        ('f"lockflight cab approve --meeting {day} --role ROLE"', "name the namespace with -n"),
        ('f"lockflight -n {stack} change review {name} --role cab"', "--outcome is missing"),
        ('f"lockflight -n {stack} hold {name} --reason …"', "write a placeholder in capitals, such as REASON"),
        ('f"lockflight -n {stack} attest {name} --step {step}"', "--step needs --role and --result"),
        ('f"lockflight -n {stack} attest {name} --result Fine"', "--result cannot be Fine"),
        ('f"lockflight -n {stack} why {name} {other}"', f"unexpected: {VALUE}"),
        ('"kubectl -n {stack} edit lfchg; then have it approved again"', "name the object"),
        ('f"kubectl describe lfrel {name} shows why"', "name the namespace with -n"),
        ("f\"see {app.command('why')}\"", "promotion is missing"),
        ('f"lockflight -n {stack} drift"; b = f"revert it with {a} revert, or wait"', "--env is missing"),
        ("\"'submit it: lockflight change submit ' + variables.name\"", "name the namespace with -n"),
        ('f"run lockflight -n {stack} abort {name} and promote it again"', None),
    ],
)
def test_faulty_commands_are_noticed(code: str, problem: str | None) -> None:
    ((_, text),) = Module(f"a = {code}").texts()
    (command,) = commands_in(_CEL_VALUE.sub(VALUE, text))
    assert problem_of(command) == problem
