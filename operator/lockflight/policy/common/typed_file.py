"""The one reader for the YAML and JSON that people write. It tells where a mistake is, and what would be dropped."""

import json
import re
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final

from lockflight.api.schema import MOST_LEVELS, is_nested_deeper
from lockflight.api.text import NotTextError, text_of
from lockflight.policy.common.yaml import Budget, KeyLines, RepeatedKey, YamlError, read_document, split_documents

_INVISIBLE: Final = (
    (re.compile(r"^ *\t"), "it is indented with a tab: use spaces"),
    (re.compile("^[ -]*\xa0|^[^:#]*:\xa0"), "it has a no-break space, as in text from a web page: use a normal space"),
)
_NOT_SPACE: Final = re.compile(r"\S")
_MAX_NAMED_KEYS: Final = 10


class InvisibleCauseError(YamlError):
    """The cause cannot be seen in an editor. The message quotes nothing."""


@dataclass(frozen=True, slots=True)
class Document:
    """One document of a file. ``value`` is None if it is empty."""

    value: Any
    keys: KeyLines = field(default_factory=KeyLines)

    def place(self, name: str, key: str = "") -> str:
        """The file ``name`` with the line of a top-level key, or else with the line where the document begins."""
        line = self.keys.top.get(key) or min(self.keys.top.values(), default=None)
        return f"{name}, line {line}" if line else name


def read_yaml(content: str | bytes, budget: Budget | None = None, *, any_tag: bool = False) -> list[Document]:
    """The documents of a file. Raises YamlError."""
    text, budget, documents = decode_text(content), budget or Budget(), []
    try:
        for part, line in split_documents(text):
            keys = KeyLines()
            documents.append(Document(read_document(part, budget, line, any_tag=any_tag, keys=keys), keys))
    except YamlError as error:
        raise _invisible_cause(text, error) or error from None
    return documents


def read_json(content: str | bytes) -> list[Document]:
    """One value or several, as jq prints them. YAML refuses the escapes that JSON has for emoji. Raises YamlError."""
    text, position, documents = decode_text(content), 0, []
    repeated: list[str] = []

    def as_object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        repeated.extend(key for key, count in Counter(key for key, _ in pairs).items() if count > 1)
        return dict(pairs)

    decoder, too_deep = json.JSONDecoder(object_pairs_hook=as_object), YamlError("it is nested too deeply", limit=True)
    while start := _NOT_SPACE.search(text, position):
        try:
            value, position = decoder.raw_decode(text, start.start())
        except json.JSONDecodeError as error:
            raise YamlError(error.msg, error.lineno) from None
        except RecursionError:
            raise too_deep from None
        except ValueError:
            msg = "a number has too many digits: put it in quotes"
            raise YamlError(msg) from None
        if is_nested_deeper(value, MOST_LEVELS):
            raise too_deep
        documents.append(Document(value, _lines_in_json(text, start.start(), position, repeated)))
        repeated.clear()
    return documents


def _lines_in_json(text: str, start: int, end: int, repeated: list[str]) -> KeyLines:
    """Only the YAML parser tells lines. Where it cannot read the value, they are its first and its last."""
    if not repeated:
        return KeyLines()
    before = text.count("\n", 0, start)
    with suppress(YamlError):
        read_document(text[start:end], line=before, keys=(keys := KeyLines()))
        return keys
    return KeyLines(repeated=[RepeatedKey(key, before + 1, text.count("\n", 0, end) + 1) for key in repeated])


def describe_mistake(name: str, error: YamlError) -> str:
    """The file, the line, and the cause."""
    language = "JSON" if name.lower().endswith(".json") else "YAML"
    return f"{name} is not valid {language}{f', line {error.line}' if error.line else ''}: {error}"


def describe_repeated_keys(documents: Iterable[Document]) -> list[str]:
    """A sentence for each key whose value is dropped, because the key comes again."""
    repeated = [each for document in documents for each in document.keys.repeated]
    sentences = [
        f"the key {key} is repeated in {f'line {kept}' if dropped == kept else f'lines {dropped} and {kept}'}, "
        "and only its last value counts: keep one, with all that you need"
        for key, dropped, kept in repeated[:_MAX_NAMED_KEYS]
    ]
    more = len(repeated) - len(sentences)
    return [*sentences, f"keys are repeated in {len(repeated)} places in all"] if more else sentences


def _invisible_cause(text: str, error: YamlError) -> InvisibleCauseError | None:
    """Looks at the line of the error and the one before, because the parser may notice it late."""
    if error.line is None or error.limit:
        return None
    lines = text.split("\n")[: error.line]
    for number, line in list(enumerate(lines, 1))[-2:]:
        for pattern, message in _INVISIBLE:
            if pattern.search(line):
                return InvisibleCauseError(message, number)
    return None


def decode_text(content: str | bytes) -> str:
    """A file in UTF-8 or UTF-16 as text. It ends with a line break, which Helm adds, too. Raises YamlError."""
    try:
        text = text_of(content) if isinstance(content, bytes) else content
    except NotTextError as error:
        raise InvisibleCauseError(str(error), error.line) from None
    # The key of a ConfigMap is text already, and still has the mark of the file that it was made from.
    return text.removeprefix("\ufeff").removesuffix("\n") + "\n"
