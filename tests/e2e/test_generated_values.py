"""Generated values, objects that become hooks, and names with a revision, with real templates and a real API server."""

import json

import pytest

from lockflight.api import reasons

SECRET = """
{{- $known := (lookup "v1" "Secret" .Release.Namespace "login").data | default dict }}
apiVersion: v1
kind: Secret
metadata: {name: login}
data:
"""
KEPT = "  KEY: {{ $known.KEY | default (randAlphaNum 16 | b64enc) | quote }}\n"
PASSWORD, KEY = KEPT.replace("KEY", "password"), KEPT.replace("KEY", "key")
RANDOM = "  password: {{ randAlphaNum 16 | b64enc | quote }}\n"
SHARED = '  copy: {{ ((lookup "v1" "Secret" .Release.Namespace "shared").data).a | default (randAlpha 9 | b64enc) }}\n'
CERTIFICATE = """---
{{- $ca := genCA "test" 365 }}
apiVersion: v1
kind: Secret
metadata: {name: tls}
stringData: {tls.crt: {{ quote $ca.Cert }}, tls.key: {{ quote $ca.Key }}}
"""
JOB = """
apiVersion: batch/v1
kind: Job
metadata: {name: NAME}
spec:
  template:
    metadata: {annotations: {chart: {{ quote .Chart.Version }}}}
    spec: {restartPolicy: Never, containers: [{name: job, image: {{ quote .Values.image }}}]}
"""


def _deploy(stack, version, template, **spec):
    stack.chart(version, edit=lambda folder: (folder / "templates" / "more.yaml").write_text(template))
    return stack.promote(stack.release(version, **spec), "integration")


def _go(stack, action, version, name):
    promotion = stack.promote(f"{stack.name}-{version}", "integration", name=name, action=action)
    return stack.wait_for_phase(promotion, "Succeeded")


def _live(stack, kind, name):
    return stack.get(kind, name, f"{stack.name}-integration") or {}


def _values(stack):
    return _live(stack, "secret", "login").get("data")


@pytest.fixture(autouse=True)
def _integration(stack):
    stack.install([{"name": "integration", "tier": "Integration", "spec": {"drift": {"mode": "Detect"}}}])


def test_generated_values_outlast_a_failed_installation_a_rollback_and_a_removal(stack):
    failing = JOB.replace("NAME", "broken").replace("Never", "Sometimes")
    stack.wait_for_phase(_deploy(stack, "0.9.0", f"{SECRET}{PASSWORD}---{failing}"), "RolledBack")
    first = _values(stack)
    stack.wait_for_phase(_deploy(stack, "1.0.0", SECRET + PASSWORD), "Succeeded")
    assert _values(stack) == first is not None

    stack.wait_for_phase(_deploy(stack, "1.1.0", SECRET + PASSWORD + KEY), "Succeeded")
    both = _values(stack)
    _go(stack, "Rollback", "1.0.0", "back")
    # The key is no drift, and a release that lacks it neither needs consent nor removes it.
    stack.wait_for_phase(_deploy(stack, "1.1.1", SECRET + PASSWORD), "Succeeded")
    stack.wait_for_phase(_deploy(stack, "1.2.0", SECRET + PASSWORD + KEY), "Succeeded")
    assert _values(stack) == both == {**first, "key": both["key"]}

    assert "Secret/login" in json.dumps(_go(stack, "Remove", "1.2.0", "remove"))
    for version, key in (("1.3.0", RANDOM), ("1.3.1", "  password: Y2hvc2Vu\n")):
        stack.wait_for_gate(_deploy(stack, version, SECRET + key), "Binding", reasons.DELETES_DATA, words="password")
    stack.wait_for_phase(_deploy(stack, "1.4.0", SECRET + PASSWORD), "Succeeded")
    assert _values(stack) == both
    records = json.dumps([stack.objects(kind) for kind in ("lfpromo", "auditrecords", "events")])
    assert not any(value in records for value in both.values())


def test_only_a_value_that_would_be_replaced_needs_consent(stack):
    shared = ("create", "secret", "generic", "shared", "--from-literal=a=theirs", "-n", f"{stack.name}-integration")
    stack.cluster.kubectl(*shared)
    chart = SECRET + RANDOM + KEY + SHARED + CERTIFICATE
    stack.wait_for_phase(_deploy(stack, "1.0.0", chart), "Succeeded")
    before, certificate = _values(stack), _live(stack, "secret", "tls")["data"]
    words = "deletes data: Secret login (it replaces or drops generated values: password): "
    stack.wait_for_gate(_deploy(stack, "1.1.0", chart), "Binding", reasons.DELETES_DATA, words=words)
    stack.wait_for_phase(_deploy(stack, "1.1.1", chart, deleteData=["Secret/login"]), "Succeeded")
    assert {key for key, value in _values(stack).items() if before[key] != value} == {"password"}
    assert _live(stack, "secret", "tls")["data"] != certificate


def test_an_object_that_becomes_a_hook_and_ordinary_again_stays(stack):
    def settings(hook):
        def config_map(name, event):
            metadata = {"name": name, "annotations": {"helm.sh/hook": event} if hook else {}}
            return json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"a": "b"}})

        return f"{config_map('runs', 'pre-install,pre-upgrade')}\n---\n{config_map('idle', 'pre-install')}"

    def expect_both():
        assert all(_live(stack, "configmap", name) for name in ("runs", "idle"))

    for version, hook in (("1.0.0", False), ("1.1.0", True), ("1.2.0", False)):
        stack.wait_for_phase(_deploy(stack, version, settings(hook)), "Succeeded")
        expect_both()
    assert "helm.sh/hook" not in _live(stack, "configmap", "runs")["metadata"]["annotations"]
    for version in ("1.1.0", "1.0.0"):
        _go(stack, "Rollback", version, f"back-{version}")
        expect_both()


def test_a_job_with_the_revision_in_its_name_is_a_new_one_and_another_number_is_not(stack):
    by_revision, fixed = JOB.replace("NAME", "migrate-{{ .Release.Revision }}"), JOB.replace("NAME", "step-1")
    stack.wait_for_phase(_deploy(stack, "1.0.0", f"{by_revision}---{fixed}"), "Succeeded")
    waiting = _deploy(stack, "1.1.0", f"{by_revision}---{fixed}")
    assert "migrate" not in stack.wait_for_gate(waiting, "Binding", "ImmutableField", words="step-1")
    stack.wait_for_phase(_deploy(stack, "1.2.0", by_revision), "Succeeded")
    assert _live(stack, "job", "migrate-2")


def test_a_variable_that_was_changed_by_hand_can_become_a_reference(stack):
    def workload(source):
        container = f"{{name: app, image: {{{{ quote .Values.image }}}}, env: [{{name: MODE, {source}}}]}}"
        return f"""
apiVersion: apps/v1
kind: Deployment
metadata: {{name: web}}
spec:
  selector: {{matchLabels: {{app: web}}}}
  template:
    metadata: {{labels: {{app: web}}}}
    spec:
      containers:
      - {container}
"""

    stack.kubectl("patch", "lfenv", "integration", "--type=merge", "-p", '{"spec": {"drift": {"mode": "Off"}}}')
    stack.wait_for_phase(_deploy(stack, "1.0.0", workload("value: a")), "Succeeded")
    stack.cluster.kubectl("set", "env", "deployment/web", "MODE=b", "-n", f"{stack.name}-integration")
    reference = workload("valueFrom: {fieldRef: {fieldPath: metadata.name}}")
    stack.wait_for_phase(_deploy(stack, "1.1.0", reference), "Succeeded")
