"""A quarter at the regulated bank of the example, on a real cluster, from the first sprint to the audit.

The example is installed as its README says, and people use the commands. ``tests/workflow/test_quarter.py`` plays the
same with more applications and without a cluster.
"""

import json
from collections.abc import Iterator
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any, Final

import pytest
import yaml

from lockflight.devcluster.access import Person
from tests.commands import run_lockflight
from tests.documents import ROOT as REPOSITORY
from tests.e2e.clocked import MovableClock
from tests.e2e.operators import Operator, start_cluster
from tests.e2e.stack import EVIDENCE, Stack
from tests.waiting import eventually

pytestmark = [pytest.mark.embedded, pytest.mark.cluster(own=True)]

EXAMPLE: Final = REPOSITORY / "manifests/examples/regulated-bank"
ROOT: Final = "lockflight-system"
PEOPLE: Final = (
    Person("carl", ("change-advisory-board",)),
    Person("cora", ("change-advisory-board",)),
    Person("rita", ("platform-team",)),
    Person("jo", ("payments-developers",)),
    Person("quinn", ("payments-testers",)),
    Person("bea", ("payments-business",)),
    Person("cleo", ("payments-client-testers",)),
    Person("sam", ("security-testers",)),
    Person("audrey", ("auditors",)),
    Person("hank", ()),
)
BOARD: Final = ("carl", "cora")
CI: Final = "payments_ci"
IMPACT: Final = ("--security-impact", "none", "--customer-impact", "none", "--downtime", "0m")


def instant(text: str) -> datetime:
    return datetime.fromisoformat(text)


class Bank:
    """The stack of the example, its people, and the clock."""

    def __init__(self, operator: Operator, folder: Path) -> None:
        assert operator.clock is not None
        self.clock: MovableClock = operator.clock
        self.cluster = operator.cluster
        self.stack = Stack(self.cluster, "payments", folder)

    def run(self, person: str, *arguments: str, namespace: str = "payments") -> str:
        """The output of a command that has to succeed."""
        result = run_lockflight(self.cluster, person, "-n", namespace, *arguments, now=self.clock.now)
        assert result.returncode == 0, f"{person}: lockflight {' '.join(arguments)}: {result.stderr}{result.stdout}"
        return result.stdout

    def data(self, person: str, *arguments: str) -> Any:
        """Its output as data."""
        return json.loads(self.run(person, *arguments, "-o", "json"))

    def move_to(self, when: datetime) -> None:
        """Put the clock forward, unless it is later already."""
        if when > self.clock.now():
            self.clock.move_to(when)

    def build(self, version: str, *options: str) -> str:
        """CI creates a release with its evidence."""
        reference, digest = self.stack.chart(version)
        evidence = [f"--evidence={kind}=Passed" for kind in (*EVIDENCE, "security-scan")]
        source = ("--branch", "main", "--tag", f"v{version}", "--author", "jo@bank.example")
        chart = ("--chart", reference, "--chart-version", version, "--digest", digest)
        self.run(
            CI,
            "release",
            "create",
            "--application",
            "payments",
            "--version",
            version,
            *chart,
            *source,
            *evidence,
            *options,
        )
        return f"payments-{version}"

    def pass_system_test(self, release: str) -> None:
        """Security and QA accept it."""
        promotion = f"{release}-system-test"
        self.stack.wait_for_phase(promotion, "AwaitingVerification")
        self.run("sam", "attest", promotion, "--step", "pen-test", "--role", "security", "--result", "Passed")
        self.stack.wait_for_phase(promotion, "AwaitingSignOff")
        self.run("quinn", "sign-off", promotion, "--role", "qa", "--yes")
        self.stack.wait_for_phase(promotion, "Succeeded")

    def accept(self, promotion: str, **people: str) -> None:
        """People sign off, each in a role."""
        self.stack.wait_for_phase(promotion, "AwaitingSignOff")
        for person, role in people.items():
            self.run(person, "sign-off", promotion, "--role", role, "--yes")

    def ask(self, name: str, start: datetime, end: datetime, *options: str) -> None:
        """Raise a change for production."""
        schedule = ("--schedule-start", start.isoformat(), "--schedule-end", end.isoformat())
        common = ("--env", "production", "--name", name, "--assessment", "tried in UAT", *IMPACT, *schedule)
        self.run("jo", "change", "new", *common, *options)

    def meet(self, change: str) -> str:
        """The board decides in its next meeting. Returns the agenda."""
        meeting = self.stack.get("lfcal", "four-weekly", ROOT)["status"]["nextMeeting"]["at"]
        self.move_to(instant(meeting))
        agenda = self.run("carl", "cab", "agenda", "--all")
        for person in BOARD:
            self.run(person, "approve", change, "--role", "cab", "--yes")
        self.stack.wait_for_condition("lfchg", change, "Approved", "Approved")
        assert f"| {change} |" in self.run("carl", "cab", "minutes")
        return agenda

    def train_of(self, release: str) -> dict[str, Any]:
        """The train of a release that is still to come. Trains that lie inside a freeze pass without it."""

        def current() -> Any:
            rows = self.stack.status("lfrel", release).get("trains")
            return rows and instant(rows[0]["productionUntil"]) > self.clock.now() and rows[0]

        while True:
            name = eventually(current, f"a train for {release}")["name"]
            found = self.data("rita", "train", name)["trains"][0]
            if found["frozen"] is None:
                return dict(found["train"])
            self.move_to(instant(found["train"]["productionUntil"]) + timedelta(minutes=1))

    def wait_for_standing(self, train: str, release: str, standing: str) -> None:
        """Wait until ``lockflight train`` describes a release like this."""

        def found() -> bool:
            rows = self.data("rita", "train", train)["trains"][0]["applications"]
            return standing in [row["standing"] for row in rows if row["release"] == release]

        eventually(found, f"{release} to be {standing}")


