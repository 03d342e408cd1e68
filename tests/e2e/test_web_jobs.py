"""Developers, the business, a release manager, the CAB, and an auditor do their jobs in the browser alone.

Every action begins on the board. Typing is no click.
"""

import csv
import io
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest
from playwright.sync_api import Browser, Locator, Page
from pypdf import PdfReader

from lockflight.cli.audit.pack import read
from lockflight.devcluster.access import Person
from lockflight.insight.audit import packs as audit
from lockflight.web.local import Access, run
from tests.background import Background
from tests.browser import browser
from tests.e2e.stack import Stack
from tests.waiting import MAX_WAIT, eventually

pytestmark = pytest.mark.embedded

ROOT = "lockflight-system"
CONTROL = {
    "normal": {"approvals": [{"role": "cab", "count": 2}]},
    "emergency": {"approvals": [{"role": "ecab", "count": 1}]},
}
CHAIN = [
    {"name": "uat", "tier": "UAT", "spec": {"promotesFrom": []}},
    {"name": "production", "tier": "Production", "spec": {"changeControl": CONTROL}},
]
APPROVERS = {role: [{"kind": "Group", "name": role}] for role in ("cab", "ecab")}
PHONE = {"java_script_enabled": False, "viewport": {"width": 390, "height": 844}}


@dataclass
class Visitor:
    """Somebody with ``lockflight ui``."""

    page: Page
    board: str

    def go(self, *links: str) -> None:
        """Follow links from the board, as soon as they are there. ``uat>Abort`` is a link in the node of uat."""

        def arrives() -> bool:
            self.page.goto(self.board)
            for name in links:
                if not self._link(name).count():
                    return False
                self._link(name).first.click()
                self.page.wait_for_load_state()
            return True

        eventually(arrives, f"the links {links}")

    def _link(self, name: str) -> Locator:
        node, _, name = name.rpartition(">")
        within = self.page.locator(f"#env-{node}" if node else "body")
        return within.get_by_role("link", name=re.compile(rf"^{re.escape(name)}"))

    def act(self, links: list[str], *buttons: str, typed: Mapping[str, str] | None = None, max_clicks: int) -> None:
        """Open a form, fill it in, and press its buttons."""
        assert len(links) + len(buttons) <= max_clicks

        def is_offered() -> bool:
            self.go(*links)
            return self.page.get_by_role("button", name=buttons[0], exact=True).count() > 0

        eventually(is_offered, f"the button {buttons[0]}")
        form = self.page.locator("form", has=self.page.get_by_role("button", name=buttons[0], exact=True))
        for label, text in (typed or {}).items():
            field = form.get_by_label(re.compile(rf"^\s*{label}"))
            if field.get_attribute("type") == "checkbox":
                field.set_checked(bool(text))
            else:
                field.fill(text)
        for name in buttons:
            with self.page.expect_response(lambda answer: answer.request.method == "POST") as sent:
                self.page.get_by_role("button", name=name, exact=True).click()
            self.page.wait_for_load_state()
        assert sent.value.status == 303, self.page.inner_text("main")

    def download(self, *links: str, max_clicks: int = 3) -> Path:
        """Follow links, the last of which is a file."""
        assert len(links) <= max_clicks
        self.go(*links[:-1])
        with self.page.expect_download() as download:
            self._link(links[-1]).first.click()
        return download.value.path()


@pytest.fixture
def background() -> Iterator[Background]:
    with Background() as found:
        yield found


@pytest.fixture
def chromium() -> Iterator[Browser]:
    with browser() as found:
        yield found


def text_of(pdf: Path) -> str:
    return " ".join(" ".join(page.extract_text() for page in PdfReader(pdf).pages).split())


