"""Validates an object against its CRD, as the API server does when kubectl creates it.

A validator for JSON Schema knows neither pruning, nor the keys of lists, nor rules, and its messages name no remedy.
"""

import json
import re
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, date, datetime
from difflib import get_close_matches
from functools import cache
from typing import Any, Final

import yaml
from cel import stdlib
from cel.cel import Context, evaluate

from lockflight.api.common import GROUP, Manifest
from lockflight.api.kinds import BY_NAME
from lockflight.assets import asset
from lockflight.operations.common.objects import pattern_advice

_Schema = Mapping[str, Any]

_TYPES: Final[Mapping[str, tuple[tuple[type, ...], str]]] = {
    "array": ((list,), "a list"),
    "boolean": ((bool,), "true or false"),
    "integer": ((int,), "a whole number"),
    "number": ((int, float), "a number"),
    "object": ((dict,), "an object"),
    "string": ((str,), "text"),
}
_LIMITS: Final = (
    ("minimum", "maximum", "it is"),
    ("minLength", "maxLength", "its length is"),
    ("minItems", "maxItems", "the number of its entries is"),
    ("minProperties", "maxProperties", "the number of its entries is"),
)
_TIME_FORMATS: Final[Mapping[str, type[date]]] = {"date": date, "date-time": datetime}

_TEXT: Final = {"type": "string"}
_DNS_LABEL: Final = "[a-z0-9]([-a-z0-9]*[a-z0-9])?"
_DNS_NAME: Final = rf"{_DNS_LABEL}(\.{_DNS_LABEL})*"
_LABEL: Final = "[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?"
_KEY: Final = f"^({_DNS_NAME}/)?{_LABEL}$"
_UNCHECKED_METADATA: Final = (
    "creationTimestamp", "deletionGracePeriodSeconds", "deletionTimestamp", "generateName", "generation",
    "managedFields", "ownerReferences", "resourceVersion", "selfLink", "uid",
)  # fmt: skip
_METADATA: Final = {
    "type": "object",
    "required": ["name"],
    "properties": {
        "name": {**_TEXT, "maxLength": 253, "pattern": f"^{_DNS_NAME}$"},
        "namespace": {**_TEXT, "maxLength": 63, "pattern": f"^{_DNS_LABEL}$"},
        "labels": {
            "type": "object",
            "keyPattern": _KEY,
            "additionalProperties": {**_TEXT, "pattern": f"^({_LABEL})?$"},
        },
        "annotations": {"type": "object", "keyPattern": f"(?i){_KEY}", "additionalProperties": _TEXT},
        "finalizers": {"type": "array", "items": _TEXT},
        **{name: {} for name in _UNCHECKED_METADATA},
    },
}
"""What Kubernetes demands of every object. No CRD states it."""


@dataclass(frozen=True, slots=True)
class Validated:
    """An object, and why the API server would refuse it."""

    manifest: Manifest
    """Without the empty fields that the API server drops."""
    invalid_fields: list[str]
    broken_rules: list[str]
    """Evaluated only if all fields are valid. Rules about what may be edited are left out."""


def validate(manifest: Manifest) -> Validated:
    """Validate an object of one of Lockflight's kinds."""
    schema = _schema_of(manifest["kind"])
    pruned = _prune(schema, manifest)
    invalid = [problem for node in _walk(schema, pruned) for problem in _problems(*node)]
    broken = [] if invalid else list(_broken_rules(schema, pruned))
    return Validated(pruned, invalid, broken)


@cache
def _schema_of(kind: str) -> _Schema:
    crd = yaml.load(asset(f"crds/{BY_NAME[kind].plural}.{GROUP}.yaml").read_bytes(), yaml.CSafeLoader)
    schema = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    # kubectl apply does not write the status.
    fields = {**schema["properties"], "metadata": _METADATA, "status": {}}
    return {**schema, "properties": fields, "required": ["metadata", *schema["required"]]}


def _field(schema: _Schema, name: str) -> _Schema:
    found: _Schema = schema.get("properties", {}).get(name) or schema.get("additionalProperties", {})
    return found


def _join(path: str, step: str | int) -> str:
    return f"{path}.{step}" if path else str(step)


def _prune(schema: _Schema, value: Any) -> Any:
    if not schema or schema.get("x-kubernetes-preserve-unknown-fields"):
        return value
    if isinstance(value, dict):
        return {name: _prune(_field(schema, name), each) for name, each in value.items() if each is not None}
    if isinstance(value, list):
        return [_prune(schema.get("items", {}), each) for each in value]
    return int(value) if isinstance(value, float) and value.is_integer() else value


def _walk(schema: _Schema, value: Any, path: str = "") -> Iterator[tuple[_Schema, Any, str]]:
    """Each value that has a schema, with that and its path."""
    if not schema:
        return
    yield schema, value, path
    if isinstance(value, dict):
        for name, each in value.items():
            yield from _walk(_field(schema, name), each, _join(path, name))
    elif isinstance(value, list):
        for index, each in enumerate(value):
            yield from _walk(schema.get("items", {}), each, _join(path, index))


def _problems(schema: _Schema, value: Any, path: str) -> Iterator[str]:
    if problem := _wrong_type(schema, value) or _beyond_limits(schema, value) or _wrong_value(schema, value):
        yield f"{path}: {problem}"
    elif isinstance(value, dict):
        yield from (f"{_join(path, name)}: {problem}" for name, problem in _wrong_fields(schema, value))
    elif isinstance(value, list):
        yield from (f"{path}: {entry} is listed more than once: keep only one" for entry in _duplicates(schema, value))


