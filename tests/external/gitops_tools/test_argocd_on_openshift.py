"""The real Argo CD with the names and rights that OpenShift GitOps gives it. The test stands in for that operator.

Sources: argoproj-labs/argocd-operator, controllers/argocd/{role,rolebinding,policyrule,secret}.go, and
redhat-developer/gitops-operator, controllers/argocd/openshift/openshift.go.
"""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from lockflight.devcluster.deployers import ArgoCD
from lockflight.devcluster.operator import install
from tests.apiserver import connected
from tests.e2e.stack import Stack, eventually
from tests.external.gitops_tools.site import Site

HOME = "openshift-gitops"
CONTROLLER, SERVER = f"{HOME}-argocd-application-controller", f"{HOME}-argocd-server"
OPERATOR = ("openshift-gitops-operator", "openshift-gitops-operator-controller-manager")
MANAGED_BY = "argocd.argoproj.io/managed-by"
RBAC = "rbac.authorization.k8s.io"


def rule(groups: str, resources: str, verbs: str) -> dict[str, list[str]]:
    return {"apiGroups": groups.split(","), "resources": resources.split(","), "verbs": verbs.split(",")}


def granted(name: str, account: tuple[str, str], rules: list[Any], namespace: str = "") -> list[dict[str, Any]]:
    """A role and its binding; without a namespace, for the whole cluster."""
    kind = "Role" if namespace else "ClusterRole"
    head = {"apiVersion": f"{RBAC}/v1", "metadata": {"name": name, **({"namespace": namespace} if namespace else {})}}
    subject = {"kind": "ServiceAccount", "namespace": account[0], "name": account[1]}
    binding = {"roleRef": {"apiGroup": RBAC, "kind": kind, "name": name}, "subjects": [subject]}
    return [{**head, "kind": kind, "rules": rules}, {**head, "kind": f"{kind}Binding", **binding}]


class OpenShiftGitOps(ArgoCD):
    """Namespace-scoped at first."""

    namespace = HOME

    def _kubeconfig(self, account: str) -> str:
        return super()._kubeconfig(f"{HOME}-{account}")

    def _configure(self) -> None:
        super()._configure()
        self.cluster.kubectl("create", "namespace", OPERATOR[0])
        for namespace, name in (OPERATOR, (HOME, CONTROLLER), (HOME, SERVER)):
            self.cluster.kubectl("-n", namespace, "create", "serviceaccount", name)
        self.apply(granted("gitops-operator", OPERATOR, [rule(RBAC, "*", "*")]))
        self.manage(HOME)

    def apply(self, objects: list[dict[str, Any]]) -> None:
        """As an administrator."""
        for obj in objects:
            connected(self.cluster.kubeconfig("admin")).apply(obj)

    def manage(self, *namespaces: str) -> None:
        """What the operator does for the namespaces that have its label."""
        token = self.cluster.token(*OPERATOR)
        operator = connected(self.cluster.service_account_kubeconfig(*OPERATOR, token))
        admin = json.loads(self.cluster.kubectl("get", "clusterrole", "admin", "-o", "json"))["rules"]
        own = [rule("*", "*", "get,list,watch"), rule("argoproj.io", "applications,applicationsets,appprojects", "*")]
        for namespace in namespaces:
            roles = granted(CONTROLLER, (HOME, CONTROLLER), [*own, *admin], namespace)
            for obj in (*roles, *granted(SERVER, (HOME, SERVER), [rule("*", "*", "get,patch,delete")], namespace)):
                operator.create(obj)
        data = {"name": "in-cluster", "server": "https://kubernetes.default.svc", "config": "{}"}
        labels = {"argocd.argoproj.io/secret-type": "cluster"}
        metadata = {"name": f"{HOME}-default-cluster-config", "namespace": HOME, "labels": labels}
        data["namespaces"] = ",".join({HOME, *namespaces})
        self.apply([{"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": data}])

    def manage_the_cluster(self) -> None:
        """Like the default instance, which may read everything, but is no administrator of the cluster."""
        rules = [rule("*", "*", "get,list,watch"), rule("", "serviceaccounts", "impersonate")]
        self.apply(granted(f"{HOME}-{CONTROLLER}", (HOME, CONTROLLER), rules))
        self.cluster.kubectl("-n", HOME, "delete", "secret", f"{HOME}-default-cluster-config")


@pytest.fixture(scope="module")
def openshift(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    site = Site("argocd", tmp_path_factory.mktemp("openshift"))
    try:
        site.tool = OpenShiftGitOps(site.cluster)
        site.tool.install()
        site.tool.start()
        install(site.cluster, sets=["guard.platforms={KWOK,OpenShift}"])
        site.start_operator()
        yield site
        site.close()
    finally:
        site.cluster.down()


def create_stack(stack: Stack, *options: str) -> str:
    """One with only Production. Returns what the command warns of."""
    repository = f"--repository=oci://{stack.cluster.registry}/{stack.name}/deployments"
    command = ("stack", "init", stack.name, "--tiers=Production", "--group-prefix=", "--deployer=argocd", repository)
    printed = stack.lockflight(*command, f"--tool-namespace={HOME}", *options, person="admin")
    stack.cluster.kubectl("create", "-f", "-", stdin=printed.stdout)
    return stack.lockflight(*command, person="admin").stderr


def deploy(stack: Stack, version: str) -> None:
    release = stack.release(version, values={"message": version})
    stack.approve(stack.change(f"change-{version}", release), "alice")
    stack.wait_for_phase(stack.promote(release, "production"), "Succeeded")


def doctor(stack: Stack) -> list[dict[str, Any]]:
    findings = json.loads(stack.lockflight("doctor", "-o", "json", person="admin").stdout)["findings"]
    return [each for each in findings if each["check"] == "deployer" and each["level"] != "OK"]


def test_a_namespace_scoped_instance_and_the_default_one_deploy(openshift: Site, tmp_path: Path) -> None:
    tool, scoped, plain = (
        openshift.tool,
        *(Stack(openshift.cluster, name, tmp_path / name) for name in ("team", "shop")),
    )
    assert isinstance(tool, OpenShiftGitOps)
    assert f"add --tool-namespace {HOME}" in create_stack(scoped, "--namespace-scoped")
    assert ["namespace-scoped" in each["message"] for each in doctor(scoped)] == [True]

    assert scoped.get("namespaces", "team-production")["metadata"]["labels"][MANAGED_BY] == HOME
    tool.manage("team-production")
    assert doctor(scoped) == []
    for version in ("1.0.0", "1.1.0"):
        deploy(scoped, version)
    assert scoped.lockflight("rollback", "team", "--env=production", "--yes", person="jo").returncode == 0
    deployment = ("deployments", "team-app", "team-production")
    eventually(lambda: "1.0.0" in yaml.safe_dump(scoped.get(*deployment)["metadata"]["labels"]), "the rollback")

    tool.manage_the_cluster()
    create_stack(plain)
    deploy(plain, "1.0.0")
    assert doctor(plain) == []
