"""Translates the texts in which earlier versions of Lockflight described drift and unauthorized changes.

Such a "finding" is identified by its text. Without the translation, an upgrade would report each one again as new.
"""

import re
from collections.abc import Iterable, Sequence
from typing import Any, Final

_MAX_QUOTED: Final = 100


def former_record_name(name: str) -> str:
    """The name that the record of an unauthorized change had in earlier versions."""
    return name.replace("unauthorized-", "unauthorised-", 1)


def translate_finding(text: str) -> str:
    """The text of a finding in today's words, as far as these say the same."""
    text = re.sub(r"^the glass was broken ", "emergency access: ", text)
    return re.sub(r", who broke the glass$", " with emergency access", text)


def is_former_finding(text: str, pointer: str, field: str, descriptions: Iterable[str]) -> bool:
    """Whether an earlier version wrote ``text`` about the difference at ``pointer``, whose readable form is ``field``.

    Those versions named drift by a JSON pointer, and a difference in a pod only by the field of its container.
    """
    said = re.sub(r", field manager .*$", "", text).replace(", rendered was ", ", promoted was ")
    if pointer and said in {f"{place} {what}" for place in (pointer, field) for what in descriptions}:
        return text.startswith("/") or ", rendered was " in text
    coarse = re.fullmatch(r"(spec\S+) (is another|is missing|was added)(, with image .*)?", text)
    return coarse is not None and (field == coarse[1] or field.startswith((f"{coarse[1]}.", f"{coarse[1]}[")))


def drift_description(kind: str, path: Sequence[str | int], before: Any, now: Any, absent: object) -> str:
    """What happened to a field, in the words that were part of the digest of drift."""
    if now is absent or before is absent:
        return "is missing" if now is absent else "was added"
    is_quoted = path[-1] == "image" or all(isinstance(value, bool | int | float) for value in (before, now))
    if kind == "Secret" or path[0] in ("data", "binaryData", "stringData") or not is_quoted:
        return "was changed"
    return f"is {_quoted(now)}, promoted was {_quoted(before)}"


def _quoted(value: Any) -> str:
    text = str(value).lower() if isinstance(value, bool) else str(value)
    return text if len(text) <= _MAX_QUOTED else f"{text[: _MAX_QUOTED - 1]}…"
