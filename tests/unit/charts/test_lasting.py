"""The documented installation has an archive and retention, and the chart's defaults need and remove nothing."""

import re
from typing import Any

import pytest
import yaml

from lockflight.policy.audit.limits.report import WARNING_PERIOD
from lockflight.settings import Settings

from .helm import KEY, ROOT, ChartError, find, names, template
from .test_monitoring import RULES
from .test_operator_chart import environment

VOLUME, COPYING, MOVED = re.findall(r"```yaml\n(.*?)```", (ROOT / "docs/archive.md").read_text(), re.DOTALL)


def documented(changes: str = "{}") -> dict[str, Any]:
    block = re.findall(r"```yaml\n(.*?)```", (ROOT / "docs/install.md").read_text(), re.DOTALL)[0]
    return (
        KEY | {key: value for key, value in yaml.safe_load(block).items() if key != "image"} | yaml.safe_load(changes)
    )


def test_the_documented_installation_has_a_bucket_that_commands_find_and_takes_a_standby() -> None:
    assert documented() == documented(MOVED)
    assert find(template("lockflight", documented() | {"replicas": 2}), "ConfigMap", "lockflight-archive")["data"] == {
        "location": "s3://lockflight-archive/",
        "endpoint": "https://s3.amazonaws.com",
        "region": "eu-central-1",
    }


def test_readers_are_not_sent_to_a_copy_which_may_be_unfinished() -> None:
    assert environment(documented(COPYING))["LOCKFLIGHT_ARCHIVE_COPY"] == "s3://lockflight-archive/"
    assert "lockflight-archive" not in names(template("lockflight", documented(COPYING)), "ConfigMap")


@pytest.mark.parametrize(
    ("change", "problem"),
    [
        ({"kind": "S3"}, "until the copy is complete"),
        ({"copyTo": {"kind": "Directory"}}, "name the claim"),
        ({"copyTo": {"kind": "Directory", "claimName": "lockflight-archive"}, "s3": {}}, "own claim"),
    ],
)
def test_a_copy_that_would_copy_nothing_is_refused(change: dict[str, Any], problem: str) -> None:
    with pytest.raises(ChartError, match=problem):
        template("lockflight", KEY | {"archive": documented(COPYING)["archive"] | change})


def test_the_documented_volume_gives_the_operator_a_claim_that_stays(monkeypatch: pytest.MonkeyPatch) -> None:
    objects = template("lockflight", documented(VOLUME))
    claim = find(objects, "PersistentVolumeClaim", "lockflight-archive")
    assert claim["metadata"]["annotations"]["helm.sh/resource-policy"] == "keep"
    assert claim["spec"] == {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "100Gi"}}}
    pod = find(objects, "Deployment", "lockflight")["spec"]["template"]["spec"]
    assert {"name": "archive", "persistentVolumeClaim": {"claimName": "lockflight-archive"}} in pod["volumes"]
    assert pod["securityContext"]["fsGroupChangePolicy"] == "OnRootMismatch"

    for name, value in environment(documented(VOLUME)).items():
        if name.endswith(("_DAYS", "_LIMIT", "_BYTES")):
            monkeypatch.setenv(name, value)
    settings = Settings()
    assert (settings.build_days, settings.release_days, settings.backup_days) == (14, 90, 35)
    assert (settings.memory_limit, settings.web_memory_limit, settings.etcd_bytes) == (2**30, 0, 1536 * 2**20)


@pytest.mark.parametrize("values", [{}, KEY | {"archive": {"kind": "Directory", "directory": {"claimName": "trail"}}}])
def test_earlier_values_create_no_claim_and_delete_no_backup(values: dict[str, Any]) -> None:
    assert not names(template("lockflight", values), "PersistentVolumeClaim")
    assert environment(values).get("LOCKFLIGHT_BACKUP_DAYS", "0") == "0"


def test_a_standby_needs_a_claim_that_two_nodes_can_mount() -> None:
    values = documented(VOLUME) | {"replicas": 2}
    with pytest.raises(ChartError, match=r"accessMode to ReadWriteMany.*archive\.copyTo"):
        template("lockflight", values)
    values["archive"]["directory"] |= {"accessMode": "ReadWriteMany", "storageClassName": "files"}
    spec = find(template("lockflight", values), "PersistentVolumeClaim", "lockflight-archive")["spec"]
    assert (spec["accessModes"], spec["storageClassName"]) == (["ReadWriteMany"], "files")


def test_an_operator_without_a_memory_limit_has_none_to_reach() -> None:
    assert environment({"resources": {"limits": None}})["LOCKFLIGHT_MEMORY_LIMIT"] == "0"


def test_the_alerts_warn_as_early_as_doctor() -> None:
    expressions = [rule["expr"] for rule in RULES if rule["alert"] in ("LockflightLimitAhead", "LockflightRuleExpires")]
    assert [each.rpartition(" < ")[2] for each in expressions] == [f"{WARNING_PERIOD.days} * 86400"] * 2
