"""A migration fails halfway on the data of production, and the printed steps lead to a running fix on the new code."""

import json
import shlex
import subprocess
from pathlib import Path

import pytest

from tests.external.real_node.ledger import PATIENCE, Ledger
from tests.printed import PLACEHOLDER
from tests.waiting import eventually

INTEGRATION, PRODUCTION = "integration", "production"
CONTROL = {"normal": {"approvals": [{"role": "cab", "count": 1}]}, "emergency": {"approvals": [{"role": "ecab"}]}}
APPROVERS = {role: [{"kind": "Group", "name": role}] for role in ("cab", "ecab")}
PLAN = {"strategy": "RollForward", "steps": ["Stop the reports.", "Correct the migration."]}
BUILT = "--branch main --evidence static-analysis=Passed --evidence unit-tests=Passed"
TYPED = {"RELEASE": "migrations-1.1.1", "VERSION": "1.1.1", "INCIDENT": "INC-7", "HOW": "Again"}
TYPED |= {"PATH": "migration", "VALUE": "currency-filled"}


def check_out(folder: Path, version: str) -> None:
    """A repository with the tagged commit of a fix, and the reports of its build."""
    git = ("git", "-C", str(folder), "-c", "user.name=Jo", "-c", "user.email=jo@example.com")
    for command in ("init -q -b main", "commit -q --allow-empty -m Fix", f"tag v{version}"):
        subprocess.run([*git, *command.split()], check=True)
    (folder / "tests.xml").write_text('<testsuite tests="1"><testcase name="fills the currency"/></testsuite>')
    scan = {"version": "2.1.0", "runs": [{"tool": {"driver": {"name": "lint"}}, "results": []}]}
    (folder / "scan.sarif").write_text(json.dumps(scan))


def run(ledger: Ledger, person: str, command: str) -> str:
    """Run a command as it was printed, with the words in capitals replaced."""
    typed = TYPED | {"FILE": "scan.sarif" if "--sarif" in command else "tests.xml"}
    _, _, stack, *arguments = shlex.split(PLACEHOLDER.sub(lambda word: typed[word[0]], command))
    assert stack == ledger.name
    result = ledger.lockflight(*arguments, person=person)
    print(f"{person}$ {shlex.join(arguments)}\n{result.stdout}{result.stderr}")
    assert result.returncode == 0
    return result.stdout + result.stderr


def after(label: str, text: str) -> str:
    """What follows the label in its line; empty without one."""
    return next((line.partition(label)[2] for line in text.splitlines() if line.strip().startswith(label)), "")


def follow(ledger: Ledger, release: str) -> None:
    """Run each command that ``why`` names as the next, until the release is in production."""
    done = {""}

    def has_ended() -> bool:
        command = after("next: ", ledger.lockflight("why", release, person="jo").stdout)
        phase = ledger.status("lfpromo", f"{release}-{PRODUCTION}").get("phase")
        if phase == "Waiting" and command not in done:
            done.add(command)
            run(ledger, *(("erin", f"{command} --yes") if "--role ecab" in command else ("jo", command)))
        return phase in ("Succeeded", "Failed", "Rejected")

    eventually(has_ended, f"the steps of {release} to lead to production", PATIENCE)
    assert ledger.status("lfpromo", f"{release}-{PRODUCTION}")["phase"] == "Succeeded"


def currency_is_required(ledger: Ledger) -> bool:
    """Raises KeyError if the column is missing."""
    return {"t": True, "f": False}[ledger.request(PRODUCTION, "currency").strip()]


def test_the_printed_steps_lead_to_a_running_fix_on_the_new_code(
    ledger: Ledger, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    production = {"promotesFrom": [INTEGRATION], "changeControl": CONTROL, "timeout": "200s"}
    environments = [
        {"name": INTEGRATION, "tier": "Integration", "spec": {"promotesFrom": [], "autoPromote": False}},
        {"name": PRODUCTION, "tier": "Production", "spec": production},
    ]
    ledger.install(environments, people={"approvers": APPROVERS})
    first = ledger.version("1.0.0", replicas=1)
    for environment in (INTEGRATION, PRODUCTION):
        ledger.deploy(first, environment)
    ledger.count_requests(PRODUCTION)
    ledger.request(PRODUCTION, "note/booking")

    chart, digest = ledger.push("1.1.0")
    create = f"release create --application migrations --version 1.1.0 --chart {chart}@{digest} --irreversible"
    run(ledger, "jo", f"lockflight -n migrations {create} --set migration=currency --set replicas=1 {BUILT}")
    ledger.deploy("migrations-1.1.0", INTEGRATION)
    ledger.approve_plan(ledger.change("chg-2", "migrations-1.1.0", rollbackPlan=PLAN))
    ledger.wait_for_phase(ledger.promote("migrations-1.1.0", PRODUCTION), "Failed", PATIENCE)
    assert (ledger.events(PRODUCTION)[-1], currency_is_required(ledger)) == ("halfway-1.1.0", False)

    eventually(lambda: ledger.status("lfenv", PRODUCTION).get("failedMigrations"), "production to show the failure")
    for question in ("board", "why migrations-1.1.0-production"):
        said = run(ledger, "jo", f"lockflight -n migrations {question}")
        assert "there is no way back in production" in said
        assert "RollForward\n  1. Stop the reports.\n  2. Correct the migration." in said

    check_out(tmp_path, "1.1.1")
    monkeypatch.chdir(tmp_path)
    run(ledger, "jo", after("a fix starts from migrations-1.1.0: ", said))
    follow(ledger, "migrations-1.1.1")

    assert (ledger.events(PRODUCTION)[-1], currency_is_required(ledger)) == ("finish-1.1.0", True)
    eventually(lambda: ledger.request(PRODUCTION, "").strip() == "1.1.0", "the new code to answer", PATIENCE)
    assert ledger.get("lfrel", "migrations-1.1.1")["spec"]["reversible"] is False
    eventually(lambda: "failedMigrations" not in ledger.status("lfenv", PRODUCTION), "the failure to be over")
    print(json.dumps(ledger.answers()), run(ledger, "jo", "lockflight -n migrations board"))
