"""``lockflight adopt --from helmrelease/…``: the printed steps replace no pod, and later releases work."""

import base64
import json
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml

from lockflight.devcluster.state import CommandFailedError
from tests.e2e.stack import EVIDENCE, Stack, eventually
from tests.external.gitops_tools.adoption import approve_change, run_command, steps_in
from tests.external.gitops_tools.service import Service
from tests.external.gitops_tools.site import Site
from tests.external.gitops_tools.test_leaving import check_that_nothing_is_lost, leave

PASSWORD, TOKEN = "hunter2", "t0k3n"
EXTRAS = """
apiVersion: v1
kind: Secret
metadata: {name: "{{ .Release.Name }}-db"}
data:
  password: {{ required "db.password" .Values.db.password | b64enc }}
  token: {{ .Values.db.token | default "none" | b64enc }}
{{- range list "install" "upgrade" }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $.Release.Name }}-{{ . }}
  annotations: {helm.sh/hook: pre-{{ . }}}
spec:
  template:
    spec:
      restartPolicy: Never
      containers: [{name: job, image: "{{ $.Values.image }}", command: ["true"]}]
{{- end }}
"""
PATCH = "- {op: add, path: /spec/template/metadata/annotations/patched, value: by-flux}"


def with_extras(folder: Path) -> None:
    (folder / "templates/extras.yaml").write_text(EXTRAS)
    (folder / "values.schema.json").unlink()
    # Beside a Secret, a tool gets checksums only with a key, which replaces the pods once.
    # And helm-controller drops the last line break of a document, which step 1 would show.
    app = folder / "templates/app.yaml"
    app.write_text(app.read_text().replace("checksum/page", "page").replace("index.html: |", "index.html: |-"))


@dataclass
class Team:
    """Its HelmRelease is called shop."""

    stack: Stack
    namespace: str
    """Of the HelmRelease."""
    helm_release: str = "shop"

    @property
    def target(self) -> str:
        return f"{self.stack.name}-live"

    def deploy(self, source: str, **spec: Any) -> None:
        url, _ = self.stack.chart(edit=with_extras)
        for name in {self.namespace, self.target}:
            self.stack.kubectl("create", "namespace", name)
        if source == "OCIRepository":
            place, chart = {"url": url, "ref": {"tag": "1.0.0"}}, {"chartRef": {"kind": source, "name": "app"}}
        else:
            place = {"url": url.removesuffix("/app"), "type": "oci"}
            chart = {
                "chart": {"spec": {"chart": "app", "version": "1.0.x", "sourceRef": {"kind": source, "name": "app"}}}
            }
        spec |= {
            "interval": "5s",
            "driftDetection": {"mode": "enabled"},
            "values": {"replicas": 2},
            "valuesFrom": [
                {"kind": "ConfigMap", "name": "settings"},
                {"kind": "ConfigMap", "name": "settings", "valuesKey": "errors", "targetPath": "errorPercent"},
                {"kind": "Secret", "name": "login"},
                {"kind": "Secret", "name": "login", "valuesKey": "password", "targetPath": "db.password"},
            ],
        }
        login = {"values.yaml": f"db: {{token: {TOKEN}}}", "password": PASSWORD}
        objects = [
            ("v1", "ConfigMap", "settings", {"data": {"values.yaml": "message: Hi", "errors": "1"}}),
            ("v1", "Secret", "login", {"stringData": login}),
            ("source.toolkit.fluxcd.io/v1", source, "app", {"spec": {**place, "interval": "1h", "insecure": True}}),
            ("helm.toolkit.fluxcd.io/v2", "HelmRelease", "shop", {"spec": {**chart, **spec}}),
        ]
        documents = [
            {"apiVersion": api, "kind": kind, "metadata": {"name": n}, **rest} for api, kind, n, rest in objects
        ]
        self.stack.kubectl("create", "-f", "-", stdin=yaml.safe_dump_all(documents), namespace=self.namespace)
        self.stack.kubectl(
            "wait", "--for=condition=Ready", "helmrelease/shop", "--timeout=2m", namespace=self.namespace
        )

    def adopt(self, deployer: str, tier: str) -> str:
        """Follow the steps. Returns what the command has printed."""
        stack, folder, before = self.stack, self.stack.folder / "adopted", self.running()
        registry = f"oci://{stack.cluster.registry}/{stack.name}"
        drafted = stack.lockflight(
            *("adopt", self.namespace, "--from=helmrelease/shop", f"--env={tier.lower()}", f"--tier={tier}"),
            *(f"--push={registry}/adopted", "--plain-http", "--group-prefix=", f"--output-dir={folder}"),
            "--deployer=helm" if deployer == "helm" else f"--repository={registry}/deployments",
            person="admin",
        )
        assert drafted.returncode == 0, drafted.stderr
        for text, commands in steps_in(drafted.stdout):
            if "BY HAND" in text:
                approve_change(stack, text)
            for command in commands:
                try:
                    run_command(stack, *command)
                except CommandFailedError as error:
                    pytest.fail(f"{text}\n{error}\n{drafted.stdout}")
            assert self.running() == before, text

        left = " ".join(file.read_text() for file in folder.iterdir())
        assert not [each for each in (PASSWORD, TOKEN, base64.b64encode(PASSWORD.encode()).decode()) if each in left]
        assert stack.kubectl("get", "helmreleases,helmcharts", "-o", "name", namespace=self.namespace) == ""
        assert "uninstall" not in stack.cluster.log("helm-controller").read_text().lower()
        return " ".join(drafted.stdout.replace("#", "").split())

    def upgrade_and_roll_back(self, environment: str) -> None:
        stack, adopted = self.stack, self.template()
        url, digest = stack.chart("1.1.0", edit=with_extras)
        chart = {"oci": url, "version": "1.1.0", "digest": digest}
        spec = {
            "application": stack.name,
            "version": "1.1.0",
            "components": [{"name": "app", "releaseName": self.helm_release, "chart": chart}],
            "evidence": [{"type": kind, "result": "Passed"} for kind in EVIDENCE],
        }
        stack.create("Release", "next", spec)
        if environment == "production":
            stack.approve_plan(stack.change("next", "next"))
        stack.wait_for_phase(stack.promote("next", environment), "Succeeded")
        assert self.template()["metadata"]["labels"]["app.kubernetes.io/version"] == "1.1.0"

        done = stack.lockflight("rollback", stack.name, f"--env={environment}", "--yes", person="jo")
        assert done.returncode == 0, done.stdout + done.stderr
        eventually(
            lambda: {each.get("status", {}).get("phase") for each in stack.objects("lfpromo")} == {"Succeeded"},
            "the rollback",
        )
        assert self.template() == adopted
        secret = stack.get("secrets", f"{self.helm_release}-db", self.target)
        assert [base64.b64decode(text).decode() for text in secret["data"].values()] == [PASSWORD, TOKEN]
        assert [each["spec"]["type"] for each in stack.objects("lfchg") if each["spec"].get("unauthorized")] == []

    def template(self) -> dict[str, Any]:
        return dict(self.stack.get("deployments", self.helm_release, self.target)["spec"]["template"])

    def running(self) -> dict[str, Any]:
        """The UIDs of what has to stay, including the Job that ran at the installation."""
        pods = self.stack.objects("pods", namespace=self.target, labels="app.kubernetes.io/name=sample-app")
        secret = self.stack.get("secrets", f"{self.helm_release}-db", self.target)
        job = self.stack.get("jobs", f"{self.helm_release}-install", self.target)
        uids = {obj["metadata"]["name"]: obj["metadata"]["uid"] for obj in (*pods, secret, job)}
        return {**uids, "data": json.dumps(secret["data"]), "template": self.template()}


