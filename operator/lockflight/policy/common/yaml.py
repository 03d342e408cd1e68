"""Parses YAML like Helm, kubectl, and the API server, which convert it to JSON.

They use sigs.k8s.io/yaml, which follows YAML 1.1 with exceptions: ``yes`` is true, ``0777`` is octal, ``12:30`` is
text, the last of several equal keys counts, and keys become text. Whatever they read differently from one time to the
next, and tags that hide what stands there, are refused.

Whatever is read differently than Helm reads it is a way around the gates, and PyYAML's own reader supports another
subset of YAML. Tests compare the results with kubectl's.
"""

import base64
import math
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

import yaml

from lockflight.api.schema import MOST_LEVELS

MOST_VALUES: Final = 500_000
"""Maximum number of values in a text, after aliases are expanded."""


class YamlError(ValueError):
    """The text cannot be parsed. The message quotes only keys, tags, and anchors.

    ``line`` is counted from 1, and None where no single line is to blame. ``limit``: it is only too large or too deep.
    """

    def __init__(self, problem: str, line: int | None = None, *, limit: bool = False) -> None:
        super().__init__(problem)
        self.problem = problem
        self.line = line
        self.limit = limit


@dataclass(slots=True)
class Budget:
    """The number of values that may still be read. Several texts can share one budget."""

    limit: int = MOST_VALUES
    used: int = 0

    def take(self, count: int, line: int) -> None:
        """Use up ``count`` values. Raises YamlError if fewer are left."""
        self.used += count
        if self.used > self.limit:
            msg = f"it has more than {self.limit:,} values once its aliases are written out"
            raise YamlError(msg, line, limit=True)


class RepeatedKey(NamedTuple):
    """A key whose value in line ``dropped`` is replaced by the one in line ``kept``."""

    key: str
    dropped: int
    kept: int


@dataclass(slots=True)
class KeyLines:
    """Where the keys of a document stand. Reading fills it in."""

    top: dict[Any, int] = field(default_factory=dict)
    """The keys of the outermost object."""
    repeated: list[RepeatedKey] = field(default_factory=list)


def read_documents(text: str, budget: Budget | None = None, *, any_tag: bool = False) -> Iterator[Any]:
    """All documents, separated like in Kubernetes programs; empty ones are None. Raises YamlError.

    ``any_tag``: decode ``!!binary`` and ignore unknown tags. Only for text that nobody else reads afterwards.
    """
    budget = budget or Budget()
    for part, line in split_documents(text):
        yield read_document(part, budget, line, any_tag=any_tag)


def split_documents(text: str) -> Iterator[tuple[str, int]]:
    """The text of each document, with the number of lines before it. Raises YamlError."""
    line, start = 0, 0
    for separator in _SEPARATOR.finditer(text):
        remaining = separator[1].strip()
        line_number = line + text.count("\n", start, separator.start())
        if remaining and not remaining.startswith("#"):
            msg = "a line that begins with --- separates documents, and nothing but a comment may follow in it"
            raise YamlError(msg, line_number + 1)
        if separator.start() > start:
            yield text[start : separator.start()], line
        line, start = line_number, separator.end()
    yield text[start:], line


_SEPARATOR: Final = re.compile(r"^---([^\n]*)", re.MULTILINE)


def read_document(
    text: str | bytes,
    budget: Budget | None = None,
    line: int = 0,
    *,
    any_tag: bool = False,
    keys: KeyLines | None = None,
) -> Any:
    """The only document in ``text``, which begins after ``line`` other lines. Raises YamlError."""
    try:
        return _Reader(budget or Budget(), line, keys, any_tag=any_tag).read(text)
    except yaml.YAMLError as error:
        position = getattr(error, "problem_mark", None)
        message = getattr(error, "problem", None) or getattr(error, "reason", None) or "it is not YAML"
        line_number = line + position.line + 1 if position else None
        if "nesting depth" in str(message):
            raise YamlError(_TOO_DEEP, line_number, limit=True) from None
        raise YamlError(str(message), line_number) from None
    except UnicodeError:
        msg = "it is not text in UTF-8"
        raise YamlError(msg) from None


_MERGE_TAG: Final = "tag:yaml.org,2002:merge"
"""Helm writes it out after its post-renderer."""


