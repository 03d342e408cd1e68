"""What a released command could do with a role of its release, today's command can do with that role."""

from collections import defaultdict
from dataclasses import dataclass
from functools import cache

import pytest

from tests.surface import rights
from tests.surface.outputs import cases
from tests.upgrade.releases import RELEASED

pytestmark = pytest.mark.xdist_group("surface")

_CASES = list(cases())


@dataclass(frozen=True)
class _Need:
    """Rights that a command needs since a released commit. The roles of earlier ones get them in addition."""

    since: str
    rights: tuple[str, ...]
    only_for_new_data: bool = False
    """The command works without them, and says that it has left out what it did not show before."""


_NEEDS = {
    # A hold is a FreezeWindow, so that it also stops a late fix, and nobody should begin one who cannot end it.
    # The changelog of 0.4.0 announces that.
    "train hold": _Need("48178674", ("patch freezewindows",)),
    # The case moves nothing. Without this right, a move always failed, but now the command says so beforehand.
    "train move": _Need("48178674", ("patch releasecalendars",)),
    # They look at the target namespace.
    "plan": _Need("77e34312", ("get namespaces",), only_for_new_data=True),
    "env show": _Need("77e34312", ("get namespaces",), only_for_new_data=True),
    # It counts what was deleted.
    "report cadence": _Need("bedd9bf7", ("list auditrecords",), only_for_new_data=True),
    # It shows who holds which role, the guards, and earlier versions of the rules.
    "report process": _Need(
        "48178674",
        (
            *("list auditrecords", "list namespaces", "list validatingadmissionpolicybindings"),
            *("list clusterroles", "list clusterrolebindings", "list roles", "list rolebindings"),
        ),
        only_for_new_data=True,
    ),
}


def _with_needs(held: rights.Rights, commit: str, command: str, how: str) -> rights.Rights:
    need = _NEEDS.get(command)
    if need is None or RELEASED[commit] >= RELEASED[need.since] or (need.only_for_new_data and how != "data"):
        return held
    return lambda request: held(request) or f"{request.verb} {request.resource}" in need.rights


@cache
def _trial(number: int, output: str) -> rights.Trial:
    return rights.Trial(_CASES[number], output)


@pytest.mark.parametrize("commit", RELEASED)
def test_commands_work_with_the_roles_of_a_released_commit(commit: str) -> None:
    lines = rights.read(commit)
    holders = rights.holders(lines)
    failures = defaultdict(list)
    for number, how, holder in rights.worked(lines):
        trial = _trial(number, rights.OUTPUTS[how])
        held = _with_needs(holders[holder], commit, _CASES[number]["command"], how)
        if not trial.works(held, how):
            failures[number].append((trial.outcome(held).refused, how, holder))
    problems = []
    for number, found in sorted(failures.items()):
        refused, how, holder = min(found, key=lambda each: len(each[0]))
        problems.append(f"{_CASES[number]['command']} (case {number}, {how}): {holder} may not {', '.join(refused)}")
    if problems:
        advice = "Let the command do without the right, and say what it could not read."
        pytest.fail("\n".join([f"Scripts with the roles of {commit} would fail. {advice}", *problems]), pytrace=False)


@pytest.mark.parametrize(("holder", "works"), [("stack.releasers", True), ("viewer", False)])
def test_a_missing_right_is_found(holder: str, works: bool) -> None:
    number = next(number for number, case in enumerate(_CASES) if case["command"] == "promote")
    assert _trial(number, "json").works(rights.holders(rights.read("48178674"))[holder], "json") == works
