"""Reads rendered charts: the only code that turns manifests into objects."""

import base64
from collections.abc import Iterator, Mapping
from typing import Any, Final

from lockflight.policy.common.yaml import Budget, YamlError, read_documents

MOST_OBJECTS: Final = 2_000


class ManifestError(ValueError):
    """The rendered chart contains something other than Kubernetes objects, or too many of them."""


def read_manifest(text: str, budget: Budget | None = None) -> tuple[Mapping[str, Any], ...]:
    """The objects in ``text``, with lists expanded. Raises ManifestError.

    Pass the same ``budget`` for several texts to limit their total size.
    """
    objects: list[Mapping[str, Any]] = []
    try:
        for document in read_documents(text, budget):
            for obj in objects_in(document):
                objects.append(obj)
                if len(objects) > MOST_OBJECTS:
                    msg = f"it has more than {MOST_OBJECTS:,} objects: split the chart"
                    raise ManifestError(msg)
    except YamlError as error:
        location = f" (line {error.line} of the output)" if error.line else ""
        msg = f"it is not valid YAML for Kubernetes{location}: {error.problem}"
        raise ManifestError(msg) from None
    return tuple(objects)


def objects_in(document: Any) -> Iterator[Mapping[str, Any]]:
    """The objects in one document, which may be empty or a list. Raises ManifestError."""
    if document is not None:
        yield from map(_checked, expand_lists(document))


def expand_lists(document: Any) -> Iterator[Mapping[str, Any]]:
    """The objects in a document, as client-go finds them: every object with ``items`` is a list, even a ConfigMap.

    Raises ManifestError.
    """
    if not isinstance(document, dict):
        msg = "a document is not a Kubernetes object"
        raise ManifestError(msg)
    if "items" not in document:
        yield document
        return
    kind, items = document.get("kind"), document["items"]
    if items is None and str(kind).endswith("List"):
        # A template's loop over nothing.
        return
    if not isinstance(items, list):
        msg = f"{kind} {_object_name(document)}: items must be a list, because Helm treats each object with them as one"
        raise ManifestError(msg)
    for item in items:
        if isinstance(item, dict) and not item.get("kind") and not item.get("apiVersion"):
            inherited = {"apiVersion": document.get("apiVersion"), "kind": str(kind or "").removesuffix("List")}
            yield from expand_lists({**item, **inherited})
        else:
            yield from expand_lists(item)


def secret_bytes(text: str) -> bytes | None:
    """A value in the field data of a Secret, as the API server reads it: it skips line breaks. None if it refuses."""
    try:
        return base64.b64decode(text.replace("\r", "").replace("\n", ""), validate=True)
    except ValueError:
        return None


def _checked(obj: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the object if its required fields have the right types. Raises ManifestError."""
    for field in ("kind", "apiVersion"):
        if not isinstance(obj.get(field), str) or not obj[field]:
            msg = f"a document is not a Kubernetes object: it has no {field}"
            raise ManifestError(msg)
    metadata = obj.get("metadata")
    if metadata is None:
        return obj
    if not isinstance(metadata, dict):
        msg = f"{obj['kind']}: metadata must be an object"
        raise ManifestError(msg)
    for field in ("name", "generateName", "namespace"):
        if not isinstance(metadata.get(field), str | None):
            msg = f"{obj['kind']}: metadata.{field} must be a string: put it in quotes"
            raise ManifestError(msg)
    for field in ("labels", "annotations"):
        if not isinstance(metadata.get(field), dict | None):
            msg = f"{obj['kind']} {_object_name(obj)}: metadata.{field} must be an object"
            raise ManifestError(msg)
    return obj


def _object_name(obj: Mapping[str, Any]) -> str:
    metadata = obj.get("metadata")
    return str(metadata.get("name") or "?") if isinstance(metadata, dict) else "?"
