"""Finds out how each commit in a range came to its branch: by which pull request, or by a direct push.

Each answer is a ``Merge``, which is stored in the release's status for gate Evidence to judge. The server is only asked
about commits that may be merges, not about those that a pull request has "brought" along. The "history" is what earlier
releases have stored, the "revision" is the release's commit, and a "line" is a chain of first parents.
"""

from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from lockflight.api.reviews import (
    MAX_PEOPLE,
    MAX_REFS,
    CodeReview,
    Merge,
    MergedPullRequest,
    SourceRequest,
)
from lockflight.connector.basic_server import BasicServer
from lockflight.policy.supply_chain.git import is_pattern, matches_branch
from lockflight.policy.supply_chain.reviews.ancestry import head_before
from lockflight.policy.supply_chain.reviews.approval import is_exempt_author
from lockflight.policy.supply_chain.reviews.chain import CommitHistory
from lockflight.policy.supply_chain.reviews.graph import first_parent_line, walk
from lockflight.ports.errors import BusyError, GoneError, PortError
from lockflight.ports.git_servers import (
    Author,
    Commit,
    Heads,
    PullRequest,
    ReadsAllCommits,
    Repository,
    TooLongError,
    UnprocessableError,
)
from lockflight.ports.tickets import LoginError

_MAX_NAME: Final = 150
_MAX_PROBLEM: Final = 300
NOT_MERGED: Final = "0" * 40
"""Stands for the merge commit of an open pull request."""
_FINAL: Final = (TooLongError, UnprocessableError)
_TOO_MANY_PEOPLE: Final = f"more than {MAX_PEOPLE} people"


class LastingError(TooLongError):
    """The server answers, but not this question. Like a list that is too long, that is a fact to store."""


class GivenUpError(LastingError):
    """A request has kept failing for a long time, although the server does not say that it always will."""


class Questions:
    """Asks the Git server about one repository, and tells errors that will pass from those that last."""

    def __init__(
        self, server: ReadsAllCommits, repository: Repository, request: SourceRequest, *, gives_up: bool
    ) -> None:
        """Without ``gives_up``, an error lasts only if the server says so."""
        self.server, self.repository, self.request, self._gives_up = server, repository, request, gives_up

    async def ask[T](self, question: Callable[[], Awaitable[T]]) -> T:
        """Return the answer to ``question``. Raises LastingError, or another PortError if a retry may help."""
        try:
            return await question()
        except PortError as error:
            if not self._may_last(error):
                raise
        # If this fails too, the whole server is at fault.
        await self.server.branch(self.repository, self.repository.default_branch)
        try:
            return await question()
        except PortError as error:
            if not self._may_last(error):
                raise
            raise (LastingError if isinstance(error, _FINAL) else GivenUpError)(str(error)) from error

    def _may_last(self, error: PortError) -> bool:
        return isinstance(error, _FINAL) or (self._gives_up and not isinstance(error, (BusyError, LoginError)))


