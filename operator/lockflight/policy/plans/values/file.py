"""Reads values files like Helm, and writes values so that Helm reads them unchanged."""

import json
import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

from lockflight.policy.common.typed_file import Document, read_yaml
from lockflight.policy.common.yaml import Budget, YamlError

PRINTED_WITH_EXPONENT: Final = 1_000_000
"""From here on, a template prints a number from a values file as 1e+06."""
_SPECIAL_IN_YAML: Final = re.compile("[\x7f-\x9f\u2028\u2029\ufeff\ufffe\uffff]")
"""JSON allows these characters in a string. YAML refuses them, or takes them for line breaks."""
_MAX_SIMPLE_KEY: Final = 1000
"""YAML looks for the colon after a key within 1024 characters, unless a question mark announces the key."""


class NotAMappingError(YamlError):
    """A document of a values file is a list or a single value."""


def read_values_file(content: str | bytes, budget: Budget | None = None) -> dict[str, Any]:
    """The values of all documents, merged in order. An empty file has none. Raises YamlError."""
    return values_in(read_yaml(content, budget, any_tag=True))


def values_in(documents: Iterable[Document]) -> dict[str, Any]:
    """Return the merged values of documents that were already read. Raises NotAMappingError."""
    values: dict[str, Any] = {}
    for document in documents:
        if isinstance(document.value, dict):
            values = merge_values(values, document.value)
        elif document.value is not None:
            msg = f"values must be a mapping, not {type(document.value).__name__}"
            raise NotAMappingError(msg)
    return values


def merge_values(low: Mapping[str, Any], high: Mapping[str, Any]) -> dict[str, Any]:
    """Merge ``high`` over ``low`` as Helm does: objects are merged, everything else is replaced.

    Null values are kept, because Helm uses them to remove a chart's default.
    """
    merged = dict(low)
    for key, value in high.items():
        before = merged.get(key)
        merged[key] = (
            merge_values(before, value) if isinstance(before, Mapping) and isinstance(value, Mapping) else value
        )
    return merged


def write_values_file(values: Mapping[str, Any]) -> bytes:
    """The values as a file for Helm. Plain JSON would not do, because Helm reads it as YAML.

    YAML has no escapes for surrogate pairs, which ``json.dumps`` writes for emoji.
    """
    return _SPECIAL_IN_YAML.sub(lambda match: f"\\u{ord(match[0]):04x}", _flow(values)).encode() + b"\n"


def _flow(value: Any) -> str:
    if isinstance(value, Mapping):
        return "{" + ", ".join(f"{_key(key)}: {_flow(member)}" for key, member in value.items()) + "}"
    if isinstance(value, list | tuple):
        return "[" + ", ".join(map(_flow, value)) + "]"
    return json.dumps(value, ensure_ascii=False)


def _key(key: str) -> str:
    is_long = len(json.dumps(key)) + 5 * key.count("\x7f") > _MAX_SIMPLE_KEY
    return f"? {_flow(key)} " if is_long else _flow(key)
