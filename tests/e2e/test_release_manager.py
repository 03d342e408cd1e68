"""A release manager steers the train of two teams, each person with only the rights from ``process init``."""

import json
import shlex
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from itertools import product
from pathlib import Path
from urllib.parse import urljoin
from zoneinfo import ZoneInfo

import pytest
from playwright.sync_api import Page

from lockflight.assets import asset
from lockflight.devcluster.access import Person
from lockflight.devcluster.external import ClusterLike
from lockflight.web.local import Access, run
from tests.background import Background
from tests.browser import browser
from tests.commands import run_lockflight
from tests.e2e.clocked import MovableClock
from tests.e2e.stack import Stack, advance_until, eventually

pytestmark = pytest.mark.own_cluster

ROOT = "lockflight-system"
TEAMS = {"shop": ("api", "web"), "cards": ("issuer",)}
SERVICES = [(team, name) for team, names in TEAMS.items() for name in names]
RAISE = "train raise --assessment Small --security-impact none --yes"


class Company:
    def __init__(self, cluster: ClusterLike, clock: MovableClock, folder: Path) -> None:
        self.cluster, self.clock, self.folder = cluster, clock, folder
        self.stacks = {team: Stack(cluster, team, folder / team) for team in TEAMS}

    def run(self, person: str, line: str, exit_code: int | None = 0) -> str:
        done = run_lockflight(self.cluster, person, *shlex.split(line), now=self.clock.now)
        assert exit_code in (None, done.returncode), f"{person}: {line}\n{done.stdout}{done.stderr}"
        return done.stdout + done.stderr

    def set_up(self) -> None:
        process, summer = self.folder / "process", (datetime.now(UTC) + timedelta(days=180)).replace(day=10)
        teams = " ".join(f"--team {team}={','.join(names)}" for team, names in TEAMS.items())
        options = f"--time-zone UTC --group-prefix '' --freeze {summer:%m-%d}..{summer:%m-%d} --offline"
        self.run("admin", f"process init {process} {teams} {options}")
        self.cluster.kubectl("apply", "-f", str(process))
        for team, stack in self.stacks.items():
            stack.folder.mkdir()
            chart = str(asset("charts/lockflight-stack"))
            stack.helm("upgrade", "--install", team, chart, "-n", ROOT, "-f", str(process / f"teams/{team}.yaml"))
        self.approve_rules()

    def approve_rules(self) -> None:
        def is_approved() -> bool:
            for person in ("alice", "bob"):
                self.run(person, "process approve --yes", None)
            return not json.loads(self.run("audra", "process check -o json", None).partition("\n}")[0] + "}")[
                "approvals"
            ]

        eventually(is_approved, "the approval of the rules")

    def wait_for(self, environment: str, phase: str, names: Sequence[str] = ("api", "web", "issuer")) -> None:
        for team, name in (each for each in SERVICES if each[1] in names):
            self.stacks[team].wait_for_phase(f"{name}-1.0.0-{environment}", phase)

    def build(self) -> None:
        for team, name in SERVICES:
            self.stacks[team].release("1.0.0", application=name)
        for environment, steps in (("integration", ["regression"]), ("system-test", ["regression", "security"])):
            self.wait_for(environment, "AwaitingVerification")
            for (team, name), step in product(SERVICES, steps):
                self.run("jo", f"-n {team} wait {name}-1.0.0-{environment} --step {step}")
                self.run(
                    "jo", f"-n {team} attest {name}-1.0.0-{environment} --step {step} --role {step} --result Passed"
                )
        for team, name in SERVICES:
            self.run("jo", f"-n {team} attest {name}-1.0.0 --type performance --result Passed")
        self.wait_for("system-test", "AwaitingSignOff")

    def change(self, team: str, name: str) -> dict:
        return self.stacks[team].status("lfchg", f"{name}-1.0.0-production")

    def agenda(self) -> dict[str, dict]:
        done = run_lockflight(self.cluster, "alice", "cab", "agenda", "-A", "-o", "json", now=self.clock.now)
        return {each["release"]: each for each in json.loads(done.stdout)["changes"]}


def open_pages(company: Company, background: Background, page: Page, person: str) -> str:
    address = background.loop.create_future()
    access = Access(kubeconfig=str(company.cluster.kubeconfig(person)))
    pages = run(
        access, namespaces=[], root=ROOT, port=0, opened=address.set_result, zone=ZoneInfo("UTC"), now=company.clock.now
    )
    page.goto(background.begin(pages, address))
    return page.url.rstrip("/")