class CommitReader:
    """Reads one range of commits, from the revision back to the commit that runs."""

    def __init__(
        self,
        questions: Questions,
        commits: Mapping[str, Commit],
        history: CommitHistory,
        newest: PullRequest | None = None,
    ) -> None:
        """``newest`` is the pull request of the revision, if the server cannot be asked about that."""
        self._newest = newest
        self._questions, self._commits, self._history = questions, commits, history
        self._server, self._repository, self._request = questions.server, questions.repository, questions.request
        self._to_ask = {self._request.revision}
        """The commits to ask the server about. The others came in with a pull request from a feature branch."""
        self._branches: dict[str, set[str]] = defaultdict(set)
        """By commit: the branches where reviews count that have it as a first parent."""
        self._line = set(first_parent_line(self._request.revision, parents_in(commits))[0])
        self._own_branches: set[str] = set()
        self._unfollowed: dict[str, str] = {}
        """The branches that the rules name, each with the commit after which it is read when it is needed."""
        self._heads: dict[str, set[str]] = {}
        """By a branch that the rules name: the commits at which it has pointed."""
        self._in_fast_forward: set[str] = set()
        self._updates: set[str] = set()
        self._pushers: dict[str, str] = {}
        self._unread_branch: str | None = None
        """Why the commits that pull requests have brought may be direct pushes to a branch where reviews count."""
        self._stored_pulls: dict[str, set[str]] = defaultdict(set)
        """By commit: the merge commits of the stored pull requests that may have brought it."""
        self._recalled: set[str] = set()
        self._unlisted: dict[str, set[str]] = defaultdict(set)
        """By commit: the branches whose first parents the server does not tell, and may include it."""

    async def merges(self, since: str, own_branches: Sequence[str]) -> AsyncIterator[Merge]:
        """Yield the merges that the history lacks, newest first, back to the commit ``since``.

        ``own_branches`` are the branches that contain the revision.
        """
        self._own_branches = set(own_branches)
        self._unfollowed = {branch: since for branch in self._request.branches if not is_pattern(branch)}
        if any(commit.parents[1:] for commit in self._commits.values()):
            await self._follow_branches()
        done: set[str] = set()
        for sha in walk(self._request.revision, parents_in(self._commits))[0]:
            if sha in done:
                continue
            is_asked = sha in self._to_ask and sha not in self._in_fast_forward
            doubt = None if is_asked and sha in self._line else await self._doubt(sha)
            merge = self._stored(sha, is_asked=is_asked or doubt is not None)
            if merge is None:
                merge = await self._read(self._commits[sha], doubt, is_asked=is_asked)
                yield merge
            elif merge.pull_request and sha == merge.commits[0]:
                for parent in self._commits[sha].parents[0 if merge.onto else 1 :]:
                    self._stored_pulls[parent].add(sha)
            for parent in () if is_asked else self._commits[sha].parents:
                self._stored_pulls[parent] |= self._stored_pulls[sha]
            if merge.pull_request:
                done.update(merge.commits[merge.commits.index(sha) :])
            if is_asked:
                await self._follow_parents(merge, self._commits[sha])
            self._pass_on_unlisted(merge, self._commits[sha])

    async def _doubt(self, sha: str) -> str | None:
        """Return why a commit that a merge has brought may really be a direct push to a branch where reviews count."""
        for branch in sorted(self._unlisted[sha]):
            with suppress(LastingError):
                if not await self._questions.ask(partial(self._server.contains, self._repository, branch, sha)):
                    continue
            return f"it may have been pushed to {branch}, whose commits this GitServer does not list"[:_MAX_PROBLEM]
        return None

    def _pass_on_unlisted(self, merge: Merge, commit: Commit) -> None:
        """Pass the branches with unknown commits on to the parents, except into a pull request's own commits."""
        branches, pull = self._unlisted[commit.sha], merge.pull_request
        for parent in (*(merge.parents or ()), *filter(None, [merge.onto])) if pull else commit.parents:
            self._unlisted[parent] |= branches - {pull.branch} if pull and parent != head_before(merge) else branches

    def _stored(self, sha: str, *, is_asked: bool) -> Merge | None:
        """Return the stored merge of the commit, unless it is incomplete and has to be read again."""
        merge = self._history.stored(sha)
        if merge is None or self._history.has_read(sha):
            return merge
        if merge.pull_request is not None:
            return merge if not is_asked or matches_branch(merge.pull_request.branch, self._request.branches) else None
        return None if is_asked or self._unread_branch or merge.problem or merge.branches or merge.pusher else merge

    async def _follow_branches(self) -> None:
        for branch, since in list(self._unfollowed.items()):
            await self._follow_branch(branch, since)
            del self._unfollowed[branch]

    async def _follow_branch(self, branch: str, since: str) -> None:
        """Mark the branch's own commits after the commit ``since``, each of which needs a pull request of its own."""
        if isinstance(self._server, BasicServer):
            self._unlisted[self._request.revision] |= {branch} - self._own_branches
            return

        async def commits_of_branch() -> tuple[str | None, Mapping[str, Commit]]:
            head = await self._server.branch(self._repository, branch)
            if head == self._request.revision:
                return head, self._commits
            return head, await self._server.between(self._repository, since, head) if head else {}

        try:
            head, commits = await self._questions.ask(commits_of_branch)
        except (LastingError, GoneError) as error:
            if branch not in self._own_branches:
                problem = f"it may have been pushed to {branch}, which cannot be read: {error}"
                self._unread_branch = problem[:_MAX_PROBLEM]
            return
        if head is None or commits.keys().isdisjoint(self._commits):
            return
        # Once it has caught up with another branch by a fast-forward, its first parents are those of that branch.
        logged = Heads()
        with suppress(LastingError):
            logged = await self._questions.ask(partial(self._server.heads, self._repository, branch, commits))
        heads = _lasting_heads((head, *logged.commits), commits)
        self._heads[branch] = set(heads)
        for each in heads:
            if branch not in self._branches[each]:
                self._follow_line(each, commits, branch)

    async def _inherited(self, line: Sequence[str], target: str) -> Sequence[str]:
        """Return the oldest commits of a fast-forward into ``target`` that another branch already had.

        For example, a feature branch is cut from develop and fast-forwarded into main. It carries develop's commits
        along, and each of those still has to show how it came to develop.
        """
        await self._follow_branches()
        for index, sha in enumerate(line[1:], 1):
            for branch in (self._branches[sha] & self._heads.keys()) - {target}:
                if sha in self._heads[branch] or branch not in self._branches[line[0]]:
                    return line[index:]
        return ()

    def _follow_line(self, head: str, commits: Mapping[str, Commit], branch: str) -> None:
        for sha in first_parent_line(head, parents_in(commits))[0]:
            self._to_ask.add(sha)
            self._branches[sha].add(branch)

    async def _follow_parents(self, merge: Merge, commit: Commit) -> None:
        """Note which of the older commits have to be asked about."""
        pull = merge.pull_request
        if pull is None:
            self._to_ask.update(commit.parents[:1] if merge.problem else commit.parents)
            return
        self._to_ask.update([merge.onto] if merge.onto else (merge.parents or ())[:1])
        if pull.source and matches_branch(pull.source, self._request.branches):
            self._follow_line(pull.head, self._commits, pull.source)
        elif merge.onto:
            line = first_parent_line(commit.sha, parents_in(self._commits))[0]
            line = line[: line.index(merge.onto)] if merge.onto in line else line
            self._in_fast_forward |= set(line) - set(await self._inherited(line, pull.branch))

    async def _read(self, commit: Commit, doubt: str | None, *, is_asked: bool) -> Merge:
        if doubt is not None:
            merge = await self._ask(commit)
            counts = merge.pull_request and matches_branch(merge.pull_request.branch, self._request.branches)
            return merge if counts else self._unasked(commit).with_fields(problem=doubt)
        return await self._ask(commit) if is_asked else await self._brought(commit)

    async def _brought(self, commit: Commit) -> Merge:
        """Return the entry for a commit that came in with a pull request, and so needs none of its own."""
        try:
            for sha in sorted(self._stored_pulls[commit.sha] - self._recalled):
                await self._questions.ask(partial(self._recall, self._commits[sha]))
        except LastingError as error:
            return self._unasked(commit).with_fields(problem=str(error)[:_MAX_PROBLEM])
        merge = self._unasked(commit)
        return merge.with_fields(problem=merge.problem or self._unread_branch)

    async def _recall(self, commit: Commit) -> None:
        """Read a stored pull request again, because its stored form does not say who pushed which commit."""
        if (pull := await self._server.pull_request(self._repository, commit)) is not None:
            self._note_pushes(pull)
        self._recalled.add(commit.sha)

    def _note_pushes(self, pull: PullRequest) -> None:
        self._updates.update(pull.updates)
        self._pushers.update(pull.earlier_pushers)

    def _unasked(self, commit: Commit) -> Merge:
        """Return an entry with only the commit's parents and authors, without asking the server."""
        pusher = self._pushers.get(commit.sha)
        authors = names_of((*commit.authors, *([Author("", pusher)] if pusher else ())))
        return Merge(
            commits=(commit.sha,),
            parents=commit.parents,
            authors=authors[:MAX_PEOPLE],
            clean=commit.sha in self._updates or None,
            problem=_TOO_MANY_PEOPLE if len(authors) > MAX_PEOPLE else None,
        )

    async def _ask(self, commit: Commit) -> Merge:
        try:
            return await self._questions.ask(partial(self._merge, commit))
        except LastingError as error:
            return self._unasked(commit).with_fields(problem=str(error)[:_MAX_PROBLEM])

    async def _merge(self, commit: Commit) -> Merge:
        """Return the merge that ends with the commit: its pull request, or else a direct push.

        A pull request stands for all the commits that it has put on the branch in a row, such as rebased ones. If those
        have histories of their own, it only stands for the newest, and the others are listed and judged apart.
        """
        # The server cannot be asked about this one, for example because it is not merged yet.
        is_given = self._newest is not None and commit.sha == self._request.revision
        pull = self._newest if is_given else await self._server.pull_request(self._repository, commit)
        # A pull request into another repository, or one that ends with another commit, says nothing about this one.
        if pull is None or pull.base_repository_id != self._repository.id or pull.merge_commit != commit.sha:
            return await self._pushed(commit)
        line: list[Commit] = []
        while (sha := line[-1].parents[0] if line else commit.sha) in self._commits and sha in pull.commits:
            line.append(self._commits[sha])
            if not line[-1].parents:
                break
        line = line or [commit]
        is_from_review_branch = matches_branch(pull.head_branch, self._request.branches)
        has_merges = any(each.parents[1:] for each in line)
        # The commits of such a fast-forward have histories of their own.
        is_split = (line[1:] and has_merges) or await self._may_carry_a_branch(pull, [each.sha for each in line])
        # The pull request may have begun before this range, and a longer range reuses what is stored.
        onto = (pull.onto or next(iter(line[-1].parents), None)) if is_split else None
        own = line[:1] if is_split else line
        # The author of a merge that the server has made is whoever pressed the button, often the reviewer.
        is_by_server = pull.is_merged_unchanged and commit.sha != pull.head
        names_authors = not is_by_server and (is_split or has_merges or not pull.is_merged_unchanged)
        # A clean merge has no changes of its own, which can excuse a missing review. Finding that out takes a request,
        # so it is only asked if the merge may merely carry commits that are judged apart.
        may_only_carry = is_from_review_branch or not pull.reviews or pull.head not in self._commits
        is_clean = pull.is_clean_merge or (
            (may_only_carry or pull.head in self._to_ask) and await self._is_clean(own[-1])
        )
        self._note_pushes(pull)
        # Whoever has first pushed the commit to another branch counts as one of its authors.
        pushers = [Author("", account) for sha, account in pull.earlier_pushers.items() if sha == commit.sha]
        authors = names_of((*(author for each in own for author in each.authors), *pushers)) if names_authors else ()
        return Merge(
            commits=tuple(each.sha for each in own),
            parents=own[-1].parents,
            onto=onto,
            authors=_limited(authors),
            pull_request=_facts(pull),
            # This is only needed if the pull request went into a branch where reviews do not count.
            branches=None if matches_branch(pull.base_branch, self._request.branches) else self._branches_of(commit),
            clean=is_clean or None,
        )

    async def _may_carry_a_branch(self, pull: PullRequest, line: Sequence[str]) -> bool:
        """Whether ``pull`` is a fast-forward that may include commits that run, or of a branch where reviews count."""
        if pull.head != line[0] or not pull.commits[1:]:
            return False
        if len(line) < len(pull.commits) or matches_branch(pull.head_branch, self._request.branches):
            return True
        return bool(await self._inherited(line, pull.base_branch) or self._unread_branch)

    async def _pushed(self, commit: Commit) -> Merge:
        merge = self._unasked(commit)
        merge = merge.with_fields(branches=self._branches_of(commit), clean=await self._is_clean(commit) or None)
        is_by_bots = merge.authors and all(is_exempt_author(name, self._request.exempt) for name in merge.authors)
        pushed = await self._server.pushed_files(self._repository, commit) if is_by_bots else None
        if pushed is None or any(len(path) > _MAX_NAME for path in pushed.paths):
            return merge
        return merge.with_fields(pusher=pushed.account[:_MAX_NAME], files=pushed.paths)

    def _branches_of(self, commit: Commit) -> tuple[str, ...] | None:
        implied = self._own_branches if commit.sha in self._line else set()
        return tuple(sorted(self._branches[commit.sha] - implied))[:MAX_REFS] or None

    async def _is_clean(self, commit: Commit) -> bool:
        return bool(commit.parents[1:]) and await self._server.is_clean_merge(self._repository, commit)


