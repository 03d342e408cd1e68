"""Credentials for Kopf's watches."""

import kopf
import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from lockflight.handlers import kopf_runtime


async def test_watches_in_a_pod_need_no_cluster_dns(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("KUBECONFIG", raising=False)
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "10.0.0.1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", "443")
    found = kopf.ConnectionInfo(server="https://kubernetes.default.svc", token="t")
    monkeypatch.setattr(kopf, "login_with_service_account", lambda **_: found)
    session = await kopf_runtime.log_in()
    assert session is not None
    assert session.server == "https://10.0.0.1:443"
    await session.aiohttp_session.close()


async def test_only_the_first_watch_of_a_kind_begins_where_the_store_has_listed_it() -> None:
    listed = {"items": [{"metadata": {"name": "a"}}], "metadata": {"resourceVersion": "9", "continue": "more"}}

    async def answer(_: web.Request) -> web.Response:
        return web.json_response(listed)

    app = web.Application()
    app.router.add_get("/{path:.*}", answer)
    async with TestServer(app) as server:
        credentials = kopf.ConnectionInfo(server=str(server.make_url("")))
        async with kopf_runtime.session(credentials, {"/api/v1/namespaces": "7"}).aiohttp_session as client:
            paths = ("/api/v1", "/api/v1/namespaces?limit=200", "/api/v1/namespaces?limit=200")
            answers = [await (await client.get(server.make_url(path))).json() for path in paths]

    assert answers == [listed, {"items": [], "metadata": {"resourceVersion": "7"}}, listed]