def take_step(page: Page, address: str, step: str, answer: str = "") -> str:
    """Follow the button of the page Trains, and send its form. Returns the heading of the result."""
    page.goto(f"{address}/trains")
    page.goto(urljoin(page.url, page.locator(f"a[href*='/trains/{step}?']").first.get_attribute("href")))
    if answer:
        page.locator("form[method=post] textarea").first.fill(answer)
    page.locator("main form[method=post] .buttons button").click()
    page.wait_for_load_state()
    return page.get_by_role("heading", level=1).inner_text()


def test_a_release_manager_takes_every_step_and_the_audit_lists_only_the_rollback(
    cluster: ClusterLike, clock: MovableClock, tmp_path: Path
) -> None:
    for name in ("rita", "rosa"):
        cluster.add_person(Person(name, ("release-managers",)))
    company = Company(cluster, clock, tmp_path)
    company.set_up()
    company.build()
    train = company.stacks["shop"].status("lfrel", "api-1.0.0")["trains"][0]
    production = datetime.fromisoformat(train["production"]) + timedelta(days=1)

    assert "not for other stacks on the train" in company.run("jo", f"-n shop {RAISE} --together")
    assert "1 done, 2 done before" in company.run("rita", f"{RAISE} -A")
    assert "so this is only for cards, shop" in company.run("quinn", "train sign-off -A --role qa --yes")
    assert "Stacks cards, shop" in company.run("jo", "cab agenda -A --format md")
    clock.move_to(datetime.fromisoformat(train["candidate"]) + timedelta(minutes=1))
    company.wait_for("uat", "AwaitingSignOff")
    assert "3 refused" in company.run("rita", "train sign-off -A --yes", 1)
    company.run("carol", "train sign-off -A --role business --yes")
    company.run("rita", "-n shop abort web-1.0.0-production")
    company.wait_for("production", "Aborted", ["web"])
    assert "1 done" in company.run("rita", "train promote -A web --env production --yes")

    move = f"train move -A --to {production:%Y-%m-%dT%H:%M} --reason Later --yes"
    assert f"you may not patch releasecalendars in {ROOT}: ask a release manager" in company.run("jo", move, 1)
    assert "you may not patch promotions in shop" in company.run("alice", "-n shop train drop web --reason No --yes", 1)
    assert not company.stacks["shop"].objects("lffw")
    assert "it moves once others have run" in company.run("rita", move)
    company.approve_rules()

    with browser() as chromium, Background() as background:
        page = chromium.new_context(java_script_enabled=False).new_page()
        address = open_pages(company, background, page, "rita")
        assert take_step(page, address, "hold", "No go") == "Hold: 5 done"
        eventually(lambda: "put on hold by rita" in company.agenda()["api-1.0.0"]["facts"].get("History", ""), "a hold")
        assert take_step(page, address, "unhold") == "Resume: 5 done"
        eventually(lambda: "No longer on hold" in company.agenda()["issuer-1.0.0"]["facts"]["History"], "its end")
        assert [each["toDiscuss"] for each in company.agenda().values()] == [[]] * 3

        company.run("rita", "train drop -A web --reason 'Not ready' --yes")
        eventually(lambda: "taken out of its group" in str(company.agenda()["api-1.0.0"]["toDiscuss"]), "the drop")
        assert "four eyes" in company.run("rita", "-n cards approve issuer-1.0.0-production --role cab --yes", 1)
        for person in ("alice", "bob"):
            company.run(person, "-n shop approve api-1.0.0-production --role cab --yes")
            company.run(person, "-n cards cab approve --role cab --yes")

        clock.move_to(production + timedelta(minutes=1))
        company.wait_for("production", "Succeeded", ["api", "issuer"])
        company.run("rita", "train rollback -A issuer --reason 'Cards are declined' --yes")
        eventually(lambda: not company.stacks["cards"].status("lfenv", "production").get("targets"), "the rollback")
        for team, name in (("shop", "api"), ("cards", "issuer")):
            advance_until(clock, lambda: company.change(team, name)["phase"] == "Review", "its review")  # noqa: B023

        review = "train review -A issuer --summary 'See INC-7.' --yes"
        assert "four eyes: you are the creator" in company.run("rita", review, 1)
        assert "reviewed as release-manager: BackedOut" in company.run("rosa", review)
        background.end_tasks()
        address = open_pages(company, background, page, "rosa")
        assert take_step(page, address, "review", "As planned") == "Review: 1 done"
    eventually(lambda: company.change("shop", "api")["phase"] == "Closed", "the change to be closed")

    period = f"--from {datetime.now(UTC).date()} --to {clock.now().date()}"
    overview = company.run("audra", f"audit overview {period}")
    exceptions = [line for line in overview.splitlines() if line.startswith("## Exceptions")]
    assert exceptions == ["## Exceptions: failed deployments and rollbacks"]
