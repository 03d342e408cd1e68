"""Renders the release calendar, as a page and as iCalendar: trains, CAB meetings, windows, freezes, and changes."""

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import replace
from datetime import date, datetime, time, timedelta
from typing import Final
from zoneinfo import ZoneInfo

from aiohttp import web

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType, Meta, Tier
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezePhase, FreezeWindow
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.insight.calendar import month as view
from lockflight.insight.calendar.train_dates import name_or_day
from lockflight.operations.calendar.freezes import freeze_spec
from lockflight.policy.calendar.icalendar import icalendar
from lockflight.policy.calendar.on_train import describe_stop, is_drop, stops_in_force
from lockflight.policy.calendar.schedule import Entry, EntryKind, Schedule, build_schedule, change_uid
from lockflight.policy.calendar.times import read_day
from lockflight.policy.rules.baselines import baseline_for_tier
from lockflight.policy.rules.effective import merge_baseline
from lockflight.web import offers
from lockflight.web.pages.freeze import held_by
from lockflight.web.readable import ReadableObjects
from lockflight.web.visit import READING, Site, Visit, zone_of

_FEED_MONTHS: Final = 12
_SHOWN: Final = (
    EntryKind.CUT_OFF, EntryKind.CANDIDATE, EntryKind.PRODUCTION, EntryKind.MEETING, EntryKind.WINDOW, EntryKind.FREEZE,
    EntryKind.CRITICAL, EntryKind.CHANGE,
)  # fmt: skip
"""Sprints are in the list below the month only."""


async def show(visit: Visit) -> web.Response:
    """``/calendar``: one month. ``from`` and ``to`` try out a freeze."""
    stacks, all_stacks = await _stacks(visit)
    objects = await visit.objects(stacks)
    visit.page_zone = zone_of(visit.request.query.get("zone")) or visit.zone
    zone = visit.zone
    today = visit.now.astimezone(zone).date()
    month = _month(visit.request.query.get("month"), today)
    since, until = view.midnight(month, zone), view.midnight(view.month_after(month), zone)
    schedule = _entries(objects, visit.site.root, stacks, since, until, zone)
    entries = [_as_seen_in(entry, zone) for entry in schedule.entries]
    freezes = [
        freeze
        for freeze in objects.all(FreezeWindow, {*stacks, visit.site.root})
        if freeze.status.phase in (FreezePhase.ACTIVE, FreezePhase.UPCOMING)
    ]
    stops = stops_in_force(objects.all(FreezeWindow, {*stacks, visit.site.root}))
    holds = (each for each in stops if not is_drop(each) and each.spec.start >= str(min(month, today)))
    what_if = _trial(visit, objects, stacks, zone)
    return visit.page(
        "calendar.html",
        live=stacks,
        title=f"{month:%B %Y}",
        month=month,
        today=today,
        before=view.month_after(month, -1),
        after=view.month_after(month),
        visible=all_stacks,
        chosen=stacks if len(stacks) < len(all_stacks) else [],
        where=zone,
        weeks=view.weeks([e for e in entries if e.kind in _SHOWN], zone, month),
        rows=[(entry, view.row(entry, zone)) for entry in entries if entry.kind is not EntryKind.WINDOW],
        page_of=_page_of(visit, objects, stacks),
        offered=await offers.for_stacks(visit, stacks),
        freezes=[(freeze, await offers.about_lifting(visit, freeze)) for freeze in freezes],
        holds=list(dict.fromkeys(map(describe_stop, holds))),
        headers=view.HEADERS,
        problems=schedule.problems,
        trial=what_if,
        asked=visit.request.query,
        command="\n".join(
            f"lockflight -n {stack} calendar {month:%Y-%m}" for stack in _with_entries(objects, visit.site.root, stacks)
        ),
    )


def _with_entries(objects: ReadableObjects, root: str, stacks: Sequence[str]) -> Sequence[str]:
    """The stacks that add something to the calendar. If none does, the first one shows what applies to all."""
    busy = {freeze.metadata.namespace for freeze in objects.all(FreezeWindow, stacks)}
    busy |= {change.metadata.namespace for change in objects.all(ChangeRequest, stacks) if change.spec.schedule}
    return [stack for stack in stacks if stack in busy or followed_calendars(objects, root, (stack,))] or stacks[:1]


