"""The board approves rules in the browser, with the API server's own policies and permissions."""

import json
from collections.abc import Iterator
from zoneinfo import ZoneInfo

import pytest
from playwright.sync_api import Browser, Page, expect

from lockflight.api.kinds import BY_NAME
from lockflight.devcluster.access import Person
from lockflight.devcluster.external import ClusterLike
from lockflight.web.local import Access, run
from tests.background import Background
from tests.browser import browser
from tests.e2e.stack import API, Stack, eventually
from tests.e2e.test_governance import GOVERNANCE, board, end_governance

__all__ = ["board"]

pytestmark = pytest.mark.own_cluster

ROOT = "lockflight-system"
SHARED = {
    ("Environment", "uat"): {"tier": "UAT", "governance": GOVERNANCE},
    ("ChangeSystem", "itsm"): {"type": "ServiceNow", "url": "https://itsm.invalid", "secretRef": {"name": "itsm"}},
    ("ReleaseCalendar", "bank"): {"timeZone": "UTC"},
}


def _open(chromium: Browser, background: Background, kubeconfig: str, stack: str) -> Page:
    address = background.loop.create_future()
    access = Access(kubeconfig=kubeconfig)
    pages = run(access, namespaces=[stack], root=ROOT, port=0, zone=ZoneInfo("UTC"), opened=address.set_result)
    page = chromium.new_context().new_page()
    page.goto(str(background.begin(pages, address)))
    return page


@pytest.fixture
def shared_rules(stack: Stack, board: None) -> Iterator[None]:
    stack.install([{"name": "uat", "tier": "UAT", "spec": {"promotesFrom": []}}])
    for (kind, name), spec in SHARED.items():
        body = {"apiVersion": API, "kind": kind, "metadata": {"name": name, "namespace": ROOT}, "spec": spec}
        stack.kubectl("create", "-f", "-", stdin=json.dumps(body), namespace=ROOT)
    yield
    end_governance(stack)
    stack.kubectl("delete", "lfcs/itsm", "lfcal/bank", namespace=ROOT)


@pytest.mark.usefixtures("shared_rules")
def test_rules_are_approved_and_rejected_on_their_pages(cluster: ClusterLike, stack: Stack) -> None:
    rules = [*((kind, ROOT, name) for kind, name in SHARED), ("Environment", stack.name, "uat")]

    def wait_until(kind: str, namespace: str, name: str, *, waits: bool) -> None:
        def is_reached() -> bool:
            return bool(stack.get(BY_NAME[kind].short, name, namespace).get("status", {}).get("howToApprove")) == waits

        eventually(is_reached, f"the operator to process {kind} {name}")

    for each in rules:
        wait_until(*each, waits=True)
    with browser() as chromium, Background() as background:
        dora = _open(chromium, background, str(cluster.add_person(Person("dora", ("cab", "developers")))), stack.name)
        dora.goto(f"{dora.url.rstrip('/')}/rules/{stack.name}/environments/uat")
        expect(dora.locator("main")).to_contain_text("You cannot approve it: you may create releases or promotions")

        alice = _open(chromium, background, str(cluster.kubeconfig("alice")), stack.name)
        base = alice.url.rstrip("/")
        for kind, namespace, name in rules:
            alice.goto(f"{base}/cab")
            alice.get_by_role("link", name=f"Read and decide: {kind} {namespace}/{name}").click()
            alice.get_by_role("button", name="Approve").click()
            alice.get_by_text("You approved this version").wait_for()
            stack.lockflight(
                "rule", "approve", f"{kind}/{name}", "--yes", "-n", namespace, person="bob"
            ).check_returncode()
            wait_until(kind, namespace, name, waits=False)

        edit = json.dumps({"spec": {"timeZone": "Europe/Berlin"}})
        stack.kubectl("patch", "lfcal", "bank", "--type=merge", "-p", edit, namespace=ROOT)
        wait_until("ReleaseCalendar", ROOT, "bank", waits=True)
        alice.goto(f"{base}/rules/{ROOT}/releasecalendars/bank")
        changed = alice.get_by_role("row", name="Days and times").locator("td strong")
        expect(changed).to_have_text(["All times are in UTC.", "All times are in Europe/Berlin."])
        alice.get_by_text("Reject…").click()
        alice.get_by_label("Reason").fill("It stays UTC")
        alice.get_by_role("button", name="Reject: final").click()
        alice.get_by_text("It has to be edited").wait_for()
        wait_until("ReleaseCalendar", ROOT, "bank", waits=False)
        for context in chromium.contexts:
            context.close()
