"""A release that passes its test and then keeps exiting is shown as such, and does not soak. Its fix does."""

from datetime import datetime, timedelta

from tests.e2e.stack import SMOKE
from tests.real_node.ledger import PATIENCE, Ledger
from tests.waiting import eventually

SOAK = timedelta(minutes=2)
"""It ends before the crashes have lasted long enough to be certain, so the gate has to wait for that."""


def test_a_release_that_keeps_exiting_does_not_soak_but_its_fix_does(ledger: Ledger) -> None:
    downstream = {"promotesFrom": ["integration"], "soak": f"{SOAK.seconds}s", "autoPromote": False, "exit": SMOKE}
    ledger.install(
        [
            {"name": "integration", "tier": "Integration", "spec": {"autoPromote": False, "exit": SMOKE}},
            {"name": "staging", "tier": "Integration", "spec": downstream},
        ]
    )
    # With the database in place, the next release is tested before its first crash.
    ledger.deploy(ledger.version("1.0.0"), "integration")
    crashing = ledger.version("1.1.0", crashes="later")
    (smoke,) = ledger.deploy(crashing, "integration")["verification"]
    assert smoke["state"] == "Passed"
    blocked = ledger.start(crashing, "staging")

    eventually(lambda: ledger.gate(blocked, "Soak").get("reason") == "CrashingUpstream", "the crashes", PATIENCE)
    board = _says(ledger, "board")
    assert "1.1.0 (keeps crashing" in board
    assert "container serve last ended with exit code 1" in board
    assert "but keeps crashing there" in _says(ledger, "why", blocked)
    deployed = _says(ledger, "why", f"{crashing}-integration")
    assert "health in integration: keeps crashing" in deployed
    assert f"kubectl -n {ledger.target('integration')} logs api-" in deployed
    assert "execution" not in ledger.status("lfpromo", blocked)

    fix = ledger.version("1.1.1")
    verified_at = datetime.fromisoformat(ledger.deploy(fix, "integration")["verifiedAt"])
    started_at = datetime.fromisoformat(ledger.deploy(fix, "staging")["execution"]["startedAt"])
    assert started_at - verified_at >= SOAK
    (health,) = ledger.status("lfenv", "integration")["health"]
    assert (health["state"], health["readyReplicas"], health["replicas"]) == ("Healthy", 3, 3)
    assert "crashing" not in _says(ledger, "why", fix)
    assert "execution" not in ledger.status("lfpromo", blocked)


def _says(ledger: Ledger, *arguments: str) -> str:
    result = ledger.lockflight(*arguments, person="jo")
    assert result.returncode == 0, result.stderr
    return " ".join(result.stdout.split())
