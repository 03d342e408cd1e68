"""What the latest release's command could do with one of its roles, today's command can do with that role."""

from collections import defaultdict
from functools import cache

import pytest

from tests.compatibility.surface import rights
from tests.compatibility.surface.outputs import cases
from tests.compatibility.upgrade.releases import LATEST, commit_of

pytestmark = pytest.mark.xdist_group("surface")

_CASES = list(cases())
_LINES = rights.read(commit_of(LATEST))
_HOLDERS = rights.holders(_LINES)


@cache
def _trial(number: int, output: str) -> rights.Trial:
    return rights.Trial(_CASES[number], output)


def test_commands_work_with_the_roles_of_the_latest_release() -> None:
    failures = defaultdict(list)
    for number, how, holder in rights.worked(_LINES):
        trial = _trial(number, rights.OUTPUTS[how])
        if not trial.works(_HOLDERS[holder], how):
            failures[number].append((trial.outcome(_HOLDERS[holder]).refused, how, holder))
    problems = []
    for number, found in sorted(failures.items()):
        refused, how, holder = min(found, key=lambda each: len(each[0]))
        problems.append(f"{_CASES[number]['command']} (case {number}, {how}): {holder} may not {', '.join(refused)}")
    if problems:
        advice = "Let the command do without the right, and say what it could not read."
        pytest.fail("\n".join([f"Scripts with the released roles would fail. {advice}", *problems]), pytrace=False)


@pytest.mark.parametrize(("holder", "works"), [("stack.releasers", True), ("viewer", False)])
def test_a_missing_right_is_found(holder: str, works: bool) -> None:
    number = next(number for number, case in enumerate(_CASES) if case["command"] == "promote")
    assert _trial(number, "json").works(_HOLDERS[holder], "json") == works
