"""The names of the objects that Lockflight creates."""

import hashlib

_NAME_LIMIT = 253


def promotion_name(release: str, environment: str) -> str:
    """``<release>-<environment>``, shortened with a hash if it is too long."""
    name = f"{release}-{environment}"
    if len(name) <= _NAME_LIMIT:
        return name
    return f"{name[: _NAME_LIMIT - 9]}-{hashlib.sha256(name.encode()).hexdigest()[:8]}"


def numbered(base: str, taken_names: set[str]) -> str:
    """``base`` if it is free, else ``…-2`` and so on."""
    number, name = 1, base
    while name in taken_names:
        number += 1
        name = f"{base}-{number}"
    return name
