"""GitHub Enterprise Server. Its answers have the fields that the adapters read, and some that invite mistakes."""

import itertools
from datetime import timedelta

import jwt

from lockflight.ports.git_servers import Decision
from tests.fakes.git_stand_ins.base import StandIn, hash_of, merge_base, message_of, refusal

APP_ID = "4711"
_STATES = {
    Decision.APPROVED: "approved",
    Decision.CHANGES_REQUESTED: "changes_requested",
    Decision.DISMISSED: "dismissed",
}


def _time(at):
    return f"{at:%Y-%m-%dT%H:%M:%SZ}"


def _tag_object(sha):
    return hash_of(sha)


def _commit(commit):
    author = commit.authors[0]
    return {
        "sha": commit.sha,
        "parents": [{"sha": sha} for sha in commit.parents],
        "author": {"login": author.account},
        "commit": {"author": {"email": author.email, "date": "2001-01-01T00:00:00Z"}, "message": message_of(commit)},
    }


class GitHubStandIn(StandIn):
    product, prefix = "GitHub", "/api/v3"

    def __init__(self, clock=None):
        super().__init__(clock)
        self.app_key = None
        """The public key of the app that is installed in every repository."""
        self.app_tokens = {}
        self._ids = itertools.count(1)

    def routes(self):
        root = "/repos/{owner}/{name}"
        return [
            ("GET", "/meta", self._meta),
            ("POST", "/app/installations/7/access_tokens", self._access_token),
            ("GET", root, self._repository),
            ("GET", root + "/installation", self._installation),
            ("GET", root + "/git/ref/{ref:.+}", self._ref),
            ("GET", root + "/git/tags/{sha}", self._tag),
            ("GET", root + "/git/commits/{sha}", self._git_commit),
            ("GET", root + "/git/trees/{sha}", self._tree),
            ("GET", root + "/pulls/{number}", self._one_pull),
            ("GET", root + "/compare/{range}", self._compare),
            ("GET", root + "/commits/{sha}/pulls", self._pulls),
            ("GET", root + "/activity", self._activity),
            ("GET", root + "/issues/{number}/timeline", self._timeline),
            ("GET", root + "/collaborators/{account}/permission", self._permission),
            ("GET", root + "/deployments", self._deployments),
            ("POST", root + "/deployments", self._deploy),
            ("GET", root + "/deployments/{id}/statuses", self._statuses),
            ("POST", root + "/deployments/{id}/statuses", self._add_status),
        ]

    def shown(self):
        """Environment, commit, and state of each deployment, oldest first."""
        return [(d["environment"], d["sha"], d["statuses"][0]["state"]) for d in self.deployments if d["statuses"]]

    def accepts(self, request):
        token, now = request.headers.get("Authorization", "").removeprefix("Bearer "), self.clock.now()
        if not request.path.endswith(("/installation", "/access_tokens")):
            return request.path.endswith("/meta") or super().accepts(request) or self.app_tokens.get(token, now) > now
        try:
            key = jwt.Key.load(self.app_key, "RS256")
            claims = jwt.decode(token, key, ["RS256"], options={"verify_exp": False, "verify_iat": False})
        except jwt.InvalidTokenError:
            return False
        return claims["iss"] == APP_ID and claims["iat"] <= now.timestamp() < claims["exp"] <= now.timestamp() + 600

    def _find(self, request):
        found = self.git.repositories.get("{owner}/{name}".format_map(request.match_info).lower())
        if found is None:
            raise refusal(404, "Not Found")
        return found

    def _list(self, request, items, cursor="page"):
        items, following = self.page(request, items, cursor)
        # GitHub's links name the repository by its ID, and behind a proxy they may have another host.
        link = f'<https://elsewhere.invalid/repositories/1/x?{cursor}={following}>; rel="next"'
        return self.answer(request, items, headers={"Link": link} if following else None)

    async def _meta(self, request):
        return self.answer(request, {"verifiable_password_authentication": False})

    async def _installation(self, request):
        self._find(request)
        return self.answer(request, {"id": 7})

    async def _access_token(self, request):
        token = f"ghs_{next(self._ids)}"
        self.app_tokens[token] = self.clock.now() + timedelta(hours=1)
        return self.answer(request, {"token": token, "expires_at": _time(self.app_tokens[token])}, 201)

    async def _repository(self, request):
        facts = self._find(request).facts
        return self.answer(request, {"id": int(facts.id), "full_name": facts.path, "default_branch": "main"})

    async def _ref(self, request):
        repository, (kind, _, name) = self._find(request), request.match_info["ref"].partition("/")
        sha = {"heads": repository.branches, "tags": repository.tags}[kind].get(name)
        if sha is None:
            raise refusal(404, "Not Found")
        target = {"type": "tag", "sha": _tag_object(sha)} if kind == "tags" else {"type": "commit", "sha": sha}
        return self.answer(request, {"ref": f"refs/{kind}/{name}", "object": target})

    async def _tag(self, request):
        sha = next(each for each in self._find(request).tags.values() if _tag_object(each) == request.match_info["sha"])
        return self.answer(request, {"sha": _tag_object(sha), "object": {"type": "commit", "sha": sha}})

    async def _compare(self, request):
        repository, (base, head) = self._find(request), request.match_info["range"].split("...")
        if not {base, head} <= repository.commits.keys():
            raise refusal(404, "Not Found")
        if repository.commits[head].parents == (base,):
            ahead, behind = [repository.commits[head]], []
        elif merge_base(repository, base, head) is None:
            raise refusal(404, f"No common ancestor between {base} and {head}.")
        else:
            ahead, behind = repository.between(base, head), repository.between(head, base)
        status = [["identical", "behind"], ["ahead", "diverged"]][bool(ahead)][bool(behind)]
        commits = [_commit(each) for each in self.page(request, ahead[::-1])[0]]
        answer = {"status": status, "total_commits": len(ahead), "commits": commits}
        if request.query.get("page", "1") == "1":
            own = itertools.takewhile(
                {each.sha for each in ahead}.__contains__, (c.sha for c in repository.first_parents(head))
            )
            names = sorted({name for sha in own for name in repository.changes[sha]})[:300]
            answer["files"] = [
                {"filename": name, "status": "added", "sha": _tag_object(name), "patch": f"@@ -0,0 +1 @@\n+{name}"}
                for name in names
            ]
        return self.answer(request, answer)

    async def _git_commit(self, request):
        sha = request.match_info["sha"]
        if sha not in self._find(request).commits:
            raise refusal(404, "Not Found")
        return self.answer(request, {"sha": sha, "tree": {"sha": sha[::-1]}})

    async def _tree(self, request):
        names = sorted(self._find(request).files(request.match_info["sha"][::-1]))
        entries = [{"path": name, "mode": "100644", "type": "blob", "sha": hash_of(name)} for name in names]
        return self.answer(request, {"tree": entries, "truncated": False})

    def _pull(self, request, pull, sha=None):
        repository, merged = self._find(request), pull.merged
        own = {"id": int(repository.facts.id), "full_name": repository.facts.path}
        found = {
            "number": pull.number,
            "state": "closed" if merged else "open",
            "user": {"login": pull.opener},
            "merged_at": merged and _time(merged.merged_at),
            "base": {"ref": pull.base, "repo": own},
            "head": {
                "ref": pull.branch,
                "repo": own,
                "sha": merged.head if merged else repository.branches[pull.branch],
            },
        }
        # Before the merge, it is a test commit, which anybody can fetch and push.
        if request.headers.get("X-GitHub-Api-Version") == "2022-11-28":
            found["merge_commit_sha"] = merged.merge_commit if merged else sha
        return found

    async def _one_pull(self, request):
        if (pull := self._find(request).pulls.get(int(request.match_info["number"]))) is None:
            raise refusal(404, "Not Found")
        return self.answer(request, self._pull(request, pull))

    async def _pulls(self, request):
        repository, sha = self._find(request), request.match_info["sha"]

        def commits_of(pull):
            if pull.merged:
                return (*pull.merged.commits, *pull.own_commits)
            return repository.ancestors(repository.branches[pull.branch])

        pulls = [
            self._pull(request, pull, sha) for pull in reversed(repository.pulls.values()) if sha in commits_of(pull)
        ]
        return self._list(request, pulls)

    async def _activity(self, request):
        repository, ref = self._find(request), request.query.get("ref")
        pushes = [push for push in reversed(repository.pushes) if ref in (None, f"refs/heads/{push.branch}")]

        def type_of(push):
            if push.is_merge:
                return "pr_merge"
            return "force_push" if repository.is_forced(push) else "push" if push.before else "branch_creation"

        entries = [
            {
                "ref": f"refs/heads/{push.branch}",
                "before": push.before or "0" * 40,
                "after": push.after,
                "timestamp": _time(push.at),
                "activity_type": type_of(push),
                "actor": {"login": push.account},
            }
            for push in pushes
        ]
        return self._list(request, entries, "after")

    async def _timeline(self, request):
        repository = self._find(request)
        pull = repository.pulls[int(request.match_info["number"])]
        head = pull.merged.head if pull.merged else repository.branches[pull.branch]
        merged_at = pull.merged and pull.merged.merged_at

        def reviewed(account, state, at):
            # As after a force push, which can move a review to the new head.
            review = {"user": {"login": account}, "state": state, "commit_id": head}
            return {"event": "reviewed", "submitted_at": _time(at), **review}

        events = [reviewed(review.account, _STATES[review.decision], review.at) for review in pull.reviews]
        events += [reviewed(review.account, "commented", merged_at or review.at) for review in pull.reviews]
        retargeted = "automatic_base_change_succeeded" if pull.is_retargeted_by_server else "base_ref_changed"
        for name, at in ((retargeted, pull.retargeted_at), ("merged", merged_at)):
            events += [{"event": name, "created_at": _time(at)}] if at else []
        return self._list(request, events)

    async def _permission(self, request):
        is_reader = request.match_info["account"] in self._find(request).readers
        return self.answer(request, {"permission": "read" if is_reader else "write", "role_name": "custom"})

    async def _deployments(self, request):
        filters = {key: value for key, value in request.query.items() if key in ("sha", "task", "environment")}
        found = [d for d in reversed(self.deployments) if filters.items() <= d.items()]
        return self._list(request, [{key: value for key, value in d.items() if key != "statuses"} for d in found])

    async def _deploy(self, request):
        body = await request.json()
        if body["ref"] not in self._find(request).commits:
            raise refusal(422, f"No ref found for: {body['ref']}")
        if body.get("auto_merge", True):
            return self.answer(request, {"message": "Auto-merged main into the ref on deployment."}, 202)
        if body.get("required_contexts") != []:
            raise refusal(409, "Conflict: Commit status checks failed.")
        fields = ("ref", "task", "environment", "payload", "description", "production_environment")
        created = {"id": next(self._ids), "sha": body["ref"], **{key: body[key] for key in fields}}
        self.deployments.append({**created, "statuses": []})
        return self.answer(request, created, 201)

    def _deployment(self, request):
        return next(each for each in self.deployments if each["id"] == int(request.match_info["id"]))

    async def _statuses(self, request):
        return self._list(request, self._deployment(request)["statuses"])

    async def _add_status(self, request):
        body, deployment = await request.json(), self._deployment(request)
        if len(body.get("description", "")) > 140:
            raise refusal(422, "description is too long (maximum is 140 characters)")
        for other in self.deployments if body["state"] == "success" else ():
            is_replaced = other["id"] < deployment["id"] and other["environment"] == deployment["environment"]
            if is_replaced and not other["production_environment"] and other["statuses"][0]["state"] == "success":
                other["statuses"].insert(0, {"id": next(self._ids), "state": "inactive"})
        deployment["statuses"].insert(0, {"id": next(self._ids), **body})
        return self.answer(request, deployment["statuses"][0], 201)
