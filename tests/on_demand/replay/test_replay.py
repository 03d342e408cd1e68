"""A play gives the same transcript in every run, and the comparison names each kind of difference."""

import copy
import json

import pytest

from tests.compatibility.stored.fixtures import FORMATS
from tests.documents import ROOT
from tests.on_demand.replay import comparison
from tests.on_demand.replay.__main__ import report
from tests.on_demand.replay.plays import plays_in
from tests.on_demand.replay.sides import Side, play_side_by_side
from tests.simulation.sorts import FIXED, SORTS, seeds_in

SEED, STORED = "no:4", "format-1:edited by hand"
PROMOTION, WHY = "Promotion payments/p3", "why p3 -o json"


@pytest.fixture(scope="module")
def runs(tmp_path_factory):
    """Two processes, with different orders of their sets and of the plays."""
    sides = [Side("this checkout", ROOT, tmp_path_factory.mktemp("replay"), hash_seed) for hash_seed in (1, 2)]
    sides[0].play([SEED, STORED])
    play_side_by_side(sides, [STORED, SEED], jobs=1)
    return [{play: side.read(play) for play in (SEED, STORED)} for side in sides]


def compared(before, after):
    result = comparison.Comparison()
    result.add(SEED, before, after)
    return result


@pytest.mark.parametrize("play", [SEED, STORED])
def test_the_same_checkout_gives_the_same_transcript(runs, play):
    result = compared(*(each[play] for each in runs))
    assert "\n".join(report(result, [], is_short=True)) == ""
    assert runs[0][play] == runs[1][play]
    assert [what for what, count in result.counts.items() if not count] == []


def _deployment(steps):
    return next(each for each in steps if PROMOTION in each.get("objects", ()))


def _passing(steps):
    return next(each["passing"][PROMOTION] for each in steps if PROMOTION in each.get("passing", ()))


def _end(steps):
    return next(each for each in steps if "pages" in each)


def _another_json(steps):
    command = _end(steps)["commands"][WHY]
    command["stdout"] = json.dumps(json.loads(command["stdout"]) | {"new": 1})


def _another_layout(steps):
    command = _end(steps)["commands"][WHY]
    command["stdout"] = json.dumps(json.loads(command["stdout"]))


def _without_any_change(steps):
    del _deployment(steps)["objects"][PROMOTION]


@pytest.mark.parametrize(
    ("edit", "of_class", "group"),
    [
        (
            lambda steps: _deployment(steps)["objects"][PROMOTION]["status"].update(phase="Other"),
            comparison.OBJECTS,
            "Promotion .status.phase",
        ),
        (_without_any_change, comparison.OBJECTS, "Promotion exists on one side only"),
        (
            lambda steps: _passing(steps)[0].update(phase="Other"),
            comparison.PASSING,
            "Promotion .status.phase",
        ),
        (
            lambda steps: _deployment(steps)["reads"].append("list Release payments"),
            comparison.READS,
            "the operator: more `list Release`",
        ),
        (lambda steps: _deployment(steps)["writes"].reverse(), comparison.WRITES, "the operator: another order"),
        (
            lambda steps: _deployment(steps)["writes"].remove("upgrade HelmRelease payments-app"),
            comparison.WRITES,
            "the operator: fewer `upgrade HelmRelease`",
        ),
        (
            lambda steps: _deployment(steps)["events"].append("Late Release r"),
            comparison.MESSAGES,
            "event: more `Late Release`",
        ),
        (_another_json, comparison.COMMANDS, "why -o json: output .new"),
        (_another_layout, comparison.COMMANDS, "why -o json: output"),
        (lambda steps: _end(steps)["commands"]["board"].update(exit=7), comparison.COMMANDS, "board: exit code"),
        (
            lambda steps: _end(steps)["commands"].pop("cab agenda"),
            comparison.COMMANDS,
            "cab agenda: run on one side only",
        ),
        (lambda steps: _end(steps)["pages"]["/trains"].update(html=""), comparison.PAGES, "/trains: html"),
        (lambda steps: steps.pop(1), comparison.STEPS, "nothing is compared from this step on"),
        (lambda steps: steps.pop(), comparison.STEPS, "nothing is compared from this step on"),
        (lambda steps: steps[0].update(metrics=[1]), comparison.STEPS, "the recorders differ in `metrics`"),
    ],
)
def test_a_difference_is_reported_in_its_group_alone(runs, edit, of_class, group):
    edit(edited := copy.deepcopy(runs[0][SEED]))
    result = compared(runs[0][SEED], edited)
    assert [*result.groups] == [(of_class, group)]
    text = "\n".join(report(result, ["replay", "main"], is_short=True))
    assert f"To see it again: replay main {SEED}" in text
    assert "\n    +" in text or "\n    -" in text


def test_a_play_that_crashes_on_both_sides_proves_nothing():
    steps = [{"step": "the play crashes", "failures": ["the play crashes: KeyError"]}]
    assert {of_class for of_class, _ in compared(steps, steps).groups} == {comparison.FAILURES}


def test_a_long_line_is_shown_where_it_differs():
    before, after = (f"{'a' * 900} {word} {'b' * 900}" for word in ("old", "new"))
    removed, added = comparison.diff_of(comparison.Difference("", "", "", before, after))
    assert (" old " in removed, " new " in added, len(added) < 300) == (True, True, True)


def _actions(seeds):
    histories = [each.history() for each in seeds]
    return {(type(history.rules), step.action) for history in histories for step in history.steps}


def test_the_usual_plays_have_every_format_and_the_wide_ones_every_sort_and_action():
    stored = {each for each in plays_in("usual") if each.startswith("format-")}
    assert {each.partition(":")[0] for each in stored} == {*FORMATS}
    assert stored <= {*plays_in("stored")}
    seeds = seeds_in(",".join(each for each in plays_in("wide") if each not in stored))
    assert {each.sort for each in seeds} == {*SORTS}
    assert _actions(FIXED) - _actions(seeds) == set()
