"""The world of the scenarios with a real operator process and people with their own credentials."""

import asyncio
import base64
import gzip
import itertools
import json
import re
import threading
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from math import inf
from pathlib import Path
from time import monotonic
from typing import Any

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditRecord
from lockflight.api.common import STACK_LABEL
from lockflight.api.kinds import BY_NAME
from lockflight.api.models import AnyObject
from lockflight.api.promotion import Phase
from lockflight.devcluster.operator import NAMESPACE
from lockflight.policy.plans import model as ours
from lockflight.policy.plans.model import HelmStatus, Revision
from tests.apiserver import connected
from tests.e2e.stack import Stack, stack_values
from tests.on_demand.faults.operator import Operator
from tests.waiting import MAX_WAIT, eventually
from tests.workflow.scenarios import end
from tests.workflow.world import World, rendered

_UNIQUE = re.compile(r"[0-9a-f]{8}-[0-9a-f-]{27}|[0-9a-f]{12,64}|20[0-9]{2}-[0-9]{2}-[0-9]{2}T[0-9:.]+Z")
"""Values that differ in each run: UIDs, digests, and times."""
_PAUSE = 0.7
"""After so many seconds without requests, the operator may have nothing to do."""
_READ_AGAIN = 10
"""A stack without requests is read only after so many seconds. Polling dozens of them would starve the proxy."""
_numbers = itertools.count(1)
_PEOPLE = {"approvers": {role: [{"kind": "Group", "name": role}] for role in ("cab", "ecab")}}
_ANY_STACK = "faults00000"
_manifests: dict[str, list[str]] = {}
"""By its values: the rendered objects of the stack's chart."""
_rendering = threading.Lock()


