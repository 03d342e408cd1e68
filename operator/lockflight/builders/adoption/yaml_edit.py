"""Adds to a YAML file that people maintain, and keeps their comments and layout."""

import sys
import textwrap
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

import click
import yaml

from lockflight.builders.release_spec import values_from
from lockflight.writers.yaml_output import dump_documents

_Edit = tuple[int, int, str]
"""Start, end, and the new text."""


def edited(text: str, wanted: Mapping[str, Any]) -> str:
    """``text`` with the content ``wanted``. Where editing does not give that, as with aliases, it is written anew."""
    with suppress(click.ClickException, yaml.YAMLError):
        result = text = text if text.endswith("\n") else f"{text}\n"
        edits = _edits(text, yaml.compose(text, yaml.SafeLoader), values_from(text.encode(), ""), wanted)
        for start, end, new in reversed(list(edits)):
            result = result[:start] + new + result[end:]
        if values_from(result.encode(), "") == wanted:
            return result
    return dump_documents([wanted])


def _edits(text: str, node: Any, old: Any, new: Any) -> Iterator[_Edit]:
    """Yield the start, end, and new text of each edit that turns ``old`` into ``new``, in the order of the text."""
    if old == new or node is None:
        return
    added: Any
    if isinstance(old, dict) and isinstance(new, dict) and not (node.flow_style and old.keys() != new.keys()):
        for key, member in node.value:
            yield from _edits(text, member, old.get(key.value), new.get(key.value))
        added = {key: value for key, value in new.items() if key not in old}
    elif isinstance(old, list) and isinstance(new, list) and not (node.flow_style and len(old) != len(new)):
        for members in zip(node.value, old, new, strict=False):
            yield from _edits(text, *members)
        added = new[len(old) :]
    else:
        in_list = yaml.safe_dump([new], default_flow_style=True, sort_keys=False, width=sys.maxsize)
        yield node.start_mark.index, node.end_mark.index, in_list.strip()[1:-1]
        return
    if added:
        end = text.index("\n", _end_of(node) - 1) + 1
        yield end, end, textwrap.indent(dump_documents([added]), " " * node.start_mark.column)


def _end_of(node: Any) -> int:
    """Return where a node's content ends. The end mark of a block would include the comments after it."""
    if isinstance(node, yaml.ScalarNode) or node.flow_style:
        return int(node.end_mark.index)
    return max(map(_end_of, node.value[-1] if isinstance(node, yaml.MappingNode) else node.value))
