"""Assembles the web application: the routes of all pages, the login check, error pages, and live updates."""

from collections.abc import Awaitable, Callable, Collection, Iterable
from contextlib import suppress
from typing import Final

import structlog
from aiohttp import web

from lockflight.adapters.api_client import UnauthenticatedError
from lockflight.policy.audit.facts import USE_NEWER, UnreadableRecordError
from lockflight.ports.errors import GoneError, NotPermittedError, PortError, RefusedError
from lockflight.web import protection
from lockflight.web.entrance import Entrance, LoginNeeded, LoginUnavailableError
from lockflight.web.pages import FILE, PAGES, SUBSCRIBED, load
from lockflight.web.visit import HERE, SITE, Site, Visit, html, templates

log = structlog.get_logger()

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]

MAX_HEADER_BYTES: Final = 128 * 1024
"""Maximum size of one header. A proxy passes on the person's token, which is 52 KB with the IDs of 1,000 groups."""
_VISIT: Final = web.RequestKey("visit", Visit)
"""Set once the person is known, so that a page about a problem has the menu."""
_KEEP_ALIVE: Final = 20.0
"""Seconds after which a page without changes gets an empty message, so that proxies keep the connection."""
_MAX_BYTES: Final = 262_144
"""The largest form: decisions on some hundred changes."""
_TEXTS: Final = frozenset(
    {"comment", "condition", "summary", "security", "reason", "assessment", "title", "steps", "customers"}
)
"""The fields in which people write sentences."""


def application(site: Site, entrance: Entrance, hosts: Collection[str]) -> web.Application:
    """The pages. ``hosts`` are the names under which they may be opened; empty: any."""

    @web.middleware
    async def protected(request: web.Request, handler: Handler) -> web.StreamResponse:
        if protection.foreign_host(request, hosts):
            answer: web.StreamResponse = web.Response(status=421, text="this address does not belong to Lockflight\n")
        else:
            answer = await _answer(request, handler, site, entrance)
        if not answer.prepared:
            answer.headers.update(protection.HEADERS)
        return answer

    app = web.Application(middlewares=[protected], client_max_size=_MAX_BYTES)
    app[SITE] = site
    app.add_routes(entrance.routes())
    app.router.add_static(f"{site.base}/static/", HERE / "static")
    app.add_routes([web.get(f"{site.base}/healthz", _healthy), web.get(f"{site.base}/live", _live(entrance))])
    for method, path, name in PAGES:
        app.router.add_route(method, site.base + path, _seen(name, entrance))
    for path in {path for _, path, _ in PAGES} - {path for method, path, _ in PAGES if method == "GET"}:
        app.router.add_get(site.base + path, _page_of_form)
    return app


async def _page_of_form(request: web.Request) -> web.Response:
    """A browser asks for the address of a form after a login, or from its history. The form's page is one level up."""
    return protection.go_to(request.rel_url.parent.raw_path)


def _seen(name: str, entrance: Entrance) -> Handler:
    async def handler(request: web.Request) -> web.Response:
        if request.method == "POST":
            refusal = protection.refusal(request)
            if refusal is not None:
                log.warning("refused a form", path=request.path, why=refusal)
                msg = f"Nothing was sent: {refusal}."
                raise web.HTTPForbidden(text=msg)
        if "link" in request.query and name == FILE:
            return await load(SUBSCRIBED)(request, request.app[SITE])
        visit = Visit(request, await entrance.person(request), request.app[SITE])
        await visit.look_around()
        request[_VISIT] = visit
        return await load(name)(visit)

    return handler


