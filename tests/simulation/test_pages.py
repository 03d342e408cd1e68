"""The web pages say what happened in a history."""

from tests.simulation.history import History, play
from tests.simulation.judge.model import Rules
from tests.simulation.pages import compare_pages
from tests.simulation.test_found import shipped, step

ROLLED_BACK = (
    *shipped("1.0.0", "first"),
    *shipped("1.1.0", "second"),
    step("back_out", name="back", change="chg-second"),
)
PAGES = (
    "board",
    "timeline",
    "list of releases",
    "promotion",
    "change",
    "CAB",
    "trains",
    "release",
    "environment",
    "audit",
)


def test_a_rollback_is_on_every_page():
    outcome = play(History(Rules(), ROLLED_BACK, compare_pages))
    assert not outcome.findings, "\n".join(map(str, outcome.findings))
    assert {(8, f"a rollback, on page {page}") for page in PAGES} <= outcome.reached
