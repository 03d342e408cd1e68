"""Defaults of a real API server are no differences."""

import json
from typing import Any

import pytest

from lockflight.devcluster.external import ClusterLike
from lockflight.policy.common.pointers import IgnoredFields
from lockflight.policy.targets.access.profiles import WORKLOAD_IDENTITY
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.manifest_comparison import (
    affects_pods,
    compare_with_manifests,
    confirmed_drift,
    possible_drift,
)
from tests.real import new_namespace

CONTAINER: dict[str, Any] = {
    "name": "app",
    "image": "registry.example/app:1",
    "env": [
        {"name": "EMPTY", "value": ""},
        {"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
        {"name": "CPU", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu"}}},
        {"name": "KEY", "valueFrom": {"secretKeyRef": {"name": "keys", "key": "a", "optional": False}}},
    ],
    "ports": [{"containerPort": 8080}],
    "lifecycle": {"postStart": {"httpGet": {"port": 8080}}, "preStop": {"tcpSocket": {"port": 8080}}},
    "livenessProbe": {"httpGet": {"port": 8080}},
    "securityContext": {"capabilities": {"drop": ["ALL"]}, "privileged": False},
    "volumeMounts": [
        {"name": "scratch", "mountPath": "/tmp", "readOnly": False},  # noqa: S108 - a path in a container
        {"name": "settings", "mountPath": "/etc/app", "readOnly": True},
    ],
}
VOLUMES: list[dict[str, Any]] = [
    {"name": "scratch", "emptyDir": {"sizeLimit": "1024Mi"}},
    {"name": "settings", "configMap": {"name": "app"}},
    {"name": "keys", "secret": {"secretName": "keys"}},
    {"name": "pod", "downwardAPI": {"items": [{"path": "name", "fieldRef": {"fieldPath": "metadata.name"}}]}},
    {"name": "token", "projected": {"sources": [{"serviceAccountToken": {"path": "token"}}]}},
    {"name": "host", "hostPath": {"path": "/var/log"}},
    {"name": "disk", "iscsi": {"targetPortal": "10.0.0.1", "iqn": "iqn.2026-12.example:disk", "lun": 0}},
    {"name": "claimed", "persistentVolumeClaim": {"claimName": "data"}},
    {
        "name": "own",
        "ephemeral": {
            "volumeClaimTemplate": {
                "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1024Mi"}}}
            }
        },
    },
]
POD = {"containers": [CONTAINER], "initContainers": [{"name": "init", "image": "a:1"}], "volumes": VOLUMES}
TEMPLATE = {"metadata": {"labels": {"app": "app"}}, "spec": POD}
SELECTED = {"selector": {"matchLabels": {"app": "app"}}, "template": TEMPLATE}
ONCE = {"template": {"spec": {**POD, "restartPolicy": "Never"}}}
RBAC = "rbac.authorization.k8s.io/v1"
MANIFESTS: list[dict[str, Any]] = [
    {"apiVersion": "apps/v1", "kind": "Deployment", "spec": SELECTED},
    {"apiVersion": "apps/v1", "kind": "DaemonSet", "spec": SELECTED},
    {"apiVersion": "apps/v1", "kind": "StatefulSet", "spec": {**SELECTED, "serviceName": "app"}},
    {"apiVersion": "batch/v1", "kind": "CronJob", "spec": {"schedule": "@daily", "jobTemplate": {"spec": ONCE}}},
    {"apiVersion": "v1", "kind": "ConfigMap", "data": {"scheme": "HTTP", "empty": ""}},
    {"apiVersion": "v1", "kind": "Secret", "stringData": {"a": "1"}},
    {"apiVersion": "v1", "kind": "Service", "spec": {"ports": [{"port": 80}], "publishNotReadyAddresses": False}},
    {"apiVersion": RBAC, "kind": "Role", "rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]},
    {
        "apiVersion": RBAC,
        "kind": "RoleBinding",
        "roleRef": {"kind": "Role", "name": "app"},
        "subjects": [{"kind": "Group", "name": "team"}, {"kind": "ServiceAccount", "name": "app"}],
    },
]


@pytest.mark.parametrize("manifest", MANIFESTS, ids=lambda manifest: manifest["kind"])
def test_defaults_set_by_the_api_server_are_no_difference(cluster: ClusterLike, manifest: dict[str, Any]) -> None:
    namespace = new_namespace(cluster)
    wanted = {**manifest, "metadata": {"name": "app"}}

    def applied() -> dict[str, Any]:
        command = ("apply", "--server-side", "--field-manager=helm", "--dry-run=server", "-o", "json", "-f", "-")
        found: dict[str, Any] = json.loads(cluster.kubectl("-n", namespace, *command, stdin=json.dumps(wanted)))
        return found

    live = applied()
    if affects_pods(wanted):
        assert (
            compare_with_manifests([wanted], {ref_of(wanted): live}, [], injected=(), additions=WORKLOAD_IDENTITY) == ()
        )
    if possible_drift(wanted, live, IgnoredFields(())):
        assert confirmed_drift(wanted, applied(), live, IgnoredFields(()), additions=WORKLOAD_IDENTITY) == ()