async def _answer(request: web.Request, handler: Handler, site: Site, entrance: Entrance) -> web.StreamResponse:
    """The page, or an error page that says what to do."""
    try:
        answer = await handler(request)
    except LoginNeeded as needed:
        return await _problem(request, 401, "Please log in", needed.message, needed.link)
    except LoginUnavailableError as error:
        log.warning("the login does not work", problem=str(error))
        advice = "Nothing was sent. Reload this page in a moment."
        return await _problem(request, 503, "The login does not work right now", f"{error}. {advice}")
    except UnauthenticatedError:
        entrance.forget(request)
        message = "Your login has ended. Nothing was sent."
        return await _problem(request, 401, "Please log in again", message, f"{site.base}/")
    except GoneError as error:
        return await _problem(request, 404, "Not found", str(error))
    except RefusedError as error:
        if isinstance(error, NotPermittedError) and _VISIT in request:
            message = "You do not have the right to do this. If you need it, ask the platform team."
            return await _problem(request, 403, "Not permitted", message, detail=str(error))
        return await _problem(request, 403, "Not permitted", str(error))
    except PortError as error:
        return await _problem(request, 503, "The cluster does not answer", f"{error}. {_again(request)}")
    except web.HTTPException as error:
        if error.status < 400:
            error.headers.update(protection.HEADERS)
            raise
        titles = {403: "Not permitted", 404: "Not found", 413: "Too much at once", 503: "Not ready yet"}
        title = titles.get(error.status, "This did not work")
        return await _problem(request, error.status, title, error.text or error.reason)
    except Exception as error:
        log.exception("a page failed", path=request.path)
        is_known = isinstance(error, UnreadableRecordError)
        why = f"The {error}: {USE_NEWER}." if is_known else f"The web server's log says why. {_again(request)}"
        return await _problem(request, 500, "This page failed", why)
    if request.match_info.route.name is None and request.path.startswith(f"{site.base}/static/"):
        answer.headers["Cache-Control"] = "public, max-age=31536000, immutable"
    return answer


def _again(request: web.Request) -> str:
    """What to do after a failure. A decision may have arrived although the answer did not."""
    if request.method == "POST":
        return "Your decision may have arrived: open the page again to see it."
    return "Try again in a moment."


async def _problem(
    request: web.Request, status: int, title: str, message: str, link: str | None = None, *, detail: str = ""
) -> web.Response:
    site, values = request.app[SITE], {"title": title, "message": message, "typed": await _typed(request)}
    if _VISIT in request and status != 401:
        return request[_VISIT].page("refusal.html", status=status, detail=detail, **values)
    return html(request, templates().get_template("problem.html").render(link=link, site=site, **values), status)


async def _typed(request: web.Request) -> list[str]:
    """The texts in a form from one of our pages. Nothing from another website is shown."""
    if request.method == "POST" and protection.refusal(request) is None:
        with suppress(web.HTTPException, ValueError, LookupError):
            form = await request.post()
            return [text for name, text in form.items() if name in _TEXTS and isinstance(text, str) and text.strip()]
    return []


async def _healthy(_: web.Request) -> web.Response:
    return web.Response(text="ok\n")


def _live(entrance: Entrance) -> Handler:
    """Tells a page when something changed in its stacks. The page then asks for itself again, as its user."""

    async def live(request: web.Request) -> web.StreamResponse:
        visit = Visit(request, await entrance.person(request), request.app[SITE])
        all_stacks = {*await visit.stacks(), visit.site.root}
        requested = all_stacks & {*request.query.getall("stack", all_stacks), visit.site.root}
        answer = web.StreamResponse(
            headers={
                "Content-Type": "text/event-stream",
                "Cache-Control": "no-store",
                "X-Accel-Buffering": "no",
                **protection.HEADERS,
            }
        )
        await answer.prepare(request)
        with suppress(ConnectionResetError):
            await answer.write(b": connected\n\n")
            if "partial" in request.query and visit.site.objects.is_complete:
                # The rest was read after the page was made, and before it asked for news.
                await answer.write(b"event: changed\ndata: \n\n")
            async for names in visit.site.objects.changes(_KEEP_ALIVE):
                await answer.write(b"event: changed\ndata: \n\n" if names & requested else b": nothing new\n\n")
        return answer

    return live


async def serve(app: web.Application, sockets: Iterable[tuple[str, int]]) -> web.AppRunner:
    """Start the server on these addresses. Raises OSError if one is in use."""
    runner = web.AppRunner(
        app,
        access_log=None,
        shutdown_timeout=1.0,
        handler_cancellation=True,
        max_field_size=MAX_HEADER_BYTES,
        max_line_size=MAX_HEADER_BYTES,  # An address may name hundreds of stacks.
    )
    await runner.setup()
    for host, port in sockets:
        await web.TCPSite(runner, host, port).start()
    return runner
