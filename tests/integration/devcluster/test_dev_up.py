"""`lockflight dev up` with the commands of README.md."""

import json
import os
import re
import signal
from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from tests.newcomer import ROOT, Newcomer, readme_commands
from tests.waiting import eventually

pytestmark = pytest.mark.cluster(own=True)


@dataclass(frozen=True)
class Seen(Newcomer):
    """The output that a new user saw."""

    seen: str
    """The output of the commands in README.md."""


@pytest.fixture(scope="module")
def newcomer() -> Iterator[Seen]:
    typing = Newcomer(f"readme-{os.getpid()}")
    try:
        yield Seen(typing.cluster, typing.run_script(readme_commands()))
        typing.dev("down")
        assert "running" not in typing.dev("status", fails=True)
    finally:
        typing.dev("down", "--purge")


def test_every_command_names_its_user() -> None:
    typed = [line for line in readme_commands().splitlines() if not line.startswith("#")]
    assert typed.pop(0) == "lockflight dev up"
    assert [line for line in typed if not re.match(r"lockflight dev as (admin|jo|alice) ", line)] == []


def test_the_commands_bring_a_release_to_production(newcomer: Seen) -> None:
    assert "promotion shop-1.0.0-production succeeded" in newcomer.seen
    assert re.search(r"^shop +1\.0\.0 +1\.0\.0$", newcomer.seen, re.MULTILINE)


def test_a_chart_with_a_database_can_be_deployed(newcomer: Seen) -> None:
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "8Gi"}}}
    container = {"name": "db", "image": "db", "volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    database = {
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": {"name": "db"},
        "spec": {
            "replicas": 2,
            "serviceName": "db",
            "selector": {"matchLabels": {"app": "db"}},
            "template": {"metadata": {"labels": {"app": "db"}}, "spec": {"containers": [container]}},
            "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
        },
    }
    newcomer.dev("as", "admin", "kubectl", "apply", "-f", "-", stdin=json.dumps(database))
    newcomer.dev("as", "admin", "kubectl", "rollout", "status", "statefulset/db", "--timeout=170s")
    phases = newcomer.dev("as", "admin", "kubectl", "get", "pvc", "-o", "jsonpath={.items[*].status.phase}")
    assert phases == "Bound Bound"
    # Their volumes go with them, and with those the folders on this machine.
    newcomer.dev("as", "admin", "kubectl", "delete", "statefulset/db", "pvc/data-db-0", "pvc/data-db-1")
    eventually(lambda: newcomer.dev("as", "admin", "kubectl", "get", "pv", "-o", "name") == "")


def test_an_upgrade_keeps_the_key_of_secret_digests(newcomer: Seen) -> None:
    secret = ("secret", "lockflight-secrets-digest", "-n", "lockflight-system", "-o", "jsonpath={.data.key}")
    key = newcomer.dev("as", "admin", "kubectl", "get", *secret)
    assert len(key) >= 64
    chart = str(ROOT / "charts/lockflight")
    newcomer.dev("as", "admin", "helm", "upgrade", "lockflight", chart, "-n", "lockflight-system", "--reuse-values")
    assert newcomer.dev("as", "admin", "kubectl", "get", *secret) == key


def test_every_view_reports_a_crashed_operator(newcomer: Seen) -> None:
    assert "leading" in newcomer.dev("logs")
    row = re.search(r"^operator +running +(\d+)", newcomer.dev("status"), re.MULTILINE)
    assert row is not None
    # The group also contains the process that would start the operator again.
    os.killpg(int(row[1]), signal.SIGKILL)

    assert "operator exited unexpectedly" in newcomer.dev("status", fails=True)
    late = {
        "apiVersion": "lockflight.dev/v1alpha1",
        "kind": "Environment",
        "metadata": {"name": "late", "namespace": "shop"},
        "spec": {"tier": "Local"},
    }
    newcomer.dev("as", "admin", "kubectl", "apply", "-f", "-", stdin=json.dumps(late))
    environments = ("as", "jo", "kubectl", "-n", "shop", "get", "lfenv", "late", "--no-headers")
    board = ("as", "jo", "lockflight", "-n", "shop", "board")
    assert "Unknown   no operator has processed it yet" in newcomer.dev(*environments)
    eventually(lambda: "no operator has been running since" in newcomer.dev(*board))

    newcomer.dev("up", "--without-operator")
    assert "operator" not in newcomer.dev("status")

    newcomer.dev("up")
    assert re.search(r"^operator +running", newcomer.dev("status"), re.MULTILINE)
    assert "no operator" not in newcomer.dev(*board)
    eventually(lambda: "no operator" not in newcomer.dev(*environments))
    newcomer.dev("as", "admin", "kubectl", "-n", "shop", "delete", "lfenv", "late")


def test_an_unknown_person_gets_a_list_of_people(newcomer: Seen) -> None:
    assert "choose one of: admin, jo, " in newcomer.dev("as", "nobody", "kubectl", "get", "nodes", fails=True)
