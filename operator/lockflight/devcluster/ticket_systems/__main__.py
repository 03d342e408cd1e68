"""Runs a fake ServiceNow or Jira as a process, with a page on which people decide, and a file for its tickets."""

import argparse
import asyncio
import json
import signal
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from aiohttp import web
from aiohttp.typedefs import Handler
from jinja2 import Environment

from lockflight.devcluster.access import DEMO_PEOPLE
from lockflight.devcluster.ticket_systems.jira import Jira
from lockflight.devcluster.ticket_systems.jira_api import JiraStandIn
from lockflight.devcluster.ticket_systems.servicenow import CAB, ServiceNow
from lockflight.devcluster.ticket_systems.servicenow_api import ServiceNowStandIn
from lockflight.devcluster.ticket_systems.stand_in import Instance, RefusalError, StandIn

_PAGE: Final = """<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="color-scheme" content="light dark">
<title>{{ system }} stand-in</title>
<body style="font-family: system-ui; max-width: 50rem; margin: 2rem auto">
<h1>{{ system }} stand-in</h1>
<p>This is not {{ system }}. It imitates its API, and lets you act as anybody.</p>
<form method="post"><p>A ticket moves on after {{ tickets.approvals_needed }} approval(s) by the CAB.
{% for count in (1, 2) %}<button formaction="/wait-for/{{ count }}">Wait for {{ count }}</button> {% endfor %}</p>
</form>
{% for number in tickets.numbers()|reverse %}
<hr><h2>{{ number }}: {{ tickets.title(number) }} ({{ tickets.state(number) }})</h2>
<form method="post">
{% for person in tickets.asked(number) %}
<p>As {{ person }}: <button formaction="/tickets/{{ number }}/approve/{{ person }}">Approve</button>
<button formaction="/tickets/{{ number }}/reject/{{ person }}">Reject</button></p>
{% endfor %}
<p>{% for action in ("hold", "unhold", "cancel") %}
<button formaction="/tickets/{{ number }}/{{ action }}">{{ action|capitalize }}</button>
{% endfor %}</p>
</form>
<pre style="white-space: pre-wrap">{{ tickets.description(number) }}</pre>
<ul>{% for comment in tickets.comments(number) %}<li>{{ comment }}</li>{% endfor %}
{% for name, content in tickets.attachments(number) %}
<li>Attached: {{ name }}, {{ content|length }} bytes</li>{% endfor %}
</ul>
{% else %}<p>There are no tickets yet. Submit a change, and load this page again.</p>{% endfor %}
"""


def for_people(server: StandIn[Any], file: Path) -> None:
    """Add the page on which people decide to the server, and keep the tickets in ``file``."""
    tickets: Instance = server.instance
    template = Environment(autoescape=True).from_string(_PAGE)
    actions: dict[str, Callable[[str, str], None]] = {
        "approve": tickets.approve,
        "reject": lambda number, person: tickets.reject(number, person, "Rejected in the stand-in"),
        "hold": lambda number, _: tickets.hold(number),
        "unhold": lambda number, _: tickets.hold(number, held=False),
        "cancel": lambda number, _: tickets.cancel(number),
    }

    async def show(_: web.Request) -> web.Response:
        return web.Response(
            text=template.render(system=type(tickets).__name__, tickets=tickets), content_type="text/html"
        )

    async def act(request: web.Request) -> web.Response:
        asked = request.match_info
        number = ["", *tickets.numbers()][-1] if asked["number"] == "newest" else asked["number"]
        try:
            actions[asked["action"]](number, asked.get("person", ""))
        except RefusalError as error:
            return web.Response(status=error.status, text=f"{error}\n")
        return web.Response(status=303, headers={"Location": "/"})

    async def wait_for(request: web.Request) -> web.Response:
        tickets.approvals_needed = int(request.match_info["count"])
        return web.Response(status=303, headers={"Location": "/"})

    @web.middleware
    async def keep(request: web.Request, handler: Handler) -> web.StreamResponse:
        response = await handler(request)
        server.exchanges.clear()
        if request.method != "GET":
            _save(tickets, file)
        return response

    action = f"/tickets/{{number}}/{{action:{'|'.join(actions)}}}"
    # Every link to a ticket leads to the one page.
    pages = ("/", "/browse/{key}", "/{form}.do", "/servicedesk/{portal:.*}")
    server.app.add_routes([web.post(action, act), web.post(f"{action}/{{person}}", act)])
    server.app.add_routes([web.post("/wait-for/{count:[1-9]}", wait_for)])
    server.app.add_routes([web.get(path, show) for path in pages])
    server.app.middlewares.insert(0, keep)


def load(tickets: Instance, file: Path) -> None:
    """Read the tickets of an earlier run, or begin with the people of the embedded cluster."""
    if not file.is_file():
        for person in DEMO_PEOPLE:
            tickets.add_person(person.name, groups=[CAB] if "cab" in person.groups else [], email=person.name)
        return
    stored, saved = tickets.stored(), json.loads(file.read_text())
    # Earlier versions always waited for two.
    tickets.approvals_needed = saved.pop("approvals_needed", 2)
    for name, value in saved.items():
        if isinstance(value, dict):
            stored[name].update(value)
        else:
            stored[name] = value


def _save(tickets: Instance, file: Path) -> None:
    unfinished = file.with_suffix(".new")
    unfinished.write_text(json.dumps(tickets.stored() | {"approvals_needed": tickets.approvals_needed}))
    unfinished.replace(file)


async def _serve(server: StandIn[Any]) -> None:
    stopped = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopped.set)
    async with server:
        await stopped.wait()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("system", choices=("servicenow", "jira"))
    parser.add_argument("port", type=int)
    parser.add_argument("file", type=Path)
    given = parser.parse_args()
    server = JiraStandIn(Jira(), given.port) if given.system == "jira" else ServiceNowStandIn(ServiceNow(), given.port)
    load(server.instance, given.file)
    for_people(server, given.file)
    asyncio.run(_serve(server))


if __name__ == "__main__":
    main()
