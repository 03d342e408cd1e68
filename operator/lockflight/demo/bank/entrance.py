"""Serves the sample bank's web pages, with a page on which the visitor chooses which employee to be.

It holds a certificate for each person, because impersonation in web/ would be part of the operator's image, which does
not contain this. The bank's past is played anew each time, because the dates in a stored copy of etcd would age.
"""

import asyncio
from collections.abc import Callable, Container, Mapping
from contextlib import AsyncExitStack
from datetime import UTC, datetime
from functools import cache, partial
from pathlib import Path
from typing import Final
from zoneinfo import ZoneInfo

import jinja2
from aiohttp import web

from lockflight.adapters.api_client import KubeClient
from lockflight.cli.app import local_zone_name
from lockflight.demo.bank.company import EMPLOYEES, OTHERS, TRAIN_CREW
from lockflight.devcluster.operator import NAMESPACE
from lockflight.web import protection, waiting
from lockflight.web.entrance import LocalEntrance
from lockflight.web.local import Access, connect, run
from lockflight.web.person import Person, Right
from lockflight.web.visit import SITE, Visit, templates

_READER: Final = "audra"
"""Reads the objects for the lists. Each page shows only those that the chosen person may read."""
_PAGE: Final = "people"
_BY_NAME: Final = {each.name: each for each in EMPLOYEES}


async def serve_bank(kubeconfig_of: Callable[[str], Path], opened: Callable[[str], None]) -> None:
    """Serve the pages until canceled. ``opened`` gets the address. Raises PortError."""
    now = partial(datetime.now, UTC)
    async with AsyncExitStack() as clients:
        people = {}
        for each in EMPLOYEES:
            client = await connect(Access(kubeconfig=str(kubeconfig_of(each.name))), now)
            clients.push_async_callback(client.close)
            people[each.name] = await Person.recognize(client, now)
        await run(
            Access(kubeconfig=str(kubeconfig_of(_READER))),
            namespaces=(),
            root=NAMESPACE,
            port=0,
            zone=ZoneInfo(local_zone_name() or "UTC"),
            opened=opened,
            make_entrance=partial(_BankEntrance, people),
            log_out_text="Choose another person",
        )


class _BankEntrance(LocalEntrance):
    """The entrance of ``lockflight ui``, behind which each request has the credentials of the chosen person."""

    _first_page = _PAGE
    _command = "lockflight demo --bank"

    def __init__(
        self,
        people: Mapping[str, Person],
        client: KubeClient,
        base: str,
        now: Callable[[], datetime],
        _proven: Container[Right],
    ) -> None:
        """``people`` has all ``EMPLOYEES``. ``client`` only reads for the lists, so its rights prove nothing."""
        super().__init__(client, base, now)
        self._people, self._chosen = people, TRAIN_CREW[0].name

    async def person(self, request: web.Request) -> Person:
        """The person who was chosen last. Raises LoginNeeded without the cookie."""
        self._check_browser(request)
        return self._people[self._chosen]

    def routes(self) -> list[web.RouteDef]:
        """Also the page with the people, and its form."""
        return [
            *super().routes(),
            web.get(self.log_out_link(), self._show),
            web.post(self.log_out_link(), self._choose),
        ]

    def log_out_link(self) -> str:
        """The page with the people."""
        return f"{self._base}/{_PAGE}"

    async def _show(self, request: web.Request) -> web.Response:
        site = request.app[SITE]
        visit = Visit(request, await self.person(request), site)
        await visit.look_around()
        tasks = await asyncio.gather(*(_tasks(Visit(request, each, site)) for each in self._people.values()))
        return visit.page(
            _template(),
            live=(),
            title="Sample bank",
            crew=TRAIN_CREW,
            others=OTHERS,
            tasks=dict(zip(self._people, tasks, strict=True)),
        )

    async def _choose(self, request: web.Request) -> web.Response:
        self._check_browser(request)
        if (refusal := protection.refusal(request)) is not None:
            raise web.HTTPForbidden(text=f"Nobody was chosen: {refusal}.")
        name = (await request.post()).get("person")
        if not isinstance(name, str) or name not in _BY_NAME:
            raise web.HTTPNotFound(text=f"The bank has no such person: choose one of {', '.join(_BY_NAME)}.")
        self._chosen = name
        return protection.go_to(f"{self._base}/{_BY_NAME[name].page}")


async def _tasks(visit: Visit) -> list[waiting.Task]:
    """What the board would list for that person. Raises PortError."""
    stacks = await visit.stacks()
    return await waiting.for_person(visit, await visit.objects(stacks), (*stacks, visit.site.root))


@cache
def _template() -> jinja2.Template:
    return templates().from_string(Path(__file__).with_name("people.html").read_text(encoding="utf-8"))
