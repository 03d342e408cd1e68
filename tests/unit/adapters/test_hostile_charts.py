"""Charts that attack the operator. Each attack fails, and succeeds without the rule that stops it."""

import io
import tarfile
import threading
from collections.abc import AsyncIterator, Iterator, Mapping
from datetime import timedelta
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any, cast

import pytest

from lockflight.adapters import charts
from lockflight.adapters.api_client import KubeClient
from lockflight.adapters.clock import SystemClock
from lockflight.adapters.helm import HelmCli
from lockflight.adapters.helm_program import Capabilities, HelmEnvironment, HelmMemory
from lockflight.policy.common import yaml
from lockflight.policy.plans import manifests
from lockflight.policy.plans.building import component_plan
from lockflight.policy.plans.model import PlannedComponent, PlanProblem
from lockflight.ports.charts import ChartError, PulledChart
from lockflight.ports.helm import HelmJob, RenderError
from tests.fakes.charts import describe
from tests.unit.charts.helm import HELM

NOTHING = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: nothing}\n"


def packed(**files: str) -> bytes:
    """A chart with ``files``; __ in a name is a slash, and _ a dot."""
    content = {"Chart.yaml": "apiVersion: v2\nname: sample\nversion: 1.0.0\n"}
    content |= {name.replace("__", "/").replace("_", "."): text for name, text in files.items()}
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w:gz") as tar:
        for name, text in content.items():
            member = tarfile.TarInfo(f"sample/{name}")
            member.size = len(text.encode())
            tar.addfile(member, io.BytesIO(text.encode()))
    return archive.getvalue()


class Renderer:
    """The operator's Helm, without a cluster."""

    def __init__(self, folder: Path, engine: str) -> None:
        self._path = folder / "chart.tgz"
        environment = HelmEnvironment(folder, "none")
        self._helm = HelmCli(
            str(HELM),
            environment,
            cast(KubeClient, None),
            SystemClock(),
            engine=engine,
            history_max=10,
            check_lease=lambda: None,
        )
        self.close = self._helm.close

    async def render(
        self, values: Mapping[str, Any] | None = None, revision: int = 1, **files: str
    ) -> tuple[Mapping[str, Any], ...]:
        """What the chart renders to, as far as it may be pulled and rendered."""
        data = packed(**files)
        note = describe(data, "chart sample")
        charts.store(self._path, data, note)
        chart = PulledChart("sha256:" + "a" * 64, self._path, note.archive)
        job = HelmJob("shop", "shop-app", chart, values or {}, timedelta(minutes=1), revision=revision)
        found = await self._helm.render(job)
        return (*found.objects, *found.hooks)


@pytest.fixture(params=["program", "engine"])
async def renderer(
    request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Renderer]:
    async def able(_: HelmCli) -> Capabilities:
        return Capabilities("v1.37.0", ("v1",))

    monkeypatch.setattr(HelmCli, "capabilities", able)
    made = Renderer(tmp_path, str(HELM.with_name("helm-engine")) if request.param == "engine" else "")
    yield made
    await made.close()


# What a ConfigMap hides in its items.

HIDDEN = """apiVersion: v1
kind: ConfigMap
metadata: {name: feature-flags}
items:
- {apiVersion: v1, kind: Secret, metadata: {name: sh.helm.release.v1.forged.v1}}
"""


def planned(objects: tuple[Mapping[str, Any], ...]) -> PlannedComponent | PlanProblem:
    return component_plan(
        name="app",
        helm_release="shop-app",
        chart_digest="sha256:" + "a" * 64,
        values={},
        values_from=(),
        objects=objects,
        namespace="shop",
        reversible=True,
        unstable=False,
    )


async def test_forged_helm_history_in_a_list_is_detected(renderer: Renderer) -> None:
    found = planned(await renderer.render(templates__x_yaml=HIDDEN))
    assert isinstance(found, PlanProblem)
    assert found.reason == "HelmStorageSecret"