_NO_KEY: Final = object()
"""Stands for a key that was not read yet."""


@dataclass(slots=True, eq=False)
class _OpenCollection:
    """A list or object that is not complete yet."""

    value: Any
    line: int
    key: Any = _NO_KEY
    merges: bool = False
    size: int = 1
    levels: int = 1
    odd_keys: bool = False
    key_lines: dict[Any, int] | None = None


class _Reader:
    """Builds the document from parser events, without recursion, so that its size is known before it is too late."""

    def __init__(self, budget: Budget, line: int, keys: KeyLines | None, *, any_tag: bool) -> None:
        self._keys = keys
        self._any_tag = any_tag
        self._budget = budget
        self._line = line
        self._open: list[_OpenCollection] = []
        self._root: Any = None
        self._documents = 0
        self._anchors: dict[str, _OpenCollection | tuple[Any, int, int]] = {}

    def read(self, text: str | bytes) -> Any:
        for event in yaml.parse(text, Loader=_PARSER):
            match event:
                case yaml.ScalarEvent():
                    self._budget.take(1, self._at(event))
                    is_key = self._expects_key()
                    if is_key and event.value == "<<" and (event.implicit[0] or event.tag == _MERGE_TAG):
                        self._open[-1].merges = True
                        self._open[-1].key = "<<"
                        continue
                    value = _scalar(event, self._at(event), any_tag=self._any_tag)
                    if event.anchor is not None:
                        self._anchors[event.anchor] = (value, 1, 0)
                    if is_key and isinstance(value, int | float) and _is_fraction(event):
                        value = _NonTextKey(float, _fraction_text(event.value, self._at(event)))
                    self._add(value, 1, 0, self._at(event))
                case yaml.MappingStartEvent() | yaml.SequenceStartEvent():
                    self._begin(event)
                case yaml.MappingEndEvent() | yaml.SequenceEndEvent():
                    self._end(event)
                case yaml.AliasEvent():
                    self._alias(event)
                case yaml.DocumentStartEvent():
                    self._documents += 1
                    if self._documents > 1:
                        msg = "two documents have no line with only --- between them, so Helm would ignore the second"
                        raise YamlError(msg, self._at(event))
        return self._root

    def _at(self, event: Any) -> int:
        return int(self._line + event.start_mark.line + 1)

    def _expects_key(self) -> bool:
        return bool(self._open) and self._open[-1].key is _NO_KEY and isinstance(self._open[-1].value, dict)

    def _begin(self, event: Any) -> None:
        line = self._at(event)
        if event.tag not in _COLLECTION_TAGS and not self._any_tag:
            raise YamlError(_odd_tag(event.tag), line)
        if self._expects_key():
            msg = "a key is a list or an object: only text can be a key"
            raise YamlError(msg, line)
        if len(self._open) >= MOST_LEVELS:
            raise YamlError(_TOO_DEEP, line, limit=True)
        self._budget.take(1, line)
        opened = _OpenCollection({} if isinstance(event, yaml.MappingStartEvent) else [], line)
        if self._keys is not None:
            opened.key_lines = {} if self._open else self._keys.top
        self._open.append(opened)
        if event.anchor is not None:
            self._anchors[event.anchor] = opened

    def _end(self, event: Any) -> None:
        closed = self._open.pop()
        value = _with_text_keys(closed.value, closed.line) if closed.odd_keys else closed.value
        for anchor, anchored in self._anchors.items():
            if anchored is closed:
                self._anchors[anchor] = (value, closed.size, closed.levels)
        self._add(value, closed.size, closed.levels, self._at(event))

    def _alias(self, event: Any) -> None:
        anchored, line = self._anchors.get(event.anchor), self._at(event)
        if anchored is None:
            msg = f"the anchor {event.anchor} does not exist"
            raise YamlError(msg, line)
        if isinstance(anchored, _OpenCollection):
            msg = f"the anchor {event.anchor} contains itself"
            raise YamlError(msg, line)
        value, size, levels = anchored
        self._budget.take(size, line)
        if self._expects_key() and isinstance(value, dict | list):
            msg = "a key is a list or an object: only text can be a key"
            raise YamlError(msg, line)
        self._add(value, size, levels, line)

    def _add(self, value: Any, size: int, levels: int, line: int) -> None:
        """Add a complete value to its parent."""
        if not self._open:
            self._root = value
            return
        parent = self._open[-1]
        parent.size += size
        if levels >= parent.levels:
            parent.levels = levels + 1
            if parent.levels > MOST_LEVELS:
                raise YamlError(_TOO_DEEP, line, limit=True)
        if isinstance(parent.value, list):
            parent.value.append(value)
        elif parent.merges:
            for source in _merged(value, line):
                parent.value.update(source)
                # Unlike in the YAML standard, a merge also replaces what stands above it.
                for key in [each for each in parent.key_lines or () if each in source]:
                    self._note_key(parent, key, line)
            parent.merges, parent.key = False, _NO_KEY
        elif parent.key is _NO_KEY:
            if not isinstance(value, str):
                parent.odd_keys = True
                value = value if isinstance(value, _NonTextKey) else _NonTextKey(type(value), value)
            parent.key = value
            self._note_key(parent, value, line)
        else:
            parent.value[parent.key] = value
            parent.key = _NO_KEY

    def _note_key(self, parent: _OpenCollection, key: Any, line: int) -> None:
        if self._keys is None or parent.key_lines is None:
            return
        if key in parent.key_lines:
            name = key if isinstance(key, str) else _key_text(key.value, line)
            self._keys.repeated.append(RepeatedKey(name, parent.key_lines[key], line))
        parent.key_lines[key] = line


