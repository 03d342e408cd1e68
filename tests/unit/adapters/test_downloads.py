"""Charts whose download is cut off, and a disk that is full."""

import hashlib
import json
import random
import resource
import shutil
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from lockflight.adapters.chart_downloads import disk
from lockflight.adapters.charts import DownloadedCharts
from lockflight.adapters.helm_program import HelmEnvironment
from lockflight.api.release import Chart
from lockflight.ports.charts import CacheError, ChartError
from tests.registry_clients import chart_cache
from tests.unit.adapters.test_hostile_charts import NOTHING, packed
from tests.unit.charts.helm import HELM

CONFIG = json.dumps({"apiVersion": "v2", "name": "sample", "version": "1.0.0"}).encode()


def digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


class Registry:
    """Has one chart, of which it sends only a part if it is ``broken``."""

    def __init__(self) -> None:
        self.broken = ""
        self.status = 200
        self.serve(packed(templates__x_yaml=NOTHING))

    def serve(self, chart: bytes) -> None:
        self.chart = chart
        config, layer = (
            "application/vnd.cncf.helm.config.v1+json",
            "application/vnd.cncf.helm.chart.content.v1.tar+gzip",
        )
        rows = [
            {"mediaType": kind, "digest": digest(b), "size": len(b)}
            for kind, b in ((config, CONFIG), (layer, self.chart))
        ]
        self.manifest_type = "application/vnd.oci.image.manifest.v1+json"
        manifest = {"schemaVersion": 2, "mediaType": self.manifest_type, "config": rows[0], "layers": rows[1:]}
        self.manifest = json.dumps(manifest).encode()

    async def handle(self, request: web.Request) -> web.StreamResponse:
        if self.status != 200:
            return web.Response(status=self.status)
        if "/manifests/" in request.path:
            headers = {"Content-Type": self.manifest_type, "Docker-Content-Digest": digest(self.manifest)}
            return web.Response(body=self.manifest, headers=headers)
        if request.path.endswith(digest(CONFIG)):
            return web.Response(body=CONFIG)
        if not request.path.endswith(digest(self.chart)):
            return web.Response(status=404)
        if self.broken == "short":
            return web.Response(body=self.chart[:100])
        if self.broken == "other":
            return web.Response(body=bytes(len(self.chart)))
        response = web.StreamResponse(headers={"Content-Length": str(len(self.chart))})
        await response.prepare(request)
        await response.write(self.chart[:100] if self.broken else self.chart)
        if self.broken and request.transport is not None:
            request.transport.abort()
        return response


@pytest.fixture
def registry() -> Registry:
    return Registry()


@pytest.fixture
async def chart(registry: Registry) -> AsyncIterator[Chart]:
    app = web.Application()
    app.router.add_route("*", "/{path:.*}", registry.handle)
    server = TestServer(app)
    await server.start_server()
    yield Chart(oci=f"oci://{server.host}:{server.port}/sample", version="1.0.0")
    await server.close()


def cache(chart: Chart, folder: Path, **limits: int) -> DownloadedCharts:
    assert chart.oci is not None
    host = chart.oci.removeprefix("oci://").partition("/")[0]
    return chart_cache(str(HELM), HelmEnvironment(folder, "none"), folder, plain_http=[host], **limits)


@pytest.mark.parametrize("broken", ["short", "cut off"])
async def test_an_interrupted_download_is_no_forgery_and_is_repeated(
    registry: Registry, chart: Chart, tmp_path: Path, broken: str
) -> None:
    charts = cache(chart, tmp_path)
    registry.broken = broken
    with pytest.raises(ChartError) as interrupted:
        await charts.resolve(chart)
    assert (interrupted.value.reason, interrupted.value.final) == ("RegistryUnreachable", False)
    registry.broken = ""
    assert await charts.resolve(chart) == digest(registry.manifest)


async def test_other_bytes_of_the_same_length_are_refused(registry: Registry, chart: Chart, tmp_path: Path) -> None:
    registry.broken = "other"
    with pytest.raises(ChartError) as refused:
        await cache(chart, tmp_path).resolve(chart)
    assert (refused.value.reason, refused.value.final) == ("DigestMismatch", True)


