"""API servers that shorten tokens to a day, as on EKS. The hub connects to ``eu``, and ``us`` connects to the hub."""

import base64
import json
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest
import yaml

from lockflight.api.common import API_VERSION
from lockflight.devcluster import programs
from lockflight.devcluster.operator import NAMESPACE, install, start
from lockflight.devcluster.state import CommandFailedError, Layout
from lockflight.devcluster.targets import ACCOUNT, install_target
from lockflight.policy.targets.clusters.tokens import RENEWED_TOKENS, read_token
from tests.commands import run_lockflight
from tests.e2e.operators import start_cluster
from tests.e2e.stack import eventually
from tests.e2e.targets import AGENT, Target, _serve_agents, _started

pytestmark = pytest.mark.cluster(own=True)


@pytest.fixture(scope="module")
def operator(tmp_path_factory):
    usual = programs.kube_apiserver

    def shortening(*arguments, **options):
        program = usual(*arguments, **options)
        return replace(program, args=(*program.args, "--service-account-max-token-expiration=24h"))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(programs, "kube_apiserver", shortening)
        with start_cluster(tmp_path_factory.mktemp("hub"), clocked=True) as running:
            yield running


def _stored(cluster, key):
    secret = json.loads(cluster.kubectl("get", "secret", RENEWED_TOKENS, "-n", NAMESPACE, "-o", "json"))
    return base64.b64decode(secret.get("data", {}).get(key, "")).decode().partition(" ")[2]


def _uses_since(cluster, offset, account):
    """The IDs of the tokens with which the account has made requests, from the API server's audit log."""
    lines = Layout(cluster.state).audit_log.read_bytes()[offset:].splitlines()[1:-1]
    users = [json.loads(line)["user"] for line in lines]
    name = f"system:serviceaccount:{NAMESPACE}:{account}"
    return {u["extra"]["authentication.kubernetes.io/credential-id"][0] for u in users if u.get("username") == name}


def _id(token):
    return "JTI=" + json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))["jti"]


def _renewed_after_eight_hours(operator, cluster, key):
    first = eventually(lambda: _stored(cluster, key), "the first renewal")
    assert read_token(first).lifetime == timedelta(hours=24)
    operator.clock.move_to(datetime.now(UTC) + timedelta(hours=8, minutes=1))
    eventually(lambda: _stored(cluster, key) != first, "the second renewal")
    operator.stop()
    operator.clock.reset()
    return _stored(cluster, key)


def _refused(cluster, account, *command, by=r"(?i)forbidden"):
    kubeconfig = cluster.service_account_kubeconfig(NAMESPACE, account, cluster.token(NAMESPACE, account))
    with pytest.raises(CommandFailedError, match=by):
        cluster.kubectl(*command, "-n", NAMESPACE, person=kubeconfig.stem)


