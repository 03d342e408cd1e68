"""One cluster with the operator and Flux, including helm-controller."""

import itertools
import os
import shutil
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from lockflight.devcluster.crds import wait_until_established
from lockflight.devcluster.programs import Program
from lockflight.devcluster.state import LOOPBACK, listening
from tests.e2e.stack import Stack
from tests.external.gitops_tools.site import Site

NAME = "helm-controller"
DEFINITION = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: helmreleases.helm.toolkit.fluxcd.io}
spec:
  group: helm.toolkit.fluxcd.io
  scope: Namespaced
  names: {kind: HelmRelease, plural: helmreleases}
  versions:
  - name: v2
    served: true
    storage: true
    subresources: {status: {}}
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
"""
"""Without a schema. HELM_CONTROLLER_CRD can name a file with the real one."""

_numbers = itertools.count(1)


@pytest.fixture(scope="session")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    executable = shutil.which(os.environ.get("HELM_CONTROLLER", NAME))
    assert executable, f"{NAME} was not found: put it on the PATH, or name it in HELM_CONTROLLER"
    made = Site("flux", tmp_path_factory.mktemp("flux"))
    try:
        made.start()
        _start_controller(made, Path(executable))
        yield made
        made.close()
    finally:
        made.cluster.down()


def _start_controller(site: Site, executable: Path) -> None:
    """With the rights that `flux install` grants."""
    cluster, namespace = site.cluster, site.tool.namespace
    cluster.kubectl("apply", "--server-side", "-f", os.environ.get("HELM_CONTROLLER_CRD", "-"), stdin=DEFINITION)
    wait_until_established(cluster.api())
    cluster.kubectl("-n", namespace, "create", "serviceaccount", NAME)
    cluster.kubectl(
        "create", "clusterrolebinding", NAME, "--clusterrole=cluster-admin", f"--serviceaccount={namespace}:{NAME}"
    )
    kubeconfig = cluster.service_account_kubeconfig(namespace, NAME, cluster.token(namespace, NAME))
    port, metrics = cluster.reserve_port(NAME), cluster.reserve_port(f"{NAME}-metrics")
    arguments = (f"--health-addr={LOOPBACK}:{port}", f"--metrics-addr={LOOPBACK}:{metrics}", "--requeue-dependency=2s")
    environment = {"KUBECONFIG": str(kubeconfig), "RUNTIME_NAMESPACE": namespace}
    cluster.start_companion(Program(NAME, arguments, environment, executable), partial(listening, port))


@pytest.fixture
def stack(site: Site, tmp_path: Path) -> Stack:
    """A new stack that is not installed yet."""
    return Stack(site.cluster, f"team{next(_numbers)}", tmp_path)
