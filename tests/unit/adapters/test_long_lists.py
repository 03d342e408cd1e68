"""A slow API server does not make a long list begin again and again."""

import asyncio
from pathlib import Path

import yaml
from aiohttp import web
from aiohttp.test_utils import TestServer

from lockflight.adapters.api_client import KubeClient

TIMEOUT = 0.05


async def test_later_pages_and_selected_audit_records_may_take_longer_than_other_requests(tmp_path: Path) -> None:
    async def answer(request: web.Request) -> web.Response:
        await asyncio.sleep(2 * TIMEOUT)
        is_last = "continue" in request.query
        return web.json_response({"items": [{"last": is_last}], "metadata": {} if is_last else {"continue": "next"}})

    app = web.Application()
    app.router.add_get("/{path:.*}", answer)
    async with TestServer(app) as server:
        config = {
            "current-context": "it",
            "contexts": [{"name": "it", "context": {"cluster": "it", "user": "it"}}],
            "clusters": [{"name": "it", "cluster": {"server": f"http://127.0.0.1:{server.port}"}}],
            "users": [{"name": "it", "user": {}}],
        }
        (tmp_path / "kubeconfig").write_text(yaml.safe_dump(config))
        client = await KubeClient.connect(str(tmp_path / "kubeconfig"), timeout=TIMEOUT)
        records = [each async for each in client.all_items("/auditrecords", {"labelSelector": "a=b"})]
        later_page = await client.get("/releases", {"continue": "next"})
        await client.close()

    assert records == [{"last": False}, *later_page["items"]]
