"""An auditor's own clone and keys confirm the records, or say what differs."""

from types import SimpleNamespace
from typing import Any

import pytest

from lockflight.api.artifacts import ArtifactSignature, CheckedArtifact
from lockflight.api.reviews import Merge, MergedPullRequest, ReviewState
from lockflight.api.signatures import SLSA_V1
from lockflight.insight.audit.population import RecordedKind
from lockflight.insight.supply_chain.deployments import Commit, Deployment
from lockflight.insight.supply_chain.offline import GitCommit, recheck_commits, recheck_signatures
from lockflight.policy.common.digests import content_digest
from lockflight.policy.supply_chain.artifacts.facts import document_path
from tests.unit.insight.chains import chain
from tests.unit.policy.builders import NOW, STACK, digest

A, B, C, D, E, F, UNKNOWN = (letter * 40 for letter in "abcdef0")
ANN, BOB, CID = (f"{name}@example.com" for name in ("ann", "bob", "cid"))
REPOSITORY = "git.example/bank/payments"
(START,) = chain("a")


class Clone:
    """A, B, and E are on the main line. E merges the branch of C and D. F was never merged."""

    commits = {  # noqa: RUF012
        A: GitCommit((), (ANN,)),
        B: GitCommit((A,), (ANN,)),
        C: GitCommit((B,), (CID,)),
        D: GitCommit((C,), (ANN,)),
        E: GitCommit((B, D), (BOB,)),
        F: GitCommit((A,), (ANN,)),
    }

    def has(self, commit: str) -> bool:
        return commit in self.commits

    def _history(self, head: str) -> set[str]:
        return {head}.union(*map(self._history, self.commits[head].parents))

    def between(self, base: str, head: str) -> dict[str, GitCommit]:
        return {each: self.commits[each] for each in sorted(self._history(head) - self._history(base))}

    def tagged(self, ref: str) -> str | None:
        return {"refs/tags/v1": B, "refs/tags/v2": E}.get(ref)


def commit(sha: str, *authors: str, head: str = "", others: Any = (), **fields: Any) -> Commit:
    """With a ``head``, it is that of a pull request by the authors."""
    pull = (
        MergedPullRequest(number=1, branch="main", head=head, merged_at=NOW, opener="ann", authors=authors)
        if head
        else None
    )
    merge = Merge(commits=(sha, *others), authors=fields.pop("own", () if head else authors), pull_request=pull)
    return Commit(sha, merge, ReviewState.REVIEWED, **fields)


def whole(sha: str, *authors: str) -> Commit:
    return commit(sha, *(authors or Clone.commits[sha].addresses), parents=Clone.commits[sha].parents)


def deployment(*commits: Commit, kind: RecordedKind = RecordedKind.DEPLOYMENT, **fields: Any) -> Deployment:
    given = {"revision": commits[0].id if commits else E, "since": A, "base": A, "repository": REPOSITORY, **fields}
    return Deployment(starts=(SimpleNamespace(kind=kind, record=START),), is_deployed=True, commits=commits, **given)


def built(sha: str | None, *signatures: ArtifactSignature, **fields: Any) -> tuple[CheckedArtifact]:
    return (
        CheckedArtifact(kind="Image", name="app", digest=digest("image"), commit=sha, signatures=signatures, **fields),
    )


MERGE, FIRST = commit(E, ANN, f"Cid <{CID.upper()}>", head=D), commit(B, ANN)
OTHER_COMMITS, UNNAMED = "list other commits", "authors whom the records do not name"


