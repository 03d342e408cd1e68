"""The admission policies and the chart's rights, with the real CRDs and controllers, in a guarded namespace."""

import asyncio
import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from lockflight.adapters.artifacts import push_artifact
from lockflight.adapters.clock import SystemClock
from lockflight.adapters.logins import Logins
from lockflight.adapters.registry_client import RegistryClient
from lockflight.api.deployer import CONSENT_ANNOTATION, TARGET_LABEL, DeployerType, Tool, tool_account
from lockflight.devcluster import Cluster
from lockflight.devcluster.deployers import DeployerTool
from lockflight.devcluster.state import CommandFailedError
from lockflight.policy.plans.model import PlanProblem, pin_user
from lockflight.policy.targets.deployers import argocd, flux
from lockflight.policy.targets.deployers.artifact import build_artifact
from lockflight.policy.targets.deployers.objects import ApplyRequest, Failed, Patch, Site
from tests.integration.admission.attacks_pins import OTHER, SERVER
from tests.unit.charts.helm import template
from tests.waiting import eventually

APPLICATION, KUSTOMIZATION, SOURCE = "applications.argoproj.io", "kustomizations", "ocirepositories"


class Pinned:
    """One ConfigMap in a guarded namespace, and the tool's objects for it."""

    def __init__(self, cluster: Cluster, tool: DeployerTool, name: str, folder: Path) -> None:
        self.cluster, self.name, self.target = cluster, name, f"{name}-uat"
        self._rules, kind = (flux, DeployerType.FLUX) if tool.name == "flux" else (argocd, DeployerType.ARGO_CD)
        self._repository, self._folder = f"oci://{cluster.registry}/deployments/{name}", folder
        self._site = Site(name, "uat", self.target, name, Tool(kind, tool.namespace))
        spec = {"deployer": {"type": kind.value, "repository": self._repository}}
        values = {"stack": name, "environments": [{"name": "uat", "tier": "UAT", "spec": spec}]}
        cluster.kubectl("apply", "-f", "-", stdin=yaml.safe_dump_all(template("lockflight-stack", values)))
        self.apply_from_git()

    def kubectl(self, *args: str, stdin: str | None = None) -> str:
        return self.cluster.kubectl("-n", self._site.tool.namespace, *args, stdin=stdin)

    def patch(self, resource: str, changes: Any, *options: str) -> None:
        self.kubectl("patch", resource, self.name, "--type=merge", "-p", json.dumps(changes), *options)

    def apply_from_git(self) -> None:
        """The platform team's fields."""
        specs = {
            "Application": {
                "project": tool_account(self.target),
                "destination": {"server": SERVER, "namespace": self.target},
                "source": {"repoURL": self._repository, "path": "."},
                "syncPolicy": {"automated": {"selfHeal": True, "prune": True}},
            },
            "Kustomization": {
                "interval": "2s",
                "timeout": "1m",
                "prune": True,
                "sourceRef": {"kind": "OCIRepository", "name": self.name},
            },
            "OCIRepository": {"interval": "10m", "url": self._repository, "insecure": True},
        }
        metadata = {
            "name": self.name,
            "labels": {TARGET_LABEL: self.target},
            "annotations": {CONSENT_ANNOTATION: self._site.consent},
        }
        objects = [
            {"apiVersion": kind.api_version, "kind": kind.kind, "metadata": metadata, "spec": specs[kind.kind]}
            for kind in self._rules.KINDS
        ]
        self.kubectl("apply", "--server-side", "--force-conflicts", "-f", "-", stdin=yaml.safe_dump_all(objects))

    def deploy(self, version: str) -> str:
        """Pin as Lockflight does, and return the digest once the tool has applied it."""
        obj = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "app"}, "data": {"version": version}}
        artifact, clock = build_artifact(self._site, [obj], {}), SystemClock()
        client = RegistryClient(clock, Logins(clock, self._folder / "no-logins.json"), [self.cluster.registry])
        asyncio.run(push_artifact(client, self._repository, artifact))
        eventually(lambda: self._step(ApplyRequest(self._repository, artifact.digest, version)), f"version {version}")
        return artifact.digest

    def _step(self, request: ApplyRequest) -> bool:
        user = f"--as={pin_user(self.target)}"
        listed = {
            kind: [json.loads(self.kubectl("get", kind.plural, self.name, "-o", "json", user))]
            for kind in self._rules.KINDS
        }
        found = self._rules.find(self._site, listed)
        assert not isinstance(found, PlanProblem), found
        step = found.pin(request)
        assert not isinstance(step, Failed), step
        if isinstance(step, Patch):
            self.patch(step.kind.plural, step.changes, user)
        return step is None

    def version(self) -> str:
        return self.cluster.kubectl("-n", self.target, "get", "configmap", "app", "-o", "jsonpath={.data.version}")

    def assert_heals(self, version: str) -> None:
        edit = ("patch", "configmap", "app", "-p", '{"data":{"version":"edited"}}')
        self.cluster.kubectl("-n", self.target, *edit, f"--as=lockflight:deployer:{self.target}")
        eventually(lambda: self.version() == version, "the tool to correct the ConfigMap")

    def assert_refused(self, resource: str, changes: Any, *options: str) -> None:
        with pytest.raises(CommandFailedError, match=r"ValidatingAdmissionPolicy 'lockflight-(argocd|flux|pins)'"):
            self.patch(resource, changes, *options)


