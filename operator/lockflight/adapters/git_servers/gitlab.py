"""Implements the GitServer port for GitLab, of any tier.

GitLab does not tell who made a merge commit, so its content is compared with what was reviewed.
"""

from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial
from typing import Final
from urllib.parse import quote

from lockflight.adapters.answers import TooLargeError
from lockflight.adapters.git_servers.contents import Entry, Folder
from lockflight.adapters.git_servers.diffs import are_same_changes, file_diff
from lockflight.adapters.git_servers.http import Json, Query, UnrelatedError
from lockflight.adapters.git_servers.pushes import Page, Push, PushLog
from lockflight.adapters.git_servers.server import Merged, Proposal, Server, fast_forwarded
from lockflight.adapters.git_servers.values import authors_of, content_of, entries_of, sha_of, time_of
from lockflight.adapters.tickets.http import BadRequestError
from lockflight.ports.errors import GoneError, RefusedError, UnreachableError
from lockflight.ports.git_servers import Commit, Decision, PullRequest, Repository, Review
from lockflight.ports.tickets import LoginError

PAGE: Final = {"per_page": "100"}
_DEVELOPER: Final = 30
_MERGE_DELAY: Final = timedelta(minutes=1)
"""From its push until a merge is recorded. Short, because direct pushes look the same, and wait as long."""
_MAX_BLOBS: Final = 100
"""Files of one merge request whose changes GitLab does not show."""
_APPROVED: Final = "approved this merge request"
_OBJECTIONS: Final = {
    "unapproved this merge request": Decision.DISMISSED,
    "requested changes": Decision.CHANGES_REQUESTED,
}


