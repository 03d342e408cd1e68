"""Reads nested objects within limits. The API server stores up to 10,000 levels, more than Python code can process."""

import json
import re
from collections.abc import Collection, Mapping
from typing import Any, Final

from pydantic_core import from_json

MOST_LEVELS: Final = 128
"""Objects with more levels are not read. The deepest CustomResourceDefinitions of public charts have about 60."""
MOST_VALUES_LEVELS: Final = 64
"""The limit for Helm values, Job templates and other free-form fields."""

METADATA: Final = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1"
METADATA_LIST: Final = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"
"""The media types with which the API server returns only the metadata of an object or a list."""

_ENVELOPE: Final = 2
"""Objects are nested two levels deep in a list, and one level deep in a watch event."""
_NOT_BRACKETS: Final = bytes(sorted(set(range(256)) - set(b"[]{}")))
_TOKEN: Final = re.compile(r'[\s,:]*("(?:[^"\\]|\\.)*"|[\[\]{}]|[^\s,:\[\]{}"]+)')


TOO_DEEP: Final = "lockflight.dev/too-deep"
"""Top-level field that marks an object as too deep in the result of ``read_json``. Nobody can set it on a real object,
because the API server drops unknown top-level fields."""


def read_json(text: str | bytes) -> Any:
    """``json.loads`` for responses of the API server. Raises ValueError if the text is not JSON.

    An object with more than MOST_LEVELS levels is reduced to its identity and the field TOO_DEEP, whether it is
    the response itself, part of a list, or in a watch event. All other objects are complete.
    """
    data = text.encode() if isinstance(text, str) else text
    if not is_shallow(data):
        return _read_deep(data.decode())
    try:
        return from_json(data)
    except ValueError:
        # It takes half as long again, but also reads half of a surrogate pair.
        return json.loads(data)


def at(value: Any, *path: str) -> Any:
    """The field at this path of keys; None if it is absent, or if something on the way is not an object."""
    for key in path:
        value = value.get(key) if isinstance(value, Mapping) else None
    return value


def text_at(value: Any, *path: str) -> str:
    """The field at this path as text; empty if it is absent."""
    return str(at(value, *path) or "")


def map_at(value: Any, *path: str) -> Mapping[str, Any]:
    """The object at this path; empty if it is absent, or of another type."""
    found = at(value, *path)
    return found if isinstance(found, Mapping) else {}


def list_at(value: Any, *path: str) -> list[Any]:
    """The list at this path; empty if it is absent, or of another type."""
    found = at(value, *path)
    return found if isinstance(found, list) else []


def maps_at(value: Any, *path: str) -> list[Mapping[str, Any]]:
    """The objects in the list at this path, without items of other types."""
    return [each for each in list_at(value, *path) if isinstance(each, Mapping)]


def annotation(obj: Mapping[str, Any], key: str) -> str:
    """An annotation of a Kubernetes object; empty if it is absent."""
    return text_at(obj, "metadata", "annotations", key)


def is_nested_deeper(value: Any, levels: int) -> bool:
    """Whether ``value`` has more than ``levels`` levels of objects and lists."""
    layer = [value]
    for _ in range(levels):
        layer = [member for each in layer for member in _members(each)]
        if not layer:
            return False
    return True


def _members(value: Any) -> Collection[Any]:
    """The objects and lists directly inside an object or list; none for a scalar."""
    members = value.values() if isinstance(value, dict) else value if isinstance(value, list) else ()
    return [member for member in members if isinstance(member, dict | list)]


def is_shallow(data: bytes) -> bool:
    """True: at most MOST_LEVELS levels. False: possibly more. Fast: does not loop over characters in Python."""
    brackets = data.translate(None, _NOT_BRACKETS)
    for _ in range(MOST_LEVELS):
        if not brackets:
            return True
        # Removes the innermost level. Brackets inside strings can leave a remainder.
        brackets = brackets.replace(b"{}", b"").replace(b"[]", b"")
    return not brackets


def _read_deep(text: str) -> Any:
    """Parses without recursion. Omits everything below MOST_LEVELS and replaces the objects that contained it."""
    root: list[Any] = []
    stack: list[Any] = [root]
    keys: list[str | None] = [None]
    skipped = 0
    incomplete: set[int] = set()
    position = 0
    while match := _TOKEN.match(text, position):
        position, part = match.end(), match[1]
        if part in "]}":
            if skipped:
                skipped -= 1
                continue
            if len(stack) == 1:
                raise ValueError(_NOT_JSON)
            stack.pop()
            keys.pop()
        elif part in "[{":
            if skipped or len(stack) > MOST_LEVELS + _ENVELOPE:
                skipped += 1
                incomplete.update(map(id, stack))
                continue
            opened: Any = {} if part == "{" else []
            _add(stack[-1], keys, opened)
            stack.append(opened)
            keys.append(None)
        elif not skipped:
            value = json.loads(part)
            if isinstance(stack[-1], dict) and keys[-1] is None:
                keys[-1] = value
            else:
                _add(stack[-1], keys, value)
    if len(stack) != 1 or len(root) != 1 or text[position:].strip():
        raise ValueError(_NOT_JSON)
    return _replaced(root[0], incomplete)


_NOT_JSON: Final = "the text is not JSON"


def _add(container: Any, keys: list[str | None], value: Any) -> None:
    if isinstance(container, dict):
        container[str(keys[-1])] = value
        keys[-1] = None
    else:
        container.append(value)


def _replaced(value: Any, incomplete: set[int]) -> Any:
    if id(value) not in incomplete or not isinstance(value, dict):
        return value
    if isinstance(value.get("items"), list):
        return {**value, "items": [_replaced(item, incomplete) for item in value["items"]]}
    if "type" in value and isinstance(value.get("object"), dict):
        return {**value, "object": _replaced(value["object"], incomplete)}
    return _identity(value)


def _identity(obj: Mapping[str, Any]) -> dict[str, Any]:
    metadata = obj.get("metadata")
    fields = metadata if isinstance(metadata, dict) else {}
    identity_fields = {key: value for key, value in fields.items() if isinstance(value, str | int)}
    return {key: obj[key] for key in ("apiVersion", "kind") if key in obj} | {
        "metadata": identity_fields,
        TOO_DEEP: True,
    }
