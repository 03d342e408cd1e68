"""Finds the commands in a text that Lockflight prints, and says what keeps one from working as printed."""

import ast
import inspect
import re
import shlex
import textwrap
from collections.abc import Collection
from functools import cache
from types import FunctionType

import click

from lockflight.cli.main import ENTRIES, cli

PLACEHOLDER = re.compile(r"(?<![\w.:-])[A-Z]{2,}(?:_[A-Z]+)*(?![\w:-])")
"""What the reader replaces, such as ROLE."""
VALUE = "x1"
"""Stands for a value that the program inserts."""

_START = re.compile(r"(?<![-./\w])(?:kubectl|lockflight)(?= )")
_WORD = re.compile(r""" +((?:'[^']*'|"[^"]*"|[:,](?=[^\s'])|[^\s;,:()`'"])+)""")
_PROSE = re.compile(r"[a-z]+\.?|[|>#]|<<.*")
_GLOBAL = ("-n", "--context", "--kubeconfig")
_KUBECTL = {
    "get": 1, "describe": 2, "edit": 2, "patch": 2, "delete": 2, "annotate": 3, "logs": 1, "apply": 0, "auth": 1,
    "api-resources": 0, "create": 2,
}  # fmt: skip
"""The verbs of kubectl, and how many arguments each needs."""
_CLUSTER_WIDE = {"auth", "api-resources", "crd", "nodes", "namespace", "-A"}
_TOGETHER = {("attest", "--step"): ("--role", "--result")}
"""Options that a command only requires once another one is given, unless it runs a test itself."""


def commands_in(text: str, names: Collection[str] = ()) -> list[list[str]]:
    """The words of each command in ``text``. One ends at punctuation, or at a word that continues the sentence.

    ``names`` are ordinary words that name objects, such as "production".
    """
    found = []
    for start in _START.finditer(text):
        words, position = [start[0]], start.end()
        while word := _WORD.match(text, position):
            words += shlex.split(word[1].removesuffix("."))
            position = word.end()
            if word[1].endswith("."):
                break
        # What kubectl creates from a manifest has its namespace in there.
        known = _KUBECTL.keys() - {"create"} if words[0] == "kubectl" else ENTRIES
        if {*words[1:2]} & {*known, *_GLOBAL}:
            found.append(_without_prose(words, names))
    return found


def _without_prose(words: list[str], names: Collection[str]) -> list[str]:
    if words[0] == "kubectl":
        positions = _positions(words)
        needed = positions[: 1 + _KUBECTL.get(words[positions[0]], 0)] if positions else [0]
        start, flags = needed[-1] + 1, {"-A"}
    else:
        command, arguments = _resolved(words)
        start = len(words) - len(arguments)
        flags = {name for p in command.params if getattr(p, "is_flag", False) for name in p.opts}
    for index in range(start, len(words)):
        is_value = words[index - 1].startswith("-") and words[index - 1] not in flags and "=" not in words[index - 1]
        if not is_value and words[index] not in names and _PROSE.fullmatch(words[index]):
            return words[:index]
    return words


def _positions(words: list[str]) -> list[int]:
    """Where the verb and the arguments of a kubectl command are."""
    with_value = (*_GLOBAL, "-p", "-f", "-o")
    return [i for i, word in enumerate(words) if i and not word.startswith("-") and words[i - 1] not in with_value]


def _resolved(words: list[str]) -> tuple[click.Command, list[str]]:
    """The command of ``lockflight`` that the words name, and the words after its name."""
    command: click.Command = cli
    rest = words[1:]
    while rest[1:] and rest[0] in _GLOBAL:
        rest = rest[2:]
    while rest and isinstance(command, click.Group):
        inner = command.get_command(click.Context(command), rest[0])
        if inner is None:
            break
        command, rest = inner, rest[1:]
    return command, rest


def problem_of(words: list[str]) -> str | None:
    """Why a command cannot work as printed, from any current namespace; None if it can."""
    if any("…" in word or "..." in word or re.fullmatch("<.*>", word) for word in words):
        return "write a placeholder in capitals, such as REASON"
    return _problem_of_kubectl(words) if words[0] == "kubectl" else _problem_of_lockflight(words)


def _problem_of_kubectl(words: list[str]) -> str | None:
    verb, *arguments = [words[index] for index in _positions(words)] or [""]
    if verb not in _KUBECTL:
        return "no such command"
    if len(arguments) < _KUBECTL[verb]:
        return "name the object"
    return None if "-n" in words or _CLUSTER_WIDE & {*words} else "name the namespace with -n"


def _problem_of_lockflight(words: list[str]) -> str | None:
    if problem := usage_problem(words):
        return problem
    lacks_stack = works_in_a_stack(_resolved(words)[0]) and not {"-n", "-A"} & {*words}
    return "name the namespace with -n" if lacks_stack else None


def usage_problem(words: list[str], *, is_whole: bool = True) -> str | None:
    """Why ``lockflight`` would refuse the words. Unless they are meant to be whole, they may leave something out."""
    command, arguments = _resolved(words)
    if isinstance(command, click.Group):
        is_cut_short = is_whole and not command.invoke_without_command
        if not arguments[0].startswith("-") if arguments else is_cut_short:
            return "no such command"
    context = click.Context(command, **command.context_settings)
    try:
        given, extra, _ = command.make_parser(context).parse_args(list(arguments))
    except click.UsageError as error:
        return error.format_message() if is_whole or isinstance(error, click.NoSuchOption) else None
    if extra:
        return f"unexpected: {' '.join(extra)}"
    return _problem_of_values(command, given, arguments) if is_whole else None


def _problem_of_values(command: click.Command, given: dict[str, object], arguments: list[str]) -> str | None:
    for parameter in command.params:
        value = given.get(str(parameter.name))
        values = [each for each in (value if isinstance(value, list | tuple) else [value]) if isinstance(each, str)]
        if parameter.required and not values:
            return f"{parameter.opts[-1]} is missing"
        if isinstance(parameter.type, click.Choice):
            for each in values:
                if each not in parameter.type.choices and VALUE not in each and not PLACEHOLDER.fullmatch(each):
                    return f"{parameter.opts[-1]} cannot be {each}"
    for (name, option), needed in _TOGETHER.items():
        if command.name == name and option in arguments and "--run" not in arguments and {*needed} - {*arguments}:
            return f"{option} needs {' and '.join(needed)}"
    return None


@cache
def works_in_a_stack(command: click.Command) -> bool:
    """Whether the command, or a function of the command line that it calls, reads the namespace that ``-n`` sets."""
    pending, known = [inspect.unwrap(command.callback)] if command.callback else [], set[FunctionType]()
    while pending:
        function = pending.pop()
        known.add(function)
        code = [*ast.walk(ast.parse(textwrap.dedent(inspect.getsource(function))))]
        if "app.namespace" in [ast.unparse(node) for node in code if isinstance(node, ast.Attribute)]:
            return True
        used = [function.__globals__.get(node.id) for node in code if isinstance(node, ast.Name)]
        pending += [
            each
            for each in used
            if isinstance(each, FunctionType)
            and each not in known
            # All commands have this decorator, which reads the namespace only for those that take a name.
            and each.__name__ != "command_options"
            and each.__module__.startswith(("lockflight.cli.", "lockflight.operations."))
        ]
    return False
