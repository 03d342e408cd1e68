"""Finds pull requests into other branches that bring changes of the release's branch, and undo them. See ADR 0304."""

from collections.abc import Mapping, Sequence
from functools import partial

from lockflight.api.reviews import Merge
from lockflight.connector.commit_reading import NOT_MERGED, LastingError, Questions
from lockflight.policy.source.ancestry import Ancestry, head_before, merged_head
from lockflight.ports.git_servers import Commit


async def find_undoing(
    questions: Questions,
    merges: Sequence[Merge],
    commits: Mapping[str, Commit],
    branches: Sequence[str],
    *,
    continues_branch: bool,
) -> tuple[str, ...]:
    """Their merge commits, also where the server cannot tell. Raises PortError.

    ``branches`` contain the release. ``continues_branch``: it is known that they have contained what runs, too.
    """
    candidates = [
        (merge, base, head)
        for merge in merges
        if merge.pull_request and any(branch != merge.pull_request.branch for branch in branches)
        if (base := head_before(merge)) and (head := merged_head(merge)) and head in commits
    ]
    if not candidates:
        return ()
    ancestry, logged = Ancestry(merges), list[str]()
    # After a fast-forward, the first parents are those of another branch.
    for branch in branches:
        try:
            logged += await questions.ask(partial(questions.server.heads, questions.repository, branch, commits))
        except LastingError:
            continues_branch = True
    continues_branch = continues_branch or any(head not in commits for head in logged)
    earlier, found = {*logged, *map(head_before, ancestry.line.values())} - {*ancestry.ends}, []
    revision = commits[questions.request.revision]
    result = revision.parents[-1] if revision.sha == NOT_MERGED else revision.sha
    for merge, base, head in candidates:
        # A branch that was cut after the pull request has lost nothing.
        has_ends = continues_branch or merge.commits[0] not in ancestry.line
        shared = [*ancestry.shared(base, head, (*earlier, *(ancestry.ends if has_ends else ())))]
        cut = commits[head] if has_ends and head in merge.commits and base not in commits else None
        try:
            is_kept = await questions.ask(partial(_keeps, questions, base, shared, (head, result), cut))
        except LastingError:
            is_kept = False
        found += [] if is_kept else [merge.commits[0]]
    return tuple(found)


async def _keeps(
    questions: Questions, base: str, shared: Sequence[str], results: tuple[str, str], cut: Commit | None
) -> bool:
    """Whether the pull request keeps what ``shared`` add to its base, or the release has it again.

    ``cut`` is the head of a fast-forward that may have begun with commits that run.
    """
    server, repository = questions.server, questions.repository
    if cut and (pull := await server.pull_request(repository, cut)) and base in pull.commits:
        if pull.onto is None:
            return False
        base, shared = pull.onto, (*shared, base)
    keeps = partial(server.keeps_changes, repository, base)
    return all([await keeps(commit, results[0]) or await keeps(commit, results[1]) for commit in shared])
