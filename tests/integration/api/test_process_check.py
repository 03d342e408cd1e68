"""`process check` reads the same files as `kubectl apply --dry-run=server`, and refuses the same objects."""

import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from lockflight.api.kinds import KINDS
from lockflight.cli.rules.process_sources import InvalidFileError, parse_source, read_texts
from lockflight.crdgen import structural
from lockflight.devcluster.external import ClusterLike

from .cases import CASES
from .objects import DROP, Json, change, documented, full, put
from .server import NAMESPACE, RefusedError, Server
from .violations import violations

pytestmark = pytest.mark.usefixtures("server")

CALENDAR: Json = {
    "apiVersion": "lockflight.dev/v1alpha1",
    "kind": "ReleaseCalendar",
    "metadata": {"name": "checked", "namespace": NAMESPACE},
    "spec": {"timeZone": "UTC", "sprint": {"start": "2026-12-15", "length": "2w"}},
}
EDITS: dict[str, list[object]] = {
    "apiVersion": ["lockflight.io/v1alpha1", "lockflight.dev/v1", "v1", DROP],
    "kind": ["Releasecalendar"],
    "metadata.name": ["Patch Upgrade", "a.b", "a..b", "a" * 253, "a" * 254, 2027, DROP],
    "metadata.namespace": [DROP, None, ""],
    "metadata.label": [{"a": "b"}],
    "metadata.labels": [None, {"a": 1}, {"a": ""}, {"a": None}, {"a": "b c"}, {"a b": "c"}, {"a.example/B": "C_d"}],
    "metadata.annotations": [{"A.example/b": "any text"}, {"a": True}],
    "metadata.creationTimestamp": [None, "2026-12-01T00:00:00Z"],
    "status": [None, {}, {"observedGeneration": 3}],
    "timeZone": ["UTC"],
    "spec": [None, DROP],
    "spec.time_zone": ["UTC", None],
    "spec.timeZone": ["UTC\n", None],
    "spec.train": [None, {}],
    "spec.train.sprints": [2, 2.0, 2.5, "2", True, None],
    "spec.holidays.country": [False, "NO"],
    "spec.holidays.dates": [None, [], [None], ["2027-12-24"] * 2, ["2027-02-29"], ["2028-02-29"]],
}


def _apply(cluster: ClusterLike, folder: Path) -> subprocess.CompletedProcess[str]:
    kubectl = [cluster.tools / "kubectl", "--kubeconfig", cluster.kubeconfig("admin"), "-n", NAMESPACE]
    command = [*kubectl, "apply", "--dry-run=server", "-o", "name", "-f", folder]
    return subprocess.run(command, env=cluster.env, capture_output=True, text=True, timeout=300, check=False)


def _examples() -> Iterator[tuple[str, Json]]:
    """Each example, both sides of each rule, and each sort of constraint once for a kind."""
    for case in CASES:
        if case.before is None:
            yield from ((str(case), change(documented(case.kind)[0], each)) for each in (case.accepted, case.refused))
    for kind in KINDS:
        schema = structural(kind.model, without=frozenset({"metadata"}))["properties"]["spec"]
        examples = full(kind.name)
        yield from ((kind.name, each) for each in examples)
        found = violations(schema, examples[0]["spec"], "spec", ("spec",))
        for violation in {each.constraint.split()[0]: each for each in found}.values():
            yield f"{kind.name} {violation}", put(examples[0], violation.steps, violation.value)


def _problems(manifest: Json) -> list[str]:
    try:
        source = parse_source("rule.json", json.dumps(manifest).encode(), NAMESPACE, None, NAMESPACE)
    except InvalidFileError as error:
        return [error.message]
    return [each.message for each in source.findings]


def test_the_same_edits_are_refused(cluster: ClusterLike, tmp_path: Path) -> None:
    edits = [{field: value} for field, values in EDITS.items() for value in values]
    for number, edit in enumerate(edits):
        (tmp_path / f"{number}.json").write_text(json.dumps(change(CALENDAR, edit)))
    result = _apply(cluster, tmp_path)
    refused = {int(number) for number in re.findall(r'/(\d+)\.json"', result.stderr)}
    assert len(refused) + len(result.stdout.split()) == len(edits), result.stderr
    differences = [
        f"{edit}: {problems or 'only kubectl refuses it'}"
        for number, edit in enumerate(edits)
        if bool(problems := _problems(change(CALENDAR, edit))) != (number in refused)
    ]
    assert not differences, "\n".join(differences)


def test_the_rules_and_constraints_of_all_kinds_have_the_same_results(server: Server) -> None:
    """Sends the dry runs itself, because kubectl takes much longer for hundreds of objects."""
    differences = []
    for title, example in _examples():
        refusal, problems = None, _problems(example)
        try:
            server.try_create(example)
        except RefusedError as error:
            refusal = error
        if bool(refusal) != bool(problems):
            differences.append(f"{title}: {refusal or problems}")
    assert not differences, "\n".join(differences)


def test_the_same_files_are_read(cluster: ClusterLike, tmp_path: Path) -> None:
    def calendar(name: str) -> Json:
        return change(CALENDAR, {"metadata.name": name, "metadata.annotations.note": "\N{ROCKET}"})

    names = ("a.yaml", "a.yml", "yaml.json", ".hidden.yaml", ".yaml", "b.YAML", "a.yaml.bak", "a.txt", ".git/a.yaml")
    texts = {name: yaml.safe_dump(calendar(f"file-{number}")) for number, name in enumerate(names)}
    bare = change(calendar("bare"), {"apiVersion": DROP, "kind": DROP})
    texts |= {
        "empty.yaml": "# nothing yet",
        "tabs.json": json.dumps(calendar("tabs"), indent="\t"),
        "stream.json": json.dumps(calendar("first")) + json.dumps(calendar("second")),
        "list.json": json.dumps({"apiVersion": "v1", "kind": "List", "items": [calendar("item")]}),
        "typed.json": json.dumps(
            {"apiVersion": CALENDAR["apiVersion"], "kind": "ReleaseCalendarList", "items": [bare]}
        ),
    }
    (tmp_path / ".git").mkdir()
    for name, text in texts.items():
        (tmp_path / name).write_text(text)
    (tmp_path / "windows.json").write_text(json.dumps(calendar("windows")), encoding="utf-16")
    result = _apply(cluster, tmp_path)
    assert result.returncode == 0, result.stderr
    sources = [parse_source(name, text, NAMESPACE, None) for name, text in read_texts([str(tmp_path)]).items()]
    read = {name for source in sources for _, _, name in source.rules}
    assert read == {line.partition("/")[2] for line in result.stdout.split()}
