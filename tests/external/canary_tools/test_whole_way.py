"""A release with a migration and a Secret goes through a ticket, a central Argo CD, a canary, and metrics into two
clusters, and comes back. Only ServiceNow is a stand-in. tests/workflow/test_whole_way.py has more cases."""

import json
from base64 import b64decode
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from lockflight.api.common import API_VERSION
from lockflight.devcluster import Cluster
from lockflight.devcluster.operator import NAMESPACE, start
from lockflight.devcluster.ticket_systems.stand_in import PASSWORD, USER
from tests.e2e.stack import Stack
from tests.external.canary_tools.programs import SLOW_IN_US, prometheus, prometheus_address, start_rollouts
from tests.external.canary_tools.shop import Shop, deployer_rights, documented, image
from tests.external.gitops_tools.central import Central, apply, central_argocd
from tests.ticket_stand_ins import in_thread, spec_of
from tests.waiting import eventually

REGIONS = ("eu", "us")
LATENCY = {
    "server": "main",
    "query": 'max(latency{cluster="{cluster}",version="{version}"})',
    "threshold": {"max": 0.5},
    "interval": "3s",
    "count": 2,
}
PRODUCTION = {
    "promotesFrom": [],
    "target": {"clusters": list(REGIONS)},
    "changeControl": {"changeSystemRef": {"name": "snow"}, "normal": {"approvals": [{"role": "cab", "count": 1}]}},
    "exit": {"verification": [{"name": "latency", "metrics": LATENCY}]},
}


def chart_values(hub: Cluster) -> dict[str, Any]:
    return {
        "connector": {"enabled": True, "secretNames": ["login"], "pollSeconds": 1, "requestsPerMinute": 600},
        "metricsServers": [{"name": "main", "url": prometheus_address(hub), "delay": "1s"}],
        "people": {"auditors": [{"kind": "Group", "name": "auditors"}]},
    }


@contextmanager
def company(folder: Path) -> Iterator[tuple[Central, Any]]:
    """The clusters with all their programs, and ServiceNow."""
    with (
        central_argocd(folder, chart_values, ["guard.platforms={KWOK,ArgoRollouts}"]) as central,
        prometheus(central.hub),
        in_thread("ServiceNow") as tickets,
    ):
        for name in REGIONS:
            start_rollouts(central.cluster(name))
            central.register(name)
        login = (f"--from-literal=username={USER}", f"--from-literal=password={PASSWORD}")
        central.hub.kubectl("-n", NAMESPACE, "create", "secret", "generic", "login", *login)
        system = {"apiVersion": API_VERSION, "kind": "ChangeSystem", "spec": spec_of(tickets)}
        apply(central.hub, {**system, "metadata": {"name": "snow", "namespace": NAMESPACE}})
        connector = start(central.hub, folder / "connector", deployment="lockflight-connector")
        try:
            connector.wait_ready()
            yield central, tickets
        finally:
            connector.stop()


class Bank(Shop):
    """Its production is in eu and us, and its board decides in ServiceNow."""

    def __init__(self, central: Central, tickets: Any, name: str, folder: Path) -> None:
        super().__init__(Stack(central.hub, name, folder), "Rollout", prometheus_address(central.hub))
        self.central, self.tickets, self.ticket_of = central, tickets, {}
        self.regions = [Shop(Stack(central.cluster(each), name, folder), "Rollout", "") for each in REGIONS]
        self.values["database"] = True

    def install(self, **environment: object) -> None:
        spec = {**PRODUCTION, "deployer": self.central.deployer, **environment}
        production = {"name": "production", "tier": "Production", "spec": spec}
        self.central.install(self.stack, [production], values=deployer_rights())
        patch = json.dumps({"spec": documented("ignoreDifferences")})
        for name in REGIONS:
            application = f"{self.stack.name}-app-production.{name}"
            self.stack.kubectl("patch", "application", application, "--type=merge", "-p", patch, namespace="argocd")

    def promote(self, release: str, *, emergency: bool = False) -> str:
        plan = self.rollback_plan if self.ticket_of else {"strategy": "Uninstall"}
        self.stack.change(release, release, rollbackPlan=plan)
        promotion = self.stack.promote(release, "production")
        self.stack.wait_for_gate(promotion, "Ticket", "TicketNotApproved")
        number = self.ticket_of[release] = self.stack.status("lfchg", release)["tickets"][0]["number"]
        act, people = self.tickets.act, self.tickets.instance
        eventually(lambda: act(people.asked, number), "the board to be asked")
        act(people.approve, number, "alice")
        return promotion

    def roll_back(self) -> None:
        said = self.said("rollback", self.stack.name, "--env", "production", "--yes")
        self.succeeds(said.split()[0].rpartition("/")[2])

    def said(self, *words: str, person: str = "jo") -> str:
        """The output of a command that exits with 0, in one line."""
        done = self.stack.lockflight(*words, person=person)
        assert done.returncode == 0, done.stdout + done.stderr
        return " ".join(done.stdout.split())

    def secrets(self, key: str) -> list[str]:
        return [b64decode(region.live("secrets", "db")["data"][key]).decode() for region in self.regions]

    def migrations(self) -> list[int]:
        """How often the hook has run in each cluster. Each run replaces the Job, whose events stay."""
        events = (region.stack.objects("events", namespace=self.namespace) for region in self.regions)
        subjects = ([event["involvedObject"] for event in each] for each in events)
        return [len({subject["uid"] for subject in each if subject["kind"] == "Job"}) for each in subjects]

    def analyses(self) -> list[list[str]]:
        """The results of the canary's analyses in each cluster."""
        runs = (region.stack.objects("analysisruns", namespace=self.namespace) for region in self.regions)
        return [[run["status"]["phase"] for run in each] for each in runs]

    def population(self) -> list[tuple[str, ...]]:
        """Kind, version, cluster, outcome, and outcome of each change. Each has the ticket that alice approved."""
        now = datetime.now(UTC)
        period = (f"--from={now - timedelta(days=1):%F}", f"--to={now:%F}")
        listed = json.loads(self.stack.lockflight("audit", "population", *period, "-ojson", person="audra").stdout)
        assert {finding["flaw"] for finding in listed["findings"]} <= {"NotCompared"}
        assert (listed["withoutTicket"], listed["ticketsWithoutDeployment"]) == ([], [])
        for each in listed["changes"]:
            assert each["ticket"]["number"] == self.ticket_of[each["change"]]
            assert each["approvers"] == ["alice@bank.example (cab, relayed from the ticket)"]
        return [
            (each["kind"], each["fate"]["version"], each["cluster"], each["outcome"], each["fate"]["state"])
            for each in listed["changes"]
        ]

    def assert_runs(self, eu: str, us: str) -> None:
        """In the clusters, and according to the board and the audit trail."""
        assert [region.serves() for region in self.regions] == [image(eu), image(us)]
        assert [region.live("configmap")["data"]["VERSION"] for region in self.regions] == [eu, us]
        assert self.secrets("schema") == [eu, us]

        def is_recorded() -> bool:
            targets = self.stack.status("lfenv", "production").get("targets", ())
            promotions = [each["metadata"]["name"] for each in self.stack.objects("lfpromo")]
            return [each.get("version") for each in targets] == [eu, us] and all(map(self._has_ended, promotions))

        eventually(is_recorded, "the environment and the records to follow")
        for person in ("admin", "audra"):
            self.said("audit", "verify", person=person)
        assert f"{self.stack.name} {eu if eu == us else f'{eu} (eu), {us} (us)'}" in self.said("board")
        running = {cluster: version for _, version, cluster, _, outcome in self.population() if outcome == "Runs"}
        assert running == {"eu": eu, "us": us}

    def _has_ended(self, promotion: str) -> bool:
        return any(record["stack"] == self.stack.name for record in self.records(promotion, "Finished"))