@pytest.fixture(scope="module")
def bank(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Bank]:
    """The example, installed with the commands of its README."""
    folder = tmp_path_factory.mktemp("bank")
    values = yaml.safe_load((EXAMPLE / "operator-values.yaml").read_text())
    with start_cluster(folder, clocked=True, people=PEOPLE, values=values) as operator:
        made = Bank(operator, folder)
        for part in ("organization", "stack"):
            made.cluster.kubectl("apply", "-k", str(EXAMPLE / part))
        made.cluster.kubectl("create", "serviceaccount", "ci", "-n", "payments")
        made.cluster.service_account_kubeconfig("payments", "ci", made.cluster.token("payments", "ci"))
        yield made


def approve_rules(bank: Bank) -> None:
    """The board approves everything that its agenda lists."""
    listed = eventually(lambda: len(found := bank.data("carl", "cab", "agenda")["rules"]) == 7 and found, "all rules")
    for person in BOARD:
        for rule in listed:
            name = f"{rule['kind']}/{rule['name']}"
            bank.run(person, "rule", "approve", name, "--role", "cab", "--yes", namespace=rule["namespace"])
    eventually(lambda: bank.data("carl", "cab", "agenda")["rules"] == [], "all rules to be in force")
    assert "StandardChange lockflight-system/patch-upgrade | version 1 | Approved" in bank.run("carl", "cab", "minutes")


