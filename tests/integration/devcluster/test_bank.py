"""A visitor takes the train of `lockflight demo --bank` to production, in a browser."""

import json
import os
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from lockflight.devcluster import Cluster
from lockflight.devcluster.state import default_state
from tests.sample_bank import PATIENCE, continue_as, visit_bank

pytestmark = pytest.mark.cluster(own=True)

WAITING = {
    "quinn": "2 to sign off",
    "carol": "2 to sign off",
    "alice": "4 to approve, 1 to ratify",
    "bob": "5 to approve, 1 to ratify",
}


def test_a_visitor_takes_the_train_to_production(tmp_path: Path) -> None:
    state = default_state(f"bank-{os.getpid()}")
    (tmp_path / "kubeconfig").write_text("not a kubeconfig")

    with visit_bank(state.name, KUBECONFIG=str(tmp_path / "kubeconfig")) as page:
        take_the_train(page)
        check_the_records(Cluster.attach(state))

    assert not state.exists()


def take_the_train(page: Page) -> None:
    for person, tasks in WAITING.items():
        expect(page.locator(f"#{person}")).to_contain_text(tasks, timeout=PATIENCE)

    continue_as(page, "maya")
    expect(page.get_by_text("1 of 6 releases went live", exact=True)).to_be_visible(timeout=PATIENCE)

    sign_off(page, "quinn", 1)
    page.get_by_role("link", name="Choose another person").click()
    expect(page.locator("#carol")).to_contain_text("3 to sign off", timeout=PATIENCE)
    sign_off(page, "carol", 3)
    approve(page, "alice", 4)
    approve(page, "bob", 5)

    continue_as(page, "maya")
    expect(page.get_by_text("6 of 6 releases went live", exact=True)).to_be_visible(timeout=PATIENCE)

    continue_as(page, "audra")
    for exception in ("Deployment of authorizer 1.7.1", "Rollback to statements 2.3.0"):
        expect(page.get_by_role("link", name=exception).first).to_be_visible()


def sign_off(page: Page, person: str, count: int) -> None:
    continue_as(page, person)
    page.get_by_role("link", name="Sign off", exact=True).click()
    page.get_by_role("button", name="Sign off", exact=True).click()
    expect(page.get_by_role("heading", level=1)).to_have_text(f"Sign off: {count} done", timeout=PATIENCE)


def approve(page: Page, person: str, count: int) -> None:
    continue_as(page, person)
    expect(page.get_by_role("link", name=f"{count} to decide together")).to_be_visible(timeout=PATIENCE)
    # Changes that arrive while the page is open are not ticked.
    page.get_by_role("button", name="Tick all").click()
    page.get_by_role("button", name="Review and approve").click()
    page.get_by_role("button", name=f"Approve {count}", exact=True).click()
    page.wait_for_load_state()


def check_the_records(cluster: Cluster) -> None:
    def status(kind: str, name: str) -> dict:
        return json.loads(cluster.kubectl("get", kind, name, "-n", "payments", "-o", "json"))["status"]

    assert [each["by"] for each in status("lfpromo", "transfers-1.0.0-system-test")["signOffs"]] == ["quinn"]
    assert [each["by"] for each in status("lfchg", "transfers-1.0.0-production")["approvals"]] == ["alice", "bob"]
    replicas = ("get", "deployment/checkout-app", "-n", "payments-checkout-production", "-ojsonpath={.spec.replicas}")
    assert cluster.kubectl(*replicas) == "4"
    assert "core-banking" in cluster.kubectl("get", "lffw", "-n", "lockflight-system")
