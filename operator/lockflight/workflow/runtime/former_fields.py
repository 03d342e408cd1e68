"""For compatibility only: fields that ``Deps`` had before its state got owners. Nothing in Lockflight uses them."""

from collections.abc import Callable
from functools import wraps
from inspect import Parameter, signature
from typing import Any, Final, TypeVar

from lockflight.api.former_arguments import with_former_order
from lockflight.workflow.runtime.state import Executions

T = TypeVar("T")

_MOVED: Final = {
    "running_promotions": "executions._running",
    "busy_targets": "executions._holders",
    "drift_checks": "drift._checks",
    "live_differences": "drift._differences",
    "unauthorized_findings": "drift._findings",
    "applied_objects": "comparisons._applied",
    "compare_first": "comparisons._urgent",
    "comparison_requested": "comparisons.requested",
    "cluster_rbac": "rbac._clusters",
    "namespace_rbac": "rbac._namespaces",
    "all_namespaced_rbac": "rbac._hub",
    "access_holders": "rbac._holders",
    "reading_rbac": "rbac._reading",
    "last_snapshots": "last_seen._snapshots",
    "data_classes": "last_seen._data_classes",
    "guard_states": "last_seen._guards",
    "cluster_tests": "last_seen._cluster_tests",
    "promotable_inputs": "checked._promotable",
    "configuration_inputs": "checked._configuration",
    "value_sources_read_at": "checked._sources_read_at",
    "access_inputs": "checked._access",
}
_FORMER_ORDER: Final = (
    "last_snapshots",
    "cluster_tests",
    "running_promotions",
    "applied_objects",
    "unauthorized_findings",
    "promotable_inputs",
    "configuration_inputs",
    "value_sources_read_at",
    "live_differences",
    "drift_checks",
    "compare_first",
    "comparison_requested",
    "data_classes",
    "guard_states",
    "cluster_rbac",
    "namespace_rbac",
    "all_namespaced_rbac",
    "reading_rbac",
    "access_inputs",
    "access_holders",
    "process_key",
    "busy_targets",
)
"""The positional arguments after ``self_test`` in commit 77e34312."""


def _forward(owner: str, attribute: str) -> property:
    return property(
        lambda deps: getattr(getattr(deps, owner), attribute),
        lambda deps, value: setattr(getattr(deps, owner), attribute, value),
    )


def with_former_fields(cls: type[T]) -> type[T]:
    """Let the former fields be read, assigned, and passed to the constructor by name or by position."""
    initialize: Callable[..., None] = cls.__init__

    @wraps(initialize)
    def initialize_with_former(self: T, *arguments: Any, **named: Any) -> None:
        former = {name: named.pop(name) for name in _MOVED.keys() & named.keys()}
        initialize(self, *arguments, **named)
        for name, value in former.items():
            setattr(self, name, value)

    today = signature(initialize)
    by_name = (Parameter(name, Parameter.KEYWORD_ONLY, default=...) for name in _MOVED)
    vars(initialize_with_former)["__signature__"] = today.replace(parameters=[*today.parameters.values(), *by_name])

    members = {name: _forward(*path.split(".")) for name, path in _MOVED.items()}
    for name, member in {**members, "__init__": initialize_with_former}.items():
        setattr(cls, name, member)
    return with_former_order("self_test", _FORMER_ORDER, lambda rest: not isinstance(rest[0], Executions))(cls)
