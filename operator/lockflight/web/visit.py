"""Defines ``Visit``, which every page gets: the request, the person who asks, and the means to render the answer.

``Site`` has what all requests share, such as the store of objects.
"""

import asyncio
import hashlib
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote, urlencode
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

import jinja2
from aiohttp import web
from markupsafe import Markup

from lockflight.api.common import GROUP
from lockflight.api.environment import Environment
from lockflight.api.kinds import AUDIT_RECORD, BY_NAME, CHANGE_REQUEST, ENVIRONMENT
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.insight.common import wording
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.targets.clusters.outage import Outage, outages
from lockflight.ports.errors import RefusedError
from lockflight.web.calendar_links import CalendarLinks
from lockflight.web.objects import Objects
from lockflight.web.person import Person
from lockflight.web.readable import ReadableObjects
from lockflight.web.stack_cache import StackCache
from lockflight.web.submissions import Submissions
from lockflight.web.workers import Workers

HERE: Final = Path(__file__).parent
MENU: Final = (
    ("Board", ""),
    ("CAB", "cab"),
    ("Calendar", "calendar"),
    ("Trains", "trains"),
    ("Delivery", "delivery"),
    ("Audit", "audit"),
)
"""The pages that every page links to: name and path."""
READING: Final = 20.0
"""Seconds for which a page waits until all objects were read."""


@cache
def asset_version() -> str:
    """Return a hash of the style sheets and scripts, for their addresses, so that browsers may cache them forever."""
    digest = hashlib.sha256()
    for path in sorted((HERE / "static").iterdir()):
        digest.update(path.read_bytes())
    return digest.hexdigest()[:12]


@dataclass(frozen=True, slots=True, kw_only=True)
class Site:
    """What all pages have in common."""

    objects: Objects
    """Those of all stacks. Pages use ``Visit.objects``, which leaves out what the person may not read."""
    now: Callable[[], datetime]
    base: str = ""
    """What the path of every page begins with, without a slash at the end."""
    root: str = "lockflight-system"
    """The operator's namespace."""
    zone: ZoneInfo = ZoneInfo("UTC")
    """The time zone of people who chose none."""
    log_out: str | None = None
    log_out_text: str = "Log out"
    calendar_links: CalendarLinks | None = None
    """None: calendar programs cannot subscribe."""
    reader: str = "you"
    """Whose credentials read the objects for lists and overviews, as messages call them."""
    asset_version: str = field(default_factory=asset_version)
    submissions: Submissions = field(default_factory=Submissions)
    workers: Workers = field(default_factory=Workers)
    train_rows: StackCache = field(default_factory=StackCache)
    audit_reports: dict[object, Any] = field(default_factory=dict)
    """What ``trail.read_report`` keeps."""


SITE = web.AppKey("site", Site)


