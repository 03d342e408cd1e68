"""An old hub with ten services moves its archive to a bucket, is audited, is lost, and comes back.

What concerns the archive and the restore is taken from the manual, or from what an earlier command has printed.
"""

import csv
import json
import re
import tarfile
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from minio.error import S3Error

from tests.documents import ROOT, commands_in, examples_in
from tests.e2e.stack import EVIDENCE, advance_until, eventually
from tests.external.drill.conftest import Store
from tests.external.drill.hub import CI, Hub

pytestmark = [pytest.mark.cluster(own=True, apart=True), pytest.mark.embedded]

BUCKET = "lockflight-archive"
SERVICES = ["api", "billing", "fees", "fraud", "ledger", "limits", "mail", "payments", "rates", "web"]
REQUIRES = {"api": "payments", "payments": "ledger", "billing": "rates"}
FIRST_TRAIN = [f"{service}-2.0.0" for service in SERVICES]
OLD_BUILD, FIX, CANDIDATE = "payments-1.0.0", "payments-2.0.1", "payments-2.1.0"
LF = "lockflight -n payments"
CAB = ("alice", "bob")
MOVING = ("archive.md", "Copy or move a volume")
INSTALLATION = re.findall(r"(?m)^    ((?:kubectl|helm) .*)", (ROOT / "docs/install.md").read_text().split("\n## 3.")[0])


