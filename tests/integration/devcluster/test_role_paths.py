"""The commands of docs/roles, as printed, on one sample bank. They print what the pages show.

The paths touch different applications, so that no reader has to follow another role's path first.
"""

import os
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.newcomer import ROOT, Newcomer
from tests.sample_bank import open_bank

pytestmark = pytest.mark.cluster(own=True)

PATHS = sorted(page for page in (ROOT / "docs/roles").glob("*.md") if page.name != "README.md")
VARIABLE = r"(?:\b(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun) )?\d{4}-\d\d-\d\d|\d\d:\d\d \w+|\b[0-9a-f]{12}\b|(?<![\w.-])\d[\d.]*"
"""Dates, times, digests, and numbers, which depend on the day and on the paths that came before."""


@pytest.fixture(scope="module")
def visitor() -> Iterator[Newcomer]:
    name = f"roles-{os.getpid()}"
    with open_bank(name):
        yield Newcomer(name)


def steps(page: Path) -> Iterator[tuple[str, list[str]]]:
    """Each command, and the lines that are shown below it."""
    for block in re.findall(r"^```console\n(.*?)^```$", page.read_text(encoding="utf-8"), re.MULTILINE | re.DOTALL):
        for step in re.split(r"^\$ ", block.replace("\\\n", ""), flags=re.MULTILINE)[1:]:
            command, *shown = step.splitlines()
            yield command, shown


def is_printed(line: str, output: str) -> bool:
    pattern = ".*".join(re.escape(_steady(piece)) for piece in line.split("[…]"))
    return any(re.fullmatch(pattern, _steady(each)) for each in output.splitlines())


def _steady(text: str) -> str:
    return " ".join(re.sub(VARIABLE, "#", text).split())


@pytest.mark.parametrize("page", PATHS, ids=lambda page: page.stem)
def test_a_path_can_be_followed(visitor: Newcomer, page: Path, tmp_path: Path) -> None:
    (shell, _), *rest = steps(page)
    assert re.fullmatch(r"lockflight dev as --name bank \w+", shell)
    for command, shown in rest:
        opened, typed = (each.replace("--name bank", f"--name {visitor.cluster}") for each in (shell, command))
        script = f"cd {shlex.quote(str(tmp_path))} && {typed}\n"
        output = visitor.run(*opened.split(), stdin=script, fails=any(line.startswith("error:") for line in shown))
        print(f"$ {command}\n{output}")
        assert [line for line in shown if not is_printed(line, output)] == []
