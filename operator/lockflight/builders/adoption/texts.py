"""Interprets Helm's ``--set`` parameters and Flux's ``${NAME}`` variables, so that an adoption gets their results."""

import copy
import re
from collections.abc import Mapping
from typing import Any, Final

from lockflight.builders.adoption.origin import Parameter
from lockflight.builders.release_settings import as_helm_reads
from lockflight.operations.common.errors import CliError

_SEGMENT: Final = re.compile(r"\[(?P<index>[0-9]{1,4})\]|(?:^|\.)(?P<key>(?:\\.|[^.\[\\])+)")
_VARIABLE: Final = re.compile(r"\$\$|\$\{(?P<name>\w+)(?:(?::=|:-|=)(?P<default>[^{}$]*))?\}|\$\{[^}]*\}")


def with_parameter(values: Mapping[str, Any], parameter: Parameter) -> dict[str, Any]:
    """The values after ``helm --set``. Raises CliError."""
    segments = list(_SEGMENT.finditer(parameter.name))
    if not segments or "".join(each[0] for each in segments) != parameter.name or segments[0]["index"]:
        msg = f"Helm parameter {parameter.name!r} is not a path such as image.tag or hosts[0]: correct it"
        raise CliError(msg)
    path = [int(each["index"]) if each["index"] else _unescaped(each["key"]) for each in segments]
    text = parameter.value
    is_list = text.startswith("{") and text.endswith("}")
    items = [_typed(item, parameter) for item in (re.split(r"(?<!\\),", text[1:-1]) if is_list else [text])]
    result: dict[str, Any] = _put(copy.deepcopy(dict(values)), path, items if is_list else items[0])
    return result


def _put(parent: Any, path: list[Any], value: Any) -> Any:
    if not path:
        return value
    key, *rest = path
    if isinstance(key, int):
        parent = parent if isinstance(parent, list) else []
        parent += [None] * (key + 1 - len(parent))
        parent[key] = _put(parent[key], rest, value)
    else:
        parent = parent if isinstance(parent, dict) else {}
        parent[key] = _put(parent.get(key), rest, value)
    return parent


def _typed(text: str, parameter: Parameter) -> Any:
    text = _unescaped(text)
    return text if parameter.is_text else as_helm_reads(text)


def _unescaped(text: str) -> str:
    return re.sub(r"\\(.)", r"\1", text)


def substitute(text: str, variables: Mapping[str, str]) -> tuple[str, list[str]]:
    """The text as Flux substitutes it, and the variables in it that ``variables`` lacks. Raises CliError."""
    unknown: list[str] = []

    def value_of(found: re.Match[str]) -> str:
        if found[0] == "$$":
            return "$"
        if found["name"] is None:
            msg = f"only ${{NAME}} and ${{NAME:=DEFAULT}} are substituted: replace {found[0][:60]} in Git first"
            raise CliError(msg)
        if found["name"] not in variables:
            unknown.append(found["name"])
        return variables.get(found["name"], "").replace("\n", "") or found["default"] or ""

    return _VARIABLE.sub(value_of, text), unknown
