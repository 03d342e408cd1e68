"""What Argo CD reports about a stack that it syncs from Git."""

import json
import subprocess
from typing import Any

from lockflight.devcluster.cluster import Cluster
from tests.documents import ROOT, examples_in
from tests.external.gitops_tools.page import Page
from tests.external.gitops_tools.repository import Repository

_NAMESPACE = "argocd"


def configure(cluster: Cluster) -> None:
    """Change the settings of an installed Argo CD as the manual says. Can be repeated."""
    for line in Page("gitops.md", {}, ArgoCD.section).commands():
        subprocess.run(["bash", "-c", line], cwd=ROOT, env=cluster.env_for("admin"), check=True, capture_output=True)
    exclusion = examples_in("gitops.md", ArgoCD.section, "yaml")[0]
    settings = ("-n", _NAMESPACE, "configmap", "argocd-cm")
    before = json.loads(cluster.kubectl("get", *settings, "-o", "json"))["data"]["resource.exclusions"]
    if exclusion not in before:
        cluster.kubectl("patch", *settings, "-p", json.dumps({"data": {"resource.exclusions": before + exclusion}}))


class ArgoCD:
    """The two Applications of a stack."""

    section = "Set up Argo CD"
    files = ()
    """Additional files for the stack in Git, from its page."""
    prunes_what_was_in_use = True
    """Whether it deletes a release by itself once that does not run anywhere anymore."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        configure(cluster)

    def look(self, stack: str) -> None:
        """Refresh immediately."""
        for name in (f"{stack}-stack", f"{stack}-delivery"):
            self._cluster.kubectl(
                "-n", _NAMESPACE, "annotate", "--overwrite", "application", name, "argocd.argoproj.io/refresh=normal"
            )

    def trouble(self, stack: str, revision: str) -> str:
        """Why ``revision`` is not completely synced; empty if it is."""
        found = []
        for name in (f"{stack}-stack", f"{stack}-delivery"):
            status = self._application(name).get("status", {})
            sync, operation = status.get("sync", {}), status.get("operationState", {})
            if (sync.get("status"), sync.get("revision")) != ("Synced", revision) or operation.get(
                "phase"
            ) != "Succeeded":
                results = operation.get("syncResult", {}).get("resources", [])
                failed = [row["message"] for row in results if row.get("status") == "SyncFailed"]
                conditions = [row["message"] for row in status.get("conditions", [])]
                found.append(f"{name}: {sync.get('status')}: {operation.get('message')} {failed} {conditions}")
        return "\n".join(found)

    def out_of_sync(self, stack: str) -> list[str]:
        """Objects of both Applications that differ from Git, or that Git does not have."""
        resources = [
            row
            for name in (f"{stack}-stack", f"{stack}-delivery")
            for row in self._application(name)["status"].get("resources", [])
        ]
        return [f"{row['kind']} {row['name']}" for row in resources if row.get("status") != "Synced"]

    def forget_delivery(self, stack: str, repository: Repository) -> None:
        """Delete the object that syncs the folder of releases, without waiting."""
        del repository
        self._cluster.kubectl("-n", _NAMESPACE, "delete", "application", f"{stack}-delivery", "--wait=false")

    def delivery_is_gone(self, stack: str) -> bool:
        """Whether the object is completely deleted."""
        return not self._application(f"{stack}-delivery")

    def _application(self, name: str) -> dict[str, Any]:
        text = self._cluster.kubectl("-n", _NAMESPACE, "get", "application", name, "-o", "json", "--ignore-not-found")
        found: dict[str, Any] = json.loads(text) if text.strip() else {}
        return found
