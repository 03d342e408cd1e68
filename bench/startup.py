"""How long an operator takes to start in a cluster with thousands of finished objects, and what it writes."""

import base64
import http.client
import json
import ssl
import uuid
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from time import monotonic
from typing import Any

from bench.audit import AuditLog, wait_until_quiet
from bench.processes import memory
from bench.world import STACK, World
from lockflight.api.kinds import BY_NAME
from lockflight.devcluster.operator import start

OBJECTS = 10_000
_SHARES = {"Promotion": 0.5, "ChangeRequest": 0.25, "Release": 0.25}
_IN_A_TRANSACTION = 50
_QUIET_SECONDS = 10.0


@dataclass(frozen=True)
class Started:
    """The seconds until the operator was ready, its writes in the first seconds, and its memory in MiB."""

    seconds: float
    writes: int
    memory: int


def start_with_many(w: World, folder: Path) -> Started:
    """Copy the finished objects of ``w`` until there are ten thousand, and start the operator twice.

    The first start updates what the copies lack. Only the second one is measured. Stop the operator of ``w`` before.
    """
    _fill(w)
    _start(w, folder / "first")
    return _start(w, folder / "second")


def _start(w: World, folder: Path) -> Started:
    began, log = monotonic(), AuditLog(w.cluster.audit_log)
    operator = start(w.cluster, folder)
    try:
        operator.wait_ready(300)
        seconds = monotonic() - began
        wait_until_quiet(w.cluster.audit_log, _QUIET_SECONDS)
        return Started(seconds, sum(request.writes for request in log.of_operator()), memory(operator))
    finally:
        operator.stop()


def _fill(w: World) -> None:
    """Write copies directly to etcd: through the API server, with all its checks, it would take minutes."""
    for kind, share in _SHARES.items():
        plural = BY_NAME[kind].plural
        found = w.cluster.api().get(f"/apis/lockflight.dev/v1alpha1/namespaces/{STACK}/{plural}")["items"]
        done = [item for item in found if _finished(kind, item)]
        copies = (_copy(kind, done[number % len(done)], number) for number in range(int(OBJECTS * share) - len(found)))
        _store(w, f"/registry/lockflight.dev/{plural}/{STACK}", copies)


def _finished(kind: str, item: Mapping[str, Any]) -> bool:
    phase = item.get("status", {}).get("phase")
    return {"Promotion": phase == "Succeeded", "ChangeRequest": phase is not None, "Release": True}[kind]


def _copy(kind: str, item: Mapping[str, Any], number: int) -> dict[str, Any]:
    metadata = {k: v for k, v in item["metadata"].items() if k not in ("resourceVersion", "managedFields")}
    metadata |= {"name": f"old-{number}", "uid": str(uuid.uuid4())}
    copied: dict[str, Any] = json.loads(json.dumps({**item, "metadata": metadata}))
    copied |= {"apiVersion": "lockflight.dev/v1alpha1", "kind": kind}
    if kind == "ChangeRequest":
        copied["status"] |= {"phase": "Closed", "usedBy": [], "debts": []}
        copied["spec"]["releaseRef"]["name"] = f"old-{number}"
    if kind == "Promotion":
        copied["spec"]["releaseRef"]["name"] = f"old-{number // 2}"
        copied["status"] |= {"change": f"old-{number // 2}"}
    if kind == "Release":
        copied["spec"]["version"] = f"0.{number // 100}.{number % 100}"
        copied["status"]["environments"] = []
    return copied


def _store(w: World, folder: str, objects: Iterable[Mapping[str, Any]]) -> None:
    pki = w.cluster.state / "pki" / "etcd"
    context = ssl.create_default_context(cafile=str(pki / "ca.crt"))
    context.load_cert_chain(pki / "client.crt", pki / "client.key")
    connection = http.client.HTTPSConnection("127.0.0.1", w.cluster.port("etcd"), context=context)
    puts: list[dict[str, Any]] = []

    def send(rows: Sequence[Mapping[str, Any]]) -> None:
        connection.request("POST", "/v3/kv/txn", json.dumps({"success": list(rows)}))
        answer = connection.getresponse()
        said = answer.read()
        if answer.status != 200:
            raise RuntimeError(f"etcd: {said.decode()}")

    for obj in objects:
        key, value = f"{folder}/{obj['metadata']['name']}", json.dumps(obj)
        put = {"key": base64.b64encode(key.encode()).decode(), "value": base64.b64encode(value.encode()).decode()}
        puts.append({"requestPut": put})
        if len(puts) == _IN_A_TRANSACTION:
            send(puts)
            puts.clear()
    if puts:
        send(puts)
    connection.close()
