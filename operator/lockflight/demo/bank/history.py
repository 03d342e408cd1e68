"""Fills a new cluster with the sample bank's past, by running real commands as its employees, with their own rights.

The visitor then finds one train finished and the next one halfway, beside a rollback and an emergency.
"""

from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any, Final

from lockflight.assets import asset
from lockflight.cli.app import local_zone_name
from lockflight.demo.acts import Transcript
from lockflight.demo.bank import company
from lockflight.demo.bank.company import CI, DEVELOPERS, HOTFIX, INCIDENT, ROLLED_BACK, Build, Stop
from lockflight.demo.narrator import EVIDENCE, DemoError, Narrator, Steps
from lockflight.devcluster import Cluster
from lockflight.devcluster.external import push_chart
from lockflight.devcluster.operator import NAMESPACE

_PATIENCE: Final = 600
"""Seconds for one step. A dozen releases share the machine, and a promotion that fails ends the wait at once."""
_TIMEOUT: Final = ("--timeout", f"{_PATIENCE}s")
_PAUSE: Final = 0.75
"""Seconds between two looks at an object. More looks would take the processor from the operator."""
_FAILED: Final = frozenset({"Failed", "RolledBack", "Rejected", "Expired", "Superseded", "Aborted"})
_CAB: Final = ("alice", "bob")


