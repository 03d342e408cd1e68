"""What both stand-ins share: the login, pages, faults, and a record of the traffic."""

import hashlib
import json
from dataclasses import dataclass

from aiohttp import web

from lockflight.adapters.git_servers import open_server
from tests.fakes.clock import FakeClock
from tests.fakes.git_server import FakeGitServer

TOKEN = "token-of-the-stand-in"


@dataclass(frozen=True)
class Exchange:
    method: str
    path: str
    query: dict
    body: object
    status: int
    answer: str | None


def refusal(status, message):
    error = next(each for each in web.HTTPClientError.__subclasses__() if each.status_code == status)
    return error(text=json.dumps({"message": message}), content_type="application/json")


class StandIn:
    product = prefix = ""

    def __init__(self, clock=None):
        self.git = FakeGitServer()
        self.clock = clock or FakeClock()
        self.page_size = 100
        """Pages are no longer than this, whatever is asked for."""
        self.fault = lambda request: None
        """May return the answer to a request in place of the server."""
        self.edit = lambda path, content: content
        """May change the JSON of an answer."""
        self.exchanges = []
        self.deployments = []
        self.tls = None
        self._opened = []

    async def __aenter__(self):
        app = web.Application(middlewares=[self._handle])
        app.add_routes(web.route(method, self.prefix + path, handler) for method, path, handler in self.routes())
        self._runner = web.AppRunner(app, access_log=None)
        await self._runner.setup()
        await web.TCPSite(self._runner, "127.0.0.1", 0, ssl_context=self.tls).start()
        self.host = f"127.0.0.1:{self._runner.addresses[0][1]}"
        self.url = f"{'https' if self.tls else 'http'}://{self.host}{self.prefix}"
        return self

    async def __aexit__(self, *_):
        for server in self._opened:
            await server.close()
        await self._runner.cleanup()

    def connect(self, secret=None, url=None):
        """An adapter, which is closed with the stand-in."""
        secret = {"token": TOKEN.encode()} if secret is None else secret
        self._opened.append(open_server(self.product, self.host, secret, self.clock, api_url=url or self.url))
        return self._opened[-1]

    @property
    def writes(self):
        return [each for each in self.exchanges if each.method in ("POST", "PUT")]

    def routes(self):
        raise NotImplementedError

    def accepts(self, request):
        return request.headers.get("Authorization") == f"Bearer {TOKEN}"

    def page(self, request, items, cursor="page"):
        """The items of the requested page, and the number of the next one, if any."""
        number = int(request.query.get(cursor, 1))
        size = min(int(request.query.get("per_page", 20)), self.page_size)
        return items[(number - 1) * size : number * size], number + 1 if number * size < len(items) else None

    def answer(self, request, content, status=200, headers=None):
        return web.json_response(self.edit(request.path, content), status=status, headers=headers)

    @web.middleware
    async def _handle(self, request, handler):
        body = await request.json() if request.can_read_body else None
        try:
            if (response := self.fault(request)) is None:
                if request.match_info.http_exception:
                    raise refusal(404, "Not Found")
                if not self.accepts(request):
                    raise refusal(401, "Bad credentials")
                response = await handler(request)
        except web.HTTPClientError as error:
            response = web.Response(status=error.status, text=error.text, content_type="application/json")
        path = request.rel_url.raw_path.removeprefix(self.prefix)
        self.exchanges.append(Exchange(request.method, path, dict(request.query), body, response.status, response.text))
        return response


def message_of(commit):
    return "Change\n\n" + "".join(f"Co-authored-by: Somebody <{each.email}>\n" for each in commit.authors[1:])


def merge_base(repository, one, other):
    common = repository.ancestors(one) & repository.ancestors(other)
    return next((sha for sha in reversed(repository.commits) if sha in common), None)


def hash_of(text):
    return hashlib.sha256(text.encode()).hexdigest()[:40]


def files_of(repository, sha):
    return repository.files(sha)
