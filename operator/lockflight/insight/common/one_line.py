"""Puts text that users have written on one line, so that it cannot fake other output."""

import re
from typing import Final

_BREAKS: Final = re.compile(r"[\s\x00-\x1f\x7f-\x9f\u200b\u200e\u200f\u2028-\u202e\u2060-\u2069\ufeff\ud800-\udfff]+")


def on_one_line(text: str) -> str:
    """The text with one space for each run of white space, control characters, and invisible marks."""
    return _BREAKS.sub(" ", text).strip()