async def file(visit: Visit) -> web.Response:
    """``/calendar.ics``: the same for calendar programs, beginning with the previous month."""
    stacks, _ = await _stacks(visit)
    return feed(await visit.objects(stacks), visit.site.root, stacks, visit.now, visit.site.zone)


async def subscribe(visit: Visit) -> web.Response:
    """Make a link for the person's calendar program."""
    links, form = visit.site.calendar_links, await visit.request.post()
    if links is None:
        raise web.HTTPNotFound(text="Calendar links are not set up here. Download the file instead.")
    all_stacks = await visit.stacks()
    selected = [name for name in all_stacks if name in form.getall("stack", [])]
    try:
        link = links.create(visit.person, selected)
    except ValueError as error:
        raise web.HTTPBadRequest(text=str(error)) from error
    address = f"https://{visit.request.host}{visit.link('calendar.ics', link=link.token)}"
    return visit.page("calendar_link.html", title="Subscribe", address=address, made=link, stacks=selected)


async def subscribed(request: web.Request, site: Site) -> web.Response:
    """``/calendar.ics?link=``: the file for a calendar program, with what the person may read now. Raises PortError."""
    subscription = site.calendar_links.find(request.query["link"]) if site.calendar_links else None
    if site.calendar_links is None or subscription is None:
        raise web.HTTPForbidden(text="This calendar link has ended. Make a new one on the page Calendar.")
    rights = site.calendar_links.rights(subscription)
    names = [
        name for name in site.objects.namespaces() if name != site.root and name in (subscription.stacks or (name,))
    ]
    stacks = await rights.may_list("promotions", names)
    if not stacks:
        raise web.HTTPForbidden(text=f"{subscription.user} may not read the calendar anymore.")
    await site.objects.wait_until_complete(READING)
    objects = await ReadableObjects.of(rights, site.objects, site.root, stacks)
    return feed(objects, site.root, stacks, site.now(), site.zone, _end_of_link(subscription.until))


def _end_of_link(until: datetime) -> list[Entry]:
    """Return entries that announce the link's end, since a calendar program would just stop updating."""
    title, detail = f"Your link to this calendar ends on {until:%Y-%m-%d}", "Make a new one on the page Calendar."
    return [
        Entry(EntryKind.LINK, f"link-{until:%Y%m%d%H%M%S}-{days}", title, until - timedelta(days=days), detail=detail)
        for days in (30, 0)
    ]


def feed(
    objects: ReadableObjects,
    root: str,
    stacks: Sequence[str],
    now: datetime,
    zone: ZoneInfo,
    more: Iterable[Entry] = (),
) -> web.Response:
    """The calendar of these stacks as an iCalendar file, with ``more`` entries."""
    calendars = followed_calendars(objects, root, stacks)
    feed_zone = next((calendar_zone for c in calendars if (calendar_zone := zone_of(c.spec.time_zone))), None) or zone
    first = view.month_after(now.astimezone(feed_zone).date().replace(day=1), -1)
    until = view.midnight(view.month_after(first, _FEED_MONTHS), feed_zone)
    schedule = _entries(objects, root, stacks, view.midnight(first, feed_zone), until, feed_zone)
    text = icalendar((*schedule.entries, *more), f"Releases of {', '.join(stacks)}", now, until, feed_zone)
    headers = {"Content-Disposition": 'attachment; filename="releases.ics"', "Cache-Control": "private, no-cache"}
    return web.Response(body=text.encode(), content_type="text/calendar", charset="utf-8", headers=headers)


def followed_calendars(
    objects: ReadableObjects, root: str, stacks: Iterable[str], tiers: Collection[Tier] = tuple(Tier)
) -> list[ReleaseCalendar]:
    """The calendars that the environments of these stacks and tiers follow."""
    baselines, calendars_by_key = objects.all(Environment, (root,)), dict[tuple[str, str], ReleaseCalendar]()
    for stack in stacks:
        environments = objects.all(Environment, (stack,))
        for environment in (e for e in environments if e.spec.tier in tiers):
            effective = merge_baseline(environment, baseline_for_tier(baselines, environment.spec.tier), environments)
            ref = effective.spec.calendar_ref
            namespaces = effective.calendar_namespaces(stack, root) if ref else ()
            for namespace in namespaces:
                calendar = objects.get(ReleaseCalendar, namespace, ref.name) if ref else None
                if calendar is not None:
                    calendars_by_key[namespace, calendar.metadata.name] = calendar
                    break
    return [calendars_by_key[key] for key in sorted(calendars_by_key)]


