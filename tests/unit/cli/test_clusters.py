"""``lockflight clusters``: which there are, who deploys there, and how another one is connected."""

from pathlib import Path
from typing import Any

import yaml

from lockflight.agent import AgentSettings
from lockflight.policy.targets.clusters.kubeconfig import read_kubeconfig
from tests.kubeconfigs import certificates
from tests.unit.cli.fakes import FakeApi, run

ROOT = "lockflight-system"
SINCE = "2026-11-24T11:00:00Z"
DIGEST = "sha256:" + "a" * 64


def cluster(name: str, *conditions: tuple[str, str, str], **status: Any) -> dict[str, Any]:
    rows = [
        {"type": kind, "status": value, "reason": "X", "message": message, "lastTransitionTime": SINCE}
        for kind, value, message in conditions
    ]
    return {
        "apiVersion": "lockflight.dev/v1alpha1",
        "kind": "Cluster",
        "metadata": {"name": name, "namespace": ROOT},
        "spec": {"kubeconfigSecretRef": {"name": f"{name}-kubeconfig"}},
        "status": {"conditions": rows, **status},
    }


def environment(stack: str, name: str, **target: Any) -> dict[str, Any]:
    spec = {"tier": "Production", **({"target": target} if target else {})}
    metadata = {"name": name, "namespace": stack}
    return {"apiVersion": "lockflight.dev/v1alpha1", "kind": "Environment", "metadata": metadata, "spec": spec}


def test_each_cluster_is_shown_with_its_environments() -> None:
    api = FakeApi(
        cluster("prod-eu", ("Ready", "True", ""), ("Guarded", "True", ""), kubernetesVersion="v1.37.2"),
        cluster("prod-us", ("Ready", "False", "connection refused"), clockDifference="+3m"),
        environment("payments", "uat"),
        environment("payments", "production", cluster="prod-eu"),
        environment("ledger", "production", cluster="prod-eu"),
    )
    result = run(api, "clusters")
    rows = [line.split() for line in result.stdout.splitlines()]
    assert ["the", "hub", "-", "-", "-", "payments/uat"] in rows
    assert ["prod-eu", "yes", "yes", "v1.37.2", "ledger/production,", "payments/production"] in rows
    assert "prod-us is not ready since 2026-11-24 11:00 UTC: connection refused" in result.stderr
    assert "the clock of prod-us differs from the hub's by +3m" in result.stderr


def target(namespace: str, version: str = "2.4.0") -> dict[str, Any]:
    return {
        "application": "payments",
        "namespace": namespace,
        "release": f"payments-{version}",
        "version": version,
        "digest": DIGEST,
        "planDigest": DIGEST,
        "promotionUID": "u",
        "promotion": "p",
        "deployedAt": SINCE,
        "state": "Succeeded",
    }


def test_the_board_lists_what_runs_in_each_cluster() -> None:
    here, there = environment("payments", "uat"), environment("payments", "production", cluster="prod-eu")
    for each in (here, there):
        each["status"] = {"targets": [target("n")]}
    found = run(FakeApi(there, here), "board", "-A", "--by-cluster").stdout.splitlines()
    assert [line.split()[-4:] for line in found[1:]] == [
        ["payments", "uat", "payments", "2.4.0"],
        ["payments", "production", "payments", "2.4.0"],
    ]
    assert [found[1].startswith("the hub"), found[2].startswith("prod-eu")] == [True, True]


def test_an_environment_with_several_clusters_shows_where_which_version_runs() -> None:
    both = environment("payments", "production", clusters=["eu", "us"])
    both["status"] = {"targets": [target("eu/payments", "2.5.0"), target("us/payments")]}
    api = FakeApi(cluster("eu"), cluster("us"), both)
    assert "2.5.0 (eu), 2.4.0 (us)" in run(api, "board", "-A").stdout
    found = [line.split() for line in run(api, "board", "-A", "--by-cluster").stdout.splitlines()]
    assert found[1:] == [
        ["eu", "payments", "production", "payments", "2.5.0"],
        ["us", "payments", "production", "payments", "2.4.0"],
    ]
    assert run(api, "clusters").stdout.count("payments/production") == 2


def test_the_kubeconfig_that_init_prints_is_one_that_the_operator_accepts() -> None:
    account = {"kind": "ServiceAccount", "metadata": {"name": "lockflight", "namespace": ROOT}}
    api = FakeApi(account)
    api.authority = certificates()[0]
    secret, made = yaml.safe_load_all(run(api, "clusters", "init", "prod-eu", "--valid-for", "30d").stdout)
    access = read_kubeconfig(secret["stringData"]["kubeconfig"].encode())
    assert access.server == "https://prod.example:6443"
    assert access.token == f"{ROOT}.lockflight.{30 * 86400}"
    assert made["spec"] == {"kubeconfigSecretRef": {"name": secret["metadata"]["name"]}}


def test_without_the_chart_there_is_no_account_to_connect_with() -> None:
    result = run(FakeApi(), "clusters", "init", "prod-eu")
    assert result.exit_code != 0
    assert "install the chart lockflight-target first" in result.stderr


def test_the_agent_accepts_the_secret_that_is_printed_for_it() -> None:
    account = {"kind": "ServiceAccount", "metadata": {"name": "lockflight-agent-prod-eu", "namespace": ROOT}}
    api = FakeApi(account)
    api.authority = certificates()[0]
    secret = yaml.safe_load(run(api, "clusters", "agent", "prod-eu").stdout)["stringData"]
    settings = AgentSettings(cluster=secret["cluster"], hub_url=secret["url"], hub_token_file=Path("token"))
    assert settings.hub_url == f"https://prod.example:6443/api/v1/namespaces/{ROOT}/services/lockflight:http/proxy"
    assert secret["token"].startswith(f"{ROOT}.lockflight-agent-prod-eu.")
    assert secret["ca.crt"] == certificates()[0].decode()