@pytest.mark.parametrize(
    ("recorded", "phrase"),
    [
        pytest.param(deployment(MERGE, FIRST, refs=("refs/heads/main", "refs/tags/v2")), "", id="first parents"),
        pytest.param(deployment(*map(whole, (E, D, C, B))), "", id="all parents"),
        pytest.param(deployment(FIRST, revision=None), "", id="no source"),
        pytest.param(deployment(revision=UNKNOWN), "", id="nothing is recorded about it"),
        pytest.param(deployment(FIRST, revision=UNKNOWN), "no clone has commit", id="not in the clone"),
        pytest.param(deployment(MERGE), OTHER_COMMITS, id="a commit of the line is left out"),
        pytest.param(deployment(FIRST, commit(F, ANN)), OTHER_COMMITS, id="one is made up"),
        pytest.param(deployment(whole(B), whole(F)), OTHER_COMMITS, id="one with its parents is made up"),
        pytest.param(deployment(whole(C), commit(B, ANN, parents=(F,))), OTHER_COMMITS, id="other parents"),
        pytest.param(deployment(whole(C), FIRST), "", id="only some have their parents"),
        pytest.param(deployment(FIRST, base=UNKNOWN), OTHER_COMMITS, id="an unknown base"),
        pytest.param(deployment(FIRST, base=None), OTHER_COMMITS, id="no base"),
        pytest.param(deployment(MERGE, base=B), "leave out bbbbbbb", id="they begin too late"),
        pytest.param(deployment(*map(whole, (E, D, B))), "leave out ccccccc", id="a merged commit is left out"),
        pytest.param(deployment(MERGE, base=B, gap="too many"), "", id="a gap is on record"),
        pytest.param(deployment(MERGE, base=B, must_join=False), "", id="no rule asks for all"),
        pytest.param(deployment(MERGE, base=B, kind=RecordedKind.ROLLBACK), "", id="a rollback"),
        pytest.param(deployment(MERGE, base=B, since=None), "", id="nothing ran before"),
        pytest.param(deployment(FIRST, since=UNKNOWN), "the clone lacks", id="what ran is unknown"),
        pytest.param(deployment(FIRST, since=UNKNOWN, dropped=(UNKNOWN,)), "", id="but was dropped"),
        pytest.param(deployment(FIRST, since=F), "is not in the history", id="what ran is not contained"),
        pytest.param(deployment(FIRST, since=F, dropped=(F,)), "", id="and that is on record"),
        pytest.param(
            deployment(commit(E, ANN, CID, head=D, others=(F,)), commit(B, BOB, head=F, own=(BOB,))),
            "",
            id="an old record of a squash",
        ),
        pytest.param(deployment(whole(E), gap="too many"), "", id="no authors of commits that are not listed"),
        pytest.param(deployment(commit(E, CID, head=D), FIRST), f"do not name: {ANN}", id="the head of the branch"),
        pytest.param(deployment(commit(B, BOB)), UNNAMED, id="another author"),
        pytest.param(deployment(commit(E, ANN, head=D), FIRST), f"do not name: {CID}", id="one on the merged branch"),
        pytest.param(deployment(commit(E, ANN, CID), FIRST), f"do not name: {BOB}", id="who merged without a request"),
        pytest.param(deployment(whole(E), whole(D), whole(C, BOB), whole(B)), "ccccccc has authors", id="named once"),
        pytest.param(deployment(commit(B, BOB, head=F)), "", id="the server chose the address of a squash"),
        pytest.param(deployment(commit(B, BOB, head=F, reviewers=(CID, ANN))), UNNAMED, id="but not a reviewer's"),
        pytest.param(deployment(commit(B, BOB, head=F, others=(F,))), UNNAMED, id="a rebase is no squash"),
        pytest.param(deployment(commit(B, BOB, head=F, own=(BOB,), parents=(A,))), UNNAMED, id="its authors were read"),
        pytest.param(deployment(commit(B, BOB, head=F, parents=(A,))), "", id="they were not"),
        pytest.param(deployment(refs=("refs/tags/v1",), since=None), "points to bbbbbbb", id="a moved tag"),
        pytest.param(deployment(refs=("refs/tags/v3",), since=None), "is missing", id="a deleted tag"),
        pytest.param(deployment(artifacts=built(C) + built(None), since=None), "", id="built from its history"),
        pytest.param(deployment(artifacts=built(F), since=None), "built from fffffff", id="from a branch"),
        pytest.param(deployment(artifacts=built(UNKNOWN), since=None), "built from 0000000", id="from elsewhere"),
    ],
)
def test_the_clone_confirms_the_commits(recorded: Deployment, phrase: str) -> None:
    problems = [
        text for _, text in recheck_commits([recorded], [SimpleNamespace(has=lambda _: False), Clone()]).problems
    ]
    assert [phrase in text for text in problems] == ([True] if phrase else []), problems


