"""A stack with one guarded environment, whose application has a canary."""

import hashlib
import shutil
import subprocess
from pathlib import Path
from typing import Any

import yaml

from tests.documents import ROOT
from tests.e2e.stack import Stack
from tests.external.canary_tools.programs import BUILT
from tests.waiting import eventually

CHANGE_CONTROL = {"normal": {"approvals": [{"role": "cab", "count": 1}]}, "emergency": {"approvals": [{"role": "cab"}]}}
INCIDENT = {"id": "INC-7", "severity": "Sev1", "openedAt": "2020-01-01T00:00:00Z"}
MANUAL_PAUSE = {"laterSteps": [{"setWeight": 50}, {"pause": {}}]}
LONG = {"steps": 90, "laterSteps": [{"setWeight": 50}, {"pause": {"duration": "1h"}}]}
_FINAL = ("Succeeded", "RolledBack", "Failed", "Aborted", "Rejected")


def image(version: str) -> str:
    """The image of a version. No node pulls it."""
    return f"registry.example/web@sha256:{hashlib.sha256(version.encode()).hexdigest()}"


def documented(key: str) -> dict[str, Any]:
    """The YAML in docs/canaries.md that begins with this key."""
    blocks = (ROOT / "docs/canaries.md").read_text().split("```yaml\n")[1:]
    return next(yaml.safe_load(each.partition("```")[0]) for each in blocks if each.startswith(f"{key}:"))


def deployer_rights() -> dict[str, Any]:
    """Values for the stack's chart: the documented rules, and one for Istio's routes."""
    routes = {"apiGroups": ["networking.istio.io"], "resources": ["virtualservices"]}
    rules = documented("deployer")["deployer"]["extraRules"]
    return {"deployer": {"extraRules": [*rules, {**routes, "verbs": rules[0]["verbs"]}]}}


class Shop:
    """Quinn decides about canaries, and Ines operates the namespace."""

    def __init__(self, stack: Stack, kind: str, prometheus: str) -> None:
        self.stack, self.kind, self.namespace = stack, kind, f"{stack.name}-production"
        self.values: dict[str, object] = {"kind": kind, "prometheus": prometheus}
        self.rollback_plan: dict[str, object] = {"strategy": "HelmRollback"}

    def install(self, **environment: object) -> None:
        operations = {"level": "Operate", "purpose": "Operations", "subjects": [{"kind": "Group", "name": "incident"}]}
        spec = {"promotesFrom": [], "changeControl": CHANGE_CONTROL, "access": [operations], **environment}
        self.stack.install(
            [{"name": "production", "tier": "Production", "spec": spec}],
            people={"attesters": {"canary": [{"kind": "Group", "name": "qa"}]}},
            values=deployer_rights(),
        )

    def deploy(self, version: str, *, emergency: bool = False, **values: object) -> str:
        """Release, approve, and promote a version. Returns the promotion."""
        return self.promote(self.release(version, **values), emergency=emergency)

    def release(self, version: str, **values: object) -> str:
        """Push the chart, and create its Release."""
        self.stack.chart(version, edit=_use_own_templates)
        return self.stack.release(version, values={**self.values, "image": image(version), **values})

    def promote(self, release: str, *, emergency: bool = False) -> str:
        """Approve and promote a release. Returns the promotion."""
        is_first = not self.stack.objects("lfpromo")
        spec: dict[str, Any] = {"rollbackPlan": {"strategy": "Uninstall"} if is_first else self.rollback_plan}
        spec |= {"type": "Emergency", "incident": INCIDENT} if emergency else {}
        self.stack.approve(self.stack.change(release, release, **spec), "alice")
        return self.stack.promote(release, "production")

    def ends(self, promotion: str) -> tuple[str, str]:
        """Wait for the end of a promotion. Returns its phase and message."""
        self._wait(promotion, lambda status: status.get("phase") in _FINAL)
        message = self.stack.condition("lfpromo", promotion, "Succeeded")["message"]
        return self.stack.status("lfpromo", promotion)["phase"], message

    def succeeds(self, promotion: str) -> None:
        phase, message = self.ends(promotion)
        assert phase == "Succeeded", message

    def canary(self, promotion: str, **wanted: object) -> dict[str, Any]:
        """Wait until the status of the canary has these fields, and return it."""
        return self._wait(promotion, lambda status: wanted.items() <= status.get("canaries", [{}])[0].items())[
            "canaries"
        ][0]

    def _wait(self, promotion: str, holds: Any) -> dict[str, Any]:
        def read() -> dict[str, Any] | None:
            status = self.stack.status("lfpromo", promotion)
            if holds(status):
                return status
            assert status.get("phase") not in _FINAL, status["conditions"]
            return None

        try:
            return eventually(read, f"promotion {promotion}")
        except AssertionError as error:
            status = self.stack.status("lfpromo", promotion)
            msg = f"{error}: {status.get('waitsFor')}; {status.get('canaries')}"
            raise AssertionError(msg) from None

    def live(self, resource: str, name: str = "web") -> dict[str, Any]:
        return yaml.safe_load(self.stack.kubectl("get", resource, name, "-o", "json", namespace=self.namespace))

    def serves(self) -> str:
        """The one image that gets traffic."""
        service = self.live("service", "web" if self.kind == "Flagger" else "stable")
        selector = ",".join(f"{key}={value}" for key, value in service["spec"]["selector"].items())
        pods = self.stack.objects("pods", labels=selector, namespace=self.namespace)
        if self.kind != "WorkloadRef":
            routes = self.live("virtualservice")["spec"]["http"][0]["route"]
            assert [route.get("weight", 0) for route in routes] == [100, 0]
        (found,) = {pod["spec"]["containers"][0]["image"] for pod in pods if "deletionTimestamp" not in pod["metadata"]}
        return found

    def plugin(self, *arguments: str, person: str) -> subprocess.CompletedProcess[str]:
        """Run kubectl argo rollouts."""
        command = [str(BUILT / "kubectl-argo-rollouts"), *arguments, "-n", self.namespace]
        command += ["--kubeconfig", str(self.stack.cluster.kubeconfig(person))]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def records(self, promotion: str, action: str) -> list[dict[str, Any]]:
        """The audit records of a promotion."""
        specs = (each["spec"] for each in self.stack.objects("auditrecords", namespace="lockflight-system"))
        return [spec for spec in specs if (spec["subject"]["name"], spec["action"]) == (promotion, action)]


def _use_own_templates(chart: Path) -> None:
    own = Path(__file__).with_name("chart")
    shutil.rmtree(chart / "templates")
    (chart / "values.schema.json").unlink()
    shutil.copytree(own / "templates", chart / "templates")
    shutil.copy(own / "values.yaml", chart)
