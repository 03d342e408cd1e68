"""The fields of ``-o json``, found by running the cases of outputs.jsonl against an API server in memory."""

import json
import os
from collections import Counter
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from typing import Any
from unittest.mock import patch

from click.testing import Result

from tests.compatibility.surface.declared import Groups
from tests.unit.cli.fakes import Clock, FakeApi, run

CASES = Path(__file__).with_name("outputs.jsonl")


def cases() -> Iterator[dict[str, Any]]:
    """Each line is an object with its ``id``, or a case that names the objects which exist while it runs."""
    objects = {}
    for line in map(json.loads, CASES.read_text().splitlines()):
        if "id" in line:
            objects[line["id"]] = line["object"]
        else:
            yield line | {"objects": [objects[each] for each in line["objects"]]}


def fields(group: str, data: Any) -> Groups:
    """An object of the API counts as one item, because its fields are those of the CRD."""
    if isinstance(data, list):
        for entry in data:
            yield from fields(f"{group}[]", entry)
    elif isinstance(data, dict) and {"kind", "metadata"} <= data.keys():
        yield group, [f"={data['kind']}"]
    elif isinstance(data, dict):
        names = {name: name.replace(" ", "_") for name in data}
        yield group, names.values()
        for name, value in data.items():
            yield from fields(f"{group}.{names[name]}", value)


def _paths(path: str, data: Any) -> Iterator[str]:
    if isinstance(data, list):
        for entry in data:
            yield from _paths(f"{path}[]", entry)
    elif isinstance(data, dict):
        for name, value in data.items():
            yield from _paths(f"{path}.{name.replace(' ', '_')}", value)
    else:
        yield path


def shape(data: Any) -> set[str]:
    """The fields that are set in each printed spec. A CRD may allow two forms, but a script reads only one."""
    return {path for path in _paths("", data) if ".spec." in path}


def server_of(case: dict[str, Any]) -> FakeApi:
    api = FakeApi()
    for each in case["objects"]:
        api.objects[each["kind"], each["metadata"].get("namespace", ""), each["metadata"]["name"]] = each
    api.objects = {key: json.loads(json.dumps(each)) for key, each in api.objects.items()}
    api.rbac, api.secrets = case.get("rbac", {}), case.get("secrets", {})
    api.holds = {who: set(map(tuple, rights)) for who, rights in case.get("holds", {}).items()}
    api.exposition = case.get("exposition", "")
    return api


def run_case(case: dict[str, Any], api: Any, output: str) -> Result:
    clock = Clock()
    if "now" in case:
        clock.time = datetime.fromisoformat(case["now"])
    with patch.dict(os.environ, case.get("variables", {})):
        return run(api, *case["arguments"], "-o", output, clock=clock)


def replay(case: dict[str, Any]) -> tuple[int, Any]:
    """The exit code, and the data that was printed."""
    result = run_case(case, server_of(case), "json")
    return result.exit_code, json.loads(result.stdout or "null")


def json_fields() -> Groups:
    numbers = Counter[str]()
    for case in cases():
        exit_code, data = replay(case)
        yield f"exit codes of {case['command']}", [str(exit_code)]
        yield from fields(f"json {case['command']} $", data)
        # By case, because another one may still have the field. So new cases go to the end of the file.
        numbers[case["command"]] += 1
        yield f"shape of {case['command']}, case {numbers[case['command']]}", shape(data)
