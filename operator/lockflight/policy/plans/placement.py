"""Tells whether a chart puts an object into its target namespace, or into another one (a "further" namespace)."""

from collections.abc import Mapping
from typing import Any

from lockflight.api.address import namespace_in
from lockflight.policy.plans.hooks import name_of


def further_namespace(obj: Mapping[str, Any], target: str) -> str:
    """The namespace that the object names; empty for that of the address ``target``, and without ``target``."""
    namespace = str((obj.get("metadata") or {}).get("namespace") or "")
    return namespace if target and namespace != namespace_in(target) else ""


def qualified_name(obj: Mapping[str, Any], target: str) -> str:
    """The name of the object, or ``namespace/name`` in a further namespace."""
    name, namespace = name_of(obj), further_namespace(obj, target)
    return f"{namespace}/{name}" if namespace else name
