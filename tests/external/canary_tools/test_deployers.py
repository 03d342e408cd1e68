"""The same canaries, applied by Argo CD and by Flux, which also revert what differs from their artifact."""

import json
from collections.abc import Callable, Iterator

import pytest
import yaml

from lockflight.devcluster import Cluster
from lockflight.devcluster.deployers import DEPLOYER_TOOLS, DeployerTool
from lockflight.devcluster.state import CommandFailedError
from tests.e2e.operators import Operator
from tests.external.canary_tools.shop import MANUAL_PAUSE, Shop, documented, image
from tests.waiting import eventually

TYPES = {"argocd": "ArgoCD", "flux": "Flux"}


@pytest.fixture(scope="module", params=[*DEPLOYER_TOOLS])
def tool(request: pytest.FixtureRequest, cluster: Cluster, operator: Operator) -> Iterator[DeployerTool]:
    """The running tool."""
    started = DEPLOYER_TOOLS[request.param](cluster)
    started.install()
    # The API server builds the schema on the first request, which is slow with the large CRDs of Argo Rollouts.
    # Argo CD waits for it for only 32 seconds, and then asks again minutes later.
    eventually(lambda: serves_schema(cluster), "the API server's OpenAPI schema")
    started.start()
    yield started
    started.stop()


def serves_schema(cluster: Cluster) -> bool:
    try:
        cluster.kubectl("get", "--raw", "/openapi/v2")
    except CommandFailedError:
        return False
    return True


def create_tool_objects(shop: Shop) -> None:
    values = shop.stack.folder / "stack.yaml"
    values.write_text(yaml.safe_dump(shop.stack.values))
    done = shop.stack.lockflight("stack", "tool-objects", "--stack-values", str(values), "--plain-http", person="admin")
    assert done.returncode == 0, done.stderr
    for obj in filter(None, yaml.safe_load_all(done.stdout)):
        obj["spec"] |= documented("ignoreDifferences") if obj["kind"] == "Application" else {}
        shop.stack.cluster.kubectl("create", "-f", "-", stdin=json.dumps(obj))


@pytest.mark.parametrize("kind", ["Rollout", "Flagger"])
def test_a_bad_release_is_rolled_back_and_a_good_one_succeeds(
    shop: Callable[..., Shop], tool: DeployerTool, kind: str
) -> None:
    deployer = {"type": TYPES[tool.name], "repository": f"oci://{tool.cluster.registry}/deployments"}
    made = shop(kind, create_tool_objects, deployer=deployer)

    phase, message = made.ends(made.deploy("1.1.9"))
    assert (phase, "was aborted" in message) == ("RolledBack", True), message
    assert made.serves() == image("1.0.0")

    good = made.deploy("1.2.0", **MANUAL_PAUSE)
    if kind == "Rollout":
        made.canary(good, state="Paused", weight=50)
        assert [route["weight"] for route in made.live("virtualservice")["spec"]["http"][0]["route"]] == [50, 50]
        assert made.stack.lockflight("canary", "resume", good, person="quinn").returncode == 0
    made.succeeds(good)
    assert made.serves() == image("1.2.0")
    assert made.stack.gate(good, "Drift")["outcome"] == "Passed"
