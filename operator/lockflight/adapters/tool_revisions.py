"""Writes a revision into Helm's storage for each deployment by Argo CD or Flux, as Helm would.

So history, drift checks, and rollbacks work in the same way for all deployers.
"""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any, Final

from lockflight.adapters.api_client import MERGE_PATCH, KubeClient
from lockflight.adapters.helm_storage import HelmStorage, packed, secret_name, secrets_path
from lockflight.api.common import Manifest
from lockflight.api.schema import annotation
from lockflight.policy.plans.hooks import hook_events, is_hook, name_of
from lockflight.policy.plans.model import HelmStatus, deployer_user
from lockflight.policy.targets.deployers.artifact import TOOL_LABELS, write_documents
from lockflight.ports.errors import GoneError
from lockflight.ports.tools import NewRevision

_OPTIONS: Final = {"apiVersion": "v1", "kind": "DeleteOptions"}


class ToolRevisions:
    """Writes as the virtual deployer of each namespace. All methods raise PortError."""

    def __init__(self, client: KubeClient, storage: HelmStorage, history_max: int) -> None:
        self._client = client
        self._storage = storage
        self._history_max = history_max

    async def begin(self, namespace: str, new: NewRevision) -> None:
        """Add a pending revision, or reopen a resumed one. Raises ConflictError if its number is taken."""
        if new.is_resumed:
            await self._storage.set_status(namespace, new.helm_release, new.revision, new.status)
            return
        now, name = datetime.now(UTC), new.helm_release
        labels = {"owner": "helm", "name": name, "version": str(new.revision), "status": new.status.value}
        secret = {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {
                "name": secret_name(name, new.revision),
                "labels": {**new.labels, **labels, "createdAt": str(int(now.timestamp()))},
            },
            "type": "helm.sh/release.v1",
            "data": {"release": await asyncio.to_thread(_stored_form, namespace, new, now)},
        }
        try:
            await self._client.write("POST", secrets_path(namespace), secret, impersonate=deployer_user(namespace))
        finally:
            self._storage.note_change(namespace, name)

    async def end(self, namespace: str, helm_release: str, revision: int, *, deployed: bool) -> None:
        """Mark a pending revision as deployed or failed, and delete the oldest ones beyond the limit."""
        status = HelmStatus.DEPLOYED if deployed else HelmStatus.FAILED
        await self._storage.set_status(namespace, helm_release, revision, status)
        history = await self._storage.list(namespace, f"owner=helm,name={helm_release}")
        earlier = sorted((r for r in history if r.revision < revision), key=lambda r: r.revision)
        for each in earlier:
            if deployed and each.status is HelmStatus.DEPLOYED:
                await self._storage.set_status(namespace, helm_release, each.revision, HelmStatus.SUPERSEDED)
        # A failure deletes nothing: the rollback needs an earlier revision.
        surplus = max(0, len(earlier) + 1 - self._history_max) if deployed and self._history_max else 0
        for each in earlier[:-1][:surplus]:
            path = secrets_path(namespace, secret_name(helm_release, each.revision))
            with suppress(GoneError):
                await self._client.write("DELETE", path, _OPTIONS, impersonate=deployer_user(namespace))
            self._storage.note_change(namespace, helm_release)

    async def mark_applied_by_helm(self, namespace: str, helm_release: str, revision: int) -> None:
        """Remove the labels of a tool."""
        await self._client.write(
            "PATCH",
            secrets_path(namespace, secret_name(helm_release, revision)),
            {"metadata": {"labels": dict.fromkeys(TOOL_LABELS)}},
            content_type=MERGE_PATCH,
            impersonate=deployer_user(namespace),
        )
        self._storage.note_change(namespace, helm_release)


def _stored_form(namespace: str, new: NewRevision, now: datetime) -> str:
    """Encode the revision as Helm stores it, without the chart's files, which no later Helm action needs."""
    time = now.isoformat().replace("+00:00", "Z")
    release = {
        "name": new.helm_release,
        "namespace": namespace,
        "version": new.revision,
        "info": {"first_deployed": time, "last_deployed": time, "description": new.description, "status": new.status},
        "chart": {"metadata": {"apiVersion": "v2", "name": new.chart.name, "version": new.chart.version}},
        "config": new.values,
        "manifest": write_documents(obj for obj in new.objects if not is_hook(obj)).decode(),
        "hooks": [_hook(obj) for obj in new.objects if is_hook(obj)],
        "apply_method": "ssa",
    }
    return packed(release)


def _hook(obj: Manifest) -> Mapping[str, Any]:
    """A hook or a test, as Helm stores it."""
    policies = [each.strip().lower() for each in annotation(obj, "helm.sh/hook-delete-policy").split(",")]
    try:
        weight = int(annotation(obj, "helm.sh/hook-weight"))
    except ValueError:
        weight = 0
    hook = {
        "name": obj["metadata"].get("name"),
        "kind": obj["kind"],
        "path": f"{obj['kind']}/{name_of(obj)}",
        "manifest": write_documents([obj]).decode(),
        "events": ["test" if event == "test-success" else event for event in hook_events(obj)],
        "weight": weight,
        "delete_policies": list(filter(None, policies)),
    }
    # Helm leaves out what is empty when it writes the revision again, which must not change its digest.
    return {key: value for key, value in hook.items() if value}
