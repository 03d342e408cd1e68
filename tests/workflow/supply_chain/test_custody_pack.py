"""An auditor checks the commits and signatures in an evidence pack again, with real git and real cryptography."""

import json
import os
import subprocess
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from click.testing import Result

from lockflight.adapters.archive import open_archive
from lockflight.adapters.signed_documents import verify_document
from lockflight.api.signatures import SIGNATURE, SLSA_V1
from lockflight.cli.audit import pack as command
from lockflight.ports.audit import DocumentArchive
from lockflight.ports.git_servers import Author, Commit
from tests import signing
from tests.fakes.git_server import FakeRepository
from tests.unit.cli.fakes import FakeApi, run
from tests.workflow import test_provenance as provenance
from tests.workflow.custody import QUARTER, Audited, forge
from tests.workflow.reviews import URL
from tests.workflow.world import FakeWorld

KEY = signing.p256()


def git(folder: Path, *arguments: str, by: str = "auditor@bank.example") -> str:
    people = {f"GIT_{role}_{field}": by for role in ("AUTHOR", "COMMITTER") for field in ("NAME", "EMAIL")}
    environment = {"PATH": os.environ["PATH"], **people}
    done = subprocess.run(["git", *arguments], cwd=folder, env=environment, input=b"", capture_output=True, check=True)
    return done.stdout.decode().strip()


class RealCommits(FakeRepository):
    """Its commits and tags also exist in a clone."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        folder.mkdir()
        git(folder, "init", "--quiet")
        self._tree = git(folder, "mktree")
        super().__init__("bank/payments", "1001")

    def tag(self, name: str, sha: str) -> None:
        super().tag(name, sha)
        git(self.folder, "tag", "--force", "--annotate", "--message", name, name, sha)

    def _commit(self, parents: tuple[str, ...], authors: tuple[Author, ...], files: tuple[str, ...]) -> str:
        trailers = "".join(f"\nCo-authored-by: x <{each.email}>" for each in authors[1:])
        options = [word for parent in parents for word in ("-p", parent)]
        message = f"{len(self.commits)}\n{trailers}"
        sha = git(self.folder, "commit-tree", *options, "-m", message, self._tree, by=authors[0].email)
        self.commits[sha], self.changes[sha] = Commit(sha=sha, parents=parents, authors=authors), files
        return sha


class Case:
    """1.0.0 ran before the period. 1.1.0 brings a merge, a squash, and a rebase, and 1.2.0 keeps its builds."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.bank = folder, Audited(FakeWorld())
        self.bank.repository = self.bank.server.repositories["bank/payments"] = RealCommits(folder / "clone")
        self.clone, self.key, self.archive = folder / "clone", folder / "cosign.pub", folder / "archive"
        self._references: tuple[str, ...] = ()
        self.sign = partial(signing.envelope, KEY)

    async def install(self, **entry: Any) -> None:
        bank, world = self.bank, self.bank.world
        self.key.write_text(signing.pem(KEY))
        self.archive.mkdir()

        async def verify(*arguments: Any) -> Any:
            return verify_document(*arguments)

        world.artifact_signatures.verify = verify
        world.process.deps.documents = DocumentArchive(open_archive(str(self.archive)), timedelta(days=1))
        rules = provenance.entry(signing.pem(KEY), provenance=True) | entry
        await world.environment("production", bank.production(taggedOnly=True, **rules))

    async def play(self) -> None:
        bank, world, repository = self.bank, self.bank.world, self.bank.repository
        await self.install()
        repository.change()
        await self.ship("1.0.0")
        await world.advance(days=1)
        self.period = "--from", f"{world.clock.now():%Y-%m-%dT%H:%M:%SZ}", "--until", "2026-12-31"
        for number, style in enumerate(("merge", "squash", "rebase")):
            repository.push(f"work-{number}", "dana")
            repository.push(f"work-{number}", "dana", written_by=f"sam{number}", co_authors=["kim"])
            pull = repository.open(f"work-{number}", "dana")
            repository.review(pull, "rita")
            repository.merge(pull, style)
        await self.ship("1.1.0")
        repository.change()
        await self.ship("1.2.0", is_built=False)
        await bank.compare()
        exported = await self.export("pack", *self.period, "--archive", str(self.archive))
        assert "missing" not in exported.stderr
        self.files = command.read(self.folder / "pack")

    async def ship(self, version: str, *, is_built: bool = True) -> None:
        bank, commit = self.bank, self.bank.repository.branches["main"]
        bank.repository.tag(f"v{version}", commit)
        for reference in self._references if is_built else ():
            bank.world.artifact_signatures.remove(reference)
        release = await bank.release(version, source={"tag": f"v{version}"})
        self._references = (provenance.IMAGE, await provenance.chart_of(bank.world, release))
        built = {"buildDefinition": {"resolvedDependencies": [{"uri": f"git+{URL}", "digest": {"gitCommit": commit}}]}}
        for reference in self._references if is_built else ():
            for kind, predicate in ((SIGNATURE, {}), (SLSA_V1, built)):
                said = signing.statement(reference.rpartition("@")[2], predicateType=kind, predicate=predicate)
                bank.world.artifact_signatures.attach(reference, json.dumps(self.sign(said)).encode())
        assert await bank.deploy(release) == "Succeeded", await bank.world.succeeded_message(f"chg-{release}")

    async def export(self, name: str, *options: str) -> Result:
        result = await self.bank.command("audit", "export", "--to", str(self.folder / name), *options)
        assert result.exit_code == 0, result.output
        return result

    def verify(self, pack: Path | None = None, clone: Path | None = None, key: Path | None = None) -> dict[str, Any]:
        options = "--git", str(clone or self.clone), "--trust", str(key or self.key), "-o", "json"
        result = run(FakeApi(), "audit", "verify-pack", str(pack or self.folder / "pack"), *options)
        told = json.loads(result.stdout)
        assert (told["findings"], result.exit_code) == ([], 1 if told["custody"]["problems"] else 0)
        return told["custody"]

    @property
    def documents(self) -> dict[str, bytes]:
        return {name: content for name, content in self.files.items() if name.startswith("signatures/")}

    def copy_of_clone(self, target: Path) -> Path:
        git(target, "clone", "--quiet", "--mirror", str(self.clone), "copy")
        return target / "copy"