@dataclass(frozen=True, slots=True)
class _NonTextKey:
    """A key that is not text: ``1`` and ``"1"`` are two keys until they are written as JSON."""

    type: type
    value: Any


def _with_text_keys(mapping: Mapping[Any, Any], line: int) -> dict[str, Any]:
    text: dict[str, Any] = {}
    for key, value in mapping.items():
        name = key if isinstance(key, str) else _key_text(key.value, line)
        if name in text:
            msg = f"the key {name} exists both as text and as a number or boolean: remove one of them"
            raise YamlError(msg, line)
        text[name] = value
    return text


def _is_fraction(event: yaml.ScalarEvent) -> bool:
    """Whether Kubernetes treats the number as a float, even without a fraction: 5. and 5 are two keys."""
    return event.tag == _FLOAT_TAG or isinstance(_number(event.value), float)


def _fraction_text(text: str, line: int) -> str:
    """The key for a number with a point or an exponent, if it is short and not very large or small."""
    number = _number(text)
    value = math.nan if number is None else float(number)
    short = f"{value:.6g}"
    if float(short) != value or not (value == 0 or 1e-4 <= abs(value) < 1e6):
        msg = f"the key {text} is a number: put it in quotes"
        raise YamlError(msg, line)
    return short


def _key_text(key: Any, line: int) -> str:
    if isinstance(key, str):
        return key
    if isinstance(key, bool):
        return "true" if key else "false"
    if isinstance(key, int):
        return str(key)
    msg = f"the key {'null' if key is None else key} is not text: put it in quotes"
    raise YamlError(msg, line)


def _merged(value: Any, line: int) -> Sequence[Mapping[str, Any]]:
    """The objects that ``<<`` merges, in the order in which they overwrite each other. The first one has precedence."""
    sources = list(reversed(value)) if isinstance(value, list) else [value]
    if not all(isinstance(source, dict) for source in sources):
        msg = "<< merges something that is not an object"
        raise YamlError(msg, line)
    return sources


def _scalar(event: yaml.ScalarEvent, line: int, *, any_tag: bool) -> Any:
    text, tag = event.value, event.tag
    if tag is None:
        return _plain(text, line) if event.implicit[0] else text
    if tag not in _SCALAR_TAGS:
        if not any_tag:
            raise YamlError(_odd_tag(tag), line)
        return _binary(text, line) if tag == _BINARY_TAG else text
    allowed = _SCALAR_TAGS[tag]
    if allowed is str:
        return text
    value = _plain(text, line)
    if (allowed is float and type(value) is int) or (allowed is int and _is_large_unsigned(text.replace("_", ""))):
        return value
    if type(value) is not allowed:
        msg = f"a value is not what its tag !!{tag.rpartition(':')[2]} says"
        raise YamlError(msg, line)
    return value


