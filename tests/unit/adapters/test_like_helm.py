"""Generated values and chart metadata render as they do with ``helm template``."""

import asyncio
import json
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
import yaml
from hypothesis import example, given
from hypothesis import strategies as st

from lockflight.adapters import charts
from lockflight.adapters.helm_engine import HelmCommands
from lockflight.adapters.helm_program import Capabilities, HelmEnvironment
from lockflight.adapters.helm_render import HelmRenderer
from lockflight.api.release import Chart
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.plans.values.merging import parse_values
from lockflight.policy.releases.versions import is_same_chart_version
from lockflight.ports.charts import PulledChart
from lockflight.ports.helm import HelmJob
from tests.exploring import examples
from tests.fakes.charts import describe
from tests.unit.adapters.test_hostile_charts import packed
from tests.unit.charts.helm import HELM

TEMPLATE = """apiVersion: v1
kind: ConfigMap
metadata: {name: seen}
binaryData:
  values: {{ toJson .Values | b64enc }}
  types: {{ printf "%#v" .Values | b64enc }}
  chart: {{ toJson .Chart | b64enc }}
data:
  {{- range $index, $key := keys .Values | sortAlpha }}
  {{- if kindIs "string" (get $.Values $key) }}
  text{{ $index }}: {{ get $.Values $key | quote }}
  {{- end }}
  {{- end }}
"""
DEFAULTS = "a: {b: 1, c: [2]}\nb: text\n"

SPECIAL = "\0\t\n\r \"#'-:\\\x7f\x80\x85\x9f\xa0\u2028\u2029\ufeff\ufffd\ufffe\uffff🔥\U0010ffff"
TEXT = st.text(st.characters(codec="utf-8") | st.sampled_from(SPECIAL), max_size=8)
KEYS = st.sampled_from(["a", "b", "c", "<<", "null", "1e3", "k" * 1100]) | TEXT
NUMBERS = st.integers(-(2**65), 2**65) | st.floats(allow_nan=False, allow_infinity=False).filter(bool)
VALUES = st.dictionaries(
    KEYS,
    st.recursive(
        st.none() | st.booleans() | NUMBERS | TEXT,
        lambda inner: st.lists(inner, max_size=3) | st.dictionaries(KEYS, inner, max_size=3),
        max_leaves=6,
    ),
    max_size=4,
)
VERSIONS = st.from_regex(r"v?[0-9]{1,4}(\.[0-9]{1,2}){0,2}(-[a-z][a-z0-9-]{0,3})?(\+[a-z0-9]{1,3})?", fullmatch=True)
METADATA = st.fixed_dictionaries(
    {"apiVersion": st.sampled_from(["v1", "v2"]), "name": st.just("sample"), "version": VERSIONS},
    optional={"description": TEXT, "appVersion": TEXT, "annotations": st.dictionaries(TEXT, TEXT, max_size=2)},
)
DIALECTS = st.builds(
    "{}://json-schema.org/{}schema{}".format,
    st.sampled_from(["http", "https"]),
    st.sampled_from(["", "draft-04/", "draft-06/", "draft-07/", "draft/2019-09/", "draft/2020-12/"]),
    st.sampled_from(["", "#"]),
)
BARE_WORDS = st.lists(st.text("0123456789abefnoxyE+._", min_size=1, max_size=6), max_size=4)
SAVED_AS = st.sampled_from([("utf-8", "\n"), ("utf-8-sig", "\r\n")])

Render = Callable[[bytes, Mapping[str, Any]], Sequence[Mapping[str, Any]]]


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("like-helm")


@pytest.fixture(scope="module")
def render(folder: Path) -> Iterator[Render]:
    """Renders like the operator, with one engine for all examples."""
    environment = HelmEnvironment(folder, "none")
    commands = HelmCommands(str(HELM), environment, str(HELM.with_name("helm-engine")))
    renderer = HelmRenderer(commands, environment.scratch)

    def rendered(archive: bytes, values: Mapping[str, Any]) -> Sequence[Mapping[str, Any]]:
        note = describe(archive, "chart sample")
        charts.store(folder / "cached.tgz", archive, note)
        chart = PulledChart(note.archive, folder / "cached.tgz", note.archive)
        job = HelmJob("shop", "shop-app", chart, values, timedelta(minutes=1))
        return loop.run_until_complete(renderer.render(job, Capabilities("v1.37.0", ("v1",)))).objects

    loop = asyncio.new_event_loop()
    yield rendered
    loop.run_until_complete(commands.close())
    loop.close()


class _Dumper(yaml.SafeDumper):
    """With quotes, each number has a tag. For Helm, one that does not fit into 64 bits is no integer."""

    def represent_number(self, number: int) -> yaml.ScalarNode:
        tag = "int" if -(2**63) <= number < 2**64 else "float"
        return self.represent_scalar(f"tag:yaml.org,2002:{tag}", str(number))


_Dumper.add_representer(int, _Dumper.represent_number)


def as_yaml(value: Any) -> str:
    """Written by another library than Lockflight uses to pass values to Helm."""
    return yaml.dump(value, Dumper=_Dumper, default_style='"', width=10_000)


@examples(25)
@given(st.lists(VALUES, max_size=3), BARE_WORDS, METADATA, DIALECTS, SAVED_AS)
@example(
    [
        {"a": {"b": None}, "b": SPECIAL, SPECIAL: 2**63 - 1, "d": [2**63, 2**64 - 1, 2**64, -(2**63) - 1]},
        {"k" * 1100: 1e-7, "c": "a \x85 b \u2028 c"},
    ],
    [".0_0", "0o17", "y"],
    {
        "apiVersion": "v2",
        "name": "sample",
        "version": "v2026.03",
        "description": "🔥",
        "annotations": {"a": "x" * 70_000},
    },
    "http://json-schema.org/schema#",
    ("utf-8-sig", "\r\n"),
)
def test_a_chart_renders_as_with_helm_template(
    folder: Path,
    render: Render,
    documents: list[dict[str, Any]],
    words: list[str],
    metadata: dict[str, Any],
    dialect: str,
    saved_as: tuple[str, str],
) -> None:
    archive = packed(
        Chart_yaml=as_yaml(metadata),
        values_yaml=DEFAULTS,
        values_schema_json=json.dumps({"$schema": dialect, "type": "object"}),
        templates__seen_yaml=TEMPLATE,
    )
    bare = "".join(f"word{number}: {word}\n" for number, word in enumerate(words))
    text = "".join(f"{document}---\n" for document in (bare, *map(as_yaml, documents)))
    content = text.replace("\n", saved_as[1]).encode(saved_as[0])
    (folder / "chart.tgz").write_bytes(archive)
    (folder / "values.yaml").write_bytes(content)
    command = [str(HELM), "template", "shop-app", "chart.tgz", "--values", "values.yaml"]
    helm = subprocess.run(command, cwd=folder, capture_output=True, check=False)
    assert helm.returncode == 0, helm.stderr

    chart = Chart(oci="oci://registry.example/sample", version=metadata["version"])
    assert is_same_chart_version(describe(archive, "chart sample").version, chart.version)
    values = parse_values(content, "the file", 1_048_576, secret=False)
    assert canonical_digest(values)
    assert list(render(archive, values)) == list(yaml.safe_load_all(helm.stdout))
