"""Implements the GitServer port for GitHub and GitHub Enterprise Server.

A pull request takes four requests; a rebase may take more. A "stack" here is a series of dependent pull requests.
"""

from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from typing import Final
from urllib.parse import quote

from lockflight.adapters.git_servers.contents import Entry, Folder, NotComparableError
from lockflight.adapters.git_servers.diffs import are_same_changes, file_diff
from lockflight.adapters.git_servers.http import GitHttp, Json, Query, UnrelatedError
from lockflight.adapters.git_servers.pushes import Page, Push, PushLog
from lockflight.adapters.git_servers.server import LOG_DELAY, Merged, Proposal, Server, first_parent_path
from lockflight.adapters.git_servers.values import commit_of, content_of, entries_of, login_of, sha_of, time_of
from lockflight.ports.errors import GoneError, RefusedError
from lockflight.ports.git_servers import MAX_COMMITS, Commit, Decision, PullRequest, Repository, Review
from lockflight.ports.operator import Clock
from lockflight.ports.tickets import LoginError

PAGE: Final = {"per_page": "100"}
_MAX_FILES: Final = 300
"""A comparison lists no more."""
_MAX_TAG_DEPTH: Final = 5
_DECISIONS: Final = {
    "approved": Decision.APPROVED,
    "changes_requested": Decision.CHANGES_REQUESTED,
    "dismissed": Decision.DISMISSED,
}


@dataclass(frozen=True, slots=True)
class _Comparison:
    commits: Mapping[str, Commit]
    diff: bytes | None
    """None if there are too many files."""