def test_five_jobs_without_a_terminal(stack: Stack, background: Background, chromium: Browser) -> None:
    def visitor(kubeconfig: Path, first_page: str = "", **options) -> Visitor:
        address = background.loop.create_future()
        pages = run(Access(kubeconfig=str(kubeconfig)), namespaces=[app], root=ROOT, port=0,
                    zone=ZoneInfo("UTC"), opened=address.set_result)  # fmt: skip
        entrance = str(background.begin(pages, address))
        page = chromium.new_context(**options).new_page()
        page.set_default_timeout(MAX_WAIT * 1000)
        page.goto(entrance)
        return Visitor(page, f"{entrance.partition('/enter')[0]}/{first_page}?stack={app}")

    def pass_uat(version: str) -> None:
        stack.release(version)
        jo.act([uat, f"uat>Promote {version}"], "Promote", max_clicks=4)
        carol.act([f"Sign off {app}-{version}"], "Yes", max_clicks=2)
        stack.wait_for_phase(f"{app}-{version}-uat", "Succeeded")

    app = stack.name
    uat, production = f"{app} in uat", f"{app} in production"
    stack.cluster.add_person(Person("dana", ("developers",)))
    stack.cluster.add_person(Person("vera", ("auditors",)))
    stack.install(CHAIN, people={"approvers": APPROVERS})
    jo, carol, alice, bob, erin, dana = (
        visitor(stack.cluster.kubeconfig(name), **(PHONE if name == "jo" else {"java_script_enabled": name == "alice"}))
        for name in ("jo", "carol", "alice", "bob", "erin", "dana")
    )

    # A release goes to production, and the CAB decides.
    pass_uat("1.0.0")
    statements = {"What could go wrong": "Tried in UAT", "Impact on security": "none", "Title": "=Refund limits"}
    jo.act([production, "production>Promote 1.0.0"], "Raise the change and promote", typed=statements, max_clicks=4)
    change = ["CAB", "=Refund limits"]
    bob.act(change, "Defer", typed={"Comment": "Who tells the branches?"}, max_clicks=3)
    alice.act(change, "Approve", typed={"Condition": "Tell the branches first"}, max_clicks=3)
    bob.act(change, "Approve", max_clicks=3)
    stack.wait_for_gate(f"{app}-1.0.0-production", "ChangeControl", "ConditionUnmet")
    alice.act(change, "Confirm that it is met", max_clicks=3)
    stack.wait_for_phase(f"{app}-1.0.0-production", "Succeeded")
    alice.act(change, "Successful", typed={"Summary": "No complaints"}, max_clicks=3)
    assert "Tell the branches first" in text_of(alice.download("CAB", "Minutes as PDF"))

    # Freezes: one for later, and one now, which an emergency runs into.
    pass_uat("1.1.0")
    later = datetime.now(UTC) + timedelta(days=40)
    times = {"Start": f"{later:%Y-%m-%dT%H:%M}", "End": f"{later + timedelta(days=2):%Y-%m-%dT%H:%M}"}
    declare = ("Update the preview", "Declare the freeze")
    alice.act(["Declare a freeze"], *declare, typed={"Reason": "Data center moves", **times}, max_clicks=4)
    alice.page.get_by_text("Data center moves").first.wait_for()
    alice.act(["Declare a freeze"], *declare, typed={"Reason": "Payday", "Emergency changes": ""}, max_clicks=4)
    jo.go(production, "production>Emergency fix")
    assert "Payday" in jo.page.text_content("#preview")
    jo.act([production, "production>Emergency fix"], "Raise the emergency", typed={"Incident": "INC-77"}, max_clicks=3)
    emergency = ["CAB", "INC-77"]
    erin.act(emergency, "Approve", max_clicks=3)
    stack.wait_for_gate(f"{app}-1.1.0-production", "Freeze", "FreezeActive")
    bob.act(["Lift: Payday"], "Lift the freeze", typed={"Why is it lifted": "INC-77"}, max_clicks=4)
    stack.wait_for_phase(f"{app}-1.1.0-production", "Succeeded")
    alice.act(emergency, "Ratify", max_clicks=3)

    jo.go(production, "production>Roll back")
    assert "still missing" not in jo.page.text_content("#preview")
    jo.act([production, "production>Roll back"], "Roll back to 1.0.0", max_clicks=3)
    stack.wait_for_phase(f"{app}-1.0.0-production-rollback", "Succeeded")

    # dana stops what jo has created, so that the records have to tell the two apart.
    stack.release("1.2.0")
    dana.act([uat, "uat>Hold 1.2.0"], "Put on hold", typed={"Reason": "A defect"}, max_clicks=4)
    stack.wait_for_condition("lfrel", f"{app}-1.2.0", "Ready", "Held")
    dana.act([uat, "uat>Resume 1.2.0"], "Resume", max_clicks=4)
    jo.act([uat, "uat>Promote 1.2.0"], "Promote", max_clicks=4)
    stack.wait_for_phase(f"{app}-1.2.0-uat", "AwaitingSignOff")
    dana.act([uat, "uat>Abort 1.2.0"], "Abort the promotion", max_clicks=4)
    stack.wait_for_phase(f"{app}-1.2.0-uat", "Aborted")

    def records() -> list[dict]:
        return [r["spec"] for r in stack.objects("lfaudit", namespace=ROOT, labels=f"lockflight.dev/stack={app}")]

    def by_people() -> list[tuple[str, str, str]]:
        return [(r["by"], r["action"], r["subject"]["kind"]) for r in records() if r.get("by") not in (None, "admin")]

    eventually(lambda: ("dana", "Aborted", "Promotion") in by_people(), "the abort to be recorded")
    of_people = [entry for entry in by_people() if entry[2] != "Environment"]
    assert sorted(of_people) == sorted([
        *[("carol", "SignedOff", "Promotion")] * 2,
        ("bob", "Deferred", "ChangeRequest"), ("bob", "Approved", "ChangeRequest"),
        *[("alice", "Approved", "ChangeRequest")] * 3, ("alice", "Reviewed", "ChangeRequest"),
        ("erin", "Approved", "ChangeRequest"),
        *[("alice", "RulesChanged", "FreezeWindow")] * 2, ("bob", "RulesChanged", "FreezeWindow"),
        ("dana", "PutOnHold", "Release"), ("dana", "Resumed", "Release"), ("dana", "Aborted", "Promotion"),
    ])  # fmt: skip
    applied = [r["facts"] for r in records() if r["action"] == "Applied" and r["facts"]["tier"] == "Production"]
    assert [(a["creator"], a["action"], a["change"]["creator"], a["change"]["type"]) for a in applied] == [
        ("jo", "Deploy", "jo", "Normal"),
        ("jo", "Deploy", "jo", "Emergency"),
        ("jo", "Rollback", "jo", "Emergency"),
    ]

    # Other tests have stacks in this cluster, too. So the auditor begins with this one, after a click on Audit.
    vera, now = visitor(stack.cluster.kubeconfig("vera"), "audit"), datetime.now(UTC)
    quarter = f"{now.year} Q{(now.month + 2) // 3}"
    table = vera.download(quarter, "Download CSV", max_clicks=2).read_text("utf-8-sig")
    rows = [row for row in csv.DictReader(io.StringIO(table)) if row["Environment"] == f"{app}/production"]
    assert [(row["Kind"], row["By"]) for row in rows] == [
        ("Deployment", "jo"),
        ("Deployment", "jo"),
        ("Rollback", "jo"),
    ]
    assert "inc-77" in text_of(vera.download(quarter, "Download PDF", max_clicks=2)).replace(" ", "").lower()
    assert not audit.check(read(vera.download(quarter, "Download the pack", max_clicks=2)))
    assert "erin" in text_of(bob.download(*emergency, "Change record as PDF"))
