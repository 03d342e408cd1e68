"""GitLab, with a project that keeps approvals after a push. It has no style ``rebase``, but ``fast-forward``."""

import zlib

from aiohttp import web

from lockflight.ports.git_servers import Decision
from tests.fakes.git_stand_ins.base import StandIn, files_of, hash_of, merge_base, message_of, refusal

_NOTES = {
    Decision.APPROVED: "approved this merge request",
    Decision.CHANGES_REQUESTED: "requested changes",
    Decision.DISMISSED: "unapproved this merge request",
}


def _time(at):
    return f"{at:%Y-%m-%dT%H:%M:%S}.000Z"


def _user(name):
    return {"id": zlib.crc32(name.encode()), "username": name}


class GitLabStandIn(StandIn):
    product, prefix = "GitLab", "/api/v4"

    def __init__(self, clock=None):
        super().__init__(clock)
        self.has_approval_times = True
        """False for an older server."""
        self.has_links = True
        """False behind a proxy that drops the header."""

    def routes(self):
        root, request = "/projects/{project}", "/projects/{project}/merge_requests/{number}"
        return [
            ("GET", "/version", self._version),
            ("GET", root, self._project),
            ("GET", root + "/repository/{kind:branches|tags}/{name}", self._ref),
            ("GET", root + "/repository/merge_base", self._merge_base),
            ("GET", root + "/repository/commits", self._commits),
            ("GET", root + "/repository/commits/{sha}/merge_requests", self._merge_requests),
            ("GET", root + "/repository/compare", self._compare),
            ("GET", root + "/repository/tree", self._tree),
            ("GET", request, self._one_request),
            ("HEAD", root + "/repository/files/{name}", self._file),
            ("GET", root + "/members/all/{user}", self._member),
            ("GET", root + "/events", self._events),
            ("GET", request + "/versions", self._versions),
            ("GET", request + "/notes", self._notes),
            ("GET", request + "/approvals", self._approvals),
            ("GET", root + "/deployments", self._deployments),
            ("POST", root + "/deployments", self._deploy),
            ("PUT", root + "/deployments/{id}", self._update),
        ]

    def shown(self):
        """Environment, commit, and state of each deployment, oldest first."""
        return [(each["environment"]["name"], each["sha"], each["status"]) for each in self.deployments]

    def _find(self, request):
        name = request.match_info["project"].lower()
        for path, repository in self.git.repositories.items():
            if name in (path, repository.facts.id):
                return repository
        raise refusal(404, "404 Project Not Found")

    def _pull(self, request):
        return self._find(request).pulls[int(request.match_info["number"])]

    def _list(self, request, items, *, has_total=True):
        page, following = self.page(request, items)
        headers = {"X-Next-Page": str(following or ""), **({"X-Total": str(len(items))} if has_total else {})}
        if following and self.has_links:
            headers["Link"] = f'<{request.url.update_query(page=following)}>; rel="next"'
        return self.answer(request, page, headers=headers)

    async def _version(self, request):
        return self.answer(request, {"version": "18.4.0", "revision": "0123456789a"})

    async def _project(self, request):
        facts = self._find(request).facts
        return self.answer(request, {"id": int(facts.id), "path_with_namespace": facts.path, "default_branch": "main"})

    async def _ref(self, request):
        name, refs = request.match_info["name"], getattr(self._find(request), request.match_info["kind"])
        if name not in refs:
            raise refusal(404, "404 Not Found")
        # For an annotated tag, target is the tag's own object.
        return self.answer(request, {"name": name, "target": "f" * 40, "commit": {"id": refs[name]}})

    async def _merge_base(self, request):
        repository, refs = self._find(request), request.query.getall("refs[]")
        if unknown := set(refs) - repository.commits.keys():
            raise refusal(400, f"Could not find ref: {', '.join(unknown)}")
        if not (sha := merge_base(repository, *refs)):
            raise refusal(404, "404 Merge Base Not Found")
        return self.answer(request, {"id": sha})

    async def _commits(self, request):
        commits = [
            {"id": c.sha, "parent_ids": c.parents, "author_email": c.authors[0].email, "message": message_of(c)}
            for c in self._find(request).between(*request.query["ref_name"].split(".."))
        ]
        return self._list(request, commits, has_total=False)

    def _request(self, repository, pull):
        merged, project = pull.merged, int(repository.facts.id)
        return {
            "iid": pull.number,
            "state": "merged" if merged else "opened",
            "author": _user(pull.opener),
            "created_at": _time(pull.opened_at),
            "merged_at": merged and _time(merged.merged_at),
            "sha": merged.head if merged else repository.branches[pull.branch],
            "merge_commit_sha": merged.merge_commit if pull.style in ("merge", "by-hand") else None,
            "squash_commit_sha": merged.merge_commit if pull.style == "squash" else None,
            "source_branch": pull.branch,
            "target_branch": pull.base,
            "source_project_id": project,
            "target_project_id": project,
        }

    async def _one_request(self, request):
        if int(request.match_info["number"]) not in self._find(request).pulls:
            raise refusal(404, "404 Not found")
        return self.answer(request, self._request(self._find(request), self._pull(request)))

    async def _merge_requests(self, request):
        repository, sha = self._find(request), request.match_info["sha"]
        found = [
            self._request(repository, pull)
            for pull in reversed(repository.pulls.values())
            if sha
            in ((*pull.merged.commits, *pull.own_commits) if pull.merged else (repository.branches[pull.branch],))
        ]
        return self._list(request, found)

    async def _tree(self, request):
        names = sorted(files_of(self._find(request), request.query["ref"]))
        entries = [
            {"id": hash_of(name), "name": name, "type": "blob", "path": name, "mode": "100644"} for name in names
        ]
        return self._list(request, entries, has_total=False)

    async def _compare(self, request):
        assert request.query["straight"] == "true"
        old, new = (files_of(self._find(request), request.query[end]) for end in ("from", "to"))
        diffs = [
            {
                "old_path": name,
                "new_path": name,
                "b_mode": "0" if name in old else "100644",
                "deleted_file": name in old,
                "diff": f"@@ -1 +0,0 @@\n-{name}\n" if name in old else f"@@ -0,0 +1 @@\n+{name}\n",
            }
            for name in sorted(old ^ new)
        ]
        return self.answer(request, {"diffs": diffs, "compare_timeout": False})

    async def _file(self, request):
        if request.match_info["name"] not in files_of(self._find(request), request.query["ref"]):
            raise refusal(404, "404 File Not Found")
        return web.Response(headers={"X-Gitlab-Blob-Id": f"{zlib.crc32(request.match_info['name'].encode()):040x}"})

    async def _member(self, request):
        readers = {_user(name)["id"] for name in self._find(request).readers}
        number = int(request.match_info["user"])
        return self.answer(request, {"id": number, "access_level": 20 if number in readers else 30})

    async def _events(self, request):
        assert request.query["action"] == "pushed"
        events = [
            {
                "action_name": "pushed to" if push.before else "pushed new",
                "author_username": push.account,
                "created_at": _time(push.at),
                "push_data": {
                    "ref_type": "branch",
                    "ref": push.branch,
                    "commit_from": push.before,
                    "commit_to": push.after,
                },
            }
            for push in reversed(self._find(request).pushes)
        ]
        return self._list(request, events)

    async def _versions(self, request):
        repository, pull = self._find(request), self._pull(request)
        versions = []

        def target_at(time):
            return pull.earlier_branch if pull.retargeted_at and time < pull.retargeted_at else pull.base

        def add_version(time):
            head, start = repository.head_at(pull.branch, time), repository.head_at(target_at(time), time)
            versions.append(
                {
                    "id": len(versions) + 1,
                    "head_commit_sha": head,
                    "base_commit_sha": merge_base(repository, start, head),
                    "start_commit_sha": start,
                    "created_at": _time(time),
                }
            )

        def changes_diff(push):
            """A push to the target branch does only if it is forced, or brings commits of the merge request."""
            if push.branch != target_at(push.at):
                return push.branch == pull.branch
            base = merge_base(repository, push.after, versions[-1]["head_commit_sha"])
            return repository.is_forced(push) or base != versions[-1]["base_commit_sha"]

        add_version(pull.opened_at)
        pushes = {push.at: push for push in repository.pushes}
        for time in sorted([*pushes, *filter(None, [pull.retargeted_at])]):
            is_open = time > pull.opened_at and (pull.merged is None or time < pull.merged.merged_at)
            if is_open and (time == pull.retargeted_at or changes_diff(pushes[time])):
                add_version(time)
        return self._list(request, versions[::-1])

    async def _notes(self, request):
        pull = self._pull(request)
        notes = [(review.at, review.account, _NOTES[review.decision], True) for review in pull.reviews]
        # Anybody can write these words.
        last = pull.merged.merged_at if pull.merged else self._find(request).now
        notes += [(last, review.account, _NOTES[Decision.APPROVED], False) for review in pull.reviews]
        if pull.retargeted_at:
            text = f"changed target branch from `{pull.earlier_branch}` to `{pull.base}`"
            if pull.is_retargeted_by_server:
                text = f"deleted the `{pull.earlier_branch}` branch. "
                text += f"This merge request now targets the `{pull.base}` branch"
            notes.append((pull.retargeted_at, pull.opener, text, True))
        found = [
            {"id": number, "created_at": _time(at), "author": _user(account), "body": text, "system": is_system}
            for number, (at, account, text, is_system) in enumerate(sorted(notes), 1)
        ]
        return self._list(request, found if request.query.get("sort") == "asc" else found[::-1])

    async def _approvals(self, request):
        reviews = [each for each in self._pull(request).reviews if each.decision is not Decision.CHANGES_REQUESTED]
        approved = [
            {"user": _user(review.account), **({"approved_at": _time(review.at)} if self.has_approval_times else {})}
            for review in {review.account: review for review in reviews}.values()
            if review.decision is Decision.APPROVED
        ]
        return self.answer(request, {"approved": True, "approved_by": approved})

    async def _deployments(self, request):
        found = [each for each in self.deployments if each["environment"]["name"] == request.query["environment"]]
        return self._list(request, found[::-1] if request.query.get("sort") == "desc" else found)

    async def _deploy(self, request):
        repository, body = self._find(request), await request.json()
        if not any(body["ref"] in names for names in (repository.branches, repository.tags, repository.commits)):
            raise refusal(400, {"ref": ["The branch or tag does not exist"]})
        if body["sha"] not in repository.commits:
            raise refusal(400, {"sha": ["The commit does not exist"]})
        assert isinstance(body["tag"], bool)
        assert body["status"] in ("running", "success", "failed", "canceled")
        own = {"id": len(self.deployments) + 1, "deployable": None, "created_at": _time(self.clock.now())}
        self.deployments.append({**body, **own, "environment": {"name": body["environment"]}})
        return self.answer(request, self.deployments[-1], 201)

    async def _update(self, request):
        deployment, status = self.deployments[int(request.match_info["id"]) - 1], (await request.json())["status"]
        if deployment["deployable"]:
            raise refusal(403, "403 Forbidden - Deployments created using GitLab CI can not be updated using the API")
        if deployment["status"] == status:
            raise refusal(400, {"status": ["cannot transition"]})
        deployment["status"] = status
        return self.answer(request, deployment)