@dataclass
class History:
    """Fills a cluster in which the operator runs."""

    cluster: Cluster
    transcript: Transcript
    """Gets every command, and its output."""
    progress: Callable[[str], None]
    _charts: dict[str, str] = field(default_factory=dict)
    """The references of the pushed charts, by version."""

    @property
    def process(self) -> Path:
        """The folder that ``process init`` writes."""
        return self.cluster.state / "process"

    def play(self) -> None:
        """Do everything. Raises DemoError and DevClusterError."""
        self.set_up()
        self.last_train()
        self.this_train()

    def set_up(self) -> None:
        """Write the process, apply it as its command says, and have it approved."""
        admin = self._narrator()
        admin.run(
            "admin", ["lockflight", "process", "init", str(self.process), "--offline", *company.process_options()]
        )
        admin.run("admin", ["kubectl", "apply", "--validate=false", "-f", str(self.process)])
        self._side_by_side([*(partial(self._install, stack) for stack in DEVELOPERS), self._push_charts])
        self.progress("process init has written the rules and rights of payments, cards, and lending")
        self._approve_rules()
        self.progress("alice and bob, of the CAB, have approved the rules")

    def last_train(self) -> None:
        """Bring the first services to production, and close their changes."""
        self._board(company.LAST_TRAIN)
        self._side_by_side(partial(self._travel, build) for build in company.LAST_TRAIN)
        for build in company.LAST_TRAIN:
            steps, change = self._steps(build), f"{build.name}-production"
            self._until(steps, "lfchg", change, "Review")
            outcome = ("--outcome", "Successful", "--summary", "It went as planned.")
            steps.lockflight("maya", "change", "review", change, *outcome, "--yes")
        self.progress("maya, the release manager, has reviewed the changes of that train")

    def this_train(self) -> None:
        """Leave a train halfway, beside a rollback, an emergency, and a coming freeze."""
        self._board(company.THIS_TRAIN)
        journeys = [partial(self._travel, build) for build in company.THIS_TRAIN]
        newcomers = [partial(self._develop, build) for build in company.IN_DEVELOPMENT]
        self._side_by_side([self._roll_back, self._emergency, *journeys, *newcomers, self._announce_freeze])

    # The rules

    def _install(self, stack: str) -> None:
        chart, values = asset("charts/lockflight-stack"), self.process / "teams" / f"{stack}.yaml"
        options = ["--disable-openapi-validation", "-n", NAMESPACE, "-f", str(values)]
        self._narrator().run("admin", ["helm", "install", stack, str(chart), *options], quiet=True)

    def _push_charts(self) -> None:
        builds = (*company.LAST_TRAIN, *company.THIS_TRAIN, *company.IN_DEVELOPMENT, HOTFIX)
        for version in dict.fromkeys(each.version for each in builds):
            self._charts[version] = push_chart(self.cluster, asset("charts/sample-app"), version)

    def _approve_rules(self) -> None:
        narrator = self._narrator()
        for member in _CAB:
            narrator.run(member, ["lockflight", "process", "approve", "--yes", *_TIMEOUT])

    def _board(self, builds: Sequence[Build]) -> None:
        """Create the releases of a train, and move that train to now."""
        for build in builds:
            self._create(build)
        for build in builds:
            steps = self._steps(build)
            self._wait(steps, f"the train of {build.name}", partial(_has_train, steps, build))
        narrator = self._narrator()
        rules = narrator.run(
            "petra", ["lockflight", "process", "rehearse", str(self.process / "rules.yaml")], quiet=True
        )
        narrator.run("petra", ["kubectl", "apply", "--validate=false", "-f", "-"], stdin=rules)
        self._approve_rules()
        # Until then, a new release would still board this train.
        company_rules = Steps(narrator, NAMESPACE, self.process)
        self._wait(company_rules, "the new calendar to be in force", partial(_is_calendar_in_force, company_rules))
        train = self._steps(builds[0]).status("lfrel", builds[0].name)["train"]
        self.progress(f"petra has moved train {train} to today, with {len(builds)} releases, and the CAB has agreed")

    def _announce_freeze(self) -> None:
        freeze = company.coming_freeze(datetime.now(UTC), local_zone_name() or "UTC")
        Steps(self._narrator(), NAMESPACE, self.process).write("alice", "FreezeWindow", "core-banking", freeze)
        self.progress("alice has announced a freeze for next week")

    # The releases

    def _create(self, build: Build, *options: str, branch: str = "main", same_page_as: Build | None = None) -> None:
        source = ("--branch", branch, *(() if branch == "develop" else ("--tag", f"v{build.version}")))
        page = same_page_as or build
        values = (f"--set=replicas={build.replicas}", f"--set=message={page.title}")
        content = ("--chart", self._charts[page.version], *values)
        self._steps(build).lockflight(
            CI,
            *("release", "create", "--application", build.application, "--version", build.version),
            *(*source, *content, "--author", DEVELOPERS[build.stack], "--scope", build.work_item),
            *(f"--evidence={kind}=Passed" for kind in EVIDENCE),
            *options,
        )

    def _develop(self, build: Build) -> None:
        self._create(build, branch="develop")
        steps = self._steps(build)
        self._test(steps, f"{build.name}-integration", "regression")
        self._until(steps, "lfpromo", f"{build.name}-integration", "Succeeded")
        self._tell(build, "runs in integration")

    def _travel(self, build: Build) -> None:
        """Take a release of a train as far as its stop."""
        steps, change = self._steps(build), f"{build.name}-production"
        assessment = "All tests have passed. It changes no data, so Helm can roll it back."
        self._raise(steps, build, "--assessment", assessment, "--security-impact", "none")
        self._through_tests(steps, build)
        self._load_test(steps, build)
        if build.stop is Stop.TESTER:
            return self._tell(build, "waits for quinn's sign-off in system-test")
        self._sign_off(steps, "quinn", f"{build.name}-system-test")
        if build.stop is Stop.BUSINESS:
            self._until(steps, "lfpromo", f"{build.name}-uat", "AwaitingSignOff")
            return self._tell(build, "waits for carol's sign-off in uat")
        self._sign_off(steps, "carol", f"{build.name}-uat")
        if build.stop is Stop.FIRST_APPROVAL:
            return self._tell(build, "waits for the CAB")
        self._approve(steps, "alice", change)
        if build.stop is Stop.SECOND_APPROVAL:
            return self._tell(build, "waits for bob's approval")
        self._approve(steps, "bob", change)
        self._until(steps, "lfpromo", f"{build.name}-production", "Succeeded")
        return self._tell(build, "is in production")

    def _roll_back(self) -> None:
        build, steps = ROLLED_BACK, self._steps(ROLLED_BACK)
        # The pattern of the standard change lets only the capacity differ.
        self._create(build, same_page_as=_running(build))
        self._raise(steps, build, "--standard", "small-config")
        self._through_tests(steps, build)
        self._load_test(steps, build)
        self._sign_off(steps, "quinn", f"{build.name}-system-test")
        self._sign_off(steps, "carol", f"{build.name}-uat")
        self._until(steps, "lfpromo", f"{build.name}-production", "Succeeded")
        reason = ("--reason", "Six replicas use up the connections of the database.")
        created = steps.lockflight("jo", "rollback", build.application, "--env", "production", *reason, "--yes")
        self._until(steps, "lfpromo", created.split("/", 1)[1].split()[0], "Succeeded")
        self._tell(build, "went live as a standard change, and jo has rolled it back")

    def _emergency(self) -> None:
        build, steps, change = HOTFIX, self._steps(HOTFIX), INCIDENT.lower()
        self._create(build, "--hotfix-of", _running(build).name, branch=f"hotfix/{build.version}")
        self._through_tests(steps, build)
        incident = ("--incident", INCIDENT, "--reason", "Contactless payments are declined.", "--name", change)
        options = ("--env", "production", *incident, "--security-impact", "none", *_TIMEOUT)
        steps.lockflight(DEVELOPERS[build.stack], "emergency", "deploy", build.name, *options)
        self._approve(steps, "erin", change)
        self._until(steps, "lfpromo", f"{build.name}-production", "Succeeded")
        self._tell(build, "went live as an emergency, which the CAB has to ratify and review")

    def _raise(self, steps: Steps, build: Build, *options: str) -> None:
        subject = ("--release", build.name, "--env", "production", "--title", build.title)
        reason = ("--reason", f"Delivers {build.work_item.partition('=')[0]}.")
        steps.lockflight(DEVELOPERS[build.stack], "change", "new", *subject, *reason, *options, *_TIMEOUT)

    def _through_tests(self, steps: Steps, build: Build) -> None:
        self._test(steps, f"{build.name}-integration", "regression")
        self._test(steps, f"{build.name}-system-test", "regression", "security")
        self._until(steps, "lfpromo", f"{build.name}-system-test", "AwaitingSignOff")

    def _test(self, steps: Steps, promotion: str, *checks: str) -> None:
        self._until(steps, "lfpromo", promotion, "AwaitingVerification")
        for check in checks:
            steps.lockflight(CI, "attest", promotion, "--step", check, "--result", "Passed")

    def _load_test(self, steps: Steps, build: Build) -> None:
        steps.lockflight(CI, "attest", build.name, "--type", "performance", "--result", "Passed")

    def _sign_off(self, steps: Steps, person: str, promotion: str) -> None:
        self._until(steps, "lfpromo", promotion, "AwaitingSignOff")
        steps.lockflight(person, "sign-off", promotion, "--yes")
        self._until(steps, "lfpromo", promotion, "Succeeded")

    def _approve(self, steps: Steps, person: str, change: str) -> None:
        self._wait(steps, f"the plan of {change}", lambda: bool(steps.status("lfchg", change).get("planDigest")))
        steps.lockflight(person, "approve", change, "--yes")

    # Running and waiting

    def _tell(self, build: Build, news: str) -> None:
        self.progress(f"{build.stack}: {build.application} {build.version} {news}")

    def _narrator(self) -> Narrator:
        return Narrator(self.cluster, self.transcript)

    def _steps(self, build: Build) -> Steps:
        return Steps(self._narrator(), build.stack, self.process)

    def _wait(self, steps: Steps, what: str, holds: Callable[[], bool]) -> None:
        steps.n.until(what, holds, _PATIENCE, pause=_PAUSE)

    def _until(self, steps: Steps, kind: str, name: str, phase: str) -> None:
        def has_phase() -> bool:
            current = steps.status(kind, name).get("phase")
            if current in _FAILED:
                msg = f"{steps.stack}/{name} is {current}, and not {phase}"
                raise DemoError(msg)
            return current == phase

        self._wait(steps, f"{steps.stack}/{name} to reach {phase}", has_phase)

    def _side_by_side(self, tasks: Iterable[Callable[[], Any]]) -> None:
        """Run each task in a thread. The first error, or Ctrl-C, stops the others at their next step."""
        listed = list(tasks)
        with ThreadPoolExecutor(len(listed)) as threads:
            try:
                for finished in wait([threads.submit(task) for task in listed], return_when=FIRST_EXCEPTION).done:
                    finished.result()
            except BaseException:
                self.transcript.cancel()
                raise


def _has_train(steps: Steps, build: Build) -> bool:
    """Whether the release has a train, and is over a second old, because a cut-off counts in whole seconds."""
    release = steps.n.get("lfrel", build.stack, build.name)
    if not release.get("status", {}).get("train"):
        return False
    return datetime.now(UTC) - datetime.fromisoformat(release["metadata"]["creationTimestamp"]) > timedelta(seconds=1)


def _is_calendar_in_force(steps: Steps) -> bool:
    calendar = steps.n.get("lfcal", steps.stack, "releases")
    in_force = calendar.get("status", {}).get("inForce")
    return in_force is not None and in_force["generation"] == calendar["metadata"]["generation"]


def _running(build: Build) -> Build:
    """The release of the same application that the last train has brought."""
    return next(each for each in company.LAST_TRAIN if each.application == build.application)
