"""`change review` shows the change and its debts before it asks."""

import pytest

from tests.unit.cli.fakes import STACK, FakeApi, change, run

SEEN = "2026-11-24T11:00:00Z"
OWED = {"gate": "Evidence", "environment": "production", "since": SEEN, "dueBy": "2026-11-29T11:00:00Z"}
DONE = {"gate": "SignOffs", "environment": "production", "upstream": "uat", "since": SEEN, "dueBy": SEEN}
SAID = ("--role", "cab", "--outcome", "Successful", "--summary", "run by hand", "--yes")


def test_debts_are_shown_and_accepted_with_the_review() -> None:
    owing = change("chg-77", phase="Review", review=[], debts=[OWED, {**DONE, "settledBy": "passed uat"}])
    api = FakeApi(owing)
    result = run(api, "change", "review", "chg-77", *SAID, "--accept", "Evidence")
    assert result.exit_code == 0, result.output
    assert "(gate Evidence): still owed, due by 2026-11-29 11:00 UTC" in result.stdout
    assert "sign-offs in uat (gate SignOffs): settled: passed uat" in result.stdout
    (entry,) = api.objects["ChangeRequest", STACK, "chg-77"]["status"]["review"]
    assert (entry["accepts"], entry["outcome"], entry["by"]) == (["Evidence"], "Successful", "alice")


def test_a_review_without_debts_accepts_nothing() -> None:
    api = FakeApi(change("chg-1", phase="Review", review=[]))
    assert run(api, "change", "review", "chg-1", *SAID).exit_code == 0
    (entry,) = api.objects["ChangeRequest", STACK, "chg-1"]["status"]["review"]
    assert "accepts" not in entry


def test_accepting_an_unknown_debt_is_invalid_usage() -> None:
    api = FakeApi(change("chg-77", phase="Review", review=[]))
    assert run(api, "change", "review", "chg-77", *SAID, "--accept", "Ratification").exit_code == 2
    assert api.writes == []


@pytest.mark.parametrize(
    ("phase", "words"),
    [("Authorize", "after it was carried out"), (None, "change chg-1 is New"), ("Closed", "it has ended")],
)
def test_a_change_that_was_not_used_cannot_be_reviewed(phase: str | None, words: str) -> None:
    api = FakeApi(change("chg-1", phase=phase, review=[]))
    result = run(api, "change", "review", "chg-1", *SAID)
    assert result.exit_code != 0
    assert words in " ".join(result.output.split())
    assert api.writes == []


def test_a_decision_is_deferred_with_a_reason() -> None:
    api = FakeApi(change("chg-1"))
    result = run(api, "cab", "defer", "chg-1", "--role", "cab", "--reason", "needs a load test", "--yes")
    assert result.exit_code == 0, result.output
    (entry,) = api.objects["ChangeRequest", STACK, "chg-1"]["status"]["approvals"]
    assert (entry["decision"], entry["deferred"], entry["comment"]) == ("Withdrawn", True, "needs a load test")


def test_a_second_deferral_does_not_use_up_the_entries_that_an_approval_needs() -> None:
    api = FakeApi(change("chg-1"))
    defer = ("cab", "defer", "chg-1", "--role", "cab", "--yes", "--reason")
    run(api, *defer, "needs a load test")
    result = run(api, *defer, "still needs it")
    assert (result.exit_code, "your deferral still stands: needs a load test" in result.stderr) == (1, True)
    assert len(api.objects["ChangeRequest", STACK, "chg-1"]["status"]["approvals"]) == 1
