"""Implements the GitServer port for Gitea.

There, anybody who may merge can have any commit shown as the merge. So its content is compared with what was reviewed.
"""

import json
from collections.abc import AsyncIterator, Mapping, Sequence
from datetime import datetime
from functools import partial
from typing import Final
from urllib.parse import quote

from lockflight.adapters.answers import TooLargeError
from lockflight.adapters.git_servers.contents import Entry, Folder, NotComparableError
from lockflight.adapters.git_servers.diffs import are_same_changes
from lockflight.adapters.git_servers.http import Json, Query
from lockflight.adapters.git_servers.pushes import Page, Push, PushLog
from lockflight.adapters.git_servers.server import Merged, Proposal, Server, fast_forwarded, first_parent_path
from lockflight.adapters.git_servers.values import commit_of, content_of, entries_of, login_of, sha_of, time_of
from lockflight.ports.errors import GoneError
from lockflight.ports.git_servers import Commit, Decision, PullRequest, Repository, Review

_PAGE: Final = {"limit": "50", "page": "1"}
_BRIEF: Final = {"stat": "false", "verification": "false", "files": "false"}
_DECISIONS: Final = {"APPROVED": Decision.APPROVED, "REQUEST_CHANGES": Decision.CHANGES_REQUESTED}


class Gitea(Server):
    """Implements GitServer."""

    product = "Gitea"
    probe = ("/version", "version")
    api_path = "/api/v1"

    async def _repository(self, path: str) -> Repository:
        found = await self._http.get(f"/repos/{path}")
        return Repository(id=str(int(found["id"])), path=found["full_name"], default_branch=found["default_branch"])

    async def _branch(self, repository: Repository, name: str) -> str | None:
        found = await self._http.find(f"/repos/{repository.path}/branches/{quote(name)}")
        return sha_of(found["commit"]["id"]) if found and found["name"] == name else None

    async def _tag(self, repository: Repository, name: str) -> str | None:
        found = await self._http.find(f"/repos/{repository.path}/tags/{quote(name)}")
        return sha_of(found["commit"]["sha"]) if found and found["name"] == name else None

    async def _commit(self, repository: Repository, sha: str) -> Commit:
        return commit_of(await self._http.get(f"/repos/{repository.path}/git/commits/{sha}", _BRIEF))

    async def _is_ancestor(self, repository: Repository, commit: str, head: str) -> bool:
        # For an unknown commit in "not", Gitea reports a failure of its own.
        await self._commit(repository, head)
        query = {**_BRIEF, "sha": commit, "not": head, "limit": "1"}
        return not self._http.objects(await self._http.get(f"/repos/{repository.path}/commits", query), "commits")

    async def _between(self, repository: Repository, base: str, head: str) -> AsyncIterator[Commit]:
        query = {**_PAGE, **_BRIEF, "sha": head, "not": base}
        async for item in self._http.items(f"/repos/{repository.path}/commits", query):
            yield commit_of(item)

    async def _pull_request(self, repository: Repository, commit: Commit) -> PullRequest | None:
        """Return the pull request that was merged as ``commit``; None if there is none, or if it was imported.

        ``merged`` stays None unless the branch got just the reviewed changes: by a fast-forward, as a copy (a squash or
        a rebase), or in a merge whose files match. Any other commit that was marked as the merge is thus not covered by
        the approvals.
        """
        root = f"/repos/{repository.path}"
        pull = await self._http.find(f"{root}/commits/{commit.sha}/pull")
        if pull is None or not pull["merged"] or pull["merge_commit_sha"] != commit.sha:
            return None
        number = int(pull["number"])
        timeline = await self._timeline(repository, number)
        # After a merge by hand, the field merged_at is the date that the author chose.
        merged_at = max(_times(timeline, "merge_pull"), default=None)
        if merged_at is None:
            # It was imported from another server, so this one cannot vouch for it.
            return None
        # The field head.sha follows the branch, also after the merge.
        refs = await self._http.get(f"{root}/git/refs/pull/{number}/head")
        base, head = sha_of(pull["merge_base"]), sha_of((refs[0] if isinstance(refs, list) else refs)["object"]["sha"])
        proposal = await self._proposal(repository, pull, timeline, (base, head), merged_at)
        if commit.sha == head:
            merged = fast_forwarded(proposal.commits, head, base)
        else:
            merged = await self._copied(repository, number, commit, first_parent_path(proposal.commits, head))
            if merged is not None and merged.commits[1:]:
                merged = await self._last_push_of(repository, proposal.base_branch, merged)
            onto = next(iter(commit.parents), None)
            if merged is None and onto and await self._has_changes_of(repository, base, head, onto, commit.sha):
                merged = Merged((commit.sha,), onto)
        return await self._facts(repository, proposal, commit.sha, merged)

    async def _open(self, repository: Repository, number: int) -> Proposal | None:
        pull = await self._http.find(f"/repos/{repository.path}/pulls/{number}")
        if pull is None or pull["state"] != "open":
            return None
        head = sha_of(pull["head"]["sha"])
        ends = await self._fork_point(repository, pull["base"]["ref"], head), head
        return await self._proposal(repository, pull, await self._timeline(repository, number), ends, self._clock.now())

    async def _timeline(self, repository: Repository, number: int) -> list[Json]:
        # Without a page, it is complete. Its pages can be empty in the middle, and have no total.
        path = f"/repos/{repository.path}/issues/{number}/timeline"
        return self._http.objects(await self._http.get(path) or [], "a timeline")

    async def _proposal(
        self, repository: Repository, pull: Json, timeline: Sequence[Json], ends: tuple[str, str], until: datetime
    ) -> Proposal:
        (base, head), number = ends, int(pull["number"])
        own = {each.sha: each async for each in self._between(repository, base, head)}

        async def base_at(time: datetime) -> str | None:
            changes = (event for event in timeline if event["type"] == "change_target_branch")
            branch = next((event["old_ref"] for event in changes if time_of(event["created_at"]) >= time), None)
            return await self._log(repository).head_at(branch, time) if branch else None

        return Proposal(
            number=number,
            base_repository_id=str(pull["base"]["repo_id"]),
            base_branch=pull["base"]["ref"],
            base=base,
            head=head,
            head_branch=pull["head"]["label"] if str(pull["head"]["repo_id"]) == repository.id else None,
            commits=own,
            opener=login_of(pull["user"]),
            until=until,
            pushes=await self._pushes(repository, pull, head, own, until),
            other_changes=_times(timeline, "pull_push"),
            retargeted=_times(timeline, "change_target_branch"),
            base_at=base_at,
            reviews=await self._reviews(f"/repos/{repository.path}/pulls/{number}", timeline),
        )

    async def _folder(self, repository: Repository, folder: Folder) -> Mapping[str, Entry]:
        found = await self._http.get(f"/repos/{repository.path}/git/trees/{folder.id or folder.commit}")
        if len(items := found["tree"] or []) != found["total_count"]:
            raise NotComparableError
        return entries_of(items, "path", "sha")

    async def _file(self, repository: Repository, blob: str) -> bytes:
        return content_of(await self._http.get(f"/repos/{repository.path}/git/blobs/{blob}"))

    async def _may_be_listed_later(self, repository: Repository, commit: Commit) -> bool:
        """Return False: Gitea records a merge as part of its push, so there is nothing to wait for."""
        del repository, commit
        return False

    async def _copied(
        self, repository: Repository, number: int, commit: Commit, own: Sequence[Commit]
    ) -> Merged | None:
        """The commits that end with ``commit`` and have exactly the pull request's changes, if there are such."""
        root = f"/repos/{repository.path}"
        if await self._are_equal(f"{root}/pulls/{number}.diff", f"{root}/git/commits/{commit.sha}.diff"):
            return Merged((commit.sha,), commit.parents[0]) if commit.parents else None
        # A rebase leaves out merge commits, and so brings back whatever one of them has hidden from the reviewers.
        if len(own) < 2 or any(len(each.parents) != 1 for each in own):
            return None
        added: list[str] = []
        for original in own:
            if added:
                commit = await self._commit(repository, commit.parents[0])
            diffs = (f"{root}/git/commits/{each.sha}.diff" for each in (original, commit))
            if len(commit.parents) != 1 or not await self._are_equal(*diffs):
                return None
            added.append(commit.sha)
        return Merged(tuple(added), commit.parents[0])

    async def _last_push_of(self, repository: Repository, branch: str, merged: Merged) -> Merged:
        """Limit ``merged`` to its last push. Earlier commits may be from the pull request below it in a stack."""
        heads = await self.heads(repository, branch, {*merged.commits, merged.onto})
        onto = next((commit for commit in merged.commits[1:] if commit in heads.commits), None)
        return Merged(merged.commits[: merged.commits.index(onto)], onto) if onto else merged

    async def _are_equal(self, one: str, other: str) -> bool:
        try:
            return are_same_changes(await self._http.get(one), await self._http.get(other))
        except TooLargeError:
            return False

    async def _reviews(self, path: str, timeline: Sequence[Json]) -> tuple[Review, ...]:
        # The field submitted_at is when the reviewer began to write.
        submitted = {
            event["review_id"]: time_of(event["created_at"]) for event in timeline if event["type"] == "review"
        }
        reviews = [
            Review(
                account=login_of(item["user"]),
                decision=Decision.DISMISSED if item["dismissed"] else _DECISIONS[item["state"]],
                at=submitted.get(item["id"]) or time_of(item["submitted_at"]),
                # The role at that time. It is only kept with each person's last decision.
                can_write=item["official"] is True,
                commit=item["commit_id"],
            )
            # The total includes the drafts of others.
            async for item in self._http.items(f"{path}/reviews", _PAGE, counts_hidden=True)
            if item["state"] in _DECISIONS
        ]
        return tuple(sorted(reviews, key=lambda review: review.at))

    async def _pushes(
        self, repository: Repository, pull: Json, head: str, own: Mapping[str, Commit], merged_at: datetime
    ) -> list[Push] | None:
        """Return the pushes to the pull request's branch from the activity feed. A force push erases the timeline's."""
        source = pull["head"]["repo"]
        if source is None:
            return None
        log = self._log(repository, source["full_name"])
        try:
            return await log.leading_to(pull["head"]["label"], head, own.values(), merged_at)
        except GoneError:
            if str(source["id"]) != repository.id:
                return None
            raise

    def _log(self, repository: Repository, path: str | None = None) -> PushLog:
        path = path or repository.path
        return self._cache(repository).logs.setdefault(path, PushLog(partial(self._feed, path), _PAGE))

    async def _feed(self, path: str, query: Query) -> Page:
        entries = self._http.objects(
            await self._http.get(f"/repos/{quote(path)}/activities/feeds", query) or [], "a feed"
        )
        pushes = [entry for entry in entries if entry["op_type"] == "commit_repo"]
        following = {**query, "page": str(int(query["page"]) + 1)} if entries else None
        return [_push_of(entry) for entry in sorted(pushes, key=lambda entry: -entry["id"])], following


def _push_of(entry: Json) -> Push:
    """Parse an entry of the feed. Gitea logs a new branch twice: without content, and as a push."""
    content = json.loads(entry["content"] or "{}")
    before = content.get("CompareURL", "").rpartition("/compare/")[2].partition("...")[0]
    return Push(
        branch=entry["ref_name"].removeprefix("refs/heads/"),
        before=before or None,
        after=(content.get("HeadCommit") or {}).get("Sha1"),
        account=entry["act_user"] and login_of(entry["act_user"]),
        at=time_of(entry["created"]),
    )


def _times(timeline: Sequence[Json], *types: str) -> list[datetime]:
    return [time_of(event["created_at"]) for event in timeline if event["type"] in types]