_played: list[Case] = []


@pytest.fixture
async def case(tmp_path_factory: pytest.TempPathFactory) -> Case:
    if not _played:
        made = Case(tmp_path_factory.mktemp("custody"))
        await made.play()
        _played.append(made)
    return _played[0]


def problems(told: dict[str, Any]) -> str:
    return "\n".join(told["problems"])


def test_an_auditor_checks_commits_and_signatures_again_and_learns_what_rests_on_a_word(case: Case) -> None:
    told = case.verify()
    assert (told["problems"], told["exceptions"], told["checkedCommits"], told["checkedDocuments"]) == ([], [], 8, 4)
    assert told["summary"] == "8 commits in 2 deployments, 0 exceptions."
    assert told["links"]["Reviews and branches"].startswith("the connector's word")
    assert "Reviewed" in case.files["custody.csv"].decode()

    unchecked = run(FakeApi(), "audit", "verify-pack", str(case.folder / "pack"))
    text = " ".join(unchecked.stdout.split())
    assert (unchecked.exit_code, "give --git" in text, "give --trust" in text) == (0, True, True)


async def test_without_an_archive_documents_come_from_the_registry_or_are_named_as_missing(case: Case, monkeypatch):
    registry = case.bank.world.artifact_signatures
    monkeypatch.setattr(command, "_registries", lambda *_, **__: registry)
    await case.export("from-registry", *case.period)
    assert case.verify(case.folder / "from-registry")["problems"] == []

    assert "no longer has it" in (await case.export("whole")).stderr, "those of 1.0.0"
    monkeypatch.setattr(registry, "down", True)
    assert "cannot be reached" in (await case.export("down", "--quarter", QUARTER)).stderr
    told = case.verify(case.folder / "down")
    assert ("is missing" in problems(told), told["checkedDocuments"]) == (True, 0)


def test_an_altered_or_missing_document_is_noticed(case: Case, tmp_path: Path) -> None:
    missing, altered, *others = case.documents
    documents = {name: case.documents[name] for name in others} | {altered: case.documents[missing]}
    found = problems(case.verify(forge(case.files, tmp_path / "forged", documents=documents)))
    assert (f"{missing} is missing" in found, f"{altered} was altered" in found) == (True, True)


def test_another_key_is_noticed(case: Case, tmp_path: Path) -> None:
    (tmp_path / "other.pub").write_text(signing.pem(signing.p256()))
    told = case.verify(key=tmp_path / "other.pub")
    assert ("is not signed by a trusted key" in problems(told), told["signers"]) == (True, [])


def test_a_record_that_names_another_commit_than_the_provenance_is_noticed(case: Case, tmp_path: Path) -> None:
    built, claimed = (case.bank.repository.tags[tag] for tag in ("v1.1.0", "v1.2.0"))
    pack = forge(
        case.files, tmp_path / "forged", lambda facts: facts.replace(f'ommit": "{built}"', f'ommit": "{claimed}"')
    )
    assert "differs from its record in stated_commit" in problems(case.verify(pack))


@pytest.mark.parametrize("hidden", ["sam0", "sam2", "kim"])
def test_an_author_whom_the_records_leave_out_is_noticed(case: Case, tmp_path: Path, hidden: str) -> None:
    pack = forge(case.files, tmp_path / "forged", lambda facts: facts.replace(hidden, "dana"))
    assert f"authors whom the records do not name: {hidden}@bank.example" in problems(case.verify(pack))


