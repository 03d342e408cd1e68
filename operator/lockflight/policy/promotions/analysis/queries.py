"""Fills placeholders such as ``{namespace}`` into a PromQL query. They only become escaped label values, never syntax.

This is no parser: the server judges the grammar. It only finds strings, comments, and brackets, as Prometheus does.
"""

import re
from collections.abc import Iterator
from dataclasses import asdict, dataclass, fields
from typing import Final

from lockflight.api.analysis import MAX_QUERY_LENGTH


class QueryError(ValueError):
    """The query cannot be sent. The message says what to change."""


@dataclass(frozen=True, slots=True)
class Placeholders:
    """What a query can refer to. ``cluster`` is empty for the hub."""

    namespace: str
    application: str
    version: str
    environment: str
    cluster: str = ""


_NAMES: Final = "|".join(field.name for field in fields(Placeholders))
_PLACEHOLDER: Final = re.compile(rf"\{{({_NAMES})\}}")
_OTHER_TEMPLATE: Final = re.compile(rf"\{{\{{[^{{}}]*\}}\}}|\$\{{\w+(:\w+)?\}}|\$[A-Za-z_]\w*|\\\{{({_NAMES})\}}")
"""Variables of Argo Rollouts, Flagger, and Grafana, which would match nothing, and an escape that would spill over."""
_TOKEN: Final = re.compile(
    r"""(?P<string>"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|`[^`]*`)"""
    rf"|(?P<blank>\s+|#[^\n\r]*)|(?P<placeholder>\{{(?:{_NAMES})\}})|=~|!~|!=|."
)
_REGEX_OPERATORS: Final = ("=~", "!~")
_MATCH_OPERATORS: Final = ("=", "!=", *_REGEX_OPERATORS)
_CLOSING: Final = {"(": ")", "[": "]", "{": "}"}
_REGEX_SYNTAX: Final = re.compile(r"[\\.+*?()|\[\]{}^$]")


def expand(query: str, placeholders: Placeholders) -> str:
    """The query as it is sent. Raises QueryError."""
    values = asdict(placeholders)
    text = "".join(_filled(token, operator, values) if operator else token for token, operator in _tokens(query))
    if len(text) > MAX_QUERY_LENGTH:
        msg = f"it has more than {MAX_QUERY_LENGTH} characters with its placeholders replaced: use a recording rule"
        raise QueryError(msg)
    return text


def _tokens(query: str) -> Iterator[tuple[str, str]]:
    """All tokens. The value of a label matcher comes with its operator, all others with an empty one."""
    brackets: list[str] = []
    previous = ""
    for match in _TOKEN.finditer(query):
        token = match[0]
        if match["blank"]:
            yield token, ""
            continue
        is_value = bool(match["string"]) and brackets[-1:] == ["{"] and previous in _MATCH_OPERATORS
        if not is_value and (misplaced := _PLACEHOLDER.search(token)):
            msg = f'{misplaced[0]} is only allowed in the value of a label matcher, such as name="{misplaced[0]}"'
            raise QueryError(msg)
        if token in ('"', "'", "`"):
            msg = f"the string that begins at character {match.start() + 1} does not end: add {token}"
            raise QueryError(msg)
        if token in _CLOSING:
            brackets.append(token)
        elif token in _CLOSING.values() and (not brackets or _CLOSING[brackets.pop()] != token):
            msg = f"the {token} at character {match.start() + 1} has no opening bracket"
            raise QueryError(msg)
        yield token, previous if is_value else ""
        previous = token
    if brackets:
        msg = f"a {brackets[-1]} is not closed: add {_CLOSING[brackets[-1]]}"
        raise QueryError(msg)


def _filled(string: str, operator: str, values: dict[str, str]) -> str:
    if other := _OTHER_TEMPLATE.search(string):
        known = ", ".join(f"{{{name}}}" for name in values)
        msg = f"{other[0]} is not a placeholder: use one of {known}"
        raise QueryError(msg)
    return _PLACEHOLDER.sub(lambda match: _escaped(values[match[1]], operator, string[0]), string)


def _escaped(value: str, operator: str, quote: str) -> str:
    if operator in _REGEX_OPERATORS:
        value = _REGEX_SYNTAX.sub(r"\\\g<0>", value)
    if quote != "`":
        return value.replace("\\", "\\\\").replace(quote, f"\\{quote}").replace("\n", "\\n")
    if "`" in value:
        msg = 'a value with a backtick cannot be put between backticks: use "'
        raise QueryError(msg)
    return value
