"""From a pull request to production and to the auditor: real Gitea, cosign, and API server, operator, and connector."""

import itertools
import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from lockflight.cli.audit.pack import read
from lockflight.devcluster.operator import NAMESPACE, install, start
from tests.e2e.operators import Operator, start_cluster
from tests.e2e.stack import Stack
from tests.external.gitea.server import GiteaRepository
from tests.integration.adapters.test_cosign_layouts import cosign, push
from tests.s3 import Bucket, log_in, served
from tests.waiting import eventually
from tests.workflow.custody import forge

pytestmark = pytest.mark.embedded

ALWAYS = ("--from", "2020-01-01", "--to", "2099-12-31")
OFFLINE = ("--key=cosign.key", "--use-signing-config=false", "--tlog-upload=false", "--yes")
_numbers = itertools.count(1)


@pytest.fixture(scope="module")
def bucket() -> Iterator[Bucket]:
    with served(Bucket("trail", "AKID", "s3cret")) as found:
        yield found


@pytest.fixture(scope="module")
def hub(gitea, bucket: Bucket, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Operator]:
    values = {
        "gitServers": [{"host": gitea.host, "type": "Gitea", "secretName": "gitea", "apiUrl": gitea.api_url}],
        "connector": {"enabled": True},
        "people": {"auditors": [{"kind": "Group", "name": "auditors"}]},
    }
    with start_cluster(tmp_path_factory.mktemp("hub"), values=values) as operator:
        install(operator.cluster, values | {"archive": bucket.chart_values(operator.cluster)})
        assert operator.stop() == 0
        operator.start()
        login = {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": "gitea"},
            "stringData": {"token": gitea.token},
        }
        operator.cluster.kubectl("create", "-n", NAMESPACE, "-f", "-", stdin=json.dumps(login))
        connector = start(operator.cluster, operator.folder.parent / "connector", deployment="lockflight-connector")
        try:
            connector.wait_ready(180)
            yield operator
        finally:
            connector.stop()


@dataclass
class Team:
    """dana writes, rita reviews, jo releases, alice approves, and audra audits."""

    stack: Stack
    repository: GiteaRepository

    def __post_init__(self) -> None:
        self.ci, self.stranger = self.stack.folder / "ci", self.stack.folder / "stranger"
        for folder in (self.ci, self.stranger):
            folder.mkdir()
            cosign(folder, "generate-key-pair")
        self.builds: dict[str, tuple[str, str]] = {}
        """By version: the chart and the image."""

    def require(self, signer: Path) -> None:
        """Install production, or change whose key it trusts."""
        entry = {
            "repositories": [self.repository.url],
            "branches": ["main"],
            "taggedOnly": True,
            "reviews": {"startingCommits": [{"application": self.stack.name, "commit": self.repository.first}]},
            "waivable": ["pull-request"],
            "trust": {"keys": [{"name": "ci", "pem": (signer / "cosign.pub").read_text()}]},
            "artifacts": [{"match": "*", "signers": ["ci"], "provenance": True}],
        }
        control = {
            "normal": {"approvals": [{"role": "cab"}]},
            "emergency": {
                "approvals": [{"role": "ecab"}],
                "bypass": ["Provenance"],
                "ratify": {"approvals": [{"role": "cab"}]},
            },
        }
        spec = {"promotesFrom": [], "autoPromote": False, "entry": entry, "changeControl": control}
        people = {"waivers": {"cab": [{"kind": "Group", "name": "cab"}]}}
        people["approvers"] = {role: [{"kind": "Group", "name": role}] for role in ("cab", "ecab")}
        self.stack.install([{"name": "production", "tier": "Production", "spec": spec}], people=people)

    @property
    def head(self) -> str:
        return self.repository.branches["main"]

    def build(self, version: str) -> tuple[str, str]:
        """Tag the head of main, and push a chart and an image."""
        self.repository.tag(f"v{version}", self.head)
        registry = self.stack.cluster.registry
        image = f"{registry}/shop@{push(registry, f'{self.stack.name}-{version}')}"
        reference, digest = self.stack.chart(version, image=image)
        self.builds[version] = f"{reference.removeprefix('oci://')}@{digest}", image
        return self.builds[version]

    def sign(self, *references: str, layout: str = "cosign 3", by: Path | None = None, commit: str = "") -> None:
        """A signature, and provenance that names the head of main or ``commit``."""
        folder = by or self.ci
        source = {"uri": f"git+{self.repository.url}@refs/heads/main", "digest": {"gitCommit": commit or self.head}}
        definition = {"buildType": "https://ci.example", "externalParameters": {}, "resolvedDependencies": [source]}
        provenance = {"buildDefinition": definition, "runDetails": {"builder": {"id": "https://ci.example"}}}
        (folder / "provenance.json").write_text(json.dumps(provenance))
        options = (*OFFLINE, f"--new-bundle-format={layout == 'cosign 3'}")
        for reference in references:
            cosign(folder, "sign", *options, reference)
            cosign(folder, "attest", *options, "--type=slsaprovenance1", "--predicate=provenance.json", reference)

    def propose(self, version: str) -> str:
        """Release the head of main, raise a change, and promote. The change and the promotion have the same name."""
        source = {"repository": self.repository.url, "revision": self.head, "branch": "main", "tag": f"v{version}"}
        release = self.stack.release(version, source=source)
        name = self.stack.change(f"to-{version}", release)
        return self.stack.promote(release, "production", name=name, changeRequestRef={"name": name})

    def finish(self, name: str) -> None:
        """Approve once nothing else is missing."""
        for gate in ("Source", "Evidence", "Provenance"):
            eventually(lambda gate=gate: self.stack.gate(name, gate).get("outcome") == "Passed", f"gate {gate}", 240)
        self.stack.approve(name, "alice")
        self.stack.wait_for_phase(name, "Succeeded")

    def run(self, person: str, *arguments: str) -> str:
        done = self.stack.lockflight(*arguments, person=person)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout + done.stderr

    def export(self, name: str, *options: str) -> Path:
        assert "missing" not in self.run("audra", "audit", "export", "--to", str(self.stack.folder / name), *options)
        return self.stack.folder / name

    def auditors_clone(self, name: str) -> Path:
        self.repository.git("clone", "--quiet", "--mirror", self.repository.url, str(self.stack.folder / name))
        return self.stack.folder / name

    def verify(self, pack: Path, clone: Path, signer: Path | None = None) -> tuple[int, dict[str, Any]]:
        """The exit code and the output of the offline check."""
        options = ("--git", str(clone), "--trust", str((signer or self.ci) / "cosign.pub"), "-o", "json")
        done = self.stack.lockflight("audit", "verify-pack", str(pack), *options, person="audra")
        assert done.stdout, done.stderr
        return done.returncode, json.loads(done.stdout)


