"""A stack whose objects are synced from one Git repository, set up as described in the documentation."""

import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

import yaml

from lockflight.devcluster import Cluster, Person
from tests.e2e.stack import Stack, eventually
from tests.external.gitops_tools.argocd import ArgoCD
from tests.external.gitops_tools.flux import Flux
from tests.external.gitops_tools.page import Page
from tests.external.gitops_tools.repository import GitServer

Tool = Flux | ArgoCD

FILE = "delivery/payments.yaml"
PATIENCE = 180.0
"""Timeout in seconds, ten times what an idle machine needs."""


class Delivery:
    """The stack, its repository, the tool that syncs it, and its page of the documentation."""

    def __init__(self, cluster: Cluster, tool: Tool, name: str, git: GitServer, work: Path) -> None:
        self.tool = tool
        self.stack = Stack(cluster, name, work)
        self.git = git.repository(name, work / "git")
        self.page = Page("gitops.md", {"payments": name, "registry.example": cluster.registry})
        names = {"payments": name, f"https://git.example/{name}": self.git.url}
        self._tool_page = Page("gitops.md", names, tool.section)
        for person, group in (("jo", "developers"), ("alice", "cab"), ("carol", "business"), ("petra", "platform")):
            cluster.add_person(Person(f"{name}-{person}", (f"{name}-{group}",)))

    def set_up(self) -> None:
        """Install the stack and its first release with the commands and objects from the documentation."""
        (self.git.work / "stack").mkdir()
        self.run("lockflight stack init")
        revision = self.release(
            "1.0.0", also={path: self._tool_page.file(path) for path in self.tool.files}, wait=False
        )
        objects = yaml.safe_dump_all(self._tool_page.applied())
        self.stack.cluster.kubectl("apply", "--server-side", "--force-conflicts", "-f", "-", stdin=objects)
        self.synced(revision)

    def run(self, start: str, *, person: str = "", version: str = "1.0.0") -> str:
        """Run the command from the documentation that begins with ``start`` in the working copy. Returns its output."""
        command = self.page.command(start.replace("payments", self.stack.name)).replace("1.0.0", version)
        environment = self.stack.cluster.env_for(f"{self.stack.name}-{person}" if person else "admin")
        environment["PATH"] = f"{Path(sys.executable).parent}:{environment['PATH']}"
        done = subprocess.run(
            ["bash", "-c", command],
            cwd=self.git.work,
            env=environment,
            capture_output=True,
            text=True,
            check=False,
            timeout=PATIENCE,
        )
        assert done.returncode == 0, f"{command}: {done.stderr}"
        return done.stdout

    def release(self, version: str, *, also: Mapping[str, str | None] | None = None, wait: bool = True) -> str:
        """Replace the previous version in the same file. Returns the revision."""
        self.stack.chart(version)
        return self.commit({self.file: self.text(version), **(also or {})}, wait=wait)

    def text(self, version: str) -> str:
        """The file with a release, its promotions, and its change, from the documentation."""
        text = self.page.file(self.file).replace("1.0.0", version)
        return text if version == "1.0.0" else text.replace("strategy: Uninstall", "strategy: HelmRollback")

    def commit(self, files: Mapping[str, str | None], *, wait: bool = True) -> str:
        """Commit, and wait until the cluster has everything that is in Git. Returns the revision."""
        revision = self.git.commit(files)
        if wait:
            self.synced(revision)
        return revision

    def synced(self, revision: str) -> None:
        """Wait until the tool reports that everything is synced."""
        self.tool.look(self.stack.name)
        try:
            eventually(lambda: not self.tool.trouble(self.stack.name, revision), "", PATIENCE)
        except AssertionError:
            trouble = self.tool.trouble(self.stack.name, revision)
            assert not trouble, trouble

    def refused(self, revision: str, saying: str) -> None:
        """Wait until the tool reports this error of the API server."""
        self.tool.look(self.stack.name)
        try:
            eventually(lambda: saying in self.tool.trouble(self.stack.name, revision), "", PATIENCE)
        except AssertionError:
            trouble = self.tool.trouble(self.stack.name, revision)
            assert saying in trouble, f"not refused with {saying!r}: {trouble}"

    def reaches_production(self, version: str) -> None:
        """Approve a version for production with the commands from the documentation."""
        release = self.name(version)
        self.stack.wait_for_phase(f"{release}-uat", "AwaitingSignOff", PATIENCE)
        self.run("lockflight -n payments sign-off", person="carol", version=version)
        self.run("lockflight -n payments change submit", person="jo", version=version)
        eventually(
            lambda: self.stack.status("lfchg", release).get("phase") == "Authorize", "the board's turn", PATIENCE
        )
        self.run("lockflight -n payments approve", person="alice", version=version)
        self.stack.wait_for_phase(f"{release}-production", "Succeeded", PATIENCE)

    def name(self, version: str) -> str:
        """The name of a release."""
        return f"{self.stack.name}-{version}"

    @property
    def file(self) -> str:
        """The path of the release in Git."""
        return FILE.replace("payments", self.stack.name)