def test_a_commit_that_the_records_leave_out_is_noticed_despite_replace_refs_and_grafts(case: Case, tmp_path: Path):
    repository, clone = case.bank.repository, case.copy_of_clone(tmp_path)
    last, hidden = repository.pulls[4].merged.commits
    pack = forge(case.files, tmp_path / "forged", lambda facts: facts.replace(f'"{last}", "{hidden}"', f'"{last}"'))
    parent = repository.commits[hidden].parents[0]
    git(clone, "replace", "--graft", last, parent)
    (clone / "info/grafts").write_text(f"{last} {parent}\n")
    assert hidden not in git(clone, "rev-list", last)

    assert "the records list other commits" in problems(case.verify(pack, clone))
    assert case.verify(clone=clone)["problems"] == []


def test_a_moved_or_missing_tag_and_another_history_are_noticed(case: Case, tmp_path: Path) -> None:
    clone, tags = case.copy_of_clone(tmp_path), case.bank.repository.tags
    git(clone, "tag", "--force", "v1.1.0", tags["v1.0.0"])
    git(clone, "tag", "--delete", "v1.2.0")
    git(clone, "branch", "refs/tags/v1.2.0", tags["v1.2.0"])
    found = problems(case.verify(clone=clone))
    assert (f"tag v1.1.0 points to {tags['v1.0.0'][:12]}" in found, "tag v1.2.0 is missing" in found) == (True, True)
    unrelated = case.verify(clone=RealCommits(tmp_path / "other").folder)
    assert ("no clone has commit" in problems(unrelated), unrelated["checkedCommits"]) == (True, 0)


def test_unusable_clones_keys_and_applications_are_refused_with_the_cause(case: Case, tmp_path: Path) -> None:
    git(tmp_path, "clone", "--quiet", "--depth=1", "--branch=v1.2.0", case.clone.as_uri(), "shallow")
    (tmp_path / "empty").mkdir()
    (tmp_path / "private.key").write_text("-----BEGIN ENCRYPTED SIGSTORE PRIVATE KEY-----\n")
    for option, value, cause in (
        ("--git", tmp_path / "shallow", "git fetch --unshallow"),
        ("--git", tmp_path / "empty", "not a git repository"),
        ("--trust", tmp_path / "private.key", "neither a public key"),
        ("--application", "lending", "no deployment of lending"),
    ):
        result = run(FakeApi(), "audit", "verify-pack", str(case.folder / "pack"), option, str(value))
        assert (result.exit_code, cause in " ".join(result.stderr.split())) == (1, True), result.output


@pytest.mark.parametrize(("fact", "is_needed"), [("commit", True), ("attested", True), ("plan", False)])
def test_facts_of_another_shape_cause_no_traceback(case: Case, tmp_path: Path, fact: str, is_needed: bool) -> None:
    def edit(text: str) -> str:
        facts = json.loads(text)
        return json.dumps(facts | {fact: [7]} if "reviewRule" in facts else facts)

    result = run(FakeApi(), "audit", "verify-pack", str(forge(case.files, tmp_path / "forged", edit)), "-o", "json")
    assert (result.exit_code, "cannot read" in result.stderr) == (int(is_needed), is_needed), result.exception


def test_a_key_that_windows_has_saved_works(case: Case, tmp_path: Path) -> None:
    (tmp_path / "key.pub").write_bytes(case.key.read_text().replace("\n", "\r\n").encode("utf-16"))
    assert case.verify(key=tmp_path / "key.pub")["problems"] == []


async def test_builds_are_checked_again_where_no_rule_asks_for_reviews(tmp_path: Path) -> None:
    case = Case(tmp_path)
    await case.install(reviews=None)
    for version in ("1.0.0", "1.1.0"):
        case.bank.repository.change()
        await case.ship(version)
    await case.export("pack", "--archive", str(case.archive))
    told = case.verify()
    assert (told["problems"], [each["kind"] for each in told["exceptions"]]) == ([], ["NotChecked"])


async def test_keyless_signatures_are_checked_with_the_auditors_root_and_their_signer_is_named(tmp_path: Path) -> None:
    case, sigstore = Case(tmp_path), signing.Sigstore()
    identity = {"name": "build", "issuer": signing.ISSUER, "subject": signing.SUBJECT}
    await case.install(trust={"sigstore": {"trustedRoot": sigstore.trusted_root, "identities": [identity]}})
    case.sign = partial(sigstore.bundle, repository=URL, commit=case.bank.repository.change())
    await case.ship("1.0.0")
    await case.export("pack", "--archive", str(case.archive))

    root = tmp_path / "trusted_root.json"
    root.write_text(sigstore.trusted_root)
    told = case.verify(key=root)
    assert (told["problems"], told["signers"]) == ([], [f"{signing.SUBJECT} of {signing.ISSUER}"])
    root.write_text(signing.Sigstore().trusted_root)
    assert len(case.verify(key=root)["problems"]) == 4
    assert f"--trust needs the trusted_root.json for {signing.ISSUER}" in problems(case.verify())
