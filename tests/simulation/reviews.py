"""A Git server in memory, and the real connector that reads it, where production asks for reviews."""

from collections.abc import Mapping
from typing import Any

from lockflight.api.kinds import BY_NAME
from lockflight.connector.git_logins import GitLogins
from lockflight.connector.sources import Sources
from lockflight.ports.errors import UnreachableError
from lockflight.ports.operator import Clock
from tests.external.ticket_systems.rig import Hub
from tests.fakes.cluster import FakeCluster
from tests.fakes.git_server import FakeGitServer
from tests.simulation.judge.model import CODER, Commit, Model, Release
from tests.workflow.reviews import SERVER, URL

FLAWS = {
    "push": "was pushed without a pull request",
    "review": "was approved only by its author",
    "force": "follows a force push",
}


def entry(application: str) -> dict[str, Any]:
    start = {"application": application, "commit": FakeGitServer().create().first}
    return {"repositories": [URL], "reviews": {"startingCommits": [start]}, "waivable": ["pull-request"]}


class Git:
    """Each version is one commit on main."""

    def __init__(self, model: Model) -> None:
        self._model, self._server = model, FakeGitServer()
        self._repository = self._server.create()
        self.versions = {self._repository.first: ""}
        """By commit."""
        self._commits: dict[str, str] = {}
        self._sources: Sources | None = None

    def source(self, facts: Release) -> dict[str, str]:
        """Write the code of a version, unless it exists."""
        repository = self._repository
        if facts.version not in self._commits:
            if facts.flaw == "force":
                repository.move("main", repository.first, CODER)
            parent = self.versions[repository.branches["main"]]
            approver = CODER if facts.flaw == "review" else "rita"
            commit = repository.push("main", CODER) if facts.flaw == "push" else repository.change(CODER, [approver])
            self._commits[facts.version] = commit
            self.versions |= dict.fromkeys(repository.with_own(commit), facts.version)
            self._model.commits[facts.version] = Commit(parent, is_reviewed=facts.flaw not in ("push", "review"))
        return {"repository": URL, "revision": self._commits[facts.version]}

    def restart(self, hub: FakeCluster, clock: Clock) -> None:
        """A new process of the connector."""

        async def read_secret(_: str) -> Mapping[str, bytes]:
            return {}

        logins = GitLogins([SERVER], read_secret, lambda *_: self._server, clock)
        self._sources = Sources(Hub(hub), logins, clock, lambda: None)

    async def read(self, releases: list[dict[str, Any]]) -> None:
        """Let the connector do what is due."""
        kind, sources = BY_NAME["Release"], self._sources
        self._server.error = UnreachableError("git.example does not answer") if "git" in self._model.troubles else None
        for manifest in releases:
            sources.put(kind, manifest)
        sources.keep_only(kind, None, [(each["metadata"]["namespace"], each["metadata"]["name"]) for each in releases])
        for application in sources.due():
            await sources.step(application)
