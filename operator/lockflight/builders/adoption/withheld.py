"""Finds the secrets among Helm values, and replaces them with a placeholder, so that an adopted Release has none.

A value also counts as secret by where the chart puts it, such as into a Secret.
"""

import base64
import hashlib
import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any, Final
from urllib.parse import quote_plus

from lockflight.api.common import Manifest
from lockflight.api.release import WITHHELD
from lockflight.policy.plans.values.secrecy import MIN_LENGTH, SALTED_HASH, can_be_secret, looks_secret, map_values
from lockflight.policy.targets.deployers.outside import texts_in

_BASE64: Final = re.compile(r"[A-Za-z0-9+/]{8,}={0,2}")
_REFERENCES: Final = ("name", "secretName", "key", "kind")
_MIN_REPEATED_LENGTH: Final = 6
"""A shorter secret is part of another value by chance."""


@dataclass(frozen=True, slots=True)
class Secrecy:
    """The paths that the user has declared secret or public, as patterns such as ``db.password``."""

    secret: Sequence[str] = ()
    public: Sequence[str] = ()

    def withhold(self, values: Manifest, objects: Sequence[Manifest]) -> tuple[dict[str, Any], dict[str, str]]:
        """The values with placeholders, and the secrets by path. ``objects`` were rendered from the values."""
        usage, secrets = _Usage(objects), dict[str, str]()

        def withheld(path: str, meaning: str, value: Any) -> Any:
            if value in (None, "") or isinstance(value, bool) or _is_among(path[1:], self.public):
                return value
            if _is_among(path[1:], self.secret) or usage.is_secret(meaning, value):
                secrets[path[1:]] = str(value)
                return WITHHELD
            return value

        map_values(values, withheld)
        # Other values may repeat what was found.
        usage.remember(secrets.values())
        return map_values(values, withheld), secrets


def text_paths(value: Any, path: str = "") -> Iterator[str]:
    """The paths of all texts among values, and of numbers that are too long for a port or a count."""
    if isinstance(value, Mapping | list):
        for key, member in value.items() if isinstance(value, Mapping) else enumerate(value):
            yield from text_paths(member, f"{path}.{key}")
    elif isinstance(value, str) or len(str(value)) > len("65535"):
        yield path[1:]


def _is_among(path: str, patterns: Sequence[str]) -> bool:
    return any(path == each or fnmatchcase(path, each) or fnmatchcase(path, f"{each}.*") for each in patterns)


class _Usage:
    """Where a chart has put its values."""

    def __init__(self, objects: Sequence[Manifest]) -> None:
        self._hidden = {text for obj in objects if obj.get("kind") == "Secret" for text in _contents(obj)}
        visible = [obj.get("metadata") if obj.get("kind") == "Secret" else obj for obj in objects]
        scalars = list(_scalars(visible))
        self._visible = "\0".join(text for _, text in scalars)
        self._hidden.update(map(_decoded, re.findall(f"Basic ({_BASE64.pattern})", self._visible)))
        self._hashes_passwords = any(map(SALTED_HASH.search, (*self._hidden, self._visible)))
        self._references = {text for key, text in scalars if key in _REFERENCES}
        labels = (text for _, text in texts_in(visible, "labels"))
        self._names = "\0".join((*self._references, *labels, *(text for key, text in scalars if key == "image")))
        self._known: list[str] = []

    def remember(self, secrets: Iterable[str]) -> None:
        self._known = [text for text in secrets if len(text) >= _MIN_REPEATED_LENGTH and text not in self._names]

    def is_secret(self, meaning: str, value: object) -> bool:
        text = str(value).strip()
        if not can_be_secret(value):
            return False
        is_repeated = any(each in text for each in self._known)
        if is_repeated or looks_secret(meaning, value, names_object=text in self._references):
            return True
        if text in self._hidden:
            return text not in (self._names if isinstance(value, str) else self._visible)
        # A text of several lines is usually indented on its way into a file.
        lines = [line.strip() for line in text.splitlines()] if isinstance(value, str) else []
        unseen = (line for line in lines if len(line) >= MIN_LENGTH and line not in self._visible)
        return any(map(self._may_be_hidden, unseen))

    def _may_be_hidden(self, text: str) -> bool:
        """Whether the text may be in a hidden place, also encoded or hashed. A salted hash may be of any text."""
        forms = (text, json.dumps(text)[1:-1], quote_plus(text), hashlib.sha256(text.encode()).hexdigest())
        return self._hashes_passwords or any(form in each for form in forms for each in self._hidden)


def _contents(secret: Manifest) -> Iterator[str]:
    """Yield each text of a Secret as it is stored, decoded, and decoded twice, as for the login of a registry."""
    for _, text in _scalars([secret.get("data"), secret.get("stringData")]):
        for form in (text.strip(), _decoded(text)):
            yield from (form, *map(_decoded, _BASE64.findall(form)))


def _decoded(text: str) -> str:
    with suppress(ValueError):
        return base64.b64decode(text).decode(errors="replace").strip()
    return ""


def _scalars(value: Any, key: str = "") -> Iterator[tuple[str, str]]:
    if isinstance(value, Mapping):
        for name, member in value.items():
            yield from _scalars(member, name)
    elif isinstance(value, list):
        for member in value:
            yield from _scalars(member, key)
    elif value is not None:
        yield key, str(value)
