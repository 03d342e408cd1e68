"""Takes a copy of manifests/examples through three weeks, without the command ``lockflight``."""

import re
import shlex
import shutil
import subprocess
from base64 import b64decode
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path

from lockflight.devcluster import Person
from tests.documents import ROOT
from tests.e2e.operators import Operator
from tests.e2e.stack import Stack, advance_until, eventually
from tests.external.gitops_tools.page import Page

PEOPLE = (
    *(Person(name, ("change-advisory-board",)) for name in ("alice", "bob", "erin")),
    Person("carol", ("payments-business",)),
    Person("quinn", ("payments-testers",)),
    Person("jo", ("payments-developers",)),
)
RELEASES = {"payments": "payments-2.4.0", "ledger": "ledger-1.0.0"}
ROTATED = "n3w,replicas=9"


class Example:
    """The working copy, and the people who do what its README and the statuses say."""

    def __init__(self, operator: Operator, work: Path, sync: Callable[[], None] | None = None) -> None:
        """``sync`` brings the files in ``work`` into the cluster. By default, kubectl does."""
        assert operator.clock is not None
        self.clock, self.work, self._sync = operator.clock, work, sync or (lambda: self.run("kubectl apply"))
        self.stack = Stack(operator.cluster, "payments", work.parent)
        self.readme = Page("../manifests/examples/README.md", {"../../charts": str(ROOT / "charts")})
        self.year = (self.clock.now() + timedelta(days=31)).year
        shutil.copytree(ROOT / "manifests/examples", work, dirs_exist_ok=True)
        for file in ("delivery/payments.yaml", "delivery/ledger.yaml", "later/emergency.yaml"):
            self.edit(file, "registry.example", operator.cluster.registry)
        authors = ", ".join(f"author-{number}@bank.example" for number in range(300))
        self.edit("delivery/payments.yaml", "authors: [jo]", f"authors: [jo, {authors}]")

    def play(self) -> None:
        """The whole story. If it fails, the objects are described while their cluster still runs."""
        try:
            self._play()
        except Exception as error:
            error.add_note(self.stack.summary())
            raise

    def _play(self) -> None:
        self.clock.move_to(datetime(self.year, 12, 14, 9, tzinfo=UTC))
        self.release_both()
        self.change_a_value()
        self.rotate("payments", ROTATED)
        self.succeeds("rotate-payments")
        assert self.production("payments") == ("Payments", 4, ROTATED)
        self.review(*RELEASES.values(), "more-replicas", "rotate-payments")

        self.clock.move_to(datetime(self.year, 12, 30, 9, tzinfo=UTC))
        self.rotate("ledger", "0070")
        self.stack.wait_for_phase("rotate-ledger", "OnHold")
        assert "year-end" in self.stack.gate("rotate-ledger", "Freeze")["message"]
        self.fix_in_an_emergency()
        assert self.production("ledger") == ("Ledger", 2, "example-ledger-production")
        self.clock.move_to(datetime(self.year + 1, 1, 5, 9, tzinfo=UTC))
        self.succeeds("rotate-ledger")

        self.clock.move_to(datetime(self.year + 1, 1, 6, 10, tzinfo=UTC))
        self.roll_back()
        assert self.production("ledger") == ("Ledger", 2, "0070")
        self.check_secrets()
        self.check_overview()

    def release_both(self) -> None:
        self.stack.chart("1.0.0")
        self._sync()
        for person, environment in (("quinn", "system-test"), ("carol", "uat")):
            for release in RELEASES.values():
                self.succeeds(f"{release}-{environment}", person)
        for release in RELEASES.values():
            self.approve(release, "alice", "bob")
        self.clock.move_to(self.clock.now() + timedelta(hours=25))
        for release in RELEASES.values():
            self.succeeds(f"{release}-production")
        assert self.production("payments") == ("Payments", 3, "example-payments-production")

    def change_a_value(self) -> None:
        self.edit("stack/values.yaml", "replicas: 3", "replicas: 4")
        self.run("helm template")
        self.promote_again("payments", "more-replicas", "values /replicas")
        self.succeeds("more-replicas")
        assert self.production("payments") == ("Payments", 4, "example-payments-production")

    def rotate(self, application: str, password: str) -> None:
        self.edit("stack/kustomization.yaml", f"example-{application}-production", password)
        self.promote_again(application, f"rotate-{application}", "values from a Secret")

    def fix_in_an_emergency(self) -> None:
        self.edit("later/emergency.yaml", "2026", str(self.year))
        shutil.copy(self.work / "later/emergency.yaml", self.work / "delivery")
        self._sync()
        self.approve("inc-77", "alice")
        self.succeeds("payments-2.4.1-production")
        assert self.production("payments") == ("Refunds are paused", 4, ROTATED)
        for person, environment in (("quinn", "system-test"), ("carol", "uat")):
            self.succeeds(f"payments-2.4.1-{environment}", person)
        self.clock.move_to(self.clock.now() + timedelta(hours=25))
        for person in ("bob", "erin"):
            self.follow(person, "lfchg", "inc-77", "howToApprove")
        self.review("inc-77")

    def roll_back(self) -> None:
        shutil.copy(self.work / "later/rollback.yaml", self.work / "delivery")
        self._sync()
        self.stack.wait_for_gate("back-to-2.4.0", "ChangeControl", "NotSubmitted")
        self.approve("back-to-2.4.0", "alice", "bob")

        def accepting_the_loss() -> list[str]:
            steps = self.stack.status("lfpromo", "back-to-2.4.0").get("nextSteps", ())
            return [each["kubectl"] for each in steps if "acceptsLossOf" in each.get("kubectl", "")]

        commands = eventually(accepting_the_loss, "the command that accepts the loss of the fix")
        self.stack.cluster.kubectl(*shlex.split(commands[0])[1:], person="erin")
        self.stack.wait_for_phase("back-to-2.4.0", "Succeeded")
        assert self.production("payments") == ("Payments", 4, ROTATED)

    def check_secrets(self) -> None:
        """No revision has ever had another password than its own, and none of Lockflight's objects shows one."""
        for application, rotated in (("payments", ROTATED), ("ledger", "0070")):
            for environment in ("integration", "system-test", "uat", "production"):
                namespace, name = f"{application}-{environment}", f"{application}-app"
                history = "".join(
                    self.stack.helm("get", "values", name, "-n", namespace, f"--revision={each['revision']}", "-ojson")
                    for each in self.stack.revisions(namespace, name)
                )
                own = (
                    {f"example-{namespace}", rotated}
                    if environment == "production"
                    else {f"example-{application}-test"}
                )
                assert set(re.findall('"password":"(.*?)"', history)) == own
        shown = self.stack.kubectl("get", "lfenv,lfrel,lfpromo,lfchg,auditrecords,events", "-A", "-o", "json")
        assert not re.findall("example-payments|example-ledger|n3w,|replicas=9", shown)

    def check_overview(self) -> None:
        """Everybody can list the whole category, and no object warns of a name or of a Secret."""
        for person in PEOPLE:
            shown = self.stack.cluster.kubectl("-n", "payments", "get", "lockflight", "-o", "json", person=person.name)
            assert "payments-2.4.1" in shown
            assert not re.findall("NamesKnown|SecretsOverlap", shown)

    def promote_again(self, application: str, name: str, pending: str) -> None:
        def is_pending() -> bool:
            rows = self.stack.status("lfenv", "production").get("configuration", ())
            return [(row["application"], pending in row["message"]) for row in rows] == [(application, True)]

        self._sync()
        advance_until(self.clock, is_pending, f"{pending} to be pending only for {application}")
        page = Page("values.md", {"new-values": name, "payments-2.4.0": RELEASES[application]})
        (self.work / f"delivery/{name}.yaml").write_text(page.file(f"{name}.yaml"))
        self._sync()
        self.approve(name, "alice", "bob")

    def approve(self, change: str, *people: str) -> None:
        self.follow("jo", "lfchg", change, "howToSubmit")
        for person in people:
            self.follow(person, "lfchg", change, "howToApprove")

    def review(self, *changes: str) -> None:
        for change in changes:
            self.follow("erin", "lfchg", change, "howToReview")
        self.stack.kubectl("wait", "lfchg", *changes, "--for=jsonpath={.status.phase}=Closed", "--timeout=3m")

    def succeeds(self, promotion: str, signer: str = "carol") -> None:
        self.follow(signer, "lfpromo", promotion, "howToSignOff")
        self.stack.wait_for_phase(promotion, "Succeeded")

    def follow(self, person: str, kind: str, name: str, field: str) -> None:
        command = eventually(lambda: self.stack.status(kind, name).get(field), f"{field} of {name}")
        program, *arguments = shlex.split(command.replace("SUMMARY", "It went well"))
        assert program == "kubectl"
        self.stack.cluster.kubectl(*arguments, person=person)

    def production(self, application: str) -> tuple[str, int, str]:
        """The text of its page, its replicas, and its password."""
        name, namespace = f"{application}-app", f"{application}-production"
        (page,) = self.stack.get("configmap", name, namespace)["data"].values()
        replicas = self.stack.get("deployment", name, namespace)["spec"]["replicas"]
        password = self.stack.get("secret", f"{name}-database", namespace)["data"]["password"]
        return page.partition(" from ")[0], replicas, b64decode(password).decode()

    def edit(self, file: str, old: str, new: str) -> None:
        text = (self.work / file).read_text()
        assert old in text
        (self.work / file).write_text(text.replace(old, new))

    def run(self, start: str) -> None:
        """Run the commands of the README that begin like this."""
        cluster = self.stack.cluster
        environment = {**cluster.env, "KUBECONFIG": str(cluster.kubeconfig("admin"))}
        script = "\n".join(each for each in self.readme.commands() if each.startswith(start))
        assert script
        subprocess.run(["bash", "-ec", script], cwd=self.work, env=environment, check=True, stdout=subprocess.DEVNULL)