def is_text_without_quotes(text: str) -> bool:
    """Whether ``text`` is not taken for a number, a boolean, or null."""
    try:
        return isinstance(_plain(text, 0), str)
    except YamlError:
        return False


def _binary(text: str, line: int) -> str:
    try:
        return base64.b64decode(text.replace("\n", ""), validate=True).decode()
    except ValueError:
        msg = "a value with the tag !!binary is not text in Base64: remove the tag, and decode it in the template"
        raise YamlError(msg, line) from None


def _plain(text: str, line: int) -> Any:
    """A scalar without quotes."""
    if text in _WORDS:
        return _WORDS[text]
    if text[0] not in "0123456789+-.":
        return text
    number = _number(text)
    if number is None:
        return _no_infinity(text, line)
    # The conversion to JSON and back makes 5.0 an integer.
    return int(number) if int(number) == number and -(2**63) <= number < 2**63 else number


def _number(text: str) -> int | float | None:
    """The number that go-yaml reads; None for text.

    It ignores all underscores, except in a number that begins with a point: there they have to stand between digits.
    """
    digits = text.replace("_", "")
    if text.startswith("."):
        return _finite(digits) if _LEADING_POINT.fullmatch(text) else None
    number = _integer(digits)
    if number is not None and -(2**63) <= number < 2**63:
        return number
    if number is not None and _is_large_unsigned(digits):
        return float(number)
    return _finite(digits) if _FLOAT.fullmatch(digits) else None


def _is_large_unsigned(digits: str) -> bool:
    """Whether go-yaml reads it as an integer without a sign, which the conversion to JSON and back makes a float."""
    return not digits.startswith(("+", "-")) and 2**63 <= (_integer(digits) or 0) < 2**64


def _no_infinity(text: str, line: int) -> str:
    if text.lower() in (".inf", "+.inf", "-.inf", ".nan") and text.lstrip("+-") in _NOT_FINITE:
        msg = f"{text} is a number that JSON cannot represent: put it in quotes"
        raise YamlError(msg, line)
    return text


def _integer(text: str) -> int | None:
    if not _INTEGER.fullmatch(text):
        return None
    digits = text.replace("+", "").replace("-", "")
    is_octal = digits[0] == "0" and digits.isdigit()
    return (-1 if "-" in text else 1) * int(digits, 8 if is_octal else 0)


def _finite(digits: str) -> float | None:
    value = float(digits)
    return value if math.isfinite(value) else None


def _odd_tag(tag: str) -> str:
    short_tag = tag.replace("tag:yaml.org,2002:", "!!")
    return f"the tag {short_tag} is not supported: write the value without it"


_PARSER: Final = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
_TOO_DEEP: Final = f"it is nested deeper than {MOST_LEVELS} levels"
_INTEGER: Final = re.compile(r"[-+]?(0[xX][0-9a-fA-F]+|0[oO]?[0-7]+|0[bB][01]+|0|[1-9][0-9]{0,19})|0b[-+][01]+")
_FLOAT: Final = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?")
_LEADING_POINT: Final = re.compile(r"\.[0-9]+(_[0-9]+)*([eE][-+]?[0-9]+(_[0-9]+)*)?")
_NOT_FINITE: Final = frozenset({".inf", ".Inf", ".INF", ".nan", ".NaN", ".NAN"})
_WORDS: Final[Mapping[str, Any]] = {
    **dict.fromkeys(("y", "Y", "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON"), True),
    **dict.fromkeys(("n", "N", "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF"), False),
    **dict.fromkeys(("", "~", "null", "Null", "NULL"), None),
}
_SCALAR_TAGS: Final[Mapping[str, type]] = {
    "tag:yaml.org,2002:str": str,
    "tag:yaml.org,2002:timestamp": str,
    "tag:yaml.org,2002:int": int,
    "tag:yaml.org,2002:float": float,
    "tag:yaml.org,2002:bool": bool,
    "tag:yaml.org,2002:null": type(None),
}
_BINARY_TAG: Final = "tag:yaml.org,2002:binary"
_FLOAT_TAG: Final = "tag:yaml.org,2002:float"
_COLLECTION_TAGS: Final = frozenset({None, "!", "tag:yaml.org,2002:map", "tag:yaml.org,2002:seq"})