def test_a_release_goes_the_whole_way_and_back(tmp_path: Path) -> None:
    with company(tmp_path) as (central, tickets):
        bank = Bank(central, tickets, "bank", tmp_path)
        it_is_installed(bank)
        passwords = bank.secrets("password")
        it_is_upgraded_and_rolled_back_on_request(bank)
        a_canary_that_is_aborted_keeps_it_from_the_second_cluster(bank)
        bad_metrics_in_the_second_cluster_take_it_back_there(bank)
        assert bank.secrets("password") == passwords
        nothing_counts_as_a_change_by_hand(bank)


def it_is_installed(bank: Bank) -> None:
    bank.install()
    bank.succeeds(bank.deploy("1.0.0"))
    bank.assert_runs("1.0.0", "1.0.0")
    assert bank.migrations() == [0, 0]


def it_is_upgraded_and_rolled_back_on_request(bank: Bank) -> None:
    promotion = bank.deploy("1.1.0")
    bank.succeeds(promotion)
    bank.assert_runs("1.1.0", "1.1.0")
    assert (bank.migrations(), bank.analyses()) == ([1, 1], [["Successful"]] * 2)

    bank.roll_back()
    bank.assert_runs("1.0.0", "1.0.0")
    assert bank.migrations() == [1, 1]
    why = bank.said("why", promotion)
    assert "Rolled back by jo" in why
    assert f"now {bank.stack.name}-1.0.0 runs in eu, {bank.stack.name}-1.0.0 runs in us" in why
    for name in REGIONS:
        assert f"latency (verification in production, cluster {name}) Passed" in why
    assert bank.population()[2:] == [
        *(("Deployment", "1.1.0", name, "Succeeded", "RolledBack") for name in REGIONS),
        *(("Rollback", "1.0.0", name, "Succeeded", "Runs") for name in REGIONS),
    ]


def a_canary_that_is_aborted_keeps_it_from_the_second_cluster(bank: Bank) -> None:
    promotion = bank.deploy("1.1.9")
    phase, message = bank.ends(promotion)
    assert (phase, "Rollout/web was aborted" in message) == ("RolledBack", True), message
    bank.assert_runs("1.0.0", "1.0.0")
    assert bank.migrations() == [2, 1]
    assert bank.population()[-1] == ("Deployment", "1.1.9", "eu", "RolledBack", "BackedOut")


def bad_metrics_in_the_second_cluster_take_it_back_there(bank: Bank) -> None:
    promotion = bank.deploy(SLOW_IN_US)
    phase, message = bank.ends(promotion)
    assert (phase, "verification latency failed" in message) == ("Failed", True), message
    bank.assert_runs(SLOW_IN_US, "1.0.0")
    assert "(in us); still runs in eu" in bank.said("why", promotion)

    bank.roll_back()
    bank.assert_runs("1.0.0", "1.0.0")
    assert bank.migrations() == [3, 2]


def nothing_counts_as_a_change_by_hand(bank: Bank) -> None:
    bank.stack.wait_for_condition("lfenv", "production", "LiveObjectsMatch", "Unchanged")
    assert {each["spec"]["type"] for each in bank.stack.objects("lfchg")} == {"Normal"}
