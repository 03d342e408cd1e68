"""Reads values files like Helm, and writes values so that Helm reads them unchanged."""

import codecs
import json
import re
from collections.abc import Mapping
from typing import Any, Final

from lockflight.policy.plans.yaml import Budget, YamlError, read_documents

_ENCODINGS: Final = (
    (codecs.BOM_UTF8, "utf-8-sig"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
_SPECIAL_IN_YAML: Final = re.compile("[\x7f-\x9f\u2028\u2029\ufeff\ufffe\uffff]")
"""JSON allows these characters in a string. YAML refuses them, or takes them for line breaks."""
_INVISIBLE: Final = (
    (re.compile(r"^ *\t"), "it is indented with a tab: use spaces"),
    (re.compile("^[ -]*\xa0|^[^:#]*:\xa0"), "it has a no-break space, as in text from a web page: use a normal space"),
)
_MAX_SIMPLE_KEY: Final = 1000
"""YAML looks for the colon after a key within 1024 characters, unless a question mark announces the key."""


class NotAMappingError(YamlError):
    """A document of a values file is a list or a single value."""


class InvisibleCauseError(YamlError):
    """The cause cannot be seen in an editor. The message quotes nothing."""


def read_values_file(content: str | bytes, budget: Budget | None = None) -> dict[str, Any]:
    """The values of all documents, merged in order. An empty file has none. Raises YamlError."""
    text = decode_text(content)
    try:
        documents = list(read_documents(text, budget, any_tag=True))
    except YamlError as error:
        raise _invisible_cause(text, error) or error from None
    values: dict[str, Any] = {}
    for document in documents:
        if isinstance(document, dict):
            values = merge_values(values, document)
        elif document is not None:
            msg = f"values must be a mapping, not {type(document).__name__}"
            raise NotAMappingError(msg)
    return values


def _invisible_cause(text: str, error: YamlError) -> InvisibleCauseError | None:
    """Looks at the line of the error and the one before, because the parser may notice it late."""
    if error.line is None or error.limit:
        return None
    lines = text.split("\n")[: error.line]
    for number, line in list(enumerate(lines, 1))[-2:]:
        for pattern, message in _INVISIBLE:
            if pattern.search(line):
                return InvisibleCauseError(message, number)
    return None


def decode_text(content: str | bytes) -> str:
    """A file in UTF-8 or UTF-16 as text. It ends with a line break, which Helm adds, too. Raises YamlError."""
    if isinstance(content, bytes):
        encoding = next((name for mark, name in _ENCODINGS if content.startswith(mark)), "utf-8")
        try:
            content = content.decode(encoding)
        except UnicodeDecodeError as error:
            msg = "it is not text in UTF-8 or UTF-16: save it as UTF-8"
            raise InvisibleCauseError(msg, error.object.count(b"\n", 0, error.start) + 1) from None
    return content.removeprefix("\ufeff").removesuffix("\n") + "\n"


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
