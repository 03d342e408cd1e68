"""What has happened in the namespace of one environment, according to the API server, Helm's storage, and the tool."""

import json
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from lockflight.devcluster import Cluster
from lockflight.devcluster.deployers import DEPLOYER_TOOLS
from tests.apiserver import connected
from tests.on_demand.packaged.chart import PackagedChart, StepError
from tests.on_demand.packaged.clusters import HELM, run
from tests.on_demand.packaged.contents import (
    Object,
    SecretKey,
    Secrets,
    annotation,
    hook_events,
    name_of,
    objects_in,
    secret_values,
)

_POLL_SECONDS = 0.5


@dataclass(frozen=True)
class Write:
    """A request that has created or changed an object."""

    resource: str
    name: str
    by_tool: bool = False

    def is_of(self, obj: Object) -> bool:
        kind = obj["kind"].lower()
        if self.resource not in (kind, f"{kind}s", f"{kind}es", f"{kind[:-1]}ies"):
            return False
        if "name" in obj["metadata"]:
            return self.name == name_of(obj)
        return not self.name or self.name.startswith(name_of(obj))


class Target:
    """Its methods raise StepError."""

    def __init__(self, chart: PackagedChart, environment: str, cluster: Cluster, deployer: str) -> None:
        self._chart, self._cluster = chart, cluster
        self._namespace = chart.placement(environment).namespace
        self._tool = None if deployer == HELM else DEPLOYER_TOOLS[deployer]
        self._api = connected(cluster.kubeconfig("admin"))
        self._read_until = cluster.audit_log.stat().st_size
        self._hooks: list[Object] = []
        """Of all revisions so far."""
        self._pinned: set[str] = set()
        self._by_tool: set[Write] = set()
        self.secrets_seen: set[tuple[SecretKey, bytes]] = set()

    def helm(self, *arguments: str) -> str:
        return run(self._cluster, "admin", "helm", *arguments, "-n", self._namespace)

    def secrets(self) -> Secrets:
        path = f"/api/v1/namespaces/{self._namespace}/secrets?fieldSelector=type!=helm.sh/release.v1"
        return secret_values({**secret, "kind": "Secret"} for secret in self._api.send("GET", path)["items"])

    def expect_deployed(self, promotion: Object, action: str, patience: float) -> None:
        """After an install, upgrade, or rollback: the tool is in sync, and the hooks have run as with Helm."""
        if self._tool:
            (component,) = promotion.get("components") or promotion["waves"][0]["components"]
            self._expect_in_sync(self._tool.resource, component["tool"], patience)
        hooks = objects_in(self.helm("get", "hooks", self._chart.helm_release))
        writes = self._new_writes()
        expect_hook_runs(writes, action, hooks, self._hooks)
        self._hooks += hooks
        self._by_tool |= {write for write in writes if write.by_tool}
        self.secrets_seen |= set(self.secrets().items())

    def expect_hooks_recorded(self, rendered: Sequence[Object]) -> None:
        """The runs are compared with the hooks in Helm's storage, which therefore has to have all of them."""
        wanted, recorded = (
            Counter(f"{','.join(hook_events(hook))} {hook['kind']}" for hook in hooks)
            for hooks in (rendered, self._hooks)
        )
        if missing := wanted - recorded:
            raise StepError(f"plain Helm has hooks that the revision lacks: {'; '.join(missing)}")

    def expect_applied_by_tool(self, artifacts: Mapping[str, str]) -> None:
        """The tool itself has written each object of each artifact that was pinned here."""
        for digest in self._pinned:
            if digest not in artifacts:
                raise StepError(f"the registry lacks the pinned artifact {digest}")
            for obj in objects_in(artifacts[digest]):
                if not any(write.is_of(obj) for write in self._by_tool):
                    raise StepError(f"the tool has never applied {obj['kind']} {name_of(obj)} in {self._namespace}")

    def _expect_in_sync(self, resource: str, tool: Object, patience: float) -> None:
        digest = tool["artifact"]
        obj = poll(
            lambda: self._api.get(resource, tool["name"], tool["namespace"]),
            lambda obj: not sync_problem(obj, digest),
            patience,
        )
        if problem := sync_problem(obj, digest):
            raise StepError(f"{obj['kind']} {tool['name']} is not in sync after {patience:g} s: {problem}")
        self._pinned.add(digest)

    def _new_writes(self) -> list[Write]:
        """Those of the deployer and of the tool since the last call, so a late one counts for the next deployment."""
        tool = f"system:serviceaccount:{self._tool.namespace}:" if self._tool else None
        accounts = (f"lockflight:deployer:{self._namespace}", f"{tool}lockflight-deployer-{self._namespace}")
        with self._cluster.audit_log.open("rb") as log:
            log.seek(self._read_until)
            complete = log.read().rpartition(b"\n")[0]
        self._read_until += len(complete)
        lines = (line for line in complete.decode().split("\n") if any(f'"{name}"' in line for name in accounts))
        return [
            Write(
                event["objectRef"]["resource"],
                event["objectRef"].get("name", ""),
                by_tool=tool is not None and event["user"]["username"].startswith(tool),
            )
            for event in map(json.loads, lines)
            if _is_write(event)
        ]