def _wrong_type(schema: _Schema, value: Any) -> str | None:
    types, expected = _TYPES[schema["type"]]
    if type(value) in types:
        return None
    if str in types and isinstance(value, int | float):
        return f"it is read as {json.dumps(value)}, not as text: put it in quotes"
    may_be_quoted = isinstance(value, str) and schema["type"] in ("boolean", "integer", "number")
    return f"it has to be {expected}{', without quotes' if may_be_quoted else ''}"


def _beyond_limits(schema: _Schema, value: Any) -> str | None:
    size = value if isinstance(value, int | float) else len(value)
    for lower, upper, subject in _LIMITS:
        if size < schema.get(lower, size):
            return f"{subject} {size}, but has to be at least {schema[lower]}"
        if size > schema.get(upper, size):
            return f"{subject} {size}, but may be at most {schema[upper]}"
    return None


def _wrong_value(schema: _Schema, value: Any) -> str | None:
    if "enum" in schema and value not in schema["enum"]:
        return f"{value!r} is not allowed: choose one of {', '.join(map(str, schema['enum']))}"
    if "pattern" in schema and not _matches(value, schema["pattern"]):
        return pattern_advice(schema["pattern"], value) or f"{value!r} has to match {schema['pattern']}"
    if schema.get("format") in _TIME_FORMATS:
        try:
            _TIME_FORMATS[schema["format"]].fromisoformat(value)
        except ValueError:
            return f"{value!r} is not a valid {schema['format']}"
    return None


def _matches(text: str, pattern: str) -> bool:
    """Like a search in Go, where classes are ASCII, and ``$`` does not match before a final line break."""
    return _compile_pattern(pattern).search(text) is not None


@cache
def _compile_pattern(pattern: str) -> re.Pattern[str]:
    escape_class_or_end = r"(\\.|\[(?:\\.|[^\]\\])*\])|\$"
    return re.compile(re.sub(escape_class_or_end, lambda found: found[1] or r"\Z", pattern), re.ASCII)


def _wrong_fields(schema: _Schema, value: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    fields = schema.get("properties", {})
    takes_any_field = "additionalProperties" in schema or schema.get("x-kubernetes-preserve-unknown-fields")
    for name in value:
        if name not in fields and not takes_any_field:
            names = {each.lower(): each for each in fields}
            nearest = get_close_matches(name.lower(), names, n=1)
            advice = f"did you mean {names[nearest[0]]}?" if nearest else "remove it, or check its indentation"
            yield name, f"there is no such field: {advice}"
        elif not _matches(name, schema.get("keyPattern", "")):
            yield name, "it is not a valid key: write one such as bank.example/cost-center"
    yield from ((name, "it is missing: add it") for name in schema.get("required", ()) if name not in value)


def _duplicates(schema: _Schema, entries: list[Any]) -> list[str]:
    if keys := schema.get("x-kubernetes-list-map-keys"):
        entries = [{key: each.get(key) for key in keys} for each in entries if isinstance(each, dict)]
    elif schema.get("x-kubernetes-list-type") != "set":
        return []
    counts = Counter(json.dumps(each, sort_keys=True, ensure_ascii=False) for each in entries)
    return [entry for entry, count in counts.items() if count > 1]


def _broken_rules(root: _Schema, manifest: Manifest) -> Iterator[str]:
    for schema, value, path in _walk(root, _as_rules_see(root, manifest)):
        for rule in schema.get("x-kubernetes-validations", ()):
            is_about_edits = "oldSelf" in rule["rule"]
            if not is_about_edits and not _holds(rule["rule"], value):
                field = f"{path}{rule.get('fieldPath', '')}".lstrip(".")
                yield f"{field}: {rule['message']}" if field else rule["message"]


def refused_edits(kind: str, old: Manifest, new: Manifest) -> list[str]:
    """Why the API server would refuse to replace one valid spec by another. Entries of lists are not compared."""
    root = _schema_of(kind)["properties"]["spec"]
    before = {path: value for _, value, path in _walk(root, _as_rules_see(root, old)) if not re.search(r"\.\d", path)}
    return [
        rule["message"]
        for schema, value, path in _walk(root, _as_rules_see(root, new))
        for rule in schema.get("x-kubernetes-validations", ())
        if path in before and "oldSelf" in rule["rule"] and not _holds(rule["rule"], value, before[path])
    ]


def _holds(rule: str, value: Any, old: Any = None) -> bool:
    """Whether a CEL rule holds. tests/integration/api/test_process_check.py compares that with the API server."""
    try:
        context = Context({"self": value, "oldSelf": old})
        stdlib.add_stdlib_to_context(context, ["strings"])
        # Kubernetes escapes reserved words.
        return evaluate(rule.replace(".__namespace__", ".namespace"), context) is True
    except ArithmeticError, LookupError, RuntimeError, TypeError, ValueError:
        # The API server, too, refuses an object for which a rule has no result.
        return False


def _as_rules_see(schema: _Schema, value: Any) -> Any:
    """A valid value with its defaults, and with times instead of their text."""
    if isinstance(value, dict):
        defaults = {name: each["default"] for name, each in schema.get("properties", {}).items() if "default" in each}
        return {name: _as_rules_see(_field(schema, name), each) for name, each in (defaults | value).items()}
    if isinstance(value, list):
        return [_as_rules_see(schema.get("items", {}), each) for each in value]
    if schema.get("format") not in _TIME_FORMATS:
        return value
    time = datetime.fromisoformat(value)
    return time.replace(tzinfo=time.tzinfo or UTC)
