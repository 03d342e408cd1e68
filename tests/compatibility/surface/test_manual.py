"""Each command line, manifest, and example of chart values in the latest release's manual works, or has a step."""

import io
import re
import shlex
import subprocess
import tarfile
from collections.abc import Iterator
from functools import cache
from itertools import takewhile

import pytest
from pydantic import ValidationError

from lockflight.api.kinds import KINDS
from lockflight.cli.main import ENTRIES
from tests.compatibility.surface.snapshot import RELEASE, changelog_rows
from tests.documents import ROOT, blocks_in
from tests.examples import Json, Program, Sample, rendered, samples, samples_in
from tests.printed import VALUE, usage_problem

pytestmark = pytest.mark.xdist_group("surface")

_LINE = re.compile(r"^ *(?:\$ |- |run: |- run: )?(?:kubectl )?(lockflight .*)", re.MULTILINE)
_INSIDE = re.compile(r"(?:`(?:kubectl (?=lockflight))?|\$\((?=lockflight))([-a-z]+ [^`\n()]+)[`)]")
"""In a sentence, where it may lack the program's name, or in another command."""
_INSERTED = re.compile(r"\$\((?:[^()]|\([^()]*\))*\)|\$\w+")
_SHELL = ("|", "||", ">", "&&", ";", "<", "2>&1", "&")


@cache
def manual() -> dict[str, str]:
    """The text of each page for users. The snapshot covers the reference, and former names were not for use."""
    paths = ("README.md", "docs/*.md", "charts/*/README.md", ":!docs/adr", ":!docs/cli.md", ":!docs/former-names.md")
    archive = subprocess.run(["git", "archive", RELEASE, *paths], cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout
    with tarfile.open(fileobj=io.BytesIO(archive)) as files:
        return {each.name: files.extractfile(each).read().decode() for each in files if each.isfile()}


def command_lines(text: str) -> Iterator[tuple[list[str], bool]]:
    """The words of each command, and whether it stands on its own line. One in a sentence may leave something out."""
    text = text.replace("\\\n", " ").replace(" … ", " ")
    for pattern in (_LINE, _INSIDE):
        for line in pattern.findall(text):
            if line.removeprefix("lockflight ").split()[0] in ENTRIES or line.startswith("lockflight -"):
                words = shlex.split(_INSERTED.sub(VALUE, line.removeprefix("lockflight ")), comments=True)
                words = ["lockflight", *takewhile(lambda word: word not in _SHELL, words)]
                if words[1:3] == ["dev", "as"] and "lockflight" in words[3:]:
                    words = words[words.index("lockflight", 3) :]
                yield words, pattern is _LINE


def examples(*programs: Program | None) -> list[Sample]:
    found = (each for name, text in manual().items() for block in blocks_in(text, name) for each in samples_in(block))
    return [each for each in found if each.program in programs]


def _is_valid(obj: Json) -> bool:
    model = next((kind.model for kind in KINDS if obj["kind"] == kind.name), None)
    try:
        return model is None or bool(model.model_fields["spec"].annotation.model_validate(obj["spec"]))
    except ValidationError:
        return False


def test_its_command_lines_are_accepted_or_in_the_changelog() -> None:
    lines = [(name, *each) for name, text in manual().items() for each in command_lines(text)]
    rows = "".join(changelog_rows())
    refused = [
        f"{name}: {shlex.join(words)}: {problem}"
        for name, words, is_whole in lines
        if (problem := usage_problem(words, is_whole=is_whole)) and f"`{' '.join(words)}`" not in rows
    ]
    assert not refused, "\n".join(refused)
    assert len(lines) > 500


def test_its_manifests_are_valid() -> None:
    # An excerpt with an unknown field is for no program. So is a whole object of another product.
    found = examples(Program.API_SERVER) + [each for each in examples(None) if "apiVersion" not in each.content]
    assert [each.place for each in found if not any(map(_is_valid, each.readings))] == []
    assert len(found) > 50


def test_its_chart_values_are_rendered() -> None:
    """Other tests render those that today's manual has, too."""
    today = [each.content for each in samples(Program.HELM)]
    for each in examples(Program.HELM):
        if each.content not in today:
            assert [obj for chart in each.readings for obj in rendered(chart, each.content)], each.place