class ClusterWorld(World):
    """A separate stack for each run of a scenario."""

    def __init__(self, operator: Operator, folder: Path) -> None:
        self.stack = f"faults{next(_numbers):05}"
        folder = folder / self.stack
        folder.mkdir(parents=True)
        self.operator = operator
        log = operator.cluster.audit_log
        self.log_begins = log.stat().st_size if log is not None else 0
        """The size of the API server's audit log before the stack was created."""
        self._there = Stack(operator.cluster, self.stack, folder)
        self._admin = connected(operator.cluster.kubeconfig("admin"))
        self._environments: list[dict[str, Any]] = []
        self._applied: set[str] = set()
        self.created = 0
        """The number of objects created by people."""
        self.before_creating: Callable[[int], None] = lambda _: None
        """Called with the number of the next created object."""

    # What people do.

    async def environment(self, name: str, spec: Mapping[str, Any]) -> None:
        rest = {key: value for key, value in spec.items() if key != "tier"}
        self._environments.append({"name": name, "tier": spec["tier"], "spec": rest})
        await asyncio.to_thread(self._apply_stack_chart)

    def _apply_stack_chart(self) -> None:
        """Apply what is new in the stack's chart. Starting helm for each of a thousand stacks would take minutes."""
        values = json.dumps(stack_values(_ANY_STACK, self._environments, (), _PEOPLE))
        with _rendering:
            if values not in _manifests:
                objects = rendered(self.operator.cluster, "lockflight-stack", json.loads(values))
                _manifests[values] = [json.dumps(obj) for obj in objects]
        for manifest in _manifests[values]:
            if manifest not in self._applied:
                self._admin.apply(json.loads(manifest.replace(_ANY_STACK, self.stack)))
                self._applied.add(manifest)
        for name in self.environments:
            eventually(partial(self._is_reconciled, name), f"environment {name} to be reconciled")

    def _is_reconciled(self, environment: str) -> bool:
        return self._there.condition("lfenv", environment, reasons.READY)["reason"] != reasons.NOT_PROCESSED

    async def create(self, kind: str, name: str, spec: Mapping[str, Any]) -> None:
        self.created += 1
        self.before_creating(self.created)
        await asyncio.to_thread(self._there.create, kind, name, spec)

    async def _append(self, raw: Mapping[str, Any], field: str, entry: Mapping[str, Any]) -> None:
        said = {key: value for key, value in entry.items() if key != "by" and value is not None}
        kind, name = BY_NAME[raw["kind"]].plural, raw["metadata"]["name"]
        await asyncio.to_thread(self._there.append, entry["by"], kind, name, field, said)

    def chart(self) -> dict[str, Any]:
        return {"oci": f"oci://{self.operator.cluster.registry}/charts/sample", "version": "1.0.0"}

    # What the operator does.

    async def settle(self) -> None:
        """Wait until the operator has nothing to do."""
        deadline = monotonic() + MAX_WAIT
        await asyncio.sleep(0.3)
        read_at, longest_pause = -inf, inf
        # Reading takes time, in which the operator may have gone on. So its last request is looked at afterwards.
        while self._last_request >= read_at or self._idle < longest_pause:
            assert self.operator.is_running, f"the operator has ended:\n{self.operator.tail()}"
            assert monotonic() < deadline, f"the operator never comes to rest: {self.summary()}\n{self.operator.tail()}"
            if self._is_worth_reading(read_at):
                read_at = monotonic()
                longest_pause = await asyncio.to_thread(self._longest_pause)
            else:
                await asyncio.sleep(0.1)

    def _is_worth_reading(self, read_at: float) -> bool:
        """Whether the operator pauses, and the stack may have changed since it was last read."""
        may_have_changed = self._last_request >= read_at or monotonic() - read_at > _READ_AGAIN
        return may_have_changed and self._idle > _PAUSE

    @property
    def _last_request(self) -> float:
        return self.operator.proxy.traffic.last.get(self.stack.encode(), 0)

    @property
    def _idle(self) -> float:
        """The number of seconds since the operator's last request for this stack."""
        return monotonic() - self._last_request

    def _longest_pause(self) -> float:
        """After how many seconds without requests the operator has nothing to do."""
        changes, releases = self._there.objects("changerequests"), self._there.objects("releases")
        # Charts are pulled and rendered without requests to the API server.
        planned = all(change.get("status", {}).get("planDigest") for change in changes)
        resolved = all(release.get("status", {}).get("conditions") for release in releases)
        phases = self._phases()
        if not planned or not resolved or any(phase is None or phase.executing for phase in phases):
            return inf
        if not all(phase is not None and phase.final for phase in phases):
            return 5
        # A change is reconciled with a delay (DEBOUNCE_START), which can outlast a quick deployment and the pause.
        uses = (use for change in changes for use in change["status"].get("usedBy", ()))
        is_behind = phases == {Phase.SUCCEEDED} and not all(use.get("finished") for use in uses)
        return inf if is_behind else _PAUSE

    def _phases(self) -> set[Phase | None]:
        phases = [promotion.get("status", {}).get("phase") for promotion in self._there.objects("promotions")]
        return {Phase(phase) if phase else None for phase in phases}

    # Reading objects

    async def raw(self, kind: str, name: str) -> dict[str, Any]:
        return await asyncio.to_thread(self._there.get, BY_NAME[kind].plural, name)

    async def objects(self) -> Sequence[AnyObject]:
        """Only those that the final state consists of."""
        kinds = [BY_NAME[name] for name in ("Promotion", "ChangeRequest", "Release")]
        found = [(kind, await asyncio.to_thread(self._there.objects, kind.plural)) for kind in kinds]
        return [kind.model.model_validate(obj) for kind, objects in found for obj in objects]

    async def _revisions(self, environment: str) -> tuple[Revision, ...]:
        return await asyncio.to_thread(self.revisions, environment)

    def revisions(self, environment: str) -> tuple[Revision, ...]:
        """Helm's storage of an environment."""
        secrets = self._there.objects("secrets", labels="owner=helm", namespace=self.target(environment))
        return tuple(_revision(secret["metadata"]["labels"], _description(secret)) for secret in secrets)

    def records(self) -> list[AuditRecord]:
        """The stack's audit trail, in order."""
        labels = f"{STACK_LABEL}={self.stack}"
        found = self._there.objects("auditrecords", namespace=NAMESPACE, labels=labels)
        return sorted((AuditRecord.model_validate(each) for each in found), key=lambda r: r.spec.sequence)

    async def end(self) -> dict[str, Any]:
        """The final state, without the stack's name."""
        # The hourly comparison with Helm's storage is recorded, too, whenever it happens to take place.
        records = [r for r in await asyncio.to_thread(self.records) if r.spec.action != "Compared"]
        state = await end(self, records, messages=False)
        text = _UNIQUE.sub("…", json.dumps(state, default=str).replace(self.stack, "payments"))
        renamed: dict[str, Any] = json.loads(text)
        return renamed

    async def undisturbed_end(self) -> dict[str, Any]:
        """The final state without faults, to compare others with."""
        await self.settle()
        used = [c for c in self.operator.proxy.traffic.changes if c.by_helm and c.mentions(self.stack.encode())]
        assert used, f"Helm has deployed nothing: {await asyncio.to_thread(self.summary)}"
        waiting = await asyncio.to_thread(self._phases) & {Phase.WAITING, Phase.ON_HOLD}
        assert not waiting, f"a promotion was not deployed: {await asyncio.to_thread(self.summary)}"
        return await self.end()

    async def ends(self, wanted: Mapping[str, Any], seconds: float = MAX_WAIT) -> dict[str, Any]:
        """Wait until the final state is ``wanted``. Returns the last state."""
        deadline, read_at = monotonic() + seconds, -inf
        while monotonic() < deadline:
            if self._is_worth_reading(read_at):
                read_at = monotonic()
                # Reading everything takes so long that it would delay the operator.
                executes = any(phase and phase.executing for phase in await asyncio.to_thread(self._phases))
                if not executes and (state := await self.end()) == wanted:
                    return state
            await asyncio.sleep(0.2)
        return await self.end()

    async def reaches(self, promotion: str, phase: str, seconds: float = MAX_WAIT) -> None:
        """Wait until a promotion is in ``phase``."""
        await asyncio.to_thread(self._there.wait_for_phase, promotion, phase, seconds)

    async def gone(self, kind: str, name: str) -> None:
        """Delete an object as an administrator."""
        await asyncio.to_thread(self._there.kubectl, "delete", BY_NAME[kind].plural, name)

    def helm(self, *arguments: str) -> str:
        """Run helm as an administrator."""
        return self._there.helm(*arguments)

    def summary(self) -> str:
        """The status of all objects."""
        return self._there.summary()

    def remove(self) -> None:
        """Delete the stack, and its rights elsewhere: those of a thousand stacks would make every request slow.

        Its target namespaces stay. They cost nothing, and deleting them takes a fifth of all requests.
        """
        self._there.remove()
        for manifest in sorted(self._applied):
            obj = json.loads(manifest.replace(_ANY_STACK, self.stack))
            kind, name, namespace = obj["kind"], obj["metadata"]["name"], obj["metadata"].get("namespace", "")
            if "Role" in kind and namespace in ("", NAMESPACE) and self.stack in name:
                self._admin.delete(kind.lower(), name, namespace)

    @property
    def environments(self) -> Sequence[str]:
        """The names of its environments."""
        return [environment["name"] for environment in self._environments]


def _revision(labels: Mapping[str, str], description: str) -> Revision:
    status = HelmStatus(labels["status"])
    if status is HelmStatus.SUPERSEDED and "ended before it was complete" in description:
        # Helm marks the revision before a successful one as superseded, even if it had failed.
        status = HelmStatus.FAILED
    return Revision(
        helm_release=labels["name"],
        revision=int(labels["version"]),
        status=status,
        plan=labels.get(ours.PLAN_LABEL, ""),
        promotion_uid=labels.get(ours.PROMOTION_LABEL, ""),
        version=labels.get(ours.VERSION_LABEL, ""),
    )


def _description(secret: Mapping[str, Any]) -> str:
    """The description that `helm history` shows."""
    release = json.loads(gzip.decompress(base64.b64decode(base64.b64decode(secret["data"]["release"]))))
    return str(release["info"].get("description", ""))
