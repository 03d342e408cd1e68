"""Access to target namespaces, and data policy, on a real API server."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
import yaml

from lockflight.api.common import BREAK_GLASS_UNTIL_ANNOTATION
from lockflight.devcluster.state import CommandFailedError
from tests.e2e.clocked import MovableClock
from tests.e2e.stack import Stack, advance_until, eventually

pytestmark = pytest.mark.own_cluster

ACCESS = [{"level": "View", "subjects": [{"kind": "Group", "name": "auditors"}]}]
RULE = {"approvals": [{"role": "ecab"}], "ratify": {"approvals": [{"role": "cab", "count": 2}]}}
PRODUCTION: dict[str, Any] = {
    "promotesFrom": [],
    "changeControl": {"normal": {"approvals": [{"role": "cab", "count": 1}]}, "emergency": RULE},
    "access": ACCESS,
}
PEOPLE = {"approvers": {"cab": [{"kind": "Group", "name": "cab"}], "ecab": [{"kind": "Group", "name": "ecab"}]}}
READS = {
    "apiVersion": "batch/v1",
    "kind": "CronJob",
    "metadata": {"name": "{{ .Release.Name }}-report"},
    "spec": {
        "schedule": "0 0 1 1 *",
        "suspend": True,
        "jobTemplate": {
            "spec": {
                "template": {
                    "spec": {
                        "restartPolicy": "Never",
                        "containers": [
                            {
                                "name": "report",
                                "image": "{{ .Values.image }}",
                                "envFrom": [{"secretRef": {"name": "ledger"}}],
                            }
                        ],
                    }
                }
            }
        },
    },
}


def _may(stack: Stack, group: str, *what: str) -> bool:
    """Whether a user in that group may do this in production."""
    asked = ["auth", "can-i", *what, "--as=somebody", f"--as-group={group}"]
    try:
        return stack.kubectl(*asked, namespace=f"{stack.name}-production").strip() == "yes"
    except Exception:  # noqa: BLE001 - kubectl says no by its exit code
        return False


def _bindings(stack: Stack) -> dict[str, list[str]]:
    """The bindings that Lockflight created in production, with their subjects."""
    listed = stack.objects("rolebindings", labels="lockflight.dev/access", namespace=f"{stack.name}-production")
    return {o["metadata"]["name"]: [s["name"] for s in o.get("subjects", ())] for o in listed}


def test_forbidden_data_is_named_with_the_object_that_refers_to_it(stack: Stack) -> None:
    def reads_the_ledger(folder: Path) -> None:
        (folder / "templates" / "report.yaml").write_text(yaml.safe_dump(READS))

    stack.install([{"name": "integration", "tier": "Integration"}])
    target, label = f"{stack.name}-integration", "lockflight.dev/data-class"
    stack.kubectl("create", "secret", "generic", "ledger", namespace=target)
    stack.kubectl("label", "secret", "ledger", f"{label}=Production", namespace=target)
    stack.chart("1.0.0", edit=reads_the_ledger)
    promotion = f"{stack.release('1.0.0')}-integration"

    message = stack.wait_for_gate(promotion, "DataPolicy", "DataLabelNotAllowed")
    assert message.startswith(f"Secret ledger (CronJob {stack.name}-app-report, spec.jobTemplate.spec.template.spec.")
    assert "containers[report].envFrom[0].secretRef.name) is labeled Production" in message
    assert stack.deployed(target) == {}

    stack.kubectl("label", "--overwrite", "secret", "ledger", f"{label}=Anonymized", namespace=target)
    stack.wait_for_phase(promotion, "Succeeded")


def test_access_follows_the_spec_and_manual_access_closes_the_gate(stack: Stack, clock: MovableClock) -> None:
    stack.install([{"name": "production", "tier": "Production", "spec": PRODUCTION}], people=PEOPLE)
    target = f"{stack.name}-production"
    eventually(lambda: _may(stack, "auditors", "list", "pods"), "auditors to be let in")
    assert not _may(stack, "auditors", "get", "secrets")
    rows = eventually(lambda: stack.status("lfenv", "production").get("access"), "access to be shown")
    assert ("Group auditors", "View", False) in [(r["subject"], r["level"], r["foreign"]) for r in rows]

    # By hand, during an audit.
    stack.kubectl("create", "rolebinding", "by-hand", "--clusterrole=edit", "--group=e2e-auditors", namespace=target)
    promotion = stack.promote(stack.release("1.0.0"), "production")
    message = stack.wait_for_gate(promotion, "AccessLadder", "AccessAboveCeiling")
    assert f"Group e2e-auditors has Edit through RoleBinding by-hand in {target}" in message
    stack.kubectl("delete", "rolebinding", "by-hand", namespace=target)
    advance_until(clock, lambda: stack.gate(promotion, "AccessLadder").get("reason") == "Passed", "the gate to open")

    # What is deleted by hand is made again, what the spec names no more is taken away.
    stack.kubectl("delete", "rolebinding", "lockflight-access-view", namespace=target)
    advance_until(clock, lambda: "lockflight-access-view" in _bindings(stack), "the binding to be made again")
    patch = json.dumps({"spec": {"access": None}})
    stack.kubectl("patch", "lfenv", "production", "--type=merge", "-p", patch, person="petra")
    eventually(lambda: not _may(stack, "auditors", "list", "pods"), "auditors to be out")


def _let_firefighters_in(stack: Stack) -> None:
    stack.install([{"name": "production", "tier": "Production", "spec": PRODUCTION}], people=PEOPLE)
    subjects = [{"kind": "Group", "name": "firefighters"}]
    box = {"environment": "production", "level": "Edit", "duration": "10m", "subjects": subjects}
    stack.change(
        "chg-77",
        stack.release("1.0.0"),
        type="Emergency",
        incident={"id": "INC-77", "severity": "Sev1", "openedAt": "2026-01-01T00:00:00Z"},
        access=[box],
    )
    assert "lockflight-access-edit-chg-77" not in _bindings(stack)
    seen = stack.status("lfchg", "chg-77")["planDigest"]
    stack.append("erin", "lfchg", "chg-77", "approvals", {"role": "ecab", "decision": "Approved", "planDigest": seen})
    eventually(lambda: "lockflight-access-edit-chg-77" in _bindings(stack), "firefighters to be let in")


def _recorded(stack: Stack) -> set[str]:
    records = stack.objects("lfaudit", labels=f"lockflight.dev/stack={stack.name}", namespace="lockflight-system")
    return {record["spec"]["action"] for record in records}


@contextmanager
def _refusing_records(stack: Stack) -> Iterator[None]:
    """The API server refuses all audit records and changes, and, to show when that has begun, a ConfigMap."""
    head = {"apiVersion": "admissionregistration.k8s.io/v1", "metadata": {"name": "outage"}}
    rules = [
        {"apiGroups": ["lockflight.dev"], "resources": ["auditrecords", "changerequests"]},
        {"apiGroups": [""], "resources": ["configmaps"], "resourceNames": ["probe"]},
    ]
    matched = {"resourceRules": [{**each, "apiVersions": ["*"], "operations": ["CREATE"]} for each in rules]}
    policy = {"matchConstraints": matched, "validations": [{"expression": "false"}]}
    binding = {"policyName": "outage", "validationActions": ["Deny"]}
    objects = yaml.safe_dump_all(
        [
            {**head, "kind": "ValidatingAdmissionPolicy", "spec": policy},
            {**head, "kind": "ValidatingAdmissionPolicyBinding", "spec": binding},
        ]
    )

    def has_begun() -> bool:
        try:
            stack.kubectl("create", "configmap", "probe", "--dry-run=server")
        except CommandFailedError:
            return True
        return False

    stack.kubectl("create", "-f", "-", stdin=objects)
    try:
        eventually(has_begun, "the API server to refuse records")
        yield
    finally:
        stack.kubectl("delete", "-f", "-", stdin=objects)


def test_an_approved_emergency_grants_temporary_access(stack: Stack, clock: MovableClock) -> None:
    _let_firefighters_in(stack)
    clock.move_to(clock.now() + timedelta(minutes=10))
    eventually(lambda: "lockflight-access-edit-chg-77" not in _bindings(stack), "the time to be over")
    eventually(lambda: {"AccessGranted", "AccessEnded"} <= _recorded(stack), "both to be on record")


@pytest.mark.usefixtures("incident_managers")
def test_access_ends_while_nothing_can_be_recorded(stack: Stack, clock: MovableClock) -> None:
    target, ends = f"{stack.name}-production", {"AccessEnded", "GuardOpened", "GuardClosed"}
    _let_firefighters_in(stack)
    eventually(lambda: "AccessGranted" in _recorded(stack), "the access to be on record")
    with _refusing_records(stack):
        opened = stack.lockflight("guard", "open", target, "--reason", "INC-77", "--for", "3h", person="ines")
        assert opened.returncode == 0, opened.stderr
        clock.move_to(clock.now() + timedelta(hours=4))
        advance_until(
            clock,
            lambda: BREAK_GLASS_UNTIL_ANNOTATION not in stack.get("namespace", target)["metadata"]["annotations"],
            "the guard to close",
        )
        advance_until(clock, lambda: _bindings(stack).get("lockflight-access-edit-chg-77") == [], "the access to end")
        assert not ends & _recorded(stack)
    advance_until(clock, lambda: ends <= _recorded(stack), "all of it to be on record")
    eventually(lambda: "lockflight-access-edit-chg-77" not in _bindings(stack), "the empty binding to go")
