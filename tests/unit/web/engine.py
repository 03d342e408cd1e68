"""The API server in memory for the web pages, in front of a company whose operator runs in memory."""

import asyncio
import uuid
from collections.abc import Coroutine, Mapping
from typing import Any

from aiohttp import web

from tests.background import Background
from tests.fakes.kube_api import FakeUser, KubeApi, Manifest
from tests.workflow.company import Company

_LISTS_OF_PEOPLE = {"Promotion": ("signOffs",), "ChangeRequest": ("approvals", "review", "submissions")}
"""The CRDs give them an empty default."""
_MAX_SECONDS = 3600


class CompanyApi(KubeApi):
    """What people write goes to the company's cluster. Its operator works only during ``work``."""

    def __init__(self, company: Company, background: Background, people: Mapping[str, FakeUser]) -> None:
        super().__init__(people=people)
        self._company, self._loop, self._versions = company, background.loop, {}

    def work(self, step: Coroutine[Any, Any, Any] | None = None) -> None:
        """Take a step of the company, let the operator work, and publish what has changed."""

        async def work() -> None:
            await (step or self._company.settle())
            for raw in self._company.cluster.all_raw():
                self._publish(raw)

        asyncio.run_coroutine_threadsafe(work(), self._loop).result(_MAX_SECONDS)

    def _publish(self, raw: Manifest) -> None:
        meta = raw["metadata"]
        if raw["kind"] != "AuditRecord" and self._versions.get(meta["uid"]) != meta["resourceVersion"]:
            self._versions[meta["uid"]] = meta["resourceVersion"]
            empty = {name: [] for name in _LISTS_OF_PEOPLE.get(raw["kind"], ())}
            self.put({**raw, "status": {**empty, **raw.get("status", {})}})

    def _store(self, request: web.Request, obj: Manifest) -> web.Response:
        if "dryRun" in request.query:
            return web.json_response(obj)
        meta = obj["metadata"]
        key = (obj["kind"], meta["namespace"], meta["name"])
        if key not in self.objects:
            meta["uid"] = str(uuid.uuid4())
        self._company.cluster.put(obj)
        self._publish(self._company.cluster.raw(*key))
        return web.json_response(self.get(*key))
