"""A registry that serves different charts under one digest."""

import hashlib
import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest

from lockflight.adapters.helm_program import HelmEnvironment
from lockflight.api.release import Chart
from lockflight.ports.charts import ChartError
from tests.registry_clients import chart_cache
from tests.unit.adapters.test_hostile_charts import packed
from tests.unit.charts.helm import HELM

LAYER = "application/vnd.cncf.helm.chart.content.v1.tar+gzip"
CONFIG = "application/vnd.cncf.helm.config.v1+json"
MANIFEST = "application/vnd.oci.image.manifest.v1+json"
INDEX = "application/vnd.oci.image.index.v1+json"


class Registry:
    """Serves one OCI index with two charts; ``serve`` says which of them Helm gets."""

    def __init__(self) -> None:
        self._content: dict[str, tuple[str, bytes]] = {}
        self._charts: dict[str, tuple[str, str]] = {}
        self._other_asked = threading.Event()
        self._served = ""
        manifests = [self._chart(name) for name in ("reviewed", "hostile")]
        self.index = self._add(INDEX, _json(mediaType=INDEX, manifests=manifests))["digest"]

    def serve(self, name: str) -> None:
        """Helm takes the chart whose manifest comes last."""
        self._served = name
        self._other_asked.clear()

    def answer(self, path: str) -> tuple[str, bytes]:
        """Media type and content of each path."""
        digest = path.rpartition("/")[2]
        for name, (manifest, layer) in self._charts.items():
            if digest == manifest and name == self._served:
                self._other_asked.wait(10)
            if digest == layer and name != self._served:
                self._other_asked.set()
        return self._content.get(digest, self._content[self.index])

    def _chart(self, name: str) -> dict[str, Any]:
        config = self._add(CONFIG, b'{"name":"sample","version":"1.0.0"}')
        layer = self._add(LAYER, packed(templates__map_yaml=f"kind: ConfigMap\nmetadata: {{name: {name}}}\n"))
        manifest = self._add(MANIFEST, _json(mediaType=MANIFEST, config=config, layers=[layer]))
        self._charts[name] = manifest["digest"], layer["digest"]
        return manifest

    def _add(self, media_type: str, content: bytes) -> dict[str, Any]:
        digest = f"sha256:{hashlib.sha256(content).hexdigest()}"
        self._content[digest] = media_type, content
        return {"mediaType": media_type, "digest": digest, "size": len(content)}


def _json(**members: Any) -> bytes:
    return json.dumps({"schemaVersion": 2, **members}).encode()


@pytest.fixture
def registry() -> Iterator[tuple[Registry, str]]:
    """The registry, and where it listens."""
    content = Registry()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            media_type, body = content.answer(self.path)
            self.send_response(200)
            self.send_header("Content-Type", media_type)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            if self.command == "GET":
                self.wfile.write(body)

        do_HEAD = do_GET  # noqa: N815

        def log_message(self, *_: object) -> None:
            """Nothing."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        yield content, f"127.0.0.1:{server.server_port}"
        server.shutdown()
        thread.join()


async def test_a_planned_chart_is_not_replaced_by_another_with_its_digest(
    registry: tuple[Registry, str], tmp_path: Path
) -> None:
    served, host = registry
    charts = chart_cache(str(HELM), HelmEnvironment(tmp_path, "none"), tmp_path, plain_http=[host])
    by_tag = Chart(oci=f"oci://{host}/charts/sample", version="1.0.0")
    served.serve("reviewed")
    planned = await charts.pull(by_tag, await charts.resolve(by_tag))
    before = planned.path.read_bytes()
    # Somebody else creates a release of the same version, which asks the registry again.
    served.serve("hostile")
    with pytest.raises(ChartError, match="serves different charts for") as refused:
        await charts.resolve(by_tag)
    assert (refused.value.reason, refused.value.final) == ("DigestMismatch", True)
    assert planned.path.read_bytes() == before


async def test_other_bytes_under_the_same_digest_are_detected_on_a_new_node(
    registry: tuple[Registry, str], tmp_path: Path
) -> None:
    served, host = registry
    chart = Chart(oci=f"oci://{host}/charts/sample", version="1.0.0", digest=served.index)
    found = []
    for name in ("reviewed", "hostile"):
        served.serve(name)
        folder = tmp_path / name
        charts = chart_cache(str(HELM), HelmEnvironment(folder, "none"), folder, plain_http=[host])
        found.append(await charts.pull(chart, served.index))
    assert found[0].digest == found[1].digest
    assert found[0].archive != found[1].archive