@pytest.fixture
def team(hub: Operator, repository: GiteaRepository, tmp_path: Path, bucket: Bucket, monkeypatch) -> Iterator[Team]:
    log_in(monkeypatch, bucket.url, bucket.access, bucket.secret)
    made = Team(Stack(hub.cluster, f"shop{next(_numbers)}", tmp_path), repository)
    made.require(made.ci)
    yield made
    # pytest shows this if the test has failed.
    print(made.stack.summary(), hub.process and hub.process.tail(40))


def test_changes_reach_production_by_merge_squash_and_rebase_and_an_auditor_checks_them_again(team: Team) -> None:
    repository, stack = team.repository, team.stack
    ways = (("1.0.0", "merge", "cosign 3"), ("1.1.0", "squash", "cosign 2"), ("1.2.0", "rebase", "cosign 3"))
    for version, style, layout in ways:
        repository.push(style, "dana")
        repository.push(style, "dana", written_by="sam", co_authors=["kim"])
        number = repository.open(style, "dana")
        repository.review(number, "rita")
        repository.merge(number, style)
        team.sign(*team.build(version), layout=layout)
        name = team.propose(version)
        commits = {"merge": "3 commits", "squash": "1 commit", "rebase": "2 commits"}[style]
        line = f"{commits} in 1 pull request, all reviewed; 1 image built from them."
        eventually(lambda: line in " ".join(team.run("alice", "diff", name).split()), "the line for the board")  # noqa: B023
        team.finish(name)

    done = stack.lockflight("audit", "custody", *ALWAYS, "-o", "json", person="audra")
    report = json.loads(done.stdout)
    listed = [commit for each in reversed(report["deployments"]) for commit in each["commits"]]
    added = repository.git("rev-list", "--topo-order", f"{repository.first}..{team.head}").split()
    assert [(each["id"], each["review"], each["reviewers"]) for each in listed] == [
        (commit, "Reviewed", ["rita"]) for commit in added
    ]
    assert (report["failure"], [each["kind"] for each in report["exceptions"]]) == (None, ["StartingCommit"])
    # An auditor cannot read Helm's storage, and the operator compares it only an hour later.
    assert (done.returncode, {each["flaw"] for each in report["findings"]}) == (1, {"NotCompared"})
    assert "6 commits in 3 deployments" in team.run("admin", "audit", "custody", *ALWAYS)

    clone = team.auditors_clone("audit")
    for pack in (team.export("a.tar.gz"), team.export("b.tar.gz", "--no-archive", "--plain-http")):
        code, told = team.verify(pack, clone)
        checked = told["custody"]["checkedCommits"], told["custody"]["checkedDocuments"]
        assert (code, told["custody"]["problems"], checked) == (0, [], (6, 12))


