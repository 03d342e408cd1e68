"""A service that a tool has deployed for Lockflight leaves as docs/leaving.md says, and no pod is replaced."""

import json

import pytest

from tests.e2e.test_leaving import UNBIND, lockflight
from tests.external.gitops_tools.repository import GitServer
from tests.external.gitops_tools.service import Service
from tests.waiting import eventually


def leave(service: Service) -> str:
    """Returns the values."""
    stack, home, name = service.stack, service.site.tool.namespace, service.pin_holder[1]
    lockflight(stack, "remove", stack.name, "--env=integration", "--keep-running")
    stack.wait_for_phase(f"{stack.name}-1.0.0-integration-remove", "Succeeded")
    for line in UNBIND.replace("billing-production", service.target).replace("payments", stack.name).splitlines():
        stack.cluster.kubectl(*line.split()[1:])
    kind, patch = {
        "argocd": ("application", {"metadata": {"finalizers": None}}),
        "flux": ("kustomization", {"spec": {"prune": False}}),
    }[service.site.tool.name]
    stack.kubectl("patch", kind, name, "--type=merge", "-p", json.dumps(patch), namespace=home)
    stack.kubectl("delete", kind, name, namespace=home)
    return stack.helm("get", "values", service.helm_release, "-n", service.target, "-o", "yaml")


def check_that_nothing_is_lost(service: Service, pods: set[str]) -> None:
    assert len(service.stack.objects("replicasets", namespace=service.target)) == 1
    assert service.pods() == pods != set()
    eventually(lambda: service.stack.lockflight("audit", "verify", person="admin").returncode == 0, "the last records")


def test_it_goes_back_to_helm(service: Service) -> None:
    stack, pods, values = service.stack, service.pods(), service.stack.folder / "own-values.yaml"
    values.write_text(leave(service))
    options = ("--version=1.0.0", "--plain-http", "--force-conflicts", "--wait", f"--values={values}")
    stack.helm("upgrade", service.helm_release, stack.chart()[0], "-n", service.target, *options)
    check_that_nothing_is_lost(service, pods)


@pytest.mark.parametrize("site", ["argocd"], indirect=True)
def test_it_goes_to_an_application_of_the_team(service: Service, git: GitServer) -> None:
    stack, pods, name = service.stack, service.pods(), f"{service.stack.name}-own"
    stack.helm(
        "pull", stack.chart()[0], "--version=1.0.0", "--plain-http", "--untar", f"--untardir={stack.folder / name}"
    )
    (chart,) = (file.parent for file in (stack.folder / name).glob("*/Chart.yaml"))
    repository = git.repository(name, stack.folder / "work")
    repository.commit({str(file.relative_to(chart)): file.read_text() for file in chart.rglob("*") if file.is_file()})
    place = {"server": "https://kubernetes.default.svc", "namespace": service.target}
    helm = {"releaseName": service.helm_release, "values": leave(service)}
    specs = {
        "AppProject": {
            "sourceRepos": ["*"],
            "destinations": [place],
            "destinationServiceAccounts": [{**place, "defaultServiceAccount": "default"}],
        },
        "Application": {
            "project": name,
            "source": {"repoURL": repository.url, "path": ".", "helm": helm},
            "destination": place,
            "syncPolicy": {"automated": {"prune": True}},
        },
    }
    account = f"--serviceaccount={service.target}:default"
    stack.kubectl("create", "rolebinding", name, "--clusterrole=cluster-admin", account, namespace=service.target)
    for kind, spec in specs.items():
        metadata = {"name": name, "namespace": "argocd"}
        service.api.create({"apiVersion": "argoproj.io/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec})
    stack.kubectl(
        "wait", "application", name, "--for=jsonpath={.status.sync.status}=Synced", "--timeout=2m", namespace="argocd"
    )
    check_that_nothing_is_lost(service, pods)
