"""What Flux reports about a stack that it syncs from Git."""

import json
from datetime import UTC, datetime
from typing import Any

from lockflight.devcluster.cluster import Cluster
from tests.external.gitops_tools.repository import Repository

_NAMESPACE = "flux-system"


class Flux:
    """The two Kustomizations of a stack."""

    section = "Set up Flux"
    files = ("stack/delivery.yaml",)
    """Additional files for the stack in Git, from its page."""
    prunes_what_was_in_use = False
    """Whether it deletes a release by itself once that does not run anywhere anymore."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    def look(self, stack: str) -> None:
        """Reconcile immediately."""
        now = f"reconcile.fluxcd.io/requestedAt={datetime.now(UTC).isoformat()}"
        self._cluster.kubectl("-n", _NAMESPACE, "annotate", "--overwrite", "gitrepository", stack, now)

    def trouble(self, stack: str, revision: str) -> str:
        """Why ``revision`` is not completely synced; empty if it is."""
        found = []
        for namespace, name in ((_NAMESPACE, f"{stack}-stack"), (stack, f"{stack}-delivery")):
            status = self._kustomization(namespace, name).get("status", {})
            ready = next((row for row in status.get("conditions", []) if row["type"] == "Ready"), {})
            if ready.get("status") != "True" or revision not in status.get("lastAppliedRevision", ""):
                found.append(f"{name}: {ready.get('reason')}: {ready.get('message')}")
        return "\n".join(found)

    def forget_delivery(self, stack: str, repository: Repository) -> None:
        """Delete the object in Git that syncs the folder of releases."""
        repository.commit({"stack/delivery.yaml": None})
        self.look(stack)

    def delivery_is_gone(self, stack: str) -> bool:
        """Whether the object is completely deleted."""
        return not self._kustomization(stack, f"{stack}-delivery")

    def _kustomization(self, namespace: str, name: str) -> dict[str, Any]:
        kind = "kustomization.kustomize.toolkit.fluxcd.io"
        text = self._cluster.kubectl("-n", namespace, "get", kind, name, "-o", "json", "--ignore-not-found")
        found: dict[str, Any] = json.loads(text) if text.strip() else {}
        return found
