"""A chart with a migration and with secret values in production, with the chart's rights and the guard."""

import json
from base64 import b64decode
from pathlib import Path

from tests.e2e.stack import Stack
from tests.external.gitops_tools.service import Service
from tests.external.gitops_tools.shop import artifacts, writers
from tests.external.gitops_tools.site import Site
from tests.waiting import eventually

_TEMPLATE = """\
{{- $known := (lookup "v1" "Secret" .Release.Namespace "db").data }}
apiVersion: v1
kind: Secret
metadata: {name: db}
data:
  generated: {{ $known.generated | default (randAlphaNum 24 | b64enc) }}
  given: {{ print .Values.password "-" .Chart.Version | b64enc }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: summary
  annotations: {checksum/secret: {{ sha256sum .Values.password }}}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: migrate
  annotations: {helm.sh/hook: "pre-install,pre-upgrade"}
spec:
  template:
    spec:
      restartPolicy: Never
      {{- include "app.pod" . | replace .Release.Name "default" | nindent 6 }}
      containers:
      - name: migrate
        {{- include "app.container" . | nindent 8 }}
"""


def _add_migration(chart: Path) -> None:
    (chart / "templates" / "migration.yaml").write_text(_TEMPLATE)
    (chart / "values.schema.json").unlink()


def test_it_is_deployed_rolled_back_and_corrected(site: Site, stack: Stack) -> None:
    service = Service(site, stack, "production")
    spec = {
        "promotesFrom": [],
        "deployer": {"type": service.type.value, "repository": service.repository},
        "changeControl": {"normal": {"approvals": [{"role": "cab", "count": 1}]}},
        "valuesFrom": [{"kind": "Secret", "name": "values"}],
        "drift": {"mode": "Correct", "interval": "1m"},
    }
    stack.install([{"name": "production", "tier": "Production", "spec": spec}])
    service.create_tool_objects(service.type)
    stack.kubectl("create", "secret", "generic", "values", "--from-literal=values.yaml=password: hunter2")
    deployer = f"lockflight:deployer:{service.target}"

    def data() -> dict[str, str]:
        found = stack.get("secrets", "db", service.target)
        return {key: b64decode(value).decode() for key, value in found["data"].items()}

    def migration() -> str:
        return str(stack.get("jobs", "migrate", service.target)["metadata"]["uid"])

    def deploy(version: str) -> str:
        stack.chart(version, edit=_add_migration)
        release, name = stack.release(version), f"chg-{version}"
        stack.change(name, release)
        stack.promote(release, "production", name=name, changeRequestRef={"name": name})
        stack.wait_for_phase(name, "Waiting")
        stack.approve(name, "alice")
        assert service.end_of(name) == "Succeeded", service.why(name)
        assert "Prepared" in service.actions(name)
        return artifacts(stack.status("lfpromo", name))["app"]

    first, installed, first_migration = deploy("1.0.0"), data(), migration()
    deploy("1.1.0")
    second_migration = migration()
    assert (data(), second_migration != first_migration) == (installed | {"given": "hunter2-1.1.0"}, True)

    covered = {"action": "Rollback", "changeRequestRef": {"name": "chg-1.1.0"}}
    stack.wait_for_phase(stack.promote(f"{stack.name}-1.0.0", "production", name="back", **covered), "Succeeded")
    assert (service.pinned(), data(), migration()) == (first, installed, second_migration)
    assert writers(site, service.target, "secrets") == {deployer}
    assert [each for each in stack.objects("lfchg") if each["spec"]["type"] == "Unauthorized"] == []
    assert stack.condition("lfenv", "production", "Drifted").get("status") != "True"
    assert "hunter2" not in json.dumps([stack.objects("lfpromo"), stack.objects("lfchg")])

    edit = ("patch", "secret", "db", "-p", '{"stringData": {"given": "edited"}}', f"--as={deployer}")
    stack.kubectl(*edit, namespace=service.target)
    eventually(lambda: data() == installed, "the Secret to be corrected", 180)
    eventually(lambda: service.history()[-1] == "deployed", "the correction to end")
    assert migration() == second_migration
    verified = stack.lockflight("audit", "verify", person="admin")
    assert verified.returncode == 0, verified.stdout
