"""The manual's "Production is down", for somebody who has only the job on call: by command, kubectl, and page."""

from zoneinfo import ZoneInfo

import pytest

from lockflight.devcluster.access import Person
from lockflight.web.local import Access, run
from tests.background import Background
from tests.browser import browser
from tests.e2e.stack import Stack
from tests.e2e.test_web_jobs import Visitor
from tests.waiting import MAX_WAIT, eventually

pytestmark = pytest.mark.embedded

CONTROL = {
    "normal": {"approvals": [{"role": "cab", "count": 1}]},
    "emergency": {"approvals": [{"role": "ecab", "count": 1}]},
    "independence": "Function",
}
ENVIRONMENTS = [
    {"name": "integration", "tier": "Integration", "spec": {"autoPromote": False}},
    {"name": "production", "tier": "Production", "spec": {"changeControl": CONTROL}},
]
PEOPLE = {
    "onCall": [{"kind": "Group", "name": "night"}],
    "promoters": {"production": [{"kind": "User", "name": "jo"}]},
    "approvers": {role: [{"kind": "Group", "name": role}] for role in ("cab", "ecab")},
}


@pytest.fixture
def live(stack: Stack) -> Stack:
    """1.0.0 runs in production. nora is on call, and nadia is also in the emergency CAB."""
    stack.cluster.add_person(Person("nora", ("night",)))
    stack.cluster.add_person(Person("nadia", ("night", "ecab")))
    stack.install(ENVIRONMENTS, people=PEOPLE, values={"independence": "Function"})
    release = stack.release("1.0.0")
    stack.wait_for_phase(stack.promote(release, "integration"), "Succeeded")
    stack.approve_plan(stack.change("chg-1", release, rollbackPlan={"strategy": "Uninstall"}))
    stack.wait_for_phase(stack.promote(release, "production"), "Succeeded")
    return stack


def said(stack: Stack, line: str, person: str = "nora", exit_code: int = 0) -> str:
    done = stack.lockflight(*line.split(), person=person)
    assert done.returncode == exit_code, done.stderr
    return done.stdout + done.stderr


def approve_emergency(stack: Stack, change: str) -> None:
    eventually(lambda: stack.status("lfchg", change).get("howToApprove"), f"{change} to ask for its approval")
    said(stack, f"approve {change} --role ecab --yes", "nadia")


def test_by_command_and_with_kubectl(live: Stack) -> None:
    app, fix = live.name, live.release("1.0.1")
    assert "be on call" in said(live, "whoami")
    assert "cannot approve" not in said(live, "whoami", "nadia")
    rights = said(live, "rights", "admin")
    assert [line.split(None, 2)[2][:10] for line in rights.splitlines() if " night " in line] == ["be on call"]

    assert "ask a developer" in said(live, f"promote {fix} --env integration", exit_code=1)
    assert "the platform team (people.governors" in said(live, "hold --env production --reason INC-77", exit_code=1)
    marked = {"releaseRef": {"name": fix}, "environmentRef": {"name": "integration"}, "onCall": True}
    live.create("Promotion", "marked", marked, person="nora")
    live.wait_for_phase("marked", "Rejected")
    assert live.gate("marked", "Rules")["reason"] == "NotAnEmergency"

    assert "--exempt Emergency" in said(live, "freeze now --reason INC-77", exit_code=1)
    said(live, "freeze now --reason INC-77 --exempt Emergency --name night")
    assert "the CAB (people.approvers) can lift it" in said(live, "freeze lift night --reason Over", exit_code=1)
    said(live, f"emergency deploy {fix} --env production --incident INC-77 --name inc-77 --yes")
    approve_emergency(live, "inc-77")
    live.wait_for_phase(f"{fix}-production", "Succeeded")

    said(live, f"rollback {app} --env production --reason INC-77 --yes")
    live.wait_for_phase(f"{app}-1.0.0-production-rollback", "Succeeded")
    said(live, f"hold {fix} --reason INC-77")
    assert "ask a developer" in said(live, f"unhold {fix}", exit_code=1)

    waiting = live.promote(live.release("1.1.0"), "production")
    said(live, f"abort {waiting}")
    live.wait_for_phase(waiting, "Aborted")

    said(live, f"emergency remove {app} --env production --incident INC-78 --name inc-78 --yes")
    approve_emergency(live, "inc-78")
    live.wait_for_phase(f"{app}-1.0.0-production-remove", "Succeeded")


def test_the_rollback_of_a_first_installation(live: Stack) -> None:
    said(live, f"rollback {live.name} --env production --reason INC-77 --yes")
    live.wait_for_phase(f"{live.name}-1.0.0-production-remove", "Succeeded")


def test_by_page(live: Stack) -> None:
    app, fix = live.name, live.release("1.0.1")
    production = f"{app} in production"
    with Background() as background, browser() as chromium:
        address, access = background.loop.create_future(), Access(kubeconfig=str(live.cluster.kubeconfig("nora")))
        pages = run(access, namespaces=[app], root="lockflight-system", port=0, zone=ZoneInfo("UTC"),
                    opened=address.set_result)  # fmt: skip
        entrance, page = str(background.begin(pages, address)), chromium.new_page()
        page.set_default_timeout(MAX_WAIT * 1000)
        page.goto(entrance)
        nora = Visitor(page, f"{entrance.partition('/enter')[0]}/?stack={app}")

        declare = ("Update the preview", "Declare the freeze")
        nora.act(["Declare a freeze"], *declare, typed={"Reason": "INC-77"}, max_clicks=4)
        incident = {"Incident": "INC-77"}
        nora.act([production, "production>Emergency fix"], "Raise the emergency", typed=incident, max_clicks=3)
        approve_emergency(live, f"inc-77-{fix}-production")
        live.wait_for_phase(f"{fix}-production", "Succeeded")
        nora.act([production, "production>Roll back"], "Roll back to 1.0.0", max_clicks=3)
        live.wait_for_phase(f"{app}-1.0.0-production-rollback", "Succeeded")

        waiting = live.promote(live.release("1.1.0"), "production")
        nora.act([production, "production>Hold 1.1.0"], "Put on hold", typed={"Reason": "INC-77"}, max_clicks=4)
        live.wait_for_phase(waiting, "OnHold")
        nora.go(production)
        assert [each for each in ("Promote 1", "Resume 1") if each in page.inner_text("main")] == []
        nora.act([production, "production>Abort 1.1.0"], "Abort the promotion", max_clicks=4)
        live.wait_for_phase(waiting, "Aborted")
