"""Writes YAML that kubectl and Helm read unchanged."""

from collections.abc import Iterable
from typing import Any

import yaml

from lockflight.policy.common.yaml import is_text_without_quotes

_LINE_BREAKS = frozenset("\x85\u2028\u2029")


class _Dumper(yaml.SafeDumper):
    """PyYAML leaves out the quotes of ``1e3``, ``0o17``, and ``y``, which Go reads as numbers and a boolean."""


def _represent_text(dumper: _Dumper, text: str) -> yaml.Node:
    style = '"' if _LINE_BREAKS.intersection(text) else None if is_text_without_quotes(text) else "'"
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style)


_Dumper.add_representer(str, _represent_text)
_Dumper.add_multi_representer(str, _represent_text)


def dump_documents(documents: Iterable[Any]) -> str:
    """The documents, with keys in their order."""
    return yaml.dump_all(documents, Dumper=_Dumper, sort_keys=False, allow_unicode=True)