@pytest.mark.parametrize("deployer", ["flux", "helm"])
def test_a_chart_from_an_oci_repository_keeps_the_version_that_flux_gave_it(stack: Stack, deployer: str) -> None:
    team = Team(stack, f"{stack.name}-live")
    team.deploy("OCIRepository")
    assert "Flux changed the chart's version" in team.adopt(deployer, "Local")
    team.upgrade_and_roll_back("local")


@pytest.mark.parametrize("deployer", ["flux", "helm"])
def test_a_release_with_its_history_in_another_namespace_is_upgraded(stack: Stack, deployer: str) -> None:
    team = Team(stack, f"{stack.name}-flux", "legacy")
    storage = f"{stack.name}-storage"
    stack.kubectl("create", "namespace", storage)
    team.deploy("HelmRepository", releaseName="legacy", targetNamespace=team.target, storageNamespace=storage)
    team.adopt(deployer, "Production")
    assert [job["metadata"]["name"] for job in stack.objects("jobs", namespace=team.target)] == ["legacy-install"]
    assert stack.objects("secrets", namespace=storage) == []
    team.upgrade_and_roll_back("production")


@pytest.mark.parametrize("deployer", ["flux", "helm"])
def test_what_post_renderers_have_patched_stays(stack: Stack, deployer: str) -> None:
    team = Team(stack, f"{stack.name}-live")
    team.deploy(
        "HelmRepository",
        postRenderers=[{"kustomize": {"patches": [{"target": {"kind": "Deployment"}, "patch": PATCH}]}}],
    )
    assert "Secret shop-db stays as it is" in team.adopt(deployer, "Local")
    assert team.template()["metadata"]["annotations"]["patched"] == "by-flux"
    team.upgrade_and_roll_back("local")


def test_a_service_that_leaves_goes_to_a_helm_release_with_its_pods(site: Site, stack: Stack) -> None:
    service = Service(site, stack)
    service.install(service.type)
    service.create_tool_objects(service.type)
    stack.wait_for_phase(service.release("1.0.0"), "Succeeded")
    pods, values = service.pods(), yaml.safe_load(leave(service))
    source = {"url": stack.chart()[0].removesuffix("/app"), "type": "oci", "insecure": True}
    chart = {"chart": "app", "version": "1.0.0", "sourceRef": {"kind": "HelmRepository", "name": "own"}}
    release = {"chart": {"spec": chart}, "values": values, "releaseName": service.helm_release}
    for api, kind, spec in (
        ("source.toolkit.fluxcd.io/v1", "HelmRepository", source),
        ("helm.toolkit.fluxcd.io/v2", "HelmRelease", release),
    ):
        obj = {"apiVersion": api, "kind": kind, "metadata": {"name": "own"}, "spec": {**spec, "interval": "1h"}}
        stack.kubectl("create", "-f", "-", stdin=json.dumps(obj), namespace=service.target)
    stack.kubectl("wait", "--for=condition=Ready", "helmrelease/own", "--timeout=2m", namespace=service.target)
    check_that_nothing_is_lost(service, pods)
