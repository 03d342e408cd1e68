"""Writes and matches JSON pointers (RFC 6901), such as ``/spec/replicas``, which name a field of an object."""

import hashlib
from collections.abc import Iterable, Sequence
from typing import Final

ANY: Final = "*"


def to_pointer(segments: Iterable[str | int]) -> str:
    """Build a JSON pointer from its segments."""
    return "".join("/" + str(segment).replace("~", "~0").replace("/", "~1") for segment in segments)


_MAX_PATH_LENGTH: Final = 512


def shorten_path(path: str) -> str:
    """The path of a field, with a digest in place of its end if it is very long.

    Thousands of fields below a long key would otherwise fill the memory with copies of it.
    """
    if len(path) <= _MAX_PATH_LENGTH:
        return path
    digest = hashlib.blake2b(path.encode("utf-8", "surrogatepass"), digest_size=16).hexdigest()
    return f"{path[: _MAX_PATH_LENGTH - len(digest) - 1]}…{digest}"


def child_path(path: str, key: str) -> str:
    """The readable path of a field below ``path``, such as ``data[app.ini]`` or ``spec.replicas``."""
    if any(sign in key for sign in "./[] "):
        return f"{path}[{key}]"
    return f"{path}.{key}" if path else key


def pointer_segments(pointer: str) -> tuple[str, ...]:
    """Split a JSON pointer. Raises ValueError if it is invalid."""
    if pointer == "":
        return ()
    first, *remaining = pointer.split("/")
    if first or any("~" in segment.replace("~0", "").replace("~1", "") for segment in remaining):
        msg = f"{pointer!r} is not a JSON pointer: write /spec/replicas, with ~0 for ~ and ~1 for /"
        raise ValueError(msg)
    return tuple(segment.replace("~1", "/").replace("~0", "~") for segment in remaining)


class IgnoredFields:
    """Fields that a comparison ignores, with everything below them."""

    def __init__(self, pointers: Iterable[str]) -> None:
        """Raises ValueError if a JSON pointer is invalid."""
        self._patterns = tuple(map(pointer_segments, pointers))

    def covers(self, segments: Sequence[str | int]) -> bool:
        """Whether the field at ``segments`` is ignored."""
        return any(
            len(pattern) <= len(segments)
            and all(part in (ANY, str(segment)) for part, segment in zip(pattern, segments, strict=False))
            for pattern in self._patterns
        )
