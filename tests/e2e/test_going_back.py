"""In a guarded namespace: what an application writes stays, and a rollback gets past what cannot return."""

import base64
import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from lockflight.api import reasons
from tests.documents import ROOT
from tests.e2e.stack import IMAGE, Stack
from tests.e2e.test_replacing import PRODUCTION, _approve, _live
from tests.waiting import eventually

Object = dict[str, Any]


def _object(kind: str, name: str, **fields: Any) -> Object:
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, **fields}


def _job(*, broken: bool = False) -> Object:
    limits = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
    pod = {
        "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [{"name": "web", "image": IMAGE, "securityContext": limits}],
        "restartPolicy": "Never",
    }
    annotations = {"lockflight.dev/kwok-fail": "true"} if broken else {"build": "one"}
    spec = {"backoffLimit": 0, "template": {"metadata": {"annotations": annotations}, "spec": pod}}
    return _object("Job", "broken" if broken else "web", spec=spec) | {"apiVersion": "batch/v1"}


def _release(stack: Stack, version: str, *objects: Object, **spec: Any) -> str:
    def edit(folder: Path) -> None:
        shutil.rmtree(folder / "templates")
        (folder / "values.schema.json").unlink(missing_ok=True)
        shutil.copytree(ROOT / "tests/data/charts/objects/templates", folder / "templates")

    stack.chart(version, edit=edit)
    return stack.release(version, values={"objects": list(objects)}, **spec)


def _deploy(stack: Stack, release: str, phase: str = "Succeeded") -> Object:
    if release.endswith("-1.0.0"):
        change = stack.change("chg-first", release)
        stack.approve_plan(change)
    else:
        _approve(stack, release)
    return stack.wait_for_phase(stack.promote(release, "production"), phase)


def _roll_back(stack: Stack, to: str, undone: str) -> Object:
    change = {"name": f"chg-{undone}"}
    return stack.wait_for_phase(
        stack.promote(to, "production", name="back", action="Rollback", changeRequestRef=change), "Succeeded"
    )


def _message(status: Object) -> str:
    return str(next(each["message"] for each in status["conditions"] if each["type"] == "Succeeded"))


def _write(stack: Stack, kind: str, name: str, data: str, *options: str, person: str = "admin") -> None:
    """Always under the application's field manager."""

    def is_written() -> bool:
        arguments = ("patch", kind, name, "--field-manager=web", "-p", data, *options)
        try:
            stack.kubectl(*arguments, person=person, namespace=f"{stack.name}-production")
        except Exception:  # noqa: BLE001 - RBAC and the guard may not know yet that it is allowed
            return False
        return True

    eventually(is_written, f"{name} to be written")


def _keys(stack: Stack) -> Object:
    return {key: base64.b64decode(text).decode() for key, text in _live(stack, "secret", "session")["data"].items()}


