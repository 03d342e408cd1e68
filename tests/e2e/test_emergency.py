"""An emergency change: one command, one approval, and what has to be made up for."""

import shlex
from typing import Any

import pytest

from tests.commands import run_lockflight
from tests.e2e.stack import SMOKE, Stack, eventually

pytestmark = pytest.mark.real_pods

RULE = {
    "approvals": [{"role": "ecab"}],
    "bypass": ["Soak", "SignOffs", "Evidence"],
    # So short that it is overdue before anybody looks.
    "ratify": {"approvals": [{"role": "cab", "count": 2}], "within": "1s"},
}
ENVIRONMENTS = [
    {"name": "uat", "tier": "UAT", "spec": {"promotesFrom": [], "exit": SMOKE}},
    {
        "name": "production",
        "tier": "Production",
        "spec": {
            "promotesFrom": ["uat"],
            "soak": "1h",
            "entry": {"evidence": ["unit-tests"]},
            "changeControl": {"normal": {"approvals": [{"role": "cab", "count": 1}]}, "emergency": RULE},
        },
    },
]
PEOPLE = {
    "approvers": {"cab": [{"kind": "Group", "name": "cab"}], "ecab": [{"kind": "Group", "name": "ecab"}]},
}


def _owed(stack: Stack, change: str) -> set[str]:
    rows: list[dict[str, Any]] = stack.status("lfchg", change).get("debts", [])
    return {row["gate"] for row in rows if "settledBy" not in row}


def _settles(stack: Stack, change: str, gate: str) -> None:
    eventually(lambda: gate not in _owed(stack, change), f"{gate} of {change} to be settled")


def _run_as_told(stack: Stack, person: str, kind: str, name: str, field: str) -> None:
    """Run the kubectl command in a field of the status."""
    command = eventually(lambda: stack.status(kind, name).get(field), f"{field} of {name}")
    stack.cluster.kubectl(*shlex.split(command)[1:], person=person)


def test_an_emergency_skips_gates_and_closes_after_its_debts_are_settled(stack: Stack) -> None:
    stack.install(ENVIRONMENTS, people=PEOPLE)
    release = stack.release("1.0.0", evidence=[])
    stack.wait_for_phase(stack.promote(release, "uat"), "AwaitingSignOff")

    raised = stack.lockflight(
        "emergency", "deploy", release, "--env", "production", "--incident", "INC-77", person="jo"
    )
    assert raised.returncode == 0, raised.stderr
    change, promotion = f"inc-77-{release}-production", f"{release}-production"
    assert f"approve: lockflight -n {stack.name} approve {change} --role ecab" in raised.stdout
    skips = f"emergency {change} skips this gate once it is approved"
    stack.wait_for_gate(promotion, "Evidence", "EvidenceMissing", words=skips)

    stack.approve(change, "alice")
    stack.wait_for_gate(promotion, "ChangeControl", "ApprovalsMissing")
    approved = stack.lockflight("approve", change, "--role", "ecab", "--yes", person="erin")
    assert approved.returncode == 0, approved.stderr

    status = stack.wait_for_phase(promotion, "Succeeded")
    bypassed = {row["name"] for row in status["gates"] if row["reason"] == "Bypassed"}
    assert bypassed == {"Order", "Soak", "Evidence"}
    debts = {"SignOffs", "Soak", "Evidence", "Ratification", "Review"}
    eventually(lambda: _owed(stack, change) == debts, f"what {change} owes to be on record")

    _run_as_told(stack, "carol", "lfpromo", f"{release}-uat", "howToSignOff")
    _settles(stack, change, "SignOffs")
    assert "howToSignOff" not in stack.wait_for_phase(f"{release}-uat", "Succeeded")
    following = stack.promote(stack.release("1.1.0"), "production")
    stack.wait_for_gate(
        following, "ReviewDebt", "DebtOverdue", words=f"change {change} still owes Ratification (overdue since"
    )
    # Whoever let it through does not ratify it; alice did as soon as she approved, and bob is the second.
    assert "Ratification" in _owed(stack, change)
    stack.approve(change, "bob")
    _settles(stack, change, "Ratification")
    stack.wait_for_gate(following, "ReviewDebt", "Passed")
    how_to_review = eventually(lambda: stack.status("lfchg", change).get("howToReview"), "the command for the review")
    filled_in = how_to_review.replace("SUMMARY", "It went well").replace("IMPACT", "none")
    stack.cluster.kubectl(*shlex.split(filled_in)[1:], "--dry-run=server", person="bob")
    said = ("--role", "cab", "--outcome", "Successful", "--summary", "tests were run by hand")
    given = stack.lockflight(
        "change", "review", change, *said, "--accept", "Evidence", "--accept", "Soak", "--yes", person="bob"
    )
    assert given.returncode == 0, given.stderr
    eventually(lambda: stack.status("lfchg", change).get("phase") == "Closed", f"{change} to close")
    settled = {row["gate"]: row["settledBy"] for row in stack.status("lfchg", change)["debts"]}
    assert settled["Ratification"] == "ratified by alice, bob"
    assert settled["Evidence"] == "accepted by bob as cab: tests were run by hand"


def test_an_emergency_gets_past_a_freeze_with_the_commands_that_it_was_told(stack: Stack) -> None:
    control = {"normal": {"approvals": [{"role": "cab"}]}, "emergency": {"approvals": [{"role": "ecab"}]}}
    production = {"name": "production", "tier": "Production", "spec": {"promotesFrom": [], "changeControl": control}}
    stack.install([production], people=PEOPLE)
    freeze = {"reason": "audit", "timeZone": "UTC", "start": "2020-01-01T00:00:00"}
    stack.create("FreezeWindow", "stop", freeze | {"override": {"approvals": [{"role": "cab"}]}}, person="petra")
    stack.wait_for_condition("lffw", "stop", "Ready", "Active")
    stack.release("0.9.0", source={"authors": ["Bob <bob>"]}, scope=[{"id": "PAY-9", "title": "skipped"}])
    release = stack.release("1.0.0")

    raised = stack.lockflight("emergency", "deploy", release, "--env", "production", "--incident", "INC-7", person="jo")
    assert f"production: freeze {stack.name}/stop (audit) until it is lifted" in raised.stdout, raised.stderr
    assert "production: gate" not in raised.stdout
    change = f"inc-7-{release}-production"
    assert "PAY-9 skipped (0.9.0)" in stack.lockflight("diff", change, person="erin").stdout

    def run(beginning: str, person: str, *more: str) -> None:
        line = next(line for line in raised.stdout.splitlines() if line.strip().startswith(beginning))
        done = run_lockflight(stack.cluster, person, *shlex.split(line.partition(": lockflight ")[2]), *more)
        assert done.returncode == 0, done.stderr

    run("1 cab can override it", "jo")
    eventually(lambda: stack.status("lfchg", change).get("observedGeneration") == 2, "the change to be assessed again")
    run("To approve the override", "alice", "--yes")
    run("approve:", "erin", "--yes")
    stack.wait_for_phase(f"{release}-production", "Succeeded")
    (kept,) = stack.status("lfchg", change)["covers"]
    assert (kept["versions"], [author["name"] for author in kept["authors"]]) == (
        ["1.0.0", "0.9.0"],
        ["Bob <bob>", "jo"],
    )
