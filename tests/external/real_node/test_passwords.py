"""PostgreSQL keeps the password with which its volume was created, so the chart's generated one has to stay, too."""

from tests.external.real_node.ledger import PATIENCE, Ledger

INTEGRATION = "integration"


def test_the_database_opens_after_a_failed_first_installation_and_after_a_removal(ledger: Ledger) -> None:
    ledger.install([{"name": INTEGRATION, "tier": "Integration"}])
    ledger.deploy(ledger.version("1.0.0", migration="fails"), INTEGRATION, "RolledBack")
    fix = ledger.version("1.0.1")
    ledger.deploy(fix, INTEGRATION)

    ledger.wait_for_phase(ledger.promote(fix, INTEGRATION, name="remove", action="Remove"), "Succeeded", PATIENCE)
    ledger.deploy(ledger.version("1.1.0"), INTEGRATION)

    ledger.count_requests(INTEGRATION)
    assert ledger.events(INTEGRATION) == ["start-1.0.0", "start-1.0.1", "finish-1.0.1", "start-1.1.0", "finish-1.1.0"]
