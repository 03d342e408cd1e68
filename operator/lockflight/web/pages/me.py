"""Renders the page "me": who the API server takes the visitor for, what they may decide, and their settings."""

import asyncio
from collections.abc import Collection
from zoneinfo import available_timezones

from aiohttp import web

from lockflight.insight.approvals.whoami import Permission, StackDuties, duties_in, permissions_to_check
from lockflight.policy.approvals.persons import Identity
from lockflight.web import waiting
from lockflight.web.pages import mails
from lockflight.web.person import Person, Right
from lockflight.web.protection import go_to
from lockflight.web.visit import Visit, zone_of

_YEAR = 365 * 24 * 3600


async def show(visit: Visit) -> web.Response:
    """``/me``. ``stack`` selects whose mails are shown; the default is one that waits for the person."""
    stacks = await visit.stacks()
    objects, root = await visit.objects(stacks), visit.site.root
    tasks = await waiting.for_person(visit, objects, (*stacks, root))
    identity = visit.persons.identify(visit.person.name)
    duties = await asyncio.gather(
        *(_duties(visit.person, identity, name, objects.roles(name)) for name in (*stacks, root))
    )
    requested = (visit.request.query.get("stack"), *(task.namespace for task in tasks), *stacks)
    stack = next((name for name in requested if name in stacks), None)
    own_mails = await mails.read(visit, stack) if stack else None
    return visit.page(
        "me.html",
        title="You",
        identity=identity,
        duties=[each for each in duties if each.stack != root or each.may],
        stacks=stacks,
        tasks=tasks,
        zone=str(visit.zone),
        zones=sorted(name for name in available_timezones() if "/" in name or name == "UTC"),
        mails=own_mails,
        command=f"lockflight -n {stack or root} whoami",
        decide_command=mails.command(visit, own_mails) if own_mails and not own_mails.impossible else "",
    )


async def _duties(person: Person, identity: Identity, stack: str, roles: Collection[str]) -> StackDuties:
    permissions = permissions_to_check(await person.own_rules(stack), roles)
    granted = await person.may_each(Right(each.verb, each.resource, stack, each.name) for each in permissions)
    return duties_in(stack, identity, {Permission(right.verb, right.resource, right.name) for right in granted})


async def choose(visit: Visit) -> web.Response:
    """Remember the person's time zone in this browser."""
    form = await visit.request.post()
    name = form.get("zone")
    if not isinstance(name, str) or zone_of(name) is None:
        raise web.HTTPBadRequest(text="This is not an IANA time zone: choose one such as Europe/Berlin.")
    answer = go_to(visit.link("me", stack=visit.request.query.get("stack")))
    answer.set_cookie(visit.zone_cookie, name, path=f"{visit.site.base}/", max_age=_YEAR, httponly=True,
                      samesite="Lax", secure=visit.request.secure)  # fmt: skip
    return answer