def test_only_compared_commits_count_as_checked() -> None:
    recorded = [deployment(MERGE, FIRST), deployment(revision=C, refs=("refs/heads/main",)), deployment(revision=F)]
    assert recheck_commits(recorded, [Clone()]).checked == {E, B, C}


DOCUMENT = b"the signed document"
PATH = document_path(STACK, content_digest(DOCUMENT))
BY_KEY = ArtifactSignature(document=content_digest(DOCUMENT), predicate_type="signature", key=digest("key"))
PROVENANCE = ArtifactSignature(
    document=BY_KEY.document,
    predicate_type=SLSA_V1,
    root="public",
    issuer="github",
    subject="ci",
    repository=f"https://{REPOSITORY}",
    commit=E,
)


def recheck(artifacts: Any, files: Any = None, valid: Any = None, subject: str = digest("image")) -> Any:
    """The auditor's trust finds the ``valid`` signatures for the digest ``subject``; by default, the recorded ones."""
    found = artifacts[0].signatures if valid is None else valid

    def verify(_: bytes, asked: str) -> Any:
        return (found if asked == subject else ()), "is not signed by your keys"

    return recheck_signatures([deployment(artifacts=artifacts)], {PATH: DOCUMENT} if files is None else files, verify)


@pytest.mark.parametrize(
    ("artifacts", "given", "phrase"),
    [
        pytest.param(built(E, PROVENANCE), {}, "", id="as recorded"),
        pytest.param(built(E, PROVENANCE), {"valid": [BY_KEY, PROVENANCE.with_fields(root="mine")]}, "", id="own root"),
        pytest.param(built(None, BY_KEY.with_fields(platform=digest("arm"))), {"subject": digest("arm")}, "", id="arm"),
        pytest.param(built(None, BY_KEY), {"files": {}}, "--archive", id="no document"),
        pytest.param(built(None, BY_KEY), {"files": {PATH: b"other"}}, "was altered", id="another document"),
        pytest.param(built(None, BY_KEY), {"valid": []}, "by your keys$", id="another key"),
        pytest.param(built(E, PROVENANCE), {"valid": []}, "trusted_root.json for github", id="no root"),
        pytest.param(
            built(E, PROVENANCE), {"valid": [PROVENANCE.with_fields(subject="eve")]}, "in subject$", id="signer"
        ),
        pytest.param(built(F, PROVENANCE), {}, "no provenance names", id="another commit"),
        pytest.param(built(E, PROVENANCE.with_fields(repository=None)), {}, "no provenance names", id="no repository"),
        pytest.param(
            built(E, PROVENANCE.with_fields(predicate_type="signature")), {}, "no provenance", id="no provenance"
        ),
        pytest.param(built(C, PROVENANCE.with_fields(commit=C)), {}, "instead of eeeeeee", id="an older build"),
        pytest.param(built(C, PROVENANCE.with_fields(commit=C), built_for="payments-1.0.0"), {}, "", id="a reused one"),
    ],
)
def test_the_auditors_trust_confirms_the_signatures(artifacts: Any, given: Any, phrase: str) -> None:
    problems = [f"{text}$" for _, text in recheck(artifacts, **given).problems]
    assert [phrase in text for text in problems] == ([True] if phrase else []), problems


def test_the_signers_of_valid_documents_are_listed() -> None:
    result = recheck(built(E, PROVENANCE, BY_KEY))
    assert (result.signers, result.checked) == ({f"key {BY_KEY.key}", "ci of github"}, {PATH})
    without = recheck(built(None, BY_KEY), {"report.md": b""})
    assert without.signers == without.checked == set()