def test_the_shipped_example_plays_a_quarter(bank: Bank) -> None:
    stack, began = bank.stack, bank.clock.now()
    approve_rules(bank)

    # A release takes its train to production.
    first = bank.build("2.4.0")
    bank.pass_system_test(first)
    train = bank.train_of(first)
    production, until = instant(train["production"]), instant(train["productionUntil"])
    bank.ask("chg-1", production, until, "--release", first)
    bank.run("jo", "promote", first, "--env", "uat")
    bank.run("jo", "promote", first, "--env", "production")
    bank.move_to(instant(train["candidate"]))
    bank.accept(f"{first}-uat", bea="business", cleo="client")
    agenda = bank.meet("chg-1")
    assert "Impact on security: none" in agenda
    assert "Freezes: " not in agenda
    bank.move_to(production - timedelta(hours=1))
    bank.wait_for_standing(train["name"], first, "Ready")
    bank.move_to(production)
    bank.accept(f"{first}-production", bea="business")
    stack.wait_for_phase(f"{first}-production", "Succeeded")
    bank.wait_for_standing(train["name"], first, "Live")
    eventually(lambda: stack.status("lfchg", "chg-1")["phase"] == "Review", "the change to be carried out")
    assert stack.status("lfchg", "chg-1")["approvalsSummary"] == "2/2 cab"

    # A hotfix replaces the next version in System test, and does not wait for a train.
    following = bank.build("2.5.0")
    stack.wait_for_phase(f"{following}-system-test", "AwaitingVerification")
    hotfix = bank.build("2.4.1", "--hotfix-of", first)
    now = bank.clock.now()
    bank.ask("chg-fix", now, now + timedelta(days=7), "--release", hotfix, "--hotfix", "PAY-512")
    for person in BOARD:
        bank.run(person, "approve", "chg-fix", "--role", "cab", "--yes")
    for environment in ("system-test", "uat", "production"):
        bank.run("jo", "promote", hotfix, "--env", environment)
    bank.pass_system_test(hotfix)
    bank.accept(f"{hotfix}-uat", bea="business", cleo="client")
    bank.move_to(bank.clock.now() + timedelta(hours=25))
    bank.accept(f"{hotfix}-production", bea="business")
    stack.wait_for_phase(f"{hotfix}-production", "Succeeded")

    # The next release misses its train, because the business does not sign, and takes the one after.
    # The API server says that it was created before the first train left: its clock cannot be moved.
    bank.move_to(until + timedelta(minutes=1))
    late = bank.build("2.6.0", "--includes", hotfix)
    bank.pass_system_test(late)
    missed = bank.train_of(late)
    bank.ask("chg-2", instant(missed["production"]), instant(missed["productionUntil"]), "--release", late)
    bank.run("jo", "promote", late, "--env", "uat")
    bank.run("jo", "promote", late, "--env", "production")
    bank.move_to(instant(missed["candidate"]))
    bank.accept(f"{late}-uat", cleo="client")
    bank.meet("chg-2")
    bank.move_to(instant(missed["production"]))
    bank.wait_for_standing(missed["name"], late, "At risk")
    bank.move_to(instant(missed["productionUntil"]) + timedelta(minutes=1))
    stack.wait_for_phase(f"{late}-production", "Expired")
    bank.wait_for_standing(missed["name"], late, "Missed")
    bank.accept(f"{late}-uat", bea="business")
    train = bank.train_of(late)
    production, until = instant(train["production"]), instant(train["productionUntil"])
    bank.ask("chg-3", production, until, "--release", late)
    bank.meet("chg-3")
    again = stack.promote(late, "production", name=f"{late}-production-2")
    bank.move_to(production)
    bank.accept(again, bea="business")
    stack.wait_for_phase(again, "Succeeded")

    # An exercise without a release, and a change by hand that nobody allowed.
    exercise = ("--activity", "DRExercise", "--description", "Fail over.", "--duration", "1h", "--step", "Fail back.")
    bank.ask("chg-exercise", until, until + timedelta(hours=3), *exercise)
    for person in BOARD:
        bank.run(person, "approve", "chg-exercise", "--role", "cab", "--yes")
    bank.move_to(until)
    eventually(lambda: stack.status("lfchg", "chg-exercise")["phase"] == "Implement", "the exercise to begin")
    bank.move_to(until + timedelta(hours=3))
    eventually(lambda: stack.status("lfchg", "chg-exercise")["phase"] == "Review", "the exercise to end")
    _change_by_hand(bank)
    bank.move_to(bank.clock.now() + timedelta(minutes=6))
    by_hand = "unauthorized-production-payments"
    eventually(lambda: stack.status("lfchg", by_hand).get("findings"), "the change by hand to be found")
    assert by_hand in bank.run("carl", "cab", "agenda")

    # The auditor gets the complete list, without reading Secrets.
    period = ("--from", f"{began:%Y-%m-%d}", "--to", f"{bank.clock.now() + timedelta(days=1):%Y-%m-%d}")
    bank.move_to(bank.clock.now() + timedelta(hours=3))

    def population() -> Any:
        found = run_lockflight(
            bank.cluster, "audrey", "-n", "payments", "-o", "json", "audit", "population", *period, "--tier",
            "Production", now=bank.clock.now,
        )  # fmt: skip
        return json.loads(found.stdout) if found.returncode == 0 else None

    told = eventually(population, "the list to be proven complete")
    assert [(row["kind"], row["change"]) for row in told["changes"]] == [
        ("Deployment", "chg-1"),
        ("Deployment", "chg-fix"),
        ("Deployment", "chg-3"),
        ("Activity", "chg-exercise"),
        ("By hand", by_hand),
    ]


def _change_by_hand(bank: Bank) -> None:
    """Hank adds a variable in production, where the platform team gave him the right to write."""
    cluster, namespace = bank.cluster, "payments-production"
    allowed = "lockflight.dev/guard-writers=user:hank update deployments.apps"
    cluster.kubectl("annotate", "--overwrite", "namespace", namespace, allowed)
    cluster.kubectl("create", "rolebinding", "hank", "--clusterrole=edit", "--user=hank", "-n", namespace)
    words = ("set", "env", "deployment/payments-app", "QUEUE_LIMIT=500", "-n", namespace)
    eventually(lambda: "updated" in cluster.kubectl(*words, person="hank"), "hank to write there")
