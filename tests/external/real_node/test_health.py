"""A release that passes its test and then keeps exiting, is evicted, or is not ready does not soak. Its fix does."""

import shutil
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.stack import SMOKE
from tests.external.real_node.ledger import PATIENCE, Ledger
from tests.waiting import eventually

SOAK = timedelta(minutes=2)
"""It ends before the crashes have lasted long enough to be certain, so the gate has to wait for that."""


@pytest.fixture(scope="module", autouse=True)
def environments(ledger: Ledger) -> None:
    downstream = {"promotesFrom": ["integration"], "soak": f"{SOAK.seconds}s", "autoPromote": False, "exit": SMOKE}

    def shared(name: str, **spec: Any) -> dict[str, Any]:
        """An environment without tests, and with one namespace for all applications."""
        untested = {"autoPromote": False, "exit": {"verification": []}, "target": {"namespace": ledger.target(name)}}
        return {"name": name, "tier": "Integration", "spec": untested | spec}

    ledger.install(
        [
            {"name": "integration", "tier": "Integration", "spec": {"autoPromote": False, "exit": SMOKE}},
            {"name": "staging", "tier": "Integration", "spec": downstream},
            shared("first", promotesFrom=[]),
            shared("second", promotesFrom=["first"], soak="6m"),
        ]
    )


def test_a_release_that_keeps_exiting_does_not_soak_but_its_fix_does(ledger: Ledger) -> None:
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


def test_releases_that_keep_being_evicted_or_stop_being_ready_do_not_soak(ledger: Ledger) -> None:
    def use_worker(folder: Path) -> None:
        shutil.rmtree(folder / "templates")
        shutil.copytree(Path(__file__).parent / "worker", folder / "templates")
        (folder / "values.schema.json").unlink(missing_ok=True)

    ledger.chart(name="worker", image=ledger.image, edit=use_worker)
    evicted = {"kind": "Deployment", "fills": True, "exitCode": 143}
    cases = {
        "evicted": (evicted, "CrashingUpstream"),
        "graceful": (evicted | {"exitCode": 0}, "CrashingUpstream"),
        "stateful": (evicted | {"kind": "StatefulSet"}, "CrashingUpstream"),
        "unready": (evicted | {"fills": False}, "NotRunningUpstream"),
    }
    expected = {}
    for application, (values, reason) in cases.items():
        release = ledger.release("1.0.0", application=application, components=["worker"], values=values)
        ledger.deploy(release, "first")
        expected[ledger.start(release, "second")] = reason

    def is_noticed() -> bool:
        states = sorted(each["state"] for each in ledger.status("lfenv", "first").get("health", ()))
        return states == [*["Crashing"] * 3, "Degraded"]

    eventually(is_noticed, "three evictions each, and five minutes without a replica", 2 * PATIENCE)
    eventually(lambda: {name: ledger.gate(name, "Soak").get("reason") for name in expected} == expected, "the gates")
    assert not any("execution" in ledger.status("lfpromo", name) for name in expected)
    assert _says(ledger, "board").count("was evicted for exceeding its storage limit") == 3
    assert "has no ready replica there" in _says(ledger, "why", "unready-1.0.0-second")


def _says(ledger: Ledger, *arguments: str) -> str:
    result = ledger.lockflight(*arguments, person="jo")
    assert result.returncode == 0, result.stderr
    return " ".join(result.stdout.split())