@pytest.mark.usefixtures("incident_managers")
def test_the_keys_of_an_application_stay_and_those_of_a_person_are_drift(stack: Stack) -> None:
    stack.install(PRODUCTION)
    target, filled = f"{stack.name}-production", {"token": "t", "key": "k"}
    line = f"serviceaccount:{target}:web update secrets,configmaps"
    stack.kubectl("annotate", "namespace", target, f"lockflight.dev/guard-writers={line}")
    writers = (f"--serviceaccount={target}:web", "--group=lockflight-break-glass")
    stack.kubectl("create", "rolebinding", "writers", "--clusterrole=edit", *writers, namespace=target)
    secret, state = _object("Secret", "session", data={"token": ""}), _object("ConfigMap", "state", data={"a": "b"})
    _deploy(stack, _release(stack, "1.0.0", secret, state))
    as_web = f"--as=system:serviceaccount:{target}:web"
    _write(stack, "secret", "session", '{"stringData": {"token": "t", "key": "k"}}', as_web)
    _write(stack, "configmap", "state", '{"data": {"leader": "one"}}', as_web)

    # A back-out, which also replaces the Secret twice.
    other_type = secret | {"type": "example.com/session"}
    failing = _release(stack, "1.1.0", other_type, state, _job(broken=True), replace=["Secret/session"])
    assert _deploy(stack, failing, "RolledBack")["components"][0]["replaced"] == ["Secret/session"]
    assert (_keys(stack), _live(stack, "secret", "session")["type"]) == (filled, "Opaque")
    assert not [each for each in stack.objects("secrets", namespace=target) if "keys" in each["metadata"]["name"]]

    assert stack.lockflight("guard", "open", target, "--reason", "INC-1", person="ines").returncode == 0
    _write(stack, "secret", "session", '{"stringData": {"hand": "h", "made": "m"}}', person="gus")
    assert stack.lockflight("guard", "close", target, person="ines").returncode == 0
    release = _release(stack, "1.2.0", secret, state, _job())
    change = stack.change("chg-1.2.0", release)
    promotion = stack.promote(release, "production")
    stack.approve_plan(change)
    drift = stack.wait_for_gate(promotion, "Drift", reasons.DRIFT_DETECTED)
    assert ("/data/hand" in drift, "/data/key" in drift, "/data/token" in drift) == (True, False, False)

    eventually(lambda: stack.status("lfenv", "production").get("drift"), "the drift to be reported")
    removed = {"object": "Secret/session", "effect": "FieldsRemoved", "detail": "/data/hand, /data/made"}
    eventually(lambda: removed in stack.status("lfchg", change)["plans"][0].get("removals", []), "their removal")
    shown = " ".join(stack.lockflight("diff", change, person="alice").stdout.split())
    assert "Removes what others have added: Secret session (/data/hand, /data/made)" in shown
    accepted = stack.lockflight("drift", "accept", "--env", "production", "--change", change, "-y", person="jo")
    assert accepted.returncode == 0, accepted.stderr
    stack.wait_for_gate(promotion, "Drift", reasons.DRIFT_ACCEPTED)
    stack.approve_plan(change)
    stack.wait_for_phase(promotion, "Succeeded")
    assert (_keys(stack), _live(stack, "configmap", "state")["data"]) == (filled, {"a": "b", "leader": "one"})
    assert not [name for name in _live(stack, "secret", "session")["metadata"]["annotations"] if "glass" in name]


def test_a_claim_keeps_its_size_and_everything_else_goes_back(stack: Stack) -> None:
    def objects(size: str, edition: str, **more: Any) -> list[Object]:
        disk = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
        claim = _object("PersistentVolumeClaim", "data", spec=disk | {"storageClassName": stack.name})
        return [claim, _object("ConfigMap", "settings", data={"edition": edition}, **more)]

    def what_runs() -> tuple[str, str]:
        size = _live(stack, "pvc", "data")["spec"]["resources"]["requests"]["storage"]
        return size, _live(stack, "configmap", "settings")["data"]["edition"]

    growing = {"provisioner": "kubernetes.io/host-path", "allowVolumeExpansion": True}
    storage = _object("StorageClass", stack.name, **growing) | {"apiVersion": "storage.k8s.io/v1"}
    stack.kubectl("create", "-f", "-", stdin=json.dumps(storage))
    stack.install(PRODUCTION)
    first = _release(stack, "1.0.0", *objects("1Gi", "first"))
    _deploy(stack, first)

    failing = _release(stack, "1.1.0", *objects("2Gi", "second", immutable=True), _job(broken=True))
    status = _deploy(stack, failing, "RolledBack")
    assert _message(status).endswith("spec.resources.requests.storage (2Gi) of PersistentVolumeClaim data")
    assert (what_runs(), status["components"][0]["replaced"]) == (("2Gi", "first"), ["ConfigMap/settings"])

    too_small = _release(stack, "1.1.1", *objects("1Gi", "second"))
    _approve(stack, too_small)
    waiting = stack.promote(too_small, "production")
    stack.wait_for_gate(waiting, "Binding", "ImmutableField", words="(spec.resources.requests.storage)")
    assert stack.gate(waiting, "Drift")["outcome"] == "Passed"

    later = _release(stack, "1.2.0", *objects("3Gi", "third", immutable=True))
    _deploy(stack, later)
    # No volume grows here, and Kubernetes lets a claim return to any size above that of its volume.
    status = _roll_back(stack, first, later)
    kept = [{"object": "PersistentVolumeClaim/data", "field": "spec.resources.requests.storage", "value": "2Gi"}]
    assert (what_runs(), status["components"][0]["kept"]) == (("2Gi", "first"), kept)
    assert "(2Gi) of PersistentVolumeClaim data" in _message(status)
    stack.kubectl("delete", "storageclass", stack.name)
