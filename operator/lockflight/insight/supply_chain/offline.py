"""Checks what the records say about commits and signatures again, with an auditor's own clone and trust."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from lockflight.api.artifacts import ArtifactSignature, CheckedArtifact
from lockflight.api.reviews import tag_ref
from lockflight.api.signatures import PROVENANCE_TYPES, VerifiedSignature
from lockflight.insight.audit.population import RecordedKind
from lockflight.insight.supply_chain.deployments import Commit, Deployment, short
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.common.digests import content_digest
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.supply_chain.artifacts.facts import document_path
from lockflight.policy.supply_chain.git import repository_name
from lockflight.policy.supply_chain.reviews.chain import authors_in
from lockflight.policy.supply_chain.reviews.graph import first_parent_line


@dataclass(frozen=True, slots=True)
class GitCommit:
    """A commit as a clone has it."""

    parents: tuple[str, ...]
    addresses: tuple[str, ...]
    """Of its author and its co-authors."""


class Clone(Protocol):
    """A complete clone. Its answers depend only on the content of commits, and on its tags."""

    def has(self, commit: str) -> bool:
        """Whether it has the commit."""
        ...

    def between(self, base: str, head: str) -> Mapping[str, GitCommit]:
        """All commits that ``head`` has and ``base`` lacks."""
        ...

    def tagged(self, ref: str) -> str | None:
        """The commit to which a tag points; None if there is no such tag."""
        ...


Verifier = Callable[[bytes, str], tuple[Sequence[VerifiedSignature], str]]
"""From a document and a digest: the signatures that are valid, or else what is wrong with the document."""


@dataclass(slots=True)
class Recheck:
    """The result for one kind of link."""

    checked: set[str] = field(default_factory=set)
    """The commits or documents that were compared."""
    problems: list[tuple[Deployment, str]] = field(default_factory=list)
    signers: set[str] = field(default_factory=set)
    """A public root vouches for anybody, so the auditor has to look at these."""


def recheck_commits(deployments: Iterable[Deployment], clones: Sequence[Clone]) -> Recheck:
    """Compare commits, tags, authors, and the commits that were built with the clones."""
    result = Recheck()
    for deployment in deployments:
        revision = deployment.revision
        if revision is None or not (deployment.commits or deployment.refs or _built_commits(deployment)):
            continue
        if (clone := next((each for each in clones if each.has(revision)), None)) is None:
            problems = [f"no clone has commit {revision}: fetch {deployment.repository}, and give it with --git"]
        else:
            result.checked |= {revision, *(commit.id for commit in deployment.commits)}
            problems = [*_range(deployment, revision, clone), *_tags_and_builds(deployment, revision, clone)]
        result.problems += ((deployment, problem) for problem in dict.fromkeys(problems))
    return result


def _range(deployment: Deployment, revision: str, clone: Clone) -> Iterator[str]:
    listed, base, since = [commit.id for commit in deployment.commits], deployment.base, deployment.since
    has_all_parents = all(commit.parents is not None for commit in deployment.commits)
    if listed:
        commits = clone.between(base, revision) if base and clone.has(base) else {}
        if has_all_parents:
            are_same = all(
                each.id in commits and commits[each.id].parents == each.parents for each in deployment.commits
            )
        else:
            line = _first_parents(commits, revision)
            are_same = set(line) <= set(listed) <= commits.keys()
        if not are_same:
            yield f"the records list other commits from {short(base)} to {short(revision)} than the clone has"
            return
        yield from _authors(deployment.commits, commits)
    is_joined = deployment.must_join and not deployment.gap
    if since is None or not is_joined or deployment.first.kind is RecordedKind.ROLLBACK:
        return
    is_dropped = since in deployment.dropped
    if not clone.has(since):
        yield from () if is_dropped else [f"the clone lacks {since}, where the commits begin"]
        return
    added = clone.between(since, revision)
    if unlisted := [
        each for each in (added if has_all_parents else _first_parents(added, revision)) if each not in listed
    ]:
        yield f"the records leave out {join_names(map(short, unlisted))}"
    elif not is_dropped and clone.between(revision, since):
        yield f"{short(since)}, where the commits begin, is not in the history of {short(revision)}"


def _first_parents(commits: Mapping[str, GitCommit], head: str) -> list[str]:
    return first_parent_line(head, lambda sha: commits[sha].parents if sha in commits else None)[0]


def _authors(listed: Sequence[Commit], commits: Mapping[str, GitCommit]) -> Iterator[str]:
    """Report the authors that the clone has and the records lack. Those were not barred from reviewing or deciding."""
    seen = {commit.id for commit in listed}
    for commit in reversed(listed):
        pull, own = commit.merge.pull_request, commits[commit.id]
        unlisted = own.parents[1:] if commit.parents is None else ()
        merged = [name for each in _reach(commits, unlisted, seen) for name in each.addresses]
        # Whoever presses the button is the author of a merge commit.
        addresses = merged if pull and own.parents[1:] else [*own.addresses, *merged]
        named = {name.rpartition("<")[2].removesuffix(">").casefold() for name in authors_in([commit.merge])}
        unnamed = [each for each in dict.fromkeys(addresses) if each.casefold() not in named]
        is_alone = not commit.merge.commits[1:] and not (commit.parents is not None and commit.merge.authors)
        may_be_squashed = pull and is_alone and own.parents[1:] != (pull.head,)
        if may_be_squashed:
            # The server chooses the address of a squashed commit, so it need not occur in the pull request.
            unnamed = [each for each in unnamed if any(BUILT_IN.same(each, name) for name in commit.reviewers)]
        if unnamed:
            yield f"{short(commit.id)} has authors whom the records do not name: {join_names(unnamed)}"


def _reach(commits: Mapping[str, GitCommit], heads: Iterable[str], seen: set[str]) -> Iterator[GitCommit]:
    """The heads and their ancestors, unless they are in ``seen``, to which they are added."""
    pending = list(heads)
    while pending:
        if (commit := pending.pop()) in commits and commit not in seen:
            seen.add(commit)
            pending += commits[commit].parents
            yield commits[commit]


def _tags_and_builds(deployment: Deployment, revision: str, clone: Clone) -> Iterator[str]:
    for ref in (each for each in deployment.refs if each.startswith(tag_ref(""))):
        if (tagged := clone.tagged(ref)) != revision:
            now = f"points to {short(tagged)}" if tagged else "is missing"
            yield f"tag {ref.removeprefix(tag_ref(''))} {now} in the clone, but pointed to {short(revision)}"
    for commit in _built_commits(deployment) - {revision}:
        if not clone.has(commit) or clone.between(revision, commit):
            yield f"a chart or image was built from {short(commit)}, which is not in the history of {short(revision)}"


def _built_commits(deployment: Deployment) -> set[str]:
    return {each.commit for each in deployment.artifacts if each.commit}


def recheck_signatures(deployments: Iterable[Deployment], files: Mapping[str, bytes], verify: Verifier) -> Recheck:
    """Verify each document on which a deployment has relied, and compare what it says with the records."""
    result = Recheck()
    for deployment in deployments:
        for artifact in deployment.artifacts:
            problems = list(_origin(deployment, artifact))
            for sealed in artifact.signatures:
                path = document_path(deployment.first.record.spec.stack, sealed.document)
                result.checked |= files.keys() & {path}
                if problem := _document_problem(files.get(path), sealed, artifact, verify):
                    problems.append(f"{path} {problem}")
                else:
                    result.signers.add(f"key {sealed.key}" if sealed.key else f"{sealed.subject} of {sealed.issuer}")
            result.problems += ((deployment, f"{artifact}: {problem}") for problem in problems)
    return result


def _document_problem(
    document: bytes | None, sealed: ArtifactSignature, artifact: CheckedArtifact, verify: Verifier
) -> str:
    if document is None:
        return "is missing: export the pack on the command line, with --archive"
    if content_digest(document) != sealed.document:
        return "was altered"
    signatures, problem = verify(document, sealed.platform or artifact.digest or "")
    if not signatures:
        return f"{problem}; --trust needs the trusted_root.json for {sealed.issuer}" if sealed.root else problem
    # The auditor's roots have other names than the operator's.
    fields = VerifiedSignature.model_fields.keys() - {"root"}
    differences = ([name for name in fields if getattr(each, name) != getattr(sealed, name)] for each in signatures)
    fewest = min(differences, key=len)
    return f"differs from its record in {', '.join(sorted(fewest))}" if fewest else ""


def _origin(deployment: Deployment, artifact: CheckedArtifact) -> Iterator[str]:
    """Whether the provenance, which is verified with the other documents, names the deployment's source."""
    if artifact.commit is None:
        return
    provenances = (each.origin for each in artifact.signatures if each.predicate_type in PROVENANCE_TYPES)
    origins = {(repository_name(repository or ""), commit) for repository, commit in provenances}
    if (deployment.repository, artifact.commit) not in origins:
        yield f"no provenance names commit {short(artifact.commit)} of {deployment.repository}"
    elif artifact.commit != deployment.revision and artifact.built_for is None:
        yield f"was built from {short(artifact.commit)} instead of {short(deployment.revision)}"
