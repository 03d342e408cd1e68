"""Command lines and manifests that were written for a released commit."""

import json
import shlex
from collections.abc import Iterator
from typing import Any

import yaml

from tests.apiserver import RequestRefusedError
from tests.compatibility.upgrade.installation import Installation
from tests.e2e.stack import API

_POPULATION = "audit population --from 2020-01-01 --to 2099-12-31"
_QUERIES = {
    "-n frozen board": None,
    "-n frozen why frozen-1.1.0-production": None,
    "-n frozen diff waiting": None,
    "-n standard cab agenda": None,
    "-n frozen plan frozen-1.1.0 --env production": "-n frozen plan frozen-1.1.0 --to production",
    "-n by-hand drift show --env production": "-n by-hand drift show production --application by-hand",
    "-n frozen promote frozen-1.1.0 --env production": "-n frozen promote frozen-1.1.0 production",
    f"{_POPULATION} --root-namespace lockflight-system": f"{_POPULATION} --root lockflight-system",
}
"""Each with its command line in format 1, if that was another."""
_RENAMED = {".deployments", ".putBack", ".spec.takesOver", ".gates.retryAt"}
"""Keys that the changelog lists with their successors."""


def command_lines(site: Installation) -> dict[str, tuple[list[str], list[str]]]:
    """Commands that change nothing and print JSON, with their arguments for the released command and for today's."""
    return {
        line: (_arguments(first if first and site.format == 1 else line), _arguments(line))
        for line, first in _QUERIES.items()
    }


def _arguments(line: str) -> list[str]:
    return [*shlex.split(line), "-o", "json"]


def missing_fields(old_output: str, new_output: str) -> set[str]:
    """The paths of the fields that only the old JSON has, down to the members of its lists."""
    old, new = json.loads(old_output), json.loads(new_output)
    if isinstance(new, dict) and new.get("findings") == []:
        # A finding that has been resolved since takes its fields with it.
        old["findings"] = []
    missing = set(_paths(old, "")) - set(_paths(new, ""))
    return {path for path in missing if not f"{path}.".startswith(tuple(f"{each}." for each in _RENAMED))}


def _paths(value: Any, path: str, depth: int = 2) -> Iterator[str]:
    if isinstance(value, list):
        for member in value:
            yield from _paths(member, path, depth)
    elif isinstance(value, dict) and depth:
        for key, member in value.items():
            yield f"{path}.{key}"
            yield from _paths(member, f"{path}.{key}", depth - 1)


def refused_examples(site: Installation) -> dict[str, str]:
    """The example objects of the released commit that the API server refuses in a dry run, with its answer."""
    refused = {}
    for path in sorted((site.source / "manifests/examples").rglob("*.yaml")):
        for obj in yaml.load_all(path.read_text(encoding="utf-8"), yaml.CSafeLoader):
            if obj and obj.get("apiVersion") == API:
                name = f"{path.relative_to(site.source)}: {obj['kind']} {obj['metadata']['name']}"
                shared = obj["metadata"].get("namespace") == "lockflight-system" or "organi" in path.parent.name
                obj["metadata"] = {"name": "example", "namespace": "lockflight-system" if shared else "routine"}
                url = site.api()._path(obj["kind"].lower(), obj["metadata"]["namespace"])
                try:
                    site.api().send("POST", f"{url}?dryRun=All&fieldValidation=Strict", obj)
                except RequestRefusedError as error:
                    refused[name] = str(error)
    return refused
