"""Adoptions with real Helm and real field managers."""

import base64

import pytest

from lockflight.api.release import WITHHELD
from tests.e2e.stack import eventually

EXTRAS = """
apiVersion: v1
kind: Secret
metadata: {name: login}
stringData: {password: {{ .Values.password | quote }}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: worker}
spec:
  selector: {matchLabels: {app: worker}}
  template:
    metadata:
      labels: {app: worker}
      annotations: {rollme: {{ randAlphaNum 8 | quote }}, checksum/login: {{ sha256sum .Values.password }}}
    spec:
      containers:
      - name: worker
        image: {{ .Values.image }}
        {{- if .Values.url }}
        env: [{name: URL, value: "postgres://app:{{ .Values.password }}@db"}]
        {{- end }}
"""


def _with_extras(chart):
    (chart / "values.schema.json").unlink()
    (chart / "templates/extras.yaml").write_text(EXTRAS)


@pytest.mark.parametrize("deployer", ["helm", "helm without server-side apply", "argocd-controller"])
def test_it_keeps_its_pods_and_returns_with_its_secrets(stack, deployer):
    rules = {"autoPromote": False, "drift": {"mode": "Detect", "ignore": ["/spec/minReadySeconds"]}}
    stack.install([{"name": "integration", "tier": "Integration", "spec": rules}])
    namespace, name = f"{stack.name}-integration", f"{stack.name}-app"
    for version in ("1.0.0", "1.1.0"):
        chart, _ = stack.chart(version, edit=_with_extras)
    arguments = name, str(stack.folder / "app-1.0.0.tgz"), "-n", namespace, "--set", "password=hunter2,url=true"
    if deployer.startswith("helm"):
        stack.helm("install", *arguments, f"--server-side={str(deployer == 'helm').lower()}")
    else:
        objects = stack.helm("template", *arguments, "--skip-tests")
        stack.kubectl("apply", "--field-manager", deployer, "-f", "-", stdin=objects, namespace=namespace)
        patch = ("--field-manager", deployer, "-p", '{"spec": {"minReadySeconds": 1}}')
        stack.kubectl("patch", "deployment", "worker", *patch, namespace=namespace)

    def state():
        password = base64.b64decode(stack.get("secret", "login", namespace)["data"]["password"])
        return password, stack.get("deployment", "worker", namespace)["spec"]["template"]

    def pods():
        return [each["metadata"]["uid"] for each in stack.objects("pod", namespace=namespace)]

    eventually(lambda: len(pods()) == 2, "the pods")
    before, pods_before = state(), pods()
    values = {"password": WITHHELD, "url": True}
    component = {"name": "app", "releaseName": name, "chart": {"oci": chart, "version": "1.0.0"}, "values": values}
    spec = {"application": stack.name, "version": "1.0.0", "adopts": "integration", "takeOver": True}
    stack.create("Release", "other", spec | {"components": [component | {"values": values | {"url": False}}]})
    stack.wait_for_gate(stack.promote("other", "integration"), "Binding", "AdoptionMismatch", words="env")
    stack.create("Release", "adopted", spec | {"components": [component]})

    stack.wait_for_phase(stack.promote("adopted", "integration"), "Succeeded")
    assert (state(), pods()) == (before, pods_before)

    stack.wait_for_phase(stack.promote(stack.release("1.1.0", values={"password": "new"}), "integration"), "Succeeded")
    assert "env" not in state()[1]["spec"]["containers"][0]
    assert ("minReadySeconds" in stack.get("deployment", "worker", namespace)["spec"]) == ("helm" not in deployer)

    stack.wait_for_phase(stack.promote("adopted", "integration", name="back", action="Rollback"), "Succeeded")
    assert state() == before
    assert "hunter2" not in stack.kubectl("get", "lockflight,events", "-o", "json")