def test_the_hub_renews_its_token(operator, tmp_path):
    hub = operator.cluster
    with _started(operator, "eu", tmp_path) as cluster:
        eu = Target("eu", cluster, hub, None)
        install_target(cluster, {"renewTokens": False})
        install(hub, {"clusters": {"secretNames": ["eu-kubeconfig"]}}, keep_values=True)
        printed = run_lockflight(cluster, "admin", "clusters", "init", "eu")
        assert "the API server allows 1d, not 90d" in printed.stderr
        hub.kubectl("apply", "-f", "-", stdin=printed.stdout)
        eventually(lambda: eu.condition("TokenRenewed").get("reason") == "RenewalFailed", "the refusal")
        assert eu.condition("Ready")["status"] == "True"
        assert "upgrade the chart lockflight-target there" in run_lockflight(hub, "admin", "clusters").stderr

        install_target(cluster)
        latest = _renewed_after_eight_hours(operator, hub, "eu")
        # What Git or a secret store does, and an upgrade.
        hub.kubectl("apply", "-f", "-", stdin=printed.stdout)
        install(hub, {"settings": {"historyMax": 9}}, keep_values=True)
        offset = Layout(cluster.state).audit_log.stat().st_size
        operator.start()
        assert eventually(lambda: _uses_since(cluster, offset, ACCOUNT), "requests") == {_id(latest)}
        eventually(lambda: eu.condition("TokenRenewed")["status"] == eu.condition("Guarded")["status"] == "True", "all")
        _refused(cluster, ACCOUNT, "create", "token", "default")
        _refused(hub, ACCOUNT, "create", "token", ACCOUNT)
        # Also if somebody grants too much.
        subject = f"--serviceaccount={NAMESPACE}:{ACCOUNT}"
        cluster.kubectl("create", "rolebinding", "too-much", "--clusterrole=edit", subject, "-n", NAMESPACE)
        _refused(cluster, ACCOUNT, "create", "token", "default", by="lockflight-guard-root")
        _refused(hub, ACCOUNT, "patch", "secret", RENEWED_TOKENS, "-p", '{"metadata": {"labels": {"owner": "helm"}}}')
        _refused(hub, ACCOUNT, "patch", "secret", "eu-kubeconfig", "-p", '{"data": {"a": ""}}')

        cluster.kubectl("delete", "serviceaccount", ACCOUNT, "-n", NAMESPACE)
        eventually(lambda: "refuses the credentials" in eu.condition("Ready")["message"], "the revocation")
        assert latest not in operator.process.log.read_text() + hub.kubectl("get", "lfcl,events", "-A", "-o", "yaml")


def test_the_agent_keeps_its_renewed_token(operator, tmp_path):
    hub, account = operator.cluster, AGENT.format("us")
    with _started(operator, "us", tmp_path) as cluster:
        us = Target("us", cluster, hub, None)
        install_target(cluster, {"mode": "Pull"})
        _serve_agents(operator, "us")
        printed = run_lockflight(hub, "admin", "clusters", "agent", "us")
        assert "the API server allows 1d, not 90d" in printed.stderr
        cluster.kubectl("apply", "-f", "-", stdin=printed.stdout)
        metadata = {"name": "us", "namespace": NAMESPACE}
        manifest = {"apiVersion": API_VERSION, "kind": "Cluster", "metadata": metadata, "spec": {"mode": "Pull"}}
        hub.kubectl("apply", "-f", "-", stdin=yaml.safe_dump(manifest))
        agent = start(cluster, tmp_path / "agent", deployment="lockflight-agent")
        try:
            first = eventually(lambda: _stored(cluster, "hub"), "the first renewal")
            assert read_token(first).lifetime == timedelta(hours=24)
            operator.clock.move_to(datetime.now(UTC) + timedelta(hours=8, minutes=1))
            eventually(lambda: _stored(cluster, "hub") != first, "the second renewal")
            assert us.condition("TokenRenewed")["status"] == us.condition("Ready")["status"] == "True"
            assert agent.log.read_text().count("connected to the hub") == 1
            agent.stop()
            install_target(cluster, {"mode": "Pull", "priorityClassName": "system-cluster-critical"})
            latest, offset = _stored(cluster, "hub"), Layout(hub.state).audit_log.stat().st_size
            agent = start(cluster, tmp_path / "again", deployment="lockflight-agent")
            assert eventually(lambda: _uses_since(hub, offset, account), "requests") == {_id(latest)}
            _refused(hub, account, "create", "token", ACCOUNT)
            # The hub acts as this account.
            _refused(cluster, ACCOUNT, "create", "token", ACCOUNT)
            _refused(cluster, ACCOUNT, "get", "secret", "lockflight-agent")

            install(hub, {"clusters": {"agents": []}}, keep_values=True)
            agent.stop()
            agent = start(cluster, tmp_path / "revoked", deployment="lockflight-agent")
            eventually(lambda: "the hub refuses the token" in agent.log.read_text(), "the revocation")
        finally:
            agent.stop()
