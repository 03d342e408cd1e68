"""Every command in documentation, messages, and charts exists with the options that are used."""

import ast
import re
import shlex
from collections.abc import Iterator
from itertools import takewhile
from pathlib import Path

import click
import pytest

from lockflight.cli.main import ENTRIES, cli
from tests.documents import ROOT, pages
from tests.printed import works_in_a_stack

_FENCE = re.compile(r"^```sh\n(.*?)^```$", re.MULTILINE | re.DOTALL)
_LINE = re.compile(r"^ *((?:kubectl )?lockflight (?:[^\n]*\\\n)*[^\n]*)$", re.MULTILINE)
_GENERATED = "docs/cli.md"


def commands() -> list[tuple[str, str]]:
    """Page and command, in the order of the pages. Continued lines are joined, and other programs in a pipe are
    ignored.
    """
    found = []
    for page in pages():
        name, text = str(page.relative_to(ROOT)), page.read_text(encoding="utf-8")
        fenced = "\n".join(_FENCE.findall(text))
        plain = "\n".join(line for line in text.splitlines() if line.startswith("    "))
        if name != _GENERATED:
            found += [(name, line.replace("\\\n", " ")) for line in _LINE.findall(f"{fenced}\n{plain}")]
    return found


_CODE = re.compile(r"(?:`|^\$ )((?:kubectl )?lockflight [^`\n]+)", re.MULTILINE)
_FILLED = "x1"
_PROSE = re.compile(r"[a-z]+|&&|[|>#\\]|\[.*")
"""A word after a command that is not part of it."""
_MENTIONED = re.compile(r"(?=(?<![-./\w])lockflight ((?:-n \S+ )?[a-z][-a-z]*(?= |$)[^;,:()`'\"\n]*))")


def mentions() -> list[tuple[str, str]]:
    """File and command, wherever a page, a message of the program or a chart's note names one inside a sentence."""
    found = []
    for page in pages():
        if str(page.relative_to(ROOT)) not in (_GENERATED, "CHANGELOG.md"):
            text = "\n".join(_CODE.findall(page.read_text(encoding="utf-8")))
            found += [(page, command) for command in _MENTIONED.findall(text)]
    for source in sorted((ROOT / "operator").rglob("*.py")):
        found += [(source, command) for text in _texts(source) for command in _MENTIONED.findall(text)]
    for chart in sorted((ROOT / "charts").rglob("templates/*.t*")):
        found += [(chart, command) for command in _MENTIONED.findall(chart.read_text(encoding="utf-8"))]
    named = dict.fromkeys((str(file.relative_to(ROOT)), command.strip()) for file, command in found)
    # "lockflight is …" is a sentence about the program.
    return [(file, command) for file, command in named if {*command.split()[:3]} & {*ENTRIES}]


def _texts(source: Path) -> Iterator[str]:
    """The texts of a module that may contain commands. Inserted values count as one word."""
    code = source.read_text(encoding="utf-8")
    if "lockflight " not in code:
        return
    for node in ast.walk(ast.parse(code)):
        if isinstance(node, ast.JoinedStr):
            yield "".join(str(part.value) if isinstance(part, ast.Constant) else _FILLED for part in node.values)
        elif isinstance(node, ast.Constant) and isinstance(node.value, str):
            yield re.sub(r"\{\w+\}", _FILLED, node.value)


def problem_of(text: str) -> str | None:
    """What is wrong with a command inside a sentence; None if it is correct."""
    # What `dev as` runs is a mention of its own.
    words = (text.partition(" lockflight ")[0] if text.startswith("dev as ") else text).split()
    words = words[2:] if words[0] == "-n" else words
    command = named_command(words)
    if command is None:
        return "no such command"
    options = {name: each for each in command.params for name in (*each.opts, *each.secondary_opts)}

    def belongs(pair: tuple[str, str]) -> bool:
        word, before = pair
        taken = before.startswith("-") and not getattr(options.get(before), "is_flag", True)
        return taken or not _PROSE.fullmatch(word)

    given = [word for word, _ in takewhile(belongs, zip(words, ["", *words], strict=False))]
    unknown = [word for word in words if word.startswith("--") and word.rstrip(".") not in options]
    if unknown:
        return f"no such option: {unknown}"
    if not given or given[0].startswith("-") or "…" in given:
        # It names the command, or an option of it.
        return None
    try:
        parse([str(command.name), *given], command)
    except click.BadOptionUsage:
        # Its value is a text in quotes, which the search leaves out.
        return None
    except click.UsageError as error:
        return error.format_message()
    return None