def test_the_gates_and_the_auditor_notice_each_link_that_is_removed_or_altered(team: Team) -> None:
    repository, stack = team.repository, team.stack
    repository.change()
    team.sign(*team.build("1.0.0"))
    team.finish(team.propose("1.0.0"))
    ran = team.head

    # The tag names another commit.
    repository.change(approvers=())
    pushed = repository.push("main", "dana")
    chart, image = team.build("1.1.0")
    repository.tag("v1.1.0", ran)
    name = team.propose("1.1.0")
    assert "v1.1.0" in closed(stack, name, "Source", "does not point to commit")
    repository.tag("v1.1.0", pushed)

    # A pull request has no review, and a commit has no pull request.
    message = closed(stack, name, "Evidence", "without a pull request")
    assert ("0 of 1 approvals" in message, pushed[:7] in message) == (True, True)
    release = f"{stack.name}-1.1.0"
    waiver = ("--result", "NotApplicable", "--role", "cab", "--reason", "read it", "--since", ran)
    team.run("bob", "attest", release, "--type", "pull-request", *waiver)

    # There is no signature, and then only one with another key.
    stack.wait_for_gate(name, "Provenance", "SignatureMissing")
    team.sign(chart, layout="cosign 2")
    team.sign(image, by=team.stranger)
    closed(stack, name, "Provenance", "not counted")
    stack.approve(name, "alice")
    assert stack.deployed(f"{stack.name}-production") == {f"{stack.name}-app": "app-1.0.0"}

    # Only an emergency gets it in.
    incident = {
        "id": "INC-1",
        "severity": "Sev1",
        "openedAt": stack.get("lfrel", release)["metadata"]["creationTimestamp"],
    }
    stack.kubectl("patch", "lfpromo", name, "--type=merge", "-p", '{"spec": {"abort": true}}', person="jo")
    stack.change("urgent", release, type="Emergency", incident=incident)
    stack.promote(release, "production", name="urgent", changeRequestRef={"name": "urgent"})
    stack.append("erin", "lfchg", "urgent", "approvals", {"role": "ecab", "decision": "Approved"})
    stack.wait_for_phase("urgent", "Succeeded", 240)

    # The provenance names a commit that was never merged.
    unmerged = repository.push("unmerged", "dana")
    repository.change()
    team.sign(*team.build("1.2.0"), commit=unmerged)
    stack.wait_for_gate(team.propose("1.2.0"), "Provenance", "ProvenanceMismatch")
    stack.wait_for_phase("to-1.2.0", "Rejected")

    pack, clone = team.export("pack"), team.auditors_clone("audit")
    code, told = team.verify(pack, clone)
    kinds = [each["kind"] for each in told["custody"]["exceptions"]]
    assert (code, kinds) == (0, ["DirectPush", "Unreviewed", "Waiver", "Emergency", "Unsigned", "StartingCommit"])
    _auditor_notices_alterations(team, pack, clone, unmerged)


def _auditor_notices_alterations(team: Team, pack: Path, clone: Path, unmerged: str) -> None:
    def noticed(altered: Path, clone: Path = clone, signer: Path | None = None) -> str:
        code, told = team.verify(altered, clone, signer)
        assert (code, told["findings"]) == (1, [])
        return "\n".join(told["custody"]["problems"])

    assert "not signed by a trusted key" in noticed(pack, signer=team.stranger)

    files, folder = read(pack), team.stack.folder
    documents = {name: content for name, content in files.items() if name.startswith("signatures/")}
    first, second, *_ = documents
    without = {name: content for name, content in documents.items() if name != first}
    assert f"{first} is missing" in noticed(forge(files, folder / "missing", documents=without))
    assert f"{first} was altered" in noticed(
        forge(files, folder / "altered", documents=documents | {first: documents[second]})
    )

    built = team.repository.git("rev-parse", "v1.0.0^{commit}")
    other = forge(files, folder / "other", lambda facts: facts.replace(f'ommit": "{built}"', f'ommit": "{unmerged}"'))
    assert "differs from its record in stated_commit" in noticed(other)

    team.repository.tag("v1.0.0", unmerged)
    assert f"tag v1.0.0 points to {unmerged[:12]}" in noticed(pack, team.auditors_clone("later"))


def closed(stack: Stack, promotion: str, gate: str, words: str) -> str:
    """Wait until the gate is closed with a message that has these words. Returns the message."""

    def message() -> str:
        verdict = stack.gate(promotion, gate)
        return verdict["message"] if verdict.get("outcome") == "Waiting" and words in verdict["message"] else ""

    return eventually(message, f"gate {gate} to say {words}", 240)
