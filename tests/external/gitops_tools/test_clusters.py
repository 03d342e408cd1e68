"""One environment whose clusters have different deployers: Flux behind a kubeconfig, and Argo CD behind an agent."""

import json
from contextlib import ExitStack
from pathlib import Path

from lockflight.api.deployer import Deployer, tool_in
from lockflight.devcluster import Cluster
from lockflight.devcluster.deployers import ArgoCD, Flux
from lockflight.devcluster.operator import install
from lockflight.insight.targets.deployers.objects import Placement, tool_objects
from tests.e2e.operators import PEOPLE, Operator
from tests.e2e.stack import Stack
from tests.e2e.targets import pulled, pushed

_REPOSITORY_LOGIN = ("-n", "argocd", "patch", "secret", "registry", "-p")


def test_each_cluster_is_deployed_by_its_own_tool_and_then_by_helm(tmp_path: Path) -> None:
    hub = Cluster.up(tmp_path / "hub", nodes=1, people=PEOPLE)
    operator = Operator(hub, tmp_path / "operator")
    with ExitStack() as started:
        started.callback(hub.down)
        install(hub)
        operator.start()
        started.callback(operator.stop)
        with pushed(operator, "eu", tmp_path / "eu") as eu, pulled(operator, "us", tmp_path / "us") as us:
            repository = f"oci://{hub.registry}/deployments"
            deployer = {
                "type": "Flux",
                "repository": repository,
                "clusters": [{"name": "us", "type": "ArgoCD", "repository": repository}],
            }
            stack = Stack(hub, "regions", tmp_path)
            spec = {"target": {"clusters": ["eu", "us"]}, "deployer": deployer}
            stack.install([{"name": "integration", "tier": "Integration", "spec": spec}])
            placement = Placement("regions", "integration", "regions", "regions-integration", "regions-app")
            for target, program in ((eu, Flux(eu.cluster)), (us, ArgoCD(us.cluster))):
                program.install()
                program.start()
                target.add(stack)
                tool = tool_in(Deployer.model_validate(deployer), target.name)
                assert tool is not None
                for obj in tool_objects(tool, placement, plain_http=True):
                    target.cluster.kubectl("create", "-f", "-", stdin=json.dumps(obj))
            us.cluster.kubectl(*_REPOSITORY_LOGIN, json.dumps({"stringData": {"url": repository}}))

            waves = stack.wait_for_phase(f"{stack.release('1.0.0')}-integration", "Succeeded")["waves"]

            first, second = (wave["components"][0]["tool"] for wave in waves)
            assert (first["type"], second["type"]) == ("Flux", "ArgoCD")
            assert first["artifact"] in eu.cluster.kubectl("get", "ocirepositories", "-A", "-o", "json")
            assert second["artifact"] in us.cluster.kubectl("get", "applications", "-A", "-o", "json")
            for target in (eu, us):
                assert target.deployed("regions-integration") == {"regions-app": "deployed"}

            stack.install([{"name": "integration", "tier": "Integration", "spec": {"target": spec["target"]}}])
            for target in (eu, us):
                target.add(stack)
            stack.wait_for_phase(f"{stack.release('1.1.0')}-integration", "Succeeded")
            for target, resource in ((eu, "kustomizations"), (us, "applications")):
                (obj,) = json.loads(target.cluster.kubectl("get", resource, "-A", "-o", "json"))["items"]
                assert obj["metadata"]["annotations"]["lockflight.dev/pin"] == "none"