@pytest.fixture
def pinned(cluster: Cluster, tool: DeployerTool, name: str, tmp_path: Path) -> Pinned:
    return Pinned(cluster, tool, name, tmp_path)


@pytest.mark.parametrize("site", ["argocd"], indirect=True)
def test_argo_cd_applies_and_heals_nothing_but_the_pinned_revision(pinned: Pinned) -> None:
    pinned.assert_refused(APPLICATION, {"operation": {"sync": {"revision": OTHER}}})
    first = pinned.deploy("1")
    pinned.assert_heals("1")
    second = pinned.deploy("2")
    forged = {"phase": "Running", "startedAt": "2030-01-01T00:00:00Z", "operation": {"sync": {"manifests": ["{}"]}}}
    for changes in (
        {"spec": {"source": {"targetRevision": first}}},
        {"spec": {"source": {"kustomize": {"namePrefix": "mine-"}}}},
        {"spec": {"project": "default"}},
        {"spec": {"destination": {"namespace": "default"}}},
        {"operation": {"sync": {"revision": first}}},
        {"operation": {"sync": {"manifests": ["{}"]}}},
        {"status": {"operationState": forged}},
        {"metadata": {"labels": None}},
    ):
        pinned.assert_refused(APPLICATION, changes)
    with pytest.raises(CommandFailedError, match="so it cannot be deleted"):
        pinned.kubectl("delete", APPLICATION, pinned.name)

    pinned.apply_from_git()
    pinned.patch(APPLICATION, {"operation": {"initiatedBy": {"username": "jo"}, "sync": {"revision": second}}})
    state = "jsonpath={.operation}{.status.operationState.phase}"
    eventually(lambda: pinned.kubectl("get", APPLICATION, pinned.name, "-o", state) == "Succeeded", "the manual sync")
    pinned.assert_heals("2")


@pytest.mark.parametrize("site", ["flux"], indirect=True)
def test_flux_applies_and_heals_nothing_but_the_pinned_revision(pinned: Pinned) -> None:
    pinned.assert_refused(KUSTOMIZATION, {"spec": {"serviceAccountName": tool_account(pinned.target)}})
    first = pinned.deploy("1")
    pinned.assert_heals("1")
    pinned.deploy("2")
    for resource, spec in (
        (SOURCE, {"ref": {"digest": first}}),
        (SOURCE, {"ignore": "*"}),
        (KUSTOMIZATION, {"patches": [{"patch": "[]"}]}),
        (KUSTOMIZATION, {"postBuild": {"substitute": {"a": "b"}}}),
        (KUSTOMIZATION, {"serviceAccountName": None}),
        (KUSTOMIZATION, {"sourceRef": {"name": "mine"}}),
    ):
        pinned.assert_refused(resource, {"spec": spec})
    pinned.assert_refused(SOURCE, {"status": {"artifact": {"path": "mine"}}}, "--subresource=status")
    for resource in (SOURCE, KUSTOMIZATION):
        with pytest.raises(CommandFailedError, match="so it cannot be deleted"):
            pinned.kubectl("delete", resource, pinned.name)

    pinned.apply_from_git()
    for suspend in (True, False):
        pinned.patch(KUSTOMIZATION, {"spec": {"suspend": suspend}})
    pinned.assert_heals("2")
