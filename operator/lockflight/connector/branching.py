"""Decides why a release lacks commits of the release that runs: another branch, which is fine, or a force push.

For example, a hotfix from ``release/1.2`` runs, and the next release comes from ``main``. That is only harmless if both
branches parted at a reviewed commit, and not in the middle of a pull request, whose reviewers saw only its end.

Here, ``since`` is the commit that runs, ``dropped`` are the commits of its history that the new release lacks, and
``base`` is a merge base of both. ``questions`` asks the Git server. A branch's own commits are its first parents.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from functools import partial

from lockflight.api.reviews import SourceReading, branch_ref
from lockflight.connector.commit_reading import LastingError, Questions, parents_in
from lockflight.policy.supply_chain.git import is_pattern, matches_branch
from lockflight.policy.supply_chain.reviews.graph import first_parent_line, walk
from lockflight.ports.git_servers import Commit


def branches_of(reading: SourceReading) -> list[str]:
    """Return the branches that the server has confirmed to contain the release's commit."""
    return [ref.removeprefix(branch_ref("")) for ref in reading.refs if ref.startswith(branch_ref(""))]


async def is_branching(
    questions: Questions,
    reading: SourceReading,
    others: Sequence[SourceReading],
    since: str,
    dropped: Mapping[str, Commit],
) -> bool:
    """Whether the dropped commits are merely on another branch where reviews count. Raises PortError.

    ``reading`` is what the server has said about the new release, and ``others`` about the application's other ones.
    """
    server, repository, counted = questions.server, questions.repository, questions.request.branches
    for branch in branches_of(reading):
        released = {each.revision for each in others if each.revision in dropped and branch in branches_of(each)}
        for commit in released:
            if not await server.contains(repository, branch, commit):
                return False
    earlier = (branch for each in others if each.revision == since for branch in branches_of(each))
    candidates = (*earlier, *branches_of(reading), *(each for each in counted if not is_pattern(each)))
    for branch in dict.fromkeys(candidates):
        if matches_branch(branch, counted) and await server.contains(repository, branch, since):
            bases = await server.merge_bases(repository, reading.revision, since)
            try:
                are_whole = [await questions.ask(partial(_is_whole, questions, base, since, dropped)) for base in bases]
            except LastingError:
                return False
            return bool(bases) and all(are_whole)
    return False


async def _is_whole(questions: Questions, base: str, since: str, dropped: Mapping[str, Commit]) -> bool:
    """Whether ``base`` is a finished state of a branch, and not an unreviewed one from the middle of a pull request.

    There are three such cases: ``base`` is an own commit of the running branch, that branch has merged a pull request
    whose head is ``base``, or ``base`` is the result of a pull request into a branch where reviews count.
    """
    server, repository = questions.server, questions.repository
    line = first_parent_line(since, parents_in(dropped))[0]
    end = next(iter(dropped[line[-1]].parents), None)
    if end == base:
        is_in_rebase = await _is_in_rebase(questions, base, dropped)
        return not is_in_rebase and not await _is_in_merged_branch(questions, base, line, dropped)
    for child in (dropped[sha] for sha in line if base in dropped[sha].parents[1:]):
        if (pull := await server.pull_request(repository, child)) and pull.head == base and pull.is_merged_unchanged:
            return True
    if end is None or (commit := (await server.between(repository, end, base)).get(base)) is None:
        return False
    pull = await server.pull_request(repository, commit)
    return pull is not None and matches_branch(pull.base_branch, questions.request.branches)


async def _is_in_rebase(questions: Questions, base: str, dropped: Mapping[str, Commit]) -> bool:
    """Whether ``base`` is in the middle of a rebased pull request, which is only known by its newest commit."""
    children: dict[str, list[Commit]] = defaultdict(list)
    for commit in dropped.values():
        for parent in commit.parents[:1]:
            children[parent].append(commit)
    pending = children[base]
    while pending:
        pull = await questions.server.pull_request(questions.repository, commit := pending.pop())
        if pull is None:
            pending += children[commit.sha]
        elif base in pull.commits:
            return True
    return False


async def _is_in_merged_branch(
    questions: Questions, base: str, line: Sequence[str], dropped: Mapping[str, Commit]
) -> bool:
    """Whether ``base`` is an inner commit of a pull request that only looks like an own commit of the running branch.

    ``line`` has the first parents of the running commit. A merge that somebody pushes can swap the parents, and so lead
    that line through a feature branch. The first loop looks for a pull request that brought ``base`` without ending
    there, and the second for a merge on the line that the server did not make.
    """
    server, repository = questions.server, questions.repository
    descendants, is_brought = {base}, False
    for sha in reversed(walk(line[0], parents_in(dropped))[0]):
        commit = dropped[sha]
        if descendants.isdisjoint(commit.parents):
            continue
        descendants.add(sha)
        if commit.parents[0] not in descendants and (pull := await server.pull_request(repository, commit)):
            is_brought = pull.head != base and pull.head_branch not in questions.request.branches
            if is_brought:
                break
    for commit in (dropped[sha] for sha in line if is_brought and dropped[sha].parents[1:]):
        pull = await server.pull_request(repository, commit)
        if pull is None or not pull.is_merged_unchanged:
            return True
    return False
