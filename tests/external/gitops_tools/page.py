"""Files, objects, and commands from a page of the documentation, with the names of a test."""

import re
from collections.abc import Mapping
from typing import Any

import yaml

from tests.documents import ROOT

_FENCE = re.compile(r"^```(yaml|sh)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


class Page:
    """A page, or one section of it, with texts replaced, such as the name of the stack. Fails if a text is missing."""

    def __init__(self, name: str, replaced: Mapping[str, str], section: str = "") -> None:
        text = (ROOT / "docs" / name).read_text(encoding="utf-8")
        if section:
            text = text.partition(f"\n## {section}\n")[2].partition("\n## ")[0]
            assert text, f"docs/{name} has no section {section}"
        for old, new in replaced.items():
            assert old in text, f"docs/{name} does not say {old}"
            text = text.replace(old, new)
        self._text = text
        self._blocks = _FENCE.findall(text)

    def file(self, path: str) -> str:
        """The content of a file whose path is in the first line of its code block."""
        (found,) = [text for kind, text in self._blocks if kind == "yaml" and text.startswith(f"# {path}\n")]
        return str(found)

    def applied(self) -> list[dict[str, Any]]:
        """The objects that people apply by hand: those that are not in a file."""
        texts = [text for kind, text in self._blocks if kind == "yaml" and not text.startswith("# ")]
        return [obj for text in texts for obj in yaml.safe_load_all(text) if "kind" in obj]

    def command(self, start: str) -> str:
        """The only command that begins with this text."""
        (found,) = [line for line in self.commands() if line.startswith(start)]
        return found

    def commands(self) -> list[str]:
        """All commands. Continued lines are joined."""
        blocks = [text.replace("\\\n", "") for kind, text in self._blocks if kind == "sh"]
        return [line for text in blocks for line in text.splitlines()]