def test_a_full_disk_is_named(tmp_path: Path) -> None:
    with (
        pytest.raises(CacheError, match=f"cannot write to {tmp_path}: No space left on device; make room"),
        disk(tmp_path),
    ):
        Path("/dev/full").write_text("x")


async def test_a_chart_for_which_there_is_no_room_is_not_blamed_on_the_registry(chart: Chart, tmp_path: Path) -> None:
    charts = cache(chart, tmp_path)
    soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    # The Helm program inherits it.
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, hard))
    try:
        with pytest.raises(CacheError, match=r"cannot write to .*: file too large"):
            await charts.resolve(chart)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))


async def test_the_cache_reports_a_missing_folder(chart: Chart, tmp_path: Path) -> None:
    charts = cache(chart, tmp_path)
    shutil.rmtree(tmp_path / "scratch")
    with pytest.raises(CacheError, match="cannot write to"):
        await charts.resolve(chart)


@pytest.mark.parametrize(
    ("status", "reason", "final"),
    [
        (503, "RegistryUnreachable", False),
        (400, "RegistryUnreachable", False),
        (403, "RegistryRefused", False),
        (404, "ChartNotFound", True),
    ],
)
async def test_the_status_decides_and_not_the_words_in_an_address(
    registry: Registry, chart: Chart, tmp_path: Path, status: int, reason: str, *, final: bool
) -> None:
    registry.status = status
    address = str(chart.oci).replace("oci:", "http:").replace("sample", "404-mismatch")
    with pytest.raises(ChartError) as failed:
        await cache(chart, tmp_path).resolve(Chart(repository=address, name="sample", version="1.0.0"))
    assert (failed.value.reason, failed.value.final) == (reason, final)


async def test_a_digest_that_contains_404_is_not_taken_for_a_missing_chart(
    registry: Registry, chart: Chart, tmp_path: Path
) -> None:
    registry.status = 400
    with pytest.raises(ChartError) as failed:
        await cache(chart, tmp_path).pull(chart, "sha256:" + "404a" * 16)
    assert (failed.value.reason, failed.value.final) == ("RegistryUnreachable", False)


@pytest.mark.parametrize("version", ["v1.4.0", "1.4.0", "1.04"])
async def test_a_version_may_be_written_differently_than_in_the_chart(
    registry: Registry, chart: Chart, tmp_path: Path, version: str
) -> None:
    registry.serve(packed(Chart_yaml="{apiVersion: v2, name: sample, version: v1.4.0}"))
    assert await cache(chart, tmp_path).resolve(Chart(oci=chart.oci, version=version)) == digest(registry.manifest)


def noise(size: int) -> str:
    """Text that has about this many bytes when it is compressed."""
    return random.Random(0).randbytes(size).hex()  # noqa: S311


async def test_subcharts_do_not_count_for_what_helm_stores(registry: Registry, chart: Chart, tmp_path: Path) -> None:
    registry.serve(packed(charts__sub__dashboards_json=noise(1_500_000)))
    assert await cache(chart, tmp_path).resolve(chart) == digest(registry.manifest)


async def test_one_message_names_everything_that_is_wrong(registry: Registry, chart: Chart, tmp_path: Path) -> None:
    registry.serve(
        packed(
            Chart_yaml="{apiVersion: v2, name: sample, version: 2.0.0, type: library}",
            values_schema_json='{"allOf": [{"$ref": "https://schemas.example/a"}, {"$ref": "b.json"}]}',
            charts__sub__values_schema_json="{",
            blob=noise(1_500_000),
        )
    )
    with pytest.raises(ChartError) as refused:
        await cache(chart, tmp_path, max_bytes=1_258_292).resolve(chart)
    assert (refused.value.reason, refused.value.final) == ("ChartTooLarge", True)
    for words in (
        "but the limit is 1.2 MiB: remove large files, or raise settings.chartMaxBytes",
        "but the limit is 1.0 MiB because Helm stores it in a Secret",
        "is a library",
        "refers to https://schemas.example/a, b.json",
        "charts/sub/values.schema.json is not JSON",
        "is chart sample 2.0.0, but the release requires sample 1.0.0",
    ):
        assert words in str(refused.value)