class GitLab(Server):
    """Implements GitServer."""

    product = "GitLab"
    probe = ("/version", "revision")
    api_path = "/api/v4"

    async def _repository(self, path: str) -> Repository:
        found = await self._http.get(f"/projects/{quote(path, safe='')}")
        branch = found.get("default_branch") or "main"
        return Repository(id=str(int(found["id"])), path=found["path_with_namespace"], default_branch=branch)

    async def _branch(self, repository: Repository, name: str) -> str | None:
        return await self._commit_at(repository, "branches", name)

    async def _tag(self, repository: Repository, name: str) -> str | None:
        return await self._commit_at(repository, "tags", name)

    async def _commit_at(self, repository: Repository, kind: str, name: str) -> str | None:
        found = await self._http.find(f"/projects/{repository.id}/repository/{kind}/{quote(name, safe='')}")
        return sha_of(found["commit"]["id"]) if found and found["name"] == name and found["commit"] else None

    async def _is_ancestor(self, repository: Repository, commit: str, head: str) -> bool:
        try:
            path = f"/projects/{repository.id}/repository/merge_base?refs[]={commit}&refs[]={head}"
            return sha_of((await self._http.get(path))["id"]) == commit
        except BadRequestError as error:
            raise GoneError(str(error)) from None
        except UnrelatedError:
            return False

    async def _between(self, repository: Repository, base: str, head: str) -> AsyncIterator[Commit]:
        query = {**PAGE, "ref_name": f"{base}..{head}"}
        async for item in self._http.items(f"/projects/{repository.id}/repository/commits", query):
            parents = tuple(map(sha_of, item["parent_ids"]))
            authors = authors_of(item["author_email"], None, item["message"])
            yield Commit(sha=sha_of(item["id"]), parents=parents, authors=authors)

    async def _pull_request(self, repository: Repository, commit: Commit) -> PullRequest | None:
        """Return the merge request that was merged as ``commit``; None if there is none.

        ``merged`` stays None unless the commit has just the reviewed changes: it is the head itself, after a
        fast-forward, or its content matches. A merge commit that somebody pushed with one more edit is thus not covered
        by the approvals.
        """
        request = await self._merged_as(repository, commit)
        if request is None or not commit.parents:
            return None
        # Without a time of the merge, no approval is known to be before it.
        proposal, is_current = await self._proposal(
            repository, request, time_of(request["merged_at"] or request["created_at"])
        )
        base, head, onto = proposal.base, proposal.head, commit.parents[0]
        merged = None
        if commit.sha == head:
            merged = fast_forwarded(proposal.commits, head, base)
        elif await self._is_unchanged(repository, commit, base, head) or await self._has_changes_of(
            repository, base, head, onto, commit.sha
        ):
            merged = Merged((commit.sha,), onto)
        return await self._facts(repository, proposal, commit.sha, merged if is_current else None)

    async def _open(self, repository: Repository, number: int) -> Proposal | None:
        request = await self._http.find(f"/projects/{repository.id}/merge_requests/{number}")
        if request is None or request["state"] != "opened":
            return None
        return (await self._proposal(repository, request, self._clock.now()))[0]

    async def _proposal(self, repository: Repository, request: Json, until: datetime) -> tuple[Proposal, bool]:
        """Return the merge request's facts, and whether the last version that reviewers could see is its head."""
        path, head = f"/projects/{repository.id}/merge_requests/{int(request['iid'])}", sha_of(request["sha"])
        versions = [version async for version in self._http.items(f"{path}/versions", PAGE)]
        last = max(versions, key=lambda version: version["id"])
        base = sha_of(last["base_commit_sha"])
        # Not the request's own list, whose commits may lack their parents.
        own = {each.sha: each async for each in self._between(repository, base, head)}
        if head not in own:
            raise self._http.incomplete(f"the commits of merge request {request['iid']}")
        notes = [note async for note in self._notes(path)]

        def shown_at(time: datetime, end: str) -> str | None:
            """The base or the head of the version that reviewers saw at that time."""
            earlier = (version for version in versions if time_of(version["created_at"]) < time)
            seen = max(earlier, key=lambda version: version["id"], default=None)
            return sha_of(seen[end]) if seen and seen[end] else None

        async def base_at(time: datetime) -> str | None:
            return shown_at(time, "base_commit_sha")

        reviews = await self._reviews(repository, path, notes)

        proposal = Proposal(
            number=request["iid"],
            base_repository_id=str(request["target_project_id"]),
            base_branch=request["target_branch"],
            base=base,
            head=head,
            head_branch=request["source_branch"] if str(request["source_project_id"]) == repository.id else None,
            commits=own,
            opener=request["author"]["username"],
            until=until,
            pushes=await self._pushes(repository, request, own, until),
            # Another target branch makes a new version, whoever has chosen it. Versions do not name their target.
            retargeted=[time_of(version["created_at"]) for version in versions],
            base_at=base_at,
            reviews=tuple(replace(review, commit=shown_at(review.at, "head_commit_sha")) for review in reviews),
        )
        return proposal, last["head_commit_sha"] == head

    async def _rewrites(self, repository: Repository, proposal: Proposal) -> list[datetime]:
        """Return nothing: a force push to the target branch already makes a new version of the merge request."""
        del repository, proposal
        return []

    async def _folder(self, repository: Repository, folder: Folder) -> Mapping[str, Entry]:
        query = {**PAGE, "pagination": "keyset", "ref": folder.commit, **({"path": folder.path} if folder.path else {})}
        items = [item async for item in self._http.items(f"/projects/{repository.id}/repository/tree", query)]
        return entries_of(items, "name", "id")

    async def _file(self, repository: Repository, blob: str) -> bytes:
        return content_of(await self._http.get(f"/projects/{repository.id}/repository/blobs/{blob}"))

    async def _merged_as(self, repository: Repository, commit: Commit) -> Json | None:
        """Return the merge request that brought the commit, among all those that GitLab lists for it."""
        path = f"/projects/{repository.id}/repository/commits/{commit.sha}/merge_requests"
        listed = [request async for request in self._http.items(path, PAGE)]
        requests = [
            request
            for request in listed
            if request["state"] == "merged"
            and commit.sha == (request["merge_commit_sha"] or request.get("squash_commit_sha") or request["sha"])
        ]
        if not requests and any(request["state"] == "locked" for request in listed):
            msg = f"{self._http.host} is still merging a merge request with {commit.sha[:12]}"
            raise UnreachableError(msg)

        def came_along(request: Json) -> bool:
            return (request.get("squash_commit_sha") or request["sha"]) not in commit.parents[1:]

        return min(requests, key=lambda request: (came_along(request), request["merged_at"] or ""), default=None)

    async def _may_be_listed_later(self, repository: Repository, commit: Commit) -> bool:
        recent = await self._log(repository).since(self._clock.now() - _MERGE_DELAY)
        return any(push.after == commit.sha for push in recent)

    async def _is_unchanged(self, repository: Repository, commit: Commit, base: str, head: str) -> bool:
        """Whether ``commit`` has the diff from ``base`` to ``head``. Binary and large files are compared by hash."""
        if commit.parents[0] == base:
            return await self._files(repository, head, commit.sha) == []
        reviewed = await self._files(repository, base, head)
        merged = await self._files(repository, commit.parents[0], commit.sha)
        if reviewed is None or merged is None or not are_same_changes(_diff_of(reviewed), _diff_of(merged)):
            return False
        unseen = [file["new_path"] for file in reviewed if not file["deleted_file"] and not _hunks_of(file)]
        if len(unseen) > _MAX_BLOBS:
            return False
        for name in unseen:
            if await self._blob(repository, name, head) != await self._blob(repository, name, commit.sha):
                return False
        return True

    async def _files(self, repository: Repository, old: str, new: str) -> list[Json] | None:
        """Return the files that differ between two commits; None if there are too many."""
        query = {"from": old, "to": new, "straight": "true"}
        try:
            answer = await self._http.get(f"/projects/{repository.id}/repository/compare", query)
        except TooLargeError:
            return None
        return None if answer["compare_timeout"] else self._http.objects(answer["diffs"], "a comparison")

    async def _blob(self, repository: Repository, name: str, commit: str) -> str:
        path = f"/projects/{repository.id}/repository/files/{quote(name, safe='')}"
        try:
            return (await self._http.request("HEAD", path, {"ref": commit})).headers["X-Gitlab-Blob-Id"]
        except GoneError:
            return f"missing in {commit}"

    async def _notes(self, path: str) -> AsyncIterator[tuple[Json, str, datetime]]:
        """Yield only the notes that GitLab itself has written, because anybody can comment with the same words."""
        # The total includes mentions in projects that the login may not see.
        async for note in self._http.items(f"{path}/notes", {**PAGE, "sort": "asc"}, counts_hidden=True):
            if note["system"] is True:
                yield note["author"], note["body"][:100], time_of(note["created_at"])

    async def _reviews(
        self, repository: Repository, path: str, notes: Sequence[tuple[Json, str, datetime]]
    ) -> tuple[Review, ...]:
        decisions = [(user, _OBJECTIONS[text], at) for user, text, at in notes if text in _OBJECTIONS]
        noted = {user["id"]: at for user, text, at in notes if text == _APPROVED}
        for approval in (await self._http.get(f"{path}/approvals"))["approved_by"]:
            # Older servers have the time only in the note.
            user, stated = approval["user"], approval.get("approved_at")
            if at := time_of(stated) if stated else noted.get(user["id"]):
                decisions.insert(0, (user, Decision.APPROVED, at))
        reviews = [
            Review(
                account=user["username"], decision=decision, at=at, can_write=await self._is_developer(repository, user)
            )
            for user, decision, at in decisions
        ]
        return tuple(sorted(reviews, key=lambda review: review.at))

    async def _is_developer(self, repository: Repository, user: Json) -> bool:
        known, account = self._cache(repository).can_write, user["username"]
        if account not in known:
            member = await self._http.find(f"/projects/{repository.id}/members/all/{int(user['id'])}")
            known[account] = member is not None and member["access_level"] >= _DEVELOPER
        return known[account]

    async def _pushes(
        self, repository: Repository, request: Json, own: Mapping[str, Commit], merged_at: datetime
    ) -> list[Push] | None:
        if request["source_project_id"] is None:
            return None
        project = str(int(request["source_project_id"]))
        log = self._log(repository, project)
        try:
            return await log.leading_to(request["source_branch"], request["sha"], own.values(), merged_at)
        except (GoneError, RefusedError) as error:
            is_hidden_fork = project != repository.id and not isinstance(error, LoginError)
            if is_hidden_fork:
                return None
            raise

    def _log(self, repository: Repository, project: str | None = None) -> PushLog:
        project = project or repository.id
        log = PushLog(partial(self._events, project), {**PAGE, "action": "pushed"})
        return self._cache(repository).logs.setdefault(project, log)

    async def _events(self, project: str, query: Query) -> Page:
        answer, following = await self._http.page(f"/projects/{project}/events", query)
        pushes = [
            Push(
                branch=data["ref"],
                before=data["commit_from"],
                after=data["commit_to"],
                account=event.get("author_username"),
                at=time_of(event["created_at"]),
            )
            for event in self._http.objects(answer.content, "the events of a project")
            if (data := event.get("push_data")) and data["ref_type"] == "branch" and data["commit_to"]
        ]
        return pushes, following


def _hunks_of(file: Json) -> str:
    """Empty for binary and large files."""
    return str(file["diff"]) if file["diff"].startswith("@@") else ""


def _diff_of(files: Sequence[Json]) -> bytes:
    facts = ("new_path", "old_path", "b_mode", "deleted_file")
    return b"".join(sorted(file_diff([file[key] for key in facts], _hunks_of(file)) for file in files))
