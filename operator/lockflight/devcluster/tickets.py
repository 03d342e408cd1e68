"""Runs a simulated ServiceNow or Jira (a "stand-in") beside the embedded cluster, and the connector for it."""

import json
import sys
from functools import partial
from pathlib import Path
from time import monotonic
from typing import Any, Final

from lockflight.api.common import API_VERSION
from lockflight.devcluster.cluster import CONNECTOR, Cluster, Progress
from lockflight.devcluster.operator import NAMESPACE, install, start
from lockflight.devcluster.programs import Program
from lockflight.devcluster.state import LOOPBACK, listening
from lockflight.devcluster.ticket_systems.jira import CAB, REQUEST_TYPE, SERVICE_DESK
from lockflight.devcluster.ticket_systems.stand_in import PASSWORD, USER

SYSTEMS: Final[dict[str, dict[str, Any]]] = {
    "servicenow": {"type": "ServiceNow"},
    "jira": {
        "type": "Jira",
        "jira": {"serviceDeskId": SERVICE_DESK, "requestTypeId": REQUEST_TYPE},
        "members": [{"role": role, "groups": [CAB]} for role in ("cab", "ecab")],
    },
}
"""By the value of `lockflight dev up --tickets`, which is also the name of the ChangeSystem: its spec."""
_SECRET: Final = "stand-in"  # noqa: S105 - its name
_VALUES: Final = {"connector": {"enabled": True, "secretNames": [_SECRET], "pollSeconds": 2, "requestsPerMinute": 600}}
_VALID_FOR: Final = "8760h"


def ensure_tickets(cluster: Cluster, name: str | None, progress: Progress) -> None:
    """Run the stand-in ``name``, every one that the cluster has had before, and the connector.

    The operator's chart has to be installed. Raises `DevClusterError`.
    """
    names = [each for each in SYSTEMS if each == name or cluster.log(each).is_file()]
    if not names:
        return
    with cluster.alone():
        if not cluster.kubectl("get", "deployment", CONNECTOR, "-n", NAMESPACE, "--ignore-not-found"):
            install(cluster, _VALUES, keep_values=True)
        for each in names:
            started_at = monotonic()
            url = _start_stand_in(cluster, each)
            progress(
                f"{each:<24} ready  {monotonic() - started_at:4.1f} s  a stand-in at {url}, as ChangeSystem {each}"
            )
        _start_connector(cluster)


def _start_stand_in(cluster: Cluster, name: str) -> str:
    """Start it, and create its ChangeSystem unless that exists. Returns its address."""
    port = cluster.reserve_port(name)
    arguments = (
        "-P",
        "-m",
        "lockflight.devcluster.ticket_systems",
        name,
        str(port),
        f"{cluster.data(name)}/tickets.json",
    )
    cluster.start_companion(Program(name, arguments, executable=Path(sys.executable)), partial(listening, port))
    url = f"http://{LOOPBACK}:{port}"
    spec = {**SYSTEMS[name], "url": url, "secretRef": {"name": _SECRET}}
    login = {"username": USER, "password": PASSWORD}
    objects = (
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": _SECRET}, "stringData": login},
        {"apiVersion": API_VERSION, "kind": "ChangeSystem", "metadata": {"name": name}, "spec": spec},
    )
    for each, reference in zip(objects, (f"secret/{_SECRET}", f"lfcs/{name}"), strict=True):
        if not cluster.kubectl("get", reference, "-n", NAMESPACE, "--ignore-not-found"):
            cluster.kubectl("create", "-n", NAMESPACE, "--validate=false", "-f", "-", stdin=json.dumps(each))
    return url


def _start_connector(cluster: Cluster) -> None:
    if any(program.name == CONNECTOR and program.alive for program in cluster.status()):
        return
    process = start(
        cluster,
        cluster.state / CONNECTOR,
        log=cluster.log(CONNECTOR),
        port=cluster.reserve_port(CONNECTOR),
        valid_for=_VALID_FOR,
        deployment=CONNECTOR,
        restart=True,
    )
    try:
        process.wait_ready(180)
    finally:
        process.leave()
