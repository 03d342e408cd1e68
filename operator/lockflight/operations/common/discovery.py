"""Reads the operator's namespace and a person's stacks from that person's own permissions.

Most people may list neither namespaces nor Deployments, but everybody may ask for a SelfSubjectRulesReview. So the
charts put these names into rules that permit nothing. They are hints where to look.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from lockflight.api.common import GROUP

DEFAULT_ROOT: Final = "lockflight-system"

STACKS: Final = "stacks"
"""A resource that only exists in RBAC. The chart lockflight-stack grants it by name in the operator's namespace."""

ROOT_PATH: Final = f"/{GROUP}/operator-namespace/"
"""A path that only exists in RBAC. Outside of the default namespace, the operator's chart grants it to everybody."""

RulesReview = Mapping[str, Any]


def root_in(review: RulesReview) -> str:
    """The operator's namespace, from a review in the default one, which need not exist."""
    rules = review.get("status", {}).get("nonResourceRules") or ()
    paths = (path for rule in rules for path in rule.get("nonResourceURLs") or ())
    names = {path.removeprefix(ROOT_PATH) for path in paths if path.startswith(ROOT_PATH)}
    return names.pop() if len(names) == 1 else DEFAULT_ROOT


def stacks_in(review: RulesReview) -> list[str]:
    """The stacks that name the person, from a review in the operator's namespace."""
    named = (rule for rule in _own_rules(review) if STACKS in rule.get("resources", ()))
    return sorted({name for rule in named for name in rule.get("resourceNames", ())})


def has_rights(review: RulesReview) -> bool:
    """Whether the person may do anything with Lockflight's objects in the namespace of the review."""
    return any(_own_rules(review))


def _own_rules(review: RulesReview) -> Iterator[Mapping[str, Any]]:
    rules = review.get("status", {}).get("resourceRules") or ()
    return (rule for rule in rules if GROUP in rule.get("apiGroups", ()))
