"""One module per page."""

from collections.abc import Awaitable, Callable
from importlib import import_module
from typing import Final

from aiohttp import web

Page = Callable[..., Awaitable[web.Response]]

FILE: Final = "calendar.file"
SUBSCRIBED: Final = "calendar.subscribed"
"""Instead of ``FILE``, for calendar programs: they have a link instead of a login."""

_FORMS: Final = (
    ("/promote/{stack}/{environment}/{name}", "promote.promote"),
    ("/rollback/{stack}/{environment}/{name}", "on_call.roll_back"),
    ("/emergency/{stack}/{environment}/{name}", "on_call.emergency"),
    ("/bring-back/{stack}/{name}", "bring_back.show"),
    ("/edit/{stack}/{name}", "author.edit"),
    ("/answer/{stack}/{name}", "author.answer"),
    ("/end-hold/{stack}/{name}", "author.end_hold"),
    ("/cancel/{stack}/{name}", "author.cancel"),
    ("/abort/{stack}/{name}", "pause.abort"),
    ("/canary/{stack}/{name}", "pause.continue_canary"),
    ("/hold/{stack}/{name}", "pause.hold"),
    ("/resume/{stack}/{name}", "pause.resume"),
    ("/trains/{name}", "train_step.respond"),
    ("/freeze", "freeze.declare"),
    ("/lift/{stack}/{name}", "freeze.lift"),
)
"""GET shows them, and POST sends them."""

PAGES: Final = (
    ("GET", "/", "board.show"),
    ("GET", "/pipelines/{stack}", "pipeline.stack"),
    ("GET", "/pipelines/{stack}/{name}", "pipeline.application"),
    ("GET", "/promotions/{stack}/{name}", "promotion.show"),
    ("GET", "/changes/{stack}/{name}", "change.show"),
    ("POST", "/changes/{stack}/{name}", "change.decide"),
    ("POST", "/changes/{stack}/{name}/review", "review.review"),
    ("POST", "/changes/{stack}/{name}/drift", "review.accept_drift"),
    ("GET", "/sign-off/{stack}/{name}", "sign_off.show"),
    ("POST", "/sign-off/{stack}/{name}", "sign_off.decide"),
    ("GET", "/rules/{stack}/{kind}/{name}", "rule.show"),
    ("POST", "/rules/{stack}/{kind}/{name}", "rule.decide"),
    ("GET", "/releases/{stack}/{name}", "report.release"),
    ("GET", "/environments/{stack}/{name}", "report.environment"),
    ("GET", "/cab", "cab.show"),
    ("POST", "/cab", "cab.decide"),
    ("GET", "/cab/minutes", "cab.minutes"),
    ("GET", "/calendar", "calendar.show"),
    ("GET", "/calendar.ics", FILE),
    ("POST", "/calendar/link", "calendar.subscribe"),
    ("GET", "/trains", "train.show"),
    ("GET", "/delivery", "delivery.show"),
    ("GET", "/audit", "audit.show"),
    ("GET", "/audit/changes/{stack}/{name}", "audit.change"),
    ("GET", "/audit/rules/{stack}/{name}", "audit.rules"),
    ("GET", "/manual/{name:.+}", "manual.show"),
    ("GET", "/me", "me.show"),
    ("POST", "/me", "me.choose"),
    ("POST", "/me/mails", "mails.choose"),
    ("GET", "/audit/changes.csv", "downloads.changes"),
    ("GET", "/audit/custody.csv", "downloads.custody"),
    ("GET", "/audit/overview.pdf", "downloads.overview"),
    ("GET", "/audit/process.{format}", "downloads.process"),
    ("GET", "/audit/pack.tar.gz", "downloads.pack"),
    ("GET", "/cab/minutes.pdf", "downloads.minutes"),
    ("GET", "/changes/{stack}/{name}/record.pdf", "downloads.change_record"),
    *((method, path, name) for path, name in _FORMS for method in ("GET", "POST")),
)
"""Method, path, and the function that answers. ``load`` finds it."""


def load(name: str) -> Page:
    """The function with this name. Its module is imported when it is first needed: the board needs the least of all."""
    module, _, function = name.partition(".")
    page: Page = getattr(import_module(f"{__name__}.{module}"), function)
    return page