class Drill(Hub):
    def install(self) -> None:
        self.provide_volume()
        self.write_values(examples_in("archive.md", "A volume", "yaml")[0])
        Path("config.json").write_text('{"auths": {}}')
        for line in (each for each in INSTALLATION if "archive-keys" not in each):
            self.run("admin", line)
        self.run("admin", next(each for each in commands_in("backup.md", "Turn on backups") if ".key" in each))
        far_off = (datetime.now(UTC) + timedelta(days=270)).replace(day=10)
        self.run(
            "admin",
            f"lockflight process init process --team payments={','.join(SERVICES)} --team payments-eu --offline "
            f"--group-prefix '' --group developers=developers --user developers={CI} --time-zone UTC "
            f"--freeze {far_off:%m-%d}..{far_off:%m-%d}",
        )
        self.run("admin", "kubectl apply -f process")
        self.install_stacks()
        for person in CAB:
            self.run(person, "lockflight process approve --yes")
        self.chart = f"{self.stack.chart()[0]}:1.0.0"

    def install_stacks(self) -> None:
        (line,) = (each for each in commands_in("backup.md", "Restore a lost hub") if "lockflight-stack" in each)
        for team in ("payments", "payments-eu"):
            self.run("admin", line.replace("-f ", "-f process/teams/").replace("payments", team))

    def build(self, release: str, options: str = "--branch main") -> None:
        service, version = release.split("-")
        options += "".join(f" --evidence {kind}=Passed" for kind in EVIDENCE)
        options += f" --requires '{REQUIRES[service]}=>=2'" if service in REQUIRES else ""
        self.run(
            CI,
            f"{LF} release create --application {service} --version {version} --tag v{version} --author jo "
            f"--scope 'PAY-7=A new form' --chart {self.chart} --set message=v{version} {options}",
        )

    def report_tests_until(self, releases: Sequence[str], environment: str, phase: str) -> None:
        """CI tests whatever waits for it."""
        steps, tested = {"integration": ["regression"], "system-test": ["regression", "security"]}, set()

        def has_arrived(release: str) -> bool:
            phases = {}
            for promotion in self.stack.objects("lfpromo"):
                name, spec = promotion["metadata"]["name"], promotion["spec"]
                place = spec["releaseRef"]["name"], spec["environmentRef"]["name"]
                phases[place] = promotion.get("status", {}).get("phase")
                if phases[place] == "AwaitingVerification" and name not in tested:
                    tested.add(name)
                    for step in steps[place[1]]:
                        self.run(CI, f"{LF} attest {name} --step {step} --run true")
            return phases.get((release, environment)) == phase

        for release in releases:
            eventually(lambda release=release: has_arrived(release), f"{release} in {environment}", 300)

    def move_to_train(self, release: str, day: str) -> None:
        train = eventually(lambda: self.stack.status("lfrel", release).get("trains"), "a train")[0]
        self.clock.move_to(max(datetime.fromisoformat(train[day]), self.clock.now()) + timedelta(minutes=1))

    def approve_for_train(self, releases: Sequence[str]) -> None:
        self.report_tests_until(releases, "system-test", "AwaitingSignOff")
        for release in releases:
            self.run(CI, f"{LF} attest {release} --type performance --env system-test --run true")
        self.run("jo", f"{LF} train raise --assessment Small --security-impact none --yes")
        self.run("quinn", f"{LF} train sign-off --yes")
        self.wait_for(releases, "system-test", "Succeeded")
        self.move_to_train(releases[0], "candidate")
        self.wait_for(releases, "uat", "AwaitingSignOff")
        self.run("carol", f"{LF} train sign-off --yes")
        self.wait_for(releases, "uat", "Succeeded")
        for person in CAB:
            self.run(person, f"{LF} approve {' '.join(f'{each}-production' for each in releases)} --yes")

    def grow_old(self) -> None:
        self.build(OLD_BUILD, "--branch feature/form")
        for release in FIRST_TRAIN:
            self.build(release)
        self.approve_for_train(FIRST_TRAIN)
        self.move_to_train(FIRST_TRAIN[0], "production")
        self.wait_for(FIRST_TRAIN, "production", "Succeeded")
        self.quarter = f"{self.clock.now().year}-Q{(self.clock.now().month + 2) // 3}"
        advance_until(self.clock, lambda: self.phases_of_changes() == {"Review"}, "the reviews to be due")
        self.run("rita", f"{LF} train review --summary 'As planned' --yes")
        eventually(lambda: self.phases_of_changes() == {"Closed"}, "closed changes")
        self.clock.move_to(self.clock.now() + timedelta(days=93))

        def has_left() -> bool:
            actions = {each["spec"]["action"] for each in self.stack.objects("lfaudit", namespace="lockflight-system")}
            return not actions & {"Applied", "Reviewed"} and OLD_BUILD not in self.stack.kubectl("get", "lfrel")

        advance_until(self.clock, has_left, "the past to leave the cluster")

    def phases_of_changes(self) -> set[str]:
        return {each["status"]["phase"] for each in self.stack.objects("lfchg")}

    def create_bucket(self) -> None:
        self.store.client().make_bucket(BUCKET)
        (rule,) = examples_in("backup.md", "Turn on backups", "json")
        self.store.set_lifecycle(BUCKET, json.loads(rule))
        policies = examples_in("archive.md", "A bucket", "json") + examples_in("archive.md", "Read it", "json")
        for user, policy in zip(("operator", "audra-key", "jo-key"), policies, strict=True):
            self.store.add_user(user, policy)
        Path("accessKey").write_text("operator")
        Path("secretKey").write_text(self.store.secrets["operator"])

    def move_archive(self) -> None:
        (copying, moved), (secret, start, _, switch, verify) = examples_in(*MOVING, "yaml"), commands_in(*MOVING)
        self.write_values(copying)
        self.run("admin", secret)
        self.run("admin", start)
        eventually(lambda: "the copy of the archive is complete" in self.log(), "the copy")
        self.write_values(moved)
        self.run("admin", switch)
        self.run("audra", verify)

    def read_archive(self) -> None:
        export, verify, report, restore = commands_in("archive.md", "Read it")
        assert "archive" not in self.run("audra", export.replace("2027-Q1", self.quarter))
        assert "Not shown" not in self.run("audra", verify)
        with tarfile.open("q1.tar.gz") as pack:
            (name,) = (each for each in pack.getnames() if each.endswith("changes.csv"))
            rows = list(csv.DictReader(pack.extractfile(name).read().decode().splitlines()))
        assert sorted(row["Application"] for row in rows) == SERVICES
        assert {row["Completeness"] for row in rows} == {"Verified for the whole period"}

        assert "leaves out" not in self.run("jo", report)
        assert "created" in self.run("jo", restore)
        # Without a login, and without the right to read the records in the cluster, reports work as they do without it.
        assert "leaves out the archive" in self.run("alice", f"{LF} report release {FIRST_TRAIN[0]}")
        assert "leaves out the archive" in self.run("jo", f"{LF} report cadence")

        for folder in ("backups/", "records/", "releases/"):
            answer = self.store.client().stat_object(BUCKET, self.archived(folder)[0])
            assert ("x-amz-expiration" in answer.metadata) == (folder == "backups/")

        others = ["backups/", "records/payments-eu/", "records/lockflight-system/"]
        for user, folder in (("audra-key", "backups/"), *(("jo-key", each) for each in others)):
            client, name = self.store.client(user), self.archived(folder)[-1]
            with pytest.raises(S3Error, match="AccessDenied"):
                client.get_object(BUCKET, name)
            with pytest.raises(S3Error, match="AccessDenied"):
                list(client.list_objects(BUCKET, folder))
            with pytest.raises(S3Error, match="AccessDenied"):
                client.remove_object(BUCKET, self.archived("records/payments/")[0])

    def archived(self, folder: str) -> list[str]:
        return [each.object_name for each in self.store.client().list_objects(BUCKET, folder, recursive=True)]

    def approve_candidate(self) -> None:
        self.build(CANDIDATE)
        self.approve_for_train([CANDIDATE])

    def build_fix(self) -> None:
        self.build(FIX, "--branch hotfix/2.0.1 --hotfix-of payments-2.0.0")

    def deploy_in_emergency(self, commands: Sequence[str]) -> None:
        printed = "".join(self.run("jo", each) for each in commands)
        changes = list(dict.fromkeys(re.findall(r"approve (inc-\S+)", printed)))
        assert len(changes) == len(commands)
        self.run("erin", f"{LF} approve {' '.join(changes)} --yes")

    def fix_after_the_last_backup(self) -> None:
        self.run("petra", "lockflight backup")
        backups = self.archived("backups/")
        self.build_fix()
        self.deploy_in_emergency([f"{LF} emergency deploy {FIX} --env production --incident INC-1"])
        self.report_tests_until([FIX], "production", "Succeeded")
        self.before = eventually(lambda: FIX in (ran := self.production()) and ran, "the fix to be listed")

        def is_archived() -> bool:
            records = self.stack.objects("lfaudit", namespace="lockflight-system")
            return {each["metadata"]["name"] for each in records} <= {Path(each).stem for each in self.archived("rec")}

        advance_until(self.clock, is_archived, "the next round of archiving")
        assert self.archived("backups/") == backups

    def restore(self) -> None:
        for line in INSTALLATION[:-1]:
            self.run("admin", line)
        install, dry_run, _, _, people, restore, resume, verify, _ = commands_in("backup.md", "Restore a lost hub")
        self.run("admin", install)
        assert "stacks are missing" in self.run("petra", dry_run, 1)
        self.install_stacks()
        self.run("admin", people)
        self.advice = self.run("petra", restore)
        self.run("admin", resume)
        self.run("audra", verify)

    def printed(self, pattern: str) -> list[str]:
        """Commands that the restore has printed."""
        return re.findall(rf"run ({LF} {pattern})", self.advice)

    def get_production_running(self) -> None:
        assert self.production() == {}
        assert not self.stack.objects("deployments", namespace="payments-production")
        commands = self.printed("emergency deploy .*")
        order = [each.split()[5].partition("-")[0] for each in commands]
        assert all(order.index(required) < order.index(service) for service, required in REQUIRES.items())
        assert "bring back ledger in the test environments" in self.advice
        for command in self.printed("promote ledger.*"):
            self.run("jo", command)
        self.build_fix()
        self.deploy_in_emergency([each.replace("INCIDENT", "INC-2") for each in commands])
        self.report_tests_until([FIX], "production", "Succeeded")
        eventually(lambda: self.production() == self.before, "all services to run as before")
        assert [ready for _, ready, _ in self.before.values()] == [[1]] * 10

    def let_the_train_leave(self) -> None:
        """Nothing but the fix is in the way of the candidate."""
        self.run("jo", *self.printed(f"promote {CANDIDATE} --env uat"))
        self.report_tests_until([CANDIDATE], "uat", "AwaitingSignOff")
        self.run("carol", f"{LF} train sign-off --yes")
        self.stack.wait_for_gate(f"{CANDIDATE}-production", "Soak", "Soaking")
        self.move_to_train(CANDIDATE, "production")

        def closed_gates() -> list[str]:
            gates = self.stack.status("lfpromo", f"{CANDIDATE}-production")["gates"]
            return [each["name"] for each in gates if each["outcome"] in ("Waiting", "Denied")]

        advance_until(self.clock, lambda: closed_gates() == ["Version"], "all other gates to open")
        assert FIX in self.stack.gate(f"{CANDIDATE}-production", "Version")["message"]
        assert self.production() == self.before

    def verify(self) -> None:
        # The clock has jumped by a week, so the operator's comparison with Helm's storage is overdue.
        advance_until(
            self.clock, lambda: "NotCompared" not in self.run("audra", "lockflight audit verify", None), "a comparison"
        )
        report = json.loads(self.run("audra", "lockflight audit verify -o json"))
        assert (report["findings"], [each["from"] for each in report["stacks"]]) == ([], [1, 1, 1])
        self.run("petra", "lockflight backup")


def test_a_lost_hub_comes_back_from_an_archive_that_has_moved(tmp_path: Path, store: Store, monkeypatch) -> None:
    drill = Drill(tmp_path, store, monkeypatch)
    try:
        drill.install()
        drill.grow_old()
        drill.create_bucket()
        drill.move_archive()
        drill.read_archive()
        drill.approve_candidate()
        drill.fix_after_the_last_backup()
        drill.lose()
        drill.restore()
        drill.get_production_running()
        drill.let_the_train_leave()
        drill.verify()
    finally:
        drill.end()
