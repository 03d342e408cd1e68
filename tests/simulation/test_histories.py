"""The invariants hold in fixed histories, and the simulation notices if they do not."""

import ast
import sys
from collections import Counter
from pathlib import Path

import pytest

from tests.simulation import judge
from tests.simulation.history import History, Outcome, Step, play
from tests.simulation.judge.model import INVARIANTS, Finding, Rules
from tests.simulation.never_alone import NEVER_ALONE
from tests.simulation.reasons import Reason, all_reasons
from tests.simulation.recovery import Actions
from tests.simulation.sabotage import FAULTS, PROJECT, switched_off
from tests.simulation.search import Played, Summary, play_seed, play_seeds
from tests.simulation.shrinking import shrink
from tests.simulation.sorts import COVERING, SHARES, SORTS, Seed

FROZEN = History(
    Rules(smoke_test=True),
    (
        Step("release", {"version": "1.0.0", "components": ("app", "web")}),
        Step("wait", {"minutes": 3}),
        Step("change", {"name": "chg", "version": "1.0.0"}),
        Step("approve", {"change": "chg"}),
        Step("freeze", {"name": "year-end"}),
        Step("promote", {"name": "p", "version": "1.0.0", "change": "chg"}),
        Step("lift", {"freeze": "year-end"}),
    ),
)


@pytest.fixture(scope="module")
def summary():
    summary = Summary()
    for played in play_seeds(COVERING, jobs=1):
        summary.add(played)
    return summary


def test_the_invariants_hold_and_each_is_put_to_the_test(summary):
    broken = [f"{finding}: python -m tests.simulation --seed {seeds[0]}" for finding, seeds in summary.seeds.items()]
    assert not broken, "\n".join(broken)
    assert summary.invariants.keys() == INVARIANTS.keys(), summary.table()


@pytest.mark.parametrize(
    ("invariant", "situation"),
    [
        (27, "lost code"),
        (27, "lost values"),
        (27, "lost hotfix"),
        (27, "a start with an accepted loss"),
        (27, "a start after a fix"),
        (28, "a held train"),
        (28, "a dropped service"),
        (28, "a later removal"),
        (28, "a start beside a stopped train"),
        (28, "a start after a stopped train"),
        (29, "hold on the environment"),
        (29, "freeze"),
        (29, "standard: it had a rejected change"),
        (29, "downgrade"),
        (29, "a start under a new name"),
        (29, "a return"),
    ],
)
def test_the_plots_about_the_past_of_a_service_reach_their_stops_and_their_ways_on(summary, invariant, situation):
    assert summary.situations[invariant, situation]


@pytest.mark.parametrize(
    "situation",
    [
        "a freeze with a wrong environment",
        "a freeze with a wrong application",
        "a freeze with a wrong pair of tier and name",
        "a misspelled hold",
        "a waiting postponement",
        "a misnamed train",
        "critical date",
        "a submitted late fix",
        "deferral",
        "an inherited hold",
        "an inherited deferral",
        "a hold on its base",
        "a rejection that stands",
        "a stop during the last action",
        "an incident of what it requires",
        "standard: failed evidence",
        "crashes upstream",
        "a check that ran nothing",
    ],
)
def test_the_plots_about_a_no_reach_their_stops(summary, situation):
    assert summary.situations[30, situation]


def test_each_reason_is_the_only_obstacle_in_a_fixed_seed_or_the_list_says_why_not(summary):
    listed = [reason for reasons in NEVER_ALONE.values() for reason in reasons]
    assert sorted(all_reasons() - summary.reasons) == sorted(listed), (
        "add a seed to COVERING, or correct never_alone.py"
    )
    assert summary.reasons <= all_reasons()


def test_the_report_names_the_pairs_of_action_and_phase_that_were_never_reached():
    summary = Summary()
    summary.add(play_seed(Seed("story", 0), lambda _: FROZEN))
    missed = dict(line.removeprefix("- ").split(": ") for line in summary.gaps().splitlines() if line.startswith("- "))
    assert "Deploying" in missed["every action"]
    assert ["OnHold" in missed.get(each, "") for each in ("every action", "lift", "freeze")] == [False, False, True]


def test_a_step_can_fall_between_two_components():
    *steps, promote, _ = (each for each in FROZEN.steps if each.action != "freeze")
    hold = Step("hold_release", {"version": "1.0.0"}, within="Deploying")
    outcome = play(History(Rules(), (*steps, hold, promote)))
    assert (outcome.findings, ("Deploying", "hold_release") in outcome.pairs) == ([], True)
    assert [line for line in outcome.story if " sets " in line] == ["    p sets app to 1.0.0 in production"]


def test_a_search_gives_each_sort_its_share_of_the_time():
    summary, begun = Summary(), Counter()
    for _ in range(4000):
        begun[sort := summary.next_sort(begun)] += 1
        summary.add(Played(Seed(sort, 0), Outcome(), 30 if sort == "long" else 1, Actions))
    shares = {
        sort: round(seconds / summary.seconds.total() * sum(SHARES.values()))
        for sort, seconds in summary.seconds.items()
    }
    assert shares == SHARES
    assert SHARES.keys() == SORTS.keys()


@pytest.mark.parametrize("fault", FAULTS, ids=lambda fault: fault.effect)
def test_each_fault_still_has_its_line(fault):
    text = (PROJECT / "operator" / "lockflight" / fault.path).read_text()
    assert fault.applied_to(text) != text


def test_a_history_always_takes_the_same_course():
    first, second = play(FROZEN), play(FROZEN)
    assert (first.findings, first.closed_alone) == ([], {Reason("Freeze", "FreezeActive"): 6})
    assert (first.story, first.passes) == (second.story, second.passes)


def test_a_gate_that_is_switched_off_is_noticed_and_told_in_a_few_steps():
    with switched_off("Freeze"):
        _, outcome = shrink(FROZEN, play(FROZEN), Finding(2, "freeze", ""))
    assert outcome.story == [
        "Production with the simplest rules.",
        "1. CI releases 1.0.0 with app",
        "2. jo raises chg to deploy 1.0.0 (Normal, Uninstall)",
        "3. alice approves chg as cab",
        "4. petra declares year-end",
        "5. jo promotes 1.0.0 to production (p)",
        "    p sets app to 1.0.0 in production",
        "    p ends as Succeeded",
    ]


@pytest.mark.parametrize("module", sorted(Path(judge.__file__).parent.rglob("*.py")), ids=lambda path: path.stem)
def test_the_judge_imports_only_itself_and_the_standard_library(module):
    nodes = list(ast.walk(ast.parse(module.read_text())))
    imported = [alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names]
    imported += ["." * node.level + (node.module or "") for node in nodes if isinstance(node, ast.ImportFrom)]
    standard = sys.stdlib_module_names - {"importlib"}
    assert [
        name for name in imported if not name.startswith(judge.__name__) and name.split(".")[0] not in standard
    ] == []


def test_the_page_for_auditors_has_every_invariant():
    page = (Path(__file__).parents[2] / "docs" / "invariants.md").read_text()
    assert [number for number in INVARIANTS if f"\n| {number} |" not in page] == []