def named_command(words: list[str]) -> click.Command | None:
    """The command that ``words`` begin with, without them; None if there is none."""
    command: click.Command | None = cli
    while words and isinstance(command, click.Group):
        if command.invoke_without_command and words[0].startswith("-"):
            break
        command = command.get_command(click.Context(command), words.pop(0).removesuffix(_FILLED))
    return command


def parse(words: list[str], command: click.Command = cli) -> None:
    """Raises click's UsageError where there is no such command, option or argument."""
    context: click.Context | None = None
    while True:
        try:
            context = command.make_context(words[0], list(words[1:]), parent=context)
        except click.BadParameter as error:
            if isinstance(error, click.MissingParameter):
                raise
            # A file that is not here, a time that is left out: the option is one that there is.
            return
        if not isinstance(command, click.Group):
            return
        words = [*context._protected_args, *context.args]
        if not words and command.invoke_without_command:
            return
        found = command.get_command(context, words[0]) if words else None
        if found is None:
            msg = f"no such command: {words}"
            raise click.UsageError(msg)
        command = found


@pytest.mark.parametrize(("page", "line"), commands(), ids=lambda value: value[:60])
def test_every_command_on_a_page_exists(page: str, line: str) -> None:
    del page
    words = shlex.split(line, comments=True)
    words = words[words.index("lockflight") :]
    ends = [i for i, word in enumerate(words) if word in ("|", ">", "&&", ";", "<", "2>&1")]
    parse(words[: ends[0]] if ends else words)


_DATE_THAT_HAS_TO_BE_NEAR = re.compile(r"--(until|first-release|(schedule-)?(start|end))[ =]\d{4}-")


def test_no_command_on_a_page_stops_working_when_its_date_has_passed() -> None:
    assert [(page, line) for page, line in commands() if _DATE_THAT_HAS_TO_BE_NEAR.search(line)] == []


@pytest.mark.parametrize(("file", "command"), mentions(), ids=lambda value: value[:60])
def test_a_command_in_a_sentence_is_written_as_it_is_typed(file: str, command: str) -> None:
    assert problem_of(command) is None, f"{file}: lockflight {command}"


@pytest.mark.parametrize(
    ("command", "expected"),
    [("abort", True), ("change submit", True), ("wait", True), ("calendar", True), ("drift show", True),
     ("stack init", False), ("guard close", False), ("guard policies", False), ("clusters", False),
     ("audit verify", False)],
)  # fmt: skip
def test_commands_that_work_in_a_stack_are_recognized(command: str, *, expected: bool) -> None:
    found = named_command(command.split())
    assert found is not None
    assert works_in_a_stack(found) is expected


RUNBOOKS = [
    (page.name, command)
    for page in sorted((ROOT / "docs/runbooks").glob("*.md"))
    for command in re.findall(r"`(lockflight [^`]* -[^`]+)`", page.read_text(encoding="utf-8"))
]


@pytest.mark.parametrize(("page", "command"), RUNBOOKS)
def test_a_command_in_a_runbook_is_complete(page: str, command: str) -> None:
    del page
    parse(shlex.split(command))


def test_pages_show_commands() -> None:
    assert len({page for page, _ in commands()}) > 5


@pytest.mark.parametrize("line", ["lockflight promote a b --nope", "lockflight change nope", "lockflight promote"])
def test_invalid_commands_are_noticed(line: str) -> None:
    with pytest.raises(click.UsageError):
        parse(line.split())
