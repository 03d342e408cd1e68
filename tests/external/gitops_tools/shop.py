"""A stack that deploys with a tool, set up and used with the commands of docs/try-deployers.md."""

import json
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import chdir
from typing import Any

from lockflight.api.deployer import DeployerType
from lockflight.assets import asset
from lockflight.devcluster import Person
from lockflight.devcluster.external import push_chart
from tests.apiserver import connected
from tests.commands import run_lockflight
from tests.documents import ROOT
from tests.e2e.stack import Stack
from tests.external.gitops_tools.page import Page
from tests.external.gitops_tools.site import Site
from tests.waiting import MAX_WAIT

TYPES = {"argocd": DeployerType.ARGO_CD, "flux": DeployerType.FLUX}
COMPONENTS = ("web", "worker")
_PEOPLE = {"jo": "developers", "alice": "cab", "petra": "platform"}


class Shop:
    """The stack of the page, under another name. Its people are jo, alice, and petra."""

    def __init__(self, site: Site, stack: Stack) -> None:
        self.site, self.stack, self.name = site, stack, stack.name
        self.cluster, self.tool = site.cluster, site.tool
        names = {"shop": self.name, "registry.example": self.cluster.registry}
        self.page = Page("try-deployers.md", {**names, "--deployer argocd": f"--deployer {self.tool.name}"})
        for_the_other_tool = "kubectl -n flux-system " if self.tool.name == "argocd" else "kubectl -n argocd "
        self.not_run = {each for each in self.page.commands() if not each.startswith(for_the_other_tool)}
        for person, group in _PEOPLE.items():
            self.cluster.add_person(Person(f"{self.name}-{person}", (f"{self.name}-{group}",)))

    def set_up(self) -> None:
        """Steps 1 and 2."""
        if self.tool.name == "argocd":
            self.run("kubectl -n argocd patch configmap")
        self.run("lockflight stack init", add="--plain-http")
        self.run("kubectl create -f")

    def run(self, start: str, *, person: str = "", version: str = "1.0.0", add: str = "") -> str:
        """Run the page's command that begins with ``start``, by default as admin. Returns its output."""
        command = self.page.command(start.replace("shop", self.name))
        self.not_run.discard(command)
        command, who = command.replace("1.0.0", version), f"{self.name}-{person}" if person else "admin"
        with chdir(self.stack.folder):
            if command.startswith("lockflight "):
                arguments, _, file = command.removeprefix("lockflight ").partition(" > ")
                done = run_lockflight(self.cluster, who, *shlex.split(f"{arguments} {add}"))
                if file:
                    (self.stack.folder / file).write_text(done.stdout)
            else:
                environment = self.cluster.env_for(who)
                shell = ["bash", "-c", command]
                done = subprocess.run(shell, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
        return done.stdout

    def release(self, version: str) -> None:
        """Step 3, with a chart and an overlay that both differ from those of other versions."""
        push_chart(self.cluster, asset("charts/sample-app"), version)
        overlays = self.stack.folder / "deploy"
        shutil.copytree(ROOT / "manifests/sample-worker", overlays, dirs_exist_ok=True)
        base = overlays / "base/kustomization.yaml"
        base.write_text(base.read_text().replace("Hello", version))
        options = f"--plain-http --timeout {MAX_WAIT:.0f}s"
        self.run("lockflight -n shop release create", person="jo", version=version, add=options)

    def ask(self, version: str) -> str:
        """Step 4. Returns the name of the promotion, which is also that of its change."""
        self.run("lockflight -n shop change new", person="jo", version=version)
        self.run("lockflight -n shop promote", person="jo", version=version)
        return f"{self.name}-{version}-production"

    def approve(self, version: str) -> None:
        """Step 5."""
        self.run("lockflight -n shop approve", person="alice", version=version)

    def to_production(self, version: str) -> dict[str, Any]:
        """Steps 3 to 5. Returns the status of the promotion."""
        self.release(version)
        promotion = self.ask(version)
        self.approve(version)
        return self.stack.wait_for_phase(promotion, "Succeeded")

    def tool_object(self, component: str, environment: str) -> dict[str, Any]:
        """The Application or Kustomization."""
        return self.stack.get(self.tool.resource, f"{self.name}-{component}-{environment}", self.tool.namespace)

    def applied(self, environment: str) -> dict[str, str]:
        """By component: the digest that the tool reports as applied."""
        statuses = {each: self.tool_object(each, environment).get("status", {}) for each in COMPONENTS}
        return {each: applied_revision(status) for each, status in statuses.items()}

    def running(self, environment: str) -> dict[str, str]:
        """By component: the version that the live objects have."""
        found = {}
        for each in self.stack.objects("configmaps", namespace=f"{self.name}-{environment}"):
            if "index.html" in each["data"]:
                found["web"] = each["data"]["index.html"].split()[-1]
            elif "MESSAGE" in each["data"]:
                # An old ConfigMap that was not pruned shows up here, too.
                found["worker"] = found.get("worker", "") + each["data"]["MESSAGE"]
        return found

    def records(self, promotion: str) -> list[dict[str, Any]]:
        """The audit records of a promotion, oldest first."""
        return audit_records(self.stack, promotion)


def applied_revision(status: dict[str, Any]) -> str:
    """What the status of an Application or Kustomization reports as applied; empty if nothing."""
    sync = status.get("sync", {})
    return str(sync["revision"] if sync.get("status") == "Synced" else status.get("lastAppliedRevision", ""))


def artifacts(status: dict[str, Any]) -> dict[str, str]:
    """By component: the digest in the status of a promotion."""
    return {each["name"]: each["tool"]["artifact"] for each in status["components"]}


def audit_records(stack: Stack, subject: str) -> list[dict[str, Any]]:
    """The specs of the audit records about an object of a stack, oldest first."""
    records = connected(stack.cluster.kubeconfig("admin")).listed("auditrecords", "lockflight-system")
    found = [each["spec"] for each in records if each["spec"]["stack"] == stack.name]
    return sorted((each for each in found if each["subject"]["name"] == subject), key=lambda each: each["sequence"])


def events(site: Site, namespace: str, resource: str) -> Iterator[dict[str, Any]]:
    """The successful writes of a resource in a namespace, from the API server's audit log."""
    with site.cluster.audit_log.open() as lines:
        for event in (json.loads(line) for line in lines if f"/{namespace}/{resource}" in line and line[-1] == "\n"):
            is_write = event["verb"] in ("create", "update", "patch") and "dryRun" not in event["requestURI"]
            if is_write and "subresource" not in event["objectRef"] and event["responseStatus"]["code"] < 300:
                yield event


def writers(site: Site, namespace: str, resource: str) -> set[str]:
    """Who has written this resource in a namespace."""
    return {event.get("impersonatedUser", event["user"])["username"] for event in events(site, namespace, resource)}