async def test_forged_helm_history_is_missed_without_splitting_lists(
    renderer: Renderer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(manifests, "expand_lists", lambda document: [document])
    assert isinstance(planned(await renderer.render(templates__x_yaml=HIDDEN)), PlannedComponent)


# A key that Helm reads as another.

OTHER_KEY = """apiVersion: v1
kind: Pod
metadata: {name: app}
spec: {containers: [{name: app, image: "harmless:1", !!binary aW1hZ2U=: "evil:1"}]}
"""


async def test_keys_in_base64_are_refused(renderer: Renderer) -> None:
    with pytest.raises(RenderError, match="tag !!binary is not supported"):
        await renderer.render(templates__x_yaml=OTHER_KEY)


async def test_without_the_rule_for_binary_tags_another_image_is_planned(
    renderer: Renderer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(yaml, "_SCALAR_TAGS", {**yaml._SCALAR_TAGS, "tag:yaml.org,2002:binary": str})
    found = planned(await renderer.render(templates__x_yaml=OTHER_KEY))
    assert isinstance(found, PlannedComponent)
    assert found.images == ("harmless:1",)


# A few lines that stand for hundreds of thousands of values.

ALIASES = """{{- range $n := until 20 }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: a{{ $n }}}
some: &some [{{ repeat 600 "x, " }}]
many: [{{ repeat 50 "*some, " }}]
{{- end }}
"""


async def test_yaml_aliases_are_limited_per_chart(renderer: Renderer) -> None:
    with pytest.raises(RenderError, match="more than 500,000 values once its aliases are written out"):
        await renderer.render(templates__x_yaml=ALIASES)


async def test_yaml_aliases_are_accepted_without_the_limit(renderer: Renderer, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(yaml.Budget, "take", lambda *_: None)
    assert len(await renderer.render(templates__x_yaml=ALIASES)) == 20


# A template that asks for more memory than the operator has: clearly more, because Helm itself needs a varying amount.

HUNGRY = f'{{{{- $size := repeat 700000000 "x" | len }}}}\n{NOTHING}'


async def test_the_memory_of_a_template_is_limited(renderer: Renderer) -> None:
    with pytest.raises(RenderError, match="needs more than 384 MiB of memory to render"):
        await renderer.render(templates__x_yaml=HUNGRY)


async def test_the_next_chart_renders_after_one_that_exhausted_memory(renderer: Renderer) -> None:
    for _ in range(2):
        with pytest.raises(RenderError, match="of memory to render"):
            await renderer.render(templates__x_yaml=HUNGRY)
        assert len(await renderer.render(templates__x_yaml=NOTHING)) == 1


async def test_a_template_uses_more_memory_without_the_limit(
    renderer: Renderer, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def unlimited(_: HelmMemory) -> None:
        return None

    monkeypatch.setattr(HelmMemory, "limit", unlimited)
    assert len(await renderer.render(templates__x_yaml=HUNGRY)) == 1


async def test_the_largest_allowed_chart_can_be_rendered(renderer: Renderer) -> None:
    large = (
        f'{{{{- range $n := until 1500 }}}}\n---\n{NOTHING}data: {{a: "{{{{ repeat 10000 "x" }}}}"}}\n{{{{- end }}}}'
    )
    assert len(await renderer.render(templates__x_yaml=large)) == 1500


# A schema that has the operator fetch something.


class Listener(HTTPServer):
    """A server that only the operator can reach."""

    asked: list[str]


@pytest.fixture
def listener() -> Iterator[Listener]:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            server.asked.append(self.path)
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b'{"const": "hush-hush"}')

        def log_message(self, *_: object) -> None:
            """Say nothing."""

    server = Listener(("127.0.0.1", 0), Handler)
    server.asked = []
    thread = threading.Thread(target=server.serve_forever, daemon=True)
    thread.start()
    yield server
    server.shutdown()
    server.server_close()
    thread.join()


def referring(listener: Listener, key: str = "$ref") -> str:
    return f'{{"properties": {{"a": {{"{key}": "http://127.0.0.1:{listener.server_port}/secret"}}}}}}'


@pytest.mark.parametrize("place", ["values_schema_json", "charts__sub__values_schema_json"])
@pytest.mark.parametrize("key", ["$ref", "$schema", "\\u0024ref"])
async def test_a_schema_that_refers_to_a_url_is_refused(
    renderer: Renderer, listener: Listener, place: str, key: str
) -> None:
    with pytest.raises(ChartError, match=r"values\.schema\.json refers to http://127\.0\.0\.1") as refused:
        await renderer.render({"a": "x"}, templates__x_yaml=NOTHING, **{place: referring(listener, key)})
    assert refused.value.reason == "SchemaReference"
    assert listener.asked == []


async def test_without_the_address_check_only_helms_version_decides_whether_the_url_is_fetched(
    renderer: Renderer, listener: Listener, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(charts, "schema_errors", lambda *_: [])
    with pytest.raises(RenderError) as refusal:
        await renderer.render({"a": "x"}, templates__x_yaml=NOTHING, values_schema_json=referring(listener))
    # Helm 4.3.3 refuses by itself. Older programs, which an installation may still use, fetch it.
    assert ("hush-hush" if listener.asked else "external schema $ref resolution") in str(refusal.value)


async def test_a_schema_can_refer_to_itself(renderer: Renderer) -> None:
    schema = """{"$schema": "http://json-schema.org/draft-07/schema#", "definitions": {"n": {"type": "integer"}},
                 "properties": {"a": {"$ref": "#/definitions/n"}}}"""
    assert await renderer.render({"a": 1}, templates__x_yaml=NOTHING, values_schema_json=schema)
    with pytest.raises(RenderError, match="integer"):
        await renderer.render({"a": "x"}, templates__x_yaml=NOTHING, values_schema_json=schema)


def test_schemas_of_packed_subcharts_are_checked() -> None:
    inner = packed(values_schema_json='{"$ref": "file:///etc/passwd"}')
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w:gz") as tar:
        member = tarfile.TarInfo("sample/charts/sub.tgz")
        member.size = len(inner)
        tar.addfile(member, io.BytesIO(inner))
    with pytest.raises(ChartError, match=r"sub\.tgz/sample/values\.schema\.json refers to file:///etc/passwd"):
        describe(archive.getvalue(), "chart sample")


# What a chart finds out while Helm installs or upgrades it.

DEFINITION = """apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: matchers.example.com}
spec: {group: example.com, names: {kind: Matcher, plural: matchers}, versions: [{name: v1, served: true}]}
"""
CURIOUS = """apiVersion: v1
kind: ConfigMap
metadata: {name: a}
data: {upgrade: "{{ .Release.IsUpgrade }}", known: "{{ .Capabilities.APIVersions.Has "example.com/v1/Matcher" }}"}
"""


@pytest.mark.parametrize(
    ("revision", "seen"), [(1, {"upgrade": "false", "known": "true"}), (2, {"upgrade": "true", "known": "true"})]
)
async def test_plans_are_rendered_like_what_helm_does_next(
    renderer: Renderer, revision: int, seen: Mapping[str, str]
) -> None:
    """The definitions in the folder crds are applied before every revision."""
    found = await renderer.render(revision=revision, crds__x_yaml=DEFINITION, templates__x_yaml=CURIOUS)
    assert [obj["data"] for obj in found if obj["kind"] == "ConfigMap"] == [seen]
