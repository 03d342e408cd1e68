"""A company with the rules and rights from ``process init``, whose people use the pages in a browser."""

import os
import shlex
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from functools import cached_property
from pathlib import Path
from typing import Any
from urllib.parse import urljoin
from zoneinfo import ZoneInfo

import yaml
from playwright.sync_api import Page

from lockflight.assets import asset
from lockflight.devcluster.access import Person
from lockflight.devcluster.external import ClusterLike, push_chart
from lockflight.web.local import Access, run
from tests.background import Background
from tests.commands import run_lockflight
from tests.documents import ROOT as REPOSITORY
from tests.e2e.clocked import MovableClock
from tests.e2e.stack import EVIDENCE, Stack
from tests.waiting import MAX_WAIT, eventually

ROOT = "lockflight-system"
CI = "robot-ci"
CAB = ("alice", "bob")
DEVELOPERS = {"shop": "sam", "cards": "kim", "lending": "lena", "savings": "theo"}
"""By team."""
PICTURES = os.environ.get("LOCKFLIGHT_TEST_PICTURES")
"""A folder for screenshots."""
_WIDTHS = {"phone": 390, "desktop": 1360}


class Pages:
    """The pages of one person at a time."""

    def __init__(self, cluster: ClusterLike, clock: MovableClock, background: Background, page: Page) -> None:
        self._cluster, self._clock, self._background, self.page = cluster, clock, background, page
        self._person = self._address = ""
        page.set_default_timeout(MAX_WAIT * 1000)

    def open(self, person: str, path: str) -> str:
        """Returns the text of the page."""
        if person != self._person:
            self._background.end_tasks()
            address = self._background.loop.create_future()
            access = Access(kubeconfig=str(self._cluster.kubeconfig(person)))
            stacks = [team for team, developer in DEVELOPERS.items() if developer == person]
            zone, now = ZoneInfo("UTC"), self._clock.now
            pages = run(access, namespaces=stacks, root=ROOT, port=0, opened=address.set_result, zone=zone, now=now)
            self.page.goto(self._background.begin(pages, address))
            self._person, self._address = person, self.page.url.rstrip("/")
        self.page.goto(f"{self._address}/{path}")
        return self.text

    def wait_for(self, person: str, path: str, text: str) -> None:
        eventually(lambda: text in self.open(person, path), f"{text!r} on the page /{path} of {person}")

    @property
    def text(self) -> str:
        return self.page.locator("main").inner_text()

    def follow(self, selector: str) -> None:
        links = self.page.locator(f"main a{selector}")
        assert links.count(), f"{self._person} has no link {selector} in: {self.text}"
        self.page.goto(urljoin(self.page.url, links.first.get_attribute("href")))

    def send(self, button: str, **answers: str) -> str:
        """Fill in the form that has this button, and press it. Returns the heading of the next page."""
        found = self.page.get_by_role("button", name=button)
        assert found.count(), f"{self._person} has no button {button} in: {self.text}"
        for name, answer in answers.items():
            self.page.locator("main form", has=found).first.locator(f"[name={name}]").fill(answer)
        found.first.click()
        self.page.wait_for_load_state()
        assert not self.page.locator("[role=alert]:visible").count(), self.text
        return self.page.get_by_role("heading", level=1).inner_text()

    def tick(self, label: str) -> None:
        self.page.get_by_role("checkbox", name=label).check()

    def look(self, name: str) -> None:
        """Check that the page fits a phone and a desktop."""
        for device, width in _WIDTHS.items():
            self.page.set_viewport_size({"width": width, "height": 900})
            if PICTURES:
                self.page.screenshot(path=Path(PICTURES, f"{name}-{device}.png"), full_page=True)
            assert self.page.evaluate("document.documentElement.scrollWidth") <= width, f"{name} on a {device}"


class Company:
    """Only the installation is done by an administrator."""

    def __init__(self, pages: Pages, cluster: ClusterLike, clock: MovableClock, folder: Path) -> None:
        self.pages, self.cluster, self.clock, self.folder = pages, cluster, clock, folder
        self.stacks = {team: Stack(cluster, team, folder) for team in DEVELOPERS}

    def run(self, person: str, line: str, exit_code: int = 0) -> str:
        done = run_lockflight(self.cluster, person, *shlex.split(line), now=self.clock.now)
        assert done.returncode == exit_code, f"{person}: {line}\n{done.stdout}{done.stderr}"
        return done.stdout + done.stderr

    def install(
        self, teams: Mapping[str, Sequence[str]], options: str = "", edit: Callable[[dict], None] | None = None
    ) -> None:
        """``options`` are for ``process init``, and ``edit`` changes the values that it wrote for each team."""
        groups = {"rita": "release-managers", "rosa": "release-managers", CI: "robots"}
        for name, group in (groups | {name: f"{team}-developers" for team, name in DEVELOPERS.items()}).items():
            self.cluster.add_person(Person(name, (group,)))
        process, far_off = self.folder / "process", (datetime.now(UTC) + timedelta(days=180)).replace(day=10)
        services = " ".join(f"--team {team}={','.join(names)}" for team, names in teams.items())
        people = f"--group-prefix '' --group developers={{team}}-developers --user developers={CI}"
        dates = f"--time-zone UTC --freeze {far_off:%m-%d}..{far_off:%m-%d}"
        self.run("admin", f"process init {process} {services} {people} {dates} {options} --offline")
        self.cluster.kubectl("apply", "--validate=false", "-f", str(process))
        for team in teams:
            stack, file = self.stacks[team], process / f"teams/{team}.yaml"
            stack.values = yaml.safe_load(file.read_text())
            if edit is not None:
                edit(stack.values)
                file.write_text(yaml.safe_dump(stack.values))
            chart = str(asset("charts/lockflight-stack"))
            stack.helm("install", team, chart, "--disable-openapi-validation", "-n", ROOT, "-f", str(file))

    def approve_rules(self) -> None:
        for person in CAB:
            self.run(person, "process approve --yes")

    @cached_property
    def _chart(self) -> str:
        return push_chart(self.cluster, REPOSITORY / "tests/data/charts/smallest")

    def build(self, team: str, service: str, version: str) -> None:
        source = f"--branch main --tag v{version} --author {DEVELOPERS[team]} --scope '{team.upper()}-7=A new form'"
        evidence = " ".join(f"--evidence {kind}=Passed" for kind in EVIDENCE)
        content = f"--chart {self._chart} --set text=v{version}"
        self.run(
            CI, f"-n {team} release create --application {service} --version {version} {source} {content} {evidence}"
        )

    def report_tests(self, releases: Sequence[tuple[str, str]]) -> None:
        """What CI does for releases, given by team and name."""
        for environment, steps in (("integration", ["regression"]), ("system-test", ["regression", "security"])):
            for team, release in releases:
                self.wait_for([(team, release)], environment, "AwaitingVerification")
                for step in steps:
                    self.run(CI, f"-n {team} attest {release}-{environment} --step {step} --run true")
        for team, release in releases:
            self.run(CI, f"-n {team} attest {release} --type performance --env system-test --run true")
        self.wait_for(releases, "system-test", "AwaitingSignOff")

    def wait_for(self, releases: Iterable[tuple[str, str]], environment: str, phase: str) -> None:
        for team, release in releases:
            self.stacks[team].wait_for_phase(f"{release}-{environment}", phase, 5 * MAX_WAIT)

    def change(self, team: str, release: str) -> dict[str, Any]:
        return self.stacks[team].status("lfchg", f"{release}-production")
