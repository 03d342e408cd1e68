"""The connector, as its chart runs it, shows a promotion on GitHub."""

import asyncio
import urllib.request

import pytest

from lockflight.adapters.clock import SystemClock
from lockflight.devcluster import Cluster
from lockflight.devcluster.operator import install, start
from tests.e2e.operators import PEOPLE
from tests.e2e.stack import Stack
from tests.fakes.git_stand_ins import TOKEN, GitHubStandIn
from tests.waiting import eventually

pytestmark = pytest.mark.embedded
URL = "https://git.example/bank/payments"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    opened = Cluster.up(tmp_path_factory.mktemp("deployments") / "cluster", people=PEOPLE)
    yield opened
    opened.down()


async def test_a_promotion_does_not_wait_for_its_report(cluster, tmp_path):
    async with GitHubStandIn(SystemClock()) as server:
        await asyncio.to_thread(promote_and_watch, cluster, server, tmp_path)


def promote_and_watch(cluster, server, folder):
    commit = server.git.create().first
    secrets = {"secretName": "reader", "deploymentsSecretName": "writer"}
    entry = {"host": "git.example", "type": "GitHub", "apiUrl": server.url, **secrets}
    install(cluster, {"connector": {"enabled": True}, "gitServers": [entry]})
    operator = start(cluster, folder / "operator")
    connector = start(cluster, folder / "connector", deployment="lockflight-connector")

    def metrics():
        with urllib.request.urlopen(f"http://127.0.0.1:{connector.port}/metrics", timeout=30) as answer:
            return answer.read().decode()

    try:
        operator.wait_ready()
        connector.wait_ready(leading=True)
        stack = Stack(cluster, "shown", folder)
        spec = {"autoPromote": False, "entry": {"repositories": [URL]}}
        stack.install([{"name": "integration", "tier": "Integration", "spec": spec}])
        release = stack.release("1.0.0", source={"repository": URL, "revision": commit, "branch": "main"})
        stack.wait_for_phase(stack.promote(release, "integration"), "Succeeded")
        none = 'lockflight_connector_deployment_failures_total{host="git.example"} 0.0'
        eventually(lambda: none not in metrics(), "the missing Secret to be counted")
        assert none.removesuffix("0.0") in metrics()
        cluster.kubectl(
            "-n", "lockflight-system", "create", "secret", "generic", "writer", f"--from-literal=token={TOKEN}"
        )
        eventually(lambda: server.shown() == [("integration/shown/shown", commit, "success")], "the deployment")
        assert TOKEN not in connector.log.read_text()
    finally:
        print(connector.tail(20))
        codes = connector.stop(), operator.stop()
    assert codes == (0, 0)