def _lasting_heads(heads: Iterable[str], commits: Mapping[str, Commit]) -> list[str]:
    """Return the commits at which a branch has pointed, newest first, without those that a force push has removed."""
    lasting: list[str] = []
    for head in (each for each in heads if each in commits):
        later = lasting[-1] if lasting else head
        if head in commits[later].parents or head in walk(later, parents_in(commits), {head})[1]:
            lasting.append(head)
    return lasting


def parents_in(commits: Mapping[str, Commit]) -> Callable[[str], Sequence[str] | None]:
    """Return a function that gives a commit's parents, or None outside ``commits``, for walks through the graph."""
    return lambda sha: commits[sha].parents if sha in commits else None


def _facts(pull: PullRequest) -> MergedPullRequest:
    """Return the pull request in its stored form, with the last decision of each account before the merge."""
    latest = {review.account.casefold(): review for review in pull.reviews if review.at <= pull.merged_at}
    reviews = tuple(
        CodeReview(
            by=review.account[:_MAX_NAME],
            decision=review.decision.value,
            at=review.at.replace(microsecond=0),
            lacks_write_access=not review.can_write or None,
            for_other_head=review.commit not in (None, pull.head) or None,
            same_changes=review.is_for_same_changes or None,
        )
        for review in latest.values()
        if review.account
    )
    earlier_pushers = [Author("", account) for account in pull.earlier_pushers.values()]
    pushers = names_of(earlier_pushers)
    return MergedPullRequest(
        number=pull.number,
        branch=pull.base_branch[:320],
        source=pull.head_branch[:320] if pull.head_branch else None,
        head=pull.head,
        merged_at=pull.merged_at.replace(microsecond=0),
        merged_by_hand=not pull.is_merged_unchanged or None,
        opener=pull.opener[:_MAX_NAME] or "(deleted)",
        authors=_limited(names_of((*pull.authors, *earlier_pushers))),
        co_authors=_limited(tuple(name for name in names_of(pull.co_authors) if name not in pushers)) or None,
        pushers=None if pull.pushers is None else _limited(tuple(each[:_MAX_NAME] for each in pull.pushers)),
        pushed_at=pull.last_push.replace(microsecond=0) if pull.last_push else None,
        reviews=_limited(reviews),
    )


def names_of(authors: Iterable[Author]) -> tuple[str, ...]:
    """Return the authors as ``NAME <EMAIL>``, with the account in place of the name, which anybody can choose."""

    def name(author: Author) -> str:
        address = "".join(each for each in author.email if each.isprintable() and each not in "<> ")[:_MAX_NAME]
        account = (author.account or "")[:_MAX_NAME]
        return f"{account} <{address}>" if account and address else account or address

    with_account_first = sorted(authors, key=lambda author: author.account is None)
    return tuple(dict.fromkeys(filter(None, map(name, with_account_first))))


def _limited[T](people: tuple[T, ...]) -> tuple[T, ...]:
    """Return the people, or raise TooLongError: whoever was cut from the list could review their own work."""
    if len(people) > MAX_PEOPLE:
        raise TooLongError(_TOO_MANY_PEOPLE)
    return people
