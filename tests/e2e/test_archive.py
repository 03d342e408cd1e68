"""The archive of the audit trail, with a running operator."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from lockflight.cli.main import cli
from lockflight.devcluster.external import ClusterLike
from lockflight.devcluster.operator import install
from lockflight.policy.audit.limits.report import ANNOTATION, Limit, parse_limits_report
from tests.apiserver import RequestRefusedError
from tests.e2e.conftest import Operator
from tests.e2e.operators import CHART_VALUES
from tests.e2e.stack import Stack, eventually
from tests.s3 import Bucket, log_in, served

pytestmark = pytest.mark.own_cluster

ROOT = "lockflight-system"
INTEGRATION = [{"name": "integration", "tier": "Integration", "spec": {"autoPromote": False}}]
PETRA = [{"kind": "User", "name": "petra"}]


@pytest.fixture
def archive(operator: Operator, cluster: ClusterLike, monkeypatch: pytest.MonkeyPatch) -> Iterator[Bucket]:
    """During the test, the operator has an archive on a volume, and people read its copy in this bucket."""
    with served(Bucket("trail", "AKID", "s3cret")) as bucket:
        volume = {"kind": "Directory", "directory": {"claimName": "trail"}, "copyTo": {"kind": "S3"}, "seconds": 1}
        people = {"legal": PETRA, "restorers": PETRA}
        install(cluster, {"archive": bucket.chart_values(cluster) | volume, "people": people})
        log_in(monkeypatch, bucket.url, bucket.access, bucket.secret)
        assert operator.stop() == 0
        operator.start()
        yield bucket
    install(cluster, CHART_VALUES)
    assert operator.stop() == 0
    operator.start()


def audit(stack: Stack, who: str, *arguments: str) -> Any:
    common = ["--kubeconfig", str(stack.cluster.kubeconfig(who)), "-n", stack.name, "-o", "json"]
    result = CliRunner().invoke(cli, ["audit", *arguments, *common])
    assert result.exit_code in (0, 1), result.output
    return json.loads(result.stdout) if result.stdout.startswith(("{", "[")) else result.output


def records(stack: Stack) -> dict[str, str]:
    """Name and action of each record."""
    found = stack.objects("lfaudit", labels=f"lockflight.dev/stack={stack.name}", namespace=ROOT)
    return {record["metadata"]["name"]: record["spec"]["action"] for record in found}


def archived(archive: Bucket, stack: Stack) -> set[str]:
    return {Path(name).stem for name in archive.below(f"records/{stack.name}/")}


def test_records_are_archived_held_and_restored(operator: Operator, archive: Bucket, stack: Stack) -> None:
    stack.install(INTEGRATION)
    stack.wait_for_phase(stack.promote(stack.release("1.0.0"), "integration"), "Succeeded")
    eventually(lambda: "Finished" in records(stack).values(), "the end to be sealed")
    eventually(lambda: archived(archive, stack) == records(stack).keys(), "the archive to have all")
    limits_are_measured(stack)
    place = ("--archive", "s3://trail", "--archive-endpoint", archive.url)
    assert audit(stack, "admin", "verify", *place)["findings"] == []

    audit(stack, "petra", "hold", stack.name, "--reason", "case 7")
    first = min(records(stack))

    def held() -> bool:
        try:
            stack.delete_record(first, dry_run=True)
        except RequestRefusedError as refused:
            return "these audit records are under legal hold" in str(refused)
        return False

    eventually(held, "the hold to be known")
    audit(stack, "petra", "unhold", stack.name)
    eventually(lambda: not held(), "the hold to be lifted")

    # Somebody with the operator's rights removes everything: what is sealed next would begin a second chain.
    operator.kill()
    moved = archive.chart_values(stack.cluster) | {"copyTo": {"kind": "None"}}
    install(stack.cluster, {"archive": moved}, keep_values=True)
    # A record of the last moment may not be in the archive yet.
    lost = len(archived(archive, stack))
    for name in sorted(records(stack)):
        stack.delete_record(name)
    operator.start()
    waiting = stack.promote(stack.release("1.1.0"), "integration")
    eventually(lambda: "audit restore" in stack.status("lfpromo", waiting).get("waitsFor", ""), "the promotion to wait")
    assert records(stack) == {}

    assert audit(stack, "petra", "restore", stack.name, *place)["ordered"] is True
    stack.wait_for_phase(waiting, "Succeeded")
    found = records(stack)
    assert found[f"{stack.name}-{lost + 1:010}"] == "Imported"
    eventually(lambda: len(archived(archive, stack)) == lost + len(records(stack)), "the archive to go on")
    eventually(lambda: audit(stack, "admin", "verify", *place)["findings"] == [], "the whole trail to fit")
    assert audit(stack, "admin", "verify", "--no-archive")["findings"] == [], "also what is in the cluster by itself"


def limits_are_measured(stack: Stack) -> None:
    """With the rights of the chart, and on the real volume."""

    def measured() -> set[Limit]:
        leases = stack.objects("leases", namespace=ROOT)
        texts = (each["metadata"].get("annotations", {}).get(ANNOTATION, "") for each in leases)
        return {each.limit for text in texts for each in parse_limits_report(text).limits}

    expected = {Limit.OPERATOR_MEMORY, Limit.ETCD, Limit.BACKUP_SIZE, Limit.ARCHIVE_SPACE}
    eventually(lambda: expected <= measured(), "the forecast in the Lease")
