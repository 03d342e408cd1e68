"""Label selectors, as the API server applies them."""

import re
from collections.abc import Mapping
from typing import Any


def is_selected(obj: Mapping[str, Any], selector: str | None) -> bool:
    """Knows ``key``, ``!key``, ``key=value``, ``key in (…)``, and ``key notin (…)``."""
    if not selector:
        return True
    labels = obj["metadata"].get("labels") or {}
    return all(_holds(term, labels) for term in re.findall(r"(?:[^,(]|\([^)]*\))+", selector))


def _holds(term: str, labels: Mapping[str, str]) -> bool:
    if found := re.fullmatch(r"(\S+) (in|notin) \((.*)\)", term):
        return (labels.get(found[1]) in found[3].split(",")) == (found[2] == "in")
    key, equals, value = term.partition("=")
    return labels.get(key) == value if equals else (key.removeprefix("!") in labels) != key.startswith("!")