def _entries(
    objects: ReadableObjects,
    root: str,
    stacks: Sequence[str],
    since: datetime,
    until: datetime,
    zone: ZoneInfo,
) -> Schedule:
    calendars = followed_calendars(objects, root, stacks)
    namespaces = {*stacks, root}
    changes = [
        change
        for change in objects.all(ChangeRequest, namespaces)
        if change.metadata.namespace != root or any(row.stack in stacks for row in change.spec.releases or ())
    ]
    for_tiers = {c.metadata.uid: c for e in objects.all(Environment, stacks) for c in objects.tier_calendars(e)}
    freezes = objects.all(FreezeWindow, namespaces)
    schedule = build_schedule(calendars, freezes, changes, since, until, for_tiers=for_tiers.values())
    return view.with_setbacks(schedule, changes, objects.outcomes(stacks), zone)


def _trial(visit: Visit, objects: ReadableObjects, stacks: Sequence[str], zone: ZoneInfo) -> list[str] | None:
    """What a freeze with the dates in the query and the defaults of its form would hold; None without dates."""
    start, end = (date_in(visit.request.query.get(name)) for name in ("from", "to"))
    if start is None or end is None:
        return None
    if end < start:
        raise web.HTTPBadRequest(text=f"The freeze would end on {end}, before it starts on {start}: swap the dates.")
    period = f"{start}T00:00:00", f"{end + timedelta(days=1)}T00:00:00"
    spec = freeze_spec("planned", zone.key, *period, tiers=[Tier.PRODUCTION], exempt=[ChangeType.EMERGENCY])
    freeze = FreezeWindow(metadata=Meta(name="planned", namespace=visit.site.root), spec=spec)
    return held_by(freeze, objects, stacks, visit.site.root)


async def _stacks(visit: Visit) -> tuple[list[str], list[str]]:
    """The stacks chosen, else all that the person may see; and the latter."""
    all_stacks = await visit.stacks()
    selected = [name for name in all_stacks if name in visit.request.query.getall("stack", [])]
    return selected or all_stacks, all_stacks


def _as_seen_in(entry: Entry, zone: ZoneInfo) -> Entry:
    """Turn an all-day entry of another time zone into a period with times."""
    return replace(entry, all_day=False) if entry.all_day and entry.start.astimezone(zone).time() != time(0) else entry


def _page_of(visit: Visit, objects: ReadableObjects, stacks: Sequence[str]) -> Callable[[Entry], str | None]:
    """The address of the page with more about an entry."""
    changes = {
        change_uid(c): c.metadata for c in objects.all(ChangeRequest, {*stacks, visit.site.root}) if c.spec.schedule
    }

    def page(entry: Entry) -> str | None:
        day = str(entry.start.astimezone(visit.zone).date())
        if entry.kind is EntryKind.MEETING:
            return visit.link("cab", day=day)
        if entry.train is not None:
            return visit.link("trains", day=name_or_day(entry.train, visit.now, visit.zone))
        change = changes.get(entry.uid)
        return visit.link("changes", change.namespace, change.name) if change else None

    return page


def _month(text: str | None, today: date) -> date:
    if not text:
        return today.replace(day=1)
    try:
        return read_day(f"{text}-01")
    except ValueError as error:
        raise web.HTTPBadRequest(text=f"{text} is not a month: write one such as 2026-12.") from error


def date_in(text: str | None) -> date | None:
    """The day in a parameter of the address; None if it is empty. Raises HTTPBadRequest."""
    if not text:
        return None
    try:
        return read_day(text)
    except ValueError as error:
        raise web.HTTPBadRequest(text=f"{text} is not a date: write one such as 2026-12-01.") from error
