"""Writes the roles that a released commit generates, and the cases that its own command can run with each:

    .venv/bin/python -m tests.compatibility.surface.record_rights COMMIT

It needs ``make setup``, and replaces the file of the release before.
"""

import os
import shutil
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterable, Iterator
from itertools import groupby
from pathlib import Path
from typing import Any

import yaml

from tests.compatibility.surface import rights
from tests.compatibility.surface.outputs import cases
from tests.unit.cli.fakes import STACK, FakeApi, run

_ROOT_NAMESPACE = "lockflight-system"
_NAMES = ("business", "cab", "pen-test")
"""The approval roles and the type of evidence that the cases name."""


def _rendered(chart: str, values: dict[str, Any]) -> list[dict[str, Any]]:
    command = ["helm", "template", "lockflight", f"charts/{chart}", "--namespace", _ROOT_NAMESPACE, "--values", "-"]
    text = subprocess.run(command, input=yaml.safe_dump(values), stdout=subprocess.PIPE, text=True, check=True).stdout
    return [each for each in yaml.load_all(text, yaml.CSafeLoader) if each]


def _people(chart: str, prefix: str) -> dict[str, Any]:
    """A group for each job in the values of a chart."""
    people = {}
    for job, default in yaml.safe_load(Path("charts", chart, "values.yaml").read_text())["people"].items():
        group = [{"kind": "Group", "name": f"{prefix}.{job}"}]
        people[job] = dict.fromkeys(_NAMES, group) if isinstance(default, dict) else group
    return people


def _generated() -> Iterator[dict[str, Any]]:
    yield from _rendered("lockflight", {"people": _people("lockflight", "hub")})
    environments = [{"name": "uat", "tier": "UAT"}, {"name": "production", "tier": "Production"}]
    values = {"stack": STACK, "environments": environments, "people": _people("lockflight-stack", "stack")}
    yield from _rendered("lockflight-stack", values)
    result = run(FakeApi(), "process", "init", "process", "--team", STACK, "--offline")
    assert result.exit_code == 0, result.output
    for path in sorted(Path("process").rglob("*.yaml")):
        for each in filter(None, yaml.safe_load_all(path.read_text())):
            yield from _rendered("lockflight-stack", each) if "stack" in each else [each]


def _rule(rule: dict[str, Any]) -> str:
    resources = rule.get("resources") or rule["nonResourceURLs"]
    parts = (rule["verbs"], rule.get("apiGroups", [""]), resources, rule.get("resourceNames"))
    return ":".join(",".join(part) for part in parts if part)


def _roles(objects: list[dict[str, Any]]) -> dict[str, list[str]]:
    """The groups of people with their roles. Each job also counts as bound by hand, in one stack and in all."""
    roles = {
        (each["metadata"].get("namespace", ""), each["metadata"]["name"]): each
        for each in objects
        if each["kind"] in ("Role", "ClusterRole")
    }
    lines: dict[str, set[str]] = defaultdict(set)

    def bind(holder: str, role: dict[str, Any], namespace: str) -> None:
        selectors = [each["matchLabels"] for each in role.get("aggregationRule", {}).get("clusterRoleSelectors", ())]
        for part in roles.values():
            if any(each.items() <= part["metadata"].get("labels", {}).items() for each in selectors):
                bind(holder, part, namespace)
        if role.get("rules"):
            name = role["metadata"]["name"].removeprefix("lockflight-")
            lines[f"role {name}"] |= set(map(_rule, role["rules"]))
            lines[f"holder {holder}"].add(f"{name}@{namespace}" if namespace else name)

    for each in objects:
        name, namespace = each["metadata"].get("name"), each["metadata"].get("namespace", "")
        # The access levels are for target namespaces.
        if "aggregationRule" in each and not name.startswith("lockflight-access-"):
            bind(name.removeprefix("lockflight-"), each, "")
            bind(f"{name.removeprefix('lockflight-')}@{STACK}", each, STACK)
        elif "roleRef" in each and namespace in ("", STACK, _ROOT_NAMESPACE):
            home = namespace if each["roleRef"]["kind"] == "Role" else ""
            for subject in each.get("subjects") or ():
                if subject["kind"] == "Group" and not subject["name"].startswith(("system:", "lockflight:")):
                    bind(subject["name"], roles[home, each["roleRef"]["name"]], namespace)
    # Of holders with the same roles, one is enough.
    kept = {(key if key.startswith("role ") else frozenset(words)): key for key, words in reversed(lines.items())}
    return {key: sorted(lines[key]) for key in sorted(kept.values())}


def _ranges(numbers: Iterable[int]) -> str:
    runs = ([number for _, number in run] for _, run in groupby(enumerate(numbers), lambda each: each[1] - each[0]))
    return ",".join(f"{each[0]}-{each[-1]}" if len(each) > 1 else str(each[0]) for each in runs)


def _accepted(output: str) -> Iterator[tuple[int, rights.Trial]]:
    """The cases that work without limits. Others have later commands, options, or objects."""
    for number, case in enumerate(cases()):
        if case["command"] == "source check":
            # It asks a Git server, and no cluster.
            continue
        trial = rights.Trial(case, output)
        if trial.unlimited.exit_code == 0 or trial.unlimited.stdout:
            yield number, trial


def _text() -> str:
    lines = defaultdict(list, _roles(list(_generated())))
    trials = {output: dict(_accepted(output)) for output in set(rights.OUTPUTS.values())}
    for holder, held in rights.holders(lines).items():
        for how, output in rights.OUTPUTS.items():
            if worked := [number for number, each in trials[output].items() if each.works(held, how)]:
                lines[f"cases {_ranges(worked)}"].append(f"{how}:{holder}")
    return "".join(f"{key}: {' '.join(words)}\n" for key, words in lines.items())


def record(commit: str) -> None:
    """Run this module again among the files of the commit, with its fake of the API server."""
    root = Path(__file__).parents[3]
    paths = ("operator", "charts", "crds", "tests/__init__.py", "tests/unit/cli/fakes.py")
    archive = subprocess.run(["git", "archive", commit, *paths], cwd=root, stdout=subprocess.PIPE, check=True).stdout
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run(["tar", "-x"], input=archive, cwd=folder, check=True)
        shutil.copytree(root / "tests/compatibility/surface", Path(folder, "tests/compatibility/surface"))
        variables = {"PYTHONPATH": f"{folder}/operator", "PATH": f"{root}/.tools/bin{os.pathsep}{os.environ['PATH']}"}
        command = [sys.executable, "-m", "tests.compatibility.surface.record_rights"]
        result = subprocess.run(command, cwd=folder, env=os.environ | variables, stdout=subprocess.PIPE, check=True)
    for earlier in rights.FOLDER.glob("*.txt"):
        earlier.unlink()
    (rights.FOLDER / f"{commit}.txt").write_bytes(result.stdout)


if __name__ == "__main__":
    if sys.argv[1:]:
        record(sys.argv[1])
    else:
        sys.stdout.write(_text())
