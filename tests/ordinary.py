"""Programs of ordinary clusters: the objects in tests/data/clusters and tests/data/programs."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

_DATA = Path(__file__).with_name("data")
FILES = sorted([*(_DATA / "clusters").glob("*.yaml"), *(_DATA / "programs").glob("*.yaml")])
CLUSTERS = tuple(file.stem for file in FILES if file.parent.name == "clusters")
PROGRAMS = tuple(file.stem for file in FILES if file.parent.name == "programs")

# Roles that every API server creates, as far as the files refer to them.
_DEFAULT_ROLES: dict[str, list[dict[str, Any]]] = {
    "cluster-admin": [{"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]}],
    "system:kubelet-api-admin": [{"apiGroups": [""], "resources": ["nodes/proxy"], "verbs": ["*"]}],
    "system:node": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["create", "delete"]}],
}


def objects(*names: str) -> Iterator[dict[str, Any]]:
    """Namespaces, service accounts, and RBAC of the clusters and programs ``names``, by default of all."""
    for file in FILES:
        if not names or file.stem in names:
            yield from yaml.load_all(file.read_text(), yaml.CSafeLoader)


def rbac(*names: str) -> dict[tuple[str, str, str], dict[str, Any]]:
    """Roles and bindings by namespace, kind and name, with the roles that every cluster has."""
    roles = ({"kind": "ClusterRole", "metadata": {"name": n}, "rules": rules} for n, rules in _DEFAULT_ROLES.items())
    found = [*roles, *(obj for obj in objects(*names) if obj["apiVersion"].startswith("rbac."))]
    return {(obj["metadata"].get("namespace", ""), obj["kind"], obj["metadata"]["name"]): obj for obj in found}