@dataclass(slots=True)
class Visit:
    """A person who asks for a page."""

    request: web.Request
    person: Person
    site: Site
    partial: bool = False
    """Whether the page was made while objects were still being read."""
    page_zone: ZoneInfo | None = None
    """A page that does not use the person's time zone sets its own here."""
    hidden_tabs: frozenset[str] = frozenset()
    """The paths in ``MENU`` that the person cannot use."""
    outages: Sequence[Outage] = ()

    async def look_around(self) -> None:
        """Find out what all pages show around their content. Raises PortError."""
        stacks, root, person = await self.stacks(), self.site.root, self.person
        with_changes, with_trail = await asyncio.gather(
            person.may_list(CHANGE_REQUEST.plural, (*stacks, root)), person.may_list(AUDIT_RECORD.plural, (root,))
        )
        usable = {"": True, "cab": bool(with_changes), "audit": bool(with_trail)}
        self.hidden_tabs = frozenset(path for _, path in MENU if not usable.get(path, bool(stacks)))
        affected = [each for each in self.site.objects.all(Environment, stacks) if each.status.unreachable_clusters]
        if affected:
            readable = await person.may_list(ENVIRONMENT.plural, {each.metadata.namespace for each in affected})
            self.outages = outages(each for each in affected if each.metadata.namespace in readable)

    @property
    def now(self) -> datetime:
        """The time of the request."""
        return self.site.now()

    @property
    def persons(self) -> Persons:
        """Who is behind which name, by the settings that the operator has published."""
        return self.site.objects.persons

    @property
    def zone_cookie(self) -> str:
        """The name of the cookie with the person's time zone. Those who share a browser each have their own."""
        return f"lockflight-zone-{hashlib.sha256(self.person.name.encode()).hexdigest()[:12]}"

    @property
    def zone(self) -> ZoneInfo:
        """The time zone in which times are shown."""
        if self.page_zone is None:
            chosen = self.request.cookies.get(self.zone_cookie)
            self.page_zone = zone_of(chosen) or self._zone_of_calendars() or self.site.zone
        return wording.PageZone(self.page_zone.key)

    def _zone_of_calendars(self) -> ZoneInfo | None:
        """The company's time zone, unless the site has one: meetings and trains are planned in it."""
        if self.site.zone.key not in ("UTC", "Etc/UTC"):
            return None
        calendars = self.site.objects.all(ReleaseCalendar, (self.site.root,)) or self.site.objects.all(ReleaseCalendar)
        names = {calendar.spec.time_zone for calendar in calendars}
        return zone_of(names.pop()) if len(names) == 1 else None

    @property
    def menu(self) -> list[tuple[str, str]]:
        """The pages that every page links to, with their addresses."""
        return [(name, self.link(path)) for name, path in MENU if path not in self.hidden_tabs]

    def is_here(self, path: str) -> bool:
        """Whether the page has this address."""
        return self.request.path == path

    async def stacks(self) -> list[str]:
        """The stacks that the person may see, except the operator's own namespace. Raises PortError."""
        names = [name for name in self.site.objects.namespaces() if name != self.site.root]
        return await self.person.may_list("promotions", names)

    async def one_stack(self) -> tuple[str, list[str]]:
        """The selected stack or the first visible one, and all visible stacks. Raises PortError."""
        all_stacks = await self.stacks()
        if not all_stacks:
            msg = "there is no stack that you may see: ask for access"
            raise RefusedError(msg)
        requested = self.request.query.get("stack")
        return requested if requested in all_stacks else all_stacks[0], all_stacks

    @property
    def missing(self) -> list[str]:
        """What cannot be shown, and which rights are missing."""
        missing_kinds = sorted(self.site.objects.missing, key=str)
        everywhere = {kind for kind, namespace in missing_kinds if namespace is None}
        messages = []
        for kind, namespace in missing_kinds:
            if namespace is None or kind not in everywhere:
                objects = f"Some {kind} objects" if namespace is None else f"{kind} objects in {namespace}"
                scope = "all namespaces" if namespace is None else namespace
                missing_right = f"list and watch {BY_NAME[kind].plural}.{GROUP} in {scope}"
                messages.append(f"{objects} are not shown, because {self.site.reader} may not {missing_right}")
        return messages

    async def objects(self, stacks: Iterable[str], *, partial: bool = False) -> ReadableObjects:
        """What the person may read in these stacks and in the operator's namespace. Raises PortError.

        Right after the start, this waits until everything was read, unless the page can show a part of it.
        """
        if partial:
            self.partial = not self.site.objects.is_complete
        elif not await self.site.objects.wait_until_complete(READING):
            msg = "The releases, promotions, and changes of this cluster are still being read. Try again in a moment."
            raise web.HTTPServiceUnavailable(text=msg)
        return await ReadableObjects.of(self.person, self.site.objects, self.site.root, stacks)

    def link(self, *parts: str, **query: str | Iterable[str] | None) -> str:
        """The address of one of our pages."""
        path = "/".join(quote(part, safe="") for part in parts)
        present = {key: value for key, value in query.items() if value}
        return f"{self.site.base}/{path}" + (f"?{urlencode(present, doseq=True)}" if present else "")

    def _moment(self, instant: datetime) -> Markup:
        """A time in the person's time zone. The browser also shows it in UTC."""
        zone = self.zone
        local = instant.astimezone(zone)
        year = f" {local.year}" if local.year != self.now.astimezone(zone).year else ""
        text = f"{local:%a} {local.day} {local:%b}{year}, {local:%H:%M %Z}"
        return Markup('<time datetime="{}" title="{}">{}</time>').format(
            local.isoformat(), wording.when(instant, UTC), text
        )

    def page(
        self, template: str | jinja2.Template, *, status: int = 200, live: Iterable[str] | None = None, **values: Any
    ) -> web.Response:
        """A rendered page. With ``live``, the browser asks for it again when something in these stacks changes."""
        text = (
            templates()
            .get_template(template)
            .render(
                visit=self,
                person=self.person,
                link=self.link,
                here=self.request.path_qs,
                live=None if live is None else self.link("live", stack=list(live), partial="yes" * self.partial),
                when=self._moment,
                age=lambda instant: wording.age(instant, self.now),
                site=self.site,
                **values,
            )
        )
        self.site.objects.first_page.set()
        return html(self.request, text, status)


def html(request: web.Request, text: str, status: int) -> web.Response:
    """A page for a browser, or only the news that it has not changed."""
    body = text.encode()
    tag = hashlib.sha256(body).hexdigest()[:32]
    headers = {"Cache-Control": "private, no-cache", "Vary": "Cookie, Authorization", "ETag": f'"{tag}"'}
    if status == 200 and any(known_tag.value == tag for known_tag in request.if_none_match or ()):
        return web.Response(status=304, headers=headers)
    answer = web.Response(body=body, status=status, content_type="text/html", charset="utf-8", headers=headers)
    answer.enable_compression()
    return answer


def zone_of(name: str | None) -> ZoneInfo | None:
    """The time zone with this IANA name; None if there is none."""
    if not name or len(name) > 64:
        return None
    try:
        return ZoneInfo(name)
    except ZoneInfoNotFoundError, ValueError, OSError:
        return None


@cache
def templates() -> jinja2.Environment:
    """All templates. Texts are escaped, and control and direction characters removed."""
    return jinja2.Environment(
        loader=jinja2.FileSystemLoader(HERE / "templates"),
        autoescape=True,
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        finalize=_shown,
    )


def _shown(value: Any) -> Any:
    if value is None:
        return ""
    return wording.printable(value) if type(value) is str else value
