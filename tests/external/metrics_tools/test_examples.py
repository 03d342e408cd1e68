"""Prometheus accepts the queries in the manual's examples, and the alerts that its values turn on."""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.examples import Program, rendered, samples


def queries_in(node: Any) -> Iterator[str]:
    if isinstance(node, dict) and isinstance(node.get("query"), str):
        yield node["query"]
    for each in node.values() if isinstance(node, dict) else node if isinstance(node, list) else ():
        yield from queries_in(each)


def check(groups: list[dict[str, Any]], folder: Path) -> None:
    (folder / "rules.yaml").write_text(json.dumps({"groups": groups}))
    done = subprocess.run(["promtool", "check", "rules", folder / "rules.yaml"], capture_output=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert b" 0 rules" not in done.stdout


def test_each_query_is_valid(tmp_path: Path) -> None:
    queries = queries_in([each.content for program in Program for each in samples(program)])
    check([{"name": "manual", "rules": [{"record": f"q{n}", "expr": q} for n, q in enumerate(queries)]}], tmp_path)


def test_the_alerts_are_valid(tmp_path: Path) -> None:
    values = (each.content for each in samples(Program.HELM) if "monitoring" in each.content)
    rules = (obj for each in values for obj in rendered("lockflight", each) if obj["kind"] == "PrometheusRule")
    check([group for each in rules for group in each["spec"]["groups"]], tmp_path)
