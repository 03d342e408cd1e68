"""Production with a real database: migrations run once, failures keep their log, and no request fails."""

import base64
import json

import pytest

from tests.external.real_node.ledger import PATIENCE, Ledger
from tests.waiting import eventually

PRODUCTION = "production"
MIGRATION = "batch.kubernetes.io/job-name=migrate"
CHANGE_CONTROL = {"normal": {"approvals": [{"role": "cab", "count": 1}]}}


@pytest.fixture(scope="module")
def running(ledger: Ledger) -> Ledger:
    """Version 1.0.0 runs in production, and gets requests."""
    access = [{"level": "View", "subjects": [{"kind": "Group", "name": "qa"}]}]
    spec = {"promotesFrom": [], "changeControl": CHANGE_CONTROL, "access": access, "timeout": "100s"}
    ledger.install([{"name": PRODUCTION, "tier": "Production", "spec": spec}])
    ledger.deploy(ledger.version("1.0.0"), PRODUCTION)
    ledger.count_requests(PRODUCTION)
    return ledger


def start_migration(ledger: Ledger, version: str) -> str:
    promotion = ledger.start(ledger.version(version, migration="waits"), PRODUCTION)
    eventually(lambda: f"start-{version}" in ledger.events(PRODUCTION), "the migration to start", PATIENCE)
    return promotion


def restart_operator(ledger: Ledger, promotion: str) -> None:
    def attempt() -> int:
        return ledger.status("lfpromo", promotion)["execution"]["attempt"]

    before = attempt()
    ledger.kubectl("delete", "pods", "-l", "app.kubernetes.io/name=lockflight", namespace="lockflight-system")
    eventually(lambda: attempt() > before, "the next operator to resume", PATIENCE)


def runs(ledger: Ledger, version: str) -> list[str]:
    return [event for event in ledger.events(PRODUCTION) if event.endswith(version) and "proceed" not in event]


def kept_log(ledger: Ledger, person: str) -> str:
    secret = ledger.kubectl(
        *("get", "secret", "lockflight-failure-logs", "-o", "json"), person=person, namespace=ledger.target(PRODUCTION)
    )
    return base64.b64decode(json.loads(secret)["data"][ledger.name]).decode()


def test_a_restart_of_the_operator_neither_stops_nor_repeats_a_migration(running: Ledger) -> None:
    promotion = start_migration(running, "1.1.0")
    restart_operator(running, promotion)
    eventually(lambda: running.revisions(running.target(PRODUCTION), "hooks-app")[-1]["status"] == "pending-upgrade")
    running.request(PRODUCTION, "note/proceed-1.1.0")

    (component,) = running.wait_for_phase(promotion, "Succeeded", PATIENCE)["components"]
    assert runs(running, "1.1.0") == ["start-1.1.0", "finish-1.1.0"]
    assert (component["made"], component.get("repeatedHooks")) == ([2], None)


def test_a_promotion_is_only_aborted_when_its_migration_has_stopped(running: Ledger) -> None:
    promotion = start_migration(running, "1.2.0")
    aborted = running.lockflight("abort", promotion, person="jo")
    assert aborted.returncode == 0, aborted.stderr
    running.wait_for_phase(promotion, "Aborted", PATIENCE)
    assert (running.pods(PRODUCTION, MIGRATION), runs(running, "1.2.0")) == ([], ["start-1.2.0"])


def test_the_error_of_a_migration_outlives_its_job(running: Ledger) -> None:
    status = running.deploy(running.version("1.3.0", migration="fails"), PRODUCTION, "RolledBack")
    assert 'relation "bookings" does not exist' in kept_log(running, "admin")
    assert ("bookings" in str(status), running.get("job", "migrate", running.target(PRODUCTION))) == (False, {})


def test_the_log_of_a_crash_is_masked_and_only_for_those_who_may_read_logs(running: Ledger) -> None:
    release = running.version("1.4.0", crashes="at once")
    running.deploy(release, PRODUCTION, "RolledBack")
    log = kept_log(running, "quinn")
    password = running.get("secret", "database", running.target(PRODUCTION))["data"]["password"]
    assert ("KeyError: 'LEDGER_CURRENCY'" in log, base64.b64decode(password).decode() in log) == (True, False)
    assert "lockflight-failure-logs" in running.lockflight("why", f"{release}-production", person="jo").stdout
    with pytest.raises(Exception, match="Forbidden"):
        kept_log(running, "alice")
    records = running.objects("auditrecords", namespace="lockflight-system")
    assert "customer 4711" not in running.summary() + str([records, running.objects("events")])


def test_a_migration_that_hangs_keeps_its_own_log_and_not_that_of_its_sidecar(running: Ledger) -> None:
    running.deploy(running.version("1.5.0", migration="waits", proxy=True), PRODUCTION, "RolledBack")
    log = kept_log(running, "admin")
    assert ("waiting for a lock" in log, "ready for connections" in log) == (True, False), log


def test_no_request_has_failed(running: Ledger) -> None:
    answers = running.answers()
    print(f"\nRequests by the version that answered: {dict(answers)}")
    assert ("failed" in answers, answers["1.0.0"] > 0) == (False, True)
