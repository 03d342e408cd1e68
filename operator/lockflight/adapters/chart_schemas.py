"""Finds the external documents that a chart's ``values.schema.json`` refers to, so that such a chart can be refused.

Helm would download them, or read them from the operator's disk, to check values. This file follows Helm's library,
github.com/santhosh-tekuri/jsonschema. Whatever is in doubt counts as external.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import unquote, urljoin

_REFERENCES: Final = ("$ref", "$dynamicRef", "$recursiveRef")
_LATEST: Final = 2020
_FIRST_WITH_DEFS: Final = 2019
_FIRST_WITH_DOLLAR_ID: Final = 6
_DIALECTS: Final = {
    f"{scheme}://json-schema.org/{path}": draft
    for scheme in ("http", "https")
    for path, draft in (
        ("schema", _LATEST),
        ("draft/2020-12/schema", 2020),
        ("draft/2019-09/schema", 2019),
        ("draft-07/schema", 7),
        ("draft-06/schema", 6),
        ("draft-04/schema", 4),
    )
}
_VOCABULARY: Final = re.compile(
    r"https?://json-schema\.org/draft/((2019-09|2020-12)/meta/(applicator|content|core|meta-data|validation)"
    r"|2019-09/meta/format|2020-12/meta/(format-annotation|format-assertion|unevaluated))"
)
_SUBSCHEMAS: Final = {
    **dict.fromkeys(("not", "allOf", "anyOf", "oneOf", "additionalProperties", "items", "additionalItems"), 4),
    **dict.fromkeys(("propertyNames", "contains"), 6),
    **dict.fromkeys(("if", "then", "else"), 7),
    **dict.fromkeys(("unevaluatedProperties", "unevaluatedItems", "contentSchema"), 2019),
    "prefixItems": 2020,
}
"""Keywords with a schema or a list of them, and the first draft that has each."""
_LISTS: Final = frozenset({"allOf", "anyOf", "oneOf", "items", "prefixItems"})
_NAMED_SUBSCHEMAS: Final = {
    **dict.fromkeys(("definitions", "properties", "patternProperties", "dependencies"), 4),
    **dict.fromkeys(("$defs", "dependentSchemas"), 2019),
}
_OWN_ADDRESS: Final = "file:///values.schema.json"
_SEGMENT: Final = r"[\w~-][\w.~-]*"
_PLAIN_ADDRESS: Final = re.compile(rf"(https?://[\w.-]+(:\d+)?/|\./)?{_SEGMENT}(/{_SEGMENT})*", re.ASCII)
"""Addresses that Go and Python resolve in the same way."""
_MAX_ADDRESS: Final = 1024


@dataclass(frozen=True, slots=True)
class _Resource:
    """The schema itself, or a part of it with an ID. ``address`` is None if it is in doubt."""

    root: Any
    address: str | None
    draft: int


def external_references(schema: Any) -> list[str]:
    """The addresses in a schema that are neither part of it nor built into Helm, without duplicates."""
    parts = list(_subschemas(schema, _Resource(schema, _OWN_ADDRESS, _LATEST)))
    known = {id(part) for part, _ in parts}
    bundled = {resource.address: resource.root for _, resource in parts if resource.address} | {_OWN_ADDRESS: schema}
    external: list[str] = []
    leaves_subschemas = False
    for part, resource in parts:
        for key, reference in _references(part):
            address, _, fragment = reference.partition("#")
            root = bundled.get(_resolve(resource.address, address) or "") if address else resource.root
            if key != "$schema" and root is not None:
                leaves_subschemas = leaves_subschemas or not _is_subschema(root, fragment, known)
            elif not _is_built_in(address):
                external.append(reference)
    if leaves_subschemas:
        # A pointer can make a schema of anything, even of an example.
        others = [part for part in _objects(schema) if id(part) not in known]
        if any(_has_identifier(part) and known.intersection(map(id, part.values())) for part in others):
            # Even of the list of properties, whose ID then changes the addresses in it.
            others = list(_objects(schema))
        references = (reference for part in others for _, reference in _references(part))
        external += [reference for reference in references if not _is_built_in(reference.partition("#")[0])]
    return list(dict.fromkeys(external))


def _references(schema: dict[str, Any]) -> Iterator[tuple[str, str]]:
    return ((key, schema[key]) for key in ("$schema", *_REFERENCES) if isinstance(schema.get(key), str))


def _is_built_in(address: str) -> bool:
    """Whether Helm resolves the address without I/O: it has the dialects, and a URN allows everything."""
    return not address or address in _DIALECTS or address.startswith("urn:") or bool(_VOCABULARY.fullmatch(address))


def _subschemas(schema: Any, resource: _Resource) -> Iterator[tuple[dict[str, Any], _Resource]]:
    """The schema and all schemas in it, each with the resource that it belongs to."""
    if not isinstance(schema, dict):
        return
    resource = _resource_of(schema, resource)
    yield schema, resource
    for key, member in schema.items():
        children: Any = ()
        if _SUBSCHEMAS.get(key, _LATEST + 1) <= resource.draft:
            children = member if isinstance(member, list) and key in _LISTS else (member,)
        elif _NAMED_SUBSCHEMAS.get(key, _LATEST + 1) <= resource.draft and isinstance(member, dict):
            children = member.values()
        for child in children:
            yield from _subschemas(child, resource)


def _resource_of(schema: dict[str, Any], parent: _Resource) -> _Resource:
    """Return the resource that the schema belongs to. ``$schema`` counts only at the root and next to an ID."""
    dialect = schema.get("$schema")
    draft = parent.draft
    if isinstance(dialect, str):
        address = dialect.partition("#")[0]
        draft = int(year[1]) if (year := re.search(r"/draft/(2019|2020)-", address)) else _DIALECTS.get(address, draft)
    identifier = _identifier(schema, draft)
    if not identifier and schema is not parent.root:
        draft = parent.draft
        identifier = _identifier(schema, draft)
    if identifier:
        return _Resource(schema, _resolve(parent.address, identifier), draft)
    return _Resource(schema, parent.address, draft) if schema is parent.root else parent


def _has_identifier(schema: dict[str, Any]) -> bool:
    return isinstance(schema.get("$id"), str) or isinstance(schema.get("id"), str)


def _identifier(schema: dict[str, Any], draft: int) -> str:
    identifier = schema.get("$id" if draft >= _FIRST_WITH_DOLLAR_ID else "id")
    is_ignored = draft < _FIRST_WITH_DEFS and "$ref" in schema
    return identifier.partition("#")[0] if isinstance(identifier, str) and not is_ignored else ""


def _resolve(base: str | None, address: str) -> str | None:
    if len(address) + len(base or "") > _MAX_ADDRESS or not _PLAIN_ADDRESS.fullmatch(address):
        return None
    if "://" in address:
        return address
    return urljoin(base, address) if base else None


def _is_subschema(root: Any, fragment: str, known: set[int]) -> bool:
    """Whether a fragment leads to something that was searched as a schema."""
    pointer = unquote(fragment)
    target = root
    # Other fragments are anchors, which only schemas have.
    for segment in pointer.split("/")[1:] if pointer.startswith("/") else ():
        key = segment.replace("~1", "/").replace("~0", "~")
        members = {str(index): item for index, item in enumerate(target[:1000])} if isinstance(target, list) else target
        target = members.get(key) if isinstance(members, dict) else None
    return id(target) in known or isinstance(target, bool)


def _objects(value: Any) -> Iterator[dict[str, Any]]:
    if isinstance(value, dict):
        yield value
    if isinstance(value, dict | list):
        for member in value.values() if isinstance(value, dict) else value:
            yield from _objects(member)
