"""A slow API server does not make a long list begin again and again."""

import asyncio
from dataclasses import dataclass, field
from pathlib import Path

import pytest
import yaml
from aiohttp import web
from aiohttp.test_utils import TestServer

from lockflight.adapters.api_client import KubeClient
from lockflight.api.kinds import AUDIT_RECORD, BY_NAME, Kind
from lockflight.cli.client import Server
from lockflight.operations.common.errors import CliError
from lockflight.ports.errors import UnreachableError

TIMEOUT = 0.05


def kubeconfig(server: TestServer, folder: Path) -> str:
    config = {
        "current-context": "it",
        "contexts": [{"name": "it", "context": {"cluster": "it", "user": "it"}}],
        "clusters": [{"name": "it", "cluster": {"server": f"http://127.0.0.1:{server.port}"}}],
        "users": [{"name": "it", "user": {}}],
    }
    (folder / "kubeconfig").write_text(yaml.safe_dump(config))
    return str(folder / "kubeconfig")


async def test_later_pages_and_selected_audit_records_may_take_longer_than_other_requests(tmp_path: Path) -> None:
    async def answer(request: web.Request) -> web.Response:
        await asyncio.sleep(2 * TIMEOUT)
        is_last = "continue" in request.query
        return web.json_response({"items": [{"last": is_last}], "metadata": {} if is_last else {"continue": "next"}})

    app = web.Application()
    app.router.add_get("/{path:.*}", answer)
    async with TestServer(app) as server:
        client = await KubeClient.connect(kubeconfig(server, tmp_path), timeout=TIMEOUT)
        records = [each async for each in client.all_items("/auditrecords", {"labelSelector": "a=b"})]
        later_page = await client.get("/releases", {"continue": "next"})
        await client.close()

    assert records == [{"last": False}, *later_page["items"]]


@dataclass
class ForgetfulServer:
    """Has three pages of one object. Each token expires before it is used, except for those that begin with new."""

    offers: str = "new"
    has_pruned: bool = False
    tokens: list[str] = field(default_factory=list)
    received: list[str] = field(default_factory=list)

    async def answer(self, request: web.Request) -> web.Response:
        if selector := request.query.get("fieldSelector"):
            assert selector == f"metadata.name={self.received[-1]}"
            return web.json_response({"items": [] if self.has_pruned else [{"metadata": {"name": self.received[-1]}}]})
        assert request.query["labelSelector"] == "a=b"
        self.tokens.append(request.query.get("continue", "new-1"))
        age, number = self.tokens[-1].split("-")
        if age != "new":
            offer = {"continue": f"{self.offers}-{number}"} if self.offers else {}
            return web.json_response({"kind": "Status", "reason": "Expired", "metadata": offer}, status=410)
        more = {"continue": f"old-{int(number) + 1}"} if number != "3" else {}
        return web.json_response({"items": [{"metadata": {"name": f"a-{number}"}}], "metadata": more})

    async def be_listed(self, reader: str, kind: Kind, folder: Path) -> None:
        app = web.Application()
        app.router.add_get("/{path:.*}", self.answer)
        async with TestServer(app) as server:
            if reader == "command":
                items = Server(kubeconfig(server, folder), None, None).stream(kind, "root", "a=b")
                await asyncio.to_thread(self.received.extend, (item["metadata"]["name"] for item in items))
                return
            client = await KubeClient.connect(kubeconfig(server, folder))
            try:
                async for item in client.all_items(f"/{kind.plural}", {"labelSelector": "a=b"}):
                    self.received.append(item["metadata"]["name"])
            finally:
                await client.close()


@pytest.mark.parametrize("reader", ["command", "operator"])
async def test_a_list_of_audit_records_survives_expired_tokens(reader: str, tmp_path: Path) -> None:
    server = ForgetfulServer()

    await server.be_listed(reader, AUDIT_RECORD, tmp_path)

    assert server.received == ["a-1", "a-2", "a-3"]
    assert server.tokens == ["new-1", "old-2", "new-2", "old-3", "new-3"]


@pytest.mark.parametrize(("reader", "error"), [("command", CliError), ("operator", UnreachableError)])
@pytest.mark.parametrize(
    ("kind", "offers", "has_pruned"),
    [
        pytest.param("FreezeWindow", "new", False, id="objects that change"),
        pytest.param("AuditRecord", "new", True, id="records have left in between"),
        pytest.param("AuditRecord", "", False, id="no new token"),
        pytest.param("AuditRecord", "dead", False, id="the new token has expired, too"),
    ],
)
async def test_an_expired_list_fails_at_once_if_its_rest_may_not_fit(
    reader: str, error: type[Exception], kind: str, offers: str, tmp_path: Path, *, has_pruned: bool
) -> None:
    server = ForgetfulServer(offers, has_pruned)

    with pytest.raises(error, match="the API server has ended the list: try again"):
        await server.be_listed(reader, BY_NAME[kind], tmp_path)

    assert server.received == ["a-1"]
    assert len(server.tokens) == len(set(server.tokens))