class GitHub(Server):
    """Implements GitServer."""

    product = "GitHub"
    probe = ("/meta", "verifiable_password_authentication")
    api_path = "/api/v3"

    def __init__(self, http: GitHttp, clock: Clock, app_login: Callable[[str], GitHttp] | None) -> None:
        """An app has a login for each repository, which ``app_login`` opens."""
        super().__init__(http, clock)
        self._app_login = app_login
        self._logins: dict[str, GitHttp] = {}
        self._last_merge: tuple[Push, list[str]] | None = None
        self._last_lookup: tuple[str, Json] | None = None

    async def close(self) -> None:
        """Close the connections."""
        for http in (self._http, *self._logins.values()):
            await http.close()

    def http_for(self, path: str) -> GitHttp:
        """See Server."""
        if self._app_login and path.lower() not in self._logins:
            self._logins[path.lower()] = self._app_login(path)
        return self._logins.get(path.lower(), self._http)

    async def _repository(self, path: str) -> Repository:
        self._last_lookup = None
        found = await self.http_for(path).get(f"/repos/{path}")
        return Repository(id=str(int(found["id"])), path=found["full_name"], default_branch=found["default_branch"])

    async def _branch(self, repository: Repository, name: str) -> str | None:
        return await self._peeled(repository, f"heads/{name}")

    async def _tag(self, repository: Repository, name: str) -> str | None:
        return await self._peeled(repository, f"tags/{name}")

    async def _peeled(self, repository: Repository, ref: str) -> str | None:
        """Return the commit of a branch or tag, following annotated tags to their target; None if there is none."""
        http, root = self.http_for(repository.path), f"/repos/{repository.path}/git"
        found = await http.find(f"{root}/ref/{quote(ref)}")
        if found is None:
            return None
        target = found["object"]
        for _ in range(_MAX_TAG_DEPTH):
            if target["type"] == "tag":
                target = (await http.get(f"{root}/tags/{sha_of(target['sha'])}"))["object"]
        return sha_of(target["sha"]) if target["type"] == "commit" else None

    async def _is_ancestor(self, repository: Repository, commit: str, head: str) -> bool:
        # In this direction, the answer for an ancestor has neither commits nor files.
        path = f"/repos/{repository.path}/compare/{head}...{commit}"
        try:
            status = (await self.http_for(repository.path).get(path, {"per_page": "1"}))["status"]
        except UnrelatedError:
            return False
        return {"identical": True, "behind": True, "ahead": False, "diverged": False}[status]

    async def _between(self, repository: Repository, base: str, head: str) -> AsyncIterator[Commit]:
        for commit in (await self._compare(repository, base, head)).commits.values():
            yield commit

    async def _compare(self, repository: Repository, base: str, head: str) -> _Comparison:
        http, path = self.http_for(repository.path), f"/repos/{repository.path}/compare/{base}...{head}"
        what = f"the commits from {base[:12]} to {head[:12]}"
        answer = await http.get(path, PAGE)
        total, files = answer["total_commits"], answer.get("files")
        if total > MAX_COMMITS:
            raise http.too_long(what)
        diff = b"".join(sorted(map(_diff_of, files))) if files is not None and len(files) < _MAX_FILES else None
        commits: dict[str, Commit] = {}
        for number in range(2, total + 2):
            count = len(commits)
            commits.update((commit.sha, commit) for commit in map(commit_of, answer["commits"]))
            if len(commits) in (count, total):
                break
            answer = await http.get(path, {**PAGE, "page": str(number)})
        if len(commits) != total:
            raise http.incomplete(what)
        return _Comparison(commits, diff)

    async def _pull_request(self, repository: Repository, commit: Commit) -> PullRequest | None:
        """Return the pull request that was merged as ``commit``; None if there is none, as for a direct push.

        GitHub also shows a pull request as merged if somebody pushes the merge by hand, with any content. So the
        reviews only vouch for the commit if ``is_unchanged``: GitHub itself has ``added`` it on top of the commit
        ``before``, with just the pull request's changes. The three cases are a merge commit, a part of a stack, and a
        squash or rebase.
        """
        pull = await self._merged_as(repository, commit.sha, commit.parents[1:])
        if pull is None or not commit.parents:
            return None
        head, merged_at = sha_of(pull["head"]["sha"]), time_of(pull["merged_at"])
        branch, stack = pull["base"]["ref"], pull.get("stack")
        # One merge commit for a whole stack has more than the reviewers of any of its pull requests have seen.
        is_stacked = stack is not None and stack["base"]["ref"] != branch and len(commit.parents) == 1
        target = pull["stack"]["base"]["ref"] if is_stacked else branch
        added, before = await self._added(repository, target, commit, merged_at)
        # Not pulls/N/commits, which ends at 250.
        own = await self._compare(repository, before, head)
        proposal = await self._proposal(repository, pull, before, own, merged_at)
        if len(commit.parents) > 1:
            is_unchanged = bool(added) and commit.parents[1:] == (head,)
        elif is_stacked:
            is_unchanged = bool(added) and await self._follows_in_stack(repository, proposal, before, commit)
            proposal = replace(proposal, base_branch=target, retargeted=await self._stack_changes(repository, proposal))
        else:
            is_unchanged = bool(added) and (
                await self._is_copy(repository, added, before, own)
                or await self._has_changes_of(repository, before, head, before, commit.sha)
            )
        facts = await self._facts(repository, proposal, commit.sha, Merged(added, before) if is_unchanged else None)
        return replace(facts, commits=added or (commit.sha,), is_clean_merge=is_unchanged and len(commit.parents) > 1)

    async def _follows_in_stack(self, repository: Repository, proposal: Proposal, before: str, commit: Commit) -> bool:
        """Whether ``commit`` comes right after the merge of the pull request below, and adds only its own changes."""
        below = await self._merged_as(repository, before)
        if below is None or below["head"]["ref"] != proposal.base_branch:
            return False
        return await self._has_changes_of(repository, sha_of(below["head"]["sha"]), proposal.head, before, commit.sha)

    async def _stack_changes(self, repository: Repository, proposal: Proposal) -> list[datetime]:
        """Return the times of pushes to this branch or the one below it, which change what reviewers see."""
        log = PushLog(partial(self._activity, repository, repository.path), _ref_query(proposal.base_branch))
        below = await log.since(min((review.at for review in proposal.reviews), default=proposal.until))
        # A deletion ends in zeros.
        pushes = (push for push in (*below, *(proposal.pushes or ())) if (push.after or "").strip("0"))
        return [*proposal.retargeted, *(push.at for push in pushes if push.at <= proposal.until)]

    async def _open(self, repository: Repository, number: int) -> Proposal | None:
        pull = await self.http_for(repository.path).find(f"/repos/{repository.path}/pulls/{number}")
        if pull is None or pull["state"] != "open":
            return None
        head = sha_of(pull["head"]["sha"])
        base = await self._fork_point(repository, pull["base"]["ref"], head)
        own = await self._compare(repository, base, head)
        return await self._proposal(repository, pull, base, own, self._clock.now())

    async def _proposal(
        self, repository: Repository, pull: Json, base: str, own: _Comparison, until: datetime
    ) -> Proposal:
        number, head = int(pull["number"]), pull["head"]
        reviews, retargeted = await self._timeline(repository, number, is_merged=bool(pull["merged_at"]))
        return Proposal(
            number=number,
            base_repository_id=str(pull["base"]["repo"]["id"]),
            base_branch=pull["base"]["ref"],
            base=base,
            head=sha_of(head["sha"]),
            head_branch=head["ref"] if head["repo"] and str(head["repo"]["id"]) == repository.id else None,
            commits=own.commits,
            opener=login_of(pull["user"]),
            until=until,
            pushes=await self._pushes(repository, pull, own, until),
            retargeted=retargeted,
            reviews=reviews,
        )

    async def _folder(self, repository: Repository, folder: Folder) -> Mapping[str, Entry]:
        http, root = self.http_for(repository.path), f"/repos/{repository.path}/git"
        tree = folder.id or sha_of((await http.get(f"{root}/commits/{folder.commit}"))["tree"]["sha"])
        found = await http.get(f"{root}/trees/{tree}")
        if found["truncated"]:
            raise NotComparableError
        return entries_of(found["tree"], "path", "sha")

    async def _file(self, repository: Repository, blob: str) -> bytes:
        return content_of(await self.http_for(repository.path).get(f"/repos/{repository.path}/git/blobs/{blob}"))

    def _log(self, repository: Repository) -> PushLog:
        log = PushLog(partial(self._activity, repository, repository.path), PAGE)
        return self._cache(repository).logs.setdefault("", log)

    async def _merged_as(self, repository: Repository, sha: str, merged_heads: Sequence[str] = ()) -> Json | None:
        """Return the pull request that was merged as this commit, among all those that GitHub lists for it."""
        key = f"/repos/{repository.path}/commits/{sha}/pulls"
        if self._last_lookup and self._last_lookup[0] == key and not merged_heads:
            return self._last_lookup[1]
        pulls = [
            pull
            async for pull in self.http_for(repository.path).items(key, PAGE)
            if pull["merged_at"]
            and pull["merge_commit_sha"] == sha
            and str(pull["base"]["repo"]["id"]) == repository.id
        ]
        if not pulls:
            return None
        # The first merge made the commit. Later ones, such as a fast-forward of another branch, only reuse it.
        first = min(pulls, key=lambda pull: (pull["head"]["sha"] not in merged_heads, pull["merged_at"]))
        self._last_lookup = (key, first)
        return first

    async def _may_be_listed_later(self, repository: Repository, commit: Commit) -> bool:
        recent = await self._log(repository).since(self._clock.now() - LOG_DELAY)
        return any(push.is_server_merge and push.after == commit.sha for push in recent)

    async def _added(
        self, repository: Repository, branch: str, commit: Commit, merged_at: datetime
    ) -> tuple[tuple[str, ...], str]:
        """The commits that GitHub itself added for this pull request, if any, and the commit before them."""
        path = await self._server_merge(repository, branch, commit, merged_at)
        if path is None:
            return (), commit.parents[0]
        # A merge queue adds several pull requests at once.
        end = 1
        while end < len(path) - 1 and len(commit.parents) == 1 and not await self._merged_as(repository, path[end]):
            end += 1
        return tuple(path[:end]), path[end]

    async def _server_merge(
        self, repository: Repository, branch: str, commit: Commit, merged_at: datetime
    ) -> list[str] | None:
        """The first parents from ``commit`` to where the branch was before the merge. None if it was pushed."""
        log = PushLog(partial(self._activity, repository, repository.path), _ref_query(branch))
        since = await self._cache(repository).logs.setdefault(branch, log).since(merged_at - LOG_DELAY)
        nearby = [push for push in since if push.at <= merged_at + LOG_DELAY]
        exact = [push for push in nearby if push.after == commit.sha]
        for push in exact or sorted(nearby, key=lambda push: abs(push.at - merged_at)):
            if not push.is_server_merge or push.before is None or push.after is None:
                continue
            if (push.after, push.before) == (commit.sha, commit.parents[0]):
                return [commit.sha, push.before]
            if self._last_merge is None or self._last_merge[0] != push:
                commits = (await self._compare(repository, push.before, push.after)).commits
                self._last_merge = (push, [*(each.sha for each in first_parent_path(commits, push.after)), push.before])
            if commit.sha in (path := self._last_merge[1])[:-1]:
                return path[path.index(commit.sha) :]
        if not exact:
            self._wait_for_log(merged_at)
        return None

    async def _is_copy(self, repository: Repository, added: Sequence[str], before: str, own: _Comparison) -> bool:
        """Whether the commits that GitHub added by a squash or a rebase have the pull request's changes."""
        if len(added) in (1, len(own.commits)) and all(len(each.parents) == 1 for each in own.commits.values()):
            return True
        # A rebase leaves out merge commits, and so brings back whatever one of them has hidden from the reviewers.
        merged = (await self._compare(repository, before, added[0])).diff
        return own.diff is not None and merged is not None and are_same_changes(own.diff, merged)

    async def _timeline(
        self, repository: Repository, number: int, *, is_merged: bool
    ) -> tuple[tuple[Review, ...], list[datetime]]:
        """The decisions, and when the base branch was changed. pulls/N/reviews would have only the former."""
        http, path = self.http_for(repository.path), f"/repos/{repository.path}/issues/{number}/timeline"
        reviews, retargeted, is_complete = [], [], not is_merged
        async for event in http.items(path, PAGE):
            kind = event.get("event")
            is_complete |= kind == "merged"
            if kind in ("base_ref_changed", "automatic_base_change_succeeded"):
                retargeted.append(time_of(event["created_at"]))
            elif kind == "reviewed" and (decision := _DECISIONS.get(event["state"].lower())):
                account, at = login_of(event["user"]), time_of(event["submitted_at"])
                can_write = await self._has_write_access(repository, account)
                reviews.append(
                    Review(account=account, decision=decision, at=at, can_write=can_write, commit=event["commit_id"])
                )
        if not is_complete:
            raise http.incomplete(f"the timeline of pull request {number}")
        return tuple(sorted(reviews, key=lambda review: review.at)), retargeted

    async def _has_write_access(self, repository: Repository, account: str) -> bool:
        known = self._cache(repository).can_write
        if account not in known:
            path = f"/repos/{repository.path}/collaborators/{quote(account, safe='')}/permission"
            found = await self.http_for(repository.path).find(path)
            known[account] = found is not None and found["permission"] in ("admin", "write")
        return known[account]

    async def _pushes(self, repository: Repository, pull: Json, own: _Comparison, until: datetime) -> list[Push] | None:
        head = pull["head"]
        if head["repo"] is None:
            return None
        # A log for one pull request is not kept.
        log = PushLog(partial(self._activity, repository, head["repo"]["full_name"]), _ref_query(head["ref"]))
        try:
            return await log.leading_to(head["ref"], head["sha"], own.commits.values(), until)
        except (GoneError, RefusedError) as error:
            is_hidden_fork = str(head["repo"]["id"]) != repository.id and not isinstance(error, LoginError)
            if is_hidden_fork:
                return None
            raise

    async def _activity(self, repository: Repository, path: str, query: Query) -> Page:
        answer, following = await self.http_for(repository.path).page(f"/repos/{quote(path)}/activity", query)
        pushes = [
            Push(
                branch=item["ref"].removeprefix("refs/heads/"),
                before=None if item["activity_type"] == "branch_creation" else sha_of(item["before"]),
                after=sha_of(item["after"]),
                account=item["actor"] and login_of(item["actor"]),
                at=time_of(item["timestamp"]),
                is_server_merge=item["activity_type"] in ("pr_merge", "merge_queue_merge"),
                is_forced=item["activity_type"] in ("force_push", "branch_deletion"),
            )
            for item in self._http.objects(answer.content, "the activity of a branch")
        ]
        return pushes, following


def _ref_query(branch: str) -> Query:
    return {**PAGE, "ref": f"refs/heads/{branch}"}


def _diff_of(file: Json) -> bytes:
    """Return the diff of one file. Binary and large files have no patch, so their hash stands for it."""
    patch = file.get("patch") or ""
    return file_diff(
        [file["filename"], file.get("previous_filename"), file["status"], None if patch else file["sha"]], patch
    )