def poll[T](read: Callable[[], T], is_done: Callable[[T], object], seconds: float) -> T:
    """The first result that is done, or else the last one."""
    deadline = time.monotonic() + seconds
    while not is_done(found := read()) and time.monotonic() < deadline:
        time.sleep(_POLL_SECONDS)
    return found


def expect_hook_runs(writes: Sequence[Write], action: str, hooks: Sequence[Object], earlier: Sequence[Object]) -> None:
    """Raises StepError unless only the hooks for this action were created: once, in Helm's order, around the sync."""
    before, after = (_in_order(hooks, f"{time}-{action}") for time in ("pre", "post"))
    expected = [*before, *after]
    positions = [index for index, write in enumerate(writes) if any(map(write.is_of, (*hooks, *earlier)))]
    runs = [writes[index] for index in positions]
    if len(runs) != len(expected) or not all(map(Write.is_of, runs, expected, strict=True)):
        ran = ", ".join(f"{write.resource}/{write.name}" for write in runs) or "none"
        wanted = ", ".join(f"{hook['kind']} {name_of(hook)}" for hook in expected) or "none"
        raise StepError(f"the hooks of the {action} are {wanted}, but these ran: {ran}")
    sync = next((index for index, write in enumerate(writes) if write.by_tool), None)
    if sync is not None and sum(index < sync for index in positions) != len(before):
        raise StepError(f"the tool did not apply between the hooks pre-{action} and post-{action}")


def sync_problem(obj: Object, digest: str) -> str:
    """Why an Application or a Kustomization does not report the artifact as applied; empty if it does."""
    status = obj.get("status", {})
    if obj["kind"] == "Application":
        sync, operation = status.get("sync", {}), status.get("operationState", {})
        if (sync.get("status"), sync.get("revision"), operation.get("phase")) == ("Synced", digest, "Succeeded"):
            return ""
        differing = [f"{it['kind']} {it['name']}" for it in status.get("resources", ()) if it.get("status") != "Synced"]
        return f"{sync.get('status')} at {sync.get('revision')}: {', '.join(differing) or operation.get('message')}"
    ready = next((condition for condition in status.get("conditions", ()) if condition["type"] == "Ready"), {})
    if (ready.get("status"), status.get("lastAppliedRevision")) == ("True", digest):
        return ""
    return f"{ready.get('reason')} at {status.get('lastAppliedRevision')}: {ready.get('message')}"


def _in_order(hooks: Sequence[Object], event: str) -> list[Object]:
    """As in Helm's pkg/action/hooks.go: by weight, then by name, then as stored."""

    def weight(hook: Object) -> int:
        text = annotation(hook, "helm.sh/hook-weight")
        return int(text) if text.lstrip("+-").isdecimal() else 0

    chosen = (hook for hook in hooks if event in hook_events(hook))
    return sorted(chosen, key=lambda hook: (weight(hook), hook["metadata"].get("name", "")))


def _is_write(event: Object) -> bool:
    return (
        event["verb"] in ("create", "update", "patch")
        and "dryRun" not in event["requestURI"]
        and "subresource" not in event["objectRef"]
        and event["responseStatus"]["code"] < 300
    )
